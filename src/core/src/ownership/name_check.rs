//! Keeps fencing tokens rising for each node name, although an unconfirmed rename or definition may be overruled (R19).
//!
//! ```text
//!   claim recorded, or node renamed ─> a majority has the names ─> read barrier ─> above all rivals ─> announced
//! ```
//! Two managers that use one name for different nodes each store it and then read, so at least one sees the other. The
//! loser does not use the name, or else the winner raises its token. One check covers all names that this member has
//! stored, so a failover needs none unless a name has changed since the last.

use std::collections::BTreeMap;

use collective_api::Wait;
use collective_db::Entity;
use collective_planner::placement::manager_records::{put_record, raised, record_by_id, record_of};
use collective_types::manager_record::{FencingToken, ManagerRecord};
use collective_types::name::NodeName;
use collective_types::safeguards::{ABOVE_RIVALS, NAME_IS_CHECKED};
use collective_types::time::Instant;

use crate::context::{Context, Scope};
use crate::data::Data;
use crate::data::read_barrier::Round;
use crate::data::writes::OnConfirmed;
use crate::leases::Leases;
use crate::ownership::workload::Workload;
use crate::ownership::{Ownership, is_overtaken};

/// For how many leases a check may run before it is repeated for the nodes that still wait.
const CHECKED_WITHIN: u32 = 2;

/// The nodes that this member manages, but on which nothing may begin yet.
#[derive(Debug, Default)]
pub(super) struct NameCheck {
    waiting: BTreeMap<NodeName, Awaited>,
    running: Option<Check>,
    /// Whether the running or last check covers all names.
    is_current: bool,
}

/// The event that a node is waiting for.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Awaited {
    NextCheck,
    RunningCheck,
    /// A new claim, because another record has replaced that of the present one.
    HigherToken,
}

#[derive(Debug)]
struct Check {
    scope: Scope,
    stage: Stage,
    until: Instant,
}

#[derive(Clone, Copy, Debug)]
enum Stage {
    Storing,
    Stored,
    Reading(Round),
}

impl NameCheck {
    pub(super) fn holds_back(&self, node: &NodeName) -> bool {
        self.waiting.contains_key(node)
    }

    /// Forgets a node that this member no longer manages under this name. Returns whether it was never announced.
    pub(super) fn forget(&mut self, node: &NodeName) -> bool {
        self.waiting.remove(node).is_some()
    }

    fn nodes(&self, awaited: Awaited) -> Vec<NodeName> {
        self.waiting.iter().filter(|(_, what)| **what == awaited).map(|(node, _)| node.clone()).collect()
    }

    fn advance(&mut self, from: Awaited, to: Awaited) {
        self.waiting.values_mut().filter(|what| **what == from).for_each(|what| *what = to);
    }

    fn fail(&mut self) {
        self.running = None;
        self.is_current = false;
        self.advance(Awaited::RunningCheck, Awaited::NextCheck);
    }
}

impl Ownership {
    pub(crate) const fn on_new_names(&mut self) {
        self.names.is_current = false;
    }

    /// Acts as if a check had covered all names, for tests of what follows it.
    #[cfg(test)]
    pub(crate) const fn assume_names_are_checked(&mut self) {
        self.names.is_current = true;
    }

    pub(crate) fn is_checking_names(&self) -> bool {
        self.names.running.is_some() || !self.names.waiting.is_empty()
    }

    /// Announces a node that this member has begun to manage under this name, now or after a check.
    pub(super) fn announce_when_checked(
        &mut self,
        cx: &mut Context,
        leases: &mut Leases,
        data: &mut Data,
        workload: &mut impl Workload,
        node: &NodeName,
    ) {
        // In document format 1, two nodes never compete for a name.
        let is_checked = !NAME_IS_CHECKED.forbids(data.documents.has_logical_times());
        if is_checked || (self.names.is_current && self.names.running.is_none()) {
            return self.on_name_checked(cx, leases, data, workload, node);
        }
        let awaited = if self.names.is_current { Awaited::RunningCheck } else { Awaited::NextCheck };
        self.names.waiting.insert(node.clone(), awaited);
    }

