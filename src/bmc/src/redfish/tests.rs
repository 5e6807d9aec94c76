//! Tests of the Redfish client against a fake service with the quirks of real BMCs.

mod accounts;
mod auth;
mod bios;
mod boards;
mod causes;
mod fake;
mod keys;
mod logs;
mod machines;
mod media;
mod network;
mod optional_reads;
mod power;
mod requests;
mod update;

use std::io::{ErrorKind, Read as _, Write as _};
use std::net::TcpListener;
use std::time::Duration;

use collective_types::bmc::{Activation, Comparison, Conformance, RECORD_SEPARATOR};
use serde_json::{Value, json};

use crate::{Access, Answer, CommandError, Timeouts, perform};
use fake::{Fake, PASSWORD, RESET, Reply, Request, SYSTEM, USER, status};

/// Long enough for loopback, and short enough to wait for.
const TIMEOUTS: Timeouts = Timeouts {
    answer: Duration::from_secs(5),
    recovery: Duration::from_millis(300),
    machine: Duration::from_millis(300),
    reading: Duration::from_hours(1),
    extras: Duration::from_hours(1),
    pause: Duration::from_millis(10),
};

fn access(fake: &Fake) -> Access {
    let port = fake.port.to_string();
    let variable = |name: &str| match name {
        "BMC_HOST" => Some("127.0.0.1".to_owned()),
        "BMC_PORT" => Some(port.clone()),
        "BMC_METHOD" => Some("redfish".to_owned()),
        "BMC_USER" => Some(USER.to_owned()),
        "BMC_PASSWORD" => Some(PASSWORD.to_owned()),
        "BMC_PIN" => Some(fake.pin.clone()),
        _ => None,
    };
    Access { timeouts: TIMEOUTS, ..Access::read(variable).expect("a good environment") }
}

fn ask_as(access: &Access, line: &str) -> Result<Answer, CommandError> {
    perform(&line.split(' ').collect::<Vec<_>>(), access)
}

fn ask(fake: &Fake, line: &str) -> Result<Answer, CommandError> {
    ask_as(&access(fake), line)
}

fn success(text: &str) -> Result<Answer, CommandError> {
    Ok((format!("{text}\n"), 0))
}

fn trouble(answer: Result<Answer, CommandError>) -> String {
    answer.expect_err("it cannot be done").to_string()
}

fn comparison_in(answer: Result<Answer, CommandError>) -> Comparison {
    let (output, _) = answer.expect("compared");
    serde_json::from_str(output.split_once(RECORD_SEPARATOR).expect("a typed line").1).expect("a comparison")
}

fn resets(fake: &Fake) -> Vec<String> {
    let got = fake.state().got.clone();
    got.iter().filter_map(|got| got.split("\"ResetType\":\"").nth(1)?.split('"').next().map(str::to_owned)).collect()
}

#[test]
fn redfish_has_the_same_commands_and_output_as_ipmi() {
    let fake = Fake::good();
    for (line, answer) in [
        ("power", "off"),
        ("power on", "on"),
        ("power status", "on"),
        ("power reset", "on->reset"),
        ("power boot", "on->reset"),
        ("power diag", "on->diag"),
        ("power off", "off"),
        ("power boot", "on"),
        ("power shutdown", "off"),
        ("identify on", "on"),
        ("identify off", "off"),
        ("events clear", "cleared"),
        ("restart", "restarting"),
    ] {
        assert_eq!(ask(&fake, line), success(answer), "{line}");
    }
    assert_eq!(
        ask(&fake, "power reset"),
        Err(CommandError::Refused("the node is powered off; power it on instead".to_owned()))
    );
    assert_eq!(
        resets(&fake),
        ["On", "ForceRestart", "ForceRestart", "Nmi", "ForceOff", "On", "GracefulShutdown", "ForceRestart"]
    );
    for device in ["network", "hd", "cd", "setup", "floppy", "default"] {
        assert_eq!(ask(&fake, &format!("bootdev {device}")), success(device));
        assert_eq!(ask(&fake, "bootdev"), success(device));
    }
}

