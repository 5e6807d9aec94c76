//! The manager election: which member should manage a node, and why. Its inputs are the node's attributes, its current
//! manager and the available members.
//!
//! It is a pure function, so members with the same view elect the same manager. When views differ, mutual exclusion
//! comes from claims, not from the election. The first matching rule wins:
//!
//! 1. If `collective.manager` names an available member: that member (the current manager releases the node first).
//! 2. The current manager, while it is available and eligible: no node moves without need.
//! 3. The first available candidate, in rank order.
//! 4. No member. A node without candidates never fails over.
//!
//! The policy `spread` ranks candidates by rendezvous hashing (Thaler and Ravishankar 1998), highest first:
//! `u64::from_be(SHA-256(cluster 0 node 0 member)[..8])`, where the cluster ID is its 16 bytes, the names are their
//! bytes, and each 0 is one zero byte; the lower name breaks a tie. Test vectors for cluster
//! `00112233445566778899aabbccddeeff`:
//!
//! | node | member | score |
//! |---|---|---|
//! | n1 | mgt1 | `4039c365805b6adf` |
//! | n1 | mgt2 | `7e2740a720059283` |
//! | n1 | mgt3 | `37fde6b317c3bf30` |
//! | n2 | mgt1 | `29a5978178117476` |
//!
//! The policy `ordered` ranks candidates in the order in which they are listed.
//!
//! Nodes behind one BMC are ranked by the name of that BMC (`elect_as`), so they get the same manager.

pub mod eligibility;
pub mod impairments;
#[cfg(test)]
mod tests;

use std::collections::{BTreeMap, BTreeSet};
use std::fmt;
use std::sync::Arc;

use aws_lc_rs::digest;
use collective_nodes::noderange;
use collective_types::identity::{ClusterId, MemberId, RosterHash};
use collective_types::name::{MemberName, NodeName, SiteName};
use collective_types::roster::{Role, Roster, Site};
use collective_types::safeguards::SKIP_UNKNOWN_CANDIDATES;

use crate::election::eligibility::narrow;
use crate::election::impairments::Impairments;
use crate::fitness::Fitness;

/// How candidates are ranked.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum Policy {
    /// By rendezvous hash, which spreads nodes over all candidates.
    #[default]
    Spread,
    /// In the order in which they are written.
    Ordered,
}

impl Policy {
    /// Reads `collective.managerpolicy`; a blank or unknown value is the default.
    pub fn from_attribute(value: &str) -> Self {
        if value == "ordered" { Self::Ordered } else { Self::Spread }
    }
}

/// Whether a manager takes its nodes back when it returns after a failover.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum FailBack {
    /// Nodes do not move back.
    #[default]
    None,
    /// Nodes move back, a few at a time.
    Prefer,
    /// The nodes are spread evenly over their candidates again, a few at a time.
    Balance,
}

impl FailBack {
    /// Reads `collective.failback`; a blank or unknown value is the default.
    pub fn from_attribute(value: &str) -> Self {
        match value {
            "prefer" => Self::Prefer,
            "balance" => Self::Balance,
            _ => Self::None,
        }
    }
}

/// The members that may manage a node when the nodes are spread evenly.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Home {
    /// This one: `collective.manager` names it, or it is the first available one of candidates in a given order.
    One(MemberName),
    /// Any available one of these candidates, a noderange over members.
    Any(Arc<str>),
}

/// The input of one node's election.
#[derive(Clone, Copy, Debug)]
pub struct ElectionInput<'a> {
    /// The collective.
    pub cluster: ClusterId,
    /// The node.
    pub node: &'a NodeName,
    /// The effective `collective.manager` of the node; blank counts as unset.
    pub pinned: Option<&'a str>,
    /// The effective `collective.managercandidates` of the node, a noderange over members; blank counts as unset.
    pub candidates: Option<&'a str>,
    /// How candidates are ranked.
    pub policy: Policy,
    /// Whether the preferred manager takes the node back.
    pub fail_back: FailBack,
    /// The current or last holder of the node, according to the voters' claims or the record.
    pub holder: Option<MemberId>,
    /// The value of `collective.manager` when the holder took the node although that member was unavailable (from the
    /// record).
    ///
    /// While the value is unchanged, the pinned member's return is a failback and not an explicit move.
    pub despite: Option<&'a str>,
}

