//! Reads the stored state of OS deployment, and decides from it what a node may boot.
//!
//! [`DeploymentRecord`] is written when a deployment is armed and when it ends, and `ProgressRecord` while its
//! installer runs. So a late write about a start or a note can never arm a deployment again. A [`BootRecord`] follows
//! the OS itself, and arms nothing.

pub(crate) mod boot_nodes;
pub mod consent;
pub mod evidence;
mod failures;
pub mod interfaces;
mod key_approval;
pub mod name_servers;
pub mod networks;
pub mod overlay_groups;
pub(crate) mod pins;
pub mod plans;
pub mod profiles;
pub mod reads;
pub mod releases;
pub mod removed_nodes;
mod restore;
pub mod revision_reads;
pub mod revisions;
pub mod status;
mod syncs;
pub(crate) mod version_rules;

use std::collections::BTreeSet;

use aws_lc_rs::digest::{SHA256, digest};
use collective_api::operation::DeployMode;
use collective_api::{DeploymentState, Note, OsProfile, Phase, ProfileKind};
use collective_db::internal_keys::{
    BOOT_SERVER_PREFIX, DEPLOYMENT, DEPLOYMENT_PROGRESS, LAST_BOOT, LEASE_PREFIX, TRUSTED_HOST_KEY,
};
use collective_db::{Entity, Put, ReservationRecord, Values};
use collective_nodes::attributes::{Changed, GROUPS, Lineage, NODERANGE, PRESENT, Source, effective, values_of};
use collective_protocols::election::Expressions;
use collective_types::name::{MemberName, NodeName};
use collective_types::safeguards::{END_WINS, RECOVERY_DISARMS};
use collective_types::time::WallTime;
use data_encoding::HEXLOWER;
use serde::{Deserialize, Serialize};

use crate::deployment::consent::Consent;
use crate::deployment::evidence::Observed;
use crate::jobs::record::JobName;
use crate::lookups::{owner_of, some_of};
use crate::placement::candidates::ElectionSnapshot;

pub(crate) const PENDING_PROFILE: &str = "deployment.pendingprofile";
pub(crate) const PROFILE: &str = "deployment.profile";
pub(crate) const LOCK: &str = "deployment.lock";
pub(crate) const STATE: &str = "deployment.state";
pub(crate) const HOST_KEY: &str = "pubkeys.ssh";
pub(crate) const API_ARMED: &str = "deployment.apiarmed";

/// The last deployment of a node.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub struct DeploymentRecord {
    pub(crate) id: String,
    /// Empty if the record only overrules a deployment that this member has not received.
    pub profile: String,
    /// The hash of the profile as it was deployed.
    pub(crate) digest: String,
    /// The generation of the roster. A recovery may have lost the record that ended the deployment.
    pub(crate) generation: u64,
    /// Who deployed: `user@member`.
    pub(crate) by: String,
    /// Never `Installing`, which follows from the progress. A diskless deployment arms nothing, so it begins as `Done`.
    pub(crate) state: DeploymentState,
    pub(crate) since_ms: u64,
    pub(crate) detail: String,
    /// The start times of the reservations that the node had when it was armed; none from releases before 0.5.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub(crate) reservations: Option<Vec<u64>>,
    /// The version of the profile; none for a diskless deployment of release 0.5.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub(crate) version: Option<String>,
    /// Only for a diskless deployment: the node's own `deployment.profile` before, which a cancellation brings back.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub(crate) former_profile: Option<String>,
    /// The phase in which it has ended without a report. The installer may still send one.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub(crate) presumed: Option<Phase>,
    /// The end of the log of a failed installer.
    #[serde(default, skip_serializing_if = "String::is_empty")]
    pub(crate) log: String,
    /// Whether the node's assignment was stored with it, which release 0.6 did not do.
    #[serde(default)]
    pub(crate) has_assignment: bool,
    /// The job that has armed it.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub(crate) job: Option<JobName>,
    /// What its installer may erase; none from release 0.6.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub(crate) consent: Option<Consent>,
}

