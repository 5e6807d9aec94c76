//! Automatic join: a new member that is configured with seed addresses and a token joins by itself, and retries until
//! it succeeds.

use std::sync::{Arc, Mutex, PoisonError};
use std::time::Duration;

use collective_api::{ErrorCode, Request, Response, TokenText};
use collective_config::Config;
use collective_types::time::millis;
use fs_err as fs;
use tokio::sync::mpsc;

use super::handler::{PendingRequest, ask};
use super::state::State;

/// The first and the longest pause between two rounds over all seeds.
const PAUSE_FIRST: Duration = Duration::from_secs(1);
const PAUSE_MAX: Duration = Duration::from_secs(10);
/// The pause after a refusal that only a person can resolve, here or on the other side.
const PAUSE_LONG: Duration = Duration::from_secs(60);
/// How long one attempt may take.
const WITHIN: Duration = Duration::from_secs(30);

/// Joins the collective of the configured seeds in the background if this member is alone. In a collective, the network
/// module searches for the other members at the seeds.
pub(super) fn start(config: &Config, state: &State, requests: mpsc::Sender<PendingRequest>, joining: Joining) {
    if !config.seeds.is_empty() && state.is_alone() {
        tokio::spawn(join(config.clone(), requests, joining));
    }
}

/// Why this member has not joined so far; nothing while there is no trouble.
#[derive(Clone, Debug, Default)]
pub(super) struct Joining(Arc<Mutex<Option<String>>>);

impl Joining {
    /// Logs why this member has not joined, unless that was logged last.
    fn tell(&self, now: String) {
        let mut told = self.0.lock().unwrap_or_else(PoisonError::into_inner);
        if told.as_ref() != Some(&now) {
            tracing::warn!("{now}");
            *told = Some(now);
        }
    }

    /// Returns the reason that was logged last.
    pub(super) fn trouble(&self) -> Option<String> {
        self.0.lock().unwrap_or_else(PoisonError::into_inner).clone()
    }
}

/// The result of a round over all seeds.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Round {
    /// This member is in a collective, or its daemon ends.
    Over,
    /// No seed has admitted this member yet.
    Again,
    /// A person has to do something first.
    Blocked,
}

/// Joins the collective of the configured seeds; returns once this member is in it.
async fn join(config: Config, requests: mpsc::Sender<PendingRequest>, joining: Joining) {
    let Some(file) = &config.token_file else {
        joining.tell("seeds are configured, but no token; pass one with --token @FILE".to_owned());
        return;
    };
    let mut pause = PAUSE_FIRST;
    loop {
        // Host names are resolved again in every round, and the token may have been added meanwhile.
        let round = match fs::read_to_string(file) {
            Ok(token) => try_all(&config.seeds, token.trim(), &requests, &joining).await,
            Err(_) if is_in_a_collective(&requests).await => Round::Over,
            Err(error) => {
                joining.tell(format!("cannot read the token (will retry): {error}"));
                Round::Again
            }
        };
        let wait = match round {
            Round::Over => return,
            Round::Again => pause,
            Round::Blocked => PAUSE_LONG,
        };
        tokio::time::sleep(wait).await;
        pause = (pause * 2).min(PAUSE_MAX);
    }
}

async fn try_all(seeds: &[String], token: &str, requests: &mpsc::Sender<PendingRequest>, joining: &Joining) -> Round {
    let mut round = Round::Again;
    let mut problems = Vec::new();
    for seed in seeds {
        let token = TokenText(token.to_owned());
        let request = Request::Join { server: Some(seed.clone()), token, replace: false, wait_ms: millis(WITHIN) };
        match ask(requests, request, WITHIN).await {
            None => return Round::Over,
            Some(Response::Error(refused)) => {
                let error = refused.error;
                // An administrator may have joined this member meanwhile.
                if is_in_a_collective(requests).await {
                    return Round::Over;
                }
                if matches!(error.code, ErrorCode::Exists | ErrorCode::NeedsForce | ErrorCode::InviteSpent) {
                    round = Round::Blocked;
                }
                problems.push(format!("through {seed}: {}; {}", error.message, error.hint));
            }
            Some(_) => {
                tracing::info!(seed, "joined through a seed");
                return Round::Over;
            }
        }
    }
    joining.tell(format!("could not join {}", problems.join("; ")));
    round
}

async fn is_in_a_collective(requests: &mpsc::Sender<PendingRequest>) -> bool {
    let members = ask(requests, Request::Members { expression: None }, WITHIN).await;
    matches!(members, Some(Response::Members(members)) if members.members.len() > 1)
}

#[cfg(test)]
mod tests {
    use collective_config::Layer;

    use super::*;

    #[tokio::test]
    async fn a_member_that_cannot_read_its_token_says_so_until_it_has_joined() {
        let dir = tempfile::tempdir().expect("writable");
        let config = Config::from(Layer {
            seeds: Some(vec!["mgt1".to_owned()]),
            token_file: Some(dir.path().join("none")),
            ..Layer::default()
        });
        let (requests, mut asked) = mpsc::channel::<PendingRequest>(1);
        let state = Joining::default();
        let joining = tokio::spawn(join(config, requests, state.clone()));
        // It is alone, as it says itself.
        let question = asked.recv().await.expect("it looks whether it is in a collective");
        assert!(question.answer.send(Response::Members(Default::default()).into()).is_ok());
        while state.trouble().is_none() {
            tokio::task::yield_now().await;
        }
        joining.abort();
        assert!(state.trouble().is_some_and(|trouble| trouble.starts_with("cannot read the token")));
    }
}
