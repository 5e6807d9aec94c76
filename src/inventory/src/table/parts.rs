//! Finds the rows that are about the BMC or another NIC of a node: by a name such as `n1-bmc`, or by a column of NIC
//! names. Their addresses and host names move to columns of their own, such as `IP bmc`.

use std::collections::{BTreeMap, BTreeSet};

use collective_nodes::interfaces::{BMC, name_with_suffix};

use super::{Cell, Row, Table};
use crate::builder::InventoryBuilder;
use crate::columns;
use crate::fields::{self, ADDRESS, HOSTNAME, HWADDR, NODE};
use crate::values::host_names;

/// The BMC or a NIC of a node.
#[derive(Clone, PartialEq, Eq, PartialOrd, Ord)]
struct Part {
    node: String,
    /// The name of the NIC, or `bmc`.
    interface: String,
}

impl Part {
    /// Returns none if the word is neither the name of a NIC nor one for a BMC.
    fn new(node: String, word: &str) -> Option<Self> {
        let word = word.to_lowercase();
        if fields::is_bmc(&word) {
            return Some(Self { node, interface: BMC.to_owned() });
        }
        fields::is_nic(&word).then_some(Self { node, interface: word })
    }

    /// Parses a name such as `n1-bmc.example.com`.
    fn of_name(name: &str) -> Option<Self> {
        let (short, domain) = name.split_at(name.find('.').unwrap_or(name.len()));
        let (node, suffix) = short.rsplit_once(['-', '_'])?;
        Self::new(format!("{node}{domain}"), suffix)
    }

    /// Returns the host name that it has without any attribute.
    fn default_name(&self) -> String {
        name_with_suffix(&self.node, &self.interface)
    }
}

/// The positions of the columns that matter for parts.
struct Layout {
    naming: usize,
    /// The IP and MAC addresses.
    addresses: Vec<usize>,
    aliases: Option<usize>,
    nics: Option<usize>,
}

impl Layout {
    /// Returns the name and the aliases in a row.
    fn names<'r>(&self, row: &'r Row<'_>) -> impl Iterator<Item = &'r str> + use<'r> {
        let aliases = self.aliases.map_or("", |column| row.text(column));
        [row.text(self.naming)].into_iter().chain(host_names(aliases))
    }

    fn has_address(&self, row: &Row<'_>) -> bool {
        self.addresses.iter().any(|column| !row.text(*column).is_empty())
    }
}

