//! Finds the jobs that need a driver, takes their leases, and stores the progress of those that this member drives.
//!
//! ```text
//!   candidate ─> lease ─> read barrier ─> driver ─> at rest, or lease lost ─> candidate
//! ```
//! A driver's decisions are in `src/planner/src/jobs/rollout.rs`, and the files in `jobs/` here carry them out.

mod boots;
mod clearance;
mod inspections;
mod results;
mod tasks;

use std::collections::BTreeMap;
use std::time::Duration;

use collective_api::{ActionResult, ErrorCode, JobOutput, JobState, Refusal, Standing, Wait};
use collective_db::{Entity, LogicalTime, WriteOptions};
use collective_planner::jobs::holds::held_nodes;
use collective_planner::jobs::record::{Definition, JobName, Status, StoredJob, Target};
use collective_planner::jobs::rollout::{Changes, Rollout};
use collective_planner::jobs::withdrawals::{Withdrawal, Withdrawn};
use collective_planner::placement::manager_records::record_by_id;
use collective_types::identity::MemberId;
use collective_types::name::NodeName;
use collective_types::safeguards::JOB_FAILS_OVER;
use collective_types::time::{Instant, WallTime};

use crate::context::{Context, Scope};
use crate::core::Core;
use crate::core::jobs::tasks::Pending;
use crate::data::read_barrier::Round;
use crate::data::writes::{NewWrite, OnConfirmed, requested_by};
use crate::event::RequestId;
use crate::operations::actions::Actions;
use crate::operations::jobs::lease::JobLease;
use crate::operations::jobs::output::OutputQueue;
use crate::view::CoreView;

/// The jobs that need a driver, as far as this member is concerned.
#[derive(Debug, Default)]
pub(crate) struct Jobs {
    candidacies: BTreeMap<JobName, Candidacy>,
    /// The output of attached jobs, by their IDs. It outlives the driver.
    outputs: BTreeMap<String, OutputQueue>,
    /// When to update, although no event concerns a job.
    due: Option<Instant>,
    /// Whether the actions of this member know which nodes jobs have in progress.
    are_holds_current: bool,
    /// When this member first started from a copy of its state directory.
    restored_at: Option<WallTime>,
    /// Whether this member is about to stop.
    is_winding_down: bool,
}

/// This member's part in one job.
#[derive(Debug)]
struct Candidacy {
    /// The member that the job was submitted to.
    origin: MemberId,
    /// Whether the stored job has work or a new order.
    is_needed: bool,
    lease: JobLease,
    /// The read barrier that began after the lease was granted.
    barrier: Option<Round>,
    driver: Option<Box<Driver>>,
}

/// A job whose lease this member holds.
#[derive(Debug)]
struct Driver {
    name: JobName,
    definition: Definition,
    targets: Vec<Target>,
    rollout: Rollout,
    /// The requests that are not answered yet.
    pending: BTreeMap<RequestId, Pending>,
    /// The results of the operation on the nodes that have further steps.
    results: BTreeMap<usize, ActionResult>,
    /// The results with which nodes have begun to leave the job.
    exit_causes: BTreeMap<usize, ActionResult>,
    /// After a write has failed, none is tried until then.
    retry_at: Instant,
    /// After nodes were not cleared, no further ones are selected until then.
    admit_at: Instant,
    /// The state that the audit log has.
    logged: JobState,
    /// When to compare the job's profile and actions with the stored ones again.
    compare_at: Instant,
}

impl Jobs {
    /// Returns whether any job needs a driver. This member then drives it, or may claim it after any event.
    pub(crate) fn are_under_way(&self) -> bool {
        !self.candidacies.is_empty()
    }

    pub(crate) fn next_due(&self, cx: &Context) -> Option<Instant> {
        if cx.out.has_job_input() { Some(cx.now.boot) } else { self.due }
    }

    /// Handles the end of a write of the driver with this term.
    pub(crate) fn on_stored(&mut self, cx: &Context, term: u64, is_confirmed: bool) {
        let mut drivers = self.candidacies.values_mut().filter_map(|candidacy| candidacy.driver.as_mut());
        if let Some(driver) = drivers.find(|driver| driver.rollout.status().term == term) {
            driver.on_stored(cx, is_confirmed);
            self.due = Some(cx.now.boot);
        }
    }

