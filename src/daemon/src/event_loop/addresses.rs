//! Finds the addresses where others can reach this member: the configured ones, or else those of its interfaces.
//!
//! | listens on | advertises | publishes |
//! |---|---|---|
//! | one address, or several | nothing | those addresses |
//! | all (`[::]`, `0.0.0.0`) | nothing | every usable address of its interfaces |
//! | anything | an address | that address |
//! | anything | a host name | the name, and the addresses that it has right now |
//! | anything | a network | its addresses in that network |
//!
//! `advertise` may have several entries, with commas. An advertised address that others cannot use is left out with a
//! warning. If none is left, the interfaces' addresses replace it, unless networks are named: they rule the others out.
//! A loopback address is published if `advertise` names it explicitly, but not if a host name merely resolves to it.

use std::collections::BTreeSet;
use std::net::{IpAddr, SocketAddr};
use std::sync::Arc;
use std::time::Duration;

use collective_config::Config;
use collective_core::event::{Event, OwnNetworks};
use collective_net::{Resolver, look_up};
use collective_protocols::facts::{self, ADDRESSES_MAX};
use collective_types::endpoint::AdvertisedEntry;
use collective_types::subnet::Subnet;
use tokio::sync::mpsc;

use super::LoopEvent;
use crate::machine::{Interface, Machine};

/// How long to wait before checking addresses and names again: after a failure, and after a success.
const AGAIN_SOON: Duration = Duration::from_secs(2);
const AGAIN: Duration = Duration::from_secs(15);

/// Where this member can be reached.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
struct ReachableAt {
    addresses: Vec<SocketAddr>,
    names: Vec<String>,
    networks: OwnNetworks,
    /// A warning for each address that is not published.
    warnings: BTreeSet<String>,
}

/// The result of resolving `advertise` on this host.
#[derive(Debug, Default)]
struct Advertised {
    addresses: Vec<SocketAddr>,
    names: Vec<String>,
    has_networks: bool,
    /// Whether an entry is a loopback address or `localhost`.
    has_loopback: bool,
    /// The errors of the entries that resolve to no address.
    problems: Vec<String>,
}

impl Advertised {
    /// Reads the entries. Host names are not looked up yet.
    fn read(advertise: Option<&str>, listen: &[SocketAddr], interfaces: &[Interface]) -> Self {
        let mut found = Self::default();
        for entry in AdvertisedEntry::split(advertise.unwrap_or_default()) {
            match AdvertisedEntry::parse(entry, port_of(entry, listen)) {
                Ok(AdvertisedEntry::Network(subnet)) => found.add_network(subnet, listen, interfaces),
                Ok(AdvertisedEntry::Endpoint(place)) => {
                    found.has_loopback |= facts::means_the_caller(&place);
                    match place.parse() {
                        Ok(address) => found.addresses.push(address),
                        Err(_) => found.names.push(place),
                    }
                }
                Err(problem) => found.problems.push(problem),
            }
        }
        found
    }

    fn add_network(&mut self, subnet: Subnet, listen: &[SocketAddr], interfaces: &[Interface]) {
        self.has_networks = true;
        // An interface that is named counts even if it looks like one for containers.
        let inside = interfaces.iter().filter(|interface| subnet.contains(interface.ip));
        let inside: Vec<_> = inside.map(|interface| Interface { is_inner: false, ..*interface }).collect();
        let mut addresses = own(listen, &inside);
        addresses.retain(|address| subnet.contains(address.ip()));
        if addresses.is_empty() {
            self.problems.push(format!("this member has no listen address in the advertised network {subnet}"));
        }
        self.addresses.extend(addresses);
    }

