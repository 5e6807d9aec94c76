//! The scenario runner, which drives a run through its phases: bootstrap, joins, load and faults, recovery,
//! convergence.
//!
//! All simulation levels share this code. A [`Platform`] runs the members and observes them.

pub(crate) mod actions;
mod admin;
mod backup;
mod clients;
mod consistency;
mod deployments;
mod faults;
pub(crate) mod jobs;
mod joins;
mod load;
mod manager_agreement;
pub(crate) mod probes;
mod rollouts;
pub(crate) mod run;
pub(crate) mod services;
mod steps;
pub(crate) mod view;
mod watch;
#[cfg(test)]
mod what_if;

use std::collections::BTreeMap;
use std::sync::MutexGuard;
use std::time::Duration;

use collective_api::{ErrorCode, Request, Response, TokenText};
use collective_types::name::MemberName;
use collective_types::roster::Role;
use tokio::task::JoinHandle;

use crate::check::Rule;
use crate::client_request::ClientRequest;
use crate::fault::{MS, SECOND, standstill};
use crate::host::Death;
use crate::member::name;
use crate::outcome::Outcome;
use crate::scenario::Scenario;
use crate::trace::Seen;
use run::Convergence;
pub(crate) use view::View;

/// How long a request may take.
pub(crate) const WITHIN: Duration = Duration::from_secs(5);
/// How much longer to wait for an answer.
const GRACE: Duration = Duration::from_secs(1);
/// How long a joiner may take to receive the data.
pub(crate) const JOIN_WITHIN: Duration = Duration::from_secs(60);
/// How many seconds may pass before a quiet moment, when members were invited again until the end.
const QUIET_WITHIN_S: u64 = 60;
/// How often a condition is checked.
pub(crate) const LOOK: Duration = Duration::from_millis(50);

