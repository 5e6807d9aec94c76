//! Imports Confluent dumps: the `main.json` or `main.yaml` that `confluentdbutil dump` writes.
//!
//! Only each node's group list determines membership. The nodes that groups list are ignored, as in Confluent. An
//! attribute is `{"value": ...}` or `{"expression": ...}`, and both are imported unchanged. A group may be dynamic,
//! defined by a noderange.

mod defaults;
pub(super) mod encoding;

use std::borrow::Cow;

use collective_nodes::attributes::{EVERYTHING, GROUPS, NODERANGE, Owner};
use collective_nodes::expression::Expression;
use collective_nodes::{noderange, schema};
use collective_types::name::GroupName;

use self::defaults::UnreadSecrets;
use super::builder::{InventoryBuilder, Severity};
use super::tree::{Place, Tree, Value};
use super::{Inventory, InventoryError, OUR_SECTION, Reading, UserRole, refuse};

/// Returns whether a document has the top-level names of a Confluent dump.
pub(super) fn is_dump(tree: &Tree<'_>) -> bool {
    let is_map = |name: &str| tree.get(name).is_some_and(|tree| matches!(&*tree.open(), Value::Map(_)));
    is_map("nodegroups") || is_map("nodes") && (is_map("users") || is_map("usergroups"))
}

/// Refuses the other files of a dump. The error states which file has the nodes.
///
/// # Errors
/// [`InventoryError`] for the files without nodes.
pub(super) fn refuse_other_files(tree: &Tree<'_>) -> Result<(), InventoryError> {
    let entries = tree.entries();
    let is_member = |tree: &Tree<'_>| tree.get("fingerprint").is_some() && tree.get("address").is_some();
    let is_members = !entries.is_empty() && entries.iter().all(|(_, tree)| is_member(tree));
    if is_members || tree.get("cryptkey").is_some() {
        let cause = "this file of a Confluent dump contains no nodes; import main.json, or the whole directory";
        return Err(refuse("", cause));
    }
    Ok(())
}

/// The text that replaces a value in a redacted dump.
const REDACTED: &str = "*REDACTED*";
/// The fields of an attribute that only secrets have.
const SECRET_PARTS: [&str; 3] = ["cryptvalue", "hashvalue", "grubhashvalue"];
/// The maximum number of attributes of `everything` that are compared for each node, which bounds the work.
const COMPARED_MAX: usize = 100;

/// Reads a dump.
///
/// # Errors
/// [`InventoryError`] if there are too many nodes.
pub(super) fn read(tree: &Tree<'_>, builder: &mut InventoryBuilder) -> Result<(), InventoryError> {
    builder.taken_for("a Confluent dump", false);
    let ours = tree.get(OUR_SECTION);
    (builder.has_own_all, builder.is_export) = (true, ours.is_some());
    let mut unread = UnreadSecrets::new();
    take_groups(tree, builder, &mut unread)?;
    each(tree, "nodes", |name, tree, place| {
        let Some(node) = builder.node(name, place)? else { return Ok(()) };
        // They are in order of precedence.
        let names: Vec<_> = tree.get(GROUPS).iter().flat_map(Tree::items).filter_map(|item| item.text()).collect();
        for group in &names {
            // A restore leaves out a group whose name another one has taken, and its nodes join that one.
            let is_restore = builder.reading.replace != collective_import::Replace::Nothing;
            let is_known = |name: &GroupName| builder.plan.groups.contains(name) || (is_restore && builder.is_export);
            if let Some(known) = GroupName::new(group).ok().filter(is_known) {
                builder.join(&node, &known);
            } else if group != EVERYTHING {
                builder.report(Severity::Dropped, place, format!("not added to {group}: the dump has no such group"));
            }
        }
        let owner = Owner::Node(node);
        take_attributes(&owner, tree, place, builder, &mut unread);
        if let Some(note) = note_on_group_order(&builder.plan, &owner, &names) {
            builder.report(Severity::Note, place, note);
        }
        Ok(())
    })?;
    if let Some(ours) = ours {
        take_groups(&ours, builder, &mut unread)?;
        each(&ours, "nodes", |name, tree, place| {
            if let Some(node) = builder.node(name, place)? {
                let owner = Owner::Node(node);
                take_attributes(&owner, tree, place, builder, &mut unread);
                remove_added_values(&owner, tree, &mut builder.plan);
            }
            Ok(())
        })?;
    } else {
        for note in defaults::notes(&builder.plan, &unread) {
            builder.report(Severity::LostDefault, "", note);
        }
    }
    for (section, is_group) in [("usergroups", true), ("users", false)] {
        each(tree, section, |name, tree, _| {
            // Confluent treats a user without a role as an administrator. That is too much access to grant implicitly.
            let role = tree.get("role").and_then(|role| role.text()).map_or_else(|| "(none)".to_owned(), String::from);
            builder.plan.roles.push(UserRole { name: name.to_owned(), is_group, role });
            Ok(())
        })?;
    }
    Ok(())
}