#[test]
fn a_boot_mode_that_the_bmc_does_not_report_is_not_confirmed() {
    let fake = Fake::good();
    fake.state().edit(SYSTEM, "/Boot", json!({ "BootSourceOverrideEnabled": "Disabled" }));
    let doubt = "hd\nthe BMC shows no boot mode, so that may not be set";
    assert_eq!(ask(&fake, "bootdev hd bios"), success(doubt));
    fake.state().edit(SYSTEM, "/Boot/BootSourceOverrideMode", "UEFI".into());
    assert_eq!(ask(&fake, "bootdev hd bios"), success("hd"));
}

#[test]
fn sensors_events_and_parts_have_a_line_each() {
    let fake = Fake::good();
    let sensors = "Temp: 41 degrees C\nTemp (2): 95.5 degrees C (critical)\nFan: 40 %\nVBAT: no reading";
    assert_eq!(ask(&fake, "sensors"), success(sensors));
    assert_eq!(ask(&fake, "health"), Ok(("critical: Temp (2): 95.5 degrees C (critical)\n".to_owned(), 2)));
    let events = "2026-01-01T00:00:00Z Started\n2026-01-02T03:04:05Z Fan[31m stopped (critical)";
    assert_eq!(ask(&fake, "events"), success(events));
    let parts = "manufacturer: Acme\nmodel: X1\nserial: S123\nuuid: 00112233-4455-6677-8899-aabbccddeeff\nbmc: 2.34\n\
                 bios: 1.2\nprocessors: 2 x Z80\nmemory: 64 GiB\nmac: 02:00:00:00:00:0a";
    assert_eq!(ask(&fake, "inventory"), success(parts));
}

#[test]
fn newer_services_have_a_document_for_each_sensor() {
    let fake = Fake::good();
    let sensor = json!({ "Name": "Inlet", "Reading": 21.5, "ReadingUnits": "Cel", "Status": { "Health": "OK" } });
    fake.state().documents.extend([
        ("/redfish/v1/Chassis/1U".to_owned(), json!({ "Sensors": { "@odata.id": "/sensors" } })),
        ("/sensors".to_owned(), json!({ "Members": [{ "@odata.id": "/sensors/1" }] })),
        ("/sensors/1".to_owned(), sensor),
    ]);
    assert_eq!(ask(&fake, "sensors"), success("Inlet: 21.5 degrees C"));
    assert_eq!(ask(&fake, "health"), success("ok"));
}

/// Quirk 1.
#[test]
fn one_of_several_systems_must_be_chosen() {
    let fake = Fake::good();
    let links = json!([{ "@odata.id": "/redfish/v1/Systems/GPU" }, { "@odata.id": SYSTEM }, { "none": 1 }]);
    fake.state().edit("/redfish/v1/Systems", "/Members", links);
    let what = trouble(ask(&fake, "power"));
    assert!(what.contains("hardwaremanagement.deviceid=ID") && what.contains("GPU, 437XR1138R2"), "{what}");
    let chosen = |system: &str| Access { system: Some(system.to_owned()), ..access(&fake) };
    assert_eq!(ask_as(&chosen("437XR1138R2"), "power"), success("off"));
    assert!(trouble(ask_as(&chosen("1"), "power")).ends_with("available systems: GPU, 437XR1138R2"));
}

/// Quirk 2.
#[test]
fn a_change_carries_the_etag_that_the_service_accepts() {
    for taken in [Some("W/\"7\""), Some("\"7\""), Some("*"), None] {
        for refusal in [412, 428] {
            let fake = Fake::start(move |request, _| {
                if request.method == "PATCH" && request.header("if-match") != taken { status(refusal) } else { None }
            });
            assert_eq!(ask(&fake, "identify on"), success("on"), "{taken:?}");
            assert_eq!(fake.state().documents[SYSTEM]["IndicatorLED"], "Lit");
        }
    }
}

