//! What keeps a failed version from spreading, and what lets released ones and urgent overlays arrive.

use super::transcript::{play, play_each, play_each_after};

const PLAIN_JOB: &str = r#"submit-job {"job":{"nodes":"n2","deploy":{"profile":"compute"}}}"#;

#[test]
fn a_failed_staged_version_reaches_only_canaries_and_the_nodes_that_it_broke() {
    play_each_after(
        "stage system2; deploy n1 compute; boot n1 failing munge",
        &[
            "deploy n[1-2] compute => ConditionFailed; deploy n2 compute/disk => ConditionFailed; deploy n1 compute",
            &format!("{PLAIN_JOB} => ConditionFailed; roll-out n2 compute; served => system2 system2 original"),
            "os-release compute => ConditionFailed; deploy n3 compute/wipe; rollback compute system2; \
             default => system2",
            "roll-out n2 compute; boot n2; deploy n3 compute",
            "boot n1; deploy n2 compute",
            "set n1 deployment.ignoreunits=munge; os-release compute",
            "stage system3; deploy n2 compute",
        ],
    );
}

#[test]
fn a_failure_outlasts_the_repair_of_its_node() {
    play_each_after(
        "stage system2; deploy n1 compute; fail-boot n1",
        &[
            "deploy n1 compute@released; boot n1; remove n1; restore n1; deploy n2 compute => ConditionFailed",
            "rename n1 n5; deploy n2 compute => ConditionFailed",
            "rollback; boot n1; import system2 => ConditionFailed; stage system2",
            // Release 0.7 has stored only the boot.
            "lose-value n1 !revision-failed; deploy n1 compute@released; boot n1; \
             deploy n2 compute => ConditionFailed",
        ],
    );
}

#[test]
fn a_canary_that_hangs_blocks_its_version_until_it_comes_up() {
    play(&[
        "set n1 deployment.timeout=9h; stage system2; roll-out; begin-boot n1; clock 3 hours; \
         job => failed waiting waiting",
        "deploy n2 compute => ConditionFailed; n1 reports running; deploy n2 compute",
    ]);
}

#[test]
fn the_released_versions_can_be_deployed_while_others_are_staged() {
    play_each_after(
        "stage system2+overlay2; stage slurm 2; deploy n1 compute; fail-boot n1; accept-older-overlays",
        &[
            "grant user:ann deploy rack1; as ann deploy n1 compute@released; served => original original original",
            "roll-out n[1-2] compute@released; stage system3+overlay2; boot n1; job => done running; \
             served => original original original",
            "roll-out n[1-2] compute@released; import system3+overlay3; boot n1; job => done waiting",
            "deploy n2 compute/disk@released; served n2 => original+no-slurm; start n2 t2; report n2 t2 done; \
             running n2 => original",
        ],
    );
}

#[test]
fn private_files_may_be_deployed_by_whoever_has_them_on_a_node() {
    play(&[
        "set-group everything secret.overlaykey=00; import login original",
        "grant user:ann deploy rack1; grant user:bob deploy",
        "as ann deploy n1 login@released => Permission; as bob deploy n1 login => Permission",
        "as ann deploy n1 compute; as bob deploy n4 compute",
        r#"as bob release-profile {"profile":"compute"} => Permission"#,
    ]);
}

#[test]
fn an_overlay_for_all_versions_reaches_held_and_prepared_nodes() {
    play_each(&[
        "stage system2; stage system2+overlay2; \
         to-all system2+overlay2 !~ --all; served => overlay2 overlay2 overlay2; default => overlay2",
        "import system2; roll-out; to-all system2+overlay2; to-all system2+overlay3; \
         served => system2+overlay3 overlay3 overlay3",
        "stage system2; deploy n1 compute; boot n1; stage system3; deploy n1 compute; to-all system3+overlay2; \
         to-sync n1 => system2+overlay2",
        "import slurm 2; roll-out; served n2 => original; to-all slurm 3; served n2 => slurm3",
        "stage system2; to-all system2+overlay2; to-all system2; served n1 => original; \
         to-all system3+overlay2 => ConditionFailed",
        "stage system2; to-all system2+overlay2; sync n2; deploy n1 compute; fail-boot n1; rollback; \
         served => overlay2 overlay2 overlay2",
    ]);
}

