//! Finds out which diskless boot the reset of a job ends, so that the job does not mistake it for the new one.
//!
//! A node may reboot by itself while its reset waits in the daemon's queue. The core is not told when an action leaves
//! that queue. So it withdraws the reset, which has no effect once it has started, and the job sends it again.

use collective_api::operation::Operation;
use collective_db::internal_keys::LAST_BOOT;
use collective_db::{Entity, LogicalTime};
use collective_planner::deployment::BootData;
use collective_types::name::NodeName;

use super::Actions;
use crate::context::Context;
use crate::data::Data;
use crate::event::{Effect, Work};
use crate::operations::boot_data;

/// The reset of a job that was handed to the daemon.
#[derive(Debug)]
pub(super) struct Reset {
    /// The hashed ticket of the boot that was recorded at that time.
    pub(super) ended_boot: Option<String>,
    /// When the node's boot record was last written. An unchanged one need not be parsed again.
    record_time: Option<LogicalTime>,
}

impl Reset {
    /// Returns the reset that a step of a job is; none unless its action restarts the node.
    pub(super) fn of_step(work: &Work, node: &NodeName, data: BootData<'_>) -> Option<Self> {
        let Work::Run { action, arguments } = work else { return None };
        let is_restart = Operation::from_call(action, arguments).is_restart();
        is_restart.then(|| Self { ended_boot: present_boot(node, data), record_time: record_time(node, data) })
    }
}

impl Actions {
    /// Withdraws the resets of nodes that have begun another boot.
    pub(super) fn withdraw_outdated_resets(&mut self, cx: &mut Context, data: &Data) {
        self.resets.retain(|id, _| self.invocations.contains_key(id));

        let data = boot_data(cx, data);
        for (id, reset) in &mut self.resets {
            let node = &self.invocations[id].name;
            let time = record_time(node, data);
            if time != reset.record_time && present_boot(node, data) != reset.ended_boot {
                cx.out.push(Effect::Withdraw { id: *id });
            }
            reset.record_time = time;
        }
    }
}

fn present_boot(node: &NodeName, data: BootData<'_>) -> Option<String> {
    data.last_boot(node).filter(|boot| boot.is_diskless).map(|boot| boot.ticket)
}

fn record_time(node: &NodeName, data: BootData<'_>) -> Option<LogicalTime> {
    data.values.written_at(&Entity::Node(node.clone()), LAST_BOOT)
}
