//! Recognizes machines by their MAC addresses, UUID, serial number and switch port. Discovery, `claim` and the import
//! all match machines to nodes with [`IdentityIndex::match_all`].

use std::collections::{BTreeMap, BTreeSet};
use std::sync::LazyLock;

use collective_types::name::NodeName;

use crate::attributes::derived::Resolver;
use crate::attributes::{Scan, Source};
use crate::schema::address;

/// The attribute with the serial number.
pub const SERIAL: &str = "id.serial";
/// The attribute with the SMBIOS UUID.
pub const UUID: &str = "id.uuid";
/// The attribute that allows adoption without a command.
pub const POLICY: &str = "discovery.policy";
/// The internal attribute that marks a node which has adopted a discovered machine. Only members of release 0.11
/// read it, whose imports would otherwise prune the identity of that node.
pub const ADOPTED: &str = "!adopted";
/// Patterns that select all attributes for which [`is_identifying`] holds.
pub const PATTERNS: [&str; 5] = [SERIAL, UUID, "net.*hwaddr", "net.*switch", "net.*switchport"];

/// The placeholders that firmware reports if the vendor set no serial number or UUID, and those that people enter
/// until they know it, in lowercase and without punctuation.
const PLACEHOLDERS: &str = "tobefilledbyoem defaultstring notspecified notavailable notapplicable notset unknown none \
    null empty invalid tbd todo oem serial serialnumber systemserialnumber chassisserialnumber 123456789 0123456789 \
    1234567890 03000200040005000006000700080009 na nil tba tbc unk pending missing later ordered onorder planned \
    placeholder dummy fixme changeme unassigned undefined unspecified unavailable unreadable notknown notyet notfound \
    notassigned notdelivered notprovided noserial tobedetermined tobeconfirmed tobedefined tobeadded";

/// One fact that identifies a machine, in a canonical form.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord, derive_more::Display)]
pub enum Key {
    /// The MAC address of a NIC or of the BMC.
    #[display("MAC address {_0}")]
    Mac(String),
    /// The system UUID, as hexadecimal digits.
    #[display("UUID")]
    Uuid(String),
    /// The serial number, in uppercase.
    #[display("serial number {_0}")]
    Serial(String),
    /// A switch and its port. It identifies a place, where another machine may be plugged in.
    #[display("switch port {_0}:{_1}")]
    Port(String, String),
}

impl Key {
    /// Parses a MAC address in any notation; none for a placeholder.
    pub fn mac(text: &str) -> Option<Self> {
        address::hardware_address(text).filter(|mac| !is_placeholder(mac)).map(Self::Mac)
    }

    /// Parses a UUID; none for a placeholder. Firmware disagrees on the byte order of the first three fields, so both
    /// orders give the same key.
    pub fn uuid(text: &str) -> Option<Self> {
        let digits = alphanumeric(text);
        if digits.len() != 32 || !digits.bytes().all(|digit| digit.is_ascii_hexdigit()) {
            return None;
        }
        let bytes = [3, 2, 1, 0, 5, 4, 7, 6].map(|byte| &digits[2 * byte..2 * byte + 2]);
        let swapped = bytes.concat() + &digits[16..];
        (!is_placeholder(&digits) && !is_placeholder(&swapped)).then(|| Self::Uuid(digits.min(swapped)))
    }

    /// Parses a serial number; none for a placeholder.
    pub fn serial(text: &str) -> Option<Self> {
        (!is_placeholder(text)).then(|| Self::Serial(text.trim().to_uppercase()))
    }

    /// Creates the key of a switch port. The switch is a host name, an IP address or a MAC address.
    pub fn port(switch: &str, port: &str) -> Option<Self> {
        let (switch, port) = (switch.trim(), port.trim());
        let by_address = address::hardware_address(switch).or_else(|| Some(address::read(switch)?.to_string()));
        let switch = by_address.unwrap_or_else(|| switch.split('.').next().unwrap_or_default().to_lowercase());
        (!switch.is_empty() && !port.is_empty()).then(|| Self::Port(switch, split_circuit_id(port).1.to_lowercase()))
    }

    /// Returns whether the key belongs to the machine itself.
    pub const fn is_hardware(&self) -> bool {
        !matches!(self, Self::Port(..))
    }