    /// Returns what to publish.
    fn publish(self, listen: &[SocketAddr], interfaces: &[Interface]) -> ReachableAt {
        let instead = if self.has_networks { Vec::new() } else { own(listen, interfaces) };
        let outer = listen.iter().find(|address| !address.ip().is_loopback()).unwrap_or(&listen[0]);
        let mut found = choose(self.addresses.clone(), &instead, *outer, self.has_loopback);
        let published = listed(&found.addresses);
        found.warnings.extend(self.problems.iter().map(|problem| format!("{problem}; advertising {published}")));
        let is_published = |interface: &&Interface| found.addresses.iter().any(|address| address.ip() == interface.ip);
        let subnets = interfaces.iter().filter(is_published).map(|it| Subnet::of(it.ip, it.prefix_bits));
        let subnets = subnets.collect::<BTreeSet<_>>().into_iter().collect();
        let are_chosen = found.addresses.iter().any(|address| self.addresses.contains(address));
        ReachableAt { names: self.names, networks: OwnNetworks { subnets, are_chosen }, ..found }
    }
}

/// Returns the port for an advertised host: that of the same listen address, or else that of the first.
fn port_of(host: &str, listen: &[SocketAddr]) -> u16 {
    listen.iter().find(|address| host.parse() == Ok(address.ip())).unwrap_or(&listen[0]).port()
}

/// Returns the addresses on which this member listens, given one that is bound. There is at least one.
pub(super) fn listening(config: &Config, bound: SocketAddr) -> Vec<SocketAddr> {
    if config.listen.len() == 1 {
        return vec![bound];
    }
    let mut addresses = config.listen.clone();
    addresses.iter_mut().filter(|address| address.port() == 0).for_each(|address| address.set_port(bound.port()));
    addresses
}

/// Returns the addresses of this member that are known without asking a name server.
pub(super) fn at_start(config: &Config, bound: SocketAddr, machine: &dyn Machine) -> Vec<SocketAddr> {
    let interfaces = machine.interfaces();
    let listen = listening(config, bound);
    Advertised::read(config.advertise.as_deref(), &listen, &interfaces).publish(&listen, &interfaces).addresses
}

/// Checks regularly where this member can be reached, and reports changes to the loop. Interfaces come and go, and a
/// name server that is silent now may answer later.
pub(super) async fn watch(
    advertise: Option<String>,
    listen: Vec<SocketAddr>,
    machine: Arc<dyn Machine>,
    resolver: Resolver,
    to_loop: mpsc::UnboundedSender<LoopEvent>,
) {
    let mut published = ReachableAt::default();
    loop {
        let now = find(advertise.as_deref(), &listen, &machine.interfaces(), &resolver).await;
        for warning in now.warnings.difference(&published.warnings) {
            tracing::warn!("{warning}");
        }
        let pause = if now.warnings.is_empty() { AGAIN } else { AGAIN_SOON };
        let has_moved = (&now.addresses, &now.names) != (&published.addresses, &published.names);
        let moved = has_moved.then(|| Event::Addresses { addresses: now.addresses.clone(), names: now.names.clone() });
        let networks = (now.networks != published.networks).then(|| Event::Networks(now.networks.clone()));
        if moved.into_iter().chain(networks).any(|event| to_loop.send(LoopEvent::Happened(event)).is_err()) {
            return;
        }
        published = now;
        tokio::time::sleep(pause).await;
    }
}

async fn find(
    advertise: Option<&str>,
    listen: &[SocketAddr],
    interfaces: &[Interface],
    resolver: &Resolver,
) -> ReachableAt {
    let mut advertised = Advertised::read(advertise, listen, interfaces);
    for name in &advertised.names {
        match look_up(resolver, name).await {
            Ok(addresses) => advertised.addresses.extend(addresses),
            Err(problem) => {
                advertised.problems.push(format!("cannot use an advertised name: {problem}; will retry"));
            }
        }
    }
    advertised.publish(listen, interfaces)
}

