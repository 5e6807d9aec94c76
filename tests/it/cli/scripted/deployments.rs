//! Tests the commands that roll back, show and update what nodes run.

use std::os::unix::fs::symlink;

use collective_api::{ActionResult, Deployments, Nodes, Ran, call};

use super::*;

fn deployment(state: &str, phase: &str, diskless: bool) -> Response {
    let node = json!({ "node": "n1", "profile": "compute", "state": state, "phase": phase, "diskless": diskless,
        "since_ms": 0, "detail": "" });
    Response::Deployments(Deployments {
        nodes: vec![from_value(node).expect("a deployment")],
        ..Deployments::default()
    })
}

/// Returns the revisions of n1, given as `KEY=REVISION` words.
fn revisions_of_n1(assignments: &str) -> Response {
    let mut node = json!({ "node": "n1", "good": null, "sync": null, "failed": null, "unsent": [], "withheld": [] });
    for (key, revision) in assignments.split(' ').filter_map(|word| word.split_once('=')) {
        node[key] = json!(revision);
    }
    from_value(json!({ "schema": "collective.node-revisions/1", "stale": false, "nodes": [node] })).expect("revisions")
}

#[test]
fn a_query_that_fails_is_not_shown_as_an_empty_result() {
    let member = ScriptedMember::start(|request| match request {
        Request::Profiles => Some(Response::Profiles(Default::default())),
        Request::ProfileVersions { .. } | Request::Jobs { .. } => Some(refusal(ErrorCode::Internal)),
        _ => describe(&healthy(1), request),
    });
    for line in ["jobs", "os rollback compute"] {
        let output = member.run(line);
        assert_eq!((output.code, output.stdout.as_str()), (70, ""), "{line}: {output:?}");
    }
    assert_eq!(member.received("roll-back-profile"), []);
}

#[test]
fn a_rollback_succeeds_and_warns_if_its_advice_cannot_be_read() {
    let member = ScriptedMember::start(|request| match request {
        Request::ProfileVersions { .. } => Some(Response::ProfileVersions(Default::default())),
        Request::Revisions { .. } => Some(refusal(ErrorCode::Internal)),
        _ => Some(Response::done("rolled back")),
    });
    let output = member.run("os rollback compute");
    assert_eq!(output.code, 0, "{output:?}");
    assert_shows(&output.stderr, &["! cannot tell which nodes need a sync or a reboot"], &[]);
}

#[test]
fn a_rollback_suggests_the_mildest_command_that_repairs_each_node() {
    for (revisions, phase, diskless, advice) in [
        ("assigned=compute@a.1 running=compute@a.1", "running", false, None),
        ("assigned=other@a.1 running=other@b.1", "running", false, None),
        ("assigned=compute@a.1 running=compute@a.2", "running", false, Some("os sync n1")),
        ("assigned=compute@a.1 running=compute@b.1", "running", true, Some("deploy n1 compute")),
        ("assigned=compute@a.1 running=compute@b.1", "running", false, Some("deploy n1 compute --disk")),
        ("assigned=compute@a.1 running=compute@a.1", "failed", false, Some("deploy n1 compute --disk")),
    ] {
        let member = ScriptedMember::start(move |request| match request {
            Request::Revisions { .. } => Some(revisions_of_n1(revisions)),
            Request::ProfileVersions { .. } => Some(Response::ProfileVersions(Default::default())),
            Request::Jobs { .. } => Some(Response::Jobs(Default::default())),
            Request::Deployments { .. } => Some(deployment("done", phase, diskless)),
            _ => Some(Response::done("rolled back")),
        });
        let notes = member.run("os rollback compute").stderr;
        assert_eq!(notes.split_once("version: collective ").map(|(_, command)| command.trim()), advice, "{revisions}");
    }
}

#[test]
fn nodedeploy_shows_a_diskless_profile_as_pending_until_the_node_has_booted() {
    for (state, diskless, line) in [
        ("waiting", true, "pending: compute (node authentication armed)"),
        ("done", true, "completed: compute"),
        ("cancelled", true, "completed: compute"),
        ("failed", false, "completed: compute"),
    ] {
        let member = ScriptedMember::start(move |request| match request {
            Request::Deployments { .. } => Some(deployment(state, state, diskless)),
            _ => Some(attributes("n1", "deployment.profile=compute")),
        });
        let alias = member.daemon.home().join("nodedeploy");
        symlink(COLLECTIVE, &alias).expect("our directory");
        assert_eq!(member.run_program(&alias.to_string_lossy(), "n1").good(), format!("n1: {line}\n"));
    }
}