    /// Returns the name of its kind.
    pub const fn kind(&self) -> &'static str {
        match self {
            Self::Mac(_) => "MAC",
            Self::Uuid(_) => "UUID",
            Self::Serial(_) => "serial number",
            Self::Port(..) => "port",
        }
    }

    /// Returns whether keys of this kind come from an identifying attribute.
    fn is_from(&self, attribute: &str) -> bool {
        match self {
            Self::Mac(_) => attribute.ends_with("hwaddr"),
            Self::Uuid(_) => attribute == UUID,
            Self::Serial(_) => attribute == SERIAL,
            Self::Port(..) => attribute.ends_with("switch") || attribute.ends_with("switchport"),
        }
    }
}

/// Returns the switch, if it is named, and the port in a circuit ID of DHCP option 82. Switches write `sw1:Ethernet4`,
/// `Ethernet6:100` or `swp1s0.100` with a VLAN, or `ge-0/0/7.0:prov` with a logical unit and the name of a VLAN.
pub fn split_circuit_id(text: &str) -> (Option<&str>, &str) {
    if address::hardware_address(text).is_some() {
        return (None, text);
    }
    let (switch, rest) = match text.split_once(':') {
        Some((first, rest)) if !is_port(without_subinterface(first)) => (Some(first), rest),
        _ => (None, text),
    };
    let mut parts = rest.split(':');
    let mut length = parts.next().unwrap_or_default().len();
    // A breakout cable has lanes, as in `xe-0/0/1:2`.
    if let Some(lane) = parts.next()
        && rest.contains('/')
        && lane.find('.').unwrap_or(lane.len()) == 1
    {
        length += 1 + lane.len();
    }
    (switch, without_subinterface(&rest[..length]))
}

/// Returns whether a name is known to be that of a switch port.
fn is_port(name: &str) -> bool {
    const PORT_WORDS: [&str; 8] = ["ethernet", "eth", "et", "swp", "port", "port-channel", "portchannel", "bond"];

    let (word, number) = name.split_at(name.find(|sign: char| sign.is_ascii_digit()).unwrap_or(name.len()));
    // `swp1s0` is a lane of a breakout cable.
    let is_number = number.chars().all(|sign| sign.is_ascii_digit() || sign == 's');
    name.contains('/') || (is_number && PORT_WORDS.iter().any(|known| word.eq_ignore_ascii_case(known)))
}

/// Removes the number of a VLAN or logical unit from the name of a port. In other names, such as `port1.5` or `ge.1.5`,
/// the dot separates the slot from the port.
fn without_subinterface(name: &str) -> &str {
    let Some((port, number)) = name.split_once('.') else { return name };
    let has_slot = port.trim_end_matches(|sign: char| sign.is_ascii_digit()).eq_ignore_ascii_case("port");
    if is_port(port) && !has_slot && number.parse::<u16>().is_ok() { port } else { name }
}

fn alphanumeric(text: &str) -> String {
    // This takes a fifth of the time.
    if text.is_ascii() {
        let mut letters = text.to_ascii_lowercase();
        letters.retain(|letter| letter.is_ascii_alphanumeric());
        return letters;
    }
    text.chars().filter(|letter| letter.is_alphanumeric()).flat_map(char::to_lowercase).collect()
}

/// Returns whether a text is a known placeholder, or repeats a single character.
fn is_placeholder(text: &str) -> bool {
    static KNOWN: LazyLock<BTreeSet<&str>> = LazyLock::new(|| PLACEHOLDERS.split_whitespace().collect());

    let text = alphanumeric(text);
    let first = text.chars().next();
    text.chars().all(|letter| Some(letter) == first) || KNOWN.contains(text.as_str())
}

/// Returns whether the identity of a node depends on an attribute.
pub fn is_identifying(attribute: &str) -> bool {
    let last = attribute.strip_prefix("net.").and_then(|rest| rest.rsplit('.').next());
    matches!(attribute, SERIAL | UUID) || matches!(last, Some("hwaddr" | "switch" | "switchport"))
}

/// Returns the keys in a node's attributes. Other attributes are ignored.
pub fn keys_of<'a>(attributes: impl IntoIterator<Item = (&'a str, &'a str)>) -> BTreeSet<Key> {
    let values: BTreeMap<_, _> = attributes.into_iter().filter(|(name, _)| is_identifying(name)).collect();
    let mut keys = BTreeSet::new();
    for (name, value) in &values {
        match *name {
            SERIAL => keys.extend(Key::serial(value)),
            UUID => keys.extend(Key::uuid(value)),
            _ if name.ends_with("hwaddr") => {
                keys.extend(address::hardware_addresses(value).iter().filter_map(|mac| Key::mac(mac)));
            }
            _ => keys.extend(name.strip_suffix("port").and_then(|switch| Key::port(values.get(switch)?, value))),
        }
    }
    keys
}

