//! Commands that read the state: once, repeatedly, or until conditions hold.

use std::collections::BTreeMap;
use std::time::{Duration, Instant, SystemTime};

use clap::Args;
use collective_api::{
    ErrorCode, EventKind, Events, LoggedEvent, Managers, Refusal, Request, Response, Standing, Status, Tolerance,
};
use collective_types::count::count;
use collective_types::name::MemberName;
use serde::Serialize;

use crate::context::{ANSWER_TIMEOUT, Context, Failure, moment, refuse, unexpected};
use crate::options::Format;
use crate::render::{Form, votes};
use crate::shared::{live_members, may_pass, pause};
use crate::text::Text;

/// How often `status -w` reads the state.
const WATCH_INTERVAL: Duration = Duration::from_secs(1);
/// How often `wait` checks the conditions.
const WAIT_INTERVAL: Duration = Duration::from_millis(100);
/// After how long `wait` says what it waits for, if the daemon answers.
const TELL_AFTER: Duration = Duration::from_secs(3);
/// The default timeout of `wait`.
const WAIT_TIMEOUT: Duration = Duration::from_secs(60);
/// How often `events -f` checks for new events.
const FOLLOW_INTERVAL: Duration = Duration::from_millis(250);

#[derive(Debug, Args)]
#[command(group(clap::ArgGroup::new("condition").required(true).multiple(true)))]
pub(crate) struct WaitArgs {
    /// Until this member has quorum, and no voter has just started: then another one may stop
    #[arg(long, group = "condition")]
    pub(crate) quorum: bool,
    /// Until this number of members is alive
    #[arg(long, value_name = "N", group = "condition")]
    pub(crate) members: Option<usize>,
    /// Until this number of members has a vote
    #[arg(long, value_name = "N", group = "condition")]
    pub(crate) voters: Option<usize>,
    /// Until this member and the other live ones have exchanged all data that was there when you asked
    #[arg(long, group = "condition")]
    pub(crate) converged: bool,
    /// Until every node, or each of these, has its manager, if a member can manage it
    #[arg(long, value_name = "NODERANGE", group = "condition", num_args = 0..=1)]
    pub(crate) managed: Option<Option<String>>,
}

#[derive(Debug, Args)]
pub(crate) struct EventsArgs {
    /// Show the events of all members that answer, in order
    #[arg(short, long, conflicts_with = "after")]
    pub(crate) all: bool,
    /// Only events since a time such as 2026-11-21T09:15:00Z, or an age such as 10m
    #[arg(long, value_name = "TIME")]
    pub(crate) since: Option<String>,
    /// Only events after this number
    #[arg(long, value_name = "SEQ")]
    pub(crate) after: Option<u64>,
    /// Only events of these kinds
    #[arg(long, value_name = "KIND", value_delimiter = ',')]
    pub(crate) kind: Vec<String>,
    /// Only the newest events, up to this number
    #[arg(short = 'n', long, value_name = "N")]
    pub(crate) limit: Option<usize>,
    /// Keep running and print new events
    #[arg(short, long)]
    pub(crate) follow: bool,
}

/// Prints the state, once or until interrupted.
pub(crate) fn status(cx: &mut Context<'_, '_>, watch: bool) -> Result<u8, Failure> {
    if !watch {
        let status = status_with_machines(cx)?;
        cx.print(&status, Form::Plain)?;
        return Ok(0);
    }
    loop {
        let answer = status_with_machines(cx);
        if cx.io.stdout_is_terminal {
            // Move the cursor to the start and clear the rest of the screen, which avoids flicker.
            cx.io.stdout.write_all(b"\x1b[H\x1b[J")?;
        }
        match answer {
            Ok(response) => cx.print(&response, Form::Plain)?,
            // The command continues while the daemon restarts.
            Err(Failure::Refused(refusal)) if may_pass(&refusal) => cx.note(&format!("! {}", refusal.message))?,
            Err(failure) => return Err(failure),
        }
        cx.io.stdout.flush()?;
        pause(WATCH_INTERVAL)?;
    }
}

/// Returns the status, with the states and reservations of machines unless the member's release has none.
fn status_with_machines(cx: &mut Context<'_, '_>) -> Result<Response, Failure> {
    let mut response = cx.ask(&Request::Status, ANSWER_TIMEOUT)?;
    if let Response::Status(status) = &mut response
        && status.data.nodes > 0
    {
        match cx.ask(&Request::Machines { nodes: None, each: false }, ANSWER_TIMEOUT) {
            Ok(Response::Machines(found)) => status.machines = found.summary,
            Err(Failure::Refused(refusal)) if may_pass(&refusal) => {
                cx.note(&format!("! states and reservations are missing: {}", refusal.message))?;
            }
            _ => {}
        }
    }
    Ok(response)
}

