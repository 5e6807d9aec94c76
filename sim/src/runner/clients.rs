//! Simulated clients that write the same values through several members in succession, as real clients do.

use std::time::Duration;

use collective_api::{Request, Target, call};

use super::{Platform, Runner, View, WITHIN};
use crate::fault::{Kind, MS};
use crate::history::Answer;
use crate::member::name;
use crate::mix::{Mix, Purpose};
use crate::outcome::Outcome;
use crate::scenario::Scenario;
use crate::step::{define_groups, set};
use crate::workload::{Errand, GROUPS, Load};

/// How often a client tries an edit before it gives up.
const TRIES_MAX: usize = 4;
/// The duration of a partition that is too short for members to detect.
const SHORT: u64 = 300 * MS;

impl<P: Platform> Runner<P> {
    /// Defines the groups that clients put nodes into.
    ///
    /// # Errors
    /// Returns what failed.
    pub(super) async fn define_groups(&self, scenario: &Scenario) -> Result<(), String> {
        if scenario.workload.clients_every_ms == 0 {
            return Ok(());
        }
        let define = define_groups(&format!("g[0-{}]", GROUPS - 1));
        match self.request(0, define, WITHIN).await.as_ref().map(Outcome::of) {
            Some(Outcome::Done) => Ok(()),
            other => Err(format!("groups were not defined: {other:?}")),
        }
    }

    /// Starts clients at random times until `end`.
    pub(super) fn start_clients(&self, load: Load, end: u64) {
        if load.clients_every_ms > 0 {
            let most = 2 * load.clients_every_ms * MS;
            let pause = move |mix: Mix, turn| mix.fork(Purpose::Client, turn).range(Purpose::Client, 0, 1, most);
            self.repeat(end, pause, move |runner, turn| {
                let errands = {
                    let state = runner.lock();
                    Errand::draw(state.mix.fork(Purpose::Client, turn), turn, &state.nodes, state.members())
                };
                for errand in errands {
                    tokio::spawn(runner.clone().run_errand(errand, end));
                }
            });
            let begin = self.lock().begun.unwrap_or_default();
            self.write_during_short_partitions(begin, end);
            self.write_during_outages(begin, end);
        }
    }

    /// Starts a client whenever a member is briefly partitioned. That member gets the second write without having
    /// received the first. Clients that start at random times rarely hit this window.
    fn write_during_short_partitions(&self, begin: u64, end: u64) {
        let state = self.lock();
        for (number, fault) in state.faults.iter().enumerate() {
            let is_short = fault.until.is_some_and(|until| until - fault.at <= SHORT);
            let (Kind::Isolate(member) | Kind::Link(_, member), true) = (&fault.kind, is_short) else { continue };
            let mix = state.mix.fork(Purpose::Client, 1 << 32 | fault.number);
            let Some((node, _)) = state.nodes.get(number % state.nodes.len().max(1)) else { continue };
            let first = (member + state.members() - 1) % state.members();
            let mut errand = Errand::rewriting(mix, node.as_str(), &format!("custom.short{number}"), first);
            // A third write would supersede both.
            errand.edits.truncate(2);
            let (runner, at) = (self.clone(), begin + fault.at + MS);
            tokio::spawn(async move {
                runner.sleep_until(at).await;
                runner.run_errand(errand, end).await;
            });
        }
    }

    /// Starts a client whenever other members lose power while one is partitioned. It writes through the partitioned
    /// member, and then writes another value through one that has restarted (R18).
    fn write_during_outages(&self, begin: u64, end: u64) {
        let state = self.lock();
        let Some((node, _)) = state.nodes.first() else { return };
        for partition in &state.faults {
            let (Kind::Isolate(partitioned), Some(until)) = (&partition.kind, partition.until) else { continue };
            let restarted = state.faults.iter().find_map(|outage| match &outage.kind {
                Kind::Power { members, .. } if (partition.at..until).contains(&outage.at) => {
                    members.iter().copied().find(|member| member != partitioned)
                }
                _ => None,
            });
            let Some(restarted) = restarted else { continue };
            let write = |value| set(node.as_str(), &format!("custom.outage{}={value}", partition.number));
            let (early, late) = (write("early"), write("late"));
            let (runner, partitioned, at) = (self.clone(), *partitioned, begin + partition.at + MS);
            tokio::spawn(async move {
                runner.sleep_until(at).await;
                runner.edit(partitioned, early).await;
                runner.edit_until_acknowledged(restarted, late, end.min(begin + until)).await;
            });
        }
    }

    async fn edit_until_acknowledged(&self, member: usize, edit: Request, end: u64) {
        loop {
            let (is_over, is_reachable) = {
                let state = self.lock();
                (state.is_over() || state.time() >= end, state.is_reachable(member))
            };
            if is_over || (is_reachable && self.edit(member, edit.clone()).await == Outcome::Done) {
                return;
            }
            self.sleep(Duration::from_millis(400)).await;
        }
    }

    /// Sends a client's edits in sequence, each through a different member. If an edit is rejected or its outcome is
    /// unknown, the client retries on the next member.
    async fn run_errand(self, errand: Errand, end: u64) {
        let mut next = errand.first;
        for edit in errand.edits {
            let mut is_done = false;
            for _ in 0..TRIES_MAX {
                let member = {
                    let state = self.lock();
                    if state.is_over() || state.time() >= end {
                        return;
                    }
                    let all = state.members();
                    (next..next + all).map(|at| at % all).find(|at| state.is_reachable(*at))
                };
                let Some(member) = member else { return };
                next = member + 1;
                is_done = self.edit(member, edit.clone()).await == Outcome::Done;
                if is_done {
                    break;
                }
                self.sleep(Duration::from_millis(50)).await;
            }
            if !is_done {
                return;
            }
        }
    }

    /// Sends a member a write to values that other clients also write. Records and returns the outcome.
    pub(super) async fn edit(&self, member: usize, request: Request) -> Outcome {
        let what = words(&request);
        let ticket = {
            let mut state = self.lock();
            let time = state.time();
            state.tell(|| format!("{} is asked for {what}", name(member)));
            state.histories.begin_edit(time, member, &request)
        };
        let answer = self.exchange(member, request.into()).await;
        let outcome = if let Answer::Response(response) = &answer { Outcome::of(response) } else { Outcome::Unknown };
        let mut state = self.lock();
        let time = state.time();
        state.histories.end(time, ticket, &answer);
        state.tell(|| format!("{} answers {what}: {outcome}", name(member)));
        state.count(match outcome {
            Outcome::Done => "edit acknowledged",
            Outcome::Refused(_) => "edit refused",
            Outcome::Unknown => "edit unknown",
        });
        outcome
    }
}

/// Describes what a request writes, for `--story`.
fn words(request: &Request) -> String {
    match request {
        Request::SetAttributes(call::SetAttributes { target: Target::Nodes(nodes), assignments, clear, .. }) => {
            let cleared = clear.iter().map(|name| format!("no {name}"));
            let all: Vec<_> = assignments.iter().cloned().chain(cleared).collect();
            format!("{} of {nodes}", all.join(" "))
        }
        request => request.kind().to_owned(),
    }
}
