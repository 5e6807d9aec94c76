//! Reads and plans writes of the shared (replicated) hooks, and picks the one member that runs a hook for an event that
//! all members observe.

use std::collections::BTreeMap;
use std::path::Path;
use std::time::Duration;

use collective_api::{ErrorCode, Refusal, unknown_hook};
use collective_db::internal_keys::HOOK_PREFIX;
use collective_db::{Entity, Put};
use collective_nodes::schema::SERVICE;
use collective_protocols::liveness::Liveness;
use collective_types::name::{MemberName, NodeName};
use collective_types::roster::Member;
use collective_types::time::Instant;

use crate::hooks::{BATCH_DIR, SERVICE_DIR, Source, is_hook_file};
use crate::queries::boot::value_of;
use crate::queries::lookups::some_of;
use crate::queries::planner::Planner;
use crate::queries::plans::PlannedWrite;
use crate::view::CoreView;

/// How long a member waits to learn whether an alphabetically earlier one is alive. In a large collective, most members
/// rarely exchange messages.
const KNOWN_WITHIN: Duration = Duration::from_secs(30);

impl CoreView<'_> {
    /// Returns the script of each shared hook, by its name.
    pub fn shared_hooks(&self) -> BTreeMap<&str, &str> {
        let settings = self.data.documents.entity(&Entity::Settings).into_iter().flatten();
        settings.filter_map(|(name, value)| Some((name.strip_prefix(HOOK_PREFIX)?, value))).collect()
    }

    /// Returns whether this member runs the hooks for what it learned at `since` about another one; none if that is not
    /// known yet.
    ///
    /// Among the live members that have the same hooks, the first by name runs them. A member that failed at the same
    /// time still seems alive, so a message from it must arrive after the event.
    pub fn runs_hooks_about(&self, subject: &MemberName, source: Source, since: Instant, now: Instant) -> Option<bool> {
        let has_same = |member: &&Member| {
            let facts = self.peers.facts.get(&member.id).map(|(facts, _)| facts);
            member.id == self.cx.me
                || facts.is_some_and(|facts| match source {
                    Source::Own => facts.files == self.cx.files && facts.files != [0; 8],
                    Source::Shared => true,
                })
        };
        let is_overdue = now.since(since) >= KNOWN_WITHIN;
        let after = since + self.cx.roster.timing.lease() / 2;
        for member in self.cx.roster.members().filter(|member| member.name != *subject).filter(has_same) {
            if member.id == self.cx.me {
                return Some(true);
            }
            match self.peers.swim.view().get(member.id).map(|belief| (belief.state, belief.last_heard)) {
                Some((Liveness::Alive, heard)) if is_overdue || heard >= Some(after) => return Some(false),
                Some((Liveness::Down | Liveness::Left, _)) => {}
                _ if is_overdue => {}
                _ => return None,
            }
        }
        Some(false)
    }
}

impl Planner {
    fn has_shared_hook(&self, hook: &str) -> bool {
        self.values.get(&Entity::Settings, &format!("{HOOK_PREFIX}{hook}")).is_some()
    }

    /// Computes what stores or removes a shared hook. The daemon has checked its script.
    pub(crate) fn plan_share_hook(&self, hook: &str, script: Option<&String>) -> Result<PlannedWrite, Refusal> {
        let name = match hook.split_once('/') {
            Some((BATCH_DIR | SERVICE_DIR, name)) => name,
            _ => hook,
        };
        // An earlier release may have accepted the name, and such a hook can still be replaced or removed.
        let is_shared = self.has_shared_hook(hook);
        let is_valid = NodeName::new(name).is_ok() && is_hook_file(Path::new(name));
        if !is_valid && !is_shared {
            let hint = "use letters, digits, dots, dashes and underscores, without a backup suffix such as .bak";
            return Err(Refusal::new(ErrorCode::BadData, format!("invalid hook name {hook:?}"), hint));
        }
        let message = match (script, is_shared) {
            (Some(_), true) => format!("replaced the hook {hook} on all members"),
            (Some(_), false) => format!("added the hook {hook} to all members"),
            (None, true) => format!("removed the hook {hook} from all members"),
            (None, false) => return Err(unknown_hook(hook, |other| self.has_shared_hook(other))),
        };
        if script.is_none() && hook.strip_prefix(SERVICE_DIR).is_some_and(|rest| rest.starts_with('/')) {
            // Without its hook, a service could neither be stopped nor moved.
            let attribute = format!("{SERVICE}{name}");
            let users = self.values.nodes().filter(|node| !value_of(&self.values, node, &attribute).is_empty());
            let users: Vec<_> = users.cloned().collect();
            if !users.is_empty() {
                let message = format!("nothing was removed: the hook {hook} runs a service of {}", some_of(&users));
                let hint = format!("stop it first: collective attrib NODES {attribute}=");
                return Err(Refusal::new(ErrorCode::ConditionFailed, message, hint));
            }
        }
        let put = Put::setting(format!("{HOOK_PREFIX}{hook}"), script.cloned());
        Ok(PlannedWrite { puts: vec![put], message, ..PlannedWrite::default() })
    }
}
