//! `collective inventory --store`: saves the hardware inventory that nodes report in their attributes.
//!
//! It is sent as one import, so it is accepted or rejected as a whole, and one `undo` reverts it.

use crate::hints::shell_word;
use collective_nodes::identity::{Key, SERIAL};
use std::collections::{BTreeMap, BTreeSet};

use collective_api::{ActionResult, Done, EntityAttributes, ErrorCode, Import, Note, Ran, Request, Target, call};
use collective_inventory::{FileFormat, OUR_SECTION, hardware_address};
use collective_nodes::attributes::EVERYTHING;
use collective_nodes::expression::Expression;
use collective_nodes::schema;
use collective_types::count::count;
use serde::Serialize;
use serde_json::json;

use super::inventory::facts;
use crate::commands::run::trouble;
use crate::context::{Context, Failure};
use crate::format::fold_for_people;
use crate::options::Format;
use crate::text::Text;
use crate::timeouts::MANY_TIMEOUT;

/// The facts that have one attribute each.
const IDENTITY: [(&str, &str); 3] = [("model", "id.model"), ("serial", "id.serial"), ("uuid", "id.uuid")];
/// The name prefix of the networks that are created for unassigned MAC addresses.
const NETWORK: &str = "net.nic";

/// The values that were stored, and those that were skipped.
#[derive(Debug, Default, Serialize)]
struct Stored<'a> {
    schema: &'static str,
    dry_run: bool,
    /// The label of the change, for `attrib undo`.
    change: Option<String>,
    values: Vec<Value<'a>>,
    /// The values that differ but were left unchanged.
    left: Vec<Remark<'a>>,
    /// The nodes that keep their values because they returned no inventory.
    unanswered: Vec<Remark<'a>>,
}

#[derive(Debug, Serialize)]
struct Value<'a> {
    node: &'a str,
    attribute: String,
    old: Option<&'a str>,
    new: String,
}

#[derive(Debug, Serialize)]
struct Remark<'a> {
    node: &'a str,
    message: String,
}

/// Stores the inventory of the nodes that responded, and prints the new and changed values.
pub(super) fn store(cx: &mut Context<'_, '_>, ran: &Ran, dry_run: bool) -> Result<(), Failure> {
    let all_nodes = read_all_nodes(cx)?;
    let mut stored = Stored { schema: "collective.stored/1", dry_run, ..compare(ran, &all_nodes) };
    if !dry_run {
        stored.change = write(cx, &stored.values)?;
    }
    let nodes: BTreeSet<_> = stored.values.iter().map(|value| value.node).collect();
    let text = match cx.format {
        Format::Names => Text::of_lines(&nodes),
        Format::Fold => Text::of_lines([fold_for_people(nodes)]),
        _ => stored.text(nodes.len()),
    };
    cx.print_document(&stored, &text)?;
    if let Some(Remark { node, message }) = stored.unanswered.first() {
        let nodes = fold_for_people(stored.unanswered.iter().map(|remark| remark.node));
        cx.note(format!("nothing was stored for nodes that returned no inventory: {nodes} ({node}: {message})"))?;
    }
    stored.change.iter().try_for_each(|change| cx.note(format!("to undo it: collective attrib undo --change {change}")))
}

/// The result of comparing newly adopted nodes with their BMCs.
#[derive(Debug, Default)]
pub(crate) struct Identities {
    /// The nodes whose BMC accepted the login and reported no other serial number.
    pub(crate) verified: BTreeSet<String>,
    /// The nodes that have another serial number than their BMC reports. Nothing is stored for them.
    pub(crate) mismatches: BTreeSet<String>,
    /// The ID of the change that has stored the values.
    pub(crate) change: Option<String>,
}

/// Stores the inventory of newly adopted nodes, and prints only notes.
pub(crate) fn store_identities(cx: &mut Context<'_, '_>, mut ran: Ran) -> Result<Identities, Failure> {
    let all_nodes = read_all_nodes(cx)?;
    let mut mismatches = BTreeSet::new();
    for Value { node, attribute, old, new } in compare(&ran, &all_nodes).values {
        if attribute == SERIAL
            && let Some(old) = old
            && Key::serial(old).is_some_and(|old| Some(old) != Key::serial(&new))
        {
            cx.note(Note::caution(format!(
                "{node} has the serial number {old}, but its BMC reports {new}; check the cabling"
            )))?;
            mismatches.insert(node.to_owned());
        }
    }
    ran.results.retain(|result| !mismatches.contains(result.node.as_str()));
    let stored = compare(&ran, &all_nodes);
    let change = write(cx, &stored.values)?;
    if change.is_some() {
        cx.note(format!("stored {} from the BMCs", count(stored.values.len(), "value")))?;
    }
    if let Some(Remark { node, message }) = stored.unanswered.first() {
        let nodes = fold_for_people(stored.unanswered.iter().map(|remark| remark.node));
        cx.note(Note::caution(format!("no inventory was read from {nodes} ({node}: {message})")))?;
        cx.note(format!("to try again: collective inventory {} --store", shell_word(&nodes)))?;
    }
    let succeeded = ran.results.iter().filter(|result| result.status == Some(0));
    Ok(Identities { verified: succeeded.map(|result| result.node.to_string()).collect(), mismatches, change })
}