/// Picks the addresses to publish: the advertised ones that others can use, or else those of this machine.
fn choose(advertised: Vec<SocketAddr>, own: &[SocketAddr], listen: SocketAddr, wants_loopback: bool) -> ReachableAt {
    // If this member listens on loopback only, all members are on this machine. One that listens everywhere has no
    // other address while its network is down.
    let is_alone = listen.ip().to_canonical().is_loopback();
    let problem = |address: &SocketAddr| {
        let is_served = listen.ip().is_unspecified() && (listen.is_ipv6() || address.is_ipv4());
        let allows_loopback = is_alone || (wants_loopback && is_served && advertised.contains(address));
        if allows_loopback && facts::is_loopback(address.ip()) { None } else { facts::unusable(address.ip()) }
    };
    let usable = |addresses: &[SocketAddr]| {
        let mut usable: Vec<SocketAddr> = Vec::new();
        for address in addresses.iter().filter(|address| problem(address).is_none()) {
            let address = SocketAddr::new(address.ip().to_canonical(), address.port());
            if !usable.contains(&address) && usable.len() < ADDRESSES_MAX {
                usable.push(address);
            }
        }
        usable
    };
    let (mut addresses, own) = (usable(&advertised), usable(own));
    let mut warnings = BTreeSet::new();
    for (address, why) in advertised.iter().filter_map(|address| Some((address, problem(address)?))) {
        let from = if address.ip().is_loopback() { " (is the name in /etc/hosts?)" } else { "" };
        let instead = listed(if addresses.is_empty() { &own } else { &addresses });
        warnings.insert(format!(
            "address {address} is not reachable from other members: {why}{from}; advertising {instead} instead"
        ));
    }
    if addresses.is_empty() {
        addresses = own;
    } else if !is_alone && addresses.iter().all(|address| facts::is_loopback(address.ip())) {
        // Members on other machines cannot use a loopback address.
        addresses = usable(&[addresses, own].concat());
    }
    if addresses.is_empty() {
        warnings.insert(
            "this host has no address that other members can use, so they only know the source address of its \
             connections; set one with --advertise, or `advertise` in collective.toml"
                .to_owned(),
        );
    }
    ReachableAt { addresses, warnings, ..ReachableAt::default() }
}

fn listed(addresses: &[SocketAddr]) -> String {
    if addresses.is_empty() {
        return "no address".to_owned();
    }
    addresses.iter().map(ToString::to_string).collect::<Vec<_>>().join(", ")
}

/// Returns the addresses at which this member listens, alternating between IPv4 and IPv6.
fn own(listen: &[SocketAddr], interfaces: &[Interface]) -> Vec<SocketAddr> {
    match listen {
        [all] if all.ip().is_unspecified() => {
            by_preference(interfaces.iter().map(|interface| (interface.ip, interface.is_inner)).collect(), *all)
        }
        _ => listen.to_vec(),
    }
}

/// Orders the addresses of interfaces: IPv4 and IPv6 alternate, so that a truncated list has both.
///
/// Addresses of inner interfaces count only if there are no others.
fn by_preference(mut found: Vec<(IpAddr, bool)>, listen: SocketAddr) -> Vec<SocketAddr> {
    found.retain(|(ip, _)| ip.is_ipv4() || listen.is_ipv6());
    let is_outer = |(ip, is_inner): &(IpAddr, bool)| !is_inner && facts::unusable(*ip).is_none();
    if found.iter().any(is_outer) {
        found.retain(is_outer);
    }
    let (mut four, mut six): (Vec<_>, Vec<_>) = found.into_iter().map(|(ip, _)| ip).partition(IpAddr::is_ipv4);
    let mut all = Vec::new();
    let (mut four, mut six) = (four.drain(..), six.drain(..));
    loop {
        let pair = [four.next(), six.next()];
        if pair == [None, None] {
            return all;
        }
        all.extend(pair.into_iter().flatten().map(|ip| SocketAddr::new(ip, listen.port())));
    }
}

#[cfg(test)]
mod tests {
    use std::io;

