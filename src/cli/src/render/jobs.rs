//! Formats stored jobs and their nodes as text.

use std::collections::BTreeMap;

use collective_api::{JobNode, JobNodeState, JobReport};

use super::{Style, shortened};
use crate::format::{age_since, fold_for_people};

/// Formats a table with one row for each job, followed by the nodes of those jobs that list them.
pub(super) fn table(jobs: &[JobReport], style: Style) -> String {
    if jobs.is_empty() {
        return String::new();
    }
    let has_unknown = jobs.iter().any(|job| job.counts.unknown > 0);
    let states = JobNodeState::ALL.into_iter().filter(|state| has_unknown || *state != JobNodeState::Unknown);
    let states: Vec<_> = states.collect();
    let row = |job: &JobReport| {
        let command = if style.wide { command(job) } else { shortened(&command(job)) };
        let mut row = vec![job.id.clone(), command, job.owner.clone(), job.state.word().to_owned()];
        row.extend(states.iter().map(|state| job.counts.of(*state).to_string()));
        if style.wide {
            row.push(job.member.as_ref().map_or_else(|| "-".to_owned(), ToString::to_string));
            row.push(age_since(&job.submitted));
        }
        row
    };
    let counted: Vec<_> = states.iter().map(|state| state.word().to_uppercase()).collect();
    let mut header = vec!["JOB", "COMMAND", "OWNER", "STATE"];
    header.extend(counted.iter().map(String::as_str));
    if style.wide {
        header.extend(["MEMBER", "AGE"]);
    }
    let mut text = style.table(&header, jobs.iter().map(row).collect());
    for job in jobs.iter().filter(|job| !job.nodes.is_empty()) {
        text.push('\n');
        text.push_str(&nodes(&job.nodes, style));
    }
    text
}

/// Returns the operation and the nodes of a job, in the order in which they are typed.
fn command(job: &JobReport) -> String {
    let operation = job.spec.operation();
    let (action, arguments) = operation.split_once(' ').unwrap_or((&operation, ""));
    format!("{action} {} {arguments}", job.spec.nodes).trim_end().replace('\n', " ")
}

/// Formats a table in which nodes with the same state share a row.
fn nodes(nodes: &[JobNode], style: Style) -> String {
    let mut groups: BTreeMap<_, Vec<_>> = BTreeMap::new();
    for node in nodes {
        let status = node.status.map(|status| format!("exit status {status}"));
        let detail = [node.step.clone(), node.message.clone().or(status)].into_iter().flatten().collect::<Vec<_>>();
        groups.entry((node.state, detail.join(": "))).or_default().push(node.node.as_str());
    }
    let row = |((state, detail), names): ((JobNodeState, String), Vec<&str>)| {
        let folded = fold_for_people(names.iter().copied());
        vec![
            state.word().to_owned(),
            names.len().to_string(),
            if style.wide { folded } else { shortened(&folded) },
            detail,
        ]
    };
    style.table(&["STATE", "COUNT", "NODES", "STEP"], groups.into_iter().map(row).collect())
}
