//! Fields: which attribute a variable or column of another tool stands for.

use std::net::IpAddr;

use deunicode::deunicode;

use crate::nodes::expression::Expression;
use crate::nodes::schema;

/// What a column stands for.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Field {
    /// The node's name. If several columns may have it, the one with the lowest number counts.
    Node(u8),
    /// The node's groups.
    Groups,
    /// An IP address of the node.
    Address,
    /// An attribute.
    To(&'static str),
}
use Field::{Address, Groups, Node, To};

/// The words that names of columns and keys consist of, each with its spellings.
const WORDS: &[(&str, &str)] = &[
    ("node", "node"),
    ("host", "host"),
    ("server", "server servidor serveur"),
    ("device", "device"),
    ("machine", "machine rechner"),
    ("computer", "computer pscomputer"),
    ("system", "system"),
    ("asset", "asset"),
    ("vm", "vm"),
    ("name", "name nombre nom"),
    ("range", "range list"),
    ("inventory", "inventory"),
    ("dns", "dns"),
    ("fqdn", "fqdn"),
    ("short", "short"),
    ("group", "group groups gruppe gruppen"),
    ("controller", "bmc ipmi ilo idrac drac xcc imm irmc cimc"),
    ("management", "management mgmt oob outofband redfish pm"),
    ("power", "power"),
    ("ip", "ip ips ip4 ip6 ipv4 ipv6 ipaddr ipaddress ipaddresses address addresses addr adresse dirección direccion"),
    ("mac", "mac macs hwaddr hwaddress hardwareaddress"),
    ("user", "user username login benutzer benutzername usuario utilisateur"),
    ("password", "password passwd passwort kennwort pass pw contraseña contrasena clave motdepasse mdp"),
    ("port", "port"),
    ("type", "type"),
    ("snmp", "snmp"),
    ("read", "ro"),
    ("community", "community"),
    ("ansible", "ansible"),
    ("mtu", "mtu"),
    ("gateway", "gateway"),
    ("switch", "switch"),
    ("vlan", "vlan"),
    ("id", "id"),
    ("rack", "rack schrank armario baie"),
    ("room", "room raum"),
    ("row", "row"),
    ("unit", "unit u ru"),
    ("position", "position uposition"),
    ("height", "height uheight"),
    ("serial", "serial sn servicetag seriennummer"),
    ("number", "number no nr"),
    ("model", "model modell"),
    ("uuid", "uuid"),
    ("note", "note notes comment comments remark remarks kommentar bemerkung description"),
    ("pdu", "pdu"),
    ("outlet", "outlet"),
    // Words that only say which one, or where it stands in an object.
    (
        "",
        "primary main internal default boot pxe nic interface interfaces networkdevices devicetype hardware bios smbios",
    ),
    ("", "driver info details data properties parameters attributes metadata spec status labels"),
];

