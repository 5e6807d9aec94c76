//! A link, which is the QUIC connection between two members: its streams, their priorities and their queue limits.
//!
//! The dialling side opens the first bidirectional stream, the control stream, and sends its hello there. The accepting
//! side replies on the same stream. After that, each side opens one bidirectional stream per channel when it first has
//! something to send on it, and uses only its own half: a tag byte, then frames (`frames.rs`). A datagram is a tag byte
//! and one frame. A frame that is too large for a datagram is sent on its own unidirectional stream.

use std::collections::BTreeSet;
use std::net::SocketAddr;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::sync::{Arc, Mutex, OnceLock, PoisonError};
use std::time::Duration;

use bytes::{BufMut, Bytes, BytesMut};
use collective_protocols::message::{Channel, Delivery};
use collective_types::identity::Fingerprint;
use futures_util::StreamExt;
use futures_util::future::join_all;
use futures_util::stream::FuturesUnordered;
use minicbor::{Decode, Encode};
use quinn::{Connection, ConnectionError, RecvStream, SendStream};
use tokio::sync::{OwnedSemaphorePermit, Semaphore, mpsc, watch};
use tokio::time::{Instant, sleep_until};

use super::frames::{COALESCED_BYTES_MAX, FrameError, FrameReader, read_frame, write_frame, write_frames};
use super::limits::{
    BULK_BYTES_IN_FLIGHT_MAX, CLOSE_MESSAGE_BYTES_MAX, DATAGRAM_FRAME_BYTES_MAX, FALLBACK_QUEUE_BYTES_MAX,
    HELLO_BYTES_MAX, QUEUE_BYTES_MAX,
};
use super::peer_state::Mark;
use super::{CloseCode, LinkInfo, NetEvent, Stall};

/// The tag of the control stream.
const CONTROL: u8 = 0xff;
const CONTROL_PRIORITY: i32 = 4;

/// The first message of either side.
#[derive(Clone, Debug, PartialEq, Eq, Encode, Decode)]
#[cbor(map)]
pub(crate) struct Hello {
    #[cbor(n(0), with = "minicbor::bytes")]
    pub(crate) instance: [u8; 16],
    #[n(1)]
    pub(crate) losses: u64,
    /// The daemon's part, which is not interpreted here.
    #[cbor(n(2), with = "minicbor::bytes")]
    pub(crate) body: Vec<u8>,
}

impl Hello {
    pub(crate) fn mark(&self) -> Mark {
        Mark { instance: self.instance, losses: self.losses }
    }
}

/// Both halves of a control stream. They are kept as long as the link, because dropping them would end the stream.
pub(crate) type Control = (SendStream, RecvStream);

/// Sends a hello as the dialler and waits for the answer, which shows that the peer accepted us.
pub(crate) async fn send_hello(connection: &Connection, hello: &Hello) -> Result<(Hello, Control), FrameError> {
    let (mut send, mut recv) = connection.open_bi().await?;
    // The priority matters only once there are other streams, and a stream that is already closed has none.
    let _ = send.set_priority(CONTROL_PRIORITY);
    send.write_all(&[CONTROL]).await?;
    answer(&mut send, hello).await?;
    Ok((read_hello(&mut recv).await?, (send, recv)))
}

/// Waits for a dialler's hello.
pub(crate) async fn receive_hello(connection: &Connection) -> Result<(Hello, Control), FrameError> {
    let (send, mut recv) = connection.accept_bi().await?;
    let _ = send.set_priority(CONTROL_PRIORITY);
    let mut tag = [0];
    recv.read_exact(&mut tag).await?;
    if tag != [CONTROL] {
        return Err(FrameError::Malformed);
    }
    Ok((read_hello(&mut recv).await?, (send, recv)))
}

/// Sends a hello on an open control stream.
pub(crate) async fn answer(send: &mut SendStream, hello: &Hello) -> Result<(), FrameError> {
    let bytes = minicbor::to_vec(hello).map_err(|_| FrameError::Malformed)?;
    if bytes.len() > HELLO_BYTES_MAX {
        return Err(FrameError::TooLong(bytes.len()));
    }
    write_frame(send, bytes.into()).await
}

async fn read_hello(recv: &mut RecvStream) -> Result<Hello, FrameError> {
    let bytes = read_frame(recv, HELLO_BYTES_MAX).await?.ok_or(FrameError::Cut)?;
    minicbor::decode(&bytes).map_err(|_| FrameError::Malformed)
}

