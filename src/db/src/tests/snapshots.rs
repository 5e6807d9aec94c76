//! Tests of when snapshots are due, what moves to the history with them, and how those of peers are merged.

use super::*;

const SHARD: ShardId = ShardId::SETTINGS;

fn set(documents: &mut Documents, author: u8, attribute: &str, value: &str) -> NewChange {
    write(documents, &[put(&Entity::Settings, attribute, value)], actor(author)).remove(0)
}

/// Merges the document of a peer and makes it durable at once.
fn merge(documents: &mut Documents, peer: &Documents) -> NewSnapshot {
    let (stored, new) = documents.merge(SHARD, &peer.packed(SHARD), &|_| true).expect("valid").expect("new changes");
    documents.durable(&new[0]);
    stored
}

fn restart(stored: &NewSnapshot, changes: &[&NewChange]) -> Documents {
    let changes = changes.iter().map(|change| (change.id, change.bytes.to_vec())).collect();
    let (documents, damages) = Documents::load(vec![stored.snapshot.clone()], changes);
    assert_eq!(damages, []);
    documents
}

fn moved_to_history(stored: &NewSnapshot) -> Vec<Vec<u8>> {
    stored.past_changes().iter().map(|change| change.bytes.to_vec()).collect()
}

fn replaced_values(stored: &NewSnapshot) -> Vec<String> {
    stored
        .past_changes()
        .iter()
        .flat_map(|change| &change.replaced)
        .map(|replaced| replaced.value.to_string())
        .collect()
}

#[test]
fn a_snapshot_is_due_once_the_changes_exceed_both_the_threshold_and_the_last_snapshot() {
    let mut documents = Documents::new();
    let numbers = String::from_iter((0..400).map(|number| number.to_string()));
    let bytes = set(&mut documents, 1, "custom.a", &numbers).bytes.len();
    for (threshold, is_due) in [(bytes, false), (bytes - 1, true)] {
        documents.snapshot_after(threshold);
        assert_eq!(documents.is_snapshot_due(SHARD), is_due);
    }
    let stored = documents.take_snapshot(SHARD);
    for mut documents in [documents, restart(&stored, &[])] {
        documents.snapshot_after(0);
        set(&mut documents, 2, "custom.b", "short");
        assert!(!documents.is_snapshot_due(SHARD));
        set(&mut documents, 2, "custom.b", &numbers);
        assert!(documents.is_snapshot_due(SHARD) && !documents.is_log_full(SHARD));
        set(&mut documents, 2, "custom.b", &"x".repeat(LOGGED_BYTES_MAX));
        assert!(documents.is_log_full(SHARD));
    }
}

#[test]
fn forgetting_stored_changes_keeps_only_those_after_the_snapshot() {
    let mut documents = Documents::new();
    let first = set(&mut documents, 1, "custom.a", "1");
    let stored = documents.take_snapshot(SHARD);
    let second = set(&mut documents, 1, "custom.a", "2");
    let both = documents.missing(SHARD, &Vector::new(), first.bytes.len() + second.bytes.len()).changes();
    assert_eq!((both.changes.len(), both.more), (2, false));

    documents.forget_stored(SHARD);
    assert_eq!(documents.missing(SHARD, &Vector::new(), usize::MAX), Lacking::Snapshot);
    assert_eq!(documents.history([SHARD]).in_memory().count(), 1);
    let rest = documents.missing(SHARD, &stored.covers, 1).changes();
    assert_eq!(rest, Missing { changes: vec![second.bytes.to_vec()], more: false }, "one change may exceed the limit");
}

