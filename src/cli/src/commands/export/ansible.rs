//! Exports an Ansible inventory, in the form that `ansible-inventory --list --export` prints.
//!
//! Ansible does not evaluate expressions, and orders groups by name. So a group gets the variables that are the same
//! for all of its hosts, and a host gets those that Ansible would otherwise resolve wrongly. The information that this
//! loses goes into a section of `_meta`, which Ansible ignores and an import into Collective reads:
//!
//! ```text
//! {"groups": {"rack1": {"hardwaremanagement.manager": "10.0.1.{n1+100}"}},       values as they were typed
//!  "hosts": {"n1": {"groups": "db,dc", "location.u": "{n1}"}},                  and the order of a node's groups
//!  "names": {"location_rack": "location.rack", "rack_1": "rack-1"}}             names that Ansible does not allow
//! ```

use std::borrow::Cow;
use std::cmp::Reverse;
use std::collections::{BTreeMap, BTreeSet};

use collective_inventory::{OUR_SECTION, ansible_host};
use collective_nodes::attributes::{EVERYTHING, GROUPS, NODERANGE};
use collective_nodes::expression::has_braces;
use serde_json::{Value as Json, json};

use super::formats::{Document, Fleet, Node, pretty};

/// Attributes by their names.
type Texts<'s> = BTreeMap<&'s str, Cow<'s, str>>;

/// Maps names to those that Ansible allows (letters, digits and underscores), and remembers the originals.
#[derive(Default)]
struct Names {
    is_exact: bool,
    /// The real name of each name that was given.
    given: BTreeMap<String, String>,
    /// The reverse of `given`.
    allowed: BTreeMap<String, String>,
}

impl Names {
    fn of(&mut self, name: &str) -> String {
        if self.is_exact {
            return name.to_owned();
        }
        if let Some(allowed) = self.allowed.get(name) {
            return allowed.clone();
        }

        let mut allowed: String =
            name.chars().map(|letter| if letter.is_ascii_alphanumeric() { letter } else { '_' }).collect();
        if allowed.starts_with(|first: char| first.is_ascii_digit()) {
            allowed.insert(0, '_');
        }
        while self.given.contains_key(&allowed) {
            allowed.push('_');
        }
        self.given.insert(allowed.clone(), name.to_owned());
        self.allowed.insert(name.to_owned(), allowed.clone());
        allowed
    }

    /// Converts the keys of an object to valid Ansible names.
    fn rename(&mut self, object: &mut Json) {
        if let Json::Object(entries) = object {
            *entries = std::mem::take(entries).into_iter().map(|(name, value)| (self.of(&name), value)).collect();
        }
    }

    /// Returns the names that differ from the real ones.
    fn changed(&self) -> BTreeMap<&str, &str> {
        let names = self.given.iter().map(|(given, name)| (given.as_str(), name.as_str()));
        names.filter(|(given, name)| given != name).collect()
    }
}

