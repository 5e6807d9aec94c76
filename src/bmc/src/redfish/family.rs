//! Decides which systems, chassis and managers belong to a node.
//!
//! BMCs link them from the system, to the system, or not at all. Whatever cannot be assigned to a node is shown for all
//! nodes of the BMC, or reported as not read.

use serde_json::Value;

use super::document::{Document, Fields as _, bare};
use super::tree::Tree;

const CHASSIS: &str = "/redfish/v1/Chassis";
const MANAGERS: &str = "/redfish/v1/Managers";

/// The system that was asked for. For the BMC of an enclosure or a switch it is empty.
#[derive(Clone, Copy)]
pub(super) struct System<'a> {
    pub(super) document: Document<'a>,
    /// The systems of other nodes behind the same BMC.
    pub(super) neighbours: &'a [Document<'a>],
    /// The systems that are components of this node, such as a GPU baseboard.
    pub(super) boards: &'a [Document<'a>],
}

impl<'a> System<'a> {
    /// Classifies the BMC's other systems: if only this one can be reset, they are its boards.
    pub(super) fn among(document: Document<'a>, others: &'a [Document<'a>]) -> Self {
        if can_reset(&document) && others.iter().all(|other| !other.is_null() && !can_reset(other)) {
            Self { document, neighbours: &[], boards: others }
        } else {
            Self { document, neighbours: others, boards: &[] }
        }
    }

    /// Returns this system, then its boards.
    pub(super) fn with_boards(self) -> impl Iterator<Item = Document<'a>> {
        std::iter::once(self.document).chain(self.boards.iter().copied())
    }

    /// Returns whether a chassis is a card that no link assigns to any of several nodes.
    pub(super) fn shares_card(self, chassis: Document<'_>) -> bool {
        self.has_neighbours() && is_small(chassis) && !self.owns(chassis) && chassis.at("/Links/ContainedBy").is_none()
    }
    pub(super) const fn has_neighbours(self) -> bool {
        !self.neighbours.is_empty()
    }

    pub(super) fn is_off(self) -> bool {
        self.document.text("/PowerState") == Some("Off")
    }

    /// Returns whether a chassis belongs to this system itself, not to one of its boards.
    pub(super) fn owns(self, chassis: Document<'_>) -> bool {
        belongs_to(chassis, self.document)
    }
}

pub(super) fn can_reset(system: &Value) -> bool {
    system.at("/Actions/#ComputerSystem.Reset").is_some()
}

/// Returns whether a chassis belongs to a system, by a link in either direction or by having its `Id`.
pub(super) fn belongs_to(chassis: Document<'_>, system: Document<'_>) -> bool {
    system.leads_to("/Links/Chassis", chassis.path)
        || chassis.leads_to("/Links/ComputerSystems", system.path)
        || is_nobodys(chassis) && chassis.id() == system.id()
}

pub(super) fn is_in(inner: Document<'_>, outer: Document<'_>) -> bool {
    inner.leads_to("/Links/ContainedBy", outer.path) || outer.leads_to("/Links/Contains", inner.path)
}

/// Moves the chassis that are inside the `owned` ones, at any depth, from `rest` to `owned`.
fn take_contents<'a>(owned: &mut Vec<Document<'a>>, rest: &mut Vec<Document<'a>>) {
    let mut at = 0;
    while let Some(outer) = owned.get(at).copied() {
        // The contents of a shared enclosure may belong to any of its nodes.
        if outer.links("/Links/ComputerSystems").len() < 2 && outer.text("/ChassisType") != Some("Enclosure") {
            owned.extend(rest.extract_if(.., |inner| is_in(*inner, outer)));
        }
        at += 1;
    }
}

fn is_nobodys(chassis: Document<'_>) -> bool {
    chassis.links("/Links/ComputerSystems").is_empty()
}

/// Returns whether a chassis is a component of a machine rather than its enclosure.
pub(super) fn is_small(chassis: Document<'_>) -> bool {
    matches!(chassis.text("/ChassisType"), Some("Card" | "Component" | "Module" | "Cartridge" | "StorageEnclosure"))
}

/// Returns the node's chassis: its own housing first, and last those of its boards and those shared with its
/// neighbours.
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
    if system.has_neighbours() {
        let is_theirs = |chassis: &mut Document<'_>| system.neighbours.iter().any(|other| belongs_to(*chassis, *other));
        let mut theirs: Vec<_> = rest.extract_if(.., is_theirs).collect();
        rest.retain(|chassis| is_nobodys(*chassis));
        take_contents(&mut own, &mut rest);
        take_contents(&mut theirs, &mut rest);
        let holds = |outer: Document<'_>, all: &[Document<'_>]| all.iter().any(|inner| is_in(*inner, outer));
        rest.retain(|chassis| {
            let stands_alone =
                chassis.at("/Links/ContainedBy").is_none() && chassis.links("/Links/Contains").is_empty();
            let is_shared = holds(*chassis, &own)
                || is_small(*chassis) && !holds(*chassis, &theirs)
                || stands_alone && chassis.text("/ChassisType") == Some("Enclosure");
            if !is_shared && !holds(*chassis, &theirs) {
                tree.lacks(&format!("Chassis/{} (it belongs to no system)", chassis.id()));
            }
            is_shared
        });
    } else {
        take_contents(&mut own, &mut rest);
    }
    rest.sort_by_key(|chassis| is_small(*chassis));
    own.extend(rest);
    // Dangling links are common, and harmless if the chassis links back to the system.
    tree.report(gaps.into_iter().filter(|gap| gap.error.is_some() || own.is_empty() && !links.is_empty()));
    if system.has_neighbours() && !all.is_empty() && own.is_empty() {
        tree.lacks("sensors: no chassis names this system");
    }
    own
}

/// Returns the machine's BMCs. The first is the one that answers here, as far as that can be determined.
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

/// Reports the other systems that may hold components of this node: those that cannot be reset, or could not be read.
pub(super) fn report_unassigned<'a>(tree: &'a Tree, system: System<'a>) {
    if !can_reset(&system.document) {
        return;
    }
    let has_other_host = system.neighbours.iter().any(|other| can_reset(other));
    for other in system.neighbours.iter().filter(|other| !can_reset(other)) {
        if !other.is_null() {
            tree.lacks(&format!("Systems/{} (it belongs to no node)", other.id()));
        } else if !has_other_host {
            // This reports why it could not be read.
            tree.find(Some(other.path));
        }
    }
}

/// Returns the managers of the node and of its boards and cards: all that do not manage only other nodes.
pub(super) fn all_managers<'a>(tree: &'a Tree, system: System<'a>) -> Vec<Document<'a>> {
    let mut all = managers(tree, system);
    for manager in tree.members(Some(MANAGERS)) {
        let is_theirs = system.neighbours.iter().any(|other| {
            other.leads_to("/Links/ManagedBy", manager.path) || manager.leads_to("/Links/ManagerForServers", other.path)
        });
        if !is_theirs && all.iter().all(|known| bare(known.path) != bare(manager.path)) {
            all.push(manager);
        }
    }
    all
}
