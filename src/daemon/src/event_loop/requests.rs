//! Dispatches API requests in the event loop: the daemon runs expensive queries off the loop, and passes most other
//! requests to the core. The rest are in `own_requests.rs`.

use std::sync::Arc;
use std::time::Duration;

use collective_api::operation::{Operation, POWER_ACTION};
use collective_api::{
    ActionResult, Done, ErrorCode, JobAction, JobSpec, LIST_ACTIONS, Ran, Refusal, Request, Response, call, internal,
};
use collective_core::event::{Event, Invocation, InvocationId, MachineTrouble, RequestId, Work};
use collective_planner::lookups::streaming::Answer;
use collective_planner::planning::PlanTask;
use collective_types::name::NodeName;
use collective_types::time::{Instant, millis};
use tokio::sync::{Semaphore, oneshot};

use super::run_as_job::runs_as_job;
use super::{EventLoop, LoopEvent, internal};
use crate::actions::check_script;
use crate::file_scan::Found;
use crate::handler::PendingRequest;
use crate::machine::random;
use crate::memory;
use crate::passwords;

/// The length of the pieces in which an answer goes to another member.
const PIECE_CHARS: usize = 16 << 10;
/// How long to wait before retrying a query that arrived during a roster change.
const ASK_AGAIN: Duration = Duration::from_millis(20);
/// Lets one large query run at a time, because each takes much memory and a processor.
static LARGE_QUERY: Semaphore = Semaphore::const_new(1);
/// Limits how many noderanges are resolved at a time. Any user can send one that takes long.
static RESOLVERS: Semaphore = Semaphore::const_new(4);
/// Limits how many dry runs of imports are planned at a time. More would starve the event loop, or take the place of
/// the resolvers that actions need.
static IMPORT_PLANNERS: Semaphore = Semaphore::const_new(2);

/// Runs work that resolves a noderange on another thread.
pub(super) async fn in_background(work: impl FnOnce() + Send + 'static) {
    with_permit(&RESOLVERS, work).await;
}

pub(super) async fn with_permit(permits: &Semaphore, work: impl FnOnce() + Send + 'static) {
    let _permit = permits.acquire().await;
    let _ = tokio::task::spawn_blocking(work).await;
}

/// Encodes an answer for another member.
fn in_pieces(answer: Answer) -> Vec<String> {
    let letters: Vec<char> = answer.whole().to_json().unwrap_or_default().chars().collect();
    letters.chunks(PIECE_CHARS).map(|piece| piece.iter().collect()).collect()
}

impl EventLoop {
    pub(super) fn on_request(&mut self, mut asked: PendingRequest) {
        // A query that is addressed to this member itself needs no remote call.
        if let Request::At(call::At { member, call: question }) = &asked.request
            && question.is_about_member()
            && self.core.view().is_called(member)
        {
            asked.request = (**question).clone();
        }

        let asked = self.refresh_for(asked);
        if let Some(asked) = self.try_answer_query(asked) {
            self.dispatch(asked);
        }
    }

    /// Updates what this host contributes to the answer to a request.
    fn refresh_for(&mut self, mut asked: PendingRequest) -> PendingRequest {
        if matches!(asked.request, Request::Status | Request::Members { .. } | Request::Actions) {
            self.note_machine_trouble();
            self.note_routes();
        }
        // Whether these found a collective depends on the token file as it is now.
        if matches!(asked.request, Request::Init { .. } | Request::Invite { .. }) && self.follows_seeds() {
            self.read_seed_token();
            self.note_machine_trouble();
        }
        if matches!(asked.request, Request::BootVersion) {
            self.boot_polls.note(self.machine.now().boot);
        }
        if matches!(asked.request, Request::Status) {
            asked.answer = self.address_check.attach(self.core.view(), asked.answer);
        }
        if matches!(asked.request, Request::Log { .. }) {
            self.hide_expired_audit_records();
        }
        asked
    }

