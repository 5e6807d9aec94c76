//! Lists firmware versions from `UpdateService/FirmwareInventory`.
//!
//! The names and their order do not depend on the versions or on the slot of the node, so that identical nodes print
//! identical lines.

mod roles;

use std::collections::BTreeSet;

use self::roles::Owner;
use collective_types::bmc::output::ImageState;

use super::document::{Document, Fields as _, bare, plain};
use super::family::{self, System};
use super::tree::Tree;
use super::{inventory, tasks};
use crate::model::{Fact, Firmware, Role};

/// A firmware image, with its resource in the firmware inventory if it has one.
#[derive(PartialEq, Eq)]
pub(super) struct Image {
    pub(super) firmware: Firmware,
    pub(super) path: Option<String>,
    pub(super) health: Option<String>,
    /// Whether the BMC says that the resource only reports a version, and is no target for updates.
    pub(super) is_read_only: bool,
}

/// Reads the firmware of the node and of the components that it shares.
pub(super) fn read<'a>(tree: &'a Tree, system: System<'a>) -> Vec<Image> {
    let inventory = tree.settled(|| read_inventory(tree, system));
    let (owners, gaps) = tree.apart(|| owners(tree, system));
    let Some((mut images, documents)) = inventory else { return Vec::new() };
    // With an inventory, the owners add no version that could be missing.
    if images.is_empty() {
        tree.report(gaps);
    }
    for owner in owners {
        owner.assign(&mut images, &documents);
    }
    images
}

/// Returns an entry for each update that waits for the next boot. Its task does not name the version.
pub(super) fn scheduled(tree: &Tree) -> Vec<Firmware> {
    let mut found = Vec::new();
    for task in tasks::read(tree).unwrap_or_default() {
        if task.activity.is_scheduled()
            && task.is_update()
            && let Some(version) = Fact::new("scheduled")
        {
            found.push(Firmware { state: ImageState::Pending, ..Firmware::new(task.name().replace(':', ""), version) });
        }
    }
    found
}

fn owners<'a>(tree: &'a Tree, system: System<'a>) -> [Owner<'a>; 2] {
    const ACTIVE: &str = "/Links/ActiveSoftwareImage";
    let manager = family::managers(tree, system).first().copied();
    let bios_path = system.document.json.link("/Bios");
    let (bios, _) = tree.apart(|| tree.find(bios_path));
    [
        Owner {
            role: Role::Bmc,
            path: manager.map(|manager| manager.path),
            active_image: manager.and_then(|manager| manager.json.link(ACTIVE)),
            version: manager.and_then(|manager| inventory::firmware(tree, manager)),
        },
        Owner {
            role: Role::Bios,
            path: bios_path,
            active_image: bios.and_then(|bios| bios.json.link(ACTIVE)),
            version: system.document.text("/BiosVersion").and_then(Fact::new),
        },
    ]
}

/// Returns the images in the inventory, and the resource of each.
fn read_inventory<'a>(tree: &'a Tree, system: System<'a>) -> (Vec<Image>, Vec<Document<'a>>) {
    let service = tree.find(tree.root().and_then(|root| root.link("/UpdateService")));
    let mut all = tree.members(service.and_then(|service| service.json.link("/FirmwareInventory")));
    all.retain(|image| !is_of_neighbour(*image, system));
    let installed: Vec<_> = all.iter().copied().filter(|image| is_installed(*image, &all)).collect();
    let mut found = Vec::new();
    for &image in &all {
        let Some(version) = image.text("/Version").and_then(Fact::new) else { continue };
        let is_listed = is_installed(image, &all);
        let state = match image.text("/Status/State") {
            _ if image.id().starts_with("Available-") => ImageState::Downloaded,
            _ if !is_listed => continue,
            Some("StandbySpare") => ImageState::Backup,
            Some("StandbyOffline") => ImageState::Pending,
            _ => ImageState::Active,
        };
        let firmware = Firmware { state, is_listed, ..Firmware::new(unique_name(image, &installed, system), version) };
        let health = image.text("/Status/Health").map(str::to_owned);
        let is_read_only = image.json["Updateable"] == false;
        found.push((Image { firmware, path: Some(image.path.to_owned()), health, is_read_only }, image));
    }
    found.into_iter().unzip()
}

/// Returns false for the images that Dell lists for a rollback or an update, or a second time.
fn is_installed(image: Document<'_>, all: &[Document<'_>]) -> bool {
    match image.id().split_once('-') {
        Some(("Previous" | "Available", _)) => false,
        Some(("Current", rest)) => !all.iter().any(|other| other.id().strip_prefix("Installed-") == Some(rest)),
        _ => true,
    }
}

/// Returns whether an image belongs only to other nodes: by its links, or by an `Id` such as `Node1.BIOS`.
fn is_of_neighbour(image: Document<'_>, system: System<'_>) -> bool {
    let is_of = |owner: Document<'_>| {
        let is_below = |link: &str| {
            bare(link).strip_prefix(bare(owner.path)).is_some_and(|rest| rest.is_empty() || rest.starts_with('/'))
        };
        image.id().split_once('.').is_some_and(|(first, _)| first == owner.id())
            || image.links("/RelatedItem").into_iter().any(is_below)
    };
    !is_of(system.document) && system.neighbours.iter().any(|other| is_of(*other))
}

/// Returns the name of an image, with its location or `Id` if others have the same name.
fn unique_name(image: Document<'_>, all: &[Document<'_>], system: System<'_>) -> String {
    let own_prefix = format!("{}.", system.document.id());
    let own = name(image);
    let namesakes: Vec<_> = all.iter().filter(|other| name(**other) == own).collect();
    let short = own.strip_prefix(&own_prefix).unwrap_or(own);
    if namesakes.len() < 2 {
        return short.to_owned();
    }
    let is_distinct = |place: &&str| {
        namesakes.iter().filter_map(|other| other.text(place)).collect::<BTreeSet<_>>().len() == namesakes.len()
    };
    let place = ["/Oem/Hpe/DeviceContext", "/Description"].into_iter().find(is_distinct);
    // Dell's `Id` has the version, then the device: `Installed-1-2.0__NIC.Slot.1`.
    let id = image.id().rsplit("__").next().unwrap_or_default();
    format!("{short} ({})", place.and_then(|place| image.text(place)).unwrap_or(id))
}

/// Returns the first of `Name`, `Description` and `Id` that is more than the name of the schema.
fn name(image: Document<'_>) -> &str {
    let is_generic =
        |text: &str| ["softwareinventory", "firmwareinventory", "firmware"].contains(&plain(text).as_str());
    let mut texts = ["/Name", "/Description"].into_iter().filter_map(|place| image.json.text(place));
    texts.find(|text| !is_generic(text)).unwrap_or(image.id())
}
