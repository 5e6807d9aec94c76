//! The settings that the inventory describes, and the checks that keep a change from cutting the BMC off.

use std::net::Ipv4Addr;

use collective_types::bmc::network::Ipv4Settings;

use super::probe::{self, Route};
use super::{Interface, normal_mac, prefix_of};
use crate::desired::Desired;
use crate::{Access, CommandError, Protocol};

/// The attributes `net.bmc.*` of a node. What they do not set stays as the BMC has it.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(super) struct Inventory {
    pub(super) address: Option<Ipv4Addr>,
    pub(super) mac: Option<String>,
    prefix: Option<u8>,
    /// `0.0.0.0` removes the gateway.
    gateway: Option<Ipv4Addr>,
    /// 0 removes the tag.
    vlan: Option<u16>,
    dhcp: bool,
}

impl Inventory {
    pub(super) fn of(access: &Access) -> Result<Self, CommandError> {
        Self::parse(&Desired::of(access)?)
    }

    fn parse(desired: &Desired) -> Result<Self, CommandError> {
        fn read<T>(
            desired: &Desired,
            name: &str,
            parse: impl Fn(&str) -> Option<T>,
        ) -> Result<Option<T>, CommandError> {
            let text = desired.0.get(name).map(|text| text.trim()).filter(|text| !text.is_empty());
            let invalid = |text| CommandError::Refused(format!("net.bmc.{name}={text} is not valid for a BMC"));
            text.map(|text| parse(text).ok_or_else(|| invalid(text))).transpose()
        }

        let address = read(desired, "ipv4_address", |text| match text.split_once('/') {
            Some((address, prefix)) => Some((address.parse().ok()?, Some(parse_prefix(prefix)?))),
            None => Some((text.parse().ok()?, None)),
        })?;
        let dhcp = read(desired, "ipv4_method", |text| match &*text.to_ascii_lowercase() {
            "static" => Some(false),
            "dhcp" | "firmwaredhcp" => Some(true),
            _ => None,
        })?;
        Ok(Self {
            address: address.map(|(address, _)| address),
            mac: desired.0.get("hwaddr").and_then(|text| normal_mac(text)),
            prefix: address.and_then(|(_, prefix)| prefix),
            gateway: read(desired, "ipv4_gateway", |text| text.parse().ok())?,
            vlan: read(desired, "vlan_id", |text| text.parse().ok().filter(|id| *id < 4095))?,
            dhcp: dhcp.unwrap_or(false),
        })
    }

    /// Returns the settings that a BMC with the given ones should have.
    pub(super) fn applied_to(&self, current: &Ipv4Settings) -> Ipv4Settings {
        if self.dhcp {
            return Ipv4Settings { dhcp: true, ..*current };
        }
        Ipv4Settings {
            address: self.address.unwrap_or(current.address),
            prefix: self.prefix.unwrap_or(current.prefix),
            gateway: self.gateway.or(current.gateway).filter(|gateway| !gateway.is_unspecified()),
            vlan: self.vlan.or(current.vlan).filter(|id| *id != 0),
            dhcp: false,
        }
    }

    /// Returns whether it asks for these settings.
    pub(super) fn agrees_with(&self, settings: &Ipv4Settings) -> bool {
        settings.conforms_to(&self.applied_to(settings))
    }
}

/// Parses a prefix length or a subnet mask.
fn parse_prefix(text: &str) -> Option<u8> {
    let of_mask = || text.parse().ok().map(prefix_of);
    text.parse().ok().or_else(of_mask).filter(|prefix| (1..=32).contains(prefix))
}

/// Refuses a change after which the BMC may not be reachable.
pub(super) fn check(
    access: &Access,
    interface: &Interface,
    to: &Ipv4Settings,
    inventory: &Inventory,
    anyway: bool,
) -> Result<(), CommandError> {
    let current = &interface.settings;
    if interface.is_locked {
        return refuse(
            "another IPMI client is changing the network settings; if it has died: collective bmcreset NODE",
        );
    }
    if access.method == Protocol::Ipmi && interface.mac.is_none() && to.address != current.address {
        return refuse("the BMC reports no MAC address, so it could not be recognized at its new address");
    }
    if !to.dhcp {
        check_values(to, current)?;
        check_route(access, current, to, anyway)?;
    }
    if !anyway && let Some(risk) = risk(access.method, interface, to, inventory) {
        return refuse(&format!("{risk}; to accept that, add --anyway"));
    }
    require_free_address(access, interface, to.address)
}

