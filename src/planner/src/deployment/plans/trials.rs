//! Keeps a rollout from passing a revision that is known to be bad, and records those that fail a check.

use collective_api::revision::Revision;
use collective_api::{ErrorCode, Refusal};
use collective_db::Put;
use collective_db::internal_keys::{GOOD_REVISION, LAST_BOOT, REJECTED_REVISIONS};
use collective_types::count::count;
use collective_types::name::NodeName;

use crate::deployment::evidence::{IGNORED_UNITS, Observed, Units};
use crate::deployment::plans::{Deployer, plan};
use crate::deployment::revision_reads::running_boot;
use crate::deployment::{put, put_json};
use crate::jobs::record::{StoredJob, Target};
use crate::plans::PlannedWrite;

impl Deployer<'_> {
    /// Records that the revisions which these nodes run have failed the check of a job.
    pub(super) fn reject_revisions(&self, job: &StoredJob, nodes: &[NodeName]) -> PlannedWrite {
        let mut puts = Vec::new();
        for node in nodes {
            let Some(boot) = running_boot(self.data, node) else { continue };
            let running = boot.running_revision();
            if !job.versions().is_some_and(|own| own.parts.contains_key(&running.profile)) {
                continue;
            }
            if self.data.stored_good_revision(node).is_some_and(|good| good.revision == running) {
                puts.push(put(node, GOOD_REVISION, None));
            }
            // Earlier rejections can be dropped, except that of the booted revision, which could still be considered
            // good.
            let mut rejected = self.data.rejected_revisions(node);
            rejected.retain(|revision| *revision == boot.booted_revision() && *revision != running);
            rejected.push(running);
            puts.push(put_json(node, REJECTED_REVISIONS, &rejected));
        }
        plan(puts, format!("the check has failed on {}", count(nodes.len(), "node")))
    }

    /// Returns the puts that make all failed units count as new on nodes that have only ever booted the revision under
    /// test, because that revision may be their cause.
    pub(super) fn discard_first_boots(&self, job: &StoredJob, profile: &str, nodes: &[NodeName]) -> Vec<Put> {
        let revisions = self.data.revisions();
        let mut puts = Vec::new();
        for node in nodes {
            if let Some(good) = self.data.good_revision(node).filter(|good| good.is_unproven)
                && revisions.newest(node, profile) == Some(good.revision)
                && let Some(mut boot) = self.data.stored_boot(node)
            {
                boot.observed = Some(Observed { is_trial: true, known_units: Units::new(), ..boot.observed() });
                puts.extend([put_json(node, LAST_BOOT, &boot), put(node, GOOD_REVISION, None)]);
            }
        }
        let gets_another = |node: &NodeName| {
            self.data.stored_boot(node).map(|boot| boot.booted_revision()) != revisions.newest(node, profile)
        };
        // If all nodes already run the revision, the rollout tests nothing new.
        if !puts.is_empty() && !self.nodes_of(job).iter().any(gets_another) {
            puts.clear();
        }
        puts
    }

    /// Refuses to sync a revision with which a node has booted into newly failed units. A sync restarts no service, so
    /// it would succeed without showing that.
    pub(super) fn refuse_broken_revision(
        &self,
        job: &StoredJob,
        node: &NodeName,
        revision: &Revision,
    ) -> Result<(), Refusal> {
        // A canary stands for all nodes of its job.
        let is_canary = job.definition.spec.canary.is_some() && job.status.counts.done == 0;
        let witnesses = if is_canary { self.nodes_of(job) } else { vec![node.clone()] };
        let mut broken = Vec::new();
        let mut works_somewhere = false;
        for witness in &witnesses {
            let boot = self.data.stored_boot(witness).filter(|boot| boot.booted_revision() == *revision);
            let Some(boot) = boot else { continue };
            works_somewhere |= self.data.is_good(witness, &boot);
            if self.data.has_new_failures(witness, &boot) {
                broken.push(witness);
            }
        }
        let Some(witness) = broken.into_iter().find(|witness| *witness == node || !works_somewhere) else {
            return Ok(());
        };
        let message = format!(
            "{witness} has booted this revision with newly failed units (see deploy --log; {IGNORED_UNITS} accepts \
             them)"
        );
        Err(Refusal::new(ErrorCode::Failure, message, format!("collective deploy {witness} --log")))
    }

    fn nodes_of(&self, job: &StoredJob) -> Vec<NodeName> {
        let targets = job.targets(self.data.values).unwrap_or_default();
        targets.iter().filter_map(|Target(id, _)| self.data.values.node_name(id).cloned()).collect()
    }
}
