//! Tests of BIOS settings, firmware updates and `node replace`, with real members and the real `bmc`.

use std::sync::{Arc, Mutex, MutexGuard};
use std::time::{Duration, Instant};

use serde_json::{Value, json};

use super::*;
use crate::bmc::redfish;

/// How a BMC installs a BIOS.
#[derive(Clone, Copy, Default, PartialEq, Eq)]
enum Vendor {
    /// It flashes at once, and lists neither its tasks nor its images.
    #[default]
    Minimal,
    /// It flashes at once, and the host runs the version from its next boot on.
    Hpe,
    /// It flashes a pending image, which the next boot activates.
    Lenovo,
    /// It schedules a task, and flashes during the next boot.
    Dell,
}

/// What a server does, and what has happened to it.
#[derive(Default)]
struct Board {
    vendor: Vendor,
    /// The version that waits for the next boot.
    staged: Option<String>,
    /// Whether the BIOS rejects pending settings.
    is_locked: bool,
    loses_reset_response: bool,
    is_too_busy_for_tasks: bool,
    is_off: bool,
    settings: Value,
    pending: Value,
    version: String,
    /// The version that it is installing, and when that ends.
    flashing: Option<(String, Instant)>,
    flash_time: Duration,
    has_failed: bool,
    files: usize,
    boots: usize,
    resets_while_flashing: usize,
}

impl Board {
    fn answer(&mut self, request: &str) -> Option<Value> {
        if let Some((version, _)) = self.flashing.take_if(|(_, end)| *end <= Instant::now()) {
            self.has_failed = version == "bad";
            match self.vendor {
                _ if self.has_failed => {}
                Vendor::Minimal | Vendor::Dell => self.version = version,
                Vendor::Hpe | Vendor::Lenovo => self.staged = Some(version),
            }
        }
        let link = |path: &str| json!({ "@odata.id": path });
        let (head, body) = request.split_once("\r\n\r\n")?;
        let mut words = head.split(' ');
        Some(match (words.next()?, words.next()?) {
            ("GET", "/redfish/v1/") => json!({ "UpdateService": link("/update"), "Tasks": link("/service") }),
            ("GET", "/service" | "/images") if self.vendor == Vendor::Minimal => return None,
            ("GET", "/service") => json!({ "Tasks": link("/tasks") }),
            ("GET", "/tasks") => json!({ "Members": vec![link("/task"); self.files.min(1)] }),
            ("GET", "/images") => json!({ "Members": self.images() }),
            ("GET", "/redfish/v1/Systems") => json!({ "Members": [link("/system")] }),
            ("GET", "/system") => json!({
                "PowerState": if self.is_off { "Off" } else { "On" }, "Bios": link("/bios"),
                "BiosVersion": self.version,
                "SerialNumber": self.settings["SerialNumber"],
            }),
            ("GET", "/bios") => {
                let messages = vec![json!({ "Message": "The setup is locked." }); usize::from(self.is_locked)];
                json!({ "Attributes": self.settings, "@Redfish.Settings": { "Messages": messages } })
            }
            ("GET", "/bios/Settings") => json!({ "Attributes": self.pending }),
            ("GET", "/update") => {
                let actions = json!({ "#UpdateService.SimpleUpdate": { "target": "/push" } });
                json!({ "MultipartHttpPushUri": "/push", "Actions": actions, "FirmwareInventory": link("/images") })
            }
            ("GET", "/task") => json!({ "Name": "Firmware Update: BIOS", "JobState": self.task_state() }),
            ("DELETE", "/task") => self.staged.take().map(|_| json!({}))?,
            ("PATCH", "/bios/Settings") => {
                self.pending = serde_json::from_str::<Value>(body).ok()?["Attributes"].take();
                json!({})
            }
            ("POST", "/push") => {
                let version = body.split_once("version-")?.1.split(['\r', '"']).next()?;
                self.files += 1;
                if self.vendor == Vendor::Dell {
                    self.staged = Some(version.to_owned());
                } else {
                    self.flashing = Some((version.to_owned(), Instant::now() + self.flash_time));
                }
                json!({ "@odata.id": "/task", "TaskState": "New" })
            }
            ("POST", _) => {
                self.reset(body.contains("\"On\"") || body.contains("Restart"));
                json!({})
            }
            _ => return None,
        })
    }

