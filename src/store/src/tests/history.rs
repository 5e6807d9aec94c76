//! Tests of how the store writes the history, and sets it aside with its database.

use super::recovery::{snapshot, stored};
use super::*;

pub(super) fn past() -> StoredRecord {
    StoredRecord::Past { shard: 1, bytes: b"past".to_vec() }
}

pub(super) fn history(dir: &Path) -> History {
    History::in_state_dir(dir, HistoryLimits::default())
}

#[test]
fn changes_leave_the_database_only_once_the_history_has_them() {
    let dir = stored(&[change(1, 1, 1, b"x")]);
    let group =
        [StoredRecord::Snapshot { shard: 1, generation: 0, bytes: vec![1], covers: vec![([1; 16], 1)] }, past()];
    let obstacle = dir.path().join(crate::history::DIRECTORY);
    write_private(&obstacle, b"");
    assert!(open(dir.path()).store.commit(&group).is_err_and(|error| error.is_fatal()));

    std::fs::remove_file(obstacle).expect("it exists");
    let mut store = open(dir.path()).store;
    assert_eq!(store.load().expect("readable").changes.len(), 1);
    store.commit(&group).expect("a good disk");
    assert_eq!(store.load().expect("readable").changes, []);
    assert_eq!(history(dir.path()).read(1, 0).expect("readable").0, [b"past"]);
}

#[test]
fn a_gap_in_the_history_is_forgotten_only_by_the_repair_of_that_loss() {
    let dir = stored(&[past()]);
    let mut history = history(dir.path());
    history.note_loss(1);
    let last = history.lost().expect("readable")[&1];
    for loss in [last - 1, last] {
        let group = [snapshot(1), StoredRecord::PastMended { shard: 1, loss }];
        open(dir.path()).store.commit(&group).expect("a good disk");
        assert_eq!(history.is_whole(1), loss == last);
    }
}

#[test]
fn a_history_that_was_set_aside_leaves_no_files_or_damage_to_the_next_one() {
    let dir = stored(&[past()]);
    history(dir.path()).damage().add("a file").expect("a good disk");
    // The second database has no history.
    for database in ["collective.redb.replaced-1", "collective.redb.replaced-2"] {
        set_history_aside(dir.path(), &dir.path().join(database)).expect("a good disk");
    }
    let next = history(dir.path());
    assert_eq!((next.files().expect("readable"), next.damage().read()), (vec![], None));
    let aside = aside_in(dir.path()).expect("readable");
    assert_eq!(aside.len(), 1);
    assert_eq!(drop_aside(dir.path(), aside[0].until).expect("a good disk"), aside);
}
