//! The hardware commands, such as `power`, `setboot` and `alive`. Each runs a built-in action on the nodes' managers.
//!
//! A site may override a built-in action, and a manager may run an older release. So arguments are passed to the action
//! as typed, and options operate on the lines that it prints.

mod eventlog;
mod inventory;
mod sensors;
mod shell;
mod store;

use std::collections::BTreeMap;
use std::num::NonZeroUsize;

use clap::Args;
use collective_api::{ActionResult, ErrorCode, Ran};
use collective_types::power::POWER_QUERIES;

pub(crate) use self::eventlog::{EventlogArgs, eventlog};
pub(crate) use self::inventory::{InventoryArgs, inventory};
pub(crate) use self::sensors::{SensorsArgs, sensors};
pub(crate) use self::shell::{ShellArgs, shell};
use super::run::{Order, Run, RunOptions, trouble};
use crate::context::{Context, Failure, refuse};

/// How the line begins in which `bmc` names what it could not read.
const NOT_READ: &str = "not read: ";

/// Which machines, and what to do with them.
#[derive(Debug, Args)]
#[command(after_help = HELP)]
pub(crate) struct MachineArgs {
    #[command(flatten)]
    manner: RunOptions,
    /// Which nodes
    noderange: String,
    /// What to do, if the command has words for that
    word: Option<String>,
}

const HELP: &str = "\
Each node needs the address of its management controller and a user there:
collective attrib rack1 bmc=ADDRESS bmcuser=NAME, and bmcpass as a secret.

It is the same as `collective run NODERANGE ACTION`, with the same exit codes. An action of your
own with the same name replaces it.";

/// What to do with the power of machines.
#[derive(Debug, Args)]
pub(crate) struct PowerArgs {
    #[command(flatten)]
    machines: MachineArgs,
    /// Show the state before, too: off->on
    #[arg(short = 'p', long)]
    showprevious: bool,
}

/// What machines start from next.
#[derive(Debug, Args)]
pub(crate) struct SetbootArgs {
    #[command(flatten)]
    machines: MachineArgs,
    /// For every start from now on, not only for the next one
    #[arg(short, long, alias = "persist")]
    persistent: bool,
    /// Start in BIOS mode
    #[arg(short, long, conflicts_with = "uefi")]
    bios: bool,
    /// Start in UEFI mode
    #[arg(short, long)]
    uefi: bool,
    /// Then reset the machines that took the device, or switch them on
    #[arg(long)]
    now: bool,
}

/// Which machines to look for on the network.
#[derive(Debug, Args)]
pub(crate) struct AliveArgs {
    #[command(flatten)]
    machines: MachineArgs,
    /// Ask at most this many machines at a time
    #[arg(short, long, value_name = "N")]
    count: Option<NonZeroUsize>,
}

/// The arguments of `firmware`.
#[derive(Debug, Args)]
#[command(
    after_help = "With --fold, nodes with identical firmware share their lines. This runs the action firmware-versions."
)]
pub(crate) struct FirmwareArgs {
    #[command(flatten)]
    options: RunOptions,
    /// Which nodes
    noderange: String,
    /// Confluent's `list` and `all`, which change nothing.
    #[arg(hide = true)]
    words: Vec<String>,
}

/// Lists firmware versions. The action is not called `firmware`, because sites use that name for their own updates.
pub(crate) fn firmware(cx: &mut Context<'_, '_>, args: FirmwareArgs) -> Result<u8, Failure> {
    let FirmwareArgs { options, noderange, words } = args;
    if let Some(word) = words.iter().find(|word| !matches!(word.as_str(), "list" | "all")) {
        let message = format!("firmware only lists all versions, and does not accept {word:?}");
        let hint = "for updates, use an action such as /usr/share/doc/collective/examples/firmware-update.toml";
        return Err(refuse(ErrorCode::Usage, message, hint));
    }
    act(cx, "firmware-versions", MachineArgs { manner: options, noderange, word: None })
}

/// Runs a shipped action.
pub(crate) fn act(cx: &mut Context<'_, '_>, action: &str, args: MachineArgs) -> Result<u8, Failure> {
    let MachineArgs { mut manner, noderange, word } = args;
    manner.is_verdict = action == "health";
    let order = Order::new(&noderange, action, word);
    let Some(mut run) = Run::allow(cx, manner, &order)? else { return Ok(0) };
    let ran = run.ask(cx, &order)?;
    run.finish(cx, &ran)
}

/// Says which machines answer on the network.
pub(crate) fn alive(cx: &mut Context<'_, '_>, args: AliveArgs) -> Result<u8, Failure> {
    let AliveArgs { machines, count: count @ Some(_) } = args else { return act(cx, "alive", args.machines) };
    let order = Order::new(&machines.noderange, "alive", machines.word);
    let Some(mut run) = Run::allow(cx, machines.manner, &order)? else { return Ok(0) };
    let orders = run.nodes(cx, &order.nodes)?.into_iter().map(|node| (node, Ok(order.arguments.clone()))).collect();
    let ran = run.ask_each(cx, &order.action, orders, count)?;
    run.finish(cx, &ran)
}

