//! `collective wait`: blocks until the collective reaches a state, such as quorum or converged data.

use std::collections::BTreeSet;
use std::time::{Duration, Instant};

use clap::Args;
use collective_api::{
    Check, ErrorCode, Managers, Refusal, Request, Response, SiteState, SiteStatus, Standing, Status, call,
};
use collective_nodes::noderange;
use collective_types::count::count;

use crate::context::{ANSWER_TIMEOUT, Context, Failure, refuse};
use crate::health::alive_count;
use crate::options::Format;
use crate::polling::{is_transient, pause};
use crate::render::{Form, votes};

/// How often `wait` checks the conditions.
const WAIT_INTERVAL: Duration = Duration::from_millis(100);
/// After how long `wait` says what it waits for, if the daemon answers.
const REPORT_AFTER: Duration = Duration::from_secs(3);
/// The default timeout of `wait`.
const WAIT_TIMEOUT: Duration = Duration::from_secs(60);
/// The shortest timeout of the first request for convergence.
const CONVERGE_MIN: Duration = Duration::from_secs(1);
/// The maximum number of nodes for which every poll lists the managers.
const QUICK_LIST_NODES: usize = 20_000;
/// With more nodes, the managers are listed after this long without progress.
const STALLED_AFTER: Duration = Duration::from_secs(1);

#[derive(Debug, Args)]
#[command(group(clap::ArgGroup::new("condition").required(true).multiple(true)))]
pub(crate) struct WaitArgs {
    /// Wait until this member has quorum and no voter is still starting, so that another member can be stopped
    #[arg(long, group = "condition")]
    quorum: bool,
    /// Wait until N members are alive
    #[arg(long, value_name = "N", group = "condition")]
    members: Option<usize>,
    /// Wait until N members have a vote
    #[arg(long, value_name = "N", group = "condition")]
    voters: Option<usize>,
    /// Wait until all live members have exchanged the data that existed when the command started
    #[arg(long, group = "condition")]
    converged: bool,
    /// Wait until all nodes, or the given ones, have a manager; nodes that no member can manage are ignored
    #[arg(long, value_name = "NODERANGE", group = "condition", num_args = 0..=1)]
    managed: Option<Option<String>>,
}

/// Waits until all conditions hold. The exit code is 124 if they do not hold in time.
///
/// A long wait prints its pending condition once. Without a daemon it does so immediately, because the state may never
/// change.
pub(crate) fn run(cx: &mut Context<'_, '_>, args: &WaitArgs) -> Result<u8, Failure> {
    let limit = cx.timeout.unwrap_or(WAIT_TIMEOUT);
    let start = Instant::now();
    let mut is_reported = false;
    // Convergence needs to succeed only once, because it does not cover later writes.
    let mut is_exchanged = !args.converged;
    let mut progress = FailoverProgress::default();
    loop {
        let left = limit.saturating_sub(start.elapsed());
        // The last request has a minimum timeout, so that even a short limit allows one response.
        cx.timeout = Some(left.clamp(WAIT_INTERVAL, ANSWER_TIMEOUT));
        let polled_at = Instant::now();
        let found = poll(cx, args, &mut progress);
        // The managers of a hundred thousand nodes take a while, and the daemon has other work, too.
        let interval = WAIT_INTERVAL.max(polled_at.elapsed());
        let missing = match found {
            Ok((status, None)) if is_exchanged => {
                if matches!(cx.format, Format::Json | Format::Jsonl) {
                    cx.print(&Response::Status(status), Form::Plain)?;
                }
                return Ok(0);
            }
            Ok((_, None)) => {
                // Use a short timeout first, so that the pending condition can be printed.
                let left = limit.saturating_sub(start.elapsed()).max(WAIT_INTERVAL);
                let patience = REPORT_AFTER.saturating_sub(start.elapsed()).max(CONVERGE_MIN);
                cx.timeout = Some(if is_reported { left } else { left.min(patience) });
                match exchange(cx)? {
                    None => {
                        is_exchanged = true;
                        continue;
                    }
                    Some(missing) => missing,
                }
            }
            Ok((_, Some(missing))) => missing,
            Err(Failure::Refused(refusal)) if is_transient(&refusal) => {
                if refusal.code == ErrorCode::Unreachable && !std::mem::replace(&mut is_reported, true) {
                    let Refusal { message, hint, .. } = &refusal;
                    cx.note(format!("waiting for collectived: {message}"))?;
                    cx.note(format!("hint: {hint}"))?;
                }
                refusal.message
            }
            Err(failure) => return Err(failure),
        };
        if start.elapsed() >= REPORT_AFTER && !std::mem::replace(&mut is_reported, true) {
            cx.note(format!("waiting: {missing}"))?;
        }
        if start.elapsed() + interval > limit {
            let message = format!("timed out after {}: {missing}", humantime::format_duration(limit));
            return Err(refuse(ErrorCode::TimedOut, message, "increase --timeout, or check: collective status"));
        }
        if pause(interval).is_err() {
            // This is a failure, because the conditions do not hold.
            return Err(refuse(ErrorCode::Failure, format!("the output was closed: {missing}"), ""));
        }
    }
}

