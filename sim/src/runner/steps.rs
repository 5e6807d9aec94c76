//! Plays the steps of a scenario. Each runs in a task of its own, so that no step can delay another.

use std::time::Duration;

use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

use super::{LOOK, Platform, Runner, View, WITHIN, conditions};
use crate::fault::MS;
use crate::member::name;
use crate::notation::units::in_seconds;
use crate::notation::values::tag;
use crate::step::{Act, Answer, Check, Step, are_open, reveal};

/// How long a real daemon gets to read a request before that of the next step is sent.
const REQUEST_GAP: Duration = Duration::from_millis(10);

/// What became of a step. Times are in milliseconds, on the clock of the scenario file.
#[derive(Clone, Debug, Default, Serialize, Deserialize, JsonSchema)]
pub(crate) struct StepResult {
    /// The line of its `[[step]]`.
    pub(crate) line: usize,
    /// When it began.
    pub(crate) at_ms: u64,
    /// Its conditions and its request, by their keys.
    pub(crate) what: String,
    /// Whether it passed; null if the run ended before it did.
    pub(crate) passed: Option<bool>,
    /// When its conditions first held.
    pub(crate) held_ms: Option<u64>,
    /// When it passed or failed.
    pub(crate) ended_ms: Option<u64>,
    /// The answer to its request, such as `done` or `no-quorum`.
    pub(crate) answer: Option<String>,
    /// Why it failed.
    pub(crate) failure: Option<String>,
}

impl StepResult {
    /// Creates the result of a step that has not run.
    pub(crate) fn pending(step: &Step) -> Self {
        Self { line: step.place.line, at_ms: step.at_ms, what: step.summary(), ..Self::default() }
    }
}

impl<P: Platform> Runner<P> {
    /// How much later than it happens a change may be observed, in nanoseconds.
    const SEEN_WITHIN: u64 = if P::IS_REAL { 150 * MS } else { 0 };
    /// The shortest time limit of a request. Even an immediate answer passes between tasks.
    const LIMIT_MIN_MS: u64 = if P::IS_REAL { 500 } else { 5 };

    /// Starts each step at its time after `begin`, and waits until all have ended.
    pub(super) async fn play_steps(&self, steps: &[Step], begin: u64) {
        let mut tasks = Vec::new();
        for (number, step) in steps.iter().cloned().enumerate() {
            self.sleep_until(begin + step.at_ms * MS).await;
            if self.is_over() {
                return;
            }
            let sends_request = step.act.is_some();
            let runner = self.clone();
            tasks.push(tokio::spawn(async move {
                let result = runner.take_step(number, &step, begin).await;
                let mut state = runner.lock();
                // A violation ends the run, and leaves this step undecided.
                if !state.is_over() {
                    let ended_ms = (state.time() - begin) / MS;
                    let recorded = &mut state.steps[number];
                    recorded.ended_ms = Some(ended_ms);
                    recorded.passed = Some(result.is_ok());
                    recorded.failure = result.err();
                }
            }));
            // Each request has its own connection, so one could overtake another of the same time.
            if P::IS_REAL && sends_request {
                self.sleep(REQUEST_GAP).await;
            }
        }
        // A step that panics stays undecided, which fails the run.
        while !self.is_over() && tasks.iter().any(|task| !task.is_finished()) {
            self.sleep(LOOK).await;
        }
    }

    /// Checks the conditions of a step, and then sends its request.
    async fn take_step(&self, number: usize, step: &Step, begin: u64) -> Result<(), String> {
        let deadline = begin + (step.at_ms + step.within_ms) * MS + Self::SEEN_WITHIN;
        while let Err(why) = self.examine(&step.checks).await {
            if !self.pause_before(deadline).await {
                return Err(if step.within_ms == 0 {
                    why
                } else {
                    format!("after {}, {why}", in_seconds(step.within_ms))
                });
            }
        }
        let held = self.lock().time();
        if !step.checks.is_empty() {
            self.lock().steps[number].held_ms = Some((held - begin) / MS);
        }
        while self.pause_before(held + step.stays_ms * MS).await {
            if let Err(why) = self.examine(&step.checks).await {
                return Err(format!("at {}, {why}", in_seconds((self.lock().time() - begin) / MS)));
            }
        }
        match &step.act {
            Some(act) if !self.is_over() => self.act(number, act, step.request_limit_ms()).await,
            _ => Ok(()),
        }
    }

    /// Waits until conditions are due to be checked again. Returns false if the deadline or the run has ended.
    async fn pause_before(&self, deadline: u64) -> bool {
        let left = deadline.saturating_sub(self.lock().time());
        if left == 0 || self.is_over() {
            return false;
        }
        self.sleep(LOOK.min(Duration::from_nanos(left))).await;
        true
    }

    /// Returns an error for the first condition that does not hold.
    async fn examine(&self, checks: &[Check]) -> Result<(), String> {
        let mut can_decrypt = Vec::new();
        for check in checks {
            let Check::Opens(members) = check else { continue };
            for member in members {
                if self.request(*member, reveal(), WITHIN).await.is_some_and(|answer| are_open(&answer)) {
                    can_decrypt.push(*member);
                }
            }
        }
        let mut state = self.lock();
        checks.iter().try_for_each(|check| conditions::evaluate(&mut *state, check, &can_decrypt))
    }

    async fn act(&self, number: usize, act: &Act, limit_ms: Option<u64>) -> Result<(), String> {
        let request = format!("`{}` via {}", tag(&act.what), name(act.via));
        let allowed = Duration::from_millis(limit_ms.unwrap_or(0).max(Self::LIMIT_MIN_MS));
        let runner = self.clone();
        let Act { via, what, .. } = act.clone();
        // The request goes on after the limit, as it does when a user stops waiting.
        let task = tokio::spawn(async move { runner.carry_out(via, what, allowed).await });
        let ended = match limit_ms {
            Some(limit_ms) => {
                let ended = self.in_time(allowed, task).await;
                ended.ok_or_else(|| format!("{request} got no answer within {}", in_seconds(limit_ms)))?
            }
            None => task.await,
        };
        let outcome = ended.map_err(|_| format!("the simulator panicked during {request}"))?;
        let answer = Answer::from(&outcome);
        self.lock().steps[number].answer = Some(answer.to_string());
        match act.answer {
            Some(wanted) if !wanted.matches(&act.what, &outcome) => {
                Err(format!("{request} should be \"{wanted}\", but was \"{answer}\""))
            }
            _ => Ok(()),
        }
    }
}
