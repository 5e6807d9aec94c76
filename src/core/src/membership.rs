//! The membership component of the core: which members are admitted, which of them vote, and which keys they have.
//!
//! It also selects the leader, which only does housekeeping; safety does not depend on it.

pub(crate) mod changes;
pub(crate) mod invitations;
pub(crate) mod joining;
mod replacement;
pub(crate) mod restore_proof;
mod rotation;
pub(crate) mod sites;
pub(crate) mod timing;
pub(crate) mod voters;

use std::collections::{BTreeMap, VecDeque};

use collective_api::{EventKind, Standing};
use collective_protocols::epoch::{Acceptor, Proposer};
use collective_protocols::invite::{Invite, Invites};
use collective_types::identity::{Fingerprint, InviteId, MemberId};
use collective_types::name::MemberName;
use collective_types::roster::{Change, SitePhase, Version};
use collective_types::time::Instant;

use crate::context::{About, Context};
use crate::data::Data;
use crate::event::{Intent, JoinId};
use crate::leases::Leases;
use crate::membership::changes::{Origin, PendingChange, Renaming};
use crate::membership::joining::Joining;
use crate::membership::voters::Voters;
use crate::peers::Peers;

/// The pending roster changes, and the joins, votes and key rotations that cause them.
#[derive(Debug)]
pub(crate) struct Membership {
    // The next epoch.
    pub(crate) acceptor: Acceptor,
    pub(crate) proposer: Proposer,
    /// The sequence of the newest safety-critical save, which may not be durable yet.
    pub(crate) sequence: u64,
    pub(crate) pending_changes: VecDeque<PendingChange>,
    /// A roster that was accepted here but not decided, and when to complete it.
    pub(crate) left_open: Option<(Version, Instant)>,
    /// The version of a roster that is being stored.
    pub(crate) adopting: Option<Version>,
    /// The renamings that administrators requested here.
    pub(crate) renamings: Vec<Renaming>,

    // Votes.
    pub(crate) leader: Option<MemberName>,
    pub(crate) voter_set: Voters,

    // This member's keys.
    /// The key in use.
    pub(crate) fingerprint: Fingerprint,
    /// The first roster with this member's second key, while that key is not in use. Members with an older roster may
    /// not know the key.
    pub(crate) second_key_since: Option<Version>,
    /// The newest incarnation saved for the next run. It only matters while it is higher than that of this run.
    pub(crate) next_run: u64,
    /// The roster for which the restore proof was last checked, and when to check again, as its write may fail.
    proof_check: Option<(Version, Instant)>,

    // Admission.
    pub(crate) invites: Invites,
    /// The invitations as they were last saved.
    pub(crate) saved_invites: BTreeMap<InviteId, Invite>,
    pub(crate) joins: BTreeMap<JoinId, Joining>,
    /// When each member joined, for members that were added during this run.
    pub(crate) newcomers: BTreeMap<MemberId, Instant>,
}

impl Membership {
    pub(crate) fn new(
        (acceptor, proposer, sequence): (Acceptor, Proposer, u64),
        fingerprint: Fingerprint,
        intent: Intent,
        invites: Invites,
    ) -> Self {
        Self {
            acceptor,
            proposer,
            sequence,
            pending_changes: VecDeque::new(),
            left_open: None,
            adopting: None,
            renamings: Vec::new(),
            leader: None,
            voter_set: Voters::new(intent),
            fingerprint,
            second_key_since: None,
            next_run: 0,
            proof_check: None,
            saved_invites: invites.list().into_iter().map(|invite| (invite.id, invite.clone())).collect(),
            invites,
            joins: BTreeMap::new(),
            newcomers: BTreeMap::new(),
        }
    }

    /// The leader is the lowest-named live voter in a quorate view; nothing depends on it for safety.
    pub(crate) fn update_leader(&mut self, cx: &mut Context, peers: &Peers, leases: &Leases) {
        let leader = if leases.standing == Standing::Isolated { None } else { leases.lowest_live_voter(cx, peers) };
        if leader != self.leader.as_ref() {
            let leader = leader.cloned();
            if let Some(name) = &leader {
                cx.log(EventKind::LeaderChanged, About::member(name.clone()), format!("{name} is now the leader"));
            }
            self.leader = leader;
        }
    }

    /// Does the housekeeping: the leader gives and takes votes and completes a change of the timing, and each member
    /// finishes its own key rotation, its return to its site and the joint phase of that.
    pub(crate) fn housekeep(&mut self, cx: &mut Context, peers: &mut Peers, leases: &Leases, data: &mut Data) {
        if leases.standing != Standing::Seated || self.is_changing() || cx.stopping.is_some() {
            return;
        }
        // A member stays seated while the roster changes. Quorum shows that a majority has the new roster. Without it,
        // the members that must learn of this member's new key might not recognise it.
        if !leases.is_quorate(cx, cx.now.boot) {
            return;
        }

        self.write_intent(cx, data);
        if self.proof_check.is_none_or(|(version, again)| version != cx.roster.version || again <= cx.now.boot) {
            self.proof_check = Some((cx.roster.version, cx.now.boot + cx.roster.timing.lease()));
            restore_proof::publish(cx, data);
        }

        sites::end_return(cx, data);
        // A return is derived from the site's members, which a roster that is being stored may change.
        let own_return = if self.is_adopting(cx) { None } else { sites::own_return(cx, peers, leases, data) };

        // Each epoch has one change, so at most one of the following is begun.
        if let Some(change) = sites::completion(cx, leases).or(own_return) {
            self.want_change(cx, change, Origin::Housekeeping);
            return self.update_changes(cx, peers, leases, data);
        }
        if self.rotate_identity(cx, peers) {
            return;
        }
        if self.leader == cx.name && timing::may_drop_former(cx, leases) {
            self.want_change(cx, Change::DropFormerTiming, Origin::Housekeeping);
            self.update_changes(cx, peers, leases, data);
        } else {
            self.update_voters(cx, peers, leases, data);
        }
    }

    /// Returns whether the roster is in a transition, which ends as soon as the members and the time allow.
    pub(crate) fn awaits_housekeeping(&self, cx: &Context) -> bool {
        let has_second_key = cx.roster.member(cx.me).is_some_and(|me| me.fingerprints.len() > 1);
        let has_changing_site = cx.roster.sites().iter().any(|site| site.phase != SitePhase::Active);
        has_second_key || has_changing_site || (cx.roster.former_timing().is_some() && self.leader == cx.name)
    }

    /// Returns when the next learner may be ready.
    pub(crate) fn housekeeping_due(&self, cx: &Context, leases: &Leases) -> Option<Instant> {
        if leases.standing != Standing::Seated || self.leader != cx.name || self.is_changing() {
            return None;
        }
        let ready = cx.roster.learners().iter().filter_map(|id| leases.ready_at(cx, *id));
        ready.min().map(|at| at.max(self.next_voter_check()))
    }
}
