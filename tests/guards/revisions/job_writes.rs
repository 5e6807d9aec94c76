//! What the driver of a job may arm, disarm and reject. Its request may be older than other writes.

use super::transcript::{play, play_each};

#[test]
fn a_job_arms_no_node_after_one_of_its_overlays_was_replaced() {
    play_each(&[
        "stage slurm 3; roll-out; arm n2; stage slurm 2; arm n3 => ConditionFailed; served n3 => original",
        // A wipe uses no overlays.
        "roll-out n[1-3] compute/wipe; stage slurm 2; arm n3",
    ]);
}

#[test]
fn a_replaced_check_does_not_keep_a_job_from_arming_its_nodes() {
    play(&[
        "stage slurm 2; roll-out n[1-2] os-sync with-failing-check",
        r#"share-action {"action":"probe","definition":"other"}; arm n2; served n2 => slurm2"#,
    ]);
}

#[test]
fn a_job_arms_no_installer_for_another_disk_than_was_confirmed() {
    play(&[
        "roll-out n[1-3] os; set n3 deployment.storage=sdb; arm n2; arm n3 => ConditionFailed; \
         start n3 t3 => NotFound",
        "cancel-job; roll-out n3 compute; job => running",
    ]);
}

#[test]
fn a_sync_takes_back_only_its_own_assignments() {
    play(&["stage slurm 2; roll-out n1 os-sync; roll-out n2 os-sync; arm n2; disarm n[1-2]; \
         served => slurm2 original original"]);
}

#[test]
fn a_job_disarms_only_its_own_installers_that_have_not_started() {
    play(&[
        "roll-out n[1-3] os; start n1 t1; deploy n2 os; arm n3; disarm n[1-3]",
        "report n1 t1 done; start n2 t2; start n3 t3 => NotFound",
    ]);
}

#[test]
fn a_failed_check_counts_until_the_same_revision_is_assigned_again() {
    play(&[
        "import system2; plain-job n1 compute; boot n1; fail-check n1; fail-check n1; good n1 => original",
        "reason n1 => it has failed its check",
        "import system3; deploy n1 compute; good n1 => original",
        "import system2; deploy n1 compute; good n1 => system2",
    ]);
}

#[test]
fn a_revision_that_fails_a_check_is_no_longer_the_last_good_one() {
    play(&[
        "boot n1; roll-out n1 os-sync; fail-check n1; good n1 => none",
        "import slurm 2; sync n1; fail-check n1; good n1 => none",
    ]);
}

#[test]
fn a_failed_check_does_not_count_against_a_profile_that_the_job_does_not_deploy() {
    play(&["plain-job n1 live; fail-check n1; good n1 => original"]);
}

#[test]
fn a_node_that_a_job_has_in_progress_is_deployed_only_on_explicit_request() {
    play(&[
        "roll-out; deploy n1 live => NeedsForce",
        r#"deploy {"nodes":"n[1-2]","profile":"live","dry_run":true} !~ job"#,
        "deploy n[1-2] live anyway ~ job",
    ]);
}