/// Creates an Ansible inventory. With `exact_names`, groups and variables have the names that they have here, which
/// Ansible reports or refuses.
pub(crate) fn ansible(fleet: &Fleet, exact_names: bool) -> String {
    let mut group_names = Names { is_exact: exact_names, ..Names::default() };
    let mut variable_names = Names { is_exact: exact_names, ..Names::default() };
    let (mut groups, our_groups) = groups(fleet);
    for part in groups.values_mut() {
        part.get_mut("vars").into_iter().for_each(|vars| variable_names.rename(vars));
    }

    // Of two names that differ only in forbidden characters, the later one in the file gets a suffix.
    let mut nodes = Vec::from_iter(&fleet.nodes);
    nodes.sort_unstable_by(|one, other| one.name.cmp(&other.name));
    let mut hosts = BTreeMap::new();
    let mut our_hosts = BTreeMap::new();
    for node in nodes {
        let variables = host_variables(fleet, node).into_iter();
        let variables = variables.map(|(name, value)| (variable_names.of(name), Json::from(value))).collect();
        hosts.insert(node.name.clone(), Document::formatted(&marked(Json::Object(variables)), 3));
        let ours = our_part(fleet, node);
        if !ours.is_empty() {
            our_hosts.insert(node.name.clone(), Document::formatted(&marked(json!(ours)), 4));
        }
    }

    let groups = groups.into_iter().map(|(name, part)| (group_names.of(name), Document::Tree(marked(part))));
    let mut inventory = BTreeMap::from_iter(groups);
    let mut ours = vec![("groups", Document::Tree(marked(json!(our_groups)))), ("hosts", Document::Object(our_hosts))];
    if !group_names.changed().is_empty() || !variable_names.changed().is_empty() {
        let names = json!({"groups": group_names.changed(), "variables": variable_names.changed()});
        ours.push(("names", Document::Tree(names)));
    }
    let meta = Document::object([(OUR_SECTION, Document::object(ours)), ("hostvars", Document::Object(hosts))]);
    inventory.insert("_meta".to_owned(), meta);
    pretty(&inventory)
}

fn marked(mut value: Json) -> Json {
    mark_unsafe(&mut value);
    value
}

/// Marks every string that Ansible could execute as a template. Other strings stay plain, for other readers of the
/// file.
fn mark_unsafe(value: &mut Json) {
    match value {
        Json::String(text) if may_be_template(text) => *value = json!({"__ansible_unsafe": text}),
        Json::Array(items) => items.iter_mut().for_each(mark_unsafe),
        Json::Object(entries) => entries.values_mut().for_each(mark_unsafe),
        _ => {}
    }
}

/// Returns whether a text is a template, or can become one: `#jinja2:` selects other delimiters, a brace at the end can
/// be joined to the next value, and backslash escapes can hide braces until a playbook parses the value as JSON or
/// YAML.
fn may_be_template(text: &str) -> bool {
    ["{{", "{%", "{#", "#jinja2:", "\\"].iter().any(|marker| text.contains(marker)) || text.ends_with('{')
}

/// Returns the groups for Ansible, and the values of each that its variables cannot express.
fn groups(fleet: &Fleet) -> (BTreeMap<&str, Json>, BTreeMap<&str, Texts<'_>>) {
    let mut inventory: BTreeMap<&str, Json> = BTreeMap::new();
    let mut our_groups: BTreeMap<&str, Texts<'_>> = BTreeMap::new();
    for (name, group) in &fleet.groups {
        let texts =
            group.attributes.iter().map(|(attribute, typed)| (attribute.as_str(), Cow::Borrowed(typed.as_str())));
        let (variables, ours): (Texts<'_>, Texts<'_>) =
            texts.partition(|(attribute, typed)| *attribute != NODERANGE && is_plain(typed));
        if !ours.is_empty() {
            our_groups.insert(name, ours);
        }
        let mut part = BTreeMap::new();
        if name != EVERYTHING {
            part.insert("hosts", json!(group.nodes));
        }
        if !variables.is_empty() {
            part.insert("vars", json!(variables));
        } else if name == EVERYTHING {
            // Ansible refuses a group with nothing in it.
            part.insert("hosts", json!([]));
        }
        inventory.insert(if name == EVERYTHING { "all" } else { name }, json!(part));
    }
    let in_groups: BTreeSet<&str> =
        fleet.groups.values().flat_map(|group| group.nodes.iter().map(String::as_str)).collect();
    let ungrouped: Vec<&str> =
        fleet.nodes.iter().map(|node| node.name.as_str()).filter(|name| !in_groups.contains(name)).collect();
    inventory.insert("ungrouped", json!({"hosts": ungrouped}));
    (inventory, our_groups)
}