/// Starts a member with the node n1, which refuses to store jobs.
fn refusing_jobs() -> ScriptedMember {
    ScriptedMember::start(move |request| match request {
        Request::May { .. } => Some(Response::done("allowed")),
        Request::Expand { .. } => Some(Response::Nodes(Nodes {
            nodes: vec!["n1".parse().expect("a name")],
            folded: "n1".to_owned(),
            ..Nodes::default()
        })),
        Request::SubmitJob { .. } => Some(refusal(ErrorCode::NoQuorum)),
        _ => None,
    })
}

/// Runs a command, and returns the arguments of the job that it has submitted.
fn submitted(member: &ScriptedMember, line: &str) -> Option<Vec<String>> {
    member.run(line);
    let Request::SubmitJob(call::SubmitJob { job, .. }) = member.received("submit-job").pop()? else { return None };
    Some(job.run?.arguments)
}

const UPDATE: &str = "firmware n1 update http://127.0.0.1/bios.bin --yes";

#[test]
fn a_firmware_update_reboots_or_stages_only_on_request() {
    for (options, expected) in [
        ("", Some("")),
        (" --allow-staged", Some("allow-staged")),
        (" --reboot --force", Some("reboot force")),
        (" --force", None),
    ] {
        let arguments = submitted(&refusing_jobs(), &format!("{UPDATE}{options}"));
        assert_eq!(arguments.map(|all| all[1..].join(" ")).as_deref().map(str::trim), expected, "{options}");
    }
    assert_shows(&refusing_jobs().run("firmware n1 --reboot").refused(64), &["expected only a noderange"], &[]);
}

#[test]
fn a_power_cycle_falls_back_to_a_direct_call_but_a_reboot_needs_its_job() {
    for (word, calls_directly) in [("cycle", true), ("reboot", false)] {
        let member = refusing_jobs();
        assert_eq!(submitted(&member, &format!("power n1 {word}")).expect("a job"), [word]);
        assert_eq!(!member.received("run").is_empty(), calls_directly, "{word}");
    }
}

#[test]
fn only_a_change_of_power_looks_for_armed_installers() {
    for (word, looks) in [("status", false), ("on", true)] {
        let member = refusing_jobs();
        member.run(&format!("power n1 {word}"));
        assert_eq!(!member.received("deployments").is_empty(), looks, "{word}");
    }
}

#[test]
fn the_previous_power_state_is_read_only_before_a_change() {
    for (word, calls) in [("status", 1), ("on", 2)] {
        let member = ScriptedMember::start(|request| matches!(request, Request::Run { .. }).then(|| printed("off")));
        member.run(&format!("power n1 {word} --showprevious --yes")).good();
        assert_eq!(member.received("run").len(), calls, "{word}");
    }
}

/// Returns the response to an action that has printed one line for n1.
fn printed(line: &str) -> Response {
    let result = ActionResult::new("n1".parse().expect("a name"), None);
    Response::Ran(Ran {
        results: vec![ActionResult { status: Some(0), output: vec![line.to_owned()], ..result }],
        ..Ran::default()
    })
}

#[test]
fn a_replaced_node_keeps_only_a_mac_address_that_its_new_bmc_reports() {
    const OLD: &str = "net.data.hwaddr=02:00:00:00:00:01";
    for (inventory, is_kept) in [("mac: 02:00:00:00:00:01", true), ("mac: 02:00:00:00:00:02", false)] {
        let cleared = std::sync::OnceLock::new();
        let member = ScriptedMember::start(move |request| match request {
            Request::Attributes { .. } if cleared.get().is_some() => {
                Some(attributes("n1", "hardwaremanagement.manager=127.0.0.1"))
            }
            Request::Attributes { .. } => {
                Some(attributes("n1", &format!("{OLD} hardwaremanagement.manager=127.0.0.1")))
            }
            Request::SetAttributes { .. } => Some(cleared.get_or_init(|| Response::done("written")).clone()),
            Request::Run { .. } => Some(printed(inventory)),
            _ => Some(Response::done("written")),
        });
        assert_eq!(member.run("node replace n1").stderr.contains("kept, because"), is_kept);
        assert_eq!(json!(member.received("set-attributes")).to_string().contains(OLD), is_kept);
    }
}

#[test]
fn a_user_who_may_not_deploy_is_refused_before_any_check() {
    let member =
        ScriptedMember::start(|request| matches!(request, Request::May { .. }).then(|| refusal(ErrorCode::Permission)));
    member.run("deploy n1 compute").refused(ErrorCode::Permission.exit().into());
}
