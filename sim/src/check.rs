//! The invariant checkers: safety properties (I1, I2, I3, I5, I6, I10, I11), agreement in quiescent periods (I7), and
//! convergence at the end of a run (I4). docs/internals/simulator.md lists the invariants.
//!
//! The checkers know nothing of the core's internals: they consume observations and report violations. So the self-test
//! can feed each one a broken trace and verify that it reports a violation.

use std::collections::{BTreeMap, BTreeSet};
use std::fmt;

use collective_types::identity::{InviteId, MemberId, RosterHash};
use collective_types::name::{MemberName, NodeName};
use collective_types::quorum::majority;
use collective_types::roster::{Roster, SitePhase, Timing, Version};
use serde::{Deserialize, Serialize};

use crate::member::{name, names};
use crate::notation::values::tag;
use crate::trace::{Line, Seen, seconds, story_line};

/// The rule that was violated.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case")]
pub(crate) enum Rule {
    /// I1: at most one member acts for a node.
    OneManager,
    /// I2: there is one roster per version, and no two disjoint quorums.
    OneRoster,
    /// I3: an acknowledged write is on the disks of a majority of the voters, and stays there.
    NothingLost,
    /// I5: a member has no authority later than T(1-m) after its last contact with a majority.
    LockDown,
    /// I6: an invitation lets in one member, and a removed member never acts again.
    Once,
    /// I8: a write that began after another one was acknowledged is not hidden by it.
    LaterCounts,
    /// I9: a node that was put into a group stays there until somebody takes it out.
    GroupsStay,
    /// I10: one action at a time changes a machine, and none while somebody else has reserved it.
    Reserved,
    /// I11: one member at a time has a service.
    OneService,
    /// I12: a serial order that respects real time explains the outcomes of all commands and the final state.
    SerialOrder,
    /// I13: no member shows a value going from new back to old.
    Monotonic,
    /// I14: no changing action starts with data that was changed before it was requested.
    FreshActions,
    /// I15: no event does more work than its budget allows.
    BoundedWork,
    /// A refused write never appears.
    RefusedStaysOut,
    /// I16: no member serves an installer after its deployment was done, locked or cancelled.
    NoInstaller,
    /// I17: no step of a job that is unsafe to repeat runs twice.
    StepOnce,
    /// I18: a job never has more nodes in progress than it allows.
    JobPace,
    /// I19: no node begins after its job was cancelled or has reached its failure limit.
    JobStops,
    /// I20: at the end, every node of a job is finished, untouched, or reported as failed or unknown.
    JobEnds,
    /// I21: a job never has more machines down than it allows.
    MachinesDown,
    /// I22: a change that breaks every machine reaches only the canaries.
    CanariesOnly,
    /// I23: no machine is first changed by an action after a pause or cancellation was acknowledged.
    StopMeansStop,
    /// I24: a node that is done has completed its reboot, and runs the version of its job.
    DoneRunsVersion,
    /// I25: a staged bad revision runs on no more machines than its canaries.
    StagedStays,
    /// I26: a disk is erased only under a consent that is still valid.
    ConsentHolds,
    /// I27: a machine that the newest order has powered off stays off.
    OffStaysOff,
    /// I28: after a rollback, every machine boots a revision that has been good.
    RollbackIsGood,
    /// I31: a released overlay reaches each running node at its next sync, or the sync says why not.
    SyncDelivers,
    /// I32: the rollback of an image never changes a named overlay.
    RollbackSpares,
    /// I33: a rollout can be resumed after an overlay has changed, and its release reaches absent and new nodes.
    RolloutFinishes,
    /// I34: no node returns to an older overlay, unless a user has named that overlay in a rollback.
    NoOlderOverlay,
    /// I29: an acknowledged assignment of a manager takes effect once that member is available.
    AssignmentTakesEffect,
    /// I30: while a fit majority and a fit candidate exist, an action completes in bounded time.
    Progress,
    /// I35: while all disks have random latencies up to a common limit, no node moves and no service stops.
    UnevenDisks,
    /// I36: one unreachable BMC affects only its node.
    OneBmc,
    /// I37: the documents of each member are what Automerge makes of their changes.
    MergesAgree,
    /// I38: an acknowledged write that was on a damaged disk is kept, or the members report that data is lost.
    NoSilentLoss,
    /// I39: no member acts for a node that waits for its lost site.
    NodesWait,
    /// I40: an administrator who follows the hints gets quorum back in a bounded number of steps.
    HintsLeadOut,
    /// I41: that administrator keeps each acknowledged write that can be read on the members that can return.
    ReadableIsKept,
    /// I42: the secrets of a node that is known by its TPM reach its own machine, and no other.
    OwnMachineOnly,
    /// An incarnation is durable before other members see it, and is never used twice.
    Incarnation,
    /// A time limit set by the scenario.
    BoundedTime,
    /// I4: at the end, members hold equal data and have quorum, and nodes are managed.
    Convergence,
    /// I7: when nothing happens, all members name the same manager for each node, and it acts.
    OneTruth,
    /// Every request is answered.
    Answered,
    /// The core never panics.
    NoPanic,
}

