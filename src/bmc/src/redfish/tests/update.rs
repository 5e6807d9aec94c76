//! Tests of `update` and of the firmware baseline.

mod baseline;
mod polling;
mod protection;
mod sending;
mod vendors;

use std::sync::{Arc, Mutex};

use super::fake::State;
use super::*;

const SERVICE: &str = "/redfish/v1/UpdateService";
const MANAGER: &str = "/redfish/v1/Managers/BMC";
const BIOS: &str = "/firmware/BIOS";
const PUSH: &str = "/upload";
const TASK: &str = "/tasks/1";

/// A BMC whose response to an update, and to each later request, a test chooses.
struct Updater {
    fake: Fake,
    /// The bodies of the updates.
    sent: Arc<Mutex<Vec<String>>>,
    file: tempfile::NamedTempFile,
}

fn document(status: u16, body: &Value) -> Option<Reply> {
    Some(Reply(status, Vec::new(), body.to_string()))
}

fn rejected_login() -> Option<Reply> {
    Some(Reply(401, vec![("WWW-Authenticate", "Basic".to_owned())], String::new()))
}

fn exit_code(answer: Result<Answer, CommandError>) -> u8 {
    answer.map_or_else(|error| error.exit_code(), |(_, code)| code)
}

fn task(state: &str) -> Value {
    json!({ "@odata.id": TASK, "TaskState": state, "StartTime": "10:00" })
}

fn install(state: &mut State) {
    state.edit(BIOS, "/Version", "2.0".into());
    state.edit(SYSTEM, "/BiosVersion", "2.0".into());
}

/// Adds a resource to a collection, or replaces it.
fn add_member(state: &mut State, collection: &str, id: &str, member: Value) {
    let path = format!("{collection}/{id}");
    if state.documents.insert(path.clone(), member).is_none() {
        let members = state.documents.get_mut(collection).and_then(|it| it["Members"].as_array_mut());
        members.expect("a collection").push(json!({ "@odata.id": path }));
    }
}

fn add_task(state: &mut State, id: usize, name: &str, job_state: &str) {
    add_member(state, "/tasks", &id.to_string(), json!({ "Name": name, "JobState": job_state, "Message": "why" }));
}

fn add_image(state: &mut State, id: &str, name: &str, version: &str) {
    add_member(state, "/firmware", id, json!({ "Name": name, "Version": version }));
}

/// Adds a firmware inventory with the BIOS 1.0, and an empty list of tasks.
fn add_update_service(fake: &Fake) {
    let link = |path: &str| json!({ "@odata.id": path });
    let simple = json!({ "#UpdateService.SimpleUpdate": { "target": "/simple" } });
    let documents = [
        ("/redfish/v1/", json!({ "UpdateService": link(SERVICE), "TaskService": link("/taskservice") })),
        (SERVICE, json!({ "FirmwareInventory": link("/firmware"), "MultipartHttpPushUri": PUSH, "Actions": simple })),
        ("/firmware", json!({ "Members": [link(BIOS), link("/firmware/BMC"), link("/firmware/BMC-Backup")] })),
        (BIOS, json!({ "Name": "BIOS", "Version": "1.0" })),
        ("/firmware/BMC", json!({ "Name": "BMC", "Version": "v7.1 May 2026" })),
        ("/firmware/BMC-Backup", json!({ "Name": "BMC-Backup", "Version": "6" })),
        ("/taskservice", json!({ "Tasks": link("/tasks") })),
        ("/tasks", json!({ "Members": [] })),
    ];
    fake.state().documents.extend(documents.map(|(path, document)| (path.to_owned(), document)));
    fake.state().edit(SYSTEM, "/BiosVersion", "1.0".into());
}

impl Updater {
    /// `later` also gets the number of requests since the update.
    fn start(
        accept: impl Fn(&Request, &mut State) -> Option<Reply> + Send + 'static,
        later: impl Fn(&Request, &mut State, usize) -> Option<Reply> + Send + 'static,
    ) -> Self {
        let sent = Arc::<Mutex<Vec<String>>>::default();
        let (recorded, mut since) = (sent.clone(), None);
        let fake = Fake::start(move |request, state| {
            if request.method == "POST" {
                assert!(request.header("transfer-encoding").is_none());
                recorded.lock().expect("no panic").push(format!("{} {}", request.path, request.text));
                since = Some(0);
                return accept(request, state);
            }
            since = since.map(|count| count + 1);
            later(request, state, since?)
        });
        add_update_service(&fake);
        let mut file = tempfile::NamedTempFile::new().expect("writable");
        file.write_all(b"new firmware").expect("writable");
        Self { fake, sent, file }
    }

