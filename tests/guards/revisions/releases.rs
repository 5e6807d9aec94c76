//! What keeps a failed version from spreading, and what lets released ones and urgent overlays arrive.

use super::transcript::{play, play_each, play_each_after};

const PLAIN_JOB: &str = r#"submit-job {"job":{"nodes":"n2","deploy":{"profile":"compute"}}}"#;

#[test]
fn a_failed_staged_version_reaches_only_canaries_and_the_nodes_that_it_broke() {
    play_each_after(
        "stage 21; deploy n1 compute; boot n1 failing munge",
        &[
            "deploy n[1-2] compute => ConditionFailed; deploy n2 compute/disk => ConditionFailed; deploy n1 compute",
            &format!("{PLAIN_JOB} => ConditionFailed; roll-out n2 compute; served => 211 211 111"),
            "os-release compute => ConditionFailed; deploy n3 compute/wipe; rollback compute 21; default => 211",
            "roll-out n2 compute; boot n2; deploy n3 compute",
            "boot n1; deploy n2 compute",
            "set n1 deployment.ignoreunits=munge; os-release compute",
            "stage 31; deploy n2 compute",
        ],
    );
}

#[test]
fn a_failure_outlasts_the_repair_of_its_node() {
    play_each_after(
        "stage 21; deploy n1 compute; fail-boot n1",
        &[
            "deploy n1 compute@released; boot n1; remove n1; restore n1; deploy n2 compute => ConditionFailed",
            "rename n1 n5; deploy n2 compute => ConditionFailed",
            "rollback; boot n1; import 21 => ConditionFailed; stage 21",
            // Release 0.7 has stored only the boot.
            "lose-value n1 !revision-failed; deploy n1 compute@released; boot n1; deploy n2 compute => ConditionFailed",
        ],
    );
}

#[test]
fn a_canary_that_hangs_blocks_its_version_until_it_comes_up() {
    play(&[
        "set n1 deployment.timeout=9h; stage 21; roll-out; begin-boot n1; clock 3 hours; job => failed waiting waiting",
        "deploy n2 compute => ConditionFailed; n1 reports running; deploy n2 compute",
    ]);
}

#[test]
fn the_released_versions_can_be_deployed_while_others_are_staged() {
    play_each_after(
        "stage 22; stage slurm 2; deploy n1 compute; fail-boot n1",
        &[
            "grant user:ann deploy rack1; as ann deploy n1 compute@released; served => 111 111 111",
            "roll-out n[1-2] compute@released; stage 32; boot n1; job => done running; served => 111 111 111",
            "roll-out n[1-2] compute@released; import 33; boot n1; job => done waiting",
            "deploy n2 compute/disk@released; served n2 => 11; start n2 t2; report n2 t2 done; running n2 => 111",
        ],
    );
}

#[test]
fn private_files_may_be_deployed_by_whoever_has_them_on_a_node() {
    play(&[
        "set-group everything secret.overlaykey=00; import login 11",
        "grant user:ann deploy rack1; grant user:bob deploy",
        "as ann deploy n1 login@released => Permission; as bob deploy n1 login => Permission",
        "as ann deploy n1 compute; as bob deploy n4 compute",
        r#"as bob release-profile {"profile":"compute"} => Permission"#,
    ]);
}

#[test]
fn an_overlay_for_all_versions_reaches_held_and_prepared_nodes() {
    play_each(&[
        "stage 21; import 22 ~ --all; import 22 ~ --all; to-all 22 !~ --all; served => 121 121 121; default => 121",
        "import 21; roll-out; to-all 22; to-all 23; served => 231 131 131",
        "stage 21; deploy n1 compute; boot n1; stage 31; deploy n1 compute; to-all 32; to-sync n1 => 221",
        "import slurm 2; roll-out; served n2 => 111; to-all slurm 3; served n2 => 113",
        "stage 21; to-all 22; to-all 21; served n1 => 111; to-all 32 => ConditionFailed",
        "stage 21; to-all 22; sync n2; deploy n1 compute; fail-boot n1; rollback; served => 121 121 121",
    ]);
}