impl Rule {
    /// Returns the name for users, and the exit code for a violation.
    const fn name_and_exit_code(self) -> (&'static str, u8) {
        match self {
            Self::OneManager => ("I1 one manager", 2),
            Self::OneRoster => ("I2 one roster", 2),
            Self::NothingLost => ("I3 nothing lost", 2),
            Self::LockDown => ("I5 lock-down", 2),
            Self::Once => ("I6 once", 2),
            Self::LaterCounts => ("I8 later counts", 2),
            Self::GroupsStay => ("I9 groups stay", 2),
            Self::Reserved => ("I10 reserved", 2),
            Self::OneService => ("I11 one service", 2),
            Self::SerialOrder => ("I12 serial order", 2),
            Self::Monotonic => ("I13 monotonic", 2),
            Self::FreshActions => ("I14 fresh actions", 2),
            Self::BoundedWork => ("I15 bounded work", 3),
            Self::RefusedStaysOut => ("refused stays out", 2),
            Self::NoInstaller => ("I16 no installer", 2),
            Self::StepOnce => ("I17 step once", 2),
            Self::JobPace => ("I18 job pace", 2),
            Self::JobStops => ("I19 job stops", 2),
            Self::JobEnds => ("I20 job ends", 4),
            Self::MachinesDown => ("I21 machines down", 2),
            Self::CanariesOnly => ("I22 canaries only", 2),
            Self::StopMeansStop => ("I23 stop means stop", 2),
            Self::StagedStays => ("I25 staged stays", 2),
            Self::ConsentHolds => ("I26 consent holds", 2),
            Self::OffStaysOff => ("I27 off stays off", 2),
            Self::RollbackIsGood => ("I28 rollback is good", 2),
            Self::SyncDelivers => ("I31 sync delivers", 4),
            Self::RollbackSpares => ("I32 rollback spares", 2),
            Self::RolloutFinishes => ("I33 rollout finishes", 4),
            Self::NoOlderOverlay => ("I34 no older overlay", 2),
            Self::DoneRunsVersion => ("I24 done runs version", 2),
            Self::AssignmentTakesEffect => ("I29 assignment takes effect", 4),
            Self::Progress => ("I30 progress", 4),
            Self::UnevenDisks => ("I35 uneven disks", 2),
            Self::OneBmc => ("I36 one BMC", 2),
            Self::MergesAgree => ("I37 merges agree", 2),
            Self::NoSilentLoss => ("I38 no silent loss", 2),
            Self::NodesWait => ("I39 nodes wait", 2),
            Self::HintsLeadOut => ("I40 hints lead out", 4),
            Self::ReadableIsKept => ("I41 readable is kept", 2),
            Self::OwnMachineOnly => ("I42 own machine only", 2),
            Self::Incarnation => ("incarnation", 2),
            Self::BoundedTime => ("bounded time", 3),
            Self::Convergence => ("I4 convergence", 4),
            Self::OneTruth => ("I7 one truth", 4),
            Self::Answered => ("answered", 4),
            Self::NoPanic => ("no panic", 5),
        }
    }

