//! The intermediate table, rows of cells in named columns, for every format with one row, record or line per node.

mod parts;

use std::collections::{BTreeMap, BTreeSet};
use std::net::IpAddr;
use std::net::Ipv4Addr;

use collective_nodes::attributes::{GROUPS, Owner};
use collective_nodes::interfaces::prefix_length;
use collective_nodes::schema::{self, CONTROLLER};

use super::builder::{InventoryBuilder, Severity};
use super::columns::{self, Column};
use super::fields::{self, ADDRESS, NODE};
use super::footprint::{self, VALUE_BYTES};
use super::tree::Tree;
use super::{InventoryError, ranges, records, values};

/// The rows of a file, before anything is known about their meaning.
#[derive(Debug, Default)]
pub(super) struct Table<'a> {
    /// The names of the columns.
    pub(super) names: Vec<String>,
    pub(super) rows: Vec<Row<'a>>,
    /// The column mapping of a known format. If there is one, nothing is guessed.
    pub(super) format: Option<&'static [(&'static str, &'static str)]>,
    /// Where the table is, for messages.
    pub(super) place: String,
    /// The index of each added column, by its name.
    pub(super) added: BTreeMap<String, usize>,
    /// The keys of the file that have no column.
    pub(super) skipped: BTreeSet<String>,
}

/// The values of one node, range or group in a file.
#[derive(Debug, Default)]
pub(super) struct Row<'a> {
    pub(super) place: String,
    pub(super) cells: Vec<Cell<'a>>,
    pub(super) is_group: bool,
    /// Whether it is about one NIC or the BMC of a node that has a row of its own.
    pub(super) is_part: bool,
}

/// A value in a row.
#[derive(Clone, Debug, Default)]
pub(super) struct Cell<'a> {
    pub(super) column: usize,
    /// Its text. A list has a line for each item.
    pub(super) text: String,
    /// The value itself, if it is not a text.
    pub(super) tree: Option<Box<Tree<'a>>>,
    /// Whether a spreadsheet may have changed it.
    pub(super) is_typed: bool,
}

impl Row<'_> {
    /// Returns the text in a column.
    pub(super) fn text(&self, column: usize) -> &str {
        self.cells.iter().find(|cell| cell.column == column).map_or("", |cell| &cell.text)
    }
}

impl<'a> Table<'a> {
    /// Gives the address in each row the prefix length in a column such as `Netmask`.
    pub(super) fn apply_netmasks(&mut self) {
        let is_mask = |name: &String| {
            let name = name.to_lowercase().replace([' ', '_', '-'], "");
            ["netmask", "mask", "subnetmask", "prefix", "prefixlength"].contains(&name.as_str())
        };
        let address = self.names.iter().position(|name| fields::column(name) == Some(ADDRESS));
        let Some((address, mask)) = address.zip(self.names.iter().position(is_mask)) else { return };
        for row in &mut self.rows {
            let prefix = prefix_length(&format!("/{}", row.text(mask).trim_start_matches('/')));
            let cell =
                row.cells.iter_mut().find(|cell| cell.column == address && cell.text.parse::<Ipv4Addr>().is_ok());
            if let Some((cell, prefix)) = cell.zip(prefix) {
                cell.text += &format!("/{prefix}");
            }
        }
    }

    /// Creates a table for a known format.
    pub(super) fn of_format(columns: &'static [(&'static str, &'static str)]) -> Self {
        Self { format: Some(columns), ..Self::default() }
    }

    /// Returns the column with this name, which is added if it is missing.
    pub(super) fn column(&mut self, name: &str) -> usize {
        self.added.get(name).copied().unwrap_or_else(|| {
            self.added.insert(name.to_owned(), self.names.len());
            self.names.push(name.trim().to_owned());
            self.names.len() - 1
        })
    }

    /// Adds a row of texts, each with the name of its column. Empty ones are ignored.
    pub(super) fn add<'t>(&mut self, line: usize, texts: impl IntoIterator<Item = (&'t str, &'t str)>) -> &mut Row<'a> {
        let cell =
            |(name, text): (&str, &str)| Cell { column: self.column(name), text: text.to_owned(), ..Cell::default() };
        let cells = texts.into_iter().filter(|(_, text)| !text.is_empty()).map(cell).collect();
        self.rows.push(Row { place: format!("line {line}"), cells, ..Row::default() });
        self.rows.last_mut().expect("a row was added above")
    }