/// A member, as the election sees it.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Candidate {
    /// The member's id.
    pub id: MemberId,
    /// Its role; a learner may manage nodes.
    pub role: Role,
    /// Whether it hands over its nodes and takes no new ones.
    pub draining: bool,
    /// Whether it is available to manage nodes.
    pub available: bool,
}

/// The members among whom managers are elected.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Candidates {
    members: BTreeMap<MemberName, Candidate>,
    ids: BTreeMap<MemberId, MemberName>,
    impairments: Arc<Impairments>,
    /// The members that belong to a site, but are not in it at the moment.
    reserved: Arc<BTreeSet<MemberName>>,
    names: Arc<BTreeSet<MemberName>>,
}

impl FromIterator<(MemberName, Candidate)> for Candidates {
    fn from_iter<I: IntoIterator<Item = (MemberName, Candidate)>>(candidates: I) -> Self {
        let candidates: BTreeMap<_, _> = candidates.into_iter().collect();
        let names = Arc::new(candidates.keys().cloned().collect());
        let ids: BTreeMap<_, _> = candidates.iter().map(|(name, candidate)| (candidate.id, name.clone())).collect();
        Self { members: candidates, ids, names, impairments: Arc::default(), reserved: Arc::default() }
    }
}

impl Candidates {
    /// Returns a member by name.
    pub fn candidate(&self, name: &MemberName) -> Option<&Candidate> {
        self.members.get(name)
    }

    /// Returns the names of all members, the universe for noderanges.
    pub fn names(&self) -> &BTreeSet<MemberName> {
        &self.names
    }

    /// Sets whether a member is available. In a large cluster this changes all the time.
    pub fn set_available(&mut self, id: MemberId, available: bool) {
        if let Some(candidate) = self.ids.get(&id).and_then(|name| self.members.get_mut(name)) {
            candidate.available = available;
        }
    }

    #[must_use]
    /// Returns these candidates with the faults that the members report.
    pub fn with_impairments(self, impairments: Arc<Impairments>) -> Self {
        Self { impairments, ..self }
    }

    /// Returns the faults that the members report.
    pub fn impairments(&self) -> &Impairments {
        &self.impairments
    }

    /// Returns how well a member can manage nodes.
    pub fn fitness(&self, name: &MemberName) -> Fitness {
        self.candidate(name).map(|candidate| self.impairments.fitness(candidate.id)).unwrap_or_default()
    }

    /// Sets the members that belong to a site, but are not in it at the moment. They manage only nodes that name them.
    #[must_use]
    pub fn with_reserved(self, reserved: BTreeSet<MemberName>) -> Self {
        Self { reserved: Arc::new(reserved), ..self }
    }

    /// Returns whether any member is [reserved](Self::with_reserved).
    pub fn has_reserved(&self) -> bool {
        !self.reserved.is_empty()
    }

    /// Returns the members that can manage nodes now.
    pub fn available(&self) -> impl Iterator<Item = &MemberName> {
        self.members.keys().filter(|name| self.exclusion(name).is_none())
    }

    /// Returns what keeps a member from managing nodes, if anything does.
    fn exclusion(&self, name: &MemberName) -> Option<Exclusion> {
        let Some(candidate) = self.candidate(name) else { return Some(Exclusion::NotAMember) };
        if !candidate.role.manages() {
            Some(Exclusion::Witness)
        } else if candidate.draining {
            Some(Exclusion::Draining)
        } else if !candidate.available {
            Some(Exclusion::Unavailable)
        } else {
            None
        }
    }
}

/// A cache of expanded candidate expressions: thousands of nodes share a few of them.
///
/// It is valid for one set of member names and is cleared when the names change.
#[derive(Debug, Default)]
pub struct Expressions {
    names: Arc<BTreeSet<MemberName>>,
    expanded: BTreeMap<String, Arc<ExpandedCandidates>>,
    /// The results of [`Self::for_owner`] by site and text, and the roster and the reserved members for which they
    /// hold.
    narrowed: BTreeMap<(Option<SiteName>, String), Option<String>>,
    narrowed_under: Option<(RosterHash, Arc<BTreeSet<MemberName>>)>,
    /// The size of the entries that were added since both maps were last cleared.
    bytes: usize,
}

