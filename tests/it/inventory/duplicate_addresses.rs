//! Tests of duplicate addresses: the warnings and questions, the health check, and virtual IPs that two nodes have.

use crate::support::commands::at_terminal;
use crate::support::nodes::managed;
use crate::support::scripts::{action, lines_of, script};
use crate::support::test_member::{PATIENCE, Plan, TestMember, wait_until};

fn words(line: &str) -> Vec<&str> {
    line.split(' ').collect()
}

fn rack() -> TestMember {
    let member = Plan::new("mgt1").wan().start();
    member.ok(&words("group define rack1 bmc=192.0.2.{n1}"));
    member.ok(&words("node define n[1-8] groups=rack1"));
    member
}

fn alerts(member: &TestMember) -> Vec<String> {
    let checks = member.health_checks("duplicate-address");
    checks.iter().filter_map(|check| check["message"].as_str().map(str::to_owned)).collect()
}

#[test]
fn a_script_is_warned_and_the_health_check_lists_the_duplicate_until_it_is_corrected() {
    let member = rack();
    assert!(alerts(&member).is_empty());

    let output = member.run(&words("node rename n7 gpu1 --anyway"));

    assert_eq!(output.code, 0, "{output:?}");
    assert!(output.stderr.contains("manager of gpu1 changes from 192.0.2.7 to 192.0.2.1\n"), "{output:?}");
    assert!(output.stderr.contains("warning: gpu1 and n1 have the same BMC address 192.0.2.1\n"), "{output:?}");
    assert_eq!(alerts(&member), ["duplicate BMC address 192.0.2.1: gpu1,n1"]);
    assert_eq!(member.run(&["check"]).code, 1);
    assert_eq!(member.run(&words("attrib gpu1 bmc=192.0.2.7")).stderr, "");
    assert!(alerts(&member).is_empty());
    assert!(
        member
            .run(&words("node rename n6 login --anyway"))
            .stderr
            .contains("login loses its hardwaremanagement.manager")
    );

    // A larger database is scanned in the background.
    member.ok(&words("node define m[1-300] bmc=10.0.{n1/100}.{n1%100}"));
    member.ok(&words("attrib m300 bmc=ipmi://10.0.0.1"));
    wait_until("the duplicate is listed", PATIENCE, || alerts(&member) == ["duplicate BMC address 10.0.0.1: m[1,300]"]);
}

