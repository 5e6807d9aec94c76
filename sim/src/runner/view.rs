//! The `View` trait, through which the runner inspects members at any level, and the evaluation of scenario checks.

use std::fmt::{Debug, Write};
use std::ops::DerefMut;

use collective_api::Forecast;
use collective_types::identity::MemberId;
use collective_types::name::NodeName;
use collective_types::time::Instant;

use super::run::{Held, Run};
use crate::check::{Final, Rule, unconverged};
use crate::clock::Clock;
use crate::member::name;
use crate::outcome::Outcome;
use crate::step::{Check, Managers};
use crate::trace::{Line, Seen, story_line};

/// The state of the members, and the observations of the run.
pub(crate) trait View: DerefMut<Target = Run> {
    /// Returns the time in nanoseconds since the run began.
    fn time(&self) -> u64;
    /// Adds a line to the story, if there is one.
    fn tell(&mut self, line: impl FnOnce() -> String) {
        if self.has_story {
            let line = story_line(self.time(), &line());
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

    /// Returns why these members have not converged, or `None` if they have.
    fn unconverged(&self, core: &[usize]) -> Option<String> {
        let core = self.still_members(core);
        let finals = match core.iter().map(|at| self.final_of(*at)).collect::<Result<Vec<_>, _>>() {
            Ok(finals) => finals,
            Err(why) => return Some(why),
        };
        let first = *core.first()?;
        unconverged(&finals, &self.managers_of(|at| core.contains(at) && self.lets_manage(first, *at)))
    }

    /// Returns the members that must agree at the end. A member that knows of its removal need not, if nobody may invite
    /// it again.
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

    /// Returns the acting managers of each node that one of these members can manage.
    fn managers_of(&self, can_manage: impl Fn(&usize) -> bool) -> Vec<(String, Vec<usize>)> {
        let managed =
            self.nodes.iter().filter(|(node, candidates)| self.candidates(node, candidates).iter().any(&can_manage));
        let acting = |node| (0..self.members()).filter(|at| self.acts(*at, node)).collect();
        managed.map(|(node, _)| (node.to_string(), acting(node))).collect()
    }

    /// R20: returns the members that may manage a node with these candidates.
    fn candidates(&self, node: &NodeName, candidates: &[usize]) -> Vec<usize> {
        let Some(site) = self.newest_roster().and_then(|roster| roster.sites().of_name(node)) else {
            return candidates.to_vec();
        };
        let is_in_site = |at: &usize| self.id(*at).is_some_and(|id| site.members.contains(&id));
        let named: Vec<_> = candidates.iter().copied().filter(is_in_site).collect();
        if named.is_empty() { (0..self.members()).filter(is_in_site).collect() } else { named }
    }

    /// Returns an error for the first check that does not hold.
    fn all_hold(&mut self, checks: &[Check]) -> Result<(), String> {
        checks.iter().try_for_each(|check| self.holds(check))
    }

    /// Returns an error if the check does not hold.
    fn holds(&mut self, check: &Check) -> Result<(), String> {
        let each =
            |members: &[usize], is_so: &dyn Fn(usize) -> bool, what: &str| match members.iter().find(|at| !is_so(**at))
            {
                Some(at) => Err(format!("{} {what}", name(*at))),
                None => Ok(()),
            };
        match check {
            Check::Quorate(members) => each(members, &|at| self.is_quorate(at), "does not hold quorum"),
            Check::Locked(members) => each(members, &|at| !self.is_quorate(at), "still holds quorum"),
            Check::Seated(members) => each(members, &|at| self.is_seated(at), "has no seat"),
            Check::Opens(members) => each(members, &|at| self.opens.contains(&at), "does not open all secrets"),
            Check::Idle(members) => {
                let idle = |at| !self.nodes.iter().any(|(node, _)| self.acts(at, node));
                each(members, &idle, "still acts for a node")
            }
            Check::Managing(members) => {
                let managing = |at| self.nodes.iter().any(|(node, _)| self.acts(at, node));
                each(members, &managing, "acts for no node")
            }
            Check::Voters { of, count } => {
                each(of, &|at| self.voters_at(at) == *count, "sees another number of voters")
            }
            Check::LongestLease { of, lease_ms } => {
                let longest =
                    |at: usize| self.watched[at].roster.as_ref().map(|roster| roster.longest_timing().lease_ms);
                each(of, &|at| longest(at).map(u64::from) == Some(*lease_ms), "has another longest lease")
            }
            Check::ManagedBy(members) => self.managed_by(members),
            Check::Down(members) => {
                let others = (0..self.members()).filter(|at| !members.contains(at));
                let views: Vec<_> = others.filter_map(|at| Some((at, self.believed_down(at)?))).collect();
                let is_wrong =
                    |down: &[usize]| down.len() != members.len() || down.iter().any(|at| !members.contains(at));
                match views.iter().find(|(_, down)| is_wrong(down)) {
                    Some((at, down)) => Err(format!("{} believes {down:?} to be down", name(*at))),
                    None if views.is_empty() => Err("nobody tells whom it believes to be down".to_owned()),
                    None => Ok(()),
                }
            }
            Check::Managers(Managers::Note) => {
                self.noted = self.managers_now();
                Ok(())
            }
            Check::Managers(Managers::Same) if self.noted == self.managers_now() => Ok(()),
            Check::Managers(Managers::Same) => Err("a node moved".to_owned()),
            Check::Seen(bounds) => self.seen(bounds),
        }
    }

    fn managed_by(&self, members: &[usize]) -> Result<(), String> {
        let nodes = self.managers_of(|candidate| members.contains(candidate));
        let is_theirs = |acting: &[usize]| acting.len() == 1 && members.contains(&acting[0]);
        match nodes.iter().find(|(_, acting)| !is_theirs(acting)) {
            Some((node, acting)) => Err(format!("one of members {members:?} should act for {node}; it is {acting:?}")),
            None => Ok(()),
        }
    }

    /// Notes the managers that nodes have once what was forecast has happened.
    fn foresee(&mut self, forecast: &Forecast) {
        let then = |node: &NodeName, now: Option<usize>| {
            if forecast.stranded.iter().any(|stranded| stranded.nodes.contains(node)) {
                return None;
            }
            let moves = forecast.moves.iter().find(|moves| moves.nodes.contains(node));
            moves.map_or(now, |moves| (0..self.members()).find(|at| name(*at) == moves.to.as_str()))
        };
        let nodes = self.nodes.iter().zip(self.managers_now());
        self.noted = nodes.map(|((node, _), now)| then(node, now)).collect();
    }

    fn managers_now(&self) -> Vec<Option<usize>> {
        self.nodes.iter().map(|(node, _)| (0..self.members()).find(|at| self.acts(*at, node))).collect()
    }
}
