//! Connects to the Unix socket of a daemon that this user may use.

use std::io;
use std::os::unix::fs::FileTypeExt;
use std::path::{Path, PathBuf};
use std::time::Duration;

use tokio::net::UnixStream;
use tokio::time::{Instant, sleep};

use crate::ClientError;
use crate::transport::{ADMIN_SOCKET, SOCKET_PATH_BYTES_MAX, STATUS_SOCKET, USERS_SOCKET};

/// How long to retry while the daemon's listen backlog is full.
pub(crate) const QUEUE_TIMEOUT: Duration = Duration::from_secs(5);

/// Connects to a socket, or to the one beside it that this user may use. Also returns the path of that socket.
pub(crate) async fn dial_permitted(path: &Path) -> Result<(UnixStream, PathBuf), ClientError> {
    match dial(path).await {
        Err(ClientError::Permission(denied)) => socket_beside(path, denied).await,
        other => Ok((other?, path.to_owned())),
    }
}

/// Connects to one socket.
async fn dial(path: &Path) -> Result<UnixStream, ClientError> {
    if path.as_os_str().len() > SOCKET_PATH_BYTES_MAX {
        return Err(ClientError::TooLong(path.to_owned()));
    }
    let start = Instant::now();
    loop {
        match UnixStream::connect(path).await {
            Ok(stream) => return Ok(stream),
            // The listen backlog is full, and a non-blocking connect to a Unix socket fails instead of waiting.
            Err(error) if error.kind() == io::ErrorKind::WouldBlock && start.elapsed() < QUEUE_TIMEOUT => {
                sleep(Duration::from_millis(5)).await;
            }
            Err(error) => return Err(explain(path, error)),
        }
    }
}

/// Explains why a connection to a socket failed.
pub(crate) fn explain(path: &Path, error: io::Error) -> ClientError {
    let owned = path.to_owned();
    match (error.kind(), std::fs::metadata(path)) {
        (io::ErrorKind::NotFound, _) => ClientError::Missing(owned),
        (io::ErrorKind::PermissionDenied, _) => ClientError::Permission(owned),
        (_, Ok(found)) if found.is_dir() => ClientError::NotASocket { path: owned, what: "a directory" },
        (_, Ok(found)) if found.is_file() => ClientError::NotASocket { path: owned, what: "a file" },
        (_, Ok(found)) if !found.file_type().is_socket() => {
            ClientError::NotASocket { path: owned, what: "a special file" }
        }
        (io::ErrorKind::ConnectionRefused, _) => ClientError::Refused(owned),
        _ => ClientError::Io { path: owned, source: error },
    }
}

/// Connects to an open socket beside an admin socket that this user may not use. Also returns its path.
pub(crate) async fn socket_beside(path: &Path, denied: PathBuf) -> Result<(UnixStream, PathBuf), ClientError> {
    if path.file_name().is_none_or(|name| name != ADMIN_SOCKET) {
        return Err(ClientError::Permission(denied));
    }
    let users = path.with_file_name(USERS_SOCKET);
    match dial(&users).await {
        Ok(stream) => return Ok((stream, users)),
        // The daemon is not running, so a permission error would be misleading.
        Err(dead @ ClientError::Refused(_)) => return Err(dead),
        Err(_) => {}
    }
    // Whatever is wrong with the status socket, the user must know about the permissions of the admin socket.
    let status = path.with_file_name(STATUS_SOCKET);
    let stream = dial(&status).await;
    stream.map(|stream| (stream, status)).map_err(|_| ClientError::Permission(denied))
}
