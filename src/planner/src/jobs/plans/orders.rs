//! Plans the orders that users give to a job.

use std::collections::BTreeSet;

use collective_api::{ErrorCode, JobOrder, JobState, Refusal, Request};
use collective_db::Put;

use crate::jobs::firmware_files::has_wrong_file;
use crate::jobs::plans::response;
use crate::jobs::reads::find_job;
use crate::jobs::record::{Order, Progress, Selected, StoredJob};
use crate::jobs::withdrawals::{Marks, Withdrawal};
use crate::planner::Planner;
use crate::planning::{Plan, Subject};

/// How many nodes one order may name. Their numbers must fit into one value.
const SELECTED_MAX: usize = 5_000;

impl Planner {
    pub(super) fn plan_order(&self, request: &Request, id: &str) -> Result<Plan, Refusal> {
        let mut job = find_job(&self.values, id, self.roster.version.generation, self.now)?;
        let owners = self.owner_of_job(job.name.site())?;
        if self.lacks_locks_of(&owners) {
            return Ok(Plan::Queue(owners, Subject::Request(request.clone())));
        }
        let last_term = job.order.as_ref().map_or(job.status.order, |pending| pending.term);
        let mut order = Order::new(self.time.0.max(last_term + 1), JobOrder::Pause, self.user());
        let mut word = "retry";
        match request {
            Request::RetryJobNodes { nodes, skip_step, .. } => {
                word = if *skip_step { "continue" } else { word };
                order.selected =
                    Some(Selected { nodes: self.select_for_retry(&job, nodes.as_deref())?, skips_step: *skip_step });
            }
            Request::ControlJob { order: kind, .. } => {
                order.order = *kind;
                word = kind.word().trim_end_matches("-unknown");
            }
            _ => {
                order.order = JobOrder::Cancel;
                order.is_abort = true;
                word = "cancel";
            }
        }
        let refuse = |why: &str| {
            Refusal::new(
                ErrorCode::ConditionFailed,
                format!("cannot {word} job {id}: {why}"),
                format!("collective jobs show {id}"),
            )
        };
        if !has_effect(&job, &order).map_err(refuse)? {
            return Ok(Plan::Reply(response(&job)));
        }
        if !matches!(order.kind(), JobOrder::Pause | JobOrder::Cancel) {
            if has_wrong_file(&self.values, &job) {
                let hint = format!("end it, and start a new job with the right file: collective jobs cancel {id}");
                return Err(Refusal { hint, ..refuse("its firmware file is not the baseline") });
            }
            let parts = job.versions().into_iter().flat_map(|own| own.parts.keys());
            let present = self.boot_data().versions_for(&job.definition.spec, parts);
            let replacement = job.versions().and_then(|own| own.replacement(&present, &job.definition.spec));
            if let Some(replacement) = replacement {
                // The other nodes would get a version that no canary has tested.
                if replacement.is_operation && job.status.counts.done + job.status.counts.running > 0 {
                    let why = format!("{} was replaced, and nodes have the former version already", replacement.what);
                    let hint = format!("start a new job, and end this one: collective jobs cancel {id}");
                    return Err(Refusal { hint, ..refuse(&why) });
                }
                let mut own_actions = job.versions().into_iter().flat_map(|own| own.actions.keys());
                if let Some(removed) = own_actions.find(|action| !present.actions.contains_key(*action)) {
                    let hint = "add it again: collective action add FILE".to_owned();
                    return Err(Refusal { hint, ..refuse(&format!("the action {removed} was removed")) });
                }
                // The check would pass for a version that the node does not have. A second installation needs a new
                // job.
                let is_diskless = job.definition.spec.deploy.as_ref().is_some_and(|it| it.persistent);
                order.starts_over = replacement.is_operation && (is_diskless || job.definition.layout.assigns_overlays);
                order.versions = Some(present);
            }
        }
        let mut puts = self.puts_on_nodes(&job, &order, request)?;
        puts.push(job.name.put_order(&order));
        job.order = Some(order);
        self.write_job(puts, Vec::new(), format!("job {id} was told to {word}"), &job)
    }

