//! Which boots count as good, and which failed units count as new.

use super::transcript::{play, play_each, play_each_after};

#[test]
fn a_boot_with_a_newly_failed_unit_is_good_only_if_that_unit_is_ignored() {
    play(&[
        "import system2; boot n1 failing munge; good n1 => original; reason n1 => it has newly failed units",
        "set n1 deployment.ignoreunits=sshd; good n1 => original",
        "set n1 deployment.ignoreunits=sshd,munge; good n1 => system2",
        "set n1 deployment.ignoreunits=munge.service; good n1 => system2",
        "set n1 deployment.ignoreunits=all; good n1 => system2",
    ]);
}

#[test]
fn a_boot_is_good_only_once_it_has_come_up() {
    play(&[
        "import system2; begin-boot n1; good n1 => original; reason n1 => it has not come up yet",
        "n1 reports failed panic; good n1 => original; reason n1 => its boot has failed",
        "n1 reports running; good n1 => system2",
    ]);
}

#[test]
fn a_revision_is_not_blamed_for_a_unit_that_failed_with_the_last_good_one() {
    play(&[
        "boot n1 failing munge; reason n1 => none",
        "import system2; boot n1 failing munge; good n1 => system2",
        "import system3; boot n1 failing munge sshd; good n1 => system2",
    ]);
}

#[test]
fn a_first_boot_with_failed_units_is_good_if_its_revision_is_not_on_trial() {
    play_each(&[
        "stage system2; set n4 deployment.profile=compute; boot n4 failing munge; good n4 => original+no-slurm",
        "import system2; plain-job n4 compute; boot n4 failing munge; plain-job n[3-4] compute; \
         good n4 => system2+no-slurm",
        "deploy n4 compute; roll-out n1,n4 compute; boot n4 failing munge; good n4 => original+no-slurm",
    ]);
}

#[test]
fn a_first_boot_of_a_staged_revision_is_good_only_without_failed_units() {
    play(&["stage system2; deploy n4 compute; boot n4 failing munge; good n4 => none; boot n4; \
         good n4 => system2+no-slurm"]);
}

#[test]
fn a_revision_stays_on_trial_while_its_node_waits_for_another_rollout() {
    play(&[
        "roll-out n4 compute; boot n4 failing munge; good n4 => none; job => failed",
        "roll-out n1,n4 compute; boot n4 failing munge; good n4 => none",
    ]);
}

#[test]
fn a_unit_that_a_staged_revision_broke_is_still_new_for_the_next_one() {
    play(&[
        "stage system2; deploy n1 compute; boot n1 failing munge",
        "stage system3; roll-out n1 compute; boot n1 failing munge; job => failed",
    ]);
}

#[test]
fn a_unit_that_broke_after_the_first_boot_stops_every_rollout() {
    play_each_after(
        "boot n1 failing munge; boot n1 failing munge",
        &[
            "roll-out n1 reboot; boot n1 failing munge; job => failed; \
             roll-out n1 reboot; boot n1 failing munge; job => failed",
            "stage system2; roll-out n1 compute; boot n1 failing munge; job => failed",
        ],
    );
}

#[test]
fn a_unit_that_a_user_has_accepted_stays_accepted_until_it_recovers() {
    play(&[
        "stage system2; roll-out n1 compute; boot n1 failing munge; job => failed; continue n1; job => done; \
         good n1 => system2",
        "deploy n2 compute; stage system3; roll-out n1 compute; boot n1 failing munge; job => done",
        "boot n1; roll-out n1 compute; boot n1 failing munge; job => failed",
    ]);
}

#[test]
fn the_preview_of_a_rollout_names_the_command_that_accepts_earlier_failures() {
    let preview = r#"preview submit-job {"job":{"nodes":"n[1-3]","deploy":{"profile":"compute"},"canary":1}}"#;
    play(&[
        "set n1 deployment.ignoreunits=sshd; boot n1 failing munge sshd",
        &format!("{preview} ~ collective attrib n1 deployment.ignoreunits=munge.service,sshd"),
        &format!("set n1 deployment.ignoreunits=munge.service,sshd; {preview} !~ ignoreunits"),
        "roll-out n1 compute; boot n1 failing munge sshd; job => done",
    ]);
}

