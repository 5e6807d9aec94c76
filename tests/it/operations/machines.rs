//! Tests of the hardware commands with the built-in actions. Scripts stand in for `bmc` and `ssh`.

use std::fs::File;
use std::os::unix::process::CommandExt;
use std::process::{Child, Stdio};

use rustix::fs::{FlockOperation, flock};
use serde_json::json;

use crate::support::commands::at_terminal;
use crate::support::scripts::{action, script};
use crate::support::test_member::{COLLECTIVE, Output, PATIENCE, Plan, TestMember, clean, run, wait_until};

/// A mock `bmc` that records each call, waits while its gate is closed, and prints the file `NODE.COMMAND`, or else its
/// last word.
const BMC: &str = r#"cd "$(dirname "$0")/.."
echo "$COLLECTIVE_NODE" $* >>calls
flock -s "gate.$1.$2" true
[ "$BMC_HOST" = silent ] && { echo "the controller does not answer" >&2; exit 69; }
[ "$1 $2" = "power status" ] && { echo off; exit; }
cat "$COLLECTIVE_NODE.$1" 2>/dev/null || echo "$2""#;

/// A mock `ssh` that runs the command locally.
const SSH: &str = r#"cd "$(dirname "$0")/.."; for last; do :; done; exec sh -c "$last""#;

fn member_with(nodes: &str) -> TestMember {
    let member = Plan::new("mgt1").wan().start();
    std::fs::create_dir(member.home().join("bin")).expect("our own directory");
    script(&member.home().join("bin/bmc"), BMC);
    script(&member.home().join("bin/ssh"), SSH);
    member.ok(&["node", "define", nodes, "bmc=bmc-{node}"]);
    member.ok(&["wait", "--managed"]);
    member
}

fn says(member: &TestMember, file: &str, lines: &[&str]) {
    std::fs::write(member.home().join(file), lines.join("\n") + "\n").expect("our own directory");
}

fn calls(member: &TestMember, part: &str) -> Vec<String> {
    let calls = std::fs::read_to_string(member.home().join("calls")).unwrap_or_default();
    // A member pings BMCs in the background after one has been silent.
    calls.lines().filter(|call| call.contains(part) && !call.ends_with(" ping")).map(str::to_owned).collect()
}

/// Runs one of Confluent's commands.
fn confluent(member: &TestMember, line: &str) -> Output {
    let (name, words) = line.split_once(' ').expect("a command and its nodes");
    run(clean(COLLECTIVE).arg0(name).args(words.split(' ')).env("COLLECTIVE_SOCKET", member.socket()))
}

/// Keeps calls of `bmc` from ending, until it is dropped.
struct Gate(File);

impl Gate {
    fn close(member: &TestMember, call: &str) -> Self {
        let file = File::create(member.home().join(format!("gate.{call}"))).expect("our own directory");
        flock(&file, FlockOperation::LockExclusive).expect("nobody has it");
        Self(file)
    }
}

impl Drop for Gate {
    fn drop(&mut self) {
        let _ = flock(&self.0, FlockOperation::Unlock);
    }
}

fn begin(member: &TestMember, words: &[&str]) -> Child {
    member.client().args(words).stdout(Stdio::null()).stderr(Stdio::null()).spawn().expect("the client is built")
}

