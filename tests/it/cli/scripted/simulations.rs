//! Tests the scenario that `what-if` builds from a collective, and what it makes of the simulator's report.

use std::fs;

use collective_api::{Forecast, Groups, ManagerStatus, Managers, call};
use collective_types::roster::Role;
use serde_json::Value;

use super::*;
use crate::support::scripts::script;

/// Starts a member of a collective in which n1 has an ordered list of candidates, n2 has a manager that is no longer a
/// candidate, and n3 has only mgt3.
fn start(status: Status, voter_settings: &'static str) -> ScriptedMember {
    let nodes: Vec<ManagerStatus> = [
        ("n1", "mgt3", &["mgt3", "gone", "mgt2", "mgt1"][..]),
        ("n2", "mgt1", &["mgt3", "mgt2"]),
        ("n3", "mgt3", &["mgt3"]),
    ]
    .map(|(node, manager, candidates)| {
        let node = json!({ "node": node, "manager": manager, "candidates": candidates, "reason": "" });
        from_value(node).expect("a node")
    })
    .into();
    let groups = ["everything", "rack-1", "last", "unused"].map(|group| json!({ "group": group, "nodes": 1 }));
    let groups = Groups { groups: from_value(json!(groups)).expect("groups"), ..Groups::default() };
    ScriptedMember::start(move |request| match request {
        Request::Managers(call::Managers { nodes: group, .. }) => {
            let nodes = if group.as_deref() == Some("last") { &nodes[2..] } else { &nodes[..] };
            Some(Response::Managers(Managers { nodes: nodes.to_vec(), ..Managers::default() }))
        }
        Request::Attributes { .. } => {
            Some(attributes("n1", "collective.managerpolicy=ordered collective.failback=prefer"))
        }
        Request::VoterSettings => Some(voter_settings_of(voter_settings)),
        Request::ListGroups { .. } => Some(Response::Groups(groups.clone())),
        _ => describe(&status, request),
    })
}

/// Returns the voter settings, given as `KEY=VALUE` words.
fn voter_settings_of(assignments: &str) -> Response {
    let mut settings = json!(Response::VoterSettings(Default::default()));
    for (key, value) in assignments.split(' ').filter_map(|word| word.split_once('=')) {
        settings[key] = value.parse::<u64>().map_or_else(|_| value.split(',').collect(), |number| json!(number));
    }
    from_value(settings).expect("voter settings")
}

fn without_mgt3() -> Status {
    let mut status = healthy(3);
    status.members[2].state = "down".to_owned();
    status
}

#[test]
fn the_scenario_gives_each_node_a_live_candidate_or_leaves_it_out() {
    let scenario = start(without_mgt3(), "").run("what-if --print-scenario").good();
    let shown = [
        "\"n1\"\ncandidates = [\"mgt3\", \"mgt2\", \"mgt1\"]\nmanager = \"mgt2\"\n\
         ordered = true\nfailback = \"prefer\"",
        "\"n2\"\ncandidates = [\"mgt2\", \"mgt3\"]\nmanager = \"mgt2\"\n",
        "forever = true\nstop = \"mgt3\"",
    ];
    assert_shows(&scenario, &shown, &["n3", "witnesses", "nonvoting"]);
}

#[test]
fn the_scenario_keeps_the_roles_and_does_not_count_a_standby_as_nonvoting() {
    let mut status = healthy(5);
    status.members[2].role = Role::Witness;
    status.members[3] = MemberStatus { role: Role::Witness, votes: false, ..status.members[3].clone() };
    status.members[4].votes = false;
    let output = start(status, "standbys=mgt5").run("what-if --print-scenario");
    assert_shows(&output.stdout, &["witnesses = [\"mgt3\"]", "nonvoting = [\"mgt4\"]", "restored = 3"], &[]);
    assert_eq!(output.stderr, "");
    assert_eq!(start(healthy(3), "").run("what-if --print-scenario").stderr, "");
}

#[test]
fn members_start_from_prepared_disks_if_joins_would_change_the_voters_or_take_long() {
    for (members, settings, is_restored) in
        [(3, "ideal=3", false), (4, "ideal=3", true), (9, "", false), (10, "", true)]
    {
        let scenario = start(healthy(members), settings).run("what-if --print-scenario").good();
        assert_eq!(scenario.contains("restored ="), is_restored, "{scenario}");
    }
}

