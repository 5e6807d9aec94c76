//! The DNS records of one version of the inventory.

use std::iter::successors;
use std::net::{IpAddr, Ipv4Addr};

use collective_api::Profiles;
use collective_nodes::interfaces::names::qualified;
use collective_types::name::MemberName;
use hickory_proto::op::{Message, Query, ResponseCode};
use hickory_proto::rr::rdata::{A, NS, PTR, SOA};
use hickory_proto::rr::{Name, RData, Record, RecordType};
use rustc_hash::{FxHashMap, FxHashSet};
use smallvec::SmallVec;
use smol_str::SmolStr;

use super::Client;
use crate::hosts::{Host, LOCALHOST, is_remote};
use crate::networks::Network;

/// How long a resolver may cache a record, or its absence.
pub(super) const TTL_SECONDS: u32 = 30;

/// All names that this member answers by itself. The keys are in lower case, and have no final dot.
#[derive(Debug, Default)]
pub(crate) struct Records {
    /// A usual key and its address lie within the table, which saves a query two cache misses.
    names: FxHashMap<SmolStr, Entry>,
    zones: FxHashMap<String, Zone>,
    /// The names of replaced members whose new addresses are not known yet.
    awaited: FxHashSet<String>,
    /// Whether the inventory has any node.
    pub(super) has_nodes: bool,
}

/// The records of one name. A name without any exists only because a zone has names below it (RFC 8020).
#[derive(Debug, Default)]
pub(super) struct Entry {
    /// The addresses, those of a member with their boot networks.
    addresses: SmallVec<(Ipv4Addr, Option<Network>), 1>,
    pointer: Option<Box<str>>,
    pub(super) is_in_zone: bool,
}

impl Entry {
    /// Returns the addresses that a client gets. Of those of a member, that is the one in the client's network, or else
    /// the one in the network through which it has reached this member.
    pub(super) fn addresses_for(&self, client: Client) -> impl Iterator<Item = Ipv4Addr> {
        let networks = || self.addresses.iter().filter_map(|(_, network)| *network);
        let near = [client.address, client.server].into_iter().find_map(|end| networks().find(|it| it.contains(end)));
        let addresses = self.addresses.iter().map(|(address, _)| *address);
        addresses.filter(move |address| near.is_none_or(|network| network.contains(*address)))
    }
}

/// A zone for which this member is authoritative.
#[derive(Debug)]
struct Zone {
    soa: Record,
    servers: Vec<Name>,
}

impl Records {
    /// Returns the records of the member `me`, which is authoritative for `zones`.
    pub(crate) fn new(hosts: &[Host], zones: &[String], me: &MemberName, profiles: &Profiles) -> Self {
        let mut records = Self { has_nodes: hosts.iter().any(|host| host.node.is_some()), ..Self::default() };
        for zone in zones {
            records.zones.extend(Zone::new(zone, hosts, me, profiles).map(|found| (zone.clone(), found)));
        }
        for zone in zones {
            records.entry(zone);
        }

        records.add(Ipv4Addr::LOCALHOST, None, &[LOCALHOST.to_owned()]);
        for host in hosts {
            if let IpAddr::V4(address) = host.address {
                records.add(address, host.network, &host.all_names);
            }
        }

        // The domain of such a member is not known either.
        let domains: Vec<_> = profiles.name_servers.values().filter_map(|server| server.domain()).collect();
        for member in &profiles.awaited_servers {
            let name = member.as_str().to_ascii_lowercase();
            records.awaited.extend(domains.iter().filter_map(|domain| qualified(&name, domain)));
            records.awaited.insert(name);
        }
        records
    }

    /// Adds one line of `/etc/hosts`. The first name of the first line with an address becomes its PTR record.
    fn add(&mut self, address: Ipv4Addr, network: Option<Network>, names: &[String]) {
        let [a, b, c, d] = address.octets();
        let reverse = self.entry(&format!("{d}.{c}.{b}.{a}.in-addr.arpa"));
        if reverse.pointer.is_none() {
            reverse.pointer = names.first().map(|name| name.as_str().into());
        }
        for name in names {
            let addresses = &mut self.entry(&name.to_ascii_lowercase()).addresses;
            match addresses.iter_mut().find(|(other, _)| *other == address) {
                // A node that describes a member has its address, but not its network.
                Some((_, known)) => *known = known.or(network),
                None => addresses.push((address, network)),
            }
        }
    }

    /// Returns the entry of a name, and creates those between it and its zone.
    fn entry(&mut self, key: &str) -> &mut Entry {
        for parent in with_parents(key).skip(1) {
            if self.names.contains_key(parent) || self.zone_of(parent).is_none() {
                break;
            }
            self.names.insert(parent.into(), Entry { is_in_zone: true, ..Entry::default() });
        }
        let is_in_zone = self.zone_of(key).is_some();
        self.names.entry(key.into()).or_insert_with(|| Entry { is_in_zone, ..Entry::default() })
    }

