//! Creates, lists and revokes invitations to join. An invitation made on any member is valid on all.
//!
//! Each invitation is a replicated setting that holds the public key of its token. A member refreshes its local
//! invitation table from the settings before using it. That table also has the failed proofs that this member received,
//! and invitations that an older release made.

use std::collections::BTreeMap;
use std::net::SocketAddr;

use collective_api::{
    ErrorCode, Invited, Invites as Pending, PendingInvite, Refusal, Response, Standing, TokenText, Wait,
};
use collective_db::internal_keys::INVITE_PREFIX;
use collective_db::{Entity, Put, ShardId};
use collective_protocols::invite::{Invite, InviteState, InviteTerms, Invites};
use collective_protocols::liveness::Liveness;
use collective_protocols::record::Record;
use collective_types::identity::InviteId;
use collective_types::name::MemberName;
use collective_types::time::{Instant, time_text};
use data_encoding::HEXLOWER;

use crate::context::{AfterSave, Context, Sharing};
use crate::data::Data;
use crate::data::writes::OnConfirmed;
use crate::event::RequestId;
use crate::leases::Leases;
use crate::membership::{Membership, replacement};
use crate::peers::Peers;

/// A request of an administrator, and when they stop waiting.
pub(crate) type Waiting = (RequestId, Instant);

impl Membership {
    /// Refreshes the invitation table from the replicated settings. Call this before anything that uses it.
    pub(crate) fn read_invites(&mut self, cx: &Context, data: &Data) {
        update(&mut self.invites, cx, data);
    }

    /// Creates an invitation. The reply is sent once a majority has it.
    pub(crate) fn invite(
        &mut self,
        cx: &mut Context,
        (peers, leases, data): (&Peers, &Leases, &Data),
        (request, until): Waiting,
        mut terms: InviteTerms,
        entropy: &[u8; 40],
    ) {
        let present = cx.roster.by_name(&terms.name).map(|member| member.id);
        if let Some(id) = present.filter(|id| !replacement::is_replaceable(cx, peers, leases, *id)) {
            let name = cx.name_of(id);
            let message = format!("{name} is already a member and is running");
            let hint =
                format!("invite the new server under a name of its own; to replace {name}, stop its daemon first");
            cx.reply(request, Refusal::new(ErrorCode::Exists, message, hint));
            return;
        }

        // The name of a reusable invitation is only a label.
        let replaced = if terms.uses == 1 { cx.roster.by_name(&terms.name) } else { None };
        if let Some(member) = replaced {
            if let Err(refusal) = replacement::site_without(cx, peers, leases, member.id) {
                return cx.reply(request, refusal);
            }
            terms.role = replacement::role(data.documents.values(), member, terms.role);
        }
        let replaces = replaced.map(|member| member.name.clone());

        let addresses = for_token(cx, peers, &terms.name);
        self.read_invites(cx, data);
        match self.invites.create(terms, *entropy, (cx.me, self.fingerprint), &addresses, cx.now.wall) {
            Ok(created) => {
                let response = Response::Invited(Invited {
                    schema: Default::default(),
                    member: created.invite.name.clone(),
                    token: TokenText(created.token.reveal().to_string()),
                    expires: time_text(created.invite.expires),
                    replaced: created.replaced.is_some(),
                    replaces,
                });
                let record = replaced.map(|member| replacement::record(created.invite.id, Some(member.id)));
                self.save_and_share(cx, data, (request, until), response, Vec::from_iter(record));
            }
            Err(error) => {
                cx.reply(
                    request,
                    Refusal::new(ErrorCode::Usage, error.to_string(), "for usage: collective help invite"),
                );
            }
        }
    }

    pub(crate) fn pending_invites(&self, cx: &Context, data: &Data) -> Pending {
        let mut invites = self.invites.clone();
        update(&mut invites, cx, data);
        let open = invites.list().into_iter().filter(|invite| invite.state(cx.now.wall) == InviteState::Open);
        let describe = |invite: &Invite| PendingInvite {
            member: invite.name.clone(),
            role: invite.role,
            expires: time_text(invite.expires),
            uses_left: invite.uses_max.saturating_sub(invite.uses),
            attempts_left: u32::from(invite.attempts_left),
        };
        Pending { schema: Default::default(), invites: open.map(describe).collect() }
    }

    pub(crate) fn revoke_invite(
        &mut self,
        cx: &mut Context,
        data: &Data,
        (request, until): Waiting,
        name: &MemberName,
    ) {
        self.read_invites(cx, data);
        if self.invites.revoke(name, cx.now.wall).is_some() {
            let response = Response::done(format!("revoked the invitation for {name}"));
            self.save_and_share(cx, data, (request, until), response, Vec::new());
        } else {
            let message = format!("no pending invitation for {name}");
            cx.reply(request, Refusal::new(ErrorCode::NotFound, message, "list the invitations: collective invites"));
        }
    }

