//! Imports ClusterShell's groups. A group is a node set: terms such as `n[1-4]`, `@gpu` or `@rack[1-2]`, combined from
//! left to right by `,` (union), `!` (difference), `&` (intersection) and `^` (symmetric difference).

use std::collections::{BTreeMap, BTreeSet};

use collective_nodes::schema;
use collective_types::name::NodeName;

use super::builder::InventoryBuilder;
use super::hierarchy::Hierarchy;
use super::tree::{Place, Tree};
use super::{InventoryError, InventoryProblem, NODES_MAX, lists, ranges};

/// How deep the groups in an expression may refer to others.
const DEPTH_MAX: usize = 64;
/// How many names the evaluation of all expressions may handle.
const WORK_MAX: usize = 50 * NODES_MAX;

/// A group as it is written.
struct Definition {
    name: String,
    nodes: String,
    place: String,
}

/// A term with the operator before it.
enum Term {
    Nodes(char, Vec<NodeName>),
    Groups(char, Vec<String>),
}

/// Reads one group per line: `compute: node[1-4],@gpu`.
///
/// # Errors
/// [`InventoryError`] if groups contain one another.
pub(super) fn read_lines(text: &str, builder: &mut InventoryBuilder) -> Result<(), InventoryError> {
    let mut definitions = Vec::new();
    for (line, text) in lists::lines(text) {
        let place = format!("line {line}");
        match text.split_once(':') {
            Some((name, nodes)) => {
                definitions.push(Definition { name: name.trim().into(), nodes: nodes.into(), place });
            }
            None => builder.leave_out(&place, "expected GROUP: NODES"),
        }
    }
    read(&definitions, builder)
}

/// Reads YAML: below the name of each source, groups with their nodes.
///
/// # Errors
/// [`InventoryError`] if groups contain one another.
pub(super) fn read_sources(tree: &Tree<'_>, builder: &mut InventoryBuilder) -> Result<(), InventoryError> {
    let mut definitions = Vec::new();
    for (name, nodes) in tree.entries().iter().flat_map(|(_, source)| source.entries()) {
        let words: Vec<_> = nodes.items().iter().chain([&nodes]).filter_map(Tree::text).collect();
        let place = Place::TOP.key(&name, &nodes).to_string();
        definitions.push(Definition { name: name.into_owned(), nodes: words.join(","), place });
    }
    read(&definitions, builder)
}

fn read(definitions: &[Definition], builder: &mut InventoryBuilder) -> Result<(), InventoryError> {
    builder.taken_for("ClusterShell groups", true);
    let mut evaluator = Evaluator::default();
    for definition in definitions {
        let terms = parse(definition, definitions, builder)?;
        evaluator.terms.entry(&definition.name).or_default().extend(terms);
    }
    let mut groups = Hierarchy::default();
    for Definition { name, place, .. } in definitions {
        groups.add(name, place);
        let terms = &evaluator.terms[name.as_str()];
        if terms.iter().any(|(Term::Nodes(operator, _) | Term::Groups(operator, _))| *operator != ',') {
            let nodes = evaluator.evaluate(name, 0).map_err(|problem| InventoryError::at(place, problem))?;
            nodes.into_iter().for_each(|node| groups.add_node(name, node));
            continue;
        }
        // A union keeps its nested groups, which decide the precedence.
        for term in terms {
            match term {
                Term::Nodes(_, nodes) => nodes.iter().for_each(|node| groups.add_node(name, node.clone())),
                Term::Groups(_, children) => children.iter().for_each(|child| groups.add_child(name, child, place)),
            }
        }
    }
    groups.join(builder)
}

fn parse(group: &Definition, all: &[Definition], builder: &mut InventoryBuilder) -> Result<Vec<Term>, InventoryError> {
    let mut terms = Vec::new();
    for (operator, word) in split(&group.nodes) {
        if let Some(reference) = word.strip_prefix('@') {
            // The sources share one set of names.
            let pattern = reference.rsplit(':').next().unwrap_or_default();
            let names = if pattern.contains('*') {
                let others = all.iter().filter(|other| other.name != group.name && !other.nodes.contains('*'));
                Ok(others.map(|other| other.name.clone()).filter(|name| schema::matches(pattern, name)).collect())
            } else if pattern.contains('[') {
                ranges::expand_noderange(pattern)
            } else {
                Ok(vec![pattern.to_owned()])
            };
            let names = names.inspect_err(|problem| builder.leave_out(&group.place, problem)).unwrap_or_default();
            builder.count_names(names.len(), &group.place)?;
            terms.push(Term::Groups(operator, names));
        } else if matches!(operator, '!' | '&') {
            // These names only select among others, and define no nodes.
            let names = if word.contains('[') { ranges::expand_noderange(word) } else { Ok(vec![word.to_owned()]) };
            let names = names.inspect_err(|problem| builder.leave_out(&group.place, problem)).unwrap_or_default();
            builder.count_names(names.len(), &group.place)?;
            terms.push(Term::Nodes(operator, names.iter().filter_map(|name| NodeName::new(name).ok()).collect()));
        } else {
            terms.push(Term::Nodes(operator, builder.nodes(word, word.contains('['), &group.place)?));
        }
    }
    Ok(terms)
}

/// Splits a node set outside its brackets. Whitespace between two terms is a union.
fn split(text: &str) -> Vec<(char, &str)> {
    let mut terms = Vec::new();
    let (mut operator, mut start, mut depth) = (',', 0, 0);
    for (at, sign) in text.char_indices().chain([(text.len(), ',')]) {
        depth += i32::from(sign == '[') - i32::from(sign == ']');
        if at < text.len() && (depth != 0 || !sign.is_whitespace() && !",!&^".contains(sign)) {
            continue;
        }
        if start < at {
            terms.push((std::mem::replace(&mut operator, ','), &text[start..at]));
        }
        if !sign.is_whitespace() {
            operator = sign;
        }
        start = at + sign.len_utf8();
    }
    terms
}

/// Computes the nodes of groups.
#[derive(Default)]
struct Evaluator<'a> {
    terms: BTreeMap<&'a str, Vec<Term>>,
    work: std::cell::Cell<usize>,
}

impl Evaluator<'_> {
    fn evaluate(&self, group: &str, depth: usize) -> Result<BTreeSet<NodeName>, InventoryProblem> {
        if depth == DEPTH_MAX {
            return Err(InventoryProblem::Cycle(group.to_owned(), "its node set".to_owned()));
        }
        let mut result = BTreeSet::new();
        for term in self.terms.get(group).into_iter().flatten() {
            let (operator, nodes) = match term {
                Term::Nodes(operator, nodes) => (operator, nodes.iter().cloned().collect()),
                Term::Groups(operator, names) => {
                    let mut nodes = BTreeSet::new();
                    for name in names {
                        nodes.extend(self.evaluate(name, depth + 1)?);
                    }
                    (operator, nodes)
                }
            };
            self.work.set(self.work.get() + 1 + nodes.len() + result.len());
            if self.work.get() > WORK_MAX {
                return Err(InventoryProblem::TooMany("names in the node sets of all groups", WORK_MAX));
            }
            result = match operator {
                '!' => &result - &nodes,
                '&' => &result & &nodes,
                '^' => &result ^ &nodes,
                _ => &result | &nodes,
            };
        }
        Ok(result)
    }
}
