//! The resources below `/nodegroups`.

use collective_api::text::template::value_of;
use collective_api::{AttributeChanges, ErrorCode, GroupName, Target, call};
use collective_nodes::attributes::NODERANGE;
use serde_json::json;

use super::{attributes, fixed_children, report_each, write};
use crate::backend::Backend;
use crate::error::Error;
use crate::operation::{GroupOperation, Listing, not_found, refuse_range};
use crate::reply::{Reply, message};

pub(super) async fn list(backend: &dyn Backend) -> Result<Vec<GroupName>, Error> {
    let found = backend.call(call::ListGroups { stale: false }).await?;
    Ok(found.groups.into_iter().map(|summary| summary.group).collect())
}

/// Reads one attribute, because a list of all groups would count the nodes of each.
async fn exists(backend: &dyn Backend, group: &GroupName) -> Result<bool, Error> {
    match backend.attributes(Target::Group(group.clone()), vec![NODERANGE.to_owned()]).await {
        Ok(_) => Ok(true),
        Err(refusal) if refusal.code == ErrorCode::NotFound => Ok(false),
        Err(refusal) => Err(refusal.into()),
    }
}

/// Defines a group, or changes it if it exists.
pub(super) async fn create(backend: &dyn Backend, group: GroupName, changes: AttributeChanges) -> Result<Reply, Error> {
    if exists(backend, &group).await? {
        write(backend, Target::Group(group.clone()), changes).await?;
    } else {
        let request = call::DefineGroups { groups: group.to_string(), assignments: changes.assignments };
        backend.call(request).await.map_err(Error::of_parameters)?;
    }
    Ok(report_each("created", [group.as_str()]))
}

pub(super) async fn perform(
    backend: &dyn Backend,
    group: GroupName,
    operation: GroupOperation,
) -> Result<Reply, Error> {
    if !exists(backend, &group).await? {
        return Err(not_found("group", group.as_str()));
    }

    match operation {
        GroupOperation::List(children) => Ok(fixed_children(children)),
        GroupOperation::Delete => {
            refuse_range(group.as_str())?;
            backend.call(call::RemoveGroups { groups: group.to_string(), dry_run: false }).await?;
            Ok(report_each("deleted", [group.as_str()]))
        }
        GroupOperation::ReadAttributes(listing) => read(backend, group, listing).await,
        GroupOperation::WriteAttributes(listing, changes) => {
            write(backend, Target::Group(group.clone()), changes).await?;
            read(backend, group, listing).await
        }
        GroupOperation::Rename(to) => {
            let renamed = message(&json!({ "oldname": group, "newname": to }));
            backend.call(call::RenameGroup { group, to }).await?;
            Ok(Reply::Messages(vec![renamed]))
        }
    }
}

async fn read(backend: &dyn Backend, group: GroupName, listing: Listing) -> Result<Reply, Error> {
    let mut found = backend.attributes(Target::Group(group.clone()), Vec::new()).await?;
    let entity = found.next().ok_or_else(call::unexpected_response)?;

    // In Confluent, a group that follows a noderange has no list of nodes.
    let nodes = match value_of(&entity, NODERANGE) {
        Some(_) => Vec::new(),
        None => backend.call(call::Expand { expression: format!("@{group}"), stale: false }).await?.nodes,
    };
    Ok(Reply::Messages(attributes::of_group(&entity, &nodes, listing)))
}
