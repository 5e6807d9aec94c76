//! Admits requests, and decides which must pass the pipeline first. `commands/dispatch.rs` then finds their handlers.

mod actions;
mod barriers;
pub(super) mod dispatch;
mod members;
pub(crate) mod pipeline;
mod remote_queries;
mod rename_member;
mod roles;
pub(crate) mod sites;
mod turns;

use std::time::Duration;

use collective_api::{Needs, ReadBarrier, Request, ServedBy, Standing, call};
use collective_planner::planning::{Resolved, Subject};
use collective_types::identity::Fingerprint;
use collective_types::roster::Change;
use collective_types::time::Instant;

use crate::calls::encoding::ActionRequest;
use crate::core::Core;
use crate::core::commands::dispatch::Execution;
use crate::event::RequestId;
use crate::membership::changes::Origin;
use crate::operations::actions::ActionInputs;

/// A request that may have to wait.
#[derive(Debug)]
pub(crate) struct Deferred {
    pub(crate) id: RequestId,
    pub(crate) request: Request,
    /// When the requester stops waiting.
    pub(crate) until: Instant,
    pub(crate) entropy: Box<[u8; 40]>,
}

impl Core {
    /// Answers a request, or starts executing it. Returns false for a query, which changes nothing.
    pub(crate) fn on_request(
        &mut self,
        id: RequestId,
        request: Request,
        within: Duration,
        entropy: Box<[u8; 40]>,
    ) -> bool {
        // The first grants under a new roster are on their way. A refusal for missing quorum would be correct but
        // useless.
        if self.leases.changing_over.is_some() {
            self.deferred.push(Deferred { id, request, until: self.cx.now.boot + within, entropy });
            return true;
        }
        if let Err(refusal) = self.view().check_allowed(&request) {
            self.cx.reply(id, refusal);
            return false;
        }
        let until = self.cx.now.boot + within;
        let resolved = match &request {
            // The user's rights must be checked after the read barrier, because they may have been revoked.
            _ if self.cx.limited(id).is_some() && request.needs() == Needs::Seat => None,
            // The manager passes the read barrier before an action changes anything.
            Request::Run(call::Run { nodes, .. }) => self.view().named_nodes(nodes).map(Resolved::Nodes),
            Request::Changing(call::Changing { nodes: Some(_) })
            | Request::Log(call::Log { nodes: Some(_), .. })
            | Request::Members(call::Members { expression: Some(_) })
            | Request::Quorum(call::Quorum { without: Some(_) }) => None,
            _ => match request.served_by() {
                ServedBy::Command(ReadBarrier::Wait | ReadBarrier::Locked(_)) => None,
                _ => Some(Resolved::Nothing),
            },
        };
        let changes_state = resolved.is_none() || matches!(request.served_by(), ServedBy::Command(_));
        match resolved {
            Some(resolved) => self.execute(Deferred { id, request, until, entropy }, resolved),
            None => self.enqueue(id, Subject::Request(request), until, entropy),
        }
        changes_state
    }

    /// Executes a request that is allowed and writes no values. `resolved` is what its noderange selects.
    fn execute(&mut self, deferred: Deferred, resolved: Resolved) {
        let Deferred { id, request, until, entropy } = deferred;
        let within = until.since(self.cx.now.boot);
        match self.dispatch(request, Execution { id, resolved, within, entropy }) {
            Ok(Some(response)) => self.cx.reply(id, response),
            Ok(None) => self.log.on_begun(&mut self.cx, id),
            Err(refusal) => self.cx.reply(id, refusal),
        }
    }

    /// Sends an order to the managers of its nodes.
    pub(super) fn begin(&mut self, id: RequestId, request: ActionRequest) {
        let Self { cx, peers, leases, data, ownership, services, actions, .. } = self;
        actions.run(cx, ActionInputs { peers, leases, data, ownership, services }, id, request);
    }

    /// Handles the requests that arrived while the first grants under a new roster were on their way.
    pub(crate) fn answer_deferred(&mut self) {
        for Deferred { id, request, until, entropy } in std::mem::take(&mut self.deferred) {
            self.on_request(id, request, until.since(self.cx.now.boot), entropy);
        }
    }

    /// Fails the deferred requests whose requesters stop waiting.
    pub(crate) fn expire_deferred(&mut self) {
        let now = self.cx.now.boot;
        for Deferred { id, .. } in self.deferred.extract_if(.., |deferred| deferred.until <= now) {
            self.cx.reply(id, pipeline::try_again("timed out waiting for the voters after a change of the members"));
        }
    }

    /// R18: takes a request whose client has left out of its queue. A change that has begun runs to its end.
    pub(crate) fn on_abandoned(&mut self, id: RequestId) {
        let was_deferred = self.deferred.extract_if(.., |deferred| deferred.id == id).count() > 0;
        if was_deferred || self.pipeline.abandon(id) || self.membership.abandon_change(&self.cx, id) {
            // Only the audit log gets this response.
            self.cx.reply(id, pipeline::try_again("the client disconnected"));
        }
        self.actions.stop_request(&mut self.cx, id);
    }

    /// Adds a second key of this member, which the daemon has generated.
    pub(crate) fn on_rotate(&mut self, id: RequestId, fingerprint: Fingerprint) {
        if !self.view().is_quorate(self.cx.now.boot) || self.leases.standing != Standing::Seated {
            let refusal = self.view().no_quorum();
            self.cx.reply(id, refusal);
            return;
        }
        let change = Change::AddFingerprint { id: self.cx.me, fingerprint };
        self.membership.want_change(&self.cx, change, Origin::Request(id, "Certificate generated successfully".into()));
    }
}
