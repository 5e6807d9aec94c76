//! Which revision a node keeps while it waits for a rollout, and after a cancellation.

use super::transcript::{play, play_each, play_each_after};
use super::*;
use crate::orders::QUEUED;

#[test]
fn a_waiting_node_keeps_its_overlay_until_the_released_one_is_in_service() {
    play_each_after(
        "import overlay2; roll-out n[2-3] os-sync; sync n2; sync n3; fail-check n3; import overlay3",
        &["roll-out; served => overlay3 overlay2 overlay2", "sync n1; roll-out; served => overlay3 overlay3 overlay3"],
    );
}

#[test]
fn a_rollout_stores_the_old_system_with_the_new_overlay_for_its_waiting_nodes() {
    play(&[
        "import system2+overlay2; sync n2; running n2 => overlay2; roll-out; served => system2+overlay2 overlay2 overlay2",
        "states => system2+overlay2 released 1/0/0, overlay2 retired 2/1/0, original retired 0/2/0",
    ]);
}

#[test]
fn a_rollback_returns_to_such_a_version_only_if_a_node_has_booted_it() {
    play_each_after(
        "import system2+overlay2; sync n2; roll-out",
        &["rollback --system --overlay; served n2 => original", "boot n3; rollback; served n2 => overlay2"],
    );
}

#[test]
fn the_rollout_of_a_sync_holds_nothing_that_is_in_service() {
    const STEPS: &str = "stage slurm 2; roll-out n[1-3] os-sync with-failing-check; import overlay2";
    play_each(&[&format!("{STEPS}; served n3 => overlay2; unsent n3 !~ compute; order retry")]);
}

#[test]
fn a_waiting_node_whose_boot_has_failed_keeps_its_last_good_revision() {
    play(&["import system2; fail-boot n2; boot n3 failing munge; roll-out; served => system2 original original"]);
}

#[test]
fn a_waiting_node_keeps_nothing_from_the_boot_of_another_image() {
    play(&["import login system3; import slurm 2; set n2 deployment.profile=login; roll-out; \
         served => slurm2 system3+slurm2 original"]);
}

#[test]
fn a_waiting_node_keeps_an_earlier_deployment_but_no_installation_that_the_rollout_cancels() {
    play_each(&[
        "import system2; deploy n2 compute; deploy n3 compute/disk; roll-out; served => system2 system2 original",
        "stage system2; deploy n2 compute; deploy n3 compute/disk; roll-out; served => system2 system2 original",
    ]);
}

#[test]
fn a_waiting_node_keeps_a_staged_version_during_its_installation_or_after_a_cancelled_wipe() {
    play(&[
        "stage system2; deploy n2 compute/disk; start n2 t2; deploy n3 compute; boot n3; deploy n3 compute/wipe",
        "roll-out; assigned n2 => system2; served n3 => system2",
    ]);
}

#[test]
fn a_second_rollout_keeps_the_holds_of_the_first() {
    play(&["import system2; boot n2; roll-out; import system3; roll-out; served n2 => system2; served n3 => original"]);
}

#[test]
fn a_waiting_node_does_not_keep_a_version_that_was_rolled_back() {
    play(&["import system2; boot n1,n2,n3; rollback; roll-out; served => original original original"]);
}

#[test]
fn the_rollout_of_a_sync_holds_back_overlays_but_no_system() {
    play_each(&[
        "import overlay2; import slurm 9; roll-out n[1-3] os-sync with-failing-check; disarm n2; \
         served => overlay2+slurm9 original original",
        "import system2; roll-out n[1-3] os-sync with-failing-check; served => system2 system2 system2",
    ]);
}

#[test]
fn an_import_spares_a_deployed_node_only_while_its_job_waits_for_the_boot() {
    play_each(&[
        "roll-out; import overlay2; served => original original original; begin-boot n1; \
         served => overlay2 original original",
        "plain-job n1 compute; job => done; import system2; served n1 => system2",
    ]);
}

#[test]
fn the_hold_of_a_cancelled_rollout_ends_with_the_next_import_of_the_overlay() {
    play(&[
        "import slurm 9; boot n2; import slurm 2; roll-out; cancel-job; served n2 => slurm9",
        "import slurm 3; served n2 => slurm3",
    ]);
}

#[test]
fn a_cancellation_brings_back_the_assignment_that_the_node_last_booted() {
    play(&[
        "stage system2; deploy n2 compute; boot n2; stage system3",
        "deploy n2 compute; deploy n2 compute; cancel n2; served n2 => system2",
        "deploy n2 compute/disk; deploy n2 compute/disk; cancel n2; served n2 => system2",
        "deploy n2 compute/wipe; cancel n2; served n2 => system2",
        "deploy n2 compute; roll-out; cancel n2; served n2 => system2",
    ]);
}

#[test]
fn an_import_lists_only_the_nodes_that_a_rollout_holds() {
    play(&["roll-out n[2-3] compute; begin-boot n2; import system2 ~ keeps n3 on an earlier version"]);
}

