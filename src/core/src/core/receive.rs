//! Routes network and storage events (messages, link changes, gossip, completed saves) to the components of the core.

use std::net::SocketAddr;

use collective_api::EventKind;
use collective_planner::placement::manager_records::recorded;
use collective_protocols::facts::{self, Facts};
use collective_protocols::lease::{ClaimEvent, LeaseAck, Stamp};
use collective_protocols::liveness::Liveness;
use collective_protocols::message::{Hello, Message, RemoteRequest, WIRE_MAX, WIRE_MIN};
use collective_types::identity::{Fingerprint, MemberId};
use collective_types::release;

use crate::calls::encoding::RemoteCall;
use crate::calls::relay::{self, Relayed};
use crate::calls::sync_evidence;
use crate::context::{About, AfterSave, Context, Dirty, Link};
use crate::core::Core;
use crate::data::Data;
use crate::event::Ticket;
use crate::leases::Acked;
use crate::membership::invitations::share;

impl Core {
    /// Does everything that has waited for a save to be durable.
    pub(crate) fn on_saved(&mut self, ticket: Ticket) {
        self.cx.on_durable(ticket);
        self.data.barrier.release_answers(&mut self.cx);

        for after in self.cx.out.saves.remove(&ticket).unwrap_or_default() {
            match after {
                AfterSave::Adopt(roster) => self.adopt(*roster),
                AfterSave::Send(to, message) => self.cx.send(to, *message),
                AfterSave::Received(ids) => self.data.on_received_durable(&mut self.cx, &ids),
                AfterSave::Written(changes) => self.data.on_written_durable(&mut self.cx, &changes),
                AfterSave::Incarnation(incarnation) => {
                    self.cx.stamp.incarnation = incarnation;
                    self.leases.holder.on_raised();
                    let outs = self.peers.swim.incarnation_saved(incarnation);
                    self.peers.on_swim(&mut self.cx, outs);
                }
                AfterSave::NextRun(incarnation) => self.membership.next_run = incarnation,
                AfterSave::Sequence(sequence) => {
                    self.cx.stamp.sequence = sequence;
                    self.leases.holder.on_raised();
                }
                AfterSave::Reply(id, response, _) => self.cx.reply(id, *response),
                AfterSave::Invited(id, sharing) => share(&mut self.cx, &self.leases, &mut self.data, id, *sharing),
                AfterSave::SyncEvidence(to, call, demand) => sync_evidence::answer(&mut self.cx, to, call, demand),
            }
        }
    }

    /// Handles a message and returns how much of the derived state may have changed.
    pub(crate) fn on_message(&mut self, from: MemberId, message: Message) -> Dirty {
        match message {
            Message::Swim(frame) => {
                let outs = self.peers.swim.on_frame(from, frame, self.cx.now.boot);
                self.peers.on_swim(&mut self.cx, outs);
            }
            Message::LeaseRequest(request) => {
                let documents = &self.data.documents;
                let recorded = |roster: &_, node: &_| recorded(documents, roster, node);
                return self.leases.on_request(&mut self.cx, &mut self.peers, from, &request, &recorded);
            }
            Message::LeaseAck(ack) => return self.on_lease_ack(from, &ack),
            Message::LeaseRelease(release) => self.leases.on_release(&mut self.cx, from, &release),
            Message::LockQueue(queue) => {
                self.leases.on_lock_queue(&self.cx, from, &queue);
                return Dirty::Values;
            }
            Message::SharedLock(message) => self.leases.on_shared_lock(&mut self.cx, from, message),
            Message::Relay(message) => match relay::on_message(&mut self.cx, from, message) {
                Some(Relayed::Frame(origin, frame)) => return self.on_message(origin, frame.into()),
                Some(Relayed::Lost(member)) => self.lose_calls(member),
                None => {}
            },
            Message::Epoch(message) => {
                self.membership.on_epoch_message(&mut self.cx, &mut self.peers, &self.leases, from, *message);
            }
            Message::Sync(message) => self.data.on_sync(&mut self.cx, from, message),
            Message::RemoteRequest(RemoteRequest { id, what }) => self.on_call(from, id, what.into()),
            Message::RemoteResponse(response) => {
                self.actions.on_response(&mut self.cx, from, &response);
                self.questions.on_response(&mut self.cx, from, &response);
                self.sync_evidence.on_response(&mut self.cx, from, &response);
            }
        }
        Dirty::All
    }

