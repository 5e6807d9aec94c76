//! `collective node find`: searches for nodes by IP address, serial number, MAC address or any other value.

use std::collections::BTreeSet;

use clap::Args;
use collective_api::{Attributes, EntityAttributes, ErrorCode, Nodes, Response, call};
use collective_nodes::noderange;
use collective_nodes::schema::{self, CONTROLLER};
use collective_nodes::search_key::SearchKey;
use collective_types::name::NodeName;
use serde::Serialize;

use crate::context::{Context, Failure, OWN_COPY, refuse};
use crate::options::Format;
use crate::render::Form;
use crate::timeouts::MANY_TIMEOUT;

/// The attributes that identify a node. The others are searched only if these do not match.
const IDENTIFYING: [&str; 6] = ["id.serial", "id.uuid", CONTROLLER, "net.*_address", "net.*hwaddr", "net.*hostname"];
/// The attributes that are shown with a match, so that the user can locate the node.
const RACK: &str = "location.rack";
const UNIT: &str = "location.u";
const NOTE: &str = "info.note";
/// The label that replaces the attribute if the node's name matched.
const NAME: &str = "name";

#[derive(Serialize)]
struct Found {
    schema: &'static str,
    /// Whether the values are equal to the text, and do not only contain it.
    exact: bool,
    stale: bool,
    found: Vec<Hit>,
}

#[derive(Serialize)]
struct Hit {
    node: String,
    attribute: String,
    value: String,
    rack: Option<String>,
    u: Option<String>,
    note: Option<String>,
}

#[derive(Debug, Args)]
pub(crate) struct FindArgs {
    /// Text to search for; without an exact match, partial matches are shown
    text: String,
    /// Without quorum, read this member's local copy, which may be out of date
    #[arg(long)]
    stale: bool,
}

/// Prints the nodes that have a text as their name or among their values.
pub(crate) fn run(cx: &mut Context<'_, '_>, args: FindArgs) -> Result<u8, Failure> {
    let text = args.text.as_str();
    let stale = args.stale;
    if text.trim().is_empty() {
        return Err(refuse(ErrorCode::Usage, "the search text is empty", "for example: collective node find 10.0.1.1"));
    }
    let key = SearchKey::of(text);
    let equal = |attribute: &str, value: &str| if attribute == NAME { key.is_name(value) } else { key.is(value) };
    let names = IDENTIFYING.iter().chain(&[RACK, UNIT, NOTE]).map(|name| (*name).to_owned()).collect();
    let mut all = cx.call(call::FindNodes { text: text.to_owned(), names, partial: false, stale }, MANY_TIMEOUT)?;
    let mut found = hits(&all, |attribute, value| ![RACK, UNIT, NOTE].contains(&attribute) && equal(attribute, value));
    if found.is_empty() {
        all =
            cx.call(call::FindNodes { text: text.to_owned(), names: Vec::new(), partial: true, stale }, MANY_TIMEOUT)?;
        found = hits(&all, equal);
    }
    let exact = !found.is_empty();
    if !exact {
        found = hits(&all, |_, value| key.is_in(value));
    }
    if all.stale {
        cx.note_stale(all.stale_for_ms, OWN_COPY)?;
    }
    if found.is_empty() {
        let hint = if text.contains(['=', '*', '[']) {
            "this searches for plain text; to select by attribute or pattern: collective node list NODERANGE"
        } else {
            "list the names: collective node list; if it is a serial number or a MAC address, collect those from the \
             BMCs first: collective inventory NODERANGE --store"
        };
        return Err(refuse(ErrorCode::NotFound, format!("no node has {text} in its name or attributes"), hint));
    }
    if !exact {
        cx.note(format!("no exact match for {text}; showing partial matches"))?;
    }
    print(cx, &Found { schema: "collective.found/1", exact, stale: all.stale, found })?;
    Ok(0)
}

/// Returns the names and values that `fits` accepts. It gets the attribute and the value.
fn hits(all: &Attributes, fits: impl Fn(&str, &str) -> bool) -> Vec<Hit> {
    let mut hits = Vec::new();
    for EntityAttributes { node, attributes } in &all.nodes {
        let values = attributes.iter().filter_map(|(name, one)| Some((name.as_str(), one.value.as_deref()?)));
        let values = values.filter(|(name, value)| !schema::is_sealed(name) && !value.is_empty());
        let own = |wanted: &str| values.clone().find(|(name, _)| *name == wanted).map(|(_, value)| value.to_owned());
        for (attribute, value) in [(NAME, node.as_str())].into_iter().chain(values.clone()) {
            if fits(attribute, value) {
                let (attribute, value) = (attribute.to_owned(), value.to_owned());
                hits.push(Hit { node: node.clone(), attribute, value, rack: own(RACK), u: own(UNIT), note: own(NOTE) });
            }
        }
    }
    hits
}

fn print(cx: &mut Context<'_, '_>, found: &Found) -> Result<(), Failure> {
    match cx.format {
        Format::Json | Format::Jsonl => cx.print_document(found, ""),
        Format::Names | Format::Fold => {
            let nodes: BTreeSet<_> = found.found.iter().filter_map(|hit| NodeName::new(&hit.node).ok()).collect();
            let folded = noderange::fold(nodes.iter().map(NodeName::as_str));
            cx.print(
                &Response::Nodes(Nodes { nodes: nodes.into_iter().collect(), folded, ..Nodes::default() }),
                Form::Plain,
            )
        }
        Format::Table | Format::Wide => {
            let row = |hit: &Hit| {
                let place = [&hit.rack, &hit.u, &hit.note].map(|value| value.as_deref().unwrap_or("-"));
                [&*hit.node, &*hit.attribute, &*hit.value].into_iter().chain(place).map(str::to_owned).collect()
            };
            cx.print_table(&["NODE", "FOUND IN", "VALUE", "RACK", "U", "NOTE"], found.found.iter().map(row).collect())
        }
    }
}
