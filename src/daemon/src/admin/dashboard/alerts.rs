//! The dashboard's alerts. Root causes come before their effects.

use collective_api::{Check, Health, MemberStatus, NodesInState, Phase, Status, Tolerance, Unmanaged};
use maud::{Html, html};

use super::deployments::Group;
use super::sites;
use super::text::{self, Tone, node_count};

/// How many alerts are listed.
const ALERTS_MAX: usize = 12;
/// How the commands in hints begin.
const COMMANDS: [&str; 6] = ["collective ", "df ", "ip ", "systemctl ", "journalctl ", "advertise = "];

/// Something that is wrong, or worth knowing.
#[derive(Debug)]
pub(super) struct Alert {
    pub(super) tone: Tone,
    /// Whether it comes from a health check, which may be one that this release does not know.
    is_finding: bool,
    /// The health check; none for other alerts.
    pub(super) check: Option<Check>,
    /// The rank among the root causes; none for other alerts.
    pub(super) cause: Option<usize>,
    message: String,
    /// The affected nodes, and what their monitors report.
    details: Vec<String>,
    hint: String,
}

impl Alert {
    fn of_check(finding: &Health) -> Self {
        let check = finding.check();
        // A partition ranks with the lost members that it stands for.
        let cause =
            if check.is_some_and(Check::is_partition) { Check::MemberDown.cause_rank() } else { finding.cause_rank() };
        let tone = Tone::of_severity(&finding.severity);
        Self { tone, is_finding: true, check, cause, ..Self::note(finding.message.clone(), &finding.hint) }
    }

    fn of_nodes(found: &NodesInState) -> Self {
        let mut details = found.details.clone();
        if details.len() < found.nodes {
            details.insert(0, text::range(&found.folded));
        }
        let tone = Tone::of_severity(found.severity().unwrap_or_default());
        Self { tone, details, ..Self::note(found.sentence(), &found.command()) }
    }

    fn of_deployments(group: &Group) -> Option<Self> {
        let (tone, outcome) = match group.phase {
            _ if group.is_stale => return None,
            Phase::Failed => (Tone::Critical, "failed"),
            Phase::Unconfirmed => (Tone::Warning, "is unconfirmed"),
            _ => return None,
        };
        let message = format!("OS deployment {outcome} on {}", node_count(group.nodes));
        Some(Self { tone, details: vec![group.range.clone()], ..Self::note(message, "collective deploy") })
    }

    fn note(message: String, hint: &str) -> Self {
        Self {
            tone: Tone::Info,
            is_finding: false,
            check: None,
            cause: None,
            message,
            details: Vec::new(),
            hint: hint.to_owned(),
        }
    }

    /// Returns whether this is a problem of the collective or its services, as opposed to one of nodes or a mere note.
    pub(super) fn is_about_collective(&self) -> bool {
        self.is_finding && self.tone != Tone::Info && !self.check.is_some_and(Check::is_about_nodes)
    }

    pub(super) fn is_effect(&self) -> bool {
        self.check.is_some_and(Check::is_effect)
    }

    /// Splits the message into a short title and its explanation, which may be empty.
    pub(super) fn title_and_explanation(&self) -> (&str, &str) {
        let separator = if self.check == Some(Check::MemberDown) { ": " } else { "; " };
        self.message.split_once(separator).unwrap_or((self.message.as_str(), ""))
    }
}

/// Returns the alerts: root causes first, then the other problems of the collective, then those of nodes.
pub(super) fn of(status: &Status, deployments: &[Group]) -> Vec<Alert> {
    let services = status.machines.service_checks();
    let checks = status.health.iter().chain(&services).filter(|check| !sites::explains(status, check));
    let mut alerts: Vec<_> =
        checks.map(|check| of_intended_state(status, check).unwrap_or_else(|| Alert::of_check(check))).collect();
    if !status.quorum.quorate {
        // The others may be healthy, and this member the one that is partitioned.
        alerts.iter_mut().filter(|alert| alert.check == Some(Check::MemberDown)).for_each(|alert| alert.cause = None);
    }
    alerts
        .extend(status.machines.troubles().into_iter().filter(|found| !found.has_health_check()).map(Alert::of_nodes));
    alerts.extend(deployments.iter().filter_map(Alert::of_deployments));
    if let Some(weak) = status.tolerance.as_ref().and_then(Tolerance::weak_spots)
        && !status.reports(Check::NoStandby)
    {
        alerts.push(Alert::note(weak, "collective what-if --lose MEMBERS"));
    }
    for spot in status.tolerance.iter().flat_map(|tolerance| &tolerance.accepted) {
        let member = text::names(spot.members.iter().map(|member| member.as_str()));
        alerts.push(Alert::note(
            format!("Accepted risk: no standby manager for {} on {member}", node_count(spot.nodes)),
            "",
        ));
    }
    alerts.sort_by_key(|alert| (alert.cause.unwrap_or(usize::MAX), !alert.is_about_collective(), alert.tone));
    for alert in &mut alerts {
        text::capitalize(&mut alert.message, status.members.iter().map(|member| member.name.as_str()));
    }
    alerts
}

