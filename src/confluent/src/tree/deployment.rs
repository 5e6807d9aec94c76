//! Refuses the writes with which Confluent's `nodedeploy` starts a deployment.
//!
//! They arm nothing here, but would erase the node's profile and end its unattended reboots. The program ignores errors
//! and resets the node, which then boots as before. Empty values are accepted, because they cancel a deployment.

use collective_api::text::template::value_of;
use collective_api::{AttributeChanges, Target};
use collective_nodes::attributes::{Assignment, parse_assignment};

use crate::backend::Backend;
use crate::error::Error;

const PENDING_PROFILE: &str = "deployment.pendingprofile";
const API_ARMED: &str = "deployment.apiarmed";
const CONTINUOUS: &str = "continuous";

/// Refuses changes that give `deployment.pendingprofile` a value.
pub(super) fn refuse_pending_profile(changes: &AttributeChanges) -> Result<(), Error> {
    if new_values(changes, PENDING_PROFILE).is_empty() {
        Ok(())
    } else {
        Err(refusal(&format!("set {PENDING_PROFILE}")))
    }
}

/// Refuses changes that replace `deployment.apiarmed=continuous` by another value on the target.
pub(super) async fn refuse_rearming(
    backend: &dyn Backend,
    target: &Target,
    changes: &AttributeChanges,
) -> Result<(), Error> {
    if new_values(changes, API_ARMED).iter().all(|value| value == CONTINUOUS) {
        return Ok(());
    }

    let mut entities = backend.attributes(target.clone(), vec![API_ARMED.to_owned()]).await?;
    let mut continuous = entities.find(|entity| value_of(entity, API_ARMED) == Some(CONTINUOUS));
    if continuous.is_none()
        && let Target::Group(group) = target
    {
        // The new value could hide that of another group from its nodes, but not a node's own.
        let nodes = backend.attributes(Target::Nodes(format!("@{group}")), vec![API_ARMED.to_owned()]).await?;
        let mut heirs = nodes.filter(|node| node.attributes.values().any(|value| value.inherited_from.is_some()));
        continuous = heirs.find(|node| value_of(node, API_ARMED) == Some(CONTINUOUS));
    }
    match continuous {
        Some(entity) => Err(refusal(&format!("replace {API_ARMED}={CONTINUOUS} of {}", entity.node))),
        None => Ok(()),
    }
}

/// Returns the values other than empty ones that the changes give to an attribute. The member refuses invalid changes.
fn new_values(changes: &AttributeChanges, name: &str) -> Vec<String> {
    let mut values = Vec::new();
    for assignment in changes.assignments.iter().filter_map(|text| parse_assignment(text).ok()) {
        match assignment {
            Assignment::Set { attribute, value } if attribute.as_str() == name => values.push(value),
            Assignment::Add { attribute, items } if attribute.as_str() == name => values.extend(items),
            _ => {}
        }
    }
    values.retain(|value| !value.is_empty());
    values
}

fn refusal(what: &str) -> Error {
    Error::bad_request(format!(
        "cannot {what}: Confluent's API does not start deployments (use `collective deploy`, or Collective's nodedeploy)"
    ))
}
