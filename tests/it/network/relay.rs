//! Tests of remote calls between network segments that only a third member connects.

use crate::operations::consoles::{ConsoleUser, share_machine};
use crate::support::lab::Lab;
use crate::support::nodes::manager;
use crate::support::scripts::action;
use crate::support::test_member::{PATIENCE, wait_until};

#[test]
fn actions_consoles_and_the_audit_log_reach_another_segment() {
    let Some(lab) = Lab::build(3) else { return };
    let mut members = lab.three();
    let started = members[2].home().join("started");
    action(&members, "who", "echo $COLLECTIVE_MEMBER; seq 50000", "");
    action(&members, "slow", &format!("echo once >> {}; sleep 600", started.display()), "");
    share_machine(&members);
    members[0].ok(&["node", "define", "n1", "collective.managercandidates=mgt3"]);
    members[0].ok(&["wait", "--managed", "--converged"]);

    lab.cut(1, 3);
    members[0].kill();
    members[0].start();
    wait_until("mgt1 knows the manager", PATIENCE, || {
        members[0].run(&["check"]).code < 2 && manager(&members[0], "n1").as_deref() == Some("mgt3")
    });
    assert_ne!(members[0].run(&["ping", "mgt3"]).code, 0, "there is no direct link");
    let output = members[0].ok(&["run", "n1", "who"]);
    assert!(output.starts_with("n1: mgt3\nn1: 1\n") && output.ends_with("n1: 50000\n"), "{output:.100}");
    assert_eq!(output.lines().count(), 50_001);
    let log = members[0].json(&["log", "n1"]);
    assert!(log.to_string().contains("who") && log["silent"].as_array().is_none_or(Vec::is_empty), "{log}");
    assert_eq!(members[0].json(&["@mgt3", "status"])["self"], "mgt3");

    let mut visitor = ConsoleUser::enter(&members[0], &["n1"]);
    visitor.sees("mgt3 is connected");
    visitor.type_line("hello");
    visitor.sees("machine: hello");
    drop(visitor);

    // If the far link fails, the outcome is unknown, and the action is not repeated.
    let output = std::thread::scope(|scope| {
        let waiting = scope.spawn(|| members[0].run(&["run", "n1", "slow", "--timeout", "120s"]));
        wait_until("the action has started", PATIENCE, || started.exists());
        lab.cut(2, 3);
        waiting.join().expect("the client ends")
    });
    assert!(output.code != 0 && output.stderr.contains("may or may not have completed"), "{output:?}");
    assert_eq!(std::fs::read_to_string(started).expect("it exists"), "once\n");
}
