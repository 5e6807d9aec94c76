//! What an operator has ordered, and the invariants that follow from it for the machines.
//!
//! - I25: a staged bad image or overlay runs on no more machines than its canaries, unless their failure was skipped.
//! - I26: a disk is erased only under a consent that is still valid.
//! - I27: a machine that the newest order has powered off stays off.
//! - I28: after a rollback, every machine boots a revision that has been good. The rollback of a staged version may
//!   also leave a machine on the released one, or on an older one that a rollout holds. After the rollback of only the
//!   system or the overlay, this holds for that part.

use std::collections::{BTreeMap, BTreeSet};

use collective_api::{BOOT_SCRIPT, IMAGE_FILE, OVERLAY_FILE, OsProfile, ProfileFile, ProfileKind};
use collective_types::name::NodeName;

use crate::check::Rule;
use crate::machine::Command;
use crate::runner::rollouts::fleet::Verdict;

/// The invariants on versions, which do not hold at a partitioned site.
const NEED_THE_COLLECTIVE: [Rule; 6] = [
    Rule::StagedStays,
    Rule::RollbackIsGood,
    Rule::SyncDelivers,
    Rule::RollbackSpares,
    Rule::RolloutFinishes,
    Rule::NoOlderOverlay,
];

#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum Flaw {
    Hangs,
    FailsUnit,
}

/// How a machine fails whatever it boots.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Breakdown {
    /// It stays in service, as with a dead GPU.
    FailsUnit,
    Dead,
}

/// An image or an overlay.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord)]
pub(super) struct Part {
    pub(super) number: u64,
    pub(super) flaw: Option<Flaw>,
}

/// An image with an overlay.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord)]
pub(super) struct Build {
    pub(super) image: Part,
    pub(super) overlay: Part,
}

impl Build {
    pub(super) const fn is_sound(self) -> bool {
        self.image.flaw.is_none() && self.overlay.flaw.is_none()
    }

    const fn is_no_newer_than(self, other: Self) -> bool {
        self.image.number <= other.image.number && self.overlay.number <= other.overlay.number
    }

    /// Returns its bad parts.
    pub(super) fn flaws(self) -> impl Iterator<Item = Part> {
        [self.image, self.overlay].into_iter().filter(|part| part.flaw.is_some())
    }
}

/// What a rollback changes.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(super) enum Scope {
    #[default]
    Whole,
    System,
    Overlay,
}

impl Scope {
    /// Returns a build without the part that stays.
    pub(super) fn of(self, build: Build) -> Build {
        match self {
            Self::Whole => build,
            Self::System => Build { image: build.image, ..Build::default() },
            Self::Overlay => Build { overlay: build.overlay, ..Build::default() },
        }
    }
}

#[derive(Clone, Copy, Debug, Default)]
pub(super) struct Rollback {
    pub(super) scope: Scope,
    /// The released build, if the rollback was of something staged and so has changed nothing that is released.
    pub(super) spared: Option<Build>,
}

impl Rollback {
    /// Returns whether a machine may boot a build afterwards. No staged one may without having been good, not even the
    /// target.
    fn allows(self, build: Build, good: &BTreeSet<Build>) -> bool {
        let build = self.scope.of(build);
        good.iter().any(|good| self.scope.of(*good) == build)
            || self.spared.is_some_and(|released| build.is_no_newer_than(released))
    }
}

/// How far a staged bad part may spread, and how far it has.
#[derive(Clone, Debug, Default)]
struct Exposure {
    allowed: usize,
    /// The numbers of the jobs whose canaries are counted.
    jobs: BTreeSet<usize>,
    machines: BTreeSet<NodeName>,
}

