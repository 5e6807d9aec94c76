//! Which frames complete a comparison (R12), and which reports prove that a change is durable (R13).

use super::*;

/// An empty member that has compared its documents with a peer in round 1, and is pulling the peer's only change.
struct Pulling {
    peer: Replica,
    change: NewChange,
    documents: Documents,
    resync: Resync,
}

impl Pulling {
    fn new() -> Self {
        let mut peer = Replica::new(1);
        let change = peer.set("n1", "custom.x", "1").remove(0);
        let documents = Documents::new();
        let (mut resync, _) = Resync::start(1, &documents);
        let send = resync.on_digests(1, peer.documents.digests().as_flattened(), &documents);
        assert_eq!(send, Ok(vec![pull(&documents, change.id.shard)]));
        Self { peer, change, documents, resync }
    }

    fn on_change(&mut self, round: u64, bytes: Vec<u8>, more: bool) -> Step {
        let missing = Missing { changes: vec![bytes], more };
        let frame = Changes::of_pull(round, self.change.id.shard, Generation::default(), missing);
        self.resync.on_changes(&frame, &mut self.documents, &|_| true).expect("a frame")
    }

    fn on_snapshot(&mut self, round: u64, part: &[u8], more: bool) -> Result<Step, SyncError> {
        self.resync.on_snapshot(round, self.change.id.shard, (part, more), &mut self.documents, &|_| true)
    }

    fn fetch(&mut self) -> Vec<SyncMessage> {
        self.resync.fetch(self.change.id.shard, &self.documents)
    }

    fn is_done(&self) -> bool {
        self.resync.is_done(&self.documents)
    }
}

#[test]
fn only_the_first_valid_digests_of_the_current_round_count() {
    let documents = Documents::new();
    let (mut resync, _) = Resync::start(2, &documents);
    assert_eq!(resync.on_digests(2, &[0; 8 * SHARDS + 1], &documents), Err(SyncError::Digests));
    for (round, digests, is_done) in [(1, vec![], false), (2, vec![], true), (2, vec![1; 8 * SHARDS], true)] {
        assert_eq!(resync.on_digests(round, &digests, &documents), Ok(Vec::new()));
        assert_eq!(resync.is_done(&documents), is_done);
    }
}

#[test]
fn only_the_last_frame_of_the_current_pull_completes_a_document() {
    for (round, more, is_done) in [(0, false, false), (2, false, false), (1, true, false), (1, false, true)] {
        let mut pulling = Pulling::new();
        let step = pulling.on_change(round, pulling.change.bytes.to_vec(), more);
        assert_eq!((step.save.len(), step.send.len()), (1, usize::from(more)));
        pulling.documents.durable(&pulling.change.id);
        assert_eq!(pulling.is_done(), is_done, "round {round}, more: {more}");
    }
}

#[test]
fn a_gap_in_pushes_during_a_pull_causes_another_pull() {
    let mut pulling = Pulling::new();
    let pushed = pulling.peer.set("n1", "custom.x", "2").remove(0);
    assert_eq!(pulling.on_change(0, pushed.bytes.to_vec(), false), Step::default());
    let step = pulling.on_change(1, pulling.change.bytes.to_vec(), false);
    assert_eq!(step.send, [pull(&pulling.documents, pushed.id.shard)]);
}

#[test]
fn a_comparison_does_not_wait_for_later_writes_to_be_saved() {
    let mut pulling = Pulling::new();
    let [pushed, fetched] = ["2", "3"].map(|value| pulling.peer.set("n1", "custom.x", value).remove(0));
    pulling.on_change(1, pulling.change.bytes.to_vec(), false);
    pulling.on_change(0, pushed.bytes.to_vec(), false);
    assert_eq!(pulling.fetch().len(), 1);
    assert_eq!(pulling.on_change(1, fetched.bytes.to_vec(), false).save.len(), 1);
    assert!(!pulling.is_done());
    pulling.documents.durable(&pulling.change.id);
    assert!(pulling.is_done());
}

#[test]
fn a_snapshot_is_merged_only_as_the_answer_to_a_current_pull() {
    let mut pulling = Pulling::new();
    for (round, value, is_merged) in [(2, "2", false), (1, "3", true), (1, "4", false)] {
        pulling.peer.set("n1", "custom.x", value);
        let packed = pulling.peer.documents.packed(pulling.change.id.shard);
        assert_eq!(pulling.on_snapshot(round, &packed, false).expect("a part").merged.is_some(), is_merged);
    }
}

