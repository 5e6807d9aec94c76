//! The invocation runner: limits how many invocations run concurrently, and extends their deadlines when the lease is
//! renewed.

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
use super::{Device, Invocation, Outcome, Stop, Stream};

/// How many BMC calls share the slot of one other invocation. They spend most of their time waiting for responses.
const BMC_CALLS_PER_SLOT: u32 = 4;

/// The line that `bmc` is asked to print on standard error while it only waits for a node to shut down.
const WAIT_NOTICE: &str = "--waiting--";

/// How often a queued invocation checks whether it may still run. The interval is long because many invocations can be
/// queued.
const RECHECK_INTERVAL: Duration = Duration::from_millis(500);

/// The invocation was refused because too many are queued already. Nothing was started.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
#[error("too many actions: {jobs} are already running or queued")]
pub struct Busy {
    /// The number of running and queued invocations.
    pub jobs: usize,
}

/// Runs invocations. Clones share the limits.
#[derive(Clone, Debug)]
pub struct Runner(Arc<Inner>);

#[derive(Debug)]
struct Inner {
    usual: Lane,
    urgent: Lane,
    shutdowns: Lane,
    /// Consoles stay open for hours and take no slots. They only take turns to start.
    consoles: Lane,
    /// The queues of the devices that have invocations.
    devices: Mutex<BTreeMap<Device, Arc<Semaphore>>>,
    jobs_max: usize,
    next: AtomicU64,
    guard: Option<Arc<Guard>>,
    /// The control state of each invocation, by its node and number. A node may lose its manager while thousands of
    /// invocations are queued, so its invocations must be found quickly.
    invocations: Mutex<BTreeMap<InvocationKey, watch::Sender<Control>>>,
}

/// The concurrency slots for invocations of one urgency.
#[derive(Debug)]
struct Lane {
    /// A BMC call takes one permit. Any other invocation takes a whole slot, which is [`BMC_CALLS_PER_SLOT`] permits.
    permits: Semaphore,
    /// Held by the invocation that starts next.
    start: Arc<Semaphore>,
}

impl Lane {
    fn new(permits: usize) -> Self {
        Self { permits: Semaphore::new(permits), start: Arc::new(Semaphore::new(1)) }
    }

    /// Waits until an invocation has its slots, and the permit to start.
    async fn enter(&self, share: u32) -> (Option<SemaphorePermit<'_>>, Option<OwnedSemaphorePermit>) {
        let slots = self.permits.acquire_many(share).await.ok();
        (slots, Arc::clone(&self.start).acquire_owned().await.ok())
    }
}

/// The node that an invocation acts for, and the invocation's number.
type InvocationKey = (Option<NodeName>, u64);

impl Runner {
    /// Creates a runner of at most `concurrent` invocations at a time, as many urgent ones, and `queued` waiting ones.
    pub fn new(concurrent: usize, queued: usize) -> Self {
        Self::with_guard(concurrent, queued, None)
    }

    /// Creates a runner whose invocations a guard process also watches: `program` with
    /// [`GUARD_FLAG`](super::GUARD_FLAG).
    pub fn guarded(concurrent: usize, queued: usize, program: &Path) -> Self {
        Self::with_guard(concurrent, queued, Some(Arc::new(Guard::new(program))))
    }

    /// Returns the guard process of this runner's invocations, if they have one.
    pub(super) fn guard(&self) -> Option<Arc<Guard>> {
        self.0.guard.clone()
    }

    fn with_guard(concurrent: usize, queued: usize, guard: Option<Arc<Guard>>) -> Self {
        let permits = concurrent.clamp(1, Semaphore::MAX_PERMITS >> 3) * BMC_CALLS_PER_SLOT as usize;
        Self(Arc::new(Inner {
            guard,
            usual: Lane::new(permits),
            urgent: Lane::new(permits),
            shutdowns: Lane::new(permits),
            consoles: Lane::new(0),
            devices: Mutex::default(),
            jobs_max: concurrent.max(1) + queued,
            next: AtomicU64::new(0),
            invocations: Mutex::default(),
        }))
    }