#[test]
fn power_control_bypasses_queued_inventory_reads_and_forced_changes_are_serialized() {
    let member = member_with("n[1-140]");
    let (inventories, switching_off) = (Gate::close(&member, "inventory."), Gate::close(&member, "power.off"));
    let mut waiting = vec![begin(&member, &["inventory", "n1"])];
    wait_until("n1 is read", PATIENCE, || calls(&member, "inventory").len() == 1);
    waiting.push(begin(&member, &["sensors", "n1"]));
    wait_until("its sensors are asked for", PATIENCE, || member.log().contains(r#""action":"sensors""#));
    waiting.push(begin(&member, &["inventory", "n[2-140]"]));
    // The sensor query occupies one of the 128 slots.
    wait_until("all places are taken", PATIENCE, || calls(&member, "inventory").len() == 127);

    assert_eq!(member.ok(&["power", "--timeout", "20s", "n1", "on"]), "n1: on\n");
    waiting.push(begin(&member, &["power", "n1", "off"]));
    wait_until("n1 is being switched off", PATIENCE, || calls(&member, "power off").len() == 1);
    waiting.push(begin(&member, &["setboot", "n1", "hd", "--anyway"]));
    wait_until("the next change is asked for", PATIENCE, || member.log().contains(r#""action":"setboot""#));
    assert_eq!(member.ok(&["power", "--timeout", "20s", "n1"]), "n1: off\n");
    assert_eq!(calls(&member, "n1 "), ["n1 inventory", "n1 power on", "n1 power off", "n1 power status"]);
    assert_eq!(calls(&member, "inventory").len(), 127);

    drop((inventories, switching_off));
    for mut command in waiting {
        assert!(command.wait().expect("our own child").success());
    }
}

#[test]
fn the_hardware_inventory_is_stored_in_one_change() {
    let member = member_with("n[1-4]");
    let mac = |number: u8| format!("mac: 52:54:00:00:00:0{number}");
    says(&member, "n1.inventory", &["model: X{n1}", "serial: NEW", "uuid: 0a-0b", &mac(1), &mac(2), &mac(3), &mac(9)]);
    says(&member, "n2.inventory", &["serial: =0012", "model: a{b", &mac(4), &mac(9), "not read: disks"]);
    member.ok(&[
        "attrib",
        "n1",
        "id.serial=OLD",
        "id.uuid=0A-0B",
        "net.pxe.hwaddr=52-54-00-00-00-01",
        "net.nic1.mtu=9000",
    ]);
    member.ok(&["attrib", "n2", "net.hwaddr=52:54:00:00:00:08"]);
    member.ok(&["attrib", "n3", "bmc=silent", "id.serial=KEPT"]);
    member.ok(&["attrib", "n4", "net.ib.hwaddr=52:54:00:00:00:03"]);
    let before = member.ok(&["attrib", "everything"]);

    let tried = member.run(&["inventory", "n[1-3]", "--store", "--dry-run"]);
    assert_eq!(
        tried.stdout.lines().collect::<Vec<_>>(),
        [
            "n1: id.model: X{n1}",
            "n1: net.nic2.hwaddr: 52:54:00:00:00:02",
            "n2: id.model: a{b",
            "n2: id.serial: =0012",
            "n2: net.nic1.hwaddr: 52:54:00:00:00:04",
            "n1: id.serial: OLD -> NEW",
            "n1: 52:54:00:00:00:03 was not stored: it is already net.ib.hwaddr of n4",
            "n1: 52:54:00:00:00:09 was not stored: other nodes report the same MAC address",
            "n2: 52:54:00:00:00:09 was not stored: other nodes report the same MAC address",
            "n2: kept net.hwaddr=52:54:00:00:00:08, although the BMC does not list it",
            "6 values of 2 nodes would be stored: 5 new, 1 changed",
        ]
    );
    assert!(
        tried.stderr.contains("returned no inventory: n3") && tried.stderr.contains("n2: not read: disks"),
        "{tried:?}"
    );
    assert_eq!(member.ok(&["attrib", "everything"]), before);

    let stored = confluent(&member, "nodeinventory n[1-3] -s -o json");
    let document: serde_json::Value = serde_json::from_str(&stored.stdout).expect("one document");
    assert_eq!(stored.code, 1);
    assert_eq!(document["unanswered"], json!([{"node": "n3", "message": "the controller does not answer"}]));
    for value in document["values"].as_array().expect("a list") {
        let text = |key: &str| value[key].as_str().expect("a text");
        assert_eq!(member.attribute(text("node"), text("attribute")).as_deref(), Some(text("new")));
    }
    assert_eq!(member.attribute("n3", "id.serial").as_deref(), Some("KEPT"));
    assert!(member.ok(&["inventory", "n1,n2", "--store"]).ends_with("nothing new to store\n"));

    member.ok(&["attrib", "undo", "--change", document["change"].as_str().expect("a label")]);
    assert_eq!(member.ok(&["attrib", "everything"]), before);
}

#[test]
fn the_commands_of_confluent_reach_the_bmc() {
    let member = member_with("n[1-2]");
    for (line, printed, call) in [
        ("nodesetboot n1 net -u", "n1: net\n", "n1 bootdev net uefi"),
        ("nodesetboot --persist n1 usb", "n1: usb\n", "n1 bootdev usb persistent"),
        ("nodeboot n1 http", "n1: http\nn1: boot\n", "n1 power boot"),
        ("nodeboot n1", "n1: default\nn1: boot\n", "n1 power boot"),
        ("collective setboot --now n1", "n1: boot\n", "n1 power boot"),
        ("nodebmcreset n1", "n1: BMC Reset Successful\n", "n1 restart"),
        ("nodepower -p n1", "n1: off->off\n", "n1 power status"),
        ("nodepower -p n1 on", "n1: off->on\n", "n1 power on"),
        ("nodepower n1 cycle", "n1: cycle\n", "n1 power cycle"),
        ("nodeidentify n1 blink", "n1: blink\n", "n1 identify blink"),
        ("nodesensors n1 temp fans", "n1: temp,fans\n", "n1 sensors temp,fans"),
        ("nodeinventory n1 model", "n1: model\n", "n1 inventory model"),
        ("nodemedia n1 attach http://images/os.iso", "n1: attach\n", "n1 media attach http://images/os.iso"),
        ("nodemedia n1 detachall", "n1: detach\n", "n1 media detach"),
        ("nodebmcpassword n1 admin hush-new", "n1: Password Change Successful\n", "n1 password set admin"),
    ] {
        assert_eq!(confluent(&member, line).good(), printed, "{line}");
        assert_eq!(calls(&member, "").last().map(String::as_str), Some(call));
    }
    assert_eq!(calls(&member, "default"), ["n1 bootdev default"], "only nodeboot clears an override");

    member.ok(&["attrib", "n2", "bmc=silent"]);
    assert_eq!(confluent(&member, "nodeboot n2 hd").code, 1);
    assert_eq!(calls(&member, "n2"), ["n2 bootdev hd"], "it would start from another device");

    // A custom action, which supports neither argument.
    action(std::slice::from_ref(&member), "setboot", "echo own $1", ", \"{0}\"");
    assert_eq!(member.ok(&["setboot", "n1", "pxe"]), "n1: own pxe\n");
    assert_eq!(member.ok(&["setboot", "-u", "n1", "network"]), "n1: own network\n");
}

#[test]
fn the_output_options_of_confluent_select_the_format() {
    let member = member_with("n[1-2]");
    says(&member, "n1.sensors", &["Inlet: -3.5 degrees C (warning)", "=cmd|x: a \"b\", c", "Fan: 40 %", "not read: a"]);
    says(&member, "n2.sensors", &["Inlet: no reading", "Fan: 900 RPM", "PSU (critical)"]);
    assert_eq!(
        confluent(&member, "nodesensors -c n1,n2").good().lines().collect::<Vec<_>>(),
        [
            r#"node,"=""=cmd|x""",Fan (%),Fan (RPM),Inlet (°C),PSU"#,
            r#"n1,"A ""b"",C",40.0,N/A,-3.5,N/A"#,
            "n2,N/A,N/A,900.0,Unavailable,critical",
        ]
    );
    assert_eq!(
        member.ok(&["sensors", "-c", "n1,n2"]).lines().collect::<Vec<_>>(),
        [
            r#"node,"=""=cmd|x""",Fan (%),Fan (RPM),Inlet (degrees C),PSU"#,
            r#"n1,"a ""b"", c",40,N/A,-3.5,N/A"#,
            "n2,N/A,N/A,900,no reading,critical",
        ]
    );
    assert_eq!(confluent(&member, "nodesensors -s n2").good(), "n2: Fan: 900.0 RPM\n");
    let repeated = confluent(&member, "nodesensors -sc -n 2 -i 0.01 n2").good();
    let rows: Vec<_> = repeated.lines().filter_map(|row| Some(row.split_once(',')?.1)).collect();
    assert!(repeated.starts_with("time,") && rows == ["node,Fan (RPM)", "n2,900.0", "n2,900.0"], "{repeated}");
    member.refuses(&["sensors", "-n", "2", "n2"], 64);

    says(&member, "n1.events", &["2001-01-01T00:00:00Z a", "no-time b", "2999-01-01T00:00:00Z c", "not read: d"]);
    let last = "n1: 2999-01-01T00:00:00Z c\nn1: not read: d\n";
    assert_eq!(confluent(&member, "nodeeventlog -l 1 n1").good(), last);
    assert_eq!(confluent(&member, "nodeeventlog -t 2d n1").good(), last);
    member.refuses(&["eventlog", "-l", "1", "n1", "clear"], 64);

    says(&member, "n1.inventory", &["serial: S1", "mac: 52:54:00:00:00:01"]);
    let document: serde_json::Value =
        serde_json::from_str(&confluent(&member, "nodeinventory -j n1").good()).expect("JSON");
    let information = json!({"Serial Number": "S1", "MAC Address 1": "52:54:00:00:00:01"});
    assert_eq!(document["n1"]["System"]["information"], information);
}

#[test]
fn a_command_for_a_shell_has_the_attributes_of_each_node() {
    let member = member_with("n[1-3]");
    member.ok(&["attrib", "n1,n2", "info.note=it's $(echo {node})"]);
    let output = member.run(&["shell", "n[1-3]", "echo {n1} {info.note} | cat"]);
    assert_eq!(output.stdout, "n1: 1 it's $(echo n1)\nn2: 2 it's $(echo n2)\n");
    assert!(output.code == 105 && output.stderr.contains("info.note, which is not set for n3"), "{output:?}");
    assert_eq!(confluent(&member, "nodeshell -n -x -t 5 n1 echo {node}").good(), "{node}\n");
    assert_eq!(member.ok(&["shell", "n1", "wc -c"]), "n1: 0\n", "the command has no input");

    // A second command at the same time would find the directory.
    let alone = "mkdir alone && sleep 0.1 && rmdir alone && echo ok";
    assert_eq!(confluent(&member, &format!("nodeshell -f 1 --fold n[1-3] {alone}")).good(), "n[1-3]: ok\n");
}

#[test]
fn an_option_is_applied_or_refused_by_its_name() {
    let member = member_with("n[1-2]");
    member.ok(&["discover", "saw", "52:54:00:00:00:01"]);
    let change = member.json(&["attrib", "n[1-2]", "custom.a=1", "custom.b=1"]);
    let undo =
        format!("collective attrib undo n[1-2] custom.a --change {}", change["change"].as_str().expect("a label"));
    for (line, name) in [
        ("nodediscover clear -e 52:54:00:00:00:02", "--ethaddr"),
        ("nodediscover clear -n n1", "--node"),
        ("nodediscover rescan -t pxe-client", "--type"),
        ("nodediscover list 10.0.0.0/24", "network"),
        ("nodediscover assign -n n1 -e 52:54:00:00:00:01 -c", "--csv"),
        ("nodesetboot n1 -u", "--uefi"),
        ("nodedeploy n1 -c -m 1", "--maxnodes"),
        ("collective deploy n1 debian12 --cancel", "PROFILE"),
        ("nodeconsole n1 -v", "--video"),
        ("nodeshell -n --fold n1 true", "--fold"),
        ("collective run --list n1 power", "--list"),
        ("collective attrib n1 custom.a=2 --stale", "--stale"),
        ("collective attrib n1 custom.a --literal", "--literal"),
        ("collective node export --format csv --exact-names", "--exact-names"),
        ("collective node import nodes.csv --password-file x", "--password-file"),
        (&undo, "custom.a"),
    ] {
        let output = confluent(&member, line);
        assert!(output.code == 64 && output.stderr.contains(name), "{line}: {output:?}");
    }
    assert!(member.ok(&["discover"]).contains("52:54:00:00:00:01"));
    script(&member.home().join("bin/ssh"), "echo \"$@\"");
    assert!(confluent(&member, "nodeshell -t 5 n1 true").good().contains("ConnectTimeout=5 "));
}

#[test]
fn a_trailing_help_or_dry_run_flag_prevents_the_action_from_running() {
    let member = member_with("n[1-2]");
    action(std::slice::from_ref(&member), "say", "cd \"$(dirname \"$0\")\"; echo say $* >>calls", ", \"{0}\", \"{1}\"");
    for (line, printed) in [
        ("shell n[1-2] echo >>calls --help", "Usage: collective shell"),
        ("run n[1-2] say a --help", "Usage: collective run"),
    ] {
        let output = member.run(&line.split(' ').collect::<Vec<_>>());
        assert!(output.stdout.contains(printed) && output.stderr.contains("put -- before"), "{line}: {output:?}");
    }
    let (code, screen) = at_terminal(&member, "run n1 say a --dry-run", "");
    assert!(code == Some(64) && screen.contains("nothing was done"), "{screen}");
    for line in ["run n1 say a --dry-run", "-q shell n1 echo >>calls --dry-run"] {
        assert!(member.refuses(&line.split(' ').collect::<Vec<_>>(), 64).contains("nothing was done"), "{line}");
    }
    assert_eq!(calls(&member, ""), [""; 0]);
    for line in
        ["shell n1 -- echo >>calls a --help", "shell n1 -- echo >>calls b --dry-run -h", "run n1 say -- c --help"]
    {
        member.ok(&line.split(' ').collect::<Vec<_>>());
    }
    assert_eq!(calls(&member, ""), ["a --help", "b --dry-run -h", "say c --help"]);
}

#[test]
fn ping_and_ssh_use_node_addresses_and_local_errors_are_not_reported_as_no_ping() {
    let member = member_with("n[1-4]");
    let ping = r#"for last; do :; done
case $last in
10.1.1.1) ;;
10.1.1.2) echo "1 packets transmitted, 0 received"; exit 1 ;;
10.1.1.3) echo "ping: connect: Network is unreachable" >&2; exit 2 ;;
*) echo "ping: $last: Name or service not known" >&2; exit 2 ;;
esac"#;
    script(&member.home().join("bin/ping"), ping);
    member.ok(&["attrib", "n[1-3]", "net.ipv4_address=10.1.1.{n1}/24"]);
    let alive = member.run(&["alive", "n[1-4]"]);
    assert_eq!(alive.stdout, "n1: ping\nn2: no_ping\n");
    for expected_message in [
        "n2: no reply to a ping from mgt1",
        "n3: mgt1 cannot ping the node: Network is unreachable",
        "n4: the name cannot be resolved",
    ] {
        assert!(alive.stderr.contains(expected_message), "{alive:?}");
    }

    // The configuration of ssh has a HostName for n2.
    let ssh = concat!(
        r#"for last; do :; done"#,
        "\n",
        r#"if [ "$1" != -G ]; then shift 8; echo "$*"; elif [ $last = n2 ]; then echo hostname gate; "#,
        r#"else echo hostname $last; fi"#,
    );
    script(&member.home().join("bin/ssh"), ssh);
    assert_eq!(
        member.ok(&["shell", "n1,n2,n4", "id"]),
        "n1: -o HostName=10.1.1.1 -o HostKeyAlias=n1 -- n1 id\nn2: -- n2 id\nn4: -- n4 id\n"
    );
}