    /// Takes the next step of the check. Returns whether there was one.
    pub(crate) fn check_names(
        &mut self,
        cx: &mut Context,
        leases: &mut Leases,
        data: &mut Data,
        workload: &mut impl Workload,
    ) -> bool {
        let Some(check) = &mut self.names.running else { return self.begin_name_check(cx, data) };
        match check.stage {
            Stage::Stored => check.stage = Stage::Reading(data.barrier.begin()),
            Stage::Reading(round) if data.has_passed(cx, round, &check.scope) => {
                self.names.running = None;
                for node in self.names.nodes(Awaited::RunningCheck) {
                    self.on_name_checked(cx, leases, data, workload, &node);
                }
            }
            Stage::Reading(_) if check.until <= cx.now.boot => self.names.fail(),
            Stage::Storing | Stage::Reading(_) => return false,
        }
        true
    }

    fn begin_name_check(&mut self, cx: &mut Context, data: &mut Data) -> bool {
        debug_assert!(self.names.running.is_none(), "only one name check may run at a time");
        let nodes = self.names.nodes(Awaited::NextCheck);
        if nodes.is_empty() {
            return false;
        }
        let scope = cx.scope_of(nodes.iter().map(|node| Some(self.claims.id(node))));
        let until = cx.now.boot + cx.roster.timing.lease() * CHECKED_WITHIN;
        if !data.await_copies(cx, scope.clone(), until, OnConfirmed::CheckNames) {
            return false;
        }
        // R20: a site's member has nodes of two quorums, and the check may ask only one.
        self.names.is_current = cx.site().is_none();
        self.names.running = Some(Check { scope, stage: Stage::Storing, until });
        self.names.advance(Awaited::NextCheck, Awaited::RunningCheck);
        true
    }

    /// Handles the end of the wait for a majority.
    pub(crate) fn on_names_stored(&mut self, is_confirmed: bool) {
        match &mut self.names.running {
            Some(check) if is_confirmed => check.stage = Stage::Stored,
            _ => self.names.fail(),
        }
    }

    /// Announces a node whose name has passed the check, unless it needs a higher token first.
    fn on_name_checked(
        &mut self,
        cx: &mut Context,
        leases: &mut Leases,
        data: &mut Data,
        workload: &mut impl Workload,
        node: &NodeName,
    ) {
        self.names.waiting.remove(node);
        let Some(token) = self.token(node) else { return };
        let raise = record_above_rivals(data, node, token);
        if raise.is_none() && !is_overtaken(cx, data, node, token) {
            return self.announce(cx, leases, node, token);
        }

        // The next review finds the higher record, and claims the node again above it.
        self.names.waiting.insert(node.clone(), Awaited::HigherToken);
        cx.changed.nodes.insert(node.clone());
        if self.busy.contains(node) {
            workload.on_token_delayed(data, node);
        }

        // The review needs a record above the rivals. If that cannot be stored, the name must not be used.
        let Some(record) = raise else { return };
        let puts = vec![put_record(&Entity::Node(node.clone()), &record)];
        let within = cx.roster.timing.lease();
        if data.write(cx, puts, Wait::Majority, within, OnConfirmed::Nothing).is_err() {
            self.give_up(cx, leases, workload, node);
        }
    }
}

/// Returns a new manager record for a node if its token is not above those of all nodes that may have had its name.
fn record_above_rivals(data: &Data, node: &NodeName, token: FencingToken) -> Option<ManagerRecord> {
    let values = data.documents.values();
    let rivals = values.rivals(node).into_iter().filter_map(|id| record_by_id(values, &Entity::Node(id)));
    let floor = rivals.map(|record| record.token).max().filter(|floor| ABOVE_RIVALS.forbids(*floor >= token))?;
    Some(ManagerRecord { token: raised(token, floor), ..record_of(values, node)? })
}
