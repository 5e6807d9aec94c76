//! The admitting side of the join handshake: verifies a joining server's invitation and proposes it as a member.
//!
//! The roster change that adds the member also counts the use of its invitation.

use std::net::SocketAddr;
use std::time::Duration;

use collective_api::{Refusal, Standing, Wait};
use collective_planner::sites::lost::SiteReturn;
use collective_protocols::invite::{
    self, ADDRESSES_MAX, Invite, JoinAnswer, JoinHello, JoinProof, JoinRefusal, Transcript,
};
use collective_protocols::message::{WIRE_MAX, WIRE_MIN};
use collective_types::identity::{Fingerprint, InviteId, MemberId};
use collective_types::name::MemberName;
use collective_types::release;
use collective_types::roster::{Change, Role, Roster, RosterError, SitePhase};
use collective_types::time::Instant;

use crate::context::Context;
use crate::data::Data;
use crate::data::writes::OnConfirmed;
use crate::event::{Effect, JoinId};
use crate::leases::Leases;
use crate::membership::changes::Origin;
use crate::membership::{Membership, replacement};
use crate::peers::Peers;

/// How long a joiner may take from its hello to its proof.
const PROVE_WITHIN: Duration = Duration::from_secs(10);
/// How long the epochs that add a proven joiner may take.
const ENTER_WITHIN: Duration = Duration::from_secs(60);
/// How long a majority may take to store what a joiner inherits.
const INHERIT_WITHIN: Duration = Duration::from_secs(5);
/// How long an admitted member that was not heard from yet counts as live: it may be about to start.
const SETTLES_IN: Duration = Duration::from_secs(5);

/// A joiner that was not added yet.
#[derive(Debug)]
pub(crate) struct Joining {
    invite: InviteId,
    /// The requested name.
    name: MemberName,
    /// The name in its token, if the joiner sends it.
    invited: Option<MemberName>,
    role: Role,
    /// The proven invitation, once the proof was accepted.
    proven: Option<Proven>,
    /// The roster changes that admit it, until they are queued.
    changes: Vec<(Change, Origin)>,
    /// The member that it replaces, while that has to be taken out of its site.
    lost_in_site: Option<MemberId>,
    /// Whether a majority has stored what it inherits.
    has_inherited: bool,
    until: Instant,
}

/// The connection on which a joiner proves that it holds an invitation.
#[derive(Clone, Copy, Debug)]
pub(crate) struct JoinConnection {
    /// The key that the joiner presented.
    pub(crate) peer: Fingerprint,
    /// The value that binds the proof to this connection. Both ends derive it from their TLS session.
    pub(crate) exporter: [u8; 32],
    /// The address from which the joiner connected.
    pub(crate) address: SocketAddr,
}

/// A joiner with a proven invitation.
#[derive(Clone, Debug)]
struct Proven {
    invite: Invite,
    /// The key that the joiner presented.
    key: Fingerprint,
    /// Its addresses, the best first.
    addresses: Vec<SocketAddr>,
}

/// The outcome of the epoch that would add a joiner.
#[derive(Debug)]
pub(crate) enum JoinOutcome {
    Decided(Box<Roster>),
    Impossible(RosterError),
    Late,
}

impl Membership {
    /// Answers a joiner's first message with a challenge, or with a refusal.
    pub(crate) fn on_join_hello(&mut self, cx: &mut Context, id: JoinId, hello: JoinHello) {
        let answer = match hello.wire(WIRE_MIN..=WIRE_MAX) {
            Ok(wire) => self.invites.challenge(&hello, wire, cx.roster.cluster, self.fingerprint),
            Err(refusal) => refusal.into(),
        };
        if let JoinAnswer::Challenge { role, .. } = answer {
            let until = cx.now.boot + PROVE_WITHIN;
            self.joins.insert(
                id,
                Joining {
                    invite: hello.id,
                    name: hello.name,
                    invited: hello.invited,
                    role,
                    proven: None,
                    changes: Vec::new(),
                    lost_in_site: None,
                    has_inherited: false,
                    until,
                },
            );
        }
        cx.out.push(Effect::AnswerJoin { id, answer: Box::new(answer) });
    }

