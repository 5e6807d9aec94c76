//! Injects and heals the faults of a run at their scheduled times.

use std::collections::BTreeSet;
use std::time::Duration;

use collective_api::{Request, call};
use tokio::task::JoinHandle;

use super::fates::Loss;
use super::{Platform, Runner, View};
use crate::fault::{Fate, Fault, Kind, MS, SECOND};
use crate::host::Death;
use crate::member::name;
use crate::outcome::{Outcome, failure_of};
use crate::step::set_timing;
use crate::trace::Seen;

/// How long a daemon may take to stop, in seconds.
const STOPS_WITHIN_S: u64 = 10;
/// How long a network flaps if the fault never ends.
const FLAPS_FOR: u64 = 600 * SECOND;

/// What happens at a time.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
enum Due {
    /// Copies the disk of a member, for a fault that restores it later.
    Keep {
        fault: usize,
        member: usize,
    },
    Begin(usize),
    /// The network changes during a fault.
    Flap,
    End(usize),
}

impl<P: Platform> Runner<P> {
    /// Begins and ends these faults at their times, relative to now. The task ends after the last one.
    pub(crate) fn schedule(&self, faults: Vec<Fault>) -> JoinHandle<()> {
        let due = {
            let mut state = self.lock();
            let due = timetable(&faults, state.time(), P::IS_REAL);
            state.faults = faults;
            due
        };
        let runner = self.clone();
        tokio::spawn(async move {
            for (time, what) in due {
                let left = time.saturating_sub(runner.lock().time());
                // Faults of the same time take effect together, before any step sees them.
                if left > 0 {
                    runner.sleep(Duration::from_nanos(left)).await;
                }
                if runner.is_over() {
                    return;
                }
                match what {
                    Due::Keep { fault, member } => runner.keep_disk(member, fault),
                    Due::Begin(number) => runner.begin(number, time).await,
                    Due::Flap => runner.rewire(time).await,
                    Due::End(number) => runner.end(number, time).await,
                }
            }
        })
    }

    async fn begin(&self, number: usize, time: u64) {
        let kind = {
            let mut state = self.lock();
            let what = state.faults[number].what();
            let fault = state.faults[number].clone();
            let kind = fault.kind.clone();
            state.faults_begun += 1;
            if fault.until.is_none() {
                state.voters_before_loss = state.voters();
            }
            state.count(kind.word());
            state.note(None, Seen::Fault { number: fault.number, kind: kind.word().to_owned(), what });
            let since = if P::IS_REAL { time } else { state.time() };
            state.active.begin_fault(number, since, &fault);
            state.faults_changed = time;
            state.reset_quiescence();
            kind
        };
        match &kind {
            Kind::Crash(member) | Kind::Restore { member, .. } => self.crash_all(&[*member], Death::Killed, number),
            Kind::Power { members, disk: Fate::Torn } => self.crash_all(members, Death::Torn, number),
            Kind::Power { members, disk: Fate::Wiped } => {
                self.before_data_loss(members, Loss::Disks);
                self.crash_all(members, Death::Power, number);
            }
            Kind::Power { members, .. } => self.crash_all(members, Death::Power, number),
            Kind::Stop(member) => {
                self.lock().held[*member].downs += 1;
                self.tell_to_stop(*member);
            }
            Kind::Upgrade(member) => self.restart(*member),
            Kind::Pause(member) => self.hold(*member, true),
            Kind::Freeze(member) => {
                self.hold(*member, true);
                self.freeze(*member, true);
            }
            Kind::DiskFull(member) | Kind::FsyncError(member) => self.update_disk(*member),
            Kind::WallClock { member, by_ms } => self.set_wall_clock(*member, *by_ms),
            Kind::Rotate(member) => {
                self.request_for_fault(number, *member, Request::Gencert(call::Gencert { rotate: true }));
            }
            Kind::Timing { via, profile } => self.request_for_fault(number, *via, set_timing(*profile)),
            Kind::Clone { member, on } => self.start_clone(*member, *on, number),
            Kind::JoinCrash { joiner, via, step } => {
                self.reinstall(*joiner);
                self.lock().disturbed.insert(*joiner, (*via, *step));
            }
            _ => self.rewire(time).await,
        }
    }

