//! Simulates cluster formation: the founder's first roster, and the production join handshake for all other members.

use std::collections::BTreeMap;
use std::net::SocketAddr;

use collective_core::event::{Event, JoinId};
use collective_daemon::persist;
use collective_protocols::facts::PeerRecord;
use collective_protocols::invite::{JoinAnswer, JoinHello, JoinProof, Transcript, prove};
use collective_protocols::message::{WIRE_MAX, WIRE_MIN};
use collective_types::identity::{ClusterId, Fingerprint, MemberId};
use collective_types::invite_token::InviteToken;
use collective_types::name::MemberName;
use collective_types::roster::{Member, Role, Roster, Timing};
use tokio::sync::oneshot;

use super::World;
use crate::check::Rule;
use crate::fault::MS;
use crate::host::Death;
use crate::mix::Purpose;
use crate::runner::View as _;
use crate::trace::Seen;

/// How long a frame of a join takes to arrive.
const FRAME_TAKES: u64 = 5 * MS;
/// The error of a join that was interrupted; the joiner may try again with the same token.
pub(super) const CUT: &str = "the way is cut";

/// One join in progress.
pub(super) struct Join {
    joiner: usize,
    via: usize,
    /// The joiner's new key.
    key: Fingerprint,
    token: InviteToken,
    /// The name that the joiner asks for.
    name: MemberName,
    outcome: oneshot::Sender<Result<(), String>>,
}

impl World {
    /// Founds a collective on a host with an empty disk. `number` tells the foundations of a run apart.
    pub(super) fn found(&mut self, at: usize, number: u64, timing: Timing) {
        let founder = &mut self.hosts[at];
        let cluster = ClusterId(self.run.mix.bytes(Purpose::Identity, number << 16 | 1_000));
        let id = MemberId(self.run.mix.bytes(Purpose::Identity, number << 16 | 2_000));
        let (name, fingerprints) = (founder.name.clone(), vec![founder.fingerprint]);
        let member = Member { id, name, role: Role::Voter, learner: false, fingerprints };
        let roster = Roster::genesis(cluster, timing, member);
        founder.disk.commit(&persist::encode_enrolment(id, &roster, &BTreeMap::new()));
        founder.me = Some(id);
        self.run.checker.enrolled(at);
        self.boot(at);
    }

    /// Starts a join: the joiner sends its hello with the id from the token.
    pub(super) fn join(
        &mut self,
        (joiner, via): (usize, usize),
        key: Fingerprint,
        token: &InviteToken,
    ) -> oneshot::Receiver<Result<(), String>> {
        let (outcome, joined) = oneshot::channel();
        self.joins_made = self.joins_made.next();
        let (id, token) = (self.joins_made, token.clone());
        let name = self.hosts[joiner].name.clone();
        let invited = Some(token.name.clone());
        let hello = JoinHello { wire_min: WIRE_MIN, wire_max: WIRE_MAX, id: token.id, name: name.clone(), invited };
        let hello = self.encoded(joiner, &hello);
        self.joins.insert(id, Join { joiner, via, key, token, name, outcome });
        self.carry(id, move |world| {
            if let Ok(hello) = minicbor::decode(&hello) {
                world.handle(via, Event::JoinHello { id, hello });
            }
        });
        joined
    }

    /// Carries a frame between a joiner and its host, unless they are partitioned or the joiner has given this attempt
    /// up. A real joiner closes the connection then, and never reads a late welcome.
    fn carry(&mut self, id: JoinId, arrive: impl FnOnce(&mut Self) + Send + 'static) {
        self.then(FRAME_TAKES, move |world| match world.joins.get(&id) {
            Some(join) if !join.outcome.is_closed() && world.passes_both(join.joiner, join.via) => arrive(world),
            _ => world.end_join(id, Err(CUT.to_owned())),
        });
    }

