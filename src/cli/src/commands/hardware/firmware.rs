//! `collective firmware`: lists the firmware versions that the BMCs of nodes report, and updates them.

use std::collections::{BTreeMap, BTreeSet};
use std::path::Path;

use clap::Args;
use collective_api::operation::output::{Entry, FIRMWARE_VERSIONS_ACTION};
use collective_api::{ActionResult, ErrorCode, FIRMWARE_COMPARE_ACTION, FIRMWARE_INSTALL_ACTION, REBOOT, call};
use collective_nodes::schema::address::hardware_address;
use collective_types::bmc::ExitStatus;
use collective_types::bmc::output::FirmwareImage;

use super::power::RebootArgs;
use super::{run_listing, run_typed};
use crate::aliases::formats::ConfluentFormat;
use crate::commands::os::FirmwareFile;
use crate::commands::run::{ActionCall, RUN_TIMEOUT, RolloutOptions, Run, RunOptions};
use crate::context::{Context, Failure, refuse};
use crate::format::fold_for_people;
use crate::options::Format;
use crate::text::Text;

/// The arguments of `firmware`.
#[derive(Debug, Args)]
#[command(after_help = "\
collective firmware rack1 --fold
    shows each version with the nodes that have it
collective firmware rack1 update bios.bin --component BIOS --reboot
    updates and reboots one canary, and then 16 nodes at a time

An update needs Redfish. The attribute firmware.COMPONENT is the baseline: nodes that have it are
skipped, and only that version counts as success. Without a baseline, any new version counts.")]
pub(crate) struct FirmwareArgs {
    #[command(flatten)]
    options: RunOptions,
    /// Nodes to operate on
    noderange: String,
    /// `update`, and the firmware file or a URL from which the BMCs download it
    #[arg(value_name = "update FILE")]
    words: Vec<String>,
    /// The component to update: BIOS, BMC, or a name that this command lists [default: the BMC decides by the file]
    #[arg(long, value_name = "NAME")]
    component: Option<String>,
    /// Without a baseline: accept an update that shows its new version only after a reboot
    #[arg(long)]
    allow_staged: bool,
    /// Reboot each updated node, or restart its BMC if that is enough, and verify the running version
    #[arg(long)]
    reboot: bool,
    #[command(flatten)]
    reboot_options: RebootArgs,
    #[command(flatten)]
    rollout: RolloutOptions,
}

pub(crate) fn firmware(cx: &mut Context<'_, '_>, mut args: FirmwareArgs) -> Result<u8, Failure> {
    let words = std::mem::take(&mut args.words);
    if !args.reboot && !args.reboot_options.words().is_empty() {
        let message = "--force, --shutdown-timeout and --boot-timeout need --reboot; nothing was done";
        return Err(refuse(ErrorCode::Usage, message, "collective firmware --help"));
    }
    let has_update_options = args.component.is_some() || args.reboot || args.allow_staged || args.rollout.is_set();
    match &words[..] {
        [verb, source] if verb == "update" => update(cx, args, source),
        // Confluent has these words.
        _ if words.iter().all(|word| matches!(word.as_str(), "list" | "all")) && !has_update_options => {
            list(cx, args.options, &args.noderange)
        }
        _ => {
            let hint = "to list versions: collective firmware NODES | grep NAME; to update: \
                collective firmware NODES update FILE";
            Err(refuse(ErrorCode::Usage, "expected only a noderange, or `update` and one file", hint))
        }
    }
}

fn update(cx: &mut Context<'_, '_>, args: FirmwareArgs, source: &str) -> Result<u8, Failure> {
    let file = if source.contains("://") { None } else { Some(FirmwareFile::read(Path::new(source))?) };
    let mut arguments = match &file {
        Some(file) => vec![file.profile.name.clone(), file.name.clone()],
        None => vec![source.to_owned(), String::new()],
    };
    let component = args.component.unwrap_or_default();
    arguments.push(component.clone());
    arguments.push(if args.allow_staged { "allow-staged".to_owned() } else { String::new() });
    if args.reboot {
        arguments.push(REBOOT.to_owned());
        arguments.extend(args.reboot_options.words());
    }
    while arguments.pop_if(|last| last.is_empty()).is_some() {}
    let order = ActionCall::new(&args.noderange, FIRMWARE_INSTALL_ACTION, arguments);
    order.check_rights(cx)?;
    let mut options = args.options.with_rollout(args.rollout);
    options.warning =
        Some("  An update cannot be interrupted, and a wrong file may leave a machine unable to boot.".to_owned());
    if args.reboot
        && let Some(warning) = &mut options.warning
    {
        *warning += " Updated nodes are rebooted.";
    }
    let Some(mut run) = Run::allow(cx, options, &order)? else { return show_comparison(cx, args.noderange, component) };
    if let Some(file) = &file {
        file.store(cx)?;
    }
    let ran = run.ask(cx, &order)?;
    run.finish(cx, &ran)
}

