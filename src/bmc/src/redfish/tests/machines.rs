//! Tests of sensors, health, logs and inventory with resource trees laid out like those of real BMCs.

use serde_json::{Value, json};

use super::fake::{Fake, SYSTEM};
use super::{access, ask, ask_as, success};
use crate::{Access, Answer, CommandError};

pub(super) const OWN: &str = "Systems/437XR1138R2";

pub(super) fn link(path: &str) -> Value {
    json!({ "@odata.id": format!("/redfish/v1/{path}") })
}

pub(super) fn list(paths: &[&str]) -> Value {
    json!({ "Members": paths.iter().map(|path| link(path)).collect::<Vec<_>>() })
}

pub(super) fn status(state: &str, health: &str) -> Value {
    json!({ "State": state, "Health": health })
}

pub(super) fn put(fake: &Fake, path: &str, document: Value) {
    fake.state().documents.insert(format!("/redfish/v1/{path}"), document);
}

/// Adds a list with its members.
pub(super) fn put_all(fake: &Fake, path: &str, members: impl IntoIterator<Item = Value>) -> Value {
    let mut links = Vec::new();
    for (at, member) in members.into_iter().enumerate() {
        put(fake, &format!("{path}/{at}"), member);
        links.push(link(&format!("{path}/{at}")));
    }
    put(fake, path, json!({ "Members": links }));
    link(path)
}

pub(super) fn set(fake: &Fake, place: &str, value: Value) {
    fake.state().edit(SYSTEM, place, value);
}

/// Returns a machine that is powered on and healthy.
pub(super) fn well() -> Fake {
    let fake = Fake::good();
    set(&fake, "/PowerState", "On".into());
    put(&fake, "Chassis/1U/Thermal", json!({ "Temperatures": [{ "Name": "Air", "ReadingCelsius": 20 }] }));
    put(&fake, "Chassis/1U/Power", json!({}));
    fake
}

pub(super) fn verdict(text: &str, code: u8) -> Result<Answer, CommandError> {
    Ok((format!("{text}\n"), code))
}

/// Adds a chassis with one temperature sensor of the same name.
fn add_chassis_with_sensor(fake: &Fake, id: &str, mut chassis: Value) {
    put(fake, &format!("{id}/Thermal"), json!({ "Temperatures": [{ "Name": id, "ReadingCelsius": 30 }] }));
    chassis["Thermal"] = link(&format!("{id}/Thermal"));
    put(fake, &format!("Chassis/{id}"), chassis);
}

#[test]
fn a_node_owns_only_the_chassis_that_link_to_it() {
    let fake = well();
    put(&fake, "Systems", list(&["Systems/Left", "Systems/Right"]));
    put(&fake, "Systems/Left", json!({ "Links": { "Chassis": [link("Chassis/Gone")] } }));
    put(&fake, "Systems/Right", json!({}));
    add_chassis_with_sensor(&fake, "Tray", json!({ "Links": { "ComputerSystems": [link("Systems/Left/")] } }));
    add_chassis_with_sensor(
        &fake,
        "Riser",
        json!({ "ChassisType": "Card", "Links": { "ContainedBy": link("Chassis/Tray") } }),
    );
    add_chassis_with_sensor(&fake, "Right", json!({}));
    add_chassis_with_sensor(&fake, "Stray", json!({ "ChassisType": "Card" }));
    add_chassis_with_sensor(&fake, "Box", json!({ "ChassisType": "Enclosure" }));
    put(&fake, "Chassis", list(&["Chassis/Box", "Chassis/Stray", "Chassis/Right", "Chassis/Riser", "Chassis/Tray"]));
    for (system, names) in
        [("Left", &["Tray", "Riser", "Box", "Stray (Stray)"][..]), ("Right", &["Right", "Box", "Stray (Stray)"])]
    {
        let lines: Vec<_> = names.iter().map(|name| format!("{name}: 30 degrees C")).collect();
        let access = Access { system: Some(system.to_owned()), ..access(&fake) };
        assert_eq!(ask_as(&access, "sensors"), success(&lines.join("\n")));
    }
}