/// Returns the variables that one host needs itself.
fn host_variables<'s>(fleet: &'s Fleet, node: &'s Node) -> BTreeMap<&'s str, &'s str> {
    let groups: Vec<_> = node.groups.iter().filter_map(|group| fleet.groups.get_key_value(group)).collect();
    let mut variables = BTreeMap::new();
    for held in &node.attributes {
        let Some(value) = held.value.as_deref() else { continue };
        let attribute = held.name().as_str();
        let is_set_by_group = held.from().is_some_and(|from| {
            let mut others = groups.iter().filter(|(name, _)| *name != from);
            is_plain(held.typed())
                && (from == EVERYTHING || groups.iter().any(|(name, _)| *name == from))
                && !others.any(|(_, group)| group.attributes.get(attribute).is_some_and(|other| other != value))
        });
        if !is_set_by_group {
            variables.insert(attribute, value);
        }
    }
    variables.extend(ansible_host(|attribute| node.value(attribute)).map(|address| ("ansible_host", address)));
    variables
}

/// Returns what Ansible's variables and groups cannot express about a node: the order of its groups, if Ansible has
/// another one, and its own values where the variables would not show that they are its own, or how they are computed.
fn our_part<'s>(fleet: &'s Fleet, node: &'s Node) -> Texts<'s> {
    let mut ours = Texts::new();
    let groups: Vec<&str> = node.groups.iter().map(String::as_str).filter(|g| fleet.groups.contains_key(*g)).collect();
    if !groups.is_sorted_by_key(|name| Reverse(*name)) {
        ours.insert(GROUPS, groups.join(",").into());
    }
    let groups: Vec<_> = groups.into_iter().chain([EVERYTHING]).filter_map(|group| fleet.groups.get(group)).collect();
    for held in node.attributes.iter().filter(|held| held.from().is_none()) {
        let inherited = groups.iter().find_map(|group| group.attributes.get(held.name().as_str()));
        let is_like_inherited = inherited.is_some_and(|typed| typed == held.typed() || !is_plain(typed));
        if held.value.as_deref() != Some(held.typed()) || is_like_inherited {
            ours.insert(held.name().as_str(), held.typed().into());
        }
    }
    ours
}

/// Returns whether a value is the same for every node.
fn is_plain(typed: &str) -> bool {
    !has_braces(typed)
}

#[cfg(test)]
mod tests {
    use super::super::formats::NodeValue;
    use super::super::formats::testing::{everything, fleet, read_back};
    use super::*;

    #[test]
    fn an_export_preserves_values_despite_ansible_group_precedence() {
        let inventory: Json = serde_json::from_str(&ansible(&fleet(), true)).expect("JSON");
        assert_eq!(inventory["all"]["vars"], json!({"collective.failback": "prefer", "dns.domain": "example.org"}));
        assert_eq!(inventory["rack1"], json!({"hosts": ["n1", "n2"], "vars": {"location.rack": "1-2"}}));
        assert_eq!(inventory["big"], json!({"hosts": ["n2", "n3"]}));
        let hosts = &inventory["_meta"]["hostvars"];
        assert_eq!(
            hosts["n2"],
            json!({"ansible_host": "192.0.2.2", "location.rack": "r2", "net.ipv4_address": "192.0.2.2"}),
            "rack1 and rack2 say different things of the rack"
        );
        assert_eq!(hosts["n1"].get("location.rack"), None, "its group says it");
        assert_eq!(hosts["n1"]["custom.braces"], "{n1}");
    }

    #[test]
    fn exported_names_are_valid_in_ansible_and_round_trip() {
        let text = ansible(&fleet(), false);
        let inventory: Json = serde_json::from_str(&text).expect("JSON");
        assert_eq!(inventory["rack1"]["vars"], json!({"location_rack": "1-2"}));
        let keys = |value: &Json| value.as_object().expect("an object").keys().cloned().collect::<Vec<_>>();
        let hosts = inventory["_meta"]["hostvars"].as_object().expect("hosts").values();
        let names = hosts.flat_map(keys).chain(keys(&inventory)).collect::<Vec<_>>();
        assert!(names.iter().all(|name| !name.contains(['.', '-'])), "{names:?}");
        assert_eq!(read_back(&text, "hosts.json"), everything());
        assert_eq!((Names::default().of("rack-1"), Names::default().of("2u")), ("rack_1".to_owned(), "_2u".to_owned()));
    }

