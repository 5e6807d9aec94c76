//! The concurrent clients of a trial. Each records its requests, their times and the responses for the history checker.

use std::collections::BTreeMap;
use std::sync::atomic::{AtomicU64, Ordering};
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::time::Duration;

use collective_api::{EntityAttributes, Request, Response};
use tokio::sync::Notify;
use tokio::time::{Instant, sleep};

use super::faults::Faults;
use super::members::Members;
use super::requests::{self, HANDED_ON, POWERED, TEAMS};
use crate::branches;
use crate::client_request::ClientRequest;
use crate::history::{Answer, Cluster, Histories, Reply, SERIAL, VALUE, play_round};
use crate::mix::{Mix, Purpose};
use crate::step::{run_action, set};

/// How often each member's values are polled.
const READ_EVERY: Duration = Duration::from_millis(100);
/// How long a request for many nodes may take.
const CROWD_WITHIN: Duration = Duration::from_secs(15);
/// How long a site may take to be added or ended, and how many of the next rounds of commands it may own.
const SITE_WITHIN: Duration = Duration::from_secs(8);
const SITE_ROUNDS: u64 = 600;
/// How long any other request may take.
const WITHIN: Duration = Duration::from_secs(5);
/// How long a member stays partitioned after a client sends it a write.
const MISSES: Duration = Duration::from_millis(100);

/// The clients, and what they have recorded since the last consistency check.
#[derive(Debug)]
pub(super) struct Clients {
    members: Arc<Members>,
    faults: Arc<Faults>,
    recorded: Mutex<Recorded>,
    /// The numbers of values and of rounds of commands so far, which make each unique.
    values: AtomicU64,
    rounds: AtomicU64,
    has_sites: bool,
}

/// The histories, and how many requests of each kind they have.
#[derive(Debug, Default)]
pub(super) struct Recorded {
    pub(super) histories: Histories,
    pub(super) counts: BTreeMap<&'static str, u64>,
}

/// The members, as clients that stop at `end` see them.
pub(super) struct Session<'a> {
    pub(super) clients: &'a Clients,
    pub(super) end: Instant,
}

impl Cluster for Session<'_> {
    fn size(&self) -> usize {
        self.clients.members.count()
    }

    fn has_sites(&self) -> bool {
        self.clients.has_sites
    }

    fn is_stopping(&self) -> bool {
        Instant::now() >= self.end
    }

    fn record<T>(&self, record: impl FnOnce(&mut Histories, u64) -> T) -> T {
        record(&mut self.clients.recorded().histories, self.clients.members.time())
    }

    fn count_reply(&self, reply: &Reply) {
        self.clients.count_reply(reply);
    }

    async fn send(&self, member: usize, request: ClientRequest) -> Answer {
        self.clients.send(member, request, WITHIN).await
    }

    fn delay(&self, duration: Duration) -> impl Future<Output = ()> + Send {
        sleep(duration)
    }
}

impl Clients {
    pub(super) fn new(members: Arc<Members>, faults: Arc<Faults>, has_sites: bool) -> Self {
        Self {
            members,
            faults,
            recorded: Mutex::default(),
            values: AtomicU64::new(0),
            rounds: AtomicU64::new(0),
            has_sites,
        }
    }

    pub(super) fn recorded(&self) -> MutexGuard<'_, Recorded> {
        self.recorded.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// Returns a value that nobody wrote before.
    fn label(&self) -> String {
        format!("x{}", self.values.fetch_add(1, Ordering::Relaxed))
    }

    /// Plays one round of concurrent commands after the other for `window`.
    pub(super) async fn issue_commands(&self, mix: Mix, window: Duration) {
        let session = Session { clients: self, end: Instant::now() + window };
        for turn in 0.. {
            play_round(&session, self.rounds.fetch_add(1, Ordering::Relaxed), mix.fork(Purpose::Round, turn), None)
                .await;
            // A round ends at once if all members refuse.
            sleep(Duration::from_millis(100)).await;
            if session.is_stopping() {
                return;
            }
        }
    }

