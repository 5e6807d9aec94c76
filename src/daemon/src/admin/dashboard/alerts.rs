//! The dashboard's headline and its alerts. Root causes come before their effects.

use collective_api::{Deployment, DeploymentState, Health, NodesInState, Standing, Status, Tolerance};
use collective_nodes::noderange;
use collective_types::count::count;
use maud::{Markup, html};

use super::text::{self, Tone, node_count};

/// How many alerts are listed.
const ALERTS_MAX: usize = 12;
/// The codes of the health checks that cause others, the most fundamental one first.
const CAUSES: [&str; 11] = [
    "removed",
    "no-address",
    "duplicate-identity",
    "store",
    "network-down",
    "member-down",
    "member-stopped",
    "one-way",
    "no-direct-way",
    "member-store",
    "old-disk",
];
/// How the commands in hints begin.
const COMMANDS: [&str; 6] = ["collective ", "df ", "ip ", "systemctl ", "journalctl ", "advertise = "];

/// Something that is wrong, or worth knowing.
#[derive(Debug)]
pub(super) struct Alert {
    tone: Tone,
    /// The code of the health check; empty for other alerts.
    code: String,
    message: String,
    /// The affected nodes, and what their monitors report.
    details: Vec<String>,
    hint: String,
}

impl Alert {
    fn of_check(check: &Health) -> Self {
        let Health { code, severity, message, hint } = check.clone();
        Self { tone: Tone::of_severity(&severity), code, message, details: Vec::new(), hint }
    }

    fn of_nodes(found: &NodesInState) -> Self {
        let mut details = found.details.clone();
        if details.len() < found.nodes {
            details.insert(0, text::range(&found.folded));
        }
        let tone = Tone::of_severity(found.severity().unwrap_or_default());
        Self { tone, code: String::new(), message: found.sentence(), details, hint: found.command() }
    }

    fn note(message: String, hint: &str) -> Self {
        Self { tone: Tone::Info, code: String::new(), message, details: Vec::new(), hint: hint.to_owned() }
    }

    /// Returns the position among the [`CAUSES`]; none for other alerts.
    fn cause(&self) -> Option<usize> {
        CAUSES.iter().position(|code| *code == self.code)
    }
}

/// Returns the alerts: root causes first, and the others by severity.
pub(super) fn of(status: &Status, deployments: &[Deployment]) -> Vec<Alert> {
    let mut alerts: Vec<_> = status.health.iter().map(Alert::of_check).collect();
    alerts.extend(status.machines.troubles().into_iter().map(Alert::of_nodes));
    let failed = deployments.iter().filter(|found| found.state == DeploymentState::Failed);
    let failed: Vec<_> = failed.map(|found| found.node.as_str()).collect();
    if !failed.is_empty() {
        let message = format!("OS installation failed on {}", node_count(failed.len()));
        let details = vec![text::range(&noderange::fold(failed))];
        alerts.push(Alert { tone: Tone::Warning, details, ..Alert::note(message, "collective deploy") });
    }
    if let Some(weak) = status.tolerance.as_ref().and_then(Tolerance::weak_spots)
        && !alerts.iter().any(|alert| alert.code == "no-standby")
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
    alerts.sort_by_key(|alert| (alert.cause().unwrap_or(CAUSES.len()), alert.tone));
    for alert in &mut alerts {
        // The name of a member keeps its case.
        if !status.members.iter().any(|member| alert.message.starts_with(member.name.as_str()))
            && !alert.message.split(' ').next().is_some_and(|word| word.contains(['[', '.']))
            && let Some(first) = alert.message.get_mut(..1)
        {
            first.make_ascii_uppercase();
        }
    }
    alerts
}

/// The answer to "is anything wrong?".
#[derive(Debug)]
pub(super) struct Headline {
    pub(super) tone: Tone,
    pub(super) title: &'static str,
    pub(super) summary: String,
    /// Whether the collective itself is healthy and no node is critical. A large site usually has some warnings.
    pub(super) is_calm: bool,
}

