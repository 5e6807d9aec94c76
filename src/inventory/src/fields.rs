//! Maps the name of a column, key or variable, in any common spelling (`IPMI IPADDR`, `bmcAddress`), to an attribute.

use std::sync::LazyLock;

use collective_nodes::attributes::GROUPS;
use collective_nodes::schema::{self, CONTROLLER};
use deunicode::deunicode;

use super::secrets::words;
use super::values;

pub(super) use collective_import::NODE;
/// The default attribute for addresses. An address of the other IP version goes to the attribute of that version.
pub(super) const ADDRESS: &str = "net.ipv4_address";
pub(super) const HWADDR: &str = "net.hwaddr";
pub(super) const HOSTNAME: &str = "net.hostname";
pub(super) const METHOD: &str = "hardwaremanagement.method";
pub(super) const USER: &str = "secret.hardwaremanagementuser";
pub(super) const PASSWORD: &str = "secret.hardwaremanagementpassword";
/// The column for names that a file gives no heading, such as the keys in `{"n1": {...}}`.
pub(super) const KEY: &str = "(name)";
/// From this rank on, only a part of the column's name suggests that it holds names, as in `metadata.name`.
pub(super) const FAR: usize = 100;
/// Words in the names of columns whose addresses are those of something else.
pub(super) const OF_OTHERS: &str =
    "gateway gw mask netmask subnet dns ntp switch pdu router vip old last hypervisor parent docker0 virbr0";

/// The words that names of columns and keys consist of, each with its spellings.
const WORDS: &[(&str, &str)] = &[
    ("node", "node"),
    ("host", "host"),
    ("server", "server servidor serveur"),
    ("device", "device"),
    ("machine", "machine rechner"),
    ("computer", "computer pscomputer"),
    ("system", "system"),
    ("systemid", "systemid"),
    ("asset", "asset"),
    ("vm", "vm virtualmachine guest instance container"),
    ("name", "name nombre nom"),
    ("range", "range list"),
    ("inventory", "inventory"),
    ("dns", "dns"),
    ("fqdn", "fqdn"),
    ("short", "short"),
    ("display", "display"),
    ("group", "group groups gruppe gruppen partition partitions"),
    ("controller", "bmc ipmi ilo idrac drac xcc imm irmc cimc ilom"),
    ("management", "management mgmt oob outofband redfish pm"),
    ("power", "power"),
    ("ip", "ip ips ip4 ip6 ipv4 ipv6 ipaddr ipaddress ipaddresses address addresses addr adresse direccion"),
    ("mac", "mac macs hwaddr hwaddress hardwareaddress"),
    ("user", "user username login benutzer benutzername usuario utilisateur"),
    ("password", "password passwd passwort kennwort pass pw contrasena clave motdepasse mdp"),
    ("port", "port"),
    ("type", "type"),
    ("method", "method protocol"),
    ("nameserver", "nameserver nameservers dnsservers"),
    ("servers", "servers"),
    ("snmp", "snmp"),
    ("read", "ro"),
    ("community", "community"),
    ("ansible", "ansible"),
    ("mtu", "mtu"),
    ("gateway", "gateway"),
    ("switch", "switch"),
    ("vlan", "vlan"),
    ("id", "id"),
    ("rack", "rack cabinet schrank armario baie"),
    ("room", "room raum salle"),
    ("row", "row"),
    ("unit", "unit u ru"),
    ("position", "position uposition"),
    ("height", "height uheight"),
    ("serial", "serial sn servicetag seriennummer numerodeserie numerodiserie"),
    ("number", "number no nr"),
    ("model", "model modell modele modelo"),
    ("uuid", "uuid"),
    ("note", "note notes comment comments remark remarks kommentar bemerkung description"),
    ("pdu", "pdu"),
    ("outlet", "outlet"),
    // Words that only give an index or a position within an object.
    (
        "",
        "primary main internal default boot pxe nic interface interfaces networkdevices devicetype hardware bios \
         smbios",
    ),
    ("", "driver info details data properties parameters attributes metadata spec status labels nics tags"),
    ("", "information attrs vars variables facts dmi"),
];

