//! A model of the write lock: of commands that read a list and add an item, none that is acknowledged is lost (I12).
//!
//! The lock is a claim on a reserved pseudo-node, which a majority of three voters confirms. Its holder passes the read
//! barrier, plans, writes, and releases it when a majority has the result. A confirmation can expire at any step, also
//! while a write is on a minority; the command then ends unconfirmed, and its change replicates later or never. The
//! model `leases` shows that a holder stops counting a confirmation before the voter forgets it (R5 to R7), so expiry
//! and release are one step here.
//!
//! Each change has a hybrid logical timestamp, which is above those of all changes that its author had. The highest one
//! is visible. A voter that confirms a write reports what else it has, and the author writes again above it.
//! Members achieve this order with backdated logical times instead, which only the simulator checks.

use super::explore::{Model, Step};
use super::{Rule, majority};

/// The number of members. All vote, and the first ones have a command.
const MEMBERS: usize = 3;
/// How often a holder may write: once, and once more above a concurrent change.
const WRITES: usize = 2;
const CHANGES: usize = MEMBERS * WRITES;

/// A set of members, or of changes, one bit each. The item that a command adds is its member.
type Set = u8;

/// The model within some bounds and without some rules.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Lock {
    pub(super) bounds: Bounds,
    pub(super) without: &'static [Rule],
}

#[derive(Clone, Copy, Debug)]
pub(crate) struct Bounds {
    /// The number of members with a command.
    pub(super) holders: usize,
    /// Whether wall clocks may differ by any amount. An unconfirmed write may then hide a later one.
    pub(super) skewed: bool,
}

/// The complete state at one time.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Hash)]
pub(crate) struct State {
    /// The holder whose claim each voter has confirmed.
    granted: [Option<u8>; MEMBERS],
    /// The changes on each member's disk.
    stored: [Set; MEMBERS],
    /// The position of each change in the order of timestamps, from 1.
    timestamps: [u8; CHANGES],
    commands: [Command; MEMBERS],
}

#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Hash)]
struct Command {
    stage: Stage,
    /// The members that have responded in this stage.
    responded: Set,
    /// The list that it writes.
    list: Set,
}

#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Hash)]
enum Stage {
    #[default]
    Queued,
    AtBarrier,
    Written,
    Acknowledged,
    Unconfirmed,
}

fn contains(set: Set, element: usize) -> bool {
    set >> element & 1 == 1
}

fn is_majority(members: Set) -> bool {
    members.count_ones() >= majority(MEMBERS as u32)
}

impl State {
    fn holds_lock(&self, holder: usize) -> bool {
        let voters = (0..MEMBERS).filter(|voter| self.granted[*voter] == Some(holder as u8));
        is_majority(voters.fold(0, |all, voter| all | 1 << voter))
    }

    /// Returns the change with the highest timestamp.
    fn newest(&self, changes: Set) -> Option<usize> {
        (0..CHANGES).filter(|change| contains(changes, *change)).max_by_key(|change| self.timestamps[*change])
    }

    /// Returns the holder whose list is visible among these changes.
    fn visible(&self, changes: Set) -> Option<usize> {
        self.newest(changes).map(|change| change / WRITES)
    }

    fn enter(mut self, holder: usize, stage: Stage) -> Self {
        self.commands[holder].stage = stage;
        self.commands[holder].responded = 1 << holder;
        self
    }
}

impl Lock {
    fn has(&self, rule: Rule) -> bool {
        !self.without.contains(&rule)
    }

    /// Returns whether a command in this stage may only proceed with the lock.
    fn needs_lock(&self, stage: Stage) -> bool {
        match stage {
            Stage::Queued | Stage::AtBarrier => self.has(Rule::Lock),
            Stage::Written => self.has(Rule::Lock) && self.has(Rule::HoldUntilConfirmed),
            Stage::Acknowledged | Stage::Unconfirmed => false,
        }
    }

    fn lease_steps(&self, state: &State, voter: usize, then: &mut dyn FnMut(Step, State)) {
        let Some(holder) = state.granted[voter].map(usize::from) else {
            for holder in (0..self.bounds.holders).filter(|holder| self.needs_lock(state.commands[*holder].stage)) {
                let mut next = *state;
                next.granted[voter] = Some(holder as u8);
                then(Step::new("{b} confirms {a}'s claim on the lock", holder, voter, 0), next);
            }
            return;
        };
        let mut next = *state;
        next.granted[voter] = None;
        let stage = state.commands[holder].stage;
        if stage != Stage::Queued && self.needs_lock(stage) && !next.holds_lock(holder) && self.has(Rule::StopOnLoss) {
            let step = Step::new("{a} loses the lock at {b}, and its command ends unconfirmed", holder, voter, 0);
            then(step, next.enter(holder, Stage::Unconfirmed));
        } else {
            then(Step::new("{a}'s claim ends at {b}", holder, voter, 0), next);
        }
    }

