//! Translates the values that Confluent stores under the same name, but would misread.

use std::collections::BTreeSet;

use aws_lc_rs::digest::{SHA512, digest};
use collective_nodes::attributes::EVERYTHING;
use collective_nodes::noderange;
use collective_nodes::schema::{CANDIDATES, CONTROLLER, INDEX};
use collective_types::name::MemberName;
use collective_types::url::UrlParts;
use data_encoding::{BASE64, BASE64_NOPAD, HEXLOWER, HEXLOWER_PERMISSIVE};

/// The ports of IPMI and Redfish. Confluent can use no others.
const USUAL_PORTS: [&str; 2] = ["623", "443"];

/// Returns a value in Confluent's notation; `None` if it has that notation already, or cannot be translated.
pub(super) fn translate(attribute: &str, typed: &str, members: &BTreeSet<MemberName>) -> Option<String> {
    let translated = match attribute {
        CANDIDATES => candidates(typed, members),
        CONTROLLER => bmc_host(typed).map(str::to_owned),
        "pubkeys.tls" | "pubkeys.tls_hardwaremanager" => certificate_fingerprint(typed),
        // Confluent always numbers its nodes, and would let them inherit this word.
        INDEX if typed == "auto" => Some(String::new()),
        "pubkeys.ssh" => host_key_fingerprint(typed),
        _ => None,
    };
    translated.filter(|translated| translated != typed)
}

/// Returns the candidates as a list of names, because Confluent would resolve groups and patterns among its nodes.
///
/// `everything` becomes an empty value, with which each of Confluent's servers serves the node, whatever its name.
fn candidates(typed: &str, members: &BTreeSet<MemberName>) -> Option<String> {
    let parsed = noderange::parse(typed).ok()?;
    let is_everything = |word: &String| matches!(word.trim_start_matches('@'), EVERYTHING | "all");
    if parsed.united_words().is_some_and(|words| words.iter().any(is_everything)) {
        return Some(String::new());
    }
    // A name that is not a member here may be one of Confluent's servers.
    let names = match noderange::expand_names(&parsed) {
        Ok(names) if !parsed.words().iter().any(is_everything) => names,
        _ => noderange::expand_lenient(&parsed, members).ok()?.names,
    };
    // An empty list would allow all servers.
    (!names.is_empty()).then(|| names.join(","))
}

/// Returns the host in a BMC address, which may contain expressions. Returns `None` if the address has an unusual port
/// or a system ID, because the host alone would be another machine.
pub(super) fn bmc_host(address: &str) -> Option<&str> {
    // The colons and slashes within an expression separate nothing.
    let outline = without_expressions(address);
    let url = UrlParts::split(&outline);
    if url.redfish_system().is_some() || url.port.is_some_and(|port| !USUAL_PORTS.contains(&port)) {
        return None;
    }

    // Without a scheme, a slash does not begin a path.
    if url.scheme.is_none() && !url.path.is_empty() {
        return None;
    }

    // The outline has the same length as the address.
    let after_scheme = url.scheme.map_or(0, |scheme| scheme.len() + "://".len());
    let start = after_scheme + outline[after_scheme..].find(url.host)?;
    address.get(start..start + url.host.len())
}

/// Replaces each byte within braces by a letter.
fn without_expressions(text: &str) -> String {
    let mut outline = String::new();
    let mut is_within = false;
    for character in text.chars() {
        is_within = character == '{' || is_within && character != '}';
        if is_within { outline.push_str(&"x".repeat(character.len_utf8())) } else { outline.push(character) }
    }
    outline
}

pub(super) fn is_redfish_url(address: &str) -> bool {
    UrlParts::split(address).scheme.is_some_and(|scheme| !scheme.to_ascii_lowercase().contains("ipmi"))
}

/// Returns whether `hardwaremanagement.port` is a number that Confluent would ignore.
pub(super) fn is_unusual_port(port: &str) -> bool {
    port.parse::<u16>().is_ok() && !USUAL_PORTS.contains(&port)
}

/// Converts a fingerprint in hexadecimal or Base64 to `ALGORITHM$HEX`.
fn certificate_fingerprint(typed: &str) -> Option<String> {
    let encoded = typed.rsplit('$').next()?.trim();
    let bytes = HEXLOWER_PERMISSIVE.decode(encoded.replace(':', "").as_bytes());
    let bytes = bytes.or_else(|_| BASE64_NOPAD.decode(encoded.trim_end_matches('=').as_bytes())).ok()?;
    let bits = bytes.len() * 8;
    [256, 384, 512].contains(&bits).then(|| format!("sha{bits}${}", HEXLOWER.encode(&bytes)))
}

/// Converts a public key in OpenSSH's format to the fingerprint that Confluent stores.
fn host_key_fingerprint(typed: &str) -> Option<String> {
    let key = BASE64.decode(typed.split_whitespace().nth(1)?.as_bytes()).ok()?;
    Some(format!("sha512${}", HEXLOWER.encode(digest(&SHA512, &key).as_ref())))
}

#[cfg(test)]
mod tests {
    use super::*;

    fn translated(attribute: &str, typed: &str) -> Option<String> {
        translate(attribute, typed, &["mgt1", "mgt2", "edge"].map(|name| name.parse().expect("a name")).into())
    }

    #[test]
    fn candidates_become_a_list_of_servers() {
        for (typed, expected) in [
            ("everything", Some("")),
            ("mgt1,@everything", Some("")),
            ("everything,-edge", Some("mgt1,mgt2")),
            ("~mgt.", Some("mgt1,mgt2")),
            ("mgt[2-3]", Some("mgt2,mgt3")),
            ("mgt2,old", None),
            ("~gone.", None),
            ("mgt{n1%2+1}", None),
        ] {
            assert_eq!(translated(CANDIDATES, typed).as_deref(), expected, "{typed}");
        }
    }

    #[test]
    fn a_bmc_address_loses_only_what_does_not_select_the_machine() {
        for (typed, expected) in [
            ("10.0.1.1:623", Some("10.0.1.1")),
            ("10.0.{n1/4}.{n1:02d}:623", Some("10.0.{n1/4}.{n1:02d}")),
            ("https://bmc1/redfish/v1/", Some("bmc1")),
            ("redfish://[fd00::1]:443", Some("fd00::1")),
            ("10.0.1.1:6230", None),
            ("redfish://bmc1/redfish/v1/Systems/2", None),
            ("10.0.1.1/24", None),
            ("fe80::623%eth0", None),
            ("fd00::1:623", None),
        ] {
            assert_eq!(translated(CONTROLLER, typed).as_deref(), expected, "{typed}");
        }
    }

    #[test]
    fn a_fingerprint_names_its_algorithm() {
        let pin = "pubkeys.tls_hardwaremanager";
        let known = format!("sha256${}", "5a".repeat(32));
        assert_eq!(translated(pin, &"5A".repeat(32)), Some(known.clone()));
        assert_eq!(translated(pin, &BASE64.encode(&[0x5a; 32])), Some(known.clone()));
        assert_eq!(translated(pin, &"00".repeat(64)), Some(format!("sha512${}", "00".repeat(64))));
        assert_eq!(
            [translated(pin, &known), translated(pin, ""), translated("pubkeys.ssh", &known)],
            [None, None, None]
        );

        // The key is `abc`, whose digest is the first example of FIPS 180.
        let fingerprint = translated("pubkeys.ssh", "ssh-ed25519 YWJj root@n1").expect("a key");
        assert!(fingerprint.starts_with("sha512$ddaf35a193617aba"), "{fingerprint}");
    }
}
