//! Exports a directory for `confluentdbutil restore`: nodes and groups, the key for their secrets, and the next free
//! index.
//!
//! `restore` rejects the whole directory if it contains one unknown attribute, one expression that it cannot parse, or
//! one boolean given as a string. So data that Confluent would not understand goes into a separate section. Confluent
//! ignores that section, and an import into Collective reads it last.

mod values;

use std::collections::{BTreeMap, BTreeSet};

use collective_inventory::{DumpKey, OUR_SECTION, dump_value};
use collective_nodes::attributes::{EVERYTHING, GROUPS, NODERANGE};
use collective_nodes::expression::Expression;
use collective_nodes::noderange::{self, fold};
use collective_nodes::schema::{self, CONTROLLER, INDEX, MANAGER, Values};
use collective_types::name::MemberName;
use serde_json::{Value as Json, json};

use super::formats::{Document, Fleet, Group, Node, pretty};
use crate::format::fold_for_people;
use crate::render::shortened;

/// The maximum number of names in one note.
const NAMES_MAX: usize = 5;
const METHOD: &str = "hardwaremanagement.method";

/// An export for Confluent.
#[derive(Debug)]
pub(crate) struct Dump {
    /// The content of main.json.
    pub(crate) main: Document,
    /// The content of globals.json. Without it, a new node could get the index of another one.
    pub(crate) globals: String,
    /// Notes for users about what is different in Confluent.
    pub(crate) notes: Vec<String>,
}

/// Groups with their attributes.
type Section = BTreeMap<String, BTreeMap<String, Json>>;

/// A dump that is being written.
#[derive(Default)]
struct Writer<'k> {
    /// The key that seals the secrets. If none, they are in plain text.
    key: Option<&'k DumpKey>,
    /// The members, whose names replace a pattern among the candidates.
    members: BTreeSet<MemberName>,
    /// The number of secrets that were sealed.
    sealed: u64,
    /// Attributes that Confluent does not have.
    unknown: BTreeSet<String>,
    /// Expressions that Confluent cannot parse, and that are replaced by their present values.
    worked_out: BTreeSet<String>,
    /// Expressions of groups that Confluent cannot parse, and that are left out.
    left_out: BTreeSet<String>,
    /// Groups whose noderange Confluent would misinterpret.
    fixed: BTreeSet<String>,
}

/// Creates an export for Confluent. Secrets are in plain text, unless there is a new key to seal them.
pub(crate) fn dump(fleet: &Fleet, key: Option<&DumpKey>) -> Dump {
    let mut writer = Writer { key, members: fleet.members.clone(), ..Writer::default() };
    let mut groups = Section::new();
    let mut our_groups = Section::new();
    // This group has every node, and `restore` refuses nodes in groups that do not exist.
    groups.entry(EVERYTHING.to_owned()).or_default().insert("nodes".to_owned(), json!([]));
    let node_names: BTreeSet<&str> = fleet.nodes.iter().map(|node| node.name.as_str()).collect();
    for (name, group) in &fleet.groups {
        let mut theirs = BTreeMap::new();
        let mut ours = BTreeMap::new();
        if let Some(typed) = group.attributes.get(NODERANGE) {
            let known = writer.noderange(fleet, &node_names, name, typed, group);
            if known.as_ref() != Some(typed) {
                ours.insert(NODERANGE.to_owned(), json!({"value": typed}));
            }
            theirs.extend(known.map(|known| (NODERANGE.to_owned(), json!({"value": known}))));
        }
        let is_dynamic = group.attributes.contains_key(NODERANGE);
        for (attribute, typed) in group.attributes.iter().filter(|(attribute, _)| *attribute != NODERANGE) {
            // Confluent refuses a noderange together with other attributes.
            let known = if is_dynamic { None } else { writer.attribute(name, attribute, typed, None) };
            if known.as_ref().is_none_or(|known| known.is_other) {
                ours.insert(attribute.clone(), writer.own(attribute, typed));
            }
            theirs.extend(known.map(|known| (attribute.clone(), known.json)));
        }
        theirs.insert("nodes".to_owned(), if is_dynamic { json!([]) } else { json!(group.nodes) });
        groups.insert(name.clone(), theirs);
        our_groups.extend(Some((name.clone(), ours)).filter(|(_, ours)| !ours.is_empty()));
    }

    let mut nodes = BTreeMap::new();
    let mut our_nodes = BTreeMap::new();
    let mut next_index = 1;
    for node in &fleet.nodes {
        let is_known = |group: &&str| fleet.groups.contains_key(*group);
        let listed = node.groups.iter().map(String::as_str).filter(is_known);
        let listed: Vec<&str> = listed.chain([EVERYTHING]).collect();
        let mut theirs = BTreeMap::from([(GROUPS, json!(listed))]);
        let mut ours = BTreeMap::new();
        for held in node.attributes.iter().filter(|held| held.from().is_none()) {
            let attribute = held.name().as_str();
            let known = writer.attribute(&node.name, attribute, held.typed(), held.value.as_deref());
            if known.as_ref().is_none_or(|known| known.is_other) {
                ours.insert(attribute, writer.own(attribute, held.typed()));
            }
            theirs.extend(known.map(|known| (attribute, known.json)));
        }
        // From release 4.0 on, Confluent has no default protocol.
        if let Some(method) = default_method(node) {
            let own = theirs.insert(METHOD, json!({"value": method}));
            ours.entry(METHOD).or_insert(own.unwrap_or(Json::Null));
        }
        let index = theirs.get(INDEX).and_then(|index| index["value"].as_u64());
        next_index = next_index.max(index.unwrap_or(0) + 1);
        nodes.insert(node.name.clone(), Document::formatted(&theirs, 2));
        if !ours.is_empty() {
            our_nodes.insert(node.name.clone(), Document::formatted(&ours, 3));
        }
    }

    // An import trusts the names in a dump that has this section, even if it is empty.
    let ours = [("nodegroups", Document::formatted(&our_groups, 2)), ("nodes", Document::Object(our_nodes))];
    let main = Document::object([
        ("nodegroups", Document::formatted(&groups, 1)),
        ("nodes", Document::Object(nodes)),
        ("usergroups", Document::object([])),
        ("users", Document::object([])),
        (OUR_SECTION, Document::object(ours)),
    ]);
    let notes = [writer.notes(), notes_on_nodes(fleet)].concat();
    Dump { main, globals: pretty(&json!({"max_node_index": next_index})), notes }
}

