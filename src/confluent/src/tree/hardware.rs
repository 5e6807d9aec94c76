//! The resources that run an action: power, boot device, identify, health and sensors.

use std::collections::BTreeSet;
use std::time::Duration;

use axum::http::StatusCode;
use collective_api::operation::POWER_ACTION;
use collective_api::operation::output::{Entry, SENSORS_ACTION, power_transition};
use collective_api::{ActionResult, ErrorCode, NodeName};
use collective_nodes::noderange::fold;
use collective_types::bmc::output::{PowerOutcome, TYPED};
use serde_json::json;
use tokio::time::{Instant, sleep};

use super::nodes::{expand, is_node, refuse_very_many, reply};
use super::sensors;
use crate::backend::Backend;
use crate::error::Error;
use crate::operation::{Hardware, Scope, SensorChoice, UNSPECIFIED, not_found};
use crate::reply::{Message, NodeReply, Reply, message};

/// How long to wait for nodes that are about to get a manager, as new nodes are and those in a failover.
const MANAGER_WITHIN: Duration = Duration::from_secs(5);
const MANAGER_POLL_INTERVAL: Duration = Duration::from_millis(200);

pub(super) async fn perform(backend: &dyn Backend, scope: &Scope, operation: Hardware) -> Result<Reply, Error> {
    if matches!(operation, Hardware::SetPower(_) | Hardware::SetBootDevice { .. }) {
        let found = expand(backend, scope).await?;
        refuse_very_many(found.nodes.len() - found.not_machines.len())?;
    } else if let Scope::Node(node) = scope
        // A member without quorum may still run an action that only reads.
        && !is_node(backend, node.as_str(), true).await?
    {
        return Err(not_found("node", node.as_str()));
    }

    let results = run(backend, scope, &operation).await?;
    if matches!(operation, Hardware::ListSensors(_)) {
        return list_sensors(&results);
    }
    let of_node =
        move |result: ActionResult| NodeReply { outcome: messages(&operation, &result), node: result.node.to_string() };
    reply(scope, results.into_iter().map(of_node))
}

/// Returns the action of an operation, and its arguments.
fn action_of(operation: &Hardware) -> (&'static str, Vec<&'static str>) {
    match *operation {
        Hardware::ReadPower => (POWER_ACTION, vec!["status"]),
        Hardware::SetPower(state) => (POWER_ACTION, vec![state]),
        Hardware::ReadBootDevice => ("setboot", Vec::new()),
        Hardware::SetBootDevice { device, mode, is_persistent } => {
            let mut arguments = vec![device];
            arguments.extend(is_persistent.then_some("persistent"));
            arguments.extend((mode != UNSPECIFIED).then_some(mode));
            ("setboot", arguments)
        }
        Hardware::Identify(state) => ("identify", vec![state]),
        Hardware::ReadHealth => ("health", vec!["", TYPED]),
        Hardware::ListSensors(selection) | Hardware::ReadSensors(SensorChoice::Category(selection)) => {
            (SENSORS_ACTION, vec![selection, TYPED])
        }
        Hardware::ReadSensors(_) => (SENSORS_ACTION, vec!["", TYPED]),
    }
}

/// Runs the action, and runs it again on the nodes where it has not started and now can.
async fn run(backend: &dyn Backend, scope: &Scope, operation: &Hardware) -> Result<Vec<ActionResult>, Error> {
    let (action, arguments) = action_of(operation);
    let mut results = backend.run(scope.noderange(), action, &arguments).await.map_err(Error::of_path)?;

    let unmanaged = nodes_where(&results, |result| result.manager.is_none() && has_error(result, ErrorCode::TryAgain));
    let managed = wait_for_managers(backend, &unmanaged).await;
    run_again(backend, &mut results, &managed, action, &arguments).await;

    // A custom action may offer neither typed values nor a choice of boot mode. Clients send `uefi` by default.
    let plain: Vec<_> = arguments.iter().copied().filter(|word| !["", TYPED, "uefi"].contains(word)).collect();
    if plain != arguments {
        let rejected = nodes_where(&results, |result| has_error(result, ErrorCode::Usage));
        run_again(backend, &mut results, &rejected, action, &plain).await;
    }
    Ok(results)
}

fn has_error(result: &ActionResult, code: ErrorCode) -> bool {
    result.error.as_ref().is_some_and(|error| error.code == code)
}

fn nodes_where(results: &[ActionResult], condition: impl Fn(&ActionResult) -> bool) -> BTreeSet<NodeName> {
    results.iter().filter(|result| condition(result)).map(|result| result.node.clone()).collect()
}

