//! The dashboard's recent activity: the latest entries of the audit log, redacted.
//!
//! Everyone may read the dashboard, but not the audit log. So it shows only the time, the kind of change, the nodes and
//! the outcome. It omits users, attributes, errors, requests for secrets, and all arguments except those for power
//! control. A signed-in viewer also sees the users, and only the entries that the token may read.

use std::sync::Arc;
use std::time::{Duration, SystemTime};

use collective_api::{CONSOLE_ACTION, ChangeLine, LineKind, Log, LogFilter, LogLine, Outcome, Request, Response, call};
use collective_nodes::noderange;
use collective_types::power::PowerCommand;
use collective_types::time::millis;
use maud::{Html, html};

use super::text::{self, Tone, node_count, number};
use super::viewer::{Scope, Viewer};

/// How far the page looks back.
const SINCE: Duration = Duration::from_hours(24);
const LINES_SHOWN: usize = 12;
/// How many lines each member reads.
const LINES_READ: usize = 2_000;
/// How long the members may take to read their audit logs, and how long the page waits for that.
const READ_WITHIN: Duration = Duration::from_secs(8);
const PATIENCE: Duration = Duration::from_millis(100);
/// How long a result is reused.
const REUSE_FOR: Duration = Duration::from_secs(4);
/// The arguments that are shown, beside those for power control.
const SHOWN_ARGUMENTS: [&str; 2] = ["blink", "clear"];

/// Returns the content of the panel; none if it is not ready in time.
pub(super) async fn get(viewer: &Viewer) -> Option<Arc<Html>> {
    viewer.parts.activity.get(REUSE_FOR, PATIENCE, read(viewer.clone())).await
}

async fn read(viewer: Viewer) -> Option<Html> {
    let nodes = match &viewer.scope {
        Scope::Public | Scope::AllNodes => None,
        Scope::Noderanges(ranges) if ranges.is_empty() => {
            return Some(html! { p .note { "This token has no right to read the audit log." } });
        }
        // The parentheses keep the exclusions of one noderange from applying to the others.
        Scope::Noderanges(ranges) => {
            Some(ranges.iter().map(|range| format!("({range})")).collect::<Vec<_>>().join(","))
        }
    };
    let since_ms = millis(SystemTime::UNIX_EPOCH.elapsed().unwrap_or_default().saturating_sub(SINCE));
    let filter = LogFilter { lines_only: true, ..LogFilter::default() };
    let request = Request::Log(call::Log { nodes, since_ms, last: Some(LINES_READ), filter });
    Some(match viewer.query(request, READ_WITHIN).await {
        Some(Response::Log(log)) => list(&log, viewer.is_signed_in()),
        Some(Response::Error(refused)) if viewer.is_signed_in() => {
            html! { p .note { "The audit log could not be read: " (refused.error.message) } }
        }
        _ => html! { p .note { "The audit log could not be read in time. To read it: " code { "collective log" } } },
    })
}

fn list(log: &Log, shows_users: bool) -> Html {
    let lines = log.lines.iter().flatten().rev().filter(|line| line.kind != LineKind::Secret);
    let lines: Vec<_> = lines.take(LINES_SHOWN).collect();
    html! {
        @if lines.is_empty() && log.cut.unread_until.is_none() { p .empty { "No activity in the last 24 hours" } }
        ul {
            @for line in lines {
                li {
                    time datetime=(line.time) title=(text::date_time(&line.time)) {
                        (line.time.get(11..16).unwrap_or_default())
                    }
                    span {
                        (entry(line))
                        @if shows_users { @if let Some(user) = &line.user { " " small { "by " (user) } } }
                    }
                }
            }
        }
        @if !log.silent.is_empty() {
            p .note {
                "Incomplete: no response from " (text::names(log.silent.iter().map(|member| member.as_str()))) "."
            }
        }
        p .note { "Full audit log: " code { "collective log --since 24h" } }
    }
}

fn entry(line: &LogLine) -> Html {
    // The text after the colon may contain addresses and errors.
    let reported = line.result.split(": ").next().unwrap_or_default();
    let unsuccessful = unsuccessful_part(line);
    let (title, result) = match (line.kind, line.outcome) {
        (LineKind::Member, _) => (format!("{} {}", line.target, line.arguments.join(" ")), reported),
        (LineKind::Manager, _) => (manager_event(&line.command).to_owned(), reported),
        (LineKind::State, _) => {
            (format!("{}: {reported}", capitalized(line.command.split(' ').next().unwrap_or_default())), "")
        }
        (_, Outcome::Done) => (operation(line), ""),
        // A session has no result while it lasts, and a recorded console stays open for days.
        (LineKind::Action, Outcome::Unknown) if line.command == CONSOLE_ACTION => ("Console opened".to_owned(), ""),
        (_, Outcome::Unknown) => (operation(line), "in progress, or result unknown"),
        (_, Outcome::Failed) if unsuccessful.is_some() => (operation(line), "failed or did not finish"),
        (_, Outcome::Failed) => (operation(line), "failed"),
    };
    html! {
        @if line.outcome == Outcome::Failed { (Tone::Critical.icon()) }
        strong { (text::sentence(&title)) }
        @if line.count > 0 && line.kind != LineKind::Member {
            " "
            @if line.nodes.len() <= 24 {
                (text::breakable(&text::range(&line.nodes)))
            } @else {
                (node_count(line.count))
            }
        }
        @if line.repeats > 0 { ", " (line.repeats + 1) " times" }
        @if !result.is_empty() {
            " " small { @if let Some(nodes) = unsuccessful { "(" (number(nodes)) " " (result) ")" } @else { (result) } }
        }
    }
}

