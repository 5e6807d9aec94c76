//! `collective bios`: compares, applies and stores BIOS settings.

use std::collections::BTreeMap;

use clap::Args;
use collective_api::operation::output::{BIOS_SETTINGS_ACTION, Entry, entries};
use collective_api::{
    ActionResult, BIOS_APPLY_ACTION, BIOS_DRIFT_ACTION, ErrorCode, REBOOT, Ran, Request, Target, Topic, Wait, call,
};
use collective_nodes::schema::{self, BIOS};
use collective_types::count::count;
use collective_types::name::GroupName;

use super::power::RebootArgs;
use super::{listed, note_unread, run_typed};
use crate::commands::run::{ActionCall, RUN_TIMEOUT, RolloutOptions, Run, RunOptions};
use crate::context::{Context, Failure, refuse};
use crate::format::fold_for_people;
use crate::noderanges::expand_machines;
use crate::options::Format;
use crate::text::Text;
use crate::timeouts::MANY_TIMEOUT;

/// The part of a value that stands for a secret which the manager has masked.
const MASK: &str = "****";

/// The arguments of `bios`.
#[derive(Debug, Args)]
#[command(after_help = "\
collective bios rack1                      shows what differs, is pending, or has drifted
collective bios n1 --store rack1           makes the settings of n1 the desired ones of a group
collective bios rack1 --apply --canary 1   stages them, reboots, and verifies them
collective bios n1 BootMode=Uefi           stages a value, and stores it as bios.BootMode

The desired values are the attributes bios.NAME. This command needs Redfish.")]
pub(crate) struct BiosArgs {
    #[command(flatten)]
    options: RunOptions,
    /// Nodes to operate on
    noderange: String,
    /// Settings to show or store, by their names or parts of those; or values to stage
    #[arg(value_name = "NAME[=VALUE]")]
    words: Vec<String>,
    /// Also show the settings that are the same on all nodes
    #[arg(short, long, conflicts_with_all = ["apply", "store"])]
    all: bool,
    /// Stage the desired settings, reboot the nodes that need it, and verify the result
    #[arg(long, conflicts_with_all = ["store", "words"])]
    apply: bool,
    /// With --apply: leave the settings pending until the next boot
    #[arg(long, requires = "apply")]
    no_reboot: bool,
    /// Store the settings of one node in a group, without identities and passwords
    #[arg(long, value_name = "GROUP")]
    store: Option<GroupName>,
    #[command(flatten)]
    reboot: RebootArgs,
    #[command(flatten)]
    rollout: RolloutOptions,
}

pub(crate) fn bios(cx: &mut Context<'_, '_>, args: BiosArgs) -> Result<u8, Failure> {
    let BiosArgs { options, noderange, words, all, apply, no_reboot, store, reboot, rollout } = args;
    let words: Vec<_> = words.iter().map(|word| word.strip_prefix(BIOS).unwrap_or(word).to_owned()).collect();
    let is_of_bmc = |word: &String| word.starts_with("bmc.") || (cx.is_confluent && word == "bmc");
    let (of_bmc, words): (Vec<_>, Vec<_>) = words.into_iter().partition(is_of_bmc);
    if !of_bmc.is_empty() {
        if !cx.is_confluent || !words.is_empty() {
            let hint =
                "use a command of their own: collective bmcnetwork, collective bmcpassword or nodeconfig NODES bmc";
            return Err(refuse(ErrorCode::Usage, "the settings of the BMC are no BIOS settings", hint));
        }
        return super::bmcnetwork::nodeconfig(cx, options, &noderange, &of_bmc);
    }
    let assigns = words.iter().any(|word| word.contains('='));
    let reboots = apply && !no_reboot;
    if (!reboot.words().is_empty() && !reboots) || (rollout.is_set() && !apply && !assigns) {
        return Err(refuse(
            ErrorCode::Usage,
            "the options of reboots and rollouts need --apply",
            "collective bios --help",
        ));
    }
    match store {
        Some(group) => store_settings(cx, options, &noderange, &words, group),
        None if reboots => apply_with_reboot(cx, options.with_rollout(rollout), &noderange, &reboot),
        None if apply => {
            let order = ActionCall::new(&noderange, BIOS_APPLY_ACTION, None::<String>);
            stage(cx, options.with_rollout(rollout), &order).map(|(code, _)| code)
        }
        None if assigns && rollout.detach => {
            Err(refuse(ErrorCode::Usage, "NAME=VALUE cannot be detached", "omit --detach"))
        }
        None if assigns => assign(cx, options.with_rollout(rollout), &noderange, &words),
        None => show(cx, options, &noderange, &words, all),
    }
}

