//! What a restore does beside nodes and groups: the settings that come back, and what does not.

use std::collections::BTreeMap;

use super::PlannedWrite;
use crate::nodes::count::count;
use crate::nodes::noderange;
use crate::proto::api::{hooks, rights, shared_actions};
use crate::proto::data::machines::ReservationRecord;
use crate::proto::document::{Entity, Put, Values};
use crate::proto::membership::voters::{IDEAL, REPLACE_AFTER};
use crate::proto::parts::Parts;
use crate::proto::request::{ErrorCode, Refusal};
use crate::proto::time::WallTime;

/// A kind of settings that users make, and that mean the same in any collective.
struct Kind {
    /// The beginning of their names.
    prefix: &'static str,
    /// What one of them is called.
    word: &'static str,
    /// Whether a member of an earlier release would ignore them.
    is_new: bool,
    /// Whether one that is there gets the value of the backup.
    replaces: bool,
}

/// The settings that a restore brings back.
const RESTORED: &[Kind] = &[
    Kind { prefix: shared_actions::PREFIX, word: "action", is_new: false, replaces: true },
    Kind { prefix: hooks::PREFIX, word: "hook", is_new: true, replaces: true },
    // What was revoked since must not come back.
    Kind { prefix: rights::PREFIX, word: "right", is_new: false, replaces: false },
];

/// Returns the kind of a setting, and the rest of its name.
fn kind_of(name: &str) -> Option<(&'static Kind, &str)> {
    RESTORED.iter().find_map(|kind| Some((kind, name.strip_prefix(kind.prefix).filter(|rest| !rest.is_empty())?)))
}

/// Returns what people call a setting of these kinds: `action fans`.
pub(super) fn called(name: &str) -> Option<String> {
    kind_of(name).map(|(kind, rest)| format!("{} {rest}", kind.word))
}

impl Values {
    /// Returns the settings that a restore of these values brings back, by their names.
    pub fn settings_to_restore(&self) -> impl Iterator<Item = (&str, &str)> {
        self.entity(&Entity::Settings).into_iter().flatten().filter(|(name, _)| kind_of(name).is_some())
    }

    /// Returns a sentence about each thing that users made and that a restore leaves out, as it is about members or people.
    pub fn left_out_of_restore(&self, now: WallTime) -> Vec<String> {
        let setting = |name| self.get(&Entity::Settings, name);
        let ideal = setting(IDEAL).map(|number| format!(" --ideal {number}"));
        let replace = setting(REPLACE_AFTER).map(|seconds| format!(" --replace-after {seconds}s"));
        let options: String = ideal.into_iter().chain(replace).collect();
        let voters = (!options.is_empty())
            .then(|| format!("not restored: how many members vote; as in the backup: collective voters{options}"));
        let mut reserved: BTreeMap<_, Vec<&str>> = BTreeMap::new();
        for node in self.nodes() {
            for record in ReservationRecord::in_force(self, node, now) {
                reserved.entry((record.by, record.reason)).or_default().push(node.as_str());
            }
        }
        let reserved = reserved.into_iter().map(|((by, reason), nodes)| {
            format!("not restored: the reservation of {} by {by}: {reason}", noderange::fold(nodes))
        });
        voters.into_iter().chain(reserved).collect()
    }
}

impl Parts<'_> {
    /// Computes what gives settings the values that they have in a backup.
    pub(super) fn plan_restore_settings(
        &self,
        settings: &BTreeMap<String, String>,
        dry_run: bool,
    ) -> Result<PlannedWrite, Refusal> {
        let mut plan = PlannedWrite::default();
        let (mut counts, mut replaced) = (BTreeMap::<_, usize>::new(), Vec::new());
        let ahead = self.data.documents.ahead();
        for (name, value) in settings {
            let Some((kind, rest)) = kind_of(name) else {
                let message = format!("{name:?} is no setting that can be restored");
                return Err(Refusal::new(ErrorCode::BadData, message, "no setting was changed"));
            };
            let stored = ahead.get(&Entity::Settings, name);
            if stored == Some(value) || value.is_empty() {
                continue;
            }
            if stored.is_some() && !kind.replaces {
                plan.notes.push(format!("not restored: {} {rest}: it was changed since", kind.word));
                continue;
            }
            if kind.is_new
                && let Err(refusal) = self.refuse_earlier(&format!("such {}s", kind.word))
            {
                plan.notes.push(format!("not restored: {} {rest}: {}", kind.word, refusal.message));
                continue;
            }
            replaced.extend(stored.map(|_| format!("{} {rest}", kind.word)));
            *counts.entry(kind.word).or_default() += 1;
            plan.puts.push(Put::setting(name.as_str(), Some(value.clone())));
        }
        let would_be = if dry_run { "would be " } else { "" };
        if !replaced.is_empty() {
            plan.notes.push(format!("{would_be}replaced, which cannot be undone: {}", replaced.join(", ")));
        }
        let counts: Vec<_> = counts.into_iter().map(|(word, number)| count(number, word)).collect();
        plan.message = match &counts[..] {
            [] => "nothing changed".to_owned(),
            counts => format!("{} {would_be}restored", counts.join(" and ")),
        };
        Ok(plan)
    }
}
