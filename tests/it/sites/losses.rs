//! Tests that a site survives its servers: the replacement of a member, a forced end, a recovery and a restore.

use std::fs;

use crate::support::commands::words;
use crate::support::nodes::manager;
use crate::support::test_member::{PATIENCE, Plan, TestMember, collective, wait_until};

#[track_caller]
fn ok(member: &TestMember, line: &str) -> String {
    member.ok(&words(line))
}

/// Starts the head office mgt1, and members without a vote.
fn start<const N: usize>() -> [TestMember; N] {
    let members: [_; N] = std::array::from_fn(|index| Plan::new(&format!("mgt{}", index + 1)).lan().start());
    members[1..].iter().for_each(|member| member.join_with(&members[0], "--nonvoting"));
    members
}

/// Defines nodes at the head office and at the site north, with the same BMC addresses.
fn define_nodes(office: &TestMember, members: &str) {
    ok(office, "attrib --group everything bmc=192.0.2.{n1}");
    ok(office, &format!("site add north --members {members} --nodes br[1-9]"));
    ok(office, "node define hq[1-8],br[1-2]");
    ok(office, "wait --managed --converged");
}

#[track_caller]
fn kill(member: &mut TestMember, office: &TestMember) {
    member.kill();
    wait_until("the member is down", PATIENCE * 3, || office.member(member.name())["state"] == "down");
}

#[track_caller]
fn assert_waiting(office: &TestMember) {
    let managers = ok(office, "managers br[1-2] --why");
    assert_eq!(managers.matches("it waits for site north").count(), 2, "{managers}");
    assert!(office.health_checks("duplicate-address").is_empty());
}

/// Follows the hint of `status`, and checks that each member then has only the nodes of its own network.
#[track_caller]
fn add_site_again(office: &TestMember) {
    let command = "site add north --members mgt2 --nodes 'br[1-9]'";
    let status = office.run(&["status"]).stdout;
    assert!(status.contains(command), "{status}");
    wait_until("the head office has its nodes", PATIENCE, || {
        ok(office, "managers hq[1-8]").matches("mgt1").count() >= 8
    });
    assert_eq!(office.member("mgt2")["manages"], 0);

    ok(office, &command.replace('\'', ""));
    ok(office, "wait --managed");
    assert_eq!(manager(office, "br1").as_deref(), Some("mgt2"));
    assert_eq!(office.attribute("br1", "collective.managercandidates").as_deref(), Some("everything"));
    assert!(office.health_checks("site-lost").is_empty());
}

#[test]
fn the_replacement_of_a_member_returns_to_its_site() {
    let [office, _staying, mut dying] = start();
    define_nodes(&office, "mgt[2-3]");
    ok(&office, "attrib br1 custom.owner=branch");
    ok(&office, "attrib hq1 custom.owner=office");
    wait_until("the log of the site has its change", PATIENCE, || ok(&office, "log --site north").contains("=branch"));
    assert!(!ok(&office, "log --site north").contains("=office"));
    office.refuses(&words("log --site south"), 105);

    office.refuses(&words("invite mgt3"), 108);
    kill(&mut dying, &office);

    let replacement = Plan::new("mgt3").lan().start();
    replacement.join(&office);
    wait_until("it is back in the site", PATIENCE * 3, || {
        let site = &office.json(&["site", "list"])["sites"][0];
        site["members"] == serde_json::json!(["mgt2", "mgt3"]) && site["phase"] == "active"
    });
    ok(&office, "wait --managed");
    assert!(!ok(&office, "managers hq[1-8]").contains("mgt3"));

    // It has returned once, and stays out if it is taken out.
    ok(&office, "site change north --members mgt2");
    ok(&office, "move hq1 --to mgt3");
    ok(&office, "wait --managed --converged");
    assert_eq!(office.json(&["site", "list"])["sites"][0]["members"], serde_json::json!(["mgt2"]));
}