    fn end_join(&mut self, id: JoinId, outcome: Result<(), String>) {
        if let Some(join) = self.joins.remove(&id) {
            self.is_woken |= join.outcome.send(outcome).is_ok();
        }
    }

    /// Aborts the joins through a host that ended, after the frames that it sent before. The joiners do not notice if
    /// the host lost power.
    pub(super) fn break_joins(&mut self, host: usize, death: Death) {
        let theirs = self.joins.iter().filter(|(_, join)| join.via == host && !death.is_power_loss());
        for id in theirs.map(|(id, _)| *id).collect::<Vec<_>>() {
            self.then(FRAME_TAKES, move |world| world.end_join(id, Err(CUT.to_owned())));
        }
    }

    pub(super) fn on_answer_join(&mut self, id: JoinId, answer: &JoinAnswer) {
        let Some(join) = self.joins.get(&id) else { return };
        let answer = self.encoded(join.via, answer);
        self.carry(id, move |world| match minicbor::decode(&answer) {
            Ok(JoinAnswer::Challenge { cluster, role, .. }) => world.prove(id, cluster, role),
            Ok(JoinAnswer::Welcome { roster, member, addresses }) => world.enter(id, member, &roster, addresses),
            Ok(JoinAnswer::Refused { message, .. }) => world.end_join(id, Err(message)),
            Err(error) => world.violate(Rule::NoPanic, format!("an answer to a joiner cannot be read: {error}")),
        });
    }

    fn prove(&mut self, id: JoinId, cluster: ClusterId, role: Role) {
        let Some(Join { joiner, via, key, token, name, .. }) = self.joins.get(&id) else { return };
        let (joiner, via, peer) = (*joiner, *via, *key);
        let exporter = self.run.mix.bytes(Purpose::Exporter, id.0);
        let (invite, name, server) = (token.id, name.clone(), self.hosts[via].fingerprint);
        let transcript = Transcript { cluster, invite, name, role, exporter, server, joiner: peer };
        let address = self.hosts[joiner].address;
        let proof = prove(&token.seed, &transcript);
        let proof = self.encoded(joiner, &JoinProof { proof, addresses: vec![address], software: "sim".to_owned() });
        self.carry(id, move |world| {
            if let Ok(proof) = minicbor::decode(&proof) {
                world.handle(via, Event::JoinProof { id, proof, peer, exporter, address });
            }
        });
    }

    fn enter(&mut self, id: JoinId, me: MemberId, roster: &Roster, addresses: Vec<(MemberId, Vec<SocketAddr>)>) {
        let Some(Join { joiner, key, token, .. }) = self.joins.get(&id) else { return };
        let (joiner, key, invite) = (*joiner, *key, token.id);
        self.run.checker.consumed(self.time, invite, me);
        self.note(Some(joiner), || Seen::Joined { invite: invite.to_string(), id: me.to_string() });
        self.count("enrolled");
        self.run.checker.enrolled(joiner);
        // The host's previous process ends, and its disk is set aside.
        self.die(joiner, Death::Stopped);
        let peer = |(id, addresses): (MemberId, Vec<_>)| {
            let addresses = addresses.iter().map(ToString::to_string).collect();
            (id, PeerRecord { addresses, ..PeerRecord::default() })
        };
        let peers = addresses.into_iter().map(peer).collect();
        let host = &mut self.hosts[joiner];
        host.forget_everything(key);
        host.disk.commit(&persist::encode_enrolment(me, roster, &peers));
        host.disk.commit(&persist::encode_join());
        host.me = Some(me);
        self.boot_later(50 * MS, joiner);
        self.end_join(id, Ok(()));
    }

    /// Encodes a frame of a join in the format of the release that the host runs.
    fn encoded(&self, at: usize, frame: &impl minicbor::Encode<()>) -> Vec<u8> {
        let mut bytes = minicbor::to_vec(frame).unwrap_or_default(); // Encoding into a Vec cannot fail.
        self.hosts[at].release.complete(&mut bytes);
        bytes
    }
}
