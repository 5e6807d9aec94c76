//! Renders the dashboard as HTML. `html!` escapes all text from users and other members.

use std::collections::BTreeMap;

use collective_api::{EventKind, LoggedEvent, MemberStatus, Status, View};
use collective_nodes::noderange;
use collective_types::count::count;
use maud::{DOCTYPE, Markup, html};

use super::search::{Found, FoundNode};
use super::{Content, MOVES, node_states, problems};

/// How many lines of events are shown.
const EVENTS_SHOWN: usize = 10;
/// How many characters of the nodes of one manager are shown. Names without order do not fold.
const RANGE_CHARS_MAX: usize = 600;

/// Returns the whole page.
pub(super) fn page(content: &Content) -> String {
    let status = &content.status;
    let (tone, sentence) = problems::headline(status);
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
                    (problems::list(status))
                    (search(content))
                    (node_states::all(content))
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

fn search(content: &Content) -> Markup {
    let found = content.search.as_ref();
    let text = found.map_or("", |found| &found.text);
    html! {
        h2 #find { label for="node" { "Find a node" } }
        form method="get" action="./#find" {
            input #node name="node" type="search" value=(text) placeholder="name, address, MAC, serial"
                autocapitalize="none" autocomplete="off" spellcheck="false";
            button { "Find" }
        }
        @if let Some(found) = found {
            @match (&found.failure, &found.nodes[..]) {
                (Some(failure), _) => p .warning { "The search did not come to an end: " (failure) },
                (None, []) => p {
                    "There is no node with " strong { (found.text) }
                    " as its name, group, rack, address, MAC address or serial number."
                },
                (None, [node]) => {
                    @if !found.by.is_empty() { p .soft { "Found by " (found.by) "." } }
                    (story(node, content))
                }
                (None, _) => (several(found, content)),
            }
            @if content.managers.stale { p .warning { "Without quorum, this is what this server last knew." } }
        }
    }
}

/// Lists the nodes that a search has found.
fn several(found: &Found, content: &Content) -> Markup {
    let range = noderange::fold(found.names.iter().map(|node| node.as_str()));
    html! {
        p {
            (count(found.names.len(), "node")) @if !found.by.is_empty() { ", found by " (found.by) } ": "
            (shortened(&range, "collective node list"))
        }
        table .stacks {
            tr { th { "node" } th { "state" } th { "place and note" } th { "manager" } }
            @for FoundNode { status, place, note, machine } in &found.nodes {
                tr {
                    td { a href={ "?node=" (status.node) "#find" } { (status.node) } }
                    td { (node_states::briefly(machine.as_ref())) }
                    td .long { (place) @if let Some(note) = note { span .detail { (note) } } }
                    td .word data-label="manager" {
                        @match &status.manager {
                            Some(manager) => (manager),
                            None if content.managers.stale => "not known",
                            None => span .critical { "none" },
                        }
                    }
                }
            }
        }
        @if found.nodes.len() < found.names.len() { p .soft { "These are the first " (found.nodes.len()) "." } }
    }
}

/// Tells about one node where it stands, how it is, and who manages it.
fn story(found: &FoundNode, content: &Content) -> Markup {
    let node = &found.status;
    let own: Vec<_> = content.events.iter().filter(|event| event.node.as_ref() == Some(&node.node)).cloned().collect();
    html! {
        p {
            strong { (node.node) }
            @match &node.manager {
                Some(manager) => { " is managed by " strong { (manager) } "." },
                None if content.managers.stale => { ": its manager is not known." },
                None => { " has " strong .critical { "no manager" } ": " (node.reason) "." },
            }
        }
        ul {
            li { @if found.place.is_empty() { span .soft { "its rack is not set" } } @else { (found.place) } }
            @if let Some(note) = &found.note { li { "note: " strong { (note) } } }
            (node_states::one(found.machine.as_ref(), &node.node))
            @if !content.managers.stale {
                @for out in &node.ruled_out { li { (out.member) " cannot manage it: " (out.reason) } }
            }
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
                let text = for_people(event);
                let is_same = |line: &&mut Line| line.text == text && time.get(..16) == line.time.get(..16);
                match lines.iter_mut().find(is_same) {
                    Some(line) if line.member.split(", ").any(|known| known == member) => {}
                    Some(line) => line.member = format!("{member}, {}", line.member),
                    None => lines.push(Line { time, member, text }),
                }
            }
        }
    }
    for ((.., ceased), (line, nodes)) in moved {
        // Not all of more nodes than that were asked for.
        let least = if nodes.len() >= MOVES { "at least " } else { "" };
        let what = if ceased { "no longer manages" } else { "manages" };
        let names = noderange::fold(nodes.iter().copied());
        let names = if names.len() > 60 { String::new() } else { format!(": {names}") };
        lines[line].text = format!("{what} {least}{}{names}", count(nodes.len(), "node"));
    }
    for line in &mut lines {
        line.member = noderange::fold(line.member.split(", ")).replace(':', "-");
    }
    lines
}

