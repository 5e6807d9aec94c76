//! `collective setboot`: shows or sets the next boot device of nodes.

use std::collections::BTreeMap;

use clap::Args;
use collective_api::{ErrorCode, JobSpec};

use super::{MachineArgs, act, run_with_synonyms};
use crate::aliases::formats::ConfluentFormat;
use crate::commands::run::{ActionCall, Run, trouble};
use crate::context::{Context, Failure, refuse};
use crate::erasures::warn_of_armed_nodes;

/// The arguments of `collective setboot`.
#[derive(Debug, Args)]
pub(crate) struct SetbootArgs {
    #[command(flatten)]
    machines: MachineArgs,
    /// Apply to all future boots, not only the next one
    #[arg(short, long, alias = "persist")]
    persistent: bool,
    /// Boot in legacy BIOS mode
    #[arg(short, long, conflicts_with = "uefi")]
    bios: bool,
    /// Boot in UEFI mode
    #[arg(short, long)]
    uefi: bool,
    /// Then reset or power on the nodes whose boot device was set
    #[arg(long)]
    now: bool,
}

/// Sets or shows the next boot device of nodes.
pub(crate) fn set_boot(cx: &mut Context<'_, '_>, args: SetbootArgs) -> Result<u8, Failure> {
    let SetbootArgs { machines: MachineArgs { run_options, noderange, word }, persistent, bios, uefi, now } = args;
    // Without a device, `nodeboot` boots in the normal order, whereas `setboot --now` keeps an override.
    let word = word.or_else(|| (cx.command == "nodeboot").then(|| "default".to_owned()));
    let boot = ActionCall::new(&noderange, "power", ["boot"]);
    if now {
        warn_of_armed_nodes(cx, &noderange)?;
    }
    if now && word.is_none() && !(persistent || bios || uefi) {
        return act(cx, "power", MachineArgs { run_options, noderange, word: Some("boot".to_owned()) });
    }
    if word.is_none() && (persistent || bios || uefi) {
        let message = "--bios, --uefi and --persistent require a boot device; nothing was done";
        return Err(refuse(ErrorCode::Usage, message, "specify the device: collective setboot NODES network --uefi"));
    }
    let options = [(persistent, "persistent"), (bios, "bios"), (uefi, "uefi")];
    let options = options.into_iter().filter(|(is_set, _)| *is_set).map(|(_, option)| option.to_owned());
    let order = ActionCall::new(&noderange, "setboot", word.into_iter().chain(options));
    let run_options = run_options.preceded_by(now.then(|| order.clone()));
    let Some(mut run) = Run::allow(cx, run_options, if now { &boot } else { &order })? else { return Ok(0) };
    if now {
        run.hold_back();
        run.set_confluent_format(cx, ConfluentFormat::NewPowerState);
    }
    // In batches, each node gets its boot device only when its turn has come.
    if now {
        let execution = run.execution(cx, &boot);
        if let Some(ran) = run.try_job(cx, execution, &JobSpec { boot: true, ..order.to_job() })? {
            return run.finish(cx, &ran);
        }
    }

    let mut ran = run_with_synonyms(cx, &mut run, &order)?;
    if now {
        let devices: BTreeMap<_, _> = ran.results.iter().map(|result| (result.node.clone(), result.clone())).collect();
        run.ask_again(cx, &mut ran, |result| trouble(result).is_none(), (&boot.action, &boot.arguments))?;
        for result in &mut ran.results {
            let device = devices.get(&result.node).filter(|device| trouble(device).is_none());
            let lines: Vec<_> = device.into_iter().flat_map(|device| device.lines(false)).map(str::to_owned).collect();
            result.stderr.iter_mut().for_each(|at| *at += lines.len());
            result.output.splice(..0, lines);
        }
    }
    run.finish(cx, &ran)
}
