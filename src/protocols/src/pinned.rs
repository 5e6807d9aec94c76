//! A sample of every message and of every stored payload, compared with the bytes in `pinned.txt`.

use std::net::SocketAddr;

use collective_db::{ChangeId, Generation, LogicalTime, ShardId};
use collective_types::identity::{Actor, ClusterId, InviteId, MemberId, SessionId};
use collective_types::name::NodeName;
use collective_types::roster::testing::{name, site, voters};
use collective_types::roster::{Change, Role, Roster, Version};
use collective_types::time::WallTime;
use minicbor::Encode;

use crate::epoch::{Accepted, AcceptorState, Ballot, EpochMessage};
use crate::facts::PeerRecord;
use crate::invite::{Invite, JoinAnswer, JoinHello, JoinProof};
use crate::lease::{
    ClaimOp, ClaimSet, LeaseAck, LeaseRelease, LeaseRequest, LockQueue, RefusalReason, RefusedClaim, SharedLock, Stamp,
    Verdict,
};
use crate::message::{CallFrame, Hello, Message, Relay, RemoteCommand, RemoteRequest, RemoteResponse};
use crate::swim::SwimFrame;
use crate::sync::{Changes, Encoding, SyncMessage, Tips};

type Samples = Vec<(&'static str, Vec<u8>)>;

const CLUSTER: ClusterId = ClusterId([0xc1; 16]);
const MEMBER: MemberId = MemberId([0xa1; 16]);
const SESSION: SessionId = SessionId([0x5e; 8]);
const VERSION: Version = Version { generation: 1, epoch: 2 };
const BALLOT: Ballot = Ballot { round: 3, proposer: MEMBER, nonce: 4 };

#[test]
fn every_message_and_payload_has_its_pinned_bytes() {
    let samples = [swim(), leases(), epochs(), sync(), remote_calls(), handshakes(), stored()].concat();
    test_support::assert_pinned(include_str!("pinned.txt"), samples);
}

fn bytes(value: impl Encode<()>) -> Vec<u8> {
    minicbor::to_vec(value).expect("encoding into memory cannot fail")
}

fn node() -> NodeName {
    NodeName::new("n1").expect("a valid name")
}

/// Returns a roster with a member, a used invitation and a removed member.
fn roster() -> Roster {
    voters(2).next(&Change::Remove { id: MemberId([2; 16]) }, WallTime(0)).expect("a member can be removed")
}

fn swim() -> Samples {
    let frame = |frame| Message::Swim(frame).encode();
    vec![
        ("ping", frame(SwimFrame::Ping { seq: 1, incarnation: 2, accuses: Some(3), reliable: true })),
        ("ack", frame(SwimFrame::Ack { seq: 1, incarnation: 2 })),
        ("ping-request", frame(SwimFrame::PingReq { seq: 1, target: MEMBER })),
        ("nack", frame(SwimFrame::Nack { seq: 1 })),
        ("indirect-ack", frame(SwimFrame::IndirectAck { seq: 1, target: MEMBER, incarnation: 2 })),
        ("leave", frame(SwimFrame::Leave { incarnation: 2 })),
    ]
}

fn leases() -> Samples {
    let mark = roster().mark();
    let stamp = Stamp { incarnation: 5, sequence: 6 };
    let plain = |claims| LeaseRequest {
        version: VERSION,
        mark,
        session: SESSION,
        stamp,
        seq: 7,
        seated: true,
        claims,
        clock: None,
        site_seated: None,
        wall: None,
    };
    let request = |claims| Message::LeaseRequest(plain(claims)).encode();
    let plain_ack = |verdict| {
        let voter_session = SessionId([0x70; 8]);
        LeaseAck {
            version: VERSION,
            mark,
            session: SESSION,
            seq: 7,
            voter_session,
            stamp,
            verdict,
            clock: None,
            seated: None,
            wall: None,
        }
    };
    let ack = |verdict| Message::LeaseAck(plain_ack(verdict)).encode();
    let wall = Some(WallTime(10));
    let (claims, clock) = (ClaimSet::Full { version: 3, complete: true, holds: Vec::new() }, Some(LogicalTime(9)));
    let timed = LeaseRequest { clock, ..plain(claims) };
    let shared = SharedLock { is_grant: true, mark, session: SESSION, sent_at: 8, clock: LogicalTime(9) };
    let ops = vec![ClaimOp::Hold { node: node(), term: 4 }, ClaimOp::Release { node: node(), used: Some(5) }];
    let reasons = [
        RefusalReason::Held { by: MEMBER, for_ms: 1 },
        RefusalReason::StaleTerm { at_least: 2 },
        RefusalReason::Settling { for_ms: 3 },
        RefusalReason::Duplicate,
    ];
    let refused = reasons.map(|reason| RefusedClaim { node: node(), reason }).into();
    vec![
        ("lease-delta", request(ClaimSet::Delta { full: 1, base: 2, version: 3, complete: true, ops })),
        ("lease-full", request(ClaimSet::Full { version: 3, complete: true, holds: vec![(node(), 4)] })),
        ("lease-granted", ack(Verdict::Granted { applied: Some(3), refused })),
        ("lease-stale-epoch", ack(Verdict::StaleEpoch)),
        ("lease-newer-epoch", ack(Verdict::NewerEpoch)),
        ("lease-quiet", ack(Verdict::Quiet { for_ms: 8 })),
        ("lease-duplicate-session", ack(Verdict::DuplicateSession)),
        ("lease-not-on-roster", ack(Verdict::NotOnRoster)),
        ("lease-rolled-back", ack(Verdict::RolledBack)),
        ("lease-outdated", ack(Verdict::Outdated)),
        ("lease-clock", Message::LeaseRequest(timed.clone()).encode()),
        ("lease-wall", Message::LeaseRequest(LeaseRequest { wall, ..timed.clone() }).encode()),
        (
            "lease-ack-clocks",
            Message::LeaseAck(LeaseAck { clock, seated: Some(true), wall, ..plain_ack(Verdict::Outdated) }).encode(),
        ),
        ("lease-site", Message::LeaseRequest(LeaseRequest { site_seated: Some(true), ..timed }).encode()),
        ("shared-lock", Message::SharedLock(shared).encode()),
        (
            "relay-forward",
            Message::Relay(Relay::Forward(
                MemberId([1; 16]),
                Box::new(CallFrame::Request(RemoteRequest { id: 7, what: RemoteCommand::Echo })),
            ))
            .encode(),
        ),
        ("relay-lost", Message::Relay(Relay::Lost(MemberId([1; 16]))).encode()),
        ("lock-queue", Message::LockQueue(LockQueue { lock: node(), since: Some(LogicalTime(9)) }).encode()),
        ("lease-release", Message::LeaseRelease(LeaseRelease { session: SESSION }).encode()),
    ]
}

fn epochs() -> Samples {
    let frame = |message| Message::Epoch(Box::new(message)).encode();
    let accepted = Some(Accepted { ballot: BALLOT, roster: roster() });
    let promised = Ballot { round: 9, ..BALLOT };
    vec![
        ("prepare", frame(EpochMessage::Prepare { target: VERSION, previous: roster().hash(), ballot: BALLOT })),
        ("promise", frame(EpochMessage::Promise { target: VERSION, ballot: BALLOT, accepted })),
        ("accept", frame(EpochMessage::Accept { target: VERSION, ballot: BALLOT, roster: roster() })),
        ("accepted", frame(EpochMessage::Accepted { target: VERSION, ballot: BALLOT })),
        ("reject", frame(EpochMessage::Reject { target: VERSION, ballot: BALLOT, promised })),
        ("decided", frame(EpochMessage::Decided { roster: roster() })),
        ("want", frame(EpochMessage::Want { version: VERSION })),
    ]
}

fn sync() -> Samples {
    let frame = |message| Message::Sync(message).encode();
    let shard = ShardId::SETTINGS;
    let generation = Generation(0);
    let actor = Actor([0xac; 16]);
    let entries = || vec![ChangeId::new(shard, actor, 2)];
    let changes = |encoding| Changes { round: 1, shard, generation, encoding, body: vec![2, 3], more: true };
    vec![
        ("compare", frame(SyncMessage::Compare { round: 1, root: [2; 8] })),
        ("digests", frame(SyncMessage::Digests { round: 1, root: [2; 8], digests: vec![3, 4] })),
        ("pull", frame(SyncMessage::Pull { round: 1, shard, generation, vector: [(actor, 2)].into() })),
        ("changes-raw", frame(SyncMessage::Changes(changes(Encoding::Raw)))),
        ("changes-deflated", frame(SyncMessage::Changes(changes(Encoding::Deflate)))),
        ("durable", frame(SyncMessage::Durable { entries: entries() })),
        ("ask", frame(SyncMessage::Ask { entries: entries() })),
        ("snapshot", frame(SyncMessage::Snapshot { round: 1, shard, part: vec![2, 3], more: true })),
        ("barrier", frame(SyncMessage::Barrier { round: 1, since: 2, may_wait: true })),
        ("tips", frame(SyncMessage::Tips(Tips { round: 1, mark: 2, latest: LogicalTime(9), tips: entries() }))),
    ]
}

fn remote_calls() -> Samples {
    let frame = |what| Message::RemoteRequest(RemoteRequest { id: 1, what }).encode();
    let run = RemoteCommand::Run {
        nodes: vec![node()],
        action: "power".to_owned(),
        arguments: vec!["on".to_owned()],
        within_ms: 2,
        user: Some("root".to_owned()),
        anyway: Some(true),
        part_of: Some(node()),
        attempt: None,
    };
    let response = RemoteResponse { id: 1, results: Some("[]".to_owned()), left: Some(2) };
    vec![
        ("echo", frame(RemoteCommand::Echo)),
        ("run", frame(run)),
        ("continue", frame(RemoteCommand::Continue { id: 2 })),
        ("response", Message::RemoteResponse(response).encode()),
    ]
}

fn handshakes() -> Samples {
    let software = || "0.3.0".to_owned();
    let addresses = || vec![SocketAddr::from(([10, 0, 0, 1], 7461))];
    let hello =
        Hello { wire_min: 1, wire_max: 2, software: software(), cluster: CLUSTER, session: SESSION, version: VERSION };
    let join = JoinHello { wire_min: 1, wire_max: 2, id: InviteId([3; 8]), name: name(4), invited: Some(name(5)) };
    let challenge = JoinAnswer::Challenge {
        wire: 1,
        cluster: CLUSTER,
        role: Role::Witness,
        knows_both: Some(true),
        voucher: Some([2; 32]),
    };
    let welcome = JoinAnswer::Welcome { roster: roster(), member: MEMBER, addresses: vec![(MEMBER, addresses())] };
    vec![
        ("hello", bytes(hello)),
        ("join-hello", bytes(join)),
        ("join-challenge", bytes(challenge)),
        ("join-proof", bytes(JoinProof { proof: [1; 64], addresses: addresses(), software: software() })),
        ("join-welcome", bytes(welcome)),
        ("join-refused", bytes(JoinAnswer::Refused { code: 1, message: "no".to_owned() })),
    ]
}

fn stored() -> Samples {
    let accepted = Some(Accepted { ballot: BALLOT, roster: roster() });
    let invite = Invite {
        id: InviteId([1; 8]),
        public: [2; 32],
        name: name(3),
        role: Role::Nonvoting,
        created: WallTime(4),
        expires: WallTime(5),
        uses_max: 6,
        uses: 7,
        attempts_left: 8,
        shared_by: Some(MEMBER),
    };
    let peer = PeerRecord {
        addresses: vec!["10.0.0.1:7461".to_owned()],
        incarnation: 1,
        sequence: 2,
        names: vec!["mgt1:7461".to_owned()],
        given: vec!["10.0.0.2:7461".to_owned()],
    };
    let north = Change::AddSite { site: site("north", &[1], &["n1"]) };
    vec![
        ("stored-roster", bytes(roster())),
        ("stored-roster-site", bytes(roster().next(&north, WallTime(0)).expect("a site can be added"))),
        ("stored-acceptor", bytes(AcceptorState { target: VERSION, promised: Some(BALLOT), accepted })),
        ("stored-invite", bytes(invite)),
        ("stored-peer", bytes(peer)),
    ]
}
