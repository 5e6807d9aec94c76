//! Derives a member's stage in its [life cycle](crate::life_cycle), and decides whether it may join a collective.

use collective_api::{Completeness, ErrorCode, Needs, Note, Notes, Refusal, Standing};
use collective_db::Entity;
use collective_db::internal_keys::INVITE_PREFIX;
use collective_protocols::restore_proof::RestoreProbe;
use collective_types::count::count;
use collective_types::identity::ClusterId;
use collective_types::invite_token::InviteToken;

use crate::life_cycle::{JoinRule, Milestone, SeedIntent, Stage};
use crate::membership::invitations;
use crate::membership::restore_proof;
use crate::view::CoreView;

/// The permission to join. A token does not name its collective, so one condition is left for the handshake.
#[derive(Clone, Debug, Default)]
pub struct JoinPermit {
    /// The only collective that may be joined, and the refusal for any other.
    limit: Option<(ClusterId, Refusal)>,
}

impl JoinPermit {
    /// Checks that this collective may be joined.
    ///
    /// # Errors
    /// When that would discard data which the collective does not have.
    pub fn check(&self, cluster: ClusterId) -> Result<(), Refusal> {
        match &self.limit {
            Some((own, refusal)) if *own != cluster => Err(refusal.clone()),
            _ => Ok(()),
        }
    }
}