    /// Handles a voter's answer to a lease request, and returns how much of the derived state may have changed.
    fn on_lease_ack(&mut self, from: MemberId, ack: &LeaseAck) -> Dirty {
        let Self { cx, peers, leases, ownership, services, actions, .. } = self;
        let Acked { claims, dirty } = leases.on_ack(cx, peers, from, ack);

        // R19: the voters know each node by its ID.
        for claim in claims {
            match claim {
                ClaimEvent::Confirmed { node: id, term } => ownership.on_confirmed(ownership.claimed_as(&id), term),
                ClaimEvent::Refused { node: id, reason, .. } => {
                    let node = ownership.claimed_as(&id);
                    ownership.on_claim_refused(cx, leases, services, &node, &reason);
                }
            }
        }

        // R5: the daemon ends whatever runs for a node at its deadline, so each renewal must move that deadline.
        actions.extend(cx, leases, ownership);
        services.extend(cx, leases, ownership);
        dirty
    }

    /// Passes a remote call to the component that serves it.
    fn on_call(&mut self, from: MemberId, id: u64, order: RemoteCall) {
        let Self { cx, actions, questions, data, .. } = self;
        match order {
            RemoteCall::Begin(order) => actions.on_run_call(cx, from, id, order),
            RemoteCall::Keep(lines, within) => actions.on_audit_call(cx, from, id, lines, within),
            RemoteCall::PingBmc(ping) => actions.on_ping_call(cx, data, from, id, ping),
            RemoteCall::Stop(id) => actions.stop_call(cx, from, id),
            RemoteCall::ClaimFirst(nodes) => self.ownership.claim_first(nodes),
            RemoteCall::Release(ids) => self.ownership.on_release_request(cx, data, ids),
            RemoteCall::SyncDisk(demand) => sync_evidence::on_request(cx, &self.peers, from, id, demand),
            RemoteCall::Probe(call) => actions.on_probe(cx, from, id, call),
            RemoteCall::MayBegin(call, nodes) => actions.on_may_begin(cx, from, id, call, nodes),
            RemoteCall::Ask(question, within) => {
                questions.on_question(cx, (from, id), (question, within), |cx| actions.running(cx));
            }
            RemoteCall::Continue(id) => {
                actions.send_part(cx, from, id);
                questions.unsent.send_part(cx, from, id);
            }
        }
    }

    /// Ends the calls to a member from which no response can arrive.
    pub(super) fn lose_calls(&mut self, member: MemberId) {
        let was_stopped = self.peers.state_of(member) == Some(Liveness::Left);
        self.actions.lose_calls(&mut self.cx, member, was_stopped);
        self.questions.lose_calls(&mut self.cx, member);
        self.sync_evidence.lose_calls(member);
        for relayed in relay::on_link_down(&mut self.cx, member) {
            self.lose_calls(relayed);
        }
    }

