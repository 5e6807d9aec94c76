//! Derives from the stored jobs what a BMC does not report: which firmware file it has scheduled, and whether a file is
//! the wrong one.

use std::collections::BTreeSet;

use collective_api::JobSpec;
use collective_api::operation::FirmwareArguments;
use collective_db::Values;
use collective_types::bmc::ExitStatus;
use collective_types::name::NodeName;

use crate::jobs::convergence::may_flash;
use crate::jobs::record::{JobName, Progress, StoredJob};

/// Returns the stored file or the URL of a firmware update, and its component.
fn file_and_component(spec: &JobSpec) -> Option<(&str, &str)> {
    if !spec.is_firmware_update() {
        return None;
    }
    let arguments = &spec.run.as_ref()?.arguments;
    Some((arguments.first()?, FirmwareArguments::new(arguments).component))
}

/// Returns the IDs of the nodes whose BMC may have scheduled another file for the component of a new job.
pub(crate) fn nodes_with_other_file(values: &Values, generation: u64, spec: &JobSpec) -> BTreeSet<NodeName> {
    let mut found = BTreeSet::new();
    let Some((file, component)) = file_and_component(spec) else { return found };
    let mut jobs: Vec<_> = JobName::all(values).filter_map(|name| StoredJob::read(values, name, generation)).collect();
    jobs.sort_by_key(|job| job.definition.logical_time);
    for job in jobs {
        let Some((its_file, its_component)) = file_and_component(&job.definition.spec) else { continue };
        if !(component.is_empty() || its_component.is_empty() || component.eq_ignore_ascii_case(its_component)) {
            continue;
        }
        for ((id, progress), facts) in job.nodes(values).zip(job.states(values).facts) {
            // A job of release 0.6 has no facts.
            let is_sent = facts.convergence.is_sent || (progress == Progress::Done && !job.definition.layout.converges);
            let may_be_scheduled = match &progress {
                Progress::Done => is_sent && !job.definition.spec.is_reboot(),
                Progress::Waiting | Progress::Retrying(_) => is_sent || job.status.has_work(),
                Progress::Failed(_) => facts.convergence.is_begun || !job.definition.layout.converges,
                Progress::Running(_) | Progress::Unknown(_) => true,
            };
            if its_file != file && may_be_scheduled {
                found.insert(id);
            } else if is_sent && (its_file == file || component.eq_ignore_ascii_case(its_component)) {
                found.remove(&id);
            }
        }
    }
    found
}

/// Returns whether a BMC has shown that the file of a job is not the baseline.
pub(crate) fn has_wrong_file(values: &Values, job: &StoredJob) -> bool {
    let is_wrong = |progress: &Progress| {
        matches!(progress, Progress::Failed(failure) if failure.status == Some(ExitStatus::WrongFile as i32)
            && may_flash(&job.definition.steps(), failure.step))
    };
    job.definition.spec.is_firmware_update() && job.states(values).progress.iter().any(is_wrong)
}
