//! Applies an import, a release or a rollback to the versions of one profile or overlay.

use std::collections::{BTreeMap, BTreeSet};

use collective_api::operation::Artifact;
use collective_api::revision::is_same_overlay;
use collective_api::{OsProfile, is_same_system};
use collective_types::safeguards::ROLLBACK_TO_GOOD;

use super::{Part, Survey};
use crate::deployment::profiles::{StoredVersion, Verdict};
use crate::deployment::releases::{Releases, Substitution, SystemRollback};

/// How many substitutions of one profile are stored.
const SUBSTITUTIONS_MAX: usize = 400;

/// Which nodes get a new version.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Audience {
    /// None, until a deployment or a rollout assigns it.
    Staged,
    /// Those that no rollout holds. The overlay of an image reaches only the nodes with its released system.
    Default,
    /// For an overlay: all nodes, whichever version they are assigned.
    All,
}

/// One change of the versions of a profile or overlay.
pub(crate) struct Change<'a> {
    pub(crate) releases: Releases,
    /// The nodes before the change.
    pub(crate) survey: &'a Survey,
}

impl<'a> Change<'a> {
    pub(crate) fn new(releases: &Releases, survey: &'a Survey) -> Self {
        let mut change = Self { releases: releases.clone(), survey };
        change.releases.log.last += 1;
        change.record_evidence();
        change
    }

    /// Records which former versions work, because this evidence is lost once the nodes run another version.
    fn record_evidence(&mut self) {
        let name = &self.releases.profile.name;
        for (version, stored) in &mut self.releases.former {
            let works = match stored.verdict {
                Verdict::Untested | Verdict::Good => self.survey.has_worked(name, version),
                Verdict::Abandoned => self.survey.boots_well(name, version),
                Verdict::Rejected => false,
            };
            if works {
                stored.verdict = Verdict::Good;
            }
        }
    }

    /// Makes a version the newest one. The one that it replaces gets the verdict, unless node reports contradict it.
    fn replace_newest(&mut self, profile: OsProfile, verdict: Verdict) {
        let releases = &mut self.releases;
        if profile == releases.profile {
            return;
        }
        let was_staged = releases.is_staged();
        let old_version = std::mem::replace(&mut releases.newest, profile.version());
        let old = std::mem::replace(&mut releases.profile, profile);
        let order = releases.former.first().map_or(0, |(_, stored)| stored.order + 1);
        // A version that a rollback has restored is still known to be good, even if no node has booted it since.
        let verdict =
            if verdict == Verdict::Untested && releases.log.was_newest_good { Verdict::Good } else { verdict };
        releases
            .former
            .insert(0, (old_version, StoredVersion { verdict, was_staged, ..StoredVersion::new(order, old) }));
        releases.log.was_newest_good = releases.has_verdict(&releases.newest, Verdict::Good);
        releases.former.retain(|(version, _)| *version != releases.newest);
        self.record_evidence();
    }

    /// Gives the newest version to the nodes whose assigned version meets a condition.
    fn substitute(&mut self, moves_holds: bool, is_replaced: impl Fn(&str) -> bool) {
        let Releases { former, newest, log, .. } = &mut self.releases;
        for (from, _) in former.iter().filter(|(version, _)| is_replaced(version)) {
            let substitution = Substitution { change: log.last, from: from.clone(), to: newest.clone(), moves_holds };
            log.substitutions.push(substitution);
        }
    }

    /// Adds a new version.
    pub(crate) fn add(&mut self, profile: &OsProfile, audience: Audience) {
        let version = profile.version();
        let was_staged = self.releases.is_staged();
        let is_own_overlay = self.releases.is_own_overlay(profile);

        self.replace_newest(profile.clone(), Verdict::Untested);
        match audience {
            Audience::Staged if was_staged => {}
            Audience::Staged => self.releases.log.staged = self.releases.log.last,
            Audience::Default if is_own_overlay => {
                self.substitute(false, |assigned| is_same_system(assigned, &version));
                debug_assert!(is_same_system(&version, &self.releases.default), "no system is staged");
                self.releases.default = version;
            }
            Audience::Default => self.releases.release(),
            Audience::All if is_own_overlay => self.replace_part(&self.versions_on_offer(), Part::Overlay, profile),
            Audience::All => {
                self.substitute(true, |_| true);
                self.releases.release();
            }
        }
    }

