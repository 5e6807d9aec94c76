//! Gossip: disseminates each member's published metadata (`Facts`) to all others, using chitchat over any transport.
//!
//! Only this module uses chitchat's terms. A chitchat node is a member here, and its address is derived from the
//! member's key fingerprint (`address_of`). chitchat's own failure detector only selects whom to gossip with: it shows
//! that some member receives that member's heartbeats.
//!
//! Updates are pushed immediately and forwarded for a few intervals, each time to a few members that may lack them.
//! Metadata that changes with every write waits for the next interval if other updates are being forwarded. When there
//! are no updates, chitchat's own, less frequent rounds deliver anything that was lost.

use std::collections::{BTreeMap, BTreeSet};
use std::net::SocketAddr;
use std::sync::Arc;
use std::time::Duration;

use chitchat::{Chitchat, ChitchatConfig, ChitchatHandle, ChitchatId, FailureDetectorConfig, spawn_chitchat};
use collective_protocols::facts::Facts;
use collective_types::identity::{ClusterId, Fingerprint};
use rand_chacha::ChaCha8Rng;
use rand_core::{Rng, SeedableRng};
use tokio::sync::{Notify, mpsc};
use tokio::task::JoinHandle;
use tokio::time::{Instant, MissedTickBehavior, interval, sleep_until, timeout};

use updates::Updates;

mod admission;
mod transport;
mod updates;
mod wire;

pub use admission::{Admission, RECORDS_MAX, address_of};
pub use transport::{Outgoing, PeerTransport};
pub use wire::MESSAGE_BYTES_MAX;

/// How long the record of an absent member is kept, and the tombstone of a deleted key.
const GRACE: Duration = Duration::from_mins(15);
/// The first and the longest pause between two attempts to reach absent members.
const REJOIN_FIRST: Duration = Duration::from_secs(5);
const REJOIN_MAX: Duration = Duration::from_secs(10);
/// How many absent members are tried at once.
const REJOIN_AT_ONCE: usize = 64;
/// The shortest pause between two reads of the records, however many keys change.
const READ_PAUSE: Duration = Duration::from_millis(50);
/// The shortest pause between two publications of our own facts, however often they change.
const PUBLISH_PAUSE: Duration = Duration::from_millis(100);
/// How many members receive an update at once. Since each of them does the same, all members of a collective of a
/// thousand have it after five intervals.
const FANOUT: usize = 3;
/// For how many intervals updates are passed on.
const UPDATE_INTERVALS: u32 = 5;
/// How many intervals are between two of chitchat's own rounds, the only ones when there are no updates.
const IDLE_INTERVALS: u32 = 5;
/// The number of members above which these rounds become less frequent, and the maximum slowdown factor.
const IDLE_MEMBERS: usize = 128;
const IDLE_FACTOR_MAX: u32 = 8;
/// How many pauses between heartbeats chitchat remembers of each member. Every message carries a heartbeat, so updates
/// shorten these pauses. If chitchat remembered more of them, an idle member would look dead.
const HEARTBEATS: usize = 1;
/// How long a shutdown waits for chitchat.
const SHUTDOWN_MAX: Duration = Duration::from_millis(300);

/// The configuration of gossip.
#[derive(Clone, Debug)]
pub struct GossipConfig {
    /// The collective; messages of another are refused.
    pub cluster: ClusterId,
    /// Our own fingerprint.
    pub me: Fingerprint,
    /// The persisted incarnation at this start. Never a clock: a number that was used before would revive old facts.
    pub generation: u64,
    /// The gossip interval: how often updates are passed on.
    pub interval: Duration,
    /// The members whose records are accepted. The transport uses the same value.
    pub admission: Admission,
}

/// An event from gossip.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum GossipEvent {
    /// The facts of another member, new or changed.
    Facts {
        /// The member's key.
        fingerprint: Fingerprint,
        /// All of its facts.
        facts: Box<Facts>,
    },
    /// Gossip ended by itself. Start it again with the next generation.
    Ended(String),
}

/// A running gossip instance. Dropping it stops it.
#[derive(derive_more::Debug)]
#[debug("Gossip")]
pub struct Gossip {
    me: Fingerprint,
    handle: Arc<ChitchatHandle>,
    admission: Admission,
    updates: Updates,
    rejoin: Arc<Notify>,
    published: Arc<Published>,
    reader: JoinHandle<()>,
}

