//! Tests of how an update ends, and of how long an idle BMC is watched before that.

use std::time::Instant;

use Activity::{AwaitsReset, Completed, Forgotten, Pending, Queued, Scheduled, Untracked};
use Kind::{Failed, Inactive, Succeeded, Unknown, WrongFile};

use super::request::Sent;
use super::verdict::Verdict;
use super::*;

const REBOOT_NEEDED: &str = "a reboot is still needed";
const VERIFY_BIOS: &str = "firmware.BIOS=2.0 component=BIOS verify=60s";
/// The seconds of idleness at which the BMC is polled: each timeout, and times in between.
const POLLS: [u64; 8] = [0, 10, 60, 90, 240, 300, 840, 900];

#[derive(Clone, Copy, Debug, PartialEq)]
enum Kind {
    Succeeded,
    Failed,
    WrongFile,
    Inactive,
    Unknown,
}

/// A verdict, and for how long the BMC had been idle by then.
struct Outcome {
    kind: Kind,
    seconds: u64,
    text: String,
}

impl Outcome {
    /// Polls a BMC that shows each snapshot in turn, and then stays at the last one.
    fn of(mut watch: Watch<'_>, snapshots: &[Bmc]) -> Self {
        let (last, earlier) = snapshots.split_last().expect("a snapshot");
        for bmc in earlier {
            assert!(watch.evaluate(&bmc.survey()).is_none(), "the update has ended too early");
        }
        let survey = last.survey();
        for seconds in POLLS {
            watch.idle_since = Some(Instant::now() - Duration::from_millis(seconds * 1_000 + 1));
            let mut verdict = None;
            if matches!(watch.activity, Queued | Pending) {
                verdict = watch.on_not_started();
            }
            // That may have concluded that the task waits for a boot.
            if !matches!(watch.activity, Queued | Pending) {
                verdict = watch.evaluate(&survey);
            }
            let (kind, text) = match verdict {
                None => continue,
                Some(Verdict::Succeeded(lines)) => (Succeeded, lines.join("\n")),
                Some(Verdict::Failed(why)) => (Failed, why),
                Some(Verdict::WrongFile(why)) => (WrongFile, why),
                Some(Verdict::Inactive(why)) => (Inactive, why),
                Some(Verdict::Unknown(why)) => (Unknown, why),
            };
            return Self { kind, seconds, text };
        }
        panic!("the update does not end");
    }

    #[track_caller]
    fn ends(&self, kind: Kind, after_seconds: u64) -> &Self {
        assert_eq!((self.kind, self.seconds), (kind, after_seconds), "{}", self.text);
        self
    }

    #[track_caller]
    fn mentions(&self, part: &str) -> &Self {
        assert!(self.text.contains(part), "{}", self.text);
        self
    }

    #[track_caller]
    fn omits(&self, part: &str) -> &Self {
        assert!(!self.text.contains(part), "{}", self.text);
        self
    }
}

/// Returns the outcome in the process that has sent the file. The first snapshot is from before the update.
fn sender(line: &str, own_task: Activity, snapshots: &[Bmc]) -> Outcome {
    sender_of(Sent { task: None, applies_on_reset: false }, line, own_task, snapshots)
}

fn sender_of(sent: Sent, line: &str, own_task: Activity, snapshots: &[Bmc]) -> Outcome {
    let access = access();
    let order = order(line);
    let before = snapshots[0].survey();
    let checkpoint = Checkpoint::take(&Scope::new(&before, &order));
    let mut watch = Watch::new(&access, &order, checkpoint).after_sending(&before, sent, &access);
    watch.activity = own_task;
    Outcome::of(watch, &snapshots[1..])
}

/// Returns the outcome in another process, which has only the checkpoint of the first snapshot.
fn watcher(line: &str, snapshots: &[Bmc]) -> Outcome {
    let checkpoint = Checkpoint::parse(&snapshots[0].checkpoint(line).to_string()).expect("a checkpoint");
    Outcome::of(Watch::new(&access(), &order(line), checkpoint), &snapshots[1..])
}

#[test]
fn a_running_baseline_succeeds_at_once() {
    let updated = [bmc(), bmc().booted_bios("2.0")];
    assert_eq!(sender(FOR_BIOS, Completed, &updated).ends(Succeeded, 0).text, "BIOS: 1.0 -> 2.0");
    assert_eq!(watcher(FOR_BIOS, &updated).ends(Succeeded, 0).text, "BIOS: 2.0 is the baseline");
    watcher("firmware.BIOS=1.0 verify=60s", &[bmc(), bmc()]).ends(Succeeded, 0);
}

