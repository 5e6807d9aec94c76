//! Reads the hardware inventory: model, serial number, processors, accelerators, memory and MAC addresses.

use serde_json::Value;

use super::document::{Document, Fields as _, bare, plain};
use super::family::{self, System};
use super::tree::Tree;
use crate::model::{Fact, Inventory, Mac, Uuid};

/// Where iLO lists the cards of a chassis.
pub(super) const HPE_DEVICES: &str = "/Oem/Hpe/Links/Devices";
/// A higher processor count is implausible.
const PROCESSORS_MAX: f64 = 1_024.0;

fn fact(json: &Value, place: &str) -> Option<Fact> {
    json.text(place).and_then(Fact::new)
}

fn is_there(part: &Document<'_>) -> bool {
    part.text("/Status/State") != Some("Absent")
}

/// Reads what the BMC knows of the machine.
pub(super) fn read<'a>(tree: &'a Tree, system: System<'a>) -> Inventory {
    let own = system.document;
    let mut inventory = label(&own);
    let is_incomplete = inventory.serial.is_none() || inventory.model.is_none() || inventory.manufacturer.is_none();
    if is_incomplete && let Some(housing) = housing(tree, system).map(|chassis| label(&chassis)) {
        if inventory.serial.is_none() {
            inventory.part_number = inventory.part_number.or(housing.part_number);
            inventory.serial = housing.serial;
        }
        inventory.manufacturer = inventory.manufacturer.or(housing.manufacturer);
        inventory.model = inventory.model.or(housing.model);
    }
    inventory.uuid = own.text("/UUID").and_then(Uuid::parse);
    inventory.bmc = family::managers(tree, system).first().and_then(|manager| firmware(tree, *manager));
    inventory.bios = fact(&own, "/BiosVersion");
    (inventory.processors, inventory.accelerators) = processors(tree, own);
    inventory.memory_gib = memory(tree, own);
    let lists_accelerators = !inventory.accelerators.is_empty();
    for board in system.boards {
        let (processors, accelerators) = processors(tree, *board);
        // A board with CPUs repeats those of the node. The memory of any other board is that of its GPUs.
        if inventory.processors.is_empty() && !processors.is_empty() {
            inventory.processors = processors;
            inventory.memory_gib = inventory.memory_gib.or_else(|| memory(tree, *board));
        }
        if !lists_accelerators {
            inventory.accelerators.extend(accelerators);
        }
    }
    family::report_unassigned(tree, system);
    inventory.macs = macs(tree, system);
    if inventory.accelerators.is_empty() && !own.path.is_empty() {
        inventory.accelerators = tree.if_time("the accelerators among the cards", || accelerator_cards(tree, system));
    }
    inventory
}

/// Returns the chassis whose label is that of the node.
fn housing<'a>(tree: &'a Tree, system: System<'a>) -> Option<Document<'a>> {
    let mut all = chassis(tree, system);
    if system.document.path.is_empty() {
        all.sort_by_key(|chassis| chassis.text("/ChassisType") != Some("Enclosure"));
        return all.first().copied();
    }
    let managers = tree.apart(|| family::managers(tree, system)).0;
    let is_linked = |chassis: Document<'_>| system.document.leads_to("/Links/Chassis", chassis.path);
    let is_bmc_board = |chassis: &Document<'_>| {
        matches!(chassis.text("/ChassisType"), Some("Component" | "Module"))
            && managers.iter().any(|manager| manager.leads_to("/Links/ManagerInChassis", chassis.path))
    };
    let is_only_card = |chassis: Document<'_>| {
        chassis.text("/ChassisType") == Some("Card") && all.iter().all(|it| it.path == chassis.path || is_bmc_board(it))
    };
    all.iter().copied().find(|chassis| {
        let is_shared = !system.owns(*chassis) || chassis.links("/Links/ComputerSystems").len() > 1;
        let is_of_board =
            !system.owns(*chassis) && system.boards.iter().any(|board| family::belongs_to(*chassis, *board));
        // A card can be a whole node, as a DPU is. Other small chassis are components.
        let is_whole = !family::is_small(*chassis)
            || is_linked(*chassis)
            || is_only_card(*chassis)
            || chassis.id() == system.document.id()
            || all.iter().any(|inner| is_linked(*inner) && family::is_in(*inner, *chassis));
        let is_of_several = is_shared && system.has_neighbours();
        is_whole && !is_bmc_board(chassis) && !is_of_board && !is_of_several
    })
}

/// Returns the machine's chassis. They are only a fallback for the system's fields, so their absence is not reported.
fn chassis<'a>(tree: &'a Tree, system: System<'a>) -> Vec<Document<'a>> {
    let (all, gaps) = tree.apart(|| family::chassis(tree, system));
    tree.report(gaps.into_iter().filter(|gap| gap.error.is_some()));
    all
}

