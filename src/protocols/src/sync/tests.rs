//! Tests of the sync protocol, with members connected by in-memory queues. Every message is encoded as a real frame.

mod guards;

use std::collections::VecDeque;

use collective_db::{Entity, Missing, Put, Vector};
use collective_nodes::attributes::PRESENT;
use collective_types::identity::{MemberId, SessionId};
use collective_types::name::NodeName;
use collective_types::time::{Instant, WallTime};

use super::*;
use crate::message::{Channel, Message, MessageError};

/// Decodes a frame in the same way as a member that receives it.
fn read(frame: &[u8]) -> Result<SyncMessage, MessageError> {
    match Message::decode(Channel::Sync, frame)? {
        Message::Sync(message) => Ok(message),
        other => panic!("the channel carries nothing else: {other:?}"),
    }
}

fn member(number: u8) -> MemberId {
    MemberId([number; 16])
}

/// One member: its database, its unsaved changes, and the acknowledgements of the others.
struct Replica {
    id: MemberId,
    documents: Documents,
    unsaved: Vec<ChangeId>,
    acks: Acks,
}

impl Replica {
    fn new(number: u8) -> Self {
        Self { id: member(number), documents: Documents::new(), unsaved: Vec::new(), acks: Acks::default() }
    }

    fn actor(&self) -> Actor {
        Actor::new(self.id, [0; 8])
    }

    /// Writes one attribute of one node and saves it.
    fn set(&mut self, node: &str, attribute: &str, value: &str) -> Vec<NewChange> {
        let entity = Entity::Node(NodeName::new(node).expect("a valid name"));
        let put = |attribute: &str, value: &str| Put {
            entity: entity.clone(),
            attribute: attribute.into(),
            value: Some(value.into()),
        };
        let puts = [put(PRESENT, "1"), put(attribute, value)];
        let changes = self.documents.write(&puts, self.actor(), WallTime(0)).expect("valid puts").changes;
        for change in &changes {
            self.documents.durable(&change.id);
        }
        changes
    }

    /// Returns the members, of three, that have reported a change as durable.
    fn holders(&self, id: &ChangeId) -> Vec<MemberId> {
        (1..=3).map(member).filter(|other| self.acks.is_durable_on(*other, id)).collect()
    }

    /// Makes everything durable and returns the messages for the peers.
    fn save(&mut self) -> Vec<SyncMessage> {
        let saved = std::mem::take(&mut self.unsaved);
        for id in &saved {
            self.documents.durable(id);
        }
        SyncMessage::durable(saved)
    }
}

/// A link between two members, with the frames in progress in each direction.
struct Link {
    resyncs: [Resync; 2],
    under_way: [VecDeque<Vec<u8>>; 2],
    bytes: usize,
    frames: usize,
}

impl Link {
    fn open(replicas: [&Replica; 2]) -> Self {
        let [(a, ask_b), (b, ask_a)] = replicas.map(|replica| Resync::start(1, &replica.documents));
        let mut link = Self { resyncs: [a, b], under_way: [VecDeque::new(), VecDeque::new()], bytes: 0, frames: 0 };
        link.send(1, [ask_b]);
        link.send(0, [ask_a]);
        link
    }

    fn send(&mut self, to: usize, messages: impl IntoIterator<Item = SyncMessage>) {
        for message in messages {
            let bytes = Message::Sync(message).encode();
            assert!(bytes.len() <= FRAME_BYTES_MAX, "{}", bytes.len());
            self.bytes += bytes.len();
            self.frames += 1;
            self.under_way[to].push_back(bytes);
        }
    }

    /// Delivers one message to one side; returns whether there was one.
    fn deliver(&mut self, to: usize, replica: &mut Replica, from: MemberId) -> bool {
        let Some(bytes) = self.under_way[to].pop_front() else { return false };
        let message = read(&bytes).expect("a frame of ours");
        let answers = answer(&message, &replica.documents).expect("both are of this release");
        self.send(1 - to, answers);
        match message {
            SyncMessage::Digests { round, root, digests } => {
                replica.acks.on_digests(from, root, &digests, &replica.documents).expect("digests");
                let send = self.resyncs[to].on_digests(round, &digests, &replica.documents).expect("digests");
                self.send(1 - to, send);
            }
            SyncMessage::Changes(changes) => {
                let step = self.resyncs[to].on_changes(&changes, &mut replica.documents, &|_| true).expect("a frame");
                self.take(to, replica, step);
            }
            SyncMessage::Snapshot { round, shard, part, more } => {
                let step = self.resyncs[to].on_snapshot(round, shard, (&part, more), &mut replica.documents, &|_| true);
                self.take(to, replica, step.expect("a part"));
            }
            SyncMessage::Durable { entries } => replica.acks.on_durable(from, &entries),
            _ => {}
        }
        true
    }

