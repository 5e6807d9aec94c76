//! The scenario runner, which drives a run through its phases: bootstrap, joins, load and faults, recovery,
//! convergence.
//!
//! All simulation levels share this code. A [`Platform`] runs the members and observes them.

pub(crate) mod action_probes;
pub(crate) mod actions;
pub(crate) mod admin;
mod assignments;
pub(crate) mod audit_log;
mod backup;
mod calm;
mod clients;
mod conditions;
mod consistency;
mod convergence;
mod damage;
mod deployments;
pub(crate) mod fates;
mod faults;
mod hints;
mod host_faults;
#[cfg(test)]
mod inversion;
pub(crate) mod jobs;
mod joins;
pub(crate) mod life_cycle;
mod load;
mod manager_agreement;
mod merges;
mod probe_writes;
pub(crate) mod probes;
mod progress;
mod requests;
mod rollouts;
pub(crate) mod run;
pub(crate) mod services;
mod set_steps;
mod setup;
pub(crate) mod stalls;
pub(crate) mod steps;
#[cfg(test)]
mod tests;
pub(crate) mod view;
mod waiting;
mod watch;
#[cfg(test)]
mod what_if;

use std::collections::BTreeMap;
use std::sync::MutexGuard;
use std::time::Duration;

use collective_api::{ErrorCode, Request, Response, TokenText, call};
use collective_types::name::MemberName;

use crate::check::Rule;
use crate::client_request::ClientRequest;
use crate::disk::IsLost;
use crate::fault::{MS, SECOND};
use crate::host::Death;
use crate::member::name;
use crate::outcome::failure_of;
use crate::scenario::Scenario;
use crate::trace::Seen;
pub(crate) use view::View;

/// How long a request may take.
pub(crate) const WITHIN: Duration = Duration::from_secs(5);
/// How much longer to wait for an answer.
const GRACE: Duration = Duration::from_secs(1);
/// How long a joiner may take to receive the data.
pub(crate) const JOIN_WITHIN: Duration = Duration::from_secs(60);
/// How often a condition is checked.
pub(crate) const LOOK: Duration = Duration::from_millis(50);

