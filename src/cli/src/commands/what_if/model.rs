//! Describes the live collective as the `[mesh]` section of a simulator scenario.

use std::collections::{BTreeMap, BTreeSet};
use std::fmt::Write as _;

use collective_api::answers::VoterSettings;
use collective_api::{EntityAttributes, ManagerStatus, MemberStatus, Status, Target, call};
use collective_nodes::schema::MANAGER;
use collective_types::name::{MemberName, NodeName};
use collective_types::roster::{Role, Timing};

use crate::context::{ANSWER_TIMEOUT, Context, Failure};
use crate::format::fold_for_people;
use crate::stranded::known_faults::{Fault, KnownFaults};
use crate::timeouts::MANY_TIMEOUT;

/// How many nodes are simulated. More behave alike, and take longer.
const SAMPLE: usize = 200;
/// A larger collective starts from prepared disks, because its joins would take long.
const JOINED_MAX: usize = 9;
const EVERYTHING: &str = "everything";
const POLICY: &str = "collective.managerpolicy";
const FAILBACK: &str = "collective.failback";

/// The placement that some nodes have in common.
#[derive(PartialEq, Eq, PartialOrd, Ord)]
struct Pool {
    candidates: Vec<MemberName>,
    manager: MemberName,
    is_pinned: bool,
    is_ordered: bool,
    failback: Option<String>,
}

/// What is simulated.
pub(super) struct Model {
    /// The members in it are sorted, those with a vote first.
    pub(super) status: Status,
    voter_settings: VoterSettings,
    pub(super) faults: KnownFaults,
    pools: BTreeMap<Pool, Vec<NodeName>>,
    /// The noderanges of the groups that the scenario mentions.
    groups: BTreeMap<String, String>,
    /// The nodes that no member can manage now.
    pub(super) left_out: BTreeSet<NodeName>,
}

impl Model {
    /// Asks the member for the collective as it is now.
    pub(super) fn read(cx: &mut Context<'_, '_>) -> Result<Self, Failure> {
        let mut status = *cx.call(call::Status, ANSWER_TIMEOUT)?;
        status.members.sort_by_key(|member| !member.votes);
        let managers = cx.call(call::Managers { nodes: None, why: false }, MANY_TIMEOUT)?;
        let target = Target::Nodes(EVERYTHING.to_owned());
        let names = vec![POLICY.to_owned(), FAILBACK.to_owned(), MANAGER.to_owned()];
        // A user who may not read attributes gets the default policies, which only changes where nodes fail over to.
        let found =
            cx.call_if_permitted(call::Attributes { target, names, blame: false, stale: true }, MANY_TIMEOUT)?;
        let policies: BTreeMap<_, _> =
            found.iter().flat_map(|found| &found.nodes).map(|entry| (entry.node.as_str(), entry)).collect();
        let voter_settings = cx.call(call::VoterSettings, ANSWER_TIMEOUT)?;
        let faults = KnownFaults::of(&voter_settings, &status.members);
        let mut model = Self {
            status,
            voter_settings,
            faults,
            pools: BTreeMap::new(),
            groups: BTreeMap::new(),
            left_out: BTreeSet::new(),
        };
        let members = model.members(|_| true);
        let mut able = model.members(|member| !is_down(member) && member.role.manages() && !member.draining);
        able.retain(|member| !model.faults.any_of(member, |fault| fault == Fault::OldDisk));
        for node in managers.nodes {
            if let Some(pool) = Pool::of(&node, policies.get(node.node.as_str()).copied(), &members, &able) {
                model.pools.entry(pool).or_default().push(node.node);
            } else {
                model.left_out.insert(node.node);
            }
        }
        Ok(model)
    }

    /// Adds the groups whose names occur in a scenario, so that its steps can use them.
    pub(super) fn add_groups(&mut self, cx: &mut Context<'_, '_>, scenario: &str) -> Result<(), Failure> {
        let words: BTreeSet<_> =
            scenario.split(|letter: char| !letter.is_alphanumeric() && !"-_.".contains(letter)).collect();
        let Some(found) = cx.call_if_permitted(call::ListGroups { stale: true }, ANSWER_TIMEOUT)? else {
            return Ok(());
        };
        for summary in found.groups {
            let group = summary.group.as_str();
            if summary.nodes == 0 || group == EVERYTHING || !words.contains(group) {
                continue;
            }
            let found = cx.call(call::Managers { nodes: Some(group.to_owned()), why: false }, MANY_TIMEOUT)?;
            let nodes = found.nodes.iter().map(|status| &status.node).filter(|node| !self.left_out.contains(*node));
            let range = fold_for_people(nodes.map(NodeName::as_str));
            if !range.is_empty() {
                self.groups.insert(group.to_owned(), range);
            }
        }
        Ok(())
    }

    pub(super) fn members(&self, is_meant: impl Fn(&MemberStatus) -> bool) -> Vec<MemberName> {
        self.status.members.iter().filter(|member| is_meant(member)).map(|member| member.name.clone()).collect()
    }

    pub(super) fn timing(&self) -> Timing {
        self.status.timing().unwrap_or(Timing::LAN)
    }

