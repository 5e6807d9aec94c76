//! The released methods that each pass one kind of [`Input`] to [`Core::apply`]. A new input needs no such method.

use std::net::SocketAddr;

use collective_api::{DiscoveredMachine, Refusal, Request, Sighting, Target};
use collective_db::Requester;
use collective_protocols::key_mismatch::KeyMismatch;
use collective_types::invite_token::InviteToken;
use collective_types::name::NodeName;
use collective_types::time::{Now, WallTime};

use crate::core::{Core, Input, JoinPermit, Output};
use crate::event::{Effect, Event};
use crate::life_cycle::SeedIntent;

impl Core {
    /// Applies an event to the state. Call [`Self::end_batch`] before and after it, unless it [may share a
    /// batch](crate::view::CoreView::may_share_batch).
    pub fn take_in(&mut self, event: Event, now: Now) {
        self.apply(Input::Event(event), now);
    }

    /// Records before a batch ends whether other events are queued. Slow work is then deferred until they are handled.
    pub fn others_wait(&mut self, do_wait: bool) {
        self.apply(Input::Backlog(do_wait), self.cx.now);
    }

    #[doc(hidden)]
    pub fn set_seed_intent(&mut self, seeds: SeedIntent) {
        self.apply(Input::SeedIntent(seeds), self.cx.now);
    }

    #[doc(hidden)]
    pub fn set_key_mismatches(&mut self, mismatches: Vec<KeyMismatch>) {
        self.apply(Input::KeyMismatches(mismatches), self.cx.now);
    }

    #[doc(hidden)]
    pub fn begin_join(&mut self, token: &InviteToken, replace: bool) -> Result<Option<JoinPermit>, Refusal> {
        match self.apply(Input::BeginJoin { token: Box::new(token.clone()), replace }, self.cx.now) {
            Output::Join(permit) => permit,
            other => unreachable!("a join was answered with {other:?}"),
        }
    }

    #[doc(hidden)]
    pub fn abort_join(&mut self) {
        self.apply(Input::JoinFailed, self.cx.now);
    }

    #[doc(hidden)]
    pub fn on_restore_proof(&mut self, frame: &[u8], exporter: &[u8; 32], from: SocketAddr, now: Now) -> bool {
        let input = Input::RestoreProof { frame: frame.to_vec(), exporter: *exporter, from };
        matches!(self.apply(input, now), Output::Superseded)
    }

    #[doc(hidden)]
    pub fn note_restored(&mut self, at: WallTime) {
        self.apply(Input::Restored(at), self.cx.now);
    }

    #[doc(hidden)]
    pub fn wind_down_jobs(&mut self) -> bool {
        matches!(self.apply(Input::WindDownJobs, self.cx.now), Output::StepsUnfinished)
    }

    /// Logs a request that reads secrets and returns the resulting effects; none for other requests. `by` names the
    /// requester.
    pub fn log_reveal(&mut self, request: &Request, by: &str, now: Now) -> Vec<Effect> {
        self.apply_and_flush(Input::LogReveal { request: Box::new(request.clone()), by: by.to_owned() }, now)
    }

    /// Records that a user asks for secrets, and returns the resulting effects; none for other requests.
    ///
    /// A noderange that is more than a few names is recorded as typed. [`Self::note_reveal_of`] takes its nodes.
    pub fn note_reveal(&mut self, request: &Request, by: Option<&Requester>, now: Now) -> Vec<Effect> {
        let nodes = match request {
            Request::Reveal { target: Target::Nodes(nodes), .. } => self.view().named_nodes(nodes),
            _ => None,
        };
        self.note_reveal_of(nodes.unwrap_or_default(), request, by, now)
    }

    /// Like [`Self::note_reveal`], with the nodes that the request selects.
    pub fn note_reveal_of(
        &mut self,
        nodes: Vec<NodeName>,
        request: &Request,
        by: Option<&Requester>,
        now: Now,
    ) -> Vec<Effect> {
        let Some(by) = by else { return Vec::new() };
        self.apply_and_flush(Input::AuditReveal { request: Box::new(request.clone()), nodes, by: by.clone() }, now)
    }

    /// Sets the machines that all members have discovered. Users cannot give their own nodes those that match other
    /// nodes.
    pub fn set_discovered(&mut self, machines: Vec<DiscoveredMachine>) {
        self.apply(Input::Discovered(machines), self.cx.now);
    }

    /// Logs the first sighting of a machine and returns the resulting effects.
    pub fn log_sighting(&mut self, sighting: &Sighting, now: Now) -> Vec<Effect> {
        self.apply_and_flush(Input::Sighted(Box::new(sighting.clone())), now)
    }
}