#[test]
fn a_failed_supply_shows_its_bay_and_unpowered_parts_are_not_failures() {
    let fake = well();
    let supply = |bay: u8, status: Value| {
        json!({ "Name": "Supply", "PowerOutputWatts": 5, "LastPowerOutputWatts": 9, "Status": status,
            "Oem": { "Hpe": { "BayNumber": bay } } })
    };
    let power = json!({
        "Voltages": [
            { "Name": "", "ReadingVolts": 0 },
            { "Name": "Power good", "Status": status("Enabled", "OK") },
            { "Name": "Core", "ReadingVolts": 0, "Status": status("UnavailableOffline", "Critical") },
        ],
        "PowerControl": [{ "MemberId": "0", "PowerConsumedWatts": 80, "Status": status("Disabled", "Critical") }],
        "PowerSupplies": [supply(1, status("Absent", "Warning")), supply(2, status("UnavailableOffline", "Critical"))],
    });
    put(&fake, "Chassis/1U/Power", power);
    let failed = "Supply (bay 2): 5 W (critical)";
    let lines = format!("Air: 20 degrees C\nPower good: ok\nCore: off\nPower consumption: 80 W\n{failed}");
    assert_eq!(ask(&fake, "sensors"), success(&lines));
    assert_eq!(ask(&fake, "health"), verdict(&format!("critical: {failed}"), 2));
}

#[test]
fn newer_documents_have_supplies_fans_and_leaks_and_correct_the_older_ones() {
    let fake = well();
    let cable = json!({ "Name": "Cable", "Status": status("Enabled", "Critical") });
    put(&fake, "Chassis/1U/Thermal", json!({ "Temperatures": [cable] }));
    put(&fake, "S", list(&["S/temp_cable", "S/unasked"]));
    put(&fake, "S/temp_cable", json!({ "Name": "Cable", "Status": status("Absent", "Critical") }));
    let fans = put_all(&fake, "F", [json!({ "Name": "Fan", "SpeedPercent": { "Reading": 40 } })]);
    let detectors = put_all(&fake, "D", [json!({ "Name": "Tray", "DetectorState": "Critical" })]);
    put(&fake, "L", json!({ "LeakDetectors": detectors }));
    put(&fake, "T", json!({ "Fans": fans, "LeakDetection": link("L") }));
    put(&fake, "M", json!({ "OutputPowerWatts": { "Reading": 70 } }));
    let supplies = put_all(&fake, "U", [json!({ "Name": "PSU", "Metrics": link("M") })]);
    put(&fake, "P", json!({ "PowerSupplies": supplies }));
    for (place, path) in [("/Sensors", "S"), ("/ThermalSubsystem", "T"), ("/PowerSubsystem", "P")] {
        fake.state().edit("/redfish/v1/Chassis/1U", place, link(path));
    }
    assert_eq!(ask(&fake, "sensors"), success("Fan: 40 %\nTray: leak (critical)\nPSU: 70 W"));
}

#[test]
fn sensors_named_after_their_component_are_all_shown_and_fill_missing_readings() {
    let fake = well();
    let listed = [json!({ "Name": "Rail Voltage Input", "ReadingVolts": 0 })];
    let total = [json!({ "Name": "Rail", "PowerConsumedWatts": 96 })];
    put(&fake, "Chassis/1U/Power", json!({ "Voltages": listed, "PowerControl": total }));
    let sensor = |id, reading, unit| json!({ "Id": id, "Name": "Rail", "Reading": reading, "ReadingUnits": unit });
    let sensors = put_all(&fake, "S", [sensor("InputVoltage", 48, "V"), sensor("Current", 2, "A")]);
    fake.state().edit("/redfish/v1/Chassis/1U", "/Sensors", sensors);
    let (text, _) = ask(&fake, "sensors").expect("an answer");
    let readings: Vec<_> = text.lines().filter_map(|line| Some(line.split_once(": ")?.1)).collect();
    assert_eq!(readings, ["20 degrees C", "48 V", "96 W", "2 A"], "{text}");
}

#[test]
fn accelerators_are_found_among_the_cards_too() {
    let fake = well();
    put(&fake, "Cards", list(&["Cards/NIC1", "Cards/GPU1"]));
    put(&fake, "Cards/GPU1", json!({ "Model": "Fast" }));
    fake.state().edit("/redfish/v1/Chassis/1U", "/PCIeDevices", link("Cards"));
    let (text, _) = ask(&fake, "inventory").expect("an answer");
    assert!(text.contains("\naccelerators: 1 x Fast\n"), "{text}");
}

#[test]
fn a_failed_disk_counts_although_the_system_reports_ok() {
    let fake = well();
    let place = json!({ "PartLocation": { "LocationType": "Bay", "LocationOrdinalValue": 4 } });
    put(&fake, "d", json!({ "Name": "SSD", "FailurePredicted": true, "PhysicalLocation": place }));
    put(&fake, "e", json!({ "Name": "Slot", "FailurePredicted": true, "Status": status("Disabled", "OK") }));
    set(&fake, "/Storage", put_all(&fake, "St", [json!({ "Drives": [link("d"), link("e")] })]));
    assert_eq!(ask(&fake, "health"), verdict("warning: SSD (bay 4): failure predicted (warning)", 1));
}