/// Follows a large failover by the number of managed nodes. Listing their managers would slow it down.
#[derive(Default)]
struct FailoverProgress {
    managed: usize,
    changed_at: Option<Instant>,
}

impl FailoverProgress {
    /// Returns whether nodes of a large collective lack a manager, and their number has changed recently. Once it stays
    /// the same, only the list shows whether any member could manage the rest.
    fn is_busy(&mut self, status: &Status, now: Instant) -> bool {
        if std::mem::replace(&mut self.managed, status.managed) != status.managed {
            self.changed_at = Some(now);
        }
        status.data.nodes > QUICK_LIST_NODES
            && status.managed < status.data.nodes
            && self.changed_at.is_some_and(|at| now.duration_since(at) < STALLED_AFTER)
    }
}

/// Reads the state. Returns it with the condition that does not hold yet, if any.
fn poll(
    cx: &mut Context<'_, '_>,
    args: &WaitArgs,
    progress: &mut FailoverProgress,
) -> Result<(Box<Status>, Option<String>), Failure> {
    let status = cx.call(call::Status, ANSWER_TIMEOUT)?;
    let mut missing = missing(args, &status);
    if missing.is_none() && args.managed == Some(None) && progress.is_busy(&status, Instant::now()) {
        missing = Some(format!("{} of {} have an active manager", status.managed, count(status.data.nodes, "node")));
    }
    if let Some(nodes) = &args.managed
        && missing.is_none()
    {
        let request = call::Managers { nodes: nodes.clone(), why: false };
        let mut found = cx.call(request, ANSWER_TIMEOUT)?;
        if let Some(site) = partitioned_site(&status)
            && nodes.is_none()
        {
            keep_nodes_of(site, &mut found);
        }
        missing = if found.stale { Some(no_quorum(&status)) } else { unsettled(&found) };
        // The others report how many nodes they act for. Their claims are known before that.
        let managed = found.nodes.iter().filter(|node| node.manager.is_some()).count();
        if missing.is_none() && nodes.is_none() && status.managed < managed {
            missing = Some(format!("{} of {} have an active manager", status.managed, count(managed, "node")));
        }
    }
    Ok((status, missing))
}

/// Returns this member's site, if that works without the collective.
fn partitioned_site(status: &Status) -> Option<&SiteStatus> {
    status.sites.iter().find(|site| site.state == SiteState::Partitioned)
}

/// Keeps the nodes of a partitioned site, whose managers are the only ones that it knows.
fn keep_nodes_of(site: &SiteStatus, managers: &mut Managers) {
    let names = noderange::parse(&site.nodes).and_then(|parsed| noderange::expand_names(&parsed));
    let names: BTreeSet<_> = names.into_iter().flatten().collect();
    managers.nodes.retain(|node| names.contains(node.node.as_str()));
    managers.stale = false;
}

