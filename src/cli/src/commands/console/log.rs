//! `console --log`: prints what the members have recorded of a console, and explains why output is missing.

use std::time::{Duration, SystemTime};

use collective_api::{
    CONSOLE_ACTION, ConsoleLog, ErrorCode, LogEntry, LogFilter, MemberStatus, Response, Target, call,
};
use collective_types::name::NodeName;

use super::is_group;
use crate::context::{ANSWER_TIMEOUT, Context, Failure, parse_time};
use crate::options::Format;
use crate::render::Form;

/// The attribute that controls recording.
const LOGGING: &str = "console.logging";
/// How many audit records are searched for the latest sessions.
const AUDIT_RECORDS: usize = 100;
/// A session that has not ended after this time has connected to its BMC.
const CONNECTED_AFTER: Duration = Duration::from_secs(60);

/// Prints what all members have recorded, in order.
pub(super) fn print_log(
    cx: &mut Context<'_, '_>,
    node: NodeName,
    since: Option<&str>,
    last: usize,
) -> Result<u8, Failure> {
    let since = since.map(|text| parse_time(text, "--since")).transpose()?;
    let since = since.map(|since| humantime::format_rfc3339_millis(since).to_string()).unwrap_or_default();
    let mut log = ConsoleLog::default();
    let found = cx.call(call::Members { expression: None }, ANSWER_TIMEOUT)?;
    if !found.quorum {
        cx.note_stale(None, "showing only what the reachable members recorded")?;
    }
    for MemberStatus { name: member, state, .. } in found.members {
        if state != "alive" {
            cx.note(format!("{member} is unreachable; output that only it recorded is missing"))?;
            log.silent.push(member);
            continue;
        }
        let question = call::ConsoleLog { node: node.clone(), since: since.clone(), last };
        let question = call::At { member: member.clone(), call: question };
        match cx.call(question, ANSWER_TIMEOUT) {
            Ok(found) => log.lines.extend(found.lines.into_iter().map(|mut line| {
                line.member = Some(member.clone());
                line
            })),
            Err(Failure::Refused(refusal)) if refusal.code != ErrorCode::Permission => {
                cx.note(format!("{member}: {}; output that only it recorded is missing", refusal.message))?;
                log.silent.push(member);
            }
            Err(failure) => return Err(failure),
        }
    }
    // Lines of one member with the same time keep their order.
    log.lines.sort_by(|a, b| a.at.cmp(&b.at));
    let surplus = log.lines.len().saturating_sub(last);
    log.lines.drain(..surplus);
    if log.lines.is_empty() {
        // A removed node may still have a log, so check that the node exists only if the log is empty.
        let request = call::Expand { expression: node.to_string(), stale: true };
        let found = cx.call(request, ANSWER_TIMEOUT)?;
        if !found.nodes.contains(&node) {
            return Err(is_group(&node));
        }
    }
    if matches!(cx.format, Format::Table | Format::Wide) {
        let mode = logging_mode(cx, &node)?;
        let sessions = sessions(cx, &node)?;
        let obstacle = obstacle(&node, &mode, &sessions);
        if log.lines.is_empty() && log.silent.is_empty() && last > 0 {
            let period = if since.is_empty() { String::new() } else { format!(" since {since}") };
            let reason = obstacle.unwrap_or_else(|| reason_for_silence(&node, &mode, sessions.last()));
            cx.note(format!("nothing was recorded{period}; {reason}"))?;
        } else if let Some(obstacle) = obstacle {
            cx.note(format!("recent output may be missing; {obstacle}"))?;
        }
    }
    cx.print(&Response::ConsoleLog(log), Form::Plain)?;
    Ok(0)
}

/// Returns the value of `console.logging`, or an empty string if it is not set or cannot be read.
fn logging_mode(cx: &mut Context<'_, '_>, node: &NodeName) -> Result<String, Failure> {
    let target = Target::Nodes(node.to_string());
    let request = call::Attributes { target, names: vec![LOGGING.to_owned()], blame: false, stale: true };
    let Some(found) = cx.call_or_warn(request, ANSWER_TIMEOUT, LOGGING)? else { return Ok(String::new()) };
    Ok(found.nodes.first().and_then(|node| node.attributes.values().next()?.value.clone()).unwrap_or_default())
}

/// Returns the latest console sessions of a node from the audit log, the oldest first.
fn sessions(cx: &mut Context<'_, '_>, node: &NodeName) -> Result<Vec<LogEntry>, Failure> {
    let filter = LogFilter { words: vec![CONSOLE_ACTION.to_owned()], ..LogFilter::default() };
    let request = call::Log { nodes: Some(node.to_string()), since_ms: 0, last: Some(AUDIT_RECORDS), filter };
    let Some(log) = cx.call_or_warn(request, ANSWER_TIMEOUT, "the console sessions")? else { return Ok(Vec::new()) };
    Ok(log.entries.into_iter().filter(|entry| entry.action == CONSOLE_ACTION).collect())
}

/// Returns why the console is not being recorded, if recording is disabled or the latest session failed.
fn obstacle(node: &NodeName, mode: &str, sessions: &[LogEntry]) -> Option<String> {
    if matches!(mode, "none" | "memory") {
        return Some(format!("recording is disabled by {LOGGING}={mode}"));
    }
    let age = |session: &LogEntry| SystemTime::now().duration_since(humantime::parse_rfc3339(&session.time).ok()?).ok();
    let latest = sessions.last()?;
    if latest.end.is_none() && age(latest).is_some_and(|age| age >= CONNECTED_AFTER) {
        return None;
    }
    let (session, end) = sessions.iter().rev().find_map(|session| Some((session, session.end.as_ref()?)))?;
    if end.status == Some(0) {
        return None;
    }
    let error = end.error.as_deref().unwrap_or("no error message");
    let retry = if latest.end.is_none() { format!("; it was reopened at {}", latest.time) } else { String::new() };
    Some(format!(
        "the console session started at {} failed: {error}{retry}; details: collective log {node}",
        session.time
    ))
}

/// Returns why a console has no output although nothing keeps it from being recorded.
fn reason_for_silence(node: &NodeName, mode: &str, latest: Option<&LogEntry>) -> String {
    match latest {
        Some(session) if session.end.is_none() => {
            format!("the console has been open since {}, but the node has printed nothing", session.time)
        }
        _ if mode == "full" => {
            format!("{LOGGING} is full, but no manager has the console open: collective managers {node} --why")
        }
        _ => {
            format!("a console is recorded while it is open (collective console {node}), or always with {LOGGING}=full")
        }
    }
}
