//! `collective what-if`: predicts the effect of member failures on the live collective.

mod model;
mod simulate;
mod survey;

use std::path::PathBuf;

use clap::{ArgGroup, Args};
use collective_api::{Forecast, QuorumReport, Response, SiteForecast, Tolerance, call};
use collective_nodes::noderange::with_dashes;
use collective_types::count::count;
use collective_types::name::MemberName;

use crate::context::{ANSWER_TIMEOUT, Context, Failure};
use crate::options::Format;
use crate::render::{Form, shortened};
use crate::stranded::describe_stranded;
use crate::text::Text;

/// The arguments of `collective what-if`.
#[derive(Debug, Args)]
#[command(after_help = "\
Without an option, every single member failure and every partition of a site is tried, and the weak
points are listed.

--cut and --simulate run collective-sim with your members, roles, voter settings, sites, timing and
nodes. Nothing is repaired: the present faults of members, links and disks stay, and a member that
loses its disk is not invited again. Each outage is reported with its duration and its nodes;
-v adds the simulator's full report. A scenario file uses your own names and has no [mesh] section.
A [[step]] adds an expectation:

[[fault]]
at = \"10s\"
for = \"30s\"
split = [[\"mgt1\"], [\"mgt2\", \"mgt3\"]]

[[step]]
at = \"20s\"
quorate = [\"mgt2\"]

Exit codes: 0 no outage; 1 writes stop for a time or are lost, or nodes are unavailable for
longer than a failover takes; 3 a step failed; 2 or 4 a guarantee was violated; 65 invalid file.")]
#[command(group = ArgGroup::new("simulated").conflicts_with("lose"))]
pub(crate) struct WhatIfArgs {
    /// Members that fail, in noderange syntax
    #[arg(long, value_name = "MEMBERS")]
    lose: Option<String>,
    /// Simulate a partition between this site, or these members, and all others
    #[arg(long, value_name = "SITE|MEMBERS", group = "simulated")]
    cut: Option<String>,
    /// Simulate the faults in this scenario file; - is standard input
    #[arg(long, value_name = "FILE", group = "simulated")]
    simulate: Option<PathBuf>,
    /// Write the timeline of the simulation to this HTML file
    #[arg(long, value_name = "FILE", requires = "simulated")]
    html: Option<PathBuf>,
    /// Print the scenario instead of simulating it, to edit it and run it with collective-sim
    #[arg(long, conflicts_with_all = ["lose", "html"])]
    print_scenario: bool,
}

/// Prints what happens if members are lost. The exit code is 0 if writing goes on and every node keeps a manager.
pub(crate) fn run(cx: &mut Context<'_, '_>, args: &WhatIfArgs) -> Result<u8, Failure> {
    if args.simulate.is_some() || args.cut.is_some() || args.print_scenario {
        return simulate::run(cx, args);
    }
    let Some(lose) = args.lose.as_deref() else { return survey::run(cx) };
    let lost = members_of(cx, lose)?;
    let forecast = cx.call(call::WhatIf { lose: lost }, ANSWER_TIMEOUT)?;
    let is_good = forecast.quorum.is_none_or(|then| then.quorate) && forecast.stranded.is_empty();
    if matches!(cx.format, Format::Table | Format::Wide) {
        let report =
            cx.call_or_warn(call::Quorum { without: Some(lose.to_owned()) }, ANSWER_TIMEOUT, "the state of the links")?;
        let stranded = describe_stranded(cx, &forecast);
        cx.print_text(&text(&forecast, &report.unwrap_or_default(), &stranded))?;
    } else {
        cx.print(&Response::Forecast(forecast), Form::Plain)?;
    }
    Ok(u8::from(!is_good))
}

fn members_of(cx: &mut Context<'_, '_>, expression: &str) -> Result<Vec<MemberName>, Failure> {
    let found = cx.call(call::Members { expression: Some(expression.to_owned()) }, ANSWER_TIMEOUT)?;
    Ok(found.members.into_iter().map(|member| member.name).collect())
}

fn text(forecast: &Forecast, report: &QuorumReport, stranded: &[String]) -> String {
    let tolerance = report.tolerance_then.as_ref();
    let mut text = Text::default();
    if let Some(then) = forecast.quorum {
        let votes = format!("{} of {}, {} needed", then.votes, count(then.expected, "vote"), then.needed);
        let weak = tolerance.and_then(Tolerance::weak_spots).map(|spots| format!("; {spots}")).unwrap_or_default();
        text.line(match (then.quorate, tolerance.map(|tolerance| tolerance.servers)) {
            (false, _) => format!("Writes and node management stop: {votes}."),
            (true, _) if then.failure_tolerance == 0 => {
                format!("Writes continue: {votes}. No further member may fail.")
            }
            (true, None) => format!("Writes continue: {votes}."),
            (true, Some(0)) => {
                format!("Writes continue: {votes}. One more failure could leave nodes without a manager{weak}.")
            }
            (true, Some(more)) => format!("Writes continue: {votes}. {} more may fail{weak}.", count(more, "member")),
        });
        if !then.quorate {
            forecast.sites.iter().for_each(|site| text.line(describe_site(forecast, site)));
            return text.finish();
        }
        if let Some(fewest) = report.then.filter(|fewest| !fewest.quorate) {
            text.line(format!(
                "Members that do not reach all voters lose their quorum, with {} of {}.",
                fewest.votes,
                count(fewest.expected, "vote")
            ));
        }
    }
    for moves in &forecast.moves {
        text.line(format!(
            "{} from {} to {}: {}",
            moved(moves.nodes.len()),
            moves.from,
            moves.to,
            shortened(&with_dashes(&moves.folded))
        ));
    }
    stranded.iter().for_each(|line| text.line(line));
    if forecast.moves.is_empty() && forecast.stranded.is_empty() {
        text.line("No nodes would move.");
    }
    text.finish()
}

/// Says what becomes of a site while the collective cannot write.
fn describe_site(forecast: &Forecast, site: &SiteForecast) -> String {
    let name = &site.name;
    if !site.quorate {
        return format!("Site {name} stops managing its nodes.");
    }
    match forecast.stranded.iter().find(|group| group.site.as_ref() == Some(name)) {
        Some(group) => format!(
            "Site {name} keeps its quorum, but the disks of the voters cannot store the failover of {}: {}",
            count(group.nodes.len(), "node"),
            shortened(&with_dashes(&group.folded))
        ),
        None => format!("Site {name} keeps managing its nodes."),
    }
}

fn moved(nodes: usize) -> String {
    format!("{} {}", count(nodes, "node"), if nodes == 1 { "moves" } else { "move" })
}
