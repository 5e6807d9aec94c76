//! The `View` trait, through which the runner inspects members at any level.

use std::collections::{BTreeMap, BTreeSet};
use std::fmt::{Debug, Write};
use std::ops::DerefMut;

use collective_api::Forecast;
use collective_types::identity::MemberId;
use collective_types::name::{MemberName, NodeName};
use collective_types::roster::Roster;
use collective_types::time::Instant;

use super::run::{Held, Run};
use crate::check::{Final, Rule};
use crate::clock::Clock;
use crate::member::name;
use crate::notation::names::find;
use crate::outcome::Outcome;
use crate::trace::{Line, Seen, story_line};

/// The state of the members, and the observations of the run.
pub(crate) trait View: DerefMut<Target = Run> {
    /// Returns the time in nanoseconds since the run began.
    fn time(&self) -> u64;
    /// Formats a line of the `--story` log. Its clock starts again when the collective is ready, like that of the
    /// scenario.
    fn story_line(&self, what: &str) -> String {
        match self.begun {
            Some(begun) => story_line(self.time().saturating_sub(begun), what),
            None => story_line(self.time(), &format!("(setup) {what}")),
        }
    }
    /// Adds a line to the `--story` log, if that is enabled.
    fn tell(&mut self, line: impl FnOnce() -> String) {
        if self.has_story {
            let line = self.story_line(&line());
            self.story.push(line);
        }
    }
    /// Adds an event at a member to the trace hash.
    fn trace(&mut self, member: usize, what: &[u8], bytes: &[u8]) {
        let time = self.time();
        for part in [&time.to_le_bytes()[..], &(member as u64).to_le_bytes(), what, bytes] {
            self.hash.update(part);
        }
    }
    /// Adds an event at a member to the trace hash, in its debug format.
    fn trace_words(&mut self, member: usize, what: &[u8], happened: &impl Debug) {
        self.trace(member, what, &[]);
        // Writing to the hash cannot fail.
        let _ = write!(self.hash, "{happened:?}");
    }
    /// Records an observation that is visible from outside.
    fn note(&mut self, member: Option<usize>, seen: Seen) {
        let line = Line { t: 0.0, member: member.map(name), seen };
        line.told().into_iter().for_each(|words| self.tell(|| words));
    }
    /// Records a member's answer to a write.
    fn answered(&mut self, _member: usize, _write: usize, _outcome: &Outcome) {}

    /// Returns whether the present disk of a member has a write, where that can be observed.
    fn stores(&self, _member: usize, _write: &crate::workload::Write) -> Option<bool> {
        None
    }
    /// Returns the numbers of the writes that can be read, with all that they depend on, from the intact and the damaged
    /// databases of these members, where that can be observed.
    fn readable_writes(&self, _members: &[usize]) -> BTreeSet<usize> {
        BTreeSet::new()
    }
    /// Returns the members to keep in the recovery that a daemon names when it refuses to start.
    fn startup_error(&self, _member: usize) -> Option<Vec<MemberName>> {
        None
    }
    fn is_up(&self, member: usize) -> bool;
    /// Returns a number that changes whenever the daemon of a member starts.
    fn life(&self, member: usize) -> u64;
    /// Returns whether a member is in the collective under test and can answer.
    fn may_be_asked(&self, member: usize) -> bool {
        self.is_awake(member)
    }
    /// Returns whether a machine is ready to join a collective.
    fn may_join(&self, member: usize) -> bool {
        self.is_awake(member)
    }
    /// Returns the clock of a machine, if it is simulated.
    fn clock(&mut self, _member: usize) -> Option<&mut Clock> {
        None
    }
    /// Returns the id of a member's enrolment, where it is observed.
    fn id(&self, _member: usize) -> Option<MemberId> {
        None
    }
    /// Returns whether a member was ever let in.
    fn is_enrolled(&self, member: usize) -> bool {
        self.id(member).is_some()
    }
    /// Returns whether a member is on the newest roster in force anywhere; `None` if there is no roster.
    fn is_on_roster(&self, member: usize) -> Option<bool> {
        let newest = self.newest_roster()?;
        Some(self.id(member).is_some_and(|id| newest.member(id).is_some()))
    }
    /// Returns whether the joiner was let in, or whether the member `via` knows it where that is not observed.
    fn is_let_in(&self, joiner: usize, _via: usize) -> bool {
        self.is_ours(joiner)
    }
    /// Returns whether all links are up that a restored collective needs before load and faults begin.
    fn is_linked(&self) -> bool {
        true
    }
    /// Returns whether a member knows that it was removed.
    fn is_removed(&self, member: usize) -> bool {
        self.watched[member].is_removed
    }
    /// Returns the state of a member for the comparison at the end.
    ///
    /// # Errors
    /// Returns why there is none.
    fn final_of(&self, member: usize) -> Result<Final, String> {
        self.watched[member].last(member, self.now(member))
    }
    /// Returns whether a member lets another one manage nodes.
    fn lets_manage(&self, member: usize, other: usize) -> bool {
        self.id(other).is_some_and(|other| self.watched[member].lets_manage(other))
    }

