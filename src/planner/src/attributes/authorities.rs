//! Keeps a write from deleting an SSH certificate authority without which members could not log in to a node.
//!
//! During a rotation, each sync records that its node has the new authority. The old one may go once every node that
//! could have received it has that record.

use collective_api::operation::DeployMode;
use collective_api::{
    DeploymentState, ErrorCode, Note, OLD_SSH_AUTHORITY, Question, Refusal, SSH_AUTHORITY, Topic, call,
};
use collective_db::{Entity, Put};
use collective_nodes::attributes::{EVERYTHING, Source, effective};
use collective_nodes::ssh::public_key;
use collective_types::name::{GroupName, NodeName};
use zeroize::Zeroizing;

use crate::audit_text::AuditTarget;
use crate::deployment::{put, short_hash, value_of};
use crate::lookups::some_of;
use crate::planner::Planner;
use crate::plans::PlannedWrite;
use crate::requests::{Audit, Write};

/// The internal attribute of a node with the hash of the public key that it has received during the last rotation.
const RECEIVED_AUTHORITY: &str = "!received-authority";

/// Why a node may trust an authority.
#[derive(Clone, Copy, PartialEq, Eq)]
enum Dependence {
    /// It may have fetched the authority, and cannot be synced yet.
    Booting,
    /// It has a host key, so it can be synced.
    HostKey,
    /// Its profile may have installed the authority, but it has no host key.
    Deployed,
}

impl Audit for call::RecordAuthority {
    fn audit_target(&self) -> AuditTarget {
        AuditTarget::new(&self.node)
    }
}

impl Write for call::RecordAuthority {
    fn plan(&self, planner: &Planner, _: bool) -> Result<PlannedWrite, Refusal> {
        let Self { node, public_key: key } = self;
        if !planner.values.node_exists(node) {
            return Err(Refusal::new(ErrorCode::NotFound, format!("node {node} not found"), "collective node list"));
        }
        let puts = vec![put(node, RECEIVED_AUTHORITY, Some(&short_hash(key.as_bytes())))];
        Ok(PlannedWrite { puts, message: format!("{node} trusts the authority"), ..PlannedWrite::default() })
    }
}

impl Planner {
    /// Asks before a plan deletes the old authority of `everything` too early, and warns of each authority that it takes
    /// from nodes. Its values must not be sealed yet.
    pub(crate) fn guard_authorities(&self, PlannedWrite { puts, notes, questions, .. }: &mut PlannedWrite) {
        if self.drops_authority(puts, OLD_SSH_AUTHORITY)
            && let Some((reason, hint)) = self.why_old_authority_is_needed()
        {
            let question = Question::new(Topic::OldAuthority, format!("the old authority stays, because {reason}"));
            questions.push(Question { hint: hint.to_owned(), ..question });
            notes.push(Note::warning(format!("this deletes the old authority, although {reason}")));
        }
        if self.drops_authority(puts, SSH_AUTHORITY) {
            let nodes: Vec<_> = self.values.nodes().filter(|node| self.dependence(node).is_some()).cloned().collect();
            if !nodes.is_empty() {
                notes.push(Note::warning(format!("this deletes the SSH certificate authority with which members log in to {}; to replace it safely", some_of(&nodes))).with_command("collective os ca rotate"));
            }
        }
    }

    /// Returns whether puts replace an authority of `everything`, and keep it under neither name.
    fn drops_authority(&self, puts: &[Put], attribute: &str) -> bool {
        let written = |name: &str| puts.iter().find(|put| &*put.attribute == name && put.entity == everything());
        if written(attribute).is_none() {
            return false;
        }
        let Some(key) = self.common_authority(attribute) else { return false };
        let mut new = [SSH_AUTHORITY, OLD_SSH_AUTHORITY].into_iter().filter_map(written);
        !new.any(|put| put.value.as_deref().and_then(public_key).as_ref() == Some(&key))
    }

    /// Returns the public key of an authority of `everything`.
    fn common_authority(&self, attribute: &str) -> Option<String> {
        let stored = self.values.get(&everything(), attribute)?;
        public_key(&Zeroizing::new(self.sealer().keyring().read(attribute, stored)?))
    }

    /// Returns the reason and the remedy, if a node is not known to have the current authority.
    fn why_old_authority_is_needed(&self) -> Option<(String, &'static str)> {
        let current = self.common_authority(SSH_AUTHORITY).map(|key| short_hash(key.as_bytes())).unwrap_or_default();
        let mut booting = Vec::new();
        let mut unsynced = Vec::new();
        for node in self.values.nodes() {
            if self.values.node_attribute(node, RECEIVED_AUTHORITY) == Some(&current) {
                continue;
            }
            match self.dependence(node) {
                Some(Dependence::Booting) => booting.push(node.clone()),
                Some(Dependence::HostKey | Dependence::Deployed) => unsynced.push(node.clone()),
                None => {}
            }
        }
        if !booting.is_empty() {
            let reason = format!("{} may be booting with only that one", some_of(&booting));
            return Some((reason, "wait for them: collective deploy --wait"));
        }
        let hint = Topic::OldAuthority.rule().hint;
        (!unsynced.is_empty()).then(|| (format!("{} may trust only that one", some_of(&unsynced)), hint))
    }

    fn dependence(&self, node: &NodeName) -> Option<Dependence> {
        // A node with an authority of its own, or with a blank one, has never received that of `everything`.
        let own = effective(&self.values, node, SSH_AUTHORITY).map(|found| found.value);
        if own != self.values.get(&everything(), SSH_AUTHORITY) {
            return None;
        }
        let deployment = self.boot_data().deployment(node);
        if deployment.as_ref().is_some_and(|it| it.state == DeploymentState::Installing) {
            return Some(Dependence::Booting);
        }
        if !value_of(&self.values, node, "pubkeys.ssh").is_empty() {
            return Some(Dependence::HostKey);
        }
        let done = deployment.filter(|it| it.state == DeploymentState::Done)?;
        (DeployMode::from_name(&done.profile) != DeployMode::Wipe).then_some(Dependence::Deployed)
    }
}

fn everything() -> Entity {
    Entity::Group(GroupName::new(EVERYTHING).expect("a valid name"))
}