    /// Returns what an order changes on the nodes that have not succeeded.
    fn puts_on_nodes(&self, job: &StoredJob, order: &Order, request: &Request) -> Result<Vec<Put>, Refusal> {
        let names_nodes = matches!(request, Request::RetryJobNodes { nodes: Some(_), .. });
        let mut puts = Vec::new();
        let mut armed = Vec::new();
        let facts = job.states(&self.values).facts;
        for (number, (id, progress)) in job.nodes(&self.values).enumerate() {
            let Some(node) = self.values.node_name(&id) else { continue };
            if !matches!(progress, Progress::Failed(_) | Progress::Unknown(_)) || self.is_unreachable(node) {
                continue;
            }
            let is_retried = match (&order.selected, order.kind()) {
                (Some(selected), _) => selected.nodes.binary_search(&number).is_ok(),
                (None, JobOrder::Retry) => matches!(progress, Progress::Failed(_)),
                (None, kind) => kind == JobOrder::RetryUnknown,
            };
            // Either the check runs again, or a user has confirmed that the node is healthy.
            if is_retried
                && !order.starts_over
                && job.versions().is_some_and(|own| !own.parts.is_empty())
                && let Some(boot) = self.boot_data().stored_boot(node)
            {
                puts.extend(self.boot_data().forget_rejection(node, &boot.running_revision()));
            }
            if order.kind() == JobOrder::Cancel
                && self.boot_data().deployment(node).is_some_and(|it| it.state.is_armed())
            {
                // The consent ends with its job.
                armed.push(node.clone());
            } else if is_retried && (names_nodes || !facts[number].is_in_service) {
                // A retry is newer than the power-off. But a node that the job has only skipped must be named.
                let marks = Marks::of(&self.values, node);
                if marks.for_job(&job.name).any(|withdrawal| withdrawal == Withdrawal::PowerOff) {
                    puts.push(marks.put_reinstated(&job.name, node));
                }
            }
        }
        puts.extend(self.disarm_nodes(job, &armed)?);
        Ok(puts)
    }

    /// Returns the numbers of the nodes in a noderange that have not succeeded, or without one those with an unknown
    /// outcome.
    fn select_for_retry(&self, job: &StoredJob, range: Option<&str>) -> Result<Vec<usize>, Refusal> {
        let named = range.map(|range| self.some_nodes(range)).transpose()?;
        let ids: Option<BTreeSet<_>> =
            named.map(|nodes| nodes.iter().map(|node| self.values.node_id(node).clone()).collect());
        let mut selected = Vec::new();
        for (number, (id, progress)) in job.nodes(&self.values).enumerate() {
            let is_selected = match (progress, &ids) {
                (Progress::Failed(_) | Progress::Unknown(_), Some(ids)) => ids.contains(&id),
                (progress, _) => matches!(progress, Progress::Unknown(_)),
            };
            selected.extend(is_selected.then_some(number));
        }
        let id = job.name.id();
        if selected.len() > SELECTED_MAX {
            let message =
                format!("one order may take up at most {SELECTED_MAX} nodes, and this one has {}", selected.len());
            return Err(Refusal::new(ErrorCode::Usage, message, "name fewer nodes"));
        }
        if selected.is_empty() {
            let message = match range {
                Some(_) => format!("none of these nodes has failed or has an unknown outcome in job {id}"),
                None => format!("no node of job {id} has an unknown outcome; a node that has failed must be named"),
            };
            return Err(Refusal::new(ErrorCode::ConditionFailed, message, format!("collective jobs show {id}")));
        }
        Ok(selected)
    }
}

/// Returns whether an order would change a job, or why it cannot be given.
fn has_effect(job: &StoredJob, order: &Order) -> Result<bool, &'static str> {
    let StoredJob { status, .. } = job;
    let pending = job.order.as_ref().map(Order::kind);
    let is_cancelled = status.is_cancelled || pending == Some(JobOrder::Cancel);
    let has_ended = !status.is_unfinished() && pending.is_none();
    let counts = status.counts;
    match order.kind() {
        JobOrder::Cancel if order.is_abort && counts.running > 0 => Ok(!status.is_aborted),
        // Cancelling a job that has ended closes it, which acknowledges its failures.
        JobOrder::Cancel if has_ended => Ok(status.has_open_failures()),
        JobOrder::Pause | JobOrder::Cancel => Ok(!is_cancelled && !has_ended),
        _ if is_cancelled => Err("it is cancelled"),
        JobOrder::Resume if has_ended && counts.failed > 0 => {
            Err("it has ended; to repeat its failed nodes, use retry")
        }
        JobOrder::Resume if has_ended => Err("it has ended"),
        JobOrder::Resume => Ok(status.state() != JobState::Running || pending.is_some()),
        JobOrder::Retry if order.selected.is_none() && counts.failed == 0 && counts.unknown > 0 => {
            Err("no node has failed; to repeat those with an unknown outcome, add --unknown")
        }
        JobOrder::Retry | JobOrder::RetryUnknown if counts.failed + counts.unknown == 0 => Err("no node has failed"),
        JobOrder::Retry | JobOrder::RetryUnknown => Ok(true),
    }
}
