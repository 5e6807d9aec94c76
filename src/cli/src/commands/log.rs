//! `collective log`: prints the audit log of actions and changes, merged from all members.

mod history;
mod screen;
mod summary;
mod table;

use std::time::Duration;

use clap::Args;
use collective_api::{Check, ErrorCode, Log, LogFilter, LogLine, Note, Notes, Outcome, Response, call};
use collective_nodes::schema;
use collective_types::count::count;
use collective_types::name::{MemberName, SiteName};

use self::table::Table;
use crate::context::clock::{Clock, ms_of};
use crate::context::{ANSWER_TIMEOUT, Context, Failure, refuse};
use crate::format::fold_for_people;
use crate::options::Format;
use crate::render::Form;

/// How long the members may take to read their audit records.
const LOG_TIMEOUT: Duration = Duration::from_secs(12);
/// The minimum number of lines that each member reads, without and with a start time.
const LINES_MIN: (usize, usize) = (10_000, 50_000);
/// The default period of a summary.
const SUMMARY_SINCE: &str = "24h";

/// The arguments of `collective log`.
#[derive(Debug, Args)]
#[command(after_help = "\
collective log --since 18:00 --summary    a summary for a shift handover
collective log --grep 'power off'         who powered off which nodes
collective log r09                        what happened to these nodes, including removed ones

The audit log records actions that may change a node, changes to nodes, groups, members and
settings, and access to secrets. Related records share one line; -v or -o wide shows all of them.
TIME is an age such as 1h, a time of day such as 18:00 or 'yesterday 18:00', a date with an optional
hour and minute, or RFC 3339. Times are local, except that a date with seconds and no zone is UTC.")]
pub(crate) struct LogArgs {
    /// Only show records since a time such as 18:00, or an age such as 1h
    #[arg(long, value_name = "TIME")]
    since: Option<String>,
    /// Only show records up to and including this time
    #[arg(long, value_name = "TIME")]
    until: Option<String>,
    /// Only show requests by this user; USER@MEMBER selects one member
    #[arg(long, value_name = "USER")]
    user: Option<String>,
    /// Only show records about the present nodes of this site
    #[arg(long, value_name = "SITE", conflicts_with = "noderange")]
    site: Option<SiteName>,
    /// Only show commands and arguments that contain this text, ignoring case; if repeated, all must match
    #[arg(long, value_name = "TEXT")]
    grep: Vec<String>,
    /// Only show operations that failed or whose result is unknown
    #[arg(long)]
    failed: bool,
    /// Print a shift summary with current power states, reservations and alerts [default: --since 24h]
    #[arg(long, conflicts_with_all = ["until", "user", "grep", "failed"])]
    summary: bool,
    /// Only show the last N lines
    #[arg(short = 'n', long, value_name = "N", default_value_t = 1_000)]
    limit: usize,
    /// Nodes and groups to show [default: all]
    noderange: Option<String>,
}

