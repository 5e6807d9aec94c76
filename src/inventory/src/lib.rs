//! Importers for inventories in Collective's own format and in those of other tools.
//!
//! This crate must never know the database, the network or the core: it turns the bytes of a file into an
//! [`Inventory`], and [`changes`] returns what that would change in a store.
//!
//! Every format with one row, record or line per node becomes a `table`, whose `columns` are mapped to attributes in
//! one common way. Only formats with their own groups need more. All readers pass their results to the `builder`, which
//! applies the user's corrections, validates the values, and records the column mapping.
//!
//! ```text
//! bytes -> text -> format -> native, ansible, ini, confluent, slurm ---------------> builder -> Inventory
//!                         -> record_search -> records (JSON, YAML) --> table, columns -^
//!                         -> csv, aligned --> grid ------------------^
//!       -> workbook -----------------------^
//! ```

#![deny(clippy::disallowed_methods, clippy::disallowed_types)]

#[cfg(test)]
mod accounting_tests;
mod aligned;
mod ansible;
mod ansible_reimport;
mod builder;
mod clustershell;
mod columns;
mod confluent;
mod csv;
mod diagnostics;
mod fields;
mod footprint;
mod format;
mod grid;
mod hierarchy;
mod hosts;
mod ini;
mod kubernetes;
mod lists;
#[cfg(test)]
mod mapping_tests;
mod memory;
mod native;
mod ranges;
mod record_search;
mod records;
mod secrets;
mod slurm;
mod table;
mod text;
mod tree;
mod values;
mod warewulf;
mod workbook;
mod xcat;

use std::borrow::Cow;
use std::fmt::Display;

use collective_import::Pruning;
pub use collective_import::reading_notes;
pub use collective_import::{
    ColumnReading, DumpKey, DumpKeyError, FileFormat, Import, Inventory, InventoryError, InventoryProblem, NODE,
    NODES_MAX, Reading, Rename, Replace, SKIPPED_PREFIX, Scope, UserRole, changes, shared_name_note,
};
use collective_nodes::attributes::EVERYTHING;
use collective_types::memory::Allowance;
use collective_types::name::GroupName;

pub use self::ansible_reimport::ansible_host;
use self::builder::InventoryBuilder;
pub use self::confluent::encoding::dump_value;
pub use self::diagnostics::WarningKinds;
pub use self::fields::destination;
use self::memory::Memory;
pub use self::native::to_yaml;
pub use self::slurm::with_includes;
pub use self::values::{hardware_address, is_date, is_no_value, is_rounded, is_unusable};

/// The value of [`Inventory::read_as`] for an Ansible inventory.
pub const READ_AS_ANSIBLE: &str = "an Ansible inventory";
/// The value of [`Inventory::read_as`] for a file with one name per line.
pub const READ_AS_NAMES: &str = "a list of names";

/// The name of the section for Collective in exports for Ansible and Confluent, which ignore it.
pub const OUR_SECTION: &str = "collective";

/// Returns the error for a text that is not in its format.
fn refuse(place: impl Into<String>, cause: impl Into<String>) -> InventoryError {
    InventoryError::at(place, InventoryProblem::Format(cause.into()))
}

/// Returns the error for a file that exceeds a limit.
fn too_many(place: impl Display, what: &'static str, max: usize) -> InventoryError {
    InventoryError::at(place.to_string(), InventoryProblem::TooMany(what, max))
}

/// Reads a text and requires all of it to be valid.
///
/// # Errors
/// [`InventoryError`] states where the text is not an inventory, or which parts are not valid.
pub fn parse(format: FileFormat, document: &str) -> Result<Inventory, InventoryError> {
    read_bytes_within(document.as_bytes(), &Reading { strict: true, ..Reading::of(format) }, &Allowance::default())
        .map(|(inventory, _)| inventory)
}

/// Reads the document of a request. Invalid parts are left out and reported, unless the request is strict.
///
/// # Errors
/// [`InventoryError`] states where the document is not an inventory.
pub fn read(import: &Import) -> Result<Inventory, InventoryError> {
    read_within(import, &Allowance::default())
}

/// Like [`read`], with a limit on memory.
///
/// # Errors
/// The errors of [`read`], and [`InventoryProblem::Memory`].
pub fn read_within(import: &Import, memory: &Allowance) -> Result<Inventory, InventoryError> {
    Ok(read_classified(import, memory)?.0)
}

