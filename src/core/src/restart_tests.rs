//! Tests of the state that a member must persist and recover across a restart. They drive the whole core from outside,
//! with the disk and the other members scripted by the test.

mod clocks;

use std::collections::BTreeMap;
use std::net::SocketAddr;
use std::time::Duration;

use collective_api::{Request, Standing, call};
use collective_db::Documents;
use collective_protocols::epoch::{AcceptorState, Ballot, EpochMessage};
use collective_protocols::facts::{Facts, PeerRecord};
use collective_protocols::invite::{ATTEMPTS_MAX, Invite, JoinHello, JoinProof};
use collective_protocols::lease::{ClaimSet, LeaseAck, LeaseRequest, OldDisk, Stamp, Verdict};
use collective_protocols::message::{Hello, Message, WIRE_MAX, WIRE_MIN};
use collective_protocols::record::Record;
use collective_protocols::swim::SwimFrame;
use collective_protocols::sync::SyncMessage;
use collective_types::identity::{Fingerprint, InviteId, MemberId, SessionId};
use collective_types::invite_token::Seed;
use collective_types::name::MemberName;
use collective_types::roster::testing::{add, member, voters};
use collective_types::roster::{Change, Role, Roster};
use collective_types::time::{Instant, Now, WallTime};

use super::core::Core;
use super::core::testing::{self, Driver};
use super::event::{Effect, Event, InitialState, JoinId, RequestId};

/// A time after all startup delays have expired.
const LATE: Duration = Duration::from_secs(10);

fn id(number: u8) -> MemberId {
    MemberId([number; 16])
}

fn key(number: u8) -> Fingerprint {
    Fingerprint([number; 32])
}

/// Returns the initial state of the first of three voters, with nothing stored.
fn initial_state() -> InitialState {
    InitialState {
        stamp: Stamp { incarnation: 2, sequence: 0 },
        ..testing::initial_state(voters(3), Documents::new(), 1)
    }
}

fn start(initial_state: InitialState) -> Driver {
    Driver::new(initial_state, Now { boot: Instant::ZERO + Duration::from_secs(100), wall: WallTime(1_000) })
}

impl Driver {
    /// Returns the messages that were sent, each with the key of its receiver.
    fn messages(&self) -> impl DoubleEndedIterator<Item = (&Fingerprint, &Message)> {
        self.sent.iter().filter_map(|effect| match effect {
            Effect::Send { to, message, .. } => Some((to, message)),
            _ => None,
        })
    }

    fn link(&mut self, peer: u8) {
        let hello = Hello {
            wire_min: WIRE_MIN,
            wire_max: WIRE_MAX,
            software: "test".to_owned(),
            cluster: self.core.view().roster().cluster,
            session: SessionId([peer; 8]),
            version: self.core.view().roster().version,
        };
        let address = SocketAddr::from(([127, 0, 0, peer], 1_000));
        self.handle(Event::LinkUp { peer: key(peer), address, hello });
    }

    /// Delivers a message from another member, and returns the replies.
    fn hear(&mut self, peer: u8, message: Message) -> Vec<Message> {
        self.sent.clear();
        self.handle(Event::Received { peer: key(peer), message });
        self.messages().filter(|(to, _)| **to == key(peer)).map(|(_, message)| message.clone()).collect()
    }

    /// Returns the next lease request of another member.
    fn lease_request(&mut self, peer: u8, stamp: Stamp) -> LeaseRequest {
        self.requests += 1;
        LeaseRequest {
            version: self.core.view().roster().version,
            mark: self.core.view().roster().mark(),
            session: SessionId([peer; 8]),
            stamp,
            seq: self.requests,
            seated: false,
            claims: ClaimSet::Full { version: 0, complete: true, holds: Vec::new() },
            clock: None,
            site_seated: None,
            wall: None,
        }
    }

