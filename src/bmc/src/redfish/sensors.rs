//! Reads the sensors, fans and power supplies of each chassis.
//!
//! | resources | requests | when they are read |
//! |---|---|---|
//! | `Thermal` and `Power`, with arrays of readings | two | always |
//! | `Sensors`, one resource each | up to hundreds | for what the arrays lack or get wrong; the rest if time allows |
//! | `ThermalSubsystem`, `PowerSubsystem` | one per fan and supply | if the arrays have none; leak detectors always |

use std::collections::{BTreeMap, BTreeSet};

use serde_json::Value;

use super::document::{Document, Fields as _, id_of, plain};
use super::family::{System, is_small};
use super::part;
use super::service::ROOT;
use super::tree::Tree;
use crate::model::{Kind, Limits, Part, Quantity, Severity, State};

/// A list in `Thermal` or `Power`.
struct List {
    place: &'static str,
    kind: Kind,
    /// The name of an entry that has none.
    unnamed: &'static str,
    /// Where the reading may be, the best first.
    readings: &'static [&'static str],
    unit: &'static str,
}

/// How many preceding entries are searched for a duplicate of a fan.
const FANS_MAX: usize = 256;

const CONSUMPTION: &str = "/PowerControl";

const LISTS: [List; 5] = [
    List {
        place: "/Temperatures",
        kind: Kind::Sensor,
        unnamed: "Temperature",
        readings: &["/ReadingCelsius", "/CurrentReading"],
        unit: "degrees C",
    },
    List {
        place: "/Fans",
        kind: Kind::Fan,
        unnamed: "Fan",
        readings: &["/Reading", "/ReadingRPM", "/CurrentReading"],
        unit: "RPM",
    },
    List { place: "/Voltages", kind: Kind::Sensor, unnamed: "Voltage", readings: &["/ReadingVolts"], unit: "V" },
    List {
        place: CONSUMPTION,
        kind: Kind::Sensor,
        unnamed: "Power consumption",
        readings: &["/PowerConsumedWatts"],
        unit: "W",
    },
    List {
        place: "/PowerSupplies",
        kind: Kind::Supply,
        unnamed: "Power supply",
        // The last output is an old average on some machines.
        readings: &["/PowerOutputWatts", "/LastPowerOutputWatts", "/PowerInputWatts"],
        unit: "W",
    },
];

/// Reads the sensors of a machine's chassis.
pub(super) fn read<'a>(tree: &'a Tree, system: System<'a>, all: &[Document<'a>]) -> Vec<Part> {
    let has_housing = all.iter().any(|chassis| !is_small(*chassis));
    let mut found: Vec<(&str, Part)> = Vec::new();
    for chassis in all.iter().filter(|chassis| chassis.text("/Status/State") != Some("Absent")) {
        // Some services give each chip subsystems of its own, which are empty.
        let has_subsystems = !has_housing || !is_small(*chassis) || part::rollup(chassis) > Some(Severity::Good);
        let mut parts = of_chassis(tree, *chassis, has_subsystems);
        // A board may repeat sensors of the housing that it is in.
        let outer = if is_small(*chassis) { chassis.link("/Links/ContainedBy").map(id_of) } else { None };
        let repeated = found.iter().filter(|(of, _)| Some(*of) == outer);
        let repeated: BTreeMap<_, _> = repeated.map(|(_, part)| ((&part.name, &part.unit), part.severity())).collect();
        parts.retain(|part| repeated.get(&(&part.name, &part.unit)).is_none_or(|known| part.severity() > *known));
        // Several chassis may list the same supply or fan.
        parts.retain(|part| {
            let is_same =
                |known: &Part| part.serial.is_some() && (&known.serial, &known.name) == (&part.serial, &part.name);
            let Some((_, known)) = found.iter_mut().find(|(_, known)| is_same(known)) else { return true };
            if part.severity() > known.severity() {
                known.clone_from(part);
            }
            false
        });
        if system.shares_card(*chassis) {
            parts.iter_mut().for_each(|part| part.name = format!("{} ({})", part.name, chassis.id()));
        }
        found.extend(parts.into_iter().map(|part| (chassis.id(), part)));
    }
    let mut owners = BTreeMap::<_, BTreeSet<_>>::new();
    for (chassis, part) in &found {
        owners.entry(part.name.clone()).or_default().insert(*chassis);
    }
    let mut counts = BTreeMap::<_, usize>::new();
    found.iter().for_each(|(chassis, part)| *counts.entry((*chassis, part.name.clone())).or_default() += 1);
    let placed = found.into_iter().map(|(chassis, mut part)| {
        if owners.get(&part.name).is_some_and(|owners| owners.len() > 1) {
            let is_repeated = counts.get(&(chassis, part.name.clone())) > Some(&1);
            part.place = Some(match &part.place {
                Some(place) if is_repeated => format!("{chassis}, {place}"),
                _ => chassis.to_owned(),
            });
        }
        // Without power, fans stand still and voltages are low.
        if system.is_off() {
            part.limits = Limits { low_critical: None, low_warning: None, ..part.limits };
        }
        part
    });
    placed.collect()
}