    /// Returns the next results of a job to its attached client.
    pub(crate) fn output(&mut self, cx: &Context, id: &str, after: u64) -> Result<JobOutput, Refusal> {
        let mut drivers = self.candidacies.values_mut().filter_map(|candidacy| candidacy.driver.as_mut());
        if let Some(driver) = drivers.find(|driver| driver.name.id() == id) {
            driver.rollout.on_client_seen(cx.now.boot);
        }
        let queue = self.outputs.get_mut(id).ok_or_else(|| {
            Refusal::new(ErrorCode::NotFound, "this member has no output of that job", "collective jobs list")
        })?;
        Ok(queue.fetch(after, cx.now.boot))
    }
}

impl Driver {
    /// Returns whether the driver is leaving and has stored all state that its successor cannot query from managers.
    fn has_handed_over(&self) -> bool {
        self.rollout.is_leaving()
            && self.rollout.is_stored()
            && !self.rollout.has_due_tasks()
            && !self.pending.values().any(|pending| matches!(pending, Pending::Clear(_)))
    }

    /// Returns whether it has nothing left to do. One that leaves first stores the results of the actions that run
    /// here.
    fn is_finished(&self, cx: &Context, actions: &Actions) -> bool {
        self.rollout.is_at_rest()
            || (self.has_handed_over() && !actions.has_unfinished_steps() && cx.out.job_results.is_empty())
    }

    fn on_stored(&mut self, cx: &Context, is_confirmed: bool) {
        self.rollout.on_stored(is_confirmed, cx.now.boot);
        if !is_confirmed {
            self.retry_at = cx.now.boot + check_interval(cx);
        }
    }
}

impl Core {
    /// Records that this member's state directory is a copy, from which it first started at that time.
    pub(super) fn on_restored(&mut self, at: WallTime) {
        self.jobs.restored_at = Some(at);
        // A sole voter resumes its jobs as it starts. No step begins before their first write is stored.
        self.cx.out.changed_jobs.extend(self.jobs.candidacies.keys().map(|name| name.as_claim().clone()));
        self.resign_jobs();
    }

    /// Starts no further step of a job, because this member is about to stop. Returns whether a stop at this moment
    /// could leave the outcome of a step unknown.
    pub(super) fn on_wind_down(&mut self) -> bool {
        self.jobs.is_winding_down = true;
        self.actions.hold_steps();
        let mut drivers = self.jobs.candidacies.values().filter_map(|candidacy| candidacy.driver.as_ref());
        self.actions.has_unfinished_steps() || drivers.any(|driver| !driver.has_handed_over())
    }

    /// Passes the nodes that jobs have in progress to the action scheduler, if it needs them.
    pub(super) fn update_job_holds(&mut self) {
        self.jobs.are_holds_current &= self.cx.out.changed_jobs.is_empty();
        if !self.jobs.are_holds_current && self.actions.needs_job_holds() {
            let holds = held_nodes(self.data.documents.values(), self.cx.roster.version.generation, None);
            self.actions.set_job_holds(holds);
            self.jobs.are_holds_current = true;
        }
    }

    /// Withdraws the nodes that this member is about to power off from the jobs that would power them on again.
    fn withdraw_powered_off(&mut self) {
        for (batch, nodes) in self.actions.take_power_offs(&self.cx, &self.data) {
            let generation = self.cx.roster.version.generation;
            let Withdrawn { puts, jobs } = Withdrawal::PowerOff.apply(self.data.documents.values(), generation, &nodes);
            self.actions.on_withdrawal_begun(batch, nodes, jobs);
            let within = self.cx.roster.timing.lease() * 2;
            if puts.is_empty()
                || self.data.write(&mut self.cx, puts, Wait::Majority, within, OnConfirmed::PowerOff(batch)).is_err()
            {
                self.actions.on_withdrawal_ended(batch);
            }
        }
    }

