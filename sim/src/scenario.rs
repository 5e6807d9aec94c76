//! The scenario type, which describes a simulated collective, its faults and its steps in TOML, and the library of
//! named scenarios.

use std::collections::BTreeMap;
use std::path::Path;

use anyhow::{Context, anyhow, bail};
use clap::Args;
use collective_api::{Request, call};
use collective_config::Profile;
use collective_types::name::{GroupName, SiteName};
use collective_types::planted::PlantedBug;
use collective_types::roster::{Role, Timing};
use collective_types::text::decode;
use serde::{Deserialize, Serialize};
use serde_with::As;

use crate::check::Rule;
use crate::fault::plan::{Random, plan};
use crate::fault::{Fault, MS};
use crate::level::Level;
use crate::member::name;
use crate::mix::Mix;
pub(crate) use crate::notation::names::Members;
use crate::notation::units;
use crate::notation::values::{
    Candidates, Group, Joiner, Lease, Ms, Planted, Range, Seed, Share, SomeMs, Within, Word,
};
use crate::step::{Bound, Step, What, named};
use crate::trace::{FORMAT, Head};
use crate::workload::Load;

mod inventory;
mod source;
mod text;
mod validation;

use inventory::Pool;
pub(crate) use source::{Mistake, Source};

/// How long a member may take to notice that it is sick, and a client to try again, in milliseconds.
const SICKNESS_NOTICED_MS: u64 = 20_000;

/// One scenario. Fields are named like their keys, except for units.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize, Default)]
#[serde(deny_unknown_fields)]
pub(crate) struct Scenario {
    #[serde(default = "unnamed", with = "As::<Word>")]
    pub(crate) name: String,
    /// A description, in one sentence.
    #[serde(default)]
    pub(crate) about: String,
    /// The expected result, if the scenario was saved as a case.
    pub(crate) case: Option<Kept>,
    #[serde(default)]
    pub(crate) mesh: Mesh,
    #[serde(default)]
    pub(crate) net: Usual,
    #[serde(default)]
    pub(crate) disk: Disk,
    #[serde(default)]
    pub(crate) clock: Clock,
    #[serde(default)]
    pub(crate) workload: Load,
    /// The faults that the seed draws, if any.
    pub(crate) random: Option<Random>,
    #[serde(default)]
    pub(crate) expect: Expect,
    #[serde(rename = "fault", default)]
    pub(crate) faults: Vec<Fault>,
    #[serde(rename = "step", default)]
    pub(crate) steps: Vec<Step>,
    #[serde(skip)]
    pub(crate) source: Source,
}

fn unnamed() -> String {
    "scenario".to_owned()
}

const fn is_zero(number: &usize) -> bool {
    *number == 0
}

/// The members and the nodes.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
#[serde(default, deny_unknown_fields)]
pub(crate) struct Mesh {
    /// The members that join before any fault.
    pub(crate) members: Members,
    /// Additional machines, for joins and clones.
    #[serde(with = "As::<Within<0, 1_000>>")]
    pub(crate) spare: usize,
    #[serde(with = "As::<Group>", skip_serializing_if = "Vec::is_empty")]
    pub(crate) witnesses: Vec<usize>,
    #[serde(with = "As::<Group>", skip_serializing_if = "Vec::is_empty")]
    pub(crate) nonvoting: Vec<usize>,
    #[serde(with = "As::<Group>", skip_serializing_if = "Vec::is_empty")]
    pub(crate) drained: Vec<usize>,
    /// The settings of `collective member voters`.
    #[serde(rename = "ideal-voters", with = "As::<Option<Within<1, 1_000>>>")]
    pub(crate) ideal_voters: Option<usize>,
    #[serde(rename = "replace-after", with = "As::<Option<SomeMs>>")]
    pub(crate) replace_after_ms: Option<u64>,
    /// The number of nodes that are named `n0`, `n1` and so on.
    #[serde(with = "As::<Within<1, 100_000>>", skip_serializing_if = "is_zero")]
    pub(crate) nodes: usize,
    /// Nodes with names of their own.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pools: Vec<Pool>,
    /// If set, about this many nodes of the pools are simulated, and stand for the others.
    #[serde(with = "As::<Option<Within<1, 100_000>>>")]
    sample: Option<usize>,
    /// The nodes of each group.
    #[serde(skip_serializing_if = "BTreeMap::is_empty")]
    groups: BTreeMap<GroupName, String>,
    /// The candidates of the nodes: lists that the nodes use in turn. If empty, each node has three of the members.
    #[serde(with = "As::<Candidates>", skip_serializing_if = "Vec::is_empty")]
    candidates: Vec<Vec<usize>>,
    /// Whether each node prefers its candidates in the order of its list.
    ordered: bool,
    /// The sites that exist before any fault.
    pub(crate) sites: Vec<MeshSite>,
    /// Pairs of members that never have a connection.
    #[serde(with = "As::<Vec<(Joiner, Joiner)>>", skip_serializing_if = "Vec::is_empty")]
    pub(crate) unlinked: Vec<(usize, usize)>,
    /// If set, all machines start as members from prepared disks, and this many of them vote.
    #[serde(with = "As::<Option<Within<1, 1_000>>>")]
    pub(crate) restored: Option<usize>,
    /// If set, all members share this many processors, and events take time.
    #[serde(with = "As::<Option<Within<1, 1_000>>>")]
    pub(crate) processors: Option<usize>,
    /// Whether a simulated administrator reinstalls and invites members that lost their disk or were removed.
    pub(crate) repairs: bool,
    /// Whether that administrator also follows the hints of `status`, and the errors of daemons that do not start.
    #[serde(rename = "follows-hints", skip_serializing_if = "std::ops::Not::not")]
    pub(crate) follows_hints: bool,
    profile: Profile,
    #[serde(with = "As::<Option<Lease>>")]
    lease: Option<u32>,
    #[serde(with = "As::<Option<Share>>")]
    pub(crate) margin: Option<u64>,
}