fn of_chassis<'a>(tree: &'a Tree, chassis: Document<'a>, has_subsystems: bool) -> Vec<Part> {
    let link = |place| chassis.json.link(place);
    let older = || tree.apart(|| [tree.find(link("/Thermal")), tree.find(link("/Power"))]);
    let Some(([thermal, power], gaps)) = tree.settled(older) else { return Vec::new() };
    let mut parts: Vec<_> = [thermal, power].into_iter().flatten().flat_map(|lists| listed(&lists)).collect();
    let has = |parts: &[Part], kind| parts.iter().any(|part| part.kind == kind);
    let has_temperatures = parts.iter().any(|part| part.quantity() == Quantity::Temperature);
    let is_whole = gaps.is_empty() && has_temperatures;
    let (has_fans, has_supplies) = (has(&parts, Kind::Fan), has(&parts, Kind::Supply));
    let sensors = if is_whole { supplements(tree, link("/Sensors"), &parts) } else { tree.members(link("/Sensors")) };
    // Newer services keep the links to the older documents for a while.
    tree.report(gaps.into_iter().filter(|gap| gap.error.is_some() || sensors.is_empty()));
    let mut newer: Vec<_> = sensors.iter().filter_map(|sensor| read_sensor(sensor)).collect();
    // The older name may be longer, as `12V Voltage Input` for `12V`.
    newer.retain(|new| {
        let is_same = |old: &Part| old.unit == new.unit && old.name.starts_with(&format!("{} Voltage", new.name));
        new.unit != "V" || new.severity() > Some(Severity::Good) || !parts.iter().any(is_same)
    });
    merge(&mut parts, newer);
    if is_whole && let Some(link) = link("/Sensors") {
        add_further(tree, link, &mut parts);
    }
    if !has_subsystems {
        return parts;
    }
    if let Some(subsystem) = tree.find(link("/ThermalSubsystem")) {
        if !has_fans {
            merge(&mut parts, tree.members(subsystem.json.link("/Fans")).iter().map(|fan| read_fan(fan)).collect());
        }
        let detection = tree.find(subsystem.json.link("/LeakDetection"));
        let detectors = tree.members(detection.and_then(|detection| detection.json.link("/LeakDetectors")));
        merge(&mut parts, detectors.iter().map(|detector| read_detector(detector)).collect());
        if !has_temperatures && link("/Sensors").is_none() {
            parts.extend(tree.find(subsystem.json.link("/ThermalMetrics")).iter().flat_map(|all| temperatures(all)));
        }
    }
    if !has_supplies && let Some(subsystem) = tree.find(link("/PowerSubsystem")) {
        let supplies = tree.members(subsystem.json.link("/PowerSupplies"));
        parts.extend(supplies.into_iter().map(|supply| read_supply(tree, supply)));
    }
    parts
}

