//! `GET /v1/prometheus/targets`: the nodes or their BMCs, in the format of Prometheus's HTTP service discovery.

use std::collections::BTreeMap;

use axum::Json;
use axum::extract::rejection::QueryRejection;
use axum::extract::{Query, State};
use axum::response::{IntoResponse, Response as HttpResponse};
use collective_api::{Attributes, EntityAttributes, ErrorCode, Refusal, Request, Target};
use collective_nodes::addresses::Endpoint;
use collective_nodes::attributes::{EVERYTHING, GROUPS};
use collective_nodes::interfaces::login;
use collective_nodes::schema::CONTROLLER;
use serde::{Deserialize, Serialize};

use super::api::Api;
use super::caller::Caller;
use super::routes::answer;

/// The labels that come from attributes.
const LABELS: [(&str, &str); 3] = [("room", "location.room"), ("row", "location.row"), ("rack", "location.rack")];

#[derive(Debug, Default, Deserialize)]
#[serde(default, deny_unknown_fields)]
pub(super) struct Selection {
    nodes: Option<String>,
    port: Option<u16>,
    /// Whether the targets are the BMCs.
    bmc: bool,
}

#[derive(Serialize)]
struct TargetGroup {
    targets: [String; 1],
    labels: BTreeMap<&'static str, String>,
}

pub(super) async fn targets(
    State(api): State<Api>,
    caller: Caller,
    selection: Result<Query<Selection>, QueryRejection>,
) -> HttpResponse {
    let selection = match selection {
        Ok(Query(selection)) => selection,
        Err(error) => return answer(Refusal::new(ErrorCode::Usage, error.body_text(), "")),
    };
    let names = LABELS.map(|(_, name)| name).into_iter().chain(["net.*", CONTROLLER, GROUPS]);
    let target = Target::Nodes(selection.nodes.clone().unwrap_or_else(|| EVERYTHING.to_owned()));
    let request = Request::Attributes { target, names: names.map(str::to_owned).collect(), blame: false, stale: false };
    let response = api.ask(request, &caller).await;
    let build = move || match Attributes::try_from(response.whole()) {
        Ok(found) => {
            Json(Vec::from_iter(found.nodes.iter().filter_map(|node| group_of(node, &selection)))).into_response()
        }
        Err(refusal) => answer(refusal),
    };
    let built = tokio::task::spawn_blocking(build).await;
    built.unwrap_or_else(|error| answer(Refusal::new(ErrorCode::Internal, error.to_string(), "")))
}

fn group_of(node: &EntityAttributes, selection: &Selection) -> Option<TargetGroup> {
    let values: BTreeMap<_, _> = node.attributes.iter().map(|(name, found)| (name.as_str(), &found.value)).collect();
    let value = |name: &str| values.get(name)?.as_deref().filter(|value| !value.is_empty());
    let host = if selection.bmc {
        Endpoint::parse(value(CONTROLLER)?)?.host.to_string()
    } else {
        let login = login::address(values.keys().filter_map(|name| Some((*name, value(name)?))));
        login.map_or_else(|| node.node.clone(), |login| login.host)
    };
    let target = match selection.port {
        Some(port) if host.contains(':') => format!("[{host}]:{port}"),
        Some(port) => format!("{host}:{port}"),
        None => host,
    };
    let mut labels: BTreeMap<_, _> =
        LABELS.into_iter().filter_map(|(label, name)| Some((label, value(name)?.to_owned()))).collect();
    labels.insert("node", node.node.clone());
    labels.insert("__meta_collective_groups", format!(",{},", value(GROUPS).unwrap_or_default()));
    Some(TargetGroup { targets: [target], labels })
}