/// How a link ended, as text and as a code.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct Ending {
    pub(crate) reason: String,
    pub(crate) code: Option<u64>,
    pub(crate) message: Vec<u8>,
    /// Whether the peer sent the code.
    pub(crate) by_peer: bool,
}

impl Ending {
    /// Turns an error of quinn into text that people can act on.
    pub(crate) fn of(error: &ConnectionError) -> Self {
        let (reason, code, message) = match error {
            ConnectionError::ApplicationClosed(close) => {
                let code = close.error_code.into_inner();
                (
                    format!("the peer closed the connection: {}", CloseCode::words(code)),
                    Some(code),
                    close.reason.to_vec(),
                )
            }
            ConnectionError::TimedOut => ("no packets received for 15 s".into(), None, Vec::new()),
            ConnectionError::Reset => ("the peer restarted and reset the connection".into(), None, Vec::new()),
            ConnectionError::LocallyClosed => ("this member closed the connection".into(), None, Vec::new()),
            ConnectionError::ConnectionClosed(close) => {
                (describe_error_code(close.error_code.into(), true), None, Vec::new())
            }
            ConnectionError::TransportError(error) => (describe_error_code(error.code.into(), false), None, Vec::new()),
            other => (other.to_string(), None, Vec::new()),
        };
        Self { reason, by_peer: code.is_some(), code, message }
    }
}

/// The error for a server whose key is not the expected one.
pub(crate) const OTHER_KEY: &str = "unexpected peer certificate";

/// The error for a peer that has no room for another handshake.
pub(crate) const TOO_BUSY: &str = "the peer is too busy to accept connections from new addresses";

/// The QUIC error code of a side that closed a connection on purpose before the handshake was complete.
pub(crate) const HUNG_UP: u64 = 0xc;

/// Explains a QUIC error code. Codes from 0x100 on carry a TLS alert. `theirs` means that the peer raised it.
fn describe_error_code(code: u64, theirs: bool) -> String {
    match (code, theirs) {
        (0x131, true) => {
            "the peer rejected this member's key (check that this member is on the peer's member list)".into()
        }
        (0x131, false) => OTHER_KEY.into(),
        (0x133 | 0x12a | 0x12b, true) => "the peer could not verify this member's signature".into(),
        (0x133 | 0x12a | 0x12b, false) => "the peer's signature does not match its certificate".into(),
        (0x178, _) => "the peer does not support this protocol version".into(),
        (0x2, true) => TOO_BUSY.into(),
        (0x100..=0x1ff, _) => format!("the TLS handshake failed with alert {}", code & 0xff),
        (HUNG_UP, true) => {
            "the peer closed the connection during the handshake, probably because it is shutting down".into()
        }
        (HUNG_UP, false) => "this member closed the connection during the handshake".into(),
        (0x1, true) => "the peer reported an internal QUIC error".into(),
        (0x3..=0x10, true) => format!("the peer reports a QUIC protocol violation by this member (error {code:#x})"),
        (0x3..=0x10, false) => format!("the peer violated the QUIC protocol (error {code:#x})"),
        _ => format!("the connection was closed with the unknown QUIC error {code:#x}"),
    }
}

/// Frames that wait to be written to one stream of a link.
struct Lane {
    sender: mpsc::UnboundedSender<Bytes>,
    queued: AtomicUsize,
}

impl Lane {
    /// Queues a frame, unless more than `bytes_max` bytes would wait.
    fn push(&self, frame: Bytes, bytes_max: usize) -> bool {
        let length = frame.len();
        if self.queued.fetch_add(length, Ordering::Relaxed).saturating_add(length) > bytes_max {
            self.queued.fetch_sub(length, Ordering::Relaxed);
            return false;
        }
        self.sender.send(frame).is_ok()
    }

    fn written(&self, length: usize) {
        self.queued.fetch_sub(length, Ordering::Relaxed);
    }
}

/// The receivers of a link's lanes, whose frames are written to its streams: one per channel, then large datagrams.
pub(crate) struct Outlets(Vec<mpsc::UnboundedReceiver<Bytes>>);

/// The lane of datagrams that are too large; it follows those of the channels.
const FALLBACK: usize = Channel::ALL.len();