    #[test]
    fn a_new_collective_has_a_group_of_all_nodes() {
        let empty = Fleet { groups: BTreeMap::from([(EVERYTHING.to_owned(), Default::default())]), ..Fleet::default() };
        let inventory: Json = serde_json::from_str(&ansible(&empty, false)).expect("JSON");
        assert_eq!(inventory["all"], json!({"hosts": []}));
    }

    #[test]
    fn reimporting_restores_the_data_that_ansible_cannot_express() {
        let mut fleet = fleet();
        assert_eq!(read_back(&ansible(&fleet, true), "hosts.json"), everything());
        // Cover a group order that differs from Ansible's, and a node value that equals the inherited one.
        fleet.nodes[1].groups.reverse();
        let mut replace = |node: usize, new: NodeValue| {
            let attributes = &mut fleet.nodes[node].attributes;
            attributes.retain(|held| held.name() != new.name());
            attributes.insert(attributes.partition_point(|held| held.name() < new.name()), new);
        };
        replace(1, NodeValue::new("location.rack", Some("1-2"), None, Some("rack1")));
        replace(0, NodeValue::new("location.rack", Some("1-2"), None, None));
        replace(0, NodeValue::new("custom.none", None, Some("{n2}"), None));
        let found = read_back(&ansible(&fleet, true), "hosts.json");
        for line in ["node n2 in rack1,rack2", "node n1 location.rack=1-2", "node n1 custom.none={n2}"] {
            assert!(found.iter().any(|found| found == line), "{line} in {found:#?}");
        }
        assert!(!found.iter().any(|line| line.starts_with("node n2 location.rack")), "{found:#?}");
    }

    #[test]
    fn a_host_has_the_values_of_a_group_that_is_left_out() {
        let mut fleet = fleet();
        fleet.groups.remove("rack1").expect("a group");
        let inventory: Json = serde_json::from_str(&ansible(&fleet, true)).expect("JSON");
        assert_eq!(inventory["_meta"]["hostvars"]["n1"]["location.rack"], "1-2");
    }

    #[test]
    fn edits_to_an_exported_file_take_effect_on_import() {
        let mut inventory: Json = serde_json::from_str(&ansible(&fleet(), true)).expect("JSON");
        let hosts = &mut inventory["_meta"]["hostvars"];
        hosts["n1"]["net.ipv4_address"] = json!("192.0.2.77");
        hosts["n1"]["custom.braces"] = json!("{n1+1}");
        hosts["n1"]["owner"] = json!("ann");
        hosts["n1"].as_object_mut().expect("variables").remove("custom.zeros");
        hosts["n3"] = json!({"ansible_host": "192.0.2.3"});
        inventory["rack2"]["hosts"] = json!(["n1"]);
        inventory["rack1"]["vars"]["net.ipv4_address"] = json!("192.0.3.{n1}");
        let found = read_back(&pretty(&inventory), "hosts.json");
        for line in [
            "node n1 net.ipv4_address=192.0.2.77",
            "node n1 custom.braces={{n1+1}}",
            "node n1 custom.owner=ann",
            "node n1 in rack2,rack1",
            "node n3 net.ipv4_address=192.0.2.3",
            "node n2 in rack1",
            "group rack1 net.ipv4_address=192.0.3.{n1}",
        ] {
            assert!(found.iter().any(|found| found == line), "{line} in {found:#?}");
        }
        assert!(!found.iter().any(|line| line.contains("custom.zeros")), "{found:#?}");
    }
}