/// The destinations of columns, each with its column names as unordered words. Among the names for the node column,
/// earlier ones are preferred.
const MEANINGS: &[(&str, &str)] = &[
    (
        NODE,
        "node, node range, node name, host name, host, name, server name, server, device name, device, machine name, \
         machine, computer name, computer, system name, vm name, vm, inventory host name, fqdn, dns name, \
         dns host name, asset name, display name",
    ),
    (GROUPS, "group, node group, host group"),
    (ADDRESS, "ip, host ip, node ip, server ip, ansible host"),
    (HWADDR, "mac, mac ip"),
    ("net.mtu", "mtu"),
    ("net.ipv4_gateway", "gateway"),
    ("dns.servers", "nameserver, dns server, dns servers, name servers"),
    ("net.switch", "switch, switch name"),
    ("net.bmc.switch", "controller switch, controller switch name"),
    ("net.bmc.switchport", "controller switch port"),
    ("net.switchport", "switch port"),
    ("net.vlan_id", "vlan, vlan id"),
    (
        CONTROLLER,
        "controller, controller ip, controller host, controller host name, management ip, power ip, \
         power management ip",
    ),
    ("hardwaremanagement.deviceid", "controller systemid, management systemid"),
    ("net.bmc.hwaddr", "controller mac, controller mac ip"),
    ("hardwaremanagement.port", "controller port, management port"),
    (METHOD, "controller method, management method, management type, power type, power management type"),
    (USER, "controller user, management user, power user, power management user"),
    (PASSWORD, "controller password, management password, power password, power management password"),
    ("secret.snmpcommunity", "snmp community, snmp read community"),
    ("location.rack", "rack, rack name"),
    ("location.room", "room"),
    ("location.row", "row, rack row"),
    ("location.u", "unit, rack unit, rack position, unit position, position"),
    ("location.height", "unit height, height"),
    ("id.serial", "serial, serial number"),
    ("id.model", "model, model number"),
    ("id.uuid", "uuid"),
    ("info.note", "note, user note"),
    ("power.pdu", "pdu"),
    ("power.outlet", "outlet"),
];

/// Returns where a column goes by its name, in any spelling: `IPMI IPADDR`, `bmcAddress`, `driver_info.ipmi_address`.
pub(super) fn column(name: &str) -> Option<&'static str> {
    if of_named_network(name).is_some() {
        return None;
    }
    // In xcat-inventory, the name of this object would make its rack a position.
    let name = name.strip_prefix("position_info.").unwrap_or(name);
    // These names are unambiguous at any depth, as in `extra.ipmi.address`.
    let is_plain = |found: &(&str, usize)| matches!(*found, (CONTROLLER, 1 | 4) | (USER | PASSWORD, 0));
    let is_own = || words(name).iter().all(|word| word != "custom" && OF_OTHERS.split(' ').all(|other| other != word));
    let ends = name.rmatch_indices('.').take(2).filter_map(|(at, _)| find(&name[at..]));
    find(name).or_else(|| ends.filter(is_plain).find(|_| is_own())).map(|(to, _)| to)
}

