//! `what-if`: what happens if servers fail, on the live collective.

mod losses;
mod model;
mod simulate;

use std::path::PathBuf;

use clap::Args;
use collective_api::{Forecast, Request, Response, Tolerance};
use collective_types::count::count;
use collective_types::name::MemberName;

use crate::context::{ANSWER_TIMEOUT, Context, Failure, unexpected};
use crate::format::fold_for_people;
use crate::options::Format;
use crate::render::{Form, shortened};
use crate::text::Text;

/// What `collective what-if` is told.
#[derive(Debug, Args)]
#[command(after_help = "\
With --simulate, the simulator plays the faults of a scenario file on members with the votes and the
timing of yours, and on up to 200 nodes with the same candidates, called n0, n1 and so on. Members
that are down stay down. It tries a write on each member every second, and says what users lose and
for how long; -v adds the simulator's own report. The file has no [mesh], and names your members; a
step says what else must hold:

[[fault]]
at = \"10s\"
for = \"30s\"
split = [[\"mgt1\"], [\"mgt2\", \"mgt3\"]]

[[step]]
at = \"20s\"
quorate = [\"mgt2\"]

Exit codes with --simulate: 0 nothing is lost; 1 for a while no server can write, or nodes wait for a
manager longer than a takeover; 3 a step did not hold; 2 or 4 the collective broke a promise; 65 the
file has a mistake.")]
#[group(required = true, multiple = false)]
pub(crate) struct WhatIfArgs {
    /// The members, as in `collective members`
    #[arg(long, value_name = "MEMBERS")]
    lose: Option<String>,
    /// Play the faults in this scenario file; - is standard input
    #[arg(long, value_name = "FILE")]
    simulate: Option<PathBuf>,
}

/// Prints what happens if members are lost. The exit code is 0 if writing goes on and every node keeps a manager.
pub(crate) fn what_if(cx: &mut Context<'_, '_>, args: &WhatIfArgs) -> Result<u8, Failure> {
    if let Some(faults) = &args.simulate {
        return simulate::simulate(cx, faults);
    }
    let lose = args.lose.as_deref().unwrap_or_default();
    let lost = Request::Members { expression: Some(lose.to_owned()) };
    let Response::Members(lost) = cx.ask(&lost, ANSWER_TIMEOUT)? else { return Err(unexpected()) };
    let lost: Vec<_> = lost.members.into_iter().map(|member| member.name).collect();
    let forecast = forecast(cx, lost)?;
    let is_good = forecast.quorum.is_none_or(|then| then.quorate) && forecast.stranded.is_empty();
    if matches!(cx.format, Format::Table | Format::Wide) {
        let tolerance = match cx.ask_besides(&Request::Quorum { without: Some(lose.to_owned()) }, ANSWER_TIMEOUT) {
            Some(Response::Quorum(report)) => report.tolerance_then,
            _ => None,
        };
        cx.print_text(&text(&forecast, tolerance.as_ref()))?;
    } else {
        cx.print(&Response::Forecast(forecast), Form::Plain)?;
    }
    Ok(u8::from(!is_good))
}

/// Notes which nodes nobody can take over from a member, before it gives them up.
pub(crate) fn note_stranded(cx: &mut Context<'_, '_>, name: &MemberName) -> Result<(), Failure> {
    // A member of an older release cannot tell.
    let Ok(forecast) = forecast(cx, vec![name.clone()]) else { return Ok(()) };
    stranded(&forecast).iter().try_for_each(|line| cx.note(line))
}

fn forecast(cx: &mut Context<'_, '_>, lose: Vec<MemberName>) -> Result<Forecast, Failure> {
    match cx.ask(&Request::WhatIf { lose }, ANSWER_TIMEOUT)? {
        Response::Forecast(forecast) => Ok(forecast),
        _ => Err(unexpected()),
    }
}

fn text(forecast: &Forecast, tolerance: Option<&Tolerance>) -> String {
    let mut text = Text::default();
    if let Some(then) = forecast.quorum {
        let votes = format!("{} of {}, {} needed", then.votes, count(then.expected, "vote"), then.needed);
        let weak = tolerance.and_then(Tolerance::weak_spots).map(|spots| format!("; {spots}")).unwrap_or_default();
        text.line(match (then.quorate, tolerance.map(|tolerance| tolerance.servers)) {
            (false, _) => format!("Writing and managing stop: {votes}."),
            (true, _) if then.failure_tolerance == 0 => {
                format!("Writing goes on: {votes}. No further server may fail.")
            }
            (true, None) => format!("Writing goes on: {votes}."),
            (true, Some(0)) => format!("Writing goes on: {votes}. Not every further server may fail{weak}."),
            (true, Some(more)) => format!("Writing goes on: {votes}. {} more may fail{weak}.", count(more, "server")),
        });
        if !then.quorate {
            return text.finish();
        }
    }
    for moves in &forecast.moves {
        text.line(format!(
            "{} from {} to {}: {}",
            moved(moves.nodes.len()),
            moves.from,
            moves.to,
            shortened(&moves.folded)
        ));
    }
    stranded(forecast).iter().for_each(|line| text.line(line));
    if forecast.moves.is_empty() && forecast.stranded.is_empty() {
        text.line("No node moves.");
    }
    text.finish()
}

fn moved(nodes: usize) -> String {
    format!("{} {}", count(nodes, "node"), if nodes == 1 { "moves" } else { "move" })
}

fn stranded(forecast: &Forecast) -> Vec<String> {
    let line = |group: &collective_api::StrandedNodes| {
        let (nodes, names) = (count(group.nodes.len(), "node"), shortened(&group.folded));
        let get = if group.nodes.len() == 1 { "gets" } else { "get" };
        if !group.draining.is_empty() {
            let draining = fold_for_people(group.draining.iter().map(|member| member.as_str()));
            let is = if group.draining.len() == 1 { "is" } else { "are" };
            return format!(
                "{nodes} {get} no manager, because {draining} {is} draining: {names}; to end that: collective undrain {draining}"
            );
        }
        format!(
            "{nodes} {get} no manager, because only {} may manage: {names}; to allow others: collective attrib '{names}' collective.managercandidates=MEMBERS",
            group.allowed
        )
    };
    forecast.stranded.iter().map(line).collect()
}
