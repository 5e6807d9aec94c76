//! Makes a token follow the account and the groups of its owner.
//!
//! Members may have different user databases, so each stores what it has seen change, and withdraws that if the change
//! is reverted. A loss on any member counts on all. This is a setting of its own, so that a late write cannot bring a
//! revoked token back.

use std::collections::BTreeMap;

use collective_api::{Person, Refusal, TokenOwner, internal};
use collective_db::internal_keys::TOKEN_OWNER_PREFIX;
use collective_db::{Entity, Put, Values};
use serde::{Deserialize, Serialize};

use super::{Record, record};
use crate::audit_text::AuditTarget;
use crate::planner::Planner;
use crate::plans::PlannedWrite;
use crate::requests::{Audit, Write};

/// How the account of a token's owner has changed since the token was created.
#[derive(Debug, Default, Serialize, Deserialize)]
pub(super) struct OwnerChanges {
    /// The hash of the token. A later token of the same name has another.
    hash: String,
    /// The state of the account on each member that has seen a change, by the member's ID.
    members: BTreeMap<String, TokenOwner>,
}

impl OwnerChanges {
    pub(super) fn of(values: &Values, name: &str, token: &Record) -> Self {
        let stored = values.get(&Entity::Settings, &setting(name));
        match stored.and_then(|text| serde_json::from_str::<Self>(text).ok()) {
            Some(changes) if changes.hash == token.hash => changes,
            _ => Self { hash: token.hash.clone(), members: BTreeMap::new() },
        }
    }

    /// Returns whether the reason for the whole token is gone.
    pub(super) fn has_ended(&self, token: &Record) -> bool {
        self.members.values().any(|owner| ends(owner, token))
    }

    /// Returns the owner with the present groups.
    pub(super) fn applied_to(&self, at_creation: &Person) -> Person {
        let mut person = at_creation.clone();
        person.groups.extend(self.members.values().flat_map(|owner| owner.groups.iter().cloned()));
        person.groups.retain(|group| self.members.values().all(|owner| !owner.former_groups.contains(group)));
        person
    }

    /// Returns the put that stores them, if they differ from the stored ones.
    pub(super) fn put(&self, values: &Values, name: &str) -> Option<Put> {
        let text = (!self.members.is_empty()).then(|| serde_json::to_string(self).expect("its keys are strings"));
        let setting = setting(name);
        (values.get(&Entity::Settings, &setting) != text.as_deref()).then(|| Put::setting(setting, text))
    }
}

fn setting(name: &str) -> String {
    format!("{TOKEN_OWNER_PREFIX}{name}")
}

fn ends(owner: &TokenOwner, token: &Record) -> bool {
    // An administrator who was never in their group has created the token as root, which stays.
    if token.limited_by.is_some() { owner.is_removed } else { owner.is_former_administrator }
}

/// Returns whether the state of an account gives a token other rights than it had at its creation.
fn has_effect(owner: &TokenOwner, token: &Record) -> bool {
    let has_other_groups =
        |then: &Person| !owner.former_groups.is_empty() || owner.groups.iter().any(|it| !then.groups.contains(it));
    ends(owner, token) || token.limited_by.as_ref().is_some_and(has_other_groups)
}

impl Audit for internal::UpdateTokenOwner {
    fn audit_target(&self) -> AuditTarget {
        AuditTarget::new(&self.name)
    }
}

impl Write for internal::UpdateTokenOwner {
    /// Plans the write of what this member has found out about the owner of a token.
    fn plan(&self, planner: &Planner, _: bool) -> Result<PlannedWrite, Refusal> {
        let Self { ref name, expires_ms, ref owner } = *self;
        // The token may have been revoked or replaced during the lookup.
        let Some((token, _)) = record(&planner.values, name).filter(|(token, _)| token.expires_ms == expires_ms) else {
            return Ok(PlannedWrite { message: "nothing changed".to_owned(), ..PlannedWrite::default() });
        };

        let mut changes = OwnerChanges::of(&planner.values, name, &token);
        if has_effect(owner, &token) {
            changes.members.insert(planner.me.to_string(), owner.clone());
        } else {
            changes.members.remove(&planner.me.to_string());
        }

        let puts = Vec::from_iter(changes.put(&planner.values, name));
        let message = format!("token {name} follows a change of the account {}", token.owner);
        Ok(PlannedWrite { puts, message, ..PlannedWrite::default() })
    }
}
