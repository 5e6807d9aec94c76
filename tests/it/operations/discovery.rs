//! Tests of discovery: sightings, matching, adoption and `claim`.

mod imports;
mod races;
mod scans;

use std::os::unix::process::CommandExt;

use nix::unistd::Uid;
use serde_json::{Value, json};

use crate::support::test_member::{Output, PATIENCE, Plan, TestMember, clean, run, three, wait_until};

const UUID: &str = "4c4c4544-0042-3510-8052-b4c04f4e3232";

fn mac(number: u32) -> String {
    let [a, b, c, d] = number.to_be_bytes();
    format!("52:54:{a:02x}:{b:02x}:{c:02x}:{d:02x}")
}

fn words(line: &str) -> Vec<&str> {
    line.split(' ').collect()
}

fn start() -> TestMember {
    Plan::new("mgt1").wan().start()
}

/// Reports a machine that asked for network boot.
fn saw(member: &TestMember, number: u32, flags: &str) {
    member.ok(&words(format!("discover saw {} --pxe {flags}", mac(number)).trim()));
}

/// Returns the rows of a table, with single spaces between the cells.
fn rows(table: &str) -> Vec<String> {
    table.lines().skip(1).map(|line| line.split_whitespace().collect::<Vec<_>>().join(" ")).collect()
}

/// Returns the first change that a command offers to undo.
#[track_caller]
fn change_of(output: &Output) -> &str {
    let (_, rest) = output.stderr.split_once("attrib undo --change ").unwrap_or_else(|| panic!("{output:?}"));
    rest.split_whitespace().next().expect("a label")
}

#[test]
fn every_member_lists_and_matches_what_all_members_saw() {
    let mut members = three();
    members[0].ok(&words(&format!("node define n1 net.hwaddr={}", mac(1))));
    members[0].ok(&words(&format!("node define n2 id.uuid={}", UUID.to_uppercase())));
    members[0].ok(&words("node define n3 net.switch=sw3 net.switchport=et9"));
    members[0].ok(&words("node define n4 net.switch=sw3 net.switchport=et10"));
    members[0].ok(&["wait", "--converged"]);
    saw(&members[0], 1, "");
    saw(&members[1], 1, "");
    saw(&members[1], 2, &format!("--uuid {UUID}"));
    saw(&members[2], 3, "--switch sw3 --port et9");
    saw(&members[2], 4, "--switch sw3 --port et10");
    saw(&members[2], 5, "--switch sw3 --port et10");
    saw(&members[2], 6, "");
    for member in &members {
        assert_eq!(
            rows(&member.ok(&["discover"])),
            [
                "- 52:54:00:00:00:01 PXE mgt[1-2] - n1 (adopted)",
                "- 52:54:00:00:00:02 PXE mgt2 - n2 (by UUID)",
                "- 52:54:00:00:00:03 PXE mgt3 sw3:et9 n3 (by port)",
                "- 52:54:00:00:00:04 PXE mgt3 sw3:et10 - (one of several that match n4)",
                "- 52:54:00:00:00:05 PXE mgt3 sw3:et10 - (one of several that match n4)",
                "- 52:54:00:00:00:06 PXE mgt3 - -",
            ]
        );
    }
    members[2].kill();
    let partial = members[0].run(&["discover"]);
    assert!(partial.stderr.contains("mgt3 did not respond"), "{partial:?}");
    assert_eq!(rows(&partial.good()).len(), 2);
    assert_eq!([(); 2].map(|()| members[0].json(&["discover", "clear"])["changed"].clone()), [true, false]);
    assert_eq!(members[1].json(&["discover"])["machines"], json!([]));
}

#[test]
fn an_adoption_has_a_preview_an_audit_record_and_an_undo() {
    let member = start();
    member.ok(&words("node define n1 net.switch=sw1 net.switchport=7"));
    saw(&member, 1, &format!("--switch sw1 --port 7 --uuid {UUID}"));
    let preview = member.ok(&words("discover adopt --dry-run"));
    assert!(preview.contains(&mac(1)) && preview.contains("1 node would be adopted"), "{preview}");
    assert_eq!(member.attribute("n1", "net.hwaddr"), None);

    let adopted = member.run(&words("discover adopt"));
    assert_eq!(member.attribute("n1", "net.hwaddr"), Some(mac(1)), "{adopted:?}");
    assert_eq!(member.attribute("n1", "id.uuid").as_deref(), Some(UUID));
    assert_eq!(member.ok(&words("discover adopt")), "nothing to adopt\n");
    wait_until("the adoption is logged", PATIENCE, || member.ok(&["log"]).contains("discover adopt n1"));
    assert!(member.refuses(&["discover", "adopt", &mac(1), "--as", "n2"], 108).contains("already known as n1"));

    member.ok(&["attrib", "undo", "--change", change_of(&adopted)]);
    assert_eq!((member.attribute("n1", "net.hwaddr"), member.attribute("n1", "id.uuid")), (None, None));
}

#[test]
fn a_new_board_on_a_known_port_needs_replace() {
    let member = start();
    member.ok(&words(&format!("node define n1 net.switch=sw1 net.switchport=7 net.hwaddr={}", mac(1))));
    saw(&member, 2, "--switch sw1 --port 7");
    assert!(member.ok(&["discover"]).contains("n1 (by port; net.hwaddr differs)"));
    assert_eq!(member.ok(&words("discover adopt")), "nothing to adopt\n");
    assert!(member.run(&["discover", "adopt", &mac(2)]).stderr.contains("--replace"));
    assert_eq!(member.attribute("n1", "net.hwaddr"), Some(mac(1)));
    member.ok(&["discover", "adopt", &mac(2), "--replace"]);
    assert_eq!(member.attribute("n1", "net.hwaddr"), Some(mac(2)));
}