#[test]
fn a_bad_rollup_is_reported_with_its_closest_cause() {
    let fake = well();
    set(&fake, "/Status", status("Enabled", "Critical"));
    assert_eq!(ask(&fake, "health"), verdict("critical: System (critical)", 2));
    let groups = json!({ "Memory": { "Status": { "Health": "Critical" } }, "Fans": { "Status": { "Health": "OK" } } });
    set(&fake, "/Oem", json!({ "Hpe": { "AggregateHealthStatus": groups } }));
    assert_eq!(ask(&fake, "health"), verdict("critical: Memory (critical)", 2));
    let module = json!({ "Name": "Module", "DeviceLocator": "B2", "Status": status("Disabled", "Critical") });
    set(&fake, "/Memory", put_all(&fake, "Mem", [module]));
    set(&fake, "/Status/Conditions", json!([{ "Message": "Too damp", "Severity": "Warning" }]));
    assert_eq!(ask(&fake, "health"), verdict("critical: B2 (critical), System: Too damp (warning)", 2));
}

/// Gives the machine logs with that many entries; one without a number has no list of them.
pub(super) fn with_logs(logs: &[(&str, Option<usize>)]) -> Fake {
    let fake = well();
    let paths: Vec<_> = logs.iter().map(|(name, _)| format!("Logs/{name}")).collect();
    put(&fake, &format!("{OWN}/LogServices"), list(&paths.iter().map(String::as_str).collect::<Vec<_>>()));
    for (path, (name, count)) in paths.iter().zip(logs) {
        let entry = json!({ "Created": "2026-01-01T00:00:00Z", "Message": format!("In {name}") });
        let entries = count.map(|count| put_all(&fake, &format!("{path}/Entries"), vec![entry; count]));
        put(&fake, path, json!({ "Entries": entries }));
    }
    fake
}

#[test]
fn the_log_with_the_events_is_shown_and_the_same_is_cleared() {
    for (logs, best, has_event) in [
        (&[("AuditLog", Some(1)), ("SEL", None), ("PlatformLog", Some(1))][..], "PlatformLog", true),
        (&[("SEL", Some(0)), ("EventLog", Some(1))], "EventLog", true),
        (&[("EventLog", Some(1)), ("SEL", Some(1))], "SEL", true),
        (&[("Event", Some(1)), ("IML", Some(0))], "IML", false),
        (&[("Sel", Some(0)), ("Lclog", Some(1))], "Sel", false),
        (&[("Journal", Some(1)), ("Hardware", Some(1))], "Hardware", true),
    ] {
        let fake = with_logs(logs);
        let line = if has_event { format!("2026-01-01T00:00:00Z In {best}\n") } else { String::new() };
        assert_eq!(ask(&fake, "events"), Ok((line, 0)), "{logs:?}");
        assert_eq!(ask(&fake, "events clear"), success("cleared"));
        assert_eq!(fake.state().got, [format!("POST /redfish/v1/Logs/{best}/Actions/LogService.ClearLog {{}}")]);
    }
}

#[test]
fn events_are_deduplicated_sorted_and_attributed_to_their_system() {
    let fake = with_logs(&[("SEL", Some(0))]);
    put(&fake, "Systems", list(&[OWN, "Systems/Other"]));
    let entry = |id: &str, origin: &str| {
        json!({ "@odata.id": format!("/e/{id}"), "Id": id, "Created": "2026-01-01T00:00:00Z",
        "Message": format!("No. {id}"),
            "Links": { "OriginOfCondition": link(origin) } })
    };
    let page = json!({ "Members": [entry("10", "Chassis/Other/Sensors/1"), entry("9", OWN)], "Members@odata.count": 3,
        "Members@odata.nextLink": "/redfish/v1/again" });
    put(&fake, "Logs/SEL/Entries", page.clone());
    put(&fake, "again", page);
    let access = Access { system: Some("437XR1138R2".to_owned()), ..access(&fake) };
    let lines =
        "2026-01-01T00:00:00Z No. 9\n2026-01-01T00:00:00Z [Other] No. 10\nnot read: the rest of Logs/SEL/Entries";
    assert_eq!(ask_as(&access, "events"), success(lines));
}

