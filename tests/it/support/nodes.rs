//! Test helpers that define nodes spread over all members, and query or wait for their managers.

use std::time::{Duration, Instant};

use serde_json::Value;

use crate::test_member::{PATIENCE, TestMember, wait_until};

/// The nodes of [`define_nodes`].
pub(crate) const NODES: &str = "n[1-12]";
/// The number of these nodes.
const COUNT: usize = 12;

/// Defines nodes that `mgt1` to `mgt3` may manage, and waits until all members see each of the three manage its four
/// nodes.
///
/// The order of the candidates decides which member is preferred. The default, a hash, might leave a member without
/// nodes.
#[track_caller]
pub(crate) fn define_nodes(members: &[TestMember]) {
    for (nodes, candidates) in
        [("n[1-4]", "mgt1,mgt2,mgt3"), ("n[5-8]", "mgt2,mgt3,mgt1"), ("n[9-12]", "mgt3,mgt1,mgt2")]
    {
        let candidates = format!("collective.managercandidates={candidates}");
        members[0].ok(&["node", "define", nodes, "collective.managerpolicy=ordered", &candidates]);
    }
    for member in members {
        wait_until(&format!("{} sees each member manage its nodes", member.name()), PATIENCE, || {
            ["mgt1", "mgt2", "mgt3"].iter().all(|name| manages(member, name) == 4)
        });
    }
}

/// Returns all nodes with their managers, as a member reports them.
pub(crate) fn managers(member: &TestMember) -> Vec<(String, Option<String>)> {
    let document = member.request(&serde_json::json!({"request": "managers"}));
    let nodes = document["nodes"].as_array().cloned().unwrap_or_default();
    let text = |value: &Value| value.as_str().map(str::to_owned);
    nodes.iter().filter_map(|node| Some((text(&node["node"])?, text(&node["manager"])))).collect()
}

/// Returns how many nodes a member manages, as another one reports it.
pub(crate) fn manages(member: &TestMember, name: &str) -> usize {
    managers(member).iter().filter(|(_, manager)| manager.as_deref() == Some(name)).count()
}

/// Waits until a member sees every node managed by a member other than `from`. Returns the time since `since`.
#[track_caller]
pub(crate) fn taken_over(member: &TestMember, from: &str, since: Instant) -> Duration {
    wait_until(&format!("{} sees the nodes of {from} taken over", member.name()), PATIENCE, || {
        let managers = managers(member);
        managers.len() == COUNT
            && managers.iter().all(|(_, manager)| manager.as_deref().is_some_and(|name| name != from))
    });
    since.elapsed()
}

#[test]
fn options_and_values_that_would_be_ignored_are_refused() {
    let member = TestMember::on_loopback("mgt1");
    member.ok(&["node", "define", "n1"]);
    member.refuses(&crate::rights::words("attrib n1 --literal custom.list,={n1}"), 64);
    member.refuses(&crate::rights::words("claim n9 collective.manager=mgt2"), 64);
    let nodelist = member.home().join("nodelist");
    std::os::unix::fs::symlink(crate::test_member::COLLECTIVE, &nodelist).expect("our own directory");
    let mut command = crate::test_member::clean(&nodelist.to_string_lossy());
    crate::test_member::run(command.env("COLLECTIVE_SOCKET", member.socket()).args(["n1", "custom.x=1"])).refused(64);
    assert_eq!(member.attribute("n1", "custom.x"), None);
}
