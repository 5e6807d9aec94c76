//! The DNS records of one version of the inventory.

use std::collections::HashMap;
use std::iter::successors;
use std::net::{IpAddr, Ipv4Addr};

use collective_api::Profiles;
use collective_types::name::MemberName;
use hickory_proto::op::{Message, Query, ResponseCode};
use hickory_proto::rr::rdata::{A, NS, PTR, SOA};
use hickory_proto::rr::{Name, RData, Record, RecordType};

use crate::hosts::{Host, LOCALHOST};

/// How long a resolver may cache a record, or its absence.
const TTL_SECONDS: u32 = 30;

/// All names that this member answers by itself. The keys are in lower case, and have no final dot.
#[derive(Debug, Default)]
pub(crate) struct Records {
    names: HashMap<String, Entry>,
    zones: HashMap<String, Zone>,
}

/// The records of one name. A name without any exists only because a zone has names below it (RFC 8020).
#[derive(Debug, Default)]
struct Entry {
    addresses: Vec<Ipv4Addr>,
    pointer: Option<String>,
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
        let mut records = Self::default();
        for zone in zones {
            records.zones.extend(Zone::new(zone, hosts, me, profiles).map(|found| (zone.clone(), found)));
        }
        for zone in zones {
            records.entry(zone.clone());
        }

        records.add(Ipv4Addr::LOCALHOST, [LOCALHOST]);
        for host in hosts {
            if let IpAddr::V4(address) = host.address {
                records.add(address, host.all_names().map(String::as_str));
            }
        }
        records
    }

    /// Adds one line of `/etc/hosts`. The first name of the first line with an address becomes its PTR record.
    fn add<'a>(&mut self, address: Ipv4Addr, names: impl IntoIterator<Item = &'a str>) {
        let [a, b, c, d] = address.octets();
        let mut names = names.into_iter().peekable();
        let reverse = self.entry(format!("{d}.{c}.{b}.{a}.in-addr.arpa"));
        if reverse.pointer.is_none() {
            reverse.pointer = names.peek().map(ToString::to_string);
        }
        for name in names {
            let entry = self.entry(name.to_ascii_lowercase());
            if !entry.addresses.contains(&address) {
                entry.addresses.push(address);
            }
        }
    }

    /// Returns the entry of a name, and creates those between it and its zone.
    fn entry(&mut self, key: String) -> &mut Entry {
        for parent in with_parents(&key).skip(1) {
            if self.names.contains_key(parent) || self.zone_of(parent).is_none() {
                break;
            }
            self.names.insert(parent.to_owned(), Entry::default());
        }
        self.names.entry(key).or_default()
    }

    /// Returns the innermost zone that contains a name.
    fn zone_of(&self, key: &str) -> Option<&Zone> {
        with_parents(key).find_map(|parent| self.zones.get(parent))
    }

    /// Fills in the response to a question. Returns false if the name is not ours.
    pub(super) fn answer(&self, question: &Query, response: &mut Message) -> bool {
        let key = key_of(&question.name);
        let (entry, zone) = (self.names.get(&key), self.zone_of(&key));
        let data = match (question.query_type, entry) {
            (_, None) if zone.is_none() => return false,
            (_, None) => {
                response.metadata.response_code = ResponseCode::NXDomain;
                Vec::new()
            }
            (RecordType::A, Some(entry)) => entry.addresses.iter().map(|address| RData::A(A(*address))).collect(),
            (RecordType::PTR, Some(entry)) => {
                Vec::from_iter(entry.pointer.as_deref().and_then(name_of).map(|name| RData::PTR(PTR(name))))
            }
            (kind, Some(_)) => self.zones.get(&key).map(|zone| zone.data_at_apex(kind)).unwrap_or_default(),
        };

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
        // This member may not have published its zones yet.
        let others = profiles.name_servers.iter().filter(|(member, server)| {
            *member != me && !server.addresses.is_empty() && server.zones.iter().any(|other| other == zone)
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

    fn data_at_apex(&self, kind: RecordType) -> Vec<RData> {
        match kind {
            RecordType::SOA => vec![self.soa.data.clone()],
            RecordType::NS => self.servers.iter().map(|name| RData::NS(NS(name.clone()))).collect(),
            _ => Vec::new(),
        }
    }
}

fn name_of_member(member: &MemberName, hosts: &[Host]) -> Option<Name> {
    let mut of_members = hosts.iter().filter(|host| host.node.is_none());
    let host = of_members.find(|host| host.all_names().any(|name| name == member.as_str()));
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