    /// Returns whether the scenario sets this rule, rather than Collective's guarantees.
    pub(crate) const fn is_expectation(self) -> bool {
        matches!(self, Self::BoundedTime | Self::BoundedWork)
    }

    /// Returns the exit code for this violation.
    pub(crate) const fn exit(self) -> u8 {
        self.name_and_exit_code().1
    }
}

impl fmt::Display for Rule {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.pad(self.name_and_exit_code().0)
    }
}

/// One violation.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct Violation {
    /// The true time of the violation, in nanoseconds.
    pub(crate) at: u64,
    pub(crate) rule: Rule,
    pub(crate) what: String,
}

impl Violation {
    /// Returns the violation as a line of a trace.
    pub(crate) fn line(&self) -> Line {
        let seen = Seen::Violation { rule: tag(&self.rule), what: self.what.clone() };
        Line { t: seconds(self.at), member: None, seen }
    }
}

impl fmt::Display for Violation {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(&story_line(self.at, &format!("VIOLATION {}: {}", self.rule, self.what)))
    }
}

/// Checks the observations of one run.
#[derive(Debug, Default)]
pub(crate) struct Checker {
    pub(crate) violations: Vec<Violation>,
    rosters: BTreeMap<Version, RosterHash>,
    /// For each member: the voters that granted its requests in its present run, each with the time at which the member
    /// sent the latest granted request, on its own clock.
    contacts: BTreeMap<usize, Vec<(MemberId, u64)>>,
    incarnations: BTreeMap<usize, u64>,
    /// The latest fencing token of each node, and the member that used it.
    tokens: BTreeMap<String, ([u64; 3], usize)>,
    /// The member that each invitation let in.
    consumed: BTreeMap<InviteId, MemberId>,
    /// Invitations that are valid for several members.
    shared: BTreeSet<InviteId>,
    /// The newest roster in force anywhere, and its members.
    newest: Option<(Version, BTreeSet<MemberId>)>,
    /// The time by which each removed member had been removed.
    removed: BTreeMap<MemberId, u64>,
}

/// How many violations are kept. The first one is the important one.
const VIOLATIONS_MAX: usize = 20;

impl Checker {
    pub(crate) fn violate(&mut self, at: u64, rule: Rule, what: String) {
        let is_new = self.violations.iter().all(|seen| seen.rule != rule || seen.what != what);
        if is_new && self.violations.len() < VIOLATIONS_MAX {
            self.violations.push(Violation { at, rule, what });
        }
    }

    /// I1: reports a violation if several members act for the node at the same time.
    pub(crate) fn acting(&mut self, at: u64, node: &str, members: &[usize]) {
        if members.len() > 1 {
            self.violate(at, Rule::OneManager, format!("{} act for {node} at the same time", names(members)));
        }
    }

    /// I1: checks the fencing token of a member that begins to act for a node. Tokens rise from one manager to the
    /// next.
    pub(crate) fn token(&mut self, at: u64, node: &str, member: usize, token: [u64; 3]) {
        let last = self.tokens.get(node).copied();
        let is_stale = last.is_some_and(|(last, by)| token < last || (token == last && by != member));
        if let Some((last, by)) = last
            && is_stale
        {
            let [token, last] = [token, last].map(|parts| parts.map(|part| part.to_string()).join("."));
            let what = format!("{} manages {node} with token {token}, after {} with {last}", name(member), name(by));
            self.violate(at, Rule::OneManager, what);
        }
        self.tokens.insert(node.to_owned(), (token, member));
    }

    /// Returns the latest fencing token of each node.
    pub(crate) fn tokens(&self) -> impl Iterator<Item = (&str, [u64; 3])> {
        self.tokens.iter().map(|(node, (token, _))| (node.as_str(), *token))
    }

    /// Forgets a node's token. Used when a lost disk took the only record of it.
    pub(crate) fn forget_token(&mut self, node: &str) {
        self.tokens.remove(node);
    }

