//! The dashboard's diagram of the members and their links, and the table of members.

use std::f64::consts::{PI, TAU};

use collective_api::{Check, MemberStatus, Status, View};
use maud::{Html, html};

use super::text::{self, Tone, number};
use super::{controls, sites};

/// Up to this many members are drawn with their links. More are drawn as a grid.
const DIAGRAM_MAX: usize = 9;
/// How many members the table lists. Those with a problem come first. A viewer who may drain them gets all.
const TABLE_MAX: usize = 12;
const LEADER_EXPLAINED: &str = "The leader coordinates background work. If it fails, another voter takes over.";
/// The centre and the radii of the ellipse on which the members are placed.
const CENTRE: (f64, f64) = (160.0, 112.0);
const RADII: (f64, f64) = (112.0, 72.0);

pub(super) fn panel(status: &Status, view: &View, may_drain: bool) -> Html {
    let listed = if may_drain { status.members.len() } else { TABLE_MAX };
    let mut members: Vec<_> = status.members.iter().map(|member| (member, problems(member, status, view))).collect();
    members.sort_by_key(|(member, problems)| (state(member, status).0, problems.is_empty()));
    html! {
        h2 {
            "Members"
            @if let Some(leader) = &status.leader { small title=(LEADER_EXPLAINED) { "Leader: " (leader) } }
        }
        @if status.members.len() <= DIAGRAM_MAX { (diagram(status, view)) } @else { (grid(status)) }
        table {
            tr { th { "Member" } th { "State" } th { "Vote" } th .number { "Nodes" } @if may_drain { th {} } }
            @for (member, problems) in members.iter().take(listed) {
                @let (tone, word) = state(member, status);
                tr {
                    th .name title=(member.name) { (member.name) }
                    td .state.(tone.class()) { (word) }
                    td { (member.vote()) }
                    // A member that is not reachable may manage any number of nodes, unless this one has taken them
                    // over.
                    @let is_unknown = tone == Tone::Unknown || (tone == Tone::Critical && !status.quorum.quorate);
                    td .number { @if is_unknown { "?" } @else { (number(member.manages)) } }
                    @if may_drain { td .number.compact { (controls::member(member)) } }
                }
                @for problem in problems { tr .problem { td colspan="4" { (Tone::Warning.icon()) (problem) } } }
            }
        }
        @if members.len() > listed {
            p .note { (members.len() - listed) " more members: " code { "collective members" } }
        }
        @if !status.sites.is_empty() { (sites::table(&status.sites)) }
    }
}

fn state<'a>(member: &'a MemberStatus, status: &Status) -> (Tone, &'a str) {
    match member.state.as_str() {
        _ if sites::is_behind_partition(status, member) => (Tone::Unknown, "unreachable"),
        "alive" if member.draining => (Tone::Good, "draining"),
        "alive" => (Tone::Good, "online"),
        "left" => (Tone::Warning, "stopped"),
        "suspect" => (Tone::Warning, "suspect"),
        // An isolated member cannot tell whether the others are running.
        "down" if !status.quorum.quorate => (Tone::Critical, "unreachable"),
        other => (Tone::Critical, other),
    }
}

/// Returns the connection problems of a member that is online.
fn problems(member: &MemberStatus, status: &Status, view: &View) -> Vec<String> {
    if !member.is_alive() {
        return Vec::new();
    }
    let silent = member.addresses.iter().filter(|address| address.down);
    let mut problems: Vec<_> = silent.map(|it| format!("Unreachable at {}", it.address)).collect();
    let others = status.members.iter().filter(|other| other.is_alive() && misses(other, member, view));
    let others = text::names(others.map(|other| other.name.as_str()));
    if !others.is_empty() {
        problems.push(format!("Unreachable from {others}"));
    }
    if has_no_direct_link(member, view) {
        problems.push("Reachable only through other members".to_owned());
    }
    problems
}

/// Returns whether one member has reported that another one is not alive.
fn misses(observer: &MemberStatus, other: &MemberStatus, view: &View) -> bool {
    let Ok(row) = view.rows.binary_search_by(|row| row.member.cmp(&observer.name)) else { return false };
    view.rows[row].sees.iter().any(|seen| seen.state != "alive" && seen.member == other.name)
}

/// Returns whether a member is only reachable through others.
fn has_no_direct_link(member: &MemberStatus, view: &View) -> bool {
    view.health.iter().any(|check| check.is(Check::NoDirectWay) && check.member.as_ref() == Some(&member.name))
}

/// Returns the CSS class of the link between two members, which is also its description.
fn link(ends: [&MemberStatus; 2], status: &Status, view: &View) -> &'static str {
    let [one, other] = ends;
    let is_own = ends.iter().any(|end| Some(&end.name) == status.me.as_ref());
    let is_impaired = |end: &&MemberStatus| has_no_direct_link(end, view) || end.addresses.iter().any(|at| at.down);
    match ends.map(|end| end.is_alive()) {
        [false, false] => "unknown",
        [true, true] if misses(one, other, view) || misses(other, one, view) => "down",
        [true, true] if is_own && ends.iter().any(is_impaired) => "degraded",
        [true, true] => "up",
        _ => "down",
    }
}

fn diagram(status: &Status, view: &View) -> Html {
    let members = &status.members;
    let position = |index: usize| {
        // Two members stand side by side, and more start at the top.
        let angle = TAU * index as f64 / members.len() as f64 - if members.len() == 2 { PI } else { PI / 2.0 };
        let scale = if members.len() == 1 { 0.0 } else { 1.0 };
        // A triangle does not reach the bottom of the ellipse.
        let stretch = if members.len() == 3 && index > 0 { 2.0 } else { 1.0 };
        (
            (CENTRE.0 + scale * RADII.0 * angle.cos()).round(),
            (CENTRE.1 + scale * stretch * RADII.1 * angle.sin()).round(),
        )
    };
    html! {
        svg .diagram viewBox="0 0 320 228" role="img" aria-label="The members and their links" {
            @for (index, one) in members.iter().enumerate() {
                @for (earlier, other) in members[..index].iter().enumerate() {
                    @let (from, to) = (position(earlier), position(index));
                    @let link = link([one, other], status, view);
                    line class=(link) x1=(from.0) y1=(from.1) x2=(to.0) y2=(to.1) {
                        title { (other.name) " – " (one.name) ": " (link) }
                    }
                }
            }
            @for (index, member) in members.iter().enumerate() {
                @let (x, y) = position(index);
                @let (tone, word) = state(member, status);
                g .(tone.class()).nonvoting[!member.votes] transform={ "translate(" (x) " " (y) ")" } {
                    title { (member.name) ": " (word) }
                    circle r="19" {}
                    path d=(symbol(tone)) {}
                    text y=(if y < CENTRE.1 { -26 } else { 37 }) { (text::cut(member.name.as_str(), 11)) }
                }
            }
        }
    }
}

/// Returns the SVG path of a check mark, an exclamation mark, a question mark or a cross.
const fn symbol(tone: Tone) -> &'static str {
    match tone {
        Tone::Good => "M-8 0l6 6 10-12",
        Tone::Warning => "M0-9v11M0 9v0",
        Tone::Unknown => "M-5-5a5 5 0 1 1 7.5 4.3Q0 1 0 3M0 9.5v0",
        _ => "M-7-7l14 14M7-7l-14 14",
    }
}

fn grid(status: &Status) -> Html {
    html! {
        div .grid {
            @for member in &status.members {
                @let (tone, word) = state(member, status);
                i .icon.(tone.class()) title={ (member.name) ": " (word) } {}
            }
        }
    }
}