impl DeploymentRecord {
    /// Returns whether a reservation was there when the deployment was armed. Their timestamps cannot be compared,
    /// because they may come from the clocks of different members.
    pub(crate) fn overrides(&self, reservation: &ReservationRecord) -> bool {
        match &self.reservations {
            Some(known) => known.contains(&reservation.since_ms),
            None => reservation.since_ms < self.since_ms,
        }
    }
}

/// The starts of a deployment's installer.
#[derive(Clone, Debug, Default, Serialize, Deserialize)]
pub(crate) struct ProgressRecord {
    /// The ID of the deployment.
    pub(crate) id: String,
    /// The hash of each start's ticket. The tickets themselves are stored nowhere.
    pub(crate) tickets: Vec<String>,
    pub(crate) member: Option<MemberName>,
    pub(crate) since_ms: u64,
    pub(crate) note: String,
    /// Whether the installer has fetched a template, and whether it has sent a report itself.
    #[serde(default)]
    pub(crate) has_fetched: bool,
    #[serde(default)]
    pub(crate) has_reported: bool,
}

impl ProgressRecord {
    pub(crate) fn has_ticket(&self, ticket: &str) -> bool {
        self.tickets.contains(&short_hash(ticket.as_bytes()))
    }
}

/// The last boot of a diskless profile, or the first boot of an image that was written to a disk.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub struct BootRecord {
    /// The time of the deployment record that it follows. Any other deployment record is newer than this boot.
    pub(crate) follows_ms: Option<u64>,
    pub profile: String,
    pub version: String,
    pub is_diskless: bool,
    /// The hash of its ticket.
    pub ticket: String,
    pub(crate) member: Option<MemberName>,
    pub(crate) phase: Phase,
    pub(crate) since_ms: u64,
    pub(crate) detail: String,
    #[serde(default, skip_serializing_if = "String::is_empty")]
    pub(crate) log: String,
    /// How many boots of this version have begun since one was running.
    pub(crate) attempts: u8,
    /// The hash of the host key that it has reported.
    pub(crate) host_key: Option<String>,
    /// The key itself, if it must not replace the one in `pubkeys.ssh`, or not without a proof.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub(crate) withheld_key: Option<WithheldKey>,
    /// The hash of the key in `pubkeys.ssh`, if an earlier boot has put it there.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub(crate) earlier_key: Option<String>,
    /// Whether that key is denied the secrets of an image, or a place in `pubkeys.ssh`.
    pub is_untrusted: bool,
    /// The boot ID that its manager has read during the last delivery.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub(crate) boot_id: Option<String>,
    /// Whether the version is not the one that the node was assigned. Anybody can claim one, so it selects no files.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub is_unassigned: bool,
    /// None if a member of release 0.6 has written the record.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub(crate) observed: Option<Observed>,
}

/// A host key that waits for a proof, or for `os sync --trust`.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub(crate) struct WithheldKey {
    pub(crate) key: String,
    /// The hash of the value in `pubkeys.ssh` that it would replace.
    pub(crate) instead_of: String,
}

/// The stored profiles and deployments at one moment.
#[derive(Clone, Copy)]
pub struct BootData<'a> {
    pub values: &'a Values,
    /// The generation of the current roster.
    pub generation: u64,
    pub now: WallTime,
}

