//! Schedules the monitors that poll the nodes which this member manages. The core runs them and stores their results.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::time::Duration;

use collective_api::{CONSOLE_ACTION, Request, Response, internal};
use collective_types::name::NodeName;
use tokio::sync::mpsc;
use tokio::time::{Instant, sleep};

use super::handler::{PendingRequest, ask};
use super::managed_nodes::CurrentSession;

/// How often to find out which monitors watch which nodes.
const PLAN_EVERY: Duration = Duration::from_secs(10);
/// How often to check for nodes that are due.
const TICK: Duration = Duration::from_millis(500);
/// The timeout of queries to this member.
pub(super) const ANSWER_WITHIN: Duration = Duration::from_secs(5);
/// The time limit of a request to poll nodes. Each poll also has the timeout of its action.
const POLL_TIMEOUT: Duration = Duration::from_hours(1);
/// The maximum number of nodes in one request, and of outstanding polls per monitor.
const NODES_A_REQUEST: usize = 100;
const ASKED_MAX: usize = 800;

/// The polling interval of each monitor for each node.
type Plan = BTreeMap<String, BTreeMap<NodeName, Duration>>;

/// The nodes that the monitors of this member watch.
#[derive(Debug, Default)]
pub(super) struct Monitors {
    watched: Mutex<BTreeMap<String, BTreeMap<NodeName, Watched>>>,
    /// The nodes whose recorded consoles are paused. They keep their `console` state, although no monitor is set for
    /// it.
    paused_consoles: Mutex<BTreeSet<NodeName>>,
}

/// One node that one monitor watches.
#[derive(Clone, Copy, Debug)]
struct Watched {
    every: Duration,
    due: Instant,
    /// When the last poll ended, or when monitoring began.
    looked: Instant,
    /// Whether a poll is in progress.
    is_asked: bool,
}

impl Monitors {
    fn all(&self) -> MutexGuard<'_, BTreeMap<String, BTreeMap<NodeName, Watched>>> {
        self.watched.lock().unwrap_or_else(PoisonError::into_inner)
    }

    pub(super) fn set_paused_consoles(&self, nodes: BTreeSet<NodeName>) {
        *self.paused_consoles.lock().unwrap_or_else(PoisonError::into_inner) = nodes;
    }

    fn is_paused_console(&self, action: &str, node: &NodeName) -> bool {
        action == CONSOLE_ACTION && self.paused_consoles.lock().unwrap_or_else(PoisonError::into_inner).contains(node)
    }

    fn change(&self, action: &str, node: &NodeName, change: impl FnOnce(&mut Watched)) {
        if let Some(watched) = self.all().get_mut(action).and_then(|nodes| nodes.get_mut(node)) {
            change(watched);
        }
    }

    /// Records that a monitor has polled a node.
    pub(super) fn on_polled(&self, action: &str, node: &NodeName) {
        self.change(action, node, |watched| watched.looked = Instant::now());
    }

    /// Notes that a poll was skipped because logins to the BMC are paused. It is due again soon, whatever its interval,
    /// so that corrected credentials take effect.
    pub(super) fn on_paused(&self, action: &str, node: &NodeName) {
        self.change(action, node, |watched| {
            watched.looked = Instant::now();
            watched.due = watched.due.min(watched.looked + PLAN_EVERY);
        });
    }

    /// Polls a node at once, because the monitor's action has just changed it.
    pub(super) fn poll_now(&self, action: &str, node: &NodeName) {
        self.change(action, node, |watched| watched.due = Instant::now());
    }

    /// Returns the age of a monitor's oldest poll; none if it has no nodes.
    pub(super) fn oldest_poll_age(&self, action: &str) -> Option<Duration> {
        self.all().get(action)?.values().map(|watched| watched.looked.elapsed()).max()
    }

    fn follow(&self, plan: Plan) {
        let (mut all, now) = (self.all(), Instant::now());
        let before = std::mem::take(&mut *all);
        for (action, nodes) in plan {
            let watch = |(node, every): (NodeName, Duration)| {
                let known = before.get(&action).and_then(|nodes| nodes.get(&node)).copied();
                let known = known.unwrap_or(Watched { every, due: now, looked: now, is_asked: false });
                (node, Watched { every, due: known.due.min(now + every), ..known })
            };
            let nodes = nodes.into_iter().map(watch).collect();
            all.insert(action, nodes);
        }
    }

    /// Returns the nodes that are due, by monitor. Those that have waited longest come first.
    fn take_due(&self) -> Vec<(String, Vec<NodeName>)> {
        let (mut due, now) = (Vec::new(), Instant::now());
        for (action, nodes) in self.all().iter_mut() {
            let room = ASKED_MAX.saturating_sub(nodes.values().filter(|watched| watched.is_asked).count());
            let mut waiting: Vec<_> = nodes.iter_mut().filter(|(_, it)| !it.is_asked && it.due <= now).collect();
            waiting.sort_by_key(|(_, watched)| watched.due);
            waiting.truncate(room);
            for (_, watched) in &mut waiting {
                (watched.is_asked, watched.due) = (true, now + watched.every);
            }
            for part in waiting.chunks(NODES_A_REQUEST) {
                due.push((action.clone(), part.iter().map(|(node, _)| (*node).clone()).collect()));
            }
        }
        due
    }
}

