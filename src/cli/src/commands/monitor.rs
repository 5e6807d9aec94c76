//! `collective monitor`: enables and disables monitors, and shows the last monitored states without contacting the
//! nodes. It also provides the states for `node list`.

mod setting;

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use clap::Args;
use collective_api::{Done, ErrorCode, KnownState, MachineStatus, Machines, Nodes, Response, STATE_UNKNOWN, call};
use collective_nodes::noderange;
use collective_nodes::schema::{MONITOR, MONITOR_OFF};
use collective_types::name::NodeName;

use self::setting::Setting;
use crate::context::{ANSWER_TIMEOUT, Context, Failure, refuse};
use crate::format::{age, age_since};
use crate::membership::query_members;
use crate::noderanges::{machine_range, print_nodes};
use crate::options::{Format, duration};
use crate::render::Form;

/// The default monitors.
const USUAL: [&str; 2] = ["power", "health"];
/// The default polling interval.
const EVERY: Duration = Duration::from_secs(60);

/// The arguments of `collective monitor`.
#[derive(Debug, Args)]
#[command(after_help = "\
collective monitor rack1 power health    enables monitoring for these nodes
collective monitor                       shows the last known states of all nodes
collective node list -l rack1            shows the states of each node

For `everything` or a static group, the setting follows the group as nodes join and leave it.

Any read-only action that needs no arguments can be a monitor. Each state change emits the event
machine-changed, which hooks can handle.")]
#[command(arg = crate::options::yes_flag())]
pub(crate) struct MonitorArgs {
    /// Polling interval, at least 5s [default: 1m]
    #[arg(long, value_name = "TIME", value_parser = duration, requires = "noderange")]
    every: Option<Duration>,
    /// Disable monitoring; the stored states are cleared within 10s
    #[arg(long, conflicts_with = "every", requires = "noderange")]
    off: bool,
    /// Nodes to monitor or show [default when showing: all]
    noderange: Option<String>,
    /// Actions to poll [default with --every or --off: power and health]
    #[arg(value_name = "MONITOR")]
    monitors: Vec<String>,
}

/// The options of `node list` about states.
#[derive(Debug, Args)]
pub(crate) struct StateArgs {
    /// Show the last known states and the reservations of each node
    #[arg(short, long, conflicts_with = "delimiter")]
    pub(crate) long: bool,
    /// Only list nodes whose last known state matches, such as power=off or health=critical
    #[arg(long, value_name = "MONITOR=STATE")]
    state: Vec<String>,
}

impl StateArgs {
    pub(crate) const fn are_wanted(&self) -> bool {
        self.long || !self.state.is_empty()
    }
}

/// Shows the monitored states of nodes, or enables or disables their monitors.
pub(crate) fn monitor(cx: &mut Context<'_, '_>, args: MonitorArgs) -> Result<u8, Failure> {
    let MonitorArgs { every, off, noderange, monitors } = args;
    let mut monitors: Vec<_> = monitors.iter().flat_map(|words| words.split(',')).collect();
    let nodes = match noderange {
        Some(nodes) if off || every.is_some() || !monitors.is_empty() => nodes,
        noderange => return show(cx, noderange),
    };
    if monitors.is_empty() {
        monitors.extend(USUAL);
    }
    cx.guard_change(&nodes)?;
    // A monitor that was enabled on a virtual IP must be easy to disable.
    let typed = nodes;
    let nodes = if off { typed.clone() } else { machine_range(cx, &typed)? };
    let value = if off {
        check_watched(cx, &nodes, &monitors)?;
        MONITOR_OFF.to_owned()
    } else {
        check_actions(cx, &monitors)?;
        humantime::format_duration(every.unwrap_or(EVERY)).to_string().replace(' ', "")
    };
    let names: Vec<_> = monitors.iter().map(|monitor| format!("{MONITOR}{monitor}")).collect();
    let done = Setting { names, value: value.clone() }.apply(cx, &typed, &nodes)?;
    let monitors = monitors.join(" and ");
    let message = if off {
        format!("{nodes}: monitoring of {monitors} is disabled")
    } else {
        format!("{nodes}: monitoring of {monitors} starts within 10s and polls every {value}")
    };
    cx.print_change(&Response::Done(Done { message, ..done }))
}

