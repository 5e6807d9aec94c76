//! Continuous console logging: keeps the consoles open on this member's nodes that are configured for it.

use std::collections::BTreeMap;
use std::time::Duration;

use collective_api::{CONSOLE_ACTION, Request, Response};
use collective_types::name::NodeName;
use tokio::sync::mpsc;
use tokio::task::JoinHandle;
use tokio::time::sleep;

use super::handler::{PendingRequest, ask};
use super::monitoring::{ANSWER_WITHIN, own_nodes};

/// How often to look for consoles to open.
const LOOK: Duration = Duration::from_secs(10);
/// The nodes whose consoles are recorded all the time.
const RECORDED: &str = "console.logging=full";
/// How long one request keeps a console open. Another one follows.
const CONSOLE_WITHIN: Duration = Duration::from_secs(86_400);

/// Starts to keep consoles open; ends with the daemon.
pub(super) fn start(requests: mpsc::Sender<PendingRequest>) {
    tokio::spawn(async move {
        let mut open = BTreeMap::new();
        while keep_consoles(&requests, &mut open).await.is_some() {
            sleep(LOOK).await;
        }
    });
}

/// Opens the consoles of this member's nodes that are to be recorded all the time; returns `None` if the daemon ends. Each is
/// opened again after it has ended.
async fn keep_consoles(
    requests: &mpsc::Sender<PendingRequest>,
    open: &mut BTreeMap<NodeName, JoinHandle<Option<Response>>>,
) -> Option<()> {
    let nodes = Request::ListNodes { nodes: Some(RECORDED.to_owned()), stale: false };
    let Response::Nodes(recorded) = ask(requests, nodes, ANSWER_WITHIN).await? else { return Some(()) };
    open.retain(|node, console| {
        let stays = recorded.nodes.contains(node);
        if !stays {
            // The console is closed when nobody waits for the answer.
            console.abort();
        }
        stays && !console.is_finished()
    });
    if recorded.nodes.is_empty() {
        return Some(());
    }
    let own = own_nodes(requests, Some(RECORDED)).await?;
    for node in own.into_iter().filter(|node| !open.contains_key(node)).collect::<Vec<_>>() {
        let (nodes, action) = (node.to_string(), CONSOLE_ACTION.to_owned());
        let request = Request::run(nodes, action, Vec::new());
        let requests = requests.clone();
        open.insert(node, tokio::spawn(async move { ask(&requests, request, CONSOLE_WITHIN).await }));
    }
    Some(())
}
