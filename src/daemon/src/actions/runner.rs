//! The job runner: limits how many jobs run concurrently, and extends their deadlines when the lease is renewed.

use std::collections::BTreeMap;
use std::future::pending;
use std::path::Path;
use std::pin::pin;
use std::sync::atomic::{AtomicU64, Ordering};
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::time::Duration;

use collective_types::name::NodeName;
use collective_types::time::Instant;
use tokio::sync::{OwnedSemaphorePermit, Semaphore, SemaphorePermit, watch};

use super::clock;
use super::deadline::{Control, GRACE};
use super::guard::Guard;
use super::process::{supervise, too_late};
use super::{Device, Job, Outcome, Stop, Stream};

/// How many calls of management controllers run in place of one other job. They wait for answers most of the time.
const CALLS_A_JOB: u32 = 4;

/// The line that `bmc` is asked to print on standard error while it only waits for a node to shut down.
const WAIT_NOTICE: &str = "--waiting--";

/// How often a queued job checks whether it may still run. The interval is long because many jobs can be queued.
const LOOK_AGAIN: Duration = Duration::from_millis(500);

/// The job was refused because too many are queued already. Nothing was started.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
#[error("too many jobs: {jobs} are already running or queued")]
pub struct Busy {
    /// The number of running and queued jobs.
    pub jobs: usize,
}

/// Runs jobs. Clones share the limits.
#[derive(Clone, Debug)]
pub struct Runner(Arc<Inner>);

#[derive(Debug)]
struct Inner {
    usual: Lane,
    urgent: Lane,
    shutdowns: Lane,
    /// Consoles stay open for hours and take no places. They only take turns to start.
    consoles: Lane,
    /// The queues of the devices that have jobs.
    devices: Mutex<BTreeMap<Device, Arc<Semaphore>>>,
    jobs_max: usize,
    next: AtomicU64,
    guard: Option<Arc<Guard>>,
    /// The control state of each job, by its node and number. A node may lose its manager while thousands of jobs are
    /// queued, so its jobs must be found quickly.
    jobs: Mutex<BTreeMap<Place, watch::Sender<Control>>>,
}

/// The places for jobs of one urgency.
#[derive(Debug)]
struct Lane {
    /// One for each call of a management controller that may run. Any other job takes as many as stand in its place.
    permits: Semaphore,
    /// Held by the job that starts next.
    start: Arc<Semaphore>,
}

impl Lane {
    fn new(permits: usize) -> Self {
        Self { permits: Semaphore::new(permits), start: Arc::new(Semaphore::new(1)) }
    }

    /// Waits until a job has its places, and the permit to start.
    async fn enter(&self, share: u32) -> (Option<SemaphorePermit<'_>>, Option<OwnedSemaphorePermit>) {
        let places = self.permits.acquire_many(share).await.ok();
        (places, Arc::clone(&self.start).acquire_owned().await.ok())
    }
}

/// The node that a job acts for, and the job's number.
type Place = (Option<NodeName>, u64);

impl Runner {
    /// Creates a runner of at most `concurrent` jobs at a time, as many urgent ones, and `queued` waiting ones.
    pub fn new(concurrent: usize, queued: usize) -> Self {
        Self::with_guard(concurrent, queued, None)
    }

    /// Creates a runner whose jobs a guard process also watches: `program` with [`GUARD_FLAG`](super::GUARD_FLAG).
    pub fn guarded(concurrent: usize, queued: usize, program: &Path) -> Self {
        Self::with_guard(concurrent, queued, Some(Arc::new(Guard::new(program))))
    }

    /// Returns the guard process of this runner's jobs, if they have one.
    pub(super) fn guard(&self) -> Option<Arc<Guard>> {
        self.0.guard.clone()
    }

    fn with_guard(concurrent: usize, queued: usize, guard: Option<Arc<Guard>>) -> Self {
        let permits = concurrent.clamp(1, Semaphore::MAX_PERMITS >> 3) * CALLS_A_JOB as usize;
        Self(Arc::new(Inner {
            guard,
            usual: Lane::new(permits),
            urgent: Lane::new(permits),
            shutdowns: Lane::new(permits),
            consoles: Lane::new(0),
            devices: Mutex::default(),
            jobs_max: concurrent.max(1) + queued,
            next: AtomicU64::new(0),
            jobs: Mutex::default(),
        }))
    }

