//! Reads Collective's own inventory file, which people write by hand and keep in git.
//!
//! ```yaml
//! collective: 1
//! groups:
//!   rack1: {bmc: "10.0.1.{n1}"}
//! nodes:
//!   n[1-40]: {groups: [rack1]}
//!   n7: {location.u: 12}
//! ```
//!
//! Unlike the other readers, this one guesses nothing: whatever it does not understand is a mistake.

#[cfg(test)]
mod tests;
mod write;

use std::borrow::Cow;
use std::collections::{BTreeMap, BTreeSet};

use collective_import::Coverage;
use collective_nodes::attributes::derived::may_be_derived;
use collective_nodes::attributes::{self, EVERYTHING, GROUPS, NODERANGE, NODES, Owner};
use collective_nodes::expression::Expression;
use collective_nodes::noderange;
use collective_nodes::schema::{self, CANDIDATES, MANAGER};
use collective_types::name::{AttributeName, GroupName, NodeName, natural_cmp};

pub use self::write::to_yaml;
use super::builder::{InventoryBuilder, cut};
use super::tree::{Entries, Place, Tree, Value};
use super::{InventoryError, footprint, refuse, secrets};

/// The key that marks the format. Its value is [`VERSION`].
const MARK: &str = "collective";
const VERSION: &str = "1";
/// The key that lists the attributes whose values only look like secrets.
const NOT_SECRET: &str = "not-secret";
/// The beginning of the top-level keys that only hold anchors.
const EXTENSION: &str = "x-";

/// Returns whether a text has the line that marks the format. A ClusterShell group of that name has nodes instead.
pub(super) fn is_marked(text: &str) -> bool {
    let mut values = text.lines().filter_map(|line| line.strip_prefix(MARK)?.strip_prefix(':'));
    values.any(|value| is_version(value.split('#').next().unwrap_or_default().trim().trim_matches(['"', '\''])))
}

/// Returns whether a document has the key that marks the format. In other exports, its value is a map.
pub(super) fn is_one(tree: &Tree<'_>) -> bool {
    tree.get(MARK).and_then(|value| value.text()).is_some_and(|value| is_version(&value))
}

/// Refuses a document that has the keys of this format, but a misspelled mark. Any other reader would misread it.
pub(super) fn refuse_misspelled_mark(tree: &Tree<'_>) -> Result<(), InventoryError> {
    if tree.get(NODES).is_none() && tree.get(GROUPS).is_none() {
        return Ok(());
    }
    for (key, value) in &tree.entries() {
        let is_similar = strsim::damerau_levenshtein(&key.to_lowercase(), MARK) <= 2;
        if is_similar && value.text().is_some() {
            let cause = format!("unknown mark {:?}; a Collective inventory is marked by `collective: 1`", cut(key));
            return Err(refuse(Place::TOP.line_of(key, value).to_string(), cause));
        }
    }
    Ok(())
}

fn is_version(text: &str) -> bool {
    text.starts_with(|first: char| first.is_ascii_digit()) && text.parse::<f32>().is_ok()
}

/// Like [`read`], for the text of a file.
pub(super) fn read_text(text: &str, builder: &mut InventoryBuilder) -> Result<(), InventoryError> {
    read(&Tree::strict_yaml(text, &builder.memory)?, builder)
}

/// Reads a document.
///
/// # Errors
/// [`InventoryError`] if its version or its noderange is not understood, or if it exceeds a limit.
pub(super) fn read(tree: &Tree<'_>, builder: &mut InventoryBuilder) -> Result<(), InventoryError> {
    check_version(tree)?;
    builder.taken_for("a Collective inventory", false);
    (builder.has_own_all, builder.is_export) = (true, true);
    builder.plan.coverage = Coverage::Everything;

    let listed = tree.get(NOT_SECRET).and_then(|list| text_of(&list).ok()).unwrap_or_default();
    let not_secret = listed.split(',').map(|name| name.trim().to_owned()).collect();
    let mut reader = Reader { builder, names: BTreeMap::new(), not_secret };
    let top = reader.entries(tree, &Place::TOP);
    for (key, value) in &top {
        let place = Place::TOP.line_of(key, value);
        match &**key {
            MARK | NOT_SECRET | NODES => {}
            _ if key.starts_with(EXTENSION) => {}
            GROUPS => reader.read_groups(value, &place)?,
            NODERANGE => reader.builder.plan.coverage = coverage(value, &place)?,
            "rights" | "sites" | "secrets" => {
                reader.builder.leave_out(place, "rights, sites and secrets stay outside the file");
            }
            _ => reader.builder.leave_out(place, format!("unknown key {:?}; expected groups or nodes", cut(key))),
        }
    }

    // The nodes refer to the groups, wherever those are in the file.
    for (key, value) in top.iter().filter(|(key, _)| key == NODES) {
        reader.read_nodes(value, &Place::TOP.line_of(key, value))?;
    }
    builder.findings.sort_by_place();
    Ok(())
}

