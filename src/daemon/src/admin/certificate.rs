//! The TLS certificate of the HTTPS API: a configured one, or a self-signed one that is generated at the first start.
//!
//! A certificate that cannot be used is a health finding. It never stops the daemon, whose vote the others need.
//!
//! The files may be on a network share that hangs. So only one thread reads them, and all else uses its last result.

mod validity;

use std::io::{self, Write};
use std::net::{IpAddr, SocketAddr};
use std::os::unix::fs::MetadataExt;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::time::{Duration, Instant, SystemTime};

use anyhow::Context;
use collective_api::{Endpoint, ErrorCode, Refusal};
use collective_config::{Config, HostName};
use collective_protocols::fitness::{Fault, Faults};
use collective_types::name::MemberName;
use data_encoding::BASE64;
use rustls::ServerConfig;
use rustls::pki_types::pem::{Error as PemError, PemObject};
use rustls::pki_types::{CertificateDer, PrivateKeyDer};
use tokio::sync::watch;
use tokio::time::timeout;
use tokio_rustls::TlsAcceptor;

use self::validity::Validity;
use crate::faults::LocalFaults;

/// The file in the state directory with the generated key and certificate.
const GENERATED: &str = "https.pem";
const PEM_COLUMNS: usize = 64;
const CHECK_INTERVAL: Duration = Duration::from_millis(500);
/// How long the start of the daemon, and a request for the fingerprint, wait for the next reading of the files.
const AWAITED_FOR: Duration = Duration::from_secs(2);
/// The duration of one reading from which the files are reported as unreadable.
const HUNG_AFTER: Duration = Duration::from_secs(15);

/// The certificate in use. It is read again when its files change, so that a renewal needs no restart.
#[derive(Debug)]
pub struct ServerCertificate {
    files: [PathBuf; 2],
    is_generated: bool,
    state: watch::Sender<State>,
}

#[derive(Clone, Debug, Default)]
struct State {
    /// The last certificate that could be loaded.
    loaded: Option<Arc<Loaded>>,
    /// Why the present files cannot be loaded.
    error: Option<String>,
    /// When the reading that is in progress began.
    reading_since: Option<Instant>,
    /// When the last completed reading began.
    read_at: Option<Instant>,
}

#[derive(Debug)]
struct Loaded {
    config: Arc<ServerConfig>,
    certificate: CertificateDer<'static>,
    versions: [Option<FileVersion>; 2],
}

/// Changes with the content, the owner and the mode of a file.
#[derive(Debug, PartialEq, Eq)]
struct FileVersion {
    inode: u64,
    changed_seconds: i64,
    changed_nanoseconds: i64,
}

impl ServerCertificate {
    /// Loads the certificate, and keeps it current until this value is dropped. If the configuration names none, it
    /// generates one for this host and these addresses.
    pub(crate) async fn open(config: &Config, addresses: impl Iterator<Item = IpAddr>) -> io::Result<Arc<Self>> {
        let files = files(config);
        let is_generated = config.https_certificate.is_none();
        if is_generated
            && !files[0].exists()
            && let Err(error) = generate(config, addresses, &files[0])
        {
            tracing::warn!("cannot create {}: {error:#}", files[0].display());
        }

        let began = Instant::now();
        let certificate = Arc::new(Self { files, is_generated, state: watch::Sender::default() });
        let watched = Arc::downgrade(&certificate);
        std::thread::Builder::new().name("certificate".to_owned()).spawn(move || {
            while let Some(certificate) = watched.upgrade() {
                certificate.refresh();
                std::thread::sleep(CHECK_INTERVAL);
            }
        })?;
        certificate.await_reading(began).await;
        Ok(certificate)
    }

    /// Returns the acceptor for a connection; none if no certificate could be loaded so far.
    pub(super) fn acceptor(&self) -> Option<TlsAcceptor> {
        Some(Arc::clone(&self.state.borrow().loaded.as_ref()?.config).into())
    }

    /// Loads the files unless they are in use already. After an error it always tries again, because the repair may
    /// have been made to a directory. This blocks.
    fn refresh(&self) {
        let began = Instant::now();
        self.state.send_modify(|state| state.reading_since = Some(began));
        let mut state = self.state.borrow().clone();

        if state.error.is_some() || state.loaded.as_ref().is_none_or(|it| it.versions != versions(&self.files)) {
            match load(&self.files) {
                Ok(loaded) => state = State { loaded: Some(Arc::new(loaded)), ..State::default() },
                Err(error) => state.error = Some(format!("{error:#}")),
            }
        }
        self.state.send_replace(State { reading_since: None, read_at: Some(began), ..state });
    }

    /// Waits briefly until the files have been read after a time.
    async fn await_reading(&self, after: Instant) {
        let mut state = self.state.subscribe();
        let _ = timeout(AWAITED_FOR, state.wait_for(|state| state.read_at.is_some_and(|at| at >= after))).await;
    }

    /// Returns why the present files are not in use, and what follows from that.
    fn problem(&self, state: &State, now: Instant) -> Option<String> {
        let is_hung = state.reading_since.is_some_and(|since| now >= since + HUNG_AFTER);
        let effect = if state.loaded.is_some() { "the previous certificate stays in use" } else { "HTTPS is off" };
        if is_hung {
            return Some(format!(
                "the storage of {} or of its key does not respond; {effect}",
                self.files[0].display()
            ));
        }

        let remedy =
            if self.is_generated { "; to generate a new one, delete the file and restart collectived" } else { "" };
        state.error.as_ref().map(|error| format!("{error}; {effect}{remedy}"))
    }

