//! Updates a node's records after it is assigned to a member. The assigned member records that it manages the node.
//! Any other manager clears the mark of an earlier failover, which would let it keep the node.
//!
//! The election reads only the manager record, so that members of all releases agree on its result.

use std::collections::BTreeSet;

use collective_db::{Entity, Put, Values};
use collective_planner::placement::assignment_records::{ASSIGNMENT_MET, AssignedManager, is_failover_over};
use collective_planner::placement::manager_records::{put_record, record_of};
use collective_types::manager_record::{By, FencingToken, ManagerRecord};
use collective_types::name::{MemberName, NodeName};
use collective_types::safeguards::ASSIGNMENT_OUTLASTS_FAILOVER;
use collective_types::time::Instant;

use crate::context::Context;
use crate::data::Data;
use crate::leases::Leases;
use crate::ownership::{Ownership, add_all, take_chunk};

/// The nodes for which this member has something to write because of an assignment.
#[derive(Debug, Default)]
pub(super) struct AssignmentWrites {
    due: BTreeSet<NodeName>,
    /// The nodes that are checked again at `retry_at`, because their write may fail.
    written: BTreeSet<NodeName>,
    retry_at: Instant,
}

impl AssignmentWrites {
    pub(super) fn next_due(&self, now: Instant) -> Option<Instant> {
        if self.due.is_empty() { (!self.written.is_empty()).then_some(self.retry_at) } else { Some(now) }
    }
}

/// Returns the values with which the member `me` records its confirmed claim on a node.
pub(super) fn puts_of_claim(
    cx: &Context,
    values: &Values,
    me: &MemberName,
    node: &NodeName,
    token: FencingToken,
) -> Vec<Put> {
    let mut record = ManagerRecord { value: me.clone(), by: By::Auto, token, despite: None, to: None };
    let mut puts = Vec::new();
    match AssignedManager::of(values, node) {
        Some(assigned) if assigned.member == *me => {
            record.by = By::Admin;
            puts.extend(assigned.pending.map(|label| put_met(node, label)));
        }
        Some(assigned) => {
            let is_failover = record_of(values, node).is_some_and(|last| assigned.is_failover_after(&last, &cx.roster));
            record.despite = ASSIGNMENT_OUTLASTS_FAILOVER.requires(is_failover).then_some(assigned.member);
        }
        None => {}
    }
    puts.push(put_record(&Entity::Node(node.clone()), &record));
    puts
}

fn put_met(node: &NodeName, label: &str) -> Put {
    Put::new(Entity::Node(node.clone()), ASSIGNMENT_MET, Some(label.to_owned()))
}

impl Ownership {
    /// Notes a node that this member manages, if its assignment requires a write.
    pub(super) fn review_assignment(&mut self, cx: &Context, data: &Data, node: &NodeName) {
        if self.missing_put(cx, data.documents.values(), node).is_some() {
            self.assignments.due.insert(node.clone());
        }
    }

    /// Writes what the assignments of one chunk of nodes require.
    pub(super) fn write_assignments(&mut self, cx: &mut Context, leases: &Leases, data: &mut Data) {
        if self.assignments.retry_at <= cx.now.boot {
            add_all(&mut self.assignments.due, std::mem::take(&mut self.assignments.written));
            self.assignments.retry_at = cx.now.boot + cx.roster.timing.lease();
        }
        let mut puts = Vec::new();
        for node in take_chunk(&mut self.assignments.due) {
            let Some(put) = self.missing_put(cx, data.documents.values(), &node) else { continue };
            // A value that is still being saved may be this very one, or a handover that must not be overwritten.
            let durable = data.documents.all(&put.entity, &put.attribute);
            let is_saved =
                data.documents.all_ahead(&put.entity, &put.attribute).iter().all(|value| durable.contains(value));
            // With a lapsed claim, the assignment must stay pending. Otherwise the next failover would overrule it.
            if is_saved && self.acts(cx, leases, &node, cx.now.boot) {
                puts.push(put);
            }
            self.assignments.written.insert(node);
        }
        if !puts.is_empty() {
            data.write_in_background(cx, puts);
        }
    }

    fn missing_put(&self, cx: &Context, values: &Values, node: &NodeName) -> Option<Put> {
        let token = self.token(node)?;
        let record = record_of(values, node).filter(|record| record.token == token);
        // After a handover, the next manager decides.
        if record.as_ref().is_some_and(|record| record.to.is_some()) {
            return None;
        }
        let assigned = AssignedManager::of(values, node);
        if let Some(AssignedManager { member, pending: Some(label) }) = &assigned
            && Some(member) == cx.name.as_ref()
        {
            return Some(put_met(node, label));
        }
        let record = record?;
        let is_over = is_failover_over(assigned.as_ref(), record.despite.as_ref()?, &cx.roster);
        if !ASSIGNMENT_OUTLASTS_FAILOVER.forbids(is_over) {
            return None;
        }
        Some(put_record(&Entity::Node(node.clone()), &ManagerRecord { despite: None, ..record }))
    }
}
