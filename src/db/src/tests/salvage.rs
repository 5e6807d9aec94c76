//! Tests that a salvage takes every change whose dependencies are there, and no other.

use std::collections::BTreeSet;

use super::*;

const SHARD: ShardId = ShardId::SETTINGS;

fn set(documents: &mut Documents, author: u8, attribute: &str) -> NewChange {
    write(documents, &[put(&Entity::Settings, attribute, "1")], actor(author)).remove(0)
}

fn salvage_of(changes: &[&NewChange]) -> Salvage {
    let mut salvage = Salvage::default();
    changes.iter().for_each(|change| salvage.add_change(SHARD, change.bytes.to_vec()));
    salvage
}

fn apply(salvage: &mut Salvage, documents: &mut Documents) -> Vec<ChangeId> {
    salvage.apply(documents, &|_| true).changes.iter().map(|change| change.id).collect()
}

/// Returns documents that were refilled from a snapshot of a peer, and so know only the hashes of its heads.
fn refilled_from(peer: &Documents) -> Documents {
    let mut documents = Documents::new();
    let (_, new) = documents.merge(SHARD, &peer.packed(SHARD), &|_| true).expect("valid").expect("new changes");
    new.iter().for_each(|id| drop(documents.durable(id)));
    documents
}

#[test]
fn changes_after_a_gap_wait_until_a_peer_fills_it() {
    let mut original = Documents::new();
    let [first, lost, last] =
        [(3, "custom.a"), (2, "custom.b"), (1, "custom.c")].map(|(by, key)| set(&mut original, by, key));
    let mut salvage = salvage_of(&[&last, &first]);
    let mut documents = Documents::new();
    assert_eq!(apply(&mut salvage, &mut documents), [first.id]);

    take(&mut documents, &lost);
    assert_eq!(apply(&mut salvage, &mut documents), [last.id]);
    assert_eq!(apply(&mut salvage, &mut documents), []);
}

#[test]
fn the_history_shows_whether_the_snapshot_of_a_peer_has_what_a_damaged_one_had() {
    let mut original = Documents::new();
    let shared = set(&mut original, 1, "custom.a");
    let mut peer = original.clone();
    let own = set(&mut original, 2, "custom.b");
    let history = original.take_snapshot(SHARD).past_changes();
    let last = set(&mut original, 3, "custom.c");

    // The peer continues alone, so that its operation counters leave room for the last change.
    set(&mut peer, 4, "custom.d");
    set(&mut peer, 4, "custom.e");
    let mut salvage = salvage_of(&[&last]);
    assert_eq!(salvage.shards_to_identify(), BTreeSet::from([SHARD]));
    salvage.identify(SHARD, &history);
    assert!(peer.is_durable(&shared.id));
    assert_eq!(apply(&mut salvage, &mut refilled_from(&peer)), [], "the peer lacks a dependency");

    take(&mut peer, &own);
    set(&mut peer, 4, "custom.f");
    assert_eq!(apply(&mut salvage_of(&[&last]), &mut refilled_from(&peer)), [], "nothing proves that it is there");
    assert_eq!(apply(&mut salvage, &mut refilled_from(&peer)), [last.id]);
}

#[test]
fn a_readable_snapshot_identifies_the_dependencies_of_the_changes_after_it() {
    let mut original = Documents::new();
    set(&mut original, 1, "custom.a");
    let mut peer = original.clone();
    let mut salvage = Salvage::default();
    salvage.add_snapshots(&original);
    let last = set(&mut original, 2, "custom.b");
    salvage.add_change(SHARD, last.bytes.to_vec());

    set(&mut peer, 3, "custom.c");
    assert_eq!(apply(&mut salvage, &mut refilled_from(&peer)), [last.id]);
}

#[test]
fn nothing_is_taken_from_another_collective() {
    let mut original = Documents::new();
    let change = set(&mut original, 1, "custom.a");
    let mut salvage = salvage_of(&[&change]);
    salvage.add_snapshots(&original);
    salvage.add_change(SHARD, b"no change".to_vec());

    let Salvaged { snapshots, changes } = salvage.apply(&mut Documents::new(), &|_| false);
    assert_eq!((snapshots.len(), changes.len()), (0, 0));
}

#[test]
fn a_change_waits_for_the_last_of_its_dependencies() {
    let (mut original, mut other) = (Documents::new(), Documents::new());
    let shared = set(&mut original, 1, "custom.a");
    let mut peer = original.clone();
    let lost = set(&mut other, 2, "custom.b");
    take(&mut original, &lost);
    let last = set(&mut original, 3, "custom.c");

    set(&mut peer, 4, "custom.d");
    let mut documents = refilled_from(&peer);
    let mut salvage = salvage_of(&[&shared, &last]);
    assert_eq!(apply(&mut salvage, &mut documents), []);
    take(&mut documents, &lost);
    assert_eq!(apply(&mut salvage, &mut documents), [last.id]);
}

#[test]
fn the_data_of_an_unknown_author_waits_for_a_roster_that_has_it() {
    let mut original = Documents::new();
    let change = set(&mut original, 1, "custom.a");
    let mut of_snapshot = Salvage::default();
    of_snapshot.add_snapshots(&original);

    for mut salvage in [salvage_of(&[&change]), of_snapshot] {
        let mut documents = Documents::new();
        for (is_known, taken) in [(false, 0), (true, 1), (true, 0)] {
            let Salvaged { snapshots, changes } = salvage.apply(&mut documents, &|_| is_known);
            assert_eq!(snapshots.len() + changes.len(), taken);
        }
    }
}
