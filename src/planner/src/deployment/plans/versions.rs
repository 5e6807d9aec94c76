//! Plans imports, releases and rollbacks: it stores what `version_rules` decides, and explains that to the user.

use std::collections::{BTreeMap, BTreeSet};

use collective_api::revision::{Revision, is_same_overlay};
use collective_api::{ErrorCode, OsProfile, Refusal, WARNING_PREFIX, is_same_system, stored_name};
use collective_db::Put;
use collective_db::internal_keys::PROFILE_PREFIX;
use collective_types::name::NodeName;
use collective_types::safeguards::{RELEASE_TO_ALL, ROLLBACK_SPARES};

use crate::deployment::plans::{Deployer, plan};
use crate::deployment::profiles::version_key;
use crate::deployment::releases::Releases;
use crate::deployment::revisions::{Cause, Revisions};
use crate::deployment::version_rules::{Change, Survey};
use crate::lookups::some_of;
use crate::plans::PlannedWrite;

/// Adds the writes and the notes of a change to a plan.
pub(super) fn store(change: Change<'_>, revisions: &Revisions<'_>, plan: &mut PlannedWrite) {
    let survey = change.survey;
    let mut new = change.finish();
    if new.log.rolled_back == new.log.last {
        new.log.rolled_back_ms = revisions.data.now.0;
    }
    let name = &new.profile.name;
    let old = revisions.releases(name).expect("only stored versions change");
    plan.puts.push(Put::setting(format!("{PROFILE_PREFIX}{name}"), serde_json::to_string(&new.profile).ok()));
    plan.puts.extend(new.put_state());
    for (version, _) in old.former.iter().filter(|(old, _)| new.former.iter().all(|(version, _)| version != old)) {
        plan.puts.push(Put::setting(version_key(name, version), None));
    }
    for (version, stored) in new.former.iter().filter(|entry| !old.former.contains(entry)) {
        plan.puts.push(Put::setting(version_key(name, version), serde_json::to_string(stored).ok()));
    }
    revisions.assume(new.clone());
    plan.notes.extend(if new.is_staged() {
        vec![note_on_staging(&new, survey)]
    } else {
        notes_on_holds(revisions, &new)
    });
}

/// Explains how to roll out the newest version, which is staged.
fn note_on_staging(releases: &Releases, survey: &Survey) -> String {
    let Releases { profile, newest, default, .. } = releases;
    if let Some(warning) = warn_about_failures(releases, survey) {
        return warning;
    }
    let command = if profile.is_overlay() || is_same_system(newest, default) {
        "os sync NODES".to_owned()
    } else {
        format!("deploy NODES {}", profile.name)
    };
    format!("version {newest} is staged, and not released; to roll it out: collective {command} --canary 1")
}

/// Returns a warning if the newest version is blocked, in which case no hint may propose to spread it.
pub(super) fn warn_about_failures(releases: &Releases, survey: &Survey) -> Option<String> {
    let Releases { profile, newest, .. } = releases;
    let failed = survey.blocking_nodes(releases, newest, &[]);
    if failed.is_empty() {
        return None;
    }
    Some(format!(
        "{WARNING_PREFIX}version {newest} is staged, and a part of it has failed on {}; see: collective os show {}",
        some_of(&failed),
        profile.name
    ))
}

/// Warns if a rollback without a version does more, or something else, than to undo the last change.
fn warn_about_target(releases: &Releases, target: &str) -> Option<String> {
    let Releases { profile, default, former, log, .. } = releases;
    if releases.is_staged() && target != default && !releases.is_ahead(target) {
        return Some(warn_about_reverted_release(releases, "has not worked on any node yet"));
    }
    let follows_rollback = log.was_newest_good && log.rolled_back == log.last;
    if follows_rollback && former.first().is_some_and(|(left, _)| left == target) {
        return Some(format!(
            "{WARNING_PREFIX}this undoes the last rollback; to go further back, name a version from: collective os \
             show {}",
            profile.name
        ));
    }
    None
}

fn warn_about_reverted_release(releases: &Releases, reason: &str) -> String {
    let Releases { profile: OsProfile { name, .. }, default, .. } = releases;
    format!(
        "{WARNING_PREFIX}this also reverts the released version of {name}, which {reason}; to get it back: collective \
         os rollback {name} {default}"
    )
}

/// Names the nodes that do not get the newest version, although it is released.
fn notes_on_holds(revisions: &Revisions<'_>, releases: &Releases) -> Vec<String> {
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
        format!("{WARNING_PREFIX}{holder} keeps {nodes} on an earlier version; see: collective deploy --revisions")
    };
    held.into_iter().map(note).collect()
}

