//! Where else the cause of a bad verdict may be, when none of the usual parts explains it.

use super::document::{Document, Fields as _, bare};
use super::tree::Tree;
use super::{health, part, sensors};
use crate::model::{Kind, Part, SensorReport, Severity, State};

/// More marked places than this are a habit of the firmware.
const SUSPECTS_MAX: usize = 3;

/// Reads all sensors, cards and batteries, and the disks that only a chassis lists.
pub(super) fn search<'a>(tree: &'a Tree, system: Document<'a>, all: &[Document<'a>]) -> Vec<Part> {
    let search = || {
        let (mut parts, mut disks) = (Vec::new(), Vec::new());
        let (mut cards, mut devices) = (Vec::new(), tree.find_all(system.json.links("/PCIeDevices")));
        for chassis in all {
            let members = |place| tree.members(chassis.json.link(place));
            parts.extend(members("/Sensors").iter().filter_map(|sensor| sensors::read_sensor(sensor)));
            cards.extend(members("/NetworkAdapters"));
            devices.extend(members("/PCIeDevices"));
            devices.extend(tree.find_all(chassis.json.links("/Links/PCIeDevices")));
            disks.extend(members("/Drives"));
            disks.extend(tree.find_all(chassis.json.links("/Links/Drives")));
            let power = tree.find(chassis.json.link("/PowerSubsystem"));
            cards.extend(tree.members(power.and_then(|power| power.json.link("/Batteries"))));
        }
        let mut seen = std::collections::BTreeSet::new();
        let mut is_new = |document: &Document<'a>| seen.insert(bare(document.path));
        parts.extend(disks.into_iter().filter(&mut is_new).map(|disk| health::read_disk(&disk)));
        parts.extend(cards.into_iter().chain(devices).filter(is_new).map(read_card));
        parts
    };
    // The verdict is known without them.
    tree.apart(search).0
}

/// Reads a card or a battery. Its name is often only its kind, so the place is always part of it.
fn read_card(card: Document<'_>) -> Part {
    let part = part::read_member(Kind::Chassis, &card);
    match part.place.as_ref().filter(|place| !part.name.contains(*place)) {
        Some(place) => Part { name: format!("{} ({place})", part.name), place: None, ..part },
        None => part,
    }
}

/// Returns words for the parts that are absent or not in use, and that the controller calls as bad as a verdict.
///
/// Firmware says so of a fan that was pulled, but also of bays that were always empty. So they are not called failed.
pub(super) fn suspects(parts: &[Part], of: Option<Kind>, verdict: Severity) -> Option<String> {
    let is_suspect = |part: &Part| part.mark >= Some(verdict) && of.is_none_or(|kind| part.kind == kind);
    if !(1..=SUSPECTS_MAX).contains(&parts.iter().filter(|part| is_suspect(part)).count()) {
        return None;
    }
    let named = SensorReport { parts: parts.to_vec(), unread: Vec::new() }.named();
    let suspects = named
        .into_iter()
        .filter(is_suspect)
        .map(|part| format!("{} is {}", part.name, if part.state == State::Absent { "absent" } else { "not in use" }));
    Some(format!("perhaps because {}", suspects.collect::<Vec<_>>().join(" or ")))
}
