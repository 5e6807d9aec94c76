//! The handlers of the requests that the daemon serves itself, because it has the files, the network and the processes.

use std::sync::Arc;
use std::time::Duration;

use collective_api::answers::{Capabilities, Configuration};
use collective_api::dispatch::{Take, Visitor, kind};
use collective_api::{ErrorCode, Refusal, Request, Response, Target, call, internal};
use collective_planner::lookups::streaming::Answer;
use tokio::sync::{Semaphore, oneshot};

use super::requests::with_permit;
use super::{EventLoop, LoopEvent, internal};
use crate::admin::{RequestOrigin, ServerCertificate};
use crate::handler::PendingRequest;
use crate::imports;
use crate::state::PendingJoin;

/// Limits how many large imports are read at a time. More would starve the event loop.
static IMPORT_READERS: Semaphore = Semaphore::const_new(2);
/// The size from which the document of an import waits for its turn.
const LARGE_DOCUMENT_BYTES: usize = 1 << 20;

/// A request that the daemon serves itself.
pub(super) trait Serve {
    /// Answers the client, or starts the task that will. It must not block the event loop.
    fn serve(self, daemon: &mut EventLoop, client: Client);
}

/// The sender of a request, who waits for the answer.
pub(super) struct Client {
    pub(super) by: RequestOrigin,
    pub(super) within: Duration,
    pub(super) answer: oneshot::Sender<Answer>,
}

impl Client {
    /// Sends the answer, unless the client has gone.
    pub(super) fn reply(self, answer: impl Into<Answer>) {
        let _ = self.answer.send(answer.into());
    }

    /// Returns a request whose answer goes to this client.
    fn asking(self, request: impl Into<Request>) -> PendingRequest {
        PendingRequest { request: request.into(), by: self.by, within: self.within, answer: self.answer }
    }
}

impl EventLoop {
    /// Runs the daemon's handler of a request, or else sends the request on its way to the core.
    pub(super) fn dispatch(&mut self, asked: PendingRequest) {
        let PendingRequest { request, by, within, answer } = asked;
        request.hand_to(Dispatcher { daemon: self, client: Client { by, within, answer } });
    }
}

struct Dispatcher<'a> {
    daemon: &'a mut EventLoop,
    client: Client,
}

impl Visitor for Dispatcher<'_> {
    type Output = ();
}

impl<C: Serve> Take<C, kind::Daemon> for Dispatcher<'_> {
    fn take(self, call: C) {
        call.serve(self.daemon, self.client);
    }
}

/// The kinds of requests that go to the core.
trait ForCore {}

impl ForCore for kind::Query {}
impl ForCore for kind::Write {}
impl ForCore for kind::Step {}
impl ForCore for kind::Pipeline {}
impl ForCore for kind::Lookup {}
impl ForCore for kind::Command {}

impl<C: Into<Request>, Kind: ForCore> Take<C, Kind> for Dispatcher<'_> {
    fn take(self, call: C) {
        self.daemon.prepare_for_core(self.client.asking(call));
    }
}

impl Serve for call::Configuration {
    fn serve(self, daemon: &mut EventLoop, client: Client) {
        client.reply(Response::from(Configuration::new(daemon.configuration_in_force())));
    }
}

impl Serve for call::Capabilities {
    fn serve(self, _: &mut EventLoop, client: Client) {
        client.reply(Response::from(Capabilities::CURRENT));
    }
}

impl Serve for call::Endpoint {
    fn serve(self, daemon: &mut EventLoop, client: Client) {
        let me = daemon.core.view().name().ok_or_else(|| internal("this member has no name"));
        let https = daemon.config.https.zip(daemon.machine.certificate());
        tokio::spawn(async move {
            let endpoint = async { ServerCertificate::endpoint(https, me?).await }.await;
            client.reply(endpoint.map_or_else(Response::from, Response::Endpoint));
        });
    }
}

impl Serve for call::Join {
    fn serve(self, daemon: &mut EventLoop, client: Client) {
        let until = tokio::time::Instant::now() + Duration::from_millis(self.wait_ms);
        daemon.on_join_request(
            self.server,
            &self.token.0,
            self.replace,
            PendingJoin { answer: client.answer, until, losses: Default::default() },
        );
    }
}

