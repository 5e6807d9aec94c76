//! Tells a request of a running system from one of a boot loader.
//!
//! Any user of a node can send what its boot loader sends. But a boot loader accepts no connections, and only root can
//! stop the SSH server of a running system. This needs no state, so it works on every member, and without DHCP.

use std::net::{Ipv4Addr, TcpStream};
use std::time::Duration;

const SSH_PORT: u16 = 22;
/// Boot loaders drop the connection attempt silently. This covers its first retransmission, which follows after 1 s.
const ANSWER_WITHIN: Duration = Duration::from_millis(1_200);

/// Returns whether an operating system is running at an address.
pub(super) fn is_running(address: Ipv4Addr) -> bool {
    // On loopback, the SSH server would be this member's own.
    // No banner is awaited, because a user could make the server drop connections by opening many.
    !address.is_loopback() && TcpStream::connect_timeout(&(address, SSH_PORT).into(), ANSWER_WITHIN).is_ok()
}