    fn images(&self) -> Vec<Value> {
        let image = |name: &str, version: Option<&String>| json!({ "Name": name, "Version": version });
        match self.vendor {
            Vendor::Hpe => vec![image("System ROM", self.staged.as_ref().or(Some(&self.version)))],
            Vendor::Lenovo => vec![image("UEFI", Some(&self.version)), image("UEFI-Pending", self.staged.as_ref())],
            Vendor::Minimal | Vendor::Dell => vec![image("BIOS", Some(&self.version))],
        }
    }

    fn task_state(&self) -> &'static str {
        match self.vendor {
            _ if self.flashing.is_some() => "Running",
            Vendor::Dell if self.staged.is_some() => "Scheduled",
            _ if self.has_failed => "Exception",
            _ => "Completed",
        }
    }

    fn finish_flashing(&mut self) {
        self.flashing.as_mut().expect("it is flashing").1 = Instant::now();
    }

    fn reset(&mut self, is_on: bool) {
        self.resets_while_flashing += usize::from(self.flashing.is_some());
        self.is_off = !is_on;
        if is_on {
            self.boots += 1;
            match self.staged.take() {
                Some(version) if self.vendor == Vendor::Dell => {
                    self.flashing = Some((version, Instant::now() + self.flash_time));
                }
                Some(version) => self.version = version,
                None => {}
            }
            if self.is_locked {
                self.pending = json!({});
            }
            for (name, value) in std::mem::replace(&mut self.pending, json!({})).as_object().into_iter().flatten() {
                self.settings[name] = value.clone();
            }
        }
    }
}

struct Server {
    board: Arc<Mutex<Board>>,
    service: redfish::Service,
}

impl Server {
    fn start(number: usize) -> Self {
        let settings = json!({ "Turbo": "On", "Delay": 5, "SerialNumber": format!("SN{number}X") });
        let board = Board { settings, pending: json!({}), version: "1.0".to_owned(), ..Board::default() };
        let board = Arc::new(Mutex::new(board));
        let shared = board.clone();
        let service = redfish::Service::serve_at("127.0.0.1:0", move |request| {
            let mut board = shared.lock().expect("no panic");
            let answer = board.answer(request);
            if board.loses_reset_response && request.contains("Restart") {
                return Some(("504 Gateway Timeout", String::new()));
            }
            if board.is_too_busy_for_tasks && request.starts_with("GET /tasks ") {
                return Some(("503 Service Unavailable", String::new()));
            }
            Some(answer.map_or(("404 Not Found", String::new()), |json| ("200 OK", json.to_string())))
        });
        Self { board, service }
    }

    fn board(&self) -> MutexGuard<'_, Board> {
        self.board.lock().expect("no panic")
    }

    fn attributes(&self) -> String {
        format!("bmc=https://{} pubkeys.tls_hardwaremanager={}", self.service.address, self.service.pin)
    }
}

/// Defines the group `rack`, with a node for each server.
fn rack(member: &TestMember, nodes: usize) -> Vec<Server> {
    ok(member, "group define rack bmcuser=operator bmcpass=hush-bmc");
    let servers: Vec<_> = (1..=nodes).map(Server::start).collect();
    for (index, server) in servers.iter().enumerate() {
        ok(member, &format!("node define n{} groups=rack {}", index + 1, server.attributes()));
    }
    ok(member, "wait --managed");
    servers
}

/// Starts a member whose nodes do not answer over SSH.
fn start_member() -> TestMember {
    let member = Plan::new("mgt1").wan().start();
    disable_ssh(&member);
    member
}

fn disable_ssh(member: &TestMember) {
    fs::create_dir(member.home().join("bin")).expect("our directory");
    script(&member.home().join("bin/ssh"), "exit 255");
}

