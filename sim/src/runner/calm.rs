//! Checks that ordinary trouble moves nothing.
//!
//! - I35: while all disks draw their latencies between zero and a common limit, no node moves and no service stops.
//! - I36: one unreachable BMC affects only its node. No other node moves, and the forecasts for them do not change.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use collective_api::{Forecast, Request, Response, call};
use collective_types::name::{MemberName, NodeName};
use collective_types::time::Instant;

use super::run::Run;
use super::{Platform, Runner, View, WITHIN};
use crate::check::Rule;
use crate::fault::{Fault, Kind, UNEVEN_MS_MAX};
use crate::member::name;

/// The pause between two comparisons of the forecasts.
const PAUSE: Duration = Duration::from_secs(5);

/// The only trouble of a run.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) enum Trouble {
    UnevenDisks,
    OneBmc(NodeName),
}

impl Trouble {
    /// Returns the trouble that these faults amount to; none if they are more than ordinary.
    pub(crate) fn of(faults: &[Fault], members: usize) -> Option<Self> {
        let first = faults.first()?;
        match &first.kind {
            Kind::SlowDisk { fsync_ms, .. } if *fsync_ms <= UNEVEN_MS_MAX => {
                let has_it = |member| {
                    let kind = Kind::SlowDisk { member, fsync_ms: *fsync_ms, uneven: true };
                    faults.iter().any(|fault| fault.kind == kind && fault.at == first.at && fault.until == first.until)
                };
                (faults.len() == members && (0..members).all(has_it)).then_some(Self::UnevenDisks)
            }
            Kind::BmcLink { nodes: Some(nodes), .. } if faults.len() == 1 && nodes.len() == 1 => {
                Some(Self::OneBmc(nodes[0].clone()))
            }
            _ => None,
        }
    }

    const fn rule(&self) -> Rule {
        match self {
            Self::UnevenDisks => Rule::UnevenDisks,
            Self::OneBmc(_) => Rule::OneBmc,
        }
    }

    fn may_move(&self, node: &NodeName) -> bool {
        matches!(self, Self::OneBmc(unreachable) if unreachable == node)
    }
}

impl Run {
    /// Checks after an event that a member still has its nodes and services. `acting` lists its nodes now, in order.
    pub(super) fn watch_calm(&mut self, time: u64, at: usize, acting: &[(NodeName, Instant)], now: Instant) {
        let Some(trouble) = &self.trouble else { return };
        if self.faults_begun == 0 {
            return;
        }

        for (node, until) in self.watched[at].acting() {
            let is_kept = *until > now && acting.binary_search_by(|(other, _)| other.cmp(node)).is_ok();
            if !is_kept && !trouble.may_move(node) {
                self.checker.violate(time, trouble.rule(), format!("{} has given up {node}", name(at)));
            }
        }
        for served in self.services.values().filter(|served| served.member == at) {
            if served.is_stopping(now) && !trouble.may_move(&served.node) {
                let what = format!("{} stops the service of {}", name(at), served.node);
                self.checker.violate(time, trouble.rule(), what);
            }
        }
    }
}

impl<P: Platform> Runner<P> {
    /// Compares the forecast for the loss of each member with the first one, until all faults have been played.
    pub(super) async fn compare_forecasts(self, unreachable: NodeName) {
        let mut first = BTreeMap::new();
        while !self.is_over() && self.lock().played.is_none() {
            let members: Vec<_> = self.lock().ours().map(|(member, ..)| member).collect();
            for member in members {
                let lose = vec![MemberName::new(&name(member)).expect("the name of a member")];
                let Some(Response::Forecast(forecast)) =
                    self.request(member, Request::WhatIf(call::WhatIf { lose }), WITHIN).await
                else {
                    continue;
                };

                let mut failovers = failovers_in(&forecast);
                failovers.retain(|(node, _)| *node != unreachable);
                let before = first.entry(member).or_insert_with(|| failovers.clone());
                let mut state = self.lock();
                state.count("forecast compared");
                if let Some((node, to)) = before.difference(&failovers).next() {
                    let what = format!("{node} would no longer fail over from {} to {to}", name(member));
                    return state.violate(Rule::OneBmc, what);
                }
            }
            self.sleep(PAUSE).await;
        }
    }
}

/// Returns each node that would fail over, with its next manager.
fn failovers_in(forecast: &Forecast) -> BTreeSet<(NodeName, MemberName)> {
    let mut failovers = BTreeSet::new();
    for moves in &forecast.moves {
        failovers.extend(moves.nodes.iter().map(|node| (node.clone(), moves.to.clone())));
    }
    failovers
}

#[cfg(test)]
mod tests {
    use super::*;

    fn disks(members: usize, fsync_ms: u64, uneven: bool) -> Vec<Fault> {
        (0..members).map(|member| Fault::new(1, 9, Kind::SlowDisk { member, fsync_ms, uneven })).collect()
    }

    #[test]
    fn disks_are_ordinary_trouble_only_if_all_are_uneven_within_the_limit() {
        assert_eq!(Trouble::of(&disks(3, 12_000, true), 3), Some(Trouble::UnevenDisks));
        assert_eq!(Trouble::of(&disks(3, 12_001, true), 3), None);
        assert_eq!(Trouble::of(&disks(2, 12_000, true), 3), None);
        assert_eq!(Trouble::of(&disks(3, 12_000, false), 3), None);
    }
}
