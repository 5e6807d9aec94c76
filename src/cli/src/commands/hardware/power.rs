//! `collective power`: shows or changes the power state of nodes.

use std::collections::BTreeMap;
use std::time::Duration;

use clap::Args;
use collective_api::operation::output::power_transition;
use collective_api::{ErrorCode, REBOOT, Ran};
use collective_types::power::PowerCommand;

use super::{MachineArgs, run_with_synonyms};
use crate::aliases::formats::ConfluentFormat;
use crate::commands::run::{ActionCall, RolloutOptions, Run, trouble};
use crate::context::{Context, Failure, refuse};
use crate::erasures::warn_of_armed_nodes;
use crate::options::duration;

const OPERATIONS_SHORT: &str = "status, on, off, shutdown, reboot, reset, cycle, boot or diag [default: status]";
/// Each operation is a paragraph, because a man page joins other lines.
const OPERATIONS: &str = "\
status: Show whether the node is on or off (the default)

on: Power on

off: Cut the power immediately, without shutting down the operating system

shutdown: Ask the operating system to shut down; the node is never forced off

reboot: Shut down, power on, and wait for the new boot

reset: Restart immediately, like the reset button

cycle: Power off and on again; a node that is off is powered on

boot: Reset a node that is on, and power on one that is off

diag: Send a diagnostic interrupt (NMI)";

/// The arguments of `collective power`.
#[derive(Debug, Args)]
#[command(mut_arg("word", |operation| operation.help(OPERATIONS_SHORT).long_help(OPERATIONS)))]
pub(crate) struct PowerArgs {
    #[command(flatten)]
    machines: MachineArgs,
    /// Also show the previous state, as in off->on
    #[arg(short = 'p', long)]
    showprevious: bool,
    #[command(flatten)]
    reboot: RebootArgs,
    #[command(flatten)]
    rollout: RolloutOptions,
}

/// The options of a clean reboot.
#[derive(Debug, Args)]
pub(super) struct RebootArgs {
    /// With reboot: cut the power of a node that does not shut down in time
    #[arg(long)]
    force: bool,
    /// With reboot: wait this long for a node to shut down, in whole minutes [default: 3m]
    #[arg(long, value_name = "TIME", value_parser = duration)]
    shutdown_timeout: Option<Duration>,
    /// Wait this long for a rebooted node to come up [default: --check-timeout, or 30m]
    #[arg(long, value_name = "TIME", value_parser = duration)]
    boot_timeout: Option<Duration>,
}

impl RebootArgs {
    /// Returns the options as the arguments of a job's operation.
    pub(super) fn words(&self) -> Vec<String> {
        let mut words = Vec::from_iter(self.force.then(|| "force".to_owned()));
        words.extend(self.shutdown_timeout.map(|time| format!("shutdown-timeout={}s", time.as_secs())));
        words.extend(self.boot_timeout.map(|time| format!("boot-timeout={}s", time.as_secs())));
        words
    }
}

/// Controls or shows the power of nodes.
pub(crate) fn power(cx: &mut Context<'_, '_>, args: PowerArgs) -> Result<u8, Failure> {
    let PowerArgs { machines: MachineArgs { run_options, noderange, word }, showprevious, mut reboot, mut rollout } =
        args;
    let operation = word.as_deref().map_or(PowerCommand::Status, PowerCommand::parse);
    let changes_power = operation != PowerCommand::Status;

    // A rollout also waits for other boots, but only `reboot` takes that time as an argument.
    if matches!(operation, PowerCommand::On | PowerCommand::Reset | PowerCommand::Cycle | PowerCommand::Boot) {
        reboot.boot_timeout.take_if(|time| rollout.set_boot_timeout(*time));
    }
    let options = reboot.words();
    if !options.is_empty() && word.as_deref() != Some(REBOOT) {
        let message = "--force and --shutdown-timeout need reboot, and --boot-timeout needs reboot or a rollout without \
            --check-timeout; nothing was done";
        return Err(refuse(ErrorCode::Usage, message, "to override reservations, use --anyway"));
    }
    let action = ActionCall::new(&noderange, "power", word.into_iter().chain(options));
    if changes_power {
        cx.guard_change(&noderange)?;
        warn_of_armed_nodes(cx, &noderange)?;
    }
    let Some(mut run) = Run::allow(cx, run_options.with_rollout(rollout), &action)? else { return Ok(0) };
    let mut before = Ran::default();
    // Confluent prints `on->on` for a query.
    if showprevious && (changes_power || cx.is_confluent) {
        run.hold_back();
        before = run.ask_at_once(cx, &ActionCall::new(&noderange, "power", ["status"]))?;
    } else if operation == PowerCommand::Reset {
        run.set_confluent_format(cx, ConfluentFormat::NewPowerState);
    } else if operation == PowerCommand::Boot {
        run.set_confluent_format(cx, ConfluentFormat::PowerTransition);
    }
    let mut ran = run_with_synonyms(cx, &mut run, &action)?;
    let states = before.results.iter().filter(|result| trouble(result).is_none());
    let states: BTreeMap<_, _> =
        states.filter_map(|result| Some((&result.node, result.lines(false).next()?))).collect();
    for result in ran.results.iter_mut().filter(|result| trouble(result).is_none()) {
        // `on->reset` already includes the previous state.
        if let (Some(state), [line]) = (states.get(&result.node), &mut result.output[..])
            && power_transition(line).is_none()
        {
            *line = format!("{state}->{line}");
        }
    }
    run.finish(cx, &ran)
}
