//! Gives nodes the host names that xCAT's `makehosts` derives from the tables `hosts` and `nics`.

use std::collections::BTreeMap;

use collective_nodes::interfaces::{BMC, name_with_suffix};

use crate::builder::InventoryBuilder;
use crate::fields::{self, HOSTNAME};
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
    for position in 0..table.rows.len() {
        let row = &table.rows[position];
        let values: Values<'_> = row.cells.iter().map(|cell| (&*table.names[cell.column], &*cell.text)).collect();
        let node = if row.is_group { "{node}" } else { row.text(naming) };

        let mut found = Attributes::default();
        if let Some(aliases) = values.get("hostnames") {
            found.values.push((HOSTNAME.to_owned(), Vec::from_iter(host_names(aliases)).join(",")));
        }
        let mut nics = Vec::from_iter(values.keys().filter_map(|name| nic_of(name)));
        nics.sort_unstable();
        nics.dedup();
        for nic in nics {
            found.add_nic(node, nic, &values);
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

/// Returns the NIC that a column such as `nicaliases.ib0` is about.
fn nic_of(column: &str) -> Option<&str> {
    let (family, nic) = column.split_once('.')?;
    [ADDRESSES, SUFFIXES, PREFIXES, ALIASES].contains(&family).then_some(nic)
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
    fn add_nic(&mut self, node: &str, nic: &str, values: &Values<'_>) {
        // Bars separate the values for several addresses of one NIC.
        let mut first_of = |family: &str| {
            let column = format!("{family}.{nic}");
            let mut items = values.get(&*column)?.split('|').map(str::trim);
            let first = items.next().filter(|first| !first.is_empty());
            if family != ADDRESSES && items.any(|item| !item.is_empty()) {
                self.dropped.push((column, "only the first address of an interface can have names"));
            }
            first
        };
        let [address, prefix, suffix, aliases] = [ADDRESSES, PREFIXES, SUFFIXES, ALIASES].map(&mut first_of);

        // The table maps the addresses of the usual NICs by itself.
        let mapped = fields::nic_attribute(&format!("{ADDRESSES}.{nic}"));
        let interface = mapped.as_deref().and_then(|name| name.strip_circumfix("net.", ".ipv4_address")).unwrap_or(nic);
        if let (None, Some(address)) = (&mapped, address) {
            self.add_address(interface, address);
        }

        let own_name = match (prefix, suffix) {
            (None, None) if aliases.is_none() => return,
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
