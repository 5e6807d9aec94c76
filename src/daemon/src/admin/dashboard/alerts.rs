//! The dashboard's headline and its alerts. Root causes come before their effects.

use collective_api::{Deployment, Health, NodesInState, Phase, Standing, Status, Tolerance};
use collective_nodes::noderange;
use collective_types::count::count;
use maud::{Markup, html};

use super::text::{self, Tone, node_count};

/// How many alerts are listed.
const ALERTS_MAX: usize = 12;
/// The codes of the health checks that result from the loss of members.
const EFFECTS: [&str; 4] = ["no-quorum", "quorum-at-risk", "unmanaged-nodes", "store-majority"];
/// How many characters of member names fit into the headline. Beyond that, it shows their number.
const NAMES_MAX: usize = 40;
/// How the commands in hints begin.
const COMMANDS: [&str; 6] = ["collective ", "df ", "ip ", "systemctl ", "journalctl ", "advertise = "];

/// Something that is wrong, or worth knowing.
#[derive(Debug)]
pub(super) struct Alert {
    tone: Tone,
    /// The code of the health check; empty for other alerts.
    code: String,
    /// The rank among the root causes; none for other alerts.
    cause: Option<usize>,
    message: String,
    /// The affected nodes, and what their monitors report.
    details: Vec<String>,
    hint: String,
}

impl Alert {
    fn of_check(check: &Health) -> Self {
        let Health { code, severity, message, hint } = check.clone();
        Self { tone: Tone::of_severity(&severity), code, cause: check.cause_rank(), message, details: Vec::new(), hint }
    }

    fn of_nodes(found: &NodesInState) -> Self {
        let mut details = found.details.clone();
        if details.len() < found.nodes {
            details.insert(0, text::range(&found.folded));
        }
        let tone = Tone::of_severity(found.severity().unwrap_or_default());
        Self { tone, code: String::new(), cause: None, message: found.sentence(), details, hint: found.command() }
    }

    fn note(message: String, hint: &str) -> Self {
        Self { tone: Tone::Info, code: String::new(), cause: None, message, details: Vec::new(), hint: hint.to_owned() }
    }

    fn is_effect(&self) -> bool {
        EFFECTS.contains(&self.code.as_str())
    }

    /// Splits the message into a short title and its explanation, which may be empty.
    fn title_and_explanation(&self) -> (&str, &str) {
        let separator = if self.code == "member-down" { ": " } else { "; " };
        self.message.split_once(separator).unwrap_or((self.message.as_str(), ""))
    }
}

/// Returns the alerts: root causes first, and the others by severity.
pub(super) fn of(status: &Status, deployments: &[Deployment]) -> Vec<Alert> {
    let mut alerts: Vec<_> = status.health.iter().map(Alert::of_check).collect();
    alerts.extend(status.machines.troubles().into_iter().map(Alert::of_nodes));
    let failed = deployments.iter().filter(|found| found.phase() == Phase::Failed);
    let failed: Vec<_> = failed.map(|found| found.node.as_str()).collect();
    if !failed.is_empty() {
        let message = format!("OS deployment failed on {}", node_count(failed.len()));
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
    alerts.sort_by_key(|alert| (alert.cause.unwrap_or(usize::MAX), alert.tone));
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
    let cause = match problems().find(|alert| alert.cause.is_some()) {
        Some(alert) if matches!(alert.code.as_str(), "member-down" | "member-stopped") => offline_members(status),
        Some(alert) => vec![first_clause(alert)],
        // A member that is only suspect has no alert yet, but its loss already has effects.
        None if problems().any(Alert::is_effect) => offline_members(status),
        None => Vec::new(),
    };
    let effect = problems().find(|alert| alert.cause.is_none()).map(|alert| match alert.code.as_str() {
        "no-quorum" if status.partitioned_site().is_some() => "Only this site's nodes can be controlled.".to_owned(),
        "no-quorum" => "This member rejects writes and power control.".to_owned(),
        _ => first_clause(alert),
    });
    let is_calm = tone == Tone::Warning && problems().all(|alert| alert.code.is_empty());
    let title = match tone {
        _ if status.partitioned_site().is_some() => "Site partitioned",
        _ if !status.quorum.quorate => "No quorum",
        Tone::Critical => "Critical",
        _ if is_calm => "Operational",
        _ => "Degraded",
    };
    Headline { tone, title, summary: cause.into_iter().chain(effect).collect::<Vec<_>>().join(" "), is_calm }
}

fn first_clause(alert: &Alert) -> String {
    format!("{}.", alert.title_and_explanation().0)
}

/// Returns a sentence for each state in which members are offline.
fn offline_members(status: &Status) -> Vec<String> {
    let mut sentences = Vec::new();
    for (state, word) in [("down", "down"), ("suspect", "not responding"), ("left", "stopped")] {
        let members: Vec<_> = status.members.iter().filter(|it| it.state == state).map(|it| it.name.as_str()).collect();
        let names = text::names(members.iter().copied());
        match members.len() {
            0 => {}
            1 => sentences.push(format!("{names} is {word}.")),
            _ if names.len() <= NAMES_MAX => sentences.push(format!("{names} are {word}.")),
            many => sentences.push(format!("{many} members are {word}.")),
        }
    }
    sentences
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
            "Some nodes have no standby manager.".to_owned()
        }
        Some(Tolerance { servers: 0, .. }) => "There is no redundancy.".to_owned(),
        Some(Tolerance { servers, .. }) => format!("{} can fail without an outage.", count(*servers, "member")),
    };
    format!("{nodes} {tolerance}")
}

/// Lists the alerts, each with the next step.
pub(super) fn panel(alerts: &[Alert]) -> Markup {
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
                        @if has_effects && alert.cause.is_some() && alert.cause == alerts[0].cause { span .tag { "Root cause" } }
                        strong { (title) }
                        @for clause in explanation.split_terminator("; ") { p { (clause) } }
                        @for detail in &alert.details { p .detail title=(detail) { (detail) } }
                        @if !alert.hint.is_empty() { p .hint { (hint(&alert.hint)) } }
                    }
                }
            }
        }
        @if alerts.len() > ALERTS_MAX { p .note { (alerts.len() - ALERTS_MAX) " more alerts: " code { "collective status" } } }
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
