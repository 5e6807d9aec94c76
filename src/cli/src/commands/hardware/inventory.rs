//! `collective inventory`: prints the hardware inventory of nodes, as lines, as typed values or in Confluent's JSON
//! format.

use std::collections::BTreeMap;

use clap::Args;
use collective_api::operation::output::{Entry, INVENTORY_ACTION, entries};
use collective_api::{ActionResult, Ran};
use serde_json::json;

use super::{HELP, listed, note_unread, run_listing, store};
use crate::commands::run::{ActionCall, Run, RunOptions, trouble};
use crate::context::{Context, Failure};
use crate::options::Format;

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
    // A dry run still queries the BMCs; it only skips storing the results.
    let dry_run = store && std::mem::take(&mut run_options.dry_run);
    if store {
        cx.guard_change(&noderange)?;
    }
    let order = ActionCall::new(&noderange, INVENTORY_ACTION, listed(&facts));
    let Some(mut run) = Run::allow(cx, run_options, &order)? else { return Ok(0) };
    if !json && !store {
        let ran = run_listing(cx, &mut run, &order)?;
        return run.finish(cx, &ran);
    }
    run.hold_back();
    let ran = run.ask(cx, &order)?;
    if store {
        if json {
            cx.format = Format::Json;
        }
        store::store(cx, &ran, dry_run)?;
    } else {
        // Confluent's JSON has no field for errors, so print them on stderr.
        cx.format = Format::Table;
        writeln!(cx.io.stdout, "{:#}", as_in_confluent(&ran))?;
    }
    note_unread(cx, &ran)?;
    run.report_failures(cx, &ran)
}

/// Returns the inventory items of a node as names and values; nothing if its action failed.
pub(super) fn facts(result: &ActionResult) -> impl Iterator<Item = (&str, &str)> {
    let has_succeeded = trouble(result).is_none();
    entries(result).filter_map(Entry::name_and_text).filter(move |_| has_succeeded)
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
