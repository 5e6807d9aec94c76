//! Queries about the members of the collective, and the checks that follow a membership change.

use std::time::{Duration, Instant};

use collective_api::call::Call;
use collective_api::{ErrorCode, MemberStatus, Note, call};
use collective_types::name::MemberName;

use crate::context::{ANSWER_TIMEOUT, Context, Failure, refuse};

/// The timeout for optional queries to another member.
const MEMBER_TIMEOUT: Duration = Duration::from_secs(2);
/// How long a member may take to store a committed roster, and how often this is checked.
pub(crate) const STORED_WITHIN: Duration = Duration::from_secs(5);
pub(crate) const STORED_INTERVAL: Duration = Duration::from_millis(10);

/// Returns the name of this member.
pub(crate) fn own_name(cx: &mut Context<'_, '_>) -> Result<MemberName, Failure> {
    let status = cx.call(call::Status, ANSWER_TIMEOUT)?;
    status.me.ok_or_else(|| {
        refuse(ErrorCode::NotFound, "this member was removed from the collective", "for details: collective status")
    })
}

/// Returns the members that can be queried. Each is addressed by its name, including this one.
pub(crate) fn live_members(cx: &mut Context<'_, '_>) -> Result<Vec<Option<MemberName>>, Failure> {
    let found = cx.call(call::Members { expression: None }, ANSWER_TIMEOUT)?;
    Ok(found.members.into_iter().filter(|member| member.is_alive()).map(|member| Some(member.name)).collect())
}

/// Asks each live member about itself. One that does not answer gets a note, which ends with `missing`.
pub(crate) fn query_members<C: Call + Clone>(
    cx: &mut Context<'_, '_>,
    call: C,
    missing: &str,
) -> Result<Vec<C::Output>, Failure> {
    if cx.is_relayed() {
        return Ok(vec![cx.call(call, ANSWER_TIMEOUT)?]);
    }
    let mut answers = Vec::new();
    for member in live_members(cx)?.into_iter().flatten() {
        match cx.call(call::At { member: member.clone(), call: call.clone() }, MEMBER_TIMEOUT) {
            Ok(answer) => answers.push(answer),
            // A permission error applies to all members alike.
            Err(Failure::Refused(refusal)) if refusal.code == ErrorCode::Permission => {
                cx.note(format!("cannot query the members: {}", refusal.message))?;
                break;
            }
            Err(Failure::Refused(_)) => cx.note(format!("{member} did not respond; {missing}"))?,
            Err(failure) => return Err(failure),
        }
    }
    Ok(answers)
}

/// Applies an operation to each selected member in turn. The expression is a name, or a noderange as in `collective
/// members`.
pub(crate) fn for_each_member(
    cx: &mut Context<'_, '_>,
    expression: &str,
    act: impl Fn(&mut Context<'_, '_>, &str) -> Result<u8, Failure>,
) -> Result<u8, Failure> {
    if !expression.contains(['[', ',', '~', '@', '(', ':']) && !matches!(expression, "all" | "everything") {
        return act(cx, expression);
    }
    let request = call::Members { expression: Some(expression.to_owned()) };
    let found = cx.call(request, ANSWER_TIMEOUT)?;
    for member in found.members {
        act(cx, member.name.as_str())?;
    }
    Ok(0)
}

/// Returns the warning that the number of votes is even: now, or once these members have left for good.
pub(crate) fn even_votes(cx: &mut Context<'_, '_>, without: Option<String>) -> Option<String> {
    let report = cx.call_optional(call::Quorum { without }, ANSWER_TIMEOUT)?;
    report.even_votes.map(|finding| format!("{}. {}", finding.message, finding.hint))
}

/// Warns after a change of members if the number of votes is even.
pub(crate) fn note_even_votes(cx: &mut Context<'_, '_>) -> Result<(), Failure> {
    even_votes(cx, None).map_or(Ok(()), |warning| cx.note(Note::caution(warning)))
}

/// Waits until this member's roster reflects a change to another member. It stores the new roster only after a majority
/// has accepted the change, so an immediate query could return the old one.
///
/// Returns false if the time ran out.
pub(crate) fn await_roster(
    cx: &mut Context<'_, '_>,
    name: &str,
    is_old: impl Fn(&MemberStatus) -> bool,
) -> Result<bool, Failure> {
    let limit = cx.timeout.unwrap_or(STORED_WITHIN).min(STORED_WITHIN);
    let until = Instant::now() + limit;
    while let Some(found) = cx.call_optional(call::Members { expression: Some(name.to_owned()) }, limit)
        && found.members.iter().any(|member| member.name.as_str() == name && is_old(member))
    {
        if Instant::now() >= until {
            cx.note(
                Note::notice(format!(
                    "the change was committed, but this member still shows the old state of {name}; check again"
                ))
                .with_command("collective status"),
            )?;
            return Ok(false);
        }
        std::thread::sleep(STORED_INTERVAL);
    }
    Ok(true)
}
