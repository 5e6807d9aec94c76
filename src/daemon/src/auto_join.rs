//! Automatic join: decides from the configured seeds and token whether a server joins, and schedules its attempts.

use std::net::SocketAddr;
use std::time::Duration;

use collective_api::{ErrorCode, Refusal};
use collective_config::Config;
use collective_core::life_cycle::SeedIntent;
use collective_protocols::facts::{PORT, host_port};
use collective_types::endpoint::parse_seed;
use collective_types::identity::InviteId;
use collective_types::invite_token::InviteToken;
use tokio::time::Instant;

use crate::machine::Machine;

/// How often the token file is read while a server may still join.
pub(super) const READ_EVERY: Duration = Duration::from_secs(1);
/// The first and the longest pause between two rounds over all seeds.
const PAUSE_FIRST: Duration = Duration::from_secs(1);
const PAUSE_MAX: Duration = Duration::from_secs(10);
/// The pause after a refusal that only a person can resolve, here or on the other side.
const PAUSE_LONG: Duration = Duration::from_secs(60);

/// Reads the configured token.
///
/// # Errors
/// Why there is none, for the log and the status.
pub(super) fn read_token(config: &Config, machine: &dyn Machine) -> Result<InviteToken, String> {
    let file = config.token_file.as_ref().ok_or("seeds are configured, but no token; pass one with --token @FILE")?;
    let text = machine.read_token(file).map_err(|error| format!("cannot read the token (will retry): {error}"))?;
    InviteToken::parse(text.trim()).map_err(|error| format!("cannot use {} (will retry): {error}", file.display()))
}

/// Returns the endpoints of the valid seeds, and logs the others. They must not keep a member from starting.
pub(super) fn usable_seeds(seeds: &[String]) -> Vec<String> {
    let mut endpoints = Vec::new();
    for seed in seeds {
        match parse_seed(seed, PORT) {
            Ok(endpoint) => endpoints.push(endpoint),
            Err(problem) => tracing::warn!("{problem}"),
        }
    }
    endpoints
}

/// Returns whether a server without a token founds the collective, waits for a token, or stays as it is.
///
/// Servers may share one configuration. The first seed is then the one that the others join, so it does not wait.
pub(super) fn intent_without_token(config: &Config, addresses: &[SocketAddr]) -> SeedIntent {
    match config.seeds.first() {
        Some(seed) if is_this_server(seed, config, addresses) => SeedIntent::Found,
        Some(_) => SeedIntent::AwaitToken,
        None => SeedIntent::Stay,
    }
}

/// Returns whether a seed is an address or the name of this server. Names are not resolved, so that DNS cannot delay
/// startup.
fn is_this_server(seed: &str, config: &Config, addresses: &[SocketAddr]) -> bool {
    let Some(endpoint) = host_port(seed, PORT) else { return false };
    if let Ok(address) = endpoint.parse() {
        return addresses.contains(&address);
    }
    let name = config.member_name();
    let endpoint = endpoint.to_ascii_lowercase();
    endpoint.strip_prefix(&name.as_str().to_ascii_lowercase()).is_some_and(|rest| rest.starts_with(['.', ':']))
}

/// The progress of the automatic join. Each round tries all seeds in turn.
#[derive(Debug)]
pub(super) struct AutoJoin {
    seeds: Vec<String>,
    /// When to read the token file next; none without seeds.
    pub(super) due: Option<Instant>,
    /// The invitation of the last attempt.
    invite: Option<InviteId>,
    /// The refusals of this round, in the order of the seeds.
    refusals: Vec<Refusal>,
    next_round: Instant,
    pause: Duration,
    /// Why this server has not joined so far.
    pub(super) trouble: Option<String>,
}

impl AutoJoin {
    pub(super) fn new(seeds: Vec<String>, now: Instant) -> Self {
        let due = (!seeds.is_empty()).then_some(now);
        Self { seeds, due, invite: None, refusals: Vec::new(), next_round: now, pause: PAUSE_FIRST, trouble: None }
    }

    /// Returns the seed to try now, if any. A new invitation is tried at once.
    pub(super) fn next_seed(&mut self, invite: InviteId, now: Instant) -> Option<String> {
        if self.invite != Some(invite) {
            *self = Self { invite: Some(invite), due: self.due, ..Self::new(self.seeds.clone(), now) };
        }
        if now < self.next_round {
            return None;
        }
        self.seeds.get(self.refusals.len()).cloned()
    }

