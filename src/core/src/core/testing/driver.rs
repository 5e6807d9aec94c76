//! The test driver of a core: it takes the place of the daemon, and records the effects.

use std::collections::{BTreeSet, VecDeque};
use std::time::Duration;

use collective_api::{ActionResult, Response};
use collective_planner::planning::PlanTask;
use collective_protocols::invite::JoinAnswer;
use collective_protocols::record::Record;
use collective_types::identity::Fingerprint;
use collective_types::name::NodeName;
use collective_types::time::Now;

use crate::core::{Core, Input, Output};
use crate::event::{Effect, Event, InitialState, Invocation, InvocationId, Ticket, Work};
use crate::life_cycle::LifeCycle;

/// A member whose clock the test sets. By default, its disk and its planner answer at once.
pub struct Driver {
    /// The member.
    pub core: Core,
    /// The time of the next event.
    pub now: Now,
    /// Whether saves wait for [`Self::finish_save`].
    pub has_manual_disk: bool,
    /// The saves that are not finished yet.
    pub saves: VecDeque<(Ticket, Vec<Record>)>,
    /// The records of the finished saves.
    pub stored: Vec<Record>,
    /// Whether commands are left unplanned.
    pub is_planner_stalled: bool,
    /// The tasks of those commands.
    pub unplanned: Vec<PlanTask>,
    /// How many requests the test has sent.
    pub requests: u64,
    /// The responses to them.
    pub replies: Vec<Response>,
    /// The messages and the gossip for other members.
    pub sent: Vec<Effect>,
    /// The answers to joiners.
    pub join_answers: Vec<JoinAnswer>,
    /// The keys that the member has asked to switch to.
    pub switched_to: Vec<Fingerprint>,
    /// The actions that have started, and whose results the test has to supply.
    pub invocations: Vec<(InvocationId, Invocation)>,
    /// The nodes of these actions.
    pub ran: Vec<NodeName>,
    /// The IDs of these actions.
    pub jobs: Vec<InvocationId>,
    /// Whether the last of them may interrupt a firmware update.
    pub may_fence: bool,
    /// The invocations that were terminated early.
    pub ended: Vec<InvocationId>,
    /// The invocations that must not start any more.
    pub withdrawn: Vec<InvocationId>,
    /// How many services were started.
    pub services: usize,
    /// The invocation of the last one.
    pub last_service: InvocationId,
    /// Whether work that is not for a node ends at once. The next fields select the results.
    pub answers_internal_work: bool,
    /// The exit status of BMC pings.
    pub ping_status: i32,
    /// The nodes whose BMCs answer no ping, whatever that status is.
    pub silent_bmcs: BTreeSet<NodeName>,
    /// Whether audit records wait for [`Self::finish_audit_records`].
    pub has_manual_audit_log: bool,
    /// The invocations with the audit records that wait.
    pub audit_records: Vec<(InvocationId, NodeName)>,
    /// Additional classes of actions, such as [`Work::LIGHT`].
    pub class: Vec<String>,
    /// Whether actions are classified as changing machines.
    pub needs_audit_records: bool,
    /// The internal work that has ended in this way.
    pub duties: Vec<Work>,
}

impl Driver {
    /// Applies an input at the time of the last one, without ending the batch.
    pub fn apply(&mut self, input: Input) -> Output {
        self.core.apply(input, self.core.cx.now)
    }

    /// Starts a member.
    pub fn new(initial: InitialState, now: Now) -> Self {
        let (core, effects) = Core::start_with(initial, LifeCycle::default(), now);
        let mut driver = Self {
            core,
            now,
            has_manual_disk: false,
            saves: VecDeque::new(),
            stored: Vec::new(),
            is_planner_stalled: false,
            unplanned: Vec::new(),
            requests: 0,
            replies: Vec::new(),
            sent: Vec::new(),
            join_answers: Vec::new(),
            switched_to: Vec::new(),
            invocations: Vec::new(),
            ran: Vec::new(),
            jobs: Vec::new(),
            may_fence: false,
            ended: Vec::new(),
            withdrawn: Vec::new(),
            services: 0,
            last_service: InvocationId::default(),
            answers_internal_work: false,
            ping_status: 0,
            silent_bmcs: BTreeSet::new(),
            has_manual_audit_log: false,
            audit_records: Vec::new(),
            class: Vec::new(),
            needs_audit_records: false,
            duties: Vec::new(),
        };
        driver.perform(effects);
        driver
    }