/// Returns whether a value of [`POLICY`] allows the automatic adoption of a BMC, or else of a NIC that boots by PXE.
pub fn is_automatic(policy: &str, is_bmc: bool) -> bool {
    policy.split(',').map(str::trim).any(|word| matches!(word, "permissive" | "open") || word == "pxe" && !is_bmc)
}

/// The result of matching one machine.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Match {
    /// No node has any of its keys.
    None,
    /// One node has this key, and no other machine competes for the node.
    Unique(NodeName, Key),
    /// Its keys belong to several nodes.
    Ambiguous(Vec<NodeName>),
    /// Another machine matches the same node.
    Contested(NodeName),
}

/// The nodes by their keys.
#[derive(Debug, Default)]
pub struct IdentityIndex(BTreeMap<Key, Vec<NodeName>>);

impl IdentityIndex {
    /// Indexes the effective values of all nodes. A switch that is a node is also found by its addresses, because a
    /// DHCP relay often sends only one of those.
    pub fn of(source: &impl Source) -> Self {
        Self::build(source, &is_identifying, &|_| true)
    }

    /// Like [`Self::of`], for a caller that looks up only these keys.
    pub fn of_keys<'k>(source: &impl Source, keys: impl IntoIterator<Item = &'k Key>) -> Self {
        let keys: BTreeSet<_> = keys.into_iter().collect();
        if keys.is_empty() {
            return Self::default();
        }

        let mut kinds = Vec::from_iter(&keys);
        kinds.dedup_by_key(|key| std::mem::discriminant::<Key>(key));
        let is_read = |name: &str| is_identifying(name) && kinds.iter().any(|key| key.is_from(name));
        // One of the keys may name a switch by its address.
        Self::build(source, &is_read, &|key| keys.contains(key) || switch_node(key, source).is_some())
    }

    fn build(source: &impl Source, is_read: &dyn Fn(&str) -> bool, is_kept: &dyn Fn(&Key) -> bool) -> Self {
        let mut index = Self::default();
        let mut scan = Scan::new(source, is_read);
        for node in source.nodes() {
            let values = scan.read(node, source.node_attributes(node));
            index.insert(
                node,
                keys_of(values.iter().map(|(name, value)| (*name, &**value))).into_iter().filter(is_kept),
            );
        }

        let resolver = Resolver::new(source);
        let names: BTreeMap<_, _> = index.0.keys().filter_map(|key| switch_node(key, source)).collect();
        for (key, switch) in &names {
            let Key::Port(_, port) = key else { continue };
            let is_address = |name: &str| name.ends_with("hwaddr") || name.ends_with("ipv4_address");
            let nodes = index.0[key].clone();
            for value in resolver.values(switch, is_address).values() {
                nodes.iter().for_each(|node| index.insert(node, Key::port(value.text(), port)));
            }
        }
        index
    }

    /// Adds keys of a node.
    pub fn insert(&mut self, node: &NodeName, keys: impl IntoIterator<Item = Key>) {
        for key in keys {
            let nodes = self.0.entry(key).or_default();
            if nodes.last() != Some(node) {
                nodes.push(node.clone());
            }
        }
    }

    /// Returns the nodes that have a key.
    pub fn holders(&self, key: &Key) -> &[NodeName] {
        self.0.get(key).map_or(&[], Vec::as_slice)
    }

    /// Returns the nodes that have at least one of these keys.
    pub fn holders_of_any(&self, keys: &BTreeSet<Key>) -> BTreeSet<&NodeName> {
        keys.iter().flat_map(|key| self.holders(key)).collect()
    }

    /// Returns the keys that several nodes have.
    pub fn shared_keys(&self) -> impl Iterator<Item = &Key> {
        self.0.iter().filter(|(_, nodes)| nodes.len() > 1).map(|(key, _)| key)
    }

    /// Matches each machine, given by its keys. A match must be unique in both directions, except that several NICs of
    /// one node may each match by their own MAC address or switch port.
    pub fn match_all(&self, machines: &[BTreeSet<Key>]) -> Vec<Match> {
        let mut matches: Vec<_> = machines.iter().map(|keys| self.match_one(keys)).collect();
        let mut rivals = BTreeMap::<NodeName, Vec<_>>::new();
        for (found, keys) in matches.iter().zip(machines) {
            if let Match::Unique(node, key) = found {
                rivals.entry(node.clone()).or_default().push((key.clone(), keys));
            }
        }
        for (found, keys) in matches.iter_mut().zip(machines) {
            if let Match::Unique(node, key) = &*found
                && self.is_contested(key, keys, &rivals[node])
            {
                *found = Match::Contested(node.clone());
            }
        }
        matches
    }

    /// Returns whether a machine that matches by a key competes with another. `rivals` are all machines that match its
    /// node, itself included, each with the key that matches and all its keys.
    fn is_contested(&self, key: &Key, keys: &BTreeSet<Key>, rivals: &[(Key, &BTreeSet<Key>)]) -> bool {
        // The NICs of one machine report one UUID. If the node has one of the UUIDs, that settles which is its own.
        if let Some(uuid) = self.unknown_uuid(keys)
            && rivals.iter().any(|(_, other)| self.unknown_uuid(other).is_some_and(|other| other != uuid))
        {
            return true;
        }
        // A node may declare several NICs, each with its own address or port.
        if matches!(key, Key::Mac(_) | Key::Port(..)) {
            return rivals.iter().filter(|(other, _)| other == key).nth(1).is_some();
        }
        match keys.iter().find(|port| !port.is_hardware() && !self.holders(port).is_empty()) {
            Some(port) => rivals.iter().filter(|(_, other)| other.contains(port)).nth(1).is_some(),
            None => rivals.len() > 1,
        }
    }

    /// Returns the UUID of a machine if no node has it.
    fn unknown_uuid<'k>(&self, keys: &'k BTreeSet<Key>) -> Option<&'k Key> {
        keys.iter().find(|key| matches!(key, Key::Uuid(_)) && self.holders(key).is_empty())
    }

    fn match_one(&self, keys: &BTreeSet<Key>) -> Match {
        // Any number of nodes may share a key, and a few suffice to show that.
        let nodes: BTreeSet<_> = keys.iter().flat_map(|key| self.holders(key).iter().take(3)).collect();
        match (nodes.first(), keys.iter().find(|key| !self.holders(key).is_empty())) {
            (Some(node), Some(key)) if nodes.len() == 1 => Match::Unique((*node).clone(), key.clone()),
            (Some(_), _) => Match::Ambiguous(nodes.into_iter().cloned().collect()),
            (None, _) => Match::None,
        }
    }
}

