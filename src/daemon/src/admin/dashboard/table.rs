//! The dashboard's table of nodes. It is filtered, sorted and divided into pages here, so that the page stays small.

use std::sync::Arc;

use collective_api::{Condition, Overview, Rack, RackedNode, severity_of_state};
use maud::{Html, html};
use tokio::time::Instant;

use super::columns::{self, AttributeCells, Column, POWER};
use super::filter::{FILTER_CHARS_MAX, Filter};
use super::node_status::{NodeStatus, Tally};
use super::order::Order;
use super::racks::LABEL_MAX;
use super::reasons::{self, Reasons};
use super::text::{self, node_count, number, query_value};
use super::viewer::Viewer;
use super::{Nodes, Selection, controls, deployments};

const ROWS_PER_PAGE: usize = 50;
/// How many characters of a node's groups, addresses or reason are shown.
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
    explanation: Html,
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
pub(super) fn form(selection: &Selection, is_signed_in: bool) -> Html {
    let placeholder = if is_signed_in {
        "Filter: noderange, location, address or text"
    } else {
        "Filter: noderange, location or text"
    };
    html! {
        form #filter method="get" action="./" {
            input name="filter" type="search" value=(text::cut(&selection.filter, FILTER_CHARS_MAX))
                aria-label="Filter the nodes"
                maxlength=(FILTER_CHARS_MAX) placeholder=(placeholder)
                autocapitalize="none"
                autocomplete="off" spellcheck="false";
        }
    }
}

/// Returns the page of the table that a viewer has selected; none if the attributes of all nodes miss the deadline.
pub(super) async fn draw(
    viewer: &Viewer,
    nodes: &Arc<Nodes>,
    selection: &Selection,
    deadline: Instant,
) -> Option<Html> {
    let is_signed_in = viewer.is_signed_in();
    let filter = match Filter::resolve(viewer, &nodes.overview, &selection.filter).await {
        Ok(filter) => filter,
        Err(reason) => return Some(html! { p .empty { (reason) } }),
    };
    let sorts_by_attribute = Order::parse(&selection.sort, is_signed_in).column.is_attribute();
    // On the open page, neither the order nor the filter may reveal an attribute.
    let all_cells = if is_signed_in && (sorts_by_attribute || filter.has_text()) {
        columns::of_all_nodes(viewer, nodes.tally.total(), deadline.duration_since(Instant::now())).await?
    } else {
        Arc::default()
    };

    // The work on all nodes must not block the API server.
    let (all_nodes, selection) = (Arc::clone(nodes), selection.clone());
    let select = move || Table::select(&all_nodes.overview, selection, &filter, &all_cells, is_signed_in);
    let table = tokio::task::spawn_blocking(select).await.ok()?;

    let cells = if is_signed_in { columns::of_nodes(viewer, table.nodes()).await } else { None };
    let reasons = reasons::read(viewer, table.nodes(), &nodes.overview.deployments).await;
    // Empty cells would say that the attributes are not set.
    let lacks_cells = is_signed_in && cells.is_none() && table.nodes().next().is_some();
    Some(html! {
        (table.render(&cells.unwrap_or_default(), &reasons))
        @if lacks_cells { p .note { "The groups and addresses of these nodes could not be read." } }
    })
}

impl Table {
    pub(super) fn select(
        overview: &Overview,
        selection: Selection,
        filter: &Filter,
        all_cells: &AttributeCells,
        is_signed_in: bool,
    ) -> Self {
        let mut rows = filter.apply(overview, all_cells);
        let mut tally = Tally::of(rows.iter().map(|row| row.node));
        let explanation = filter.explain(overview, &rows, is_signed_in);
        if let Some(status) = NodeStatus::of_class(&selection.status) {
            rows.retain(|row| NodeStatus::of(row.node) == status);
            // Its chip is the only sign of this filter, so it stays even without any node.
            tally.0.entry(status).or_default();
        }
        let order = Order::parse(&selection.sort, is_signed_in);
        let rows = order.sort(rows, all_cells);

        let pages = rows.len().div_ceil(ROWS_PER_PAGE).max(1);
        let page = selection.page.parse().unwrap_or(1_usize).clamp(1, pages);
        let shown = rows.iter().skip((page - 1) * ROWS_PER_PAGE).take(ROWS_PER_PAGE);
        let shown = shown.map(|row| (without_nodes(row.rack), row.node.clone())).collect();
        let names = selection.names.is_some().then(|| controls::names(rows.iter().map(|row| row.node)));
        Self { selection, is_signed_in, order, explanation, tally, total: rows.len(), names, page, shown }
    }

    fn nodes(&self) -> impl Iterator<Item = &RackedNode> {
        self.shown.iter().map(|(_, node)| node)
    }

