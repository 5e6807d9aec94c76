//! Plans the changes of the newest and the default version of a profile or overlay: imports, promotions and rollbacks.

use std::collections::{BTreeMap, BTreeSet};

use collective_api::operation::Artifact;
use collective_api::revision::Revision;
use collective_api::{ErrorCode, OsProfile, Phase, Refusal, WARNING_PREFIX, is_same_system, stored_name};
use collective_db::Put;
use collective_db::internal_keys::PROFILE_PREFIX;
use collective_types::name::NodeName;
use collective_types::safeguards::ROLLBACK_TO_GOOD;

use crate::deployment::plans::{Deployer, plan};
use crate::deployment::profiles::{StoredVersion, Verdict, version_key};
use crate::deployment::releases::{Releases, Substitution};
use crate::deployment::revisions::{Cause, Revisions};
use crate::lookups::some_of;
use crate::plans::PlannedWrite;

/// How many substitutions of one profile are stored. They end with its next import for all nodes.
const SUBSTITUTIONS_MAX: usize = 400;

/// The usage and boot results of each version of a profile or overlay, collected from the nodes.
#[derive(Default)]
struct Survey {
    /// The nodes that have it, with their assigned revisions.
    users: Vec<(NodeName, Revision)>,
    /// The versions that are assigned, running or last good on any node.
    in_use: BTreeSet<String>,
    evidence: BTreeMap<String, Evidence>,
}

/// The numbers of nodes on which a version has worked and failed.
#[derive(Default)]
struct Evidence {
    good: usize,
    /// The nodes that have had failed units since their first boot, which was of this version.
    unproven: usize,
    /// A sync is weaker evidence than a boot: the files have arrived, but no service has read them.
    synced: usize,
    bad: usize,
    /// The nodes that have loaded it, and have not come up so far.
    booting: usize,
    /// The versions of the named overlays on the nodes where it works.
    overlays: BTreeMap<String, String>,
}

impl Survey {
    fn new(revisions: &Revisions<'_>, name: &str) -> Self {
        let data = revisions.data;
        let mut survey = Self::default();
        for node in data.values.nodes() {
            if let Some(assigned) = revisions.assigned(node)
                && let Some(version) = assigned.version_of(name)
            {
                survey.in_use.insert(version.clone());
                survey.users.push((node.clone(), assigned));
            }
            if let Some(good) = data.good_revision(node)
                && let Some(evidence) = survey.evidence_for(&good.revision, name)
            {
                evidence.good += usize::from(!good.is_unproven);
                evidence.unproven += usize::from(good.is_unproven);
                evidence.overlays.extend(good.revision.overlays);
            }
            let Some(boot) = data.stored_boot(node) else { continue };
            if let Some(evidence) = survey.evidence_for(&boot.booted_revision(), name) {
                evidence.bad += usize::from(data.is_bad(node, &boot));
                evidence.booting += usize::from(boot.phase == Phase::Booting);
            }
            if let Some(synced) = boot.observed().synced
                && let Some(evidence) = survey.evidence_for(&synced, name)
            {
                if data.is_rejected(node, &synced) {
                    evidence.bad += 1;
                } else if data.is_good(node, &boot) {
                    evidence.synced += 1;
                    evidence.overlays.extend(synced.overlays);
                }
            }
        }
        // A unit may have failed on all nodes from the start, and a rollback needs a target then, too.
        if survey.evidence.values().all(|evidence| evidence.good == 0) {
            for evidence in survey.evidence.values_mut() {
                evidence.good = evidence.unproven;
            }
        }
        survey
    }

    fn evidence_for(&mut self, revision: &Revision, name: &str) -> Option<&mut Evidence> {
        let version = revision.version_of(name)?;
        self.in_use.insert(version.clone());
        Some(self.evidence.entry(version.clone()).or_default())
    }

    /// Returns whether a version works. Among thousands of nodes some always fail, so the majority decides.
    fn is_good(&self, version: &str) -> bool {
        self.evidence.get(version).is_some_and(|it| it.good > 0 && it.good >= it.bad)
    }

    /// Returns whether nodes have got a version by a sync, and none has failed to boot it.
    fn is_synced(&self, version: &str) -> bool {
        self.evidence.get(version).is_some_and(|it| it.synced > 0 && it.bad + it.booting == 0)
    }

