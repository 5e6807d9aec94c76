//! What can be asked of a controller, in the same words and with the same answers for every protocol.

use std::time::Instant;

use super::controller::{Boot, Controller, Device, Light, Mode, Power};
use super::model;
use super::{Answer, BmcError, Patience, lines};

const DEVICES: [(&str, Device); 8] = [
    ("default", Device::Default),
    ("network", Device::Network),
    ("hd", Device::Disk),
    ("cd", Device::Cd),
    ("setup", Device::Setup),
    ("floppy", Device::Floppy),
    ("usb", Device::Usb),
    ("http", Device::Http),
];

/// One thing to ask of a controller.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Task {
    Status,
    Switch(Power),
    /// Reset a machine that is on, or switch it on.
    Boot,
    ShowDevice,
    SetDevice(Boot),
    Identify(Light),
    Sensors,
    Health,
    Events,
    ClearEvents,
    Restart,
    Inventory,
}

impl Task {
    pub(super) fn parse(words: &[&str]) -> Option<Self> {
        Some(match words {
            // Confluent's command has the short words, too.
            ["power"] | ["power", "status" | "stat" | "state"] => Self::Status,
            ["power", "on"] => Self::Switch(Power::On),
            ["power", "off"] => Self::Switch(Power::Off),
            ["power", "shutdown"] => Self::Switch(Power::ShutDown),
            ["power", "reset"] => Self::Switch(Power::Reset),
            ["power", "diag"] => Self::Switch(Power::Diagnose),
            ["power", "boot"] => Self::Boot,
            ["bootdev"] => Self::ShowDevice,
            ["bootdev", device, options @ ..] => Self::SetDevice(Boot {
                device: DEVICES.iter().find(|(name, _)| name == device)?.1,
                persistent: options.contains(&"persistent"),
                mode: match options {
                    _ if options.contains(&"bios") => Mode::Bios,
                    _ if options.contains(&"uefi") => Mode::Uefi,
                    _ => Mode::AsShown,
                },
            }),
            ["identify", "on"] => Self::Identify(Light::On),
            ["identify", "blink"] => Self::Identify(Light::Blink),
            ["identify", "off"] => Self::Identify(Light::Off),
            ["sensors"] => Self::Sensors,
            ["health"] => Self::Health,
            ["events"] => Self::Events,
            ["events", "clear"] => Self::ClearEvents,
            ["restart"] => Self::Restart,
            ["inventory"] => Self::Inventory,
            _ => return None,
        })
    }

    pub(super) fn perform(self, controller: &mut dyn Controller, patience: Patience) -> Result<Answer, BmcError> {
        let done = |text: &str| Ok((format!("{text}\n"), 0));
        match self {
            Self::Status => done(on_or_off(controller.is_on()?)),
            Self::Switch(power) => switch(controller, power, patience),
            Self::Boot if controller.is_on()? => switch(controller, Power::Reset, patience),
            Self::Boot => switch(controller, Power::On, patience),
            Self::ShowDevice => done(controller.device()?.map_or("other", name_of)),
            Self::SetDevice(boot) => controller.set_device(boot).and_then(|()| done(name_of(boot.device))),
            Self::Identify(light) => controller.identify(light).and_then(|()| done(on_or_off(light != Light::Off))),
            Self::Sensors => Ok((lines(controller.sensors()?.lines()), 0)),
            Self::Health => match controller.health() {
                Err(BmcError::Refused(why)) => Ok(model::unknown(&why)),
                picture => Ok(picture?.health()),
            },
            Self::Events => Ok((lines(controller.events()?.lines()), 0)),
            Self::ClearEvents => controller.clear_events().and_then(|()| done("cleared")),
            Self::Restart => match controller.restart() {
                // Many restart before they answer.
                Err(error) if error != BmcError::unknown_outcome() => Err(error),
                _ => done("restarting"),
            },
            Self::Inventory => Ok((lines(controller.inventory()?.lines()), 0)),
        }
    }
}

const fn on_or_off(is_on: bool) -> &'static str {
    if is_on { "on" } else { "off" }
}

fn name_of(device: Device) -> &'static str {
    DEVICES.iter().find(|(_, known)| *known == device).map_or("", |(name, _)| name)
}

/// Switches the power and waits until the machine has followed.
fn switch(controller: &mut dyn Controller, power: Power, patience: Patience) -> Result<Answer, BmcError> {
    let was_on = controller.is_on()?;
    let until = Instant::now() + patience.machine;
    let answer = match power.wanted() {
        Some(wanted) => {
            if was_on != wanted {
                reach(controller, power, wanted, until, patience)?;
            }
            on_or_off(wanted)
        }
        None if !was_on => return Err(BmcError::Refused("the machine is off".to_owned())),
        None if power == Power::Reset && !controller.can_reset()? => {
            reach(controller, Power::Off, false, until, patience)?;
            reach(controller, Power::On, true, until, patience)?;
            "on->reset"
        }
        None => {
            controller.switch(power)?;
            if power == Power::Reset { "on->reset" } else { "on->diag" }
        }
    };
    Ok((format!("{answer}\n"), 0))
}

fn reach(
    controller: &mut dyn Controller,
    power: Power,
    wanted: bool,
    until: Instant,
    patience: Patience,
) -> Result<(), BmcError> {
    controller.switch(power)?;
    while controller.is_on()? != wanted {
        if Instant::now() > until {
            return Err(BmcError::Refused(format!("still {} after a minute", on_or_off(!wanted))));
        }
        std::thread::sleep(patience.pause);
    }
    Ok(())
}
