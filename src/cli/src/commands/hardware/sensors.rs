//! `collective sensors`: prints the sensor readings of nodes, as lines or as one CSV table.

use std::collections::{BTreeMap, BTreeSet};

use clap::Args;
use collective_api::Ran;
use collective_api::operation::output::{Entry, SENSORS_ACTION, entries, keep_entries};
use collective_types::bmc::output::Sensor;

use super::{HELP, listed, note_unread, run_listing, run_typed};
use crate::aliases::formats::{self, ConfluentFormat};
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
    let Some(mut query) = SensorQuery::allow(cx, args)? else { return Ok(0) };
    query.read_and_print(cx, None)
}

/// A query for sensors, which may be repeated.
pub(crate) struct SensorQuery {
    run: Run,
    order: ActionCall,
    csv: bool,
    skipnumberless: bool,
    /// The columns of the CSV table, once its header is printed.
    columns: Option<Vec<Column>>,
}

/// A column of the CSV table. The unit of a sensor may differ between nodes, such as RPM and percent for a fan.
struct Column {
    sensor: String,
    unit: String,
}

impl SensorQuery {
    /// Checks the query. Returns `None` after a dry run.
    pub(crate) fn allow(cx: &mut Context<'_, '_>, args: SensorsArgs) -> Result<Option<Self>, Failure> {
        let SensorsArgs { run_options, noderange, sensors, csv, skipnumberless } = args;
        let order = ActionCall::new(&noderange, SENSORS_ACTION, listed(&sensors));
        let run = Run::allow(cx, run_options, &order)?;
        Ok(run.map(|run| Self { run, order, csv, skipnumberless, columns: None }))
    }

    /// Reads the sensors once, and prints the readings, each with `time` if that is given.
    pub(crate) fn read_and_print(&mut self, cx: &mut Context<'_, '_>, time: Option<&str>) -> Result<u8, Failure> {
        if self.csv || self.skipnumberless || time.is_some() {
            self.run.hold_back();
        }
        self.run.set_confluent_format(cx, ConfluentFormat::Sensors(time.map(str::to_owned)));

        let read = if self.csv || cx.is_confluent { run_typed } else { run_listing };
        let mut ran = read(cx, &mut self.run, &self.order)?;
        if self.skipnumberless {
            for result in &mut ran.results {
                keep_entries(result, |entry| entry.sensor().is_none_or(|sensor| sensor.value.is_some()));
            }
        }
        if !self.csv {
            return self.run.finish(cx, &ran);
        }

        // CSV has no place for errors, so print them as text whatever format the environment selects.
        cx.format = Format::Table;
        cx.io.stdout.write_all(&self.table(&ran, time, cx.is_confluent))?;
        note_unread(cx, &ran)?;
        for result in &ran.results {
            // Its cell has only the number.
            for entry in entries(result).filter(|entry| entry.sensor().is_some_and(|sensor| sensor.is_faulty())) {
                cx.note(format!("{}: {}", result.node, entry.line))?;
            }
        }
        self.run.report_failures(cx, &ran)
    }

    /// Returns the readings as CSV, the first time with a header. A machine that has no such sensor has `N/A`.
    fn table(&mut self, ran: &Ran, time: Option<&str>, is_confluent: bool) -> Vec<u8> {
        let readings = |result| {
            let sensors = entries(result).filter_map(Entry::sensor);
            sensors.map(move |sensor| if is_confluent { formats::for_csv(sensor) } else { sensor })
        };
        // Writing into memory cannot fail.
        let mut writer = csv::Writer::from_writer(Vec::new());

        let columns = self.columns.get_or_insert_with(|| {
            let columns = columns_for(ran.results.iter().flat_map(readings));
            let leading = time.map(|_| "time").into_iter().chain(["node"]).map(str::to_owned);
            let _ = writer.write_record(leading.chain(columns.iter().map(Column::title)));
            columns
        });

        for result in &ran.results {
            let own: BTreeMap<_, _> = readings(result).map(|sensor| (sensor.name.clone(), sensor)).collect();
            let cells = columns.iter().map(|column| match own.get(&column.sensor) {
                Some(sensor) if sensor.value.is_none() => text_cell(&sensor.cell),
                Some(sensor) if sensor.unit.as_deref().unwrap_or_default() == column.unit => sensor.cell.clone(),
                _ => "N/A".to_owned(),
            });
            let leading = time.map(str::to_owned).into_iter().chain([text_cell(result.node.as_str())]);
            let _ = writer.write_record(leading.chain(cells));
        }
        writer.into_inner().unwrap_or_default()
    }
}

impl Column {
    fn title(&self) -> String {
        let Self { sensor, unit } = self;
        text_cell(&if unit.is_empty() { sensor.clone() } else { format!("{sensor} ({unit})") })
    }
}

/// Returns a column for each sensor and unit, sorted by name.
fn columns_for(sensors: impl Iterator<Item = Sensor>) -> Vec<Column> {
    let mut units: BTreeMap<String, BTreeSet<String>> = BTreeMap::new();
    for sensor in sensors {
        let units = units.entry(sensor.name).or_default();
        if sensor.value.is_some() {
            units.insert(sensor.unit.unwrap_or_default());
        }
    }
    let mut columns = Vec::new();
    for (sensor, mut units) in units {
        if units.is_empty() {
            units.insert(String::new());
        }
        columns.extend(units.into_iter().map(|unit| Column { sensor: sensor.clone(), unit }));
    }
    columns
}

/// Returns a text as one cell. Some spreadsheets take a semicolon or a tab for the beginning of another one.
fn text_cell(text: &str) -> String {
    cell(shown(text).replace([';', '\t'], ","))
}
