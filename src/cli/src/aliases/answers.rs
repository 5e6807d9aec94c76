//! Reproduces the output of Confluent's commands for scripts that parse it: one line for each node that was defined,
//! changed or removed.

use std::collections::BTreeMap;

use collective_api::{AttributeValue, Attributes, EntityAttributes, Request, Target, call};
use collective_nodes::attributes::{EVERYTHING, GROUPS, NODERANGE, NODES, assigned_name, parse_assignment};
use collective_nodes::expression::Expression;
use collective_nodes::noderange;
use collective_nodes::schema::{self, Values};
use collective_types::name::AttributeName;

use crate::context::{ANSWER_TIMEOUT, Context, Failure};

/// The targets of a change. They are determined before the change, because removed nodes cannot be listed afterwards.
#[derive(Debug)]
pub(crate) enum Changed {
    /// These nodes or groups were defined or removed.
    Names(Vec<String>, &'static str),
    /// These nodes or groups were renamed, each from the first name to the second.
    Renamed(Vec<(String, String)>),
    /// These attributes of nodes were set.
    Values(String, Vec<String>),
    /// A change for which Confluent prints nothing.
    Silent,
}

impl Changed {
    /// Returns what a request changes; none if Confluent has no command for it.
    pub(crate) fn by(cx: &mut Context<'_, '_>, request: &Request) -> Result<Option<Self>, Failure> {
        let spelt = |names: &String| {
            noderange::parse(names).and_then(|parsed| noderange::expand_names(&parsed)).unwrap_or_default()
        };
        Ok(Some(match request {
            Request::DefineNodes { nodes: names, .. }
            | Request::DefineGroups(call::DefineGroups { groups: names, .. }) => Self::Names(spelt(names), "created"),
            Request::RemoveGroups(call::RemoveGroups { groups, dry_run: false }) => {
                Self::Names(spelt(groups), "deleted")
            }
            Request::RemoveNodes(call::RemoveNodes { nodes, dry_run: false, .. }) => {
                let request = call::Expand { expression: nodes.clone(), stale: false };
                let found = cx.call(request, ANSWER_TIMEOUT)?;
                Self::Names(found.nodes.iter().map(ToString::to_string).collect(), "deleted")
            }
            Request::RenameNode(call::RenameNode { node, to }) => {
                Self::Renamed(vec![(node.to_string(), to.to_string())])
            }
            Request::RenameNodes(call::RenameNodes { renames, .. }) => {
                Self::Renamed(renames.iter().map(|it| (it.node.to_string(), it.to.to_string())).collect())
            }
            Request::RenameGroup(call::RenameGroup { group, to }) => {
                Self::Renamed(vec![(group.to_string(), to.to_string())])
            }
            Request::SetAttributes(call::SetAttributes {
                target: Target::Nodes(nodes),
                assignments,
                dry_run: false,
                ..
            }) if !assignments.is_empty() => {
                let read = assignments.iter().filter(|text| parse_assignment(text).is_ok());
                Self::Values(nodes.clone(), read.map(|text| assigned_name(text).to_owned()).collect())
            }
            Request::SetAttributes(call::SetAttributes { dry_run: false, .. }) | Request::CancelDeployment { .. } => {
                Self::Silent
            }
            _ => return Ok(None),
        }))
    }