/// Returns the protocol that Collective uses for a BMC without `hardwaremanagement.method`.
fn default_method(node: &Node) -> Option<&'static str> {
    let address = node.value(CONTROLLER).unwrap_or_default();
    if address.is_empty() || !node.value(METHOD).unwrap_or_default().is_empty() {
        return None;
    }
    Some(if values::is_redfish_url(address) { "redfish" } else { "ipmi" })
}

/// Returns a note for each reason why Confluent could not control some nodes after the restore.
fn notes_on_nodes(fleet: &Fleet) -> Vec<String> {
    fn value<'a>(node: &'a Node, attribute: &str) -> &'a str {
        node.value(attribute).unwrap_or_default()
    }
    let mut nodes_by_note: BTreeMap<&str, Vec<&str>> = BTreeMap::new();
    for node in &fleet.nodes {
        let address = value(node, CONTROLLER);
        let causes = [
            (
                fleet.members.len() > 1 && value(node, MANAGER).is_empty(),
                "in collective mode, Confluent needs collective.manager; set it for",
            ),
            (
                values::bmc_host(address).is_none() || values::is_unusual_port(value(node, "hardwaremanagement.port")),
                "Confluent cannot use the port or the system ID of the BMC of",
            ),
        ];
        for (_, note) in causes.into_iter().filter(|(applies, _)| *applies) {
            nodes_by_note.entry(note).or_default().push(&node.name);
        }
    }
    nodes_by_note.into_iter().map(|(note, nodes)| format!("{note} {}", shortened(&fold_for_people(nodes)))).collect()
}

/// An attribute in the form for Confluent.
struct Known {
    json: Json,
    /// Whether it differs from the attribute here.
    is_other: bool,
}

