//! Plans rollbacks, and reports which secrets return and which staged or failed versions stay.

use std::collections::{BTreeMap, BTreeSet};

use collective_api::revision::is_same_overlay;
use collective_api::{ErrorCode, OsProfile, PRIVATE_MARK, Refusal, WARNING_PREFIX, older_overlay_warning, stored_name};
use collective_types::count::count;
use collective_types::safeguards::ROLLBACK_SPARES;

use crate::deployment::plans::versions::{note_on_assignments, store};
use crate::deployment::plans::{Deployer, plan};
use crate::deployment::releases::Releases;
use crate::deployment::revisions::Revisions;
use crate::deployment::version_rules::{Change, Survey};
use crate::plans::PlannedWrite;

/// The named overlays that a rollback includes, each with the version that it returns to.
type OverlayRollbacks<'a> = BTreeMap<String, (Change<'a>, OsProfile)>;

/// The names and versions of the named overlays that are assigned to the nodes of an image.
type AssignedOverlays<'a> = BTreeSet<(&'a String, &'a String)>;

impl Deployer<'_> {
    /// Returns a profile or overlay to an earlier version, and with an image the suspect overlays of its nodes.
    pub(super) fn roll_back(&self, name: &str, version: Option<&str>) -> Result<PlannedWrite, Refusal> {
        let name = stored_name(name);
        self.data.profile_named(name)?;
        let revisions = self.data.revisions();
        let releases = revisions.releases(name).expect("the profile exists");
        let survey = revisions.survey();
        let mut change = Change::new(&releases, &survey);
        let assigned = assigned_overlays(&survey, name);
        let overlays = match version {
            Some(_) => OverlayRollbacks::new(),
            None => suspect_overlays(&revisions, &survey, &assigned, change.is_established()),
        };
        let staying = notes_on_staged_overlays(&revisions, &assigned, &overlays);

        let mut plan = plan(Vec::new(), String::new());
        if !overlays.is_empty() && change.is_established() {
            plan.message = format!("profile {name} stays at version {}", releases.newest);
        } else {
            let profile = find_target(&change, version, &staying)?;
            self.check_replacement(&profile)?;
            let target = profile.version();
            if version.is_none() {
                plan.notes.extend(warn_about_undo(&releases, &target));
                plan.notes.extend(warn_about_release_beneath(&change));
            }
            plan.notes.extend(warn_about_secrets(&releases, &profile));
            // The rollback of a staged image leaves the other nodes as they are.
            if profile.is_image() && !releases.is_staged() {
                plan.notes.extend(notes_on_spared_overlays(&revisions, &change, &target, &overlays));
            }
            plan.message = format!("profile {name} is back at version {target}");
            plan.changes.push(format!("{name}@{target}"));
            change.roll_back(profile, version.is_some());
            store(change, &revisions, &mut plan);
        }

        plan.notes.extend(staying);
        if version.is_none() {
            plan.notes.extend(warn_about_failed_overlays(&revisions, &survey, &assigned, &overlays));
        }
        for (overlay, (mut change, target)) in overlays {
            if !change.releases.is_staged() {
                plan.notes.push(warn_about_reverted_release(&change.releases));
            }
            plan.notes.extend(warn_about_secrets(&change.releases, &target));
            plan.message += &format!("; overlay {overlay} is back at version {}", target.version());
            plan.changes.push(format!("{overlay}@{}", target.version()));
            change.roll_back(target, false);
            store(change, &revisions, &mut plan);
        }
        plan.notes.push(note_on_assignments(&revisions, &survey));
        Ok(plan)
    }
}

/// Returns the version that the user has named, or else the one that a rollback returns to. `staying` has the notes on
/// the staged overlays, which the user may have meant if there is no such version.
fn find_target(change: &Change<'_>, version: Option<&str>, staying: &[String]) -> Result<OsProfile, Refusal> {
    let name = &change.releases.profile.name;
    let show = format!("collective os show {name}");
    let Some(target) = version.map(str::to_owned).or_else(|| change.rollback_target()) else {
        let message = format!("profile {name} has no previous version to return to");
        let hint = if staying.is_empty() { show } else { staying.join("; ") };
        return Err(Refusal::new(ErrorCode::NotFound, message, hint));
    };
    let found = change.releases.find(&target).cloned();
    found
        .ok_or_else(|| Refusal::new(ErrorCode::NotFound, format!("version {target} of profile {name} not found"), show))
}

fn assigned_overlays<'a>(survey: &'a Survey, image: &str) -> AssignedOverlays<'a> {
    let users = survey.nodes.iter().filter_map(|node| node.assigned.as_ref()).filter(|it| it.profile == image);
    users.flat_map(|revision| &revision.overlays).collect()
}

/// Returns the named overlays whose newest version has reached nodes of an image, and is rolled back with it.
fn suspect_overlays<'a>(
    revisions: &Revisions<'_>,
    survey: &'a Survey,
    assigned: &AssignedOverlays<'_>,
    is_image_established: bool,
) -> OverlayRollbacks<'a> {
    let mut found = OverlayRollbacks::new();
    for &(name, version) in assigned {
        let Some(releases) = revisions.releases(name).filter(|it| it.newest == *version) else { continue };
        let change = Change::new(&releases, survey);
        if ROLLBACK_SPARES.requires(change.is_suspect(is_image_established))
            && let Some(target) = change.rollback_target().and_then(|target| releases.find(&target).cloned())
        {
            found.insert(name.clone(), (change, target));
        }
    }
    found
}

