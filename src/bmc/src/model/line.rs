//! The output lines of `sensors`, `health`, `inventory` and `firmware`, and their typed values.
//!
//! On request, a line is followed by the record separator of RFC 7464 and its value in JSON. The BMC's texts are
//! printed without control characters, so none of them can pass for a value.

use std::fmt::Write as _;

use collective_types::bmc::RECORD_SEPARATOR;
use collective_types::bmc::output::{BiosSetting, FirmwareImage, HealthDetails, InventoryItem, Protocol, Sensor};
use serde::Serialize;
use serde_json::{Number, json};

use crate::printable;

/// One line of a list.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) enum Line {
    /// A sensor, a verdict, an inventory item or a firmware image.
    Item { text: String, value: Value },
    /// Names what could not be read.
    Unread(String),
    /// A note that there is nothing to list.
    Note(String),
}

/// The typed value of a line.
#[derive(Clone, Debug, PartialEq, Eq, Serialize)]
#[serde(untagged)]
pub(crate) enum Value {
    Sensor(Sensor),
    Health(HealthDetails),
    Inventory(InventoryItem),
    Firmware(FirmwareImage),
    Bios(BiosSetting),
}

impl Line {
    pub(crate) fn text(&self) -> &str {
        match self {
            Self::Item { text, .. } | Self::Unread(text) | Self::Note(text) => text,
        }
    }

    /// Adds the protocol with which a sensor or a firmware image was read to its value.
    pub(crate) fn read_with(mut self, method: Protocol) -> Self {
        if let Self::Item {
            value: Value::Sensor(Sensor { protocol, .. }) | Value::Firmware(FirmwareImage { protocol, .. }),
            ..
        } = &mut self
        {
            *protocol = Some(method);
        }
        self
    }

    /// Appends the line to the output, and its value if `with_value` is set.
    pub(crate) fn print(&self, output: &mut String, with_value: bool) {
        let _ = writeln!(output, "{}", printable(self.text()));
        if with_value && let Self::Item { value, .. } = self {
            let _ = writeln!(output, "{RECORD_SEPARATOR}{}", json!(value));
        }
    }
}

/// Returns a number as it is printed, so that 21 does not become 21.0.
pub(super) fn number(value: f64) -> Option<Number> {
    value.to_string().parse().ok()
}