impl Mesh {
    /// Returns how many members vote at the start.
    pub(crate) fn voters(&self) -> usize {
        let eligible = self.members.len() - self.nonvoting.len();
        self.restored.or(self.ideal_voters).map_or(eligible, |voters| voters.min(eligible))
    }

    /// Returns whether a member is the only voter, or the only member of a site.
    fn is_quorum_alone(&self, member: usize) -> bool {
        (self.voters() == 1 && self.role(member).votes()) || self.sites.iter().any(|site| site.members == [member])
    }

    pub(crate) fn role(&self, member: usize) -> Role {
        if self.witnesses.contains(&member) {
            Role::Witness
        } else if self.nonvoting.contains(&member) {
            Role::Nonvoting
        } else {
            Role::Voter
        }
    }

    /// Returns whether a member may manage nodes at the start.
    pub(crate) fn may_manage(&self, member: usize) -> bool {
        !self.witnesses.contains(&member) && !self.drained.contains(&member)
    }
}

/// A site that exists from the start.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub(crate) struct MeshSite {
    name: SiteName,
    #[serde(with = "As::<Group>")]
    members: Vec<usize>,
    /// A noderange.
    nodes: String,
}

impl MeshSite {
    /// Returns the request that adds it.
    pub(crate) fn request(&self) -> Request {
        Request::AddSite(call::AddSite {
            site: self.name.clone(),
            members: named(&self.members),
            nodes: self.nodes.clone(),
            dry_run: false,
        })
    }
}

/// The network conditions without faults.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default, deny_unknown_fields)]
pub(crate) struct Usual {
    /// The shortest and the longest delay of a packet, in nanoseconds.
    #[serde(with = "As::<Range>")]
    pub(crate) delay: (u64, u64),
    /// How many of a thousand datagrams are lost.
    #[serde(with = "As::<Share>")]
    pub(crate) loss: u64,
}

/// The behaviour of disks without faults.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default, deny_unknown_fields)]
pub(crate) struct Disk {
    /// The shortest and the longest duration of an fsync, in nanoseconds.
    #[serde(with = "As::<Range>")]
    pub(crate) fsync: (u64, u64),
}

/// The accuracy of the clocks.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default, rename_all = "kebab-case", deny_unknown_fields)]
pub(crate) struct Clock {
    /// How fast each boot clock runs, in millionths above true time. Missing values are random.
    #[serde(with = "As::<Vec<Within<-25_000, 25_000>>>", skip_serializing_if = "Vec::is_empty")]
    pub(crate) drift_ppm: Vec<i64>,
}

