//! Named safety checks, which mark the places where the code enforces a safety rule.
//!
//! A safeguard *requires* a condition, *forbids* one, or *prefers* the correct value to a plausible mistake. Its name
//! shows which rule demands the check (docs/architecture.md lists the rules R1 to R21). The simulator can disable each
//! safeguard to show what it prevents; see [`planted`](crate::planted).

use crate::planted::PlantedBug;

/// One safeguard. It is in force unless the simulator planted the bug that it prevents.
#[derive(Clone, Copy, Debug)]
pub struct Safeguard(PlantedBug);

impl Safeguard {
    /// Returns whether a required condition holds.
    #[inline]
    pub fn requires(self, is_so: bool) -> bool {
        is_so || self.0.is_planted()
    }

    /// Returns whether a forbidden condition holds.
    #[inline]
    pub fn forbids(self, is_so: bool) -> bool {
        is_so && !self.0.is_planted()
    }

    /// Returns the right value, and never the mistake.
    #[inline]
    pub fn prefers<T>(self, right: T, mistake: impl FnOnce() -> T) -> T {
        if self.0.is_planted() { mistake() } else { right }
    }
}

macro_rules! safeguards {
    ($($(#[doc = $doc:literal])* $name:ident = $bug:ident),* $(,)?) => {
        $($(#[doc = $doc])* pub const $name: Safeguard = Safeguard(PlantedBug::$bug);)*
    };
}

safeguards! {
    /// R1: more than half of the voters decide an epoch.
    EPOCH_BY_MAJORITY = HalfDecides,
    /// R1: a proposer first completes what may have been decided already, then its own proposal.
    ACCEPTED_FIRST = OwnRosterFirst,
    /// R2: the next vote moves once everything granted under other voters has expired.
    VOTES_MOVE_SLOWLY = VotesMoveAtOnce,
    /// R3: a learner votes once it has the data of the voters.
    LEARN_FIRST = LearnersVoteAtOnce,
    /// R4: at every voter, a node has one holder at a time.
    ONE_HOLDER = SharedClaims,
    /// R4: a voter grants to one session of a member at a time.
    ONE_SESSION = ManySessions,
    /// R4: a voter grants only to members with the same roster.
    SAME_ROSTER = OldEpochGranted,
    /// R5: quorum needs more than half of the voters.
    QUORUM_BY_MAJORITY = HalfIsQuorum,
    /// R5: a holder stops before its lease can expire on the voters' clocks.
    CLOCK_MARGIN = NoMargin,
    /// R5: a grant counts from the time of its request.
    COUNT_FROM_ASKING = CountedFromAnswer,
    /// R5: a claim counts once a majority has confirmed it.
    CONFIRMED_CLAIMS = UnconfirmedClaims,
    /// R5: whether a member acts for a node is checked at the moment of every action.
    ASK_EACH_TIME = ActingIsCached,
    /// R6: a voter forgets its grants when it restarts, so it grants nothing until they have expired.
    QUIET_START = NoQuietStart,
    /// R7: a majority of the former voters may have confirmed claims that a new voter does not know, so new claims
    /// wait.
    SETTLE_FIRST = NoSettling,
    /// R9: counters never go backwards, unless a disk was rolled back or copied.
    RISING_COUNTERS = NoAmnesiaGuard,
    /// R10: candidates claim one after the other, and give up what no majority confirms.
    BACK_OFF = NoBackOff,
    /// R11: the later recovery counts, however many epochs were decided.
    GENERATION_FIRST = EpochBeforeGeneration,
    /// R12: a member is seated once it holds what a majority of the voters holds.
    RESYNC_FIRST = SeatWithoutResync,
    /// R13: a vote moves once a majority of the next voters holds what the present one acknowledged.
    WRITES_MOVE_FIRST = VotesLeaveWritesBehind,
    /// R14: a command passes the read barrier once its member has what a majority of the voters had.
    READ_BARRIER = LaterWriteHidden,
    /// R14: a member that cannot pass the read barrier refuses.
    BARRIER_FAILS_CLOSED = BarrierFailsOpen,
    /// R14: a comparison with a member that has lost data proves nothing.
    ONLY_INTACT_VOUCH = LostDataVouches,
    /// I41: each damaged member salvages its own file.
    EVERY_MEMBER_SALVAGES = OnlyRecoverySalvages,
    /// I41: a hint names all unreachable members, and its recovery keeps the sites and the members without a vote.
    HINT_SPARES_UNREACHABLE = HintDropsUnreachable,
    /// I40: a hint does not expect a member with an old disk to restore the data of others.
    OLD_DISK_IS_NO_SOURCE = OldDiskIsSource,
    /// R17: a command that reads before it writes holds the write lock.
    WRITE_LOCK = NoWriteLock,
    /// R17: an undo runs only if the values that it was derived from are unchanged.
    UNDO_PRECONDITION = UndoUnchecked,
    /// R18: every member's logical clock follows those of the others.
    CLOCKS_IN_STEP = LateWriteWins,
    /// R18: a logical clock never resumes before a time that it had reached, whatever the wall clock shows.
    CLOCK_SURVIVES = ClockForgotten,
    /// R19: a lease is for the ID of a node, which no rename changes.
    LEASE_BY_ID = LeaseByName,
    /// R19: a manager uses the name of a node once a majority has it, and a read barrier has shown no later holder.
    NAME_IS_CHECKED = NameUnchecked,
    /// R19: a plain write under a former name does not succeed if it replaces a concurrent value.
    RENAME_IS_CHECKED = OldNameWins,
    /// R19: the fencing token of a node is above those of all nodes that lost their name to it.
    ABOVE_RIVALS = RivalsIgnored,
    /// R17: the commands of one turn share no node, name or address.
    INDEPENDENT_COMMANDS = DependentCommandsShareTurn,
    /// R20: a command on the nodes of a site takes no lock of the collective.
    OWNER_LOCKS = SitesTakeCollectiveLock,
    /// Commands are planned outside the event loop.
    PLAN_OUTSIDE_LOOP = PlannedInLoop,
    /// R15: a new manager starts services when the former one has stopped them, or has had its time for that.
    SERVICES_STOP_FIRST = ServicesOverlap,
    /// R16: after the lease was shortened, waits for leases to expire use the former length.
    LONGEST_LEASE = ShortWaitsAtOnce,
    /// R16: the roster keeps the former timing until its leases have expired and their services have stopped.
    FORMER_LEASES_EXPIRE = FormerTimingDroppedEarly,
    /// I10: a manager knows every reservation that was acknowledged before an action was asked for.
    RESERVATIONS_ARE_KNOWN = ReservationUnheard,
    /// I10: one action at a time changes a machine.
    ONE_CHANGE = ChangesOverlap,
    /// I17: a new driver of a job asks what became of the steps that its predecessor may have started.
    STEP_RUNS_ONCE = JobStepsRepeated,
    /// I18: a node counts against the pace of its job for as long as its action may run.
    JOB_PACE = JobPaceForgotten,
    /// I19: no node begins while its job is paused or cancelled.
    JOB_STOPS = StoppedJobGoesOn,
    /// I20: a new driver of a job continues the nodes that have begun.
    BEGUN_NODES_FINISH = BegunNodesDropped,
    /// I20: any member that grants the lease of a job may take the job over.
    JOB_FAILS_OVER = JobNotTakenOver,
    /// I20: the job of an unreachable site is reported as stale.
    LOST_JOB_IS_STALE = LostJobLooksCurrent,
    /// I21, I22: in a rollout, a reboot ends when the new boot has been seen.
    BOOT_IS_AWAITED = BootNotAwaited,
    /// I22: a node that a rollout has not reached boots what it last ran.
    UNREACHED_KEEP_VERSION = VersionSpreads,
    /// I23: a job that stops withdraws the nodes on which no action has started.
    QUEUED_NODES_STOP = QueuedNodesGoOn,
    /// I24: a job pauses when its profile or one of its actions is replaced.
    JOB_KEEPS_VERSION = JobChangesVersion,
    /// I25: a staged version reaches only the nodes to which it is assigned.
    STAGED_NEEDS_ASSIGNMENT = StagedIsDefault,
    /// I26: the consent to erase disks ends when the machine is replaced.
    CONSENT_NAMES_MACHINE = ConsentIsInherited,
    /// I27: a power-off withdraws its nodes from older jobs.
    POWER_OFF_WINS = OlderJobPowersOn,
    /// I28: a rollback returns to a version that has worked.
    ROLLBACK_TO_GOOD = RollbackToPrevious,
    /// I34: the overlay of an image returns only if the rollback names it.
    ROLLBACK_SPARES = RollbackRevertsOverlays,
    /// I42: the secrets of a pinned node need the signature of its TPM.
    TPM_DECIDES = PinIgnored,
    /// I33: a release reaches absent and new nodes.
    RELEASE_TO_ALL = ReleaseStaysStaged,
    /// I3: a write is acknowledged when a majority has it on disk.
    ACK_BY_MAJORITY = AckedOnOneDisk,
    /// I3: a majority is counted among all voters, linked or not.
    EVERY_VOTER_COUNTS = MajorityOfTheLinked,
    /// I3: a value that was there before the write may exist on this member alone.
    UNCHANGED_IS_AWAITED = UnchangedIsHeld,
    /// Voters that do not answer still count as voters.
    SILENT_VOTERS_COUNT = ShrinkingQuorum,
    /// Changes of a removed member stay valid.
    FORMER_AUTHORS = RemovedAuthorsRefused,
    /// A voter ignores a request that a newer one has overtaken.
    IN_ORDER = RequestsInAnyOrder,
    /// A member that leaves stays until another member knows about it.
    TELL_BEFORE_LEAVING = GoneUntold,
    /// A candidate that is not a member does not stop an election.
    SKIP_UNKNOWN_CANDIDATES = BadCandidateStops,
    /// A candidate that was passed over for a holder is considered again once the holder is gone.
    LOOK_AGAIN = PassedOverForGood,
    /// No node moves without need.
    HOLDER_KEEPS_NODE = NotSticky,
    /// After a power failure or a network partition, the last manager of a node may claim it again first.
    HOLDER_MAY_RETURN = RacedAfterPowerCut,
    /// A member also knows the managers that its own voter refuses.
    REFUSED_ARE_KNOWN = RacedAfterPowerCut,
    /// The belief that a member can manage nodes expires unless it is renewed.
    ABILITY_EXPIRES = DeadStayAvailable,
    /// The fencing tokens of a node rise.
    RISING_TERMS = TermsUsedAgain,
    /// A link does not wait for an address that does not answer while its peer has others.
    ADDRESSES_TAKE_TURNS = NoTurns,
    /// R20: the joint phase of a site lasts until all grants from before it have expired.
    SITE_MOVES_SLOWLY = SiteMovesAtOnce,
    /// R20: the next owner of a site's nodes stores their data before the joint phase ends.
    SITE_DATA_MOVES_FIRST = SiteMovesWithoutData,
    /// R20: during the joint phase, the nodes of a site need both quorums.
    BOTH_QUORUMS = JointPhaseSkipped,
    /// R20: half of a site's members need the collective's majority as one more vote.
    TIE_NEEDS_COLLECTIVE = HalfOfSiteSuffices,
    /// R20: a quorum of a site confirms every write to its nodes.
    SITE_CONFIRMS = SiteNotAwaited,
    /// R20: a command that changes the nodes of a site holds its lock, and passes the read barrier with it.
    SITE_LOCK = SiteNotLocked,
    /// R20: only the members of a site manage its nodes.
    ONLY_SITE_MANAGES = OutsidersManageSite,
    /// R20: the nodes of a lost site wait for it.
    LOST_NODES_WAIT = LostSiteHandedBack,
    /// R21: a sole voter stops when it is shown its own statement about a roster that it does not know.
    RESTORED_STOPS = RestoredGoesOn,
    /// A failover overrules `collective.manager` only once that member has managed the node.
    ASSIGNMENT_OUTLASTS_FAILOVER = AssignmentForgotten,
    /// I35: a member gives way for a fault of its disk only once a quorum of others has completed a sync.
    GIVE_WAY_ON_EVIDENCE = GivesWayUnasked,
    /// I36: a member is demoted only if it reaches no BMC of a sample.
    ALL_BMCS_MISSED = OneBmcDemotes,
    /// I16: a recovery ends all deployments, because it may have lost the records that ended them.
    RECOVERY_DISARMS = ArmedAfterRecovery,
    /// I16: of concurrent records of a deployment, one that is not armed wins.
    END_WINS = ArmedRecordWins,
    /// I16: no installer starts on a node with a reservation that its deployment did not override.
    RESERVATION_STOPS_INSTALLER = ReservedIsInstalled,
    /// I37: a version stays until a write replaces it, even if a concurrent one hides it.
    CONCURRENT_VERSIONS_STAY = ConcurrentVersionDropped,
    /// I37: a write replaces every version that its author had seen.
    ALL_PREDECESSORS_GO = PredecessorIgnored,
    /// I37: a snapshot has the tombstones, which must still hide writes that arrive late.
    SNAPSHOT_HAS_TOMBSTONES = SnapshotDropsTombstones,
    /// I37: logical time decides between concurrent versions.
    LATEST_TIME_WINS = HighestCounterWins,
}