    pub(super) fn find(&self, key: &str) -> Option<&Entry> {
        self.names.get(key)
    }

    /// Returns whether a name exists, although its address is not known yet.
    pub(super) fn is_awaited(&self, name: &Name) -> bool {
        if self.awaited.is_empty() {
            return false;
        }
        let key = key_of(name);
        self.awaited.contains(&key) && self.find(&key).is_none()
    }

    /// Returns the innermost zone that contains a name.
    fn zone_of(&self, key: &str) -> Option<&Zone> {
        with_parents(key).find_map(|parent| self.zones.get(parent))
    }

    /// Fills in the response to a question. Returns false if the name is not ours.
    pub(super) fn answer(&self, question: &Query, client: Client, response: &mut Message) -> bool {
        let key = key_of(&question.name);
        let zone = self.zone_of(&key);
        // An empty answer to ANY would say that the name has no records at all, and BIND caches that for every type.
        let is_asked = |kind| question.query_type == kind || question.query_type == RecordType::ANY;
        let mut data = Vec::new();
        match self.find(&key) {
            None if zone.is_none() => return false,
            None => response.metadata.response_code = ResponseCode::NXDomain,
            Some(entry) => {
                if is_asked(RecordType::A) {
                    data.extend(entry.addresses_for(client).map(|address| RData::A(A(address))));
                }
                if is_asked(RecordType::PTR) {
                    data.extend(entry.pointer.as_deref().and_then(name_of).map(|name| RData::PTR(PTR(name))));
                }
                let at_apex = self.zones.get(&key).into_iter().flat_map(Zone::data_at_apex);
                data.extend(at_apex.filter(|data| is_asked(data.record_type())));
            }
        }

        // The name is repeated in the client's letter case, which some resolvers randomize and verify.
        let record = |data| Record::from_rdata(question.name.clone(), TTL_SECONDS, data);
        response.answers = data.into_iter().map(record).collect();
        if let Some(zone) = zone {
            response.metadata.authoritative = true;
            // The SOA record says how long the absence of a record may be cached (RFC 2308).
            if response.answers.is_empty() {
                response.authorities.push(zone.soa.clone());
            }
        }
        true
    }
}

impl Zone {
    /// Returns none if the name of the zone or that of this member is too long for DNS.
    fn new(zone: &str, hosts: &[Host], me: &MemberName, profiles: &Profiles) -> Option<Self> {
        // This member may not have published its zones yet. Those of other sites may be unreachable, and answer
        // differently.
        let others = profiles.name_servers.iter().filter(|(member, server)| {
            *member != me
                && !is_remote(member, me, profiles)
                && !server.addresses.is_empty()
                && server.zones.iter().any(|other| other == zone)
        });
        let mut servers: Vec<_> = others.filter_map(|(member, _)| name_of_member(member, hosts)).collect();
        servers.push(name_of_member(me, hosts)?);
        servers.sort();

        // No secondary server exists to compare the serial number or to use the three intervals.
        let apex = name_of(zone)?;
        let mailbox = apex.prepend_label(&b"hostmaster"[..]).unwrap_or_else(|_| apex.clone());
        let soa = SOA::new(servers[0].clone(), mailbox, 1, 3_600, 600, 86_400, TTL_SECONDS);
        Some(Self { soa: Record::from_rdata(apex, TTL_SECONDS, RData::SOA(soa)), servers })
    }

    fn data_at_apex(&self) -> impl Iterator<Item = RData> {
        let servers = self.servers.iter().map(|name| RData::NS(NS(name.clone())));
        [self.soa.data.clone()].into_iter().chain(servers)
    }
}

fn name_of_member(member: &MemberName, hosts: &[Host]) -> Option<Name> {
    let mut of_members = hosts.iter().filter(|host| host.node.is_none());
    let host = of_members.find(|host| host.all_names.iter().any(|name| name == member.as_str()));
    name_of(host.map_or(member.as_str(), Host::canonical_name))
}

/// Returns `a.b.c`, `b.c` and `c` for `a.b.c`.
fn with_parents(key: &str) -> impl Iterator<Item = &str> {
    successors(Some(key), |key| Some(key.split_once('.')?.1))
}

/// Returns none if a label or the whole name is too long.
fn name_of(text: &str) -> Option<Name> {
    Name::from_labels(text.split('.').map(str::as_bytes)).ok()
}

fn key_of(name: &Name) -> String {
    let mut key = String::with_capacity(name.len());
    for label in name {
        // A dot within a label separates nothing, and no host name has a question mark.
        key.extend(label.iter().map(|byte| if *byte == b'.' { '?' } else { char::from(byte.to_ascii_lowercase()) }));
        key.push('.');
    }
    key.pop();
    key
}
