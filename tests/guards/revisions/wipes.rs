//! How a wipe differs from an installation and from a diskless deployment.

use super::transcript::play;

#[test]
fn a_deployment_says_whether_it_erases_disks() {
    play(&[
        "deploy n1 compute ~ will run; deploy n2 compute/disk ~ will install",
        "deploy n3 compute/wipe ~ will erase disks",
    ]);
}

#[test]
fn a_wipe_and_an_installation_each_depend_on_their_own_list_of_disks() {
    play(&[
        "deploy n[1-2] compute/wipe; set n1 deployment.wipedisks=sdb; set n2 deployment.storage=sdb",
        "start n1 t1 => NotFound; start n2 t2",
        "deploy n1 compute/disk; set n1 deployment.wipedisks=sdc; start n1 t1; boot-settings n1 t1",
    ]);
}

#[test]
fn another_uuid_or_a_cleared_serial_number_disarms_a_wipe_but_another_spelling_does_not() {
    play(&[
        "set n[1-3] id.serial=abc{n1}; set n1 id.uuid=3f2a9c01-0000-4000-8000-000000000001",
        "deploy n[1-3] compute/wipe",
        "set n1 id.uuid=3f2a9c01-0000-4000-8000-000000000002 ~ cancels the armed deployment; start n1 t1 => NotFound",
        "clear n2 id.serial; start n2 t2 => NotFound",
        "set n3 id.serial=ABC3 net.bmc.hwaddr=02:00:00:00:00:33; start n3 t3; boot-settings n3 t3",
    ]);
}

#[test]
fn learning_the_first_mac_address_of_a_node_does_not_disarm_it() {
    play(&[
        "clear n1 net.hwaddr; deploy n1 compute/wipe; set n1 net.hwaddr=02:00:00:00:00:01",
        "start n1 t1; boot-settings n1 t1",
    ]);
}

#[test]
fn only_a_wipe_works_without_the_overlays_of_the_node() {
    play(&["set n1 deployment.overlays=missing; deploy n1 compute/disk => BadData; deploy n1 compute/wipe"]);
}

#[test]
fn a_wiped_node_keeps_only_a_diskless_profile() {
    play(&[
        "set n2 deployment.profile=os; deploy n[1-2] compute/wipe",
        "start n1 t1; report n1 t1 done; value n1 deployment.profile => compute",
        "start n2 t2; report n2 t2 done; value n2 deployment.profile => none",
    ]);
}

#[test]
fn a_wipe_that_was_confirmed_for_another_machine_is_no_longer_shown_as_pending() {
    play(&[
        "deploy n1 compute/wipe; value n1 deployment.pendingprofile ~ compute",
        "set n1 net.hwaddr=02:00:00:00:00:99; value n1 deployment.pendingprofile => none",
    ]);
}

#[test]
fn a_wipe_fails_if_a_rename_has_changed_the_mac_address() {
    play(&[
        "set n2 net.hwaddr=02:00:00:00:00:22; deploy n[1-2] compute/wipe; rename n1 n8; rename n2 n9",
        "start n8 t8 ~ failed; boot-settings n8 t8 => ProofFailed; start n9 t9; boot-settings n9 t9",
    ]);
}