    /// Lets another member ask for its lease.
    fn grants(&mut self, peer: u8, stamp: Stamp) -> Verdict {
        let request = self.lease_request(peer, stamp);
        let answers = self.hear(peer, Message::LeaseRequest(request));
        let verdict = answers.into_iter().find_map(|answer| match answer {
            Message::LeaseAck(ack) => Some(ack.verdict),
            _ => None,
        });
        verdict.expect("a voter answers")
    }
}

const GRANTED: Verdict = Verdict::Granted { applied: Some(0), refused: Vec::new() };

#[test]
fn a_voter_that_was_restarted_knows_the_counters_that_it_saw_before() {
    // R9: voters must persist each member's counters in order to detect a rolled-back disk.
    let seen = Stamp { incarnation: 5, sequence: 7 };
    let mut first = start(initial_state());
    first.link(2);
    first.wake_after(LATE);
    assert_eq!(first.grants(2, seen), GRANTED);
    let kept = first.stored.iter().rev().find_map(|record| match record {
        Record::Peer { id: of, record } if *of == id(2) => Some(record.clone()),
        _ => None,
    });
    let kept = kept.expect("what it saw is on its disk");
    assert_eq!((kept.incarnation, kept.sequence), (seen.incarnation, seen.sequence));

    let peers = BTreeMap::from([(id(2), PeerRecord { addresses: Vec::new(), ..kept })]);
    let mut again = start(InitialState { peers, ..initial_state() });
    again.link(2);
    again.wake_after(LATE);
    assert_eq!(again.grants(2, Stamp { sequence: 6, ..seen }), Verdict::RolledBack);
    assert_eq!(again.grants(2, Stamp { incarnation: 4, ..seen }), Verdict::RolledBack);
    assert_eq!(again.grants(2, seen), GRANTED);
}

#[test]
fn a_promise_outlives_a_restart() {
    // R1.
    let roster = voters(3);
    let (target, previous) = (roster.version.next(), roster.hash());
    let ballot = |round| Ballot { round, proposer: id(2), nonce: 0 };
    let prepare = |round| Message::Epoch(Box::new(EpochMessage::Prepare { target, previous, ballot: ballot(round) }));
    let mut first = start(initial_state());
    first.link(2);
    first.hear(2, prepare(5));
    let kept = first.stored.iter().rev().find_map(|record| match record {
        Record::Acceptor(state) => Some(AcceptorState::clone(state)),
        _ => None,
    });
    assert!(kept.is_some(), "what it promised is on its disk");

    let mut again = start(InitialState { acceptor: kept, ..initial_state() });
    again.link(2);
    let reject = EpochMessage::Reject { target, ballot: ballot(4), promised: ballot(5) };
    assert!(again.hear(2, prepare(4)).contains(&Message::Epoch(Box::new(reject))));
}

#[test]
fn a_voter_that_lacks_documents_grants_nothing_after_a_restart_either() {
    let mut lacking = start(InitialState { is_refilling: true, ..initial_state() });
    lacking.link(2);
    lacking.wake_after(LATE);
    assert!(matches!(lacking.grants(2, Stamp::default()), Verdict::Quiet { .. }));
}

#[test]
fn an_invitation_and_its_count_of_wrong_proofs_survive_a_restart() {
    let mut invite = Invite {
        id: InviteId([7; 8]),
        public: Seed::new([7; 32]).public(),
        name: MemberName::new("mgt4").expect("a valid name"),
        role: Role::Voter,
        created: WallTime(0),
        expires: WallTime(1_000_000),
        uses_max: 1,
        uses: 0,
        attempts_left: ATTEMPTS_MAX,
        shared_by: None,
    };
    for left in (0..ATTEMPTS_MAX).rev() {
        let mut inviter = start(InitialState { invites: vec![invite.clone()], ..initial_state() });
        let hello = JoinHello { wire_min: 1, wire_max: 1, id: invite.id, name: invite.name.clone(), invited: None };
        inviter.handle(Event::JoinHello { id: JoinId(1), hello });
        let proof = JoinProof { proof: [0; 64], addresses: Vec::new(), software: String::new() };
        let address = SocketAddr::from(([127, 0, 0, 9], 1_000));
        inviter.handle(Event::JoinProof { id: JoinId(1), proof, peer: key(9), exporter: [0; 32], address });
        let kept = inviter.stored.iter().find_map(|record| match record {
            Record::Invite(invite) => Some(invite.clone()),
            _ => None,
        });
        invite = kept.expect("the wrong proof is noted on its disk");
        assert_eq!(invite.attempts_left, left);
    }
}

