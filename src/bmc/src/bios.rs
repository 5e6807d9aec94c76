//! `bmc bios`: compares a node's BIOS settings with the desired ones, and prints or stages them.

mod changes;

use std::collections::BTreeMap;

use collective_types::bmc::output::{BiosSetting, NOT_READ};
use serde_json::Value;

pub(crate) use self::changes::drift;
use self::changes::{Review, apply, compare, verify};
use crate::desired::{Desired, attribute_key, find_name, plain};
use crate::model::{self, Line};
use crate::redfish::bios::{Bios, Registry, is_same, text_of};
use crate::redfish::{Machine, Open};
use crate::task::listed;
use crate::{Access, Answer, CommandError, lines, usage};

/// Parts of the names of settings that identify a machine.
const IDENTITY: [&str; 16] = [
    "serialnumber",
    "servicetag",
    "assettag",
    "productid",
    "macaddr",
    "routermac",
    "ipaddr",
    "ipv4address",
    "ipv6address",
    "iscsiname",
    "initiatorname",
    "targetname",
    "chapname",
    "chapid",
    "nqn",
    "servername",
];
const SECRETS: [&str; 4] = ["password", "passwd", "passphrase", "secret"];
/// A setting with one of these values is not a secret, even with a name such as `PasswordStatus`.
const TOGGLE_VALUES: [&str; 10] =
    ["enabled", "disabled", "enable", "disable", "locked", "unlocked", "on", "off", "yes", "no"];

pub(crate) fn run(words: &[&str], access: &Access, open: Open<'_, '_>) -> Result<Answer, CommandError> {
    match words {
        [] | ["show"] => show("", access, &mut open()?),
        ["show", selection] => show(selection, access, &mut open()?),
        ["compare"] => compare(access, open),
        ["verify"] => verify(access, open),
        ["apply"] => apply(&Desired::of(access)?, open),
        ["apply", assignments] => apply(&Desired::parse(assignments)?, open),
        _ => Err(usage(&format!("unknown command: bmc bios {}", words.join(" ")))),
    }
}

/// Returns the vendor's name and the current value of a setting that is not a secret.
fn setting<'b>(bios: &'b Bios, typed: &str) -> Option<(&'b str, &'b Value)> {
    let name = find_name(typed, bios.current.keys().map(String::as_str))?;
    Some((name, &bios.current[name])).filter(|(name, value)| !is_secret(name, value))
}

fn show(selection: &str, access: &Access, machine: &mut Machine<'_>) -> Result<Answer, CommandError> {
    let bios = Bios::read(machine)?;
    let (mut names, unmatched) = select(&bios, selection);
    names.retain(|name| !is_secret(name, &bios.current[*name]));
    if access.prints_assignments {
        if let Some(word) = unmatched.first() {
            return Err(CommandError::Refused(format!("no BIOS setting matches {word}")));
        }
        return Ok((assignments(&bios, &names, Registry::read(machine, &bios)?.as_ref()), 0));
    }
    let desired = Desired::of(access)?;
    let names: Vec<_> = names.into_iter().map(str::to_owned).collect();
    let Review { bios, wanted, .. } = Review::new(machine, bios, &desired);
    let wanted: BTreeMap<_, _> = wanted.iter().map(|it| (&it.name, it.value.as_str())).collect();
    let mut found = Vec::new();
    for (typed, value) in &desired.0 {
        if selection.is_empty() && setting(&bios, typed).is_none() {
            let text = format!("{typed}: no such setting (desired: {value})");
            let missing = BiosSetting {
                setting: typed.clone(),
                desired: Some(value.clone()),
                drifts: true,
                ..BiosSetting::default()
            };
            found.push(Line::Item { text, value: model::Value::Bios(missing) });
        }
    }
    found.extend(names.iter().map(|name| line(&bios, name, wanted.get(name).copied())));
    found.extend(unmatched.iter().map(|word| Line::Unread(format!("{NOT_READ}no BIOS setting matches {word}"))));
    Ok(listed(&found, unmatched.is_empty(), access))
}

