//! The metadata that every member publishes about itself by gossip, and the record that it persists about each peer.
//!
//! Gossiped metadata is only a hint: no decision rests on it alone.

pub mod keys;

use std::collections::{BTreeMap, BTreeSet};
use std::net::{IpAddr, SocketAddr};

use collective_nodes::secrets::PublicKey;
use collective_types::identity::{MemberId, SessionId};
use collective_types::quorum::Standing;
use collective_types::roster::{MEMBERS_MAX, Version};
use minicbor::{Decode, Encode};

use crate::fitness::KEY_PREFIX;

/// The default port of a member.
pub const PORT: u16 = 7461;
/// The maximum number of addresses stored of one member.
pub const ADDRESSES_MAX: usize = 8;
/// The maximum number of host names stored of one member, from each source.
pub const NAMES_MAX: usize = 4;
/// The maximum length of a host name with its port, in bytes.
const PLACE_BYTES_MAX: usize = 253 + 6;

/// The maximum number of unreached members that one member reports. More would not fit beside the local setup.
pub const UNREACHED_MAX: usize = 16;
/// The prefix of the mark of an unreached member. The first eight digits of its ID follow.
const UNREACHED_PREFIX: &str = "unreached-";

/// The facts that a member publishes about itself.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Facts {
    /// Its addresses, the best first.
    pub addresses: Vec<SocketAddr>,
    /// Host names that resolve to it, `host:port`.
    pub names: Vec<String>,
    /// Its software version.
    pub software: String,
    /// The public key with which data keys are sealed for it.
    pub public_key: Option<PublicKey>,
    /// The oldest and the newest wire version it speaks.
    pub wire: (u16, u16),
    /// Its incarnation.
    pub incarnation: u64,
    /// Its session.
    pub session: Option<SessionId>,
    /// Whether it is about to leave or stop.
    pub leaving: bool,
    /// Whether its store rejects writes, mostly because the disk is full.
    pub stores_nothing: bool,
    /// Whether its disk is an old copy, so that its vote does not count.
    pub has_old_disk: bool,
    /// Whether it has lost data and has not restored it yet, so that its vote does not count.
    pub is_refilling: bool,
    /// The state of its salvage while it refills. Release 0.11 salvages nothing, and reports none.
    pub salvage: Option<SalvageReport>,
    /// The hash over its hooks and its own actions; zeros if it reports none.
    pub files: [u8; 8],
    /// Whether it has each item of the local setup, such as `boot`. An item that it does not report is not compared.
    /// It also holds the marks of each capability, of the voters that it does not reach, and of its faults.
    pub setup: BTreeMap<String, bool>,
    /// The hash over all its document digests.
    pub root: [u8; 8],
    /// The roster it has in force.
    pub version: Version,
    /// Its standing.
    pub standing: Standing,
    /// How many nodes it manages.
    pub manages: u32,
    /// The hash of its liveness view.
    pub view: [u8; 8],
    /// Its belief about each member, in the order of the roster's ids, as [`in_runs`] of one letter each: `A`live,
    /// `S`uspect, `D`own, `L`eft.
    pub sees: String,
    /// The members that it suspects, with the suspected incarnation.
    pub suspicions: BTreeMap<MemberId, u64>,
}

/// How far a member that has lost data has salvaged its damaged database.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct SalvageReport {
    /// How often the salvage has added to its documents in this session.
    pub rounds: u32,
    /// Whether it may still add more, because a sync or a save is unfinished.
    pub is_busy: bool,
    /// Whether its site had worked alone, and the collective had not confirmed those changes.
    pub had_unmerged_changes: bool,
}

impl Facts {
    /// Marks the voters and learners to which this member has no working link.
    pub fn announce_unreached(&mut self, members: &BTreeSet<MemberId>) {
        self.setup.extend(members.iter().map(|id| (unreached_mark(*id), true)));
    }

    /// Returns those of some members that are marked as unreached.
    pub fn unreached_among(&self, members: impl Iterator<Item = MemberId>) -> BTreeSet<MemberId> {
        if !self.setup.keys().any(|item| item.starts_with(UNREACHED_PREFIX)) {
            return BTreeSet::new();
        }
        members.filter(|id| self.setup.contains_key(&unreached_mark(*id))).collect()
    }