#[test]
fn nothing_is_sent_to_a_key_that_its_member_has_dropped() {
    let next = |roster: &Roster, change| roster.next(&change, WallTime(0)).expect("possible");
    let both = next(&voters(3), Change::AddFingerprint { id: id(2), fingerprint: key(22) });
    let dropped = next(&both, Change::KeepFingerprint { id: id(2), fingerprint: key(22) });
    let mut member = start(InitialState { roster: both, ..initial_state() });
    member.link(2);
    member.link(3);
    assert!(member.messages().any(|(to, _)| *to == key(2)), "its old key is as good as the new one");

    member.hear(3, Message::Epoch(Box::new(EpochMessage::Decided { roster: dropped.clone() })));
    assert_eq!(member.core.view().roster(), &dropped);
    // The network has yet to close the link.
    member.sent.clear();
    for _ in 0..5 {
        member.wake_after(Duration::from_secs(1));
    }
    assert!(member.messages().any(|(to, _)| *to == key(3)), "it goes on asking for its lease");
    assert!(member.messages().all(|(to, _)| *to != key(2)), "{:?}", member.sent);
}

impl Driver {
    /// Lets a member answer the latest comparison of documents. It has what this one had when it asked.
    fn compare(&mut self, peer: u8) {
        let asked = self.messages().rev().find_map(|(to, message)| match message {
            Message::Sync(SyncMessage::Compare { round, root }) if *to == key(peer) => Some((*round, *root)),
            _ => None,
        });
        let (round, root) = asked.expect("documents are compared on every new link");
        let message = Message::Sync(SyncMessage::Digests { round, root, digests: Vec::new() });
        self.handle(Event::Received { peer: key(peer), message });
    }

    /// Returns whether this member grants leases. Earlier messages are kept.
    fn votes(&mut self) -> bool {
        self.wake_after(LATE);
        let sent = std::mem::take(&mut self.sent);
        let verdict = self.grants(2, Stamp::default());
        self.sent.splice(0..0, sent);
        !matches!(verdict, Verdict::Quiet { .. })
    }
}

#[test]
fn a_voter_that_lacks_documents_grants_nothing_before_enough_voters_have_sent_theirs() {
    let joined = |roster: Roster, n| roster.next(&add(member(n, Role::Nonvoting), n), WallTime(0)).expect("can join");
    let roster = joined(joined(voters(3), 4), 5);
    let mut lacking = start(InitialState { is_refilling: true, roster, ..initial_state() });
    (2..=5).for_each(|peer| lacking.link(peer));
    assert!(!lacking.votes(), "a comparison counts once it is over");
    lacking.compare(4);
    lacking.compare(5);
    assert!(!lacking.votes(), "members without a vote do not count");
    lacking.compare(2);
    assert!(!lacking.votes(), "the third voter may be the only one with a write");
    lacking.compare(3);
    assert!(lacking.votes());
}

impl Driver {
    /// Lets a voter grant this member's latest request for a lease.
    fn be_granted(&mut self, voter: u8) {
        self.receive_verdict(voter, GRANTED);
    }

    /// Lets a voter answer this member's latest request for a lease.
    fn receive_verdict(&mut self, voter: u8, verdict: Verdict) {
        let ack = self.lease_ack(voter, verdict);
        self.handle(Event::Received { peer: key(voter), message: Message::LeaseAck(ack) });
    }

