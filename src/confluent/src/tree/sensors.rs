//! Converts the output of the actions `sensors` and `health` into Confluent's readings.

use collective_api::ActionResult;
use collective_api::operation::output::{Entry, Health, Verdict, entries};
use collective_api::text::confluent_sensors::{FAILED, is_beyond_recovery, reading, severity, states, unit};
use collective_types::bmc::output::{Protocol, Sensor};
use serde::Serialize;
use serde_json::{Number, json};

use crate::error::Error;
use crate::operation::SensorChoice;
use crate::reply::{Message, message};

const CELSIUS: &str = "°C";
const WATTS: &str = "W";

// A normalized sensor is recognized by its whole name, as `plain_name` writes it. Risers, power supplies and voltage
// regulators have sensors with the same words.

/// The names that vendors give to the temperature of the air in front of a node, the most specific first.
const INLET_NAMES: [&str; 15] = [
    "system board inlet temp",
    "system inlet temp",
    "inlet ambient",
    "inlet temp",
    "inlet temperature",
    "intake temp",
    "intake temperature",
    "front panel temp",
    "fp temp sensor",
    "temp sens front",
    "ambient temp",
    "ambient temperature",
    "temp ambient",
    "inlet",
    "ambient",
];
/// HPE's name for the temperature of a processor. Beside it, `cpu` is a value for the fans, which never falls below 40.
const CPU_PACKAGE_NAMES: [&str; 1] = ["cpu pkgtmp"];
/// The other names that vendors give to the temperature of a processor.
const CPU_NAMES: [&str; 10] = [
    "cpu",
    "cpu temp",
    "cpu temperature",
    "temp cpu",
    "proc temp",
    "processor temp",
    "processor temperature",
    "p temp sens",
    "p temperature",
    "processormodule cpu tempavg",
];
/// The names that vendors give to the power consumption of a whole node.
const TOTAL_POWER_NAMES: [&str; 12] = [
    "total power",
    "sys power",
    "system power",
    "system power control",
    "server power control",
    "chassis power control",
    "power control",
    "power consumption",
    "pwr consumption",
    "pw consumption",
    "power meter",
    "system level",
];

/// IPMI's thresholds, in the order of their numbers in `state_ids`, which count from 1.
const THRESHOLDS: [&str; 6] = [
    "lower non-critical",
    "lower critical",
    "lower non-recoverable",
    "upper non-critical",
    "upper critical",
    "upper non-recoverable",
];

/// A sensor as Confluent reports it.
#[derive(Debug, Serialize)]
pub(super) struct Reading {
    name: String,
    value: Option<Number>,
    units: String,
    states: Vec<String>,
    state_ids: Vec<usize>,
    health: &'static str,
    #[serde(rename = "type")]
    kind: &'static str,
}

impl Reading {
    fn of(sensor: &Sensor) -> Self {
        let (kind, ipmi_type) = kind_of(sensor);
        let numbers = sensor.crossed.iter().filter_map(|crossed| THRESHOLDS.iter().position(|name| name == crossed));
        Self {
            name: sensor.name.clone(),
            value: reading(sensor).and_then(|digits| digits.parse().ok()),
            units: unit(sensor).to_owned(),
            states: states(sensor),
            // One byte each: the sensor type, the event type "threshold", and the threshold.
            state_ids: numbers.map(|number| (ipmi_type << 16) + (1 << 8) + number + 1).collect(),
            health: severity(sensor).unwrap_or("ok"),
            kind,
        }
    }

    fn named(name: &str, sensor: &Sensor) -> Self {
        Self { name: name.to_owned(), ..Self::of(sensor) }
    }
}

/// Returns the type of a sensor and its number in IPMI. The actions report no type, so it follows from the unit.
fn kind_of(sensor: &Sensor) -> (&'static str, usize) {
    match unit(sensor) {
        CELSIUS | "°F" | "K" => ("Temperature", 1),
        "V" => ("Voltage", 2),
        "A" => ("Current", 3),
        // IPMI has no type for power.
        WATTS if sensor.protocol == Some(Protocol::Ipmi) => ("Current", 3),
        WATTS => ("Power", 3),
        "RPM" => ("Fan", 4),
        "%" if has_word(sensor, "fan") => ("Fan", 4),
        "J" | "Wh" | "kWh" => ("Energy", 11),
        _ => ("Other", 11),
    }
}

