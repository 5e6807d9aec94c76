//! Shorthands for requests to a single member, and tests of chunked writes, imports and reads.

mod advice;
mod assignments;
mod audit;
mod batches;
mod compaction;
mod conflicting_actions;
mod guards;
mod hand_over;
mod history;
mod jobs;
mod life_cycle;
mod maintenance;
mod mesh;
mod releases;
mod rosters;
mod secrets;
mod tokens;
mod turns;

use std::collections::{BTreeMap, VecDeque};
use std::net::SocketAddr;
use std::time::Duration;

use collective_api::{
    ActionResult, ErrorCode, FileFormat, Health, Request, Response, Standing, Target, Wait, call, internal,
};
use collective_db::{Documents, Entity, Put, SHARDS};
use collective_nodes::secrets::MemberKey;
use collective_planner::lookups::streaming::Answer;
use collective_protocols::fitness::Fault;
use collective_protocols::invite::JoinAnswer;
use collective_protocols::record::Record;
use collective_types::identity::{ClusterId, Fingerprint, InviteId, MemberId};
use collective_types::invite_token::Seed;
use collective_types::manager_record::ManagerRecord;
use collective_types::name::{MemberName, NodeName};
use collective_types::roster::{Change, Member, Role, Roster, Timing};
use collective_types::time::{Instant, Now, WallTime};

use crate::core::Core;
use crate::core::testing::{Driver, initial_state, roster_of_one};
use crate::data::writes::{CHUNKS_AHEAD, OnConfirmed};
use crate::event::{Effect, Event, InitialState, RequestId, Work};

/// A single member whose saves wait until the test finishes them.
type Lone = Driver;

/// Returns the bytes of changes in a save.
fn bytes_of(records: &[Record]) -> usize {
    let bytes = |record: &Record| match record {
        Record::Change { bytes, .. } => bytes.len(),
        _ => 0,
    };
    records.iter().map(bytes).sum()
}

impl Lone {
    fn start() -> Self {
        let lone = Self::start_in(roster_of_one());
        assert_eq!(lone.core.view().standing(), Standing::Seated);
        lone
    }

    /// Starts a member whose next write is not preceded by the migration to document format 2.
    fn start_migrated() -> Self {
        let mut lone = Self::start();
        lone.set("unknown", "custom.a=1");
        lone.finish_saves();
        assert!(lone.core.view().documents().values().is_migrated());
        lone.replies.clear();
        lone
    }

    fn start_in(roster: Roster) -> Self {
        Self::start_with(roster, Documents::new(), 1)
    }

    /// Starts the member for the `run`-th time, with these documents on its disk.
    fn start_with(roster: Roster, documents: Documents, run: u8) -> Self {
        Self::start_from(initial_state(roster, documents, run), Duration::ZERO)
    }

    /// Starts a member when some time of the test has already passed.
    fn start_from(initial: InitialState, elapsed: Duration) -> Self {
        let now = Now { boot: Instant::ZERO + Duration::from_secs(100) + elapsed, wall: WallTime(1_000_000) };
        Self { has_manual_disk: true, answers_internal_work: true, ..Self::new(initial, now) }
    }

    /// Lets a save fail, and never repeats it.
    fn fill_disk(&mut self) {
        self.core.cx.save(Vec::new(), Vec::new());
        self.handle(Event::Wake);
        let (ticket, _) = self.saves.pop_front().expect("a save");
        self.handle(Event::NotSaved { ticket, reason: "no space left on device".to_owned() });
    }

    fn request(&mut self, request: Request) {
        self.request_within(request, 10_000);
    }

    fn request_within(&mut self, request: Request, within_ms: u64) {
        self.requests += 1;
        let (id, entropy) = (RequestId(self.requests), Box::new([0; 40]));
        self.handle(Event::Request { id, request, requester: None, within_ms, entropy });
    }

    fn set(&mut self, nodes: &str, assignment: &str) {
        let request = Request::SetAttributes(call::SetAttributes {
            target: Target::Nodes(nodes.into()),
            assignments: vec![assignment.into()],
            clear: Vec::new(),
            wait: Wait::Majority,
            dry_run: false,
            yes: false,
        });
        self.request(request);
    }

