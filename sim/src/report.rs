//! The report of a run: the outages, the verdict, the timeline and the steps. Text, JSON and HTML show the same.

mod notices;
mod summary;
#[cfg(test)]
mod tests;
pub(crate) mod text;
mod timeline;
mod verdict;

use std::collections::{BTreeMap, BTreeSet};
use std::fmt::Display;

use collective_api::text::fold_for_people;
use collective_types::count::count;
use collective_types::name::NodeName;
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

pub(crate) use self::verdict::{dependence_on, safety, verdict};
use crate::fault::{Kind, MS, SECOND};
use crate::member::name;
use crate::notation::units::in_seconds;
use crate::run::Report;
use crate::runner::admin::Repair;
use crate::runner::probes::{Cause, Probe};
use crate::runner::run::Run;
use crate::scenario::Scenario;

/// The longest list of nodes in a sentence or a table, in characters, unless it has only `FEW_PARTS`.
const LIST_WIDTH: usize = 40;
const FEW_PARTS: usize = 4;
/// The longest list of members. Which members are affected is what tells one outage from another.
const MEMBERS_WIDTH: usize = 200;

/// One statement at the top of a report.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub(crate) struct Finding {
    pub(crate) label: Label,
    pub(crate) text: String,
}

/// The kind of a finding.
#[derive(
    Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize, JsonSchema, derive_more::Display,
)]
#[serde(rename_all = "lowercase")]
#[display(rename_all = "UPPERCASE")]
pub(crate) enum Label {
    /// Writes stayed possible, or no node waited longer than a failover.
    Ok,
    /// Nobody could write, or nodes waited longer than a failover.
    Outage,
    /// The safety guarantees held.
    Safe,
    /// Acknowledged writes were lost, in a way that the guarantees do not cover.
    Lost,
    /// A guarantee was violated.
    Broken,
    /// An expectation of the scenario was not met.
    Failed,
    /// A limit of the verdict.
    Note,
}

impl Finding {
    pub(crate) fn new(label: Label, text: impl Into<String>) -> Self {
        Self { label, text: text.into() }
    }
}

/// What users could do during a run, sampled once per second.
#[derive(Clone, Debug, Serialize, Deserialize, JsonSchema)]
pub(crate) struct Availability {
    /// One finding about writes, and one about the managers of nodes.
    pub(crate) summary: Vec<Finding>,
    /// Each period in which members could not write or nodes had no manager.
    pub(crate) notices: Vec<notices::Notice>,
    pub(crate) timeline: Vec<timeline::Row>,
    /// For each member, the periods in which it could not write: the first second, and the one after the last.
    pub(crate) cannot_write: BTreeMap<String, Vec<[usize; 2]>>,
    /// The longest period in which no member could write.
    pub(crate) longest_write_outage: Outage,
    /// The longest period in which one node was unavailable, including failovers.
    pub(crate) longest_node_outage: Outage,
    /// For each node, the periods in which it had no manager.
    #[serde(skip)]
    pub(crate) unmanaged: BTreeMap<NodeName, Vec<[usize; 2]>>,
    /// For each node, the periods in which it had a manager but could not be controlled.
    #[serde(skip)]
    pub(crate) uncontrollable: BTreeMap<NodeName, Vec<[usize; 2]>>,
    /// The nodes that were left out of a sample, by the simulated node that stands for them.
    #[serde(skip)]
    pub(crate) represented: BTreeMap<NodeName, Vec<NodeName>>,
}

/// The length of an outage. One that does not end is longer than any other.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize, JsonSchema)]
pub(crate) struct Outage {
    /// Whether it lasted until the end of the run.
    pub(crate) is_endless: bool,
    /// For how long it was observed; 0 if there was no outage.
    pub(crate) seconds: usize,
}

impl Display for Outage {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        if self.is_endless { f.write_str("until the end of the run") } else { write!(f, "{} s", self.seconds) }
    }
}

impl Availability {
    /// Evaluates the probes of a run, if it has any.
    pub(crate) fn of(scenario: &Scenario, probes: &[Probe], repairs: &[Repair]) -> Option<Self> {
        let is_decided = |probe: &&Probe| probe.writes.contains(&Some(true)) || probe.members_with(None).is_empty();
        let probes = &probes[..probes.iter().take_while(is_decided).count()];
        if probes.is_empty() {
            return None;
        }

        let samples = Samples { scenario, probes, represented: scenario.inventory().represented };
        let periods = |member| samples.write_gaps(member).iter().map(|gap| [gap.from, gap.to]).collect();
        let node_gaps = samples.nodes().into_iter().flat_map(|node| samples.manager_gaps(node));
        Some(Self {
            summary: vec![summary::of_writes(&samples), summary::of_nodes(&samples)],
            notices: notices::of(&samples),
            timeline: timeline::of(&samples, repairs),
            cannot_write: (0..scenario.machines()).map(|member| (name(member), periods(member))).collect(),
            longest_write_outage: samples.longest(samples.total_gaps()),
            longest_node_outage: samples.longest(node_gaps),
            unmanaged: samples.periods_by_node(|cause| !cause.has_manager()),
            uncontrollable: samples.periods_by_node(Cause::has_manager),
            represented: samples.represented,
        })
    }
}

