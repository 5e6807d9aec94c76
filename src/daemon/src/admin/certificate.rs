//! The TLS certificate of the HTTPS API: a configured one, or a self-signed one that is generated at the first start.

use std::io::Write;
use std::net::IpAddr;
use std::path::{Path, PathBuf};
use std::sync::{Arc, Mutex, PoisonError};
use std::time::SystemTime;

use anyhow::Context;
use collective_api::{Endpoint, ErrorCode, Refusal};
use collective_config::{Config, HostName};
use collective_types::name::MemberName;
use data_encoding::BASE64;
use rustls::ServerConfig;
use rustls::pki_types::pem::PemObject;
use rustls::pki_types::{CertificateDer, PrivateKeyDer};
use tokio_rustls::TlsAcceptor;

/// The file in the state directory with the generated key and certificate.
const GENERATED: &str = "https.pem";
const PEM_COLUMNS: usize = 64;

/// The certificate in use. It is read again when its files change, so that a renewal needs no restart.
#[derive(Debug)]
pub(crate) struct ServerCertificate {
    files: [PathBuf; 2],
    loaded: Mutex<([Option<SystemTime>; 2], Arc<ServerConfig>)>,
}

impl ServerCertificate {
    /// Loads the certificate. If the configuration names none, it generates one for this host and these addresses.
    pub(crate) fn open(config: &Config, addresses: impl Iterator<Item = IpAddr>) -> anyhow::Result<Self> {
        let files = files(config);
        if config.https_certificate.is_none() && !files[0].exists() {
            generate(config, addresses, &files[0]).with_context(|| format!("cannot create {}", files[0].display()))?;
        }
        Ok(Self { loaded: Mutex::new((modified(&files), load(&files)?)), files })
    }

    pub(super) fn acceptor(&self) -> TlsAcceptor {
        let mut loaded = self.loaded.lock().unwrap_or_else(PoisonError::into_inner);
        let times = modified(&self.files);
        if times != loaded.0 {
            loaded.0 = times;
            match load(&self.files) {
                Ok(config) => loaded.1 = config,
                Err(error) => tracing::warn!("keeping the previous HTTPS certificate: {error:#}"),
            }
        }
        Arc::clone(&loaded.1).into()
    }

    /// Describes the HTTPS API of a member for its clients.
    pub(crate) fn endpoint(config: &Config, member: MemberName) -> Result<Endpoint, Refusal> {
        let Some(address) = config.https else {
            let hint = "set https = \"[::]:7464\" in collective.toml, and restart collectived";
            return Err(Refusal::new(ErrorCode::NotFound, format!("the HTTPS API of {member} is disabled"), hint));
        };
        let certificate = CertificateDer::from_pem_file(&files(config)[0]).map_err(|error| {
            Refusal::new(ErrorCode::Configuration, format!("cannot read the certificate of {member}: {error}"), "")
        })?;
        let host = || format!("{}:{}", HostName::of_this_machine().host, address.port());
        Ok(Endpoint {
            schema: Default::default(),
            member,
            address: if address.ip().is_unspecified() { host() } else { address.to_string() },
            fingerprint: collective_client::tls::fingerprint(&certificate),
            certificate: pem("CERTIFICATE", &certificate),
        })
    }
}

/// Returns the files of the certificate and of the key.
fn files(config: &Config) -> [PathBuf; 2] {
    let certificate = config.https_certificate.clone().unwrap_or_else(|| config.state_dir.join(GENERATED));
    [certificate.clone(), config.https_key.clone().unwrap_or(certificate)]
}

fn modified(files: &[PathBuf; 2]) -> [Option<SystemTime>; 2] {
    files.each_ref().map(|file| file.metadata().and_then(|found| found.modified()).ok())
}

fn load([certificate, key]: &[PathBuf; 2]) -> anyhow::Result<Arc<ServerConfig>> {
    let chain = CertificateDer::pem_file_iter(certificate).and_then(Iterator::collect);
    let chain = chain.with_context(|| format!("cannot read a certificate from {}", certificate.display()))?;
    let private =
        PrivateKeyDer::from_pem_file(key).with_context(|| format!("cannot read a key from {}", key.display()))?;
    let builder = ServerConfig::builder_with_provider(Arc::new(rustls::crypto::ring::default_provider()));
    let config = builder.with_safe_default_protocol_versions()?.with_no_client_auth().with_single_cert(chain, private);
    let mut config = config.with_context(|| format!("cannot use the certificate {}", certificate.display()))?;
    // A client treats an idle connection with unread bytes as closed.
    config.send_tls13_tickets = 0;
    Ok(Arc::new(config))
}

fn generate(config: &Config, addresses: impl Iterator<Item = IpAddr>, path: &Path) -> anyhow::Result<()> {
    let member = config.member_name()?.to_string();
    let mut names = vec![member.clone(), HostName::of_this_machine().host, "localhost".to_owned()];
    let listening = config.https.map(|address| address.ip()).filter(|address| !address.is_unspecified());
    names.extend(addresses.chain(listening).map(|address| address.to_string()));
    names.retain(|name| name.is_ascii() && !name.is_empty());
    names.sort();
    names.dedup();
    let mut parameters = rcgen::CertificateParams::new(names)?;
    // OpenSSL finds a trusted certificate by its subject, so that must differ between members.
    parameters.distinguished_name.push(rcgen::DnType::CommonName, format!("Collective member {member}"));
    let key = rcgen::KeyPair::generate()?;
    let text = pem("CERTIFICATE", parameters.self_signed(&key)?.der()) + &pem("PRIVATE KEY", &key.serialize_der());
    let mut file = tempfile::NamedTempFile::new_in(&config.state_dir)?;
    file.write_all(text.as_bytes())?;
    file.as_file().sync_all()?;
    file.persist(path)?;
    Ok(())
}

fn pem(label: &str, der: &[u8]) -> String {
    let lines: String = der.chunks(PEM_COLUMNS / 4 * 3).map(|chunk| BASE64.encode(chunk) + "\n").collect();
    format!("-----BEGIN {label}-----\n{lines}-----END {label}-----\n")
}