/// A connection that both members agreed on.
pub(crate) struct Link {
    pub(crate) connection: Connection,
    pub(crate) peer: Fingerprint,
    pub(crate) address: SocketAddr,
    pub(crate) dialled: bool,
    pub(crate) mark: Mark,
    since: Instant,
    lanes: Vec<Lane>,
    /// Why this side closed the link, if it did.
    closed: OnceLock<Ending>,
    ended: watch::Sender<bool>,
}

impl Link {
    pub(crate) fn new(
        connection: Connection,
        peer: Fingerprint,
        address: SocketAddr,
        dialled: bool,
        mark: Mark,
    ) -> (Arc<Self>, Outlets) {
        let (lanes, outlets) = (0..=FALLBACK)
            .map(|_| {
                let (sender, outlet) = mpsc::unbounded_channel();
                (Lane { sender, queued: AtomicUsize::new(0) }, outlet)
            })
            .unzip();
        let link = Self {
            connection,
            peer,
            address,
            dialled,
            mark,
            since: Instant::now(),
            lanes,
            closed: OnceLock::new(),
            ended: watch::Sender::new(false),
        };
        (Arc::new(link), Outlets(outlets))
    }

    pub(crate) fn is_open(&self) -> bool {
        self.connection.close_reason().is_none()
    }

    /// Returns how long the link has been up.
    pub(crate) fn age(&self) -> Duration {
        self.since.elapsed()
    }

    /// Closes the link. Only the first call on either side determines the reason.
    pub(crate) fn close(&self, code: CloseCode, message: &[u8], reason: &str) {
        let message = &message[..message.len().min(CLOSE_MESSAGE_BYTES_MAX)];
        let ending =
            Ending { reason: reason.into(), code: Some(code as u64), message: message.to_vec(), by_peer: false };
        if self.is_open() {
            self.closed.get_or_init(|| ending);
            self.connection.close(code.into(), message);
        }
    }

    /// Waits until the end of the link has been reported.
    pub(crate) async fn ended(&self) {
        // The sender is part of this link, so waiting cannot fail while the link exists.
        let _ = self.ended.subscribe().wait_for(|ended| *ended).await;
    }

    pub(crate) fn set_ended(&self) {
        self.ended.send_replace(true);
    }

    /// Sends a frame or queues it; never waits.
    pub(crate) fn send(&self, channel: Channel, delivery: Delivery, frame: Bytes) {
        match delivery {
            Delivery::Stream => self.send_on_stream(channel, frame),
            Delivery::Datagram => self.send_datagram(channel, &frame),
        }
    }

    fn send_on_stream(&self, channel: Channel, frame: Bytes) {
        if frame.len() > channel.frame_bytes_max() {
            tracing::error!(peer = %self.peer, ?channel, bytes = frame.len(), "frame is too long to send; dropped");
        } else if !self.lanes[channel as usize].push(frame, QUEUE_BYTES_MAX) {
            // A missing frame in a stream would mislead the peer. A new link makes both sides resync.
            self.close(CloseCode::Overflow, &[], "the peer is too slow: more than 8 MiB are queued for it");
        }
    }

    fn send_datagram(&self, channel: Channel, frame: &Bytes) {
        let mut tagged = BytesMut::with_capacity(frame.len() + 1);
        tagged.put_u8(channel as u8);
        tagged.extend_from_slice(frame);
        let tagged = tagged.freeze();
        if self.connection.max_datagram_size().is_some_and(|bytes_max| tagged.len() <= bytes_max) {
            // A datagram may also be lost on the way. quinn drops the oldest ones when too many wait.
            let _ = self.connection.send_datagram(tagged);
        } else if frame.len() > DATAGRAM_FRAME_BYTES_MAX {
            tracing::error!(peer = %self.peer, ?channel, bytes = frame.len(), "datagram is too long to send; dropped");
        } else if !self.lanes[FALLBACK].push(tagged, FALLBACK_QUEUE_BYTES_MAX) {
            tracing::debug!(peer = %self.peer, ?channel, "the queue of large datagrams is full; dropped one");
        }
    }

    pub(crate) fn info(&self) -> LinkInfo {
        let stats = self.connection.stats();
        LinkInfo {
            peer: self.peer,
            address: self.address,
            rtt: self.connection.rtt(),
            dialled: self.dialled,
            up_for: self.age(),
            bytes_sent: stats.udp_tx.bytes,
            bytes_received: stats.udp_rx.bytes,
            datagram_bytes_max: self.connection.max_datagram_size().map(|bytes| bytes.saturating_sub(1)),
        }
    }
}

