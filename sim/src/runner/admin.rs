//! Simulated administrators. They reinstall and re-invite members that lost their disk, run from a rolled-back or
//! cloned one, or were removed.

use std::time::Duration;

use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

use super::fates::{self, Loss};
use super::run::NOTICED_AFTER;
use super::{LOOK, Platform, Runner, View};
use crate::fault::MS;
use crate::member::name;

use crate::host::Death;

/// How often an administrator checks all members.
const FULL_CHECK_INTERVAL: Duration = Duration::from_secs(1);

/// Something that the simulated administrator did.
#[derive(Clone, Debug, Serialize, Deserialize, JsonSchema)]
pub(crate) struct Repair {
    /// The time on the clock of the scenario file, in milliseconds.
    pub(crate) at_ms: u64,
    /// What the administrator did.
    pub(crate) what: String,
}

impl<P: Platform> Runner<P> {
    /// Monitors and repairs the first `members` members until the run ends.
    pub(super) fn start_admin(&self, members: usize) {
        self.lock().has_admin = true;
        self.watch_joins();
        let runner = self.clone();
        tokio::spawn(async move {
            while !runner.is_over() {
                runner.sleep(FULL_CHECK_INTERVAL).await;
                (0..members).for_each(|member| runner.look_after(member));
            }
        });
    }

    fn look_after(&self, member: usize) {
        let is_noticed = {
            let state = self.lock();
            let held = &state.held[member];
            let is_due = held.set_back.is_some_and(|since| state.time() >= since + NOTICED_AFTER);
            // An administrator who follows the hints waits until one of them names the old disk.
            held.downs == 0 && is_due && !state.follows_hints
        };
        if is_noticed {
            record_repair(&mut *self.lock(), &format!("reinstalls {}", name(member)));
            self.reinstall(member);
        }
        let host = {
            let mut state = self.lock();
            let Some(host) = host_for(&*state, member) else { return };
            state.held[member].host = Some(host);
            record_repair(&mut *state, &format!("invites {} again via {}", name(member), name(host)));
            host
        };
        let runner = self.clone();
        tokio::spawn(async move {
            // A new daemon first needs a moment to found its own collective, which it leaves when it joins.
            runner.sleep(LOOK).await;
            if let Err(why) = runner.enrol(member, host).await {
                runner.lock().tell(|| format!("{} was not let in: {why}", name(member)));
            }
            runner.lock().held[member].host = None;
        });
    }

    /// R9: reinstalls a member whose disk was rolled back or cloned.
    pub(crate) fn reinstall(&self, member: usize) {
        self.die(member, Death::Stopped);
        self.lose_disk(member);
        self.lock().tell(|| format!("{} is set up anew", name(member)));
        self.boot(member);
    }

    /// Erases the disk of a machine. The daemon must not be running.
    pub(super) fn lose_disk(&self, member: usize) {
        self.before_data_loss(&[member], Loss::Disks);
        self.wipe(member);
        let mut state = self.lock();
        let held = &mut state.held[member];
        let set_back = held.set_back.take();
        let cloned_by = held.cloned_by.take();
        let cloned_at = cloned_by.map(|fault| state.begun.unwrap_or(0) + state.faults[fault].at);
        // R9: until now, members may have counted the vote of an old or second copy of the disk.
        if let Some(since) = set_back.into_iter().chain(cloned_at).min() {
            let time = state.time();
            state.histories.forget_between(since, time);
        }
    }

    /// Restores the state that a machine's disk had `age_ms` before a fault began.
    pub(super) fn bring_back_disk(&self, member: usize, fault: usize, age_ms: u64) {
        // The process may still be stopping.
        self.die(member, Death::Power);
        self.before_data_loss(&[member], Loss::Disks);
        let voters = self.lock().last_known_voters();
        let guaranteed = fates::guaranteed_by(&*self.lock(), &voters);
        self.roll_back(member, fault);

        let mut state = self.lock();
        let time = state.time();
        let copied_at = state.begun.unwrap_or(0) + state.faults[fault].at.saturating_sub(age_ms * MS);
        let earlier = state.held[member].set_back.replace(time);
        fates::write_off(&mut *state, &guaranteed, &voters, Loss::Disks);
        state.histories.forget_between(copied_at.min(earlier.unwrap_or(time)), time);
        state.checker.enrolled(member);
    }

    /// Starts a copy of a member on a spare machine.
    pub(super) fn start_clone(&self, member: usize, on: usize, fault: usize) {
        let may_run = {
            let state = self.lock();
            !state.is_up(on) && !state.is_enrolled(on) && state.is_enrolled(member)
        };
        if may_run {
            self.copy_disk(member, on, fault);
            self.lock().held[on].cloned_by = Some(fault);
            self.boot(on);
        } else {
            let why = format!("{} was in use, or {} was not a member", name(on), name(member));
            self.lock().refused_faults.insert(fault, why);
        }
    }

    /// Stops the clone. The original shares its history with the clone, and must be reinstalled.
    pub(super) fn end_clone(&self, member: usize, on: usize, fault: usize) {
        let was_up = {
            let state = self.lock();
            // Another clone may run there, if two were meant to begin at once.
            if state.held[on].cloned_by != Some(fault) {
                return;
            }
            state.is_up(on)
        };
        self.die(on, Death::Power);
        self.lose_disk(on);
        let mut state = self.lock();
        let time = state.time();
        if was_up && let Some(earlier) = state.held[member].set_back.replace(time) {
            state.histories.forget_between(earlier, time);
        }
    }
}

pub(super) fn record_repair(state: &mut impl View, what: &str) {
    let what = format!("an administrator {what}");
    state.tell(|| what.clone());
    let at_ms = (state.time() - state.begun.unwrap_or(0)) / MS;
    state.repairs.push(Repair { at_ms, what });
}

/// Returns the member through which another one should be re-invited, or `None` if it need not or cannot be.
fn host_for(state: &impl View, member: usize) -> Option<usize> {
    let held = &state.held;
    if state.is_on_roster(member)? || !state.may_join(member) || held[member].downs > 0 || held[member].host.is_some() {
        return None;
    }
    // Its replacement would change the site. Only the scenario or a hint may decide that, because it can lose writes.
    if is_in_site(state, member) && !state.follows_hints {
        return None;
    }
    // A member that will be reinstalled founds a new collective, and must not take others along.
    let stays = |at: usize| state.is_awake(at) && held[at].set_back.is_none();
    let is_host =
        |at: &usize| *at != member && state.is_seated(*at) && stays(*at) && state.active.may_meet(member, *at);
    let wished = state.disturbed.get(&member).map(|(via, _)| *via).filter(is_host);
    wished.or_else(|| (0..state.members()).find(is_host))
}

/// Returns whether the roster has a member of this name in a site.
pub(super) fn is_in_site(state: &impl View, member: usize) -> bool {
    let Some(roster) = state.newest_roster() else { return false };
    roster.members().any(|it| it.name.as_str() == name(member) && roster.sites().of_member(it.id).is_some())
}
