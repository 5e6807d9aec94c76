//! `collective what-if`: predicts the effect of member failures on the live collective.

mod losses;
mod model;
mod simulate;

use std::path::PathBuf;

use clap::Args;
use collective_api::{Forecast, Response, Tolerance, call};
use collective_types::count::count;

use crate::context::{ANSWER_TIMEOUT, Context, Failure};
use crate::options::Format;
use crate::render::{Form, shortened};
use crate::stranded::describe_stranded;
use crate::text::Text;

/// The arguments of `collective what-if`.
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
pub(crate) fn run(cx: &mut Context<'_, '_>, args: &WhatIfArgs) -> Result<u8, Failure> {
    if let Some(faults) = &args.simulate {
        return simulate::simulate(cx, faults);
    }
    let lose = args.lose.as_deref().unwrap_or_default();
    let lost = call::Members { expression: Some(lose.to_owned()) };
    let lost = cx.call(lost, ANSWER_TIMEOUT)?;
    let lost: Vec<_> = lost.members.into_iter().map(|member| member.name).collect();
    let forecast = cx.call(call::WhatIf { lose: lost }, ANSWER_TIMEOUT)?;
    let is_good = forecast.quorum.is_none_or(|then| then.quorate) && forecast.stranded.is_empty();
    if matches!(cx.format, Format::Table | Format::Wide) {
        let report = cx.call_optional(call::Quorum { without: Some(lose.to_owned()) }, ANSWER_TIMEOUT);
        let tolerance = report.and_then(|report| report.tolerance_then);
        cx.print_text(&text(&forecast, tolerance.as_ref()))?;
    } else {
        cx.print(&Response::Forecast(forecast), Form::Plain)?;
    }
    Ok(u8::from(!is_good))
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
    describe_stranded(forecast).iter().for_each(|line| text.line(line));
    if forecast.moves.is_empty() && forecast.stranded.is_empty() {
        text.line("No node moves.");
    }
    text.finish()
}

fn moved(nodes: usize) -> String {
    format!("{} {}", count(nodes, "node"), if nodes == 1 { "moves" } else { "move" })
}
