//! `bmc record`: saves the documents of a BMC by their paths, so that a fault can be reproduced without the hardware.
//!
//! Only the texts of known properties are kept. In those, secrets and identifiers are replaced, too. Equal values get
//! equal replacements, so links still work.

use std::collections::{BTreeMap, VecDeque};
use std::net::IpAddr;
use std::time::{Duration, Instant};

use serde_json::{Map, Value, json};

use super::document::{bare, plain};
use super::service::{ROOT, Service};
use crate::{Access, Answer, CommandError};

const DOCUMENTS_MAX: usize = 5_000;
const WITHIN: Duration = Duration::from_secs(900);
/// How many entries of a log are read by their links.
const ENTRIES_MAX: usize = 50;
/// Parts of the paths that no command reads, or whose documents are about people and keys.
const SKIPPED: [&str; 12] = [
    "schemas",
    "registries",
    "metadata",
    "sessions",
    "account",
    "certificate",
    "license",
    "eventservice",
    "attributes",
    "telemetry",
    "secureboot",
    "/bios",
];
/// Parts of the names of properties that identify a machine, a site or a person, or are secret.
const PRIVATE: [&str; 25] = [
    "guid",
    "license",
    "street",
    "serial",
    "uuid",
    "assettag",
    "servicetag",
    "servicecode",
    "sku",
    "hostname",
    "fqdn",
    "domain",
    "username",
    "password",
    "token",
    "secret",
    "community",
    "keystring",
    "durablename",
    "wwn",
    "wwpn",
    "contact",
    "postal",
    "email",
    "nodeid",
];
/// The endings of the names of properties whose texts describe a product or a state, and neither a site nor a person.
const HARMLESS: &str = "action actioninfo allowablevalues architecture class code context created date datetime \
    description enabled etag family format health healthrollup id label led link manufacturer message messageargs \
    method mode model name offset origin partnumber policy producer product protocol resolution revision severity slot \
    socket state status string supported target technology time timestamp type types unit units uri use vendor \
    version";
/// The objects that describe where a machine is, or who is responsible for it.
const PERSONAL: [&str; 4] = ["postaladdress", "contacts", "physicaladdress", "placement"];
/// Stands for a text that is not known to be harmless.
const OMITTED: &str = "OMITTED";
/// A shorter value is replaced only as a whole, because it may be part of a word by chance.
const EMBEDDED_CHARS_MIN: usize = 5;

pub(crate) fn record(access: &Access) -> Result<Answer, CommandError> {
    let mut service = Service::connect(access)?;
    // This also shows a wrong password, which the root does not need.
    service.get(super::SYSTEMS)?;
    let began = Instant::now();
    let (mut tree, mut unread) = (Map::new(), Vec::new());
    let mut queue = VecDeque::from([ROOT.to_owned(), super::SYSTEMS.to_owned()]);
    while let Some(path) = queue.pop_front() {
        let path = bare(&path).to_owned();
        let is_skipped =
            !path.starts_with("/redfish/") || SKIPPED.iter().any(|part| path.to_lowercase().contains(part));
        if is_skipped || tree.contains_key(&path) || unread.contains(&path) {
            continue;
        }
        let has_room = tree.len() < DOCUMENTS_MAX && began.elapsed() < WITHIN;
        let Some(found) = has_room.then(|| service.find(&path).ok().flatten()).flatten() else {
            unread.push(path);
            continue;
        };
        let mut document = found.document().json.clone();
        if path.ends_with("/Entries")
            && let Some(Value::Array(entries)) = document.get_mut("Members")
        {
            entries.truncate(ENTRIES_MAX);
        }
        visit(&mut document, "", &mut |name, text| queue.extend((name == "@odata.id").then(|| text.clone())));
        tree.insert(path, document);
    }
    let recording = anonymized(json!({ "about": "A recorded BMC.", "tree": tree, "unread": unread }), access);
    Ok((format!("{recording:#}\n"), 0))
}

