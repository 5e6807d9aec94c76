//! `collective sensors`: prints the sensor readings of nodes, as lines or as one CSV table.

use std::collections::{BTreeMap, BTreeSet};

use clap::Args;
use collective_api::{ActionResult, Ran};

use super::{HELP, NOT_READ, keep_lines, listed, note_unread};
use crate::commands::export::formats::cell;
use crate::commands::run::{ActionCall, Run, RunOptions};
use crate::context::{Context, Failure};
use crate::options::Format;
use crate::text::shown;

/// Which sensors of which machines.
#[derive(Debug, Args)]
#[command(after_help = HELP)]
pub(crate) struct SensorsArgs {
    #[command(flatten)]
    run_options: RunOptions,
    /// Nodes to operate on
    noderange: String,
    /// Sensor names, or categories: temperature, fans, power, energy, voltage, current [default: all]
    #[arg(value_name = "SENSOR")]
    sensors: Vec<String>,
    /// Print CSV with one row per node and one column per sensor
    #[arg(short, long, conflicts_with = "fold")]
    csv: bool,
    /// Omit sensors without a numeric reading
    #[arg(long)]
    skipnumberless: bool,
}

/// Prints the readings of sensors.
pub(crate) fn sensors(cx: &mut Context<'_, '_>, args: SensorsArgs) -> Result<u8, Failure> {
    let SensorsArgs { run_options, noderange, sensors, csv, skipnumberless } = args;
    let order = ActionCall::new(&noderange, "sensors", listed(&sensors));
    let Some(mut run) = Run::allow(cx, run_options, &order)? else { return Ok(0) };
    if csv || skipnumberless {
        run.hold_back();
    }
    let mut ran = run.ask(cx, &order)?;
    if skipnumberless {
        for result in &mut ran.results {
            keep_lines(result, |line| Reading::of(line).is_none_or(|reading| reading.unit.is_some()));
        }
    }
    if !csv {
        return run.finish(cx, &ran);
    }
    // A table has no place for what went wrong, whatever format the environment asks for.
    cx.format = Format::Table;
    cx.io.stdout.write_all(&table(&ran))?;
    note_unread(cx, &ran)?;
    for result in &ran.results {
        // Its cell has only the number.
        let is_bad = |line: &&str| line.ends_with(" (warning)") || line.ends_with(" (critical)");
        result.lines(false).filter(is_bad).try_for_each(|line| cx.note(&format!("{}: {line}", result.node)))?;
    }
    run.judge(cx, &ran)
}

/// What a line such as `Inlet: 45 degrees C (warning)` says.
struct Reading<'a> {
    name: &'a str,
    /// The number, or else the state in words.
    value: &'a str,
    /// The unit of a number; none for a state in words.
    unit: Option<&'a str>,
}

impl<'a> Reading<'a> {
    /// Reads a line; none if it is about no sensor.
    fn of(line: &'a str) -> Option<Self> {
        if line.starts_with(NOT_READ) {
            return None;
        }
        let marked = |state| Some((line.strip_suffix(')')?.strip_suffix(state)?.strip_suffix(" (")?, state));
        let marked = ["warning", "critical"].into_iter().find_map(marked);
        let bare = marked.map_or(line, |(bare, _)| bare);
        let measured = bare.match_indices(": ").find_map(|(at, _)| {
            let said = bare[at + 2..].split(", ").next()?;
            let (value, unit) = said.split_once(' ').unwrap_or((said, ""));
            let is_number = value.parse::<f64>().is_ok_and(f64::is_finite);
            is_number.then_some(Self { name: &bare[..at], value, unit: Some(unit) })
        });
        measured.or_else(|| line.rsplit_once(": ").or(marked).map(|(name, value)| Self { name, value, unit: None }))
    }
}

fn readings(result: &ActionResult) -> impl Iterator<Item = Reading<'_>> {
    result.lines(false).filter_map(Reading::of)
}

/// Returns the readings as CSV. A machine that has no such sensor has `N/A`.
fn table(ran: &Ran) -> Vec<u8> {
    let mut units: BTreeMap<&str, BTreeSet<&str>> = BTreeMap::new();
    for reading in ran.results.iter().flat_map(readings) {
        units.entry(reading.name).or_default().extend(reading.unit);
    }
    // One machine's fan has RPM, another one's percent.
    let columns = units.iter().flat_map(|(name, units)| {
        units.iter().copied().chain(units.is_empty().then_some("")).map(|unit| (*name, unit))
    });
    let columns: Vec<_> = columns.collect();
    // Some spreadsheets take a semicolon or a tab for the beginning of another cell.
    let text = |text: &str| cell(shown(text).replace([';', '\t'], ","));
    let title = |(name, unit): &(&str, &str)| {
        text(&if unit.is_empty() { (*name).to_owned() } else { format!("{name} ({unit})") })
    };
    let mut writer = csv::Writer::from_writer(Vec::new());
    // Writing into memory cannot fail.
    let _ = writer.write_record(["node".to_owned()].into_iter().chain(columns.iter().map(title)));
    for result in &ran.results {
        let own: BTreeMap<_, _> = readings(result).map(|reading| (reading.name, reading)).collect();
        let cells = columns.iter().map(|(name, unit)| match own.get(name) {
            Some(Reading { value, unit: None, .. }) => text(value),
            Some(Reading { value, unit: Some(own), .. }) if own == unit => (*value).to_owned(),
            _ => "N/A".to_owned(),
        });
        let _ = writer.write_record([text(result.node.as_str())].into_iter().chain(cells));
    }
    writer.into_inner().unwrap_or_default()
}
