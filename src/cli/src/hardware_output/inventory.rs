//! Collects the lines of the action `inventory` in one object.

use collective_api::ActionResult;
use collective_api::operation::output::entries;
use collective_types::bmc::output::{InventoryItem, Processors};
use serde::Serialize;
use serde_json::Number;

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

#[derive(Serialize)]
struct Item<'a> {
    name: &'a str,
    value: &'a str,
}

impl<'a> Inventory<'a> {
    pub(super) fn of(result: &'a ActionResult) -> Self {
        let mut inventory = Self::default();
        for entry in entries(result) {
            let Some((name, value)) = entry.name_and_text() else { continue };
            if entry.inventory_item().and_then(|item| inventory.add(item)).is_none() {
                inventory.other.push(Item { name, value });
            }
        }
        inventory
    }

    /// Puts an item into its field. Returns none if that is set already.
    fn add(&mut self, item: InventoryItem) -> Option<()> {
        match item {
            InventoryItem::Manufacturer(text) => set_once(&mut self.manufacturer, text)?,
            InventoryItem::Model(text) => set_once(&mut self.model, text)?,
            InventoryItem::PartNumber(text) => set_once(&mut self.part_number, text)?,
            InventoryItem::Serial(text) => set_once(&mut self.serial, text)?,
            InventoryItem::Uuid(text) => set_once(&mut self.uuid, text)?,
            InventoryItem::Bmc(text) => set_once(&mut self.bmc, text)?,
            InventoryItem::Bios(text) => set_once(&mut self.bios, text)?,
            InventoryItem::MemoryGib(size) => set_once(&mut self.memory_gib, size)?,
            InventoryItem::Processors(list) => self.processors.extend(list),
            InventoryItem::Accelerators(list) => self.accelerators.extend(list),
            InventoryItem::Mac(text) => self.macs.push(text),
        }
        Some(())
    }
}

/// Sets a field. Returns none if it is set already.
fn set_once<T>(field: &mut Option<T>, value: T) -> Option<()> {
    field.is_none().then(|| *field = Some(value))
}
