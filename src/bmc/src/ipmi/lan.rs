//! The LAN configuration parameters (IPMI 2.0, sections 23.1 and 23.2) of the channel by which we are connected.
//!
//! Each parameter is one request. Some BMCs collect them until the commit, but many accept the lock and still apply each
//! at once. So the order always keeps the BMC reachable: the address comes last.

use std::net::Ipv4Addr;
use std::time::Instant;

use collective_types::bmc::network::Ipv4Settings;

use super::Session;
use super::message::{APP, Reply, THIS_CHANNEL, reason};
use crate::network::{Interface, addresses_of, normal_mac, prefix_of};
use crate::{Access, CommandError};

const TRANSPORT: u8 = 0x0c;
const SET_PARAMETER: u8 = 0x01;
const GET_PARAMETER: u8 = 0x02;
const GET_CHANNEL_INFO: u8 = 0x42;

// The parameters.
const SET_IN_PROGRESS: u8 = 0;
const ADDRESS: u8 = 3;
const SOURCE: u8 = 4;
const MAC: u8 = 5;
const NETMASK: u8 = 6;
const GATEWAY: u8 = 12;
const VLAN: u8 = 20;

// The values of `SET_IN_PROGRESS`. Completing without a commit rolls back, where the BMC can.
const COMPLETE: u8 = 0;
const IN_PROGRESS: u8 = 1;
const COMMIT: u8 = 2;
/// The completion code for a lock that is held already.
const LOCKED: u8 = 0x81;

// The values of `SOURCE`.
const STATIC: u8 = 1;
const DHCP: u8 = 2;
const VLAN_ENABLED: u16 = 0x8000;

/// A session with the number of its channel.
struct Lan {
    session: Session,
    channel: u8,
}

impl Lan {
    fn open(access: &Access) -> Result<Self, CommandError> {
        let mut session = Session::open(access, access.port)?;
        // Not every BMC accepts `THIS_CHANNEL` for its parameters.
        let info = session.ask(APP, GET_CHANNEL_INFO, &[THIS_CHANNEL])?;
        let channel = info.good().and_then(<[u8]>::first).map_or(THIS_CHANNEL, |number| number & 15);
        Ok(Self { session, channel })
    }

    /// Logs in again to a BMC that may be restarting its network after a request.
    fn reopen(self, access: &Access) -> Result<Self, CommandError> {
        drop(self);
        let until = Instant::now() + access.timeouts.recovery;
        loop {
            match Self::open(access) {
                Err(CommandError::Unreachable(_)) if Instant::now() < until => {
                    std::thread::sleep(access.timeouts.pause);
                }
                result => return result,
            }
        }
    }

    fn ask(&mut self, parameter: u8) -> Result<Reply, CommandError> {
        self.session.ask(TRANSPORT, GET_PARAMETER, &[self.channel, parameter, 0, 0])
    }

    /// Reads a parameter that the BMC may lack.
    fn find<const N: usize>(&mut self, parameter: u8) -> Result<Option<[u8; N]>, CommandError> {
        let reply = self.ask(parameter)?;
        if reply.is_busy() {
            return Err(CommandError::Unreachable(reason(reply.status)));
        }
        Ok(reply.good().and_then(value_in))
    }

    fn get<const N: usize>(&mut self, parameter: u8) -> Result<[u8; N], CommandError> {
        let data = self.ask(parameter)?.accepted().map_err(|error| error.within("cannot read the network settings"))?;
        value_in(&data).ok_or_else(CommandError::cut_short)
    }

    /// Writes a parameter, and returns the completion code.
    fn set(&mut self, parameter: u8, value: &[u8]) -> Result<u8, CommandError> {
        Ok(self.session.ask(TRANSPORT, SET_PARAMETER, &[&[self.channel, parameter], value].concat())?.status)
    }

    fn is_locked(&mut self) -> Result<bool, CommandError> {
        Ok(self.find(SET_IN_PROGRESS)?.is_some_and(|[state]| state & 3 == IN_PROGRESS))
    }

    /// Ends a change. The commit is optional for a BMC, and after it the BMC may be gone from this address.
    fn release(&mut self, commits: bool) -> Result<(), CommandError> {
        let committed = if commits { self.set(SET_IN_PROGRESS, &[COMMIT]) } else { Ok(0) };
        self.set(SET_IN_PROGRESS, &[COMPLETE]).and(committed).map(drop)
    }
}

/// Returns the value in a response, which begins with a revision.
fn value_in<const N: usize>(data: &[u8]) -> Option<[u8; N]> {
    data.get(1..)?.first_chunk().copied()
}

pub(crate) fn read(access: &Access) -> Result<Interface, CommandError> {
    let mut lan = Lan::open(access)?;
    let address = Ipv4Addr::from(lan.get::<4>(ADDRESS)?);
    let vlan = lan.find(VLAN)?.map(u16::from_le_bytes).filter(|vlan| vlan & VLAN_ENABLED != 0);
    let settings = Ipv4Settings {
        address,
        prefix: prefix_of(lan.get::<4>(NETMASK)?.into()),
        gateway: lan.find::<4>(GATEWAY)?.map(Ipv4Addr::from).filter(|gateway| !gateway.is_unspecified()),
        vlan: vlan.map(|vlan| vlan & 0xfff).filter(|id| *id != 0),
        dhcp: lan.get::<1>(SOURCE)?[0] & 15 == DHCP,
    };
    Ok(Interface {
        mac: lan.find::<6>(MAC)?.and_then(|mac| normal_mac(&data_encoding::HEXLOWER.encode(&mac))),
        settings,
        connected: addresses_of(access).contains(&address).then_some(address),
        is_locked: lan.is_locked()?,
    })
}

