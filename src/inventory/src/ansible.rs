//! Imports Ansible inventories: the output of `ansible-inventory --list` and of dynamic inventory scripts, and static
//! inventories in YAML.
//!
//! Both are maps of groups, and differ in what may be omitted. A group has `hosts`, `children` and `vars`. In YAML
//! `hosts` and `children` are maps, which include the variables of a host and the description of a group. A script may
//! also print a group as a plain list of hosts, or a host with only its variables.

use std::borrow::Cow;
use std::collections::BTreeMap;
use std::rc::Rc;

use collective_nodes::attributes::Owner;
use collective_nodes::schema;
use collective_types::name::NodeName;

use super::builder::{InventoryBuilder, Severity};
use super::footprint::GROUP_BYTES;
use super::hierarchy::{ALL, GROUP_PRIORITY, Hierarchy, UNGROUPED};
use super::tree::{Place, Tree, Value};
use super::{InventoryError, InventoryProblem, OUR_SECTION, ansible_reimport, fields, ranges, too_many};

const META: &str = "_meta";
/// The fields that a group may have.
pub(super) const PARTS: [&str; 3] = ["hosts", "children", "vars"];

/// Returns whether most entries of a document are groups or hosts, and something in them is Ansible's own. Of several
/// documents, each must have groups.
pub(super) fn is_one(tree: &Tree<'_>) -> bool {
    // Other programs have lists of records under these names.
    let is_part = |(field, tree): &(Cow<'_, str>, Tree<'_>)| {
        PARTS.contains(&&**field) && tree.items().first().is_none_or(|item| item.text().is_some())
    };
    if tree.is_list() {
        let has_groups = |document: &Tree<'_>| {
            document.entries().first().is_some_and(|(_, group)| group.entries().iter().any(is_part))
        };
        return !tree.items().is_empty() && tree.items().iter().all(has_groups);
    }
    let is_name = |item: &Tree<'_>| {
        item.text().is_some_and(|name| NodeName::new(name.split('[').next().unwrap_or_default()).is_ok())
    };
    let is_of_host =
        |(name, tree): &(Cow<'_, str>, Tree<'_>)| tree.text().is_some_and(|text| fields::is_of_machine(name, &text));
    let (entries, mut own, mut hosts, mut others) = (tree.entries(), 0, 0, 0);
    for (name, part) in &entries {
        match &*part.open() {
            _ if name == META => return true,
            Value::Nothing => {}
            Value::Map(fields) if fields.is_empty() => {}
            Value::Map(fields) if fields.iter().any(|field| is_part(field) || field.0.starts_with("ansible_")) => {
                own += 1;
            }
            Value::Map(fields) if fields.iter().any(is_of_host) => hosts += 1,
            // The oldest form of a group.
            Value::List(items) if !items.is_empty() && items.iter().all(is_name) => own += 1,
            _ => others += 1,
        }
        others += usize::from(NodeName::new(name).is_err());
    }
    own > 0 && own + hosts > others
        || hosts + others == 0 && entries.iter().any(|(name, _)| name.contains(char::is_numeric))
}

