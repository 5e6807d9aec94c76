//! States whether the guarantees held, what became of the acknowledged writes, and on what that verdict depends.

use collective_types::count::count;

use super::{Finding, Label};
use crate::check::{Rule, Violation};
use crate::fault::MS;
use crate::notation::units::in_seconds;
use crate::runner::admin::Repair;
use crate::runner::fates::{Fates, Loss};
use crate::runner::run::Run;

/// States whether the guarantees held, and which expectations failed.
pub(crate) fn verdict(run: &Run) -> Vec<Finding> {
    let violations = &run.checker.violations;
    let Some(begun) = run.begun else {
        return violations.iter().map(|violation| Finding::new(Label::Failed, &violation.what)).collect();
    };
    let describe = |Violation { at, rule, what }: &Violation, remark: &str| {
        if *rule == Rule::BoundedTime {
            return Finding::new(Label::Failed, format!("{what}{remark}"));
        }
        let time = in_seconds(at.saturating_sub(begun) / MS);
        Finding::new(Label::Broken, format!("At {time}{remark}: {what} ({rule})."))
    };
    let mut findings = Vec::new();
    if violations.iter().chain(&run.expected).all(|violation| violation.rule == Rule::BoundedTime) {
        findings.extend(safety(&run.fates.clone().unwrap_or_default()));
    }
    findings.extend(run.expected.first().map(|violation| describe(violation, ", as the scenario expects")));
    findings.extend(violations.iter().map(|violation| describe(violation, "")));
    findings.extend(dependence_on(&run.repairs));
    for (fault, why) in &run.refused_faults {
        let fault = &run.faults[*fault];
        let text = format!("The fault `{}` at {} was not played: {why}.", fault.what(), in_seconds(fault.at / MS));
        findings.push(Finding::new(Label::Note, text));
    }
    if run.late_polls > 0 {
        let polls = count(run.late_polls, "poll");
        let text = format!("Members answered {polls} late. A busy host can cause outages and failed steps.");
        findings.push(Finding::new(Label::Note, text));
    }
    if let Some(why) = run.no_recovery {
        findings.push(Finding::new(Label::Note, format!("The collective does not recover fully, because {why}.")));
    } else if run.played.is_none() && violations.is_empty() && run.expected.is_empty() {
        findings.push(Finding::new(Label::Note, "The run was stopped early, so the final checks were skipped."));
    }
    findings
}

/// States that the result depends on these repairs, if there are any.
pub(crate) fn dependence_on(repairs: &[Repair]) -> Option<Finding> {
    let text = format!(
        "This result depends on {} by a simulated administrator, beginning at {}. To see it without repairs, set \
         `repairs = false` in [mesh].",
        count(repairs.len(), "repair"),
        in_seconds(repairs.first()?.at_ms)
    );
    Some(Finding::new(Label::Note, text))
}

/// States what held in a run without violations, from the fates of its writes.
pub(crate) fn safety(fates: &Fates) -> Vec<Finding> {
    let mut findings = Vec::new();
    for (loss, writes) in &fates.lost {
        let how = match loss {
            Loss::Disks => "with disks that were wiped or rolled back",
            Loss::Site => "with a site that was ended by force",
            Loss::Recovery => "with the members that a forced recovery left out",
            Loss::Damage => "with damaged disks, which their members have reported",
        };
        let verb = if *writes == 1 { "was" } else { "were" };
        findings
            .push(Finding::new(Label::Lost, format!("{} {verb} lost {how}.", count(*writes, "acknowledged write"))));
    }
    findings.push(if fates.lost.is_empty() {
        Finding::new(Label::Safe, "No node had two managers, and no acknowledged write was lost.")
    } else {
        Finding::new(Label::Note, "No node had two managers.")
    });
    for (site, writes) in &fates.waiting {
        let verb = if *writes == 1 { "is" } else { "are" };
        let writes = count(*writes, "acknowledged write");
        let text = format!("{writes} {verb} waiting at site {site}, and will reach the others only if it reconnects.");
        findings.push(Finding::new(Label::Note, text));
    }
    findings
}
