//! Tests of updates to a baseline, and of watching them from another process.

use super::*;

type Effect = fn(&mut State);

impl Updater {
    /// Runs a command for the BIOS, whose baseline is 2.0.
    fn for_bios(&self, line: &str) -> Result<Answer, CommandError> {
        self.ask(&json!({ "BIOS": "2.0" }), &format!("{line} component=BIOS"))
    }

    fn compared(&self) -> Comparison {
        comparison_in(self.for_bios("firmware compare"))
    }
}

fn schedule(state: &mut State) {
    add_task(state, 1, "Firmware Update: BIOS", "Scheduled");
}

#[test]
fn a_baseline_that_is_running_or_staged_is_not_sent_again() {
    let effects: [(Effect, _); 4] = [
        (install, Conformance::Conforms),
        (schedule, Conformance::Pending),
        (|state| state.edit(BIOS, "/Version", "2.0".into()), Conformance::Pending),
        (|state| add_image(state, "next", "UEFI-Pending", "2.0"), Conformance::Pending),
    ];
    for (effect, conformance) in effects {
        let updater = Updater::doing(effect);
        let before = updater.compared();
        assert_eq!(before.conformance, Conformance::Differs);
        let watch = format!("update watch since={}", before.checkpoint);
        for line in ["update", "update", &watch] {
            assert_eq!(exit_code(updater.for_bios(line)), 0, "{line}");
        }
        assert_eq!((updater.compared().conformance, updater.sent().len()), (conformance, 1));
        let is_running = conformance == Conformance::Conforms;
        assert_eq!(exit_code(updater.for_bios(&format!("{watch} verify=0s"))), u8::from(!is_running));
        assert_eq!(updater.ask(&json!({ "BIOS": "2.0" }), "firmware drift") == success("ok"), is_running);
    }
}

#[test]
fn anything_but_the_baseline_fails_for_the_sender_and_for_a_later_watcher() {
    let effects: [(Effect, _); 6] = [
        (|state| state.edit(BIOS, "/Version", "0.9".into()), "not the baseline: BIOS: 0.9, but the baseline is 2.0"),
        (|state| add_image(state, "next", "UEFI-Pending", "0.9"), "0.9 is staged"),
        (|state| add_image(state, "BMC", "BMC", "2.0"), "another component"),
        (|_| {}, "no version has changed"),
        (
            |state| {
                schedule(state);
                add_image(state, "Available-1-0.9", "BIOS", "0.9");
            },
            "0.9 is staged",
        ),
        (
            |state| {
                add_image(state, "next", "BIOS Staging", "2.0");
                add_task(state, 2, "BIOS Update", "Exception");
            },
            "the update failed: why",
        ),
    ];
    for (effect, cause) in effects {
        let updater = Updater::doing(effect);
        let since = format!("since={}", updater.compared().checkpoint);
        for line in ["update allow-staged", &format!("update watch {since}")] {
            let error = trouble(updater.for_bios(line));
            assert!(error.contains(cause), "{line}: {error}");
        }
        let after = comparison_in(updater.for_bios(&format!("firmware compare {since}")));
        assert_eq!(after.conformance, Conformance::Differs, "{cause}");
    }
}

#[test]
fn a_watcher_without_a_baseline_needs_a_change_since_the_checkpoint() {
    let updater = Updater::doing(install);
    add_task(&mut updater.fake.state(), 0, "Firmware Update", "Failed");
    let watch = format!("watch since={}", comparison_in(updater.ask(&json!({}), "firmware compare")).checkpoint);
    assert_eq!(exit_code(updater.update(&watch)), 109, "the failed task is an old one");
    install(&mut updater.fake.state());
    assert_eq!(exit_code(updater.update(&watch)), 0);
    assert!(updater.sent().is_empty());
}