/// Returns members as a list of candidates; none if there are none.
pub fn list_of(members: &[MemberName]) -> Option<String> {
    let names: Vec<_> = members.iter().map(MemberName::as_str).collect();
    (!names.is_empty()).then(|| names.join(","))
}

/// The expansion of one candidate expression.
#[derive(Debug, Default)]
struct ExpandedCandidates {
    text: Arc<str>,
    members: Vec<MemberName>,
    unknown: Vec<String>,
    error: Option<String>,
}

/// The capacity of the cache in bytes; it is cleared when full.
const CACHE_BYTES_MAX: usize = 8 << 20;
/// The size of an entry of the cache apart from its text, in bytes.
const ENTRY_BYTES: usize = 1 << 10;

impl Expressions {
    /// Returns the candidates of an expression that can manage nodes now, and are fit to get more.
    pub fn available(&mut self, text: &str, electorate: &Candidates) -> Vec<MemberName> {
        let candidates = self.candidates(text, electorate);
        let available = candidates.members.iter().filter(|member| electorate.exclusion(member).is_none());
        available.filter(|member| electorate.fitness(member) == Fitness::Fit).cloned().collect()
    }

    /// Returns a list of candidates without the members that may not manage a node of this owner; none if nobody is
    /// left.
    pub fn for_owner(
        &mut self,
        text: &str,
        electorate: &Candidates,
        roster: &Roster,
        owner: Option<&Site>,
    ) -> Option<String> {
        let under = Some((roster.hash(), Arc::clone(&electorate.reserved)));
        if self.narrowed_under != under {
            self.narrowed_under = under;
            self.narrowed.clear();
        }
        let key = (owner.map(|site| site.name.clone()), text.to_owned());
        if let Some(known) = self.narrowed.get(&key) {
            return known.clone();
        }
        let selected = self.candidates(text, electorate);
        let members = narrow(roster, &electorate.reserved, owner, text, selected.members.clone());
        // The original text also shows unknown names and errors.
        let narrowed =
            if owner.is_none() && members == selected.members { Some(text.to_owned()) } else { list_of(&members) };
        self.make_room(text);
        self.narrowed.insert(key, narrowed.clone());
        narrowed
    }

    /// Accounts for a new entry, and clears the cache if it is full.
    fn make_room(&mut self, text: &str) {
        if self.bytes > CACHE_BYTES_MAX {
            self.expanded.clear();
            self.narrowed.clear();
            self.bytes = 0;
        }
        self.bytes += text.len() + ENTRY_BYTES;
    }

    /// Returns the expansion of a candidate expression, from the cache if possible.
    fn candidates(&mut self, text: &str, electorate: &Candidates) -> Arc<ExpandedCandidates> {
        // An expression selects from the names of the members, so other names invalidate the cache.
        if !Arc::ptr_eq(&self.names, &electorate.names) && self.names != electorate.names {
            self.expanded.clear();
        }
        // Also for an equal set, so that the next comparison only compares pointers.
        self.names = Arc::clone(&electorate.names);

        if let Some(known) = self.expanded.get(text) {
            return Arc::clone(known);
        }

        // An error is cached too: thousands of nodes may share an invalid expression.
        let candidates = Arc::new(match noderange::select_members(text, electorate.names()) {
            Ok(selected) => ExpandedCandidates {
                members: selected.members,
                unknown: selected.unknown,
                error: None,
                text: text.into(),
            },
            Err(error) => ExpandedCandidates {
                error: Some(error.problem.to_string()),
                text: text.into(),
                ..ExpandedCandidates::default()
            },
        });

        self.make_room(text);
        self.expanded.insert(text.to_owned(), Arc::clone(&candidates));
        candidates
    }
}

/// The outcome of one node's election.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct ElectionResult {
    /// The member that should manage the node now.
    pub desired: Option<MemberName>,
    /// The member that would manage the node if all members were available: the pinned one, or else the first in rank.
    pub preferred: Option<MemberName>,
    /// The member to which the node may be handed back, at the caller's pace. Never under [`FailBack::None`].
    pub fail_back_to: Option<MemberName>,
    /// The members that may manage the node when the nodes are spread evenly; none if no member can.
    pub home: Option<Home>,
    /// Whether the node moves by itself.
    pub fail_back: FailBack,
    /// The pinned member, then the candidates in rank order.
    pub ranked: Vec<Ranked>,
    /// Names that belong to no member. They are skipped, and administrators are warned.
    pub unknown: Vec<String>,
    /// The reason for `desired`.
    pub reason: Reason,
    /// The current or last holder of the node, if it is still a member.
    pub holder: Option<MemberName>,
}

