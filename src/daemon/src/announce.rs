//! Announces a virtual IP to the neighbours on its link, so that they update their caches at once.
//!
//! The service hook `address` runs this as `collectived --announce ADDRESS DEVICE`.

use std::net::{IpAddr, Ipv4Addr, Ipv6Addr, SocketAddrV6};
use std::os::fd::{AsRawFd, OwnedFd};
use std::process::ExitCode;

use anyhow::{Context, anyhow, ensure};
use nix::ifaddrs::getifaddrs;
use nix::net::if_::InterfaceFlags;
use nix::sys::socket::LinkAddr;
use rustix::io::Errno;
use rustix::net::{self, AddressFamily, Protocol, SendFlags, SocketFlags, SocketType, ipproto, sockopt};

/// The flag with which the daemon's program only announces an address.
pub const ANNOUNCE_FLAG: &str = "--announce";
/// The ARP hardware type of Ethernet.
const ETHERNET: u16 = 1;
const ALL_NODES: Ipv6Addr = Ipv6Addr::new(0xff02, 0, 0, 0, 0, 0, 0, 1);

/// Runs the announcement with the arguments that follow [`ANNOUNCE_FLAG`].
pub(super) fn main(address: &str, device: Option<&str>) -> ExitCode {
    let (Ok(address), Some(device)) = (address.parse(), device) else {
        eprintln!("usage: collectived {ANNOUNCE_FLAG} ADDRESS DEVICE");
        return ExitCode::from(64);
    };
    match announce(address, device) {
        Ok(()) => ExitCode::SUCCESS,
        Err(error) => {
            eprintln!("collectived: {error:#}");
            ExitCode::FAILURE
        }
    }
}

fn announce(address: IpAddr, device: &str) -> anyhow::Result<()> {
    let entries = getifaddrs().context("cannot list the network interfaces")?;
    let (flags, link) = entries
        .filter(|entry| entry.interface_name == device)
        .map(|entry| (entry.flags, entry.address.and_then(|address| address.as_link_addr().copied())))
        .next()
        .with_context(|| format!("network interface {device} not found"))?;
    // Such a device has no neighbours that cache its hardware address.
    if flags.intersects(InterfaceFlags::IFF_LOOPBACK | InterfaceFlags::IFF_NOARP) {
        return Ok(());
    }
    let link = link.with_context(|| format!("{device} has no MAC address"))?;
    ensure!(link.hatype() == ETHERNET, "{device} is not an Ethernet interface");
    let mac = link.addr().with_context(|| format!("{device} has no MAC address"))?;
    match address {
        IpAddr::V4(address) => send_frame(&link, &gratuitous_arp(address, mac)),
        IpAddr::V6(address) => {
            let forwarding = std::fs::read_to_string(format!("/proc/sys/net/ipv6/conf/{device}/forwarding"));
            let is_router = forwarding.is_ok_and(|value| value.trim() != "0");
            send_to_all_nodes(&link, address, &neighbour_advertisement(address, mac, is_router))
        }
    }
}

/// Returns the Ethernet frame of an ARP announcement (RFC 5227, section 2.3).
fn gratuitous_arp(address: Ipv4Addr, mac: [u8; 6]) -> Vec<u8> {
    const BROADCAST: [u8; 6] = [0xff; 6];
    const ETHERTYPE_ARP: [u8; 2] = [0x08, 0x06];
    /// Hardware type Ethernet, protocol IPv4, their address lengths, and the operation "request".
    const REQUEST: [u8; 8] = [0, 1, 0x08, 0x00, 6, 4, 0, 1];
    let ip = address.octets();
    [&BROADCAST[..], &mac, &ETHERTYPE_ARP, &REQUEST, &mac, &ip, &[0; 6], &ip].concat()
}

/// Returns the ICMPv6 message of an unsolicited neighbour advertisement (RFC 4861, sections 4.4 and 7.2.6). The kernel
/// fills in the checksum.
fn neighbour_advertisement(address: Ipv6Addr, mac: [u8; 6], is_router: bool) -> Vec<u8> {
    const TYPE: u8 = 136;
    const ROUTER: u8 = 0x80;
    const OVERRIDE: u8 = 0x20;
    /// The option "target link-layer address", and its length in units of 8 bytes.
    const TARGET_MAC: [u8; 2] = [2, 1];
    // Without the router flag, hosts would stop using the address as their gateway.
    let flags = if is_router { ROUTER | OVERRIDE } else { OVERRIDE };
    [&[TYPE, 0, 0, 0, flags, 0, 0, 0][..], &address.octets(), &TARGET_MAC, &mac].concat()
}

fn send_frame(link: &LinkAddr, frame: &[u8]) -> anyhow::Result<()> {
    let socket = raw_socket(AddressFamily::PACKET, None)?;
    nix::sys::socket::bind(socket.as_raw_fd(), link).context("cannot bind to the interface")?;
    net::send(&socket, frame, SendFlags::DONTWAIT).context("cannot send the ARP request")?;
    Ok(())
}

fn send_to_all_nodes(link: &LinkAddr, source: Ipv6Addr, message: &[u8]) -> anyhow::Result<()> {
    let index = u32::try_from(link.ifindex())?;
    let socket = raw_socket(AddressFamily::INET6, Some(ipproto::ICMPV6))?;
    // Receivers discard neighbour discovery messages with any other hop limit.
    sockopt::set_ipv6_multicast_hops(&socket, 255)?;
    sockopt::set_ipv6_multicast_loop(&socket, false)?;
    net::bind(&socket, &SocketAddrV6::new(source, 0, 0, index)).with_context(|| format!("cannot bind to {source}"))?;
    net::sendto(&socket, message, SendFlags::DONTWAIT, &SocketAddrV6::new(ALL_NODES, 0, 0, index))
        .context("cannot send the neighbour advertisement")?;
    Ok(())
}

fn raw_socket(family: AddressFamily, protocol: Option<Protocol>) -> anyhow::Result<OwnedFd> {
    net::socket_with(family, SocketType::RAW, SocketFlags::CLOEXEC, protocol).map_err(|error| match error {
        Errno::AFNOSUPPORT => anyhow!("packet sockets are not allowed; install the current drop-in address.conf"),
        Errno::PERM => anyhow!("raw sockets need the capability CAP_NET_RAW"),
        other => anyhow!("cannot open a raw socket: {other}"),
    })
}
