//! Firmware updates: compares a BMC with its baseline, sends a file at most once, and watches the installation.
//!
//! Only `bmc update` sends anything. `bmc firmware compare` takes a [`Checkpoint`], with which `bmc update watch` can
//! follow and verify the update from any other process.

mod baseline;
mod checkpoint;
mod parameters;
mod request;
mod survey;
mod task;
#[cfg(test)]
mod tests;
mod verdict;
mod watch;

use std::time::Duration;

use collective_types::bmc::{Activation, Comparison, Conformance, REPLACE_SCHEDULED};

use self::baseline::{Scope, names_component};
use self::checkpoint::{Checkpoint, hash_baseline};
use self::survey::Survey;
pub(super) use self::task::Activity;
use self::watch::Watch;
use super::Open;
use super::tasks::ListedTask;
use crate::desired::{Desired, comparison};
use crate::{Access, Answer, CommandError, lines, printable, usage};

/// The arguments of the update commands.
#[derive(Clone, Debug, Default)]
pub(crate) struct Order {
    /// Where the BMC can download the file.
    url: Option<String>,
    component: Option<String>,
    baseline: Desired,
    /// Without a baseline: whether it is enough that the BMC has completed or scheduled the update.
    allows_staged: bool,
    /// Whether the caller reboots the node afterwards, and verifies the version then.
    will_reboot: bool,
    /// Whether the caller knows that a scheduled update has another file. The BMC does not show that.
    replaces_scheduled: bool,
    /// After that reboot: how long the BMC may take to show the running version.
    verify_within: Option<Duration>,
    checkpoint: Option<Checkpoint>,
}

impl Order {
    pub(crate) fn parse(words: &[&str], access: &Access) -> Result<Self, CommandError> {
        let mut order = Self { baseline: Desired::of(access)?, ..Self::default() };
        for word in words {
            let invalid = || usage(&format!("{word} is neither a URL nor a valid option"));
            match word.split_once('=') {
                Some(("component" | "since", "")) => {}
                Some(("component", name)) => order.component = Some(name.to_owned()),
                Some(("since", text)) => order.checkpoint = Some(Checkpoint::parse(text).ok_or_else(invalid)?),
                Some(("verify", time)) => {
                    order.verify_within = Some(humantime::parse_duration(time).map_err(|_| invalid())?);
                }
                _ if word.contains("://") => order.url = Some((*word).to_owned()),
                // An action has a fixed number of arguments, so a job joins flags with commas.
                _ => word.split(',').try_for_each(|flag| order.set_flag(flag)).ok_or_else(invalid)?,
            }
        }
        Ok(order)
    }

    fn set_flag(&mut self, flag: &str) -> Option<()> {
        match flag {
            "allow-staged" => self.allows_staged = true,
            "reboot" => self.will_reboot = true,
            REPLACE_SCHEDULED => self.replaces_scheduled = true,
            "" => {}
            _ => return None,
        }
        Some(())
    }
}

fn not_sent(why: impl std::fmt::Display) -> CommandError {
    CommandError::Refused(printable(&format!("nothing was sent: {why}")))
}

fn still_scheduled(task: &ListedTask, why: impl std::fmt::Display) -> CommandError {
    let name = task.name();
    not_sent(format_args!(
        "another file is scheduled ({name}); delete that task on the BMC before the node boots: {why}"
    ))
}

/// Compares the BMC with its baseline. Before an update, it fails if the BMC needs one and cannot take it.
pub(crate) fn compare(order: &Order, access: &Access, open: Open<'_, '_>) -> Result<Answer, CommandError> {
    let survey = Survey::read(&mut open()?, order)?;
    let scope = Scope::new(&survey, order);
    let activation = match &order.checkpoint {
        Some(before) => before.activation(&scope),
        None => {
            check_ready(&scope)?;
            Activation::Unneeded
        }
    };
    let checkpoint = Checkpoint::take(&scope).to_string();
    let found =
        Comparison { conformance: scope.conformance(), activation, checkpoint, baseline: hash_baseline(&scope) };
    Ok(comparison(scope.report(), &found, access))
}