/// The expected result of a run.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
#[serde(default, deny_unknown_fields)]
pub(crate) struct Expect {
    /// How long convergence may take after load and faults.
    #[serde(rename = "converge", with = "As::<Ms>")]
    pub(crate) converge_ms: u64,
    /// The most work that one event may do at level `core`, in the units of [`crate::allocations`].
    #[serde(rename = "event-budget", with = "As::<Within<1, 1_000_000_000>>")]
    pub(crate) event_budget: usize,
    /// I30: how long actions may fail beside a sick member. Without a limit, that is not checked.
    #[serde(rename = "progress", with = "As::<Option<SomeMs>>")]
    pub(crate) progress_ms: Option<u64>,
    /// I35, I36: whether to check that ordinary trouble moves nothing.
    #[serde(skip_serializing_if = "std::ops::Not::not")]
    pub(crate) calm: bool,
    /// The required number of each observation.
    pub(crate) seen: BTreeMap<String, Bound>,
    /// The rule that must be violated, if the scenario breaks an assumption on purpose.
    pub(crate) violates: Option<Rule>,
    /// A bug to plant, to verify that the checkers find it.
    #[serde(with = "As::<Option<Planted>>")]
    pub(crate) planted: Option<PlantedBug>,
}

impl Default for Mesh {
    fn default() -> Self {
        Self {
            members: Members::of(5),
            spare: 0,
            witnesses: Vec::new(),
            nonvoting: Vec::new(),
            drained: Vec::new(),
            ideal_voters: None,
            replace_after_ms: None,
            nodes: 6,
            pools: Vec::new(),
            sample: None,
            groups: BTreeMap::new(),
            candidates: Vec::new(),
            ordered: false,
            sites: Vec::new(),
            unlinked: Vec::new(),
            restored: None,
            processors: None,
            repairs: true,
            follows_hints: false,
            profile: Profile::Lan,
            lease: None,
            margin: None,
        }
    }
}

impl Default for Usual {
    fn default() -> Self {
        Self { delay: (300_000, 6_000_000), loss: 0 }
    }
}

impl Default for Disk {
    fn default() -> Self {
        Self { fsync: (200_000, 8_000_000) }
    }
}

impl Default for Expect {
    fn default() -> Self {
        Self {
            converge_ms: 30_000,
            event_budget: 300_000,
            progress_ms: None,
            calm: false,
            seen: BTreeMap::new(),
            violates: None,
            planted: None,
        }
    }
}

impl Scenario {
    /// Creates a scenario without faults.
    pub(crate) fn new(name: &str, members: usize) -> Self {
        let mesh = Mesh { members: Members::of(members), ..Mesh::default() };
        Self { name: name.to_owned(), mesh, ..Self::default() }
    }

    /// Parses a scenario from its text.
    pub(crate) fn parse(text: &str) -> Result<Self, Mistake> {
        text::read(text)
    }

    /// Formats the scenario so that [`Self::parse`] returns an equal one.
    pub(crate) fn text(&self) -> String {
        text::write(self)
    }

    /// Returns the same scenario with a bug planted.
    pub(crate) fn with_bug(&self, bug: PlantedBug) -> Self {
        Self { expect: Expect { planted: Some(bug), ..self.expect.clone() }, ..self.clone() }
    }

    /// Returns the number of machines, including those of the members.
    pub(crate) const fn machines(&self) -> usize {
        self.mesh.members.len() + self.mesh.spare
    }

    /// Returns how many members join before any fault.
    pub(crate) const fn joined(&self) -> usize {
        self.mesh.members.len()
    }

    /// Returns the lease timing.
    pub(crate) fn timing(&self) -> Timing {
        let usual = self.mesh.profile.timing();
        Timing {
            lease_ms: self.mesh.lease.unwrap_or(usual.lease_ms),
            margin_permille: self.mesh.margin.map_or(usual.margin_permille, |margin| margin as u16),
            ..usual
        }
    }

    /// Returns the profile with this timing, which is all that a daemon can be configured with.
    pub(crate) fn profile(&self) -> Option<Profile> {
        Profile::of(self.timing())
    }

    /// Returns the length of the longest lease that a run can have, in milliseconds.
    pub(crate) fn longest_lease_ms(&self) -> u32 {
        let of_steps = self.steps.iter().flat_map(|step| &step.act).filter_map(|act| match act.what {
            What::Timing { profile } => Some(profile),
            _ => None,
        });
        let of_faults = self.faults.iter().filter_map(|fault| match fault.kind {
            crate::fault::Kind::Timing { profile, .. } => Some(profile),
            _ => None,
        });
        of_steps.chain(of_faults).map(|profile| profile.timing().lease_ms).fold(self.timing().lease_ms, u32::max)
    }