/// Like [`read_within`], with the kinds of the inventory's warnings.
pub fn read_classified(import: &Import, memory: &Allowance) -> Result<(Inventory, WarningKinds), InventoryError> {
    // Decoding base64 and the text's encoding may copy it.
    memory.spend(import.document.len() * 3)?;
    let reading = Reading::clone(&import.reading);
    let mut bytes = Cow::Borrowed(import.document.as_bytes());
    if reading.base64 {
        let decoded = data_encoding::BASE64
            .decode(&bytes)
            .map_err(|error| refuse("", format!("the document is not valid base64: {error}")))?;
        bytes = Cow::Owned(decoded);
    }
    let (read, kinds) = read_bytes_within(&bytes, &reading, memory)?;
    let mut inventory = Inventory {
        is_check: import.dry_run && reading.is_check(),
        replace: reading.replace,
        new_only: reading.new_only,
        skip_unreachable: reading.skip_unreachable,
        regroup: reading.regroup || reading.prune,
        rename: reading.rename,
        file: reading.file,
        prune_groups: reading.prune_groups,
        ..read
    };
    if reading.prune {
        // A word of the noderange may be a group that has left the file.
        let words = reading.prune_nodes.iter().flat_map(|noderange| noderange.split(','));
        inventory.prune_groups.extend(words.map(|word| word.trim_start_matches('@').to_owned()));
        inventory.pruning = Some(Pruning {
            noderange: reading.prune_nodes,
            yes: reading.yes,
            anyway: reading.anyway,
            confirmed: reading.confirmed_nodes,
        });
    }
    inventory.use_stored_names(reading.stored_names);
    if inventory.replace == Replace::All {
        // This group always exists, and may have attributes that the inventory lacks.
        inventory.groups.extend(GroupName::new(EVERYTHING));
    }
    Ok((inventory, kinds))
}

#[cfg(test)]
fn read_bytes(bytes: &[u8], reading: &Reading) -> Result<Inventory, InventoryError> {
    Ok(read_bytes_within(bytes, reading, &Allowance::default())?.0)
}

fn read_bytes_within(
    bytes: &[u8],
    reading: &Reading,
    allowance: &Allowance,
) -> Result<(Inventory, WarningKinds), InventoryError> {
    let memory = Memory::new(allowance);
    let result = build(bytes, reading, &memory);

    // After a refusal the readers leave things out, so neither their inventory nor their error would be right.
    memory.check()?;
    result
}

fn build(bytes: &[u8], reading: &Reading, memory: &Memory) -> Result<(Inventory, WarningKinds), InventoryError> {
    let mut builder = InventoryBuilder::new(reading.clone());
    builder.memory = memory.clone();
    for (name, to) in &mut builder.reading.columns {
        *to = destination(to).map_err(|cause| refuse(format!("column {name}"), cause))?;
    }
    if reading.format == Some(FileFormat::Excel) || workbook::is_workbook(bytes) {
        workbook::read(bytes, &mut builder)?;
        return builder.finish();
    }
    let text = text::read(bytes, reading.encoding.as_deref())?;
    memory.spend(footprint::of_text(&text))?;
    format::read(&text, &mut builder)?;
    builder.finish()
}

/// Helpers for the tests of all readers.
#[cfg(test)]
mod testing {
    use std::collections::BTreeSet;

    use collective_nodes::attributes::Owner;

    use collective_nodes::attributes::EVERYTHING;

    use super::*;

    /// Reads a file without any options.
    pub(super) fn plan_of(bytes: &[u8]) -> Result<Inventory, InventoryError> {
        read_bytes(bytes, &Reading::default())
    }

    /// Reads an inventory and formats it as lines.
    #[track_caller]
    pub(super) fn read(text: &str) -> Vec<String> {
        shown(&plan_of(text.as_bytes()).expect("an inventory"))
    }

    /// Formats each group and node as a line: `node n1 [rack1]: location.rack=r1`.
    pub(super) fn shown(plan: &Inventory) -> Vec<String> {
        let everything = GroupName::new(EVERYTHING).expect("a name");
        let values = |owner: Owner| -> String {
            let values = plan.assignments.get(&owner).into_iter().flatten();
            values.map(|(name, value)| format!(" {name}={value}")).collect()
        };
        let is_set = plan.assignments.contains_key(&Owner::Group(everything.clone()));
        let groups = plan.groups.iter().cloned().chain(is_set.then_some(everything)).collect::<BTreeSet<_>>();
        let mut lines: Vec<String> =
            groups.iter().map(|group| format!("group {group}:{}", values(Owner::Group(group.clone())))).collect();
        for (node, groups) in &plan.nodes {
            let groups: Vec<&str> = groups.iter().map(GroupName::as_str).collect();
            let groups = if groups.is_empty() { String::new() } else { format!(" [{}]", groups.join(",")) };
            lines.push(format!("node {node}{groups}:{}", values(Owner::Node(node.clone()))));
        }
        lines
    }

    /// Returns the warnings of an inventory that can be imported.
    #[track_caller]
    pub(super) fn warnings_of(text: &str) -> Vec<String> {
        plan_of(text.as_bytes()).expect("an inventory").warnings.lines()
    }

