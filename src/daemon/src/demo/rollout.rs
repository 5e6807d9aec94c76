//! The demo's rollout: it is submitted to the member that is isolated next, and another member finishes it.

use std::num::NonZeroUsize;
use std::path::{Path, PathBuf};

use collective_api::{JobAction, JobReport, JobSpec, JobState, Request, Response, call};

use super::{DemoMember, Failure, Outcome, until, words};

const ACTION: &str = "update";
/// An action that takes a moment, and adds its node to a file.
const DEFINITION: &str = r#"description = "Simulates a firmware update of a demo node"
command = ["/bin/sh", "-c", "echo $COLLECTIVE_NODE >>\"$0\"; sleep 0.3", "{0}"]
"#;

/// A rollout, with the file that shows where its action has run.
pub(super) struct Rollout {
    updated: PathBuf,
}

impl Rollout {
    pub(super) fn new(dir: &Path) -> Self {
        Self { updated: dir.join("updated") }
    }

    /// Submits the job to a member, for the nodes of the other members. Returns once the first node has begun.
    pub(super) async fn start(&self, member: &DemoMember) -> Outcome {
        let share = Request::ShareAction(call::ShareAction {
            action: ACTION.into(),
            definition: Some(DEFINITION.into()),
            dry_run: false,
        });
        member.ask(share).await.map_err(words)?;
        let managers = member.managers().await?;
        let others = managers.iter().filter(|(_, manager)| manager.as_ref() != Some(&member.name));
        let nodes: Vec<_> = others.map(|(node, _)| node.as_str()).collect();
        let job = JobSpec {
            nodes: nodes.join(","),
            run: Some(JobAction::new(ACTION, &[&self.updated.to_string_lossy()])),
            at_once: Some(NonZeroUsize::MIN),
            ..JobSpec::default()
        };
        member
            .ask(Request::SubmitJob(call::SubmitJob { job: Box::new(job), idempotency_key: None }))
            .await
            .map_err(words)?;
        until(async || {
            let first = fs_err::read_to_string(&self.updated).map_err(words)?;
            let job = only_job(member).await?;
            Ok(format!("job {}: {} nodes, one at a time; {} has begun", job.id, nodes.len(), first.trim()))
        })
        .await
    }

    /// Waits until the job is done, and checks that each node was updated once.
    pub(super) async fn finish(&self, member: &DemoMember) -> Outcome {
        until(async || {
            let job = only_job(member).await?;
            let (JobState::Done, Some(driver)) = (job.state, job.member) else {
                return Err(format!("the job is {}: {}", job.state.word(), job.counts.words()));
            };
            let updates = fs_err::read_to_string(&self.updated).map_err(words)?.lines().count();
            if updates != job.counts.done {
                return Err(format!("{updates} updates for {} nodes", job.counts.done));
            }
            Ok(format!("{driver} finished it: {updates} nodes, each updated once"))
        })
        .await
    }
}

async fn only_job(member: &DemoMember) -> Result<JobReport, Failure> {
    match member.ask(Request::Jobs(call::Jobs { job: None, nodes: false, stale: false })).await.map_err(words)? {
        Response::Jobs(mut found) => found.jobs.pop().ok_or_else(|| "no job is stored".into()),
        _ => Err("unexpected response to jobs".into()),
    }
}