/// Carries frames in both directions until the connection ends; returns how it ended.
pub(crate) async fn run(
    link: &Link,
    outlets: Outlets,
    control: Control,
    events: &mpsc::Sender<NetEvent>,
    stall: Option<&Stall>,
) -> Ending {
    // Each channel has its own writer, so that a slow one delays no other. The last lane is that of large datagrams.
    let inlet = Inlet { link, events, budget: Arc::new(Semaphore::new(BULK_BYTES_IN_FLIGHT_MAX)) };
    let mut outlets = outlets.0.into_iter();
    let streams = Channel::ALL.into_iter().zip(&mut outlets);
    let writers = streams.map(|(channel, outlet)| write_channel(link, channel, outlet, stall));
    let writers = join_all(writers.collect::<Vec<_>>());
    let fallback = join_all(outlets.map(|outlet| write_large_datagrams(link, outlet)).collect::<Vec<_>>());
    let work = async {
        tokio::join!(inlet.read_datagrams(), inlet.read_large_datagrams(), inlet.read_streams(), writers, fallback)
    };

    // The control stream stays open until the connection has ended.
    let error = tokio::select! {
        biased;
        error = link.connection.closed() => error,
        _ = work => link.connection.closed().await,
    };
    drop(control);

    // quinn does not remember why this side closed a connection, but the link does.
    match (&error, link.closed.get()) {
        (ConnectionError::LocallyClosed, Some(ending)) => ending.clone(),
        _ => Ending::of(&error),
    }
}

/// Writes the frames of one channel in order, to a stream that it opens for the first one.
async fn write_channel(
    link: &Link,
    channel: Channel,
    mut outlet: mpsc::UnboundedReceiver<Bytes>,
    stall: Option<&Stall>,
) {
    let mut stream: Option<SendStream> = None;
    while let Some(frame) = outlet.recv().await {
        if let Some(until) = stall.and_then(|stall| stall(link.address, channel)) {
            sleep_until(until).await;
        }

        // Frames that are already waiting share one write, and so their packets.
        let mut length = frame.len();
        let mut frames = vec![frame];
        while length < COALESCED_BYTES_MAX
            && let Ok(frame) = outlet.try_recv()
        {
            length += frame.len();
            frames.push(frame);
        }

        let result = async {
            let open = match stream.as_mut() {
                Some(open) => open,
                None => stream.insert(open_channel(&link.connection, channel).await?),
            };
            write_frames(open, &frames).await
        };
        match result.await {
            Ok(()) => link.lanes[channel as usize].written(length),
            Err(FrameError::Stopped) => {
                tracing::debug!(peer = %link.peer, ?channel, "the peer does not accept this channel");
                break;
            }
            Err(_) => return,
        }
    }

    // The peer is older than this channel. Its frames are dropped, so that they do not pile up.
    while let Some(frame) = outlet.recv().await {
        link.lanes[channel as usize].written(frame.len());
    }
}

async fn open_channel(connection: &Connection, channel: Channel) -> Result<SendStream, FrameError> {
    let (mut send, _) = connection.open_bi().await?;
    let _ = send.set_priority(priority(channel));
    send.write_all(&[channel as u8]).await?;
    Ok(send)
}

/// Writes each large datagram on a stream of its own.
async fn write_large_datagrams(link: &Link, mut outlet: mpsc::UnboundedReceiver<Bytes>) {
    while let Some(tagged) = outlet.recv().await {
        let length = tagged.len();
        let Ok(mut stream) = link.connection.open_uni().await else { return };
        if let Some(channel) = tagged.first().and_then(|tag| Channel::from_tag(*tag)) {
            let _ = stream.set_priority(priority(channel));
        }
        // If the peer stops this stream, it may still accept the next one.
        if stream.write_all_chunks(&mut [tagged]).await.is_ok() {
            let _ = stream.finish();
        }
        link.lanes[FALLBACK].written(length);
    }
}

/// How many large datagrams of a peer are read at the same time.
const LARGE_DATAGRAMS_AT_ONCE: usize = 16;

/// The reading side of a link.
struct Inlet<'a> {
    link: &'a Link,
    events: &'a mpsc::Sender<NetEvent>,
    /// How many bytes of bulk frames may still be delivered before earlier ones are dropped.
    budget: Arc<Semaphore>,
}

/// A violation of the protocol by the peer, described as text.
struct Violation(String);

