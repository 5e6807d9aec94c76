//! What several commands share: how long they wait, when they ask, and how they are interrupted.

use std::io;
use std::thread::sleep;
use std::time::{Duration, SystemTime};

use collective_api::{ErrorCode, Refusal, Request, Response};
use collective_types::count::count;
use collective_types::name::MemberName;
use rustix::event::{PollFd, PollFlags, Timespec, poll};
use tokio::signal::unix::{SignalKind, signal};

use super::context::{ANSWER_TIMEOUT, Context, Failure, refuse, unexpected};

/// How long a write may take: a majority has to store it.
pub(super) const WRITE_TIMEOUT: Duration = Duration::from_secs(10);

/// The same for a change of thousands of nodes, also on busy servers.
pub(super) const MANY_TIMEOUT: Duration = Duration::from_secs(60);

/// How long a search through all changes may take.
pub(super) const PAST_TIMEOUT: Duration = Duration::from_secs(60);

/// How long another member may take with an answer that only adds to what is shown.
const MEMBER_TIMEOUT: Duration = Duration::from_secs(2);

/// What a shell adds to the number of the signal that ended a command, for the exit code.
pub(super) const SIGNALED: i32 = 128;

/// The note for an answer without quorum.
pub(super) const OWN_COPY: &str = "this is the member's own copy";

/// Asks for confirmation if a command affects more nodes than `-m` allows. Returns whether so many are allowed: without
/// `-m`, the daemon's own limit applies.
pub(super) fn ask_above(cx: &mut Context<'_, '_>, max: Option<usize>, nodes: &str) -> Result<bool, Failure> {
    let Some(max) = max else { return Ok(false) };
    let request = Request::Expand { expression: nodes.to_owned(), stale: false };
    let Response::Nodes(found) = cx.ask(&request, ANSWER_TIMEOUT)? else { return Err(unexpected()) };
    let message = format!("{nodes} means {}, and at most {max} are allowed by -m", count(found.nodes.len(), "node"));
    if found.nodes.len() <= max || cx.confirm(&format!("{message}. Go on?"))? {
        return Ok(true);
    }
    Err(refuse(ErrorCode::NeedsForce, message, "name fewer nodes, or raise -m; nothing was changed"))
}

/// Returns whether somebody would see a question and can answer it.
pub(super) const fn is_attended(cx: &Context<'_, '_>) -> bool {
    cx.io.stdin_is_terminal && cx.io.is_watched
}

/// Sends a change. If it is refused because it affects very many nodes, it needs `yes` or a confirmation.
pub(super) fn change_many(
    cx: &mut Context<'_, '_>,
    request: impl Fn(bool) -> Request,
    yes: bool,
) -> Result<u8, Failure> {
    // Who allows it in advance expects many.
    match cx.change(&request(yes), if yes { MANY_TIMEOUT } else { WRITE_TIMEOUT }) {
        Err(Failure::Refused(refusal)) if refusal.code == ErrorCode::NeedsForce && !yes && !refusal.needs_flag => {
            if cx.confirm(&format!("{}. Go on?", refusal.message))? {
                cx.change(&request(true), MANY_TIMEOUT)
            } else {
                Err(refusal.into())
            }
        }
        done => done,
    }
}

/// Returns whether a refusal may be temporary.
pub(super) fn may_pass(refusal: &Refusal) -> bool {
    matches!(refusal.code, ErrorCode::Unreachable | ErrorCode::TimedOut | ErrorCode::TryAgain)
}

/// Waits, and fails at once if the output has no reader any more, because a pipe or terminal was closed.
pub(super) fn pause(wait: Duration) -> io::Result<()> {
    let stdout = rustix::stdio::stdout();
    // No events are requested: `poll` reports a closed stream in any case.
    let mut watched = [PollFd::new(&stdout, PollFlags::empty())];
    let limit = Timespec::try_from(wait).ok();
    match poll(&mut watched, limit.as_ref()) {
        Ok(0) => Ok(()),
        Ok(_) if watched[0].revents().intersects(PollFlags::ERR | PollFlags::HUP) => {
            Err(io::ErrorKind::BrokenPipe.into())
        }
        // There is no stdout, or a signal arrived.
        _ => {
            sleep(wait);
            Ok(())
        }
    }
}

/// Returns the members that can be asked about themselves. Each is asked by its name, this one too.
pub(super) fn live_members(cx: &mut Context<'_, '_>) -> Result<Vec<Option<MemberName>>, Failure> {
    let Response::Members(found) = cx.ask(&Request::Members { expression: None }, ANSWER_TIMEOUT)? else {
        return Err(unexpected());
    };
    Ok(found.members.into_iter().filter(|member| member.state == "alive").map(|member| Some(member.name)).collect())
}

/// Asks each live member about itself. One that does not answer gets a note, which ends with `missing`.
pub(super) fn ask_members(
    cx: &mut Context<'_, '_>,
    question: &Request,
    missing: &str,
) -> Result<Vec<Response>, Failure> {
    if cx.asks_other_member() {
        return Ok(vec![cx.ask(question, ANSWER_TIMEOUT)?]);
    }
    let mut answers = Vec::new();
    for member in live_members(cx)?.into_iter().flatten() {
        match cx.ask(&Request::At { member: member.clone(), question: Box::new(question.clone()) }, MEMBER_TIMEOUT) {
            Ok(answer) => answers.push(answer),
            // Who may not ask one member may ask none.
            Err(Failure::Refused(refusal)) if refusal.code == ErrorCode::Permission => {
                cx.note(&format!("no member was asked: {}", refusal.message))?;
                break;
            }
            Err(Failure::Refused(_)) => cx.note(&format!("{member} did not answer; {missing}"))?,
            Err(failure) => return Err(failure),
        }
    }
    Ok(answers)
}

/// Waits for a signal to end; none if the system does not allow it.
pub(super) fn interrupted() -> Option<SignalKind> {
    let runtime = tokio::runtime::Builder::new_current_thread().enable_all().build().ok()?;
    runtime.block_on(async {
        let mut interrupt = signal(SignalKind::interrupt()).ok()?;
        let mut terminate = signal(SignalKind::terminate()).ok()?;
        let mut hangup = signal(SignalKind::hangup()).ok()?;
        Some(tokio::select! {
            _ = interrupt.recv() => SignalKind::interrupt(),
            _ = terminate.recv() => SignalKind::terminate(),
            _ = hangup.recv() => SignalKind::hangup(),
        })
    })
}

/// Returns a number that no other request has.
pub(super) fn own_number() -> u64 {
    let since = SystemTime::now().duration_since(SystemTime::UNIX_EPOCH).unwrap_or_default();
    u64::from(std::process::id()) << 32 | u64::from(since.subsec_nanos())
}