/// Quirk 3.
#[test]
fn a_session_is_opened_only_as_a_last_resort_and_is_closed() {
    let fake = Fake::good();
    ask(&fake, "power").expect("the password is enough");
    assert_eq!(fake.state().got, Vec::<String>::new());

    let sessions = "/redfish/v1/SessionService/Sessions";
    let login = move |request: &Request| match request.header("x-auth-token") {
        None if request.is("POST", sessions) => {
            let is_right = request.body == json!({ "UserName": USER, "Password": PASSWORD });
            assert!(is_right && request.header("authorization").is_none());
            let headers = vec![("X-Auth-Token", "token".to_owned()), ("Location", format!("{sessions}/1"))];
            Some(Reply(201, headers, String::new()))
        }
        None => status(401),
        Some(_) => None,
    };
    let fake = Fake::start(move |request, _| login(request));
    assert_eq!(ask(&fake, "power on"), success("on"));
    let got = fake.state().got.clone();
    assert_eq!(got.iter().filter(|got| got.starts_with(&format!("POST {sessions}"))).count(), 1, "{got:?}");
    assert_eq!(got.last().map(String::as_str), Some("DELETE /redfish/v1/SessionService/Sessions/1 null"));

    let full = r#"{"error": {"@Message.ExtendedInfo": [{"MessageId": "Base.1.0.SessionLimitExceeded"}]}}"#;
    let fake =
        Fake::start(
            move |request, _| {
                if request.method == "POST" { Some(Reply(400, Vec::new(), full.to_owned())) } else { status(401) }
            },
        );
    assert_eq!(trouble(ask(&fake, "power")), "the BMC has reached its session limit");
}

#[test]
fn a_wrong_password_is_tried_once() {
    let fake = Fake::good();
    let access = Access { password: "other".to_owned(), ..access(&fake) };
    assert_eq!(ask_as(&access, "power"), Err(CommandError::Login));
    assert_eq!(fake.state().got, Vec::<String>::new());
}

/// Quirk 4.
#[test]
fn an_unsupported_reset_type_has_a_fallback_but_a_shutdown_is_never_forced() {
    let allow = |fake: &Fake, kinds: Value, has_info: bool| {
        let place = "/Actions/#ComputerSystem.Reset";
        let mut state = fake.state();
        if has_info {
            let info = json!({ "Parameters": [{ "Name": "ResetType", "AllowableValues": kinds }] });
            state.documents.insert("/info".to_owned(), info);
            state.edit(SYSTEM, &format!("{place}/@Redfish.ActionInfo"), "/info".into());
        } else {
            state.edit(SYSTEM, &format!("{place}/ResetType@Redfish.AllowableValues"), kinds);
        }
    };
    for has_info in [true, false] {
        let fake = Fake::good();
        allow(&fake, json!(["ForceOn", "ForceOff"]), has_info);
        assert_eq!(ask(&fake, "power on"), success("on"));
        assert_eq!(ask(&fake, "power boot"), success("on->reset"));
        assert_eq!(ask(&fake, "power"), success("on"));
        let what = trouble(ask(&fake, "power shutdown"));
        assert!(what.ends_with("GracefulShutdown or PushPowerButton; supported types: ForceOn, ForceOff"), "{what}");
        assert_eq!(resets(&fake), ["ForceOn", "ForceOff", "ForceOn"]);
        allow(&fake, json!(["PushPowerButton", "ForceOff"]), has_info);
        assert_eq!(ask(&fake, "power shutdown"), success("off"));
    }
}