/// Calls a function for each text, with the name of its property.
fn visit(value: &mut Value, name: &str, on_text: &mut impl FnMut(&str, &mut String)) {
    match value {
        Value::String(text) => on_text(name, text),
        Value::Array(items) => items.iter_mut().for_each(|item| visit(item, name, on_text)),
        Value::Object(entries) => entries.iter_mut().for_each(|(name, entry)| visit(entry, name, on_text)),
        _ => {}
    }
}

pub(super) fn anonymized(mut recording: Value, access: &Access) -> Value {
    let mut private = vec![access.password.clone(), access.user.clone(), access.host.clone()];
    private.extend(addresses_in_names(&recording));
    visit(&mut recording, "", &mut |name, text| {
        let name = plain(name);
        if (name == "sn" || PRIVATE.iter().any(|part| name.contains(part)))
            && !name.contains("odata")
            && !name.contains("allowable")
        {
            private.push(text.trim().to_owned());
        }
        // A firmware version may look like an IP address.
        if !name.contains("version") {
            private.extend(addresses_in(text));
        }
    });
    private.retain(|text| !is_placeholder(text));
    let spellings: Vec<_> = private.iter().flat_map(|text| other_spellings(text)).collect();
    private.extend(spellings);
    let mut replacements = BTreeMap::new();
    for text in private {
        let number = replacements.len() + 1;
        let replacement = replacement_of(&text, number);
        replacements.entry((std::cmp::Reverse(text.len()), text.to_ascii_lowercase())).or_insert(replacement);
    }
    let is_replaced = |text: &str| replacements.keys().any(|(_, old)| old.eq_ignore_ascii_case(text.trim()));
    if let Some(tree) = recording.get_mut("tree") {
        omit_unknown(tree, true, &is_replaced);
    }
    let replace = |text: &mut String| {
        for ((_, old), new) in &replacements {
            let lower = text.to_ascii_lowercase();
            if old.len() >= EMBEDDED_CHARS_MIN || *old == lower {
                let places: Vec<_> = lower.match_indices(old.as_str()).map(|(at, _)| at).collect();
                places.into_iter().rev().for_each(|at| text.replace_range(at..at + old.len(), new));
            }
        }
    };
    visit(&mut recording, "", &mut |_, text| replace(text));
    rename_properties(&mut recording, &replace);
    recording
}

/// Omits each text that is neither of a harmless property nor replaced as a whole. Of a URL, it omits the query.
fn omit_unknown(value: &mut Value, is_harmless: bool, is_replaced: &impl Fn(&str) -> bool) {
    match value {
        // Placeholders such as 0.0.0.0 or N/A say something about the BMC.
        Value::String(text) if is_replaced(text) || is_placeholder(text) => {}
        Value::String(text) if !is_harmless => OMITTED.clone_into(text),
        Value::String(text) if text.contains("://") => text.truncate(text.find('?').unwrap_or(text.len())),
        Value::Array(items) => items.iter_mut().for_each(|item| omit_unknown(item, is_harmless, is_replaced)),
        Value::Object(entries) => {
            for (name, entry) in entries {
                let name = plain(name);
                if PERSONAL.contains(&name.as_str()) {
                    visit(entry, "", &mut |_, text| OMITTED.clone_into(text));
                } else {
                    omit_unknown(entry, is_harmless_name(&name), is_replaced);
                }
            }
        }
        _ => {}
    }
}

fn is_harmless_name(name: &str) -> bool {
    // Such a name or ID is that of a host, an account or a key.
    let is_of_site = ["server", "host", "user", "key", "client", "account"].iter().any(|part| name.contains(part));
    let is_identifier = name.ends_with("name") || name.ends_with("id") || name.ends_with("string");
    !(is_of_site && is_identifier) && HARMLESS.split_whitespace().any(|ending| name.ends_with(ending))
}

fn is_placeholder(text: &str) -> bool {
    text.chars().all(|sign| "0.:-Ff".contains(sign)) || ["na", "none", ""].contains(&&*plain(text))
}

