//! Imports xCAT data: the stanzas that `lsdef -z` prints, and the peculiarities of the tables that `tabdump` prints.
//!
//! A stanza is a name with a colon, followed by indented `name=value` lines.

mod formula;
mod names;

use std::collections::{BTreeMap, BTreeSet};

use collective_nodes::attributes::{EVERYTHING, GROUPS, Owner};
use collective_types::name::{GroupName, NodeName};

use super::InventoryError;
use super::builder::{InventoryBuilder, Severity};
use super::fields::{self, KEY, METHOD, PASSWORD, USER};
use super::hierarchy::ALL;
use super::table::{Cell, Row, Table};
use formula::Formula;

/// xCAT's own names. The first two mean this only in the table of BMCs, and the last only in that of switches.
const COLUMNS: &[(&str, &str)] = &[
    ("username", USER),
    ("password", PASSWORD),
    ("mgt", METHOD),
    ("mtm", "id.model"),
    ("macs", "custom.macs"),
    // It selects the shared or the dedicated network socket of the BMC.
    ("bmcport", "custom.bmcport"),
    ("port", "net.switchport"),
];

/// The settings that change how a node boots, and have no counterpart.
const UNUSED: &str = "provmethod postscripts postbootscripts syncfile chain";

/// Returns whether a text consists of stanzas.
pub(super) fn is_stanza_file(text: &str) -> bool {
    let mut lines = text.lines().filter(|line| !line.trim().is_empty() && !line.starts_with('#'));
    let (Some(first), Some(second)) = (lines.next(), lines.next()) else { return false };
    let is_value = second.trim().split_once('=').is_some_and(|(name, _)| !name.contains([' ', ':']));
    name(first).is_some() && second.starts_with([' ', '\t']) && is_value
}

/// Returns the name of an object from the line above its values. Without `-z`, `lsdef` prints `Object name: n1`.
fn name(line: &str) -> Option<&str> {
    let name = line.strip_prefix("Object name:").or_else(|| line.trim_end().strip_suffix(':'))?.trim();
    (!line.starts_with([' ', '\t']) && !name.is_empty()).then_some(name)
}

/// Returns whether cells are the header of one of xCAT's tables. Its last column marks rows as comments.
pub(super) fn is_header(cells: &[String]) -> bool {
    let is = |cell: &String, name: &str| cell.trim().eq_ignore_ascii_case(name);
    matches!(cells, [.., before, last] if is(last, "disable") && (cells[0].starts_with('#') || is(before, "comments")))
}

/// Returns whether a table has the groups of its nodes.
pub(super) fn has_groups(table: &Table<'_>) -> bool {
    table.names.iter().any(|name| fields::column(name) == Some(GROUPS))
}

/// Reads what is special about xCAT's tables: disabled rows, and rows about groups. In other tables, only a row with a
/// formula between bars is about a group.
pub(super) fn adjust(table: &mut Table<'_>, builder: &mut InventoryBuilder) {
    let (is_own, has_groups) = (is_header(&table.names), has_groups(table));
    let Some(naming) = table.names.iter().position(|name| fields::rank(name).is_some()) else { return };
    if is_own {
        let has = |wanted| table.names.iter().any(|name| name == wanted);
        table.format = Some(&COLUMNS[if has("bmc") { 0 } else { 2 }..COLUMNS.len() - usize::from(!has("switch"))]);
        table.rows.retain(|row| {
            let is_enabled = is_enabled(row, &table.names);
            if !is_enabled {
                builder.report(
                    Severity::Note,
                    &row.place,
                    "skipped: the row is disabled by the column disable".to_owned(),
                );
            }
            is_enabled
        });
    }
    builder.knows_groups |= is_own && has_groups;
    if is_own || !has_groups {
        for row in table.rows.iter_mut() {
            let name = row.text(naming);
            let is_formula =
                |cell: &Cell<'_>| (is_own || cell.text.starts_with('|')) && Formula::read(&cell.text).is_some();
            let is_group = row.cells.iter().any(is_formula) && !builder.has_node(name)
                || is_own && (name == ALL || builder.is_group_alone(name));
            // The name may be a group, unless the inventory declares its groups.
            if is_own && !is_group && !builder.knows_groups {
                builder.plan.doubtful.extend(NodeName::new(name).ok());
            }
            row.is_group = is_group;
        }
    }
    convert(table, builder);
}

