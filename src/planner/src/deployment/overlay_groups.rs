//! The groups that the templates of overlays read, for files such as `/etc/exports`.
//!
//! The database has only the hash of an overlay, so whoever stores one records its groups under that hash. They are no
//! part of the profile, because that would change the name of its version.

use std::collections::{BTreeMap, BTreeSet};

use collective_api::{ErrorCode, OVERLAY_FILE, Refusal, call, is_sha256};
use collective_db::Put;
use collective_db::internal_keys::PROFILE_CHANGES_PREFIX;
use collective_types::count::count;
use collective_types::name::{GroupName, NodeName};

use crate::audit_text::AuditTarget;
use crate::deployment::BootData;
use crate::planner::Planner;
use crate::plans::PlannedWrite;
use crate::requests::{Audit, Write};

/// Separates the name of the profile from the hash in a key.
const INFIX: &str = "/groups/";

fn prefix_of(profile: &str) -> String {
    format!("{PROFILE_CHANGES_PREFIX}{profile}{INFIX}")
}

impl<'a> BootData<'a> {
    /// Returns the puts that delete the records of a profile, except those of these hashes.
    pub(crate) fn remove_overlay_groups(self, profile: &str, kept: &BTreeSet<String>) -> Vec<Put> {
        let prefix = prefix_of(profile);
        let unused = self.settings(&prefix).filter(|(key, _)| !kept.contains(&key[prefix.len()..]));
        unused.map(|(key, _)| Put::setting(key, None)).collect()
    }

    /// Returns the groups that the stored versions read, by the names of their images and overlays.
    pub(crate) fn overlay_groups(self) -> BTreeMap<&'a str, BTreeSet<GroupName>> {
        let mut found: BTreeMap<_, BTreeSet<_>> = BTreeMap::new();
        for (key, text) in self.settings(PROFILE_CHANGES_PREFIX) {
            if let Some((profile, sha256)) = key[PROFILE_CHANGES_PREFIX.len()..].split_once(INFIX)
                && self.overlay_hashes(profile).contains(sha256)
                && let Ok(groups) = serde_json::from_str::<Vec<GroupName>>(text)
            {
                found.entry(profile).or_default().extend(groups);
            }
        }
        found
    }

    fn overlay_hashes(self, profile: &str) -> BTreeSet<String> {
        let Some(releases) = self.releases(profile) else { return BTreeSet::new() };
        let versions = releases.former.iter().map(|(_, stored)| &stored.profile).chain([&releases.profile]);
        versions.filter_map(|version| Some(version.files.get(OVERLAY_FILE)?.sha256.clone())).collect()
    }
}

impl Audit for call::RecordOverlayGroups {
    fn audit_target(&self) -> AuditTarget {
        AuditTarget::new(&self.profile)
    }
}

impl Write for call::RecordOverlayGroups {
    fn plan(&self, planner: &Planner, _: bool) -> Result<PlannedWrite, Refusal> {
        let Self { profile, sha256, groups } = self;
        if NodeName::new(profile).is_err() || !is_sha256(sha256) {
            return Err(Refusal::new(ErrorCode::BadData, "the name or the hash of the overlay is invalid", ""));
        }

        let data = planner.boot_data();
        let mut kept = data.overlay_hashes(profile);
        kept.insert(sha256.to_owned());
        let mut puts = data.remove_overlay_groups(profile, &kept);
        puts.push(Put::setting(prefix_of(profile) + sha256, serde_json::to_string(groups).ok()));

        let message = format!("the overlay of {profile} reads {}", count(groups.len(), "group"));
        Ok(PlannedWrite { puts, message, ..PlannedWrite::default() })
    }
}
