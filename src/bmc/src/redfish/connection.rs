//! A TLS connection to a BMC whose certificate is pinned by its fingerprint.
//!
//! BMC certificates are self-signed, so no CA can validate them. Nothing is sent before the fingerprint matches,
//! because whoever answers at the address would otherwise receive the password.

use std::io::{self, BufReader, ErrorKind, Read, Write};
use std::net::{TcpStream, ToSocketAddrs as _};
use std::sync::Arc;
use std::time::{Duration, Instant};

use aws_lc_rs::digest::{Algorithm, SHA256, SHA384, SHA512, digest};
use data_encoding::{BASE64_NOPAD, HEXLOWER};
use rustls::client::Resumption;
use rustls::crypto::CryptoProvider;
use rustls::pki_types::ServerName;
use rustls::{
    AlertDescription, ClientConfig, ClientConnection, Error as TlsError, NamedGroup, PeerIncompatible, StreamOwned,
};

use super::http::Answer;
use super::key::{FOR_SHORT_KEYS, OwnerOnly};
use crate::{Access, CommandError};

/// How long each address may take to accept a connection.
const CONNECTS_WITHIN: Duration = Duration::from_secs(4);

static ONLY_TLS12: &[&rustls::SupportedProtocolVersion] = &[&rustls::version::TLS12];

type Stream = StreamOwned<ClientConnection, Bounded>;

/// The TLS parameters that are offered to a BMC.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Offer {
    Usual,
    /// TLS 1.2 with the signatures that can be checked for an RSA key of 1024 bits.
    ForShortKey,
}

/// A connection. If it is dropped before its last request was answered, the kernel discards its unsent data.
pub(super) struct Connection {
    stream: BufReader<Stream>,
}

impl Connection {
    /// Connects to a BMC that has the expected certificate. Changes the offer if it needs another one.
    pub(super) fn open(access: &Access, offer: &mut Offer, timeout: Duration) -> Result<Self, CommandError> {
        let (stream, certificate) = connect_tls(access, offer, timeout)?;
        let is_expected = access.pin.as_ref().is_some_and(|pin| is_pin_of(pin, &certificate));
        if !is_expected {
            let found = fingerprint(&certificate);
            let what = match access.pin {
                Some(_) => "the BMC's certificate is not the expected one; if it was replaced",
                None => "the BMC's certificate is not known yet; to trust it",
            };
            let command = "collective run NODES certificate | collective node import -";
            return Err(CommandError::Refused(format!(
                "{what}: `{command}`, or: collective attrib NODE pubkeys.tls_hardwaremanager={found}"
            )));
        }
        Ok(Self { stream: BufReader::new(stream) })
    }

    /// Connects without verifying the certificate, for requests without credentials. Also returns the certificate's
    /// fingerprint.
    pub(super) fn open_unverified(access: &Access, timeout: Duration) -> Result<(Self, String), CommandError> {
        let (stream, certificate) = connect_tls(access, &mut Offer::Usual, timeout)?;
        Ok((Self { stream: BufReader::new(stream) }, fingerprint(&certificate)))
    }

    /// Sends the beginning of a long request, which [`Self::exchange`] ends. The timeout is that of each block.
    pub(super) fn send(&mut self, mut content: impl Read, timeout: Duration) -> io::Result<()> {
        let tls = self.stream.get_mut();
        rustix::net::sockopt::set_socket_linger(&tls.sock.socket, Some(Duration::ZERO))?;
        let mut block = vec![0; 64 << 10];
        loop {
            let length = content.read(&mut block)?;
            if length == 0 {
                return Ok(());
            }
            tls.sock.until = Instant::now() + timeout;
            tls.write_all(&block[..length])?;
            tls.flush()?;
        }
    }

    /// Reads the response of a server that stopped receiving before the end of the request.
    pub(super) fn early_answer(&mut self, timeout: Duration) -> io::Result<Answer> {
        let tls = self.stream.get_mut();
        tls.sock.until = Instant::now() + timeout;
        // Reading through the stream would first try to send what is left.
        while tls.conn.read_tls(&mut tls.sock).is_ok_and(|length| length > 0) && tls.conn.process_new_packets().is_ok()
        {
        }
        Answer::read(&mut BufReader::new(tls.conn.reader()))
    }