    /// Returns the requests of the steps.
    pub(crate) fn requests(&self) -> impl Iterator<Item = &What> {
        self.steps.iter().flat_map(|step| &step.act).map(|act| &act.what)
    }

    /// Returns when the workload, the faults and the steps have ended, unless a step has to wait.
    pub(crate) fn length_ms(&self) -> u64 {
        // A permanent fault shows its effect once the leases have expired and the nodes have failed over.
        let failover = 3 * u64::from(self.longest_lease_ms()) * MS;
        let faults = self.faults.iter().map(|fault| fault.until.unwrap_or(fault.at + failover).div_ceil(MS));
        let steps = self.steps.iter().map(|step| step.at_ms + step.stays_ms);
        faults.chain(steps).fold(self.workload.window_ms, u64::max)
    }

    /// Returns whether administrators must re-invite members that lost their disk or were removed.
    pub(crate) fn needs_admin(&self) -> bool {
        let loses_disks = self.faults.iter().any(|fault| !fault.kind.forgets().is_empty());
        self.mesh.repairs && (self.workload.churn || self.mesh.follows_hints || loses_disks)
    }

    /// Returns whether members publish DNS names. They need them if all addresses change and no member is told the new
    /// ones.
    pub(crate) fn has_names(&self) -> bool {
        let asks = |what: &What| matches!(what, What::Renumber { told } if told.is_empty());
        self.requests().any(asks)
    }

    /// Returns whether the machines are joined by two networks.
    pub(crate) fn has_two_networks(&self) -> bool {
        self.faults.iter().any(|fault| fault.network.is_some())
    }

    /// Returns the scenario with the seed's random faults written out.
    pub(crate) fn expanded(&self, seed: u64) -> Self {
        let Some(random) = &self.random else { return self.clone() };
        let mut expanded = Self { random: None, ..self.clone() };
        let first = expanded.faults.len() as u64;
        // With missing connections, the members without permanent faults might not be able to form a quorum.
        let random = Random { forever: random.forever && self.mesh.unlinked.is_empty(), ..random.clone() };
        let mut drawn = if random.ordinary {
            let nodes = Vec::from_iter(self.node_names());
            crate::fault::ordinary::plan(Mix::new(seed), self.joined(), self.workload.window_ms, &random, &nodes)
        } else {
            plan(Mix::new(seed), self.joined(), self.workload.window_ms, &random, self.profile())
        };
        // R9: only other members can tell a clone from its original, and a quorum of one asks no others.
        drawn.retain(|fault| !matches!(fault.kind, crate::fault::Kind::Clone { member, .. } if self.mesh.is_quorum_alone(member)));

        // A clone needs a machine to run on.
        let is_clone = |fault: &Fault| matches!(fault.kind, crate::fault::Kind::Clone { .. });
        if drawn.iter().any(is_clone) {
            expanded.mesh.spare = expanded.mesh.spare.max(1);
        }
        expanded.faults.extend(drawn.into_iter().map(|fault| Fault { number: first + fault.number, ..fault }));
        if random.kinds.contains(&"start-error") || random.ordinary {
            let limit_ms = SICKNESS_NOTICED_MS + 4 * u64::from(expanded.longest_lease_ms());
            expanded.expect.progress_ms.get_or_insert(limit_ms);
        }
        if random.ordinary {
            expanded.expect.calm = true;
            return expanded;
        }
        let heals = expanded.faults.iter().all(|fault| fault.until.is_some());
        // Churn may leave members outside the roster for a while, so it is not combined with lost disks.
        let remembers = expanded.faults.iter().all(|fault| fault.kind.forgets().is_empty());
        expanded.workload.churn |= random.churn && self.mesh.repairs && heals && remembers && seed % 2 == 1;
        expanded
    }
}

/// Selects a scenario on the command line, and overrides parts of it.
#[derive(Clone, Debug, Args)]
pub(crate) struct Which {
    /// The name of a scenario, see `collective-sim list`, or a file
    #[arg(default_value = "random")]
    pub(crate) scenario: String,
    /// How long the workload and random faults last, such as 600s
    #[arg(long, value_parser = units::read_duration)]
    pub(crate) window: Option<u64>,
}

