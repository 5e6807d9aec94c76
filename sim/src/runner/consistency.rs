//! Connects the consistency checker to simulated members: runs its clients, and checks their histories at the end.

use std::collections::BTreeSet;
use std::time::Duration;

use collective_api::Request;
use collective_client::CLOCK_LAG_MAX;
use collective_db::{Documents, Entity};
use collective_types::name::NodeName;

use super::fates::is_disconnected;
use super::run::Run;
use super::{Platform, Runner, View, WITHIN};
use crate::check::Rule;
use crate::client_request::ClientRequest;
use crate::fault::MS;
use crate::history::{Answer, Cluster, Facts, Histories, Reply, SERIAL, VALUE, play_round, read_facts};
use crate::member::name;
use crate::mix::{Mix, Purpose};
use crate::workload::Load;

/// How often the state of a member is requested at the end, a second apart.
const READ_TRIES: usize = 10;

/// How many rounds coincide with the start of each fault, and the number of the first such round.
const ROUNDS_PER_FAULT: u64 = 3;
const FIRST_FAULT_ROUND: u64 = 1_000_000;
/// How long before that moment their nodes are defined, in nanoseconds.
const PREPARED_WITHIN: u64 = 500 * MS;

/// Returns the numbers of the rounds of a usual run.
pub(super) fn early_rounds() -> impl Iterator<Item = u64> {
    (1..30).chain(FIRST_FAULT_ROUND..FIRST_FAULT_ROUND + 60)
}

/// The members, as clients that stop at `end` see them.
pub(super) struct Clients<P> {
    pub(super) runner: Runner<P>,
    pub(super) end: u64,
}

impl<P: Platform> Cluster for Clients<P> {
    fn size(&self) -> usize {
        self.runner.lock().members()
    }

    fn has_sites(&self) -> bool {
        self.runner.lock().has_sites
    }

    fn is_stopping(&self) -> bool {
        let state = self.runner.lock();
        state.is_over() || state.time() >= self.end
    }

    fn record<T>(&self, record: impl FnOnce(&mut Histories, u64) -> T) -> T {
        let mut state = self.runner.lock();
        let time = state.time();
        record(&mut state.histories, time)
    }

    fn count_reply(&self, reply: &Reply) {
        let mut state = self.runner.lock();
        // Nodes come and go, and so do their managers.
        state.reset_quiescence();
        state.count(match reply {
            Reply::Ok => "command acknowledged",
            Reply::Rejected(_) => "command rejected",
            Reply::Failed(_) => "command failed",
            Reply::Unknown(_) => "command unknown",
        });
    }

    async fn send(&self, member: usize, request: ClientRequest) -> Answer {
        if !self.runner.lock().is_reachable(member) {
            return Answer::Unreachable;
        }
        self.runner.exchange(member, request).await
    }

    fn delay(&self, duration: Duration) -> impl Future<Output = ()> + Send {
        self.runner.sleep(duration)
    }
}

impl<P: Platform> Runner<P> {
    /// Starts rounds of concurrent commands at random times until `end`.
    pub(super) fn start_rounds(&self, load: Load, end: u64) {
        if load.commands_every_ms == 0 {
            return;
        }
        let most = 2 * load.commands_every_ms * MS;
        let pause = move |mix: Mix, round| mix.range(Purpose::Round, round, 1, most);
        self.repeat(end, pause, move |runner, round| {
            let mix = runner.lock().mix.fork(Purpose::Round, round);
            let clients = Clients { runner: runner.clone(), end };
            tokio::spawn(async move { play_round(&clients, round, mix, None).await });
        });
        self.start_rounds_at_faults(end);
    }

    /// Starts rounds whose commands are in progress when a fault begins. Only those leave writes on a minority, and
    /// rounds at random times rarely meet that moment.
    fn start_rounds_at_faults(&self, end: u64) {
        let state = self.lock();
        for fault in state.faults.iter().filter(|fault| fault.at >= PREPARED_WITHIN) {
            let begins = state.begun.unwrap_or_default() + fault.at;
            for nth in 0..ROUNDS_PER_FAULT {
                let round = FIRST_FAULT_ROUND + fault.number * ROUNDS_PER_FAULT + nth;
                let mix = state.mix.fork(Purpose::Round, round);
                let start = begins - mix.range(Purpose::Round, 0, 0, 25 * MS);
                let clients = Clients { runner: self.clone(), end };
                tokio::spawn(async move {
                    clients.runner.sleep_until(begins - PREPARED_WITHIN).await;
                    play_round(&clients, round, mix, Some(start)).await;
                });
            }
        }
    }

