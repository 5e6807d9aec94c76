//! `GET /v1/nodes` and `GET /v1/groups` with `limit` or `cursor`: one page of resources.
//!
//! A cursor is the last name of the previous page. It needs no state, so it never expires and works on every member.

use axum::http::{StatusCode, Uri};
use collective_api::{FoundResources, GroupPage, Groups, NodePage, Nodes, Notes, Request, ResourceSelection, call};
use collective_nodes::noderange;
use collective_types::name::NodeName;

use super::query::Parameters;
use super::{Reply, json_response};
use crate::admin::api::Api;
use crate::admin::caller::Caller;
use crate::admin::exclusions;
use crate::admin::routes::with_warnings;

pub(in crate::admin) async fn nodes(api: &Api, caller: &Caller, uri: &Uri) -> Reply {
    let parameters = Parameters::parse(uri, &["cursor", "effective", "limit", "nodes", "stale"])?;
    let range = parameters.text("nodes").map(str::to_owned);
    let after = parameters.cursor()?;
    // The check reads all nodes, so only the first page has its warnings.
    let listing = Request::ListNodes(call::ListNodes { nodes: range.clone(), stale: true });
    let warnings = if after.is_none() { exclusions::check(api, caller, &listing).await? } else { Notes::new() };
    let selection = ResourceSelection::Nodes { range, after, limit: parameters.limit()? };
    let found = api.read_resources(selection, parameters.flag("effective")?, parameters.flag("stale")?, caller).await?;
    let nodes: Vec<NodeName> = found.items.iter().filter_map(|node| node.name.parse().ok()).collect();
    let folded = noderange::fold(nodes.iter().map(NodeName::as_str));
    let names = Nodes { nodes, folded, stale: found.stale, ..Nodes::default() };
    let page = NodePage { names, next_cursor: next_cursor(&found), items: found.items };
    Ok(with_warnings(json_response(StatusCode::OK, &page), warnings))
}

pub(in crate::admin) async fn groups(api: &Api, caller: &Caller, uri: &Uri) -> Reply {
    let parameters = Parameters::parse(uri, &["cursor", "limit", "stale"])?;
    let stale = parameters.flag("stale")?;
    let selection = ResourceSelection::Groups { after: parameters.cursor()?, limit: parameters.limit()? };
    let found = api.read_resources(selection, false, stale, caller).await?;
    let mut names: Groups = api.call(Request::ListGroups(call::ListGroups { stale }), caller).await?;
    names.groups.retain(|summary| found.items.iter().any(|group| group.name == summary.group.as_str()));
    Ok(json_response(StatusCode::OK, &GroupPage { names, next_cursor: next_cursor(&found), items: found.items }))
}

fn next_cursor(page: &FoundResources) -> Option<String> {
    if page.has_more { page.items.last().map(|item| item.name.clone()) } else { None }
}
