//! Jobs that compare firmware or BIOS settings with the desired state.

use collective_types::bmc::RECORD_SEPARATOR;

use super::*;

pub(super) const UPDATE: &str = "firmware-install http://a/b - BIOS - reboot";

/// Submits an attached job for n1 with a drain and a built-in operation, and returns its ID.
fn start(bench: &mut Bench, operation: &str) -> String {
    let job = json!({"nodes": "n1", "before": call("drain"), "run": call(operation), "attached": true});
    let submitted = json!(bench.send(ADMIN, described(job, &[operation])).expect("the job is valid"));
    submitted["jobs"][0]["id"].as_str().expect("an ID").to_owned()
}

pub(super) fn comparison(conformance: &str, checkpoint: &str) -> String {
    let typed = json!({"conformance": conformance, "activation": "unneeded", "checkpoint": checkpoint});
    format!("it {conformance}\n{RECORD_SEPARATOR}{typed}")
}

/// Lets time pass while every comparison of n1 has this result, and returns the actions.
fn work(bench: &mut Bench, conformance: &str, mishaps: &[Mishap<'_>]) -> Vec<String> {
    let printed = comparison(conformance, "c1");
    bench.work_with_output(mishaps, &[("n1 firmware-compare", &printed), ("n1 bios-compare", &printed)])
}

#[test]
fn the_inspections_after_an_upload_get_the_checkpoint_from_before_it() {
    let mut bench = deployable();
    let job = start(&mut bench, UPDATE);
    let actions = work(&mut bench, "differs", &[]);
    assert_eq!(actions[1..3], ["n1 firmware-compare BIOS typed", "n1 drain"]);
    assert_eq!(actions[4..], ["n1 firmware-compare BIOS typed c1", "n1 firmware-watch BIOS  verify=20s c1"]);
    assert!(!bench.first_result(&job).to_string().contains("it differs"));
}

#[test]
fn a_node_that_conforms_is_shown_as_skipped_with_its_comparison() {
    let mut bench = deployable();
    let job = start(&mut bench, UPDATE);
    assert_eq!(work(&mut bench, "conforms", &[]).len(), 1);
    assert_eq!(bench.first_result(&job)["output"], json!(["it conforms"]));
    assert!(bench.node_messages(&job)[0].starts_with("skipped"));
}

#[test]
fn a_node_that_conforms_only_at_its_retry_is_not_shown_as_skipped() {
    let mut bench = deployable();
    let job = start(&mut bench, UPDATE);
    work(&mut bench, "differs", &[("n1 firmware-install", Ok(1))]);
    bench.prepare(&[&control(&job, "retry")]);
    work(&mut bench, "conforms", &[]);
    assert_eq!(bench.node_messages(&job), [""]);
}

#[test]
fn a_failed_or_invalid_comparison_fails_the_node_before_its_drain() {
    for (status, printed, cause) in [
        (1, "no such component", "no such component"),
        (0, "it differs", "no valid result"),
        (0, &comparison("differs", &"c".repeat(65)), "no valid result"),
    ] {
        let mut bench = deployable();
        let job = start(&mut bench, UPDATE);
        let actions = bench.work_with_output(&[("n1", Ok(status))], &[("n1", printed)]);
        assert_eq!(actions, ["n1 firmware-compare BIOS typed"; 2]);
        assert!(bench.node_messages(&job)[0].contains(cause), "{printed}");
    }
}

#[test]
fn a_job_with_a_wrong_file_cannot_be_retried_and_the_next_job_replaces_that_file() {
    const OTHER: &str = "firmware-install http://a/c - BIOS";
    for (built_in, upload) in [(OTHER, "BIOS replace"), ("power", "BIOS")] {
        let mut bench = deployable();
        let job = start(&mut bench, UPDATE);
        work(&mut bench, "differs", &[("n1 firmware-install", Ok(65))]);
        let orders = [(&*control(&job, "retry"), Some(ErrorCode::ConditionFailed)), (&*control(&job, "cancel"), OK)];
        bench.expect(ADMIN, &orders);
        bench.send(ADMIN, described(json!({"nodes": "n1", "run": call(OTHER)}), &[built_in])).expect("it is valid");
        let last = work(&mut bench, "differs", &[]).pop();
        assert_eq!(last, Some(format!("n1 firmware-install http://a/c  {upload}")));
    }
}

#[test]
fn bios_values_that_change_during_the_drain_are_not_applied() {
    for (change, expected) in
        [("set n1 bios.Turbo=Off", &["n1 drain"][..]), ("set n1 custom.a=1", &["n1 drain", "n1 bios-apply"])]
    {
        let mut bench = deployable();
        bench.prepare(&["set n1 bios.Turbo=On"]);
        start(&mut bench, "bios-apply");
        work(&mut bench, "differs", &[("n1 drain", QUEUED)]);
        bench.prepare(&[change]);
        assert_eq!(bench.work(), expected);
    }
}

#[test]
fn a_custom_bios_action_is_retried_with_corrected_values() {
    let mut bench = deployable();
    let job = bench.submit(json!({"nodes": "n[1-2]", "run": call("bios-apply")}));
    bench.work_with(&[("n2", Ok(1))]);
    bench.prepare(&["set n2 bios.Turbo=On"]);
    assert_eq!(bench.control(&job, "retry"), ["n2 bios-apply"]);
}

#[test]
fn a_node_cannot_be_removed_while_it_is_updated_or_rebooted() {
    for (operation, step, reason) in [
        (UPDATE, "n1 drain", None),
        (UPDATE, "n1 firmware-install", Some("updating")),
        ("power reboot", "n1 power on", Some("rebooting")),
    ] {
        let mut bench = deployable();
        let job = start(&mut bench, operation);
        work(&mut bench, "differs", &[(step, QUEUED)]);
        let message = bench.send(ADMIN, request("remove n1")).err().map(|refusal| refusal.message);
        assert_eq!(message, reason.map(|reason| format!("nothing was removed: job {job} is {reason} n1")));
    }
}

#[test]
fn the_client_learns_that_an_update_has_restarted_the_bmc() {
    let mut bench = deployable();
    let job = start(&mut bench, UPDATE);
    let printed = comparison("differs", "c1").replace("unneeded", "bmc-restart");
    let actions = bench.work_with_output(&[], &[("n1 firmware-compare", &printed)]);
    assert!(actions.iter().any(|action| action == "n1 bmcreset"), "{actions:?}");
    assert_eq!(bench.first_result(&job)["output"], json!(["the BMC restarts"]));
}

#[test]
fn a_firmware_job_takes_turns_with_a_diskless_rollout_but_gives_way_to_an_installation() {
    for (profile, is_updated) in [("compute", true), ("os", false)] {
        let mut bench = running();
        let update = start(&mut bench, UPDATE);
        bench.prepare(&[&control(&update, "pause")]);
        work(&mut bench, "differs", &[]);
        bench.submit(json!({"nodes": "n1", "deploy": {"profile": profile}, "canary": 1}));
        bench.work();
        bench.prepare(&[&control(&update, "resume")]);
        assert!(!work(&mut bench, "differs", &[]).concat().contains("drain"), "the rollout has the node");
        match profile {
            "os" => bench.prepare(&["start n1 t1", "report n1 t1 done"]),
            _ => bench.boot("n1", ""),
        }
        assert_eq!(work(&mut bench, "differs", &[]).concat().contains("firmware-install"), is_updated);
    }
}
