//! The hook scheduler: decides which hooks start next, and with which events. The daemon runs them.
//!
//! ```text
//!   event ─> arrived ─(hook directory read)─┬─> waiting: one entry per hook ────────┬─> running ─> ended
//!                                           └─> gathering: one list per batch hook ─┘
//! ```
//!
//! A hook that runs because this member became the manager of a node acts on that node's behalf. It starts only while
//! this member manages the node, and must end when that ends (R5). An entry whose node has moved to another manager is
//! counted as missed and never started.

use std::collections::{BTreeMap, BTreeSet, VecDeque};
use std::fmt;
use std::sync::Arc;
use std::time::Duration;

use collective_api::{EventKind, LoggedEvent};
use collective_types::name::{MemberName, NodeName};
use collective_types::time::Instant;

#[cfg(test)]
mod tests;

/// How many hooks run at the same time. Batch hooks are not counted: each runs once at a time.
const RUNNING_MAX: usize = 8;
/// How many starts may wait. A member may take over very many nodes at once.
const WAITING_MAX: usize = 200_000;
/// How many events one batch contains.
const BATCH_MAX: usize = 10_000;
/// How long a hook may run.
const TIMEOUT: Duration = Duration::from_secs(30);
/// How long a batch hook may run.
const BATCH_TIMEOUT: Duration = Duration::from_secs(300);
/// How long a batch hook waits for more events after the first one.
const GATHER: Duration = Duration::from_secs(1);
/// How long a hook may wait for its turn after a node got its manager, and after another event.
const NODE_WITHIN: Duration = Duration::from_hours(1);
const OTHER_WITHIN: Duration = Duration::from_mins(10);
/// The minimum remaining lease time when a hook starts. A hook is ended 400 ms before its deadline, and the fastest
/// profile renews leases every 167 ms, so one that starts with less could end before the next renewal.
const LEFT_MIN: Duration = Duration::from_millis(600);
/// The maximum number of queued entries whose lease deadlines are kept current, so that they can start.
const READY_MAX: usize = 1_000;
/// A repeated event is summarized after this long without a repetition, or at the latest after the following limit.
const QUIET: Duration = Duration::from_secs(5);
const REPORT_WITHIN: Duration = Duration::from_secs(60);

/// Where a hook comes from.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Source {
    /// A file of this member.
    Own,
    /// The database.
    Shared,
}

/// A hook: an executable in the directory of hooks, or a script that all members share.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct Hook {
    /// Its file, relative to the directory.
    pub name: String,
    /// Whether one start takes many events.
    pub takes_batches: bool,
    /// Its text, if it is shared.
    pub script: Option<Arc<str>>,
}

/// An event as it is passed to hooks.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct HookEvent {
    /// The member that runs the hooks.
    pub member: MemberName,
    /// The event.
    pub event: LoggedEvent,
    since: Instant,
    /// The hooks that it is for; all if none.
    only: Option<Source>,
}

impl HookEvent {
    fn is_for(&self, hook: &Hook) -> bool {
        self.only.is_none_or(|only| (only == Source::Shared) == hook.script.is_some())
    }

    /// Returns the node that hooks act for, if this member began to manage it.
    fn node(&self) -> Option<&NodeName> {
        if self.event.kind == EventKind::ManagerChanged { self.event.node.as_ref() } else { None }
    }
}

/// The number of one start of a hook.
pub type StartId = u64;

/// One start of a hook.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Start {
    /// Its number.
    pub id: StartId,
    /// The hook.
    pub hook: Hook,
    /// The events to pass to it, all of one kind. A hook that takes no batches gets one.
    pub events: Vec<Arc<HookEvent>>,
    /// When the lease expires, unless it is renewed.
    pub deadline: Instant,
    /// How long it may run.
    pub timeout: Duration,
}