#[test]
fn changes_that_a_snapshot_left_in_the_store_reach_the_history_after_a_restart() {
    let mut documents = Documents::new();
    let written = documents.write(&[put(&Entity::Settings, "custom.a", "1")], actor(1), NOON).expect("valid");
    let unsaved = &written.changes[0];
    let stored = documents.take_snapshot(SHARD);
    assert!(stored.past_changes().is_empty() && stored.covers.is_empty());
    let later = set(&mut documents, 1, "custom.a", "2");

    let next = restart(&stored, &[unsaved, &later]).take_snapshot(SHARD);
    assert_eq!(moved_to_history(&next), [&*unsaved.bytes, &*later.bytes]);
    assert_eq!(replaced_values(&next), ["1"]);
    assert_eq!(documents.take_snapshot(SHARD).past_changes(), next.past_changes(), "as without a restart");
}

#[test]
fn a_snapshot_is_merged_only_if_its_authors_are_members_and_it_has_a_new_change() {
    let mut peer = Documents::new();
    set(&mut peer, 1, "custom.a", "1");
    let mut here = peer.clone();
    assert_eq!(here.merge(SHARD, &peer.packed(SHARD), &|_| true), Ok(None));
    let change = set(&mut peer, 2, "custom.a", "2");
    let packed = peer.packed(SHARD);
    assert_eq!(here.merge(SHARD, &packed, &|author| author != actor(2)), Err(Rejected::UnknownActor(actor(2))));
    let (_, new) = here.merge(SHARD, &packed, &|_| true).expect("valid").expect("a new change");
    assert_eq!(new, [change.id]);
}

#[test]
fn each_merged_snapshot_becomes_visible_with_its_own_save() {
    let mut peer = Documents::new();
    let mut here = Documents::new();
    let saves = ["1", "2"].map(|value| {
        let change = set(&mut peer, 1, "custom.a", value);
        here.merge(SHARD, &peer.packed(SHARD), &|_| true).expect("valid");
        (change.id, value)
    });
    assert_eq!(here.get(&Entity::Settings, "custom.a"), None);
    for (id, value) in saves {
        let mut saved = here.clone();
        saved.durable(&id);
        assert_eq!(saved.get(&Entity::Settings, "custom.a"), Some(value));
    }
}

#[test]
fn a_merge_gives_the_same_document_as_the_changes_would_and_can_be_passed_on() {
    // The first author writes what both members have. Each member then continues as some author, or not at all.
    for (own_author, peer_has_read) in [(None, false), (None, true), (Some(1), false), (Some(1), true), (Some(3), true)]
    {
        let mut here = Documents::new();
        let mut peer = Documents::new();
        let shared = set(&mut here, 1, "custom.a", "shared");
        if peer_has_read {
            take(&mut peer, &shared);
        }
        let theirs = set(&mut peer, 2, "custom.a", "theirs");
        take(&mut peer, &shared);
        if let Some(author) = own_author {
            set(&mut here, author, "custom.a", "ours");
        }
        let mut expected = here.clone();
        take(&mut expected, &theirs);

        let restarted = restart(&merge(&mut here, &peer), &[]);
        for source in [here, restarted] {
            let mut third = Documents::new();
            merge(&mut third, &source);
            for mut found in [source, third] {
                assert_eq!((found.root(), dump(&found)), (expected.root(), dump(&expected)));
                assert_eq!(found.vector(SHARD), expected.vector(SHARD));
                assert_eq!(set(&mut found, 4, "custom.a", "next"), set(&mut expected.clone(), 4, "custom.a", "next"));
            }
        }
    }
}

#[test]
fn a_merge_moves_each_logged_change_to_the_history_once_and_serves_no_log_with_a_gap() {
    let mut here = Documents::new();
    set(&mut here, 1, "custom.a", "1");
    here.take_snapshot(SHARD);
    let logged = set(&mut here, 1, "custom.b", "1");
    let mut peer = here.clone();
    set(&mut peer, 1, "custom.c", "1");
    let own = set(&mut here, 2, "custom.d", "1");
    let before = here.vector(SHARD).clone();

    assert_eq!(moved_to_history(&merge(&mut here, &peer)), [&*logged.bytes, &*own.bytes]);
    assert_eq!(here.missing(SHARD, &before, usize::MAX), Lacking::Snapshot);
    assert_eq!(here.missing(SHARD, peer.vector(SHARD), usize::MAX).changes().changes, [&*own.bytes]);
}

