//! Tests of logs with repeated, copied or hidden entries.

use serde_json::json;

use super::machines::{OWN, link, list, put, put_all, set, well, with_logs};
use super::{access, ask, ask_as, success, trouble};
use crate::Access;

#[test]
fn a_repeated_event_is_listed_at_its_last_occurrence() {
    let fake = with_logs(&[("IML", Some(0))]);
    let again = json!({ "Hpe": { "Count": 2, "Updated": "2026-03-01T00:00:00Z" } });
    let entries = [
        json!({ "Id": "1", "Created": "2026-01-01T00:00:00Z", "Message": "Back", "Oem": again }),
        json!({
            "Id": "2",
            "Created": "2026-02-01T00:00:00Z",
            "Message": "Gone",
            "Oem": { "Hpe": { "Repaired": true } },
        }),
    ];
    put_all(&fake, "Logs/IML/Entries", entries);
    let lines = "2026-02-01T00:00:00Z Gone (repaired)\n2026-03-01T00:00:00Z Back (2 times, first 2026-01-01T00:00:00Z)";
    assert_eq!(ask(&fake, "events"), success(lines));
}

#[test]
fn an_entry_without_a_message_uses_the_sensor_of_its_copy() {
    let fake = with_logs(&[("SEL", Some(0)), ("EventLog", Some(0))]);
    let mut entry = json!({ "Id": "7", "Created": "2026-01-01T00:00:00Z", "Message": "Acme.0.1" });
    put(&fake, "Logs/EventLog/Entries", json!({ "Members": [entry] }));
    (entry["SensorType"], entry["EntryCode"]) = ("Fan".into(), "Assert".into());
    put(&fake, "Logs/SEL/Entries", json!({ "Members": [entry] }));
    assert_eq!(ask(&fake, "events"), success("2026-01-01T00:00:00Z Fan: asserted"));
}

#[test]
fn clearing_twice_preserves_the_internal_log_of_the_bmc() {
    let fake = well();
    let logs = ["Managers/BMC/Logs/SEL", "Managers/BMC/Logs/EventLog"];
    put(&fake, &format!("{OWN}/LogServices"), list(&logs));
    for (count, log) in logs.into_iter().enumerate() {
        let entries = put_all(&fake, &format!("{log}/Entries"), vec![json!({ "Message": "Login" }); count]);
        put(&fake, log, json!({ "Entries": entries, "LogEntryType": "SEL" }));
    }
    assert_eq!(ask(&fake, "events"), success("not read: Managers/BMC/Logs/EventLog"));
    assert_eq!(ask(&fake, "events clear"), success("cleared"));
    assert_eq!(fake.state().got, ["POST /redfish/v1/Managers/BMC/Logs/SEL/Actions/LogService.ClearLog {}"]);
    // A SEL that is never used does not say what it is for.
    fake.state().edit("/redfish/v1/Managers/BMC/Logs/SEL", "/LogEntryType", json!(null));
    assert_eq!(ask(&fake, "events"), success("no-time Login"));
}

#[test]
fn a_log_is_found_at_the_chassis_and_one_that_is_not_there_is_reported() {
    let fake = with_logs(&[("SEL", Some(1))]);
    set(&fake, "/LogServices", json!(null));
    fake.state().edit("/redfish/v1/Chassis/1U", "/LogServices", link(&format!("{OWN}/LogServices")));
    assert_eq!(ask(&fake, "events"), success("2026-01-01T00:00:00Z In SEL"));
    fake.state().documents.remove("/redfish/v1/Logs/SEL");
    assert_eq!(trouble(ask(&fake, "events clear")), "no event log was found; not read: Logs/SEL");
}

#[test]
fn a_sel_that_is_part_of_another_log_is_merged_with_it() {
    let fake = with_logs(&[("SEL", Some(0)), ("EventLog", Some(0))]);
    let entry =
        |id: u8| json!({ "Id": id.to_string(), "Created": "2026-01-01T00:00:00Z", "Message": format!("No. {id}") });
    put(&fake, "Logs/SEL/Entries", json!({ "Members": [entry(1), entry(3)] }));
    put(&fake, "Logs/EventLog/Entries", json!({ "Members": [entry(1), entry(2)] }));
    assert_eq!(ask(&fake, "events"), success(&[1, 2, 3].map(|id| format!("2026-01-01T00:00:00Z No. {id}")).join("\n")));
}

#[test]
fn clearing_a_shared_log_names_the_other_systems() {
    let fake = well();
    put(&fake, "Systems", list(&[OWN, "Systems/Other"]));
    put(&fake, "Systems/Other", json!({ "Actions": { "#ComputerSystem.Reset": {} } }));
    put(&fake, &format!("{OWN}/LogServices"), list(&["Managers/BMC/EventLog"]));
    put(&fake, "Managers/BMC/EventLog", json!({ "Entries": put_all(&fake, "Entries", []) }));
    let access = Access { system: Some("437XR1138R2".to_owned()), ..access(&fake) };
    assert_eq!(ask_as(&access, "events clear"), success("cleared\nthe log is shared, so it is also cleared for Other"));
}