/// Refuses settings that cannot work in any network.
fn check_values(to: &Ipv4Settings, current: &Ipv4Settings) -> Result<(), CommandError> {
    let address = to.address;
    if to.prefix == 0 {
        return refuse(&format!("the BMC reports no subnet mask; set net.bmc.ipv4_address={address}/LENGTH"));
    }
    let is_edge = to.prefix < 31 && [address & to.netmask(), address | !to.netmask()].contains(&address);
    if is_edge || address.is_multicast() || address.is_unspecified() || address.is_broadcast() {
        return refuse(&format!("{address}/{} is not the address of a host", to.prefix));
    }
    match to.gateway {
        Some(gateway) if gateway == address => refuse(&format!("{address} is the address of the gateway")),
        Some(gateway) if !to.contains(gateway) && has_new_routes(to, current) => refuse(&format!(
            "the gateway {gateway} is outside {address}/{}; set net.bmc.ipv4_gateway, which is 0.0.0.0 for none",
            to.prefix
        )),
        _ => Ok(()),
    }
}

fn has_new_routes(to: &Ipv4Settings, current: &Ipv4Settings) -> bool {
    !to.has_subnet_of(current) || to.gateway != current.gateway
}

/// Refuses a network that this host cannot reach, or from which the BMC could not respond.
fn check_route(access: &Access, current: &Ipv4Settings, to: &Ipv4Settings, anyway: bool) -> Result<(), CommandError> {
    let old_link = Route::to(current.address).and_then(|old| old.link);
    judge_route(current, to, old_link, Route::to(to.address), anyway, |gateway| probe::responds(gateway, access.port))
}

/// Decides [`check_route`], given the local interface to the current address and the route to the new one.
fn judge_route(
    current: &Ipv4Settings,
    to: &Ipv4Settings,
    old_link: Option<String>,
    route: Option<Route>,
    anyway: bool,
    responds: impl Fn(Ipv4Addr) -> bool,
) -> Result<(), CommandError> {
    let network = format!("{}/{}", to.address & to.netmask(), to.prefix);
    let Some(route) = route else {
        return refuse(&format!("the manager has no route to {network}"));
    };
    if let Some((old, new)) = old_link.as_ref().zip(route.link.as_ref())
        && old != new
        && to.vlan == current.vlan
        && !anyway
    {
        return refuse(&format!(
            "the manager reaches the BMC by {old}, but {} by {new}; if both are one segment, add --anyway",
            to.address
        ));
    }

    let is_direct = route.link.is_some() && to.contains(route.source);
    if is_direct || old_link == route.link && !has_new_routes(to, current) {
        return Ok(());
    }
    match to.gateway {
        None => refuse(&format!("the manager is not in {network}, so the BMC needs net.bmc.ipv4_gateway")),
        Some(gateway) if responds(gateway) => Ok(()),
        Some(gateway) => refuse(&format!("the manager cannot reach {network}: its gateway {gateway} does not answer")),
    }
}

/// Describes a risk that no probe can rule out.
fn risk(method: Protocol, interface: &Interface, to: &Ipv4Settings, inventory: &Inventory) -> Option<String> {
    let current = &interface.settings;
    if let Some((found, expected)) = interface.mac.as_ref().zip(inventory.mac.as_ref()).filter(|(a, b)| a != b) {
        return Some(format!("the BMC has the MAC address {found}, not {expected}, so it may be that of another node"));
    }
    let risk = if to.dhcp && !current.dhcp {
        "DHCP may give the BMC an address other than that of the node"
    } else if to.vlan != current.vlan {
        "a new VLAN cuts the BMC off unless its switch port carries that VLAN"
    } else if method == Protocol::Ipmi && !to.has_subnet_of(current) {
        "IPMI sets the address, mask and gateway one by one, so a new subnet may cut the BMC off halfway"
    } else {
        return None;
    };
    Some(risk.to_owned())
}

/// Refuses an address at which another device answers.
pub(super) fn require_free_address(
    access: &Access,
    interface: &Interface,
    address: Ipv4Addr,
) -> Result<(), CommandError> {
    if interface.connected != Some(address) && probe::is_taken(address, access.port, interface.mac.as_deref()) {
        return refuse(&format!("another device answers at {address}"));
    }
    Ok(())
}

fn refuse(reason: &str) -> Result<(), CommandError> {
    Err(CommandError::Refused(reason.to_owned()))
}

#[cfg(test)]
mod tests;
