//! Tests that voter commands report the resulting votes, and that a new vote does not endanger the collective.

use crate::support::test_member::{PATIENCE, TestMember, assemble, three, wait_until};

#[test]
fn voter_commands_report_the_resulting_votes() {
    let members = ["mgt1", "mgt2"].map(TestMember::on_loopback);
    assemble(&members);
    let [first, second] = &members;
    first.ok(&["role", "mgt2", "nonvoting"]);
    assert_eq!(first.ok(&["role", "mgt2", "voter"]), "mgt2 is a voter now\n");
    assert_eq!(first.member("mgt2")["votes"], true);

    first.ok(&["wait", "--quorum", "--converged"]);
    let without_target = first.run(&["voters", "--replace-after", "3s"]);
    assert!(without_target.stdout.contains("failed voters are not replaced"), "{without_target:?}");
    assert!(without_target.stderr.contains("has no effect without a target"), "{without_target:?}");
    let too_many = first.run(&["voters", "--ideal", "5", "--replace-after", "0s"]);
    assert!(too_many.stderr.contains("2 members will vote: mgt1, mgt2"), "{too_many:?}");
    assert_eq!(first.run(&["voters", "--ideal", "1"]).stderr, "");
    wait_until("one member votes", PATIENCE, || first.member("mgt2")["votes"] == false);
    let spare = first.ok(&["role", "mgt2", "voter"]);
    assert!(spare.contains("has none because the target number of voters, 1, is reached"), "{spare}");

    second.ok(&["wait", "--voters", "1", "--quorum"]);
    second.ok(&["leave"]);
    assert_ne!(second.run(&["wait", "--voters", "1", "--timeout", "200ms"]).code, 0);
}

#[test]
fn a_fourth_member_gets_no_vote_while_one_of_three_is_down() {
    let mut members = three();
    members[2].kill();
    wait_until("it is missed", PATIENCE, || members[0].member("mgt3")["state"] == "down");
    let mut fourth = TestMember::on_loopback("mgt4");
    let joined = fourth.run(&["join", "-i", members[0].ok(&["invite", "mgt4"]).trim()]);
    assert!(joined.code == 0 && joined.stderr.contains("as long as mgt3 cannot vote"), "{joined:?}");
    assert!(members[0].ok(&["role", "mgt4", "voter"]).contains("as long as mgt3 cannot vote"));
    assert!(!joined.stderr.contains("4 voters"), "{joined:?}");
    assert!(!members[0].run(&["voters"]).stderr.contains("4 voters"));

    fourth.kill();
    wait_until("it is missed", PATIENCE, || members[0].member("mgt4")["state"] == "down");
    members[0].ok(&["node", "define", "n1"]);

    fourth.start();
    members[2].start();
    members[0].ok(&["wait", "--voters", "4"]);
    assert!(members[0].run(&["voters"]).stderr.contains("4 voters"));
}

#[test]
fn a_single_voter_in_place_of_three_gets_a_warning() {
    let members = three();
    assert_eq!(members[0].run(&["voters", "--ideal", "3"]).stderr, "");
    let single = members[0].run(&["voters", "--ideal", "1"]);
    assert!(single.code == 0 && single.stderr.contains("all other members lose their votes"), "{single:?}");
}