impl Which {
    /// Finds the scenario, and checks that a level can run all of it.
    ///
    /// # Errors
    /// As [`find`] and [`Level::check`].
    pub(crate) fn find(&self, level: Level) -> anyhow::Result<Scenario> {
        admit(self.adjust(find(&self.scenario)?), level, &self.scenario)
    }

    /// Overrides what the command line asks for.
    pub(crate) fn adjust(&self, mut scenario: Scenario) -> Scenario {
        scenario.workload.window_ms = self.window.map_or(scenario.workload.window_ms, |window| window / MS);
        scenario
    }
}

/// The names and texts of the scenarios in a folder.
macro_rules! scenarios {
    ($folder:literal: $($name:literal)*) => {
        [$(($name, include_str!(concat!("../", $folder, "/", $name, ".toml")))),*]
    };
}
pub(crate) use scenarios;

/// How many scenarios at the start of the library are meant for administrators. The others test details.
pub(crate) const FOR_ADMINISTRATORS: usize = 12;

/// The library, in the order in which it is listed.
const LIBRARY: &[(&str, &str)] = &scenarios! { "scenarios":
    "topology-flat" "topology-hierarchical" "topology-redundant-hierarchy" "topology-segmented" "two-data-centers"
    "site-partitioned" "split-minority" "leader-killed" "cold-start" "rolling-upgrade" "elastic-voters" "burnt-site"

    "random" "healthy-three" "follower-restarts" "bad-candidate" "delete-in-minority" "joiner-dies" "joiners-race"
    "renumbered" "renumbered-unnamed" "manager-returns" "moved-again" "fail-back" "balance" "crash-of-hundred"
    "crowd-mends" "crowded-host" "elastic-crowd" "bridge" "ring" "one-way" "link-cut" "link-heals" "heard-in-turn"
    "way-back" "seat-among-new-voters" "secrets" "restore" "deaf-forever" "flapping" "jam" "votes-and-writes"
    "two-networks" "rough-network" "narrow-lines" "mtu-black-hole" "two-part" "backup-takes-tokens"
    "thousands-power-cut" "thousands-one-by-one" "clean-stop" "pause" "slow-cpu" "wall-clock" "vm-freeze" "slow-disks"
    "torn-write" "disk-full" "disk-full-manager" "reservations" "services" "timing-change" "fsync-error" "disk-lost"
    "old-snapshot" "backup-restored" "cloned-identity" "key-rotation" "disk-full-key-rotation"
    "keys-changed-while-away" "join-crash" "actions-under-split" "lost-confirmation" "said-again" "decided-unheard"
    "later-write-counts" "groups-at-once" "groups-of-thousands" "relayed-response-lost" "site-pair" "site-gone"
    "site-proposer-dies" "site-changed" "site-fault-stays-there" "one-turn" "fifty-sites" "random-sites"
    "site-member-replaced" "site-only-member-replaced" "site-restored"
    "bmc-network-lost" "sick-managers" "random-life-cycle" "disks-damaged-in-turn" "last-copies-damaged"
    "site-damaged" "random-damage" "random-recovery" "head-office-lost" "only-voter-damaged"
};

/// The result of the run that the case records.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub(crate) struct Kept {
    /// The version of the case file format.
    #[serde(with = "As::<Within<1, 1>>")]
    pub(crate) format: u32,
    #[serde(with = "As::<Seed>")]
    pub(crate) seed: u64,
    /// The code that produced the failure, see [`crate::case::CODE`].
    pub(crate) code: String,
    /// The hash of everything that happened in the run.
    #[serde(rename = "trace")]
    pub(crate) hash: String,
    /// The rule that was violated.
    pub(crate) violates: Option<Rule>,
}

impl Head {
    pub(crate) fn new(scenario: &Scenario, seed: u64) -> Self {
        Self {
            trace: FORMAT,
            scenario: scenario.name.clone(),
            seed,
            lease: f64::from(scenario.expanded(seed).longest_lease_ms()) / 1e3,
            margin: f64::from(scenario.timing().margin_permille) / 1e3,
            drift: 0.025,
            members: (0..scenario.machines()).map(name).collect(),
        }
    }
}

/// Returns all scenarios of the library, with their texts.
pub(crate) fn all() -> anyhow::Result<Vec<(Scenario, &'static str)>> {
    let parse = |(name, text): &(&str, &'static str)| {
        let scenario = Scenario::parse(text).map_err(|mistake| anyhow!("scenario {name}: {mistake}"))?;
        Ok((scenario, *text))
    };
    LIBRARY.iter().map(parse).collect()
}

