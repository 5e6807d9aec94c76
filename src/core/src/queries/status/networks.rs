//! Network status and health checks: member addresses, network outages, and member traffic on the BMC network.

use std::net::{IpAddr, SocketAddr};

use collective_api::{Check, Health, MemberAddress};
use collective_nodes::attributes;
use collective_nodes::schema::{CONTROLLER, address};
use collective_types::identity::MemberId;
use collective_types::roster::Member;
use collective_types::time::millis;

use crate::peers::networks::Outage;
use crate::view::CoreView;

/// Maximum number of nodes whose BMC addresses are checked, which bounds the cost of a status request.
const BMCS_SAMPLED: usize = 500;

impl CoreView<'_> {
    /// Returns the address to which the packets for a member go; none without a link.
    pub(super) fn address_in_use(&self, id: MemberId) -> Option<SocketAddr> {
        let link = self.cx.links.get(&id)?;
        Some(self.peers.networks.routes.get(&id).map_or(link.address, |route| route.in_use))
    }

    /// Returns the address of a member that is in use, and all that it publishes.
    pub(super) fn addresses_of(&self, id: MemberId) -> Vec<MemberAddress> {
        let (networks, in_use) = (&self.peers.networks, self.address_in_use(id));
        let mut addresses: Vec<_> =
            if id == self.cx.me { self.cx.addresses.clone() } else { self.peers.published_by(self.cx, id).collect() };
        addresses.extend(in_use.filter(|in_use| !addresses.contains(in_use)));
        let route = if in_use.is_some() { networks.routes.get(&id) } else { None };
        let describe = |address: SocketAddr| {
            let (is_in_use, is_down) = (in_use == Some(address), route.and_then(|_| networks.is_down(id, address)));
            let silent = match route {
                Some(route) => {
                    let at = route.addresses.iter().find(|at| at.address == address);
                    at.filter(|at| at.was_heard || is_down == Some(true)).map(|at| at.silent)
                }
                None if is_in_use => self.peers.silent_for(self.cx, id),
                None => None,
            };
            let (address, down) = (address.to_string(), is_down == Some(true));
            MemberAddress { address, in_use: is_in_use, silent_ms: silent.map(millis), down }
        };
        addresses.into_iter().map(describe).collect()
    }

    /// Returns the health checks for networks that are down, and for members that are unreachable on one. A failed
    /// standby network must be noticed before it is needed.
    pub(super) fn dead_networks(&self, is_wanted: impl Fn(&Member) -> bool) -> Vec<Health> {
        let report = |Outage { member, message }| {
            let hint = match member {
                Some(id) => {
                    let member = self.cx.roster.member(id).filter(|member| is_wanted(member))?;
                    format!(
                        "Check the cable of {}, or this host's cable if no other member reports the problem; on \
                         both: ip -br address",
                        member.name
                    )
                }
                None => "Check this host's cable (ip -br link), the switch, and that firewalls allow UDP".to_owned(),
            };
            Some(Check::NetworkDown.finding(message, hint))
        };
        self.peers.networks.outages(self.cx).into_iter().filter_map(report).collect()
    }

    /// Returns the alert that members may communicate over the BMC network, although there is another
    /// one and nobody chose this.
    pub(super) fn bmc_network_alert(&self) -> Option<Health> {
        let (own, documents) = (&self.peers.networks.own, &self.data.documents);
        if own.are_chosen || own.subnets.len() < 2 || self.cx.roster.len() == 1 {
            return None;
        }
        let (mut others, mut first) = (own.subnets.clone(), None);
        let apart = documents.nodes().count() / BMCS_SAMPLED + 1;
        for node in documents.nodes().step_by(apart) {
            let ip = attributes::effective(documents, node, CONTROLLER).and_then(|found| ip_of(found.value));
            if let Some(place) = ip.and_then(|ip| others.iter().position(|subnet| subnet.contains(ip))) {
                first.get_or_insert((node, others.remove(place)));
            }
        }
        if others.is_empty() {
            return None;
        }
        let (node, subnet) = first?;
        let others: Vec<_> = others.iter().map(ToString::to_string).collect();
        let message = format!("members may communicate over {subnet}, which is the BMC network of {node}");
        let hint = format!("Restrict the members' networks in collective.toml: advertise = \"{}\"", others.join(", "));
        Some(Check::ControllerNetwork.finding(message, hint))
    }
}

/// Describes the addresses at which a linked member is unreachable.
pub(super) fn trouble(addresses: &[MemberAddress]) -> Option<String> {
    let down: Vec<_> = addresses.iter().filter(|address| address.down).map(|address| &*address.address).collect();
    (!down.is_empty()).then(|| format!("unreachable at {}", down.join(", ")))
}

/// Returns the address of a BMC, which may have a prefix length or a port, or be in a URL; none for a host name.
fn ip_of(value: &str) -> Option<IpAddr> {
    let host = address::without_url(value);
    let with_port = || host.parse().ok().map(|address: SocketAddr| address.ip());
    address::read(host.trim_matches(['[', ']'])).or_else(with_port)
}
