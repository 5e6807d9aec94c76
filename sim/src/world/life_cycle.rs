//! Passes the inputs of the life cycle to the cores, as the daemon does: seeds, joins, failed handshakes and restore
//! proofs (R21).

use std::time::Duration;

use collective_api::{Done, ErrorCode, Refusal, Response};
use collective_core::core::{Input, JoinPermit, Output};
use collective_core::life_cycle::SeedIntent;
use collective_protocols::key_mismatch::{Direction, KeyMismatch, RejectedKey};
use collective_types::invite_token::InviteToken;

use super::{Cores, World};
use crate::mix::Purpose;
use crate::runner::{LOOK, Platform as _, View as _};

/// How often a server reads its token file.
const READ_EVERY: Duration = Duration::from_secs(1);

impl World {
    /// Reports a member's failed handshakes to its core, and presents the restore proofs that it then asks for.
    pub(super) fn probe_for_restored_members(&mut self, at: usize) {
        let mismatches: Vec<_> = (0..self.hosts.len()).filter_map(|other| self.key_mismatch(at, other)).collect();
        if mismatches != self.hosts[at].mismatches {
            self.hosts[at].mismatches.clone_from(&mismatches);
            self.apply(at, Input::KeyMismatches(mismatches));
        }
        let Some(core) = &self.hosts[at].core else { return };
        for probe in core.view().restore_probes() {
            let Some(to) = self.hosts.iter().position(|host| host.address == probe.address) else { continue };
            if self.passes_both(at, to) {
                let exporter = self.mix.bytes(Purpose::Exporter, self.queued);
                let proof =
                    Input::RestoreProof { frame: probe.frame(&exporter), exporter, from: self.hosts[at].address };
                if matches!(self.apply(to, proof), Output::Superseded) {
                    self.count("superseded");
                }
            }
        }
    }

    /// Returns how a handshake fails if a member dials a host at which it expects another member.
    fn key_mismatch(&self, at: usize, other: usize) -> Option<KeyMismatch> {
        if at == other
            || self.network.link(at, other).is_some()
            || !self.is_awake(other)
            || !self.passes_both(at, other)
        {
            return None;
        }
        let server = &self.hosts[other];
        let expected = &self.hosts[at].core.as_ref()?.view().roster().by_name(&server.name)?.fingerprints;
        let rejected = if !expected.contains(&server.fingerprint) {
            RejectedKey::Theirs
        } else if !server.peers.contains(&self.hosts[at].fingerprint) {
            RejectedKey::Ours
        } else {
            return None;
        };
        Some(KeyMismatch { address: server.address, direction: Direction::Outgoing(*expected.first()?), rejected })
    }

    /// Reads the token file of a server that still follows its seeds. Returns the token if it is one to join with.
    fn read_seed_token(&mut self, at: usize) -> Option<InviteToken> {
        let token = self.hosts[at].token.clone()?;
        let view = self.hosts[at].core.as_ref()?.view();
        if !view.follows_seeds() {
            return None;
        }
        let intent = if view.knows_token(&token) { SeedIntent::Stay } else { SeedIntent::Join };
        self.apply(at, Input::SeedIntent(intent));
        (intent == SeedIntent::Join).then_some(token)
    }
}

impl Cores {
    /// Tries to join with the token file, until the present process of a server ends.
    pub(super) async fn join_through_seeds(self, at: usize) {
        let life = self.lock().life(at);
        while self.lock().life(at) == life {
            let token = self.lock().read_seed_token(at);
            if let Some(token) = token {
                self.join_if_permitted(at, &token, false).await;
            }
            self.sleep(READ_EVERY).await;
        }
    }

    /// Lets a running server join through its inviter, if its stage allows that.
    pub(super) async fn join_if_permitted(&self, at: usize, token: &InviteToken, replace: bool) -> Option<Response> {
        let permit = loop {
            let output = self.lock().apply(at, Input::BeginJoin { token: Box::new(token.clone()), replace });
            match output {
                Output::Join(Ok(Some(permit))) => break permit,
                Output::Join(Ok(None)) => self.sleep(LOOK).await,
                Output::Join(Err(refusal)) => return Some(refusal.into()),
                _ => return None,
            }
        };
        Some(match self.join_inviter(at, token, &permit).await {
            Ok(()) => Response::Done(Done::default()),
            Err(refusal) => {
                self.lock().apply(at, Input::JoinFailed);
                refusal.into()
            }
        })
    }

    async fn join_inviter(&self, at: usize, token: &InviteToken, permit: &JoinPermit) -> Result<(), Refusal> {
        let failed = |why: String| Refusal::new(ErrorCode::Unreachable, why, "");
        let via = self.lock().host_of(token.inviter).ok_or_else(|| failed("the inviter is gone".to_owned()))?;
        let cluster = self.lock().watched[via].roster.as_ref().map(|roster| roster.cluster);
        permit.check(cluster.ok_or_else(|| failed("the inviter is down".to_owned()))?)?;
        self.shake_hands(at, via, token).await.map_err(failed)
    }
}
