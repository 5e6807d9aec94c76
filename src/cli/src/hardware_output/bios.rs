//! The output of the action `bios-settings`.

use serde::{Deserialize, Serialize};

use super::Entry;

pub(crate) const ACTION: &str = "bios-settings";

/// One BIOS setting of one node.
#[derive(Debug, Serialize, Deserialize)]
pub(crate) struct Setting {
    pub(crate) setting: String,
    /// None if the BIOS lacks a desired setting.
    current: Option<String>,
    pub(crate) pending: Option<String>,
    desired: Option<String>,
    /// Whether the current value is not the desired one.
    pub(crate) drifts: bool,
    /// Whether it differs between machines by its nature, like a serial number.
    #[serde(default)]
    pub(crate) identifies_machine: bool,
}

impl Setting {
    pub(crate) fn of(entry: Entry<'_>) -> Option<Self> {
        entry.value()
    }
}