/// Converts formulas to expressions. Of `MAC!NAME|MAC!NAME`, only one address is the node's own, and all of them are
/// kept under another name.
fn convert(table: &mut Table<'_>, builder: &mut InventoryBuilder) {
    if table.format.is_some() {
        names::split_nic_lists(table);
    }
    let macs = table.format.map(|_| table.column("macs"));
    let naming = table.names.iter().position(|name| fields::rank(name).is_some()).unwrap_or_default();
    for row in table.rows.iter_mut().filter(|row| macs.is_some() || row.is_group) {
        let node = row.text(naming).to_owned();
        let mut all = None;
        row.cells.retain_mut(|cell| {
            let name = &table.names[cell.column];
            match Formula::read(&cell.text) {
                Some(Formula::Expression(expression)) => cell.text = expression,
                Some(Formula::Other) => {
                    let why = "only regular expressions that use the numbers in node names can be converted; set an \
                         expression such as 10.0.0.{n1} instead";
                    builder.leave_out_value(format_args!("{}, {name}", row.place), why);
                    return false;
                }
                None if name == "mac" => {
                    let own = own_mac(&cell.text, &node).map(str::to_owned);
                    if let Some(column) = macs
                        && (cell.text.contains('|') || own.is_none())
                    {
                        all = Some(Cell { column, text: cell.text.clone(), ..Cell::default() });
                    }
                    let Some(own) = own else {
                        let message = "kept as custom.macs: none of these addresses has the node's name".to_owned();
                        builder.report(Severity::Note, format_args!("{}, {name}", row.place), message);
                        return false;
                    };
                    cell.text = own;
                }
                None => {}
            }
            true
        });
        row.cells.extend(all);
    }
    if table.format.is_some() {
        names::add_host_names(table, naming, builder);
    }
}

/// Returns the entry of a MAC list that gets the node's IP address. Each other entry is followed by another host name,
/// or by `*NOIP*`.
fn own_mac<'t>(list: &'t str, node: &str) -> Option<&'t str> {
    let is_node = |host: &str| host.split('.').next() == node.split('.').next();
    list.split('|').map(str::trim).find_map(|entry| match entry.split_once('!') {
        Some((mac, host)) => (host.is_empty() || is_node(host)).then_some(mac),
        None => Some(entry),
    })
}

/// Returns whether a table is `passwd`, which has the default logins.
pub(super) fn has_logins(table: &Table<'_>) -> bool {
    let names = table.names.iter().map(|name| name.trim_start_matches('#'));
    is_header(&table.names) && names.take(3).eq(["key", "username", "password"])
}

/// Reads the default login of the BMCs from the table `passwd`.
pub(super) fn read_logins(table: &Table<'_>, builder: &mut InventoryBuilder) {
    let enabled = || table.rows.iter().filter(|row| is_enabled(row, &table.names));
    let login = ["ipmi", "openbmc"].iter().find_map(|key| enabled().find(|row| row.text(0) == *key));
    if let (Some(row), Ok(everything)) = (login, GroupName::new(EVERYTHING)) {
        let owner = Owner::Group(everything);
        for (column, attribute) in [(1, USER), (2, PASSWORD)] {
            let (name, value) = (&table.names[column], row.text(column));
            if !value.is_empty() {
                builder.set(&owner, name, Some(attribute), value, format_args!("{}, {name}", row.place));
            }
        }
    }

    for row in enabled().filter(|row| login.is_none_or(|login| login.place != row.place)) {
        builder.report(Severity::Note, &row.place, "skipped: only one login for BMCs is imported".to_owned());
    }
}

