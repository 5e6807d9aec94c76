//! Tests of which components belong to a node, and of values that only look like facts or readings.

use serde_json::{Value, json};

use super::fake::Fake;
use super::machines::{OWN, link, list, put, put_all, set, status, verdict, well, with_logs};
use super::{access, ask, ask_as, success};
use crate::Access;

fn in_chassis(fake: &Fake, place: &str, value: Value) {
    fake.state().edit("/redfish/v1/Chassis/1U", place, value);
}

fn with_neighbour(fake: &Fake) -> Access {
    put(fake, "Systems", list(&[OWN, "Systems/Other"]));
    put(fake, "Systems/Other", json!({ "Actions": { "#ComputerSystem.Reset": {} } }));
    Access { system: Some("437XR1138R2".to_owned()), ..access(fake) }
}

#[test]
fn a_system_that_cannot_be_reset_is_a_board_of_the_only_one_that_can() {
    let fake = with_logs(&[("SEL", Some(1))]);
    let gpu = json!({
        "Id": "GPU_3",
        "Name": "Processor",
        "ProcessorType": "GPU",
        "Model": "G9",
        "Status": status("Enabled", "Critical"),
    });
    let xid = json!({ "Created": "2025-01-01T00:00:00Z", "Message": "XID 79" });
    put(&fake, "Tray/EventLog", json!({ "Entries": put_all(&fake, "Tray/Entries", [xid]) }));
    put(&fake, "Tray/Logs", list(&["Tray/EventLog"]));
    put(
        &fake,
        "Systems/Tray",
        json!({ "Processors": put_all(&fake, "Gpus", [gpu]), "LogServices": link("Tray/Logs") }),
    );
    put(&fake, "Systems", list(&["Systems/Tray", OWN]));
    assert_eq!(ask(&fake, "power"), success("on"));
    assert_eq!(ask(&fake, "health"), verdict("critical: GPU_3 (critical)", 2));
    assert_eq!(ask(&fake, "inventory accelerators"), success("accelerators: 1 x G9"));
    assert_eq!(ask(&fake, "events"), success("2025-01-01T00:00:00Z [Tray] XID 79\n2026-01-01T00:00:00Z In SEL"));
    assert_eq!(ask(&fake, "events clear"), success("cleared"));
    assert_eq!(fake.state().got.len(), 2);

    let access = with_neighbour(&fake);
    put(&fake, "Systems", list(&["Systems/Tray", "Systems/Other", OWN]));
    assert_eq!(ask_as(&access, "health"), success("ok; not read: Systems/Tray (it belongs to no node)"));
}

#[test]
fn an_unassigned_card_is_shown_and_an_unassigned_blade_is_reported_as_not_read() {
    let fake = well();
    put(
        &fake,
        "Hot",
        json!({ "Temperatures": [{ "Name": "Chip", "ReadingCelsius": 99, "Status": status("Enabled", "Critical") }] }),
    );
    put(&fake, "Chassis/Mezz", json!({ "ChassisType": "Card", "Thermal": link("Hot") }));
    put(&fake, "Chassis/Sled", json!({ "ChassisType": "Blade", "Thermal": link("Hot") }));
    put(&fake, "Chassis", list(&["Chassis/1U", "Chassis/Mezz", "Chassis/Sled"]));
    let line = "critical: Chip (Mezz): 99 degrees C (critical); not read: Chassis/Sled (it belongs to no system)";
    assert_eq!(ask_as(&with_neighbour(&fake), "health"), verdict(line, 2));
}

#[test]
fn a_critical_card_is_reported_once_although_the_system_is_ok() {
    let fake = well();
    let card = |name, serial, health| {
        json!({
            "Id": "7",
            "Name": name,
            "SerialNumber": serial,
            "Status": status("Enabled", health),
        })
    };
    in_chassis(
        &fake,
        "/NetworkAdapters",
        put_all(&fake, "Nics", [card("NIC", "A1", "Critical"), card("Idle", "B2", "Warning")]),
    );
    in_chassis(&fake, "/PCIeDevices", put_all(&fake, "Cards", [card("Device", "A1", "Critical")]));
    assert_eq!(ask(&fake, "health"), verdict("critical: NIC (7) (critical)", 2));
}

#[test]
fn a_supply_that_several_chassis_list_is_one_supply() {
    let fake = well();
    put(
        &fake,
        "Chassis/1U/Power",
        json!({ "PowerSupplies": [{ "Name": "PSU", "SerialNumber": "K7", "Status": status("Enabled", "Critical") }] }),
    );
    put(&fake, "Chassis/Midplane", json!({ "Power": link("Chassis/1U/Power") }));
    put(&fake, "Chassis", list(&["Chassis/1U", "Chassis/Midplane"]));
    assert_eq!(ask(&fake, "health"), verdict("critical: PSU (critical)", 2));
}

#[test]
fn failed_drives_and_caches_are_reported_with_their_kind_and_location() {
    let fake = well();
    let place =
        json!({ "PartLocation": { "LocationType": "Bay", "ServiceLabel": "Bay=Unknown", "LocationOrdinalValue": 5 } });
    put(&fake, "d", json!({ "Id": "3", "Status": status("Enabled", "Critical"), "PhysicalLocation": place }));
    let raid = json!({ "Name": "RAID", "CacheSummary": { "Status": status("Enabled", "Warning") } });
    set(
        &fake,
        "/Storage",
        put_all(&fake, "St", [json!({ "Drives": [link("d")] }), json!({ "StorageControllers": [raid] })]),
    );
    assert_eq!(ask(&fake, "health"), verdict("critical: Drive 3 (bay 5) (critical), RAID cache (warning)", 2));
}