#[test]
fn the_nodes_of_a_site_wait_for_the_replacement_of_its_only_member_whatever_is_replayed() {
    let [office, mut branch] = start();
    define_nodes(&office, "mgt2");
    let backup = office.in_clear("backup").display().to_string();
    ok(&office, &format!("backup {backup}"));
    let file = office.home().join("nodes.csv");
    fs::write(&file, "name,collective.managercandidates\nbr1,everything\nbr2,everything\n").expect("our own directory");

    kill(&mut branch, &office);
    assert!(office.refuses(&words("invite mgt2"), 107).contains("collective site end north --is-gone"));
    ok(&office, "site end north --is-gone --yes");
    assert_waiting(&office);
    for line in
        [format!("restore {backup} -y"), format!("node import {} -y", file.display()), "attrib undo br1 -y".into()]
    {
        office.run(&words(&line));
        assert_waiting(&office);
    }

    let replacement = Plan::new("mgt2").lan().start();
    replacement.join_with(&office, "--nonvoting");
    ok(&office, "rebalance -y");
    add_site_again(&office);
}

#[test]
fn a_restore_into_a_new_collective_lets_the_nodes_of_its_sites_wait() {
    let [old, _branch] = start();
    define_nodes(&old, "mgt2");
    let backup = old.in_clear("backup").display().to_string();
    ok(&old, &format!("backup {backup}"));

    let [office, _branch] = start();
    ok(&office, &format!("restore {backup} --dry-run"));
    assert!(office.health_checks("site-lost").is_empty());
    ok(&office, &format!("restore {backup} -y"));
    assert_waiting(&office);

    // A backup of that state restores it too.
    let second = office.in_clear("backup").display().to_string();
    ok(&office, &format!("backup {second}"));
    let [third] = start();
    ok(&third, &format!("restore {second} -y"));
    assert_waiting(&third);
    assert!(third.run(&["status"]).stdout.contains("Invite mgt2, then add it again"));

    add_site_again(&office);
    ok(&office, &format!("restore {backup} -y"));
    assert!(office.health_checks("site-lost").is_empty());
    assert_eq!(office.attribute("br1", "collective.managercandidates").as_deref(), Some("everything"));
}

#[test]
fn a_forced_recovery_without_the_members_of_a_site_lets_its_nodes_wait() {
    let [mut office, mut branch] = ["mgt1", "mgt2"].map(|name| Plan::new(name).lan().start());
    branch.join(&office);
    ok(&office, "wait --voters 2");
    define_nodes(&office, "mgt2");
    branch.kill();
    office.stop();

    let state = office.state_dir().display().to_string();
    let asked = collective(&["recover", "--keep", "mgt1", "--state-dir", &state]).refused(107);
    let done = collective(&["recover", "--keep", "mgt1", "--others-are-gone", "--state-dir", &state]);
    for printed in [&asked, &done.stderr] {
        assert!(printed.contains("site north is lost, with all changes"), "{printed}");
    }
    done.good();
    office.start();
    ok(&office, "wait --quorum");
    wait_until("the head office has its nodes", PATIENCE, || manager(&office, "hq1").is_some());
    assert_waiting(&office);
}

#[test]
fn the_branches_continue_with_their_changes_after_the_loss_of_the_head_office() {
    let [mut office, mut north, south] = start();
    define_nodes(&office, "mgt2");
    ok(&office, "site add south --members mgt3 --nodes so1");
    ok(&office, "node define so1");
    ok(&office, "wait --managed --converged");
    office.kill();
    wait_until("the site works alone", PATIENCE, || south.run(&words("attrib so1 custom.x=alone")).code == 0);

    north.stop();
    let state = north.state_dir().display().to_string();
    collective(&["recover", "--keep", "mgt2,mgt3", "--others-are-gone", "--state-dir", &state]).good();
    north.start();
    ok(&north, "wait --quorum");
    let office = Plan::new("mgt1").lan().start();
    office.join(&north);
    ok(&office, "wait --voters 2");
    ok(&office, "member role mgt2 nonvoting");

    wait_until("the head office has its nodes", PATIENCE, || manager(&office, "hq1").as_deref() == Some("mgt1"));
    office.sees("so1", "custom.x", "alone");
    assert!(office.health_checks("site-lost").is_empty());
}