    fn store_unchecked(&mut self, puts: Vec<Put>) {
        self.core.write_unchecked(puts);
        self.handle(Event::Wake);
        self.finish_saves();
    }

    fn health_check(&self, code: &str) -> Option<Health> {
        self.core.view().status().health.into_iter().find(|check| check.code == code)
    }

    fn define(&mut self, nodes: &str) {
        let request = Request::DefineNodes { nodes: nodes.into(), assignments: vec!["location.room=a".into()] };
        self.request(request);
    }
}

/// The number of nodes to write. Each has two values: its existence and its location.
const NODES: usize = 5_000;

#[test]
fn a_large_write_is_chunked_with_a_bounded_number_of_pending_saves() {
    let mut lone = Lone::start_migrated();
    lone.define(&format!("n[1-{NODES}]"));
    for _ in 0..20 {
        lone.wake_after(Duration::from_millis(1));
    }
    assert_eq!(lone.saves.len(), CHUNKS_AHEAD, "the disk has not answered");
    assert!(lone.saves.iter().all(|(_, records)| bytes_of(records) < 64 * 1024));
    assert!(lone.replies.is_empty());
    let mut turns = 0;
    while lone.finish_save() {
        turns += 1;
        assert!(lone.saves.len() <= CHUNKS_AHEAD);
        assert_eq!(lone.replies.is_empty(), !lone.saves.is_empty(), "answered once all of it is durable");
    }
    assert!(turns >= 10, "{turns}");
    assert!(matches!(&lone.replies[..], [Response::Done(_)]), "{:?}", lone.replies);
    assert_eq!(lone.core.view().documents().nodes().count(), NODES);
}

#[test]
fn a_plain_write_does_not_wait_for_a_large_one() {
    let mut lone = Lone::start();
    lone.define("s1");
    lone.finish_saves();
    lone.replies.clear();
    lone.define(&format!("n[1-{NODES}]"));
    lone.set("s1", "custom.x=1");
    while lone.replies.is_empty() {
        assert!(lone.finish_save());
    }
    let s1 = Entity::Node(NodeName::new("s1").expect("a valid name"));
    assert_eq!(lone.core.view().documents().get(&s1, "custom.x"), Some("1"));
    assert!(lone.core.view().documents().nodes().count() < NODES);
    lone.finish_saves();
    assert_eq!(lone.core.view().documents().nodes().count(), NODES + 1);
}

#[test]
fn a_write_that_times_out_reports_how_much_was_stored() {
    let mut lone = Lone::start_migrated();
    lone.define(&format!("n[1-{NODES}]"));
    lone.finish_save();
    lone.wake_after(Duration::from_secs(10));
    let [Response::Error(refused)] = &lone.replies[..] else { panic!("{:?}", lone.replies) };
    assert_eq!(refused.error.code, ErrorCode::Indeterminate);
    assert!(
        refused.error.message.starts_with("only ") && refused.error.message.contains("of 10000 values"),
        "{refused:?}"
    );
    let stored = lone.core.view().documents().nodes().count();
    lone.finish_saves();
    assert!((1..NODES).contains(&stored), "{stored}");
    assert!(lone.core.view().documents().nodes().count() < NODES, "what was given up is not written later");
}