/// A ranked member.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Ranked {
    /// The member.
    pub member: MemberName,
    /// Its rendezvous hash; none for the pinned member and under [`Policy::Ordered`].
    pub score: Option<u64>,
    /// Whether `collective.manager` names it.
    pub pinned: bool,
    /// The reason why it cannot manage the node now, if there is one.
    pub ruled_out: Option<Exclusion>,
}

/// The reason why a member cannot manage a node.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Exclusion {
    /// The member is not on the roster.
    NotAMember,
    /// The member is a witness: it votes but never manages nodes.
    Witness,
    /// The member is draining: it hands over its nodes.
    Draining,
    /// The member is not available.
    Unavailable,
}

impl fmt::Display for Exclusion {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.pad(match self {
            Self::NotAMember => "not a member",
            Self::Witness => "witnesses do not manage nodes",
            Self::Draining => "draining",
            Self::Unavailable => "not available",
        })
    }
}

/// Why a node has its desired manager, or none.
#[derive(Clone, Debug, PartialEq, Eq, derive_more::Display)]
pub enum Reason {
    /// `collective.manager` names it.
    #[display("it is set in collective.manager")]
    Pinned,
    /// The member holds the node.
    #[display("it is the current manager")]
    Holds,
    /// The member holds the node until the pinned member, which is unavailable, can take it.
    #[display("it is the current manager; collective.manager={_0} is pending: {_1}")]
    HoldsUntilPinned(MemberName, Exclusion),
    /// The member took the node over from the pinned member, which is available again: no node moves without need.
    #[display("it took over from {_0} in a failover; that member is available again")]
    HoldsAfterFailover(MemberName),
    /// The member is the first candidate.
    #[display("it is the first candidate")]
    First,
    /// The member is the first available candidate.
    #[display("it is the first available candidate")]
    FirstAvailable,
    /// The member replaces the pinned member, which is unavailable.
    #[display("it is a substitute; collective.manager={_0} is pending: {_1}")]
    StandsIn(MemberName, Exclusion),
    /// Neither attribute is set.
    #[display("neither collective.manager nor collective.managercandidates is set")]
    Unmanaged,
    /// The pinned member cannot manage the node, and there are no candidates to take over.
    #[display("collective.manager={_0}: {_1}; no failover candidates are set")]
    PinnedAway(MemberName, Exclusion),
    /// `collective.manager` does not name a member, and there are no candidates.
    #[display("collective.manager={_0}: not a member; no failover candidates are set")]
    PinnedUnknown(String),
    /// The node belongs to a site that is lost.
    #[display("it waits for site {_0}")]
    AwaitsSite(SiteName),
    /// No candidate is available.
    #[display("no candidate is available")]
    NoneAvailable,
    /// The candidate expression cannot be read.
    #[display("collective.managercandidates is invalid: {_0}")]
    Unreadable(String),
    /// The member took the node over from the pinned member, which still cannot manage it. No assignment is pending.
    #[display("it took over from {_0} in a failover; {_0}: {_1}")]
    HoldsDuringFailover(MemberName, Exclusion),
}

impl ElectionResult {
    /// Returns whether the node would stay with that member if it were handed over: the member can manage it now, and
    /// `collective.manager` names no other available one.
    pub fn may_be_with(&self, member: &MemberName) -> bool {
        match &self.home {
            Some(Home::One(home)) => home == member,
            Some(Home::Any(_)) => self.ranked.iter().any(|one| one.member == *member && one.ruled_out.is_none()),
            None => false,
        }
    }

    /// Returns whether the outcome may change when an unavailable member returns.
    pub fn may_change_by_a_return(&self) -> bool {
        let is_at_home = match &self.home {
            Some(Home::Any(_)) => true,
            Some(Home::One(home)) => self.preferred.as_ref() == Some(home),
            None => false,
        };
        match self.reason {
            Reason::Unmanaged | Reason::PinnedUnknown(_) | Reason::AwaitsSite(_) => false,
            Reason::Holds | Reason::Pinned | Reason::HoldsAfterFailover(_) => {
                self.desired != self.holder || !is_at_home
            }
            _ => true,
        }
    }

