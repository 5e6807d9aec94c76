//! Moves a node to another candidate when one of its services keeps failing on its manager, or when its manager cannot
//! reach its BMC.
//!
//! The manager hands the node over through its manager record, as for a fail-back, so members of every release elect
//! the same successor, and the services stop before they start there. In the same write, it adds itself to the node's
//! [failure history](crate::ownership::failure_history), so a service that fails everywhere does not flap.

use collective_db::Put;
use collective_nodes::attributes::Source;
use collective_types::name::{MemberName, NodeName};

use crate::context::Context;
use crate::data::Data;
use crate::leases::Leases;
use crate::ownership::Ownership;
use crate::ownership::failure_history::FailureHistory;

/// Hands a node over to the best other candidate, if there is one that is not backing off.
pub(super) fn fail_over(
    cx: &mut Context,
    leases: &Leases,
    data: &mut Data,
    ownership: &mut Ownership,
    node: &NodeName,
) {
    let Some(standbys) = ownership.standbys(cx, leases, data, node) else { return };
    let Some(successor) = standbys.eligible.first() else { return };
    let puts = failing_over(cx, data, ownership, node, successor);
    if !puts.is_empty() {
        // If the write fails, the service's next failure repeats it.
        data.write_in_background(cx, puts);
    }
}

/// Returns the values that hand a node over, and add this member to its failure history.
pub(super) fn failing_over(
    cx: &Context,
    data: &Data,
    ownership: &mut Ownership,
    node: &NodeName,
    to: &MemberName,
) -> Vec<Put> {
    let Some(record) = ownership.handing_over(cx, data, node, to) else { return Vec::new() };
    let mut history = FailureHistory::of(cx, data, node);
    history.add_own_failure(cx);
    vec![history.put(node), record]
}

/// Ends the backoff of all members, because the services of a node are healthy here or have other values.
pub(super) fn reset_backoff(cx: &mut Context, data: &mut Data, ownership: &Ownership, node: &NodeName) {
    let before = FailureHistory::of(cx, data, node);
    let mut history = before.clone();
    history.end_backoff(cx);
    if history != before && ownership.is_acting(node) && data.documents.node_exists(node) {
        data.write_in_background(cx, vec![history.put(node)]);
    }
}
