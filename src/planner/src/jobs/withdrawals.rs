//! The newest order wins: a power-off, a deployment or its cancellation withdraws a node from older jobs.
//!
//! Only its driver writes the progress of a job, and a paused job has none. So the order leaves a mark on the node,
//! which the driver reads before each step. The mark has the words `ID ID=CAUSE` for each job.

use std::collections::{BTreeMap, BTreeSet};

use collective_api::JobSpec;
use collective_api::operation::{Operation, PowerCommand};
use collective_db::{Entity, Put, Values};
use collective_types::name::NodeName;
use collective_types::safeguards::POWER_OFF_WINS;

use crate::jobs::record::{CANCELLED_JOBS, Definition, JobName, Progress, StoredJob};
use crate::jobs::steps::Step;

/// The word in a mark that says that the node was powered on again. Older releases take it for the ID of a job that has
/// ended, so their next power-off removes it, too.
const POWERED_ON: &str = "powered-on";

/// The order that has withdrawn a node. Of two for the same job, the greater one counts.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Withdrawal {
    /// Retrying the node reverts this withdrawal.
    PowerOff,
    Deployment,
    /// It is stored like any other deployment, but spares firmware jobs.
    DisklessDeployment,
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
    /// Returns the withdrawal that a job causes.
    pub(crate) fn caused_by(spec: &JobSpec) -> Option<Self> {
        match Operation::from_job(spec) {
            Operation::Power(PowerCommand::Off | PowerCommand::Shutdown) => Some(Self::PowerOff),
            Operation::Deploy(_) => Some(Self::by_deployment(spec.deploy.as_ref()?.persistent)),
            _ => None,
        }
    }

    pub(crate) const fn by_deployment(is_diskless: bool) -> Self {
        if is_diskless { Self::DisklessDeployment } else { Self::Deployment }
    }

    const fn word(self) -> &'static str {
        match self {
            Self::PowerOff => "off",
            Self::Deployment | Self::DisklessDeployment => "deployed",
            Self::Cancellation => "cancelled",
        }
    }

    /// Returns why the job skips the node.
    pub const fn reason(self) -> &'static str {
        match self {
            Self::PowerOff => "a later order has powered the node off",
            Self::Deployment | Self::DisklessDeployment => "the node has a later deployment",
            Self::Cancellation => "the deployment was cancelled",
        }
    }

    /// Returns whether a job would undo this order.
    pub(crate) fn overrules(self, job: &Definition) -> bool {
        let powers_on = job.steps().iter().any(Step::may_power_on);
        match self {
            Self::PowerOff => POWER_OFF_WINS.forbids(powers_on),
            // Its reboot loads whatever is assigned by then, and erases nothing.
            Self::DisklessDeployment if job.spec.is_firmware_update() => false,
            Self::Deployment | Self::DisklessDeployment => {
                powers_on || job.layout.assigns_overlays || Self::caused_by(&job.spec).is_some()
            }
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
                if !marks.jobs.iter().any(|(job, _)| *job == id) {
                    lost.push(node.clone());
                }
                marks.jobs.insert((id.clone(), self));
            }
            if !lost.is_empty() {
                withdrawn.jobs.push((id, lost));
            }
        }
        for (node, mut marks) in changed {
            marks.jobs.retain(|(job, _)| open.contains(job));
            marks.is_powered_on &= self != Self::PowerOff;
            withdrawn.puts.push(marks.put(node));
        }
        withdrawn
    }
}

/// The withdrawals of one node.
#[derive(Debug, Default)]
pub struct Marks {
    /// Each with the ID of its job.
    jobs: BTreeSet<(String, Withdrawal)>,
    /// Whether the node was powered on, or has booted, since its last power-off.
    pub(crate) is_powered_on: bool,
}

impl Marks {
    /// Reads the marks of a node. Its manager writes them without a lock, so all concurrent versions count.
    pub fn of(values: &Values, node: &NodeName) -> Self {
        let texts = values.all(&Entity::Node(node.clone()), CANCELLED_JOBS);
        let mut marks = Self { is_powered_on: !texts.is_empty(), ..Self::default() };
        for text in texts {
            marks.is_powered_on &= text.split(' ').any(|word| word == POWERED_ON);
            let mut words = text.split(' ').filter(|word| !word.starts_with(POWERED_ON)).peekable();
            while let Some(job) = words.next() {
                let word = words.next_if(|word| word.contains('=')).and_then(|word| word.split('=').nth(1));
                let cause =
                    [Withdrawal::PowerOff, Withdrawal::Deployment].into_iter().find(|it| Some(it.word()) == word);
                marks.jobs.insert((job.to_owned(), cause.unwrap_or(Withdrawal::Cancellation)));
            }
        }
        marks
    }

    /// Returns the orders that have withdrawn the node from a job.
    pub fn for_job<'a>(&'a self, job: &'a JobName) -> impl Iterator<Item = Withdrawal> + 'a {
        self.jobs.iter().filter(|(id, _)| id == job.id()).map(|(_, cause)| *cause)
    }

    /// Returns the put that gives a node which was powered off back to a job.
    pub(crate) fn put_reinstated(mut self, job: &JobName, node: &NodeName) -> Option<Put> {
        self.jobs.remove(&(job.id().to_owned(), Withdrawal::PowerOff)).then(|| self.put(node))
    }

    /// Returns the put that records the start of a node, if a power-off has withdrawn it from a job.
    pub(crate) fn put_powered_on(values: &Values, node: &NodeName) -> Option<Put> {
        let marks = Self::of(values, node);
        (marks.has_power_off() && !marks.is_powered_on).then(|| Self { is_powered_on: true, ..marks }.put(node))
    }

    fn has_power_off(&self) -> bool {
        self.jobs.iter().any(|(_, cause)| *cause == Withdrawal::PowerOff)
    }

    fn put(&self, node: &NodeName) -> Put {
        let mut words: Vec<_> = self.jobs.iter().map(|(job, cause)| format!("{job} {job}={}", cause.word())).collect();
        if self.is_powered_on && self.has_power_off() {
            words.push(POWERED_ON.to_owned());
        }
        let value = (!words.is_empty()).then(|| words.join(" "));
        Put { entity: Entity::Node(node.clone()), attribute: CANCELLED_JOBS.into(), value }
    }
}
