//! The networks, pools and DNS services that the boot services have published, and the addresses of their members.

use std::cell::OnceCell;
use std::collections::BTreeMap;
use std::net::{IpAddr, Ipv4Addr, SocketAddr};

use collective_api::{BootAddress, ErrorCode, NameServer, Refusal, call, parse_zones};
use collective_db::internal_keys::BOOT_SERVER_PREFIX;
use collective_db::{Entity, Put, Values};
use collective_nodes::addresses::Managers;
use collective_types::count::count;
use collective_types::identity::MemberId;
use collective_types::name::MemberName;
use collective_types::roster::Roster;
use collective_types::subnet::Subnet;
use serde::{Deserialize, Serialize};

use crate::audit_text::AuditTarget;
use crate::planner::Planner;
use crate::plans::PlannedWrite;
use crate::requests::{Audit, Write};

/// The maximum number of addresses of one boot service.
const ADDRESSES_MAX: usize = 256;
/// The maximum number of networks of one boot service, and that of its pools.
const NETWORKS_MAX: usize = 1_024;

/// The stored configuration of one boot service.
#[derive(Debug, Default, Serialize, Deserialize)]
struct NetworksRecord {
    networks: Vec<String>,
    pools: Vec<[Ipv4Addr; 2]>,
    #[serde(default, skip_serializing_if = "Option::is_none")]
    dns: Option<NameServer>,
}

/// The known networks of one member.
#[derive(Debug)]
pub(crate) struct MemberNetworks {
    pub(crate) name: MemberName,
    /// It overlaps with the sites of the nodes that this member may manage.
    pub(crate) site: Managers,
    pub(crate) addresses: Vec<IpAddr>,
    /// The first and the last address of each pool.
    pub(crate) pools: Vec<[Ipv4Addr; 2]>,
    pub(crate) has_boot_service: bool,
    /// Empty without a boot service.
    pub(crate) boot_networks: Vec<Subnet>,
    pub(crate) name_server: Option<NameServer>,
}

impl MemberNetworks {
    /// Returns the networks of all members, given the addresses at which they reach each other.
    pub(crate) fn all(values: &Values, roster: &Roster, peers: &BTreeMap<MemberId, Vec<SocketAddr>>) -> Vec<Self> {
        let mut all = Vec::new();
        for member in roster.members() {
            let server = values.get(&Entity::Settings, &format!("{BOOT_SERVER_PREFIX}{}", member.id));
            let stored = values.get(&Entity::Settings, &key_of(member.id));
            let record: NetworksRecord = stored.and_then(|json| serde_json::from_str(json).ok()).unwrap_or_default();
            let mut sockets = peers.get(&member.id).cloned().unwrap_or_default();
            // Every machine has a loopback address of its own.
            sockets.retain(|socket| !socket.ip().is_loopback());
            sockets.extend(server.unwrap_or_default().split(' ').filter_map(|word| word.parse::<SocketAddr>().ok()));
            all.push(Self {
                name: member.name.clone(),
                site: Managers::of(std::slice::from_ref(&member.name)),
                addresses: sockets.iter().map(|socket| socket.ip().to_canonical()).collect(),
                pools: record.pools,
                has_boot_service: server.is_some() || stored.is_some(),
                boot_networks: record.networks.iter().filter_map(|text| text.parse().ok()).collect(),
                name_server: record.dns,
            });
        }
        all
    }

    /// Returns those of its addresses that are in its boot networks.
    pub(crate) fn boot_addresses(&self) -> Vec<BootAddress> {
        // HTTP may listen on only one of the addresses on which DNS does.
        let of_dns = self.name_server.iter().flat_map(|server| &server.addresses).map(|address| IpAddr::V4(*address));
        let mut found = Vec::new();
        for ip in self.addresses.iter().copied().chain(of_dns) {
            let network = self.boot_networks.iter().find(|network| network.contains(ip));
            let (IpAddr::V4(address), Some(all)) = (ip, network.and_then(|it| it.ipv4_addresses())) else { continue };
            let netmask = Ipv4Addr::from_bits(!(all.start().to_bits() ^ all.end().to_bits()));
            let address = BootAddress { address, netmask };
            if !found.contains(&address) {
                found.push(address);
            }
        }
        found
    }

    /// Returns whether its boot service may hand out an address. One that has published no networks may serve any.
    pub(crate) fn may_serve(&self, address: Ipv4Addr) -> bool {
        let is_host = |network: &Subnet| has_host(*network, address);
        self.has_boot_service && (self.boot_networks.is_empty() || self.boot_networks.iter().any(is_host))
    }
}

