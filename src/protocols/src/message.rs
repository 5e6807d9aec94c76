//! The versioned wire format of all messages between members. docs/protocol.md has the framing and rules.
//!
//! A frame is one CBOR item: an array of the message type number and the body. A tag byte on the stream or datagram
//! identifies the channel. Bodies are maps of numbered fields. Unknown fields are skipped, so later versions may add
//! some.

use collective_types::identity::{ClusterId, MemberId, SessionId};
use collective_types::roster::Version;
use minicbor::{Decode, Encode};

use crate::epoch::EpochMessage;
use crate::lease::{LeaseAck, LeaseRelease, LeaseRequest, LockQueue, SharedLock};
use crate::swim::SwimFrame;
use crate::sync::SyncMessage;

/// The oldest wire version this software speaks.
pub const WIRE_MIN: u16 = 1;
/// The newest wire version this software speaks.
pub const WIRE_MAX: u16 = 1;
/// The maximum length of a frame, in bytes.
pub const FRAME_BYTES_MAX: usize = 1 << 20;
/// The maximum length of a frame on [`Channel::Sync`], small enough that no other frame waits long behind it.
pub(crate) const SYNC_FRAME_BYTES_MAX: usize = 512 << 10;
/// The number of bytes that fit into a datagram on every path.
pub const DATAGRAM_BYTES_MAX: usize = 1_100;

/// The subject of a frame: the one-byte tag in front of datagrams and streams.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Channel {
    /// chitchat's own messages.
    Gossip = 0,
    /// Probes.
    Swim = 1,
    /// Leases.
    Lease = 2,
    /// Decisions about rosters.
    Epoch = 3,
    /// Documents.
    Sync = 4,
    /// Remote requests and their responses.
    Request = 5,
}

impl Channel {
    /// Every channel, in the order of their tags.
    pub const ALL: [Self; 6] = [Self::Gossip, Self::Swim, Self::Lease, Self::Epoch, Self::Sync, Self::Request];

    /// Returns the channel of a tag byte, or none if the tag is unknown.
    pub fn from_tag(tag: u8) -> Option<Self> {
        Self::ALL.get(usize::from(tag)).copied()
    }

    /// Returns the maximum number of bytes in a stream frame.
    pub fn frame_bytes_max(self) -> usize {
        if self == Self::Sync { SYNC_FRAME_BYTES_MAX } else { FRAME_BYTES_MAX }
    }
}

/// How a frame is delivered.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Delivery {
    /// May be lost, duplicated or reordered. A frame that is too long for a datagram gets a stream of its own.
    Datagram,
    /// In order with the other frames of its channel, while the link is up.
    Stream,
}

/// The first message of each side on a new link.
#[derive(Clone, Debug, PartialEq, Eq, Encode, Decode)]
#[cbor(map)]
pub struct Hello {
    /// The oldest wire version the sender speaks.
    #[n(0)]
    pub wire_min: u16,
    /// The newest wire version the sender speaks.
    #[n(1)]
    pub wire_max: u16,
    /// The sender's software version.
    #[n(2)]
    pub software: String,
    /// The sender's collective.
    #[n(3)]
    pub cluster: ClusterId,
    /// The sender's session.
    #[n(4)]
    pub session: SessionId,
    /// The version of the sender's roster in force.
    #[n(5)]
    pub version: Version,
}

impl Hello {
    /// Returns whether both sides support a common wire version.
    pub fn speaks_ours(&self) -> bool {
        self.wire_min <= WIRE_MAX && self.wire_max >= WIRE_MIN
    }
}