impl Writer<'_> {
    /// Returns an attribute in the form for Confluent; none if Confluent cannot store it. `value` is its present value.
    fn attribute(&mut self, owner: &str, attribute: &str, typed: &str, value: Option<&str>) -> Option<Known> {
        if schema::is_unknown_to_confluent(attribute) {
            self.unknown.insert(attribute.to_owned());
            return None;
        }
        if schema::is_sealed(attribute) {
            return Some(Known { json: self.own(attribute, typed), is_other: false });
        }
        let Some(translated) = values::translate(attribute, typed, &self.members) else {
            return self.with_expression(owner, attribute, typed, value);
        };
        // Nothing is inherited here that an empty value would have to mask.
        if translated.is_empty() && owner == EVERYTHING {
            return None;
        }
        let value =
            value.map(|value| values::translate(attribute, value, &self.members).unwrap_or_else(|| value.into()));
        let known = self.with_expression(owner, attribute, &translated, value.as_deref())?;
        Some(Known { is_other: true, ..known })
    }

    /// Converts a value that may be an expression, as [`Self::attribute`] does.
    fn with_expression(&mut self, owner: &str, attribute: &str, typed: &str, value: Option<&str>) -> Option<Known> {
        let is_boolean = schema::definition(attribute).is_some_and(|found| found.values == Values::Boolean);
        let expression = Expression::parse(typed).ok().flatten();
        let text = match &expression {
            None => Some(typed.to_owned()),
            Some(expression) => expression.text(),
        };
        let Some(text) = text else {
            if !is_boolean && let Some(expression) = expression.and_then(|expression| expression.for_confluent(typed)) {
                return Some(Known { json: json!({"expression": expression}), is_other: expression != typed });
            }
            let names = if value.is_some() { &mut self.worked_out } else { &mut self.left_out };
            names.insert(format!("{attribute} of {owner}"));
            let json = plain(attribute, is_boolean, value?);
            return Some(Known { json, is_other: true });
        };
        // In Confluent, an empty value that masks an inherited one becomes `false`, and so does `no`.
        let is_other = is_boolean && !matches!(text.as_str(), "true" | "false")
            || attribute == INDEX && text.parse::<u32>().is_ok_and(|number| number.to_string() != text)
            || Expression::literal(text.clone()) != typed;
        Some(Known { json: plain(attribute, is_boolean, &text), is_other })
    }

    /// Returns an attribute in the form that an import into Collective reads.
    fn own(&mut self, attribute: &str, typed: &str) -> Json {
        match self.key {
            // Confluent stores the hashes of passwords as they are.
            Some(key) if schema::is_sealed(attribute) && !attribute.starts_with("crypted.") => {
                self.sealed += 1;
                json!({"cryptvalue": key.seal(typed, self.sealed)})
            }
            _ => dump_value(attribute, typed),
        }
    }

    /// Returns the noderange that a group follows in Confluent's syntax, or as the names that it stands for now.
    fn noderange(
        &mut self,
        fleet: &Fleet,
        nodes: &BTreeSet<&str>,
        name: &str,
        typed: &str,
        group: &Group,
    ) -> Option<String> {
        let is_node = |name: &str| nodes.contains(name);
        let is_group = |name: &str| fleet.groups.contains_key(name);
        let parsed = noderange::parse(typed).ok();
        parsed.and_then(|parsed| parsed.for_confluent(&is_node, &is_group)).or_else(|| {
            self.fixed.insert(name.to_owned());
            Some(fold(group.nodes.iter().map(String::as_str))).filter(|names| !names.is_empty())
        })
    }

    fn notes(&self) -> Vec<String> {
        let rows = [
            (&self.unknown, "Confluent does not support these attributes and will ignore them"),
            (&self.worked_out, "Confluent does not support these expressions, so their current values were exported"),
            (&self.left_out, "Confluent does not support these group expressions, so they were skipped"),
            (
                &self.fixed,
                "Confluent does not support the noderanges of these groups, so their current nodes were exported",
            ),
        ];
        let rows = rows.into_iter().filter(|(names, _)| !names.is_empty());
        rows.map(|(names, what)| {
            let first: Vec<&str> = names.iter().take(NAMES_MAX).map(String::as_str).collect();
            let more = names.len() - first.len();
            let more = if more > 0 { format!(" and {more} more") } else { String::new() };
            format!("{what}: {}{more}", first.join(", "))
        })
        .collect()
    }
}

/// Converts a text to the type that Confluent expects.
fn plain(attribute: &str, is_boolean: bool, text: &str) -> Json {
    if is_boolean {
        return json!({"value": schema::boolean(text).unwrap_or(false)});
    }
    match text.parse::<u32>() {
        Ok(number) if attribute == INDEX => json!({"value": number}),
        _ => json!({"value": text}),
    }
}

#[cfg(test)]
mod tests {
    use collective_nodes::schema::CANDIDATES;
    use collective_nodes::secrets::passwords::GRUB;

    use super::super::formats::testing::{held, read_back};
    use super::*;

    fn texts(texts: &[(&str, &str)]) -> BTreeMap<String, String> {
        texts.iter().map(|(name, value)| ((*name).to_owned(), (*value).to_owned())).collect()
    }

