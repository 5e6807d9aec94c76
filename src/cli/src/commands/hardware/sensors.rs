//! `collective sensors`: prints the sensor readings of nodes, as lines or as one CSV table.

use std::collections::{BTreeMap, BTreeSet};

use clap::Args;
use collective_api::{ActionResult, Ran};

use super::{HELP, listed, note_unread, run_listing, run_typed};
use crate::commands::export::formats::cell;
use crate::commands::run::{ActionCall, Run, RunOptions};
use crate::context::{Context, Failure};
use crate::hardware_output::sensors::{ACTION, Sensor};
use crate::hardware_output::{entries, keep_entries};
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
    let order = ActionCall::new(&noderange, ACTION, listed(&sensors));
    let Some(mut run) = Run::allow(cx, run_options, &order)? else { return Ok(0) };
    if csv || skipnumberless {
        run.hold_back();
    }
    let mut ran = if csv { run_typed(cx, &mut run, &order)? } else { run_listing(cx, &mut run, &order)? };
    if skipnumberless {
        for result in &mut ran.results {
            keep_entries(result, |entry| Sensor::of(entry).is_none_or(|sensor| sensor.value.is_some()));
        }
    }
    if !csv {
        return run.finish(cx, &ran);
    }
    // CSV has no place for errors, so print them as text whatever format the environment selects.
    cx.format = Format::Table;
    cx.io.stdout.write_all(&table(&ran))?;
    note_unread(cx, &ran)?;
    for result in &ran.results {
        // Its cell has only the number.
        for entry in entries(result).filter(|entry| Sensor::of(*entry).is_some_and(|sensor| sensor.is_faulty())) {
            cx.note(&format!("{}: {}", result.node, entry.line))?;
        }
    }
    run.report_failures(cx, &ran)
}

fn readings(result: &ActionResult) -> impl Iterator<Item = Sensor> {
    entries(result).filter_map(Sensor::of)
}

/// Returns the readings as CSV. A machine that has no such sensor has `N/A`.
fn table(ran: &Ran) -> Vec<u8> {
    let mut units: BTreeMap<String, BTreeSet<String>> = BTreeMap::new();
    for sensor in ran.results.iter().flat_map(readings) {
        let units = units.entry(sensor.name).or_default();
        if sensor.value.is_some() {
            units.insert(sensor.unit.unwrap_or_default());
        }
    }
    // The unit of a sensor may differ between nodes, such as RPM and percent for a fan.
    let columns = units.iter().flat_map(|(name, units)| {
        units.iter().map(String::as_str).chain(units.is_empty().then_some("")).map(|unit| (name.as_str(), unit))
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
        let own: BTreeMap<_, _> = readings(result).map(|sensor| (sensor.name.clone(), sensor)).collect();
        let cells = columns.iter().map(|(name, unit)| match own.get(*name) {
            Some(sensor) if sensor.value.is_none() => text(&sensor.cell),
            Some(sensor) if sensor.unit.as_deref().unwrap_or_default() == *unit => sensor.cell.clone(),
            _ => "N/A".to_owned(),
        });
        let _ = writer.write_record([text(result.node.as_str())].into_iter().chain(cells));
    }
    writer.into_inner().unwrap_or_default()
}