    fn take(&mut self, to: usize, replica: &mut Replica, step: Step) {
        assert_eq!(step.rejected, []);
        replica.unsaved.extend(step.save.iter().map(|change| change.id));
        replica.unsaved.extend(step.merged.into_iter().flat_map(|(_, new)| new));
        self.send(1 - to, step.send);
    }

    /// Delivers and saves until nothing is in progress.
    fn run(&mut self, a: &mut Replica, b: &mut Replica) {
        loop {
            let ids = [a.id, b.id];
            let delivered = self.deliver(0, a, ids[1]) | self.deliver(1, b, ids[0]);
            let (from_a, from_b) = (a.save(), b.save());
            self.send(1, from_a);
            self.send(0, from_b);
            if !delivered && self.under_way.iter().all(VecDeque::is_empty) {
                break;
            }
        }
    }

    fn is_done(&self, replicas: [&Replica; 2]) -> bool {
        (0..2).all(|side| self.resyncs[side].is_done(&replicas[side].documents))
    }
}

fn meet(a: &mut Replica, b: &mut Replica) -> Link {
    let mut link = Link::open([a, b]);
    link.run(a, b);
    assert!(link.is_done([a, b]));
    link
}

fn pull(documents: &Documents, shard: ShardId) -> SyncMessage {
    SyncMessage::Pull { round: 1, shard, generation: Generation::default(), vector: documents.applied(shard) }
}

/// Returns the answer to a query that needs no more than one.
fn only_answer(question: &SyncMessage, documents: &Documents) -> Option<SyncMessage> {
    let mut answers = answer(question, documents).expect("nothing is forgotten");
    assert!(answers.len() <= 1, "{answers:?}");
    answers.pop()
}

/// Takes two snapshots of every document, which drops all changes from the log.
fn forget(replica: &mut Replica) {
    for _ in 0..2 {
        ShardId::all().for_each(|shard| drop(replica.documents.take_snapshot(shard)));
    }
}

#[test]
fn a_member_that_lacks_compacted_changes_merges_snapshots() {
    let mut replicas = [Replica::new(1), Replica::new(2), Replica::new(3)];
    let [a, b, c] = &mut replicas;
    for i in 0..60 {
        a.set(&format!("n{i}"), "custom.x", "old");
    }
    meet(a, b);
    meet(b, c);
    // Each side writes and compacts on its own. Every write must reach all members, and no deleted value may return.
    let gone = Entity::Node(NodeName::new("n7").expect("a name"));
    let puts = [Put { entity: gone, attribute: PRESENT.into(), value: None }];
    let removed = a.documents.write(&puts, a.actor(), WallTime(0)).expect("valid").changes;
    a.documents.durable(&removed[0].id);
    for i in 0..40 {
        a.set(&format!("n{}", i + 10), "custom.x", &format!("a{i}"));
        b.set(&format!("n{}", i + 30), "custom.x", &format!("b{i}"));
    }
    forget(a);
    forget(b);
    c.set("n1", "custom.y", "late");
    meet(a, b);
    meet(b, c);
    meet(c, a);
    meet(a, b);
    assert_eq!(a.documents.digests(), b.documents.digests());
    assert_eq!(b.documents.digests(), c.documents.digests());
    for replica in &replicas {
        let get = |name: &str, attribute: &str| {
            let node = Entity::Node(NodeName::new(name).expect("a name"));
            (replica.documents.all(&node, attribute), replica.documents.get(&node, attribute).map(str::to_owned))
        };
        assert_eq!(get("n7", PRESENT), (vec![], None), "it stays removed");
        assert_eq!(get("n15", "custom.x").0, ["a5"]);
        assert_eq!(get("n65", "custom.x").0, ["b35"]);
        assert_eq!(get("n35", "custom.x").0, ["a25", "b5"], "both sides wrote it, and one of them had written more");
        assert_eq!(get("n1", "custom.y").0, ["late"]);
    }
}