    /// Returns how many eligible members rank before a member: the k of R10, by which it waits k x T/8 before it
    /// claims.
    ///
    /// Unavailable members count as well, since other members may see them as available. The last holder does not
    /// count: the wait for its lease has already passed. If it is available itself, it waits for nobody, because all
    /// elect it. Returns none for a member that is not ranked or must not manage.
    pub fn position(&self, member: &MemberName) -> Option<usize> {
        if self.desired.as_ref() == Some(member) && self.holder.as_ref() == Some(member) {
            return Some(0);
        }
        let may_manage = |ranked: &&Ranked| matches!(ranked.ruled_out, None | Some(Exclusion::Unavailable));
        let mut before = 0;
        for ranked in self.ranked.iter().filter(may_manage) {
            if ranked.member == *member {
                return Some(before);
            }
            before += usize::from(self.holder.as_ref() != Some(&ranked.member));
        }
        None
    }
}

/// Elects the manager of one node for a caller that needs no ranking: it may be missing, and so may `preferred`.
///
/// Usually the holder keeps its node. Then the ranking is nearly all of the work, and decides nothing.
pub fn elect_manager(
    input: &ElectionInput<'_>,
    electorate: &Candidates,
    expressions: &mut Expressions,
) -> ElectionResult {
    keep_holder(input, electorate, expressions).unwrap_or_else(|| elect(input, electorate, expressions))
}

/// Returns the result if the node's candidates are spread and its holder is one that is available.
fn keep_holder(
    input: &ElectionInput<'_>,
    electorate: &Candidates,
    expressions: &mut Expressions,
) -> Option<ElectionResult> {
    // In these cases the ranking determines the manager or the home of the node.
    let is_pinned = input.pinned.is_some_and(|name| !name.is_empty());
    if is_pinned || input.policy != Policy::Spread || input.fail_back == FailBack::Prefer {
        return None;
    }

    // Unknown names need the full election, which reports them.
    let holder = electorate.ids.get(&input.holder?).filter(|holder| electorate.exclusion(holder).is_none())?;
    let candidates = expressions.candidates(input.candidates.filter(|text| !text.is_empty())?, electorate);
    let is_candidate = candidates.unknown.is_empty() && candidates.members.contains(holder);

    is_candidate.then(|| ElectionResult {
        desired: Some(holder.clone()),
        preferred: None,
        fail_back_to: None,
        home: Some(Home::Any(Arc::clone(&candidates.text))),
        fail_back: input.fail_back,
        ranked: Vec::new(),
        unknown: Vec::new(),
        reason: Reason::Holds,
        holder: Some(holder.clone()),
    })
}

/// Elects the manager of one node.
///
/// A name that belongs to no member never stops the election; the result lists it.
pub fn elect(input: &ElectionInput<'_>, electorate: &Candidates, expressions: &mut Expressions) -> ElectionResult {
    elect_as(input, electorate, expressions, Grouping::Alone)
}

/// Whether a node must have the same manager as others. `ElectionInput::node` is then a name that all of them share.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Grouping {
    /// It is placed on its own.
    Alone,
    /// It was placed together with the others.
    Together,
    /// The node was placed before it joined the group, so its current holder gets no preference.
    Joining,
}

