//! Tests of which audit records are combined into one summary line.

use serde_json::{Value, json};

use super::super::{AuditQuery, AuditSearch, Gathered, Log};
use super::*;
use crate::Response;

/// Returns the log that a member with these lines gives.
fn log(records: &[Value], last: usize, filter: LogFilter) -> Log {
    let query = AuditQuery { last, collective: Some("c".to_owned()), filter, ..AuditQuery::default() };
    let mut search = AuditSearch::new(&query);
    records.iter().rev().for_each(|line| search.offer(&line.to_string()));
    let answers = vec![(MemberName::new("mgt1").expect("a name"), search.finish())];
    let log = Log {
        gathered: Some(Box::new(Gathered {
            asker: MemberName::new("mgt1").expect("a name"),
            query,
            answers,
            unknown: None,
        })),
        ..Log::default()
    };
    let Response::Log(log) = log.joined() else { panic!("no log") };
    log
}

fn summary_lines(records: &[Value]) -> Vec<String> {
    let lines = log(records, 1_000, LogFilter { lines_only: true, ..LogFilter::default() }).lines.unwrap_or_default();
    lines.iter().map(|line| format!("{} {}: {}", line.command, line.nodes, line.result)).collect()
}

fn begun(id: &str, at_ms: u64, manager: &str, nodes: &[&str]) -> Value {
    json!({"receipt": "begun", "id": id, "at_ms": at_ms, "user": "anna", "member": "mgt1", "manager": manager,
        "action": "power", "arguments": ["off"], "nodes": {"0.1.1": nodes}})
}

fn ended(id: &str, at_ms: u64, node: &str, error: Option<&str>) -> Value {
    json!({
        "receipt": "ended",
        "id": id,
        "at_ms": at_ms,
        "node": node,
        "status": i32::from(error.is_some()),
        "error": error
    })
}

fn manages(at_ms: u64, node: &str, manager: &str, token: &str) -> Value {
    json!({"receipt": "manager", "at_ms": at_ms, "node": node, "manager": manager, "token": token})
}

fn change(at_ms: u64, request: &str, node: &str, outcome: Option<&str>) -> Value {
    json!({"receipt": "change", "id": at_ms.to_string(), "collective": "c", "at_ms": at_ms, "request": request,
        "command": request, "target": node, "nodes": [node], "message": "said", "outcome": outcome})
}

#[test]
fn a_command_that_is_repeated_has_a_line_each_time() {
    let records = [
        begun("a", 1_000, "mgt1", &["n1", "n2"]),
        begun("b", 1_010, "mgt2", &["n3", "n4"]),
        ended("a", 1_100, "n1", Some("no answer from 10.0.0.1")),
        ended("a", 1_100, "n2", Some("wrong password")),
        ended("b", 1_100, "n3", Some("no answer from 10.0.0.3")),
        ended("b", 1_100, "n4", None),
        begun("c", 1_200, "mgt1", &["n1"]),
        ended("c", 1_300, "n1", None),
    ];
    assert_eq!(
        summary_lines(&records),
        ["power n[1:4]: 1 done, 3 failed with 1, 2 of them: no answer from *", "power n1: done"]
    );
}

#[test]
fn an_action_without_a_result_is_never_shown_as_done() {
    let records = [
        begun("a", 1_000, "mgt1", &["n1", "n2"]),
        manages(5_000, "n1", "mgt2", "0.1.2"),
        change(9_000, "import", "n3", None),
    ];
    let expected = [
        "power n[1:2]: 1 running or unknown, 1 unknown: mgt1 became unreachable or was stopped",
        "takeover n1: by mgt2",
        "import n3: running or unknown",
    ];
    assert_eq!(summary_lines(&records), expected);
}

#[test]
fn a_first_or_unchanged_manager_is_not_a_failover() {
    let records = [
        manages(1_000, "n1", "mgt1", "0.1.1"),
        manages(20_000, "n1", "mgt1", "0.1.2"),
        manages(40_000, "n1", "mgt2", "0.1.3"),
        change(60_000, "rename-node", "x", Some("done")),
        manages(60_500, "x", "mgt2", "0.1.4"),
    ];
    assert_eq!(summary_lines(&records), ["takeover n1: by mgt2, from mgt1", "rename-node x: said"]);
}

#[test]
fn members_are_folded_like_nodes() {
    let records = [1, 2, 3].map(|number| manages(1_000, &format!("n{number}"), &format!("mgt{number}"), "0.1.2"));
    assert_eq!(summary_lines(&records), ["takeover n[1:3]: by mgt[1-3]"]);
}

