//! What a member publishes about its ability to work: its faults, and the fitness that follows from them.
//!
//! A member judges only itself, so all others arrive at the same election. Like all gossip, this is a hint: leases alone
//! decide who may act.

use std::collections::BTreeMap;
use std::time::Duration;

use collective_types::time::Instant;

use crate::facts::Facts;

/// The prefix of the gossip keys of a [`Condition`]. In [`Facts::setup`], each is an item `KEY VALUE`.
pub(crate) const KEY_PREFIX: &str = "health.";
const FITNESS_KEY: &str = "fitness";
/// The duration of one disk operation from which the disk counts as slow, and as hung.
const SLOW_FROM: Duration = Duration::from_secs(5);
const HUNG_FROM: Duration = Duration::from_secs(20);
/// A disk is not fast while an operation has been running for this long, and for some time afterwards.
const DELAYED_FROM: Duration = Duration::from_secs(1);
const DELAY_COUNTS_FOR: Duration = Duration::from_secs(30);

/// A fault that only the affected member can detect.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Fault {
    /// The store rejects writes, mostly because the disk is full.
    DiskFull,
    /// A disk operation fails, or takes longer than any client waits.
    DiskHung,
    /// A disk operation takes several seconds.
    DiskSlow,
    /// No process can be started, for lack of memory, process IDs or file descriptors.
    CannotStartPrograms,
    /// Another member reaches BMCs that this one does not.
    BmcsUnreachable,
    /// BMCs that used to answer this member are silent, and no other candidate reaches them either.
    BmcsSilent,
    /// A node cannot be handed over, because its service cannot be stopped.
    ServiceStuck,
    /// The boot service does not answer.
    BootServiceDown,
    /// The boot service is of another release than the daemon.
    BootRelease,
    /// A boot loader that a node needs is not installed.
    BootLoaderMissing,
    /// A machine got no temporary address.
    BootPoolFull,
    /// Stored boot files are damaged or lost.
    DamagedBootFiles,
    /// Files of the history are damaged or lost.
    DamagedHistory,
    /// Files of the audit log are damaged or lost.
    DamagedAuditLog,
    /// Files of the history or the audit log cannot be opened.
    UnreadableRecords,
    /// The member has not copied the whole audit log yet.
    CopyingAuditLog,
    /// The HTTPS certificate expires soon.
    CertificateExpiring,
    /// The HTTPS certificate has expired or cannot be read.
    CertificateUnusable,
    /// The state directory or the database was deleted while the daemon runs.
    StateDeleted,
    /// The `bmc` program cannot run.
    BmcProgramBroken,
    /// Audit records cannot be stored, mostly because the disk is full.
    AuditLogUnwritable,
    /// Syncs take so long that writes may time out, although the disk does not count as slow.
    SlowSyncs,
    /// Boot files are missing, and the boot service of another member is unreachable.
    BootPeerUnreachable,
    /// Boot files are missing, because they cannot be stored.
    BootFilesNotStored,
    /// The boot service keeps the files of a former collective.
    FormerBootFiles,
    /// Another member reaches nodes that this one manages, and repeatedly cannot ping.
    NodesUnreachable,
    /// The boot service cannot listen for DNS queries.
    DnsDown,
    /// No resolver answers the queries that the boot service forwards.
    DnsForwarding,
}

/// The name of each fault in gossip.
const FAULTS: &[(Fault, &str)] = &[
    (Fault::DiskFull, "disk-full"),
    (Fault::DiskHung, "disk-hung"),
    (Fault::DiskSlow, "disk-slow"),
    (Fault::CannotStartPrograms, "programs"),
    (Fault::BmcsUnreachable, "bmcs"),
    (Fault::BmcsSilent, "bmcs-silent"),
    (Fault::ServiceStuck, "service"),
    (Fault::BootServiceDown, "boot"),
    (Fault::BootRelease, "boot-release"),
    (Fault::BootLoaderMissing, "boot-loader"),
    (Fault::BootPoolFull, "boot-pool"),
    (Fault::DamagedBootFiles, "boot-files"),
    (Fault::DamagedHistory, "history"),
    (Fault::DamagedAuditLog, "audit-log"),
    (Fault::UnreadableRecords, "records-unreadable"),
    (Fault::CopyingAuditLog, "audit-log-copy"),
    (Fault::CertificateExpiring, "certificate-expiring"),
    (Fault::CertificateUnusable, "certificate"),
    (Fault::StateDeleted, "state-deleted"),
    (Fault::BmcProgramBroken, "bmc-program"),
    (Fault::AuditLogUnwritable, "audit-log-write"),
    (Fault::SlowSyncs, "slow-syncs"),
    (Fault::BootPeerUnreachable, "boot-peer"),
    (Fault::BootFilesNotStored, "boot-store"),
    (Fault::FormerBootFiles, "former-boot-files"),
    (Fault::NodesUnreachable, "nodes"),
    (Fault::DnsDown, "dns"),
    (Fault::DnsForwarding, "dns-forwarding"),
];

