//! Tests of what `--reboot` restarts after an update.

use super::*;

fn activation(line: &str, after: Bmc) -> Activation {
    bmc().checkpoint(line).activation(&Scope::new(&after.survey(), &order(line)))
}

#[test]
fn a_bmc_is_restarted_only_if_it_does_not_run_its_new_firmware() {
    assert_eq!(activation("component=BMC", bmc()), Activation::BmcRestart);
    assert_eq!(activation("component=BMC", bmc().image("BMC", "2.0")), Activation::Unneeded);
    assert_eq!(activation("firmware.BMC=1.0", bmc()), Activation::Unneeded);
    assert_eq!(activation("firmware.BMC=2.0", bmc().image("BMC-Pending", "2.0")), Activation::BmcRestart);
}

#[test]
fn a_spare_image_needs_no_restart() {
    assert_eq!(activation("component=BMC-Backup", bmc().image("BMC-Backup", "2.0")), Activation::Unneeded);
}

#[test]
fn the_host_is_rebooted_unless_the_file_was_only_for_the_bmc() {
    let new_bmc = || bmc().image("BMC", "2.0");
    assert_eq!(activation("", new_bmc()), Activation::Unneeded);
    assert_eq!(activation("", bmc()), Activation::Reboot);
    assert_eq!(activation("", new_bmc().image("BIOS", "2.0")), Activation::Reboot);
    assert_eq!(activation("", new_bmc().scheduled("NIC")), Activation::Reboot);
    assert_eq!(activation("component=NIC", new_bmc()), Activation::Reboot);
    assert_eq!(activation("firmware.BIOS=2.0", new_bmc().image("BIOS-Pending", "2.0")), Activation::Reboot);
}

#[test]
fn an_image_that_drops_out_of_the_inventory_does_not_cancel_the_reboot() {
    assert_eq!(activation("component=CPLD", bmc().without("/firmware/CPLD")), Activation::Reboot);
    assert_eq!(activation("", bmc().without("/firmware/BMC")), Activation::Reboot);
}