/// Releases the lock of an interrupted change.
pub(crate) fn release(access: &Access, commits: bool) -> Result<(), CommandError> {
    Lan::open(access)?.release(commits)
}

/// One request of a change.
struct Write {
    parameter: u8,
    value: Vec<u8>,
    /// What it sets; none if the BMC may reject it.
    name: Option<&'static str>,
}

/// Returns the requests of a change, in their order.
fn writes(current: &Ipv4Settings, to: &Ipv4Settings) -> Vec<Write> {
    let write = |parameter, value: &[u8], name| Write { parameter, value: value.to_vec(), name };
    let gateway = |settings: &Ipv4Settings| settings.gateway.unwrap_or(Ipv4Addr::UNSPECIFIED).octets();
    if to.dhcp {
        return vec![write(SOURCE, &[DHCP], Some("DHCP"))];
    }

    let mut writes = Vec::new();
    if current.dhcp {
        // Some BMCs return to their stored static values when DHCP ends. Others reject these values until then.
        writes.extend([
            write(NETMASK, &current.netmask().octets(), None),
            write(GATEWAY, &gateway(current), None),
            write(ADDRESS, &current.address.octets(), None),
            write(SOURCE, &[STATIC], Some("a static address")),
        ]);
    }
    if current.dhcp || to.prefix != current.prefix {
        writes.push(write(NETMASK, &to.netmask().octets(), Some("the subnet mask")));
    }
    if current.dhcp && to.gateway.is_some() || to.gateway != current.gateway {
        writes.push(write(GATEWAY, &gateway(to), Some("the gateway")));
    }
    if to.vlan != current.vlan {
        writes.push(write(VLAN, &to.vlan.map_or(0, |id| id | VLAN_ENABLED).to_le_bytes(), Some("the VLAN")));
    }
    writes.push(write(ADDRESS, &to.address.octets(), Some("the address")));
    writes
}

/// Returns whether writing a parameter gives the BMC another address.
fn is_move(parameter: u8, value: &[u8], current: &Ipv4Settings) -> bool {
    parameter == ADDRESS && value != current.address.octets()
}

/// Returns whether a parameter was read, and has this value.
fn has_value(reply: &Reply, value: &[u8]) -> bool {
    reply.good().and_then(|data| data.get(1..=value.len())) == Some(value)
}

/// Sends a change. Only [`CommandError::Refused`] means that the BMC has rejected it.
pub(crate) fn write(access: &Access, current: &Ipv4Settings, to: &Ipv4Settings) -> Result<(), CommandError> {
    let mut lan = Lan::open(access)?;
    if lan.is_locked()? {
        return Err(CommandError::Refused("another IPMI client is changing the network settings".to_owned()));
    }
    // The lock was free a moment ago, so `LOCKED` is the response to a retransmission.
    let has_lock = matches!(lan.set(SET_IN_PROGRESS, &[IN_PROGRESS])?, 0 | LOCKED);
    if !has_lock && to.vlan != current.vlan && to.address != current.address {
        let reason = "the BMC applies each setting at once, so change its address and its VLAN in two steps";
        return Err(CommandError::Refused(reason.to_owned()));
    }

    for (index, Write { parameter, value, name }) in writes(current, to).into_iter().enumerate() {
        if !has_lock && index > 0 {
            lan = lan.reopen(access)?;
        }
        let status = match lan.set(parameter, &value) {
            Ok(status) => status,
            // The request has probably moved the BMC.
            Err(error) if is_move(parameter, &value, current) => return Err(error),
            Err(_) => {
                lan = lan.reopen(access)?;
                // A request that ends the session has usually taken effect.
                if has_value(&lan.ask(parameter)?, &value) {
                    continue;
                }
                lan.set(parameter, &value)?
            }
        };
        if let (1.., Some(name)) = (status, name) {
            if has_lock {
                lan.release(false)?;
            }
            return Err(CommandError::Refused(format!("cannot set {name}: {}", reason(status))));
        }
    }
    if has_lock { lan.release(true) } else { Ok(()) }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::network::bench::settings;

    #[test]
    fn only_another_address_moves_the_bmc() {
        let current = settings("10.0.0.5/8");
        assert!(is_move(ADDRESS, &[10, 0, 0, 9], &current));
        assert!(!is_move(ADDRESS, &[10, 0, 0, 5], &current));
        assert!(!is_move(GATEWAY, &[10, 0, 0, 9], &current));
    }

    #[test]
    fn an_unanswered_write_counts_only_if_its_value_is_read_back() {
        let is_static = |status, data: &[u8]| has_value(&Reply { status, data: data.to_vec() }, &[STATIC]);
        assert!(is_static(0, &[0x11, STATIC]));
        assert!(!is_static(0, &[0x11, DHCP]));
        assert!(!is_static(0, &[0x11]));
        assert!(!is_static(0xcc, &[0x11, STATIC]));
    }
}