impl Serve for call::Gencert {
    fn serve(self, daemon: &mut EventLoop, client: Client) {
        daemon.rotate(client.answer);
    }
}

impl Serve for call::Import {
    fn serve(self, daemon: &mut EventLoop, client: Client) {
        let to_loop = daemon.to_loop.clone();
        let machine = Arc::clone(&daemon.machine);
        let stored = daemon.core.view().stored();
        let is_large = self.document.len() > LARGE_DOCUMENT_BYTES;

        // Reading a large inventory takes longer than a lease may wait.
        let work = move || {
            if client.answer.is_closed() {
                return;
            }
            match imports::read(&self, &stored, machine.as_ref()) {
                Ok(parsed) => drop(to_loop.send(LoopEvent::Asked(client.asking(parsed)))),
                Err(refusal) => client.reply(refusal),
            }
        };
        if is_large {
            tokio::spawn(with_permit(&IMPORT_READERS, work));
        } else {
            tokio::task::spawn_blocking(work);
        }
    }
}

impl Serve for call::Undo {
    fn serve(self, daemon: &mut EventLoop, mut client: Client) {
        // An undo reads the same documents as `PlanUndo`, so use the snapshot for that request.
        let target = Target::Nodes(String::new());
        let plan = call::PlanUndo { target, names: Vec::new(), change: Some(self.change.clone()) };
        let Some(mut snapshot) = daemon.core.view().snapshot_for(&plan.into(), daemon.machine.now()) else {
            // Without quorum, the core refuses it.
            return daemon.pass_on(client.asking(self));
        };
        daemon.read_history.iter().for_each(|read| snapshot.remember(read.clone()));

        // The plan reads all documents, so it is made outside the event loop. The core then gets it as an import.
        let to_loop = daemon.to_loop.clone();
        tokio::task::spawn_blocking(move || match snapshot.takeback(&self.change, self.nodes.as_deref()) {
            Ok(inventory) => {
                if let Some(requester) = &mut client.by.requester {
                    requester.set_undoes(&self.change);
                    requester.precondition = Some(Arc::new(snapshot.precondition_for(&inventory)));
                }
                let import = internal::ImportParsed { inventory: Box::new(inventory), dry_run: self.dry_run };
                drop(to_loop.send(LoopEvent::Asked(client.asking(import))));
            }
            Err(refusal) => client.reply(refusal),
        });
    }
}

impl Serve for call::Actions {
    fn serve(self, daemon: &mut EventLoop, client: Client) {
        client.reply(Response::Actions(daemon.invoker.actions()));
    }
}

impl Serve for call::Console {
    fn serve(self, daemon: &mut EventLoop, mut client: Client) {
        let Some(consoles) = daemon.invoker.consoles() else { return client.reply(no_consoles()) };
        let Self(ask) = self;
        let key = daemon.core.view().documents().values().definition_key(&ask.node);
        // It may wait for output.
        tokio::spawn(async move {
            tokio::select! {
                biased;
                response = consoles.attend(key, ask) => client.reply(response),
                () = client.answer.closed() => {}
            }
        });
    }
}

impl Serve for call::ConsoleLog {
    fn serve(self, daemon: &mut EventLoop, client: Client) {
        let Some(consoles) = daemon.invoker.consoles() else { return client.reply(no_consoles()) };
        let values = daemon.core.view().documents().values().clone();
        tokio::task::spawn_blocking(move || client.reply(consoles.log(&values, &self.node, &self.since, self.last)));
    }
}

fn no_consoles() -> Refusal {
    let hint = "list the members: collective members";
    Refusal::new(ErrorCode::NotFound, "consoles are not available on this member", hint)
}

impl Serve for call::AuditFiles {
    fn serve(self, daemon: &mut EventLoop, client: Client) {
        daemon.serve_audit_files(self.into(), client.answer);
    }
}

impl Serve for call::AuditFile {
    fn serve(self, daemon: &mut EventLoop, client: Client) {
        daemon.serve_audit_files(self.into(), client.answer);
    }
}

impl Serve for call::AuditRanges {
    fn serve(self, daemon: &mut EventLoop, client: Client) {
        daemon.serve_audit_files(self.into(), client.answer);
    }
}

impl Serve for call::RestoreAuditFile {
    fn serve(self, daemon: &mut EventLoop, client: Client) {
        daemon.serve_audit_files(self.into(), client.answer);
    }
}