#[test]
fn a_write_after_an_interrupted_removal_stores_the_whole_node_again() {
    let settle = |lone: &mut Lone| {
        let mut saved = Vec::new();
        for _ in 0..50 {
            while let Some((_, records)) = lone.saves.front() {
                for record in records {
                    if let Record::Change { bytes, .. } = record {
                        saved.extend_from_slice(bytes);
                    }
                }
                lone.finish_save();
            }
            lone.wake_after(Duration::from_millis(100));
        }
        String::from_utf8_lossy(&saved).into_owned()
    };
    let name = |name| NodeName::new(name).expect("a valid name");
    let web = Entity::Node(name("web"));
    let mut lone = Lone::start();
    lone.define("n1");
    settle(&mut lone);
    // The first rename migrates the database to logical times.
    lone.request(Request::RenameNode(call::RenameNode { node: name("n1"), to: name("web") }));
    settle(&mut lone);
    lone.request(Request::RemoveNodes(call::RemoveNodes { nodes: "web".into(), dry_run: false, yes: true }));
    // The lock expires while the announcement is being saved.
    lone.wake_after(Duration::from_secs(30));
    settle(&mut lone);
    assert!(lone.core.view().documents().values().is_removal_announced(&web), "{:?}", lone.replies);

    lone.set("web", "custom.a=later");
    assert!(settle(&mut lone).contains("location.room"));
    let values = lone.core.view().documents().values();
    assert_eq!(["custom.a", "location.room"].map(|name| values.get(&web, name)), [Some("later"), Some("a")]);
    assert!(!values.is_removal_announced(&web));
}

#[test]
fn a_large_write_ends_when_the_lock_is_lost_and_repeating_it_completes_it() {
    let mut lone = Lone::start_migrated();
    lone.define(&format!("n[1-{NODES}]"));
    // Its own lease ends while it sleeps.
    lone.wake_after(Duration::from_secs(3));
    let [Response::Error(refused)] = &lone.replies[..] else { panic!("{:?}", lone.replies) };
    assert_eq!(refused.error.code, ErrorCode::Indeterminate);
    let settle = |lone: &mut Lone| {
        for _ in 0..50 {
            lone.finish_saves();
            lone.wake_after(Duration::from_millis(100));
        }
        lone.core.view().documents().nodes().count()
    };
    assert!(settle(&mut lone) < NODES, "nothing more is written without the lock");
    lone.define(&format!("n[1-{NODES}]"));
    assert_eq!(settle(&mut lone), NODES);
    assert!(matches!(&lone.replies[1..], [Response::Done(_)]), "{:?}", lone.replies);
}

impl Lone {
    fn import(&mut self, table: &str) {
        self.import_as(FileFormat::Csv, table);
    }

    fn import_as(&mut self, format: FileFormat, inventory: &str) {
        let inventory = Box::new(collective_inventory::parse(format, inventory).expect("an inventory"));
        let request = Request::from(internal::ImportParsed { inventory, dry_run: false });
        self.request(request);
    }
}

fn inventory(last: &str) -> String {
    let lines: String = (1..=1_000).map(|node| format!("n{node},racks,\n")).collect();
    format!("node,groups,collective.manager\n{lines}{last}\n")
}

#[test]
fn an_inventory_is_planned_and_then_written() {
    let mut lone = Lone::start();
    lone.import(&inventory("n1001,racks,mgt1"));
    lone.finish_saves();
    assert!(matches!(&lone.replies[..], [Response::Done(done)] if done.message == "1001 nodes and 1 group imported"));
    assert_eq!(lone.core.view().documents().nodes().count(), 1_001);
}

#[test]
fn importing_an_unchanged_inventory_changes_nothing() {
    let mut lone = Lone::start();
    for message in ["2 nodes and 1 group imported", "nothing changed: 2 nodes and 1 group are unchanged"] {
        lone.replies.clear();
        lone.import("node,groups,location.rack\nn1,racks,r1\nn2,racks,r1\n");
        lone.finish_saves();
        assert!(matches!(&lone.replies[..], [Response::Done(done)] if done.message == message), "{:?}", lone.replies);
    }
}

#[test]
fn nothing_of_an_inventory_is_stored_when_its_last_line_is_wrong() {
    let mut lone = Lone::start_migrated();
    let file = "collective: 1\nnodes:\n  n[1-1000]: {location.rack: r1}\n  n1001: {collective.manager: nobody}\n";
    lone.import_as(FileFormat::Yaml, file);
    assert!(lone.saves.is_empty());
    let [Response::Error(refused)] = &lone.replies[..] else { panic!("{:?}", lone.replies) };
    assert!(refused.error.message.contains("nobody"), "{refused:?}");
}

