//! Which nodes get a staged version, when it becomes the default, and which versions stay stored.

use super::transcript::{play, play_each, play_each_after};

#[test]
fn a_staged_version_is_not_the_default_until_every_node_has_booted_it_well() {
    play(&[
        "stage 21; boot n1; default => 111",
        "deploy n[1-3] compute; boot n1,n2; default => 111",
        "boot n3 failing munge; default => 111",
        "boot n3; default => 211",
    ]);
}

#[test]
fn a_failed_boot_keeps_a_version_staged_until_the_node_comes_up() {
    play(&[
        "stage 21; deploy n[1-3] compute; fail-boot n1; boot n2,n3; default => 111",
        "n1 reports running ~ is now the default; default => 211",
    ]);
}

#[test]
fn a_node_that_is_booting_or_has_another_profile_keeps_no_version_staged() {
    play(&[
        "stage 21; deploy n[1-2] compute; deploy n3 live; begin-boot n1; boot n2; default => 211",
        "n1 reports running !~ is now the default",
    ]);
}

#[test]
fn a_node_that_has_never_booted_or_has_an_older_sync_keeps_a_version_staged() {
    play_each(&[
        "stage 21; set n4 deployment.profile=compute; deploy n[1-3] compute; boot n1,n2,n3; served n4 => 11",
        "roll-out n[1-3] os-sync; stage slurm 2; deploy n1 compute; boot n1; default => 111",
    ]);
}

#[test]
fn a_staged_overlay_becomes_the_default_with_the_sync_of_a_healthy_node() {
    play_each_after(
        "stage 12; stage slurm 2",
        &[
            "roll-out n[1-3] os-sync; default => 111; sync n1; default => 122",
            "fail-boot n1; roll-out n[1-3] os-sync; sync n1; default => 111",
        ],
    );
}

#[test]
fn a_failed_check_keeps_an_overlay_staged() {
    play(&[
        "stage slurm 2; roll-out n1 os-sync; sync n1; fail-check n1",
        "roll-out n[2-3] os-sync; sync n2; default => 111",
    ]);
}

#[test]
fn a_new_overlay_of_an_image_reaches_only_the_nodes_that_have_its_system_at_that_time() {
    play(&[
        "stage 21; deploy n1 compute; stage 31; deploy n2 compute; import 32; served => 211 321 111",
        "stage 31; deploy n3 compute; served => 211 321 311",
    ]);
}

#[test]
fn an_import_ends_the_assignment_of_a_staged_version_for_good() {
    play(&[
        "stage slurm 2; deploy n1 compute; boot n1; import slurm 3; served n1 => 113",
        "stage slurm 4; served n1 => 113",
    ]);
}

#[test]
fn importing_a_staged_version_again_does_not_release_it() {
    play(&["import 11 !~ staged; stage 21; import 21 ~ it is still staged; served => 111 111 111"]);
}

#[test]
fn staging_names_the_command_that_rolls_the_version_out() {
    play(&[
        "stage slurm 9 ~ os sync NODES; stage 12 ~ os sync NODES; stage 21 ~ deploy NODES compute",
        "import 31 !~ keep",
    ]);
}

#[test]
fn only_the_versions_in_use_the_previous_version_and_the_previous_system_stay_stored() {
    play(&[
        "import 21; import 31; import 41; versions => 11 31 41",
        "import 42; import 43; versions => 11 31 42 43",
        "rollback; versions => 11 43",
    ]);
}

#[test]
fn an_upload_stays_listed_until_its_own_version_is_activated() {
    play(&["upload 31; import 21; versions => 11 21 31; import 31; versions => 11 21 31"]);
}

#[test]
fn a_removed_profile_leaves_no_settings_behind() {
    play(&[
        "import login 11; stage login 21; overlay-reads login 1 rack1; setting-keys ~ login",
        "remove-profile login; setting-keys !~ login",
    ]);
}

#[test]
fn a_node_still_boots_if_its_version_was_deleted_concurrently() {
    play(&[
        "stage 21; deploy n1 compute; stage 31; stage 41; lose-version 21; served n1 => 111",
        "lose-version 11; served n1 => 411",
    ]);
}

#[test]
fn a_group_is_closed_to_tenants_while_a_stored_overlay_reads_it() {
    play(&[
        "define-group nfs; define-group web; grant user:ann edit rack1",
        "overlay-reads slurm 1 nfs; overlay-reads slurm 2 web",
        "as ann set n1 groups,=nfs => Permission; as ann preview set n1 groups,=web",
        "import slurm 2; as ann set n1 groups,=web => Permission; as ann set n1 groups,=nfs => Permission",
    ]);
}

#[test]
fn the_default_and_the_target_of_a_rollback_stay_stored_although_no_node_has_them() {
    play_each_after(
        "import 21; remove n[1-3]",
        &["import 31; import 41; versions => 11 31 41", "stage 31; stage 41; stage 51; versions => 11 21 41 51"],
    );
}

#[test]
fn a_version_stays_stored_while_it_is_only_assigned_or_only_running() {
    play_each(&[
        "stage 21; deploy n1 compute; stage 31; stage 41; served n1 => 211",
        "import 21; begin-boot n1; import 31; import 41; import 51; versions => 11 21 41 51",
    ]);
}

#[test]
fn an_import_reports_whether_it_has_changed_anything() {
    play(&["import login 11 ~ login added; import login 11 ~ login is unchanged; import login 21 ~ login replaced"]);
}

#[test]
fn the_previous_overlay_stays_stored_although_no_node_was_assigned_it() {
    play(&["stage 12; stage 13; stage 14; versions => 11 13 14"]);
}
