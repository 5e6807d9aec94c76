//! The newest and the default version of a profile or named overlay, and the order in which they have changed.
//!
//! A change of a profile writes no node, because a partitioned site may own some of them. Instead, it gets a number.
//! The assignment of a node records the number that it has seen, so the newer of the two can be determined without a
//! clock.

use std::collections::BTreeSet;

use collective_api::revision::{Channel, is_same_overlay};
use collective_api::{OsProfile, is_same_system};
use collective_db::internal_keys::{PROFILE_BEFORE_STAGING_PREFIX, PROFILE_CHANGES_PREFIX, PROFILE_PREFIX};
use collective_db::{Entity, Put};
use serde::{Deserialize, Serialize};

use crate::deployment::BootData;
use crate::deployment::profiles::{STAGED, StoredVersion, Verdict, version_key};
use crate::deployment::version_rules::Part;

/// The numbers of the changes that overrule the assignments of nodes.
#[derive(Clone, Debug, Default, Serialize, Deserialize)]
#[serde(default)]
pub(crate) struct ChangeLog {
    /// The number of the last change.
    pub(crate) last: u64,
    /// The newest version after that change. If it is another one now, a member of release 0.6 has made a change since.
    pub(crate) newest: String,
    /// When that version was first stored; none from release 0.8.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(crate) newest_ms: Option<u64>,
    /// The change that has last made a version the default for all nodes.
    pub(crate) released: u64,
    /// The change since which the newest version has been staged.
    pub(crate) staged: u64,
    /// The last rollback for all nodes, and its time.
    pub(crate) rolled_back: u64,
    pub(crate) rolled_back_ms: u64,
    /// The last rollback of a released part of an image that has kept the assignments of the other part.
    pub(crate) part_rolled_back: u64,
    /// Whether release 0.6 has staged a version, so that nodes without an assignment keep what they last ran.
    pub(crate) has_legacy_staging: bool,
    /// Whether the newest version is a restored former version that was known to be good.
    pub(crate) was_newest_good: bool,
    pub(crate) substitutions: Vec<Substitution>,
    /// The last two systems that were last good on most nodes, the later one first; empty from release 0.7.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub(crate) production: Vec<String>,
    /// The last rollback that has replaced the released system.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(crate) system_rollback: Option<SystemRollback>,
}

/// A rollback that has given one system to all nodes. They may run their former ones for long after it.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub(crate) struct SystemRollback {
    pub(crate) to: String,
    /// The other systems that were stored at that time, unless they have been released again.
    pub(crate) left: BTreeSet<String>,
}

impl ChangeLog {
    /// Returns whether the last change was a rollback of something released.
    pub(crate) const fn follows_rollback(&self) -> bool {
        self.last > 0 && (self.rolled_back == self.last || self.part_rolled_back == self.last)
    }
}

/// A change that concerns only the nodes to which one version was assigned before it.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub(crate) struct Substitution {
    pub(crate) change: u64,
    pub(crate) from: String,
    pub(crate) to: String,
    /// Whether it also applies to the nodes that wait for a rollout, as a rollback or an overlay for all versions does.
    #[serde(rename = "is_rollback")]
    pub(crate) moves_holds: bool,
}

/// All stored versions of a profile or named overlay.
#[derive(Clone, Debug)]
pub(crate) struct Releases {
    /// The newest version, which a deployment assigns.
    pub(crate) profile: OsProfile,
    pub(crate) newest: String,
    /// The version for nodes without an assignment.
    pub(crate) default: String,
    /// The other versions with their names, the newest first.
    pub(crate) former: Vec<(String, StoredVersion)>,
    pub(crate) log: ChangeLog,
}

impl BootData<'_> {
    /// Reads the versions that are stored under a name.
    pub(crate) fn releases(self, name: &str) -> Option<Releases> {
        let profile = self.profile(name)?;
        let newest = profile.version();
        let prefix = version_key(name, "");
        let stored = self.stored_versions(&prefix).into_iter().filter(|(key, _)| !key.ends_with(STAGED));
        let mut former: Vec<_> = stored.map(|(key, version)| (key[prefix.len()..].to_owned(), version)).collect();
        former.sort_by_key(|(_, version)| std::cmp::Reverse(version.order));

        let setting = |prefix| self.values.get(&Entity::Settings, &format!("{prefix}{name}"));
        let default = match setting(PROFILE_BEFORE_STAGING_PREFIX) {
            Some(default) if former.iter().any(|(version, _)| version == default) => default.to_owned(),
            _ => newest.clone(),
        };
        let mut log: ChangeLog =
            setting(PROFILE_CHANGES_PREFIX).and_then(|text| serde_json::from_str(text).ok()).unwrap_or_default();
        log.has_legacy_staging = default != newest && (log.has_legacy_staging || log.newest != newest);
        Some(Releases { profile, newest, default, former, log })
    }

    /// Returns when a version was first stored, if that is known.
    pub(crate) fn stored_ms(self, releases: &Releases, version: &str) -> Option<u64> {
        let Releases { profile, newest, log, .. } = releases;
        if version != newest {
            return releases.former_version(version)?.stored_ms;
        }
        if log.newest == *newest && log.newest_ms.is_some() {
            return log.newest_ms;
        }
        // The first version of a name has no log.
        let (_, written) = self.values.author(&Entity::Settings, &format!("{PROFILE_PREFIX}{}", profile.name))?;
        Some(written.0)
    }
}

