//! Parses the output of the action `inventory`.

use collective_api::ActionResult;
use serde::Serialize;
use serde_json::Number;

use super::{NOT_READ, number};

pub(crate) const ACTION: &str = "inventory";

/// Returns the names and values in lines such as `model: R760`.
pub(crate) fn items(result: &ActionResult) -> impl Iterator<Item = (&str, &str)> {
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