impl Table<'_> {
    /// Turns the rows about parts into rows about their nodes.
    pub(super) fn find_parts(&mut self, naming: usize, builder: &mut InventoryBuilder) {
        let mut layout = self.layout(naming, builder);
        if layout.nics.is_some() && layout.aliases.is_none() {
            layout.aliases = self.adopt_names_of_nics(naming, builder);
        }
        let parts = parts_of(&self.rows, &layout);
        if parts.is_empty() {
            return;
        }

        // The other interfaces of a node have their default names only if it has an address of its own.
        let has_ip = |row: &&Row<'_>| layout.addresses.iter().any(|at| super::ip(row.text(*at)).is_some());
        let addressed: BTreeSet<_> = self.rows.iter().filter(has_ip).map(|row| row.text(naming).to_owned()).collect();

        let mut rows = std::mem::take(&mut self.rows);
        for (position, part) in parts {
            let has_default_name = part.interface == BMC || addressed.contains(&part.node);
            self.move_part(&mut rows[position], &part, has_default_name, &layout, builder);
        }
        self.rows = rows;
    }

    /// In a table with a row for each NIC, a second column of host names has those of the NICs. Moves its cells to the
    /// column of that attribute, and returns the position of that one.
    fn adopt_names_of_nics(&mut self, naming: usize, builder: &InventoryBuilder) -> Option<usize> {
        let has_host_names = |name: &String| {
            let is_for_dns = matches!(&*fields::plain(name), "hostname" | "dnsname" | "fqdn" | "alias" | "aliases");
            is_for_dns && builder.reading.told(name).is_none()
        };
        let from = (0..self.names.len()).find(|at| *at != naming && has_host_names(&self.names[*at]))?;

        let to = self.column(HOSTNAME);
        for cell in self.rows.iter_mut().flat_map(|row| &mut row.cells).filter(|cell| cell.column == from) {
            cell.column = to;
        }
        Some(to)
    }

    fn layout(&self, naming: usize, builder: &InventoryBuilder) -> Layout {
        let is_address = |name: &str| {
            let to = builder.reading.told(name).or_else(|| fields::column(name));
            fields::own(name).is_none() && matches!(to, Some(ADDRESS | HWADDR))
        };
        let has_aliases = |name: &String| {
            let of_format = self.format.unwrap_or_default().iter().find(|(other, _)| other == name).map(|(_, to)| *to);
            builder.reading.told(name).or(of_format).or(fields::own(name).as_deref()) == Some(HOSTNAME)
        };
        let names: BTreeSet<_> = self.rows.iter().map(|row| row.text(naming)).collect();
        Layout {
            naming,
            addresses: (0..self.names.len()).filter(|at| is_address(&self.names[*at])).collect(),
            aliases: self.names.iter().position(has_aliases),
            // The formats with a fixed mapping have no such column.
            nics: if names.len() < self.rows.len() && self.format.is_none() { columns::nic_column(self) } else { None },
        }
    }

    /// Moves the values of a row to the columns of its part, unless the user wants it to be a node.
    fn move_part(
        &mut self,
        row: &mut Row<'_>,
        part: &Part,
        has_default_name: bool,
        layout: &Layout,
        builder: &mut InventoryBuilder,
    ) {
        let Part { node, interface } = part;
        let columns: Vec<_> = layout.addresses.iter().map(|at| format!("{} {interface}", self.names[*at])).collect();
        if columns.iter().any(|column| builder.name(column).specified.as_deref() == Some(NODE)) {
            return;
        }

        let mut cells = vec![Cell { column: layout.naming, text: node.clone(), ..Cell::default() }];
        for (at, column) in layout.addresses.iter().zip(&columns) {
            if !self.added.contains_key(column) {
                let name = row.text(layout.naming);
                let why = format!(
                    "a row of {name} describes the {interface} of {node}; use '{column}=node' to import it as a node"
                );
                builder.explain(column, why, true);
            }
            cells.push(Cell { column: self.column(column), text: row.text(*at).to_owned(), ..Cell::default() });
        }

        let names: Vec<_> = layout.names(row).filter(|name| name != node).collect();
        let is_default = has_default_name && names == [part.default_name()];
        if !names.is_empty() && !is_default {
            let column = self.column(&format!("net.{interface}.hostname"));
            cells.push(Cell { column, text: names.join(","), ..Cell::default() });
        }

        let is_used = |at: usize| {
            at == layout.naming || [layout.nics, layout.aliases].contains(&Some(at)) || layout.addresses.contains(&at)
        };
        let others = row.cells.iter().filter(|cell| !is_used(cell.column) && !cell.text.is_empty());
        self.skipped.extend(others.map(|cell| format!("{} {interface}", self.names[cell.column])));
        row.cells = cells;
        row.is_part = true;
    }
}

/// Returns the positions of the rows that are about parts, each with its part.
fn parts_of(rows: &[Row<'_>], layout: &Layout) -> Vec<(usize, Part)> {
    let nodes: BTreeSet<_> = rows.iter().map(|row| row.text(layout.naming)).collect();
    let of_known_node = |name: &str| Part::of_name(name).filter(|part| nodes.contains(part.node.as_str()));
    // For each host name in lowercase, the name of its first row. Only a table with parts needs this.
    let holders = std::cell::LazyCell::new(|| {
        let of_rows = rows.iter().rev().flat_map(|row| layout.names(row).map(|name| (name, row.text(layout.naming))));
        BTreeMap::from_iter(of_rows.map(|(name, holder)| (name.to_ascii_lowercase(), holder)))
    });

    let mut parts = Vec::new();
    let mut names_of_parts = BTreeMap::new();
    let mut nodes_with_nic = BTreeSet::new();
    for (position, row) in rows.iter().enumerate() {
        let name = row.text(layout.naming);
        // A part has no parts. It also has only one address, and its default name must not be that of another row, so
        // each further candidate stays a node.
        let by_name = of_known_node(name).filter(|part| {
            of_known_node(&part.node).is_none()
                && holders.get(&part.default_name().to_ascii_lowercase()).is_none_or(|holder| *holder == name)
                && *names_of_parts.entry(part.clone()).or_insert(name) == name
        });

        let mut by_column = layout.nics.and_then(|column| Part::new(name.to_owned(), row.text(column)));
        // The first NIC has the node's own address.
        let is_bmc = by_column.as_ref().is_some_and(|part| part.interface == BMC);
        if layout.nics.is_some() && !is_bmc && nodes_with_nic.insert(name) {
            by_column = None;
        }

        if layout.has_address(row) {
            parts.extend(by_name.or(by_column).map(|part| (position, part)));
        }
    }
    parts
}