#[test]
fn a_file_of_faults_gets_the_groups_that_it_names_and_must_not_describe_a_collective() {
    let member = start(without_mgt3(), "");
    let print = |faults| {
        fs::write(member.daemon.home().join("faults"), faults).expect("our directory");
        member.run("what-if --simulate faults --print-scenario")
    };
    let scenario = print("nodes = 'rack-1,last,everything'").good();
    let groups: Vec<_> = scenario.lines().filter(|line| line.starts_with("groups.")).collect();
    assert_eq!(groups, [r#"groups."rack-1" = "n[1-2]""#]);
    print("[mesh]").refused(65);
    member.run("what-if --simulate faults").refused(65);
}

#[test]
fn a_partition_separates_a_site_or_a_member_from_the_others() {
    let site = json!({ "name": "leeds", "members": ["mgt3"], "nodes": "n3", "defined": 1, "phase": "active",
        "state": "unreachable" });
    let member = start(Status { sites: vec![from_value(site).expect("a site")], ..healthy(3) }, "");
    for (side, split) in [("leeds", r#"[["mgt3"], ["mgt1", "mgt2"]]"#), ("mgt1", r#"[["mgt1"], ["mgt2", "mgt3"]]"#)] {
        assert_shows(&member.run(&format!("what-if --cut {side} --print-scenario")).good(), &[split], &[]);
    }
    member.run("what-if --cut york").refused(ErrorCode::NotFound.exit().into());
}

/// Simulates a partition with a simulator that prints this report.
fn simulate(status: Status, report: &Value) -> Output {
    let dir = tempfile::tempdir_in(env!("CARGO_TARGET_TMPDIR")).expect("a directory");
    let program = dir.path().join("collective");
    fs::hard_link(COLLECTIVE, &program).expect("the same file system");
    script(&dir.path().join("collective-sim"), &format!("cat >/dev/null; echo '{report}'"));
    start(status, "").run_program(&program.to_string_lossy(), "what-if --cut mgt1")
}

#[test]
fn only_a_simulation_that_passes_without_a_loss_reports_no_outage() {
    for (exit, is_loss, code) in [(0, false, 0), (0, true, 1), (3, false, 3)] {
        let notices = [json!({ "is_loss": is_loss, "message": "n1 waits" })];
        let report = json!({ "exit": exit, "verdict": [], "steps": [], "availability": { "notices": notices } });
        let output = simulate(healthy(3), &report);
        assert_eq!((output.code, output.stdout.contains("no outage")), (code, code == 0), "{output:?}");
        assert_shows(&output.stdout, &["n1 waits"], &["down now", "not simulated"]);
    }
}

#[test]
fn a_forecast_names_what_is_down_already_and_the_refusals_that_no_check_has_caught() {
    let steps = [(1, "done", true), (2, "no-quorum", true), (3, "no-quorum", false)]
        .map(|(line, answer, passed)| json!({ "line": line, "what": "a write", "answer": answer, "passed": passed }));
    let text = simulate(without_mgt3(), &json!({ "exit": 0, "verdict": [], "steps": steps })).good();
    assert_shows(&text, &["simulation: mgt3", "them: 1 node", "line 2", "no further outage"], &["line 1", "line 3"]);
}

#[test]
fn the_scenario_starts_from_the_known_faults_and_warns_of_those_that_it_lacks() {
    let mut status = healthy(4);
    status.members[3].old_disk = true;
    let alert = json!({ "code": "bmc-program", "severity": "warning", "message": "mgt1 cannot run bmc", "hint": "" });
    status.health.push(from_value(alert).expect("an alert"));
    let settings = "full_disks=mgt1,mgt2 hung_disks=mgt3 slow_disks=mgt2 no_programs=mgt1 no_bmcs=mgt2 some_bmcs=mgt3";
    let output = start(status, settings).run("what-if --print-scenario");
    let faults = [
        "disk-full = \"mgt1\"",
        "disk-full = \"mgt2\"",
        "slow-disk = { member = \"mgt3\", fsync = \"1h\" }",
        "slow-disk = { member = \"mgt2\", fsync = \"6s\" }",
        "start-error = \"mgt1\"",
        "bmc-link = { members = [\"mgt2\"] }",
        "stop = \"mgt4\"",
    ];
    assert_shows(&output.stdout, &faults, &["members = [\"mgt3\"]"]);
    assert_shows(
        &output.stderr,
        &["not simulated: mgt3 cannot reach some BMCs", "not simulated: mgt1 cannot run bmc"],
        &[],
    );
}

#[test]
fn a_forecast_blames_the_fault_of_a_standby_and_not_the_list_of_candidates() {
    let stranded = json!([
        { "nodes": ["n1"], "folded": "n1", "allowed": "mgt1,mgt2" },
        { "nodes": ["n2"], "folded": "n2", "allowed": "mgt1" },
    ]);
    let lost = vec!["mgt1".parse().expect("a name")];
    let forecast = Forecast { lost, stranded: from_value(stranded).expect("nodes"), ..Forecast::default() };
    let member = ScriptedMember::start(move |request| match request {
        Request::WhatIf { .. } => Some(Response::Forecast(forecast.clone())),
        Request::VoterSettings => Some(voter_settings_of("no_bmcs=mgt2 full_disks=mgt1")),
        _ => describe(&healthy(3), request),
    });
    let shown = ["because mgt2 cannot reach its BMCs: n1", "limited to mgt1: n2"];
    assert_shows(&member.run("what-if --lose mgt1").stdout, &shown, &["full disk"]);
}
