//! Warns before API tokens expire, because a fence agent or a pipeline would otherwise fail when it is needed.
//!
//! Anybody may read the status, so it names no token.

use collective_api::{Check, Health, Severity};
use collective_planner::rights::tokens::Lifetime;
use collective_types::count::count;
use collective_types::time::{WallTime, time_text};

const DAY_MS: u64 = 24 * 3_600 * 1_000;
/// How long before and after its expiry a token is reported.
const NOTICE_DAYS: u64 = 14;
const HINT: &str = "Replace those that are still needed, and revoke the old ones: collective token list";

/// Returns when the next valid token expires, in milliseconds since 1970.
pub(super) fn next_expiry(tokens: &[Lifetime], now: WallTime) -> Option<u64> {
    tokens.iter().map(|token| token.expires_ms).filter(|expires_ms| *expires_ms > now.0).min()
}

/// Returns the alerts for tokens that expire soon, or have just expired.
pub(super) fn findings(tokens: &[Lifetime], now: WallTime) -> Vec<Health> {
    let near = tokens.iter().filter(|token| token.expires_ms.abs_diff(now.0) < NOTICE_DAYS * DAY_MS);
    let (expiring, mut expired): (Vec<&Lifetime>, Vec<_>) = near.partition(|token| token.expires_ms > now.0);
    expired.retain(|token| !is_temporary(token));
    let mut findings = Vec::new();
    if let Some(first) = expiring.iter().map(|token| token.expires_ms).min() {
        let is_urgent = expiring.iter().any(|token| is_due_for_replacement(token, now));
        let severity = if is_urgent { Severity::Warning } else { Severity::Info };
        let (tokens, first) = (count(expiring.len(), "API token"), time_text(WallTime(first)));
        let message = format!("{tokens} will expire within {NOTICE_DAYS} days, the first at {first}");
        findings.push(Check::TokenExpiring.finding(message, HINT).with_severity(severity));
    }
    if !expired.is_empty() {
        let message = format!("{} expired in the last {NOTICE_DAYS} days", count(expired.len(), "API token"));
        findings.push(Check::TokenExpired.finding(message, HINT));
    }
    findings
}

/// Returns whether a valid token is in the last fifth of its lifetime. An earlier warning about a short-lived token
/// would also apply to its replacement.
fn is_due_for_replacement(token: &Lifetime, now: WallTime) -> bool {
    let lifetime_ms = token.expires_ms.saturating_sub(token.created_ms);
    !is_temporary(token) && token.expires_ms - now.0 < lifetime_ms / 5
}

/// Returns whether a token was created for at most a day, and so is meant to expire. The time of creation is rounded
/// down to the second.
fn is_temporary(token: &Lifetime) -> bool {
    token.expires_ms.saturating_sub(token.created_ms) <= DAY_MS + 1_000
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_token_is_reported_for_two_weeks_around_its_expiry_unless_it_was_meant_to_expire() {
        for (lifetime_days, hours, expected) in [
            (90, 76 * 24, ""),
            (90, 76 * 24 + 1, "token-expiring warning"),
            (90, 90 * 24, "token-expired warning"),
            (90, 104 * 24, ""),
            (5, 0, "token-expiring info"),
            (5, 4 * 24, "token-expiring info"),
            (5, 4 * 24 + 1, "token-expiring warning"),
            (1, 23, "token-expiring info"),
            (1, 24, ""),
        ] {
            let tokens = [Lifetime { created_ms: 0, expires_ms: lifetime_days * DAY_MS }];
            let found = findings(&tokens, WallTime(hours * 3_600_000));
            let found: Vec<_> = found.iter().map(|health| format!("{} {}", health.code, health.severity)).collect();
            assert_eq!(found.concat(), expected, "{lifetime_days} days, after {hours} hours");
        }
    }
}
