//! Finds the records that describe nodes in arbitrary JSON or YAML. It requires positive evidence in them, because most
//! programs print objects that are not about nodes.

use std::collections::{BTreeMap, BTreeSet};

use collective_nodes::schema;

use super::builder::{InventoryBuilder, Severity};
use super::fields::{self, KEY, NODE};
use super::footprint::{self, SEARCH_BYTES};
use super::memory::Memory;
use super::records::{Record, Records, VALUE};
use super::tree::{Entries, Tree, Value};
use super::{InventoryError, kubernetes, refuse, values};

/// How deep records are searched.
const DEPTH_MAX: usize = 6;
/// How many records are sampled before the others are assumed to be alike.
const SAMPLE_SIZE: usize = 20;
/// Names of lists that contain nodes, whatever their records hold. The first five never contain parts of nodes.
const LISTS_OF_MACHINES: [&str; 10] =
    ["nodes", "node", "hosts", "machines", "servers", "devices", "systems", "computers", "baremetal", "inventory"];

/// Reads the node records in a document.
///
/// # Errors
/// [`InventoryError`] if nothing shows where they are, or if there are too many.
pub(super) fn read(tree: &Tree<'_>, builder: &mut InventoryBuilder) -> Result<(), InventoryError> {
    let reading = builder.reading.clone();
    builder.taken_for("a list of records", true);
    let first = tree.items().into_iter().next();
    let has = |name: &str| first.as_ref().is_some_and(|first| first.get(name).is_some());
    if has("tasks") || has("import_playbook") || has("roles") && has("hosts") {
        return Err(refuse("", "this is an Ansible playbook, not an inventory"));
    }
    let (mut found, mut table) = (Vec::new(), Records::new(&reading, &builder.memory));
    match kubernetes::records(tree, builder)? {
        Some(records) => {
            table.table.format = Some(&[]);
            found.push((String::new(), records));
        }
        None if tree.is_list() && first.is_none() => return Ok(()),
        None => find(("", 0), vec![tree.clone()], builder, &mut found),
    }
    // Lists of the same form belong together, such as `masters` and `workers`.
    let form = |records: &[Record<'_>]| {
        records[0].1.entries().into_iter().map(|(name, _)| name.into_owned()).collect::<Vec<_>>()
    };
    found.sort_by_key(|(path, records)| {
        std::cmp::Reverse((named_list(path).is_some(), has_name(&records[0], builder), records.len()))
    });
    let Some(best) = found.first().map(|(_, records)| form(records)) else {
        let names = first
            .as_ref()
            .unwrap_or(tree)
            .entries()
            .into_iter()
            .take(8)
            .map(|(name, _)| name.chars().take(40).collect());
        let cause = match &reading.part {
            Some(part) => format!("no records found at {part:?}; the path must begin with one of"),
            None => "no node records found, and no groups as printed by `ansible-inventory --list --export`. Specify \
                 the key with the node names with --column 'KEY=node', or the location of the records with \
                 --part PATH. Keys"
                .to_owned(),
        };
        return Err(refuse("", format!("{cause}: {}", names.collect::<Vec<String>>().join(", "))));
    };
    let (read, others): (Vec<_>, Vec<_>) =
        found.iter().partition(|(_, records)| reading.part.is_some() || form(records) == best);
    let paths =
        |parts: &[&(String, _)]| parts.iter().take(5).map(|(path, _)| &**path).collect::<Vec<&str>>().join(", ");
    builder.plan.part = paths(&read);
    let mut around = Vec::new();
    outside(("", 0), tree, &read.iter().map(|(path, _)| &**path).collect::<Vec<_>>(), &builder.memory, &mut around);
    let is_alike = |entries: &Entries<'_>| best.len() > 1 && entries.iter().map(|(name, _)| name).eq(&best);
    if let Some((path, _)) = around.iter().find(|(_, entries)| reading.part.is_none() && is_alike(entries)) {
        builder.report(
            Severity::Note,
            path,
            format!("not imported: this looks like another record; import it with --part {path}"),
        );
    }
    if !others.is_empty() {
        builder.plan.guesses.push(format!("{} may also contain nodes; select a list with --part", paths(&others)));
    }
    for record in read.iter().flat_map(|(_, records)| records) {
        table.add(record);
        builder.memory.check()?;
    }
    for name in table.firsts.iter().filter(|name| reading.told(name).is_none() && fields::column(name).is_some()) {
        builder.explain(name, "using the first of several values".to_owned(), true);
    }
    if let Some(missing) = missing(&around, &builder.plan.part, table.table.rows.len()) {
        builder.plan.is_partial = true;
        builder.report(Severity::Misfit, "", missing);
    }
    if let Some(path) = table.paths.keys().find(|path| path.ends_with("ipmi_target_address")) {
        let message = "IPMI bridging is not supported: commands would go to the bridging BMC instead of the node's own";
        builder.report(Severity::Misfit, path, message.to_owned());
    }
    if table.table.format.is_none() {
        let parts: Vec<&str> = read.iter().map(|(path, _)| &**path).collect();
        share_mapped("", tree, &parts, &mut table);
        note_unread("", tree, &parts, &mut table);
    }
    builder.paths = table.paths.into_keys().collect();
    table.table.read(builder)
}