/// One frame between members.
#[derive(Clone, Debug, PartialEq, Encode, Decode)]
pub enum Message {
    /// A probe or its answer.
    #[n(0)]
    Swim(#[n(0)] SwimFrame),
    /// A holder's lease request to a voter.
    #[n(1)]
    LeaseRequest(#[n(0)] LeaseRequest),
    /// A voter's answer to a lease request.
    #[n(2)]
    LeaseAck(#[n(0)] LeaseAck),
    /// Releases the lease of a session that ends cleanly.
    #[n(3)]
    LeaseRelease(#[n(0)] LeaseRelease),
    /// A step of deciding a roster; boxed because it is rare and several times as large as the other messages.
    #[n(4)]
    Epoch(#[n(0)] Box<EpochMessage>),
    /// A step of comparing or sending documents.
    #[n(5)]
    Sync(#[n(0)] SyncMessage),
    /// A remote request.
    #[n(6)]
    RemoteRequest(#[n(0)] RemoteRequest),
    /// The response to a remote request.
    #[n(7)]
    RemoteResponse(#[n(0)] RemoteResponse),
    /// Announces that the sender waits for a write lock.
    #[n(8)]
    LockQueue(#[n(0)] LockQueue),
    /// A step of a remote call between two members without a link.
    #[n(9)]
    Relay(#[n(0)] Relay),
    /// Requests or grants the shared lock of a site.
    #[n(10)]
    SharedLock(#[n(0)] SharedLock),
}

/// The messages with which a third member, the relay, connects two members that have no link to each other.
#[derive(Clone, Debug, PartialEq, Eq, Encode, Decode)]
pub enum Relay {
    /// Asks the relay to pass a frame to this member.
    #[n(0)]
    Forward(#[n(0)] MemberId, #[n(1)] Box<CallFrame>),
    /// Passes on a frame from this member.
    #[n(1)]
    Deliver(#[n(0)] MemberId, #[n(1)] Box<CallFrame>),
    /// Returns a frame, because the relay has no link to this member either.
    #[n(2)]
    Return(#[n(0)] MemberId, #[n(1)] Box<CallFrame>),
    /// Reports that the relay lost its link to this member, and possibly frames with it.
    #[n(3)]
    Lost(#[n(0)] MemberId),
}

/// A message of a remote call. Only these are relayed: leases and probes must show whether a direct link works.
#[derive(Clone, Debug, PartialEq, Eq, Encode, Decode)]
pub enum CallFrame {
    /// A request.
    #[n(0)]
    Request(#[n(0)] RemoteRequest),
    /// A response.
    #[n(1)]
    Response(#[n(0)] RemoteResponse),
}

impl From<CallFrame> for Message {
    fn from(frame: CallFrame) -> Self {
        match frame {
            CallFrame::Request(request) => Self::RemoteRequest(request),
            CallFrame::Response(response) => Self::RemoteResponse(response),
        }
    }
}

/// A request that another member carries out.
#[derive(Clone, Debug, PartialEq, Eq, Encode, Decode)]
#[cbor(map)]
pub struct RemoteRequest {
    /// An id chosen by the sender and returned in the response.
    #[n(0)]
    pub id: u64,
    /// The command.
    #[n(1)]
    pub what: RemoteCommand,
}

/// The command of a remote request.
#[derive(Clone, Debug, PartialEq, Eq, Encode, Decode)]
pub enum RemoteCommand {
    /// Respond at once, to measure the round trip.
    #[n(0)]
    Echo,
    /// Run an action on nodes for which the receiver acts.
    #[n(1)]
    Run {
        /// The nodes.
        #[n(0)]
        nodes: Vec<collective_types::name::NodeName>,
        /// The action.
        #[n(1)]
        action: String,
        /// Its arguments.
        #[n(2)]
        arguments: Vec<String>,
        /// How long the sender waits, in milliseconds.
        #[n(3)]
        within_ms: u64,
        /// The user who asked the sender; none if it acts on its own.
        #[n(4)]
        user: Option<String>,
        /// True if the action runs in spite of reservations.
        #[n(5)]
        anyway: Option<bool>,
        /// The node whose action in progress asked the sender.
        #[n(6)]
        part_of: Option<collective_types::name::NodeName>,
        /// If it is a step of a job: the number by which a driver can ask for its outcome.
        #[n(7)]
        attempt: Option<u64>,
    },
    /// Send the next part of the results of an earlier request. Only sent to a member whose response said that some are
    /// left.
    #[n(2)]
    Continue {
        /// The id of that request.
        #[n(0)]
        id: u64,
    },
}

/// The response to a [`RemoteRequest`].
#[derive(Clone, Debug, PartialEq, Eq, Encode, Decode)]
#[cbor(map)]
pub struct RemoteResponse {
    /// The id of the request.
    #[n(0)]
    pub id: u64,
    /// For [`RemoteCommand::Run`]: a list of `ActionResult` as JSON, as the administrator will see it.
    #[n(1)]
    pub results: Option<String>,
    /// How many results are left, if they do not all fit into one frame; see [`RemoteCommand::Continue`].
    #[n(2)]
    pub left: Option<u64>,
}

/// Why a frame is not a valid message.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum MessageError {
    /// It is longer than [`FRAME_BYTES_MAX`].
    #[error("a frame of {0} bytes exceeds the limit of {FRAME_BYTES_MAX}")]
    TooLong(usize),
    /// It is not a message of this version.
    #[error("cannot decode a frame: {0}")]
    Malformed(String),
    /// The message does not belong on this channel.
    #[error("a message arrived on the wrong channel")]
    WrongChannel,
}

impl Message {
    /// Encodes the message as one frame.
    pub fn encode(&self) -> Vec<u8> {
        // The capacity fits most frames, which avoids reallocations.
        let mut bytes = Vec::with_capacity(320);
        self.encode_to(&mut bytes);
        bytes
    }

    /// Encodes the message as one frame and appends it to `bytes`.
    pub fn encode_to(&self, bytes: &mut Vec<u8>) {
        let _ = minicbor::encode(self, bytes); // Encoding into a Vec cannot fail.
    }

    /// Decodes one frame.
    ///
    /// [`MessageError`] when the frame is too long, not a message, or not one of this channel. The caller drops the
    /// frame, which may be a message of a later version. Nothing was changed.
    pub fn decode(channel: Channel, bytes: &[u8]) -> Result<Self, MessageError> {
        if bytes.len() > FRAME_BYTES_MAX {
            return Err(MessageError::TooLong(bytes.len()));
        }
        let message: Self = minicbor::decode(bytes).map_err(|error| MessageError::Malformed(error.to_string()))?;
        if message.channel() == channel { Ok(message) } else { Err(MessageError::WrongChannel) }
    }

    /// Returns the channel of this kind of message.
    pub const fn channel(&self) -> Channel {
        match self {
            Self::Swim(_) => Channel::Swim,
            Self::LeaseRequest(_) | Self::LeaseAck(_) | Self::LeaseRelease(_) | Self::SharedLock(_) => Channel::Lease,
            Self::Epoch(_) => Channel::Epoch,
            Self::Sync(_) => Channel::Sync,
            Self::RemoteRequest(_) | Self::RemoteResponse(_) | Self::LockQueue(_) | Self::Relay(_) => Channel::Request,
        }
    }

    /// Returns how this kind of message is delivered.
    pub const fn delivery(&self) -> Delivery {
        match self {
            Self::Swim(_) | Self::LeaseRequest(_) | Self::LeaseAck(_) | Self::LeaseRelease(_) | Self::SharedLock(_) => {
                Delivery::Datagram
            }
            Self::Epoch(_)
            | Self::Sync(_)
            | Self::RemoteRequest(_)
            | Self::RemoteResponse(_)
            | Self::LockQueue(_)
            | Self::Relay(_) => Delivery::Stream,
        }
    }
}
