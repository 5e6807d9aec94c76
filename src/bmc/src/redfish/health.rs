//! Determines the health of a node, and the components that cause a bad status.
//!
//! The system's `HealthRollup` is not enough: many BMCs report `OK` with a failed drive or power supply, and a bad
//! rollup names no component.

use serde_json::Value;

use super::document::{Document, Fields as _};
use super::family::{self, System};
use super::service::too_late;
use super::tree::Tree;
use super::{causes, logs, part, sensors};
use crate::model::{Kind, Part, Severity, State};

const GOOD: Option<Severity> = Some(Severity::Good);

/// Reads everything that has a health status.
pub(super) fn read<'a>(tree: &'a Tree, system: System<'a>) -> Vec<Part> {
    family::report_unassigned(tree, system);
    let verdict = part::rollup(&system.document);
    let mut chassis = family::chassis(tree, system);
    let mut parts = usual_parts(tree, system, &chassis);
    chassis.retain(|chassis| chassis.text("/Status/State") != Some("Absent"));
    add_components(tree, system, &chassis, &mut parts);
    for chassis in &chassis {
        let name = format!("Chassis {}", chassis.id());
        let own = part::read(Kind::Chassis, chassis, &name);
        // A card or backplane that rates itself is a component, not a summary. Its conditions are reported already.
        let is_component = family::is_small(*chassis) || !system.owns(*chassis);
        if is_component && own.severity() > GOOD && own.words.is_empty() {
            parts.push(Part { name, place: None, ..own });
            continue;
        }
        // Where the system is as bad, the chassis only repeats it.
        let rollup = part::rollup(chassis).filter(|own| Some(*own) > verdict || *own == Severity::Good);
        add_unexplained(&mut parts, None, &name, rollup);
    }
    for board in system.boards {
        add_unexplained(&mut parts, None, board.id(), part::rollup(board));
    }
    add_unexplained(&mut parts, None, "System", verdict);
    // Some BMCs repeat the node's verdict as their own.
    let managers = tree.apart(|| tree.if_time("", || family::all_managers(tree, system))).0;
    let managers = managers.into_iter().filter_map(read_manager);
    parts.extend(managers.filter(|manager| manager.severity() > GOOD && manager.severity() != verdict));
    parts
}

/// Adds the faults of cards and other further components. They are read if there is time, or if a rollup lacks a cause.
fn add_components<'a>(tree: &'a Tree, system: System<'a>, chassis: &[Document<'a>], parts: &mut Vec<Part>) {
    let worst = parts.iter().filter_map(Part::severity).max().max(GOOD);
    let rollup = system.with_boards().chain(chassis.iter().copied()).filter_map(|whole| part::rollup(&whole)).max();
    let lacks_cause = rollup > worst && tree.is_settled();
    // The rollups are known without these resources, so failing to read one is not reported.
    let (found, _) = tree.apart(|| {
        if lacks_cause {
            [causes::all_sensors(tree, chassis), causes::components(tree, system, chassis)].concat()
        } else {
            tree.if_time("", || causes::components(tree, system, chassis))
        }
    });
    let known = parts.len();
    for part in found {
        // Many NICs have a warning for a port without a cable, so a warning counts only if it explains the rollup.
        let is_cause =
            lacks_cause && part.severity() > worst && (part.kind != Kind::Chassis || part.severity() >= rollup);
        let is_repeated = causes::is_reported(&parts[..known], &part)
            || parts[known..].iter().any(|other| causes::is_same(other, &part));
        if (is_cause || part.severity() == Some(Severity::Critical)) && !is_repeated {
            parts.push(part);
        }
    }
}

/// Reads the health of the BMC itself. A BMC that is starting does not count as failed.
fn read_manager(manager: Document<'_>) -> Option<Part> {
    let reported = part::read(Kind::Chassis, &manager, "");
    let part = Part { name: format!("Controller {}", manager.id()), place: None, ..reported };
    let severity = part.severity()?;
    if manager.text("/Status/State") != Some("Starting") {
        return Some(part);
    }
    Some(Part { state: State::Rated(severity.min(Severity::Warning)), words: vec!["starting".to_owned()], ..part })
}