/// Returns whether a record has a key or a field that may name a node.
fn has_name(record: &Record<'_>, builder: &InventoryBuilder) -> bool {
    let reading = &builder.reading;
    let mut sample = Records::new(reading, &builder.memory);
    sample.add(record);
    sample.table.names.iter().any(|name| fields::rank(name).is_some() || reading.told(name) == Some(NODE))
}

/// Returns the position of a list's name among the known names of node lists.
fn named_list(path: &str) -> Option<usize> {
    LISTS_OF_MACHINES
        .iter()
        .position(|name| path.rsplit('.').next().is_some_and(|last| last.eq_ignore_ascii_case(name)))
}

/// Returns whether the name of a list says that its records are nodes, and not parts of one.
fn is_list_of_nodes(path: &str) -> bool {
    named_list(path).is_some_and(|at| at < 5)
}

/// Collects the node records among the values at a path, or below them: the items of lists, or the entries of maps.
fn find<'a>(
    (path, depth): (&str, usize),
    values: Vec<Tree<'a>>,
    builder: &InventoryBuilder,
    found: &mut Vec<(String, Vec<Record<'a>>)>,
) {
    let reading = &builder.reading;
    // Each of several documents may be a list.
    let opened = |item: Tree<'a>| if item.is_list() { item.items() } else { vec![item] };
    let listed: Vec<Record<'a>> =
        values.iter().flat_map(Tree::items).flat_map(opened).map(|item| (None, item)).collect();
    let mut is_taken = false;
    let mut take = |records: &[Record<'a>]| {
        let is_meant = match &reading.part {
            _ if records.is_empty() => false,
            Some(parts) => parts.split(',').any(|part| schema::matches(part.trim().trim_matches('.'), path)),
            None => are_machines(path, records, builder) && !records.iter().any(|record| lists_nodes(record, builder)),
        };
        if is_meant && !is_taken {
            found.push((path.to_owned(), records.to_vec()));
        }
        is_taken |= is_meant;
        is_meant && (records.len() > 1 || records[0].0.is_some() && is_list_of_nodes(path))
    };
    if !builder.memory.grants(listed.len() * SEARCH_BYTES) || take(&listed) {
        return;
    }
    let maps = values.iter().chain(listed.iter().map(|(_, item)| item));
    let keyed: Vec<Record<'a>> = maps.flat_map(Tree::entries).map(|(key, tree)| (Some(key), tree)).collect();
    if !builder.memory.grants(keyed.len() * SEARCH_BYTES) {
        return;
    }
    // An object with fields such as `hostname` is one record, and its keys are no nodes.
    let is_field = |(key, tree): &Record<'_>| {
        let (Some(key), Some(text)) = (key, tree.text()) else { return false };
        reading.told(key).is_some()
            || fields::rank(key).map_or(fields::is_known(key), |_| values::address(&text).is_none())
    };
    if reading.part.is_some() && keyed.iter().take(SAMPLE_SIZE * 10).any(is_field) {
        take(&values.iter().map(|tree| (None, tree.clone())).collect::<Vec<_>>());
    }
    let has_name = |tree: &Tree<'a>| reading.columns.iter().any(|(path, to)| to == NODE && tree.at(path).is_some());
    if depth == 0 && reading.part.is_none() && values.iter().all(has_name) {
        take(&values.iter().map(|tree| (None, tree.clone())).collect::<Vec<_>>());
        return;
    }
    if take(&keyed) || depth == DEPTH_MAX {
        return;
    }
    let mut below: BTreeMap<String, Vec<Tree<'a>>> = BTreeMap::new();
    let mut descend = |key: &str, tree: Tree<'a>| {
        let path = [path, key].join(".").trim_start_matches('.').to_owned();
        if below.contains_key(&path) || builder.memory.grants(footprint::of_name(&path)) {
            below.entry(path).or_default().push(tree);
        }
    };
    for (key, tree) in keyed.into_iter().filter(|(_, tree)| tree.text().is_none()) {
        let key = key.unwrap_or_default();
        // A single record with an address may be a cluster, which lists its machines.
        if !is_taken || is_list_of_nodes(&key) {
            descend(&key, tree);
            continue;
        }
        for (inner, tree) in tree.entries().into_iter().filter(|(inner, _)| is_list_of_nodes(inner)) {
            descend(&format!("{key}.{inner}"), tree);
        }
    }
    below.into_iter().for_each(|(path, values)| find((&path, depth + 1), values, builder, found));
}

