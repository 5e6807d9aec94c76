//! `InventoryBuilder`: collects and validates the nodes, groups and values that the format readers find.
//!
//! Invalid names, attributes and values are skipped and reported with their location. The rest is imported.

mod column_report;
mod nested;

use std::collections::{BTreeMap, BTreeSet};
use std::fmt::Display;
use std::rc::Rc;

use collective_import::kept_as;
use collective_nodes::addresses::{BMC_PORT, BMC_SYSTEM};
use collective_nodes::attributes::plan::{TEXT_BYTES_MAX, VALUES_MAX};
use collective_nodes::attributes::{EVERYTHING, GROUPS, Owner};
use collective_nodes::expression::Expression;
use collective_nodes::schema::{self, CONTROLLER, Values};
use collective_nodes::secrets::HIDDEN;
use collective_types::name::{AttributeName, GroupName, NodeName};

use self::column_report::Name;
pub(super) use super::diagnostics::Severity;
use super::diagnostics::{About, Findings};
use super::fields::{self, METHOD, NODE};
use super::footprint::{OWNER_BYTES, VALUE_BYTES};
use super::hierarchy::{ALL, GROUP_PRIORITY};
use super::memory::Memory;
use super::{
    Inventory, InventoryError, InventoryProblem, NODES_MAX, Reading, secrets, shared_name_note, too_many, values,
};

/// An inventory that is being built.
#[derive(Debug, Default)]
pub(super) struct InventoryBuilder {
    /// The user's options for reading the file.
    pub(super) reading: Reading,
    /// The inventory that has been read so far.
    pub(super) plan: Inventory,
    /// Whether the file is an export of a collective, in which secrets already have the names of secret attributes.
    pub(super) is_export: bool,
    /// Whether `all` is a group like any other, as in Confluent and here. In most formats, it is the group of all
    /// nodes.
    pub(super) has_own_all: bool,
    /// How often nodes were named.
    pub(super) named: usize,
    /// How many values and memberships were set or rejected, and the bytes of those values.
    values: usize,
    text_bytes: usize,
    pub(super) memory: Memory,
    /// The bytes of the plan that were announced to `memory`.
    announced: usize,
    /// How many values the latest node or group has. The next one probably has as many, and needs no spare capacity.
    last_length: usize,
    /// In a table, the attributes that the present row has set, each with its column.
    pub(super) row: Option<Vec<(AttributeName, String)>>,
    /// The paths of the values within records, which a user may mean by a column.
    pub(super) paths: Vec<String>,
    pub(super) findings: Findings,
    /// Each attribute name that occurs, checked once. Many nodes have the same few attributes.
    attributes: BTreeMap<String, Option<AttributeName>>,
    /// The meaning of each column or variable name, computed once.
    names: BTreeMap<String, Rc<Name>>,
    /// The groups that values make, each with the position of its column among those to group by.
    grouped: BTreeSet<(usize, NodeName, GroupName)>,
    /// Whether the inventory declares which names are groups.
    pub(super) knows_groups: bool,
}

impl InventoryBuilder {
    /// Creates a builder for a file.
    pub(super) fn new(reading: Reading) -> Self {
        Self { reading, ..Self::default() }
    }

    /// Records the detected format, and whether it lacks group attributes.
    pub(super) fn taken_for(&mut self, name: &'static str, is_flat: bool) {
        (self.plan.read_as, self.plan.is_flat) = (name, is_flat);
    }

    /// Returns whether there is a group with this name, and no node.
    pub(super) fn is_group_alone(&self, name: &str) -> bool {
        GroupName::new(name).is_ok_and(|group| self.plan.groups.contains(&group)) && !self.has_node(name)
    }

    /// Returns whether there is a node with this name.
    pub(super) fn has_node(&self, name: &str) -> bool {
        NodeName::new(name).is_ok_and(|node| self.plan.nodes.contains_key(&node))
    }