    /// Returns the part of a scenario that describes the collective.
    pub(super) fn mesh(&self) -> String {
        let mut mesh = format!("[mesh]\n{}profile = {:?}\nrepairs = false\n", self.membership(), self.timing().name());
        match self.pools.values().map(Vec::len).sum::<usize>() {
            // The simulator needs a node to write to.
            0 => mesh += "nodes = 1\n",
            1..=SAMPLE => {}
            _ => mesh += &format!("sample = {SAMPLE}\n"),
        }
        for (group, nodes) in &self.groups {
            let _ = writeln!(mesh, "groups.{group:?} = {nodes:?}");
        }
        for (pool, nodes) in &self.pools {
            mesh += &pool.section(nodes);
        }
        for site in &self.status.sites {
            let _ = writeln!(mesh, "\n[[mesh.sites]]\nname = {:?}", site.name.as_str());
            let _ = writeln!(mesh, "members = {}\nnodes = {:?}", list(&site.members), site.nodes);
        }
        let stops = self.members(is_down).into_iter().map(|member| format!("stop = {:?}", member.as_str()));
        let links = self.broken_links().into_iter().map(|link| format!("link = {}", list(&link)));
        let others = self.faults.iter().filter_map(|(member, fault)| fault.scenario_key(member));
        for key in stops.chain(links).chain(others) {
            let _ = writeln!(mesh, "\n[[fault]]\nat = \"0s\"\nforever = true\n{key}");
        }
        mesh
    }

    /// Returns the pairs of running members of which one reports that it does not reach the other.
    pub(super) fn broken_links(&self) -> BTreeSet<[MemberName; 2]> {
        let running = self.members(|member| !is_down(member));
        let mut links = BTreeSet::new();
        for broken in &self.voter_settings.unreached {
            if running.contains(&broken.member) && running.contains(&broken.voter) {
                let mut link = [broken.member.clone(), broken.voter.clone()];
                link.sort();
                links.insert(link);
            }
        }
        links
    }

    /// Returns the keys for the members, their roles and the voter settings.
    fn membership(&self) -> String {
        let VoterSettings { ideal, replace_after_ms, standbys, .. } = self.voter_settings.clone();
        let mut keys = String::new();
        for (key, members) in [
            ("members", self.members(|_| true)),
            ("witnesses", self.members(|member| member.votes && member.role == Role::Witness)),
            ("nonvoting", self.members(|member| !member.votes && !standbys.contains(&member.name))),
            ("drained", self.members(|member| member.draining)),
        ] {
            if !members.is_empty() {
                let _ = writeln!(keys, "{key} = {}", list(&members));
            }
        }
        let voters = self.members(|member| member.votes).len();
        // Joins could give the votes to other members than those that have them.
        if !standbys.is_empty() || ideal.is_some_and(|ideal| ideal < voters) || self.status.members.len() > JOINED_MAX {
            let _ = writeln!(keys, "restored = {voters}  # the first {voters} members vote");
        }
        if let Some(ideal) = ideal {
            let _ = writeln!(keys, "ideal-voters = {ideal}");
            keys.extend(replace_after_ms.map(|ms| format!("replace-after = \"{}s\"\n", ms / 1_000)));
        }
        keys
    }
}

/// Returns the value of an attribute of a node.
fn value_of<'a>(entry: Option<&'a EntityAttributes>, attribute: &str) -> Option<&'a str> {
    entry?.attributes.iter().find(|(name, _)| name.as_str() == attribute)?.1.value.as_deref()
}

impl Pool {
    /// Returns the placement of a node, or `None` if none of the `able` members may manage it.
    fn of(
        node: &ManagerStatus,
        policies: Option<&EntityAttributes>,
        members: &[MemberName],
        able: &[MemberName],
    ) -> Option<Self> {
        let mut candidates: Vec<_> = node.candidates.iter().filter(|name| members.contains(*name)).cloned().collect();
        let mut choices = node.manager.iter().chain(&candidates);
        let manager = choices.find(|name| able.contains(*name) && candidates.contains(*name))?.clone();
        let is_ordered = value_of(policies, POLICY) == Some("ordered");
        if !is_ordered {
            candidates.sort();
        }
        let failback = value_of(policies, FAILBACK).filter(|value| ["prefer", "balance"].contains(value));
        let is_pinned = value_of(policies, MANAGER) == Some(manager.as_str());
        Some(Self { candidates, manager, is_pinned, is_ordered, failback: failback.map(str::to_owned) })
    }

    fn section(&self, nodes: &[NodeName]) -> String {
        let mut keys = format!("\n[[mesh.pools]]\nnodes = {:?}\n", fold_for_people(nodes.iter().map(NodeName::as_str)));
        let _ = writeln!(keys, "candidates = {}\nmanager = {:?}", list(&self.candidates), self.manager.as_str());
        keys.extend(self.is_pinned.then_some("pinned = true\n"));
        keys.extend(self.is_ordered.then_some("ordered = true\n"));
        keys.extend(self.failback.iter().map(|failback| format!("failback = {failback:?}\n")));
        keys
    }
}

/// Returns whether a member stays down throughout the simulation.
pub(super) fn is_down(member: &MemberStatus) -> bool {
    member.state != "alive"
}

/// Returns members as a TOML array.
pub(super) fn list(names: &[MemberName]) -> String {
    let names: Vec<_> = names.iter().map(|name| format!("{:?}", name.as_str())).collect();
    format!("[{}]", names.join(", "))
}