/// Scenarios that take a minute or more, and are only run by hand.
#[cfg(test)]
const LONG: [&str; 2] = ["elastic-crowd", "fifty-sites"];

/// Returns the scenarios of the library that the tests run.
#[cfg(test)]
pub(crate) fn short() -> Vec<Scenario> {
    let all = all().expect("the library is sound").into_iter().map(|(scenario, _)| scenario);
    // A trace describes one collective, and the servers of a life cycle found several.
    all.filter(|scenario| !LONG.contains(&scenario.name.as_str()) && !scenario.workload.life_cycle).collect()
}

/// Returns the scenario of that name from the library, or reads it from a file.
///
/// # Errors
/// Fails if there is neither, or if the file contains a mistake; the error names its place.
pub(crate) fn find(named: &str) -> anyhow::Result<Scenario> {
    if let Some((_, text)) = LIBRARY.iter().find(|(name, _)| *name == named) {
        return parse_file(named, text);
    }
    if !Path::new(named).exists() {
        let like = LIBRARY.iter().map(|(name, _)| *name).min_by_key(|name| strsim::levenshtein(name, named));
        let like = like.filter(|name| strsim::levenshtein(name, named) <= named.len() / 2);
        let hint = like.map_or_else(String::new, |name| format!("did you mean {name}? "));
        bail!("there is no scenario and no file {named}; {hint}`collective-sim list` names the scenarios");
    }
    let bytes = std::fs::read(named).with_context(|| format!("cannot read {named}"))?;
    let text = decode(&bytes).with_context(|| format!("cannot read {named}"))?;
    let mut scenario = parse_file(named, &text)?;
    if !scenario.source.has("name")
        && let Some(stem) = Path::new(named).file_stem()
    {
        scenario.name = stem.to_string_lossy().replace(|letter: char| !letter.is_ascii_alphanumeric(), "-");
    }
    if scenario.case.is_some() {
        bail!("{named} is a case, a scenario with its seed: collective-sim replay {named} --story");
    }
    Ok(scenario)
}

/// Reads the scenario that `collective what-if` has made from the user's `file`.
///
/// # Errors
/// As [`Which::find`].
pub(crate) fn of_what_if(path: &str, file: &str) -> anyhow::Result<Scenario> {
    let mut scenario = parse_file(file, &std::fs::read_to_string(path)?)?;
    if !scenario.source.has("name") {
        "what-if".clone_into(&mut scenario.name);
    }
    if scenario.faults.is_empty() && scenario.steps.is_empty() && scenario.random.is_none() {
        scenario.source.warnings.push(Mistake::of_all("there is no fault and no step to simulate"));
    }
    admit(scenario, Level::Core, file)
}

/// Checks a scenario against a level, and prints its warnings.
fn admit(scenario: Scenario, level: Level, file: &str) -> anyhow::Result<Scenario> {
    level.check(&scenario).map_err(|mistake| anyhow!("{file}:{mistake}"))?;
    for warning in &scenario.source.warnings {
        eprintln!("collective-sim: warning: {file}:{warning}");
    }
    Ok(scenario)
}

fn parse_file(file: &str, text: &str) -> anyhow::Result<Scenario> {
    let mut scenario = Scenario::parse(text).map_err(|mistake| anyhow!("{file}:{mistake}"))?;
    if scenario.source.places.is_empty() {
        bail!("{file}:1:1: the scenario is empty; add a [mesh] section with your members, and a [[fault]]");
    }
    scenario.source.file = Some(file.to_owned());
    Ok(scenario)
}