#[test]
fn a_large_document_is_merged_from_its_parts_only_when_all_are_there() {
    use rand_chacha::rand_core::{Rng, SeedableRng};
    let mut random = rand_chacha::ChaCha8Rng::seed_from_u64(3);
    let (mut a, mut b) = (Replica::new(1), Replica::new(2));
    for i in 0..12 {
        let mut noise = vec![0; 45_000];
        random.fill_bytes(&mut noise);
        a.set("n1", &format!("custom.x{i}"), &data_encoding::BASE64.encode(&noise));
    }
    forget(&mut a);
    let (from_a, mut link) = (a.id, Link::open([&a, &b]));
    while link.deliver(0, &mut a, member(2)) {}
    let mut parts = 0;
    while b.unsaved.is_empty() {
        assert_eq!(b.documents.root(), Documents::new().root());
        link.deliver(1, &mut b, from_a);
        parts += 1;
        while link.deliver(0, &mut a, member(2)) {}
    }
    assert!(parts > 4, "{parts}");
    link.run(&mut a, &mut b);
    assert_eq!(a.documents.digests(), b.documents.digests());
}

#[test]
fn two_members_are_equal_after_a_long_divergence() {
    let (mut a, mut b) = (Replica::new(1), Replica::new(2));
    for i in 0..200 {
        a.set(&format!("n{}", i % 50), "custom.x", &format!("a{i}"));
        b.set(&format!("n{}", i % 70), "custom.x", &format!("b{i}"));
    }
    meet(&mut a, &mut b);
    assert_eq!(a.documents.digests(), b.documents.digests());
    assert_eq!(a.documents.nodes().count(), 70);
}

#[test]
fn three_members_in_a_chain_converge() {
    let mut replicas = [Replica::new(1), Replica::new(2), Replica::new(3)];
    for (number, replica) in replicas.iter_mut().enumerate() {
        for i in 0..30 {
            replica.set(&format!("n{i}"), "custom.x", &format!("{number}"));
        }
    }
    let [a, b, c] = &mut replicas;
    meet(a, b);
    meet(b, c);
    meet(a, b);
    assert_eq!(a.documents.root(), b.documents.root());
    assert_eq!(b.documents.root(), c.documents.root());
}

#[test]
fn a_reconnect_without_changes_costs_less_than_a_kilobyte() {
    let (mut a, mut b) = (Replica::new(1), Replica::new(2));
    for i in 0..300 {
        a.set(&format!("n{i}"), "custom.x", "1");
    }
    meet(&mut a, &mut b);
    let again = meet(&mut a, &mut b);
    assert!(again.bytes <= 1024, "{}", again.bytes);
    assert_eq!(again.frames, 4);
}

#[test]
fn many_changes_are_sent_in_bounded_compressed_frames() {
    // All changes belong to one document, so that one answer cannot hold them.
    const CHANGES: usize = 1_000;
    let (mut a, mut b) = (Replica::new(1), Replica::new(2));
    let mut bytes = 0;
    for i in 0..CHANGES {
        let value = format!("{}{i}", "value ".repeat(100));
        bytes += a.set("n1", "custom.x", &value).iter().map(|change| change.bytes.len()).sum::<usize>();
        b.set("n1", "custom.y", &i.to_string());
    }
    let link = meet(&mut a, &mut b);
    assert_eq!(a.documents.digests(), b.documents.digests());
    assert!(bytes > frame::SENT_BYTES, "{bytes}");
    assert!(link.bytes < bytes / 2, "{} of {bytes}", link.bytes);
    assert!(link.frames > 8, "{}", link.frames);
}

#[test]
fn ten_thousand_changes_are_synced_in_each_direction() {
    let (mut a, mut b) = (Replica::new(1), Replica::new(2));
    for i in 0..10_000 {
        a.set(&format!("n{}", i % 640), "custom.x", &i.to_string());
        b.set(&format!("n{}", i % 500), "custom.x", &i.to_string());
    }
    meet(&mut a, &mut b);
    assert_eq!(a.documents.digests(), b.documents.digests());
    assert_eq!(a.documents.nodes().count(), 640);
}

#[test]
fn values_that_do_not_deflate_still_fit_into_frames() {
    use rand_chacha::rand_core::{Rng, SeedableRng};
    let mut random = rand_chacha::ChaCha8Rng::seed_from_u64(3);
    let (mut a, mut b) = (Replica::new(1), Replica::new(2));
    for i in 0..12 {
        let mut noise = vec![0; 45_000];
        random.fill_bytes(&mut noise);
        a.set("n1", &format!("custom.x{i}"), &data_encoding::BASE64.encode(&noise));
    }
    meet(&mut a, &mut b);
    assert_eq!(a.documents.digests(), b.documents.digests());
}

