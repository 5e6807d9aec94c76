//! Binds the UDP socket for QUIC, including on an address that the host does not have yet.

use std::io::Write;
use std::net::{IpAddr, Ipv4Addr, SocketAddr, UdpSocket};
use std::os::unix::fs::OpenOptionsExt;
use std::path::Path;

use anyhow::Context;
use collective_config::Config;
use rustix::io::Errno;
use rustix::net::{AddressFamily, SocketFlags, SocketType, bind, socket_with, sockopt};

/// The file in the state directory with the port that the system chose last.
const PORT_FILE: &str = "port";

/// A socket, and whether this machine has its address.
#[derive(Debug)]
pub(super) struct Bound {
    pub(super) socket: UdpSocket,
    /// Whether the address is still missing on this machine. Packets arrive as soon as it appears.
    pub(super) early: bool,
}

/// Binds the configured address. For port 0, that is the port of the last start if it is still free: members that
/// restart together know each other only there.
///
/// # Errors
/// As [`listen`].
fn listen_as_before(address: SocketAddr, state_dir: &Path) -> anyhow::Result<Bound> {
    if address.port() != 0 {
        return listen(address);
    }
    let file = state_dir.join(PORT_FILE);
    let last = std::fs::read_to_string(&file).ok().and_then(|text| text.trim().parse().ok()).filter(|port| *port > 0);
    if let Some(bound) = last.and_then(|port| listen(SocketAddr::new(address.ip(), port)).ok()) {
        return Ok(bound);
    }
    let bound = listen(address)?;
    let port = bound.socket.local_addr()?.port();
    let opened = std::fs::File::options().write(true).create(true).truncate(true).mode(0o600).open(&file);
    if let Err(error) = opened.and_then(|mut file| writeln!(file, "{port}").and_then(|()| file.sync_all())) {
        tracing::warn!(%error, file = %file.display(), "cannot save the port number; the next start will use another \
            port");
    }
    Ok(bound)
}

/// Binds all configured addresses. If the system chooses the port, they share it.
///
/// # Errors
/// As [`listen`].
pub(super) fn listen_on_all(config: &Config) -> anyhow::Result<Vec<Bound>> {
    let first = listen_as_before(config.listen[0], &config.state_dir)?;
    let port = first.socket.local_addr()?.port();
    let mut all = vec![first];
    for mut address in config.listen[1..].iter().copied() {
        if address.port() == 0 {
            address.set_port(port);
        }
        all.push(listen(address)?);
    }
    Ok(all)
}

/// Binds an address.
///
/// `[::]` stands for every address of the machine. That includes IPv4, whatever `net.ipv6.bindv6only` says, and means
/// IPv4 alone on a machine without IPv6. An address that the machine does not have yet is bound all the same: at boot
/// it may appear after the daemon.
///
/// # Errors
/// When another program uses the port, or this user may not use it.
fn listen(address: SocketAddr) -> anyhow::Result<Bound> {
    listen_by(open, address)
}

fn listen_by(
    open: impl Fn(SocketAddr, bool) -> Result<UdpSocket, Errno>,
    address: SocketAddr,
) -> anyhow::Result<Bound> {
    let refused = match open(address, false) {
        Ok(socket) => return Ok(Bound { socket, early: false }),
        Err(error) => error,
    };
    if address.is_ipv6() && address.ip().is_unspecified() && is_without_family(refused) {
        let all = SocketAddr::from((Ipv4Addr::UNSPECIFIED, address.port()));
        tracing::info!(listen = %all, "IPv6 is not available; listening on IPv4 only");
        return Ok(Bound { socket: open(all, false).with_context(|| unusable(all))?, early: false });
    }
    match refused {
        Errno::ADDRNOTAVAIL => {
            Ok(Bound { socket: open(address, true).with_context(|| unusable(address))?, early: true })
        }
        Errno::ADDRINUSE => Err(refused).with_context(|| {
            format!(
                "{}: another program is using it; use another --listen, or find it with `ss -ulpn`",
                unusable(address)
            )
        }),
        _ => Err(refused).with_context(|| unusable(address)),
    }
}

/// Returns whether this machine has an address.
pub(super) fn is_here(address: IpAddr) -> bool {
    open(SocketAddr::new(address, 0), false).is_ok()
}

fn unusable(address: SocketAddr) -> String {
    format!("cannot listen on UDP address {address} (--listen)")
}

