//! Tests of BIOS settings, firmware updates and `node replace`, with real members and the real `bmc`.

use std::sync::{Arc, Mutex, MutexGuard};
use std::time::{Duration, Instant};

use serde_json::{Value, json};

use super::*;
use crate::redfish;

/// What a server does, and what has happened to it.
#[derive(Default)]
struct Board {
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
            if !self.has_failed {
                self.version = version;
            }
        }
        let link = |path: &str| json!({ "@odata.id": path });
        let (head, body) = request.split_once("\r\n\r\n")?;
        let mut words = head.split(' ');
        Some(match (words.next()?, words.next()?) {
            ("GET", "/redfish/v1/") => json!({ "UpdateService": link("/update") }),
            ("GET", "/redfish/v1/Systems") => json!({ "Members": [link("/system")] }),
            ("GET", "/system") => json!({
                "PowerState": if self.is_off { "Off" } else { "On" }, "Bios": link("/bios"), "BiosVersion": self.version,
                "SerialNumber": self.settings["SerialNumber"],
            }),
            ("GET", "/bios") => json!({ "Attributes": self.settings }),
            ("GET", "/bios/Settings") => json!({ "Attributes": self.pending }),
            ("GET", "/update") => {
                json!({ "MultipartHttpPushUri": "/push", "Actions": { "#UpdateService.SimpleUpdate": { "target": "/push" } } })
            }
            ("GET", "/task") if self.flashing.is_some() => json!({ "TaskState": "Running" }),
            ("GET", "/task") => json!({ "TaskState": if self.has_failed { "Exception" } else { "Completed" } }),
            ("PATCH", "/bios/Settings") => {
                self.pending = serde_json::from_str::<Value>(body).ok()?["Attributes"].take();
                json!({})
            }
            ("POST", "/push") => {
                let version = body.split_once("version-")?.1.split(['\r', '"']).next()?;
                self.files += 1;
                self.flashing = Some((version.to_owned(), Instant::now() + self.flash_time));
                json!({ "@odata.id": "/task", "TaskState": "New" })
            }
            ("POST", _) => {
                self.reset(body.contains("\"On\""));
                json!({})
            }
            _ => return None,
        })
    }

    fn reset(&mut self, is_on: bool) {
        self.resets_while_flashing += usize::from(self.flashing.is_some());
        self.is_off = !is_on;
        if is_on {
            self.boots += 1;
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
            let answer = shared.lock().expect("no panic").answer(request);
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
    fs::create_dir(member.home().join("bin")).expect("our directory");
    script(&member.home().join("bin/ssh"), "exit 255");
    member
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
fn the_odd_machine_stands_out_and_is_the_only_one_that_reboots() {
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
    assert!(refuses(member, "attrib n1 bios.AdminPassword=hush", 65).contains("cannot hold passwords"));
}

#[test]
fn a_bad_file_stops_at_the_canary_and_a_good_one_reaches_the_baseline() {
    let member = &start_member();
    let _service = Service::start(member);
    let servers = rack(member, 3);
    ok(member, "attrib --group rack firmware.bios=2.0 collective.monitor.firmware-drift=5s");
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
    let stored = ok(member, "os list -o names");
    assert!(
        refuses(member, &format!("deploy n1 {}", stored.lines().next().expect("a file")), 64).contains("is firmware")
    );
}

#[test]
fn the_guide_brings_a_rack_from_drift_to_order() {
    let member = &start_member();
    let _service = Service::start(member);
    let servers = rack(member, 2);
    ok(member, "group rename rack rack1");
    servers[1].board().settings["Turbo"] = "Off".into();
    fs::write(member.home().join("bios.bin"), "version-2.0").expect("our directory");
    for heading in ["Make BIOS settings uniform", "Update firmware", "Watch for drift"] {
        run(&mut block_of_guide(member, "docs/how-to/firmware.md", heading)).good();
    }
    assert_eq!(servers[1].board().settings["Turbo"], "On");
    assert_eq!(ok(member, "run rack1 firmware-drift"), "n1: ok\nn2: ok\n");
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
fn only_fencing_interrupts_an_update_even_if_its_manager_has_died() {
    let mut member = start_member();
    let _service = Service::start(&member);
    let servers = rack(&member, 1);
    servers[0].board().flash_time = Duration::from_secs(3_600);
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
    assert_eq!(outcome(&member, &id), "failed: unknown");
    is_protected(&member);
    assert_eq!((files(&servers), servers[0].board().resets_while_flashing), (vec![1], 0));
    ok(&member, "power n1 off --anyway");
    ok(&member, &format!("jobs continue {id}"));
    assert_eq!(outcome(&member, &id), "done: done");
    ok(&member, "power n1 on");
}

/// Kills members during an update, while another user keeps resetting the nodes. An operator continues the job.
fn update_with_kills(nodes: usize, kills: usize) {
    let mut members = ["mgt1", "mgt2", "mgt3"].map(|name| Plan::new(name).lan().start());
    assemble(&members);
    let _services = members.each_ref().map(Service::start);
    let servers = rack(&members[0], nodes);
    servers.iter().for_each(|server| server.board().flash_time = Duration::from_secs(4));
    let file = firmware_file(&members[0], "2.0");
    let id = detach(&members[0], &format!("firmware rack update {file} --at-once 3 --max-failures {nodes}"));
    fs::remove_file(file).expect("our file");
    let is_flashing = |server: &Server| server.board().flashing.as_ref().is_some_and(|(_, end)| *end > Instant::now());
    let operate = |member: &TestMember| {
        let job =
            serde_json::from_str::<Value>(&member.run(&["jobs", "show", &id, "-o", "json"]).stdout).unwrap_or_default();
        for node in job["jobs"][0]["nodes"].as_array().into_iter().flatten().filter(|it| it["state"] == "unknown") {
            let name = node["node"].as_str().expect("a name");
            let server = &servers[name[1..].parse::<usize>().expect("a number") - 1];
            if server.board().files == 0 {
                member.run(&["jobs", "retry", &id, name, "--unknown"]);
            } else if !is_flashing(server) {
                member.run(&["jobs", "continue", &id, name]);
            }
        }
        if job["jobs"][0]["counts"]["failed"] != 0 {
            member.run(&["jobs", "retry", &id]);
        }
        job["jobs"][0]["state"] == "done"
    };
    for kill in 0..kills {
        let sent: usize = files(&servers).iter().sum();
        wait_until("another BMC gets the file", PATIENCE * 4, || {
            operate(&members[0]);
            files(&servers).iter().sum::<usize>() > sent
        });
        members[kill % 3].kill();
        members[kill % 3].start();
        for (index, _) in servers.iter().enumerate().filter(|(_, server)| is_flashing(server)) {
            members[(kill + 1) % 3].run(&["power", &format!("n{}", index + 1), "off", "--timeout", "2s"]);
        }
    }
    wait_until("the job is done", PATIENCE * 10, || operate(&members[0]));
    assert_eq!(files(&servers), vec![1; nodes]);
    assert!(servers.iter().all(|server| server.board().resets_while_flashing == 0));
}

#[test]
fn no_bmc_gets_a_file_twice_when_members_die() {
    update_with_kills(8, 2);
}

#[test]
#[ignore = "takes minutes; .ci/nightly runs it"]
fn fifty_bmcs_are_updated_through_ten_kills() {
    update_with_kills(50, 10);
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
