//! Applies an import, a release or a rollback to the versions of one profile or overlay.

use std::collections::{BTreeMap, BTreeSet};

use collective_api::operation::Artifact;
use collective_api::revision::is_same_overlay;
use collective_api::{OVERLAY_FILE, OsProfile, is_same_system};
use collective_types::safeguards::ROLLBACK_TO_GOOD;

use super::Survey;
use crate::deployment::profiles::{StoredVersion, Verdict};
use crate::deployment::releases::{Releases, Substitution};

/// How many substitutions of one profile are stored.
const SUBSTITUTIONS_MAX: usize = 400;

/// Which nodes get a new version.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Audience {
    /// None, until a deployment or a rollout assigns it.
    Staged,
    /// Those that no rollout holds. The overlay of an image reaches only the nodes with its newest system.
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
            if works && let Some(tally) = self.survey.tally(name, version) {
                stored.verdict = Verdict::Good;
                stored.overlays.clone_from(&tally.overlays);
            }
        }
    }

    /// Makes a version the newest one. The one that it replaces gets the verdict, unless node reports contradict it.
    fn replace_newest(&mut self, profile: OsProfile, verdict: Verdict) {
        let releases = &mut self.releases;
        if profile == releases.profile {
            return;
        }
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
        // An overlay that was given to the nodes of a staged image was not on trial itself, so its syncs count.
        let was_given = self.releases.log.substitutions.iter().any(|it| it.to == self.releases.newest);
        let verdict = if was_staged && !was_given { Verdict::Abandoned } else { Verdict::Untested };

        self.replace_newest(profile.clone(), verdict);
        match audience {
            Audience::Staged if was_staged => {}
            Audience::Staged => self.releases.log.staged = self.releases.log.last,
            Audience::Default if is_own_overlay => {
                self.substitute(false, |assigned| is_same_system(assigned, &version));
                if is_same_system(&version, &self.releases.default) {
                    self.releases.default = version;
                }
            }
            Audience::Default => self.releases.release(),
            Audience::All if is_own_overlay => self.spread_overlay(),
            Audience::All => {
                self.substitute(true, |_| true);
                self.releases.release();
            }
        }
    }

    /// Gives the overlay of the newest version to the default and to each assigned version.
    fn spread_overlay(&mut self) {
        for from in self.versions_in_service() {
            let releases = &mut self.releases;
            let place = releases.former.iter().position(|(version, _)| *version == from).expect("a former version");
            let mut profile = releases.former[place].1.profile.clone();
            profile.files.remove(OVERLAY_FILE);
            profile.files.extend(releases.profile.files.clone().remove_entry(OVERLAY_FILE));
            let to = profile.version();
            if to == from {
                continue;
            }
            // It ranks just ahead of the version that it replaces, and so stays behind newer systems.
            match releases.former.iter().position(|(version, _)| *version == to) {
                Some(known) if known > place => releases.former[place..=known].rotate_right(1),
                None if to != releases.newest => {
                    releases.former.insert(place, (to.clone(), StoredVersion::new(0, profile)));
                }
                _ => {}
            }
            if releases.default == from {
                releases.default.clone_from(&to);
            }
            releases.log.substitutions.push(Substitution { change: releases.log.last, from, to, moves_holds: true });
        }
        let mut lowest = 0;
        for (_, stored) in self.releases.former.iter_mut().rev() {
            stored.order = stored.order.max(lowest);
            lowest = stored.order + 1;
        }
    }

    /// Returns the former versions that nodes are assigned, or may be once a rollout or a partition has ended.
    fn versions_in_service(&self) -> Vec<String> {
        let Releases { profile, former, newest, default, log } = &self.releases;
        let mut assigned = BTreeSet::from([newest, default]);
        for (version, tally) in self.survey.in_use(&profile.name) {
            if tally.assigned + tally.reserved > 0 {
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

    /// Returns the versions of the staged system that a rollback leaves together with the newest one.
    ///
    /// After an overlay was given to all versions, a return to one of them would revert that overlay on the canaries
    /// alone, and the rest of the rollout would spread the old one. That is right only if the new overlay has failed.
    fn superseded_versions(&self) -> BTreeSet<String> {
        let Releases { profile, newest, default, log, .. } = &self.releases;
        let was_given_to_all = is_same_overlay(newest, default)
            && log.substitutions.iter().any(|it| it.change > log.staged && it.moves_holds && it.to == *default);
        let has_failed = self.survey.tally(&profile.name, newest).is_some_and(|it| it.bad > 0);
        if !was_given_to_all || has_failed {
            return BTreeSet::new();
        }
        let staged = self.releases.versions().take_while(|version| *version != default);
        staged.filter(|version| is_same_system(version, newest)).cloned().collect()
    }

    /// Returns the version that a rollback returns to by default: the last one that worked, or else the last untested
    /// one.
    pub(crate) fn rollback_target(&self) -> Option<String> {
        let Releases { former, default, .. } = &self.releases;
        let superseded = self.superseded_versions();
        let last_with =
            |verdict| former.iter().find(|(version, it)| it.verdict == verdict && !superseded.contains(version));
        let is_back_at_good = self.releases.log.was_newest_good && !self.releases.is_staged();
        let found = match last_with(Verdict::Good) {
            // A repeated rollback must not leave a good version for one that nobody has tried.
            None if is_back_at_good => None,
            None => former.iter().find(|(version, _)| version == default).or_else(|| last_with(Verdict::Untested)),
            good => good,
        };
        ROLLBACK_TO_GOOD.prefers(found, || former.first()).map(|(version, _)| version.clone())
    }

    /// Returns whether the newest version of a named overlay is rolled back together with the image of its nodes.
    pub(crate) fn is_suspect(&self) -> bool {
        self.releases.is_staged() || self.survey.has_failed(&self.releases.profile.name, &self.releases.newest)
    }

    /// Returns whether an image keeps its version if suspect overlays explain the rollback.
    pub(crate) fn is_established(&self) -> bool {
        let Releases { profile, newest, log, .. } = &self.releases;
        !self.releases.is_staged() && (log.was_newest_good || self.survey.has_worked(&profile.name, newest))
    }

    /// Returns to a stored version. A version that the user has named becomes the default for all nodes.
    pub(crate) fn roll_back(&mut self, target: OsProfile, is_named: bool) {
        if !is_named {
            // Otherwise, the next rollback would release one of them.
            let superseded = self.superseded_versions();
            for (_, stored) in self.releases.former.iter_mut().filter(|(version, _)| superseded.contains(version)) {
                stored.verdict = Verdict::Rejected;
            }
        }
        let Releases { former, default, newest, profile, .. } = &self.releases;
        let good = former.iter().filter(|(_, stored)| stored.verdict == Verdict::Good);
        let mut spared: BTreeSet<_> = good.map(|(version, _)| version.clone()).collect();
        let has_default_failed = self.survey.tally(&profile.name, default).is_some_and(|it| it.bad > 0);
        if self.releases.is_ahead(&target.version()) && !has_default_failed {
            spared.insert(default.clone());
        }
        // The target is an earlier staged version, which must not reach the nodes that have never had it.
        let stays_staged = !is_named && spared.contains(default) && *default != target.version();
        let could_be_good = profile.is_overlay() || (profile.artifact() == Artifact::Diskless && profile.reports());
        let is_rejected =
            self.releases.is_staged() || (could_be_good && !self.survey.boots_well(&profile.name, newest));
        self.replace_newest(target, if is_rejected { Verdict::Rejected } else { Verdict::Untested });
        if stays_staged {
            self.substitute(true, |assigned| !spared.contains(assigned));
        } else {
            self.releases.release();
            self.releases.log.rolled_back = self.releases.log.last;
            self.releases.log.substitutions.clear();
        }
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
        kept.extend(self.rollback_target());
        if self.releases.profile.is_image() {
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
        log.substitutions.retain(|it| it.moves_holds || it.change > log.released);
        log.substitutions.drain(..log.substitutions.len().saturating_sub(SUBSTITUTIONS_MAX));
        debug_assert!(self.releases.find(&self.releases.default).is_some(), "the default stays stored");
        self.releases
    }
}

fn system_of(version: &str) -> &str {
    version.split_once('.').map_or(version, |(system, _)| system)
}
