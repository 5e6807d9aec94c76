//! `collective bmcnetwork`: compares the IPv4 settings of BMCs with the inventory, or applies these. The managers of the
//! nodes do the work.

use clap::Args;
use collective_api::operation::output::{Entry, entries};
use collective_api::{ActionResult, Done, EntityAttributes, ErrorCode, Ran, Target, call};
use collective_nodes::addresses::{Address, Endpoint};
use collective_nodes::noderange;
use collective_nodes::schema::CONTROLLER;
use collective_nodes::schema::bmc_network::{ACTION, ADDRESS, PENDING, SHOW_ACTION};
use collective_types::bmc::network::{ANYWAY, Ipv4Settings, Mode};

use super::commission::{value, write};
use super::{run_listing, run_typed};
use crate::commands::run::{ActionCall, RolloutOptions, Run, RunOptions};
use crate::context::{Context, Failure, refuse};
use crate::timeouts::MANY_TIMEOUT;

/// The settings that Confluent's `nodeconfig` has under `bmc`, in the order in which it prints them.
const CONFLUENT_SETTINGS: [&str; 3] = ["bmc.ipv4_address", "bmc.ipv4_gateway", "bmc.ipv4_method"];

/// The arguments of `bmcnetwork`.
#[derive(Debug, Args)]
#[command(after_help = "\
collective bmcnetwork rack1                     shows the settings, and what differs
collective bmcnetwork rack1 --apply --dry-run   runs the checks of a change
collective bmcnetwork rack1 --apply             makes the settings static

The address is net.bmc.ipv4_address, or else bmc. The prefix length, gateway and VLAN stay as they
are, unless net.bmc.ipv4_address, net.bmc.ipv4_gateway or net.bmc.vlan_id sets them. A new VLAN, or
a new subnet over IPMI, needs --anyway. An interrupted change is completed automatically.")]
pub(crate) struct BmcnetworkArgs {
    #[command(flatten)]
    options: RunOptions,
    /// Nodes to operate on
    noderange: String,
    /// Give each BMC its settings from the inventory; one node goes first, and a failure stops the rest
    #[arg(long)]
    apply: bool,
    #[command(flatten)]
    rollout: RolloutOptions,
}

pub(crate) fn bmcnetwork(cx: &mut Context<'_, '_>, args: BmcnetworkArgs) -> Result<u8, Failure> {
    let BmcnetworkArgs { options, noderange, apply, rollout } = args;
    if !apply && rollout.is_set() {
        return Err(refuse(ErrorCode::Usage, "the options of rollouts need --apply", "collective bmcnetwork --help"));
    }
    if apply {
        let anyway = options.anyway;
        return change(cx, options.with_rollout(rollout), &noderange, anyway);
    }

    let order = ActionCall::new(&noderange, SHOW_ACTION, None::<String>);
    let Some(mut run) = Run::allow(cx, options, &order)? else { return Ok(0) };
    let ran = run_listing(cx, &mut run, &order)?;
    run.finish(cx, &ran)
}

/// Applies the settings as a step of another command, which the user has confirmed already.
pub(crate) fn make_static(cx: &mut Context<'_, '_>, nodes: &str) -> Result<u8, Failure> {
    let mut options = RunOptions::default();
    options.yes = true;
    change(cx, options, nodes, false)
}

/// Applies the settings, or checks them in a dry run. `anyway` allows a change that may cut a BMC off.
fn change(cx: &mut Context<'_, '_>, options: RunOptions, nodes: &str, anyway: bool) -> Result<u8, Failure> {
    let order = order_for(cx, nodes, anyway)?;
    if options.dry_run {
        order.check_rights(cx)?;
        let check = ActionCall::new(nodes, ACTION, [Mode::Check.word()].into_iter().chain(anyway.then_some(ANYWAY)));
        let Some(mut run) = Run::allow(cx, RunOptions::default(), &check)? else { return Ok(0) };
        let ran = run.ask(cx, &check)?;
        return run.finish(cx, &ran);
    }

    let Some(mut run) = Run::allow(cx, options, &order)? else { return Ok(0) };
    let ran = run.ask(cx, &order)?;
    run.finish(cx, &ran)
}

/// Returns the call that applies the settings. Only one that moves a BMC needs the right `secrets`.
fn order_for(cx: &mut Context<'_, '_>, nodes: &str, anyway: bool) -> Result<ActionCall, Failure> {
    let moves = |node: &EntityAttributes| {
        let host = |attribute| Some(Endpoint::parse(value(node, attribute)?)?.host);
        matches!((host(CONTROLLER), host(ADDRESS)), (Some(now @ Address::Ip(_)), Some(desired)) if now != desired)
    };
    let mode = if read(cx, nodes, &[CONTROLLER, ADDRESS])?.iter().any(moves) { Mode::Move } else { Mode::Apply };
    Ok(ActionCall::new(nodes, ACTION, [mode.word()].into_iter().chain(anyway.then_some(ANYWAY))))
}

fn read(cx: &mut Context<'_, '_>, nodes: &str, names: &[&str]) -> Result<Vec<EntityAttributes>, Failure> {
    let names = names.iter().map(|&name| name.to_owned()).collect();
    let request = call::Attributes { target: Target::Nodes(nodes.to_owned()), names, blame: false, stale: false };
    Ok(cx.call(request, MANY_TIMEOUT)?.nodes)
}

