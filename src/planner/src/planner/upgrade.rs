//! Tells whether a rolling upgrade is complete, for the features that every member must know.

use collective_api::{ErrorCode, Refusal};
use collective_types::name::MemberName;

/// The other members that may not run this release.
#[derive(Clone, Debug, Default)]
pub struct PendingUpgrades {
    /// Those that ran the previous release when they were last heard.
    pub outdated: Vec<MemberName>,
    /// Those whose release is unknown, because they have been down since this member started.
    pub unknown: Vec<MemberName>,
}

impl PendingUpgrades {
    /// Returns whether all members are known to run this release.
    pub(crate) const fn is_empty(&self) -> bool {
        self.outdated.is_empty() && self.unknown.is_empty()
    }

    /// Refuses a feature unless all members run this release. If the feature `is_in_use`, all members ran it once, so
    /// one that is merely down is no obstacle.
    pub(crate) fn require_none(&self, feature: &str, is_in_use: bool) -> Result<(), Refusal> {
        let (members, cause, hint) = if !self.outdated.is_empty() {
            (&self.outdated, "not upgraded", "finish the upgrade; for the versions: collective members")
        } else if !self.unknown.is_empty() && !is_in_use {
            (&self.unknown, "down, with an unknown release", "start or remove those members: collective members")
        } else {
            return Ok(());
        };
        let names = Vec::from_iter(members.iter().map(MemberName::as_str)).join(", ");
        let message = format!("nothing was changed: {feature} needs release 0.12 on all members; {cause}: {names}");
        Err(Refusal::new(ErrorCode::VersionMismatch, message, hint))
    }
}