    use super::*;

    fn addresses(texts: &[&str]) -> Vec<SocketAddr> {
        texts.iter().map(|text| text.parse().expect("an address")).collect()
    }

    /// A resolver that knows one name.
    fn resolver_with(name: &'static str, found: &'static [&'static str]) -> Resolver {
        Arc::new(move |asked| {
            let answer = if asked == name { Ok(addresses(found)) } else { Err(io::Error::other("no such name")) };
            Box::pin(async move { answer })
        })
    }

    /// The interfaces of a machine on three networks, with a bridge for containers.
    fn interfaces() -> Vec<Interface> {
        let interface =
            |(ip, is_inner): (&str, bool)| Interface { ip: ip.parse().expect("an address"), prefix_bits: 24, is_inner };
        [("10.1.0.7", false), ("10.2.0.7", false), ("10.3.0.7", false), ("172.17.0.1", true)].map(interface).into()
    }

    async fn published_for(
        advertise: &str,
        listen: &str,
        resolver: &Resolver,
    ) -> (Vec<SocketAddr>, Vec<String>, String) {
        let found = find(Some(advertise), &addresses(&[listen]), &interfaces(), resolver).await;
        (found.addresses, found.names, found.warnings.into_iter().collect())
    }

    #[tokio::test]
    async fn an_advertised_name_is_published_with_its_addresses() {
        let resolver = resolver_with("mgt1:7461", &["10.0.0.1:7461", "[2001:db8::1]:7461"]);
        let (found, names, warnings) = published_for("mgt1", "10.0.0.1:7461", &resolver).await;
        assert_eq!(found, addresses(&["10.0.0.1:7461", "[2001:db8::1]:7461"]));
        assert_eq!((names, warnings), (vec!["mgt1:7461".to_owned()], String::new()));
    }

    #[tokio::test]
    async fn unusable_addresses_are_omitted_with_a_warning() {
        let resolver = resolver_with("mgt1:7461", &["127.0.1.1:7461"]);
        for (advertise, cause) in [
            (
                "mgt1",
                "127.0.1.1:7461 is not reachable from other members: it is a loopback address (is the name in \
                 /etc/hosts?)",
            ),
            ("127.0.0.1", "it is a loopback address"),
            ("fe80::1", "it is a link-local address"),
            ("0.0.0.0", "is not a valid address"),
            ("mgt9", "no such name"),
        ] {
            let (found, _, warnings) = published_for(advertise, "10.0.0.1:7461", &resolver).await;
            assert_eq!(found, addresses(&["10.0.0.1:7461"]), "{advertise}");
            assert!(warnings.contains(cause) && warnings.contains("10.0.0.1:7461"), "{advertise}: {warnings}");
        }
    }

    #[tokio::test]
    async fn entries_may_be_networks_names_and_addresses() {
        let resolver = resolver_with("mgt1:1", &["192.0.2.1:1"]);
        for (advertise, published, warning) in [
            ("10.3.0.0/24, 10.1.0.0/16,", &["10.3.0.7:1", "10.1.0.7:1"][..], ""),
            ("172.17.0.0/16,192.0.2.9:5, mgt1", &["172.17.0.1:1", "192.0.2.9:5", "192.0.2.1:1"], ""),
            ("10.1.0.0/24, 10.9.0.0/24", &["10.1.0.7:1"], "no listen address in the advertised network 10.9.0.0/24"),
            ("10.9.0.0/24", &[], "advertising no address"),
            ("10.1.0.0/24, 10.2.0.0/33", &["10.1.0.7:1"], "must be a number from 0 to 32"),
        ] {
            let (found, _, warnings) = published_for(advertise, "[::]:1", &resolver).await;
            assert_eq!(found, addresses(published), "{advertise}");
            assert!(warnings.contains(warning) && warnings.is_empty() == warning.is_empty(), "{advertise}: {warnings}");
        }
        assert_eq!(published_for("10.0.0.0/8", "10.2.0.7:1", &resolver).await.0, addresses(&["10.2.0.7:1"]));
    }

    #[tokio::test]
    async fn the_networks_of_the_published_addresses_are_reported() {
        let listen = "[::]:1".parse().expect("an address");
        for (advertise, count, are_chosen) in
            [(None, 3, false), (Some("10.0.0.0/14"), 3, true), (Some("10.1.0.7"), 1, true)]
        {
            let found = find(advertise, &[listen], &interfaces(), &resolver_with("", &[])).await.networks;
            assert_eq!((found.subnets.len(), found.are_chosen), (count, are_chosen), "{advertise:?}");
            assert_eq!(found.subnets[0].to_string(), "10.1.0.0/24");
        }
    }

    #[tokio::test]
    async fn an_address_without_brackets_is_read_as_one() {
        let (found, ..) = published_for("fd00::1", "10.0.0.1:7461", &resolver_with("", &[])).await;
        assert_eq!(found, addresses(&["[fd00::1]:7461"]));
    }

    #[tokio::test]
    async fn loopback_is_published_if_all_members_share_a_host() {
        let resolver = resolver_with("localhost:99", &["127.0.0.1:99"]);
        assert_eq!(published_for("localhost", "127.0.0.1:99", &resolver).await.0, addresses(&["127.0.0.1:99"]));
        assert_eq!(published_for("127.0.0.1:5", "127.0.0.1:99", &resolver).await.0, addresses(&["127.0.0.1:5"]));
    }

    #[tokio::test]
    async fn an_explicit_loopback_address_is_published_before_those_of_the_interfaces() {
        let resolver = resolver_with("localhost:1", &["127.0.0.1:1"]);
        for (advertise, listen, first) in [
            ("::1", "[::]:1", "[::1]:1"),
            ("localhost", "0.0.0.0:1", "127.0.0.1:1"),
            ("::1", "0.0.0.0:1", "10.1.0.7:1"),
        ] {
            let (found, ..) = published_for(advertise, listen, &resolver).await;
            assert_eq!(found[0].to_string(), first, "{advertise} on {listen}");
            assert!(found.ends_with(&addresses(&["10.1.0.7:1", "10.2.0.7:1", "10.3.0.7:1"])), "{found:?}");
        }
        let (found, ..) = published_for("mgt1", "[::]:1", &resolver_with("mgt1:1", &["127.0.1.1:1"])).await;
        assert_eq!(found[0].to_string(), "10.1.0.7:1");
    }

    #[test]
    fn both_address_families_are_published_and_internal_interfaces_only_as_a_fallback() {
        let found = |texts: &[(&str, bool)]| {
            texts.iter().map(|(text, is_inner)| (text.parse().expect("an address"), *is_inner)).collect::<Vec<_>>()
        };
        let machine = found(&[
            ("127.0.0.1", false),
            ("10.0.0.1", false),
            ("10.1.0.1", false),
            ("172.17.0.1", true),
            ("::1", false),
            ("fe80::1", false),
            ("2001:db8::1", false),
        ]);
        let [all, four] = ["[::]:1", "0.0.0.0:1"].map(|listen| listen.parse().expect("an address"));
        assert_eq!(by_preference(machine.clone(), all), addresses(&["10.0.0.1:1", "[2001:db8::1]:1", "10.1.0.1:1"]));
        assert_eq!(by_preference(machine, four), addresses(&["10.0.0.1:1", "10.1.0.1:1"]));
        assert_eq!(by_preference(found(&[("127.0.0.1", false), ("10.9.0.1", true)]), four).len(), 2);
        let alone = by_preference(found(&[("127.0.0.1", false), ("::1", false)]), all);
        assert_eq!(choose(Vec::new(), &alone, alone[0], false).addresses, addresses(&["127.0.0.1:1", "[::1]:1"]));
    }
}