/// Serves the words of `nodeconfig` that are `bmc`, or begin with `bmc.`.
pub(super) fn nodeconfig(
    cx: &mut Context<'_, '_>,
    options: RunOptions,
    nodes: &str,
    words: &[String],
) -> Result<u8, Failure> {
    let name_of = |word: &String| word.split('=').next().unwrap_or_default().to_owned();
    if let Some(other) = words.iter().find(|word| *word != "bmc" && !CONFLUENT_SETTINGS.contains(&&*name_of(word))) {
        let hint =
            format!("the settings of a BMC are {}; for the rest, use the vendor's tool", CONFLUENT_SETTINGS.join(", "));
        return Err(refuse(ErrorCode::Usage, format!("{} is not supported", name_of(other)), hint));
    }

    let values: Vec<_> = words.iter().filter_map(|word| word.split_once('=')).collect();
    if values.is_empty() {
        show_as_confluent(cx, options, nodes, words)
    } else if values.len() == words.len() {
        assign(cx, options, nodes, &values)
    } else {
        Err(refuse(ErrorCode::Usage, "cannot set and query in the same command", ""))
    }
}

fn show_as_confluent(
    cx: &mut Context<'_, '_>,
    options: RunOptions,
    nodes: &str,
    words: &[String],
) -> Result<u8, Failure> {
    let order = ActionCall::new(nodes, SHOW_ACTION, None::<String>);
    let Some(mut run) = Run::allow(cx, options, &order)? else { return Ok(0) };
    run.hold_back();
    let mut ran = run_typed(cx, &mut run, &order)?;
    for result in &mut ran.results {
        let Some(report) = entries(result).find_map(Entry::network) else { continue };
        let Ipv4Settings { address, prefix, gateway, dhcp, .. } = report.current;
        let gateway = gateway.map(|gateway| gateway.to_string()).unwrap_or_default();
        let values = [format!("{address}/{prefix}"), gateway, if dhcp { "DHCP" } else { "Static" }.to_owned()];
        let settings = CONFLUENT_SETTINGS.into_iter().zip(values);
        let chosen = settings.filter(|(name, _)| words.iter().any(|word| word == "bmc" || word == name));
        result.output = chosen.map(|(name, value)| format!("{name}: {value}").trim_end().to_owned()).collect();
        result.stderr.clear();
    }
    run.finish(cx, &ran)
}

/// Stores settings in the inventory, and applies them. The nodes that are left unchanged get their old values back.
fn assign(cx: &mut Context<'_, '_>, options: RunOptions, nodes: &str, values: &[(&str, &str)]) -> Result<u8, Failure> {
    let [address, _, method] = CONFLUENT_SETTINGS;
    let is_dhcp = values.iter().any(|(name, value)| *name == method && value.eq_ignore_ascii_case("dhcp"));
    let text = |name: &str, value: &str| if name == method { value.to_ascii_lowercase() } else { value.to_owned() };
    let mut assignments: Vec<_> =
        values.iter().map(|(name, value)| format!("net.{name}={}", text(name, value))).collect();
    if values.iter().any(|(name, _)| *name == address) && values.iter().all(|(name, _)| *name != method) {
        assignments.push(format!("net.{method}=static"));
    }
    if options.dry_run {
        return cx.change(&write(nodes, assignments, Vec::new(), true), MANY_TIMEOUT);
    }

    cx.guard_change(nodes)?;
    let nodes = noderange::fold(read(cx, nodes, &[ADDRESS])?.iter().map(|node| node.node.as_str()));
    let change = Done::try_from(cx.request(&write(&nodes, assignments, Vec::new(), false), MANY_TIMEOUT)?)?.change;
    let outcome = apply_silently(cx, options, &nodes, is_dhcp);

    // DHCP would otherwise hand out an address that was refused.
    let has_succeeded = |node: &str| {
        let mut results = outcome.iter().flat_map(|(_, ran)| &ran.results);
        results.any(|result: &ActionResult| result.node.as_str() == node && result.status == Some(0))
    };
    let mut unchanged = read(cx, &nodes, &[PENDING])?;
    unchanged.retain(|node| value(node, PENDING).is_none() && !has_succeeded(&node.node));
    if let Some(change) = change
        && !unchanged.is_empty()
    {
        let nodes = Some(noderange::fold(unchanged.iter().map(|node| node.node.as_str())));
        cx.call_optional(call::Undo { change, nodes, dry_run: false }, MANY_TIMEOUT);
    }
    outcome.map(|(code, _)| code)
}

/// Applies the settings, and prints only failures. Whoever names DHCP has accepted that it chooses the address.
fn apply_silently(
    cx: &mut Context<'_, '_>,
    options: RunOptions,
    nodes: &str,
    is_dhcp: bool,
) -> Result<(u8, Ran), Failure> {
    let order = order_for(cx, nodes, options.anyway || is_dhcp)?;
    let Some(mut run) = Run::allow(cx, options, &order)? else { return Ok((0, Ran::default())) };
    run.hold_back();
    let ran = run.ask(cx, &order)?;
    Ok((run.report_failures(cx, &ran)?, ran))
}