/// The orders of one operator. A permission is recorded before its order is sent, and a prohibition once it is
/// acknowledged.
#[derive(Clone, Debug, Default)]
pub(crate) struct Ledger {
    /// By the halves of the names of versions. A sync combines any image with any overlay.
    images: BTreeMap<String, Part>,
    overlays: BTreeMap<String, Part>,
    rollbacks: usize,
    /// The builds without a flaw that have run on a machine.
    pub(super) good: BTreeSet<Build>,
    staged: BTreeMap<Part, Exposure>,
    /// Each machine whose disk may be erased, with the number of the job that may do so.
    consents: BTreeSet<(NodeName, usize)>,
    powered_off: BTreeSet<NodeName>,
    /// The machine whose power-off is under way. That may interrupt the step of a job.
    pub(crate) fencing: Option<NodeName>,
    /// The number of the last rollback, unless a version was published since.
    pub(super) rollback: Option<usize>,
    /// What that rollback has changed.
    last_rollback: Rollback,
    /// The machine that fails for reasons of its own.
    pub(super) broken: Option<(NodeName, Breakdown)>,
    /// The boots in which such a machine has come up, by their numbers.
    pub(super) degraded_boots: BTreeSet<(NodeName, u64)>,
    /// Whether the operator has stopped, possibly with an order of unknown outcome.
    pub(super) is_closed: bool,
    /// Whether the site of the machines has been without the collective since the operator began.
    pub(super) was_site_partitioned: bool,
}

impl Ledger {
    /// Records a new version, and returns its profile.
    pub(super) fn on_published(&mut self, build: Build, name: &str) -> OsProfile {
        let file = |part: Part| ProfileFile { sha256: format!("{:08x}", part.number).repeat(8), bytes: 1 };
        let files = [(IMAGE_FILE.to_owned(), file(build.image)), (OVERLAY_FILE.to_owned(), file(build.overlay))].into();
        let templates = [(BOOT_SCRIPT.to_owned(), "boot".to_owned())].into();
        let profile = OsProfile { name: name.to_owned(), kind: ProfileKind::Diskless, files, templates };
        let version = profile.version();
        let (image, overlay) = version.split_once('.').expect("the image has an overlay");
        self.images.insert(image.to_owned(), build.image);
        self.overlays.insert(overlay.to_owned(), build.overlay);
        self.rollback = None;
        profile
    }

    pub(super) fn build_of(&self, version: &str) -> Build {
        let (image, overlay) = version.split_once('.').expect("the image has an overlay");
        Build { image: self.images[image], overlay: self.overlays[overlay] }
    }

    pub(super) fn on_staged(&mut self, part: Part) {
        self.staged.insert(part, Exposure::default());
    }

    pub(super) fn on_released(&mut self, part: Part) {
        self.staged.remove(&part);
    }

    /// Lets the canaries of a job get a build, once for each job.
    pub(super) fn allow_canaries(&mut self, build: Build, job: usize, canaries: usize) {
        for part in build.flaws() {
            if let Some(exposure) = self.staged.get_mut(&part)
                && exposure.jobs.insert(job)
            {
                exposure.allowed += canaries;
            }
        }
    }

    /// Lets further canaries take the place of those that have failed.
    pub(super) fn skip_failures(&mut self, build: Build, canaries: usize) {
        for part in build.flaws() {
            self.staged.entry(part).and_modify(|exposure| exposure.allowed += canaries);
        }
    }

    pub(super) fn on_rolled_back(&mut self, rollback: Rollback) {
        self.rollbacks += 1;
        self.rollback = Some(self.rollbacks);
        self.last_rollback = rollback;
    }

    pub(super) fn breakdown_of(&self, node: &NodeName) -> Option<Breakdown> {
        self.broken.as_ref().filter(|(broken, _)| broken == node).map(|(_, breakdown)| *breakdown)
    }

    /// I25, I28: checks what a machine has loaded. `rollback` is the one that was in effect when the machine asked.
    pub(super) fn on_loaded(&mut self, node: &NodeName, build: Build, rollback: Option<usize>) -> Verdict {
        if rollback.is_some() && rollback == self.rollback && !self.last_rollback.allows(build, &self.good) {
            let what = format!("after {:?}, {node} boots {build:?}", self.last_rollback);
            return self.violation(Rule::RollbackIsGood, what);
        }

        for part in build.flaws() {
            let Some(Exposure { allowed, machines, .. }) = self.staged.get_mut(&part) else { continue };
            machines.insert(node.clone());
            if machines.len() > *allowed {
                let what = format!("the staged {part:?} has reached {node}, beyond its {allowed} canaries");
                return self.violation(Rule::StagedStays, what);
            }
        }
        Ok(())
    }

    pub(super) fn on_came_up(&mut self, build: Build) {
        if build.is_sound() {
            self.good.insert(build);
        }
    }

    pub(super) fn consent(&mut self, node: &NodeName, job: usize) {
        self.consents.insert((node.clone(), job));
    }