#[test]
fn no_preview_proposes_to_accept_the_units_that_a_staged_version_has_broken() {
    let preview = r#"preview submit-job {"job":{"nodes":"n1","deploy":{"profile":"compute"},"canary":1}}"#;
    play(&[
        &format!("stage system2; deploy n1 compute; boot n1 failing munge; {preview} !~ ignoreunits"),
        &format!("rollback; {preview} !~ ignoreunits"),
        &format!("import slurm 2; boot n1 failing gpu; {preview} ~ ignoreunits=gpu.service"),
    ]);
}

#[test]
fn a_canary_whose_unit_has_also_failed_with_another_revision_may_keep_that_unit() {
    play_each_after(
        "rename n1 n5; deploy n4 compute; boot n4 failing munge; import system2",
        &[
            "roll-out n4,n5 compute; boot n4 failing munge; job => done running",
            "boot n4 failing munge; roll-out n4,n5 compute; boot n4 failing munge; job => done running",
        ],
    );
}

#[test]
fn a_boot_that_comes_up_late_keeps_its_failed_units() {
    play(&["import system2; fail-boot n1; n1 reports progress failed units: a.mount; n1 reports running; \
         good n1 => original"]);
}

#[test]
fn only_an_image_reports_failed_units_and_updates_its_note_while_it_runs() {
    play(&[
        "deploy n1 live; boot n1 failing munge; reason n1 => none",
        "begin-boot n1; n1 reports running; n1 reports progress later; deployments n1 !~ later",
        "begin-boot n2; n2 reports running; n2 reports progress much\nlater; deployments n2 ~ much later",
    ]);
}

#[test]
fn a_sync_fails_on_a_node_that_the_revision_broke_even_if_it_works_elsewhere() {
    play(&[
        "stage slurm 2; deploy n[1-2] compute; boot n1 failing munge; boot n2",
        "roll-out n[1-2] os-sync; job => failed waiting",
        "stage slurm 3; roll-out n[1-2] os-sync; job => done done",
    ]);
}

#[test]
fn the_canary_of_a_sync_fails_for_another_node_unless_the_revision_works_somewhere() {
    play(&[
        "stage slurm 2; deploy n[2-3] compute; boot n2 failing munge",
        "roll-out n[1-3] os-sync; job => failed waiting waiting",
        "boot n3; roll-out n[1-3] os-sync; job => done failed done",
    ]);
}

#[test]
fn only_the_canary_of_a_sync_fails_for_another_node() {
    play_each_after(
        "stage slurm 2",
        &[
            "deploy n2 compute; boot n2 failing munge; roll-out n[1-2] os-sync without-canary; job => done failed",
            "roll-out n[1-3] os-sync; boot n2 failing munge; arm n3; arm n2 => Failure",
        ],
    );
}

#[test]
fn failed_units_count_against_a_sync_only_once_the_node_has_come_up() {
    play(&[
        "stage slurm 2; roll-out n1 os-sync; begin-boot n1; n1 reports progress failed units: a.mount; arm n1",
        "n1 reports running; arm n1 => Failure",
    ]);
}

#[test]
fn a_note_that_changes_nothing_is_not_stored() {
    play(&[
        "begin-boot n1; n1 reports running; n1 reports progress idle ~ running: idle",
        "n1 reports progress idle ~ n1 is running",
    ]);
}

#[test]
fn an_installation_on_disk_keeps_the_last_good_revision_until_the_node_comes_up() {
    play(&["import system2; deploy n1 compute/disk; start n1 t1; report n1 t1 done; good n1 => original"]);
}

#[test]
fn a_booting_node_shows_its_last_note() {
    play(&["begin-boot n1; n1 reports progress unpacking; deployments n1 ~ unpacking"]);
}