    /// I2: checks the roster that a member has in force.
    pub(crate) fn roster(&mut self, at: u64, member: usize, version: Version, hash: RosterHash) {
        let first = *self.rosters.entry(version).or_insert(hash);
        if first != hash {
            self.violate(at, Rule::OneRoster, format!("{} has another roster {version} than others", name(member)));
        }
    }

    /// Notes that an invitation is valid for several members.
    pub(crate) fn shared(&mut self, invite: InviteId) {
        self.shared.insert(invite);
    }

    /// I6: checks that an invitation for one member lets in only one.
    pub(crate) fn consumed(&mut self, at: u64, invite: InviteId, member: MemberId) {
        if self.shared.contains(&invite) {
            return;
        }
        let first = *self.consumed.entry(invite).or_insert(member);
        if first != member {
            self.violate(at, Rule::Once, format!("invitation {invite} let two members in"));
        }
    }

    /// I6: records the members of a roster that is in force.
    pub(crate) fn members(&mut self, at: u64, version: Version, ids: BTreeSet<MemberId>) {
        if let Some((newest, before)) = &self.newest {
            if version <= *newest {
                return;
            }
            for gone in before.difference(&ids) {
                self.removed.entry(*gone).or_insert(at);
            }
        }
        self.newest = Some((version, ids));
    }

    /// I6: checks a member that acts now. A removed member may only use up the lease that it still had.
    pub(crate) fn acts_as(&mut self, at: u64, member: usize, id: MemberId, timing: Timing) {
        let lease = timing.quiet().as_nanos() as u64;
        if self.removed.get(&id).is_some_and(|since| at > since + lease) {
            self.violate(at, Rule::Once, format!("{} was removed, and acts a lease later", name(member)));
        }
    }

    /// I39: checks a node that a member acts for now.
    pub(crate) fn acts_for(&mut self, at: u64, member: usize, node: &NodeName, is_waiting: bool) {
        if is_waiting {
            self.violate(at, Rule::NodesWait, format!("{} acts for {node}, which waits for its site", name(member)));
        }
    }

    /// I2: checks the members that hold quorum now, each with the voters that it counts.
    pub(crate) fn quorums(&mut self, at: u64, held: &[(usize, &BTreeSet<MemberId>)]) {
        for (i, (a, voters_a)) in held.iter().enumerate() {
            // Two majorities of the same set always intersect.
            for (b, voters_b) in held[i + 1..].iter().filter(|(_, voters_b)| !std::ptr::eq(*voters_a, *voters_b)) {
                let all = voters_a.union(voters_b).count();
                if majority(voters_a.len()) + majority(voters_b.len()) <= all {
                    let what = format!("{} hold quorum under voters that need not overlap", names(&[*a, *b]));
                    self.violate(at, Rule::OneRoster, what);
                }
            }
        }
    }

    /// I3: checks that an acknowledged write is durable on a majority of the voters.
    pub(crate) fn acknowledged(&mut self, at: u64, write: &str, copies: usize, voters: usize) {
        if copies < majority(voters) {
            let what = format!("{write} was acknowledged with {copies} durable copies on {voters} voters");
            self.violate(at, Rule::NothingLost, what);
        }
    }

    /// I3, R20: checks that the quorum of a node under a roster holds an acknowledged write.
    pub(crate) fn held_by_owner(
        &mut self,
        at: u64,
        roster: &Roster,
        (node, write): (&NodeName, &str),
        holders: &BTreeSet<MemberId>,
    ) {
        let is_majority = roster.voters().intersection(holders).count() >= majority(roster.voters().len());
        let is_held = match roster.sites().of_name(node) {
            Some(site) if site.phase != SitePhase::Adding => {
                let (copies, members) = (site.members.intersection(holders).count(), site.members.len());
                copies * 2 > members || (copies * 2 == members && is_majority)
            }
            _ => is_majority,
        };
        if !is_held {
            let what =
                format!("{write} is acknowledged, but the quorum of {node} in roster {} lacks it", roster.version);
            self.violate(at, Rule::NothingLost, what);
        }
    }