#[test]
fn a_new_resync_completes_an_interrupted_one() {
    for cut in [1, 3, 6, 10, 15] {
        let (mut a, mut b) = (Replica::new(1), Replica::new(2));
        for i in 0..60 {
            a.set(&format!("n{i}"), "custom.x", "a");
            b.set(&format!("n{}", i + 30), "custom.x", "b");
        }
        let mut link = Link::open([&a, &b]);
        for _ in 0..cut {
            link.deliver(0, &mut a, member(2));
            link.deliver(1, &mut b, member(1));
        }
        assert!(!link.is_done([&a, &b]));
        drop(link);
        // Half of the received changes were saved before the connection broke. The rest is saved afterwards.
        let half = a.unsaved.len() / 2;
        for id in a.unsaved.drain(..half) {
            a.documents.durable(&id);
        }
        meet(&mut a, &mut b);
        assert_eq!(a.documents.digests(), b.documents.digests(), "cut after {cut}");
    }
}

#[test]
fn a_resync_is_done_only_when_the_received_changes_are_durable() {
    let (mut a, mut b) = (Replica::new(1), Replica::new(2));
    a.set("n1", "custom.x", "1");
    let mut link = Link::open([&a, &b]);
    while link.deliver(0, &mut a, member(2)) | link.deliver(1, &mut b, member(1)) {}
    assert_eq!(b.unsaved.len(), 1);
    assert!(link.resyncs[1].owed().is_empty());
    assert!(!link.resyncs[1].is_done(&b.documents));
    b.save();
    assert!(link.resyncs[1].is_done(&b.documents));
}

#[test]
fn pushed_changes_arrive_and_a_gap_is_pulled() {
    let (mut a, mut b) = (Replica::new(1), Replica::new(2));
    let mut link = meet(&mut a, &mut b);
    a.set("n1", "custom.x", "lost on the way");
    let second = a.set("n1", "custom.x", "2");
    link.send(1, push(&second));
    link.run(&mut a, &mut b);
    let n1 = Entity::Node(NodeName::new("n1").expect("a valid name"));
    assert_eq!(b.documents.get(&n1, "custom.x"), Some("2"));
    assert_eq!(a.documents.root(), b.documents.root());

    let third = a.set("n1", "custom.x", "3");
    let frames = link.frames;
    link.send(1, push(&third));
    link.run(&mut a, &mut b);
    assert_eq!(b.documents.get(&n1, "custom.x"), Some("3"));
    assert_eq!(link.frames, frames + 2, "the push and its acknowledgement");
}

#[test]
fn at_most_four_documents_are_pulled_at_once() {
    let (mut a, b) = (Replica::new(1), Replica::new(2));
    for i in 0..200 {
        a.set(&format!("n{i}"), "custom.x", "1");
    }
    let (mut resync, _) = Resync::start(1, &b.documents);
    let digests = a.documents.digests();
    let send = resync.on_digests(1, digests.as_flattened(), &b.documents).expect("digests");
    assert_eq!(send.iter().filter(|message| matches!(message, SyncMessage::Pull { .. })).count(), 4);
    assert_eq!(resync.on_digests(1, digests.as_flattened(), &b.documents), Ok(Vec::new()), "only once");
}

#[test]
fn a_malformed_frame_is_an_error() {
    use rand_chacha::rand_core::{Rng, SeedableRng};
    let mut a = Replica::new(1);
    a.set("n1", "custom.x", "1");
    let shard = ShardId::all().find(|shard| !a.documents.vector(*shard).is_empty()).expect("written");
    let empty = Documents::new();
    let good = Message::Sync(only_answer(&pull(&empty, shard), &a.documents).expect("an answer")).encode();
    let mut random = rand_chacha::ChaCha8Rng::seed_from_u64(2);
    let (mut errors, mut documents) = (0, Documents::new());
    for _ in 0..5_000 {
        let mut bytes = good.clone();
        for _ in 0..=random.next_u32() % 3 {
            let at = random.next_u32() as usize % bytes.len();
            bytes[at] = random.next_u32() as u8;
        }
        match read(&bytes) {
            Ok(SyncMessage::Changes(changes)) => {
                let (mut resync, _) = Resync::start(1, &documents);
                if resync.on_changes(&changes, &mut documents, &|actor| actor == a.actor()).is_err() {
                    errors += 1;
                }
            }
            Ok(message) => drop(answer(&message, &documents)),
            Err(_) => errors += 1,
        }
    }
    assert!(errors > 1_000, "{errors}");
    assert!(matches!(read(&vec![0; crate::message::FRAME_BYTES_MAX + 1]), Err(MessageError::TooLong(_))));
    assert!(matches!(read(&[]), Err(MessageError::Malformed(_))));
    assert!(matches!(read(&good[..good.len() - 1]), Err(MessageError::Malformed(_))));
}