    /// Moves the nodes of former versions to ones that have a part of `source` instead, and stores those. Each is
    /// staged, released or held as the version that it replaces.
    fn replace_part(&mut self, versions: &[String], part: Part, source: &OsProfile) {
        let releases = &mut self.releases;
        // The oldest comes first, so that the staged versions stay ahead of the default.
        for from in versions.iter().rev().cloned() {
            let place = releases.former.iter().position(|(version, _)| *version == from).expect("a former version");
            let StoredVersion { profile, was_staged, .. } = &releases.former[place].1;
            let was_staged = *was_staged;
            let profile = part.replace(profile, source);
            let to = profile.version();
            if to == from {
                continue;
            }

            // It ranks just ahead of the version that it replaces, and so stays behind newer systems.
            match releases.former.iter().position(|(version, _)| *version == to) {
                Some(known) if known > place && to != releases.default => {
                    releases.former[place..=known].rotate_right(1);
                }
                None if to != releases.newest => {
                    let stored = StoredVersion { was_staged, ..StoredVersion::new(0, profile) };
                    releases.former.insert(place, (to.clone(), stored));
                }
                _ => {}
            }
            if releases.default == from {
                releases.default.clone_from(&to);
            }
            releases.log.substitutions.push(Substitution { change: releases.log.last, from, to, moves_holds: true });
        }
        releases.renumber();
    }

    /// Returns the newest version, the default, and those that nodes are assigned or are about to get.
    fn assigned_versions(&self) -> BTreeSet<&String> {
        let Releases { profile, newest, default, .. } = &self.releases;
        let mut assigned = BTreeSet::from([newest, default]);
        for (version, tally) in self.survey.in_use(&profile.name) {
            if tally.assigned + tally.reserved > 0 {
                assigned.insert(version);
            }
        }
        assigned
    }

    /// Returns whether the newest, the released and all assigned versions have a part of this version.
    pub(crate) fn has_everywhere(&self, part: Part, version: &str) -> bool {
        self.assigned_versions().iter().all(|other| part.is_same(other, version))
    }

    /// Returns the former versions that nodes are assigned, or may be after a rollout, a rollback or a partition.
    fn versions_on_offer(&self) -> Vec<String> {
        let Releases { former, log, .. } = &self.releases;
        let mut assigned = self.assigned_versions();
        for (version, stored) in former.iter().take_while(|(version, _)| self.releases.is_ahead(version)) {
            if stored.verdict != Verdict::Rejected && !self.is_superseded(version) {
                assigned.insert(version);
            }
        }

        let mut found = Vec::new();
        for (version, _) in former {
            // The log is limited, so it gets no entry for a version whose nodes have moved on.
            let is_superseded = log.substitutions.iter().any(|it| it.from == *version);
            if assigned.contains(version) || (!is_superseded && assigned.iter().any(|it| is_same_system(it, version))) {
                found.push(version.clone());
            }
        }
        found
    }

    /// Returns whether a rollback or an overlay for all versions has replaced a version since staging began. A return
    /// to it would revert that overlay on the canaries, and the rest of the rollout would spread the old one.
    fn is_superseded(&self, version: &str) -> bool {
        let log = &self.releases.log;
        log.substitutions.iter().any(|it| it.moves_holds && it.change > log.staged && it.from == version)
    }

    /// Returns whether a part of the newest version is not released; with none, whether any is not.
    fn is_staged(&self, part: Option<Part>) -> bool {
        let Releases { newest, default, .. } = &self.releases;
        part.map_or(newest != default, |part| !part.is_same(newest, default))
    }

    /// Returns the version that a rollback returns to by default. For one part, that is a version in which it differs.
    pub(crate) fn rollback_target(&self, part: Option<Part>) -> Option<String> {
        let Releases { former, newest, default, log, .. } = &self.releases;
        let found = if self.is_staged(part) {
            let mut staged = former.iter().take_while(|(version, _)| version != default);
            let good = staged.find(|(version, it)| {
                it.verdict == Verdict::Good
                    && !self.is_superseded(version)
                    && part.is_none_or(|part| !part.is_same(version, newest))
            });
            Some(good.map_or(default, |(version, _)| version))
        } else {
            // A repeated rollback must not leave a good version for one that nobody has tried.
            let is_allowed =
                |version: &&String| !log.was_newest_good || self.releases.has_verdict(version, Verdict::Good);
            self.releases.before_default(part).filter(is_allowed)
        };
        ROLLBACK_TO_GOOD.prefers(found, || former.first().map(|(version, _)| version)).cloned()
    }

    /// Returns whether a staged system has worked, but fails with the overlay that was given to all versions since.
    pub(crate) fn has_common_overlay_failed(&self) -> bool {
        let Releases { profile, newest, default, former, .. } = &self.releases;
        let has_worked_before = former.iter().any(|(version, stored)| {
            stored.verdict == Verdict::Good && is_same_system(version, newest) && self.is_superseded(version)
        });
        self.releases.is_staged()
            && is_same_overlay(newest, default)
            && has_worked_before
            && self.survey.has_failed(&profile.name, newest)
    }

