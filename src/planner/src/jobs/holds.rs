//! A job has exclusive use of a node from its first step to its last. The stored progress serves as the reservation, so
//! reservations cannot leak.

use std::collections::BTreeMap;

use collective_api::{Refusal, Reservation};
use collective_db::Values;
use collective_types::name::NodeName;
use collective_types::time::{WallTime, time_text};

use crate::jobs::convergence::{Inspection, may_flash};
use crate::jobs::record::{JobName, NO_ATTEMPT, Progress, StoredJob};
use crate::jobs::steps::Step;

/// Returns the IDs of the nodes that jobs hold. `except` is the job that asks.
///
/// A firmware update with an unknown outcome holds its node until a user continues or cancels the job.
pub fn held_nodes(values: &Values, generation: u64, except: Option<&JobName>) -> BTreeMap<NodeName, Hold> {
    let mut held: BTreeMap<NodeName, Hold> = BTreeMap::new();
    for name in JobName::all(values).filter(|name| Some(name) != except) {
        if name.status(values).is_none_or(|it| it.counts.running == 0 && (it.counts.unknown == 0 || it.is_closed)) {
            continue;
        }
        let Some(job) = StoredJob::read(values, name, generation) else { continue };
        // A recovery has ended the nodes of older jobs, and closed them.
        let holds_unknown = job.definition.spec.is_firmware_update() && !job.status.is_closed;
        if job.status.counts.running == 0 && !holds_unknown {
            continue;
        }
        let reservation = Reservation {
            since: time_text(WallTime(job.definition.submitted_ms)),
            until: None,
            by: job.definition.owner.clone(),
            reason: format!("job {} ({})", job.name.id(), job.public_operation()),
        };
        let steps = job.definition.steps();
        for (id, progress) in job.nodes(values) {
            let is_draining =
                matches!(&progress, Progress::Running(it) if steps.get(it.step).is_some_and(Step::is_before));
            let is_updating = match progress {
                Progress::Running(running) => match steps.get(running.step) {
                    // Its turn has not come yet.
                    Some(step) if step.inspection() == Some(Inspection::Screen) => continue,
                    Some(step) if step.is_firmware_update() => running.attempt != NO_ATTEMPT,
                    _ => may_flash(&steps, running.step),
                },
                Progress::Unknown(failure) if holds_unknown && may_flash(&steps, failure.step) => true,
                _ => continue,
            };
            if !held.get(&id).is_some_and(|hold| hold.is_firmware_update) {
                let job = job.name.id().to_owned();
                held.insert(
                    id,
                    Hold { reservation: reservation.clone(), job, is_firmware_update: is_updating, is_draining },
                );
            }
        }
    }
    held
}

/// A job's hold on a node, which blocks other commands.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Hold {
    pub(crate) reservation: Reservation,
    /// The ID of the job.
    pub(crate) job: String,
    /// Whether the node's BMC may be installing firmware. `--anyway` does not override that.
    pub is_firmware_update: bool,
    /// Whether the node is at the step `before`, during which it still serves its users.
    pub is_draining: bool,
}

impl Hold {
    /// Returns whether it continues an earlier hold.
    pub fn continues(&self, earlier: &Self) -> bool {
        self.job == earlier.job && self.is_firmware_update == earlier.is_firmware_update
    }

    pub fn refusal(&self) -> Refusal {
        let (id, refusal) = (&self.job, self.reservation.refusal());
        if !self.is_firmware_update {
            let hint = format!("wait for it, override with --anyway, or end it: collective jobs cancel --now {id}");
            return Refusal { hint, ..refusal };
        }
        Refusal {
            message: format!("job {id} is updating its firmware, or does not know whether that has ended"),
            hint: format!("see: collective jobs show {id}; only `power NODE off --anyway` interrupts an update"),
            ..refusal
        }
    }
}
