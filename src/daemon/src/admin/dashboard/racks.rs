//! Draws the racks. A small installation gets an elevation of each rack, and a large one a tile for each.

use std::collections::BTreeMap;

use collective_api::{Overview, Rack, RackedNode};
use maud::{Html, html};

use super::node_status::{NodeStatus, Tally};
use super::text::{self, node_count, number, query_value};
use super::{controls, location};

/// Up to this many nodes and racks, each node is drawn.
const DRAWN_NODES_MAX: usize = 1_500;
const DRAWN_RACKS_MAX: usize = 48;
/// How many tiles are drawn. Of more racks, those with the most urgent conditions are chosen.
const TILES_MAX: usize = 400;
/// Up to this many tiles are drawn large.
const LARGE_TILES_MAX: usize = 80;
/// The longest ending after the number of a name that always fits into its cell.
const ENDING_SHOWN_MAX: usize = 2;
/// The highest position and the largest height that are drawn, in rack units.
const UNIT_MAX: u8 = 60;
const HEIGHT_MAX: u8 = 10;
/// From this number of units on, they are drawn thinner.
const TALL: u8 = 28;
/// How many characters of the name of a room, row or rack are shown.
pub(super) const LABEL_MAX: usize = 40;

fn legend(tally: &Tally) -> Html {
    html! {
        @for (status, nodes) in &tally.0 {
            li { i .node.(status.class()) {} (status.label()) " " b { (number(*nodes)) } }
        }
    }
}

/// Returns the content of the panel.
pub(super) fn all(overview: &Overview) -> Html {
    let nodes = overview.racks.iter().map(|rack| rack.nodes.len()).sum();
    let draws_nodes = nodes <= DRAWN_NODES_MAX && overview.racks.len() <= DRAWN_RACKS_MAX;
    let mut racks: Vec<_> = overview.racks.iter().map(|rack| (rack, Tally::of(&rack.nodes))).collect();
    let omitted = keep_most_urgent(&mut racks, TILES_MAX, |(_, tally)| tally.overall());
    let reserved = overview.nodes().filter(|node| node.is_reserved).count();
    html! {
        h2 { "Racks" small { (node_count(nodes)) } }
        @if nodes == 0 {
            p .empty { "No nodes are defined yet. To import them: " code { "collective node import FILE" } }
        }
        ul .legend {
            (legend(&Tally::of(overview.nodes())))
            @if reserved > 0 { li { i .node.reserved {} "Reserved " b { (number(reserved)) } } }
        }
        @for row in racks.chunk_by(|(one, _), (next, _)| (&one.room, &one.row) == (&next.room, &next.row)) {
            @let place = place(row[0].0);
            @let top = top_unit(row.iter().flat_map(|(rack, _)| &rack.nodes));
            @if !place.is_empty() { h3 { (place) } }
            div .row.dense[racks.len() > LARGE_TILES_MAX] {
                @for (rack, tally) in row {
                    @if draws_nodes || overview.racks.len() == 1 {
                        (elevation(rack, tally, top))
                    } @else {
                        (tile(rack, tally))
                    }
                }
            }
        }
        @if omitted > 0 { p .note { (number(omitted)) " more racks are not shown. Racks with problems are shown \
            first." } }
        @if nodes > 0 && overview.racks.iter().all(|rack| rack.name.is_empty()) {
            p .note { "To draw racks, set " code { "location.rack" } " and " code { "location.u" } "." }
        }
    }
}

/// Returns the details panel for the rack with this room, row and name.
pub(super) fn details(overview: &Overview, wanted: [&String; 3], is_signed_in: bool) -> Html {
    let Some(rack) = overview.racks.iter().find(|rack| [&rack.room, &rack.row, &rack.name] == wanted) else {
        return html! { h2 { "Not found" } p { "There is no such rack." } };
    };
    let tally = Tally::of(&rack.nodes);
    html! {
        h2 { @if !rack.name.is_empty() { "Rack " } (label(rack)) }
        p .note { (place(rack)) }
        @if is_signed_in {
            div .buttons {
                button #select-rack type="button" data-nodes=(controls::names(&rack.nodes)) {
                    "Select " (node_count(rack.nodes.len()))
                }
            }
        }
        ul .legend { (legend(&tally)) }
        @if !rack.name.is_empty() { p .note { a .link href=(location::table_link(rack)) { "List these nodes" } } }
        (elevation(rack, &tally, top_unit(&rack.nodes)))
    }
}

/// Keeps at most `limit` items, in their order, and drops the least urgent ones. Returns how many it dropped.
fn keep_most_urgent<T>(items: &mut Vec<T>, limit: usize, status: impl Fn(&T) -> NodeStatus) -> usize {
    let excess = items.len().saturating_sub(limit);
    if excess > 0 {
        let mut ranks: Vec<_> = items.iter().map(&status).zip(0..).collect();
        let first_dropped = *ranks.select_nth_unstable(limit).1;
        let mut index = 0_usize;
        items.retain(|item| {
            index += 1;
            (status(item), index - 1) < first_dropped
        });
    }
    excess
}

fn place(rack: &Rack) -> String {
    let room = text::cut(&rack.room, LABEL_MAX);
    let row = text::cut(&rack.row, LABEL_MAX);
    match (&*room, &*row) {
        (_, "") => room.into_owned(),
        ("", _) => format!("Row {row}"),
        _ => format!("{room} · Row {row}"),
    }
}