/// How a start of a hook ended.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum End {
    /// The hook succeeded.
    Done,
    /// The hook failed or timed out.
    Failed,
    /// The hook was stopped because the lease expired or was released.
    Stopped,
    /// The lease ended before the hook started.
    NotStarted,
}

/// Why hooks were not started for events, with a count of each.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Missed {
    /// This member ceased to manage the node before the hook's turn came. The next manager's hooks run for it.
    pub moved: usize,
    /// The event waited too long.
    pub late: usize,
    /// The queue was full.
    pub refused: usize,
}

impl Missed {
    /// Returns the total.
    pub const fn total(self) -> usize {
        self.moved + self.late + self.refused
    }
}

impl fmt::Display for Missed {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let causes = [
            (self.moved, "because this member no longer manages the node"),
            (self.late, "because the event has expired"),
            (self.refused, "because the queue is full"),
        ];
        let causes: Vec<_> =
            causes.iter().filter(|(count, _)| *count > 0).map(|(count, cause)| format!("{count} {cause}")).collect();
        f.write_str(&causes.join(", "))
    }
}

/// A log entry that covers many runs of hooks.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Summary {
    /// The hook runs that were skipped.
    pub missed: Missed,
    /// How many hooks were stopped because the lease ended.
    pub stopped: usize,
    /// How often each hook failed again after its first failure was logged.
    pub failed_again: BTreeMap<String, usize>,
}

/// The counts since the last summary.
#[derive(Debug, Default)]
struct Tally {
    summary: Summary,
    /// When the first and the latest of these happened.
    times: Option<(Instant, Instant)>,
}

impl Tally {
    fn note(&mut self, now: Instant) -> &mut Summary {
        let first = self.times.map_or(now, |(first, _)| first);
        self.times = Some((first, now));
        &mut self.summary
    }

    fn due(&self) -> Option<Instant> {
        self.times.map(|(first, latest)| (latest + QUIET).min(first + REPORT_WITHIN))
    }
}

/// This member's lease on a node.
#[derive(Debug)]
struct Right {
    token: Option<String>,
    /// When the member began to manage the node.
    since: Instant,
    until: Instant,
}

/// One hook that waits for its turn with one event.
#[derive(Debug)]
struct Waiting {
    hook: Hook,
    event: Arc<HookEvent>,
}

/// The events that wait for one batch hook.
#[derive(Debug)]
struct Gathering {
    events: VecDeque<Arc<HookEvent>>,
    due: Instant,
}

#[derive(Debug)]
struct Running {
    hook: Hook,
    events: Vec<Arc<HookEvent>>,
    /// The nodes that it acts for.
    nodes: BTreeSet<NodeName>,
}

/// Whether an event may be passed to a hook now.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Verdict {
    /// The hook may start. The lease expires at this time unless it is renewed.
    Now(Instant),
    /// The lease on the node must be renewed first.
    AfterRenewal,
    /// The node has another manager, or none.
    Moved,
    /// The event is out of date.
    Late,
}

/// The hooks of one member that run or wait.
#[derive(Debug, Default)]
pub struct HookQueue {
    /// The events that came after the directory was last read.
    arrived: Vec<Arc<HookEvent>>,
    /// Whether the hook directory is being read for earlier events.
    is_reading: bool,
    waiting: VecDeque<Waiting>,
    gathering: BTreeMap<Hook, Gathering>,
    running: BTreeMap<StartId, Running>,
    /// The leases on the nodes of queued events, for as long as this member manages them.
    rights: BTreeMap<NodeName, Right>,
    tally: Tally,
    last_id: StartId,
}

impl HookQueue {
    /// Queues an event. If it reports that this member now manages a node, `until` is the expiry of that lease.
    pub fn happened(&mut self, member: MemberName, event: LoggedEvent, until: Option<Instant>, now: Instant) {
        if event.kind == EventKind::ManagerChanged {
            // These hooks do not run when this member ceases to manage a node: it may not act for it any more.
            let (Some(node), Some(until)) = (event.node.clone(), until) else { return };
            self.rights.insert(node, Right { token: event.token.clone(), since: now, until });
        }
        self.arrived.push(Arc::new(HookEvent { member, event, since: now, only: None }));
    }