/// The probes of a run, one for each second.
struct Samples<'a> {
    scenario: &'a Scenario,
    probes: &'a [Probe],
    represented: BTreeMap<NodeName, Vec<NodeName>>,
}

/// The seconds from `from` to before `to`, in which something was unavailable.
#[derive(Clone, Copy, Debug)]
struct Gap {
    from: usize,
    to: usize,
    /// The main cause.
    cause: Cause,
    /// Whether a node only waited for a new claim, and no longer than usual.
    is_failover: bool,
}

impl Gap {
    const fn seconds(&self) -> usize {
        self.to - self.from
    }
}

impl<'a> Samples<'a> {
    fn lease_s(&self) -> usize {
        self.scenario.longest_lease_ms().div_ceil(1_000) as usize
    }

    /// Returns the longest normal failover. Most take one or two leases.
    fn failover_s(&self) -> usize {
        3 * self.lease_s() + 1
    }

    /// Ranks a series of equal causes by how well it explains an outage.
    fn weight(&self, same: &[Option<Cause>]) -> u8 {
        match same[0] {
            // A manager that has lost its majority keeps its lease for a moment.
            Some(Cause::ActionsFail) if same.len() <= self.lease_s() + 1 => 0,
            // The recovery from an outage is not its cause.
            Some(Cause::Failover | Cause::Recovering) => 1,
            _ => 2,
        }
    }

    /// Returns the periods in which there is a cause.
    fn gaps(&self, cause: impl Fn(&Probe) -> Option<Cause>) -> Vec<Gap> {
        let causes: Vec<_> = self.probes.iter().map(cause).collect();
        let mut gaps = Vec::new();
        let mut from = 0;
        for period in causes.chunk_by(|one, next| one.is_some() == next.is_some()) {
            let to = from + period.len();
            // Of equally long causes, the first led to the others.
            let longest = period.chunk_by(PartialEq::eq).rev().max_by_key(|same| (self.weight(same), same.len()));
            gaps.extend(longest.and_then(|same| same[0]).map(|cause| Gap { from, to, cause, is_failover: false }));
            from = to;
        }
        gaps
    }

    /// Returns the periods in which no member could write.
    fn total_gaps(&self) -> Vec<Gap> {
        self.gaps(total_outage)
    }

    fn write_gaps(&self, member: usize) -> Vec<Gap> {
        self.gaps(|probe| (probe.writes[member] == Some(false)).then_some(probe.members[member].obstacle))
    }

    fn manager_gaps(&self, node: &NodeName) -> Vec<Gap> {
        let manager = |second: usize| self.probes.get(second)?.nodes.get(node)?.ok();
        let mut gaps = self.gaps(|probe| probe.nodes.get(node)?.err());
        for gap in &mut gaps {
            let before = self.probes[gap.from.saturating_sub(1)].manager_of(node);
            let has_moved = manager(gap.to).is_some() && manager(gap.to) != before;
            // R7: after a change of the voters, a manager with quorum may have to claim its nodes again.
            let is_reclaimed = manager(gap.to).is_some() && matches!(gap.cause, Cause::Failover | Cause::ActionsFail);
            gap.is_failover = (has_moved || is_reclaimed) && gap.seconds() <= self.failover_s();
            if gap.is_failover && has_moved && gap.cause == Cause::ActionsFail {
                gap.cause = Cause::Failover;
            }
        }
        gaps
    }

    /// Returns for each node the periods in which it was unavailable for one of the wanted causes.
    fn periods_by_node(&self, is_wanted: fn(Cause) -> bool) -> BTreeMap<NodeName, Vec<[usize; 2]>> {
        let periods = |node| {
            let gaps = self.gaps(|probe| probe.nodes.get(node)?.err().filter(|cause| is_wanted(*cause)));
            gaps.iter().map(|gap| [gap.from, gap.to]).collect()
        };
        self.nodes().into_iter().map(|node| (node.clone(), periods(node))).collect()
    }

    fn longest(&self, gaps: impl IntoIterator<Item = Gap>) -> Outage {
        let outage = |gap: Gap| Outage { is_endless: gap.to == self.probes.len(), seconds: gap.seconds() };
        gaps.into_iter().map(outage).max().unwrap_or_default()
    }

    /// Returns whether a gap is hardly more than a period in which no member could write.
    fn is_part_of(&self, gap: &Gap, total: &Gap) -> bool {
        let overlaps = gap.from <= total.to && gap.to > total.from;
        let begins_with_it = (total.from.saturating_sub(1)..=total.from + self.failover_s()).contains(&gap.from);
        overlaps && begins_with_it && gap.to.abs_diff(total.to) <= self.failover_s()
    }