#[test]
fn writes_resume_when_a_full_disk_has_space_again() {
    let mut lone = Lone::start();
    let name = MemberName::new("mgt2").expect("a valid name");
    let request = Request::Invite(call::Invite { name, role: Role::Voter, ttl_ms: 60_000, uses: 1 });
    lone.handle(Event::Request {
        id: RequestId(1),
        request,
        requester: None,
        within_ms: 10_000,
        entropy: Box::new([7; 40]),
    });
    let (ticket, _) = lone.saves.front().cloned().expect("an invitation is stored");
    lone.handle(Event::NotSaved { ticket, reason: "no space left on device".to_owned() });
    lone.define("n1");
    let [Response::Error(invited), Response::Error(defined)] = &lone.replies[..] else { panic!("{:?}", lone.replies) };
    assert_eq!(invited.error.code, ErrorCode::Indeterminate, "it is tried again, and may be made yet");
    assert_eq!(defined.error.code, ErrorCode::Failure, "nothing can be stored");
    lone.finish_saves();
    lone.define("n1");
    lone.finish_saves();
    assert!(matches!(lone.replies.last(), Some(Response::Done(_))), "{:?}", lone.replies);
}

#[test]
fn a_member_that_has_just_started_reports_no_missing_members() {
    let name = MemberName::new("mgt2").expect("a valid name");
    let renamed = roster_of_one().next(&Change::Rename { id: MemberId([1; 16]), name }, WallTime(0)).expect("possible");
    let mut lone = Lone::start_in(renamed);
    lone.define("n1");
    let Some(Response::Error(refused)) = lone.replies.last() else { panic!("{:?}", lone.replies) };
    assert!(refused.error.message.ends_with("; this member is still starting and cannot vote yet"), "{refused:?}");
    assert_eq!((refused.error.exit, &*refused.error.hint), (106, "wait for quorum: collective wait --quorum"));
    let health = lone.core.view().status().health;
    assert!(health[0].code == "no-quorum" && health[0].message.contains("is still starting"), "{health:?}");

    // Wait until the quiet start (R6) has ended.
    for _ in 0..30 {
        lone.wake_after(Duration::from_millis(100));
    }
    lone.define("n1");
    lone.finish_saves();
    assert!(matches!(lone.replies.last(), Some(Response::Done(_))), "{:?}", lone.replies);
}

#[test]
fn names_that_differ_only_in_case_fail_for_members_and_warn_for_nodes() {
    let mut lone = Lone::start();
    let name = MemberName::new("MGT1").expect("a valid name");
    let request = Request::Invite(call::Invite { name, role: Role::Voter, ttl_ms: 60_000, uses: 1 });
    lone.handle(Event::Request {
        id: RequestId(1),
        request,
        requester: None,
        within_ms: 10_000,
        entropy: Box::new([7; 40]),
    });
    let Some(Response::Error(refused)) = lone.replies.last() else { panic!("{:?}", lone.replies) };
    assert_eq!(refused.error.exit, 108);
    assert!(refused.error.message.starts_with("a member named mgt1 already exists"), "{refused:?}");

    lone.define("n1");
    lone.finish_saves();
    lone.define("N[1-2]");
    lone.finish_saves();
    let Some(Response::Done(done)) = lone.replies.last() else { panic!("{:?}", lone.replies) };
    assert_eq!(done.notes.lines(), ["N1 and n1 are different nodes: names are case-sensitive"]);
}

#[test]
fn attributes_are_read_by_pattern_and_by_prefix() {
    let mut lone = Lone::start();
    lone.define("n1");
    lone.finish_saves();
    lone.set("n1", "custom.app.port=80");
    lone.finish_saves();
    for (asked, found) in [
        ("custom.app", &["custom.app.port"][..]),
        ("custom.ap", &["custom.ap"]),
        ("location.[ru]*", &["location.room"]),
        ("location.roo?", &["location.room"]),
        ("location.[!r]*", &[]),
    ] {
        let (target, names) = (Target::Nodes("n1".into()), vec![asked.to_owned()]);
        let request = Request::Attributes { target, names, blame: false, stale: false };
        let Response::Attributes(answer) = lone.core.view().answer_query(&request) else { panic!("{asked}") };
        let names: Vec<_> = answer.nodes[0].attributes.keys().map(|name| name.as_str()).collect();
        assert_eq!(names, found, "{asked}");
    }
    lone.set("n1", "net.*.hwaddr=1");
    let Some(Response::Error(refused)) = lone.replies.last() else { panic!("{:?}", lone.replies) };
    assert!(refused.error.message.contains("cannot set attributes by pattern"), "{refused:?}");
}

