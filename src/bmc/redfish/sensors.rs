//! Sensors, and how well the machine is.

use serde_json::Value;

use super::Machine;
use super::service::Resource;
use crate::bmc::BmcError;
use crate::bmc::model::{Kind, Part, Picture, Severity, State};

/// Where older services list their sensors: the document, the list in it, the readings that a sensor may have, and their unit.
const LISTS: [(&str, &str, &[&str], &str); 5] = [
    ("Thermal", "/Temperatures", &["ReadingCelsius"], "degrees C"),
    ("Thermal", "/Fans", &["Reading", "ReadingRPM"], "RPM"),
    ("Power", "/Voltages", &["ReadingVolts"], "V"),
    ("Power", "/PowerControl", &["PowerConsumedWatts"], "W"),
    ("Power", "/PowerSupplies", &["LastPowerOutputWatts", "PowerOutputWatts", "PowerInputWatts"], "W"),
];

/// Reads the sensors of the machine's chassis.
pub(super) fn read_all(machine: &mut Machine<'_>) -> Result<Picture, BmcError> {
    let mut sensors = Vec::new();
    for chassis in machine.chassis()? {
        let before = sensors.len();
        for document in ["Thermal", "Power"] {
            let link = chassis.link(&format!("/{document}"));
            let Some(found) = link.map(|path| machine.service.find(path)).transpose()?.flatten() else { continue };
            for (_, list, readings, unit) in LISTS.iter().filter(|(of, ..)| *of == document) {
                sensors.extend(found.list(list).iter().filter_map(|sensor| read(sensor, readings, unit)));
            }
        }
        // Newer services have a document for each sensor instead.
        if sensors.len() == before {
            for member in machine.service.members_at(&chassis, "/Sensors")? {
                let sensor = machine.service.resolve(member)?;
                sensors.extend(sensor.and_then(|sensor| read(&sensor, &["Reading"], "")));
            }
        }
    }
    Ok(Picture { parts: sensors, unread: Vec::new() })
}

/// Reads a sensor; none if its part is not there.
fn read(sensor: &Value, readings: &[&str], unit: &'static str) -> Option<Part> {
    let state = sensor.pointer("/Status/State").and_then(Value::as_str);
    if state == Some("Absent") {
        return None;
    }
    let name = ["Name", "FanName", "MemberId", "Id"].into_iter().find_map(|name| sensor[name].as_str())?;
    let unit = match sensor["ReadingUnits"].as_str() {
        Some("Cel") => "degrees C",
        Some("Percent" | "%") => "%",
        Some("RPM" | "{rev}/min") => "RPM",
        Some("V") => "V",
        Some("A") => "A",
        Some("W") => "W",
        Some("Hz") => "Hz",
        Some("J") => "J",
        Some("kW.h") => "kWh",
        _ => unit,
    };
    let value = readings.iter().find_map(|reading| sensor[reading].as_f64());
    let reading = value.filter(|_| state != Some("Disabled"));
    let state = health_of(sensor.pointer("/Status/Health")).map_or(State::Unrated, State::Rated);
    Some(Part { reading, unit: unit.to_owned(), ..Part::new(Kind::Sensor, name, state) })
}

/// Returns the states of all sensors and of the machine as a whole, which includes memory, disks and other parts.
pub(super) fn health(machine: &mut Machine<'_>) -> Result<Picture, BmcError> {
    let system = machine.system()?;
    let mut parts = read_all(machine)?;
    parts.parts.extend(whole(&system));
    Ok(parts)
}

fn whole(system: &Resource) -> Option<Part> {
    let states = ["/Status/HealthRollup", "/Status/Health"].into_iter();
    let state = states.filter_map(|place| health_of(system.at(place))).max()?;
    Some(Part::new(Kind::Chassis, "System", State::Rated(state)))
}

fn health_of(value: Option<&Value>) -> Option<Severity> {
    match value?.as_str()? {
        "OK" => Some(Severity::Good),
        "Warning" => Some(Severity::Warning),
        "Critical" => Some(Severity::Critical),
        _ => None,
    }
}