    /// Returns the items of the local setup, without the marks.
    pub fn local_setup(&self) -> impl Iterator<Item = (&String, &bool)> {
        self.setup.iter().filter(|(item, _)| !item.starts_with(UNREACHED_PREFIX) && !item.starts_with(KEY_PREFIX))
    }
}

fn unreached_mark(id: MemberId) -> String {
    format!("{UNREACHED_PREFIX}{}", data_encoding::HEXLOWER.encode(&id.0[..4]))
}

/// Returns the letters in run-length encoding: `AAAADA` becomes `A4DA`.
///
/// Every member stores this text of every other one, so it must not grow with the roster. A text of a thousand letters
/// would not fit into gossip either.
pub fn in_runs(letters: impl Iterator<Item = char>) -> String {
    let mut runs: Vec<(char, usize)> = Vec::new();
    for letter in letters {
        match runs.last_mut() {
            Some((last, count)) if *last == letter => *count += 1,
            _ => runs.push((letter, 1)),
        }
    }
    let text = |(letter, count)| if count == 1 { String::from(letter) } else { format!("{letter}{count}") };
    runs.into_iter().map(text).collect()
}

/// Decodes [`in_runs`], up to the maximum number of members. Invalid parts are skipped.
pub fn of_runs(runs: &str) -> impl Iterator<Item = char> {
    let is_letter = |at: &(usize, char)| at.1.is_ascii_alphabetic();
    let run = |(at, letter): (usize, char)| {
        let rest = &runs[at + 1..];
        let digits = rest.find(|next: char| !next.is_ascii_digit()).unwrap_or(rest.len());
        let count = if digits == 0 { 1 } else { rest[..digits].parse().unwrap_or(0) };
        std::iter::repeat_n(letter, count)
    };
    runs.char_indices().filter(is_letter).flat_map(run).take(MEMBERS_MAX)
}

/// Formats an address or host name as `host:port`, `address:port` or `[address]:port`. `port` is the default port.
///
/// Returns none for a text that is neither a host name nor an address, and for an address that cannot be called.
pub fn host_port(text: &str, port: u16) -> Option<String> {
    collective_types::endpoint::host_port(text, port)
}

/// Why other members cannot use an address that a member might publish.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, thiserror::Error)]
pub enum Unusable {
    /// The unspecified address.
    #[error("it is a wildcard address")]
    Unspecified,
    /// A loopback address.
    #[error("it is a loopback address")]
    Loopback,
    /// An address that is valid on only one link.
    #[error("it is a link-local address")]
    LinkLocal,
    /// A multicast or broadcast address.
    #[error("it is a multicast or broadcast address")]
    Multicast,
}

/// Returns why others cannot use an address; none if they can.
pub fn unusable(ip: IpAddr) -> Option<Unusable> {
    let ip = ip.to_canonical();
    let is_link_local = match ip {
        IpAddr::V4(ip) => ip.is_link_local(),
        IpAddr::V6(ip) => ip.is_unicast_link_local(),
    };
    match ip {
        _ if ip.is_unspecified() => Some(Unusable::Unspecified),
        _ if ip.is_loopback() => Some(Unusable::Loopback),
        _ if ip.is_multicast() || ip == IpAddr::from([255; 4]) => Some(Unusable::Multicast),
        _ if is_link_local => Some(Unusable::LinkLocal),
        _ => None,
    }
}

/// Returns whether an address is a loopback address.
pub fn is_loopback(ip: IpAddr) -> bool {
    unusable(ip) == Some(Unusable::Loopback)
}

/// Returns whether an endpoint, as [`host_port`] formats it, is a loopback address or `localhost`.
pub fn means_the_caller(place: &str) -> bool {
    if let Ok(address) = place.parse::<SocketAddr>() {
        return is_loopback(address.ip());
    }
    let host = place.rsplit_once(':').map_or(place, |(host, _)| host).to_ascii_lowercase();
    host.split('.').next_back() == Some("localhost")
        || matches!(&*host, "localhost.localdomain" | "localhost6" | "ip6-localhost")
}

