//! The read barrier: a command that depends on stored data waits until this member has every write that was
//! acknowledged before the command arrived (R14).
//!
//! Voters tell the author of a value about concurrent writes to that value. Nothing would tell it that `rack1` now has
//! other nodes, that a name is taken, or which change was the last. So it first syncs with a majority of the voters.

use collective_api::{ErrorCode, Needs, ReadBarrier, Refusal, Request, ServedBy, Wait};
use collective_types::time::Instant;

use super::{Deferred, secrets};
use crate::core::Core;
use crate::view::CoreView;

/// An order that waits for comparisons of documents.
#[derive(Debug)]
pub(crate) struct BlockedCommand {
    pub(crate) order: Deferred,
    /// Only comparisons after this one tell what was there when the order came.
    after: u64,
}

impl Core {
    /// Carries an order out, at once or when this member has caught up.
    pub(super) fn execute_after_barrier(&mut self, order: Deferred) {
        let after = self.data.comparisons.round;
        // A right that was revoked must not count any more.
        let depends_on_rights = self.cx.limited(order.id).is_some() && order.request.needs() == Needs::Seat;
        let depends = || depends_on_rights || depends_on_data(self.parts(), &order.request);
        if self.parts().may_catch_up() && !self.data.has_caught_up(&self.cx, after) && depends() {
            self.blocked_commands.push(BlockedCommand { order, after });
        } else {
            self.execute(order);
        }
    }

    /// Carries out the orders that have waited for long enough, and goes on comparing for the others.
    pub(crate) fn poll_read_barrier(&mut self) {
        let now = self.cx.now.boot;
        for BlockedCommand { order, after } in std::mem::take(&mut self.blocked_commands) {
            if now >= order.until {
                let message = "this member did not get the latest changes from a majority in time; nothing was done";
                let hint = "look with `collective status`, then try again";
                self.cx.reply(order.id, Refusal::new(ErrorCode::TryAgain, message, hint));
            } else if self.leases.changing_over.is_some() {
                self.deferred.push(order);
            } else if let Err(refusal) = self.parts().check_allowed(&order.request) {
                self.cx.reply(order.id, refusal);
            } else if self.parts().may_catch_up() && !self.data.has_caught_up(&self.cx, after) {
                self.blocked_commands.push(BlockedCommand { order, after });
            } else {
                self.execute(order);
            }
        }
        if let Some(last) = self.blocked_commands.last() {
            self.data.catch_up(&mut self.cx, last.after);
        }
    }
}

/// Returns whether a command may have another effect on a member that lacks a write. The table of requests decides, except
/// that a plain assignment and an action on explicitly named nodes need not wait.
fn depends_on_data(parts: CoreView<'_>, order: &Request) -> bool {
    match order {
        Request::SetAttributes { wait: Wait::Local, .. } => false,
        // Only the sealed form shows that a secret seems to be set already.
        Request::SetAttributes { target, assignments, .. } => {
            secrets::are_set_by(order) || !parts.is_plain(target, assignments)
        }
        Request::Run { nodes, .. } => !parts.names_its_nodes(nodes),
        _ => order.served_by() == ServedBy::Command(ReadBarrier::Wait),
    }
}

/// Returns when the time of the first waiting order is over.
pub(crate) fn next_due(orders: &[BlockedCommand]) -> Option<Instant> {
    orders.iter().map(|waiting| waiting.order.until).min()
}
