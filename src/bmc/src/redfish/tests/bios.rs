//! Tests of `bios`.

mod staging;

use super::*;

const BIOS: &str = "/redfish/v1/Systems/437XR1138R2/Bios";
const PENDING: &str = "/redfish/v1/Systems/437XR1138R2/Bios/Settings";

fn add_bios(fake: &Fake) {
    let attributes = json!({
        "BootMode": "Legacy", "Delay": 5, "Turbo": true, "Owner": "", "Cores": 8, "SerialNumber": "S1",
        "HostId": "00112233-4455-6677-8899-AABBCCDDEEFF", "First": "PXE - 02:00:00:00:00:0A",
        "AdminPassword": "hush", "SetupPassword": null, "PasswordStatus": "Locked", "Nic_02_00_00_00_00_0A_Pxe": "On",
    });
    let settings = json!({ "SettingsObject": { "@odata.id": PENDING } });
    let entries = json!([
        {
            "AttributeName": "BootMode",
            "Type": "Enumeration",
            "Value": [{ "ValueName": "Legacy" }, { "ValueName": "Uefi" }],
        },
        { "AttributeName": "Delay", "Type": "Integer", "LowerBound": 0, "UpperBound": 60 },
        { "AttributeName": "Owner", "Type": "String", "MaxLength": 3 },
        { "AttributeName": "Cores", "Type": "Integer", "ReadOnly": true },
    ]);
    let mut state = fake.state();
    state.edit(SYSTEM, "/Bios", json!({ "@odata.id": BIOS }));
    for (path, document) in [
        (BIOS, json!({ "Attributes": attributes, "@Redfish.Settings": settings, "AttributeRegistry": "Bios.v1_2" })),
        (PENDING, json!({ "Attributes": {} })),
        ("/redfish/v1/Registries", json!({ "Members": [{ "@odata.id": "/r/Base" }, { "@odata.id": "/r/Bios.v1" }] })),
        (
            "/r/Bios.v1",
            json!({ "Location": [{ "Language": "ja", "Uri": "/ja" }, { "Language": "en-US", "Uri": "/en" }] }),
        ),
        ("/en", json!({ "RegistryEntries": { "Attributes": entries } })),
    ] {
        state.documents.insert(path.to_owned(), document);
    }
}

fn with_bios(fake: Fake) -> Fake {
    add_bios(&fake);
    fake
}

fn add_job(fake: &Fake, name: &str, job_state: &str) {
    for (path, document) in [
        ("/redfish/v1/", json!({ "Tasks": "/service" })),
        ("/service", json!({ "Tasks": "/tasks" })),
        ("/tasks", json!({ "Members": ["/tasks/1"] })),
        ("/tasks/1", json!({ "Name": name, "JobState": job_state })),
    ] {
        fake.state().documents.insert(path.to_owned(), document);
    }
}

fn wanting(fake: &Fake, desired: &Value, line: &str) -> Result<Answer, CommandError> {
    ask_as(&Access { desired: Some(desired.to_string()), ..access(fake) }, line)
}

