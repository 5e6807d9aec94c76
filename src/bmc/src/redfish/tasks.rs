//! Lists the tasks of a BMC, which show the updates that are running, scheduled or over.

use serde_json::Value;

use super::Machine;
use super::document::{Fields as _, id_of, link_of, plain};
use super::tree::Tree;
use super::update::Activity;
use crate::CommandError;

/// How many of the latest tasks are read. An iDRAC keeps hundreds.
const TASKS_MAX: usize = 48;
/// The states of an iLO during an update, for which it has no task.
const HPE_BUSY: [&str; 6] = ["uploading", "progressing", "updating", "verifying", "writing", "backingup"];

/// A member of the task collection.
pub(super) struct ListedTask {
    pub(super) path: String,
    pub(super) json: Value,
    pub(super) activity: Activity,
}

impl ListedTask {
    pub(super) fn name(&self) -> String {
        crate::printable(&self.json.text("/Name").map_or_else(|| format!("task {}", id_of(&self.path)), str::to_owned))
    }

    /// Returns whether something shows it to be an update. Redfish has no property for that.
    pub(super) fn is_update(&self) -> bool {
        let mut ids = self.json.list("/Messages").iter().filter_map(|message| message.text("/MessageId"));
        let name = plain(self.json.text("/Name").unwrap_or_default());
        self.json.text("/Payload/TargetUri").is_some_and(|target| target.contains("/UpdateService"))
            || self.json.text("/Oem/Dell/JobType") == Some("FirmwareUpdate")
            || ids.any(|id| id.starts_with("Update."))
            || ["update", "verify", "firmware", "flash"].iter().any(|word| name.contains(word))
    }

    /// Like [`Self::is_update`], but also true for a task that says nothing about itself.
    pub(super) fn may_be_update(&self) -> bool {
        self.is_update() || self.json.text("/Name").or(self.json.text("/Payload/TargetUri")).is_none()
    }
}

/// Returns the latest tasks, the newest first; none if the BMC does not list them.
pub(super) fn read(tree: &Tree) -> Option<Vec<ListedTask>> {
    let root = tree.root()?;
    let service = tree.find(root.link("/TaskService").or(root.link("/Tasks")))?;
    let collection = tree.find(service.json.link("/Tasks"))?;
    let mut links: Vec<_> = tree.pages(collection).into_iter().filter_map(link_of).collect();
    links.sort_by_key(|link| sequence_number(link));
    let mut tasks = Vec::new();
    for task in tree.find_all(links.into_iter().rev().take(TASKS_MAX).collect()) {
        if let Some(activity) = Activity::from_task(&task) {
            tasks.push(ListedTask { path: task.path.to_owned(), json: task.json.clone(), activity });
        }
    }
    tasks.sort_by_cached_key(|task| {
        std::cmp::Reverse((sequence_number(&task.path), task.json.text("/StartTime").map(str::to_owned)))
    });
    Some(tasks)
}

fn sequence_number(path: &str) -> Option<u64> {
    id_of(path).rsplit('_').next()?.parse().ok()
}

/// Returns the state of an iLO's update service if it is that of a running update.
pub(super) fn hpe_activity(update_service: &Value) -> Option<String> {
    let state = plain(update_service.text("/Oem/Hpe/State")?);
    HPE_BUSY.contains(&state.as_str()).then_some(state)
}

/// Fails if the BMC promptly reports a running firmware update, or is too busy to list its tasks.
pub(super) fn require_no_update(machine: &mut Machine<'_>) -> Result<(), CommandError> {
    machine.gather_briefly(|tree| {
        let service = tree.find(tree.root().and_then(|root| root.link("/UpdateService")));
        let (tasks, gaps) = tree.apart(|| read(tree));
        let update = tasks.into_iter().flatten().find(|task| task.activity == Activity::Working && task.is_update());
        if let Some(evidence) = update.map(|task| task.name()).or_else(|| hpe_activity(service?.json)) {
            return Err(CommandError::Updating(evidence));
        }
        // Other errors usually mean that the BMC or the account has no task list, which must not block every reset.
        if gaps.iter().any(|gap| gap.error == Some(CommandError::Busy)) { Err(CommandError::Busy) } else { Ok(()) }
    })
}
