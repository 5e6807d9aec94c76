//! Tracks the simulated actions that may still be running on nodes, and checks them against reservations (I10).
//!
//! They outlive the process that started them. A watchdog kills each when its lease expires, on the clock of its host.

use std::time::Duration;

use collective_core::event::{Invocation, Work};
use collective_types::name::NodeName;
use collective_types::time::Instant;

use super::jobs::JobStep;
use super::run::Run;
use crate::check::{Rule, token_of};
use crate::fault::MS;
use crate::history::{ActionStart, SERIAL, VALUE};
use crate::machine::{Command, Reply};
use crate::member::name;
use crate::mix::Purpose;
use crate::workload::ANYWAY;

/// An action.
#[derive(Debug)]
pub(crate) struct Action {
    pub(crate) member: usize,
    pub(crate) node: NodeName,
    /// The serial number, if a round has defined the node.
    serial: Option<String>,
    /// The end of the lease, on the machine's clock.
    pub(crate) until: Instant,
    /// Whether it was requested with `--anyway`.
    insists: bool,
    /// Whether it is a `power off --anyway`, whose arguments cannot show the override.
    is_fencing: bool,
    /// Set if it is a step of a stored job.
    pub(super) step: Option<JobStep>,
    /// The command that it sends to a simulated machine, and the machine's reply.
    command: Option<Command>,
    pub(crate) reply: Option<Reply>,
    /// The fencing token, if a job needs it to tell that the result comes from the daemon that ran the action.
    pub(crate) token: Option<String>,
}

impl Action {
    pub(crate) fn new(member: usize, invocation: &Invocation, until: Instant) -> Self {
        let insists =
            matches!(&invocation.work, Work::Run { arguments, .. } if arguments.iter().any(|word| word == ANYWAY));
        let serial = invocation.attributes.get(SERIAL).cloned();
        let step = JobStep::of(&invocation.work);
        let command = Command::of(&invocation.work);
        let token = (step.is_some() || command.is_some()).then(|| invocation.token.clone());
        let is_fencing = command == Some(Command::Off) && invocation.may_fence;
        Self {
            member,
            node: invocation.node.clone(),
            serial,
            until,
            insists,
            is_fencing,
            step,
            command,
            reply: None,
            token,
        }
    }

    fn is_read_only(&self) -> bool {
        self.command.is_some_and(Command::is_read_only)
    }
}

/// A reservation, in true nanoseconds.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Reserved {
    pub(crate) acknowledged: u64,
    /// When it ends at the earliest, if the clocks of the members agree.
    pub(crate) until: u64,
}

impl Run {
    /// I10, I14: checks an action that starts now against what was acknowledged before its request. Its arguments are
    /// the time of the request and, in a round, the name that the request used and its own arguments.
    pub(crate) fn check_action_data(&mut self, time: u64, member: usize, invocation: &Invocation) {
        let Invocation { node, work: Work::Run { arguments, .. }, token, attributes, .. } = invocation else { return };
        let Some(requested) = arguments.first().and_then(|time| time.parse().ok()) else { return };
        if let Some(target) = arguments.get(1) {
            if let Some(token) = token_of(token) {
                self.checker.token(time, node.as_str(), member, token);
            }
            if let Some(serial) = attributes.get(SERIAL) {
                let value = attributes.get(VALUE).map(String::as_str);
                let option = arguments.get(2).map(String::as_str);
                let action = ActionStart { member, requested, started: time, target, option, serial, value };
                self.histories.action_started(action);
            }
        } else if self.reserved.get(node).is_some_and(|it| it.acknowledged < requested && time < it.until) {
            self.checker.violate(time, Rule::Reserved, format!("{} changes {node}, which is reserved", name(member)));
        }
    }

    /// Starts an action. Returns its number, and how long it takes if it is not killed. `now` reads the clock of each
    /// member.
    pub(crate) fn begin_action(
        &mut self,
        time: u64,
        mut action: Action,
        now: &dyn Fn(usize) -> Instant,
    ) -> (u64, Duration) {
        self.count("action");
        // I1: an action of another member for this node may still run until its lease ends.
        let is_same_machine = |other: &Action| match &action.serial {
            Some(_) => other.serial == action.serial,
            None => other.node == action.node && other.serial.is_none(),
        };
        let others = self.actions.values().filter(|other| is_same_machine(other) && now(other.member) < other.until);
        let (own, others): (Vec<_>, Vec<_>) = others.partition(|other| other.member == action.member);
        let mut acting: Vec<_> = others.iter().map(|other| other.member).collect();
        // An override that the member reports is accepted only while a user has actually requested one.
        let is_override = action.insists || (action.is_fencing && self.is_being_fenced(&action.node));
        if own.iter().any(|other| !other.is_read_only()) && !action.is_read_only() && !is_override {
            let what = format!("{} runs two actions on {} at once", name(action.member), action.node);
            self.checker.violate(time, Rule::Reserved, what);
        }
        acting.push(action.member);
        self.checker.acting(time, action.node.as_str(), &acting);
        if let Some(step) = &action.step {
            let running = self.running_beside(&action.node, step, |other| now(other.member) < other.until);
            self.on_step_started(time, &action.node, step, running);
        }
        self.begun_actions += 1;
        let number = self.begun_actions;
        action.reply = action.command.and_then(|command| self.execute_on_machine(time, &action.node, command));
        let takes = match &action.reply {
            Some(reply) => reply.takes,
            None => Duration::from_nanos(self.mix.range(Purpose::Job, 1 << 40 | number, 20, 3_000) * MS),
        };
        self.actions.insert(number, action);
        (number, takes)
    }

    /// Ends an action. Returns its exit code, or `None` if it was killed before.
    pub(crate) fn end_action(&mut self, number: u64, now: &dyn Fn(usize) -> Instant) -> Option<i32> {
        let Some(action) = self.actions.remove(&number).filter(|action| now(action.member) < action.until) else {
            self.count("action killed");
            return None;
        };
        self.count("action done");
        Some(match action.step {
            Some(step) => self.on_step_ended(&action.node, &step),
            None => action.reply.map_or(0, |reply| reply.status),
        })
    }
}
