//! Tells the values that Collective has observed or assigned on a node from those that users configure.
//!
//! An inventory file is older than the last boot. So an import neither overwrites nor prunes these values, and the
//! native export omits them.

use collective_api::{DeploymentState, TPM_KEY};
use collective_db::internal_keys::{ASSIGNED_REVISION, DEPLOYMENT, DEPLOYMENT_PROGRESS, LAST_BOOT, TRUSTED_HOST_KEY};
use collective_db::{Entity, Values};
use collective_nodes::attributes::{EVERYTHING, Source};
use collective_nodes::schema::{INDEX, bmc_network, bmc_password};
use collective_types::name::{GroupName, NodeName};

use crate::attributes::indexes::AUTO;
use crate::deployment::revisions::{Assignment, Cause};
use crate::deployment::{DeploymentRecord, LOCK, PENDING_PROFILE, PROFILE, STATE};

const HOST_KEY: &str = "pubkeys.ssh";
/// The attributes that describe the progress of a deployment or a boot. Only Confluent sets the last four.
const DEPLOYMENT_STATE: [&str; 6] = [
    STATE,
    "deployment.state_detail",
    "deployment.state_last_updated",
    "deployment.stagedprofile",
    "deployment.client_ip",
    "deployment.sealedapikey",
];
/// The attributes that record a contact with the BMC.
const OF_BMC: [&str; 6] = [
    bmc_network::FORMER,
    bmc_network::PENDING,
    "pubkeys.tls_hardwaremanager",
    "pubkeys.ssh_hardwaremanager",
    bmc_password::CHANGED,
    bmc_password::PENDING,
];

/// Returns whether Collective maintains this attribute of a stored node, whether or not it has a value now.
pub(super) fn is_observed(values: &Values, node: &NodeName, attribute: &str) -> bool {
    let own = |name| values.node_attribute(node, name);
    let has_run = || own(LAST_BOOT).is_some() || is_deployed(values, node);
    match attribute {
        INDEX => own(INDEX).is_some() && numbers_nodes(values),
        PROFILE | PENDING_PROFILE => is_deployed(values, node),
        LOCK => is_locked_by_installation(values, node),
        HOST_KEY => has_run() || own(TRUSTED_HOST_KEY).is_some(),
        TPM_KEY => own(TPM_KEY).is_some(),
        // A withdrawn deployment leaves no record, only this state.
        _ if DEPLOYMENT_STATE.contains(&attribute) => {
            has_run() || own(STATE) == Some(DeploymentState::Cancelled.word())
        }
        _ => false,
    }
}

/// Returns whether an attribute is a fingerprint of a BMC, or the state of its password or address. A file may set these, but
/// an export omits them.
pub(super) fn is_bmc_record(attribute: &str) -> bool {
    OF_BMC.contains(&attribute)
}

/// Returns whether `id.index` is assigned automatically.
pub(super) fn numbers_nodes(values: &Values) -> bool {
    GroupName::new(EVERYTHING).is_ok_and(|everything| values.group_attribute(&everything, INDEX) == Some(AUTO))
}

/// Returns whether this collective has deployed a node.
fn is_deployed(values: &Values, node: &NodeName) -> bool {
    let own = |name| values.node_attribute(node, name);
    // The cancellation of a deployment that never existed leaves a record without a profile.
    let record = own(DEPLOYMENT).and_then(|text| serde_json::from_str::<DeploymentRecord>(text).ok());
    if record.is_some_and(|record| !record.profile.is_empty()) || own(DEPLOYMENT_PROGRESS).is_some() {
        return true;
    }

    // A restore and the undo of a removal bring back only the assignment.
    let assignment = own(ASSIGNED_REVISION).and_then(|text| serde_json::from_str::<Assignment>(text).ok());
    assignment.is_some_and(|it| it.cause == Cause::Deployment || it.follows_ms.is_some())
}

/// Returns whether `autolock` has locked a node. No installation ends on a locked node, so any other lock is newer
/// than the record of that end.
fn is_locked_by_installation(values: &Values, node: &NodeName) -> bool {
    let entity = Entity::Node(node.clone());
    values.get(&entity, LOCK) == Some("locked")
        && values.get(&entity, DEPLOYMENT_PROGRESS).is_some()
        && values.get(&entity, DEPLOYMENT).is_some()
        && values.written_at(&entity, LOCK) <= values.written_at(&entity, DEPLOYMENT)
}
