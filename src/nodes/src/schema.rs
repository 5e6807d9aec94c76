//! The attribute schema: the available attributes, their meaning and their valid values.
//!
//! Names and valid values are those of Confluent, so that its users and scripts can keep using them. A few attributes
//! of our own under `collective` control the manager election. Users may add any attribute under `custom`. Under `net`
//! and `power` a name may contain an instance: `net.eth0.switch` is described by `net.switch`.

pub mod address;
pub mod bmc_network;
pub mod bmc_password;
mod confluent;
mod definitions;
mod effect;
pub mod key_policy;
mod kind;

use std::collections::BTreeMap;
use std::sync::LazyLock;
use std::time::Duration;

use collective_types::name::AttributeName;

pub use self::confluent::is_unknown_to_confluent;
pub use self::definitions::DEFINITIONS;
pub use self::effect::{Effect, effect};
pub use self::kind::{Kind, kind};
use super::expression::Expression;
use super::interfaces::{self, links, names, routes};
use super::secrets;

/// The attribute with the preferred manager of a node.
pub const MANAGER: &str = "collective.manager";
/// The attribute with the members that may manage a node.
pub const CANDIDATES: &str = "collective.managercandidates";
/// The attribute that accepts the risk of a node that only one member may manage.
pub const SINGLE_MANAGER: &str = "collective.singlemanager";
/// The attribute with the address of a node's BMC.
pub const CONTROLLER: &str = "hardwaremanagement.manager";

/// The attribute with the unique number of a node.
pub const INDEX: &str = "id.index";

/// The prefix of the attributes that set the polling interval of a monitor. The action's name follows.
pub const MONITOR: &str = "collective.monitor.";
/// The value that disables a monitor for a node.
pub const MONITOR_OFF: &str = "off";
/// The shortest polling interval of a monitor.
pub const MONITOR_EVERY_MIN: Duration = Duration::from_secs(5);
/// The beginning of the attributes that name the services of a node. The name of a hook follows.
pub const SERVICE: &str = "collective.service.";
/// The attribute that sets how long a new manager waits for the services of a lost one to stop.
pub const SERVICE_TIMEOUT: &str = "collective.servicetimeout";

/// The beginning of the attributes with desired BIOS settings.
pub const BIOS: &str = "bios.";
/// The beginning of the attributes with the baseline of firmware versions.
pub const FIRMWARE: &str = "firmware.";

/// Maximum length of an attribute's value in bytes.
pub const VALUE_BYTES_MAX: usize = 64 * 1024;

const DNS_NAME_RULE: &str = "each part between dots has 1 to 63 letters, digits, underscores or inner dashes";

/// The family in which users may add attributes.
const CUSTOM: &str = "custom.";
/// The part of it for secrets.
pub const CUSTOM_SECRET: &str = "custom.nodesecret.";
/// The families whose values must be sealed before they may be stored.
const SEALED: [&str; 3] = ["secret.", "crypted.", CUSTOM_SECRET];
/// The families whose names may contain an instance.
const INSTANCED: [&str; 2] = ["net", "power"];
/// The family of scratch and swap partitions, whose names must contain an instance.
const DISK: &str = "disk.";
/// Confluent's short names.
const ALIASES: [(&str, &str); 5] = [
    ("bmc", "hardwaremanagement.manager"),
    ("bmcuser", "secret.hardwaremanagementuser"),
    ("switchuser", "secret.hardwaremanagementuser"),
    ("bmcpass", "secret.hardwaremanagementpassword"),
    ("switchpass", "secret.hardwaremanagementpassword"),
];

/// One defined attribute.
#[derive(Debug, PartialEq, Eq)]
pub struct Definition {
    /// Its name, without an instance.
    pub name: &'static str,
    /// Its purpose, in one line.
    pub about: &'static str,
    /// Its valid values.
    pub values: Values,
}

