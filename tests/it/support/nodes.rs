//! Test helpers that define nodes spread over all members, and query or wait for their managers.

use std::time::{Duration, Instant};

use serde_json::Value;

use crate::support::test_member::{PATIENCE, TestMember, wait_until};

/// The nodes of [`define_nodes`].
pub(crate) const NODES: &str = "n[1-12]";
/// The number of these nodes.
const COUNT: usize = 12;

/// Returns the manager of a node, as a member sees it.
pub(crate) fn manager(member: &TestMember, node: &str) -> Option<String> {
    let document = member.request(&serde_json::json!({"request": "managers", "nodes": node}));
    document["nodes"][0]["manager"].as_str().map(str::to_owned)
}

/// Defines nodes, and waits until all are managed.
pub(crate) fn managed(member: &TestMember, nodes: &str, assignments: &[&str]) {
    member.ok(&[&["node", "define", nodes], assignments].concat());
    member.ok(&["wait", "--managed", "--converged", "--timeout", "60s"]);
}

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
