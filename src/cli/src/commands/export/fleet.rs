//! Reads the nodes and groups of an export from the daemon, in a number of requests that does not depend on how many
//! there are.

use std::collections::BTreeMap;

use collective_api::{AttributeValue, Attributes, EntityAttributes, Request, Target, call};
use collective_nodes::attributes::{EVERYTHING, GROUPS, NODERANGE, NODES};
use collective_nodes::schema;
use collective_types::name::{AttributeName, GroupName};

use super::formats::{Fleet, Group, Node, NodeValue};
use super::{EXPORT_TIMEOUT, ExportArgs};
use crate::context::{Context, Failure, OWN_COPY};

/// Reads the nodes, and the groups that are relevant for them.
pub(super) fn read_fleet(cx: &mut Context<'_, '_>, args: &ExportArgs) -> Result<Fleet, Failure> {
    let wanted = args.noderange.clone().unwrap_or_else(|| EVERYTHING.to_owned());
    let nodes = attributes(cx, args, Target::Nodes(wanted), Vec::new())?;
    let mut has_secrets = nodes.iter().flat_map(|node| &node.attributes).any(|(name, it)| is_secret(name.as_str(), it));
    let nodes: Vec<Node> = nodes.into_iter().map(|found| node(found, args.has_secrets())).collect();
    let positions: BTreeMap<&str, usize> = nodes.iter().map(|node| node.name.as_str()).zip(0..).collect();
    let mut members: BTreeMap<&str, Vec<usize>> = BTreeMap::new();
    for (position, node) in nodes.iter().enumerate() {
        node.groups.iter().for_each(|group| members.entry(group).or_default().push(position));
    }
    let mut groups = BTreeMap::new();
    for EntityAttributes { node: name, attributes } in
        cx.call(call::GroupAttributes { stale: args.stale }, EXPORT_TIMEOUT)?.nodes
    {
        let mut found: BTreeMap<_, _> = attributes.into_iter().map(|(name, value)| (name.to_string(), value)).collect();
        let AttributeValue { value: listed, problem, .. } = found.remove(NODES).unwrap_or_default();
        // Members may have written parts of a cycle concurrently. The other groups are still exported.
        if let Some(problem) = problem {
            cx.note(&format!("{name} is exported without nodes: {}", problem.lines().next().unwrap_or_default()))?;
        }
        let mut within = if found.contains_key(NODERANGE) {
            listed.unwrap_or_default().split(',').filter_map(|node| positions.get(node).copied()).collect()
        } else {
            members.remove(name.as_str()).unwrap_or_default()
        };
        within.sort_unstable();
        // An export of some nodes does not include the groups of the others.
        if args.noderange.is_none() || !within.is_empty() || name == EVERYTHING {
            has_secrets |= found.iter().any(|(name, found)| is_secret(name, found));
            let attributes = group_values(cx, args, &name, found)?;
            let nodes = within.into_iter().map(|position| nodes[position].name.clone()).collect();
            groups.insert(name, Group { attributes, nodes });
        }
    }
    Ok(Fleet { groups, nodes, omits_secrets: has_secrets && !args.has_secrets(), ..Fleet::default() })
}

/// A blank value is no secret, because it only masks an inherited one.
fn is_secret(name: &str, found: &AttributeValue) -> bool {
    schema::is_sealed(name) && found.value.as_ref().is_some_and(|value| !value.is_empty())
}

/// Returns the values of a group. Its secrets, if they are exported, take a request that the audit log records.
fn group_values(
    cx: &mut Context<'_, '_>,
    args: &ExportArgs,
    group: &str,
    found: BTreeMap<String, AttributeValue>,
) -> Result<BTreeMap<String, String>, Failure> {
    let values = found.into_iter().filter_map(|(name, found)| Some((name, found.expression.or(found.value)?)));
    let (secrets, mut values): (BTreeMap<_, _>, BTreeMap<_, _>) = values.partition(|(name, _)| schema::is_sealed(name));
    if args.has_secrets()
        && !secrets.is_empty()
        && let Ok(group) = GroupName::new(group)
    {
        // The pattern matches all secrets, but not `nodes`, which takes a scan of all nodes.
        let found = attributes(cx, args, Target::Group(group), vec!["*.*".to_owned()])?;
        let found = found.into_iter().flat_map(|found| found.attributes);
        values.extend(found.filter_map(|(name, found)| Some((name.to_string(), found.expression.or(found.value)?))));
    }
    Ok(values)
}

/// Requests attributes of nodes or a group: all of them if none is named.
fn attributes(
    cx: &mut Context<'_, '_>,
    args: &ExportArgs,
    target: Target,
    names: Vec<String>,
) -> Result<Vec<EntityAttributes>, Failure> {
    let is_of_nodes = matches!(target, Target::Nodes(_));
    let request = if args.has_secrets() {
        Request::Reveal(call::Reveal { target, names, blame: false, stale: args.stale })
    } else {
        Request::Attributes { target, names, blame: false, stale: args.stale }
    };
    let found = Attributes::try_from(cx.request(&request, EXPORT_TIMEOUT)?)?;
    if found.stale && is_of_nodes {
        cx.note_stale(found.stale_for_ms, OWN_COPY)?;
    }
    Ok(found.nodes)
}

/// Converts the attributes that the daemon returned for a node. Secrets are included if `secrets` is set.
fn node(found: EntityAttributes, secrets: bool) -> Node {
    let mut node = Node { name: found.node, ..Node::default() };
    let is_written = |attribute: &AttributeName| secrets || !schema::is_sealed(attribute.as_str());
    for (attribute, found) in found.attributes.into_iter().filter(|(attribute, _)| is_written(attribute)) {
        let value = if found.problem.is_none() { found.value } else { None };
        if attribute.as_str() == GROUPS {
            let names = value.as_deref().unwrap_or_default().split(',').map(str::trim);
            node.groups = names.filter(|name| !name.is_empty() && *name != EVERYTHING).map(str::to_owned).collect();
        } else if let Some(typed) = found.expression.or_else(|| value.clone()) {
            let from = found.inherited_from.map(|group| group.to_string());
            node.attributes.insert(attribute.to_string(), NodeValue { typed, value, from });
        }
    }
    node
}