impl CoreView<'_> {
    /// Returns this member's stage. One that is out of service keeps its stage until a join has succeeded.
    pub fn stage(&self) -> Stage {
        let life = &self.cx.life;
        if life.milestone == Milestone::Superseded {
            Stage::Superseded
        } else if self.cx.removed.is_some() {
            Stage::Removed
        } else if life.is_waiting {
            Stage::Waiting
        } else if life.is_joining {
            Stage::Joining
        } else if self.cx.roster.len() == 1 {
            Stage::Standalone
        } else if self.has_old_disk() {
            Stage::OldDisk
        } else {
            match self.leases.standing {
                Standing::Isolated => Stage::Isolated,
                Standing::Rejoining => Stage::Syncing,
                Standing::Seated => Stage::Active,
            }
        }
    }

    /// Returns whether this member's copy of the database is complete. That follows from its stored state, and needs no
    /// quorum.
    pub fn completeness(&self) -> Completeness {
        match self.stage() {
            Stage::Superseded | Stage::Removed => Completeness::Retired,
            Stage::Waiting | Stage::Joining => Completeness::Incomplete,
            _ if self.cx.life.awaits_first_sync || self.is_refilling() => Completeness::Incomplete,
            _ => Completeness::Complete,
        }
    }

    /// Returns the milestone, which the driver stores with the first save after it has changed.
    pub fn milestone(&self) -> Milestone {
        self.cx.life.milestone
    }

    /// Returns whether the configured seeds and token concern this server: it has never had a peer, or has lost its
    /// membership.
    pub fn follows_seeds(&self) -> bool {
        self.cx.removed.is_some() || self.has_always_been_alone()
    }

    /// Returns whether a token was created in this member's collective while it was a member. It never joins
    /// automatically with such a token, because a reusable one would undo its removal.
    pub fn knows_token(&self, token: &InviteToken) -> bool {
        token.inviter == self.membership.fingerprint
            || self.has_invitation(token.id)
            || self.cx.roster.uses(token.id) > 0
            || self.data.documents.get(&Entity::Settings, &format!("{INVITE_PREFIX}{}", token.id)).is_some()
    }

    /// Returns the proofs to present to servers that may be restored members (R21).
    pub fn restore_probes(&self) -> Vec<RestoreProbe> {
        restore_proof::probes(self.cx, self.peers, self.data.documents.values())
    }

    /// Returns the names of the invitations that became invalid with the member that had this one's name (R8).
    pub fn invitations_of_predecessor(&self) -> Vec<String> {
        invitations::of_predecessor(self.cx, self.data)
    }

    pub(crate) fn has_always_been_alone(&self) -> bool {
        self.cx.roster.len() == 1 && self.cx.roster.removed_ids().next().is_none()
    }

    /// Returns whether this server has to wait for its collective. One that has data of its own keeps serving it.
    pub(crate) fn must_wait_to_join(&self) -> bool {
        let is_to_join = match self.cx.life.seeds {
            SeedIntent::Stay => false,
            SeedIntent::Found => self.cx.life.milestone == Milestone::Created && self.is_taken_for_a_member(),
            SeedIntent::AwaitToken => self.cx.life.milestone == Milestone::Created,
            SeedIntent::Join => true,
        };
        is_to_join && self.has_always_been_alone() && self.user_data().is_none()
    }

    /// Refuses a request that the stage rules out. In the other stages, quorum decides.
    pub(crate) fn check_stage(&self, needs: Needs) -> Result<(), Refusal> {
        match (self.stage(), needs) {
            (Stage::Waiting, Needs::Quorum | Needs::Seat) => {
                let message = "this server is waiting to join the collective of its seeds";
                Err(Refusal::new(ErrorCode::TryAgain, message, self.waiting_hint()))
            }
            // The join would discard the write.
            (Stage::Joining, Needs::Seat) => Err(join_in_progress()),
            _ => Ok(()),
        }
    }

    pub(crate) fn waiting_hint(&self) -> &'static str {
        if self.cx.life.seeds == SeedIntent::Join {
            "to join with another token or address: collective join MEMBER -i TOKEN; to create a new collective \
             instead, delete the token file, then: collective init"
        } else if self.is_taken_for_a_member() {
            "a collective expects a member at this address, so invite this server there, then: collective join -i \
             TOKEN; only to start a separate collective: collective init"
        } else {
            "put an invitation into the token file, or run: collective join -i TOKEN; if this is the first server of a \
             new collective: collective init"
        }
    }

    /// Checks whether this member may give up its database and join with a token.
    pub(crate) fn check_join(&self, token: &InviteToken, replace: bool) -> Result<JoinPermit, Refusal> {
        let stage = self.stage();
        // The member would admit itself and then give up its identity, which may have the only vote.
        let is_own = token.inviter == self.membership.fingerprint
            || (stage == Stage::Standalone && self.has_invitation(token.id));
        if is_own && matches!(stage, Stage::Standalone | Stage::Syncing | Stage::Active) {
            let message = "this member created the invitation, so it cannot use it";
            return Err(Refusal::new(ErrorCode::Exists, message, "run this command on the server that is to join"));
        }
        match stage.join_rule() {
            JoinRule::Busy => Err(join_in_progress()),
            JoinRule::LeaveFirst => {
                let hint = "if it has joined already, nothing is left to do: collective status; only to join another \
                    collective, leave first: collective leave";
                Err(Refusal::new(ErrorCode::Exists, "this member already belongs to a collective", hint))
            }
            _ if replace => Ok(JoinPermit::default()),
            JoinRule::NeedsReplace => {
                let mut message = "this member already belongs to a collective, in which it has no quorum".to_owned();
                message.extend(self.unmerged_changes().map(|changes| format!("; joining would discard {changes}")));
                let hint = "if the other members have lost their data: collective recover --help; only if they still \
                    have it, add --replace; the old database is kept in the state directory";
                Err(Refusal::new(ErrorCode::Exists, message, hint))
            }
            JoinRule::ProtectData => self.check_empty().map(|()| JoinPermit::default()),
            // Its site has acknowledged writes during a partition, which the collective never received.
            JoinRule::MayReturn if let Some(changes) = self.unmerged_changes() => {
                let message = format!("joining would discard {changes}");
                let hint = "save them with `collective node export --stale`, then run join with --replace";
                Err(Refusal::new(ErrorCode::NeedsForce, message, hint))
            }
            JoinRule::MayReturn => {
                Ok(JoinPermit { limit: self.check_empty().err().map(|refusal| (self.cx.roster.cluster, refusal)) })
            }
        }
    }

    /// Returns what this member gives up when it joins a collective.
    pub fn losses_of_join(&self, cluster: ClusterId) -> Notes {
        let mut losses = Vec::from_iter(self.unmerged_changes().map(|changes| format!("discarded {changes}")));
        // Its own collective has everything else.
        if cluster != self.cx.roster.cluster {
            losses.extend(self.user_data().map(|data| format!("discarded what was stored on this server: {data}")));
            let others = self.cx.roster.members().filter(|member| member.id != self.cx.me);
            let others: Vec<_> = others.map(|member| member.name.as_str()).collect();
            if !others.is_empty() {
                losses.push(format!("gave up the former collective with {}", others.join(", ")));
            }
        }
        losses.into_iter().map(Note::caution).collect()
    }

    /// Describes the changes that this member's site has acknowledged alone; none if the collective has them all.
    fn unmerged_changes(&self) -> Option<String> {
        let waiting = self.data.waiting_changes(self.cx) as usize;
        (waiting > 0)
            .then(|| format!("{} of this member's site that the collective does not have", count(waiting, "change")))
    }

    fn check_empty(&self) -> Result<(), Refusal> {
        let Some(data) = self.user_data() else { return Ok(()) };
        let message = format!("joining would replace what is stored on this server: {data}");
        let hint = "run join with --replace; the old database is kept in the state directory";
        Err(Refusal::new(ErrorCode::NeedsForce, message, hint))
    }
}

fn join_in_progress() -> Refusal {
    let message = "this server is joining a collective, which will replace its data";
    Refusal::new(ErrorCode::TryAgain, message, "wait for the result: collective wait --quorum")
}
