//! Tests that members ask each other about BMCs and nodes that do not answer them.

use crate::support::nodes::{managed, manager};
use crate::support::scripts::{lines_of, script};
use crate::support::test_member::{PATIENCE, three, wait_until};

#[test]
fn a_node_moves_to_a_candidate_that_reaches_its_bmc_and_not_back_at_once() {
    let members = three();
    let (routes, commands) = (members[0].home().join("routes"), members[0].home().join("commands"));
    // The BMCs answer the members that the file of routes names. That of `lost` falls silent after the login.
    let bmc = format!(
        r#"silent() {{ echo "the BMC does not answer" >&2; exit 69; }}
[ "$1 $COLLECTIVE_NODE" != "power lost" ] || echo "$BMC_LOGIN_NOTICE" >&2
grep -qw "$COLLECTIVE_MEMBER" {} || silent
[ "$1" = ping ] || echo "$COLLECTIVE_NODE $2 $COLLECTIVE_MEMBER" >>{}"#,
        routes.display(),
        commands.display()
    );
    for member in &members {
        std::fs::create_dir(member.home().join("bin")).expect("our own directory");
        script(&member.home().join("bin/bmc"), &bmc);
    }
    let order = ["collective.managercandidates=mgt1,mgt2,mgt3", "collective.managerpolicy=ordered", "bmc=bmc-{node}"];
    managed(&members[0], "n1,pinned,confined,lost", &order);
    members[0].ok(&["attrib", "pinned", "collective.manager=mgt1", "--wait", "all"]);
    members[0].ok(&["attrib", "confined", "collective.managercandidates=mgt1,mgt2", "--wait", "all"]);

    for (reaching, node, error, next_manager) in [
        ("", "n1", "does not answer; no member reaches it (tried from mgt1, mgt2, mgt3)", "mgt1"),
        ("mgt3", "pinned", "mgt3 reaches it, but collective.manager pins the node to mgt1", "mgt1"),
        ("mgt3", "confined", "no member reaches it (tried from mgt1, mgt2)", "mgt1"),
        ("mgt3", "lost", "the BMC does not answer (exit status 69)", "mgt1"),
        ("mgt3", "n1", "", "mgt3"),
        ("mgt1", "n1", "mgt1 reaches it, but the node cannot move there yet", "mgt3"),
    ] {
        std::fs::write(&routes, reaching).expect("our own directory");
        let output = members[1].run(&["power", node, "off"]);
        assert!(output.code == i32::from(!error.is_empty()) && output.stderr.contains(error), "{node}: {output:?}");
        assert_eq!(manager(&members[1], node).as_deref(), Some(next_manager), "{node}");
    }
    assert_eq!(lines_of(&commands), ["n1 off mgt3"]);
}

#[test]
fn status_names_the_member_that_alone_cannot_ping_a_node() {
    let members = three();
    let ping = r#"for last; do :; done; [ "$last" != dead ] && [ "$COLLECTIVE_MEMBER" != mgt1 ]"#;
    for member in &members {
        std::fs::create_dir(member.home().join("bin")).expect("our own directory");
        script(&member.home().join("bin/ping"), ping);
    }
    managed(&members[0], "dead,up", &["collective.managercandidates=mgt1,mgt2", "collective.managerpolicy=ordered"]);

    let alive = members[2].run(&["alive", "dead,up"]);
    assert_eq!(alive.stdout, "dead: no_ping\nup: no_ping\n");
    assert!(alive.stderr.contains("no reply to a ping from mgt1"), "{alive:?}");
    let warning = "mgt1 cannot ping nodes that another member reaches: for example up";
    wait_until("mgt1 is named", PATIENCE, || members[2].run(&["status"]).stdout.contains(warning));
    assert_eq!(manager(&members[2], "up").as_deref(), Some("mgt1"));
}
