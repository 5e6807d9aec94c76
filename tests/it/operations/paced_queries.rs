//! Tests of queries that the member paces without a job.

use std::path::PathBuf;

use crate::support::commands::{in_background, words};
use crate::support::nodes::{managed, manager};
use crate::support::scripts::{action, lines_of};
use crate::support::test_member::{PATIENCE, Plan, TestMember, three, wait_until};

/// Defines the query `probe`, which logs its node, and prints its member once a gate file exists. Returns both files.
pub(crate) fn probe(members: &[TestMember]) -> (PathBuf, PathBuf) {
    let (begun, gate) = (members[0].home().join("begun"), members[0].home().join("gate"));
    let hold = format!("until [ -e {} ]; do sleep 0.05; done", gate.display());
    let script = format!("echo $COLLECTIVE_NODE >>{}; {hold}; echo $COLLECTIVE_MEMBER", begun.display());
    action(members, "probe", &script, "]\nchanges = false\nreads = [");
    (begun, gate)
}

#[test]
fn a_paced_query_stores_no_job_and_starts_no_node_after_its_client_has_left() {
    let members = [Plan::new("mgt1").wan().start()];
    let (member, (begun, gate)) = (&members[0], probe(&members));
    managed(member, "n[1-3]", &[]);

    let mut client = in_background(member, &words("run --at-once 1 n[1-3] probe"));
    wait_until("the first node has begun", PATIENCE, || lines_of(&begun) == ["n1"]);
    client.kill().and_then(|()| client.wait()).expect("our own child");
    wait_until("nothing is under way", PATIENCE, || member.ok(&["-q", "jobs"]).is_empty());

    std::fs::write(gate, "").expect("our own directory");
    assert_eq!(member.ok(&words("run --every 10ms n[2-3] probe")), "n2: mgt1\nn3: mgt1\n");
    assert_eq!(lines_of(&begun), ["n1", "n2", "n3"]);
    assert_eq!(member.ok(&words("jobs list -o names")), "");

    let late = member.run(&words("run --every 1h --timeout 5s n[1-3] probe"));
    assert!(late.code == 124 && late.stderr.contains("n[2-3]: the time ran out"), "{late:?}");
    assert_eq!(late.stdout, "n1: mgt1\n");
}

#[test]
fn a_paced_query_follows_a_failover_and_spares_the_next_holder_of_a_name() {
    let mut members = three();
    let (begun, gate) = probe(&members);
    managed(&members[0], "a,n3,other", &["collective.managercandidates=mgt1"]);
    managed(&members[0], "n2", &["collective.manager=mgt2", "collective.managercandidates=mgt2,mgt3"]);
    wait_until("mgt2 manages n2", PATIENCE, || manager(&members[0], "n2").as_deref() == Some("mgt2"));

    let client = in_background(&members[0], &words("run --at-once 1 a,n2,n3 probe"));
    wait_until("the first node has begun", PATIENCE, || lines_of(&begun) == ["a"]);
    members[0].ok(&words("node rename n3 old"));
    members[0].ok(&words("node rename other n3"));
    members[1].kill();
    std::fs::write(gate, "").expect("our own directory");

    let output = client.wait_with_output().expect("it ends");
    assert_eq!((output.status.code(), &output.stdout[..]), (Some(111), &b"a: mgt1\nn2: mgt3\n"[..]), "{output:?}");
}
