//! A snapshot of a BMC's firmware versions and updates.

use serde_json::Value;

use super::baseline::Scope;
use super::checkpoint::hash_task;
use super::{Activity, Order};
use crate::CommandError;
use crate::desired::plain;
use crate::model::{Firmware, Role, named};
use crate::redfish::Machine;
use crate::redfish::document::{Document, Fields as _};
use crate::redfish::family::{self, System};
use crate::redfish::firmware::{self, Image};
use crate::redfish::tasks::{self, ListedTask};
use crate::redfish::tree::Tree;

#[derive(Default)]
pub(super) struct Survey {
    /// The `UpdateService`; null if there is none.
    pub(super) service: Value,
    pub(super) service_path: String,
    pub(super) images: Vec<Image>,
    /// The BMC's own `Manager`; null if there is none.
    manager: Value,
    pub(super) manager_path: String,
    pub(super) system: Value,
    /// The path of the system, if the BMC also manages other nodes.
    pub(super) shared_system_path: Option<String>,
    /// None if the BMC does not list its tasks.
    tasks: Option<Vec<ListedTask>>,
    /// The scheduled task that has another file. It is not among the tasks, so it makes no baseline pending.
    pub(super) obsolete_task: Option<ListedTask>,
}

/// How the versions differ from earlier ones.
#[derive(Default)]
pub(super) struct Changes {
    /// A line for each image that has another version.
    pub(super) installed: Vec<String>,
    /// A line for each version that has become pending.
    pub(super) pending: Vec<String>,
    /// Whether the BIOS has changed, and the host has not booted it.
    pub(super) needs_reboot: bool,
}

impl Survey {
    /// Fails if a resource that the order may concern cannot be read, because a comparison might then go wrong.
    pub(super) fn read(machine: &mut Machine<'_>, order: &Order) -> Result<Self, CommandError> {
        machine.tree.budget = None;
        let (mut survey, gaps) = machine.gather(Self::from_tree)?;
        let is_found = |name: &String| survey.named(name).iter().any(|image| image.path.is_some());
        let has_targets = match &order.component {
            Some(name) => is_found(name),
            None => !order.baseline.0.is_empty() && order.baseline.0.keys().all(is_found),
        };
        for gap in gaps {
            // The manager selects the vendor's parameters.
            if gap.error == Some(CommandError::Login) || !has_targets || survey.manager.is_null() {
                gap.require()?;
            }
        }
        survey.obsolete_task = survey.take_obsolete_task(order);
        Ok(survey)
    }

    pub(super) fn take_obsolete_task(&mut self, order: &Order) -> Option<ListedTask> {
        let scheduled = hash_task(Scope::new(self, order).scheduled_task()?);
        if !order.replaces_scheduled && order.checkpoint.is_none_or(|before| before.obsolete_task != scheduled) {
            return None;
        }
        let tasks = self.tasks.as_mut()?;
        let index = tasks.iter().position(|task| hash_task(task) == scheduled)?;
        Some(tasks.remove(index))
    }