/// Checks that actions can be monitors.
fn check_actions(cx: &mut Context<'_, '_>, monitors: &[&str]) -> Result<(), Failure> {
    let found = cx.call(call::Actions, ANSWER_TIMEOUT)?;
    let able: Vec<_> = found.actions.iter().filter(|it| it.may_monitor).map(|it| it.action.as_str()).collect();
    let Some(wrong) = monitors.iter().find(|monitor| !able.contains(monitor)) else { return Ok(()) };
    let (code, message) = if found.actions.iter().any(|it| it.action == *wrong) {
        (
            ErrorCode::Usage,
            format!("{wrong} cannot be a monitor: a monitor must be read-only and run without arguments"),
        )
    } else {
        (ErrorCode::NotFound, format!("action {wrong:?} not found"))
    };
    let hint = option_hint(wrong).unwrap_or_else(|| format!("available monitors: {}", able.join(", ")));
    Err(refuse(code, message, hint))
}

/// Returns the hint for a word in the place of a monitor that was meant as an option.
fn option_hint(word: &str) -> Option<String> {
    match word {
        "off" | "stop" | "disable" | "none" => {
            Some("to disable monitoring: collective monitor NODES [MONITOR] --off".to_owned())
        }
        "on" | "start" | "enable" => Some("to enable monitoring: collective monitor NODES power health".to_owned()),
        _ if word == "every" || word.starts_with(|first: char| first.is_ascii_digit()) => {
            let time = if duration(word).is_ok() { word } else { "TIME" };
            Some(format!("to set the interval: collective monitor NODES [MONITOR] --every {time}"))
        }
        _ => None,
    }
}

/// Checks that each monitor to disable is a known action, or is enabled on these nodes.
fn check_watched(cx: &mut Context<'_, '_>, nodes: &str, monitors: &[&str]) -> Result<(), Failure> {
    let states = machines(cx, Some(nodes.to_owned()), false)?.summary.states;
    let others = monitors.iter().copied().filter(|monitor| !states.iter().any(|found| found.monitor == *monitor));
    check_actions(cx, &others.collect::<Vec<_>>())
}

fn show(cx: &mut Context<'_, '_>, nodes: Option<String>) -> Result<u8, Failure> {
    let of_all = if nodes.is_some() { " in the collective" } else { "" };
    let mut found = machines(cx, nodes, matches!(cx.format, Format::Names | Format::Fold))?;
    found.summary.reserved.clear();
    let shown: BTreeSet<_> = found.summary.states.iter().map(|found| found.monitor.clone()).collect();
    let paused = found.summary.states.iter().filter(|found| found.paused.is_some());
    let paused: Vec<_> = paused.map(|found| format!("{}. See: {}", found.sentence(), found.command())).collect();
    cx.print(&Response::Machines(found), Form::Plain)?;
    if !matches!(cx.format, Format::Table | Format::Wide) {
        return Ok(0);
    }
    if shown.is_empty() {
        cx.note("no nodes are monitored; to enable monitoring: collective monitor NODERANGE power health")?;
        return Ok(0);
    }
    for note in &paused {
        cx.note(note)?;
    }
    let mut oldest = BTreeMap::new();
    for found in query_members(cx, call::Actions, "its last polling time is unknown")? {
        for (action, ms) in found.actions.into_iter().filter_map(|it| Some((it.action, it.looked_ms?))) {
            oldest.entry(action).and_modify(|oldest| *oldest = ms.max(*oldest)).or_insert(ms);
        }
    }
    for (action, ms) in oldest.into_iter().filter(|(action, _)| shown.contains(action)) {
        cx.note(format!("{action}: all nodes{of_all} polled within {}", age(ms)))?;
    }
    Ok(0)
}

fn machines(cx: &mut Context<'_, '_>, nodes: Option<String>, each: bool) -> Result<Machines, Failure> {
    let found = cx.call(call::Machines { nodes, each }, ANSWER_TIMEOUT)?;
    if found.stale {
        cx.note_stale(None, "the states may have changed")?;
    }
    Ok(found)
}