    /// Advances all jobs as far as they can go now.
    pub(super) fn update_jobs(&mut self) {
        self.withdraw_powered_off();
        for name in std::mem::take(&mut self.cx.out.changed_jobs) {
            self.jobs.are_holds_current = false;
            self.on_job_changed(&name);
        }
        let now = self.cx.now.boot;
        self.jobs.outputs.retain(|_, queue| queue.expires_at > now);
        let replies = std::mem::take(&mut self.cx.out.job_replies);
        let results = std::mem::take(&mut self.cx.out.job_results);
        for (id, response) in &replies {
            self.log.on_reply(&mut self.cx, *id, response);
        }
        self.jobs.due = self.jobs.outputs.values().map(|queue| queue.expires_at).min();
        if self.jobs.candidacies.is_empty() {
            return;
        }
        let mut due = now + check_interval(&self.cx);
        for (name, mut candidacy) in std::mem::take(&mut self.jobs.candidacies) {
            self.update_candidacy(&name, &mut candidacy);
            if let Some(driver) = &mut candidacy.driver {
                self.on_answers(driver, &replies, &results);
                // R5: the lease is checked at the moment of each write and each start.
                if self.leases.holder.acts(&self.cx.roster, name.as_claim(), now) {
                    self.leave_if_due(driver);
                    self.perform_tasks(driver);
                    self.store_progress(driver);
                    due = driver.rollout.next_due(now).map_or(due, |next| next.min(due));
                }
            }
            if candidacy.driver.as_ref().is_some_and(|driver| driver.is_finished(&self.cx, &self.actions)) {
                self.resign(&name, &mut candidacy);
                // An order may have arrived in the meantime.
                self.cx.out.changed_jobs.insert(name.as_claim().clone());
            } else if candidacy.is_needed || candidacy.driver.is_some() {
                self.jobs.candidacies.insert(name, candidacy);
            }
        }
        self.jobs.due = Some(due);
    }

    /// Begins to hand a job over if this member is about to stop, or is drained.
    fn leave_if_due(&mut self, driver: &mut Driver) {
        if !driver.rollout.is_leaving() && (self.jobs.is_winding_down || self.view().leaves_to_others(&driver.name)) {
            driver.rollout.leave();
            driver.pending.keys().for_each(|id| self.actions.recall(&mut self.cx, *id));
        }
    }

    /// Reads a job again of which a value has changed.
    fn on_job_changed(&mut self, name: &NodeName) {
        let Some(name) = JobName::of(name) else { return };
        let job = StoredJob::read(self.data.documents.values(), name.clone(), self.cx.roster.version.generation);
        let candidacy = match (self.jobs.candidacies.remove(&name), &job) {
            (Some(candidacy), _) => Some(candidacy),
            (None, Some(job)) if job.needs_driver() => {
                let lease = JobLease::Free { since: self.cx.now.boot };
                Some(Candidacy { origin: job.definition.origin, is_needed: true, lease, barrier: None, driver: None })
            }
            (None, _) => None,
        };
        let Some(mut candidacy) = candidacy else { return };
        candidacy.is_needed = job.as_ref().is_some_and(StoredJob::needs_driver);
        if let Some(driver) = &mut candidacy.driver {
            match job {
                Some(job) if job.status.term <= driver.rollout.status().term => {
                    job.order.iter().for_each(|order| driver.rollout.apply(order, self.cx.now));
                }
                _ => self.resign(&name, &mut candidacy),
            }
        }
        self.jobs.candidacies.insert(name, candidacy);
    }