fn show(
    cx: &mut Context<'_, '_>,
    options: RunOptions,
    nodes: &str,
    names: &[String],
    all: bool,
) -> Result<u8, Failure> {
    let is_folded = matches!(cx.format, Format::Table | Format::Wide) && (options.fold || !cx.is_confluent);
    let order = ActionCall::new(nodes, BIOS_SETTINGS_ACTION, listed(names));
    let Some(mut run) = Run::allow(cx, options, &order)? else { return Ok(0) };
    if !is_folded {
        let ran = super::run_listing(cx, &mut run, &order)?;
        return run.finish(cx, &ran);
    }
    run.hold_back();
    let ran = run_typed(cx, &mut run, &order)?;
    let (text, hidden) = by_setting(&ran.results, all || !names.is_empty());
    cx.print_text(&text)?;
    note_unread(cx, &ran)?;
    if hidden > 0 {
        cx.note(format!("not shown: {} without a difference that matters; see --all", count(hidden, "setting")))?;
    }
    run.report_failures(cx, &ran)
}

/// The nodes that have each value of one setting.
#[derive(Default)]
struct Comparison<'a> {
    nodes_by_line: BTreeMap<&'a str, Vec<&'a str>>,
    needs_attention: bool,
    identifies_machine: bool,
}

/// Returns one line for each value of a setting, the most common first, and the number of settings that it leaves out.
fn by_setting(results: &[ActionResult], shows_all: bool) -> (String, usize) {
    let mut settings: BTreeMap<String, Comparison<'_>> = BTreeMap::new();
    for result in results {
        for entry in entries(result) {
            let Some(found) = entry.bios_setting() else { continue };
            let comparison = settings.entry(found.setting).or_default();
            comparison.nodes_by_line.entry(entry.line).or_default().push(result.node.as_str());
            comparison.needs_attention |= found.pending.is_some() || found.drifts;
            comparison.identifies_machine = found.identifies_machine;
        }
    }
    let answered = results.iter().filter(|result| entries(result).any(|entry| entry.unread().is_none())).count();
    let (mut text, mut hidden) = (Text::default(), 0);
    for comparison in settings.into_values() {
        let mut lines = Vec::from_iter(comparison.nodes_by_line);
        lines.sort_by_key(|(_, nodes)| std::cmp::Reverse(nodes.len()));
        let differs = lines[0].1.len() < answered && !comparison.identifies_machine;
        if !(shows_all || answered == 1 || differs || comparison.needs_attention) {
            hidden += 1;
            continue;
        }
        for (line, nodes) in lines {
            text.line(format_args!("{}: {line}", fold_for_people(nodes)));
        }
    }
    (text.finish(), hidden)
}

/// Submits the job that decides which nodes to reboot. Those that are known to conform are left out, so that the prompt
/// names only the others.
fn apply_with_reboot(
    cx: &mut Context<'_, '_>,
    mut options: RunOptions,
    noderange: &str,
    reboot: &RebootArgs,
) -> Result<u8, Failure> {
    cx.guard_change(noderange)?;
    let (nodes, action) = (noderange.to_owned(), BIOS_DRIFT_ACTION.to_owned());
    let check = call::Run { nodes, action, arguments: Vec::new(), number: None, anyway: false, part_of: None };
    let ran = cx.call(check, RUN_TIMEOUT)?;
    // A node that cannot be read stays in the job, whose first step then says why.
    let (in_order, others): (Vec<_>, Vec<_>) = ran.results.iter().partition(|result| result.status == Some(0));
    if !in_order.is_empty() {
        let nodes = fold_for_people(in_order.iter().map(|result| result.node.as_str()));
        cx.note(format!("{nodes}: no setting differs from its attribute bios.NAME"))?;
    }
    if ran.results.is_empty() {
        return Err(refuse(ErrorCode::NotFound, "the noderange matches no nodes", "collective node list"));
    }
    if others.is_empty() {
        return cx.print_document(&ran, "nothing to change\n").map(|()| 0);
    }
    let nodes = collective_nodes::noderange::fold(others.iter().map(|result| result.node.as_str()));
    options.warning = Some("  These nodes are shut down and started again.".to_owned());
    let order = ActionCall::new(&nodes, BIOS_APPLY_ACTION, [REBOOT.to_owned()].into_iter().chain(reboot.words()));
    let Some(mut run) = Run::allow(cx, options, &order)? else { return Ok(0) };
    let ran = run.ask(cx, &order)?;
    run.finish(cx, &ran)
}

