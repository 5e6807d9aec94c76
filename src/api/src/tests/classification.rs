//! What clients and members conclude from jobs, profiles, refusals and health checks.

use serde::de::DeserializeOwned;
use serde_json::{Value, json};

use crate::operation::{Artifact, Execution, FirmwareArguments, Operation};
use crate::text::{armed_note, stranded_note};
use crate::*;

fn parsed<T: DeserializeOwned>(value: Value) -> T {
    serde_json::from_value(value).expect("valid")
}

#[test]
fn a_job_reboots_only_if_its_action_has_that_word_in_its_place() {
    for (action, arguments, expected) in [
        ("power", &["reboot"][..], true),
        ("power", &["reset"], false),
        ("bios-apply", &["reboot"], true),
        ("bios-apply", &["later"], false),
        ("firmware-install", &["source", "file", "", "", "reboot"], true),
        ("firmware-install", &["source", "reboot", "", "", ""], false),
    ] {
        let job = JobSpec { run: Some(JobAction::new(action, arguments)), ..JobSpec::default() };
        assert_eq!(job.is_reboot(), expected, "{action} {arguments:?}");
    }
}

#[test]
fn the_options_of_a_reboot_do_not_reach_the_firmware_action() {
    let arguments = ["source", "file", "bios", "", "reboot", "force"].map(str::to_owned);
    assert_eq!(FirmwareArguments::new(&arguments).of_action, &arguments[..5]);
}

#[test]
fn overlays_and_firmware_are_not_mistaken_for_bootable_profiles() {
    for (kind, file, expected) in [
        ("diskless", OVERLAY_FILE, Artifact::Overlay),
        ("diskless", FIRMWARE_FILE, Artifact::Firmware),
        ("diskless", "kernel", Artifact::Diskless),
        ("install", "kernel", Artifact::Installer),
    ] {
        let files = json!({file: {"sha256": "0".repeat(64), "bytes": 1}});
        let profile: OsProfile = parsed(json!({"name": "a", "kind": kind, "files": files, "templates": {}}));
        assert_eq!(profile.artifact(), expected);
    }
}

#[test]
fn a_node_of_a_job_without_output_has_either_an_exit_status_or_an_error() {
    for (state, status, expected) in [
        ("done", None, (Some(0), None)),
        ("failed", Some(3), (Some(3), None)),
        ("unknown", None, (None, Some(ErrorCode::Indeterminate))),
        ("waiting", None, (None, Some(ErrorCode::Failure))),
        ("running", None, (None, Some(ErrorCode::TimedOut))),
    ] {
        let node: JobNode = parsed(json!({"node": "n1", "state": state, "status": status}));
        let result = node.into_result(JobState::Paused);
        assert_eq!((result.status, result.error.map(|error| error.code)), expected, "{state}");
    }
}

#[test]
fn only_a_critical_check_of_the_life_cycle_means_out_of_service() {
    for code in ["removed", "superseded", "not-joined", "joining", "member-down"] {
        for severity in ["warning", "critical"] {
            let check: Health = parsed(json!({"code": code, "severity": severity, "message": "", "hint": ""}));
            assert_eq!(check.is_out_of_service(), severity == "critical" && code != "member-down", "{check:?}");
        }
    }
}

#[test]
fn the_warning_about_armed_deployments_names_only_the_nodes_that_would_be_installed() {
    let deployments = [("n1", DeploymentState::Done), ("n2", DeploymentState::Installing)].map(|(node, state)| {
        parsed(json!({"node": node, "profile": "os", "state": state, "since_ms": 0, "detail": ""}))
    });
    assert_eq!(armed_note(&deployments[..1], "rack1"), None);
    assert!(armed_note(&deployments, "rack1").is_some_and(|note| note.text.contains("armed on n2:")));
}

#[test]
fn the_note_on_stranded_nodes_counts_them() {
    for (nodes, expected) in [(&["n1"][..], "1 node gets no"), (&["n1", "n2"], "2 nodes get no")] {
        let note = stranded_note(&parsed(json!({"nodes": nodes, "folded": "", "allowed": "mgt1"})));
        assert!(note.starts_with(expected), "{note}");
    }
}

/// Splits the call of an action into its name and its arguments.
fn split_call(line: &str) -> (&str, Vec<String>) {
    let mut words = line.split(' ');
    (words.next().expect("an action"), words.map(str::to_owned).collect())
}

#[test]
fn each_shipped_action_needs_the_right_for_what_it_does() {
    for (calls, expected) in [
        ("alive,certificate,health,inventory,sensors,console,boot-id,boot-progress,--list", Some(Right::Look)),
        ("bios-settings,bios-compare,bios-drift,firmware-versions,firmware-compare,firmware-drift", Some(Right::Look)),
        ("eventlog,power,power status,setboot,virtual-media,virtual-media list", Some(Right::Look)),
        ("bmcreset,eventlog clear,identify on,power off,setboot network,virtual-media eject", Some(Right::Switch)),
        ("os-sync,os-diff", Some(Right::Deploy)),
        ("bmcnetwork-show", Some(Right::Look)),
        ("bios-apply,firmware-install,shell,bmcnetwork apply,bmcnetwork move", None),
    ] {
        for (action, arguments) in calls.split(',').map(split_call) {
            let expected = expected.clone().unwrap_or_else(|| Right::Run(action.to_owned()));
            assert_eq!(Right::of_action(action, &arguments), expected, "{action} {arguments:?}");
        }
    }
}

