//! The dashboard's banner. It has one part for the collective and one for the nodes, so that a fault of a node never
//! looks like an outage of the collective.

use collective_api::{Check, Standing, Status, Tolerance};
use collective_types::count::count;
use maud::{Html, html};

use super::alerts::Alert;
use super::node_status::{NodeStatus, Tally};
use super::text::{self, Tone, node_count, number};

/// How many characters of member names fit into the headline. Beyond that, it shows their number.
const NAMES_MAX: usize = 40;

/// The state of the collective itself.
#[derive(Debug)]
pub(super) struct Headline {
    tone: Tone,
    pub(super) title: &'static str,
    summary: String,
}

/// Summarizes the alerts about the collective as the root cause and the worst other problem.
pub(super) fn of(status: &Status, alerts: &[Alert], has_nodes: bool) -> Headline {
    let problems: Vec<_> = alerts.iter().filter(|alert| alert.is_about_collective()).collect();
    let Some(tone) = problems.iter().map(|alert| alert.tone).min() else {
        let (tone, title, summary) = if status.standing != Standing::Seated {
            (Tone::Warning, "Resyncing", "This member is catching up with the others.".to_owned())
        } else if has_nodes {
            (Tone::Good, "Healthy", healthy(status))
        } else {
            (Tone::Unknown, "Loading", "The states of services are not known yet.".to_owned())
        };
        return Headline { tone, title, summary };
    };
    let root = problems.iter().find(|alert| alert.cause.is_some());
    let mut sentences = match root {
        Some(alert) if matches!(alert.check, Some(Check::MemberDown | Check::MemberStopped)) => offline_members(status),
        Some(alert) => vec![first_clause(alert)],
        // A member that is only suspect has no alert yet, but its loss already has effects.
        None if problems.iter().any(|alert| alert.is_effect()) => offline_members(status),
        None => Vec::new(),
    };
    let worst_other = problems.iter().find(|alert| alert.cause.is_none());
    let is_partition = root.is_some_and(|alert| alert.check.is_some_and(Check::is_partition));
    match worst_other {
        // Its message repeats which members are offline.
        Some(alert) if alert.check == Some(Check::QuorumAtRisk) && !sentences.is_empty() => {
            sentences.push("One more failure stops writes.".to_owned());
        }
        Some(alert) if alert.check == Some(Check::NoQuorum) => {
            sentences.push("This member rejects writes and power control.".to_owned());
        }
        Some(alert) => sentences.push(first_clause(alert)),
        None if status.partitioned_site().is_some() => {
            sentences.push("Only this site's nodes can be controlled.".to_owned());
        }
        None if is_partition => sentences.push("The rest of the collective has quorum.".to_owned()),
        None => {}
    }
    let title = match tone {
        _ if status.partitioned_site().is_some() => "Site partitioned",
        _ if status.out_of_service().is_some() => "Out of service",
        _ if !status.quorum.quorate => "No quorum",
        Tone::Critical => "Critical",
        _ if is_partition => "Site unreachable",
        _ => "Degraded",
    };
    Headline { tone, title, summary: sentences.join(" ") }
}

/// Draws the banner. Only a problem of the collective fills its part with colour.
pub(super) fn banner(headline: &Headline, nodes: Option<&Tally>) -> Html {
    let tone = nodes.map_or(Tone::Unknown, tone_of_nodes);
    html! {
        div .collective.(headline.tone.class()).calm[headline.tone == Tone::Good] {
            (headline.tone.icon())
            div { h2 { "Collective" } h1 { (headline.title) } p { (text::sentence(&headline.summary)) } }
        }
        div .fleet.calm.(tone.class()) {
            (tone.icon())
            div {
                h2 { "Nodes" }
                strong { (nodes.map_or_else(|| "Loading".to_owned(), title_of_nodes)) }
                p {
                    @for (status, nodes) in nodes.iter().flat_map(|tally| &tally.0) {
                        a .state.(status.class()) href={ "?status=" (status.class()) } {
                            (status.label()) " " b { (number(*nodes)) }
                        }
                    }
                }
            }
        }
    }
}

/// Draws the line that the view of the nodes has in place of the banner; nothing while the collective is healthy.
pub(super) fn notice(headline: &Headline) -> Html {
    html! {
        @if matches!(headline.tone, Tone::Critical | Tone::Warning) {
            a .notice.(headline.tone.class()) href="./" {
                (headline.tone.icon()) span { strong { (headline.title) } " " (text::sentence(&headline.summary)) }
            }
        }
    }
}

fn tone_of_nodes(tally: &Tally) -> Tone {
    match tally.overall() {
        NodeStatus::Critical | NodeStatus::Unmanaged | NodeStatus::DeploymentFailed => Tone::Critical,
        NodeStatus::Warning => Tone::Warning,
        NodeStatus::Unknown | NodeStatus::Unmonitored => Tone::Unknown,
        NodeStatus::Deploying | NodeStatus::AwaitingBoot | NodeStatus::Off | NodeStatus::Ok => Tone::Good,
    }
}

fn title_of_nodes(tally: &Tally) -> String {
    let all = tally.total();
    let faulty: usize = tally.0.iter().filter(|(status, _)| status.needs_attention()).map(|(_, nodes)| nodes).sum();
    match (faulty, tally.count(NodeStatus::Unknown)) {
        _ if all == 0 => "None defined".to_owned(),
        (0, 0) if tally.overall() == NodeStatus::Unmonitored => "Not monitored".to_owned(),
        (0, 0) => "No known faults".to_owned(),
        (0, unknown) => format!("{} of {} unknown", number(unknown), number(all)),
        (1, _) => format!("1 of {} needs attention", number(all)),
        _ => format!("{} of {} need attention", number(faulty), number(all)),
    }
}

fn first_clause(alert: &Alert) -> String {
    format!("{}.", alert.title_and_explanation().0)
}

/// Returns a sentence for each state in which members are offline.
fn offline_members(status: &Status) -> Vec<String> {
    let mut sentences = Vec::new();
    let down = if status.quorum.quorate { "down" } else { "unreachable from this member" };
    for (state, word) in [("down", down), ("suspect", "not responding"), ("left", "stopped")] {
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
            format!("{} of {} are managed.", number(status.managed), node_count(nodes))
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
