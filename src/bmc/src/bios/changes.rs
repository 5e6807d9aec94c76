//! Compares the current and pending BIOS settings with the desired ones, and stages the differences.

use collective_types::bmc::{Activation, CHANGE_REJECTED, Comparison, Conformance};
use serde_json::{Map, Value};

use super::setting;
use crate::desired::{Desired, comparison, verdict};
use crate::redfish::bios::{Bios, Registry, is_same, text_of};
use crate::redfish::{Machine, Open};
use crate::{Access, Answer, CommandError, lines, printable};

const NOTHING_DESIRED: &str = "no bios.* attribute is set";

/// A desired value, under the vendor's name and in the spelling that the BMC shows.
pub(super) struct Wanted {
    pub(super) name: String,
    pub(super) value: String,
}

/// The BIOS of a node, with its desired settings.
pub(super) struct Review {
    pub(super) bios: Bios,
    pub(super) wanted: Vec<Wanted>,
    /// It is large, so it is read only if a value seems to differ. Only a change fails if it cannot be read.
    registry: Result<Option<Registry>, CommandError>,
    /// Why some desired values can never be met.
    problems: Vec<String>,
}

impl Wanted {
    fn is_current(&self, bios: &Bios) -> bool {
        is_same(&bios.current[&self.name], &self.value)
    }

    /// Returns whether the setting has this value after the next boot.
    fn is_next(&self, bios: &Bios) -> bool {
        is_same(bios.pending_of(&self.name).unwrap_or(&bios.current[&self.name]), &self.value)
    }
}

impl Review {
    pub(super) fn new(machine: &mut Machine<'_>, bios: Bios, desired: &Desired) -> Self {
        let mut found = Vec::new();
        let mut problems = Vec::new();
        for (typed, value) in &desired.0 {
            match setting(&bios, typed) {
                Some((name, _)) => found.push(Wanted { name: name.to_owned(), value: value.clone() }),
                None => problems.push(format!("the BIOS has no setting {typed}")),
            }
        }
        let is_in_order = found.iter().all(|wanted| wanted.is_current(&bios) && wanted.is_next(&bios));
        let registry = if is_in_order { Ok(None) } else { Registry::read(machine, &bios) };
        let mut wanted: Vec<Wanted> = Vec::new();
        for Wanted { name, mut value } in found {
            if let Ok(Some(registry)) = &registry {
                value = registry.respell(&name, &bios.current[&name], &value).unwrap_or(value);
            }
            match wanted.iter().find(|other| other.name == name) {
                None => wanted.push(Wanted { name, value }),
                Some(other) if other.value.eq_ignore_ascii_case(&value) => {}
                Some(other) => problems.push(format!(
                    "two attributes name the setting {name}, with the values {} and {value}; clear one of them",
                    other.value
                )),
            }
        }
        Self { bios, wanted, registry, problems }
    }

    fn read(machine: &mut Machine<'_>, desired: &Desired) -> Result<Self, CommandError> {
        let bios = Bios::read(machine)?;
        Ok(Self::new(machine, bios, desired))
    }

    fn outdated(&self) -> impl Iterator<Item = &Wanted> {
        self.wanted.iter().filter(|wanted| !wanted.is_current(&self.bios))
    }

    /// Returns a line for each setting that is not as desired, now or after the next boot.
    fn differences(&self, access: &Access) -> Vec<String> {
        let mut differences = self.problems.clone();
        for wanted @ Wanted { name, value } in &self.wanted {
            let current = text_of(&self.bios.current[name]);
            if wanted.is_current(&self.bios) {
                let pending = self.bios.pending_of(name).map(text_of);
                differences.extend(pending.map(|next| format!("{name} is {current}, but {next} after a reboot")));
                continue;
            }
            let note = if wanted.is_next(&self.bios) { " (pending until a reboot)" } else { "" };
            let reason = self.bios.rejection(name, access).map(|why| format!("; the BMC reports: {why}"));
            differences.push(format!("{name} is {current}, not {value}{note}{}", reason.unwrap_or_default()));
        }
        differences
    }