    /// Changes the order of a node's groups to that of a list. Groups that are not in the list come last.
    pub(super) fn rank_groups(&mut self, node: &NodeName, list: &[&str]) {
        let rank = |group: &GroupName| list.iter().position(|name| *name == group.as_str()).unwrap_or(list.len());
        if let Some(groups) = self.plan.nodes.get_mut(node) {
            groups.sort_by_key(rank);
        }
    }

    /// Reports a diagnostic. Identical messages from several locations are merged.
    pub(super) fn report(&mut self, weight: Severity, place: impl Display, message: String) {
        if !self.memory.is_exhausted() {
            self.findings.report(weight, place, message);
        }
    }

    /// Names the settings of another system that are kept under `custom`, where no boot reads them.
    pub(super) fn report_unused(&mut self, names: BTreeSet<String>) {
        if !names.is_empty() {
            let message = format!("kept without effect: {}", Vec::from_iter(names).join(", "));
            self.report(Severity::Note, "boot settings", message);
        }
    }

    /// Reports that an entry is left out which may have named a node, and why.
    pub(super) fn leave_out(&mut self, place: impl Display, why: impl Display) {
        self.plan.has_dropped_rows = true;
        self.leave_out_value(place, why);
    }

    /// Reports that a value is left out, and why.
    pub(super) fn leave_out_value(&mut self, place: impl Display, why: impl Display) {
        self.report(Severity::Dropped, place, format!("{}{why}", self.consequence()));
    }

    /// Like [`Self::leave_out_value`], for a value with a name.
    pub(super) fn leave_out_named(&mut self, place: impl Display, name: impl Display, why: impl Display) {
        self.report(Severity::Dropped, place, format!("{name}: {}{why}", self.consequence()));
    }

    /// Like [`Self::leave_out_value`], for a reason that quotes the value. Those with the same cause are merged.
    pub(super) fn leave_out_quoted(&mut self, place: impl Display, why: impl Display, cause: &str, value: &str) {
        self.report_value(Severity::Dropped, place, format!("{}{why}", self.consequence()), cause, value);
    }

    /// Reports a diagnostic that quotes a value. Those with the same cause are merged.
    fn report_value(&mut self, weight: Severity, place: impl Display, message: String, cause: &str, value: &str) {
        if !self.memory.is_exhausted() {
            let about = About { cause: cause.to_owned(), value: cut_value(value) };
            self.findings.report_value(weight, place, message, about);
        }
    }