/// Returns the readings that a path selects from the output of `sensors`.
pub(super) fn readings(result: &ActionResult, choice: &SensorChoice) -> Result<Vec<Reading>, Error> {
    let sensors: Vec<_> = entries(result).filter_map(Entry::sensor).collect();
    let chosen = match choice {
        SensorChoice::Category(_) => return Ok(sensors.iter().map(Reading::of).collect()),
        SensorChoice::Named(name) => {
            let wanted = resource_name(name);
            sensors.iter().find(|sensor| resource_name(&sensor.name) == wanted).map(Reading::of)
        }
        SensorChoice::InletTemperature => {
            first_named(&sensors, &INLET_NAMES, CELSIUS).map(|sensor| Reading::named("Inlet Temperature", sensor))
        }
        SensorChoice::AverageCpuTemperature => Some(average_cpu_temperature(&sensors)),
        SensorChoice::TotalPower => {
            first_named(&sensors, &TOTAL_POWER_NAMES, WATTS).map(|sensor| Reading::named("Total Power", sensor))
        }
    };

    match (chosen, entries(result).find_map(Entry::unread)) {
        (Some(reading), _) => Ok(vec![reading]),
        (None, Some(unread)) => Err(Error::not_found(format!("sensor not found; not read: {unread}"))),
        (None, None) => Err(Error::not_found("sensor not found")),
    }
}

/// Returns the names under which the sensors in the output of `sensors` appear in paths.
pub(super) fn resource_names(result: &ActionResult) -> impl Iterator<Item = String> {
    entries(result).filter_map(Entry::sensor).map(|sensor| resource_name(&sensor.name))
}

fn resource_name(sensor: &str) -> String {
    sensor.to_lowercase().replace(" - ", "-").replace("_-_", "-").replace(' ', "_").replace('/', "-")
}

/// Returns the words of a sensor's name in lower case, without numbers: `CPU1_Temp` has `cpu` and `temp`.
fn words(sensor: &Sensor) -> Vec<String> {
    let words = sensor.name.split(|letter: char| !letter.is_alphabetic()).filter(|word| !word.is_empty());
    words.map(str::to_lowercase).collect()
}

fn has_word(sensor: &Sensor, wanted: &str) -> bool {
    words(sensor).iter().any(|word| word == wanted)
}

/// Returns the name of a sensor without numbers, punctuation and capitals: `02-CPU1_Temp` becomes `cpu temp`.
fn plain_name(sensor: &Sensor) -> String {
    words(sensor).join(" ")
}

/// Returns the sensor with this unit that has the earliest of these names.
fn first_named<'a>(sensors: &'a [Sensor], names: &[&str], wanted_unit: &str) -> Option<&'a Sensor> {
    let rank = |sensor: &'a Sensor| {
        let name = plain_name(sensor);
        Some((names.iter().position(|known| *known == name)?, sensor))
    };
    let ranked = sensors.iter().filter(|sensor| unit(sensor) == wanted_unit).filter_map(rank);
    ranked.min_by_key(|(rank, _)| *rank).map(|(_, sensor)| sensor)
}

/// Returns the readings of the temperature sensors that have one of these names.
fn temperatures(sensors: &[Sensor], names: &[&str]) -> Vec<f64> {
    let named = sensors.iter().filter(|sensor| unit(sensor) == CELSIUS && names.contains(&plain_name(sensor).as_str()));
    named.filter_map(|sensor| sensor.value.as_ref()?.as_f64()).collect()
}

/// As in Confluent, the value is `null` if no processor has a reading, for example because the node is off.
fn average_cpu_temperature(sensors: &[Sensor]) -> Reading {
    let mut values = temperatures(sensors, &CPU_PACKAGE_NAMES);
    if values.is_empty() {
        values = temperatures(sensors, &CPU_NAMES);
    }
    let average = if values.is_empty() { None } else { Some(values.iter().sum::<f64>() / values.len() as f64) };
    Reading {
        name: "Average Processor Temperature".to_owned(),
        value: average.and_then(Number::from_f64),
        units: CELSIUS.to_owned(),
        states: Vec::new(),
        state_ids: Vec::new(),
        health: "ok",
        kind: "Temperature",
    }
}

/// Returns the verdict and its causes from the output of `health`; none if the output has no verdict.
pub(super) fn health(result: &ActionResult) -> Option<Vec<Message>> {
    let Health { verdict, cause, details } = entries(result).next()?.health()?;
    let faults = details.map(|details| details.faults).unwrap_or_default();
    let word = if faults.iter().any(is_beyond_recovery) { FAILED } else { verdict.word() };

    let mut causes: Vec<_> = faults.iter().map(Reading::of).collect();
    // The cause of an unknown health, and that which a custom action prints, is only a text.
    if causes.is_empty() && verdict != Verdict::Ok && !cause.is_empty() {
        causes.push(Reading {
            name: "BMC".to_owned(),
            value: None,
            units: String::new(),
            states: vec![cause.to_owned()],
            state_ids: Vec::new(),
            health: word,
            kind: "Other",
        });
    }
    Some(vec![message(&json!({ "health": { "value": word } })), message(&json!({ "sensors": causes }))])
}

#[cfg(test)]
mod tests {
    use collective_api::NodeName;
    use serde_json::Value;

    use super::*;

    fn output(lines: &[&str]) -> ActionResult {
        ActionResult { output: vec![lines.join("\n")], ..ActionResult::new(NodeName::new("n1").expect("a name"), None) }
    }