#[test]
fn a_change_through_a_shared_bmc_is_refused_for_both_nodes() {
    let member = rack();
    std::fs::create_dir(member.home().join("bin")).expect("our own directory");
    script(&member.home().join("bin/bmc"), "echo done");
    action(std::slice::from_ref(&member), "flash", "true", r#", "{bmc}""#);
    action(std::slice::from_ref(&member), "login", "true", r#", "{node}""#);
    member.ok(&words("attrib --group rack1 bmcuser=admin bmcpass=hush-bmc"));
    member.ok(&words("wait --managed"));
    let is_refused = |line: &str| {
        let output = member.run(&words(line));
        let is_refused = output.stderr.contains("have the same BMC address");
        assert_eq!(output.code != 0, is_refused, "{line}: {output:?}");
        is_refused
    };
    assert!(!is_refused("power n2 off"));

    member.ok(&words("attrib n2 bmc=ipmi://192.0.2.1:623"));
    for line in ["power n1 off", "power n2 off --anyway", "power n2 cycle", "setboot n1 network", "run n2 flash"] {
        assert!(is_refused(line), "{line}");
    }
    for line in ["power n[1-2] status", "run n[1-2] login -y", "power n3 off"] {
        assert!(!is_refused(line), "{line}");
    }

    // The index follows each kind of change.
    for (change, is_shared) in [
        ("attrib n2 hardwaremanagement.deviceid=2", true),
        ("attrib n1 hardwaremanagement.deviceid=1", false),
        ("attrib n1 hardwaremanagement.deviceid=2", true),
        ("attrib n2 hardwaremanagement.port=6230", false),
        ("attrib --group rack1 hardwaremanagement.port=6230", true),
        ("node remove n2", false),
        ("node rename n7 gpu1 --anyway", true),
        ("attrib gpu1 bmc=192.0.2.7", false),
    ] {
        member.ok(&words(change));
        assert_eq!(is_refused("power n1 off"), is_shared, "{change}");
    }
}

#[test]
fn a_duplicate_bmc_address_requires_confirmation_on_a_terminal() {
    let member = rack();
    for line in ["node rename n7 gpu1 --anyway", "node define m1 groups=rack1", "attrib n2 bmc=192.0.2.1"] {
        let (code, screen) = at_terminal(&member, line, "n\n");
        assert!(code == Some(107) && screen.contains("and n1 have the same BMC address"), "{line}: {screen}");
    }
    assert!(alerts(&member).is_empty());
    for (line, typed) in
        [("node rename n7 gpu7", ""), ("node rename n6 gpu1 --anyway", "y\n"), ("node rename n5 gpu2 -y --anyway", "")]
    {
        let (code, screen) = at_terminal(&member, line, typed);
        assert_eq!((code, screen.contains("[y/N]")), (Some(0), !typed.is_empty()), "{line}: {screen}");
    }
    assert_eq!(alerts(&member).len(), 2);
}

#[test]
fn the_renames_of_one_command_keep_their_addresses_and_have_one_undo() {
    let member = rack();
    let hint = member.refuses(&words("node rename n[1-4] c{n1-1} -y"), 107);
    assert!(hint.contains("--keep-addresses"), "{hint}");

    let done = member.json(&words("node rename n[1-4] c{n1-1} --keep-addresses"));
    assert_eq!(member.ok(&words("attrib c1 bmc")), "c1: hardwaremanagement.manager: 192.0.2.2\n");
    member.ok(&["attrib", "undo", "--change", done["change"].as_str().expect("an ID")]);
    member.ok(&words("attrib --group rack1 bmc=192.0.3.{n1}"));
    assert_eq!(member.ok(&words("node list bmc=~^192.0.3")).lines().count(), 8);

    member.ok(&words("node rename n7 n70 --keep-addresses"));
    member.ok(&words("attrib undo n70"));
    member.ok(&words("attrib --group rack1 bmc=192.0.4.{n1}"));
    assert_eq!(member.attribute("n7", "hardwaremanagement.manager").as_deref(), Some("192.0.4.7"));

    // An undo only warns.
    member.ok(&words("node rename n8 n9 --anyway"));
    member.ok(&words("attrib undo n9"));
}

#[test]
fn the_renames_of_an_import_are_judged_by_its_final_addresses() {
    let member = rack();
    member.ok(&words("attrib n1 id.serial=AB12CD3"));
    assert_eq!(member.import("a.csv", b"name,id.serial\nn20,AB12CD3\n", &["-y"]).code, 107);
    member.import("b.csv", b"name,id.serial,bmc\nn20,AB12CD3,192.0.2.1\n", &["-y"]).good();
    assert_eq!(member.attribute("n20", "hardwaremanagement.manager").as_deref(), Some("192.0.2.1"));
}

#[test]
fn no_login_reaches_an_address_that_belongs_to_another_node() {
    let member = rack();
    std::fs::create_dir(member.home().join("bin")).expect("our own directory");
    script(&member.home().join("bin/ssh"), "true");
    member.ok(&words("attrib n1 net.ipv4_address=192.0.2.101"));
    member.ok(&words("attrib n2 net.ipv4_address=192.0.2.101/24"));
    member.ok(&words("wait --managed"));

    member.ok(&words("shell n1 true"));
    for line in ["shell n2 true", "ssh n2 true"] {
        let output = member.run(&words(line));
        assert!(output.code != 0 && output.stderr.contains("belongs to n1"), "{line}: {output:?}");
    }
    member.ok(&words("attrib n2 net.ipv4_address=192.0.2.102"));
    member.ok(&words("shell n2 true"));

    member.ok(&words("attrib n2 pubkeys.addpolicy=manual"));
    assert!(member.run(&words("shell n2 true")).stderr.contains("no host key is approved"));
}

#[test]
fn a_duplicate_address_keeps_its_owner_until_that_gives_it_up() {
    let member = TestMember::on_loopback("mgt1");
    std::fs::create_dir(member.home().join("bin")).expect("our own directory");
    script(&member.home().join("bin/ssh"), "true");
    member.ok(&words("group define rack net.ipv4_address=192.0.2.{n1}/24"));
    member.ok(&words("node define a1 groups=rack"));
    member.ok(&words("node define late net.ipv4_address=192.0.2.1"));

    for (change, owner, other) in [
        ("attrib --group rack net.ipv4_address=192.0.2.{n1}/25", "a1", "late"),
        ("node rename a1 b1 -y", "b1", "late"),
        ("attrib b1 net.ipv4_address=192.0.2.1/26", "b1", "late"),
        ("attrib late net.ipv4_address=192.0.2.1/26", "b1", "late"),
        ("attrib b1 net.ipv4_address=192.0.2.9 && attrib b1 net.ipv4_address=192.0.2.1", "late", "b1"),
    ] {
        change.split(" && ").for_each(|line| drop(member.ok(&words(line))));
        member.ok(&words("wait --managed"));
        member.ok(&["shell", owner, "true"]);
        let refused = member.run(&["shell", other, "true"]);
        assert!(refused.stderr.contains(&format!("belongs to {owner}")), "{change}: {refused:?}");
    }
}

#[test]
fn a_malformed_address_is_refused_but_a_stored_one_is_restored_and_reaches_no_action() {
    test_support::require!("curl");
    let member = rack();
    for value in ["bmc=--version", "net.ipv4_address=a=b", "net.eth0.hwaddr=52:54:00", "ntp.servers=a,-b"] {
        member.refuses(&["attrib", "n1", value], 65);
    }
    let file = member.home().join("main.json");
    let export = member.ok(&words("node export --format confluent"));
    let document = export.replace("192.0.2.{n1}", "--version");
    let restore = serde_json::json!({ "format": "confluent", "replace": "all", "document": document });
    std::fs::write(&file, restore.to_string()).expect("our own directory");
    let mut curl = crate::support::test_member::clean("curl");
    curl.args(["-sf", "--noproxy", "*", "--data-binary", &format!("@{}", file.display()), "--unix-socket"]);
    crate::support::test_member::run(curl.arg(member.socket()).arg("http://localhost/v1/requests/import")).good();
    assert_eq!(member.attribute("n1", "hardwaremanagement.manager").as_deref(), Some("--version"));

    let definition = "command = [\"/bin/echo\", \"got\", \"{bmc}\"]\nchanges = false\n";
    std::fs::write(member.home().join("actions.d/say.toml"), definition).expect("our own directory");
    member.ok(&["wait", "--managed"]);
    let output = member.run(&words("run n1 say"));
    assert!(output.code != 0 && output.stderr.contains("hardwaremanagement.manager"), "{output:?}");
}

#[test]
fn a_virtual_ip_of_two_nodes_runs_for_the_first_until_that_gives_it_up() {
    let member = TestMember::on_loopback("mgt1");
    let (dir, calls) = (member.home().join("hooks.d/service.d"), member.home().join("calls"));
    std::fs::create_dir_all(&dir).expect("our own directory");
    script(&dir.join("address"), &format!("echo $COLLECTIVE_NODE $1 >>{}", calls.display()));
    managed(&member, "front", &["collective.service.address=192.0.2.50/24 eth0"]);
    wait_until("it runs for front", PATIENCE, || lines_of(&calls).contains(&"front start".to_owned()));

    let output = member.run(&words("node define portal collective.service.address=192.0.2.50/32"));

    assert!(output.stderr.contains("portal and front have the same virtual IP 192.0.2.50"), "{output:?}");
    let state = || member.run(&words("node list -l portal")).stdout;
    wait_until("portal reports the conflict", PATIENCE, || state().contains("front has the same virtual IP"));
    assert!(!lines_of(&calls).contains(&"portal start".to_owned()));
    member.ok(&words("attrib front -c collective.service.address"));
    wait_until("it runs for portal", PATIENCE, || lines_of(&calls).contains(&"portal start".to_owned()));
    let calls = lines_of(&calls);
    assert!(calls.windows(2).any(|pair| pair == ["front stop", "portal start"]), "{calls:?}");
}
