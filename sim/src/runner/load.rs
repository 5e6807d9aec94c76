//! Sends the random workload of administrator requests while faults are injected. `workload.rs` generates the requests.

use std::time::Duration;

use collective_api::Request;
use tokio::task::JoinHandle;

use super::consistency::early_rounds;
use super::manager_agreement::moves_nothing;
use super::{GRACE, Platform, Runner, View, WITHIN};
use crate::branches;
use crate::check::Rule;
use crate::fault::{MS, standstill};
use crate::member::name;
use crate::mix::{Mix, Purpose};
use crate::outcome::Outcome;
use crate::workload::{Load, Turn, Write, changes_roster};

impl<P: Platform> Runner<P> {
    /// Sends requests at random times until `end`.
    pub(super) fn start_load(&self, load: Load, end: u64) {
        self.start_deployments(load, end);
        self.start_jobs(load, end);
        self.start_rollouts(load, end);
        if load.every_ms > 0 {
            let draw = move |mix: Mix, turn| mix.range(Purpose::Workload, turn << 8, 1, 2 * load.every_ms * MS);
            self.repeat(end, draw, move |runner, turn| runner.work(turn, load));
        }
        if load.actions_every_ms > 0 {
            let most = 2 * load.actions_every_ms * MS;
            let draw = move |mix: Mix, turn| mix.fork(Purpose::Job, turn).range(Purpose::Job, 2, 1, most);
            self.repeat(end, draw, Self::act_now);
        }
        if load.sites_every_ms > 0 {
            let most = 2 * load.sites_every_ms * MS;
            // The first request comes at once, so that most of the run has a site.
            let draw = move |mix: Mix, turn| if turn == 1 { MS } else { mix.range(Purpose::Branch, turn, 1, most) };
            self.repeat(end, draw, Self::change_sites);
        }
        self.start_clients(load, end);
        self.start_rounds(load, end);
    }

    /// Repeats some work until `end`, with a random pause before each turn.
    pub(super) fn repeat(
        &self,
        end: u64,
        pause: impl Fn(Mix, u64) -> u64 + Send + 'static,
        work: impl Fn(&Self, u64) + Send + 'static,
    ) {
        let runner = self.clone();
        tokio::spawn(async move {
            for turn in 1.. {
                let pause = pause(runner.lock().mix, turn);
                runner.sleep(Duration::from_nanos(pause)).await;
                if runner.is_over() || runner.lock().time() >= end {
                    return;
                }
                work(&runner, turn);
            }
        });
    }

    /// Writes a new attribute through a member, or repeats the last write. Records and returns the outcome.
    pub(super) fn write(&self, member: usize, node: usize, again: bool) -> JoinHandle<Outcome> {
        let (number, request) = {
            let mut state = self.lock();
            let last = state.writes.iter().rposition(|write| !write.is_probe);
            let number = match last {
                Some(last) if again => last,
                _ => {
                    let number = state.writes.len();
                    let node = state.nodes[node].0.clone();
                    state.writes.push(Write::new(node, format!("custom.w{number}"), format!("v{number}")));
                    number
                }
            };
            state.count(if again { "write said again" } else { "write" });
            state.unanswered += 1;
            let time = state.time();
            let Write { node, key, value, asked, at_risk, is_replaced, .. } = &mut state.writes[number];
            *asked = time;
            *at_risk = None;
            *is_replaced = false;
            (number, crate::step::set(node.as_str(), &format!("{key}={value}")))
        };
        let runner = self.clone();
        tokio::spawn(async move {
            let (life, late) = {
                let state = runner.lock();
                (state.life(member), Duration::from_nanos(standstill(&state.faults, member)))
            };
            let response = runner.ask(member, request.into(), WITHIN, GRACE + late).await;
            let mut state = runner.lock();
            state.unanswered -= 1;
            let outcome = response.as_ref().map_or(Outcome::Unknown, Outcome::of);
            state.count(match outcome {
                Outcome::Done => "acknowledged",
                Outcome::Refused(_) => "refused",
                Outcome::Unknown => "unknown",
            });
            state.answered(member, number, &outcome);
            // A member that was asked to stop need not answer.
            let must_answer = state.life(member) == life && state.is_awake(member) && state.held[member].downs == 0;
            if response.is_none() && must_answer {
                state.violate(Rule::Answered, format!("{} never answered write {number}", name(member)));
            }
            let time = state.time();
            let write = &mut state.writes[number];
            write.outcome = Some(outcome.clone().combine_with_previous(write.outcome.take()));
            write.answered = time;
            outcome
        })
    }

    /// Sends a request and ignores its answer.
    pub(crate) fn spawn_request(&self, member: usize, request: Request) {
        let runner = self.clone();
        tokio::spawn(async move { drop(runner.request(member, request, WITHIN).await) });
    }

    /// Performs one turn of the random workload.
    fn work(&self, turn: u64, load: Load) {
        let drawn = {
            let mut state = self.lock();
            let mix = state.mix.fork(Purpose::Workload, turn);
            let awake: Vec<_> = (0..state.members()).filter(|at| state.may_be_asked(*at)).collect();
            let drawn = Turn::draw(mix, load, &awake, &state.nodes, state.members());
            if let Some(Turn::Ask { request, .. }) = &drawn {
                state.count(if changes_roster(request) { "change of members" } else { "other request" });
                if !moves_nothing(request) {
                    state.reset_quiescence();
                }
            }
            drawn
        };
        match drawn {
            Some(Turn::Write { at, node }) => drop(self.write(at, node, false)),
            Some(Turn::Ask { at, request }) => self.spawn_request(at, request),
            None => {}
        }
    }

    /// Asks a random member to add or end a site.
    fn change_sites(&self, turn: u64) {
        let drawn = {
            let state = self.lock();
            let mix = state.mix.fork(Purpose::Branch, turn);
            let at = mix.bits(Purpose::Branch, 0) as usize % state.members();
            let request = branches::draw(mix, state.members(), ["n[0-2]", "n3"], early_rounds());
            if state.may_be_asked(at) { Some(at).zip(request) } else { None }
        };
        if let Some((at, request)) = drawn {
            self.spawn_request(at, request);
        }
    }

    /// Asks a random member to run an action on a node.
    fn act_now(&self, turn: u64) {
        let drawn = {
            let state = self.lock();
            let awake: Vec<_> = (0..state.members()).filter(|at| state.may_be_asked(*at)).collect();
            Turn::draw_action(state.mix.fork(Purpose::Job, turn), &awake, &state.nodes)
        };
        if let Some((at, run)) = drawn {
            self.spawn_request(at, run);
        }
    }
}