    /// Adds and ends sites for `window`. After every second request, a member that proposes one of its rosters is
    /// killed.
    pub(super) async fn change_sites(&self, mix: Mix, window: Duration) -> anyhow::Result<()> {
        let (end, members) = (Instant::now() + window, self.members.count());
        for turn in 0.. {
            let mix = mix.fork(Purpose::Branch, turn);
            let draw = |index, low, high| mix.range(Purpose::Job, index, low, high);
            let first = self.rounds.load(Ordering::Relaxed);
            let request = branches::draw(mix, members, ["p1,s[1-15]", "s[16-25]"], first..first + SITE_ROUNDS);
            let Some(request) = request else { break };
            if !self.has_sites || Instant::now() >= end {
                break;
            }
            let at = draw(0, 0, members as u64 - 1) as usize;
            // The first roster is proposed at once by the member that is asked, and the second by the site after two
            // waits.
            let (victim, after_ms) = match draw(1, 0, 5) {
                0 => (Some(at), draw(2, 0, 60)),
                1 => (Some(at), draw(2, 60, 4_000)),
                2 => (Some(members - 1), draw(2, 4_100, 4_500)),
                _ => (None, 0),
            };
            let kill = async {
                let Some(victim) = victim else { return Ok(()) };
                sleep(Duration::from_millis(after_ms)).await;
                self.count("proposers killed");
                self.faults.kill(draw(3, 0, u64::MAX - 1), victim, sleep(Duration::from_millis(500))).await
            };
            let (answer, killed) = tokio::join!(self.send(at, request.clone().into(), SITE_WITHIN), kill);
            killed?;
            if Reply::of(&answer) == Reply::Ok {
                self.count("sites added or ended");
            }
            sleep(Duration::from_millis(draw(4, 500, 4_000))).await;
        }
        Ok(())
    }

    /// Runs actions through random members for `window`. Actions record themselves when they run.
    pub(super) async fn run_actions(&self, mix: Mix, window: Duration) {
        let end = Instant::now() + window;
        for turn in 0.. {
            let draw = |index, low, high| mix.fork(Purpose::Workload, turn).range(Purpose::Job, index, low, high);
            let at = draw(0, 0, self.members.count() as u64 - 1) as usize;
            self.send(at, run_action(&format!("p{}", draw(1, 1, POWERED))).into(), WITHIN).await;
            sleep(Duration::from_millis(draw(2, 50, 500))).await;
            if Instant::now() >= end {
                return;
            }
        }
    }

    /// Records the values that a member shows for the machines of the rounds, for `window`.
    pub(super) async fn watch_values(&self, at: usize, window: Duration) {
        let end = Instant::now() + window;
        let mut joins = self.members.joins();
        while Instant::now() < end {
            let nodes = self.read(at, "~^c").await;
            if joins == self.members.joins() {
                let histories = &mut self.recorded().histories;
                for node in &nodes {
                    if let Some(serial) = value_of(node, SERIAL) {
                        histories.member_shows(self.members.time(), at, serial, value_of(node, VALUE));
                    }
                }
            } else {
                joins = self.members.joins();
                self.recorded().histories.forget_member(at);
            }
            sleep(READ_EVERY).await;
        }
    }