    /// Ends the consent that one job has for a machine, or that of all jobs.
    pub(super) fn end_consent(&mut self, node: &NodeName, job: Option<usize>) {
        self.consents.retain(|(other, number)| other != node || job.is_some_and(|job| job != *number));
    }

    pub(super) fn has_consent(&self, node: &NodeName) -> bool {
        self.consents.iter().any(|(other, _)| other == node)
    }

    /// I26: checks an installer that has started. `had_consent` is from the time when the machine asked for it.
    pub(super) fn on_erased(&self, node: &NodeName, had_consent: bool) -> Verdict {
        if had_consent || self.has_consent(node) {
            return Ok(());
        }
        self.violation(Rule::ConsentHolds, format!("the disk of {node} is erased without a valid consent"))
    }

    pub(super) fn on_wanted_on(&mut self, node: &NodeName) {
        self.powered_off.remove(node);
    }

    /// I27: records a power-off that has succeeded.
    pub(super) fn on_powered_off(&mut self, node: &NodeName, is_still_off: bool) -> Verdict {
        self.powered_off.insert(node.clone());
        if is_still_off { Ok(()) } else { self.on_command(node, Command::On) }
    }

    /// I27: checks an action that starts on a machine.
    pub(crate) fn on_command(&self, node: &NodeName, command: Command) -> Verdict {
        if self.powered_off.contains(node) && matches!(command, Command::On | Command::Cycle | Command::Boot) {
            return self.violation(Rule::OffStaysOff, format!("an older job powers {node} on after its power-off"));
        }
        Ok(())
    }

    /// Returns whether an invariant applies to the machines.
    ///
    /// A partitioned site deploys the versions that it last received, and the collective decides without knowing what
    /// has happened there. The operator can then no longer tell which version a machine must get.
    pub(super) fn demands(&self, rule: Rule) -> bool {
        !self.was_site_partitioned || !NEED_THE_COLLECTIVE.contains(&rule)
    }

    fn violation(&self, rule: Rule, what: String) -> Verdict {
        if self.is_closed || !self.demands(rule) { Ok(()) } else { Err((rule, what)) }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn build(image: u64, flaw: Option<Flaw>) -> Build {
        Build { image: Part { number: image, flaw }, overlay: Part::default() }
    }

    #[test]
    fn after_a_staged_rollback_a_machine_boots_no_staged_build_that_has_never_worked() {
        let node = NodeName::new("n1").expect("a name");
        let (released, target) = (build(1, None), build(3, None));
        let mut ledger = Ledger::default();
        ledger.on_came_up(target);
        ledger.on_rolled_back(Rollback { scope: Scope::Whole, spared: Some(released) });

        let failed = [2, 4].map(|image| build(image, Some(Flaw::Hangs)));
        let is_allowed = [released, target, failed[0], failed[1]]
            .map(|build| ledger.on_loaded(&node, build, ledger.rollback).is_ok());
        assert_eq!(is_allowed, [true, true, false, false]);
    }

    #[test]
    fn after_the_rollback_of_a_system_only_that_part_must_have_worked() {
        let node = NodeName::new("n1").expect("a name");
        let mut ledger = Ledger::default();
        ledger.on_came_up(build(1, None));
        ledger.on_rolled_back(Rollback { scope: Scope::System, spared: None });

        let overlay = Part { number: 5, flaw: None };
        let is_allowed = [1, 2]
            .map(|image| ledger.on_loaded(&node, Build { overlay, ..build(image, None) }, ledger.rollback).is_ok());
        assert_eq!(is_allowed, [true, false]);
    }

    #[test]
    fn a_partition_of_the_site_excuses_a_wrong_version_but_no_erasure_or_power_on() {
        let node = NodeName::new("n1").expect("a name");
        let bad = build(1, Some(Flaw::Hangs));
        for was_site_partitioned in [false, true] {
            let mut ledger = Ledger { was_site_partitioned, ..Ledger::default() };
            ledger.on_staged(bad.image);
            assert_eq!(ledger.on_loaded(&node, bad, None).is_ok(), was_site_partitioned);

            assert!(ledger.on_erased(&node, false).is_err());
            assert!(ledger.on_powered_off(&node, false).is_err());
        }
    }
}
