//! Matches discovered machines to nodes, and computes what adopting one changes.

pub mod adoption;
pub mod leases;
mod replacement;

use std::collections::{BTreeMap, BTreeSet};

use collective_api::{Adoption, DiscoveredMachine, Sighting, SightingKind};
use collective_db::Values;
use collective_nodes::addresses::{Address, AddressIndex, AddressReader, Endpoint, Managers, Placement, Role};
use collective_nodes::attributes::{Source, all_of, effective};
use collective_nodes::identity::{self, IdentityIndex, Key, Match, POLICY, SERIAL, UUID};
use collective_nodes::interfaces::{Interface, primary};
use collective_nodes::schema::key_policy::{KEY_POLICY, needs_approval};
use collective_nodes::schema::{CONTROLLER, bmc_network};
use collective_types::name::{MemberName, NodeName};

use crate::attributes::address_cache::AddressCache;
use crate::deployment::interfaces::model_of;
use crate::deployment::networks::BootNetworks;
use crate::discovery::leases::temporary_lease;
use crate::lookups::fold;
use crate::stored_values::Stored;

const CERTIFICATE: &str = "pubkeys.tls_hardwaremanager";
const METHOD: &str = "hardwaremanagement.method";
/// Hexadecimal digits in a SHA-256 fingerprint.
const FINGERPRINT_DIGITS: usize = 64;

/// The stored nodes, by the identities and the BMC addresses of some machines.
pub(crate) struct KnownMachines<'a> {
    pub(crate) identities: IdentityIndex,
    addresses: AddressIndex<'a>,
}

impl<'a> KnownMachines<'a> {
    /// Indexes what is needed to recognize these machines.
    pub(crate) fn new<'s>(
        values: &'a Values,
        cache: &AddressCache,
        placement: &'a dyn Placement,
        sightings: impl Iterator<Item = &'s Sighting>,
    ) -> Self {
        let sightings = Vec::from_iter(sightings);
        let keys: Vec<_> = sightings.iter().flat_map(|sighting| sighting.keys()).collect();
        let wanted: BTreeSet<_> = sightings.iter().filter_map(|sighting| sighting.address.map(Address::Ip)).collect();
        let holders = cache.possible_holders(values, &wanted.iter().collect());
        let nodes = values.nodes().filter(|node| holders.contains(*node));
        let addresses =
            AddressIndex::of_nodes(&AddressReader::new(values, placement), nodes, |found| wanted.contains(found));
        Self { identities: IdentityIndex::of_keys(values, &keys), addresses }
    }

    /// Returns the nodes whose BMC has the address of a machine, at the site of the members that saw it.
    pub(crate) fn at_address(&self, sighting: &Sighting, seen_by: &[MemberName]) -> Vec<NodeName> {
        let site = Managers::of(seen_by);
        let usages = sighting.address.iter().flat_map(|address| self.addresses.find(&Address::Ip(*address)));
        let bmcs = usages.filter(|usage| usage.role == Role::Bmc && usage.port() == sighting.port);
        bmcs.filter(|usage| usage.site.overlaps(&site)).map(|usage| usage.node.clone()).collect()
    }
}

/// The values that adopting a machine sets on a node.
#[derive(Debug, Default)]
pub(crate) struct AdoptedValues {
    /// The values that differ from the node's.
    pub(crate) values: BTreeMap<String, String>,
    /// The first of them that replaces the identity of another machine.
    pub(crate) replaced: Option<String>,
    /// If it is a further NIC of the node's machine: the attribute for its MAC address, and the addresses in that.
    pub(crate) other_nics: Option<(String, String)>,
}

