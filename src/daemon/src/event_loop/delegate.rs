//! Sends requests to the event loop on behalf of a client whose request takes several of them.

#[cfg(test)]
mod tests;

use std::time::Duration;

use collective_api::call::Call;
use collective_api::{ErrorCode, Refusal, Request, Response, internal};
use tokio::sync::{mpsc, oneshot};
use tokio::time::{Instant, timeout};

use super::{EventLoop, LoopEvent, internal};
use crate::admin::RequestOrigin;
use crate::handler::PendingRequest;

/// Acts with the identity, the rights and the deadline of a client.
pub(super) struct Delegate {
    to_loop: mpsc::UnboundedSender<LoopEvent>,
    by: RequestOrigin,
    within: Duration,
    /// When the client stops waiting.
    pub(super) deadline: Instant,
}

impl EventLoop {
    pub(super) fn delegate_for(&self, by: &RequestOrigin, within: Duration) -> Delegate {
        let waited = by.arrived.map_or(Duration::ZERO, |arrived| self.machine.now().boot.since(arrived));
        let deadline = Instant::now() + within.saturating_sub(waited);
        Delegate { to_loop: self.to_loop.clone(), by: by.clone(), within, deadline }
    }
}

impl Delegate {
    /// Sends a request as if the client had sent it, so that it is authorized and its response is filtered.
    pub(super) async fn send(&self, request: Request) -> Response {
        self.enter_at(LoopEvent::Received, request).await
    }

    /// Like [`Self::send`], for a typed call.
    pub(super) async fn call<C: Call>(&self, call: C) -> Result<C::Output, Refusal> {
        C::parse(self.send(call.into()).await)
    }

    /// Returns how long the client still waits.
    pub(super) fn time_left(&self) -> Duration {
        self.deadline.saturating_duration_since(Instant::now())
    }

    /// Returns a delegate whose requests may take this long.
    pub(super) fn within(&self, within: Duration) -> Self {
        Self { to_loop: self.to_loop.clone(), by: self.by.clone(), within, ..*self }
    }

    /// Waits for a time, but no longer than the client does, or the daemon runs.
    pub(super) async fn pause(&self, time: Duration) {
        let time = time.min(self.time_left());
        // Even the shortest timer takes a millisecond, which adds up over the batches that remain after the deadline.
        if !time.is_zero() {
            let _ = timeout(time, self.to_loop.closed()).await;
        }
    }

    /// Passes the client's own request, which is authorized already, or its dry run to the core.
    pub(super) async fn pass_to_core(&self, request: Request) -> Response {
        self.enter_at(LoopEvent::Checked, request).await
    }

    /// Waits until this member has every acknowledged write. That needs no right.
    pub(super) async fn pass_read_barrier(&self) -> Response {
        let daemon = Self { to_loop: self.to_loop.clone(), by: RequestOrigin::default(), ..*self };
        daemon.pass_to_core(Request::from(internal::CatchUp)).await
    }

    async fn enter_at(&self, stage: fn(PendingRequest) -> LoopEvent, request: Request) -> Response {
        let has_effect = (request.is_write() && !request.is_dry_run()) || request.as_run().is_some();
        let (answer, answered) = oneshot::channel();
        let _ = self.to_loop.send(stage(PendingRequest { request, by: self.by.clone(), within: self.within, answer }));
        let Ok(answer) = answered.await else {
            // A write may be stored and sent already, and an action may run on other members.
            let code = if has_effect { ErrorCode::Indeterminate } else { ErrorCode::Unreachable };
            return Refusal::new(code, "the daemon stopped before it answered", "check on another member").into();
        };
        // This task shares its thread with the loop, and a large answer is computed as it is read.
        let response = tokio::task::spawn_blocking(|| answer.whole()).await;
        response.unwrap_or_else(|_| internal("internal error while handling the request").into())
    }
}
