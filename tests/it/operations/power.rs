//! Tests of actions that change many nodes, such as power control: confirmation prompts, reservations and failover.

use std::path::PathBuf;

use crate::support::commands::{answer, at_terminal, begin_at_terminal, in_background, until_asked};
use crate::support::lab::Lab;
use crate::support::nodes::{managed, manager};
use crate::support::scripts::{action, lines_of};
use crate::support::socket_http::get;
use crate::support::test_member::{COLLECTIVE, Output, PATIENCE, TestMember, run, three, wait_until};

/// Defines the action `work`, which logs its node and member, and exits once a gate file exists. Returns both files.
fn work(members: &[TestMember]) -> (PathBuf, PathBuf) {
    let (begun, gate) = (members[0].home().join("begun"), members[0].home().join("gate"));
    let note = format!("echo $COLLECTIVE_NODE $COLLECTIVE_MEMBER >>{}", begun.display());
    action(members, "work", &format!("{note}; until [ -e {} ]; do sleep 0.2; done", gate.display()), "");
    (begun, gate)
}

/// Runs an action that must end with this exit code, and returns its standard error.
fn fails(member: &TestMember, words: &[&str], code: i32) -> String {
    let output = run(member.client().args(words));
    assert_eq!(output.code, code, "{output:?}");
    output.stderr
}

/// Runs a command as if a user had invoked it with sudo. Returns `None` if the tests do not run as root.
fn with_sudo(member: &TestMember, person: &str, words: &[&str]) -> Option<Output> {
    rustix::process::geteuid().is_root().then(|| run(member.client().env("SUDO_USER", person).args(words)))
}

#[test]
fn interactive_power_off_lists_the_affected_nodes_and_requires_confirmation() {
    let members = [TestMember::on_loopback("mgt1")];
    let (member, switched) = (&members[0], members[0].home().join("switched"));
    let power = format!("[ $1 = status ] || echo $COLLECTIVE_NODE >>{}; echo on", switched.display());
    action(&members, "power", &power, ", \"{0}\"]\nreads = [\"status\"");
    member.ok(&["group", "define", "gpu"]);
    managed(member, "n[1-3]", &["location.rack=R7", "groups=gpu"]);
    member.ok(&["reserve", "n3", "--for", "1h", "water leak"]);

    let shown = member.ok(&["power", "gpu", "off", "--dry-run"]);
    for part in ["power off would affect 3 nodes: n[1-3]", "R7 (3)", "gpu (3)", "3 on", "n3 by ", ": water leak"] {
        assert!(shown.contains(part), "{part} in {shown}");
    }
    let (code, screen) = at_terminal(member, "power gpu off", "n\n");
    assert!(code == Some(107) && screen.contains(&format!("{shown}Continue? [y/N]")), "{screen}");
    for line in ["setboot gpu hd", "eventlog gpu clear", "bmcreset gpu", "shell gpu true", "run gpu power reset"] {
        let (code, screen) = at_terminal(member, line, "\n");
        assert!(code == Some(107) && screen.contains("would affect 3 nodes"), "{line}: {screen}");
    }
    assert_eq!(lines_of(&switched), [""; 0]);

    for (line, typed, nodes) in [("power gpu off", "y\n", 3), ("power n1 off", "", 4), ("power gpu status", "", 4)] {
        let (code, screen) = at_terminal(member, line, typed);
        assert_eq!((code, lines_of(&switched).len()), (Some(0), nodes), "{line}: {screen}");
    }
    member.ok(&["power", "gpu", "off"]);
    assert_eq!(lines_of(&switched).len(), 7, "a script is not asked");
}

#[test]
fn a_confirmation_applies_only_to_the_listed_nodes() {
    let members = [TestMember::on_loopback("mgt1")];
    let (member, switched) = (&members[0], members[0].home().join("switched"));
    action(&members, "flash", &format!("echo $COLLECTIVE_NODE >>{}", switched.display()), "");
    managed(member, "n[1-4]", &[]);
    member.ok(&["attrib", "n[1-3]", "custom.state=old"]);
    // Only root can act as another user, but a running action blocks all users.
    let go = member.home().join("go");
    action(&members, "hold", &format!("until [ -e {} ]; do sleep 0.05; done", go.display()), "");
    let holding = begin_at_terminal(member, "run n3 hold");
    wait_until("n3 is held", PATIENCE, || member.ok(&["reserve"]).contains("hold"));

    let (asking, screen) = until_asked(member, "run custom.state=old flash");
    assert!(screen.contains("would affect 2 nodes") && screen.contains("skipped   1 node: n3"), "{screen}");
    let (code, screen) = answer(asking, "y\n");
    assert!(code == Some(107) && screen.contains("n3: hold is already running"), "{screen}");
    let switched_nodes = || {
        let mut nodes = lines_of(&switched);
        nodes.sort();
        nodes
    };
    assert_eq!(switched_nodes(), ["n1", "n2"]);

    // Meanwhile, one node joins the selection and another becomes free.
    let (asking, _) = until_asked(member, "run custom.state=old flash");
    member.ok(&["attrib", "n4", "custom.state=old"]);
    std::fs::write(&go, "").expect("a file");
    assert_eq!(answer(holding, "").0, Some(0));
    let (code, screen) = answer(asking, "y\nn\n");
    assert!(code == Some(107) && screen.contains("selection changed") && screen.contains("affect 4 nodes"), "{screen}");
    assert_eq!(switched_nodes(), ["n1", "n2"]);

    // A name gets another meaning, which the user then accepts.
    let (asking, _) = until_asked(member, "run n1,n2 flash");
    member.ok(&["node", "remove", "n2"]);
    member.ok(&["group", "define", "n2", "noderange=n[3-4]"]);
    let (code, screen) = answer(asking, "y\ny\n");
    assert!(code == Some(0) && screen.contains("selection changed") && screen.contains("affect 3 nodes"), "{screen}");
    assert_eq!(switched_nodes(), ["n1", "n1", "n2", "n3", "n4"]);
}