impl AdoptedValues {
    pub(crate) fn of(source: &Values, node: &NodeName, sighting: &Sighting) -> Self {
        let stored = if source.node_exists(node) { all_of(source, node) } else { BTreeMap::new() };
        let text = |attribute: &str| stored.get(attribute).map_or("", |value| value.text());
        let known = identity::keys_of(stored.iter().map(|(name, value)| (*name, value.text())));
        let is_known = |key: Option<Key>| key.is_none_or(|key| known.contains(&key));
        let mut identity = Vec::new();
        let mut adopted = Self::default();
        if !is_known(Key::mac(&sighting.hwaddr)) {
            let attribute = hwaddr_attribute(source, node, sighting);
            let has_own_uuid = Key::uuid(&sighting.uuid).is_some_and(|uuid| known.contains(&uuid));
            // On a port that the node declares, a NIC takes the place of the one that was there.
            let is_in_place = Key::port(&sighting.switch, &sighting.switchport).is_some_and(|it| known.contains(&it));
            if sighting.kind == SightingKind::Pxe && has_own_uuid && !is_in_place && !text(&attribute).is_empty() {
                adopted.other_nics = Some((attribute.clone(), text(&attribute).to_owned()));
                adopted.values.insert(attribute, sighting.hwaddr.clone());
            } else {
                identity.push((attribute, &sighting.hwaddr));
            }
        }
        // The UUID of a Redfish service is rarely that of its system.
        if !sighting.kind.is_bmc() && !is_known(Key::uuid(&sighting.uuid)) {
            identity.push((UUID.to_owned(), &sighting.uuid));
        }
        if !is_known(Key::serial(&sighting.serial)) {
            identity.push((SERIAL.to_owned(), &sighting.serial));
        }
        if !sighting.certificate.is_empty() && !may_be_fingerprint(text(CERTIFICATE), &sighting.certificate) {
            identity.push((CERTIFICATE.to_owned(), &sighting.certificate));
        }
        let is_set = |name: &str| match name {
            UUID => Key::uuid(text(name)).is_some(),
            SERIAL => Key::serial(text(name)).is_some(),
            _ => !text(name).is_empty(),
        };
        adopted.replaced = identity.iter().map(|it| it.0.clone()).find(|it| is_set(it));
        adopted.values.extend(identity.into_iter().map(|(name, value)| (name, value.clone())));
        if sighting.kind.is_bmc()
            && let Some(endpoint) = sighting.endpoint()
        {
            let mut host = Endpoint::parse(text(CONTROLLER)).map(|stored| stored.host);
            let is_temporary = sighting.address.is_some_and(|address| temporary_lease(source, address).is_some());
            if host.is_none()
                && is_temporary
                && !sighting.hwaddr.is_empty()
                && let Some(planned) = Endpoint::parse(text(bmc_network::ADDRESS))
            {
                adopted.values.insert(CONTROLLER.to_owned(), planned.host.to_string());
                host = Some(planned.host);
            }
            let moves = host.is_some() && !sighting.hwaddr.is_empty() && is_temporary;
            // DHCP gives a BMC with a temporary address that of its node, once its MAC address is stored.
            if host != sighting.address.map(Address::Ip) && !moves {
                // A BMC that is recognized may have received another address by DHCP.
                let is_recognized = sighting.keys().iter().any(|key| key.is_hardware() && known.contains(key));
                if host.is_some() && !is_recognized {
                    adopted.replaced.get_or_insert(CONTROLLER.to_owned());
                }
                adopted.values.insert(CONTROLLER.to_owned(), endpoint);
            }
            // A BMC that is in use keeps its protocol.
            let method = if sighting.kind == SightingKind::Redfish { "redfish" } else { "ipmi" };
            if text(METHOD).is_empty() && (moves || adopted.values.contains_key(CONTROLLER)) {
                adopted.values.insert(METHOD.to_owned(), method.to_owned());
            }
        }
        adopted
    }
}

/// Returns the keys that the machines of different nodes have in common.
pub(crate) fn keys_of_several_nodes<'a>(
    machines: impl Iterator<Item = (&'a NodeName, BTreeSet<Key>)>,
) -> BTreeSet<Key> {
    let mut first_nodes = BTreeMap::new();
    let mut shared = BTreeSet::new();
    for (node, keys) in machines {
        for key in keys {
            if *first_nodes.entry(key.clone()).or_insert(node) != node {
                shared.insert(key);
            }
        }
    }
    shared
}

/// Returns the attribute for the MAC address of a machine: that of the interface on its switch port.
fn hwaddr_attribute(values: &Values, node: &NodeName, sighting: &Sighting) -> String {
    if sighting.kind.is_bmc() {
        return "net.bmc.hwaddr".to_owned();
    }
    let seen = Key::port(&sighting.switch, &sighting.switchport);
    let mut found = if values.node_exists(node) { model_of(values, node) } else { Vec::new() };
    let without_port = boot_hwaddr_attribute(values, &found);
    found.retain(|it| seen.is_some() && Key::port(&sighting.switch, &it.switchport) == seen);
    found.retain(|it| !it.is_bmc() && !it.is_infiniband());
    // A DHCP relay may identify its switch by address, so a match on the port number alone is accepted.
    let best = found.iter().min_by_key(|it| Key::port(&it.switch, &it.switchport) != seen);
    best.map_or(without_port, |interface| interface.attribute("hwaddr"))
}

/// Returns the attribute that gives a MAC address to an interface in a boot network. The primary one gets `net.hwaddr`.
fn boot_hwaddr_attribute(values: &Values, interfaces: &[Interface]) -> String {
    let can_boot = |interface: &Interface| {
        let is_served =
            interface.ipv4.static_address().is_some_and(|address| BootNetworks::new(values).contains(address));
        is_served && interface.is_bootable() && !interface.is_infiniband()
    };
    let primary_can_boot = primary(interfaces).is_some_and(|index| can_boot(&interfaces[index]));
    match interfaces.iter().find(|interface| can_boot(interface)) {
        Some(interface) if !primary_can_boot => interface.attribute("hwaddr"),
        _ => "net.hwaddr".to_owned(),
    }
}