/// Quirk 5.
#[test]
fn a_boot_device_is_set_with_the_mode_or_without() {
    for (shown, wants_mode) in [(false, false), (false, true), (true, true), (true, false)] {
        let fake = Fake::start(move |request, _| {
            let has_mode = request.body.pointer("/Boot/BootSourceOverrideMode").is_some();
            if request.method == "PATCH" && has_mode != wants_mode { status(400) } else { None }
        });
        if shown {
            fake.state().edit(SYSTEM, "/Boot/BootSourceOverrideMode", "Legacy".into());
        }
        assert_eq!(ask(&fake, "bootdev network"), success("network"), "{shown} {wants_mode}");
        let boot = fake.state().documents[SYSTEM]["Boot"].clone();
        assert_eq!(
            (&boot["BootSourceOverrideEnabled"], &boot["BootSourceOverrideTarget"]),
            (&json!("Once"), &json!("Pxe"))
        );
        if wants_mode {
            assert_eq!(boot["BootSourceOverrideMode"], if shown { "Legacy" } else { "UEFI" });
        }
    }
}

/// Quirk 6.
#[test]
fn a_boot_device_is_written_to_the_pending_settings() {
    for has_boot in [true, false] {
        let fake = Fake::good();
        let boot = json!({ "BootSourceOverrideEnabled": "Disabled", "BootSourceOverrideTarget": "None" });
        let settings = if has_boot { json!({ "Boot": boot }) } else { json!({ "Other": 1 }) };
        fake.state().documents.insert("/settings".to_owned(), settings);
        fake.state().edit(SYSTEM, "/@Redfish.Settings", json!({ "SettingsObject": { "@odata.id": "/settings" } }));
        assert_eq!(ask(&fake, "bootdev hd persistent"), success("hd"));
        assert_eq!(ask(&fake, "bootdev"), success("hd"));
        let place = if has_boot { "/settings" } else { SYSTEM };
        assert_eq!(fake.state().documents[place]["Boot"]["BootSourceOverrideEnabled"], "Continuous");
    }
}

/// Quirk 7.
#[test]
fn a_power_command_is_done_when_the_node_has_reached_the_state() {
    let fake = Fake::good();
    fake.state().follows_after = 5;
    assert_eq!(ask(&fake, "power on"), success("on"));
    fake.state().follows_after = usize::MAX;
    assert_eq!(trouble(ask(&fake, "power shutdown")), "still on after a minute");
}

#[test]
fn a_system_that_is_powering_on_is_not_off() {
    let fake = Fake::good();
    fake.state().edit(SYSTEM, "/PowerState", "PoweringOn".into());
    assert_eq!(ask(&fake, "power"), success("on"));
    assert_eq!(ask(&fake, "power off"), success("off"));
    assert_eq!(resets(&fake), ["ForceOff"]);
}

#[test]
fn a_ping_needs_the_expected_certificate_and_sends_no_request() {
    let fake = Fake::good();
    assert_eq!(ask(&fake, "ping"), success("the BMC answers"));
    assert!(ask_as(&Access { pin: Some("00".to_owned()), ..access(&fake) }, "ping").is_err());
    assert!(fake.state().read.is_empty());
}

/// Quirk 8.
#[test]
fn a_refused_power_command_is_retried_unless_the_state_is_already_reached() {
    for refusal in [400, 409] {
        let fake = Fake::start(move |request, state| {
            if request.is("POST", RESET) {
                // Someone else was quicker.
                state.edit(SYSTEM, "/PowerState", "On".into());
                return status(refusal);
            }
            None
        });
        assert_eq!(ask(&fake, "power on"), success("on"));
        assert_eq!(resets(&fake).len(), 1);

        let mut refusals = 3;
        let fake = Fake::start(move |request, _| {
            refusals -= usize::from(request.is("POST", RESET) && refusals > 0);
            if request.is("POST", RESET) && refusals > 0 { status(refusal) } else { None }
        });
        assert_eq!(ask(&fake, "power on"), success("on"));
        assert_eq!(resets(&fake).len(), 3);
    }
    let reason = json!({ "error": { "message": format!("not for {PASSWORD}\n") } }).to_string();
    let fake = Fake::start(
        move |request, _| {
            if request.is("POST", RESET) { Some(Reply(409, Vec::new(), reason.clone())) } else { None }
        },
    );
    assert!(trouble(ask(&fake, "power on")).ends_with(": the BMC rejected the request: not for ********"));
}