    /// Returns why an inventory is refused.
    #[track_caller]
    pub(super) fn refusal(text: &str) -> String {
        plan_of(text.as_bytes()).expect_err("a refusal").to_string()
    }
}

#[cfg(test)]
mod tests {
    use std::collections::BTreeSet;

    use collective_nodes::attributes::testing::{Memory, group, node};
    use collective_nodes::attributes::{Change, GROUPS};
    use collective_nodes::attributes::{NODERANGE, PRESENT, effective};
    use collective_types::name::NodeName;

    use super::*;

    const SMALL: &str = r#"{
        "all": {"children": ["rack1", "ungrouped"], "vars": {"location.room": "A"}},
        "rack1": {"hosts": ["n1", "n2"], "vars": {"collective.managercandidates": "mgt[1-2]"}},
        "ungrouped": {"hosts": ["n3"]},
        "_meta": {"hostvars": {"n1": {"location.u": 3, "owner": "ann"}}}
    }"#;

    fn no_secrets(_: &str, _: &str) -> Option<String> {
        None
    }

    fn text(changes: &[Change]) -> Vec<String> {
        let show = |value: &Option<String>| value.clone().unwrap_or_else(|| "-".to_owned());
        changes.iter().map(|(entity, name, value)| format!("{entity} {name}={}", show(value))).collect()
    }

    #[test]
    fn an_import_defines_nodes_sets_values_and_is_idempotent() {
        let mut memory = Memory::default();
        let plan = parse(FileFormat::Ansible, SMALL).expect("an inventory");

        let first = changes(&memory, &plan, &BTreeSet::new(), &no_secrets).expect("changes");

        assert_eq!(
            text(&first),
            [
                "node n1 !present=1",
                "node n1 custom.owner=ann",
                "node n1 groups=rack1",
                "node n1 location.u=3",
                "node n2 !present=1",
                "node n2 groups=rack1",
                "node n3 !present=1",
                "group everything location.room=A",
                "group rack1 !present=1",
                "group rack1 collective.managercandidates=mgt[1-2]",
            ]
        );
        memory.apply(&first);
        assert_eq!(
            changes(&memory, &plan, &BTreeSet::new(), &no_secrets),
            Ok(vec![]),
            "a second import changes nothing"
        );
        let n2 = NodeName::new("n2").expect("a name");
        assert_eq!(effective(&memory, &n2, "location.room").map(|found| found.value), Some("A"));
    }

    #[test]
    fn importing_an_inventory_in_parts_makes_the_same_changes() {
        let memory = Memory::default();
        let mut plan = parse(FileFormat::Ansible, SMALL).expect("an inventory");
        let mut whole = text(&changes(&memory, &plan, &BTreeSet::new(), &no_secrets).expect("changes"));
        let known = plan.groups.clone();
        let (mut parts, mut sizes) = (Vec::new(), Vec::new());
        while let Some(part) = plan.take_part(2) {
            sizes.push(part.nodes.len());
            parts.extend(text(&changes(&memory, &part, &known, &no_secrets).expect("changes")));
        }
        assert_eq!(sizes, [0, 2, 1]);
        whole.sort();
        parts.sort();
        assert_eq!(parts, whole);
    }

    #[test]
    fn an_import_removes_nothing() {
        let mut memory = Memory::default();
        memory.apply(&[
            (group("own"), PRESENT.into(), Some("1".to_owned())),
            (node("n1"), PRESENT.into(), Some("1".to_owned())),
            (node("n1"), GROUPS.into(), Some("own".to_owned())),
            (node("n9"), PRESENT.into(), Some("1".to_owned())),
        ]);

        let plan = parse(FileFormat::Ansible, SMALL).expect("an inventory");
        let found = changes(&memory, &plan, &BTreeSet::new(), &no_secrets).expect("changes");

        let found = text(&found);
        assert!(found.contains(&"node n1 groups=rack1,own".to_owned()), "{found:?}");
        assert!(!found.iter().any(|change| change.contains("n9") || change.contains("n1 !present")), "{found:?}");
    }

    #[test]
    fn a_replaced_entity_keeps_only_the_imported_values() {
        let mut memory = Memory::default();
        for (owner, name, value) in [
            (group("everything"), "location.room", "Z"),
            (group("everything"), "custom.later", "1"),
            (group("own"), PRESENT, "1"),
            (group("rack1"), PRESENT, "1"),
            (group("rack1"), NODERANGE, "n9"),
            (node("n1"), PRESENT, "1"),
            (node("n1"), GROUPS, "own,rack1"),
            (node("n1"), "custom.later", "1"),
            (node("n1"), "location.u", "3"),
            (node("n3"), PRESENT, "1"),
            (node("n3"), GROUPS, "own"),
            (node("n9"), PRESENT, "1"),
            (node("n9"), "custom.later", "1"),
        ] {
            memory.apply(&[(owner, name.into(), Some(value.to_owned()))]);
        }
        let change = |replace| {
            let reading = Reading { replace, ..Reading::of(FileFormat::Ansible) };
            let import = Import::new(reading, SMALL.to_owned());
            let mut plan = read(&import).expect("an inventory");
            let left = (plan.leave_dynamic_groups(&memory), plan.leave_existing_groups(&memory));
            let known = plan.groups.clone();
            (text(&changes(&memory, &plan, &known, &no_secrets).expect("changes")), left)
        };
        let nodes = ["node n1 custom.later=-", "node n1 custom.owner=ann"];
        let n2 = ["node n2 !present=1", "node n2 groups=rack1", "node n3 groups=-"];
        let (changed, (dynamic, kept)) = change(Replace::All);
        let groups = [
            "group everything custom.later=-",
            "group everything location.room=A",
            "group rack1 collective.managercandidates=mgt[1-2]",
            "group rack1 noderange=-",
        ];
        assert_eq!(changed, [&nodes[..], &["node n1 groups=rack1"], &n2, &groups].concat());
        assert!(dynamic.is_empty() && kept.is_empty());

        let (changed, (dynamic, kept)) = change(Replace::Nodes);
        assert_eq!(changed, [&nodes[..], &["node n1 groups=-", "node n2 !present=1", "node n3 groups=-"]].concat());
        assert_eq!((dynamic.len(), kept.len()), (1, 2), "other nodes are in these groups");
    }

    #[test]
    fn a_table_does_not_copy_inherited_values_to_a_node() {
        let mut memory = Memory::default();
        for (owner, name, value) in [
            (node("n1"), PRESENT, "1"),
            (node("n1"), GROUPS, "rack1"),
            (node("n1"), "custom.own", "same"),
            (node("n1"), "id.index", "{n1}"),
            (group("rack1"), PRESENT, "1"),
            (group("rack1"), "custom.own", "same"),
            (group("rack1"), "hardwaremanagement.manager", "10.0.{location.row}.{n1+100}"),
            (group("rack1"), "location.rack", "r1"),
            (group("rack1"), "secret.ipmikg", "sealed hush"),
            (group("everything"), "location.row", "3"),
            (group("rack2"), PRESENT, "1"),
            (group("rack2"), "location.rack", "r2"),
        ] {
            memory.apply(&[(owner, name.into(), Some(value.to_owned()))]);
        }
        let open = |_: &str, sealed: &str| sealed.strip_prefix("sealed ").map(str::to_owned);
        let change = |table: &str| {
            let plan = parse(FileFormat::Csv, table).expect("a table");
            text(&changes(&memory, &plan, &BTreeSet::new(), &open).expect("changes"))
        };
        let header = "node,groups,custom.own,bmc,location.rack,location.row,secret.ipmikg,id.index";
        assert!(change(&format!("{header}\nn1,rack1,same,10.0.3.101,r1,3,hush,1\n")).is_empty());
        assert_eq!(
            change(&format!("{header}\nn1,rack1,other,10.0.3.101,r9,4,tell,2\n")),
            [
                "node n1 custom.own=other",
                "node n1 hardwaremanagement.manager=10.0.3.101",
                "node n1 id.index=2",
                "node n1 location.rack=r9",
                "node n1 location.row=4",
                "node n1 secret.ipmikg=tell"
            ],
            "the other row makes another address"
        );
        assert_eq!(
            change("node,groups,location.rack\nn1,rack2,r1\n"),
            ["node n1 groups=rack2,rack1", "node n1 location.rack=r1"],
            "the new group says otherwise"
        );
        let ansible = r#"{"_meta": {"hostvars": {"n1": {"location.rack": "r1"}}}, "rack1": {"hosts": ["n1"]}}"#;
        let plan = parse(FileFormat::Ansible, ansible).expect("an inventory");
        let found = changes(&memory, &plan, &BTreeSet::new(), &open).expect("changes");
        assert_eq!(text(&found), ["node n1 location.rack=r1"], "a format with groups is taken as it is written");
    }

    #[test]
    fn no_node_is_put_into_a_group_that_follows_a_noderange() {
        let mut memory = Memory::default();
        memory.apply(&[
            (group("follow"), PRESENT.into(), Some("1".to_owned())),
            (group("follow"), NODERANGE.into(), Some("n[1-3]".to_owned())),
        ]);
        let mut plan = parse(FileFormat::Ansible, r#"{"follow": {"hosts": ["n1"]}, "web": {"hosts": ["n1"]}}"#)
            .expect("an inventory");
        assert_eq!(plan.leave_dynamic_groups(&memory).len(), 1);
        let found = changes(&memory, &plan, &plan.groups, &no_secrets).expect("changes");
        assert_eq!(text(&found), ["node n1 !present=1", "node n1 groups=web", "group web !present=1"]);
    }
}
