//! Hardware inventory: model, serial number, UUID, MAC addresses. The constructors reject factory placeholders.

use std::fmt;

use collective_types::bmc::output::{InventoryItem, Processors};
use data_encoding::{HEXLOWER, HEXLOWER_PERMISSIVE};

use super::line::number;
use super::{Line, Unread, Value, not_read, one_line, rounded};
use crate::printable;

/// Placeholders that factories leave in a field, in lower case and reduced to letters and digits.
const PLACEHOLDERS: [&str; 14] = [
    "default",
    "empty",
    "invalid",
    "na",
    "nil",
    "none",
    "notapplicable",
    "notavailable",
    "notdefined",
    "notpresent",
    "notprovided",
    "null",
    "oem",
    "tbd",
];
/// Beginnings of placeholders, as in `Unknown Processor Family`.
const PLACEHOLDER_PREFIXES: [&str; 5] = ["defaultstring", "notspecified", "tobefilled", "undefined", "unknown"];
/// Placeholders often name their own field, as in `Chassis Serial Number`.
const FIELD_NAMES: [&str; 4] = ["manufacturer", "partnumber", "productname", "serialnumber"];

/// An inventory value that is neither empty nor a placeholder.
#[derive(Clone, Debug, PartialEq, Eq, derive_more::Display)]
pub(crate) struct Fact(String);

impl Fact {
    /// Returns none for what is empty or a placeholder, such as `0000000` and `To be filled by O.E.M.`.
    pub(crate) fn new(text: &str) -> Option<Self> {
        let bare = text.chars().filter(|letter| letter.is_alphanumeric()).collect::<String>().to_lowercase();
        let is_row = |of: char| bare.chars().all(|letter| letter == of);
        // Memory that was never written has all bits set.
        let is_blank = is_row('0') || is_row('ÿ') || bare.len() > 3 && (is_row('x') || is_row('f'));
        let is_placeholder = PLACEHOLDERS.contains(&bare.as_str())
            || PLACEHOLDER_PREFIXES.iter().any(|prefix| bare.starts_with(prefix))
            || FIELD_NAMES.iter().any(|name| bare.ends_with(name));
        // Version numbers have dots.
        let is_filler = !text.contains('.') && is_filler(bare.as_bytes());
        (!is_blank && !is_placeholder && !is_filler).then(|| Self(one_line(text)))
    }
}

/// Returns whether digits only fill a field: they count up, count down or repeat. After eight such digits, two more
/// characters do not matter, as in `0123456789AB` and `000000000001`.
fn is_filler(text: &[u8]) -> bool {
    let digits: Vec<_> = text.iter().take_while(|byte| byte.is_ascii_digit()).map(|byte| byte - b'0').collect();
    [0, 1, 9].into_iter().any(|step| {
        let run = 1 + digits.windows(2).take_while(|pair| (pair[0] + step) % 10 == pair[1]).count();
        run >= 5 && run == text.len() || run >= 8 && run + 2 >= text.len()
    })
}

/// Reads hexadecimal digits, with or without separators.
fn bytes_of<const N: usize>(text: &str) -> Option<[u8; N]> {
    let digits = text.trim().replace([':', '-', '.', '{', '}'], "");
    HEXLOWER_PERMISSIVE.decode(digits.as_bytes()).ok()?.try_into().ok()
}

fn is_set(bytes: &[u8]) -> bool {
    bytes.iter().any(|byte| *byte != 0) && bytes.iter().any(|byte| *byte != 0xff)
}

/// The UUID of a machine.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct Uuid([u8; 16]);

impl Uuid {
    /// Takes the bytes in the order in which they are printed; none if they are all 0 or all 255.
    pub(crate) fn new(bytes: [u8; 16]) -> Option<Self> {
        is_set(&bytes).then_some(Self(bytes))
    }

    pub(crate) fn parse(text: &str) -> Option<Self> {
        Self::new(bytes_of(text)?)
    }
}

impl fmt::Display for Uuid {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let groups = [0..4, 4..6, 6..8, 8..10, 10..16].map(|group| HEXLOWER.encode(&self.0[group]));
        f.write_str(&groups.join("-"))
    }
}

/// The MAC address of a NIC.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct Mac(Vec<u8>);

impl Mac {
    /// Reads six bytes, or the eight of InfiniBand; none if they are all 0 or all 255.
    pub(crate) fn parse(text: &str) -> Option<Self> {
        let bytes = bytes_of::<6>(text).map(Vec::from).or_else(|| bytes_of::<8>(text).map(Vec::from))?;
        is_set(&bytes).then_some(Self(bytes))
    }
}

