//! Tests that a node without a boot ID shows life after its boot, or is not rebooted.

use collective_api::ActionResult;
use collective_types::name::NodeName;

use super::*;
use crate::jobs::boot_reports::Report;

const ANSWERS: i32 = 0;
const SILENT: i32 = 1;
const CANNOT_PING: i32 = 69;
const WAIT: &str = "0 wait for the new boot";

/// Returns a job whose first node has not answered with a boot ID.
fn without_boot_id(nodes: usize, spec: JobSpec) -> Harness {
    let mut job = Harness::rollout(nodes, with_canary(spec)).at("identify the present boot");
    assert!(job.rollout.begin_probes(0, job.now));
    job.tasks();
    job
}

/// Returns a job whose canary has answered ping, and has been sent a power command.
fn rebooting(command: &str) -> Harness {
    let mut job = without_boot_id(3, paced("power", command, 3));
    let mut tasks = job.answer_probe(0, ANSWERS, "ping");
    while tasks != [WAIT] {
        tasks = job.succeed(0);
    }
    job
}

impl Harness {
    /// Reports the result of a node's probe, and returns the tasks of the next two seconds.
    fn answer_probe(&mut self, node: usize, status: i32, line: &str) -> Vec<String> {
        let blank = ActionResult::new(NodeName::new("n1").expect("a name"), None);
        let result = ActionResult { status: Some(status), output: vec![line.to_owned()], ..blank };
        match self.rollout.on_probed(node, &result, self.now) {
            Some(Report::Up) => self.rollout.on_outcome(node, Outcome::Succeeded, self.now),
            Some(Report::Pending(state)) => self.rollout.on_still_booting(node, state, self.now),
            Some(Report::Failed(why)) => panic!("{why}"),
            None => {}
        }
        self.after(Duration::from_secs(2))
    }

    /// Answers the pings of the first node in the same way, until the wait ends or this time has passed.
    fn ping_for(&mut self, seconds: u64, status: i32) {
        for _ in 0..seconds / 2 {
            assert_eq!(self.rollout.next_poll(0, self.now), Some(Probe::Ping));
            if self.answer_probe(0, status, "") != [WAIT] {
                return;
            }
        }
    }
}

#[test]
fn a_canary_that_was_off_succeeds_only_once_it_answers_again() {
    for command in ["reboot", "cycle"] {
        let mut job = rebooting(command);
        job.ping_for(600, SILENT);
        job.ping_for(10, CANNOT_PING);
        assert_eq!(job.states(), ["running", "waiting", "waiting"]);
        job.ping_for(2, ANSWERS);
        assert_eq!(job.states(), ["done", "running", "running"]);
        assert!(job.rollout.begin_probes(1, job.now), "the other nodes must show life, too");
    }
}

#[test]
fn a_dead_canary_pauses_the_job_and_fails_its_retry() {
    let mut job = rebooting("reboot");
    job.ping_for(3_600, SILENT);
    assert_eq!(job.states(), ["failed", "waiting", "waiting"]);
    job.fail_over();
    job.order(JobOrder::Retry);
    assert!(job.rollout.begin_probes(0, job.now));
    job.tasks();
    assert_eq!(job.answer_probe(0, SILENT, ""), ["0 power shutdown"]);
    job.succeed(0);
    job.succeed(0);
    job.ping_for(3_600, SILENT);
    assert_eq!((job.states(), job.status.state()), (vec!["failed", "waiting", "waiting"], JobState::Paused));
}

#[test]
fn after_a_reset_a_reply_counts_only_once_the_node_was_silent() {
    let mut job = rebooting("reset");
    job.ping_for(2, CANNOT_PING);
    job.ping_for(3_600, ANSWERS);
    assert_eq!(job.states(), ["failed", "waiting", "waiting"]);

    let mut job = rebooting("reset");
    job.ping_for(2, SILENT);
    job.fail_over();
    job.tasks();
    job.ping_for(RESET_WITHIN.as_secs(), ANSWERS);
    assert_eq!(job.states()[0], "running", "one lost packet does not end the wait early");
    job.ping_for(4, ANSWERS);
    assert_eq!(job.states()[0], "done");
}

#[test]
fn the_boot_progress_of_the_bmc_replaces_a_silence_that_was_missed() {
    let mut job = without_boot_id(2, paced("power", "reset", 2));
    job.answer_probe(0, ANSWERS, "ping");
    job.rollout.note_boot(0, BootMark::Bmc("old".to_owned()));
    job.succeed(0);
    assert_eq!(job.succeed(0), [WAIT]);
    job.ping_for(RESET_WITHIN.as_secs(), ANSWERS);
    assert_eq!(job.rollout.next_poll(0, job.now), None);
    job.rollout.note_down(0);
    assert_eq!(job.poll(0, BootState::Begun, Duration::from_secs(2)), [WAIT]);
    job.ping_for(2, ANSWERS);
    assert_eq!(job.states()[0], "done");
}

#[test]
fn a_running_canary_without_evidence_is_not_rebooted_also_after_a_resume() {
    let mut job = without_boot_id(2, paced("power", "reboot", 2));
    for _ in 0..2 {
        job.answer_probe(0, SILENT, "");
        assert_eq!(job.rollout.probe(0), Some(Probe::PowerState));
        assert_eq!(job.answer_probe(0, 0, "on"), NONE);
        assert_eq!((job.states(), job.status.state()), (vec!["waiting", "waiting"], JobState::Paused));
        assert!(job.status.stopped.as_ref().is_some_and(|reason| reason.contains("--check")));

        assert_eq!(job.order(JobOrder::Resume), ["0 identify the present boot"]);
        assert!(job.rollout.begin_probes(0, job.now));
        job.tasks();
    }
}

