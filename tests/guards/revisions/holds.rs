//! Which revision a node keeps while it waits for a rollout, and after a cancellation.

use super::transcript::{play, play_each};

#[test]
fn a_waiting_node_keeps_its_last_sync_unless_that_has_failed_its_check() {
    play(&[
        "import 12; roll-out n[2-3] os-sync; sync n2; sync n3; fail-check n3",
        "import 13; roll-out; served => 131 121 111",
    ]);
}

#[test]
fn a_waiting_node_keeps_its_system_after_a_sync_with_the_overlay_of_a_newer_one() {
    play(&["import 22; sync n2; running n2 => 121; roll-out; served => 221 111 111"]);
}

#[test]
fn a_waiting_node_whose_boot_has_failed_keeps_its_last_good_revision() {
    play(&["import 21; fail-boot n2; boot n3 failing munge; roll-out; served => 211 111 111"]);
}

#[test]
fn a_waiting_node_keeps_nothing_from_the_boot_of_another_image() {
    play(&["import login 31; import slurm 2; set n2 deployment.profile=login; roll-out; served => 112 312 111"]);
}

#[test]
fn a_waiting_node_keeps_an_earlier_deployment_but_no_installation_that_the_rollout_cancels() {
    play_each(&[
        "import 21; deploy n2 compute; deploy n3 compute/disk; roll-out; served => 211 211 111",
        "stage 21; deploy n2 compute; deploy n3 compute/disk; roll-out; served => 211 211 111",
    ]);
}

#[test]
fn a_waiting_node_keeps_a_staged_version_during_its_installation_or_after_a_cancelled_wipe() {
    play(&[
        "stage 21; deploy n2 compute/disk; start n2 t2; deploy n3 compute; boot n3; deploy n3 compute/wipe",
        "roll-out; assigned n2 => 211; served n3 => 211",
    ]);
}

#[test]
fn a_second_rollout_keeps_the_holds_of_the_first() {
    play(&["import 21; deploy n2 compute; roll-out; begin-boot n2; import 31; roll-out; served n2 => 211"]);
}

#[test]
fn a_waiting_node_does_not_keep_a_version_that_was_rolled_back() {
    play(&["import 21; boot n1,n2,n3; rollback; roll-out; served => 111 111 111"]);
}

#[test]
fn the_rollout_of_a_sync_holds_back_overlays_but_no_system() {
    play_each(&[
        "import 12; import slurm 9; roll-out n[1-3] os-sync with-failing-check; disarm n2; served => 129 111 111",
        "import 21; roll-out n[1-3] os-sync with-failing-check; served => 211 211 211",
    ]);
}

#[test]
fn an_import_spares_a_deployed_node_only_while_its_job_waits_for_the_boot() {
    play_each(&[
        "roll-out; import 12; served => 111 111 111; begin-boot n1; served => 121 111 111",
        "plain-job n1 compute; job => done; import 21; served n1 => 211",
    ]);
}

#[test]
fn the_hold_of_a_cancelled_rollout_ends_with_the_next_import_of_the_overlay() {
    play(&[
        "import slurm 9; boot n2; import slurm 2; roll-out; cancel-job; served n2 => 119",
        "import slurm 3; served n2 => 113",
    ]);
}

#[test]
fn a_cancellation_brings_back_the_assignment_that_the_node_last_booted() {
    play(&[
        "stage 21; deploy n2 compute; boot n2; stage 31",
        "deploy n2 compute; deploy n2 compute; cancel n2; served n2 => 211",
        "deploy n2 compute/disk; deploy n2 compute/disk; cancel n2; served n2 => 211",
        "deploy n2 compute/wipe; cancel n2; served n2 => 211",
        "deploy n2 compute; roll-out; cancel n2; served n2 => 211",
    ]);
}

#[test]
fn an_import_lists_only_the_nodes_that_a_rollout_holds() {
    play(&["roll-out n[2-3] compute; begin-boot n2; import 21 ~ keeps n3 on an earlier version"]);
}

#[test]
fn a_cancelled_installation_takes_its_staged_version_back() {
    play_each(&[
        "stage 21; deploy n2 compute/disk; assigned n2 => 211; cancel n2; served n2 => 111",
        "stage 21; deploy n2 compute/disk; roll-out n[1-2] os; served n2 => 111",
    ]);
}
