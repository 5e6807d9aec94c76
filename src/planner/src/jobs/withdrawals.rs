//! The newest order wins: a power-off, a deployment or its cancellation withdraws a node from older jobs.
//!
//! Only its driver writes the progress of a job, and a paused job has none. So the order leaves a mark on the node,
//! which the driver reads before each step. The mark has the words `ID ID=CAUSE` for each job; release 0.6 reads the
//! first.

use std::collections::BTreeMap;

use collective_api::operation::{Operation, PowerCommand};
use collective_db::{Entity, Put, Values};
use collective_types::name::NodeName;
use collective_types::safeguards::POWER_OFF_WINS;

use crate::jobs::record::{CANCELLED_JOBS, Definition, JobName, Progress, StoredJob};
use crate::jobs::steps::Step;

/// The order that has withdrawn a node. Of two for the same job, the greater one counts.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Withdrawal {
    /// Retrying the node reverts this withdrawal.
    PowerOff,
    Deployment,
    Cancellation,
}

/// The effect of an order on older jobs.
#[derive(Debug, Default)]
pub struct Withdrawn {
    pub puts: Vec<Put>,
    /// The ID of each job that loses nodes, with those nodes.
    pub jobs: Vec<(String, Vec<NodeName>)>,
}

impl Withdrawal {
    /// Returns the withdrawal that an operation causes.
    pub(crate) const fn caused_by(operation: Operation) -> Option<Self> {
        match operation {
            Operation::Power(PowerCommand::Off | PowerCommand::Shutdown) => Some(Self::PowerOff),
            Operation::Deploy(_) => Some(Self::Deployment),
            _ => None,
        }
    }

    const fn word(self) -> &'static str {
        match self {
            Self::PowerOff => "off",
            Self::Deployment => "deployed",
            Self::Cancellation => "cancelled",
        }
    }

    /// Returns why the job skips the node.
    pub const fn reason(self) -> &'static str {
        match self {
            Self::PowerOff => "a later order has powered the node off",
            Self::Deployment => "the node has a later deployment",
            Self::Cancellation => "the deployment was cancelled",
        }
    }

    /// Returns whether a job would undo this order.
    pub(crate) fn overrules(self, job: &Definition) -> bool {
        let powers_on = job.steps().iter().any(Step::may_power_on);
        match self {
            Self::PowerOff => POWER_OFF_WINS.forbids(powers_on),
            Self::Deployment => powers_on || job.layout.assigns_overlays || Self::caused_by(job.operation()).is_some(),
            Self::Cancellation => job.spec.deploy.is_some(),
        }
    }

    /// Withdraws nodes from the jobs that could still change them, also on a retry.
    pub fn apply(self, values: &Values, generation: u64, nodes: &[NodeName]) -> Withdrawn {
        let by_id: BTreeMap<_, _> = nodes.iter().map(|node| (values.node_id(node), node)).collect();
        let mut withdrawn = Withdrawn::default();
        let mut open = Vec::new();
        let mut changed: BTreeMap<&NodeName, Marks> = BTreeMap::new();
        for name in JobName::all(values) {
            if name.status(values).is_some_and(|status| !status.may_go_on()) {
                continue;
            }
            open.push(name.id().to_owned());
            let job = StoredJob::read(values, name, generation).filter(|job| job.status.may_go_on());
            let Some(job) = job.filter(|job| self.overrules(&job.definition)) else { continue };
            let id = job.name.id().to_owned();
            let mut lost = Vec::new();
            for (target, _) in job.nodes(values).filter(|(_, progress)| *progress != Progress::Done) {
                let Some(&node) = by_id.get(&target) else { continue };
                // A mark that is there already is written again, because it may not have reached a majority.
                let marks = changed.entry(node).or_insert_with(|| Marks::of(values, node));
                if !marks.0.iter().any(|(job, _)| *job == id) {
                    lost.push(node.clone());
                }
                marks.0.insert((id.clone(), self));
            }
            if !lost.is_empty() {
                withdrawn.jobs.push((id, lost));
            }
        }
        for (node, mut marks) in changed {
            marks.0.retain(|(job, _)| open.contains(job));
            withdrawn.puts.push(marks.put(node));
        }
        withdrawn
    }
}

/// The withdrawals of one node, each with the ID of its job.
#[derive(Debug, Default)]
pub struct Marks(std::collections::BTreeSet<(String, Withdrawal)>);

impl Marks {
    /// Reads the marks of a node. Its manager writes them without a lock, so all concurrent versions count.
    pub fn of(values: &Values, node: &NodeName) -> Self {
        let mut marks = Self::default();
        for text in values.all(&Entity::Node(node.clone()), CANCELLED_JOBS) {
            let mut words = text.split(' ').peekable();
            while let Some(job) = words.next() {
                let word = words.next_if(|word| word.contains('=')).and_then(|word| word.split('=').nth(1));
                let cause =
                    [Withdrawal::PowerOff, Withdrawal::Deployment].into_iter().find(|it| Some(it.word()) == word);
                marks.0.insert((job.to_owned(), cause.unwrap_or(Withdrawal::Cancellation)));
            }
        }
        marks
    }

    /// Returns the orders that have withdrawn the node from a job.
    pub fn for_job<'a>(&'a self, job: &'a JobName) -> impl Iterator<Item = Withdrawal> + 'a {
        self.0.iter().filter(|(id, _)| id == job.id()).map(|(_, cause)| *cause)
    }

    /// Returns the put that gives a node which was powered off back to a job.
    pub(crate) fn put_reinstated(mut self, job: &JobName, node: &NodeName) -> Put {
        self.0.remove(&(job.id().to_owned(), Withdrawal::PowerOff));
        self.put(node)
    }

    fn put(&self, node: &NodeName) -> Put {
        let words: Vec<_> = self.0.iter().map(|(job, cause)| format!("{job} {job}={}", cause.word())).collect();
        let value = (!words.is_empty()).then(|| words.join(" "));
        Put { entity: Entity::Node(node.clone()), attribute: CANCELLED_JOBS.into(), value }
    }
}
