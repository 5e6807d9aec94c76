//! The dashboard's section with the latest entries of the audit log (`collective log`), redacted.
//!
//! Everyone may read the dashboard, but not the audit log. So it shows only when which command changed which nodes, and
//! the outcome. It omits users, attributes, errors, requests for secrets, and all arguments except those for power
//! control.

use std::time::{Duration, SystemTime};

use collective_api::{LineKind, Log, LogFilter, LogLine, Outcome, Request, Response};
use collective_types::count::count;
use collective_types::time::millis;
use maud::{Markup, html};
use tokio::sync::Mutex;
use tokio::time::Instant;

use super::html::{clock, shortened};
use crate::admin::api::Api;

/// How far the page looks back.
const SINCE: Duration = Duration::from_secs(24 * 3_600);
/// How many lines are shown.
const LINES_SHOWN: usize = 15;
/// How many lines each member reads.
const LINES_READ: usize = 2_000;
/// How long the page waits for the members. One that is about to fail would hold it up.
const WITHIN: Duration = Duration::from_secs(1);
/// How long an answer is used. However many people look, members read their receipts no more often.
const KEPT_FOR: Duration = Duration::from_secs(5);
/// The arguments that are shown.
const SWITCHING: [&str; 10] = ["on", "off", "shutdown", "softoff", "reset", "cycle", "boot", "diag", "blink", "clear"];

/// The section as it was made last.
#[derive(Debug, Default)]
pub(in crate::admin) struct LatestLog(Mutex<Option<(Instant, Markup)>>);

/// Returns the section.
pub(super) async fn section(api: &Api) -> Markup {
    let mut latest = api.latest_log.0.lock().await;
    if let Some((_, section)) = latest.as_ref().filter(|(made, _)| made.elapsed() < KEPT_FOR) {
        return section.clone();
    }
    let since_ms = millis(SystemTime::UNIX_EPOCH.elapsed().unwrap_or_default().saturating_sub(SINCE));
    let filter = LogFilter { lines_only: true, ..LogFilter::default() };
    let request = Request::Log { nodes: None, since_ms, last: Some(LINES_READ), filter };
    let section = match api.ask_as_daemon(request, WITHIN).await {
        Some(Response::Log(log)) => shown(&log),
        _ => html! { h2 { "What was done" } p { "The log could not be read in time: " code { "collective log" } } },
    };
    latest.insert((Instant::now(), section)).1.clone()
}

fn shown(log: &Log) -> Markup {
    let lines: Vec<_> = log.lines.iter().flatten().rev().filter(|line| line.kind != LineKind::Secret).collect();
    let is_cut = lines.len() > LINES_SHOWN || log.cut.unread_until.is_some() || log.cut.dropped_until.is_some();
    let names: Vec<_> = log.silent.iter().map(|member| member.as_str()).collect();
    html! {
        h2 { "What was done" }
        @if lines.is_empty() && log.cut.unread_until.is_some() { p { "The log has more than this page reads." } }
        @else if lines.is_empty() { p { "The log has nothing of the last 24 hours." } }
        ul .events {
            @for line in lines.iter().take(LINES_SHOWN) {
                li {
                    time { (clock(&line.time)) } " " strong { (what(line)) }
                    @if line.count > 0 { " " (shortened(&line.nodes, "collective log -v")) }
                    @if line.count > 1 { " (" (count(line.count, "node")) ")" }
                    @if line.repeats > 0 { ", " (line.repeats + 1) " times" }
                    @match (line.kind, line.outcome) {
                        (LineKind::Manager | LineKind::State, _) => { ": " (line.result.split(": ").next().unwrap_or_default()) },
                        (_, Outcome::Done) => {},
                        (_, Outcome::Unknown) => { ": " span .warning { "under way or not known" } },
                        (_, Outcome::Failed) => { ": " span .critical { "with failures" } },
                    }
                }
            }
        }
        @if !names.is_empty() { p { "What only " (names.join(", ")) " can tell is missing." } }
        p {
            @if is_cut && !lines.is_empty() { "These are only the latest. " }
            "Who did it, and how to undo it: " code { "collective log --since 24h" }
        }
    }
}

fn what(line: &LogLine) -> String {
    let is_switching = |word: &&String| line.kind == LineKind::Action && SWITCHING.contains(&word.as_str());
    match line.kind {
        LineKind::Member => format!("{} {}", line.target, line.arguments.join(" ")),
        _ => line
            .arguments
            .first()
            .filter(is_switching)
            .map_or_else(|| line.command.clone(), |word| format!("{} {word}", line.command)),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_log_that_was_not_read_whole_is_not_called_empty() {
        let mut log = Log::default();
        assert!(shown(&log).0.contains("The log has nothing of the last 24 hours."));
        log.cut.unread_until = Some("2001-02-03T04:05:06Z".to_owned());
        let page = shown(&log).0;
        assert!(page.contains("The log has more than this page reads.") && !page.contains("nothing"), "{page}");
    }
}