/// Returns the identifying fields of a system or a chassis.
fn label(json: &Value) -> Inventory {
    // Dell's serial number is that of the board. The label has the service tag.
    let tag = if json.is_made_by("dell") { fact(json, "/SKU") } else { None };
    Inventory {
        manufacturer: fact(json, "/Manufacturer"),
        model: fact(json, "/Model"),
        part_number: fact(json, "/PartNumber"),
        serial: tag.or_else(|| fact(json, "/SerialNumber")),
        ..Inventory::default()
    }
}

/// Returns the firmware version of a manager.
pub(super) fn firmware<'a>(tree: &'a Tree, manager: Document<'a>) -> Option<Fact> {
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
        found.map(|one| model(one).or_else(|| model_of_linked_card(tree, *one))).collect::<Vec<_>>()
    };
    let mut processors = of_kind(&[Some("CPU"), None]);
    let mut accelerators = of_kind(&[Some("GPU"), Some("Accelerator")]);
    // An FPGA without a model belongs to the board's management.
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

/// Returns the model of the PCIe card that an accelerator links to.
fn model_of_linked_card<'a>(tree: &'a Tree, processor: Document<'a>) -> Option<Fact> {
    card_model(tree.apart(|| tree.find(processor.json.link("/Links/PCIeDevice"))).0?.json)
}

/// Returns the model of a card. Many have it only as their name, which may also be a mere label such as `GPU3`.
fn card_model(card: &Value) -> Option<Fact> {
    model(card).or_else(|| fact(card, "/Name").filter(|name| name.to_string().contains(' ')))
}

/// Returns the models of the accelerators among the cards. Some BMCs do not list them as processors.
fn accelerator_cards<'a>(tree: &'a Tree, system: System<'a>) -> Vec<Option<Fact>> {
    let mut owners = chassis(tree, system);
    owners.retain(|chassis| system.owns(*chassis) && !family::is_small(*chassis));
    owners.push(system.document);
    // These lists repeat each other, so the first one with an accelerator counts.
    for place in [HPE_DEVICES, "/PCIeDevices"] {
        for owner in &owners {
            let read = || {
                let cards = tree.members_at(*owner, place).into_iter();
                cards.filter(|card| is_there(card) && is_accelerator(tree, *card)).collect::<Vec<_>>()
            };
            let Some(cards) = tree.settled(read) else { return Vec::new() };
            if !cards.is_empty() {
                return cards.iter().map(|card| card_model(card)).collect();
            }
        }
    }
    Vec::new()
}

/// Returns whether a card is a GPU or another accelerator, and not the baseboard or a switch between several.
fn is_accelerator<'a>(tree: &'a Tree, card: Document<'a>) -> bool {
    /// The PCI vendor IDs of NVIDIA and of AMD's graphics. The display controller of a BMC has neither.
    const GPU_VENDORS: [&str; 2] = ["0x10de", "0x1002"];
    let words = ["/Name", "/Model", "/Location"].map(|place| plain(card.text(place).unwrap_or_default()));
    if words.iter().any(|text| ["baseboard", "switch", "retimer", "bridge"].iter().any(|word| text.contains(word))) {
        return false;
    }
    if card.text("/DeviceType") == Some("GPU") || plain(card.id()).starts_with("gpu") {
        return true;
    }
    let place = if card.at("/PCIeFunctions").is_some() { "/PCIeFunctions" } else { "/Links/PCIeFunctions" };
    tree.members_at(card, place).iter().any(|function| {
        let vendor = function.text("/VendorId").unwrap_or_default().to_ascii_lowercase();
        match function.text("/DeviceClass") {
            Some("ProcessingAccelerators") => true,
            None | Some("DisplayController") => GPU_VENDORS.contains(&vendor.as_str()),
            Some(_) => false,
        }
    })
}

/// Returns the model of a processor. Some services have its part number there, and the model as its name.
fn model(json: &Value) -> Option<Fact> {
    let family = || fact(json, "/ProcessorId/EffectiveFamily").filter(|family| family.to_string().contains(' '));
    let model = fact(json, "/Model").or_else(family)?;
    match fact(json, "/Name") {
        Some(name) if fact(json, "/PartNumber").as_ref() == Some(&model) && name.to_string().contains(' ') => {
            Some(name)
        }
        _ => Some(model),
    }
}

/// Returns the size of the memory in GiB.
fn memory<'a>(tree: &'a Tree, system: Document<'a>) -> Option<f64> {
    const GB_IN_GIB: f64 = 1.073_741_824;
    let reported = system.number("/MemorySummary/TotalSystemMemoryGiB").filter(|size| *size > 0.0);
    let is_whole = |size: f64| (size - size.round()).abs() < 0.005;
    match reported {
        Some(size) if size % 8.0 == 0.0 => reported,
        // Some BMCs mistake GiB for GB, and convert the value a second time.
        Some(size) if !is_whole(size) && is_whole(size * GB_IN_GIB) => Some((size * GB_IN_GIB).round()),
        _ => {
            let (modules, gaps) = tree.apart(|| tree.members(system.json.link("/Memory")));
            let sizes =
                modules.iter().filter(|module| is_there(module)).filter_map(|module| module.number("/CapacityMiB"));
            // The same mistake with each module: 15625 stands for 16384.
            let sizes = sizes.map(|size| if size % 15_625.0 == 0.0 { size / 15_625.0 * 16_384.0 } else { size });
            let sum = Some(sizes.sum::<f64>() / 1_024.0).filter(|sum| *sum > 0.0 && gaps.is_empty());
            if reported.is_none() {
                tree.report(gaps);
            }
            sum.or(reported)
        }
    }
}