#[test]
fn one_file_has_to_meet_only_one_more_baseline() {
    let line = "firmware.BIOS=2.0 firmware.BMC=1.0 firmware.NIC=2.0";
    watcher(line, &[bmc(), bmc().booted_bios("2.0")]).ends(Succeeded, 0).omits(REBOOT_NEEDED);
    watcher(line, &[bmc(), bmc().scheduled("BIOS")]).ends(Succeeded, 0).mentions(REBOOT_NEEDED);
    sender(line, Completed, &[bmc(), bmc()]).ends(Failed, 90).mentions("NIC1: 1.0, but").omits("BMC: 1.0");
}

#[test]
fn a_reboot_is_requested_only_if_it_is_needed_and_not_part_of_the_job() {
    let flashed = [bmc(), bmc().image("BIOS", "2.0")];
    sender(FOR_BIOS, Completed, &flashed).ends(Succeeded, 0).mentions(REBOOT_NEEDED);
    sender("reboot", Completed, &flashed).ends(Succeeded, 0).omits(REBOOT_NEEDED);
    let new_cpld = [bmc(), bmc().image("CPLD", "2.0")];
    sender("", Completed, &new_cpld).omits(REBOOT_NEEDED);
    sender("", AwaitsReset, &new_cpld).mentions(REBOOT_NEEDED);
    sender("", Scheduled, &new_cpld).mentions(REBOOT_NEEDED).omits("no version has changed");
    sender("", Completed, &["1.0", "2.0"].map(|version| empty_bmc().image("BIOS", version))).omits(REBOOT_NEEDED);
    watcher(VERIFY_BIOS, &[bmc(), bmc().booted_bios("2.0").scheduled("BIOS")]).omits(REBOOT_NEEDED);
}

#[test]
fn a_staged_baseline_succeeds_once_no_further_task_follows() {
    let staged = || bmc().image("BIOS-Staging", "2.0");
    sender(FOR_BIOS, Completed, &[bmc(), staged()]).ends(Succeeded, 10);
    sender(FOR_BIOS, AwaitsReset, &[bmc(), staged()]).ends(Succeeded, 0);
    sender(FOR_BIOS, Completed, &[bmc(), staged().task("Update", "New")]).ends(Unknown, 300);
    sender(FOR_BIOS, Completed, &[bmc(), staged(), staged().task("Update", "Exception")]).ends(Failed, 0);
    watcher(FOR_BIOS, &[staged(), staged()]).ends(Succeeded, 10);
    let failed = staged().task("Update", "Exception");
    let retried = [failed.clone(), failed.task("Update", "Completed")];
    sender(FOR_BIOS, Completed, &retried).ends(Succeeded, 10).mentions("2.0 is pending");
}

#[test]
fn a_scheduled_task_is_enough_with_a_baseline_a_reboot_or_the_users_consent() {
    for (line, kind) in [("", Failed), (FOR_BIOS, Succeeded), ("reboot", Succeeded), ("allow-staged", Succeeded)] {
        sender(line, Scheduled, &[bmc(), bmc()]).ends(kind, 0);
        sender(line, AwaitsReset, &[bmc(), bmc()]).ends(kind, 0);
        watcher(line, &[bmc(), bmc().task("Update", "Pending")]).ends(kind, 10);
    }
    let scheduled = [bmc(), bmc().scheduled("BIOS")];
    sender(FOR_BIOS, Completed, &scheduled).mentions("the update is staged");
    watcher(FOR_BIOS, &scheduled).mentions("an update is pending (Firmware Update: BIOS)");
    sender(FOR_BIOS, Scheduled, &[bmc(), bmc().task("Update", "New")]).ends(Succeeded, 0);
}

#[test]
fn a_completed_task_without_a_new_version_fails_unless_a_reboot_or_the_user_decides() {
    let unchanged = [bmc(), bmc()];
    sender("", Completed, &unchanged).ends(Failed, 90);
    sender("allow-staged", Completed, &unchanged).ends(Succeeded, 90);
    sender("firmware.BIOS=2.0 component=BIOS allow-staged", Completed, &unchanged).ends(Failed, 90);
    sender("component=BIOS reboot", Completed, &unchanged).ends(Succeeded, 10);
    // The BMC may be about to restart with its own new firmware.
    sender("component=BMC reboot", Completed, &unchanged).ends(Succeeded, 90);
    sender("reboot", Completed, &unchanged).ends(Succeeded, 90);
    sender("allow-staged", Completed, &[empty_bmc(), empty_bmc()]).ends(Succeeded, 0);
}