    fn faults(&self, now: Instant) -> Faults {
        let state = self.state.borrow().clone();
        let validity = state.loaded.as_ref().and_then(|loaded| Validity::of(&loaded.certificate).ok());
        let mut faults = Faults::from_iter(validity.and_then(|validity| validity.fault_at(SystemTime::now())));
        faults.extend(self.problem(&state, now).map(|problem| (Fault::CertificateUnusable, problem)));
        faults
    }

    /// Keeps the health findings about the certificate current, for as long as the API uses it.
    pub(crate) fn watch(self: &Arc<Self>, faults: Arc<LocalFaults>) {
        let certificate = Arc::downgrade(self);
        tokio::spawn(async move {
            while let Some(mut found) = certificate.upgrade().map(|it| it.faults(Instant::now())) {
                for fault in [Fault::CertificateExpiring, Fault::CertificateUnusable] {
                    faults.set(fault, found.remove(&fault));
                }
                tokio::time::sleep(CHECK_INTERVAL).await;
            }
        });
    }

    /// Describes the HTTPS API of a member for its clients, with the certificate that they get.
    pub(crate) async fn endpoint(
        https: Option<(SocketAddr, Arc<Self>)>,
        member: MemberName,
    ) -> Result<Endpoint, Refusal> {
        let Some((address, certificate)) = https else {
            let hint = "set https = \"[::]:7464\" in collective.toml, and restart collectived";
            return Err(Refusal::new(ErrorCode::NotFound, format!("the HTTPS API of {member} is disabled"), hint));
        };

        // A script may have replaced the files a moment ago.
        certificate.await_reading(Instant::now()).await;
        let state = certificate.state.borrow().clone();
        let Some(loaded) = &state.loaded else {
            let cause = state.error.as_deref().unwrap_or("its storage does not respond");
            let message = format!("cannot load the certificate of {member}: {cause}");
            return Err(Refusal::new(ErrorCode::Configuration, message, ""));
        };

        let host = || format!("{}:{}", HostName::of_this_machine().host, address.port());
        Ok(Endpoint {
            schema: Default::default(),
            member,
            address: if address.ip().is_unspecified() { host() } else { address.to_string() },
            fingerprint: collective_client::tls::fingerprint(&loaded.certificate),
            certificate: pem("CERTIFICATE", &loaded.certificate),
        })
    }
}

/// Returns the files of the certificate and of the key.
fn files(config: &Config) -> [PathBuf; 2] {
    let certificate = config.https_certificate.clone().unwrap_or_else(|| config.state_dir.join(GENERATED));
    [certificate.clone(), config.https_key.clone().unwrap_or(certificate)]
}

fn versions(files: &[PathBuf; 2]) -> [Option<FileVersion>; 2] {
    files.each_ref().map(|file| {
        let found = file.metadata().ok()?;
        Some(FileVersion {
            inode: found.ino(),
            changed_seconds: found.ctime(),
            changed_nanoseconds: found.ctime_nsec(),
        })
    })
}

/// Describes an error without quoting the file, which may hold a key.
fn unreadable(what: &str, path: &Path, error: &PemError) -> anyhow::Error {
    match error {
        PemError::Io(cause) => anyhow::anyhow!("cannot read {}: {cause}", path.display()),
        _ => anyhow::anyhow!("{} has no valid {what} in PEM format", path.display()),
    }
}

fn load(files: &[PathBuf; 2]) -> anyhow::Result<Loaded> {
    let versions = versions(files);
    let [certificate, key] = files;
    let chain = CertificateDer::pem_file_iter(certificate).and_then(Iterator::collect);
    let chain: Vec<_> = chain.map_err(|error| unreadable("certificate", certificate, &error))?;
    let own = chain.first().cloned().ok_or_else(|| unreadable("certificate", certificate, &PemError::NoItemsFound))?;
    let private = PrivateKeyDer::from_pem_file(key).map_err(|error| unreadable("unencrypted key", key, &error))?;
    let builder = ServerConfig::builder_with_provider(collective_types::tls::provider());
    let config = builder.with_safe_default_protocol_versions()?.with_no_client_auth().with_single_cert(chain, private);
    let mut config = config.with_context(|| format!("cannot use the certificate {}", certificate.display()))?;
    // A client treats an idle connection with unread bytes as closed.
    config.send_tls13_tickets = 0;
    Ok(Loaded { config: Arc::new(config), certificate: own, versions })
}

fn generate(config: &Config, addresses: impl Iterator<Item = IpAddr>, path: &Path) -> anyhow::Result<()> {
    let member = config.member_name().to_string();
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

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn files_are_reported_only_if_one_reading_takes_long() {
        let began = Instant::now();
        let state = watch::Sender::new(State { reading_since: Some(began), ..State::default() });
        let certificate = ServerCertificate { files: ["crt".into(), "key".into()], is_generated: false, state };
        assert_eq!(certificate.faults(began + HUNG_AFTER / 2), Faults::new());
        assert!(certificate.faults(began + HUNG_AFTER)[&Fault::CertificateUnusable].contains("does not respond"));
    }
}