/// Waits until all conditions hold. The exit code is 124 if they do not hold in time.
///
/// A wait that lasts says once what it waits for: at once if there is no daemon, because nothing may happen then.
pub(crate) fn wait(cx: &mut Context<'_, '_>, args: &WaitArgs) -> Result<u8, Failure> {
    let limit = cx.timeout.unwrap_or(WAIT_TIMEOUT);
    let start = Instant::now();
    let mut is_told = false;
    // Data that was exchanged once needs no further look: the condition is about what was there.
    let mut is_exchanged = !args.converged;
    loop {
        let left = limit.saturating_sub(start.elapsed());
        // The last request has a minimum timeout, so that even a short limit allows one response.
        cx.timeout = Some(left.clamp(WAIT_INTERVAL, ANSWER_TIMEOUT));
        let looked_at = Instant::now();
        let found = look(cx, args);
        // The managers of a hundred thousand nodes take a while, and the daemon has other work, too.
        let interval = WAIT_INTERVAL.max(looked_at.elapsed());
        let missing = match found {
            Ok((response, None)) if is_exchanged => {
                if matches!(cx.format, Format::Json | Format::Jsonl) {
                    cx.print(&response, Form::Plain)?;
                }
                return Ok(0);
            }
            Ok((response, None)) => {
                // It is asked for a short time first, so that the wait can say what it waits for.
                let left = limit.saturating_sub(start.elapsed()).max(WAIT_INTERVAL);
                let patience = TELL_AFTER.saturating_sub(start.elapsed()).max(WATCH_INTERVAL);
                cx.timeout = Some(if is_told { left } else { left.min(patience) });
                match exchange(cx, &response)? {
                    None => {
                        is_exchanged = true;
                        continue;
                    }
                    Some(missing) => missing,
                }
            }
            Ok((_, Some(missing))) => missing,
            Err(Failure::Refused(refusal)) if may_pass(&refusal) => {
                if refusal.code == ErrorCode::Unreachable && !std::mem::replace(&mut is_told, true) {
                    let Refusal { message, hint, .. } = &refusal;
                    cx.note(&format!("waiting for collectived: {message}"))?;
                    cx.note(&format!("hint: {hint}"))?;
                }
                refusal.message
            }
            Err(failure) => return Err(failure),
        };
        if start.elapsed() >= TELL_AFTER && !std::mem::replace(&mut is_told, true) {
            cx.note(&format!("waiting: {missing}"))?;
        }
        if start.elapsed() + interval > limit {
            let message = format!("timed out after {}: {missing}", humantime::format_duration(limit));
            return Err(refuse(ErrorCode::TimedOut, message, "collective status; or wait longer with --timeout"));
        }
        if pause(interval).is_err() {
            // This is a failure, because the conditions do not hold.
            return Err(refuse(ErrorCode::Failure, format!("the output was closed: {missing}"), ""));
        }
    }
}

/// Reads the state. Returns it with the condition that does not hold yet, if any.
fn look(cx: &mut Context<'_, '_>, args: &WaitArgs) -> Result<(Response, Option<String>), Failure> {
    let response = cx.ask(&Request::Status, ANSWER_TIMEOUT)?;
    let Response::Status(status) = &response else { return Err(unexpected()) };
    let mut missing = missing(args, status);
    if let Some(nodes) = args.managed.as_ref().filter(|_| missing.is_none()) {
        let request = Request::Managers { nodes: nodes.clone(), why: false };
        let Response::Managers(found) = cx.ask(&request, ANSWER_TIMEOUT)? else { return Err(unexpected()) };
        missing = unsettled(&found);
        // The others report how many nodes they act for. Their claims are known before that.
        let managed = found.nodes.iter().filter(|node| node.manager.is_some()).count();
        if missing.is_none() && nodes.is_none() && status.managed < managed {
            missing = Some(format!("{} of {} have an acting manager", status.managed, count(managed, "node")));
        }
    }
    Ok((response, missing))
}

/// Lets the daemon exchange all data with the other live members. Returns what is missing if that takes longer than
/// `--timeout`.
fn exchange(cx: &mut Context<'_, '_>, state: &Response) -> Result<Option<String>, Failure> {
    match cx.ask(&Request::Converge, ANSWER_TIMEOUT) {
        Ok(_) => Ok(None),
        // A daemon of an older release only knows whether all documents are equal.
        Err(Failure::Refused(refusal)) if refusal.code == ErrorCode::Usage => {
            let is_equal = matches!(state, Response::Status(status) if status.data.converged);
            Ok((!is_equal).then(|| "the documents are not converged".to_owned()))
        }
        Err(Failure::Refused(refusal)) if may_pass(&refusal) || refusal.code == ErrorCode::NoQuorum => {
            Ok(Some(refusal.message))
        }
        Err(failure) => Err(failure),
    }
}

