//! Authorizes requests of users who are not administrators before they are processed, and filters their responses.

use collective_api::{Named, Needs, Person, Request, Response, Right, Standing, Target, call};
use collective_core::core::Input;
use collective_nodes::attributes::assigned_name;
use collective_nodes::identity;
use collective_planner::lookups::streaming::Answer;
use collective_planner::rights::read_filter::ReadFilter;
use collective_types::name::NodeName;
use tokio::sync::oneshot;

use super::discovery::Gatherer;
use super::requests::in_background;
use super::{EventLoop, LoopEvent};
use crate::handler::PendingRequest;

impl EventLoop {
    /// Handles a request from a client.
    ///
    /// A right may have been revoked and a secret replaced, so such requests pass the read barrier first (R14). So does
    /// an undo, whose last change may be one that this member has not received.
    pub(super) fn on_asked(&mut self, asked: PendingRequest) {
        let request = &asked.request;
        let needs_rights = limited(&asked)
            .is_some_and(|person| !request.is_read_only() && !self.core.view().is_plain_write(person, request));
        // A partitioned site passes the barrier with its own quorum.
        let works_at_site = request.works_at_site() && self.core.view().is_autonomous(self.machine.now().boot);
        let is_isolated = self.core.view().standing() == Standing::Isolated && !works_at_site;
        // Administrators can read the local copy from the disk anyway. Other users keep their last known read access.
        let may_be_stale = match (needs_rights, request.needs()) {
            (false, needs) => needs == Needs::Nothing || is_isolated,
            (true, _) => is_isolated && request.accepts_stale_rights(),
        };
        let is_undo = matches!(request, Request::PlanUndo { .. } | Request::Undo { .. });
        // The core checks the rights for such a command again, behind its own barrier.
        if needs_rights && request.lock().is_some() && !request.is_bulk() && !is_undo && !may_be_stale {
            return self.check_rights_early(asked);
        }
        match (needs_rights || request.reads_secrets() || is_undo, may_be_stale) {
            (true, false) => self.catch_up_first(asked),
            (true, true) => self.check_rights(asked),
            (false, _) => self.on_authorized(asked, Vec::new()),
        }
    }

    /// Authorizes a request against the local copy of the rights. A denied one is checked again after the read barrier,
    /// which may deliver a new grant.
    fn check_rights_early(&self, asked: PendingRequest) {
        let (stored, to_loop) = (self.core.view().stored(), self.to_loop.clone());
        let gatherer = self.gatherer_for(&asked);
        let check = move || {
            let is_allowed = limited(&asked).is_none_or(|person| stored.check_rights(person, &asked.request).is_ok());
            let _ = to_loop.send(if is_allowed {
                LoopEvent::Authorized(asked, Vec::new())
            } else {
                LoopEvent::Denied(asked)
            });
        };
        tokio::spawn(after_gathering(gatherer, check));
    }

    /// Returns what collects the discovered machines, if the review of a request needs them.
    fn gatherer_for(&self, asked: &PendingRequest) -> Option<Gatherer> {
        let is_limited = limited(asked).is_some_and(|person| !self.core.view().has_right(person, &Right::Edit));
        (may_identify_machines(&asked.request) && is_limited).then(|| self.gatherer())
    }

    /// Checks the rights of a request outside the event loop, because its noderange may take long to resolve.
    pub(super) fn check_rights(&self, asked: PendingRequest) {
        let (stored, to_loop) = (self.core.view().stored(), self.to_loop.clone());
        let gatherer = self.gatherer_for(&asked);
        let check = move || {
            if let Some(person) = limited(&asked)
                && let Err(refusal) = stored.check_rights(person, &asked.request)
            {
                tracing::info!(user = person.user, request = asked.request.kind(), "request denied: missing right");
                return drop(asked.answer.send(refusal.into()));
            }
            let nodes = match &asked.request {
                Request::Reveal(call::Reveal { target: Target::Nodes(nodes), .. }) => {
                    stored.nodes(nodes).unwrap_or_default()
                }
                _ => Vec::new(),
            };
            let _ = to_loop.send(LoopEvent::Authorized(asked, nodes));
        };
        tokio::spawn(after_gathering(gatherer, check));
    }

    /// Serves a request that is allowed. `nodes` are those whose secrets it reads.
    pub(super) fn on_authorized(&mut self, mut asked: PendingRequest, nodes: Vec<NodeName>) {
        if asked.request.reads_secrets() {
            let uid = asked.by.peer.uid;
            let user = || asked.by.requester.as_ref().map_or_else(|| "somebody".to_owned(), |by| by.user.clone());
            let by = uid.map_or_else(user, |uid| format!("the user with the id {uid}"));
            let request = Box::new(asked.request.clone());
            self.handle_input(Input::LogReveal { request: request.clone(), by });
            if let Some(by) = asked.by.requester.clone() {
                self.handle_input(Input::AuditReveal { request, nodes, by });
            }
        }
        if let Some(filter) = limited(&asked).and_then(|person| self.core.view().read_filter(person, &asked.request)) {
            asked = self.filtered(filter, asked);
        }
        match asked.request {
            Request::Gencert(call::Gencert { rotate: false }) => drop(asked.answer.send(self.keeps_its_key().into())),
            Request::SetAttributes { .. } => self.batching.hold(asked),
            _ => self.on_request(asked),
        }
    }

    /// Returns the same request, with its response passing through a filter outside the event loop.
    fn filtered(&self, filter: ReadFilter, asked: PendingRequest) -> PendingRequest {
        let PendingRequest { request, by, within, answer } = asked;
        let (reply, replied) = oneshot::channel::<Answer>();
        let (to_loop, origin) = (self.to_loop.clone(), by.clone());
        tokio::spawn(async move {
            let Ok(unfiltered) = replied.await else { return };
            let Ok(response) = tokio::task::spawn_blocking(|| unfiltered.whole()).await else { return };
            for request in filter.preconditions(&response) {
                let (reply, replied) = oneshot::channel();
                let dry_run = PendingRequest { request, by: origin.clone(), within, answer: reply };
                let _ = to_loop.send(LoopEvent::Asked(dry_run));
                match replied.await.map(Answer::whole) {
                    Ok(Response::Done(_)) => {}
                    Ok(refusal) => return drop(answer.send(refusal.into())),
                    Err(_) => return,
                }
            }
            if let Ok(filtered) = tokio::task::spawn_blocking(move || filter.apply(response)).await {
                let _ = answer.send(filtered.into());
            }
        });
        PendingRequest { request, by, within, answer: reply }
    }
}

async fn after_gathering(gatherer: Option<Gatherer>, check: impl FnOnce() + Send + 'static) {
    if let Some(gatherer) = gatherer {
        gatherer.update_core().await;
    }
    in_background(check).await;
}

/// Returns the user who sent a request; `None` for an administrator.
fn limited(asked: &PendingRequest) -> Option<&Person> {
    asked.by.requester.as_ref()?.limited.as_deref()
}

/// Returns whether a request may set the hardware identity of a node, so that its review needs the latest sightings.
/// Other writes are reviewed against those that were collected last.
fn may_identify_machines(request: &Request) -> bool {
    request.is_bulk()
        || matches!(request.named(), Named::Machines(_))
        || request.assignments().iter().any(|text| identity::is_identifying(assigned_name(text)))
}
