//! Reads the nodes and groups of an export from the daemon, in a number of requests that does not depend on how many
//! there are.

use std::collections::BTreeMap;

use collective_api::{AttributeValue, Attributes, EntityAttributes, Request, Target, call};
use collective_client::NodeSink;
use collective_nodes::attributes::{EVERYTHING, GROUPS, NODERANGE, NODES};
use collective_nodes::schema;
use collective_types::name::GroupName;

use super::collector::{Collector, Evaluator, is_secret};
use super::formats::{Fleet, Group};
use super::{EXPORT_TIMEOUT, ExportArgs, ExportFormat};
use crate::context::{Context, Failure, OWN_COPY};

/// Reads the nodes, and the groups that are relevant for them.
pub(super) fn read_fleet(cx: &mut Context<'_, '_>, args: &ExportArgs) -> Result<Fleet, Failure> {
    let Collector { nodes, mut has_secrets, .. } = read_nodes(cx, args)?;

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
            cx.note(format!("{name} is exported without nodes: {}", problem.lines().next().unwrap_or_default()))?;
        }
        let mut within = if found.contains_key(NODERANGE) {
            listed.unwrap_or_default().split(',').filter_map(|node| positions.get(node).copied()).collect()
        } else {
            members.remove(name.as_str()).unwrap_or_default()
        };
        within.sort_unstable();
        // An export of some nodes does not include the groups of the others.
        if args.noderange.is_none() || !within.is_empty() || name == EVERYTHING {
            has_secrets |= found.iter().any(|(name, found)| is_secret(name, found.value.as_deref()));
            let attributes = group_values(cx, args, &name, found)?;
            let nodes = within.into_iter().map(|position| nodes[position].name.clone()).collect();
            groups.insert(name, Group { attributes, nodes });
        }
    }
    Ok(Fleet { groups, nodes, omits_secrets: has_secrets && !args.has_secrets(), ..Fleet::default() })
}

/// Reads the nodes with their effective values.
fn read_nodes(cx: &mut Context<'_, '_>, args: &ExportArgs) -> Result<Collector, Failure> {
    let nodes = args.noderange.clone().unwrap_or_else(|| EVERYTHING.to_owned());
    let names = used_attributes(args);
    // Only the daemon can decrypt secrets, and a few attributes are less than all own values.
    if args.has_secrets() || !names.is_empty() {
        let mut collector = Collector::new(args.has_secrets());
        receive(cx, &attributes_request(args, Target::Nodes(nodes), names), &mut collector)?;
        return Ok(collector);
    }

    let mut evaluator = Evaluator::default();
    receive(cx, &call::OwnAttributes { nodes, stale: args.stale }.into(), &mut evaluator)?;
    Ok(evaluator.finish())
}

fn receive(cx: &mut Context<'_, '_>, request: &Request, nodes: &mut dyn NodeSink) -> Result<(), Failure> {
    let found = Attributes::try_from(cx.request_into(request, EXPORT_TIMEOUT, nodes)?)?;
    if found.stale {
        cx.note_stale(found.stale_for_ms, OWN_COPY)?;
    }
    Ok(())
}

/// Returns the attributes of nodes that the format uses; none if it uses all.
fn used_attributes(args: &ExportArgs) -> Vec<String> {
    let names: &[&str] = match args.format {
        ExportFormat::Prometheus => &[GROUPS, schema::CONTROLLER],
        ExportFormat::Hosts => &[GROUPS],
        ExportFormat::Yaml | ExportFormat::Confluent | ExportFormat::Ansible | ExportFormat::Csv => &[],
    };
    names.iter().map(|name| (*name).to_owned()).collect()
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
        let request = attributes_request(args, Target::Group(group), vec!["*.*".to_owned()]);
        let found = Attributes::try_from(cx.request(&request, EXPORT_TIMEOUT)?)?;
        let found = found.nodes.into_iter().flat_map(|found| found.attributes);
        values.extend(found.filter_map(|(name, found)| Some((name.to_string(), found.expression.or(found.value)?))));
    }
    Ok(values)
}

/// Returns the request for attributes of nodes or a group: all of them if none is named.
fn attributes_request(args: &ExportArgs, target: Target, names: Vec<String>) -> Request {
    if args.has_secrets() {
        Request::Reveal(call::Reveal { target, names, blame: false, stale: args.stale })
    } else {
        Request::Attributes { target, names, blame: false, stale: args.stale }
    }
}