    /// Queues an event about another member, for the hooks that this member runs on behalf of the collective.
    pub fn happened_for(&mut self, source: Source, member: MemberName, event: LoggedEvent, now: Instant) {
        self.arrived.push(Arc::new(HookEvent { member, event, since: now, only: Some(source) }));
    }

    /// Returns the events for which the directory must be read, once for all of them. [`Self::place`] takes them back.
    pub fn take_arrived(&mut self) -> Vec<Arc<HookEvent>> {
        self.is_reading = true;
        std::mem::take(&mut self.arrived)
    }

    /// Returns whether there are events for which the directory must be read.
    pub fn has_arrived(&self) -> bool {
        !self.arrived.is_empty()
    }

    /// Queues events for each hook.
    pub fn place(&mut self, events: &[Arc<HookEvent>], hooks: &[Hook], now: Instant) {
        let pairs = events.iter().flat_map(|event| hooks.iter().map(move |hook| (event, hook)));
        for (event, hook) in pairs.filter(|(event, hook)| event.is_for(hook)) {
            if self.waiting_count() >= WAITING_MAX {
                self.tally.note(now).missed.refused += 1;
            } else if hook.takes_batches {
                let gathering = self.gathering.entry(hook.clone());
                let gathering = gathering.or_insert_with(|| Gathering { events: VecDeque::new(), due: now + GATHER });
                gathering.events.push_back(event.clone());
            } else {
                self.waiting.push_back(Waiting { hook: hook.clone(), event: event.clone() });
            }
        }
        self.is_reading = false;
        self.forget_rights();
    }

    fn waiting_count(&self) -> usize {
        self.waiting.len() + self.gathering.values().map(|gathering| gathering.events.len()).sum::<usize>()
    }

    /// Returns the next hook to start now, if one may.
    pub fn next(&mut self, now: Instant) -> Option<Start> {
        let Some((hook, events, deadline)) = self.next_batch(now).or_else(|| self.next_single(now)) else {
            self.forget_rights();
            return None;
        };
        self.last_id += 1;
        let id = self.last_id;
        let nodes = events.iter().filter_map(|event| event.node().cloned()).collect();
        self.running.insert(id, Running { hook: hook.clone(), events: events.clone(), nodes });
        let timeout = if hook.takes_batches { BATCH_TIMEOUT } else { TIMEOUT };
        Some(Start { id, hook, events, deadline, timeout })
    }

    fn next_batch(&mut self, now: Instant) -> Option<(Hook, Vec<Arc<HookEvent>>, Instant)> {
        let is_running = |hook: &Hook| self.running.values().any(|running| running.hook == *hook);
        let is_due = |(hook, gathering): &(&Hook, &Gathering)| gathering.due <= now && !is_running(hook);
        let due: Vec<Hook> = self.gathering.iter().filter(is_due).map(|(hook, _)| hook.clone()).collect();
        for hook in due {
            let Some(Gathering { events, .. }) = self.gathering.remove(&hook) else { continue };
            let (mut batch, mut deadline, mut later) = (Vec::new(), None, VecDeque::new());
            for event in events {
                let kind = batch.first().map_or(event.event.kind, |first: &Arc<HookEvent>| first.event.kind);
                match self.verdict(&event, BATCH_TIMEOUT, now) {
                    Verdict::Now(until) if event.event.kind == kind && batch.len() < BATCH_MAX => {
                        batch.push(event);
                        deadline = deadline.into_iter().chain([until]).min();
                    }
                    Verdict::Now(_) | Verdict::AfterRenewal => later.push_back(event),
                    verdict => self.miss(verdict, now),
                }
            }
            if !later.is_empty() {
                // Events that only wait for a lease renewal are checked again when it arrives.
                let due = if batch.is_empty() { now + GATHER } else { now };
                self.gathering.insert(hook.clone(), Gathering { events: later, due });
            }
            if let Some(deadline) = deadline {
                return Some((hook, batch, deadline));
            }
        }
        None
    }