/// Elects the manager of one node that may belong with others.
pub fn elect_as(
    input: &ElectionInput<'_>,
    electorate: &Candidates,
    expressions: &mut Expressions,
    grouping: Grouping,
) -> ElectionResult {
    // Resolve the inputs to members. A blank attribute counts as unset.
    let pin_text = input.pinned.filter(|name| !name.is_empty());
    let pin = pin_text.and_then(|name| MemberName::new(name).ok()).filter(|pin| electorate.candidate(pin).is_some());
    let candidates = input.candidates.filter(|text| !text.is_empty());
    let candidates = candidates.map(|text| expressions.candidates(text, electorate));
    let holder = input.holder.and_then(|id| electorate.ids.get(&id));

    // Names of no member are reported and skipped, so that one typo does not leave a node without a manager.
    let mut unknown = Vec::new();
    if pin.is_none() {
        unknown.extend(pin_text.map(str::to_owned));
    }
    unknown.extend(candidates.iter().flat_map(|candidates| candidates.unknown.iter().cloned()));
    let members = candidates.as_ref().map_or(&[][..], |candidates| &candidates.members);
    let members = SKIP_UNKNOWN_CANDIDATES.prefers(members, || if unknown.is_empty() { members } else { &[] });

    // Choose the member that should manage the node now.
    let ranked = rank(input, electorate, pin.as_ref(), members);
    let candidates = candidates.as_deref();
    let election = Election { input, electorate, grouping, pin_text, pin, candidates, members, ranked, holder };
    let (desired, reason) = election.winner();
    debug_assert!(
        desired.is_none_or(|member| electorate.exclusion(member).is_none()),
        "an elected member must be able to manage nodes"
    );

    // Determine where the node belongs in the long run, for failback and rebalancing.
    let preferred = election.preferred();
    let returns_to = election.returns_to(desired);
    let home = election.home(desired, returns_to);
    let fail_back_to = match (input.fail_back, &home) {
        (FailBack::Balance, Some(Home::One(home))) => Some(home).filter(|home| Some(*home) != desired),
        _ => returns_to,
    };

    ElectionResult {
        desired: desired.cloned(),
        preferred: preferred.cloned(),
        fail_back_to: fail_back_to.cloned(),
        home,
        fail_back: input.fail_back,
        ranked: election.ranked,
        unknown,
        reason,
        holder: holder.cloned(),
    }
}

/// One node's election, with its inputs resolved to members.
struct Election<'a> {
    input: &'a ElectionInput<'a>,
    electorate: &'a Candidates,
    grouping: Grouping,
    /// The value of `collective.manager`, and the member that it names.
    pin_text: Option<&'a str>,
    pin: Option<MemberName>,
    /// The expansion of `collective.managercandidates`, and the members in it.
    candidates: Option<&'a ExpandedCandidates>,
    members: &'a [MemberName],
    ranked: Vec<Ranked>,
    /// The current or last holder, whether it is available or not.
    holder: Option<&'a MemberName>,
}

