//! Imports Slurm's `slurm.conf` and its included files, `topology.conf`, and the output of `scontrol show node` and
//! `sinfo`.
//!
//! Partitions become groups. Of the other settings, those that describe the node's hardware are imported.

use std::collections::BTreeMap;

use collective_nodes::attributes::Owner;

use super::builder::InventoryBuilder;
use super::hierarchy::Hierarchy;
use super::{InventoryError, lists, ranges, values};

/// The settings that describe a node, in lowercase.
const KEPT: [&str; 7] = ["feature", "features", "availablefeatures", "gres", "cpus", "cputot", "realmemory"];

/// How deep included files may include others.
const INCLUDE_DEPTH_MAX: usize = 8;
/// The keys that become names, addresses and groups.
const USED: [&str; 7] = ["nodename", "nodeaddr", "partitions", "partitionname", "switchname", "nodeset", "nodes"];

/// A line of `key=value` pairs, with its number.
struct Entry<'a> {
    line: usize,
    values: Vec<(&'a str, String)>,
}

impl Entry<'_> {
    fn get(&self, name: &str) -> Option<&str> {
        let (_, value) = self.values.iter().find(|(key, _)| key.eq_ignore_ascii_case(name))?;
        (!values::is_no_value(value)).then_some(value)
    }

    fn unused(&self) -> impl Iterator<Item = &(&str, String)> {
        self.values.iter().filter(|(key, _)| !USED.contains(&&*key.to_ascii_lowercase()))
    }
}

/// Returns whether a text has entries of Slurm.
pub(super) fn is_one(text: &str) -> bool {
    let has_entries = text.lines().any(|line| {
        let name = line.split('=').next().unwrap_or_default();
        ["NodeName", "PartitionName", "SwitchName"].iter().any(|known| name.eq_ignore_ascii_case(known))
    });
    let is_setting = |line: &str| line.split_once('=').is_some_and(|(key, _)| key.chars().all(char::is_alphanumeric));
    has_entries
        || text.lines().any(|line| included_file(line).is_some())
            && lists::lines(text).all(|(_, line)| is_setting(line) || included_file(line).is_some())
}

fn included_file(line: &str) -> Option<&str> {
    let (word, rest) = line.trim().split_once(char::is_whitespace)?;
    rest.split_whitespace().next().filter(|file| word.eq_ignore_ascii_case("include") && !file.starts_with('#'))
}

/// Returns Slurm's configuration with the files that it includes, which `read` supplies by their names; none if the text
/// is in another format or includes nothing. A line whose file is not supplied stays, and is reported by the import.
pub fn with_includes(text: &str, read: &mut dyn FnMut(&str) -> Option<String>) -> Option<String> {
    if !text.lines().any(|line| included_file(line).is_some()) || !is_one(text) {
        return None;
    }
    let mut whole = String::new();
    append_included(text, 0, read, &mut whole);
    Some(whole)
}

fn append_included(text: &str, depth: usize, read: &mut dyn FnMut(&str) -> Option<String>, whole: &mut String) {
    for line in text.lines() {
        let file = if depth < INCLUDE_DEPTH_MAX { included_file(line) } else { None };
        match file.and_then(&mut *read) {
            Some(included) => append_included(&included, depth + 1, read, whole),
            None => whole.extend([line, "\n"]),
        }
    }
}

/// Returns whether a text is the output of `sinfo`.
pub(super) fn is_table(text: &str) -> bool {
    let first = text.lines().find(|line| !line.trim().is_empty()).unwrap_or_default();
    let words: Vec<_> = first.split_whitespace().collect();
    words.contains(&"NODELIST") && words.iter().all(|word| word.chars().all(|sign| !sign.is_lowercase()))
}