/// Runs the members, and applies faults to their machines.
pub(crate) trait Platform: Clone + Send + Sync + 'static {
    type State: View;
    /// Whether the run is in real time, where events happen and are observed slightly late.
    const IS_REAL: bool = false;
    /// Whether actions are simulated, so that one can probe each node without disturbing the run.
    const SIMULATES_ACTIONS: bool = false;
    /// How long a member may take to get a change of the roster decided.
    const DECIDED_WITHIN: Duration;

    /// Locks the state. No task may wait while it holds the lock.
    fn lock(&self) -> MutexGuard<'_, Self::State>;
    /// Waits, on the clock of the run.
    fn sleep(&self, long: Duration) -> impl Future<Output = ()> + Send {
        tokio::time::sleep(long)
    }

    /// Starts the process of a member, unless it is running or a fault keeps it down.
    fn boot(&self, member: usize);
    /// Ends the process of a member, if it is running.
    fn die(&self, member: usize, death: Death);
    /// Ends the process of a member because of a fault, whose number determines its random draws.
    fn crash(&self, member: usize, death: Death, _number: u64) {
        self.die(member, death);
    }
    /// Configures the seeds and the token file with which a server starts next, or removes them.
    fn set_seed_token(&self, _member: usize, _token: Option<String>) {}
    /// Asks a member to stop cleanly.
    fn tell_to_stop(&self, member: usize);
    /// Pauses a process, or resumes it.
    fn pause(&self, member: usize, pauses: bool);
    /// Stops the timers of a paused machine, or starts them again.
    fn freeze(&self, _member: usize, _frozen: bool) {}

    /// Makes a disk full or broken, or repairs it, as the active faults say.
    fn update_disk(&self, _member: usize) {}
    /// Copies a disk, for a fault that restores it later.
    fn keep_disk(&self, member: usize, fault: usize);
    /// Restores that copy. The process must not be running.
    fn roll_back(&self, member: usize, fault: usize);
    /// Erases the disk of a machine. The process must not be running.
    fn wipe(&self, member: usize);
    /// Destroys the records on a disk that `is_lost` selects. The process must not be running. Returns false if nothing
    /// was damaged.
    fn damage_disk(&self, _member: usize, _is_lost: IsLost<'_>) -> bool {
        false
    }
    /// Copies the disk and the key of a member to a spare machine.
    fn copy_disk(&self, member: usize, on: usize, fault: usize);

    /// Applies the faults that are active at this time to the network, if it does not look at them itself.
    fn rewire(&self, _time: u64) -> impl Future<Output = ()> + Send {
        async {}
    }
    /// Gives every machine a new address.
    fn renumber(&self) {}
    /// Returns the present address of a member.
    fn address(&self, member: usize) -> String;

    /// Sends a request that a member must answer within `within`, and waits for `longer` beyond that. Returns `None` if
    /// there is no answer.
    fn ask(
        &self,
        member: usize,
        request: ClientRequest,
        within: Duration,
        longer: Duration,
    ) -> impl Future<Output = Option<Response>> + Send;
    /// Lets a member join through another one with a token.
    ///
    /// # Errors
    /// Returns why it did not join.
    fn join(
        runner: &Runner<Self>,
        joiner: usize,
        via: usize,
        token: String,
    ) -> impl Future<Output = Result<(), String>> + Send;
    /// Recovers the collective with the members in `keep`, using the production code (R11). The process must not be
    /// running.
    ///
    /// # Errors
    /// Returns the reason of a refusal.
    fn recover(&self, member: usize, keep: &str) -> Result<(), ErrorCode>;
    /// Returns the value that each of these members holds for each write.
    fn written(
        runner: &Runner<Self>,
        members: Vec<usize>,
    ) -> impl Future<Output = BTreeMap<usize, Vec<Option<String>>>> + Send;
    /// Detects processes that ended without a fault.
    fn look_after_processes(&self) {}
}

/// Drives one run.
#[derive(Clone, Debug, derive_more::Deref)]
pub(crate) struct Runner<P>(pub(crate) P);

impl<P: Platform> Runner<P> {
    pub(crate) fn is_over(&self) -> bool {
        self.lock().is_over()
    }

    pub(crate) fn fail(&self, rule: Rule, what: String) {
        self.lock().violate(rule, what);
    }

    /// Waits until a condition holds or `most_s` seconds have passed. Returns whether the condition holds.
    pub(crate) async fn wait(&self, most_s: u64, until: impl Fn(&P::State) -> bool + Send) -> bool {
        let end = self.lock().time() + most_s * SECOND;
        loop {
            {
                let state = self.lock();
                if until(&state) {
                    return true;
                }
                if state.time() >= end || state.is_over() {
                    return false;
                }
            }
            self.sleep(LOOK).await;
        }
    }

    /// Waits for a result, but no longer than `within`.
    async fn in_time<T>(&self, within: Duration, result: impl Future<Output = T> + Send) -> Option<T> {
        tokio::select! {
            biased;
            result = result => Some(result),
            () = self.sleep(within) => None,
        }
    }

    /// Waits until that time, or until the first violation.
    async fn sleep_until(&self, time: u64) {
        while !self.is_over() {
            let left = time.saturating_sub(self.lock().time());
            if left == 0 {
                return;
            }
            self.look_after_processes();
            self.sleep(LOOK.min(Duration::from_nanos(left))).await;
        }
    }

    /// Sends a request to a member. Returns `None` if it does not answer in time.
    pub(crate) async fn request(&self, member: usize, request: Request, within: Duration) -> Option<Response> {
        self.send(member, request.into(), within).await
    }