/// Returns the settings that match a comma-separated list of names or substrings, and the items without a match.
fn select<'b, 's>(bios: &'b Bios, selection: &'s str) -> (Vec<&'b str>, Vec<&'s str>) {
    let all = || bios.current.keys().map(String::as_str);
    if selection.is_empty() {
        return (all().collect(), Vec::new());
    }
    let (mut names, mut unmatched) = (Vec::new(), Vec::new());
    for word in selection.split(',') {
        let before = names.len();
        match find_name(word, all()) {
            Some(name) => names.push(name),
            None => names.extend(all().filter(|name| plain(name).contains(&plain(word)))),
        }
        if names.len() == before {
            unmatched.push(word);
        }
    }
    names.sort_unstable();
    names.dedup();
    (names, unmatched)
}

fn line(bios: &Bios, name: &str, desired: Option<&str>) -> Line {
    let current = &bios.current[name];
    let pending = bios.pending_of(name).map(text_of);
    let mut text = format!("{name}: {}", text_of(current));
    text.extend(pending.as_ref().map(|pending| format!(" (pending: {pending})")));
    match desired {
        Some(desired) if is_same(current, desired) => text += " (as desired)",
        Some(desired) => text += &format!(" (desired: {desired})"),
        None => {}
    }

    let setting = BiosSetting {
        setting: name.to_owned(),
        current: Some(text_of(current)),
        pending,
        desired: desired.map(str::to_owned),
        drifts: desired.is_some_and(|desired| !is_same(current, desired)),
        identifies_machine: identifies_machine(name, current),
    };
    Line::Item { text, value: model::Value::Bios(setting) }
}

/// Returns `NAME=VALUE` for the settings that other machines may share.
fn assignments(bios: &Bios, names: &[&str], registry: Option<&Registry>) -> String {
    let is_shared = |name: &&&str| {
        let is_writable = registry.map_or_else(|| !looks_read_only(name), |registry| registry.is_shared(name));
        is_writable && !identifies_machine(name, &bios.current[**name])
    };
    let values = names.iter().filter(is_shared).map(|name| (attribute_key(name), text_of(&bios.current[*name])));
    lines(values.filter(|(_, value)| !value.is_empty()).map(|(name, value)| format!("{name}={value}")))
}

/// Returns whether a setting holds a password. Most BMCs report null for one.
fn is_secret(name: &str, value: &Value) -> bool {
    let is_text = value.as_str().is_some_and(|text| !TOGGLE_VALUES.contains(&plain(text).as_str()));
    value.is_null() || (is_text && SECRETS.iter().any(|part| plain(name).contains(part)))
}

fn identifies_machine(name: &str, value: &Value) -> bool {
    let words = plain(name);
    let is_named_so = name.ends_with("Ip") || name.ends_with("IP") || IDENTITY.iter().any(|part| words.contains(part));
    // Lenovo names the settings of a NIC after its MAC address, and boot orders list such addresses.
    is_named_so || has_address(name) || has_address(&text_of(value))
}

/// Returns whether a text contains a MAC address or a UUID, whose last part has twelve digits, too.
fn has_address(text: &str) -> bool {
    let parts: Vec<_> = text.split(|letter: char| !letter.is_ascii_alphanumeric()).collect();
    let is_hex = |part: &str, digits: usize| part.len() == digits && part.bytes().all(|byte| byte.is_ascii_hexdigit());
    parts.windows(6).any(|run| run.iter().all(|part| is_hex(part, 2)))
        || parts.iter().any(|part| is_hex(part.trim_start_matches("MAC"), 12))
}

/// Returns whether a setting's name suggests that it only describes the hardware. A registry is more reliable.
fn looks_read_only(name: &str) -> bool {
    ["version", "firmware", "brand", "modelname"].iter().any(|end| plain(name).ends_with(end))
}
