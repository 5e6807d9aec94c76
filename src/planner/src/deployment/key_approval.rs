//! Applies `pubkeys.addpolicy` to the host keys that nodes report.

use collective_db::Values;
use collective_nodes::schema::key_policy::{KEY_POLICY, needs_approval};
use collective_types::name::NodeName;

use crate::deployment::value_of;

/// Returns whether a reported key must neither be trusted nor stored in `pubkeys.ssh` until a user approves it.
pub(super) fn awaits_approval(values: &Values, node: &NodeName, key: &str) -> bool {
    // The type and the key itself may be followed by a comment.
    let is_approved = || value_of(values, node, "pubkeys.ssh").split_whitespace().take(2).eq(key.split(' ').take(2));
    needs_approval(&value_of(values, node, KEY_POLICY)) && !is_approved()
}