    async fn end(&self, number: usize, time: u64) {
        let (kind, lasted) = {
            let mut state = self.lock();
            let what = state.faults[number].what();
            let Fault { number: draw, kind, until, at, .. } = state.faults[number].clone();
            state.note(None, Seen::Healed { number: draw, what });
            state.active.end(number);
            state.faults_changed = time;
            state.reset_quiescence();
            (kind, until.unwrap_or(at) - at)
        };
        match &kind {
            Kind::Crash(member) | Kind::Stop(member) => self.bring_up(&[*member]),
            Kind::Power { members, disk } => {
                for member in members {
                    match disk {
                        Fate::Clean | Fate::Torn => {}
                        Fate::Wiped => self.lose_disk(*member),
                        Fate::Corrupt | Fate::Truncated => self.damage(*member, number, *disk),
                        Fate::Stale(age_ms) => self.bring_back_disk(*member, number, *age_ms),
                    }
                }
                self.bring_up(members);
            }
            Kind::Restore { member, age_ms } => {
                self.bring_back_disk(*member, number, *age_ms);
                self.bring_up(&[*member]);
            }
            Kind::Upgrade(member) => self.restart(*member),
            Kind::Pause(member) => self.hold(*member, false),
            Kind::Freeze(member) => {
                {
                    let mut state = self.lock();
                    let now = state.time();
                    state.clock(*member).into_iter().for_each(|clock| clock.freeze(now - lasted, now));
                    state.distrust_clocks();
                }
                self.freeze(*member, false);
                self.hold(*member, false);
            }
            Kind::DiskFull(member) | Kind::FsyncError(member) => {
                self.update_disk(*member);
                self.boot(*member);
            }
            Kind::WallClock { member, by_ms } => self.set_wall_clock(*member, -by_ms),
            Kind::Clone { member, on } => self.end_clone(*member, *on, number),
            _ => self.rewire(time).await,
        }
    }

    /// Crashes processes because of a fault.
    fn crash_all(&self, members: &[usize], death: Death, fault: usize) {
        for member in members {
            let number = {
                let mut state = self.lock();
                state.held[*member].downs += 1;
                state.faults[fault].number
            };
            self.crash(*member, death, number);
        }
    }

    fn set_wall_clock(&self, member: usize, by_ms: i64) {
        self.lock().clock(member).into_iter().for_each(|clock| clock.set_wall(by_ms));
    }

    /// Sends the request that implements a fault, and records if it certainly had no effect.
    fn request_for_fault(&self, fault: usize, member: usize, request: Request) {
        let runner = self.clone();
        tokio::spawn(async move {
            let is_rotation = matches!(request, Request::Gencert { .. });
            let was_up = runner.lock().is_up(member);
            let response = runner.request(member, request, P::DECIDED_WITHIN).await;
            let mut state = runner.lock();
            match response.as_ref().map(Outcome::of) {
                // Elsewhere, the change itself is seen.
                Some(Outcome::Done) if P::IS_REAL && is_rotation => state.count("key switched"),
                Some(Outcome::Refused(_)) => {
                    state.refused_faults.insert(fault, failure_of(response));
                }
                None if !was_up => {
                    state.refused_faults.insert(fault, format!("{} was not running", name(member)));
                }
                _ => {}
            }
        });
    }

    pub(crate) fn bring_down(&self, member: usize) {
        self.lock().held[member].downs += 1;
        self.die(member, Death::Killed);
    }

    pub(crate) fn bring_up(&self, members: &[usize]) {
        for member in members {
            self.lock().held[*member].downs -= 1;
            // The process may still be stopping.
            self.die(*member, Death::Killed);
            self.boot(*member);
        }
    }

    /// Stops a daemon cleanly, and kills it if that takes too long, as a service manager does.
    pub(super) async fn stop_or_kill(&self, member: usize) {
        self.tell_to_stop(member);
        if !self.wait(STOPS_WITHIN_S, |state| !state.is_up(member)).await {
            self.die(member, Death::Killed);
        }
    }

    /// Stops a daemon and starts it again. At level `core`, it starts as the release that is then installed.
    fn restart(&self, member: usize) {
        let runner = self.clone();
        tokio::spawn(async move {
            runner.stop_or_kill(member).await;
            runner.boot(member);
        });
    }

    /// Pauses a process, or resumes it once no other fault pauses it.
    pub(crate) fn hold(&self, member: usize, pauses: bool) {
        let others = self.lock().held[member].pauses - u32::from(!pauses);
        if pauses && others == 0 {
            self.pause(member, true);
        }
        self.lock().held[member].pauses = others + u32::from(pauses);
        if !pauses && others == 0 {
            self.pause(member, false);
        }
    }
}

/// Returns when each fault begins, ends and changes.
fn timetable(faults: &[Fault], begin: u64, is_real: bool) -> BTreeSet<(u64, Due)> {
    let mut due = BTreeSet::new();
    for (number, fault) in faults.iter().enumerate() {
        due.insert((begin + fault.at, Due::Begin(number)));
        due.extend(fault.until.map(|until| (begin + until, Due::End(number))));
        let (members, age_ms) = match &fault.kind {
            Kind::Restore { member, age_ms } => (vec![*member], *age_ms),
            Kind::Power { members, disk: Fate::Stale(age_ms) } => (members.clone(), *age_ms),
            Kind::Flap { period_ms, .. } if is_real => {
                let until = fault.until.unwrap_or(fault.at + FLAPS_FOR);
                let edges = (1..).map(|turn| fault.at + turn * period_ms * MS).take_while(|at| *at < until);
                due.extend(edges.map(|at| (begin + at, Due::Flap)));
                continue;
            }
            _ => continue,
        };
        let at = begin + fault.at.saturating_sub(age_ms * MS);
        due.extend(members.into_iter().map(|member| (at, Due::Keep { fault: number, member })));
    }
    due
}