#[test]
fn a_cancelled_installation_takes_its_staged_version_back() {
    play_each(&[
        "stage system2; deploy n2 compute/disk; assigned n2 => system2; cancel n2; served n2 => original",
        "stage system2; deploy n2 compute/disk; roll-out n[1-2] os; served n2 => original",
    ]);
}

#[test]
fn a_node_keeps_its_staged_overlay_until_a_deployment_of_the_released_one_reaches_it() {
    play(&[
        "stage slurm 2; roll-out n[1-2] os-sync; sync n1; sync n2; accept-older-overlays",
        "roll-out n[1-2] compute@released; served => original slurm2 original; cancel-job; served n2 => slurm2",
    ]);
}

#[test]
fn the_deployment_of_another_image_holds_only_what_earlier_orders_have_assigned() {
    play_each_after(
        "import login original",
        &[
            "roll-out n[1-2] login; import overlay2; served n2 => overlay2",
            "import system2; roll-out; cancel-job; roll-out n[1-2] login; served n2 => original",
        ],
    );
}

#[test]
fn a_later_deployment_does_not_revive_the_overlay_that_a_running_job_has_assigned() {
    play(&[
        "roll-out; boot n1; job => done running running; import overlay2; sync n1; running n1 => overlay2",
        "deploy n1 os; to-sync n1 => overlay2; cancel n1; served n1 => overlay2",
    ]);
}

#[test]
fn a_job_keeps_only_the_versions_of_its_current_attempt() {
    play_each_after(
        "import slurm 2; stage system2; roll-out; boot n1 failing munge; job => failed waiting waiting; \
         import slurm 3; sync n1; order retry; job => running waiting waiting",
        &["to-sync n1 => system2+slurm3", "disarm n1; served n1 => system2+slurm3"],
    );
}

#[test]
fn a_failed_sync_takes_back_only_what_has_not_arrived() {
    play_each_after(
        "import slurm 2; roll-out n[1-3] os-sync with-failing-check",
        &[
            "sync n1; arm n[1-2]; arm n[1-2]; disarm n[1-2]; served => slurm2 original original",
            "sync n1; import slurm 3; sync n1; disarm n1; served n1 => slurm3",
        ],
    );
}

#[test]
fn a_failed_retry_of_a_sync_returns_to_the_overlay_of_the_first_attempt() {
    let mut bench = running();
    bench.prepare(&[&slurm(ADD, 2)]);
    let job = bench
        .submit(json!({"nodes": "n[1-3]", "run": {"action": "os-sync"}, "check": {"action": "probe"}, "canary": 1}));
    bench.work_with(&[("n1 probe", Ok(1))]);
    bench.sync("n1");

    bench.prepare(&[&slurm(STAGE, 3), &format!("control-job {}", json!({"job": job, "order": "retry"}))]);
    bench.work_with(&[("n1 os-sync", QUEUED)]);
    assert_eq!(bench.all_served(), ["slurm3", "original", "original"]);
    bench.work_with(&[("n1 os-sync", Ok(1))]);
    assert_eq!(bench.all_served(), ["slurm2", "original", "original"]);
}

#[test]
fn a_waiting_node_does_not_keep_an_overlay_or_system_that_was_rejected() {
    play_each(&[
        "stage slurm 2; deploy n2 compute; boot n2; rollback slurm; import slurm 3; roll-out; \
         served => slurm3 slurm3 original",
        "stage overlay2; roll-out n2 os-sync; sync n2; rollback --overlay; import overlay3; roll-out; \
         served => overlay3 overlay3 original",
        "stage system2; deploy n2 compute; boot n2; rollback; import system3; roll-out; \
         served => system3 system3 original",
    ]);
}

#[test]
fn a_waiting_node_whose_overlay_is_no_longer_stored_keeps_only_its_system() {
    play(&[
        "import overlay2; sync n2; import system2+overlay3; lose-version overlay2; roll-out",
        "served => system2+overlay3 overlay3 original",
    ]);
}

#[test]
fn each_overlay_of_a_waiting_node_is_held_or_not_by_itself() {
    play_each(&[
        // The overlay of the image is in service, and the named one is not; then the reverse.
        "import overlay2; sync n1; import slurm 2; roll-out; served => overlay2+slurm2 overlay2 overlay2",
        "import slurm 2; sync n1; import overlay2; roll-out; served => overlay2+slurm2 slurm2 slurm2",
        // The image needs no hold, and the named overlay after it does.
        "stage system2; import slurm 2; roll-out; served => system2+slurm2 original original",
        "import system2; rollback; import slurm 2; roll-out; served => slurm2 original original",
        "import system2; import slurm 2; roll-out; served => system2+slurm2 original original",
        "import cuda 1; set n[1-3] deployment.overlays=slurm,cuda; boot n1,n2,n3; import cuda 2; import slurm 2; \
         roll-out; served => slurm2 original original",
    ]);
}