/// Returns the addresses in the names of all properties, whatever their values are.
fn addresses_in_names(value: &Value) -> Vec<String> {
    match value {
        Value::Array(items) => items.iter().flat_map(addresses_in_names).collect(),
        Value::Object(entries) => {
            entries.iter().flat_map(|(name, entry)| [addresses_in(name), addresses_in_names(entry)].concat()).collect()
        }
        _ => Vec::new(),
    }
}

/// Changes the names of properties that are paths or addresses. Others may resemble a user name by chance.
fn rename_properties(value: &mut Value, replace: &impl Fn(&mut String)) {
    match value {
        Value::Array(items) => items.iter_mut().for_each(|item| rename_properties(item, replace)),
        Value::Object(entries) => {
            for (mut name, mut entry) in std::mem::take(entries) {
                if name.contains(|sign: char| sign == '/' || sign.is_ascii_digit()) {
                    replace(&mut name);
                }
                rename_properties(&mut entry, replace);
                entries.insert(name, entry);
            }
        }
        _ => {}
    }
}

/// Returns the MAC and IP addresses in a text, and the credentials and hosts of its URLs.
fn addresses_in(text: &str) -> Vec<String> {
    let words = text.split(|sign: char| !sign.is_ascii_hexdigit() && !".:-".contains(sign));
    let words = words.map(|word| word.trim_matches(['.', '-']));
    // An IPv4 address may have a port.
    let words = words.flat_map(|word| [word, word.split(':').next().unwrap_or_default()]);
    let addresses = words.filter(|word| is_hwaddr(word) || word.parse::<IpAddr>().is_ok());
    let urls = text.split("://").skip(1).filter_map(|rest| rest.split(['/', ' ']).next());
    addresses.chain(urls.filter(|host| !host.starts_with("0.0.0.0"))).map(str::to_owned).collect()
}

/// Returns a MAC address or UUID without its punctuation, and in groups of four digits.
fn other_spellings(text: &str) -> Vec<String> {
    let digits = text.replace([':', '-'], "");
    if digits.len() < 12 || !digits.bytes().all(|digit| digit.is_ascii_hexdigit()) {
        return Vec::new();
    }
    vec![format!("{}.{}.{}", &digits[..4], &digits[4..8], &digits[8..]), digits]
}

fn is_hwaddr(word: &str) -> bool {
    word.len() >= 17 && word.split([':', '-']).all(|pair| pair.len() == 2)
}

/// Returns a value of the same kind.
fn replacement_of(text: &str, number: usize) -> String {
    let (high, low) = (number >> 8 & 0xff, number & 0xff);
    match text.parse() {
        _ if is_hwaddr(text) => format!("02:{}{high:02x}:{low:02x}", "00:".repeat(text.len() / 3 - 2)),
        Ok(IpAddr::V4(_)) => format!("198.18.{high}.{low}"),
        Ok(IpAddr::V6(_)) => format!("2001:db8::{number:x}"),
        Err(_) if text.len() == 36 && text.matches('-').count() == 4 => {
            format!("5ec0ded0-0000-4000-8000-{number:012x}")
        }
        Err(_) => format!("REPLACED{number}"),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_the_texts_of_known_properties_are_kept() {
        let mut document = json!({
            "Model": "R650", "Status": {"Health": "OK"}, "NTPServers": ["time.example.org"],
            "Passphrase": "open sesame",
            "ImageUri": "https://files/a.iso?token=abc", "Oem": {"Phone": "555 0100", "ServerName": "payroll"},
            "Location": {"PostalAddress": {"City": "Leeds", "Name": "Head office"}},
        });
        omit_unknown(&mut document, true, &|_| false);
        let expected = json!({
            "Model": "R650", "Status": {"Health": "OK"}, "NTPServers": [OMITTED], "Passphrase": OMITTED,
            "ImageUri": "https://files/a.iso", "Oem": {"Phone": OMITTED, "ServerName": OMITTED},
            "Location": {"PostalAddress": {"City": OMITTED, "Name": OMITTED}},
        });
        assert_eq!(document, expected);
    }
}