#[test]
fn a_task_that_does_not_start_is_staged_only_if_that_was_requested_or_is_accepted() {
    for (line, applies_on_reset, own_task, kind, seconds) in [
        (FOR_BIOS, true, Pending, Succeeded, 10),
        (FOR_BIOS, true, Queued, Unknown, 300),
        (FOR_BIOS, false, Pending, Unknown, 300),
        ("", false, Pending, Unknown, 300),
        ("reboot", false, Queued, Succeeded, 300),
        ("allow-staged", false, Queued, Succeeded, 300),
        ("firmware.BIOS=2.0 allow-staged", false, Queued, Unknown, 300),
    ] {
        sender_of(Sent { task: None, applies_on_reset }, line, own_task, &[bmc(), bmc()]).ends(kind, seconds);
    }
}

#[test]
fn an_update_without_a_trace_is_watched_for_as_long_as_it_may_be_running() {
    sender("allow-staged", Untracked, &[bmc(), bmc()]).ends(Unknown, 300);
    sender("allow-staged", Forgotten, &[bmc(), bmc()]).ends(Unknown, 90);
    sender("allow-staged", Forgotten, &[bmc(), bmc().task("Update", "Completed")]).ends(Succeeded, 90);
    watcher("allow-staged", &[bmc(), bmc()]).ends(Unknown, 90);
    watcher("allow-staged", &[bmc(), bmc().without("/tasks")]).ends(Unknown, 900);
}

#[test]
fn only_a_running_task_delays_an_update_that_awaits_a_reset() {
    let snapshots = [bmc(), bmc().task("Update", "Running"), bmc().health("BIOS", "Updating")];
    sender(FOR_BIOS, AwaitsReset, &snapshots).ends(Succeeded, 0);
    sender(FOR_BIOS, Scheduled, &snapshots).ends(Succeeded, 0);
    sender("allow-staged", Untracked, &[bmc(), bmc().health("BIOS", "Updating"), bmc()]).ends(Succeeded, 90);
}

#[test]
fn an_old_error_counts_only_after_the_bmc_has_worked_without_a_task() {
    let line = "allow-staged";
    let busy = || bmc().health("BIOS", "Updating");
    for health in ["Error", "Critical"] {
        let faulty = || bmc().health("BIOS", health);
        sender(line, Completed, &[bmc(), faulty()]).ends(Failed, 0);
        sender(line, Completed, &[faulty(), busy(), faulty()]).ends(Succeeded, 90);
        watcher(line, &[faulty(), faulty()]).ends(Unknown, 90);
        watcher(line, &[faulty(), busy(), faulty()]).ends(Failed, 0);
        watcher(line, &[faulty(), busy(), faulty().task("Update", "Completed")]).ends(Succeeded, 90);
    }
}

#[test]
fn without_a_baseline_a_running_target_must_have_changed() {
    watcher("component=CPLD", &[bmc(), bmc().image("CPLD", "2.0")]).ends(Succeeded, 0).mentions("a new version");
    watcher("component=CPLD", &[bmc(), bmc().image("BMC", "2.0")]).ends(Unknown, 90);
    watcher("", &[bmc(), bmc().image("BMC-Backup", "2.0")]).ends(Unknown, 90);
}

#[test]
fn a_device_that_drops_out_of_the_inventory_is_not_a_new_version() {
    let incomplete = || bmc().without("/firmware/NIC2");
    watcher("", &[bmc(), incomplete()]).ends(Unknown, 90);
    watcher("", &[bmc(), incomplete().booted_bios("2.0")]).ends(Succeeded, 0);
    sender("", Completed, &[bmc(), incomplete().image("CPLD", "2.0")]).ends(Succeeded, 0);
    watcher("firmware.NIC2=2.0 verify=60s", &[bmc(), incomplete()]).ends(Inactive, 60).mentions("does not list");
}

#[test]
fn without_a_baseline_a_pending_version_must_be_new() {
    let pending = || bmc().image("BIOS-Pending", "2.0");
    watcher("", &[bmc(), pending()]).ends(Succeeded, 10);
    watcher("", &[bmc(), bmc().downloaded("BIOS", "2.0")]).ends(Unknown, 90);
    watcher("component=BIOS", &[pending(), pending().image("CPLD", "2.0")]).ends(Unknown, 90);
    sender("", Completed, &[pending(), pending().downloaded("CPLD", "2.0")]).ends(Failed, 90);
}

#[test]
fn after_the_reboot_a_bios_must_have_booted() {
    let flashed = [bmc(), bmc().image("BIOS", "2.0")];
    watcher("", &flashed).ends(Succeeded, 0);
    watcher("verify=60s", &flashed).ends(Inactive, 60).mentions("no version has changed");
    watcher(VERIFY_BIOS, &flashed).ends(Inactive, 60).mentions("pending until a reboot");
    watcher("verify=60s", &[bmc(), bmc().booted_bios("2.0")]).ends(Succeeded, 0);
}

