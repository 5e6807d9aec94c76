//! The values that `bmc` prints, and that its callers read.
//!
//! On request, each line of a list is followed by [`RECORD_SEPARATOR`](super::RECORD_SEPARATOR) and its value in JSON.
//! The manager that runs `bmc` may have the previous release, so a new field needs a default.

use serde::{Deserialize, Serialize};
use serde_json::Number;

/// The value of `BMC_OUTPUT`, and the second argument of the built-in actions, with which values are printed.
pub const TYPED: &str = "typed";
/// Begins a line that names what could not be read.
pub const NOT_READ: &str = "not read: ";
/// The notice on standard error with which the built-in `power on` reports that it has started no boot.
pub const ALREADY_ON: &str = "collective: already on";

/// The protocol that a BMC speaks.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "lowercase")]
pub enum Protocol {
    /// IPMI over LAN.
    Ipmi,
    /// Redfish.
    Redfish,
}

/// The result of a power command. Its word is the whole output.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum PowerOutcome {
    /// The node is off.
    Off,
    /// The node is on. After a restart command, this means that it was off.
    On,
    /// The node was on, and has been reset.
    Reset,
    /// The node was on, and has been powered off and on.
    Cycled,
    /// The node has received a diagnostic interrupt.
    Interrupted,
}

impl PowerOutcome {
    /// All outcomes.
    pub const ALL: [Self; 5] = [Self::Off, Self::On, Self::Reset, Self::Cycled, Self::Interrupted];

    /// Returns the word that is printed.
    pub const fn word(self) -> &'static str {
        match self {
            Self::Off => "off",
            Self::On => "on",
            Self::Reset => "on->reset",
            Self::Cycled => "on->cycle",
            Self::Interrupted => "on->diag",
        }
    }
}

/// A sensor, or a component that has a state.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Sensor {
    /// Its name, which is unique within a node.
    pub name: String,
    /// Its reading.
    pub value: Option<Number>,
    /// The unit of the reading, such as `degrees C`.
    pub unit: Option<String>,
    /// `None` if the sensor has only a description that does not indicate its health.
    pub state: Option<SensorState>,
    /// Its states in words, separated by commas.
    pub detail: Option<String>,
    /// The thresholds that the BMC reports as crossed, such as `upper critical`.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub crossed: Vec<String>,
    /// `None` from a custom action.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub protocol: Option<Protocol>,
    /// Its cell in a table: the number, or else the state in words.
    #[serde(default, skip_serializing_if = "String::is_empty")]
    pub cell: String,
}

impl Sensor {
    /// Returns whether its state is warning or critical.
    pub const fn is_faulty(&self) -> bool {
        matches!(self.state, Some(SensorState::Warning | SensorState::Critical))
    }
}

/// The state of a sensor.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "lowercase")]
pub enum SensorState {
    /// It is healthy.
    Ok,
    /// It needs attention.
    Warning,
    /// It has a fault.
    Critical,
    /// It has no reading.
    Unavailable,
    /// Its slot is empty.
    Absent,
    /// It has no power.
    Off,
    /// It is disabled, or a spare.
    Unused,
}

/// The evidence for the verdict of `health`.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct HealthDetails {
    /// The sensors whose state is warning or critical, in the BMC's order.
    pub faults: Vec<Sensor>,
    /// The line that names what could not be read.
    pub gaps: Option<String>,
    /// The protocol with which the sensors were read.
    pub protocol: Protocol,
}

/// One firmware image.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct FirmwareImage {
    /// The name of its component.
    pub component: String,
    /// Its version.
    pub version: String,
    /// Whether it runs.
    pub state: ImageState,
    /// `None` from a custom action.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub protocol: Option<Protocol>,
}

/// Whether a firmware image runs, or why it does not.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "lowercase")]
pub enum ImageState {
    /// The BMC reports nothing else.
    Active,
    /// It is a spare copy.
    Backup,
    /// It waits for a restart.
    Pending,
    /// The BMC has received it, and installs it only if a task says so.
    Downloaded,
}

impl ImageState {
    /// Returns the suffix that marks the line of such an image.
    pub const fn mark(self) -> &'static str {
        match self {
            Self::Active => "",
            Self::Backup => " (backup)",
            Self::Pending => " (pending)",
            Self::Downloaded => " (downloaded)",
        }
    }
}

/// One item of the hardware inventory.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum InventoryItem {
    /// The manufacturer of the machine.
    Manufacturer(String),
    /// Its model.
    Model(String),
    /// Its part number.
    PartNumber(String),
    /// The serial number on its label.
    Serial(String),
    /// Its UUID.
    Uuid(String),
    /// The version of the BMC's firmware.
    Bmc(String),
    /// The version of the BIOS.
    Bios(String),
    /// The processors, by model.
    Processors(Vec<Processors>),
    /// The GPUs and other accelerators, by model.
    Accelerators(Vec<Processors>),
    /// The size of the memory.
    MemoryGib(Number),
    /// One MAC address of the machine.
    Mac(String),
}

/// Processors of one model.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Processors {
    /// How many there are.
    pub count: usize,
    /// `None` if the BMC does not report it.
    pub model: Option<String>,
}

/// One BIOS setting.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct BiosSetting {
    /// Its name.
    pub setting: String,
    /// Its value; `None` if the BIOS lacks a desired setting.
    pub current: Option<String>,
    /// The value that it gets at the next boot, if that is another one.
    pub pending: Option<String>,
    /// The value in the attributes of the node.
    pub desired: Option<String>,
    /// Whether the current value is not the desired one.
    pub drifts: bool,
    /// Whether it differs between machines by its nature, like a serial number.
    #[serde(default)]
    pub identifies_machine: bool,
}
