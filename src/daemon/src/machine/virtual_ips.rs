//! Recognises the addresses that this machine has only for a while, none of which may be advertised as this member's.
//!
//! Virtual IPs move to other members. The service hook `address` marks them with a metric, which only rtnetlink(7)
//! reports. Temporary IPv6 addresses (RFC 8981) expire, and do not survive a reboot.

use std::io;
use std::net::IpAddr;
use std::sync::LazyLock;

use rustix::net::{AddressFamily, RecvFlags, SendFlags, SocketFlags, SocketType, recv, send, socket_with};

/// The metric with which the hook marks an address.
const MARK: u32 = 4242;

const RTM_NEWADDR: u16 = 20;
const RTM_GETADDR: u16 = 22;
/// `NLM_F_REQUEST | NLM_F_DUMP`.
const DUMP_REQUEST: u16 = 0x301;
const IFA_ADDRESS: u16 = 1;
const IFA_RT_PRIORITY: u16 = 9;
/// A flag of an IPv6 address. For IPv4, the same bit marks a secondary address, which is as stable as any other.
const IFA_F_TEMPORARY: u8 = 1;
/// The position of `ifa_flags` in a message.
const FLAGS_OFFSET: usize = 18;
/// The size of `nlmsghdr` and `ifaddrmsg`, which precede the attributes of a message.
const HEADERS_BYTES: u8 = 24;
/// The kernel sends a dump in datagrams of at most this size.
const DATAGRAM_BYTES_MAX: usize = 32 << 10;

/// The bit of `CAP_NET_ADMIN` in a set of capabilities(7).
const CAP_NET_ADMIN: u64 = 1 << 12;

/// Whether this process may add addresses. Hooks inherit its capabilities.
pub(super) static IS_PERMITTED: LazyLock<bool> = LazyLock::new(|| {
    let status = std::fs::read_to_string("/proc/self/status").unwrap_or_default();
    let effective = status.lines().find_map(|line| line.strip_prefix("CapEff:")).unwrap_or_default();
    u64::from_str_radix(effective.trim(), 16).is_ok_and(|capabilities| capabilities & CAP_NET_ADMIN != 0)
});

/// Lists the virtual IPs and the temporary IPv6 addresses.
pub(super) fn list_transient() -> io::Result<Vec<IpAddr>> {
    let socket = socket_with(AddressFamily::NETLINK, SocketType::RAW, SocketFlags::CLOEXEC, None)?;
    let length = u32::from(HEADERS_BYTES).to_ne_bytes();
    let mut request = [&length[..], &RTM_GETADDR.to_ne_bytes(), &DUMP_REQUEST.to_ne_bytes()].concat();
    request.resize(HEADERS_BYTES.into(), 0);
    send(&socket, &request, SendFlags::empty())?;
    let mut found = Vec::new();
    let mut buffer = vec![0; DATAGRAM_BYTES_MAX];
    loop {
        let (received, _) = recv(&socket, &mut buffer[..], RecvFlags::DONTWAIT)?;
        let mut rest = &buffer[..received];
        while let Some(&[a, b, c, d, e, f]) = rest.first_chunk() {
            // Any other message ends the dump.
            if u16::from_ne_bytes([e, f]) != RTM_NEWADDR {
                return Ok(found);
            }
            let length = u32::from_ne_bytes([a, b, c, d]) as usize;
            let attributes = rest.get(HEADERS_BYTES.into()..length).ok_or(io::ErrorKind::InvalidData)?;
            found.extend(transient_address(rest[FLAGS_OFFSET], attributes));
            rest = rest.get(length.next_multiple_of(4)..).unwrap_or_default();
        }
    }
}

/// Returns the address in the attributes of one message, if it has the mark or is temporary.
fn transient_address(flags: u8, attributes: &[u8]) -> Option<IpAddr> {
    let bytes = attribute(attributes, IFA_ADDRESS)?;
    let address =
        <[u8; 4]>::try_from(bytes).map(IpAddr::from).or_else(|_| <[u8; 16]>::try_from(bytes).map(IpAddr::from));
    let address = address.ok()?;
    let is_marked = attribute(attributes, IFA_RT_PRIORITY).is_some_and(|metric| metric == MARK.to_ne_bytes());
    let is_temporary = address.is_ipv6() && flags & IFA_F_TEMPORARY != 0;
    (is_marked || is_temporary).then_some(address)
}

fn attribute(mut attributes: &[u8], kind: u16) -> Option<&[u8]> {
    loop {
        let &[a, b, c, d] = attributes.first_chunk()?;
        let length = usize::from(u16::from_ne_bytes([a, b]));
        let value = attributes.get(4..length)?;
        if u16::from_ne_bytes([c, d]) == kind {
            return Some(value);
        }
        attributes = attributes.get(length.next_multiple_of(4)..)?;
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn encoded(kind: u16, value: &[u8]) -> Vec<u8> {
        [&(value.len() as u16 + 4).to_ne_bytes(), &kind.to_ne_bytes(), value].concat()
    }

    #[test]
    fn marked_and_temporary_addresses_are_transient_but_secondary_ones_are_not() {
        let (four, six) = (encoded(IFA_ADDRESS, &[10; 4]), encoded(IFA_ADDRESS, &[0xfd; 16]));
        let marked = [four.clone(), encoded(IFA_RT_PRIORITY, &MARK.to_ne_bytes())].concat();

        assert_eq!(transient_address(0, &marked), Some([10_u8; 4].into()));
        assert_eq!(transient_address(IFA_F_TEMPORARY, &six), Some([0xfd_u8; 16].into()));
        assert_eq!(transient_address(0, &six), None);
        assert_eq!(transient_address(IFA_F_TEMPORARY, &four), None);
    }
}