    /// Returns a voter's answer to this member's latest request for a lease.
    fn lease_ack(&self, voter: u8, verdict: Verdict) -> LeaseAck {
        let asked = self.messages().rev().find_map(|(to, message)| match message {
            Message::LeaseRequest(request) if *to == key(voter) => Some(request.clone()),
            _ => None,
        });
        let LeaseRequest { version, mark, session, seq, .. } = asked.expect("it asks every voter");
        let (voter_session, stamp) = (SessionId([voter; 8]), Stamp::default());
        LeaseAck { version, mark, session, seq, voter_session, stamp, verdict, clock: None, seated: None, wall: None }
    }
}

#[test]
fn a_member_is_seated_after_syncing_with_a_majority() {
    // R12.
    let joined = |roster: Roster, n| roster.next(&add(member(n, Role::Nonvoting), n), WallTime(0)).expect("can join");
    let mut member = start(InitialState { roster: joined(joined(voters(3), 4), 5), ..initial_state() });
    (2..=5).for_each(|peer| member.link(peer));
    member.wake_after(Duration::from_secs(4));
    member.be_granted(2);
    let mut standing_after = |compared: &[u8]| {
        compared.iter().for_each(|peer| member.compare(*peer));
        member.wake_after(Duration::from_millis(1));
        member.core.view().standing()
    };
    assert_eq!(standing_after(&[]), Standing::Rejoining);
    assert_eq!(standing_after(&[4, 5]), Standing::Rejoining, "members without a vote may lack acknowledged writes");
    assert_eq!(standing_after(&[2]), Standing::Seated);
}

#[test]
fn a_command_that_depends_on_stored_data_writes_nothing_before_a_majority_has_granted_the_lock() {
    // R17.
    let mut member = start(initial_state());
    (2..=3).for_each(|peer| member.link(peer));
    member.wake_after(Duration::from_secs(4));
    member.be_granted(2);
    (2..=3).for_each(|peer| member.compare(peer));
    member.wake_after(Duration::from_millis(1));
    assert_eq!(member.core.view().standing(), Standing::Seated);
    member.stored.clear();
    let request = Request::DefineNodes { nodes: "n[1-2]".into(), assignments: Vec::new() };
    let (id, entropy) = (RequestId(1), Box::new([0; 40]));
    let effects =
        member.core.handle(Event::Request { id, request, requester: None, within_ms: 1_000, entropy }, member.now);
    assert!(!effects.iter().any(|effect| matches!(effect, Effect::Plan { .. } | Effect::Reply { .. })));
    member.perform(effects);
    assert!(!member.stored.iter().any(|kept| matches!(kept, Record::Change { .. })));
}

/// Returns what this member reports about old disks.
fn old_disks(core: &Core) -> Vec<String> {
    let found = core.view().health(&[], Vec::new()).into_iter().filter(|finding| finding.code == "old-disk");
    found.map(|finding| format!("{}; {}", finding.message, finding.hint)).collect()
}

#[test]
fn a_rolled_back_member_acknowledges_no_write_until_it_has_caught_up() {
    // R14: reporting an equal root hash acknowledges every write.
    let vouches = |member: &mut Driver| {
        let (sent, own) = (std::mem::take(&mut member.sent), member.core.view().documents().root());
        let answers = member.hear(2, Message::Sync(SyncMessage::Compare { round: 9, root: own }));
        member.sent = sent;
        answers.iter().any(|answer| matches!(answer, Message::Sync(SyncMessage::Digests { root, .. }) if *root == own))
    };
    let mut member = start(initial_state());
    (2..=3).for_each(|peer| member.link(peer));
    member.wake_after(LATE);
    assert!(vouches(&mut member));
    member.receive_verdict(2, Verdict::RolledBack);
    member.compare(2);
    assert!(!vouches(&mut member), "the third voter may be the only one with a write");
    member.compare(3);
    member.wake_after(Duration::from_millis(1));
    assert!(vouches(&mut member));
}