    fn value(lines: &[&str], choice: &SensorChoice) -> Option<Value> {
        Some(json!(readings(&output(lines), choice).ok()?)[0]["value"].clone())
    }

    fn health_of(lines: &[&str]) -> Option<Vec<Value>> {
        Some(health(&output(lines))?.iter().map(|text| serde_json::from_str(text).expect("JSON")).collect())
    }

    #[test]
    fn normalized_sensors_ignore_other_parts_with_similar_names() {
        let lines = [
            "PSU1 Inlet Temp: 40 degrees C",
            "CPU1 Inlet: 35 degrees C",
            "Ambient Temp: 25 degrees C",
            "01-Inlet Ambient: 21 degrees C",
            "CPU1_Temp: 50 degrees C",
            "Processor 2 Temp: 61 degrees C",
            "CPU 3 Temp: no reading",
            "CPU1 DTS: -40 degrees C",
            "CPU1 VR Temp: 90 degrees C",
            "CPU Power: 120 W",
            "Pwr Consumption: 300 W",
        ];
        assert_eq!(value(&lines, &SensorChoice::InletTemperature), Some(json!(21.0)));
        assert_eq!(value(&lines, &SensorChoice::AverageCpuTemperature), Some(json!(55.5)));
        assert_eq!(value(&lines, &SensorChoice::TotalPower), Some(json!(300.0)));

        assert_eq!(value(&lines[..2], &SensorChoice::InletTemperature), None);
        assert_eq!(value(&lines[..2], &SensorChoice::AverageCpuTemperature), Some(Value::Null));
        assert_eq!(value(&lines[..10], &SensorChoice::TotalPower), None);
    }

    #[test]
    fn a_normalized_temperature_has_a_known_name_or_no_value() {
        for (sensors, inlet, cpu) in [
            ("RISER1_INLET_TMP=50 TEMP_SENS_FRONT=20 P1_TEMP_SENS=60 P2_TEMP_SENS=70", json!(20.0), json!(65.0)),
            ("CPU1_VRMIN_Temp=40 GPU_Inlet_Temp=35 Inlet_Temp=20 CPU1_Temp=30", json!(20.0), json!(30.0)),
            ("9-Board_Inlet=30 1-Inlet_Ambient=20 2-CPU_1=40 8-CPU_1_PkgTmp=30", json!(20.0), json!(30.0)),
            ("ProcessorModule_0_CPU_0_TempAvg_0=40 ProcessorModule_0_CPU_0_TempLimit_0=50", json!(null), json!(40.0)),
            ("PDB_0_Inlet_Temp_0=35 M2_ambient=35 CPU0_VCORE_Temperature=50", json!(null), json!(null)),
        ] {
            let lines: Vec<_> = sensors.split(' ').map(|sensor| sensor.replace('=', ": ") + " degrees C").collect();
            let lines: Vec<_> = lines.iter().map(String::as_str).collect();
            assert_eq!(value(&lines, &SensorChoice::InletTemperature).unwrap_or_default(), inlet, "{sensors}");
            assert_eq!(value(&lines, &SensorChoice::AverageCpuTemperature), Some(cpu), "{sensors}");
        }
    }

    #[test]
    fn each_listed_name_selects_its_sensor() {
        let lines = ["Fan 1: 1 RPM", "Fan 1 (2): 2 RPM", "I/O - Board: 3 V", "Power: 4 W", "a, b: 5"];
        let names: Vec<_> = resource_names(&output(&lines)).collect();
        assert_eq!(names, ["fan_1", "fan_1_(2)", "i-o-board", "power", "a,_b"]);
        for (number, name) in (1..).zip(names) {
            assert_eq!(value(&lines, &SensorChoice::Named(name)), Some(json!(f64::from(number))));
        }
        assert_eq!(value(&lines, &SensorChoice::Named("fan".to_owned())), None);
    }

    #[test]
    fn health_has_the_faulty_sensors_or_else_the_cause_in_words() {
        let fault = json!({"name": "CPU", "value": 110, "unit": "degrees C", "state": "critical", "cell": "110",
            "crossed": ["upper critical", "upper non-recoverable"]});
        let typed = format!("\u{1e}{}", json!({"faults": [fault], "gaps": null, "protocol": "ipmi"}));
        let reading = json!({"name": "CPU", "value": 110.0, "units": "°C", "health": "failed", "type": "Temperature",
            "states": ["upper critical threshold", "upper non-recoverable threshold"], "state_ids": [65797, 65798]});
        let expected = vec![json!({"health": {"value": "failed"}}), json!({"sensors": [reading]})];
        assert_eq!(health_of(&["critical: CPU", &typed]), Some(expected));

        let unknown = health_of(&["unknown: no sensor has a reading"]).expect("a verdict");
        assert_eq!(unknown[1]["sensors"][0]["states"], json!(["no sensor has a reading"]));
        assert_eq!(health_of(&["ok; not read: fans"]).expect("a verdict")[1], json!({"sensors": []}));
        assert_eq!(health_of(&["all fine"]), None);
    }
}