/// Reads the components that are checked on every node.
fn usual_parts<'a>(tree: &'a Tree, system: System<'a>, chassis: &[Document<'a>]) -> Vec<Part> {
    // The sensors come first: a slow BMC may have no time for more.
    let mut parts = sensors::read(tree, system, chassis);
    for document in system.with_boards() {
        let is_board = document.path != system.document.path;
        let verdict = part::rollup(&document);
        let (mut inner, gaps) = tree.apart(|| inner_parts(tree, document, verdict > GOOD));
        // The verdict stands in for what a BMC cannot report while the node is off, or only slowly.
        tree.report(gaps.into_iter().map(|gap| {
            let is_excused = verdict.is_some() && (system.is_off() || gap.error == Some(too_late()));
            if is_excused { gap.harmless() } else { gap }
        }));
        if is_board {
            // A board may list the node's own CPUs a second time.
            inner.retain(|new| !causes::merge_same(&mut parts, new));
        }
        parts.extend(inner);
        for (severity, text) in part::conditions(&document) {
            add_words(&mut parts, if is_board { document.id() } else { "System" }, severity, text);
        }
        if verdict > GOOD && !is_board {
            for fault in tree.apart(|| logs::faults(tree, system)).0 {
                add_words(&mut parts, "Fault", fault.severity, fault.text);
            }
        }
        summaries(&document, verdict > GOOD, &mut parts);
    }
    for chassis in chassis {
        of_chassis(tree, *chassis, &mut parts);
    }
    parts
}

/// Adds a health rollup, unless a component with at least that severity already explains it.
fn add_unexplained(parts: &mut Vec<Part>, of: Option<Kind>, name: &str, verdict: Option<Severity>) {
    let causes = parts.iter().filter(|part| of.is_none_or(|kind| part.kind == kind));
    if let Some(verdict) = verdict.filter(|verdict| Some(*verdict) > causes.filter_map(Part::severity).max()) {
        let words = causes::suspects(parts, of, verdict).into_iter().collect();
        parts.push(Part { words, ..Part::new(of.unwrap_or(Kind::Chassis), name, State::Rated(verdict)) });
    }
}

/// Adds a cause as the BMC describes it, unless a component already has that description.
fn add_words(parts: &mut Vec<Part>, name: &str, severity: Severity, text: String) {
    if parts.iter().any(|part| part.words.contains(&text)) {
        return;
    }
    match parts.iter_mut().find(|part| part.name == name && part.state == State::Rated(severity)) {
        Some(part) => part.words.push(text),
        None => parts.push(Part { words: vec![text], ..Part::new(Kind::Chassis, name, State::Rated(severity)) }),
    }
}

/// Reads processors, memory and disks. If time is short, a healthy summary replaces the modules and disks.
fn inner_parts<'a>(tree: &'a Tree, system: Document<'a>, is_bad: bool) -> Vec<Part> {
    let link = |place| system.json.link(place);
    let members = |kind, link| tree.members(link).into_iter().map(move |member| part::read_member(kind, &member));
    let mut parts: Vec<_> = members(Kind::Processor, link("/Processors")).collect();
    let is_memory_well = system.at("/MemorySummary").and_then(part::rollup) == GOOD;
    let modules = || members(Kind::Memory, link("/Memory"));
    parts.extend(if is_memory_well && !is_bad { tree.if_time("", modules) } else { modules() });
    let storages = tree.settled(|| tree.members(link("/Storage")));
    for storage in storages.iter().flatten() {
        let verdict = part::rollup(storage);
        let is_well = !is_bad && verdict == GOOD && storage.text("/Status/HealthRollup").is_some();
        let drives = || tree.find_all(storage.json.links("/Drives"));
        let drives = if is_well { tree.if_time("", drives) } else { drives() };
        let mut own: Vec<_> = drives.iter().map(|drive| read_disk(drive)).collect();
        let details = || (tree.members(storage.json.link("/Volumes")), tree.members(storage.json.link("/Controllers")));
        let (volumes, controllers) =
            if is_bad || verdict > GOOD { details() } else { tree.apart(|| tree.if_time("", details)).0 };
        for volume in volumes {
            let name = format!("Volume {}", part::name(&volume).unwrap_or(volume.id()));
            own.push(Part { name, ..part::read_member(Kind::Disk, &volume) });
        }
        for json in storage.list("/StorageControllers").iter().chain(controllers.iter().map(|it| it.json)) {
            let controller = part::read(Kind::Disk, json, storage.id());
            let cache = json.at("/CacheSummary").and_then(part::rollup);
            add_unexplained(&mut own, Some(Kind::Disk), &controller.name, controller.severity());
            add_unexplained(&mut own, Some(Kind::Disk), &format!("{} cache", controller.name), cache);
        }
        add_unexplained(&mut own, Some(Kind::Disk), part::name(storage).unwrap_or(storage.id()), verdict);
        for part in &mut own {
            part.place.get_or_insert_with(|| storage.id().to_owned());
        }
        parts.extend(own);
    }
    if storages.is_some_and(|storages| storages.is_empty()) {
        for storage in tree.members(link("/SimpleStorage")) {
            parts.extend(storage.list("/Devices").iter().map(|disk| part::read(Kind::Disk, disk, "Disk")));
        }
    }
    // HPE's RAID controllers had documents of their own before the standard had some.
    let smart = link("/Oem/Hpe/Links/SmartStorage").or(link("/Oem/Hp/Links/SmartStorage"));
    let smart = if is_bad { tree.apart(|| tree.find(smart)).0 } else { None };
    for controller in tree.members(smart.and_then(|smart| smart.json.link("/Links/ArrayControllers"))) {
        let drives = tree.members(controller.json.link("/Links/PhysicalDrives"));
        parts.extend(drives.iter().map(|drive| read_disk(drive)));
    }
    parts
}