    /// Returns the members, except those that are stopped for the whole run.
    fn members(&self) -> impl Iterator<Item = usize> {
        (0..self.scenario.machines()).filter(|member| {
            let mut faults = self.scenario.faults.iter();
            !faults.any(|fault| fault.at == 0 && fault.until.is_none() && fault.kind == Kind::Stop(*member))
        })
    }

    fn nodes(&self) -> BTreeSet<&'a NodeName> {
        self.probes.iter().flat_map(|probe| probe.nodes.keys()).collect()
    }

    fn has_site(&self, member: usize) -> bool {
        self.probes.iter().any(|probe| probe.members[member].site_node.is_some())
    }

    /// Returns the names of these simulated nodes, and of those for which they stand.
    fn names_of<'s>(&'s self, nodes: &[&'s NodeName]) -> BTreeSet<&'s str> {
        let others = nodes.iter().filter_map(|node| self.represented.get(*node)).flatten();
        nodes.iter().copied().chain(others).map(NodeName::as_str).collect()
    }

    fn list_nodes(&self, nodes: &[&NodeName]) -> String {
        list(&Vec::from_iter(self.names_of(nodes)), "node")
    }
}

/// Returns why no member could write, if none could: the obstacle of the member that came closest.
fn total_outage(probe: &Probe) -> Option<Cause> {
    if probe.writes.contains(&Some(true)) {
        return None;
    }
    probe.members.iter().filter(|member| member.is_member).map(|member| member.obstacle).max()
}

fn list_members(members: &[usize]) -> String {
    let names: Vec<_> = members.iter().map(|member| name(*member)).collect();
    list_within(&names.iter().map(String::as_str).collect::<Vec<_>>(), "member", MEMBERS_WIDTH)
}

/// Folds names into a noderange. A long one is cut, and preceded by their number.
pub(crate) fn list(names: &[&str], thing: &str) -> String {
    list_within(names, thing, LIST_WIDTH)
}

fn list_within(names: &[&str], thing: &str, width: usize) -> String {
    let folded = fold_for_people(names.iter().copied());
    if folded.len() <= width || folded.split(',').count() <= FEW_PARTS {
        return folded;
    }
    format!("{} ({})", count(names.len(), thing), shortened(&folded, width / 2))
}

/// Cuts a noderange at the first comma after that many characters.
fn shortened(folded: &str, width: usize) -> String {
    match folded.match_indices(',').find(|(at, _)| *at >= width) {
        Some((at, _)) => format!("{},...", &folded[..at]),
        None => folded.to_owned(),
    }
}

/// Describes the collective of a scenario in one line.
pub(crate) fn design(scenario: &Scenario, run: &Run) -> String {
    let mesh = &scenario.mesh;
    let mut parts = vec![count(scenario.joined(), "member"), count(mesh.voters(), "vote")];
    if !mesh.sites.is_empty() {
        parts.push(count(mesh.sites.len(), "site"));
    }
    parts.push(count(scenario.node_count(), "node"));
    parts.push(match scenario.profile() {
        Some(profile) => format!("{profile} timing"),
        None => format!("leases of {}", in_seconds(scenario.timing().lease_ms.into())),
    });
    let length = run.played.zip(run.begun).map_or(scenario.length_ms() * MS, |(played, begun)| played - begun);
    parts.push(format!("{} s", length / SECOND));
    parts.join(", ")
}

/// Prints the report of one run.
pub(crate) fn print(report: &Report) {
    print!("{}", text::render(report));
    print_coverage(&report.coverage);
    println!("trace {}", report.hash);
}

/// Prints how often each observation was made.
pub(crate) fn print_coverage(coverage: &BTreeMap<impl Display, u64>) {
    let words: Vec<_> = coverage.iter().map(|(what, count)| format!("{what} {count}")).collect();
    println!("seen: {}", words.join(", "));
}

/// Adds up the observations of several runs.
pub(crate) fn coverage<'a>(reports: impl Iterator<Item = &'a Report>) -> BTreeMap<&'a str, u64> {
    let mut sum = BTreeMap::new();
    for (what, count) in reports.flat_map(|report| &report.coverage) {
        *sum.entry(what.as_ref()).or_default() += count;
    }
    sum
}

/// The observations without which the checks prove nothing, in addition to the kinds of fault.
pub(crate) const PREMISES: [&str; 22] = [
    "quorate",
    "act",
    "managers compared",
    "last writes compared",
    "version compared",
    "edit acknowledged",
    "quorum lost",
    "quorum regained",
    "member suspect",
    "member down",
    "epoch",
    "enrolled",
    "resync",
    "acknowledged",
    "refused",
    "unknown",
    "action",
    "action killed",
    "action beside a sick member",
    "crash between effects",
    "datagram cut",
    "change of members",
];