/// Returns the key of a port together with its switch, if that is a node.
fn switch_node(key: &Key, source: &impl Source) -> Option<(Key, NodeName)> {
    let Key::Port(switch, _) = key else { return None };
    NodeName::new(switch).ok().filter(|node| source.node_exists(node)).map(|node| (key.clone(), node))
}

#[cfg(test)]
mod tests {
    use super::*;

    const UUID_1: &str = "4c4c4544-0042-3510-8052-b4c04f503732";

    fn keys(attributes: &str) -> BTreeSet<Key> {
        keys_of(attributes.split(';').filter_map(|pair| pair.split_once('=')))
    }

    fn matches(machines: &[&str]) -> Vec<String> {
        let mut index = IdentityIndex::default();
        for (node, attributes) in [
            ("n1", "net.hwaddr=52:54:00:00:00:01;net.eth1.hwaddr=52:54:00:00:01:01"),
            ("n2", &format!("id.serial=ab12;id.uuid={UUID_1}")),
            ("n3", "net.eth0.switch=sw3.example.org;net.eth0.switchport=Et9;id.serial=To be filled by O.E.M."),
        ] {
            index.insert(&NodeName::new(node).expect("a name"), keys(attributes));
        }
        let describe = |found| match found {
            Match::None => "none".to_owned(),
            Match::Unique(node, key) => format!("{node} by {}", key.kind()),
            Match::Ambiguous(nodes) => format!("{} nodes", nodes.len()),
            Match::Contested(node) => format!("{node} contested"),
        };
        index.match_all(&machines.iter().map(|text| keys(text)).collect::<Vec<_>>()).into_iter().map(describe).collect()
    }