    /// Does what needs the host before the core gets a request: hashing, checks of scripts, and preflight checks.
    pub(super) fn prepare_for_core(&mut self, asked: PendingRequest) {
        let PendingRequest { request, by, within, answer } = asked;
        match request {
            request if passwords::are_clear_in(&request) => {
                let (to_loop, machine, stored) =
                    (self.to_loop.clone(), Arc::clone(&self.machine), self.core.view().stored());
                // Hashing takes long, and so does comparing the hashes of many nodes.
                tokio::task::spawn_blocking(move || match passwords::hash_in(request, &stored, machine.as_ref()) {
                    Ok(request) => drop(to_loop.send(LoopEvent::Asked(PendingRequest { request, by, within, answer }))),
                    Err(_) => drop(answer.send(internal("the system's random number generator failed").into())),
                });
            }
            request if matches!(request.previewed(), Request::ShareAction { .. } | Request::ShareHook { .. }) => {
                match self.check_shared(&request) {
                    Some(response) => drop(answer.send(response.into())),
                    None => self.pass_on(PendingRequest { request, by, within, answer }),
                }
            }
            request if self.needs_preflight(&request) => {
                self.begin_preflight(PendingRequest { request, by, within, answer });
            }
            request if matches!(request.previewed(), Request::SubmitJob { .. }) => {
                self.on_checked(PendingRequest { request, by, within, answer });
            }
            Request::Run(call::Run { nodes, action, .. }) if nodes.is_empty() && action == LIST_ACTIONS => {
                self.list_actions(answer);
            }
            Request::Run(call::Run { ref nodes, ref action, ref arguments, anyway, ref part_of, number })
                if runs_as_job(Operation::from_call(action, arguments), part_of.is_some() || number.is_some()) =>
            {
                let run = Some(JobAction { action: action.clone(), arguments: arguments.clone() });
                let spec = JobSpec { nodes: nodes.clone(), run, anyway, ..JobSpec::default() };
                self.run_as_job(spec, PendingRequest { request, by, within, answer });
            }
            Request::Run(call::Run { ref nodes, ref action, ref arguments, .. }) => {
                let copy = self.core.view().own_copy_without_quorum();
                match copy.and_then(|copy| Some((self.invoker.look(action, arguments)?, copy))) {
                    Some((look, copy)) => look.begin(copy, nodes.clone(), within, answer),
                    None => self.pass_on(PendingRequest { request, by, within, answer }),
                }
            }
            Request::RunSoFar(call::RunSoFar { number, after })
                if let Some(run) = self.paced_runs.find(number, &by) =>
            {
                tokio::task::spawn_blocking(move || drop(answer.send(Response::RunSoFar(run.so_far(after)).into())));
            }
            request => self.pass_on(PendingRequest { request, by, within, answer }),
        }
    }

    /// Passes a request to the core that needs no further preflight checks.
    pub(super) fn on_checked(&mut self, asked: PendingRequest) {
        let request = self.describe_job(asked.request);
        self.pass_on(PendingRequest { request, ..asked });
    }

    /// Adds what this member knows about the actions of a job to its submission, or to the preview of that.
    fn describe_job(&mut self, request: Request) -> Request {
        match (request, self.core.view().name()) {
            (Request::Preview(call::Preview { question }), _) => {
                Request::Preview(call::Preview { question: Box::new(self.describe_job(*question)) })
            }
            (Request::SubmitJob(call::SubmitJob { job, idempotency_key }), Some(me)) => {
                // The core compares this member's files with those of the others.
                self.note_machine_trouble();
                let power = Some(JobAction::new(POWER_ACTION, &[]));
                let calls = [&job.before, &job.run, &job.check, &job.after, &power].into_iter().flatten();
                let actions = calls.filter_map(|call| self.invoker.describe(&me, call)).collect();
                Request::from(internal::SubmitDescribedJob { job, idempotency_key, actions })
            }
            (request, _) => request,
        }
    }

    /// Checks the text of a shared action or hook. Returns the response, unless the core has to store or preview it.
    fn check_shared(&self, request: &Request) -> Option<Response> {
        let (checked, hint) = match request.previewed() {
            Request::ShareAction(call::ShareAction { action, definition: Some(text), .. }) => (
                self.invoker.check(action, text),
                "an action is a TOML file that names a command or contains a script: collective help actions",
            ),
            Request::ShareHook(call::ShareHook { hook, script: Some(text) }) => {
                (check_script(hook, text), "nothing was changed; correct the script and try again")
            }
            _ => return None,
        };
        match (checked, request) {
            (Err(reason), _) => Some(Refusal::new(ErrorCode::BadData, reason, hint).into()),
            (Ok(()), Request::ShareAction(call::ShareAction { action, dry_run: true, .. })) => {
                let message = format!("the definition of {action} is valid");
                Some(Response::Done(Done { message, dry_run: true, ..Done::default() }))
            }
            (Ok(()), _) => None,
        }
    }

    /// Answers another member's query about this one. The response is sent in chunks, like the output of an action.
    pub(super) fn answer_member(&mut self, id: InvocationId, node: NodeName, question: Request, until: Instant) {
        let (asked, answered) = PendingRequest::internal(question, until.since(self.machine.now().boot));
        let _ = self.to_loop.send(LoopEvent::Asked(asked));
        let to_loop = self.to_loop.clone();
        let has_threads = self.machine.has_threads();
        tokio::spawn(async move {
            let output = match answered.await {
                Ok(answer) if has_threads => {
                    tokio::task::spawn_blocking(|| in_pieces(answer)).await.unwrap_or_default()
                }
                Ok(answer) => in_pieces(answer),
                Err(_) => Vec::new(),
            };
            let result = ActionResult { status: Some(0), output, ..ActionResult::new(node, None) };
            let _ = to_loop.send(LoopEvent::InvocationDone(id, result));
        });
    }

