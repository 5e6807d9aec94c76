//! The viewer of the dashboard, whose rights decide what it shows. Viewers with the same scope share their caches.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::{Arc, Mutex, PoisonError};
use std::time::Duration;

use collective_api::call::{self, Call};
use collective_api::{ApiToken, ErrorCode, Overview, Refusal, Request, Response, internal};
use collective_nodes::noderange;
use maud::Html;
use tokio::time::Instant;

use super::Nodes;
use super::cache::{Cache, MAX_AGE};
use super::columns::AttributeCells;
use crate::admin::api::Api;
use crate::admin::caller::Caller;

/// What a viewer may read.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum Scope {
    /// Nobody is signed in.
    Public,
    /// A token with `look` on all nodes.
    AllNodes,
    /// A token with `look` on these noderanges. There are none if its owner has lost all rights.
    Noderanges(BTreeSet<String>),
}

impl Scope {
    fn of(token: &ApiToken) -> Self {
        // Every right includes `look`.
        if token.administrator || token.rights.iter().any(|right| right.noderange.is_none()) {
            return Self::AllNodes;
        }
        Self::Noderanges(token.rights.iter().filter_map(|right| right.noderange.clone()).collect())
    }
}

/// The expensive parts of the page for one scope.
#[derive(Debug, Default)]
pub(super) struct Parts {
    pub(super) nodes: Cache<Nodes>,
    pub(super) activity: Cache<Html>,
    pub(super) discovered: Cache<Html>,
    pub(super) attributes: Cache<AttributeCells>,
}

/// The caches of one socket, each with the time of its last use.
#[derive(Debug, Default)]
pub(in crate::admin) struct Caches(Mutex<BTreeMap<Scope, (Arc<Parts>, Instant)>>);

impl Caches {
    fn of(&self, scope: &Scope) -> Arc<Parts> {
        let mut scopes = self.0.lock().unwrap_or_else(PoisonError::into_inner);
        let parts = scopes.remove(scope).map(|(parts, _)| parts).unwrap_or_default();
        scopes.retain(|_, (_, used_at)| used_at.elapsed() < MAX_AGE);
        scopes.insert(scope.clone(), (Arc::clone(&parts), Instant::now()));
        parts
    }
}

/// The sender of a request for the page.
#[derive(Clone)]
pub(super) struct Viewer {
    api: Api,
    caller: Caller,
    pub(super) scope: Scope,
    pub(super) parts: Arc<Parts>,
}

impl Viewer {
    pub(super) fn new(api: &Api, caller: &Caller) -> Self {
        let scope = caller.bearer.as_ref().map_or(Scope::Public, |bearer| Scope::of(&bearer.token));
        Self { api: api.clone(), caller: caller.clone(), parts: api.dashboard.of(&scope), scope }
    }

    pub(super) fn is_signed_in(&self) -> bool {
        self.scope != Scope::Public
    }

    /// Sends a query. A tenant gets the same filtered response as from the API.
    pub(super) async fn query(&self, request: Request, within: Duration) -> Option<Response> {
        match self.scope {
            Scope::Public | Scope::AllNodes => self.api.ask_as_daemon(request, within).await,
            Scope::Noderanges(_) => self.api.ask_on_behalf_of(&self.caller, request, within).await,
        }
    }

    /// Sends a call as the viewer's own request, with the rights and limits that the API applies.
    pub(super) async fn call<C: Call>(&self, call: C) -> Result<C::Output, Refusal> {
        let answer = self.api.ask(call.into(), &self.caller).await;
        // A streamed answer is computed as it is collected, which must not block the API server.
        let response = tokio::task::spawn_blocking(move || answer.whole()).await;
        C::parse(response.map_err(|error| Refusal::new(ErrorCode::Internal, error.to_string(), ""))?)
    }

    /// Reads all nodes. Every token may read their states, but a tenant only the reservations of its own nodes.
    pub(super) async fn overview(&self) -> Option<Overview> {
        let Response::Overview(mut overview) =
            self.api.ask_as_daemon(Request::from(internal::Overview), MAX_AGE).await?
        else {
            return None;
        };
        if !matches!(self.scope, Scope::Noderanges(_)) || overview.summary.reserved.is_empty() {
            return Some(overview);
        }
        let reserved: Vec<_> = overview.summary.reserved.iter().map(|nodes| nodes.folded.as_str()).collect();
        let request = Request::Machines(call::Machines { nodes: Some(reserved.join(",")), each: false });
        let Response::Machines(visible) = self.query(request, MAX_AGE).await? else { return None };
        let mut names = BTreeSet::new();
        for nodes in &visible.summary.reserved {
            names.extend(noderange::expand_names(&noderange::parse(&nodes.folded).ok()?).ok()?);
        }
        for node in overview.racks.iter_mut().flat_map(|rack| &mut rack.nodes) {
            node.is_reserved = names.contains(node.name.as_str());
        }
        overview.summary.reserved = visible.summary.reserved;
        Some(overview)
    }
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    /// Returns the scope of a token that may look at some noderanges. `*` is the right for all nodes.
    fn scope(noderanges: &str) -> Scope {
        let right = |range| json!({"right": "look", "noderange": (range != "*").then_some(range)});
        let rights: Vec<_> = noderanges.split_whitespace().map(right).collect();
        let token = json!({"name": "ops", "owner": "ann", "expires_ms": 1, "expired": false, "administrator": false,
            "rights": rights});
        Scope::of(&serde_json::from_value(token).expect("a token"))
    }

    /// Returns the cached activity of a scope. If it has none, this text becomes its activity.
    async fn activity(caches: &Caches, scope: &Scope, text: &'static str) -> String {
        let load = async move { Some(maud::html! { (text) }) };
        let cached = caches.of(scope).activity.get(Duration::from_secs(5), MAX_AGE, load).await.expect("a value");
        Html::clone(&cached).into_string()
    }

    #[tokio::test(start_paused = true)]
    async fn viewers_share_a_cached_page_only_if_they_may_look_at_the_same_noderanges() {
        // Each list has the tokens of one scope.
        let scopes: [&[&str]; 8] =
            [&["*", "a *", "* b"], &[""], &["a", "a a"], &["b"], &["a b", "b a"], &["a c"], &["b c"], &["a b c"]];
        let caches = Caches::default();
        assert_eq!(activity(&caches, &Scope::Public, "public").await, "public");
        for tokens in scopes.iter().chain(&scopes) {
            for token in *tokens {
                assert_eq!(activity(&caches, &scope(token), token).await, tokens[0], "{token}");
            }
        }
        assert_eq!(activity(&caches, &Scope::Public, "other").await, "public");
    }

    #[tokio::test(start_paused = true)]
    async fn the_caches_of_unused_scopes_are_dropped() {
        let caches = Caches::default();
        let [unused, used] = ["a", "b"].map(|range| Arc::downgrade(&caches.of(&scope(range))));
        for _ in 0..2 {
            tokio::time::sleep(MAX_AGE / 2).await;
            caches.of(&scope("b"));
        }
        assert!(unused.upgrade().is_none() && used.upgrade().is_some());
    }
}