impl BootData<'_> {
    /// Returns the record of a node. Of concurrent records, one that is not armed wins.
    pub(crate) fn record(self, node: &NodeName) -> Option<DeploymentRecord> {
        self.values.node_attribute(node, DEPLOYMENT)?;
        let texts = self.values.all(&Entity::Node(node.clone()), DEPLOYMENT);
        let records = texts.iter().filter_map(|text| serde_json::from_str::<DeploymentRecord>(text).ok());
        records.min_by_key(|record| END_WINS.prefers(record.state.is_armed(), || !record.state.is_armed()))
    }

    pub(crate) fn progress(self, node: &NodeName, record: &DeploymentRecord) -> ProgressRecord {
        let stored = self.values.node_attribute(node, DEPLOYMENT_PROGRESS);
        match stored.and_then(|text| serde_json::from_str::<ProgressRecord>(text).ok()) {
            Some(progress) if progress.id == record.id => progress,
            _ => ProgressRecord { id: record.id.clone(), ..ProgressRecord::default() },
        }
    }

    /// Returns when an installer last started on a node, for whichever deployment.
    pub(crate) fn last_installer_ms(self, node: &NodeName) -> Option<u64> {
        let progress: ProgressRecord =
            serde_json::from_str(self.values.node_attribute(node, DEPLOYMENT_PROGRESS)?).ok()?;
        Some(progress.since_ms)
    }

    /// Returns the time that a boot of the node records in [`BootRecord::follows_ms`].
    pub(crate) fn deployed_ms(self, node: &NodeName) -> Option<u64> {
        self.record(node).filter(|record| !record.profile.is_empty()).map(|record| record.since_ms)
    }

    /// Returns the last boot of a node, unless a deployment is newer.
    pub fn last_boot(self, node: &NodeName) -> Option<BootRecord> {
        self.stored_boot(node).filter(|boot| boot.follows_ms == self.deployed_ms(node))
    }

    /// Like [`Self::last_boot`], even if a deployment is newer.
    pub(crate) fn stored_boot(self, node: &NodeName) -> Option<BootRecord> {
        serde_json::from_str(self.values.node_attribute(node, LAST_BOOT)?).ok()
    }

    /// Returns the last boot of a node, if the next one is going to report, too.
    pub fn reporting_boot(self, node: &NodeName) -> Option<BootRecord> {
        let profile = self.profile(&self.boots(node, |_| true)?)?;
        let reports = profile.kind == ProfileKind::Diskless && profile.reports();
        self.stored_boot(node).filter(|boot| reports && boot.is_diskless)
    }

    /// Returns the boot that a ticket belongs to.
    pub fn boot_of_ticket(self, node: &NodeName, ticket: &str) -> Option<BootRecord> {
        self.last_boot(node).filter(|boot| boot.ticket == short_hash(ticket.as_bytes()))
    }

    /// Returns the installation that a ticket belongs to, if its end is not known yet.
    pub fn installation_of_ticket(self, node: &NodeName, ticket: &str) -> Option<DeploymentRecord> {
        let record = self.record(node)?;
        let is_open = if record.presumed.is_some() {
            record.generation == self.generation && !has_lock(self.values, node, "locked")
        } else {
            record.state.is_armed() && self.why_void(node, &record).is_none()
        };
        (is_open && self.progress(node, &record).has_ticket(ticket)).then_some(record)
    }

    /// Returns the deployment for which a node may receive an installer.
    pub(crate) fn armed(self, node: &NodeName) -> Option<DeploymentRecord> {
        let record = self.record(node).filter(|record| record.state.is_armed())?;
        self.deployment(node)?.is_armed().then_some(record)
    }

    /// Returns the version of an installer that is armed on a node.
    pub fn armed_installer(self, node: &NodeName) -> Option<OsProfile> {
        let record = self.armed(node)?;
        self.profile_version(&record.profile, record.version.as_ref()?)
    }

    /// Returns the node's diskless deployment, if the node has not booted it and would still do so.
    pub(crate) fn unbooted_diskless(self, node: &NodeName) -> Option<DeploymentRecord> {
        let record = self.record(node).filter(|record| record.former_profile.is_some())?;
        let is_in_effect = record.state != DeploymentState::Cancelled
            && self.values.node_attribute(node, PROFILE) == Some(record.profile.as_str());
        (is_in_effect && self.last_boot(node).is_none()).then_some(record)
    }

    /// Returns whether a deployment has assigned a revision that takes effect at the node's next boot. A wipe assigns
    /// nothing.
    pub(crate) fn is_deployment_pending(self, node: &NodeName) -> bool {
        let pending = self.unbooted_diskless(node).or_else(|| self.armed(node));
        pending.is_some_and(|record| DeployMode::from_name(&record.profile) != DeployMode::Wipe)
    }

    /// Returns why a record that is stored as armed does not count.
    fn why_void(self, node: &NodeName, record: &DeploymentRecord) -> Option<&'static str> {
        if RECOVERY_DISARMS.forbids(record.generation != self.generation) {
            return Some("the collective was recovered");
        }
        why_withdrawn(self.values, node, record)
    }

    /// Returns the name of the profile that a node would boot, given the names of the diskless ones.
    pub fn boots(self, node: &NodeName, is_diskless: impl Fn(&str) -> bool) -> Option<String> {
        match self.armed(node) {
            Some(record) => Some(record.profile),
            None => Some(value_of(self.values, node, PROFILE)).filter(|name| is_diskless(name)),
        }
    }
}