    /// Decides what the columns are, and passes the rows to the builder.
    ///
    /// # Errors
    /// [`InventoryError`] if no column names the nodes, or if there are too many.
    pub(super) fn read(mut self, builder: &mut InventoryBuilder) -> Result<(), InventoryError> {
        if self.rows.is_empty() {
            return Ok(());
        }
        // The rows are indexed by their names, and each column is analyzed.
        let column_bytes: usize = self.names.iter().map(|name| footprint::of_name(name)).sum();
        builder.memory.spend(self.rows.len() * VALUE_BYTES + column_bytes)?;

        let naming = columns::naming(&mut self, builder)?;
        self.find_parts(naming, builder);
        let columns = columns::destinations(&self, naming, builder);
        // A column is in the scope of the file even if all its cells are empty.
        for (_, (column, name)) in columns.iter().zip(&self.names).enumerate().filter(|(at, _)| *at != naming) {
            builder.plan.scope.attributes.extend(column.to.clone().or_else(|| fields::custom(name)));
        }
        let mut first = BTreeMap::new();
        // Each row is freed once it is read, so that the inventory can use its memory.
        for mut row in std::mem::take(&mut self.rows) {
            row.cells.sort_by_key(|cell| columns[cell.column].precedence);
            let bmc_address = row.cells.iter().find(|cell| columns[cell.column].to.as_deref() == Some(CONTROLLER));
            let bmc_address = bmc_address.and_then(|cell| ip(&cell.text));
            let owners = owners(&row, naming, &self.names[naming], builder)?;
            let values = row.cells.iter().filter(|cell| cell.column != naming);
            let bytes: usize = values.clone().map(|cell| cell.text.len()).sum();
            builder.check_room(owners.len() * values.count(), owners.len() * bytes, &row.place)?;
            for owner in owners {
                builder.check_room(0, 0, &row.place)?;
                if let (Owner::Node(node), None, false) = (&owner, self.format, row.is_part)
                    && let Some(before) = first.insert(node.clone(), row.place.clone())
                {
                    let message = format!("{node} appears twice, first in {before}; both entries are merged");
                    builder.report(Severity::Note, &row.place, message);
                }
                builder.row = Some(Vec::new());
                for cell in row.cells.iter().filter(|cell| cell.column != naming) {
                    import_cell(
                        &owner,
                        &self.names[cell.column],
                        &columns[cell.column],
                        cell,
                        (&row.place, bmc_address),
                        builder,
                    );
                }
            }
        }
        builder.row = None;
        self.skipped.iter().for_each(|name| builder.skip(name));
        Ok(())
    }
}

/// Returns the nodes, or the group, that a row is about.
fn owners(
    row: &Row<'_>,
    naming: usize,
    column: &str,
    builder: &mut InventoryBuilder,
) -> Result<Vec<Owner>, InventoryError> {
    let place = if column == fields::KEY { row.place.clone() } else { format!("{}, {column}", row.place) };
    let mut nodes = Vec::new();
    match row.cells.iter().find(|cell| cell.column == naming && !cell.text.is_empty()) {
        None => builder.leave_out(&row.place, format!("the node name in the column {column} is empty")),
        Some(cell) if row.is_group => {
            return Ok(builder.group(&cell.text, place).map(Owner::Group).into_iter().collect());
        }
        // `Mar-01` may be a name.
        Some(cell) if cell.is_typed && cell.text.starts_with(char::is_numeric) && values::is_date(&cell.text) => {
            builder.leave_out_quoted(place, date_warning(&cell.text), "date as a name", &cell.text);
        }
        Some(Cell { text, tree: Some(_), .. }) => {
            for name in text.lines() {
                nodes.extend(builder.nodes(ranges::split_port(name).0, false, &place)?);
            }
        }
        Some(cell) => nodes = builder.nodes(&cell.text, column.eq_ignore_ascii_case("noderange"), &place)?,
    }
    builder.plan.has_dropped_rows |= nodes.is_empty();
    nodes.iter().take(1).for_each(|node| builder.show(column, NODE, node.as_str()));
    Ok(nodes.into_iter().map(Owner::Node).collect())
}

fn ip(text: &str) -> Option<IpAddr> {
    values::address_in(text).and_then(schema::address::read)
}