    /// A node with its own attributes: name, as typed, value.
    fn node(name: &str, groups: &[&str], attributes: &[(&str, &str, &str)]) -> Node {
        let values = attributes.iter().map(|(name, typed, value)| held(name, typed, value, None));
        Node::new(name.to_owned(), groups.iter().map(|group| (*group).to_owned()).collect(), values.collect())
    }

    fn written(fleet: &Fleet) -> (Json, Dump) {
        let dump = dump(fleet, None);
        (serde_json::from_str(&pretty(&dump.main)).expect("JSON"), dump)
    }

    #[test]
    fn values_that_confluent_rejects_are_stored_where_it_ignores_them() {
        let attributes = texts(&[
            ("custom.long", "{n1:>0000000012}"),
            ("hardwaremanagement.type", "x"),
            ("location.rack", "{node}"),
            ("net.bootable", "{custom.boot}"),
        ]);
        let fleet = Fleet {
            groups: BTreeMap::from([("rack1".to_owned(), Group { attributes, nodes: vec!["n1".to_owned()] })]),
            nodes: vec![node(
                "n1",
                &["rack1", "gone"],
                &[
                    ("custom.colon", "{node.replace('n','a:b')}", "a:b1"),
                    ("net.eth0.bootable", "", ""),
                    ("net.eth1.bootable", "{custom.boot}", "yes"),
                    ("net.eth2.bootable", "enable", "enable"),
                    ("net.eth3.bootable", "true", "true"),
                    ("secret.adminpassword", "hush", "hush"),
                ],
            )],
            ..Fleet::default()
        };
        let (main, dump) = written(&fleet);
        let rack = json!({"location.rack": {"expression": "{node}"}, "nodes": ["n1"]});
        assert_eq!(main["nodegroups"], json!({"everything": {"nodes": []}, "rack1": rack}));
        assert_eq!(
            main["nodes"]["n1"],
            json!({
                "custom.colon": {"value": "a:b1"},
                "groups": ["rack1", "everything"],
                "net.eth0.bootable": {"value": false},
                "net.eth1.bootable": {"value": true},
                "net.eth2.bootable": {"value": true},
                "net.eth3.bootable": {"value": true},
            })
        );
        let ours = &main[OUR_SECTION]["nodes"]["n1"];
        assert_eq!(ours["net.eth0.bootable"], json!({"value": ""}));
        assert_eq!(ours["net.eth1.bootable"], json!({"expression": "{custom.boot}"}));
        assert_eq!(ours["net.eth2.bootable"], json!({"value": "enable"}));
        assert_eq!(ours.get("net.eth3.bootable"), None);
        assert_eq!(
            dump.notes,
            [
                "Confluent does not support these attributes and will ignore them: hardwaremanagement.type, \
                 secret.adminpassword",
                "Confluent does not support these expressions, so their current values were exported: \
                 custom.colon of n1, net.eth1.bootable of n1",
                "Confluent does not support these group expressions, so they were skipped: custom.long of rack1, \
                 net.bootable of rack1",
            ]
        );
    }

    #[test]
    fn a_group_noderange_is_exported_if_confluent_interprets_it_identically() {
        let follows = |noderange: &str, nodes: &[&str]| Group {
            attributes: texts(&[(NODERANGE, noderange)]),
            nodes: nodes.iter().map(|node| (*node).to_owned()).collect(),
        };
        let fleet = Fleet {
            groups: BTreeMap::from([
                ("same".to_owned(), follows("n1,n2", &["n1", "n2"])),
                ("words".to_owned(), follows("all,-@same", &["n3"])),
                ("names".to_owned(), follows("n[1-9]", &["n1", "n2", "n3"])),
                ("none".to_owned(), follows("n9", &[])),
            ]),
            nodes: ["n1", "n2", "n3"].map(|name| node(name, &[], &[])).into(),
            ..Fleet::default()
        };
        let (main, dump) = written(&fleet);
        let follows = |name: &str| main["nodegroups"][name][NODERANGE]["value"].as_str();
        assert_eq!(
            ["same", "words", "names", "none"].map(follows),
            [Some("n1,n2"), Some("everything,-same"), Some("n[1:3]"), None]
        );
        let typed = |name: &str| main[OUR_SECTION]["nodegroups"][name][NODERANGE]["value"].as_str();
        assert_eq!(["same", "words", "names"].map(typed), [None, Some("all,-@same"), Some("n[1-9]")]);
        assert!(dump.notes[0].ends_with("names, none"), "{:?}", dump.notes);
    }

