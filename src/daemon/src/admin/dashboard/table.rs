//! The dashboard's table of nodes. It is filtered, sorted and divided into pages here, so that the page stays small.

use std::sync::Arc;

use collective_api::{Condition, Overview, Rack, RackedNode, severity_of_state};
use maud::{Markup, html};

use super::columns::{self, AttributeCells, Cells, Column, POWER};
use super::filter::{FILTER_CHARS_MAX, Filter};
use super::node_status::{NodeStatus, Tally};
use super::order::Order;
use super::racks::LABEL_MAX;
use super::text::{self, node_count, number, query_value};
use super::viewer::Viewer;
use super::{Nodes, Selection, controls, deployments};

const ROWS_PER_PAGE: usize = 50;
/// How many characters of a node's groups or addresses are shown.
const VALUE_CHARS_MAX: usize = 200;

/// A node, and where it stands.
#[derive(Clone, Copy)]
pub(super) struct Row<'a> {
    pub(super) rack: &'a Rack,
    pub(super) node: &'a RackedNode,
}

/// One page of the table.
pub(super) struct Table {
    selection: Selection,
    is_signed_in: bool,
    order: Order,
    /// How the filter was understood.
    explanation: Markup,
    /// The nodes that match the filter, whatever their status is.
    tally: Tally,
    /// The number of nodes on all pages.
    total: usize,
    /// Their names, if the page asks for them.
    names: Option<String>,
    /// The number of this page, from 1.
    page: usize,
    /// Its nodes, each with a copy of its rack that has no nodes.
    shown: Vec<(Rack, RackedNode)>,
}

/// Returns the field for the filter. The script does not replace it, so that a refresh does not disturb typing.
pub(super) fn form(selection: &Selection) -> Markup {
    html! {
        form #filter method="get" action="./#nodes" {
            input name="filter" type="search" value=(text::cut(&selection.filter, FILTER_CHARS_MAX))
                aria-label="Filter the nodes"
                maxlength=(FILTER_CHARS_MAX) placeholder="Filter: noderange, group, rack or text"
                autocapitalize="none"
                autocomplete="off" spellcheck="false";
        }
    }
}

/// Returns the attributes that the selected order needs; none if they are not ready in time.
pub(super) async fn read_sort_keys(viewer: &Viewer, selection: &Selection) -> Option<Arc<AttributeCells>> {
    let sorts_by_attribute = Order::parse(&selection.sort, viewer.is_signed_in()).column.is_attribute();
    if sorts_by_attribute { columns::of_all_nodes(viewer).await } else { Some(Arc::default()) }
}

/// Returns the page of the table that a viewer has selected.
pub(super) async fn draw(
    viewer: &Viewer,
    nodes: &Arc<Nodes>,
    selection: &Selection,
    sort_keys: Option<Arc<AttributeCells>>,
) -> Option<Markup> {
    let is_signed_in = viewer.is_signed_in();
    let filter = match Filter::resolve(viewer, &nodes.overview, &selection.filter).await {
        Ok(filter) => filter,
        Err(reason) => return Some(html! { p .empty { (reason) } }),
    };
    let sort_keys = sort_keys?;

    // The work on all nodes must not block the API server.
    let (nodes, selection) = (Arc::clone(nodes), selection.clone());
    let select = move || Table::select(&nodes.overview, selection, &filter, &sort_keys, is_signed_in);
    let table = tokio::task::spawn_blocking(select).await.ok()?;

    let cells =
        if is_signed_in { columns::of_nodes(viewer, table.shown.iter().map(|(_, node)| node)).await } else { None };
    Some(table.render(&cells.unwrap_or_default()))
}

impl Table {
    pub(super) fn select(
        overview: &Overview,
        selection: Selection,
        filter: &Filter,
        sort_keys: &AttributeCells,
        is_signed_in: bool,
    ) -> Self {
        let all = overview.racks.iter().flat_map(|rack| rack.nodes.iter().map(move |node| Row { rack, node }));
        let mut rows: Vec<_> = all.filter(|row| filter.matches(*row)).collect();
        let tally = Tally::of(rows.iter().map(|row| row.node));
        let explanation = filter.explain(rows.is_empty());
        rows.retain(|row| selection.status.is_empty() || NodeStatus::of(row.node).class() == selection.status);
        let order = Order::parse(&selection.sort, is_signed_in);
        let rows = order.sort(rows, sort_keys);

        let pages = rows.len().div_ceil(ROWS_PER_PAGE).max(1);
        let page = selection.page.parse().unwrap_or(1_usize).clamp(1, pages);
        let shown = rows.iter().skip((page - 1) * ROWS_PER_PAGE).take(ROWS_PER_PAGE);
        let shown = shown.map(|row| (without_nodes(row.rack), row.node.clone())).collect();
        let names = selection.names.is_some().then(|| controls::names(rows.iter().map(|row| row.node)));
        Self { selection, is_signed_in, order, explanation, tally, total: rows.len(), names, page, shown }
    }

