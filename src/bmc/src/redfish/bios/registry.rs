//! The attribute registry of a BIOS, which says what each setting accepts.

use std::collections::{BTreeMap, BTreeSet};
use std::io::Read as _;

use flate2::read::GzDecoder;
use serde_json::Value;

use super::{Bios, is_same, text_of};
use crate::CommandError;
use crate::redfish::Machine;
use crate::redfish::document::{Fields as _, bare, id_of};
use crate::redfish::http::BODY_BYTES_MAX;

const REGISTRIES: &str = "/redfish/v1/Registries";
/// The two spellings of a value. The standard uses the first, and Supermicro the second.
const NAME: &str = "/ValueName";
const DISPLAY_NAME: &str = "/ValueDisplayName";

pub(crate) struct Registry {
    entries: BTreeMap<String, Value>,
    /// The settings that others make writable or read-only.
    dependent: BTreeSet<String>,
    /// Whether the BMC shows most settings by their display names.
    prefers_display_names: bool,
}

impl Registry {
    /// Returns none if the BMC does not serve it.
    pub(crate) fn read(machine: &mut Machine<'_>, bios: &Bios) -> Result<Option<Self>, CommandError> {
        let of_dell = format!("{}/BiosRegistry", bare(bios.resource.document().path));
        for path in location(machine, bios)?.into_iter().chain([of_dell]) {
            let body = machine.service.ask(&path)?.body;
            // An iLO compresses it even if the request forbids that.
            let mut unpacked = Vec::new();
            let is_packed = GzDecoder::new(&body[..]).take(BODY_BYTES_MAX).read_to_end(&mut unpacked).is_ok();
            let json: Value = serde_json::from_slice(if is_packed { &unpacked } else { &body }).unwrap_or_default();
            if let Some(mut registry) = Self::of(&json) {
                let evident = bios.current.iter().filter_map(|(name, value)| registry.evident_spelling(name, value));
                let (names, display_names): (Vec<_>, Vec<_>) = evident.partition(|spelling| *spelling == NAME);
                registry.prefers_display_names = display_names.len() > names.len();
                return Ok(Some(registry));
            }
        }
        Ok(None)
    }

    fn of(json: &Value) -> Option<Self> {
        let named = |entry: &Value| Some((entry.text("/AttributeName")?.to_owned(), entry.clone()));
        let entries: BTreeMap<_, _> = json.list("/RegistryEntries/Attributes").iter().filter_map(named).collect();
        let rules = json.list("/RegistryEntries/Dependencies").iter();
        let locks = rules.filter(|rule| rule.text("/Dependency/MapToProperty") == Some("ReadOnly"));
        let dependent = locks.filter_map(|rule| rule.text("/Dependency/MapToAttribute")).map(str::to_owned).collect();
        (!entries.is_empty()).then_some(Self { entries, dependent, prefers_display_names: false })
    }

    fn has(&self, name: &str, flag: &str) -> bool {
        self.entries.get(name).is_some_and(|entry| entry[flag] == true)
    }

    fn is_password(&self, name: &str) -> bool {
        self.entries.get(name).is_some_and(|entry| entry["Type"] == "Password")
    }

    /// Returns whether the value of a setting may be copied to other machines.
    pub(crate) fn is_shared(&self, name: &str) -> bool {
        !self.is_password(name)
            && ["ReadOnly", "Immutable", "IsSystemUniqueProperty"].iter().all(|flag| !self.has(name, flag))
    }

    fn values(&self, name: &str) -> &[Value] {
        self.entries.get(name).map_or(&[], |entry| entry.list("/Value"))
    }

    /// Returns the value of an enumeration that has this text in one of its two spellings.
    fn find(&self, name: &str, spelling: &str, text: &str) -> Option<&Value> {
        self.values(name).iter().find(|value| value.at(spelling).is_some_and(|own| is_same(own, text)))
    }

    /// Returns the spelling of a setting's current value; none if it fits both or neither.
    fn evident_spelling(&self, name: &str, current: &Value) -> Option<&'static str> {
        match [NAME, DISPLAY_NAME].map(|spelling| self.find(name, spelling, &text_of(current))) {
            [Some(_), None] => Some(NAME),
            [None, Some(_)] => Some(DISPLAY_NAME),
            _ => None,
        }
    }

    /// Returns the spelling in which the BMC shows and takes a setting.
    fn spelling(&self, name: &str, current: &Value) -> &'static str {
        let usual = if self.prefers_display_names && current.is_string() { DISPLAY_NAME } else { NAME };
        self.evident_spelling(name, current).unwrap_or(usual)
    }

    /// Returns the values of an enumeration, as the BMC spells them.
    pub(super) fn choices(&self, name: &str, current: &Value) -> Vec<String> {
        let spelling = self.spelling(name, current);
        self.values(name).iter().filter_map(|value| value.at(spelling).or(value.at(NAME))).map(text_of).collect()
    }

    /// Translates a value into the BMC's spelling; none if it has that already, or is not in the registry.
    pub(crate) fn respell(&self, name: &str, current: &Value, text: &str) -> Option<String> {
        let spelling = self.spelling(name, current);
        if self.find(name, spelling, text).is_some() {
            return None;
        }
        let other = if spelling == NAME { DISPLAY_NAME } else { NAME };
        self.find(name, other, text)?.at(spelling).map(text_of)
    }

    /// Checks all but the type and the choices. The error ends a sentence that begins with the name.
    pub(super) fn check(&self, name: &str, text: &str) -> Result<(), String> {
        let Some(entry) = self.entries.get(name) else { return Ok(()) };
        if self.is_password(name) {
            return Err("is a password, which an attribute must not hold".to_owned());
        }
        if self.has(name, "Immutable") || (self.has(name, "ReadOnly") && !self.dependent.contains(name)) {
            return Err("is read-only".to_owned());
        }
        let (size, bounds, unit) = match (entry.text("/Type"), text.trim().parse::<i64>()) {
            (Some("Integer"), Ok(number)) => (number, ["LowerBound", "UpperBound"], ""),
            (Some("String"), _) => (text.chars().count() as i64, ["MinLength", "MaxLength"], " characters long"),
            _ => return Ok(()),
        };
        match bounds.map(|bound| entry[bound].as_i64()) {
            [Some(least), _] if size < least => Err(format!("must be at least {least}{unit}, but is {text}")),
            [_, Some(most)] if size > most => Err(format!("must be at most {most}{unit}, but is {text}")),
            _ => Ok(()),
        }
    }
}

/// Returns where the service keeps the English registry that the BIOS names.
fn location(machine: &mut Machine<'_>, bios: &Bios) -> Result<Option<String>, CommandError> {
    let Some(wanted) = bios.resource.text("/AttributeRegistry") else { return Ok(None) };
    let Some(list) = machine.service.find(REGISTRIES)? else { return Ok(None) };
    let links = list.links("/Members");
    let stem = |name: &str| name.split('.').next().map(str::to_ascii_lowercase);
    let exact = links.iter().find(|link| id_of(link).eq_ignore_ascii_case(wanted));
    let Some(link) = exact.or_else(|| links.iter().find(|link| stem(id_of(link)) == stem(wanted))) else {
        return Ok(None);
    };
    let Some(file) = machine.service.find(link)? else { return Ok(None) };
    let places = file.list("/Location");
    let english = places.iter().find(|place| place.text("/Language").is_some_and(|it| it.starts_with("en")));
    Ok(english.or(places.first()).and_then(|place| place.link("/Uri")).map(str::to_owned))
}