/// Reads a disk. Its name is often only its model, so the place is always part of it.
pub(super) fn read_disk(json: &Value) -> Part {
    let disk = part::read_member(Kind::Disk, json);
    match &disk.place {
        Some(place) if Some(place.as_str()) != json.text("/Id") && !disk.name.contains(place) => {
            Part { name: format!("{} ({place})", disk.name), place: json.text("/Id").map(str::to_owned), ..disk }
        }
        _ => disk,
    }
}

/// Adds the system's health summaries for groups of components.
fn summaries(system: &Value, is_bad: bool, parts: &mut Vec<Part>) {
    let groups = [("/MemorySummary", Kind::Memory, "Memory"), ("/ProcessorSummary", Kind::Processor, "Processors")];
    for (place, kind, name) in groups {
        add_unexplained(parts, Some(kind), name, system.at(place).and_then(part::rollup));
    }
    let fields = |place| system.at(place).and_then(Value::as_object).into_iter().flatten();
    // A NIC without a cable is a warning there, even if the node is healthy.
    let hpe = fields("/Oem/Hpe/AggregateHealthStatus").filter(|(name, _)| is_bad || *name != "Network");
    let hpe = hpe.map(|(name, group)| (name.as_str(), part::rollup(group)));
    let dell = fields("/Oem/Dell/DellSystem").filter_map(|(name, word)| {
        if !is_bad {
            return None;
        }
        let name = name.strip_suffix("RollupStatus").filter(|name| !matches!(*name, "SystemHealth" | "SEL"))?;
        Some((name, part::severity(word.as_str())))
    });
    for (name, verdict) in hpe.chain(dell).filter(|(_, verdict)| *verdict > GOOD) {
        let (kind, name) = match name {
            "PowerSupplies" | "PS" => (Some(Kind::Supply), "Power supplies"),
            "Fans" | "Fan" | "Cooling" => (Some(Kind::Fan), "Fans"),
            "Storage" => (Some(Kind::Disk), name),
            "Memory" => (Some(Kind::Memory), name),
            "Processors" | "CPU" => (Some(Kind::Processor), "Processors"),
            "Temperatures" | "Temp" => (Some(Kind::Sensor), "Temperatures"),
            "Volt" => (Some(Kind::Sensor), "Voltages"),
            "BiosOrHardwareHealth" => (None, "BIOS or hardware"),
            "Intrusion" => (None, name),
            _ => {
                parts.extend(verdict.map(|verdict| Part::new(Kind::Chassis, name, State::Rated(verdict))));
                continue;
            }
        };
        add_unexplained(parts, kind, name, verdict);
    }
}

/// Adds what a chassis reports besides its sensors: its conditions, an opened cover, lost redundancy.
fn of_chassis<'a>(tree: &'a Tree, chassis: Document<'a>, parts: &mut Vec<Part>) {
    let name = format!("Chassis {}", chassis.id());
    for (severity, text) in part::conditions(&chassis) {
        add_words(parts, &name, severity, text);
    }
    // Many machines were opened once, and nobody has reset the sensor. It is critical only if the chassis says so.
    let verdict = part::rollup(&chassis).unwrap_or(Severity::Good).max(Severity::Warning);
    if let Some("HardwareIntrusion" | "TamperingDetected") = chassis.text("/PhysicalSecurity/IntrusionSensor") {
        add_words(parts, &name, verdict, "intrusion detected".to_owned());
    }
    redundancy(tree, chassis, parts);
}

fn redundancy<'a>(tree: &'a Tree, chassis: Document<'a>, parts: &mut Vec<Part>) {
    let groups = [
        ("/Thermal", "/Redundancy", Kind::Fan, "Fan redundancy"),
        ("/Power", "/Redundancy", Kind::Supply, "Power redundancy"),
        ("/ThermalSubsystem", "/FanRedundancy", Kind::Fan, "Fan redundancy"),
        ("/PowerSubsystem", "/PowerSupplyRedundancy", Kind::Supply, "Power redundancy"),
    ];
    for (document, list, kind, name) in groups {
        // Only what was read for the sensors.
        let Some(document) = chassis.link(document).and_then(|link| tree.resource(link)) else { continue };
        for group in document.list(list) {
            add_unexplained(parts, Some(kind), name, part::read(Kind::Sensor, group, name).severity());
        }
        let whole = part::read(Kind::Sensor, document, name).severity().filter(|whole| *whole > Severity::Good);
        add_unexplained(parts, None, if kind == Kind::Fan { "Cooling" } else { "Power" }, whole);
    }
}
