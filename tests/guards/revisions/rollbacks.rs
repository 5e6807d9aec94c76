//! Which version a rollback returns to, and what it leaves alone.

use super::ROLL_BACK;
use super::transcript::{play, play_each, play_each_after, version_of};

#[test]
fn a_version_has_worked_if_at_least_as_many_nodes_came_up_as_failed() {
    play_each_after(
        "import system2; boot n1; fail-boot n2",
        &[
            "import system3; rollback; served n1 => system2",
            "fail-boot n3; import system3; rollback; served n1 => original",
        ],
    );
}

#[test]
fn an_unfinished_boot_or_a_first_boot_with_failed_units_proves_no_version() {
    play_each_after(
        "import system2",
        &[
            "begin-boot n1; import system3; rollback; served n1 => original",
            "deploy n4 compute; boot n4 failing munge; import system3; rollback; served n1 => original",
        ],
    );
}

#[test]
fn a_version_with_failed_units_has_worked_if_no_version_has_done_better() {
    play(&[
        "import login original; deploy n4 login; boot n4 failing munge",
        "import login system2; import login system3; rollback login; served n4 => original+no-slurm",
    ]);
}

#[test]
fn a_synced_version_has_worked_unless_most_nodes_have_not_come_up_with_it() {
    play_each_after(
        "import overlay2; sync n1",
        &[
            "import overlay3; rollback --overlay; served n1 => overlay2",
            "fail-boot n2; import overlay3; rollback --overlay; served n1 => overlay2",
            "fail-boot n2; fail-boot n3; import overlay3; rollback --overlay; served n1 => original",
            "fail-boot n2; begin-boot n3; import overlay3; rollback --overlay; served n1 => original",
        ],
    );
}

#[test]
fn a_sync_proves_nothing_on_a_failed_node_or_after_a_failed_check() {
    play_each(&[
        "fail-boot n1; import overlay2; sync n1; import overlay3; rollback --overlay; served n1 => original",
        "import overlay2; roll-out n1 os-sync; sync n1; fail-check n1; import overlay3; rollback --overlay; \
         served n1 => original",
    ]);
}

#[test]
fn a_rollback_skips_untested_versions_and_never_leaves_a_good_one_for_them() {
    play(&[
        "import system2; deploy n1 compute; begin-boot n1; import system3; import system2; import system4",
        "rollback; served => original original original; rollback => NotFound",
    ]);
}

#[test]
fn without_a_good_version_a_rollback_returns_to_the_previous_default() {
    play_each_after(
        "import login original; import login system2; set n4 deployment.profile=login; stage login system3",
        &[
            "import login system4; rollback login; served n4 => system2+no-slurm",
            "stage login system4; rollback login; served n4 => system2+no-slurm",
        ],
    );
}

#[test]
fn a_good_staged_version_can_be_rolled_back_to_an_untested_default() {
    play(&[
        "import login original; deploy n3 login; stage login system2; deploy n4 login; boot n4",
        "stage login system3; stage login system2; rollback login; served n4 => original+no-slurm",
    ]);
}

#[test]
fn a_staged_version_that_was_rolled_back_does_not_return_although_it_has_worked() {
    play(&[
        "stage system2; deploy n1 compute; boot n1; stage system3; deploy n2 compute; stage system4; rollback; \
         served => system2 system2 original",
        "rollback; served => original original original; rollback => NotFound",
    ]);
}

#[test]
fn a_second_rollback_reverts_the_first_only_if_that_version_has_worked_or_could_not_show_it() {
    play(&[
        "import system2; boot n1,n2,n3; rollback; served n1 => original; rollback; served n1 => system2",
        "import login original; import login system2; rollback login; rollback login => NotFound",
        "import cuda 1; import cuda 2; rollback cuda; rollback cuda => NotFound",
        "add-profile live diskless SILENT; rollback live; rollback live",
        "add-profile os install ticket state done; rollback os; rollback os",
    ]);
}

