//! `collective voters`: shows the voters, or changes their target number.

use std::time::Duration;

use clap::Args;
use collective_api::{Note, Request, call};
use serde_json::{Map, json};

use crate::context::{ANSWER_TIMEOUT, Context, Failure};
use crate::membership::note_even_votes;
use crate::options::duration;
use crate::timeouts::EPOCH_TIMEOUT;

#[derive(Debug, Args)]
pub(crate) struct VotersArgs {
    /// Target number of voters; 0 means every member that was not invited as nonvoting
    #[arg(long, value_name = "N")]
    ideal: Option<usize>,
    /// Replace a voter that has been down for this long, such as 10m; 0s means never
    #[arg(long, value_name = "TIME", value_parser = duration)]
    replace_after: Option<Duration>,
}

/// Prints the voters, or changes how many there should be.
pub(crate) fn run(cx: &mut Context<'_, '_>, args: VotersArgs) -> Result<u8, Failure> {
    let VotersArgs { ideal, replace_after } = args;
    let replace_after_ms = replace_after.map(|after| u64::try_from(after.as_millis()).unwrap_or(u64::MAX));
    // Two voters tolerate no failure either.
    let loses_tolerance = ideal == Some(1)
        && cx
            .call_optional(call::Members { expression: None }, ANSWER_TIMEOUT)
            .is_some_and(|found| found.members.iter().filter(|member| member.votes).count() > 2);
    let code = if ideal.is_none() && replace_after.is_none() && cx.prints_json() {
        show_as_json(cx)?
    } else {
        cx.change(&Request::Voters(call::Voters { ideal, replace_after_ms }), EPOCH_TIMEOUT)?
    };
    if loses_tolerance {
        cx.note(
            Note::caution(
                "all other members lose their votes, so the collective stops whenever its one voter is down. To \
                 tolerate a failure",
            )
            .with_command("collective voters --ideal 3"),
        )?;
    }
    // The answer itself warns of an even number.
    if ideal.is_none_or(|ideal| ideal == 0 || !ideal.is_multiple_of(2)) {
        note_even_votes(cx)?;
    }
    Ok(code)
}

/// Prints the report on the voters with the keys of `voter-settings`.
fn show_as_json(cx: &mut Context<'_, '_>) -> Result<u8, Failure> {
    let report = cx.call(call::Voters { ideal: None, replace_after_ms: None }, EPOCH_TIMEOUT)?;
    let settings = cx.call(call::VoterSettings, ANSWER_TIMEOUT)?;
    report.notes.iter().try_for_each(|note| cx.note(note))?;

    // The report comes last, so that its `schema` counts.
    let mut keys = Map::new();
    for part in [json!(settings), json!(report)] {
        keys.extend(part.as_object().cloned().unwrap_or_default());
    }
    cx.print_json(&keys)?;
    Ok(0)
}
