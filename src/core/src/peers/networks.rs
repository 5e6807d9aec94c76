//! Detects outages of individual networks between multihomed members. This is only for reporting: links fail over to
//! another address on their own.
//!
//! A member is expected on each network on which both members publish an address, and wherever its heartbeats came from
//! before. Its silence on one network counts only while it is reachable on another, so a member that is down is not
//! mistaken for a network outage.

use std::collections::{BTreeMap, BTreeSet};
use std::net::{IpAddr, SocketAddr};
use std::time::Duration;

use collective_api::EventKind;
use collective_protocols::routes::{HeardAt, RouteReport, Routes};
use collective_types::identity::MemberId;
use collective_types::subnet::Subnet;
use collective_types::time::Instant;

use crate::context::{About, Context};
use crate::event::OwnNetworks;
use crate::peers::Peers;

/// The number of heartbeat intervals for which a member counts as reachable on a network.
const REACHABLE_HEARTBEATS: u32 = 2;
/// The number of intervals after which it counts as silent. In between it counts as neither: members send their
/// heartbeats at different moments, and a switch failure must not be reported as one member's cable fault.
const SILENT_HEARTBEATS: u32 = 4;
/// The prefix that the addresses of one host on one IPv6 network share. It sends from only one of them.
const IPV6_NETWORK_BITS: u8 = 64;

/// The known state of the networks.
#[derive(Debug, Default)]
pub(crate) struct Networks {
    pub(crate) own: OwnNetworks,
    /// The latest report about each linked member with several addresses.
    pub(crate) routes: BTreeMap<MemberId, RouteReport>,
    /// The members that are expected on each network, by that report.
    expected: BTreeMap<Subnet, BTreeMap<MemberId, Presence>>,
    /// The networks on which no member is reachable.
    down: BTreeSet<Subnet>,
    /// The members that are unreachable on a network that works for others.
    missed: BTreeSet<(Subnet, MemberId)>,
    /// For each recovered network, the end of the grace period in which no member is reported as unreachable.
    returning: BTreeMap<Subnet, Instant>,
}

/// The reachability of a member on one network.
#[derive(Clone, Copy, Debug)]
struct Presence {
    /// Its address on that network from which the latest packet came.
    at: HeardAt,
    state: State,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum State {
    Heard,
    Unsure,
    Silent,
}

/// A network that is down, or a member that is unreachable on one.
#[derive(Debug)]
pub(crate) struct Outage {
    /// The member; none if it is the whole network.
    pub(crate) member: Option<MemberId>,
    pub(crate) message: String,
}

impl Networks {
    /// Returns the network of this member in which an address lies.
    fn own_with(&self, address: IpAddr) -> Option<Subnet> {
        self.own.subnets.iter().copied().find(|subnet| subnet.contains(address))
    }

    /// Returns the subnet of an address. The prefix length of a routed network is not known.
    fn subnet_of(&self, address: IpAddr) -> Subnet {
        self.own_with(address).unwrap_or_else(|| Subnet::of(address, IPV6_NETWORK_BITS))
    }

    /// Returns whether anything is known about the silence of a member at an address, and if so, whether it is an
    /// outage.
    pub(crate) fn is_down(&self, id: MemberId, address: SocketAddr) -> Option<bool> {
        let subnet = self.subnet_of(address.ip());
        let presence = self.expected.get(&subnet)?.get(&id)?;
        let is_reported = self.down.contains(&subnet) || self.missed.contains(&(subnet, id));
        Some(is_reported && presence.state != State::Heard)
    }

    /// Returns the outages that concern linked members.
    pub(crate) fn outages(&self, cx: &Context) -> Vec<Outage> {
        let down =
            self.down.iter().filter_map(|subnet| Some(Outage { member: None, message: self.describe_down(*subnet)? }));
        let missed = self.missed.iter().filter_map(|(subnet, id)| {
            Some(Outage { member: Some(*id), message: self.describe_missed(cx, *subnet, *id)? })
        });
        down.chain(missed).collect()
    }

    fn describe_down(&self, subnet: Subnet) -> Option<String> {
        let members = self.expected.get(&subnet)?;
        // The link to a member that restarted has been listening only since then.
        let silent = members.values().filter(|presence| presence.state == State::Silent);
        let silent = silent.map(|presence| presence.at.silent).min();
        let silent = silent.or_else(|| members.values().map(|presence| presence.at.silent).max())?;
        let in_use = members.keys().filter_map(|id| Some(self.routes.get(id)?.in_use.ip()));
        let way = |ip: IpAddr| self.own_with(ip).map_or_else(|| "a router".to_owned(), |subnet| subnet.to_string());
        let ways: Vec<_> = in_use.map(way).collect::<BTreeSet<_>>().into_iter().collect();
        Some(format!(
            "network {subnet} is down as seen from this member: no traffic from other members for {} s; they are \
             reached through {}",
            silent.as_secs(),
            ways.join(" and ")
        ))
    }