fn is_without_family(error: Errno) -> bool {
    matches!(error, Errno::AFNOSUPPORT | Errno::ADDRNOTAVAIL)
}

fn open(address: SocketAddr, early: bool) -> Result<UdpSocket, Errno> {
    let family = if address.is_ipv6() { AddressFamily::INET6 } else { AddressFamily::INET };
    let socket = socket_with(family, SocketType::DGRAM, SocketFlags::CLOEXEC, None)?;
    if address.is_ipv6() {
        sockopt::set_ipv6_v6only(&socket, !address.ip().is_unspecified())?;
    }
    if early {
        sockopt::set_ip_freebind(&socket, true)?;
    }
    bind(&socket, &address)?;
    Ok(UdpSocket::from(socket))
}

#[cfg(test)]
mod tests {
    use std::io;

    use super::*;

    /// Reserved for documentation (RFC 5737, RFC 3849), so no machine has them.
    const ELSEWHERE: [&str; 2] = ["192.0.2.7:0", "[2001:db8::7]:0"];

    fn address(text: &str) -> SocketAddr {
        text.parse().expect("an address")
    }

    fn arrives(at: &UdpSocket, host: &str) -> io::Result<bool> {
        let port = at.local_addr()?.port();
        let sender = UdpSocket::bind(if host.contains(':') { "[::1]:0" } else { "127.0.0.1:0" })?;
        sender.send_to(b"hello", (host, port))?;
        at.set_read_timeout(Some(std::time::Duration::from_secs(5)))?;
        Ok(at.recv(&mut [0; 8])? == 5)
    }

    #[test]
    fn the_default_listen_address_accepts_ipv4_and_ipv6_if_available() {
        let bound = listen(address("[::]:0")).expect("a machine with a network");
        assert!(!bound.early);
        assert!(arrives(&bound.socket, "127.0.0.1").expect("loopback"));
        if is_here(address("[::1]:0").ip()) {
            assert!(arrives(&bound.socket, "::1").expect("loopback"));
        }
    }

    #[test]
    fn a_machine_without_ipv6_listens_on_ipv4() {
        let without = |address: SocketAddr, early| {
            if address.is_ipv6() { Err(Errno::AFNOSUPPORT) } else { open(address, early) }
        };
        let bound = listen_by(without, address("[::]:0")).expect("there is IPv4");
        assert!(bound.socket.local_addr().expect("bound").is_ipv4() && !bound.early);
        assert!(arrives(&bound.socket, "127.0.0.1").expect("loopback"));
        let error = listen_by(without, address("[::1]:0")).expect_err("one address stands for no other");
        assert!(format!("{error:#}").contains("[::1]:0"), "{error:#}");
    }

    #[test]
    fn an_address_that_does_not_exist_yet_can_be_bound() {
        for text in ELSEWHERE {
            if text.starts_with('[') && !is_here(address("[::1]:0").ip()) {
                continue;
            }
            assert!(!is_here(address(text).ip()), "{text}");
            let bound = listen(address(text)).expect("taken");
            assert!(bound.early);
            assert_eq!(bound.socket.local_addr().expect("bound").ip(), address(text).ip());
        }
    }

    #[test]
    fn an_ephemeral_port_is_reused_after_a_restart_unless_it_is_taken() {
        let dir = tempfile::tempdir().expect("a directory");
        let start = || listen_as_before(address("127.0.0.1:0"), dir.path()).expect("a free port").socket;
        let noted = || std::fs::read_to_string(dir.path().join(PORT_FILE)).expect("noted");
        std::fs::write(dir.path().join(PORT_FILE), "rubbish").expect("writable");
        let sockets = [(); 2].map(|()| {
            let socket = start();
            assert_eq!(noted(), format!("{}\n", socket.local_addr().expect("bound").port()));
            socket
        });
        assert_ne!(sockets[0].local_addr().ok(), sockets[1].local_addr().ok());
    }

    #[test]
    fn a_port_in_use_is_reported_with_a_hint() {
        let first = listen(address("127.0.0.1:0")).expect("free");
        let taken = first.socket.local_addr().expect("bound");
        let error = format!("{:#}", listen(taken).expect_err("taken"));
        assert!(error.contains(&taken.to_string()) && error.contains("ss -ulpn"), "{error}");
    }
}