    /// Checks a proof. Returns whether the joiner is to be added; otherwise it has been answered.
    pub(crate) fn on_join_proof(
        &mut self,
        cx: &mut Context,
        peers: &Peers,
        leases: &Leases,
        id: JoinId,
        proof: JoinProof,
        from: JoinConnection,
    ) -> bool {
        let JoinConnection { peer, exporter, address } = from;
        let Some(joining) = self.joins.get(&id).filter(|joining| joining.proven.is_none()) else { return false };

        // The proof covers this connection and both keys, so it cannot be replayed or relayed.
        let transcript = Transcript {
            cluster: cx.roster.cluster,
            invite: joining.invite,
            name: joining.name.clone(),
            role: joining.role,
            exporter,
            server: self.fingerprint,
            joiner: peer,
        };
        let checked = self.invites.check(&transcript, &proof.proof, joining.invited.as_ref(), cx.now.wall).cloned();
        // The answer does not wait for this save, because the delay would reveal that the invitation exists.
        self.save_invites(cx, Vec::new());

        // A joiner that missed its welcome asks again, possibly with an invitation that is used up by now.
        if matches!(checked, Ok(_) | Err(JoinRefusal::Used))
            && let Some(member) = invite::enrolled(&cx.roster, transcript.invite, peer)
        {
            let roster = cx.roster.clone();
            self.welcome_to(cx, peers, id, member, &roster);
            return false;
        }

        let invite = match checked {
            Ok(invite) => invite,
            Err(refusal) => {
                self.refuse_join(cx, id, refusal);
                return false;
            }
        };
        if let Some(message) = release::incompatibility(transcript.name.as_str(), &proof.software) {
            self.refuse_join_with(cx, id, JoinRefusal::Version, message);
            return false;
        }
        // A member that is itself joining a collective is about to discard its roster, so it admits nobody.
        if leases.standing != Standing::Seated || cx.life.is_joining {
            self.refuse_join(cx, id, JoinRefusal::NoQuorum);
            return false;
        }

        // The address from which the joiner has connected is known to work, and so comes first.
        if let Some(joining) = self.joins.get_mut(&id) {
            let addresses = std::iter::once(address).chain(proof.addresses).collect();
            joining.proven = Some(Proven { invite, key: peer, addresses });
            joining.until = cx.now.boot + ENTER_WITHIN;
        }
        true
    }

    /// Queues the change that adds a joiner with a proven invitation, unless its name is taken.
    pub(crate) fn add_joiner(
        &mut self,
        cx: &mut Context,
        peers: &mut Peers,
        leases: &Leases,
        data: &mut Data,
        id: JoinId,
    ) {
        let Some(joining) = self.joins.get(&id) else { return };
        let Some(Proven { mut invite, key, addresses }) = joining.proven.clone() else { return };

        // The name must be free, or belong to a member that this invitation may replace.
        let name = invite.name_for(&cx.roster, &joining.name, joining.invited.as_ref());
        if let Some(namesake) = cx.roster.namesake(&name) {
            self.refuse_join_with(cx, id, JoinRefusal::Exists, self.name_in_use_message(&namesake.name));
            return;
        }
        let present = cx.roster.by_name(&name).map(|member| member.id);
        if let Some(present) = present {
            if !replacement::is_replaceable(cx, peers, leases, present) || !invite.may_replace() {
                self.refuse_join_with(cx, id, JoinRefusal::Exists, self.name_in_use_message(&name));
                return;
            }
            if self.is_starting(cx, present) {
                let message = format!("{name} has only just joined; try again in {} s", SETTLES_IN.as_secs());
                self.refuse_join_with(cx, id, JoinRefusal::Busy, message);
                return;
            }
            if let Err(refusal) = replacement::site_without(cx, peers, leases, present) {
                return self.refuse_for_site(cx, id, &refusal);
            }
        }

        // A replacement inherits the role, the settings and the site of its predecessor.
        let values = data.documents.values();
        // The role may have changed since the invitation, and one from release 0.6 never has it.
        if let Some(replaced) = cx.roster.by_name(&name) {
            invite.role = replacement::role(values, replaced, invite.role);
        }
        let change = invite.change(&cx.roster, name.clone(), key, present);
        let mut inherited = match present.or_else(|| replacement::recorded(values, invite.id)) {
            Some(replaced) => replacement::inherited_settings(values, replaced, change.subject()),
            None => Vec::new(),
        };
        let site = present.and_then(|lost| cx.roster.sites().of_member(lost)).map(|site| site.name.clone());
        let site_return = site.map(|site| SiteReturn { site, epoch: cx.roster.version.epoch });
        if site_return.is_some() {
            inherited.push(SiteReturn::put(&name, site_return.as_ref()));
        }
        peers.learn_addresses(cx, change.subject(), &addresses);

        let Some(joining) = self.joins.get_mut(&id) else { return };
        joining.lost_in_site = site_return.and(present);
        // R2: a lost voter is removed by an epoch of its own, before the joiner is added.
        if let Some(lost) = present.filter(|lost| cx.roster.voters().contains(lost)) {
            joining.changes.push((Change::Remove { id: lost }, Origin::ReplaceVoter));
        }
        joining.changes.push((change, Origin::Join(id)));

        // The settings are stored first, so that the replacement of a drained member never takes a node, and that of a
        // site's member none outside the site.
        if inherited.is_empty() {
            self.on_inherited(cx, id, true);
        } else if data.write(cx, inherited, Wait::Majority, INHERIT_WITHIN, OnConfirmed::Admit(id)).is_err() {
            self.on_inherited(cx, id, false);
        }
    }