    /// Notes that a new run of a member begins. Grants to its earlier runs no longer count.
    pub(crate) fn started(&mut self, member: usize) {
        self.contacts.remove(&member);
    }

    /// Notes that a host begins as a new member, independent of the member that it was before.
    pub(crate) fn enrolled(&mut self, member: usize) {
        self.started(member);
        self.incarnations.remove(&member);
    }

    /// Records that a voter granted the request that the member sent at `sent`, on the member's own clock.
    pub(crate) fn contact(&mut self, member: usize, voter: MemberId, sent: u64) {
        let contacts = self.contacts.entry(member).or_default();
        match contacts.iter_mut().find(|(id, _)| *id == voter) {
            Some((_, last)) => *last = sent.max(*last),
            None => contacts.push((voter, sent)),
        }
    }

    /// I5: checks a member that uses its authority at `now`, on its own clock.
    pub(crate) fn authority(&mut self, at: u64, actor: Authority<'_>, now: u64, what: &str) {
        let granted = self.granted(actor, now);
        if granted < majority(actor.voters.len()) {
            let of = actor.voters.len();
            let what = format!("{} {what} with {granted} of {of} voters within T(1-m)", name(actor.member));
            self.violate(at, Rule::LockDown, what);
        }
    }

    /// I5, R20: checks a member that uses its authority for a node of its site, whose members may grant it instead.
    pub(crate) fn site_authority(
        &mut self,
        at: u64,
        actor: Authority<'_>,
        site: &BTreeSet<MemberId>,
        now: u64,
        what: &str,
    ) {
        if !site.contains(&actor.me) || self.granted(Authority { voters: site, ..actor }, now) < majority(site.len()) {
            self.authority(at, actor, now, what);
        }
    }

    /// Returns how many voters have granted within T(1-m). This runs at nearly every event, so it stops at a majority.
    fn granted(&self, actor: Authority<'_>, now: u64) -> usize {
        let usable = actor.timing.usable().as_nanos() as u64;
        let contacts = self.contacts.get(&actor.member).map_or(&[][..], Vec::as_slice);
        let is_fresh = |(voter, sent): &&(MemberId, u64)| {
            sent + usable > now && *voter != actor.me && actor.voters.contains(voter)
        };
        let others = contacts.iter().filter(is_fresh).take(majority(actor.voters.len()));
        usize::from(actor.voters.contains(&actor.me)) + others.count()
    }

    /// Checks an incarnation that a member publishes against the one that is durable on its disk.
    pub(crate) fn incarnation(&mut self, at: u64, member: usize, published: u64, durable: u64, is_start: bool) {
        let last = self.incarnations.entry(member).or_default();
        let is_stale = if is_start { published <= *last } else { published < *last };
        *last = published.max(*last);
        if is_stale || published > durable {
            let what = format!("{} tells incarnation {published}; durable is {durable}", name(member));
            self.violate(at, Rule::Incarnation, what);
        }
    }
}

/// The member that uses authority, with its voters and lease timing.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Authority<'a> {
    pub(crate) member: usize,
    pub(crate) me: MemberId,
    pub(crate) voters: &'a BTreeSet<MemberId>,
    pub(crate) timing: Timing,
}

/// The state of one member at the end of a run.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct Final {
    pub(crate) member: usize,
    /// The version and the hash of its roster.
    pub(crate) roster: (String, String),
    /// What identifies its documents.
    pub(crate) documents: String,
    /// Whether it is seated and has quorum.
    pub(crate) seated: bool,
}

/// The managers of the nodes, as one member reports them.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct Told {
    pub(crate) member: usize,
    /// Whether it votes, and so has a table of all claims.
    pub(crate) votes: bool,
    /// The manager of each node.
    pub(crate) managers: Vec<(NodeName, Named)>,
}

/// The manager that `collective managers` names, and the one that `collective run` asks.
type Named = [Option<MemberName>; 2];