#[test]
fn a_sync_names_each_overlay_that_it_withholds() {
    play_each(&[
        "stage system2; unsent n1 => none; stage system2+overlay2; unsent n1 ~ os overlay compute DIR --all",
        r#"stage slurm 2; unsent n1 ~ "slurm","reason":"it is staged; deploy n1 compute; unsent n1 ~ pending deployment"#,
        "import slurm 2; unsent n2 => none; roll-out; unsent n2 ~ has not reached the node",
        "stage slurm 2; unsent n1 !~ is_released",
        r#"import slurm 2; roll-out; unsent n2 ~ "is_released":true; stage slurm 3; unsent n2 ~ "is_released":true"#,
    ]);
}

#[test]
fn a_prepared_node_gets_released_overlays_and_no_staged_ones_however_long_it_waits() {
    play_each(&[
        "stage system2+overlay2; deploy n1 compute; import slurm 2; to-sync n1 => slurm2; clock 30 hours; \
         to-sync n1 => slurm2",
        "import system2+overlay2; deploy n1 compute; import slurm 2; to-sync n1 => slurm2",
        "stage slurm 2; deploy n1 compute; roll-out n1 os-sync; roll-out n1 os-sync; to-sync n1 => original; \
         boot n1; to-sync n1 => slurm2",
        "stage slurm 2; deploy n[1-2] compute; roll-out n[1-3] os-sync; sync n3; default => original",
    ]);
}

#[test]
fn a_rollout_neither_spreads_nor_notices_an_overlay_that_is_staged_after_its_start() {
    play(&["stage system2; roll-out; stage slurm 2; boot n1; job => done running running; \
         served => system2 system2 system2"]);
}

#[test]
fn a_node_that_boots_the_former_overlay_after_a_resume_succeeds_but_is_no_canary() {
    play(&[
        "stage system2; roll-out; begin-boot n1; to-all system2+overlay2; job; order resume; job",
        "n1 reports running; job => done running waiting",
    ]);
}

#[test]
fn a_boot_in_progress_is_no_reason_to_roll_back_synced_accounts() {
    play(&["import slurm 2; sync n1; stage system2; begin-boot n2; rollback; served n1 => slurm2"]);
}

#[test]
fn each_version_has_a_state_and_its_assigned_running_and_failed_nodes() {
    play(&[
        "stage system2; deploy n1 compute; states => system2 staged 1/0/0, original released 2/3/0",
        "fail-boot n1; states => system2 failed 1/1/1, original released 2/2/0",
        "import system3; boot n1; states => system3 released 3/1/0, system2 failed 0/0/1, original retired 0/2/0",
    ]);
}

#[test]
fn a_rollout_awaits_a_release_only_if_it_has_worked_and_other_nodes_would_miss_it() {
    play_each_after(
        "stage system2; roll-out n1 compute; unreleased => none",
        &[
            "boot n1; job; unreleased ~ system2 staged; os-release compute; unreleased => none",
            "boot n1; job; roll-out n1 os-sync; job => done; unreleased => none",
            "fail-boot n1; job; unreleased => none",
        ],
    );
}

#[test]
fn the_preview_of_a_deployment_names_its_versions() {
    play(&[
        &format!("stage system2; preview {PLAIN_JOB} ~ (staged), slurm@"),
        r#"deploy {"nodes":"n1","profile":"compute@released","dry_run":true} ~ (released), slurm@"#,
    ]);
}

#[test]
fn a_misspelled_profile_gets_a_warning() {
    play(&[
        "set n1 deployment.profile=compte ~ did you mean compute; define n9 deployment.profile=compte ~ not found",
        "set n1 deployment.profile=compute/disk !~ not found; set n1 deployment.profile= !~ not found",
    ]);
}