/// Returns why the attributes of a node forbid its deployment.
fn why_withdrawn(source: &impl Source, node: &NodeName, record: &DeploymentRecord) -> Option<&'static str> {
    if has_lock(source, node, "locked") {
        return Some("the node is locked");
    }
    if source.node_attribute(node, PENDING_PROFILE) != Some(record.profile.as_str()) {
        return Some("deployment.pendingprofile was changed");
    }
    None
}

/// Adds the removal of each armed deployment that these puts withdraw: they lock its node, or change its pending
/// profile, its machine or its disks. Otherwise an undo, import or restore that brought the old attributes back would
/// arm it again.
///
/// Returns a warning about the nodes whose machine or disks change.
pub(crate) fn disarm_withdrawn(data: BootData<'_>, puts: &mut Vec<Put>) -> Option<Note> {
    let is_relevant = |put: &&Put| {
        [PENDING_PROFILE, LOCK, GROUPS, NODERANGE].contains(&&*put.attribute) || Consent::depends_on(&put.attribute)
    };
    let mut nodes = Vec::new();
    for put in puts.iter().filter(is_relevant) {
        match &put.entity {
            Entity::Node(node) => nodes.push(node),
            _ => {
                nodes = data.values.nodes().collect();
                break;
            }
        }
    }
    nodes.dedup();
    let records = nodes.into_iter().filter_map(|node| Some((node, data.record(node)?)));
    let armed: Vec<_> = records.filter(|(_, record)| record.state.is_armed()).collect();
    if armed.is_empty() {
        return None;
    }
    let changes = puts.iter().filter_map(|put| Some((owner_of(&put.entity)?, &*put.attribute, put.value.as_deref())));
    let after = Changed::new(data.values, changes);
    let mut removals = Vec::new();
    let mut changed = Vec::new();
    for (node, record) in armed {
        if why_withdrawn(data.values, node, &record).or_else(|| why_withdrawn(&after, node, &record)).is_none() {
            let consent = record.consent.unwrap_or_else(|| Consent::new(data.values, node, &record.profile));
            if consent.why_void(&after, node, &record.profile).is_none() {
                continue;
            }
            changed.push(node.clone());
            removals.push(put(node, PENDING_PROFILE, None));
        }
        removals.push(put(node, DEPLOYMENT, None));
        removals.push(put(node, STATE, Some(DeploymentState::Cancelled.word())));
    }
    puts.extend(removals);
    (!changed.is_empty()).then(|| {
        let nodes = some_of(&changed);
        Note::warning(format!("this cancels the armed deployment of {nodes}, which was for another machine or disk"))
    })
}

