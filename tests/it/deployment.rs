//! Tests OS deployment with real members and boot services on loopback, where each node is a source address.
//! `tests/boot/lab.py` boots virtual machines through DHCP and TFTP.

mod backups;
mod deliveries;
mod dns;
mod effects;
mod families;
mod firmware;
mod image_edits;
mod image_files;
mod images;
mod interfaces;
mod lost_sessions;
mod notes;
mod overlays;
mod pool;
mod prerequisites;
mod proofs;
mod readiness;
mod revisions;
mod rollback_hints;
mod routes;
mod states;
mod tickets;

use std::collections::BTreeSet;
use std::fs::{self, File};
use std::os::unix::fs::symlink;
use std::os::unix::process::CommandExt;
use std::path::{Path, PathBuf};
use std::process::{Child, Command, Stdio};

use crate::operations::jobs::{Machines, detach, interrupt, outcome};
use crate::support::commands::{answer, at_terminal, in_background, until_asked};
use crate::support::scripts::script;
use crate::support::test_member::{
    COLLECTIVE, Output, PATIENCE, Plan, TestMember, assemble, clean, run, three_on_lan, wait_for, wait_until,
};

const KERNEL: &str = "not really a kernel";
const INSTALLER: &str = "#!ipxe\nINSTALLER {{ self_path }} {{ files.linux }} {{ servers | length }}\n";
const ANSWERS: &str = "{{ node.name }} {{ node.crypted.rootpassword | default('-') }} {{ node.secret | list }}\n";

/// A program that runs until it is dropped.
struct Process(Child);

impl Drop for Process {
    fn drop(&mut self) {
        let _ = self.0.kill();
        let _ = self.0.wait();
    }
}

/// The boot service of one member.
struct Service {
    process: Process,
    url: String,
}

impl Service {
    fn start(member: &TestMember) -> Self {
        Self::start_with(member.client(), &member.home().join("boot"))
    }

    fn start_with(mut client: Command, dir: &Path) -> Self {
        let log = dir.with_extension("log");
        client.args(["os", "serve", "--listen", "127.0.0.1:0", "--state-dir"]).arg(dir);
        if client.get_envs().all(|(name, value)| name != "COLLECTIVE_BOOT" || value.is_none()) {
            client.env("COLLECTIVE_BOOT", "127.0.0.0/24");
        }
        client.env("COLLECTIVE_BOOT_DHCP", "false");
        let process = Process(client.stderr(File::create(&log).expect("our directory")).spawn().expect("it starts"));
        let url = wait_for("the boot service listens", PATIENCE, || {
            let log = fs::read_to_string(&log).ok()?;
            Some(format!("http://{}", log.split_once("serving HTTP on ")?.1.split_once('\n')?.0))
        });
        let service = Self { process, url };
        service.wait_for_metric("collective_boot_quorum 1");
        service
    }

    /// Sends a request from an address, and returns the status and the body.
    fn curl(&self, from: &str, path: &str, more: &[&str]) -> (u16, String) {
        let mut curl = clean("curl");
        curl.args(["-sS", "--noproxy", "*", "--path-as-is", "-w", "%{http_code}", "--interface", from]);
        let mut body = run(curl.args(more).arg(format!("{}{path}", self.url))).good();
        (body.split_off(body.len() - 3).parse().expect("a status"), body)
    }

    fn get(&self, node: u8, path: &str) -> (u16, String) {
        self.curl(&format!("127.0.0.{}", 100 + node), path, &[])
    }

    fn post(&self, path: &str, body: &str) -> u16 {
        self.curl("127.0.0.99", path, &["--data-binary", body]).0
    }

    fn boot(&self, node: u8) -> String {
        self.get(node, &format!("/boot?mac=02-00-00-00-00-0{node}")).1
    }

    /// Boots a node until it gets the installer. Returns the words of the script's line.
    #[track_caller]
    fn install(&self, node: u8) -> Vec<String> {
        wait_for("the installer is served", PATIENCE, || {
            Some(self.boot(node).split_once("INSTALLER ")?.1.split_whitespace().map(str::to_owned).collect())
        })
    }

    #[track_caller]
    fn serves_no_installer(&self, node: u8) {
        for path in ["/boot", "/boot?retry", "/self/boot.ipxe"] {
            let (_, body) = self.get(node, path);
            assert!(!body.contains("INSTALLER"), "{path}: {body}");
        }
    }

    #[track_caller]
    fn wait_for_metric(&self, line: &str) {
        wait_until(line, PATIENCE, || self.get(0, "/metrics").1.lines().any(|found| found == line));
    }
}