    /// Like [`Self::request`], for any client. It notes assignments of managers (I29) and removals of members (I39).
    async fn send(&self, member: usize, request: ClientRequest, within: Duration) -> Option<Response> {
        let assignment = self.lock().assignments.on_request(&request.request);
        self.lock().note_removal(member, &request.request);
        let response = self.ask(member, request, within, GRACE).await;
        if let Some(number) = assignment {
            self.lock().assignments.on_response(number, response.as_ref());
        }
        response
    }

    /// Runs a scenario. Returns how long convergence took at the end, in nanoseconds.
    pub(crate) async fn play(&self, scenario: &Scenario, options: &Options) -> Option<u64> {
        if scenario.workload.life_cycle {
            if let Err(what) = life_cycle::play(self.clone()).await {
                self.fail(Rule::BoundedTime, what);
            }
            return None;
        }
        if let Err(why) = self.set_up(scenario).await {
            self.fail(Rule::Convergence, format!("the collective could not be set up: {why}"));
            return None;
        }
        let begin = self.lock().time();
        self.lock().begun = Some(begin);
        self.lock().histories.count_from(begin);
        self.lock().note(None, Seen::Begin);
        let faults = self.schedule(scenario.faults.clone());
        if scenario.needs_admin() {
            self.start_admin(scenario.joined());
        }
        if scenario.mesh.follows_hints {
            self.follow_hints();
        }
        self.start_load(scenario.workload, begin + scenario.workload.window_ms * MS);
        if let Some(limit_ms) = scenario.expect.progress_ms {
            self.start_progress_checks(limit_ms);
        }
        let trouble = self.lock().trouble.clone();
        if let Some(calm::Trouble::OneBmc(node)) = trouble {
            tokio::spawn(self.clone().compare_forecasts(node));
        }
        let runner = self.clone();
        let probing = options.probe.then(|| tokio::spawn(async move { runner.probe(begin).await }));
        if let Some(until_ms) = options.cut_short_at(scenario) {
            // The extra nanosecond lets a step at that very time run.
            let limit = Duration::from_nanos(until_ms * MS + 1);
            self.in_time(limit, self.play_steps(&scenario.steps, begin)).await;
            self.sleep_until(begin + until_ms * MS).await;
            self.judge_writes_on_disks();
            return None;
        }
        self.play_steps(&scenario.steps, begin).await;
        self.sleep_until(begin + scenario.length_ms() * MS).await;
        if self.is_over() {
            return None;
        }
        // In real time, a fault takes a moment to end, and an endless flap keeps the task busy.
        self.wait(WITHIN.as_secs(), |_| faults.is_finished()).await;
        let played = self.lock().time();
        self.lock().played = Some(played);
        if let Some(mut probing) = probing
            && self.in_time(Duration::from_millis(scenario.expect.converge_ms), &mut probing).await.is_none()
        {
            if !options.skips_final_checks {
                self.check_recovery_while_probing(scenario).await;
            }
            let _ = probing.await;
        }
        if options.skips_final_checks {
            self.judge_writes_on_disks();
            return None;
        }
        self.converge(scenario).await
    }

    /// Lets the first member found a collective, and the others join one after the other. If the collective was
    /// restored, with that many voters, waits until it is whole.
    ///
    /// # Errors
    /// Returns what did not happen in time.
    pub(crate) async fn assemble(&self, joined: usize, restored: Option<usize>) -> Result<(), String> {
        (0..joined).for_each(|member| self.boot(member));
        if restored.is_none() {
            for joiner in 1..joined {
                if !self.wait(60, |state| state.is_seated(0)).await {
                    return Err("the founder is not seated within 60 s".into());
                }
                self.enrol(joiner, 0).await.map_err(|why| format!("{} did not join: {why}", name(joiner)))?;
                if !self.wait(60, |state| state.is_seated(joiner)).await {
                    return Err(format!("{} is not seated 60 s after its join", name(joiner)));
                }
            }
        }
        // The founder votes until its role is changed.
        let invited_voters = self.lock().roles[1..joined].iter().filter(|role| role.votes()).count();
        let voters = restored.unwrap_or(1 + invited_voters);
        let is_settled = |state: &P::State| {
            (0..joined).all(|at| state.is_seated(at) && state.voters_at(at) == voters)
                && (restored.is_none() || state.is_linked())
        };
        let is_whole = self.wait(90, is_settled).await;
        if is_whole { Ok(()) } else { Err("not everybody has a vote, a seat and its links within 90 s".into()) }
    }