#[test]
fn reported_health_overrides_thresholds_and_discrete_states_are_not_readings() {
    let fake = well();
    let fine = status("Enabled", "OK");
    let power = json!({
        "Voltages": [
            { "Name": "Core", "ReadingVolts": 1.1, "UpperThresholdNonCritical": 0.001 },
            { "Name": "DIMM PG", "ReadingVolts": 1, "Status": fine },
        ],
        "PowerSupplies": [{ "Name": "PSU", "LastPowerOutputWatts": 2400, "PowerCapacityWatts": 2400, "Status": fine }],
    });
    put(&fake, "Chassis/1U/Power", power);
    let core = json!({ "Name": "Core", "Reading": 1.1, "ReadingUnits": "V", "Status": fine });
    in_chassis(&fake, "/Sensors", put_all(&fake, "S", [core, json!({ "Name": "ACPI_State", "Reading": 8001 })]));
    assert_eq!(ask(&fake, "sensors"), success("Air: 20 degrees C\nCore: 1.1 V\nDIMM PG: ok\nPSU: ok"));
}

#[test]
fn the_board_of_the_bmc_has_neither_the_label_nor_a_mac_address_of_the_node() {
    let fake = well();
    set(&fake, "/Model", Value::Null);
    put(
        &fake,
        "Chassis/1U",
        json!({ "ChassisType": "Component", "Model": "BMC board", "Links": { "ContainedBy": link("Chassis/Card") } }),
    );
    put(&fake, "Chassis/Cable", json!({ "ChassisType": "Module", "Model": "Cable" }));
    put(&fake, "Chassis/Card", json!({ "ChassisType": "Card", "Model": "DPU" }));
    put(&fake, "Chassis", list(&["Chassis/1U", "Chassis/Cable", "Chassis/Card"]));
    let nic = |end: u8, path: &str| json!({ "MACAddress": format!("02:00:00:00:00:0{end}"), "UefiDevicePath": path });
    set(
        &fake,
        "/EthernetInterfaces",
        put_all(&fake, "Nic", [nic(1, "Pci(0x1)"), nic(2, "Pci(0x7)/USB(0x2)"), nic(3, "")]),
    );
    put(&fake, "Internal", list(&["Nic/2"]));
    let hosts = ["Internal", "Nic"].map(|list| json!({ "HostEthernetInterfaces": link(list) }));
    put(
        &fake,
        "Managers/BMC",
        json!({
            "Links": { "ManagerInChassis": link("Chassis/1U") },
            "HostInterfaces": put_all(&fake, "Hosts", hosts),
        }),
    );
    assert_eq!(ask(&fake, "inventory model,mac"), success("model: DPU\nmac: 02:00:00:00:00:01"));
}

#[test]
fn accelerators_are_recognized_by_device_type_or_pci_function() {
    let fake = well();
    let card = |name: &str, vendor: &str| {
        let function = json!({ "DeviceClass": "DisplayController", "VendorId": vendor });
        json!({ "Name": name, "PCIeFunctions": put_all(&fake, vendor, [function]) })
    };
    in_chassis(
        &fake,
        "/PCIeDevices",
        put_all(&fake, "Cards", [card("Onboard VGA", "0x1a03"), card("Acme T4", "0x10DE")]),
    );
    assert_eq!(ask(&fake, "inventory accelerators"), success("accelerators: 1 x Acme T4"));
    let devices = ["Acme G40", "Acme NV Switch"].map(|name| json!({ "Name": name, "DeviceType": "GPU" }));
    in_chassis(&fake, "/Oem", json!({ "Hpe": { "Links": { "Devices": put_all(&fake, "Devices", devices) } } }));
    assert_eq!(ask(&fake, "inventory accelerators"), success("accelerators: 1 x Acme G40"));
}

#[test]
fn firmware_has_stable_names_and_leaves_out_old_images_and_neighbours() {
    let fake = well();
    assert_eq!(ask(&fake, "firmware"), success("BIOS: 1.2\nBMC: 2.34"));
    let images = [
        ("Installed-1-7.0__NIC.2", json!({ "Name": "NIC", "Version": "7.0" })),
        ("Installed-1-7.1__NIC.1", json!({ "Name": "NIC", "Version": "7.1" })),
        ("Current-1-7.1__NIC.1", json!({ "Name": "NIC", "Version": "7.1" })),
        ("Previous-1-6.0__NIC.1", json!({ "Name": "NIC", "Version": "6.0" })),
        (
            "5d08",
            json!({
                "Name": "Software Inventory",
                "Description": "BMC image",
                "Version": "2",
                "Status": { "State": "StandbySpare" },
            }),
        ),
        ("437XR1138R2.BIOS", json!({ "Version": "1.6" })),
        ("Other.BIOS", json!({ "Version": "1.5" })),
        ("CPLD", json!({ "Version": "N/A" })),
    ];
    let links = images.map(|(id, image)| {
        put(&fake, &format!("Images/{id}"), image);
        link(&format!("Images/{id}"))
    });
    put(&fake, "Images", json!({ "Members": links }));
    put(&fake, "Update", json!({ "FirmwareInventory": link("Images") }));
    put(&fake, "", json!({ "UpdateService": link("Update") }));
    let lines = "BIOS: 1.6\nBMC image: 2 (backup)\nNIC (NIC.1): 7.1\nNIC (NIC.2): 7.0";
    assert_eq!(ask_as(&with_neighbour(&fake), "firmware"), success(lines));
}
