//! The consent to erase disks. It names a machine and its disks, and ends when either changes.

use std::collections::{BTreeMap, BTreeSet};

use collective_api::operation::DeployMode;
use collective_nodes::attributes::Source;
use collective_types::name::NodeName;
use collective_types::safeguards::CONSENT_NAMES_MACHINE;
use serde::{Deserialize, Serialize};

use crate::deployment::interfaces::model_of;
use crate::deployment::value_of;
use crate::jobs::record::JobName;

/// The attributes with the disks that an installation and a wipe erase.
const STORAGE: &str = "deployment.storage";
pub(crate) const WIPE_DISKS: &str = "deployment.wipedisks";
/// The attributes that identify a machine, beside its MAC addresses.
const IDENTIFIERS: [&str; 2] = ["id.serial", "id.uuid"];

/// What a user has agreed to erase.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub(crate) struct Consent {
    /// The MAC addresses from which the node may boot.
    hwaddrs: BTreeSet<String>,
    /// Those identifiers that were known. Discovery may add the others later.
    identifiers: BTreeMap<String, String>,
    disks: String,
}

/// The consent for a node that a job has yet to arm.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub(crate) struct JobConsent {
    pub(crate) job: JobName,
    pub(crate) consent: Consent,
}

impl Consent {
    /// Returns the consent to deploy a profile to a node as it is now.
    pub(crate) fn new(source: &impl Source, node: &NodeName, profile: &str) -> Self {
        let mut hwaddrs = BTreeSet::new();
        for interface in model_of(source, node).iter().filter(|interface| interface.is_bootable()) {
            hwaddrs.extend(interface.ethernet_addresses().map(|hwaddr| hwaddr.to_ascii_lowercase()));
        }
        let mut identifiers =
            BTreeMap::from(IDENTIFIERS.map(|name| (name.to_owned(), value_of(source, node, name).to_lowercase())));
        identifiers.retain(|_, value| !value.is_empty());
        let attribute = if DeployMode::from_name(profile) == DeployMode::Wipe { WIPE_DISKS } else { STORAGE };
        Self { hwaddrs, identifiers, disks: value_of(source, node, attribute) }
    }

    /// Returns why it does not cover the node any more.
    pub(crate) fn why_void(&self, source: &impl Source, node: &NodeName, profile: &str) -> Option<&'static str> {
        let present = Self::new(source, node, profile);
        let is_same_machine = (self.hwaddrs.is_empty() || self.hwaddrs == present.hwaddrs)
            && self.identifiers.iter().all(|(name, value)| present.identifiers.get(name) == Some(value));
        if !CONSENT_NAMES_MACHINE.requires(is_same_machine) {
            return Some("its MAC addresses, serial number or UUID have changed since the deployment was confirmed");
        }
        (self.disks != present.disks).then_some("the disks to erase have changed since the deployment was confirmed")
    }

    /// Returns whether a consent depends directly on an attribute.
    pub(crate) fn depends_on(attribute: &str) -> bool {
        attribute.starts_with("net.") || IDENTIFIERS.contains(&attribute) || [STORAGE, WIPE_DISKS].contains(&attribute)
    }
}
