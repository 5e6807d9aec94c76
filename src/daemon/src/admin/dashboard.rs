//! The web dashboard (`GET /`): a single read-only page for a wall screen or a phone. It works without JavaScript.
//!
//! Anyone who can reach the address may read it, so it contains no user names, and no attributes except the locations
//! of nodes and the notes of those that a search finds.

mod activity;
mod alerts;
mod cache;
mod deployments;
mod details;
mod discovered;
mod headline;
mod html;
mod jobs;
mod members;
mod monitors;
mod node_status;
mod racks;
mod search;
mod sites;
mod table;
#[cfg(test)]
mod tests;
mod text;
mod tiles;

use std::sync::Arc;
use std::time::Duration;

use axum::extract::rejection::QueryRejection;
use axum::extract::{Query, State};
use axum::http::header::{CACHE_CONTROL, CONTENT_SECURITY_POLICY, CONTENT_TYPE, X_CONTENT_TYPE_OPTIONS};
use axum::response::{Html, IntoResponse, Response as HttpResponse};
use collective_api::{Overview, Request, Response, Status, View};
use maud::Markup;
use serde::Deserialize;

use self::cache::Cache;
use self::node_status::Tally;
use super::api::Api;
use super::caller::Caller;
use super::routes::answer;

/// The Content Security Policy, which lets the dashboard load only its own files.
const POLICY: &str = "default-src 'none'; style-src 'self'; script-src 'self'; connect-src 'self'; form-action 'self'; \
    base-uri 'none'; frame-ancestors 'none'";
/// How long the page waits for the nodes if it has no recent copy. The script gives up after four seconds.
const NODES_WITHIN: Duration = Duration::from_secs(3);

/// The caches that all visitors of one socket share.
#[derive(Debug, Default)]
pub(super) struct Caches {
    nodes: Cache<Nodes>,
    activity: Cache<Markup>,
    discovered: Cache<Markup>,
}

/// All nodes, and their drawing.
#[derive(Debug)]
struct Nodes {
    overview: Overview,
    racks: Markup,
    tally: Tally,
    deployments: Vec<deployments::Group>,
}

impl Nodes {
    fn draw(overview: Overview) -> Self {
        let tally = Tally::of(overview.nodes());
        Self { racks: racks::all(&overview), tally, deployments: deployments::groups(&overview), overview }
    }
}

/// The query of the page, which selects what the details panel and the node table show.
#[derive(Clone, Debug, Default, Deserialize)]
#[serde(default)]
pub(super) struct Selection {
    /// The search text.
    node: String,
    /// The name of a rack, in `room` and `row`. It is empty for the nodes that are in no rack.
    rack: Option<String>,
    room: String,
    row: String,
    /// The words that the nodes in the table must match.
    filter: String,
    /// The status that they must have; empty for any.
    status: String,
    /// The page of the table, from 1. It is text, so that a mistake in it does not discard the whole query.
    page: String,
}

/// The content of the dashboard.
#[derive(Debug, Default)]
struct Content {
    /// The status, including the states of the nodes.
    status: Status,
    view: View,
    /// None if the nodes could not be read in time.
    nodes: Option<Arc<Nodes>>,
    /// None if the audit log could not be read in time.
    activity: Option<Arc<Markup>>,
    discovered: Option<Arc<Markup>>,
    selection: Selection,
    table: Option<Markup>,
    details: Option<Markup>,
}

/// `GET /`.
pub(super) async fn page(
    State(api): State<Api>,
    caller: Caller,
    selection: Result<Query<Selection>, QueryRejection>,
) -> HttpResponse {
    let selection = selection.map(|Query(selection)| selection).unwrap_or_default();
    let mut status = match api.ask(Request::Status, &caller).await.whole() {
        Response::Status(status) => *status,
        other => return answer(other),
    };
    let view = match api.ask(Request::View, &caller).await.whole() {
        Response::View(view) => view,
        _ => View::default(),
    };
    let (nodes, activity, discovered) = tokio::join!(
        api.dashboard.nodes.get(Duration::ZERO, NODES_WITHIN, read_nodes(api.clone())),
        activity::get(&api),
        discovered::get(&api)
    );
    let search_text = selection.node.trim();
    let mut table = None;
    let mut details = None;
    if let Some(nodes) = &nodes {
        status.machines = nodes.overview.summary.clone();
        table = draw_table(nodes.clone(), selection.clone()).await;
        if !search_text.is_empty() {
            details = Some(details::found(&search::find(&api, &caller, search_text, &nodes.overview).await));
        } else if let Some(rack) = &selection.rack {
            details = Some(racks::details(&nodes.overview, [&selection.room, &selection.row, rack]));
        }
    }
    let page = html::page(&Content { status, view, nodes, activity, discovered, selection, table, details });
    let headers = [(CACHE_CONTROL, "no-store"), (CONTENT_SECURITY_POLICY, POLICY), (X_CONTENT_TYPE_OPTIONS, "nosniff")];
    (headers, Html(page)).into_response()
}

/// Reads and draws all nodes, outside the event loop and the thread of the API server.
async fn read_nodes(api: Api) -> Option<Nodes> {
    let Response::Overview(overview) = api.ask_as_daemon(Request::Overview, cache::MAX_AGE).await? else { return None };
    tokio::task::spawn_blocking(move || Nodes::draw(overview)).await.ok()
}

/// Filters all nodes, outside the thread of the API server.
async fn draw_table(nodes: Arc<Nodes>, selection: Selection) -> Option<Markup> {
    tokio::task::spawn_blocking(move || table::page(&nodes.overview, &selection)).await.ok()
}

/// `GET /page.css`.
pub(super) async fn style() -> HttpResponse {
    ([(CONTENT_TYPE, "text/css; charset=utf-8")], include_str!("dashboard/page.css")).into_response()
}

/// `GET /page.js`.
pub(super) async fn script() -> HttpResponse {
    ([(CONTENT_TYPE, "text/javascript; charset=utf-8")], include_str!("dashboard/page.js")).into_response()
}
