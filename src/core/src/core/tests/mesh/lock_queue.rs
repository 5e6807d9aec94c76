//! Tests of the order in which members take the write lock, and of when they announce their place in its queue.

mod barriers;

use collective_api::call;
use collective_db::{LOCK_PREFIX, LogicalTime};
use collective_protocols::lease::LockQueue;

use super::*;

/// Returns an idle sole voter that has a link to m2. The test speaks for m2.
fn linked_voter() -> Lone {
    let mut mesh = Mesh::start(&[Voter, Nonvoting], &[]);
    mesh.define("first", &[]);
    mesh.pass(LEASE / 2);
    mesh.running.remove(&1).expect("a running member")
}

impl Lone {
    fn hear_of_waiter(&mut self, since: Option<LogicalTime>) {
        let lock = format!("{LOCK_PREFIX}nodes").parse().expect("a name");
        self.handle(Event::Received { peer: key(2), message: Message::LockQueue(LockQueue { lock, since }) });
    }

    /// Returns for each new announcement whether this member is in the queue.
    fn announcements(&mut self) -> Vec<bool> {
        let announced = self.sent.drain(..).filter_map(|effect| match effect {
            Effect::Send { message: Message::LockQueue(queue), .. } => Some(queue.since.is_some()),
            _ => None,
        });
        announced.collect()
    }
}

fn write(assignment: &str, wait: Wait) -> Request {
    let assignments = vec![assignment.to_owned()];
    Request::SetAttributes(call::SetAttributes {
        target: Target::Nodes("n1".into()),
        assignments,
        clear: Vec::new(),
        wait,
        dry_run: false,
        yes: true,
    })
}

#[test]
fn a_command_waits_behind_an_older_one_and_renews_its_place_every_half_lease() {
    let mut lone = linked_voter();
    lone.hear_of_waiter(Some(LogicalTime(1)));
    lone.define("n1");
    assert_eq!(lone.announcements(), [true]);
    for expected in [&[][..], &[true]] {
        lone.wake_after(LEASE / 4);
        lone.finish_saves();
        assert_eq!(lone.announcements(), expected);
    }
    assert_eq!(lone.replies, []);
    lone.hear_of_waiter(None);
    assert!(lone.last_outcome().is_ok());
}

#[test]
fn a_holder_announces_its_next_command_only_if_another_member_waits() {
    for is_contended in [false, true] {
        let mut lone = linked_voter();
        lone.define("n1");
        lone.define("n2");
        assert_eq!(lone.announcements(), [true]);
        lone.hear_of_waiter(is_contended.then_some(LogicalTime(u64::MAX)));
        lone.finish_saves();
        lone.wake_after(TICK);
        assert_eq!(lone.announcements(), if is_contended { &[true, false][..] } else { &[false] });
    }
}

#[test]
fn a_command_that_loses_its_lock_is_indeterminate_only_if_it_has_begun_to_write() {
    for (is_planning, expected) in [(true, ErrorCode::TryAgain), (false, ErrorCode::Indeterminate)] {
        let mut lone = Lone::start_migrated();
        lone.is_planner_stalled = is_planning;
        lone.define("n1");
        lone.core.leases.release_collective_locks(&lone.core.cx);
        for _ in 0..8 {
            lone.wake_after(TICK);
        }
        assert_eq!(lone.last_outcome(), Err(expected));
    }
}

#[test]
fn each_command_of_a_turn_has_its_own_deadline() {
    for (has_begun, expected) in [(false, ErrorCode::TryAgain), (true, ErrorCode::Indeterminate)] {
        let mut lone = Lone::start_migrated();
        lone.define("n1");
        lone.request_within(Request::DefineNodes { nodes: "n2".into(), assignments: Vec::new() }, 100);
        lone.define("n3");
        while has_begun && lone.replies.pop().is_none() {
            assert!(lone.finish_save());
        }
        lone.wake_after(Duration::from_millis(99));
        assert_eq!(lone.replies, []);
        lone.wake_after(Duration::from_millis(1));
        assert!(matches!(&lone.replies[..], [Response::Error(it)] if it.error.code == expected), "{:?}", lone.replies);
        assert!(lone.last_outcome().is_ok());
        assert_eq!(lone.replies.len(), if has_begun { 1 } else { 2 }, "each command is answered once");
        assert_eq!(lone.core.view().documents().nodes().any(|node| node.as_str() == "n2"), has_begun);
    }
}

#[test]
fn a_command_whose_barrier_stalls_frees_the_lock_after_a_minute() {
    let mut mesh = Mesh::start(&[Voter, Voter], &[]);
    mesh.define("n1", &[]);
    mesh.intercepts = Some(|message| matches!(message, Message::Sync(_)));
    mesh.member(1).request_within(Request::DefineNodes { nodes: "n2".into(), assignments: Vec::new() }, 3_600_000);
    for _ in 0..3 {
        assert_eq!(mesh.member(1).replies, []);
        mesh.pass(Duration::from_secs(20));
    }
    assert_eq!(mesh.member(1).last_outcome(), Err(ErrorCode::TryAgain));
}

#[test]
fn a_command_waits_for_a_member_without_a_vote_only_on_request() {
    let mut mesh = Mesh::start(&[Voter, Nonvoting], &[]);
    mesh.define("n1", &[]);
    for wait in [Wait::Majority, Wait::All] {
        mesh.hung_disks.insert(2);
        mesh.member(1).request(write(&format!("custom.list,={wait:?}"), wait));
        mesh.pass(TICK);
        assert_eq!(mesh.member(1).replies.is_empty(), wait == Wait::All);
        mesh.hung_disks.clear();
        mesh.await_reply();
    }
}
