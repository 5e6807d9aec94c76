//! Checks the exclusions in the noderange of an action, a job or a query. The planner checks those of writes to nodes.

use std::time::Duration;

use collective_api::operation::{Operation, PowerCommand};
use collective_api::{Done, Named, Notes, Refusal, Request, Response, call, only_read, refuse_mistyped_exclusion};
use collective_nodes::noderange::exclusions::{may_exclude, may_exclude_by_attribute};
use tokio::time::Instant;

use super::api::Api;
use super::caller::Caller;

/// How long the check of dynamic groups may delay an action. A health check reports their wrong names too.
const GROUPS_WITHIN: Duration = Duration::from_secs(1);

/// Returns the warnings about the noderange of a request, or refuses the request.
pub(super) async fn check(api: &Api, caller: &Caller, request: &Request) -> Result<Notes, Refusal> {
    let notes = notes_on(api, caller, request.previewed()).await?;
    if let Err(refusal) = refuse_mistyped_exclusion(&notes)
        && !may_pass_slips(caller, request)
        && is_change(api, caller, request).await
    {
        return Err(refusal);
    }
    Ok(notes)
}

/// Returns whether a request goes on after a likely slip, because its sender accepts that or only asks for a plan.
fn may_pass_slips(caller: &Caller, request: &Request) -> bool {
    let is_accepted =
        caller.overrides.yes || matches!(request, Request::SubmitJob(call::SubmitJob { job, .. }) if job.yes);
    is_accepted || request.is_dry_run() || matches!(request, Request::PlanUndo { .. })
}

async fn notes_on(api: &Api, caller: &Caller, request: &Request) -> Result<Notes, Refusal> {
    let Some(nodes) = request.noderange() else { return Ok(Notes::new()) };
    if matches!(request.named(), Named::Range(_)) {
        return Ok(Notes::new());
    }
    if may_exclude(nodes) {
        let for_change = may_exclude_by_attribute(nodes) && is_change(api, caller, request).await;
        return warnings(api, caller, nodes, for_change).await;
    }
    if !request.has_effect() && !matches!(request, Request::Expand { .. } | Request::ListNodes { .. }) {
        return Ok(Notes::new());
    }
    Ok(warnings(api, &caller.until(Instant::now() + GROUPS_WITHIN), nodes, false).await.unwrap_or_default())
}

async fn warnings(api: &Api, caller: &Caller, nodes: &str, for_change: bool) -> Result<Notes, Refusal> {
    let request = Request::CheckExclusions(call::CheckExclusions { nodes: nodes.to_owned(), for_change });
    Ok(Done::try_from(api.ask(request, caller).await.whole())?.notes)
}

async fn is_change(api: &Api, caller: &Caller, request: &Request) -> bool {
    match request {
        Request::Run(run) | Request::RunPaced(call::RunPaced { run, .. }) => {
            action_changes(api, caller, &run.action, &run.arguments).await
        }
        Request::SubmitJob(call::SubmitJob { job, .. }) if job.deploy.is_none() && !job.boot => {
            for step in [&job.before, &job.run, &job.check, &job.after] {
                if let Some(call) = step
                    && action_changes(api, caller, &call.action, &call.arguments).await
                {
                    return true;
                }
            }
            false
        }
        // The requests of the plan list the nodes by name.
        Request::PlanUndo { .. } => true,
        other => other.has_effect(),
    }
}

async fn action_changes(api: &Api, caller: &Caller, action: &str, arguments: &[String]) -> bool {
    if matches!(Operation::from_call(action, arguments), Operation::Query | Operation::Power(PowerCommand::Status)) {
        return false;
    }
    let Response::Actions(found) = api.ask(Request::Actions, caller).await.whole() else { return true };
    // An action that only the managers have may change machines.
    let known = found.actions.iter().find(|known| known.action == action);
    known.is_none_or(|known| known.changes && !only_read(&known.reads, arguments))
}