    /// Sends a request. Without a response, tells whether the member may still execute it.
    pub(super) async fn exchange(&self, member: usize, request: ClientRequest) -> Answer {
        let life = {
            let mut state = self.lock();
            state.unanswered += 1;
            state.life(member)
        };
        let may_be_plain_write = matches!(request.request, Request::SetAttributes { .. });
        let response = self.send(member, request, WITHIN).await;
        let answer = {
            let state = self.lock();
            match response {
                Some(response) => Answer::Response(Box::new(response)),
                None if state.is_up(member) && state.life(member) == life => Answer::Silent,
                None => Answer::Crashed,
            }
        };
        // R18: the client library waits after every indeterminate write. This client waits only where nothing else
        // protects it, so that the checker still tests the waits of write locks and of members that respond.
        if may_be_plain_write && matches!(answer, Answer::Crashed) {
            self.sleep(CLOCK_LAG_MAX).await;
        }
        self.lock().unanswered -= 1;
        answer
    }

    /// I8, I9, I12 to I14: reads the state of these members, and checks the histories of all clients against it.
    pub(super) async fn check_histories(&self, core: &[usize]) {
        if self.is_over() || self.lock().histories.is_empty() {
            return;
        }
        let mut agreed: Option<Facts> = None;
        let members: Vec<_> = core.iter().copied().filter(|at| !self.lock().is_removed(*at)).collect();
        for member in members {
            let Some(facts) = self.final_facts(member).await else {
                return self.fail(Rule::Answered, format!("{} does not show its data", name(member)));
            };
            let differences = agreed.get_or_insert_with(|| facts.clone()).differences(&facts);
            if !differences.is_empty() {
                return self.fail(Rule::Convergence, format!("on {}, {}", name(member), differences.join(", ")));
            }
        }
        let Some(facts) = agreed else { return };
        let mut state = self.lock();
        // The final state of a node is unknown while its site keeps writes to itself.
        let mut histories = std::mem::take(&mut state.histories);
        histories.hide_final_state(|node| state.site_members(node).is_some_and(|site| is_disconnected(&site, core)));
        state.histories = histories;
        state.count("last writes compared");
        judge_histories(&mut *state, &facts);
    }

    /// I12 to I14: checks the histories of a run whose members have not converged, and so have no final state.
    pub(super) fn check_outcomes_of_histories(&self) {
        let mut state = self.lock();
        if !state.is_over() {
            state.histories.hide_final_state(|_| true);
            judge_histories(&mut *state, &Facts::default());
        }
    }

    async fn final_facts(&self, member: usize) -> Option<Facts> {
        let clients = Clients { runner: self.clone(), end: u64::MAX };
        for _ in 0..READ_TRIES {
            if let Some(facts) = read_facts(&clients, member).await {
                return Some(facts);
            }
            self.sleep(Duration::from_secs(1)).await;
        }
        None
    }
}

/// Checks the histories against the final state, and records the violations.
fn judge_histories(state: &mut impl View, facts: &Facts) {
    // The commands that follow a loss at a site may contradict those before it.
    let Run { histories, nodes_at_risk, .. } = &mut **state;
    histories.forget_nodes(|node| nodes_at_risk.contains(node));

    // A step may have named a group, or a node that was removed or restored.
    let nodes = state.nodes.iter().map(|(node, _)| node).filter(|node| !state.rewrites.have_touched(node));
    // The history of a renamed node lacks the writes that were in progress under its old name.
    let nodes: BTreeSet<_> = nodes.map(NodeName::as_str).filter(|node| !state.new_names.contains(*node)).collect();
    let checked = state.histories.check(facts, |node| !nodes.contains(node));

    (0..checked.decided).for_each(|_| state.count("history checked"));
    (0..checked.undecided).for_each(|_| state.count("history undecided"));
    checked.findings.into_iter().for_each(|(rule, what)| state.violate(rule, what));
}

impl Run {
    /// I13: records the values that a member shows, after its documents have changed.
    pub(super) fn watch_values(&mut self, time: u64, at: usize, documents: &Documents) {
        for node in documents.nodes() {
            let node = Entity::Node(node.clone());
            if let Some(serial) = documents.get(&node, SERIAL) {
                self.histories.member_shows(time, at, serial, documents.get(&node, VALUE));
            }
        }
    }
}