fn check_version(tree: &Tree<'_>) -> Result<(), InventoryError> {
    let Some(version) = tree.get(MARK) else {
        let cause = "a Collective inventory is one YAML document with the key `collective: 1`; for the YAML of \
            another tool, omit --format";
        return Err(refuse("", cause));
    };
    if version.text().as_deref() != Some(VERSION) {
        let place = Place::TOP.line_of(MARK, &version).to_string();
        return Err(refuse(place, "unknown version of the format; this release reads `collective: 1`"));
    }
    Ok(())
}

/// Reads the noderange of a file. Without it the file would cover all nodes, so a mistake refuses the whole file.
fn coverage(value: &Tree<'_>, place: &Place<'_>) -> Result<Coverage, InventoryError> {
    let text = text_of(value).map_err(|why| refuse(place.to_string(), format!("{NODERANGE}: {why}")))?;
    match noderange::parse(&text) {
        Ok(_) => Ok(Coverage::Noderange(text.into_owned())),
        Err(error) => Err(refuse(place.to_string(), format!("invalid noderange {:?}: {}", cut(&text), error.problem))),
    }
}

/// An attribute with a valid value.
struct Setting<'a> {
    attribute: AttributeName,
    value: Cow<'a, str>,
    place: Place<'a>,
}

struct Reader<'b> {
    builder: &'b mut InventoryBuilder,
    /// The attribute that each key stands for, or why there is none.
    names: BTreeMap<String, Result<AttributeName, String>>,
    not_secret: BTreeSet<String>,
}