#[test]
fn a_named_version_becomes_the_default_and_leaves_staged_overlays_alone() {
    play(&[
        "stage system2; stage slurm 2; deploy n1 compute; rollback compute system3 => NotFound",
        "rollback compute system2; served => system2+slurm2 system2 system2",
    ]);
}

#[test]
fn a_rollback_to_the_default_ends_the_holds_of_a_rollout() {
    play(&["import system2; boot n1; roll-out; stage system3; served => system2 original original; rollback; \
         served => system2 system2 system2"]);
}

#[test]
fn a_rollout_never_holds_a_node_on_a_staged_version_that_was_rolled_back() {
    play(&[
        "stage system2; deploy n[1-2] compute; boot n1,n2; stage system3; deploy n2 compute; boot n2; roll-out; \
         served => system3 system3 original",
        "rollback; served => system2 system2 original; import system4; served => system2 system2 original",
    ]);
}

#[test]
fn an_image_is_not_rolled_back_while_it_is_being_installed() {
    play(&["import system2; deploy n1 compute/disk; rollback => NeedsForce; cancel n1; rollback"]);
}

#[test]
fn a_rollback_warns_about_secrets_only_if_private_files_may_return() {
    let warning = "the earlier files of the overlay slurm return, including any secret";
    play_each(&[
        "import overlay2; rollback --overlay ~ secret; import system2; rollback !~ secret; import slurm 2; \
         rollback slurm !~ secret",
        "import system2+overlay2; stage system3; rollback compute original --system --overlay ~ secret",
        "import system2+overlay2; rollback compute original !~ secret",
        "stage overlay2; rollback compute overlay2 --overlay !~ secret",
        &format!("import slurm 9; boot n1; import slurm 2; rollback slurm ~ {warning}"),
    ]);
}

#[test]
fn the_rollback_of_an_image_never_changes_a_named_overlay() {
    for overlay in ["import slurm 2", "stage slurm 2"] {
        play_each_after(
            &format!("import system2; boot n1,n2,n3; {overlay}; deploy n1 compute"),
            &[
                "rollback !~ slurm; served n1 => slurm2",
                "fail-boot n1; rollback; served n1 => slurm2",
                "fail-boot n1; rollback --system --overlay; served n1 => slurm2",
                "fail-boot n1; stage system3; rollback; served n1 => system2+slurm2",
                "fail-boot n1; rollback slurm; served n1 => system2",
            ],
        );
    }
}

#[test]
fn a_staged_key_stays_on_the_nodes_of_all_images_if_one_image_is_rolled_back() {
    play(&[
        "import login original; deploy n3 login; boot n3; stage slurm 9; roll-out n[2-3] os-sync; sync n2; sync n3",
        "stage login system2; deploy n3 login; fail-boot n3; rollback login; served => original slurm9 slurm9",
    ]);
}

#[test]
fn a_deployment_of_the_released_versions_takes_a_staged_overlay_back_only_if_that_is_accepted() {
    let job = r#"submit-job {"job":{"nodes":"n1","deploy":{"profile":"compute@released"}}}"#;
    let preview = r#"deploy {"nodes":"n[1-3]","profile":"compute@released","dry_run":true}"#;
    play_each_after(
        "stage overlay2; stage slurm 2; deploy n[1-2] compute; boot n1,n2",
        &[
            &format!("deploy n[1-3] compute@released => NeedsForce; {job} => NeedsForce; served n1 ~ overlay2"),
            &format!("{preview} ~ this returns n[1:2] from the staged overlay of slurm; preview {job} ~ older-overlay"),
            "accept-older-overlays; deploy n[1-3] compute@released; served => original original original",
            &format!("accept-older-overlays; {job}"),
            "deploy n3 compute@released !~ staged; deploy n[1-3] compute !~ staged",
            "rollback compute original --overlay; rollback slurm; deploy n[1-3] compute@released !~ staged",
        ],
    );
}