/// The valid values of an attribute. Every attribute may also be blank, which hides an inherited value.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Values {
    /// Any text.
    Any,
    /// One of these words, in which `*` stands for any text.
    OneOf(&'static [&'static str]),
    /// Some of these words, separated by commas.
    SomeOf(&'static [&'static str]),
    /// `key=value` pairs with these keys, separated by commas.
    Keys(&'static [&'static str]),
    /// Yes or no.
    Boolean,
    /// Names of groups, separated by commas, in order of precedence.
    Groups,
    /// An IP address, perhaps with the length of its prefix, or the name of a host.
    Address,
    /// Addresses or names of hosts, separated by commas.
    Addresses,
    /// Host names, separated by commas or white space.
    HostNames,
    /// One DNS domain.
    Domain,
    /// DNS domains, separated by commas, semicolons or white space.
    Domains,
    /// A length of time, such as `30s`.
    Time,
    /// The polling interval of a monitor, or `off`.
    Interval,
    /// The MTU of an interface.
    Mtu,
    /// A VLAN ID, or the key of an InfiniBand partition.
    Vlan,
}

impl Values {
    /// Checks a value.
    ///
    /// Only the form of group names is checked; the caller must check whether the groups exist.
    ///
    /// # Errors
    /// The rule that the value violates, as the end of a sentence that starts with the value.
    pub fn check(self, value: &str) -> Result<(), String> {
        if value.is_empty() {
            return Ok(());
        }
        let words = || value.split(',').map(str::trim);
        match self {
            Self::OneOf(valid) if !valid.iter().any(|word| matches(word, value)) => {
                Err(format!("must be one of {}", valid.join(", ")))
            }
            Self::SomeOf(valid) if !words().all(|word| valid.contains(&word)) => {
                Err(format!("must be a comma-separated list of {}", valid.join(", ")))
            }
            Self::Keys(keys)
                if !words().all(|pair| pair.split_once('=').is_some_and(|(key, _)| keys.contains(&key))) =>
            {
                Err(format!("must be a comma-separated list of KEY=VALUE, with the keys {}", keys.join(", ")))
            }
            Self::Boolean if boolean(value).is_none() => Err("must be true or false".to_owned()),
            Self::Address => address::check(value),
            Self::Addresses => address::check_list(value),
            Self::HostNames if !names::split(value).all(names::is_dns_name) => {
                Err(format!("must be host names such as login or login.example.org; {DNS_NAME_RULE}"))
            }
            Self::Domain if !names::is_dns_name(value) => {
                Err(format!("must be one domain such as hpc.example.org; {DNS_NAME_RULE}"))
            }
            Self::Domains if !value.split(';').flat_map(names::split).all(names::is_dns_name) => {
                Err(format!("must be domains such as hpc.example.org; {DNS_NAME_RULE}"))
            }
            Self::Time if time(value).is_none() => Err("must be a duration of at most one day, such as 30s".to_owned()),
            Self::Interval if value != MONITOR_OFF && time(value).is_none_or(|every| every < MONITOR_EVERY_MIN) => {
                Err(format!("must be {MONITOR_OFF}, or a duration from 5s to one day, such as 1m"))
            }
            Self::Mtu if interfaces::mtu(value).is_none() => Err("must be an MTU from 68 to 65535".to_owned()),
            Self::Vlan if interfaces::vlan_id(value).is_none() && !is_partition_key(value) => {
                Err("must be a VLAN ID from 1 to 4094, or an InfiniBand partition key such as 0x8001".to_owned())
            }
            _ => Ok(()),
        }
    }
}

/// Returns whether a text is a partition key that cannot be a mistyped VLAN ID: `0x12`, or `8012` with the bit for full
/// membership.
fn is_partition_key(text: &str) -> bool {
    let is_marked = text.starts_with("0x") || text.starts_with("0X") || (text.len() == 4 && text.starts_with('8'));
    is_marked && links::partition_key(text).is_some()
}

/// Reads a length of time up to a day.
pub fn time(value: &str) -> Option<Duration> {
    humantime::parse_duration(value).ok().filter(|time| time.as_secs() <= 86_400)
}

/// Returns the prefix of an attribute that ends in the name of a monitor, service, BIOS setting or firmware component.
fn named_family(name: &str) -> Option<&'static str> {
    [MONITOR, SERVICE, BIOS, FIRMWARE].into_iter().find(|family| name.starts_with(family))
}

/// Parses the usual spellings of yes and no.
pub fn boolean(value: &str) -> Option<bool> {
    match value.to_ascii_lowercase().as_str() {
        "true" | "yes" | "y" | "on" | "1" | "enable" | "enabled" => Some(true),
        "false" | "no" | "n" | "off" | "0" | "disable" | "disabled" => Some(false),
        _ => None,
    }
}

