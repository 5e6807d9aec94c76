//! The table of health checks. No other code spells the code of a check.
//!
//! | Column | Meaning |
//! |---|---|
//! | Code | The stable identifier in JSON and metrics. |
//! | Severity | The default. A finding may have another one, if the manual says so. |
//! | Role | Whether it is a root cause, which `collective log --summary` and the dashboard list before their effects. |
//! | Readiness | Whether it fails `/readyz`. |
//!
//! A [`Health`] carries its code as a string, so that the checks of later releases pass through.

use crate::{Health, MemberName, Status};

/// How urgent a finding is, the worst first.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
#[non_exhaustive]
pub enum Severity {
    /// Work fails, or data is at risk.
    Critical,
    /// Something needs attention.
    Warning,
    /// Advice, which raises no alarm.
    Info,
}

impl Severity {
    /// Returns its name in JSON and metrics.
    pub const fn word(self) -> &'static str {
        match self {
            Self::Critical => "critical",
            Self::Warning => "warning",
            Self::Info => "info",
        }
    }
}

/// How a check relates to the others.
#[derive(Clone, Copy, PartialEq, Eq)]
enum Role {
    /// It causes other findings. The rank 0 is the most fundamental.
    Cause(usize),
    /// It stands for all members behind a site's partition.
    Partition,
    /// It results from the loss of members.
    Effect,
    /// It reports on nodes or their jobs, while the collective works as it should.
    Nodes,
    Other,
}

/// What a check means for `/readyz`.
#[derive(Clone, Copy, PartialEq, Eq)]
enum Readiness {
    /// If the finding is critical, the member accepts no work at this stage of its life cycle.
    OutOfService,
    /// Writes through this member cannot be stored.
    NoWrites,
    Unaffected,
}

struct Row {
    code: &'static str,
    severity: Severity,
    role: Role,
    readiness: Readiness,
}