/// The faults of a member, each with a detail for people. The detail is public, and may be empty.
pub type Faults = BTreeMap<Fault, String>;

impl Fault {
    /// Returns the fault of a disk on which a single operation takes this long.
    pub fn of_disk_latency(latency: Duration) -> Option<Self> {
        if latency >= HUNG_FROM {
            Some(Self::DiskHung)
        } else if latency >= SLOW_FROM {
            Some(Self::DiskSlow)
        } else {
            None
        }
    }

    /// Returns whether it delays or prevents saves.
    pub const fn is_of_disk(self) -> bool {
        matches!(self, Self::DiskFull | Self::DiskHung | Self::DiskSlow)
    }

    /// Returns whether it prevents actions on all nodes of the member.
    pub const fn is_disabling(self) -> bool {
        self.is_of_disk() || matches!(self, Self::CannotStartPrograms)
    }
}

/// How well a member can manage nodes, the best first.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord)]
pub enum Fitness {
    /// It has no fault that affects its nodes.
    #[default]
    Fit,
    /// It works, but was unfit repeatedly.
    BackingOff,
    /// It works, but reaches no BMC, although another member does.
    LacksBmcs,
    /// A disabling fault has just begun or ended, or the disk is slow and nothing shows that others are faster. Members
    /// that share the cause may notice it a little later.
    Unsettled,
    /// Its disk has been full or hung for some time, and nothing shows that others work. It keeps its nodes.
    Stalled,
    /// A disabling fault has lasted, so it gives way.
    Unfit,
}

/// The name of each fitness in gossip. A fit member publishes none.
const LEVELS: [(Fitness, &str); 5] = [
    (Fitness::BackingOff, "backing-off"),
    (Fitness::LacksBmcs, "lacks-bmcs"),
    (Fitness::Unsettled, "unsettled"),
    (Fitness::Stalled, "stalled"),
    (Fitness::Unfit, "unfit"),
];

impl Fitness {
    /// Returns whether an unfit member gives way to a member with this fitness.
    pub(crate) fn can_relieve(self) -> bool {
        self < Self::Unsettled
    }

    /// Returns whether a lasting fault keeps the member from its work, whether or not it gives way.
    pub const fn is_disabled(self) -> bool {
        matches!(self, Self::Stalled | Self::Unfit)
    }

    /// Returns whether forecasts may count on the member as a standby.
    pub const fn is_dependable(self) -> bool {
        !self.is_disabled() && !matches!(self, Self::LacksBmcs)
    }
}

/// What the disks of other members must show before a member gives way for a fault of its own disk.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum SyncDemand {
    /// They complete a sync.
    Completes,
    /// They complete a sync, and have had no recent [delay](DiskDelays).
    IsFast,
}

/// Remembers when an operation on a disk was last delayed.
#[derive(Clone, Copy, Debug, Default)]
pub struct DiskDelays {
    last_at: Option<Instant>,
}

impl DiskDelays {
    /// Considers the longest operation that is running or has just ended. Returns whether a delay is recent.
    pub fn update(&mut self, now: Instant, latency: Duration) -> bool {
        if latency >= DELAYED_FROM {
            self.last_at = Some(now);
        }
        self.last_at.is_some_and(|at| now < at + DELAY_COUNTS_FOR)
    }
}

/// Whether a member can work, and why not.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Condition {
    /// How well it can manage nodes.
    pub fitness: Fitness,
    /// Whether it refuses writes.
    pub refuses_writes: bool,
    /// Its faults.
    pub faults: Faults,
}

impl Condition {
    /// The condition of a member without faults.
    pub const HEALTHY: Self = Self { fitness: Fitness::Fit, refuses_writes: false, faults: Faults::new() };

    /// Reads the condition from published facts. Faults of later releases are skipped.
    pub fn of(facts: &Facts) -> Self {
        let mut condition = Self { refuses_writes: facts.stores_nothing, ..Self::HEALTHY };
        for (key, value) in facts.setup.keys().filter_map(|item| item.strip_prefix(KEY_PREFIX)?.split_once(' ')) {
            if key == FITNESS_KEY {
                condition.fitness = named(&LEVELS, value).unwrap_or_default();
            } else if let Some(fault) = named(FAULTS, key) {
                condition.faults.insert(fault, value.to_owned());
            }
        }
        // The flag and the faults are separate keys of the gossip, so the flag may arrive first.
        if condition.refuses_writes && !condition.has_disk_fault() {
            condition.fitness = Fitness::Unfit;
            condition.faults.insert(Fault::DiskFull, String::new());
        }
        condition
    }

