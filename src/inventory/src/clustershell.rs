//! Imports ClusterShell's groups. A group is a node set: terms such as `n[1-4]`, `@gpu` or `@rack[1-2]`, combined from
//! left to right by `,` (union), `!` (difference), `&` (intersection) and `^` (symmetric difference).

use std::collections::{BTreeMap, BTreeSet};

use collective_nodes::schema;
use collective_types::name::NodeName;

use super::builder::{InventoryBuilder, Severity, cut};
use super::footprint::{GROUP_BYTES, MEMBERSHIP_BYTES};
use super::hierarchy::Hierarchy;
use super::tree::{Place, Tree};
use super::{InventoryError, InventoryProblem, NODES_MAX, lists, ranges};

/// How deep the groups in an expression may refer to others.
const DEPTH_MAX: usize = 64;
/// How many names the evaluation of all expressions may handle.
const WORK_MAX: usize = 50 * NODES_MAX;
/// The source of the groups in a file without sources.
const LOCAL: &str = "local";

/// A group as it is written.
struct Definition {
    source: String,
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
                definitions.push(Definition {
                    source: LOCAL.into(),
                    name: name.trim().into(),
                    nodes: nodes.into(),
                    place,
                });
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
    for (source, groups) in tree.entries() {
        for (name, nodes) in groups.entries() {
            let words: Vec<_> = nodes.items().iter().chain([&nodes]).filter_map(Tree::text).collect();
            let place = Place::TOP.key(&name, &nodes).to_string();
            definitions.push(Definition {
                source: source.to_string(),
                name: name.into(),
                nodes: words.join(","),
                place,
            });
        }
    }
    read(&definitions, builder)
}

fn read(definitions: &[Definition], builder: &mut InventoryBuilder) -> Result<(), InventoryError> {
    builder.taken_for("ClusterShell groups", true);
    builder.memory.spend(2 * definitions.len() * GROUP_BYTES)?;
    let (names, mut evaluator) = (Names::of(definitions, builder), Evaluator::default());
    for definition in definitions {
        let terms = parse(definition, &names, builder)?;
        evaluator.terms.entry(names.imported(definition)).or_default().extend(terms);
    }
    let mut groups = Hierarchy::default();
    for definition in definitions {
        let (name, place) = (names.imported(definition), &definition.place);
        groups.add(name, place);
        let terms = &evaluator.terms[name];
        if terms.iter().any(|(Term::Nodes(operator, _) | Term::Groups(operator, _))| *operator != ',') {
            let nodes = evaluator.evaluate(name, 0).map_err(|problem| InventoryError::at(place, problem))?;
            builder.memory.spend(nodes.len() * MEMBERSHIP_BYTES)?;
            nodes.into_iter().for_each(|node| groups.add_node(name, node));
            continue;
        }
        // A union keeps its nested groups, which decide the precedence.
        for term in terms {
            match term {
                Term::Nodes(_, nodes) => {
                    builder.memory.spend(nodes.len() * MEMBERSHIP_BYTES)?;
                    nodes.iter().for_each(|node| groups.add_node(name, node.clone()));
                }
                Term::Groups(_, children) => children.iter().for_each(|child| groups.add_child(name, child, place)),
            }
        }
    }
    groups.join(builder)
}

/// The names under which groups are imported.
struct Names<'a> {
    definitions: &'a [Definition],
    /// By the name in the file, and then by source.
    imported: BTreeMap<&'a str, BTreeMap<&'a str, String>>,
}

impl<'a> Names<'a> {
    /// Names the groups. If several sources have one name, the first keeps it and the others get their source in front.
    fn of(definitions: &'a [Definition], builder: &mut InventoryBuilder) -> Self {
        let mut taken: BTreeSet<String> = definitions.iter().map(|group| group.name.clone()).collect();
        let mut imported: BTreeMap<&str, BTreeMap<&str, String>> = BTreeMap::new();
        for Definition { source, name, place, .. } in definitions {
            let sources = imported.entry(name).or_default();
            if sources.is_empty() {
                sources.insert(source, name.clone());
            } else if !sources.contains_key(source.as_str()) {
                let mut own = format!("{source}_{name}");
                while !taken.insert(own.clone()) {
                    own.push('_');
                }
                let message = format!("@{source}:{name} is imported as {own}, because another source also has {name}");
                builder.report(Severity::Note, place, message);
                sources.insert(source, own);
            }
        }
        Self { definitions, imported }
    }

    fn imported(&self, group: &Definition) -> &str {
        &self.imported[group.name.as_str()][group.source.as_str()]
    }

    /// Returns the groups that a reference such as `racks:r[1-2]` means within a group. Those not found are reported.
    fn resolve(&self, reference: &str, within: &Definition, builder: &mut InventoryBuilder) -> Vec<String> {
        let (source, pattern) = reference.split_once(':').unwrap_or((&within.source, reference));
        if pattern.contains('*') {
            let is_meant = |other: &&Definition| other.source == source && schema::matches(pattern, &other.name);
            if !self.definitions.iter().any(|other| is_meant(&other)) {
                builder.leave_out(&within.place, format!("@{} matches no group", cut(reference)));
            }
            // A group with a wildcard for this group's source would contain it in turn.
            let others = self.definitions.iter().filter(is_meant).filter(|other| !other.has_wildcard(&within.source));
            return others.map(|other| self.imported(other).to_owned()).collect();
        }
        let names =
            if pattern.contains('[') { ranges::expand_noderange(pattern) } else { Ok(vec![pattern.to_owned()]) };
        let mut found = Vec::new();
        for name in names.inspect_err(|problem| builder.leave_out(&within.place, problem)).unwrap_or_default() {
            let sources = self.imported.get(name.as_str());
            // The file does not say which source is the default one.
            let only =
                sources.filter(|all| all.len() == 1 && !reference.contains(':')).and_then(|all| all.values().next());
            match sources.and_then(|all| all.get(source)).or(only) {
                Some(group) => found.push(group.clone()),
                None => builder.leave_out(&within.place, format!("the source {source} has no group {:?}", cut(&name))),
            }
        }
        found
    }
}

impl Definition {
    /// Returns whether it refers to the groups of a source by a wildcard.
    fn has_wildcard(&self, source: &str) -> bool {
        let references = split(&self.nodes).into_iter().filter_map(|(_, word)| word.strip_prefix('@'));
        references.filter(|it| it.contains('*')).any(|it| it.split_once(':').map_or(&*self.source, |it| it.0) == source)
    }
}

fn parse(group: &Definition, all: &Names<'_>, builder: &mut InventoryBuilder) -> Result<Vec<Term>, InventoryError> {
    let mut terms = Vec::new();
    for (operator, word) in split(&group.nodes) {
        if let Some(reference) = word.strip_prefix('@') {
            let names = all.resolve(reference, group, builder);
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
