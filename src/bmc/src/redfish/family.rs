//! The chassis and controllers that belong to a machine.
//!
//! Services link them from the machine, to the machine, or not at all.

use super::document::{Document, Fields as _, bare};
use super::tree::Tree;

const CHASSIS: &str = "/redfish/v1/Chassis";
const MANAGERS: &str = "/redfish/v1/Managers";

/// The system that was asked for. For the controller of an enclosure or a switch it is empty.
#[derive(Clone, Copy)]
pub(super) struct System<'a> {
    pub(super) document: Document<'a>,
    /// The names of the controller's other systems.
    pub(super) neighbours: &'a [String],
}

impl System<'_> {
    pub(super) const fn has_neighbours(self) -> bool {
        !self.neighbours.is_empty()
    }

    pub(super) fn is_off(self) -> bool {
        self.document.text("/PowerState") == Some("Off")
    }

    /// Returns whether a chassis is this machine's by a link of either, or by its name.
    pub(super) fn owns(self, chassis: Document<'_>) -> bool {
        let system = self.document;
        system.leads_to("/Links/Chassis", chassis.path)
            || chassis.leads_to("/Links/ComputerSystems", system.path)
            || is_nobodys(chassis) && chassis.id() == system.id()
    }
}

fn is_nobodys(chassis: Document<'_>) -> bool {
    chassis.links("/Links/ComputerSystems").is_empty()
}

/// Returns whether a chassis is a part of a machine, and no housing.
pub(super) fn is_small(chassis: Document<'_>) -> bool {
    matches!(chassis.text("/ChassisType"), Some("Card" | "Component" | "Module" | "Cartridge" | "StorageEnclosure"))
}

/// Returns the machine's chassis: its own housing first, and last those that it shares with its neighbours.
pub(super) fn chassis<'a>(tree: &'a Tree, system: System<'a>) -> Vec<Document<'a>> {
    let links = system.document.json.links("/Links/Chassis");
    let (all, gaps) = tree.apart(|| {
        let mut all = tree.settled(|| tree.members(Some(CHASSIS)))?;
        let unlisted = links.iter().filter(|link| !all.iter().any(|chassis| bare(chassis.path) == bare(link)));
        all.extend(tree.settled(|| tree.find_all(unlisted.copied().collect()))?);
        Some(all)
    });
    let all = all.unwrap_or_default();
    let (mut own, mut rest): (Vec<_>, Vec<_>) = all.iter().partition(|chassis| system.owns(**chassis));
    own.sort_by_key(|chassis| (is_small(*chassis), !system.document.leads_to("/Links/Chassis", chassis.path)));
    let is_in = |inner: Document<'_>, outer: Document<'_>| {
        inner.leads_to("/Links/ContainedBy", outer.path) || outer.leads_to("/Links/Contains", inner.path)
    };
    // What is in a chassis of several machines may be a neighbour's.
    let is_only_ours = |chassis: Document<'_>| {
        chassis.links("/Links/ComputerSystems").len() < 2 && chassis.text("/ChassisType") != Some("Enclosure")
    };
    rest.retain(|chassis| is_nobodys(*chassis) || !system.has_neighbours() && own.is_empty());
    let mut at = 0;
    while let Some(outer) = own.get(at).copied() {
        own.extend(rest.extract_if(.., |inner| is_only_ours(outer) && is_in(*inner, outer)));
        at += 1;
    }
    rest.sort_by_key(|chassis| is_small(*chassis));
    let is_shared = |chassis: &Document<'_>| {
        let stands_alone = chassis.at("/Links/ContainedBy").is_none() && chassis.links("/Links/Contains").is_empty();
        own.iter().any(|inner| is_in(*inner, *chassis))
            || stands_alone && chassis.text("/ChassisType") == Some("Enclosure")
    };
    rest.retain(|chassis| !system.has_neighbours() || is_shared(chassis));
    own.extend(rest);
    // A link that leads nowhere is common, and no loss if the machine is found from the other side.
    tree.report(gaps.into_iter().filter(|gap| gap.error.is_some() || own.is_empty() && !links.is_empty()));
    if system.has_neighbours() && !all.is_empty() && own.is_empty() {
        tree.lacks("sensors: no chassis names this system");
    }
    own
}

/// Returns the machine's controllers. The first is the one that answers here, as far as that can be told.
pub(super) fn managers<'a>(tree: &'a Tree, system: System<'a>) -> Vec<Document<'a>> {
    let links = system.document.json.links("/Links/ManagedBy");
    let Some((mut managers, gaps)) = tree.settled(|| tree.apart(|| tree.find_all(links))) else { return Vec::new() };
    if managers.is_empty() && gaps.iter().all(|gap| gap.error.is_none()) {
        managers = tree.settled(|| tree.members(Some(MANAGERS))).unwrap_or_default();
        managers.retain(|manager| {
            let place = "/Links/ManagerForServers";
            !system.has_neighbours() || manager.links(place).is_empty() || manager.leads_to(place, system.document.path)
        });
    } else {
        tree.report(gaps);
    }
    managers.sort_by_key(|manager| {
        (
            manager.at("/Actions/#Manager.Reset").is_none(),
            manager.text("/ManagerType") == Some("AuxiliaryController"),
            !manager.leads_to("/Links/ManagerForServers", system.document.path),
            manager.text("/ManagerType") != Some("BMC"),
        )
    });
    managers
}