/// The record that a member stores about another one: how to reach it, and the lowest counters that it may show (R9).
#[derive(Clone, Debug, Default, PartialEq, Eq, Encode, Decode)]
#[cbor(map)]
pub struct PeerRecord {
    /// Addresses that worked or were published, the best first, as text.
    #[n(0)]
    pub addresses: Vec<String>,
    /// The highest incarnation seen.
    #[n(1)]
    pub incarnation: u64,
    /// The highest sequence seen.
    #[n(2)]
    pub sequence: u64,
    /// Host names that it published, `host:port`.
    #[cbor(n(3), skip_if = "Vec::is_empty")]
    pub names: Vec<String>,
    /// Names and addresses that an administrator set, with their ports.
    #[cbor(n(4), skip_if = "Vec::is_empty")]
    pub given: Vec<String>,
}

impl PeerRecord {
    /// Returns the valid addresses; those that an administrator set come first.
    pub fn socket_addresses(&self) -> Vec<SocketAddr> {
        let mut addresses: Vec<SocketAddr> = Vec::new();
        for address in self.given.iter().chain(&self.addresses).filter_map(|text| text.parse().ok()) {
            if !addresses.contains(&address) {
                addresses.push(address);
            }
        }
        addresses
    }

    /// Returns the host names that resolve to it.
    pub fn host_names(&self) -> Vec<String> {
        let mut names: Vec<String> = Vec::new();
        for name in self.given.iter().chain(&self.names) {
            if name.parse::<SocketAddr>().is_err() && !names.contains(name) && names.len() < NAMES_MAX {
                names.push(name.clone());
            }
        }
        names
    }

    /// Adds addresses, the best first, before the known ones; returns whether one is new.
    pub fn learn(&mut self, addresses: impl IntoIterator<Item = SocketAddr>) -> bool {
        let known = std::mem::take(&mut self.addresses);
        let is_known = |text: &String| known.contains(text);
        let mut is_new = false;
        for text in addresses.into_iter().map(|address| address.to_string()) {
            if self.addresses.len() < ADDRESSES_MAX && !self.addresses.contains(&text) {
                is_new |= !is_known(&text);
                self.addresses.push(text);
            }
        }
        for text in known {
            if self.addresses.len() < ADDRESSES_MAX && !self.addresses.contains(&text) {
                self.addresses.push(text);
            }
        }
        is_new
    }
}

