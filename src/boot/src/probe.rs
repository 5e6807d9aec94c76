//! Asks whether addresses are in use before the pool offers them (RFC 2131, section 3.1).
//!
//! It sends an ICMP echo request. A host on the same link that drops those still answers the ARP request before it.

use std::collections::BTreeMap;
use std::fs;
use std::io::{self, ErrorKind};
use std::net::{IpAddr, Ipv4Addr, UdpSocket};
use std::time::{Duration, Instant};

use smoltcp::wire::{Icmpv4Message, Icmpv4Packet, Ipv4Packet};
use socket2::{Domain, Protocol, Socket, Type};

use crate::http::nodes::parse_hwaddr;

const ANSWER_WITHIN: Duration = Duration::from_millis(400);
/// The flag of a complete entry in the ARP table.
const ARP_COMPLETE: u32 = 0x2;

/// The addresses that have answered, each with its MAC address if it is on a link of this machine.
pub(crate) type Answers = BTreeMap<Ipv4Addr, Option<[u8; 6]>>;

/// Probes all addresses at once. It needs `CAP_NET_RAW`.
pub(crate) fn probe(addresses: &[Ipv4Addr]) -> io::Result<Answers> {
    let socket = UdpSocket::from(Socket::new(Domain::IPV4, Type::RAW, Some(Protocol::ICMPV4))?);
    let mut request = Icmpv4Packet::new_unchecked([0; 8]);
    request.set_msg_type(Icmpv4Message::EchoRequest);
    request.fill_checksum();
    let request = request.into_inner();
    for address in addresses {
        // An address without a route cannot answer.
        let _ = socket.send_to(&request, (*address, 0));
    }
    let mut answers = Answers::new();
    let deadline = Instant::now() + ANSWER_WITHIN;
    let mut buffer = [0; 1_500];
    while let Some(rest) = deadline.checked_duration_since(Instant::now()).filter(|rest| !rest.is_zero()) {
        socket.set_read_timeout(Some(rest))?;
        match socket.recv_from(&mut buffer) {
            Ok((length, sender)) if is_echo_reply(&buffer[..length]) => {
                if let IpAddr::V4(address) = sender.ip() {
                    answers.insert(address, None);
                }
            }
            Err(error) if error.kind() != ErrorKind::Interrupted => break,
            _ => {}
        }
    }
    answers.extend(neighbours(&fs::read_to_string("/proc/self/net/arp").unwrap_or_default()));
    answers.retain(|address, _| addresses.contains(address));
    Ok(answers)
}

fn is_echo_reply(bytes: &[u8]) -> bool {
    let Ok(packet) = Ipv4Packet::new_checked(bytes) else { return false };
    Icmpv4Packet::new_checked(packet.payload()).is_ok_and(|message| message.msg_type() == Icmpv4Message::EchoReply)
}

/// Returns the complete entries of the kernel's ARP table.
fn neighbours(table: &str) -> Answers {
    let mut found = Answers::new();
    for line in table.lines() {
        if let [address, _, flags, hwaddr, ..] = line.split_whitespace().collect::<Vec<_>>()[..]
            && let Ok(address) = address.parse()
            && u32::from_str_radix(flags.trim_start_matches("0x"), 16).is_ok_and(|flags| flags & ARP_COMPLETE != 0)
        {
            found.insert(address, parse_hwaddr(hwaddr));
        }
    }
    found
}