    /// Returns the members that must agree at the end. A member that knows of its removal need not, if nobody may
    /// invite it again.
    fn still_members(&self, core: &[usize]) -> Vec<usize> {
        core.iter().copied().filter(|at| self.has_admin || !self.is_removed(*at)).collect()
    }

    fn violate(&mut self, rule: Rule, what: String) {
        let time = self.time();
        self.tell(|| format!("VIOLATION {rule}: {what}"));
        self.checker.violate(time, rule, what);
    }

    /// Returns whether the run must end early.
    fn is_over(&self) -> bool {
        !self.checker.violations.is_empty()
    }

    /// Returns whether a member runs and no fault is ending it. A crash may wait for the member's next event.
    fn is_running(&self, member: usize) -> bool {
        self.is_up(member) && self.held[member].downs == 0
    }

    /// Returns whether a member can answer packets now.
    fn is_awake(&self, member: usize) -> bool {
        self.is_up(member) && self.held[member].pauses == 0
    }

    /// Returns whether a client can send a request to a member. It cannot know that a member is paused.
    fn is_reachable(&self, member: usize) -> bool {
        self.is_up(member) && (!self.is_awake(member) || self.may_be_asked(member))
    }

    /// Returns the members without a permanent fault.
    fn healthy(&self) -> Vec<usize> {
        // Clones are excluded, because they may be stopped at any moment.
        let is_there = |held: &Held| held.downs == 0 && held.cloned_by.is_none();
        let is_whole = |at: &usize| !self.is_lost(*at) && self.is_enrolled(*at) && is_there(&self.held[*at]);
        (0..self.members()).filter(is_whole).collect()
    }

    // ---- Steps ----

    /// Reads the boot clock of a member, at levels that observe the cores.
    fn now(&self, _at: usize) -> Instant {
        Instant::ZERO
    }
    /// Returns whether a member acts for a node.
    fn acts(&self, at: usize, node: &NodeName) -> bool {
        self.is_ours(at) && self.watched[at].acts(node, self.now(at))
    }
    /// Returns whether a member has quorum.
    fn is_quorate(&self, at: usize) -> bool {
        self.is_ours(at) && self.watched[at].is_quorate(self.now(at))
    }
    /// Returns whether a member is seated.
    fn is_seated(&self, at: usize) -> bool {
        self.is_ours(at) && self.watched[at].is_seated()
    }
    /// Returns how many voters a member sees; 0 when it is down.
    fn voters_at(&self, at: usize) -> usize {
        self.watched[at].roster.as_ref().map_or(0, |roster| roster.voters().len())
    }
    /// Returns the members that a member sees as down, or `None` when it does not run or when this level cannot observe
    /// it.
    fn believed_down(&self, _at: usize) -> Option<Vec<usize>> {
        None
    }

    /// Returns the number of members, including spare hosts.
    fn members(&self) -> usize {
        self.held.len()
    }

