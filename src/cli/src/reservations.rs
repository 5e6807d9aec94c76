//! Lists the running actions that hold a reservation on their nodes.

use collective_api::{ReservedNodes, call};

use crate::context::{Context, Failure};
use crate::membership::query_members;

/// Returns the actions that change machines at this moment, on all members that answer.
pub(crate) fn running_changes(cx: &mut Context<'_, '_>, nodes: Option<String>) -> Result<Vec<ReservedNodes>, Failure> {
    let answers = query_members(cx, call::Changing { nodes }, "its actions under way are missing")?;
    Ok(answers.into_iter().flat_map(|found| found.summary.reserved).collect())
}