/// Reads an Ansible inventory.
///
/// # Errors
/// [`InventoryError`] if the document is not an inventory, or if groups contain one another.
pub(super) fn read(tree: &Tree<'_>, builder: &mut InventoryBuilder) -> Result<(), InventoryError> {
    builder.taken_for(crate::READ_AS_ANSIBLE, false);
    let entries = &match tree.open().into_owned() {
        Value::Map(entries) => Rc::unwrap_or_clone(entries),
        Value::List(documents) => documents.iter().flat_map(Tree::entries).collect(),
        _ => return Err(InventoryError::at("", InventoryProblem::Expected("an inventory with groups of hosts"))),
    };
    let meta = entries.iter().find(|(name, _)| name == META).map(|(_, meta)| meta);
    let ours = meta.and_then(|meta| meta.get(OUR_SECTION));
    builder.is_export = ours.is_some();
    let names = ours.as_ref().and_then(|ours| ours.get("names"));
    let real = |kind: &str| names.as_ref().and_then(|names| names.get(kind)).map(|tree| ansible_reimport::names(&tree));
    let group_names = real("groups").unwrap_or_default();
    let names = real("variables").unwrap_or_default();
    let mut reader = Reader { builder, groups: Hierarchy::default(), depth: 0, names };
    for (name, part) in entries.iter().filter(|(name, _)| name != META) {
        let place = Place::TOP.key(name, part);
        let name = group_names.get(&**name).map_or(&**name, String::as_str);
        if is_host(part) {
            reader.host(name, Some(part), UNGROUPED, &place)?;
        } else {
            reader.group(name, part, &place)?;
        }
    }
    // `{"web01": {}}` is a host without variables, unless something shows that it is a group.
    if tree.is_json() && meta.is_none() {
        for (name, part) in entries {
            let is_empty = matches!(&*part.open(), Value::Map(fields) if fields.is_empty());
            if is_empty && ![ALL, UNGROUPED].contains(&&**name) && reader.groups.remove_unused(name) {
                reader.host(name, None, UNGROUPED, &Place::TOP.key(name, part))?;
            }
        }
    }
    let Reader { builder, groups, names, .. } = reader;
    let above = Place::TOP.key(META, meta.unwrap_or(tree));
    let variables = meta.and_then(|meta| meta.get("hostvars")).unwrap_or_else(|| tree.with(Value::Nothing));
    let place = above.key("hostvars", &variables);
    for (key, _) in
        meta.iter().flat_map(|meta| meta.entries()).filter(|(key, _)| key != "hostvars" && key != OUR_SECTION)
    {
        builder.skip(&format!("{META}.{key}"));
    }
    let Some(ours) = ours else {
        let is_export = entries.iter().any(|(_, part)| part.get("vars").is_some());
        read_host_variables(builder, &variables, &place, is_export)?;
        return groups.join(builder);
    };
    groups.join(builder)?;
    ansible_reimport::read_groups(&ours, &Place::TOP.key(OUR_SECTION, &ours), builder);
    ansible_reimport::read_hosts((&ours, &names), &variables, &place, builder)
}

/// Returns whether there are hosts at the top level, each with its variables.
pub(super) fn has_hosts(tree: &Tree<'_>) -> bool {
    matches!(&*tree.open(), Value::Map(entries) if entries.iter().any(|(_, part)| is_host(part)))
}

/// Returns whether an entry is a host with only its variables, as a script may print it. In YAML Ansible does not
/// accept this, but people write it. There the entry must have a known variable, so that a group with a misspelled
/// field is not a host.
fn is_host(part: &Tree<'_>) -> bool {
    let fields = part.entries();
    let is_known =
        |name: &str| name.starts_with("ansible_") || fields::column(name).is_some() || schema::is_known(name);
    !fields.iter().any(|(field, _)| PARTS.contains(&&**field))
        && fields.iter().any(|(name, tree)| tree.text().is_some() && (part.is_json() || is_known(name)))
}

struct Reader<'i> {
    builder: &'i mut InventoryBuilder,
    groups: Hierarchy,
    depth: usize,
    /// The real names of variables, in an export of a collective.
    names: BTreeMap<String, String>,
}