    fn next_single(&mut self, now: Instant) -> Option<(Hook, Vec<Arc<HookEvent>>, Instant)> {
        if self.running.values().filter(|running| !running.hook.takes_batches).count() >= RUNNING_MAX {
            return None;
        }
        let mut later = Vec::new();
        let mut found = None;
        while let Some(waiting) = self.waiting.pop_front() {
            match self.verdict(&waiting.event, TIMEOUT, now) {
                Verdict::Now(deadline) => {
                    found = Some((waiting.hook, vec![waiting.event], deadline));
                    break;
                }
                Verdict::AfterRenewal => {
                    later.push(waiting);
                    // Lease deadlines are only updated for the first `READY_MAX` entries.
                    if later.len() >= READY_MAX {
                        break;
                    }
                }
                verdict => self.miss(verdict, now),
            }
        }
        later.into_iter().rev().for_each(|waiting| self.waiting.push_front(waiting));
        found
    }

    /// Returns whether this member has managed the event's node ever since the event. Other events are always current.
    fn is_current(&self, event: &HookEvent) -> bool {
        let right = |node| {
            self.rights.get(node).is_some_and(|right| right.token == event.event.token && right.since <= event.since)
        };
        event.node().is_none_or(right)
    }

    fn verdict(&self, event: &HookEvent, timeout: Duration, now: Instant) -> Verdict {
        let right = event.node().and_then(|node| self.rights.get(node));
        let within = if event.node().is_some() { NODE_WITHIN } else { OTHER_WITHIN };
        if !self.is_current(event) {
            Verdict::Moved
        } else if now > event.since + within {
            Verdict::Late
        } else {
            match right.map(|right| right.until) {
                Some(until) if until.since(now) < LEFT_MIN => Verdict::AfterRenewal,
                Some(until) => Verdict::Now(until),
                // The hook needs no lease, so only its timeout limits it.
                None => Verdict::Now(event.since + within + timeout * 2),
            }
        }
    }

    fn miss(&mut self, verdict: Verdict, now: Instant) {
        let missed = &mut self.tally.note(now).missed;
        match verdict {
            Verdict::Late => missed.late += 1,
            _ => missed.moved += 1,
        }
    }

    /// Returns whether there are hooks that act for nodes.
    pub fn acts_for_nodes(&self) -> bool {
        !self.rights.is_empty()
    }

    /// Updates the leases of nodes whose hooks are running or about to start, and returns the new deadlines.
    ///
    /// `until` returns the expiry of the lease on a node, or `None` if this member does not manage it.
    pub fn renew(&mut self, until: impl Fn(&NodeName) -> Option<Instant>) -> Vec<(StartId, Instant)> {
        let running = self.running.values().flat_map(|running| &running.nodes);
        let gathering = self.gathering.values().flat_map(|gathering| gathering.events.iter().take(BATCH_MAX));
        let waiting = self.waiting.iter().take(READY_MAX).map(|waiting| &waiting.event);
        let soon = gathering.chain(waiting).filter_map(|event| event.node());
        for node in running.chain(soon) {
            if let Some(right) = self.rights.get_mut(node) {
                right.until = until(node).map_or(right.until, |until| until.max(right.until));
            }
        }
        let deadline = |running: &Running| {
            running.nodes.iter().map(|node| self.rights.get(node).map(|right| right.until)).min().flatten()
        };
        self.running.iter().filter_map(|(id, running)| Some((*id, deadline(running)?))).collect()
    }