    /// Passes a request to the core.
    pub(super) fn pass_on(&mut self, asked: PendingRequest) {
        let PendingRequest { request, by, mut within, answer } = asked;
        // R18: a request must not begin after its client has given up, and perhaps retried it on another member.
        if answer.is_closed() {
            return;
        }
        if let Some(arrived) = by.arrived
            && request.is_write()
        {
            within = within.saturating_sub(self.machine.now().boot.since(arrived));
            if within.is_zero() {
                let message = "timed out before the command began; nothing was done";
                return drop(answer.send(Refusal::new(ErrorCode::TimedOut, message, "increase --timeout").into()));
            }
        }
        self.last_request = self.last_request.next();
        let id = self.last_request;
        let answer = self.watch_client(id, &request, answer);
        let Ok(entropy) = random(self.machine.as_ref()) else {
            let _ = answer.send(internal("the system's random number generator failed").into());
            return;
        };
        self.replies.insert(id, answer);
        let requester = by.requester;
        self.handle(Event::Request { id, request, requester, within_ms: millis(within), entropy: Box::new(entropy) });
    }

    /// Plans a command, outside the loop unless that is quick.
    pub(super) fn plan(&self, id: RequestId, task: PlanTask) {
        let (to_loop, holds_lock) = (self.to_loop.clone(), task.holds_lock());
        let permits = if task.is_bulk() { &IMPORT_PLANNERS } else { &RESOLVERS };
        let runs_here = task.is_quick() || !self.machine.has_threads();
        let work = move || {
            if let Some(plan) = task.run_within(memory::allowance()) {
                let _ = to_loop.send(LoopEvent::Happened(Event::Planned { id, plan }));
            }
        };
        if runs_here {
            work();
        } else if holds_lock {
            // The whole collective waits for the holder of a lock.
            tokio::task::spawn_blocking(work);
        } else {
            tokio::spawn(with_permit(permits, work));
        }
    }

    /// Serves a request once this member has passed the read barrier.
    pub(super) fn catch_up_first(&mut self, asked: PendingRequest) {
        let (catch_up, answered) = PendingRequest::internal(Request::from(internal::CatchUp), asked.within);
        self.pass_on(catch_up);
        let to_loop = self.to_loop.clone();
        tokio::spawn(async move {
            match answered.await.map(Answer::whole) {
                Ok(Response::Done(_)) => drop(to_loop.send(LoopEvent::CaughtUp(asked))),
                Ok(refusal) => drop(asked.answer.send(refusal.into())),
                Err(_) => {}
            }
        });
    }

    /// Answers a query about nodes and groups, and returns any other request unhandled. Large queries run outside the
    /// event loop, so that they do not delay leases.
    fn try_answer_query(&self, asked: PendingRequest) -> Option<PendingRequest> {
        let now = self.machine.now();
        if self.core.view().must_wait_for_grants(&asked.request) {
            let to_loop = self.to_loop.clone();
            tokio::spawn(async move {
                tokio::time::sleep(ASK_AGAIN).await;
                let _ = to_loop
                    .send(LoopEvent::Asked(PendingRequest { within: asked.within.saturating_sub(ASK_AGAIN), ..asked }));
            });
            return None;
        }
        let Some(mut snapshot) = self.core.view().snapshot_for(&asked.request, now) else { return Some(asked) };
        self.read_history.iter().for_each(|read| snapshot.remember(read.clone()));
        let PendingRequest { request, answer, .. } = asked;
        if snapshot.is_quick(&request) {
            let _ = answer.send(snapshot.answer(&request).into());
            return None;
        }
        tokio::spawn(async move {
            let _permit = LARGE_QUERY.acquire().await;
            if !answer.is_closed() {
                let answered = tokio::task::spawn_blocking(move || snapshot.answer_in_parts(&request)).await;
                let _ = answer
                    .send(answered.unwrap_or_else(|_| internal("internal error while handling the request").into()));
            }
        });
        None
    }

    /// Reports the problems of this host to the core, if they have changed.
    fn note_machine_trouble(&mut self) {
        let (missing_address, not_joined) = (self.machine.missing_address(), self.auto_join.trouble.clone());
        let Found { files, set_aside, history_mb, lost_history } = self.machine.found();
        self.note_losses(lost_history);
        let setup = self.local_setup();
        let trouble = MachineTrouble { missing_address, not_joined, set_aside, history_mb, files, setup };
        if trouble != self.trouble {
            self.trouble = trouble.clone();
            self.handle(Event::Machine { trouble });
        }
    }

    /// Answers with the actions of this member itself.
    fn list_actions(&mut self, answer: oneshot::Sender<Answer>) {
        let Some(me) = self.core.view().name() else {
            let _ = answer.send(internal("this member has no name").into());
            return;
        };
        let invocation = Invocation::of_member(&me, Work::ListActions);
        let done =
            |result| drop(answer.send(Response::Ran(Ran { schema: Default::default(), results: vec![result] }).into()));
        self.invoker.run(InvocationId::default(), invocation, me, self.machine.now().boot, Box::new(done));
    }
}