/// Returns the full name of an attribute. `name` may be one of Confluent's short names, such as `bmc`.
pub fn canonical(name: &str) -> &str {
    ALIASES.iter().find(|(alias, _)| *alias == name).map_or(name, |(_, full)| full)
}

/// Returns the full name of an attribute for reading. `typed` may be its full name, a short name, or a word with which
/// only one defined name ends, such as `rack`.
///
/// For writing, only [`canonical`] applies here. The command line writes names in full and says so.
pub fn resolve(typed: &str) -> &str {
    match canonical(typed) {
        // Three attributes end with this word. This one contains the manager of the node.
        "manager" => "collective.manager",
        name => by_last_word(name).unwrap_or(name),
    }
}

/// Returns the only defined attribute whose name ends with that word; none for a word that is a name itself.
pub fn by_last_word(word: &str) -> Option<&'static str> {
    if is_pattern(word) || word.contains('.') || canonical(word) != word || definition(word).is_some() {
        return None;
    }
    let ends_with_word = |name: &str| name.rsplit('.').next() == Some(word) && !name.starts_with(DISK);
    let mut found = DEFINITIONS.iter().filter(|definition| ends_with_word(definition.name));
    let first = found.next()?;
    found.next().is_none().then_some(first.name)
}

/// Returns the definition of an attribute; none for unknown names and for those under `custom`.
pub fn definition(name: &str) -> Option<&'static Definition> {
    if name.starts_with(CUSTOM) {
        return None;
    }
    let exact = |name: &str| Some(&DEFINITIONS[position_of(name)?]);
    if let Some(family) = named_family(name).filter(|family| name.len() > family.len()) {
        return exact(&format!("{family}NAME"));
    }
    if let Some((instance, last)) = name.strip_prefix(DISK).and_then(|rest| rest.split_once('.')) {
        return if instance.is_empty() { None } else { exact(&format!("{DISK}NAME.{last}")) };
    }
    exact(name).or_else(|| {
        let (family, rest) = name.split_once('.')?;
        let (instance, last) = rest.rsplit_once('.')?;
        (INSTANCED.contains(&family) && !instance.is_empty()).then(|| exact(&format!("{family}.{last}")))?
    })
}

/// Returns the position in [`DEFINITIONS`] of the one with exactly this name. Every computed value needs it.
fn position_of(name: &str) -> Option<usize> {
    static POSITIONS: LazyLock<BTreeMap<&str, usize>> =
        LazyLock::new(|| DEFINITIONS.iter().enumerate().map(|(index, definition)| (definition.name, index)).collect());
    POSITIONS.get(name).copied()
}

/// Returns whether a name is an attribute: a defined one, or one under `custom`.
pub fn is_known(name: &str) -> bool {
    AttributeName::new(name).is_ok() && (name.starts_with(CUSTOM) || definition(name).is_some())
}

/// Returns whether a pattern with `*` can match attributes.
pub(crate) fn is_pattern_known(pattern: &str) -> bool {
    pattern.starts_with('*')
        || pattern.starts_with(CUSTOM)
        || matches(pattern, "custom.")
        || named_family(pattern).is_some()
        || pattern.starts_with(DISK)
        || INSTANCED.iter().any(|family| pattern.starts_with(&format!("{family}.")))
        || DEFINITIONS.iter().any(|definition| !is_sealed(definition.name) && matches(pattern, definition.name))
}

/// Returns whether a custom attribute is below another name: `custom.app.port` is below `custom.app`.
pub fn is_below(name: &str, above: &str) -> bool {
    above.starts_with(CUSTOM) && name.strip_prefix(above).is_some_and(|rest| rest.starts_with('.'))
}

/// Returns whether a name is a pattern for [`matches()`].
pub fn is_pattern(name: &str) -> bool {
    name.contains(['*', '?', '['])
}

/// Returns whether a name selects all attributes that start with it: `location`, or the instance `net.eth0`.
pub fn is_family(name: &str) -> bool {
    let begins = |definition: &Definition| definition.name.strip_prefix(name).is_some_and(|rest| rest.starts_with('.'));
    let is_instance = name.split_once('.').is_some_and(|(family, instance)| {
        let has_instances = INSTANCED.contains(&family) || name.starts_with(DISK);
        has_instances && !instance.contains('.') && nearest_attribute(name).is_none()
    });
    !is_known(name) && !is_pattern(name) && (name == "custom" || is_instance || DEFINITIONS.iter().any(begins))
}