/// Lets all nodes answer ping, which a canary needs in place of SSH.
fn answer_pings(member: &TestMember) {
    script(&member.home().join("bin/ping"), "exit 0");
}

fn firmware_file(member: &TestMember, version: &str) -> String {
    let path = member.home().join(format!("bios {version}.bin").replace(' ', "_"));
    fs::write(&path, format!("version-{version}")).expect("our directory");
    path.display().to_string()
}

#[track_caller]
fn check_reports(member: &TestMember, text: &str) {
    wait_until(text, PATIENCE, || member.run(&["check"]).stdout.contains(text));
}

fn files(servers: &[Server]) -> Vec<usize> {
    servers.iter().map(|server| server.board().files).collect()
}

#[test]
fn bios_drift_is_reported_and_apply_reboots_only_the_drifted_node() {
    let member = &start_member();
    let servers = rack(member, 3);
    servers[2].board().settings["Turbo"] = "Off".into();
    assert_eq!(ok(member, "bios rack"), "n[1-2]: Turbo: On\nn3: Turbo: Off\n");
    ok(member, "bios n1 --store rack");
    assert_eq!(member.attribute("n3", "bios.Turbo").as_deref(), Some("On"));
    assert_eq!(member.attribute("n3", "bios.SerialNumber"), None);
    ok(member, "monitor rack bios-drift --every 5s");
    check_reports(member, "the BIOS settings of 1 node are not the desired ones");
    assert_eq!(servers[2].board().pending, json!({}), "a monitor corrects nothing");

    let applied = ok(member, "bios rack --apply");
    assert!(applied.starts_with("n3: Turbo: Off -> On at the next boot\n"), "{applied}");
    assert!(applied.ends_with("n3: rebooted\nn3: the BIOS settings are as desired\n"), "{applied}");
    assert_eq!(servers.iter().map(|server| server.board().boots).collect::<Vec<_>>(), [0, 0, 1]);
    assert_eq!(ok(member, "bios rack --apply"), "nothing to change\n");
    assert!(ok(member, "log n3").contains("bios-apply"));

    assert_eq!(member.run(&["bios", "n1", "Delay=soon"]).code, 1);
    assert_eq!(member.attribute("n1", "bios.Delay").as_deref(), Some("5"));
    ok(member, "bios n1 Delay=9");
    assert_eq!(ok(member, "bios n[1-2] delay"), "n2: Delay: 5 (as desired)\nn1: Delay: 5 (pending: 9) (desired: 9)\n");
    assert_eq!(member.json(&["bios", "n1", "delay"])["results"][0]["bios"][0]["pending"], "9");
    // The node's spelling overrides the group's, and a later one overrides that.
    for (setting, is_drift) in [("turbo=Off", true), ("TURBO=On", false), ("turbo=Off", true)] {
        ok(member, &format!("bios n2 {setting}"));
        let drift = if is_drift { "n2: warning: Turbo is On, not Off (pending until a reboot)\n" } else { "n2: ok\n" };
        assert_eq!(member.run(&["run", "n2", "bios-drift"]).stdout, drift);
    }
    assert!(refuses(member, "attrib n1 bios.AdminPassword=hush", 65).contains("cannot hold passwords"));
}