impl Reader<'_> {
    /// Returns the entries of a map, without those that are invalid or repeat a key. A key without a value is an empty
    /// map.
    fn entries<'a>(&mut self, tree: &Tree<'a>, place: &Place<'_>) -> Entries<'a> {
        if !matches!(*tree.open(), Value::Map(_) | Value::Nothing) {
            self.builder.leave_out(place, "expected NAME: VALUE on the lines below, or in braces");
        }

        let mut seen = BTreeSet::new();
        let mut entries = tree.entries();
        entries.retain(|(key, value)| {
            if let Value::Invalid(why) = &*value.open() {
                self.builder.leave_out(place.line_of(key, value), why);
                return false;
            }
            let is_first = seen.insert(key.clone());
            if !is_first {
                self.builder.leave_out(place.line_of(key, value), format!("the key {:?} appears twice", cut(key)));
            }
            is_first
        });
        entries
    }

    fn read_groups(&mut self, tree: &Tree<'_>, above: &Place<'_>) -> Result<(), InventoryError> {
        for (name, body) in &self.entries(tree, above) {
            let place = above.line_of(name, body);
            let Some(group) = self.builder.group(name, place) else { continue };

            let entries = self.entries(body, &place);
            let settings = self.settings(&entries, &place);
            let is_dynamic = name != EVERYTHING && settings.iter().any(|it| it.attribute.as_str() == NODERANGE);
            let owner = Owner::Group(group);
            for Setting { attribute, value, place } in settings {
                self.builder.check_room(1, value.len(), place)?;
                let why = match attribute.as_str() {
                    GROUPS => "only nodes can belong to groups",
                    NODERANGE if !is_dynamic => "the group everything always contains all nodes",
                    name if is_dynamic && name != NODERANGE => "a group with a noderange cannot have attributes",
                    _ => {
                        self.record_place(&owner, &attribute, &place);
                        self.builder.put(&owner, attribute, &value);
                        continue;
                    }
                };
                self.builder.leave_out(place, why);
            }
        }
        Ok(())
    }

    fn read_nodes(&mut self, tree: &Tree<'_>, above: &Place<'_>) -> Result<(), InventoryError> {
        let entries = self.entries(tree, above);

        let mut expanded = Vec::with_capacity(entries.len());
        for (key, body) in &entries {
            let place = above.line_of(key, body);
            let nodes = if is_range(key) {
                self.builder.nodes(key, true, &place.to_string())?
            } else {
                Vec::from_iter(self.builder.node(key, place)?)
            };
            expanded.push((key, body, nodes));
        }

        // The keys of a map have no order. So the ranges are read from narrow to wide, and then the single nodes, which
        // override them.
        expanded.sort_by(|(key, _, nodes), (other_key, _, other_nodes)| {
            let by_width = (!is_range(key), nodes.len()).cmp(&(!is_range(other_key), other_nodes.len()));
            by_width.then_with(|| natural_cmp(key, other_key)).then_with(|| key.cmp(other_key))
        });
        for (key, body, nodes) in expanded {
            let place = above.line_of(key, body);
            let entries = self.entries(body, &place);
            for setting in self.settings(&entries, &place) {
                self.builder.check_room(nodes.len(), nodes.len() * setting.value.len(), setting.place)?;
                match setting.attribute.as_str() {
                    GROUPS => self.join(&nodes, &setting, !is_range(key))?,
                    NODERANGE => self.builder.leave_out(setting.place, "only groups can have a noderange"),
                    _ => self.set(&nodes, &setting, !is_range(key)),
                }
            }
        }
        Ok(())
    }

    /// Sets a value on nodes. Unless it `overrides`, it must agree with the value that a node has from another range.
    fn set(&mut self, nodes: &[NodeName], Setting { attribute, value, place }: &Setting<'_>, overrides: bool) {
        let mut conflict = None;
        for node in nodes {
            let owner = Owner::Node(node.clone());
            let earlier = self.builder.put(&owner, attribute.clone(), value);
            if let Some(earlier) = earlier.filter(|earlier| earlier != value)
                && !overrides
            {
                self.builder.put(&owner, attribute.clone(), &earlier);
                conflict.get_or_insert(node);
            } else {
                self.record_place(&owner, attribute, place);
            }
        }
        if let Some(node) = conflict {
            self.builder.leave_out(place, format!("another range gives {node} a different {attribute}"));
        }
    }

    /// Records the place of a value that names members. Only the daemon knows whether they exist.
    fn record_place(&mut self, owner: &Owner, attribute: &AttributeName, place: &Place<'_>) {
        if matches!(attribute.as_str(), MANAGER | CANDIDATES) && self.builder.memory.grants(footprint::OWNER_BYTES) {
            let places = self.builder.plan.places.entry(owner.clone()).or_default();
            places.retain(|(other, _)| other != attribute);
            places.push((attribute.clone(), place.to_string()));
        }
    }

    /// Adds nodes to groups: after those that they have from earlier entries, or before them if it `overrides`.
    fn join(&mut self, nodes: &[NodeName], setting: &Setting<'_>, overrides: bool) -> Result<(), InventoryError> {
        let names: Vec<_> = setting.value.split(',').map(str::trim).filter(|name| !name.is_empty()).collect();
        for name in names.iter().filter(|name| **name != EVERYTHING) {
            self.builder.check_room(nodes.len(), 0, setting.place)?;
            match GroupName::new(name).ok().filter(|group| self.builder.plan.groups.contains(group)) {
                None => self.builder.leave_out(setting.place, format!("the file defines no group {:?}", cut(name))),
                Some(group) if self.builder.plan.noderange(&group).is_some() => {
                    self.builder.leave_out(setting.place, format!("the noderange of {group} decides its nodes"));
                }
                Some(group) => nodes.iter().for_each(|node| self.builder.join(node, &group)),
            }
        }
        if overrides {
            nodes.iter().for_each(|node| self.builder.rank_groups(node, &names));
        }
        Ok(())
    }

    /// Returns the valid attributes among the entries of a node or group, and reports the others.
    fn settings<'a>(&mut self, entries: &'a Entries<'a>, above: &'a Place<'a>) -> Vec<Setting<'a>> {
        let mut settings: Vec<Setting<'a>> = Vec::with_capacity(entries.len());
        for (key, tree) in entries {
            let place = above.line_of(key, tree);
            let read = self.attribute(key).and_then(|attribute| {
                // An alias such as `bmc` may stand beside the full name.
                if attribute.as_str() != key && entries.iter().any(|(other, _)| other == attribute.as_str()) {
                    return Err(format!("{attribute} appears twice"));
                }
                let value = text_of(tree).map_err(|why| format!("{attribute}: {why}"))?;
                // Every local user could read it, and the message must not repeat it.
                if seems_secret(attribute.as_str(), &value) && !self.not_secret.contains(attribute.as_str()) {
                    let remedy = format!("if it is none, list the attribute under `{NOT_SECRET}`");
                    return Err(format!(
                        "{attribute} looks like a secret, and secrets stay outside the file; {remedy}"
                    ));
                }
                Ok((attribute, value))
            });

            match read {
                Ok((attribute, value)) => match check_value(attribute.as_str(), &value) {
                    Ok(()) => settings.push(Setting { attribute, value, place }),
                    Err(rule) => {
                        self.builder.plan.has_dropped_rows = true;
                        self.builder.report_invalid(key, &value, &rule, &place);
                    }
                },
                Err(why) => self.builder.leave_out(place, why),
            }
        }
        // The builder sorts the values of a node, which takes linear time if they arrive in order.
        settings.sort_by(|one, other| one.attribute.cmp(&other.attribute));
        settings
    }

    /// Returns the attribute that a key stands for.
    fn attribute(&mut self, key: &str) -> Result<AttributeName, String> {
        if let Some(known) = self.names.get(key) {
            return known.clone();
        }
        if !self.builder.memory.grants(footprint::of_name(key)) {
            return Err(String::new());
        }

        let found = match attributes::check_name(key) {
            _ if key == NODES => Err("to put nodes into a group, list it in their `groups`".to_owned()),
            Ok(name) if schema::is_sealed(name.as_str()) => {
                Err(format!("{name}: secrets stay outside the file; set it with `collective attrib`"))
            }
            Ok(name) => Ok(name),
            Err(error) => Err(error.to_string()),
        };
        self.builder.plan.scope.attributes.extend(found.iter().map(ToString::to_string));
        self.names.insert(key.to_owned(), found.clone());
        found
    }
}