impl Inlet<'_> {
    async fn deliver(&self, channel: Channel, bytes: Bytes) {
        // Once the daemon stops, nothing receives events any more, and the frame can be dropped.
        let _ = self.events.send(NetEvent::Frame { peer: self.link.peer, channel, bytes }).await;
    }

    fn refuse(&self, Violation(what): Violation) {
        self.link.close(CloseCode::Protocol, &[], &format!("protocol violation by the peer: {what}"));
    }

    async fn read_datagrams(&self) {
        while let Ok(datagram) = self.link.connection.read_datagram().await {
            // An unknown tag comes from a newer peer.
            if let Some(channel) = datagram.first().and_then(|tag| Channel::from_tag(*tag)) {
                self.deliver(channel, datagram.slice(1..)).await;
            }
        }
    }

    /// Reads several streams at a time, so that one that arrives slowly holds up no other.
    async fn read_large_datagrams(&self) {
        let mut readers = FuturesUnordered::new();
        loop {
            let stream = tokio::select! {
                biased;
                Some(result) = readers.next(), if !readers.is_empty() => match result {
                    Ok(()) => continue,
                    Err(violation) => return self.refuse(violation),
                },
                stream = self.link.connection.accept_uni(), if readers.len() < LARGE_DATAGRAMS_AT_ONCE => stream,
            };
            let Ok(stream) = stream else { return };
            readers.push(self.read_large_datagram(stream));
        }
    }

    async fn read_large_datagram(&self, mut stream: RecvStream) -> Result<(), Violation> {
        let mut tag = [0];
        let Ok(()) = stream.read_exact(&mut tag).await else { return Ok(()) };
        let Some(channel) = Channel::from_tag(tag[0]) else { return Ok(()) };
        let permit = self.permit(channel, DATAGRAM_FRAME_BYTES_MAX).await;
        match stream.read_to_end(DATAGRAM_FRAME_BYTES_MAX).await {
            Ok(bytes) => self.deliver(channel, owned(bytes, permit)).await,
            Err(quinn::ReadToEndError::TooLong) => {
                return Err(Violation("a large datagram exceeds the size limit".into()));
            }
            Err(quinn::ReadToEndError::Read(_)) => {}
        }
        Ok(())
    }

    async fn read_streams(&self) {
        let open = Mutex::new(BTreeSet::new());
        let mut readers = FuturesUnordered::new();
        loop {
            let stream = tokio::select! {
                biased;
                Some(result) = readers.next(), if !readers.is_empty() => match result {
                    Ok(()) => continue,
                    Err(violation) => return self.refuse(violation),
                },
                stream = self.link.connection.accept_bi() => stream,
            };
            // Our half of the stream is not used.
            let Ok((_, stream)) = stream else { return };
            readers.push(self.read_stream(stream, &open));
        }
    }

    /// Reads the channel of a stream, then its frames. `open` has the channels that the peer has opened.
    async fn read_stream(&self, mut stream: RecvStream, open: &Mutex<BTreeSet<Channel>>) -> Result<(), Violation> {
        let mut tag = [0];
        let Ok(()) = stream.read_exact(&mut tag).await else { return Ok(()) };
        let Some(channel) = Channel::from_tag(tag[0]) else { return Ok(()) };
        if !open.lock().unwrap_or_else(PoisonError::into_inner).insert(channel) {
            return Err(Violation(format!("it opened a second stream for {channel:?}")));
        }
        self.read_channel(channel, stream).await
    }

    async fn read_channel(&self, channel: Channel, mut stream: RecvStream) -> Result<(), Violation> {
        let mut frames = FrameReader::new(&mut stream);
        loop {
            match self.read_channel_frame(channel, &mut frames).await {
                Ok(Some(frame)) => self.deliver(channel, frame).await,
                Ok(None) | Err(FrameError::Lost(_) | FrameError::Stopped) => return Ok(()),
                Err(error) => return Err(Violation(format!("{error} on {channel:?}"))),
            }
        }
    }

    async fn read_channel_frame(
        &self,
        channel: Channel,
        frames: &mut FrameReader<'_>,
    ) -> Result<Option<Bytes>, FrameError> {
        let Some(length) = frames.length(channel.frame_bytes_max()).await? else { return Ok(None) };
        let permit = self.permit(channel, length).await;
        Ok(Some(owned(frames.frame(length).await?, permit)))
    }

    /// Waits until a bulk frame of that length may be delivered.
    async fn permit(&self, channel: Channel, length: usize) -> Option<OwnedSemaphorePermit> {
        if !is_bulk(channel) {
            return None;
        }
        let count = u32::try_from(length).unwrap_or(u32::MAX);
        // The semaphore is never closed.
        self.budget.clone().acquire_many_owned(count).await.ok()
    }
}

