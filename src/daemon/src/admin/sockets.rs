//! Creates the sockets of the local API.

use std::io;
use std::net::{SocketAddr, TcpListener as TcpStdListener};
use std::os::unix::fs::{FileTypeExt, PermissionsExt};
use std::os::unix::net::{UnixListener as StdListener, UnixStream as StdStream};
use std::path::{Path, PathBuf};
use std::sync::Arc;

use collective_client::transport::{ADMIN_SOCKET, STATUS_SOCKET, USERS_SOCKET};
use tokio::runtime::Handle;

use super::{Counts, ServerCertificate};
use collective_client::transport::SOCKET_PATH_BYTES_MAX;

/// The group whose members may use the admin socket, if the system has it.
const ADMIN_GROUP: &str = "collective";

/// How many TCP clients may wait to be accepted.
const BACKLOG: i32 = 1_024;

/// Why the sockets could not be created. Nothing was changed.
#[derive(Debug, thiserror::Error)]
pub enum BindError {
    /// Another process answers there already.
    #[error("another daemon is listening on {0}; stop it, or use another --runtime-dir")]
    InUse(PathBuf),
    /// Something other than a socket is there. It is not ours to remove.
    #[error("{0} exists and is not a socket; remove it, or use another --runtime-dir")]
    NotASocket(PathBuf),
    /// The path is longer than the system allows for sockets.
    #[error("the path {0} is longer than {SOCKET_PATH_BYTES_MAX} bytes; use a shorter --runtime-dir")]
    TooLong(PathBuf),
    /// The system reported an error.
    #[error("cannot create {path}: {source}; use another --runtime-dir")]
    Io {
        /// The path that could not be created.
        path: PathBuf,
        /// The system's error.
        source: io::Error,
    },
}

/// The sockets, bound and listening.
#[derive(Debug)]
pub struct AdminSockets {
    pub(super) admin: StdListener,
    pub(super) users: StdListener,
    pub(super) status: StdListener,
    /// The listener for monitoring, if an address is configured for it.
    pub(super) http: Option<TcpStdListener>,
    /// The HTTPS API, if the configuration has an address for it.
    pub(super) https: Option<(TcpStdListener, Arc<ServerCertificate>)>,
    pub(super) counts: Arc<Counts>,
    /// The runtime for the small reads and writes of `fast_path.rs`, if they have a separate one.
    pub(super) plain: Option<Handle>,
}

impl AdminSockets {
    /// Creates the sockets with their modes, and their directory if it is missing.
    ///
    /// Removes a socket that a daemon left behind, but not one on which a process listens.
    ///
    /// # Errors
    /// [`BindError`], which says what to do about it.
    pub fn bind(runtime_dir: &Path) -> Result<Self, BindError> {
        let error = |source| BindError::Io { path: runtime_dir.to_owned(), source };
        if !runtime_dir.is_dir() {
            std::fs::create_dir_all(runtime_dir).map_err(error)?;
            // Everybody may enter, to reach the open sockets. The admin socket has its own permissions.
            std::fs::set_permissions(runtime_dir, PermissionsExt::from_mode(0o755)).map_err(error)?;
        }
        let admin = listen(&runtime_dir.join(ADMIN_SOCKET), 0o660)?;
        let users = listen(&runtime_dir.join(USERS_SOCKET), 0o666)?;
        let status = listen(&runtime_dir.join(STATUS_SOCKET), 0o666)?;
        Ok(Self { admin, users, status, http: None, https: None, counts: Arc::default(), plain: None })
    }

    /// Shows these counts among the metrics, and counts requests in them.
    #[must_use]
    pub(crate) fn with_counts(mut self, counts: Arc<Counts>) -> Self {
        self.counts = counts;
        self
    }

    /// Serves small reads and writes of attributes on this runtime, which should be that of the event loop.
    #[must_use]
    pub(crate) fn with_plain_on(mut self, runtime: Handle) -> Self {
        self.plain = Some(runtime);
        self
    }

    /// Also serves metrics at this address.
    ///
    /// # Errors
    /// When another program uses the port, or this host does not have the address.
    pub(crate) fn with_http(mut self, address: SocketAddr) -> io::Result<Self> {
        self.http = Some(listen_tcp(address)?);
        Ok(self)
    }

    /// Also serves the API over HTTPS at this address.
    pub(crate) fn with_https(mut self, address: SocketAddr, certificate: Arc<ServerCertificate>) -> io::Result<Self> {
        self.https = Some((listen_tcp(address)?, certificate));
        Ok(self)
    }
}

pub(super) fn listen_tcp(address: SocketAddr) -> io::Result<TcpStdListener> {
    let listener = TcpStdListener::bind(address)?;
    // The standard library allows only 128 waiting clients.
    rustix::net::listen(&listener, BACKLOG)?;
    listener.set_nonblocking(true)?;
    Ok(listener)
}

/// Listens on a path.
pub(super) fn listen(path: &Path, mode: u32) -> Result<StdListener, BindError> {
    let error = |source| BindError::Io { path: path.to_owned(), source };
    if path.as_os_str().len() > SOCKET_PATH_BYTES_MAX {
        return Err(BindError::TooLong(path.to_owned()));
    }
    match std::fs::symlink_metadata(path) {
        Ok(found) if !found.file_type().is_socket() => return Err(BindError::NotASocket(path.to_owned())),
        Ok(_) => match StdStream::connect(path) {
            Err(refused) if refused.kind() == io::ErrorKind::ConnectionRefused => {
                std::fs::remove_file(path).map_err(error)?;
            }
            // Any result but a refusal means that the socket is in use, maybe by a busy or a foreign process.
            _ => return Err(BindError::InUse(path.to_owned())),
        },
        Err(missing) if missing.kind() == io::ErrorKind::NotFound => {}
        Err(source) => return Err(error(source)),
    }
    // Bound under another name, and renamed once its mode is right, so that nobody can connect before.
    let fresh = path.with_extension("new");
    let _ = std::fs::remove_file(&fresh);
    let listener = StdListener::bind(&fresh).map_err(error)?;
    if let Some(group) = admin_group() {
        // Only root may choose any group. Otherwise the file's own group gets access.
        let _ = std::os::unix::fs::chown(&fresh, None, Some(group));
    }
    std::fs::set_permissions(&fresh, PermissionsExt::from_mode(mode)).map_err(error)?;
    std::fs::rename(&fresh, path).map_err(error)?;
    listener.set_nonblocking(true).map_err(error)?;
    Ok(listener)
}

/// Returns the ID of the administrators' group.
fn admin_group() -> Option<u32> {
    let groups = std::fs::read_to_string("/etc/group").ok()?;
    let line = groups.lines().find(|line| line.split(':').next() == Some(ADMIN_GROUP))?;
    line.split(':').nth(2)?.parse().ok()
}