    /// Handles a new connection to a member, which may have restarted or been partitioned.
    pub(crate) fn on_link_up(&mut self, peer: Fingerprint, address: SocketAddr, hello: Hello) {
        let Some(id) = self.cx.roster.by_fingerprint(peer).map(|member| member.id).filter(|id| *id != self.cx.me)
        else {
            return;
        };

        // A member of an incompatible release gets no link, and its frames are ignored.
        if let Some(message) = incompatibility(&self.cx, id, &hello) {
            self.cx.trouble.insert(id, message.clone());
            self.cx.incompatible.insert(id, message.clone());
            self.cx.log(EventKind::VersionSkew, About::member(self.cx.name_of(id)), message);
            return;
        }
        self.cx.incompatible.remove(&id);
        self.cx.trouble.remove(&id);

        self.peers.learn_addresses(&mut self.cx, id, &[address]);
        // A member that switches to its new key restarts, and has forgotten the calls on its former link.
        if self.cx.links.get(&id).is_some_and(|former| former.fingerprint != peer) {
            self.lose_calls(id);
        }
        self.cx.links.insert(id, Link { fingerprint: peer, address });
        self.cx.relays.remove(&id);

        // Either side may have missed writes, so every new link begins with a full comparison.
        self.data.meet(&self.cx, id);
        self.peers.on_contact(&mut self.cx, id);
        self.data.compare_with(&mut self.cx, id);
        Data::send_unsaved(&mut self.cx, id);
        if self.data.acks.on_session(id, hello.session) {
            self.data.ask_for_waiting(&mut self.cx, id);
        }

        // Leases are granted only under the same roster, so a newer one is fetched before they are renewed.
        if hello.version > self.cx.roster.version {
            self.cx.ask_roster(id);
        }
        if self.cx.roster.grants_to(id, self.cx.me) {
            self.leases.holder.on_voter_session(id, hello.session, self.cx.now.boot);
            // Earlier lease requests to this voter may be lost.
            self.leases.holder.renew_now();
        }
    }

    /// Handles the end of a connection. The member's leases stay in force until they expire.
    pub(crate) fn on_link_down(&mut self, peer: Fingerprint, reason: String) {
        let Some(id) = self.cx.links.iter().find(|(_, link)| link.fingerprint == peer).map(|(id, _)| *id) else {
            return;
        };
        self.cx.links.remove(&id);
        self.data.comparisons.with.remove(&id);
        self.cx.trouble.insert(id, reason);
        self.lose_calls(id);
        self.peers.swim.link_down(id, self.cx.now.boot);
    }

    /// Handles the facts that a member has published about itself.
    pub(crate) fn on_gossip(&mut self, peer: Fingerprint, facts: Facts) {
        let Some(id) = self.cx.roster.by_fingerprint(peer).map(|member| member.id).filter(|id| *id != self.cx.me)
        else {
            return;
        };
        // Such a member gets no responses, so it suspects members that are alive.
        if !release::is_supported(&facts.software) {
            return;
        }

        // R14: a member may have lost what it acknowledged before a restart, and no new link may come up to show that.
        if let Some(session) = facts.session
            && (facts.is_refilling || !self.cx.links.contains_key(&id))
        {
            self.data.acks.on_session(id, session);
        }

        self.data.on_salvage_report(id, &facts);
        let (stamp, root) = (Stamp { incarnation: facts.incarnation, sequence: 0 }, facts.root);
        self.peers.on_facts(&mut self.cx, id, peer, facts);
        self.leases.remember(id, stamp);
        self.data.on_root(&self.cx, id, root);
    }

    /// Notes this member's own addresses, which change at run time.
    pub(crate) fn on_own_addresses(&mut self, addresses: Vec<SocketAddr>, names: &[String]) {
        self.cx.addresses = addresses;
        self.cx.names = facts::kept_names(names);
    }

    /// Notes why a member cannot be reached, for display.
    pub(crate) fn on_unreachable(&mut self, peer: Fingerprint, reason: String) {
        let member = self.cx.roster.by_fingerprint(peer).map(|member| member.id);
        if let Some(id) = member.filter(|id| !self.cx.links.contains_key(id)) {
            self.cx.trouble.insert(id, reason);
        }
    }
}

/// Returns why a member that sent this hello cannot be linked.
fn incompatibility(cx: &Context, id: MemberId, hello: &Hello) -> Option<String> {
    let name = cx.name_of(id);
    if !hello.speaks_ours() || hello.cluster != cx.roster.cluster {
        return Some(format!(
            "{name} runs {} and speaks wire versions {} to {}, this member speaks {} to {}; \
             bring both to the same version",
            hello.software, hello.wire_min, hello.wire_max, WIRE_MIN, WIRE_MAX
        ));
    }
    release::incompatibility(name.as_str(), &hello.software)
}
