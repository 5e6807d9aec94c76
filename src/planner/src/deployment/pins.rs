//! Reads how a node is recognized: by the pinned key of its TPM, or by its trusted host key.

use collective_api::{Phase, PinState, TPM_KEY, TpmPin, Trust};
use collective_db::internal_keys::{PIN_EXCEPTION, TRUSTED_HOST_KEY};
use collective_db::{Entity, Put, Values};
use collective_nodes::attributes::{PRESENT, Source};
use collective_types::name::NodeName;
use serde::{Deserialize, Serialize};

use crate::deployment::revision_reads::running_boot;
use crate::deployment::{BootData, HOST_KEY, put_json, short_hash};

/// A host key of a pinned node that was trusted without a proof.
#[derive(Debug, Serialize, Deserialize)]
struct PinException {
    /// The hash of the key.
    host_key: String,
    /// Until when its TPM may replace the pinned one; none for the key of a system that is no image.
    replaces_until_ms: Option<u64>,
}

/// Returns the pinned key of a node's TPM.
pub(crate) fn pinned_key<'a>(source: &'a impl Source, node: &NodeName) -> Option<&'a str> {
    source.node_attribute(node, TPM_KEY).filter(|key| !key.is_empty())
}

/// Removes the puts of an import, undo or restore that would replace or clear the pin of a node that stays. Returns these
/// nodes.
pub(crate) fn keep_pins(values: &Values, puts: &mut Vec<Put>) -> Vec<NodeName> {
    let removals = puts.iter().filter(|put| &*put.attribute == PRESENT && put.value.is_none());
    let removed: std::collections::BTreeSet<_> = removals.map(|put| put.entity.clone()).collect();
    let mut kept = Vec::new();
    puts.retain(|put| {
        let Entity::Node(node) = &put.entity else { return true };
        if &*put.attribute != TPM_KEY || removed.contains(&put.entity) {
            return true;
        }
        let replaces = pinned_key(values, node).is_some_and(|key| put.value.as_deref() != Some(key));
        if replaces {
            kept.push(node.clone());
        }
        !replaces
    });
    kept
}

impl BootData<'_> {
    pub(crate) fn is_pinned(self, node: &NodeName) -> bool {
        pinned_key(self.values, node).is_some()
    }

    pub(crate) fn pin(self, node: &NodeName) -> Option<TpmPin> {
        let key = pinned_key(self.values, node)?.to_owned();
        let state = match self.pin_exception(node).map(|exception| exception.replaces_until_ms) {
            Some(None) => PinState::Suspended,
            Some(Some(until_ms)) if self.now.0 < until_ms => PinState::Replaceable,
            _ => PinState::Enforced,
        };
        Some(TpmPin { key, state })
    }

    /// Returns the exception for the host key that is trusted now.
    fn pin_exception(self, node: &NodeName) -> Option<PinException> {
        let exception: PinException = serde_json::from_str(self.values.node_attribute(node, PIN_EXCEPTION)?).ok()?;
        let trusted = self.values.node_attribute(node, TRUSTED_HOST_KEY)?;
        (exception.host_key == short_hash(trusted.as_bytes())).then_some(exception)
    }

    /// Returns the put that exempts a host key from the node's pin, if it has one.
    pub(crate) fn put_pin_exception(self, node: &NodeName, key: &str, replaces_until_ms: Option<u64>) -> Option<Put> {
        let exception = PinException { host_key: short_hash(key.as_bytes()), replaces_until_ms };
        self.is_pinned(node).then(|| put_json(node, PIN_EXCEPTION, &exception))
    }

    /// Returns whether only its TPM can make a host key trusted while the node runs this profile.
    pub(crate) fn needs_proof(self, node: &NodeName, profile: &str) -> bool {
        self.is_pinned(node) && self.profile(profile).is_none_or(|profile| profile.is_image())
    }

    /// Returns how a node is recognized; none if no machine would get its secrets.
    pub(crate) fn trust(self, node: &NodeName) -> Option<Trust> {
        if self.pin(node).is_some_and(|pin| pin.state != PinState::Suspended) {
            return Some(Trust::Tpm);
        }
        self.has_trusted_host_key(node).then_some(Trust::HostKey)
    }

    fn has_trusted_host_key(self, node: &NodeName) -> bool {
        let trusted = self.values.node_attribute(node, TRUSTED_HOST_KEY);
        trusted.is_some() && trusted == self.values.node_attribute(node, HOST_KEY)
    }

    /// Returns the boot ID of a running node, if its manager can compare that over SSH with the trusted key.
    pub fn running_boot_id(self, node: &NodeName) -> Option<String> {
        if !self.has_trusted_host_key(node) {
            return None;
        }
        running_boot(self, node).filter(|boot| boot.phase == Phase::Running)?.boot_id
    }
}