impl Releases {
    pub(crate) fn is_staged(&self) -> bool {
        self.default != self.newest
    }

    /// Returns the version that a deployment assigns.
    pub(crate) const fn version_for(&self, channel: Channel) -> &String {
        match channel {
            Channel::Newest => &self.newest,
            Channel::Released => &self.default,
        }
    }

    /// Returns all stored versions, the newest first.
    pub(crate) fn versions(&self) -> impl Iterator<Item = &String> {
        [&self.newest].into_iter().chain(self.former.iter().map(|(version, _)| version))
    }

    /// Returns whether a version is newer than the default.
    pub(crate) fn is_ahead(&self, version: &str) -> bool {
        self.versions().take_while(|other| **other != self.default).any(|other| other == version)
    }

    /// Returns whether a version has a newer overlay than another one.
    pub(crate) fn has_newer_overlay(&self, version: &str, other: &str) -> bool {
        let mut newer = self.versions().take_while(|it| !is_same_overlay(it, other));
        newer.any(|it| is_same_overlay(it, version))
    }

    /// Returns whether a new version of an image differs from the newest one at most in its overlay.
    pub(crate) fn is_own_overlay(&self, profile: &OsProfile) -> bool {
        profile.is_image() && is_same_system(&profile.version(), &self.newest)
    }

    /// Returns a version, if it is still stored.
    pub(crate) fn find(&self, version: &str) -> Option<&OsProfile> {
        if version == self.newest {
            return Some(&self.profile);
        }
        self.former_version(version).map(|stored| &stored.profile)
    }

    /// Returns the record of a version other than the newest one.
    pub(crate) fn former_version(&self, version: &str) -> Option<&StoredVersion> {
        self.former.iter().find(|(name, _)| name == version).map(|(_, stored)| stored)
    }

    pub(crate) fn has_verdict(&self, version: &str, verdict: Verdict) -> bool {
        self.former_version(version).is_some_and(|stored| stored.verdict == verdict)
    }

    /// Returns the last version before the default that has worked, or else the last released one that is untested.
    /// With a part of an image, only the versions count in which that part differs.
    pub(crate) fn before_default(&self, part: Option<Part>) -> Option<&String> {
        let place = self.versions().position(|version| *version == self.default)?;
        let mut older = self.former[place..].iter().filter(|(version, stored)| {
            part.is_none_or(|part| stored.profile.is_image() && !part.is_same(version, &self.default))
        });
        let good = older.clone().find(|(_, stored)| stored.verdict == Verdict::Good);
        let untested = older.find(|(_, stored)| stored.verdict == Verdict::Untested && !stored.was_staged);
        good.or(untested).map(|(version, _)| version)
    }

    /// Returns a version with the system that a rollback has put in place of this one's, or else this version.
    pub(crate) fn after_system_rollback<'a>(&'a self, version: &'a String) -> Option<&'a String> {
        match &self.log.system_rollback {
            Some(SystemRollback { to, left }) if left.iter().any(|system| is_same_system(system, version)) => {
                self.versions().find(|it| is_same_system(it, to) && !self.has_verdict(it, Verdict::Rejected))
            }
            _ => Some(version),
        }
    }

    /// Makes the numbers of the former versions agree with their positions, and changes as few as possible.
    pub(crate) fn renumber(&mut self) {
        let mut lowest = 0;
        for (_, stored) in self.former.iter_mut().rev() {
            stored.order = stored.order.max(lowest);
            lowest = stored.order + 1;
        }
    }

    /// Makes the newest version the default, as part of the last change.
    pub(crate) fn release(&mut self) {
        self.default.clone_from(&self.newest);
        self.log.released = self.log.last;
        self.log.has_legacy_staging = false;
    }

    /// Returns the puts that store the differences between the former versions of `old` and these.
    pub(crate) fn put_former(&self, old: &Self) -> Vec<Put> {
        let name = &self.profile.name;
        let mut puts = Vec::new();
        for (version, _) in old.former.iter().filter(|(version, _)| self.former_version(version).is_none()) {
            puts.push(Put::setting(version_key(name, version), None));
        }
        for (version, stored) in self.former.iter().filter(|entry| !old.former.contains(entry)) {
            puts.push(Put::setting(version_key(name, version), serde_json::to_string(stored).ok()));
        }
        puts
    }

    /// Returns the puts that store the default version and the log.
    pub(crate) fn put_state(&self) -> [Put; 2] {
        let name = &self.profile.name;
        let log = ChangeLog { newest: self.newest.clone(), ..self.log.clone() };
        let default = self.is_staged().then(|| self.default.clone());
        [
            Put::setting(format!("{PROFILE_BEFORE_STAGING_PREFIX}{name}"), default),
            Put::setting(format!("{PROFILE_CHANGES_PREFIX}{name}"), serde_json::to_string(&log).ok()),
        ]
    }
}
