//! The timeline of a report: a row for each fault, request and repair, and for each second in which availability changed.

use std::collections::BTreeMap;

use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

use super::{LIST_WIDTH, Samples, list_members};
use crate::fault::{MS, SECOND};
use crate::runner::admin::Repair;
use crate::runner::probes::{MemberSample, Probe};

/// An event, and the state at the next full second.
#[derive(Clone, Debug, Serialize, Deserialize, JsonSchema)]
pub(crate) struct Row {
    /// The time on the clock of the scenario file, in milliseconds.
    pub(crate) at_ms: u64,
    /// What happened; empty if only the state changed.
    pub(crate) event: String,
    /// The members that could write.
    pub(crate) can_write: String,
    /// The nodes without a manager, or on which no action completes, with the cause.
    pub(crate) unmanaged: String,
}

pub(super) fn of(samples: &Samples<'_>, repairs: &[Repair]) -> Vec<Row> {
    let mut planned = Vec::new();
    for fault in &samples.scenario.faults {
        planned.push((fault.at, fault.what()));
        if let Some(until) = fault.until
            && until > fault.at
            && !fault.kind.is_momentary()
        {
            planned.push((until, format!("end of {}", fault.what())));
        }
    }
    // A request may explain the rows after it. One that follows conditions has no fixed time.
    for step in samples.scenario.steps.iter().filter(|step| step.checks.is_empty()) {
        planned.push(((step.at_ms + step.stays_ms) * MS, step.summary()));
    }
    planned.extend(repairs.iter().map(|repair| (repair.at_ms * MS, format!("repair: {}", repair.what))));
    planned.sort_by_key(|(at, _)| *at);
    let mut rows: Vec<Row> = Vec::new();
    for (second, probe) in samples.probes.iter().enumerate() {
        let now = second as u64 * SECOND;
        let mut events: Vec<_> = planned.extract_if(.., |(at, _)| *at <= now).collect();
        let before = &samples.probes[second.saturating_sub(1)];
        events.extend(changes(samples, before, probe).into_iter().map(|change| (now, change)));
        let state = Row {
            at_ms: now / MS,
            event: String::new(),
            can_write: writers(probe),
            unmanaged: unmanaged(samples, probe),
        };
        if events.is_empty() && (second == 0 || availability_differs(before, probe)) {
            events.push((now, String::new()));
        }
        rows.extend(events.into_iter().map(|(at, event)| Row { at_ms: at / MS, event, ..state.clone() }));
    }
    rows
}

/// Compares probes rather than rows, because different lists may be shortened to the same text.
fn availability_differs(before: &Probe, now: &Probe) -> bool {
    let [failed_before, failed_now] = [before, now].map(|probe| {
        probe.members_with(Some(false)).into_iter().map(move |member| (member, probe.members[member].writes_in_site))
    });
    let [waiting_before, waiting_now] =
        [before, now].map(|probe| probe.nodes.iter().filter(|(_, manager)| manager.is_err()));
    failed_before.ne(failed_now) || waiting_before.ne(waiting_now)
}

/// Tells from two successive samples whether something has happened to a member.
type Change = fn(&MemberSample, &MemberSample) -> bool;

const CHANGES: [(&str, Change); 6] = [
    ("joined", |before, now| !before.is_member && now.is_member),
    ("left", |before, now| before.is_member && !now.is_member),
    ("lost quorum", |before, now| before.has_quorum && !now.has_quorum && now.is_awake && now.is_member),
    ("regained quorum", |before, now| !before.has_quorum && now.has_quorum && before.is_member),
    ("got a vote", |before, now| !before.votes && now.votes),
    ("stopped voting", |before, now| before.votes && !now.votes && now.is_member),
];

/// Describes what happened to members and nodes between two probes.
fn changes(samples: &Samples<'_>, before: &Probe, now: &Probe) -> Vec<String> {
    let mut changes = Vec::new();
    for (what, has_happened) in CHANGES {
        let members: Vec<_> =
            (0..now.members.len()).filter(|at| has_happened(&before.members[*at], &now.members[*at])).collect();
        if !members.is_empty() {
            changes.push(format!("{} {what}", list_members(&members)));
        }
    }
    let taken = now.nodes.keys().filter(|node| before.manager_of(node) != now.manager_of(node));
    let (nodes, mut managers): (Vec<_>, Vec<_>) = taken.filter_map(|node| Some((node, now.manager_of(node)?))).unzip();
    managers.sort_unstable();
    managers.dedup();
    if !nodes.is_empty() {
        changes.push(format!("{} took {}", list_members(&managers), samples.list_nodes(&nodes)));
    }
    changes
}

fn writers(probe: &Probe) -> String {
    let mut failed = probe.members_with(Some(false));
    if failed.is_empty() {
        return "all".to_owned();
    }
    let able = probe.members_with(Some(true));
    let mut text = if able.is_empty() { "nobody".to_owned() } else { list_members(&able) };
    if text.len() > LIST_WIDTH && failed.len() < able.len() && probe.members_with(None).is_empty() {
        text = format!("all except {}", list_members(&failed));
    }
    failed.retain(|member| probe.members[*member].writes_in_site);
    if !failed.is_empty() {
        text += &format!("; within the site: {}", list_members(&failed));
    }
    text
}

fn unmanaged(samples: &Samples<'_>, probe: &Probe) -> String {
    let mut by_cause: BTreeMap<_, Vec<_>> = BTreeMap::new();
    for (node, manager) in &probe.nodes {
        if let Err(cause) = manager {
            by_cause.entry(cause).or_default().push(node);
        }
    }
    let parts: Vec<_> =
        by_cause.iter().map(|(cause, nodes)| format!("{}: {cause}", samples.list_nodes(nodes))).collect();
    if parts.is_empty() { "-".to_owned() } else { parts.join("; ") }
}