/// Returns whether values of this attribute must be sealed before they are stored.
pub fn is_sealed(name: &str) -> bool {
    SEALED.iter().any(|family| name.starts_with(family))
}

/// Returns whether a stored attribute is internal and never shown.
pub fn is_internal(name: &str) -> bool {
    name.starts_with('!')
}

/// Checks a new value of a known attribute, whichever command or file it comes from.
///
/// # Errors
/// The rule that the value violates, as the end of a sentence that starts with the value.
pub fn check_value(name: &str, value: &str) -> Result<(), String> {
    // A sealed value is a third longer.
    let longest = if is_sealed(name) { VALUE_BYTES_MAX / 2 } else { VALUE_BYTES_MAX };
    if value.len() > longest {
        return Err(format!("must not be longer than {longest} bytes"));
    }
    if value.chars().any(|c| c.is_control() && !matches!(c, '\n' | '\t')) {
        return Err("must not contain control characters".to_owned());
    }
    if is_sealed(name) {
        let is_hidden = value == secrets::HIDDEN;
        return if is_hidden { Err("is the placeholder for a hidden secret, not a value".to_owned()) } else { Ok(()) };
    }
    if name.starts_with(BIOS) && name.to_ascii_lowercase().ends_with("password") && !value.is_empty() {
        return Err("must not be stored: everybody can read BIOS settings, so they cannot hold passwords".to_owned());
    }
    // The value of an expression is known only after its evaluation.
    if value.contains('{') && matches!(Expression::parse(value), Ok(Some(_))) {
        return Ok(());
    }
    if holds_mac(name)
        && !value.is_empty()
        && (address::is_option(value) || address::hardware_addresses(value).is_empty())
    {
        return Err("is not a MAC address, such as 52:54:00:12:34:56".to_owned());
    }
    match definition(name) {
        Some(definition) if definition.name == "net.routes" => routes::parse(value).map(drop),
        _ if name == bmc_network::VLAN && value == bmc_network::UNTAGGED => Ok(()),
        // The name shows that this is InfiniBand, so any hexadecimal number is a partition key.
        Some(Definition { values: Values::Vlan, .. })
            if name.starts_with("net.ib") && links::partition_key(value).is_some() =>
        {
            Ok(())
        }
        Some(definition) => definition.values.check(value),
        None => Ok(()),
    }
}

/// Checks a value from a backup or the history. It accepts malformed addresses, names and numbers, which earlier
/// releases may have stored.
///
/// # Errors
/// The same as [`check_value`].
pub fn check_restored(name: &str, value: &str) -> Result<(), String> {
    let is_lenient = holds_addresses(name) || holds_mac(name) || holds_dns_names(name) || holds_number(name);
    check_value(if is_lenient { CUSTOM } else { name }, value)
}

fn holds_number(name: &str) -> bool {
    definition(name).is_some_and(|found| matches!(found.values, Values::Mtu | Values::Vlan))
}

fn holds_dns_names(name: &str) -> bool {
    definition(name).is_some_and(|found| matches!(found.values, Values::HostNames | Values::Domain | Values::Domains))
}

fn holds_mac(name: &str) -> bool {
    name.starts_with("net.") && name.ends_with(".hwaddr")
}

/// Returns whether a stored address must not be passed to a program, which would take it for an option.
pub fn is_unsafe_address(name: &str, value: &str) -> bool {
    address::is_option(value) && holds_addresses(name)
}

fn holds_addresses(name: &str) -> bool {
    definition(name).is_some_and(|found| matches!(found.values, Values::Address | Values::Addresses))
}

/// Returns the defined attribute with the most similar name, if one is similar enough.
///
/// An instance is kept: for `net.eth0.swich` it returns `net.eth0.switch`.
pub fn nearest_attribute(name: &str) -> Option<String> {
    if let Some((family, rest)) = name.split_once('.')
        && let Some((instance, last)) = rest.rsplit_once('.')
        && INSTANCED.contains(&family)
    {
        let prefix = format!("{family}.");
        let found = nearest(last, DEFINITIONS.iter().filter_map(|definition| definition.name.strip_prefix(&prefix)))?;
        return Some(format!("{family}.{instance}.{found}"));
    }
    let near = nearest(name, DEFINITIONS.iter().map(|definition| definition.name));
    near.or_else(|| by_last_word(name)).map(str::to_owned)
}

