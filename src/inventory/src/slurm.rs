//! Imports Slurm's `slurm.conf` and its included files, `topology.conf`, and the output of `scontrol show node` and
//! `sinfo`.
//!
//! Partitions become groups. Of the other settings, those that describe the node's hardware are imported.

use std::collections::{BTreeMap, BTreeSet};

use collective_nodes::attributes::Owner;
use collective_types::name::NodeName;

use super::builder::{InventoryBuilder, Severity, cut};
use super::fields::NODE;
use super::hierarchy::Hierarchy;
use super::memory::Memory;
use super::{InventoryError, footprint, lists, ranges, values};

/// The settings that describe a node, in lowercase.
const KEPT: [&str; 7] = ["feature", "features", "availablefeatures", "gres", "cpus", "cputot", "realmemory"];

/// How deep included files may include others.
const INCLUDE_DEPTH_MAX: usize = 8;
/// The keys that become names, addresses and groups.
const USED: [&str; 6] = ["nodename", "nodeaddr", "partitions", "partitionname", "switchname", "nodes"];
/// The keys whose values are ranges with one item for each node of the entry.
const PER_NODE: [&str; 4] = ["nodename", "nodeaddr", "nodehostname", "bcastaddr"];

/// A line of `key=value` pairs, with its number.
struct Entry<'a> {
    line: usize,
    values: Vec<(&'a str, String)>,
}

impl Entry<'_> {
    fn get(&self, name: &str) -> Option<&str> {
        let (_, value) = self.values.iter().find(|(key, _)| is_same_key(key, name))?;
        (!values::is_no_value(value)).then_some(value)
    }

    fn place(&self) -> String {
        format!("line {}", self.line)
    }

    /// Returns what the settings of an entry without nodes of its own describe: a partition's group, or all nodes if it
    /// is a single setting of the cluster.
    fn owners(&self, builder: &mut InventoryBuilder) -> Vec<Owner> {
        match self.get("PartitionName") {
            Some(partition) => builder.group(partition, self.place()).map(Owner::Group).into_iter().collect(),
            None if self.values.len() == 1 => builder.plan.nodes.keys().cloned().map(Owner::Node).collect(),
            None => Vec::new(),
        }
    }

    fn unused(&self) -> impl Iterator<Item = &(&str, String)> {
        self.values.iter().filter(|(key, _)| !USED.contains(&&*key.to_ascii_lowercase()))
    }
}

/// Returns whether two keys name one setting.
fn is_same_key(one: &str, other: &str) -> bool {
    let is_features = |key: &str| key.eq_ignore_ascii_case("Feature") || key.eq_ignore_ascii_case("Features");
    one.eq_ignore_ascii_case(other) || is_features(one) && is_features(other)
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

/// Returns Slurm's configuration with the files that it includes, which `read` supplies by their names; none if the
/// text is in another format or includes nothing. A line whose file is not supplied stays, and is reported by the
/// import.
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
    for (line, text) in (1..).zip(text.lines()) {
        if let Some(file) = included_file(text) {
            builder.leave_out(format!("line {line}"), format!("the included file {file}; import it separately"));
        }
    }
    let entries = with_defaults(entries(text), &builder.memory)?;
    let (of_nodes, others): (Vec<_>, Vec<_>) = entries.iter().partition(|entry| entry.get("NodeName").is_some());
    let mut cluster = Cluster { groups: Hierarchy::literal(builder), ..Cluster::default() };
    for entry in &of_nodes {
        cluster.add_nodes(entry, builder)?;
    }
    for entry in &others {
        cluster.add_set(entry, builder)?;
    }
    for entry in &others {
        cluster.add_members(entry, builder)?;
    }
    // A key that nodes have, such as `State`, means something else in other entries.
    let node_keys: BTreeSet<_> =
        of_nodes.iter().flat_map(|entry| &entry.values).map(|(key, _)| key.to_ascii_lowercase()).collect();
    for entry in &others {
        let place = entry.place();
        for (key, value) in entry.unused() {
            let is_mapped = builder.reading.gives_value(key) && !node_keys.contains(&key.to_ascii_lowercase());
            let owners = if is_mapped { entry.owners(builder) } else { Vec::new() };
            if owners.is_empty() {
                builder.skip(key);
            }
            builder.check_room(owners.len(), owners.len() * value.len(), &place)?;
            owners.iter().for_each(|owner| builder.set_named(owner, key, value, format_args!("{place}, {key}")));
        }
    }
    cluster.groups.join(builder)
}

/// The definitions that have been read so far.
#[derive(Default)]
struct Cluster {
    /// The nodes by their names in Slurm, which differ if the user takes the names from another key.
    nodes: BTreeMap<String, NodeName>,
    /// Each list of features, with the nodes that have it.
    features: BTreeMap<String, Vec<NodeName>>,
    /// The node sets, which partitions may list in place of nodes.
    sets: BTreeMap<String, Vec<NodeName>>,
    groups: Hierarchy,
}

