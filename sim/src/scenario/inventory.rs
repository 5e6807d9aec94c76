//! The nodes of a scenario: which of them are simulated, and the requests that define them.

use std::collections::{BTreeMap, BTreeSet};

use collective_api::text::fold_for_people;
use collective_api::{Request, Target};
use collective_nodes::schema::{CANDIDATES, MANAGER};
use collective_types::name::NodeName;
use serde::{Deserialize, Serialize};
use serde_with::As;

use super::Scenario;
use crate::fault::Kind;
use crate::member::name;
use crate::notation::values::{Group, Member, NodeNames, node_names, tag};
use crate::step::{Check, What, define_groups, edit, named, set};
use crate::trace::FEW_NODES;

/// Named nodes with the same placement settings.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub(super) struct Pool {
    #[serde(with = "As::<NodeNames>")]
    pub(super) nodes: Vec<NodeName>,
    #[serde(with = "As::<Group>")]
    pub(super) candidates: Vec<usize>,
    /// The candidate that manages them at the start.
    #[serde(default, with = "As::<Option<Member>>")]
    pub(super) manager: Option<usize>,
    /// Whether `collective.manager` names that member.
    #[serde(default)]
    pub(super) pinned: bool,
    #[serde(default)]
    ordered: bool,
    failback: Option<Failback>,
}

/// The values of `collective.failback`.
#[derive(Clone, Copy, Debug, PartialEq, Serialize, Deserialize)]
#[serde(rename_all = "lowercase")]
enum Failback {
    None,
    Prefer,
    Balance,
}

/// The simulated nodes.
#[derive(Debug, Default)]
pub(crate) struct Inventory {
    /// The nodes, each with its candidates.
    pub(crate) nodes: Vec<(NodeName, Vec<usize>)>,
    /// The nodes that are left out of the sample, by the simulated node that stands for them.
    pub(crate) represented: BTreeMap<NodeName, Vec<NodeName>>,
    pub(crate) definitions: Vec<Request>,
    /// The requests that follow once the nodes have their first managers.
    pub(crate) adjustments: Vec<Request>,
}

impl Inventory {
    /// Adds the requests that define these nodes with the settings of a pool.
    fn define(&mut self, nodes: &[NodeName], pool: &Pool, is_ordered: bool) {
        let nodes = fold_for_people(nodes.iter().map(NodeName::as_str));
        let mut assignments = vec![format!("{CANDIDATES}={}", named(&pool.candidates))];
        if is_ordered || pool.ordered {
            assignments.push("collective.managerpolicy=ordered".to_owned());
        }
        assignments.extend(pool.failback.map(|failback| format!("collective.failback={}", tag(&failback))));
        match pool.manager.map(name) {
            Some(manager) if pool.pinned => assignments.push(format!("{MANAGER}={manager}")),
            // A node stays with its only candidate when others are added.
            Some(manager) => {
                let later = std::mem::replace(&mut assignments, vec![format!("{CANDIDATES}={manager}")]);
                self.adjustments.push(edit(Target::Nodes(nodes.clone()), later, Vec::new()));
            }
            None => {}
        }
        self.definitions.push(Request::DefineNodes { nodes, assignments });
    }
}

impl Scenario {
    /// Returns the number of nodes at the start, including those that a sample leaves out.
    pub(crate) fn node_count(&self) -> usize {
        self.mesh.nodes + self.mesh.pools.iter().map(|pool| pool.nodes.len()).sum::<usize>()
    }

    /// Returns the nodes `n0`, `n1` and so on, each with its candidates.
    pub(super) fn numbered_nodes(&self) -> impl Iterator<Item = (NodeName, Vec<usize>)> {
        (0..self.mesh.nodes).filter_map(|number| {
            let candidates = match self.mesh.candidates.len() {
                0 => (0..self.joined().min(3)).map(|k| (number + k) % self.joined()).collect(),
                lists => self.mesh.candidates[number % lists].clone(),
            };
            Some((NodeName::new(&format!("n{number}")).ok()?, candidates))
        })
    }

