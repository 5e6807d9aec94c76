//! Measures the CPU time of the core alone: no disk, no network, one thread.
//!
//! `cargo bench --bench core` prints a table. `cargo bench --bench core -- settle apply` prints only the sections whose
//! titles contain one of these words. The benchmark makes no assertions about time.

mod past;
#[path = "../support/mod.rs"]
mod support;
mod trio;

use std::hint::black_box;
use std::time::Duration;

use collective::nodes::attributes::{GROUPS, Nodes, all_of};
use collective::nodes::name::{GroupName, MemberName, NodeName};
use collective::nodes::noderange;
use collective::proto::document::{Actor, Documents, Entity, NewChange, PRESENT, Put, ShardId};
use collective::proto::election::{Candidate, Candidates, ElectionInput, Expressions, FailBack, Policy, elect};
use collective::proto::event::{Event, RequestId};
use collective::proto::identity::{ClusterId, MemberId};
use collective::proto::request::{Request, Target, Wait};
use collective::proto::roster::Role;
use collective::proto::time::WallTime;

use rustix::time::{ClockId, clock_gettime};
use support::{Samples, Table, time};
use trio::Trio;

const HERE: Actor = Actor([1; 16]);
const THERE: Actor = Actor([2; 16]);

fn main() {
    let table = Table::new("The pure core on one thread, processor time");
    if table.section("settle: three members, 10,000 nodes with three candidates each") {
        settle(&table);
    }
    if table.section("election") {
        election(&table);
    }
    if table.section("apply: a change from a peer") {
        apply(&table);
    }
    if table.section("write: 10,000 nodes with 20 attributes each") {
        write(&table);
    }
    if table.section("noderange: 100,000 nodes") {
        ranges(&table);
    }
    if table.section("load: 10,000 nodes with 20 attributes each") {
        load(&table);
    }
    if table.section("past: 10,000 nodes with 11 attributes and 100 earlier values each") {
        past::past(&table, 100);
    }
}

/// A reading of this thread's processor time, which other processes on the machine do not affect.
#[derive(Clone, Copy)]
struct Busy(Duration);

impl Busy {
    fn now() -> Self {
        let time = clock_gettime(ClockId::ThreadCPUTime);
        let (seconds, nanos) = (u64::try_from(time.tv_sec), u32::try_from(time.tv_nsec));
        Self(Duration::new(seconds.unwrap_or(0), nanos.unwrap_or(0)))
    }

    fn elapsed(self) -> Duration {
        Self::now().0 - self.0
    }
}

/// Times `runs` calls of a closure, after a few warm-up calls that do not count.
fn timed(runs: usize, mut run: impl FnMut(usize)) -> Samples {
    (0..runs.div_ceil(10)).for_each(&mut run);
    let measure = |index| {
        let start = Busy::now();
        run(index);
        start.elapsed()
    };
    Samples::new((0..runs).map(measure).collect())
}

fn node(number: usize) -> NodeName {
    NodeName::new(&format!("n{number}")).expect("a valid name")
}

fn put(number: usize, attribute: &str, value: &str) -> Put {
    Put { entity: Entity::Node(node(number)), attribute: attribute.into(), value: Some(value.to_owned()) }
}

/// Creates nodes with `attributes` attributes each, and returns the documents and the changes that created them.
fn database(nodes: usize, attributes: usize) -> (Documents, Vec<NewChange>) {
    let mut puts: Vec<_> = (1..=nodes).map(|number| put(number, PRESENT, "1")).collect();
    for attribute in 0..attributes {
        let name = format!("custom.a{attribute:02}");
        puts.extend((1..=nodes).map(|number| put(number, &name, &format!("value-{attribute}-{number}"))));
    }
    let mut documents = Documents::new();
    let written = documents.write(&puts, HERE, WallTime(0)).expect("valid puts").changes;
    written.iter().for_each(|change| drop(documents.durable(&change.id)));
    (documents, written)
}