/// Runs the members, and applies faults to their machines.
pub(crate) trait Platform: Clone + Send + Sync + 'static {
    type State: View;
    /// Whether the run is in real time, where events happen and are observed slightly late.
    const IS_REAL: bool = false;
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
    /// Ends the process of a member because of a fault, whose number decides about its random values.
    fn crash(&self, member: usize, death: Death, _number: u64) {
        self.die(member, death);
    }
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
    /// Recovers the collective with the members in `keep`, using the shipped code (R11). The process must not be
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
        self.ask(member, request.into(), within, GRACE).await
    }

    /// Runs a scenario. Returns how long convergence took at the end, in nanoseconds.
    pub(crate) async fn play(&self, scenario: &Scenario, until_ms: Option<u64>) -> Option<u64> {
        let prepare = async {
            self.assemble(scenario.joined(), scenario.mesh.restored).await?;
            self.define_nodes(scenario).await?;
            self.define_groups(scenario).await
        };
        if let Err(what) = prepare.await {
            self.fail(Rule::Convergence, what);
            return None;
        }
        let begin = self.lock().time();
        self.lock().begun = Some(begin);
        self.lock().note(None, Seen::Begin);
        let window_ms = until_ms.map_or(scenario.workload.window_ms, |until| until.min(scenario.workload.window_ms));
        let faults = self.schedule(scenario.faults.clone());
        let end = begin + window_ms * MS;
        if scenario.needs_admin() {
            self.start_admin(scenario.joined());
        }
        self.start_load(scenario.workload, end);
        let (runner, members, is_probed) = (self.clone(), scenario.joined(), self.lock().is_probed);
        let probing = is_probed.then(|| tokio::spawn(async move { runner.probe(members, begin, end).await }));
        for step in scenario.steps.iter().filter(|step| step.at_ms <= window_ms) {
            self.sleep_until(begin + step.at_ms * MS).await;
            if self.is_over() {
                return None;
            }
            if let Err(what) = self.take_step(step).await {
                self.fail(Rule::BoundedTime, format!("not so in time: {what}"));
            }
        }
        self.sleep_until(end).await;
        if until_ms.is_some_and(|until| until <= scenario.workload.window_ms) {
            return None;
        }
        if let Some(probing) = probing {
            let _ = probing.await;
        }
        self.check_jobs().await;
        self.await_rollouts().await;
        self.converge(scenario.expect.converge_ms, faults).await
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
        let voters = restored.unwrap_or(joined);
        let is_settled = |state: &P::State| {
            (0..joined).all(|at| state.is_seated(at) && state.voters_at(at) == voters)
                && (restored.is_none() || state.is_linked())
        };
        let is_whole = self.wait(90, is_settled).await;
        if is_whole { Ok(()) } else { Err("not everybody has a vote, a seat and its links within 90 s".into()) }
    }

    /// Requests an invitation from a member, and returns its token.
    ///
    /// # Errors
    /// Returns any other answer.
    pub(crate) async fn invite(&self, joiner: usize, via: usize) -> Result<String, String> {
        let name = MemberName::new(&name(joiner)).map_err(|error| error.to_string())?;
        let invite = Request::Invite { name, role: Role::Voter, ttl_ms: 3_600_000, uses: 1 };
        match self.request(via, invite, WITHIN).await {
            Some(Response::Invited(invited)) => Ok(invited.token.0.clone()),
            other => Err(format!("no invitation: {other:?}")),
        }
    }

    /// Lets a member join with a token.
    ///
    /// # Errors
    /// Returns why it did not join.
    pub(crate) async fn join(&self, joiner: usize, via: usize, token: String) -> Result<(), String> {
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
        let request = Request::Join { server, token, replace: !P::IS_REAL, wait_ms };
        match self.request(joiner, request, JOIN_WITHIN).await {
            Some(Response::Done(_)) => {
                self.lock().count("enrolled");
                Ok(())
            }
            Some(Response::Error(refused)) => Err(refused.error.message),
            other => Err(format!("{other:?}")),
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

    /// Defines the nodes of a run, each with its candidates.
    pub(crate) async fn define_nodes(&self, scenario: &Scenario) -> Result<(), String> {
        let members = scenario.joined();
        self.lock().nodes = scenario.nodes().collect();
        for (number, define) in scenario.definitions().into_iter().enumerate() {
            // After each promotion of a member, the write lock waits for one quiet time (R7).
            match self.request(number % members, define, WITHIN * 3).await {
                Some(response) if Outcome::of(&response) == Outcome::Done => {}
                other => return Err(format!("definition {number} of nodes failed: {other:?}")),
            }
        }
        for site in &scenario.mesh.sites {
            let mut response = None;
            // The roster of the previous site can interrupt the write lock.
            for _ in 0..2 {
                response = self.request(0, site.request(), P::DECIDED_WITHIN * 2).await;
                if response.as_ref().map(Outcome::of) != Some(Outcome::Refused(ErrorCode::TryAgain)) {
                    break;
                }
            }
            if response.as_ref().map(Outcome::of) != Some(Outcome::Done) {
                return Err(format!("a site was not added: {response:?}"));
            }
        }
        let managed =
            |state: &P::State| state.nodes.iter().all(|(node, _)| (0..members).any(|member| state.acts(member, node)));
        if self.wait(20, managed).await { Ok(()) } else { Err("not every node is managed within 20 s".into()) }
    }

    /// The last phase: all members without a permanent fault must hold equal data, have quorum, and manage all nodes.
    async fn converge(&self, within_ms: u64, faults: JoinHandle<()>) -> Option<u64> {
        if P::IS_REAL && !self.is_over() {
            // The last fault may end together with the load, and takes some time to do so.
            let _ = faults.await;
        }
        let (healed, core) = {
            let mut state = self.lock();
            state.note(None, Seen::Calm);
            (state.time(), state.healthy())
        };
        let end = healed + within_ms * MS;
        let (mut equal, mut why) = (Convergence::default(), None);
        while self.lock().time() < end && !self.is_over() {
            self.sleep(Duration::from_millis(250)).await;
            self.look_after_processes();
            let state = self.lock();
            why = state.unconverged(&core);
            if equal.has_lasted(why.is_none(), state.time()) {
                break;
            }
        }
        if self.is_over() {
            return None;
        }
        let Some(since) = equal.since else {
            let why = why.unwrap_or_else(|| "nothing is left".into());
            self.post_mortem(&core).await;
            self.fail(Rule::Convergence, format!("{} s after the last fault: {why}", within_ms / 1_000));
            return None;
        };
        self.lock().note(None, Seen::Converged);
        self.check_writes(&core).await;
        self.check_truth(healed).await;
        self.check_histories(&core).await;
        Some(since - healed)
    }

    /// Asks all members who manages each node and why, and for their status, if a story is printed.
    async fn post_mortem(&self, core: &[usize]) {
        if !self.lock().has_story {
            return;
        }
        for member in core {
            for request in [Request::Managers { nodes: None, why: true }, Request::Status] {
                let response = self.request(*member, request, WITHIN).await;
                self.lock().tell(|| format!("{} says {response:?}", name(*member)));
            }
        }
    }

    /// I7: waits for a quiet moment after `since`, at which all members tell who manages the nodes.
    async fn check_truth(&self, since: u64) {
        // In real time, cores are not observed.
        if !P::IS_REAL && self.lock().active.is_quiet() {
            self.wait(QUIET_WITHIN_S, |state| state.quiet.true_at > Some(since)).await;
        }
    }

    /// The final check of writes: acknowledged ones must be present, refused ones must not.
    async fn check_writes(&self, core: &[usize]) {
        let late = {
            let state = self.lock();
            (0..state.members()).map(|member| standstill(&state.faults, member)).max().unwrap_or(0)
        };
        let most = WITHIN + GRACE + Duration::from_nanos(late);
        self.wait(most.as_secs() + 1, |state| state.unanswered == 0).await;
        // A removed member keeps its data, but receives no updates.
        let members = core.iter().copied().filter(|at| !self.lock().is_removed(*at)).collect();
        let written = P::written(self, members).await;
        let mut state = self.lock();
        for (at, values) in written {
            for (write, found) in state.writes.clone().into_iter().zip(values) {
                if let Some((rule, what)) = write.judge(&state.rewrites, at, found.as_deref()) {
                    state.violate(rule, what);
                }
            }
        }
    }
}

/// The optional outputs and the length of a run.
#[derive(Clone, Copy, Debug, Default)]
pub(crate) struct Options {
    /// Whether to record the story, a readable line for each event.
    pub(crate) story: bool,
    /// Whether to record the trace, which contains what is visible from outside.
    pub(crate) trace: bool,
    /// Whether to try each second what users can do.
    pub(crate) probe: bool,
    /// When to stop, in true milliseconds after load and faults begin; by default after convergence.
    pub(crate) until_ms: Option<u64>,
}
