//! The transport for the join handshake: one stream between a server that has an invitation token and a member.
//!
//! The joining server knows the inviter's key from the token; any other member must prove that it knows the invitation.
//! The member accepts any key here and trusts nothing yet: the joiner's proof signs the exporter value of this TLS
//! session (channel binding), and the core verifies it.

use std::net::SocketAddr;
use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use collective_protocols::key_mismatch::RejectedKey;
use collective_types::identity::Fingerprint;
use futures_util::StreamExt;
use futures_util::stream::FuturesUnordered;
use quinn::{Connection, ConnectionError, RecvStream, SendStream};
use tokio::sync::{OwnedSemaphorePermit, watch};
use tokio::time::{Instant, sleep_until, timeout};

use super::dial::{ConnectFailure, dial_address, resolve};
use super::endpoint::{Inner, canonical};
use super::frames::{FrameError, read_frame, write_frame};
use super::limits::{JOIN_ANSWER_BYTES_MAX, JOIN_DECISION_TIMEOUT, JOIN_FRAME_BYTES_MAX, JOIN_TIMEOUT};
use super::link::{Ending, TOO_BUSY};
use super::tls::{ALPN_JOIN, Identity, peer_of};
use super::{CloseCode, NetEvent};

/// Why a join failed. As far as this module knows, neither side has changed anything.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum JoinError {
    /// No server answered, and nothing was sent. The text says what happened at each address.
    #[error("cannot reach the inviting member: {0}")]
    Unreachable(String),
    /// No address to call was found. The text says why.
    #[error("{0}")]
    NoAddress(String),
    /// A server answered, but not with the key in the token, and nothing was sent. The text says what happened at each
    /// address.
    #[error("the peer is not the inviting member: {0}")]
    OtherKey(String),
    /// This side's own key cannot be used.
    #[error("cannot use this member's identity: {0}")]
    Identity(String),
    /// The other side closed the connection. The text says why.
    #[error("{reason}")]
    Closed {
        /// Why, as text.
        reason: String,
        /// The code it gave, a [`CloseCode`].
        code: Option<u64>,
    },
    /// The other side ended its half of the stream. There are no more frames.
    #[error("the peer closed the stream")]
    Finished,
    /// A frame, sent or received, is longer than a join allows.
    #[error("a frame of {0} bytes exceeds the limit for joining")]
    TooLong(usize),
    /// No frame came in time.
    #[error("timed out")]
    Timeout,
}

/// Both halves of the stream, on either side.
struct Line {
    connection: Connection,
    send: SendStream,
    recv: RecvStream,
    /// Bytes in the longest frame that this side sends, and in the longest one that it receives.
    bytes_max: (usize, usize),
}

impl Line {
    async fn send(&mut self, frame: &[u8]) -> Result<(), JoinError> {
        if frame.len() > self.bytes_max.0 {
            return Err(JoinError::TooLong(frame.len()));
        }
        let result = write_frame(&mut self.send, Bytes::copy_from_slice(frame)).await;
        result.map_err(|error| self.failed(&error))
    }

    async fn recv(&mut self) -> Result<Vec<u8>, JoinError> {
        match read_frame(&mut self.recv, self.bytes_max.1).await {
            Ok(Some(frame)) => Ok(frame),
            Ok(None) => Err(JoinError::Finished),
            Err(FrameError::TooLong(bytes)) => {
                self.connection.close(CloseCode::Protocol.into(), b"frame too long");
                Err(JoinError::TooLong(bytes))
            }
            Err(error) => Err(self.failed(&error)),
        }
    }

    fn failed(&self, error: &FrameError) -> JoinError {
        match self.connection.close_reason() {
            Some(error) => closed(&error),
            None => JoinError::Closed { reason: error.to_string(), code: None },
        }
    }
}

fn closed(error: &ConnectionError) -> JoinError {
    let Ending { reason, code, .. } = Ending::of(error);
    JoinError::Closed { reason, code }
}

