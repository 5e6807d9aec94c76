//! Tests of what a member reports about changes that are applied but not durable yet.

use super::*;

const SHARD: ShardId = ShardId::SETTINGS;

/// Writes puts to one document at a logical time, without making them durable.
fn begin_write(documents: &mut Documents, puts: &[Put], actor: Actor, time: u64) -> NewChange {
    let options = WriteOptions { time: LogicalTime(time), leaves_tombstones: true, rewrites: false };
    let batches = documents.cut_with(puts.to_vec(), options).expect("valid puts");
    documents.write_batch(&batches[0], actor, NOON, None).expect("writable").changes.remove(0)
}

#[test]
fn a_save_makes_its_change_and_earlier_ones_durable_but_no_later_one() {
    let mut documents = Documents::new();
    assert_eq!((documents.tips(SHARD), Vec::from_iter(documents.durable_tips(SHARD))), (vec![], vec![]));
    let ids = [(1, "a"), (2, "b"), (2, "c")].map(|(author, value)| {
        begin_write(&mut documents, &[put(&Entity::Settings, "custom.a", value)], actor(author), 10).id
    });
    // A repeated report must not count for the next change of that author.
    documents.durable(&ids[1]);
    documents.durable(&ids[1]);

    assert_eq!(ids.map(|id| documents.is_durable(&id)), [true, true, false]);
    assert_eq!(ids.map(|id| documents.is_applied(&id)), [true; 3]);
    assert_eq!((documents.tips(SHARD), Vec::from_iter(documents.durable_tips(SHARD))), (vec![ids[2]], vec![ids[1]]));
    assert_eq!(documents.history([SHARD]).in_memory().count(), 2);
    for unknown in [ChangeId { seq: 2, ..ids[0] }, ChangeId { generation: Generation(1), ..ids[0] }] {
        assert!(!documents.is_applied(&unknown) && !documents.is_durable(&unknown), "{unknown:?}");
    }
}

#[test]
fn a_read_ahead_sees_the_unsaved_value_of_each_node_in_a_change() {
    let shard = node("n0").shard();
    let nodes = Vec::from_iter((0..).map(|n| node(&format!("n{n}"))).filter(|node| node.shard() == shard).take(3));
    let mut documents = Documents::new();
    for node in &nodes {
        write(&mut documents, &[put(node, PRESENT, "1"), put(node, "custom.a", "old")], actor(1));
    }
    let puts = Vec::from_iter(nodes.iter().map(|node| put(node, "custom.a", node.name())));
    let batches = documents.cut(puts).expect("valid puts");
    // The requester is stored last but with the first node, so the change is not ordered by node.
    documents.write_batch(&batches[0], actor(1), NOON, Some(&Requester::new("ann", "attrib"))).expect("writable");
    assert_eq!(documents.all_ahead(&nodes[0], REQUESTER).len(), 1);
    for node in &nodes {
        assert_eq!(documents.get(node, "custom.a"), Some("old"));
        assert_eq!(documents.all_ahead(node, "custom.a"), [node.name()]);
        assert!(documents.all_ahead(node, "custom.b").is_empty());
        let ahead = documents.values_ahead_for(node, &["custom.b".to_owned(), "custom.a".to_owned()]);
        assert_eq!(ahead.get(node, "custom.a"), Some(node.name()));
    }
}

#[test]
fn a_read_ahead_lists_concurrent_values_from_the_latest_down_to_a_deletion() {
    let mut documents = Documents::new();
    for (time, value) in [(3, Some("later")), (1, Some("deleted")), (4, Some("latest")), (2, None)] {
        let puts = [Put::setting("custom.a", value.map(str::to_owned))];
        let changes = late_writes::write_at(&mut Documents::new(), &puts, actor(time), time.into());
        receive(&mut documents, &changes[0]).expect("a valid change");
    }
    assert_eq!(documents.all_ahead(&Entity::Settings, "custom.a"), ["latest", "later"]);
}

#[test]
fn the_latest_time_includes_unsaved_changes_and_snapshots_and_never_goes_back() {
    let mut receiver = Documents::new();
    let mut merger = Documents::new();
    assert!(!receiver.has_logical_times());
    for (time, latest) in [(20, 20), (10, 20), (30, 30)] {
        let mut peer = Documents::new();
        let change = begin_write(&mut peer, &[put(&Entity::Settings, "custom.a", "1")], actor(time), time.into());
        peer.durable(&change.id);
        receive(&mut receiver, &change).expect("a valid change");
        merger.merge(SHARD, &peer.packed(SHARD), &|_| true).expect("a valid snapshot");
        assert_eq!([receiver.latest(), merger.latest()], [LogicalTime(latest); 2]);
    }
    let (restarted, _) = Documents::load(vec![receiver.take_snapshot(SHARD).snapshot], Vec::new());
    assert_eq!(restarted.latest(), LogicalTime(30));
    assert!(restarted.has_logical_times());
}

#[test]
fn commands_prepared_from_the_same_values_conflict_in_their_attributes_but_not_in_their_marks() {
    let mut documents = Documents::new();
    let n1 = node("n1");
    write(&mut documents, &[put(&n1, PRESENT, "1"), put(&n1, MOVED, "0")], actor(1));
    let commands = [
        vec![put(&n1, MOVED, "1"), put(&n1, "custom.a", "1")],
        vec![put(&n1, MOVED, "2"), put(&n1, "custom.a", "2")],
        // It has not seen the new marks, so it must not delete them.
        vec![delete(&n1, MOVED)],
    ];
    for batches in commands.map(|puts| documents.cut(puts).expect("valid puts")) {
        documents.write_batch(&batches[0], actor(1), NOON, Some(&Requester::new("ann", "attrib"))).expect("writable");
    }
    assert_eq!(documents.all_ahead(&n1, "custom.a"), ["2", "1"]);
    assert_eq!(documents.all_ahead(&n1, MOVED), ["2"]);
    assert_eq!(documents.all_ahead(&n1, REQUESTER).len(), 1);
}

#[test]
fn peers_accept_a_write_that_replaces_marks_which_arrived_in_any_order() {
    let mut documents = Documents::new();
    for author in [3, 2] {
        let change = begin_write(&mut Documents::new(), &[put(&node("n1"), MOVED, "1")], actor(author), 10);
        receive(&mut documents, &change).expect("a valid change");
    }
    let mut peer = documents.clone();
    take(&mut peer, &begin_write(&mut documents, &[put(&node("n1"), MOVED, "2")], actor(1), 20));
    assert_eq!(peer.all(&node("n1"), MOVED), ["2"]);
}
