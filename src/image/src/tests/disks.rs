//! Runs the cases of `disks.sh`, which try the real disk scripts on loop devices.

use super::*;

fn run_case(name: &str) {
    let probe = Command::new("sh").args(["-c", "[ $(id -u) = 0 ] && losetup --find && command -v sfdisk"]).output();
    if !probe.is_ok_and(|output| output.status.success()) {
        return test_support::skip("the disk scripts need root, loop devices and the package fdisk");
    }
    let script = Path::new(env!("CARGO_MANIFEST_DIR")).join("src/tests/disks.sh");
    output_of(&format!("unshare --mount bash \"$1\" {name}"), &script);
}

#[test]
fn a_wipe_erases_local_disks_and_names_the_shared_ones() {
    run_case("wipe");
}

#[test]
fn a_local_disk_that_keeps_its_data_fails_the_wipe() {
    run_case("incomplete_wipe");
}

#[test]
fn a_doubtful_disk_is_counted_and_fails_a_wipe_until_it_is_named() {
    run_case("doubtful_disks");
}

#[test]
fn behind_a_sas_expander_only_a_blank_disk_is_erased_without_being_named() {
    run_case("expander");
}

#[test]
fn a_wipe_erases_exactly_the_named_disks() {
    run_case("named_wipe");
}

#[test]
fn disks_are_erased_in_parallel_also_if_they_appear_late() {
    run_case("slow_disks");
}

#[test]
fn an_installation_guesses_no_disk() {
    run_case("installation");
}

#[test]
fn a_kernel_name_selects_only_a_local_disk_also_in_the_example_installers() {
    run_case("kernel_names");
}

#[test]
fn scratch_space_is_on_a_shared_volume_only_by_its_stable_path() {
    run_case("scratch_names");
}

#[test]
fn an_existing_scratch_partition_is_mounted_and_never_formatted() {
    run_case("scratch");
}

#[test]
fn a_degraded_mirror_is_described_like_a_failed_unit() {
    run_case("degraded_mirror");
}