/// Prints what the first step of the job would find. Returns 1 if a BMC would refuse the update.
fn show_comparison(cx: &mut Context<'_, '_>, nodes: String, component: String) -> Result<u8, Failure> {
    let action = FIRMWARE_COMPARE_ACTION.to_owned();
    let compare = call::Run { nodes, action, arguments: vec![component], number: None, anyway: false, part_of: None };
    let ran = match cx.call(compare, RUN_TIMEOUT) {
        // The update itself does not need the right `look`.
        Err(Failure::Refused(refusal)) if refusal.code == ErrorCode::Permission => {
            return cx.note(format!("the BMCs were not read: {}", refusal.message)).map(|()| 0);
        }
        ran => ran?,
    };
    let mut nodes_by_line: BTreeMap<String, BTreeSet<&str>> = BTreeMap::new();
    for result in &ran.results {
        let error = result.error.as_ref().map(|error| error.message.as_str());
        for line in result.lines(false).chain(result.lines(true)).chain(error) {
            nodes_by_line.entry(without_hwaddr(line)).or_default().insert(result.node.as_str());
        }
    }
    for (line, nodes) in nodes_by_line {
        cx.note(format!("{}: {line}", fold_for_people(nodes)))?;
    }
    Ok(u8::from(ran.results.iter().any(|result| result.status == Some(ExitStatus::Refused as i32))))
}

fn list(cx: &mut Context<'_, '_>, options: RunOptions, noderange: &str) -> Result<u8, Failure> {
    let is_folded = options.fold && matches!(cx.format, Format::Table | Format::Wide);
    let order = ActionCall::new(noderange, FIRMWARE_VERSIONS_ACTION, None::<String>);
    let Some(mut run) = Run::allow(cx, options, &order)? else { return Ok(0) };
    run.set_confluent_format(cx, ConfluentFormat::Firmware);
    let needs_values = cx.is_confluent && !is_folded;
    let ran = if needs_values { run_typed(cx, &mut run, &order)? } else { run_listing(cx, &mut run, &order)? };
    if !is_folded {
        return run.finish(cx, &ran);
    }
    cx.print_text(&by_component(&ran.results))?;
    run.report_failures(cx, &ran)
}

/// Returns one line for each version of a component, with the nodes that have it.
fn by_component(results: &[ActionResult]) -> String {
    let mut nodes_by_line: BTreeMap<String, BTreeSet<&str>> = BTreeMap::new();
    for result in results {
        for line in result.lines(false) {
            nodes_by_line.entry(without_hwaddr(line)).or_default().insert(result.node.as_str());
        }
    }
    Text::of_lines(nodes_by_line.into_iter().map(|(line, nodes)| format!("{}: {line}", fold_for_people(nodes))))
}

/// Removes the MAC address that some BMCs put into the name of a NIC.
fn without_hwaddr(line: &str) -> String {
    let Some(FirmwareImage { component, .. }) = Entry::of_line(line).firmware() else { return line.to_owned() };
    let words: Vec<_> =
        component.split(' ').filter(|word| !word.contains(':') || hardware_address(word).is_none()).collect();
    format!("{}{}", words.join(" ").trim_end_matches([' ', '-']), &line[component.len()..])
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn components_fold_although_their_names_or_other_components_differ() {
        let results = [(1, "2.3"), (2, "2.3"), (3, "2.4")].map(|(number, bios)| ActionResult {
            output: vec![format!("BIOS: {bios}"), format!("Adapter - 52:54:00:00:0{number}:01: 22.9")],
            ..ActionResult::new(collective_types::name::NodeName::new(&format!("n{number}")).expect("a name"), None)
        });
        assert_eq!(by_component(&results), "n[1-3]: Adapter: 22.9\nn[1-2]: BIOS: 2.3\nn3: BIOS: 2.4\n");
    }
}