/// Passes one cell to the builder, given the location of its row and the address of the BMC there.
fn import_cell(
    owner: &Owner,
    name: &str,
    column: &Column,
    cell: &Cell<'_>,
    row: (&str, Option<IpAddr>),
    builder: &mut InventoryBuilder,
) {
    let (row, bmc_address) = row;
    let (to, place) = (column.to.as_deref(), &format_args!("{row}, {name}"));
    let attribute = to.unwrap_or_default();
    let is_checked = cell.is_typed && !column.is_secret && to != Some("");
    // Text that was copied from a web page has no-break spaces. In a secret, every character counts.
    let spaced = (is_checked && cell.text.contains('\u{a0}')).then(|| cell.text.replace('\u{a0}', " "));
    let text = spaced.as_deref().unwrap_or(&cell.text);
    let is_address = !column.is_own && (attribute.ends_with("_address") || attribute.ends_with("hwaddr"));
    let is_bmc_address =
        |item: &str| is_address && !column.is_specified && bmc_address.is_some() && ip(item) == bmc_address;
    let is_separator = |sign: char| {
        sign == '\n' || matches!(sign, ',' | ';') && (column.is_specified || text.matches(':').count() > 9)
    };
    let is_whole =
        to != Some(GROUPS) && (text.is_empty() || to.is_none_or(|to| to.starts_with("custom.")) || column.is_own);
    if let Some(tree) = &cell.tree
        && !is_whole
        && to != Some("")
    {
        records::omitted_from_lines(name, tree).iter().for_each(|path| builder.skip(path));
    }
    match &cell.tree {
        Some(_) if to == Some(GROUPS) => builder.set(owner, name, to, &format!("{text},"), place),
        Some(tree) if is_whole => builder.value(owner, name, tree, place),
        // A blank or a word such as `none` is a value only in a column that is named after an attribute.
        _ if !(column.is_own && name.contains('.')) && values::is_no_value(text) && cell.tree.is_none() => {}
        _ if to == Some("") && !column.is_specified => {
            builder.show(name, "", "");
            builder.leave_out_value(place, "the column has no header");
        }
        // A node may have several NICs. The first address of each family is its own.
        _ if text.contains(is_separator) && (is_address || cell.tree.is_some()) => {
            let all: Vec<&str> = text.split(is_separator).map(str::trim).filter(|item| !item.is_empty()).collect();
            for family in [false, true] {
                let is_own = |item: &&&str| {
                    is_ipv6(item) == family && !values::is_private_to_host(item) && !is_bmc_address(item)
                };
                let mut own = all.iter().filter(is_own);
                if let Some(first) = own.next() {
                    builder.set(owner, name, to, first, place);
                }
                let is_rival = |item: &&str| !is_address || ip(item).is_some() || values::is_hardware_address(item);
                if own.any(is_rival) && !column.is_specified {
                    builder.explain(name, "using the first of several values".to_owned(), true);
                }
            }
            builder.set_custom(owner, name, &all.join(","), place);
        }
        _ if is_bmc_address(text) => {
            builder.report(Severity::Note, place, "stored as a custom attribute: it is the BMC address".to_owned());
            builder.set_custom(owner, name, text, place);
        }
        _ => match values::whole_number(attribute, text) {
            Some(number) => builder.set(owner, name, to, &number, place),
            None if is_checked && values::is_rounded(text) => {
                builder.refuse_value(name, text, "was rounded by a spreadsheet; format the column as text", place);
            }
            None if is_checked && values::is_date(text) && is_never_a_date(attribute) => {
                builder.name(name).has_invalid_values.set(true);
                builder.leave_out_quoted(place, date_warning(text), "date as a value", text);
            }
            None => builder.set(owner, name, to, text, place),
        },
    }
}

fn is_ipv6(text: &str) -> bool {
    values::address_in(text).is_some_and(|address| address.contains(':'))
}

/// Returns whether a date in this attribute can only be a value that a spreadsheet has converted.
fn is_never_a_date(attribute: &str) -> bool {
    let is_free_text = [GROUPS, "info", "deployment"].iter().any(|prefix| attribute.starts_with(prefix));
    schema::definition(attribute).is_some() && !is_free_text
}

fn date_warning(date: &str) -> String {
    format!(
        "the spreadsheet converted this value to the date {date}; format the column as text and enter the value \
         again"
    )
}

#[cfg(test)]
mod tests {
    use super::super::testing::{read, warnings_of};

