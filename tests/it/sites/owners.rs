//! Tests that sites are separate owners: of nodes and addresses, of stale data, and while they are changed in place.

use std::fs;

use crate::support::commands::words;
use crate::support::lab::Lab;
use crate::support::test_member::{PATIENCE, TestMember, assemble, wait_until};

#[track_caller]
fn ok(member: &TestMember, line: &str) -> String {
    member.ok(&words(line))
}

/// Returns the notes and warnings of a command that succeeds.
#[track_caller]
fn notes(member: &TestMember, line: &str) -> String {
    let ran = member.run(&words(line));
    assert_eq!(ran.code, 0, "{line}: {ran:?}");
    ran.stderr
}

#[test]
fn a_site_has_its_own_managers_and_addresses() {
    let Some(lab) = Lab::build(3) else { return };
    let [office, _, branch] = &lab.three();
    ok(office, "site add north --members mgt3 --nodes fra[1-9]");
    ok(office, "node define hq[1-30]");
    ok(office, "node define named collective.managercandidates=mgt3");
    ok(office, "wait --managed");
    assert!(!ok(office, "managers hq[1-30]").contains("mgt3"));
    assert_eq!(ok(office, "managers named -o json").matches(r#""manager": "mgt3""#).count(), 1);

    ok(office, "attrib hq1 bmc=192.168.1.10 net.hwaddr=52:54:00:00:00:01");
    assert_eq!(notes(branch, "node define fra1 bmc=192.168.1.10"), "");
    assert!(notes(branch, "node define fra2 bmc=192.168.1.10").contains("fra2 and fra1 have the same BMC address"));
    assert!(notes(office, "attrib fra1 net.hwaddr=52:54:00:00:00:01").contains("have the same MAC address"));
    assert!(notes(office, "attrib named bmc=192.168.1.10").contains("named and fra1 have the same BMC address"));
}

#[test]
fn the_copy_of_an_unreachable_site_is_marked_or_refused() {
    let Some(lab) = Lab::build(3) else { return };
    let [office, _, branch] = &lab.three();
    ok(office, "node define fra1,hq1 custom.a=1");
    ok(office, "site add north --members mgt3 --nodes fra[1-9]");
    ok(office, "token create early");
    ok(office, "token create late");
    ok(office, "token revoke early");
    ok(branch, "wait --converged");
    let backup = office.home().join("backup.tar").display().to_string();
    ok(office, &format!("backup --no-secrets {backup}"));
    let file = office.home().join("nodes.csv");
    fs::write(&file, "name,custom.a\nfra1,1\nhq1,2\n").expect("our own directory");
    let import = format!("node import {} --yes", file.display());

    lab.isolate(3);
    wait_until("the site is unreachable", PATIENCE, || ok(office, "site list").contains("unreachable"));
    for line in [
        "node list",
        "node list fra1",
        "node list custom.a=7",
        "attrib --group everything",
        "node export --format csv",
        "group list",
        "deploy",
    ] {
        assert!(notes(office, line).contains("STALE: site north is unreachable"), "{line}");
    }
    assert!(notes(office, "node show fra1").contains("STALE") && !notes(office, "node show hq1").contains("STALE"));
    assert_eq!(notes(office, "node list hq1"), "");
    // The site may have defined fra2, and changed fra1.
    for line in [&import, &format!("restore {backup} fra1 -y"), "attrib fra2", "power fra2"] {
        let ran = office.run(&words(line));
        assert!(ran.code == 106 && ran.stderr.contains("site north, which is unreachable"), "{line}: {ran:?}");
    }
    assert!(office.refuses(&words("attrib everything custom.b=1"), 106).contains("--skip-unreachable"));
    let check = office.run(&words(&format!("-q {import} --check")));
    assert!(check.code == 1 && check.stderr.contains("site north cannot be reached"), "{check:?}");
    for line in ["attrib everything custom.b=1", &format!("-q {import}")] {
        assert!(notes(office, &format!("{line} --skip-unreachable")).contains("left out because of a partition: fra1"));
    }
    assert_eq!(office.attribute("hq1", "custom.a").as_deref(), Some("2"));
    assert_eq!(office.attribute("hq1", "custom.b").as_deref(), Some("1"));

    assert!(notes(office, "attrib custom.b=1 custom.c=1").contains("site north cannot be asked"));
    assert!(notes(office, "-q attrib fra2,hq1 custom.d=1 --skip-unreachable").contains("partition: fra2"));
    assert!(!office.refuses(&words("attrib fra1 custom.d=1 --skip-unreachable"), 106).contains("--skip-unreachable"));

    office.refuses(&words("token revoke late"), 109);
    let pending = notes(office, "site list");
    assert!(
        pending.contains("not yet in effect at north") && pending.contains("late") && !pending.contains("early"),
        "{pending}"
    );
    lab.heal();
    wait_until("the revocation arrives", PATIENCE * 3, || notes(office, "site list").is_empty());
}

#[test]
fn a_site_gains_nodes_and_loses_a_dead_member_in_place() {
    let Some(lab) = Lab::build(4) else { return };
    let mut members = [1, 2, 3, 4].map(|member| lab.plan(member).start());
    assemble(&members);
    let [office, _, staying, dying] = &mut members;
    ok(office, "node define fra1,fra20");
    ok(office, "site add north --members mgt[3-4] --nodes fra[1-9]");
    assert!(office.refuses(&words("site add north --members mgt[3-4] --nodes fra[1-99]"), 108).contains("site change"));
    assert!(ok(office, "site change north --nodes fra[1-99]").contains("north owns fra[1-99] (2 defined)"));

    dying.kill();
    ok(office, "delete mgt4 --force --timeout 2m");
    let listed = ok(office, "site list");
    assert!(listed.contains("mgt3") && listed.contains("fra[1-99]") && !listed.contains("being"), "{listed}");
    lab.isolate(3);
    wait_until("the site works alone", PATIENCE, || ok(staying, "site list").contains("partitioned"));
    ok(staying, "attrib fra20 custom.a=1");
    ok(staying, "wait --managed");
    assert!(ok(staying, "managers fra20").contains("mgt3"));
}
