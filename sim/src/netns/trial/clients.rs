//! The concurrent clients of a trial. Each records its requests, their times and the responses for the history checker.

use std::sync::atomic::{AtomicU64, Ordering};
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::time::Duration;

use tokio::sync::Notify;
use tokio::time::{Instant, sleep};

use super::faults::Faults;
use super::members::Members;
use super::requests::{Ask, HANDED_ON, Look, Turn};
use crate::history::{Answer, History, Span, Trust, Value, Write};
use crate::mix::{Mix, Purpose};

/// How many clients there are for each member. Half of them stay with it, the others ask any member.
const CLIENTS: usize = 3;
/// How long a request for many nodes may take.
const CROWD_WITHIN: Duration = Duration::from_secs(15);
/// How long each of two requests for one node may take.
const WITHIN: Duration = Duration::from_secs(5);
/// How long a member goes on missing the network once a client writes through it.
const MISSES: Duration = Duration::from_millis(100);

/// The clients, and all that they noted since the last quiet moment.
#[derive(Debug)]
pub(super) struct Clients {
    members: Arc<Members>,
    faults: Arc<Faults>,
    history: Mutex<History>,
    /// The number of requests so far, which makes each value unique.
    asked: AtomicU64,
}

impl Clients {
    pub(super) fn new(members: Arc<Members>, faults: Arc<Faults>) -> Self {
        Self { members, faults, history: Mutex::default(), asked: AtomicU64::new(0) }
    }

    pub(super) fn history(&self) -> MutexGuard<'_, History> {
        self.history.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// Returns the number of clients that ask one thing after the other.
    pub(super) fn count(&self) -> usize {
        CLIENTS * self.members.count()
    }

    /// Returns a value that nobody wrote before.
    fn label(&self) -> String {
        format!("x{}", self.asked.fetch_add(1, Ordering::Relaxed) + 1)
    }

    /// Lets one client ask for `window`, and waits for its last answer.
    pub(super) async fn work(&self, client: usize, mix: Mix, window: Duration) {
        let end = Instant::now() + window;
        let members = self.members.count();
        let mut at = client % members;
        for turn in 0.. {
            let mix = mix.fork(Purpose::Workload, turn);
            let draw = |index, low, high| mix.range(Purpose::Job, index, low, high);
            sleep(Duration::from_millis(draw(0, 5, 60))).await;
            if Instant::now() >= end {
                break;
            }
            if client >= members * CLIENTS / 2 && draw(1, 0, 1) == 0 {
                at = draw(2, 0, members as u64 - 1) as usize;
            }
            let within = Duration::from_millis(draw(3, 2_000, 8_000));
            if self.members.is_joining(at) || !self.take_turn(at, mix, within).await {
                // People do not ask ten times a second what was refused.
                sleep(Duration::from_millis(draw(4, 100, 500))).await;
            }
        }
    }

    /// Asks one member for one thing. Returns whether it did what it was asked for.
    async fn take_turn(&self, at: usize, mix: Mix, within: Duration) -> bool {
        let label = self.label();
        match Turn::draw(mix, self.members.time() / 1_000_000, &label) {
            Turn::Write(ask) => self.write(at, ask, within).await,
            Turn::Read(look) => self.read(at, &look, within).await.is_some(),
            Turn::Repeat(node, look) => match self.read(at, &look, within).await {
                Some(value) => self.write(at, Ask::set(&node, value.as_deref()), within).await,
                None => false,
            },
            Turn::Rename(to, look) => {
                let from = self.read(at, &look, within).await.flatten();
                match from.and_then(|from| Ask::rename(&from, &to)) {
                    Some(ask) => self.write(at, ask, within).await,
                    None => false,
                }
            }
            // Actions note themselves when they run.
            Turn::Act(request) => self.members.ask(at, &request, within).await.is_ok(),
        }
    }

