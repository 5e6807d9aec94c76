//! An IPMI 2.0 client over RMCP+ (`lanplus`). This module implements the chassis commands: power, boot options and
//! identify.
//!
//! | modules | purpose |
//! |---|---|
//! | `sensors`, `sel`, `fru`, `sol`, `users` | sensors, event log, FRU inventory, Serial over LAN, passwords |
//! | `lan` | the network settings |
//! | `states`, `sensor_types`, `scale`, `text` | decoding of discrete states, readings and strings |
//! | `sdr`, `list`, `sdr_cache` | Sensor Data Records, and how record repositories are read and cached |
//! | `session`, `message` | requests and responses, with pipelining and retransmission |
//! | `rakp`, `link`, `packet` | session establishment, the UDP socket, the packet format |
//! | `ping` | detection of a BMC without a session |

mod fru;
#[cfg(any(test, fuzzing))]
pub(super) mod fuzz;
pub(crate) mod lan;
mod link;
mod list;
mod message;
mod packet;
mod ping;
mod rakp;
mod scale;
mod sdr;
mod sdr_cache;
mod sel;
mod sensor_types;
mod sensors;
mod session;
mod sol;
mod states;
#[cfg(test)]
mod tests;
mod text;
pub(crate) mod users;

use self::message::{APP, CHASSIS, Request, Source};
use super::CommandError;
use super::interface::{Boot, Controller, Device, Light, Mode, Power, PowerState};
use super::model::{Inventory, Log, SensorReport};

pub(super) use link::random;
pub(super) use ping::{Ping, ping};
pub(super) use sel::meaning;
pub(super) use session::Session;
pub(super) use sol::relay;

const fn number_of(power: Power) -> u8 {
    match power {
        Power::Off => 0,
        Power::On => 1,
        Power::Reset => 3,
        Power::Diagnose => 4,
        Power::ShutDown => 5,
    }
}

const DEVICES: [(u8, Device); 7] = [
    (0, Device::Default),
    (1, Device::Network),
    (2, Device::Disk),
    (5, Device::Cd),
    (6, Device::Setup),
    (15, Device::Floppy),
    (15, Device::Usb),
];

impl Controller for Session {
    fn power_state(&mut self) -> Result<PowerState, CommandError> {
        let [status] = self.read([Request::new(CHASSIS, 0x01, &[])])?;
        let flags = *status.accepted()?.first().ok_or_else(CommandError::cut_short)?;
        Ok(if flags & 1 == 1 { PowerState::On } else { PowerState::Off })
    }

    fn reports_transitions(&self) -> bool {
        false
    }

    fn switch(&mut self, power: Power) -> Result<(), CommandError> {
        self.call_once(CHASSIS, 0x02, &[number_of(power)]).map(drop)
    }

    fn device(&mut self) -> Result<Option<Device>, CommandError> {
        let answer = self.call(CHASSIS, 0x09, &[5, 0, 0])?;
        let (flags, device) = answer.get(2).zip(answer.get(3)).ok_or_else(CommandError::cut_short)?;
        let number = if flags & 0x80 == 0 { 0 } else { device >> 2 & 15 };
        Ok(DEVICES.iter().find(|(known, _)| *known == number).map(|(_, device)| *device))
    }

    fn set_device(&mut self, boot: Boot) -> Result<(), CommandError> {
        if boot.device == Device::Http {
            return Err(CommandError::Refused("IPMI does not support HTTP boot".to_owned()));
        }
        // Otherwise the BMC forgets the device if the machine starts more than a minute later. Some do not know this
        // setting.
        let _ = self.call(CHASSIS, 0x08, &[3, 0x08]);
        let is_set = boot.device != Device::Default;
        let flags = u8::from(is_set) << 7 | u8::from(boot.persistent) << 6 | u8::from(boot.mode != Mode::Bios) << 5;
        let flags = if is_set { flags } else { 0 };
        let number = DEVICES.iter().find(|(_, known)| *known == boot.device).map_or(0, |(number, _)| *number);
        self.call(CHASSIS, 0x08, &[5, flags, number << 2, 0, 0, 0]).map(drop)
    }

    fn identify(&mut self, light: Light) -> Result<(), CommandError> {
        let lit = light != Light::Off;
        let forever: &[u8] = if lit { &[0, 1] } else { &[0] };
        self.call(CHASSIS, 0x04, forever).map(drop)
    }

    fn sensors(&mut self) -> Result<SensorReport, CommandError> {
        self.in_time(sensors::read_all)
    }

    fn events(&mut self) -> Result<Log, CommandError> {
        self.in_time(sel::read_all)
    }

    fn clear_events(&mut self) -> Result<Vec<String>, CommandError> {
        sel::clear(self).map(|()| Vec::new())
    }

    fn restart(&mut self) -> Result<(), CommandError> {
        self.call_once(APP, 0x02, &[]).map(drop)
    }

    fn inventory(&mut self) -> Result<Inventory, CommandError> {
        fru::read(self)
    }
}
