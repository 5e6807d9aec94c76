//! A model of sites: a node passes from the quorum of the collective to that of a few members, and back (R20).
//!
//! Each node has exactly one quorum, and the roster says which. Ownership changes through a joint roster that needs
//! both quorums. The roster after it is decided only when both have stored the joint one, their older grants have
//! expired, and the data has moved. A site with an even number of members counts the collective's majority as one more
//! vote.
//!
//! There are no clocks. A grant may expire at any step, and a wait is over when the grants that it outlasts have
//! expired. The model `leases` justifies that. Any message may be lost, so every partition is covered.

use super::Rule;
use super::explore::{Model, Step};

const MEMBERS: usize = 5;
const HOLDERS: usize = 2;

/// What a holder can be granted. The first is the claim on the node, unless locks are watched.
const COLLECTIVE_LOCK: usize = 0;
/// The lock of the site, claimed at its members.
const AT_SITE: usize = 1;
/// The same lock from outside: a claim at the voters, and promises of the site's members.
const FOR_SITE: usize = 2;
const PROMISE: usize = 3;
const CLAIMS: usize = 4;

/// A set of members, one bit each.
type Set = u8;

/// Who owns the node under one roster.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Phase {
    Collective,
    /// Both, on the way to the site.
    Adding,
    Site,
    /// Both, on the way back.
    Ending,
    /// The collective, which has taken the node by force and deleted the members of the site.
    Forced,
}

/// What the holders compete for.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Watch {
    /// The claim on the node.
    Managers,
    /// The write locks. The collective and the site each have their own.
    Locks,
    /// Nothing. One write must be visible to every later read barrier.
    Writes,
}

#[derive(Clone, Copy, Debug)]
pub(crate) struct Bounds {
    pub(super) voters: Set,
    pub(super) site: Set,
    /// The members that are the holders A and B.
    pub(super) holders: [usize; HOLDERS],
    /// The phase of each epoch.
    pub(super) phases: &'static [Phase],
    pub(super) watch: Watch,
    pub(super) restarts: u8,
}

/// The model within some bounds and without some rules.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Sites {
    pub(super) bounds: Bounds,
    pub(super) without: &'static [Rule],
}

/// The complete state at one time.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Hash)]
pub(crate) struct State {
    decided: u8,
    /// The epoch on each member's disk.
    stored: [u8; MEMBERS],
    /// For each claim and holder, the members whose grants it counts. These are all of the holder's own epoch (R5).
    grants: [[Set; HOLDERS]; CLAIMS],
    /// The members that restarted, and have forgotten grants that are still in use.
    forgetful: Set,
    restarts: u8,
    /// The members that have the write.
    has_write: Set,
    acknowledged: Acknowledged,
}

#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Hash)]
enum Acknowledged {
    #[default]
    No,
    /// By the site alone. Force may lose such a write.
    BySite,
    ByCollective,
}

fn members(set: Set) -> impl Iterator<Item = usize> {
    (0..MEMBERS).filter(move |member| set >> member & 1 == 1)
}

fn subsets(set: Set) -> impl Iterator<Item = Set> {
    (1..=set).filter(move |subset| subset & !set == 0)
}

fn is_majority(set: Set, of: Set) -> bool {
    (set & of).count_ones() * 2 > of.count_ones()
}

impl State {
    /// Returns the members that have a grant in use by a holder.
    fn granting(&self, holder: usize) -> Set {
        self.grants.iter().fold(0, |all, grants| all | grants[holder])
    }
}

impl Sites {
    fn has(&self, rule: Rule) -> bool {
        !self.without.contains(&rule)
    }

    fn phase(&self, epoch: u8) -> Phase {
        self.bounds.phases[usize::from(epoch)]
    }

    fn epoch_of(&self, state: &State, holder: usize) -> u8 {
        state.stored[self.bounds.holders[holder]]
    }

    /// Returns the members that run. Whoever uses force asserts that those of the site do not.
    fn running(&self, state: &State) -> Set {
        let Bounds { voters, site, .. } = self.bounds;
        let is_off = self.phase(state.decided) == Phase::Forced && self.has(Rule::SiteIsOff);
        if is_off { voters & !site } else { voters | site }
    }

    fn is_site_quorum(&self, set: Set) -> bool {
        let Bounds { voters, site, .. } = self.bounds;
        let (held, size) = ((set & site).count_ones(), site.count_ones());
        held * 2 > size || (held * 2 == size && (is_majority(set, voters) || !self.has(Rule::TieBreak)))
    }