    /// Queues the changes that admit a joiner, if a majority has stored what it inherits. Otherwise it has to retry.
    pub(crate) fn on_inherited(&mut self, cx: &mut Context, id: JoinId, is_stored: bool) {
        let Some(joining) = self.joins.get_mut(&id) else { return };
        if !is_stored {
            let message = "cannot store the settings that the new member inherits".to_owned();
            return self.refuse_join_with(cx, id, JoinRefusal::Busy, message);
        }
        joining.has_inherited = true;
        if joining.lost_in_site.is_none() {
            self.queue_admission(cx, id);
        }
    }

    fn queue_admission(&mut self, cx: &Context, id: JoinId) {
        let Some(joining) = self.joins.get_mut(&id) else { return };
        joining.lost_in_site = None;
        for (change, origin) in std::mem::take(&mut joining.changes) {
            self.want_change(cx, change, origin);
        }
    }

    /// Takes the members that joiners replace out of their sites, and then admits the joiners. Each of those returns to
    /// the site by itself (`sites.rs`).
    pub(crate) fn update_site_replacements(&mut self, cx: &mut Context, peers: &Peers, leases: &Leases) {
        let ready = self.joins.iter().filter(|(_, joining)| joining.has_inherited);
        let waiting: Vec<_> = ready.filter_map(|(id, joining)| Some((*id, joining.lost_in_site?))).collect();
        for (id, lost) in waiting {
            let Some(site) = cx.roster.sites().of_member(lost) else {
                self.queue_admission(cx, id);
                continue;
            };
            // The site's other members complete the joint phase.
            if site.phase == SitePhase::Ending || self.is_changing() || self.is_adopting(cx) {
                continue;
            }

            if !replacement::is_replaceable(cx, peers, leases, lost) {
                let message = self.name_in_use_message(&cx.name_of(lost));
                self.refuse_join_with(cx, id, JoinRefusal::Exists, message);
                continue;
            }
            match replacement::site_without(cx, peers, leases, lost) {
                Ok(rest) => {
                    // Only one site at a time is changed, so this one may have to wait.
                    let change = rest.map(|site| Change::ChangeSite { site });
                    if let Some(change) = change.filter(|change| cx.roster.next(change, cx.now.wall).is_ok()) {
                        self.want_change(cx, change, Origin::Housekeeping);
                    }
                }
                Err(refusal) => self.refuse_for_site(cx, id, &refusal),
            }
        }
    }

