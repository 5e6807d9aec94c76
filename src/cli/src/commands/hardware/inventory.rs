//! `collective inventory`: prints the hardware inventory of nodes, as lines, as typed values or in Confluent's JSON format.

use std::collections::BTreeMap;

use clap::Args;
use collective_api::{ActionResult, Ran};
use serde::Serialize;
use serde_json::{Number, json};

use super::values::number;
use super::{HELP, NOT_READ, listed, note_unread, store};
use crate::commands::run::{ActionCall, Run, RunOptions, trouble};
use crate::context::{Context, Failure};
use crate::options::Format;

pub(super) const ACTION: &str = "inventory";

/// The arguments of `collective inventory`.
#[derive(Debug, Args)]
#[command(after_help = HELP)]
pub(crate) struct InventoryArgs {
    #[command(flatten)]
    run_options: RunOptions,
    /// Nodes to operate on
    noderange: String,
    /// Only show these items: model, serial, uuid, mac, firmware, or the first word of any other line [default: all]
    #[arg(value_name = "ITEM")]
    facts: Vec<String>,
    /// Print JSON in Confluent's format; with --store, the same as -o json
    #[arg(short, long, conflicts_with = "fold")]
    json: bool,
    /// Store serial number, model, UUID and MAC addresses in attributes and report differences; preview with --dry-run
    #[arg(long, conflicts_with = "fold")]
    store: bool,
}

/// Prints the hardware inventory of nodes, or stores it.
pub(crate) fn inventory(cx: &mut Context<'_, '_>, args: InventoryArgs) -> Result<u8, Failure> {
    let InventoryArgs { mut run_options, noderange, facts, json, store } = args;
    // The machines are read in any case.
    let dry_run = store && std::mem::take(&mut run_options.dry_run);
    let order = ActionCall::new(&noderange, ACTION, listed(&facts));
    let Some(mut run) = Run::allow(cx, run_options, &order)? else { return Ok(0) };
    if json || store {
        run.hold_back();
    }
    let ran = run.ask(cx, &order)?;
    if store {
        if json {
            cx.format = Format::Json;
        }
        store::store(cx, &ran, dry_run)?;
    } else if json {
        // This JSON has no place for what went wrong, so stderr gets it.
        cx.format = Format::Table;
        writeln!(cx.io.stdout, "{:#}", as_in_confluent(&ran))?;
    } else {
        return run.finish(cx, &ran);
    }
    note_unread(cx, &ran)?;
    run.judge(cx, &ran)
}

/// Returns the inventory items of a node as names and values; nothing if its action failed.
pub(super) fn facts(result: &ActionResult) -> impl Iterator<Item = (&str, &str)> {
    let has_succeeded = trouble(result).is_none();
    items(result).filter(move |_| has_succeeded)
}

/// Returns the names and values in lines such as `model: R760`.
fn items(result: &ActionResult) -> impl Iterator<Item = (&str, &str)> {
    let lines = result.lines(false).filter(|line| !line.starts_with(NOT_READ));
    let items = lines.filter_map(|line| line.split_once(": ")).map(|(name, value)| (name, value.trim()));
    items.filter(|(_, value)| !value.is_empty())
}

/// The inventory of a node as `-o json` prints it.
#[derive(Default, Serialize)]
pub(super) struct Inventory<'a> {
    manufacturer: Option<&'a str>,
    model: Option<&'a str>,
    part_number: Option<&'a str>,
    serial: Option<&'a str>,
    uuid: Option<&'a str>,
    bmc: Option<&'a str>,
    bios: Option<&'a str>,
    processors: Vec<Processors>,
    accelerators: Vec<Processors>,
    memory_gib: Option<Number>,
    macs: Vec<&'a str>,
    /// The items that fit no other field.
    other: Vec<Item<'a>>,
}

/// Processors of one model.
#[derive(Serialize)]
struct Processors {
    count: u32,
    model: Option<String>,
}

#[derive(Serialize)]
struct Item<'a> {
    name: &'a str,
    value: &'a str,
}

impl<'a> Inventory<'a> {
    pub(super) fn parse(result: &'a ActionResult) -> Self {
        let mut inventory = Self::default();
        for (name, value) in items(result) {
            if inventory.add(name, value).is_none() {
                inventory.other.push(Item { name, value });
            }
        }
        inventory
    }

    /// Puts an item into its field. Returns none if there is no such field, it is set already, or the value does not fit.
    fn add(&mut self, name: &str, value: &'a str) -> Option<()> {
        match name {
            "manufacturer" => set_once(&mut self.manufacturer, value)?,
            "model" => set_once(&mut self.model, value)?,
            "part number" => set_once(&mut self.part_number, value)?,
            "serial" => set_once(&mut self.serial, value)?,
            "uuid" => set_once(&mut self.uuid, value)?,
            "bmc" => set_once(&mut self.bmc, value)?,
            "bios" => set_once(&mut self.bios, value)?,
            "memory" => set_once(&mut self.memory_gib, number(value.strip_suffix(" GiB")?)?)?,
            "processors" => self.processors.extend(processors(value)?),
            "accelerators" => self.accelerators.extend(processors(value)?),
            "mac" => self.macs.push(value),
            _ => return None,
        }
        Some(())
    }
}

/// Sets a field. Returns none if it is set already.
fn set_once<T>(field: &mut Option<T>, value: T) -> Option<()> {
    field.is_none().then(|| *field = Some(value))
}

/// Parses a list such as `2 x Z80, 1 x 6502`. A count stands alone if the model is unknown.
fn processors(list: &str) -> Option<Vec<Processors>> {
    let mut found: Vec<Processors> = Vec::new();
    for part in list.split(", ") {
        let (count, model) = part.split_once(" x ").map_or((part, None), |(count, model)| (count, Some(model)));
        if let Ok(count) = count.parse() {
            found.push(Processors { count, model: model.map(str::to_owned) });
        } else {
            // The comma was part of the model.
            found.last_mut()?.model.as_mut()?.extend([", ", part]);
        }
    }
    Some(found)
}

/// Returns the inventory of each node under `System`, with Confluent's names for the items.
fn as_in_confluent(ran: &Ran) -> serde_json::Value {
    let machine = |result: &ActionResult| {
        let mut macs = 0;
        let named = facts(result).map(|(name, value)| {
            let name = match name {
                "manufacturer" => "Manufacturer".to_owned(),
                "model" => "Model".to_owned(),
                "serial" => "Serial Number".to_owned(),
                "uuid" => "UUID".to_owned(),
                "mac" => {
                    macs += 1;
                    format!("MAC Address {macs}")
                }
                other => other.to_owned(),
            };
            (name, value)
        });
        let information: BTreeMap<_, _> = named.collect();
        (result.node.to_string(), json!({"System": {"name": "System", "present": true, "information": information}}))
    };
    ran.results.iter().filter(|result| trouble(result).is_none()).map(machine).collect()
}
