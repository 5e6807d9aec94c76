//! Answers the query for the assigned, running and last good revisions of nodes, and that for the states of versions.

use collective_api::answers::{self, NodeRevisions, ProfileVersions};
use collective_api::revision::{Revision, VersionState, VersionStatus};
use collective_api::{JobState, Phase, Refusal, call, is_same_system};
use collective_types::name::NodeName;

use crate::deployment::releases::Releases;
use crate::deployment::revisions::Revisions;
use crate::deployment::{BootData, BootRecord};
use crate::jobs::reads::find_job;
use crate::jobs::record::StoredJob;
use crate::lookups::snapshot::ReadSnapshot;
use crate::requests::Query;
use crate::rights::private_files::withheld_from;

impl Query for call::Revisions {
    fn answer(&self, snapshot: &ReadSnapshot) -> Result<Self::Output, Refusal> {
        let nodes = self.nodes.as_deref();
        let selected = snapshot.nodes_or_all(nodes)?;
        let revisions = snapshot.boot_data().revisions();
        let candidates: Vec<_> = match nodes {
            Some(_) => selected.iter().collect(),
            None => snapshot.boot_data().nodes_with_os().collect(),
        };
        let nodes = candidates.into_iter().filter_map(|node| describe(&revisions, node)).collect();
        Ok(answers::Revisions { nodes, stale: snapshot.is_stale_for(&selected), ..Default::default() })
    }
}

impl Query for call::ProfileVersions {
    fn answer(&self, snapshot: &ReadSnapshot) -> Result<Self::Output, Refusal> {
        let job = self.job.as_deref();
        let data = snapshot.boot_data();
        let job = job.map(|id| find_job(&snapshot.values, id, data.generation, snapshot.time)).transpose()?;
        let revisions = data.revisions();
        let survey = revisions.survey();
        let mut listed = Vec::new();
        for releases in data.profiles().iter().filter_map(|profile| revisions.releases(&profile.name)) {
            let status = |version: &String| survey.status(&releases, version, data.stored_ms(&releases, version));
            let versions: Vec<_> = releases.versions().map(status).collect();
            match &job {
                Some(job) if awaits_release(job, &releases, &versions) => listed.push(versions[0].clone()),
                Some(_) => {}
                None => listed.extend(versions),
            }
        }
        Ok(ProfileVersions { versions: listed, stale: snapshot.is_stale_for(&[]), ..Default::default() })
    }
}

/// Returns whether a job has rolled out the first of these versions, and other or new nodes would miss it.
fn awaits_release(job: &StoredJob, releases: &Releases, versions: &[VersionStatus]) -> bool {
    let [newest, others @ ..] = versions else { return false };
    let is_own = job.versions().is_some_and(|own| own.parts.get(&newest.name) == Some(&newest.version));
    // A node that is off or broken fails the job, but says little about the version.
    let has_ended = matches!(job.status.state(), JobState::Done | JobState::Failed);
    let has_succeeded = has_ended && job.status.counts.done > 0 && newest.state != VersionState::Failed;
    // A sync has not tried the system of a staged image.
    let is_tried = job.definition.spec.deploy.is_some()
        || releases.profile.is_overlay()
        || is_same_system(&releases.default, &newest.version);
    let is_missed = newest.state != VersionState::Released || others.iter().any(|other| other.assigned > 0);
    is_own && has_succeeded && is_tried && newest.running > 0 && is_missed
}

/// Returns the revisions of a node; none if it has neither a diskless profile nor an image.
fn describe(revisions: &Revisions<'_>, node: &NodeName) -> Option<NodeRevisions> {
    let data = revisions.data;
    let boot = running_boot(data, node);
    let assigned = revisions.assigned(node).filter(|assigned| {
        revisions.releases(&assigned.profile).is_some_and(|it| it.profile.kind == collective_api::ProfileKind::Diskless)
    });
    if assigned.is_none() && boot.is_none() {
        return None;
    }
    let mut reasons = Vec::from_iter(assigned.as_ref().and_then(|assigned| revisions.explain(node, assigned)));
    reasons.extend(why_not_running(data, node, assigned.as_ref(), boot.as_ref()).map(str::to_owned));
    let omitted = boot.as_ref().map(|boot| boot.observed().omitted).unwrap_or_default();
    if !omitted.is_empty() {
        reasons.push(format!("its files leave out {omitted}, whose attributes break a template"));
    }

    let to_sync = revisions.to_sync(node);
    Some(NodeRevisions {
        node: node.clone(),
        assigned,
        running: boot.as_ref().map(BootRecord::running_revision),
        is_unassigned: boot.as_ref().is_some_and(|boot| boot.is_unassigned),
        last_good: data.good_revision(node).map(|good| good.revision),
        failed: boot.as_ref().filter(|boot| data.is_bad(node, boot)).map(BootRecord::booted_revision),
        reason: (!reasons.is_empty()).then(|| reasons.join("; ")),
        unsent: to_sync.as_ref().map(|sent| revisions.explain_unsent(node, sent)).unwrap_or_default(),
        withheld: Vec::from_iter(withheld_from(data.values, node)),
        to_sync,
    })
}

/// Returns the last boot of a node, unless an installer has started on it since.
pub(super) fn running_boot(data: BootData<'_>, node: &NodeName) -> Option<BootRecord> {
    let boot = data.stored_boot(node)?;
    let is_replaced = data.last_boot(node).is_none() && data.last_installer_ms(node) > Some(boot.since_ms);
    (!is_replaced).then_some(boot)
}

/// Returns why a node does not run its assigned revision, or why that is not good.
fn why_not_running(
    data: BootData<'_>,
    node: &NodeName,
    assigned: Option<&Revision>,
    boot: Option<&BootRecord>,
) -> Option<&'static str> {
    let Some(boot) = boot else { return Some("it has not booted yet") };
    let Some(assigned) = assigned else { return Some("deployment.profile names no image") };
    let running = boot.running_revision();
    if running.profile != assigned.profile || !is_same_system(&running.version, &assigned.version) {
        return Some(if boot.is_diskless { "it needs a reboot" } else { "it needs a new installation" });
    }
    match boot.phase {
        Phase::Failed => Some("its boot has failed"),
        Phase::Booting => Some("it has not come up yet"),
        _ if data.has_new_failures(node, boot) => Some("it has newly failed units"),
        _ if data.is_rejected(node, &running) => Some("it has failed its check"),
        _ if running != *assigned => Some("it needs a sync"),
        _ if running != boot.booted_revision() => Some("it has not booted since its last sync"),
        _ => None,
    }
}
