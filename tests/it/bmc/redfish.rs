//! The `bmc` program against a small Redfish service over TLS.

mod ssh_console;
mod sushy;

use std::os::unix::process::ExitStatusExt as _;
use std::process::Command;

use rustix::process::{Pid, Signal, kill_process};
use serde_json::json;
pub(crate) use test_support::redfish::Service;

use crate::support::test_member::{PATIENCE, Plan, wait_until};

#[test]
fn a_signal_closes_the_session_while_a_request_is_pending() {
    let service = Service::start(|request| match request.split(' ').next() {
        Some("POST") => Some("201 Created\r\nX-Auth-Token: t\r\nLocation: /sessions/1"),
        Some("DELETE") => Some("200 OK"),
        _ if request.contains("X-Auth-Token") => None,
        _ => Some("401 Unauthorized"),
    });
    for (before, signal) in [Signal::INT, Signal::TERM, Signal::HUP].into_iter().enumerate() {
        // The test runner may have been started with some signals ignored.
        let mut command = Command::new("env");
        command.args(["--default-signal", env!("CARGO_BIN_EXE_bmc"), "power"]);
        command.envs([("BMC_METHOD", "redfish"), ("BMC_HOST", &service.address), ("BMC_PIN", &service.pin)]);
        let mut bmc = command.spawn().expect("it is built");
        wait_until("it uses its session", PATIENCE, || service.requests_with("X-Auth-Token").len() > before * 2);
        kill_process(Pid::from_child(&bmc), signal).expect("our own child");
        assert_eq!(bmc.wait().expect("our own child").signal(), Some(signal.as_raw()));
        assert_eq!(service.requests_with("DELETE /sessions/1 ").len(), before + 1);
    }
}

#[test]
fn json_and_csv_keep_values_that_their_lines_make_ambiguous() {
    let system = json!({
        "PowerState": "On", "BiosVersion": "U1: 2.0", "PartNumber": "P7",
        "Links": {"Chassis": [{"@odata.id": "/chassis"}]},
        "ProcessorSummary": {"Count": 2, "Model": "Z80, 4"}, "MemorySummary": {"TotalSystemMemoryGiB": 64},
    });
    let service = Service::serve(move |request| {
        let document = match request.split(' ').nth(1)? {
            "/redfish/v1/Systems" => json!({"Members": [{"@odata.id": "/system"}]}),
            "/system" => system.clone(),
            "/chassis" => json!({"Power": {"@odata.id": "/power"}}),
            "/power" => json!({"Voltages": [{"Name": "PSU1: 12 V rail", "ReadingVolts": 11}, {"Name": "Cell: 3"}]}),
            _ => return Some(("404 Not Found", String::new())),
        };
        Some(("200 OK", document.to_string()))
    });
    let member = Plan::new("mgt1").wan().start();
    let bmc = format!("bmc=https://{}", service.address);
    let pin = format!("pubkeys.tls_hardwaremanager={}", service.pin);
    member.ok(&["node", "define", "n1", &bmc, "bmcuser=admin", "bmcpass=hush-secret", &pin]);
    member.ok(&["wait", "--managed"]);
    let result = |command| member.json(&[command, "n1"])["results"][0].clone();

    let sensors = result("sensors");
    let expected = json!([
        {"name": "PSU1: 12 V rail", "value": 11, "unit": "V", "state": "ok", "detail": null},
        {"name": "Cell: 3", "value": null, "unit": null, "state": "unavailable", "detail": null},
    ]);
    assert_eq!(sensors["sensors"], expected);
    assert_eq!(sensors["output"], json!(["PSU1: 12 V rail: 11 V", "Cell: 3: no reading"]));
    assert_eq!(member.ok(&["sensors", "n1", "--csv"]), "node,Cell: 3,PSU1: 12 V rail (V)\nn1,no reading,11\n");
    assert_eq!(member.ok(&["sensors", "n1", "--csv", "--skipnumberless"]), "node,PSU1: 12 V rail (V)\nn1,11\n");
    assert_eq!(member.ok(&["sensors", "n1"]), "n1: PSU1: 12 V rail: 11 V\nn1: Cell: 3: no reading\n");
    assert_eq!(result("firmware")["firmware"], json!([{"component": "BIOS", "version": "U1: 2.0", "state": "active"}]));
    let inventory = &result("inventory")["inventory"];
    assert_eq!(inventory["processors"], json!([{"count": 2, "model": "Z80, 4"}]));
    assert_eq!((&inventory["memory_gib"], &inventory["part_number"]), (&json!(64), &json!("P7")));

    // Like the built-in action of 0.5, this one takes no second argument.
    let custom = member.home().join("sensors.toml");
    std::fs::write(&custom, "command = ['/bin/echo', '{0}: 7 V']\nchanges = false\ndefaults = { 0 = 'All' }\n")
        .expect("written");
    member.ok(&["action", "add", &custom.to_string_lossy()]);
    assert_eq!(member.ok(&["sensors", "n1", "--csv"]), "node,All (V)\nn1,7\n");
}