macro_rules! checks {
    ($($(#[$doc:meta])+ $check:ident => $code:literal, $severity:ident, $role:expr, $readiness:ident;)+) => {
        /// A health check that this release knows.
        #[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
        #[non_exhaustive]
        pub enum Check {
            $($(#[$doc])+ $check,)+
        }

        impl Check {
            /// All checks.
            pub const ALL: &'static [Self] = &[$(Self::$check),+];

            const fn row(self) -> Row {
                use Role::{Cause, Effect, Nodes, Other, Partition};
                match self {
                    $(Self::$check => Row {
                        code: $code,
                        severity: Severity::$severity,
                        role: $role,
                        readiness: Readiness::$readiness,
                    },)+
                }
            }
        }
    };
}

checks! {
    /// This member was removed.
    Removed             => "removed",              Critical, Cause(0),  OutOfService;
    /// This server was restored, and its collective has continued without it.
    Superseded          => "superseded",           Critical, Cause(1),  OutOfService;
    /// This host does not have its listen address.
    NoAddress           => "no-address",           Critical, Cause(2),  Unaffected;
    /// Two daemons run with the same key.
    DuplicateIdentity   => "duplicate-identity",   Critical, Cause(3),  Unaffected;
    /// This member cannot write to its disk.
    Store               => "store",                Critical, Cause(4),  NoWrites;
    /// The state directory of a running member was deleted or replaced.
    StateDeleted        => "state-deleted",        Critical, Cause(4),  Unaffected;
    /// One of the redundant networks has failed.
    NetworkDown         => "network-down",         Warning,  Cause(5),  Unaffected;
    /// A server answers at a member's address, but the keys do not match.
    KeyMismatch         => "key-mismatch",         Critical, Cause(6),  Unaffected;
    /// A member is unreachable.
    MemberDown          => "member-down",          Warning,  Cause(7),  Unaffected;
    /// A member was stopped.
    MemberStopped       => "member-stopped",       Warning,  Cause(8),  Unaffected;
    /// Messages from a member arrive, but messages to it do not.
    OneWay              => "one-way",              Warning,  Cause(9),  Unaffected;
    /// A member is reachable only through other members.
    NoDirectWay         => "no-direct-way",        Warning,  Cause(10), Unaffected;
    /// Another member cannot write to its disk.
    MemberStore         => "member-store",         Warning,  Cause(11), Unaffected;
    /// A member runs from an old disk image.
    OldDisk             => "old-disk",             Warning,  Cause(12), Unaffected;
    /// The disk of a member is slow.
    DiskSlow            => "disk-slow",            Warning,  Cause(13), Unaffected;
    /// A member cannot start programs.
    Programs            => "programs",             Warning,  Cause(14), Unaffected;
    /// A member cannot run its `bmc` program.
    BmcProgram          => "bmc-program",          Warning,  Cause(14), Unaffected;
    /// A member does not reach BMCs that another one reaches.
    BmcNetwork          => "bmc-network",          Warning,  Cause(15), Unaffected;
    /// This member's site works without the collective.
    SitePartitioned     => "site-partitioned",     Warning,  Partition, Unaffected;
    /// A site is unreachable.
    SiteUnreachable     => "site-unreachable",     Warning,  Partition, Unaffected;
    /// Too few voters are reachable.
    NoQuorum            => "no-quorum",            Critical, Effect,    Unaffected;
    /// One more failure would stop writes.
    QuorumAtRisk        => "quorum-at-risk",       Warning,  Effect,    Unaffected;
    /// Some nodes have no manager.
    UnmanagedNodes      => "unmanaged-nodes",      Warning,  Effect,    Unaffected;
    /// So many voters have a full or hung disk that writes fail.
    StoreMajority       => "store-majority",       Critical, Effect,    NoWrites;
    /// Too few members can store audit records, so actions that change nodes fail.
    ActionsBlocked      => "actions-blocked",      Critical, Effect,    Unaffected;
    /// A join is in progress.
    Joining             => "joining",              Critical, Other,     OutOfService;
    /// This server has not joined its seeds yet.
    NotJoined           => "not-joined",           Critical, Other,     OutOfService;
    /// Servers that are not on the member list connect to this member.
    UnknownPeer         => "unknown-peer",         Warning,  Other,     Unaffected;
    /// A member runs an incompatible release.
    VersionSkew         => "version-skew",         Warning,  Other,     Unaffected;
    /// This member is restoring lost data from the others.
    Refilling           => "refilling",            Warning,  Other,     Unaffected;
    /// A member has no vote to spare, because it cannot reach all voters.
    VotersUnreached     => "voters-unreached",     Warning,  Other,     Unaffected;
    /// A new member has no vote yet.
    VotePending         => "vote-pending",         Warning,  Other,     Unaffected;
    /// The number of votes is even.
    EvenVotes           => "even-votes",           Info,     Other,     Unaffected;
    /// More members vote than is useful.
    ManyVoters          => "many-voters",          Info,     Other,     Unaffected;
    /// Members may be communicating over the BMC network.
    ControllerNetwork   => "controller-network",   Warning,  Other,     Unaffected;
    /// The clock of a member differs from the others.
    ClockSkew           => "clock-skew",           Warning,  Other,     Unaffected;
    /// The configured timing profile differs from the active one.
    ProfileDiffers      => "profile-differs",      Warning,  Other,     Unaffected;
    /// A member lacks a part of the local setup that the others have.
    SetupDiffers        => "setup-differs",        Warning,  Other,     Unaffected;
    /// Some members have different hook or action files.
    OtherFiles          => "other-files",          Info,     Other,     Unaffected;
    /// A site has lost its own quorum.
    SiteNoQuorum        => "site-no-quorum",       Critical, Other,     Unaffected;
    /// A site became unreachable while it was being added or ended.
    SiteBlocked         => "site-blocked",         Critical, Other,     Unaffected;
    /// A site is lost, and has not been added again.
    SiteLost            => "site-lost",            Critical, Other,     Unaffected;
    /// A site is being added or ended.
    SiteChanging        => "site-changing",        Info,     Other,     Unaffected;
    /// An unfit member still manages nodes.
    UnfitManager        => "unfit-manager",        Critical, Other,     Unaffected;
    /// A member was unfit, and gets no further nodes for a while.
    MemberRecovering    => "member-recovering",    Info,     Other,     Unaffected;
    /// BMCs that used to answer a member are silent.
    BmcsSilent          => "bmcs-silent",          Warning,  Other,     Unaffected;
    /// Some nodes have only one candidate.
    NoStandby           => "no-standby",           Info,     Other,     Unaffected;
    /// A member manages far more or fewer nodes than its share.
    UnevenSpread        => "uneven-spread",        Info,     Other,     Unaffected;
    /// A node cannot leave its manager, because its service cannot be stopped.
    ServiceStuck        => "service-stuck",        Critical, Other,     Unaffected;
    /// A service has failed.
    ServiceDown         => "service-down",         Critical, Other,     Unaffected;
    /// A service has a warning.
    ServiceWarning      => "service-warning",      Warning,  Other,     Unaffected;
    /// Several nodes have the same address.
    DuplicateAddress    => "duplicate-address",    Warning,  Other,     Unaffected;
    /// A dynamic group excludes a name that does not exist.
    UnknownExclusion    => "unknown-exclusion",    Warning,  Other,     Unaffected;
    /// The BIOS settings of a node differ from its attributes.
    BiosDrift           => "bios-drift",           Warning,  Nodes,     Unaffected;
    /// The firmware of a node differs from its attributes.
    FirmwareDrift       => "firmware-drift",       Warning,  Nodes,     Unaffected;
    /// A BMC password change is unfinished.
    BmcPasswordPending  => "bmc-password-pending", Warning,  Nodes,     Unaffected;
    /// A change of a BMC's network settings is unfinished.
    BmcNetworkPending   => "bmc-network-pending",  Warning,  Nodes,     Unaffected;
    /// A job is paused.
    JobStalled          => "job-stalled",          Warning,  Nodes,     Unaffected;
    /// A rollout has ended with nodes that have not succeeded.
    JobFailed           => "job-failed",           Warning,  Nodes,     Unaffected;
    /// A job has run `--before`, but not `--after`, on some nodes.
    NodesLeftDrained    => "nodes-left-drained",   Warning,  Nodes,     Unaffected;
    /// A configured boot service does not answer.
    BootServiceDown     => "boot-service-down",    Warning,  Other,     Unaffected;
    /// A boot service runs another release than its daemon.
    BootVersionSkew     => "boot-version-skew",    Warning,  Other,     Unaffected;
    /// A member lacks a boot loader that a node needs.
    BootLoaderMissing   => "boot-loader-missing",  Warning,  Other,     Unaffected;
    /// A new machine got no temporary address.
    BootPoolFull        => "boot-pool-full",       Warning,  Other,     Unaffected;
    /// A member cannot serve DNS on one of its addresses.
    DnsDown             => "dns-down",             Warning,  Other,     Unaffected;
    /// A member cannot forward DNS queries.
    DnsForwarding       => "dns-forwarding",       Warning,  Other,     Unaffected;
    /// A boot file is lost or damaged on a member.
    BootFileDamaged     => "boot-file-damaged",    Warning,  Other,     Unaffected;
    /// A member cannot copy a boot file from the other members.
    BootCopyFailed      => "boot-copy-failed",     Warning,  Other,     Unaffected;
    /// A boot service keeps the files of a former collective.
    FormerBootFiles     => "former-boot-files",    Info,     Other,     Unaffected;
    /// The data of another member persistently differs from this one's.
    DataDiffers         => "data-differs",         Warning,  Other,     Unaffected;
    /// Part of the history or the audit log is still being copied.
    History             => "history",              Info,     Other,     Unaffected;
    /// Part of a member's history is lost or damaged.
    HistoryDamaged      => "history-damaged",      Warning,  Other,     Unaffected;
    /// Part of a member's audit log is lost or damaged.
    AuditLogDamaged     => "audit-log-damaged",    Warning,  Other,     Unaffected;
    /// A member cannot store audit records.
    AuditLogUnwritable  => "audit-log-unwritable", Warning,  Cause(11), Unaffected;
    /// A member cannot open a file of its history or audit log.
    RecordsUnreadable   => "records-unreadable",   Warning,  Other,     Unaffected;
    /// Damaged or replaced databases use much disk space.
    SetAside            => "set-aside",            Info,     Other,     Unaffected;
    /// The HTTPS certificate of a member expires soon.
    CertificateExpiring => "certificate-expiring", Warning,  Other,     Unaffected;
    /// A member cannot use its HTTPS certificate.
    CertificateUnusable => "certificate-unusable", Critical, Other,     Unaffected;
    /// An API token expires soon.
    TokenExpiring       => "token-expiring",       Warning,  Other,     Unaffected;
    /// An API token has expired, and is not revoked yet.
    TokenExpired        => "token-expired",        Warning,  Other,     Unaffected;
    /// A member cannot ping nodes that another one reaches.
    NodeNetwork         => "node-network",         Warning,  Other,     Unaffected;
}

impl Check {
    /// Returns the check with a code; none for that of a later release.
    pub fn from_code(code: &str) -> Option<Self> {
        Self::ALL.iter().copied().find(|check| check.code() == code)
    }

    /// Returns the stable identifier, such as `member-down`.
    pub const fn code(self) -> &'static str {
        self.row().code
    }

    /// Returns the default severity.
    pub const fn severity(self) -> Severity {
        self.row().severity
    }

    /// Returns the rank among the root causes, where 0 is the most fundamental; none if this is not a root cause.
    pub const fn cause_rank(self) -> Option<usize> {
        match self.row().role {
            Role::Cause(rank) => Some(rank),
            Role::Partition | Role::Effect | Role::Nodes | Role::Other => None,
        }
    }

    /// Returns whether it reports the partition of a site, there or elsewhere.
    pub fn is_partition(self) -> bool {
        self.row().role == Role::Partition
    }

    /// Returns whether it results from the loss of members.
    pub fn is_effect(self) -> bool {
        self.row().role == Role::Effect
    }

    /// Returns whether it reports on nodes or their jobs, and not on the collective or its services.
    pub fn is_about_nodes(self) -> bool {
        self.row().role == Role::Nodes
    }

    /// Returns a finding of this check, with the default severity.
    pub fn finding(self, message: impl Into<String>, hint: impl Into<String>) -> Health {
        Health {
            code: self.code().to_owned(),
            severity: self.severity().word().to_owned(),
            message: message.into(),
            hint: hint.into(),
            member: None,
            remedy: None,
        }
    }
}

impl Health {
    /// Returns the check that has failed; none for that of a later release.
    pub fn check(&self) -> Option<Check> {
        Check::from_code(&self.code)
    }

    /// Returns whether this is a finding of a check.
    pub fn is(&self, check: Check) -> bool {
        self.code == check.code()
    }

    /// Returns the severity. One that this release does not know counts as a warning.
    pub fn level(&self) -> Severity {
        let known = [Severity::Critical, Severity::Info].into_iter().find(|level| level.word() == self.severity);
        known.unwrap_or(Severity::Warning)
    }

    /// Returns this finding with the member that it is about.
    #[must_use]
    pub fn about(self, member: &MemberName) -> Self {
        Self { member: Some(member.clone()), ..self }
    }

    /// Returns this finding with another severity than the default of its check.
    #[must_use]
    pub fn with_severity(self, severity: Severity) -> Self {
        Self { severity: severity.word().to_owned(), ..self }
    }

    /// Returns the rank among the root causes, where 0 is the most fundamental; none if this is not a root cause.
    pub fn cause_rank(&self) -> Option<usize> {
        self.check()?.cause_rank()
    }

    /// Returns whether this says that the member is out of service because of its stage in the life cycle.
    pub fn is_out_of_service(&self) -> bool {
        self.level() == Severity::Critical && self.readiness() == Readiness::OutOfService
    }

    fn readiness(&self) -> Readiness {
        self.check().map_or(Readiness::Unaffected, |check| check.row().readiness)
    }
}

impl Status {
    /// Returns whether a check has a finding.
    pub fn reports(&self, check: Check) -> bool {
        self.health.iter().any(|finding| finding.is(check))
    }

    /// Returns the health check that says why the member is out of service, if it is.
    pub fn out_of_service(&self) -> Option<&Health> {
        self.health.iter().find(|finding| finding.is_out_of_service())
    }

    /// Returns whether both this member and a majority can store writes.
    pub fn stores_writes(&self) -> bool {
        self.health.iter().all(|finding| finding.readiness() != Readiness::NoWrites)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn status_with(finding: Health) -> Status {
        Status { health: vec![finding], ..Status::default() }
    }

    #[test]
    fn each_check_has_a_code_of_its_own() {
        for check in Check::ALL {
            let finding = check.finding("", "");
            assert_eq!((finding.check(), finding.level()), (Some(*check), check.severity()));
        }
    }

    #[test]
    fn a_finding_of_a_later_release_passes_through() {
        let json = r#"{"code":"fan-noise","severity":"notice","message":"loud","hint":"listen"}"#;
        let finding: Health = serde_json::from_str(json).expect("valid");
        assert_eq!(serde_json::to_string(&finding).expect("serializable"), json);
        assert_eq!((finding.check(), finding.cause_rank(), finding.level()), (None, None, Severity::Warning));

        let status = status_with(finding.with_severity(Severity::Critical));
        assert!(status.stores_writes() && status.out_of_service().is_none());
    }

    #[test]
    fn only_a_disk_that_blocks_the_writes_of_this_member_fails_its_readiness() {
        let failing = Check::ALL.iter().filter(|check| !status_with(check.finding("", "")).stores_writes());
        assert_eq!(Vec::from_iter(failing.map(|check| check.code())), ["store", "store-majority"]);
    }
}
