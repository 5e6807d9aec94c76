//! Tests of which saves share a transaction, and of their order after a full disk.

use super::recovery::snapshot;
use super::*;

fn commit_first(queue: &mut SaveQueue, count: usize, store: &mut dyn Store) -> Vec<Report> {
    let mut reports = Vec::new();
    queue.commit_first(count, store, &mut |report| reports.push(report));
    reports
}

#[test]
fn only_the_requested_number_of_groups_is_stored() {
    let mut store = MemoryStore::new();
    let mut queue = SaveQueue::default();
    (1..=3).for_each(|ticket| queue.push(ticket, vec![StoredRecord::Sequence(ticket)]));
    assert_eq!(commit_first(&mut queue, 0, &mut store), []);
    assert_eq!(commit_first(&mut queue, 2, &mut store), [Report::Saved { tickets: vec![1, 2] }]);
    assert_eq!(store.load().expect("in memory").sequence, Some(2));
    assert_eq!(commit_first(&mut queue, 2, &mut store), [Report::Saved { tickets: vec![3] }]);
}

#[test]
fn no_part_of_a_document_overtakes_the_first_change_that_a_full_disk_refused() {
    let disk = FaultyDisk::default();
    let mut store = on_disk(&disk).expect("a good disk");
    let mut queue = SaveQueue::default();
    let large = change(1, 1, 1, &vec![7; 2 << 20]);
    disk.fill_up_at(Some(disk.len_now()));
    queue.push(1, vec![large.clone()]);
    queue.push(2, vec![change(1, 1, 2, b"")]);
    let reports = commit_first(&mut queue, 2, &mut store);
    assert!(matches!(reports[..], [Report::Failed { ticket: 1, .. }, Report::Failed { ticket: 2, .. }]), "{reports:?}");

    disk.fill_up_at(None);
    for record in [change(1, 1, 2, b""), snapshot(1), history::past(), StoredRecord::PastMended { shard: 1, loss: 1 }] {
        queue.push(2, vec![StoredRecord::Sequence(1), record]);
        let reports = commit_first(&mut queue, 1, &mut store);
        assert!(matches!(reports[..], [Report::Failed { error: StoreError::Full { .. }, .. }]), "{reports:?}");
    }
    for (ticket, record) in [(1, large), (2, change(1, 1, 2, b""))] {
        queue.push(ticket, vec![record]);
        assert_eq!(commit_first(&mut queue, 1, &mut store), [Report::Saved { tickets: vec![ticket] }]);
    }
}