fn is_enabled(row: &Row<'_>, names: &[String]) -> bool {
    ["", "0", "no"].contains(&&*row.text(names.len() - 1).to_lowercase())
}

/// Reads stanzas. Nodes and groups are imported, other objects are reported.
///
/// # Errors
/// [`InventoryError`] if there are too many nodes.
pub(super) fn read(text: &str, builder: &mut InventoryBuilder) -> Result<(), InventoryError> {
    builder.taken_for("xCAT objects", false);
    let mut stanzas: Vec<(usize, &str, BTreeMap<&str, &str>)> = Vec::new();
    for (line, text) in
        (1..).zip(text.lines()).filter(|(_, text)| !text.trim().is_empty() && !text.trim().starts_with('#'))
    {
        if let Some(name) = name(text) {
            stanzas.push((line, name, BTreeMap::new()));
        } else if let (Some((.., values)), Some((name, value))) = (stanzas.last_mut(), text.split_once('=')) {
            let quoted = value.trim().strip_prefix('"').and_then(|value| value.strip_suffix('"'));
            values.insert(name.trim(), quoted.unwrap_or(value).trim());
        } else {
            builder.leave_out(
                format_args!("line {line}"),
                "expected an object name followed by a colon, or name=value below one",
            );
        }
    }
    let (mut table, mut members) = (Table::of_format(&COLUMNS[2..COLUMNS.len() - 1]), Vec::new());
    // `default-node:` has values for the nodes below it.
    let mut defaults: BTreeMap<&str, BTreeMap<&str, &str>> = BTreeMap::new();
    let mut unused = BTreeSet::new();
    for (line, name, mut own) in stanzas {
        match (own.remove("objtype"), name.strip_prefix("default-")) {
            (None, Some(kind)) => drop(defaults.insert(kind, own)),
            (kind @ (None | Some("node" | "group")), _) => {
                let mut values = defaults.get(kind.unwrap_or("node")).cloned().unwrap_or_default();
                values.extend(own);
                if kind == Some("group") {
                    values.remove("grouptype");
                    members.extend(
                        values.remove("members").filter(|nodes| !nodes.is_empty()).map(|nodes| (name, line, nodes)),
                    );
                }
                unused.extend(UNUSED.split(' ').filter(|name| values.contains_key(name)).map(str::to_owned));
                let boot = boot_attributes(&values);
                let boot = boot.iter().map(|(name, value)| (name.as_str(), value.as_str()));
                table.add(line, [(KEY, name)].into_iter().chain(values).chain(boot)).is_group = kind == Some("group");
            }
            (Some(kind), _) => {
                let message = format!("objects of type {kind} are not imported, only nodes and groups");
                builder.report(Severity::Note, format_args!("line {line}"), message);
            }
        }
    }
    builder.report_unused(unused);
    convert(&mut table, builder);
    table.read(builder)?;
    // As in Ansible, the later name takes precedence.
    members.sort_unstable();
    members
        .into_iter()
        .rev()
        .try_for_each(|(group, line, nodes)| builder.join_all(nodes, group, &format!("line {line}")))
}