/// Starts the monitoring task, which ends with the daemon.
pub(super) fn start(requests: mpsc::Sender<PendingRequest>, session: CurrentSession, monitors: Arc<Monitors>) {
    tokio::spawn(async move {
        while let Some(plan) = plan(&requests, &session, &monitors).await {
            let (next, is_idle) = (Instant::now() + PLAN_EVERY, plan.is_empty());
            monitors.follow(plan);
            while Instant::now() < next {
                for (action, nodes) in monitors.take_due() {
                    tokio::spawn(poll_nodes(requests.clone(), monitors.clone(), action, nodes));
                }
                sleep(if is_idle { PLAN_EVERY } else { TICK }).await;
            }
        }
    });
}

async fn poll_nodes(
    requests: mpsc::Sender<PendingRequest>,
    monitors: Arc<Monitors>,
    action: String,
    nodes: Vec<NodeName>,
) {
    let began = Instant::now();
    ask(
        &requests,
        Request::from(internal::Monitor { action: action.clone(), nodes: nodes.clone(), is_off: false }),
        POLL_TIMEOUT,
    )
    .await;
    for node in &nodes {
        monitors.change(&action, node, |watched| {
            watched.is_asked = false;
            // The node was not polled, because this member lost quorum or no longer manages it. Retry soon.
            if watched.looked < began {
                watched.due = watched.due.min(Instant::now() + PLAN_EVERY);
            }
        });
    }
}

/// Determines which monitors poll which of this member's nodes, and clears the states of disabled monitors. Returns
/// `None` if the daemon ends.
async fn plan(requests: &mpsc::Sender<PendingRequest>, session: &CurrentSession, monitors: &Monitors) -> Option<Plan> {
    let Response::Actions(found) = ask(requests, Request::Actions, ANSWER_WITHIN).await? else {
        return Some(Plan::new());
    };
    let defaults = found.actions.into_iter().filter_map(|it| Some((it.action, Duration::from_millis(it.monitor_ms?))));
    let defaults = defaults.collect();
    let plan = session.read(move |managed| managed.monitor_plan(&defaults)).await.unwrap_or_default();

    for (action, mut nodes) in plan.unwatched {
        nodes.retain(|node| !monitors.is_paused_console(&action, node));
        if !nodes.is_empty() {
            ask(requests, Request::from(internal::Monitor { action, nodes, is_off: true }), ANSWER_WITHIN).await?;
        }
    }
    Some(plan.polls)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test(start_paused = true)]
    async fn a_node_is_polled_once_per_interval_and_after_a_power_operation() {
        let (monitors, node) = (Monitors::default(), NodeName::new("n1").expect("a name"));
        let plan = || Plan::from([("power".to_owned(), [(node.clone(), Duration::from_secs(60))].into())]);
        let is_due = || {
            let is_due = !monitors.take_due().is_empty();
            assert!(monitors.take_due().is_empty(), "one look at a time");
            monitors.change("power", &node, |watched| watched.is_asked = false);
            is_due
        };
        monitors.follow(plan());
        assert!(is_due());
        sleep(Duration::from_secs(59)).await;
        monitors.follow(plan());
        assert!(!is_due());
        assert_eq!(monitors.oldest_poll_age("power"), Some(Duration::from_secs(59)));
        monitors.poll_now("power", &node);
        assert!(is_due());
        sleep(Duration::from_secs(60)).await;
        assert!(is_due());
    }
}
