//! Reads and sets the boot source override: the device, persistence and mode of the next boot.

use serde_json::{Value, json};

use super::Machine;
use super::document::Fields as _;
use super::service::{Reply, Resource};
use crate::interface::{Boot, Device, Mode};
use crate::{CommandError, printable};

/// The names of each device: that of the standard first, then those of older firmware.
const DEVICES: [(Device, &[&str]); 8] = [
    (Device::Default, &["None"]),
    (Device::Network, &["Pxe", "UefiPxe"]),
    (Device::Disk, &["Hdd", "UefiHdd"]),
    (Device::Cd, &["Cd", "CD/DVD", "UsbCd", "UefiCd", "UefiUsbCd"]),
    (Device::Setup, &["BiosSetup"]),
    (Device::Floppy, &["Floppy", "FloppyRemovableMedia", "UsbFloppy"]),
    (Device::Usb, &["Usb", "UsbKey", "UsbHdd", "UefiUsbKey", "UefiUsbHdd"]),
    (Device::Http, &["UefiHttp"]),
];

/// Returns the resource with the boot override: the pending settings if they contain it, or else the system.
fn document(machine: &mut Machine<'_>) -> Result<Resource, CommandError> {
    let system = machine.system()?;
    let pending = system.link("/@Redfish.Settings/SettingsObject").map(|path| machine.service.find(path));
    let pending = pending.transpose()?.flatten();
    Ok(pending.filter(|settings| settings.at("/Boot/BootSourceOverrideTarget").is_some()).unwrap_or(system))
}

pub(super) fn device(machine: &mut Machine<'_>) -> Result<Option<Device>, CommandError> {
    let document = document(machine)?;
    if matches!(document.text("/Boot/BootSourceOverrideEnabled"), None | Some("Disabled")) {
        return Ok(Some(Device::Default));
    }
    let target = document.text("/Boot/BootSourceOverrideTarget").unwrap_or("None");
    Ok(DEVICES.iter().find(|(_, names)| names.contains(&target)).map(|(device, _)| *device))
}

pub(super) fn has_modes(machine: &mut Machine<'_>) -> Result<bool, CommandError> {
    let places = [document(machine)?, machine.system()?];
    Ok(places.iter().any(|place| place.at("/Boot/BootSourceOverrideMode").is_some()))
}

pub(super) fn set(machine: &mut Machine<'_>, boot: Boot) -> Result<(), CommandError> {
    let (document, system) = (document(machine)?, machine.system()?);
    let fields = [&document, &system].into_iter().filter_map(|owner| owner.at("/Boot")?.as_object()).flatten();
    if !fields.into_iter().any(|(name, _)| name.starts_with("BootSourceOverride")) {
        return Err(CommandError::Refused("the BMC does not support setting the boot device of this node".to_owned()));
    }
    let enabled = match boot {
        Boot { device: Device::Default, .. } => "Disabled",
        Boot { persistent: true, .. } => "Continuous",
        _ => "Once",
    };
    let target = target(boot, &document, &system)?;
    let shown = [&document, &system].into_iter().find_map(|place| place.text("/Boot/BootSourceOverrideMode"));
    let mode = match boot.mode {
        Mode::Bios => "Legacy",
        Mode::Uefi => "UEFI",
        Mode::AsShown => shown.unwrap_or("UEFI"),
    };
    let without_mode = json!({ "BootSourceOverrideEnabled": enabled, "BootSourceOverrideTarget": target });
    let mut with_mode = without_mode.clone();
    with_mode["BootSourceOverrideMode"] = Value::from(mode);
    // Some BMCs want the mode with each change, others refuse it, and not all advertise which.
    let shows_mode = document.at("/Boot/BootSourceOverrideMode").is_some();
    let [first, second] =
        if shows_mode || boot.mode != Mode::AsShown { [with_mode, without_mode] } else { [without_mode, with_mode] };
    let reply = machine.service.patch(&document, &json!({ "Boot": first }))?;
    // Without the mode, the retry would boot the node in the wrong mode.
    if !matches!(reply, Reply::Refused { status: 400, .. }) || shown.is_some_and(|shown| shown != mode) {
        return reply.done();
    }
    machine.service.patch(&document, &json!({ "Boot": second }))?.done().or_else(|_| reply.done())
}

/// Returns the BMC's name for a boot device.
fn target(boot: Boot, document: &Value, system: &Value) -> Result<&'static str, CommandError> {
    let names = DEVICES.iter().filter(|(device, _)| *device == boot.device).flat_map(|(_, names)| *names);
    let mut names: Vec<_> = names.copied().collect();
    let standard = names.first().copied().unwrap_or("None");
    let places = ["/Boot/BootSourceOverrideTarget@Redfish.AllowableValues", "/Boot/BootSourceOverrideSupported"];
    let mut lists = [document, system].into_iter().flat_map(|owner| places.map(|place| owner.texts(place)));
    let known = match lists.find(|known| !known.is_empty()) {
        Some(known) if boot.device != Device::Default => known,
        _ => return Ok(standard),
    };
    let knows = |name: &str| known.iter().any(|known| known == name);
    // On Supermicro, `Cd` is a physical drive, which few nodes have. Virtual media is `UsbCd`.
    if boot.device == Device::Cd && system.is_made_by("supermicro") && knows("Cd") && knows("UsbCd") {
        return Ok("UsbCd");
    }
    // Firmware without a field for the mode encodes it in the device name.
    names.sort_by_key(|name| boot.mode == Mode::Uefi && !name.starts_with("Uefi"));
    names.into_iter().find(|name| knows(name)).ok_or_else(|| {
        CommandError::Refused(format!(
            "the node cannot boot from {standard}; supported boot devices: {}",
            printable(&known.join(", "))
        ))
    })
}
