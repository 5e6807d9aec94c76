//! Plans the writes that restore settings, such as shared actions, from a backup.

use std::collections::BTreeMap;

use collective_api::{ErrorCode, LostSite, Note, Refusal, call};
use collective_db::internal_keys::AUDIT_RESTORED;
use collective_db::restore::kind_of;
use collective_db::{Entity, Put};
use collective_types::count::count;

use crate::audit_text::AuditTarget;
use crate::planner::Planner;
use crate::plans::PlannedWrite;
use crate::requests::{Audit, Write};
use crate::sites::lost;

/// Returns the display name of a setting: `action fans`.
pub(crate) fn called(name: &str) -> Option<String> {
    kind_of(name).map(|(kind, rest)| format!("{} {rest}", kind.word))
}

impl Audit for call::FinishAuditRestore {
    fn audit_target(&self) -> AuditTarget {
        AuditTarget::none()
    }
}

impl Write for call::FinishAuditRestore {
    /// Plans the write that makes all members copy the audit log again, also from this one.
    fn plan(&self, planner: &Planner, _: bool) -> Result<PlannedWrite, Refusal> {
        let puts = vec![Put::setting(AUDIT_RESTORED, Some(format!("{} {}", planner.me, planner.time.0)))];
        Ok(PlannedWrite { puts, message: "audit log restored".to_owned(), ..PlannedWrite::default() })
    }
}

impl Audit for call::RestoreSettings {
    fn audit_target(&self) -> AuditTarget {
        AuditTarget::none()
    }
}

impl Write for call::RestoreSettings {
    /// Plans the write that gives settings the values that they have in a backup.
    fn plan(&self, planner: &Planner, dry_run: bool) -> Result<PlannedWrite, Refusal> {
        let settings = &self.settings;

        let mut plan = PlannedWrite::default();
        let (mut counts, mut replaced) = (BTreeMap::<_, usize>::new(), Vec::new());
        let stored = &planner.values;
        for (name, value) in settings {
            if name.starts_with(LostSite::SETTING_PREFIX) {
                if planner.add_lost_site(&mut plan, value)? {
                    *counts.entry("site").or_default() += 1;
                }
                continue;
            }
            let Some((kind, rest)) = kind_of(name) else {
                let message = format!("{name:?} is not a restorable setting");
                return Err(Refusal::new(ErrorCode::BadData, message, "no settings were changed"));
            };
            let stored = stored.get(&Entity::Settings, name);
            if stored == Some(value) || value.is_empty() {
                continue;
            }
            crate::retention::check_setting(name, value)?;
            if stored.is_some() && !kind.replaces {
                plan.notes.push(format!("not restored: {} {rest}: it was changed after the backup", kind.word));
                continue;
            }
            replaced.extend(stored.map(|_| format!("{} {rest}", kind.word)));
            *counts.entry(kind.word).or_default() += 1;
            plan.puts.push(Put::setting(name.as_str(), Some(value.clone())));
        }
        let would_be = if dry_run { "would be " } else { "" };
        if !replaced.is_empty() {
            plan.notes
                .push(Note::warning(format!("{would_be}replaced, which cannot be undone: {}", replaced.join(", "))));
        }
        let counts: Vec<_> = counts.into_iter().map(|(word, number)| count(number, word)).collect();
        plan.message = match &counts[..] {
            [] => "nothing changed".to_owned(),
            counts => format!("{} {would_be}restored", counts.join(" and ")),
        };
        Ok(plan)
    }
}

impl Planner {
    /// Adds the site that a setting describes to a plan, as a lost one. Returns false if this collective knows it.
    fn add_lost_site(&self, plan: &mut PlannedWrite, json: &str) -> Result<bool, Refusal> {
        let site = serde_json::from_str::<LostSite>(json).ok().filter(|site| !lost::node_names(site).is_empty());
        let Some(site) = site else {
            let message = "a site in the backup is unreadable";
            return Err(Refusal::new(ErrorCode::BadData, message, "no settings were changed"));
        };
        let puts = self.restore_site(&site);
        if puts.is_empty() {
            return Ok(false);
        }
        plan.puts.extend(puts);
        let command = site.add_command();
        plan.notes.push(
            Note::notice(format!("the nodes of site {} wait for it; once its members have joined", site.name))
                .with_command(command),
        );
        Ok(true)
    }
}