/// Returns whether the entry of a map is a list of nodes. The entries beside it are then templates or defaults.
fn lists_nodes((key, tree): &Record<'_>, builder: &InventoryBuilder) -> bool {
    // `node` and `web.servers` may be the names of nodes.
    let Some(key) = key else { return false };
    if !is_list_of_nodes(key) || key.eq_ignore_ascii_case("node") || key.contains('.') {
        return false;
    }

    let mut inner: Vec<Record<'_>> = tree.items().into_iter().map(|item| (None, item)).collect();
    inner.extend(tree.entries().into_iter().map(|(name, entry)| (Some(name), entry)));
    !inner.is_empty() && inner.iter().all(|(_, record)| record.text().is_none()) && are_machines(key, &inner, builder)
}

/// Returns whether records describe nodes, judging by their content or by the name of their list.
fn are_machines(path: &str, records: &[Record<'_>], builder: &InventoryBuilder) -> bool {
    let reading = &builder.reading;
    let mut sample = Records::new(reading, &builder.memory);
    records.iter().take(SAMPLE_SIZE).for_each(|record| sample.add(record));
    let (names, rows, is_list) = (&sample.table.names, &sample.table.rows, records[0].0.is_none());
    let is_address =
        |text: &str| values::address(text).is_some() && !values::is_network(text) || values::is_hardware_address(text);
    // At the top, a key such as `certname` will do if it tells the records apart.
    let is_key = |at: usize| {
        let all: BTreeSet<&str> = rows.iter().map(|row| row.text(at)).collect();
        path.is_empty() && fields::plain(&names[at]).ends_with("name") && all.len() == rows.len().max(2)
    };
    let has_name =
        (0..names.len()).any(|at| !names[at].contains('.') && (fields::rank(&names[at]).is_some() || is_key(at)));
    let shows = |name: &str, text: &str| {
        // An address within a record is its own if it has a name, and does not list machines.
        let is_own = !name.contains('.') || has_name && name.split('.').all(|step| named_list(step).is_none());
        let by_value = is_list && is_own && is_address(text);
        ![KEY, VALUE].contains(&name)
            && (reading.told(name) == Some(NODE) || fields::is_of_machine(name, text) || by_value)
    };
    let shown = rows.iter().filter(|row| row.cells.iter().any(|cell| shows(&names[cell.column], &cell.text))).count();
    if !is_list {
        let is_bare = |(_, tree): &&Record<'_>| match &*tree.open() {
            Value::Text(text) | Value::Plain(text) => is_address(text),
            Value::Map(fields) => fields.is_empty(),
            other => matches!(other, Value::Nothing),
        };
        // A single key may also be a part of one node, such as `network` or `eth0`.
        let is_name = |key: &str| key.contains(char::is_numeric) && !fields::is_known(key) && !fields::is_nic(key);
        let are_names = records.len() > 1 || records[0].0.as_deref().is_some_and(is_name);
        if is_list_of_nodes(path) && are_names && records.iter().all(|(_, tree)| !tree.entries().is_empty()) {
            return true;
        }
        return shown > 0 && (shown + records.iter().take(SAMPLE_SIZE).filter(is_bare).count()) * 2 > rows.len();
    }
    // A top-level list needs less evidence than a nested one.
    let is_ours = |name: &String| schema::is_known(name) || fields::column(name) == Some(fields::ADDRESS);
    shown > 0
        || named_list(path).is_some() && names.iter().any(|name| fields::rank(name).is_some())
        || path.is_empty() && (names.iter().any(is_ours) || names.iter().all(|name| fields::is_known(name)))
}

