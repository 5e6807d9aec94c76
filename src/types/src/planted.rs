//! Deliberate bugs for mutation testing: the simulator breaks a safety rule to verify that its checkers detect it.
//!
//! A bug disables one of the safeguards (`safeguards.rs`) or corrupts the core's inputs and outputs
//! (`core/planted_bugs.rs` in `collective-core`). Only the simulator enables bugs. A release build contains none: there
//! [`Planted::contains`] is false at compile time, so the code behind it is removed. See docs/internals/testing.md.

use std::cell::Cell;

thread_local! {
    /// The bugs of this thread: each simulation runs in a thread of its own.
    static IN_THREAD: Cell<u128> = const { Cell::new(0) };
}

/// A set of bugs that simulated members have.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Planted(u128);

/// Declares an enum of bugs.
macro_rules! bugs {
    ($(#[$attribute:meta])* $type:ident: $($(#[doc = $doc:literal])* $bug:ident = $name:literal,)*) => {
        $(#[$attribute])*
        #[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
        pub enum $type {
            $($(#[doc = $doc])* $bug),*
        }

        impl $type {
            /// Every bug.
            pub const ALL: &[Self] = &[$(Self::$bug),*];

            /// Returns the name of the bug in scenarios and in the self-test's table.
            pub const fn name(self) -> &'static str {
                match self {
                    $(Self::$bug => $name),*
                }
            }

            /// Returns a description of the bug, in a sentence or two.
            pub fn about(self) -> &'static str {
                match self {
                    $(Self::$bug => concat!($($doc),*).trim_ascii()),*
                }
            }

            /// Returns whether the members of this thread have the bug; never in a release build.
            pub fn is_planted(self) -> bool {
                Planted::POSSIBLE && Planted(IN_THREAD.get()).has_number(self as u32)
            }
        }
    };
}

bugs! {
    /// A safety rule that is switched off, or a mistake known from other systems.
    PlantedBug:
    /// R1: a voter answers a proposer before its record is durable.
    AnswersBeforeSaved = "R1-durable",
    /// R1: a proposer continues with its own roster, whatever was accepted before.
    OwnRosterFirst = "R1-own-first",
    /// R1: half of the voters decide an epoch, not more than half.
    HalfDecides = "R1-majority",
    /// R2: a vote moves as soon as the previous one has moved.
    VotesMoveAtOnce = "R2-wait",
    /// R3: a learner gets its vote before it has any data.
    LearnersVoteAtOnce = "R3-learner",
    /// R4: a voter confirms a claim that another member holds.
    SharedClaims = "R4-exclusive",
    /// R4: a voter accepts a second session of a member in place of the first.
    ManySessions = "R4-one-session",
    /// R4: a voter grants to members that show an older epoch.
    OldEpochGranted = "R4-old-epoch",
    /// R5: half of the grants are quorum, not more than half.
    HalfIsQuorum = "R5-majority",
    /// R5: a grant is used for T, not for T(1-m).
    NoMargin = "R5-margin",
    /// R5: a grant counts from the arrival of its answer.
    CountedFromAnswer = "R5-sending",
    /// R5: a claim counts before an answer confirms it.
    UnconfirmedClaims = "R5-claim",
    /// R5: whether a member acts for a node is cached instead of checked.
    ActingIsCached = "R5-cached",
    /// R6: a voter grants as soon as it starts.
    NoQuietStart = "R6-quiet-start",
    /// R7: new claims do not wait after the voters changed.
    NoSettling = "R7-settling",
    /// R8: a removed member carries on.
    RemovedGoesOn = "R8-removed",
    /// R9: counters that went backwards are not noticed.
    NoAmnesiaGuard = "R9-amnesia",
    /// R10: all candidates claim at once, and none gives up a claim that no majority confirms.
    NoBackOff = "R10-back-off",
    /// R11: rosters are compared by their epoch, whatever was recovered since.
    EpochBeforeGeneration = "R11-generation",
    /// R12: a member is seated as soon as it has quorum, whatever documents it holds.
    SeatWithoutResync = "R12-resync",
    /// R13: a vote moves although the new majority lacks writes that the old one acknowledged.
    VotesLeaveWritesBehind = "R13-handover",
    /// R14: a command passes the read barrier without what a majority has.
    LaterWriteHidden = "R14-news",
    /// R15: a new manager starts services without leaving the former one time to stop them.
    ServicesOverlap = "R15-services",
    /// R16: a shorter lease shortens the quiet start at once, although longer leases are still in use.
    ShortWaitsAtOnce = "R16-longest-lease",
    /// R16: the roster drops the former timing before its leases have expired.
    FormerTimingDroppedEarly = "R16-dropped-early",
    /// A manager begins an action without fetching the reservations that a majority has.
    ReservationUnheard = "reservation-unheard",
    /// An action that changes a machine begins while another one is under way.
    ChangesOverlap = "changes-overlap",
    /// A new driver of a job starts the steps again that its predecessor may have started.
    JobStepsRepeated = "job-steps-repeated",
    /// A new driver of a job does not count the nodes that its predecessor has begun.
    JobPaceForgotten = "job-pace-forgotten",
    /// Nodes begin although their job is paused or cancelled.
    StoppedJobGoesOn = "stopped-job-goes-on",
    /// A new driver of a job does not continue the nodes that have begun.
    BegunNodesDropped = "begun-nodes-dropped",
    /// A write is acknowledged when one disk has it.
    AckedOnOneDisk = "acked-on-one-disk",
    /// A member reports a change as durable as soon as it has received it.
    AckedOnReceipt = "acked-on-receipt",
    /// The majority for a write is counted among the linked members only.
    MajorityOfTheLinked = "majority-of-the-linked",
    /// A write that changes nothing is acknowledged, whichever members hold the value.
    UnchangedIsHeld = "unchanged-is-held",
    /// A write that this member stored is refused when quorum is lost.
    StoredButRefused = "stored-but-refused",
    /// Quorum is a majority of the voters that answer, so its denominator shrinks by itself.
    ShrinkingQuorum = "shrinking-quorum",
    /// Documents are not compared when a link comes up.
    NoResync = "no-resync",
    /// Changes are refused if their author was removed since.
    RemovedAuthorsRefused = "removed-authors-refused",
    /// A voter handles lease requests in the order in which they arrive.
    RequestsInAnyOrder = "requests-in-any-order",
    /// A raised incarnation is published before it is durable.
    IncarnationTooEarly = "incarnation-too-early",
    /// A decided roster is in force before it is stored.
    RosterNotStored = "roster-not-stored",
    /// An accepted epoch is not completed when its proposer is gone.
    AcceptedLeftOpen = "accepted-left-open",
    /// A member that decides its own removal is gone before any other member knows about it.
    GoneUntold = "gone-untold",
    /// One unknown candidate stops the election of its node.
    BadCandidateStops = "bad-candidate-stops",
    /// A candidate that was passed over for a node's holder is not considered again when the holder gives the node up.
    PassedOverForGood = "passed-over-for-good",
    /// A returning manager gets its nodes back at once, without need.
    NotSticky = "not-sticky",
    /// After a power cut, whoever is ready first takes the nodes of the others, and the losers never learn who won.
    RacedAfterPowerCut = "raced-after-power-cut",
    /// A member that could manage nodes once is believed able for ever.
    DeadStayAvailable = "dead-stay-available",
    /// Requests that arrive while an epoch changes are never answered.
    DeferredForgotten = "deferred-forgotten",
    /// The fencing tokens of a node do not rise.
    TermsUsedAgain = "terms-used-again",
    /// A disk reports data as durable before it is.
    LyingDisk = "lying-disk",
    /// A frame with an unknown field is refused.
    UnknownRefused = "unknown-refused",
    /// A peer that also speaks a newer wire version is rejected.
    NewerIsNoPeer = "newer-is-no-peer",
    /// A link stays on a dead network, although its peer is heard on another one.
    NoTurns = "no-turns",
    /// R14: a member whose disk is full skips the read barrier.
    BarrierFailsOpen = "R14-fails-open",
    /// R14: members that have lost data vouch for each other.
    LostDataVouches = "R14-lost-data-vouches",
    /// A damaged member does not salvage its file, unless a recovery runs there.
    OnlyRecoverySalvages = "only-recovery-salvages",
    /// The hint of a recovery neither names nor keeps the unreachable members that have no vote.
    HintDropsUnreachable = "hint-drops-unreachable",
    /// The hints count a member with an old disk as one that has all data.
    OldDiskIsSource = "old-disk-is-source",
    /// R17: a command that reads before it writes takes no lock.
    NoWriteLock = "R17-lock",
    /// R17: an undo overwrites values that were written after it was planned.
    UndoUnchecked = "R17-undo",
    /// R18: members do not exchange their logical clocks.
    LateWriteWins = "R18-clock",
    /// R19: leases are for the names of nodes, not for their IDs.
    LeaseByName = "R19-ids",
    /// A command is planned in the event loop.
    PlannedInLoop = "planned-in-loop",
    /// R20: a site takes its nodes over, or hands them back, before the older grants have expired.
    SiteMovesAtOnce = "R20-wait",
    /// R20: a site takes its nodes over, or hands them back, before their data has moved.
    SiteMovesWithoutData = "R20-data",
    /// R20: during the joint phase, the quorum of the site suffices for its nodes.
    JointPhaseSkipped = "R20-joint",
    /// R20: half of a site's members are its quorum, even without the collective's majority.
    HalfOfSiteSuffices = "R20-tie",
    /// R20: a write from outside is acknowledged without the quorum of the site.
    SiteNotAwaited = "R20-write",
    /// R20: a command from outside takes no lock at the site, and reads nothing from it.
    SiteNotLocked = "R20-lock",
    /// R20: a command on the nodes of a site takes a lock of the collective, and holds it while it waits for the site.
    SitesTakeCollectiveLock = "R20-owner",
    /// R17: commands share a turn of the lock although they share a node or an address.
    DependentCommandsShareTurn = "R17-turn",
    /// R20: members outside of a site may manage its nodes.
    OutsidersManageSite = "R20-managers",
    /// R20: the nodes of a lost site go to the other members.
    LostSiteHandedBack = "R20-lost",
    /// R19: a manager uses a new name of its node before it is confirmed.
    NameUnchecked = "R19-name",
    /// R19: a delayed write under a former name succeeds, although it replaces a value that was set under the new one.
    OldNameWins = "R19-delayed-write",
    /// R19: a manager ignores the fencing token of a node that lost the name to its own.
    RivalsIgnored = "R19-rivals",
    /// R18: a member that restarts takes its logical time from its wall clock and its last change.
    ClockForgotten = "R18-restart",
    /// A deployment stays armed after a recovery, which may have lost its cancellation.
    ArmedAfterRecovery = "armed-after-recovery",
    /// Of concurrent records of a deployment, the armed one counts.
    ArmedRecordWins = "armed-record-wins",
    /// A node gets its installer although somebody else has reserved it since.
    ReservedIsInstalled = "reserved-is-installed",
    /// A rollout takes a reset that the BMC has accepted for a new boot.
    BootNotAwaited = "boot-not-awaited",
    /// Nodes that wait in a manager's queue begin although their job has stopped.
    QueuedNodesGoOn = "queued-nodes-go-on",
    /// A node that a rollout has not reached boots the new version of its profile.
    VersionSpreads = "version-spreads",
    /// A job goes on although its profile or one of its actions was replaced.
    JobChangesVersion = "job-changes-version",
    /// A substitute keeps a node whose assigned member has not managed it since the assignment.
    AssignmentForgotten = "assignment-forgotten",
    /// A node without an assignment boots a staged version.
    StagedIsDefault = "staged-is-default",
    /// The consent to erase a node's disks passes to the machine that replaces it.
    ConsentIsInherited = "consent-is-inherited",
    /// A job powers a node on although a later order has powered it off.
    OlderJobPowersOn = "older-job-powers-on",
    /// A rollback returns to the previous version, whether or not that has worked.
    RollbackToPrevious = "rollback-to-previous",
    /// R21: a restored sole voter ignores the proof that its collective has continued.
    RestoredGoesOn = "R21-restored",
    /// The rollback of an image also reverts its overlay, although nobody has named that.
    RollbackRevertsOverlays = "rollback-reverts-overlays",
    /// A trusted host key gets the secrets of a pinned node without a proof.
    PinIgnored = "pin-ignored",
    /// A release reaches only the nodes that have a staged version already.
    ReleaseStaysStaged = "release-stays-staged",
    /// Only the member to which a job was submitted ever drives it.
    JobNotTakenOver = "job-not-taken-over",
    /// The job of a site that is unreachable is reported as current.
    LostJobLooksCurrent = "lost-job-looks-current",
    /// A member gives way for a fault of its disk, without evidence that other disks work.
    GivesWayUnasked = "gives-way-unasked",
    /// One unreachable BMC demotes a member for all nodes.
    OneBmcDemotes = "one-bmc-demotes",
    /// Of the concurrent versions of a value, only the winner is kept.
    ConcurrentVersionDropped = "concurrent-dropped",
    /// A write that resolves a conflict replaces only the first of its predecessors.
    PredecessorIgnored = "predecessor-ignored",
    /// A snapshot leaves out the tombstones.
    SnapshotDropsTombstones = "tombstones-dropped",
    /// The highest operation counter decides between concurrent versions, whatever their logical times.
    HighestCounterWins = "highest-counter-wins",
}

impl Planted {
    /// Whether this build can have planted bugs at all.
    pub const POSSIBLE: bool = cfg!(any(debug_assertions, feature = "planted"));

    /// Returns the set with only this bug.
    pub const fn only(bug: PlantedBug) -> Self {
        Self(1 << bug as u64)
    }

    /// Plants these bugs, and no others, in the members that run in this thread from now on.
    pub fn in_thread(self) {
        IN_THREAD.set(self.0);
    }

    /// Returns whether a bug is in the set. In a release build, it never is.
    pub const fn contains(self, bug: PlantedBug) -> bool {
        self.has_number(bug as u32)
    }

    const fn has_number(self, number: u32) -> bool {
        Self::POSSIBLE && self.0 & 1 << number != 0
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_the_planted_bug_is_active() {
        for (number, bug) in PlantedBug::ALL.iter().enumerate() {
            assert_eq!(*bug as usize, number);
            assert!(PlantedBug::ALL.iter().all(|other| Planted::only(*bug).contains(*other) == (bug == other)));
            assert!(!Planted::default().contains(*bug));
            assert!(bug.about().ends_with('.'), "{}", bug.name());
            Planted::only(*bug).in_thread();
            assert!(PlantedBug::ALL.iter().all(|other| other.is_planted() == (bug == other)));
        }
        Planted::default().in_thread();
        assert!(PlantedBug::ALL.len() <= 128);
    }
}
