//! Flattens JSON and YAML objects into table rows. Recognized nested values become columns named by their paths; the
//! rest is kept as it is.

use std::borrow::Cow;
use std::collections::{BTreeMap, BTreeSet};

use collective_nodes::attributes::GROUPS;
use collective_nodes::schema::CONTROLLER;

use super::fields::{self, ADDRESS, HWADDR, KEY, NODE};
use super::footprint::{self, RECORD_BYTES};
use super::memory::Memory;
use super::table::{Cell, Row, Table};
use super::tree::{Entries, Place, Tree, Value};
use super::{Reading, secrets, values};

/// The column for a value that stands in the place of a record, as in `n1: 10.0.0.1`.
pub(super) const VALUE: &str = "(value)";
/// The object in which NetBox keeps the fields that a site has defined itself.
const OWN_FIELDS: &str = "custom_fields";
/// How deep values are searched in a record, and in how many items of a list.
const DEPTH_MAX: usize = 5;
const ITEMS_MAX: usize = 16;

/// A record, with its key if it is the entry of a map.
pub(super) type Record<'a> = (Option<Cow<'a, str>>, Tree<'a>);

/// When a value within a record becomes a column.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Wanted {
    Specified,
    /// The field is the address of the node.
    Address,
    Always,
    IfAddress,
    /// The field is named after a BMC, and counts if it is an IP address.
    IfBmcAddress,
    IfNameless,
    Never,
}

/// A table that is made of records.
#[derive(Debug)]
pub(super) struct Records<'a, 'r> {
    pub(super) table: Table<'a>,
    /// The columns that come from the first of several items of a list.
    pub(super) firsts: BTreeSet<String>,
    reading: &'r Reading,
    memory: Memory,
    /// The cached meaning of each path, because most records have the same ones.
    pub(super) paths: BTreeMap<String, Wanted>,
    /// Whether the present record has a name outside of its objects.
    has_name: bool,
    /// Whether it has an address there, or its format says where that is.
    has_address: bool,
    /// Whether only the values that the user maps become columns.
    is_mapped_only: bool,
}

impl<'a, 'r> Records<'a, 'r> {
    pub(super) fn new(reading: &'r Reading, memory: &Memory) -> Self {
        let (table, firsts, paths) = Default::default();
        Self {
            table,
            firsts,
            reading,
            memory: memory.clone(),
            paths,
            has_name: false,
            has_address: false,
            is_mapped_only: false,
        }
    }

    /// Splits the values that the user maps by their paths from a value. Returns them, and what is left of it.
    pub(super) fn take_mapped(&self, name: &str, tree: &Tree<'a>) -> (Entries<'a>, Option<Tree<'a>>) {
        let mut mapped = Vec::new();
        let rest = self.take_mapped_as(name, tree, 0, &mut mapped);
        (mapped, rest)
    }

    /// Adds the row of a record.
    pub(super) fn add(&mut self, (key, record): &Record<'a>) {
        let mut flat: Entries<'a> = key.iter().map(|key| (KEY.into(), record.with(Value::Text(key.clone())))).collect();
        let mut entries = record.entries();
        flat.extend(record.text().map(|_| (if key.is_some() { VALUE } else { KEY }.into(), record.clone())));
        if let Some(at) = entries.iter().position(|(name, tree)| name == OWN_FIELDS && !tree.entries().is_empty()) {
            let mut own = entries.remove(at).1.entries();
            for (name, _) in &mut own {
                let path = format!("{OWN_FIELDS}.{name}");
                let is_mapped = self.reading.is_wanted(&path) || self.reading.wants_below(&path);
                if is_mapped || entries.iter().any(|(other, _)| other == name) {
                    *name = path.into();
                }
            }
            entries.extend(own);
        }
        // An object is not a name, but may contain one: `{"server": {...}}`.
        self.has_name = key.is_some()
            || entries.iter().any(|(name, tree)| self.wanted(name) == Wanted::IfNameless && tree.entries().is_empty());
        self.has_address =
            self.table.format.is_some() || entries.iter().any(|(name, _)| self.wanted(name) == Wanted::Address);
        for (name, tree) in entries {
            if self.reading.is_sealed(&name) {
                flat.push((name, tree));
                continue;
            }
            let mut inner = Vec::new();
            let mut rest = self.open(&name, &tree, 0, &mut inner);
            // Such an object stands for its name: `{"id": 1, "name": "R1"}`.
            if let Some(text) = shown_value(&tree)
                && (is_reference(&tree) || inner.is_empty() && fields::column(&name).is_some())
            {
                let is_repeated =
                    |tree: &Tree<'_>| fields::column(&name).is_some() && tree.text().as_ref() == Some(&text);
                inner.retain(|(path, tree)| !is_repeated(tree) || self.wanted(path) == Wanted::Specified);
                let others =
                    rest.iter().flat_map(Tree::entries).filter(|(_, value)| value.text().as_ref() != Some(&text));
                others.for_each(|(key, _)| self.skip(format!("{name}.{key}")));
                rest = Some(tree.with(Value::Text(text)));
            }
            flat.extend(inner.into_iter().chain(rest.map(|rest| (name, rest))));
        }

        let mut cells = Vec::with_capacity(flat.len());
        for (name, tree) in flat {
            if self.memory.is_exhausted() {
                return;
            }
            cells.push(self.cell(&name, tree));
        }
        if !self.memory.grants(RECORD_BYTES + cells.iter().map(|cell| cell.text.len()).sum::<usize>()) {
            return;
        }

        let place = key
            .as_ref()
            .map_or_else(|| Place::TOP.item(self.table.rows.len(), record), |key| Place::TOP.key(key, record));
        self.table.rows.push(Row { place: place.to_string(), cells, ..Row::default() });
    }