    /// Claims, keeps or gives up the lease of a job, and becomes its driver once all its progress is here.
    fn update_candidacy(&mut self, name: &JobName, candidacy: &mut Candidacy) {
        if !candidacy.is_needed && candidacy.driver.is_none() {
            return self.resign(name, candidacy);
        }
        let Some(delay) = self.view().claim_delay(name, candidacy.origin) else { return self.resign(name, candidacy) };
        if candidacy.driver.is_none() && (self.jobs.is_winding_down || self.view().leaves_to_others(name)) {
            return self.resign(name, candidacy);
        }
        let was_held = candidacy.lease.is_held();
        candidacy.lease.update(&mut self.cx, &mut self.leases, name, delay);
        if was_held && !candidacy.lease.is_held() {
            self.resign(name, candidacy);
        }
        // What a driver writes must be later than the start from a copy, or it would count as part of that copy.
        let is_too_early = self.jobs.restored_at == Some(self.cx.now.wall);
        if !candidacy.lease.is_held() || candidacy.driver.is_some() || is_too_early {
            return;
        }
        // R14: the former driver has started only steps that a quorum has stored, and the barrier brings those.
        let round = *candidacy.barrier.get_or_insert_with(|| self.data.barrier.begin());
        self.data.note_barrier_progress();
        if self.data.has_passed(&self.cx, round, &scope_of(&self.cx, name)) {
            candidacy.driver = self.load_job(name).map(Box::new);
            if candidacy.driver.is_none() {
                candidacy.is_needed = false;
                self.resign(name, candidacy);
            }
        }
    }

    fn load_job(&mut self, name: &JobName) -> Option<Driver> {
        let values = self.data.documents.values();
        let job = StoredJob::read(values, name.clone(), self.cx.roster.version.generation)?;
        let (targets, progress) = (job.targets(values)?, job.states(values));
        let loss = self.view().why_progress_may_be_lost(&job, self.jobs.restored_at);
        let StoredJob { definition, status, order, .. } = job;
        let now = self.cx.now;
        self.cx.clock.observe(LogicalTime(status.term), now.boot);
        let term = self.cx.clock.tick(now.boot).0;
        let logged = status.state();
        let status = Status { term, driver: self.cx.name.clone(), ..status };
        let lease = self.cx.roster.timing.lease();
        let mut rollout = Rollout::new(&definition, status, progress, lease, now);
        match loss {
            Some(reason) => rollout.on_progress_lost(reason, order.as_ref(), now),
            None => order.iter().for_each(|order| rollout.apply(order, now)),
        }
        if rollout.status().is_attached {
            self.jobs.outputs.entry(name.id().to_owned()).or_insert_with(|| OutputQueue::new(term, now.boot));
        }
        let (pending, results) = Default::default();
        Some(Driver {
            name: name.clone(),
            definition,
            targets,
            rollout,
            pending,
            results,
            exit_causes: BTreeMap::new(),
            retry_at: now.boot,
            admit_at: now.boot,
            logged,
            compare_at: now.boot,
        })
    }

    /// Begins to store what has changed, and notes in the audit log when the job has stopped or ended.
    fn store_progress(&mut self, driver: &mut Driver) {
        let now = self.cx.now;
        if now.boot < driver.retry_at {
            return;
        }
        let time = self.cx.clock.tick(now.boot);
        let values = self.data.documents.values();
        let token_of =
            |node: usize| Some(record_by_id(values, &Entity::Node(driver.targets[node].0.clone()))?.token.to_string());
        let Some(Changes { status, pages }) = driver.rollout.take_changes(time.0, now, token_of) else { return };
        let pages = pages.into_iter().map(|(number, nodes)| driver.name.put_page(number, status.term, nodes));
        let puts = pages.chain([driver.name.put_status(&status)]).collect();
        let options = WriteOptions { time, ..WriteOptions::default() };
        let Ok(batches) = self.data.documents.cut_with(puts, options) else { return driver.on_stored(&self.cx, false) };
        let write = NewWrite {
            batches: requested_by(None, batches),
            read: Vec::new(),
            wait: Wait::Majority,
            scope: scope_of(&self.cx, &driver.name),
            locks: None,
            until: now.boot + self.cx.roster.timing.lease() * 2,
            then: OnConfirmed::JobProgress(status.term),
        };
        if self.data.begin_write(&mut self.cx, write).is_err() {
            return driver.on_stored(&self.cx, false);
        }
        let state = status.state();
        if std::mem::replace(&mut driver.logged, state) != state && state != JobState::Running {
            super::audit::note_job(&mut self.cx, driver.name.id(), &driver.definition, &status);
        }
    }