    fn has_failed(&self, version: &str) -> bool {
        !self.is_good(version) && self.evidence.get(version).is_some_and(|it| it.bad + it.booting > 0)
    }
}

/// One change of the versions of a profile or overlay.
pub(super) struct Change {
    releases: Releases,
    survey: Survey,
    /// The former versions as they are stored.
    stored: Vec<(String, StoredVersion)>,
}

impl Change {
    /// Begins a change; none if nothing is stored under the name.
    pub(super) fn new(revisions: &Revisions<'_>, name: &str) -> Option<Self> {
        let mut releases = Releases::clone(&*revisions.releases(name)?);
        releases.log.last += 1;
        let mut change = Self { stored: releases.former.clone(), releases, survey: Survey::new(revisions, name) };
        change.record_evidence();
        Some(change)
    }

    /// Records which former versions work, because this evidence is lost once the nodes run another version.
    fn record_evidence(&mut self) {
        for (version, stored) in &mut self.releases.former {
            let works = match stored.verdict {
                Verdict::Untested | Verdict::Good => self.survey.is_good(version) || self.survey.is_synced(version),
                Verdict::Abandoned => self.survey.is_good(version),
                Verdict::Rejected => false,
            };
            if works {
                stored.verdict = Verdict::Good;
                stored.overlays.clone_from(&self.survey.evidence[version].overlays);
            }
        }
    }

    /// Makes a version the newest one. The one that it replaces gets the verdict, unless node reports contradict it.
    fn replace_newest(&mut self, profile: OsProfile, verdict: Verdict) {
        let releases = &mut self.releases;
        let old_version = std::mem::replace(&mut releases.newest, profile.version());
        let old = std::mem::replace(&mut releases.profile, profile);
        let order = releases.former.first().map_or(0, |(_, stored)| stored.order + 1);
        // A version that a rollback has restored is still known to be good, even if no node has booted it since.
        let verdict =
            if verdict == Verdict::Untested && releases.log.was_newest_good { Verdict::Good } else { verdict };
        releases.former.insert(0, (old_version, StoredVersion { verdict, ..StoredVersion::new(order, old) }));
        releases.log.was_newest_good =
            releases.former.iter().any(|(version, it)| *version == releases.newest && it.verdict == Verdict::Good);
        releases.former.retain(|(version, _)| *version != releases.newest);
        self.record_evidence();
    }

    /// Gives the newest version to the nodes whose assigned version meets a condition.
    fn substitute(&mut self, is_rollback: bool, is_replaced: impl Fn(&str) -> bool) {
        let Releases { former, newest, log, .. } = &mut self.releases;
        for (from, _) in former.iter().filter(|(version, _)| is_replaced(version)) {
            let substitution = Substitution { change: log.last, from: from.clone(), to: newest.clone(), is_rollback };
            log.substitutions.push(substitution);
        }
        log.substitutions.drain(..log.substitutions.len().saturating_sub(SUBSTITUTIONS_MAX));
    }

    /// Adds a new version. A staged one changes no assignment.
    pub(super) fn add(&mut self, profile: &OsProfile, stages: bool) {
        let version = profile.version();
        let was_staged = self.releases.is_staged();
        let is_new_overlay = profile.is_image() && is_same_system(&version, &self.releases.newest);

        self.replace_newest(profile.clone(), if was_staged { Verdict::Abandoned } else { Verdict::Untested });
        if stages {
            if !was_staged {
                self.releases.log.staged = self.releases.log.last;
            }
        } else if is_new_overlay {
            // The new version applies only to nodes that already have this image.
            self.substitute(false, |assigned| is_same_system(assigned, &version));
            if is_same_system(&version, &self.releases.default) {
                self.releases.default = version;
            }
        } else {
            self.releases.release();
        }
    }

    /// Returns the version that a rollback returns to by default: the last one that worked, or else the last untested
    /// one.
    fn rollback_target(&self) -> Option<String> {
        let Releases { former, default, .. } = &self.releases;
        let last_with = |verdict| former.iter().find(|(_, stored)| stored.verdict == verdict);
        let is_back_at_good = self.releases.log.was_newest_good && !self.releases.is_staged();
        let found = match last_with(Verdict::Good) {
            // A repeated rollback must not leave a good version for one that nobody has tried.
            None if is_back_at_good => None,
            None => former.iter().find(|(version, _)| version == default).or_else(|| last_with(Verdict::Untested)),
            good => good,
        };
        ROLLBACK_TO_GOOD.prefers(found, || former.first()).map(|(version, _)| version.clone())
    }