    /// Starts a BMC whose task runs for a while, and then looks like `end`.
    fn with_task(end: Value, installs: bool) -> Self {
        Self::start(
            |_, _| document(202, &task("Running")),
            move |request, state, since| match since {
                _ if request.path != TASK => None,
                ..=2 => document(200, &task("Running")),
                _ => {
                    installs.then(|| install(state));
                    document(200, &end)
                }
            },
        )
    }

    /// Starts a BMC whose update has this effect, and a completed task.
    fn doing(effect: impl Fn(&mut State) + Send + 'static) -> Self {
        let accept = move |_: &Request, state: &mut State| {
            add_task(state, 1, "Firmware Update", "Completed");
            effect(state);
            document(202, &task("Running"))
        };
        Self::start(accept, |_, _, _| None)
    }

    fn update(&self, words: &str) -> Result<Answer, CommandError> {
        self.ask(&json!({}), format!("update {words}").trim())
    }

    fn ask(&self, baseline: &Value, line: &str) -> Result<Answer, CommandError> {
        let timeouts = Timeouts { pause: Duration::from_millis(2), ..TIMEOUTS };
        let image = Some(self.file.path().to_owned());
        let access = Access { image, image_name: Some("a b.bin".to_owned()), timeouts, ..access(&self.fake) };
        ask_as(&Access { desired: Some(baseline.to_string()), prints_values: true, ..access }, line)
    }

    fn sent(&self) -> Vec<String> {
        self.sent.lock().expect("no panic").clone()
    }
}

#[test]
fn an_update_succeeds_only_with_a_new_version() {
    let updater = Updater::with_task(task("Completed"), true);
    assert_eq!(updater.update(""), success("BIOS: 1.0 -> 2.0"));
    let [form] = &updater.sent()[..] else { panic!("{:?}", updater.sent()) };
    let file =
        "name=\"UpdateFile\"; filename=\"a_b.bin\"\r\nContent-Type: application/octet-stream\r\n\r\nnew firmware\r\n--";
    assert!(form.find("name=\"UpdateParameters\"").expect("parameters") < form.find(file).expect("the file"), "{form}");
    assert!(trouble(updater.update("")).contains("no version has changed"));
    assert_eq!(updater.update("allow-staged").map(|(_, code)| code), Ok(0));
    assert!(trouble(Updater::with_task(task("Completed"), true).update("component=BMC")).contains("no version"));
}

#[test]
fn a_failed_task_is_recognized_in_each_vendor_format() {
    let messages = json!([{ "Message": "bad signature" }]);
    for end in [
        json!({ "TaskState": "Exception", "Messages": messages }),
        json!({ "TaskState": "Completed", "TaskStatus": "Critical", "Messages": messages }),
        json!({ "TaskState": "Completed", "Oem": { "Dell": { "JobState": "Failed" } }, "Messages": messages }),
    ] {
        assert_eq!(trouble(Updater::with_task(end, false).update("allow-staged")), "the update failed: bad signature");
    }
}

#[test]
fn a_staged_update_reports_that_it_needs_a_reboot() {
    for end in [
        json!({ "TaskState": "Starting", "Oem": { "Dell": { "JobState": "Scheduled" } } }),
        json!({ "TaskState": "Stopping", "Messages": [{ "MessageId": "TaskEvent.1.0.TaskPaused" }] }),
        json!({ "TaskState": "Completed", "Oem": { "Dell": { "JobState": "RebootPending" } } }),
    ] {
        let updater = Updater::with_task(end, false);
        assert!(trouble(updater.update("")).contains("a reboot is still needed"));
        assert!(
            updater.update("allow-staged").is_ok_and(|(text, code)| code == 0 && text.contains("a reboot is still"))
        );
    }
    // The inventory shows the flash chip, and the system what has booted.
    let updater = Updater::doing(|state| state.edit(BIOS, "/Version", "2.0".into()));
    updater.fake.state().edit(SYSTEM, "/BiosVersion", "XYZ110A".into());
    assert!(updater.update("").is_ok_and(|(text, _)| text.contains("2.0\na reboot is still needed")));
}

