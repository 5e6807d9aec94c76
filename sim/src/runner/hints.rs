//! A simulated administrator who follows the hints of `status` and the errors of daemons that do not start.
//!
//! The administrator waits for every named member that can return, and forces only against members that are off for
//! good or were stopped for it. That must end with quorum (I40), and must keep every write that can still be read (I41).

use std::time::Duration;

use collective_api::{Remedy, RemedyStep, Request, Response};
use collective_types::name::MemberName;
use collective_types::quorum::majority;

use super::admin::record_repair;
use super::{Platform, Runner, View, WITHIN};
use crate::check::Rule;
use crate::member::{name, names};
use crate::notation::names::find;
use crate::outcome::Outcome;
use crate::step::What;

/// How often the administrator reads the status of all members.
const READ_EVERY: Duration = Duration::from_secs(2);
/// I40: how many seconds and commands the recovery may take once all faults have been played.
const RECOVERED_WITHIN_S: u64 = 120;
const COMMANDS_MAX: usize = 6;

/// The progress of the administrator.
#[derive(Debug, Default)]
pub(crate) struct Obedience {
    /// How many commands have begun.
    commands: usize,
    /// Whether one of them is running.
    is_busy: bool,
}

/// A command that a hint has named, and whose conditions hold.
#[derive(Clone, Debug, PartialEq, Eq)]
enum Command {
    Recover { on: usize, keep: Vec<usize> },
    EndSite { site: String, is_gone: bool },
    Rejoin(usize),
}

impl<P: Platform> Runner<P> {
    /// Follows the hints until the run ends.
    pub(super) fn follow_hints(&self) {
        let runner = self.clone();
        tokio::spawn(async move {
            let mut previous = None;
            while !runner.is_over() {
                runner.sleep(READ_EVERY).await;
                // Nobody uses force on the first look, so a hint must last until the second.
                match runner.read_hints().await {
                    Some(command) if previous.as_ref() == Some(&command) => {
                        runner.obey(command).await;
                        previous = None;
                    }
                    command => previous = command,
                }
            }
        });
    }

    /// I40: waits until the members that can return have quorum and all their data.
    pub(super) async fn await_recovery(&self) {
        let before = self.lock().obedience.commands;
        let is_lengthy = |state: &P::State| state.obedience.commands > before + COMMANDS_MAX;
        let has_ended = |state: &P::State| !state.obedience.is_busy && unrecovered(state).is_empty();
        self.wait(RECOVERED_WITHIN_S, |state| has_ended(state) || is_lengthy(state)).await;

        let mut state = self.lock();
        if !has_ended(&state) && !state.is_over() {
            let commands = state.obedience.commands - before;
            let members = names(&unrecovered(&*state));
            let what = format!("after {commands} commands that the hints named, {members} still lack quorum or data");
            state.violate(Rule::HintsLeadOut, what);
        }
    }

    /// Returns the first command that a member names, unless the administrator has to wait.
    async fn read_hints(&self) -> Option<Command> {
        let members = returnable(&*self.lock());
        for member in members.iter().copied() {
            let state = self.lock();
            if let Some(keep) = state.startup_error(member) {
                return Some(Command::Recover { on: member, keep: numbers(&keep) });
            }
            // The administrator sees that a server is off or hangs, and brings it back first.
            if !state.is_running(member) || !state.is_awake(member) {
                return None;
            }
        }

        for member in members {
            let Some(Response::Status(status)) = self.request(member, Request::Status, WITHIN).await else { continue };
            for remedy in status.health.iter().filter_map(|finding| finding.remedy.as_deref()) {
                self.switch_off_lost_members();
                if let Some(command) = command_of(&*self.lock(), member, remedy) {
                    return Some(command);
                }
            }
        }
        None
    }

    /// Powers off the members that a permanent fault has struck. They may still run, for example behind a partition.
    fn switch_off_lost_members(&self) {
        let members = self.lock().members();
        for member in 0..members {
            let mut state = self.lock();
            if is_off_for_good(&*state, member) && state.is_running(member) {
                record_repair(&mut *state, &format!("powers {} off for good", name(member)));
                drop(state);
                self.bring_down(member);
            }
        }
    }

    async fn obey(&self, command: Command) {
        {
            let mut state = self.lock();
            state.obedience.commands += 1;
            state.obedience.is_busy = true;
        }
        match command {
            Command::Recover { on, keep } => self.force_quorum(on, &keep).await,
            Command::EndSite { site, is_gone } => self.end_site(site, is_gone).await,
            Command::Rejoin(member) => {
                record_repair(&mut *self.lock(), &format!("reinstalls {}", name(member)));
                self.reinstall(member);
            }
        }

        let mut state = self.lock();
        state.obedience.is_busy = false;
        state.reset_quiescence();
    }

    async fn force_quorum(&self, on: usize, keep: &[usize]) {
        let mut leaving = returnable(&*self.lock());
        leaving.retain(|member| !keep.contains(member));
        begin_force(
            &mut *self.lock(),
            &leaving,
            &format!("forces a quorum on {}, and keeps {}", name(on), names(keep)),
        );

        self.stop_for_force(&leaving).await;
        let outcome = self.carry_out(on, What::Recover { keep: keep.to_vec() }, WITHIN).await;
        self.end_force(&leaving, outcome == Outcome::Done);
    }

