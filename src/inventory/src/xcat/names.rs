//! Gives nodes the host names that xCAT's `makehosts` derives from the tables `hosts` and `nics`.

use std::collections::BTreeMap;

use collective_nodes::attributes::GROUPS;
use collective_nodes::interfaces::{BMC, name_with_suffix};
use collective_types::name::{GroupName, NodeName};

use crate::builder::InventoryBuilder;
use crate::fields::{self, HOSTNAME};
use crate::hierarchy::ALL;
use crate::table::{Cell, Table};
use crate::values::{self, host_names};

const ADDRESSES: &str = "nicips";
const SUFFIXES: &str = "nichostnamesuffixes";
const PREFIXES: &str = "nichostnameprefixes";
const ALIASES: &str = "nicaliases";

/// The values of a row by the names of their columns.
type Values<'t> = BTreeMap<&'t str, &'t str>;

/// Adds a cell for each item of a list such as `nicips=eth1!10.1.0.1,ib0!10.2.0.1`, under the name that `lsdef` prints:
/// `nicips.eth1`.
pub(super) fn split_nic_lists(table: &mut Table<'_>) {
    for position in 0..table.rows.len() {
        let mut items = Vec::new();
        for cell in &table.rows[position].cells {
            let name = table.names[cell.column].as_str();
            if [ADDRESSES, SUFFIXES, PREFIXES, ALIASES].contains(&name) {
                let pairs = cell.text.split(',').filter_map(|item| item.split_once('!'));
                items.extend(pairs.map(|(nic, value)| (format!("{name}.{}", nic.trim()), value.to_owned())));
            }
        }
        add_cells(table, position, items);
    }
}

/// Adds the attributes with the names of each row, and with those of their addresses that no other column sets.
pub(super) fn add_host_names(table: &mut Table<'_>, naming: usize, builder: &mut InventoryBuilder) {
    let groups = table.rows.iter().enumerate().filter(|(_, row)| row.is_group);
    let group_rows: BTreeMap<_, _> = groups.map(|(position, row)| (row.text(naming).to_owned(), position)).collect();

    for position in 0..table.rows.len() {
        let row = &table.rows[position];
        let values = values_of(table, position);
        let node = if row.is_group { "{node}" } else { row.text(naming) };

        let mut found = Attributes::default();
        if let Some(aliases) = values.get("hostnames") {
            found.values.push((HOSTNAME.to_owned(), host_names(aliases).join(",")));
        }
        let mut nics = Vec::from_iter(values.keys().filter_map(|name| nic_of(name)));
        nics.sort_unstable();
        nics.dedup();
        if !nics.is_empty() {
            let groups = groups_of(node, &values, builder).into_iter().filter_map(|group| group_rows.get(group));
            let inherited: Vec<_> = groups.map(|position| values_of(table, *position)).collect();
            nics.into_iter().for_each(|nic| found.add_nic(node, nic, &values, &inherited));
        }
        for item in values.get("otherinterfaces").into_iter().flat_map(|list| list.split(',')) {
            found.add_other_interface(node, item.trim());
        }

        for (column, why) in found.dropped {
            builder.leave_out_value(format_args!("{}, {column}", row.place), why);
        }
        add_cells(table, position, found.values);
    }
}

fn values_of<'t>(table: &'t Table<'_>, position: usize) -> Values<'t> {
    table.rows[position].cells.iter().map(|cell| (&*table.names[cell.column], &*cell.text)).collect()
}

/// Returns the groups of a node: those in its row, or in a table that was read before.
fn groups_of<'a>(node: &str, values: &Values<'a>, builder: &'a InventoryBuilder) -> Vec<&'a str> {
    let mut groups = Vec::from_iter(values.get(GROUPS).into_iter().flat_map(|list| list.split(',')).map(str::trim));
    let known = NodeName::new(node).ok().and_then(|node| builder.plan.nodes.get(&node));
    groups.extend(known.into_iter().flatten().map(GroupName::as_str));
    groups.push(ALL);
    groups
}

/// Returns the NIC that a column such as `nicaliases.ib0` is about.
fn nic_of(column: &str) -> Option<&str> {
    let (family, nic) = column.split_once('.')?;
    [ADDRESSES, SUFFIXES, PREFIXES, ALIASES].contains(&family).then_some(nic)
}