    /// Repeatedly changes a node through one member, and then through another that has not received the change.
    pub(super) async fn hand_on(&self, mix: Mix, window: Duration) -> anyhow::Result<()> {
        let end = Instant::now() + window;
        for turn in 0.. {
            let mix = mix.fork(Purpose::Workload, turn);
            let draw = |index, of: u64| mix.range(Purpose::Job, index, 0, of - 1);
            let members = self.members.count() as u64;
            let one = draw(0, members);
            let (one, other) = (one as usize, ((one + 1 + draw(1, members - 1)) % members) as usize);
            let (node, label) = (format!("s{}", draw(2, HANDED_ON) + 1), self.label());
            let first = requests::write(&node, Some(&label));
            let asks = match draw(3, 4) {
                0 => [first, requests::write(&node, Some(&self.label()))],
                1 => [first, requests::write(&node, None)],
                // The stale value that the second member has when it receives the write.
                2 => {
                    let shown = self.read(other, &node).await;
                    [first, requests::write(&node, shown.first().and_then(|node| value_of(node, VALUE)))]
                }
                _ => [4, 5].map(|index| set(&node, &format!("groups,=team{}", draw(index, TEAMS) + 1))),
            };
            self.change_twice(mix.bits(Purpose::Job, 6), [one, other], asks, draw(7, 3) == 0).await?;
            sleep(Duration::from_millis(200 + draw(8, 600))).await;
            if Instant::now() >= end {
                break;
            }
        }
        Ok(())
    }

    /// Changes a node through the first member, and then through the second, which stays partitioned until shortly
    /// after the request. The first member may be killed after it responds.
    async fn change_twice(
        &self,
        id: u64,
        [one, other]: [usize; 2],
        [first, second]: [Request; 2],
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

    /// Lets three clients put the same `nodes` into racks, or take them out, at the same moment, repeatedly.
    pub(super) async fn crowd(&self, nodes: u64, mix: Mix, window: Duration) {
        let end = Instant::now() + window;
        for turn in 0.. {
            let draw = |index, low, high| mix.fork(Purpose::Workload, turn).range(Purpose::Job, index, low, high);
            let members = self.members.count() as u64;
            let (member, rack) = (draw(0, 0, members - 1), draw(1, 0, 3));
            // With two, the first merge of their lists would be the last.
            let write = |client: u64| {
                let ask = requests::rack(nodes, rack + client, client == 0 || draw(5 + client, 0, 2) > 0);
                self.write(((member + client) % members) as usize, ask, CROWD_WITHIN)
            };
            tokio::join!(write(0), write(1), write(2));
            sleep(Duration::from_millis(draw(4, 1_000, 6_000))).await;
            if Instant::now() >= end {
                return;
            }
        }
    }

    async fn send(&self, at: usize, request: ClientRequest, within: Duration) -> Answer {
        if self.members.is_joining(at) {
            return Answer::Unreachable;
        }
        self.members.exchange(at, request, within).await
    }

    /// Writes, and records the answer. Returns whether the write was acknowledged.
    async fn write(&self, at: usize, request: Request, within: Duration) -> bool {
        let ticket = self.recorded().histories.begin_edit(self.members.time(), at, &request);
        let answer = self.send(at, request.into(), within).await;
        self.recorded().histories.end(self.members.time(), ticket, &answer);
        let reply = Reply::of(&answer);
        self.count_reply(&reply);
        reply == Reply::Ok
    }

    /// Returns the nodes as a member shows them; none if it does not answer.
    async fn read(&self, at: usize, nodes: &str) -> Vec<EntityAttributes> {
        let Answer::Response(response) = self.send(at, requests::read(nodes).into(), WITHIN).await else {
            return Vec::new();
        };
        let Response::Attributes(found) = *response else { return Vec::new() };
        self.count("reads");
        found.nodes
    }

    fn count_reply(&self, reply: &Reply) {
        if *reply == Reply::Ok {
            self.members.note_acknowledged();
        }
        self.count(match reply {
            Reply::Ok => "writes acknowledged",
            Reply::Rejected(_) | Reply::Failed(_) => "refused",
            Reply::Unknown(_) => "unknown",
        });
    }

    fn count(&self, what: &'static str) {
        *self.recorded().counts.entry(what).or_default() += 1;
    }
}

fn value_of<'a>(node: &'a EntityAttributes, attribute: &str) -> Option<&'a str> {
    let (_, found) = node.attributes.iter().find(|(name, _)| name.as_str() == attribute)?;
    found.value.as_deref()
}