/// Summarizes the alerts as the root cause and the worst other problem.
pub(super) fn headline(status: &Status, alerts: &[Alert], has_nodes: bool) -> Headline {
    let problems = || alerts.iter().filter(|alert| alert.tone != Tone::Info);
    let Some(tone) = problems().map(|alert| alert.tone).min() else {
        let (tone, title, summary) = if status.standing != Standing::Seated {
            (Tone::Warning, "Resyncing", "This member is catching up with the others.".to_owned())
        } else if has_nodes {
            (Tone::Good, "Healthy", healthy(status))
        } else {
            (Tone::Unknown, "Loading", "The states of the nodes are not known yet.".to_owned())
        };
        return Headline { tone, title, summary, is_calm: tone == Tone::Good };
    };
    let cause = problems().find(|alert| alert.cause().is_some()).map(|alert| match alert.code.as_str() {
        "member-down" | "member-stopped" => offline_members(status),
        _ => first_clause(alert),
    });
    let effect = problems().find(|alert| alert.cause().is_none()).map(|alert| match alert.code.as_str() {
        "no-quorum" => "This member refuses writes and power control.".to_owned(),
        _ => first_clause(alert),
    });
    let is_calm = tone == Tone::Warning && problems().all(|alert| alert.code.is_empty());
    let title = match tone {
        _ if !status.quorum.quorate => "No quorum",
        Tone::Critical => "Critical",
        _ if is_calm => "Operational",
        _ => "Degraded",
    };
    Headline { tone, title, summary: cause.into_iter().chain(effect).collect::<Vec<_>>().join(" "), is_calm }
}

fn first_clause(alert: &Alert) -> String {
    format!("{}.", alert.message.split("; ").next().unwrap_or_default())
}

fn offline_members(status: &Status) -> String {
    let mut sentences = Vec::new();
    for (state, one, several) in [("down", "is down", "are down"), ("left", "is stopped", "are stopped")] {
        let members: Vec<_> = status.members.iter().filter(|it| it.state == state).map(|it| it.name.as_str()).collect();
        match members[..] {
            [] => {}
            [only] => sentences.push(format!("{only} {one}.")),
            [first, second] => sentences.push(format!("{first} and {second} {several}.")),
            _ => sentences.push(format!("{} members {several}.", members.len())),
        }
    }
    sentences.join(" ")
}

fn healthy(status: &Status) -> String {
    let nodes = match status.data.nodes {
        0 => "No nodes are defined yet.".to_owned(),
        nodes if status.managed < nodes => {
            format!("{} of {} are managed.", text::number(status.managed), node_count(nodes))
        }
        1 => "The only node is managed.".to_owned(),
        nodes => format!("All {} are managed.", node_count(nodes)),
    };
    let tolerance = match &status.tolerance {
        None => return nodes,
        Some(Tolerance { servers: 0, weakest, .. }) if !weakest.is_empty() => {
            "Some have no standby manager.".to_owned()
        }
        Some(Tolerance { servers: 0, .. }) => "There is no redundancy.".to_owned(),
        Some(Tolerance { servers, .. }) => format!("{} can fail without an outage.", count(*servers, "member")),
    };
    format!("{nodes} {tolerance}")
}

/// Lists the alerts, each with the next step.
pub(super) fn panel(alerts: &[Alert]) -> Markup {
    let problems = alerts.iter().filter(|alert| alert.tone != Tone::Info).count();
    let has_effects = alerts
        .iter()
        .any(|alert| matches!(&*alert.code, "no-quorum" | "quorum-at-risk" | "unmanaged-nodes" | "store-majority"));
    html! {
        h2 { "Alerts" small { (problems) " active" } }
        @if alerts.is_empty() { p .empty { (Tone::Good.icon()) "No alerts" } }
        ul {
            @for alert in alerts.iter().take(ALERTS_MAX) {
                li class=(alert.tone.class()) {
                    (alert.tone.icon())
                    div {
                        @if has_effects && alert.cause().is_some() && alert.cause() == alerts[0].cause() { span .tag { "Root cause" } }
                        strong { (alert.message) }
                        @for detail in &alert.details { p .detail title=(detail) { (detail) } }
                        @if !alert.hint.is_empty() { p .hint { (hint(&alert.hint)) } }
                    }
                }
            }
        }
        @if alerts.len() > ALERTS_MAX { p .note { (alerts.len() - ALERTS_MAX) " more: " code { "collective status" } } }
    }
}

/// Shows the commands in a hint as something to copy. Each begins a clause or follows a colon, and ends with the clause.
fn hint(text: &str) -> Markup {
    html! {
        @for (number, clause) in text.split("; ").enumerate() {
            @let mut starts = [0].into_iter().chain(clause.match_indices(": ").map(|(at, _)| at + 2));
            @let start = starts.find(|at| COMMANDS.iter().any(|command| clause[*at..].starts_with(command)));
            @let (prose, command) = clause.split_at(start.unwrap_or(clause.len()));
            @if number > 0 { "; " }
            @for (number, part) in prose.split('`').enumerate() { @if number % 2 == 1 { code { (part) } } @else { (part) } }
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
