//! Which nodes get a staged version, when it becomes the default, and which versions stay stored.

use super::transcript::{play, play_each, play_each_after};

#[test]
fn a_staged_version_is_not_the_default_until_every_node_has_booted_it_well() {
    play(&[
        "stage system2; boot n1; default => original",
        "deploy n[1-3] compute; boot n1,n2; default => original",
        "boot n3 failing munge; default => original",
        "boot n3; default => system2",
    ]);
}

#[test]
fn a_failed_boot_keeps_a_version_staged_until_the_node_comes_up() {
    play(&[
        "stage system2; deploy n[1-3] compute; fail-boot n1; boot n2,n3; default => original",
        "n1 reports running ~ is now the default; default => system2",
    ]);
}

#[test]
fn a_node_that_is_booting_or_has_another_profile_keeps_no_version_staged() {
    play(&[
        "stage system2; deploy n[1-2] compute; deploy n3 live; begin-boot n1; boot n2; default => system2",
        "n1 reports running !~ is now the default",
    ]);
}

#[test]
fn a_node_that_has_never_booted_or_has_an_older_sync_keeps_a_version_staged() {
    play_each(&[
        "stage system2; set n4 deployment.profile=compute; deploy n[1-3] compute; boot n1,n2,n3; \
         served n4 => original+no-slurm",
        "roll-out n[1-3] os-sync; stage slurm 2; deploy n1 compute; boot n1; default => original",
    ]);
}

#[test]
fn a_staged_overlay_becomes_the_default_with_the_sync_of_a_healthy_node() {
    play_each_after(
        "stage overlay2; stage slurm 2",
        &[
            "roll-out n[1-3] os-sync; default => original; sync n1; default => overlay2+slurm2",
            "fail-boot n1; roll-out n[1-3] os-sync; sync n1; default => original",
        ],
    );
}

#[test]
fn a_failed_check_keeps_an_overlay_staged() {
    play(&[
        "stage slurm 2; roll-out n1 os-sync; sync n1; fail-check n1",
        "roll-out n[2-3] os-sync; sync n2; default => original",
    ]);
}

#[test]
fn an_import_ends_the_assignment_of_a_staged_version_for_good() {
    play(&[
        "stage slurm 2; deploy n1 compute; boot n1; import slurm 3; served n1 => slurm3",
        "stage slurm 4; served n1 => slurm3",
    ]);
}

#[test]
fn importing_a_staged_version_again_does_not_release_it() {
    play(&["import original !~ staged; stage system2; import system2 ~ it is still staged; \
         served => original original original"]);
}

#[test]
fn staging_names_the_command_that_rolls_the_version_out() {
    play(&[
        "stage slurm 9 ~ os sync NODES; stage overlay2 ~ os sync NODES; stage system2 ~ deploy NODES compute",
        "import system3 !~ keep",
    ]);
}

#[test]
fn only_the_versions_in_use_the_previous_version_and_the_previous_system_stay_stored() {
    play(&[
        "import system2; import system3; import system4; versions => original system3 system4",
        "import system4+overlay2; import system4+overlay3; \
         versions => original system3 system4+overlay2 system4+overlay3",
        "rollback --system --overlay; versions => original system4+overlay3",
    ]);
}

#[test]
fn an_upload_stays_listed_until_its_own_version_is_activated() {
    play(&["upload system3; import system2; versions => original system2 system3; import system3; \
         versions => original system2 system3"]);
}

#[test]
fn a_removed_profile_leaves_no_settings_behind() {
    play(&[
        "import login original; stage login system2; overlay-reads login 1 rack1; setting-keys ~ login",
        "remove-profile login; setting-keys !~ login",
    ]);
}

#[test]
fn a_node_still_boots_if_its_version_was_deleted_concurrently() {
    play(&[
        "stage system2; deploy n1 compute; stage system3; stage system4; lose-version system2; served n1 => original",
        "lose-version original; served n1 => system4",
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
        "import system2; remove n[1-3]",
        &[
            "import system3; import system4; versions => original system3 system4",
            "stage system3; stage system4; stage system5; versions => original system2 system4 system5",
        ],
    );
}

#[test]
fn a_version_stays_stored_while_it_is_only_assigned_or_only_running() {
    play_each(&[
        "stage system2; deploy n1 compute; stage system3; stage system4; served n1 => system2",
        "import system2; begin-boot n1; import system3; import system4; import system5; \
         versions => original system2 system4 system5",
    ]);
}

#[test]
fn an_import_reports_whether_it_has_changed_anything() {
    play(&["import login original ~ login added; import login original ~ login is unchanged; \
         import login system2 ~ login replaced"]);
}

#[test]
fn the_previous_overlay_stays_stored_although_no_node_was_assigned_it() {
    play(&["stage overlay2; stage overlay3; stage overlay4; versions => original overlay3 overlay4"]);
}