#[test]
fn the_vote_of_a_member_with_an_old_disk_counts_nowhere_even_after_its_next_start() {
    // R9: by its next start, its counters are higher than those that others remember.
    let mut member = start(initial_state());
    (2..=3).for_each(|peer| member.link(peer));
    assert!(member.votes());
    member.receive_verdict(2, Verdict::RolledBack);
    assert!(!member.votes());
    let generation = member.stored.iter().find_map(|record| match record {
        Record::OldDisk { generation } => Some(*generation),
        _ => None,
    });
    assert!(generation.is_some(), "it is on its disk");

    let old_disk = OldDisk::in_generation(generation);
    let mut again = start(InitialState { old_disk, ..initial_state() });
    (2..=3).for_each(|peer| again.link(peer));
    assert!(!again.votes());
    let (roster, ballot) = (voters(3), Ballot { round: 1, proposer: id(2), nonce: 0 });
    let prepare = EpochMessage::Prepare { target: roster.version.next(), previous: roster.hash(), ballot };
    let answers = again.hear(2, Message::Epoch(Box::new(prepare)));
    assert!(answers.iter().all(|answer| !matches!(answer, Message::Epoch(_))), "it may have promised something else");
    let found = old_disks(&again.core);
    assert!(found.len() == 1 && !found[0].contains("collective invite"), "an invitation needs quorum: {found:?}");

    let mut two = start(InitialState { old_disk, roster: voters(2), ..initial_state() });
    two.link(2);
    assert!(two.votes(), "the other one of two is in every majority, so it knows all that was decided");

    let mut roster = voters(3);
    roster.version.generation += 1;
    let mut recovered = start(InitialState { old_disk, roster, ..initial_state() });
    (2..=3).for_each(|peer| recovered.link(peer));
    assert!(recovered.votes(), "a recovery decided anew who counts");
}

#[test]
fn a_member_learns_from_a_suspicion_that_its_disk_is_old() {
    // A peer with a newer roster ignores the counters in lease requests, so a suspicion must reveal the rollback.
    let accused = |incarnation| {
        let mut member = start(initial_state());
        member.link(2);
        let ping = SwimFrame::Ping { seq: 1, incarnation: 1, accuses: Some(incarnation), reliable: true };
        member.hear(2, Message::Swim(ping));
        member.core.view().has_old_disk()
    };
    assert!(!accused(initial_state().stamp.incarnation), "that is a suspicion like any other");
    assert!(accused(initial_state().stamp.incarnation + 1), "it has never had that incarnation");
}

#[test]
fn a_member_with_an_old_disk_is_reported_by_the_others_and_can_be_invited_while_it_answers() {
    let mut member = start(initial_state());
    (2..=3).for_each(|peer| member.link(peer));
    member.wake_after(Duration::from_secs(4));
    member.be_granted(2);
    member.compare(2);
    member.wake_after(Duration::from_millis(1));
    assert_eq!(member.core.view().standing(), Standing::Seated);
    let says = |has_old_disk| Facts { has_old_disk, incarnation: 5, ..Facts::default() };
    let invite = |member: &mut Driver| {
        let terms = Request::Invite(call::Invite {
            name: "m3".parse().expect("a name"),
            role: Role::Voter,
            ttl_ms: 1_000,
            uses: 1,
        });
        let (id, requester) = (RequestId(1), None);
        member.handle(Event::Request { id, request: terms, requester, within_ms: 1_000, entropy: Box::new([1; 40]) });
        member.stored.iter().any(|record| matches!(record, Record::Invite(_)))
    };
    member.handle(Event::Gossip { peer: key(3), facts: says(false) });
    assert_eq!((old_disks(&member.core), invite(&mut member)), (Vec::new(), false));
    member.handle(Event::Gossip { peer: key(3), facts: says(true) });
    let found = old_disks(&member.core);
    assert!(found.len() == 1 && found[0].contains("collective invite"), "{found:?}");
    assert!(invite(&mut member));
}