/// Returns the attributes for the kernel arguments, the disk, and the types of the interfaces of a stanza.
fn boot_attributes(values: &BTreeMap<&str, &str>) -> BTreeMap<String, String> {
    let mut attributes = BTreeMap::new();
    for (key, attribute) in [("addkcmdline", "custom.kernelargs"), ("installdisk", "deployment.storage")] {
        attributes.extend(values.get(key).map(|value| (attribute.to_owned(), (*value).to_owned())));
    }
    for (nic, kind) in values.iter().filter_map(|(key, kind)| Some((key.strip_prefix("nictypes.")?, kind))) {
        let value = |family: &str| values.get(&*format!("{family}.{nic}")).copied();
        let devices = value("nicdevices").map(|devices| devices.replace('|', ","));
        let settings = match kind.to_ascii_lowercase().as_str() {
            "infiniband" => vec![("type", Some("infiniband".to_owned()))],
            "bond" => vec![("team_mode", Some("lacp".to_owned())), ("interface_names", devices)],
            "vlan" => {
                let id = nic.rsplit(|letter: char| !letter.is_ascii_digit()).next().map(str::to_owned);
                vec![("vlan_id", id), ("interface_names", devices)]
            }
            _ => Vec::new(),
        };
        attributes.extend(settings.into_iter().filter_map(|(last, value)| Some((format!("net.{nic}.{last}"), value?))));
    }
    attributes.retain(|_, value| !value.is_empty());
    attributes
}

#[cfg(test)]
mod tests {
    use snapbox::{assert_data_eq, str};

    use super::super::testing::{read, warnings_of};

    const TEXT: &str = "# <xCAT data object stanza file>\n\n\
        n1:\n    objtype=node\n    bmc=192.0.2.101\n    bmcpassword=hush\n    groups=compute,all\n    \
        ip=192.0.2.1\n    mac=02:00:00:00:01:01!n1|02:00:00:00:01:02!n1-ib\n    arch=x86_64\n\n\
        rack1:\n    objtype=group\n    members=n1\n    rack=r1\n    bmc=|n(\\d+)|10.0.0.($1)|\n";

    #[test]
    fn stanzas_are_nodes_and_groups() {
        assert_eq!(
            read(TEXT),
            [
                "group compute:",
                "group rack1: hardwaremanagement.manager=10.0.0.{n1} location.rack=r1",
                "node n1 [compute,rack1]: custom.arch=x86_64 custom.macs=02:00:00:00:01:01!n1|02:00:00:00:01:02!n1-ib \
                 hardwaremanagement.manager=192.0.2.101 net.hwaddr=02:00:00:00:01:01 net.ipv4_address=192.0.2.1 \
                 secret.hardwaremanagementpassword=hush",
            ]
        );
        assert_eq!(read("Object name: n1\n    bmc=192.0.2.1\n"), ["node n1: hardwaremanagement.manager=192.0.2.1"]);
        let warnings = warnings_of(TEXT);
        assert_data_eq!(
            &warnings[0],
            str!["line 3, bmcpassword: kept as the secret secret.hardwaremanagementpassword"]
        );
        assert!(!warnings.concat().contains("hush"));
    }

    #[test]
    fn kernel_arguments_bonds_and_vlans_become_attributes() {
        let text = "n1:\n addkcmdline=quiet\n nictypes.bond0=bond\n nicdevices.bond0=eth0|eth1\n \
            nictypes.bond0.12=vlan\n \
                    nicdevices.bond0.12=bond0\n nicips.bond0.12=10.4.0.2\n provmethod=rocky9\n";
        let node = read(text).concat();
        for expected in [
            "custom.kernelargs=quiet",
            "net.bond0.interface_names=eth0,eth1 net.bond0.team_mode=lacp",
            "net.bond0.12.interface_names=bond0 net.bond0.12.ipv4_address=10.4.0.2 net.bond0.12.vlan_id=12",
        ] {
            assert!(node.contains(expected), "{expected} is not in {node}");
        }
        assert!(warnings_of(text).concat().contains("without effect: provmethod"));
    }

