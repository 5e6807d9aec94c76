//! Tests of the maintenance tasks with real files, and a script in place of the event loop.

mod copies;
mod expiry;
mod rebuilding;

use collective_api::AuditQuery;
use collective_db::retention::{DAY_MS, Retention};
use collective_db::{Documents, Entity, Put, Requester, Values};
use collective_protocols::fitness::Fault;
use collective_types::identity::Actor;
use collective_types::time::WallTime;

use super::*;
use crate::event_loop::maintenance::{AuditSources, LoopCall, MaintenanceQuery, MemberState};

/// The ID of the collective.
const COLLECTIVE: &str = "09090909090909090909090909090909";

/// The files of one member.
struct Disk {
    records: Arc<Records>,
    dir: tempfile::TempDir,
}

impl Disk {
    fn new() -> Self {
        let dir = tempfile::tempdir().expect("writable");
        Self { records: Records::new(dir.path().to_owned(), Arc::default()), dir }
    }

    /// Records that the node `n{day}` got a manager on that day.
    fn record(&self, day: u64) {
        let line = format!(r#"{{"receipt":"manager","at_ms":{},"node":"n{day}","manager":"m1"}}"#, day * DAY_MS);
        self.records.audit_log.reader().append(&[line]).expect("writable");
    }

    fn search(&self) -> Vec<serde_json::Value> {
        let query = AuditQuery { collective: Some(COLLECTIVE.to_owned()), last: 99, ..AuditQuery::default() };
        let lines = self.records.audit_log.read(&query).expect("readable");
        lines.iter().map(|line| serde_json::from_str(line).expect("JSON")).collect()
    }

    /// Returns the days of [`Self::record`].
    fn days(&self) -> Vec<u64> {
        let records = self.search().into_iter().filter(|record| record["receipt"] == "manager");
        let mut days: Vec<_> = records.filter_map(|record| Some(record["at_ms"].as_u64()? / DAY_MS)).collect();
        days.sort_unstable();
        days
    }

    fn has_fault(&self, fault: Fault) -> bool {
        verification::update_faults(&self.records).expect("readable");
        self.records.faults.current().contains_key(&fault)
    }
}

/// Returns the state of a healthy sole member on day 1,000.
fn state() -> MemberState {
    let collective = COLLECTIVE.to_owned();
    MemberState {
        now: WallTime(1_000 * DAY_MS),
        may_delete_expired: true,
        has_all_data: true,
        recovered_at: None,
        retention: Retention::of(&Values::default()),
        audit_sources: AuditSources { epoch: collective.clone(), collective, ..AuditSources::default() },
    }
}

/// Stores a durable write of a member as its request with this number, which has an audit record.
fn write(documents: &mut Documents, member: u8, request: u64, time: WallTime) {
    let entity = Entity::Node("n1".parse().expect("a name"));
    let put = Put { entity, attribute: "custom.request".into(), value: Some(request.to_string()) };
    let requester = Requester { request: Some(request), ..Requester::new("ann", "attrib") };
    for mut batch in documents.cut(vec![put]).expect("valid") {
        batch.mark_as_audited();
        let written = documents.write_batch(&batch, Actor([member; 16]), time, Some(&requester)).expect("valid");
        written.changes.iter().for_each(|change| drop(documents.durable(&change.id)));
    }
}

#[test]
fn lost_history_is_reported_until_it_is_accepted_which_ends_only_its_own_backfill() {
    let disk = Disk::new();
    let mut history = History::in_state_dir(disk.dir.path(), HistoryLimits::default());
    history.append(3, b"changes").expect("writable");
    history.note_loss(5);
    let verify = || history.verify(&history.files().expect("readable")[0]).expect("readable");
    verify();
    assert!(!disk.has_fault(Fault::DamagedHistory));

    let file = std::fs::read_dir(disk.dir.path().join("checksums/history")).expect("it exists").flatten().next();
    std::fs::write(disk.dir.path().join("history").join(file.expect("a file").file_name()), "").expect("writable");
    verify();
    assert!(disk.has_fault(Fault::DamagedHistory));
    assert!(verification::update_faults(&disk.records).expect("readable").is_empty());

    std::fs::remove_file(history.damage().path).expect("the report");
    assert!(!disk.has_fault(Fault::DamagedHistory));
    assert!(verification::update_faults(&disk.records).expect("readable").into_keys().eq([3]));
}
