//! Finds the evidence that a node has booted again: its own report, its boot ID, the boot progress of its BMC, or
//! in a rollout a reply to a ping.

use collective_api::{ActionResult, ErrorCode, JobAction, Refusal};
use collective_planner::deployment::short_hash;
use collective_planner::jobs::boot_reports::{MARK_CHARS, Report, mark_of};
use collective_planner::jobs::outcome::Outcome;
use collective_planner::jobs::record::BootMark;
use collective_planner::jobs::rollout::Task;
use collective_planner::jobs::rollout::outcomes::BootState;
use collective_planner::jobs::rollout::probes::Probe;
use collective_planner::jobs::steps::{BootSource, Step};
use collective_types::name::NodeName;

use crate::core::Core;
use crate::core::jobs::Driver;
use crate::view::CoreView;

impl Core {
    /// Performs a step that is about the boot of a node. Returns the action that it needs, if it has to ask the node.
    pub(super) fn observe_boot(&mut self, driver: &mut Driver, task: Task, name: &NodeName) -> Option<JobAction> {
        let step = &driver.rollout.steps[task.step];
        if matches!(step, Step::AwaitBoot { .. }) && driver.rollout.awaits_ping(task.node) {
            let probe = driver.rollout.next_poll(task.node, self.cx.now);
            return Some(probe.map_or_else(|| BootSource::Bmc.action(), Probe::action));
        }

        let old_boot = driver.rollout.running_step(task.node).and_then(|running| running.old_boot.clone());
        let view = self.view();
        let data = view.boot_data();
        let spec = &driver.definition.spec;
        let report = match (&driver.rollout.steps[task.step], old_boot) {
            (Step::NoteBoot(source), None) => {
                let Some(boot) = data.reporting_boot(name) else { return Some(source.action()) };
                driver.rollout.note_boot(task.node, mark_of(&boot));
                Report::Up
            }
            (Step::NoteBoot(_), Some(_)) => Report::Up,
            (Step::AwaitBoot { .. }, Some(BootMark::Id(_))) => return Some(BootSource::Os.action()),
            (Step::AwaitBoot { .. }, Some(BootMark::Bmc(_))) => return Some(BootSource::Bmc.action()),
            (Step::AwaitBoot { .. }, None) => Report::Pending(BootState::Unseen),
            (Step::AwaitBoot { .. }, Some(old_boot)) => data.report_of_reboot(name, &old_boot),
            (_, old_boot) => {
                let is_outdated = driver.rollout.facts(task.node).is_outdated;
                data.report_of_deployment(spec, driver.versions(), name, old_boot.as_ref(), is_outdated)
            }
        };
        let is_back = matches!(report, Report::Up) && driver.rollout.steps[task.step].is_wait();
        // A profile without reports shows only that the node has fetched it.
        if is_back && driver.rollout.awaits_ping(task.node) {
            return driver.rollout.next_poll(task.node, self.cx.now).map(Probe::action);
        }
        let report = if is_back && spec.is_rollout() {
            data.report_of_units(&driver.name, &mut driver.rollout, task, name)
        } else {
            report
        };
        self.on_report(driver, task, name.clone(), report);
        None
    }

    /// Handles the result of an action that has asked a node or its BMC for the present boot.
    pub(super) fn on_boot_queried(&mut self, driver: &mut Driver, task: Task, result: &ActionResult) {
        // A failover must not cause the job to reboot a node without its evidence.
        if !driver.rollout.steps[task.step].is_wait() {
            match Outcome::of_action(task.step, result, None) {
                blocked @ Outcome::Blocked(_) => return self.on_outcome(driver, task, blocked, result.clone()),
                Outcome::Lost | Outcome::Unknown(_) => return driver.rollout.postpone(task.node, self.cx.now),
                _ => {}
            }
        }
        if driver.rollout.probe(task.node).is_some() {
            return match driver.rollout.on_probed(task.node, result, self.cx.now) {
                Some(report) => self.on_report(driver, task, result.node.clone(), report),
                None => self.note_result(driver, task.node, ActionResult::new(result.node.clone(), None)),
            };
        }

        let printed = result.lines(false).collect::<Vec<_>>().join("\n");
        let has_answered = result.status == Some(0) && result.error.is_none() && !printed.trim().is_empty();
        let hash = has_answered.then(|| short_hash(printed.as_bytes())[..MARK_CHARS].to_owned());
        let old_boot = driver.rollout.running_step(task.node).and_then(|running| running.old_boot.clone());
        let report = match (&driver.rollout.steps[task.step], old_boot, hash) {
            (Step::NoteBoot(source), _, Some(hash)) => {
                let mark = if *source == BootSource::Os { BootMark::Id(hash) } else { BootMark::Bmc(hash) };
                driver.rollout.note_boot(task.node, mark);
                Report::Up
            }
            (Step::NoteBoot(source), ..) => {
                if *source == BootSource::Os && driver.rollout.begin_probes(task.node, self.cx.now) {
                    return;
                }
                Report::Up
            }
            // The BMC shows only that the old system has stopped.
            (_, Some(BootMark::Bmc(old)), Some(hash)) if hash != old && driver.rollout.awaits_ping(task.node) => {
                driver.rollout.note_down(task.node);
                Report::Pending(BootState::Begun)
            }
            (_, Some(BootMark::Id(old) | BootMark::Bmc(old)), Some(hash)) if hash != old => Report::Up,
            (_, Some(BootMark::Id(_)), Some(_)) => Report::Pending(BootState::OldBootRuns),
            _ => Report::Pending(BootState::Unseen),
        };
        self.on_report(driver, task, result.node.clone(), report);
    }

    fn on_report(&mut self, driver: &mut Driver, task: Task, name: NodeName, report: Report) {
        match report {
            Report::Up => self.on_outcome(driver, task, Outcome::Succeeded, ActionResult::new(name, None)),
            Report::Pending(state) => {
                driver.rollout.on_still_booting(task.node, state, self.cx.now);
                self.note_result(driver, task.node, ActionResult::new(name, None));
            }
            Report::Failed(why) => {
                let hint = format!("collective deploy {name}");
                self.on_refused(driver, task, name, Refusal::new(ErrorCode::Failure, why, hint));
            }
        }
    }
}

impl CoreView<'_> {
    /// Notes the boot of a node before the reboot of its deployment. It may have booted by itself since it was armed.
    pub(super) fn note_reported_boot(&self, driver: &mut Driver, task: Task, name: &NodeName) {
        if matches!(driver.rollout.steps.get(task.step + 2), Some(Step::Install(_)))
            && let Some(boot) = self.boot_data().last_boot(name).filter(|boot| boot.is_diskless)
        {
            driver.rollout.note_boot(task.node, mark_of(&boot));
        }
    }
}
