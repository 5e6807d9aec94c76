//! I20: checks at the end of a run that each job comes to rest, or that no member presents it as current.
//!
//! The *owner* of a job is the site that has all its nodes, or else the collective. Whether the owner has quorum
//! follows from the faults that remain, and not from what the members believe.

use collective_api::{JobNodeState, JobReport, Response};
use collective_types::name::NodeName;
use collective_types::quorum::majority;
use collective_types::roster::SitePhase;

use super::{AT_REST_WITHIN, POLL, TrackedJob, report_request};
use crate::check::Rule;
use crate::fault::Kind;
use crate::member::name;
use crate::runner::probes::reachable;
use crate::runner::{Platform, Runner, View, WITHIN};

/// What the remaining faults leave to the owner of a job.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum OwnerQuorum {
    Held,
    /// Its quorum includes full disks. The job cannot advance, and a report that says so is current.
    CannotStore,
    Lost,
}

/// What the running members say about a job.
enum Reports {
    /// One of them shows it at rest, and does not mark that as stale.
    AtRest(Box<JobReport>),
    /// This member shows it in progress, and does not mark that as stale.
    InProgress(usize, Box<JobReport>),
    /// This member does not answer, and no other one has a current report.
    Silent(usize),
    StaleOrRefused,
}

impl<P: Platform> Runner<P> {
    /// I19, I20: waits for the end of every acknowledged job, and checks what it reports.
    pub(in crate::runner) async fn check_jobs(&self) {
        let end = self.lock().time() + AT_REST_WITHIN;
        let ids: Vec<_> = self.lock().jobs.iter().filter_map(|(turn, job)| Some((*turn, job.id.clone()?))).collect();
        for (turn, id) in ids {
            let verdict = self.check_job(turn, &id, end).await;
            if self.is_over() {
                return;
            }
            if let Err((rule, what)) = verdict {
                return self.fail(rule, format!("job {turn}: {what}"));
            }
        }
    }

    async fn check_job(&self, turn: u64, id: &str, end: u64) -> Result<(), (Rule, String)> {
        loop {
            let reports = self.collect_reports(id).await;
            {
                let mut state = self.lock();
                let quorum = owner_quorum(&*state, &state.jobs[&turn]);
                match (reports, quorum) {
                    (Reports::AtRest(report), _) => {
                        count_nodes(&mut *state, &report);
                        return state.jobs[&turn].check_report(&report);
                    }
                    (Reports::StaleOrRefused, OwnerQuorum::Lost) | (_, OwnerQuorum::CannotStore) => {
                        state.count("job without quorum");
                        return Ok(());
                    }
                    (reports, _) if state.time() >= end || state.is_over() => {
                        return Err((Rule::JobEnds, describe_failure(&reports, quorum)));
                    }
                    _ => {}
                }
            }
            self.sleep(POLL).await;
        }
    }

    /// Asks each running member about a job, until one shows it at rest.
    async fn collect_reports(&self, id: &str) -> Reports {
        let mut reports = Reports::StaleOrRefused;
        let members = self.lock().members();
        for member in 0..members {
            // A member that waits to be invited again has a collective of its own.
            if !self.lock().is_ours(member) || !self.lock().is_awake(member) {
                continue;
            }
            match self.request(member, report_request(id), WITHIN).await {
                Some(Response::Jobs(mut found)) if !found.stale => match found.jobs.pop().map(Box::new) {
                    Some(report) if report.is_at_rest() => return Reports::AtRest(report),
                    Some(report) => reports = Reports::InProgress(member, report),
                    None => {}
                },
                None if matches!(reports, Reports::StaleOrRefused) => reports = Reports::Silent(member),
                _ => {}
            }
        }
        reports
    }
}

fn describe_failure(reports: &Reports, quorum: OwnerQuorum) -> String {
    match (reports, quorum) {
        (Reports::InProgress(member, _), OwnerQuorum::Lost) => {
            format!("its owner has no quorum, but {} does not mark its report as stale", name(*member))
        }
        (Reports::InProgress(_, report), _) => format!("it does not come to rest: {}", report.counts.words()),
        (Reports::Silent(member), OwnerQuorum::Lost) => format!("{} does not answer about it", name(*member)),
        _ => "its owner has quorum, but no member has a current report of it".to_owned(),
    }
}

fn count_nodes(state: &mut impl View, report: &JobReport) {
    for node in &report.nodes {
        state.count(match node.state {
            JobNodeState::Done => "job node done",
            JobNodeState::Unknown => "job node unknown",
            JobNodeState::Failed => "job node failed",
            JobNodeState::Running | JobNodeState::Waiting => "job node untouched",
        });
    }
}

/// Returns whether one site owns all these nodes.
pub(super) fn share_a_site(state: &impl View, nodes: &[NodeName]) -> bool {
    let site = nodes.first().and_then(|node| state.site_name(node));
    site.is_some() && nodes.iter().all(|node| state.site_name(node) == site)
}

fn owner_quorum(state: &impl View, job: &TrackedJob) -> OwnerQuorum {
    let awake: Vec<_> = (0..state.members()).filter(|at| state.is_awake(*at)).collect();
    let mut storing = awake.clone();
    storing.retain(|at| !state.active.has(&Kind::DiskFull(*at)));

    if has_quorum_among(state, job, &storing) {
        OwnerQuorum::Held
    } else if has_quorum_among(state, job, &awake) {
        OwnerQuorum::CannotStore
    } else {
        OwnerQuorum::Lost
    }
}

/// Returns whether one of the `usable` members reaches the quorum of a job's owner without any other members.
fn has_quorum_among(state: &impl View, job: &TrackedJob, usable: &[usize]) -> bool {
    let reached = |at: usize, electorate: &[usize]| {
        let electorate: Vec<_> = electorate.iter().copied().filter(|other| usable.contains(other)).collect();
        reachable(state, at, &electorate)
    };
    let voters = state.voters();
    let has_majority = |at: usize| reached(at, &voters) >= majority(voters.len());
    let has_collective_quorum = usable.iter().any(|at| has_majority(*at));
    if !share_a_site(state, &job.targets) {
        return has_collective_quorum;
    }
    // A job that is older than its site still belongs to the collective.
    if !job.was_at_site && !has_collective_quorum {
        return false;
    }

    // R20: the collective breaks a tie, and is needed throughout a joint phase.
    let node = &job.targets[0];
    let site = state.site_members(node).unwrap_or_default();
    let phase = state.newest_roster().and_then(|roster| Some(roster.sites().of_name(node)?.phase));
    site.iter().filter(|at| usable.contains(at)).any(|at| {
        let has_site_quorum = 2 * reached(*at, &site) + usize::from(has_majority(*at)) > site.len();
        has_site_quorum && (phase == Some(SitePhase::Active) || has_majority(*at))
    })
}