    /// Notes a path of the file that gets no column.
    pub(super) fn skip(&mut self, path: String) {
        if !self.table.skipped.contains(&path) && self.memory.grants(footprint::of_name(&path)) {
            self.table.skipped.insert(path);
        }
    }

    /// Returns whether the value at a path becomes an attribute that the product knows, or one that the user chose.
    pub(super) fn maps(&mut self, path: &str) -> bool {
        let is_known = fields::own(path).is_some() || (!path.contains('.') && fields::column(path).is_some());
        is_known || matches!(self.wanted(path), Wanted::Specified | Wanted::Address | Wanted::Always)
    }

    fn cell(&mut self, name: &str, tree: Tree<'a>) -> Cell<'a> {
        let (text, tree) =
            tree.text().map_or_else(|| (lines(&tree), Some(Box::new(tree))), |text| (text.into_owned(), None));
        // Surrounding whitespace may be intentional in a value that is stored under its own name.
        let text = if self.wanted(name) == Wanted::Never { text } else { text.trim().to_owned() };
        Cell { column: self.table.column(name), text, tree, is_typed: false }
    }

    /// Gives all nodes the values that the user maps in a part of the document that has no records. A column of the
    /// records takes precedence.
    pub(super) fn add_shared(&mut self, path: &str, tree: &Tree<'a>) {
        let mut mapped = Vec::new();
        self.take_mapped_as(path, tree, 1, &mut mapped);
        for (name, tree) in mapped {
            if !self.reading.gives_value(&name) || self.table.names.iter().any(|own| own.eq_ignore_ascii_case(&name)) {
                continue;
            }
            let cell = self.cell(&name, tree);
            if !self.memory.grants(self.table.rows.len() * footprint::of_copies(1, cell.text.len())) {
                return;
            }
            self.table.rows.iter_mut().filter(|row| !row.is_group).for_each(|row| row.cells.push(cell.clone()));
        }
    }

    /// Moves what the user maps at or below a path out of a value. Returns what is left of it, if anything.
    fn take_mapped_as(&self, path: &str, tree: &Tree<'a>, depth: usize, out: &mut Entries<'a>) -> Option<Tree<'a>> {
        if !self.reading.is_wanted(path) && !self.reading.wants_below(path) {
            return Some(tree.clone());
        }
        Self { is_mapped_only: true, ..Self::new(self.reading, &self.memory) }.open(path, tree, depth, out)
    }

    /// Moves what becomes columns out of a value. Returns what is left of it, if anything.
    fn open(&mut self, path: &str, tree: &Tree<'a>, depth: usize, out: &mut Entries<'a>) -> Option<Tree<'a>> {
        if self.memory.is_exhausted() {
            return None;
        }

