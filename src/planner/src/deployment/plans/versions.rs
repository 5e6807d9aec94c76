//! Plans imports and releases: it stores what `version_rules` decides, and explains that to the user.

use std::collections::BTreeMap;

use collective_api::revision::Revision;
use collective_api::{ErrorCode, Note, Notes, Refusal, call, is_same_system, stored_name};
use collective_db::Put;
use collective_db::internal_keys::PROFILE_PREFIX;
use collective_types::count::count;
use collective_types::name::NodeName;
use collective_types::safeguards::RELEASE_TO_ALL;

use crate::audit_text::AuditTarget;
use crate::deployment::BootData;
use crate::deployment::plans::rollbacks::command_to_release;
use crate::deployment::plans::{Deployer, plan};
use crate::deployment::releases::Releases;
use crate::deployment::revisions::{Cause, Revisions};
use crate::deployment::version_rules::{Change, Survey};
use crate::jobs::record::{JobName, Progress, StoredJob};
use crate::jobs::steps::{Role, Step};
use crate::lookups::some_of;
use crate::planner::Planner;
use crate::plans::PlannedWrite;
use crate::requests::{Audit, Write};

/// Adds the writes and the notes of a change to a plan.
pub(super) fn store(change: Change<'_>, revisions: &Revisions<'_>, plan: &mut PlannedWrite) {
    let survey = change.survey;
    let mut new = change.finish();
    if new.log.rolled_back == new.log.last {
        new.log.rolled_back_ms = revisions.data.now.0;
    }
    let old = revisions.releases(&new.profile.name).expect("only stored versions change");
    set_dates(revisions.data, &old, &mut new);

    let name = &new.profile.name;
    plan.puts.push(Put::setting(format!("{PROFILE_PREFIX}{name}"), serde_json::to_string(&new.profile).ok()));
    plan.puts.extend(new.put_state());
    plan.puts.extend(new.put_former(&old));
    revisions.assume(new.clone());
    plan.notes.extend(if new.is_staged() {
        [note_on_staging(&new, survey)].into()
    } else {
        notes_on_holds(revisions, &new)
    });
}

/// Dates the versions that are new. The others keep their dates, also if a rollback has reordered them.
fn set_dates(data: BootData<'_>, old: &Releases, new: &mut Releases) {
    let date_of = |version: &str| match old.find(version) {
        Some(_) => data.stored_ms(old, version),
        None => Some(data.now.0),
    };
    new.log.newest_ms = date_of(&new.newest);
    for (version, stored) in &mut new.former {
        stored.stored_ms = date_of(version);
    }
}

/// Explains how to roll out the newest version, which is staged.
fn note_on_staging(releases: &Releases, survey: &Survey) -> Note {
    let Releases { profile, newest, default, .. } = releases;
    if let Some(warning) = warn_about_failures(releases, survey) {
        return warning;
    }
    let command = if profile.is_overlay() || is_same_system(newest, default) {
        "os sync NODES".to_owned()
    } else {
        format!("deploy NODES {}", profile.name)
    };
    Note::info(format!("version {newest} is staged, and not released; to roll it out"))
        .with_command(format!("collective {command} --canary 1"))
}

/// Returns a warning if the newest version is blocked, in which case no hint may propose to spread it.
pub(super) fn warn_about_failures(releases: &Releases, survey: &Survey) -> Option<Note> {
    let Releases { profile, newest, .. } = releases;
    let failed = survey.blocking_nodes(releases, newest, &[]);
    if failed.is_empty() {
        return None;
    }
    Some(
        Note::warning(format!("version {newest} is staged, and a part of it has failed on {}; see", some_of(&failed)))
            .with_command(format!("collective os show {}", profile.name)),
    )
}

/// Names the nodes that do not get the newest version, although it is released.
fn notes_on_holds(revisions: &Revisions<'_>, releases: &Releases) -> Notes {
    let mut held: BTreeMap<String, Vec<NodeName>> = BTreeMap::new();
    for node in revisions.data.values.nodes() {
        let Some(assigned) = revisions.assigned(node) else { continue };
        if assigned.version_of(&releases.profile.name).is_some_and(|version| *version != releases.newest) {
            let job = revisions.data.assignment(node).and_then(|assignment| assignment.job);
            let holder = job.map_or_else(|| "a rollout".to_owned(), |job| format!("job {}", job.id()));
            held.entry(holder).or_default().push(node.clone());
        }
    }
    let note = |(holder, nodes): (String, Vec<NodeName>)| {
        let nodes = some_of(&nodes);
        Note::warning(format!("{holder} keeps {nodes} on an earlier version; see"))
            .with_command("collective deploy --revisions")
    };
    held.into_iter().map(note).collect()
}

/// Names the nodes whose assigned revision differs from that in the survey.
pub(super) fn note_on_assignments(revisions: &Revisions<'_>, before: &Survey) -> String {
    let changed = before.nodes.iter().filter(|it| revisions.assigned(&it.node) != it.assigned);
    let nodes: Vec<_> = changed.map(|it| it.node.clone()).collect();
    let nodes = if nodes.is_empty() { "no node".to_owned() } else { some_of(&nodes) };
    format!("this changes the assigned revision of {nodes}")
}