    fn command_steps(&self, state: &State, holder: usize, then: &mut dyn FnMut(Step, State)) {
        let Command { stage, responded, .. } = state.commands[holder];
        if self.needs_lock(stage) && !state.holds_lock(holder) {
            return;
        }
        let visible = state.visible(state.stored[holder]);
        match stage {
            Stage::Queued => {
                then(Step::new("{a} begins its command", holder, 0, 0), state.enter(holder, Stage::AtBarrier));
            }
            Stage::AtBarrier if is_majority(responded) || !self.has(Rule::BarrierUnderLock) => {
                let mut next = *state;
                next.commands[holder].list = visible.map_or(0, |author| state.commands[author].list) | 1 << holder;
                self.write(&next, holder, "{a} reads the list, and writes it with its item", then);
            }
            Stage::Written if is_majority(responded) && visible == Some(holder) => {
                then(
                    Step::new("{a}'s command is acknowledged", holder, 0, 0),
                    state.enter(holder, Stage::Acknowledged),
                );
            }
            Stage::Written if is_majority(responded) => {
                self.write(state, holder, "{a} writes its list again, above all that it has", then);
            }
            Stage::AtBarrier | Stage::Written => {
                for voter in (0..MEMBERS).filter(|voter| !contains(responded, *voter)) {
                    let mut next = *state;
                    next.commands[holder].responded |= 1 << voter;
                    next.stored[holder] |= state.stored[voter];
                    if stage == Stage::AtBarrier {
                        then(Step::new("{a} catches up with {b}", holder, voter, 0), next);
                    } else {
                        next.stored[voter] |= state.stored[holder];
                        then(Step::new("{b} confirms {a}'s change, and reports others", holder, voter, 0), next);
                    }
                }
            }
            Stage::Acknowledged | Stage::Unconfirmed => {}
        }
    }

    /// Stores a holder's list, with each timestamp that its clock may give it.
    fn write(&self, state: &State, holder: usize, says: &'static str, then: &mut dyn FnMut(Step, State)) {
        let mut own = holder * WRITES..(holder + 1) * WRITES;
        let Some(change) = own.find(|change| state.timestamps[*change] == 0) else { return };
        let above = |changes| state.newest(changes).map_or(1, |newest| state.timestamps[newest] + 1);
        let is_skewed = self.bounds.skewed || !self.has(Rule::WallClocks);
        let highest = above(Set::MAX);
        let lowest = if is_skewed { above(state.stored[holder]) } else { highest };
        for timestamp in lowest..=highest {
            let mut next = state.enter(holder, Stage::Written);
            next.timestamps.iter_mut().filter(|other| **other >= timestamp).for_each(|other| *other += 1);
            next.timestamps[change] = timestamp;
            next.stored[holder] |= 1 << change;
            then(Step::new(says, holder, 0, 0), next);
        }
    }
}

impl Model for Lock {
    type State = State;

    fn start(&self) -> State {
        State::default()
    }

    fn steps(&self, state: &State, then: &mut dyn FnMut(Step, State)) {
        for holder in 0..self.bounds.holders {
            self.command_steps(state, holder, then);
        }
        for voter in 0..MEMBERS {
            self.lease_steps(state, voter, then);
            for from in 0..MEMBERS {
                let mut next = *state;
                next.stored[voter] |= state.stored[from];
                then(Step::new("{b} receives the changes of v{n}", 0, voter, from as u8), next);
            }
        }
    }

    fn violation(&self, state: &State) -> Option<String> {
        let winner = state.commands[state.visible(state.stored.iter().fold(0, |all, stored| all | stored))?];
        let is_lost =
            |holder: usize| state.commands[holder].stage == Stage::Acknowledged && !contains(winner.list, holder);
        match winner.stage {
            _ if !(0..MEMBERS).any(is_lost) => None,
            Stage::Acknowledged => Some("I12: of two acknowledged commands, one has lost its update".to_owned()),
            Stage::Unconfirmed if !self.bounds.skewed => {
                Some("I8: an unconfirmed write overrules an acknowledged one".to_owned())
            }
            _ => None,
        }
    }
}
