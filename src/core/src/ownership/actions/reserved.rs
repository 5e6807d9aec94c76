//! Blocks an action that would change a node while another such action runs on it, or while the node is reserved.
//!
//! Only the manager knows the running actions. That is sufficient, because no action outlives the claim on its node
//! (R5).

use std::collections::{BTreeMap, BTreeSet};

use collective_api::{MachineSummary, Machines, Refusal, Reservation, ReservedNodes};
use collective_db::ReservationRecord;
use collective_nodes::noderange;
use collective_types::name::NodeName;
use collective_types::safeguards::ONE_CHANGE;

use super::{Actions, AuditStage, Batch};
use crate::context::Context;
use crate::data::Data;
use crate::data::node_states::reservation_of;

impl Batch {
    /// Returns whether reservations apply to it. Consoles stay open while machines are switched.
    fn heeds_reservations(&self) -> bool {
        !(self.by.anyway || self.is_console())
    }
}

impl Actions {
    /// Returns why the action of a batch must not begin on a node, if there is a reason.
    pub(super) fn hindrance(&self, cx: &Context, data: &Data, key: u64, node: &NodeName) -> Option<Refusal> {
        let changes = |batch: &&Batch| matches!(batch.audit_stage, AuditStage::Kept(_)) && batch.heeds_reservations();
        let batch = self.batches.get(&key).filter(changes)?;
        let under_way = self.changes().find(|(on, _)| *on == node).map(|(_, reservation)| reservation);
        if under_way.is_some() && batch.by.part_of.as_ref() == Some(node) {
            return None;
        }
        if let Some(under_way) = under_way
            && ONE_CHANGE.forbids(true)
        {
            return Some(under_way.refusal());
        }
        let user = cx.signature(batch.by.user.as_deref(), batch.asked_on(cx));
        let mut in_force = ReservationRecord::in_force(data.documents.values(), node, cx.now.wall);
        in_force.find(|record| !record.is_of(&user)).map(|record| reservation_of(record).refusal())
    }

    /// Returns the actions that change machines and whose processes are not gone yet, each with its node.
    fn changes(&self) -> impl Iterator<Item = (&NodeName, &Reservation)> {
        self.begun.values().filter_map(|begun| Some((&begun.name, begun.reservation.as_ref()?)))
    }

    /// Lists these actions, on all nodes or only on some.
    pub(crate) fn changing(&self, only: Option<Vec<NodeName>>) -> Machines {
        let only = only.map(BTreeSet::from_iter);
        let mut found: BTreeMap<&Reservation, Vec<&str>> = BTreeMap::new();
        for (node, reservation) in
            self.changes().filter(|(node, _)| only.as_ref().is_none_or(|only| only.contains(node)))
        {
            found.entry(reservation).or_default().push(node.as_str());
        }
        let entry = |(reservation, nodes): (&Reservation, Vec<&str>)| ReservedNodes {
            reservation: reservation.clone(),
            nodes: nodes.len(),
            folded: noderange::fold(nodes),
        };
        let summary = MachineSummary { reserved: found.into_iter().map(entry).collect(), ..MachineSummary::default() };
        Machines { summary, ..Machines::default() }
    }
}
