//! Evaluates the status of a member as a Nagios plugin does, for `check` and `log --summary`.

use collective_api::{Check, Severity, Standing, Status, Tolerance};
use serde::Serialize;

use crate::render::votes;

/// The states that a Nagios plugin reports.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize)]
#[serde(rename_all = "lowercase")]
pub(crate) enum Verdict {
    Ok = 0,
    Warning = 1,
    Critical = 2,
    Unknown = 3,
}

/// Returns the warnings and critical findings of a status, the worst first: each with its hint, and its check.
pub(crate) fn problems(status: &Status) -> Vec<(Verdict, String, Option<Check>)> {
    let quorum = status.quorum;
    let mut findings = Vec::new();
    if !quorum.quorate && !status.reports(Check::NoQuorum) && status.out_of_service().is_none() {
        findings.push((Verdict::Critical, "no quorum".to_owned(), None));
    } else if quorum.quorate
        && quorum.failure_tolerance == 0
        && quorum.expected > 2
        && !status.reports(Check::QuorumAtRisk)
    {
        findings.push((Verdict::Warning, "one more failure stops writes".to_owned(), None));
    }
    // Advice does not justify an alarm.
    for health in status.health.iter().filter(|health| health.level() != Severity::Info) {
        let verdict = if health.level() == Severity::Critical { Verdict::Critical } else { Verdict::Warning };
        let hint = if health.hint.is_empty() { String::new() } else { format!(" ({})", health.hint) };
        findings.push((verdict, format!("{}{hint}", health.message), health.check()));
    }
    if status.standing == Standing::Rejoining {
        findings.push((Verdict::Warning, "the data is being resynced".to_owned(), None));
    }
    // Put the worst first, and otherwise keep the order.
    findings.sort_by_key(|(verdict, ..)| std::cmp::Reverse(*verdict));
    findings
}

/// Evaluates a status. Returns the Nagios state, the message and the performance data.
pub(crate) fn evaluate_health(status: &Status) -> (Verdict, String, String) {
    let quorum = status.quorum;
    let findings = problems(status);
    let verdict = findings.first().map_or(Verdict::Ok, |(verdict, ..)| *verdict);
    let mut message: Vec<_> = findings.into_iter().map(|(_, sentence, _)| sentence).collect();
    message.push(votes(quorum, status.tolerance.as_ref()));
    message.extend(status.tolerance.as_ref().and_then(Tolerance::weak_spots));
    let can_lose = status.tolerance.as_ref().map_or_else(|| "U".to_owned(), |tolerance| tolerance.servers.to_string());
    // In Nagios performance data, `U` marks an unknown value.
    let managed = if status.unknown_managers > 0 { "U".to_owned() } else { status.managed.to_string() };
    let figures = format!(
        "votes={};;;0;{} tolerance={} alive={};;;0;{} nodes={} managed={managed} can_lose={can_lose}",
        quorum.votes,
        quorum.expected,
        quorum.failure_tolerance,
        alive_count(status),
        status.members.len(),
        status.data.nodes
    );
    // Nagios would read a `|` as the start of the performance data.
    (verdict, message.join("; ").replace(['|', '\n'], " "), figures)
}

/// Returns how many members are alive.
pub(crate) fn alive_count(status: &Status) -> usize {
    status.members.iter().filter(|member| member.is_alive()).count()
}