#[test]
fn a_critical_node_takes_precedence_over_an_unreachable_bmc_in_the_exit_code() {
    let member = member_with("n[1-2]");
    let bmc = r#"[ "$COLLECTIVE_NODE" = n1 ] && { echo critical; exit 2; }; echo "no answer" >&2; exit 69"#;
    script(&member.home().join("bin/bmc"), bmc);
    for (nodes, code) in [("n2", 3), ("n1,n2", 2)] {
        assert_eq!(member.run(&["health", nodes]).code, code, "{nodes}");
    }
}

#[test]
fn firmware_folds_identical_nodes_and_never_runs_an_update() {
    let member = member_with("n[1-3]");
    action(std::slice::from_ref(&member), "firmware", "echo updated", "");
    for (node, bios) in [("n1", "BIOS: 2"), ("n2", "BIOS: 1"), ("n3", "BIOS: 2")] {
        says(&member, &format!("{node}.firmware"), &[bios, "BMC: 7"]);
    }
    let folded = member.ok(&["firmware", "n[1-3]", "--fold"]);
    assert_eq!(folded, "n2: BIOS: 1\nn1,n3: BIOS: 2\nn[1-3]: BMC: 7\n");
    assert_eq!(confluent(&member, "nodefirmware n2 list").good(), "n2: BIOS: 1\nn2: BMC: 7\n");
    assert!(confluent(&member, "nodefirmware n2 update bios.bin").refused(65).contains("bios.bin"));
}
