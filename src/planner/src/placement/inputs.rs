//! Decides which stored values an election depends on.

use collective_db::internal_keys::{
    ACTION_PREFIX, AUDIT_RESTORED, BOOT_SERVER_PREFIX, DATA_KEY, HOOK_PREFIX, IDEAL_VOTERS, IMPORT_PREFIX,
    INVITE_PREFIX, LAST_INDEX, LEASE_PREFIX, NONVOLUNTEER_PREFIX, ORDERED_VOTER_PREFIX, PROFILE_BEFORE_STAGING_PREFIX,
    PROFILE_CHANGES_PREFIX, PROFILE_PREFIX, PROFILE_VERSION_PREFIX, REPLACE_VOTER_AFTER, REPLACES_PREFIX, REQUESTER,
    RESTORE_PROOF_PREFIX, RETENTION_PREFIX, REVOCATIONS, RIGHT_PREFIX, SITE_MERGED_PREFIX, SITE_REVOCATION_PREFIX,
    STANDBY_PREFIX, TOKEN_OWNER_PREFIX, TOKEN_PREFIX,
};
use collective_nodes::addresses::{BMC_PORT, BMC_SYSTEM};
use collective_nodes::schema::CONTROLLER;

/// The beginnings of the settings that no election reads.
const UNRELATED_SETTINGS: &[&str] = &[
    ACTION_PREFIX,
    AUDIT_RESTORED,
    BOOT_SERVER_PREFIX,
    DATA_KEY,
    HOOK_PREFIX,
    IDEAL_VOTERS,
    IMPORT_PREFIX,
    INVITE_PREFIX,
    LAST_INDEX,
    LEASE_PREFIX,
    NONVOLUNTEER_PREFIX,
    ORDERED_VOTER_PREFIX,
    PROFILE_BEFORE_STAGING_PREFIX,
    PROFILE_CHANGES_PREFIX,
    PROFILE_PREFIX,
    PROFILE_VERSION_PREFIX,
    REPLACE_VOTER_AFTER,
    REPLACES_PREFIX,
    REQUESTER,
    RESTORE_PROOF_PREFIX,
    RETENTION_PREFIX,
    REVOCATIONS,
    RIGHT_PREFIX,
    SITE_MERGED_PREFIX,
    SITE_REVOCATION_PREFIX,
    STANDBY_PREFIX,
    TOKEN_OWNER_PREFIX,
    TOKEN_PREFIX,
];

/// Returns whether the manager or the services of a node depend on one of its attributes, own or inherited.
pub fn affects_placement(attribute: &str) -> bool {
    attribute.starts_with("collective.") || matches!(attribute, CONTROLLER | BMC_PORT | BMC_SYSTEM)
}

/// Returns whether elections may depend on a setting, as on a drain or a lost site. An unknown setting counts.
pub fn may_affect_elections(setting: &str) -> bool {
    !UNRELATED_SETTINGS.iter().any(|prefix| setting.starts_with(prefix))
}