/// Removes the puts of an undo or restore that would contradict the deployment of a node, which neither brings back.
/// Returns the nodes that would have looked armed.
pub(crate) fn keep_deployments(data: BootData<'_>, puts: &mut Vec<Put>) -> Vec<NodeName> {
    let is_armed = |word: &str| [Phase::Waiting, Phase::Installing, Phase::Booting].map(Phase::word).contains(&word);
    let (mut seemingly_armed, mut withdrawn) = (BTreeSet::new(), BTreeSet::new());
    for put in puts.iter() {
        match (&put.entity, &*put.attribute, put.value.as_deref()) {
            (Entity::Node(node), STATE, Some(word)) if is_armed(word) => seemingly_armed.insert(node.clone()),
            (Entity::Node(node), DEPLOYMENT, None) => withdrawn.insert(node.clone()),
            _ => false,
        };
    }
    puts.retain(|put| match (&put.entity, &*put.attribute) {
        (Entity::Node(node), STATE) if withdrawn.contains(node) => !put.value.as_deref().is_some_and(is_armed),
        (Entity::Node(node), STATE) => !seemingly_armed.contains(node) && data.record(node).is_none(),
        (Entity::Node(node), PENDING_PROFILE) => withdrawn.contains(node) || !seemingly_armed.contains(node),
        _ => true,
    });
    seemingly_armed.into_iter().filter(|node| data.armed(node).is_none()).collect()
}

/// Returns whether puts come from a deployment request, whose right covers the attributes that it sets.
pub(crate) fn is_deployment_write(puts: &[Put]) -> bool {
    let records = [DEPLOYMENT, DEPLOYMENT_PROGRESS, LAST_BOOT, TRUSTED_HOST_KEY];
    let is_record = |put: &Put| put.value.is_some() && records.contains(&&*put.attribute);
    if let [Put { entity: Entity::Settings, attribute, .. }] = puts {
        return attribute.starts_with(BOOT_SERVER_PREFIX) || attribute.starts_with(LEASE_PREFIX);
    }
    // A rename moves the records, too.
    puts.iter().any(is_record) && !puts.iter().any(|put| &*put.attribute == PRESENT)
}

/// Returns whether the `deployment.lock` of a node, own or inherited, contains a word.
pub(crate) fn has_lock(source: &impl Source, node: &NodeName, word: &str) -> bool {
    value_of(source, node, LOCK).split(',').any(|found| found.trim() == word)
}

/// Returns whether a node gets its secrets after boots that the collective has not started. An expression does not
/// count, because users could change its inputs.
pub(crate) fn trusts_every_boot(source: &impl Source, node: &NodeName) -> bool {
    effective(source, node, API_ARMED).is_some_and(|found| found.value == "continuous")
}

/// Returns the value that applies to a node; blank if it has none.
pub fn value_of(source: &impl Source, node: &NodeName, attribute: &str) -> String {
    values_of(&Lineage::new(source, node), node, &[attribute]).concat()
}

/// Returns the members that may serve a node.
pub(crate) fn candidates_of(
    election: &ElectionSnapshot,
    values: &Values,
    node: &NodeName,
    expressions: &mut Expressions,
) -> Vec<MemberName> {
    election.elect(values, node, || None, expressions).ranked.into_iter().map(|ranked| ranked.member).collect()
}

pub(crate) fn put(node: &NodeName, attribute: &str, value: Option<&str>) -> Put {
    Put { entity: Entity::Node(node.clone()), attribute: attribute.into(), value: value.map(str::to_owned) }
}

pub(crate) fn put_json(node: &NodeName, attribute: &str, record: &impl Serialize) -> Put {
    put(node, attribute, serde_json::to_string(record).ok().as_deref())
}

/// Returns the first 128 bits of the SHA-256 hash, in hexadecimal.
pub fn short_hash(bytes: &[u8]) -> String {
    HEXLOWER.encode(&digest(&SHA256, bytes).as_ref()[..16])
}
