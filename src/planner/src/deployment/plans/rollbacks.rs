//! Plans rollbacks. A rollback changes only the profile or overlay that it names, and the overlay of an image only if
//! the request names that, too.

use collective_api::revision::is_same_overlay;
use collective_api::{ErrorCode, Note, OsProfile, PRIVATE_MARK, Refusal, call, older_overlay_warning, stored_name};
use collective_types::count::count;
use collective_types::safeguards::ROLLBACK_SPARES;

use crate::audit_text::AuditTarget;
use crate::deployment::plans::plan;
use crate::deployment::plans::versions::{note_on_assignments, store};
use crate::deployment::releases::Releases;
use crate::deployment::version_rules::{Change, Part};
use crate::planner::Planner;
use crate::plans::PlannedWrite;
use crate::requests::{Audit, Write};

/// The parts of an image that a request names.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum NamedParts {
    Neither,
    Only(Part),
    Both,
}

impl NamedParts {
    pub(crate) const fn new(system: bool, overlay: bool) -> Self {
        match (system, overlay) {
            (false, false) => Self::Neither,
            (true, false) => Self::Only(Part::System),
            (false, true) => Self::Only(Part::Overlay),
            (true, true) => Self::Both,
        }
    }
}

impl Audit for call::RollBackProfile {
    fn audit_target(&self) -> AuditTarget {
        let target = AuditTarget::new(&self.profile).arguments(&self.version);
        target.flag(self.system, "--system").flag(self.overlay, "--overlay")
    }
}

impl Write for call::RollBackProfile {
    /// Returns a profile or overlay, or one part of an image, to an earlier version.
    fn plan(&self, planner: &Planner, _: bool) -> Result<PlannedWrite, Refusal> {
        let version = self.version.as_deref();
        let parts = NamedParts::new(self.system, self.overlay);
        let deployer = planner.deployer()?;

        let name = stored_name(&self.profile);
        deployer.data.profile_named(name)?;
        let revisions = deployer.data.revisions();
        let releases = revisions.releases(name).expect("the profile exists");
        let survey = revisions.survey();
        let mut change = Change::new(&releases, &survey);

        let part = single_part(&releases, version, parts)?;
        let target = find_target(&change, version, part)?;
        match part {
            Some(part) => require_change(&change, part, &target)?,
            None if parts == NamedParts::Neither => refuse_other_overlay(&change, &target)?,
            None => {}
        }
        deployer.check_replacement(&target)?;

        let mut plan = plan(Vec::new(), String::new());
        let version_of_target = target.version();
        if part != Some(Part::System) {
            plan.notes.extend(warn_about_secrets(&releases, &target));
        }
        if version.is_none() {
            plan.notes.extend(warn_about_undo(&releases, &version_of_target));
        }
        let assigned = match part {
            Some(part) => change.roll_back_part(part, &target, version.is_some()),
            None => {
                if version.is_none() {
                    plan.notes.extend(warn_about_release_beneath(&change));
                }
                change.roll_back(target, version.is_some());
                vec![version_of_target.clone()]
            }
        };

        plan.message = match part {
            Some(part) => format!(
                "profile {name} has the {} of version {version_of_target} again, and keeps its {}",
                part.word(),
                part.other().word()
            ),
            None => format!("profile {name} is back at version {version_of_target}"),
        };
        plan.changes.extend(assigned.iter().map(|version| format!("{name}@{version}")));
        store(change, &revisions, &mut plan);
        plan.notes.push(note_on_assignments(&revisions, &survey));
        Ok(plan)
    }
}

/// Returns the only part of an image that a rollback changes; none if it returns to a whole version.
fn single_part(releases: &Releases, version: Option<&str>, parts: NamedParts) -> Result<Option<Part>, Refusal> {
    let profile = &releases.profile;
    // A diskless profile and an image can replace each other, and have no parts in common.
    let has_parts = profile.is_image() && version.and_then(|it| releases.find(it)).is_none_or(OsProfile::is_image);
    let own_part = if profile.is_overlay() { Part::Overlay } else { Part::System };
    match parts {
        NamedParts::Only(part) if has_parts => Ok(Some(part)),
        NamedParts::Only(part) if part != own_part => {
            let message = format!("nothing was changed: {} has no {} to roll back", profile.name, part.word());
            Err(Refusal::new(ErrorCode::Usage, message, format!("leave out --{}", part.word())))
        }
        // I34: the name of a version does not name its overlay.
        NamedParts::Neither if has_parts && version.is_some() => Ok(Some(Part::System)),
        _ => Ok(None),
    }
}