#[test]
fn decompression_bombs_truncated_frames_and_frames_without_progress_are_rejected() {
    use std::io::Write;
    let mut encoder = flate2::write::DeflateEncoder::new(Vec::new(), flate2::Compression::best());
    encoder.write_all(&vec![0; 64 << 20]).expect("in memory");
    let bomb = encoder.finish().expect("in memory");
    assert!(bomb.len() < FRAME_BYTES_MAX);
    let frame = |encoding, body: &[u8], more| Changes {
        round: 0,
        shard: ShardId::SETTINGS,
        generation: Generation(0),
        encoding,
        body: body.to_vec(),
        more,
    };
    assert_eq!(frame(Encoding::Deflate, &bomb, false).unpack(&mut Vec::new()), Err(SyncError::Inflate));
    assert_eq!(frame(Encoding::Deflate, b"no deflate", false).unpack(&mut Vec::new()), Err(SyncError::Inflate));
    assert_eq!(frame(Encoding::Raw, &[0, 0, 0, 9, 1], false).unpack(&mut Vec::new()), Err(SyncError::Cut));
    assert_eq!(frame(Encoding::Raw, &[0, 0], false).unpack(&mut Vec::new()), Err(SyncError::Cut));
    let mut documents = Documents::new();
    let (mut resync, _) = Resync::start(1, &documents);
    let promised = resync.on_changes(&frame(Encoding::Raw, &[], true), &mut documents, &|_| true);
    assert_eq!(promised, Err(SyncError::NoProgress));
    assert_eq!(resync.on_digests(1, &[0; 9], &documents), Err(SyncError::Digests));
}

#[test]
fn a_rejected_change_leaves_only_its_own_document_incomplete() {
    let (mut a, b) = (Replica::new(1), Replica::new(2));
    for i in 0..40 {
        a.set(&format!("n{i}"), "custom.x", "1");
    }
    let unknown = Replica::new(9).actor();
    let change = {
        let puts =
            [Put { entity: Entity::Settings, attribute: "custom.x".into(), value: Some("from a stranger".into()) }];
        a.documents.write(&puts, unknown, WallTime(0)).expect("valid").changes.remove(0)
    };
    a.documents.durable(&change.id);

    let mut documents = b.documents;
    let (mut resync, ask) = Resync::start(1, &documents);
    let mut under_way = VecDeque::from([ask]);
    let mut rejected = Vec::new();
    while let Some(question) = under_way.pop_front() {
        match only_answer(&question, &a.documents) {
            Some(SyncMessage::Digests { round, digests, .. }) => {
                under_way.extend(resync.on_digests(round, &digests, &documents).expect("digests"));
            }
            Some(SyncMessage::Changes(changes)) => {
                let step = resync.on_changes(&changes, &mut documents, &|actor| actor != unknown).expect("a frame");
                for change in step.save {
                    documents.durable(&change.id);
                }
                rejected.extend(step.rejected);
                under_way.extend(step.send);
            }
            _ => {}
        }
    }
    assert_eq!(rejected, [(ShardId::SETTINGS, Rejected::UnknownActor(unknown))]);
    assert_eq!(resync.owed().iter().copied().collect::<Vec<_>>(), [ShardId::SETTINGS]);
    assert!(!resync.is_done(&documents));
    assert_eq!(documents.nodes().count(), 40);
}

