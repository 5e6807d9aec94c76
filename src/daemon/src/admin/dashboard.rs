//! The web dashboard (`GET /`): one page with two views, the overview for a wall screen and the nodes for work.
//!
//! The open page is read-only, and works without JavaScript. Anyone who can reach the address may read it, so it
//! contains no user names, and no attributes except the locations of nodes and the notes of those that a search finds.
//!
//! Over HTTPS, the page needs an API token, and has controls. The modules in `scripts/` implement them as an ordinary
//! client of the API, so no route here changes anything.

mod activity;
mod alerts;
pub(super) mod assets;
mod cache;
mod columns;
mod controls;
mod deployments;
mod details;
mod discovered;
mod filter;
mod headline;
mod html;
mod jobs;
mod location;
mod members;
mod monitors;
mod node_status;
mod order;
mod racks;
mod reasons;
mod redaction;
mod search;
mod sites;
mod table;
#[cfg(test)]
mod tests;
mod text;
mod tiles;
mod viewer;

use std::sync::Arc;
use std::time::Duration;

use axum::extract::rejection::QueryRejection;
use axum::extract::{Query, RawQuery, Request as HttpRequest, State};
use axum::middleware::Next;
use axum::response::{IntoResponse, Response as HttpResponse};
use collective_api::{ApiToken, Overview, Request, Response, Status, View};
use maud::Html;
use serde::Deserialize;
use tokio::time::Instant;

use self::node_status::Tally;
use self::search::Matching;
pub(super) use self::viewer::Caches;
use self::viewer::Viewer;
use super::api::Api;
use super::caller::Caller;
use super::routes::answer;
use super::tokens;

/// How long the page waits for the nodes if it has no recent copy. The script gives up after four seconds.
const NODES_WITHIN: Duration = Duration::from_secs(3);
/// The parameters of the node table. `page.js` has the same list.
const TABLE_PARAMETERS: [&str; 4] = ["filter", "status", "sort", "page"];

/// A view of the dashboard.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
enum PageView {
    #[default]
    Overview,
    Nodes,
}

impl PageView {
    /// Returns the view for a query. Any parameter of the table selects the nodes, even if it is empty.
    fn of(query: &str) -> Self {
        let mut names = query.split('&').filter_map(|parameter| parameter.split('=').next());
        if names.any(|name| TABLE_PARAMETERS.contains(&name)) { Self::Nodes } else { Self::Overview }
    }
}

/// All nodes, and their drawing.
#[derive(Debug)]
struct Nodes {
    overview: Overview,
    racks: Html,
    tally: Tally,
    deployments: Vec<deployments::Group>,
}

impl Nodes {
    fn draw(mut overview: Overview) -> Self {
        // A node lists its own monitors before the inherited ones, but equal states must look and sort alike.
        overview.racks.iter_mut().flat_map(|rack| &mut rack.nodes).for_each(|node| node.states.sort());
        let tally = Tally::of(overview.nodes());
        Self { racks: racks::all(&overview), tally, deployments: deployments::groups(&overview), overview }
    }
}

/// The query of the page, which selects what the details panel and the node table show.
#[derive(Clone, Debug, Default, Deserialize)]
#[serde(default)]
pub(super) struct Selection {
    /// The exact name of a node.
    node: String,
    /// The search text.
    find: String,
    /// The name of a rack, in `room` and `row`. It is empty for the nodes that are in no rack.
    rack: Option<String>,
    room: String,
    row: String,
    /// A noderange, a location, or words that the nodes in the table must match.
    filter: String,
    /// The status that they must have; empty for any.
    status: String,
    /// The column by which the table is sorted, after a dash if the order is descending.
    sort: String,
    /// The page of the table, from 1. It is text, so that a mistake in it does not discard the whole query.
    page: String,
    /// If present, the table also names the matching nodes of all its pages, so that they can be selected.
    names: Option<String>,
}