/// Returns the version that the user has named, or else the one that a rollback returns to.
fn find_target(change: &Change<'_>, version: Option<&str>, part: Option<Part>) -> Result<OsProfile, Refusal> {
    let name = &change.releases.profile.name;
    let show = format!("collective os show {name}");
    let Some(target) = version.map(str::to_owned).or_else(|| change.rollback_target(part)) else {
        let message = format!("profile {name} has no previous {} to return to", part.map_or("version", Part::word));
        return Err(Refusal::new(ErrorCode::NotFound, message, show));
    };
    let found = change.releases.find(&target).cloned();
    found
        .ok_or_else(|| Refusal::new(ErrorCode::NotFound, format!("version {target} of profile {name} not found"), show))
}

/// Refuses to roll back a part that all nodes have already. The user may have meant the other one.
fn require_change(change: &Change<'_>, part: Part, target: &OsProfile) -> Result<(), Refusal> {
    let (name, version) = (&target.name, target.version());
    if !change.has_everywhere(part, &version) {
        return Ok(());
    }
    let other = part.other().word();
    let message = format!("nothing was changed: {name} already has the {} of version {version}", part.word());
    let hint = format!("to return to the {other} of that version: collective os rollback {name} {version} --{other}");
    Err(Refusal::new(ErrorCode::NeedsForce, message, hint))
}

/// Refuses to return to a version of an image with another overlay, whose keys and accounts may have been replaced.
fn refuse_other_overlay(change: &Change<'_>, target: &OsProfile) -> Result<(), Refusal> {
    let (name, version) = (&target.name, target.version());
    let newest = &change.releases.newest;
    // I34: an overlay returns only if the user names it.
    if !ROLLBACK_SPARES.forbids(target.is_image() && !is_same_overlay(&version, newest)) {
        return Ok(());
    }

    let choices = if change.releases.profile.is_image() {
        "--system to roll back only the system, --overlay for only the overlay, or --system --overlay for both"
    } else {
        "--system --overlay"
    };
    let difference = if Part::System.is_same(&version, newest) { "differs only in its" } else { "also has another" };
    let message = format!(
        "nothing was changed: the previous version {version} of {name} {difference} overlay, which may have keys that \
         were replaced since"
    );
    Err(Refusal::new(ErrorCode::NeedsForce, message, format!("add {choices}")))
}

/// Returns the command that gives all of a stored version to all nodes.
pub(super) fn command_to_release(releases: &Releases, version: &str) -> String {
    let Releases { profile, newest, default, .. } = releases;
    let keeps_overlay = is_same_overlay(version, newest) && is_same_overlay(version, default);
    let options = if profile.is_image() && !keeps_overlay { " --system --overlay" } else { "" };
    format!("collective os rollback {} {version}{options}", profile.name)
}

/// Warns if a rollback replaces an overlay by one that may have private files.
fn warn_about_secrets(releases: &Releases, target: &OsProfile) -> Option<Note> {
    let version = target.version();
    // The database has only the hash of an image's overlay.
    let may_be_private = target.is_image() || target.templates.contains_key(PRIVATE_MARK);
    let replaces_newest = !is_same_overlay(&version, &releases.newest);
    let replaces_released = !releases.is_ahead(&version) && !is_same_overlay(&version, &releases.default);
    (may_be_private && (replaces_newest || replaces_released)).then(|| older_overlay_warning(target))
}

fn warn_about_undo(releases: &Releases, target: &str) -> Option<Note> {
    let Releases { profile, former, log, .. } = releases;
    let follows_rollback = log.was_newest_good && log.rolled_back == log.last;
    (follows_rollback && former.first().is_some_and(|(left, _)| left == target)).then(|| {
        Note::warning("this undoes the last rollback; to go further back, name a version from")
            .with_command(format!("collective os show {}", profile.name))
    })
}

/// Warns if the released version beneath a staged one has failed, too.
fn warn_about_release_beneath(change: &Change<'_>) -> Option<Note> {
    let Change { releases, survey } = change;
    let Releases { profile: OsProfile { name, .. }, default, .. } = releases;
    if !releases.is_staged() {
        return None;
    }
    if change.has_common_overlay_failed() {
        return Some(
            Note::warning(format!(
                "{name}@{default} stays released, although the staged image has failed with its overlay; to revert \
                 that, too"
            ))
            .with_command(format!("collective os rollback {name} --overlay")),
        );
    }

    // Without an earlier version, the user could do nothing about it.
    let earlier = releases.before_default(None)?;
    if !survey.has_failed(name, default) {
        return None;
    }
    let reason = match survey.failures(name, default) {
        0 => "nodes have not finished booting it".to_owned(),
        failures => format!("it has failed on {}", count(failures, "node")),
    };
    Some(
        Note::warning(format!("{name}@{default} stays released, although {reason}; to revert it, too"))
            .with_command(command_to_release(releases, earlier)),
    )
}