    pub(super) fn render(&self, cells: &AttributeCells, reasons: &Reasons) -> Html {
        let mut columns = Vec::new();
        for column in Column::permitted(self.is_signed_in) {
            let contents: Vec<_> =
                self.shown.iter().map(|(rack, node)| content(column, Row { rack, node }, cells, reasons)).collect();
            // The sorted column stays, because its heading is the only sign of the order.
            if column == self.order.column || contents.iter().any(|content| !content.clone().into_string().is_empty()) {
                columns.push((column, contents));
            }
        }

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
                        @for (column, _) in &columns { (self.heading(*column)) }
                    }
                    @for (index, node) in self.nodes().enumerate() {
                        tr {
                            @if self.is_signed_in { td .select { (controls::checkbox(node.name.as_str())) } }
                            @for (column, contents) in &columns { (cell(*column, self.is_extra(*column), &contents[index])) }
                        }
                    }
                }
                (self.pager())
            }
        }
    }

    fn link(&self, status: &str, order: Order, page: usize) -> String {
        let (filter, status) = (query_value(&self.selection.filter), query_value(&text::cut(status, LABEL_MAX)));
        format!("?filter={filter}&status={status}&sort={order}&page={page}")
    }

    fn chips(&self) -> Html {
        let current = &self.selection.status;
        html! {
            nav .chips aria-label="Status" {
                a .current[NodeStatus::of_class(current).is_none()] href=(self.link("", self.order, 1)) {
                    "All " b { (number(self.tally.total())) }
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

    /// Returns whether a phone leaves a column out. It never hides the one that explains the order.
    fn is_extra(&self, column: Column) -> bool {
        column.is_extra() && column != self.order.column
    }

    /// Returns the heading of a column. It links to the order by that column, or to the reverse of the present one.
    fn heading(&self, column: Column) -> Html {
        let is_sorted = self.order.column == column;
        let next = Order { column, is_descending: is_sorted && !self.order.is_descending };
        let direction = if self.order.is_descending { "descending" } else { "ascending" };
        html! {
            th .extra[self.is_extra(column)] aria-sort=[is_sorted.then_some(direction)] {
                a id={ "sort-" (column.key()) } href=(self.link(&self.selection.status, next, 1)) { (column.title()) }
            }
        }
    }

    fn pager(&self) -> Html {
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

fn cell(column: Column, is_extra: bool, content: &Html) -> Html {
    let is_name = matches!(column, Column::Manager | Column::Site);
    html! {
        @if column == Column::Node {
            th .name { (content) }
        } @else {
            td .extra[is_extra].name[is_name].value[column.is_attribute()] { (content) }
        }
    }
}

/// Returns what a column shows for a node, which may be nothing.
fn content(column: Column, Row { rack, node }: Row<'_>, cells: &AttributeCells, reasons: &Reasons) -> Html {
    let is_unknown = node.condition == Condition::Unknown;
    match column {
        Column::Node => html! { a href={ "?node=" (node.name) } title=(node.name) { (node.name) } },
        Column::Status => status(node, reasons.get(&node.name).map_or("", String::as_str)),
        Column::Power => html! {
            @for (_, state) in node.states.iter().filter(|(monitor, _)| monitor == POWER) { (last_state(state, node)) }
        },
        Column::Monitors => html! {
            @for (monitor, state) in node.states.iter().filter(|(monitor, _)| monitor != POWER) {
                span .whole { (monitor) ": " (last_state(state, node)) } " "
            }
            @if node.condition == Condition::Unmonitored && node.manager.is_some() && !node.states.is_empty() {
                small .whole { "health not polled" }
            }
        },
        Column::Deployment => html! {
            @match node.deployment {
                Some(phase) if is_unknown => small { (phase.word()) " (stale)" },
                Some(phase) => span .state.(deployments::class(phase)) { (phase.word()) },
                None => {}
            }
        },
        Column::Manager => html! {
            @match &node.manager {
                Some(manager) => (manager),
                None => small { @if is_unknown { "unknown" } @else { "none" } },
            }
        },
        Column::Site => html! { @if let Some(site) = &node.site { (site) } },
        Column::Location => html! {
            @for part in [&rack.room, &rack.row] {
                @if !part.is_empty() { small .place { (text::cut(part, LABEL_MAX)) } " " }
            }
            (text::cut(&rack.name, LABEL_MAX)) @if let Some(unit) = node.unit { " U" (unit) }
        },
        Column::Groups | Column::Address | Column::Bmc => {
            let value = text::cut(cells.get(node.name.as_str()).map_or("", |cells| cells.of(column)), VALUE_CHARS_MAX);
            html! { @if !value.is_empty() { span title=(value) { (value) } } }
        }
    }
}

fn status(node: &RackedNode, reason: &str) -> Html {
    let status = NodeStatus::of(node);
    html! {
        span .state.(status.class()) { (status.label()) }
        @if node.is_reserved { " " small { "reserved" } }
        @if !reason.is_empty() { " " span .reason { (text::cut(reason, VALUE_CHARS_MAX)) } }
    }
}

/// Formats a state. It is stale if no manager is known to poll the node.
fn last_state(state: &str, node: &RackedNode) -> Html {
    let state = text::cut(state, LABEL_MAX);
    html! {
        @if node.manager.is_some() {
            span .state.(severity_of_state(&state).unwrap_or_default()) { (state) }
        } @else {
            small { (state) " (stale)" }
        }
    }
}