#[test]
fn a_waiting_node_keeps_the_assignment_that_a_rollback_has_just_made() {
    play(&["import system2; boot n1,n2,n3; rollback; import slurm 2; roll-out; served => slurm2 original original"]);
}

#[test]
fn a_waiting_node_keeps_its_assignment_while_a_newer_version_is_staged() {
    play_each(&[
        "import system2; stage system3; roll-out; served => system3 system2 system2",
        "stage slurm 2; deploy n2 compute; boot n2; roll-out; served => slurm2 slurm2 original",
    ]);
}

#[test]
fn a_second_rollout_does_not_take_back_an_overlay_for_all_versions() {
    play(&[
        "import system2; roll-out; to-all system2+overlay2; roll-out; served n2 => overlay2; served n3 => overlay2",
    ]);
}

#[test]
fn a_waiting_node_follows_the_release_of_an_image_that_the_rollout_does_not_deploy() {
    play(&["import login original; import system2; roll-out n[1-3] login; served n2 => system2; served n3 => system2"]);
}

#[test]
fn a_waiting_node_keeps_the_version_of_a_profile_that_does_not_report() {
    let mut bench = running();
    bench.prepare(&["deploy n[2-3] live"]);
    let booted = ["n2", "n3"].map(|name| {
        bench.begin_boot(name);
        bench.revision(name, "assigned")
    });
    bench.prepare(&["add-profile live diskless NEWER"]);
    assert_ne!(bench.revision("n2", "assigned"), booted[0]);

    bench.submit(json!({"nodes": "n[1-3]", "deploy": {"profile": "live"}, "before": {"action": "drain"}}));
    assert_eq!(["n2", "n3"].map(|name| bench.revision(name, "assigned")), booted);
}

#[test]
fn waiting_nodes_with_different_systems_each_keep_their_own_with_the_new_overlay() {
    play(&[
        "import system2; boot n3; import system3+overlay2; sync n1; roll-out",
        "served => system3+overlay2 overlay2 system2+overlay2",
        "cancel-job; boot n2,n3; running n2 => overlay2; running n3 => system2+overlay2",
    ]);
}

#[test]
fn a_waiting_node_does_not_keep_a_system_that_has_failed_its_check() {
    play(&[
        "import system2; roll-out n[2-3] compute without-canary; boot n2,n3; fail-check n2; cancel-job",
        "import system3; roll-out; served => system3 original system2",
    ]);
    // Here the check fails for the last good revision itself.
    play(&[
        "import system2; boot n2,n3; roll-out n[2-3] compute without-canary; boot n2,n3; fail-check n2; cancel-job",
        "import system3; roll-out; served => system3 system3 system2",
    ]);
}

#[test]
fn a_waiting_node_that_is_booting_keeps_that_system_only_if_it_has_no_good_one() {
    play(&[
        "set n4 deployment.profile=compute deployment.overlays=slurm; import system2; begin-boot n3; begin-boot n4",
        "import system3; roll-out n[1-4] compute; served n3 => original; served n4 => system2",
    ]);
}

#[test]
fn a_waiting_node_that_is_booting_does_not_keep_a_system_that_has_failed_its_check() {
    play(&[
        "set n4 deployment.profile=compute deployment.overlays=slurm; import system2",
        "roll-out n[3-4] compute without-canary; boot n3,n4; fail-check n4; cancel-job; begin-boot n4",
        "import system3; roll-out n[1-4] compute; served n3 => system2; served n4 => system3",
    ]);
}

#[test]
fn a_waiting_node_does_not_keep_a_system_that_it_has_only_failed_to_boot() {
    play(&[
        "set n4 deployment.profile=compute deployment.overlays=slurm; import system2; fail-boot n4",
        "import system3; roll-out n[1-4] compute; served n3 => original; served n4 => system3",
    ]);
}

#[test]
fn a_hold_does_not_put_the_first_boot_of_a_waiting_node_on_trial() {
    play(&[
        "set n4 deployment.profile=compute deployment.overlays=slurm; roll-out n[1-4] compute",
        "boot n4 failing gpu; good n4 => original",
    ]);
}

#[test]
fn only_the_rollouts_that_assign_revisions_hold_their_nodes() {
    play_each_after(
        "import overlay2",
        &[
            "roll-out n[1-3] compute; served => overlay2 original original",
            "roll-out n[1-3] reboot; served => overlay2 overlay2 overlay2",
            "roll-out n[1-3] compute/disk; served n2 => overlay2; served n3 => overlay2",
        ],
    );
}

#[test]
fn a_rollout_holds_every_node_whose_installation_it_cancels() {
    play(&[
        "stage system2; deploy n[2-3] compute/disk; import slurm 2; roll-out",
        "served => system2+slurm2 original original; to-sync n2 => original; to-sync n3 => original",
    ]);
}