/// Notifies the reader that our own facts changed.
#[derive(Default)]
struct Published {
    /// A change that others should receive now.
    urgent: Notify,
    /// A change that can wait while other updates are being passed on.
    deferrable: Notify,
}

impl Gossip {
    /// Starts gossip. Facts of others arrive on `events`. When that channel is full, they wait for the next interval.
    ///
    /// # Errors
    /// When the transport is already in use.
    pub async fn start(
        config: GossipConfig,
        transport: &PeerTransport,
        events: mpsc::Sender<GossipEvent>,
    ) -> anyhow::Result<Self> {
        let GossipConfig { cluster, me, generation, interval, admission } = config;
        let address = address_of(me);
        let idle_interval = interval * idle_intervals(admission.addresses().len());
        let chitchat = ChitchatConfig {
            chitchat_id: ChitchatId::new(admission::name_of(me), generation, address),
            cluster_id: cluster.to_string(),
            gossip_interval: idle_interval,
            listen_addr: address,
            seed_nodes: admission.addresses().iter().map(SocketAddr::to_string).collect(),
            failure_detector_config: FailureDetectorConfig {
                initial_interval: idle_interval,
                // chitchat ignores a longer pause between heartbeats. One round may be lost.
                max_interval: idle_interval * 3,
                dead_node_grace_period: GRACE,
                sampling_window_size: HEARTBEATS,
                ..FailureDetectorConfig::default()
            },
            marked_for_deletion_grace_period: GRACE,
            catchup_callback: None,
            // This predicate selects records for watchers, and there are none here.
            extra_liveness_predicate: Some(Box::new(|_| false)),
        };
        let handle = Arc::new(spawn_chitchat(chitchat, Vec::new(), transport).await?);

        // Called under chitchat's lock, so it only counts and notifies. It is not called for deletions, so the records
        // are also read at every interval.
        let changed = Arc::new(Notify::new());
        let updates = transport.updates().clone();
        let listener = handle
            .with_chitchat(|chitchat| {
                let (notify, updates) = (changed.clone(), updates.clone());
                chitchat.subscribe_event("", move |_| {
                    updates.add();
                    notify.notify_one();
                })
            })
            .await;
        listener.forever();

        // The reader's random choices differ for each member and each run, but are the same in every simulation.
        let mut seed = me.0;
        for (byte, of_generation) in seed.iter_mut().zip(generation.to_be_bytes()) {
            *byte ^= of_generation;
        }
        let rejoin = Arc::new(Notify::new());
        let published = Arc::new(Published::default());
        let reader = Reader {
            handle: handle.clone(),
            admission: admission.clone(),
            updates: updates.clone(),
            me,
            events,
            last_reported: BTreeMap::new(),
            live: BTreeSet::new(),
            rng: ChaCha8Rng::from_seed(seed),
            pause: REJOIN_FIRST,
            interval,
            forward_until: Instant::now(),
        };
        let reader = tokio::spawn(reader.run(changed, rejoin.clone(), published.clone()));
        Ok(Self { me, handle, admission, updates, rejoin, published, reader })
    }

    /// Sets whose records are accepted: all fingerprints of the roster. Gossip with new ones starts at once.
    ///
    /// This member's own record is always accepted. If it were cut from the digests that others send, chitchat would
    /// assume that they lack it, and send it to them in full in every round.
    pub fn set_members(&self, members: impl IntoIterator<Item = Fingerprint>) {
        self.admission.set_members(members.into_iter().chain([self.me]));
        self.rejoin.notify_one();
    }

    /// Publishes our facts: sets the keys that changed, deletes suspicions that no longer hold, and informs a few
    /// members. That happens at once, unless all changes can wait and other updates are being passed on.
    pub async fn publish(&self, facts: &Facts) {
        let keys = facts.to_keys();
        let is_urgent = self
            .handle
            .with_chitchat(|chitchat| {
                let mine = chitchat.self_node_state();
                let withdrawn = facts.withdrawn(mine.key_values().map(|(key, _)| key));
                for key in &withdrawn {
                    mine.delete(key);
                    self.updates.add();
                }
                let mut is_urgent = !withdrawn.is_empty();
                for (key, value) in &keys {
                    is_urgent |= !can_wait(key) && mine.get(key) != Some(value);
                    mine.set(key, value);
                }
                is_urgent
            })
            .await;
        if is_urgent { self.published.urgent.notify_one() } else { self.published.deferrable.notify_one() }
    }