/// Returns the MAC addresses of the node's NICs.
fn macs<'a>(tree: &'a Tree, system: System<'a>) -> Vec<Mac> {
    let interfaces = tree.settled(|| tree.members(system.document.json.link("/EthernetInterfaces")));
    let Some(interfaces) = interfaces else { return Vec::new() };
    let internal = tree.apart(|| tree.if_time("", || host_interfaces(tree, system))).0;
    let is_internal = |it: &&Document<'_>| leads_to_bmc(**it) || internal.contains(&bare(it.path));
    let (inner, outer): (Vec<&Document<'_>>, Vec<&Document<'_>>) = interfaces.iter().partition(is_internal);
    let mut macs: Vec<_> = outer.iter().filter_map(|interface| address(interface)).collect();
    if system.document.path.is_empty() {
        return macs;
    }
    // Newer services list MAC addresses only under the network adapters. Others list just some there, such as virtual
    // or InfiniBand ones.
    let of_cards = || macs_of_cards(tree, system);
    macs.extend(if macs.is_empty() { of_cards() } else { tree.if_time("the addresses of network cards", of_cards) });
    // A virtual card may repeat the address of the link to the BMC.
    let has = |interfaces: &[&Document<'_>], mac: &Mac| interfaces.iter().any(|it| address(it).as_ref() == Some(mac));
    macs.retain(|mac| has(&outer, mac) || !has(&inner, mac));
    macs
}

/// Returns the paths of the node's interfaces that the BMC lists as its own links to the host.
fn host_interfaces<'a>(tree: &'a Tree, system: System<'a>) -> Vec<&'a str> {
    let all = system.document.json.link("/EthernetInterfaces").map(bare);
    let managers = family::managers(tree, system);
    let links = managers.iter().flat_map(|manager| tree.members(manager.json.link("/HostInterfaces")));
    // Dell links to the collection of all interfaces here.
    let lists =
        links.filter_map(|link| link.json.link("/HostEthernetInterfaces")).filter(|list| Some(bare(list)) != all);
    lists.flat_map(|list| tree.listed(Some(list))).map(bare).collect()
}

fn address(json: &Value) -> Option<Mac> {
    ["/PermanentMACAddress", "/MACAddress", "/MacAddress"].into_iter().find_map(|place| Mac::parse(json.text(place)?))
}

fn macs_of_cards<'a>(tree: &'a Tree, system: System<'a>) -> Vec<Mac> {
    let mut macs = Vec::new();
    let own = chassis(tree, system).into_iter().filter(|chassis| system.owns(*chassis));
    for card in own.flat_map(|chassis| tree.members(chassis.json.link("/NetworkAdapters"))) {
        let functions = tree.members(card.json.link("/NetworkDeviceFunctions"));
        // A partitionable NIC lists all its functions, even while partitioning is disabled.
        let in_use = functions.iter().filter(|function| function.at("/DeviceEnabled") != Some(&Value::Bool(false)));
        macs.extend(in_use.filter_map(|function| address(function.at("/Ethernet")?)));
        if !functions.is_empty() {
            continue;
        }
        let ports = card.json.link("/Ports").or(card.json.link("/NetworkPorts"));
        // A Fibre Channel port name looks like an InfiniBand address.
        let is_for_storage = |port: &Document<'_>| port.text("/ActiveLinkTechnology") == Some("FibreChannel");
        for port in tree.members(ports).into_iter().filter(|port| !is_for_storage(port)) {
            let lists =
                ["/Ethernet/AssociatedMACAddresses", "/AssociatedNetworkAddresses"].map(|place| port.texts(place));
            macs.extend(lists.iter().flatten().filter_map(|text| Mac::parse(text)));
        }
    }
    macs
}

/// Returns whether an interface is the host interface to the BMC, which is never used for network boot.
fn leads_to_bmc(interface: Document<'_>) -> bool {
    let mut names =
        [Some(interface.id()), interface.text("/Id"), interface.text("/Name")].into_iter().flatten().map(plain);
    interface.at("/Links/HostInterface").is_some()
        || interface.text("/UefiDevicePath").is_some_and(|path| path.contains("USB("))
        || names.any(|name| ["tomanager", "tobmc", "usb", "managerethernet"].iter().any(|sign| name.contains(sign)))
}