/// The networks that any boot service has published. They are read when they are first needed.
pub(crate) struct BootNetworks<'a> {
    values: &'a Values,
    networks: OnceCell<Vec<Subnet>>,
}

impl<'a> BootNetworks<'a> {
    pub(crate) const fn new(values: &'a Values) -> Self {
        Self { values, networks: OnceCell::new() }
    }

    pub(crate) fn contains(&self, address: IpAddr) -> bool {
        self.all().iter().any(|network| network.contains(address))
    }

    fn all(&self) -> &[Subnet] {
        self.networks.get_or_init(|| {
            let settings = self.values.stored_attributes(&Entity::Settings);
            let stored = settings.filter(|(key, _)| key.starts_with(BOOT_SERVER_PREFIX));
            let records = stored.filter_map(|(_, json)| serde_json::from_str::<NetworksRecord>(json).ok());
            records.flat_map(|record| record.networks).filter_map(|text| text.parse().ok()).collect()
        })
    }
}

/// Returns the put that publishes the networks, pools and DNS service of a member's boot service.
pub(crate) fn put_networks(
    me: MemberId,
    networks: &[String],
    pools: &[[Ipv4Addr; 2]],
    dns: Option<&NameServer>,
) -> Result<Put, Refusal> {
    if networks.len().max(pools.len()).max(dns.map_or(0, |dns| dns.addresses.len())) > NETWORKS_MAX {
        let message =
            format!("a boot service may have at most {NETWORKS_MAX} networks, and as many pools and addresses");
        return Err(Refusal::new(ErrorCode::BadData, message, "list fewer in `boot` and `boot_pool`"));
    }
    let mut record = NetworksRecord { networks: Vec::new(), pools: pools.to_vec(), dns: dns.cloned() };
    if let Some(dns) = &mut record.dns {
        dns.zones = parse_zones(&dns.zones).map_err(|why| Refusal::new(ErrorCode::BadData, why, ""))?;
    }
    for text in networks {
        let invalid = |error| Refusal::new(ErrorCode::BadData, format!("invalid boot network: {error}"), "");
        record.networks.push(text.parse::<Subnet>().map_err(invalid)?.to_string());
    }
    Ok(Put::setting(key_of(me), serde_json::to_string(&record).ok()))
}

fn key_of(member: MemberId) -> String {
    format!("{BOOT_SERVER_PREFIX}{member}/networks")
}

/// Returns whether an address is in a network, and is neither its own nor its broadcast address.
fn has_host(network: Subnet, address: Ipv4Addr) -> bool {
    let Some(all) = network.ipv4_addresses() else { return false };
    let is_point_to_point = all.end().to_bits() - all.start().to_bits() < 2;
    all.contains(&address) && (is_point_to_point || ![all.start(), all.end()].contains(&&address))
}

impl Audit for call::RegisterBootNetworks {
    fn audit_target(&self) -> AuditTarget {
        AuditTarget::none()
    }
}

impl Write for call::RegisterBootNetworks {
    fn plan(&self, planner: &Planner, _: bool) -> Result<PlannedWrite, Refusal> {
        let puts = vec![put_networks(planner.me, &self.networks, &self.pools, self.dns.as_ref())?];
        let message = format!("the boot service serves {}", count(self.networks.len(), "network"));
        Ok(PlannedWrite { puts, message, ..PlannedWrite::default() })
    }
}

impl Audit for call::RegisterBootServer {
    fn audit_target(&self) -> AuditTarget {
        AuditTarget::none()
    }
}

impl Write for call::RegisterBootServer {
    fn plan(&self, planner: &Planner, _: bool) -> Result<PlannedWrite, Refusal> {
        let addresses = &self.addresses;
        if addresses.len() > ADDRESSES_MAX {
            let message = format!("a boot service may have at most {ADDRESSES_MAX} addresses");
            return Err(Refusal::new(ErrorCode::BadData, message, "list fewer networks in `boot`"));
        }
        let text = addresses.iter().map(SocketAddr::to_string).collect::<Vec<_>>().join(" ");
        let message = format!("the boot service listens on {text}");
        let puts = vec![Put::setting(format!("{BOOT_SERVER_PREFIX}{}", planner.me), Some(text))];
        Ok(PlannedWrite { puts, message, ..PlannedWrite::default() })
    }
}
