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

use super::formats::{Fleet, Node, pretty};

/// Attributes by their names.
type Texts<'s> = BTreeMap<&'s str, Cow<'s, str>>;

/// Maps names to those that Ansible allows (letters, digits and underscores), and remembers the originals.
#[derive(Default)]
struct Names {
    is_exact: bool,
    /// The real name of each name that was given.
    given: BTreeMap<String, String>,
}

impl Names {
    fn of(&mut self, name: &str) -> String {
        if self.is_exact {
            return name.to_owned();
        }
        let mut allowed: String =
            name.chars().map(|letter| if letter.is_ascii_alphanumeric() { letter } else { '_' }).collect();
        if allowed.starts_with(|first: char| first.is_ascii_digit()) {
            allowed.insert(0, '_');
        }
        while self.given.get(&allowed).is_some_and(|other| other != name) {
            allowed.push('_');
        }
        self.given.insert(allowed.clone(), name.to_owned());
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
    let mut inventory = inventory(fleet);
    let (mut groups, mut variables) =
        (Names { is_exact: exact_names, ..Names::default() }, Names { is_exact: exact_names, ..Names::default() });
    let mut meta = inventory.as_object_mut().and_then(|parts| parts.remove("_meta")).unwrap_or_default();
    for part in inventory.as_object_mut().into_iter().flat_map(|parts| parts.values_mut()) {
        part.get_mut("vars").into_iter().for_each(|vars| variables.rename(vars));
    }
    let hosts = meta.get_mut("hostvars").and_then(Json::as_object_mut);
    hosts.into_iter().flat_map(|hosts| hosts.values_mut()).for_each(|host| variables.rename(host));
    groups.rename(&mut inventory);
    if !groups.changed().is_empty() || !variables.changed().is_empty() {
        meta[OUR_SECTION]["names"] = json!({"groups": groups.changed(), "variables": variables.changed()});
    }
    inventory["_meta"] = meta;
    mark_unsafe(&mut inventory);
    pretty(&inventory)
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

fn inventory(fleet: &Fleet) -> Json {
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
    let hosts: BTreeMap<&str, BTreeMap<&str, &str>> =
        fleet.nodes.iter().map(|node| (node.name.as_str(), host_variables(fleet, node))).collect();
    let our_hosts = fleet.nodes.iter().map(|node| (node.name.as_str(), our_part(fleet, node)));
    let our_hosts: BTreeMap<&str, Texts<'_>> = our_hosts.filter(|(_, ours)| !ours.is_empty()).collect();
    inventory.insert("_meta", json!({OUR_SECTION: {"groups": our_groups, "hosts": our_hosts}, "hostvars": hosts}));
    json!(inventory)
}

/// Returns the variables that one host needs itself.
fn host_variables<'s>(fleet: &'s Fleet, node: &'s Node) -> BTreeMap<&'s str, &'s str> {
    let mut variables = BTreeMap::new();
    for (attribute, held) in &node.attributes {
        let Some(value) = &held.value else { continue };
        let from = held.from.as_ref().filter(|from| fleet.groups.contains_key(*from));
        let is_set_by_group = from.is_some_and(|from| {
            let mut others =
                node.groups.iter().filter(|group| *group != from).filter_map(|group| fleet.groups.get(group));
            is_plain(&held.typed)
                && !others.any(|group| group.attributes.get(attribute).is_some_and(|other| other != value))
        });
        if !is_set_by_group {
            variables.insert(attribute.as_str(), value.as_str());
        }
    }
    let value = |attribute: &str| node.attributes.get(attribute).and_then(|held| held.value.as_deref());
    variables.extend(ansible_host(value).map(|address| ("ansible_host", address)));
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
    let inherited = |attribute: &str| {
        let groups = groups.iter().copied().chain([EVERYTHING]).filter_map(|group| fleet.groups.get(group));
        groups.filter_map(|group| group.attributes.get(attribute)).next()
    };
    for (attribute, held) in node.attributes.iter().filter(|(_, held)| held.from.is_none()) {
        let is_like_inherited = inherited(attribute).is_some_and(|typed| *typed == held.typed || !is_plain(typed));
        if held.value.as_ref() != Some(&held.typed) || is_like_inherited {
            ours.insert(attribute, held.typed.as_str().into());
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
        let rack = |from| NodeValue { typed: "1-2".to_owned(), value: Some("1-2".to_owned()), from };
        fleet.nodes[1].attributes.insert("location.rack".to_owned(), rack(Some("rack1".to_owned())));
        fleet.nodes[0].attributes.insert("location.rack".to_owned(), rack(None));
        let nothing = NodeValue { typed: "{n2}".to_owned(), ..NodeValue::default() };
        fleet.nodes[0].attributes.insert("custom.none".to_owned(), nothing);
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