/// Returns where a column goes, and the rank of its name among those that mean the same.
fn find(name: &str) -> Option<(&'static str, usize)> {
    let (letters, mut words) = (plain(name), Vec::new());
    if letters.len() > 64 || !split(&letters, &mut words) {
        return None;
    }
    let without = |idle: &[&str]| {
        let words: Vec<&str> = words.iter().copied().filter(|word| !idle.contains(word)).collect();
        let is_same = |meant: &str| {
            meant.split(' ').all(|word| words.contains(&word))
                && words.iter().all(|word| meant.split(' ').any(|other| other == *word))
        };
        MEANINGS.iter().find_map(|(to, names)| Some((*to, names.split(", ").position(is_same)?)))
    };
    // Of `Hostname (short)` and `Hostname (FQDN)`, the short one is preferred.
    let long = if words.contains(&"fqdn") { FAR / 2 } else { 0 };
    let in_form = || without(&["fqdn", "short"]).filter(|(to, _)| *to == NODE).map(|(to, rank)| (to, rank + long));
    // After generic words are dropped, a column may map to an attribute, but never to the node name.
    let is_meant = |to: &str| to != NODE && (to != GROUPS || name.to_lowercase().ends_with(".groups"));
    let of_part = || without(&["", "device", "system", "server", "machine"]).filter(|(to, _)| is_meant(to));
    without(&[]).or_else(in_form).or_else(of_part)
}

/// Each word with each of its spellings, the longest spellings first.
static SPELLINGS: LazyLock<Vec<(&str, &str)>> = LazyLock::new(|| {
    let mut all = Vec::new();
    for (word, spellings) in WORDS {
        all.extend(spellings.split(' ').map(|text| (*word, text)));
    }
    all.sort_by_key(|(_, text)| std::cmp::Reverse(text.len()));
    all
});

/// Splits letters into known words, the longest ones first. Returns false if that is not possible.
fn split(letters: &str, words: &mut Vec<&'static str>) -> bool {
    if letters.is_empty() {
        return !words.is_empty();
    }
    // A single letter is a word only by itself.
    let fits = |text: &str| letters.starts_with(text) && (text.len() > 1 || letters.len() == 1);
    SPELLINGS.iter().filter(|(_, text)| fits(text)).any(|(word, text)| {
        words.push(word);
        let is_split = split(&letters[text.len()..], words);
        if !is_split {
            words.pop();
        }
        is_split
    })
}

/// Returns how likely a column names the nodes, by its name alone; 0 is the most likely.
pub(super) fn rank(name: &str) -> Option<usize> {
    let of = |name: &str| find(name).filter(|(to, _)| *to == NODE).map(|(_, rank)| rank);
    match column(name) {
        _ if name == KEY => Some(0),
        Some(_) => of(name),
        None if own(name).is_some() => None,
        None => {
            Some(FAR + name.split_once('(').and_then(|(name, _)| of(name)).or_else(|| of(name.rsplit_once('.')?.1))?)
        }
    }
}

/// Returns the attribute that has this very name.
pub(super) fn own(name: &str) -> Option<String> {
    let canonical = schema::canonical(name);
    if schema::is_known(canonical) || schema::is_sealed(canonical) {
        return Some(canonical.to_owned());
    }
    // With its family, the name may be written in any case; `Type` alone may mean anything. Ansible allows no dots.
    let spellings = [name.to_ascii_lowercase(), name.replacen('_', ".", 1)];
    spellings.into_iter().find(|name| name.contains('.') && schema::definition(name).is_some())
}

/// Returns whether a column name has a known meaning.
pub(super) fn is_known(name: &str) -> bool {
    column(name).is_some() || rank(name).is_some() || own(name).is_some()
}

/// Returns the attribute of a column that is about one NIC: `net.eth0.hwaddr` for `MAC eth0`.
pub(super) fn nic_attribute(name: &str) -> Option<String> {
    if let Some(attribute) = of_named_network(name) {
        return Some(attribute);
    }
    let (nics, rest): (Vec<String>, Vec<String>) = words(name).into_iter().partition(|word| is_nic(word));
    let [nic] = &nics[..] else { return None };
    Some(format!("net.{nic}.{}", column(&rest.concat())?.strip_prefix("net.")?))
}