#[test]
fn an_update_is_followed_through_a_restart_that_reuses_the_id_of_its_task() {
    let updater = Updater::start(
        |_, _| document(202, &task("Running")),
        |request, state, since| match since {
            ..=3 => status(503),
            4..=7 => rejected_login(),
            _ => {
                install(state);
                document(200, &json!({ "TaskState": "Exception", "StartTime": "10:05" }))
                    .filter(|_| request.path == TASK)
            }
        },
    );
    assert_eq!(updater.update(""), success("BIOS: 1.0 -> 2.0"));
    assert_eq!(updater.sent().len(), 1);
}

#[test]
fn an_untraceable_update_has_an_unknown_outcome_and_is_not_resent() {
    for later in [404, 503] {
        let updater = Updater::start(
            |_, _| document(202, &task("Running")),
            move |request, _, _| status(later).filter(|_| request.path == TASK),
        );
        assert_eq!((updater.update(""), updater.sent().len()), (Ok((String::new(), 109)), 1));
    }
    let updater = Updater::start(|_, _| status(504), |_, _, _| None);
    assert_eq!((updater.update(""), updater.sent().len()), (Ok((String::new(), 109)), 1));
}

#[test]
fn lenovo_hands_over_to_a_job_and_lists_the_version_as_pending() {
    let handover = json!({ "MessageId": "Update.1.0.OperationTransitionedToJob", "MessageArgs": ["/jobs/7"] });
    let updater = Updater::start(
        |_, _| document(202, &task("New")),
        move |request, state, since| match request.path.as_str() {
            TASK => document(200, &json!({ "TaskState": "Completed", "Messages": [handover] })),
            "/jobs/7" if since < 40 => document(200, &json!({ "JobState": "Running" })),
            "/jobs/7" => {
                state
                    .documents
                    .insert("/firmware/BMC-Backup".into(), json!({ "Name": "UEFI-Pending", "Version": "3" }));
                document(200, &json!({ "JobState": "Completed" }))
            }
            _ => None,
        },
    );
    assert!(updater.update("").is_ok_and(|(text, _)| text.starts_with("UEFI-Pending: 3 is pending\na reboot")));
}

#[test]
fn the_tasks_of_dell_and_supermicro_are_found() {
    let accepted = json!({ "Accepted": {
        "code": "Base.v1.Accepted",
        "@Message.ExtendedInfo": [{ "MessageArgs": ["/redfish/v1/t"] }],
    } });
    for (location, body, path) in [
        ("/tasks/JID_1", Value::Null, "/redfish/v1/Managers/iDRAC.Embedded.1/Oem/Dell/Jobs/JID_1"),
        ("/monitor", accepted, "/redfish/v1/t"),
    ] {
        let updater = Updater::start(
            move |_, _| Some(Reply(202, vec![("Location", location.to_owned())], body.to_string())),
            move |request, _, _| document(200, &json!({ "JobState": "Failed" })).filter(|_| request.path == path),
        );
        assert_eq!(trouble(updater.update("")), "the update failed: no reason given");
    }
}

#[test]
fn each_vendor_gets_the_parameters_that_it_needs() {
    let manager = "/redfish/v1/Managers/BMC";
    let time = "@Redfish.OperationApplyTime";
    let bmc = json!({ "BMC": { "PreserveCfg": true, "PreserveSdr": true, "PreserveSsl": true } });
    for (maker, component, expected) in [
        ("Dell", "BIOS", json!({ "Targets": [], time: "OnReset", "Oem": {} })),
        ("Lenovo", "BMC", json!({ "Targets": [], time: "Immediate" })),
        ("Lenovo", "BMC-Backup", json!({ "Targets": ["/firmware/BMC-Backup"], time: "Immediate" })),
        ("Supermicro", "BMC", json!({ "Targets": [manager], time: "Immediate", "Oem": { "Supermicro": bmc } })),
        ("OpenBmc", "BMC", json!({ "Targets": [manager], time: "Immediate" })),
        ("OpenBmc", "BIOS", json!({ "Targets": [BIOS], time: "OnReset" })),
        ("Acme", "bios", json!({ "Targets": [BIOS] })),
    ] {
        let updater = Updater::start(|_, _| status(400), |_, _, _| None);
        updater.fake.state().edit(manager, "/Oem", json!({ maker: {} }));
        assert!(trouble(updater.update(&format!("component={component}"))).contains("HTTP status 400"));
        assert!(updater.sent()[0].contains(&format!("\r\n\r\n{expected}\r\n")), "{maker}: {:?}", updater.sent());
    }
}

