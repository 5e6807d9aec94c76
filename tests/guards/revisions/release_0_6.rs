//! Nodes keep the versions that release 0.6 would serve, both during an upgrade and after it.

use super::transcript::{play, play_each_after};

#[test]
fn an_import_of_0_6_reaches_all_nodes_unless_a_new_rollout_holds_them() {
    play(&[
        "import 21; upgrade; served => 211 211 211; roll-out; served => 211 111 111",
        "on-0.6 deploy n2 compute; served => 211 211 111",
    ]);
}

#[test]
fn a_cancellation_on_0_6_ends_no_hold() {
    play(&[
        "set n4 deployment.profile=compute; boot n4; import 21; roll-out n1,n4 compute",
        "on-0.6 cancel n4; served n4 => 11",
    ]);
}

#[test]
fn an_import_on_0_6_ends_the_assignment_of_a_staged_version() {
    play(&["stage 21; deploy n1 compute; boot n1; on-0.6 import 31; on-0.6 stage 41; served n1 => 311"]);
}

#[test]
fn nodes_keep_what_they_last_ran_while_a_version_of_0_6_is_staged() {
    play(&[
        "import 21; boot n1; stage 31; deploy n2 compute; cancel n2; upgrade; served => 211 111 111",
        "stage 41; served => 211 111 111; import 51; served => 511 511 511",
    ]);
}

#[test]
fn a_deployment_on_0_6_gives_a_node_the_staged_system() {
    play(&["upgrade; stage 12; served n1 => 111; stage 21; on-0.6 deploy n1 compute; served => 211 111 111"]);
}

#[test]
fn a_node_that_ran_a_version_before_it_was_staged_keeps_it_only_if_0_6_has_staged_it() {
    play_each_after(
        "import 21; boot n1; import 31",
        &["stage 21; upgrade; served n1 => 211", "upgrade; stage 21; served n1 => 311"],
    );
}

#[test]
fn neither_another_image_nor_a_wipe_gives_an_upgraded_node_a_staged_version() {
    play(&[
        "import login 21; deploy n[1-2] login; boot n1; set n[1-2] deployment.profile=compute; stage 21; upgrade",
        "deploy n3 compute/wipe; start n3 t3; report n3 t3 done; served => 111 111 111",
    ]);
}

#[test]
fn a_rollback_of_versions_that_0_6_has_staged_returns_to_the_default() {
    play(&[
        "import login 11; set n4 deployment.profile=login; stage login 21; stage login 31; upgrade",
        "rollback login; served n4 => 11",
    ]);
}

#[test]
fn a_rollout_of_0_6_holds_only_its_own_nodes_and_profile_until_a_rollback() {
    play_each_after(
        "import 21",
        &[
            "roll-out n[1-2] compute; upgrade; served => 211 111 211; rollback compute 21; served n2 => 211",
            "import login 31; roll-out n[1-2] login; upgrade; served n2 => 211",
        ],
    );
}

#[test]
fn a_rollout_of_0_6_holds_no_node_on_a_failed_version_unless_that_was_deployed_again() {
    play(&["fail-boot n2; fail-boot n3; deploy n3 compute; import 21; roll-out; upgrade; served => 211 211 111"]);
}

#[test]
fn a_rollout_of_0_6_holds_its_canary_only_while_it_waits_for_the_boot() {
    play_each_after(
        "import 21; roll-out",
        &[
            "upgrade; import 31; served => 211 111 111; begin-boot n1; served => 311 111 111",
            "fail-boot n1; job ~ failed; deploy n1 compute; upgrade; import 31; served => 311 111 111",
        ],
    );
}

#[test]
fn a_cancelled_rollout_holds_its_nodes_until_the_next_import_and_is_kept_for_that_only_if_it_is_of_0_6() {
    play_each_after(
        "import 21; roll-out; fail-boot n1; cancel-job",
        &[
            "upgrade; clock +200 hours; jobs ~ compute; served n2 => 111; import 31; served n2 => 311; jobs !~ compute",
            "clock +200 hours; jobs !~ compute; served n2 => 111",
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