/// Suggests an attribute for an unknown name. It also corrects short names: `rakc` gives `location.rack`. For a name
/// that suggests a secret, the result is always an encrypted attribute.
pub fn meant_attribute(name: &str) -> Option<String> {
    let letters = secrets::names::words(name).concat();
    if ["bmcpass", "bmcpassword", "ipmipass", "ipmipassword"].iter().any(|ending| letters.ends_with(ending)) {
        return Some(bmc_password::CURRENT.to_owned());
    }
    match letters.as_str() {
        "ip" | "ipaddr" | "ipaddress" | "ipv4" => return Some("net.ipv4_address".to_owned()),
        "mac" | "macaddr" | "macaddress" => return Some("net.hwaddr".to_owned()),
        "password" | "passwd" => return Some(bmc_password::CURRENT.to_owned()),
        "user" | "username" => return Some(resolve("bmcuser").to_owned()),
        "gateway" => return Some("net.ipv4_gateway".to_owned()),
        "method" | "mgt" | "bmcmethod" | "bmcprotocol" => return Some("hardwaremanagement.method".to_owned()),
        _ => {}
    }
    let last_words = DEFINITIONS.iter().filter_map(|definition| definition.name.rsplit('.').next());
    let words = last_words.chain(ALIASES.map(|(alias, _)| alias)).filter(|word| resolve(word) != *word);
    // Any word of two letters is near to `u`.
    let short =
        || nearest(name, words).filter(|word| word.len() > 2 && name.len() > 2).map(|word| resolve(word).to_owned());
    match nearest_attribute(name).or_else(short) {
        Some(meant) if is_sealed(&meant) => Some(meant),
        meant => secrets::names::secret_attribute(name).or(meant),
    }
}

/// Returns the name that differs from `name` in letter case only, or else the one with the fewest edits from it, if
/// these are at most a third of its letters.
///
/// If several are equally close, the first is returned, so the result is the same everywhere.
pub fn nearest<'a>(name: &str, among: impl IntoIterator<Item = &'a str>) -> Option<&'a str> {
    let mut edits_max = (name.chars().count() / 3).max(1);
    let mut found = None;
    let mut rows = Rows::default();
    for candidate in among {
        if candidate.eq_ignore_ascii_case(name) {
            return Some(candidate);
        }
        if candidate.len().abs_diff(name.len()) > edits_max {
            continue;
        }
        let edits = edits(name.as_bytes(), candidate.as_bytes(), &mut rows);
        if edits <= edits_max {
            found = Some(candidate);
            // From now on only a better one counts.
            edits_max = edits - 1;
        }
    }
    found
}

/// Like [`nearest`], for the names of nodes, groups and members. Another number means another machine, not a typing
/// error: `n4` is never suggested for `n49`, but `n1` is for `n01`. Nor is `n1` for `x1`, which has too few letters to
/// judge by.
pub fn nearest_name<'a>(name: &str, among: impl IntoIterator<Item = &'a str>) -> Option<&'a str> {
    fn numbers(name: &str) -> impl Iterator<Item = &str> {
        let digits = name.split(|letter: char| !letter.is_ascii_digit()).filter(|digits| !digits.is_empty());
        digits.map(|digits| digits.trim_start_matches('0'))
    }
    fn letters(name: &str) -> impl Iterator<Item = char> {
        name.chars().filter(char::is_ascii_alphabetic).map(|letter| letter.to_ascii_lowercase())
    }
    let is_short = letters(name).count() < 3;
    let may_be_meant =
        |other: &&str| numbers(other).eq(numbers(name)) && (!is_short || letters(other).eq(letters(name)));
    nearest(name, among.into_iter().filter(may_be_meant))
}

/// The last rows of a table of edits. They are reused, so that a hundred thousand names need no new allocations.
#[derive(Default)]
struct Rows {
    above: Vec<usize>,
    last: Vec<usize>,
    next: Vec<usize>,
}

