//! The dashboard's five tiles: quorum, members, managed nodes, power and health.

use collective_api::{STATE_UNKNOWN, Standing, Status};
use collective_types::count::count;
use maud::{Markup, html};

use super::text::{self, Tone, number};

/// One large figure with its context.
struct Tile {
    tone: Tone,
    value: String,
    /// What follows the value in smaller type.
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

pub(super) fn all(status: &Status, has_nodes: bool) -> Markup {
    let of_nodes = |tile: fn(&Status) -> Tile| match status.standing {
        Standing::Isolated => Tile::unknown("Unknown without quorum"),
        Standing::Rejoining => Tile::unknown("Unknown during the resync"),
        Standing::Seated if has_nodes => tile(status),
        Standing::Seated => Tile::unknown("Loading"),
    };
    let tiles = [
        ("Quorum", quorum(status)),
        ("Members", members(status)),
        ("Managed nodes", of_nodes(managed)),
        ("Power", of_nodes(power)),
        ("Health", of_nodes(health)),
    ];
    html! {
        @for (title, tile) in tiles {
            div .tile.(tile.tone.class()) {
                h2 { (title) (tile.tone.icon()) }
                p .value { (tile.value) " " small { (tile.unit) } }
                (text::bar(&tile.parts))
                p .detail { (tile.detail) }
            }
        }
    }
}

fn quorum(status: &Status) -> Tile {
    let votes = status.quorum;
    let (tone, detail) = match votes.failure_tolerance {
        _ if !votes.quorate => (Tone::Critical, format!("Quorum lost: {} votes needed", votes.needed)),
        0 if votes.expected > 1 => (Tone::Warning, format!("{} needed, none to spare", votes.needed)),
        spare => (Tone::Good, format!("{} needed, {spare} to spare", votes.needed)),
    };
    let parts = vec![("good", votes.votes), ("critical", votes.expected.saturating_sub(votes.votes))];
    Tile { tone, value: number(votes.votes), unit: format!("of {}", count(votes.expected, "vote")), detail, parts }
}

fn members(status: &Status) -> Tile {
    let all = status.members.len();
    let offline: Vec<_> = status.members.iter().filter(|it| it.state != "alive").map(|it| it.name.as_str()).collect();
    let online = all - offline.len();
    let (tone, detail) = if offline.is_empty() {
        (Tone::Good, if status.data.converged { "Data is in sync" } else { "Data is syncing" }.to_owned())
    } else {
        let tone = if status.quorum.quorate { Tone::Warning } else { Tone::Critical };
        (tone, format!("Offline: {}", text::names(offline)))
    };
    let parts = vec![("good", online), ("critical", all - online)];
    Tile { tone, value: number(online), unit: format!("of {all} online"), detail, parts }
}

fn managed(status: &Status) -> Tile {
    let causes = status.unmanaged;
    let waiting = causes.moving + causes.unassigned;
    let tone = match (causes.stranded, waiting) {
        (0, 0) => Tone::Good,
        (0, _) => Tone::Warning,
        _ => Tone::Critical,
    };
    let counts = [
        (causes.stranded, "without a manager"),
        (causes.moving, "failing over"),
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
            ("warning", waiting),
            ("critical", causes.stranded),
            ("off", causes.parked),
        ],
    }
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
    status.machines.states.iter().any(|found| found.monitor == monitor && found.state == STATE_UNKNOWN)
}

fn power(status: &Status) -> Tile {
    let ([on, off], unknown, unmonitored) = tally(status, "power", ["on", "off"]);
    let tone = match on + off {
        _ if on + off + unknown == 0 => return Tile::unknown("Monitoring is disabled"),
        _ if lacks_answers(status, "power") => Tone::Warning,
        0 => Tone::Unknown,
        _ => Tone::Good,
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
        (0, 0, _) => (Tone::Good, ok, "OK"),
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
