//! Waits briefly for nodes that are in the middle of a failover, and retries the action once they have a manager.

use std::collections::BTreeSet;
use std::thread::sleep;
use std::time::{Duration, Instant};

use collective_api::{ActionResult, ErrorCode, Managers, Ran, Request, call};
use collective_nodes::noderange;
use collective_types::name::NodeName;

use crate::context::{ANSWER_TIMEOUT, Context, Failure};

/// How long to wait for a manager. After a change of attributes it takes about two seconds.
const WITHIN: Duration = Duration::from_secs(5);
/// How often to check for a manager.
const INTERVAL: Duration = Duration::from_millis(200);

/// Runs an action again on the nodes that had no manager, once those that were about to get one have it.
///
/// `left` is the time until the command must end.
pub(super) fn run_on_late_nodes(
    cx: &mut Context<'_, '_>,
    ran: &mut Ran,
    left: Duration,
    request: impl Fn(String) -> Request,
) -> Result<(), Failure> {
    let start = Instant::now();
    let managed = late_nodes(cx, ran, left);
    if managed.is_empty() {
        return Ok(());
    }
    let usual = cx.timeout.replace(left.saturating_sub(start.elapsed()));
    let again = cx.request(&request(fold(&managed)), ANSWER_TIMEOUT);
    cx.timeout = usual;
    replace(ran, Ran::try_from(again?)?.results);
    Ok(())
}

/// Returns the nodes that had no manager for an action and have one now, after at most the time that is `left`.
pub(super) fn late_nodes(cx: &mut Context<'_, '_>, ran: &Ran, left: Duration) -> BTreeSet<NodeName> {
    let late = ran.results.iter().filter(|result| had_no_manager(result)).map(|result| &result.node);
    let late: BTreeSet<_> = late.collect();
    if late.is_empty() { BTreeSet::new() } else { wait_for_managers(cx, &late, Instant::now() + left.min(WITHIN)) }
}

/// Puts newer results in the place of those of the same nodes.
pub(super) fn replace(ran: &mut Ran, newer: Vec<ActionResult>) {
    let nodes: BTreeSet<_> = newer.iter().map(|result| &result.node).collect();
    ran.results.retain(|result| !nodes.contains(&result.node));
    ran.results.extend(newer);
    ran.results.sort_by(|a, b| a.node.cmp(&b.node));
}

/// Returns whether the action was not started because there was no manager, so that it may be requested again.
fn had_no_manager(result: &ActionResult) -> bool {
    result.manager.is_none() && result.error.as_ref().is_some_and(|error| error.code == ErrorCode::TryAgain)
}

/// Waits while some of the nodes are about to get a manager, and returns those that have one.
fn wait_for_managers(cx: &mut Context<'_, '_>, nodes: &BTreeSet<&NodeName>, until: Instant) -> BTreeSet<NodeName> {
    let request = call::Managers { nodes: Some(fold(nodes.iter().copied())), why: false };
    loop {
        // The first run has already reported any error.
        let Ok(Managers { nodes, stale: false, .. }) = cx.call(request.clone(), ANSWER_TIMEOUT) else {
            return BTreeSet::new();
        };
        let is_awaited = nodes.iter().any(|node| node.manager.is_none() && node.desired.is_some());
        if !is_awaited || Instant::now() + INTERVAL >= until {
            return nodes.into_iter().filter(|node| node.manager.is_some()).map(|node| node.node).collect();
        }
        sleep(INTERVAL);
    }
}

/// Returns a noderange of these nodes.
pub(super) fn fold<'a>(nodes: impl IntoIterator<Item = &'a NodeName>) -> String {
    noderange::fold(nodes.into_iter().map(NodeName::as_str))
}