/// Returns the condition that does not hold yet, if any, as far as the status tells.
fn missing(args: &WaitArgs, status: &Status) -> Option<String> {
    if args.quorum && !status.quorum.quorate {
        return Some(format!("no quorum, {}", votes(status.quorum, None)));
    }
    if let Some(starting) = status.members.iter().find(|member| member.starting)
        && (args.quorum || args.managed.is_some())
    {
        return Some(format!("{} has just started and votes in a moment", starting.name));
    }
    let alive = alive(status);
    if args.members.is_some_and(|wanted| alive < wanted) {
        return Some(format!("{} alive", count(alive, "member")));
    }
    if args.voters.is_some_and(|wanted| status.quorum.expected < wanted) {
        return Some(format!("{} of the members", count(status.quorum.expected, "vote")));
    }
    if (args.converged || args.managed.is_some()) && status.standing != Standing::Seated {
        return Some("the documents are not converged".to_owned());
    }
    None
}

/// Returns which nodes have not settled with their manager, if any. Nodes that no member can manage now do not count.
fn unsettled(managers: &Managers) -> Option<String> {
    let mut moving = managers.nodes.iter().filter(|node| node.desired.is_some() && node.manager != node.desired);
    let (first, more) = (moving.next()?, moving.count());
    let to = first.desired.as_ref()?;
    let what = match &first.manager {
        Some(from) => format!("{} moves from {from} to {to}", first.node),
        None => format!("{to} is to take {} over", first.node),
    };
    Some(if more == 0 { what } else { format!("{what}; {} wait", count(more + 1, "node")) })
}

fn alive(status: &Status) -> usize {
    status.members.iter().filter(|member| member.state == "alive").count()
}

/// The states that a Nagios plugin reports.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize)]
#[serde(rename_all = "lowercase")]
pub(crate) enum Verdict {
    Ok = 0,
    Warning = 1,
    Critical = 2,
    Unknown = 3,
}

#[derive(Serialize)]
struct Checked {
    schema: &'static str,
    state: Verdict,
    code: u8,
    message: String,
}

/// Checks the state as a Nagios plugin does: one line, and exit code 0 to 3.
pub(crate) fn check(cx: &mut Context<'_, '_>) -> Result<u8, Failure> {
    let (verdict, message, figures) = match cx.ask(&Request::Status, ANSWER_TIMEOUT) {
        Ok(Response::Status(status)) => judge(&status),
        Ok(_) => (Verdict::Unknown, "unexpected answer from the daemon".to_owned(), String::new()),
        Err(Failure::Refused(refusal)) => (Verdict::Unknown, refusal.message, String::new()),
        Err(failure) => return Err(failure),
    };
    let word = match verdict {
        Verdict::Ok => "OK",
        Verdict::Warning => "WARNING",
        Verdict::Critical => "CRITICAL",
        Verdict::Unknown => "UNKNOWN",
    };
    let bar = if figures.is_empty() { "" } else { " | " };
    let line = Text::of_lines([format!("COLLECTIVE {word} - {message}{bar}{figures}")]);
    let document = Checked { schema: "collective.check/1", state: verdict, code: verdict as u8, message };
    cx.print_document(&document, &line)?;
    Ok(verdict as u8)
}