#[test]
fn a_document_with_a_rejected_answer_stays_incomplete_and_can_be_fetched_again() {
    for is_snapshot in [false, true] {
        let mut pulling = Pulling::new();
        assert_eq!(pulling.fetch(), [], "a pull is in progress");
        assert_eq!(pulling.on_snapshot(1, b"damaged", true), Ok(Step::default()));
        let step = if is_snapshot {
            pulling.on_snapshot(1, b"damaged", false).expect("a part")
        } else {
            pulling.on_change(1, b"damaged".to_vec(), false)
        };
        assert_eq!((step.rejected.len(), step.send.len(), pulling.is_done()), (1, 0, false));
        assert_eq!(pulling.fetch().len(), 1);
        let packed = pulling.peer.documents.packed(pulling.change.id.shard);
        assert!(pulling.on_snapshot(1, &packed, false).expect("a part").merged.is_some());
    }
}

#[test]
fn a_snapshot_beyond_the_size_limit_is_an_error() {
    let mut pulling = Pulling::new();
    assert_eq!(pulling.on_snapshot(1, &vec![0; SNAPSHOT_BYTES_MAX], true), Ok(Step::default()));
    assert_eq!(pulling.on_snapshot(1, &[0], true), Err(SyncError::Endless));
}

#[test]
fn only_an_equal_digest_or_root_acknowledges_a_change() {
    for has_digests in [false, true] {
        let mut replica = Replica::new(1);
        let report = |documents: &Documents| {
            (documents.root(), if has_digests { documents.digests().as_flattened().to_vec() } else { Vec::new() })
        };
        for value in ["1", "2"] {
            let before = report(&replica.documents);
            let id = replica.set("n1", "custom.x", value).remove(0).id;
            for ((root, digests), is_durable) in [(before, false), (report(&replica.documents), true)] {
                replica.acks.on_digests(member(2), root, &digests, &replica.documents).expect("digests");
                assert_eq!(replica.acks.is_durable_on(member(2), &id), is_durable);
            }
        }
    }
}

#[test]
fn forgotten_acknowledgements_of_a_document_return_with_the_next_comparison() {
    let mut replica = Replica::new(1);
    let id = replica.set("n1", "custom.x", "1").remove(0).id;
    let Replica { documents, mut acks, .. } = replica;
    for (forgotten, is_durable) in [(id.shard, false), (ShardId::SETTINGS, true)] {
        acks.on_digests(member(2), documents.root(), &[], &documents).expect("digests");
        acks.forget(&[forgotten].into());
        assert_eq!(acks.is_durable_on(member(2), &id), is_durable);
    }
}

#[test]
fn an_answer_without_proof_serves_pulls_but_acknowledges_nothing() {
    let mut replica = Replica::new(1);
    let id = replica.set("n1", "custom.x", "1").remove(0).id;
    let Replica { documents, mut acks, .. } = replica;
    let pull = pull(&Documents::new(), id.shard);
    assert_eq!(answer_without_proof(&pull, &documents), answer(&pull, &documents));
    assert_eq!(answer_without_proof(&SyncMessage::Ask { entries: vec![id] }, &documents), Ok(Vec::new()));
    let answers = answer_without_proof(&Resync::start(1, &documents).1, &documents).expect("an answer");
    let [SyncMessage::Digests { round: 1, root, digests }] = &answers[..] else { panic!("{answers:?}") };
    acks.on_digests(member(2), *root, digests, &documents).expect("digests");
    assert!(!acks.is_durable_on(member(2), &id));
}

#[test]
fn the_answer_to_a_durability_query_includes_concurrent_changes() {
    let mut replicas = [Replica::new(1), Replica::new(2)];
    let ids = replicas.each_mut().map(|replica| replica.set("n1", "custom.x", "1").remove(0).id);
    let [a, b] = &mut replicas;
    meet(a, b);
    assert_eq!(answer(&SyncMessage::Ask { entries: vec![ids[0]] }, &b.documents), Ok(SyncMessage::durable(ids)));
}

#[test]
fn pushed_changes_share_a_frame_only_within_one_document() {
    let mut author = Replica::new(1);
    let mut peer = Replica::new(2);
    let mut link = meet(&mut author, &mut peer);
    let changes = [("n1", "1"), ("n1", "2"), ("n2", "3")].map(|(node, value)| author.set(node, "custom.x", value));
    let frames = push(&changes.concat());
    assert_eq!(frames.len(), 2);
    link.send(1, frames);
    link.run(&mut author, &mut peer);
    assert_eq!(author.documents.root(), peer.documents.root());
}
