//! `collective node rename`: renames one node, or several whose new names are computed by an expression.

use std::borrow::Cow;
use std::collections::{BTreeMap, BTreeSet};

use clap::Args;
use collective_api::{Attributes, EntityAttributes, ErrorCode, Note, Request, Target, call};
use collective_client::NodeSink;
use collective_nodes::attributes::EVERYTHING;
use collective_nodes::expression::Expression;
use collective_nodes::noderange;
use collective_types::count::count;
use collective_types::name::{AttributeName, GroupName, NodeName, SiteName};

use crate::changes::confirm_steps;
use crate::context::{ANSWER_TIMEOUT, Context, Failure, refuse};
use crate::format::fold_for_people;
use crate::timeouts::WRITE_TIMEOUT;

/// Attributes whose values are names of other nodes.
const REFERENCES: [&str; 5] = ["net.*switch", "power.*pdu", "enclosure.manager", "enclosure.extends", "ssh.trustnodes"];
/// The command that shows the names in use.
const LIST: &str = "list the nodes: collective node list";

#[derive(Debug, Args)]
pub(crate) struct RenameArgs {
    /// Node name, or a noderange if the new name is an expression
    node: String,
    /// New name, or an expression such as 'web{n1}'
    to: String,
    /// Do not ask if an address would be duplicated or change
    #[arg(short, long)]
    yes: bool,
}

/// Renames a node, or every node of a noderange if the new name is an expression, such as `web{n1}`.
pub(crate) fn run(cx: &mut Context<'_, '_>, args: RenameArgs) -> Result<u8, Failure> {
    let nodes = args.node.as_str();
    let to = args.to.as_str();
    let wrong = |problem: String| refuse(ErrorCode::BadData, problem, LIST);
    let renames = match Expression::parse(to).map_err(|error| wrong(error.to_string()))? {
        Some(expression) => new_names(cx, nodes, &expression)?,
        None => {
            let name = |text: &str| NodeName::new(text).map_err(|error| wrong(error.to_string()));
            vec![(name(nodes)?, name(to)?)]
        }
    };
    let request =
        |node: &NodeName, to: &NodeName| Request::RenameNode(call::RenameNode { node: node.clone(), to: to.clone() });
    if renames.len() > 1 {
        confirm_steps(cx, &Vec::from_iter(renames.iter().map(|(node, to)| request(node, to))), WRITE_TIMEOUT)?;
    }

    let mut done = BTreeMap::new();
    let mut outcome = Ok(0);
    for (node, to) in &renames {
        outcome = cx.change(&request(node, to), WRITE_TIMEOUT);
        if outcome.is_err() {
            break;
        }
        done.insert(node.as_str(), to.as_str());
    }
    if !done.is_empty() {
        note_references(cx, &done)?;
        if outcome.is_err() {
            cx.note(format!("{} of {} were renamed before the error", done.len(), count(renames.len(), "node")))?;
        }
    }
    outcome
}

/// Returns each node with its new name. All are checked before the first node is renamed.
fn new_names(
    cx: &mut Context<'_, '_>,
    nodes: &str,
    expression: &Expression,
) -> Result<Vec<(NodeName, NodeName)>, Failure> {
    cx.guard_change(nodes)?;
    let request = call::Expand { expression: nodes.to_owned(), stale: false };
    let found = cx.call(request, ANSWER_TIMEOUT)?;
    let nodes = found.nodes;
    let names: Vec<String> = expression.attributes().into_iter().map(str::to_owned).collect();
    let attributes = if names.is_empty() || nodes.is_empty() {
        Attributes::default()
    } else {
        let target = Target::Nodes(nodes.iter().map(NodeName::as_str).collect::<Vec<_>>().join(","));
        let request = call::Attributes { target, names, blame: false, stale: false };
        cx.call(request, ANSWER_TIMEOUT)?
    };
    let values: BTreeMap<&str, _> =
        attributes.nodes.iter().map(|found| (found.node.as_str(), &found.attributes)).collect();
    let request = call::ListNodes { nodes: None, stale: false };
    let existing = cx.call(request, ANSWER_TIMEOUT)?;
    let mut taken: BTreeSet<NodeName> = existing.nodes.into_iter().collect();
    let sites = site_of_each_name(cx);
    let mut renamed = Vec::new();
    for node in &nodes {
        let refused = |code, problem: String| {
            refuse(code, format!("{node}: {problem}"), "nothing was changed; use another name or expression")
        };
        let mut value = |name: &str| {
            let found =
                values.get(node.as_str()).and_then(|found| found.iter().find(|(other, _)| other.as_str() == name));
            Ok(found.and_then(|(_, value)| value.value.as_deref()).map(Cow::Borrowed))
        };
        let name = expression.evaluate(node.as_str(), &mut value);
        let name = name.map_err(|failure| refused(ErrorCode::BadData, failure.to_string()))?;
        let name = NodeName::new(&name).map_err(|error| refused(ErrorCode::BadData, error.to_string()))?;
        if !taken.insert(name.clone()) {
            return Err(refused(ErrorCode::Exists, format!("the new name {name} is already in use")));
        }
        let (from, to) = (sites.get(node.as_str()), sites.get(name.as_str()));
        if let Some(site) = from.or(to).filter(|_| from != to) {
            let way = if from.is_some() { "out of" } else { "into" };
            return Err(refused(ErrorCode::BadData, format!("the new name {name} would move it {way} site {site}")));
        }
        renamed.push((node.clone(), name));
    }
    Ok(renamed)
}

