//! Of the nodes that share an IP address, members log in only to the one that had it first.

use collective_planner::placement::login_index::LoginIndex;
use collective_types::roster::testing::site;

use super::*;

const IP: &str = "net.ipv4_address";

/// Sends requests, in which `ip=` begins an address in 10.0.0.0/24, after n1 and n2 have got their own. Returns the
/// nodes to which logins are refused, on which the index of the event loop and the settings for a sync must agree.
fn refused_after(mut bench: Bench, lines: &[&str]) -> String {
    let mut index = LoginIndex::default();
    for line in ["define n1 ip=1", "define n2 ip=2"].iter().chain(lines) {
        bench.prepare(&[&line.replace("ip=", &format!("{IP}=10.0.0."))]);
        assert!(index.catch_up(bench.core.view().documents().values()));
    }

    let settings = bench.ask(ADMIN, r#"profile-settings {"nodes":"everything"}"#);
    let mut refused = Vec::new();
    for found in settings["nodes"].as_array().expect("nodes") {
        let name = found["node"].as_str().expect("a name");
        let view = bench.core.view();
        let refusal = index.refuse_login(view.documents().values(), view.roster(), &node(name));
        assert_eq!(json!(refusal), found["login_refusal"], "{name} after {lines:?}");
        if refusal.is_some() {
            refused.push(name);
        }
    }
    refused.join(" ")
}

#[track_caller]
fn check(rows: &[(&[&str], &str)]) {
    for (lines, expected) in rows {
        assert_eq!(refused_after(Bench::new(), lines), *expected, "{lines:?}");
    }
}

#[test]
fn the_node_that_gets_an_address_later_is_refused_while_the_other_has_it() {
    check(&[
        (&["set n2 ip=1"], "n2"),
        (&["set n1 ip=2"], "n1"),
        (&["set n[1-2] ip=9"], "n1 n2"),
        (&["set n2 ip=1", "set n1 ip=5"], ""),
        (&["set n2 ip=1", "remove n1"], ""),
        (&["set n2 ip=1 bmc=10.1.0.2"], "n2"),
        (&["set n1 bmc=10.0.0.7", "set n2 ip=7"], "n2"),
        (&["set n1 bmc=10.0.0.7:6230", "set n2 ip=7"], ""),
        (&["set n2 bmc=10.0.0.1"], ""),
    ]);
}

#[test]
fn a_computed_or_inherited_address_is_as_new_as_its_latest_cause() {
    check(&[
        (&["define n3 ip={custom.a} custom.a=3", "set n2 ip=7", "set n3 custom.a=7"], "n3"),
        (&["define n3 ip={n1}", "set n2 ip=7", "rename n3 n7"], "n7"),
        (&["define-group g", "define n3 groups=g", "set n2 ip=7", "set-group g ip=7"], "n3"),
        (&["define-group g ip=7", "set n2 ip=7", "define n3 groups=g"], "n3"),
        // The new groups may or may not be the cause.
        (&["define-group g ip=7", "define n3", "set n2 ip=7", "set n3 groups=g"], "n2 n3"),
    ]);
}

#[test]
fn a_node_owns_its_address_through_every_write_that_keeps_it() {
    check(&[
        (&["set n2 ip=1", "set n1 ip=1/24"], "n2"),
        (&["set n2 ip=1", "set n1 ip=1/24", "set n1 ip=1/16"], "n2"),
        (&["set n2 ip=1", "set n1 ip=1/24", "set n1 ip=5", "set n1 ip=1"], "n1"),
        (&["set n1 ip={n1}", "set n2 ip=1", "rename n1 c1"], "n2"),
    ]);
}

#[test]
fn an_address_is_shared_only_within_one_network() {
    let with_m2 = || {
        let mut bench = Bench::new();
        bench.restart_with_m2(Role::Nonvoting);
        bench
    };
    let apart = ["set n1 collective.managercandidates=m2", "set n2 ip=1 collective.managercandidates=mgt1"];
    assert_eq!(refused_after(with_m2(), &apart), "");

    let mut bench = with_m2();
    bench.prepare(&[&format!("define n1 {IP}=10.0.0.1"), &format!("define n2 {IP}=10.0.0.1")]);
    let view = bench.core.view();
    let add_site = Change::AddSite { site: site("north", &[2], &["n1", "n2"]) };
    let roster = view.roster().next(&add_site, WallTime(0)).expect("the site can be added");
    let mut index = LoginIndex::default();
    assert!(index.catch_up(view.documents().values()));
    assert!(index.refuse_login(view.documents().values(), &roster, &node("n2")).is_some(), "a site is one network");
}