    #[test]
    fn translated_values_are_imported_as_their_originals() {
        let pin = "5A:".repeat(31) + "5A";
        let own = [
            (CANDIDATES, "everything", "everything"),
            ("deployment.secureboot", "true", "true"),
            (CONTROLLER, "https://{node}-bmc", "https://n1-bmc"),
            ("pubkeys.tls_hardwaremanager", &pin, &pin),
        ];
        let group = |candidates: &str| Group { attributes: texts(&[(CANDIDATES, candidates)]), nodes: Vec::new() };
        let fleet = Fleet {
            groups: [(EVERYTHING.to_owned(), group("everything")), ("rack1".to_owned(), group("everything,-mgt1"))]
                .into(),
            nodes: vec![node("n1", &[], &own)],
            members: ["mgt1", "mgt2", "mgt3"].map(|name| name.parse().expect("a name")).into(),
            ..Fleet::default()
        };
        let (main, dump) = written(&fleet);

        let rack = json!({CANDIDATES: {"value": "mgt2,mgt3"}, "nodes": []});
        assert_eq!(main["nodegroups"], json!({"everything": {"nodes": []}, "rack1": rack}));
        let node = json!({
            "groups": ["everything"],
            CANDIDATES: {"value": ""},
            CONTROLLER: {"expression": "{node}-bmc"},
            METHOD: {"value": "redfish"},
            "pubkeys.tls_hardwaremanager": {"value": format!("sha256${}", "5a".repeat(32))},
        });
        assert_eq!(main["nodes"]["n1"], node);
        assert_eq!(dump.notes.iter().filter(|note| note.ends_with(" for n1")).count(), 1, "{:?}", dump.notes);

        let mut originals = vec![
            format!("group everything {CANDIDATES}=everything"),
            format!("group rack1 {CANDIDATES}=everything,-mgt1"),
        ];
        originals.extend(own.map(|(name, typed, _)| format!("node n1 {name}={typed}")));
        assert_eq!(read_back(&main.to_string(), "main.json"), originals);
    }

    #[test]
    fn each_bmc_has_its_protocol_although_an_import_gets_none_back() {
        let bmc = (CONTROLLER, "bmc", "bmc");
        let nodes = vec![
            node("n1", &[], &[bmc]),
            node("n2", &[], &[bmc, (METHOD, "", "")]),
            node("n3", &[], &[bmc, (METHOD, "redfish", "redfish")]),
            node("n4", &[], &[]),
        ];
        let (main, _) = written(&Fleet { nodes, ..Fleet::default() });
        let methods = ["n1", "n2", "n3", "n4"].map(|name| main["nodes"][name][METHOD]["value"].as_str());
        assert_eq!(methods, [Some("ipmi"), Some("ipmi"), Some("redfish"), None]);

        let mut imported = read_back(&main.to_string(), "main.json");
        imported.retain(|line| line.contains(METHOD));
        assert_eq!(imported, [format!("node n2 {METHOD}="), format!("node n3 {METHOD}=redfish")]);
    }

    #[test]
    fn a_new_node_cannot_get_the_index_of_another() {
        let nodes = vec![
            node("n1", &[], &[(INDEX, "500", "500")]),
            node("n2", &[], &[]),
            node("n3", &[], &[(INDEX, "x", "x")]),
        ];
        let everything = Group { attributes: texts(&[(INDEX, "auto")]), nodes: Vec::new() };
        let (main, dump) =
            written(&Fleet { nodes, groups: [(EVERYTHING.to_owned(), everything)].into(), ..Fleet::default() });
        assert_eq!(main["nodegroups"][EVERYTHING].get(INDEX), None);
        assert_eq!(serde_json::from_str::<Json>(&dump.globals).expect("JSON"), json!({"max_node_index": 501}));
    }

    #[test]
    fn hashes_are_stored_where_confluent_expects_them() {
        let attributes =
            [(GRUB, "grub.pbkdf2.x", ""), ("crypted.rootpassword", "$6$x$y", ""), ("crypted.selfapikey", "", "")];
        let (main, _) = written(&Fleet { nodes: vec![node("n1", &[], &attributes)], ..Fleet::default() });
        // `nodeattrib` fails on a node with neither a hashvalue nor a value.
        assert_eq!(main["nodes"]["n1"][GRUB], json!({"grubhashvalue": "grub.pbkdf2.x", "hashvalue": "grub.pbkdf2.x"}));
        assert_eq!(main["nodes"]["n1"]["crypted.rootpassword"], json!({"hashvalue": "$6$x$y"}));
        assert_eq!(main["nodes"]["n1"]["crypted.selfapikey"], json!({}));
    }
}