/// Stages settings without a reboot. Returns the exit code and the results.
fn stage(cx: &mut Context<'_, '_>, mut options: RunOptions, order: &ActionCall) -> Result<(u8, Ran), Failure> {
    options.warning = Some("  The BIOS settings change at the next boot.".to_owned());
    let Some(mut run) = Run::allow(cx, options, order)? else { return Ok((0, Ran::default())) };
    let ran = run.ask(cx, order)?;
    Ok((run.finish(cx, &ran)?, ran))
}

/// Stages values, and stores them as desired on the nodes that have accepted them.
fn assign(cx: &mut Context<'_, '_>, options: RunOptions, nodes: &str, words: &[String]) -> Result<u8, Failure> {
    let values: Option<BTreeMap<_, _>> = words.iter().map(|word| word.split_once('=')).collect();
    let Some(values) = values.filter(|values| values.values().all(|value| !value.is_empty())) else {
        let hint = "to stop managing a setting: collective attrib NODES --clear bios.NAME";
        return Err(refuse(ErrorCode::Usage, "each setting needs a value, as in NAME=VALUE", hint));
    };
    let assignments: Vec<_> = values.iter().map(|(name, value)| assignment(&name.replace(' ', "_"), value)).collect();
    // The daemon's refusal would repeat the value, which may be a password.
    for (name, value) in &values {
        let invalid = |why| refuse(ErrorCode::BadData, format!("the value of {name} {why}"), "");
        schema::check_value(&format!("{BIOS}{name}"), value).map_err(invalid)?;
    }
    // Nothing is staged that could not be stored afterwards.
    cx.request(&write(Target::Nodes(nodes.to_owned()), assignments.clone(), true), MANY_TIMEOUT)?;
    let order = ActionCall::new(nodes, BIOS_APPLY_ACTION, [serde_json::json!(values).to_string()]);
    let (code, ran) = stage(cx, options, &order)?;
    let staged: Vec<_> = ran.results.iter().filter(|it| it.status == Some(0)).map(|it| it.node.as_str()).collect();
    if !staged.is_empty() {
        let target = Target::Nodes(collective_nodes::noderange::fold(staged));
        cx.request(&write(target, assignments, false), MANY_TIMEOUT)?;
    }
    Ok(code)
}

fn store_settings(
    cx: &mut Context<'_, '_>,
    mut options: RunOptions,
    noderange: &str,
    names: &[String],
    group: GroupName,
) -> Result<u8, Failure> {
    if expand_machines(cx, noderange)?.nodes.len() != 1 {
        let hint = format!("name the node whose settings are right: collective bios NODE --store {group}");
        return Err(refuse(ErrorCode::Usage, "--store takes the settings of exactly one node", hint));
    }
    let dry_run = std::mem::take(&mut options.dry_run);
    let order = ActionCall::new(noderange, BIOS_SETTINGS_ACTION, [names.join(","), "assignments".to_owned()]);
    let Some(mut run) = Run::allow(cx, options, &order)? else { return Ok(0) };
    run.hold_back();
    let ran = run.ask(cx, &order)?;
    let Some(result) = ran.results.iter().find(|result| result.status == Some(0)) else { return run.finish(cx, &ran) };
    let is_storable = |(name, value): &(&str, &str)| {
        let attribute = format!("{BIOS}{name}");
        schema::is_known(&attribute) && schema::check_value(&attribute, value).is_ok() && !value.contains(MASK)
    };
    let values = entries(result).filter_map(Entry::bios_assignment).filter(is_storable);
    let assignments: Vec<_> = values.map(|(name, value)| assignment(name, value)).collect();
    if assignments.is_empty() {
        let message = "nothing was stored: these settings are read-only or empty, identify a machine, or are passwords";
        return Err(refuse(ErrorCode::NotFound, message, ""));
    }
    // The BMC has reported these values, and has masked its passwords. A setting may still be named like one.
    cx.accept(&[Topic::PlainSecret]);
    let code = cx.change(&write(Target::Group(group.clone()), assignments, dry_run), MANY_TIMEOUT)?;
    cx.note(format!("to watch for drift: collective attrib --group {group} collective.monitor.bios-drift=1h"))?;
    Ok(code)
}

/// Returns an assignment of a literal value, which is not evaluated as an expression.
fn assignment(name: &str, value: &str) -> String {
    format!("{BIOS}{name}:={value}")
}

const fn write(target: Target, assignments: Vec<String>, dry_run: bool) -> Request {
    Request::SetAttributes(call::SetAttributes {
        target,
        assignments,
        clear: Vec::new(),
        wait: Wait::Majority,
        dry_run,
        yes: true,
    })
}