    /// Returns whether these members suffice for the node, as voters of the collective and as members of the site.
    fn suffice(&self, phase: Phase, as_voters: Set, as_site: Set) -> bool {
        let Bounds { voters, site, .. } = self.bounds;
        match phase {
            Phase::Collective => is_majority(as_voters, voters),
            Phase::Adding | Phase::Ending => is_majority(as_voters, voters) && self.is_site_quorum(as_site),
            Phase::Site => self.is_site_quorum(as_site),
            Phase::Forced => is_majority(as_voters, voters & !site),
        }
    }

    fn quorums(&self, phase: Phase, among: Set) -> impl Iterator<Item = Set> {
        subsets(among).filter(move |set| self.suffice(phase, *set, *set))
    }

    /// Returns the phase under which a holder may act now.
    fn acts(&self, state: &State, holder: usize) -> Option<Phase> {
        let phase = self.phase(self.epoch_of(state, holder));
        let grants = state.grants.map(|grants| grants[holder]);
        let holds = match self.bounds.watch {
            Watch::Locks => self.holds_locks(phase, grants),
            Watch::Managers | Watch::Writes => self.suffice(phase, grants[0], grants[0]),
        };
        (holds && self.running(state) >> self.bounds.holders[holder] & 1 == 1).then_some(phase)
    }

    /// Returns whether these grants are the locks for a change of the node.
    fn holds_locks(&self, phase: Phase, grants: [Set; CLAIMS]) -> bool {
        let Bounds { voters, site, .. } = self.bounds;
        let has_collective = is_majority(grants[COLLECTIVE_LOCK], voters);
        let has_promises = grants[PROMISE].count_ones() * 2 >= site.count_ones() || !self.has(Rule::SitePromises);
        let from_outside = has_promises && (is_majority(grants[FOR_SITE], voters) || !self.has(Rule::OneOutsider));
        match phase {
            Phase::Collective | Phase::Forced => has_collective,
            Phase::Adding | Phase::Ending => has_collective && (from_outside || !self.has(Rule::BothLocks)),
            Phase::Site => is_majority(grants[AT_SITE], site) || from_outside,
        }
    }

    /// Returns whether a member's grant of a claim counts for a holder.
    fn has_say(&self, claim: usize, member: usize, holder: usize) -> bool {
        let Bounds { voters, site, holders, watch, .. } = self.bounds;
        let grantors = match claim {
            _ if watch != Watch::Locks => return claim == 0,
            COLLECTIVE_LOCK | FOR_SITE => voters,
            AT_SITE if site >> holders[holder] & 1 == 0 => 0,
            _ => site,
        };
        grantors >> member & 1 == 1
    }

    fn lease_steps(&self, state: &State, member: usize, then: &mut dyn FnMut(Step, State)) {
        let bit = 1 << member;
        let is_running = self.running(state) & bit != 0;
        let is_forgetful = state.forgetful & bit != 0;
        // R7: after force, claims wait until the grants of the deleted members have expired.
        let is_settling = self.phase(state.stored[member]) == Phase::Forced
            && (state.granting(0) | state.granting(1)) & self.bounds.site != 0
            && self.has(Rule::Settling);
        let may_grant = is_running && !is_settling && !(is_forgetful && self.has(Rule::QuietStart));
        let all = (0..CLAIMS).flat_map(|claim| (0..HOLDERS).map(move |holder| (claim, holder)));
        for (claim, holder) in all.filter(|(claim, holder)| self.has_say(*claim, member, *holder)) {
            let mut next = *state;
            next.grants[claim][holder] ^= bit;
            let others = state.grants.map(|grants| grants[1 - holder]);
            // Any number of holders may have a promise.
            let rivals = match claim {
                AT_SITE => others[AT_SITE] | others[PROMISE],
                PROMISE => others[AT_SITE],
                _ => others[claim],
            };
            let is_taken = rivals & bit != 0 && self.bounds.watch != Watch::Writes;
            if state.grants[claim][holder] & bit != 0 {
                then(Step::new("{b}'s grant of claim {n} to {a} expires", holder, member, claim as u8), next);
            } else if may_grant && (!is_taken || is_forgetful) && state.stored[member] == self.epoch_of(state, holder) {
                then(Step::new("{b} grants claim {n} to {a}", holder, member, claim as u8), next);
            }
        }
        if is_running && state.restarts < self.bounds.restarts {
            let next = State { forgetful: state.forgetful | bit, restarts: state.restarts + 1, ..*state };
            then(Step::new("{b} restarts and forgets its grants", 0, member, 0), next);
        }
    }

