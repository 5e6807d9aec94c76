//! Parses the command line into a task, and runs it against a BMC. The output is the same for Redfish and IPMI.

use collective_types::bmc::{DURING_UPDATE, PROCEED, REFUSE};
use collective_types::power::PowerCommand;

use super::desired::Desired;
use super::interface::{Boot, Controller, Device, Drive, Light, Mode, Power, PowerState};
use super::model::{Line, SensorReport, Value};
use super::power::{PowerControl, Reopen};
use super::selection::Selection;
use super::{Access, Answer, CommandError, lines, usage};

/// The words for devices. The first one of each is printed; the others are those of Confluent and ipmitool.
const DEVICES: [(&str, Device); 14] = [
    ("default", Device::Default),
    ("network", Device::Network),
    ("hd", Device::Disk),
    ("cd", Device::Cd),
    ("setup", Device::Setup),
    ("floppy", Device::Floppy),
    ("usb", Device::Usb),
    ("http", Device::Http),
    ("net", Device::Network),
    ("pxe", Device::Network),
    ("disk", Device::Disk),
    ("cdrom", Device::Cd),
    ("bios", Device::Setup),
    ("none", Device::Default),
];

/// Which commands may interrupt a firmware update.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum DuringUpdate {
    Refuse,
    /// Only `power off`, because it may be fencing.
    Fence,
    Proceed,
}

impl DuringUpdate {
    pub(super) fn parse(word: Option<&str>) -> Result<Self, CommandError> {
        match word {
            None => Ok(Self::Fence),
            Some(REFUSE) => Ok(Self::Refuse),
            Some(PROCEED) => Ok(Self::Proceed),
            Some(other) => Err(usage(&format!("{DURING_UPDATE} must be {REFUSE} or {PROCEED}, not {other}"))),
        }
    }
}

/// One operation on a BMC.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) enum Task {
    Status,
    Switch(Power),
    /// Reset a node that is on, or else power it on.
    Boot,
    /// Power cycle a node, or power it on if it is off.
    Cycle,
    ShowDevice,
    SetDevice(Boot),
    Identify(Light),
    Sensors(Selection),
    Health,
    Events,
    ClearEvents,
    Restart,
    Inventory(Selection),
    Firmware,
    FirmwareDrift,
    ListMedia,
    Attach(String),
    Detach,
}

impl Task {
    pub(super) fn parse(words: &[&str]) -> Result<Self, CommandError> {
        let unknown = || usage(&format!("unknown command: bmc {}", words.join(" ")));
        Ok(match words {
            ["power"] => Self::Status,
            ["power", word] => match PowerCommand::parse(word) {
                PowerCommand::Status => Self::Status,
                PowerCommand::On => Self::Switch(Power::On),
                PowerCommand::Off => Self::Switch(Power::Off),
                PowerCommand::Shutdown => Self::Switch(Power::ShutDown),
                PowerCommand::Reset => Self::Switch(Power::Reset),
                PowerCommand::Diagnose => Self::Switch(Power::Diagnose),
                PowerCommand::Boot => Self::Boot,
                PowerCommand::Cycle => Self::Cycle,
                PowerCommand::Other => return Err(unknown()),
            },
            ["bootdev"] => Self::ShowDevice,
            ["bootdev", device, options @ ..] => Self::SetDevice(boot(device, options).ok_or_else(unknown)?),
            ["identify", "on"] => Self::Identify(Light::On),
            ["identify", "blink"] => Self::Identify(Light::Blink),
            ["identify", "off"] => Self::Identify(Light::Off),
            ["sensors", names @ ..] => Self::Sensors(Selection::of_sensors(names)),
            ["health"] => Self::Health,
            ["events"] => Self::Events,
            ["events", "clear"] => Self::ClearEvents,
            ["restart"] => Self::Restart,
            ["firmware"] => Self::Firmware,
            ["firmware", "drift"] => Self::FirmwareDrift,
            ["media"] | ["media", "list"] => Self::ListMedia,
            ["media", "attach", url] => Self::Attach(image_url(url)?),
            ["media", "detach"] => Self::Detach,
            ["inventory", names @ ..] => Self::Inventory(Selection::of_facts(names)?),
            _ => return Err(unknown()),
        })
    }

    /// Fails if the task would interrupt a firmware update, whoever has started that.
    fn protect_update(&self, controller: &mut dyn Controller, access: &Access) -> Result<(), CommandError> {
        let is_guarded = match self {
            Self::Switch(Power::On) => false,
            Self::Switch(Power::Off) => access.during_update == DuringUpdate::Refuse,
            Self::Switch(_) | Self::Boot | Self::Cycle | Self::Restart => access.during_update != DuringUpdate::Proceed,
            _ => false,
        };
        if !is_guarded {
            return Ok(());
        }

        match controller.require_no_update() {
            Err(CommandError::Busy) if access.ignores_busy => Ok(()),
            // A power command cannot interrupt anything on a node that is off.
            Err(error) if *self == Self::Restart || controller.power_state()? != PowerState::Off => Err(error),
            _ => Ok(()),
        }
    }

