//! The timing of a collective: changing it, and its relation to the configuration.

use serde_json::Value;

use crate::support::test_member::{PATIENCE, Plan, TestMember, settle, three_on_lan, wait_until};

fn await_profile(member: &TestMember, profile: &str) {
    let what = format!("{} uses {profile}", member.name());
    wait_until(&what, PATIENCE, || member.status().is_some_and(|status| status["profile"] == profile));
}

fn reports_differing_profile(member: &TestMember) -> bool {
    !member.health_checks("profile-differs").is_empty()
}

#[test]
fn a_running_collective_changes_its_timing_in_both_directions() {
    let mut members = three_on_lan();
    let [mgt1, mgt2, mgt3] = &mut members;
    mgt1.ok(&["node", "define", "n[1-6]"]);
    assert!(!reports_differing_profile(mgt1));

    mgt3.kill();
    assert_eq!(mgt2.ok(&["timing", "wan"]), "the timing profile is now wan (6s leases)\n");
    assert!(mgt2.ok(&["timing"]).starts_with("profile          wan\nlease            6s\n"));
    assert_eq!(mgt2.ok(&["timing", "wan"]), "the timing profile is already wan (6s leases)\n");
    mgt3.start();
    await_profile(mgt3, "wan");
    assert!(mgt3.ok(&["status"]).contains("Timing    wan (6s leases)\n"));
    assert!(reports_differing_profile(mgt3));
    wait_until("mgt3 warns", PATIENCE, || mgt3.log().contains("with profile lan, but the collective uses wan"));
    assert!(mgt1.ok(&["@mgt3", "config", "show"]).contains("profile = \"wan\""));
    wait_until("the change is in the audit log", PATIENCE, || mgt1.run(&["log"]).stdout.contains("timing wan"));
    settle(&[mgt1, mgt2, mgt3]);

    mgt1.ok(&["timing", "local", "--force"]);
    for member in &members {
        await_profile(member, "local");
        wait_until("gossip uses the new interval", PATIENCE, || member.log().contains("gossip restarted"));
        wait_until("the long leases have expired", PATIENCE, || member.json(&["timing"])["former_lease_ms"].is_null());
    }
    settle(&members.each_ref());
    wait_until("all nodes are managed", PATIENCE, || members[0].json(&["status"])["managed"] == 6);
}

#[test]
fn a_new_member_follows_its_configuration_until_its_roster_changes() {
    let mut member = Plan::new("mgt1").lan().start();
    member.ok(&["node", "define", "n1"]);
    member.restart_with_profile(Some("wan"));
    assert_eq!(member.json(&["status"])["lease_ms"], 6_000);
    assert_eq!(member.json(&["status"])["data"]["nodes"], 1);
    member.restart_with_profile(None);
    assert_eq!(member.json(&["timing"])["profile"], "wan", "the default does not replace a chosen profile");
    assert!(!reports_differing_profile(&member));

    member.ok(&["timing", "lan"]);
    member.restart_with_profile(Some("wan"));
    assert_eq!(member.json(&["timing"])["profile"], "lan");
    assert!(reports_differing_profile(&member));
}

#[test]
fn config_shows_the_profile_in_force_and_warns_if_the_file_differs() {
    let member = Plan::new("mgt1").wan().start();
    let path = member.home().join("collective.toml");
    let file = path.to_str().expect("a UTF-8 path");
    let shown = || -> Value { member.json(&["config", "show", file])["values"]["profile"].clone() };

    std::fs::write(&path, "").expect("a writable directory");
    assert_eq!(shown(), serde_json::json!({"value": "wan", "origin": "the collective"}));
    assert_eq!(member.run(&["config", "check", file]).stderr, "");

    std::fs::write(&path, "profile = \"lan\"\n").expect("a writable directory");
    assert_eq!(shown(), serde_json::json!({"value": "wan", "origin": "the collective", "configured": "lan"}));
    for words in [&["config", "check", file][..], &["config", "show", file], &["init", "--profile", "lan"]] {
        let output = member.run(words);
        assert!(output.stderr.contains("sets profile lan, but the collective uses wan"), "{output:?}");
        assert_eq!(output.code, 0);
    }
}
