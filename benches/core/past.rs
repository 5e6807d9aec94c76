//! Benchmarks history operations on a large database: undoing one change, and a backup with the full history.

use std::hint::black_box;
use std::path::Path;

use collective::proto::core::Answer;
use collective::proto::document::{
    Documents, Entity, PRESENT, PastChange, Put, ReadHistory, Requester, SHARDS, ShardId,
};
use collective::proto::request::{Request, Response, Target};
use collective::proto::time::WallTime;
use collective::store::{History, HistoryLimits};
use tempfile::TempDir;

use super::support::{Table, bytes, time};
use super::trio::Trio;
use super::{Busy, HERE, node, put};

const NODES: usize = 10_000;
const ATTRIBUTES: usize = 11;

/// The documents and the history of a member, and the number of its last request.
struct Member {
    dir: TempDir,
    documents: Documents,
    history: History,
    requests: u64,
}

impl Member {
    fn new() -> Self {
        let dir = tempfile::tempdir_in(env!("CARGO_TARGET_TMPDIR")).expect("writable");
        let history = History::in_state_dir(dir.path(), HistoryLimits::default());
        Self { dir, documents: Documents::new(), history, requests: 0 }
    }

    /// Writes values on all nodes on behalf of one request, as the daemon does it.
    fn write(&mut self, puts: Vec<Put>) {
        self.requests += 1;
        let by = Requester { request: Some(self.requests), ..Requester::new("root", "attrib") };
        let time = WallTime(self.requests * 60_000);
        for batch in self.documents.cut(puts).expect("valid puts") {
            let written = self.documents.write_batch(&batch, HERE, time, Some(&by)).expect("valid puts").changes;
            written.iter().for_each(|change| drop(self.documents.durable(&change.id)));
            if self.documents.is_snapshot_due(batch.shard()) {
                let past = self.documents.take_snapshot(batch.shard()).past;
                let block = minicbor::to_vec(past).expect("it encodes into memory");
                self.history.append(batch.shard().number(), &block).expect("the disk has room");
            }
        }
    }
}

/// Writes every node `earlier` times, and measures what a question about the past costs then.
pub(crate) fn past(table: &Table, earlier: usize) {
    let mut member = Member::new();
    let all = |name: &str, value: &str| (1..=NODES).map(|number| put(number, name, value)).collect::<Vec<_>>();
    let names: Vec<_> = (1..=ATTRIBUTES).map(|number| format!("custom.a{number}")).collect();
    member.write(all(PRESENT, "1").into_iter().chain(names.iter().flat_map(|name| all(name, "first"))).collect());
    for round in 0..earlier {
        member.write(all(&names[round % ATTRIBUTES], &format!("value-{round}")));
    }
    member.write(all(&names[0], "new"));
    let change = format!("{}-r{}", &HERE.to_string()[16..24], member.requests);
    table.row("the history on disk", bytes(member.history.bytes() as f64), "");

    let mut trio = Trio::start(&member.documents);
    trio.rest();
    let read = read_past(member.dir.path());
    let question = |request: &Request| {
        let mut snapshot = trio.cores[0].view().snapshot_for(request, trio.clocks()).expect("it has quorum");
        snapshot.remember(read.clone());
        snapshot
    };

    let target = Target::Nodes(String::new());
    let plan = Request::PlanUndo { target, names: Vec::new(), change: Some(change.clone()) };
    measure(table, "what undoes one change on all nodes", "<= 1.5 s", || {
        let inventory = question(&plan).takeback(&change, None).expect("it can be undone");
        assert_eq!(inventory.assignments.len(), NODES, "each has its value back");
    });
    let (backup, mut size) = (Request::Documents { stale: false }, 0);
    measure(table, "backup", "<= 3 s", || {
        let Answer::Parts(parts) = question(&backup).answer_in_parts(&backup) else { panic!("it comes in parts") };
        for part in parts {
            let Response::Documents(part) = part else { panic!("no document") };
            size += black_box(part).documents.iter().map(|one| one.automerge.len()).sum::<usize>();
        }
    });
    table.row("  its size, as text", bytes(size as f64), "");
    full_document(table);
}

/// Measures the backup of one document whose share of the history is as large as it gets.
fn full_document(table: &Table) {
    let mut member = Member::new();
    let of_node = |number: usize| Entity::Node(node(number)).shard();
    let same: Vec<_> = (1..=NODES).filter(|number| of_node(*number) == of_node(1)).collect();
    let share = HistoryLimits::default().bytes / SHARDS as u64;
    let mut values = 0;
    while values % 1_000 > 0 || member.history.bytes() < share {
        member.write(vec![put(same[values * 7 % same.len()], "custom.a1", &values.to_string())]);
        values += 1;
    }
    let mut past = member.documents.past([of_node(1)]);
    past.remember(read_past(member.dir.path()));
    let what = format!("backup of one of {SHARDS} documents, with {values} changes in {}", bytes(share as f64));
    measure(table, &what, "<= 0.1 s", || assert!(!past.take_first().expect("a document").bytes.is_empty()));
}

/// Prints the processor time and the additional memory that something takes.
fn measure(table: &Table, what: &str, goal: &str, run: impl FnOnce()) {
    // The kernel counts the peak anew.
    let _ = std::fs::write("/proc/self/clear_refs", "5");
    let (before, start) = (resident("VmRSS"), Busy::now());
    run();
    table.row(what, time(start.elapsed()), goal);
    let more = |key| bytes(resident(key).saturating_sub(before) as f64);
    table.row("  more memory at the peak / afterwards", format!("{} / {}", more("VmHWM"), more("VmRSS")), "<= 50 MB");
}

/// Returns a number of /proc/self/status in bytes.
fn resident(key: &str) -> u64 {
    let text = std::fs::read_to_string("/proc/self/status").unwrap_or_default();
    let line = text.lines().find(|line| line.split(':').next() == Some(key));
    line.and_then(|line| line.split_whitespace().nth(1)?.parse::<u64>().ok()).unwrap_or(0) * 1024
}

/// Reads the history as the daemon does.
fn read_past(dir: &Path) -> ReadHistory {
    let history = History::in_state_dir(dir, HistoryLimits::default());
    ReadHistory::new(move |shard: ShardId, after| {
        let (blocks, next) = history.read(shard.number(), after).expect("readable");
        let decode = |block: &Vec<u8>| minicbor::decode::<Vec<PastChange>>(block).expect("written above");
        (blocks.iter().flat_map(decode).collect(), next)
    })
}