/// Removes the values that an export has added for Confluent. They are `null` in the section for Collective.
fn remove_added_values(owner: &Owner, ours: &Tree<'_>, plan: &mut Inventory) {
    let Some(values) = plan.assignments.get_mut(owner) else { return };
    for (added, _) in ours.entries().iter().filter(|(_, value)| matches!(*value.open(), Value::Nothing)) {
        values.retain(|(name, _)| name.as_str() != added);
    }
}

/// Reads the groups of a dump, or of its section for Collective.
fn take_groups(
    tree: &Tree<'_>,
    builder: &mut InventoryBuilder,
    unread: &mut UnreadSecrets,
) -> Result<(), InventoryError> {
    each(tree, "nodegroups", |name, tree, place| {
        if let Some(group) = builder.group(name, place) {
            take_attributes(&Owner::Group(group), tree, place, builder, unread);
        }
        Ok(())
    })
}

/// Returns a note if `everything` is not the last of a node's groups. It names the attributes that get another value.
fn note_on_group_order(plan: &Inventory, node: &Owner, groups: &[Cow<'_, str>]) -> Option<String> {
    let position = groups.iter().position(|group| group == EVERYTHING).filter(|at| at + 1 < groups.len())?;
    let owner = |name: &str| GroupName::new(name).ok().map(Owner::Group);
    let earlier: Vec<_> = groups[..position].iter().filter_map(|name| owner(name)).chain([node.clone()]).collect();
    let later: Vec<_> = groups[position + 1..].iter().filter_map(|name| owner(name)).collect();

    let mut changed = Vec::new();
    for (attribute, value) in plan.assignments.get(&owner(EVERYTHING)?).into_iter().flatten().take(COMPARED_MAX) {
        let first_in = |owners: &[Owner]| owners.iter().find_map(|owner| plan.value_of(owner, attribute.as_str()));
        if first_in(&later).is_some_and(|new| new != value) && first_in(&earlier).is_none() {
            changed.push(attribute.as_str());
        }
    }

    let note = format!("the group {EVERYTHING} is listed before other groups; in Collective it always comes last");
    Some(if changed.is_empty() { note } else { format!("{note}, which changes {}", changed.join(", ")) })
}

/// Calls `take` for each entry of a section, with its place.
fn each(
    tree: &Tree<'_>,
    section: &str,
    mut take: impl FnMut(&str, &Tree<'_>, &Place<'_>) -> Result<(), InventoryError>,
) -> Result<(), InventoryError> {
    let Some(part) = tree.get(section) else { return Ok(()) };
    let above = Place::TOP.key(section, &part);
    part.entries().iter().try_for_each(|(name, tree)| take(name, tree, &above.key(name, tree)))
}

/// Reads the attributes of a node or group.
fn take_attributes(
    owner: &Owner,
    tree: &Tree<'_>,
    place: &Place<'_>,
    builder: &mut InventoryBuilder,
    unread: &mut UnreadSecrets,
) {
    for (name, tree) in
        tree.entries().iter().filter(|(name, _)| !matches!(&**name, GROUPS | "nodes" | "_expressionkeys"))
    {
        let place = place.key(name, tree);
        let name = schema::canonical(name);
        let text = |part: &str| tree.get(part).and_then(|tree| tree.text()).map(|text| text.into_owned());
        let is_redacted = tree.text().is_some_and(|text| text == REDACTED);
        if schema::is_sealed(name) || is_redacted || SECRET_PARTS.iter().any(|part| tree.get(part).is_some()) {
            match secret(name, tree, &builder.reading) {
                // An empty value hides those of the groups. There is nothing to seal.
                Ok(value) if value.is_empty() => builder.set(owner, name, Some(name), "", place),
                Ok(value) => builder.keep_secret(owner, name, Some(name), &value, &place),
                Err(why) => {
                    unread.entry(owner.clone()).or_default().push(name.to_owned());
                    builder.leave_secret(name, why, place);
                }
            }
            continue;
        }
        // Some values are not inside an object.
        let value = text("value").or_else(|| tree.text().map(|text| text.into_owned()));
        let value = match (text("expression"), value) {
            (Some(expression), value) => match Expression::parse(&expression) {
                Ok(_) if builder.name(name).specified.is_some() => expression,
                // It cannot be a secret, because every node may have another value.
                Ok(_) => {
                    builder.store(owner, name, Some(name), &expression, &place);
                    continue;
                }
                Err(error) => {
                    let shown = value.unwrap_or_default();
                    let why = format!("{name}: unsupported expression {expression:?}: {}", error.problem);
                    builder.report(Severity::Misfit, place, format!("{why}; stored its current value {shown:?}"));
                    shown
                }
            },
            (None, Some(value)) if name == NODERANGE => match noderange::parse(&value) {
                Ok(_) => value,
                Err(error) => {
                    builder.leave_out_named(place, name, error.problem);
                    continue;
                }
            },
            (None, Some(value)) if builder.is_secret(name, Some(name), &value) => value,
            (None, Some(value)) => Expression::literal(value),
            // An export has added this value for Confluent, and `remove_added_values` removes it.
            (None, None) if builder.is_export && matches!(*tree.open(), Value::Nothing) => continue,
            (None, None) => {
                builder.leave_out_named(place, name, "it has neither a value nor an expression");
                continue;
            }
        };
        builder.set(owner, name, Some(name), &value, place);
    }
}

/// Returns a secret in clear, or its hash if only that is stored. The error states why neither is available.
fn secret(name: &str, tree: &Tree<'_>, reading: &Reading) -> Result<String, &'static str> {
    let text = |part: &str| tree.get(part).and_then(|tree| tree.text()).map(|text| text.into_owned());
    let hash = || text(if name == "crypted.grubpassword" { "grubhashvalue" } else { "hashvalue" });
    let clear = text("value").or_else(|| tree.text().map(|text| text.into_owned()));
    let is_blank = name.starts_with("crypted.") && matches!(&*tree.open(), Value::Map(parts) if parts.is_empty());
    match clear.or_else(hash).filter(|value| reading.is_restore() || value != REDACTED) {
        Some(value) => Ok(value),
        None if is_blank => Ok(String::new()),
        None => match (text("cryptvalue"), &reading.key) {
            (None, _) => Err("the dump does not contain its value"),
            (Some(_), None) => {
                Err("it is encrypted; import the whole directory including keys.json, with --password-file if the \
                 dump has a password")
            }
            (Some(sealed), Some(key)) => key.open(&sealed),
        },
    }
}

#[cfg(test)]
mod tests {
    use super::super::testing::{read, refusal, warnings_of};
    use super::super::{FileFormat, NODES_MAX, Reading, Replace, read_bytes};

    const DUMP: &str = r#"{
        "nodegroups": {
            "everything": {"nodes": ["n1"], "dns.domain": {"value": "example.org"}},
            "rack1": {"nodes": ["n1"], "bmc": {"expression": "10.0.0.{n1+100}"}, "location.rack": {"value": "r1"}},
            "odd": {"noderange": {"value": "n1"}, "nodes": []}
        },
        "nodes": {
            "n1": {"groups": ["rack1", "everything"], "id.index": {"value": 1}, "net.pxe.bootable": {"value": true},
                "secret.hardwaremanagementuser": {"cryptvalue": "hush"}, "custom.broken": {"broken": "x", "expression": "{n3}"},
                "custom.typed": {"value": "{n1}"}, "custom.python": {"expression": "{n1**2}", "value": "1"},
                "custom.upper": {"expression": "{node.upper()}", "value": "N1"}},
            "n2": {"groups": ["rack1"], "hardwaremanagement.manager": {"value": "192.0.2.2"}}
        },
        "users": {"ann": {"id": "1"}}
    }"#;

    #[test]
    fn a_dump_is_imported_with_its_groups_and_expressions() {
        assert_eq!(
            read(DUMP),
            [
                "group everything: dns.domain=example.org",
                "group odd: noderange=n1",
                "group rack1: hardwaremanagement.manager=10.0.0.{n1+100} location.rack=r1",
                "node n1 [rack1]: custom.broken={n3} custom.python=1 custom.typed={{n1}} custom.upper={node.upper()} \
                 id.index=1 net.pxe.bootable=true",
                "node n2 [rack1]: hardwaremanagement.manager=192.0.2.2",
            ]
        );
        let warnings = warnings_of(DUMP).join("\n");
        for part in ["** is not supported", "hardwaremanagementuser\"]: skipped"] {
            assert!(warnings.contains(part), "{part} in {warnings}");
        }
        assert!(!warnings.contains("hush"));
    }

    #[test]
    fn only_a_restore_accepts_invalid_values_from_earlier_releases() {
        let dump = r#"{"collective": {"backup": 1}, "nodegroups": {},
            "nodes": {"n1": {"groups": [], "hardwaremanagement.manager": {"value": "10.0.0.4 (old)"}}}}"#;
        let reading = Reading { replace: Replace::All, ..Reading::of(FileFormat::Confluent) };
        let restored = read_bytes(dump.as_bytes(), &reading).expect("a backup");
        assert_eq!(crate::testing::shown(&restored), ["node n1: hardwaremanagement.manager=10.0.0.4 (old)"]);
        assert_eq!(read(dump), ["node n1:"]);
    }

    #[test]
    fn only_a_restore_may_exceed_the_node_limit() {
        let nodes: Vec<_> = (0..=NODES_MAX).map(|number| format!(r#""n{number}":{{}}"#)).collect();
        let dump = format!(r#"{{"nodegroups":{{}},"nodes":{{{}}}}}"#, nodes.join(","));
        let count = |replace| {
            let reading = Reading { replace, ..Reading::of(FileFormat::Confluent) };
            read_bytes(dump.as_bytes(), &reading).map(|inventory| inventory.nodes.len())
        };
        assert_eq!(count(Replace::All), Ok(NODES_MAX + 1));
        assert!(count(Replace::Nothing).is_err());
    }

    #[test]
    fn a_group_may_be_called_all() {
        let dump = r#"{"nodegroups": {"everything": {}, "all": {"location.room": {"value": "hall"}}},
            "nodes": {"n1": {"groups": ["everything", "all"]}}}"#;
        assert_eq!(read(dump), ["group all: location.room=hall", "node n1 [all]:"]);
        assert!(
            warnings_of(dump)[0]
                .ends_with("the group everything is listed before other groups; in Collective it always comes last")
        );
    }

    #[test]
    fn the_note_on_the_order_of_groups_names_only_the_values_that_change() {
        let dump = r#"{"nodegroups": {
                "everything": {"net.ipv4_gateway": "192.0.2.1", "dns.domain": "a", "info.note": "a", "location.u": "1"},
                "compute": {"net.ipv4_gateway": "192.0.2.2", "dns.domain": "a", "info.note": "b"}},
            "nodes": {"n1": {"groups": ["everything", "compute"], "info.note": "own"}}}"#;
        let note = &warnings_of(dump)[0];
        assert!(note.ends_with("it always comes last, which changes net.ipv4_gateway"), "{note}");
    }

    #[test]
    fn a_value_that_looks_like_a_secret_has_one_name_and_is_hidden_as_before() {
        let dump = r#"{"nodegroups": {"everything": {"custom.wifi_password": {"value": "p{p"}, "custom.api_key": {"expression": "{node}-k"}}},
            "nodes": {"n1": {"groups": [], "custom.url": {"expression": "x/{custom.wifi_password}"}},
                "n2": {"groups": [], "custom.wifi_password": {"value": ""}}}}"#;
        assert_eq!(
            read(dump),
            [
                "group everything: custom.api_key={node}-k custom.nodesecret.wifi_password=p{p",
                "node n1: custom.url=x/{custom.wifi_password}",
                "node n2: custom.nodesecret.wifi_password="
            ]
        );
        let expected = "custom.url: refers to custom.wifi_password, which is stored as a secret";
        assert!(warnings_of(dump).iter().any(|warning| warning.starts_with(expected)));
    }

    #[test]
    fn an_empty_secret_masks_the_inherited_one() {
        let dump = concat!(
            r#"{"nodegroups": {}, "nodes": {"n1": {"groups": [], "crypted.rootpassword": {}, "#,
            r#""secret.ipmikg": {"value": ""}}}}"#,
        );
        assert_eq!(read(dump), ["node n1: crypted.rootpassword= secret.ipmikg="]);
    }

    #[test]
    fn other_files_of_a_dump_are_rejected_with_a_pointer_to_the_nodes() {
        assert!(refusal(r#"{"m1": {"name": "m1", "address": "192.0.2.1", "fingerprint": "x"}}"#).contains("main.json"));
        assert!(refusal(r#"{"cryptkey": "*unencrypted:x"}"#).contains("main.json"));
    }
}
