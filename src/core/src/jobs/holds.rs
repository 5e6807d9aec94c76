//! A job has a node to itself from its first step to its last. The stored progress is the reservation, so none can leak.

use std::collections::BTreeMap;

use collective_api::Reservation;
use collective_db::Values;
use collective_types::name::NodeName;
use collective_types::time::{WallTime, time_text};

use super::record::{JobName, Progress, StoredJob};

/// Returns the IDs of the nodes that jobs have in progress, each with what others are told. `except` is the job that asks.
pub(crate) fn held_nodes(
    values: &Values,
    generation: u64,
    except: Option<&JobName>,
) -> BTreeMap<NodeName, Reservation> {
    let mut held = BTreeMap::new();
    for name in JobName::all(values).filter(|name| Some(name) != except) {
        if name.status(values).is_none_or(|status| status.counts.running == 0) {
            continue;
        }
        // A recovery has ended the nodes of older jobs.
        let Some(job) = StoredJob::read(values, name, generation).filter(|job| job.status.counts.running > 0) else {
            continue;
        };
        let reservation = Reservation {
            since: time_text(WallTime(job.definition.submitted_ms)),
            until: None,
            by: job.definition.owner.clone(),
            reason: format!("job {} ({})", job.name.id(), job.public_operation()),
        };
        for (id, progress) in job.nodes(values) {
            if matches!(progress, Progress::Running(_)) {
                held.insert(id, reservation.clone());
            }
        }
    }
    held
}
