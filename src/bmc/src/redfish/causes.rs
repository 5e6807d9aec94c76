//! Searches further components for faults: PCIe cards, NICs, batteries, vendor-specific storage, and empty bays marked
//! as bad.

use super::document::{Document, Fields as _};
use super::family::System;
use super::tree::Tree;
use super::{health, inventory, part, sensors};
use crate::model::{Kind, Part, SensorReport, Severity, State};

/// If more slots than this are marked as bad, the marks are a firmware quirk.
const SUSPECTS_MAX: usize = 3;

/// Reads the components that the usual resources leave out, or describe a second time.
pub(super) fn components<'a>(tree: &'a Tree, system: System<'a>, chassis: &[Document<'a>]) -> Vec<Part> {
    let systems: Vec<_> = system.with_boards().collect();
    let thermal = follow(tree, chassis, &["/ThermalSubsystem"]);
    let power = follow(tree, chassis, &["/PowerSubsystem"]);
    let smart = follow(tree, &systems, &["/Oem/Hpe/Links/SmartStorage", "/Oem/Hp/Links/SmartStorage"]);
    let arrays = members(tree, &smart, &["/Links/ArrayControllers", "/Links/HostBusAdapters"]);
    let simple = members(tree, &systems, &["/SimpleStorage"]);
    let drives = [
        members(tree, chassis, &["/Drives", "/Links/Drives"]),
        members(
            tree,
            &arrays,
            &["/Links/PhysicalDrives", "/Links/Drives", "/Links/UnconfiguredDrives", "/Links/LogicalDrives"],
        ),
    ];
    let cards = [
        members(tree, chassis, &["/NetworkAdapters", "/PCIeDevices", "/Links/PCIeDevices", inventory::HPE_DEVICES]),
        members(tree, &systems, &["/PCIeDevices", "/Oem/Hpe/Links/NetworkAdapters", "/Oem/Hp/Links/NetworkAdapters"]),
        members(tree, &power, &["/Batteries"]),
        members(tree, &arrays, &["/Links/StorageEnclosures"]),
        arrays,
    ];
    let mut parts: Vec<_> = drives.iter().flatten().map(|drive| health::read_disk(drive)).collect();
    parts
        .extend(simple.iter().flat_map(|all| all.list("/Devices")).map(|drive| part::read(Kind::Disk, drive, "Drive")));
    parts.extend(members(tree, &thermal, &["/Fans", "/Pumps"]).iter().map(|fan| part::read_member(Kind::Fan, fan)));
    parts.extend(
        members(tree, &power, &["/PowerSupplies"]).iter().map(|supply| part::read_member(Kind::Supply, supply)),
    );
    parts.extend(cards.into_iter().flatten().map(read_card));
    parts.extend(simple.into_iter().map(|storage| Part { kind: Kind::Disk, ..read_card(storage) }));
    parts
}

/// Reads all sensors of some chassis, however many there are.
pub(super) fn all_sensors<'a>(tree: &'a Tree, chassis: &[Document<'a>]) -> Vec<Part> {
    members(tree, chassis, &["/Sensors"]).iter().filter_map(|sensor| sensors::read_sensor(sensor)).collect()
}

/// Returns the resources that some others link to.
fn follow<'a>(tree: &'a Tree, owners: &[Document<'a>], places: &[&str]) -> Vec<Document<'a>> {
    tree.find_all(owners.iter().flat_map(|owner| places.iter().flat_map(|place| owner.json.links(place))).collect())
}

/// Returns the members of the collections, or of the arrays of links, that some resources have.
fn members<'a>(tree: &'a Tree, owners: &[Document<'a>], places: &[&str]) -> Vec<Document<'a>> {
    let mut found = Vec::new();
    for owner in owners {
        found.extend(places.iter().flat_map(|place| tree.members_at(*owner, place)));
    }
    found
}

/// Returns whether a fault is among the usual parts already. Without serial numbers, two descriptions of one drive, fan
/// or supply may have nothing in common but their kind.
pub(super) fn is_reported(usual: &[Part], fault: &Part) -> bool {
    usual.iter().filter(|part| part.severity() >= fault.severity()).any(|part| match (&part.serial, &fault.serial) {
        (Some(one), Some(other)) => one == other,
        _ => part.kind == fault.kind && fault.kind != Kind::Chassis || fault.name.starts_with(&part.name),
    })
}

/// Returns whether a component is among some parts already, and keeps the worse of its two descriptions there.
pub(super) fn merge_same(parts: &mut [Part], new: &Part) -> bool {
    let Some(known) = parts.iter_mut().find(|known| known.name == new.name && is_same(known, new)) else {
        return false;
    };
    if new.severity() > known.severity() {
        known.clone_from(new);
    }
    true
}

/// Returns whether two parts describe the same component.
pub(super) fn is_same(one: &Part, other: &Part) -> bool {
    one.serial.is_some() && one.serial == other.serial || (&one.name, &one.place) == (&other.name, &other.place)
}

/// Reads a card or a battery. Its name is often only its kind, so the place is always part of it.
fn read_card(card: Document<'_>) -> Part {
    let part = part::read_member(Kind::Chassis, &card);
    match part.place.as_ref().filter(|place| !part.name.contains(*place)) {
        Some(place) => Part { name: format!("{} ({place})", part.name), place: None, ..part },
        None => part,
    }
}

/// Describes the absent or unused components whose reported severity is as bad as a verdict.
///
/// Firmware marks the bay of a removed fan like this, but also bays that were always empty, so they are not reported as
/// failed.
pub(super) fn suspects(parts: &[Part], of: Option<Kind>, verdict: Severity) -> Option<String> {
    let is_suspect = |part: &Part| part.mark >= Some(verdict) && of.is_none_or(|kind| part.kind == kind);
    if !(1..=SUSPECTS_MAX).contains(&parts.iter().filter(|part| is_suspect(part)).count()) {
        return None;
    }
    let named = SensorReport { parts: parts.to_vec(), ..SensorReport::default() }.named();
    let suspects = named
        .into_iter()
        .filter(is_suspect)
        .map(|part| format!("{} is {}", part.name, if part.state == State::Absent { "absent" } else { "not in use" }));
    Some(format!("perhaps because {}", suspects.collect::<Vec<_>>().join(" or ")))
}
