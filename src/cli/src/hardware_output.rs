//! Adds typed values to the JSON results of `sensors`, `inventory` and `firmware`.

mod inventory;

use std::borrow::Cow;

use collective_api::ActionResult;
use collective_api::operation::output::{
    BIOS_SETTINGS_ACTION, Entry, FIRMWARE_VERSIONS_ACTION, INVENTORY_ACTION, SENSORS_ACTION, entries, remove_values,
};
use collective_nodes::schema::bmc_network;
use collective_types::bmc::network::NetworkReport;
use collective_types::bmc::output::{BiosSetting, FirmwareImage, Sensor};
use serde::Serialize;

use self::inventory::Inventory;

/// The result of an action as `-o json` prints it.
#[derive(Serialize)]
pub(crate) struct TypedResult<'a> {
    #[serde(flatten)]
    result: Cow<'a, ActionResult>,
    #[serde(flatten)]
    report: Option<Report<'a>>,
}

#[derive(Serialize)]
struct Report<'a> {
    #[serde(flatten)]
    values: Values<'a>,
    /// The resources that the BMC did not return.
    not_read: Vec<&'a str>,
}

#[derive(Serialize)]
#[serde(rename_all = "lowercase")]
enum Values<'a> {
    Sensors(Vec<Sensor>),
    Inventory(Box<Inventory<'a>>),
    Firmware(Vec<FirmwareImage>),
    Bios(Vec<BiosSetting>),
    Network(Option<NetworkReport>),
}

impl<'a> TypedResult<'a> {
    /// Separates the values from the output of an action, if it has a known format.
    pub(crate) fn new(action: &str, result: &'a ActionResult) -> Self {
        let values = match action {
            SENSORS_ACTION => Values::Sensors(entries(result).filter_map(printed_sensor).collect()),
            INVENTORY_ACTION => Values::Inventory(Box::new(Inventory::of(result))),
            BIOS_SETTINGS_ACTION => Values::Bios(entries(result).filter_map(Entry::bios_setting).collect()),
            bmc_network::SHOW_ACTION => Values::Network(entries(result).find_map(Entry::network)),
            FIRMWARE_VERSIONS_ACTION => Values::Firmware(entries(result).filter_map(printed_image).collect()),
            _ => return Self { result: Cow::Borrowed(result), report: None },
        };
        let not_read = entries(result).filter_map(Entry::unread).collect();
        let mut plain = result.clone();
        remove_values(&mut plain);
        Self { result: Cow::Owned(plain), report: Some(Report { values, not_read }) }
    }
}

/// Returns a sensor without the fields that only serve tables and Confluent's formats.
fn printed_sensor(entry: Entry<'_>) -> Option<Sensor> {
    Some(Sensor { crossed: Vec::new(), protocol: None, cell: String::new(), ..entry.sensor()? })
}

fn printed_image(entry: Entry<'_>) -> Option<FirmwareImage> {
    Some(FirmwareImage { protocol: None, ..entry.firmware()? })
}

#[cfg(test)]
mod tests {
    use collective_types::name::NodeName;
    use serde_json::{Value, json};

    use super::*;

    fn result(lines: &[&str]) -> ActionResult {
        let output = lines.iter().map(|&line| line.to_owned()).collect();
        ActionResult { status: Some(0), output, ..ActionResult::new(NodeName::new("n1").expect("a name"), None) }
    }

    fn typed(action: &str, lines: &[&str]) -> Value {
        json!(TypedResult::new(action, &result(lines)))
    }

    #[test]
    fn a_sensor_has_a_number_a_unit_and_a_state() {
        for (line, expected) in [
            ("Inlet: 21 degrees C", json!(["Inlet", 21, "degrees C", "ok", null])),
            ("N12V: -12.06 V (warning)", json!(["N12V", -12.06, "V", "warning", null])),
            ("PSU: 2: 0 W, input lost, failed (critical)", json!(["PSU: 2", 0, "W", "critical", "input lost, failed"])),
            ("Count (2): 7", json!(["Count (2)", 7, null, "ok", null])),
            ("PSU 1: present, failed (critical)", json!(["PSU 1", null, null, "critical", "present, failed"])),
            ("Fan (bay 3) (warning)", json!(["Fan (bay 3)", null, null, "warning", null])),
            ("CPU: 1 (critical)", json!(["CPU", 1, null, "critical", null])),
            ("PG: ok", json!(["PG", null, null, "ok", null])),
            ("DIMM: no reading", json!(["DIMM", null, null, "unavailable", null])),
            ("Fan 7: absent", json!(["Fan 7", null, null, "absent", null])),
            ("GPU: off", json!(["GPU", null, null, "off", null])),
            ("Fan 8: not in use", json!(["Fan 8", null, null, "unused", null])),
            ("Pump: NaN", json!(["Pump", null, null, null, "NaN"])),
        ] {
            let sensor = &typed("sensors", &[line])["sensors"][0];
            assert_eq!(json!(["name", "value", "unit", "state", "detail"].map(|key| &sensor[key])), expected);
        }
    }

