//! What a removed node gets back with an undo or restore.

use super::transcript::{play, play_each_after};

#[test]
fn a_restored_node_has_its_revisions_and_a_new_node_of_the_same_name_does_not() {
    play(&[
        "stage system2; deploy n[1-2] compute; boot n1 failing munge; boot n2; remove n[1-2]",
        "restore n1; assigned n1 => system2; running n1 => system2; good n1 => original",
        "define n2 deployment.profile=compute; assigned n2 => original+no-slurm; running n2 => none; good n2 => none",
    ]);
}

#[test]
fn each_revision_of_a_node_is_restored_without_the_others() {
    play_each_after(
        "set n4 deployment.profile=compute deployment.overlays=slurm",
        &[
            "stage system2; deploy n4 compute; remove n4; restore n4; assigned n4 => system2",
            "boot n4; remove n4; restore n4; running n4 => original",
            "boot n4; begin-boot n4; remove n4; restore n4; good n4 => original; running n4 => none",
        ],
    );
}

#[test]
fn neither_a_ticket_nor_the_assignment_of_an_installer_is_restored() {
    play(&[
        "begin-boot n1; n1 reports running; stage system2; deploy n2 compute/disk; remove n[1-2]",
        "restore n1; n1 reports running => ProofFailed",
        "restore n2; assigned n2 => original",
    ]);
}

#[test]
fn a_restore_forgets_neither_a_failed_check_nor_withheld_private_files() {
    play(&[
        "roll-out n1 os-sync; fail-check n1; remove n1; restore n1; reason n1 => it has failed its check",
        "grant user:ann edit n4; as ann set n4 deployment.overlays=slurm",
        "remove n4; restore n4; withheld n4 ~ slurm",
    ]);
}
