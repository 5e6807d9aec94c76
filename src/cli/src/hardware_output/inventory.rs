//! Reads the output of the action `inventory`.

use collective_api::ActionResult;
use serde::{Deserialize, Serialize};
use serde_json::Number;

use super::{NOT_READ, entries, number};

pub(crate) const ACTION: &str = "inventory";

/// Returns the names and values in lines such as `model: R760`.
pub(crate) fn items(result: &ActionResult) -> impl Iterator<Item = (&str, &str)> {
    result.lines(false).filter_map(item)
}

fn item(line: &str) -> Option<(&str, &str)> {
    let (name, value) = line.split_once(": ")?;
    (!line.starts_with(NOT_READ) && !value.trim().is_empty()).then(|| (name, value.trim()))
}

/// The inventory of a node as `-o json` prints it.
#[derive(Default, Serialize)]
pub(super) struct Inventory<'a> {
    manufacturer: Option<String>,
    model: Option<String>,
    part_number: Option<String>,
    serial: Option<String>,
    uuid: Option<String>,
    bmc: Option<String>,
    bios: Option<String>,
    processors: Vec<Processors>,
    accelerators: Vec<Processors>,
    memory_gib: Option<Number>,
    macs: Vec<String>,
    /// The items that fit no other field.
    other: Vec<Item<'a>>,
}

/// Processors of one model.
#[derive(Deserialize, Serialize)]
struct Processors {
    count: u32,
    model: Option<String>,
}

#[derive(Serialize)]
struct Item<'a> {
    name: &'a str,
    value: &'a str,
}

/// The value of one line.
#[derive(Deserialize)]
#[serde(rename_all = "snake_case")]
enum Fact {
    Manufacturer(String),
    Model(String),
    PartNumber(String),
    Serial(String),
    Uuid(String),
    Bmc(String),
    Bios(String),
    Processors(Vec<Processors>),
    Accelerators(Vec<Processors>),
    MemoryGib(Number),
    Mac(String),
}

impl Fact {
    /// Reads an item; none if it has no field, or its value does not fit.
    fn parse(name: &str, value: &str) -> Option<Self> {
        let text = value.to_owned();
        Some(match name {
            "manufacturer" => Self::Manufacturer(text),
            "model" => Self::Model(text),
            "part number" => Self::PartNumber(text),
            "serial" => Self::Serial(text),
            "uuid" => Self::Uuid(text),
            "bmc" => Self::Bmc(text),
            "bios" => Self::Bios(text),
            "processors" => Self::Processors(processors(value)?),
            "accelerators" => Self::Accelerators(processors(value)?),
            "memory" => Self::MemoryGib(number(value.strip_suffix(" GiB")?)?),
            "mac" => Self::Mac(text),
            _ => return None,
        })
    }
}

impl<'a> Inventory<'a> {
    pub(super) fn of(result: &'a ActionResult) -> Self {
        let mut inventory = Self::default();
        for entry in entries(result) {
            let Some((name, value)) = item(entry.line) else { continue };
            let fact = entry.value().or_else(|| Fact::parse(name, value));
            if fact.and_then(|fact| inventory.add(fact)).is_none() {
                inventory.other.push(Item { name, value });
            }
        }
        inventory
    }

    /// Puts a fact into its field. Returns none if that is set already.
    fn add(&mut self, fact: Fact) -> Option<()> {
        match fact {
            Fact::Manufacturer(text) => set_once(&mut self.manufacturer, text)?,
            Fact::Model(text) => set_once(&mut self.model, text)?,
            Fact::PartNumber(text) => set_once(&mut self.part_number, text)?,
            Fact::Serial(text) => set_once(&mut self.serial, text)?,
            Fact::Uuid(text) => set_once(&mut self.uuid, text)?,
            Fact::Bmc(text) => set_once(&mut self.bmc, text)?,
            Fact::Bios(text) => set_once(&mut self.bios, text)?,
            Fact::MemoryGib(size) => set_once(&mut self.memory_gib, size)?,
            Fact::Processors(list) => self.processors.extend(list),
            Fact::Accelerators(list) => self.accelerators.extend(list),
            Fact::Mac(text) => self.macs.push(text),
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