    fn store_steps(&self, state: &State, member: usize, then: &mut dyn FnMut(Step, State)) {
        for epoch in state.stored[member] + 1..=state.decided {
            let mut next = *state;
            next.stored[member] = epoch;
            for holder in (0..HOLDERS).filter(|holder| self.bounds.holders[*holder] == member) {
                next.grants.iter_mut().for_each(|grants| grants[holder] = 0);
            }
            then(Step::new("{b} stores roster {n}", 0, member, epoch), next);
        }
        if self.bounds.watch == Watch::Writes && state.acknowledged == Acknowledged::No {
            let next = State { has_write: state.has_write | 1 << member, ..*state };
            then(Step::new("{b} stores the write", 0, member, 0), next);
        }
    }

    fn acknowledge(&self, state: &State, holder: usize, then: &mut dyn FnMut(Step, State)) {
        if let Some(phase) = self.acts(state, holder)
            && state.acknowledged == Acknowledged::No
            && self.suffice(phase, state.has_write, state.has_write)
        {
            let acknowledged = if phase == Phase::Site { Acknowledged::BySite } else { Acknowledged::ByCollective };
            then(Step::new("{a} acknowledges the write", holder, 0, 0), State { acknowledged, ..*state });
        }
    }

    fn decide(&self, state: &State, then: &mut dyn FnMut(Step, State)) {
        let Some(&to) = self.bounds.phases.get(usize::from(state.decided) + 1) else { return };
        let from = self.phase(state.decided);
        let Bounds { voters, site, .. } = self.bounds;
        // Falling back from a joint roster is like entering one: every quorum of the new roster intersects every older
        // one.
        let moves = matches!(
            (from, to),
            (Phase::Adding, Phase::Site) | (Phase::Ending, Phase::Collective) | (_, Phase::Forced)
        );
        let needs_site = moves && to != Phase::Forced && (to == Phase::Site || self.has(Rule::SiteConsents));
        let asked = if needs_site { from } else { Phase::Collective };
        let among = if to == Phase::Forced { voters & !site } else { voters | site };
        let informed = members(among).filter(|member| state.stored[*member] == state.decided);
        let outdated = (0..HOLDERS).filter(|holder| self.epoch_of(state, *holder) < state.decided);
        let older_grants = outdated.fold(0, |all, holder| all | state.granting(holder));
        let next = State { decided: state.decided + 1, ..*state };
        let step = Step::new("roster {n} is decided", 0, 0, next.decided);
        for quorum in self.quorums(asked, informed.fold(0, |all, member| all | 1 << member)) {
            if moves && older_grants & quorum != 0 && self.has(Rule::Spacing) {
                continue;
            }
            if moves && state.has_write & quorum != 0 && self.has(Rule::Handover) {
                for target in self.quorums(to, among) {
                    then(step, State { has_write: state.has_write | target, ..next });
                }
            } else {
                then(step, next);
            }
        }
    }
}

impl Model for Sites {
    type State = State;

    fn start(&self) -> State {
        State::default()
    }

    fn steps(&self, state: &State, then: &mut dyn FnMut(Step, State)) {
        // R6: the quiet start ends when the forgotten grants have expired.
        let then = &mut |step, next: State| {
            then(step, State { forgetful: next.forgetful & (next.granting(0) | next.granting(1)), ..next });
        };
        members(self.bounds.voters | self.bounds.site).for_each(|member| self.lease_steps(state, member, then));
        members(self.running(state)).for_each(|member| self.store_steps(state, member, then));
        (0..HOLDERS).for_each(|holder| self.acknowledge(state, holder, then));
        self.decide(state, then);
    }

    fn violation(&self, state: &State) -> Option<String> {
        let mut acting = (0..HOLDERS).filter_map(|holder| self.acts(state, holder));
        let misses_write = |phase| {
            let is_promised = match state.acknowledged {
                Acknowledged::No => false,
                Acknowledged::BySite => phase != Phase::Forced,
                Acknowledged::ByCollective => true,
            };
            is_promised && self.quorums(phase, self.running(state)).any(|quorum| quorum & state.has_write == 0)
        };
        let violation = match self.bounds.watch {
            Watch::Managers if acting.clone().count() > 1 => "I1: A and B act for the node",
            Watch::Locks if acting.clone().count() > 1 => "I12: A and B both plan a change of the node",
            Watch::Writes if acting.any(misses_write) => "I3: a read barrier misses the acknowledged write",
            _ => return None,
        };
        Some(violation.to_owned())
    }
}
