//! Tests of which audit records are rebuilt from stored changes.

use collective_api::{AuditRecord, ChangeLine, LogFilter, Outcome};
use collective_types::identity::{MemberId, SessionId};
use collective_types::roster::testing::{add, member, voters};
use collective_types::roster::{Role, Roster};

use super::*;
use crate::event_loop::maintenance::StoredChanges;
use crate::maintenance::audit_recovery::Recovery;

/// What the event loop knows. The voters are m1 and m2, and m3 has no vote.
struct Core {
    me: u8,
    documents: Documents,
    roster: Roster,
    has_all_data: bool,
}

struct Member {
    disk: Disk,
    core: Arc<Mutex<Core>>,
    event_loop: LoopHandle,
    recovery: Recovery,
}

impl Core {
    fn stored_changes(&self, since: Option<u64>) -> StoredChanges {
        StoredChanges {
            me: MemberId([self.me; 16]),
            roster: self.roster.clone(),
            has_all_data: self.has_all_data,
            vectors: ShardId::all().map(|shard| self.documents.vector(shard).clone()).collect(),
            audited_count: self.documents.audited_count(),
            requests: since.and_then(|count| self.documents.audited_since(count)),
        }
    }
}

impl Member {
    /// Returns a member after its first round. It had request 1 before, without a record.
    async fn start(me: u8) -> Self {
        let roster = voters(2).next(&add(member(3, Role::Voter), 3), WallTime(0)).expect("it can join");
        let core = Arc::new(Mutex::new(Core { me, documents: Documents::new(), roster, has_all_data: true }));
        let shared = Arc::clone(&core);
        let event_loop = LoopHandle::scripted(move |call| {
            let core = shared.lock().expect("not poisoned");
            match call {
                LoopCall::Query(MaintenanceQuery::StoredChanges(since, reply)) => {
                    drop(reply.send(core.stored_changes(since)));
                }
                LoopCall::Query(MaintenanceQuery::Documents(reply)) => {
                    drop(reply.send(core.documents.history(ShardId::all())));
                }
                _ => panic!("an unexpected call"),
            }
        });
        let disk = Disk::new();
        let recovery = Recovery::resume(&disk.records, &event_loop).await;
        let mut member = Self { disk, core, event_loop, recovery };
        member.write(2, 1);
        assert!(member.rebuilt().await.is_empty(), "a new member copies the records of existing data");
        member
    }

    fn core(&self) -> MutexGuard<'_, Core> {
        self.core.lock().expect("not poisoned")
    }

    fn write(&self, author: u8, request: u64) {
        write(&mut self.core().documents, author, request, crate::clock::now().wall);
    }

    /// Runs one round, and returns the numbers of the requests that have rebuilt records on disk.
    async fn rebuilt(&mut self) -> Vec<u64> {
        self.recovery.check_new_changes().await.expect("writable");
        let text = std::fs::read_to_string(self.disk.dir.path().join("receipts-values/00000001.jsonl"));
        let mut numbers = Vec::new();
        for line in text.unwrap_or_default().lines() {
            let line: ChangeLine = serde_json::from_str(line).expect("a record");
            if line.request == ChangeLine::REBUILT {
                numbers.extend(line.id.split_once('-').and_then(|(_, number)| number.parse::<u64>().ok()));
            }
        }
        numbers
    }
}

/// Returns the record that m2 has written for a request.
fn original(request: u64) -> String {
    let line = ChangeLine {
        id: format!("{}-{request}", SessionId([2; 8])),
        collective: COLLECTIVE.to_owned(),
        at_ms: crate::clock::now().wall.0,
        outcome: Some(Outcome::Done),
        ..ChangeLine::default()
    };
    serde_json::to_string(&AuditRecord::Values(Box::new(line))).expect("plain data")
}

#[tokio::test(start_paused = true)]
async fn only_a_missing_record_is_rebuilt_and_only_once() {
    let mut member = Member::start(1).await;
    (2..=4).for_each(|request| member.write(2, request));
    member.disk.records.audit_writer.append(vec![original(2)]).await.expect("writable");
    member.disk.records.audit_log.reader().store_copies(&[original(4)]).expect("writable");
    assert_eq!(member.rebuilt().await, [3]);
    member.write(1, 5);
    assert_eq!(member.rebuilt().await, [3, 5]);
}

#[tokio::test(start_paused = true)]
async fn the_checkpoint_does_not_pass_a_change_whose_record_cannot_be_stored() {
    let mut member = Member::start(1).await;
    member.write(2, 2);
    // The log can be read, but its directory cannot be created.
    let directory = member.disk.dir.path().join("receipts-values");
    std::os::unix::fs::symlink("missing/directory", &directory).expect("writable");
    assert!(member.recovery.check_new_changes().await.is_err());
    std::fs::remove_file(directory).expect("our link");
    assert_eq!(member.rebuilt().await, [2]);
}

#[tokio::test(start_paused = true)]
async fn a_member_without_a_vote_rebuilds_only_its_own_records() {
    let mut member = Member::start(3).await;
    member.write(2, 2);
    member.write(3, 3);
    assert_eq!(member.rebuilt().await, [3]);
}

#[tokio::test(start_paused = true)]
async fn a_restart_resumes_at_the_stored_checkpoint() {
    let mut member = Member::start(1).await;
    member.recovery.store_checkpoint().await.expect("writable");
    member.write(2, 2);
    member.recovery = Recovery::resume(&member.disk.records, &member.event_loop).await;
    assert_eq!(member.rebuilt().await, [2]);
}

#[tokio::test(start_paused = true)]
async fn the_data_that_arrives_after_joining_another_collective_needs_no_records() {
    let mut member = Member::start(1).await;
    member.core().roster.cluster.0 = [8; 16];
    member.core().has_all_data = false;
    for request in [2, 3] {
        member.write(2, request);
        assert!(member.rebuilt().await.is_empty());
    }
    member.core().has_all_data = true;
    assert!(member.rebuilt().await.is_empty());
    member.write(2, 4);
    assert_eq!(member.rebuilt().await, [4]);
}

#[tokio::test(start_paused = true)]
async fn a_record_that_a_peer_supplies_is_not_rebuilt() {
    let mut member = Member::start(1).await;
    member.write(2, 2);
    let records = Arc::clone(&member.disk.records);
    tokio::spawn(async move {
        records.backfill_rounds.pause(Duration::from_hours(1)).await;
        let _round = records.backfill_rounds.begin();
        records.audit_log.reader().store_copies(&[original(2)]).expect("writable");
    });
    assert!(member.rebuilt().await.is_empty());
}

#[tokio::test(start_paused = true)]
async fn a_search_that_matches_only_the_rebuilt_text_finds_nothing_once_the_original_is_there() {
    let mut member = Member::start(1).await;
    member.write(2, 2);
    assert_eq!(member.rebuilt().await, [2]);
    let filter = LogFilter { words: vec!["custom.request=2".to_owned()], ..LogFilter::default() };
    let query = AuditQuery { collective: Some(COLLECTIVE.to_owned()), last: 9, filter, ..AuditQuery::default() };
    let log = member.disk.records.audit_log.reader();
    assert_eq!(log.read(&query).expect("readable").len(), 1);
    log.store_copies(&[original(2)]).expect("writable");
    assert!(log.read(&query).expect("readable").is_empty());
}