#[test]
fn each_operation_is_classified_by_what_it_does_to_a_node() {
    for (calls, expected) in [
        ("power status,power off,power shutdown,setboot network,identify on,sensors,bios-drift", "repeatable"),
        ("power on", "repeatable boots"),
        ("power reset,power boot", "boots restart"),
        ("power cycle", "boots restart prefers-job"),
        ("power reboot,bios-apply reboot,firmware-install url file bios allow-staged reboot", "boots requires-job"),
        ("firmware-install url file", "requires-job"),
        ("bmcnetwork apply,bmcnetwork apply anyway,bmcnetwork move,bmcnetwork move anyway", "repeatable requires-job"),
        ("bmcnetwork check,bmcnetwork check anyway,bmcnetwork finish", ""),
        ("power diag,bios-apply,os-sync,shell true,bmcreset", ""),
    ] {
        for (action, arguments) in calls.split(',').map(split_call) {
            let operation = Operation::from_call(action, &arguments);
            let properties = [
                ("repeatable", operation.is_repeatable(false)),
                ("boots", operation.boots()),
                ("restart", operation.is_restart()),
                ("prefers-job", operation.execution(Default::default()) == Execution::JobIfPossible),
                ("requires-job", operation.requires_job()),
            ];
            let found: Vec<_> = properties.iter().filter(|(_, applies)| *applies).map(|(name, _)| *name).collect();
            assert_eq!(found.join(" "), expected, "{action} {arguments:?}");
            assert_eq!(operation.is_repeatable(true), action != "firmware-install", "{action}");
        }
    }
}

#[test]
fn each_unhealthy_state_of_a_node_has_a_severity() {
    for (states, expected) in [
        ("critical failed", Some("critical")),
        ("warning no_ping unknown untrusted incomplete", Some("warning")),
        ("ok on off", None),
    ] {
        for state in states.split(' ') {
            assert_eq!(severity_of_state(state), expected, "{state}");
        }
    }
}

#[test]
fn a_change_of_bmc_networks_stops_at_its_first_failure_and_moves_one_bmc_at_a_time() {
    let job = |line: &str, mut pace: Value| {
        let (action, arguments) = split_call(line);
        (pace["nodes"], pace["run"]) = (json!("rack1"), json!({"action": action, "arguments": arguments}));
        parsed::<JobSpec>(pace)
    };
    let cautious = |at_once: usize| json!({"canary": 1, "max_failures": 1, "at_once": at_once});
    let own_limits = json!({"canary": 2, "max_failures": 3, "at_once": 4});
    for (line, stated, expected) in [
        ("bmcnetwork apply", json!({}), cautious(8)),
        ("bmcnetwork apply anyway", json!({}), cautious(1)),
        ("bmcnetwork move", json!({}), cautious(1)),
        ("bmcnetwork move anyway", json!({}), cautious(1)),
        ("bmcnetwork move", json!({"at_once": 4}), cautious(4)),
        ("bmcnetwork move", own_limits.clone(), own_limits),
        ("bmcnetwork check", json!({}), json!({})),
    ] {
        assert_eq!(job(line, stated).with_defaults(), job(line, expected), "{line}");
    }
}

#[test]
fn only_a_complete_copy_proves_that_something_does_not_exist() {
    let copies = [Completeness::Complete, Completeness::Incomplete, Completeness::Retired];
    let codes = copies.map(|copy| copy.require().err().map(|refusal| refusal.code));
    assert_eq!(codes, [None, Some(ErrorCode::TryAgain), Some(ErrorCode::TryAgain)]);
}

#[test]
fn a_rename_becomes_the_simple_request_only_if_that_loses_nothing() {
    let plain = json!({"node": "n1", "to": "x1"});
    for (renames, keep_addresses, kind) in [
        (json!([plain]), false, "rename-node"),
        (json!([plain]), true, "rename-nodes"),
        (json!([plain, {"node": "n2", "to": "x2"}]), false, "rename-nodes"),
        (json!([{"node": "n1", "to": "x1", "assignments": ["bmc=192.0.2.1"]}]), false, "rename-nodes"),
        (json!([{"node": "n1", "to": "x1", "clear": ["bmc"]}]), false, "rename-nodes"),
    ] {
        let rename = call::RenameNodes { renames: parsed(renames.clone()), keep_addresses };
        assert_eq!(rename.into_request().kind(), kind, "{renames} {keep_addresses}");
    }
}

#[test]
fn a_node_without_a_pin_admits_only_its_trusted_host_key() {
    for (trusted, expected) in
        [(Some("a"), Admission::Granted), (Some("b"), Admission::Denied), (None, Admission::Denied)]
    {
        let settings: NodeSettings = parsed(json!({
            "node": "n1", "settings": BootSettings::default(), "secrets": [], "trusted_host_key": trusted,
            "untrusted_host_key": "a", "log": "",
        }));
        assert_eq!(settings.admission("a", false), expected, "{trusted:?}");
    }
}
