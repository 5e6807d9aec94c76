//! The web dashboard (`GET /`): a single page that shows whether anything is wrong, and which command to run.
//!
//! It shows the same responses as the command line, is read-only, and works without JavaScript. Anyone who can reach
//! the address may read it, so it contains no user names, and no attributes except the location and note of nodes found
//! by a search.

mod html;
pub(super) mod log;
mod node_states;
mod problems;
mod search;

use std::time::Duration;

use axum::extract::rejection::QueryRejection;
use axum::extract::{Query, State};
use axum::http::header::{CACHE_CONTROL, CONTENT_SECURITY_POLICY, CONTENT_TYPE, X_CONTENT_TYPE_OPTIONS};
use axum::response::{Html, IntoResponse, Response as HttpResponse};
use collective_api::{EventKind, LoggedEvent, Managers, Request, Response, Status, View};
use collective_types::name::MemberName;
use futures_util::future::join_all;
use serde::Deserialize;

use self::search::Found;
use super::api::Api;
use super::caller::Caller;
use super::server::answer;

/// How long the page waits for the events of other members. One that is about to fail would hold it up.
const EVENTS_WITHIN: Duration = Duration::from_millis(60);
/// How many events of each member are looked at.
const EVENTS: usize = 12;
/// How many changes of managers of each member are looked at. Many nodes change them together.
const MOVES: usize = 400;
/// What the page may load: its own two files.
const POLICY: &str = "default-src 'none'; style-src 'self'; script-src 'self'; connect-src 'self'; form-action 'self'; base-uri 'none'; frame-ancestors 'none'";

/// The events that the page tells. The others name attributes and users, or concern nobody at night.
const TOLD: [EventKind; 10] = [
    EventKind::MemberJoin,
    EventKind::MemberLeave,
    EventKind::MemberAlive,
    EventKind::MemberDown,
    EventKind::MemberDeleted,
    EventKind::QuorumLost,
    EventKind::QuorumRegained,
    EventKind::EpochDecided,
    EventKind::VersionSkew,
    EventKind::DuplicateIdentity,
];

/// The parameters of the page.
#[derive(Debug, Default, Deserialize)]
pub(super) struct Search {
    /// The node to look for, as typed.
    #[serde(default)]
    node: String,
}

/// What the page shows.
#[derive(Debug, Default)]
struct Content {
    status: Status,
    view: View,
    managers: Managers,
    /// The events of all members that answer, the latest first.
    events: Vec<LoggedEvent>,
    log: maud::Markup,
    search: Option<Found>,
    /// Whether the states of machines are missing, because they could not be read.
    lacks_machines: bool,
}

/// `GET /`.
pub(super) async fn page(
    State(api): State<Api>,
    caller: Caller,
    search: Result<Query<Search>, QueryRejection>,
) -> HttpResponse {
    let text = search.map(|Query(search)| search.node.trim().to_owned()).unwrap_or_default();
    let status = match api.ask(Request::Status, &caller).await.whole() {
        Response::Status(status) => *status,
        other => return answer(other),
    };
    let mut content = Content { events: events(&api, &caller, &status).await, status, ..Content::default() };
    content.log = log::section(&api).await;
    match api.ask(Request::Machines { nodes: None, each: false }, &caller).await.whole() {
        Response::Machines(found) => content.status.machines = found.summary,
        _ => content.lacks_machines = true,
    }
    if let Response::View(view) = api.ask(Request::View, &caller).await.whole() {
        content.view = view;
    }
    if let Response::Managers(found) = api.ask(Request::Managers { nodes: None, why: false }, &caller).await.whole() {
        content.managers = found;
    }
    if !text.is_empty() {
        content.search = Some(search::find(&api, &caller, text, &content.managers).await);
    }
    let headers = [(CACHE_CONTROL, "no-store"), (CONTENT_SECURITY_POLICY, POLICY), (X_CONTENT_TYPE_OPTIONS, "nosniff")];
    (headers, Html(html::page(&content))).into_response()
}

/// `GET /page.css`.
pub(super) async fn style() -> HttpResponse {
    ([(CONTENT_TYPE, "text/css; charset=utf-8")], include_str!("dashboard/page.css")).into_response()
}

/// `GET /page.js`.
pub(super) async fn script() -> HttpResponse {
    ([(CONTENT_TYPE, "text/javascript; charset=utf-8")], include_str!("dashboard/page.js")).into_response()
}

/// Returns what happened lately on all members that answer soon, the latest first.
async fn events(api: &Api, caller: &Caller, status: &Status) -> Vec<LoggedEvent> {
    let mut soon = caller.clone();
    soon.deadline = EVENTS_WITHIN;
    let of = |member: &MemberName, kinds: Vec<EventKind>, limit| {
        let (soon, member) = (&soon, member.clone());
        let question = Request::Events { after: None, kinds, limit: Some(limit) };
        async move {
            let is_here = Some(&member) == status.me.as_ref();
            let request =
                if is_here { question } else { Request::At { member: member.clone(), question: Box::new(question) } };
            match api.ask(request, soon).await.whole() {
                Response::Events(mut found) => {
                    found.events.iter_mut().for_each(|event| event.seen_by = Some(member.clone()));
                    found.events
                }
                _ => Vec::new(),
            }
        }
    };
    let live = status.members.iter().filter(|member| member.state == "alive");
    let asked = live.flat_map(|member| {
        // An older release refuses a question about networks, so that is one of its own.
        let networks = of(&member.name, EventKind::OF_NETWORKS.to_vec(), EVENTS);
        [of(&member.name, TOLD.to_vec(), EVENTS), of(&member.name, vec![EventKind::ManagerChanged], MOVES), networks]
    });
    let mut events: Vec<_> = join_all(asked).await.into_iter().flatten().collect();
    events.sort_by(|a, b| b.time.cmp(&a.time));
    events
}