#[test]
fn a_document_of_another_generation_stays_incomplete() {
    let mut a = Replica::new(1);
    a.set("n1", "custom.x", "1");
    let mut documents = Documents::new();
    let (mut resync, _) = Resync::start(1, &documents);
    let send = resync.on_digests(1, a.documents.digests().as_flattened(), &documents).expect("digests");
    let Some(SyncMessage::Pull { shard, .. }) = send.last() else { panic!("a pull expected: {send:?}") };
    let missing = Missing { changes: Vec::new(), more: false };
    let other = Changes::of_pull(1, *shard, Generation(1), missing);
    let step = resync.on_changes(&other, &mut documents, &|_| true).expect("a frame");
    assert_eq!(step.rejected, [(*shard, Rejected::Generation(Generation(1)))]);
    assert!(!resync.is_done(&documents));
}

#[test]
fn acknowledgements_are_cumulative_and_count_members_once() {
    let mut a = Replica::new(1);
    let first = a.set("n1", "custom.x", "1").remove(0).id;
    let second = a.set("n1", "custom.x", "2").remove(0).id;
    a.acks.on_durable(member(2), &[first]);
    a.acks.on_durable(member(3), &[second]);
    a.acks.on_durable(member(3), &[first]);
    assert_eq!(a.holders(&first), [member(2), member(3)]);
    assert_eq!(a.holders(&second), [member(3)]);
}

#[test]
fn acknowledgements_from_an_earlier_session_are_discarded() {
    let mut a = Replica::new(1);
    let of_a = a.set("n1", "custom.x", "1").remove(0).id;
    for id in [member(2), member(3)] {
        assert!(!a.acks.on_session(id, SessionId([1; 8])));
        a.acks.on_durable(id, &[of_a]);
    }
    assert!(!a.acks.on_session(member(2), SessionId([1; 8])), "a link that came back");
    assert_eq!(a.holders(&of_a), [member(2), member(3)]);
    assert!(a.acks.on_session(member(2), SessionId([2; 8])));
    assert_eq!(a.holders(&of_a), [member(3)]);
    a.acks.on_durable(member(2), &[of_a]);
    a.acks.keep_only(|id| *id == member(2));
    assert_eq!(a.holders(&of_a), [member(2)]);
}

#[test]
fn a_comparison_reveals_the_durable_changes_of_the_peer() {
    let (mut a, mut b) = (Replica::new(1), Replica::new(2));
    let of_a = a.set("n1", "custom.x", "1").remove(0).id;
    meet(&mut a, &mut b);
    assert_eq!(a.holders(&of_a), [b.id], "said when it was saved");
    a.acks = Acks::default();
    meet(&mut a, &mut b);
    assert_eq!(a.holders(&of_a), [b.id], "told by equal roots");
    a.acks = Acks::default();
    b.set("n1", "custom.y", "1");
    meet(&mut a, &mut b);
    assert_eq!(a.holders(&of_a), [b.id], "said before the pull");
}

#[test]
fn a_durability_query_returns_the_durable_changes() {
    // R13.
    let (mut a, mut b) = (Replica::new(1), Replica::new(2));
    let first = a.set("n1", "custom.x", "1").remove(0).id;
    let second = a.set("n1", "custom.x", "2").remove(0).id;
    let ask = |replica: &mut Replica, id: ChangeId| {
        let question = SyncMessage::ask(vec![id]).next().expect("a question");
        match only_answer(&question, &replica.documents) {
            Some(SyncMessage::Durable { entries }) => entries,
            None => Vec::new(),
            other => panic!("{other:?}"),
        }
    };
    assert_eq!(ask(&mut a, first), vec![second], "all of its author's changes up to the last");
    assert_eq!(ask(&mut a, ChangeId { generation: Generation(1), ..first }), vec![], "of another generation");
    assert_eq!(ask(&mut b, first), vec![]);
    assert_eq!(SyncMessage::ask(vec![first; 4_001]).count(), 2, "no frame is too long");
}

#[test]
fn a_difference_is_compared_when_it_outlives_two_rounds() {
    let mut watch = Watch::default();
    let (mine, theirs) = ([1; 8], [2; 8]);
    let mut is_due = |theirs| {
        watch.observe(member(2), theirs, mine, Instant::default());
        watch.apart(|_| true).is_some()
    };
    assert_eq!([(); 6].map(|()| is_due(theirs)), [false, false, true, false, false, true]);
    assert!(!is_due(theirs));
    assert!(!is_due(mine));
    assert!(!is_due(theirs));
    assert!(!is_due(theirs));
}