    fn describe_missed(&self, cx: &Context, subnet: Subnet, id: MemberId) -> Option<String> {
        let (at, in_use) = (self.expected.get(&subnet)?.get(&id)?.at, self.routes.get(&id)?.in_use.ip());
        let (name, address, seconds) = (cx.name_of(id), at.address.ip(), at.silent.as_secs());
        Some(format!("no traffic from {name} at {address} for {seconds} s; it is reached at {in_use}"))
    }

    /// Records on which networks a member is expected, and whether it is reachable there.
    fn expect(&mut self, id: MemberId, route: &RouteReport, sign_interval: Duration) {
        let anywhere = route.addresses.iter().map(|at| at.silent).min().unwrap_or_default();
        let mut latest_first = route.addresses.clone();
        latest_first.sort_by_key(|at| (!at.was_heard, at.silent));
        for at in latest_first {
            if !at.has_sent_signs && self.own_with(at.address.ip()).is_none() {
                continue;
            }
            let state = match at.silent - anywhere {
                longer if longer >= sign_interval * SILENT_HEARTBEATS => State::Silent,
                longer if longer <= sign_interval * REACHABLE_HEARTBEATS && at.was_heard => State::Heard,
                _ => State::Unsure,
            };
            let subnet = self.subnet_of(at.address.ip());
            self.expected.entry(subnet).or_default().entry(id).or_insert(Presence { at, state });
        }
    }

    /// Notes and logs the outages that begin and end on one network.
    fn update(&mut self, cx: &mut Context, subnet: Subnet, members: &BTreeMap<MemberId, Presence>, grace: Duration) {
        let in_state = |state| members.iter().filter(move |(_, presence)| presence.state == state);
        let works = in_state(State::Heard).next().is_some();

        // A network is up again once any member is heard on it. The others get a grace period to be heard too.
        if self.down.contains(&subnet) {
            if works {
                self.down.remove(&subnet);
                self.returning.insert(subnet, cx.now.boot + grace);
                cx.log(EventKind::NetworkUp, About::nothing(), format!("network {subnet} is up again"));
            }
            return;
        }

        for (id, presence) in in_state(State::Heard) {
            if self.missed.remove(&(subnet, *id)) {
                let name = cx.name_of(*id);
                let message = format!("{name} is reachable at {} again", presence.at.address.ip());
                cx.log(EventKind::NetworkUp, About::member(name), message);
            }
        }

        // If nobody is heard on one of this member's own networks, that is one outage. Otherwise each silent member has
        // its own.
        let is_new = |id: &MemberId| !self.missed.contains(&(subnet, *id)) && !self.returning.contains_key(&subnet);
        let silent: Vec<_> = in_state(State::Silent).map(|(id, _)| *id).filter(is_new).collect();
        if !silent.is_empty() && !works && self.own.subnets.contains(&subnet) {
            self.missed.retain(|(of, _)| *of != subnet);
            self.down.insert(subnet);
            return cx.log(EventKind::NetworkDown, About::nothing(), self.describe_down(subnet).unwrap_or_default());
        }
        for id in silent {
            self.missed.insert((subnet, id));
            let message = self.describe_missed(cx, subnet, id).unwrap_or_default();
            cx.log(EventKind::NetworkDown, About::member(cx.name_of(id)), message);
        }
    }
}

impl Peers {
    /// Records the reachability of members, and logs the outages that begin and end.
    pub(crate) fn on_routes(&mut self, cx: &mut Context, Routes { sign_interval, links }: Routes) {
        self.networks.routes.clear();
        self.networks.expected.clear();
        for route in links {
            let Some(id) = cx.roster.by_fingerprint(route.peer).map(|member| member.id) else { continue };
            self.networks.expect(id, &route, sign_interval);
            self.networks.routes.insert(id, route);
        }
        let networks = &mut self.networks;
        networks.missed.retain(|(_, id)| cx.roster.member(*id).is_some());
        networks.returning.retain(|_, until| *until > cx.now.boot);
        for (subnet, members) in networks.expected.clone() {
            networks.update(cx, subnet, &members, sign_interval * REACHABLE_HEARTBEATS);
        }
    }
}