    /// Records that this member does not manage a node any more, and returns the hooks to stop.
    pub fn cease(&mut self, node: &NodeName) -> Vec<StartId> {
        if self.rights.remove(node).is_none() {
            return Vec::new();
        }
        self.running.iter().filter(|(_, running)| running.nodes.contains(node)).map(|(id, _)| *id).collect()
    }

    /// Records that a hook has ended, and returns whether to log that now: a hook that fails for every node is logged
    /// once, and then summed up.
    ///
    /// A hook that did not start is queued again. So is the rest of a stopped batch, without the nodes that this member
    /// no longer manages.
    pub fn ended(&mut self, id: StartId, end: End, now: Instant) -> bool {
        let Some(Running { hook, events, .. }) = self.running.remove(&id) else { return false };
        let should_log = end == End::Failed && self.failed(&hook.name, now);
        if end == End::Stopped {
            self.tally.note(now).stopped += 1;
        }
        if end == End::NotStarted || (end == End::Stopped && hook.takes_batches) {
            self.wait_again(hook, events, end, now);
        }
        self.forget_rights();
        should_log
    }

    fn wait_again(&mut self, hook: Hook, events: Vec<Arc<HookEvent>>, end: End, now: Instant) {
        if !hook.takes_batches {
            events.into_iter().for_each(|event| self.waiting.push_front(Waiting { hook: hook.clone(), event }));
            return;
        }
        // The hook already ran for a node that has moved on meanwhile, so that one is not counted as missed.
        let is_left = |event: &Arc<HookEvent>| end == End::NotStarted || self.is_current(event);
        let left: Vec<_> = events.into_iter().filter(is_left).collect();
        if left.is_empty() {
            return;
        }
        let gathering = self.gathering.entry(hook);
        let gathering = gathering.or_insert_with(|| Gathering { events: VecDeque::new(), due: now });
        left.into_iter().rev().for_each(|event| gathering.events.push_front(event));
        // More nodes may be about to move.
        gathering.due = now + GATHER;
    }

    /// Records that a hook failed, and returns whether that is the first time since the last summary.
    fn failed(&mut self, hook: &str, now: Instant) -> bool {
        match self.tally.note(now).failed_again.get_mut(hook) {
            Some(count) => {
                *count += 1;
                false
            }
            None => self.tally.summary.failed_again.insert(hook.to_owned(), 0).is_none(),
        }
    }

    /// Returns the summary of many hooks that is due to be logged.
    pub fn summary(&mut self, now: Instant) -> Option<Summary> {
        self.tally.due().filter(|due| *due <= now)?;
        let mut summary = std::mem::take(&mut self.tally).summary;
        summary.failed_again.retain(|_, count| *count > 0);
        Some(summary).filter(|summary| *summary != Summary::default())
    }

    /// Drops everything because this member stops, and returns all that was not logged yet.
    pub fn close(&mut self, now: Instant) -> Option<Summary> {
        let (waiting, running) = (self.waiting_count(), self.running.len());
        let summary = self.tally.note(now);
        summary.missed.moved += waiting;
        summary.stopped += running;
        let tally = std::mem::take(&mut self.tally);
        *self = Self { tally, ..Self::default() };
        self.summary(now + REPORT_WITHIN)
    }

    /// Returns when something is due without an event.
    pub fn next_due(&self) -> Option<Instant> {
        let is_running = |hook: &Hook| self.running.values().any(|running| running.hook == *hook);
        let gathering = self.gathering.iter().filter(|(hook, _)| !is_running(hook)).map(|(_, gathering)| gathering.due);
        gathering.chain(self.tally.due()).min()
    }

    /// Forgets the nodes once no event waits any more.
    fn forget_rights(&mut self) {
        let is_idle = !self.is_reading
            && self.arrived.is_empty()
            && self.waiting.is_empty()
            && self.gathering.is_empty()
            && self.running.is_empty();
        if is_idle {
            self.rights.clear();
        }
    }
}