#[test]
fn a_second_change_is_refused_while_one_is_under_way() {
    let members = three();
    let (begun, gate) = work(&members);
    action(&members, "step", "echo done", "");
    action(&members, "whole", &format!("{COLLECTIVE} run $COLLECTIVE_NODE step"), "");
    managed(&members[0], "n1", &["collective.managercandidates=mgt2"]);
    assert_eq!(members[0].ok(&["run", "n1", "whole"]), "n1: n1: done\n", "an action does not hold back its own steps");

    let first = in_background(&members[0], &["run", "n1", "work"]);
    wait_until("it has begun", PATIENCE, || !lines_of(&begun).is_empty());
    let refusal = fails(&members[2], &["run", "n1", "step"], 107);
    assert!(
        refusal.contains("n1: work is already running, started by ") && refusal.contains("@mgt1 at 20"),
        "{refusal}"
    );
    let listed = members[2].ok(&["reserve"]);
    assert!(listed.contains("finished  work  n1"), "{listed}");
    members[2].ok(&["run", "--anyway", "n1", "step"]);

    std::fs::write(gate, "").expect("our own directory");
    assert!(first.wait_with_output().expect("it ends").status.success());
    members[2].ok(&["run", "n1", "step"]);
}

#[test]
fn a_reservation_blocks_all_but_its_owner_even_after_a_failover() {
    let mut members = three();
    action(&members, "step", "echo done", "");
    managed(&members[0], "n[1-2]", &["collective.managercandidates=mgt2,mgt3", "collective.managerpolicy=ordered"]);
    let Some(made) = with_sudo(&members[0], "anna", &["reserve", "n1", "--for", "2h", "water <leak>"]) else { return };
    assert!(made.good().starts_with("1 node reserved for anna until 20"));
    let is_refused = |member: &TestMember| {
        let output = member.run(&["run", "n[1-2]", "step"]);
        assert_eq!((output.code, &*output.stdout), (107, "n2: done\n"), "{output:?}");
        assert!(output.stderr.contains("n1: reserved by anna@mgt1 since 20"), "{output:?}");
        assert!(output.stderr.contains("1 of 2 nodes failed; to retry: collective "), "{output:?}");
    };
    is_refused(&members[2]);
    let status = members[0].ok(&["status"]);
    assert!(status.contains("Reserved  n1 by anna@mgt1 until"), "{status}");
    wait_until("the dashboard shows it", PATIENCE, || get(&members[0], "/").contains("water &lt;leak&gt;"));
    assert!(!get(&members[0], "/").contains("anna"));

    members[1].kill();
    let is_taken_over = |node| manager(&members[0], node).as_deref() == Some("mgt3");
    wait_until("the nodes are taken over", PATIENCE, || is_taken_over("n1") && is_taken_over("n2"));
    is_refused(&members[0]);
    with_sudo(&members[2], "anna", &["run", "n1", "step"]).expect("root").good();
    assert!(members[2].refuses(&["release", "n1"], 107).contains("--anyway"));

    with_sudo(&members[2], "anna", &["reserve", "n1", "--for", "1s", "nearly dry"]).expect("root").good();
    wait_until("it ends by itself", PATIENCE, || members[0].run(&["run", "n1", "step"]).code == 0);
}

#[test]
fn the_next_manager_starts_the_actions_that_a_lost_one_had_not_begun() {
    let Some(lab) = Lab::build(3) else { return };
    let members = lab.three();
    let (begun, gate) = work(&members);
    managed(&members[0], "n[1-40]", &["collective.managercandidates=mgt2,mgt3", "collective.managerpolicy=ordered"]);
    let client = in_background(&members[0], &["run", "n[1-40]", "work"]);
    wait_until("as many run as may", PATIENCE, || lines_of(&begun).len() == 32);

    lab.isolate(2);
    wait_until("the others have begun", PATIENCE, || lines_of(&begun).len() == 40);
    std::fs::write(gate, "").expect("our own directory");

    let output = client.wait_with_output().expect("it ends");
    let printed = String::from_utf8_lossy(&output.stderr);
    assert_eq!(output.status.code(), Some(109), "{printed}");
    assert!(printed.contains("n[1-32]: lost contact with mgt2"), "{printed}");
    assert!(printed.contains("for details: collective log --since 1h 'n[1-32]'"), "{printed}");
    let mut by_next = lines_of(&begun).split_off(32);
    by_next.sort();
    assert_eq!(by_next, (33..=40).map(|node| format!("n{node} mgt3")).collect::<Vec<_>>());
}

