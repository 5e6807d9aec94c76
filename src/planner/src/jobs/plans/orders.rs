//! Plans the orders that users give to a job.

use std::collections::BTreeSet;

use collective_api::Right::All;
use collective_api::{ErrorCode, JobOrder, JobState, Refusal, Request, call};
use collective_db::Put;

use crate::audit_text::AuditTarget;
use crate::jobs::firmware_files::has_wrong_file;
use crate::jobs::plans::response;
use crate::jobs::reads::find_job;
use crate::jobs::record::{JobName, Order, Progress, Selected, StoredJob};
use crate::jobs::withdrawals::Marks;
use crate::planner::Planner;
use crate::planning::{Plan, Subject};
use crate::requests::{Audit, Authorize, NextStep};
use crate::rights::needs::User;

/// How many nodes one order may name. Their numbers must fit into one value.
const SELECTED_MAX: usize = 5_000;

impl Authorize for call::ControlJob {
    fn authorize(&self, user: &User<'_>) -> Result<(), Refusal> {
        // Whoever could have started a job may stop it from going on.
        if self.order == JobOrder::Pause && user.could_submit(&self.job) {
            return Ok(());
        }
        may_control(user, &self.job)
    }
}

impl Audit for call::ControlJob {
    fn audit_target(&self) -> AuditTarget {
        AuditTarget::new(&self.job).operation(self.order.word())
    }
}

impl NextStep for call::ControlJob {
    fn next_step(&self, planner: &Planner, request: &Request) -> Result<Plan, Refusal> {
        planner.plan_order(request, &self.job)
    }
}

impl Authorize for call::AbortJob {
    fn authorize(&self, user: &User<'_>) -> Result<(), Refusal> {
        may_control(user, &self.job)
    }
}

impl Audit for call::AbortJob {
    fn audit_target(&self) -> AuditTarget {
        AuditTarget::new(&self.job).argument("--now")
    }
}

impl NextStep for call::AbortJob {
    fn next_step(&self, planner: &Planner, request: &Request) -> Result<Plan, Refusal> {
        planner.plan_order(request, &self.job)
    }
}

impl Authorize for call::RetryJobNodes {
    fn authorize(&self, user: &User<'_>) -> Result<(), Refusal> {
        may_control(user, &self.job)
    }
}

impl Audit for call::RetryJobNodes {
    fn audit_target(&self) -> AuditTarget {
        AuditTarget::new(&self.job).operation(if self.skip_step { "continue" } else { "retry" }).arguments(&self.nodes)
    }
}

impl NextStep for call::RetryJobNodes {
    fn next_step(&self, planner: &Planner, request: &Request) -> Result<Plan, Refusal> {
        planner.plan_order(request, &self.job)
    }
}

impl Authorize for call::JobOutput {
    fn authorize(&self, user: &User<'_>) -> Result<(), Refusal> {
        may_control(user, &self.job)
    }
}

