//! TLS connections to the HTTPS API, whose certificate is verified by its fingerprint or by a certificate authority.

use std::io;
use std::net::SocketAddr;
use std::path::PathBuf;
use std::sync::{Arc, OnceLock};
use std::time::Duration;

use aws_lc_rs::digest::{SHA256, digest};
use data_encoding::HEXLOWER;
use nix::sys::socket::{setsockopt, sockopt};
use rustls::client::WebPkiServerVerifier;
use rustls::client::danger::{HandshakeSignatureValid, ServerCertVerified, ServerCertVerifier};
use rustls::crypto::{CryptoProvider, verify_tls12_signature, verify_tls13_signature};
use rustls::pki_types::pem::PemObject;
use rustls::pki_types::{CertificateDer, ServerName, UnixTime};
use rustls::{ClientConfig, DigitallySignedStruct, Error as TlsError, RootCertStore, SignatureScheme};
use tokio::net::TcpStream;
use tokio_rustls::TlsConnector;
use tokio_rustls::client::TlsStream;

/// How long a host may take to accept a connection and complete the handshake.
const CONNECT_WITHIN: Duration = Duration::from_secs(3);
/// The interval of TCP keepalive packets.
const KEEP_ALIVE_SECONDS: u32 = 3;

/// Returns the SHA-256 fingerprint of a certificate in DER format.
pub fn fingerprint(certificate: &[u8]) -> String {
    HEXLOWER.encode(digest(&SHA256, certificate).as_ref())
}

/// The certificates that a client accepts. With neither fingerprints nor a file, the system's authorities count.
#[derive(Clone, Debug, Default)]
pub struct Trust {
    /// SHA-256 fingerprints in hexadecimal, with or without colons.
    pub fingerprints: Vec<String>,
    /// A PEM file with certificate authorities, or with the self-signed certificates of members.
    pub ca_file: Option<PathBuf>,
}

/// The address that a connection has reached, for further connections to the same member.
#[derive(Clone, Debug)]
pub(crate) struct Endpoint {
    pub(crate) address: SocketAddr,
    /// The value of the `Host` header.
    pub(crate) authority: String,
    name: ServerName<'static>,
    config: Arc<ClientConfig>,
}

impl Endpoint {
    pub(crate) async fn handshake(&self, stream: TcpStream) -> io::Result<TlsStream<TcpStream>> {
        stream.set_nodelay(true)?;
        TlsConnector::from(Arc::clone(&self.config)).connect(self.name.clone(), stream).await
    }
}

/// Returns a host and port as in a URL. Proxies compare that with their host names, which lack the default port.
fn authority(host: &str, port: u16) -> String {
    let host = if host.contains(':') { format!("[{host}]") } else { host.to_owned() };
    if port == 443 { host } else { format!("{host}:{port}") }
}

/// Lets TCP notice that the host has forgotten a connection. After a reboot, or after a virtual IP has moved, probes
/// succeed although no response will come.
fn keep_alive(stream: &TcpStream) -> nix::Result<()> {
    setsockopt(stream, sockopt::KeepAlive, &true)?;
    setsockopt(stream, sockopt::TcpKeepIdle, &KEEP_ALIVE_SECONDS)?;
    setsockopt(stream, sockopt::TcpKeepInterval, &KEEP_ALIVE_SECONDS)
}