#[test]
fn every_message_reads_back_from_its_frame() {
    let mut a = Replica::new(1);
    let changes = a.set("n1", "custom.x", "1");
    let id = changes[0].id;
    let mut messages = push(&changes);
    messages.extend(SyncMessage::durable([id]));
    messages.push(SyncMessage::Compare { round: 1, root: [1; 8] });
    messages.push(SyncMessage::Digests { round: 1, root: [1; 8], digests: vec![1; 520] });
    messages.extend(SyncMessage::ask(vec![id]));
    let vector = Vector::from([(a.actor(), 7)]);
    messages.push(SyncMessage::Pull { round: 1, shard: id.shard, generation: Generation(0), vector });
    messages.push(SyncMessage::Snapshot { round: 1, shard: id.shard, part: vec![1; 9], more: true });
    for message in messages {
        assert_eq!(read(&Message::Sync(message.clone()).encode()), Ok(message));
    }
}

#[test]
fn a_second_comparison_waits_until_the_changes_of_the_first_are_durable() {
    let (mut a, mut b) = (Replica::new(1), Replica::new(2));
    b.set("n1", "custom.x", "1");
    let (of_a, of_b) = (a.id, b.id);
    let compare = |a: &mut Replica, b: &mut Replica| {
        let mut link = Link::open([a, b]);
        while link.deliver(0, a, of_b) | link.deliver(1, b, of_a) {}
        link
    };
    let first = compare(&mut a, &mut b);
    assert!(!first.resyncs[0].is_done(&a.documents), "it is not durable yet");
    let second = compare(&mut a, &mut b);
    assert!(!second.resyncs[0].is_done(&a.documents), "nothing came, for it is here; but it is not durable yet");
    a.save();
    assert!(first.resyncs[0].is_done(&a.documents) && second.resyncs[0].is_done(&a.documents));
}

#[test]
fn changes_from_another_link_complete_a_resync_only_once_durable() {
    let (mut a, mut b, mut c) = (Replica::new(1), Replica::new(2), Replica::new(3));
    for i in 0..200 {
        b.set(&format!("n{i}"), "custom.x", "1");
    }
    meet(&mut b, &mut c);
    let (of_a, of_b, of_c) = (a.id, b.id, c.id);
    let mut with_b = Link::open([&a, &b]);
    // `a` has pulled only the first documents from `b` when it receives all of them from `c`.
    while with_b.deliver(1, &mut b, of_a) {}
    with_b.deliver(0, &mut a, of_b);
    with_b.deliver(0, &mut a, of_b);
    let mut with_c = Link::open([&a, &c]);
    while with_c.deliver(0, &mut a, of_c) | with_c.deliver(1, &mut c, of_a) {}
    while with_b.deliver(0, &mut a, of_b) | with_b.deliver(1, &mut b, of_a) {}
    assert!(with_b.resyncs[0].owed().is_empty(), "nothing is missing");
    assert!(!with_b.resyncs[0].is_done(&a.documents), "none of it is durable");
    let last = a.unsaved.split_off(a.unsaved.len() - 1);
    a.save();
    assert!(!with_b.resyncs[0].is_done(&a.documents), "the last change is not durable");
    a.unsaved = last;
    a.save();
    assert!(with_b.resyncs[0].is_done(&a.documents));
}

#[test]
fn a_redundant_snapshot_completes_a_resync_only_once_its_changes_are_durable() {
    let (mut a, mut b) = (Replica::new(1), Replica::new(2));
    let change = b.set("n1", "custom.x", "1").remove(0);
    forget(&mut b);
    let (of_a, of_b) = (a.id, b.id);
    let mut link = Link::open([&a, &b]);
    while link.deliver(1, &mut b, of_a) {}
    while link.deliver(0, &mut a, of_b) {}
    // `a` has asked for the document when the change arrives from another member.
    a.documents.receive(change.id.shard, change.id.generation, &change.bytes, &|_| true, false).expect("valid");
    while link.deliver(1, &mut b, of_a) | link.deliver(0, &mut a, of_b) {}
    assert!(link.resyncs[0].owed().is_empty() && !link.resyncs[0].is_done(&a.documents));
    a.documents.durable(&change.id);
    assert!(link.resyncs[0].is_done(&a.documents));
}

#[test]
fn an_idle_member_remembers_its_earlier_roots() {
    let mut watch = Watch::default();
    watch.have([1; 8]);
    (0..10_000).for_each(|_| watch.have([2; 8]));
    watch.on_root(MemberId([2; 16]), [1; 8], Instant::ZERO);
    assert_eq!(watch.due(), None, "the other member is behind, not ahead");
}