/// Waits while some of the nodes are about to get a manager, and returns those that have one.
async fn wait_for_managers(backend: &dyn Backend, nodes: &BTreeSet<NodeName>) -> BTreeSet<NodeName> {
    if nodes.is_empty() {
        return BTreeSet::new();
    }
    let deadline = Instant::now() + MANAGER_WITHIN;
    loop {
        // After an error, the nodes keep the results of the first attempt.
        let found = backend.managers(fold(nodes.iter().map(NodeName::as_str))).await.unwrap_or_default();
        let is_awaited = found.iter().any(|status| status.manager.is_none() && status.desired.is_some());
        if !is_awaited || Instant::now() >= deadline {
            return found.into_iter().filter(|status| status.manager.is_some()).map(|status| status.node).collect();
        }
        sleep(MANAGER_POLL_INTERVAL).await;
    }
}

/// Replaces the results of some nodes. A refusal concerns only these, because the action may have run on the others.
async fn run_again(
    backend: &dyn Backend,
    results: &mut Vec<ActionResult>,
    nodes: &BTreeSet<NodeName>,
    action: &str,
    arguments: &[&str],
) {
    if nodes.is_empty() {
        return;
    }
    results.retain(|result| !nodes.contains(&result.node));
    match backend.run(fold(nodes.iter().map(NodeName::as_str)), action, arguments).await {
        Ok(newer) => results.extend(newer),
        Err(refusal) => {
            results.extend(nodes.iter().map(|node| ActionResult::not_run(node.clone(), None, refusal.clone())));
        }
    }
}

fn messages(operation: &Hardware, result: &ActionResult) -> Result<Vec<Message>, Error> {
    // The exit status of `health` is its verdict.
    if *operation == Hardware::ReadHealth
        && result.error.is_none()
        && let Some(messages) = sensors::health(result)
    {
        return Ok(messages);
    }
    check(result)?;

    let line = result.lines(false).next().unwrap_or_default();
    let content = match *operation {
        Hardware::ReadPower => json!({ "state": { "value": line } }),
        Hardware::SetPower("boot") if Entry::of_line(line).power() == Some(PowerOutcome::On) => {
            json!({ "state": { "value": "on" }, "oldstate": { "value": "off" } })
        }
        Hardware::SetPower(command) => match power_transition(line) {
            Some((old, new)) if command == "boot" => json!({ "state": { "value": new }, "oldstate": { "value": old } }),
            // An interrupt leaves the power as it was.
            Some((old, _)) if command == "diag" => json!({ "state": { "value": old } }),
            Some((_, new)) => json!({ "state": { "value": new } }),
            None => json!({ "state": { "value": line } }),
        },
        Hardware::ReadBootDevice => boot_device(line, false),
        Hardware::SetBootDevice { device, is_persistent, .. } => boot_device(device, is_persistent),
        Hardware::Identify(state) => json!({ "identify": { "value": state } }),
        Hardware::ReadSensors(ref choice) => json!({ "sensors": sensors::readings(result, choice)? }),
        Hardware::ReadHealth | Hardware::ListSensors(_) => {
            return Err(failure(format!("unexpected output of the action: {line}")));
        }
    };
    Ok(vec![message(&content)])
}

/// The action reports only the device.
fn boot_device(device: &str, is_persistent: bool) -> serde_json::Value {
    json!({
        "nextdevice": { "value": device },
        "bootmode": { "value": UNSPECIFIED },
        "persistent": { "value": is_persistent },
    })
}

/// Lists the sensors that any of the nodes has. It fails only if no node has answered.
fn list_sensors(results: &[ActionResult]) -> Result<Reply, Error> {
    if let Some(first) = results.first()
        && results.iter().all(|result| check(result).is_err())
    {
        check(first)?;
    }
    let names: BTreeSet<_> = results.iter().flat_map(sensors::resource_names).collect();
    Ok(Reply::Children(["all".to_owned()].into_iter().chain(names).collect()))
}

/// Returns the cause if the action has failed.
fn check(result: &ActionResult) -> Result<(), Error> {
    if let Some(refusal) = &result.error {
        return Err(refusal.clone().into());
    }
    if result.status == Some(0) {
        return Ok(());
    }
    match (result.lines(true).last().or_else(|| result.lines(false).last()), result.status) {
        (Some(cause), _) => Err(failure(cause)),
        (None, Some(status)) => Err(failure(format!("the action failed with exit status {status}"))),
        (None, None) => Err(failure("the action did not complete")),
    }
}

fn failure(cause: impl Into<String>) -> Error {
    Error::new(StatusCode::INTERNAL_SERVER_ERROR, cause)
}