/// Returns the attribute of a value in one of Warewulf's named networks: `net.storage.hwaddr` for
/// `network devices.storage.hwaddr`. The network `default` is the node's primary one.
fn of_named_network(path: &str) -> Option<String> {
    let (network, key) = path.strip_prefix("network devices.")?.split_once('.')?;
    let attribute = match key {
        "ipaddr" => "ipv4_address",
        "ipaddr6" | "ip6addr" => "ipv6_address",
        "gateway" => "ipv4_gateway",
        "hwaddr" | "mtu" => key,
        _ => return None,
    };
    (network != "default").then(|| format!("net.{network}.{attribute}"))
}

/// Returns whether a name has a word that can only mean a BMC, such as `iDRAC`. `Mgmt` may also mean a node's network.
pub(super) fn names_bmc(name: &str) -> bool {
    let is_certain = |word: &str| is_bmc(word) && !["mgmt", "management", "mp"].contains(&&*plain(word));
    name.split([' ', '_', '-', '.']).any(is_certain) || words(name).iter().any(|word| is_certain(word))
}

/// Returns whether a word is the name of a NIC, such as `eth0` or `enp3s0`.
pub(super) fn is_nic(word: &str) -> bool {
    let kind = word.split(|sign: char| sign.is_ascii_digit()).next().unwrap_or_default();
    let is_numbered = kind.len() < word.len() && word.chars().all(|sign| sign.is_ascii_alphanumeric());
    word == "ib" || is_numbered && ["eth", "eno", "ens", "enp", "em", "ib", "bond", "nic", "hsn"].contains(&kind)
}

/// Returns whether a word stands for a BMC, such as `bmc` or `iDRAC9`.
pub(super) fn is_bmc(word: &str) -> bool {
    let word = plain(word);
    let word = word.trim_end_matches(|sign: char| sign.is_ascii_digit());
    column(word) == Some(CONTROLLER) || ["mgmt", "management", "oob", "mp"].contains(&word)
}

/// Returns whether a field shows that its record is about a machine. Users, too, have names and notes.
pub(super) fn is_of_machine(name: &str, value: &str) -> bool {
    match column(name) {
        Some(NODE) => !["name", "displayname"].contains(&&*plain(name)),
        Some(ADDRESS) => values::address_in(value).is_some(),
        Some(to) => ![GROUPS, "info.note", "id.model", "location.u", "location.height"].contains(&to),
        None => {
            name.starts_with("ansible_")
                || own(name).is_some_and(|own| own.contains('.'))
                || nic_attribute(name).is_some()
        }
    }
}

/// Returns the letters and digits of a name, in lowercase and without accents.
pub(super) fn plain(name: &str) -> String {
    deunicode(name).chars().filter(char::is_ascii_alphanumeric).map(|sign| sign.to_ascii_lowercase()).collect()
}

/// Returns the name under `custom` for a variable that is not an attribute; none if it has neither letters nor digits.
/// Blanks and punctuation become underscores, and other letters those of the Latin alphabet that come closest.
pub(super) fn custom(name: &str) -> Option<String> {
    let mut custom = "custom.".to_owned();
    let name = name.trim();
    for letter in deunicode(name.strip_prefix("custom.").unwrap_or(name)).chars() {
        match letter {
            letter if letter.is_ascii_alphanumeric() || matches!(letter, '-' | '_') => custom.push(letter),
            '.' if custom.ends_with('.') => {}
            '.' => custom.push('.'),
            _ if custom.ends_with('_') => {}
            _ => custom.push('_'),
        }
    }
    let custom = custom.trim_end_matches(['_', '.']).to_owned();
    schema::is_known(&custom).then_some(custom)
}

