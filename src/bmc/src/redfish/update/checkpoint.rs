//! A digest of a BMC's firmware before an update. A job stores it, so that any manager can tell what has changed since.

use std::fmt;

use aws_lc_rs::digest::{SHA256, digest};
use collective_types::bmc::{Activation, Conformance};

use super::baseline::Scope;
use crate::model::{Firmware, Role};
use crate::redfish::document::Fields as _;
use crate::redfish::tasks::ListedTask;

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) struct Checkpoint {
    /// The numbers of all goals, of those that are at least pending, and of those that are met.
    pub(super) goals: usize,
    pub(super) staged_goals: usize,
    pub(super) met_goals: usize,
    targets: usize,
    /// Hashes of versions; 0 if the BMC shows none.
    target_versions: usize,
    pub(super) staged_versions: usize,
    bios_version: usize,
    bmc_version: usize,
    /// A hash that identifies the update task which has ended last.
    pub(super) last_task: usize,
    /// The same for the scheduled task that the update replaces. A watcher must not take it for the new one.
    pub(super) obsolete_task: usize,
}

impl Checkpoint {
    pub(super) fn take(scope: &Scope<'_>) -> Self {
        let survey = scope.survey;
        Self {
            goals: scope.goals.len(),
            staged_goals: scope.count_at_least(Conformance::Pending),
            met_goals: scope.count_at_least(Conformance::Conforms),
            targets: scope.targets.len(),
            target_versions: hash_versions(scope.targets.iter().map(|image| &image.firmware)),
            staged_versions: hash_versions(survey.versions().filter(|image| image.is_staged())),
            bios_version: hash_versions(survey.versions().filter(|image| image.is_running_as(Role::Bios))),
            bmc_version: hash_versions(survey.versions().filter(|image| image.is_running_as(Role::Bmc))),
            last_task: survey.last_ended_task().map_or(0, hash_task),
            obsolete_task: survey.obsolete_task.as_ref().map_or(0, hash_task),
        }
    }

    pub(super) fn parse(text: &str) -> Option<Self> {
        let mut numbers = text.split('-').map(|number| usize::from_str_radix(number, 16).ok());
        Some(Self {
            goals: numbers.next()??,
            staged_goals: numbers.next()??,
            met_goals: numbers.next()??,
            targets: numbers.next()??,
            target_versions: numbers.next()??,
            staged_versions: numbers.next()??,
            bios_version: numbers.next()??,
            bmc_version: numbers.next()??,
            last_task: numbers.next()??,
            obsolete_task: numbers.next()??,
        })
    }

    /// Returns whether a target has another version. A device that drops out of the inventory during a boot has none.
    pub(super) const fn has_target_changed(&self, now: &Self) -> bool {
        self.targets == now.targets && self.target_versions != now.target_versions
    }

    pub(super) const fn has_role_changed(&self, now: &Self, role: Role) -> bool {
        let (old, new) = match role {
            Role::Bios => (self.bios_version, now.bios_version),
            Role::Bmc => (self.bmc_version, now.bmc_version),
        };
        old != new && old != 0 && new != 0
    }

    /// Returns what activates the update that was sent since. Host firmware needs a boot even if the BMC shows its
    /// version already, because nothing has run it yet.
    pub(super) fn activation(&self, scope: &Scope<'_>) -> Activation {
        let now = Self::take(scope);
        let has_new_bmc = self.has_role_changed(&now, Role::Bmc);
        if scope.is_only(Role::Bmc) {
            let is_active = has_new_bmc || scope.conformance() == Conformance::Conforms;
            return if is_active { Activation::Unneeded } else { Activation::BmcRestart };
        }
        let is_spare = !scope.targets.is_empty() && scope.targets.iter().all(|image| !image.firmware.is_running());
        let was_for_bmc = scope.order.component.is_none()
            && has_new_bmc
            && !self.has_role_changed(&now, Role::Bios)
            && scope.scheduled_task().is_none()
            && now.staged_goals == now.met_goals;
        if is_spare || was_for_bmc { Activation::Unneeded } else { Activation::Reboot }
    }
}

impl fmt::Display for Checkpoint {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{:x}-{:x}-{:x}-{:x}-", self.goals, self.staged_goals, self.met_goals, self.targets)?;
        write!(f, "{:x}-{:x}-", self.target_versions, self.staged_versions)?;
        write!(f, "{:x}-{:x}-{:x}-{:x}", self.bios_version, self.bmc_version, self.last_task, self.obsolete_task)
    }
}

/// Ignores names and order, because OpenBMC derives both from the content of an image.
fn hash_versions<'a>(images: impl Iterator<Item = &'a Firmware>) -> usize {
    let mut versions: Vec<_> = images.map(|image| image.version.to_string()).collect();
    versions.sort_unstable();
    hash(&versions.join("\n"))
}

pub(super) fn hash_task(task: &ListedTask) -> usize {
    hash(&format!("{} {}", task.path, task.json.text("/StartTime").unwrap_or_default()))
}

/// Returns a hash of the versions that an update has to reach; none without a baseline.
pub(super) fn hash_baseline(scope: &Scope<'_>) -> Option<u32> {
    let mut versions: Vec<_> = scope.goals.iter().map(|goal| goal.version.trim().to_lowercase()).collect();
    versions.sort_unstable();
    versions.dedup();
    (!versions.is_empty()).then(|| hash(&versions.join("\n")) as u32)
}

fn hash(text: &str) -> usize {
    if text.is_empty() {
        return 0;
    }
    digest(&SHA256, text.as_bytes()).as_ref()[..3].iter().fold(0, |hash, byte| hash << 8 | usize::from(*byte))
}