    /// Gossips with a member now. Call this to inform it that it is suspected, or when it turns out to be alive.
    pub fn push(&self, to: Fingerprint) {
        self.updates.forget(address_of(to));
        // This fails if chitchat has ended, which the reader reports.
        let _ = self.handle.gossip(address_of(to));
    }

    /// Gossips now with the absent members. Call this when the network seems to have healed.
    pub fn rejoin(&self) {
        self.rejoin.notify_one();
    }

    /// Stops gossip and waits for its end, so that the transport can be opened again.
    pub async fn shutdown(&self) {
        self.reader.abort();
        let ended = self.handle.termination_watcher();
        if self.handle.initiate_shutdown().is_ok() && timeout(SHUTDOWN_MAX, ended).await.is_err() {
            self.handle.abort();
        }
    }
}

impl Drop for Gossip {
    fn drop(&mut self) {
        self.reader.abort();
    }
}

/// The facts of a member that were last reported.
struct Reported {
    /// The generation and the version of its record at that time.
    at: (u64, u64),
    facts: Facts,
}

impl Reported {
    fn withdraws(&self, before: &Self) -> bool {
        before.facts.suspicions.keys().any(|accused| !self.facts.suspicions.contains_key(accused))
    }
}

/// Reads the records of others, and keeps trying to reach absent members.
struct Reader {
    handle: Arc<ChitchatHandle>,
    admission: Admission,
    updates: Updates,
    me: Fingerprint,
    events: mpsc::Sender<GossipEvent>,
    last_reported: BTreeMap<Fingerprint, Reported>,
    live: BTreeSet<SocketAddr>,
    rng: ChaCha8Rng,
    pause: Duration,
    interval: Duration,
    /// Until when updates are passed on.
    forward_until: Instant,
}

impl Reader {
    /// Reads, forwards and retries until chitchat ends or nobody receives the events.
    async fn run(mut self, changed: Arc<Notify>, rejoin: Arc<Notify>, published: Arc<Published>) {
        let ended = self.handle.termination_watcher();
        tokio::pin!(ended);
        let mut every = interval(self.interval);
        every.set_missed_tick_behavior(MissedTickBehavior::Delay);

        let mut rejoin_at = Instant::now();
        let mut read_at = Instant::now();
        let mut to_read = false;
        let mut published_at = Instant::now();
        let mut to_publish = false;

        loop {
            tokio::select! {
                biased;
                end = &mut ended => {
                    let reason = end.err().map_or_else(|| "it was stopped".to_owned(), |error| error.to_string());
                    let _ = self.events.send(GossipEvent::Ended(reason)).await;
                    return;
                }
                () = self.events.closed() => return,

                // Absent members are retried with a back-off, which a request to rejoin resets.
                () = rejoin.notified() => {
                    self.pause = REJOIN_FIRST;
                    rejoin_at = Instant::now();
                }
                () = sleep_until(rejoin_at) => {
                    self.retry_absent();
                    rejoin_at = Instant::now() + self.next_pause();
                }

                // A burst of changed keys causes one read.
                () = changed.notified(), if !to_read => to_read = true,
                () = sleep_until(read_at + READ_PAUSE), if to_read => {
                    to_read = false;
                    read_at = Instant::now();
                    self.read().await;
                }

                // Our own changes are sent at once, unless they can wait for a forwarding round that is due anyway.
                () = published.urgent.notified(), if !to_publish => to_publish = true,
                () = published.deferrable.notified(), if !to_publish => {
                    to_publish = Instant::now() >= self.forward_until;
                    self.extend_forwarding();
                }
                () = sleep_until(published_at + PUBLISH_PAUSE), if to_publish => {
                    to_publish = false;
                    published_at = Instant::now();
                    self.extend_forwarding();
                    self.forward_updates();
                }

                // Each interval forwards recent updates. It also reads the records, because chitchat reports no
                // deletions.
                _ = every.tick() => {
                    if Instant::now() < self.forward_until {
                        self.forward_updates();
                    }
                    read_at = Instant::now();
                    if self.read().await {
                        // One member is back, so others may be, too. They are tried at once.
                        self.pause = REJOIN_FIRST;
                        rejoin_at = read_at;
                    }
                }
            }
        }
    }

