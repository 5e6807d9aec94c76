//! What a machine starts from next.

use serde_json::{Value, json};

use super::service::{Reply, Resource};
use super::{Machine, texts};
use crate::bmc::controller::{Boot, Device, Mode};
use crate::bmc::{BmcError, printable};

const DEVICES: [(&str, Device); 8] = [
    ("None", Device::Default),
    ("Pxe", Device::Network),
    ("Hdd", Device::Disk),
    ("Cd", Device::Cd),
    ("BiosSetup", Device::Setup),
    ("Floppy", Device::Floppy),
    ("Usb", Device::Usb),
    ("UefiHttp", Device::Http),
];

/// Returns the document that has the boot device. Some controllers have one for changes that wait for the next start.
fn document(machine: &mut Machine<'_>) -> Result<Resource, BmcError> {
    let system = machine.system()?;
    let waiting = system.link("/@Redfish.Settings/SettingsObject").map(|path| machine.service.find(path));
    let waiting = waiting.transpose()?.flatten();
    Ok(waiting.filter(|settings| settings.at("/Boot/BootSourceOverrideTarget").is_some()).unwrap_or(system))
}

pub(super) fn device(machine: &mut Machine<'_>) -> Result<Option<Device>, BmcError> {
    let document = document(machine)?;
    if matches!(document.text("/Boot/BootSourceOverrideEnabled"), None | Some("Disabled")) {
        return Ok(Some(Device::Default));
    }
    let target = document.text("/Boot/BootSourceOverrideTarget").unwrap_or("None");
    Ok(DEVICES.iter().find(|(name, _)| *name == target).map(|(_, device)| *device))
}

pub(super) fn set(machine: &mut Machine<'_>, boot: Boot) -> Result<(), BmcError> {
    let document = document(machine)?;
    let target = DEVICES.iter().find(|(_, device)| *device == boot.device).map_or("None", |(name, _)| name);
    let known = texts(document.list("/Boot/BootSourceOverrideTarget@Redfish.AllowableValues"));
    if boot.device != Device::Default && !known.is_empty() && !known.iter().any(|known| known == target) {
        let known = printable(&known.join(", "));
        return Err(BmcError::Refused(format!("the machine cannot start from {target}; it knows {known}")));
    }
    let enabled = match boot {
        Boot { device: Device::Default, .. } => "Disabled",
        Boot { persistent: true, .. } => "Continuous",
        _ => "Once",
    };
    let short = json!({ "BootSourceOverrideEnabled": enabled, "BootSourceOverrideTarget": target });
    let mut long = short.clone();
    long["BootSourceOverrideMode"] = Value::from(if boot.mode == Mode::Bios { "Legacy" } else { "UEFI" });
    // Some controllers want the mode with each change, others refuse it, and not all say which they are.
    let shows_mode = document.at("/Boot/BootSourceOverrideMode").is_some();
    let [first, second] = if shows_mode { [long, short] } else { [short, long] };
    let reply = machine.service.patch(&document, &json!({ "Boot": first }))?;
    if !matches!(reply, Reply::Refused { status: 400, .. }) {
        return reply.done();
    }
    machine.service.patch(&document, &json!({ "Boot": second }))?.done()
}