/// Counts the insertions, deletions, substitutions and swaps of neighbours between two texts (Damerau 1964).
fn edits(from: &[u8], to: &[u8], rows: &mut Rows) -> usize {
    let same = from.iter().zip(to).take_while(|(a, b)| a == b).count();
    let (from, to) = (&from[same..], &to[same..]);
    let same = from.iter().rev().zip(to.iter().rev()).take_while(|(a, b)| a == b).count();
    let (from, to) = (&from[..from.len() - same], &to[..to.len() - same]);
    rows.last.clear();
    rows.last.extend(0..=to.len());
    for (i, a) in from.iter().enumerate() {
        rows.next.clear();
        rows.next.push(i + 1);
        for (j, b) in to.iter().enumerate() {
            let mut least = (rows.last[j] + usize::from(a != b)).min(rows.last[j + 1] + 1).min(rows.next[j] + 1);
            if i > 0 && j > 0 && *a == to[j - 1] && from[i - 1] == *b {
                least = least.min(rows.above[j - 1] + 1);
            }
            rows.next.push(least);
        }
        std::mem::swap(&mut rows.above, &mut rows.last);
        std::mem::swap(&mut rows.last, &mut rows.next);
    }
    rows.last[to.len()]
}

/// Returns whether a name matches a pattern of a shell: `*` stands for any characters, `?` for one, `[a-c]` for one of
/// these and `[!a-c]` for any other one.
///
/// The time is linear in the pattern for each star, because a mismatch only returns to the last star.
pub fn matches(pattern: &str, name: &str) -> bool {
    let (pattern, name) = (pattern.as_bytes(), name.as_bytes());
    let (mut p, mut n) = (0, 0);
    let mut retry = None;
    while n < name.len() {
        if p < pattern.len() && pattern[p] == b'*' {
            retry = Some((p, n));
            p += 1;
        } else if let Some(length) = fits_one(&pattern[p..], name[n]) {
            p += length;
            n += 1;
        } else if let Some((star, taken)) = retry {
            retry = Some((star, taken + 1));
            p = star + 1;
            n = taken + 1;
        } else {
            return false;
        }
    }
    pattern[p..].iter().all(|byte| *byte == b'*')
}

