//! The dashboard's tiles: quorum, members, managed nodes, power, health and OS deployments.

use collective_api::{Phase, STATE_UNKNOWN, SiteStatus, Standing, Status};
use collective_types::count::count;
use maud::{Html, html};

use super::deployments::{self, Group};
use super::text::{self, Tone, number};
use super::{Nodes, alerts, sites};

/// A longer figure is set in smaller type, so that its unit stays on the same line.
const FIGURE_CHARS_MAX: usize = 3;

/// One large figure with its context.
struct Tile {
    tone: Tone,
    value: String,
    /// The text that follows the value in smaller type.
    unit: String,
    detail: String,
    /// The parts of the bar, with their CSS classes.
    parts: Vec<(&'static str, usize)>,
}

impl Tile {
    fn unknown(detail: &str) -> Self {
        Self {
            tone: Tone::Unknown,
            value: "–".to_owned(),
            unit: String::new(),
            detail: detail.to_owned(),
            parts: Vec::new(),
        }
    }
}

pub(super) fn all(status: &Status, nodes: Option<&Nodes>) -> Html {
    let of_nodes = |tile: fn(&Status) -> Tile| match status.standing {
        // A partitioned site still knows its own nodes.
        Standing::Isolated if status.partitioned_site().is_none() => Tile::unknown("Unknown without quorum"),
        Standing::Rejoining => Tile::unknown("Unknown during the resync"),
        _ if nodes.is_some() => tile(status),
        _ => Tile::unknown("Loading"),
    };
    let mut tiles = vec![
        ("Quorum", quorum(status)),
        ("Members", members(status)),
        ("Managed nodes", of_nodes(managed)),
        ("Power", of_nodes(power)),
        ("Health", of_nodes(health)),
    ];
    if let Some(nodes) = nodes
        && !nodes.deployments.is_empty()
    {
        tiles.push(("Deployments", deployments(&nodes.deployments)));
    }
    html! {
        @for (title, tile) in tiles {
            div .tile.(tile.tone.class()) {
                h2 { (title) (tile.tone.icon()) }
                p .value.long[tile.value.len() > FIGURE_CHARS_MAX] { (tile.value) " " small { (tile.unit) } }
                (text::bar(&tile.parts))
                p .detail {
                    @for part in tile.detail.split_inclusive(" · ") {
                        span .whole { (text::sentence(part.trim_end())) } " "
                    }
                }
            }
        }
    }
}

fn quorum(status: &Status) -> Tile {
    let votes = status.quorum;
    let (tone, detail) = match votes.failure_tolerance {
        _ if status.partitioned_site().is_some() => (Tone::Warning, "The site has its own quorum".to_owned()),
        _ if !votes.quorate => (Tone::Critical, format!("Quorum lost: {} votes needed", votes.needed)),
        0 if votes.expected > 1 => (Tone::Warning, format!("{} needed, none to spare", votes.needed)),
        spare => (Tone::Good, format!("{} needed, {spare} to spare", votes.needed)),
    };
    let missing = if status.partitioned_site().is_some() { "unknown" } else { "critical" };
    let parts = vec![("good", votes.votes), (missing, votes.expected.saturating_sub(votes.votes))];
    Tile { tone, value: number(votes.votes), unit: format!("of {}", count(votes.expected, "vote")), detail, parts }
}

fn members(status: &Status) -> Tile {
    let all = status.members.len();
    let offline: Vec<_> = status.members.iter().filter(|it| !it.is_alive()).map(|it| it.name.as_str()).collect();
    let online = all - offline.len();
    let unreachable = status.members.iter().filter(|member| sites::is_behind_partition(status, member)).count();
    let (tone, detail) = if offline.is_empty() && !status.quorum.quorate {
        (Tone::Unknown, "Data may be out of date".to_owned())
    } else if offline.is_empty() {
        (Tone::Good, if status.data.converged { "Data is in sync" } else { "Data is syncing" }.to_owned())
    } else {
        let has_quorum = status.quorum.quorate || status.partitioned_site().is_some();
        let word = if unreachable > 0 || !has_quorum { "Unreachable" } else { "Offline" };
        (if has_quorum { Tone::Warning } else { Tone::Critical }, format!("{word}: {}", text::names(offline)))
    };
    let parts = vec![("good", online), ("unknown", unreachable), ("critical", all - online - unreachable)];
    Tile { tone, value: number(online), unit: format!("of {all} online"), detail, parts }
}

fn managed(status: &Status) -> Tile {
    if let Some(site) = status.partitioned_site() {
        return managed_at_site(status, site);
    }
    let causes = status.unmanaged;
    // A drain or a move is planned, so its nodes are no reason for alarm.
    let (handed_over, failing_over) =
        if alerts::is_handing_over(status) { (causes.moving, 0) } else { (0, causes.moving) };
    let waiting = failing_over + causes.unassigned;
    let tone = match (causes.stranded, waiting) {
        (0, 0) if status.unknown_managers == 0 => Tone::Good,
        (0, _) => Tone::Warning,
        _ => Tone::Critical,
    };
    let counts = [
        (causes.stranded, "without a manager"),
        (status.unknown_managers, "at an unreachable site"),
        (failing_over, "failing over"),
        (handed_over, "being handed over"),
        (causes.unassigned, "unassigned"),
        (causes.parked, "parked"),
    ];
    Tile {
        tone,
        value: number(status.managed),
        unit: format!("of {}", number(status.data.nodes)),
        detail: listed(&counts, "No failover in progress"),
        parts: vec![
            ("good", status.managed),
            ("busy", handed_over),
            ("warning", waiting),
            ("critical", causes.stranded),
            ("unknown", status.unknown_managers),
            ("off", causes.parked),
        ],
    }
}

fn managed_at_site(status: &Status, site: &SiteStatus) -> Tile {
    let own = status.members.iter().filter(|member| site.members.contains(&member.name));
    let managed = own.map(|member| member.manages).sum::<usize>().min(site.defined);
    let unmanaged = site.defined - managed;
    let elsewhere = status.data.nodes.saturating_sub(site.defined);
    Tile {
        tone: if unmanaged == 0 { Tone::Good } else { Tone::Warning },
        value: number(managed),
        unit: format!("of {} here", number(site.defined)),
        detail: listed(
            &[(unmanaged, "without a manager"), (elsewhere, "unknown elsewhere")],
            "No failover in progress",
        ),
        parts: vec![("good", managed), ("warning", unmanaged), ("unknown", elsewhere)],
    }
}

fn deployments(groups: &[Group]) -> Tile {
    let count = |phases: &[Phase]| -> usize {
        groups.iter().filter(|group| !group.is_stale && phases.contains(&group.phase)).map(|group| group.nodes).sum()
    };
    let stale = groups.iter().filter(|group| group.is_stale).map(|group| group.nodes).sum();
    // The first one that has nodes becomes the figure of the tile.
    let mut figures = vec![
        (Tone::Critical, count(&[Phase::Failed]), "failed"),
        (Tone::Warning, count(&[Phase::Unconfirmed]), "unconfirmed"),
        (Tone::Info, count(&[Phase::Installing, Phase::Booting]), "in progress"),
        (Tone::Info, count(&[Phase::Waiting]), "waiting"),
        (Tone::Unknown, stale, "unknown"),
        (Tone::Good, count(&[Phase::Running, Phase::Done, Phase::Started]), "done"),
        (Tone::Info, count(&[Phase::Cancelled]), "cancelled"),
    ];
    let first = figures.iter().position(|(_, nodes, _)| *nodes > 0).unwrap_or_default();
    let (tone, value, unit) = figures.remove(first);
    let others: Vec<_> = figures.into_iter().map(|(_, nodes, label)| (nodes, label)).collect();
    let detail = listed(&others, "No other deployments");
    Tile { tone, value: number(value), unit: unit.to_owned(), detail, parts: deployments::parts(groups) }
}

/// Counts the nodes in each of the states, those whose state is unknown, and those that the monitor does not poll.
fn tally<const N: usize>(status: &Status, monitor: &str, states: [&str; N]) -> ([usize; N], usize, usize) {
    let all = || status.machines.states.iter().filter(|found| found.monitor == monitor);
    let counts =
        states.map(|state| all().filter(|it| it.watched && it.state == state).map(|it| it.nodes).sum::<usize>());
    let monitored: usize = all().map(|found| found.nodes).sum();
    (counts, monitored - counts.iter().sum::<usize>(), status.data.nodes.saturating_sub(monitored))
}

/// Returns whether a monitor has polled a node without getting an answer.
fn lacks_answers(status: &Status, monitor: &str) -> bool {
    status.machines.states.iter().any(|found| found.monitor == monitor && found.watched && found.state == STATE_UNKNOWN)
}

/// Returns the tone if no known node has a fault. Nodes behind a partition may have any.
const fn tone_without_faults(status: &Status) -> Tone {
    if status.unknown_managers == 0 { Tone::Good } else { Tone::Unknown }
}

fn power(status: &Status) -> Tile {
    let ([on, off], unknown, unmonitored) = tally(status, "power", ["on", "off"]);
    let tone = match on + off {
        _ if on + off + unknown == 0 => return Tile::unknown("Monitoring is disabled"),
        _ if lacks_answers(status, "power") => Tone::Warning,
        0 => Tone::Unknown,
        _ => tone_without_faults(status),
    };
    Tile {
        tone,
        value: number(on),
        unit: "on".to_owned(),
        detail: listed(&[(off, "off"), (unknown, "unknown"), (unmonitored, "not monitored")], "All nodes are on"),
        parts: vec![("good", on), ("off", off), ("unknown", unknown), ("unmonitored", unmonitored)],
    }
}

fn health(status: &Status) -> Tile {
    let ([ok, warning, critical], unknown, unmonitored) = tally(status, "health", ["ok", "warning", "critical"]);
    let (tone, value, unit) = match (critical, warning, ok) {
        (0, 0, 0) if unknown == 0 => return Tile::unknown("Monitoring is disabled"),
        (0, 0, _) if lacks_answers(status, "health") => (Tone::Warning, unknown, "unknown"),
        (0, 0, 0) => (Tone::Unknown, ok, "OK"),
        (0, 0, _) => (tone_without_faults(status), ok, "OK"),
        (0, ..) => (Tone::Warning, warning, "with warnings"),
        _ => (Tone::Critical, critical, "critical"),
    };
    let mut counts = vec![(warning, "with warnings"), (ok, "OK"), (unknown, "unknown"), (unmonitored, "not monitored")];
    counts.retain(|(_, label)| *label != unit);
    let parts = vec![
        ("good", ok),
        ("warning", warning),
        ("critical", critical),
        ("unknown", unknown),
        ("unmonitored", unmonitored),
    ];
    Tile { tone, value: number(value), unit: unit.to_owned(), detail: listed(&counts, "No hardware faults"), parts }
}

/// Lists the counts that are not zero.
fn listed(counts: &[(usize, &str)], if_none: &str) -> String {
    let counts = counts.iter().filter(|(count, _)| *count > 0);
    let texts: Vec<_> = counts.map(|(count, label)| format!("{} {label}", number(*count))).collect();
    if texts.is_empty() { if_none.to_owned() } else { texts.join(" · ") }
}