/// Returns the text of a library scenario.
pub(crate) fn text_of(named: &str) -> Option<&'static str> {
    LIBRARY.iter().find(|(name, _)| *name == named).map(|(_, text)| *text)
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::fault::words;
    use crate::run::run;

    #[test]
    fn a_member_that_is_a_quorum_by_itself_is_never_cloned_at_random() {
        for (mesh, expected) in [
            ("", &[0, 1, 2, 3][..]),
            ("mesh.nonvoting = ['m1', 'm2', 'm3']", &[1, 2, 3]),
            ("mesh.sites = [{ name = 'a', members = 'm1', nodes = 'n0' }]", &[0, 2, 3]),
            ("mesh.sites = [{ name = 'a', members = ['m1', 'm2'], nodes = 'n0' }]", &[0, 1, 2, 3]),
        ] {
            let text = format!("mesh.members = 4\n{mesh}\nrandom = {{ kinds = ['clone'], swarm = false }}");
            let scenario = Scenario::parse(&text).expect("valid");
            let faults = (0..40).flat_map(|seed| scenario.expanded(seed).faults);
            let cloned: std::collections::BTreeSet<_> =
                faults.filter(|fault| fault.kind.word() == "clone").flat_map(|fault| fault.kind.forgets()).collect();
            assert_eq!(Vec::from_iter(cloned), expected, "{mesh}");
        }
    }

    #[test]
    fn every_kind_of_fault_has_a_scenario_of_its_own() {
        let library = all().expect("the library is sound");
        let faults = library.iter().flat_map(|(scenario, _)| &scenario.faults);
        let shown: std::collections::BTreeSet<_> = faults.map(|fault| fault.kind.word()).collect();
        let missing: Vec<_> = words().filter(|word| !shown.contains(word)).collect();
        assert_eq!(missing, Vec::<&str>::new());
    }

    #[test]
    fn every_file_is_in_the_library_under_its_name() {
        let files = std::fs::read_dir(concat!(env!("CARGO_MANIFEST_DIR"), "/scenarios")).expect("a directory");
        let mut names: Vec<_> = files
            .filter_map(|file| file.ok()?.file_name().to_str()?.strip_suffix(".toml").map(str::to_owned))
            .collect();
        names.sort_unstable();
        let mut listed: Vec<_> = all().expect("sound").into_iter().map(|(scenario, _)| scenario.name).collect();
        listed.sort_unstable();
        assert_eq!(listed, names);
        assert!(LIBRARY.iter().all(|(name, _)| listed.iter().any(|listed| listed == name)));
    }

    #[test]
    fn an_unknown_name_is_reported_with_the_nearest_one() {
        let message = find("split-minorty").expect_err("no such scenario").to_string();
        assert!(message.contains("did you mean split-minority?"), "{message}");
    }

    #[test]
    fn an_empty_file_is_refused() {
        assert!(parse_file("x.toml", "# nothing\n").is_err_and(|error| error.to_string().contains("is empty")));
        assert!(parse_file("x.toml", "[random]").is_ok());
    }

    fn first_violation(scenario: &Scenario, seeds: u64) -> Option<Rule> {
        (0..seeds).find_map(|seed| run(scenario, seed, false).first)
    }

    fn three(faults: &str) -> Scenario {
        let head = "name = \"x\"\nabout = \"y\"\n[mesh]\nmembers = 3\n[workload]\nevery = \"0s\"\n";
        Scenario::parse(&format!("{head}{faults}")).expect("sound")
    }

    #[test]
    fn a_disk_that_lies_about_durability_is_caught() {
        let slow = |at| {
            format!("[[fault]]\nat = \"1s\"\nfor = \"3s\"\nslow-disk = {{ member = \"m{at}\", fsync = \"1.5s\" }}\n")
        };
        let power = "[[fault]]\nat = \"3.5s\"\nfor = \"500ms\"\npower = \"all\"\n";
        let mut honest = three(&format!("{}{}{}{power}", slow(0), slow(1), slow(2)));
        honest.workload.every_ms = 100;
        assert_eq!(first_violation(&honest, 2), None);
        let planted = honest.with_bug(PlantedBug::LyingDisk);
        assert_eq!(first_violation(&planted, 2).map(Rule::exit), Some(2), "a broken promise, or a lost write");
    }

    #[test]
    fn a_margin_that_is_smaller_than_the_drift_is_caught() {
        // The holder's clock is the slowest, and the others take over quickly. With random ones, few seeds show it.
        let clocks = "[clock]\ndrift-ppm = [-20000, 20000, 20000]\n";
        let quick = "[net]\ndelay = \"100us..200us\"\n[disk]\nfsync = \"100us..200us\"\n";
        let sound = three(&format!("{clocks}{quick}[[fault]]\nat = \"2s\"\nfor = \"6s\"\nisolate = \"m0\"\n"));
        assert_eq!(first_violation(&sound, 4), None);
        let mesh = Mesh { margin: Some(0), ..sound.mesh.clone() };
        assert_eq!(first_violation(&Scenario { mesh, ..sound }, 40), Some(Rule::OneManager));
    }
}