    #[test]
    fn suffixes_and_aliases_become_host_names() {
        let stanza = "n1:\n ip=10.0.0.1\n hostnames=n1.example.org www\n otherinterfaces=-ipmi:10.9.0.1\n \
            nicips.ib0=10.1.0.1\n nichostnamesuffixes.ib0=-ib\n nicips.myri0=10.2.0.1\n nicaliases.myri0=a b\n";
        let tables = "#node,ip,hostnames,otherinterfaces,comments,disable\n\
            n1,10.0.0.1,\"n1.example.org,www\",-ipmi:10.9.0.1,,\n\
            #node,nicips,nichostnamesuffixes,nicaliases,comments,disable\n\
            n1,\"ib0!10.1.0.1,myri0!10.2.0.1\",ib0!-ib,myri0!a b,,\n";
        for text in [stanza, tables] {
            let node = read(text).concat();
            let expected = "net.bmc.hostname=n1-ipmi net.bmc.ipv4_address=10.9.0.1 net.hostname=n1.example.org,www \
                net.ib0.hostname=n1-ib net.ib0.ipv4_address=10.1.0.1 net.ipv4_address=10.0.0.1 \
                net.myri0.hostname=n1-myri0,a,b net.myri0.ipv4_address=10.2.0.1";
            assert!(node.ends_with(expected), "{node}");
        }

        let group = "compute:\n objtype=group\n nichostnamesuffixes.ib0=-ib|-ib2\n";
        assert!(read(group).concat().ends_with("net.ib0.hostname={node}-ib"));
        assert!(warnings_of(group).concat().contains("skipped: only the first address"));
        let node = "n1:\n groups=compute\n nicips.ib0=10.1.0.1|10.2.0.1\n nicaliases.ib0=a\n";
        let found = read(&format!("{group}{node}")).concat();
        assert!(found.ends_with("net.ib0.hostname=n1-ib,a net.ib0.ipv4_address=10.1.0.1"), "{found}");
    }

    #[test]
    fn stanzas_for_mkdef_have_defaults_and_quotes() {
        let text = "default-node:\n    mgt=ipmi\n    groups=\"compute,all\"\n\n\
            n1:\n    objtype=node\n    bmc=10.0.0.1\n\nn2:\n    objtype=node\n    mgt=openbmc\n";
        assert_eq!(
            read(text),
            [
                "group compute:",
                "node n1 [compute]: hardwaremanagement.manager=10.0.0.1 hardwaremanagement.method=ipmi",
                "node n2 [compute]: hardwaremanagement.method=redfish",
            ]
        );
    }

    #[test]
    fn rows_about_groups_set_their_attributes() {
        let list = "#node,groups,status,comments,disable\n\"n1\",\"compute,all\",,,\n";
        let ipmi = "#node,bmc,username,password,comments,disable\n\"all\",,\"admin\",,,\n\
            \"compute\",\"|\\D+(\\d+)|10.0.0.($1)|\",,\"hush\",,\n";
        let mac = "#node,interface,mac,comments,disable\n\"n1\",,\"02:00:00:00:00:01!n1|02:00:00:00:00:02!n1-ib\",,\n";
        let site = "#key,value,comments,disable\n\"domain\",\"example.org\",,\n";
        let text = format!("{ipmi}{site}{mac}{list}");
        assert_eq!(
            read(&text),
            [
                "group compute: hardwaremanagement.manager=10.0.0.{n1} secret.hardwaremanagementpassword=hush",
                "group everything: secret.hardwaremanagementuser=admin",
                "node n1 [compute]: custom.macs=02:00:00:00:00:01!n1|02:00:00:00:00:02!n1-ib \
                 net.hwaddr=02:00:00:00:00:01",
            ]
        );
        let warnings = warnings_of(&text);
        assert_data_eq!(
            warnings.join("\n"),
            str![[r#"
line 2, username: kept as the secret secret.hardwaremanagementuser
line 3, password: kept as the secret secret.hardwaremanagementpassword
line 4: skipped: this table does not describe nodes
"#]]
        );
        let other = warnings_of(&format!("{}{list}", ipmi.replace("\\D+", ".*")));
        assert_data_eq!(
            &other[0],
            str![
                "line 3, bmc: skipped: only regular expressions that use the numbers in node names can be converted; \
                 set an expression such as 10.0.0.{n1} instead"
            ]
        );
    }
}