#[test]
fn desired_values_are_staged_in_their_types_and_drift_until_the_boot() {
    let fake = with_bios(Fake::good());
    let desired = json!({ "bootmode": "UEFI", "Delay": "10", "Turbo": "true" });
    let staged = "Delay: 5 -> 10 at the next boot\nBootMode: Legacy -> UEFI at the next boot";
    assert_eq!(wanting(&fake, &desired, "bios apply"), success(staged));
    assert_eq!(wanting(&fake, &desired, "bios apply"), success(staged));
    assert_eq!(fake.state().got, [format!(r#"PATCH {PENDING} {{"Attributes":{{"BootMode":"Uefi","Delay":10}}}}"#)]);
    let shown = "BootMode: Legacy (pending: Uefi) (desired: UEFI)\nTurbo: true (as desired)";
    assert_eq!(wanting(&fake, &desired, "bios show boot,turbo"), success(shown));
    let (warnings, code) = wanting(&fake, &desired, "bios drift").expect("a verdict");
    assert!(code == 1 && warnings.contains("warning: Delay is 5, not 10 (pending until a reboot)\n"), "{warnings}");
    fake.state().edit(BIOS, "/Attributes/Delay", 10.into());
    fake.state().edit(BIOS, "/Attributes/BootMode", "Uefi".into());
    assert_eq!(wanting(&fake, &desired, "bios drift"), success("ok"));
}

#[test]
fn an_undesired_pending_value_is_reverted() {
    let fake = with_bios(Fake::good());
    fake.state().edit(PENDING, "/Attributes/Delay", 9.into());
    wanting(&fake, &json!({ "Delay": "5" }), "bios apply").expect("staged");
    assert_eq!(fake.state().documents[PENDING]["Attributes"]["Delay"], 5);
}

#[test]
fn one_wrong_value_changes_nothing() {
    let fake = with_bios(Fake::good());
    for (name, value, cause) in [
        ("BootMode", "Efi", "BootMode cannot be Efi; valid values: Legacy, Uefi"),
        ("Delay", "61", "Delay must be at most 60, but is 61"),
        ("Delay", "soon", "Delay must be an integer, not soon"),
        ("Owner", "long", "Owner must be at most 3 characters long, but is long"),
        ("Cores", "4", "Cores is read-only"),
        ("Colour", "red", "the BIOS has no setting Colour"),
        ("AdminPassword", "new", "the BIOS has no setting AdminPassword"),
    ] {
        let what = trouble(wanting(&fake, &json!({ "Turbo": "false", name: value }), "bios apply"));
        assert_eq!(what, format!("nothing was changed: {cause}"));
    }
    assert!(fake.state().got.is_empty());
    let ipmi = Access { method: crate::Protocol::Ipmi, ..access(&fake) };
    assert!(trouble(ask_as(&ipmi, "bios show")).contains("need Redfish"));
}

#[test]
fn identities_and_passwords_are_not_offered_to_other_machines() {
    let fake = with_bios(Fake::good());
    let shared = ask_as(&Access { prints_assignments: true, ..access(&fake) }, "bios show");
    assert_eq!(shared, success("BootMode=Legacy\nDelay=5\nPasswordStatus=Locked\nTurbo=true"));
    fake.state().documents.remove("/en");
    fake.state().edit(BIOS, "/Attributes", json!({ "Delay": 5, "SystemBiosVersion": "1.2" }));
    assert_eq!(ask_as(&Access { prints_assignments: true, ..access(&fake) }, "bios show"), success("Delay=5"));
    add_bios(&fake);
    let (shown, _) = ask(&fake, "bios show").expect("read");
    assert!(shown.contains("SerialNumber: S1") && !shown.contains("hush"), "{shown}");
}

#[test]
fn the_pending_resource_is_found_without_a_link() {
    for name in ["Settings", "Pending", "SD"] {
        let fake = with_bios(Fake::good());
        let mut state = fake.state();
        state.edit(BIOS, "/@Redfish.Settings", Value::Null);
        state.documents.remove(PENDING);
        state.documents.insert(format!("{BIOS}/{name}"), json!({ "Attributes": { "Delay": 7, "Cores": 8 } }));
        drop(state);
        assert_eq!(ask(&fake, "bios show delay,cores"), success("Cores: 8\nDelay: 5 (pending: 7)"));
    }
}

#[test]
fn cray_describes_each_setting_by_an_object() {
    let fake = with_bios(Fake::good());
    let setting = json!({ "current_value": "Auto", "AllowableValues": ["Auto", "Off"] });
    fake.state().edit(BIOS, "/Attributes", json!({ "SMT Control": setting }));
    assert_eq!(wanting(&fake, &json!({ "SMT_Control": "auto" }), "bios drift"), success("ok"));
    assert!(trouble(wanting(&fake, &json!({ "SMT_Control": "On" }), "bios apply")).ends_with("Auto, Off"));
}

#[test]
fn an_apply_time_is_sent_where_supported_and_an_old_idrac_gets_a_job() {
    for (maker, takes_time, requests) in [("Dell Inc.", true, 1), ("Lenovo", false, 2), ("Dell Inc.", false, 3)] {
        let fake = with_bios(Fake::start(move |request, _| {
            status(400).filter(|_| !takes_time && request.text.contains("@Redfish.SettingsApplyTime"))
        }));
        fake.state().edit(SYSTEM, "/Manufacturer", maker.into());
        fake.state().edit(BIOS, "/@Redfish.Settings/SupportedApplyTimes", json!(["OnReset"]));
        wanting(&fake, &json!({ "Delay": "1" }), "bios apply").expect(maker);
        let got = fake.state().got.clone();
        assert!(got.len() == requests && got[0].contains(r#"{"ApplyTime":"OnReset"}"#), "{got:?}");
        assert_eq!(got.concat().contains("/Jobs {\"TargetSettingsURI\""), requests == 3);
    }
}

#[test]
fn a_link_in_lower_case_is_not_the_only_spelling_that_is_tried() {
    let linked = "/redfish/v1/systems/437xr1138r2/Bios/Settings/";
    let fake = with_bios(Fake::start(move |request, state| match request.method.as_str() {
        _ if request.path != linked => None,
        "GET" => Some(Reply(200, Vec::new(), state.documents[PENDING].to_string())),
        _ => status(405),
    }));
    fake.state().edit(BIOS, "/@Redfish.Settings/SettingsObject", json!({ "@odata.id": linked }));
    wanting(&fake, &json!({ "Delay": "1" }), "bios apply").expect("staged");
    assert_eq!(fake.state().documents[PENDING]["Attributes"]["Delay"], 1);
}

#[test]
fn a_value_that_the_bmc_drops_is_a_failure() {
    let fake = with_bios(Fake::start(|request, _| status(200).filter(|_| request.method == "PATCH")));
    assert!(trouble(wanting(&fake, &json!({ "Delay": "1" }), "bios apply")).ends_with("has not staged Delay"));
}

/// Returns the conformance and the activation that `bios compare` reports to a job.
fn compared(fake: &Fake, desired: &Value) -> (Conformance, Activation) {
    let access = Access { desired: Some(desired.to_string()), prints_values: true, ..access(fake) };
    let found = comparison_in(ask_as(&access, "bios compare"));
    (found.conformance, found.activation)
}

#[test]
fn a_reboot_is_needed_only_for_a_current_value_that_differs() {
    let fake = with_bios(Fake::good());
    let [five, nine] = ["5", "9"].map(|delay| json!({ "Delay": delay }));
    assert_eq!(compared(&fake, &five), (Conformance::Conforms, Activation::Unneeded));
    assert_eq!(compared(&fake, &nine), (Conformance::Differs, Activation::Reboot));
    fake.state().edit(PENDING, "/Attributes/Delay", 9.into());
    assert_eq!(compared(&fake, &nine), (Conformance::Pending, Activation::Reboot));
    assert_eq!(compared(&fake, &five), (Conformance::Differs, Activation::Unneeded));
    assert_eq!(wanting(&fake, &five, "bios drift"), Ok(("warning: Delay is 5, but 9 after a reboot\n".to_owned(), 1)));
    assert!(wanting(&fake, &json!({ "Delay": "61" }), "bios compare").is_err(), "this is known before a drain");
    assert!(fake.state().got.is_empty());
}

#[test]
fn both_spellings_are_accepted_and_the_shown_one_is_sent() {
    let values = |words: [&str; 2]| {
        json!([
            { "ValueName": "0", "ValueDisplayName": words[0] },
            { "ValueName": "1", "ValueDisplayName": words[1] },
        ])
    };
    let entries = json!([
        { "AttributeName": "Cache", "Value": values(["Off", "On"]) },
        { "AttributeName": "Ways", "Value": values(["1", "2"]) },
    ]);
    for (shown, name, typed, sent) in [
        ("Off", "Cache", "on", Some("On")),
        ("Off", "Cache", "1", Some("On")),
        ("0", "Cache", "On", Some("1")),
        ("Off", "Cache", "0", None),
        // The current value 1 fits both spellings, so the other settings decide.
        ("Off", "Ways", "2", Some("2")),
        ("0", "Ways", "2", None),
    ] {
        let fake = with_bios(Fake::good());
        fake.state().edit("/en", "/RegistryEntries/Attributes", entries.clone());
        fake.state().edit(BIOS, "/Attributes", json!({ "Cache": shown, "Ways": "1" }));
        let desired = json!({ name: typed });
        assert_eq!(wanting(&fake, &desired, "bios drift") == success("ok"), sent.is_none(), "{shown} {desired}");
        wanting(&fake, &desired, "bios apply").expect("valid");
        assert_eq!(fake.state().documents[PENDING]["Attributes"][name].as_str(), sent, "{shown} {desired}");
    }
}

#[test]
fn two_desired_values_for_one_setting_are_refused() {
    let fake = with_bios(Fake::good());
    assert!(trouble(wanting(&fake, &json!({ "Delay": "1", "delay": "2" }), "bios apply")).contains("two attributes"));
    assert!(fake.state().got.is_empty());
    assert!(wanting(&fake, &json!({ "Delay": "1", "delay": "1" }), "bios apply").is_ok());
}

#[test]
fn a_failed_verification_has_the_reason_and_is_final_once_nothing_is_pending() {
    let fake = with_bios(Fake::good());
    let verify = || wanting(&fake, &json!({ "Delay": "9" }), "bios verify").expect("a verdict");
    let mut messages =
        json!([{ "MessageId": "Base.1.0.Success" }, { "Message": "Too long.", "RelatedProperties": [] }]);
    for (property, reason, code) in [("Owner", "", 1), ("Delay", "; the BMC reports: Too long.", 2)] {
        messages[1]["RelatedProperties"] = json!([format!("#/Attributes/{property}")]);
        fake.state().edit(BIOS, "/@Redfish.Settings/Messages", messages.clone());
        assert_eq!(verify(), (format!("Delay is 5, not 9{reason}\n"), code));
    }
    fake.state().edit(PENDING, "/Attributes/Delay", 9.into());
    assert_eq!(verify().1, 1);
    fake.state().edit(BIOS, "/Attributes/Delay", 9.into());
    assert_eq!(verify().1, 0);
}

#[test]
fn an_idrac_gets_a_job_for_pending_values_unless_it_has_one() {
    for (job_state, gets_job) in [("Scheduled", false), ("Completed", true)] {
        let fake = with_bios(Fake::good());
        fake.state().edit(SYSTEM, "/Manufacturer", "Dell Inc.".into());
        fake.state().edit(PENDING, "/Attributes/Delay", 9.into());
        add_job(&fake, "Configure: BIOS.Setup.1-1", job_state);
        wanting(&fake, &json!({ "Delay": "9" }), "bios apply").expect("staged");
        assert_eq!(fake.state().got.concat().contains("TargetSettingsURI"), gets_job);
    }
}