    /// Returns to a stored version. A version that the user has named becomes the default for all nodes.
    pub(crate) fn roll_back(&mut self, target: OsProfile, is_named: bool) {
        let Releases { newest, profile, .. } = &self.releases;
        if self.releases.is_staged() && !is_named {
            return self.leave_staged_versions(target);
        }
        let could_be_good = profile.is_overlay() || (profile.artifact() == Artifact::Diskless && profile.reports());
        let is_rejected =
            self.releases.is_staged() || (could_be_good && !self.survey.boots_well(&profile.name, newest));
        let released = self.releases.default.clone();
        self.replace_newest(target, if is_rejected { Verdict::Rejected } else { Verdict::Untested });
        self.assign_newest_to_all();
        self.note_system_rollback(&released);
    }

    /// Returns one part of an image to that of a stored version. Each node keeps the other part that it is assigned, so
    /// that part stays staged, released or held. Returns the versions that nodes and deployments get instead.
    pub(crate) fn roll_back_part(&mut self, part: Part, target: &OsProfile, is_named: bool) -> Vec<String> {
        let newest = part.replace(&self.releases.profile, target);
        let stays_released = !is_named && self.is_staged(Some(part));
        // If all nodes have the same other part, all of them get one version.
        if !stays_released && self.has_everywhere(part.other(), &self.releases.newest) {
            let version = newest.version();
            self.roll_back(newest, true);
            return vec![version];
        }

        let left = self.versions_to_leave(part, &target.version(), stays_released);
        let mut replacements = vec![newest.version()];
        for version in self.assigned_versions().into_iter().filter(|version| left.contains(version)) {
            let replacement = part.replace(self.releases.find(version).expect("it is on offer"), target).version();
            if !replacements.contains(&replacement) {
                replacements.push(replacement);
            }
        }

        // No later rollback may return to a part that was given up while it was staged, or that has not come up.
        let has_failed = !self.has_newest_worked(part);
        let is_rejected = |version: &&String| {
            let is_staged = self.releases.is_ahead(version) && !part.is_same(version, &self.releases.default);
            is_staged || (has_failed && part.is_same(version, &self.releases.newest))
        };
        let rejected: Vec<_> = left.iter().filter(is_rejected).cloned().collect();
        self.replace_newest(newest, Verdict::Untested);
        for (_, stored) in self.releases.former.iter_mut().filter(|(version, _)| rejected.contains(version)) {
            stored.verdict = Verdict::Rejected;
        }
        let released = self.releases.default.clone();
        self.replace_part(&left, part, target);
        self.note_system_rollback(&released);
        if !stays_released {
            self.releases.log.part_rolled_back = self.releases.log.last;
        }
        replacements
    }

    /// Records a rollback that has replaced the system of the version `released`, so that no later rollout holds a node
    /// on the system that it still runs.
    fn note_system_rollback(&mut self, released: &str) {
        let Releases { profile, default, .. } = &self.releases;
        if profile.is_overlay() || is_same_system(released, default) {
            return;
        }
        let to = system_of(default).to_owned();
        let left = self.releases.versions().map(|version| system_of(version).to_owned()).collect();
        self.releases.log.system_rollback = Some(SystemRollback { to, left });
    }

    /// Returns whether nodes come up with any stored version that has a part of the newest one.
    fn has_newest_worked(&self, part: Part) -> bool {
        let Releases { profile, newest, .. } = &self.releases;
        self.releases.versions().any(|it| part.is_same(it, newest) && self.survey.boots_well(&profile.name, it))
    }

    /// Returns the versions whose nodes get a part of `target`, the newest first.
    fn versions_to_leave(&self, part: Part, target: &str, stays_released: bool) -> Vec<String> {
        let Releases { newest, default, former, .. } = &self.releases;
        let mut left = vec![newest.clone()];
        left.extend(self.versions_on_offer());
        left.retain(|version| !part.is_same(version, target));
        if !stays_released {
            return left;
        }

        // I28: a node stays on the released part, or on an earlier staged one that has worked.
        let mut kept = vec![default];
        let earlier = former.iter().skip_while(|(version, _)| version != target);
        for (version, stored) in earlier.take_while(|(version, _)| version != default) {
            if stored.verdict == Verdict::Good && !part.is_same(version, newest) {
                kept.push(version);
            }
        }
        left.retain(|version| self.releases.is_ahead(version) && !kept.iter().any(|it| part.is_same(it, version)));
        left
    }

