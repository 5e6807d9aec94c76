//! `collective events`: prints or follows the event log of one member or of all members.

use std::collections::BTreeMap;
use std::time::{Duration, Instant, SystemTime};

use clap::Args;
use collective_api::{ErrorCode, EventKind, Events, LoggedEvent, Note, Refusal, Response, call};
use collective_types::name::MemberName;

use crate::context::{ANSWER_TIMEOUT, Context, Failure, parse_time, refuse};
use crate::membership::live_members;
use crate::options::Format;
use crate::polling::{is_transient, pause};
use crate::render::Form;

/// How often `events -f` checks for new events.
const FOLLOW_INTERVAL: Duration = Duration::from_millis(250);
/// How long `events -f` waits for a member to come back, unless `--timeout` sets another time.
const RECONNECT_WITHIN: Duration = Duration::from_secs(60);

#[derive(Debug, Args)]
pub(crate) struct EventsArgs {
    /// Merge the events of all reachable members, in order
    #[arg(short, long, conflicts_with = "after")]
    all: bool,
    /// Only show events since a time such as 2026-11-21T09:15:00Z, or an age such as 10m
    #[arg(long, value_name = "TIME")]
    since: Option<String>,
    /// Only show events after this sequence number
    #[arg(long, value_name = "SEQ")]
    after: Option<u64>,
    /// Only show events of these kinds
    #[arg(long, value_name = "KIND", value_delimiter = ',')]
    kind: Vec<String>,
    /// Only show the last N events
    #[arg(short = 'n', long, value_name = "N")]
    limit: Option<usize>,
    /// Keep running and print new events
    #[arg(short, long)]
    follow: bool,
}

/// Prints the events, and with `-f` also new ones.
pub(crate) fn run(cx: &mut Context<'_, '_>, args: &EventsArgs) -> Result<u8, Failure> {
    let since = args.since.as_deref().map(|text| parse_time(text, "--since")).transpose()?;
    let kinds = args.kind.iter().map(|word| kind(word)).collect::<Result<Vec<_>, _>>()?;
    let mut reader = Reader { is_of_all: args.all, kinds, limit: args.limit, since, cursors: BTreeMap::new() };
    reader.cursors.extend(args.after.map(|after| (None, after)));
    let mut found = reader.read(cx)?;
    if !args.follow {
        cx.print(&Response::Events(found), Form::Plain)?;
        return Ok(0);
    }
    if cx.format == Format::Json {
        // Output that is read while it grows has one document on each line.
        cx.format = Format::Jsonl;
    }
    reader.limit = None;
    loop {
        if cx.format == Format::Jsonl
            && let Some(gap) = found.gap.take()
        {
            found.events.insert(0, *gap);
        }
        if !found.events.is_empty() {
            cx.print(&Response::Events(found), Form::Plain)?;
            cx.io.stdout.flush()?;
        }
        pause(FOLLOW_INTERVAL)?;
        found = reader.read_patiently(cx)?;
    }
}

/// Reads events incrementally.
struct Reader {
    is_of_all: bool,
    kinds: Vec<EventKind>,
    limit: Option<usize>,
    since: Option<SystemTime>,
    /// Where to continue, by member. None is the member that answers.
    cursors: BTreeMap<Option<MemberName>, u64>,
}

impl Reader {
    /// Like [`Self::read`], but waits for a member that restarts.
    fn read_patiently(&mut self, cx: &mut Context<'_, '_>) -> Result<Events, Failure> {
        let until = Instant::now() + cx.timeout.unwrap_or(RECONNECT_WITHIN);
        let mut is_reported = false;
        loop {
            match self.read(cx) {
                Err(Failure::Refused(refusal)) if is_temporary(&refusal) && Instant::now() < until => {
                    if !is_reported {
                        cx.note(format!("{}; retrying", refusal.message))?;
                        is_reported = true;
                    }
                    pause(FOLLOW_INTERVAL)?;
                }
                result => return result,
            }
        }
    }

    /// Returns the new events, and warns of gaps.
    fn read(&mut self, cx: &mut Context<'_, '_>) -> Result<Events, Failure> {
        let members = if self.is_of_all { live_members(cx)? } else { vec![None] };
        let mut all = Events::default();
        for member in members {
            let mut found = match (self.read_member(cx, &member), &member) {
                // The events of the others are still shown.
                (Err(Failure::Refused(refusal)), Some(name)) => {
                    cx.note(format!("{name}: {}", refusal.message))?;
                    continue;
                }
                (found, _) => found?,
            };
            found.events.iter_mut().chain(found.gap.as_deref_mut()).for_each(|event| event.seen_by.clone_from(&member));
            if let Some(gap) = found.gap {
                let prefix = member.as_ref().map(|name| format!("{name}: ")).unwrap_or_default();
                writeln!(cx.io.stderr, "{}", Note::caution(format!("{prefix}{}", gap.message)))?;
                all.gap = Some(gap);
            }
            if member.is_none() {
                all.cursor = found.cursor;
            }
            all.events.extend(found.events);
        }
        all.events.retain(|event| is_since(event, self.since));
        all.events.sort_by(|a, b| a.time.cmp(&b.time));
        let surplus = self.limit.map_or(0, |limit| all.events.len().saturating_sub(limit));
        all.events.drain(..surplus);
        Ok(all)
    }

    fn read_member(&mut self, cx: &mut Context<'_, '_>, member: &Option<MemberName>) -> Result<Events, Failure> {
        let after = self.cursors.get(member).copied();
        let found = self.request(cx, member, after)?;
        if let Some(cursor) = found.cursor.or(found.events.last().map(|event| event.seq)) {
            self.cursors.insert(member.clone(), cursor);
        }
        Ok(found)
    }

    fn request(
        &self,
        cx: &mut Context<'_, '_>,
        member: &Option<MemberName>,
        after: Option<u64>,
    ) -> Result<Events, Failure> {
        let call = call::Events { after, kinds: self.kinds.clone(), limit: self.limit };
        match member {
            Some(member) => cx.call(call::At { member: member.clone(), call }, ANSWER_TIMEOUT),
            None => cx.call(call, ANSWER_TIMEOUT),
        }
    }
}

/// Returns whether following may succeed later. A member needs quorum to check a token.
fn is_temporary(refusal: &Refusal) -> bool {
    is_transient(refusal) || refusal.code == ErrorCode::NoQuorum
}

/// Parses the name of a kind of event.
fn kind(word: &str) -> Result<EventKind, Failure> {
    EventKind::from_word(word).ok_or_else(|| {
        let words: Vec<_> = EventKind::ALL.iter().map(|kind| kind.word()).collect();
        refuse(ErrorCode::Usage, format!("unknown event kind {word:?}"), format!("valid kinds: {}", words.join(", ")))
    })
}

/// Returns whether an event happened since a given time. An event without a readable time counts, too.
fn is_since(event: &LoggedEvent, since: Option<SystemTime>) -> bool {
    let Some(since) = since else { return true };
    humantime::parse_rfc3339_weak(&event.time).map_or(true, |time| time >= since)
}