    /// Returns what becomes of an invalid entry. A strict import skips nothing, because it is refused as a whole.
    const fn consequence(&self) -> &'static str {
        if self.reading.strict { "" } else { "skipped: " }
    }

    /// Checks that there is room for further values with that many bytes. A range multiplies the values of its row, so
    /// a reader calls this for each of its nodes.
    ///
    /// # Errors
    /// [`InventoryProblem::TooMany`] beyond the limits, except in a restore; [`InventoryProblem::Memory`].
    pub(super) fn check_room(
        &mut self,
        values: usize,
        bytes: usize,
        place: impl Display,
    ) -> Result<(), InventoryError> {
        self.check_limits(values, bytes, place)?;
        self.announce(values, bytes)
    }

    /// Like [`Self::check_room`], without reserving memory.
    pub(super) fn check_limits(&self, values: usize, bytes: usize, place: impl Display) -> Result<(), InventoryError> {
        if !self.reading.is_restore() {
            if self.values.saturating_add(values) > VALUES_MAX {
                return Err(too_many(place, "values after ranges are expanded; set them on a group", VALUES_MAX));
            }
            if self.text_bytes.saturating_add(bytes) > TEXT_BYTES_MAX {
                let what = "MiB of values after ranges are expanded; set them on a group";
                return Err(too_many(place, what, TEXT_BYTES_MAX >> 20));
            }
        }
        Ok(())
    }

    /// Reserves the memory by which the plan has grown, and for further values with that many bytes.
    fn announce(&mut self, values: usize, bytes: usize) -> Result<(), InventoryError> {
        let owners = self.plan.nodes.len() + self.plan.groups.len();
        let size = owners * OWNER_BYTES + (self.values + values) * VALUE_BYTES + self.text_bytes + bytes;
        self.memory.spend(size.saturating_sub(self.announced))?;
        self.announced = self.announced.max(size);
        Ok(())
    }

    fn count_value(&mut self, value: &str) {
        self.values += 1;
        self.text_bytes += value.len();
    }

    /// Adds a node and returns its name; none if the name is not valid.
    ///
    /// # Errors
    /// [`InventoryProblem::TooMany`] if there are more than [`NODES_MAX`], except in a restore.
    pub(super) fn node(&mut self, name: &str, place: impl Display) -> Result<Option<NodeName>, InventoryError> {
        self.announce(0, 0)?;
        let named = NodeName::new(name).map_err(|error| naming(name, error));
        let is_placeholder = values::is_no_value(name) && !self.is_export;
        let named = if is_placeholder { Err(format!("{name:?} is a placeholder, not a name")) } else { named };
        let Ok(node) = named.inspect_err(|why| self.leave_out_quoted(&place, why, "node name", name)) else {
            self.plan.has_dropped_rows = true;
            return Ok(None);
        };
        if !self.plan.nodes.contains_key(&node) {
            if self.plan.nodes.len() == NODES_MAX && !self.reading.is_restore() {
                return Err(too_many(place, "nodes", NODES_MAX));
            }
            self.plan.nodes.insert(node.clone(), Vec::new());
        }
        Ok(Some(node))
    }

    /// Adds a group and returns its name; none if the name is not valid. `all` becomes `everything`, unless it is a
    /// group like any other.
    pub(super) fn group(&mut self, name: &str, place: impl Display) -> Option<GroupName> {
        let name = if name == ALL && !self.has_own_all { EVERYTHING } else { name };
        let named = GroupName::new(name).map_err(|error| naming(name, error));
        let Ok(group) = named.inspect_err(|why| self.leave_out_quoted(place, why, "group name", name)) else {
            // Its nodes must neither be pruned nor leave the group that was meant.
            self.plan.has_dropped_rows = true;
            self.plan.unreliable.insert(GROUPS.to_owned());
            return None;
        };
        if name != EVERYTHING && !self.plan.groups.contains(&group) {
            self.plan.groups.insert(group.clone());
        }
        Some(group)
    }

    /// Adds a node to a group, after the groups that it is already in.
    pub(super) fn join(&mut self, node: &NodeName, group: &GroupName) {
        if group.as_str() == EVERYTHING {
            return;
        }
        self.values += 1;
        if let Some(groups) = self.plan.nodes.get_mut(node).filter(|groups| !groups.contains(group)) {
            groups.push(group.clone());
        }
    }

    /// Stores a variable of another tool. It keeps its name, because playbooks use it, unless it holds the address of
    /// the node or its BMC.
    pub(super) fn variable(&mut self, owner: &Owner, name: &str, value: &str, place: impl Display) {
        let known = self.name(name);
        let meant = match name.trim() {
            _ if known.specified.is_some() => None,
            // The priority is already applied when the group hierarchy is read.
            GROUP_PRIORITY if matches!(owner, Owner::Group(_)) => return,
            name @ (GROUPS | EVERYTHING) => {
                let message = format!("{name}: skipped: group membership is taken from the inventory's groups");
                return self.report(Severity::Note, place, message);
            }
            // `ansible_ssh_host` is the former name of `ansible_host`.
            "ansible_host" | "ansible_ssh_host" => match values::reached_at(value) {
                Some(found) if self.plan.value_of(owner, found).is_some() => return,
                found => found,
            },
            "mac" | "mac_address" | "provision_mac" | "boot_mac" | "pxe_mac" if values::is_hardware_address(value) => {
                Some(fields::HWADDR)
            }
            _ => known.column.filter(|to| to.starts_with("hardwaremanagement.") || to.starts_with("location.")),
        };
        // An attribute that is set by its own name takes precedence.
        let meant = meant.filter(|meant| self.plan.value_of(owner, meant).is_none());
        self.set(owner, name, known.own.as_deref().or(meant), value, place);
    }

    /// Sets the attribute that has this name, or else the custom one.
    pub(super) fn set_named(&mut self, owner: &Owner, name: &str, value: &str, place: impl Display) {
        let known = self.name(name);
        self.set(owner, name, known.own.as_deref(), value, place);
    }

    /// Stores the value of a column or variable in the attribute that the user has chosen, or else in `to`. An empty
    /// attribute name skips the value. If there is no attribute, or it rejects the value, a custom attribute named
    /// after the column is set instead.
    pub(super) fn set(&mut self, owner: &Owner, name: &str, to: Option<&str>, value: &str, place: impl Display) {
        let (known, place) = (self.name(name), &place as &dyn Display);
        let specified = known.specified.as_deref().filter(|to| *to != NODE);
        let to = specified.or(to).or(known.column.filter(|to| schema::is_sealed(to)));
        match (to, owner) {
            (Some(""), _) => {
                self.group_by(owner, name, "", value);
                self.show(name, "", "");
            }
            (Some(GROUPS), _) if value.len() > schema::VALUE_BYTES_MAX => {
                self.refuse_value(name, value, "is too long for a list of groups", place);
            }
            (Some(GROUPS), Owner::Node(node)) => {
                for group in self.group_names(name, value, place) {
                    if let Some(group) = self.group(&group, place) {
                        self.join(node, &group);
                        self.show(name, GROUPS, group.as_str());
                    }
                }
            }
            (Some(GROUPS) | None, _) => self.keep(owner, name, None, value, place),
            (Some(to), _) if known.own.as_deref() == Some(to) => self.keep(owner, name, Some(to), value, place),
            (Some(to), _) => match values::read(to, value) {
                Ok((attribute, read)) => {
                    if attribute.is_none() && specified.is_none() && to != METHOD {
                        let what = if to == BMC_PORT { "the TCP or UDP port of a BMC" } else { "an IP address" };
                        let message = format!("{}: stored as a custom attribute: it is not {what}", cut(name));
                        self.report(Severity::Note, place, message);
                    }
                    if to == CONTROLLER {
                        let has_method = self.plan.value_of(owner, METHOD).is_some();
                        let method = if has_method { None } else { values::bmc_url(value).map(|url| url.1) };
                        for (implied, part) in [(METHOD, method), (BMC_SYSTEM, values::system_id(value))] {
                            if let Some((found, part)) = self.attribute(implied).zip(part) {
                                self.show(name, implied, part);
                                self.put(owner, found, part);
                            }
                        }
                        for part in values::unused_in_url(value) {
                            self.report(Severity::Note, place, format!("{}: skipped in the URL: {part}", cut(name)));
                        }
                    }
                    self.keep(owner, name, attribute.as_deref().or(specified), &read, place);
                }
                Err(_) if self.is_secret(name, None, value) => self.keep_secret(owner, name, None, value, place),
                Err(rule) => self.refuse_value(name, value, &rule, place),
            },
        }
    }

    /// Sets the custom attribute of a name, even if the name also stands for another one.
    pub(super) fn set_custom(&mut self, owner: &Owner, name: &str, value: &str, place: &dyn Display) {
        if self.reading.is_sealed(name) || self.name(name).column.is_some_and(schema::is_sealed) {
            return self.keep_secret(owner, name, None, value, place);
        }
        self.keep(owner, name, None, value, place);
    }

    /// Stores a value, as a secret if it is one.
    fn keep(&mut self, owner: &Owner, name: &str, attribute: Option<&str>, value: &str, place: &dyn Display) {
        if self.is_secret(name, attribute, value) {
            return self.keep_secret(owner, name, attribute, value, place);
        }
        self.store(owner, name, attribute, value, place);
    }

    /// Returns whether a value must be stored as a secret.
    pub(super) fn is_secret(&mut self, name: &str, attribute: Option<&str>, value: &str) -> bool {
        let is_ours = attribute.is_some_and(|attribute| schema::definition(attribute).is_some());
        let is_sealed = attribute.is_some_and(schema::is_sealed) && !value.is_empty();
        if self.is_export && attribute.is_some() {
            return is_sealed;
        }
        let known = self.name(name);
        let is_named_so = !is_ours && known.is_secret && known.specified.is_none();
        is_sealed || secrets::is_secret_value(value) || is_named_so && secrets::is_meaningful(value)
    }

    /// Stores a secret: in its own attribute, or else under `custom.nodesecret`.
    pub(super) fn keep_secret(
        &mut self,
        owner: &Owner,
        name: &str,
        attribute: Option<&str>,
        value: &str,
        place: &dyn Display,
    ) {
        let known = self.name(name);
        if known.specified.as_deref() == Some("") {
            return self.show(name, "", "");
        }
        if value.trim_matches('*').is_empty() && !self.reading.is_restore() {
            return self.leave_secret(name, "its value is masked in the file", place);
        }
        let custom = || Some(known.custom.as_deref()?.replacen("custom.", schema::CUSTOM_SECRET, 1));
        let target = attribute.filter(|attribute| schema::is_sealed(attribute)).map(str::to_owned).or_else(custom);
        let Some(found) = target.and_then(|target| self.attribute(&target)) else {
            self.show(name, "", "");
            return self.leave_out_named(place, cut(name), "invalid name for a secret");
        };
        if let Err(rule) = schema::check_value(found.as_str(), value) {
            self.show(name, "", "");
            return self.leave_out_named(place, cut(name), format_args!("a secret {rule}"));
        }
        if found.as_str() != name {
            self.report(Severity::SecretName(found.clone()), place, format!("{}: {}", cut(name), kept_as(&found)));
            let plain = attribute.or(known.custom.as_deref()).filter(|plain| !schema::is_sealed(plain));
            let plain = plain.and_then(|plain| self.attribute(plain));
            self.plan.supposed.extend(plain.map(|plain| (found.clone(), plain)));
        }
        self.insert(owner, name, found, value, place);
    }

    /// Sets a value that contains no secret.
    pub(super) fn store(
        &mut self,
        owner: &Owner,
        name: &str,
        attribute: Option<&str>,
        value: &str,
        place: &dyn Display,
    ) {
        let (known, name) = (self.name(name), name.trim());
        let mut value =
            if value.contains('\r') { value.replace("\r\n", "\n").replace('\r', "\n") } else { value.to_owned() };
        let mut target = attribute.or(known.custom.as_deref()).unwrap_or_default();
        let must_be_valid = match schema::definition(target).map(|found| found.values) {
            Some(Values::Address | Values::Mtu) => true,
            // A column of VLANs may have their names.
            Some(Values::Vlan) => !value.contains(char::is_alphabetic),
            _ => false,
        };
        let check = if self.reading.is_restore() { schema::check_restored } else { schema::check_value };
        if let Err(rule) = check(target, &value) {
            // Choices ignore case and surrounding blanks: ` IPMI` means `ipmi`.
            let tidy = value.trim().to_ascii_lowercase();
            // A name without a family may mean something else: for some clouds `type` is a size. An invalid address
            // or number is left out, because the user must correct it.
            let is_foreign = attribute.is_some() && !must_be_valid && (!name.contains('.') || target != name);
            match known.custom.as_deref().filter(|custom| is_foreign && schema::check_value(custom, &value).is_ok()) {
                _ if schema::check_value(target, &tidy).is_ok() => value = tidy,
                Some(custom) => {
                    let message = format!("{target}: {:?} {rule}; stored as {custom}", cut(&value));
                    self.report_value(Severity::Misfit, place, message, &format!("{custom}: {target} {rule}"), &value);
                    target = custom;
                }
                None => return self.refuse_value(name, &value, &rule, place),
            }
        }
        if target == fields::HWADDR && !self.is_export {
            value = values::hardware_address(&value).unwrap_or(value);
        }
        let Some(found) = self.attribute(target) else {
            return self.leave_out_named(place, format_args!("{:?}", cut(name)), "invalid attribute name");
        };
        if value.contains('{')
            && schema::definition(target).is_some()
            && !target.starts_with("info.")
            && let Err(error) = Expression::parse(&value)
        {
            let message = format!("{}: stored as plain text: invalid expression: {}", cut(name), error.problem);
            self.report(Severity::Misfit, place, message);
        }
        self.insert(owner, name, found, &value, place);
    }

    /// Sets a valid value. Of several columns of a row with one attribute the first counts, and the others keep their
    /// names.
    fn insert(&mut self, owner: &Owner, name: &str, attribute: AttributeName, value: &str, place: &dyn Display) {
        if let Some((_, other)) = self.row.iter().flatten().find(|(taken, _)| *taken == attribute) {
            let message = format!("stored as a custom attribute: the column {other} already sets {attribute}");
            let (first, address) =
                (self.plan.value_of(owner, attribute.as_str()).unwrap_or_default(), schema::address::read);
            if first != value && (address(value).is_none() || address(first) != address(value)) {
                self.report(Severity::Note, place, message);
                self.set_custom(owner, name, value, place);
            }
            return;
        }
        self.show(name, attribute.as_str(), value);
        self.group_by(owner, name, attribute.as_str(), value);
        if let Some(row) = self.row.as_mut()
            && !attribute.as_str().starts_with("custom.")
        {
            row.push((attribute.clone(), name.to_owned()));
        }
        match (&self.row, owner) {
            (Some(_), Owner::Node(node)) => self.merge_row(node, attribute, value, place),
            _ => drop(self.put(owner, attribute, value)),
        }
    }

    /// Sets a value of a node that an earlier row may have described. Host names add up, and other values are replaced.
    fn merge_row(&mut self, node: &NodeName, attribute: AttributeName, value: &str, place: &dyn Display) {
        let owner = Owner::Node(node.clone());
        let Some(old) = self.put(&owner, attribute.clone(), value).filter(|old| old != value) else { return };
        let ip = schema::address::read;
        match schema::definition(attribute.as_str()).map(|found| found.name) {
            Some(fields::HOSTNAME) => {
                let mut seen = BTreeSet::new();
                let names = [&*old, value].into_iter().flat_map(values::host_names).filter(|name| seen.insert(*name));
                let names = Vec::from_iter(names).join(",");
                match schema::check_value(attribute.as_str(), &names) {
                    Ok(()) => drop(self.put(&owner, attribute, &names)),
                    Err(rule) => self.leave_out_value(place, format_args!("the list of the names of {node} {rule}")),
                }
            }
            Some(fields::ADDRESS | CONTROLLER) if ip(&old).is_some_and(|it| it.is_ipv4() && ip(value) != Some(it)) => {
                let why = format!("the earlier address {old} of {node}, which this one replaces");
                self.leave_out_quoted(place, why, "replaced address", &old);
            }
            _ => self.report(Severity::Note, place, format!("replaces the earlier value of {node}")),
        }
    }

    /// Puts a value among those of a node or group, which are sorted. Returns the one that it replaces.
    pub(super) fn put(&mut self, owner: &Owner, attribute: AttributeName, value: &str) -> Option<String> {
        self.count_value(value);
        // Most files list the nodes in order, which saves a search for each value.
        let values = match self.plan.assignments.last_entry() {
            Some(last) if last.key() == owner => last.into_mut(),
            _ => self.plan.assignments.entry(owner.clone()).or_insert_with(|| Vec::with_capacity(self.last_length)),
        };
        match values.binary_search_by(|(other, _)| other.cmp(&attribute)) {
            Ok(at) => return Some(std::mem::replace(&mut values[at].1, value.to_owned())),
            Err(at) => values.insert(at, (attribute, value.to_owned())),
        }
        self.last_length = values.len();
        None
    }

    /// Reports a value that is left out. `rule` is the end of a sentence that begins with the value.
    pub(super) fn refuse_value(&mut self, name: &str, value: &str, rule: &str, place: &dyn Display) {
        self.count_value(value);
        self.show(name, "", "");
        self.name(name).has_invalid_values.set(true);
        self.report_invalid(name, value, rule, place);
    }

    /// Like [`Self::refuse_value`], in a format that has no column mapping.
    pub(super) fn report_invalid(&mut self, name: &str, value: &str, rule: &str, place: &dyn Display) {
        let message = format!("{}: {}{:?} {rule}", cut(name), self.consequence(), cut_value(value));
        self.report_value(Severity::Dropped, place, message, &format!("{}: {rule}", cut(name)), value);
    }

    /// Returns whether a node has a value that one of its groups sets in this inventory.
    pub(super) fn inherits(&self, node: &NodeName, attribute: &str) -> bool {
        let groups = self.plan.nodes.get(node).into_iter().flatten().cloned().chain(GroupName::new(EVERYTHING));
        groups.map(Owner::Group).any(|group| self.plan.value_of(&group, schema::canonical(attribute)).is_some())
    }

    /// Splits a list of groups. Where commas separate the names, a blank is part of one, unless it separates names that
    /// are known. Some programs name groups by a path: `prod/web`.
    fn group_names(&mut self, column: &str, list: &str, place: impl Display) -> Vec<String> {
        let signs = [',', ';', '\n'];
        // A number is part of a name: `RHEL 9 Web`.
        let has_number = list.split_whitespace().any(|word| word.parse::<f32>().is_ok());
        if !list.contains(signs) && !list.contains('/') && (!has_number || column == GROUPS) {
            if list.trim().contains(' ') && column != GROUPS && self.name(column).specified.is_none() {
                self.explain(
                    column,
                    format!("{:?} is read as several groups; add a trailing comma to make it one", cut(list)),
                    true,
                );
            }
            return list.split_whitespace().map(str::to_owned).collect();
        }
        let mut names = Vec::new();
        for word in list.split(signs).map(str::trim).filter(|word| !word.is_empty()) {
            let parts: Vec<&str> = word.split_whitespace().collect();
            let is_known = |part: &&str| {
                *part == EVERYTHING
                    || !part.contains('/') && list.split(signs).any(|other| other.trim() == *part)
                    || GroupName::new(part).is_ok_and(|group| self.plan.groups.contains(&group))
            };
            if parts.iter().all(is_known) {
                names.extend(parts.into_iter().map(str::to_owned));
                continue;
            }
            let name = parts.join("_").replace(['/', ':'], "_");
            if name != word {
                self.report(Severity::Note, &place, format!("the group {word:?} is imported as {name}"));
            }
            names.push(name);
        }
        names
    }

    /// Reports a secret that is left out.
    pub(super) fn leave_secret(&mut self, name: &str, why: &str, place: impl Display) {
        self.show(name, "", "");
        self.report(Severity::Note, place, format!("{}: skipped: {why}", cut(name)));
    }

    fn attribute(&mut self, name: &str) -> Option<AttributeName> {
        if let Some(known) = self.attributes.get(name) {
            return known.clone();
        }
        if self.memory.is_exhausted() {
            return None;
        }
        let new = AttributeName::new(name).ok();
        self.attributes.insert(name.to_owned(), new.clone());
        new
    }

    /// Completes the values that are kept as secrets: a blank one hides the secret of a group, as it hid the value
    /// before, and expressions that refer to it are reported.
    fn finish_secrets(&mut self) {
        let supposed: Vec<_> =
            self.plan.supposed.iter().map(|(secret, plain)| (secret.clone(), plain.clone())).collect();
        let is_about = |text: &str, plain: &AttributeName| {
            text.contains(plain.as_str())
                && matches!(Expression::parse(text), Ok(Some(found)) if found.attributes().contains(&plain.as_str()))
        };
        for (secret, plain) in supposed {
            let mut referring = BTreeSet::new();
            for attributes in self.plan.assignments.values_mut() {
                let blank = attributes.iter().position(|(name, value)| *name == plain && value.is_empty());
                if let Some(place) = blank
                    && attributes.iter().all(|(name, _)| *name != secret)
                {
                    attributes[place].0 = secret.clone();
                    attributes.sort_unstable();
                }
                let found = attributes.iter().filter(|(_, value)| value.contains('{') && is_about(value, &plain));
                referring.extend(found.map(|(name, _)| name.clone()));
            }
            for name in referring {
                let message =
                    format!("refers to {plain}, which is stored as a secret; expressions cannot contain secrets");
                self.report(Severity::Misfit, name, message);
            }
        }
    }

    /// Returns the inventory, with all diagnostics as warnings.
    ///
    /// # Errors
    /// [`InventoryProblem::Misfits`] if something is not valid, and the import is strict or has no valid node.
    pub(super) fn finish(mut self) -> Result<(Inventory, crate::WarningKinds), InventoryError> {
        self.check_room(0, 0, "")?;
        self.finish_reading()?;
        self.note_scope();
        let strict = self.reading.strict;
        self.finish_secrets();
        // The nodes of a group that follows a noderange are computed.
        let follows = |group: &&GroupName| self.plan.noderange(group).is_some_and(|text| !text.is_empty());
        let dynamic: BTreeSet<GroupName> = self.plan.groups.iter().filter(follows).cloned().collect();
        self.plan.leave_groups(|group| dynamic.contains(group));
        for group in &self.plan.groups {
            if self.has_node(group.as_str()) {
                self.findings.report(Severity::Note, "", shared_name_note(group.as_str()));
            }
        }
        for (one, other) in alike(&self.plan.groups) {
            self.findings.report(
                Severity::Note,
                "",
                format!("{one} and {other} are different groups: names are case-sensitive"),
            );
        }
        // An import must not succeed without a node if the file had some.
        let is_nothing =
            self.plan.nodes.is_empty() && !self.plan.assignments.keys().any(|owner| matches!(owner, Owner::Group(_)));
        if is_nothing && self.findings.is_empty() && self.plan.groups.is_empty() {
            self.report(Severity::Note, "", "the file contains no nodes".to_owned());
        }
        let misfits = self.findings.misfits();
        if (strict || is_nothing) && !misfits.is_empty() {
            let what = if strict { "the file has invalid entries" } else { "the file contains no valid nodes" };
            return Err(InventoryError::at(what, InventoryProblem::Misfits(misfits)));
        }
        self.plan.strict = strict;
        self.plan.dropped = self.findings.dropped();
        let kinds = self.findings.kinds();
        self.plan.warnings = self.findings.into_warnings();
        Ok((self.plan, kinds))
    }
}

/// Describes why a name is not valid, without showing a secret that was given as the name.
fn naming(name: &str, error: collective_types::name::NameError) -> String {
    if secrets::is_secret_value(name) { format!("invalid {} name", error.kind) } else { error.to_string() }
}

/// Returns groups whose names differ only in letter case.
fn alike(groups: &BTreeSet<GroupName>) -> Vec<(&GroupName, &GroupName)> {
    let mut known: BTreeMap<String, &GroupName> = BTreeMap::new();
    groups.iter().filter_map(|group| Some((known.insert(group.as_str().to_lowercase(), group)?, group))).collect()
}

/// Shortens a value for a message, or hides it if it contains a secret.
fn cut_value(value: &str) -> String {
    if secrets::is_secret_value(value) { HIDDEN.to_owned() } else { cut(value) }
}

/// Shortens a text from the file for a message.
pub(super) fn cut(name: &str) -> String {
    name.chars().take(80).collect()
}