/// Returns the valid ones of the host names that a member publishes, up to the maximum number.
pub fn kept_names(names: &[String]) -> Vec<String> {
    let is_name = |name: &&String| name.len() <= PLACE_BYTES_MAX && host_port(name, PORT).as_ref() == Some(name);
    names.iter().filter(is_name).take(NAMES_MAX).cloned().collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn run_length_encoding_round_trips() {
        for (letters, runs) in [("", ""), ("A", "A"), ("AAAADA", "A4DA"), ("SSLLLLLLLLLLLL", "S2L12")] {
            assert_eq!(in_runs(letters.chars()), runs);
            assert_eq!(of_runs(runs).collect::<String>(), letters);
        }
    }

    #[test]
    fn unreached_members_are_gossiped_beside_the_local_setup() {
        let members = || (0..=u8::MAX).map(|number| MemberId([number; 16]));
        let unreached = members().take(UNREACHED_MAX).collect();
        let mut facts = Facts { setup: [("boot".to_owned(), true)].into(), ..Facts::default() };
        facts.announce_unreached(&unreached);
        let keys = facts.to_keys();
        let read = Facts::from_keys(keys.iter().map(|(key, value)| (key.as_str(), value.as_str()))).expect("complete");
        assert_eq!(read.unreached_among(members()), unreached);
        assert_eq!(read.local_setup().count(), 1);
    }

    #[test]
    fn an_endpoint_has_a_port_and_can_be_dialed() {
        for (text, written) in [
            ("mgt1", "mgt1:7461"),
            ("mgt1:99", "mgt1:99"),
            ("mgt1.example.org.", "mgt1.example.org:7461"),
            ("10.0.0.1", "10.0.0.1:7461"),
            ("10.0.0.1:99", "10.0.0.1:99"),
            ("fd00::1", "[fd00::1]:7461"),
            ("[fd00::1]", "[fd00::1]:7461"),
            ("[fd00::1]:99", "[fd00::1]:99"),
            (" rack_4-mgt ", "rack_4-mgt:7461"),
        ] {
            assert_eq!(host_port(text, PORT).as_deref(), Some(written));
            assert_eq!(host_port(written, 1).as_deref(), Some(written));
        }
        for text in [
            "",
            ":7461",
            "mgt1:",
            "mgt1:0",
            "mgt1:x",
            "a b",
            "10.0.0",
            "10.0.0.1:0",
            "0.0.0.0",
            "[::]:1",
            "ff02::1",
            "http://x",
        ] {
            assert_eq!(host_port(text, PORT), None, "{text}");
        }
        assert_eq!(host_port(&"a.".repeat(200), PORT), None);
    }

    #[test]
    fn unusable_addresses_are_classified_by_cause() {
        let of = |text: &str| unusable(text.parse().expect("an address"));
        assert_eq!(["10.0.0.1", "2001:db8::1", "fd00::1", "100.64.0.1"].map(of), [None; 4]);
        assert_eq!(["0.0.0.0", "::"].map(of), [Some(Unusable::Unspecified); 2]);
        assert_eq!(["127.0.1.1", "::1", "::ffff:127.0.0.1"].map(of), [Some(Unusable::Loopback); 3]);
        assert_eq!(["169.254.1.1", "fe80::1"].map(of), [Some(Unusable::LinkLocal); 2]);
        assert_eq!(["224.0.0.1", "ff02::1", "255.255.255.255"].map(of), [Some(Unusable::Multicast); 3]);
    }

    #[test]
    fn configured_peer_addresses_come_first_and_then_the_most_recently_learned() {
        let address = |n: u8| SocketAddr::from(([10, 0, 0, n], 1));
        let mut record = PeerRecord::default();
        assert!(record.learn([address(1)]));
        assert!(record.learn([address(2), address(1)]));
        assert!(!record.learn([address(1)]), "it was known");
        assert_eq!(record.socket_addresses(), [address(1), address(2)]);
        record.given = vec!["mgt1:7461".into(), address(9).to_string()];
        record.names = vec!["mgt1.example.org:7461".into(), "mgt1:7461".into()];
        assert_eq!(record.socket_addresses(), [address(9), address(1), address(2)]);
        assert_eq!(record.host_names(), ["mgt1:7461", "mgt1.example.org:7461"]);
        // However often many addresses are repeated, the stored ones stay the same.
        let many: Vec<_> = (20..40).map(address).collect();
        assert!(record.learn(many.iter().copied()));
        assert!(!record.learn(many[..ADDRESSES_MAX].iter().copied()));
        assert_eq!(record.addresses.len(), ADDRESSES_MAX);
    }

    #[test]
    fn a_record_of_the_first_release_reads_back_and_an_older_one_reads_ours() {
        // {0: ["10.0.0.1:1"], 1: 7, 2: 9}
        let old = [&[0xa3, 0x00, 0x81, 0x6a][..], b"10.0.0.1:1", &[0x01, 0x07, 0x02, 0x09]].concat();
        let record: PeerRecord = minicbor::decode(&old).expect("readable");
        assert_eq!((record.incarnation, record.sequence, record.socket_addresses().len()), (7, 9, 1));
        assert_eq!(minicbor::to_vec(&record).expect("encodes"), old, "nothing is added where there is nothing to add");
    }

    #[test]
    fn malformed_run_lengths_are_bounded_by_the_member_limit() {
        assert_eq!(of_runs("A999999999999999D99999").count(), MEMBERS_MAX);
        assert_eq!(of_runs("A99999999999999999999999").count(), 0);
        assert_eq!(of_runs("\u{1F980} 12A2\u{e9}3S").collect::<String>(), "AAS");
    }
}