/// Evaluates a state. Returns the verdict, a sentence and figures.
pub(crate) fn judge(status: &Status) -> (Verdict, String, String) {
    let quorum = status.quorum;
    let mut findings = Vec::new();
    let reports = |code: &str| status.health.iter().any(|health| health.code == code);
    if !quorum.quorate && !reports("no-quorum") && !reports("removed") {
        findings.push((Verdict::Critical, "no quorum".to_owned()));
    } else if quorum.quorate && quorum.failure_tolerance == 0 && quorum.expected > 2 && !reports("quorum-at-risk") {
        findings.push((Verdict::Warning, "one more failure stops writes".to_owned()));
    }
    // Advice does not justify an alarm.
    for health in status.health.iter().filter(|health| health.severity != "info") {
        let verdict = if health.severity == "critical" { Verdict::Critical } else { Verdict::Warning };
        let hint = if health.hint.is_empty() { String::new() } else { format!(" ({})", health.hint) };
        findings.push((verdict, format!("{}{hint}", health.message)));
    }
    if status.standing == Standing::Rejoining {
        findings.push((Verdict::Warning, "documents are being resynced".to_owned()));
    }
    // Put the worst first, and otherwise keep the order.
    findings.sort_by_key(|(verdict, _)| std::cmp::Reverse(*verdict));
    let verdict = findings.first().map_or(Verdict::Ok, |(verdict, _)| *verdict);
    let mut message: Vec<_> = findings.into_iter().map(|(_, sentence)| sentence).collect();
    message.push(votes(quorum, status.tolerance.as_ref()));
    message.extend(status.tolerance.as_ref().and_then(Tolerance::weak_spots));
    let can_lose = status.tolerance.as_ref().map_or_else(|| "U".to_owned(), |tolerance| tolerance.servers.to_string());
    // Nagios writes `U` for a figure that is not known.
    let managed = if status.unknown_managers > 0 { "U".to_owned() } else { status.managed.to_string() };
    let figures = format!(
        "votes={};;;0;{} tolerance={} alive={};;;0;{} nodes={} managed={managed} can_lose={can_lose}",
        quorum.votes,
        quorum.expected,
        quorum.failure_tolerance,
        alive(status),
        status.members.len(),
        status.data.nodes
    );
    // A `|` would begin the figures.
    (verdict, message.join("; ").replace(['|', '\n'], " "), figures)
}

/// Prints the events, and with `-f` also new ones.
pub(crate) fn events(cx: &mut Context<'_, '_>, args: &EventsArgs) -> Result<u8, Failure> {
    let since = args.since.as_deref().map(|text| moment(text, "--since")).transpose()?;
    let kinds = args.kind.iter().map(|word| kind(word)).collect::<Result<Vec<_>, _>>()?;
    let mut limit = args.limit;
    let mut members = if args.all { live_members(cx)? } else { vec![None] };
    let mut seen: BTreeMap<Option<MemberName>, u64> = BTreeMap::new();
    seen.extend(args.after.map(|after| (None, after)));
    loop {
        let mut found = Events::default();
        for member in &members {
            let of = Request::Events { after: seen.get(member).copied(), kinds: kinds.clone(), limit };
            let mut events = events_of(cx, member.as_ref(), of)?;
            seen.extend(events.last().map(|event| (member.clone(), event.seq)));
            events.iter_mut().for_each(|event| event.seen_by.clone_from(member));
            found.events.extend(events);
        }
        found.events.retain(|event| is_since(event, since));
        found.events.sort_by(|a, b| a.time.cmp(&b.time));
        let surplus = limit.map_or(0, |limit| found.events.len().saturating_sub(limit));
        found.events.drain(..surplus);
        let nothing = found.events.is_empty();
        if args.follow && cx.format == Format::Json {
            // Output that is read while it grows has one document on each line.
            cx.format = Format::Jsonl;
        }
        if !(nothing && args.follow) {
            cx.print(&Response::Events(found), Form::Plain)?;
            cx.io.stdout.flush()?;
        }
        if !args.follow {
            return Ok(0);
        }
        limit = None;
        pause(FOLLOW_INTERVAL)?;
        if args.all {
            members = live_members(cx)?;
        }
    }
}

/// Returns the events of a member; none if it does not answer, because the others still have something to tell.
fn events_of(
    cx: &mut Context<'_, '_>,
    member: Option<&MemberName>,
    question: Request,
) -> Result<Vec<LoggedEvent>, Failure> {
    let Some(member) = member else {
        let Response::Events(found) = cx.ask(&question, ANSWER_TIMEOUT)? else { return Err(unexpected()) };
        return Ok(found.events);
    };
    match cx.ask(&Request::At { member: member.clone(), question: Box::new(question) }, ANSWER_TIMEOUT) {
        Ok(Response::Events(found)) => Ok(found.events),
        Ok(_) => Err(unexpected()),
        Err(Failure::Refused(refusal)) => {
            cx.note(&format!("{member}: {}", refusal.message))?;
            Ok(Vec::new())
        }
        Err(failure) => Err(failure),
    }
}

/// Parses the name of a kind of event.
fn kind(word: &str) -> Result<EventKind, Failure> {
    EventKind::from_word(word).ok_or_else(|| {
        let words: Vec<_> = EventKind::ALL.iter().map(|kind| kind.word()).collect();
        refuse(ErrorCode::Usage, format!("there is no kind of event {word:?}"), format!("kinds: {}", words.join(", ")))
    })
}

/// Returns whether an event happened since a given time. An event without a readable time counts, too.
fn is_since(event: &LoggedEvent, since: Option<SystemTime>) -> bool {
    let Some(since) = since else { return true };
    humantime::parse_rfc3339_weak(&event.time).map_or(true, |time| time >= since)
}
