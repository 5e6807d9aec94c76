//! Writes Collective's own inventory file. The text depends only on the values, so that two exports can be compared.

use std::cmp::Reverse;
use std::collections::{BTreeMap, BTreeSet};

use collective_nodes::attributes::{EVERYTHING, GROUPS, NODERANGE, NODES};
use collective_nodes::noderange;
use collective_types::name::{AttributeName, GroupName, NodeName};

use super::{MARK, NOT_SECRET, VERSION, is_range, seems_secret};
use crate::ranges::expand_noderange;

/// The longest line that yamllint accepts by default. It also accepts a longer one that is a single word.
const LINE_MAX: usize = 80;
/// The longest range that is used as a key. YAML limits the length of keys.
const KEY_MAX: usize = 200;
/// The most runs of names that are combined into blocks, which takes quadratic time.
const RUNS_MAX: usize = 1_000;
/// The words that some versions of YAML read as something other than text.
const RESERVED: [&str; 9] = ["y", "n", "yes", "no", "true", "false", "on", "off", "null"];

/// The own values of a node or group.
type Values = BTreeMap<AttributeName, String>;
/// The values in one entry of the file.
type Entry<'a> = BTreeMap<&'a AttributeName, &'a str>;

/// Returns the file for these groups and nodes. It covers the `noderange`, or else all nodes.
pub fn to_yaml(
    noderange: Option<&str>,
    groups: &BTreeMap<GroupName, Values>,
    nodes: &BTreeMap<NodeName, Values>,
) -> String {
    let mut text = format!("---\n{MARK}: {VERSION}\n");
    if let Some(noderange) = noderange {
        write_value(&mut text, "", NODERANGE, noderange);
    }

    // Somebody has chosen to store these without encryption.
    let all_values = groups.values().chain(nodes.values()).flatten();
    let suspects = all_values.filter(|(name, value)| seems_secret(name.as_str(), value));
    let not_secret: BTreeSet<&str> = suspects.map(|(name, _)| name.as_str()).collect();
    if !not_secret.is_empty() {
        write_list(&mut text, "", NOT_SECRET, not_secret.iter().copied());
    }

    text += &format!("\n{GROUPS}:\n");
    let (everything, others): (Vec<_>, Vec<_>) = groups.iter().partition(|(name, _)| name.as_str() == EVERYTHING);
    for (name, values) in everything.into_iter().chain(others) {
        let entry = values.iter().map(|(name, value)| (name, value.as_str())).collect();
        write_entry(&mut text, &scalar(name.as_str()), &entry);
    }

    text += &format!("\n{NODES}:\n");
    for ((.., key), entry) in node_entries(nodes) {
        // In a key, brackets and commas have no meaning to YAML.
        let is_plain = is_range(&key) && is_plain(&key.replace(['[', ']', ','], "-"));
        write_entry(&mut text, &if is_plain { key } else { scalar(&key) }, &entry);
    }
    text
}

/// Returns the entries of the nodes, ordered by their first node and then from wide to narrow. A value that several
/// nodes have is written once, under their range.
fn node_entries(nodes: &BTreeMap<NodeName, Values>) -> BTreeMap<(usize, Reverse<usize>, String), Entry<'_>> {
    let names: Vec<&str> = nodes.keys().map(NodeName::as_str).collect();

    let mut holders = BTreeMap::<_, Vec<usize>>::new();
    let mut without_values = Vec::new();
    for (position, values) in nodes.values().enumerate() {
        for (attribute, value) in values {
            holders.entry((attribute, value.as_str())).or_default().push(position);
        }
        if values.is_empty() {
            without_values.push(position);
        }
    }

    let mut by_holders = BTreeMap::from([(without_values, Entry::new())]);
    for ((attribute, value), positions) in holders {
        by_holders.entry(positions).or_default().insert(attribute, value);
    }

    let mut entries = BTreeMap::<_, Entry<'_>>::new();
    for (positions, values) in by_holders {
        for key in keys_of(positions.into_iter().map(|position| (names[position], position)).collect()) {
            entries.entry(key).or_default().extend(&values);
        }
    }
    entries
}

/// Returns keys that together name these nodes, each with the position of its first node and its number of nodes.
fn keys_of(mut nodes: BTreeMap<&str, usize>) -> Vec<(usize, Reverse<usize>, String)> {
    let mut keys = Vec::new();
    for range in ranges_of(&nodes) {
        // Unusual names may fold to a range that the reader would expand differently.
        let Ok(names) = expand_noderange(&range) else { continue };
        let positions: Option<BTreeSet<usize>> = names.iter().map(|name| nodes.get(name.as_str()).copied()).collect();
        if let Some(first) = positions.as_ref().and_then(BTreeSet::first) {
            keys.push((*first, Reverse(names.len()), range));
            for name in &names {
                nodes.remove(name.as_str());
            }
        }
    }
    keys.extend(nodes.into_iter().map(|(name, position)| (position, Reverse(1), name.to_owned())));
    keys
}

