//! Reads the shared actions and hooks, and decides which of them this member runs.

use std::collections::BTreeMap;
use std::time::Duration;

use collective_db::Entity;
use collective_db::internal_keys::{ACTION_PREFIX, HOOK_PREFIX};
use collective_planner::actions::read_only::OwnCopy;
use collective_protocols::election::Expressions;
use collective_protocols::liveness::Liveness;
use collective_types::name::MemberName;
use collective_types::roster::Member;
use collective_types::time::Instant;

use crate::hooks::Source;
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

impl CoreView<'_> {
    /// Returns the local copy from which this member queries nodes; none if it has quorum, was removed, or stops.
    pub fn own_copy_without_quorum(&self) -> Option<OwnCopy> {
        let is_running = self.cx.is_member() && self.cx.stopping.is_none();
        let is_cut_off = !self.is_quorate(self.cx.now.boot)
            && !self.is_autonomous(self.cx.now.boot)
            && self.leases.changing_over.is_none();
        if !is_running || !is_cut_off {
            return None;
        }
        Some(OwnCopy {
            member: self.cx.name.clone()?,
            values: self.data.documents.values().clone(),
            keyring: self.data.keyring(self.cx.me),
            election: self.ownership.election_snapshot(self.cx, self.data),
            expressions: Expressions::default(),
        })
    }
}

impl CoreView<'_> {
    /// Returns the text of each shared definition, by the name of its action.
    pub fn shared_actions(&self) -> BTreeMap<&str, &str> {
        let settings = self.data.documents.entity(&Entity::Settings).into_iter().flatten();
        settings.filter_map(|(name, value)| Some((name.strip_prefix(ACTION_PREFIX)?, value))).collect()
    }
}