/// Gives the records at `parts` the values that the user maps in the objects around all of them.
fn share_mapped<'a>(prefix: &str, tree: &Tree<'a>, parts: &[&str], records: &mut Records<'a, '_>) {
    if !parts.iter().all(|part| part.len() > prefix.len() && part.starts_with(prefix)) {
        return;
    }
    for (key, inner) in tree.entries() {
        let (path, below) = (format!("{prefix}{key}"), format!("{prefix}{key}."));
        if parts.iter().any(|part| *part == path || part.starts_with(&below)) {
            share_mapped(&below, &inner, parts, records);
        } else {
            records.add_shared(&path, &inner);
        }
    }
}

/// Collects the paths of the values that are outside the records at `parts`.
fn note_unread(path: &str, tree: &Tree<'_>, parts: &[&str], records: &mut Records<'_, '_>) {
    if parts.contains(&path) {
        return;
    }
    let prefix = if path.is_empty() { String::new() } else { format!("{path}.") };
    if !parts.iter().any(|part| part.starts_with(&prefix)) {
        records.skip(path.to_owned());
        return;
    }
    tree.items().iter().for_each(|item| note_unread(path, item, parts, records));
    tree.entries().iter().for_each(|(key, inner)| note_unread(&format!("{prefix}{key}"), inner, parts, records));
}

/// Collects the objects of a document with their paths, apart from the records at `parts`.
fn outside<'a>(
    (path, depth): (&str, usize),
    tree: &Tree<'a>,
    parts: &[&str],
    memory: &Memory,
    found: &mut Vec<(String, Entries<'a>)>,
) {
    let entries = tree.entries();
    for (key, inner) in
        entries.iter().filter(|(key, _)| depth < DEPTH_MAX && (!parts.contains(&path) || is_paging(key)))
    {
        let path = format!("{path}.{key}").trim_start_matches('.').to_owned();
        if !parts.contains(&&*path) && memory.grants(footprint::of_name(&path)) {
            outside((&path, depth + 1), inner, parts, memory, found);
        }
    }
    found.push((path.to_owned(), entries));
}

/// Returns whether a key is one that APIs use for pagination.
fn is_paging(name: &str) -> bool {
    ["meta", "links", "page", "pagin"].iter().any(|word| fields::plain(name).contains(word))
}