    /// Returns the names of the nodes at the start, and those that `define` and `rename` introduce.
    pub(crate) fn node_names(&self) -> BTreeSet<NodeName> {
        let mut names: BTreeSet<_> = self.numbered_nodes().map(|(node, _)| node).collect();
        names.extend(self.mesh.pools.iter().flat_map(|pool| pool.nodes.iter().cloned()));
        for what in self.requests() {
            if let What::Define { node, .. } | What::Rename { to: node, .. } = what {
                names.extend(node_names(node).unwrap_or_default());
            }
        }
        names
    }

    pub(crate) fn inventory(&self) -> Inventory {
        let mut inventory = Inventory { nodes: self.numbered_nodes().collect(), ..Inventory::default() };
        let mut alike: BTreeMap<Vec<usize>, Vec<NodeName>> = BTreeMap::new();
        for (node, candidates) in self.numbered_nodes() {
            if self.mesh.nodes <= FEW_NODES {
                inventory.define(&[node], &Pool { candidates, ..Pool::default() }, self.mesh.ordered);
            } else {
                alike.entry(candidates).or_default().push(node);
            }
        }
        for (candidates, nodes) in alike {
            inventory.define(&nodes, &Pool { candidates, ..Pool::default() }, self.mesh.ordered);
        }
        self.add_pools(&mut inventory);
        for (group, nodes) in &self.mesh.groups {
            inventory.adjustments.extend([define_groups(group.as_str()), set(nodes, &format!("groups,={group}"))]);
        }
        inventory
    }

    /// Adds the nodes of the pools. A node only stands for others of the same pool, site and BMC faults that no step
    /// names.
    fn add_pools(&self, inventory: &mut Inventory) {
        let mentioned = self.mentioned_nodes();
        let mut sites = BTreeMap::new();
        for site in &self.mesh.sites {
            sites.extend(node_names(&site.nodes).unwrap_or_default().into_iter().map(|node| (node, &site.name)));
        }
        let mut cut_off: Vec<BTreeSet<_>> = Vec::new();
        for fault in &self.faults {
            if let Kind::BmcLink { nodes: Some(nodes), .. } = &fault.kind {
                cut_off.push(nodes.iter().collect());
            }
        }
        let total = self.node_count();
        for pool in &self.mesh.pools {
            let mut by_site: BTreeMap<_, Vec<&NodeName>> = BTreeMap::new();
            for node in pool.nodes.iter().filter(|node| !mentioned.contains(*node)) {
                let faults: Vec<_> = cut_off.iter().map(|nodes| nodes.contains(node)).collect();
                by_site.entry((sites.get(node), faults)).or_default().push(node);
            }
            let mut left_out = BTreeSet::new();
            for alike in by_site.values() {
                let size = (alike.len() * self.mesh.sample.unwrap_or(total) / total).clamp(1, alike.len());
                for chunk in alike.chunks(alike.len().div_ceil(size)) {
                    left_out.extend(chunk[1..].iter().copied());
                    inventory.represented.insert(chunk[0].clone(), chunk[1..].iter().copied().cloned().collect());
                }
            }
            let simulated: Vec<_> = pool.nodes.iter().filter(|node| !left_out.contains(node)).cloned().collect();
            inventory.define(&simulated, pool, self.mesh.ordered);
            inventory.nodes.extend(simulated.into_iter().map(|node| (node, pool.candidates.clone())));
        }
    }

    /// Returns the nodes that steps and groups name.
    fn mentioned_nodes(&self) -> BTreeSet<NodeName> {
        let mut mentioned = BTreeSet::new();
        for range in self.requests().filter_map(What::nodes).chain(self.mesh.groups.values().map(String::as_str)) {
            match node_names(range) {
                Ok(names) => mentioned.extend(names),
                // A query or a pattern may select any node.
                Err(_) => return self.node_names(),
            }
        }
        for check in self.steps.iter().flat_map(|step| &step.checks) {
            if let Check::Managed(nodes) | Check::Unmanaged(nodes) = check {
                mentioned.extend(nodes.iter().cloned());
            }
        }
        mentioned
    }
}