    fn refuse_for_site(&mut self, cx: &mut Context, id: JoinId, refusal: &Refusal) {
        self.refuse_join_with(cx, id, JoinRefusal::Exists, format!("{}; {}", refusal.message, refusal.hint));
    }

    /// Returns whether a member was admitted a moment ago. It may not have started yet.
    pub(crate) fn is_starting(&self, cx: &Context, id: MemberId) -> bool {
        self.newcomers.get(&id).is_some_and(|since| cx.now.boot < *since + SETTLES_IN)
    }

    fn name_in_use_message(&self, name: &MemberName) -> String {
        format!(
            "a member named {name} already exists; start this daemon with another name (--name, or `name` in \
             collective.toml), or, to replace a lost member, create a token for its name: collective invite \
             {name}"
        )
    }

    /// Answers a joiner when the change that would add it has ended.
    pub(crate) fn on_join_decided(&mut self, cx: &mut Context, peers: &Peers, id: JoinId, outcome: JoinOutcome) {
        let Some(joining) = self.joins.get(&id) else { return };
        let spent = joining.invite;
        let key = joining.proven.as_ref().map(|proven| proven.key);
        let roster = if let JoinOutcome::Decided(roster) = &outcome {
            self.invites.consumed(spent, roster.uses(spent));
            self.save_invites(cx, Vec::new());
            Roster::clone(roster)
        } else {
            cx.roster.clone()
        };

        // The roster counts, not the outcome: the change of a retry fails if the joiner's earlier attempt was decided
        // first.
        if let Some(member) = key.and_then(|key| invite::enrolled(&roster, spent, key)) {
            self.welcome_to(cx, peers, id, member, &roster);
            return;
        }

        match outcome {
            JoinOutcome::Decided(_) => self.refuse_join(cx, id, JoinRefusal::Used),
            JoinOutcome::Impossible(RosterError::NameInUse(name)) => {
                self.refuse_join_with(cx, id, JoinRefusal::Exists, self.name_in_use_message(&name));
            }
            JoinOutcome::Impossible(error) => self.refuse_join(cx, id, error.into()),
            JoinOutcome::Late => self.refuse_join(cx, id, JoinRefusal::Undecided),
        }
    }

    /// Sends an admitted joiner its roster, and the addresses of the other members.
    fn welcome_to(&mut self, cx: &mut Context, peers: &Peers, id: JoinId, member: MemberId, roster: &Roster) {
        let mut addresses: Vec<_> = peers
            .known
            .iter()
            .filter(|(peer, _)| **peer != member && **peer != cx.me && roster.member(**peer).is_some())
            .map(|(peer, record)| {
                (*peer, record.socket_addresses().into_iter().take(ADDRESSES_MAX).collect::<Vec<_>>())
            })
            .collect();
        addresses.push((cx.me, cx.addresses.iter().copied().take(ADDRESSES_MAX).collect()));
        self.joins.remove(&id);
        let answer = JoinAnswer::Welcome { roster: roster.clone(), member, addresses };
        cx.out.push(Effect::AnswerJoin { id, answer: Box::new(answer) });
    }

    fn refuse_join(&mut self, cx: &mut Context, id: JoinId, refusal: JoinRefusal) {
        self.refuse_join_with(cx, id, refusal, refusal.to_string());
    }

    /// Refuses a joiner with a reason. Its proven invitation entitles it to the details.
    fn refuse_join_with(&mut self, cx: &mut Context, id: JoinId, refusal: JoinRefusal, message: String) {
        self.joins.remove(&id);
        let answer = JoinAnswer::Refused { code: refusal.exit_code(), message };
        cx.out.push(Effect::AnswerJoin { id, answer: Box::new(answer) });
    }

    /// Forgets joiners that stopped responding.
    pub(crate) fn forget_silent_joiners(&mut self, cx: &Context) {
        let now = cx.now.boot;
        if self.joins_due().is_some_and(|due| due <= now) {
            self.joins.retain(|_, joining| joining.until > now);
        }
    }

    pub(crate) fn joins_due(&mut self) -> Option<Instant> {
        self.joins.values().map(|joining| joining.until).min()
    }
}