/// Prints what was done and changed.
pub(crate) fn run(cx: &mut Context<'_, '_>, args: &LogArgs) -> Result<u8, Failure> {
    let clock = Clock::new();
    let since = args.since.as_deref().or(args.summary.then_some(SUMMARY_SINCE));
    let since = since.map(|text| clock.period(text, "--since")).transpose()?.map(|period| period.begin_ms);
    let until_ms = args.until.as_deref().map(|text| clock.period(text, "--until")).transpose()?.map(|it| it.end_ms);
    if let Some((since, until)) = since.zip(until_ms).filter(|(since, until)| since >= until) {
        let (since, until) = (clock.words(since), clock.words(until.saturating_sub(1)));
        let message = format!("--since ({since}) is later than --until ({until})");
        return Err(refuse(ErrorCode::Usage, message, "specify the day, as in --since 'yesterday 18:00'"));
    }
    let until_ms = until_ms.or_else(|| clock.end_of_period_since(since?));
    let is_text = matches!(cx.format, Format::Table | Format::Wide);
    let is_wide = cx.verbose || cx.format == Format::Wide;
    let filter = LogFilter {
        until_ms,
        user: args.user.clone(),
        // The log has the full names of attributes.
        words: args.grep.iter().map(|word| schema::canonical(word).to_owned()).collect(),
        failed: args.failed,
        lines_only: is_text || args.summary,
        details: is_wide,
        ..LogFilter::default()
    };
    // Most entries have two lines, and managers have one.
    let last = Some(args.limit.saturating_mul(3).max(if since.is_some() { LINES_MIN.1 } else { LINES_MIN.0 }));
    let since_ms = since.unwrap_or_default();
    let noderange = match &args.site {
        Some(site) => Some(super::site::defined_nodes(cx, site)?),
        None => args.noderange.clone(),
    };
    let request = call::Log { nodes: noderange.clone(), since_ms, last, filter: filter.clone() };
    let mut log = cx.call(request, LOG_TIMEOUT)?;
    log.cut.entries = keep_latest(&mut log.entries, args.limit);
    let lines = log.lines.get_or_insert_default();
    if let Some(nodes) = &noderange
        && args.grep.is_empty()
        && !args.failed
    {
        let unread_ms = log.cut.unread_until.as_deref().and_then(ms_of).map_or(0, |at_ms| at_ms + 1_000);
        history::complete(cx, lines, nodes, since_ms.max(unread_ms), &filter)?;
    }
    // A summary leaves out no failure and no outage.
    let is_essential = |line: &mut LogLine| args.summary && (line.outcome != Outcome::Done || line.is_outage());
    let essential: Vec<_> = lines.extract_if(.., is_essential).collect();
    log.cut.lines = keep_latest(lines, args.limit);
    if !essential.is_empty() {
        lines.extend(essential);
        lines.sort_by_key(|line| line.at_ms);
    }
    let table = Table { clock: &clock, is_wide, has_header: cx.header };
    let mut notes = missing(cx.format, &clock, &log, args.limit);
    if log.cut.dropped_until.is_some() {
        warn_about_damage(cx)?;
    }
    if !args.grep.is_empty() && log.lines.as_ref().is_some_and(Vec::is_empty) {
        notes.push(
            "the values of rapid attribute writes are not searched; to list them: collective attrib history NODE"
                .to_owned(),
        );
    }
    if args.summary {
        summary::print(cx, table, (&log, since_ms), noderange, notes.len())?;
    } else if is_text {
        cx.print_text(&table.text(log.lines.iter().flatten()))?;
        if log.lines.as_ref().is_some_and(Vec::is_empty) {
            notes.push(
                since.map_or_else(
                    || "no records match".to_owned(),
                    |it| format!("no records since {}", clock.words(it)),
                ),
            );
        }
    } else {
        cx.print(&Response::Log(log), Form::Plain)?;
    }
    notes.iter().try_for_each(|note| cx.note(note))?;
    Ok(0)
}

/// Names the members that have lost records. The response to a search has only the time.
fn warn_about_damage(cx: &mut Context<'_, '_>) -> Result<(), Failure> {
    let health = cx.call_optional(call::Status, ANSWER_TIMEOUT).map(|status| status.health).unwrap_or_default();
    for finding in health.iter().filter(|finding| finding.is(Check::AuditLogDamaged)) {
        cx.note(Note::caution(format!("records are lost: {}", finding.message)))?;
    }
    Ok(())
}

/// Drops all but the last items. Returns how many it dropped.
fn keep_latest<T>(items: &mut Vec<T>, limit: usize) -> usize {
    items.drain(..items.len().saturating_sub(limit)).count()
}

/// Returns a note for each reason why the output may be incomplete, with a hint on how to see the rest.
fn missing(format: Format, clock: &Clock, log: &Log, limit: usize) -> Notes {
    let mut notes = Notes::new();
    let cut = &log.cut;
    let has_lines = !matches!(format, Format::Jsonl | Format::Names | Format::Fold);
    if cut.lines > 0 && has_lines {
        notes.push(Note::notice(format!(
            "{} not shown; to see all: -n {}",
            count(cut.lines, "older line"),
            limit + cut.lines
        )));
    }
    if cut.entries > 0 {
        notes.push(Note::notice(format!(
            "older entries not shown: {}; to see all: -n {}",
            cut.entries,
            limit + cut.entries
        )));
    }
    if let Some(until) = cut.unread_until.as_deref().and_then(ms_of) {
        let (words, exact) = (clock.words(until), clock.exact(until));
        notes.push(Note::notice(format!(
            "records up to {words} exceed the read limit; to see them, use --until {exact} or a larger -n"
        )));
    }
    if let Some(until) = &cut.dropped_until {
        let why = "they are deleted after the retention period, at the size limit, or if they are damaged";
        notes.push(Note::caution(format!("records before {} may be missing: {why}", clock.words_for(until))));
    }
    let names = |members: &[MemberName]| fold_for_people(members.iter().map(MemberName::as_str));
    if !log.silent.is_empty() {
        notes.push(Note::caution(format!(
            "incomplete: no response from {}; records stored only there are missing",
            names(&log.silent)
        )));
    }
    notes
}
