//! Keeps a rollout from passing a revision that is known to be bad, and records those that fail a check.

use std::collections::{BTreeMap, BTreeSet};

use collective_api::operation::DeployMode;
use collective_api::revision::{Channel, Revision};
use collective_api::{ErrorCode, Phase, Refusal};
use collective_db::Put;
use collective_db::internal_keys::{GOOD_REVISION, LAST_BOOT};
use collective_types::count::count;
use collective_types::name::NodeName;

use crate::deployment::evidence::{IGNORED_UNITS, Observed, Units};
use crate::deployment::plans::versions::refuse_blocked;
use crate::deployment::plans::{Deployer, plan};
use crate::deployment::revision_reads::running_boot;
use crate::deployment::{BootData, put, put_json};
use crate::jobs::record::{Progress, RunningStep, StoredJob, Target};
use crate::lookups::some_of;
use crate::plans::PlannedWrite;

impl BootData<'_> {
    /// Refuses to deploy the newest versions without a canary, if one of them is staged and has failed.
    pub(crate) fn refuse_failed_versions(self, nodes: &[NodeName], profile: &str) -> Result<(), Refusal> {
        // A wipe uses only the first stage of an image.
        if DeployMode::from_name(profile) == DeployMode::Wipe {
            return Ok(());
        }
        let revisions = self.revisions();
        let mut staged: BTreeMap<String, Vec<NodeName>> = BTreeMap::new();
        for node in nodes {
            for (name, _) in revisions.newest(node, profile).iter().flat_map(Revision::parts) {
                if revisions.releases(name).is_some_and(|releases| releases.is_staged()) {
                    staged.entry(name.clone()).or_default().push(node.clone());
                }
            }
        }
        if staged.is_empty() {
            return Ok(());
        }
        let survey = revisions.survey();
        let hint = "deploy the released versions with --released, or try the staged ones again with --canary 1";
        for (name, targets) in staged {
            let releases = revisions.releases(&name).expect("it is staged");
            refuse_blocked(&survey, &releases, &releases.newest, &targets, hint)?;
        }
        Ok(())
    }

    /// Returns a line for each revision that a deployment would assign, with its nodes.
    pub(crate) fn preview_versions(self, nodes: &[NodeName], profile: &str, channel: Channel) -> Vec<String> {
        if DeployMode::from_name(profile) == DeployMode::Wipe {
            return Vec::new();
        }
        let revisions = self.revisions();
        let mut groups: BTreeMap<String, Vec<NodeName>> = BTreeMap::new();
        for node in nodes {
            let mut parts = Vec::new();
            for (name, version) in revisions.to_deploy(node, profile, channel, None).iter().flat_map(Revision::parts) {
                let is_staged = revisions.releases(name).is_some_and(|releases| releases.default != *version);
                parts.push(format!("{name}@{version} ({})", if is_staged { "staged" } else { "released" }));
            }
            groups.entry(parts.join(", ")).or_default().push(node.clone());
        }
        groups.iter().map(|(versions, nodes)| format!("{} would get {versions}", some_of(nodes))).collect()
    }
}

impl Deployer<'_> {
    /// Returns the puts that record a failure on those of these nodes whose boot has outlasted the timeout of a job.
    pub(super) fn record_hung_boots(&self, job: &StoredJob, nodes: &[NodeName]) -> Vec<Put> {
        let mut timed_out = BTreeSet::new();
        for (id, progress) in job.nodes(self.data.values) {
            if let Progress::Running(RunningStep { exit: Some(exit), .. }) = progress
                && matches!(&*exit.progress, Progress::Failed(failure) if failure.code == Some(ErrorCode::TimedOut))
            {
                timed_out.insert(id);
            }
        }
        let revisions = self.data.revisions();
        let mut puts = Vec::new();
        for node in nodes.iter().filter(|node| timed_out.contains(self.data.values.node_id(node))) {
            if let Some(boot) = self.data.last_boot(node).filter(|boot| boot.phase == Phase::Booting) {
                puts.extend(revisions.put_failure(node, &boot.booted_revision()));
            }
        }
        puts
    }

    /// Records that the revisions which these nodes run have failed the check of a job.
    pub(super) fn reject_revisions(&self, job: &StoredJob, nodes: &[NodeName]) -> PlannedWrite {
        let revisions = self.data.revisions();
        let mut puts = Vec::new();
        for node in nodes {
            let Some(boot) = running_boot(self.data, node) else { continue };
            let running = boot.running_revision();
            if !job.versions().is_some_and(|own| own.covers(&running.profile)) {
                continue;
            }
            if self.data.stored_good_revision(node).is_some_and(|good| good.revision == running) {
                puts.push(put(node, GOOD_REVISION, None));
            }
            puts.extend(revisions.put_failure(node, &running));
            puts.push(self.data.put_rejection(node, &boot, &running));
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
                && revisions.to_deploy(node, profile, job.channel(), job.versions()) == Some(good.revision)
                && let Some(mut boot) = self.data.stored_boot(node)
            {
                boot.observed = Some(Observed { is_trial: true, accepted_units: Units::new(), ..boot.observed() });
                puts.extend([put_json(node, LAST_BOOT, &boot), put(node, GOOD_REVISION, None)]);
            }
        }
        let gets_another = |node: &NodeName| {
            self.data.stored_boot(node).map(|boot| boot.booted_revision())
                != revisions.to_deploy(node, profile, job.channel(), job.versions())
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
