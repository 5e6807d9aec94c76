//! Implements the daemon's `Invoker` with simulated node actions and services.

use std::collections::BTreeMap;
use std::pin::Pin;
use std::sync::Arc;
use std::time::Duration;

use collective_api::{ActionResult, LoggedEvent};
use collective_core::event::{Invocation, InvocationId, Service, ServiceNews, Work};
use collective_daemon::machine::{Done, Invoker, TellService};
use collective_types::name::{MemberName, NodeName};
use collective_types::time::Instant;
use tokio::sync::Notify;
use tokio::time::{sleep, sleep_until, timeout};

use super::cluster::Cluster;
use super::process::Process;
use crate::runner::View as _;
use crate::runner::actions::Action;
use crate::runner::audit_log::{Append, AuditBatch};

/// How often to check whether a service has stopped.
const SERVICE_POLL_INTERVAL: Duration = Duration::from_millis(20);

/// The actions and services that one process of a member started.
#[derive(Debug)]
pub(super) struct SimInvoker {
    cluster: Arc<Cluster>,
    member: usize,
    process: Process,
    /// The number of each action, and a notification for when it is killed.
    started: BTreeMap<InvocationId, (u64, Arc<Notify>)>,
    /// The number of each service.
    served: BTreeMap<InvocationId, u64>,
}

impl SimInvoker {
    pub(super) fn new(cluster: Arc<Cluster>, member: usize, process: Process) -> Self {
        Self { cluster, member, process, started: BTreeMap::new(), served: BTreeMap::new() }
    }

    /// Reschedules the stops of the process's matching services.
    fn stop_at(&self, until: Instant, is_meant: impl Fn(InvocationId, &NodeName) -> bool) {
        let state = &mut *self.cluster.lock();
        let now = state.hosts[self.member].clock.now(state.time()).boot;
        let lease_ms = state.run.lease_ms(self.member);
        for (id, number) in &self.served {
            if let Some(served) = state.run.services.get_mut(number).filter(|served| is_meant(*id, &served.node)) {
                served.stop_at(until, now, lease_ms);
            }
        }
    }

    /// Kills the process's actions that match, even if their leases have not ended.
    fn kill(&self, is_meant: impl Fn(&Action) -> bool) {
        let mut state = self.cluster.lock();
        for (number, killed) in self.started.values() {
            if let Some(action) = state.actions.get_mut(number).filter(|action| is_meant(action)) {
                action.until = Instant::from_nanos(0);
                killed.notify_one();
            }
        }
    }
}

/// Waits until a member's disk has stored or refused a batch of audit records, and returns the exit status.
async fn await_audit_batch(cluster: Arc<Cluster>, member: usize, batch: AuditBatch) -> i32 {
    loop {
        let end = {
            let mut state = cluster.lock();
            let time = state.time();
            match state.poll_audit_batch(time, member, batch) {
                Append::PendingUntil(end) => state.moment(end),
                Append::Ended(status) => return status,
            }
        };
        sleep_until(end).await;
    }
}

impl Invoker for SimInvoker {
    fn run(&mut self, id: InvocationId, invocation: Invocation, member: MemberName, until: Instant, done: Done) {
        if let Work::Keep { lines } = &invocation.work {
            let batch = self.cluster.lock().queue_audit_records(self.member, lines);
            let status = await_audit_batch(self.cluster.clone(), self.member, batch);
            let result = ActionResult::new(invocation.node, Some(member));
            self.process.run(async move { done(ActionResult { status: Some(status.await), ..result }) });
            return;
        }
        let intercepted = self.cluster.lock().intercept(self.member, member.clone(), &invocation);
        if let Some(end) = intercepted {
            self.process.run(async move {
                sleep(end.takes).await;
                done(end.result);
            });
            return;
        }
        if !invocation.work.is_for_node() {
            // All actions here change machines, so each needs an audit record.
            let status = Some(i32::from(matches!(invocation.work, Work::Classify { .. })));
            return done(ActionResult {
                token: Some(invocation.token),
                status,
                ..ActionResult::new(invocation.node, Some(member))
            });
        }
        let (number, takes) = {
            let state = &mut *self.cluster.lock();
            let (time, hosts) = (state.time(), &state.hosts);
            let action = Action::new(self.member, &invocation, until);
            state.run.begin_action(time, action, &|at| hosts[at].clock.now(time).boot)
        };
        let killed = Arc::new(Notify::new());
        self.started.insert(id, (number, killed.clone()));
        let cluster = self.cluster.clone();
        self.process.run(async move {
            // The action has ended, whether or not it was killed.
            let _ = timeout(takes, killed.notified()).await;
            let status = {
                let state = &mut *cluster.lock();
                let (time, hosts) = (state.time(), &state.hosts);
                state.run.end_action(number, &|at| hosts[at].clock.now(time).boot)
            };
            done(ActionResult {
                token: Some(invocation.token),
                status,
                ..ActionResult::new(invocation.node, Some(member))
            });
        });
    }

    fn serve(&mut self, id: InvocationId, service: Service, _: MemberName, until: Instant, tell: TellService) {
        let (cluster, member) = (self.cluster.clone(), self.member);
        let number = {
            let state = &mut *cluster.lock();
            let (time, hosts) = (state.time(), &state.hosts);
            state.run.begin_service(time, (member, service, until), &|at| hosts[at].clock.now(time).boot)
        };
        self.served.insert(id, number);
        let is_gone = move || {
            let state = cluster.lock();
            let now = state.hosts[member].clock.now(state.time()).boot;
            state.services.get(&number).is_none_or(|served| served.is_gone(now))
        };
        self.process.run(async move {
            tell(ServiceNews::Started);
            while !is_gone() {
                sleep(SERVICE_POLL_INTERVAL).await;
            }
            tell(ServiceNews::Ended(Ok(())));
        });
    }

    fn extend(&self, id: InvocationId, until: Instant) {
        self.stop_at(until, |served, _| served == id);
        if let Some((number, _)) = self.started.get(&id)
            && let Some(action) = self.cluster.lock().actions.get_mut(number)
        {
            action.until = until;
        }
    }

    fn forget(&mut self, id: InvocationId) {
        self.started.remove(&id);
    }

    fn cease(&self, node: &NodeName) {
        self.kill(|action| action.node == *node);
        self.stop_at(Instant::ZERO, |_, served| served == node);
    }

    fn happened(&self, _: &LoggedEvent, _: Option<MemberName>, _: Option<Instant>) {}

    fn stop(&self) -> Pin<Box<dyn Future<Output = ()> + Send + '_>> {
        self.kill(|_| true);
        self.stop_at(Instant::ZERO, |_, _| true);
        Box::pin(std::future::ready(()))
    }
}