    /// Changes a node through one member, and then through another one that has not heard of it, again and again.
    pub(super) async fn hand_on(&self, mix: Mix, window: Duration) -> anyhow::Result<()> {
        let end = Instant::now() + window;
        for turn in 0.. {
            let mix = mix.fork(Purpose::Workload, turn);
            let draw = |index, of: u64| mix.range(Purpose::Job, index, 0, of - 1);
            let members = self.members.count() as u64;
            let one = draw(0, members);
            let (one, other) = (one as usize, ((one + 1 + draw(1, members - 1)) % members) as usize);
            let (node, label) = (format!("s{}", draw(2, HANDED_ON) + 1), self.label());
            let first = Ask::set(&node, Some(&label));
            let asks = match draw(3, 4) {
                0 => [first, Ask::set(&node, Some(&self.label()))],
                1 => [first, Ask::set(&node, None)],
                // What the other member still shows when it is told to set it.
                2 => match self.read(other, &Look::value(&node), WITHIN).await {
                    Some(before) => [first, Ask::set(&node, before.as_deref())],
                    None => [first, Ask::set(&node, None)],
                },
                _ => [4, 5].map(|index| Ask::team(&node, draw(index, 6) + 1, true, false)),
            };
            self.change_twice(mix.bits(Purpose::Job, 6), [one, other], asks, draw(7, 3) == 0).await?;
            sleep(Duration::from_millis(200 + draw(8, 600))).await;
            if Instant::now() >= end {
                break;
            }
        }
        Ok(())
    }

    /// Changes a node through the first member, and then through the second one, which misses the network until a moment
    /// after it was asked. The first one may be killed after its answer.
    async fn change_twice(
        &self,
        id: u64,
        [one, other]: [usize; 2],
        [first, second]: [Ask; 2],
        dies: bool,
    ) -> anyhow::Result<()> {
        let told = Notify::new();
        let misses = async {
            told.notified().await;
            sleep(MISSES).await;
        };
        let writes = async {
            let is_done = self.write(one, first, WITHIN).await;
            told.notify_one();
            let then = async {
                if is_done {
                    self.write(other, second, WITHIN).await;
                }
            };
            if dies {
                return self.faults.kill(id + 1, one, then).await;
            }
            then.await;
            Ok(())
        };
        let (missed, written) = tokio::join!(self.faults.cut_off(id, other, misses), writes);
        missed.and(written)
    }

    /// Lets three clients put the same `nodes` into racks, or take them out, at the same moment, again and again.
    pub(super) async fn crowd(&self, nodes: u64, mix: Mix, window: Duration) {
        let end = Instant::now() + window;
        for turn in 0.. {
            let draw = |index, low, high| mix.fork(Purpose::Workload, turn).range(Purpose::Job, index, low, high);
            let members = self.members.count() as u64;
            let (member, rack) = (draw(0, 0, members - 1), draw(1, 0, 3));
            // With two, the first merge of their lists would be the last.
            let write = |client: u64| {
                let ask = Ask::rack(nodes, rack + client, client == 0 || draw(5 + client, 0, 2) > 0);
                self.write(((member + client) % members) as usize, ask, CROWD_WITHIN)
            };
            tokio::join!(write(0), write(1), write(2));
            sleep(Duration::from_millis(draw(4, 1_000, 6_000))).await;
            if Instant::now() >= end {
                return;
            }
        }
    }

    /// Writes, and notes the answer. Returns whether the write was acknowledged.
    async fn write(&self, at: usize, ask: Ask, within: Duration) -> bool {
        let from = self.members.time();
        let answer = self.members.ask(at, &ask.request, within).await.err().unwrap_or(Answer::Done);
        let (span, is_done) = (Span { from, to: self.members.time() }, answer == Answer::Done);
        if is_done {
            self.members.note_acknowledged();
        }
        self.history().writes.push(Write { member: at, span, answer, what: ask.what.into(), puts: ask.puts });
        is_done
    }

    /// Reads, and returns the value of the first register. `None` if there was no answer.
    async fn read(&self, at: usize, look: &Look, within: Duration) -> Option<Value> {
        let trust = if look.stale { Trust::Stale } else { Trust::Quorum };
        let read = self.members.read(at, look, trust, within).await?;
        let value = read.shown.first().map(|(_, value)| value.clone());
        self.history().reads.push(read);
        value
    }
}