    /// Rejects the staged versions that are newer than the target. The released version stays the same.
    fn leave_staged_versions(&mut self, target: OsProfile) {
        let version = target.version();
        let mut left: BTreeSet<_> = self.releases.versions().take_while(|other| **other != version).cloned().collect();
        let is_good_release = version == self.releases.default && self.releases.has_verdict(&version, Verdict::Good);
        for (_, stored) in self.releases.former.iter_mut().filter(|(other, _)| left.contains(other)) {
            stored.verdict = Verdict::Rejected;
        }

        // I28: the canary of an earlier attempt must not stay on a staged version that has never worked.
        let staged = self.releases.former.iter().take_while(|(other, _)| *other != self.releases.default);
        left.extend(staged.filter(|(_, stored)| stored.verdict != Verdict::Good).map(|(other, _)| other.clone()));

        self.replace_newest(target, Verdict::Rejected);
        if is_good_release {
            self.assign_newest_to_all();
        } else {
            // The target is staged or untested, so it must not reach the nodes that a rollout keeps from it.
            self.substitute(true, |assigned| left.contains(assigned));
        }
    }

    /// Releases the newest version, and ends all assignments and holds of others.
    fn assign_newest_to_all(&mut self) {
        self.releases.release();
        self.releases.log.rolled_back = self.releases.log.last;
        self.releases.log.substitutions.clear();
    }

    /// Returns the newest version of a system that is known to work.
    fn working_version(&self, system: &str) -> Option<&String> {
        let Releases { former, newest, log, .. } = &self.releases;
        let good = former.iter().filter(|(_, stored)| stored.verdict == Verdict::Good).map(|(version, _)| version);
        good.chain(log.was_newest_good.then_some(newest)).find(|version| is_same_system(version, system))
    }

    /// Returns the system that is last good on most nodes, and the one before it that still has a working version.
    fn production_systems(&self) -> Vec<String> {
        let Releases { profile, log, .. } = &self.releases;
        let mut nodes: BTreeMap<&str, usize> = BTreeMap::new();
        for (version, tally) in self.survey.in_use(&profile.name).filter(|(_, tally)| tally.good > 0) {
            *nodes.entry(system_of(version)).or_default() += tally.good;
        }
        let stored: Vec<_> = self.releases.versions().map(|version| system_of(version)).collect();
        // In a tie, the older system is still the one in production.
        let most = stored.iter().filter(|system| nodes.contains_key(**system)).max_by_key(|system| nodes[**system]);
        let mut found = Vec::from_iter(most.map(|system| (*system).to_owned()));
        let earlier =
            if log.production.is_empty() { stored } else { log.production.iter().map(String::as_str).collect() };
        for system in earlier {
            if found.len() < 2 && found.iter().all(|other| other != system) && self.working_version(system).is_some() {
                found.push(system.to_owned());
            }
        }
        found
    }

    /// Returns the versions after the change, without those that neither a node nor a rollback needs.
    pub(crate) fn finish(mut self) -> Releases {
        let in_use = self.survey.in_use(&self.releases.profile.name);
        let mut kept: BTreeSet<_> = in_use.map(|(version, _)| version.clone()).collect();
        kept.extend(self.rollback_target(None));
        // A bad release beneath a staged version needs a second rollback.
        if self.releases.is_staged() && !self.releases.has_verdict(&self.releases.default, Verdict::Good) {
            kept.extend(self.releases.before_default(None).cloned());
        }
        if self.releases.profile.is_image() {
            // The previous overlay takes little space, unless it keeps a former system stored.
            let overlay = self.rollback_target(Some(Part::Overlay));
            kept.extend(overlay.filter(|version| is_same_system(version, &self.releases.default)));
            self.releases.log.production = self.production_systems();
            kept.extend(self.releases.log.production.iter().filter_map(|it| self.working_version(it)).cloned());
        }
        let Releases { former, default, newest, log, .. } = &mut self.releases;
        kept.insert(default.clone());
        kept.extend(log.substitutions.iter().filter(|it| it.change == log.last).map(|it| it.to.clone()));
        kept.extend(former.first().map(|(version, _)| version.clone()));
        // Retain the previous system image, however many overlay versions have been added since.
        kept.extend(former.iter().map(|(version, _)| version).find(|it| !is_same_system(it, newest)).cloned());
        former.retain(|(version, _)| kept.contains(version));
        if let Some(rollback) = &mut log.system_rollback {
            rollback.left.remove(system_of(default));
        }
        log.substitutions.retain(|it| it.moves_holds || it.change > log.released);
        log.substitutions.drain(..log.substitutions.len().saturating_sub(SUBSTITUTIONS_MAX));
        debug_assert!(self.releases.find(&self.releases.default).is_some(), "the default stays stored");
        self.releases
    }
}

fn system_of(version: &str) -> &str {
    version.split_once('.').map_or(version, |(system, _)| system)
}