    /// Returns to a stored version. A version that the user has named becomes the default for all nodes.
    fn roll_back(&mut self, target: OsProfile, is_named: bool) {
        let Releases { former, default, newest, profile, .. } = &self.releases;
        let good = former.iter().filter(|(_, stored)| stored.verdict == Verdict::Good);
        let good: BTreeSet<_> = good.map(|(version, _)| version.clone()).collect();
        // The target is an earlier staged version, which must not reach the nodes that have never had it.
        let stays_staged = !is_named && good.contains(default) && *default != target.version();
        let could_be_good = profile.is_overlay() || (profile.artifact() == Artifact::Diskless && profile.reports());
        let is_rejected = self.releases.is_staged() || (could_be_good && !self.survey.is_good(newest));
        self.replace_newest(target, if is_rejected { Verdict::Rejected } else { Verdict::Untested });
        if stays_staged {
            self.substitute(true, |assigned| !good.contains(assigned));
        } else {
            self.releases.release();
            self.releases.log.rolled_back = self.releases.log.last;
            self.releases.log.substitutions.clear();
        }
    }

    /// Adds the writes and the notes of the change to a plan. Versions that neither a node nor a rollback needs are
    /// deleted.
    pub(super) fn finish(mut self, revisions: &Revisions<'_>, plan: &mut PlannedWrite) {
        let mut kept = std::mem::take(&mut self.survey.in_use);
        kept.extend(self.rollback_target());
        let Releases { former, default, newest, log, .. } = &mut self.releases;
        kept.insert(default.clone());
        kept.extend(former.first().map(|(version, _)| version.clone()));
        // Retain the previous system image, however many overlay versions have been added since.
        kept.extend(former.iter().map(|(version, _)| version).find(|it| !is_same_system(it, newest)).cloned());
        former.retain(|(version, _)| kept.contains(version));
        log.substitutions.retain(|it| it.is_rollback || it.change > log.released);
        if log.rolled_back == log.last {
            log.rolled_back_ms = revisions.data.now.0;
        }

        let Releases { profile, former, .. } = &self.releases;
        let name = &profile.name;
        plan.puts.push(Put::setting(format!("{PROFILE_PREFIX}{name}"), serde_json::to_string(profile).ok()));
        plan.puts.extend(self.releases.put_state());
        for (version, _) in self.stored.iter().filter(|(old, _)| former.iter().all(|(version, _)| version != old)) {
            plan.puts.push(Put::setting(version_key(name, version), None));
        }
        for (version, stored) in former.iter().filter(|entry| !self.stored.contains(entry)) {
            plan.puts.push(Put::setting(version_key(name, version), serde_json::to_string(stored).ok()));
        }
        revisions.assume(self.releases.clone());
        plan.notes.extend(self.notes(revisions));
    }

