//! Performs an operation with the requests of Collective's own API.

mod attributes;
mod deployment;
mod groups;
mod hardware;
mod managers;
mod nodes;
mod sensors;

use collective_api::call;
use collective_api::{AttributeChanges, Target, Wait};
use serde_json::json;

use crate::backend::Backend;
use crate::error::Error;
use crate::operation::Operation;
use crate::reply::{Reply, message};

pub(crate) async fn perform(backend: &dyn Backend, operation: Operation) -> Result<Reply, Error> {
    if let Some(changes) = operation.changes() {
        deployment::refuse_pending_profile(changes)?;
    }
    match operation {
        Operation::List(children) => Ok(fixed_children(children)),
        Operation::ListNodes => {
            let found = backend.call(call::ListNodes { nodes: None, stale: false }).await?;
            Ok(collections(found.nodes))
        }
        Operation::ListGroups => Ok(collections(groups::list(backend).await?)),
        Operation::CreateNodes { names, changes } => nodes::create(backend, names, changes).await,
        Operation::CreateGroup { group, changes } => groups::create(backend, group, changes).await,
        Operation::Abbreviate(names) => nodes::abbreviate(backend, &names).await,
        Operation::Nodes(scope, operation) => {
            nodes::perform(backend, &managers::resolve(backend, scope).await?, operation).await
        }
        Operation::Group(group, operation) => groups::perform(backend, group, operation).await,
    }
}

fn fixed_children(children: &[&str]) -> Reply {
    Reply::Children(children.iter().map(|&child| child.to_owned()).collect())
}

/// Lists nodes or groups, each of which is a collection.
fn collections(names: Vec<impl std::fmt::Display>) -> Reply {
    Reply::Children(names.iter().map(|name| format!("{name}/")).collect())
}

/// Reports that nodes or groups were `created` or `deleted`.
fn report_each<'a>(event: &str, names: impl IntoIterator<Item = &'a str>) -> Reply {
    Reply::Messages(names.into_iter().map(|name| message(&json!({ event: name }))).collect())
}

/// Changes attributes. The member refuses this for more nodes than a script may change without confirmation.
async fn write(backend: &dyn Backend, target: Target, changes: AttributeChanges) -> Result<(), Error> {
    deployment::refuse_rearming(backend, &target, &changes).await?;
    let AttributeChanges { assignments, clear } = changes;
    if assignments.is_empty() && clear.is_empty() {
        return Ok(());
    }
    let request = call::SetAttributes { target, assignments, clear, wait: Wait::Majority, dry_run: false, yes: false };
    backend.call(request).await.map(drop).map_err(Error::of_parameters)
}
