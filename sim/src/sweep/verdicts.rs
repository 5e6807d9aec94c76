//! Adds up the reports of a sweep: how many seeds had each verdict, how long the outages were, and the worst seed.

use std::cmp::Reverse;
use std::collections::{BTreeMap, BTreeSet};

use schemars::JsonSchema;
use serde::Serialize;

use crate::report::{Availability, Label, Outage};
use crate::run::Report;

/// The labels that are counted, from the best to the worst.
const SEVERITY: [Label; 6] = [Label::Safe, Label::Ok, Label::Outage, Label::Lost, Label::Failed, Label::Broken];

/// The conclusions of all runs.
#[derive(Debug, Serialize, JsonSchema)]
pub(super) struct Verdicts {
    /// For each label, the number of seeds whose report has it. `ok` counts only the seeds without any outage.
    verdicts: BTreeMap<Label, usize>,
    /// The seed with the worst label; of several, the one with the most lost writes, the longest outage or the slowest
    /// recovery. Null if no seed was run.
    pub(super) worst_seed: Option<u64>,
    /// With `--probe`, each seed's longest time in which no member could write.
    #[serde(skip_serializing_if = "Option::is_none")]
    write_outages: Option<Spread>,
    /// With `--probe`, each seed's longest time in which one node was unavailable, including failovers.
    #[serde(skip_serializing_if = "Option::is_none")]
    node_outages: Option<Spread>,
}

/// The distribution of one kind of outage over the seeds, including those without any.
#[derive(Debug, Serialize, JsonSchema)]
struct Spread {
    /// With an even number of seeds, the longer of the two in the middle.
    median: Outage,
    longest: Outage,
    /// The first seed with the longest outage.
    longest_seed: u64,
}

impl Verdicts {
    pub(super) fn of(reports: &BTreeMap<u64, Report>) -> Self {
        let mut verdicts = BTreeMap::new();
        for label in reports.values().flat_map(labels) {
            *verdicts.entry(label).or_default() += 1;
        }

        let spread = |outage: fn(&Availability) -> Outage| {
            let measured = reports.values().filter_map(|it| Some((outage(it.availability.as_ref()?), it.seed)));
            Spread::of(measured.collect())
        };
        Self {
            verdicts,
            worst_seed: reports.values().max_by_key(|report| badness(report)).map(|report| report.seed),
            write_outages: spread(|availability| availability.longest_write_outage),
            node_outages: spread(|availability| availability.longest_node_outage),
        }
    }

    /// Returns the lines for the terminal. `is_probed` is whether the user asked for the outages.
    pub(super) fn lines(&self, is_probed: bool) -> Vec<String> {
        let counted = SEVERITY.iter().rev().filter_map(|label| Some(format!("{} {label}", self.verdicts.get(label)?)));
        let mut lines = vec![format!("seeds by verdict: {}", counted.collect::<Vec<_>>().join(", "))];

        match self.write_outages.as_ref().zip(self.node_outages.as_ref()) {
            Some((writes, nodes)) => {
                lines.push(writes.line("nobody could write"));
                lines.push(nodes.line("a node was unavailable"));
            }
            None if is_probed => lines.push("outages cannot be measured in this scenario".to_owned()),
            None => lines.push("outages were not measured; to measure them: --probe".to_owned()),
        }
        lines
    }
}

impl Spread {
    /// Returns the distribution of outages, each with its seed; none if there are no seeds.
    fn of(mut outages: Vec<(Outage, u64)>) -> Option<Self> {
        outages.sort_by_key(|(outage, seed)| (*outage, Reverse(*seed)));
        let &(longest, longest_seed) = outages.last()?;
        Some(Self { median: outages[outages.len() / 2].0, longest, longest_seed })
    }

    fn line(&self, what: &str) -> String {
        let Self { median, longest, longest_seed } = self;
        let seed = if longest.seconds > 0 { format!(" (seed {longest_seed})") } else { String::new() };
        format!("{what}: median {median}, longest {longest}{seed}")
    }
}

/// Returns the labels under which a report is counted.
fn labels(report: &Report) -> BTreeSet<Label> {
    let mut labels: BTreeSet<_> = report.findings().map(|it| it.label).filter(|it| SEVERITY.contains(it)).collect();
    // Writes and nodes have a finding each, and an outage of either counts.
    if labels.contains(&Label::Outage) {
        labels.remove(&Label::Ok);
    }
    // A run without a workload phase, such as a life cycle, has findings only if it fails.
    if labels.is_empty() {
        labels.insert(Label::Safe);
    }
    labels
}

/// Ranks a report. Of equally bad ones, the first seed ranks highest.
fn badness(report: &Report) -> impl Ord + use<> {
    let labels = labels(report);
    let severity = SEVERITY.iter().rposition(|label| labels.contains(label));
    let lost_writes = report.writes.as_ref().map_or(0, |fates| fates.lost.values().sum::<usize>());
    let outage = report.availability.as_ref().map(|it| it.longest_write_outage.max(it.longest_node_outage));
    let recovery_ms = report.converged_after_ms.unwrap_or(u64::MAX);
    (report.exit != 0, severity, lost_writes, outage, recovery_ms, Reverse(report.seed))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_median_counts_seeds_without_an_outage_and_an_endless_outage_is_the_longest() {
        let ended = |seconds| Outage { is_endless: false, seconds };
        let endless = Outage { is_endless: true, seconds: 4 };
        let line =
            |outages: &[Outage]| Spread::of(outages.iter().copied().zip(1..).collect()).map(|it| it.line("down"));
        for (outages, expected) in [
            (&[ended(9), ended(0), ended(0)][..], "down: median 0 s, longest 9 s (seed 1)"),
            (&[ended(2), ended(9), ended(1), ended(9), ended(3)], "down: median 3 s, longest 9 s (seed 2)"),
            (&[ended(9), endless, ended(1)], "down: median 9 s, longest until the end of the run (seed 2)"),
            (&[ended(0)], "down: median 0 s, longest 0 s"),
        ] {
            assert_eq!(line(outages).as_deref(), Some(expected));
        }
        assert_eq!(line(&[]), None);
    }
}