#[test]
fn queued_actions_do_not_start_after_the_requesting_member_crashes() {
    let mut members = three();
    let (begun, gate) = work(&members);
    managed(&members[0], "n[1-40]", &["collective.managercandidates=mgt2"]);
    let client = in_background(&members[0], &["run", "n[1-40]", "work"]);
    wait_until("as many run as may", PATIENCE, || lines_of(&begun).len() == 32);

    members[0].kill();
    assert!(!client.wait_with_output().expect("it ends").status.success());
    std::fs::write(gate, "").expect("our own directory");

    wait_until("nothing is under way", PATIENCE * 2, || members[1].ok(&["-q", "jobs"]).is_empty());
    assert_eq!(lines_of(&begun).len(), 32);
}

#[test]
fn no_further_batch_starts_after_the_requesting_member_crashes() {
    let mut members = three();
    let (begun, gate) = work(&members);
    managed(&members[0], "n[1-2]", &["collective.managercandidates=mgt2"]);
    let client = in_background(&members[0], &["run", "--at-once", "1", "n[1-2]", "work"]);
    wait_until("the first batch runs", PATIENCE, || lines_of(&begun).len() == 1);

    members[0].kill();
    let output = client.wait_with_output().expect("it ends");
    let printed = String::from_utf8_lossy(&output.stderr);
    assert!(output.status.code() == Some(109) && printed.contains("lost contact with the job"), "{output:?}");

    std::fs::write(gate, "").expect("our own directory");
    let id = members[1].ok(&["jobs", "list", "-o", "names"]);
    let outcome = crate::operations::jobs::outcome(&members[1], id.trim());
    assert!(outcome.starts_with("paused: ") && outcome.ends_with(" waiting"), "{outcome}");
    assert_eq!(lines_of(&begun), ["n1 mgt2"]);
}

#[test]
fn a_later_batch_spares_the_node_that_has_taken_a_selected_name() {
    let members = [TestMember::on_loopback("mgt1")];
    let (member, begun, gate) = (&members[0], members[0].home().join("begun"), members[0].home().join("gate"));
    let script =
        format!("echo $COLLECTIVE_NODE >>{}; until [ -e {} ]; do sleep 0.05; done", begun.display(), gate.display());
    action(&members, "power", &script, ", \"{0}\"");
    managed(member, "n[1-3]", &["collective.managercandidates=mgt1"]);

    std::thread::scope(|scope| {
        let running = scope.spawn(|| member.run(&["power", "n[1-2]", "off", "--at-once", "1"]));
        wait_until("the first batch runs", PATIENCE, || lines_of(&begun) == ["n1"]);
        member.ok(&["node", "rename", "n2", "old"]);
        member.ok(&["node", "rename", "n3", "n2"]);
        std::fs::write(&gate, "").expect("our own directory");
        running.join().expect("it ends").good();
    });
    assert_eq!(lines_of(&begun), ["n1", "old"]);
}

#[test]
fn power_operations_run_in_batches_and_each_cause_is_reported_once() {
    let members = [TestMember::on_loopback("mgt1")];
    let (member, times) = (&members[0], members[0].home().join("times"));
    let failing = "case $COLLECTIVE_NODE in n[45]) echo \"10.0.0.${COLLECTIVE_NODE#n}: no answer\" >&2; exit 69;; esac";
    action(&members, "power", &format!("date +%s%3N >>{}; {failing}", times.display()), ", \"{0}\"");
    managed(member, "n[1-5]", &["collective.managercandidates=mgt1"]);

    let printed = fails(member, &["power", "n[1-5]", "on", "--at-once", "2", "--every", "300ms"], 1);

    assert!(printed.contains("n[4-5]: ...: no answer (exit status 69)\n"), "{printed}");
    assert!(printed.contains("2 of 5 nodes were not changed; to retry: collective "), "{printed}");
    assert!(printed.ends_with("power 'n[4-5]' on --at-once 2 --every 300ms\n"), "{printed}");
    let mut times: Vec<u64> = lines_of(&times).iter().map(|time| time.parse().expect("milliseconds")).collect();
    times.sort_unstable();
    assert!(times[2] - times[1] >= 300 && times[4] - times[3] >= 300, "{times:?}");

    let printed = fails(member, &["power", "n[1-3]", "on", "--every", "1h", "--timeout", "3s"], 124);
    assert!(printed.contains("-3]: the time ran out before the action could start"), "{printed}");
}