    async fn end_site(&self, site: String, is_gone: bool) {
        let (via, mut leaving) = {
            let state = self.lock();
            let is_in_site = |member: &usize| {
                let own = state.newest_roster().zip(state.id(*member)).and_then(|(it, id)| it.sites().of_member(id));
                own.is_some_and(|own| own.name.as_str() == site)
            };
            let (inside, outside): (Vec<_>, Vec<_>) = returnable(&*state).into_iter().partition(is_in_site);
            let Some(via) = outside.into_iter().find(|member| state.is_seated(*member)) else { return };
            (via, if is_gone { inside } else { Vec::new() })
        };
        let how = if is_gone { " by force" } else { "" };
        begin_force(&mut *self.lock(), &leaving, &format!("ends site {site}{how} via {}", name(via)));

        // The collective may need a valid vote until the command takes it away, so that member runs until its removal.
        let voters = self.lock().voters();
        leaving.retain(|member| !voters.contains(member) || self.lock().watched[*member].is_refilling);
        self.stop_for_force(&leaving).await;
        let outcome = self.carry_out(via, What::EndSite { site, is_gone }, WITHIN).await;
        self.end_force(&leaving, outcome == Outcome::Done);
    }

    async fn stop_for_force(&self, members: &[usize]) {
        for member in members {
            self.lock().held[*member].downs += 1;
            self.stop_or_kill(*member).await;
        }
    }

    /// Releases the members that were stopped for a command. Those that it has removed are erased, and invited again.
    fn end_force(&self, stopped: &[usize], are_removed: bool) {
        if are_removed {
            stopped.iter().for_each(|member| self.lose_disk(*member));
        }
        self.bring_up(stopped);
    }
}

/// Returns the command of a remedy that a member reports; none if the administrator has to wait.
fn command_of(state: &impl View, reporter: usize, remedy: &Remedy) -> Option<Command> {
    let members = returnable(state);
    if numbers(&remedy.reconnect).iter().any(|member| members.contains(member)) {
        return None;
    }
    match &remedy.step {
        RemedyStep::Wait | RemedyStep::AwaitSync(_) | RemedyStep::Upgrade(_) => None,
        RemedyStep::Recover { on, keep, .. } => {
            Some(Command::Recover { on: find(on.as_str()).ok()?, keep: numbers(keep) })
        }
        // The recovery guide says to keep all survivors, and to run the command on a voter if one is left.
        RemedyStep::RecoverSurvivors => {
            let voters = state.voters();
            let left: Vec<_> = voters.iter().copied().filter(|voter| members.contains(voter)).collect();
            let on = left.first().copied().unwrap_or(reporter);
            (left.len() < majority(voters.len())).then_some(Command::Recover { on, keep: members })
        }
        RemedyStep::CancelSite(site) => Some(Command::EndSite { site: site.to_string(), is_gone: false }),
        RemedyStep::AbandonSite(site) => Some(Command::EndSite { site: site.to_string(), is_gone: true }),
        RemedyStep::Rejoin(member) => Some(Command::Rejoin(find(member.as_str()).ok()?)),
    }
}

/// I41: records a command, and checks that the members which it removes are not needed to read an acknowledged write.
fn begin_force(state: &mut impl View, leaving: &[usize], what: &str) {
    record_repair(state, what);
    state.count("hint followed");

    let mut members = returnable(state);
    let before = state.readable_writes(&members);
    members.retain(|member| !leaving.contains(member));
    let after = state.readable_writes(&members);
    let mut given_up = before.difference(&after).map(|number| &state.writes[*number]);
    if let Some(write) = given_up.find(|write| write.outcome == Some(Outcome::Done)) {
        let what = format!("a hint gives up {}, which can still be read with {}", write.key, names(leaving));
        state.violate(Rule::ReadableIsKept, what);
    }
}

/// Returns the current members that keep their key and their roster, and that no permanent fault has struck.
pub(super) fn returnable(state: &impl View) -> Vec<usize> {
    let Some(roster) = state.last_known_roster() else { return Vec::new() };
    let is_current = |member: usize| state.id(member).is_some_and(|id| roster.member(id).is_some());
    (0..state.members()).filter(|member| is_current(*member) && !is_off_for_good(state, *member)).collect()
}

/// Returns whether a permanent fault has begun to strike a member.
fn is_off_for_good(state: &impl View, member: usize) -> bool {
    let elapsed = state.time() - state.begun.unwrap_or(0);
    let mut permanent = state.faults.iter().filter(|fault| fault.until.is_none() && fault.network.is_none());
    permanent.any(|fault| fault.at <= elapsed && fault.kind.breaks(member))
}

/// Returns the members for which the recovery has not ended.
fn unrecovered(state: &impl View) -> Vec<usize> {
    let members = returnable(state);
    // Across a permanent partition, the administrator cannot know which side should continue.
    if !members.iter().all(|one| members.iter().all(|other| one == other || state.active.may_meet(*one, *other))) {
        return Vec::new();
    }
    let is_served = |member: usize| state.is_seated(member) && state.is_quorate(member);
    let is_unrecovered = |member: &usize| {
        let is_invited = state.held[*member].host.is_some();
        is_invited || (members.contains(member) && (!is_served(*member) || state.watched[*member].is_refilling))
    };
    (0..state.members()).filter(is_unrecovered).collect()
}

fn numbers(members: &[MemberName]) -> Vec<usize> {
    members.iter().filter_map(|member| find(member.as_str()).ok()).collect()
}
