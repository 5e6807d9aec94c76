//! Answers a request for a rebalancing plan, from a snapshot of the member's state.

use std::collections::BTreeSet;

use collective_api::Right::Edit;
use collective_api::{Balance, MemberLoad, NodeMoves, Refusal, call};
use collective_protocols::election::{Expressions, Home};

use crate::audit_text::AuditTarget;
use crate::lookups::fold;
use crate::lookups::snapshot::ReadSnapshot;
use crate::placement::balance::{Place, Places};
use crate::requests::{Audit, Authorize, Query};
use crate::rights::needs::User;

impl Authorize for call::HandOver {
    fn authorize(&self, user: &User<'_>) -> Result<(), Refusal> {
        user.on_each(Edit, "move", &self.nodes)
    }
}

impl Audit for call::HandOver {
    fn audit_target(&self) -> AuditTarget {
        // The record lists the nodes by themselves.
        AuditTarget::none().argument(format!("to {}", self.to))
    }
}

impl Query for call::PlanBalance {
    /// Returns the fewest moves that spread the selected nodes evenly, in view of all nodes.
    fn answer(&self, snapshot: &ReadSnapshot) -> Result<Self::Output, Refusal> {
        let nodes = self.nodes.as_deref();
        let selected: Option<BTreeSet<_>> =
            nodes.map(|nodes| snapshot.nodes_or_all(Some(nodes))).transpose()?.map(|nodes| nodes.into_iter().collect());
        let mut expressions = Expressions::default();
        let mut places = Places::default();
        for node in snapshot.values.nodes() {
            let manager = snapshot.manager_of(node);
            let verdict = snapshot.election.elect(&snapshot.values, node, || manager, &mut expressions);
            let name = manager.and_then(|id| snapshot.election.roster.member(id)).map(|member| &member.name);
            // A node that is moving already is left alone.
            let may_move = name == verdict.desired.as_ref() && selected.as_ref().is_none_or(|all| all.contains(node));
            let place = Place::of(&verdict);
            places.set(node, place.map(|place| if may_move { place } else { staying(place) }));
        }
        let plan = places.plan(&snapshot.election.candidates, &mut expressions, |_| true);
        let loads = plan.loads.iter();
        let members = loads.map(|(member, (manages, then))| (member.clone(), *manages, *then));
        let members = members.map(|(member, manages, then)| MemberLoad { member, manages, then }).collect();
        let moves = places.moves(plan, |_| true).into_iter();
        let moves: Vec<_> =
            moves.map(|((from, to), nodes)| NodeMoves { from, to, folded: fold(&nodes), nodes }).collect();
        Ok(Balance { changed: !moves.is_empty(), members, moves, dry_run: true, ..Balance::default() })
    }
}

fn staying(place: Place) -> Place {
    Place { home: Home::One(place.manager.clone()), ..place }
}