    #[test]
    fn each_key_matches_in_any_notation() {
        for (machine, expected) in [
            ("net.hwaddr=5254.0000.0001", "n1 by MAC"),
            ("id.serial= AB12", "n2 by serial number"),
            ("id.uuid=44454C4C-4200-1035-8052-B4C04F503732", "n2 by UUID"),
            ("net.switch=SW3;net.switchport=et9", "n3 by port"),
            ("net.switch=sw4;net.switchport=et9", "none"),
            ("id.serial=To be filled by O.E.M.", "none"),
        ] {
            assert_eq!(matches(&[machine]), [expected], "{machine}");
        }
        assert!(
            keys("id.serial=0000;id.uuid=00020003-0004-0005-0006-000700080009;net.hwaddr=00:00:00:00:00:00").is_empty()
        );
    }

    #[test]
    fn a_circuit_id_names_the_physical_port() {
        for (circuit, switch, port) in [
            ("swp1s0.100", None, "swp1s0"),
            ("swp1s1:100", None, "swp1s1"),
            ("swp7.100:prov", None, "swp7"),
            ("leaf1.example.org:Ethernet4.20", Some("leaf1.example.org"), "Ethernet4"),
            ("Gi1/0/5.100", None, "Gi1/0/5"),
            ("sw3:xe-0/0/1:2.100:prov", Some("sw3"), "xe-0/0/1:2"),
            ("port1.5", None, "port1.5"),
            ("port1.0.5", None, "port1.0.5"),
            ("ge.1.5", None, "ge.1.5"),
            ("02:00:00:00:00:01", None, "02:00:00:00:00:01"),
        ] {
            assert_eq!(split_circuit_id(circuit), (switch, port), "{circuit}");
        }
    }

    #[test]
    fn a_match_is_unique_in_both_directions() {
        assert_eq!(matches(&["net.hwaddr=52:54:00:00:00:01;id.serial=ab12"]), ["2 nodes"]);
        assert_eq!(matches(&["id.serial=ab12", &format!("id.uuid={UUID_1}")]), ["n2 contested"; 2]);
        assert_eq!(matches(&["net.hwaddr=52:54:00:00:00:01"; 2]), ["n1 contested"; 2]);
        assert_eq!(matches(&["net.hwaddr=52:54:00:00:00:01", "net.hwaddr=52:54:00:00:01:01"]), ["n1 by MAC"; 2]);
    }

    #[test]
    fn a_serial_number_that_is_not_known_yet_identifies_no_machine() {
        for text in ["pending", "Pending...", "N/A", "T.B.A.", "on order", "?"] {
            assert_eq!(Key::serial(text), None, "{text}");
        }
        assert!(Key::serial("PENDING7").is_some());
    }

    proptest::proptest! {
        #[test]
        fn an_index_of_some_keys_has_the_same_holders_as_the_whole(
            nodes in proptest::collection::vec(proptest::sample::subsequence(ATTRIBUTES, 0..5), 1..6),
            sought in proptest::sample::subsequence(ATTRIBUTES, 0..5),
        ) {
            let mut memory = crate::attributes::testing::Memory::default();
            for (number, values) in nodes.into_iter().enumerate() {
                let values = values.into_iter().map(|(name, value)| (name.to_owned(), value.to_owned()));
                memory.nodes.insert(NodeName::new(&format!("n{number}")).expect("a name"), values.collect());
            }
            let keys = keys_of(sought);

            let whole = IdentityIndex::of(&memory);
            let some = IdentityIndex::of_keys(&memory, &keys);

            for key in &keys {
                proptest::prop_assert_eq!(some.holders(key), whole.holders(key), "{}", key);
            }
        }
    }

    /// The node `n0` may be a switch, which is then also known by its addresses.
    const ATTRIBUTES: &[(&str, &str)] = &[
        (SERIAL, "sn{n1}"),
        (SERIAL, "SN1"),
        (UUID, "6f1c2a9e-0b7d-4c55-9a31-2d8e4f607b13"),
        ("net.hwaddr", "52-54-00-12-34-56"),
        ("net.eth0.hwaddr", "5254.0012.3456,52:54:00:12:34:57"),
        ("net.ipv4_address", "10.0.0.1"),
        ("net.switch", "n0"),
        ("net.switch", "10.0.0.1"),
        ("net.switch", "52:54:00:12:34:56"),
        ("net.switchport", "7"),
    ];
}