    /// Returns the values to send, if all of them are valid.
    fn changes(&self, machine: &mut Machine<'_>) -> Result<Map<String, Value>, CommandError> {
        if let Some(problem) = self.problems.first() {
            return Err(unchanged(problem));
        }
        let mut changes: Vec<_> = self.wanted.iter().filter(|wanted| !wanted.is_next(&self.bios)).collect();
        if changes.is_empty() && self.outdated().next().is_some() && Bios::lacks_job(machine)? {
            changes.extend(self.outdated());
        }
        let mut values = Map::new();
        for Wanted { name, value } in changes {
            let registry = self.registry.as_ref().map_err(Clone::clone)?;
            let typed = self.bios.typed_value(name, value, registry.as_ref());
            values.insert(name.clone(), typed.map_err(|why| unchanged(&format!("{name} {why}")))?);
        }
        Ok(values)
    }

    /// Returns what the next boot changes once the desired values are staged.
    fn report(&self) -> Vec<String> {
        let mut report = Vec::new();
        for wanted @ Wanted { name, value } in &self.wanted {
            if !wanted.is_current(&self.bios) {
                report.push(format!("{name}: {} -> {value} at the next boot", text_of(&self.bios.current[name])));
            } else if let Some(pending) = self.bios.pending_of(name) {
                report.push(format!("{name}: stays {value} instead of the pending {}", text_of(pending)));
            }
        }
        if report.is_empty() { vec!["nothing to change".to_owned()] } else { report }
    }
}

fn unchanged(why: &str) -> CommandError {
    CommandError::Refused(printable(&format!("nothing was changed: {why}")))
}

/// Reports the settings whose current or pending value is not the desired one.
pub(crate) fn drift(access: &Access, open: Open<'_, '_>) -> Result<Answer, CommandError> {
    let desired = Desired::of(access)?;
    if desired.0.is_empty() {
        return Ok(verdict(Vec::new()));
    }
    Ok(verdict(Review::read(&mut open()?, &desired)?.differences(access)))
}

/// Validates the desired values, and tells a job whether to stage them and whether to reboot.
pub(super) fn compare(access: &Access, open: Open<'_, '_>) -> Result<Answer, CommandError> {
    let desired = Desired::of(access)?;
    let mut found = Comparison {
        conformance: Conformance::Conforms,
        activation: Activation::Unneeded,
        checkpoint: String::new(),
        baseline: None,
    };
    if desired.0.is_empty() {
        return Ok(comparison(vec![NOTHING_DESIRED.to_owned()], &found, access));
    }
    let mut machine = open()?;
    let review = Review::read(&mut machine, &desired)?;
    if review.outdated().next().is_some() {
        found.conformance = Conformance::Pending;
        found.activation = Activation::Reboot;
    }
    if !review.changes(&mut machine)?.is_empty() {
        found.conformance = Conformance::Differs;
    }
    Ok(comparison(review.report(), &found, access))
}

/// Checks the settings after a boot. The exit status says whether further waiting may help.
pub(super) fn verify(access: &Access, open: Open<'_, '_>) -> Result<Answer, CommandError> {
    let review = Review::read(&mut open()?, &Desired::of(access)?)?;
    let differences = review.differences(access);
    if differences.is_empty() {
        return Ok(("the BIOS settings are as desired\n".to_owned(), 0));
    }
    // While a value may still be pending, the message may be from an earlier boot.
    let bios = &review.bios;
    let is_rejected = bios.shows_pending()
        && review.outdated().any(|wanted| !wanted.is_next(bios) && bios.rejection(&wanted.name, access).is_some());
    Ok((lines(differences), if is_rejected { CHANGE_REJECTED } else { 1 }))
}

/// Stages the values that would differ after the next boot. Nothing is sent unless all of them are valid.
pub(super) fn apply(desired: &Desired, open: Open<'_, '_>) -> Result<Answer, CommandError> {
    if desired.0.is_empty() {
        return Ok((format!("{NOTHING_DESIRED}\n"), 0));
    }
    let mut machine = open()?;
    let review = Review::read(&mut machine, desired)?;
    let values = review.changes(&mut machine)?;
    let mut report = review.report();
    if !values.is_empty() {
        review.bios.stage(&mut machine, &values)?;
        if matches!(review.registry, Ok(None)) {
            report.push("the BMC has no registry to validate the values with".to_owned());
        }
    }
    Ok((lines(report), 0))
}
