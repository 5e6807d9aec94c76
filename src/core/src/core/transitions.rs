//! The transitions of the [life cycle](crate::life_cycle) that do not follow from a roster.

use std::net::SocketAddr;
use std::time::Duration;

use collective_api::{Done, Refusal, Request, Response, call};
use collective_protocols::record::Record;
use collective_protocols::restore_proof;
use collective_types::invite_token::InviteToken;
use collective_types::safeguards::RESTORED_STOPS;

use crate::context::AfterSave;
use crate::context::Dirty;
use crate::core::Core;
use crate::event::RequestId;
use crate::life_cycle::{Milestone, SeedIntent, Stage};
use crate::queries::stage::JoinPermit;

impl Core {
    /// Sets what the seeds and the token file ask for at this moment.
    pub(super) fn on_seed_intent(&mut self, seeds: SeedIntent) {
        self.cx.life.seeds = seeds;
        self.cx.life.is_waiting = self.view().must_wait_to_join();
        self.batch.mark_all_dirty();
    }

    /// Begins a join, and refuses writes until it ends. Returns `None` if another join or a write has to end first.
    ///
    /// # Errors
    /// When this member may not join in its stage, or not without `replace`. Nothing was changed.
    pub(super) fn on_begin_join(&mut self, token: &InviteToken, replace: bool) -> Result<Option<JoinPermit>, Refusal> {
        if self.cx.life.is_joining {
            return Ok(None);
        }
        let permit = self.view().check_join(token, replace)?;
        // A write in progress is not visible to that check yet, but may still be acknowledged.
        let is_writing = !self.pipeline.is_empty()
            || self.data.writes.are_waiting()
            || self.cx.out.saves.values().flatten().any(|after| matches!(after, AfterSave::Invited(..)));
        // A server that is being admitted would lose its only voter.
        let is_admitting = self.membership.is_changing() || self.membership.is_adopting(&self.cx);
        if self.cx.roster.len() == 1 && (is_admitting || (is_writing && !replace)) {
            return Ok(None);
        }
        self.cx.life.is_joining = true;
        Ok(Some(permit))
    }

    /// R21: stops this member permanently if a frame proves that it was restored. Returns whether it did.
    pub(super) fn stop_if_restored(&mut self, frame: &[u8], exporter: &[u8; 32], from: SocketAddr) -> bool {
        // Any other member needs the votes of others, which detect its old disk (R9).
        if !self.cx.is_sole_voter() || self.cx.removed.is_some() {
            return false;
        }
        let Some(key) = &self.cx.life.proof_key else { return false };
        if !RESTORED_STOPS.forbids(restore_proof::verify(key, &self.cx.roster, frame, exporter)) {
            return false;
        }
        let notice = format!(
            "this server was restored from an old copy of its disk, and has stopped because its collective continues \
             at {from}; its data stays readable with --stale; to rejoin, run `collective invite {}` on a member and \
             `collective join --replace` here",
            self.cx.name_of(self.cx.me)
        );
        self.cx.life.milestone = Milestone::Superseded;
        self.cx.save(vec![Record::Removed(notice.clone())], Vec::new());
        self.lock(notice);
        self.batch.mark_all_dirty();
        true
    }

    /// Makes a new server the first of a collective if the request is `init` or `invite`, unless it has a token for
    /// another one. Returns whether that answers the request.
    pub(super) fn found_on_request(&mut self, id: RequestId, request: &Request, within: Duration) -> bool {
        if !matches!(request, Request::Init { .. } | Request::Invite { .. }) {
            return false;
        }

        // Only a new server that would otherwise join through its seeds has a decision to make.
        let life = &self.cx.life;
        let is_undecided = life.milestone == Milestone::Created && life.seeds != SeedIntent::Join && !life.is_joining;
        // Seeds may be configured after `init`, which therefore only decides for a server that has them.
        let has_seeds = life.is_waiting || self.machine.not_joined.is_some();
        if !is_undecided || !has_seeds || !self.view().has_always_been_alone() {
            return false;
        }
        let was_waiting = self.view().stage() == Stage::Waiting;
        // Whoever invites on a reinstalled server means its former collective, so only `init` starts a separate one.
        if was_waiting && matches!(request, Request::Invite { .. }) && self.view().is_taken_for_a_member() {
            return false;
        }

        self.cx.life.milestone = Milestone::Founded;
        self.cx.life.is_waiting = false;
        // The invitation needs the quorum that the server has from now on.
        for effect in self.finish(Dirty::All) {
            self.cx.out.push(effect);
        }

        // The decision is saved in both cases. An invitation is then served as usual, while `init` is answered here.
        let Request::Init(call::Init { name, .. }) = request else {
            self.cx.save(Vec::new(), Vec::new());
            return false;
        };
        let mut response = self.view().initialised(name.as_ref());
        if was_waiting && let Response::Done(Done { message, .. }) = &mut response {
            *message = format!("{} is now the first member of a new collective", self.cx.name_of(self.cx.me));
        }
        self.cx.save(Vec::new(), vec![AfterSave::Reply(id, Box::new(response), self.cx.now.boot + within)]);
        true
    }
}