/// Sends the update unless the BMC has its baseline, and watches it.
pub(crate) fn install(order: &Order, access: &Access, open: Open<'_, '_>) -> Result<Answer, CommandError> {
    let mut machine = open()?;
    let before = Survey::read(&mut machine, order)?;
    let scope = Scope::new(&before, order);
    check_ready(&scope)?;
    if scope.conformance() != Conformance::Differs {
        return Ok((lines(scope.report()), 0));
    }
    if before.images.is_empty() && (order.will_reboot || !order.allows_staged) {
        return Err(not_sent(
            "the BMC lists no firmware versions, so the update cannot be verified; use --allow-staged without --reboot",
        ));
    }
    if let Some(obsolete) = &before.obsolete_task {
        task::delete(&mut machine.service, &obsolete.path).map_err(|error| still_scheduled(obsolete, error))?;
        // Reconnect, because this client would answer from its cached resources.
        drop(machine);
        if Survey::read(&mut open()?, order)?.obsolete_task.is_some() {
            return Err(still_scheduled(obsolete, "the BMC has kept the task"));
        }
        // From here on, a scheduled task is that of this file.
        let (output, code) = install(&Order { replaces_scheduled: false, ..order.clone() }, access, open)?;
        return Ok((format!("deleted the scheduled update of another file ({})\n{output}", obsolete.name()), code));
    }
    let watch = Watch::new(access, order, Checkpoint::take(&scope));
    let sent = request::send(&mut machine, &scope)?;
    let logged_in = machine.service.access;
    // Its session would not survive a restart of the BMC.
    drop(machine);
    watch.after_sending(&before, sent, logged_in).follow(&|| super::Machine::open(logged_in))
}

/// Watches an update that another process has, or may have, sent.
pub(crate) fn watch(order: &Order, access: &Access, open: Open<'_, '_>) -> Result<Answer, CommandError> {
    let checkpoint = order.checkpoint.ok_or_else(|| usage("bmc update watch needs since=CHECKPOINT"))?;
    Watch::new(access, order, checkpoint).follow(open)
}

/// Fails if the BMC needs the update, but must not get it now.
fn check_ready(scope: &Scope<'_>) -> Result<(), CommandError> {
    let survey = scope.survey;
    if let Some(component) = &scope.order.component
        && scope.targets.is_empty()
    {
        let names: Vec<_> = survey.versions().filter(|it| !it.is_staged()).map(|it| it.name.as_str()).collect();
        return Err(not_sent(format_args!("{component} names no component; choose from: {}", names.join(", "))));
    }
    if scope.conformance() != Conformance::Differs {
        return Ok(());
    }
    if let Some(what) = survey.activity().or_else(|| survey.claim()) {
        return Err(not_sent(format_args!("the BMC is busy with another update: {what}")));
    }
    if let Some(task) = scope.scheduled_task() {
        return Err(not_sent(format_args!(
            "an update is scheduled already ({}); reboot the node, or delete that task on the BMC",
            task.name()
        )));
    }
    if let Some(task) = &survey.obsolete_task {
        // The task of another component must stay.
        if scope.order.component.is_none() {
            return Err(still_scheduled(task, "it is replaced only with --component"));
        }
        if !names_component(task) {
            return Err(still_scheduled(task, "it does not name its component"));
        }
    }
    if survey.service.is_null() || survey.service["ServiceEnabled"] == false {
        return Err(not_sent("the BMC has no update service, or it is disabled"));
    }
    if survey.is_made_by("supermicro") && scope.order.component.is_none() {
        return Err(not_sent("a Supermicro BMC needs the component: add --component BMC or --component BIOS"));
    }
    Ok(())
}
