//! The source address of a link's packets.
//!
//! A peer drops packets from an address that it does not know. Linux chooses the source address separately for each
//! packet, and prefers the newest IPv6 address. So packets to a peer are sent from the local address at which its
//! packets arrive, for as long as this machine has that address.

use std::collections::BTreeMap;
use std::io;
use std::net::{IpAddr, SocketAddr, UdpSocket};
use std::time::Duration;

/// How long the answer to "does this machine have that address?" is cached.
const PRESENCE_TTL: Duration = Duration::from_millis(100);

/// The source address for each address of the linked peers.
#[derive(Debug, Default)]
pub(super) struct SourceAddresses {
    by_peer: BTreeMap<SocketAddr, Option<IpAddr>>,
    is_present: BTreeMap<IpAddr, bool>,
    presence_expires: Duration,
}

impl SourceAddresses {
    /// Replaces the addresses of the linked peers. Those that remain keep their source address.
    pub(super) fn set_peers(&mut self, peers: impl Iterator<Item = SocketAddr>) {
        self.by_peer = peers.map(|peer| (peer, self.by_peer.get(&peer).copied().flatten())).collect();
    }

    /// Records the local address at which a packet arrived. `is_valid` is only called if that changes the source
    /// address.
    ///
    /// A peer sends heartbeats to all addresses of this member, so they do not replace a known source address.
    pub(super) fn on_packet(
        &mut self,
        from: SocketAddr,
        at: IpAddr,
        is_heartbeat: bool,
        is_valid: impl FnOnce() -> bool,
    ) {
        if let Some(source) = self.by_peer.get_mut(&from)
            && source.is_none_or(|known| known != at && !is_heartbeat)
            && is_valid()
        {
            *source = Some(at);
        }
    }

    /// Returns the source address for a packet, or none to let the kernel choose. `requested` is QUIC's choice, which
    /// it only makes for connections that it has accepted.
    pub(super) fn select(&mut self, to: SocketAddr, requested: Option<IpAddr>, now: Duration) -> Option<IpAddr> {
        if now >= self.presence_expires {
            self.is_present.clear();
            self.presence_expires = now + PRESENCE_TTL;
        }
        let learned = self.by_peer.get(&to).copied().flatten();
        requested.into_iter().chain(learned).find(|ip| *self.is_present.entry(*ip).or_insert_with(|| is_present(*ip)))
    }
}

fn is_present(ip: IpAddr) -> bool {
    !UdpSocket::bind((ip.to_canonical(), 0)).is_err_and(|error| error.kind() == io::ErrorKind::AddrNotAvailable)
}

#[cfg(test)]
mod tests {
    use std::net::Ipv4Addr;

    use super::*;

    const PEER: SocketAddr = SocketAddr::new(IpAddr::V4(Ipv4Addr::new(10, 1, 0, 2)), 7461);
    const FIRST: IpAddr = IpAddr::V4(Ipv4Addr::new(127, 0, 0, 1));
    const SECOND: IpAddr = IpAddr::V4(Ipv4Addr::new(127, 0, 0, 2));
    /// Reserved for documentation, so this machine does not have it.
    const REMOVED: IpAddr = IpAddr::V4(Ipv4Addr::new(192, 0, 2, 7));

    fn linked_at(local: IpAddr) -> SourceAddresses {
        let mut sources = SourceAddresses::default();
        sources.set_peers([PEER].into_iter());
        sources.on_packet(PEER, local, false, || true);
        sources
    }

    #[test]
    fn only_a_valid_packet_of_the_link_changes_the_source_address() {
        let mut sources = linked_at(FIRST);
        sources.on_packet(PEER, SECOND, true, || true);
        sources.on_packet(PEER, SECOND, false, || false);
        sources.set_peers([PEER].into_iter());
        assert_eq!(sources.select(PEER, None, Duration::ZERO), Some(FIRST));

        sources.on_packet(PEER, SECOND, false, || true);
        assert_eq!(sources.select(PEER, None, Duration::ZERO), Some(SECOND));
        assert_eq!(sources.select(PEER, Some(FIRST), Duration::ZERO), Some(FIRST));
    }

    #[test]
    fn a_removed_address_is_not_used() {
        assert_eq!(linked_at(REMOVED).select(PEER, None, Duration::ZERO), None);
        assert_eq!(linked_at(FIRST).select(PEER, Some(REMOVED), Duration::ZERO), Some(FIRST));
    }
}