fn no_quorum(status: &Status) -> String {
    format!("no quorum, {}", votes(status.quorum, None))
}

/// Lets the daemon exchange all data with the other live members. Returns what is missing if that takes longer than
/// `--timeout`.
fn exchange(cx: &mut Context<'_, '_>) -> Result<Option<String>, Failure> {
    match cx.request(&Request::Converge, ANSWER_TIMEOUT) {
        Ok(_) => Ok(None),
        Err(Failure::Refused(refusal)) if is_transient(&refusal) || refusal.code == ErrorCode::NoQuorum => {
            Ok(Some(refusal.message))
        }
        Err(failure) => Err(failure),
    }
}

/// Returns the first condition that does not hold yet according to the status, if any.
fn missing(args: &WaitArgs, status: &Status) -> Option<String> {
    if let Some(check) = status.out_of_service() {
        return Some(check.message.clone());
    }
    if args.quorum && !status.quorum.quorate {
        return Some(no_quorum(status));
    }
    if let Some(starting) = status.members.iter().find(|member| member.starting)
        && (args.quorum || args.managed.is_some())
    {
        return Some(format!("{} is still starting and cannot vote yet", starting.name));
    }
    let alive = alive_count(status);
    if args.members.is_some_and(|wanted| alive < wanted) {
        return Some(format!("{} alive", count(alive, "member")));
    }
    if let Some(missing) = args.voters.and_then(|wanted| missing_votes(wanted, status)) {
        return Some(missing);
    }
    match status.standing {
        Standing::Rejoining if args.quorum => Some("this member is still resyncing its data".to_owned()),
        _ if !args.converged && args.managed.is_none() => None,
        Standing::Seated => None,
        _ if !args.converged && partitioned_site(status).is_some() => None,
        Standing::Isolated => Some(no_quorum(status)),
        Standing::Rejoining => Some("the data has not converged".to_owned()),
    }
}

/// Returns why fewer than `wanted` members have a vote that counts, if that is so.
fn missing_votes(wanted: usize, status: &Status) -> Option<String> {
    // A removed member still has the last member list that it knew.
    if let Some(removed) = status.health.iter().find(|finding| finding.is(Check::Removed)) {
        return Some(removed.message.clone());
    }
    let void = status.members.iter().filter(|member| member.votes && member.old_disk).count();
    let votes = status.quorum.expected.saturating_sub(void);
    if votes >= wanted {
        return None;
    }
    let causes = status.health.iter().filter(|finding| finding.is(Check::OldDisk) || finding.is(Check::VotePending));
    let mut parts = vec![format!("the collective has only {}", count(votes, "vote"))];
    parts.extend(causes.map(|finding| finding.message.clone()));
    Some(parts.join("; "))
}

/// Returns which nodes have not settled with their manager, if any. Nodes that no member can manage now do not count.
fn unsettled(managers: &Managers) -> Option<String> {
    let mut moving = managers.nodes.iter().filter(|node| node.desired.is_some() && node.manager != node.desired);
    let (first, more) = (moving.next()?, moving.count());
    let to = first.desired.as_ref()?;
    let what = match &first.manager {
        Some(from) => format!("{} is moving from {from} to {to}", first.node),
        None => format!("{to} has not taken over {} yet", first.node),
    };
    Some(if more == 0 { what } else { format!("{what}; {} pending", count(more + 1, "node")) })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn managers_are_listed_once_a_large_failover_stalls_or_ends() {
        let mut progress = FailoverProgress::default();
        let start = Instant::now();
        for (nodes, managed, second, is_busy) in [
            (90_000, 60_000, 0, true),
            (90_000, 70_000, 2, true),
            (90_000, 70_000, 4, false),
            (90_000, 90_000, 5, false),
            (90, 60, 6, false),
        ] {
            let mut status = Status::default();
            status.data.nodes = nodes;
            status.managed = managed;
            assert_eq!(progress.is_busy(&status, start + Duration::from_secs(second)), is_busy, "at {second} s");
        }
    }
}