    /// Adds the condition to facts that are about to be published.
    pub fn announce(&self, facts: &mut Facts) {
        facts.stores_nothing = self.refuses_writes;
        if let Some((_, word)) = LEVELS.iter().find(|(level, _)| *level == self.fitness) {
            facts.setup.insert(format!("{KEY_PREFIX}{FITNESS_KEY} {word}"), true);
        }
        for (fault, detail) in &self.faults {
            let (_, key) = FAULTS.iter().find(|(listed, _)| listed == fault).expect("each fault has a name");
            facts.setup.insert(format!("{KEY_PREFIX}{key} {detail}"), true);
        }
    }

    /// Returns whether the member has a fault.
    pub fn has(&self, fault: Fault) -> bool {
        self.faults.contains_key(&fault)
    }

    /// Returns whether its disk is full, hung or slow.
    pub fn has_disk_fault(&self) -> bool {
        self.faults.keys().any(|fault| fault.is_of_disk())
    }

    /// Returns whether nothing casts doubt on its disk. An unsettled member may be on the same storage as one with a
    /// fault, and have finished its last slow sync a moment earlier.
    pub fn has_sound_disk(&self) -> bool {
        !self.has_disk_fault() && self.fitness != Fitness::Unsettled
    }
}

fn named<T: Copy>(table: &[(T, &str)], word: &str) -> Option<T> {
    table.iter().find(|(_, name)| *name == word).map(|(value, _)| *value)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_condition_survives_gossip_and_is_withdrawn_when_it_ends() {
        let faults = FAULTS.iter().map(|(fault, _)| (*fault, "a=1, b c".repeat(50))).collect();
        let condition = Condition { fitness: Fitness::Unsettled, refuses_writes: true, faults };
        let mut facts = Facts::default();
        condition.announce(&mut facts);
        let keys = facts.to_keys();
        let received = Facts::from_keys(keys.iter().map(|(key, value)| (&**key, &**value))).expect("complete");
        assert_eq!(Condition::of(&received), condition);
        assert_eq!(received.local_setup().count(), 0);

        let published = keys.iter().map(|(key, _)| key.as_str()).filter(|key| key.starts_with(KEY_PREFIX));
        assert_eq!(facts.withdrawn(published.clone()), [""; 0]);
        assert_eq!(Facts::default().withdrawn(published).len(), FAULTS.len() + 1);
    }

    #[test]
    fn the_flag_alone_means_a_full_disk() {
        let condition = Condition::of(&Facts { stores_nothing: true, ..Facts::default() });
        assert!(condition.has(Fault::DiskFull) && condition.fitness == Fitness::Unfit);
        assert_eq!(Condition::of(&Facts::default()), Condition::HEALTHY);
    }

    #[test]
    fn a_disk_is_slow_from_five_seconds_and_hung_from_twenty() {
        let faults = [4_999, 5_000, 19_999, 20_000].map(|ms| Fault::of_disk_latency(Duration::from_millis(ms)));
        assert_eq!(faults, [None, Some(Fault::DiskSlow), Some(Fault::DiskSlow), Some(Fault::DiskHung)]);
    }

    #[test]
    fn an_operation_of_a_second_counts_as_a_delay_for_thirty_seconds() {
        let mut delays = DiskDelays::default();
        for (at_ms, latency_ms, is_recent) in [(0, 999, false), (1, 1_000, true), (30_000, 0, true), (30_001, 0, false)]
        {
            let now = Instant::ZERO + Duration::from_millis(at_ms);
            assert_eq!(delays.update(now, Duration::from_millis(latency_ms)), is_recent, "{at_ms}");
        }
    }

    #[test]
    fn only_faults_of_the_disk_and_of_starting_programs_disable_a_member() {
        let disabling: Vec<_> = FAULTS.iter().map(|(fault, _)| *fault).filter(|fault| fault.is_disabling()).collect();
        assert_eq!(disabling, [Fault::DiskFull, Fault::DiskHung, Fault::DiskSlow, Fault::CannotStartPrograms]);
    }

    #[test]
    fn the_published_fitness_decides_who_takes_over_and_who_counts_as_a_standby() {
        for (fitness, can_relieve, is_dependable) in [
            (Fitness::Fit, true, true),
            (Fitness::BackingOff, true, true),
            (Fitness::LacksBmcs, true, false),
            (Fitness::Unsettled, false, true),
            (Fitness::Stalled, false, false),
            (Fitness::Unfit, false, false),
        ] {
            let mut facts = Facts::default();
            Condition { fitness, ..Condition::HEALTHY }.announce(&mut facts);
            let received = Condition::of(&facts).fitness;
            assert_eq!(
                (received, received.can_relieve(), received.is_dependable()),
                (fitness, can_relieve, is_dependable)
            );
        }
    }
}