/// Names each staged overlay that stays on the nodes of an image, with the command that rolls it back.
fn notes_on_staged_overlays(
    revisions: &Revisions<'_>,
    assigned: &AssignedOverlays<'_>,
    returning: &OverlayRollbacks<'_>,
) -> Vec<String> {
    let mut notes = BTreeMap::new();
    for &(name, version) in assigned {
        let Some(releases) = revisions.releases(name) else { continue };
        if !releases.is_ahead(version) || returning.contains_key(name) {
            continue;
        }
        // A plain rollback gives up the newest version, and may return to the one that these nodes have.
        let has_newest = assigned.contains(&(name, &releases.newest));
        let arguments = if has_newest { name.clone() } else { format!("{name} {}", releases.default) };
        let note = format!("the staged overlay {name} stays; to roll it back: collective os rollback {arguments}");
        notes.insert(name, note);
    }
    notes.into_values().collect()
}

/// Warns if a rollback replaces an overlay by one that may have private files.
fn warn_about_secrets(releases: &Releases, target: &OsProfile) -> Option<String> {
    let version = target.version();
    // The database has only the hash of an image's overlay.
    let may_be_private = target.is_image() || target.templates.contains_key(PRIVATE_MARK);
    let replaces_newest = !is_same_overlay(&version, &releases.newest);
    let replaces_released = !releases.is_ahead(&version) && !is_same_overlay(&version, &releases.default);
    (may_be_private && (replaces_newest || replaces_released)).then(|| older_overlay_warning(target))
}

fn warn_about_undo(releases: &Releases, target: &str) -> Option<String> {
    let Releases { profile, former, log, .. } = releases;
    let follows_rollback = log.was_newest_good && log.rolled_back == log.last;
    (follows_rollback && former.first().is_some_and(|(left, _)| left == target)).then(|| {
        format!(
            "{WARNING_PREFIX}this undoes the last rollback; to go further back, name a version from: collective os \
             show {}",
            profile.name
        )
    })
}

fn warn_about_reverted_release(releases: &Releases) -> String {
    let Releases { profile: OsProfile { name, .. }, default, .. } = releases;
    format!(
        "{WARNING_PREFIX}this reverts the released version of {name}, which no healthy node runs; to get it back: \
         collective os rollback {name} {default}"
    )
}

/// Warns if the released version beneath a staged one may be bad, too.
fn warn_about_release_beneath(change: &Change<'_>) -> Option<String> {
    if change.has_common_overlay_failed() {
        return Some(warn_about_release(&change.releases, "the staged image has failed with its overlay"));
    }
    if change.releases.is_staged() { warn_if_release_has_failed(change) } else { None }
}

/// Warns about each released version of a named overlay that has failed, and that the rollback leaves in place.
fn warn_about_failed_overlays(
    revisions: &Revisions<'_>,
    survey: &Survey,
    assigned: &AssignedOverlays<'_>,
    returning: &OverlayRollbacks<'_>,
) -> Vec<String> {
    let mut warnings = Vec::new();
    for name in assigned.iter().map(|(name, _)| *name).collect::<BTreeSet<_>>() {
        let Some(releases) = revisions.releases(name) else { continue };
        if releases.is_staged() || !returning.contains_key(name) {
            warnings.extend(warn_if_release_has_failed(&Change::new(&releases, survey)));
        }
    }
    warnings
}

fn warn_if_release_has_failed(change: &Change<'_>) -> Option<String> {
    let Releases { profile: OsProfile { name, .. }, default, .. } = &change.releases;
    // Without an earlier version, the user could do nothing about it.
    if !change.survey.has_failed(name, default) || change.releases.before_default().is_none() {
        return None;
    }
    let reason = match change.survey.failures(name, default) {
        0 => "nodes have not finished booting it".to_owned(),
        failures => format!("it has failed on {}", count(failures, "node")),
    };
    Some(warn_about_release(&change.releases, &reason))
}

/// Names a released version that stays, and the command that reverts it.
fn warn_about_release(releases: &Releases, reason: &str) -> String {
    let Releases { profile: OsProfile { name, .. }, default, .. } = releases;
    let remedy = match releases.before_default() {
        Some(version) => format!("to revert it, too: collective os rollback {name} {version}"),
        None => format!("see: collective os show {name}"),
    };
    format!("{WARNING_PREFIX}{name}@{default} stays released, although {reason}; {remedy}")
}

/// Names the overlays that were released since a version of an image last ran, and that do not return with it.
fn notes_on_spared_overlays(
    revisions: &Revisions<'_>,
    image: &Change<'_>,
    version: &str,
    returning: &OverlayRollbacks<'_>,
) -> Vec<String> {
    let Some(stored) = image.releases.former_version(version) else { return Vec::new() };
    let mut notes = Vec::new();
    for (name, former) in stored.overlays.iter().filter(|(name, _)| !returning.contains_key(*name)) {
        let Some(overlay) = revisions.releases(name) else { continue };
        if overlay.default == *former || overlay.is_ahead(former) {
            continue;
        }
        // That one gets a warning instead.
        if image.survey.has_failed(name, &overlay.default) {
            continue;
        }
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
