//! Lets the nodes that a command waits for fail over before thousands of others.
//!
//! The member with the command sends a hint to the elected member each time it looks for the manager. Each hint takes
//! the nodes one step further, ahead of the queue for that step. It changes only the order, so it may be lost or wrong.

use collective_planner::placement::manager_records::record_of;
use collective_protocols::election::Expressions;
use collective_types::identity::MemberId;
use collective_types::name::NodeName;

use crate::context::Context;
use crate::data::Data;
use crate::leases::Leases;
use crate::ownership::Ownership;
use crate::ownership::claims::ClaimState;
use crate::ownership::workload::Workload;
use crate::peers::Peers;

/// The maximum number of nodes that go first in one event.
pub(crate) const AWAITED_MAX: usize = 100;

impl Ownership {
    /// Returns the member to which a node is failing over, according to the election here.
    pub(crate) fn successor(&self, cx: &Context, leases: &Leases, data: &Data, node: &NodeName) -> Option<MemberId> {
        let previous = record_of(data.documents.values(), node)?.value;
        let electorate = self.electorate(cx, data);
        let elected = self.outcome(cx, leases, data, node, &electorate, &mut Expressions::default()).desired?;
        if elected == previous { None } else { cx.roster.by_name(&elected).map(|member| member.id) }
    }

    /// Notes a hint that a command waits for these nodes.
    pub(crate) fn claim_first(&mut self, nodes: Vec<NodeName>) {
        let room = AWAITED_MAX - self.awaited.len();
        self.awaited.extend(nodes.into_iter().take(room));
    }

    /// Elects, claims or records each awaited node, whichever it is queued for.
    pub(super) fn advance_awaited(
        &mut self,
        cx: &mut Context,
        peers: &Peers,
        leases: &mut Leases,
        data: &mut Data,
        workload: &mut impl Workload,
    ) {
        let awaited = std::mem::take(&mut self.awaited);
        if awaited.is_empty() {
            return;
        }

        let unreviewed = awaited.iter().filter_map(|node| self.dirty.take(node)).collect();
        self.review_all(cx, leases, data, workload, unreviewed);

        for node in &awaited {
            // R10: the wait for better-ranked members applies to these nodes too.
            if let Some(ClaimState::Waiting { since, at }) = self.claims.get(node)
                && at <= cx.now.boot
            {
                self.try_claim(cx, peers, leases, data, node, since);
            }
        }

        // Unlike other records, these do not wait for more claims to share their write.
        let confirmed: Vec<_> = self.confirmed.extract_if(.., |(node, _)| awaited.contains(node)).collect();
        if !confirmed.is_empty() {
            self.write_records(cx, leases, data, confirmed);
        }
    }
}
