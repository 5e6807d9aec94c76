//! Raises the questions about the noderange of an action, a job or a setting. The planner raises those of writes to
//! nodes.

use std::time::Duration;

use collective_api::operation::{Operation, PowerCommand};
use collective_api::{
    Answers, Audience, Done, ErrorCode, LIST_ACTIONS, Named, Nodes, Notes, Question, Refusal, Request, Response, Topic,
    call, only_read, settle,
};
use collective_nodes::noderange::exclusions::{may_exclude, may_exclude_by_attribute};
use collective_types::count::count;
use tokio::time::Instant;

use super::api::Api;
use super::caller::Caller;

/// How long the check of dynamic groups may delay an action. A health check reports their wrong names too.
const GROUPS_WITHIN: Duration = Duration::from_secs(1);

/// Returns the notes about the noderange of a request, or refuses the request while it has open questions.
pub(super) async fn check(api: &Api, caller: &Caller, request: &Request) -> Result<Notes, Refusal> {
    let Some(nodes) = request.noderange().filter(|_| !matches!(request.named(), Named::Range(_))) else {
        return Ok(Notes::new());
    };
    let Done { notes, mut questions, .. } = check_exclusions(api, caller, request.previewed(), nodes).await?;
    // A plan shows what the noderange selects, which is how a user finds out whether it is right.
    if request.is_dry_run() || request.has_yes() || matches!(request, Request::PlanUndo { .. }) {
        return Ok(notes);
    }

    let is_counted = Topic::ManyNodes.is_raised_by(request.kind()) && limits_actions(&caller.answers);
    if (is_counted || !questions.is_empty()) && is_change(api, caller, request).await {
        if is_counted {
            questions.extend(question_on_size(api, caller, nodes).await?);
        }
        settle(&caller.answers, questions)?;
    }
    Ok(notes)
}

/// Returns whether the number of the nodes of an action matters. It does not for a program that knows no questions.
fn limits_actions(answers: &Answers) -> bool {
    let topic = if answers.max_nodes.is_some() { Topic::NodeLimit } else { Topic::ManyNodes };
    answers.audience != Audience::Unannounced && topic.is_open(answers)
}

async fn question_on_size(api: &Api, caller: &Caller, noderange: &str) -> Result<Option<Question>, Refusal> {
    let request = Request::Expand(call::Expand { expression: noderange.to_owned(), stale: true });
    let found = match Nodes::try_from(api.ask(request, caller).await.whole()) {
        Ok(found) => found,
        // The action itself reports an invalid noderange.
        Err(refusal) if matches!(refusal.code, ErrorCode::Usage | ErrorCode::BadData | ErrorCode::NotFound) => {
            return Ok(None);
        }
        Err(refusal) => return Err(refusal),
    };

    let nodes = found.nodes.len() - found.not_machines.len();
    let question =
        Question::over_limit(&caller.answers, nodes, format!("{noderange} selects {}", count(nodes, "node")));
    let question = question.or_else(|| Question::about_many(nodes, "change"));
    Ok(question.map(|question| question.covering(&(found.nodes, found.named_at))))
}

async fn check_exclusions(api: &Api, caller: &Caller, request: &Request, nodes: &str) -> Result<Done, Refusal> {
    let check = async |caller: &Caller, for_change| {
        let request = Request::CheckExclusions(call::CheckExclusions { nodes: nodes.to_owned(), for_change });
        Done::try_from(api.ask(request, caller).await.whole())
    };
    if may_exclude(nodes) {
        return check(caller, may_exclude_by_attribute(nodes) && is_change(api, caller, request).await).await;
    }
    if !request.has_effect() && !matches!(request, Request::Expand { .. } | Request::ListNodes { .. }) {
        return Ok(Done::default());
    }
    Ok(check(&caller.until(Instant::now() + GROUPS_WITHIN), false).await.unwrap_or_default())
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
    let operation = Operation::from_call(action, arguments);
    if action == LIST_ACTIONS || matches!(operation, Operation::Query | Operation::Power(PowerCommand::Status)) {
        return false;
    }
    let Response::Actions(found) = api.ask(Request::Actions, caller).await.whole() else { return true };
    // An action that only the managers have may change machines.
    let known = found.actions.iter().find(|known| known.action == action);
    known.is_none_or(|known| known.changes && !only_read(&known.reads, arguments))
}
