//! Sends the writes of the availability probes, and follows them like those of the workload, so that each has a fate.
//!
//! A new attribute for each probe would make the data grow, and distort what is measured. The probes of a member
//! therefore reuse an attribute, with rising values. The stored value then shows which of them have arrived, provided
//! that the writes to one attribute never overlap, and that none overwrites the evidence of a loss.

use std::collections::BTreeSet;

use collective_api::{ErrorCode, Request, Target};
use collective_types::name::{GroupName, NodeName};

use super::{Platform, Runner, View, WITHIN};
use crate::outcome::Outcome;
use crate::step::{define_groups, edit, set};
use crate::workload::Write;

/// The prefixes of the attributes of probes, and of their values. A value ends with the number of its write.
pub(super) const PROBE_KEY: &str = "custom.probe";
const PROBE_VALUE: &str = "probe";
/// The group to which probes write if no node is outside of the sites.
const PROBE_GROUP: &str = "simulator-probes";

/// Chooses the attributes of probes.
#[derive(Debug, Default)]
pub(crate) struct ProbeKeys {
    /// How often members were about to lose data.
    losses: u64,
    /// The attributes of the writes that a member may still execute.
    in_use: BTreeSet<String>,
}

impl ProbeKeys {
    /// Leaves the present attributes as they are, because a member is about to lose data.
    pub(super) fn on_data_loss(&mut self) {
        self.losses += 1;
    }

    fn take(&mut self, member: usize) -> String {
        let mut keys = (0..).map(|slot| format!("{PROBE_KEY}{member}_{}_{slot}", self.losses));
        let key = keys.find(|key| !self.in_use.contains(key)).expect("the slots are unlimited");
        self.in_use.insert(key.clone());
        key
    }
}

/// Returns the number of the write that has this value, if it is that of a probe.
pub(super) fn probe_number(value: &str) -> Option<usize> {
    value.strip_prefix(PROBE_VALUE)?.parse().ok()
}

impl<P: Platform> Runner<P> {
    /// Writes through a member, and returns the outcome. Without a node, it writes to the data of the collective.
    pub(super) async fn send_probe_write(&self, via: usize, node: Option<NodeName>) -> Outcome {
        // A host that lost its disk may run a collective of its own.
        if !self.lock().is_up(via) || self.lock().is_on_roster(via) == Some(false) {
            return Outcome::Unknown;
        }
        match node {
            Some(node) => self.write_to_node(via, node).await,
            None => self.write_to_group(via).await,
        }
    }

    /// Writes to an empty group, which the first probe defines. Fates are found by node, so these writes have none.
    async fn write_to_group(&self, via: usize) -> Outcome {
        let group = GroupName::new(PROBE_GROUP).expect("a valid name");
        let assignment = format!("custom.via{via}={}", self.lock().time());
        let write = edit(Target::Group(group), vec![assignment], Vec::new());

        let mut outcome = self.outcome_of(via, write.clone()).await;
        if outcome == Outcome::Refused(ErrorCode::NotFound) {
            outcome = self.outcome_of(via, define_groups(PROBE_GROUP)).await;
        }
        // Another member has defined it meanwhile.
        if outcome == Outcome::Refused(ErrorCode::Exists) {
            outcome = self.outcome_of(via, write).await;
        }
        outcome
    }

    async fn outcome_of(&self, via: usize, request: Request) -> Outcome {
        self.request(via, request, WITHIN).await.as_ref().map_or(Outcome::Unknown, Outcome::of)
    }

    async fn write_to_node(&self, via: usize, node: NodeName) -> Outcome {
        let (number, life, request) = {
            let mut state = self.lock();
            let number = state.writes.len();
            let key = state.probe_keys.take(via);
            let write = Write::new(node, key, format!("{PROBE_VALUE}{number}"));
            let request = set(write.node.as_str(), &format!("{}={}", write.key, write.value));
            let asked = state.time();
            state.writes.push(Write { asked, is_probe: true, ..write });
            (number, state.life(via), request)
        };

        let response = self.request(via, request, WITHIN).await;
        let outcome = response.as_ref().map_or(Outcome::Unknown, Outcome::of);

        let mut state = self.lock();
        let may_still_run = response.is_none() && state.is_up(via) && state.life(via) == life;
        if !may_still_run {
            let key = state.writes[number].key.clone();
            state.probe_keys.in_use.remove(&key);
        }
        let answered = state.time();
        let write = &mut state.writes[number];
        write.outcome = Some(outcome.clone());
        write.answered = answered;
        outcome
    }
}
