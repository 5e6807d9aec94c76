//! Resolves the nodes that a write request affects, and decides whether the user must confirm it.

use std::collections::BTreeSet;

use collective_api::{ErrorCode, NODES_UNASKED_MAX, Refusal};
use collective_db::internal_keys::GONE;
use collective_db::{Entity, Put, Values};
use collective_nodes::attributes::{self, EVERYTHING, Owner, Source};
use collective_nodes::machines;
use collective_nodes::noderange::{self, Meaning};
use collective_types::count::count;
use collective_types::name::{GroupName, NodeName};

use crate::lookups::existing_node;
use crate::planner::Planner;
use crate::refusals::refuse_range;

/// Maximum number of names that a request for confirmation lists.
const LISTED_MAX: usize = 5;

/// The nodes that a change affects.
pub(crate) struct Selection {
    pub(crate) nodes: Vec<NodeName>,
    /// Groups that the expression names.
    groups: BTreeSet<String>,
}

impl Planner {
    /// Returns the nodes that a change affects.
    ///
    /// A repeated command must not affect other nodes than the first time. A word is therefore refused if it was the
    /// name of a node that is gone, and now means a group or a range.
    pub(crate) fn select_nodes(&self, expression: &str) -> Result<Selection, Refusal> {
        if let Some(node) = existing_node(&self.values, expression) {
            return Ok(Selection { nodes: vec![node], groups: BTreeSet::new() });
        }

        let parsed = noderange::parse(expression).map_err(|error| refuse_range(&error))?;
        let universe = attributes::Nodes::new(&self.values);
        let found = noderange::resolve(&parsed, &universe).map_err(|error| refuse_range(&error))?;
        let mut groups = BTreeSet::new();
        for several in found.several {
            let word = several.word;
            if several.meaning != Meaning::MarkedGroup && self.is_gone(&word) {
                let (message, hint) = match several.meaning {
                    Meaning::Range => (
                        format!("the node {word} no longer exists, so {word} would now select a range of other nodes"),
                        format!(
                            "to select the range, write it with brackets; to preview it: collective range expand \
                             {word}"
                        ),
                    ),
                    _ => (
                        format!("the node {word} no longer exists, so {word} would now select the group of that name"),
                        format!("to select the group, write @{word}"),
                    ),
                };
                return Err(Refusal::new(ErrorCode::NotFound, message, hint));
            }
            if several.meaning != Meaning::Range {
                groups.insert(word);
            }
        }
        Ok(Selection { nodes: found.names.iter().filter_map(|name| NodeName::new(name).ok()).collect(), groups })
    }

    /// Returns the nodes that an action or a deployment affects, and fails if there are none.
    pub(crate) fn some_machines(&self, expression: &str) -> Result<Vec<NodeName>, Refusal> {
        Ok(machines::without_skipped(&self.values, expression, self.some_nodes(expression)?))
    }

    /// Returns the nodes and groups that a noderange names, also those that are gone. If any is gone, also returns the
    /// error that other commands would report.
    pub(crate) fn names_in_log(&self, expression: &str) -> Result<(BTreeSet<String>, Option<Refusal>), Refusal> {
        let parsed = noderange::parse(expression).map_err(|error| refuse_range(&error))?;
        let universe = attributes::Nodes::new(&self.values);
        let found = noderange::expand_lenient(&parsed, &universe).map_err(|error| refuse_range(&error))?;
        let mut names: BTreeSet<_> = found.names.into_iter().collect();
        names.extend(found.several.into_iter().map(|several| several.word));
        if found.unknown.is_empty() {
            return Ok((names, None));
        }
        // Only the first unknown names are reported.
        let is_gone = |name: &String| NodeName::new(name).is_ok_and(|node| !self.values.node_exists(&node));
        let spelt = noderange::expand_names(&parsed).unwrap_or(found.unknown);
        names.extend(spelt.into_iter().map(|name| name.trim_start_matches('@').to_owned()).filter(is_gone));
        Ok((names, self.select_nodes(expression).err()))
    }

    /// Returns whether a node of this name existed and is gone.
    fn is_gone(&self, name: &str) -> bool {
        NodeName::new(name).is_ok_and(|node| !self.values.all_by_id(&Entity::Node(node), GONE).is_empty())
    }

    /// Returns the marker to store for a removed node, if its name will then select others.
    pub(crate) fn mark_as_gone(&self, node: &NodeName) -> Option<Put> {
        let is_group = GroupName::new(node.as_str()).is_ok_and(|group| attributes::group_exists(&self.values, &group));
        (is_group || noderange::is_range(node.as_str()))
            .then(|| Put::new(Entity::Node(node.clone()), GONE, Some("1".to_owned())))
    }
}

impl Selection {
    pub(crate) fn owners(&self) -> Vec<Owner> {
        self.nodes.iter().cloned().map(Owner::Node).collect()
    }

    /// Refuses to change very many nodes without confirmation.
    pub(crate) fn require_confirmation(&self, yes: bool) -> Result<(), Refusal> {
        let nodes = self.nodes.len();
        if nodes <= NODES_UNASKED_MAX || yes {
            return Ok(());
        }
        let message = format!("this would change {nodes} nodes");
        Err(Refusal::new(ErrorCode::NeedsForce, message, "preview with --dry-run, or confirm with --yes"))
    }

    /// Requires confirmation before the nodes of a group are removed, because the name hides how many there are.
    pub(crate) fn ask_about_groups(&self, yes: bool) -> Result<(), Refusal> {
        let is_everything = self.groups.contains(EVERYTHING);
        if yes || self.groups.is_empty() || (self.nodes.len() <= 1 && !is_everything) {
            return Ok(());
        }
        let nodes = count(self.nodes.len(), "node");
        let mut names: Vec<_> = self.nodes.iter().take(LISTED_MAX).map(NodeName::as_str).collect();
        names.extend((self.nodes.len() > LISTED_MAX).then_some("..."));
        let groups: Vec<_> = self.groups.iter().map(String::as_str).collect();
        let message = if is_everything {
            format!("this would remove {nodes}, because {EVERYTHING} contains all nodes: {}", names.join(", "))
        } else {
            let word = if groups.len() == 1 { "group" } else { "groups" };
            format!("this would remove {nodes} in the {word} {}: {}", groups.join(", "), names.join(", "))
        };
        let refusal = Refusal::new(ErrorCode::NeedsForce, message, "preview with --dry-run, or confirm with --yes");
        Err(Refusal { needs_flag: is_everything, ..refusal })
    }
}

/// Returns the nodes of a noderange, if no stored value decides which those are: it has no group, pattern or condition.
pub(crate) fn spelt_out(values: &Values, range: &str) -> Option<BTreeSet<NodeName>> {
    let names = match existing_node(values, range) {
        Some(node) => vec![node.to_string()],
        None => noderange::expand_names(&noderange::parse(range).ok()?).ok()?,
    };
    let is_group = |name: &str| GroupName::new(name).is_ok_and(|it| attributes::group_exists(values, &it));
    if names.iter().any(|name| is_group(name)) {
        return None;
    }
    names.iter().map(|name| NodeName::new(name).ok()).collect()
}