fn exporter(connection: &Connection) -> Option<[u8; 32]> {
    let mut exporter = [0; 32];
    connection.export_keying_material(&mut exporter, ALPN_JOIN, &[]).ok()?;
    Some(exporter)
}

/// The member's side of a join. Dropping it ends the connection.
#[derive(derive_more::Debug)]
#[debug("JoinStream({peer:?}, {address})")]
pub struct JoinStream {
    peer: Fingerprint,
    address: SocketAddr,
    exporter: [u8; 32],
    line: Line,
    deadline: watch::Sender<Instant>,
}

impl JoinStream {
    /// Returns the joiner's key. The handshake has proved that the joiner owns it.
    pub fn peer(&self) -> Fingerprint {
        self.peer
    }

    /// Returns the joiner's address.
    pub fn address(&self) -> SocketAddr {
        self.address
    }

    /// Returns the secret that only the two ends of this TLS session share.
    pub fn exporter(&self) -> [u8; 32] {
        self.exporter
    }

    /// Waits for the next frame.
    ///
    /// # Errors
    /// [`JoinError`] when there is none. The join is then over. A join that takes longer than [`JOIN_TIMEOUT`] is
    /// closed.
    pub async fn recv(&mut self) -> Result<Vec<u8>, JoinError> {
        self.line.recv().await
    }

    /// Sends a frame of at most [`JOIN_ANSWER_BYTES_MAX`] bytes.
    ///
    /// # Errors
    /// [`JoinError`] when it cannot be sent.
    pub async fn send(&mut self, frame: &[u8]) -> Result<(), JoinError> {
        self.line.send(frame).await
    }

    /// Gives the members [`JOIN_DECISION_TIMEOUT`] from now to decide. Call this once the proof has arrived.
    pub fn allow_decision(&self) {
        self.deadline.send_replace(Instant::now() + JOIN_DECISION_TIMEOUT);
    }

    /// Ends the join once the joiner has received everything, or the time is up.
    pub async fn finish(mut self) {
        let _ = self.line.send.finish();
        let _ = self.line.send.stopped().await;
    }
}

impl Drop for JoinStream {
    fn drop(&mut self) {
        self.line.connection.close(CloseCode::Shutdown.into(), &[]);
    }
}

/// Passes a join to the daemon, unless too many are in progress, and makes sure that it ends.
pub(crate) async fn serve(inner: &Arc<Inner>, connection: Connection, peer: Fingerprint) {
    let Ok(permit) = inner.joins.clone().try_acquire_owned() else {
        return connection.close(CloseCode::Busy.into(), b"too many concurrent joins; try again");
    };
    let (deadline, watched) = watch::channel(Instant::now() + JOIN_TIMEOUT);
    inner.spawn(end_in_time(connection.clone(), watched, permit));
    let Some(exporter) = exporter(&connection) else {
        return connection.close(CloseCode::Protocol.into(), &[]);
    };
    // The first stream is the only one: the transport allows a joiner no other.
    let Ok((send, recv)) = connection.accept_bi().await else { return };
    let address = canonical(connection.remote_address());
    let line = Line { connection, send, recv, bytes_max: (JOIN_ANSWER_BYTES_MAX, JOIN_FRAME_BYTES_MAX) };
    inner.report(NetEvent::Join(JoinStream { peer, address, exporter, line, deadline })).await;
}

/// Closes a join at its deadline, and holds its permit until it has ended.
async fn end_in_time(connection: Connection, mut deadline: watch::Receiver<Instant>, permit: OwnedSemaphorePermit) {
    loop {
        let at = *deadline.borrow_and_update();
        tokio::select! {
            biased;
            _ = connection.closed() => break,
            Ok(()) = deadline.changed() => {}
            () = sleep_until(at) => connection.close(CloseCode::Timeout.into(), b"the join timed out"),
        }
    }
    drop(permit);
}

/// The joining side. Dropping it ends the connection.
#[derive(derive_more::Debug)]
#[debug("JoinClient({server:?})")]
pub struct JoinClient {
    server: Fingerprint,
    address: SocketAddr,
    alternatives: Vec<SocketAddr>,
    exporter: [u8; 32],
    line: Line,
}