impl Trust {
    pub(crate) async fn connect(&self, host: &str, port: u16) -> io::Result<(TlsStream<TcpStream>, Endpoint)> {
        let verifier = Arc::new(self.verifier()?);
        let config = ClientConfig::builder_with_provider(Arc::clone(&verifier.provider));
        let config = config.with_safe_default_protocol_versions().map_err(io::Error::other)?;
        let config = config.dangerous().with_custom_certificate_verifier(verifier.clone()).with_no_client_auth();
        let name = ServerName::try_from(host.to_owned()).map_err(io::Error::other)?;
        let connect = async {
            let stream = TcpStream::connect((host, port)).await?;
            keep_alive(&stream)?;
            let endpoint = Endpoint {
                address: stream.peer_addr()?,
                authority: authority(host, port),
                name,
                config: Arc::new(config),
            };
            io::Result::Ok((endpoint.handshake(stream).await?, endpoint))
        };
        let result = tokio::time::timeout(CONNECT_WITHIN, connect).await;
        let result = result.unwrap_or_else(|_| Err(io::Error::other("timed out while connecting")));
        result.map_err(|error| match verifier.rejection.get() {
            Some(why) => io::Error::other(why.clone()),
            None if matches!(error.get_ref().and_then(|it| it.downcast_ref()), Some(TlsError::InvalidMessage(_))) => {
                io::Error::other("this port does not speak HTTPS; use the one that is configured as `https`")
            }
            None => error,
        })
    }

    fn verifier(&self) -> io::Result<Verifier> {
        let provider = collective_types::tls::provider();
        let authorities = match &self.ca_file {
            Some(path) => CertificateDer::pem_file_iter(path)
                .and_then(Iterator::collect)
                .map_err(|error| io::Error::other(format!("cannot read {}: {error}", path.display())))?,
            None if self.fingerprints.is_empty() => rustls_native_certs::load_native_certs().certs,
            None => Vec::new(),
        };
        let mut roots = RootCertStore::empty();
        roots.add_parsable_certificates(authorities);
        let by_authority =
            WebPkiServerVerifier::builder_with_provider(roots.into(), Arc::clone(&provider)).build().ok();
        let fingerprints = self.fingerprints.iter().map(|text| text.replace(':', "").to_ascii_lowercase()).collect();
        Ok(Verifier { provider, fingerprints, by_authority, rejection: OnceLock::new() })
    }
}

/// Verifies the certificate of one connection.
#[derive(Debug)]
struct Verifier {
    provider: Arc<CryptoProvider>,
    fingerprints: Vec<String>,
    by_authority: Option<Arc<WebPkiServerVerifier>>,
    /// Why it rejected the certificate, for users.
    rejection: OnceLock<String>,
}

impl ServerCertVerifier for Verifier {
    fn verify_server_cert(
        &self,
        certificate: &CertificateDer<'_>,
        intermediates: &[CertificateDer<'_>],
        name: &ServerName<'_>,
        ocsp: &[u8],
        now: UnixTime,
    ) -> Result<ServerCertVerified, TlsError> {
        let found = fingerprint(certificate);
        let result = match &self.by_authority {
            _ if self.fingerprints.contains(&found) => Ok(ServerCertVerified::assertion()),
            Some(verifier) => verifier.verify_server_cert(certificate, intermediates, name, ocsp, now),
            None => Err(TlsError::InvalidCertificate(rustls::CertificateError::UnknownIssuer)),
        };
        result.inspect_err(|error| {
            self.rejection
                .get_or_init(|| format!("its certificate is not trusted ({error}); its fingerprint is {found}"));
        })
    }

    fn verify_tls12_signature(
        &self,
        message: &[u8],
        certificate: &CertificateDer<'_>,
        signature: &DigitallySignedStruct,
    ) -> Result<HandshakeSignatureValid, TlsError> {
        verify_tls12_signature(message, certificate, signature, &self.provider.signature_verification_algorithms)
    }

    fn verify_tls13_signature(
        &self,
        message: &[u8],
        certificate: &CertificateDer<'_>,
        signature: &DigitallySignedStruct,
    ) -> Result<HandshakeSignatureValid, TlsError> {
        verify_tls13_signature(message, certificate, signature, &self.provider.signature_verification_algorithms)
    }

    fn supported_verify_schemes(&self) -> Vec<SignatureScheme> {
        self.provider.signature_verification_algorithms.supported_schemes()
    }
}
