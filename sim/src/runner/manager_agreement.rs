//! Checks agreement on managers (I7): after a quiescent period, all seated members must report the same manager for
//! each node, and that member must be acting for it.
//!
//! Members are inspected at their next events, without requests, so the check does not affect the run.

use std::collections::BTreeMap;

use collective_api::Request;
use collective_core::core::Core;
use collective_types::identity::MemberId;
use collective_types::name::NodeName;
use collective_types::roster::Timing;
use collective_types::time::Instant;

use super::run::Run;
use crate::check::{Rule, Told, misreported_managers};

/// Tracks the quiescent periods of a run, and the members' reports in the current one.
#[derive(Debug, Default)]
pub(crate) struct Quiet {
    /// Whether something has happened since the last event.
    is_disturbed: bool,
    /// When to ask the members next.
    ask_at: u64,
    told: Vec<Told>,
    /// The nodes on whose managers the members disagreed in the last check.
    doubtful: BTreeMap<NodeName, String>,
    /// When the reports of all members were last correct.
    pub(crate) true_at: Option<u64>,
}

/// Returns for how long nothing must have happened before members agree, in nanoseconds: T(4+m).
///
/// The slowest recovery is that after a power cut. Voters grant nothing for T(1+m) (R6). A member waits up to T for the
/// former manager of a node to return, and up to T more because other candidates go first (R10). The last T is for
/// records, and for messages that were lost.
pub(crate) fn settles_in(timing: Timing) -> u64 {
    (timing.quiet() + timing.lease() * 3).as_nanos() as u64
}

impl Run {
    /// Notes that something happened after which members may need time to agree.
    pub(crate) fn reset_quiescence(&mut self) {
        self.quiet.is_disturbed = true;
    }

    /// In a quiescent period, records which managers a member reports, and compares the reports once it has all of
    /// them. `now` reads the clock of each member.
    pub(super) fn check_manager_agreement(
        &mut self,
        time: u64,
        at: usize,
        core: &Core,
        now: &dyn Fn(usize) -> Instant,
    ) {
        let view = core.view();
        let timing = view.roster().longest_timing();
        if std::mem::take(&mut self.quiet.is_disturbed) {
            self.quiet.told.clear();
            self.quiet.doubtful.clear();
            self.quiet.ask_at = time + settles_in(timing);
        }
        if time < self.quiet.ask_at || self.begun.is_none() {
            return;
        }
        if !self.active.is_quiet() {
            return self.reset_quiescence();
        }
        let has_seat = |run: &Self, at: usize| run.watched[at].is_seated() && run.watched[at].is_quorate(now(at));
        if has_seat(self, at) && self.quiet.told.iter().all(|reported| reported.member != at) {
            let name = |id: Option<MemberId>| Some(view.roster().member(id?)?.name.clone());
            let managers = view.managers().into_iter().map(|(node, reported)| (node, reported.map(name))).collect();
            let votes = view.roster().voters().contains(&view.id());
            self.quiet.told.push(Told { member: at, votes, managers });
        }
        let has_reported = |at: usize| self.quiet.told.iter().any(|reported| reported.member == at);
        if !self.quiet.told.is_empty() && self.ours().all(|(at, ..)| has_reported(at) || !has_seat(self, at)) {
            self.compare_told(time, timing, now);
        }
    }

    fn compare_told(&mut self, time: u64, timing: Timing, now: &dyn Fn(usize) -> Instant) {
        let reported = std::mem::take(&mut self.quiet.told);
        let acting = |node: &NodeName| {
            let acting = self.ours().filter(|(at, watched, _)| watched.acts(node, now(*at)));
            acting.filter_map(|(_, watched, _)| watched.name()).collect()
        };
        let mut misreported = misreported_managers(&reported, acting);
        // R20: the member of a site keeps its nodes during a partition, in which the others cannot know that.
        let keeps = |at: usize, node: &NodeName| self.is_lost(at) && self.watched[at].acts(node, now(at));
        misreported.retain(|node, _| {
            !self.ours().any(|(at, _, roster)| roster.sites().of_name(node).is_some() && keeps(at, node))
        });
        self.count("managers compared");
        if misreported.is_empty() {
            self.quiet.true_at = Some(time);
        }
        // A node may be on its way to another member. It arrives within a lease.
        let again = if misreported.is_empty() { settles_in(timing) } else { timing.lease().as_nanos() as u64 };
        self.quiet.ask_at = time + again;
        let before = std::mem::replace(&mut self.quiet.doubtful, misreported);
        let mut lasting = self.quiet.doubtful.iter().filter(|(node, _)| before.contains_key(*node));
        if let Some((node, what)) = lasting.next() {
            let what = format!("{node}: {what}; {} other nodes like it", lasting.count());
            self.checker.violate(time, Rule::OneTruth, what);
        }
    }
}

/// Returns whether a request leaves all nodes with their managers.
pub(super) fn moves_nothing(request: &Request) -> bool {
    matches!(request, Request::Managers { .. } | Request::Status | Request::Run { .. })
}