/// I7: returns the nodes whose manager these members report wrongly, each with the reports. `acting` returns the
/// members that act for a node.
///
/// A non-voter reads the managers from their records. A record remains when a manager releases a node that no other
/// member can manage, so a non-voter's reports about unmanaged nodes are not checked.
pub(crate) fn misreported_managers<'a>(
    reports: &[Told],
    acting: impl Fn(&NodeName) -> Vec<&'a MemberName>,
) -> BTreeMap<NodeName, String> {
    let mut by_node: BTreeMap<&NodeName, Vec<(&Told, &Named)>> = BTreeMap::new();
    for reporter in reports {
        reporter.managers.iter().for_each(|(node, named)| by_node.entry(node).or_default().push((reporter, named)));
    }
    let shown =
        |manager: &Option<MemberName>| manager.as_ref().map_or_else(|| "nobody".to_owned(), ToString::to_string);
    let misreported = by_node.into_iter().filter_map(|(node, named)| {
        let acting = acting(node);
        let is_true = |(reporter, named): &(&Told, &Named)| {
            let is_acting = |manager: &Option<MemberName>| manager.iter().eq(acting.iter().copied());
            named.iter().all(is_acting) || (acting.is_empty() && !reporter.votes)
        };
        if named.len() == reports.len() && named.iter().all(is_true) {
            return None;
        }
        let tells = |(reporter, [named, asked]): &(&Told, &Named)| {
            let asks = if named == asked { String::new() } else { format!(" and asks {}", shown(asked)) };
            format!("{} names {}{asks}", name(reporter.member), shown(named))
        };
        let tells: Vec<_> = named.iter().map(tells).collect();
        let acting: Vec<_> = acting.iter().map(ToString::to_string).collect();
        let acting =
            if acting.is_empty() { "nobody acts".to_owned() } else { format!("{} acts", acting.join(" and ")) };
        Some((node.clone(), format!("{}; {acting}", tells.join(", "))))
    });
    misreported.collect()
}

/// Parses a fencing token: generation, epoch, term.
pub(crate) fn token_of(text: &str) -> Option<[u64; 3]> {
    let parts: Vec<_> = text.split('.').filter_map(|part| part.parse().ok()).collect();
    parts.try_into().ok()
}

/// I4: returns why these members have not converged, or `None` if they have. `nodes` lists the nodes that have a live
/// candidate, each with the members that act for it.
pub(crate) fn unconverged(members: &[Final], nodes: &[(String, Vec<usize>)]) -> Option<String> {
    let first = members.first()?;
    for other in members {
        if !other.seated {
            return Some(format!("{} has no quorum or has not resynced", name(other.member)));
        }
        if other.roster != first.roster {
            let (a, b) = (&first.roster.0, &other.roster.0);
            return Some(format!("{} have rosters {a} and {b}", names(&[first.member, other.member])));
        }
        if other.documents != first.documents {
            return Some(format!("{} hold different data", names(&[first.member, other.member])));
        }
    }
    let unmanaged = nodes.iter().find(|(_, acting)| acting.len() != 1);
    unmanaged.map(|(node, acting)| format!("{node} has a live candidate, but is managed by {}", names(acting)))
}

/// The self-test covers the violations that are not tested here.
#[cfg(test)]
mod tests {
    use super::*;

    fn voters(ids: std::ops::Range<u8>) -> BTreeSet<MemberId> {
        ids.map(|id| MemberId([id; 16])).collect()
    }

    fn rules(checker: &Checker) -> Vec<Rule> {
        checker.violations.iter().map(|violation| violation.rule).collect()
    }

    #[test]
    fn a_non_increasing_fencing_token_is_detected() {
        let mut checker = Checker::default();
        checker.token(1, "n1", 0, [0, 3, 7]);
        checker.token(2, "n1", 0, [0, 3, 7]);
        checker.token(3, "n1", 1, [0, 4, 1]);
        checker.token(3, "n2", 1, [0, 1, 1]);
        assert!(checker.violations.is_empty());
        checker.token(4, "n1", 0, [0, 4, 1]);
        assert_eq!(rules(&checker), [Rule::OneManager]);
        checker.token(5, "n1", 0, [0, 3, 9]);
        assert_eq!(checker.violations.len(), 2);
    }

