//! Tests of which BIOS settings are staged, and of how the result is verified.

use super::*;

#[test]
fn a_node_without_desired_settings_conforms_without_a_request() {
    let fake = Fake::good();
    assert_eq!(compared(&fake, &json!({})), (Conformance::Conforms, Activation::Unneeded));
    assert!(fake.state().read.is_empty());
}

#[test]
fn a_node_that_is_in_order_needs_no_registry_and_no_task_list() {
    let fake = with_bios(Fake::good());
    fake.state().edit(SYSTEM, "/Manufacturer", "Dell Inc.".into());
    add_job(&fake, "Export logs", "Completed");
    assert_eq!(wanting(&fake, &json!({ "Delay": "5" }), "bios apply"), success("nothing to change"));
    assert!(!fake.state().read.iter().any(|path| path == "/en" || path == "/tasks"));
}

#[test]
fn a_pending_value_is_reverted_even_to_one_that_the_registry_lacks() {
    let fake = with_bios(Fake::good());
    fake.state().edit(BIOS, "/Attributes/BootMode", "Dual".into());
    fake.state().edit(PENDING, "/Attributes/BootMode", "Uefi".into());
    let answer = wanting(&fake, &json!({ "BootMode": "Dual" }), "bios apply");
    assert_eq!(answer, success("BootMode: stays Dual instead of the pending Uefi"));
    assert_eq!(fake.state().documents[PENDING]["Attributes"]["BootMode"], "Dual");
}

#[test]
fn values_that_could_not_be_validated_are_staged_with_a_warning() {
    let fake = with_bios(Fake::good());
    fake.state().documents.remove("/en");
    assert!(wanting(&fake, &json!({ "Delay": "9" }), "bios apply").expect("staged").0.contains("no registry"));
}

#[test]
fn only_an_idrac_without_a_bios_configuration_job_needs_pending_values_again() {
    for (maker, job, expected) in [
        ("Dell Inc.", "Configure: BIOS.Setup.1-1", Conformance::Pending),
        ("Dell Inc.", "Configure: RAID.Slot.1-1", Conformance::Differs),
        ("Dell Inc.", "Firmware Update: BIOS", Conformance::Differs),
        ("Acme", "Firmware Update: BIOS", Conformance::Pending),
    ] {
        let fake = with_bios(Fake::good());
        fake.state().edit(SYSTEM, "/Manufacturer", maker.into());
        fake.state().edit(PENDING, "/Attributes/Delay", 9.into());
        add_job(&fake, job, "Scheduled");
        assert_eq!(compared(&fake, &json!({ "Delay": "9" })).0, expected, "{maker} {job}");
    }
}

#[test]
fn a_bmc_that_hides_pending_values_is_not_taken_to_have_rejected_them() {
    for link in [json!(PENDING), Value::Null] {
        let fake = with_bios(Fake::start(|request, _| if request.method == "PATCH" { status(204) } else { None }));
        fake.state().documents.remove(PENDING);
        let settings = json!({ "SettingsObject": link, "Messages": [{ "Message": "An earlier boot has failed." }] });
        fake.state().edit(BIOS, "/@Redfish.Settings", settings);
        let exit_code = |line| wanting(&fake, &json!({ "Delay": "9" }), line).map(|(_, code)| code);
        assert_eq!((exit_code("bios apply"), exit_code("bios verify")), (Ok(0), Ok(1)), "{link}");
    }
}

#[test]
fn a_message_that_names_no_setting_is_a_rejection_unless_it_is_harmless() {
    let fake = with_bios(Fake::good());
    for (field, severity, code) in [("Severity", "OK", 1), ("MessageSeverity", "OK", 1), ("Severity", "Critical", 2)] {
        let message = json!({ "MessageId": "Oem.1.0.Result", "Message": "See the log.", field: severity });
        fake.state().edit(BIOS, "/@Redfish.Settings/Messages", json!([message]));
        assert_eq!(wanting(&fake, &json!({ "Delay": "9" }), "bios verify").expect("a verdict").1, code, "{message}");
    }
}

#[test]
fn an_ambiguous_value_is_a_display_name_only_if_the_setting_is_shown_as_one() {
    let ways = [("0", "1"), ("1", "2"), ("2", "4")];
    let ways = ways.map(|(name, shown)| json!({ "ValueName": name, "ValueDisplayName": shown }));
    let entries = json!([
        { "AttributeName": "Cache", "Value": [{ "ValueName": "0", "ValueDisplayName": "Off" }] },
        { "AttributeName": "Ways", "Value": ways },
    ]);
    for (current, typed, sent) in [(json!("1"), "2", json!("2")), (json!(1), "4", json!(2))] {
        let fake = with_bios(Fake::good());
        fake.state().edit("/en", "/RegistryEntries/Attributes", entries.clone());
        fake.state().edit(BIOS, "/Attributes", json!({ "Cache": "Off", "Ways": current }));
        wanting(&fake, &json!({ "Ways": typed }), "bios apply").expect("valid");
        assert_eq!(fake.state().documents[PENDING]["Attributes"]["Ways"], sent);
    }
}

#[test]
fn a_setting_that_is_shown_by_its_value_name_is_sent_so_whatever_the_others_use() {
    let values =
        [("No", "Off"), ("Yes", "On")].map(|(name, shown)| json!({ "ValueName": name, "ValueDisplayName": shown }));
    let entries = ["Cache", "Turbo", "Video"].map(|name| json!({ "AttributeName": name, "Value": values }));
    let fake = with_bios(Fake::good());
    fake.state().edit("/en", "/RegistryEntries/Attributes", json!(entries));
    fake.state().edit(BIOS, "/Attributes", json!({ "Cache": "Off", "Turbo": "Off", "Video": "No" }));
    wanting(&fake, &json!({ "Video": "On" }), "bios apply").expect("valid");
    assert_eq!(fake.state().documents[PENDING]["Attributes"]["Video"], "Yes");
}

#[test]
fn a_desired_setting_that_the_bios_lacks_is_shown() {
    let fake = with_bios(Fake::good());
    let (shown, _) = wanting(&fake, &json!({ "Colour": "red", "Delay": "5" }), "bios show").expect("read");
    let missing: Vec<_> = shown.lines().filter(|line| line.contains("no such setting")).collect();
    assert_eq!(missing, ["Colour: no such setting (desired: red)"]);
}

#[test]
fn a_pending_value_is_validated_before_an_idrac_gets_a_job_for_it() {
    let fake = with_bios(Fake::good());
    fake.state().edit(SYSTEM, "/Manufacturer", "Dell Inc.".into());
    fake.state().edit(PENDING, "/Attributes/Delay", 61.into());
    add_job(&fake, "Export logs", "Completed");
    assert!(trouble(wanting(&fake, &json!({ "Delay": "61" }), "bios apply")).contains("at most 60"));
    assert!(fake.state().got.is_empty());
}