#[test]
fn a_bad_file_stops_at_the_canary_and_a_good_one_reaches_the_baseline() {
    test_support::require!("curl");
    let member = &start_member();
    let _service = Service::start(member);
    let servers = rack(member, 3);
    ok(member, "attrib --group rack firmware.bios=2.0 collective.monitor.firmware-drift=1h");
    check_reports(member, "the firmware of 3 nodes differs from its baseline");
    assert!(member.json(&["status"])["health"].to_string().contains(r#""firmware-drift""#));
    let metrics =
        run(clean("curl").args(["-sf", "http://localhost/metrics", "--unix-socket"]).arg(member.socket())).good();
    assert!(metrics.contains(r#"code="firmware-drift""#), "{metrics}");
    let failed = member.run(&["firmware", "rack", "update", &firmware_file(member, "bad")]);
    assert!(failed.code == 1 && failed.stderr.contains("the update failed"), "{failed:?}");
    assert_eq!(files(&servers), [1, 0, 0]);

    let updated = member.ok(&["firmware", "rack", "update", &firmware_file(member, "2.0")]);
    assert_eq!(updated, "n1: BIOS: 1.0 -> 2.0\nn2: BIOS: 1.0 -> 2.0\nn3: BIOS: 1.0 -> 2.0\n");
    assert_eq!(ok(member, "run rack firmware-drift"), "n1: ok\nn2: ok\nn3: ok\n");
    wait_until("the job refreshes the monitor", PATIENCE, || !member.run(&["check"]).stdout.contains("baseline"));
    let stored = ok(member, "os list -o names");
    assert!(
        refuses(member, &format!("deploy n1 {}", stored.lines().next().expect("a file")), 64).contains("is firmware")
    );
}

#[test]
fn the_commands_of_the_firmware_guide_fix_firmware_and_bios_drift() {
    test_support::require!("curl");
    let member = &start_member();
    answer_pings(member);
    let _service = Service::start(member);
    let servers = rack(member, 3);
    ok(member, "group rename rack rack1");
    servers[0].board().version = "2.0".to_owned();
    servers[1].board().settings["Turbo"] = "Off".into();
    servers[2].board().vendor = Vendor::Dell;
    fs::write(member.home().join("bios-2.0.bin"), "version-2.0").expect("our directory");
    let mut printed = String::new();
    for heading in ["Set a baseline", "Update firmware", "Make BIOS settings uniform", "Watch for drift"] {
        let answer = run(&mut block_of_guide(member, "docs/how-to/firmware.md", heading));
        printed += &answer.stderr;
        printed += &answer.good();
    }
    // This mock has no registry.
    printed = printed.replace("n2: the BMC has no registry to validate the values with\n", "");
    for block in include_str!("../../../docs/how-to/firmware.md").split("```text\n").skip(1) {
        assert!(printed.contains(block.split("```").next().expect("a block")), "{printed}");
    }
    assert_eq!((files(&servers), boots(&servers)), (vec![0, 1, 1], vec![0, 2, 1]));
    let typo = "firmware rack1 update http://images.invalid/f --component BOIS --dry-run";
    assert!(member.run(&Vec::from_iter(typo.split(' '))).code == 1, "a dry run resolves the component");
}

fn boots(servers: &[Server]) -> Vec<usize> {
    servers.iter().map(|server| server.board().boots).collect()
}

#[test]
fn a_bios_job_reboots_only_what_differs_and_names_a_rejected_setting() {
    let member = &start_member();
    let servers = rack(member, 3);
    servers[1].board().pending = json!({ "Turbo": "Off" });
    servers[2].board().settings["Turbo"] = "Off".into();
    servers[2].board().is_locked = true;
    ok(member, "attrib --group rack bios.Turbo=On");
    let answer = member.run(&["run", "rack", "bios-apply", "reboot"]);
    assert!(answer.stderr.contains("Turbo is Off, not On; the BMC reports: The setup is locked."), "{answer:?}");
    assert_eq!((answer.code, boots(&servers)), (1, vec![0, 0, 1]));
    assert_eq!(servers[1].board().pending["Turbo"], "On");
}

#[test]
fn staged_firmware_is_sent_once_and_is_protected_while_a_boot_flashes_it() {
    let member = &start_member();
    let servers = rack(member, 1);
    servers[0].board().vendor = Vendor::Dell;
    servers[0].board().flash_time = Duration::from_hours(1);
    ok(member, "attrib n1 firmware.BIOS=2.0");
    for _ in 0..2 {
        let answer = member.run(&["firmware", "n1", "update", "http://images.invalid/version-2.0"]);
        assert!(answer.code == 0 && answer.stderr.contains("nothing has tried"), "{answer:?}");
    }
    ok(member, "power n1 reboot");
    for line in [
        "power n1 off",
        "power n1 reset --anyway",
        "power n1 reboot --force --anyway",
        "power n1 cycle --anyway --at-once 1",
    ] {
        let answer = member.run(&Vec::from_iter(line.split(' ')));
        assert!(answer.code == 1 && answer.stderr.contains("is updating firmware"), "{line}: {answer:?}");
    }
    assert_eq!((files(&servers), servers[0].board().resets_while_flashing), (vec![1], 0));
    ok(member, "power n1 off --anyway");
    assert!(servers[0].board().is_off);
}

fn update_bios(member: &TestMember, version: &str, options: &[&str]) -> (i32, String) {
    let url = format!("http://images.invalid/version-{version}");
    let answer = member.run(&[&["firmware", "rack", "update", &url, "--component", "BIOS"], options].concat());
    (answer.code, answer.stderr)
}

#[test]
fn a_job_with_a_wrong_file_can_only_be_cancelled() {
    let member = &start_member();
    let servers = rack(member, 2);
    ok(member, "attrib --group rack firmware.BIOS=2.0");
    let (_, advice) = update_bios(member, "0.9", &["--reboot"]);
    let id = advice.split_once("collective jobs cancel ").expect(&advice).1.trim();
    for order in [format!("retry {id}"), format!("resume {id}"), format!("continue {id} n1")] {
        assert!(refuses(member, &format!("jobs {order}"), 111).contains("not the baseline"));
    }
    ok(member, &format!("jobs cancel {id}"));
    assert_eq!((update_bios(member, "2.0", &[]).0, files(&servers), boots(&servers)), (0, vec![2, 1], vec![0, 0]));
}

#[test]
fn a_scheduled_file_is_replaced_by_another_one_but_not_by_itself() {
    let member = &start_member();
    let servers = rack(member, 1);
    servers[0].board().vendor = Vendor::Dell;
    ok(member, "attrib n1 firmware.BIOS=2.0");
    for (version, options, sent) in [("0.9", &[][..], 1), ("2.0", &[], 2), ("2.0", &["--reboot"], 2)] {
        let (code, error) = update_bios(member, version, options);
        assert_eq!((code, files(&servers)), (0, vec![sent]), "{error}");
    }
    assert_eq!(servers[0].board().version, "2.0");
}

#[test]
fn no_file_is_sent_while_the_outdated_nodes_have_different_baselines() {
    let member = &start_member();
    let servers = rack(member, 2);
    ok(member, "attrib --group rack firmware.BIOS=2.0");
    ok(member, "attrib n2 firmware.BIOS=1.5");
    let (code, error) = update_bios(member, "2.0", &[]);
    assert!(code != 0 && error.contains("different baselines") && files(&servers) == [0, 0], "{error}");
    let id = error.split_once("collective jobs resume ").expect(&error).1.trim();
    ok(member, "attrib n2 firmware.BIOS=1.0");
    ok(member, &format!("jobs resume {id}"));
    assert_eq!((outcome(member, id).as_str(), files(&servers)), ("done: done done", vec![1, 0]));
}

#[test]
fn an_unanswered_reset_is_unknown_and_is_not_repeated() {
    let member = &start_member();
    let servers = rack(member, 1);
    servers[0].board().loses_reset_response = true;
    assert_eq!(member.run(&["power", "n1", "reset"]).code, 109);
    let id = detach(member, "power n1 reset");
    assert_eq!((outcome(member, &id).as_str(), boots(&servers)), ("failed: unknown", vec![2]));
}

#[test]
fn the_example_action_follows_its_task() {
    let member = &start_member();
    let servers = rack(member, 2);
    member.ok(&["action", "add", concat!(env!("CARGO_MANIFEST_DIR"), "/packaging/examples/firmware-update.toml")]);
    let update = |url| member.run(&["run", "-y", "--canary", "1", "rack", "firmware-update", url]).code;
    assert_eq!((update("http://images.invalid/version-bad"), files(&servers)), (1, vec![1, 0]));
    assert_eq!((update("http://images.invalid/version-2"), files(&servers)), (0, vec![2, 1]));
}

#[test]
fn a_bmc_that_is_too_busy_for_its_tasks_is_reset_only_with_anyway() {
    let member = start_member();
    let servers = rack(&member, 1);
    servers[0].board().vendor = Vendor::Dell;
    ok(&member, "power n1 reset");
    servers[0].board().is_too_busy_for_tasks = true;
    for line in ["power n1 reset", "power n1 cycle", "power n1 off"] {
        let answer = member.run(&line.split(' ').collect::<Vec<_>>());
        assert!(answer.code != 0 && answer.stderr.contains("--anyway"), "{line}: {answer:?}");
    }
    assert_eq!(servers[0].board().boots, 1);
    for line in ["power n1 reset --anyway", "power n1 cycle --anyway", "power n1 off --anyway"] {
        ok(&member, line);
    }
    let board = servers[0].board();
    assert!(board.boots == 3 && board.is_off);
}

#[test]
fn only_fencing_interrupts_an_update_even_if_its_manager_has_died() {
    test_support::require!("curl");
    let mut member = start_member();
    let _service = Service::start(&member);
    let servers = rack(&member, 1);
    servers[0].board().flash_time = Duration::from_hours(1);
    let id = detach(&member, &format!("firmware n1 update {}", firmware_file(&member, "2.0")));
    wait_until("the BMC has the file", PATIENCE, || files(&servers) == [1]);
    let is_protected = |member: &TestMember| {
        for line in ["power n1 off", "power n1 reset --anyway", "bmcreset n1 --anyway", "power n1 cycle --anyway"] {
            let answer = member.run(&line.split(' ').collect::<Vec<_>>());
            assert!(answer.code == 107 && answer.stderr.contains("updating its firmware"), "{line}: {answer:?}");
        }
    };
    is_protected(&member);
    assert!(refuses(&member, "node remove n1", 75).contains("is updating n1"));
    member.kill();
    member.start();
    wait_until("it watches", PATIENCE, || member.run(&["jobs", "show", &id]).stdout.contains("watch the update"));
    is_protected(&member);
    assert_eq!((files(&servers), servers[0].board().resets_while_flashing), (vec![1], 0));
    ok(&member, "power n1 off --anyway");
    servers[0].board().finish_flashing();
    assert_eq!(outcome(&member, &id), "done: done");
    ok(&member, "power n1 on");
}

/// Kills members while a mixed rack is brought to its baseline, and while another user tries to reset the nodes. An
/// operator steps in only for a node whose upload was interrupted.
fn update_with_kills(nodes: usize, at_once: usize, kills: usize) {
    let mut members = ["mgt1", "mgt2", "mgt3"].map(|name| Plan::new(name).lan().start());
    members.iter().for_each(disable_ssh);
    members.iter().for_each(answer_pings);
    assemble(&members);
    let _services = members.each_ref().map(Service::start);
    let servers = rack(&members[0], nodes);
    for (index, server) in servers.iter().enumerate() {
        let mut board = server.board();
        board.vendor = [Vendor::Lenovo, Vendor::Hpe, Vendor::Dell][index % 3];
        ["2.0", "1.0", "1.5", "1.0", "2.1"][index % 5].clone_into(&mut board.version);
        board.flash_time = Duration::from_secs(4);
    }
    let outdated: Vec<_> = servers.iter().map(|server| usize::from(server.board().version != "2.0")).collect();
    let home = members[0].home().to_owned();
    for step in ["drain", "undrain"] {
        let definition = home.join(format!("{step}.toml"));
        let text = format!("command = ['touch', '{}/{step}-{{node}}']\nrepeatable = true\n", home.display());
        fs::write(&definition, text).expect("our directory");
        ok(&members[0], &format!("action add {}", definition.display()));
    }
    ok(&members[0], "attrib --group rack firmware.BIOS=2.0");
    let file = firmware_file(&members[0], "2.0");
    let options = format!("--component BIOS --reboot --before drain --after undrain --at-once {at_once}");
    let command = format!("firmware rack update {file} {options}");
    let id = detach(&members[0], &command);
    fs::remove_file(file).expect("our file");
    for kill in 0..kills {
        let sent: usize = files(&servers).iter().sum();
        wait_until("another BMC gets the file", PATIENCE * 10, || {
            retry_interrupted_uploads(&members[0], &id, &servers) || files(&servers).iter().sum::<usize>() > sent
        });
        members[kill % 3].kill();
        members[kill % 3].start();
        if let Some(index) = servers.iter().position(|server| server.board().flashing.is_some()) {
            members[(kill + 1) % 3].run(&["power", &format!("n{}", index + 1), "diag", "--anyway", "--timeout", "2s"]);
        }
    }
    wait_until("the job is done", PATIENCE * 30, || retry_interrupted_uploads(&members[0], &id, &servers));
    assert!(servers.iter().all(|server| server.board().resets_while_flashing == 0));
    assert!(servers.iter().all(|server| server.board().version == "2.0"));
    let take_marks = |step: &str| -> Vec<_> {
        (1..=nodes).map(|node| usize::from(fs::remove_file(home.join(format!("{step}-n{node}"))).is_ok())).collect()
    };
    assert_eq!([&take_marks("drain"), &take_marks("undrain")], [&outdated; 2]);

    firmware_file(&members[0], "2.0");
    ok(&members[0], &command);
    assert_eq!([&files(&servers), &boots(&servers)], [&outdated; 2]);
    assert_eq!(take_marks("drain"), vec![0; nodes]);
}

/// Returns whether the job is done.
fn retry_interrupted_uploads(member: &TestMember, id: &str, servers: &[Server]) -> bool {
    let received = files(servers);
    let job: Value = serde_json::from_str(&member.run(&["jobs", "show", id, "-o", "json"]).stdout).unwrap_or_default();
    for node in job["jobs"][0]["nodes"].as_array().into_iter().flatten() {
        assert_ne!(node["state"], "failed", "{node}");
        if node["state"] == "unknown" {
            let name = node["node"].as_str().expect("a name");
            assert_eq!(received[name[1..].parse::<usize>().expect("a number") - 1], 0, "{node}");
            member.run(&["jobs", "retry", id, name, "--unknown"]);
        }
    }
    // The job takes minutes, and each poll starts a process.
    std::thread::sleep(Duration::from_millis(500));
    job["jobs"][0]["state"] == "done"
}

#[test]
fn no_bmc_gets_a_file_twice_when_members_die() {
    test_support::require!("curl");
    update_with_kills(3, 1, 2);
}

#[test]
#[ignore = "takes minutes; .ci/nightly runs it"]
fn fifty_bmcs_are_updated_through_ten_kills() {
    update_with_kills(50, 3, 10);
}

#[test]
fn a_replaced_board_keeps_its_place_and_loses_its_identity() {
    let member = &start_member();
    let _old = rack(member, 1);
    ok(member, "attrib n1 location.u=7 net.hwaddr=02:00:00:00:00:01 id.serial=SN1X pubkeys.ssh=old bmcpass=hush-old");
    let new = Server::start(2);
    ok(member, &format!("node replace n1 bmc=https://{} --dry-run", new.service.address));
    assert_eq!(member.attribute("n1", "id.serial").as_deref(), Some("SN1X"));
    ok(member, &format!("node replace n1 bmc=https://{}", new.service.address));
    let found = ["location.u", "net.hwaddr", "pubkeys.ssh", "id.serial", "pubkeys.tls_hardwaremanager"];
    let expected = [Some("7"), None, None, Some("SN2X"), Some(new.service.pin.as_str())];
    assert_eq!(found.map(|name| member.attribute("n1", name)), expected.map(|value| value.map(str::to_owned)));
    let inherited = data_encoding::BASE64.encode(b"operator:hush-bmc");
    assert!(!new.service.requests_with(&inherited).is_empty(), "it has the password of its group again");
}