    /// Returns the voters of the newest roster.
    fn voters(&self) -> Vec<usize> {
        self.newest_roster().map(|roster| voters_of(roster)).unwrap_or_default()
    }

    /// Like [`Self::voters`], also while no member runs. A level that observes no rosters then assumes the first roles.
    fn last_known_voters(&self) -> Vec<usize> {
        let voters = self.voters();
        match self.last_known_roster() {
            _ if !voters.is_empty() => voters,
            Some(roster) => voters_of(roster),
            None => (0..self.members()).filter(|at| self.is_enrolled(*at) && self.roles[*at].votes()).collect(),
        }
    }

    /// Returns whether a host still has the disk of a member of the collective, or an old copy of it.
    fn has_member_disk(&self, member: usize) -> bool {
        let was_on_roster = match (self.last_known_roster(), self.id(member)) {
            (Some(roster), Some(id)) => roster.member(id).is_some(),
            _ => self.is_enrolled(member),
        };
        self.held[member].set_back.is_some() || self.is_on_roster(member).unwrap_or(was_on_roster)
    }

    /// Returns the members of the site that owns a node, if a site does.
    fn site_members(&self, node: &NodeName) -> Option<Vec<usize>> {
        let roster = self.newest_roster()?;
        // Members are found by name, because one that has lost its disk still counts toward the size of the site.
        let members = roster.sites().of_name(node)?.members.iter().filter_map(|id| roster.member(*id));
        let mut members: Vec<_> = members.filter_map(|member| find(member.name.as_str()).ok()).collect();
        members.sort_unstable();
        Some(members)
    }

    /// Returns the name of the site that owns a node, if a site does.
    fn site_name(&self, node: &NodeName) -> Option<String> {
        Some(self.newest_roster()?.sites().of_name(node)?.name.to_string())
    }

    /// Returns the acting managers of each node that has a candidate for which `can_manage` holds.
    fn managers_of(&self, can_manage: impl Fn(&NodeName, usize) -> bool) -> Vec<(String, Vec<usize>)> {
        let managed = self.nodes.iter().filter(|(node, candidates)| {
            self.candidates(node, candidates).into_iter().any(|candidate| can_manage(node, candidate))
        });
        let acting = |node| (0..self.members()).filter(|at| self.acts(*at, node)).collect();
        managed.map(|(node, _)| (node.to_string(), acting(node))).collect()
    }

    /// R20: returns the members that may manage a node with these candidates.
    fn candidates(&self, node: &NodeName, candidates: &[usize]) -> Vec<usize> {
        let Some(site) = self.site_members(node) else { return candidates.to_vec() };
        let named: Vec<_> = candidates.iter().copied().filter(|at| site.contains(at)).collect();
        if named.is_empty() { site } else { named }
    }

    /// Records the managers that a forecast predicts for the nodes.
    fn foresee(&mut self, forecast: &Forecast) {
        let then = |node: &NodeName, now: Option<usize>| {
            if forecast.stranded.iter().any(|stranded| stranded.nodes.contains(node)) {
                return None;
            }
            let moves = forecast.moves.iter().find(|moves| moves.nodes.contains(node));
            moves.map_or(now, |moves| (0..self.members()).find(|at| name(*at) == moves.to.as_str()))
        };
        self.noted = self.managers_now().iter().map(|(node, now)| (node.clone(), then(node, *now))).collect();
    }

    /// Returns the member that manages a node and is able to run its actions.
    fn manager_of(&self, node: &NodeName) -> Option<usize> {
        (0..self.members()).find(|at| self.is_awake(*at) && self.is_running(*at) && self.acts(*at, node))
    }

    fn managers_now(&self) -> BTreeMap<NodeName, Option<usize>> {
        self.nodes.iter().map(|(node, _)| (node.clone(), self.manager_of(node))).collect()
    }
}

fn voters_of(roster: &Roster) -> Vec<usize> {
    let voters = roster.members().filter(|member| member.is_voter());
    voters.filter_map(|member| find(member.name.as_str()).ok()).collect()
}
