//! Runs actions with `monitor` again and again, on the nodes that this member manages. What they find is noted when it
//! changes.

use std::collections::BTreeMap;
use std::time::Duration;

use tokio::sync::mpsc;
use tokio::time::{Instant, sleep, sleep_until};

use super::handler::{Asked, ask};
use crate::nodes::name::{MemberName, NodeName};
use crate::proto::request::{Request, Response};

/// How often to look for actions to repeat.
const LOOK: Duration = Duration::from_secs(10);
/// How long the member's own answers may take.
pub(super) const ANSWER_WITHIN: Duration = Duration::from_secs(5);
/// How many nodes one request names.
const NODES_A_REQUEST: usize = 500;

/// Starts to monitor; ends with the daemon.
pub(super) fn start(requests: mpsc::Sender<Asked>) {
    tokio::spawn(async move {
        let mut due: BTreeMap<String, Instant> = BTreeMap::new();
        loop {
            let next = Instant::now() + LOOK;
            let Some(answer) = ask(&requests, Request::Actions, ANSWER_WITHIN).await else { return };
            let actions = if let Response::Actions(found) = answer { found.actions } else { Vec::new() };
            let monitored: BTreeMap<_, _> = actions
                .into_iter()
                .filter_map(|action| Some((action.action, Duration::from_millis(action.monitor_ms?))))
                .collect();
            due.retain(|action, _| monitored.contains_key(action));
            for action in monitored.keys() {
                due.entry(action.clone()).or_insert_with(Instant::now);
            }
            while let Some((action, at)) = due.iter().min_by_key(|(_, at)| **at).map(|(name, at)| (name.clone(), *at)) {
                if at >= next {
                    break;
                }
                sleep_until(at).await;
                let every = monitored[&action];
                if run(&requests, &action, every).await.is_none() {
                    return;
                }
                due.insert(action, (at + every).max(Instant::now()));
            }
            sleep_until(next).await;
        }
    });
}

/// Returns the nodes that this member manages, of all or of a noderange; returns `None` if the daemon ends.
pub(super) async fn own_nodes(requests: &mpsc::Sender<Asked>, nodes: Option<&str>) -> Option<Vec<NodeName>> {
    let Response::Status(status) = ask(requests, Request::Status, ANSWER_WITHIN).await? else {
        return Some(Vec::new());
    };
    let request = Request::Managers { nodes: nodes.map(str::to_owned), why: false };
    let Response::Managers(found) = ask(requests, request, ANSWER_WITHIN).await? else { return Some(Vec::new()) };
    let is_own = |manager: Option<&MemberName>| manager.is_some() && manager == status.me.as_ref();
    Some(found.nodes.into_iter().filter(|node| is_own(node.manager.as_ref())).map(|node| node.node).collect())
}

/// Runs an action on all nodes of this member; returns `None` if the daemon ends.
async fn run(requests: &mpsc::Sender<Asked>, action: &str, within: Duration) -> Option<()> {
    let own = own_nodes(requests, None).await?;
    for nodes in own.chunks(NODES_A_REQUEST) {
        let nodes = nodes.iter().map(NodeName::as_str).collect::<Vec<_>>().join(",");
        ask(requests, Request::Run { nodes, action: action.to_owned(), arguments: Vec::new(), number: None }, within)
            .await?;
        // Users' own requests come first.
        sleep(Duration::from_millis(10)).await;
    }
    Some(())
}
