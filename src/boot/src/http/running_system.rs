//! Tells a request of a running system from one of a boot loader, or of a system that is still starting.
//!
//! Any user of a node can send what its boot loader sends. But a boot loader accepts no connections, and only root can
//! stop the SSH server of a running system. This needs no state, so it works on every member, and without DHCP.
//!
//! Any user can also read the ticket of the boot. So a report counts only if the manager does not find the same boot.

use std::io::ErrorKind;
use std::net::Ipv4Addr;
use std::time::Duration;

use collective_api::{BOOT_ID_ACTION, ErrorCode, Refusal, call};
use collective_types::name::NodeName;

#[cfg(test)]
use super::tests::connect_to_ssh;
use crate::Service;
use crate::deliveries::is_manager_failure;

/// How long the manager may take to read a boot ID. iPXE waits 20 s for its script.
const LOGIN_WITHIN: Duration = Duration::from_secs(10);

#[cfg(not(test))]
fn connect_to_ssh(address: Ipv4Addr) -> std::io::Result<()> {
    const SSH_PORT: u16 = 22;
    // Boot loaders drop the connection attempt silently. This covers its first retransmission, which follows after 1 s.
    const ANSWER_WITHIN: Duration = Duration::from_millis(1_200);
    std::net::TcpStream::connect_timeout(&(address, SSH_PORT).into(), ANSWER_WITHIN).map(drop)
}

/// Returns whether an operating system is running at an address.
pub(super) fn is_running(address: Ipv4Addr) -> bool {
    // On loopback, the SSH server would be this member's own.
    // No banner is awaited, because a user could make the server drop connections by opening many.
    !address.is_loopback() && connect_to_ssh(address).is_ok()
}

/// Returns whether an address drops connections, as a boot loader does. That spares the managers a login to each node
/// after a power cut.
pub(super) fn is_silent(address: Ipv4Addr) -> bool {
    connect_to_ssh(address).is_err_and(|error| error.kind() == ErrorKind::TimedOut)
}

/// Returns whether the manager of a node can log in with the trusted host key, and reads the stored boot ID. Fails if
/// that stays unknown, so that the node asks again.
pub(super) fn is_same_boot(service: &Service, node: &NodeName, boot_id: Option<&str>) -> Result<bool, Refusal> {
    let Some(boot_id) = boot_id else { return Ok(false) };
    let run = call::Run {
        nodes: node.to_string(),
        action: BOOT_ID_ACTION.to_owned(),
        arguments: Vec::new(),
        number: None,
        anyway: true,
        part_of: None,
    };
    let Some(result) = service.daemon.run(run, LOGIN_WITHIN)?.results.pop() else { return Ok(false) };
    match &result.error {
        // A user can make the node slow, whereas a login to a node that is down fails in time.
        Some(error) if is_manager_failure(error) || error.code == ErrorCode::TimedOut => Err(error.clone()),
        _ => Ok(result.status == Some(0) && result.lines(false).any(|line| line == boot_id)),
    }
}