#[test]
fn the_inventory_combines_the_chassis_label_and_the_components() {
    let fake = well();
    let chip = |kind: &str, model: &str| json!({ "ProcessorType": kind, "Model": model });
    let cards =
        [json!({ "Id": "ToManager", "MACAddress": "02:00:00:00:00:01" }), json!({ "MACAddress": "0200000000AB" })];
    let system = json!({
        "Manufacturer": "Dell Inc.", "SerialNumber": "BOARD1", "SKU": "TAG1",
        "ProcessorSummary": { "Count": 3, "Model": "Fast" },
        "Processors": put_all(&fake, "Cpu", [chip("GPU", "Fast"), chip("CPU", "Z80"), chip("GPU", "Fast")]),
        "MemorySummary": { "TotalSystemMemoryGiB": 59.604_645 },
        "EthernetInterfaces": put_all(&fake, "Nic", cards),
    });
    put(&fake, OWN, system);
    fake.state().edit("/redfish/v1/Chassis/1U", "/Model", "Box 1".into());
    put(&fake, "Chassis", list(&["Chassis/1U"]));
    put(&fake, "Managers/Small", json!({}));
    put(&fake, "Managers", list(&["Managers/Small", "Managers/BMC"]));
    let lines = "manufacturer: Dell Inc.\nmodel: Box 1\nserial: TAG1\nbmc: 2.34\nprocessors: 1 x Z80\n\
                 accelerators: 2 x Fast\nmemory: 64 GiB\nmac: 02:00:00:00:00:ab";
    assert_eq!(ask(&fake, "inventory"), success(lines));
}

#[test]
fn boot_devices_leds_and_resets_use_the_values_that_the_bmc_supports() {
    let sent = |fake: &Fake, line: &str| {
        ask(fake, line).expect(line);
        fake.state().got.pop().expect("a change")
    };
    for (maker, known, name) in [
        ("Acme", json!(["Cd", "UsbCd"]), "Cd"),
        ("Supermicro", json!(["Cd", "UsbCd"]), "UsbCd"),
        ("Supermicro", json!(["UsbCd", "CD/DVD"]), "CD/DVD"),
    ] {
        let fake = well();
        set(&fake, "/Manufacturer", maker.into());
        set(&fake, "/Boot/BootSourceOverrideTarget@Redfish.AllowableValues", known);
        assert!(sent(&fake, "bootdev cd").contains(&format!("\"{name}\"")), "{name}");
        assert_eq!(ask(&fake, "bootdev"), success("cd"));
    }
    let fake = well();
    assert!(sent(&fake, "identify on").contains("Lit"));
    set(&fake, "/Manufacturer", "Dell Inc.".into());
    assert!(sent(&fake, "identify on").contains("Blinking"));
    let kinds = "/Actions/#ComputerSystem.Reset/ResetType@Redfish.AllowableValues";
    set(&fake, kinds, json!(["On", "Off"]));
    ask(&fake, "power shutdown").expect_err("this Off may cut the power");
    set(&fake, kinds, json!(["On", "Off", "ForceOff"]));
    assert!(sent(&fake, "power shutdown").contains("\"Off\""));
}

#[test]
fn the_bmc_of_an_enclosure_has_sensors_but_no_power_control() {
    let fake = well();
    fake.state().documents.remove("/redfish/v1/Systems");
    put(&fake, "", json!({ "Chassis": link("Chassis") }));
    put(&fake, "Chassis", list(&["Chassis/1U"]));
    assert!(super::trouble(ask(&fake, "power")).starts_with("the BMC has no system"));
    assert_eq!(ask(&fake, "sensors"), success("Air: 20 degrees C"));
}

#[test]
fn the_inventory_uses_the_only_card_chassis_instead_of_the_bmc_chassis() {
    let fake = Fake::good();
    let link = |path: &str| json!({ "@odata.id": path });
    let mut state = fake.state();
    state.edit(SYSTEM, "/Model", Value::Null);
    state.edit("/redfish/v1/Chassis/1U", "/ChassisType", "Component".into());
    state.edit("/redfish/v1/Chassis/1U", "/Model", "Mezzanine".into());
    state.edit("/redfish/v1/Managers/BMC", "/Links", json!({ "ManagerInChassis": link("/redfish/v1/Chassis/1U") }));
    let card = json!({ "ChassisType": "Card", "Model": "DPU", "Links": { "ComputerSystems": [link(SYSTEM)] } });
    state.documents.insert("/card".to_owned(), card);
    let all = json!({ "Members": [link("/redfish/v1/Chassis/1U"), link("/card")] });
    state.documents.insert("/redfish/v1/Chassis".to_owned(), all);
    drop(state);
    assert_eq!(ask(&fake, "inventory model"), success("model: DPU"));
}