        let wanted = if depth == 0 { Wanted::Never } else { self.wanted(path) };
        let text = || tree.text().map_or_else(|| lines(tree), Cow::into_owned);
        let is_address = |text: &str| is_any_address(text) && !values::is_private_to_host(text);
        let is_mapped_below = self.reading.wants_below(path);
        let may_descend = depth < DEPTH_MAX || is_mapped_below;
        let is_wanted = match (&*tree.open(), wanted) {
            (_, Wanted::Specified) => true,
            (Value::Map(entries), _) if !entries.is_empty() && may_descend => {
                let before = out.len();
                let left = |(key, tree): &(Cow<'a, str>, _)| {
                    Some((key.clone(), self.open(&format!("{path}.{key}"), tree, depth + 1, out)?))
                };
                let rest: Entries<'a> = entries.iter().filter_map(left).collect();
                // An object from which nothing was moved needs no copy.
                if out.len() == before {
                    return Some(tree.clone());
                }
                return (!rest.is_empty()).then(|| tree.with(Value::Map(rest.into())));
            }
            (Value::List(items), _) if items.first().is_some_and(|item| item.text().is_none()) && may_descend => {
                let (mut is_first, before, mut rivals) = (true, out.len(), Vec::new());
                for (index, item) in items.iter().enumerate().take(if is_mapped_below { usize::MAX } else { ITEMS_MAX })
                {
                    let value = item.get("Value").or_else(|| item.get("value"));
                    let by_index = format!("{path}.{index}");
                    let mut rest = Some(value.clone().unwrap_or_else(|| item.clone()));
                    if is_mapped_below {
                        // The user may call an item by its index or by a label, whichever path it gets below.
                        let labels = labels(item).filter(|label| label.parse::<usize>().is_err());
                        for alias in [by_index.clone()].into_iter().chain(labels.map(|label| format!("{path}.{label}")))
                        {
                            rest = rest.and_then(|rest| self.take_mapped_as(&alias, &rest, depth + 1, out));
                        }
                    }
                    let path = match label(item, value.is_some()) {
                        // The items of an inner list must not take the indexes of this one.
                        _ if is_mapped_below && item.is_list() => continue,
                        Some((is_plain, label)) if !is_plain || value.is_some() || !is_first => {
                            format!("{path}.{label}")
                        }
                        _ if !is_private(item) && std::mem::take(&mut is_first) => path.to_owned(),
                        _ => by_index,
                    };
                    let (begin, is_rival) = (out.len(), value.is_none() && label(item, false).is_none_or(|it| it.0));
                    if let Some(rest) = rest {
                        self.open(&path, &rest, depth + 1, out);
                    }
                    rivals.extend((is_rival && !is_private(item)).then_some(begin..out.len()));
                }
                if let [first, _, ..] = &rivals[..] {
                    self.firsts.extend(out[first.clone()].iter().map(|(path, _)| path.to_string()));
                }
                // The list is kept as a whole, which would show the secret.
                let has_secret = out[before..].iter().any(|(path, _)| self.reading.is_sealed(path));
                if has_secret {
                    self.skip(path.to_owned());
                }
                return (!has_secret).then(|| tree.clone());
            }
            (Value::List(items), _) if is_mapped_below => {
                for (index, item) in items.iter().enumerate() {
                    self.open(&format!("{path}.{index}"), item, depth + 1, out);
                }
                false
            }
            // This flag says what an interface is, and is no address.
            _ if path.ends_with(".bmc") && matches!(&*text(), "true" | "false") => false,
            (_, Wanted::IfBmcAddress) => values::address_in(&text()).is_some(),
            // This is the label of an interface, and no management method.
            (_, Wanted::Always) if path.ends_with(".management.type") && fields::is_bmc(&text()) => {
                fields::names_bmc(&text())
            }
            (_, Wanted::Always | Wanted::Address) => !text().is_empty(),
            (_, Wanted::IfAddress) => !self.has_address && text().lines().next().is_some_and(is_address),
            (_, wanted) => wanted == Wanted::IfNameless && !self.has_name && depth < 3,
        };
        if is_wanted {
            out.push((path.to_owned().into(), tree.clone()));
        }
        (!is_wanted).then(|| tree.clone())
    }

    fn wanted(&mut self, path: &str) -> Wanted {
        // Such a search sees only one value, so it has no use for the cache.
        if self.is_mapped_only {
            return if self.reading.is_wanted(path) { Wanted::Specified } else { Wanted::Never };
        }
        if let Some(known) = self.paths.get(path) {
            return *known;
        }
        if !self.memory.grants(footprint::of_name(path)) {
            return Wanted::Never;
        }

        let last = path.rsplit('.').next().unwrap_or_default();
        let is_address = |word: &String| matches!(fields::column(word), Some(ADDRESS | HWADDR));
        let wanted = match fields::column(path) {
            _ if self.reading.is_wanted(path) => Wanted::Specified,
            Some(ADDRESS) => Wanted::Address,
            // `bmc.main` or `bmc.status` is not the BMC itself.
            Some(CONTROLLER | GROUPS) if fields::column(last).is_none() => Wanted::Never,
            // The `id` of an object is that of its record in a database.
            Some(to) if last != "id" && ![NODE, "info.note"].contains(&to) => Wanted::Always,
            _ if fields::nic_attribute(path).is_some() => Wanted::Always,
            _ if fields::rank(path).is_some() => Wanted::IfNameless,
            _ if secrets::words(last).iter().any(is_address) => Wanted::IfAddress,
            _ if fields::column(last) == Some(CONTROLLER) => Wanted::IfBmcAddress,
            _ => Wanted::Never,
        };
        self.paths.insert(path.to_owned(), wanted);
        wanted
    }
}