/// What names mean, as the words in them. The order of the words does not matter.
const MEANINGS: &[(&str, Field)] = &[
    ("node", Node(0)),
    ("node range", Node(0)),
    ("node name", Node(1)),
    ("host name", Node(2)),
    ("host", Node(3)),
    ("name", Node(4)),
    ("server name", Node(5)),
    ("server", Node(6)),
    ("device name", Node(7)),
    ("device", Node(8)),
    ("machine name", Node(9)),
    ("machine", Node(10)),
    ("computer name", Node(11)),
    ("computer", Node(12)),
    ("system name", Node(13)),
    ("vm name", Node(14)),
    ("vm", Node(15)),
    ("inventory host name", Node(16)),
    ("fqdn", Node(17)),
    ("dns name", Node(18)),
    ("dns host name", Node(19)),
    ("asset name", Node(20)),
    ("group", Groups),
    ("node group", Groups),
    ("host group", Groups),
    ("ip", Address),
    ("host ip", Address),
    ("node ip", Address),
    ("server ip", Address),
    ("ansible host", Address),
    ("mac", To("net.hwaddr")),
    ("mac ip", To("net.hwaddr")),
    ("mtu", To("net.mtu")),
    ("gateway", To("net.ipv4_gateway")),
    ("switch", To("net.switch")),
    ("switch port", To("net.switchport")),
    ("vlan", To("net.vlan_id")),
    ("vlan id", To("net.vlan_id")),
    ("controller", To("hardwaremanagement.manager")),
    ("controller ip", To("hardwaremanagement.manager")),
    ("controller host", To("hardwaremanagement.manager")),
    ("management ip", To("hardwaremanagement.manager")),
    ("power ip", To("hardwaremanagement.manager")),
    ("controller port", To("hardwaremanagement.port")),
    ("management port", To("hardwaremanagement.port")),
    ("management type", To("hardwaremanagement.method")),
    ("power type", To("hardwaremanagement.method")),
    ("controller user", To("secret.hardwaremanagementuser")),
    ("management user", To("secret.hardwaremanagementuser")),
    ("power user", To("secret.hardwaremanagementuser")),
    ("controller password", To("secret.hardwaremanagementpassword")),
    ("management password", To("secret.hardwaremanagementpassword")),
    ("power password", To("secret.hardwaremanagementpassword")),
    ("snmp community", To("secret.snmpcommunity")),
    ("snmp read community", To("secret.snmpcommunity")),
    ("rack", To("location.rack")),
    ("rack name", To("location.rack")),
    ("room", To("location.room")),
    ("row", To("location.row")),
    ("rack row", To("location.row")),
    ("unit", To("location.u")),
    ("rack unit", To("location.u")),
    ("rack position", To("location.u")),
    ("unit position", To("location.u")),
    ("position", To("location.u")),
    ("unit height", To("location.height")),
    ("height", To("location.height")),
    ("serial", To("id.serial")),
    ("serial number", To("id.serial")),
    ("model", To("id.model")),
    ("model number", To("id.model")),
    ("uuid", To("id.uuid")),
    ("note", To("info.note")),
    ("user note", To("info.note")),
    ("pdu", To("power.pdu")),
    ("outlet", To("power.outlet")),
];

/// Returns what a name means, in any spelling: `IPMI IPADDR`, `bmcAddress`, `driver_info.ipmi_address`.
pub(super) fn column(name: &str) -> Option<Field> {
    let mut words = Vec::new();
    if !split(&plain(name), &mut words) {
        return None;
    }
    meaning(&words).or_else(|| name_in_form(&words)).or_else(|| {
        // What is left may mean the node's address, but not its name.
        words.retain(|word| !matches!(*word, "" | "device" | "system"));
        meaning(&words).filter(|field| matches!(field, Address | To(_)))
    })
}

/// Returns the field of a name that says its form, such as `Hostname (FQDN)`. The short one is preferred.
fn name_in_form(words: &[&str]) -> Option<Field> {
    let rest: Vec<_> = words.iter().copied().filter(|word| !matches!(*word, "fqdn" | "short")).collect();
    match meaning(&rest) {
        Some(Node(rank)) if words.contains(&"fqdn") => Some(Node(rank + 20)),
        found => found.filter(|field| matches!(field, Node(_))),
    }
}

fn meaning(words: &[&str]) -> Option<Field> {
    let is_same = |meant: &str| {
        meant.split(' ').all(|word| words.contains(&word))
            && words.iter().all(|word| meant.split(' ').any(|w| w == *word))
    };
    MEANINGS.iter().find(|(meant, _)| is_same(meant)).map(|(_, field)| *field)
}

/// Splits letters into known words, the longest ones first. Returns false if that is not possible.
fn split(letters: &str, words: &mut Vec<&'static str>) -> bool {
    if letters.is_empty() {
        return !words.is_empty();
    }
    let spellings = WORDS.iter().flat_map(|(word, spellings)| spellings.split(' ').map(move |text| (*word, text)));
    // A single letter is a word only by itself.
    let fits = |text: &str| letters.starts_with(text) && (text.len() > 1 || letters.len() == 1);
    let mut found: Vec<_> = spellings.filter(|(_, text)| fits(text)).collect();
    found.sort_by_key(|(_, text)| std::cmp::Reverse(text.len()));
    found.into_iter().any(|(word, text)| {
        words.push(word);
        let is_split = split(&letters[text.len()..], words);
        if !is_split {
            words.pop();
        }
        is_split
    })
}

/// Returns the attribute that a variable of another tool stands for if it says where the machine or its controller is, in any
/// spelling: `ipmi_address`, `rack`. Other variables keep their names, because playbooks use them.
pub(super) fn place(name: &str) -> Option<&'static str> {
    match column(name) {
        Some(To(attribute)) if attribute.starts_with("hardwaremanagement.") || attribute.starts_with("location.") => {
            Some(attribute)
        }
        _ => None,
    }
}

