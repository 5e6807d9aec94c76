//! Tests of faults and components that the usual resources do not show.

use std::time::Duration;

use serde_json::{Value, json};

use super::fake::Fake;
use super::machines::{link, put, put_all, set, status, verdict, well};
use super::{TIMEOUTS, access, ask, ask_as, success, trouble};
use crate::{Access, Timeouts};

fn in_chassis(fake: &Fake, place: &str, value: Value) {
    fake.state().edit("/redfish/v1/Chassis/1U", place, value);
}

fn hurried(fake: &Fake) -> Access {
    Access { timeouts: Timeouts { extras: Duration::ZERO, ..TIMEOUTS }, ..access(fake) }
}

fn broken(name: &str) -> Value {
    json!({ "Id": "7", "Name": name, "Status": status("Enabled", "Critical") })
}

#[test]
fn health_uses_disk_and_memory_rollups_only_with_a_short_timeout() {
    let fake = well();
    let fine = json!({ "Health": "OK", "HealthRollup": "OK" });
    let mut module = broken("A1");
    module["Oem"] = json!({ "Hpe": { "DIMMStatus": "GoodInUse" } });
    set(&fake, "/MemorySummary/Status", fine.clone());
    set(&fake, "/Memory", put_all(&fake, "Mem", [module]));
    put(&fake, "d", broken("SSD"));
    set(&fake, "/Storage", put_all(&fake, "St", [json!({ "Status": fine, "Drives": [link("d")] })]));
    assert_eq!(ask(&fake, "health"), verdict("critical: A1 (critical), SSD (critical)", 2));
    assert_eq!(ask_as(&hurried(&fake), "health"), success("ok"));
}

#[test]
fn extra_sensors_in_the_sensors_collection_are_read_or_reported_as_not_read() {
    let fake = well();
    let sensor = |name: &str, unit: &str| json!({ "Name": name, "Reading": 2, "ReadingUnits": unit });
    put(&fake, "Chassis/1U/Power", json!({ "Voltages": [{ "Name": "Feed Voltage Input", "ReadingVolts": 2 }] }));
    let sensors = [sensor("Air", "Cel"), sensor("Feed", "V"), sensor("Feed", "A")];
    in_chassis(&fake, "/Sensors", put_all(&fake, "S", sensors));
    let listed = "Air: 20 degrees C\nFeed Voltage Input: 2 V";
    assert_eq!(ask(&fake, "sensors"), success(&format!("{listed}\nFeed: 2 A")));
    assert_eq!(ask_as(&hurried(&fake), "sensors"), success(&format!("{listed}\nnot read: the rest of S")));
}

#[test]
fn a_supply_without_input_has_failed_but_not_one_without_a_meter() {
    let fake = well();
    let lost = || verdict("critical: B: input lost (critical)", 2);
    for (first, second, answer) in [
        (230, json!({ "Name": "B", "LineInputVoltage": 0 }), lost()),
        (0, json!({ "Name": "B", "LineInputStatus": "LossOfInput" }), lost()),
        (0, json!({ "Name": "B", "LineInputVoltage": 0 }), success("ok")),
        (230, json!({ "Name": "B", "LineInputVoltage": 0, "Status": { "State": "Absent" } }), success("ok")),
    ] {
        put(
            &fake,
            "Chassis/1U/Power",
            json!({ "PowerSupplies": [{ "Name": "A", "LineInputVoltage": first }, second] }),
        );
        assert_eq!(ask(&fake, "health"), answer);
    }
}

#[test]
fn a_bad_rollup_without_a_cause_triggers_a_search_for_one() {
    for (place, name) in [("/NetworkAdapters", "X (7)"), ("/PCIeDevices", "X (7)"), ("/Drives", "X"), ("/Sensors", "X")]
    {
        let fake = well();
        set(&fake, "/Status", status("Enabled", "Critical"));
        in_chassis(&fake, place, put_all(&fake, "List", [broken("X")]));
        assert_eq!(ask_as(&hurried(&fake), "health"), verdict(&format!("critical: {name} (critical)"), 2), "{place}");
    }
}

#[test]
fn an_empty_bay_marked_as_bad_is_only_a_hint() {
    let fake = well();
    put(&fake, "Chassis/1U/Thermal", json!({ "Fans": [{ "Name": "Fan 3", "Status": status("Absent", "Critical") }] }));
    assert_eq!(ask(&fake, "health"), success("ok; not read: sensors: none has a reading"));
    assert_eq!(ask(&fake, "sensors"), Ok(("not read: sensors: the BMC lists none\n".to_owned(), 1)));
    set(&fake, "/Status", status("Enabled", "Critical"));
    assert_eq!(ask(&fake, "health"), verdict("critical: System: perhaps because Fan 3 is absent (critical)", 2));
}

#[test]
fn an_open_cover_and_an_unhealthy_bmc_are_reported() {
    let fake = well();
    in_chassis(&fake, "/PhysicalSecurity", json!({ "IntrusionSensor": "HardwareIntrusion" }));
    fake.state().edit("/redfish/v1/Managers/BMC", "/Status", status("Enabled", "Critical"));
    let line = "critical: Controller BMC (critical), Chassis 1U: intrusion detected (warning)";
    assert_eq!(ask(&fake, "health"), verdict(line, 2));
}

#[test]
fn zero_from_an_unpowered_temperature_sensor_is_ignored() {
    let fake = well();
    let cold =
        json!([{ "Name": "A", "ReadingCelsius": 0 }, { "Name": "B", "ReadingCelsius": 0, "Oem": { "Hpe": {} } }]);
    put(&fake, "Chassis/1U/Thermal", json!({ "Temperatures": cold }));
    assert_eq!(ask(&fake, "sensors"), success("A: 0 degrees C\nB: no reading"));
}

#[test]
fn the_inventory_includes_mac_addresses_of_enabled_network_device_functions() {
    let fake = well();
    let functions = [("0a", true), ("0b", true), ("0c", false)].map(|(end, is_used)| {
        json!({
            "DeviceEnabled": is_used,
            "Ethernet": { "MACAddress": format!("02:00:00:00:00:{end}") },
        })
    });
    let card = json!({ "NetworkDeviceFunctions": put_all(&fake, "Fn", functions) });
    in_chassis(&fake, "/NetworkAdapters", put_all(&fake, "Cards", [card]));
    assert_eq!(ask(&fake, "inventory mac"), success("mac: 02:00:00:00:00:0a\nmac: 02:00:00:00:00:0b"));
}

#[test]
fn a_machine_with_only_a_boot_order_gets_no_change() {
    let fake = well();
    set(&fake, "/Boot", json!({ "BootOrder": ["0001"] }));
    assert_eq!(trouble(ask(&fake, "bootdev network")), "the BMC does not support setting the boot device of this node");
    assert_eq!(fake.state().got, Vec::<String>::new());
}