/// Returns how many bytes of a pattern stand for its first character, if that may be this one.
fn fits_one(pattern: &[u8], byte: u8) -> Option<usize> {
    let first = *pattern.first()?;
    let is_negated = pattern.get(1) == Some(&b'!');
    let start = 1 + usize::from(is_negated);
    // A bracket right at the start of a set is one of its characters; a set that is never closed is literal text.
    let end = if first == b'[' { pattern.iter().skip(start + 1).position(|end| *end == b']') } else { None };
    let Some(end) = end.map(|end| start + 1 + end) else { return (first == b'?' || first == byte).then_some(1) };
    let (mut rest, mut is_in) = (&pattern[start..end], false);
    while let Some((from, others)) = rest.split_first() {
        (is_in, rest) = match others {
            [b'-', to, others @ ..] => (is_in || (*from..=*to).contains(&byte), others),
            _ => (is_in || *from == byte, others),
        };
    }
    (is_in != is_negated).then_some(end + 1)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn every_definition_is_reachable_unique_and_explained() {
        let families = [
            "bios",
            "collective",
            "console",
            "crypted",
            "deployment",
            "discovery",
            "disk",
            "dns",
            "enclosure",
            "firmware",
            "groups",
            "hardwaremanagement",
            "id",
            "info",
            "location",
            "net",
            "ntp",
            "power",
            "pubkeys",
            "secret",
            "snmp",
            "ssh",
            "trusted",
            "type",
        ];
        let mut seen = std::collections::BTreeSet::new();
        for found in DEFINITIONS {
            assert!(seen.insert(found.name), "{} is defined twice", found.name);
            assert!(is_known(found.name), "{}", found.name);
            assert!(!found.about.is_empty() && !found.about.ends_with('.'), "{}", found.name);
            assert!(families.contains(&found.name.split('.').next().unwrap_or_default()), "{}", found.name);
        }
        assert_eq!(DEFINITIONS.len(), 115);
    }

    #[test]
    fn an_instance_may_stand_in_the_middle_of_a_network_name() {
        assert_eq!(definition("net.eth0.switch").map(|found| found.name), Some("net.switch"));
        assert_eq!(definition("net.eth0.100.mtu").map(|found| found.name), Some("net.mtu"));
        assert_eq!(definition("power.psu1.outlet").map(|found| found.name), Some("power.outlet"));
        assert!(definition("location.x.rack").is_none());
        assert!(definition("net.eth0.colour").is_none());
        assert!(is_known("custom.owner") && is_known("custom.a.b"));
        assert!(!is_known("custom.") && !is_known("custom") && !is_known("!manager"));
    }

    #[test]
    fn values_are_checked_and_a_blank_is_always_valid() {
        assert!(check_value("console.logging", "full").is_ok());
        assert!(check_value("console.logging", "").is_ok());
        assert_eq!(
            check_value("console.logging", "loud"),
            Err("must be one of full, memory, interactive, none".to_owned())
        );
        assert!(check_value("discovery.policy", "pxe,open").is_ok());
        assert!(check_value("discovery.policy", "pxe,closed").is_err());
        assert!(check_value("discovery.passwordrules", "expiration=no,reuse=yes").is_ok());
        assert!(check_value("discovery.passwordrules", "expiry=no").is_err());
        assert!(check_value("net.eth0.bootable", "yes").is_ok());
        assert!(check_value("net.eth0.bootable", "enable").is_ok());
        assert!(check_value("net.eth0.bootable", "perhaps").is_err());
        assert!(check_value("deployment.encryptboot", "tpm2:pcrs=7").is_ok());
        assert!(check_value("deployment.encryptboot", "tpm1").is_err());
        assert!(check_value("hardwaremanagement.manager", "10.0.0.300").is_err());
        assert!(check_value("net.eth0.ipv4_address", "10.0.0.{n1+300}").is_ok(), "known once it is worked out");
        assert!(check_value("ntp.servers", "10.0.0.1,10.0.0.2").is_ok());
        assert!(check_value("custom.x", "a\0b").is_err());
        assert!(check_value("custom.x", &"x".repeat(VALUE_BYTES_MAX + 1)).is_err());
    }

    #[test]
    fn an_invalid_mtu_or_vlan_id_is_refused_unless_it_is_restored() {
        for (name, valid, invalid) in [
            ("net.mtu", &["68", "65535", "{custom.mtu}"][..], &["67", "65536", "jumbo"][..]),
            ("net.a.vlan_id", &["1", "4094", "0x12", "8001"], &["0", "4095", "5000", "abc", "0x8000"]),
            ("net.ib0.vlan_id", &["7fff", "5000"], &["0", "storage"]),
        ] {
            for value in valid {
                assert_eq!(check_value(name, value), Ok(()), "{name}={value}");
            }
            for value in invalid {
                assert!(check_value(name, value).is_err() && check_restored(name, value).is_ok(), "{name}={value}");
            }
        }
    }

    #[test]
    fn each_exception_from_the_checks_holds_only_for_its_attribute_and_value() {
        for (name, value, is_valid) in [
            (bmc_network::VLAN, "0", true),
            (bmc_network::VLAN, "5000", false),
            ("net.a.vlan_id", "0X12", true),
            ("net.a.vlan_id", "8ab", false),
            ("net.ib0.mtu", "10", false),
            ("net.hostname", "a,-b", false),
            ("net.hostname", "a;b", false),
            ("dns.search", "a;b", true),
            ("dns.search", "a;-b", false),
        ] {
            assert_eq!(check_value(name, value).is_ok(), is_valid, "{name}={value}");
        }
        assert!(check_restored("deployment.secureboot", "perhaps").is_err());
    }

    #[test]
    fn every_key_policy_needs_an_approval_unless_it_trusts_the_first_key() {
        assert_eq!(["", "tofu", "automatic"].map(key_policy::needs_approval), [false; 3]);
        assert_eq!(["manual", "ca", "ca-only", "unknown"].map(key_policy::needs_approval), [true; 4]);
    }

    #[test]
    fn a_mistyped_name_gets_a_suggestion() {
        assert_eq!(nearest_attribute("location.rak").as_deref(), Some("location.rack"));
        assert_eq!(nearest_attribute("colective.manager").as_deref(), Some("collective.manager"));
        assert_eq!(nearest_attribute("net.eth0.swich").as_deref(), Some("net.eth0.switch"));
        assert_eq!(nearest_attribute("rack").as_deref(), Some("location.rack"));
        assert_eq!(nearest_attribute("entirely.other"), None);
        for (typed, meant) in [
            ("rakc", "location.rack"),
            ("Serial", "id.serial"),
            ("bcm", CONTROLLER),
            ("MAC", "net.hwaddr"),
            ("ip", "net.ipv4_address"),
        ] {
            assert_eq!(meant_attribute(typed).as_deref(), Some(meant));
        }
        assert_eq!((meant_attribute("owner"), meant_attribute("ou")), (None, None));
        assert_eq!(nearest("rack9", ["rack1", "rack10", "storage"]), Some("rack1"));
        assert_eq!(nearest_name("rack9", ["rack1", "rack10"]), None, "another number is another thing");
        assert_eq!(nearest_name("x1", ["n1"]), None);
        assert_eq!(nearest_name("n01", ["n11", "n1"]), Some("n1"));
        assert_eq!(nearest("MGT2", ["mgt1", "mgt2"]), Some("mgt2"), "letter case is no difference");
        assert_eq!(nearest("rakc1", ["rock3", "rack1"]), Some("rack1"), "two letters were swapped");
    }

    #[test]
    fn the_name_proposed_for_a_secret_is_encrypted() {
        for (typed, meant) in [
            ("secret.munge", "custom.nodesecret.munge"),
            ("Secrte.munge", "custom.nodesecret.munge"),
            ("nodesecret.munge", "custom.nodesecret.munge"),
            ("secret.file", "custom.nodesecret.file"),
            ("crypted.luks", "custom.nodesecret.luks"),
            ("api_token", "custom.nodesecret.api_token"),
            ("net.eth0.psk", "custom.nodesecret.net.eth0.psk"),
            ("sshkey", "custom.nodesecret.sshkey"),
            ("munge_key", "custom.nodesecret.munge_key"),
            ("bmc_password", bmc_password::CURRENT),
            ("secret.bmcpassword", bmc_password::CURRENT),
            ("bmcpas", bmc_password::CURRENT),
            ("hardwaremanagement.password", bmc_password::CURRENT),
            ("hardwaremanagement.pasword", "custom.nodesecret.hardwaremanagement.pasword"),
            ("discovery.passwordrule", "discovery.passwordrules"),
        ] {
            assert_eq!(meant_attribute(typed).as_deref(), Some(meant), "{typed}");
        }
    }

    #[test]
    fn a_star_stands_for_any_run_of_characters() {
        for (pattern, name) in [("*", "x"), ("net.*switch", "net.eth0.switch"), ("a*b*c", "aXbbYc"), ("a*", "a")] {
            assert!(matches(pattern, name), "{pattern} {name}");
        }
        for (pattern, name) in [
            ("location.[ru]*", "location.rack"),
            ("location.[!ru]*", "location.room2"),
            ("net.eth[0-3].ip", "net.eth2.ip"),
        ] {
            assert_eq!(matches(pattern, name), !pattern.contains('!'), "{pattern} {name}");
        }
        for (pattern, name) in [("ra?k", "rack"), ("[]x]a", "]a"), ("[a", "[a"), ("x[!a]y", "xby"), ("[!]", "[!]")] {
            assert!(matches(pattern, name), "{pattern} {name}");
        }
        for (pattern, name) in [
            ("[a-c]", "d"),
            ("[!a-c]", "b"),
            ("ra?k", "rak"),
            ("[]", "x"),
            ("a", "ab"),
            ("*b", "ba"),
            ("a*b*c", "abb"),
            ("", "x"),
        ] {
            assert!(!matches(pattern, name), "{pattern} {name}");
        }
    }

    #[test]
    fn aliases_resolve_to_full_attribute_names() {
        assert_eq!(canonical("bmc"), "hardwaremanagement.manager");
        assert!(is_sealed(canonical("bmcpass")));
        assert_eq!(canonical("location.u"), "location.u");
    }

    #[test]
    fn a_prefix_selects_all_attributes_below_it() {
        for name in ["location", "net.pxe", "net.eth0", "secret", "custom", "power.a"] {
            assert!(is_family(name), "{name}");
        }
        for name in ["locaton", "net.swich", "net.eth0.swich", "location.rack", "groups", "custom.x", "l", "net.*"] {
            assert!(!is_family(name), "{name}");
        }
    }

    #[test]
    fn a_read_may_name_an_attribute_by_its_last_component() {
        for (typed, meant) in [
            ("bmc", "hardwaremanagement.manager"),
            ("manager", "collective.manager"),
            ("rack", "location.rack"),
            ("groups", "groups"),
            ("type", "type"),
            ("net.eth0.switch", "net.eth0.switch"),
            ("custom.rack", "custom.rack"),
            ("mana*", "mana*"),
            ("nosuch", "nosuch"),
        ] {
            assert_eq!(resolve(typed), meant, "{typed}");
        }
        assert_eq!(canonical("rack"), "rack", "who writes has to be exact");
    }
}