/// Refuses to spread a staged version that has failed. `targets` is empty if all nodes would get it.
pub(super) fn refuse_blocked(
    survey: &Survey,
    releases: &Releases,
    version: &str,
    targets: &[NodeName],
    hint: &str,
) -> Result<(), Refusal> {
    let failed = survey.blocking_nodes(releases, version, targets);
    if failed.is_empty() {
        return Ok(());
    }
    let message = format!(
        "nothing was changed: a staged part of {}@{version} has failed on {}",
        releases.profile.name,
        some_of(&failed)
    );
    Err(Refusal::new(ErrorCode::ConditionFailed, message, hint))
}

impl Audit for call::ReleaseProfile {
    fn audit_target(&self) -> AuditTarget {
        AuditTarget::new(&self.profile)
    }
}

impl Write for call::ReleaseProfile {
    /// Makes the newest version the default for all nodes.
    fn plan(&self, planner: &Planner, _: bool) -> Result<PlannedWrite, Refusal> {
        let deployer = planner.deployer()?;
        let name = stored_name(&self.profile);
        let profile = deployer.data.profile_named(name)?;
        let revisions = deployer.data.revisions();
        let releases = revisions.releases(name).expect("the profile exists");
        let survey = revisions.survey();
        let newest = &releases.newest;
        let hint = format!("to release it anyway: {}", command_to_release(&releases, newest));
        refuse_blocked(&survey, &releases, newest, &[], &hint)?;
        let mut plan = plan(Vec::new(), format!("version {newest} of {name} is released"));
        plan.changes.push(format!("{name}@{newest}"));
        let mut change = Change::new(&releases, &survey);
        change.roll_back(profile, RELEASE_TO_ALL.prefers(true, || false));
        store(change, &revisions, &mut plan);
        plan.notes.push(note_on_assignments(&revisions, &survey));
        Ok(plan)
    }
}

impl Deployer<'_> {
    /// Plans the step that follows the check of these nodes in a job.
    pub(super) fn promote_checked(&self, nodes: &[NodeName]) -> PlannedWrite {
        let revisions = self.data.revisions();
        let mut plan = plan(Vec::new(), format!("the check has passed on {}", count(nodes.len(), "node")));
        let mut tried = Vec::new();
        for node in nodes {
            let Some(boot) = self.data.stored_boot(node).map(|boot| self.data.boot_evidence(node, &boot)) else {
                continue;
            };
            if boot.is_healthy() && !tried.contains(boot.running()) {
                self.promote(&revisions, node, boot.running(), &mut plan);
                tried.push(boot.running().clone());
            }
        }
        plan
    }

    /// Makes each staged part of a revision the default, if all other nodes have it too. `node` has just succeeded with
    /// it.
    pub(super) fn promote(
        &self,
        revisions: &Revisions<'_>,
        node: &NodeName,
        revision: &Revision,
        plan: &mut PlannedWrite,
    ) {
        // A partitioned site cannot change settings. The next success after it has reconnected makes up for that.
        if self.is_partitioned_site {
            return;
        }
        for (name, version) in revision.parts() {
            if !revisions.releases(name).is_some_and(|it| it.is_staged() && it.newest == *version) {
                continue;
            }
            // Rollouts go through the nodes in order, so the search from the end is short.
            let nodes: Vec<_> = self.data.values.nodes().collect();
            let is_complete = !nodes.iter().rev().any(|other| *other != node && lacks(revisions, other, name, version));
            if is_complete
                && !awaits_check(self.data, name)
                && let Some(releases) = revisions.releases(name)
            {
                let survey = revisions.survey();
                let mut change = Change::new(&releases, &survey);
                change.releases.release();
                store(change, revisions, plan);
                plan.message += &format!("; version {version} of {name} is now the default");
            }
        }
    }
}

/// Returns whether a node has a profile or overlay, and has not received this version of it or has failed with it.
///
/// A node that is still booting or syncing does not count. The reports of the last nodes may be planned from one
/// snapshot, and each would wait for the other.
fn lacks(revisions: &Revisions<'_>, node: &NodeName, name: &str, version: &String) -> bool {
    let data = revisions.data;
    let Some(assigned) = revisions.assigned(node).filter(|it| it.version_of(name).is_some()) else { return false };
    let Some(boot) = data.stored_boot(node) else { return true };
    let has_received = boot.running_revision().version_of(name) == Some(version)
        || data.assignment(node).is_some_and(|assignment| assignment.cause == Cause::Sync && !assignment.awaits_boot);
    let has_failed = data.is_bad(node, &boot) || data.is_rejected(node, &boot.running_revision());
    assigned.version_of(name) != Some(version) || !has_received || has_failed
}

/// Returns whether a job that assigns a profile or overlay has a node in progress whose check has yet to pass.
fn awaits_check(data: BootData<'_>, name: &str) -> bool {
    for job in JobName::all(data.values).filter_map(|job| StoredJob::read(data.values, job, data.generation)) {
        if job.status.counts.running == 0 || !job.versions().is_some_and(|own| own.parts.contains_key(name)) {
            continue;
        }
        let steps = job.definition.steps();
        let Some(check) = steps.iter().rposition(|step| matches!(step, Step::Run(Role::Check(_), _))) else { continue };
        if job.nodes(data.values).any(|(_, progress)| matches!(progress, Progress::Running(it) if it.step <= check)) {
            return true;
        }
    }
    false
}