/// Returns whether a stored pin may be that of a certificate. One in another hash function cannot be compared, and
/// stays.
fn may_be_fingerprint(pin: &str, fingerprint: &str) -> bool {
    let digits = pin.rsplit('$').next().unwrap_or_default().replace(':', "");
    !digits.is_empty() && (digits.len() != FINGERPRINT_DIGITS || digits.eq_ignore_ascii_case(fingerprint))
}

impl Stored {
    /// Sets the node that each machine matches, or the reason why it cannot simply be adopted.
    pub fn match_machines(&self, machines: &mut [DiscoveredMachine], placement: &dyn Placement) {
        if machines.is_empty() {
            return;
        }
        let sightings = machines.iter().map(|machine| &machine.sighting);
        let known = KnownMachines::new(&self.values, &self.addresses, placement, sightings);
        // A node has a BMC and a boot NIC, which do not compete for it.
        let class = |machine: &DiscoveredMachine| machine.sighting.kind.min(SightingKind::Ipmi);
        for kind in [SightingKind::Dhcp, SightingKind::Pxe, SightingKind::Ipmi] {
            let rivals: Vec<_> = machines.iter_mut().filter(|machine| class(machine) == kind).collect();
            let keys: Vec<_> = rivals.iter().map(|machine| machine.sighting.keys()).collect();
            let matches = known.identities.match_all(&keys);
            let matched = matches.iter().zip(&keys).filter_map(|(found, keys)| match found {
                Match::Unique(node, _) => Some((node, keys.clone())),
                _ => None,
            });
            let shared = keys_of_several_nodes(matched);
            for (machine, found) in rivals.into_iter().zip(matches) {
                self.describe(machine, found, &known, &shared);
            }
        }
    }

    fn describe(
        &self,
        machine: &mut DiscoveredMachine,
        found: Match,
        known: &KnownMachines<'_>,
        shared: &BTreeSet<Key>,
    ) {
        let (node, matched_by) = match found {
            Match::Unique(node, key) => (node, key.kind()),
            Match::Ambiguous(nodes) => return machine.problem = Some(format!("matches {}", fold(&nodes))),
            Match::Contested(node)
                if AdoptedValues::of(&self.values, &node, &machine.sighting).other_nics.is_some() =>
            {
                (node, "UUID")
            }
            Match::Contested(node) => return machine.problem = Some(format!("one of several that match {node}")),
            Match::None => match &known.at_address(&machine.sighting, &machine.seen_by)[..] {
                [] => return,
                [node] => (node.clone(), "address"),
                nodes => return machine.problem = Some(format!("the BMC of {}", fold(nodes))),
            },
        };
        let AdoptedValues { values, replaced, other_nics } = AdoptedValues::of(&self.values, &node, &machine.sighting);
        // Values that the sleds of a chassis share are never stored.
        machine.adopted = values.iter().all(|(name, value)| {
            let key = identity::keys_of([(name.as_str(), value.as_str())]).pop_first();
            [UUID, SERIAL].contains(&name.as_str()) && key.is_some_and(|key| shared.contains(&key))
        });
        if machine.sighting.kind == SightingKind::Dhcp {
            (machine.adopted, machine.problem) = (false, Some("not known to be a BMC or a boot NIC".to_owned()));
        } else if let Some(attribute) = replaced {
            machine.problem = Some(format!("{attribute} differs"));
        } else if other_nics.is_some() {
            // It may also be another sled of a chassis, which must not get this node's address unasked.
            machine.problem = Some("to add it as a further NIC, adopt it by its MAC address".to_owned());
        }
        (machine.node, machine.matched_by) = (Some(node), Some(matched_by.to_owned()));
    }

    /// Returns whether any node or group sets the policy for automatic adoption.
    pub fn has_discovery_policy(&self) -> bool {
        self.values.groups().any(|group| self.values.group_attribute(group, POLICY).is_some())
            || self.values.rows().any(|(_, row)| row.get(POLICY).is_some())
    }

    /// Returns the adoption of a matched machine if the policy of its node allows that without a command. A node that
    /// has a BMC address keeps it.
    pub fn automatic_adoption(&self, machine: &DiscoveredMachine) -> Option<Adoption> {
        let adoption = machine.pending_adoption()?;
        let text = |attribute| effective(&self.values, &adoption.node, attribute).map_or("", |found| found.value);
        let is_bmc = adoption.sighting.kind.is_bmc();
        let is_allowed = identity::is_automatic(text(POLICY), is_bmc) && (!is_bmc || text(CONTROLLER).is_empty());
        let pins_unapproved = !adoption.sighting.certificate.is_empty()
            && needs_approval(text(KEY_POLICY))
            && !may_be_fingerprint(text(CERTIFICATE), &adoption.sighting.certificate);
        (is_allowed && !pins_unapproved).then_some(adoption)
    }
}