    pub(super) fn render(&self, cells: &AttributeCells) -> Markup {
        html! {
            (self.explanation)
            (self.chips())
            @if self.shown.is_empty() {
                p .empty { "No node matches." }
            } @else {
                table {
                    tr {
                        @if self.is_signed_in {
                            th .select { input #select-page type="checkbox" aria-label="Select this page"; }
                        }
                        @for column in Column::shown(self.is_signed_in) { (self.heading(column)) }
                    }
                    @for (rack, node) in &self.shown {
                        (row(rack, node, cells.get(node.name.as_str()), self.is_signed_in))
                    }
                }
                (self.pager())
            }
        }
    }

    fn link(&self, status: &str, order: Order, page: usize) -> String {
        let (filter, status) = (query_value(&self.selection.filter), query_value(&text::cut(status, LABEL_MAX)));
        format!("?filter={filter}&status={status}&sort={order}&page={page}#nodes")
    }

    fn chips(&self) -> Markup {
        let current = &self.selection.status;
        html! {
            nav .chips aria-label="Status" {
                a .current[current.is_empty()] href=(self.link("", self.order, 1)) {
                    "All " b { (number(self.tally.0.values().sum())) }
                }
                @for (status, nodes) in &self.tally.0 {
                    a .current[current == status.class()] href=(self.link(status.class(), self.order, 1)) {
                        i .node.(status.class()) {} (status.label()) " " b { (number(*nodes)) }
                    }
                }
                @if self.is_signed_in && self.total > 0 {
                    button #select-matching type="button" data-count=(self.total) data-nodes=[&self.names] {
                        "Select " (node_count(self.total))
                    }
                }
            }
        }
    }

    /// Returns the heading of a column. It links to the order by that column, or to the reverse of the present one.
    fn heading(&self, column: Column) -> Markup {
        let is_sorted = self.order.column == column;
        let next = Order { column, is_descending: is_sorted && !self.order.is_descending };
        let direction = if self.order.is_descending { "descending" } else { "ascending" };
        html! {
            th .extra[column.is_extra()] aria-sort=[is_sorted.then_some(direction)] {
                a id={ "sort-" (column.key()) } href=(self.link(&self.selection.status, next, 1)) { (column.title()) }
            }
        }
    }

    fn pager(&self) -> Markup {
        let skipped = (self.page - 1) * ROWS_PER_PAGE;
        let last = skipped + self.shown.len();
        let status = &self.selection.status;
        html! {
            nav .pager aria-label="Pages" {
                span { (number(skipped + 1)) "–" (number(last)) " of " (node_count(self.total)) }
                @if self.page > 1 { a href=(self.link(status, self.order, self.page - 1)) { "Previous" } }
                @if last < self.total { a href=(self.link(status, self.order, self.page + 1)) { "Next" } }
            }
        }
    }
}

fn without_nodes(rack: &Rack) -> Rack {
    Rack { room: rack.room.clone(), row: rack.row.clone(), name: rack.name.clone(), nodes: Vec::new() }
}

/// Returns the cells of a node, in the order of [`Column::shown`].
fn row(rack: &Rack, node: &RackedNode, cells: Option<&Cells>, is_signed_in: bool) -> Markup {
    let status = NodeStatus::of(node);
    let is_unknown = node.condition == Condition::Unknown;
    html! {
        tr {
            @if is_signed_in { td .select { (controls::checkbox(node.name.as_str())) } }
            th .name { a href={ "?node=" (node.name) } title=(node.name) { (node.name) } }
            td .state.(status.class()) { (status.label()) @if node.is_reserved { " " small { "reserved" } } }
            td {
                @for (_, state) in node.states.iter().filter(|(monitor, _)| monitor == POWER) {
                    (last_state(state, node))
                }
            }
            td .extra {
                @for (monitor, state) in node.states.iter().filter(|(monitor, _)| monitor != POWER) {
                    span .whole { (monitor) ": " (last_state(state, node)) } " "
                }
                @if node.condition == Condition::Unmonitored && node.manager.is_some() && !node.states.is_empty() {
                    small .whole { "health not polled" }
                }
            }
            td .extra {
                @match node.deployment {
                    Some(phase) if is_unknown => small { (phase.word()) " (stale)" },
                    Some(phase) => span .state.(deployments::class(phase)) { (phase.word()) },
                    None => {}
                }
            }
            td .extra.name {
                @match &node.manager {
                    Some(manager) => (manager),
                    None => small { @if is_unknown { "unknown" } @else { "none" } },
                }
            }
            td .extra.name { @if let Some(site) = &node.site { (site) } }
            td {
                @for part in [&rack.room, &rack.row] {
                    @if !part.is_empty() { small .extra { (text::cut(part, LABEL_MAX)) } " " }
                }
                (text::cut(&rack.name, LABEL_MAX)) @if let Some(unit) = node.unit { " U" (unit) }
            }
            @if is_signed_in {
                @for column in Column::ATTRIBUTES {
                    @let value = text::cut(cells.map_or("", |cells| cells.of(column)), VALUE_CHARS_MAX);
                    td .extra.value title=[value.contains(',').then_some(&value)] { (value) }
                }
            }
        }
    }
}

/// Formats a state. It is stale if no manager is known to poll the node.
fn last_state(state: &str, node: &RackedNode) -> Markup {
    let state = text::cut(state, LABEL_MAX);
    html! {
        @if node.manager.is_some() {
            span .state.(severity_of_state(&state).unwrap_or_default()) { (state) }
        } @else {
            small { (state) " (stale)" }
        }
    }
}