    #[test]
    fn inventory_output_is_parsed_and_unknown_fields_are_preserved() {
        let lines = [
            "model: R760: 2U",
            "serial: 0012",
            "serial: second",
            "processors: 2 x Z80, rev. B, 1 x 6502, 3",
            "accelerators: some",
            "memory: 1.5 GiB",
            "mac: 52:54:00:00:00:01",
            "mac: 52:54:00:00:00:02",
            "colour: blue",
        ];
        let expected = json!({
            "manufacturer": null, "model": "R760: 2U", "part_number": null, "serial": "0012", "uuid": null,
            "bmc": null, "bios": null, "memory_gib": 1.5, "accelerators": [],
            "processors": [
                {"count": 2, "model": "Z80, rev. B"},
                {"count": 1, "model": "6502"},
                {"count": 3, "model": null}
            ],
            "macs": ["52:54:00:00:00:01", "52:54:00:00:00:02"],
            "other": [
                {"name": "serial", "value": "second"},
                {"name": "accelerators", "value": "some"},
                {"name": "colour", "value": "blue"},
            ],
        });
        assert_eq!(typed("inventory", &lines)["inventory"], expected);
    }

    #[test]
    fn a_firmware_version_is_text_without_its_state() {
        let lines = ["BIOS: 2.10", "BMC: 4.1(3d) (backup)", "NIC - 52:54:00:00:00:01: U46 (02/2024) (pending)"];
        let expected = json!([
            {"component": "BIOS", "version": "2.10", "state": "active"},
            {"component": "BMC", "version": "4.1(3d)", "state": "backup"},
            {"component": "NIC - 52:54:00:00:00:01", "version": "U46 (02/2024)", "state": "pending"},
        ]);
        assert_eq!(typed("firmware-versions", &lines)["firmware"], expected);
    }

    #[test]
    fn a_structured_value_overrides_its_text_line_and_is_stripped_from_the_output() {
        let value = r#"{"name":"not read: 12 V","value":11.4,"unit":"V","state":"ok","detail":null,"cell":"11.4"}"#;
        let lines = ["not read: 12 V: 11.4 V", &format!("\u{1e}{value}"), "Fan: 7 RPM", "\u{1e}{********", "warning"];
        let found = json!(TypedResult::new("sensors", &ActionResult { stderr: vec![4], ..result(&lines) }));
        let sensors = json!([
            {"name": "not read: 12 V", "value": 11.4, "unit": "V", "state": "ok", "detail": null},
            {"name": "Fan", "value": 7, "unit": "RPM", "state": "ok", "detail": null},
        ]);
        assert_eq!((&found["sensors"], &found["not_read"]), (&sensors, &json!([])));
        assert_eq!((&found["output"], &found["stderr"]), (&json!([lines[0], lines[2], lines[4]]), &json!([2])));
    }

    #[test]
    fn errors_and_foreign_lines_yield_no_values_and_the_other_keys_stay() {
        let lines = ["", "no sensors", "Inlet | 21 | ok", "not read: Chassis/1 (HTTP: 500)", "error: 5 retries"];
        let result = ActionResult { stderr: vec![4], ..result(&lines) };
        for (action, key) in [("sensors", "sensors"), ("firmware-versions", "firmware")] {
            let mut expected = json!(result);
            expected[key] = json!([]);
            expected["not_read"] = json!(["Chassis/1 (HTTP: 500)"]);
            assert_eq!(json!(TypedResult::new(action, &result)), expected);
        }
        assert_eq!(json!(TypedResult::new("inventory", &result))["inventory"]["other"], json!([]));
        assert_eq!(json!(TypedResult::new("power", &result)), json!(result));
    }
}
