//! The `Controller` trait, which the Redfish and IPMI clients implement, and the types of its arguments.

use super::CommandError;
use super::model::{Firmware, FirmwareReport, Inventory, Log, SensorReport};

/// A power operation.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Power {
    Off,
    On,
    Reset,
    Diagnose,
    ShutDown,
}

impl Power {
    /// Returns the state of the machine afterwards; none if it stays as it is.
    pub(super) const fn wanted(self) -> Option<PowerState> {
        match self {
            Self::On => Some(PowerState::On),
            Self::Off | Self::ShutDown => Some(PowerState::Off),
            Self::Reset | Self::Diagnose => None,
        }
    }
}

/// The power state that a BMC reports.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum PowerState {
    Off,
    On,
    PoweringOn,
    PoweringOff,
}

impl PowerState {
    pub(super) const fn is_transition(self) -> bool {
        matches!(self, Self::PoweringOn | Self::PoweringOff)
    }

    pub(super) const fn words(self) -> &'static str {
        match self {
            Self::Off => "off",
            Self::On => "on",
            Self::PoweringOn => "powering on",
            Self::PoweringOff => "powering off",
        }
    }
}

/// A device to boot from.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Device {
    Default,
    Network,
    Disk,
    Cd,
    Setup,
    Floppy,
    Usb,
    Http,
}

/// The firmware's boot mode.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Mode {
    Bios,
    Uefi,
    /// The mode that the node currently reports. An installed OS boots in only one mode.
    AsShown,
}

/// The boot device setting of a node.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) struct Boot {
    pub(super) device: Device,
    /// Whether it applies to every boot, instead of only the next one.
    pub(super) persistent: bool,
    pub(super) mode: Mode,
}

/// The state of the identification LED.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Light {
    Off,
    On,
    /// Blinks if the BMC has the choice, and is on otherwise.
    Blink,
}

/// A virtual media drive.
pub(super) struct Drive {
    pub(super) name: String,
    pub(super) image: Option<String>,
}

/// A BMC, whichever protocol it uses.
pub(super) trait Controller {
    fn power_state(&mut self) -> Result<PowerState, CommandError>;
    /// Returns whether the power state shows transitions. If not, a machine that is about to come on shows as off.
    fn reports_transitions(&self) -> bool;
    /// Sends a power command. The power state may change later.
    fn switch(&mut self, power: Power) -> Result<(), CommandError>;
    /// Fails with [`CommandError::Updating`] if the BMC shows a running firmware update, and with
    /// [`CommandError::Busy`] if it is too busy to tell.
    fn require_no_update(&mut self) -> Result<(), CommandError> {
        Ok(())
    }
    /// Returns the updates that wait for the next boot.
    fn scheduled_updates(&mut self) -> Vec<Firmware> {
        Vec::new()
    }
    /// Returns whether it can reset a machine without switching it off first.
    fn can_reset(&mut self) -> Result<bool, CommandError> {
        Ok(true)
    }
    /// Returns the next boot device; `None` if the device is not a known one.
    fn device(&mut self) -> Result<Option<Device>, CommandError>;
    fn set_device(&mut self, boot: Boot) -> Result<(), CommandError>;
    /// Returns whether the BMC reports the boot mode. If not, it may accept a boot device and ignore the mode.
    fn has_modes(&mut self) -> Result<bool, CommandError> {
        Ok(true)
    }
    fn identify(&mut self, light: Light) -> Result<(), CommandError>;
    /// Returns the sensors, fans and power supplies.
    fn sensors(&mut self) -> Result<SensorReport, CommandError>;
    /// Returns everything that has a state.
    fn health(&mut self) -> Result<SensorReport, CommandError> {
        self.sensors()
    }
    fn events(&mut self) -> Result<Log, CommandError>;
    /// Clears the event log, and returns notes on what else was cleared, or was not.
    fn clear_events(&mut self) -> Result<Vec<String>, CommandError>;
    fn restart(&mut self) -> Result<(), CommandError>;
    fn inventory(&mut self) -> Result<Inventory, CommandError>;
    /// Returns the firmware versions; by default those that the inventory has.
    fn firmware(&mut self) -> Result<FirmwareReport, CommandError> {
        let Inventory { bmc, bios, .. } = self.inventory()?;
        Ok(FirmwareReport { images: FirmwareReport::basic(bmc, bios), unread: Vec::new() })
    }
    fn drives(&mut self) -> Result<Vec<Drive>, CommandError> {
        Err(no_media())
    }
    /// Attaches an image to a free virtual drive, and returns the drive's name.
    fn attach(&mut self, _url: &str) -> Result<String, CommandError> {
        Err(no_media())
    }
    /// Detaches all images, and returns the names of their drives.
    fn detach(&mut self) -> Result<Vec<String>, CommandError> {
        Err(no_media())
    }
}

fn no_media() -> CommandError {
    CommandError::Refused("IPMI has no virtual media; use Redfish: hardwaremanagement.method=redfish".to_owned())
}
