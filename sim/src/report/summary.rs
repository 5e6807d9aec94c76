//! The first sentences of a report: who could not write and which nodes had no manager, for how long and why.

use std::cmp::Reverse;

use super::{Finding, Gap, Label, Samples, list_members};
use crate::runner::probes::Cause;

/// How many groups of members or nodes get a sentence of their own.
const GROUPS_MAX: usize = 3;

/// The gaps of one member or node, added up.
#[derive(Clone, Copy)]
struct Total {
    seconds: usize,
    /// Whether others in the same group had fewer seconds.
    is_maximum: bool,
    /// The seconds of the longest gap.
    longest: usize,
    /// The cause of the gap that never ended, or else of the longest.
    cause: Cause,
    /// When a gap began that lasted until the end of the run.
    endless_from: Option<usize>,
    /// The seconds of the gaps that ended.
    ended_seconds: usize,
    /// When the first gap began, and when the last one ended.
    from: usize,
    to: usize,
    /// Whether others in the same group were affected only before or after that period.
    is_staggered: bool,
}

impl Total {
    fn of(samples: &Samples<'_>, gaps: &[Gap]) -> Option<Self> {
        let last = gaps.last()?;
        let longest = gaps.iter().max_by_key(|gap| gap.seconds())?;
        let seconds = gaps.iter().map(Gap::seconds).sum();
        let is_endless = last.to == samples.probes.len();
        Some(Self {
            seconds,
            is_maximum: false,
            longest: longest.seconds(),
            cause: if is_endless { last.cause } else { longest.cause },
            endless_from: is_endless.then_some(last.from),
            ended_seconds: if is_endless { seconds - last.seconds() } else { seconds },
            from: gaps[0].from,
            to: last.to,
            is_staggered: false,
        })
    }

    fn is_like(&self, other: &Self) -> bool {
        self.cause == other.cause
            && self.endless_from == other.endless_from
            && self.seconds.abs_diff(other.seconds) <= 2
    }

    /// Returns the duration and the cause, such as `for 22 s (not running)`.
    fn words(&self) -> String {
        let Self { seconds, ended_seconds, longest, cause, .. } = self;
        let about = if self.is_maximum { "up to " } else { "" };
        let each = if self.is_staggered { " each, at different times" } else { "" };
        match self.endless_from {
            Some(from) if *ended_seconds == 0 => format!("from {from} s on ({cause})"),
            Some(from) => format!("for {about}{ended_seconds} s, and again from {from} s on ({cause})"),
            None if longest == seconds => format!("for {about}{seconds} s{each} ({cause})"),
            None => format!("for {about}{seconds} s in total{each}, at most {longest} s at a time ({cause})"),
        }
    }
}

pub(super) fn of_writes(samples: &Samples<'_>) -> Finding {
    let stops = samples.total_gaps();
    let mut totals = Vec::new();
    let mut partly_in_sites = Vec::new();
    let mut in_sites = Vec::new();
    for member in samples.members() {
        let gaps = samples.write_gaps(member);
        if !gaps.iter().all(|gap| stops.iter().any(|stop| samples.is_part_of(gap, stop))) {
            totals.extend(Total::of(samples, &gaps).map(|total| (member, total)));
        }
        let failed = samples.probes.iter().filter(|probe| probe.writes[member] == Some(false));
        let in_site = failed.clone().filter(|probe| probe.members[member].writes_in_site).count();
        let was_running = failed.clone().all(|probe| probe.members[member].is_awake);
        // A site needs a moment to notice that it is on its own.
        if in_site > 0 && was_running && failed.count() <= in_site + in_site.min(samples.failover_s()) {
            in_sites.push(member);
        } else if in_site > 0 {
            partly_in_sites.push(member);
        }
    }
    let mut text = vec![match Total::of(samples, &stops) {
        Some(total) => format!("Nobody could write {}.", total.words()),
        None if totals.is_empty() => "Every running member could write throughout.".to_owned(),
        None => "Some member could always write.".to_owned(),
    }];
    text.extend(sentences(totals, "could not write", list_members));
    if !in_sites.is_empty() {
        text.push(format!("{} could still write within the site.", list_members(&in_sites)));
    }
    if !partly_in_sites.is_empty() {
        text.push(format!(
            "Within the site, {} could write for only part of that time.",
            list_members(&partly_in_sites)
        ));
    }
    Finding::new(if stops.is_empty() { Label::Ok } else { Label::Outage }, text.join(" "))
}

pub(super) fn of_nodes(samples: &Samples<'_>) -> Finding {
    let mut label = Label::Ok;
    let mut totals = Vec::new();
    for node in samples.nodes() {
        let gaps = samples.manager_gaps(node);
        if gaps.iter().any(|gap| !gap.is_failover) {
            label = Label::Outage;
        }
        totals.extend(Total::of(samples, &gaps).map(|total| (node, total)));
    }
    if totals.is_empty() {
        return Finding::new(label, "No node was without a manager for a second or more.");
    }
    let (stalled, unmanaged) = totals.into_iter().partition(|(_, total)| total.cause.has_manager());
    let mut text = sentences(unmanaged, "had no manager", |nodes| samples.list_nodes(nodes));
    text.extend(sentences(stalled, "could not be controlled", |nodes| samples.list_nodes(nodes)));
    Finding::new(label, text.join(" "))
}

/// Groups the members or nodes with similar outages, and describes the groups, the worst first.
fn sentences<T>(mut totals: Vec<(T, Total)>, predicate: &str, list: impl Fn(&[T]) -> String) -> Vec<String> {
    totals.sort_by_key(|(_, total)| Reverse((total.endless_from.is_some(), total.seconds)));
    let mut groups: Vec<(Vec<T>, Total)> = Vec::new();
    for (subject, total) in totals {
        match groups.iter_mut().find(|(_, worst)| worst.is_like(&total)) {
            Some((subjects, worst)) => {
                subjects.push(subject);
                worst.longest = worst.longest.max(total.longest);
                worst.is_maximum |= total.seconds < worst.seconds;
                worst.is_staggered |= total.from > worst.to || total.to < worst.from;
            }
            None => groups.push((vec![subject], total)),
        }
    }
    let others = groups.split_off(groups.len().min(GROUPS_MAX));
    let mut sentences: Vec<_> =
        groups.iter().map(|(subjects, total)| format!("{} {predicate} {}.", list(subjects), total.words())).collect();
    // A duration would suggest that the outage has ended.
    let (endless, others): (Vec<_>, Vec<_>) = others.into_iter().partition(|(_, total)| total.endless_from.is_some());
    if let Some(from) = endless.iter().filter_map(|(_, total)| total.endless_from).max() {
        let subjects: Vec<_> = endless.into_iter().flat_map(|(subjects, _)| subjects).collect();
        sentences.push(format!("{} {predicate} from {from} s on at the latest.", list(&subjects)));
    }
    if let Some(seconds) = others.iter().map(|(_, total)| total.seconds).max() {
        let subjects: Vec<_> = others.into_iter().flat_map(|(subjects, _)| subjects).collect();
        sentences.push(format!("{} {predicate} for up to {seconds} s.", list(&subjects)));
    }
    sentences
}