fn settle(table: &Table) {
    let (mut documents, _) = database(10_000, 2);
    let candidates: Vec<_> =
        (1..=10_000).map(|number| put(number, "collective.managercandidates", "mgt1,mgt2,mgt3")).collect();
    let written = documents.write(&candidates, HERE, WallTime(0)).expect("valid puts").changes;
    written.iter().for_each(|change| drop(documents.durable(&change.id)));
    let start = Busy::now();
    let mut trio = Trio::start(&documents);
    let virtual_time =
        trio.run_until(|trio| trio.cores.iter().map(|core| core.view().acting().count()).sum::<usize>() == 10_000);
    table.row("until every node has an acting manager, in virtual time", time(virtual_time), "");
    table.row("  of the processor, all three members", time(start.elapsed()), "");
    trio.rest();
    table.row("an event that changes nothing, p50 / p99", timed(2_000, |_| trio.handle(0, Event::Wake)).p50_p99(), "");
    let ask = |trio: &mut Trio, index: usize| {
        let target = Target::Nodes(format!("n{}", index + 1));
        let assignments = vec![format!("custom.x={index}")];
        let request = Request::SetAttributes {
            target,
            assignments,
            clear: vec![],
            wait: Wait::Majority,
            dry_run: false,
            yes: true,
        };
        trio.handle(
            0,
            Event::Request {
                id: RequestId(index as u64),
                request,
                requester: None,
                within_ms: 1_000,
                entropy: Box::new([0; 40]),
            },
        );
        trio.deliver();
    };
    table.row(
        "one set, the work of all three members, p50 / p99",
        timed(500, |index| ask(&mut trio, index)).p50_p99(),
        "",
    );
    let show = || Event::Request {
        id: RequestId(0),
        request: Request::Show,
        requester: None,
        within_ms: 1_000,
        entropy: Box::new([0; 40]),
    };
    let shown = timed(2_000, |_| trio.handle(0, show()));
    table.row("show, p50 / p99", shown.p50_p99(), "");
    let minute = Busy::now();
    trio.run_for(Duration::from_secs(60));
    table.row("a quiet minute, the work of all three members", time(minute.elapsed()), "");
}

fn election(table: &Table) {
    let electorate: Candidates = (1..=3)
        .map(|number| {
            let runner = Candidate { id: MemberId([number; 16]), role: Role::Voter, draining: false, available: true };
            (MemberName::new(&format!("mgt{number}")).expect("a valid name"), runner)
        })
        .collect();
    let nodes: Vec<_> = (1..=10_000).map(node).collect();
    let mut expressions = Expressions::default();
    let samples = timed(20, |_| {
        for node in &nodes {
            let contest = ElectionInput {
                cluster: ClusterId([0; 16]),
                node,
                pinned: None,
                candidates: Some("mgt1,mgt2,mgt3"),
                policy: Policy::Spread,
                fail_back: FailBack::None,
                holder: None,
                despite: None,
            };
            black_box(elect(&contest, &electorate, &mut expressions));
        }
    });
    table.row("10,000 nodes, three candidates each, p50 / p99", samples.p50_p99(), "");
}

fn apply(table: &Table) {
    for nodes in [1_000, 10_000, 100_000] {
        let (mut theirs, _) = database(nodes, 2);
        let mut mine = theirs.clone();
        let mut apply = |puts: &[Put]| {
            let written = theirs.write(puts, THERE, WallTime(0)).expect("valid puts").changes;
            written.iter().for_each(|change| drop(theirs.durable(&change.id)));
            let start = Busy::now();
            for change in &written {
                let id = change.id;
                mine.receive(id.shard, id.generation, &change.bytes, &|_| true, false).expect("it applies");
                mine.durable(&id);
            }
            start.elapsed()
        };
        let singles = (0..500).map(|run| apply(&[put(run * 7 % nodes + 1, "custom.a01", &run.to_string())])).collect();
        table.row(&format!("one put among {nodes} nodes, p50 / p99"), Samples::new(singles).p50_p99(), "<= 100 us");
        let shard = Entity::Node(node(1)).shard();
        let same: Vec<_> = (1..=nodes).filter(|n| Entity::Node(node(*n)).shard() == shard).take(100).collect();
        let batch = |run: usize| {
            let puts: Vec<_> = same.iter().map(|number| put(*number, "custom.a00", &run.to_string())).collect();
            apply(&puts) / u32::try_from(same.len()).unwrap_or(1)
        };
        let batches = (0..50).map(batch).collect();
        table.row(&format!("  each of a batch of {}", same.len()), Samples::new(batches).p50_p99(), "<= 50 us");
    }
}