    /// Prints the change as Confluent does.
    pub(crate) fn print(self, cx: &mut Context<'_, '_>) -> Result<(), Failure> {
        let lines = match self {
            Self::Names(names, done) => names.iter().map(|name| format!("{name}: {done}\n")).collect(),
            Self::Renamed(names) => names.iter().map(|(old, new)| format!("{old}: {new}\n")).collect(),
            Self::Silent => String::new(),
            Self::Values(nodes, names) => {
                let target = Target::Nodes(nodes);
                let request = call::Attributes { target, names: names.clone(), blame: false, stale: false };
                let mut found = cx.call(request, ANSWER_TIMEOUT)?;
                rewrite(&mut found, false);
                let mut lines = String::new();
                for node in &found.nodes {
                    let values: BTreeMap<&str, _> =
                        node.attributes.iter().map(|(name, value)| (name.as_str(), &value.value)).collect();
                    for name in names.iter().map(|name| schema::canonical(name)) {
                        let value = values.get(name).and_then(|value| value.as_deref()).unwrap_or_default();
                        lines.push_str(&format!("{}: {value}\n", node.node));
                    }
                }
                lines
            }
        };
        cx.print_text(&lines)
    }
}

/// Returns the first of these names that Confluent does not know because no node has such an attribute: one under
/// `custom`, or of an interface that is not there. An empty group has nothing to print, and nothing is missing.
pub(crate) fn missing<'n>(found: &Attributes, names: &'n [String]) -> Option<&'n str> {
    if found.nodes.is_empty() {
        return None;
    }
    let is_set = |name: &str| {
        let of = |entity: &EntityAttributes| {
            let mut values = entity
                .attributes
                .iter()
                .filter(|(other, _)| schema::is_below(other.as_str(), name) || other.as_str() == name);
            values.any(|(_, value)| value.value.is_some() || value.problem.is_some())
        };
        found.nodes.iter().any(of)
    };
    let is_listed = |name: &str| schema::DEFINITIONS.iter().any(|definition| definition.name == name);
    let mut names = names.iter().map(String::as_str);
    names.find(|name| {
        let full = schema::resolve(name);
        !schema::is_pattern(full)
            && !schema::is_family(full)
            && schema::is_known(full)
            && !is_listed(full)
            && !is_set(full)
    })
}

/// Adds the unset attributes that Confluent prints for these names: every known match of `all`, `location` or a
/// pattern. Trailing spaces are omitted, as in Confluent.
pub(crate) fn complete(found: &mut Attributes, names: &[String], is_group: bool) {
    let pattern = |name: &String| {
        let name = schema::resolve(name);
        if schema::is_family(name) { format!("{name}.*") } else { name.to_owned() }
    };
    let patterns: Vec<String> = names.iter().map(pattern).collect();
    let is_printed = |name: &&str| {
        patterns.iter().any(|pattern| schema::matches(pattern, name)) || names.is_empty() && *name == GROUPS
    };
    let known = schema::DEFINITIONS.iter().map(|definition| definition.name);
    let known = known.filter(|name| !(schema::is_unknown_to_confluent(name) || is_group && *name == GROUPS));
    let printed: Vec<_> = known.filter(is_printed).filter_map(|name| AttributeName::new(name).ok()).collect();
    for entity in &mut found.nodes {
        for name in &printed {
            if !entity.attributes.contains_key(name) {
                entity.attributes.insert(name.clone(), AttributeValue::default());
            }
        }
        if is_group {
            continue;
        }
        for value in entity.attributes.values_mut() {
            let text = value.value.take().map(|text| text.trim_end().to_owned());
            value.value = text.filter(|text| !text.is_empty());
        }
    }
}

/// Converts values to Confluent's notation.
pub(crate) fn rewrite(found: &mut Attributes, is_group: bool) {
    for entity in &mut found.nodes {
        for (name, value) in &mut entity.attributes {
            (value.written_by, value.written_at) = (None, None);
            let name = name.as_str();
            if name == GROUPS {
                value.value.get_or_insert_default();
            }
            let is_escaped = value.expression.is_some();
            let Some(text) = &mut value.value else { continue };
            let is_boolean = schema::definition(name).is_some_and(|found| found.values == Values::Boolean);
            if is_boolean && let Some(yes) = schema::boolean(text) {
                *text = if yes { "True" } else { "False" }.to_owned();
            } else if name == GROUPS {
                text.push_str(if text.is_empty() { EVERYTHING } else { ",everything" });
            } else if name == NODES {
                let names = noderange::parse(text).and_then(|parsed| noderange::expand_names(&parsed));
                *text = names.map_or_else(|_| text.clone(), |names| names.join(","));
            } else if is_group && name != NODERANGE && !is_escaped && matches!(Expression::parse(text), Ok(Some(_))) {
                *text = format!(" (will derive from expression {text})");
            }
        }
    }
}