    /// Explains which nodes do not get the newest version, and how to deploy it to them.
    fn notes(&self, revisions: &Revisions<'_>) -> Vec<String> {
        let Releases { profile, newest, default, .. } = &self.releases;
        if self.releases.is_staged() {
            let command = if profile.is_overlay() || is_same_system(newest, default) {
                "os sync NODES".to_owned()
            } else {
                format!("deploy NODES {}", profile.name)
            };
            return vec![format!(
                "version {newest} is staged, so nodes keep their revision; to roll it out: collective {command} \
                 --canary 1"
            )];
        }
        let mut held: BTreeMap<String, Vec<NodeName>> = BTreeMap::new();
        for (node, _) in &self.survey.users {
            if revisions.assigned(node).is_some_and(|it| it.version_of(&profile.name) != Some(newest)) {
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
}

impl Deployer<'_> {
    /// Returns a profile or overlay to an earlier version, and an image also to the named overlays that it ran with.
    pub(super) fn roll_back(&self, name: &str, version: Option<&str>) -> Result<PlannedWrite, Refusal> {
        let name = stored_name(name);
        self.data.profile_named(name)?;
        let revisions = self.data.revisions();
        let mut change = Change::new(&revisions, name).expect("the profile exists");
        let missing = |message| Refusal::new(ErrorCode::NotFound, message, format!("collective os show {name}"));
        let mut plan = plan(Vec::new(), String::new());
        let mut overlays = if version.is_none() { suspect_overlays(&revisions, &change) } else { BTreeMap::new() };

        let old = change.releases.newest.clone();
        let has_worked = change.survey.is_good(&old) || change.releases.log.was_newest_good;
        if !overlays.is_empty() && !change.releases.is_staged() && has_worked {
            plan.message = format!("profile {name} stays at version {old}");
        } else {
            let target = version.map(str::to_owned).or_else(|| change.rollback_target());
            let target =
                target.ok_or_else(|| missing(format!("profile {name} has no previous version to return to")))?;
            let profile = change.releases.find(&target).cloned();
            let profile = profile.ok_or_else(|| missing(format!("version {target} of profile {name} not found")))?;
            self.check_replacement(&profile)?;
            if profile.is_image() && target.split('.').nth(1) != old.split('.').nth(1) {
                plan.notes.push(format!(
                    "{WARNING_PREFIX}the overlay of that version returns with it, including any secret that was \
                     replaced since"
                ));
            }
            // The rollback of a staged image leaves the other nodes as they are.
            if profile.is_image() && !change.releases.is_staged() {
                add_former_overlays(&revisions, &change, &target, &mut overlays, &mut plan.notes);
            }
            plan.message = format!("profile {name} is back at version {target}");
            plan.changes.push(format!("{name}@{target}"));
            change.roll_back(profile, version.is_some());
            change.finish(&revisions, &mut plan);
        }
        for (overlay, (mut change, target)) in overlays {
            plan.message += &format!("; overlay {overlay} is back at version {}", target.version());
            plan.changes.push(format!("{overlay}@{}", target.version()));
            change.roll_back(target, false);
            change.finish(&revisions, &mut plan);
        }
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
            if is_complete && let Some(mut change) = Change::new(&revisions, name) {
                change.releases.release();
                change.finish(&revisions, plan);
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
        || data.assignment(node).is_some_and(|assignment| assignment.cause == Cause::Sync);
    let has_failed = data.is_bad(node, &boot) || data.is_rejected(node, &boot.running_revision());
    assigned.version_of(name) != Some(version) || !has_received || has_failed
}

/// The named overlays that a rollback includes, each with the version that it returns to.
type OverlayRollbacks = BTreeMap<String, (Change, OsProfile)>;

/// Returns the named overlays whose newest version has reached nodes of an image, and is staged or has failed.
fn suspect_overlays(revisions: &Revisions<'_>, image: &Change) -> OverlayRollbacks {
    let mut found = OverlayRollbacks::new();
    if !image.releases.profile.is_image() {
        return found;
    }
    let assigned: BTreeSet<_> = image.survey.users.iter().flat_map(|(_, revision)| &revision.overlays).collect();
    for (name, version) in assigned {
        if let Some(change) = Change::new(revisions, name)
            && change.releases.newest == *version
            && (change.releases.is_staged() || change.survey.has_failed(version))
            && let Some(target) = change.rollback_target().and_then(|target| change.releases.find(&target).cloned())
        {
            found.insert(name.clone(), (change, target));
        }
    }
    found
}

/// Adds the named overlays that have changed since a version of an image last ran, or a warning if one cannot return.
fn add_former_overlays(
    revisions: &Revisions<'_>,
    image: &Change,
    version: &str,
    found: &mut OverlayRollbacks,
    notes: &mut Vec<String>,
) {
    let Some((_, stored)) = image.releases.former.iter().find(|(name, _)| name == version) else { return };
    for (name, former) in &stored.overlays {
        let Some(change) = Change::new(revisions, name).filter(|it| it.releases.default != *former) else { continue };
        let is_shared = change.survey.users.iter().any(|(_, revision)| revision.profile != stored.profile.name);
        match change.releases.find(former).cloned() {
            Some(target) if !is_shared => drop(found.insert(name.clone(), (change, target))),
            _ if found.contains_key(name) => {}
            Some(_) => notes.push(format!(
                "{WARNING_PREFIX}overlay {name} stays, because other images use it; to return it too: \
                 collective os rollback {name} {former}"
            )),
            None => {
                notes.push(format!("{WARNING_PREFIX}overlay {name} stays, because its version {former} is deleted"));
            }
        }
    }
}