fn write(table: &Table) {
    let (mut documents, _) = database(10_000, 20);
    let mut write = |puts: &[Put]| {
        let start = Busy::now();
        let written = documents.write(puts, HERE, WallTime(0)).expect("valid puts").changes;
        written.iter().for_each(|change| drop(documents.durable(&change.id)));
        start.elapsed()
    };
    let ones = (0..500).map(|run| write(&[put(run + 1, "custom.a01", &run.to_string())])).collect();
    table.row("one attribute, p50 / p99", Samples::new(ones).p50_p99(), "");
    for count in [1_000, 10_000] {
        let many = |run: usize| {
            let puts: Vec<_> = (1..=count).map(|number| put(number, "custom.a02", &run.to_string())).collect();
            write(&puts)
        };
        let samples = Samples::new((0..10).map(many).collect());
        table.row(&format!("one attribute on {count} nodes, p50 / p99"), samples.p50_p99(), "");
    }
    let roots = timed(200, |_| {
        black_box(documents.root());
    });
    table.row("the root digest, p50 / p99", roots.p50_p99(), "");
}

fn ranges(table: &Table) {
    let (mut documents, _) = database(100_000, 1);
    let mut puts: Vec<_> = (1..=100_000).map(|number| put(number, GROUPS, &format!("rack{}", number / 40))).collect();
    puts.extend((1..=1_000).map(|number| put(number, "custom.url", "https://{node}.{custom.a00}:{n1 * 2 + 8000}")));
    puts.extend(["rack7", "rack2000"].map(|group| Put {
        entity: Entity::Group(GroupName::new(group).expect("a valid name")),
        attribute: PRESENT.into(),
        value: Some("1".to_owned()),
    }));
    let written = documents.write(&puts, HERE, WallTime(0)).expect("valid puts").changes;
    written.iter().for_each(|change| drop(documents.durable(&change.id)));
    let expressions = [
        ("n[1-100000]", 100_000),
        ("n[1-100000],-n[50001-100000]", 50_000),
        ("everything", 100_000),
        ("~[13]7$", 2_000),
        ("custom.a00=~7$", 10_000),
        ("rack7,rack2000", 80),
    ];
    for (text, count) in expressions {
        let expression = noderange::parse(text).expect("valid");
        let expand = |_| {
            let names = Nodes::new(&documents).select(&expression).expect("they exist");
            assert_eq!(names.len(), count, "{text}");
        };
        table.row(&format!("{text}, p50 / p99"), timed(20, expand).p50_p99(), "<= 20 ms");
    }
    let names: Vec<_> = (1..=100_000).map(|number| format!("n{number}")).collect();
    let fold = |_| {
        black_box(noderange::fold(names.iter().map(String::as_str)));
    };
    table.row("100,000 names folded, p50 / p99", timed(20, fold).p50_p99(), "");
    let nodes: Vec<_> = (1..=1_000).map(node).collect();
    let read = |_| {
        for node in &nodes {
            assert!(all_of(&documents, node)["custom.url"].value.is_ok(), "{node}");
        }
    };
    table.row("1,000 derived attributes, p50 / p99", timed(20, read).p50_p99(), "<= 20 ms");
}

fn load(table: &Table) {
    let (mut documents, changes) = database(10_000, 20);
    let snapshots: Vec<_> = ShardId::all().map(|shard| documents.take_snapshot(shard).snapshot).collect();
    let bytes: usize = snapshots.iter().map(|snapshot| snapshot.bytes.len()).sum();
    let from_snapshots = timed(5, |_| {
        let (loaded, damage) = Documents::load(snapshots.clone(), Vec::new());
        assert!(damage.is_empty() && loaded.root() == documents.root(), "{damage:?}");
    });
    let what = format!("from snapshots of {}, p50 / p99", support::bytes(bytes as f64));
    table.row(&what, from_snapshots.p50_p99(), "<= 0.5 s");
    let changes: Vec<_> = changes.into_iter().map(|change| (change.id, change.bytes)).collect();
    let bytes: usize = changes.iter().map(|(_, bytes)| bytes.len()).sum();
    let from_changes = timed(5, |_| {
        let (loaded, damage) = Documents::load(Vec::new(), changes.clone());
        assert!(damage.is_empty() && loaded.root() == documents.root(), "{damage:?}");
    });
    let what = format!("from {} changes of {}, p50 / p99", changes.len(), support::bytes(bytes as f64));
    table.row(&what, from_changes.p50_p99(), "<= 0.5 s");
    let whole = timed(5, |_| {
        for shard in ShardId::all() {
            black_box(documents.take_snapshot(shard));
        }
    });
    table.row("all snapshots made, p50 / p99", whole.p50_p99(), "");
    let copied = timed(20, |_| drop(black_box(documents.past(ShardId::all()))));
    table.row("all documents copied for the history of a group, p50 / p99", copied.p50_p99(), "");
}
