//! The page as HTML. Whatever users or other members wrote is text, never markup: `html!` escapes it.

use std::collections::BTreeMap;

use maud::{DOCTYPE, Markup, html};

use super::{Content, MOVES, machines};
use crate::nodes::count::count;
use crate::nodes::noderange;
use crate::proto::request::{EventKind, Health, LoggedEvent, ManagerStatus, MemberStatus, Status, View};

/// How many lines of events are shown.
const EVENTS_SHOWN: usize = 10;
/// How many characters of the nodes of one manager are shown. Names without order do not fold.
const RANGE_CHARS_MAX: usize = 600;

/// Returns the whole page.
pub(super) fn page(content: &Content) -> String {
    let status = &content.status;
    let (tone, sentence) = headline(status);
    let me = status.me.as_ref().map_or("a member that was removed", |me| me.as_str());
    let page = html! {
        (DOCTYPE)
        html lang="en" {
            head {
                meta charset="utf-8";
                meta name="viewport" content="width=device-width, initial-scale=1";
                title { (sentence) " – Collective" }
                link rel="stylesheet" href="page.css";
                noscript { meta http-equiv="refresh" content="10"; }
                script src="page.js" defer {}
            }
            body {
                p #silent .critical hidden { "This server does not answer any more. What follows is old." }
                main {
                    header { "Collective as seen by " (me) ", " (clock(&status.time)) " UTC" }
                    h1 class=(tone) { (sentence) }
                    (findings(&status.health))
                    (search(content))
                    (machines::all(&status.machines))
                    (content.log)
                    (latest(&content.events))
                    (members(status, &content.view))
                    (nodes(content))
                }
                footer { p { "This page only reads. The same in a terminal: " code { "collective status" } } }
            }
        }
    };
    page.into_string()
}

/// Returns the one sentence that answers whether anything is wrong, and its tone.
fn headline(status: &Status) -> (&'static str, String) {
    let urgent = status.health.iter().filter(|finding| finding.severity != "info").count();
    if urgent > 0 {
        let is_critical = status.health.iter().any(|finding| finding.severity == "critical");
        let verb = if urgent == 1 { "needs" } else { "need" };
        return (if is_critical { "critical" } else { "warning" }, format!("{} {verb} you", count(urgent, "thing")));
    }
    let nodes = match status.data.nodes {
        0 => "No nodes are defined yet".to_owned(),
        1 => "The only node has a manager".to_owned(),
        _ if status.managed < status.data.nodes => {
            format!("{} of {} have a manager", status.managed, count(status.data.nodes, "node"))
        }
        nodes => format!("All {} have a manager", count(nodes, "node")),
    };
    let may_fail = match status.quorum.failure_tolerance {
        0 => "No server may fail".to_owned(),
        1 => "One more server may fail".to_owned(),
        more => format!("{more} more servers may fail"),
    };
    match machines::trouble(&status.machines) {
        Some((tone, trouble)) => (tone, format!("The {trouble}. {nodes}.")),
        None => ("good", format!("{nodes}. {may_fail}.")),
    }
}

fn findings(health: &[Health]) -> Markup {
    html! {
        @if !health.is_empty() {
            ul .findings {
                @for finding in health {
                    li class=(finding.severity) {
                        strong { (finding.severity) ": " }
                        span { (finding.message) }
                        @if !finding.hint.is_empty() { span .hint { (hint(&finding.hint)) } }
                    }
                }
            }
        }
    }
}

/// Shows the command in a hint as something to copy.
fn hint(text: &str) -> Markup {
    match text.find("collective ") {
        Some(at) => html! { (text[..at]) code { (text[at..]) } },
        None => html! { (text) },
    }
}

fn search(content: &Content) -> Markup {
    let found = content.search.as_ref();
    let text = found.map_or("", |found| &found.text);
    html! {
        h2 { label for="node" { "Find a node" } }
        form method="get" action="./" {
            input #node name="node" type="search" value=(text) autocapitalize="none" autocomplete="off" spellcheck="false";
            button { "Find" }
        }
        @if let Some(found) = found {
            @match &found.node {
                Some(node) => (story(node, content)),
                None => p { "There is no node " strong { (found.text) } "." },
            }
        }
    }
}