#[test]
fn a_sync_names_each_overlay_that_it_withholds() {
    play_each(&[
        "stage 21; unsent n1 => none; import 22; unsent n1 ~ os overlay compute DIR --all",
        "stage slurm 2; unsent n1 ~ slurm: it is staged; deploy n1 compute; unsent n1 ~ pending deployment",
        "import slurm 2; unsent n2 => none; roll-out; unsent n2 ~ has not reached the node",
    ]);
}

#[test]
fn a_prepared_node_gets_released_overlays_and_no_staged_ones_however_long_it_waits() {
    play_each(&[
        "stage 22; deploy n1 compute; import slurm 2; to-sync n1 => 112; clock 30 hours; to-sync n1 => 112",
        "import 22; deploy n1 compute; import slurm 2; to-sync n1 => 112",
        "stage slurm 2; deploy n1 compute; roll-out n1 os-sync; roll-out n1 os-sync; to-sync n1 => 111; \
         boot n1; to-sync n1 => 112",
        "stage slurm 2; deploy n[1-2] compute; roll-out n[1-3] os-sync; sync n3; default => 111",
    ]);
}

#[test]
fn a_rollout_neither_spreads_nor_notices_an_overlay_that_is_staged_after_its_start() {
    play(&["stage 21; roll-out; stage slurm 2; boot n1; job => done running running; served => 211 211 211"]);
}

#[test]
fn a_node_that_boots_the_former_overlay_after_a_resume_succeeds_but_is_no_canary() {
    play(&[
        "stage 21; roll-out; begin-boot n1; import 22; job; order resume; job",
        "n1 reports running; job => done running waiting",
    ]);
}

#[test]
fn a_boot_in_progress_is_no_reason_to_roll_back_synced_accounts() {
    play(&["import slurm 2; sync n1; stage 21; begin-boot n2; rollback; served n1 => 112"]);
}

#[test]
fn each_version_has_a_state_and_its_assigned_running_and_failed_nodes() {
    play(&[
        "stage 21; deploy n1 compute; states => 21 staged 1/0/0, 11 released 2/3/0",
        "fail-boot n1; states => 21 failed 1/1/1, 11 released 2/2/0",
        "import 31; boot n1; states => 31 released 3/1/0, 21 failed 0/0/1, 11 retired 0/2/0",
    ]);
}

#[test]
fn a_rollout_awaits_a_release_only_if_it_has_worked_and_other_nodes_would_miss_it() {
    play_each_after(
        "stage 21; roll-out n1 compute; unreleased => none",
        &[
            "boot n1; job; unreleased ~ 21 staged; os-release compute; unreleased => none",
            "boot n1; job; roll-out n1 os-sync; job => done; unreleased => none",
            "fail-boot n1; job; unreleased => none",
        ],
    );
}

#[test]
fn the_preview_of_a_deployment_names_its_versions() {
    play(&[
        &format!("stage 21; preview {PLAIN_JOB} ~ (staged), slurm@"),
        r#"deploy {"nodes":"n1","profile":"compute@released","dry_run":true} ~ (released), slurm@"#,
    ]);
}

#[test]
fn what_a_member_of_release_0_7_would_get_wrong_waits_for_its_upgrade() {
    play(&[
        "beside-0.7; stage 21; deploy n1 compute@released => VersionMismatch; to-all 22 => VersionMismatch",
        "roll-out; import slurm 2; served n3 => 111",
    ]);
}

#[test]
fn a_misspelled_profile_gets_a_warning() {
    play(&[
        "set n1 deployment.profile=compte ~ did you mean compute; define n9 deployment.profile=compte ~ not found",
        "set n1 deployment.profile=compute/disk !~ not found; set n1 deployment.profile= !~ not found",
    ]);
}