/// Returns whether a key under `nodes` is a range. Any other key is one name, even if it looks like `n1-n4`.
fn is_range(key: &str) -> bool {
    key.contains(['[', ','])
}

/// Returns a value as it is written. The items of a list are joined by commas.
fn text_of<'a>(tree: &Tree<'a>) -> Result<Cow<'a, str>, Cow<'a, str>> {
    match &*tree.open() {
        Value::Text(text) | Value::Plain(text) => Ok(text.clone()),
        Value::List(items) => {
            let item_text = |item: &Tree<'a>| match &*item.open() {
                Value::Invalid(why) => Err(why.clone()),
                _ => item.text().ok_or_else(|| "each item of a list must be a text".into()),
            };
            Ok(items.iter().map(item_text).collect::<Result<Vec<_>, _>>()?.join(",").into())
        }
        Value::Nothing => {
            Err("the value is missing; write \"\" for an empty one, and put the word null in quotes".into())
        }
        Value::Sealed => Err("secrets stay outside the file".into()),
        Value::Invalid(why) => Err(why.clone()),
        Value::Map(_) | Value::Closed(_) => Err("expected a text, not a map; put an expression in quotes".into()),
    }
}

/// Returns whether free text is likely to be a secret.
fn seems_secret(attribute: &str, value: &str) -> bool {
    match attribute.strip_prefix("custom.") {
        Some(name) => secrets::is_secret(name, value),
        None => attribute.starts_with("info.") && secrets::is_secret_value(value),
    }
}

/// Checks a value as `collective attrib` does. The error is the end of a sentence that begins with the value.
fn check_value(attribute: &str, value: &str) -> Result<(), String> {
    if attribute == NODERANGE || (attribute == CANDIDATES && !value.is_empty()) {
        noderange::parse(value).map_err(|error| format!("is not a noderange: {}", error.problem))?;
    }

    // Other tools use braces for various purposes, so free text that was imported from them may be no expression.
    let is_free_text = attribute.starts_with("custom.") || attribute.starts_with("info.");
    if value.contains('{') && may_be_derived(attribute) && !is_free_text {
        Expression::parse(value).map_err(|error| format!("is not a valid expression: {}", error.problem))?;
    }
    schema::check_value(attribute, value)
}
