//! Limits how many requests of one user are in progress. Further ones wait.
//!
//! A request has its turn until its reply has been sent, so a client that reads no replies occupies only a few requests'
//! worth of memory. Power commands are the exception: nothing that a client fails to read may hold them up.

use std::sync::Arc;

use tokio::sync::{OwnedSemaphorePermit, Semaphore};

use crate::operation::{Hardware, NodeOperation, Operation};

/// How many requests of one user are in progress at a time, apart from actions.
const REQUESTS_MAX: usize = 4;
/// How many power commands of one user are in progress at a time, and how many other actions. They mostly wait for BMCs.
const ACTIONS_MAX: usize = 64;
/// The size up to which a request is read before it has a turn, to see which kind of turn it needs.
const SMALL_REQUEST_BYTES: u64 = 16 << 10;

/// The kinds of turns. A request waits only for others of its kind.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Kind {
    Request,
    Action,
    /// Power control, and the boot device that precedes a reset.
    Power,
}

impl Kind {
    const fn of(operation: &Operation) -> Self {
        match operation {
            Operation::Nodes(_, NodeOperation::Hardware(hardware)) => match hardware {
                Hardware::ReadPower | Hardware::SetPower(_) | Hardware::SetBootDevice { .. } => Self::Power,
                _ => Self::Action,
            },
            _ => Self::Request,
        }
    }
}

/// The turns of one user, which all of that user's connections share.
#[derive(Debug)]
pub struct Turns {
    requests: Arc<Semaphore>,
    actions: Arc<Semaphore>,
    power: Arc<Semaphore>,
}

impl Default for Turns {
    fn default() -> Self {
        let turns = |count| Arc::new(Semaphore::new(count));
        Self { requests: turns(REQUESTS_MAX), actions: turns(ACTIONS_MAX), power: turns(ACTIONS_MAX) }
    }
}

/// The right of one request to proceed. It passes to the next request when this value is dropped.
pub(crate) struct Turn {
    turns: Arc<Turns>,
    held: Option<(Kind, OwnedSemaphorePermit)>,
}

impl Turn {
    /// Waits until a request of this size may be read. A large one stays with the kernel or the client meanwhile.
    pub(crate) async fn wait_to_read(turns: Arc<Turns>, bytes: u64) -> Self {
        let mut turn = Self { turns, held: None };
        if bytes > SMALL_REQUEST_BYTES {
            turn.take(Kind::Request).await;
        }
        turn
    }

    /// Waits until an operation may be performed.
    pub(crate) async fn wait_to_perform(&mut self, operation: &Operation) {
        self.take(Kind::of(operation)).await;
    }

    /// Notes that only the reply remains. That of a power command has a few words for each node, and needs no turn.
    pub(crate) fn begin_reply(&mut self) {
        self.held.take_if(|(kind, _)| *kind == Kind::Power);
    }

    async fn take(&mut self, kind: Kind) {
        if self.held.as_ref().is_some_and(|(held, _)| *held == kind) {
            return;
        }
        // A request that waits must not hold up those of another kind.
        self.held = None;

        let semaphore = match kind {
            Kind::Request => &self.turns.requests,
            Kind::Action => &self.turns.actions,
            Kind::Power => &self.turns.power,
        };
        let permit = Arc::clone(semaphore).acquire_owned().await.expect("the semaphores are never closed");
        self.held = Some((kind, permit));
    }
}

#[cfg(test)]
mod tests {
    use futures_util::FutureExt;

    use super::*;
    use crate::operation::Scope;

    const LARGE: u64 = SMALL_REQUEST_BYTES + 1;

    fn on_n1(hardware: Hardware) -> Operation {
        Operation::Nodes(Scope::Range("n1".to_owned()), NodeOperation::Hardware(hardware))
    }

    /// Returns the turn of a request, unless that has to wait.
    fn begin(turns: &Arc<Turns>, bytes: u64, operation: &Operation) -> Option<Turn> {
        let mut turn = Turn::wait_to_read(Arc::clone(turns), bytes).now_or_never()?;
        turn.wait_to_perform(operation).now_or_never()?;
        Some(turn)
    }

    #[test]
    fn actions_have_their_own_turns_and_a_waiting_one_blocks_no_other_request() {
        let (turns, health) = (Arc::default(), on_n1(Hardware::ReadHealth));
        let actions: Vec<_> = std::iter::from_fn(|| begin(&turns, LARGE, &health)).collect();
        assert_eq!(actions.len(), ACTIONS_MAX);

        let read = || Turn::wait_to_read(Arc::clone(&turns), LARGE).now_or_never();
        let mut waiting = read().expect("a turn");
        assert!(waiting.wait_to_perform(&health).now_or_never().is_none());
        let mut requests: Vec<_> = std::iter::from_fn(read).collect();
        assert_eq!(requests.len(), REQUESTS_MAX);
        requests.pop();
        assert!(read().is_some());
    }

    #[test]
    fn no_unread_reply_holds_up_a_power_command() {
        let (turns, health, off) = (Arc::default(), on_n1(Hardware::ReadHealth), on_n1(Hardware::SetPower("off")));
        let mut unread: Vec<_> = std::iter::from_fn(|| begin(&turns, 100, &health)).collect();
        unread.extend(std::iter::from_fn(|| Turn::wait_to_read(Arc::clone(&turns), LARGE).now_or_never()));
        unread.extend(std::iter::from_fn(|| begin(&turns, 100, &off)));
        assert_eq!(unread.len(), ACTIONS_MAX * 2 + REQUESTS_MAX);

        unread.iter_mut().for_each(Turn::begin_reply);
        assert!(begin(&turns, 100, &off).is_some());
        assert!(begin(&turns, 100, &health).is_none());
    }
}