/// Returns in full where a column goes, given the user's word for it: `rack` is `location.rack`.
///
/// # Errors
/// Why no column can go there.
pub fn destination(word: &str) -> Result<String, String> {
    let word = word.trim();
    if word.is_empty() || word.eq_ignore_ascii_case(NODE) {
        return Ok(word.to_ascii_lowercase());
    }
    let usual = || column(word).filter(|to| *to != NODE).or_else(|| schema::by_last_word(word));
    own(word).filter(|own| schema::is_known(own)).or_else(|| usual().map(str::to_owned)).ok_or_else(|| {
        let is_naming = rank(word.trim_end_matches('s')).is_some() || schema::nearest(word, [NODE]).is_some();
        let meant = if !is_naming { schema::meant_attribute(word).or_else(|| custom(word)) } else { None };
        let meant = meant.as_deref().unwrap_or(NODE);
        format!("{word:?} is neither \"node\" nor an attribute; did you mean {meant}?")
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn columns_are_found_however_they_are_spelled() {
        for (name, field) in [
            ("IP Address", ADDRESS),
            ("Serial number", "id.serial"),
            ("Group(s)", GROUPS),
            ("host_name", NODE),
            ("RACK", "location.rack"),
        ] {
            assert_eq!(column(name), Some(field), "{name}");
        }
        assert_eq!(column("Site"), None);
    }

    #[test]
    fn bmc_addresses_and_credentials_are_recognized_under_many_names() {
        for name in ["bmcpassword", "IPMI Password", "ilo_pass", "idrac-pw"] {
            assert_eq!(column(name), Some("secret.hardwaremanagementpassword"), "{name}");
        }
        assert_eq!(column("bmcusername"), Some("secret.hardwaremanagementuser"));
        assert_eq!(column("SNMP community"), Some("secret.snmpcommunity"));
        for name in ["password", "bmcmodel", "user"] {
            assert_eq!(column(name), None, "{name}");
        }
    }

    #[test]
    fn every_known_column_name_maps_to_an_attribute() {
        let spelled = |word: &str| {
            let (_, spellings) = WORDS.iter().find(|(known, _)| *known == word).expect("a word");
            spellings.split(' ').next().expect("a spelling")
        };
        for (to, names) in MEANINGS {
            assert!(*to == NODE || schema::definition(to).is_some(), "{to}");
            for words in names.split(", ") {
                let name = words.split(' ').map(spelled).collect::<Vec<_>>().join(" ");
                assert_eq!(column(&name), Some(*to), "{name} is there twice or cannot be found");
            }
        }
    }

    #[test]
    fn column_names_from_other_tools_are_mapped_to_attributes_by_keyword() {
        let manager = "hardwaremanagement.manager";
        for (name, field) in [
            ("pm_addr", manager),
            ("ipmi_address", manager),
            ("redfish_address", manager),
            ("IPMI IPADDR", manager),
            ("Mgmt. IP", manager),
            ("driver_info.ipmi_address", manager),
            ("spec.bmc.address", manager),
            ("INTERNAL-IP", ADDRESS),
            ("network devices.default.ipaddr", ADDRESS),
            ("bootMACAddress", "net.hwaddr"),
            ("hardware_uuid", "id.uuid"),
            ("pm_password", "secret.hardwaremanagementpassword"),
            ("power_user", "secret.hardwaremanagementuser"),
        ] {
            assert_eq!(column(name), Some(field), "{name}");
        }
        for name in [
            "EXTERNAL-IP",
            "Email address",
            "network name",
            "site.address",
            "username",
            "Power",
            "us",
            "status",
            "Device type",
            "Power port",
            "network address",
        ] {
            assert_eq!(column(name), None, "{name}");
        }
    }

    #[test]
    fn unknown_column_names_become_ascii_custom_attribute_names() {
        assert_eq!(custom("Asset tag (old)").as_deref(), Some("custom.Asset_tag_old"));
        for (name, custom_name) in [
            ("Größe", "custom.Grosse"),
            ("Asset No.", "custom.Asset_No"),
            ("Inv.-Nr.", "custom.Inv.-Nr"),
            ("機櫃", "custom.Ji_Gui"),
        ] {
            assert_eq!(custom(name).as_deref(), Some(custom_name));
        }
        assert_eq!(custom("()"), None);
    }
}