/// Quirk 9.
#[test]
fn a_starting_bmc_is_retried_but_gets_no_command_twice() {
    let mut answers = vec![
        Reply(503, Vec::new(), String::new()),
        Reply(404, Vec::new(), String::new()),
        Reply(200, Vec::new(), "<html>Loading</html>".to_owned()),
        Reply(200, Vec::new(), "[]".to_owned()),
    ];
    let fake = Fake::start(move |_, _| answers.pop());
    assert_eq!(ask(&fake, "power"), success("off"));

    let fake = Fake::start(|_, _| status(503));
    let error = ask(&fake, "power").expect_err("it never starts");
    assert!(error.exit_code() == 69 && error.to_string().starts_with("the BMC is starting"), "{error}");

    let fake = Fake::start(|request, _| if request.is("POST", RESET) { status(0) } else { None });
    let timeouts = Timeouts { answer: Duration::from_secs(1), machine: Duration::from_secs(60), ..TIMEOUTS };
    ask_as(&Access { timeouts, ..access(&fake) }, "power on").expect_err("nobody knows whether it was carried out");
    assert_eq!(resets(&fake), ["On"]);
}

#[test]
fn unsent_data_is_discarded_with_its_connection() {
    let fake = Fake::start(|request, _| if request.is("POST", RESET) { status(0) } else { None });
    let access = Access { timeouts: Timeouts { answer: Duration::from_secs(1), ..TIMEOUTS }, ..access(&fake) };
    assert_eq!(ask_as(&access, "power on"), Err(CommandError::unanswered()));
    // The kernel discards unsent data if and only if it resets the connection.
    assert_eq!(fake.state().ended, Some(ErrorKind::ConnectionReset));
}

#[test]
fn a_restarting_bmc_need_not_respond() {
    for (method, answer) in [("POST", success("restarting")), ("GET", Err(CommandError::silent()))] {
        let fake = Fake::start(move |request, _| {
            let is_it = request.method == method && request.path.starts_with("/redfish/v1/Managers");
            if is_it { status(0) } else { None }
        });
        let access = Access { timeouts: Timeouts { answer: Duration::from_secs(1), ..TIMEOUTS }, ..access(&fake) };
        assert_eq!(ask_as(&access, "restart"), answer);
    }
}

/// Quirk 10.
#[test]
fn the_power_state_comes_from_the_system_and_does_not_imply_health() {
    let fake = Fake::good();
    assert_eq!(fake.state().documents["/redfish/v1/Chassis/1U"]["PowerState"], "On");
    assert_eq!(ask(&fake, "power"), success("off"));
    fake.state().documents.insert("/redfish/v1/Chassis/1U".to_owned(), json!({ "PowerState": "On" }));
    fake.state().edit(SYSTEM, "/Status", json!({ "Health": "OK", "HealthRollup": "Warning" }));
    assert_eq!(ask(&fake, "health"), Ok(("warning: System (warning); the node is powered off\n".to_owned(), 1)));
    fake.state().edit(SYSTEM, "/Status", Value::Null);
    assert_eq!(ask(&fake, "health"), Ok(("unknown: the BMC has no sensors\n".to_owned(), 3)));
}

/// Quirk 11.
#[test]
fn a_bmc_with_another_certificate_gets_no_request() {
    let fake = Fake::start(|_, _| panic!("a request arrived"));
    assert_eq!(ask(&fake, "certificate"), success(&format!("pubkeys.tls_hardwaremanager: {}", fake.pin)));
    for (pin, why) in [(None, "not known yet"), (Some("00".repeat(32)), "not the expected one")] {
        let what = trouble(ask_as(&Access { pin, ..access(&fake) }, "power"));
        let accepts = format!("collective attrib NODE pubkeys.tls_hardwaremanager={}", fake.pin);
        assert!(what.contains(why) && what.ends_with(&accepts), "{what}");
    }
}