impl JoinClient {
    /// Returns the address at which the server has answered.
    pub fn address(&self) -> SocketAddr {
        self.address
    }

    /// Returns the other addresses of the places that were dialled. Different servers may answer there.
    pub fn alternatives(&self) -> &[SocketAddr] {
        &self.alternatives
    }

    /// Returns the server's key. The handshake has proved that the server owns it.
    pub fn server(&self) -> Fingerprint {
        self.server
    }

    /// Returns the secret that only the two ends of this TLS session share.
    pub fn exporter(&self) -> [u8; 32] {
        self.exporter
    }

    /// Sends a frame of at most [`JOIN_FRAME_BYTES_MAX`] bytes.
    ///
    /// # Errors
    /// [`JoinError`] when it cannot be sent.
    pub async fn send(&mut self, frame: &[u8]) -> Result<(), JoinError> {
        self.line.send(frame).await
    }

    /// Waits for the next frame for at most `patience`.
    ///
    /// # Errors
    /// [`JoinError`] when none arrived. After [`JoinError::Timeout`] the join is over.
    pub async fn recv(&mut self, patience: Duration) -> Result<Vec<u8>, JoinError> {
        timeout(patience, self.line.recv()).await.unwrap_or(Err(JoinError::Timeout))
    }
}

impl Drop for JoinClient {
    fn drop(&mut self) {
        self.line.connection.close(CloseCode::Shutdown.into(), &[]);
    }
}

/// Dials a member at any of `places`, which are `host:port` or `address:port`.
pub(crate) async fn join(
    inner: &Inner,
    places: &[String],
    server: Option<Fingerprint>,
    identity: &Identity,
) -> Result<JoinClient, JoinError> {
    let crypto = inner.tls.join_client(server, identity).map_err(|error| JoinError::Identity(error.to_string()))?;
    let client = inner.client(crypto);
    let (addresses, mut problems) = resolve(inner, places).await;
    if addresses.is_empty() {
        return Err(JoinError::NoAddress(problems.join("; ")));
    }

    // The first address that answers with an acceptable key is used.
    let mut dials: FuturesUnordered<_> =
        (0u32..).zip(&addresses).map(|(position, address)| dial_address(inner, &client, position, *address)).collect();
    let mut other_key = false;
    let mut too_busy = false;
    while let Some((address, result)) = dials.next().await {
        match result {
            Ok(connection) => {
                let alternatives = addresses.iter().copied().filter(|other| *other != address).collect();
                return open(connection, address, alternatives).await;
            }
            Err(ConnectFailure { reason, rejected }) => {
                other_key |= rejected == Some(RejectedKey::Theirs);
                too_busy |= reason == TOO_BUSY;
                problems.push(format!("{address}: {reason}"));
            }
        }
    }

    // A busy member takes precedence over the other failures, because a retry may succeed.
    let problems = problems.join("; ");
    Err(match (too_busy, other_key) {
        (true, _) => JoinError::Closed { reason: TOO_BUSY.into(), code: Some(CloseCode::Busy as u64) },
        (_, true) => JoinError::OtherKey(problems),
        _ => JoinError::Unreachable(problems),
    })
}

async fn open(
    connection: Connection,
    address: SocketAddr,
    alternatives: Vec<SocketAddr>,
) -> Result<JoinClient, JoinError> {
    let (server, _) = peer_of(&connection)
        .ok_or_else(|| JoinError::Closed { reason: "the peer presented no key".into(), code: None })?;
    let exporter = exporter(&connection)
        .ok_or_else(|| JoinError::Closed { reason: "the TLS session has no exporter".into(), code: None })?;
    let (send, recv) = connection.open_bi().await.map_err(|error| closed(&error))?;
    Ok(JoinClient {
        server,
        address,
        alternatives,
        exporter,
        line: Line { connection, send, recv, bytes_max: (JOIN_FRAME_BYTES_MAX, JOIN_ANSWER_BYTES_MAX) },
    })
}
