//! Tests of whether a node needs an update to reach its baseline.

use Conformance::{Conforms, Differs, Pending};

use super::*;

fn conformance(line: &str, bmc: Bmc) -> Conformance {
    Scope::new(&bmc.survey(), &order(line)).conformance()
}

fn report(line: &str, bmc: Bmc) -> String {
    Scope::new(&bmc.survey(), &order(line)).report().join("\n")
}

#[test]
fn all_baselines_count_unless_a_component_is_named() {
    assert_eq!(conformance("firmware.BIOS=1.0 firmware.NIC=1.0", bmc()), Conforms);
    assert_eq!(conformance("firmware.BIOS=1.0 firmware.NIC=2.0", bmc()), Differs);
    assert_eq!(conformance("firmware.BIOS=1.0 firmware.NIC=2.0 component=bios", bmc()), Conforms);
    assert_eq!(conformance("firmware.BIOS=1.0 component=NIC", bmc()), Differs);
    assert_eq!(conformance("firmware.GPU=1.0", bmc()), Differs);
}

#[test]
fn a_staged_image_is_pending_only_if_a_restart_activates_it() {
    assert_eq!(conformance(FOR_BIOS, bmc().image("BIOS-Staging", "2.0")), Pending);
    assert_eq!(conformance(FOR_BIOS, bmc().downloaded("BIOS", "2.0")), Differs);
    assert_eq!(conformance("firmware.BMC=2.0", bmc().image("BMC-Pending", "2.0")), Pending);
    assert_eq!(conformance("firmware.BMC=2.0", bmc().image("BMC-Staging", "2.0")), Differs);
}

#[test]
fn a_staged_image_counts_only_for_its_own_component() {
    let components = ["BIOS", "BMC", "CPLD", "NIC"];
    for (image, owner) in [("UEFI-Pending", "BIOS"), ("iDRAC-Pending", "BMC"), ("CPLD-Pending", "CPLD")] {
        for component in components {
            let found = conformance(&format!("firmware.{component}=2.0"), bmc().image(image, "2.0"));
            assert_eq!(found, if component == owner { Pending } else { Differs }, "{image} for {component}");
        }
    }
    let linked = bmc().image("Pending", "2.0").set("/firmware/Pending", "RelatedItem", "/bios");
    assert_eq!(conformance(FOR_BIOS, linked), Pending);
}

#[test]
fn a_scheduled_update_is_the_baseline_unless_only_another_new_version_is_staged() {
    let with_file = |version| bmc().scheduled("BIOS").downloaded("BIOS", version);
    assert_eq!(conformance(FOR_BIOS, with_file("0.9")), Differs);
    assert_eq!(conformance(FOR_BIOS, with_file("0.9").downloaded("BIOS", "2.0")), Pending);
    assert_eq!(conformance(FOR_BIOS, with_file("1.0")), Pending, "that file is left from the last update");
    assert_eq!(conformance("firmware.NIC=2.0", bmc().scheduled("NIC").image("NIC2", "0.9")), Pending);
}

#[test]
fn a_scheduled_task_counts_for_the_components_that_its_name_allows() {
    for (task, component, expected) in [
        ("Firmware Update: RAID", "Acme", Pending),
        ("Firmware Update: Acme RAID in slot 3", "Acme", Pending),
        ("Firmware Update: NIC", "Acme", Differs),
        ("Firmware Update: BIOS", "Acme", Differs),
        ("Firmware Update", "Acme", Pending),
        ("Firmware Update", "BMC", Differs),
        ("Configure: BIOS", "BIOS", Differs),
        ("", "BIOS", Differs),
    ] {
        let bmc = bmc().member("/firmware", "7", json!({ "Name": "Acme RAID", "Version": "1.0" }));
        let found = conformance(&format!("firmware.{component}=2.0"), bmc.task(task, "Scheduled"));
        assert_eq!(found, expected, "{task} for {component}");
    }
}

#[test]
fn a_comparison_reports_the_state_of_the_component() {
    assert_eq!(report("firmware.BIOS=2.0", bmc()), "BIOS: 1.0, but the baseline is 2.0");
    assert_eq!(report(FOR_BIOS, bmc().image("BIOS-Pending", "2.0")), "BIOS: 1.0, and 2.0 is pending");
    assert_eq!(report(FOR_BIOS, bmc().image("BIOS", "2.0")), "BIOS: 2.0 is pending until a reboot");
    assert_eq!(report(FOR_BIOS, bmc().booted_bios("2.0")), "BIOS: 2.0 is the baseline");
    assert_eq!(report("component=BIOS", bmc()), "BIOS: 1.0, without a baseline");
    assert!(report("", bmc()).starts_with("no baseline is set"));
}

#[test]
fn only_a_skipped_node_gets_the_hint_to_name_a_component() {
    let line = "firmware.BIOS=1.0";
    assert!(report(line, bmc()).contains("--component"));
    assert!(!report(&format!("{line} since={}", bmc().checkpoint(line)), bmc()).contains("--component"));
}

#[test]
fn nodes_share_a_file_only_if_their_baselines_have_the_same_version() {
    let survey = bmc().survey();
    let hash = |line| hash_baseline(&Scope::new(&survey, &order(line)));
    assert_eq!(hash("firmware.NIC=2.0a"), hash("firmware.NIC1=2.0A firmware.NIC2=2.0a"));
    assert_ne!(hash("firmware.NIC=2.0a"), hash("firmware.NIC=2.0b"));
    assert_eq!(hash("component=NIC"), None);
}