/// Returns the site of each node name that has one.
fn site_of_each_name(cx: &mut Context<'_, '_>) -> BTreeMap<String, SiteName> {
    let mut sites = BTreeMap::new();
    for site in cx.call_optional(call::Status, ANSWER_TIMEOUT).into_iter().flat_map(|status| status.sites) {
        let names = noderange::parse(&site.nodes).ok().and_then(|nodes| noderange::expand_names(&nodes).ok());
        sites.extend(names.into_iter().flatten().map(|name| (name, site.name.clone())));
    }
    sites
}

/// Prints which attributes still refer to nodes by their old names, each with the command that corrects it.
fn note_references(cx: &mut Context<'_, '_>, renames: &BTreeMap<&str, &str>) -> Result<(), Failure> {
    let names = REFERENCES.map(str::to_owned).to_vec();
    let request = match renames.first_key_value() {
        // The daemon finds one name, so that the attributes of the other nodes need not be sent.
        Some((old, _)) if renames.len() == 1 => {
            call::FindNodes { text: (*old).to_owned(), names, partial: false, stale: true }.into()
        }
        _ => call::Attributes { target: Target::Nodes(EVERYTHING.to_owned()), names, blame: false, stale: true }.into(),
    };
    let mut found = Referrers { renames, nodes: Vec::new() };
    // The nodes are renamed, whether or not this succeeds.
    if let Err(Failure::Refused(refusal)) = cx.request_into(&request, ANSWER_TIMEOUT, &mut found) {
        return cx
            .note(Note::caution(format!("attributes may still refer to the old names; the search failed: {refusal}")));
    }

    let mut places: BTreeMap<(&AttributeName, Option<&GroupName>, &str), Vec<&str>> = BTreeMap::new();
    for entity in &found.nodes {
        for (attribute, value) in &entity.attributes {
            if let Some(old) = &value.value {
                places.entry((attribute, value.inherited_from.as_ref(), old)).or_default().push(&entity.node);
            }
        }
    }
    for ((attribute, group, old), nodes) in places {
        let nodes = fold_for_people(nodes);
        let (owner, target) = match group {
            Some(group) => (format!("the group {group}"), format!("--group {group}")),
            None => (nodes.clone(), format!("'{nodes}'")),
        };
        let new = renames[old];
        cx.note(format!(
            "{attribute} of {owner} still refers to {old}; to update it: collective attrib {target} \
             {attribute}={new}"
        ))?;
    }
    Ok(())
}

/// The nodes that refer to an old name, each with only those attributes.
struct Referrers<'a> {
    renames: &'a BTreeMap<&'a str, &'a str>,
    nodes: Vec<EntityAttributes>,
}

impl NodeSink for Referrers<'_> {
    fn restart(&mut self) {
        self.nodes.clear();
    }

    fn add(&mut self, mut node: EntityAttributes) {
        node.attributes.retain(|_, found| found.value.as_deref().is_some_and(|old| self.renames.contains_key(old)));
        if !node.attributes.is_empty() {
            self.nodes.push(node);
        }
    }
}
