//! `collective drain`: moves all nodes off members and waits until that is complete.

use std::time::{Duration, Instant};

use clap::Args;
use collective_api::{Check, Done, ErrorCode, MemberStatus, Note, Question, Request, Response, Topic, call};
use collective_types::count::count;
use collective_types::roster::Role;

use crate::context::{ANSWER_TIMEOUT, Context, Failure, member, refuse};
use crate::membership::for_each_member;
use crate::timeouts::EPOCH_TIMEOUT;

/// How long a member may take to be drained, and how often this is checked. Actions may take long.
const DRAIN_TIMEOUT: Duration = Duration::from_mins(10);
const DRAIN_INTERVAL: Duration = Duration::from_millis(200);
/// After this time, nodes that have not moved may be stuck.
const STUCK_AFTER: Duration = Duration::from_secs(3);

#[derive(Debug, Args)]
pub(crate) struct DrainArgs {
    /// Member name, or a range of members such as 'mgt[1-3]'
    member: String,
    /// Cancel running actions instead of waiting for them
    #[arg(long)]
    now: bool,
    /// Do not ask, even if no member would be left to manage nodes
    #[arg(short, long)]
    yes: bool,
}

/// Drains the members one after the other.
pub(crate) fn run(cx: &mut Context<'_, '_>, args: DrainArgs) -> Result<u8, Failure> {
    if cx.is_open(Topic::LastManager) {
        confirm_last_managers(cx, &args.member)?;
    }
    for_each_member(cx, &args.member, |cx, name| drain(cx, name, args.now))
}

/// Asks before the last members that can manage nodes are drained.
fn confirm_last_managers(cx: &mut Context<'_, '_>, expression: &str) -> Result<(), Failure> {
    let chosen = match cx.call(call::Members { expression: Some(expression.to_owned()) }, ANSWER_TIMEOUT) {
        // The drain itself reports a wrong name.
        Err(Failure::Refused(refusal)) if refusal.code == ErrorCode::NotFound => return Ok(()),
        found => found?,
    };
    let status = cx.call(call::Status, ANSWER_TIMEOUT)?;
    let is_chosen = |member: &&MemberStatus| chosen.members.iter().any(|it| it.name == member.name);
    let (drained, others): (Vec<_>, Vec<_>) = status.members.iter().partition(is_chosen);
    // The members of a site manage only its nodes, and the other members only the rest.
    let site_of = |member: &MemberStatus| status.sites.iter().position(|site| site.members.contains(&member.name));
    let mut nodes = 0;
    for member in drained {
        if !others.iter().any(|other| can_take_over(other) && site_of(other) == site_of(member)) {
            nodes += member.manages;
        }
    }
    if nodes == 0 {
        return Ok(());
    }
    cx.confirm(&Question::new(
        Topic::LastManager,
        format!("No member would be left to manage {}", count(nodes, "node")),
    ))
}

fn can_take_over(member: &MemberStatus) -> bool {
    member.is_alive() && !member.draining && member.role != Role::Witness
}

/// Makes a member hand over its nodes, and waits until it has none. Unless they are cancelled `now`, running actions
/// there end first.
fn drain(cx: &mut Context<'_, '_>, name: &str, now: bool) -> Result<u8, Failure> {
    let target = member(name)?;
    let (start, limit) = (Instant::now(), cx.timeout.unwrap_or(DRAIN_TIMEOUT));
    let mut drained =
        Done::try_from(cx.request(&Request::Drain(call::Drain { member: target, drain: true, now }), EPOCH_TIMEOUT)?)?;
    // Print the notes before waiting, because they may make the user cancel the drain.
    std::mem::take(&mut drained.notes).iter().try_for_each(|note| cx.note(note))?;
    let mut reported = Vec::new();
    let mut has_reported_stuck = false;
    loop {
        let running = if now { Vec::new() } else { running_on(cx, name)? };
        if running != reported && !running.is_empty() {
            cx.note(format!("waiting for {}", running.join(", ")))?;
        }
        let nodes = managed_by(cx, name)?;
        if running.is_empty() && nodes == 0 {
            return cx.print_change(&Response::Done(drained));
        }
        if running.is_empty() && !has_reported_stuck && start.elapsed() > STUCK_AFTER {
            has_reported_stuck = note_stuck_services(cx)?;
        }
        if start.elapsed() + DRAIN_INTERVAL > limit {
            let left = if running.is_empty() { count(nodes, "node") } else { running.join(", ") };
            let message = format!("timed out draining {name}: it accepts no new nodes, but still has {left}");
            let hint =
                format!("increase --timeout, or cancel the running actions: collective member drain {name} --now");
            return Err(refuse(ErrorCode::TimedOut, message, hint));
        }
        reported = running;
        std::thread::sleep(DRAIN_INTERVAL);
    }
}

/// Prints the alerts about services that cannot be stopped, and returns whether there are any.
fn note_stuck_services(cx: &mut Context<'_, '_>) -> Result<bool, Failure> {
    let mut alerts = cx.call(call::Status, ANSWER_TIMEOUT)?.health;
    alerts.retain(|alert| alert.is(Check::ServiceStuck));
    for alert in &alerts {
        cx.note(Note::notice(format!("{}. {}", alert.message, alert.hint)))?;
    }
    Ok(!alerts.is_empty())
}

/// Returns the running actions of a member. A member that is down reports none.
fn running_on(cx: &mut Context<'_, '_>, name: &str) -> Result<Vec<String>, Failure> {
    match cx.call(call::Running { member: member(name)? }, ANSWER_TIMEOUT) {
        Ok(ran) => Ok(ran.results.into_iter().flat_map(|result| result.output).collect()),
        Err(Failure::Refused(_)) => Ok(Vec::new()),
        Err(failure) => Err(failure),
    }
}

/// Returns how many nodes a member manages.
fn managed_by(cx: &mut Context<'_, '_>, name: &str) -> Result<usize, Failure> {
    let request = call::Members { expression: Some(name.to_owned()) };
    let found = cx.call(request, ANSWER_TIMEOUT)?;
    Ok(found.members.iter().map(|member| member.manages).sum())
}