    /// Runs a job when its turn comes, and returns when none of its processes is left. Output lines are passed to
    /// `on_line`, which must not block.
    ///
    /// A job whose deadline comes before its turn is never started. Dropping the future kills the job.
    ///
    /// # Errors
    /// [`Busy`] when too many jobs are queued already.
    pub async fn run(&self, job: Job, on_line: impl FnMut(Stream, &str)) -> Result<Outcome, Busy> {
        self.run_unless(job, pending(), pending(), on_line).await
    }

    /// Runs a job as [`Self::run`] does, and cancels it when `unwanted` completes. Once `withdrawn` has
    /// completed, it does not start any more.
    ///
    /// # Errors
    /// [`Busy`] when too many jobs are queued already.
    pub async fn run_unless(
        &self,
        job: Job,
        withdrawn: impl Future<Output = ()>,
        unwanted: impl Future<Output = ()>,
        on_line: impl FnMut(Stream, &str),
    ) -> Result<Outcome, Busy> {
        self.run_when(job, async {}, withdrawn, unwanted, on_line).await
    }

    /// Runs a job as [`Self::run_unless`] does, but not before `ready` completes. That is awaited once the job has its device.
    pub(crate) async fn run_when(
        &self,
        mut job: Job,
        ready: impl Future<Output = ()>,
        withdrawn: impl Future<Output = ()>,
        unwanted: impl Future<Output = ()>,
        mut on_line: impl FnMut(Stream, &str),
    ) -> Result<Outcome, Busy> {
        let (ticket, mut control) = self.enter(&job)?;
        let changes = job.device.as_ref().and_then(Device::changes_of_shutdown);
        if changes.is_some() {
            job.env.insert("BMC_WAIT_NOTICE".to_owned(), WAIT_NOTICE.to_owned());
        }
        let mut work = pin!(async {
            let ((_places, permit), _device, mut change_permit) = tokio::select! {
                biased;
                stop = ended(&mut control) => return too_late(stop),
                () = withdrawn => return too_late(Stop::Cancelled),
                permits = async {
                    // Whoever waits for a device keeps no others from running.
                    let device_permit = self.0.wait_for(job.device.as_ref()).await;
                    let change_permit = self.0.wait_for(changes.as_ref()).await;
                    ready.await;
                    let lane = if job.is_urgent { &self.0.urgent } else { &self.0.usual };
                    let (lane, share) = match (&job.device, &job.terminal) {
                        (_, Some(_)) => (&self.0.consoles, 0),
                        (Some(_), None) if changes.is_some() => (&self.0.shutdowns, 1),
                        (Some(_), None) => (lane, 1),
                        (None, None) => (lane, CALLS_A_JOB),
                    };
                    (lane.enter(share).await, device_permit, change_permit)
                } => permits,
            };
            let observe = |stream, line: &str| {
                if changes.is_some() && stream == Stream::Stderr && line == WAIT_NOTICE {
                    drop(change_permit.take());
                } else {
                    on_line(stream, line);
                }
            };
            supervise(job, &mut control, self.0.guard.as_deref(), permit, observe).await
        });
        tokio::select! {
            biased;
            outcome = &mut work => return Ok(outcome),
            () = unwanted => ticket.cancel(),
        }
        Ok(work.await)
    }

    /// Extends the deadline of all jobs of a node, and returns their number. An earlier deadline has no effect.
    pub fn renew(&self, node: &NodeName, deadline: Instant) -> usize {
        self.control(Some(node), |control| extend(control, deadline))
    }

    /// Stops all jobs of a node that this member does not manage any more, and returns their number. Running jobs receive
    /// SIGTERM and are killed at once. Queued jobs are never started.
    pub fn cancel(&self, node: &NodeName) -> usize {
        self.control(Some(node), |control| control.cancel(Duration::ZERO))
    }

    /// Moves the jobs of renamed nodes to their new names, all at once.
    pub fn rename(&self, names: &BTreeMap<NodeName, NodeName>) {
        let mut jobs = self.0.jobs();
        let renamed = |(node, number): Place| (node.map(|node| names.get(&node).cloned().unwrap_or(node)), number);
        *jobs = std::mem::take(&mut *jobs).into_iter().map(|(place, control)| (renamed(place), control)).collect();
    }