#[track_caller]
fn ok(member: &TestMember, line: &str) -> String {
    member.ok(&line.split(' ').collect::<Vec<_>>())
}

#[track_caller]
fn refuses(member: &TestMember, line: &str, code: i32) -> String {
    member.refuses(&line.split(' ').collect::<Vec<_>>(), code)
}

/// Returns the command that runs the `sh` block under a heading of a guide, in the member's directory.
fn block_of_guide(member: &TestMember, page: &str, heading: &str) -> Command {
    let text = fs::read_to_string(Path::new(env!("CARGO_MANIFEST_DIR")).join(page)).expect("the page");
    let section = text.split_once(&format!("## {heading}\n")).expect("the heading").1;
    let block = section.split("```sh\n").nth(1).and_then(|rest| rest.split("```").next()).expect("a block");
    // The test runs the boot service itself, because `os enable` would change /etc.
    let prelude = format!(r#"collective() {{ [ "$1 $2" = "os enable" ] || {COLLECTIVE} "$@"; }}"#);
    let mut shell = clean("sh");
    shell.args(["-ec", &format!("{prelude}\n{block}")]).env("COLLECTIVE_SOCKET", member.socket());
    shell.current_dir(member.home()).stdin(Stdio::null());
    shell
}

/// Returns the data on all nodes that the member sends to its boot service.
fn boot_nodes(member: &TestMember) -> serde_json::Value {
    let body = r#"{"request":"boot-nodes","member":"mgt1","known":[]}"#;
    let mut curl = clean("curl");
    curl.args(["-sf", "-H", "Content-Type: application/json", "-d", body, "http://localhost/v1/requests"]);
    serde_json::from_str(&run(curl.arg("--unix-socket").arg(member.socket())).good()).expect("JSON")
}

/// Writes a profile with one file, and returns its directory.
fn write_profile(member: &TestMember, name: &str, kind: &str, boot_script: &str) -> String {
    let dir = member.home().join(name);
    let manifest = format!("kind = '{kind}'\n[files]\nlinux = {{ path = 'vmlinuz' }}\n");
    fs::create_dir_all(&dir).expect("our directory");
    for (file, text) in
        [("profile.toml", &*manifest), ("vmlinuz", KERNEL), ("boot.ipxe", boot_script), ("answers", ANSWERS)]
    {
        fs::write(dir.join(file), text).expect("our directory");
    }
    dir.display().to_string()
}

/// Defines n1 to n4 and the profile `tiny`.
fn prepare(member: &TestMember) {
    ok(member, "node define n[1-4] net.ipv4_address=127.0.0.10{n1} net.hwaddr=02:00:00:00:00:0{n1} bmcpass=hush-bmc");
    member.ok(&["os", "add", &write_profile(member, "tiny", "install", INSTALLER)]);
}

fn one_member() -> (TestMember, Service) {
    let member = Plan::new("mgt1").wan().start();
    let service = Service::start(&member);
    prepare(&member);
    (member, service)
}

#[track_caller]
fn state(member: &TestMember, node: &str) -> String {
    let found = &member.json(&["deploy", node])["nodes"][0];
    format!("{} {}", found["state"].as_str().unwrap_or("-"), found["detail"].as_str().unwrap_or_default())
}

#[test]
fn a_node_is_installed_through_any_member_and_never_again_by_one_that_is_behind() {
    test_support::require!("curl");
    let mut members = three_on_lan();
    let services = members.each_ref().map(Service::start);
    prepare(&members[0]);
    wait_until("all members have the files", PATIENCE, || ok(&members[1], "os list").contains("install  mgt[1-3]"));
    ok(&members[0], "attrib n1 deployment.lock=autolock crypted.rootpassword=hush-root");
    ok(&members[0], "attrib n4 collective.managercandidates=mgt2");
    ok(&members[0], "node define n5 net.ipv4_address=127.0.0.105 deployment.profile=live");
    members[0].ok(&["os", "add", &write_profile(&members[0], "live", "diskless", "#!ipxe\nLIVE\n")]);
    ok(&members[0], "deploy n[1-4] tiny --prepare");
    services[0].serves_no_installer(4);

    let words = services[2].install(1);
    let (own, kernel) = (&words[0], &words[1]);
    assert_eq!(words[2], "3");
    assert_eq!(services[1].get(1, kernel), (200, KERNEL.to_owned()));
    assert_eq!(services[1].curl("127.0.0.101", kernel, &["-r", "4-9"]), (206, "really".to_owned()));
    let (_, answers) = services[1].get(1, &format!("{own}/answers"));
    assert!(answers.starts_with("n1 $") && answers.ends_with(" []\n"), "{answers}");
    assert_eq!(services[1].get(1, "/self/answers").0, 403);

    // The serving member dies with n1 to n3 armed in its copy, and all three end meanwhile.
    members[2].kill();
    assert_eq!(services[2].post(&format!("{own}/state"), "done"), 503);
    wait_until("done is stored", PATIENCE, || services[0].post(&format!("{own}/state"), "done") == 200);
    assert_eq!(services[1].post(&format!("{own}/state"), "done"), 200, "a report may be repeated");
    ok(&members[0], "deploy n2 --cancel");
    ok(&members[1], "attrib n3 deployment.lock=locked");
    members[0].sees("n1", "deployment.lock", "locked");
    members[0].sees("n1", "deployment.profile", "tiny");
    let check = || (1..=3).for_each(|node| services.iter().for_each(|service| service.serves_no_installer(node)));
    check();
    members[0].kill();
    members[1].kill();
    members[2].start();
    assert_eq!(ok(&members[2], "deploy n[1-3] -o json").matches("\"state\": \"waiting\"").count(), 2, "it is behind");
    check();
    assert!(services[2].boot(2).contains(&format!("{}/boot?retry", services[0].url)), "it names the others");
    wait_until("a diskless node boots without quorum", PATIENCE, || services[2].boot(5).contains("LIVE"));
    members[1].start();
    wait_until("mgt3 has caught up", PATIENCE, || {
        check();
        services[2].boot(1).contains("nothing to boot")
    });
    let log = ok(&members[1], "log n1");
    for entry in [" deploy n", "start-installation n1 from 127.0.0.101", "report-installation n1 done"] {
        assert!(log.contains(entry), "{log}");
    }
}

#[test]
fn no_attribute_undo_or_restore_arms_a_deployment() {
    test_support::require!("curl");
    let (member, service) = one_member();
    ok(&member, "group define rack1");
    ok(&member, "attrib n1 groups=rack1");
    ok(&member, "attrib n1 deployment.pendingprofile=tiny");
    service.serves_no_installer(1);
    let backup = member.home().join("backup.tar").display().to_string();
    for (end, undo) in [
        ("deploy n1 --cancel", "attrib undo n1 -y"),
        ("attrib n1 deployment.pendingprofile=", "attrib n1 deployment.pendingprofile=tiny"),
        ("attrib n1 deployment.lock=locked", "attrib n1 -c deployment.lock"),
        ("attrib --group rack1 deployment.lock=locked", "attrib --group rack1 -c deployment.lock"),
        ("node remove n1", &format!("restore {backup} -y")),
    ] {
        ok(&member, "deploy n1 tiny -p");
        let _ = fs::remove_file(&backup);
        member.ok(&["backup", "--secrets", &backup]);
        ok(&member, end);
        service.serves_no_installer(1);
        ok(&member, undo);
        // Only an explicit assignment may set the pending profile, and never an undo or a restore.
        let is_typed = !undo.contains("undo") && !undo.contains("restore");
        assert_eq!(member.attribute("n1", "deployment.pendingprofile").as_deref(), is_typed.then_some("tiny"), "{end}");
        assert_ne!(member.attribute("n1", "deployment.state").as_deref(), Some("waiting"), "{end}");
        service.serves_no_installer(1);
    }
    ok(&member, "deploy n1 tiny -p");
    ok(&member, "attrib n1 net.ipv4_address=127.0.0.101 net.hwaddr=02:00:00:00:00:01");
    ok(&member, "node rename n1 gpu1");
    service.install(1);
}

#[test]
fn a_deployment_ends_with_its_reason() {
    test_support::require!("curl");
    let (member, service) = one_member();
    ok(&member, "deploy n[1-3] tiny -p");
    let old = service.install(1).remove(0);
    assert_eq!(service.post(&format!("{old}/state"), "partitioning\x1b[2J"), 200);
    assert_eq!(state(&member, "n1"), "installing partitioning [2J");
    service.install(1);
    service.serves_no_installer(1);
    assert_eq!(state(&member, "n1"), "failed the installer started 2 times and did not finish");
    ok(&member, "deploy n1 tiny -p");
    assert_eq!(service.post(&format!("{old}/state"), "done"), 403);
    assert_eq!(state(&member, "n1"), "waiting ");

    let own = service.install(2).remove(0);
    assert_eq!(service.post(&format!("{own}0/state"), "done"), 403);
    assert_eq!(service.post(&format!("{own}/state"), "failed no disk"), 200);
    assert_eq!(state(&member, "n2"), "failed no disk");
    assert_eq!(member.run(&["deploy", "n2", "--wait"]).code, 1);

    ok(&member, "node define x9 net.ipv4_address=127.0.0.103");
    assert!(service.boot(3).contains("n3 and x9 both have 127.0.0.103"));
    member.ok(&[
        "os",
        "add",
        &write_profile(&member, "typo", "install", "#!ipxe\nINSTALLER {{ node.location.rack }}\n"),
    ]);
    assert!(refuses(&member, "deploy n4 typo -p", 65).contains("boot.ipxe, line 2"));
    for line in ["attrib n4 location.rack=r1", "deploy n4 typo -p", "attrib n4 -c location.rack"] {
        ok(&member, line);
    }
    service.serves_no_installer(4);
    assert!(state(&member, "n4").starts_with("failed boot.ipxe, line 2"));
    service.wait_for_metric("collective_deployments{state=\"failed\"} 3");
}

#[test]
fn deploy_reboots_the_nodes_unless_they_are_locked_or_reserved() {
    test_support::require!("curl");
    let (member, service) = one_member();
    let bin = member.home().join("bin");
    fs::create_dir(&bin).expect("our directory");
    script(&bin.join("bmc"), "echo $COLLECTIVE_NODE $* >>\"$(dirname \"$0\")/calls\"; echo $2");
    symlink(COLLECTIVE, bin.join("nodedeploy")).expect("our directory");
    let nodedeploy = |line: &str| {
        run(clean(&bin.join("nodedeploy").to_string_lossy())
            .env("COLLECTIVE_SOCKET", member.socket())
            .args(line.split(' ')))
    };
    ok(&member, "attrib n[1-4] bmc=127.0.1.{n1}");
    ok(&member, "attrib n3 deployment.lock=locked");
    ok(&member, "wait --managed");
    run(member.client().env("SUDO_USER", "anna").args(["reserve", "n4", "--for", "1h", "burn-in"])).good();
    assert!(refuses(&member, "deploy n[1-3] tiny --anyway", 107).contains("locked on n3"));
    if nix::unistd::geteuid().is_root() {
        assert!(refuses(&member, "deploy n1,n4 tiny", 107).contains("n4 is reserved by anna"));
    }
    assert!(refuses(&member, "deploy n1 tinny", 105).contains("did you mean tiny?"));
    let limited = member.run(&["deploy", "n[1-2]", "tiny", "-m", "1"]);
    assert!(limited.code == 107 && limited.stderr.contains("exceeds the limit of 1"), "{limited:?}");
    nodedeploy("n1 tiny").refused(64);
    ok(&member, "deploy n[1-2] tiny --dry-run");
    assert_eq!(ok(&member, "deploy"), "");

    ok(&member, "deploy n[1-2] tiny --at-once 1");
    let calls = fs::read_to_string(bin.join("calls")).expect("the BMCs were called");
    assert!(calls.ends_with("n1 bootdev network\nn1 power boot\nn2 bootdev network\nn2 power boot\n"), "{calls}");
    assert!(ok(&member, "deploy").contains("waiting  2      n[1-2]  tiny"));
    assert!(refuses(&member, "os remove tiny", 107).contains("being deployed"));
    assert_eq!(nodedeploy("-c n2").good(), "n2: No profile pending or applied\n");
    assert!(nodedeploy("-r -n n[1-2]").refused(105).contains("no profile to repeat on n2"));
    assert_eq!(nodedeploy("-r n1").good(), "");
    let states = "n1: pending: tiny (node authentication armed)\nn2: No profile pending or applied\n";
    assert_eq!(nodedeploy("n[1-2]").good(), states);
    assert_eq!(fs::read_to_string(bin.join("calls")).expect("it exists"), calls, "without -n, no node reboots");
    nodedeploy("n2 -n tiny").good();
    assert_eq!(state(&member, "n2"), "waiting ");
    let page =
        run(clean("curl").args(["-sf", "http://localhost/", "--unix-socket"]).arg(member.status_socket())).good();
    let row = r#"waiting</td><td class="nodes"><span class="whole">n[1-2]<"#;
    assert!(page.contains("OS deployments") && page.contains(row), "{page}");

    fs::remove_file(bin.join("calls")).expect("our directory");
    ok(&member, "deploy n1 tiny --media");
    let calls = fs::read_to_string(bin.join("calls")).expect("the BMC was called");
    let url = format!("{}/media/n1.iso", service.url);
    assert_eq!(calls, format!("n1 media detach\nn1 media attach {url}\nn1 bootdev cd\nn1 power boot\n"));
    assert_eq!(service.get(9, "/media/n9.iso").0, 404);
    refuses(&member, "deploy n1 tiny --media=127.0.0.1:7463", 64);

    ok(&member, "deploy n[1-2] --cancel");
    script(&bin.join("bmc"), "[ $COLLECTIVE_NODE.$2 != n2.attach ]");
    assert_eq!(member.run(&["deploy", "n[1-2]", "tiny", "--media"]).code, 1);
    assert!(state(&member, "n1") == "waiting " && state(&member, "n2").starts_with("cancelled"));
}

/// Starts a member whose nodes have BMCs.
fn one_member_with_machines() -> (TestMember, Service, Machines) {
    let (member, service) = one_member();
    let machines = Machines::install(std::slice::from_ref(&member));
    ok(&member, "attrib n[1-4] bmc=127.0.1.{n1}");
    ok(&member, "wait --managed");
    (member, service, machines)
}

#[test]
fn an_interrupted_deployment_arms_only_the_nodes_that_it_reboots() {
    test_support::require!("curl");
    let (member, _service, machines) = one_member_with_machines();
    machines.set("hold n1 bootdev network");
    let client = in_background(&member, &["deploy", "n[1-4]", "tiny", "--at-once", "1"]);
    machines.wait_for("n1 bootdev network");
    interrupt(client);
    machines.clear("hold n1 bootdev network");

    let id = ok(&member, "jobs list -o names");
    assert_eq!(outcome(&member, id.trim()), "paused: done waiting waiting waiting");
    assert_eq!(machines.calls(), ["n1 bootdev network", "n1 power boot"]);
    assert!(ok(&member, "status").contains("Armed     n1 (1 node)"));
    let warns = |line: &str| member.run(&line.split(' ').collect::<Vec<_>>()).stderr.contains("armed");
    assert!(warns("power n[1-2] reset") && !warns("power n2 reset") && !warns("power n1 status"));
    ok(&member, "deploy n1 --cancel");
    assert!(!ok(&member, "status").contains("Armed"));
}

#[test]
fn a_cancellation_keeps_a_job_from_deploying_its_waiting_nodes() {
    test_support::require!("curl");
    let (member, service, machines) = one_member_with_machines();
    machines.set("hold n1 bootdev network");
    let id = detach(&member, "deploy n[1-3] tiny --at-once 1 --max-failures 9");
    machines.wait_for("n1 bootdev network");
    ok(&member, "deploy n[1-2] --cancel");
    machines.clear("hold n1 bootdev network");
    assert_eq!(service.post(&format!("{}/state", service.install(3)[0]), "done"), 200);
    assert_eq!(outcome(&member, &id), "failed: failed failed done");
    assert_eq!(machines.calls(), ["n1 bootdev network", "n3 bootdev network", "n3 power boot"]);
    service.serves_no_installer(2);
}

#[test]
fn a_paused_job_does_not_deploy_a_node_whose_deployment_was_cancelled() {
    test_support::require!("curl");
    let (member, service, machines) = one_member_with_machines();
    let id = detach(&member, "deploy n[1-2] tiny --at-once 1");
    assert_eq!(service.post(&format!("{}/state", service.install(1)[0]), "failed no disk"), 200);
    assert_eq!(outcome(&member, &id), "paused: failed waiting");
    ok(&member, "deploy n2 --cancel");
    ok(&member, &format!("jobs resume {id}"));
    assert!(outcome(&member, &id).ends_with("failed failed"));
    assert!(!machines.calls().iter().any(|call| call.starts_with("n2")));
}

#[test]
fn a_failed_installation_stops_a_rollout() {
    test_support::require!("curl");
    let (member, service, machines) = one_member_with_machines();
    let id = detach(&member, "deploy n[1-3] tiny --at-once 1");
    assert_eq!(service.post(&format!("{}/state", service.install(1)[0]), "done"), 200);
    assert_eq!(service.post(&format!("{}/state", service.install(2)[0]), "failed no disk"), 200);
    assert_eq!(outcome(&member, &id), "paused: done failed waiting");
    assert!(ok(&member, &format!("jobs show {id}")).contains("no disk"));
    assert!(!machines.calls().iter().any(|call| call.starts_with("n3")));
    service.serves_no_installer(3);
}

#[test]
fn an_installation_prompts_even_for_one_node_and_names_the_disks() {
    test_support::require!("curl");
    let (member, _service, machines) = one_member_with_machines();
    ok(&member, "attrib n1 deployment.storage=/dev/sdb");
    for (line, disks) in [
        ("deploy n1 tiny", "erases disk /dev/sdb on n1"),
        ("deploy n1 tiny --prepare", "erases disk /dev/sdb on n1"),
        ("deploy n2 tiny", "possibly all, on n2"),
    ] {
        let (code, screen) = at_terminal(&member, line, "n\n");
        assert!(code == Some(107) && screen.contains(disks) && screen.contains("[y/N]"), "{line}: {screen}");
    }

    // The answer is for the disk that was shown.
    for (line, other) in [("deploy n1 tiny", "/dev/sdc"), ("deploy n1 tiny --prepare", "/dev/sdd")] {
        let (asking, _) = until_asked(&member, line);
        ok(&member, &format!("attrib n1 deployment.storage={other}"));
        let (code, screen) = answer(asking, "y\nn\n");
        assert!(code == Some(107) && screen.contains(&format!("erases disk {other} on n1")), "{line}: {screen}");
    }

    assert!(ok(&member, "deploy").is_empty() && machines.calls().is_empty());
    assert_eq!(at_terminal(&member, "deploy n1 tiny", "y\n").0, Some(0));
    assert_eq!(state(&member, "n1"), "waiting ");
}

#[test]
fn a_diskless_profile_boots_every_time_and_only_its_own_files_are_served() {
    test_support::require!("curl");
    let (member, service) = one_member();
    let dir = write_profile(&member, "live", "diskless", "#!ipxe\nLIVE {{ self_path }} {{ files.linux }}\n");
    member.ok(&["os", "add", &dir]);
    ok(&member, "attrib n1 crypted.rootpassword=hush-root net.ipv4_method=dhcp");
    ok(&member, "deploy n1 live -p");
    // Another DHCP server has assigned the address, so only the MAC address identifies the node.
    let own = wait_for("n1 boots", PATIENCE, || {
        Some(service.get(9, "/boot?mac=02:00:00:00:00:01").1.split_once("LIVE ")?.1.split(' ').next()?.to_owned())
    });
    assert_eq!(service.get(9, &format!("{own}/answers")), (200, "n1 - []\n".to_owned()));
    assert_eq!(states::phase(&member, "n1"), "started");
    assert!(service.get(9, "/boot").1.contains("/boot?mac=${netX/mac:hexhyp}"));
    assert_eq!(service.get(9, "/self/020000000001/answers"), (200, "n1 - []\n".to_owned()));
    let kernel = service.boot(1).split_whitespace().last().expect("a path").to_owned();
    for path in
        ["/files/../../log", "/loaders/..%2f..%2fetc%2fpasswd", "/self/020000000001/../x", "/self/020000000001/vmlinuz"]
    {
        assert_eq!(service.get(1, path).0, 404, "{path}");
    }
    assert_eq!(service.curl("127.0.1.1", "/boot?mac=02:00:00:00:00:01", &[]).0, 403);
    assert_eq!(service.curl("127.0.0.101", "/boot", &["-X", "not HTTP"]).0, 400);
    service.wait_for_metric("collective_boot_requests_total{protocol=\"http\",outcome=\"malformed\"} 1");

    fs::write(format!("{dir}/profile.toml"), "kind = 'diskless'\nfiles.linux = { path = 'vmlinuz', sha256 = '00' }")
        .expect("ours");
    assert!(member.refuses(&["os", "add", &dir], 65).contains("linux: wrong SHA-256"));
    assert!(refuses(&member, "os remove live", 107).contains("in use by n1"));
    for line in ["attrib n1 deployment.profile=", "os remove live", "os remove tiny"] {
        ok(&member, line);
    }
    let files = member.home().join("boot/files");
    wait_until("unused files are deleted", PATIENCE, || fs::read_dir(&files).expect("the store").next().is_none());
    assert_eq!(service.get(1, &kernel).0, 404);
}

#[test]
fn the_shipped_profiles_render() {
    test_support::require!("curl", "ssh-keygen");
    let (member, service) = one_member();
    let examples = Path::new(env!("CARGO_MANIFEST_DIR")).join("packaging/examples/profiles");
    let local = member.home().join("tiny/vmlinuz").display().to_string();
    let disk = "/dev/disk/by-path/pci-0000:00:17.0-ata-1";
    for (node, name, files, templates) in [
        (1, "debian12", &["linux", "initrd"][..], &["preseed.cfg", "check-disk.sh", "classify.sh", "finish.sh"][..]),
        (2, "alma9", &["linux", "initrd"], &["kickstart.cfg", "check-disk.sh", "classify.sh", "finish.sh"]),
        (
            3,
            "ubuntu2404",
            &["linux", "initrd", "iso"],
            &["user-data", "meta-data", "check-disk.sh", "classify.sh", "finish.sh"],
        ),
        (4, "diskless", &["linux", "initrd"], &[]),
    ] {
        let files = files.iter().map(|file| format!("--file={file}={local}"));
        run(member.client().args(["os", "add"]).arg(examples.join(name)).args(files)).good();
        let deploy = format!("deploy n{node} {name} -p");
        if name != "diskless" {
            for without_disk in ["-c deployment.storage", "deployment.storage="] {
                ok(&member, &format!("attrib n{node} {without_disk}"));
                let refusal = refuses(&member, &deploy, 65);
                assert!(refusal.contains("deployment.storage"), "{refusal}");
            }
            ok(&member, &format!("attrib n{node} deployment.storage={disk}"));
        }
        ok(&member, &deploy);
        let script = service.boot(node);
        assert!(script.contains(&format!("kernel --timeout 20000 --name linux {}/files/", service.url)), "{script}");
        for template in templates {
            let ticket = script.split_once("/self/").and_then(|(_, rest)| rest.split('/').next()).expect("a ticket");
            let (status, text) = service.get(node, &format!("/self/{ticket}/{template}"));
            assert_eq!(status, 200, "{name}/{template}: {text}");
            assert!(*template != templates[0] || text.contains(disk), "{text}");
            assert!(*template != "classify.sh" || text.contains("classify_disk() {"), "{text}");
            assert!(*template != "finish.sh" || text.contains("ssh-ed25519 "), "{text}");
        }
    }
}

#[test]
fn a_template_that_exceeds_a_limit_is_stopped_and_the_service_continues() {
    test_support::require!("curl");
    let (member, service) = one_member();
    let greedy = "{% set all = namespace(texts=[]) %}{% for a in range(100000) %}{% for b in range(100000) %}\
                  {% if a == 0 and b < 40 %}{% set all.texts = [all.texts, 'x' * 10000000] %}{% endif %}\
                  {% endfor %}{% endfor %}";
    member.ok(&["os", "add", &write_profile(&member, "greedy", "diskless", greedy)]);
    ok(&member, "attrib n1 deployment.profile=greedy");
    wait_until("the template fails", PATIENCE, || service.get(1, "/self/boot.ipxe").1.contains("256 MiB of memory"));

    let process = format!("/proc/{}", service.process.0.id());
    let status = fs::read_to_string(format!("{process}/status")).expect("the service runs");
    let peak_kib = status.split("VmHWM:").nth(1).and_then(|rest| rest.split_whitespace().next()?.parse::<u32>().ok());
    assert!(peak_kib.is_some_and(|kib| kib < 256 << 10), "the service itself ran the template: {status}");
    for thread in fs::read_dir(format!("{process}/task")).expect("the service runs").flatten() {
        assert_eq!(fs::read_to_string(thread.path().join("children")).unwrap_or_default(), "");
    }
    ok(&member, "deploy n2 tiny -p");
    service.install(2);
}

/// Returns a client that runs as another user.
fn client_of(member: &TestMember, uid: u32) -> Command {
    let mut client = clean(&member.open_up().to_string_lossy());
    client.uid(uid).gid(uid).arg("-s").arg(member.socket());
    client
}

#[test]
fn deploying_needs_its_own_right_for_each_node() {
    if !nix::unistd::geteuid().is_root() {
        return test_support::skip("only root can run commands as other users");
    }
    let (member, _service) = one_member();
    ok(&member, "rights grant 61001 deploy --nodes n[1-2]");
    ok(&member, "rights grant 61002 switch,edit");
    let add = format!("os add {}", member.home().join("tiny").display());
    for (uid, line, code) in [
        (61_001, "deploy n[1-2] tiny -p", 0),
        (61_001, "deploy n[2-3] tiny -p", 77),
        (61_001, "deploy n2 --cancel", 0),
        (61_001, "power n1 boot --dry-run", 0),
        (61_001, &add, 77),
        (61_001, "attrib n1 deployment.lock=unlocked", 77),
        (61_002, "deploy n3 tiny -p", 77),
        (61_002, "deploy n1 --cancel", 77),
        (61_003, "deploy", 0),
    ] {
        let output = run(client_of(&member, uid).args(line.split(' ')));
        assert_eq!(output.code, code, "{uid}: {line}: {output:?}");
    }
}

fn can_start_sshd() -> bool {
    nix::unistd::geteuid().is_root() && Path::new("/usr/sbin/sshd").exists() && fs::create_dir_all("/run/sshd").is_ok()
}

/// Starts an SSH server for n1 with a new host key, which trusts only the authority. Returns the public host key.
fn start_sshd(dir: &Path, port: u16) -> (Process, String) {
    let key = dir.join("host_key");
    let _ = fs::remove_file(&key);
    run(clean("ssh-keygen").args(["-q", "-t", "ed25519", "-N", "", "-f"]).arg(&key)).good();
    let mut sshd = clean("/usr/sbin/sshd");
    sshd.args(["-D", "-f", "/dev/null", "-h"]).arg(&key).stdin(Stdio::null());
    let authority = format!("TrustedUserCAKeys={}", dir.join("authority.pub").display());
    for option in [&format!("ListenAddress=127.0.0.101:{port}"), &authority, "AuthorizedKeysFile=none", "PidFile=none"]
    {
        sshd.args(["-o", option]);
    }
    let process = Process(sshd.spawn().expect("sshd starts"));
    wait_until("sshd listens", PATIENCE, || std::net::TcpStream::connect(("127.0.0.101", port)).is_ok());
    (process, fs::read_to_string(key.with_extension("pub")).expect("a public key"))
}

#[test]
fn a_member_that_joins_later_logs_in_to_an_installed_node_and_checks_its_host_key() {
    if !can_start_sshd() {
        return test_support::skip("sshd needs root and the package openssh-server");
    }
    let (first, service) = one_member();
    let dir: PathBuf =
        write_profile(&first, "keys", "install", "#!ipxe\nINSTALLER {{ self_path }} {{ ssh_authority }}\n").into();
    first.ok(&["os", "add", &dir.to_string_lossy()]);
    ok(&first, "deploy n1 keys -p");
    let words = service.install(1);
    fs::write(dir.join("authority.pub"), words[1..].join(" ")).expect("our directory");
    let port =
        std::net::TcpListener::bind("127.0.0.101:0").and_then(|socket| socket.local_addr()).expect("a port").port();
    let (sshd, host_key) = start_sshd(&dir, port);
    assert_eq!(service.post(&format!("{}/hostkey", words[0]), "ssh-ed25519 {bmcpass}"), 400);
    assert_eq!(service.post(&format!("{}/hostkey", words[0]), &host_key), 200);
    assert_eq!(service.post(&format!("{}/state", words[0]), "done"), 200);

    let second = Plan::new("mgt2").wan().start();
    fs::create_dir(second.home().join("bin")).expect("our directory");
    script(&second.home().join("bin/ssh"), &format!("exec /usr/bin/ssh -F /dev/null -p {port} \"$@\""));
    second.join(&first);
    ok(&first, "attrib n1 collective.managercandidates=mgt2");
    wait_until("mgt2 logs in", PATIENCE, || first.run(&["shell", "n1", "echo hello"]).stdout == "n1: hello\n");
    drop(sshd);
    let _impostor = start_sshd(&dir, port);
    let output = first.run(&["shell", "n1", "echo hello"]);
    assert!(output.code != 0 && output.stderr.contains("Host key verification failed"), "{output:?}");
}

#[test]
fn a_site_installs_its_nodes_without_the_collective() {
    test_support::require!("curl");
    let mut members = three_on_lan();
    let service = Service::start(&members[2]);
    prepare(&members[2]);
    ok(&members[0], "site add north --members mgt3 --nodes n[1-2]");
    ok(&members[0], "wait --converged");
    members[0].kill();
    members[1].kill();
    wait_until("north works alone", PATIENCE, || ok(&members[2], "site list").contains("partitioned"));

    refuses(&members[2], "deploy n3 tiny --prepare", 106);
    ok(&members[2], "deploy n1 tiny --prepare");
    let own = service.install(1).swap_remove(0);
    assert!(service.get(1, &format!("{own}/answers")).1.starts_with("n1 "));
    assert_eq!(service.post(&format!("{own}/state"), "done"), 200);
    service.serves_no_installer(1);

    members[0].start();
    members[0].sees("n1", "deployment.profile", "tiny");
}
