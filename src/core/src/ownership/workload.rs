//! The interface through which the mesh calls the layer above it.
//!
//! Most operations reach the mesh as plain data: which nodes are busy, and whether this member is fit. Services need
//! more, because they must have stopped before their node's claim is released (R15).

use collective_types::manager_record::FencingToken;
use collective_types::name::NodeName;
use collective_types::time::Instant;

use crate::context::Context;
use crate::data::Data;

/// What runs continuously on the nodes that this member manages.
pub(crate) trait Workload {
    /// Notes that this member is about to start managing more nodes.
    fn on_acquired(&mut self, now: Instant);

    /// Reads again what should run for a node. `token` is this member's fencing token, if it manages the node.
    fn review(&mut self, cx: &Context, data: &Data, node: &NodeName, token: Option<FencingToken>);

    /// Notes that nothing may start for a node until a running action has ended and the node has a new token.
    fn on_token_delayed(&mut self, data: &Data, node: &NodeName);

    /// Begins to stop what runs for a node that goes to another member. Returns whether the claim must be kept for now;
    /// the workload then calls [`give_up`](super::Ownership::give_up) once it has stopped.
    fn leave(&mut self, cx: &Context, node: &NodeName) -> bool;

    /// Notes that this member no longer manages a node under this name.
    fn on_ceased(&mut self, node: &NodeName);

    /// Returns when something that waits may start.
    fn next_due(&self, now: Instant) -> Option<Instant>;
}
