//! Tests which joins a server attempts, and what it reports afterwards.

use super::*;

#[test]
fn a_removed_member_with_data_may_return_but_needs_replace_for_another_collective() {
    let [one, two, other] = ["mgt1", "mgt2", "other"].map(TestMember::on_loopback);
    one.ok(&["node", "define", "n1", "location.rack=r1"]);
    two.join_with(&one, "-n");
    two.sees("n1", "location.rack", "r1");
    one.ok(&["delete", "mgt2", "--force"]);
    reports(&two, "removed");
    assert!(two.refuses(&["join", "-i", &invite(&other, "mgt2")], 107).contains("--replace"));
    two.ok(&["join", "-i", &invite(&one, "mgt2")]);
}

#[test]
fn a_join_reports_only_to_a_witness_that_it_manages_no_nodes() {
    for (option, is_witness) in [("-n", false), ("--witness", true)] {
        let [one, two] = ["mgt1", "mgt2"].map(TestMember::on_loopback);
        let output = two.run(&["join", "-i", one.ok(&["invite", "mgt2", option]).trim()]);
        assert_eq!((output.code, output.stderr.contains("manages no nodes")), (0, is_witness), "{output:?}");
        assert!(!output.stderr.contains("drained"), "{output:?}");
    }
}

#[test]
fn a_token_file_without_seeds_does_not_make_a_server_wait() {
    let one = TestMember::on_loopback("mgt1");
    let file = one.home().join("token");
    write(&file, &invite(&one, "mgt2"));
    let two = Plan::new("mgt2").with_variable("COLLECTIVE_TOKEN_FILE", &file.to_string_lossy()).start();
    assert_eq!(health_check(&two, "not-joined"), None);
    two.ok(&["invite", "mgt3"]);
}