    /// Records that the attempt at the current seed has failed.
    pub(super) fn on_refused(&mut self, refusal: Refusal, now: Instant) {
        self.refusals.push(refusal);
        if self.refusals.len() < self.seeds.len() {
            self.due = Some(now);
            return;
        }
        let mut pause = self.pause;
        let mut problems = Vec::new();
        for (seed, Refusal { code, message, hint, .. }) in self.seeds.iter().zip(std::mem::take(&mut self.refusals)) {
            if matches!(code, ErrorCode::Exists | ErrorCode::NeedsForce | ErrorCode::InviteSpent) {
                pause = PAUSE_LONG;
            }
            problems.push(format!("through {seed}: {message}; {hint}"));
        }
        self.next_round = now + pause;
        self.pause = (self.pause * 2).min(PAUSE_MAX);
        self.report(format!("could not join {}", problems.join("; ")));
    }

    /// Logs why this server has not joined, unless that was logged last.
    pub(super) fn report(&mut self, trouble: String) {
        if self.trouble.as_ref() != Some(&trouble) {
            tracing::warn!("{trouble}");
            self.trouble = Some(trouble);
        }
    }
}

#[cfg(test)]
mod tests {
    use collective_config::Layer;

    use super::*;

    #[test]
    fn only_the_first_seed_does_not_wait_for_a_token() {
        for (seeds, has_file, expected) in [
            ("", true, SeedIntent::Stay),
            ("mgt2", false, SeedIntent::AwaitToken),
            ("mgt1", false, SeedIntent::Found),
            ("mgt1 mgt2", true, SeedIntent::Found),
            ("MGT1.example.org:99", true, SeedIntent::Found),
            ("127.0.0.1", true, SeedIntent::Found),
            ("127.0.0.1:99", true, SeedIntent::AwaitToken),
            ("mgt2 mgt1", true, SeedIntent::AwaitToken),
            ("mgt10", true, SeedIntent::AwaitToken),
        ] {
            let config = Config::from(Layer {
                name: "mgt1".parse().ok(),
                seeds: Some(seeds.split_whitespace().map(str::to_owned).collect()),
                token_file: has_file.then(|| "token".into()),
                ..Layer::default()
            });
            let addresses = [SocketAddr::from(([127, 0, 0, 1], PORT))];
            assert_eq!(intent_without_token(&config, &addresses), expected, "{seeds}");
        }
    }

    #[test]
    fn a_round_tries_each_seed_and_a_new_token_ends_the_pause() {
        let now = Instant::now();
        let mut join = AutoJoin::new(vec!["a".to_owned(), "b".to_owned()], now);
        for seed in ["a", "b"] {
            assert_eq!(join.next_seed(InviteId([1; 8]), now).as_deref(), Some(seed));
            join.on_refused(Refusal::new(ErrorCode::InviteSpent, "expired", "invite"), now);
        }
        assert!(join.trouble.as_ref().is_some_and(|trouble| trouble.contains("through b: expired")));
        assert_eq!(join.next_seed(InviteId([1; 8]), now + PAUSE_MAX), None);
        assert_eq!(join.next_seed(InviteId([2; 8]), now + PAUSE_MAX).as_deref(), Some("a"));
    }

    #[test]
    fn only_a_refusal_that_needs_an_administrator_causes_a_long_pause() {
        let now = Instant::now();
        for (code, pause) in [
            (ErrorCode::Unreachable, PAUSE_FIRST),
            (ErrorCode::Exists, PAUSE_LONG),
            (ErrorCode::NeedsForce, PAUSE_LONG),
        ] {
            let mut join = AutoJoin::new(vec!["a".to_owned()], now);
            assert!(join.next_seed(InviteId([1; 8]), now).is_some());
            join.on_refused(Refusal::new(code, "refused", ""), now);
            assert!(join.next_seed(InviteId([1; 8]), now + pause / 2).is_none(), "{code:?}");
            assert!(join.next_seed(InviteId([1; 8]), now + pause).is_some(), "{code:?}");
        }
    }
}