/// Quirk 12.
#[test]
fn obsolete_encryption_is_named_in_the_error() {
    let fake = Fake::start_with(&[&rustls::version::TLS12], Box::new(|_, _| None));
    assert_eq!(ask(&fake, "power"), success("off"));

    let listener = TcpListener::bind("127.0.0.1:0").expect("a free port");
    let access = Access { port: listener.local_addr().expect("it is bound").port(), ..access(&fake) };
    std::thread::spawn(move || {
        let (mut socket, _) = listener.accept().expect("loopback");
        let _ = socket.read(&mut [0; 1_024]);
        // A fatal alert of TLS 1.1: protocol version.
        let _ = socket.write_all(&[21, 3, 2, 0, 2, 2, 70]);
        let _ = socket.read(&mut [0; 1_024]);
    });
    assert!(trouble(ask_as(&access, "power")).contains("TLS 1.1"));
}

/// Quirk 16 is tested by all others: see [`PASSWORD`].
#[test]
fn the_password_goes_to_no_other_machine() {
    let moved = |to: String| {
        move |request: &Request, _: &mut fake::State| {
            let is_old = request.path == "/redfish/v1/Systems";
            is_old.then(|| Reply(308, vec![("Location", to.clone())], String::new()))
        }
    };
    let fake = Fake::start(moved("/redfish/v1/Systems/".to_owned()));
    let list = fake.state().documents["/redfish/v1/Systems"].clone();
    fake.state().documents.insert("/redfish/v1/Systems/".to_owned(), list);
    assert_eq!(ask(&fake, "power"), success("off"));
    for to in ["https://127.0.0.2/redfish/v1/Systems", "//127.0.0.2/", "http://127.0.0.1/", "/a\tb", ""] {
        let fake = Fake::start(moved(to.to_owned()));
        assert_eq!(
            trouble(ask(&fake, "power")),
            "the BMC returned a link that is not a valid path on this BMC",
            "{to}"
        );
    }
    let fake = Fake::start(moved("/redfish/v1/Systems".to_owned()));
    assert_eq!(trouble(ask(&fake, "power")), "the BMC sent too many redirects");
}

#[test]
fn a_recording_has_no_identifiers_and_gives_the_same_answers() {
    let fake = Fake::good();
    let system = json!({
        "Image": "smb://bob:sesame@files.acme/a", "Oem": { "192.0.2.9": "AABBCC001122 at 192.0.2.8:443" },
        "PowerState": "On", "Model": "R7", "SerialNumber": "CZ2041XY", "HostName": "db7.example.org",
        "BiosVersion": "2.1.0.4",
        "Description": "cz2041xy at 192.0.2.77, NIC AA:BB:CC:00:11:22", "Memory": machines::link("CZ2041XY/Memory"),
        "Hosts": { "192.0.2.33": 1 },
    });
    machines::put(&fake, "", json!({ "Systems": machines::link("Systems"), "Accounts": machines::link("Accounts") }));
    machines::put(&fake, "Systems", json!({ "Members": [machines::link("CZ2041XY")] }));
    machines::put(&fake, "CZ2041XY", system);
    machines::put(&fake, "Accounts", json!({ "Name": "anna" }));
    let (text, _) = ask(&fake, "record").expect("a recording");
    for private in ["cz2041xy", "db7", "192.0.2.", "aa:bb", "aabbcc", "anna", "sesame", "acme"] {
        assert!(!text.to_lowercase().contains(private), "{private}: {text}");
    }
    let replay = Fake::good();
    let recording: Value = serde_json::from_str(&text).expect("JSON");
    replay.state().documents = serde_json::from_value(recording["tree"].clone()).expect("documents by their paths");
    for line in ["power", "inventory model", "firmware"] {
        assert_eq!(ask(&replay, line), ask(&fake, line), "{line}");
    }
    assert!(text.contains("2.1.0.4"), "a version is no address");
}