/// Returns a warning if the objects around the records at `part` show that an API answered with one of several pages.
fn missing(around: &[(String, Entries<'_>)], part: &str, found: usize) -> Option<String> {
    const COUNTS: &str =
        "count total totalcount totalresults totalsize totalrecords totalitems totalelements totalentries recordstotal";
    let number = |value: &Tree<'_>| value.text()?.parse::<usize>().ok();
    let is_count = |key: &str| COUNTS.split(' ').any(|count| count == key) || key.ends_with("odatacount");
    // Other objects count other things: `memory.total`.
    let counting = around.iter().filter(|(path, entries)| {
        part.starts_with(path) || is_paging(path) || entries.iter().any(|(key, _)| is_paging(key))
    });
    let counts = counting.flat_map(|(_, entries)| entries).filter(|(key, _)| is_count(&fields::plain(key)));
    if let Some(total) = counts.filter_map(|(_, value)| number(value)).max().filter(|total| *total > found) {
        return Some(format!(
            "the file has only {found} of {total} records; also import the other pages, or export all records at \
             once"
        ));
    }
    let is_next = |key: &str, value: &Tree<'_>| {
        let is_step = ["page", "link", "token", "cursor", "marker", "url", "uri"].iter().any(|word| key.contains(word));
        (["next", "continue", "hasmore", "hasnext"].contains(&key) || key.contains("next") && is_step)
            && value.text().map_or(!value.entries().is_empty(), |text| !["", "false", "0"].contains(&&*text))
            || ["lastpage", "totalpages", "pagecount"].contains(&key) && number(value) > Some(1)
    };
    let has_next =
        around.iter().flat_map(|(_, entries)| entries).any(|(key, value)| is_next(&fields::plain(key), value));
    has_next.then(|| {
        format!("the file is only one page of a list, with {found} of its records; import the other pages too")
    })
}

#[cfg(test)]
mod tests {
    use super::super::testing::{read, refusal, warnings_of};

    #[test]
    fn templates_beside_a_list_of_nodes_are_not_nodes() {
        let templates = "compute: &c {rack: r1}\ngpu: &g {rack: r2}\n";
        for nodes in ["nodes:\n- {<<: *c, name: n1}\n- {<<: *g, name: n2}\n", "servers:\n  n1: *c\n  n2: *g\n"] {
            assert_eq!(
                read(&format!("{templates}{nodes}")),
                ["node n1: location.rack=r1", "node n2: location.rack=r2"]
            );
        }
    }

    #[test]
    fn a_node_may_have_the_name_of_a_list() {
        let text = r#"{"web": {"rack": "r1"}, "servers": {"rack": "r2"}}"#;
        assert_eq!(read(text), ["node servers: location.rack=r2", "node web: location.rack=r1"]);
    }

    #[test]
    fn the_configuration_of_a_program_is_refused() {
        let text = "SERVER keepalive=ON\nGLOBAL opts=\"U:ops,P:hush\"\nCONSOLE name=\"n1\"\nCONSOLE name=\"n2\"\n\
            CONSOLE name=\"n3\"\n";
        let refusal = refusal(text);
        assert!(refusal.contains("CONSOLE") && !refusal.contains("hush"), "{refusal}");
    }

    #[test]
    fn unrelated_api_responses_are_rejected() {
        for text in [
            r#"{"apiVersion": "v1", "kind": "ConfigMap", "metadata": {"name": "web"}, "data": {"host": "n1"}}"#,
            concat!(
                r#"{"version": 4, "serial": 7, "outputs": {}, "resources": [{"type": "vm", "name": "web", "#,
                r#""instances": []}]}"#,
            ),
            r#"{"id": "n1", "class": "system", "children": [{"id": "core", "class": "bus", "children": []}]}"#,
            r#"{"status": "ok", "data": [{"name": "ann", "address": "Main street 3"}, {"name": "bob"}]}"#,
            r#"{"configuration": {"rows": 5}, "spec": {"x": "y"}, "metadata": {}}"#,
        ] {
            assert!(!refusal(text).contains("Main street"), "{text}");
        }
    }

    #[test]
    fn the_search_for_records_is_bounded() {
        let deep = format!("{}1{}", r#"{"":"#.repeat(5_000), "}".repeat(5_000));
        assert!(refusal(&deep).contains("no node records found"));
    }

    #[test]
    fn a_paginated_response_is_reported_as_incomplete() {
        for (rest, expected) in [
            (r#""count": 1, "total": 3"#, "1 of 3 records"),
            (r#""nextPageUri": "/x?start=1""#, "one page"),
            (r#""next": "https://x/?page=2""#, "one page"),
            (r#""metadata": {"continue": "abc"}"#, "one page"),
        ] {
            let warnings = warnings_of(&format!(r#"{{{rest}, "results": [{{"name": "n1", "ip": "10.0.0.1"}}]}}"#));
            assert!(warnings[0].contains(expected), "{warnings:?}");
        }
        assert!(warnings_of(r#"{"count": 1, "next": null, "results": [{"name": "n1", "ip": "10.0.0.1"}]}"#).is_empty());
    }
}
