//! The transport adapter for chitchat: sends and receives its messages through queues keyed by key fingerprint.

use std::net::SocketAddr;
use std::sync::Arc;

use async_trait::async_trait;
use bytes::Bytes;
use chitchat::ChitchatMessage;
use chitchat::transport::{Socket, Transport};
use collective_types::identity::Fingerprint;
use tokio::sync::{Mutex, OwnedMutexGuard, mpsc};

use super::admission::{Admission, address_of};
use super::updates::Updates;
use super::wire::Codec;

/// Sends one message to a member. It must return at once, and drop the message if its queue is full, because chitchat
/// does nothing else until it returns.
pub type Outgoing = dyn Fn(Fingerprint, Bytes) + Send + Sync;

/// Carries gossip over links that the caller maintains.
pub struct PeerTransport {
    admission: Admission,
    updates: Updates,
    outgoing: Arc<Outgoing>,
    incoming: Arc<Mutex<mpsc::Receiver<(Fingerprint, Bytes)>>>,
}

impl PeerTransport {
    /// Makes a transport.
    ///
    /// `outgoing` sends a message to a member and never blocks. `incoming` yields each message with the member on whose
    /// link it arrived; closing it ends gossip. Messages to and from members that are not in `admission` are dropped.
    pub fn new(
        admission: Admission,
        outgoing: impl Fn(Fingerprint, Bytes) + Send + Sync + 'static,
        incoming: mpsc::Receiver<(Fingerprint, Bytes)>,
    ) -> Self {
        let (outgoing, incoming) = (Arc::new(outgoing), Arc::new(Mutex::new(incoming)));
        Self { admission, updates: Updates::default(), outgoing, incoming }
    }

    /// Returns the record of which member has which updates.
    pub(super) fn updates(&self) -> &Updates {
        &self.updates
    }
}

#[async_trait]
impl Transport for PeerTransport {
    async fn open(&self, _: SocketAddr) -> anyhow::Result<Box<dyn Socket>> {
        let Ok(incoming) = self.incoming.clone().try_lock_owned() else {
            anyhow::bail!("the gossip transport is already open");
        };
        Ok(Box::new(PeerSocket {
            admission: self.admission.clone(),
            updates: self.updates.clone(),
            outgoing: self.outgoing.clone(),
            incoming,
            codec: Codec::default(),
            ending: None,
        }))
    }
}

/// A socket for chitchat. After an exchange of three messages, Syn, SynAck and Ack, both sides have the same records.
struct PeerSocket {
    admission: Admission,
    updates: Updates,
    outgoing: Arc<Outgoing>,
    incoming: OwnedMutexGuard<mpsc::Receiver<(Fingerprint, Bytes)>>,
    codec: Codec,
    /// The sender of the last Ack. chitchat has processed that Ack when it asks for the next message.
    ending: Option<SocketAddr>,
}

#[async_trait]
impl Socket for PeerSocket {
    async fn send(&mut self, to: SocketAddr, message: ChitchatMessage) -> anyhow::Result<()> {
        if let Some(member) = self.admission.member_at(to) {
            (self.outgoing)(member, self.codec.encode(&message).into());
            if matches!(message, ChitchatMessage::Ack { .. }) {
                self.updates.exchanged(to);
            }
        }
        Ok(())
    }

    async fn recv(&mut self) -> anyhow::Result<(SocketAddr, ChitchatMessage)> {
        if let Some(with) = self.ending.take() {
            self.updates.exchanged(with);
        }
        loop {
            // Cancel-safe: nothing is awaited between taking a message and returning it.
            let Some((from, bytes)) = self.incoming.recv().await else {
                anyhow::bail!("the network layer has shut down");
            };
            let address = address_of(from);
            if self.admission.member_at(address).is_none() {
                tracing::debug!(%from, "dropped gossip from a non-member");
                continue;
            }
            // An error would end chitchat's server, so invalid messages are dropped here.
            match self.codec.decode(&bytes, &self.admission) {
                Ok(message) => {
                    self.ending = matches!(message, ChitchatMessage::Ack { .. }).then_some(address);
                    return Ok((address, message));
                }
                Err(error) => tracing::debug!(%from, bytes = bytes.len(), %error, "gossip message dropped"),
            }
        }
    }
}
