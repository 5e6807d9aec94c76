//! Simulates the actions and services that the cores request.

use collective_api::{ActionResult, ErrorCode, Refusal};
use collective_core::event::{Event, Invocation, InvocationId, Service, ServiceNews, Work};
use collective_types::name::NodeName;
use collective_types::time::Instant;
use std::collections::BTreeMap;

use super::World;
use crate::fault::MS;
use crate::machine::Command;
use crate::member::name;
use crate::runner::View;
use crate::runner::actions::Action;
use crate::runner::audit_log::{Append, AuditBatch};
use crate::runner::services::Served;
use crate::trace::{Seen, seconds};

/// How long a service takes to start, and how often to check whether it has stopped.
const SERVICE_POLL_INTERVAL: u64 = 20 * MS;

impl World {
    /// Performs any invocation for a core.
    pub(super) fn invoke(&mut self, at: usize, id: InvocationId, invocation: Invocation, until: Instant) {
        if let Work::Keep { lines } = &invocation.work {
            let batch = self.run.queue_audit_records(at, lines);
            let result = ActionResult::new(invocation.node, Some(self.hosts[at].name.clone()));
            return self.await_audit_batch(at, id, batch, result);
        }
        match self.run.intercept(at, self.hosts[at].name.clone(), &invocation) {
            Some(end) => self.handle_later(end.takes.as_nanos() as u64, at, Event::JobDone { id, result: end.result }),
            None if invocation.work.is_for_node() => self.queue_or_run(at, id, invocation, until),
            None => self.do_duty(at, id, invocation),
        }
    }

    /// Notifies a core once its disk has stored or refused a batch of audit records.
    fn await_audit_batch(&mut self, at: usize, id: InvocationId, batch: AuditBatch, result: ActionResult) {
        match self.run.poll_audit_batch(self.time, at, batch) {
            Append::PendingUntil(end) => {
                self.then_in_same_life(end - self.time, at, move |world| {
                    world.await_audit_batch(at, id, batch, result);
                });
            }
            Append::Ended(status) => {
                let result = ActionResult { status: Some(status), ..result };
                self.handle_later(0, at, Event::JobDone { id, result });
            }
        }
    }

    /// Starts an action for a core.
    pub(super) fn run_invocation(&mut self, at: usize, id: InvocationId, invocation: Invocation, until: Instant) {
        let (time, hosts) = (self.time, &self.hosts);
        self.run.check_action_data(time, at, &invocation);
        let command = Command::of(&invocation.work);
        let (action, node) = (Action::new(at, &invocation, until), invocation.node);
        let (number, takes) = self.run.begin_action(time, action, &|at| hosts[at].now(time).boot);
        let (end, life) = (self.hosts[at].clock.when(until), self.hosts[at].life);
        self.note(Some(at), || Seen::Action { node: node.to_string(), id: id.0, until: seconds(end), token: None });
        if let Some((command, reply)) = command.zip(self.actions[&number].reply.clone()) {
            self.tell(|| format!("{} runs {command:?} on {node}: {reply:?}", name(at)));
        }
        self.invocations.insert((at, id), number);
        self.then(takes.as_nanos() as u64, move |world| world.end_invocation(at, life, id));
    }

    /// Starts a service for a core.
    pub(super) fn serve(&mut self, at: usize, id: InvocationId, service: Service, until: Instant) {
        let (time, hosts) = (self.time, &self.hosts);
        let number = self.run.begin_service(time, (at, service, until), &|at| hosts[at].now(time).boot);
        self.invocations.insert((at, id), number);
        let life = self.hosts[at].life;
        self.then(SERVICE_POLL_INTERVAL, move |world| world.poll_service((at, life), id, ServiceNews::Started));
    }

    /// Notifies a core that its service has started, and then polls until the service stops.
    fn poll_service(&mut self, (at, life): (usize, u64), id: InvocationId, news: ServiceNews) {
        let Some(number) = self.invocations.get(&(at, id)).copied() else { return };
        if self.hosts[at].life != life || !self.hosts[at].is_up() {
            return;
        }
        let now = self.hosts[at].now(self.time).boot;
        if news == ServiceNews::Started {
            self.handle(at, Event::Service { id, news });
        } else if self.run.services.get(&number).is_none_or(|served| served.is_gone(now)) {
            self.invocations.remove(&(at, id));
            self.run.services.remove(&number);
            self.count("service stopped");
            return self.handle(at, Event::Service { id, news });
        }
        self.then(SERVICE_POLL_INTERVAL, move |world| world.poll_service((at, life), id, ServiceNews::Ended(Ok(()))));
    }

