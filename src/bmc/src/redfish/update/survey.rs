//! What a BMC shows of its firmware and its updates at one moment.

use serde_json::Value;

use super::task::Activity;
use crate::CommandError;
use crate::desired::plain;
use crate::model::{Firmware, named};
use crate::redfish::document::{Document, Fields as _};
use crate::redfish::family::{self, System};
use crate::redfish::firmware::{self, Image};
use crate::redfish::tree::Tree;
use crate::redfish::{Machine, first_error};

/// How many of the latest tasks are read. An iDRAC keeps hundreds.
const TASKS_MAX: usize = 16;
/// The states of an iLO during an update.
const HPE_BUSY: [&str; 6] = ["uploading", "progressing", "updating", "verifying", "writing", "backingup"];

pub(super) struct Survey {
    /// The `UpdateService`; null if there is none.
    pub(super) service: Value,
    pub(super) service_path: String,
    pub(super) images: Vec<Image>,
    /// The BMC's own `Manager`; null if there is none.
    pub(super) manager: Value,
    pub(super) manager_path: String,
    /// The version of the BIOS that the host has booted.
    running_bios: Option<String>,
    /// The name of an update task that has not ended.
    open_task: Option<String>,
}

/// How the versions differ from earlier ones.
#[derive(Default)]
pub(super) struct Changes {
    pub(super) lines: Vec<String>,
    pub(super) needs_reboot: bool,
}

impl Survey {
    /// Fails if a version cannot be read, because a comparison might then find a change where there is none.
    pub(super) fn read(machine: &mut Machine<'_>) -> Result<Self, CommandError> {
        machine.tree.budget = None;
        let (survey, gaps) = machine.gather(Self::of)?;
        first_error(&gaps)?;
        Ok(survey)
    }

    fn of<'a>(tree: &'a Tree, system: System<'a>) -> Self {
        let none = Document { path: "", json: &Value::Null };
        let service = tree.find(tree.root().and_then(|root| root.link("/UpdateService"))).unwrap_or(none);
        let manager = family::managers(tree, system).first().copied().unwrap_or(none);
        Self {
            service: service.json.clone(),
            service_path: service.path.to_owned(),
            images: firmware::read(tree, system),
            manager: manager.json.clone(),
            manager_path: manager.path.to_owned(),
            running_bios: system.document.text("/BiosVersion").map(str::to_owned),
            open_task: tree.apart(|| open_task(tree)).0,
        }
    }

    pub(super) fn versions(&self) -> impl Iterator<Item = &Firmware> + Clone {
        self.images.iter().map(|image| &image.firmware)
    }

    fn hpe_state(&self) -> String {
        plain(self.service.text("/Oem/Hpe/State").unwrap_or_default())
    }

    fn with_health(&self, words: &'static [&str]) -> impl Iterator<Item = &Image> {
        self.images.iter().filter(|image| image.health.as_deref().is_some_and(|it| words.contains(&plain(it).as_str())))
    }

    /// Returns what shows that an update is in progress.
    pub(super) fn activity(&self) -> Option<String> {
        let of_hpe = Some(self.hpe_state()).filter(|state| HPE_BUSY.contains(&state.as_str()));
        let of_image = self.with_health(&["updating"]).next().map(|image| image.firmware.name.clone());
        self.open_task.clone().or(of_hpe).or(of_image)
    }

    /// Returns what shows that another client has reserved the update service.
    pub(super) fn claim(&self) -> Option<String> {
        (self.service["HttpPushUriTargetsBusy"] == true).then(|| "HttpPushUriTargetsBusy is set".to_owned())
    }

    /// Returns the signs of a failed update that has no task.
    pub(super) fn errors(&self) -> Vec<String> {
        let images = self.with_health(&["error", "critical"]);
        let mut errors: Vec<_> =
            images.map(|it| format!("the BMC reports an error for {}", it.firmware.name)).collect();
        errors.extend((self.hpe_state() == "error").then(|| "the BMC's update service reports an error".to_owned()));
        errors
    }

    /// Returns the versions that are new. A spare copy counts only if it is the named component.
    pub(super) fn changes_since(&self, before: &Self, component: Option<&str>) -> Changes {
        let targets = component.map(|name| named(before.versions(), name));
        let mut changes = Changes::default();
        for new in self.versions() {
            let old = before.versions().find(|old| old.name == new.name && old.note == new.note);
            if old.is_some_and(|old| old.version == new.version) {
                continue;
            }
            if new.is_pending() {
                changes.lines.push(format!("{}: {} is pending", new.name, new.version));
                changes.needs_reboot = true;
            } else if let Some(old) = old
                && targets.as_ref().map_or(new.is_running(), |targets| targets.contains(&old))
            {
                changes.lines.push(format!("{}: {} -> {}", new.name, old.version, new.version));
                changes.needs_reboot |= self.running_bios == Some(old.version.to_string());
            }
        }
        changes
    }
}

fn open_task(tree: &Tree) -> Option<String> {
    let service = tree.find(tree.root()?.link("/TaskService").or(tree.root()?.link("/Tasks")))?;
    let mut links = tree.listed(service.json.link("/Tasks"));
    links.drain(..links.len().saturating_sub(TASKS_MAX));
    let is_open = |task: &Document<'_>| Activity::of(task) == Some(Activity::Working) && is_update(task);
    let task = tree.find_all(links).into_iter().find(is_open)?;
    Some(task.text("/Name").map_or_else(|| format!("task {}", task.id()), str::to_owned))
}

/// Returns whether a task may be an update. Redfish has no property for that.
fn is_update(task: &Value) -> bool {
    match (task.text("/Payload/TargetUri"), task.text("/Name")) {
        (Some(target), _) if target.contains("/UpdateService") => true,
        (_, Some(name)) => ["update", "verify", "firmware"].iter().any(|word| plain(name).contains(word)),
        (target, None) => target.is_none(),
    }
}