    /// Sends a request and returns its response.
    pub(super) fn exchange(&mut self, request: &[u8], timeout: Duration) -> io::Result<Answer> {
        let tls = self.stream.get_mut();
        tls.sock.until = Instant::now() + timeout;
        // The kernel must discard unsent data when this process dies, because another manager may have taken over by
        // the time the network recovers.
        rustix::net::sockopt::set_socket_linger(&tls.sock.socket, Some(Duration::ZERO))?;
        tls.write_all(request)?;
        tls.flush()?;
        let answer = Answer::read(&mut self.stream)?;
        // There is no unsent data, so the connection may close gracefully.
        rustix::net::sockopt::set_socket_linger(&self.stream.get_ref().sock.socket, None)?;
        Ok(answer)
    }
}

/// Returns the fingerprint of a BMC's certificate, without logging in.
pub(super) fn fingerprint_at(access: &Access) -> Result<String, CommandError> {
    connect_tls(access, &mut Offer::Usual, access.timeouts.answer).map(|(_, certificate)| fingerprint(&certificate))
}

pub(super) fn fingerprint(certificate: &[u8]) -> String {
    HEXLOWER.encode(digest(&SHA256, certificate).as_ref())
}

/// Compares a certificate with a fingerprint as people write it: `12ab...`, `12:AB:...`, in Base64, or after `sha512$`
/// as Confluent does.
fn is_pin_of(pin: &str, certificate: &[u8]) -> bool {
    let pin = pin.rsplit('$').next().unwrap_or_default().trim();
    let digits = pin.replace(':', "").to_ascii_lowercase();
    let algorithms: [&'static Algorithm; 3] = [&SHA256, &SHA384, &SHA512];
    algorithms.into_iter().map(|algorithm| digest(algorithm, certificate)).any(|found| {
        HEXLOWER.encode(found.as_ref()) == digits || BASE64_NOPAD.encode(found.as_ref()) == pin.trim_end_matches('=')
    })
}

/// Connects and performs the TLS handshake. Returns the certificate whose key the server has proved to own.
fn connect_tls(access: &Access, offer: &mut Offer, timeout: Duration) -> Result<(Stream, Vec<u8>), CommandError> {
    let mut outcome = try_handshake(access, *offer, timeout)?;
    // A short key can only be detected by a failure: its signature cannot be verified, or it cannot sign with the
    // requested scheme.
    let may_be_short = matches!(
        outcome,
        Err(TlsError::InvalidCertificate(_) | TlsError::AlertReceived(AlertDescription::InternalError))
    );
    if may_be_short
        && *offer == Offer::Usual
        && let Ok(Ok(stream)) = try_handshake(access, Offer::ForShortKey, timeout)
    {
        (*offer, outcome) = (Offer::ForShortKey, Ok(stream));
    }
    let stream = outcome.map_err(refused)?;
    let certificate = stream.conn.peer_certificates().and_then(|chain| chain.first()).map(|first| first.to_vec());
    Ok((stream, certificate.ok_or_else(|| CommandError::Refused("the BMC has no certificate".to_owned()))?))
}

/// Performs one handshake. The inner error is a TLS error.
fn try_handshake(access: &Access, offer: Offer, timeout: Duration) -> Result<Result<Stream, TlsError>, CommandError> {
    let unreachable = |error: io::Error| CommandError::Unreachable(format!("{}: {error}", access.host));
    let mut failed = CommandError::silent();
    for address in (access.host.as_str(), access.port).to_socket_addrs().map_err(unreachable)? {
        let socket = match TcpStream::connect_timeout(&address, CONNECTS_WITHIN.min(timeout)) {
            Ok(socket) => socket,
            Err(error) if error.kind() == ErrorKind::TimedOut => continue,
            Err(error) => {
                failed = CommandError::Unreachable(format!("the BMC does not answer: {error}"));
                continue;
            }
        };
        // Requests are small, and each waits for its response.
        let _ = socket.set_nodelay(true);
        let socket = Bounded { socket, until: Instant::now() + timeout };
        let config = Arc::new(config(offer).map_err(refused)?);
        let client = ClientConnection::new(config, ServerName::from(address.ip())).map_err(refused)?;
        let mut stream = StreamOwned::new(client, socket);
        while stream.conn.is_handshaking() {
            if let Err(error) = stream.conn.complete_io(&mut stream.sock) {
                let inner = error.get_ref().and_then(|inner| inner.downcast_ref::<TlsError>());
                return inner.cloned().map(Err).ok_or_else(CommandError::silent);
            }
        }
        return Ok(Ok(stream));
    }
    Err(failed)
}

/// Returns the TLS provider without its post-quantum groups. They make the hello longer than a packet, which old
/// firmware does not expect.
pub(super) fn provider() -> CryptoProvider {
    let mut provider = Arc::unwrap_or_clone(collective_types::tls::provider());
    let offered = [NamedGroup::X25519, NamedGroup::secp256r1, NamedGroup::secp384r1];
    provider.kx_groups.retain(|group| offered.contains(&group.name()));
    provider
}

fn config(offer: Offer) -> Result<ClientConfig, TlsError> {
    let provider = Arc::new(provider());
    let algorithms = provider.signature_verification_algorithms;
    let (versions, schemes) = match offer {
        Offer::Usual => (rustls::DEFAULT_VERSIONS, algorithms.supported_schemes()),
        Offer::ForShortKey => (ONLY_TLS12, FOR_SHORT_KEYS.to_vec()),
    };
    let config = ClientConfig::builder_with_provider(provider).with_protocol_versions(versions)?;
    let config = config.dangerous().with_custom_certificate_verifier(Arc::new(OwnerOnly { algorithms, schemes }));
    let mut config = config.with_no_client_auth();
    config.resumption = Resumption::disabled();
    Ok(config)
}

/// Explains why the TLS handshake failed, and how to fix it.
fn refused(error: TlsError) -> CommandError {
    let what = match error {
        TlsError::InvalidMessage(_) => {
            return CommandError::Refused("the BMC does not use TLS on this port".to_owned());
        }
        TlsError::PeerIncompatible(PeerIncompatible::ServerDoesNotSupportTls12Or13)
        | TlsError::AlertReceived(AlertDescription::ProtocolVersion) => {
            "the BMC supports only obsolete protocol versions, such as TLS 1.1; update its firmware"
        }
        TlsError::PeerIncompatible(_)
        | TlsError::AlertReceived(AlertDescription::HandshakeFailure | AlertDescription::InsufficientSecurity) => {
            "the BMC offers no supported cipher suite or key type; enable TLS 1.2 with ECDHE and GCM, install \
             an RSA, P-256 or P-384 key, or update its firmware"
        }
        TlsError::InvalidCertificate(_) => {
            "the BMC's TLS signature cannot be verified, possibly because its key is too short; \
                install a certificate with a 2048-bit RSA key"
        }
        error => &format!("the TLS handshake with the BMC failed ({error}); update its firmware"),
    };
    CommandError::Refused(format!("{what}, or use IPMI: collective attrib NODE hardwaremanagement.method=ipmi"))
}

/// A socket whose reads and writes have an overall deadline, even if the peer keeps sending single bytes.
struct Bounded {
    socket: TcpStream,
    until: Instant,
}

impl Bounded {
    fn left(&self) -> io::Result<Option<Duration>> {
        let left = self.until.saturating_duration_since(Instant::now());
        if left.is_zero() { Err(ErrorKind::TimedOut.into()) } else { Ok(Some(left)) }
    }
}

/// Converts "would block", which is how the OS reports a socket timeout.
fn in_time(error: io::Error) -> io::Error {
    if error.kind() == ErrorKind::WouldBlock { ErrorKind::TimedOut.into() } else { error }
}

impl Read for Bounded {
    fn read(&mut self, buffer: &mut [u8]) -> io::Result<usize> {
        self.socket.set_read_timeout(self.left()?)?;
        self.socket.read(buffer).map_err(in_time)
    }
}

impl Write for Bounded {
    fn write(&mut self, bytes: &[u8]) -> io::Result<usize> {
        self.socket.set_write_timeout(self.left()?)?;
        self.socket.write(bytes).map_err(in_time)
    }

    fn flush(&mut self) -> io::Result<()> {
        self.socket.flush()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn fingerprints_are_accepted_in_all_common_notations() {
        let plain = fingerprint(b"certificate");
        let pairs: Vec<_> =
            plain.as_bytes().chunks(2).map(|pair| String::from_utf8_lossy(pair).to_uppercase()).collect();
        let long = HEXLOWER.encode(digest(&SHA512, b"certificate").as_ref());
        let short = data_encoding::BASE64.encode(digest(&SHA256, b"certificate").as_ref());
        for pin in [
            plain.clone(),
            format!("sha256${short}"),
            short,
            pairs.join(":"),
            format!("sha256${plain}"),
            format!("sha512${long}"),
        ] {
            assert!(is_pin_of(&pin, b"certificate") && !is_pin_of(&pin, b"other"), "{pin}");
        }
        assert!(!is_pin_of("", b"certificate") && !is_pin_of(&plain[..62], b"certificate"));
    }
}
