//! Availability probes, once per second: on which members a write succeeds, and which member manages each node.

use collective_api::ErrorCode;
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

use super::{Platform, Runner, View, WITHIN};
use crate::fault::{MS, SECOND};
use crate::outcome::Outcome;
use crate::step::set;

/// How long after each full second the probe is made, so that it meets the faults of that second.
const AFTER: u64 = 20 * MS;
/// For how long after the load probes go on, while something is still missing.
const LONGER: u64 = 30 * SECOND;

/// One second of a run.
#[derive(Clone, Debug, Serialize, Deserialize, JsonSchema)]
pub(crate) struct Probe {
    /// For each member, whether a write that was asked for then succeeded; null if the run ended before the answer.
    writes: Vec<Option<bool>>,
    /// For each node, the number of the member that managed it and was awake; null if there was none.
    managers: Vec<Option<usize>>,
}

impl<P: Platform> Runner<P> {
    /// Probes from `begin` until `end`, and then until all is well that can be. Its writes must end before documents are
    /// compared.
    pub(super) async fn probe(&self, members: usize, begin: u64, end: u64) {
        for second in 0.. {
            let time = begin + second as u64 * SECOND + AFTER;
            self.sleep_until(time).await;
            let mut state = self.lock();
            let is_well = |last: &Probe| {
                last.managers.iter().all(Option::is_some)
                    && state.healthy().iter().all(|at| last.writes.get(*at).is_none_or(|write| *write == Some(true)))
            };
            if state.is_over() || time > end + LONGER || (time > end && state.probes.last().is_none_or(is_well)) {
                return;
            }
            let manager = |node| (0..state.members()).find(|at| state.is_awake(*at) && state.acts(*at, node));
            let managers = state.nodes.iter().map(|(node, _)| manager(node)).collect();
            state.probes.push(Probe { writes: vec![None; members], managers });
            // A write that the collective's quorum decides. A node that does not exist serves as well.
            let sites = state.newest_roster().map(|roster| roster.sites().clone()).unwrap_or_default();
            let outside = state.nodes.iter().map(|(node, _)| node).find(|node| sites.of_name(node).is_none());
            let node = outside.map_or_else(|| "nobody".to_owned(), ToString::to_string);
            for member in 0..members {
                let runner = self.clone();
                let write = set(&node, &format!("custom.probe{member}={second}"));
                tokio::spawn(async move {
                    let outcome = runner.request(member, write, WITHIN).await.as_ref().map(Outcome::of);
                    // A step may have removed the node. Only a member that takes writes says so.
                    let is_taken = matches!(outcome, Some(Outcome::Done | Outcome::Refused(ErrorCode::NotFound)));
                    runner.lock().probes[second].writes[member] = Some(is_taken);
                });
            }
        }
    }
}