/// Switches the power of machines, or shows it.
pub(crate) fn power(cx: &mut Context<'_, '_>, args: PowerArgs) -> Result<u8, Failure> {
    let PowerArgs { machines: MachineArgs { manner, noderange, word }, showprevious } = args;
    let switches = word.as_deref().is_some_and(|word| !POWER_QUERIES.contains(&word));
    let order = Order::new(&noderange, "power", word);
    let Some(mut run) = Run::allow(cx, manner, &order)? else { return Ok(0) };
    let mut before = Ran::default();
    if showprevious && switches {
        run.hold_back();
        before = run.ask_at_once(cx, &Order::new(&noderange, "power", ["status"]))?;
    }
    let mut ran = ask_in_any_words(cx, &mut run, &order)?;
    let states = before.results.iter().filter(|result| trouble(result).is_none());
    let states: BTreeMap<_, _> =
        states.filter_map(|result| Some((&result.node, result.lines(false).next()?))).collect();
    for result in ran.results.iter_mut().filter(|result| trouble(result).is_none()) {
        // `on->reset` has the state before already.
        if let (Some(state), [line]) = (states.get(&result.node), &mut result.output[..])
            && !line.contains("->")
        {
            *line = format!("{state}->{line}");
        }
    }
    run.finish(cx, &ran)
}

/// Sets what machines start from next, or shows it.
pub(crate) fn set_boot(cx: &mut Context<'_, '_>, args: SetbootArgs) -> Result<u8, Failure> {
    let SetbootArgs { machines: MachineArgs { manner, noderange, word }, persistent, bios, uefi, now } = args;
    let boot = Order::new(&noderange, "power", ["boot"]);
    if now && word.is_none() && !(persistent || bios || uefi) {
        return act(cx, "power", MachineArgs { manner, noderange, word: Some("boot".to_owned()) });
    }
    if word.is_none() && (now || persistent || bios) {
        let message = "a mode, and --persistent, apply to a device; nothing was done";
        return Err(refuse(ErrorCode::Usage, message, "name the device: collective setboot NODES network --uefi"));
    }
    // Without a device, `--uefi` changes nothing.
    let options = [(persistent, "persistent"), (bios, "bios"), (uefi && word.is_some(), "uefi")];
    let options = options.into_iter().filter(|(is_set, _)| *is_set).map(|(_, option)| option.to_owned());
    let order = Order::new(&noderange, "setboot", word.into_iter().chain(options));
    let manner = manner.preceded_by(now.then(|| order.clone()));
    let Some(mut run) = Run::allow(cx, manner, if now { &boot } else { &order })? else { return Ok(0) };
    if now {
        run.hold_back();
    }
    let mut ran = ask_in_any_words(cx, &mut run, &order)?;
    if now {
        let devices: BTreeMap<_, _> = ran.results.iter().map(|result| (result.node.clone(), result.clone())).collect();
        run.ask_again(cx, &mut ran, |result| trouble(result).is_none(), (&boot.action, &boot.arguments))?;
        for result in &mut ran.results {
            let device = devices.get(&result.node).filter(|device| trouble(device).is_none());
            let said: Vec<_> = device.into_iter().flat_map(|device| device.lines(false)).map(str::to_owned).collect();
            result.stderr.iter_mut().for_each(|at| *at += said.len());
            result.output.splice(..0, said);
        }
    }
    run.finish(cx, &ran)
}

/// Has an order carried out. Where the action refuses its words, nothing was started, and it gets the usual ones.
fn ask_in_any_words(cx: &mut Context<'_, '_>, run: &mut Run, order: &Order) -> Result<Ran, Failure> {
    let mut ran = run.ask(cx, order)?;
    let usual = order.arguments.iter().enumerate().filter_map(|(at, word)| match word.as_str() {
        "net" | "pxe" => Some("network"),
        "disk" => Some("hd"),
        "cdrom" => Some("cd"),
        "none" => Some("default"),
        // After a device it is the mode.
        "bios" if at == 0 => Some("setup"),
        "soft" | "softoff" => Some("shutdown"),
        // An action that takes no word for it has no choice.
        "uefi" => None,
        other => Some(other),
    });
    let usual: Vec<_> = usual.map(str::to_owned).collect();
    if usual != order.arguments && !usual.is_empty() {
        let is_refused = |result: &ActionResult| result.error.as_ref().is_some_and(|it| it.code == ErrorCode::Usage);
        run.ask_again(cx, &mut ran, is_refused, (&order.action, &usual))?;
    }
    Ok(ran)
}

/// Keeps those lines of the standard output for which `keep` is true, and all of standard error.
fn keep_lines(result: &mut ActionResult, mut keep: impl FnMut(&str) -> bool) {
    let (lines, stderr) = (std::mem::take(&mut result.output), std::mem::take(&mut result.stderr));
    for (at, line) in lines.into_iter().enumerate() {
        if stderr.contains(&at) {
            result.stderr.push(result.output.len());
        } else if !keep(&line) {
            continue;
        }
        result.output.push(line);
    }
}

/// Prints on stderr what controllers could not read, when their lines are not printed.
fn note_unread(cx: &mut Context<'_, '_>, ran: &Ran) -> Result<(), Failure> {
    for result in &ran.results {
        for line in result.lines(false).filter(|line| line.starts_with(NOT_READ)) {
            cx.note(&format!("{}: {line}", result.node))?;
        }
    }
    Ok(())
}

/// Returns words as one argument, separated by commas; none if there are none.
fn listed(words: &[String]) -> Option<String> {
    (!words.is_empty()).then(|| words.join(","))
}