/// Ties a frame to its share of the budget, so that dropping the frame returns the share.
fn owned(frame: Vec<u8>, permit: Option<OwnedSemaphorePermit>) -> Bytes {
    struct Owned {
        frame: Vec<u8>,
        _permit: OwnedSemaphorePermit,
    }
    impl AsRef<[u8]> for Owned {
        fn as_ref(&self) -> &[u8] {
            &self.frame
        }
    }
    match permit {
        Some(permit) => Bytes::from_owner(Owned { frame, _permit: permit }),
        None => frame.into(),
    }
}

/// Returns whether the frames of a channel can be so many and so large that they need backpressure.
fn is_bulk(channel: Channel) -> bool {
    matches!(channel, Channel::Gossip | Channel::Sync | Channel::Request)
}

/// Returns the priority of a channel's stream. Higher priorities are sent first.
fn priority(channel: Channel) -> i32 {
    match channel {
        Channel::Swim | Channel::Lease | Channel::Epoch => 3,
        Channel::Gossip => 2,
        Channel::Request => 1,
        Channel::Sync => 0,
    }
}

#[cfg(test)]
mod tests {
    use snapbox::{assert_data_eq, str};

    use super::*;

    #[test]
    fn stream_tags_round_trip() {
        for channel in Channel::ALL {
            assert_eq!(Channel::from_tag(channel as u8), Some(channel));
        }
        assert_eq!(Channel::from_tag(6), None);
        assert_eq!(Channel::from_tag(CONTROL), None);
    }

    #[test]
    fn quic_errors_have_readable_messages() {
        assert_data_eq!(
            describe_error_code(0xc, true),
            str!["the peer closed the connection during the handshake, probably because it is shutting down"]
        );
        assert_data_eq!(
            describe_error_code(0xa, true),
            str!["the peer reports a QUIC protocol violation by this member (error 0xa)"]
        );
        assert_data_eq!(describe_error_code(0xa, false), str!["the peer violated the QUIC protocol (error 0xa)"]);
        assert_eq!(describe_error_code(0x131, false), OTHER_KEY);
    }

    #[test]
    fn leases_have_priority_over_bulk_traffic() {
        for urgent in [Channel::Swim, Channel::Lease, Channel::Epoch] {
            for bulk in [Channel::Gossip, Channel::Request, Channel::Sync] {
                assert!(priority(urgent) > priority(bulk));
                assert!(is_bulk(bulk) && !is_bulk(urgent));
            }
        }
        assert!(priority(Channel::Sync) < priority(Channel::Request));
    }

    #[test]
    fn a_send_queue_rejects_frames_beyond_its_byte_limit() {
        let (sender, mut outlet) = mpsc::unbounded_channel();
        let lane = Lane { sender, queued: AtomicUsize::new(0) };
        let frame = Bytes::from_static(&[0; 4]);
        assert!(lane.push(frame.clone(), 8));
        assert!(lane.push(frame.clone(), 8));
        assert!(!lane.push(frame.clone(), 8));
        assert!(outlet.try_recv().is_ok());
        lane.written(4);
        assert!(lane.push(frame, 8));
    }

    #[test]
    fn dropping_a_bulk_frame_releases_its_receive_budget() {
        let budget = Arc::new(Semaphore::new(10));
        let permit = budget.clone().try_acquire_many_owned(10).ok();
        let frame = owned(vec![1, 2, 3], permit);
        let part = frame.slice(1..);
        drop(frame);
        assert_eq!((budget.available_permits(), part.as_ref()), (0, [2, 3].as_slice()));
        drop(part);
        assert_eq!(budget.available_permits(), 10);
    }

    #[test]
    fn damaged_hellos_are_an_error() {
        let hello = Hello { instance: [1; 16], losses: 7, body: vec![2; 40] };
        let bytes = minicbor::to_vec(&hello).expect("hello");
        assert_eq!(minicbor::decode::<Hello>(&bytes).expect("hello"), hello);
        for end in 0..bytes.len() {
            assert!(minicbor::decode::<Hello>(&bytes[..end]).is_err(), "cut at {end}");
        }
    }
}
