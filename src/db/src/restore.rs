//! Classifies the settings in a backup into those that a restore brings back and those that it skips.

use std::collections::BTreeMap;

use collective_nodes::noderange;
use collective_types::time::WallTime;

use super::internal_keys::{
    ACTION_PREFIX, HOOK_PREFIX, IDEAL_VOTERS, LAST_BOOT, PIN_EXCEPTION, PRIVATE_FILES, PROFILE_PREFIX,
    REPLACE_VOTER_AFTER, RETENTION_PREFIX, RIGHT_PREFIX, TRUSTED_HOST_KEY,
};
use super::{Entity, ReservationRecord, Values};

/// A kind of user-defined setting that has the same meaning in any collective.
#[derive(Debug)]
pub struct Kind {
    /// The prefix of their names.
    prefix: &'static str,
    /// The noun for one such setting in messages.
    pub word: &'static str,
    /// Whether release 0.3 introduced them. A restore does not depend on it.
    pub is_new: bool,
    /// Whether the value in the backup replaces an existing one.
    pub replaces: bool,
}

/// The settings that a restore brings back.
const RESTORED: &[Kind] = &[
    Kind { prefix: ACTION_PREFIX, word: "action", is_new: false, replaces: true },
    Kind { prefix: HOOK_PREFIX, word: "hook", is_new: true, replaces: true },
    // Nodes may be booting the existing profile.
    Kind { prefix: PROFILE_PREFIX, word: "profile", is_new: false, replaces: false },
    // Rights that were revoked after the backup must not return.
    Kind { prefix: RIGHT_PREFIX, word: "right", is_new: false, replaces: false },
    // A shorter period from the backup would delete records.
    Kind { prefix: RETENTION_PREFIX, word: "retention setting", is_new: false, replaces: false },
];

/// Returns the kind of a setting, and the rest of its name.
pub fn kind_of(name: &str) -> Option<(&'static Kind, &str)> {
    RESTORED.iter().find_map(|kind| Some((kind, name.strip_prefix(kind.prefix).filter(|rest| !rest.is_empty())?)))
}

/// Returns the profile that a setting belongs to: its newest version, another version, or their order.
pub fn profile_of(setting: &str) -> Option<&str> {
    setting.strip_prefix("!profile")?.split('/').nth(1)
}

/// Returns whether an internal attribute of a node records what it boots and runs, or which secrets it may get.
pub fn is_revision_record(key: &str) -> bool {
    key.starts_with("!revision-") || [PRIVATE_FILES, TRUSTED_HOST_KEY, PIN_EXCEPTION, LAST_BOOT].contains(&key)
}

impl Values {
    /// Returns the settings that a restore of these values brings back, by their names.
    pub fn settings_to_restore(&self) -> impl Iterator<Item = (&str, &str)> {
        self.entity(&Entity::Settings).into_iter().flatten().filter(|(name, _)| kind_of(name).is_some())
    }

    /// Returns a note for each user-defined item that a restore skips because it concerns members or users.
    pub fn left_out_of_restore(&self, now: WallTime) -> Vec<String> {
        let setting = |name| self.get(&Entity::Settings, name);
        let ideal = setting(IDEAL_VOTERS).map(|number| format!(" --ideal {number}"));
        let replace = setting(REPLACE_VOTER_AFTER).map(|seconds| format!(" --replace-after {seconds}s"));
        let options: String = ideal.into_iter().chain(replace).collect();
        let voters = (!options.is_empty()).then(|| {
            format!("not restored: the voter settings; to apply those of the backup: collective voters{options}")
        });
        let mut reserved: BTreeMap<_, Vec<&str>> = BTreeMap::new();
        for node in self.nodes() {
            for record in ReservationRecord::in_force(self, node, now) {
                reserved.entry((record.by, record.reason)).or_default().push(node.as_str());
            }
        }
        let reserved = reserved.into_iter().map(|((by, reason), nodes)| {
            format!(
                "not restored: the reservation of {} by {by} ({reason}); current reservations stay",
                noderange::fold(nodes)
            )
        });
        voters.into_iter().chain(reserved).collect()
    }
}