impl Planner {
    pub(crate) fn plan_order(&self, request: &Request, id: &str) -> Result<Plan, Refusal> {
        let mut job = find_job(&self.values, id, self.roster.version.generation, self.now)?;
        let owners = self.owner_of_job(job.name.site())?;
        if self.lacks_locks_of(&owners) {
            return Ok(Plan::Queue(owners, Subject::Request(request.clone())));
        }
        let last_term = job.order.as_ref().map_or(job.status.order, |pending| pending.term);
        let mut order = Order::new(self.time.0.max(last_term + 1), JobOrder::Pause, self.user());
        let mut word = "retry";
        match request {
            Request::RetryJobNodes(call::RetryJobNodes { nodes, skip_step, .. }) => {
                word = if *skip_step { "continue" } else { word };
                order.selected =
                    Some(Selected { nodes: self.select_for_retry(&job, nodes.as_deref())?, skips_step: *skip_step });
            }
            Request::ControlJob(call::ControlJob { order: kind, .. }) => {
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
            self.accept_replacement(&job, &mut order, refuse)?;
        }
        let mut puts = self.puts_on_nodes(&job, &order, request)?;
        puts.push(job.name.put_order(&order));
        job.order = Some(order);
        self.write_job(puts, Vec::new(), format!("job {id} was told to {word}"), &job)
    }

    /// Lets an order that continues a job accept the versions that have replaced those of the job.
    fn accept_replacement(
        &self,
        job: &StoredJob,
        order: &mut Order,
        refuse: impl Fn(&str) -> Refusal,
    ) -> Result<(), Refusal> {
        let spec = &job.definition.spec;
        let Some(own) = job.versions() else { return Ok(()) };
        let mut present = self.boot_data().present_versions(spec, own);
        let Some(replacement) = own.replacement(&present, spec) else { return Ok(()) };
        let start_again = format!("start a new job, and end this one: collective jobs cancel {}", job.name.id());
        // The other nodes must not get a version that no canary has tested.
        if replacement.is_operation && job.status.counts.done + job.status.counts.running > 0 {
            order.repeats_canaries = replacement.is_overlay && spec.deploy.is_some();
            if !order.repeats_canaries {
                let why = format!("{} was replaced, and nodes have the former version already", replacement.what);
                return Err(Refusal { hint: start_again, ..refuse(&why) });
            }
        }
        if let Some(removed) = own.actions.keys().find(|action| !present.actions.contains_key(*action)) {
            let hint = "add it again: collective action add FILE".to_owned();
            return Err(Refusal { hint, ..refuse(&format!("the action {removed} was removed")) });
        }
        if replacement.is_operation {
            let unfinished = job.nodes(&self.values).filter(|(_, progress)| *progress != Progress::Done);
            let nodes: Vec<_> = unfinished.filter_map(|(id, _)| self.values.node_name(&id).cloned()).collect();
            if let Some(deployment) = &spec.deploy {
                self.check_versions(&nodes, &deployment.profile, own.channel, spec.canary.is_some())
                    .map_err(|refusal| Refusal { hint: start_again, ..refusal })?;
                // The check would pass for a version that the node does not have. A second installation needs a new
                // job.
                order.starts_over = deployment.persistent;
            } else if job.definition.layout.assigns_overlays {
                present.changes = self.boot_data().revisions().changes_of_sync(&nodes, &present);
                order.starts_over = true;
            }
        }
        order.versions = Some(present);
        Ok(())
    }

    /// Returns what an order changes on the nodes that have not succeeded.
    fn puts_on_nodes(&self, job: &StoredJob, order: &Order, request: &Request) -> Result<Vec<Put>, Refusal> {
        let names_nodes = matches!(request, Request::RetryJobNodes(call::RetryJobNodes { nodes: Some(_), .. }));
        let mut puts = Vec::new();
        let mut armed = Vec::new();
        let steps = job.definition.steps();
        let skips_step = order.selected.as_ref().is_some_and(|selected| selected.skips_step);
        let facts = job.states(&self.values).facts;
        for (number, (id, progress)) in job.nodes(&self.values).enumerate() {
            let Some(node) = self.values.node_name(&id) else { continue };
            if self.is_unreachable(node) {
                continue;
            }
            // Otherwise the job would skip the node at its turn, and need another retry.
            if progress == Progress::Waiting && matches!(order.kind(), JobOrder::Retry | JobOrder::RetryUnknown) {
                let marks = Marks::of(&self.values, node);
                if marks.is_powered_on {
                    puts.extend(marks.put_reinstated(&job.name, node));
                }
            }
            if !matches!(progress, Progress::Failed(_) | Progress::Unknown(_)) {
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
                && job.versions().is_some_and(|own| !own.parts.is_empty() || !own.unpinned.is_empty())
                && let Some(boot) = self.boot_data().stored_boot(node)
            {
                let mut checked = vec![boot.running_revision()];
                // The node may have been synced since the check of its deployment.
                checked.extend(job.definition.spec.deploy.is_some().then(|| boot.booted_revision()));
                puts.extend(self.boot_data().forget_rejections(node, &checked));
            }
            if is_retried && skips_step && matches!(&progress, Progress::Failed(it) if steps[it.step].is_wait()) {
                puts.extend(self.boot_data().accept_failed_units(node));
            }
            if order.kind() == JobOrder::Cancel
                && self.boot_data().deployment(node).is_some_and(|it| it.state.is_armed())
            {
                // The consent ends with its job.
                armed.push(node.clone());
            } else if is_retried {
                // A retry is newer than the power-off. But a node that the job has only skipped must be named while it
                // is off.
                let marks = Marks::of(&self.values, node);
                if names_nodes || !facts[number].is_in_service || marks.is_powered_on {
                    puts.extend(marks.put_reinstated(&job.name, node));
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

fn may_control(user: &User<'_>, id: &str) -> Result<(), Refusal> {
    match JobName::find(user.values, id).and_then(|job| job.definition(user.values)) {
        Some(job) if !job.belongs_to(user.name()) => user.everywhere(All, "control the jobs of other users"),
        // The handler reports a job that does not exist.
        _ => Ok(()),
    }
}