/// Reads the entries of nodes, partitions and switches.
///
/// # Errors
/// [`InventoryError`] if there are too many nodes.
pub(super) fn read(text: &str, builder: &mut InventoryBuilder) -> Result<(), InventoryError> {
    builder.taken_for("Slurm nodes and partitions", true);
    let mut groups = Hierarchy::default();
    for (line, text) in (1..).zip(text.lines()) {
        if let Some(file) = included_file(text) {
            builder.leave_out(format!("line {line}"), format!("the included file {file}; import it separately"));
        }
    }
    let entries = with_defaults(entries(text));
    for entry in &entries {
        let place = format!("line {}", entry.line);
        let Some(names) = entry.get("NodeName") else {
            entry.unused().for_each(|(key, _)| builder.skip(key));
            continue;
        };
        let addresses = entry.get("NodeAddr").map(|text| ranges::expand_noderange(text).unwrap_or_default());
        for (index, node) in builder.nodes(names, true, &place)?.into_iter().enumerate() {
            builder.check_room(0, 0, &place)?;
            let owner = Owner::Node(node.clone());
            let address = addresses.as_ref().and_then(|all| if all.len() == 1 { all.first() } else { all.get(index) });
            if let Some(address) = address.filter(|address| *address != node.as_str()) {
                builder.set(&owner, "NodeAddr", values::reached_at(address), address, &place);
            }
            for (key, value) in entry.unused().filter(|(_, value)| !values::is_no_value(value)) {
                if KEPT.contains(&&*key.to_ascii_lowercase()) {
                    builder.set_named(&owner, key, value, format_args!("{place}, {key}"));
                } else {
                    builder.set_if_mapped(&owner, key, value, format_args!("{place}, {key}"));
                }
            }
            for group in entry.get("Partitions").into_iter().flat_map(|text| text.split(',')) {
                groups.add(group, &place);
                groups.add_node(group, node.clone());
            }
        }
    }
    let sets = node_sets(&entries);
    for entry in &entries {
        let place = format!("line {}", entry.line);
        let partition = entry.get("PartitionName");
        let (Some(name), Some(nodes)) = (partition.or_else(|| entry.get("SwitchName")), entry.get("Nodes")) else {
            continue;
        };
        let names: Vec<String> = match nodes {
            "ALL" => builder.plan.nodes.keys().map(ToString::to_string).collect(),
            nodes => {
                let names = ranges::expand_noderange(nodes).unwrap_or_default();
                let of_set = |name: String| sets.get(&name).cloned().unwrap_or_else(|| vec![name]);
                names.into_iter().flat_map(of_set).collect()
            }
        };
        for node in names {
            let Some(node) = builder.node(&node, &place)? else { continue };
            if partition.is_some() {
                groups.add(name, &place);
                groups.add_node(name, node);
            } else {
                builder.set(&Owner::Node(node), "switch", Some("net.switch"), name, &place);
            }
        }
    }
    groups.join(builder)
}

/// Applies the entries named `DEFAULT` to the later ones of their kind. Each adds to the earlier defaults.
fn with_defaults(entries: Vec<Entry<'_>>) -> Vec<Entry<'_>> {
    let mut defaults: BTreeMap<String, Vec<(&str, String)>> = BTreeMap::new();
    let mut named = Vec::new();
    for mut entry in entries {
        let Some((kind, name)) = entry.values.first() else { continue };
        let is_default = name.eq_ignore_ascii_case("DEFAULT");
        let inherited = defaults.entry(kind.to_ascii_lowercase()).or_default();
        let is_own = |key: &str| entry.values.iter().any(|(own, _)| own.eq_ignore_ascii_case(key));
        let missing: Vec<_> = inherited.iter().filter(|(key, _)| !is_own(key)).cloned().collect();
        entry.values.extend(missing);
        if is_default {
            *inherited = entry.values;
        } else {
            named.push(entry);
        }
    }
    named
}

/// Returns the nodes of each node set, which partitions may list in place of nodes.
fn node_sets(entries: &[Entry<'_>]) -> BTreeMap<String, Vec<String>> {
    let with = |feature: &str| {
        let has = |entry: &&Entry<'_>| {
            entry
                .get("Feature")
                .or_else(|| entry.get("Features"))
                .is_some_and(|has| has.split(',').any(|one| one == feature))
        };
        let names = entries.iter().filter(has).filter_map(|entry| entry.get("NodeName"));
        names.flat_map(|names| ranges::expand_noderange(names).unwrap_or_default()).collect::<Vec<_>>()
    };
    let sets = entries.iter().filter_map(|entry| Some((entry.get("NodeSet")?.to_owned(), entry)));
    sets.map(|(name, entry)| {
        let mut nodes = entry.get("Nodes").map(|nodes| ranges::expand_noderange(nodes).unwrap_or_default());
        nodes.get_or_insert_default().extend(entry.get("Feature").map(with).unwrap_or_default());
        (name, nodes.unwrap_or_default())
    })
    .collect()
}

/// Reads the output of `sinfo`: the nodes and their partitions.
///
/// # Errors
/// [`InventoryError`] if there are too many nodes.
pub(super) fn read_table(text: &str, builder: &mut InventoryBuilder) -> Result<(), InventoryError> {
    builder.taken_for("Slurm nodes and partitions", true);
    let mut lines = (1..).zip(text.lines()).filter(|(_, line)| !line.trim().is_empty());
    let header: Vec<&str> = lines.next().map(|(_, line)| line.split_whitespace().collect()).unwrap_or_default();
    let place_of = |name: &str| header.iter().position(|word| *word == name);
    let mut groups = Hierarchy::default();
    for (number, line) in lines {
        let place = format!("line {number}");
        let words: Vec<&str> = line.split_whitespace().collect();
        let nodes =
            place_of("NODELIST").and_then(|at| if at + 1 == header.len() { words.last() } else { words.get(at) });
        let Some(nodes) = nodes.filter(|nodes| !values::is_no_value(nodes)) else { continue };
        for node in builder.nodes(nodes, true, &place)? {
            for (column, word) in header.iter().zip(&words).filter(|(it, _)| !["NODELIST", "PARTITION"].contains(it)) {
                builder.set_if_mapped(&Owner::Node(node.clone()), column, word, &place);
            }
            // The default partition is marked.
            if let Some(partition) =
                place_of("PARTITION").and_then(|at| words.get(at)).map(|word| word.trim_end_matches('*'))
            {
                groups.add(partition, &place);
                groups.add_node(partition, node);
            }
        }
    }
    groups.join(builder)
}

/// Returns the entries of a text. They go on below their first line if that ends with a backslash, and in indented lines.
fn entries(text: &str) -> Vec<Entry<'_>> {
    let mut entries: Vec<Entry<'_>> = Vec::new();
    let mut goes_on = false;
    for (line, text) in (1..).zip(text.lines()) {
        let is_indented = text.starts_with([' ', '\t']);
        if text.trim().is_empty() || text.trim_start().starts_with('#') {
            goes_on = false;
            continue;
        }
        // Behind the indented lines of `scontrol`, a `#` is part of a value.
        let text = if is_indented && !goes_on { text } else { text.split(" #").next().unwrap_or_default() };
        let (text, next) = text.trim().strip_suffix('\\').map_or((text.trim(), false), |text| (text, true));
        if !(goes_on || is_indented && !entries.is_empty()) {
            entries.push(Entry { line, values: Vec::new() });
        }
        goes_on = next;
        let Some(entry) = entries.last_mut() else { continue };
        for word in text.split_whitespace() {
            match (word.split_once('='), entry.values.last_mut()) {
                (Some((key, value)), _) if !key.is_empty() => {
                    entry.values.push((key, value.trim_matches('"').to_owned()));
                }
                // `Reason=bad disk`
                (_, Some((_, value))) => *value = format!("{value} {word}"),
                _ => {}
            }
        }
    }
    entries
}

