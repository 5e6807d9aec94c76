//! Reads the nodes and groups of an export from the daemon, in a number of requests that does not depend on how many
//! there are.

use std::collections::BTreeMap;

use collective_api::{AttributeValue, Attributes, EntityAttributes, Request, Target, call};
use collective_client::NodeSink;
use collective_nodes::attributes::{EVERYTHING, GROUPS, NODERANGE, NODES};
use collective_nodes::schema;
use collective_types::name::GroupName;
use smol_str::SmolStr;

use super::formats::{Fleet, Group, Node, NodeValue};
use super::{EXPORT_TIMEOUT, ExportArgs, ExportFormat};
use crate::context::{Context, Failure, OWN_COPY};

/// Reads the nodes, and the groups that are relevant for them.
pub(super) fn read_fleet(cx: &mut Context<'_, '_>, args: &ExportArgs) -> Result<Fleet, Failure> {
    let wanted = args.noderange.clone().unwrap_or_else(|| EVERYTHING.to_owned());
    let mut collector = Collector::new(args.has_secrets());
    request_attributes(cx, args, Target::Nodes(wanted), used_attributes(args), &mut collector)?;
    let Collector { nodes, mut has_secrets, .. } = collector;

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

/// Returns the attributes of nodes that the format uses; none if it uses all.
fn used_attributes(args: &ExportArgs) -> Vec<String> {
    let names: &[&str] = match args.format {
        ExportFormat::Prometheus => &[GROUPS, schema::CONTROLLER],
        ExportFormat::Hosts => &[GROUPS],
        ExportFormat::Yaml | ExportFormat::Confluent | ExportFormat::Ansible | ExportFormat::Csv => &[],
    };
    names.iter().map(|name| (*name).to_owned()).collect()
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
        let mut found: Vec<EntityAttributes> = Vec::new();
        request_attributes(cx, args, Target::Group(group), vec!["*.*".to_owned()], &mut found)?;
        let found = found.into_iter().flat_map(|found| found.attributes);
        values.extend(found.filter_map(|(name, found)| Some((name.to_string(), found.expression.or(found.value)?))));
    }
    Ok(values)
}

/// Requests attributes of nodes or a group: all of them if none is named.
fn request_attributes(
    cx: &mut Context<'_, '_>,
    args: &ExportArgs,
    target: Target,
    names: Vec<String>,
    nodes: &mut dyn NodeSink,
) -> Result<(), Failure> {
    let is_of_nodes = matches!(target, Target::Nodes(_));
    let request = if args.has_secrets() {
        Request::Reveal(call::Reveal { target, names, blame: false, stale: args.stale })
    } else {
        Request::Attributes { target, names, blame: false, stale: args.stale }
    };
    let found = Attributes::try_from(cx.request_into(&request, EXPORT_TIMEOUT, nodes)?)?;
    if found.stale && is_of_nodes {
        cx.note_stale(found.stale_for_ms, OWN_COPY)?;
    }
    Ok(())
}

/// Converts the nodes as they arrive.
struct Collector {
    nodes: Vec<Node>,
    /// Whether secrets are exported, and whether any node has one.
    keeps_secrets: bool,
    has_secrets: bool,
    /// The last value of each attribute. The next node usually shares its origin, and often its text.
    last: BTreeMap<SmolStr, NodeValue>,
}

impl Collector {
    const fn new(keeps_secrets: bool) -> Self {
        Self { nodes: Vec::new(), keeps_secrets, has_secrets: false, last: BTreeMap::new() }
    }

    /// Returns a value that shares as much memory as possible with the previous one of its attribute.
    fn share(&mut self, name: &str, found: &AttributeValue) -> NodeValue {
        let expression = found.expression.as_deref();
        let from = found.inherited_from.as_ref().map(GroupName::as_str);
        if let Some(last) = self.last.get_mut(name)
            && (last.expression(), last.from()) == (expression, from)
        {
            if last.value.as_deref() != found.value.as_deref() {
                last.value = found.value.as_deref().map(SmolStr::new);
            }
            return last.clone();
        }

        let new = NodeValue::new(name, found.value.as_deref(), expression, from);
        self.last.insert(name.into(), new.clone());
        new
    }
}

impl NodeSink for Collector {
    fn restart(&mut self) {
        *self = Self::new(self.keeps_secrets);
    }

    fn add(&mut self, found: EntityAttributes) {
        let mut groups = Vec::new();
        let mut values = Vec::with_capacity(found.attributes.len());
        for (name, found) in &found.attributes {
            let name = name.as_str();
            self.has_secrets |= is_secret(name, found);
            let is_set = found.value.is_some() || found.expression.is_some();
            if name == GROUPS {
                let names = found.value.as_deref().unwrap_or_default().split(',').map(str::trim);
                groups = names.filter(|name| !name.is_empty() && *name != EVERYTHING).map(str::to_owned).collect();
            } else if is_set && (self.keeps_secrets || !schema::is_sealed(name)) {
                values.push(self.share(name, found));
            }
        }
        self.nodes.push(Node::new(found.node, groups, values));
    }
}