/// Tells about one node what a search is made for: who manages it, and why.
fn story(node: &ManagerStatus, content: &Content) -> Markup {
    let own: Vec<_> = content.events.iter().filter(|event| event.node.as_ref() == Some(&node.node)).cloned().collect();
    html! {
        p {
            strong { (node.node) }
            @match &node.manager {
                Some(manager) => { " is managed by " strong { (manager) } },
                None if content.managers.stale => { " may have a manager" },
                None => { " has " strong .critical { "no manager" } },
            }
            ": " (node.reason) "."
        }
        @if let Some(machine) = &content.machine { (machines::one(machine)) }
        @if !node.ruled_out.is_empty() {
            ul { @for out in &node.ruled_out { li { "not " (out.member) ": " (out.reason) } } }
        }
        ul .events { @for line in lines(&own) { li { time { (line.time) } " " (line.member) ": " (line.text) } } }
        p { "What was done to it: " code { "collective log " (node.node) } }
    }
}

fn latest(events: &[LoggedEvent]) -> Markup {
    html! {
        h2 { "What changed last" }
        @if events.is_empty() {
            p { "Nothing since the servers started." }
        } @else {
            ul .events {
                @for line in lines(events).into_iter().take(EVENTS_SHOWN) {
                    li { time { (line.time) } " " (line.member) ": " (line.text) }
                }
            }
        }
    }
}

/// One thing that happened, on one member.
#[derive(Debug, PartialEq, Eq)]
struct Line {
    time: String,
    member: String,
    text: String,
}

/// Returns what happened, the latest first. What several members saw within a minute, and nodes that moved within one
/// second, share a line.
fn lines(events: &[LoggedEvent]) -> Vec<Line> {
    let mut lines: Vec<Line> = Vec::new();
    let mut moved: BTreeMap<(String, String, bool), (usize, Vec<&str>)> = BTreeMap::new();
    for event in events {
        let member = event.seen_by.as_ref().map(ToString::to_string).unwrap_or_default();
        let time = clock(&event.time);
        match &event.node {
            Some(node) if event.kind == EventKind::ManagerChanged => {
                let ceased = event.message.starts_with("ceased");
                let (_, nodes) = moved.entry((time.clone(), member.clone(), ceased)).or_insert_with(|| {
                    lines.push(Line { time, member, text: String::new() });
                    (lines.len() - 1, Vec::new())
                });
                nodes.push(node.as_str());
            }
            _ => {
                // Most is seen by all members within moments.
                let is_same = |line: &&mut Line| line.text == event.message && time.get(..16) == line.time.get(..16);
                match lines.iter_mut().find(is_same) {
                    Some(line) => line.member = format!("{member}, {}", line.member),
                    None => lines.push(Line { time, member, text: event.message.clone() }),
                }
            }
        }
    }
    for ((.., ceased), (line, nodes)) in moved {
        // Not all of more nodes than that were asked for.
        let least = if nodes.len() >= MOVES { "at least " } else { "" };
        let what = if ceased { "ceased to manage" } else { "manages" };
        let names = noderange::fold(nodes.iter().copied());
        let names = if names.len() > 60 { String::new() } else { format!(": {names}") };
        lines[line].text = format!("{what} {least}{}{names}", count(nodes.len(), "node"));
    }
    lines
}

fn members(status: &Status, view: &View) -> Markup {
    html! {
        h2 { "Servers" }
        table {
            tr { th { "server" } th { "state" } th { "vote" } th { "nodes" } }
            @for member in troubled_first(&status.members) {
                tr {
                    td { (member.name) }
                    td {
                        (state(member))
                        @for blind in unseen_by(view, member) { br; "not seen by " (blind) }
                        @for at in member.addresses.iter().filter(|at| at.down) {
                            br; span .warning { "not heard at " (at.address) }
                        }
                    }
                    td { (member.vote()) }
                    td .number { (member.manages) }
                }
            }
        }
    }
}

fn troubled_first(members: &[MemberStatus]) -> Vec<&MemberStatus> {
    let mut members: Vec<_> = members.iter().collect();
    members.sort_by_key(|member| member.state == "alive");
    members
}

fn state(member: &MemberStatus) -> Markup {
    let (tone, word) = match &*member.state {
        "alive" => ("good", "alive"),
        "left" => ("warning", "stopped"),
        "suspect" => ("warning", "suspect"),
        other => ("critical", other),
    };
    html! { span class=(tone) { (word) } @if member.draining { ", draining" } }
}

/// Returns the members that do not see one which others see.
fn unseen_by<'a>(view: &'a View, member: &MemberStatus) -> Vec<&'a str> {
    if member.state != "alive" {
        return Vec::new();
    }
    let is_blind = |seen: &&crate::proto::request::Sees| seen.member == member.name && seen.state != "alive";
    view.rows.iter().filter(|row| row.sees.iter().any(|seen| is_blind(&seen))).map(|row| row.member.as_str()).collect()
}