#[test]
fn equal_states_share_a_line_even_if_their_details_differ() {
    let found = |node: &str, state: &str| {
        json!({
            "receipt": "state",
            "at_ms": 1,
            "node": node,
            "manager": "mgt1",
            "action": "power",
            "state": state
        })
    };
    let records = [found("n1", "unknown: 10.0.0.1 is silent"), found("n2", "unknown: 10.0.0.2 is silent")];
    assert_eq!(summary_lines(&records), ["power finds n[1:2]: unknown"]);
    assert_eq!(summary_lines(&records[..1]), ["power finds n1: unknown: 10.0.0.1 is silent"]);
}

#[test]
fn only_long_runs_of_similar_changes_are_collapsed() {
    let removals = |count: u64, pause_ms: u64| -> Vec<_> {
        (1..=count)
            .map(|number| change(number * pause_ms, "remove-nodes", &format!("n{number}"), Some("done")))
            .collect()
    };
    assert_eq!((summary_lines(&removals(4, 100)).len(), summary_lines(&removals(9, 6_000)).len()), (4, 9));
    assert_eq!(summary_lines(&removals(9, 100)), ["remove-nodes n[1:9]: done"]);
}

#[test]
fn a_truncated_log_reports_where_it_ends_and_can_be_continued() {
    let action = |second: u64| {
        let id = second.to_string();
        [begun(&id, second * 1_000, "mgt1", &["n1"]), ended(&id, second * 1_000 + 5_000, "n1", None)]
    };
    let records = [10, 20, 30].map(action).concat();
    let times = |log: &Log| log.lines.iter().flatten().map(|line| (line.at_ms, line.outcome)).collect::<Vec<_>>();
    let latest = log(&records, 2, LogFilter::default());
    assert_eq!(times(&latest), [(30_000, Outcome::Done)]);
    assert_eq!(latest.cut.unread_until.as_deref(), Some("1970-01-01T00:00:20Z"));
    let rest = log(&records, 4, LogFilter { until_ms: Some(21_000), ..LogFilter::default() });
    assert_eq!((times(&rest), rest.cut.unread_until), (vec![(10_000, Outcome::Done), (20_000, Outcome::Done)], None));
}

#[test]
fn an_outage_that_several_members_record_has_one_line_each_time() {
    let record = |at_ms: u64, member: &str, command: &str, nodes: &[&str]| {
        json!({"receipt": "change", "id": format!("{member}-{at_ms}"), "collective": "c", "at_ms": at_ms,
            "member": member, "request": "outage", "command": command, "nodes": nodes, "message": member})
    };
    let records = [
        record(1_000, "mgt1", "outage", &["n1", "n2"]),
        record(2_000, "mgt2", "outage", &["n1", "n2"]),
        record(3_000, "mgt3", "outage", &["n1", "n2", "n3"]),
        record(9_000, "mgt2", "recovery", &["n1"]),
        record(9_500, "mgt1", "recovery", &["n1"]),
        record(20_000, "mgt1", "outage", &["n1"]),
    ];
    assert_eq!(
        summary_lines(&records),
        ["outage n[1:2]: mgt1", "outage n3: mgt3", "recovery n1: mgt2", "outage n1: mgt1"]
    );
}

#[test]
fn a_change_of_a_bmc_offers_no_undo() {
    let commands = [(1_000, "attrib"), (2_000, "bmcpassword"), (3_000, "bmcnetwork")];
    let mut records = commands.map(|(at_ms, command)| change(at_ms, command, "n1", Some("done")));
    for record in &mut records {
        record["undo"] = json!("collective attrib undo");
    }
    let lines = log(&records, 10, LogFilter::default()).lines.unwrap_or_default();
    assert_eq!(lines.iter().map(|line| line.undo.is_some()).collect::<Vec<_>>(), [true, false, false]);
}

#[test]
fn repeated_changes_of_one_node_are_folded_unless_they_are_the_reports_of_its_installer() {
    for (request, lines) in [("set-attributes", 1), ("report-installation", 5)] {
        let records = Vec::from_iter((1..=5).map(|at_ms| change(at_ms, request, "n1", Some("done"))));
        assert_eq!(summary_lines(&records).len(), lines, "{request}");
    }
}

#[test]
fn a_rename_of_several_nodes_counts_each_once_and_is_no_failover() {
    let mut rename = change(1_000, "rename-nodes", "n[1:2]", Some("done"));
    (rename["nodes"], rename["total"]) = (json!(["n1", "n2", "x1", "x2"]), json!(4));
    let records = [rename, manages(1_500, "x1", "mgt2", "0.1.4")];
    let lines = log(&records, 10, LogFilter::default()).lines.unwrap_or_default();
    assert_eq!(Vec::from_iter(lines.iter().map(|line| (line.nodes.as_str(), line.count))), [("n[1:2]", 2)]);
}
