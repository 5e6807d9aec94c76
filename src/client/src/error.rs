//! The reasons why a request has no response, and the remedy for each.

use std::io;
use std::path::{Path, PathBuf};
use std::time::Duration;

use collective_api::{ErrorCode, Refusal};

use crate::liveness::SILENT_SECONDS_MAX;
use crate::transport::SOCKET_PATH_BYTES_MAX;

/// Why there is no answer. After [`Timeout`](Self::Timeout), [`Broken`](Self::Broken), [`Silent`](Self::Silent) and
/// [`Indeterminate`](Self::Indeterminate), it is unknown whether something changed. In all other cases, nothing did.
#[derive(Debug, thiserror::Error)]
#[non_exhaustive]
pub enum ClientError {
    /// The socket does not exist.
    #[error("socket {0} not found: the daemon is not running, or uses another runtime directory")]
    Missing(PathBuf),
    /// No process listens on the socket.
    #[error("connection to {0} refused: the daemon is not running")]
    Refused(PathBuf),
    /// The path exists, but is not a socket.
    #[error("{path} is {what}, not a socket")]
    NotASocket {
        /// The path.
        path: PathBuf,
        /// A noun phrase that describes it, including the article.
        what: &'static str,
    },
    /// The path is longer than the system allows for sockets.
    #[error("the socket path {0} is longer than {SOCKET_PATH_BYTES_MAX} bytes")]
    TooLong(PathBuf),
    /// This user may not use the socket.
    #[error("permission denied for {0}")]
    Permission(PathBuf),
    /// This user may only use the status socket, which does not answer this request.
    #[error("permission denied for {path}, and the read-only status socket does not support `{request}`")]
    ReadOnly {
        /// The admin socket.
        path: PathBuf,
        /// The name of the request.
        request: &'static str,
    },
    /// A process answers, but it is not a collective daemon.
    #[error("the process listening on {path} is not a collective daemon: {what}")]
    Foreign {
        /// The path.
        path: PathBuf,
        /// A description of the unexpected response.
        what: String,
    },
    /// The member is too old to raise the questions that the client relies on. The change was not sent.
    #[error("nothing was changed: this member runs an older release, which would not ask for confirmations")]
    AsksNothing,
    /// The daemon has another version, and this client cannot read its answer.
    #[error("the daemon (version {daemon}) is incompatible with this client (version {})", env!("CARGO_PKG_VERSION"))]
    Version {
        /// The daemon's version.
        daemon: String,
    },
    /// The connection ended before the answer.
    #[error("the daemon closed the connection without responding: {0}")]
    Broken(String),
    /// The member died or hangs: it did not react to probes while the request waited.
    #[error("the daemon has shown no sign of life for {SILENT_SECONDS_MAX}s")]
    Silent,
    /// There was no answer in time.
    #[error("no response within {}", humantime::format_duration(*.0))]
    Timeout(Duration),
    /// No member on another host could be used. Nothing was changed.
    #[error("cannot reach a member: {0}")]
    Hosts(String),
    /// A member did not respond to a change, which may have taken effect.
    #[error("the outcome on {host} is unknown (indeterminate): {cause}")]
    Indeterminate {
        /// The member's host or socket.
        host: String,
        /// The cause of the failure.
        cause: String,
    },
    /// The system reported another error.
    #[error("cannot use {path}: {source}")]
    Io {
        /// The path.
        path: PathBuf,
        /// The system's error.
        source: io::Error,
    },
}

impl From<ClientError> for Refusal {
    fn from(error: ClientError) -> Self {
        const START: &str =
            "check the path, which --socket selects; if it is right, start the daemon: systemctl start collectived";
        const OTHER: &str = "specify the daemon's socket with --socket PATH or COLLECTIVE_SOCKET";
        let (code, hint) = match &error {
            ClientError::Missing(path) if is_address(path) => {
                (ErrorCode::Unreachable, "--socket takes a path; for the address of a member, use --host")
            }
            ClientError::Missing(_) | ClientError::Refused(_) => (ErrorCode::Unreachable, START),
            ClientError::Foreign { path, .. } if is_address(path) => {
                (ErrorCode::Unreachable, "check the address; behind a proxy, also check its host name and size limit")
            }
            ClientError::NotASocket { .. } | ClientError::TooLong(_) | ClientError::Foreign { .. } => {
                (ErrorCode::Unreachable, OTHER)
            }
            ClientError::Permission(_) => (
                ErrorCode::Permission,
                "use sudo or join the group `collective`; status.sock in the same directory allows read-only \
                 access",
            ),
            ClientError::ReadOnly { .. } => (ErrorCode::Permission, "use sudo or join the group `collective`"),
            ClientError::AsksNothing => (
                ErrorCode::VersionMismatch,
                "use an upgraded member or the client of this one, or add --yes if the command has it",
            ),
            ClientError::Version { .. } => {
                (ErrorCode::VersionMismatch, "install the same version of both, then restart collectived")
            }
            ClientError::Broken(_) | ClientError::Silent => {
                (ErrorCode::Unreachable, "see the daemon's log: journalctl -u collectived -e")
            }
            ClientError::Timeout(_) => {
                (ErrorCode::TimedOut, "a change may still take effect; increase --timeout, or check: collective status")
            }
            ClientError::Hosts(_) => (
                ErrorCode::Unreachable,
                "on a member, `collective check` reports a bad certificate, and `collective token hosts` prints the \
                 content of ~/.config/collective/client.toml; add --no-fingerprints if an authority signs the \
                 certificates",
            ),
            ClientError::Indeterminate { .. } => (
                ErrorCode::Indeterminate,
                "the request was not retried; check whether it took effect: collective log --since 10m",
            ),
            ClientError::Io { .. } => (ErrorCode::Unreachable, OTHER),
        };
        Self { other_host: matches!(error, ClientError::Hosts(_)), ..Self::new(code, error.to_string(), hint) }
    }
}

/// Returns whether the path in an error is a host with its port.
fn is_address(path: &Path) -> bool {
    path.to_str().is_some_and(|text| text.contains(':') && !text.contains('/'))
}