#[test]
fn an_ilo_downloads_the_file_and_shows_no_task() {
    for (end, is_good) in [("Complete", true), ("Error", false)] {
        let updater = Updater::start(
            |request, state| {
                state.edit(SERVICE, "/Oem/Hpe/State", "Writing".into());
                status(if request.path == "/simple" { 405 } else { 200 })
            },
            move |_, state, since| {
                if since > 40 {
                    state.edit(SERVICE, "/Oem/Hpe/State", end.into());
                    is_good.then(|| install(state));
                }
                None
            },
        );
        updater.fake.state().edit(SERVICE, "/MultipartHttpPushUri", Value::Null);
        updater.fake.state().edit(SERVICE, "/Oem", json!({ "Hpe": { "State": "Error" } }));
        assert_eq!(updater.update("http://m/f.bin").is_ok_and(|(_, code)| code == 0), is_good);
        assert_eq!(updater.sent()[1], format!(r#"{SERVICE}/SimpleUpdate {{"ImageURI":"http://m/f.bin"}}"#));
    }
}

#[test]
fn nothing_is_sent_to_a_bmc_that_is_busy_or_cannot_take_it() {
    let running = json!([{ "@odata.id": "/verify" }]);
    for (path, place, value, words, cause) in [
        ("/tasks", "/Members", running, "", "busy with another update: BIOS Verify"),
        (SERVICE, "/HttpPushUriTargetsBusy", true.into(), "", "busy"),
        (SERVICE, "/Oem", json!({ "Hpe": { "State": "UPDATING" } }), "", "busy"),
        (SERVICE, "/MaxImageSizeBytes", 5.into(), "", "has 12 bytes, but the BMC accepts at most 5"),
        (SERVICE, "/ServiceEnabled", false.into(), "", "disabled"),
        (SERVICE, "/Id", "1".into(), "component=NIC", "choose from: BIOS, BMC, BMC-Backup"),
        (SYSTEM, "/Manufacturer", "Supermicro".into(), "", "--component"),
    ] {
        let updater = Updater::with_task(task("Completed"), true);
        updater
            .fake
            .state()
            .documents
            .insert("/verify".into(), json!({ "Name": "BIOS Verify", "TaskState": "Running" }));
        updater.fake.state().edit(path, place, value);
        let what = trouble(updater.update(words));
        assert!(what.starts_with("nothing was sent") && what.contains(cause) && updater.sent().is_empty(), "{what}");
    }
    assert!(
        matches!(ask(&Fake::good(), "update /etc/hostname"), Err(CommandError::Usage(_))),
        "arguments name no files"
    );
}

#[test]
fn the_baseline_concerns_only_running_firmware() {
    let updater = Updater::with_task(Value::Null, false);
    let drift = |baseline: Value| {
        ask_as(&Access { desired: Some(baseline.to_string()), ..access(&updater.fake) }, "firmware drift")
    };
    assert_eq!(drift(json!({ "bios": "1.0", "BM": "7.1" })), success("ok"));
    let warnings = "warning: BMC has v7.1 May 2026, not 7\nwarning: the BMC lists no component NIC\n";
    assert_eq!(drift(json!({ "BMC": "7", "NIC": "1" })), Ok((warnings.to_owned(), 1)));
}

#[test]
fn only_scheduled_updates_are_listed_with_the_firmware() {
    let fake = Updater::doing(install).fake;
    add_task(&mut fake.state(), 1, "NIC Update", "Completed");
    add_task(&mut fake.state(), 2, "Export logs", "Scheduled");
    add_task(&mut fake.state(), 3, "CPLD Update", "Scheduled");
    let (listed, _) = ask(&fake, "firmware").expect("read");
    let scheduled: Vec<_> = listed.lines().filter(|line| line.contains("scheduled")).collect();
    assert_eq!(scheduled, ["CPLD Update: scheduled (pending)"]);
}

#[test]
fn an_unreadable_manager_is_reported_only_without_a_firmware_inventory() {
    for (fake, is_reported) in [(Fake::good(), true), (Updater::doing(install).fake, false)] {
        fake.state().documents.insert(MANAGER.to_owned(), "no resource".into());
        let (listed, _) = ask(&fake, "firmware").expect("read");
        assert_eq!(listed.contains("Managers/BMC"), is_reported, "{listed}");
    }
}