    pub(super) fn from_tree<'a>(tree: &'a Tree, system: System<'a>) -> Self {
        let none = Document { path: "", json: &Value::Null };
        let service = tree.find(tree.root().and_then(|root| root.link("/UpdateService"))).unwrap_or(none);
        let manager = family::managers(tree, system).first().copied().unwrap_or(none);
        Self {
            service: service.json.clone(),
            service_path: service.path.to_owned(),
            images: firmware::read(tree, system),
            manager: manager.json.clone(),
            manager_path: manager.path.to_owned(),
            system: system.document.json.clone(),
            shared_system_path: system.has_neighbours().then(|| system.document.path.to_owned()),
            tasks: tree.apart(|| tasks::read(tree)).0,
            obsolete_task: None,
        }
    }

    pub(super) fn is_made_by(&self, maker: &str) -> bool {
        self.manager.is_made_by(maker) || self.system.is_made_by(maker)
    }

    pub(super) fn versions(&self) -> impl Iterator<Item = &Firmware> + Clone {
        self.images.iter().map(|image| &image.firmware)
    }

    pub(super) fn named(&self, component: &str) -> Vec<&Image> {
        let found = named(self.versions(), component);
        self.images.iter().filter(|image| found.contains(&&image.firmware)).collect()
    }

    pub(super) const fn lists_tasks(&self) -> bool {
        self.tasks.is_some()
    }

    /// Returns the tasks that may be updates, the newest first.
    pub(super) fn tasks(&self) -> impl Iterator<Item = &ListedTask> {
        self.tasks.iter().flatten().filter(|task| task.may_be_update())
    }

    pub(super) fn task_that_is(&self, activity: &Activity) -> Option<&ListedTask> {
        self.tasks().find(|task| task.activity == *activity)
    }

    pub(super) fn last_ended_task(&self) -> Option<&ListedTask> {
        self.tasks().find(|task| task.activity.has_ended())
    }

    fn with_health(&self, words: &'static [&str]) -> impl Iterator<Item = &Image> {
        self.images.iter().filter(|image| image.health.as_deref().is_some_and(|it| words.contains(&plain(it).as_str())))
    }

    /// Returns what shows that an update is in progress.
    pub(super) fn activity(&self) -> Option<String> {
        let of_task = self.task_that_is(&Activity::Working).map(ListedTask::name);
        let of_image = self.with_health(&["updating"]).next().map(|image| image.firmware.name.clone());
        of_task.or_else(|| tasks::hpe_activity(&self.service)).or(of_image)
    }

    /// Returns what shows that another update is about to start.
    pub(super) fn claim(&self) -> Option<String> {
        if self.service["HttpPushUriTargetsBusy"] == true {
            return Some("HttpPushUriTargetsBusy is set".to_owned());
        }
        self.task_that_is(&Activity::Queued).map(ListedTask::name)
    }

    /// Returns the signs of a failed update that has no task.
    pub(super) fn errors(&self) -> Vec<String> {
        let images = self.with_health(&["error", "critical"]);
        let mut errors: Vec<_> =
            images.map(|it| format!("the BMC reports an error for {}", it.firmware.name)).collect();
        if self.service.text("/Oem/Hpe/State").is_some_and(|state| plain(state) == "error") {
            errors.push("the BMC's update service reports an error".to_owned());
        }
        errors
    }

    /// Returns the versions that are new. A spare copy counts only if it is the named component.
    pub(super) fn changes_since(&self, before: &Self, component: Option<&str>) -> Changes {
        let targets = component.map(|name| named(before.versions(), name));
        let mut changes = Changes::default();
        for new in self.versions() {
            let old = before.versions().find(|old| new.replaces(old));
            if old.is_some_and(|old| old.version == new.version) {
                continue;
            }
            if new.is_pending() {
                changes.pending.push(format!("{}: {} is pending", new.name, new.version));
            } else if let Some(old) = old
                && targets.as_ref().map_or(new.is_running(), |targets| targets.contains(&old))
            {
                changes.installed.push(format!("{}: {} -> {}", new.name, old.version, new.version));
                let booted = self.system.text("/BiosVersion");
                changes.needs_reboot |=
                    new.is_running_as(Role::Bios) && booted.is_some() && booted == before.system.text("/BiosVersion");
            }
        }
        changes
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::model::Fact;

    fn survey(running: &str, backup: &str) -> Survey {
        let images = [("BMC", running), ("BMC Backup", backup)].map(|(name, version)| Image {
            firmware: Firmware::new(name.to_owned(), Fact::new(version).expect("a version")),
            path: None,
            health: None,
            is_read_only: false,
        });
        Survey { images: images.into(), ..Survey::default() }
    }

    #[test]
    fn a_changed_backup_verifies_an_update_only_if_it_is_the_named_component() {
        let before = survey("2.0", "1.0");
        for component in [None, Some("BMC")] {
            assert!(survey("2.0", "2.0").changes_since(&before, component).installed.is_empty());
            assert_eq!(survey("3.0", "2.0").changes_since(&before, component).installed, ["BMC: 2.0 -> 3.0"]);
        }
        assert_eq!(
            survey("2.0", "2.0").changes_since(&before, Some("BMC Backup")).installed,
            ["BMC Backup: 1.0 -> 2.0"]
        );
    }
}