    /// Gives up a job. Actions that have started go on, and the next driver asks for their results.
    fn resign(&mut self, name: &JobName, candidacy: &mut Candidacy) {
        for id in candidacy.driver.take().into_iter().flat_map(|driver| driver.pending.into_keys()) {
            self.actions.withdraw(&mut self.cx, id);
        }
        candidacy.barrier = None;
        candidacy.lease.release(&self.cx, &mut self.leases, name);
    }

    /// Gives up all jobs, because this member stops.
    pub(super) fn resign_jobs(&mut self) {
        for (name, mut candidacy) in std::mem::take(&mut self.jobs.candidacies) {
            self.resign(&name, &mut candidacy);
        }
    }
}

impl CoreView<'_> {
    /// Returns why the stored progress may be missing steps that have run; `None` if it is complete.
    fn why_progress_may_be_lost(&self, job: &StoredJob, restored_at: Option<WallTime>) -> Option<&'static str> {
        let roster = &self.cx.roster;
        let site = job.name.site().map(|site| roster.sites().get(&site));
        // A site that ends in order hands its data back, and its members stay.
        let has_lost_driver = job.status.driver.as_ref().is_none_or(|driver| roster.by_name(driver).is_none());
        if site == Some(None) && has_lost_driver {
            return Some("its site was taken back");
        }
        // With other voters, the read barrier has brought what the copy lacks.
        let is_only_voter = site.flatten().map_or(roster.voters(), |site| &site.members).len() == 1;
        let mut written_ms = job.status.updated_ms.max(job.definition.submitted_ms);
        // A person may have resumed a job that was at rest in the copy.
        if !job.status.has_work() {
            written_ms = written_ms.max(job.name.written_ms(self.data.documents.values()));
        }
        let is_from_copy = restored_at.is_some_and(|at| written_ms <= at.0);
        (is_only_voter && is_from_copy).then_some("its member started from a copy of its state directory")
    }

    /// Returns whether this member is drained, and another one that is not can drive a job.
    fn leaves_to_others(&self, name: &JobName) -> bool {
        let roster = &self.cx.roster;
        let grantors =
            name.site().and_then(|site| roster.sites().get(&site)).map_or(roster.voters(), |site| &site.members);
        let can_take_over = |id: &MemberId| !self.is_draining(*id) && self.is_live(*id) && self.peers.is_seated(*id);
        self.is_draining(self.cx.me) && grantors.iter().any(can_take_over)
    }

    /// Returns how long this member waits before it claims a job that has no driver; none if it must not drive the job.
    fn claim_delay(&self, name: &JobName, origin: MemberId) -> Option<Duration> {
        let cx = self.cx;
        let (grantors, standing) = match name.site().and_then(|site| cx.roster.sites().get(&site)) {
            Some(site) if site.members.contains(&cx.me) => (&site.members, self.leases.site.standing),
            Some(_) => return None,
            None => (cx.roster.voters(), self.leases.standing),
        };
        if standing != Standing::Seated || !self.may_manage() || cx.stores_nothing() || cx.fitness.yields_jobs() {
            return None;
        }
        if origin == cx.me {
            return Some(Duration::ZERO);
        }
        // Only those that grant the lease know when it is free. Failed ones keep their ranks, because members notice a
        // failure at different times, and two with the same rank would split the votes.
        let rank = JOB_FAILS_OVER.prefers(grantors.iter().position(|id| *id == cx.me), || None)?;
        Some(check_interval(cx) * (u32::try_from(rank).ok()? + 1))
    }
}

/// Returns the quorums that store a job's progress. The jobs of a site that has ended belong to the collective (R20).
fn scope_of(cx: &Context, name: &JobName) -> Scope {
    if cx.site().is_some_and(|site| Some(&site.name) == name.site().as_ref()) {
        cx.local_scope()
    } else {
        Scope::default()
    }
}

/// Returns how often a member checks the lease of a job.
fn check_interval(cx: &Context) -> Duration {
    cx.roster.timing.lease() / 8
}