#[test]
fn a_request_does_not_undo_a_change_that_is_being_saved() {
    let mut lone = Lone::start();
    lone.define("n1");
    lone.finish_saves();
    lone.replies.clear();
    for assignment in ["custom.list,=a", "custom.list,=b", "location.room=b", "location.room=a"] {
        lone.set("n1", assignment);
    }
    assert!(lone.replies.is_empty(), "nothing is durable: {:?}", lone.replies);
    lone.finish_saves();
    assert_eq!(lone.replies.len(), 4);
    let n1 = Entity::Node(NodeName::new("n1").expect("a valid name"));
    let documents = lone.core.view().documents();
    assert_eq!(documents.get(&n1, "custom.list"), Some("b,a"));
    assert_eq!(documents.get(&n1, "location.room"), Some("a"), "it showed already, but not for long");
}

#[test]
fn a_repeated_write_is_confirmed_once_the_first_is_durable() {
    let mut lone = Lone::start();
    lone.define("n1");
    lone.finish_saves();
    lone.replies.clear();
    lone.set("n1", "location.room=b");
    lone.set("n1", "location.room=b");
    assert!(lone.replies.is_empty(), "nothing is durable: {:?}", lone.replies);
    lone.finish_saves();
    assert_eq!(lone.replies.len(), 2);
    lone.set("n1", "location.room=b");
    assert_eq!(lone.replies.len(), 3, "nothing is to be written");
}

#[test]
fn a_manager_record_is_not_replaced_by_an_older_one() {
    let mut lone = Lone::start();
    lone.define("n1");
    lone.finish_saves();
    let n1 = Entity::Node(NodeName::new("n1").expect("a valid name"));
    let mut record = |text: &str| {
        let put = Put { entity: n1.clone(), attribute: ManagerRecord::ATTRIBUTE.into(), value: Some(text.to_owned()) };
        let within = Duration::from_secs(2);
        let core = &mut lone.core;
        core.data.write(&mut core.cx, vec![put], Wait::Majority, within, OnConfirmed::Nothing).expect("written");
    };
    record("mgt1 auto 0.9.4");
    record("mgt1 auto 0.9.3");
    record("mgt1 auto 0.9.4 to mgt2");
    record("mgt1 auto 0.8.9");
    lone.handle(Event::Wake);
    lone.finish_saves();
    assert_eq!(lone.core.view().documents().all(&n1, ManagerRecord::ATTRIBUTE), ["mgt1 auto 0.9.4 to mgt2"]);
}

#[test]
fn an_action_right_after_a_failover_waits_for_the_new_manager() {
    let mut lone = Lone::start();
    lone.define("n1");
    lone.finish_saves();
    lone.set("n1", "collective.managercandidates=mgt1");
    let n1 = NodeName::new("n1").expect("a valid name");
    while !lone.core.ownership.is_about_to_act(&n1) {
        assert!(lone.finish_save(), "its candidate claims it");
    }
    lone.replies.clear();
    let request = Request::run("n1", "tick", Vec::new());
    lone.handle(Event::Request {
        id: RequestId(3),
        request,
        requester: None,
        within_ms: 10_000,
        entropy: Box::new([0; 40]),
    });
    assert!(lone.ran.is_empty() && lone.replies.is_empty(), "{:?}", lone.replies);
    lone.finish_saves();
    assert_eq!(lone.ran, [n1]);
}

