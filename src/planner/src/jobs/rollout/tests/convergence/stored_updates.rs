//! What other commands learn from a stored update: whether the BMC may be flashing, and which file it has scheduled.

use super::*;
use crate::jobs::firmware_files::{has_wrong_file, nodes_with_other_file};
use crate::jobs::holds::held_nodes;
use crate::jobs::rollout::tests::stored_jobs::{Store, node};

fn update(file: &str, component: &str) -> JobSpec {
    JobSpec { run: Some(JobAction::new("firmware-install", &[file, "", component])), ..JobSpec::default() }
}

/// Returns a job that has staged a file on its first node.
fn staged(file: &str, component: &str) -> Harness {
    let mut job = Harness::sending(&["firmware-install", file, "", component]);
    job.succeed(0);
    job.succeed(0);
    job
}

/// Returns a job without comparisons, like those of release 0.6, while it sends a file.
fn plain(file: &str) -> Harness {
    Harness::new(1, update(file, "BIOS")).at("firmware-install")
}

/// Returns whether a new job has to replace what these older jobs may have scheduled on the first node.
fn must_replace(older: Vec<Harness>, new: &JobSpec) -> bool {
    nodes_with_other_file(Store::of(older).values(), 0, new).contains(&node(0))
}

#[test]
fn a_scheduled_file_is_replaced_if_it_differs_and_may_be_for_the_same_component() {
    for (old_component, new, expected) in [
        ("BIOS", update("new", "bios"), true),
        ("BIOS", update("new", ""), true),
        ("", update("new", "BIOS"), true),
        ("BIOS", update("new", "BMC"), false),
        ("BIOS", update("old", "BIOS"), false),
        ("BIOS", flash(), false),
    ] {
        assert_eq!(must_replace(vec![staged("old", old_component)], &new), expected, "{old_component} {:?}", new.run);
    }
}

#[test]
fn a_file_may_be_scheduled_from_its_upload_until_its_activation() {
    let comparing = || Harness::screened(STAGE, &[Differs]).at("compare");
    let paused = |job: Harness| job.and(|job| job.order(JobOrder::Pause));
    let mut retried = Harness::verifying(UPDATE).and(|job| job.exit_with(109));
    retried.rollout.apply(&Order::new(1, JobOrder::RetryUnknown, "ann".to_owned()), retried.now);
    for (case, job, expected) in [
        ("about to begin", Harness::screened(STAGE, &[Differs]), true),
        ("paused before its turn", paused(Harness::screened(STAGE, &[Differs])), false),
        ("paused before its retry", paused(retried), true),
        ("skipped", Harness::screened(STAGE, &[Conforms]), false),
        ("failed before the upload", comparing().and(|job| job.exit_with(1)), false),
        ("uploading", Harness::sending(STAGE), true),
        ("failed upload", Harness::sending(STAGE).and(|job| job.exit_with(1)), true),
        ("unanswered upload", Harness::sending(STAGE).and(|job| job.exit_with(109)), true),
        ("activated", Harness::verifying(UPDATE).and(|job| job.succeed(0)).and(|job| job.succeed(0)), false),
        ("plain job, done", plain("old").and(|job| job.succeed(0)), true),
        ("plain job, failed", plain("old").and(|job| job.exit_with(1)), true),
        ("plain job, paused", paused(Harness::new(1, update("old", "BIOS"))), false),
    ] {
        assert_eq!(must_replace(vec![job], &update("new", "BIOS")), expected, "{case}");
    }
}

#[test]
fn a_scheduled_file_is_gone_once_a_later_job_has_replaced_it() {
    let activated = |component| {
        let job = Harness::verifying(&["firmware-install", "third", "", component, "", "reboot"]);
        job.and(|job| job.succeed(0)).and(|job| job.succeed(0))
    };
    for (case, later, expected) in [
        ("the new file is staged", staged("new", ""), false),
        ("the new file was refused", plain("new").and(|job| job.exit_with(1)), true),
        ("a third file runs", activated("BIOS"), false),
        ("a third file runs, perhaps on another component", activated(""), true),
    ] {
        assert_eq!(must_replace(vec![staged("old", "BIOS"), later], &update("new", "BIOS")), expected, "{case}");
    }
}

#[test]
fn only_the_bmc_can_show_that_a_file_is_wrong() {
    for (step, status, expected) in
        [("firmware-install", 65, true), ("firmware-install", 1, false), ("before: drain", 65, false)]
    {
        let store = Store::of([Harness::screened(STAGE, &[Differs]).at(step).and(|job| job.exit_with(status))]);
        assert_eq!(has_wrong_file(store.values(), &store.job(0)), expected, "{step} {status}");
    }
}

#[test]
fn a_node_is_held_from_its_turn_on_and_protected_while_its_bmc_may_be_flashing() {
    let at = |step| Harness::screened(STAGE, &[Differs]).at(step);
    let unanswered = || at("firmware-install").and(|job| job.exit_with(109));
    for (case, job, is_protected) in [
        ("screening", Harness::converging(STAGE, 1, 1).at("read the BMC"), None),
        ("draining", at("before: drain"), Some(false)),
        ("uploading", at("firmware-install"), Some(true)),
        ("verifying", Harness::verifying(UPDATE), Some(true)),
        ("unknown upload", unanswered(), Some(true)),
        ("unknown upload, cancelled", unanswered().and(|job| job.order(JobOrder::Cancel)), None),
        ("unknown after step", at("after: undrain").and(|job| job.lose(0)), None),
    ] {
        let held = held_nodes(Store::of([job]).values(), 0, None);
        assert_eq!(held.get(&node(0)).map(|hold| hold.is_firmware_update), is_protected, "{case}");
    }
}

#[test]
fn the_next_driver_reads_what_is_known_about_each_node() {
    let mut job = Harness::verifying(UPDATE);
    job.rollout.facts_mut(1).convergence = Default::default();
    let facts = job.rollout.facts.clone();
    let store = Store::of([job]);
    assert_eq!(store.job(0).states(store.values()).facts, facts);
}