    #[test]
    fn two_values_for_one_attribute_are_reported() {
        let table = "name,iLO,bmc,iDRAC,iDRAC password,ilo_pass\nn1,10.0.0.1,10.0.0.2,10.0.0.2,a,b\n";
        assert_eq!(
            read(table),
            ["node n1: custom.iLO=10.0.0.1 custom.nodesecret.ilo_pass=b hardwaremanagement.manager=10.0.0.2 \
                 secret.hardwaremanagementpassword=a"]
        );
        let found = warnings_of(table);
        let other = "the column bmc already sets hardwaremanagement.manager";
        assert_eq!(found[0], format!("line 2, iLO: stored as a custom attribute: {other}"));
        assert!(
            found.iter().any(|warning| warning.starts_with("line 2, ilo_pass: stored as a custom attribute")),
            "{found:?}"
        );
        assert_eq!(read("name,iLO,iDRAC\nn1,10.0.0.300,10.0.0.2\n"), ["node n1: hardwaremanagement.manager=10.0.0.2"]);
        assert_eq!(read("name,owner,owner\nn1,ann,bob\n"), ["node n1: custom.owner=bob"]);
        assert_eq!(warnings_of("name,owner,owner\nn1,ann,bob\n"), ["line 2, owner: replaces the earlier value of n1"]);
        assert!(warnings_of("name,owner,owner\nn1,ann,ann\n").is_empty());
        assert!(warnings_of("name,IP Address,Primary IP\nn1,10.0.0.1/24,10.0.0.1\n").is_empty());
    }

    #[test]
    fn further_rows_of_a_node_add_their_names_and_report_a_replaced_address() {
        assert_eq!(
            read("name,ip,net.hostname\nn1,,\nn1-ib0,10.2.0.1,\nn1-oob,10.1.0.1,lom\nn2,10.0.0.2,a\nn2,10.0.0.2,b\n"),
            [
                "node n1: hardwaremanagement.manager=10.1.0.1 net.bmc.hostname=n1-oob,lom net.ib0.hostname=n1-ib0 \
                 net.ib0.ipv4_address=10.2.0.1",
                "node n2: net.hostname=a,b net.ipv4_address=10.0.0.2",
            ]
        );
        let dropped = |table: &str| super::super::testing::plan_of(table.as_bytes()).expect("a table").dropped;
        assert_eq!(
            dropped("name,ip\nn1,10.0.0.1\nn1,10.0.0.2\n"),
            ["line 3, ip: skipped: the earlier address 10.0.0.1 of n1, which this one replaces"]
        );
        assert_eq!(dropped("name,ip\nn1,10.0.0.1\nn1,10.0.0.1/24\n"), [""; 0]);
    }

    #[test]
    fn a_row_for_each_nic_keeps_the_host_name_of_that_nic() {
        let table =
            "node,interface,ip,hostname\ne1,eno1,10.0.0.1,e1-pub\ne1,ib0,10.1.0.1,e1-fast\ne1,bmc,10.0.1.1,e1-sp\n";
        let found = read(table).concat();
        for name in ["net.hostname=e1-pub", "net.ib0.hostname=e1-fast", "net.bmc.hostname=e1-sp"] {
            assert!(found.contains(name), "{found}");
        }
    }

    #[test]
    fn an_mtu_may_have_a_thousands_separator_and_an_invalid_number_is_skipped() {
        for mtu in ["9000", "9,000", "9.000", "9 000", "9000.0"] {
            assert_eq!(read(&format!("name;MTU;VLAN\nn1;{mtu};Prod\n")), ["node n1: custom.VLAN=Prod net.mtu=9000"]);
        }
        let table = "name,MTU,VLAN\nn1,jumbo,5000\n";
        assert_eq!(read(table), ["node n1:"]);
        assert_eq!(warnings_of(table).iter().filter(|warning| warning.contains("skipped")).count(), 2);
    }

    #[test]
    fn a_row_applies_to_each_node_of_its_range() {
        let nodes = ["node n1: location.rack=r1", "node n2: location.rack=r1", "node n3: location.rack=r2"];
        for table in [
            "noderange,rack\nn1-n2,r1\nn3,r2\n",
            "node,rack\nn[1-2],r1\nn3,r2\n",
            "node;rack\nn1,n2;r1\nn3;r2\n",
            r#"[{"name": "n[1:2]", "rack": "r1"}, {"name": "n3", "rack": "r2"}]"#,
        ] {
            assert_eq!(read(table), nodes, "{table}");
        }
        for name in ["n[3-", "\"Smith, John\"", "web01[old]"] {
            let warnings = warnings_of(&format!("node,rack\nn1,r1\n{name},r2\n"));
            assert!(warnings[0].starts_with("line 3, node: skipped: "), "{warnings:?}");
        }
    }

    #[test]
    fn the_columns_that_a_network_boot_needs_are_found() {
        let table = "name,IP,Subnet Mask,DNS servers,BMC Protocol,BMC Switch,BMC Switch Port\n\
                     n1,10.0.0.1,255.255.252.0,10.0.0.53,Redfish,oob,12\n";
        let node = read(table).concat();
        for value in
            ["address=10.0.0.1/22", "dns.servers=10.0.0.53", "method=redfish", "bmc.switch=oob", "switchport=12"]
        {
            assert!(node.contains(value), "{value}: {node}");
        }
    }
}