#[test]
fn a_node_from_a_delivery_list_is_claimed_once() {
    let members = three();
    members[0].import("delivery.csv", b"name,serial\nn1,AB12CD3\nn2,AB12CD4\n", &[]).good();
    let hwaddr = format!("net.hwaddr={}", mac(1));
    assert_eq!(members[1].ok(&["claim", "n1", &hwaddr]), "mgt2 manages n1\n");
    assert!(members[2].refuses(&["claim", "n1"], 108).contains("assigned to mgt2"));
    assert!(members[2].refuses(&["claim", "n2", &hwaddr], 108).contains("known as n1"));
    assert!(members[2].refuses(&["claim", "n3", "id.serial=ab12cd4"], 108).contains("known as n2"));
}

#[test]
fn only_a_permissive_policy_adopts_without_a_command() {
    let member = start();
    member.ok(&words("node define n[1-3] net.switch=sw1 net.switchport={n1}"));
    member.ok(&words("attrib n[2-3] discovery.policy=permissive"));
    member.ok(&words(&format!("attrib n2 net.hwaddr={}", mac(20))));
    for number in 1..=3 {
        saw(&member, number, &format!("--switch sw1 --port {number}"));
    }
    member.sees("n3", "net.hwaddr", &mac(3));
    assert_eq!((member.attribute("n1", "net.hwaddr"), member.attribute("n2", "net.hwaddr")), (None, Some(mac(20))));
    wait_until("the log names the policy", PATIENCE, || member.ok(&["log"]).contains("discovery.policy"));
}

#[test]
fn nodediscover_lists_and_assigns() {
    let member = start();
    let program = member.home().join("nodediscover");
    std::os::unix::fs::symlink(crate::support::test_member::COLLECTIVE, &program).expect("our directory");
    let nodediscover =
        |line: &str| run(clean(&program.to_string_lossy()).env("COLLECTIVE_SOCKET", member.socket()).args(words(line)));
    saw(&member, 1, &format!("--uuid {UUID}"));
    saw(&member, 2, "");
    assert_eq!(nodediscover(&format!("assign -u {UUID} -n n1")).good(), "Assigned: n1\n");
    assert_eq!(nodediscover(&format!("assign -e {} -n n2", mac(1))).code, 108);
    assert_eq!(
        nodediscover("list -t pxe-client -f node,mac -o mac -c").good(),
        format!("Node,Mac\nn1,{}\n,{}\n", mac(1), mac(2))
    );
    assert_eq!(
        nodediscover("list -d unidentified -f mac").good(),
        format!("               Mac\n------------------\n {}\n", mac(2))
    );
    assert_eq!(nodediscover("clear").good(), format!("Cleared info for {}\nCleared info for {}\n", mac(1), mac(2)));
}

#[test]
fn a_flood_of_mac_addresses_leaves_the_list_bounded_and_the_database_unchanged() {
    test_support::require!("curl");
    let member = start();
    member.ok(&words("node define n1 discovery.policy=permissive net.switch=sw1 net.switchport=1"));
    member.ok(&["wait", "--managed"]);
    let heads = || member.json(&["status"])["data"]["heads"].as_str().expect("a digest").to_owned();
    let (before, file) = (heads(), member.home().join("report"));
    for batch in 0..100_u32 {
        let numbers = (batch * 1_000..(batch + 1) * 1_000).map(|number| number.wrapping_mul(2_654_435_761));
        let sightings: Value = numbers.map(|number| json!({ "kind": "pxe", "hwaddr": mac(number) })).collect();
        let request = json!({ "request": "report-sightings", "sightings": sightings });
        std::fs::write(&file, request.to_string()).expect("our directory");
        let mut curl = clean("curl");
        curl.args(["-sSf", "http://localhost/v1/requests", "-H", "Content-Type: application/json", "--unix-socket"]);
        run(curl.arg(member.socket()).arg("--data-binary").arg(format!("@{}", file.display()))).good();
    }
    assert_eq!(rows(&member.ok(&["discover"])).len(), 10_000);
    assert_eq!(heads(), before);
}

#[test]
fn a_user_with_rights_for_one_rack_adopts_only_into_it() {
    if !Uid::effective().is_root() {
        return test_support::skip("only root can run commands as other users");
    }
    let member = start();
    for number in 1..=2 {
        member.ok(&words(&format!("group define rack{number}")));
        member.ok(&words(&format!("node define n{number} groups=rack{number} net.switch=sw1 net.switchport={number}")));
        saw(&member, number, &format!("--switch sw1 --port {number}"));
    }
    member.ok(&words("rights grant 61003 edit --nodes rack1"));
    let program = member.open_up();
    let ask = |line: &str| {
        run(clean(&program.to_string_lossy()).uid(61_003).gid(61_003).arg("-s").arg(member.socket()).args(words(line)))
    };
    let denied = ask("attrib n2 info.note=x").code;
    assert_ne!(denied, 0);
    // A machine that matches a node of another rack is not listed.
    ask(&format!("discover adopt {}", mac(2))).refused(105);
    for line in [&format!("discover adopt {} --as n2", mac(1)), &format!("discover saw {}", mac(3)), "discover clear"] {
        ask(line).refused(denied);
    }
    ask(&format!("discover adopt {}", mac(1))).good();
    assert_eq!((member.attribute("n1", "net.hwaddr"), member.attribute("n2", "net.hwaddr")), (Some(mac(1)), None));
}