/// Reads the identities of all nodes, because another node may have a machine's address.
fn read_all_nodes(cx: &mut Context<'_, '_>) -> Result<Vec<EntityAttributes>, Failure> {
    let names = ["id.*", "net.*hwaddr", &format!("{NETWORK}*")].map(str::to_owned).to_vec();
    let target = Target::Nodes(format!("@{EVERYTHING}"));
    let request = |stale| call::Attributes { target: target.clone(), names: names.clone(), blame: false, stale };
    let found = match cx.call(request(false), MANY_TIMEOUT) {
        // A partitioned site has only a copy of the other nodes. Its write needs the quorum of its own nodes.
        Err(Failure::Refused(refusal)) if refusal.code == ErrorCode::NoQuorum => cx.call(request(true), MANY_TIMEOUT),
        found => found,
    };
    Ok(found?.nodes)
}

/// Writes values, and returns the label of the change.
fn write(cx: &mut Context<'_, '_>, values: &[Value<'_>]) -> Result<Option<String>, Failure> {
    if values.is_empty() {
        return Ok(None);
    }
    Ok(Done::try_from(cx.request(&import_of(values), MANY_TIMEOUT)?)?.change)
}

/// Returns what to store, given the attributes of all nodes.
fn compare<'a>(ran: &'a Ran, all_nodes: &'a [EntityAttributes]) -> Stored<'a> {
    let known: BTreeMap<_, _> = all_nodes.iter().map(|node| (node.node.as_str(), node)).collect();
    let mut holders = BTreeMap::new();
    for node in all_nodes {
        holders.extend(stored_macs(node).map(|(attribute, mac)| (mac, (node.node.as_str(), attribute))));
    }
    let mut claims: BTreeMap<String, usize> = BTreeMap::new();
    ran.results.iter().flat_map(read_macs).for_each(|mac| *claims.entry(mac).or_default() += 1);
    let mut stored = Stored::default();
    for result in &ran.results {
        let node = result.node.as_str();
        // An import would define a node again that was removed meanwhile.
        let Some(own) = known.get(node) else { continue };
        if facts(result).next().is_none() {
            let stderr = if result.error.is_none() { result.lines(true).last().map(str::to_owned) } else { None };
            let message =
                stderr.or_else(|| trouble(result)).unwrap_or_else(|| "the BMC returned no inventory data".to_owned());
            stored.unanswered.push(Remark { node, message });
            continue;
        }
        stored.compare_identity(result, own);
        let (read, mut number) = (read_macs(result), 0);
        let mut remarks = Vec::new();
        for mac in read.iter().filter(|mac| stored_macs(own).all(|(_, held)| held != **mac)) {
            if let Some((other, attribute)) = holders.get(mac) {
                remarks.push(format!("{mac} was not stored: it is already {attribute} of {other}"));
            } else if claims.get(mac).is_some_and(|machines| *machines > 1) {
                remarks.push(format!("{mac} was not stored: other nodes report the same MAC address"));
            } else {
                number = free_network(own, number);
                let attribute = format!("{NETWORK}{number}.hwaddr");
                stored.values.push(Value { node, attribute, old: None, new: mac.clone() });
            }
        }
        let others = stored_macs(own).filter(|(_, mac)| !read.is_empty() && !read.contains(mac));
        remarks.extend(
            others.map(|(attribute, mac)| format!("kept {attribute}={mac}, although the BMC does not list it")),
        );
        stored.left.extend(remarks.into_iter().map(|message| Remark { node, message }));
    }
    stored
}

impl<'a> Stored<'a> {
    fn compare_identity(&mut self, result: &'a ActionResult, own: &'a EntityAttributes) {
        let (node, before) = (result.node.as_str(), self.values.len());
        let mut kept = Vec::new();
        for (fact, attribute) in IDENTITY {
            let old = values(own).find(|(name, _)| *name == attribute).map(|(_, value)| value);
            let Some((_, new)) = facts(result).find(|(name, _)| *name == fact) else {
                kept.extend(old.map(|old| format!("kept {attribute}={old}: the BMC reported no value")));
                continue;
            };
            if old.is_some_and(|old| old.eq_ignore_ascii_case(new)) {
                continue;
            }
            if can_be_stored(attribute, new) {
                self.values.push(Value { node, attribute: attribute.to_owned(), old, new: new.to_owned() });
            } else {
                self.left.push(Remark {
                    node,
                    message: format!("{attribute} was not stored: {new:?} is not a valid value"),
                });
            }
        }
        // A changed value may mean that the hardware was replaced.
        if self.values[before..].iter().any(|value| value.old.is_some()) {
            self.left.extend(kept.into_iter().map(|message| Remark { node, message }));
        }
    }

    /// Returns the text output. Differences come last, so that thousands of new values do not hide them.
    fn text(&self, nodes: usize) -> String {
        let mut text = Text::default();
        let (differing, new): (Vec<_>, Vec<_>) = self.values.iter().partition(|value| value.old.is_some());
        for Value { node, attribute, old, new } in new.iter().chain(&differing) {
            let old = old.map(|old| format!("{old} -> ")).unwrap_or_default();
            text.line(format_args!("{node}: {attribute}: {old}{new}"));
        }
        self.left.iter().for_each(|Remark { node, message }| text.line(format_args!("{node}: {message}")));
        let verb = if self.dry_run { "would be stored" } else { "stored" };
        if self.values.is_empty() {
            text.line("nothing new to store");
        } else {
            let (values, nodes) = (count(self.values.len(), "value"), count(nodes, "node"));
            text.line(format_args!("{values} of {nodes} {verb}: {} new, {} changed", new.len(), differing.len()));
        }
        text.finish()
    }
}

/// Returns the attributes of a node that have a value, its own or an inherited one.
fn values(node: &EntityAttributes) -> impl Iterator<Item = (&str, &str)> {
    let values = node.attributes.iter().filter_map(|(name, held)| Some((name.as_str(), held.value.as_deref()?)));
    values.filter(|(_, value)| !value.is_empty())
}

/// Returns the hardware addresses in a node's attributes, in one spelling. A team of interfaces may have several.
fn stored_macs(node: &EntityAttributes) -> impl Iterator<Item = (&str, String)> {
    values(node).filter(|(name, _)| name.ends_with(".hwaddr")).flat_map(|(name, value)| {
        let each = || value.split([',', ';', ' ', '|']).filter_map(hardware_address).collect();
        hardware_address(value).map_or_else(each, |mac| vec![mac]).into_iter().map(move |mac| (name, mac))
    })
}

/// Returns the distinct MAC addresses that a node reported.
pub(super) fn read_macs(result: &ActionResult) -> Vec<String> {
    let mut seen = BTreeSet::new();
    let macs = facts(result).filter(|(name, _)| *name == "mac").filter_map(|(_, mac)| hardware_address(mac));
    macs.filter(|mac| mac.contains(|sign| !matches!(sign, '0' | ':')) && seen.insert(mac.clone())).collect()
}

/// Returns the next network number that no attribute of the node uses. A used one may describe another NIC.
fn free_network(node: &EntityAttributes, after: usize) -> usize {
    let is_used = |number: &usize| {
        let start = format!("{NETWORK}{number}.");
        node.attributes.iter().any(|(name, held)| name.as_str().starts_with(&start) && *held != Default::default())
    };
    (after + 1..).find(|number| !is_used(number)).unwrap_or_default()
}

/// Returns whether this text round-trips through an attribute unchanged.
fn can_be_stored(attribute: &str, text: &str) -> bool {
    schema::check_value(attribute, &Expression::literal(text.to_owned())).is_ok()
}

/// Returns the request that writes the values. In a dump of Confluent, a `value` is never an expression.
fn import_of(values: &[Value<'_>]) -> Request {
    let mut nodes: BTreeMap<_, BTreeMap<_, _>> = BTreeMap::new();
    for Value { node, attribute, new, .. } in values {
        nodes.entry(node).or_default().insert(attribute, json!({ "value": new }));
    }
    // Collective's own section stops the import from guessing that a value is a secret.
    let document = json!({ "nodegroups": {}, "nodes": nodes, OUR_SECTION: {} }).to_string();
    Request::Import(Import::of(FileFormat::Confluent, document))
}
