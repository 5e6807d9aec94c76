//! A background task that completes interrupted changes of BMCs on the nodes that this member manages.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use collective_api::{Request, Response, call};
use collective_nodes::noderange;
use collective_nodes::schema::{bmc_network, bmc_password};
use collective_planner::attributes::monitors::ManagedNodes;
use collective_types::name::NodeName;
use tokio::sync::mpsc;
use tokio::time::{Instant, sleep};

use super::BmcChange;
use crate::handler::{PendingRequest, ask};
use crate::logins::REJECTED;
use crate::managed_nodes::CurrentSession;
use crate::monitoring::ANSWER_WITHIN;

/// How often to check for interrupted changes, and the first delay after a failed attempt.
const INTERVAL: Duration = Duration::from_secs(10);
/// The delay doubles up to this. If the BMC rejects both passwords, it doubles from here on, so that the account is not
/// locked.
const LONG_DELAY: Duration = Duration::from_mins(30);
/// How long one round of attempts may take.
const ROUND_WITHIN: Duration = Duration::from_mins(10);

/// When each node was last tried, and how long to wait after that.
type Attempts = BTreeMap<NodeName, (Instant, Duration)>;

/// Starts a task for each kind of change. They end with the daemon.
pub(crate) fn start(requests: mpsc::Sender<PendingRequest>, session: CurrentSession) {
    for change in [BmcChange::Password, BmcChange::Network] {
        let (requests, session) = (requests.clone(), session.clone());
        tokio::spawn(async move {
            let mut attempts = Attempts::new();
            while !requests.is_closed() && resume(change, &requests, &session, &mut attempts).await.is_some() {
                sleep(INTERVAL).await;
            }
        });
    }
}

/// Tries to complete the changes that are due. Returns `None` if the daemon ends.
async fn resume(
    change: BmcChange,
    requests: &mpsc::Sender<PendingRequest>,
    session: &CurrentSession,
    attempts: &mut Attempts,
) -> Option<()> {
    let read = move |managed: ManagedNodes| match change {
        BmcChange::Password => (managed.caches.pending_passwords(&managed.values), managed),
        BmcChange::Network => (managed.caches.pending_networks(&managed.values), managed),
    };
    let Some((pending, managed)) = session.read(read).await else { return Some(()) };
    attempts.retain(|node, _| pending.contains(node));
    let mut due: Vec<_> = pending.into_iter().filter(|node| managed.contains(node)).collect();
    drop(managed);
    if due.is_empty() {
        return Some(());
    }

    let busy = busy_nodes(requests).await?;
    due.retain(|node| {
        !busy.contains(node.as_str()) && attempts.get(node).is_none_or(|(at, delay)| at.elapsed() >= *delay)
    });
    if due.is_empty() {
        return Some(());
    }
    let action = match change {
        BmcChange::Password => bmc_password::ACTION,
        BmcChange::Network => bmc_network::ACTION,
    };
    let request = Request::run(noderange::fold(due.iter().map(NodeName::as_str)), action, vec!["finish".to_owned()]);
    let Response::Ran(ran) = ask(requests, request, ROUND_WITHIN).await? else { return Some(()) };
    for result in ran.results.into_iter().filter(|result| result.status != Some(0)) {
        let doubled = attempts.get(&result.node).map_or(INTERVAL, |(_, delay)| *delay * 2);
        let delay = if result.status == Some(REJECTED) { doubled.max(LONG_DELAY) } else { doubled.min(LONG_DELAY) };
        attempts.insert(result.node, (Instant::now(), delay));
    }
    Some(())
}

/// Returns the nodes on which a changing action is running, such as the change itself.
async fn busy_nodes(requests: &mpsc::Sender<PendingRequest>) -> Option<BTreeSet<String>> {
    let Response::Machines(changing) =
        ask(requests, Request::Changing(call::Changing { nodes: None }), ANSWER_WITHIN).await?
    else {
        return Some(BTreeSet::new());
    };
    let ranges = changing.summary.reserved.iter().filter_map(|found| noderange::parse(&found.folded).ok());
    Some(ranges.flat_map(|range| noderange::expand_names(&range).unwrap_or_default()).collect())
}