/// Returns an event without what only explains the protocol. Members of all releases send their own words.
fn for_people(event: &LoggedEvent) -> String {
    match (event.kind, &event.member, event.message.split_once(" is in force: ")) {
        (EventKind::MemberAlive, Some(member), _) => format!("{member} answers"),
        (EventKind::MemberDown, Some(member), _) => format!("lost contact with {member}"),
        (EventKind::QuorumLost, ..) => event.message.split("; ").next().unwrap_or_default().to_owned(),
        (EventKind::MemberDeleted, Some(member), _) => format!("{member} is no member any more"),
        (EventKind::EpochDecided, _, Some((_, sizes))) => {
            format!("the collective has {}", sizes.replace("member", "server").replace("voter", "vote"))
        }
        _ => event.message.clone(),
    }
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
                            br; span .warning { "does not answer at " (at.address) }
                        }
                    }
                    td { @if member.learner { "soon" } @else { (member.vote()) } }
                    // Without quorum, a server that does not answer may manage any number of them.
                    td .number {
                        @if status.quorum.quorate || matches!(&*member.state, "alive" | "left") { (member.manages) }
                        @else { "not known" }
                    }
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
        "alive" => ("good", "running"),
        "left" => ("warning", "stopped"),
        "suspect" => ("warning", "may be down"),
        other => ("critical", other),
    };
    html! { span class=(tone) { (word) } @if member.draining { ", draining" } }
}

/// Returns the members that do not see one which others see.
fn unseen_by<'a>(view: &'a View, member: &MemberStatus) -> Vec<&'a str> {
    if member.state != "alive" {
        return Vec::new();
    }
    let is_blind = |seen: &&collective_api::Sees| seen.member == member.name && seen.state != "alive";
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
            table .stacks {
                tr { th { "manager" } th { "nodes" } th { "which" } }
                @for (manager, nodes) in by_manager {
                    tr {
                        td .word { @match manager { Some(name) => (name), None => span .critical { (nobody) } } }
                        td .number data-label="nodes" { (nodes.len()) }
                        td .long { (shortened(&noderange::fold(nodes), "collective managers")) }
                    }
                }
            }
        }
    }
}

/// Ends a noderange that is too long after a name, with the command that shows all of it.
pub(super) fn shortened(range: &str, command: &str) -> Markup {
    let Some((end, _)) = range.char_indices().nth(RANGE_CHARS_MAX) else { return html! { (range) } };
    let end = range[..end].rfind(',').unwrap_or(end);
    html! { (range[..end]) ", … (all: " code { (command) } ")" }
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
    use collective_api::{Health, ManagerStatus, Managers};
    use collective_types::name::{MemberName, NodeName};

    use super::*;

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
        let search = Some(Found { text: "\"><img src=x>".to_owned(), ..Found::default() });
        let content =
            Content { status: Status { health: vec![finding], ..Status::default() }, search, ..Content::default() };
        let page = page(&content);
        assert!(!page.contains("<script>a") && !page.contains("<img") && !page.contains("<b>"), "{page}");
        assert!(page.contains("<h1 class=\"critical\">&lt;script&gt;alert(1)&lt;/script&gt;.</h1>"), "{page}");
        assert!(page.contains("Then: <code>collective attrib"), "{page}");
    }

    #[test]
    fn events_are_told_without_the_protocol() {
        let member = MemberName::new("mgt5").ok();
        let alive = LoggedEvent { kind: EventKind::MemberAlive, member, ..moved(1, "", "mgt5 answers: it was heard") };
        let epoch = moved(0, "", "roster 0.12 is in force: 5 members, 1 voter");
        let told = lines(&[alive, LoggedEvent { kind: EventKind::EpochDecided, ..epoch }]);
        assert_eq!([&*told[0].text, &*told[1].text], ["mgt5 answers", "the collective has 5 servers, 1 vote"]);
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
        assert_eq!(told, ["04 manages 2 nodes: n[1,3]", "04 no longer manages 1 node: n2", "03 manages 1 node: n2"]);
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
        assert!(page.len() < 100_000 && page.contains(">2000</td>"), "{}", page.len());
    }
}
