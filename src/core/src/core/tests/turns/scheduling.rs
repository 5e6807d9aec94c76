//! Tests of the order of turns, and of what happens to a turn while it is planned or written (R17, R18, R20).

use std::time::Duration;

use collective_api::{Request, Standing};
use collective_planner::planning::{PlanTask, Subject};
use collective_types::roster::testing::{name, site};
use collective_types::roster::{Change, Timing};
use collective_types::time::WallTime;

use super::*;
use crate::core::Core;
use crate::core::testing::roster_of_one;
use crate::event::{Effect, Event, RequestId};

const MILLISECOND: Duration = Duration::from_millis(1);

fn with_two_nodes(mut lone: Lone) -> Lone {
    lone.define("n[1-2]");
    assert!(lone.last_outcome().is_ok());
    lone
}

fn add_leeds() -> Change {
    Change::AddSite { site: site("leeds", &[1], &["n1"]) }
}

/// Returns a sole voter that is also the site of n1.
fn with_own_site() -> Lone {
    let changes = [add_leeds(), Change::CompleteSite { name: "leeds".parse().expect("a name") }];
    let roster = changes.iter().try_fold(roster_of_one(), |roster, change| roster.next(change, WallTime(0)));
    let mut lone = Lone::start_in(roster.expect("a site"));
    lone.pass_seconds(3);
    let mut lone = with_two_nodes(lone);
    lone.pass_seconds(1);
    lone
}

fn for_all_members(swap: &str) -> String {
    swap.replace("]}", r#"],"wait":"all"}"#)
}

fn value_of<'a>(lone: &'a Lone, node: &str) -> Option<&'a str> {
    lone.core.view().documents().get(&Entity::Node(node.parse().expect("a name")), "custom.a")
}

fn send_within(lone: &mut Lone, json: &str, within_ms: u64) {
    lone.request_within(serde_json::from_str(json).expect("a request"), within_ms);
}

/// Sends a request with a timeout of 100 ms, and returns the result of its first planning job without delivering it.
fn plan(lone: &mut Lone, json: &str) -> Event {
    lone.is_planner_stalled = true;
    send_within(lone, json, 100);
    take_plan(lone)
}

fn take_plan(lone: &mut Lone) -> Event {
    Event::Planned { id: RequestId(lone.requests), plan: lone.unplanned.pop().and_then(PlanTask::run).expect("a plan") }
}

#[test]
fn a_command_that_is_sent_back_from_a_turn_keeps_its_place() {
    let mut lone = with_two_nodes(Lone::start());
    lone.turns_of(&[swap("n1", "", "a"), swap("n1", "a", "b"), for_all_members(&swap("n1", "b", "c"))]);
    assert_eq!(value_of(&lone, "n1"), Some("c"));
}

#[test]
fn commands_run_in_the_order_of_their_arrival_however_long_it_takes_to_find_their_owners() {
    let mut lone = with_own_site();
    lone.set("n2", "custom.a,=a");
    let routes = ["b", "c", "d"].map(|item| plan(&mut lone, &set("n2", &format!("custom.a,={item}"))));
    lone.is_planner_stalled = false;
    routes.into_iter().rev().for_each(|route| lone.handle(route));
    lone.finish_saves();
    assert_eq!(value_of(&lone, "n2"), Some("d,c,b,a"));
}

#[test]
fn no_command_joins_the_turn_of_one_that_waits_for_all_members() {
    let requests = [for_all_members(&swap("n1", "", "x")), swap("n2", "", "x")];
    assert_eq!(with_two_nodes(Lone::start()).turns_of(&requests), [1, 1]);
}

#[test]
fn an_older_command_does_not_take_the_lock_from_a_running_one() {
    for is_queued_first in [false, true] {
        let mut lone = with_own_site();
        // The older command has to wait for the lock of the site first.
        lone.set("n1", "custom.a,=site");
        let mut routes = [("n[1-2]", "older"), ("n2", "younger")]
            .map(|(nodes, item)| plan(&mut lone, &set(nodes, &format!("custom.a,={item}"))));
        if !is_queued_first {
            routes.reverse();
        }
        routes.into_iter().for_each(|route| lone.handle(route));
        let younger = take_plan(&mut lone);
        lone.is_planner_stalled = false;
        lone.finish_saves();
        lone.wake_after(MILLISECOND * 10);
        lone.finish_saves();
        assert_eq!(value_of(&lone, "n2"), None);
        lone.handle(younger);
        lone.finish_saves();
        assert_eq!(value_of(&lone, "n2"), Some("older,younger"));
    }
}

