//! What the machine is.

use super::Machine;
use crate::bmc::BmcError;
use crate::bmc::model::{Fact, Inventory, Mac, Uuid};

/// Reads what the controller knows of the machine.
pub(super) fn read(machine: &mut Machine<'_>) -> Result<Inventory, BmcError> {
    let system = machine.system()?;
    let text = |place: &str| system.text(place).and_then(Fact::new);
    let count = system.at("/ProcessorSummary/Count").and_then(|count| u8::try_from(count.as_u64()?).ok());
    let mut facts = Inventory {
        manufacturer: text("/Manufacturer"),
        model: text("/Model"),
        part_number: text("/PartNumber"),
        serial: text("/SerialNumber"),
        uuid: system.text("/UUID").and_then(Uuid::parse),
        bmc: machine.managers()?.first().and_then(|manager| Fact::new(manager.text("/FirmwareVersion")?)),
        bios: text("/BiosVersion"),
        processors: vec![text("/ProcessorSummary/Model"); count.unwrap_or(0).into()],
        memory_gib: system.at("/MemorySummary/TotalSystemMemoryGiB").and_then(serde_json::Value::as_f64),
        ..Inventory::default()
    };
    for interface in machine.service.members_at(&system, "/EthernetInterfaces")? {
        let interface = machine.service.resolve(interface)?.unwrap_or_default();
        let address = ["PermanentMACAddress", "MACAddress"].into_iter().find_map(|name| interface[name].as_str());
        facts.macs.extend(address.and_then(Mac::parse));
    }
    Ok(facts)
}