impl Reader<'_> {
    fn group(&mut self, name: &str, tree: &Tree<'_>, place: &Place<'_>) -> Result<(), InventoryError> {
        self.groups.add(name, place);
        // This is deeper than the groups of any site, and far from exhausting the stack.
        if self.depth == 64 {
            return Err(too_many(place, "levels of nested groups", 64));
        }
        self.depth += 1;
        match &*tree.open() {
            Value::Nothing => {}
            // The oldest form of a group is a plain list of hosts.
            Value::List(_) => self.members(name, true, tree, place)?,
            Value::Map(fields) => {
                for (field, part) in fields.iter() {
                    let place = place.key(field, part);
                    match &**field {
                        "hosts" | "children" => self.members(name, field == "hosts", part, &place)?,
                        "vars" => self.group_variables(name, part, &place),
                        _ => self.builder.leave_out(place, "a group may only contain hosts, children and vars"),
                    }
                }
            }
            _ => self.builder.leave_out(place, "expected a group with hosts, children or vars"),
        }
        self.depth -= 1;
        Ok(())
    }

    /// Reads the `hosts` or `children` of a group: a list of names, or a map that also describes each.
    fn members(
        &mut self,
        group: &str,
        are_hosts: bool,
        tree: &Tree<'_>,
        place: &Place<'_>,
    ) -> Result<(), InventoryError> {
        let kind = if are_hosts { "host" } else { "group" };
        let add = |reader: &mut Self, name: &str, part: Option<&Tree<'_>>, place: &Place<'_>| {
            if are_hosts {
                return reader.host(name, part, group, place);
            }
            reader.builder.memory.spend(GROUP_BYTES)?;
            reader.groups.add_child(group, name, place);
            part.map_or(Ok(()), |part| reader.group(name, part, place))
        };
        match &*tree.open() {
            Value::Nothing => {}
            Value::Text(name) | Value::Plain(name) if are_hosts => add(self, name, None, place)?,
            Value::List(items) => {
                for (index, item) in items.iter().enumerate() {
                    let place = place.item(index, item);
                    match item.text() {
                        Some(name) => add(self, &name, None, &place)?,
                        None => self.builder.leave_out(place, format!("expected the name of a {kind}")),
                    }
                }
            }
            Value::Map(entries) => {
                entries.iter().try_for_each(|(name, part)| add(self, name, Some(part), &place.key(name, part)))?;
            }
            _ => self.builder.leave_out(place, format!("expected a list of {kind}s")),
        }
        Ok(())
    }

    /// Adds a host, or all hosts that a pattern such as `web[01:20]` stands for.
    fn host(
        &mut self,
        pattern: &str,
        variables: Option<&Tree<'_>>,
        group: &str,
        place: &Place<'_>,
    ) -> Result<(), InventoryError> {
        for node in self.builder.hosts(pattern, place)? {
            self.builder.check_room(0, 0, place)?;
            if let (_, Some(port)) = ranges::split_port(pattern) {
                self.builder.variable(&Owner::Node(node.clone()), "ansible_port", port, place);
            }
            if let Some(variables) = variables {
                self.builder.variables(&Owner::Node(node.clone()), variables, place);
            }
            self.groups.add_node(group, node);
        }
        Ok(())
    }

    fn group_variables(&mut self, group: &str, tree: &Tree<'_>, place: &Place<'_>) {
        if matches!(&*tree.open(), Value::Nothing) {
            return;
        }
        if group == UNGROUPED {
            return self.builder.leave_out_value(place, "variables of the group ungrouped are not supported");
        }
        if let Some(priority) = tree.get(GROUP_PRIORITY) {
            let place = place.key(GROUP_PRIORITY, &priority);
            self.groups.rank(group, &priority.text().unwrap_or_default(), &place, self.builder);
        }
        if let Some(group) = self.builder.group(group, place) {
            let renamed = ansible_reimport::with_names(tree, &self.names);
            self.builder.variables(&Owner::Group(group), &renamed, place);
        }
    }
}

/// Reads the variables of hosts, which are most of a listing. It reads one host at a time, so that the listing is never
/// in memory twice.
fn read_host_variables(
    builder: &mut InventoryBuilder,
    tree: &Tree<'_>,
    place: &Place<'_>,
    is_export: bool,
) -> Result<(), InventoryError> {
    let opened = tree.open();
    let Value::Map(hosts) = &*opened else { return Ok(()) };
    let mut shared: Option<BTreeMap<String, String>> = is_export.then(BTreeMap::new);
    for (name, variables) in hosts.iter() {
        let place = place.key(name, variables);
        let Some(node) = builder.node(name, place)? else { continue };
        keep_shared(&mut shared, variables);
        builder.variables(&Owner::Node(node), variables, &place);
    }
    // `--list` copies the variables of groups into every host, where they would hide later changes to the group.
    if let (true, Some((name, _))) = (hosts.len() > 1, shared.as_ref().and_then(BTreeMap::first_key_value)) {
        let message = format!(
            "{name} is the same for every host; if it is a group variable, export with `ansible-inventory --list \
             --export`, or later changes to the group will not affect its nodes"
        );
        builder.report(Severity::Note, place, message);
    }
    Ok(())
}

/// Keeps the variables that every host has with the same value.
fn keep_shared(shared: &mut Option<BTreeMap<String, String>>, variables: &Tree<'_>) {
    if shared.as_ref().is_some_and(BTreeMap::is_empty) {
        return;
    }
    let own: BTreeMap<_, _> =
        variables.entries().into_iter().filter_map(|(name, tree)| Some((name, tree.text()?))).collect();
    match shared {
        None => *shared = Some(own.iter().map(|(name, value)| (name.to_string(), value.to_string())).collect()),
        Some(shared) => shared.retain(|name, value| own.get(name.as_str()).is_some_and(|own| **own == **value)),
    }
}