/// Names the nodes whose assigned revision differs from that in the survey.
fn note_on_assignments(revisions: &Revisions<'_>, before: &Survey) -> String {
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

impl Deployer<'_> {
    /// Makes the newest version the default for all nodes.
    pub(super) fn release(&self, name: &str) -> Result<PlannedWrite, Refusal> {
        let name = stored_name(name);
        let profile = self.data.profile_named(name)?;
        let revisions = self.data.revisions();
        let releases = revisions.releases(name).expect("the profile exists");
        let survey = revisions.survey();
        let newest = &releases.newest;
        let hint = format!("to release it anyway: collective os rollback {name} {newest}");
        refuse_blocked(&survey, &releases, newest, &[], &hint)?;
        let mut plan = plan(Vec::new(), format!("version {newest} of {name} is released"));
        plan.changes.push(format!("{name}@{newest}"));
        let mut change = Change::new(&releases, &survey);
        change.roll_back(profile, RELEASE_TO_ALL.prefers(true, || false));
        store(change, &revisions, &mut plan);
        plan.notes.push(note_on_assignments(&revisions, &survey));
        Ok(plan)
    }

    /// Returns a profile or overlay to an earlier version, and with an image the suspect overlays of its nodes.
    pub(super) fn roll_back(&self, name: &str, version: Option<&str>) -> Result<PlannedWrite, Refusal> {
        let name = stored_name(name);
        self.data.profile_named(name)?;
        let revisions = self.data.revisions();
        let releases = revisions.releases(name).expect("the profile exists");
        let survey = revisions.survey();
        let mut change = Change::new(&releases, &survey);
        let missing = |message| Refusal::new(ErrorCode::NotFound, message, format!("collective os show {name}"));
        let mut plan = plan(Vec::new(), String::new());
        let overlays = if version.is_none() { suspect_overlays(&revisions, &survey, name) } else { BTreeMap::new() };

        if !overlays.is_empty() && change.is_established() {
            plan.message = format!("profile {name} stays at version {}", releases.newest);
        } else {
            let target = version.map(str::to_owned).or_else(|| change.rollback_target());
            let target =
                target.ok_or_else(|| missing(format!("profile {name} has no previous version to return to")))?;
            let profile = change.releases.find(&target).cloned();
            let profile = profile.ok_or_else(|| missing(format!("version {target} of profile {name} not found")))?;
            self.check_replacement(&profile)?;
            if version.is_none() {
                plan.notes.extend(warn_about_target(&releases, &target));
            }
            if profile.is_image() && !is_same_overlay(&target, &releases.newest) {
                plan.notes.push(format!(
                    "{WARNING_PREFIX}the overlay of that version returns with it, including any secret that was \
                     replaced since"
                ));
            }
            // The rollback of a staged image leaves the other nodes as they are.
            if profile.is_image() && !change.releases.is_staged() {
                plan.notes.extend(notes_on_spared_overlays(&revisions, &change.releases, &target, &overlays));
            }
            plan.message = format!("profile {name} is back at version {target}");
            plan.changes.push(format!("{name}@{target}"));
            change.roll_back(profile, version.is_some());
            store(change, &revisions, &mut plan);
        }
        for (overlay, (mut change, target)) in overlays {
            if !change.releases.is_staged() {
                plan.notes.push(warn_about_reverted_release(&change.releases, "a failed node has booted"));
            }
            plan.message += &format!("; overlay {overlay} is back at version {}", target.version());
            plan.changes.push(format!("{overlay}@{}", target.version()));
            change.roll_back(target, false);
            store(change, &revisions, &mut plan);
        }
        plan.notes.push(note_on_assignments(&revisions, &survey));
        Ok(plan)
    }

    /// Makes each staged part of a revision the default, if all other nodes have it too. `node` has just succeeded with
    /// it.
    pub(super) fn promote(&self, node: &NodeName, revision: &Revision, plan: &mut PlannedWrite) {
        // A partitioned site cannot change settings. The next success after it has reconnected makes up for that.
        if self.is_partitioned_site {
            return;
        }
        let revisions = self.data.revisions();
        for (name, version) in revision.parts() {
            if !revisions.releases(name).is_some_and(|it| it.is_staged() && it.newest == *version) {
                continue;
            }
            // Rollouts go through the nodes in order, so the search from the end is short.
            let nodes: Vec<_> = self.data.values.nodes().collect();
            let is_complete =
                !nodes.iter().rev().any(|other| *other != node && lacks(&revisions, other, name, version));
            if is_complete && let Some(releases) = revisions.releases(name) {
                let survey = revisions.survey();
                let mut change = Change::new(&releases, &survey);
                change.releases.release();
                store(change, &revisions, plan);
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

/// The named overlays that a rollback includes, each with the version that it returns to.
type OverlayRollbacks<'a> = BTreeMap<String, (Change<'a>, OsProfile)>;

/// Returns the named overlays whose newest version has reached nodes of an image, and is staged or has failed.
fn suspect_overlays<'a>(revisions: &Revisions<'_>, survey: &'a Survey, image: &str) -> OverlayRollbacks<'a> {
    let users = survey.nodes.iter().filter_map(|node| node.assigned.as_ref()).filter(|it| it.profile == image);
    let assigned: BTreeSet<_> = users.flat_map(|revision| &revision.overlays).collect();
    let mut found = OverlayRollbacks::new();
    for (name, version) in assigned {
        let Some(releases) = revisions.releases(name).filter(|it| it.newest == *version) else { continue };
        let change = Change::new(&releases, survey);
        if ROLLBACK_SPARES.requires(change.is_suspect())
            && let Some(target) = change.rollback_target().and_then(|target| releases.find(&target).cloned())
        {
            found.insert(name.clone(), (change, target));
        }
    }
    found
}

/// Names the overlays that have changed since a version of an image last ran, and that do not return with it.
fn notes_on_spared_overlays(
    revisions: &Revisions<'_>,
    image: &Releases,
    version: &str,
    returning: &OverlayRollbacks<'_>,
) -> Vec<String> {
    let Some((_, stored)) = image.former.iter().find(|(name, _)| name == version) else { return Vec::new() };
    let mut notes = Vec::new();
    for (name, former) in stored.overlays.iter().filter(|(name, _)| !returning.contains_key(*name)) {
        let Some(overlay) = revisions.releases(name).filter(|it| it.default != *former) else { continue };
        notes.push(match overlay.find(former) {
            Some(_) => format!(
                "overlay {name} stays; to return it to the version that this image ran with: \
                 collective os rollback {name} {former}"
            ),
            None => format!("overlay {name} stays; its version {former}, which this image ran with, is deleted"),
        });
    }
    notes
}