    /// Stops all jobs, and returns their number.
    pub fn cancel_all(&self) -> usize {
        self.control(None, |control| control.cancel(GRACE))
    }

    /// Returns how many jobs are running or queued.
    pub fn len(&self) -> usize {
        self.0.jobs().len()
    }

    /// Returns whether no job is running or queued.
    pub fn is_empty(&self) -> bool {
        self.len() == 0
    }

    /// Changes the control state of the jobs of a node, or of all jobs, and returns their number.
    fn control(&self, node: Option<&NodeName>, mut change: impl FnMut(&mut Control) -> bool) -> usize {
        let jobs = self.0.jobs();
        let from = (node.cloned(), 0);
        let chosen = jobs.range(from..).take_while(|((of, _), _)| node.is_none() || of.as_ref() == node);
        chosen.map(|(_, control)| control.send_if_modified(&mut change)).count()
    }

    fn enter(&self, job: &Job) -> Result<(Ticket, watch::Receiver<Control>), Busy> {
        let (sender, control) = watch::channel(Control { deadline: job.deadline, cancelled: None });
        let mut jobs = self.0.jobs();
        if jobs.len() >= self.0.jobs_max {
            return Err(Busy { jobs: jobs.len() });
        }
        let number = self.0.next.fetch_add(1, Ordering::Relaxed);
        let place = (job.node.clone(), number);
        jobs.insert(place.clone(), sender);
        Ok((Ticket { runner: self.clone(), place }, control))
    }
}

impl Inner {
    /// Waits for a job's turn at a device, if it has one.
    async fn wait_for(&self, device: Option<&Device>) -> Option<OwnedSemaphorePermit> {
        self.queue_of(device?).acquire_owned().await.ok()
    }

    /// Returns the queue of a device, which takes one job at a time.
    fn queue_of(&self, device: &Device) -> Arc<Semaphore> {
        let mut devices = self.devices.lock().unwrap_or_else(PoisonError::into_inner);
        // Devices for which nobody waits are forgotten.
        devices.retain(|_, queue| Arc::strong_count(queue) > 1);
        Arc::clone(devices.entry(device.clone()).or_insert_with(|| Arc::new(Semaphore::new(1))))
    }

    fn jobs(&self) -> MutexGuard<'_, BTreeMap<Place, watch::Sender<Control>>> {
        self.jobs.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

/// The entry of one job, which is removed when this value is dropped.
struct Ticket {
    runner: Runner,
    place: Place,
}

impl Ticket {
    /// Returns where the job is listed now. Its node may have been renamed.
    fn place_in(&self, jobs: &BTreeMap<Place, watch::Sender<Control>>) -> Place {
        let moved = || jobs.keys().find(|(_, number)| *number == self.place.1);
        if jobs.contains_key(&self.place) { &self.place } else { moved().unwrap_or(&self.place) }.clone()
    }

    fn cancel(&self) {
        let jobs = self.runner.0.jobs();
        if let Some(control) = jobs.get(&self.place_in(&jobs)) {
            control.send_if_modified(|control| control.cancel(GRACE));
        }
    }
}

impl Drop for Ticket {
    fn drop(&mut self) {
        let mut jobs = self.runner.0.jobs();
        let place = self.place_in(&jobs);
        jobs.remove(&place);
    }
}

/// Extends a deadline and returns whether it changed. An earlier deadline has no effect.
pub(super) fn extend(control: &mut Control, deadline: Instant) -> bool {
    let is_later = deadline > control.deadline;
    control.deadline = control.deadline.max(deadline);
    is_later
}

/// Waits until a queued job must not be started any more, and returns why.
async fn ended(control: &mut watch::Receiver<Control>) -> Stop {
    loop {
        let current = *control.borrow_and_update();
        if let Some(stop) = current.stop(clock::now()) {
            return stop;
        }
        tokio::select! {
            biased;
            // The check is repeated when the job's turn comes.
            () = tokio::time::sleep(current.term_at().since(clock::now()).min(LOOK_AGAIN)) => {}
            result = control.changed() => {
                if result.is_err() {
                    return Stop::Cancelled;
                }
            }
        }
    }
}