/// Returns the ranges among some names, such as `r[1-2]n[01-40]`.
fn ranges_of(nodes: &BTreeMap<&str, usize>) -> Vec<String> {
    if nodes.len() < 2 {
        return Vec::new();
    }
    let mut folded = noderange::fold(nodes.keys().copied());
    if split_list(&folded).count() <= RUNS_MAX {
        folded = noderange::fold_blocks(nodes.keys().copied());
    }
    split_list(&folded).filter(|part| is_range(part) && part.len() <= KEY_MAX).map(noderange::with_dashes).collect()
}

/// Splits a noderange at the commas outside of brackets.
fn split_list(folded: &str) -> impl Iterator<Item = &str> {
    let mut is_inside = false;
    folded.split(move |sign| {
        is_inside = (is_inside || sign == '[') && sign != ']';
        sign == ',' && !is_inside
    })
}

/// Writes a node, range or group with its values: on one line if they fit.
fn write_entry(text: &mut String, key: &str, entry: &Entry<'_>) {
    let groups = entry.iter().find(|(attribute, _)| attribute.as_str() == GROUPS).map(|(_, list)| list.split(','));
    let others = || entry.iter().filter(|(attribute, _)| attribute.as_str() != GROUPS);

    let mut pairs = Vec::from_iter(groups.clone().map(|groups| format!("{GROUPS}: {}", flow_list(groups))));
    pairs.extend(others().map(|(attribute, value)| format!("{attribute}: {}", scalar(value))));
    if write_if_short(text, &format!("  {key}: {{{}}}", pairs.join(", "))) {
        return;
    }

    *text += &format!("  {key}:\n");
    if let Some(groups) = groups {
        write_list(text, "    ", GROUPS, groups);
    }
    for (attribute, value) in others() {
        write_value(text, "    ", attribute.as_str(), value);
    }
}

/// Writes a key with its value, which gets a line of its own if it is long.
fn write_value(text: &mut String, indent: &str, key: &str, value: &str) {
    let value = scalar(value);
    if !write_if_short(text, &format!("{indent}{key}: {value}")) {
        *text += &format!("{indent}{key}:\n{indent}  {value}\n");
    }
}

/// Writes a key with a list, whose items get a line each if it is long.
fn write_list<'a>(text: &mut String, indent: &str, key: &str, items: impl Iterator<Item = &'a str> + Clone) {
    if !write_if_short(text, &format!("{indent}{key}: {}", flow_list(items.clone()))) {
        *text += &format!("{indent}{key}:\n");
        text.extend(items.map(|item| format!("{indent}  - {}\n", scalar(item))));
    }
}

/// Writes a line unless it is too long. Returns whether it was written.
fn write_if_short(text: &mut String, line: &str) -> bool {
    let is_short = line.chars().count() <= LINE_MAX;
    if is_short {
        text.extend([line, "\n"]);
    }
    is_short
}

fn flow_list<'a>(items: impl Iterator<Item = &'a str>) -> String {
    format!("[{}]", Vec::from_iter(items.map(scalar)).join(", "))
}

/// Returns whether every YAML parser reads a text as it is written.
fn is_plain(text: &str) -> bool {
    text.starts_with(|first: char| first.is_ascii_alphabetic())
        && text.bytes().all(|byte| byte.is_ascii_alphanumeric() || matches!(byte, b'.' | b'-' | b'_' | b'/'))
        && !RESERVED.iter().any(|word| text.eq_ignore_ascii_case(word))
}

/// Returns a text as a YAML scalar. Invisible characters are escaped, so that no editor changes them.
fn scalar(text: &str) -> String {
    if is_plain(text) {
        return text.to_owned();
    }
    let mut quoted = String::from('"');
    for sign in text.chars() {
        match sign {
            '"' | '\\' | '\n' | '\t' => quoted.extend(sign.escape_default()),
            _ if sign == ' ' || sign.is_ascii_graphic() || sign.is_alphanumeric() => quoted.push(sign),
            _ if sign.len_utf16() == 1 => quoted += &format!("\\u{:04x}", u32::from(sign)),
            _ => quoted += &format!("\\U{:08x}", u32::from(sign)),
        }
    }
    quoted + "\""
}
