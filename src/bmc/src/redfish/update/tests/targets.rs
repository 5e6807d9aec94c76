//! Tests of the parameters that tell a BMC what to flash.

use super::parameters::{Transport, build};
use super::*;

/// Returns the body of a `SimpleUpdate`, given the action and its `ActionInfo`; none if nothing may be sent.
fn request(line: &str, survey: &Survey, action: &Value, described: &[Value]) -> Option<Value> {
    build(&Scope::new(survey, &order(line)), Transport::SimpleUpdate { url: "http://m/f", action, described }).ok()
}

/// Returns the `Targets` for a BMC that advertises these ones.
fn targets(line: &str, survey: &Survey, allowed: &[&str]) -> Option<Value> {
    let action = json!({ "Targets@Redfish.AllowableValues": allowed });
    Some(request(line, survey, &action, &[])?["Targets"].take())
}

#[test]
fn a_bmc_with_several_nodes_needs_a_target_for_host_firmware() {
    let mut shared = bmc().survey();
    shared.shared_system_path = Some("/system".to_owned());
    assert_eq!(targets("", &shared, &[]), Some(json!(["/system"])));
    assert_eq!(targets("component=CPLD", &shared, &["/system", "/neighbour"]), Some(json!(["/system"])));
    assert_eq!(targets("component=CPLD", &shared, &["/neighbour"]), None);
    assert_eq!(targets("component=BMC-Backup", &shared, &["/system"]), None);
    assert_eq!(targets("component=BMC", &shared, &["/system"]), Some(Value::Null), "there is only one BMC");
}

#[test]
fn the_owner_of_an_image_is_a_target_only_where_the_bmc_advertises_it() {
    let unlisted = empty_bmc().set("/system", "BiosVersion", "1.0").set("/manager", "FirmwareVersion", "1.0").survey();
    let owners = ["/manager", "/bios"];
    for (line, owner) in [("component=BMC", "/manager"), ("component=BIOS", "/bios")] {
        assert_eq!(targets(line, &unlisted, &owners), Some(json!([owner])));
        assert_eq!(targets(line, &unlisted, &[]), Some(Value::Null));
    }
    assert_eq!(targets("component=CPLD", &bmc().survey(), &owners), Some(Value::Null));
}

#[test]
fn a_baseline_does_not_say_what_the_file_is_for() {
    let survey = bmc().survey();
    for line in ["firmware.BMC=2.0", "firmware.BMC-Backup=2.0"] {
        assert_eq!(targets(line, &survey, &["/manager", "/firmware/BMC"]), Some(Value::Null), "{line}");
    }
}

#[test]
fn targets_are_omitted_if_the_bmc_does_not_take_them_except_for_a_spare() {
    let survey = bmc().survey();
    let inline = json!({ "Targets@Redfish.AllowableValues": ["/firmware/BIOS"] });
    let only_owner = json!({ "Name": "Targets", "AllowableValues": ["/bios"] });
    for (component, action, described, expected) in [
        ("BIOS", json!({}), json!({ "Name": "ImageURI" }), Value::Null),
        ("BMC-Backup", json!({}), json!({ "Name": "ImageURI" }), json!(["/firmware/BMC-Backup"])),
        ("BIOS", json!({}), json!({ "Name": "Targets" }), json!(["/firmware/BIOS"])),
        ("BIOS", json!({}), only_owner.clone(), json!(["/bios"])),
        ("BIOS", inline.clone(), json!({ "Name": "ImageURI" }), json!(["/firmware/BIOS"])),
        ("BIOS", inline, only_owner, json!(["/firmware/BIOS"])),
    ] {
        let described = [described];
        let body = request(&format!("component={component}"), &survey, &action, &described).expect("a request");
        assert_eq!(body["Targets"], expected, "{component} {action} {described:?}");
    }
}

#[test]
fn supermicro_preserves_the_bios_settings_and_flashes_only_the_named_component() {
    let survey = bmc().set("/system", "Manufacturer", "Supermicro").survey();
    let body = request("component=BIOS", &survey, &json!({}), &[]).expect("a request");
    assert_eq!(body["Targets"], json!(["/bios"]));
    for flag in ["PreserveME", "PreserveNVRAM", "PreserveSMBIOS"] {
        assert_eq!(body["Oem"]["Supermicro"]["BIOS"][flag], true, "{flag}");
    }
    assert_eq!(targets("component=CPLD", &survey, &[]), Some(json!(["/firmware/CPLD"])));
}

#[test]
fn only_firmware_for_the_bmc_is_applied_immediately_because_that_may_reboot_the_host() {
    let action = json!({ "@Redfish.OperationApplyTimeSupport": { "SupportedValues": ["Immediate", "OnReset"] } });
    for (line, time) in [("component=BMC", "Immediate"), ("component=BIOS", "OnReset"), ("", "OnReset")] {
        let body = request(line, &bmc().survey(), &action, &[]).expect("a request");
        assert_eq!(body["@Redfish.OperationApplyTime"], time, "{line}");
    }
}

#[test]
fn an_entry_that_is_not_updateable_is_never_a_target() {
    for (component, is_updateable, expected) in [
        ("BIOS", true, Some(json!(["/firmware/BIOS"]))),
        ("BIOS", false, Some(Value::Null)),
        ("BMC-Backup", false, None),
    ] {
        let survey = bmc().set(&format!("/firmware/{component}"), "Updateable", is_updateable).survey();
        assert_eq!(targets(&format!("component={component}"), &survey, &[]), expected, "{component}");
    }
}