/// Returns a note in place of a health check that only shows the effect of a drain, or of `jobs pause`.
fn of_intended_state(status: &Status, finding: &Health) -> Option<Alert> {
    match finding.check()? {
        Check::UnmanagedNodes if is_handing_over(status) => {
            let message = format!("handover of {} in progress", node_count(status.unmanaged.moving));
            Some(Alert::note(message, &finding.hint))
        }
        // A job that has paused itself has a failure.
        Check::JobStalled if status.machines.jobs.iter().all(|job| job.counts.failed + job.counts.unknown == 0) => {
            Some(Alert::note(finding.message.clone(), &finding.hint))
        }
        _ => None,
    }
}

/// Returns whether all nodes without a manager are about to get one, and no member has failed.
pub(super) fn is_handing_over(status: &Status) -> bool {
    let Unmanaged { moving, stranded, unassigned, .. } = status.unmanaged;
    moving > 0 && stranded + unassigned == 0 && status.members.iter().all(MemberStatus::is_alive)
}

/// Lists the alerts, each with the next step.
pub(super) fn panel(alerts: &[Alert]) -> Html {
    let problems = alerts.iter().filter(|alert| alert.tone != Tone::Info).count();
    let has_effects = alerts.iter().any(Alert::is_effect);
    html! {
        h2 { "Alerts" small { (problems) " active" } }
        @if alerts.is_empty() { p .empty { (Tone::Good.icon()) "No alerts" } }
        ul {
            @for alert in alerts.iter().take(ALERTS_MAX) {
                @let (title, explanation) = alert.title_and_explanation();
                li class=(alert.tone.class()) {
                    (alert.tone.icon())
                    div {
                        @if has_effects && alert.cause.is_some() && alert.cause == alerts[0].cause {
                            span .tag { "Root cause" }
                        }
                        strong { (text::sentence(title)) }
                        @for clause in explanation.split_terminator("; ") { p { (text::sentence(clause)) } }
                        @for detail in &alert.details { p .detail title=(detail) { (detail) } }
                        @if !alert.hint.is_empty() { p .hint { (hint(&alert.hint)) } }
                    }
                }
            }
        }
        @if alerts.len() > ALERTS_MAX {
            p .note { (alerts.len() - ALERTS_MAX) " more alerts: " code { "collective status" } }
        }
    }
}

/// Shows the commands in a hint as something to copy. Each begins a clause or follows a colon, and ends with the
/// clause.
fn hint(text: &str) -> Html {
    html! {
        @for (number, clause) in text.split("; ").enumerate() {
            @let mut starts = [0].into_iter().chain(clause.match_indices(": ").map(|(at, _)| at + 2));
            @let start = starts.find(|at| COMMANDS.iter().any(|command| clause[*at..].starts_with(command)));
            @let (prose, command) = clause.split_at(start.unwrap_or(clause.len()));
            @if number > 0 { "; " }
            @for (number, part) in prose.split('`').enumerate() {
                @if number % 2 == 1 { code { (part) } } @else { (part) }
            }
            @if !command.is_empty() { code { (command) } }
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_commands_are_formatted_as_code() {
        for (text, shown) in [
            ("On a: collective check; df -h", "On a: <code>collective check</code>; <code>df -h</code>"),
            ("collective invite a; then on a: ip l", "<code>collective invite a</code>; then on a: <code>ip l</code>"),
            ("The collective is `well`; wait", "The collective is <code>well</code>; wait"),
        ] {
            assert_eq!(hint(text).into_string(), shown);
        }
    }
}
