//! Tries every single member failure and every partition of a site, and lists those that cause an outage.

use collective_api::{ErrorCode, Forecast, MemberStatus, Note, SiteState, SiteStatus, call};
use collective_types::count::count;
use collective_types::name::{MemberName, NodeName, SiteName};
use serde::Serialize;

use crate::context::{ANSWER_TIMEOUT, Context, Failure, refuse};
use crate::format::fold_for_people;
use crate::render::shortened;
use crate::stranded::known_faults::KnownFaults;
use crate::text::Text;
use crate::timeouts::MANY_TIMEOUT;

/// The JSON output of `collective what-if` without an option.
#[derive(Serialize)]
struct Survey {
    schema: &'static str,
    /// How many faults were tried.
    faults: usize,
    weak_points: Vec<Outcome>,
}

/// What one fault causes.
#[derive(Serialize)]
struct Outcome {
    #[serde(flatten)]
    fault: Fault,
    loses_quorum: bool,
    /// The nodes that lose their manager although the collective keeps its quorum, as a noderange.
    unmanaged: String,
}

#[derive(Serialize)]
#[serde(rename_all = "lowercase")]
enum Fault {
    Lose(MemberName),
    Cut(SiteName),
}

/// Prints the weak points. The exit code is 1 if there are any.
pub(super) fn run(cx: &mut Context<'_, '_>) -> Result<u8, Failure> {
    // A member without quorum knows no managers, and would find nothing to lose.
    cx.call(call::ListGroups { stale: false }, ANSWER_TIMEOUT)?;
    let status = cx.call(call::Status, ANSWER_TIMEOUT)?;
    // A partitioned site answers reads, but knows only its own members.
    if !status.quorum.quorate {
        let message = "this member's site is partitioned, so it cannot predict failures of the collective";
        return Err(refuse(ErrorCode::NoQuorum, message, "run this on a member outside the site"));
    }
    let alive: Vec<_> = status.members.iter().filter(|member| member.state == "alive").collect();
    let faults = KnownFaults::read(cx);
    let mut outcomes = Vec::new();
    for member in &alive {
        let forecast = cx.call(call::WhatIf { lose: vec![member.name.clone()] }, MANY_TIMEOUT)?;
        outcomes.push(outcome(Fault::Lose(member.name.clone()), &forecast, None));
    }
    for site in &status.sites {
        if site.state != SiteState::Connected {
            cx.note(Note::caution(format!(
                "site {} is {} now, so its nodes are not considered",
                site.name,
                site.summary()
            )))?;
            continue;
        }
        // A site of all members has no link to lose.
        if site.members.len() == status.members.len() {
            continue;
        }
        // For all others, the members of a partitioned site are lost.
        let forecast = cx.call(call::WhatIf { lose: site.members.clone() }, MANY_TIMEOUT)?;
        let surviving = works_alone(site, &alive, &faults).then_some(&site.name);
        outcomes.push(outcome(Fault::Cut(site.name.clone()), &forecast, surviving));
    }
    let faults = outcomes.len();
    outcomes.retain(|outcome| outcome.loses_quorum || !outcome.unmanaged.is_empty());
    let survey = Survey { schema: "collective.weak-points/1", faults, weak_points: outcomes };
    cx.print_document(&survey, &text(&survey))?;
    Ok(u8::from(!survey.weak_points.is_empty()))
}

/// Returns whether a site has a quorum without the collective, whose majority would break a tie.
fn works_alone(site: &SiteStatus, alive: &[&MemberStatus], faults: &KnownFaults) -> bool {
    let stores = |member: &MemberStatus| !member.old_disk && !faults.any_of(&member.name, |it| it.prevents_writes());
    let votes = alive.iter().filter(|member| site.members.contains(&member.name) && stores(member)).count();
    votes * 2 > site.members.len()
}

/// Summarizes a forecast. `surviving` is a site that keeps its nodes, although its members count as lost.
fn outcome(fault: Fault, forecast: &Forecast, surviving: Option<&SiteName>) -> Outcome {
    let stranded = forecast.stranded.iter().filter(|nodes| surviving.is_none() || nodes.site.as_ref() != surviving);
    let unmanaged = fold_for_people(stranded.flat_map(|stranded| &stranded.nodes).map(NodeName::as_str));
    Outcome { fault, loses_quorum: forecast.quorum.is_some_and(|votes| !votes.quorate), unmanaged }
}

fn text(survey: &Survey) -> String {
    let mut text = Text::default();
    for Outcome { fault, loses_quorum, unmanaged } in &survey.weak_points {
        let cause = match fault {
            Fault::Lose(member) => format!("If {member} fails"),
            Fault::Cut(site) => format!("If site {site} is partitioned"),
        };
        text.line(if *loses_quorum {
            format!("{cause}, the collective loses its quorum.")
        } else {
            format!("{cause}, nobody manages {}.", shortened(unmanaged))
        });
    }
    let faults = count(survey.faults, "single fault");
    text.line(match survey.weak_points.len() {
        0 => format!("No weak points: {faults} tried, and none causes an outage."),
        weak => format!(
            "{} among {faults}. For details: collective what-if --lose MEMBER, or --cut SITE",
            count(weak, "weak point")
        ),
    });
    text.finish()
}
