//! The dashboard's headline and its list of member and node problems, most severe first.

use collective_api::{Health, NodesInState, Status, Tolerance};
use collective_types::count::count;
use maud::{Markup, html};

use super::html::shortened;

/// How many states of machines are listed as problems. The table of machines has more.
const TROUBLES_MAX: usize = 6;
/// How the commands in hints begin.
const COMMANDS: [&str; 6] = ["collective ", "df ", "ip ", "systemctl ", "journalctl ", "advertise = "];

/// Something that is wrong, or worth knowing.
enum Problem<'a> {
    Finding(&'a Health),
    Machines(&'a NodesInState),
}

impl Problem<'_> {
    fn severity(&self) -> &str {
        match self {
            Self::Finding(finding) => &finding.severity,
            Self::Machines(found) => found.severity().unwrap_or("info"),
        }
    }

    /// Returns a sentence without the cause.
    fn headline(&self) -> String {
        match self {
            Self::Finding(finding) if finding.code == "no-quorum" => {
                "No quorum: nothing can be changed or switched from this server".to_owned()
            }
            Self::Finding(Health { code, message, .. }) => {
                let end = if code == "member-down" { ": " } else { "; " };
                let sentence = message.split(end).next().unwrap_or(message);
                // Other sentences may begin with a name.
                match sentence.split_once(' ') {
                    Some((word @ ("the" | "this" | "one" | "two" | "nothing" | "network" | "members"), rest)) => {
                        format!("{}{} {rest}", word[..1].to_uppercase(), &word[1..])
                    }
                    _ => sentence.to_owned(),
                }
            }
            Self::Machines(found) => found.sentence(),
        }
    }
}

fn problems(status: &Status) -> Vec<Problem<'_>> {
    let machines = status.machines.troubles().into_iter().take(TROUBLES_MAX).map(Problem::Machines);
    let mut problems: Vec<_> = status.health.iter().map(Problem::Finding).chain(machines).collect();
    problems.sort_by_key(|problem| (problem.severity() != "critical", problem.severity() != "warning"));
    problems
}

/// Returns the one sentence that answers whether anything is wrong, and its tone.
pub(super) fn headline(status: &Status) -> (&'static str, String) {
    let mut urgent = problems(status).into_iter().filter(|problem| problem.severity() != "info");
    if let Some(worst) = urgent.next() {
        let more = match urgent.count() {
            0 => String::new(),
            1 => " One more thing needs you.".to_owned(),
            more => format!(" {more} more things need you."),
        };
        let tone = if worst.severity() == "critical" { "critical" } else { "warning" };
        return (tone, format!("{}.{more}", worst.headline()));
    }
    if status.unknown_managers > 0 {
        return ("warning", "This server is catching up with the others.".to_owned());
    }
    let nodes = match status.data.nodes {
        0 => "No nodes are defined yet".to_owned(),
        nodes if status.managed < nodes => format!("{} of {} have a manager", status.managed, count(nodes, "node")),
        1 => "The only node has a manager".to_owned(),
        nodes => format!("All {} have a manager", count(nodes, "node")),
    };
    let may_fail = match status.tolerance.as_ref().map(|tolerance| tolerance.servers) {
        None => String::new(),
        Some(0) => " Not every server may fail.".to_owned(),
        Some(1) => " One more server may fail.".to_owned(),
        Some(more) => format!(" {more} more servers may fail."),
    };
    let is_off = |found: &&NodesInState| found.watched && found.monitor == "power" && found.state == "off";
    let off = status.machines.states.iter().find(is_off).map(|off| format!(" {}.", off.sentence())).unwrap_or_default();
    ("good", format!("{nodes}.{may_fail}{off}"))
}

/// Lists the problems, each with what to do, and whose loss would hurt.
pub(super) fn list(status: &Status) -> Markup {
    let (problems, weak) = (problems(status), status.tolerance.as_ref().and_then(Tolerance::weak_spots));
    html! {
        @if !problems.is_empty() || weak.is_some() {
            ul .findings {
                @for problem in &problems {
                    li class=(problem.severity()) {
                        strong { @if problem.severity() == "info" { "note" } @else { (problem.severity()) } ": " }
                        @match problem {
                            Problem::Finding(finding) => {
                                span { (finding.message) }
                                @if !finding.hint.is_empty() { span .hint { (hint(&finding.hint)) } }
                            }
                            Problem::Machines(found) => {
                                span {
                                    (found.sentence())
                                    @if found.details.len() < found.nodes { ": " (shortened(&found.folded, &found.command())) }
                                }
                                @for detail in &found.details { span .detail { (detail) } }
                                span .hint { code { (found.command()) } }
                            }
                        }
                    }
                }
                @if let Some(weak) = weak {
                    li .info {
                        strong { "note: " }
                        span { (weak) }
                        span .hint { "Which nodes: " code { "collective what-if --lose MEMBERS" } }
                    }
                }
            }
        }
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
    use collective_api::{DataSummary, MachineSummary};

    use super::*;

    fn finding(code: &str, severity: &str, message: &str) -> Health {
        Health { code: code.into(), severity: severity.into(), message: message.into(), hint: String::new() }
    }

    #[test]
    fn one_sentence_says_that_all_is_well() {
        let data = DataSummary { nodes: 4_012, ..DataSummary::default() };
        let mut status = Status { data, managed: 4_012, ..Status::default() };
        status.quorum.failure_tolerance = 2;
        assert_eq!(headline(&status), ("good", "All 4012 nodes have a manager.".to_owned()));
        status.tolerance = Some(Tolerance { servers: 1, ..Tolerance::default() });
        assert_eq!(headline(&status), ("good", "All 4012 nodes have a manager. One more server may fail.".to_owned()));
    }

    #[test]
    fn the_headline_names_the_worst_of_servers_and_machines() {
        let hot = NodesInState {
            monitor: "health".to_owned(),
            state: "critical".to_owned(),
            watched: true,
            since: None,
            nodes: 1,
            folded: "n7".to_owned(),
            details: Vec::new(),
            paused: None,
        };
        let health = vec![finding("member-down", "warning", "mgt3 is down: no answer"), finding("x", "info", "a hint")];
        let mut status = Status { health, ..Status::default() };
        assert_eq!(headline(&status), ("warning", "mgt3 is down.".to_owned()));
        status.machines = MachineSummary { states: vec![hot], reserved: Vec::new() };
        assert_eq!(headline(&status).1, "1 machine is in critical health. One more thing needs you.");
        status.health.push(finding("unmanaged-nodes", "critical", "2 of 4 nodes have no manager; only mgt3 may"));
        assert_eq!(headline(&status), ("critical", "2 of 4 nodes have no manager. 2 more things need you.".to_owned()));
    }

    #[test]
    fn only_commands_stand_in_the_type_of_commands() {
        for (text, shown) in [
            ("On a: collective check; df -h", "On a: <code>collective check</code>; <code>df -h</code>"),
            ("collective invite a; then on a: ip l", "<code>collective invite a</code>; then on a: <code>ip l</code>"),
            ("The collective is `well`; wait", "The collective is <code>well</code>; wait"),
        ] {
            assert_eq!(hint(text).into_string(), shown);
        }
    }
}