    /// Reports what is new in the records; returns whether a member is live that was not before.
    async fn read(&mut self) -> bool {
        let (admission, reported, me) = (&self.admission, &self.last_reported, self.me);
        let (records, live) = self
            .handle
            .with_chitchat(|chitchat| {
                admission.set_kept(chitchat.node_states().len());
                (changed(chitchat, admission, reported, me), live(chitchat))
            })
            .await;
        self.last_reported.retain(|member, _| self.admission.member_at(address_of(*member)).is_some());

        // A record is reported only if its generation or its facts have changed.
        for (member, now) in records {
            let before = self.last_reported.get(&member);
            if before.is_none_or(|before| before.at.0 != now.at.0 || before.facts != now.facts) {
                let event = GossipEvent::Facts { fingerprint: member, facts: Box::new(now.facts.clone()) };
                if self.events.try_send(event).is_err() {
                    // The queue is full. The next read tries again.
                    continue;
                }
                if before.is_some_and(|before| now.withdraws(before)) {
                    // A deletion, of which chitchat did not notify us.
                    self.updates.add();
                }
                self.extend_forwarding();
            }
            self.last_reported.insert(member, now);
        }

        let returned = live.difference(&self.live).next().is_some();
        self.live = live;
        returned
    }

    fn extend_forwarding(&mut self) {
        self.forward_until = Instant::now() + self.interval * UPDATE_INTERVALS;
    }

    /// Gossips with a few random members that may lack updates.
    fn forward_updates(&mut self) {
        let mut others = self.admission.addresses();
        others.retain(|address| *address != address_of(self.me));
        self.updates.retain_outdated(&mut others);
        self.gossip_with(others, FANOUT);
    }

    /// Gossips with absent members. Without this, partitions that outlast the grace period would never reconnect.
    fn retry_absent(&mut self) {
        let mut absent = self.admission.addresses();
        absent.retain(|address| *address != address_of(self.me) && !self.live.contains(address));
        self.gossip_with(absent, REJOIN_AT_ONCE);
    }

    fn gossip_with(&mut self, mut candidates: Vec<SocketAddr>, count: usize) {
        for _ in 0..count.min(candidates.len()) {
            let at = self.rng.next_u32() as usize % candidates.len();
            // This fails if chitchat has ended, which the loop reports.
            let _ = self.handle.gossip(candidates.swap_remove(at));
        }
    }

    /// Returns the next pause: from 5 s up to 10 s, and up to a quarter less at random, so that members do not act in
    /// step.
    fn next_pause(&mut self) -> Duration {
        let pause = self.pause;
        self.pause = (pause * 5 / 4).min(REJOIN_MAX);
        pause - pause * (self.rng.next_u32() % 250) / 1_000
    }
}

/// Returns the facts of each other member whose record differs from the reported one. Of several generations, the
/// highest one with a complete record counts.
fn changed(
    chitchat: &Chitchat,
    admission: &Admission,
    reported: &BTreeMap<Fingerprint, Reported>,
    me: Fingerprint,
) -> BTreeMap<Fingerprint, Reported> {
    let mut changed: BTreeMap<Fingerprint, Reported> = BTreeMap::new();
    for (id, state) in chitchat.node_states() {
        let Some(member) = admission.member_at(id.gossip_advertise_addr).filter(|member| *member != me) else {
            continue;
        };
        let at = (id.generation_id, state.max_version());
        let newest = changed.get(&member).or_else(|| reported.get(&member)).map(|known| known.at);
        let is_older = newest.is_some_and(|newest| newest.0 > at.0 || newest == at);
        if is_older || *id.node_id != *admission::name_of(member) {
            continue;
        }
        if let Some(facts) = Facts::from_keys(state.key_values()) {
            changed.insert(member, Reported { at, facts });
        }
    }
    changed
}

/// Returns the number of intervals between two of chitchat's own rounds. Each round lists all members, so in a large
/// collective rounds become less frequent as they become longer.
fn idle_intervals(members: usize) -> u32 {
    IDLE_INTERVALS * u32::try_from(members.div_ceil(IDLE_MEMBERS)).unwrap_or(u32::MAX).clamp(1, IDLE_FACTOR_MAX)
}

/// Returns whether an update of a key can wait a little. These keys change with every write or every change of a view.
/// People read them, and members use them to notice eventually that their documents differ.
fn can_wait(key: &str) -> bool {
    matches!(key, "manages" | "root" | "sees" | "view")
}

fn live(chitchat: &Chitchat) -> BTreeSet<SocketAddr> {
    chitchat.live_nodes().map(|id| id.gossip_advertise_addr).collect()
}

#[cfg(test)]
mod tests;