impl fmt::Display for Mac {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(&self.0.iter().map(|byte| format!("{byte:02x}")).collect::<Vec<_>>().join(":"))
    }
}

/// The hardware inventory that a BMC reports.
#[derive(Clone, Debug, Default, PartialEq)]
pub(crate) struct Inventory {
    pub(crate) manufacturer: Option<Fact>,
    pub(crate) model: Option<Fact>,
    pub(crate) part_number: Option<Fact>,
    /// The number on the label of the machine.
    pub(crate) serial: Option<Fact>,
    pub(crate) uuid: Option<Uuid>,
    /// The version of the BMC's firmware.
    pub(crate) bmc: Option<Fact>,
    pub(crate) bios: Option<Fact>,
    /// The model of each processor, if it is known.
    pub(crate) processors: Vec<Option<Fact>>,
    pub(crate) accelerators: Vec<Option<Fact>>,
    pub(crate) memory_gib: Option<f64>,
    /// The machine's own addresses, not those of its BMC. One may be here twice.
    pub(crate) macs: Vec<Mac>,
    pub(crate) unread: Vec<Unread>,
}

impl Inventory {
    /// Returns the name and the line of each known fact. `mac` may come several times.
    pub(crate) fn facts(&self) -> Vec<(&'static str, Line)> {
        let memory = self.memory_gib.map(|size| rounded(size, 1)).filter(|size| *size > 0.0);
        let facts = [
            text_fact("manufacturer", InventoryItem::Manufacturer, self.manufacturer.as_ref()),
            text_fact("model", InventoryItem::Model, self.model.as_ref()),
            text_fact("part number", InventoryItem::PartNumber, self.part_number.as_ref()),
            text_fact("serial", InventoryItem::Serial, self.serial.as_ref()),
            text_fact("uuid", InventoryItem::Uuid, self.uuid),
            text_fact("bmc", InventoryItem::Bmc, self.bmc.as_ref()),
            text_fact("bios", InventoryItem::Bios, self.bios.as_ref()),
            counted("processors", InventoryItem::Processors, &self.processors),
            counted("accelerators", InventoryItem::Accelerators, &self.accelerators),
            memory
                .and_then(|size| Some(fact("memory", &format!("{size} GiB"), InventoryItem::MemoryGib(number(size)?)))),
        ];
        let macs = distinct(&self.macs).map(|mac| text_fact("mac", InventoryItem::Mac, Some(mac)));
        facts.into_iter().chain(macs).flatten().collect()
    }

    /// Returns a line for each fact, and one for what could not be read.
    pub(crate) fn lines(&self) -> Vec<Line> {
        let facts = self.facts().into_iter().map(|(_, line)| line);
        facts.chain(not_read(&self.unread).map(Line::Unread)).collect()
    }
}

fn fact(name: &'static str, text: &str, item: InventoryItem) -> (&'static str, Line) {
    (name, Line::Item { text: format!("{name}: {text}"), value: Value::Inventory(item) })
}

fn text_fact(
    name: &'static str,
    item: fn(String) -> InventoryItem,
    value: Option<impl ToString>,
) -> Option<(&'static str, Line)> {
    let text = printable(&value?.to_string());
    Some(fact(name, &text, item(text.clone())))
}

/// Removes duplicates, keeping the first occurrence of each value.
fn distinct<T: PartialEq>(values: &[T]) -> impl Iterator<Item = &T> {
    values.iter().enumerate().filter(|(at, value)| !values[..*at].contains(value)).map(|(_, value)| value)
}

/// Returns a fact such as `2 x Z80, 1 x 6502`, with only the number if the model is not known.
fn counted(
    name: &'static str,
    item: fn(Vec<Processors>) -> InventoryItem,
    models: &[Option<Fact>],
) -> Option<(&'static str, Line)> {
    let mut texts = Vec::new();
    let mut values = Vec::new();
    for model in distinct(models) {
        let count = models.iter().filter(|other| *other == model).count();
        let model = model.as_ref().map(|model| printable(&model.0));
        texts.push(model.as_ref().map_or_else(|| count.to_string(), |model| format!("{count} x {model}")));
        values.push(Processors { count, model });
    }
    (!models.is_empty()).then(|| fact(name, &texts.join(", "), item(values)))
}
