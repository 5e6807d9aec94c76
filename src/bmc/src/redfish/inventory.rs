//! What the machine is.

use serde_json::Value;

use super::document::{Document, Fields as _, id_of, plain};
use super::family::{self, System};
use super::tree::Tree;
use crate::model::{Fact, Inventory, Mac, Uuid};

/// More processors than this are a wrong number.
const PROCESSORS_MAX: f64 = 1_024.0;

fn fact(json: &Value, place: &str) -> Option<Fact> {
    json.text(place).and_then(Fact::new)
}

fn is_there(part: &Document<'_>) -> bool {
    part.text("/Status/State") != Some("Absent")
}

/// Reads what the controller knows of the machine.
pub(super) fn read<'a>(tree: &'a Tree, system: System<'a>) -> Inventory {
    let own = system.document;
    let mut inventory = label(&own);
    if inventory.serial.is_none() || inventory.model.is_none() || inventory.manufacturer.is_none() {
        // The label of an enclosure with several machines is not that of one of them.
        let is_its_own = |chassis: &Document<'_>| {
            let is_shared = chassis.links("/Links/ComputerSystems").len() > 1;
            !system.has_neighbours() || system.owns(*chassis) && !is_shared
        };
        let mut all = chassis(tree, system);
        all.sort_by_key(|chassis| !own.path.is_empty() || chassis.text("/ChassisType") != Some("Enclosure"));
        if let Some(housing) = all.into_iter().find(is_its_own).map(|chassis| label(&chassis)) {
            if inventory.serial.is_none() {
                inventory.part_number = inventory.part_number.or(housing.part_number);
                inventory.serial = housing.serial;
            }
            inventory.manufacturer = inventory.manufacturer.or(housing.manufacturer);
            inventory.model = inventory.model.or(housing.model);
        }
    }
    inventory.uuid = own.text("/UUID").and_then(Uuid::parse);
    inventory.bmc = family::managers(tree, system).first().and_then(|manager| firmware(tree, *manager));
    inventory.bios = fact(&own, "/BiosVersion");
    (inventory.processors, inventory.accelerators) = processors(tree, own);
    inventory.memory_gib = memory(tree, own);
    inventory.macs = macs(tree, system);
    if inventory.accelerators.is_empty() && !own.path.is_empty() {
        inventory.accelerators = tree.if_time("the accelerators among the cards", || accelerator_cards(tree, system));
    }
    inventory
}

/// Returns the machine's chassis. They only stand in for the system, so it is no loss if there are none.
fn chassis<'a>(tree: &'a Tree, system: System<'a>) -> Vec<Document<'a>> {
    let (all, gaps) = tree.apart(|| family::chassis(tree, system));
    tree.report(gaps.into_iter().filter(|gap| gap.error.is_some()));
    all
}

/// Returns what the label of a system or a chassis says.
fn label(json: &Value) -> Inventory {
    // Dell's serial number is that of the board. The label has the service tag.
    let tag = fact(json, "/SKU").filter(|_| json.is_made_by("dell"));
    Inventory {
        manufacturer: fact(json, "/Manufacturer"),
        model: fact(json, "/Model"),
        part_number: fact(json, "/PartNumber"),
        serial: tag.or_else(|| fact(json, "/SerialNumber")),
        ..Inventory::default()
    }
}

fn firmware<'a>(tree: &'a Tree, manager: Document<'a>) -> Option<Fact> {
    fact(&manager, "/FirmwareVersion").or_else(|| {
        let usual = format!("/redfish/v1/UpdateService/FirmwareInventory/{}", manager.id());
        let image = manager.link("/Links/ActiveSoftwareImage").unwrap_or(&usual);
        tree.apart(|| fact(tree.find(Some(image))?.json, "/Version")).0
    })
}

/// Returns the models of processors and of accelerators. The summary may count both as one.
fn processors<'a>(tree: &'a Tree, system: Document<'a>) -> (Vec<Option<Fact>>, Vec<Option<Fact>>) {
    let (listed, gaps) = tree.apart(|| tree.members(system.json.link("/Processors")));
    let of_kind = |kinds: &[Option<&str>]| {
        let found = listed.iter().filter(|one| is_there(one) && kinds.contains(&one.text("/ProcessorType")));
        found.map(|one| model(one)).collect::<Vec<_>>()
    };
    let mut processors = of_kind(&[Some("CPU"), None]);
    let mut accelerators = of_kind(&[Some("GPU"), Some("Accelerator")]);
    // Those without a model manage the board.
    accelerators.extend(of_kind(&[Some("FPGA")]).into_iter().filter(Option::is_some));
    let summary = fact(system.json, "/ProcessorSummary/Model");
    let count = system.number("/ProcessorSummary/Count").filter(|count| (1.0..PROCESSORS_MAX).contains(count));
    if accelerators.is_empty()
        && (processors.is_empty() || !gaps.is_empty())
        && let Some(count) = count
    {
        return (vec![summary; count as usize], accelerators);
    }
    if !accelerators.contains(&summary) {
        processors.iter_mut().filter(|model| model.is_none()).for_each(|model| model.clone_from(&summary));
    }
    tree.report(gaps);
    (processors, accelerators)
}

