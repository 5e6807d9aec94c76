//! Tests of when records are deleted, and by which period.

use collective_core::event::Event;

use super::*;
use crate::maintenance::retention::Applied;

/// A member with an audit record and a stored change from each of the days 500, 700 and 950.
struct Member {
    disk: Disk,
    event_loop: LoopHandle,
    applied: Applied,
    /// The snapshots that were requested to move expired changes out of memory.
    snapshots: Arc<Mutex<usize>>,
}

impl Member {
    fn new(has_changes_in_memory: bool) -> Self {
        let disk = Disk::new();
        let mut documents = Documents::new();
        for day in [500, 700, 950] {
            disk.record(day);
            write(&mut documents, 1, day, WallTime(day * DAY_MS));
        }
        let mut history = History::in_state_dir(disk.dir.path(), HistoryLimits::default());
        for (shard, change) in documents.history(ShardId::all()).in_memory() {
            history
                .append(shard.number(), &collective_db::PastBlock::of(std::slice::from_ref(change)).0)
                .expect("writable");
        }
        if !has_changes_in_memory {
            documents = Documents::new();
        }

        let snapshots = Arc::<Mutex<usize>>::default();
        let counted = Arc::clone(&snapshots);
        let event_loop = LoopHandle::scripted(move |call| match call {
            LoopCall::Query(MaintenanceQuery::Documents(reply)) => drop(reply.send(documents.history(ShardId::all()))),
            LoopCall::Event(event) if matches!(*event, Event::Past { mends: None, .. }) => {
                *counted.lock().expect("not poisoned") += 1;
            }
            _ => panic!("an unexpected call"),
        });
        Self { disk, event_loop, applied: Applied::default(), snapshots }
    }

    /// Runs the task once, and returns the numbers of audit records and of changes that are left.
    async fn update(&mut self, state: &MemberState) -> (usize, usize) {
        self.applied.update(&self.disk.records, &self.event_loop, state).await.expect("writable");
        let changes = ShardId::all().map(|shard| self.disk.records.read_history(shard, 0).0.len()).sum();
        (self.disk.days().len(), changes)
    }
}

#[tokio::test(start_paused = true)]
async fn the_audit_log_and_the_history_each_expire_by_their_own_period() {
    for (audit_log_days, history_days, left) in [(100, 600, (1, 3)), (600, 100, (3, 1)), (300, 300, (2, 2))] {
        let retention = Retention { history_days, audit_log_days, ..state().retention };
        assert_eq!(Member::new(false).update(&MemberState { retention, ..state() }).await, left);
    }
}

#[tokio::test(start_paused = true)]
async fn nothing_is_deleted_without_a_confirmed_clock_and_the_current_settings() {
    let mut member = Member::new(false);
    let limit = member.disk.dir.path().join("audit-log.limit");
    let small = MemberState { retention: Retention { audit_log_mib: 16, ..state().retention }, ..state() };
    assert_eq!(member.update(&MemberState { has_all_data: false, ..small.clone() }).await, (3, 3));
    assert!(!limit.exists());
    assert_eq!(member.update(&MemberState { may_delete_expired: false, ..small.clone() }).await, (3, 3));
    assert_eq!(std::fs::read_to_string(limit).expect("it needs no clock"), (16 << 20).to_string());
    assert_eq!(member.update(&small).await, (2, 2));
}

#[tokio::test(start_paused = true)]
async fn records_expire_on_a_later_day_and_at_once_after_a_change_of_the_settings() {
    let mut member = Member::new(false);
    assert_eq!(member.update(&state()).await, (2, 2));
    let mut later = MemberState { now: WallTime(1_101 * DAY_MS), ..state() };
    assert_eq!(member.update(&later).await, (1, 1));
    later.retention.audit_log_days = 1;
    assert_eq!(member.update(&later).await, (0, 1));
}

#[tokio::test(start_paused = true)]
async fn a_pass_is_repeated_only_while_expired_changes_are_in_memory() {
    for (history_days, snapshots) in [(400, 2), (600, 0)] {
        let mut member = Member::new(true);
        let state = MemberState { retention: Retention { history_days, ..state().retention }, ..state() };
        member.update(&state).await;
        member.update(&state).await;
        assert_eq!(*member.snapshots.lock().expect("not poisoned"), snapshots);
    }
}

#[tokio::test(start_paused = true)]
async fn a_block_loses_only_its_expired_changes() {
    let mut member = Member::new(false);
    let mut documents = Documents::new();
    for day in [500, 700, 950] {
        write(&mut documents, 2, day, WallTime(day * DAY_MS));
    }
    let (shards, changes): (Vec<_>, Vec<_>) =
        documents.history(ShardId::all()).in_memory().map(|(shard, change)| (shard, change.clone())).unzip();
    let mut history = History::in_state_dir(member.disk.dir.path(), HistoryLimits::default());
    history.append(shards[0].number(), &collective_db::PastBlock::of(&changes).0).expect("writable");
    assert_eq!(member.update(&state()).await, (2, 4));
}
