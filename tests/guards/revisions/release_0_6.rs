//! Nodes keep the versions that release 0.6 would serve, both during an upgrade and after it.

use super::transcript::{play, play_each_after};

#[test]
fn an_import_of_0_6_reaches_all_nodes_unless_a_new_rollout_holds_them() {
    play(&[
        "import system2; upgrade; served => system2 system2 system2; roll-out; served => system2 original original",
        "on-0.6 deploy n2 compute; served => system2 system2 original",
    ]);
}

#[test]
fn a_cancellation_on_0_6_ends_no_hold() {
    play(&[
        "set n4 deployment.profile=compute; boot n4; import system2; roll-out n1,n4 compute",
        "on-0.6 cancel n4; served n4 => original+no-slurm",
    ]);
}

#[test]
fn an_import_on_0_6_ends_the_assignment_of_a_staged_version() {
    play(&[
        "stage system2; deploy n1 compute; boot n1; on-0.6 import system3; on-0.6 stage system4; served n1 => system3",
    ]);
}

#[test]
fn nodes_keep_what_they_last_ran_while_a_version_of_0_6_is_staged() {
    play(&[
        "import system2; boot n1; stage system3; deploy n2 compute; cancel n2; upgrade; \
         served => system2 original original",
        "stage system4; served => system2 original original; import system5; served => system5 system5 system5",
    ]);
}

#[test]
fn a_deployment_on_0_6_gives_a_node_the_staged_system() {
    play(&["upgrade; stage overlay2; served n1 => original; stage system2; on-0.6 deploy n1 compute; \
         served => system2 original original"]);
}

#[test]
fn a_node_that_ran_a_version_before_it_was_staged_keeps_it_only_if_0_6_has_staged_it() {
    play_each_after(
        "import system2; boot n1; import system3",
        &["stage system2; upgrade; served n1 => system2", "upgrade; stage system2; served n1 => system3"],
    );
}

#[test]
fn neither_another_image_nor_a_wipe_gives_an_upgraded_node_a_staged_version() {
    play(&[
        "import login system2; deploy n[1-2] login; boot n1; set n[1-2] deployment.profile=compute; \
         stage system2; upgrade",
        "deploy n3 compute/wipe; start n3 t3; report n3 t3 done; served => original original original",
    ]);
}

#[test]
fn a_rollback_of_versions_that_0_6_has_staged_returns_to_the_default() {
    play(&[
        "import login original; set n4 deployment.profile=login; stage login system2; stage login system3; upgrade",
        "rollback login; served n4 => original+no-slurm",
    ]);
}

#[test]
fn a_rollout_of_0_6_holds_only_its_own_nodes_and_profile_until_a_rollback() {
    play_each_after(
        "import system2",
        &[
            "roll-out n[1-2] compute; upgrade; served => system2 original system2; rollback compute system2; \
             served n2 => system2",
            "import login system3; roll-out n[1-2] login; upgrade; served n2 => system2",
        ],
    );
}

#[test]
fn a_rollout_of_0_6_holds_no_node_on_a_failed_version_unless_that_was_deployed_again() {
    play(&["fail-boot n2; fail-boot n3; deploy n3 compute; import system2; roll-out; upgrade; \
         served => system2 system2 original"]);
}

#[test]
fn a_rollout_of_0_6_holds_its_canary_only_while_it_waits_for_the_boot() {
    play_each_after(
        "import system2; roll-out",
        &[
            "upgrade; import system3; served => system2 original original; begin-boot n1; \
             served => system3 original original",
            "fail-boot n1; job ~ failed; deploy n1 compute; upgrade; import system3; \
             served => system3 original original",
        ],
    );
}

#[test]
fn a_cancelled_rollout_holds_its_nodes_until_the_next_import_and_is_kept_for_that_only_if_it_is_of_0_6() {
    play_each_after(
        "import system2; roll-out; fail-boot n1; cancel-job",
        &[
            "upgrade; clock +200 hours; jobs ~ compute; served n2 => original; import system3; \
             served n2 => system3; jobs !~ compute",
            "clock +200 hours; jobs !~ compute; served n2 => original",
        ],
    );
}

#[test]
fn a_job_of_0_6_disarms_only_the_installers_of_its_profile() {
    play(&[
        "roll-out n[1-3] os; deploy n2 compute/disk; upgrade; disarm n[1-2]",
        "start n1 t1 => NotFound; start n2 t2",
    ]);
}