#[test]
fn a_new_version_is_not_a_success_while_a_task_runs() {
    let updater = Updater::start(
        |_, state| {
            install(state);
            add_task(state, 2, "BIOS Update", "Running");
            status(204)
        },
        |_, state, since| {
            if since == 40 {
                add_task(state, 2, "BIOS Update", "Completed");
            }
            None
        },
    );
    assert_eq!(exit_code(updater.for_bios("update")), 0);
    assert_eq!(updater.fake.state().documents["/tasks/2"]["JobState"], "Completed");
}

#[test]
fn a_task_that_never_starts_is_not_staged_unless_a_reboot_follows() {
    let updater = Updater::with_task(task("Starting"), false);
    assert_eq!(exit_code(updater.for_bios("update allow-staged")), 109);
    assert_eq!(exit_code(updater.for_bios("update reboot")), 0);
}

#[test]
fn a_scheduled_task_holds_back_only_its_own_component() {
    let updater = Updater::doing(install);
    add_image(&mut updater.fake.state(), "NIC.1", "Adapter", "1.0");
    add_task(&mut updater.fake.state(), 0, "Firmware Update: NIC", "Scheduled");
    assert!(ask(&updater.fake, "firmware").is_ok_and(|(text, _)| text.contains("Update NIC: scheduled (pending)")));
    assert!(trouble(updater.update("component=Adapter")).contains("scheduled already"));
    assert_eq!(updater.for_bios("update"), success("BIOS: 1.0 -> 2.0"));
    assert_eq!(updater.sent().len(), 1);
}

#[test]
fn only_host_firmware_needs_a_reboot() {
    let effects: [(_, Effect, _); 5] = [
        ("BIOS", install, Activation::Reboot),
        ("", install, Activation::Reboot),
        ("BMC", |state| add_image(state, "BMC", "BMC", "8.0"), Activation::Unneeded),
        ("", |state| add_image(state, "BMC", "BMC", "8.0"), Activation::Unneeded),
        ("BMC", |state| add_image(state, "next", "BMC-Pending", "8.0"), Activation::BmcRestart),
    ];
    for (component, effect, activation) in effects {
        let updater = Updater::doing(effect);
        let compare = |since: &str| {
            comparison_in(updater.ask(&json!({}), &format!("firmware compare component={component} since={since}")))
        };
        let before = compare("");
        effect(&mut updater.fake.state());
        assert_eq!(compare(&before.checkpoint).activation, activation, "{component}");
    }
}

#[test]
fn an_unreadable_entry_is_reported_and_blocks_only_an_update_that_may_concern_it() {
    let updater = Updater::doing(install);
    add_member(&mut updater.fake.state(), "/firmware", "PSU", "no resource".into());
    assert!(trouble(updater.update("")).starts_with("cannot read /firmware/PSU"));
    assert_eq!(updater.update("component=BIOS"), success("BIOS: 1.0 -> 2.0"));
}

#[test]
fn a_wrong_version_after_the_boot_is_a_final_failure() {
    let updater = Updater::doing(install);
    let verify = format!("update watch verify=1h since={}", updater.compared().checkpoint);
    updater.fake.state().edit(BIOS, "/Version", "0.9".into());
    assert_eq!(exit_code(updater.for_bios(&verify)), 65);
}

#[test]
fn a_scheduled_task_of_another_file_is_not_a_success_for_a_sender_or_a_watcher() {
    let updater = Updater::doing(install);
    schedule(&mut updater.fake.state());
    let before = comparison_in(updater.for_bios("firmware compare replace"));
    assert_eq!((before.conformance, updater.compared().conformance), (Conformance::Differs, Conformance::Pending));
    assert_eq!(exit_code(updater.for_bios(&format!("update watch since={}", before.checkpoint))), 109);
    assert!(updater.for_bios("firmware compare replace").expect("compared").0.contains("another file is scheduled"));
    // This BMC deletes no task.
    assert!(trouble(updater.for_bios("update allow-staged,replace")).contains("another file is scheduled"));
    assert!(trouble(updater.update("replace")).contains("only with --component"));
    add_task(&mut updater.fake.state(), 1, "Firmware Update", "Scheduled");
    assert!(trouble(updater.for_bios("update replace")).contains("does not name its component"));
    assert!(updater.sent().is_empty());
}
