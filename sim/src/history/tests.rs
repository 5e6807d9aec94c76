//! Histories that the checker must accept, and similar ones that it must reject.

use super::command::{Edit, Kind, Reason, Selection};
use super::*;

const OK: Reply = Reply::Ok;

/// A command, when it began and ended, and its outcome.
type Line = (Command, u64, u64, Reply);

fn unknown() -> Reply {
    Reply::Unknown("exit 109".into())
}

fn define(node: &str, value: &str) -> Command {
    Command::DefineNode { node: node.into(), value: value.into() }
}

fn set(nodes: &str, value: &str) -> Command {
    let nodes = Selection::Names(nodes.split(',').map(Text::from).collect());
    Command::Set { nodes, attribute: VALUE.into(), value: Some(value.into()) }
}

fn compare_and_set(expected: &str, value: &str) -> Command {
    Command::CompareAndSet { node: "c1a".into(), expected: expected.into(), value: value.into() }
}

fn rename(from: &str, to: &str) -> Command {
    Command::Rename { kind: Kind::Node, from: from.into(), to: to.into() }
}

fn remove(node: &str) -> Command {
    Command::Remove { kind: Kind::Node, name: node.into() }
}

fn tag(tag: &str, edit: Edit) -> Command {
    Command::Tag { node: "c1a".into(), tag: tag.into(), edit }
}

/// Returns the history of round 1, in which `c1a` and `c1b` are defined first.
fn round(lines: &[Line]) -> Histories {
    let first = [(define("c1a", "a"), 1, 2, OK), (define("c1b", "b"), 3, 4, OK)];
    let entries = first.into_iter().chain(lines.iter().cloned());
    let entries = entries.map(|(command, began, ended, reply)| Entry { member: 0, command, began, ended, reply });
    let history = History { entries: entries.collect(), ..History::default() };
    Histories { scopes: BTreeMap::from([(Scope::Round(1), history)]), ..Histories::default() }
}

/// Returns the violated rule if the final state is the one after the first definitions and these commands.
fn violated(histories: &Histories, effective: &[Command]) -> Option<Rule> {
    let mut state = State::default();
    for (number, command) in [define("c1a", "a"), define("c1b", "b")].iter().chain(effective).enumerate() {
        state.execute(command, number);
    }
    let checked = histories.check(&state.facts(), |_| false);
    assert_eq!(checked.undecided, 0);
    checked.findings.first().map(|(rule, _)| *rule)
}

#[test]
fn overlapping_commands_end_in_either_order_and_others_in_real_time_order() {
    let overlapping = round(&[(set("c1a", "x"), 10, 30, OK), (set("c1a", "y"), 20, 40, OK)]);
    assert_eq!(violated(&overlapping, &[set("c1a", "x")]), None);
    assert_eq!(violated(&overlapping, &[set("c1a", "y")]), None);
    assert_eq!(violated(&overlapping, &[]), Some(Rule::SerialOrder));
    let in_a_row = round(&[(set("c1a", "x"), 10, 20, OK), (set("c1a", "y"), 30, 40, OK)]);
    assert_eq!(violated(&in_a_row, &[set("c1a", "x")]), Some(Rule::SerialOrder));
}

#[test]
fn only_an_unconfirmed_write_may_reach_some_of_its_nodes() {
    let both = |reply| round(&[(set("c1a,c1b", "x"), 10, 30, OK), (set("c1a,c1b", "y"), 20, 40, reply)]);
    let mixed = [set("c1a", "x"), set("c1b", "y")];
    assert_eq!(violated(&both(OK), &mixed), Some(Rule::SerialOrder));
    assert_eq!(violated(&both(unknown()), &mixed), None);
}

#[test]
fn a_failed_command_has_no_effect() {
    let failed = round(&[(set("c1a", "x"), 10, 20, Reply::Failed("exit 106".into()))]);
    assert_eq!(violated(&failed, &[]), None);
    assert_eq!(violated(&failed, &[set("c1a", "x")]), Some(Rule::SerialOrder));
}

#[test]
fn one_of_two_competing_commands_wins() {
    for (one, other, reason) in [
        (compare_and_set("a", "x"), compare_and_set("a", "y"), Reason::NoMatch),
        (define("c1c", "x"), define("c1c", "y"), Reason::Exists),
        (rename("c1a", "c1c"), rename("c1a", "c1d"), Reason::NotFound),
    ] {
        let race = |reply| round(&[(one.clone(), 10, 30, OK), (other.clone(), 20, 40, reply)]);
        assert_eq!(violated(&race(Reply::Rejected(reason)), std::slice::from_ref(&one)), None, "{one}");
        assert_eq!(violated(&race(OK), std::slice::from_ref(&one)), Some(Rule::SerialOrder), "{one}");
    }
}

#[test]
fn no_concurrent_edit_of_a_list_is_lost() {
    let edits = [tag("t1", Edit::Add), tag("t2", Edit::Add)];
    let both = round(&[(edits[0].clone(), 10, 30, OK), (edits[1].clone(), 20, 40, OK)]);
    assert_eq!(violated(&both, &edits), None);
    assert_eq!(violated(&both, &edits[1..]), Some(Rule::SerialOrder));
}