impl Election<'_> {
    /// Returns the member that should manage the node now, by the rules in the module's documentation.
    fn winner(&self) -> (Option<&MemberName>, Reason) {
        let holder = self.holder.filter(|holder| self.electorate.exclusion(holder).is_none());
        // An unreadable candidate expression takes no node away from its holder.
        let is_unreadable = self.candidates.is_some_and(|candidates| candidates.error.is_some());
        let is_candidate = holder.is_some_and(|holder| is_unreadable || self.members.contains(holder));

        // Rule 2: without a pin, the holder keeps the node, unless the node must join others behind the same BMC.
        let Some(pin) = &self.pin else {
            let must_join = self.grouping == Grouping::Joining
                && self.first_standby().is_some_and(|(_, first)| Some(first) != holder);
            return if is_candidate && !must_join { (holder, Reason::Holds) } else { self.next_in_rank(None) };
        };

        let has_failed_over = is_candidate && self.pin_text == self.input.despite;
        match self.electorate.exclusion(pin) {
            // The pinned member has returned after a failover. Only failback moves the node, and at its own pace.
            None if has_failed_over && holder != Some(pin) => (holder, Reason::HoldsAfterFailover(pin.clone())),
            // Rule 1.
            None => (Some(pin), Reason::Pinned),
            // Rule 2, while the pinned member cannot manage the node. Without candidates, any holder keeps it.
            Some(why) if has_failed_over => (holder, Reason::HoldsDuringFailover(pin.clone(), why)),
            Some(why) if is_candidate || (holder.is_some() && self.candidates.is_none()) => {
                (holder, Reason::HoldsUntilPinned(pin.clone(), why))
            }
            Some(why) => self.next_in_rank(Some((pin, why))),
        }
    }

    /// Applies rules 3 and 4. `excluded_pin` is the pinned member, and why it cannot manage the node.
    fn next_in_rank(&self, excluded_pin: Option<(&MemberName, Exclusion)>) -> (Option<&MemberName>, Reason) {
        if let Some((position, member)) = self.first_standby() {
            let reason = match excluded_pin {
                Some((pin, why)) => Reason::StandsIn(pin.clone(), why),
                None if position == 0 => Reason::First,
                None => Reason::FirstAvailable,
            };
            return (Some(member), reason);
        }

        let reason = match (self.candidates, excluded_pin, self.pin_text) {
            (Some(candidates), ..) => candidates.error.clone().map_or(Reason::NoneAvailable, Reason::Unreadable),
            (None, Some((pin, why)), _) => Reason::PinnedAway(pin.clone(), why),
            (None, None, Some(text)) => Reason::PinnedUnknown(text.chars().take(80).collect()),
            (None, None, None) => Reason::Unmanaged,
        };
        (None, reason)
    }

    /// Returns the best available candidate apart from the pinned member, and its position among those candidates.
    fn first_standby(&self) -> Option<(usize, &MemberName)> {
        let mut standbys = self.ranked.iter().filter(|ranked| !ranked.pinned).enumerate();
        standbys.find(|(_, ranked)| ranked.ruled_out.is_none()).map(|(position, ranked)| (position, &ranked.member))
    }

    /// Returns the member that would manage the node if all members were available.
    fn preferred(&self) -> Option<&MemberName> {
        let first = self.ranked.iter().find(|ranked| matches!(ranked.ruled_out, None | Some(Exclusion::Unavailable)));
        first.map(|ranked| &ranked.member)
    }

    /// Returns the preferred member if it is available, and is to take the node back from the `desired` one.
    fn returns_to(&self, desired: Option<&MemberName>) -> Option<&MemberName> {
        self.preferred().filter(|preferred| {
            self.input.fail_back == FailBack::Prefer
                && self.electorate.exclusion(preferred).is_none()
                && desired.is_some_and(|desired| desired != *preferred)
        })
    }

    /// Returns the members that may manage the node when the nodes are spread evenly.
    fn home(&self, desired: Option<&MemberName>, returns_to: Option<&MemberName>) -> Option<Home> {
        let first = self.ranked.iter().find(|ranked| ranked.ruled_out.is_none());
        match (first, desired, self.candidates) {
            // A pin or a given order, which have no score, leave no choice. Nor does a shared BMC.
            (Some(first), ..) if first.score.is_none() || self.grouping != Grouping::Alone => {
                Some(Home::One(first.member.clone()))
            }
            // Any candidate will do, unless failback insists on the preferred one.
            (Some(_), Some(desired), Some(candidates))
                if self.input.fail_back != FailBack::Prefer && self.members.contains(desired) =>
            {
                Some(Home::Any(Arc::clone(&candidates.text)))
            }
            _ => returns_to.or(desired).cloned().map(Home::One),
        }
    }
}

/// Ranks the pinned member first, then the candidates.
fn rank(
    input: &ElectionInput<'_>,
    electorate: &Candidates,
    pin: Option<&MemberName>,
    candidates: &[MemberName],
) -> Vec<Ranked> {
    let of = |member: &MemberName, score, pinned| Ranked {
        member: member.clone(),
        score,
        pinned,
        ruled_out: electorate.exclusion(member),
    };

    let mut ranked: Vec<Ranked> = pin.map(|pin| of(pin, None, true)).into_iter().collect();
    let others = candidates.iter().filter(|member| Some(*member) != pin);
    match input.policy {
        Policy::Ordered => ranked.extend(others.map(|member| of(member, None, false))),
        Policy::Spread => {
            let mut spread: Vec<_> = others.map(|member| (score(input.cluster, input.node, member), member)).collect();
            // The highest score comes first, and the lower name breaks a tie.
            spread.sort_unstable_by(|(a, x), (b, y)| b.cmp(a).then_with(|| x.cmp(y)));
            ranked.extend(spread.into_iter().map(|(score, member)| of(member, Some(score), false)));
        }
    }
    ranked
}

/// Returns the rendezvous hash of a member for a node; see the table in the module's documentation.
pub fn score(cluster: ClusterId, node: &NodeName, member: &MemberName) -> u64 {
    let mut text = Vec::with_capacity(160);
    text.extend_from_slice(&cluster.0);
    text.push(0);
    text.extend_from_slice(node.as_str().as_bytes());
    text.push(0);
    text.extend_from_slice(member.as_str().as_bytes());
    let hash = digest::digest(&digest::SHA256, &text);
    u64::from_be_bytes(std::array::from_fn(|index| hash.as_ref()[index]))
}