/// Returns the entries of the lists in a document.
fn listed(document: &Value) -> Vec<Part> {
    let mut parts = Vec::new();
    for list in &LISTS {
        // Old firmware has the only entry without a list around it.
        let single = document.at(list.place).filter(|entry| entry.is_object());
        let mut has_input = None;
        for (at, entry) in document.list(list.place).iter().chain(single).enumerate() {
            let mut part = part::measured(part::read(list.kind, entry, list.unnamed), entry, list.readings, list.unit);
            if !is_measurement(&part, entry) {
                part.reading = None;
            }
            // Power supplies without a meter all report 0.
            let is_fed = |supply: &Value| supply.number("/LineInputVoltage") > Some(0.0);
            if entry.number("/LineInputVoltage") == Some(0.0)
                && *has_input.get_or_insert_with(|| document.list(list.place).iter().any(is_fed))
            {
                part = part::with_bad_input(part, entry, part::INPUT_LOST, Severity::Critical);
            }
            if list.place == CONSUMPTION {
                // The state is that of the power limit. The consumption is measured without one, too.
                if part.state == State::NotInUse && part.reading > Some(0.0) {
                    part.state = State::Unrated;
                }
                // A machine whose supplies have no meter reports 0.
                if part.reading.is_none_or(|watts| watts == 0.0) && part.severity() <= Some(Severity::Good) {
                    continue;
                }
            } else if part::name(entry).is_none() {
                let says_something = part.reading.is_some_and(|reading| reading != 0.0) || part.state == State::Absent;
                if !says_something && part.severity() <= Some(Severity::Good) && part.kind == Kind::Sensor {
                    continue;
                }
                if part.reading.is_none() && part.state == State::Unrated {
                    continue;
                }
                part.name = format!("{} {}", part.name, at + 1);
            }
            // Some list a fan once for each zone that it cools.
            let is_same =
                |other: &Part| (&other.name, other.reading, other.state) == (&part.name, part.reading, part.state);
            let is_numbered = part.name.contains(|letter: char| letter.is_ascii_digit());
            if part.kind == Kind::Fan && is_numbered && parts.iter().rev().take(FANS_MAX).any(is_same) {
                continue;
            }
            part.place = part.place.take().or_else(|| match part.kind {
                Kind::Sensor => entry.text("/PhysicalContext").map(str::to_owned),
                _ => Some(format!("position {}", at + 1)),
            });
            parts.push(part);
        }
    }
    parts
}

/// Returns false for a number in a list that only looks like a reading.
fn is_measurement(part: &Part, entry: &Value) -> bool {
    if part.kind == Kind::Supply {
        // Some BMCs report the capacity as the output.
        return part.reading == Some(0.0) || part.reading != entry.number("/PowerCapacityWatts");
    }
    // A power-good signal is 0 or 1.
    let is_signal = part.name.split([' ', '_']).any(|word| matches!(word, "PG" | "PGOOD" | "PWRGD" | "FAIL"));
    !(is_signal && part.unit == "V" && matches!(part.reading, Some(0.0 | 1.0)))
}

/// Returns the few documents of `Sensors` that add something to the lists.
fn supplements<'a>(tree: &'a Tree, link: Option<&'a str>, parts: &[Part]) -> Vec<Document<'a>> {
    let is_power = |name: &str| name.contains("power") || name.contains("pwr");
    // In the lists, a missing part may look like a failed one, and a threshold without a verdict may be wrong.
    let is_uncertain = |part: &Part| part.reading.is_none() || part.state == State::Unrated;
    let doubtful = parts
        .iter()
        .filter(|part| part.kind == Kind::Sensor && is_uncertain(part) && part.severity() > Some(Severity::Good));
    let doubtful: Vec<_> = doubtful.map(|part| plain(&part.name)).collect();
    let has_watts = parts.iter().any(|part| part.quantity() == Quantity::Power && part.reading.is_some());
    if has_watts && doubtful.is_empty() {
        return Vec::new();
    }
    let mut links = tree.listed(link);
    links.retain(|link| {
        let id = plain(id_of(link));
        !has_watts && is_power(&id) || doubtful.iter().any(|name| id.ends_with(name))
    });
    tree.find_all(links)
}