    pub(super) fn perform(
        self,
        controller: &mut dyn Controller,
        access: &Access,
        reopen: Reopen<'_>,
    ) -> Result<Answer, CommandError> {
        self.protect_update(controller, access)?;
        let done = |text: &str| Ok((format!("{text}\n"), 0));
        let on_wait = || access.report_waiting();
        let mut control = PowerControl::new(&mut *controller, access.timeouts, &on_wait);
        match self {
            Self::Status => done(control.status()?.word()),
            Self::Switch(power) => {
                let outcome = control.switch(power, reopen)?;
                if power == Power::On && control.was_on() {
                    access.report_already_on();
                }
                done(outcome.word())
            }
            Self::Boot => done(control.boot(reopen)?.word()),
            Self::Cycle => done(control.cycle(reopen)?.word()),
            Self::ShowDevice => done(controller.device()?.map_or("other", name_of)),
            Self::SetDevice(boot) => {
                let is_doubtful = boot.mode != Mode::AsShown && !controller.has_modes()?;
                controller.set_device(boot)?;
                let doubt = if is_doubtful { "\nthe BMC shows no boot mode, so that may not be set" } else { "" };
                done(&format!("{}{doubt}", name_of(boot.device)))
            }
            Self::Identify(light) => controller.identify(light).and_then(|()| done(word_for(light))),
            Self::Sensors(choice) => {
                let (found, is_complete) = choice.sensors(&controller.sensors()?);
                Ok(listed(&with_protocol(found, access), is_complete, access))
            }
            Self::Health => Ok(health(&controller.health()?, access)),
            Self::Events => Ok((lines(controller.events()?.lines()), 0)),
            Self::ClearEvents => {
                Ok((lines(std::iter::once("cleared".to_owned()).chain(controller.clear_events()?)), 0))
            }
            Self::Restart => match controller.restart() {
                // Many BMCs restart before they respond.
                Ok(()) | Err(CommandError::Unanswered(_)) => done("restarting"),
                Err(error) => Err(error),
            },
            Self::Firmware => {
                let mut report = controller.firmware()?;
                report.images.extend(controller.scheduled_updates());
                Ok(listed(&with_protocol(report.lines(), access), true, access))
            }
            Self::FirmwareDrift => controller.firmware()?.drift(&Desired::of(access)?),
            Self::Inventory(choice) => Ok(listed(&choice.facts(&controller.inventory()?), true, access)),
            Self::ListMedia => {
                let line = |drive: Drive| format!("{}: {}", drive.name, drive.image.as_deref().unwrap_or("empty"));
                Ok((lines(controller.drives()?.into_iter().map(line)), 0))
            }
            Self::Attach(url) => done(&format!("attached to {}", controller.attach(&url)?)),
            Self::Detach => match controller.detach()?.join(", ") {
                names if names.is_empty() => done("nothing is attached"),
                names => done(&format!("detached from {names}")),
            },
        }
    }
}

/// Returns the output for a list. It is a failure if nothing could be read.
pub(super) fn listed(found: &[Line], is_complete: bool, access: &Access) -> Answer {
    let is_nothing = !found.is_empty() && found.iter().all(|line| matches!(line, Line::Unread(_)));
    let mut output = String::new();
    for line in found {
        line.print(&mut output, access.prints_values);
    }
    (output, u8::from(is_nothing || !is_complete))
}

fn with_protocol(lines: Vec<Line>, access: &Access) -> Vec<Line> {
    lines.into_iter().map(|line| line.read_with(access.method)).collect()
}

/// Returns the verdict of `health`, followed by its typed value on request.
fn health(report: &SensorReport, access: &Access) -> Answer {
    let (text, code) = report.health();
    let verdict = Line::Item {
        text: text.trim_end_matches('\n').to_owned(),
        value: Value::Health(report.health_details(access.method)),
    };
    let mut output = String::new();
    verdict.print(&mut output, access.prints_values);
    (output, code)
}

fn image_url(url: &str) -> Result<String, CommandError> {
    match collective_types::media::check_url(url) {
        Ok(()) => Ok(url.to_owned()),
        Err(problem) => Err(CommandError::Usage(problem)),
    }
}

/// Reads a device and the words after it; none if one of them is not known.
fn boot(device: &str, options: &[&str]) -> Option<Boot> {
    let device = DEVICES.iter().find(|(name, _)| *name == device)?.1;
    let mut boot = Boot { device, persistent: false, mode: Mode::AsShown };
    for option in options {
        match (*option, boot.mode) {
            ("persistent", _) => boot.persistent = true,
            ("bios", Mode::AsShown) => boot.mode = Mode::Bios,
            ("uefi", Mode::AsShown) => boot.mode = Mode::Uefi,
            _ => return None,
        }
    }
    Some(boot)
}

const fn word_for(light: Light) -> &'static str {
    match light {
        Light::Off => "off",
        Light::On => "on",
        Light::Blink => "blink",
    }
}

fn name_of(device: Device) -> &'static str {
    DEVICES.iter().find(|(_, known)| *known == device).map_or("", |(name, _)| name)
}

#[cfg(test)]
mod tests {
    use super::*;

    fn parsed(line: &str) -> Result<Task, CommandError> {
        Task::parse(&line.split(' ').collect::<Vec<_>>())
    }

    #[test]
    fn the_operation_names_of_other_tools_are_accepted() {
        for (theirs, ours) in [
            ("bootdev pxe", "bootdev network"),
            ("bootdev net uefi persistent", "bootdev network persistent uefi"),
            ("bootdev disk", "bootdev hd"),
            ("bootdev bios", "bootdev setup"),
            ("bootdev none", "bootdev default"),
            ("power softoff", "power shutdown"),
            ("power soft", "power shutdown"),
        ] {
            assert_eq!(parsed(theirs), Ok(parsed(ours).expect(ours)));
        }
    }

    #[test]
    fn no_argument_after_a_boot_device_is_ignored() {
        for line in ["bootdev hd persistant", "bootdev hd cd", "bootdev hd bios uefi", "bootdev persistent"] {
            assert!(matches!(parsed(line), Err(CommandError::Usage(_))), "{line}");
        }
    }
}