    #[test]
    fn grants_from_before_a_restart_are_ignored() {
        let all = voters(0..3);
        let actor = Authority { member: 0, me: MemberId([0; 16]), voters: &all, timing: Timing::LAN };
        let mut checker = Checker::default();
        checker.contact(0, MemberId([1; 16]), 1_000);
        checker.started(0);
        checker.authority(1, actor, 1_001, "acts");
        assert_eq!(rules(&checker), [Rule::LockDown]);
    }

    #[test]
    fn a_reused_or_prematurely_published_incarnation_is_detected() {
        let mut checker = Checker::default();
        checker.incarnation(1, 0, 3, 3, true);
        checker.incarnation(2, 0, 3, 3, false);
        assert!(checker.violations.is_empty());
        checker.incarnation(3, 0, 4, 3, false);
        assert_eq!(checker.violations.len(), 1, "not durable");
        checker.incarnation(4, 0, 4, 4, true);
        assert_eq!(checker.violations.len(), 2, "the run before had it");
    }

    #[test]
    fn any_divergence_at_the_end_is_detected() {
        let member = |member, roster: &str, documents: &str| {
            let (roster, documents) = (("0.4".to_owned(), roster.to_owned()), documents.to_owned());
            Final { member, roster, documents, seated: true }
        };
        let nodes = |acting: &[usize]| vec![("n1".to_owned(), acting.to_vec())];
        let good = [member(0, "a", "b"), member(1, "a", "b")];
        assert_eq!(unconverged(&good, &nodes(&[1])), None);
        assert!(unconverged(&[member(0, "a", "b"), member(1, "a", "c")], &nodes(&[1])).is_some(), "documents");
        assert!(unconverged(&[member(0, "a", "b"), member(1, "c", "b")], &nodes(&[1])).is_some(), "rosters");
        let locked = Final { seated: false, ..member(1, "a", "b") };
        assert!(unconverged(&[member(0, "a", "b"), locked], &nodes(&[1])).is_some(), "standing");
        assert!(unconverged(&good, &nodes(&[])).is_some(), "nobody acts");
    }

    #[test]
    fn a_member_that_reports_the_wrong_manager_is_detected() {
        let name = |text: &str| MemberName::new(text).expect("a name");
        let (node, m1, m2) = (NodeName::new("n1").expect("a name"), name("m1"), name("m2"));
        let tells = |member, named: Option<&MemberName>, asked: Option<&MemberName>| Told {
            member,
            votes: true,
            managers: vec![(node.clone(), [named.cloned(), asked.cloned()])],
        };
        let right = tells(0, Some(&m1), Some(&m1));
        let wrong = |other: Told, acting: &[&MemberName]| {
            misreported_managers(&[right.clone(), other], |_| acting.to_vec()).into_values().collect::<Vec<_>>()
        };
        assert_eq!(wrong(tells(1, Some(&m1), Some(&m1)), &[&m1]), Vec::<String>::new());
        assert_eq!(wrong(tells(1, None, None), &[&m1]), ["m0 names m1, m1 names nobody; m1 acts"]);
        assert_eq!(wrong(tells(1, Some(&m1), Some(&m2)), &[&m1]), ["m0 names m1, m1 names m1 and asks m2; m1 acts"]);
        assert_eq!(wrong(tells(1, Some(&m1), Some(&m1)), &[]), ["m0 names m1, m1 names m1; nobody acts"]);
        let unaware = Told { managers: Vec::new(), ..tells(1, None, None) };
        assert_eq!(wrong(unaware, &[&m1]), ["m0 names m1; m1 acts"], "m1 does not know the node");
        let without_vote = |named| [Told { votes: false, ..tells(2, named, named) }];
        assert_eq!(misreported_managers(&without_vote(Some(&m1)), |_| Vec::new()), BTreeMap::new(), "an old record");
        assert_eq!(misreported_managers(&without_vote(Some(&m1)), |_| vec![&m2]).len(), 1);
        assert_eq!(misreported_managers(&[tells(0, None, None)], |_| Vec::new()), BTreeMap::new(), "nobody manages it");
    }
}
