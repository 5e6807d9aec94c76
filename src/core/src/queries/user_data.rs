//! Finds what users have stored on a server, which a join would discard.

use std::collections::BTreeMap;

use collective_db::Entity;
use collective_db::internal_keys as keys;
use collective_nodes::attributes::{EVERYTHING, PRESENT, Source};
use collective_nodes::schema::CANDIDATES;
use collective_types::count::count;
use collective_types::name::GroupName;

use crate::view::CoreView;

/// The prefixes of the settings that members write by themselves, or that mean nothing without other data. Every other
/// setting counts as a user's, so a new kind of setting is protected by default.
const BOOKKEEPING: &[&str] = &[
    keys::BOOT_SERVER_PREFIX,
    keys::DATA_KEY,
    keys::FORMAT,
    keys::IMPORT_PREFIX,
    // Only pending invitations count.
    keys::INVITE_PREFIX,
    keys::LAST_INDEX,
    keys::LEASE_PREFIX,
    keys::NAME_FLAG,
    keys::NONVOLUNTEER_PREFIX,
    keys::REPLACES_PREFIX,
    keys::REQUESTER,
    keys::RESTORE_PROOF_PREFIX,
    keys::REVOCATIONS,
    keys::SITE_MERGED_PREFIX,
    keys::SITE_REVOCATION_PREFIX,
    keys::STANDBY_PREFIX,
];

/// What the settings with a prefix are called.
const NOUNS: &[(&str, &str)] = &[
    (keys::ACTION_PREFIX, "shared action"),
    (keys::HOOK_PREFIX, "shared hook"),
    (keys::PROFILE_PREFIX, "OS profile"),
    (keys::RIGHT_PREFIX, "granted right"),
    (keys::TOKEN_PREFIX, "API token"),
];

impl CoreView<'_> {
    /// Describes what users have stored here, as in "2 nodes, 1 API token"; none if the server is empty.
    pub(crate) fn user_data(&self) -> Option<String> {
        let documents = &self.data.documents;
        let mut settings: BTreeMap<&str, usize> = BTreeMap::new();
        for (name, value) in documents.entity(&Entity::Settings).into_iter().flatten() {
            if !self.is_automatic_setting(name, value) {
                let noun = NOUNS.iter().find(|(prefix, _)| name.starts_with(prefix));
                *settings.entry(noun.map_or("setting", |(_, noun)| noun)).or_default() += 1;
            }
        }
        let others = [
            ("node", documents.nodes().count()),
            ("group", documents.groups().filter(|group| !self.is_initial_group(group)).count()),
            ("pending invitation", self.membership.pending_invites(self.cx, self.data).invites.len()),
        ];
        let present = others.into_iter().chain(settings).filter(|(_, number)| *number > 0);
        let parts: Vec<_> = present.map(|(noun, number)| count(number, noun)).collect();
        (!parts.is_empty()).then(|| parts.join(", "))
    }

    fn is_automatic_setting(&self, name: &str, value: &str) -> bool {
        if name == keys::IDEAL_VOTERS {
            // A new server copies this from its configuration.
            return value.parse().ok() == self.membership.voter_set.intent.ideal_voters;
        }
        BOOKKEEPING.iter().any(|prefix| name.starts_with(prefix))
    }

    /// Returns whether a group is the one that every new server has, and is unchanged.
    fn is_initial_group(&self, group: &GroupName) -> bool {
        let is_initial = |(name, value): (&str, &str)| {
            name == PRESENT || name == keys::MOVED || (name == CANDIDATES && value == EVERYTHING)
        };
        group.as_str() == EVERYTHING && self.data.documents.group_attributes(group).all(is_initial)
    }
}