    /// Saves the invitation table, and then writes it to the settings together with `puts`.
    fn save_and_share(
        &mut self,
        cx: &mut Context,
        data: &Data,
        (request, until): Waiting,
        response: Response,
        mut puts: Vec<Put>,
    ) {
        let book = self.invites.list().into_iter().filter(|invite| invite.shared_by.is_some());
        let mut new: BTreeMap<_, _> = book.map(|invite| (invite.id, invite)).collect();
        let gone: Vec<_> = shared(data).into_keys().filter(|id| new.remove(id).is_none()).collect();
        let put = |id: InviteId, value| Put::setting(format!("{INVITE_PREFIX}{id}"), value);
        let text = |invite: &Invite| minicbor::to_vec(invite).ok().map(|bytes| HEXLOWER.encode(&bytes));
        let new = new.into_iter().map(|(id, invite)| put(id, text(invite)));
        for id in gone {
            puts.push(put(id, None));
            if replacement::recorded(data.documents.values(), id).is_some() {
                puts.push(replacement::record(id, None));
            }
        }
        puts.extend(new);
        self.save_invites(cx, vec![AfterSave::Invited(request, Box::new(Sharing { puts, response, until }))]);
    }

    /// Saves the invitations if they changed.
    pub(super) fn save_invites(&mut self, cx: &mut Context, after: Vec<AfterSave>) {
        if !self.invites.take_changed() && after.is_empty() {
            return;
        }
        let kept: BTreeMap<_, _> = self.invites.list().into_iter().map(|invite| (invite.id, invite.clone())).collect();
        let gone =
            self.saved_invites.iter().filter(|(id, _)| !kept.contains_key(id)).map(|(id, _)| Record::DropInvite(*id));
        let new = kept.iter().filter(|(id, invite)| self.saved_invites.get(id) != Some(invite));
        let records = gone.chain(new.map(|(_, invite)| Record::Invite(invite.clone()))).collect();
        self.saved_invites = kept;
        cx.save(records, after);
    }
}

/// Writes a change of invitations to the settings, and answers the administrator.
pub(crate) fn share(cx: &mut Context, leases: &Leases, data: &mut Data, request: RequestId, sharing: Sharing) {
    let Sharing { puts, mut response, until } = sharing;
    if puts.is_empty() {
        return cx.reply(request, response);
    }
    let within = until.since(cx.now.boot);

    // A revocation needs no quorum, because taking effect locally is safer than failing.
    if leases.standing == Standing::Isolated
        && let Response::Done(done) = &mut response
    {
        let note = "this member has no quorum: unreachable members accept the token until they reconnect, so also \
             revoke it on them";
        done.notes.push(note.to_owned());
        if let Err(failed) = data.write(cx, puts, Wait::Majority, within, OnConfirmed::Nothing) {
            return cx.reply(request, failed.0);
        }
        // Saves complete in order, so the change is durable when this empty one sends the reply.
        let pending = Sharing { puts: Vec::new(), response, until };
        cx.save(Vec::new(), vec![AfterSave::Invited(request, Box::new(pending))]);
        return;
    }

    let reply = OnConfirmed::Reply(request, Box::new(response));
    if let Err(failed) = data.write(cx, puts, Wait::Majority, within, reply) {
        cx.reply(request, failed.0);
    }
}

/// Returns the invitations in the settings, including those that are on their way to the disk.
fn shared(data: &Data) -> BTreeMap<InviteId, Invite> {
    let read = |(name, text): (&str, &str)| {
        let id = name.strip_prefix(INVITE_PREFIX)?;
        let invite: Invite = minicbor::decode(&HEXLOWER.decode(text.as_bytes()).ok()?).ok()?;
        (invite.id.to_string() == id).then_some((invite.id, invite))
    };
    let values = data.documents.values_ahead(ShardId::SETTINGS);
    values.entity(&Entity::Settings).into_iter().flatten().filter_map(read).collect()
}

/// Returns the names of the invitations that would still be open, had a former member of this name not been removed.
pub(crate) fn of_predecessor(cx: &Context, data: &Data) -> Vec<String> {
    let is_lost = |invite: &Invite| {
        let maker = invite.shared_by.and_then(|id| cx.roster.removed(id));
        maker.is_some_and(|maker| Some(&maker.name) == cx.name.as_ref())
            && invite.state(cx.now.wall) == InviteState::Open
            && cx.roster.uses(invite.id) < invite.uses_max
    };
    shared(data).into_values().filter(is_lost).map(|invite| invite.name.to_string()).collect()
}

fn update(invites: &mut Invites, cx: &Context, data: &Data) {
    let mut shared = shared(data);
    // R8: the invitations of a removed member are invalid.
    shared.retain(|_, invite| invite.shared_by.is_some_and(|maker| cx.roster.member(maker).is_some()));
    let ids: Vec<_> = shared.keys().copied().collect();
    invites.take_shared(shared);
    ids.into_iter().for_each(|id| invites.consumed(id, cx.roster.uses(id)));
}

/// Returns the addresses for a token, which has room for two: this member's first, then that of a member which admits
/// the joiner while this one is down. If this member has a second network, the other address lies there, so either
/// network will do.
fn for_token(cx: &Context, peers: &Peers, joiner: &MemberName) -> Vec<SocketAddr> {
    let others = cx.roster.members().filter(|member| member.id != cx.me && member.name != *joiner);
    let alive = others.filter(|member| peers.state_of(member.id) == Some(Liveness::Alive));
    let is_on_same_network = |own: &SocketAddr, address: &SocketAddr| {
        let mut subnets = peers.networks.own.subnets.iter();
        subnets.any(|subnet| subnet.contains(own.ip()) && subnet.contains(address.ip()))
    };
    let stand_in = alive
        .flat_map(|member| peers.published_by(cx, member.id))
        .find(|address| cx.addresses.get(1).is_none_or(|second| is_on_same_network(second, address)));
    let mut addresses = cx.addresses.clone();
    if let Some(address) = stand_in {
        addresses.insert(addresses.len().min(1), address);
    }
    addresses
}