    /// Passes an event to the core, and performs its effects.
    pub fn handle(&mut self, event: Event) {
        let effects = self.core.handle(event, self.now);
        self.perform(effects);
    }

    /// Advances the boot clock, and wakes the core.
    pub fn wake_after(&mut self, wait: Duration) {
        self.now.boot = self.now.boot + wait;
        self.handle(Event::Wake);
    }

    /// Performs these effects and all that follow from them.
    pub fn perform(&mut self, mut effects: Vec<Effect>) {
        let mut events = VecDeque::new();
        loop {
            for effect in effects {
                events.extend(self.perform_one(effect));
            }
            let Some(event) = events.pop_front() else { return };
            effects = self.core.handle(event, self.now);
        }
    }

    /// Finishes the oldest save, and returns whether there was one.
    pub fn finish_save(&mut self) -> bool {
        let Some((ticket, records)) = self.saves.pop_front() else { return false };
        let saved = self.complete_save(ticket, records);
        self.handle(saved);
        true
    }

    /// Finishes saves until none is left.
    pub fn finish_saves(&mut self) {
        while self.finish_save() {}
    }

    /// Ends the writing of all audit records that wait. The status is 0 if they are durable, and 1 if the disk is full.
    pub fn finish_audit_records(&mut self, status: i32) {
        for (id, member) in std::mem::take(&mut self.audit_records) {
            let result = ActionResult { status: Some(status), ..ActionResult::new(member, None) };
            self.handle(Event::JobDone { id, result });
        }
    }

    /// Performs an effect, and returns its result if that is available at once.
    fn perform_one(&mut self, effect: Effect) -> Option<Event> {
        match effect {
            Effect::Save { ticket, records } if self.has_manual_disk => self.saves.push_back((ticket, records)),
            Effect::Save { ticket, records } => return Some(self.complete_save(ticket, records)),
            Effect::Run { id, job, .. } if self.has_manual_audit_log && matches!(job.work, Work::Keep { .. }) => {
                self.audit_records.push((id, job.node));
            }
            Effect::Run { id, job, .. } if self.answers_internal_work && !job.work.is_for_node() => {
                return Some(Event::JobDone { id, result: self.run_internal_work(job) });
            }
            Effect::Run { id, job, .. } => {
                self.may_fence = job.may_fence;
                self.ran.push(job.node.clone());
                self.jobs.push(id);
                self.invocations.push((id, job));
            }
            Effect::Extend { id, until } if until <= self.now.boot => self.ended.push(id),
            Effect::Serve { id, .. } => {
                self.services += 1;
                self.last_service = id;
            }
            Effect::Withdraw { id } => self.withdrawn.push(id),
            Effect::Send { .. } | Effect::Publish(_) => self.sent.push(effect),
            Effect::Plan { job, .. } if self.is_planner_stalled => self.unplanned.push(job),
            Effect::Plan { id, job } => return job.run().map(|plan| Event::Planned { id, plan }),
            Effect::EncodeSnapshot(draft) => return Some(Event::SnapshotEncoded(Box::new(draft.encode()))),
            Effect::SwitchIdentity { fingerprint } => self.switched_to.push(fingerprint),
            Effect::AnswerJoin { answer, .. } => self.join_answers.push(*answer),
            Effect::Reply { response, .. } => self.replies.push(response),
            _ => {}
        }
        None
    }

    fn complete_save(&mut self, ticket: Ticket, records: Vec<Record>) -> Event {
        self.stored.extend(records);
        Event::Saved { tickets: vec![ticket] }
    }

    fn run_internal_work(&mut self, invocation: Invocation) -> ActionResult {
        let status = match invocation.work {
            Work::Classify { .. } => i32::from(self.needs_audit_records),
            Work::PingBmc { .. } if self.silent_bmcs.contains(&invocation.node) => 69,
            Work::PingBmc { .. } => self.ping_status,
            _ => 0,
        };
        self.duties.push(invocation.work);
        ActionResult { status: Some(status), output: self.class.clone(), ..ActionResult::new(invocation.node, None) }
    }
}