/// Adds the sensors that the lists do not have, and faults that they do not know.
fn add_further<'a>(tree: &'a Tree, link: &'a str, parts: &mut Vec<Part>) {
    let rest = format!("the rest of {}", link.trim_start_matches(ROOT));
    let (sensors, gaps) = tree.apart(|| tree.if_time(&rest, || tree.members(Some(link))));
    let mut further: Vec<_> = sensors.iter().filter_map(|sensor| read_sensor(sensor)).collect();
    fill_blanks(parts, &further);
    if !gaps.is_empty() {
        // The real value of a healthy rail that is listed with 0 V may be among the sensors that were not read.
        let is_blank =
            |part: &Part| part.unit == "V" && part.reading == Some(0.0) && part.severity() <= Some(Severity::Good);
        parts.iter_mut().filter(|part| is_blank(part)).for_each(|part| part.reading = None);
    }
    tree.report(gaps);
    let known = by_name(parts);
    let find = |name: &str, new: &Part| {
        known.get(name)?.iter().rev().filter_map(|at| parts.get(*at)).find(|old| !measure_other_things(old, new))
    };
    further.retain(|new| {
        let name = plain(&new.name);
        // The older name may go on with what is measured, as in `12V Voltage Input`.
        let longer =
            ["temperature", "voltage", "voltageinput", "voltageoutput"].map(|end| find(&(name.clone() + end), new));
        let is_same = |old: &&Part| old.unit == new.unit && old.reading.is_some();
        match find(&name, new).or_else(|| longer.into_iter().flatten().find(is_same)) {
            Some(old) if plain(&old.name) == name && overrules(new, old) => {
                old.severity() > Some(Severity::Good) || new.severity() > Some(Severity::Good)
            }
            Some(old) if overrules(old, new) => false,
            Some(old) if matches!(old.state, State::Rated(_) | State::Unrated) => {
                new.severity() > old.severity().max(Some(Severity::Good))
            }
            Some(_) => false,
            None => new.severity().is_some(),
        }
    });
    merge(parts, further);
}

/// Gives entries of the lists that have 0 or no reading that of their own document. Its name lacks what is measured,
/// which its `Id` has: `12V Voltage Input` is `12V` in `Regulator3InputVoltage`.
fn fill_blanks(parts: &mut [Part], newer: &[Part]) {
    let is_blank = |part: &Part| part.kind == Kind::Sensor && part.value().is_none_or(|value| value == 0.0);
    let mut readings = BTreeMap::<_, Vec<_>>::new();
    for new in newer.iter().filter(|new| !is_blank(new)) {
        let id = plain(new.place.as_deref().unwrap_or_default());
        let end = match new.quantity() {
            Quantity::Temperature => "temperature",
            Quantity::Voltage if id.contains("input") => "voltageinput",
            Quantity::Voltage if id.contains("output") => "voltageoutput",
            Quantity::Voltage => "voltage",
            _ => continue,
        };
        readings.entry(plain(&new.name) + end).or_default().push(new);
    }
    for old in parts.iter_mut().filter(|old| is_blank(old)) {
        if let Some([new]) = readings.get(&plain(&old.name)).map(Vec::as_slice) {
            (old.reading, old.unit) = (new.reading, new.unit.clone());
        }
    }
}

/// Returns the positions of the parts with each name.
fn by_name(parts: &[Part]) -> BTreeMap<String, Vec<usize>> {
    let mut positions = BTreeMap::<_, Vec<_>>::new();
    parts.iter().enumerate().for_each(|(at, part)| positions.entry(plain(&part.name)).or_default().push(at));
    positions
}

/// Returns whether two sensors are different ones, whatever their names: some BMCs name all sensors after their
/// component.
fn measure_other_things(one: &Part, other: &Part) -> bool {
    let is_known = |part: &Part| part.kind == Kind::Sensor && part.quantity() != Quantity::Other;
    is_known(one) && is_known(other) && one.quantity() != other.quantity()
}