#[test]
fn a_rollback_names_the_command_that_reverts_a_failed_release_which_it_leaves() {
    let command = format!("to revert it, too: collective os rollback compute {}", version_of("11"));
    play_each(&[
        &format!("import system2; fail-boot n1; stage system3; rollback ~ {command}\""),
        &format!("import overlay2; fail-boot n1; stage system3+overlay2; rollback ~ {command} --system --overlay"),
        "stage system2; deploy n1 compute; boot n1; to-all system2+overlay2; fail-boot n1; \
         rollback ~ the staged image has failed with its overlay",
    ]);
}

#[test]
fn a_rollback_blames_no_release_for_a_staged_image_or_for_one_broken_node() {
    play_each_after(
        "import overlay2; import slurm 2; sync n1; sync n2",
        &[
            "stage system2+overlay2; deploy n1 compute; fail-boot n1; rollback !~ stays released",
            "fail-boot n3; stage system2+overlay2; rollback !~ stays released",
            "stage system2+overlay2; deploy n1 compute; boot n1; to-all system2+overlay3; rollback !~ stays released",
        ],
    );
}

#[test]
fn the_version_beneath_an_untested_release_stays_stored_while_another_is_staged() {
    play(&[
        "import slurm 2; sync n1; import slurm 3; fail-boot n1; stage slurm 4; stage slurm 5",
        "rollback slurm; served n1 => slurm3; rollback slurm; served n1 => slurm2",
    ]);
}

#[test]
fn the_rollback_of_an_overlay_spares_the_other_overlays() {
    play(&[
        "import cuda 1; set n1 deployment.overlays=slurm,cuda; boot n1",
        "import cuda 2; import slurm 2; fail-boot n1; rollback slurm !~ cuda; served n1 => original",
    ]);
}

#[test]
fn a_version_that_was_replaced_while_staged_has_worked_if_a_healthy_node_runs_it() {
    play_each_after(
        "stage overlay2; roll-out n1 os-sync; sync n1; running n1 => overlay2",
        &[
            "stage overlay3; rollback --overlay; served => overlay2 original original",
            "fail-check n1; stage overlay3; rollback --overlay; served => original original original",
            "boot n1; stage overlay3; rollback --overlay; served => overlay2 original original",
        ],
    );
}

#[test]
fn a_version_that_first_comes_up_after_its_replacement_has_worked() {
    play(&["import system2; begin-boot n1; import system3; n1 reports running; rollback; \
         served => system2 system2 system2"]);
}

#[test]
fn a_rollback_reports_what_has_returned_and_what_stays() {
    play(&[
        "import system2; rollback ~ profile compute is back at version",
        "import system3+overlay2; rollback --system ~ keeps its overlay",
        "import system2+overlay3; rollback --overlay ~ keeps its system",
    ]);
}

#[test]
fn the_preview_of_a_rollback_lists_the_version_and_changes_nothing() {
    play(&[
        "import system2; import slurm 2; fail-boot n1",
        &format!("preview {ROLL_BACK} ~ compute@; preview {ROLL_BACK} !~ slurm@; served n1 => system2+slurm2"),
    ]);
}

#[test]
fn a_synced_version_has_not_worked_if_it_has_failed_the_check_of_most_nodes() {
    play_each_after(
        "import overlay2; roll-out n[1-3] os-sync; sync n1; sync n2; sync n3; fail-check n2",
        &[
            "import overlay3; rollback --overlay; served n3 => overlay2",
            "fail-check n3; import overlay3; rollback --overlay; served n3 => original",
        ],
    );
}

#[test]
fn a_rollback_warns_if_it_undoes_a_rollback() {
    play(&["import system2; boot n1,n2,n3; rollback !~ undoes; rollback ~ this undoes the last rollback"]);
}

#[test]
fn no_hint_proposes_to_spread_a_failed_version() {
    play(&[
        "stage system2 ~ to roll it out; deploy n1 compute; fail-boot n1",
        "import system2 !~ os release; stage system2+overlay2 ~ a part of it has failed on n1",
    ]);
}