/// Returns the models of the cards that are called GPU. Some services do not list them as processors.
fn accelerator_cards<'a>(tree: &'a Tree, system: System<'a>) -> Vec<Option<Fact>> {
    let own = chassis(tree, system).into_iter().filter(|chassis| system.owns(*chassis) && !family::is_small(*chassis));
    let (mut cards, _) =
        tree.apart(|| own.flat_map(|it| tree.listed(it.json.link("/PCIeDevices"))).collect::<Vec<_>>());
    cards.retain(|card| plain(id_of(card)).starts_with("gpu"));
    tree.find_all(cards).into_iter().filter(is_there).map(|card| model(&card)).collect()
}

/// Returns the model of a processor. Some services have its part number there, and the model as its name.
fn model(json: &Value) -> Option<Fact> {
    let family = || fact(json, "/ProcessorId/EffectiveFamily").filter(|family| family.to_string().contains(' '));
    let model = fact(json, "/Model").or_else(family)?;
    let name = fact(json, "/Name").filter(|_| fact(json, "/PartNumber").as_ref() == Some(&model));
    name.filter(|name| name.to_string().contains(' ')).or(Some(model))
}

/// Returns the size of the memory in GiB.
fn memory<'a>(tree: &'a Tree, system: Document<'a>) -> Option<f64> {
    const GB_IN_GIB: f64 = 1.073_741_824;
    let said = system.number("/MemorySummary/TotalSystemMemoryGiB").filter(|size| *size > 0.0);
    let is_whole = |size: f64| (size - size.round()).abs() < 0.005;
    match said {
        Some(size) if size % 8.0 == 0.0 => said,
        // Some take the GiB for GB, and convert them once more.
        Some(size) if !is_whole(size) && is_whole(size * GB_IN_GIB) => Some((size * GB_IN_GIB).round()),
        _ => {
            let (modules, gaps) = tree.apart(|| tree.members(system.json.link("/Memory")));
            let sizes =
                modules.iter().filter(|module| is_there(module)).filter_map(|module| module.number("/CapacityMiB"));
            // The same mistake with each module: 15625 stands for 16384.
            let sizes = sizes.map(|size| if size % 15_625.0 == 0.0 { size / 15_625.0 * 16_384.0 } else { size });
            let sum = Some(sizes.sum::<f64>() / 1_024.0).filter(|sum| *sum > 0.0 && gaps.is_empty());
            tree.report(gaps.into_iter().filter(|_| said.is_none()));
            sum.or(said)
        }
    }
}

/// Returns the addresses of the machine's network cards.
fn macs<'a>(tree: &'a Tree, system: System<'a>) -> Vec<Mac> {
    let interfaces = tree.settled(|| tree.members(system.document.json.link("/EthernetInterfaces")));
    let Some(interfaces) = interfaces else { return Vec::new() };
    let outer = interfaces.iter().filter(|interface| !leads_to_controller(**interface));
    let mut macs: Vec<_> = outer.filter_map(|interface| address(interface)).collect();
    if system.document.path.is_empty() {
        return macs;
    }
    // Newer services have them only at the cards, and others have some only there: virtual ones, or those of InfiniBand cards.
    let of_cards = || macs_of_cards(tree, system);
    macs.extend(if macs.is_empty() { of_cards() } else { tree.if_time("the addresses of network cards", of_cards) });
    macs
}

fn address(json: &Value) -> Option<Mac> {
    ["/PermanentMACAddress", "/MACAddress", "/MacAddress"].into_iter().find_map(|place| Mac::parse(json.text(place)?))
}

fn macs_of_cards<'a>(tree: &'a Tree, system: System<'a>) -> Vec<Mac> {
    let mut macs = Vec::new();
    let own = chassis(tree, system).into_iter().filter(|chassis| system.owns(*chassis));
    for card in own.flat_map(|chassis| tree.members(chassis.json.link("/NetworkAdapters"))) {
        let functions = tree.members(card.json.link("/NetworkDeviceFunctions"));
        // A card that can be divided lists all its parts, also while it is not.
        let in_use = functions.iter().filter(|function| function.at("/DeviceEnabled") != Some(&Value::Bool(false)));
        macs.extend(in_use.filter_map(|function| address(function.at("/Ethernet")?)));
        let ports = card.json.link("/Ports").or(card.json.link("/NetworkPorts")).filter(|_| functions.is_empty());
        // The name of a port for Fibre Channel looks like an address of InfiniBand.
        let is_for_storage = |port: &Document<'_>| port.text("/ActiveLinkTechnology") == Some("FibreChannel");
        for port in tree.members(ports).into_iter().filter(|port| !is_for_storage(port)) {
            let lists =
                ["/Ethernet/AssociatedMACAddresses", "/AssociatedNetworkAddresses"].map(|place| port.texts(place));
            macs.extend(lists.iter().flatten().filter_map(|text| Mac::parse(text)));
        }
    }
    macs
}

/// Returns whether an interface is the link between machine and controller, over which nothing starts.
fn leads_to_controller(interface: Document<'_>) -> bool {
    let mut names =
        [Some(interface.id()), interface.text("/Id"), interface.text("/Name")].into_iter().flatten().map(plain);
    interface.at("/Links/HostInterface").is_some()
        || names.any(|name| ["tomanager", "tobmc", "usb", "managerethernet"].iter().any(|sign| name.contains(sign)))
}
