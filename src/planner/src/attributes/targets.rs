//! Resolves the nodes that a write request affects, and raises the questions about them.

use std::collections::BTreeSet;

use collective_api::{ErrorCode, Question, Refusal, Topic};
use collective_db::internal_keys::GONE;
use collective_db::{Entity, Put, Values};
use collective_nodes::attributes::{self, EVERYTHING, Owner, Source};
use collective_nodes::noderange::{self, Meaning};
use collective_nodes::{machines, schema, secrets};
use collective_types::count::count;
use collective_types::name::{GroupName, NodeName};

use crate::lookups::{existing_node, nodes_of};
use crate::planner::Planner;
use crate::questions::about_nodes;
use crate::refusals::refuse_range;

/// Maximum number of names that a request for confirmation lists.
const LISTED_MAX: usize = 5;
/// How many groups a question describes.
const GROUPS_SHOWN_MAX: usize = 10;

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
}

impl Planner {
    /// Returns the question about more nodes than the sender allows, or about very many.
    pub(crate) fn question_on_size(&self, noderange: &str, selection: &Selection) -> Option<Question> {
        let nodes = selection.nodes.len();
        let counted = format_args!("{noderange} selects {}", count(nodes, "node"));
        let question = Question::over_limit(&self.answers(), nodes, counted);
        Some(about_nodes(question.or_else(|| Question::about_many(nodes, "change"))?, &self.values, &selection.nodes))
    }

    /// Returns the question before the nodes of a group are removed, because its name hides how many there are.
    pub(crate) fn question_on_groups(&self, Selection { nodes, groups }: &Selection) -> Option<Question> {
        let is_everything = groups.contains(EVERYTHING);
        // A limit of the sender has its own question.
        if groups.is_empty() || (nodes.len() <= 1 && !is_everything) || self.answers().max_nodes.is_some() {
            return None;
        }

        let mut names: Vec<_> = nodes.iter().take(LISTED_MAX).map(NodeName::as_str).collect();
        names.extend((nodes.len() > LISTED_MAX).then_some("..."));
        let (removed, names) = (count(nodes.len(), "node"), names.join(", "));
        let question = if is_everything {
            let message = format!("this would remove {removed}, because {EVERYTHING} contains all nodes: {names}");
            Question::new(Topic::Everything, message)
        } else {
            let word = if groups.len() == 1 { "group" } else { "groups" };
            let groups = Vec::from_iter(groups.iter().map(String::as_str)).join(", ");
            Question::new(Topic::GroupNodes, format!("this would remove {removed} in the {word} {groups}: {names}"))
        };
        Some(about_nodes(question, &self.values, nodes))
    }

    /// Returns the question about what the removal of groups would lose; none if they are empty.
    pub(crate) fn question_on_losses(&self, typed: &str, groups: &[Owner]) -> Option<Question> {
        if !Topic::GroupRemoval.is_open(&self.answers()) {
            return None;
        }

        let mut lines = Vec::new();
        for owner in groups.iter().take(GROUPS_SHOWN_MAX) {
            let Owner::Group(group) = owner else { continue };
            let nodes = nodes_of(&self.values, &format!("@{group}")).map_or(0, |nodes| nodes.len());
            let own = self.values.group_attributes(group).filter(|(name, _)| !schema::is_internal(name));
            let own: Vec<_> = own.map(|(name, value)| format!("  {name}={}", secrets::shown(name, value))).collect();
            if nodes > 0 || !own.is_empty() {
                let and = if own.is_empty() { "no attributes" } else { "these attributes:" };
                lines.push(format!("the group {group} has {} and {and}", count(nodes, "node")));
                lines.extend(own);
            }
        }
        if groups.len() > GROUPS_SHOWN_MAX {
            lines.push(format!("and {}", count(groups.len() - GROUPS_SHOWN_MAX, "more group")));
        }

        let question = Question::new(Topic::GroupRemoval, format!("this would remove {typed}"));
        (!lines.is_empty()).then(|| question.showing(lines).asking(format!("The nodes will be kept. Remove {typed}?")))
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
