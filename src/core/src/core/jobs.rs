//! Finds the jobs that need a driver, takes their leases, and stores the progress of those that this member drives.
//!
//! ```text
//!   candidate ─> lease ─> read barrier ─> driver ─> at rest, or lease lost ─> candidate
//! ```
//! A driver's decisions are in `jobs/rollout.rs`, and `jobs/tasks.rs` carries them out.

mod tasks;

use std::collections::BTreeMap;
use std::time::Duration;

use collective_api::{ActionResult, ErrorCode, JobOutput, JobState, Refusal, Standing, Wait};
use collective_db::{LogicalTime, WriteOptions};
use collective_types::identity::MemberId;
use collective_types::name::NodeName;
use collective_types::time::Instant;

use self::tasks::Pending;
use crate::context::{Context, Scope};
use crate::core::Core;
use crate::data::read_barrier::Round;
use crate::data::writes::{NewWrite, OnConfirmed, requested_by};
use crate::event::RequestId;
use crate::jobs::lease::JobLease;
use crate::jobs::output::OutputQueue;
use crate::jobs::record::{Definition, JobName, Status, StoredJob, Target};
use crate::jobs::rollout::{Changes, Rollout};
use crate::view::CoreView;

/// The jobs that need a driver, as far as this member is concerned.
#[derive(Debug, Default)]
pub(crate) struct Jobs {
    candidacies: BTreeMap<JobName, Candidacy>,
    /// The output of attached jobs, by their IDs. It outlives the driver.
    outputs: BTreeMap<String, OutputQueue>,
    /// When to update, although no event concerns a job.
    due: Option<Instant>,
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
    /// After a write or a check of rights has failed, none is tried until then.
    retry_at: Instant,
    /// The state that the audit log has.
    logged: JobState,
}

impl Jobs {
    /// Returns whether this member drives a job, or is about to.
    pub(crate) fn are_driven(&self) -> bool {
        self.candidacies.values().any(|candidacy| !matches!(candidacy.lease, JobLease::Free { .. }))
    }

    pub(crate) fn next_due(&self, cx: &Context) -> Option<Instant> {
        let has_news =
            !(cx.out.changed_jobs.is_empty() && cx.out.job_replies.is_empty() && cx.out.job_results.is_empty());
        if has_news { Some(cx.now.boot) } else { self.due }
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
    fn on_stored(&mut self, cx: &Context, is_confirmed: bool) {
        self.rollout.on_stored(is_confirmed, cx.now.boot);
        if !is_confirmed {
            self.retry_at = cx.now.boot + check_interval(cx);
        }
    }
}

impl Core {
    /// Advances all jobs as far as they can go now.
    pub(super) fn update_jobs(&mut self) {
        for name in std::mem::take(&mut self.cx.out.changed_jobs) {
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
                    self.perform_tasks(driver);
                    self.store_progress(driver);
                    due = driver.rollout.next_due(now).map_or(due, |next| next.min(due));
                }
            }
            if candidacy.driver.as_ref().is_some_and(|driver| driver.rollout.is_at_rest()) {
                self.resign(&name, &mut candidacy);
                // An order may have arrived in the meantime.
                self.cx.out.changed_jobs.insert(name.as_claim().clone());
            } else if candidacy.is_needed || candidacy.driver.is_some() {
                self.jobs.candidacies.insert(name, candidacy);
            }
        }
        self.jobs.due = Some(due);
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
            let Status { term, order: applied, .. } = *driver.rollout.status();
            match job {
                Some(job) if job.status.term <= term => {
                    job.order.iter().filter(|order| order.term > applied).for_each(|order| driver.rollout.apply(order));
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
        let was_held = candidacy.lease.is_held();
        candidacy.lease.update(&mut self.cx, &mut self.leases, name, delay);
        if was_held && !candidacy.lease.is_held() {
            self.resign(name, candidacy);
        }
        if !candidacy.lease.is_held() || candidacy.driver.is_some() {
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
        let (targets, progress) = (job.targets(values)?, job.progress(values));
        let StoredJob { definition, status, order, .. } = job;
        let now = self.cx.now;
        self.cx.clock.observe(LogicalTime(status.term), now.boot);
        let term = self.cx.clock.tick(now.boot).0;
        let logged = status.state();
        let status = Status { term, driver: self.cx.name.clone(), ..status };
        let lease = self.cx.roster.timing.lease();
        let mut rollout = Rollout::new(&definition.spec, definition.submitted_ms, status, progress, lease, now);
        order.iter().for_each(|order| rollout.apply(order));
        if rollout.status().is_attached {
            self.jobs.outputs.entry(name.id().to_owned()).or_insert_with(|| OutputQueue::new(term, now.boot));
        }
        let (pending, results) = Default::default();
        Some(Driver { name: name.clone(), definition, targets, rollout, pending, results, retry_at: now.boot, logged })
    }

    /// Begins to store what has changed, and notes in the audit log when the job has stopped or ended.
    fn store_progress(&mut self, driver: &mut Driver) {
        let now = self.cx.now;
        if now.boot < driver.retry_at {
            return;
        }
        let time = self.cx.clock.tick(now.boot);
        let Some(Changes { status, pages }) = driver.rollout.take_changes(time.0, now) else { return };
        let pages = pages.into_iter().map(|(number, nodes)| driver.name.put_page(number, status.term, nodes));
        let puts = pages.chain([driver.name.put_status(&status)]).collect();
        let options = WriteOptions { time: self.data.in_format(time), ..WriteOptions::default() };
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
    /// Returns how long this member waits before it claims a job that has no driver; none if it must not drive the job.
    fn claim_delay(&self, name: &JobName, origin: MemberId) -> Option<Duration> {
        let cx = self.cx;
        let (grantors, standing) = match name.site().and_then(|site| cx.roster.sites().get(&site)) {
            Some(site) if site.members.contains(&cx.me) => (&site.members, self.leases.site.standing),
            Some(_) => return None,
            None => (cx.roster.voters(), self.leases.standing),
        };
        if standing != Standing::Seated || !self.may_manage() || cx.stores_nothing() {
            return None;
        }
        if origin == cx.me {
            return Some(Duration::ZERO);
        }
        // Only those that grant the lease know when it is free. Failed ones keep their ranks, because members notice a
        // failure at different times, and two with the same rank would split the votes.
        let rank = grantors.iter().position(|id| *id == cx.me)?;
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
