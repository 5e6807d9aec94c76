//! The members that serve DNS, and which of them a node without `dns.servers` uses.

use std::collections::BTreeMap;
use std::net::Ipv4Addr;

use collective_api::{BootInterface, BootSettings};
use collective_db::Values;
use collective_types::name::{MemberName, NodeName};
use collective_types::roster::Roster;

use crate::deployment::interfaces::interfaces_of;
use crate::deployment::networks::MemberNetworks;

/// The attribute with the resolvers of a node.
pub(crate) const DNS_SERVERS: &str = "dns.servers";
/// How many members a node gets. glibc uses no more.
const RESOLVERS_MAX: usize = 3;

/// The members that serve DNS.
#[derive(Debug)]
pub struct NameServers(BTreeMap<MemberName, MemberNetworks>);

impl NameServers {
    /// Reads what the boot services have published.
    pub fn of(values: &Values, roster: &Roster) -> Self {
        let members = MemberNetworks::all(values, roster, &BTreeMap::new()).into_iter();
        Self(members.filter(|it| it.name_server.is_some()).map(|it| (it.name.clone(), it)).collect())
    }

    /// Sets `dns.servers` in the values for the templates and the overlay of a node, unless it has some.
    pub fn add_to(&self, settings: &mut BootSettings, values: &Values, node: &NodeName) {
        if self.0.is_empty() || settings.attributes.get(DNS_SERVERS).is_some_and(|servers| !servers.is_empty()) {
            return;
        }
        let mut interfaces = interfaces_of(values, node);
        interfaces.retain(|interface| interface.bootable);
        // A spare NIC without an address does not show that the node is in a boot network.
        if interfaces.iter().any(|interface| interface.address.is_some()) {
            interfaces.retain(|interface| interface.address.is_some());
        }
        let mut lists = interfaces.iter().map(|interface| self.for_interface(interface, &settings.candidates));
        if let Some(addresses) = lists.find(|addresses| !addresses.is_empty()) {
            let texts: Vec<_> = addresses.iter().map(Ipv4Addr::to_string).collect();
            settings.attributes.insert(DNS_SERVERS.to_owned(), texts.join(","));
        }
    }

    /// Returns the resolvers for an interface of a node. The rank of its candidates spreads the nodes over them.
    pub(crate) fn for_interface(&self, interface: &BootInterface, candidates: &[MemberName]) -> Vec<Ipv4Addr> {
        let members = candidates.iter().filter_map(|name| self.0.get(name));
        members.filter_map(|member| address_for(member, interface.address)).take(RESOLVERS_MAX).collect()
    }

    /// Returns a text that changes whenever the resolvers of a node may change.
    pub(crate) fn fingerprint(&self) -> String {
        format!("{self:?}")
    }
}

/// Returns the address at which a client asks a member. Returns none for a client outside the member's boot networks,
/// which could resolve only the inventory there.
fn address_for(member: &MemberNetworks, client: Option<Ipv4Addr>) -> Option<Ipv4Addr> {
    let addresses = &member.name_server.as_ref()?.addresses;
    // Another DHCP server assigns its address, so its network is not known.
    let Some(client) = client else { return addresses.first().copied() };
    let network = member.boot_networks.iter().find(|network| network.contains(client.into()))?;
    addresses.iter().find(|address| network.contains((**address).into())).or(addresses.first()).copied()
}