/// Returns on how many nodes an action has not succeeded, if it has on others.
fn unsuccessful_part(line: &LogLine) -> Option<usize> {
    let nodes = noderange::expand_names(&noderange::parse(&line.failed).ok()?).ok()?.len();
    (nodes < line.count).then_some(nodes)
}

fn manager_event(command: &str) -> &str {
    match command {
        // The audit log does not tell a failover from a planned handover.
        "takeover" => "Failover or handover",
        ChangeLine::OUTAGE => "Outage",
        ChangeLine::RECOVERY => "Recovery",
        other => other,
    }
}

fn is_shown(argument: &str) -> bool {
    SHOWN_ARGUMENTS.contains(&argument)
        || !matches!(PowerCommand::parse(argument), PowerCommand::Status | PowerCommand::Other)
}

/// Names an action or a change. The name says nothing about the outcome.
fn operation(line: &LogLine) -> String {
    match line.arguments.first() {
        Some(word) if line.kind == LineKind::Action && is_shown(word) => {
            format!("{} {word}", capitalized(&line.command))
        }
        _ => change_title(line).map_or_else(|| capitalized(&line.command), str::to_owned),
    }
}

/// Names a change by its request, because the command depends on the client.
fn change_title(line: &LogLine) -> Option<&'static str> {
    Some(match line.request.as_str() {
        "set-attributes" | "set-attributes-if" if line.target.starts_with("--group ") => "Group attribute change",
        "set-attributes" | "set-attributes-if" | "claim" => "Attribute change",
        "undo" => "Undo of a change",
        "define-nodes" => "Node definition",
        "remove-nodes" => "Node removal",
        "rename-node" | "rename-nodes" => "Node rename",
        "import" => "Inventory import",
        "adopt" => "Node adoption",
        "define-groups" => "Group definition",
        "remove-groups" => "Group removal",
        "rename-group" => "Group rename",
        "invite" => "Member invitation",
        "revoke-invite" => "Invitation revocation",
        "leave" | "delete" => "Member removal",
        "set-role" => "Member role change",
        "rename-member" => "Member rename",
        "set-addresses" => "Member address change",
        "drain" => "Member maintenance change",
        "voters" => "Voter settings change",
        "set-timing" => "Timing profile change",
        "add-site" => "Site added",
        "change-site" => "Site changed",
        "end-site" => "Site ended",
        "restore-settings" => "Settings restore",
        "grant" | "revoke" => "Access rights change",
        "create-token" | "revoke-token" | "update-token-owner" => "API token change",
        "move" | "hand-over" => "Manager change",
        "share-action" => "Shared action change",
        "share-hook" => "Shared hook change",
        "monitor" => "Monitoring change",
        "reserve" => "Reservation",
        "release" => "Reservation release",
        "add-profile" | "remove-profile" => "OS profile change",
        "submit-job" => "Job submission",
        "control-job" | "abort-job" | "retry-job-nodes" => "Job control",
        "job" => "Job result",
        "deploy" => "OS deployment",
        "cancel-deployment" => "OS deployment cancellation",
        "start-installation" => "OS installation start",
        "start-boot" => "OS boot",
        "report-installation" => "OS report",
        "expire-deployment" => "OS deployment timeout",
        "lease-address" => "Temporary address",
        "register-boot-networks" | "register-boot-server" => "Boot server registration",
        _ => return None,
    })
}

fn capitalized(text: &str) -> String {
    let mut letters = text.chars();
    letters.next().map(|first| first.to_ascii_uppercase()).into_iter().chain(letters).collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_change_is_named_without_its_target_and_arguments() {
        for (request, target, title) in [
            ("set-attributes", "--group private", "Group attribute change"),
            ("set-role", "private", "Member role change"),
            ("new-request", "private", "Command"),
        ] {
            let line = LogLine {
                request: request.to_owned(),
                command: "command".to_owned(),
                target: target.to_owned(),
                arguments: vec!["private".to_owned()],
                ..LogLine::default()
            };
            assert_eq!(entry(&line).into_string(), format!("<strong>{title}</strong>"));
        }
    }

    #[test]
    fn an_action_is_not_called_failed_or_unknown_on_nodes_where_it_works() {
        for (command, outcome, failed, shown) in [
            ("power", Outcome::Failed, "n7", "<small>(1 failed or did not finish)</small>"),
            ("power", Outcome::Failed, "n[1:2014]", "<small>failed</small>"),
            ("power", Outcome::Unknown, "n[1:2]", "<small>(2 in progress, or result unknown)</small>"),
            (CONSOLE_ACTION, Outcome::Unknown, "n[1:2014]", "</span>"),
            (CONSOLE_ACTION, Outcome::Failed, "n[1:2014]", "<small>failed</small>"),
        ] {
            let line = LogLine {
                kind: LineKind::Action,
                command: command.to_owned(),
                nodes: "n[1:2014]".to_owned(),
                count: 2_014,
                outcome,
                failed: failed.to_owned(),
                ..LogLine::default()
            };
            let text = entry(&line).into_string();
            assert!(text.ends_with(shown), "{text}");
        }
    }

    #[test]
    fn a_log_that_was_not_read_completely_is_not_called_empty() {
        let mut log = Log::default();
        assert!(list(&log, false).into_string().contains("No activity"));
        log.cut.unread_until = Some("2001-02-03T04:05:06Z".to_owned());
        assert!(!list(&log, false).into_string().contains("No activity"));
    }
}
