//! Tests of which images the name of a component selects.

use super::*;

/// Returns the paths of the selected images in the firmware inventory.
fn selected(component: &str, bmc: Bmc) -> Vec<String> {
    bmc.survey().named(component).iter().filter_map(|image| image.path.clone()).collect()
}

#[test]
fn the_active_image_may_be_the_backup_but_never_a_staged_one() {
    let with_active =
        |path| bmc().image("BMC-Pending", "2.0").set("/manager", "Links", json!({ "ActiveSoftwareImage": path }));
    assert_eq!(selected("BMC", with_active("/firmware/BMC-Backup")), ["/firmware/BMC-Backup"]);
    let of_hpe = with_active("/firmware/BMC-Pending").set("/firmware/BMC", "Name", "iLO 6");
    assert_eq!(selected("BMC", of_hpe), ["/firmware/BMC"]);
}

#[test]
fn the_booted_version_decides_between_two_banks() {
    for (first, second, booted) in
        [("1.0", "2.0", "2.0"), ("XYZ110A", "XYZ130A", "XYZ130A"), ("Gen 11 v1.0", "Gen 11 v2.0", "2.0")]
    {
        let bmc = empty_bmc().image("BIOS1", first).image("BIOS2", second).set("/system", "BiosVersion", booted);
        assert_eq!(selected("BIOS", bmc), ["/firmware/BIOS2"], "{booted}");
    }
}

#[test]
fn the_bmc_is_not_mistaken_for_a_bios_with_the_same_version() {
    assert!(selected("BIOS", empty_bmc().image("BMC", "1.0").set("/system", "BiosVersion", "1.0")).is_empty());
}

#[test]
fn spare_former_and_downloaded_images_are_not_part_of_a_component() {
    let with_spare = bmc().set("/firmware/NIC2", "Status", json!({ "State": "StandbySpare" }));
    assert_eq!(selected("NIC", with_spare), ["/firmware/NIC1"]);
    let with_former = bmc().member("/firmware", "Previous-1", json!({ "Name": "NIC1", "Version": "0.9" }));
    for bmc in [with_former, bmc().downloaded("NIC", "2.0")] {
        assert_eq!(selected("NIC", bmc), ["/firmware/NIC1", "/firmware/NIC2"]);
    }
}

#[test]
fn a_staged_image_is_compared_with_itself_and_not_with_the_running_one() {
    for bmc in [bmc().image("BIOS-Pending", "2.0"), bmc().downloaded("CPLD", "2.0")] {
        let survey = bmc.survey();
        let changes = survey.changes_since(&survey, Some("CPLD"));
        assert_eq!((changes.installed, changes.pending), (vec![], vec![]));
    }
}

#[test]
fn a_release_candidate_does_not_match_a_baseline_that_is_its_number() {
    let survey = empty_bmc().image("CPLD", "1.0-rc-2").survey();
    assert!(!survey.images[0].firmware.has_version("2"));
}

#[test]
fn the_order_of_versions_changes_neither_a_checkpoint_nor_a_baseline() {
    let [one, other] = [("2.0", "3.0"), ("3.0", "2.0")].map(|(first, second)| {
        let bmc = bmc().image("NIC1", first).image("NIC2", second);
        let order = order(&format!("firmware.NIC1={first} firmware.NIC2={second}"));
        let baseline = hash_baseline(&Scope::new(&bmc.survey(), &order)).expect("a baseline");
        (bmc.checkpoint("component=NIC").to_string(), baseline)
    });
    assert_eq!(one, other);
}