#[test]
fn the_devices_of_a_component_get_time_to_follow_the_first_one() {
    sender("firmware.NIC=2.0", Completed, &[bmc(), bmc().image("NIC1", "2.0")]).ends(WrongFile, 90);
    sender("firmware.NIC=2.0", Completed, &[bmc(), bmc().image("NIC1", "0.9")]).ends(WrongFile, 0);
}

#[test]
fn a_wrong_staged_image_condemns_the_file_only_if_it_is_new_or_scheduled() {
    let wrong = || bmc().downloaded("BIOS", "0.9");
    sender(FOR_BIOS, Completed, &[bmc(), wrong()]).ends(WrongFile, 0);
    sender(FOR_BIOS, Scheduled, &[wrong(), wrong()]).ends(WrongFile, 0);
    sender(FOR_BIOS, Completed, &[wrong(), wrong()]).ends(Failed, 90);
}

#[test]
fn a_file_that_changes_another_component_is_wrong_unless_the_baseline_may_follow() {
    let new_cpld = [bmc(), bmc().image("CPLD", "2.0")];
    sender("firmware.BIOS=2.0", Completed, &new_cpld).ends(WrongFile, 10).mentions("(CPLD: 1.0 -> 2.0)");
    sender(FOR_BIOS, AwaitsReset, &new_cpld).ends(Succeeded, 0);
    sender_of(Sent { task: None, applies_on_reset: true }, FOR_BIOS, Pending, &new_cpld).ends(Succeeded, 10);
    let new_bmc = [bmc(), bmc().image("BMC", "2.0")];
    watcher(FOR_BIOS, &new_bmc).ends(WrongFile, 10).mentions("another component; BIOS: 1.0");
    watcher(VERIFY_BIOS, &new_bmc).ends(Inactive, 60);
}

#[test]
fn an_ilo_reports_a_failure_in_its_update_service() {
    let ilo = |state| bmc().set("/update", "Oem", json!({ "Hpe": { "State": state } }));
    sender("allow-staged", Untracked, &["Idle", "Writing", "Error"].map(ilo)).ends(Failed, 0);
    sender("allow-staged", Untracked, &["Idle", "Writing", "Complete"].map(ilo)).ends(Succeeded, 90);
}

#[test]
fn a_failed_task_counts_if_it_has_ended_since_the_checkpoint() {
    let failed = || bmc().task("Update", "Exception");
    watcher(FOR_BIOS, &[failed(), failed()]).ends(Unknown, 90);
    watcher(FOR_BIOS, &[bmc(), failed().scheduled("NIC")]).ends(Failed, 0);
}

#[test]
fn a_second_task_restarts_the_wait_for_the_new_version() {
    let access = access();
    let order = order(FOR_BIOS);
    let mut watch = Watch::new(&access, &order, bmc().checkpoint(FOR_BIOS));
    watch.idle_since = Some(Instant::now() - Duration::from_secs(100));
    for state in ["Running", "Completed"] {
        assert!(watch.evaluate(&bmc().task("Firmware Update", state).survey()).is_none(), "{state}");
    }
}

#[test]
fn a_flashed_bios_needs_a_reboot_even_if_the_system_spells_its_version_differently() {
    let before = bmc().set("/system", "BiosVersion", "Granite");
    let flashed = before.clone().image("BIOS", "2.0");
    let booted = flashed.clone().set("/system", "BiosVersion", "Marble");
    sender("", Completed, &[before.clone(), flashed]).mentions(REBOOT_NEEDED);
    sender("", Completed, &[before, booted]).omits(REBOOT_NEEDED);
}

#[test]
fn an_unknown_outcome_says_what_has_become_of_the_task() {
    sender(FOR_BIOS, Forgotten, &[bmc(), bmc()]).ends(Unknown, 90).mentions("lost its task");
    sender(FOR_BIOS, Untracked, &[bmc(), bmc().task("Firmware Update", "New")])
        .ends(Unknown, 300)
        .mentions("not started");
}

#[test]
fn tasks_without_numbers_are_ordered_by_their_start() {
    let task = |state, start| json!({ "Name": "Firmware Update", "TaskState": state, "StartTime": start });
    let bmc =
        bmc().member("/tasks", "new", task("Exception", "11:00")).member("/tasks", "old", task("Completed", "10:00"));
    assert_eq!(bmc.survey().last_ended_task().expect("a task").path, "/tasks/new");
}
