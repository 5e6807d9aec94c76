//! `collective node rename`: renames one node, or several whose new names are computed by an expression.

use std::borrow::Cow;
use std::collections::BTreeMap;

use clap::Args;
use collective_api::call::Renaming;
use collective_api::{Attributes, EntityAttributes, ErrorCode, Note, Target, call};
use collective_client::NodeSink;
use collective_nodes::attributes::EVERYTHING;
use collective_nodes::expression::Expression;
use collective_types::name::{AttributeName, GroupName, NodeName};

use crate::context::{ANSWER_TIMEOUT, Context, Failure, refuse};
use crate::format::fold_for_people;
use crate::timeouts::{BULK_TIMEOUT, WRITE_TIMEOUT};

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
    /// Store the addresses that the new names would change as the nodes' own values
    #[arg(long)]
    keep_addresses: bool,
    /// Rename even if the address of a BMC changes
    #[arg(long, conflicts_with = "keep_addresses")]
    anyway: bool,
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
            vec![Renaming::new(name(nodes)?, name(to)?)]
        }
    };

    let timeout = if renames.len() > 1 { BULK_TIMEOUT } else { WRITE_TIMEOUT };
    let request = call::RenameNodes { renames: renames.clone(), keep_addresses: args.keep_addresses };
    let code = cx.change(&request.into_request(), timeout)?;
    note_references(cx, &renames.iter().map(|it| (it.node.as_str(), it.to.as_str())).collect())?;
    Ok(code)
}

/// Returns each node with its new name.
fn new_names(cx: &mut Context<'_, '_>, nodes: &str, expression: &Expression) -> Result<Vec<Renaming>, Failure> {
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
        renamed.push(Renaming::new(node.clone(), name));
    }
    Ok(renamed)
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
