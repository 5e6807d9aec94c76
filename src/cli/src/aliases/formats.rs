//! Converts the output of the built-in hardware actions to the lines that Confluent's commands print. A line that has
//! another form, such as one of a custom action, stays as it is.

use collective_api::ActionResult;
use collective_api::operation::output::{Entry, Health, Verdict, entries};
use collective_api::text::confluent_sensors::{
    FAILED, capitalized, is_beyond_recovery, reading, severity, states, unit,
};
use collective_types::bmc::output::{FirmwareImage, PowerOutcome, Protocol, Sensor};

/// The output format of one of Confluent's commands.
#[derive(Clone, Debug)]
pub(crate) enum ConfluentFormat {
    /// `reset` or `on`.
    NewPowerState,
    /// `on->reset` or `off->on`.
    PowerTransition,
    /// This boot device, and then the new power state.
    Deployment(&'static str),
    /// `CPU Temp: 95.0 °C (critical,upper critical threshold)`, perhaps with the time of the reading.
    Sensors(Option<String>),
    /// `critical (CPU Temp:95.0°C,upper critical threshold)`.
    Health,
    /// `BMC Version: 2.34`.
    Firmware,
    /// This line for each node on which the action has succeeded.
    Success(&'static str),
}

/// The converted output of one node.
#[derive(Default)]
struct Output {
    lines: Vec<String>,
    /// What Confluent's format has no place for. It goes to standard error.
    notes: Vec<String>,
}

impl ConfluentFormat {
    /// Converts the standard output of a result.
    pub(crate) fn apply(&self, result: &mut ActionResult) {
        let mut output = Output::default();
        match self {
            Self::Success(line) if result.status == Some(0) => output.lines.push((*line).to_owned()),
            _ => entries(result).for_each(|entry| self.convert(entry, &mut output)),
        }

        let errors: Vec<_> = result.lines(true).map(str::to_owned).chain(output.notes).collect();
        result.stderr = (output.lines.len()..output.lines.len() + errors.len()).collect();
        result.output = [output.lines, errors].concat();
    }

    fn convert(&self, entry: Entry<'_>, output: &mut Output) {
        let converted = match (self, entry.power()) {
            (Self::Sensors(_) | Self::Firmware, _) if entry.unread().is_some() => {
                return output.notes.push(entry.line.to_owned());
            }
            (Self::NewPowerState, Some(PowerOutcome::Reset)) => Some("reset".to_owned()),
            (Self::PowerTransition, Some(PowerOutcome::On)) => Some("off->on".to_owned()),
            (Self::Deployment(device), Some(PowerOutcome::On | PowerOutcome::Reset)) => {
                output.lines.push((*device).to_owned());
                return Self::NewPowerState.convert(entry, output);
            }
            (Self::Sensors(None), _) => entry.sensor().map(|sensor| sensor_line(&sensor)),
            (Self::Sensors(Some(time)), _) => entry.sensor().map(|sensor| format!("{} @{time}", sensor_line(&sensor))),
            (Self::Health, _) => health_line(entry, &mut output.notes),
            (Self::Firmware, _) => entry.firmware().and_then(|image| ipmi_firmware_line(&image)),
            _ => None,
        };
        output.lines.push(converted.unwrap_or_else(|| entry.line.to_owned()));
    }
}

/// Gives a sensor the unit and the cell that it has in Confluent's CSV.
pub(crate) fn for_csv(sensor: Sensor) -> Sensor {
    let cell = reading(&sensor).unwrap_or_else(|| description(&sensor));
    Sensor { unit: Some(unit(&sensor).to_owned()), cell, ..sensor }
}

fn sensor_line(sensor: &Sensor) -> String {
    let name = &sensor.name;
    match (reading(sensor), description(sensor).as_str()) {
        (Some(reading), "") => format!("{name}: {reading} {}", unit(sensor)),
        (Some(reading), description) => format!("{name}: {reading} {} ({description})", unit(sensor)),
        (None, "") => format!("{name}:"),
        (None, description) => format!("{name}: {description}"),
    }
}

fn health_line(entry: Entry<'_>, notes: &mut Vec<String>) -> Option<String> {
    let Health { verdict, cause, details } = entry.health()?;
    match details {
        // The cause of an unknown health is not a sensor, so it is only in the text.
        Some(details) if verdict == Verdict::Ok || !details.faults.is_empty() => {
            notes.extend(details.gaps);
            let word = if details.faults.iter().any(is_beyond_recovery) { FAILED } else { verdict.word() };
            let faults: Vec<_> = details.faults.iter().map(fault).collect();
            Some(if faults.is_empty() { word.to_owned() } else { format!("{word} ({})", faults.join(",")) })
        }
        _ if verdict != Verdict::Ok && !cause.is_empty() => Some(format!("{} ({cause})", verdict.word())),
        _ => None,
    }
}

/// Describes a sensor as a cause of bad health.
fn fault(sensor: &Sensor) -> String {
    let measured = reading(sensor).map(|reading| reading + unit(sensor));
    let mut parts: Vec<_> = measured.into_iter().chain(states(sensor)).collect();
    if parts.is_empty() {
        parts.extend(severity(sensor).map(capitalized));
    }
    format!("{}:{}", sensor.name, parts.join(","))
}

/// Returns the line for the version that IPMI reports. With Redfish, the BMC itself names its components.
fn ipmi_firmware_line(image: &FirmwareImage) -> Option<String> {
    let is_bmc = image.protocol == Some(Protocol::Ipmi) && image.component == "BMC";
    is_bmc.then(|| format!("BMC Version: {}", image.version))
}

/// Returns the health of a sensor, unless it is good, and its states.
fn description(sensor: &Sensor) -> String {
    let words: Vec<_> = severity(sensor).map(str::to_owned).into_iter().chain(states(sensor)).collect();
    words.join(",")
}

#[cfg(test)]
mod tests {
    use collective_types::name::NodeName;
    use serde_json::{Value, json};

    use super::*;

    /// Returns the lines of standard output and of standard error.
    fn converted(format: &ConfluentFormat, lines: &[&str]) -> [String; 2] {
        let node = NodeName::new("n1").expect("a name");
        let output = vec![lines.join("\n")];
        let mut result = ActionResult { status: Some(0), output, ..ActionResult::new(node, None) };
        format.apply(&mut result);
        [false, true].map(|on_stderr| result.lines(on_stderr).collect::<Vec<_>>().join("\n"))
    }

    fn typed(value: &Value) -> String {
        format!("\u{1e}{value}")
    }

    fn hot_cpu(protocol: &str, crossed: &[&str]) -> Value {
        json!({"name": "CPU", "value": 95, "unit": "degrees C", "state": "critical", "cell": "95",
            "protocol": protocol, "crossed": crossed})
    }

    #[test]
    fn a_sensor_has_the_number_the_unit_and_the_states_of_confluent() {
        let format = ConfluentFormat::Sensors(None);
        for (value, expected) in [
            (hot_cpu("ipmi", &["upper critical"]), "CPU: 95.0 °C (critical,upper critical threshold)"),
            (hot_cpu("ipmi", &["upper non-recoverable"]), "CPU: 95.0 °C (failed,upper non-recoverable threshold)"),
            (hot_cpu("redfish", &[]), "CPU: 95 °C (critical)"),
        ] {
            assert_eq!(converted(&format, &["CPU", &typed(&value)]), [expected, ""]);
        }
        let untyped = ["N12V: -12.06 V", "PSU: present, failed (critical)", "DIMM: no reading", "not read: fans"];
        let lines = "N12V: -12.06 V\nPSU: critical,Present,Failed\nDIMM: Unavailable";
        assert_eq!(converted(&format, &untyped), [lines, "not read: fans"]);
    }

    #[test]
    fn health_has_its_causes_in_parentheses() {
        let health =
            |faults: Value, gaps: Option<&str>| typed(&json!({"faults": faults, "gaps": gaps, "protocol": "ipmi"}));
        let hot = health(json!([hot_cpu("ipmi", &["upper non-critical", "upper critical"])]), None);
        let gaps = health(json!([]), Some("not read: fans"));
        for (lines, expected) in [
            (
                ["critical: CPU", &hot].as_slice(),
                ["critical (CPU:95.0°C,upper non-critical threshold,upper critical threshold)", ""],
            ),
            (&["ok; not read: fans", &gaps], ["ok", "not read: fans"]),
            (&["unknown: not read: fans", &gaps], ["unknown (not read: fans)", ""]),
            (&["warning: Fan 3: 1200 RPM (warning)"], ["warning (Fan 3: 1200 RPM (warning))", ""]),
            (&["my check: fine"], ["my check: fine", ""]),
        ] {
            assert_eq!(converted(&ConfluentFormat::Health, lines), expected);
        }
    }

    #[test]
    fn each_power_command_has_its_own_form() {
        for (format, expected) in [
            (ConfluentFormat::NewPowerState, "reset\non\nown"),
            (ConfluentFormat::PowerTransition, "on->reset\noff->on\nown"),
            (ConfluentFormat::Deployment("network"), "network\nreset\nnetwork\non\nown"),
        ] {
            assert_eq!(converted(&format, &["on->reset", "on", "own"]), [expected, ""]);
        }
    }

    #[test]
    fn only_ipmi_has_a_bmc_version() {
        for (protocol, expected) in [("ipmi", "BMC Version: 2.34"), ("redfish", "BMC: 2.34")] {
            let value = json!({"component": "BMC", "version": "2.34", "state": "active", "protocol": protocol});
            assert_eq!(converted(&ConfluentFormat::Firmware, &["BMC: 2.34", &typed(&value)]), [expected, ""]);
        }
    }
}