#[test]
fn a_plan_that_arrives_at_the_deadline_is_not_written() {
    let mut lone = with_two_nodes(Lone::start());
    for (millis, expected, stored) in [(100, Some(ErrorCode::TimedOut), None), (99, None, Some("x"))] {
        let planned = plan(&mut lone, &swap("n1", "", "x"));
        lone.now.boot = lone.now.boot + MILLISECOND * millis;
        lone.handle(planned);
        assert_eq!(lone.last_outcome().err(), expected);
        assert_eq!(value_of(&lone, "n1"), stored);
    }
}

#[test]
fn a_new_site_ends_the_command_that_is_being_planned_but_not_those_that_wait() {
    let mut lone = with_two_nodes(Lone::start());
    let planned = plan(&mut lone, &swap("n1", "", "x"));
    lone.send(&swap("n2", "", "x"));
    lone.is_planner_stalled = false;
    lone.core.adopt(roster_of_one().next(&add_leeds(), WallTime(0)).expect("a site"));
    lone.handle(planned);
    lone.pass_seconds(1);
    assert_eq!(Vec::from_iter(lone.replies.iter().map(code)), [Some(ErrorCode::TryAgain), None]);
    assert_eq!(["n1", "n2"].map(|node| value_of(&lone, node)), [None, Some("x")]);
}

#[test]
fn a_command_has_a_definite_outcome_if_the_disk_fills_up_while_it_is_planned() {
    for (condition, expected) in [("", ErrorCode::Failure), ("wrong", ErrorCode::ConditionFailed)] {
        let mut lone = with_two_nodes(Lone::start());
        let planned = plan(&mut lone, &swap("n1", condition, "x"));
        lone.fill_disk();
        lone.handle(planned);
        assert_eq!(lone.last_outcome(), Err(expected));
    }
}

#[test]
fn an_unconfirmed_turn_is_indeterminate_only_for_its_writes_and_pauses_the_lock() {
    let mut lone = with_two_nodes(Lone::start());
    lone.define("first");
    send_within(&mut lone, &swap("n1", "wrong", "x"), 50);
    send_within(&mut lone, &swap("n2", "", "x"), 100);
    while lone.replies.pop().is_none() {
        assert!(lone.finish_save());
    }
    for expected in [ErrorCode::TryAgain, ErrorCode::Indeterminate] {
        assert_eq!(lone.replies, []);
        lone.wake_after(MILLISECOND * 50);
        assert_eq!(lone.replies.pop().as_ref().and_then(code), Some(expected));
    }
    lone.send(&swap("n1", "", "x"));
    for (wait, stored) in [(Timing::LAN.lease() / 4 - MILLISECOND, None), (MILLISECOND, Some("x"))] {
        lone.wake_after(wait);
        lone.finish_saves();
        assert_eq!(value_of(&lone, "n1"), stored);
    }
}