/// Returns the secret that a column or variable holds, in any spelling of its name: a login of the management
/// controller, or an SNMP community.
pub(super) fn secret(name: &str) -> Option<&'static str> {
    match column(name) {
        Some(To(attribute)) if schema::is_sealed(attribute) => Some(attribute),
        _ => None,
    }
}

/// Returns whether a value of a record shows that it is about a machine. Users, too, have names and notes.
pub(super) fn is_of_machine(field: Field, value: &str) -> bool {
    match field {
        Node(rank) => rank != 4,
        Groups => false,
        Address => address(value).is_some(),
        To(attribute) => {
            !value.is_empty() && !matches!(attribute, "info.note" | "id.model" | "location.u" | "location.height")
        }
    }
}

/// Returns whether only machines have a field of this name, whatever its value.
pub(super) fn is_named_for_machines(name: &str) -> bool {
    match column(name) {
        Some(Node(rank)) => rank != 4,
        Some(Address) => true,
        Some(Groups) | None => false,
        Some(To(attribute)) => !matches!(attribute, "info.note" | "id.model" | "location.u" | "location.height"),
    }
}

/// Splits the address of a management controller that a program wrote as a URL, such as `redfish://10.0.0.1/redfish/v1`,
/// into the address and the method. A port that is not the usual one stays with the address.
pub(super) fn controller_url(value: &str) -> Option<(&str, &'static str)> {
    let (scheme, rest) = value.split_once("://")?;
    let host = rest.split(['/', '?']).next()?;
    let host = host.rsplit_once('@').map_or(host, |(_, host)| host);
    let (bare, port) = match host.strip_prefix('[') {
        Some(inner) => inner.split_once(']')?,
        None => host.split_once(':').unwrap_or((host, "")),
    };
    let is_usual = matches!(port.trim_start_matches(':'), "" | "443" | "623");
    let host = if is_usual { bare } else { host };
    let method = if scheme.starts_with("ipmi") || scheme == "libvirt" { "ipmi" } else { "redfish" };
    (!host.is_empty()).then_some((host, method))
}

/// Returns the method by which a driver of another program reaches a management controller; the name itself if unknown.
pub(super) fn method(driver: &str) -> &str {
    let small = driver.to_ascii_lowercase();
    match () {
        () if small.contains("ipmi") => "ipmi",
        () if ["redfish", "idrac", "ilo"].iter().any(|name| small.starts_with(name)) => "redfish",
        () => driver,
    }
}

/// Returns a hardware address in the usual spelling, `52:54:00:12:34:56`; none if the text is not one.
pub fn hardware_address(text: &str) -> Option<String> {
    let digits: String = text.trim().chars().filter(|sign| !matches!(sign, ':' | '-' | '.' | ' ')).collect();
    let is_one = matches!(digits.len(), 12 | 16 | 40) && digits.bytes().all(|digit| digit.is_ascii_hexdigit());
    let pairs = || digits.as_bytes().chunks(2).map(|pair| String::from_utf8_lossy(pair).to_lowercase());
    is_one.then(|| pairs().collect::<Vec<_>>().join(":"))
}

/// Returns the letters and digits of a name, in lowercase.
fn plain(name: &str) -> String {
    name.chars().filter(|letter| letter.is_alphanumeric()).flat_map(char::to_lowercase).collect()
}

/// Returns the attribute for an address, which depends on its family; none if the value is not an address.
pub(super) fn address(value: &str) -> Option<&'static str> {
    match schema::address::read(value) {
        Some(IpAddr::V4(_)) => Some("net.ipv4_address"),
        Some(IpAddr::V6(_)) => Some("net.ipv6_address"),
        None => makes_ipv4(value).then_some("net.ipv4_address"),
    }
}

/// Returns whether a value is an IPv4 address that an expression computes, such as `10.0.0.{n1}`.
fn makes_ipv4(value: &str) -> bool {
    let Some((first, rest)) = value.split_once('{') else { return false };
    let behind = rest.split('{').map(|part| part.split_once('}').map_or("{", |(_, behind)| behind));
    let around = [first].into_iter().chain(behind).collect::<String>();
    around.matches('.').count() == 3
        && around.bytes().all(|byte| byte.is_ascii_digit() || matches!(byte, b'.' | b'/'))
        && matches!(Expression::parse(value), Ok(Some(_)))
}