impl Cluster {
    /// Reads an entry of nodes.
    fn add_nodes(&mut self, entry: &Entry<'_>, builder: &mut InventoryBuilder) -> Result<(), InventoryError> {
        let place = entry.place();
        let names = expand(entry.get("NodeName").unwrap_or_default(), &place, builder)?;
        // Each key with one value for all nodes, or with one for each.
        let mut settings = Vec::new();
        for (key, value) in entry.values.iter().filter(|(_, value)| !values::is_no_value(value)) {
            let is_read = key.eq_ignore_ascii_case("NodeAddr") || builder.reading.is_wanted(key);
            let is_range = is_read && PER_NODE.contains(&&*key.to_ascii_lowercase()) && value.contains(['[', ',']);
            let items = if is_range { expand(value, &place, builder)? } else { vec![value.clone()] };
            let is_shared = items.len() == 1 && builder.reading.told(key) != Some(NODE);
            if is_shared || items.len() >= names.len() {
                settings.push((*key, items));
            } else {
                builder.leave_out_value(&place, format!("{key} has fewer values than there are nodes"));
            }
        }
        let naming = settings.iter().position(|(key, _)| builder.reading.told(key) == Some(NODE));
        let naming = naming.map(|at| settings.remove(at));
        for (index, name) in names.iter().enumerate() {
            builder.check_room(0, 0, &place)?;
            let own_name = naming.as_ref().map_or(name, |(_, items)| &items[index]);
            let Some(node) = builder.node(own_name, &place)? else { continue };
            if let Some((key, _)) = &naming {
                builder.show(key, NODE, own_name);
            }
            let owner = Owner::Node(node.clone());
            for (key, items) in &settings {
                let (value, place) = (items.get(index).unwrap_or(&items[0]), format_args!("{place}, {key}"));
                match &*key.to_ascii_lowercase() {
                    "nodeaddr" if value != own_name => {
                        builder.set(&owner, "NodeAddr", values::reached_at(value), value, place);
                    }
                    "nodename" if naming.is_some() => builder.set_if_mapped(&owner, key, value, place),
                    small if USED.contains(&small) && !builder.reading.gives_value(key) => {}
                    small if KEPT.contains(&small) => builder.set_named(&owner, key, value, place),
                    _ => builder.set_if_mapped(&owner, key, value, place),
                }
            }
            for group in entry.get("Partitions").into_iter().flat_map(|text| text.split(',')) {
                builder.memory.spend(footprint::MEMBERSHIP_BYTES)?;
                self.groups.add(group, &place);
                self.groups.add_node(group, node.clone());
            }
            if let Some(features) = entry.get("Features") {
                self.features.entry(features.to_owned()).or_default().push(node.clone());
            }
            self.nodes.insert(name.clone(), node);
        }
        Ok(())
    }

    /// Reads an entry if it is a node set: its nodes, and those with its feature.
    fn add_set(&mut self, entry: &Entry<'_>, builder: &mut InventoryBuilder) -> Result<(), InventoryError> {
        let Some(name) = entry.get("NodeSet") else { return Ok(()) };
        let mut nodes = self.members(entry, builder)?;
        if let Some(feature) = entry.get("Feature") {
            let lists = self.features.iter().filter(|(list, _)| list.split(',').any(|one| one.trim() == feature));
            let found: Vec<_> = lists.flat_map(|(_, nodes)| nodes).cloned().collect();
            if found.is_empty() {
                builder.report(Severity::Note, entry.place(), format!("no node has the feature {:?}", cut(feature)));
            }
            builder.count_names(found.len(), &entry.place())?;
            nodes.extend(found);
        }
        self.sets.insert(name.to_owned(), nodes);
        Ok(())
    }

    /// Reads an entry if it is a partition or a switch.
    fn add_members(&mut self, entry: &Entry<'_>, builder: &mut InventoryBuilder) -> Result<(), InventoryError> {
        if let Some(partition) = entry.get("PartitionName") {
            self.groups.add(partition, &entry.place());
            self.members(entry, builder)?.into_iter().for_each(|node| self.groups.add_node(partition, node));
        } else if let Some(switch) = entry.get("SwitchName") {
            for node in self.members(entry, builder)? {
                builder.set(&Owner::Node(node), "switch", Some("net.switch"), switch, entry.place());
            }
        }
        Ok(())
    }

    /// Returns the nodes that an entry lists: by name, by node set, or as `ALL`.
    fn members(&self, entry: &Entry<'_>, builder: &mut InventoryBuilder) -> Result<Vec<NodeName>, InventoryError> {
        let (place, mut nodes) = (entry.place(), Vec::new());
        let Some(list) = entry.get("Nodes") else { return Ok(nodes) };
        for name in expand(list, &place, builder)? {
            if let Some(set) = self.sets.get(&name) {
                builder.count_names(set.len(), &place)?;
                nodes.extend(set.iter().cloned());
            } else if let Some(node) = self.nodes.get(&name) {
                nodes.push(node.clone());
            } else if name.eq_ignore_ascii_case("ALL") {
                builder.count_names(builder.plan.nodes.len(), &place)?;
                nodes.extend(builder.plan.nodes.keys().cloned());
            } else {
                nodes.extend(builder.node(&name, &place)?);
            }
        }
        Ok(nodes)
    }
}

