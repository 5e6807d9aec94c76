//! Reads and describes the states of the versions of images and overlays.

use collective_api::operation::Operation;
use collective_api::revision::{VersionState, VersionStatus};
use collective_api::{JobReport, JobState, call};
use collective_types::count::count;
use serde_json::{Value, json};

use crate::context::{Context, Failure};
use crate::timeouts::MANY_TIMEOUT;

/// The stored versions, the newest of each name first.
pub(crate) struct Versions(Vec<VersionStatus>);

impl Versions {
    pub(crate) fn load(cx: &mut Context<'_, '_>) -> Result<Self, Failure> {
        Ok(Self(cx.call(call::ProfileVersions { job: None }, MANY_TIMEOUT)?.versions))
    }

    pub(crate) fn newest(&self, name: &str) -> Option<&VersionStatus> {
        self.0.iter().find(|it| it.name == name)
    }

    pub(crate) fn find(&self, name: &str, version: &str) -> Option<&VersionStatus> {
        self.0.iter().find(|it| it.name == name && it.version == version)
    }

    /// Returns the versions of a name that nodes get or that a deployment would give them.
    pub(crate) fn current(&self, name: &str) -> Vec<&VersionStatus> {
        let newest = self.newest(name);
        let own = self.0.iter().filter(|it| it.name == name);
        own.filter(|it| Some(*it) == newest || it.state == VersionState::Released || it.assigned > 0).collect()
    }
}

/// Returns the state of a version with its numbers of nodes.
pub(crate) fn describe(status: &VersionStatus) -> String {
    let VersionStatus { state, running, failed, .. } = *status;
    match state {
        VersionState::Failed => format!("failed on {}", count(failed, "node")),
        _ if failed > 0 => format!("{}, on {} ({failed} failed)", state.word(), count(running, "node")),
        _ if running > 0 => format!("{}, on {}", state.word(), count(running, "node")),
        _ => state.word().to_owned(),
    }
}

pub(crate) fn to_json(status: &VersionStatus) -> Value {
    let VersionStatus { version, state, assigned, running, failed, .. } = status;
    json!({ "version": version, "state": state.word(), "assigned": assigned, "running": running, "failed": failed })
}

/// Prints the commands that release what a finished rollout has given only to its own nodes.
pub(crate) fn suggest_releases(cx: &mut Context<'_, '_>, job: &JobReport) -> Result<(), Failure> {
    let assigns = matches!(Operation::from_job(&job.spec), Operation::Deploy(_) | Operation::Sync);
    if !(assigns && job.spec.is_rollout() && matches!(job.state, JobState::Done | JobState::Failed)) {
        return Ok(());
    }

    let request = call::ProfileVersions { job: Some(job.id.clone()) };
    let Some(found) = cx.call_or_warn(request, MANY_TIMEOUT, "which versions are not released yet")? else {
        return Ok(());
    };
    for VersionStatus { name, version, .. } in found.versions {
        cx.note(format!(
            "other or new nodes do not get {name}@{version} yet; to release it: collective os release {name}"
        ))?;
    }
    Ok(())
}