#[cfg(test)]
mod tests {
    use super::super::testing::{read, told};

    #[test]
    fn nodes_partitions_and_switches_are_read() {
        let text = "ClusterName=c1\nNodeName=DEFAULT CPUs=64 State=UNKNOWN\nNodeName=n[01-02] NodeAddr=10.0.0.[1-2] \\\n  Feature=ib # new\nNodeName=gpu1 Gres=gpu:4 CPUs=8\nPartitionName=batch Nodes=n[01-02] Default=YES\nPartitionName=all Nodes=ALL\nSwitchName=s1 Nodes=gpu1\n";
        assert_eq!(
            read(text),
            [
                "group batch:",
                "node gpu1: custom.CPUs=8 custom.Gres=gpu:4 net.switch=s1",
                "node n01 [batch]: custom.CPUs=64 custom.Feature=ib net.ipv4_address=10.0.0.1",
                "node n02 [batch]: custom.CPUs=64 custom.Feature=ib net.ipv4_address=10.0.0.2",
            ]
        );
    }

    #[test]
    fn node_sets_are_no_nodes_and_included_files_are_told() {
        let text = "include /etc/slurm/more.conf\nNodeName=y[1-2] Feature=ib\nNodeSet=ys Nodes=y1\nNodeSet=fast Feature=ib\nPartitionName=yp Nodes=ys\nPartitionName=fp Nodes=fast\n";
        assert_eq!(
            read(text),
            ["group fp:", "group yp:", "node y1 [yp,fp]: custom.Feature=ib", "node y2 [fp]: custom.Feature=ib"]
        );
        assert!(told(text)[0].contains("/etc/slurm/more.conf"), "{:?}", told(text));
    }

    #[test]
    fn what_its_commands_print_is_read() {
        let nodes = "NodeName=n1 Arch=x86_64 CoresPerSocket=1\n   CPUAlloc=0 CPUTot=4 Gres=(null)\n   NodeAddr=10.0.0.1 NodeHostName=n1\n   OS=Linux 5.14 #1 SMP\n   Partitions=batch,long\n";
        assert_eq!(
            read(nodes),
            ["group batch:", "group long:", "node n1 [long,batch]: custom.CPUTot=4 net.ipv4_address=10.0.0.1"]
        );
        let table = "PARTITION AVAIL  TIMELIMIT  NODES  STATE NODELIST\nbatch*       up   infinite      2   idle n[1-2]\nlong         up 1-00:00:00      0    n/a\n";
        assert_eq!(read(table), ["group batch:", "node n1 [batch]:", "node n2 [batch]:"]);
    }
}