    /// Runs an invocation when its turn comes, and returns when none of its processes is left. Output lines are passed
    /// to `on_line`, which must not block.
    ///
    /// An invocation whose deadline comes before its turn is never started. Dropping the future kills the invocation.
    ///
    /// # Errors
    /// [`Busy`] when too many invocations are queued already.
    pub async fn run(&self, invocation: Invocation, on_line: impl FnMut(Stream, &str)) -> Result<Outcome, Busy> {
        self.run_unless(invocation, pending(), pending(), on_line).await
    }

    /// Runs an invocation as [`Self::run`] does, and cancels it when `unwanted` completes. Once `withdrawn` has
    /// completed, it does not start any more.
    ///
    /// # Errors
    /// [`Busy`] when too many invocations are queued already.
    pub async fn run_unless(
        &self,
        invocation: Invocation,
        withdrawn: impl Future<Output = ()>,
        unwanted: impl Future<Output = ()>,
        on_line: impl FnMut(Stream, &str),
    ) -> Result<Outcome, Busy> {
        self.run_when(invocation, async {}, withdrawn, unwanted, on_line).await
    }

    /// Like [`Self::run_unless`], but also waits for `ready` after the invocation has acquired its device.
    pub(crate) async fn run_when(
        &self,
        mut invocation: Invocation,
        ready: impl Future<Output = ()>,
        withdrawn: impl Future<Output = ()>,
        unwanted: impl Future<Output = ()>,
        mut on_line: impl FnMut(Stream, &str),
    ) -> Result<Outcome, Busy> {
        let (ticket, mut control) = self.enter(&invocation)?;
        let changes = invocation.device.as_ref().and_then(Device::changes_of_shutdown);
        if changes.is_some() {
            invocation.env.insert("BMC_WAIT_NOTICE".to_owned(), WAIT_NOTICE.to_owned());
        }
        let mut work = pin!(async {
            let ((_slots, permit), _device, mut change_permit) = tokio::select! {
                biased;
                stop = ended(&mut control) => return too_late(stop),
                () = withdrawn => return too_late(Stop::Cancelled),
                permits = async {
                    // An invocation that waits for a device must not block others.
                    let device_permit = self.0.wait_for(invocation.device.as_ref()).await;
                    let change_permit = self.0.wait_for(changes.as_ref()).await;
                    ready.await;
                    let lane = if invocation.is_urgent { &self.0.urgent } else { &self.0.usual };
                    let (lane, share) = match (&invocation.device, &invocation.terminal) {
                        (_, Some(_)) => (&self.0.consoles, 0),
                        (Some(_), None) if changes.is_some() => (&self.0.shutdowns, 1),
                        (Some(_), None) => (lane, 1),
                        (None, None) => (lane, BMC_CALLS_PER_SLOT),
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
            supervise(invocation, &mut control, self.0.guard.as_deref(), permit, observe).await
        });
        tokio::select! {
            biased;
            outcome = &mut work => return Ok(outcome),
            () = unwanted => ticket.cancel(),
        }
        Ok(work.await)
    }

    /// Extends the deadline of all invocations of a node, and returns their number. An earlier deadline has no effect.
    pub fn renew(&self, node: &NodeName, deadline: Instant) -> usize {
        self.control(Some(node), |control| extend(control, deadline))
    }

    /// Stops all invocations of a node that this member does not manage any more, and returns their number. Running
    /// invocations receive SIGTERM and are killed at once. Queued invocations are never started.
    pub fn cancel(&self, node: &NodeName) -> usize {
        self.control(Some(node), |control| control.cancel(Duration::ZERO))
    }

    /// Moves the invocations of renamed nodes to their new names, all at once.
    pub fn rename(&self, names: &BTreeMap<NodeName, NodeName>) {
        let mut invocations = self.0.invocations();
        let renamed =
            |(node, number): InvocationKey| (node.map(|node| names.get(&node).cloned().unwrap_or(node)), number);
        *invocations =
            std::mem::take(&mut *invocations).into_iter().map(|(key, control)| (renamed(key), control)).collect();
    }

    /// Stops all invocations, and returns their number.
    pub(crate) fn cancel_all(&self) -> usize {
        self.control(None, |control| control.cancel(GRACE))
    }

    /// Returns how many invocations are running or queued.
    pub fn len(&self) -> usize {
        self.0.invocations().len()
    }

    /// Returns whether no invocation is running or queued.
    pub fn is_empty(&self) -> bool {
        self.len() == 0
    }

    /// Changes the control state of the invocations of a node, or of all invocations, and returns their number.
    fn control(&self, node: Option<&NodeName>, mut change: impl FnMut(&mut Control) -> bool) -> usize {
        let invocations = self.0.invocations();
        let from = (node.cloned(), 0);
        let chosen = invocations.range(from..).take_while(|((of, _), _)| node.is_none() || of.as_ref() == node);
        chosen.map(|(_, control)| control.send_if_modified(&mut change)).count()
    }

    fn enter(&self, invocation: &Invocation) -> Result<(Ticket, watch::Receiver<Control>), Busy> {
        let (sender, control) = watch::channel(Control { deadline: invocation.deadline, cancelled: None });
        let mut invocations = self.0.invocations();
        if invocations.len() >= self.0.jobs_max {
            return Err(Busy { jobs: invocations.len() });
        }
        let number = self.0.next.fetch_add(1, Ordering::Relaxed);
        let key = (invocation.node.clone(), number);
        invocations.insert(key.clone(), sender);
        Ok((Ticket { runner: self.clone(), key }, control))
    }
}

impl Inner {
    /// Waits for an invocation's turn at a device, if it has one.
    async fn wait_for(&self, device: Option<&Device>) -> Option<OwnedSemaphorePermit> {
        self.queue_of(device?).acquire_owned().await.ok()
    }

    /// Returns the queue of a device, which takes one invocation at a time.
    fn queue_of(&self, device: &Device) -> Arc<Semaphore> {
        let mut devices = self.devices.lock().unwrap_or_else(PoisonError::into_inner);
        // Devices for which nobody waits are forgotten.
        devices.retain(|_, queue| Arc::strong_count(queue) > 1);
        Arc::clone(devices.entry(device.clone()).or_insert_with(|| Arc::new(Semaphore::new(1))))
    }

    fn invocations(&self) -> MutexGuard<'_, BTreeMap<InvocationKey, watch::Sender<Control>>> {
        self.invocations.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

/// The entry of one invocation, which is removed when this value is dropped.
struct Ticket {
    runner: Runner,
    key: InvocationKey,
}

impl Ticket {
    /// Returns where the invocation is listed now. Its node may have been renamed.
    fn key_in(&self, invocations: &BTreeMap<InvocationKey, watch::Sender<Control>>) -> InvocationKey {
        let moved = || invocations.keys().find(|(_, number)| *number == self.key.1);
        if invocations.contains_key(&self.key) { &self.key } else { moved().unwrap_or(&self.key) }.clone()
    }

    fn cancel(&self) {
        let invocations = self.runner.0.invocations();
        if let Some(control) = invocations.get(&self.key_in(&invocations)) {
            control.send_if_modified(|control| control.cancel(GRACE));
        }
    }
}

impl Drop for Ticket {
    fn drop(&mut self) {
        let mut invocations = self.runner.0.invocations();
        let key = self.key_in(&invocations);
        invocations.remove(&key);
    }
}

/// Extends a deadline and returns whether it changed. An earlier deadline has no effect.
pub(super) fn extend(control: &mut Control, deadline: Instant) -> bool {
    let is_later = deadline > control.deadline;
    control.deadline = control.deadline.max(deadline);
    is_later
}

/// Waits until a queued invocation must not be started any more, and returns why.
async fn ended(control: &mut watch::Receiver<Control>) -> Stop {
    loop {
        let current = *control.borrow_and_update();
        if let Some(stop) = current.stop(clock::now()) {
            return stop;
        }
        tokio::select! {
            biased;
            // The check is repeated when the invocation's turn comes.
            () = tokio::time::sleep(current.term_at().since(clock::now()).min(RECHECK_INTERVAL)) => {}
            result = control.changed() => {
                if result.is_err() {
                    return Stop::Cancelled;
                }
            }
        }
    }
}