#[test]
fn an_unconfirmed_command_must_not_overrule_a_later_acknowledged_one() {
    for (unconfirmed, later) in [
        (set("c1a", "x"), set("c1a", "y")),
        (tag("t1", Edit::Add), tag("t1", Edit::Remove)),
        (remove("c1a"), set("c1a", "y")),
    ] {
        let (yields, overrules) = ([later.clone()], [later.clone(), unconfirmed.clone()]);
        let ending = |ended| round(&[(unconfirmed.clone(), 10, ended, unknown()), (later.clone(), 30, 40, OK)]);
        assert_eq!(violated(&ending(20), &yields), None, "{unconfirmed}");
        assert_eq!(violated(&ending(20), &overrules), Some(Rule::LaterCounts), "{unconfirmed}");
        assert_eq!(violated(&ending(NEVER), &overrules), None, "{unconfirmed} may still have been running");
    }
}

#[test]
fn a_late_write_follows_a_rename_but_brings_no_name_back() {
    let renamed = (rename("c1a", "c1c"), 30, 40, OK);
    let unseen = (compare_and_set("x", "y"), 22, 24, Reply::Rejected(Reason::NoMatch));
    let late = round(&[(set("c1a", "x"), 10, 20, unknown()), unseen, renamed]);
    assert_eq!(violated(&late, &[rename("c1a", "c1c"), set("c1c", "x")]), None);

    let retried =
        [(define("c1c", "x"), 10, 20, unknown()), (define("c1c", "y"), 30, 40, OK), (remove("c1c"), 50, 60, OK)];
    assert_eq!(violated(&round(&retried), &[]), None);
    assert_eq!(violated(&round(&retried), &[define("c1c", "x")]), Some(Rule::LaterCounts));
}

#[test]
fn an_action_uses_what_was_acknowledged_before_its_request() {
    let reserve = Command::Reserve { node: "c1a".into(), reason: "r".into() };
    for change in [set("c1a", "x"), reserve, rename("c1a", "c1c")] {
        for (requested, rule) in [(15, None), (25, Some(Rule::FreshActions))] {
            let mut histories = round(&[(change.clone(), 10, 20, OK)]);
            let action = ActionStart {
                member: 1,
                requested,
                started: 30,
                target: "c1a",
                option: None,
                serial: "a",
                value: Some("a"),
            };
            histories.action_started(action);
            assert_eq!(violated(&histories, std::slice::from_ref(&change)), rule, "{change}");
        }
    }
}

#[test]
fn a_value_must_not_return_on_one_member() {
    let shows = |shown: &[(usize, Option<&str>)]| {
        let mut histories = round(&[]);
        shown.iter().for_each(|(member, value)| histories.member_shows(1, *member, "a", *value));
        violated(&histories, &[])
    };
    assert_eq!(shows(&[(0, Some("x")), (0, Some("x")), (0, None), (0, Some("y")), (0, None), (1, Some("x"))]), None);
    assert_eq!(shows(&[(0, Some("x")), (0, Some("y")), (0, Some("x"))]), Some(Rule::Monotonic));
}

#[test]
fn only_the_writes_that_a_disk_rollback_may_have_lost_are_not_checked() {
    for (from, to, rule) in
        [(15, 30, None), (8, 12, None), (21, 30, Some(Rule::SerialOrder)), (5, 9, Some(Rule::SerialOrder))]
    {
        let mut histories = round(&[(set("c1a", "x"), 10, 20, OK)]);
        histories.forget_between(from, to);
        assert_eq!(violated(&histories, &[]), rule, "{from} to {to}");
    }
}

#[test]
fn outcomes_are_checked_without_a_final_state() {
    for (second, rule) in [(Reply::Rejected(Reason::Exists), None), (OK, Some(Rule::SerialOrder))] {
        let mut histories = round(&[(define("c1c", "x"), 10, 20, OK), (define("c1c", "y"), 30, 40, second)]);
        histories.hide_final_state(|_| true);
        assert_eq!(violated(&histories, &[]), rule);
    }
}

#[test]
fn a_revoked_right_runs_no_action() {
    let right = |edit| Command::Right { user: "c1u".into(), noderange: "~c".into(), edit };
    for (requested, rule) in [(15, None), (25, Some(Rule::FreshActions))] {
        let mut histories = round(&[(right(Edit::Add), 5, 6, OK), (right(Edit::Remove), 10, 20, OK)]);
        let (target, option) = ("c1a", Some("user:c1u"));
        let action = ActionStart { member: 1, requested, started: 30, target, option, serial: "a", value: Some("a") };
        histories.action_started(action);
        assert_eq!(violated(&histories, &[]), rule);
    }
}

#[test]
fn the_value_of_a_failed_command_is_never_shown() {
    for (reply, rule) in [(unknown(), None), (Reply::Failed("exit 106".into()), Some(Rule::RefusedStaysOut))] {
        let mut histories = round(&[(set("c1a", "c1v2"), 10, 20, reply)]);
        histories.member_shows(15, 0, "c1v1", Some("c1v2"));
        assert_eq!(violated(&histories, &[]), rule);
    }
}

#[test]
fn findings_use_the_clock_of_the_scenario() {
    let mut histories = Histories::default();
    histories.count_from(7_000_000_000);
    let ticket = histories.begin_edit(9_000_000_000, 0, &crate::step::set("n1", "custom.a=1"));
    histories.end(9_500_000_000, ticket, &Answer::Response(Box::new(collective_api::Response::done("1 node set"))));
    let findings = histories.check(&Facts::default(), |_| false).findings;
    assert!(findings[0].1.contains(" 2.000 -   2.500 s"), "{findings:?}");
}