/// Returns whether one description of a sensor has the BMC's verdict, and the other only thresholds.
fn overrules(one: &Part, other: &Part) -> bool {
    matches!((one.state, other.state), (State::Rated(_), State::Unrated))
}

/// Adds the components from newer resources. They replace an older entry with the same name, which keeps its verdict if
/// that is the worse or the only one.
fn merge(parts: &mut Vec<Part>, newer: Vec<Part>) {
    let mut older = by_name(parts);
    for part in newer {
        let is_same = |at: &usize| parts.get(*at).is_some_and(|old| !measure_other_things(old, &part));
        let same = older.get_mut(&plain(&part.name)).and_then(|all| Some(all.remove(all.iter().position(is_same)?)));
        match same.and_then(|at| parts.get_mut(at)) {
            Some(old) if old.kind == Kind::Supply => {}
            Some(old) => {
                let is_worse =
                    part.state != State::Absent && old.severity() > part.severity().max(Some(Severity::Good));
                let state =
                    if overrules(old, &part) || is_worse && !overrules(&part, old) { old.state } else { part.state };
                let (reading, unit) = match part.reading {
                    None if old.reading.is_some() => (old.reading, old.unit.clone()),
                    reading => (reading, part.unit.clone()),
                };
                *old = Part { state, reading, unit, ..part };
            }
            None => parts.push(part),
        }
    }
}

/// Reads a member of `Sensors`; `None` if it has no information.
pub(super) fn read_sensor(json: &Value) -> Option<Part> {
    let is_fan = json.text("/ReadingType") == Some("Rotational") || json.text("/PhysicalContext") == Some("Fan");
    let kind = if is_fan { Kind::Fan } else { Kind::Sensor };
    let mut part = part::measured(part::read_member(kind, json), json, &["/Reading"], "");
    // A discrete sensor has no unit, and its number is a bit mask. IPMI sets the highest of the 16 bits.
    let is_mask = |number: f64| number == 0.0 || part.state == State::Unrated || (32_768.0..65_536.0).contains(&number);
    if json.at("/ReadingUnits").is_some_and(|unit| unit == "")
        || part.unit.is_empty() && part.reading.is_some_and(is_mask)
    {
        part.reading = None;
        return (part.state != State::Unrated).then_some(part);
    }
    Some(part)
}

/// Reads a supply that has a document of its own. Its output is in another one, or in a sensor that this one names.
fn read_supply<'a>(tree: &'a Tree, json: Document<'a>) -> Part {
    let mut supply = part::read_member(Kind::Supply, &json);
    let output = || {
        let output = tree.find(json.json.link("/Metrics"))?.json.at("/OutputPowerWatts")?;
        output.number("/Reading").or_else(|| tree.find(output.text("/DataSourceUri"))?.number("/Reading"))
    };
    if supply.state != State::Absent {
        (supply.reading, supply.unit) = (tree.apart(output).0, "W".to_owned());
    }
    supply
}

fn read_fan(json: &Value) -> Part {
    let fan = part::read_member(Kind::Fan, json);
    if json.number("/SpeedPercent/SpeedRPM").is_some() {
        part::measured(fan, json, &["/SpeedPercent/SpeedRPM"], "RPM")
    } else {
        part::measured(fan, json, &["/SpeedPercent/Reading"], "%")
    }
}

fn read_detector(json: &Value) -> Part {
    let mut detector = part::read_member(Kind::Sensor, json);
    if let Some(found) = part::severity(json.text("/DetectorState")).filter(|found| *found > Severity::Good) {
        detector.state = State::Rated(found);
        detector.words.push("leak".to_owned());
    }
    detector
}

/// Returns the temperatures in `ThermalMetrics`, which have no state.
fn temperatures(metrics: &Value) -> Vec<Part> {
    let read = metrics.list("/TemperatureReadingsCelsius").iter().filter_map(|entry| {
        let name = entry.text("/DeviceName").or_else(|| entry.text("/DataSourceUri").map(id_of))?;
        Some(part::measured(Part::new(Kind::Sensor, name, State::Unrated), entry, &["/Reading"], "degrees C"))
    });
    read.collect()
}