/// Returns the attribute for `ansible_host`, the address or name under which a node is reached; none for a template.
pub(super) fn reached_at(value: &str) -> Option<&'static str> {
    let is_name = || value.bytes().all(|byte| byte.is_ascii_alphanumeric() || matches!(byte, b'.' | b'-' | b'_'));
    address(value).or_else(|| is_name().then_some("net.hostname"))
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

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn columns_are_found_however_they_are_spelled() {
        for (name, field) in [
            ("IP Address", Address),
            ("Serial number", To("id.serial")),
            ("Group(s)", Groups),
            ("host_name", Node(2)),
            ("RACK", To("location.rack")),
        ] {
            assert_eq!(column(name), Some(field), "{name}");
        }
        assert_eq!(column("Site"), None);
    }

    #[test]
    fn the_way_into_a_controller_is_known_by_many_names() {
        for name in ["bmcpassword", "IPMI Password", "ilo_pass", "idrac-pw"] {
            assert_eq!(secret(name), Some("secret.hardwaremanagementpassword"), "{name}");
        }
        assert_eq!(secret("bmcusername"), Some("secret.hardwaremanagementuser"));
        assert_eq!(secret("SNMP community"), Some("secret.snmpcommunity"));
        for name in ["bmc", "password", "bmcmodel", "user"] {
            assert_eq!(secret(name), None, "{name}");
        }
    }

    #[test]
    fn every_meaning_is_found_and_leads_to_an_attribute() {
        let spelled = |word: &str| {
            let (_, spellings) = WORDS.iter().find(|(known, _)| *known == word).expect("a word");
            spellings.split(' ').next().expect("a spelling")
        };
        for (words, field) in MEANINGS {
            let name = words.split(' ').map(spelled).collect::<Vec<_>>().join(" ");
            assert_eq!(column(&name), Some(*field), "{name} is there twice or cannot be found");
            if let To(attribute) = field {
                assert!(schema::definition(attribute).is_some(), "{attribute}");
            }
        }
    }

    #[test]
    fn names_of_other_programs_are_read_by_their_words() {
        let manager = To("hardwaremanagement.manager");
        for (name, field) in [
            ("pm_addr", manager),
            ("ipmi_address", manager),
            ("redfish_address", manager),
            ("IPMI IPADDR", manager),
            ("Mgmt. IP", manager),
            ("driver_info.ipmi_address", manager),
            ("spec.bmc.address", manager),
            ("INTERNAL-IP", Address),
            ("network devices.default.ipaddr", Address),
            ("bootMACAddress", To("net.hwaddr")),
            ("hardware_uuid", To("id.uuid")),
            ("pm_password", To("secret.hardwaremanagementpassword")),
            ("power_user", To("secret.hardwaremanagementuser")),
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
    fn a_hardware_address_has_one_spelling() {
        for text in ["52:54:00:AB:cd:01", "52-54-00-ab-cd-01", "5254.00ab.cd01", "525400ABCD01"] {
            assert_eq!(hardware_address(text).as_deref(), Some("52:54:00:ab:cd:01"));
        }
        assert_eq!(hardware_address("eth0"), None);
    }

    #[test]
    fn the_address_of_a_controller_may_be_a_url() {
        for (url, found) in [
            ("redfish://10.80.1.1/redfish/v1/Systems/1", ("10.80.1.1", "redfish")),
            ("idrac-virtualmedia+https://admin@bmc1:443/x", ("bmc1", "redfish")),
            ("ipmi://[2001:db8::1]:623", ("2001:db8::1", "ipmi")),
            ("https://10.80.1.1:8443/redfish/v1", ("10.80.1.1:8443", "redfish")),
            ("ipmi://[2001:db8::1]:6230", ("[2001:db8::1]:6230", "ipmi")),
        ] {
            assert_eq!(controller_url(url), Some(found));
        }
        assert_eq!(controller_url("10.0.0.1"), None);
    }

    #[test]
    fn foreign_names_become_custom_ones() {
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
        assert_eq!(address("192.0.2.1/24"), Some("net.ipv4_address"));
        assert_eq!(address("Main street 3"), None);
        assert_eq!(address("10.0.{location.row}.{n1+100}/24"), Some("net.ipv4_address"));
        assert_eq!(address("{node}.example.org"), None);
        assert_eq!(reached_at("{{ name }}.lan"), None);
    }
}