/// Shows the nodes of each manager as ranges, those without one first.
fn nodes(content: &Content) -> Markup {
    let mut by_manager: BTreeMap<Option<&str>, Vec<&str>> = BTreeMap::new();
    for node in &content.managers.nodes {
        by_manager.entry(node.manager.as_ref().map(|name| name.as_str())).or_default().push(node.node.as_str());
    }
    let nobody = if content.managers.stale { "not known without quorum" } else { "no manager" };
    html! {
        @if !by_manager.is_empty() {
            h2 { "Nodes by manager" }
            table {
                tr { th { "manager" } th { "nodes" } th { "which" } }
                @for (manager, nodes) in by_manager {
                    tr {
                        td { @match manager { Some(name) => (name), None => span .critical { (nobody) } } }
                        td .number { (nodes.len()) }
                        td { (shortened(&noderange::fold(nodes), "collective managers")) }
                    }
                }
            }
        }
    }
}

/// Ends a noderange that is too long after a name, with the command that shows all of it.
pub(super) fn shortened(range: &str, command: &str) -> String {
    let Some((end, _)) = range.char_indices().nth(RANGE_CHARS_MAX) else { return range.to_owned() };
    let end = range[..end].rfind(',').unwrap_or(end);
    format!("{}, … (all: {command})", &range[..end])
}

/// Returns date and time of day.
pub(super) fn clock(time: &str) -> String {
    match (time.get(..10), time.get(11..19)) {
        (Some(day), Some(second)) => format!("{day} {second}"),
        _ => time.to_owned(),
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::admin::page::Found;
    use crate::nodes::name::{MemberName, NodeName};
    use crate::proto::request::{DataSummary, Managers, Votes};

    fn moved(second: u8, node: &str, message: &str) -> LoggedEvent {
        LoggedEvent {
            change: None,
            schema: Default::default(),
            seq: 1,
            seen_by: MemberName::new("mgt1").ok(),
            time: format!("2026-12-22T02:14:0{second}.5Z"),
            kind: EventKind::ManagerChanged,
            member: None,
            node: NodeName::new(node).ok(),
            token: None,
            message: message.to_owned(),
        }
    }

    #[test]
    fn what_others_wrote_is_text() {
        let finding = Health {
            code: "x".to_owned(),
            severity: "critical".to_owned(),
            message: "<script>alert(1)</script>".to_owned(),
            hint: "Then: collective attrib '<b>'".to_owned(),
        };
        let search = Some(Found { text: "\"><img src=x>".to_owned(), node: None });
        let content =
            Content { status: Status { health: vec![finding], ..Status::default() }, search, ..Content::default() };
        let page = page(&content);
        assert!(!page.contains("<script>a") && !page.contains("<img") && !page.contains("<b>"), "{page}");
        assert!(page.contains("<h1 class=\"critical\">1 thing needs you</h1>"), "{page}");
        assert!(page.contains("Then: <code>collective attrib"), "{page}");
    }

    #[test]
    fn one_sentence_says_that_all_is_well() {
        let data = DataSummary { nodes: 4_012, ..DataSummary::default() };
        let quorum = Votes { quorate: true, failure_tolerance: 1, ..Votes::default() };
        let status = Status { data, quorum, managed: 4_012, ..Status::default() };
        assert_eq!(headline(&status), ("good", "All 4012 nodes have a manager. One more server may fail.".to_owned()));
    }

    #[test]
    fn nodes_that_moved_together_share_a_line() {
        let events = [
            moved(4, "n3", "mgt1 manages n3"),
            moved(4, "n1", "mgt1 manages n1"),
            moved(4, "n2", "ceased to manage n2"),
            moved(3, "n2", "mgt1 manages n2"),
        ];
        let told: Vec<_> =
            lines(&events).into_iter().map(|line| format!("{} {}", &line.time[17..], line.text)).collect();
        assert_eq!(told, ["04 manages 2 nodes: n[1,3]", "04 ceased to manage 1 node: n2", "03 manages 1 node: n2"]);
    }

    #[test]
    fn ten_thousand_nodes_without_order_fit_into_a_page() {
        let node = |number: u32| ManagerStatus {
            node: NodeName::new(&format!("r{}-{}", number.wrapping_mul(2_654_435_761) % 9_973, number))
                .expect("a name"),
            manager: MemberName::new(&format!("mgt{}", number % 5)).ok(),
            desired: None,
            preferred: None,
            candidates: Vec::new(),
            token: None,
            reason: String::new(),
            ruled_out: Vec::new(),
            unknown: Vec::new(),
        };
        let managers = Managers { nodes: (0..10_000).map(node).collect(), ..Managers::default() };
        let page = page(&Content { managers, ..Content::default() });
        assert!(page.len() < 100_000 && page.contains("<td class=\"number\">2000</td>"), "{}", page.len());
    }
}