#[test]
fn a_canary_without_evidence_fails_before_its_reboot_if_its_change_is_staged() {
    let mut job = without_boot_id(2, paced("bios-apply", "reboot", 2));
    job.answer_probe(0, SILENT, "");
    assert_eq!(job.answer_probe(0, 0, "on"), NONE);
    assert_eq!((job.states(), job.status.state()), (vec!["failed", "waiting"], JobState::Paused));
}

#[test]
fn a_canary_needs_no_evidence_with_a_check_or_as_the_only_node() {
    let reboot = paced("power", "reboot", 2);
    for mut job in [without_boot_id(2, with_check(reboot.clone())), without_boot_id(1, reboot)] {
        assert_eq!(job.answer_probe(0, SILENT, ""), ["0 power shutdown"]);
    }
}

/// Returns a job that has powered on its first node, which was off.
fn starting(spec: JobSpec) -> Harness {
    let mut job = Harness::rollout(3, spec).at("identify the present boot");
    assert!(job.rollout.begin_probes(0, job.now));
    job.tasks();
    job.answer_probe(0, SILENT, "");
    let mut tasks = job.answer_probe(0, 0, "off");
    while tasks != [WAIT] {
        tasks = job.succeed(0);
    }
    job
}

fn limited(command: &str) -> JobSpec {
    JobSpec { max_failures: Some(1), ..paced("power", command, 1) }
}

#[test]
fn a_node_that_was_off_fails_unless_it_shows_life() {
    for command in ["reboot", "cycle", "reset", "boot"] {
        for spec in [limited(command), with_canary(paced("power", command, 3))] {
            let mut job = starting(spec);
            job.fail_over();
            job.tasks();
            while job.states()[0] == "running" {
                job.rollout.next_poll(0, job.now);
                job.answer_probe(0, SILENT, "");
            }
            assert_eq!((job.states(), job.status.state()), (vec!["failed", "waiting", "waiting"], JobState::Paused));
        }
    }
}

#[test]
fn a_node_that_was_off_may_answer_either_ping_or_ssh() {
    for answered in [Probe::Ping, Probe::BootId] {
        let mut job = starting(limited("reboot"));
        while job.states()[0] == "running" {
            let probe = job.rollout.next_poll(0, job.now);
            job.answer_probe(0, if probe == Some(answered) { ANSWERS } else { SILENT }, "");
        }
        assert_eq!(job.states(), ["done", "running", "waiting"]);
    }
}

#[test]
fn a_running_node_without_evidence_pauses_a_job_with_a_failure_limit() {
    let mut job = Harness::rollout(2, limited("reboot")).at("identify the present boot");
    assert!(job.rollout.begin_probes(0, job.now));
    job.tasks();
    job.answer_probe(0, SILENT, "");
    assert_eq!(job.answer_probe(0, 0, "on"), NONE);
    assert_eq!((job.states(), job.status.state()), (vec!["waiting", "waiting"], JobState::Paused));
}

#[test]
fn a_silent_node_whose_bmc_fails_counts_towards_the_failure_limit() {
    let mut job = Harness::rollout(2, tolerant(limited("reboot"))).at("identify the present boot");
    assert!(job.rollout.begin_probes(0, job.now));
    job.tasks();
    job.answer_probe(0, SILENT, "");
    assert_eq!(job.answer_probe(0, 69, "no route to host"), ["1 identify the present boot"]);
    assert_eq!(job.states(), ["failed", "running"]);
}

#[test]
fn a_single_node_a_job_with_a_check_and_a_plain_reboot_are_not_probed() {
    let plain = JobSpec { at_once: None, ..paced("power", "reboot", 1) };
    for (nodes, spec) in [(1, limited("reboot")), (2, with_check(limited("reboot"))), (2, plain)] {
        let mut job = Harness::rollout(nodes, spec).at("identify the present boot");
        assert!(!job.rollout.begin_probes(0, job.now));
    }
}

#[test]
fn a_node_with_a_boot_id_is_not_pinged() {
    let mut job = Harness::rollout(2, with_canary(limited("reboot"))).at("identify the present boot");
    job.rollout.note_boot(0, BootMark::Id("old".to_owned()));
    assert!(!job.rollout.begin_probes(0, job.now));
}

#[test]
fn a_silent_node_is_started_only_if_its_bmc_reports_that_it_is_off() {
    for (line, is_started) in [("off", true), ("on", false), ("unknown", false), ("", false)] {
        let mut job = without_boot_id(2, limited("reboot"));
        job.answer_probe(0, SILENT, "");
        assert_eq!(job.answer_probe(0, 0, line) != NONE, is_started, "{line}");
    }
}

#[test]
fn a_rollout_of_power_on_continues_only_if_its_node_answers_ping_or_ssh() {
    for answered in [Some(Probe::Ping), Some(Probe::BootId), None] {
        let layout = Layout { awaits_boot: true, awaits_power_on: true, ..Layout::default() };
        let mut job = Harness::with_layout(2, limited("on"), layout).at("wait for the new boot");
        while job.states()[0] == "running" {
            assert!(job.rollout.awaits_ping(0));
            let probe = job.rollout.next_poll(0, job.now);
            job.answer_probe(0, if probe == answered { ANSWERS } else { SILENT }, "");
        }
        assert_eq!(job.states(), if answered.is_some() { ["done", "running"] } else { ["failed", "waiting"] });
    }
}
