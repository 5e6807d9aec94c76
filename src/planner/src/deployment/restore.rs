//! Restores the versions of profiles and the revisions of nodes from a complete backup. It only adds what is missing,
//! and never arms a deployment.

use std::collections::{BTreeMap, BTreeSet};

use collective_api::{ErrorCode, Note, Phase, Refusal, call};
use collective_db::internal_keys::{
    ASSIGNED_REVISION, DEPLOYMENT, LAST_BOOT, PRIVATE_FILES, PROFILE_CHANGES_PREFIX, PROFILE_PREFIX,
};
use collective_db::restore::{is_revision_record, profile_of};
use collective_db::{Entity, Put};
use collective_nodes::attributes::Source;
use collective_types::count::count;
use collective_types::name::NodeName;

use crate::audit_text::AuditTarget;
use crate::deployment::{BootRecord, put, put_json};
use crate::planner::Planner;
use crate::plans::PlannedWrite;
use crate::requests::{Audit, Write};
use crate::rights::private_files;

type Records = BTreeMap<String, String>;

impl Audit for call::RestoreRevisions {
    fn audit_target(&self) -> AuditTarget {
        AuditTarget::none()
    }
}

impl Write for call::RestoreRevisions {
    fn plan(&self, planner: &Planner, dry_run: bool) -> Result<PlannedWrite, Refusal> {
        let Self { settings, records: nodes, .. } = self;

        let mut plan = PlannedWrite::default();
        let profiles = planner.restore_profiles(settings, &mut plan)?;
        let mut restored_nodes = 0;
        let mut restricted_nodes = 0;
        for (node, records) in nodes {
            let puts = planner.restore_node_records(node, records)?;
            restored_nodes += usize::from(!puts.is_empty());
            plan.puts.extend(puts);

            let saved = records.get(PRIVATE_FILES);
            let restriction = saved.and_then(|saved| private_files::restore(&planner.values, node, saved));
            restricted_nodes += usize::from(restriction.is_some());
            plan.puts.extend(restriction);
        }

        let mut restored = Vec::new();
        if profiles > 0 {
            restored.push(count(profiles, "profile"));
        }
        if restored_nodes > 0 {
            restored.push(format!("the revisions of {}", count(restored_nodes, "node")));
        }
        if restricted_nodes > 0 {
            restored.push(format!("the restrictions on the private files of {}", count(restricted_nodes, "node")));
        }
        plan.message = if restored.is_empty() {
            "nothing changed".to_owned()
        } else {
            format!("{} {}restored", restored.join(" and "), if dry_run { "would be " } else { "" })
        };
        Ok(plan)
    }
}

impl Planner {
    /// Adds the missing records of profiles to a plan, and returns the number of these profiles.
    fn restore_profiles(&self, settings: &Records, plan: &mut PlannedWrite) -> Result<usize, Refusal> {
        let mut restored = BTreeSet::new();
        let mut changed = BTreeSet::new();
        for (key, value) in settings {
            let profile = profile_of(key).ok_or_else(|| not_restorable(key))?;
            if self.has_other_versions(profile, settings) {
                changed.insert(profile);
            } else if self.values.get(&Entity::Settings, key).is_none() {
                restored.insert(profile);
                plan.puts.push(Put::setting(key.as_str(), Some(value.clone())));
            }
        }
        for profile in changed {
            plan.notes.push(
                Note::info(format!(
                    "not restored: profile {profile}: it has other versions than in the backup; to add the backup's \
                 newest one"
                ))
                .with_command(format!("collective restore DIR --profile {profile}")),
            );
        }
        Ok(restored.len())
    }

    /// Returns whether a profile exists with other versions than in the backup. Nodes may be booting those.
    fn has_other_versions(&self, profile: &str, backup: &Records) -> bool {
        let stored = |prefix| self.values.get(&Entity::Settings, &format!("{prefix}{profile}"));
        stored(PROFILE_PREFIX).is_some()
            && [PROFILE_PREFIX, PROFILE_CHANGES_PREFIX].into_iter().any(|prefix| {
                let saved = backup.get(&format!("{prefix}{profile}")).map(String::as_str);
                stored(prefix).is_some() && stored(prefix) != saved
            })
    }

    fn restore_node_records(&self, node: &NodeName, records: &Records) -> Result<Vec<Put>, Refusal> {
        if let Some(key) = records.keys().find(|key| !is_revision_record(key)) {
            return Err(not_restorable(key));
        }
        let has = |key: &str| self.values.node_attribute(node, key).is_some();
        // A deployment or a boot in this collective is newer than the backup.
        if !self.values.node_exists(node) || [DEPLOYMENT, LAST_BOOT, ASSIGNED_REVISION].into_iter().any(has) {
            return Ok(Vec::new());
        }
        let mut puts = Vec::new();
        for (key, value) in records.iter().filter(|(key, _)| !has(key) && *key != PRIVATE_FILES) {
            if key != LAST_BOOT {
                puts.push(put(node, key, Some(value)));
            } else if let Ok(boot) = serde_json::from_str::<BootRecord>(value)
                // The ticket of an unfinished boot could still register a host key.
                && boot.phase == Phase::Running
            {
                puts.push(put_json(node, LAST_BOOT, &BootRecord { follows_ms: None, ..boot }));
            }
        }
        Ok(puts)
    }
}

fn not_restorable(key: &str) -> Refusal {
    Refusal::new(
        ErrorCode::BadData,
        format!("{key:?} is not a record of a profile or a revision"),
        "nothing was changed",
    )
}