#[test]
fn a_new_key_is_used_only_after_the_next_incarnation_is_durable() {
    let mut lone = Lone::start();
    let fingerprint = Fingerprint([2; 32]);
    lone.handle(Event::Rotate { id: RequestId(1), fingerprint });
    let next_run = [Record::Incarnation(lone.core.view().incarnation() + 1)];
    while lone.saves.front().is_none_or(|(_, records)| *records != next_run) {
        assert!(lone.finish_save(), "an incarnation is kept for the next life");
    }
    let (ticket, _) = lone.saves.front().cloned().expect("just seen");
    lone.handle(Event::NotSaved { ticket, reason: "no space left on device".to_owned() });
    lone.wake_after(Duration::from_secs(1));
    assert!(lone.switched_to.is_empty(), "a disk that is full must not end this life");
    assert_eq!(lone.saves.len(), 1, "asked for once");
    lone.finish_save();
    assert_eq!(lone.switched_to, [fingerprint]);
}

#[test]
fn a_removal_notice_is_ignored_only_if_it_predates_a_recovery() {
    // R11.
    let expelled = |notice: &str| {
        let mut lone = Lone::start();
        let mut recovered = lone.core.view().roster().clone();
        recovered.version.generation = 7;
        lone.core.adopt(recovered);
        lone.handle(Event::Removed { notice: notice.to_owned() });
        lone.core.cx.removed.clone()
    };
    assert_eq!(expelled("roster 6.12: mgt1 is gone"), None);
    assert_eq!(expelled("roster 7.1: mgt1 is gone").as_deref(), Some("mgt1 is gone"));
    assert_eq!(expelled("mgt1 is gone").as_deref(), Some("mgt1 is gone"));
}

#[test]
fn a_node_with_much_text_is_not_read_in_the_event_loop() {
    let mut lone = Lone::start();
    lone.define("n1");
    lone.finish_saves();
    let assignments = vec![format!("custom.a={}", "x".repeat(20_000))];
    lone.request(Request::DefineNodes { nodes: "n2".into(), assignments });
    lone.finish_saves();
    for (node, is_quick) in [("n1", true), ("n2", false)] {
        let request =
            Request::Attributes { target: Target::Nodes(node.into()), names: Vec::new(), blame: false, stale: false };
        let snapshot = lone.core.view().snapshot_for(&request, lone.now).expect("a question about nodes");
        assert_eq!(snapshot.is_quick(&request), is_quick, "{node}");
    }
}

#[test]
fn a_streamed_response_equals_the_whole_one() {
    let mut lone = Lone::start();
    lone.define("n[1-750]");
    for _ in 0..20 {
        lone.wake_after(Duration::from_millis(1));
        lone.finish_saves();
    }
    let everything = || Target::Nodes("everything".into());
    let now = Now { boot: lone.now.boot, wall: WallTime(1_000_000) };
    let json = |response: &Response| serde_json::to_string(response).expect("plain data");
    for (request, count) in [
        (Request::Attributes { target: everything(), names: Vec::new(), blame: true, stale: false }, 2),
        (Request::Managers(call::Managers { nodes: None, why: true }), 8),
        (Request::Conflicts(call::Conflicts { nodes: None, groups: false, stale: false }), 8),
        (Request::Documents(call::Documents { stale: false }), SHARDS),
    ] {
        let snapshot = lone.core.view().snapshot_for(&request, now).expect("a question about nodes");
        let whole = json(&snapshot.clone().answer(&request));
        let Answer::Parts(parts) = snapshot.answer_in_parts(&request) else { panic!("in one part: {whole}") };

        let frame = json(&parts.frame());
        let head = frame.strip_suffix("]}").expect("the list is the last field");
        let parts: Vec<_> = parts.map(|part| json(&part)).collect();

        assert_eq!(parts.len(), count);
        let entries = parts.iter().filter_map(|part| part.strip_prefix(head)?.strip_suffix("]}"));
        let entries: Vec<_> = entries.filter(|entries| !entries.is_empty()).collect();
        assert_eq!(format!("{head}{}]}}", entries.join(",")), whole);
    }
}