    /// Begins to stop the services of a member, for one node or for all.
    pub(super) fn stop_services(&mut self, at: usize, node: Option<&NodeName>) {
        let now = self.hosts[at].now(self.time).boot;
        let is_meant = |served: &&mut Served| served.member == at && node.is_none_or(|node| served.node == *node);
        let lease_ms = self.run.lease_ms(at);
        self.run.services.values_mut().filter(is_meant).for_each(|served| served.stop_at(now, now, lease_ms));
    }

    /// Does what concerns the member itself. An action needs an audit record unless machines know it as read-only.
    fn do_duty(&mut self, at: usize, id: InvocationId, invocation: Invocation) {
        let is_read_only = Command::of(&invocation.work).is_some_and(Command::is_read_only);
        let status = Some(i32::from(matches!(invocation.work, Work::Classify { .. }) && !is_read_only));
        let manager = Some(self.hosts[at].name.clone());
        let result = ActionResult { status, ..ActionResult::new(invocation.node, manager) };
        self.handle_later(MS, at, Event::JobDone { id, result });
    }

    /// Changes the deadline of an action, because the core renewed or gave up its lease.
    pub(super) fn extend_invocation(&mut self, at: usize, id: InvocationId, until: Instant) {
        if self.extend_queued(at, id, until) {
            return;
        }
        let lease_ms = self.run.lease_ms(at);
        if let Some(served) = self.invocations.get(&(at, id)).and_then(|number| self.run.services.get_mut(number)) {
            return served.stop_at(until, self.hosts[at].now(self.time).boot, lease_ms);
        }
        let action = self.invocations.get(&(at, id)).and_then(|number| self.run.actions.get_mut(number));
        action.into_iter().for_each(|action| action.until = until);
        let end = self.hosts[at].clock.when(until).max(self.time);
        self.note(Some(at), || Seen::ActionUntil { id: id.0, until: seconds(end) });
    }

    /// Ends an action, either because it completed or because it was killed.
    fn end_invocation(&mut self, at: usize, life: u64, id: InvocationId) {
        if self.hosts[at].life != life || !self.hosts[at].is_up() {
            // The process that started this action has ended, so nobody receives the result. The watchdog kills the
            // action in time.
            return;
        }
        let Some(number) = self.invocations.remove(&(at, id)) else { return };
        let Some(action) = self.actions.get(&number) else { return };
        let mut result = ActionResult::new(action.node.clone(), Some(self.hosts[at].name.clone()));
        result.token.clone_from(&action.token);
        let output = action.reply.as_ref().map(|reply| reply.output.clone());
        let (time, hosts) = (self.time, &self.hosts);
        result.status = self.run.end_action(number, &|at| hosts[at].now(time).boot);
        self.note(Some(at), || Seen::ActionUntil { id: id.0, until: seconds(time) });
        if result.status.is_some() {
            result.output.extend(output);
        } else if result.token.is_some() {
            result.error = Some(Refusal::new(ErrorCode::Indeterminate, "the action was cancelled", ""));
        }
        self.handle(at, Event::JobDone { id, result });
    }

    /// Kills all actions for a node that a core no longer acts for, and stops its services.
    pub(super) fn cease(&mut self, at: usize, node: &NodeName) {
        self.stop_services(at, Some(node));
        self.withdraw_all_for(at, node);
        let life = self.hosts[at].life;
        let is_for = |number: &u64| self.actions.get(number).is_some_and(|action| action.node == *node);
        let theirs = self.invocations.iter().filter(|((host, _), number)| *host == at && is_for(number));
        for id in theirs.map(|((_, id), _)| *id).collect::<Vec<_>>() {
            self.extend_invocation(at, id, Instant::from_nanos(0));
            self.then(MS, move |world| world.end_invocation(at, life, id));
        }
    }

    /// Keeps the actions of renamed nodes running under their new names, and stops their services.
    pub(super) fn rename(&mut self, at: usize, names: &BTreeMap<NodeName, NodeName>) {
        names.keys().for_each(|old| self.stop_services(at, Some(old)));
        for action in self.run.actions.values_mut().filter(|action| action.member == at) {
            action.node = names.get(&action.node).unwrap_or(&action.node).clone();
        }
    }
}