fn label(rack: &Rack) -> String {
    if rack.name.is_empty() { "No rack".to_owned() } else { text::cut(&rack.name, LABEL_MAX).into_owned() }
}

/// Returns the link to the details of a rack. Names that are too long for a URL are cut, and the rack is not found.
fn link(rack: &Rack) -> String {
    let [room, row, name] = [&rack.room, &rack.row, &rack.name].map(|part| query_value(&text::cut(part, 200)));
    format!("?rack={name}&room={room}&row={row}")
}

fn tile(rack: &Rack, tally: &Tally) -> Html {
    let status = tally.overall();
    let (class, word) = (status.class(), status.label());
    let nodes = tally.count(status);
    let parts: Vec<_> = tally.0.iter().rev().map(|(status, nodes)| (status.class(), *nodes)).collect();
    html! {
        a .summary.(class) href=(link(rack))
            title={ (label(rack)) ": " (word) ", " (nodes) " of " (node_count(rack.nodes.len())) } {
            b { (label(rack)) } span { (number(nodes)) } (text::bar(&parts))
        }
    }
}

fn position(node: &RackedNode) -> Option<u8> {
    node.unit.filter(|unit| *unit <= UNIT_MAX)
}

/// Returns the highest unit that one of the nodes occupies.
fn top_unit<'a>(nodes: impl IntoIterator<Item = &'a RackedNode>) -> u8 {
    nodes.into_iter().filter_map(|node| Some(position(node)? + node.height.min(HEIGHT_MAX) - 1)).max().unwrap_or(0)
}

/// Draws a rack from unit `top` down to 1. Nodes at the same unit, such as blades, share a slot.
fn elevation(rack: &Rack, tally: &Tally, top: u8) -> Html {
    let mut nodes: Vec<_> = rack.nodes.iter().collect();
    let omitted = keep_most_urgent(&mut nodes, DRAWN_NODES_MAX, |node| NodeStatus::of(node));
    let mut slots: BTreeMap<u8, Vec<&RackedNode>> = BTreeMap::new();
    let mut unplaced = Vec::new();
    for node in nodes {
        match position(node) {
            Some(unit) if !rack.name.is_empty() => slots.entry(unit).or_default().push(node),
            _ => unplaced.push(node),
        }
    }
    let mut endings: BTreeMap<&str, usize> = BTreeMap::new();
    for node in slots.values().flatten().chain(&unplaced) {
        *endings.entry(split_after_number(node.name.as_str()).1).or_default() += 1;
    }

    let mut rows = Vec::new();
    let mut unit = 1;
    while unit <= top && !slots.is_empty() {
        let nodes = slots.get(&unit).map_or(&[][..], Vec::as_slice);
        // Reduce the height of a node that would overlap the one above it.
        let space = slots.range(unit + 1..).next().map_or(HEIGHT_MAX, |(next, _)| HEIGHT_MAX.min(next - unit));
        let height = nodes.iter().map(|node| node.height).max().unwrap_or(1).min(space);
        rows.push((height, nodes));
        unit += height;
    }
    html! {
        div .rack.tall[top >= TALL].loose[slots.is_empty()] {
            a .name.(tally.overall().class()) href=(link(rack)) title=(label(rack)) { (label(rack)) }
            ol {
                @for (height, nodes) in rows.iter().rev() {
                    li class={ "u" (height) } { @for node in *nodes { (cell(node, &endings)) } }
                }
            }
            @if !unplaced.is_empty() { div .unplaced { @for node in unplaced { (cell(node, &endings)) } } }
            @if omitted > 0 { p .note { (number(omitted)) " more nodes are not shown. Nodes with problems are shown \
                first." } }
        }
    }
}

/// Splits a name after its last digit. A name without a digit has no ending.
fn split_after_number(name: &str) -> (&str, &str) {
    name.split_at(name.rfind(|letter: char| letter.is_ascii_digit()).map_or(name.len(), |at| at + 1))
}

/// Draws a node. `endings` counts what follows the last number in the names of its rack.
fn cell(node: &RackedNode, endings: &BTreeMap<&str, usize>) -> Html {
    // A cell shows only the end of a name, so a long ending that several nodes share would hide their numbers.
    let (start, ending) = split_after_number(node.name.as_str());
    let is_shared = ending.len() > ENDING_SHOWN_MAX && endings.get(ending).is_some_and(|nodes| *nodes > 1);
    let shown = if is_shared { start } else { node.name.as_str() };

    let status = NodeStatus::of(node);
    let (class, word) = (status.class(), status.label());
    html! {
        a .node.(class).reserved[node.is_reserved] href={ "?node=" (node.name) }
            title={ (node.name) @if let Some(unit) = node.unit { ", U" (unit) } ": " (word)
                @if node.is_reserved { ", reserved" } }
        { span { bdi { (shown) } } }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::admin::dashboard::tests::node;

    #[test]
    fn a_cell_omits_only_a_long_ending_that_other_nodes_share() {
        let endings = BTreeMap::from([("-gpu", 2), ("-login", 1), ("a", 2)]);
        for (name, shown) in [("blade01-gpu", "blade01"), ("blade02-login", "blade02-login"), ("n1a", "n1a")] {
            let cell = cell(&node(name, None, 1, collective_api::Condition::Critical), &endings).into_string();
            assert!(cell.contains(&format!("<bdi>{shown}</bdi>")) && cell.contains(name), "{cell}");
        }
    }
}