/// Returns whether the label of a list item is uninformative, and the label. It comes from the item's own fields:
/// `{"type": "bmc", ...}`, or a pair such as `{"Key": "Name", "Value": ...}`.
fn label<'a>(item: &Tree<'a>, is_pair: bool) -> Option<(bool, Cow<'a, str>)> {
    let has = |key: &str, text: &str| item.get(key).and_then(|value| value.text()).is_some_and(|value| value == text);
    let is_bmc = has("port", "623") || has("bmc", "true");
    let classify = |label: Cow<'a, str>| match fields::column(&label) {
        Some(CONTROLLER) => (false, label),
        _ if !is_pair && fields::names_bmc(&label) => (false, "bmc".into()),
        _ if !is_pair && label.split([' ', '-', '_', '.']).any(fields::is_bmc) => (false, "management".into()),
        _ => (!fields::is_bmc(&label) && !fields::is_known(&label), label),
    };
    is_bmc.then(|| "bmc".into()).into_iter().chain(labels(item)).map(classify).min_by_key(|label| label.0)
}

/// Returns the texts by which a list's item may be called.
fn labels<'a>(item: &Tree<'a>) -> impl Iterator<Item = Cow<'a, str>> {
    ["Key", "key", "name", "label", "type", "interface"].iter().filter_map(|key| item.get(key)?.text())
}

fn is_any_address(text: &str) -> bool {
    values::address_in(text).is_some() || values::is_hardware_address(text)
}

/// Returns whether an item has addresses, but none by which other machines reach it.
fn is_private(item: &Tree<'_>) -> bool {
    let texts = item.entries().into_iter().filter_map(|(_, value)| value.text()).filter(|text| is_any_address(text));
    texts.map(|text| values::is_private_to_host(&text)).min() == Some(true)
}

/// Returns the items of a list, a line for each.
fn lines(tree: &Tree<'_>) -> String {
    tree.items().iter().filter_map(|item| item.text().or_else(|| shown_value(item))).collect::<Vec<_>>().join("\n")
}

/// Returns the paths of the values in a list that its text lacks.
pub(super) fn omitted_from_lines(path: &str, tree: &Tree<'_>) -> Vec<String> {
    let mut paths = Vec::new();
    for (index, item) in tree.items().iter().enumerate().filter(|(_, item)| item.text().is_none()) {
        match shown_value(item) {
            Some(shown) => {
                let others = item.entries().into_iter().filter(|(_, value)| value.text().as_ref() != Some(&shown));
                paths.extend(others.map(|(key, _)| format!("{path}.{index}.{key}")));
            }
            None => paths.push(format!("{path}.{index}")),
        }
    }
    paths
}

/// Returns whether an object only stands for a record that the API has elsewhere, or for one choice of several.
fn is_reference(tree: &Tree<'_>) -> bool {
    let fields = tree.entries();
    fields.iter().any(|(name, _)| matches!(&**name, "id" | "url" | "resource_uri"))
        || fields.iter().all(|(name, _)| matches!(&**name, "value" | "label" | "field" | "field_format" | "element"))
}

/// Returns the text that stands for an object in the response of an API.
fn shown_value<'a>(tree: &Tree<'a>) -> Option<Cow<'a, str>> {
    let found = ["address", "name", "label", "display", "value"].iter().find_map(|key| tree.get(key)?.text());
    if secrets::beside_its_name(tree).is_none() { found } else { None }
}

#[cfg(test)]
mod tests {
    use crate::testing::read;

    #[test]
    fn an_interface_that_is_flagged_as_the_bmc_is_not_the_address_of_the_node() {
        let bmc = r#"{"ip": "192.0.2.101/24", "mac": "02:00:00:00:01:01", "ifname": "", "bmc": true}"#;
        let own = r#"{"ip": "192.0.2.1/24", "mac": "02:00:00:00:00:01", "ifname": "eno1", "bmc": false}"#;
        for interfaces in [[bmc, own], [own, bmc]] {
            let node = read(&format!(r#"[{{"name": "n1", "interfaces": [{}]}}]"#, interfaces.join(","))).concat();
            for value in [
                "hardwaremanagement.manager=192.0.2.101/24",
                "net.hwaddr=02:00:00:00:00:01",
                "net.ipv4_address=192.0.2.1/24",
            ] {
                assert!(node.contains(value), "{value}: {node}");
            }
            assert!(!node.contains("custom.interfaces.bmc"), "{node}");
        }
    }
}