#[test]
fn a_dry_run_does_not_wait_for_the_lock() {
    let mut lone = with_two_nodes(Lone::start());
    lone.send(&swap("n1", "", "x"));
    lone.send(r#"{"request":"remove-nodes","nodes":"n2","dry_run":true}"#);
    assert!(matches!(&lone.replies[..], [Response::Done(done)] if done.dry_run), "{:?}", lone.replies);
}

#[test]
fn a_query_of_members_is_planned_without_quorum() {
    let mut lone = Lone::start_in(collective_types::roster::testing::voters(3));
    lone.request(Request::Members(collective_api::call::Members { expression: Some("m[1-2]".into()) }));
    assert!(lone.last_outcome().is_ok());
}

#[test]
fn a_plan_is_not_written_after_its_lock_was_lost() {
    let mut lone = with_two_nodes(Lone::start());
    let planned = plan(&mut lone, &swap("n1", "", "x"));
    lone.core.leases.release_collective_locks(&lone.core.cx);
    lone.handle(planned);
    lone.pass_seconds(1);
    assert!(lone.last_outcome().is_err());
    assert_eq!(value_of(&lone, "n1"), None);
}

#[test]
fn a_change_of_settings_does_not_wait_for_the_lock_of_the_nodes() {
    let mut lone = with_two_nodes(Lone::start());
    plan(&mut lone, &swap("n1", "", "x"));
    lone.is_planner_stalled = false;
    lone.send(r#"{"request":"grant","to":"ops","rights":["look"]}"#);
    assert!(lone.last_outcome().is_ok());
}

#[test]
fn a_command_is_dropped_with_its_client_until_it_is_written() {
    let abandon = |lone: &mut Lone| lone.handle(Event::Abandoned { id: RequestId(lone.requests) });

    let mut lone = with_two_nodes(Lone::start());
    lone.send(&swap("n1", "", "written"));
    abandon(&mut lone);
    lone.send(&swap("n2", "", "waits for the lock"));
    abandon(&mut lone);
    lone.finish_saves();
    assert_eq!([value_of(&lone, "n1"), value_of(&lone, "n2")], [Some("written"), None]);
    assert_eq!(Vec::from_iter(lone.replies.iter().rev().take(2).map(code)), [None, Some(ErrorCode::TryAgain)]);

    // With a site, the first plan only finds the owners of the nodes.
    for mut lone in [with_two_nodes(Lone::start()), with_own_site()] {
        let planned = plan(&mut lone, &swap("n[1-2]", "", "is planned"));
        abandon(&mut lone);
        lone.is_planner_stalled = false;
        lone.handle(planned);
        lone.send(&swap("n[1-2]", "", "next"));
        assert!(lone.last_outcome().is_ok());
        assert_eq!(value_of(&lone, "n1"), Some("next"));
    }
}

#[test]
fn a_client_that_leaves_stops_neither_its_plain_write_nor_the_command_of_another() {
    let mut lone = with_two_nodes(Lone::start_migrated());
    lone.send(&set("n1", "custom.a=plain"));
    lone.handle(Event::Abandoned { id: RequestId(lone.requests) });
    assert!(lone.last_outcome().is_ok());

    lone.send(&swap("n1", "plain", "holds the lock"));
    lone.send(&swap("n2", "", "stays"));
    lone.send(&swap("n1", "holds the lock", "leaves"));
    lone.handle(Event::Abandoned { id: RequestId(lone.requests) });
    lone.finish_saves();
    assert_eq!([value_of(&lone, "n1"), value_of(&lone, "n2")], [Some("holds the lock"), Some("stays")]);
}

#[test]
fn a_write_that_completes_a_change_of_the_roster_outlives_its_client() {
    let leeds = || "leeds".parse().expect("a name");
    // With a site, a command is planned before it queues for its locks.
    for mut lone in [with_two_nodes(Lone::start()), with_own_site()] {
        for (subject, is_dropped) in [
            (Subject::SiteLoss { site: leeds(), request: Request::Leave }, true),
            (Subject::MemberRename { from: name(8), to: name(9) }, false),
            (Subject::SiteReturn { site: leeds(), done: Box::default() }, false),
        ] {
            lone.requests += 1;
            let id = RequestId(lone.requests);
            lone.core.enqueue(id, subject, lone.now.boot + Duration::from_secs(1), Box::new([0; 40]));
            lone.core.on_abandoned(id);
            let is_answered = lone.core.cx.out.take().iter().any(|effect| matches!(effect, Effect::Reply { .. }));
            assert_eq!(is_answered, is_dropped, "{id:?}");
        }
    }
}

#[test]
fn a_command_that_waits_for_the_lock_fails_with_its_timeout_or_with_the_seat_of_its_member() {
    let obstacles: [fn(&mut Core); _] = [
        |core| core.cx.now.boot = core.cx.now.boot + MILLISECOND * 100,
        |core| core.leases.standing = Standing::Isolated,
    ];
    for (index, obstacle) in obstacles.iter().enumerate() {
        let mut lone = with_two_nodes(Lone::start_migrated());
        lone.send(&swap("n1", "", "holds the lock"));
        send_within(&mut lone, &swap("n2", "", "waits"), 100);
        let waiting = RequestId(lone.requests);
        obstacle(&mut lone.core);
        lone.core.update_pipeline();
        let fails = |it: &Effect| matches!(it, Effect::Reply { id, response: Response::Error(_) } if *id == waiting);
        assert!(lone.core.cx.out.take().iter().any(fails), "obstacle {index}");
    }
}