#[test]
fn the_history_keeps_the_values_that_a_merge_replaced_or_deleted() {
    let mut here = Documents::new();
    set(&mut here, 1, "custom.a", "replaced");
    set(&mut here, 1, "custom.b", "deleted");
    let mut peer = here.clone();
    set(&mut peer, 2, "custom.a", "new");
    set(&mut peer, 3, "custom.c", "added");
    write(&mut peer, &[delete(&Entity::Settings, "custom.b")], actor(2));
    merge(&mut here, &peer);
    let stored = here.take_snapshot(SHARD);
    assert_eq!(stored.past_changes().len(), 2);
    assert_eq!(replaced_values(&stored), ["replaced", "deleted"]);
}

#[test]
fn the_history_gap_of_a_merge_survives_a_restart() {
    let mut peer = Documents::new();
    set(&mut peer, 1, "custom.a", "1");
    assert_eq!(restart(&peer.take_snapshot(SHARD), &[]).shards_with_history_gaps(), []);
    assert_eq!(restart(&merge(&mut Documents::new(), &peer), &[]).shards_with_history_gaps(), [SHARD]);
}

#[test]
fn a_document_that_fails_to_load_halfway_shows_none_of_its_values() {
    let mut documents = Documents::new();
    let [first, second, third] = ["1", "2", "3"].map(|value| set(&mut documents, 1, "custom.a", value));
    for (case, id, bytes, expected) in [
        ("intact", second.id, &second.bytes, Some("2")),
        ("a gap", third.id, &third.bytes, None),
        ("a wrong ID", third.id, &second.bytes, None),
        ("another generation", ChangeId { generation: Generation(1), ..second.id }, &second.bytes, None),
    ] {
        let (loaded, damages) =
            Documents::load(Vec::new(), vec![(first.id, first.bytes.to_vec()), (id, bytes.to_vec())]);
        assert_eq!(loaded.get(&Entity::Settings, "custom.a"), expected, "{case}");
        assert_eq!(damages.is_empty(), expected.is_some(), "{case}");
    }
}

#[test]
fn a_write_after_loading_a_document_of_an_earlier_release_awaits_its_last_change() {
    let change = set(&mut Documents::new(), 1, "custom.a", "1");
    let mut loaded = by_automerge(std::slice::from_ref(&change));
    let written = loaded.write(&[put(&Entity::Settings, "custom.a", "1")], actor(2), NOON).expect("valid");
    assert_eq!(written.awaits, [change.id]);
}

#[test]
fn each_change_moves_to_the_history_once_and_only_when_it_is_durable() {
    let shard = ShardId::SETTINGS;
    let setting = |name| [put(&Entity::Settings, name, "1")];
    let past = |snapshot: NewSnapshot| Vec::from_iter(snapshot.past_changes().into_iter().map(|change| change.bytes));
    let mut documents = Documents::new();
    let first = write(&mut documents, &setting("custom.a"), actor(1)).remove(0);
    let unsaved = documents.write(&setting("custom.b"), actor(1), NOON).expect("valid puts").changes.remove(0);

    let draft = documents.begin_snapshot(shard);
    documents.durable(&unsaved.id);
    assert_eq!(
        past(documents.finish_snapshot(draft.encode()).expect("the latest draft")),
        std::slice::from_ref(&first.bytes)
    );

    let fetched = PastBlock::of(&[PastChange::new(first.bytes.clone())]);
    assert_eq!(past(documents.backfill_history(shard, Some(fetched), None)), [first.bytes, unsaved.bytes]);
    assert!(documents.take_snapshot(shard).past.is_empty());
}