/// Returns the nodes that are in the wanted states, what is known about them, and the names of their monitors.
pub(crate) fn select_nodes(
    cx: &mut Context<'_, '_>,
    range: Option<String>,
    stale: bool,
    args: &StateArgs,
) -> Result<(Vec<NodeName>, Machines, BTreeSet<String>), Failure> {
    let wrong = |text| {
        refuse(
            ErrorCode::Usage,
            format!("invalid state filter {text:?}: expected MONITOR=STATE"),
            "for example: --state power=off",
        )
    };
    let wanted = args.state.iter().map(|text| text.split_once('=').ok_or_else(|| wrong(text)));
    let wanted = wanted.collect::<Result<Vec<_>, _>>()?;
    let request = call::ListNodes { nodes: range.clone(), stale };
    let Nodes { mut nodes, .. } = cx.call(request, ANSWER_TIMEOUT)?;
    let mut found = machines(cx, range, true)?;
    crate::state_filters::check(cx, &wanted, &found.nodes)?;
    let monitors: BTreeSet<_> = found.nodes.iter().flat_map(|machine| machine.states.keys().cloned()).collect();
    if let Some((monitor, _)) = wanted.iter().find(|(monitor, _)| !monitors.contains(*monitor)) {
        // An empty list would look as if no machine were in that state.
        let message = format!("{monitor} monitoring is not enabled for these nodes");
        return Err(refuse(
            ErrorCode::NotFound,
            message,
            format!("to enable it: collective monitor NODERANGE {monitor}"),
        ));
    }
    let is_in = |machine: &MachineStatus, (monitor, state): &(&str, &str)| {
        // A node without a manager is not polled, so its state may be stale.
        let current =
            |known: &KnownState| if machine.manager.is_some() { known.state.clone() } else { STATE_UNKNOWN.to_owned() };
        machine.states.get(*monitor).is_some_and(|known| current(known).eq_ignore_ascii_case(state))
    };
    found.nodes.retain(|machine| wanted.iter().all(|wanted| is_in(machine, wanted)));
    if !wanted.is_empty() {
        nodes = found.nodes.iter().map(|machine| machine.node.clone()).collect();
    }
    Ok((nodes, found, monitors))
}

/// Lists nodes with their states, or those in some states.
pub(crate) fn list_nodes(
    cx: &mut Context<'_, '_>,
    range: Option<String>,
    delimiter: Option<String>,
    stale: bool,
    args: &StateArgs,
) -> Result<u8, Failure> {
    let (nodes, found, monitors) = select_nodes(cx, range, stale, args)?;
    match cx.format {
        Format::Table | Format::Wide if args.long => print_states(cx, &nodes, &found.nodes, &monitors)?,
        Format::Json | Format::Jsonl if args.long => cx.print(&Response::Machines(found), Form::Plain)?,
        _ => {
            let folded = noderange::fold(nodes.iter().map(NodeName::as_str));
            print_nodes(cx, Nodes { nodes, folded, ..Nodes::default() }, delimiter)?;
        }
    }
    Ok(0)
}

/// Prints a line for each node, with a column for each monitor.
fn print_states(
    cx: &mut Context<'_, '_>,
    nodes: &[NodeName],
    machines: &[MachineStatus],
    monitors: &BTreeSet<String>,
) -> Result<(), Failure> {
    let machines: BTreeMap<_, _> = machines.iter().map(|machine| (&machine.node, machine)).collect();
    let row = |node: &NodeName| {
        let machine = machines.get(node);
        let cell = |monitor: &String| {
            let KnownState { state, since, .. } = machine?.states.get(monitor)?;
            let doubt = if machine?.manager.is_none() { ", stale" } else { "" };
            Some(since.as_ref().map_or_else(|| state.clone(), |since| format!("{state} ({}{doubt})", age_since(since))))
        };
        let reserved = machine.iter().flat_map(|machine| &machine.reserved);
        let reserved = reserved.map(|one| format!("reserved by {}: {}", one.by, one.reason));
        let details = machine.iter().flat_map(|machine| machine.states.values()).map(|known| known.detail.clone());
        let mut notes: Vec<_> = reserved.chain(details).collect();
        // Several monitors often fail for the same reason.
        let mut seen = BTreeSet::new();
        notes.retain(|note| !note.is_empty() && seen.insert(note.clone()));
        let cells = monitors.iter().map(|monitor| cell(monitor).unwrap_or_else(|| "-".to_owned()));
        [node.to_string()].into_iter().chain(cells).chain([notes.join("; ")]).collect()
    };
    let titles: Vec<_> = monitors.iter().map(|monitor| monitor.to_uppercase()).collect();
    let header: Vec<_> = ["NODE"].into_iter().chain(titles.iter().map(String::as_str)).chain(["NOTES"]).collect();
    cx.print_table(&header, nodes.iter().map(row).collect())
}