/// The content of the dashboard.
#[derive(Debug, Default)]
struct Content {
    /// The token of the viewer; none on the open page.
    token: Option<ApiToken>,
    page_view: PageView,
    /// The status, including the states of the nodes.
    status: Status,
    view: View,
    /// None if the nodes could not be read in time.
    nodes: Option<Arc<Nodes>>,
    /// None if the audit log could not be read in time.
    activity: Option<Arc<Html>>,
    discovered: Option<Arc<Html>>,
    selection: Selection,
    table: Option<Html>,
    details: Option<Html>,
}

/// Answers a request without a token with the sign-in form, and checks the token of any other.
pub(super) async fn require_sign_in(api: State<Api>, request: HttpRequest, next: Next) -> HttpResponse {
    if tokens::bearer_token(request.headers()).is_some() {
        return tokens::require_token(api, request, next).await;
    }
    // A page that has opened this one must not be able to replace it with a false form.
    ([("cross-origin-opener-policy", "same-origin")], assets::respond(assets::HTML, html::sign_in())).into_response()
}

/// `GET /`.
pub(super) async fn page(
    State(api): State<Api>,
    caller: Caller,
    RawQuery(query): RawQuery,
    selection: Result<Query<Selection>, QueryRejection>,
) -> HttpResponse {
    let selection = selection.map(|Query(selection)| selection).unwrap_or_default();
    let mut status = match api.ask(Request::Status, &caller).await.whole() {
        Response::Status(status) => *status,
        other => return answer(other),
    };
    let viewer = Viewer::new(&api, &caller);
    if !viewer.is_signed_in() {
        redaction::redact_checks(&mut status);
    }
    let token = caller.bearer.as_ref().map(|bearer| bearer.token.clone());
    let page_view = PageView::of(query.as_deref().unwrap_or_default());
    let mut content = Content { token, page_view, status, selection, ..Content::default() };

    // All caches share one deadline, so that their time limits do not add up.
    let deadline = Instant::now() + NODES_WITHIN;
    let nodes = viewer.parts.nodes.get(Duration::ZERO, NODES_WITHIN, read_nodes(viewer.clone()));
    match page_view {
        PageView::Overview => {
            if let Response::View(view) = api.ask(Request::View, &caller).await.whole() {
                content.view = view;
            }
            (content.nodes, content.activity, content.discovered) =
                tokio::join!(nodes, activity::get(&viewer), discovered::get(&viewer));
        }
        PageView::Nodes => {
            content.nodes = nodes.await;
            if let Some(nodes) = &content.nodes {
                content.table = table::draw(&viewer, nodes, &content.selection, deadline).await;
            }
        }
    }

    if let Some(nodes) = &content.nodes {
        content.status.machines = nodes.overview.summary.clone();
        content.details = draw_details(&viewer, &nodes.overview, &content.selection).await;
    }
    assets::respond(assets::HTML, html::page(&content))
}

/// Returns the content of the details panel, if the query selects a node, a search or a rack.
async fn draw_details(viewer: &Viewer, overview: &Overview, selection: &Selection) -> Option<Html> {
    for (text, matching) in [(&selection.node, Matching::Name), (&selection.find, Matching::AnyIdentifier)] {
        if !text.trim().is_empty() {
            let found = search::find(viewer, text.trim(), matching, overview).await;
            return Some(details::found(&found, matching, viewer.is_signed_in()));
        }
    }
    let rack = selection.rack.as_ref()?;
    Some(racks::details(overview, [&selection.room, &selection.row, rack], viewer.is_signed_in()))
}

/// Reads and draws all nodes, outside the event loop and the thread of the API server.
async fn read_nodes(viewer: Viewer) -> Option<Nodes> {
    let mut overview = viewer.overview().await?;
    if !viewer.is_signed_in() {
        redaction::redact_summary(&viewer, &mut overview.summary).await;
    }
    tokio::task::spawn_blocking(move || Nodes::draw(overview)).await.ok()
}
