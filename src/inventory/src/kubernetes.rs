//! Imports Kubernetes objects as `kubectl get` prints them: nodes, and the bare-metal hosts of Metal3.

use super::builder::{InventoryBuilder, Severity};
use super::records::{Record, Records};
use super::tree::{Tree, Value};
use super::{InventoryError, refuse};

/// The values of a bare-metal host that are imported.
const USED: [&str; 2] = ["spec.bmc.address", "spec.bootMACAddress"];

/// Returns the names, labels, addresses and BMCs of objects; none if the document has no objects, or
/// the user says how to read it.
///
/// # Errors
/// [`InventoryError`] if no object describes a node.
pub(super) fn records<'a>(
    tree: &Tree<'a>,
    builder: &mut InventoryBuilder,
) -> Result<Option<Vec<Record<'a>>>, InventoryError> {
    let kind = |tree: &Tree<'_>| tree.get("apiVersion").and(tree.get("kind")?.text()).map(|kind| kind.into_owned());
    let documents = if tree.is_list() { tree.items() } else { vec![tree.clone()] };
    if documents.first().and_then(kind).is_none() || builder.reading.part.is_some() || builder.reading.names_nodes() {
        return Ok(None);
    }
    builder.taken_for("Kubernetes objects", true);
    let (mut records, mut other) = (Vec::new(), String::new());
    for item in documents.into_iter().flat_map(|tree| tree.get("items").map_or(vec![tree], |items| items.items())) {
        if let Some(kind) = kind(&item).filter(|kind| !matches!(&**kind, "Node" | "BareMetalHost")) {
            other = format!("Kubernetes objects of kind {kind} are not recognized as nodes");
            builder.report(Severity::Note, "", format!("skipped: {other}"));
            continue;
        }
        // The other labels are written by programs.
        let mut entries = item.at("metadata.labels").map(|labels| labels.entries()).unwrap_or_default();
        entries.retain(|(name, _)| !name.contains('/'));
        let reading = builder.reading.clone();
        for (name, part) in item.entries() {
            entries.extend(Records::new(&reading, &builder.memory).take_mapped(&name, &part).0);
            note_unused(&name, &part, builder);
        }
        entries.extend(
            USED.into_iter()
                .filter(|path| !reading.is_wanted(path))
                .filter_map(|path| Some((path.into(), item.at(path)?))),
        );
        let is_internal =
            |entry: &Tree<'_>| entry.get("type").and_then(|kind| kind.text()).is_some_and(|kind| kind == "InternalIP");
        let internal =
            item.at("status.addresses").and_then(|list| list.items().into_iter().find(is_internal)?.get("address"));
        entries.extend(internal.map(|address| ("InternalIP".into(), address)));
        records.push((item.at("metadata.name").and_then(|name| name.text()), item.with(Value::Map(entries.into()))));
    }
    if records.is_empty() {
        return Err(refuse(
            "",
            format!(
                "{other}: import objects of kind Node or BareMetalHost, use --column 'metadata.name=node', or \
                 select a list with --part"
            )
            .trim_start_matches(": "),
        ));
    }
    Ok(Some(records))
}

/// Lists the keys at or below a path that are not imported.
fn note_unused(path: &str, tree: &Tree<'_>, builder: &mut InventoryBuilder) {
    let is_label = path.strip_prefix("metadata.labels.").is_some_and(|label| !label.contains('/'));
    if is_label || USED.contains(&path) || path == "metadata.name" || builder.reading.is_wanted(path) {
        return;
    }
    if ["metadata", "metadata.labels", "spec", "spec.bmc", "status"].contains(&path) {
        tree.entries().iter().for_each(|(key, inner)| note_unused(&format!("{path}.{key}"), inner, builder));
    } else {
        builder.skip(path);
    }
}