    async fn request_invitation(&self, joiner: usize, via: usize) -> Option<Response> {
        let name = MemberName::new(&name(joiner)).ok()?;
        let role = self.lock().roles[joiner];
        let invite = Request::Invite(call::Invite { name, role, ttl_ms: 3_600_000, uses: 1 });
        self.request(via, invite, WITHIN).await
    }

    /// Requests an invitation from a member, and returns its token.
    ///
    /// # Errors
    /// Returns any other answer.
    pub(crate) async fn invite(&self, joiner: usize, via: usize) -> Result<String, String> {
        match self.request_invitation(joiner, via).await {
            Some(Response::Invited(invited)) => Ok(invited.token.0.clone()),
            other => Err(format!("no invitation: {}", failure_of(other))),
        }
    }

    /// Lets a member join with a token.
    ///
    /// # Errors
    /// Returns why it did not join.
    pub(crate) async fn join(&self, joiner: usize, via: usize, token: String) -> Result<(), String> {
        self.before_data_loss(&[joiner], fates::Loss::Disks);
        P::join(self, joiner, via, token).await
    }

    /// Sends a daemon the request with which it joins.
    ///
    /// # Errors
    /// Returns why it did not join.
    pub(crate) async fn request_join(
        &self,
        joiner: usize,
        server: Option<String>,
        token: String,
    ) -> Result<(), String> {
        // A new daemon has no data yet. A simulated one may have some, which is discarded.
        let (token, wait_ms) = (TokenText(token), JOIN_WITHIN.as_millis() as u64);
        let request = Request::Join(call::Join { server, token, replace: !P::IS_REAL, wait_ms });
        match self.request(joiner, request, JOIN_WITHIN).await {
            Some(Response::Done(_)) => {
                self.lock().count("enrolled");
                Ok(())
            }
            other => Err(failure_of(other)),
        }
    }

    /// Invites a member and lets it join.
    ///
    /// # Errors
    /// Returns why it did not join.
    pub(crate) async fn enrol(&self, joiner: usize, via: usize) -> Result<(), String> {
        let token = self.invite(joiner, via).await?;
        self.join(joiner, via, token).await
    }
}

/// The optional outputs and the length of a run.
#[derive(Clone, Copy, Debug, Default)]
pub(crate) struct Options {
    /// Whether to record the log of `--story`, which has a readable line for each event.
    pub(crate) story: bool,
    /// Whether to record the trace, which contains what is visible from outside.
    pub(crate) trace: bool,
    /// Whether to probe availability once per second.
    pub(crate) probe: bool,
    /// Whether the run only serves its probes, and so needs no final checks except the fates of its writes.
    pub(crate) skips_final_checks: bool,
    /// When to stop, in true milliseconds after load and faults begin; by default after convergence.
    pub(crate) until_ms: Option<u64>,
}

impl Options {
    /// Returns the options of the second run of a seed, which measures its outages.
    pub(crate) fn only_probes() -> Self {
        Self { probe: true, skips_final_checks: true, ..Self::default() }
    }

    /// Returns when the run stops, if that is before the scenario has ended.
    pub(crate) fn cut_short_at(&self, scenario: &Scenario) -> Option<u64> {
        self.until_ms.filter(|until_ms| *until_ms <= scenario.length_ms())
    }
}