/// Returns the value in a column for the first address of its NIC.
fn first_item<'t>(values: &Values<'t>, column: &str) -> Option<&'t str> {
    values.get(column)?.split('|').next().map(str::trim).filter(|item| !item.is_empty())
}

fn add_cells(table: &mut Table<'_>, position: usize, values: Vec<(String, String)>) {
    for (name, text) in values.into_iter().filter(|(_, text)| !text.is_empty()) {
        let column = table.column(&name);
        table.rows[position].cells.push(Cell { column, text, ..Cell::default() });
    }
}

/// The attributes that the names of one row become.
#[derive(Default)]
struct Attributes {
    values: Vec<(String, String)>,
    /// The columns with a name that cannot be kept, each with the reason.
    dropped: Vec<(String, &'static str)>,
}

impl Attributes {
    /// Adds the names of a NIC. `inherited` has the rows of the node's groups.
    fn add_nic(&mut self, node: &str, nic: &str, values: &Values<'_>, inherited: &[Values<'_>]) {
        let columns = [ADDRESSES, PREFIXES, SUFFIXES, ALIASES].map(|family| format!("{family}.{nic}"));
        // Bars separate the values for several addresses of one NIC.
        let has_several = |column: &String| values.get(column.as_str()).is_some_and(|list| list.contains('|'));
        for column in columns.iter().filter(|column| has_several(column)) {
            self.dropped.push((column.clone(), "only the first address of an interface is imported, with its names"));
        }

        // The table maps a single address of the usual NICs by itself.
        let [addresses, names @ ..] = &columns;
        let mapped = fields::nic_attribute(addresses);
        let interface = mapped.as_deref().and_then(|name| name.strip_circumfix("net.", ".ipv4_address")).unwrap_or(nic);
        if let Some(address) = first_item(values, addresses)
            && (mapped.is_none() || has_several(addresses))
        {
            self.add_address(interface, address);
        }

        // Names of the node's own hide all those of its groups, so they must include them.
        if names.iter().all(|column| first_item(values, column).is_none()) {
            return;
        }
        let effective = |column: &String| {
            first_item(values, column).or_else(|| inherited.iter().find_map(|group| first_item(group, column)))
        };
        let [prefix, suffix, aliases] = names.each_ref().map(effective);
        let own_name = match (prefix, suffix) {
            (None, None) => name_with_suffix(node, nic),
            _ => format!("{}{node}{}", prefix.unwrap_or_default(), suffix.unwrap_or_default()),
        };
        let names: Vec<_> = [own_name.as_str()].into_iter().chain(host_names(aliases.unwrap_or_default())).collect();
        self.values.push((format!("net.{interface}.hostname"), names.join(",")));
    }

    /// Adds an item of `otherinterfaces`: `-ipmi:10.1.0.1` with a suffix, or `www:10.2.0.1` with a whole name.
    fn add_other_interface(&mut self, node: &str, item: &str) {
        let Some((name, address)) = item.split_once(['!', ':']) else {
            return self.dropped.push(("otherinterfaces".to_owned(), "expected NAME:ADDRESS or -SUFFIX:ADDRESS"));
        };
        let name = if name.starts_with('-') { format!("{node}{name}") } else { name.to_owned() };
        let word = name.strip_prefix(node).and_then(|rest| rest.strip_prefix('-')).unwrap_or(&name);
        let interface = if fields::is_bmc(word) { BMC.to_owned() } else { word.replace('.', "-") };

        let attribute = format!("net.{interface}.hostname");
        if self.values.iter().any(|(other, _)| *other == attribute) {
            return self.dropped.push(("otherinterfaces".to_owned(), "an interface can have only one address"));
        }
        self.add_address(&interface, address);
        self.values.push((attribute, name));
    }

    fn add_address(&mut self, interface: &str, address: &str) {
        let attribute = values::address(address).unwrap_or(fields::ADDRESS).trim_prefix("net.");
        self.values.push((format!("net.{interface}.{attribute}"), address.to_owned()));
    }
}