/// Returns the names in a range. An invalid one is reported.
fn expand(range: &str, place: &str, builder: &mut InventoryBuilder) -> Result<Vec<String>, InventoryError> {
    let names = ranges::expand_noderange(range).inspect_err(|problem| builder.leave_out(place, problem));
    let names = names.unwrap_or_default();
    builder.count_names(names.len(), &place)?;
    Ok(names)
}

/// Applies the entries named `DEFAULT` to the later ones of their kind. Each adds to the earlier defaults.
fn with_defaults<'a>(entries: Vec<Entry<'a>>, memory: &Memory) -> Result<Vec<Entry<'a>>, InventoryError> {
    let mut defaults: BTreeMap<String, Vec<(&str, String)>> = BTreeMap::new();
    let mut named = Vec::new();
    for mut entry in entries {
        let Some((kind, name)) = entry.values.first() else { continue };
        let is_default = name.eq_ignore_ascii_case("DEFAULT");
        let inherited = defaults.entry(kind.to_ascii_lowercase()).or_default();
        let is_own = |key: &str| entry.values.iter().any(|(own, _)| is_same_key(own, key));
        let missing: Vec<_> = inherited.iter().filter(|(key, _)| !is_own(key)).cloned().collect();
        entry.values.extend(missing);
        let text_bytes = entry.values.iter().map(|(_, value)| value.len()).sum();
        memory.spend(footprint::of_copies(entry.values.len(), text_bytes))?;
        if is_default {
            *inherited = entry.values;
        } else {
            named.push(entry);
        }
    }
    Ok(named)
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
    let mut groups = Hierarchy::literal(builder);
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

/// Returns the entries of a text. They go on below their first line if that ends with a backslash, and in indented
/// lines.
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
                (_, Some((_, value))) => *value = format!("{value} {}", word.trim_end_matches('"')),
                _ => {}
            }
        }
    }
    entries
}

#[cfg(test)]
mod tests {
    use super::super::testing::{plan_of, read, warnings_of};

    #[test]
    fn nodes_partitions_and_switches_are_read() {
        let text = "ClusterName=c1\nNodeName=DEFAULT CPUs=64 State=UNKNOWN\n\
            NodeName=n[01-02] NodeAddr=10.0.0.[1-2] \\\n  Feature=ib # new\nNodeName=gpu1 Gres=gpu:4 CPUs=8\n\
            PartitionName=batch Nodes=n[01-02] Default=YES\nPartitionName=all Nodes=ALL\nSwitchName=s1 Nodes=gpu1\n";
        assert_eq!(
            read(text),
            [
                "group all:",
                "group batch:",
                "node gpu1 [all]: custom.CPUs=8 custom.Gres=gpu:4 net.switch=s1",
                "node n01 [batch,all]: custom.CPUs=64 custom.Feature=ib net.ipv4_address=10.0.0.1",
                "node n02 [batch,all]: custom.CPUs=64 custom.Feature=ib net.ipv4_address=10.0.0.2",
            ]
        );
    }

    #[test]
    fn node_sets_define_no_nodes_and_included_files_are_reported() {
        let text = "include /etc/slurm/more.conf\nNodeName=y[1-2] Feature=ib\nNodeSet=ys Nodes=y1\n\
            NodeSet=fast Feature=ib\nPartitionName=yp Nodes=ys\nPartitionName=fp Nodes=fast\n";
        assert_eq!(
            read(text),
            ["group fp:", "group yp:", "node y1 [yp,fp]: custom.Feature=ib", "node y2 [fp]: custom.Feature=ib"]
        );
        assert!(warnings_of(text)[0].contains("/etc/slurm/more.conf"), "{:?}", warnings_of(text));
    }

    #[test]
    fn only_unused_keys_are_listed_as_skipped() {
        let plan = plan_of(b"NodeName=n[1-2] Weight=3\nPartitionName=p Nodes=ALL\n").expect("an inventory");
        assert_eq!(plan.skipped_note().as_deref(), Some("skipped columns and keys: Weight"));
    }

    #[test]
    fn the_output_of_slurm_commands_is_read() {
        let nodes = "NodeName=n1 Arch=x86_64 CoresPerSocket=1\n   CPUAlloc=0 CPUTot=4 Gres=(null)\n   \
            NodeAddr=10.0.0.1 NodeHostName=n1\n   OS=Linux 5.14 #1 SMP\n   Partitions=batch,long\n";
        assert_eq!(
            read(nodes),
            ["group batch:", "group long:", "node n1 [long,batch]: custom.CPUTot=4 net.ipv4_address=10.0.0.1"]
        );
        let table = "PARTITION AVAIL  TIMELIMIT  NODES  STATE NODELIST\n\
            batch*       up   infinite      2   idle n[1-2]\nlong         up 1-00:00:00      0    n/a\n";
        assert_eq!(read(table), ["group batch:", "node n1 [batch]:", "node n2 [batch]:"]);
    }
}
