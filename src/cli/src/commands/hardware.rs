//! The hardware commands, such as `power`, `setboot` and `alive`. Each runs a built-in action on the nodes' managers.
//!
//! An administrator may override a built-in action. So arguments are passed to
//! the action as typed, and options operate on the lines that it prints.

mod alive;
mod bios;
mod bmcnetwork;
mod bmcpassword;
pub(crate) mod commission;
mod eventlog;
mod firmware;
mod inventory;
mod media;
mod power;
mod sensors;
mod setboot;
mod shell;
mod store;

use clap::Args;
use collective_api::operation::output::entries;
use collective_api::{ActionResult, ErrorCode, Ran};
use collective_types::bmc::output::TYPED;
use collective_types::power::PowerCommand;

pub(crate) use self::alive::{AliveArgs, alive};
pub(crate) use self::bios::{BiosArgs, bios};
pub(crate) use self::bmcnetwork::{BmcnetworkArgs, bmcnetwork, make_static};
pub(crate) use self::bmcpassword::{BmcpasswordArgs, bmcpassword, change_passwords};
pub(crate) use self::eventlog::{EventlogArgs, eventlog};
pub(crate) use self::firmware::{FirmwareArgs, firmware};
pub(crate) use self::inventory::{InventoryArgs, inventory};
pub(crate) use self::media::{MediaArgs, media};
pub(crate) use self::power::{PowerArgs, power};
pub(crate) use self::sensors::{SensorQuery, SensorsArgs, sensors};
pub(crate) use self::setboot::{SetbootArgs, set_boot};
pub(crate) use self::shell::{ShellArgs, shell};
pub(crate) use self::store::{Identities, store_identities};
use super::run::{ActionCall, Run, RunOptions};
use crate::aliases::formats::ConfluentFormat;
use crate::context::{Context, Failure};
use crate::options::Format;

/// Which machines, and what to do with them.
#[derive(Debug, Args)]
#[command(after_help = HELP)]
pub(crate) struct MachineArgs {
    #[command(flatten)]
    run_options: RunOptions,
    /// Nodes to operate on
    noderange: String,
    /// One of the operations named above, if there are any
    #[arg(value_name = "OPERATION")]
    word: Option<String>,
}

const HELP: &str = "\
Each node needs the address and credentials of its baseboard management controller (BMC):
collective attrib n1 bmc=ADDRESS bmcuser=NAME, and collective attrib n1 -p bmcpass

This command is equivalent to `collective run NODERANGE ACTION` and has the same exit codes.
A custom action with the same name overrides the built-in one.";

/// Runs a shipped action.
pub(crate) fn act(cx: &mut Context<'_, '_>, action: &str, args: MachineArgs) -> Result<u8, Failure> {
    let MachineArgs { run_options, noderange, word } = args;
    let order = ActionCall::new(&noderange, action, word);
    let Some(mut run) = Run::allow(cx, run_options, &order)? else { return Ok(0) };
    let ran = run.ask(cx, &order)?;
    run.finish(cx, &ran)
}

/// Shows the hardware health of nodes.
pub(crate) fn health(cx: &mut Context<'_, '_>, args: MachineArgs) -> Result<u8, Failure> {
    let MachineArgs { mut run_options, noderange, word } = args;
    run_options.is_verdict = true;
    let order = ActionCall::new(&noderange, "health", word);
    let Some(mut run) = Run::allow(cx, run_options, &order)? else { return Ok(0) };
    run.set_confluent_format(cx, ConfluentFormat::Health);
    let ran = if cx.is_confluent { run_typed(cx, &mut run, &order)? } else { run.ask(cx, &order)? };
    run.finish(cx, &ran)
}

/// Restarts the BMCs of nodes.
pub(crate) fn bmcreset(cx: &mut Context<'_, '_>, args: MachineArgs) -> Result<u8, Failure> {
    let order = ActionCall::new(&args.noderange, "bmcreset", args.word);
    let Some(mut run) = Run::allow(cx, args.run_options, &order)? else { return Ok(0) };
    run.set_confluent_format(cx, ConfluentFormat::Success("BMC Reset Successful"));
    let ran = run.ask(cx, &order)?;
    run.finish(cx, &ran)
}

/// Runs an action. Where it rejects its arguments, nothing was started, and it is run again with their usual synonyms.
fn run_with_synonyms(cx: &mut Context<'_, '_>, run: &mut Run, order: &ActionCall) -> Result<Ran, Failure> {
    let mut ran = run.ask(cx, order)?;
    let usual = order.arguments.iter().enumerate().filter_map(|(at, word)| match word.as_str() {
        "net" | "pxe" => Some("network"),
        "disk" => Some("hd"),
        "cdrom" => Some("cd"),
        "none" => Some("default"),
        // After a boot device, this argument is the boot mode.
        "bios" if at == 0 => Some("setup"),
        // An action that rejects this argument offers no choice of boot mode, so drop it.
        "uefi" => None,
        other => PowerCommand::parse(other).main_word().or(Some(other)),
    });
    let usual: Vec<_> = usual.map(str::to_owned).collect();
    if usual != order.arguments && !usual.is_empty() {
        run.ask_again(cx, &mut ran, has_rejected_arguments, (&order.action, &usual))?;
    }
    Ok(ran)
}

/// Runs `sensors`, `inventory` or `firmware-versions`, with typed values if they are printed as JSON.
fn run_listing(cx: &mut Context<'_, '_>, run: &mut Run, order: &ActionCall) -> Result<Ran, Failure> {
    if matches!(cx.format, Format::Json | Format::Jsonl) { run_typed(cx, run, order) } else { run.ask(cx, order) }
}

/// Runs a listing with typed values. Where the action rejects that argument, it is run again without.
fn run_typed(cx: &mut Context<'_, '_>, run: &mut Run, order: &ActionCall) -> Result<Ran, Failure> {
    let selection = order.arguments.first().map_or("", String::as_str);
    let mut ran = run.ask(cx, &ActionCall::new(&order.nodes, &order.action, [selection, TYPED]))?;
    run.ask_again(cx, &mut ran, has_rejected_arguments, (&order.action, &order.arguments))?;
    Ok(ran)
}

fn has_rejected_arguments(result: &ActionResult) -> bool {
    result.error.as_ref().is_some_and(|error| error.code == ErrorCode::Usage)
}

/// Prints on stderr what BMCs could not read, when their lines are not printed.
fn note_unread(cx: &mut Context<'_, '_>, ran: &Ran) -> Result<(), Failure> {
    for result in &ran.results {
        for entry in entries(result).filter(|entry| entry.unread().is_some()) {
            cx.note(format!("{}: {}", result.node, entry.line))?;
        }
    }
    Ok(())
}

/// Returns words as one argument, separated by commas; none if there are none.
fn listed(words: &[String]) -> Option<String> {
    (!words.is_empty()).then(|| words.join(","))
}
