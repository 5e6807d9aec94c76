//! The simulated network at level `core`: the links that each member has open, and the frames in transit.
//!
//! A link may be half-open: one end has closed it and the other has not noticed. Each link has its own number, so that
//! no frame of an old link arrives on a new one.

use std::collections::{BTreeMap, VecDeque};
use std::sync::Arc;

use collective_protocols::message::Channel;

/// How long an end keeps a silent link, in nanoseconds. Equals `net::limits::IDLE_TIMEOUT`.
pub const IDLE_TIMEOUT: u64 = 15_000_000_000;

/// The encoded bytes of one frame.
pub type Frame = Arc<[u8]>;

/// The size of the IP and UDP headers, in bytes.
pub const HEADER_BYTES: usize = 28;
/// The overhead of QUIC for a frame in a datagram, in bytes: its header, the frame's header, and the authentication
/// tag.
pub const SEAL_BYTES: usize = 40;
/// The size of the largest datagram that QUIC sends before it discovers a larger MTU, without the IP and UDP headers.
pub const PACKET_BYTES_MAX: usize = 1_200;
/// How much traffic a connection with limited bandwidth queues before it drops datagrams, in nanoseconds.
const BUFFER: u64 = 500_000_000;

/// Connections with limited bandwidth: when each direction is free again.
#[derive(Debug, Default)]
pub struct Narrow(BTreeMap<(usize, usize), u64>);

impl Narrow {
    /// Sends that many bytes in one direction. Returns how long they are queued and transmitted, in nanoseconds.
    pub fn carry(&mut self, way: (usize, usize), now: u64, bytes: usize, kbit: u64) -> u64 {
        let free = self.0.entry(way).or_default();
        let takes = bytes as u64 * 8_000_000 / kbit.max(1);
        *free = now.max(*free) + takes;
        *free - now
    }

    /// Returns whether the queue is so full that a datagram is dropped.
    pub fn is_full(&self, way: (usize, usize), now: u64) -> bool {
        self.0.get(&way).is_some_and(|free| *free > now + BUFFER)
    }
}

/// One end of a link.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct End {
    /// The number of the link.
    pub link: u64,
    /// When this end last received something, in true time.
    pub heard: u64,
}

/// One direction of a stream: frames arrive in order, and none is lost while the link is up.
#[derive(Debug, Default)]
struct Pipe {
    link: u64,
    frames: VecDeque<(u64, Frame)>,
}

/// All links between a number of hosts.
#[derive(Debug, Default)]
pub struct Network {
    hosts: usize,
    /// The ends of links, by their host and the other host.
    ends: Vec<Option<End>>,
    pipes: BTreeMap<(usize, usize, Channel), Pipe>,
    /// The number of links so far.
    links: u64,
    /// How many packets each direction has carried, so that each packet gets its own random draws.
    packets: Vec<u64>,
    /// The queues of connections with limited bandwidth.
    pub narrow: Narrow,
}

impl Network {
    /// Creates a network without links.
    pub fn new(hosts: usize) -> Self {
        Self { hosts, ends: vec![None; hosts * hosts], packets: vec![0; hosts * hosts], ..Self::default() }
    }

    fn place(&self, at: usize, to: usize) -> usize {
        at * self.hosts + to
    }

    /// Returns the end at `at` of a link to `to`.
    pub fn end(&self, at: usize, to: usize) -> Option<End> {
        self.ends[self.place(at, to)]
    }

    /// Returns the number of the link between two hosts, if it is up at both ends.
    pub fn link(&self, a: usize, b: usize) -> Option<u64> {
        let (here, there) = (self.end(a, b)?, self.end(b, a)?);
        (here.link == there.link).then_some(here.link)
    }

    /// Opens a new link at both ends.
    pub fn connect(&mut self, a: usize, b: usize, now: u64) {
        self.links += 1;
        let end = End { link: self.links, heard: now };
        for place in [self.place(a, b), self.place(b, a)] {
            self.ends[place] = Some(end);
        }
    }

    /// Closes one end. Returns whether it was open.
    pub fn drop_end(&mut self, at: usize, to: usize) -> bool {
        for channel in Channel::ALL {
            self.pipes.remove(&(at, to, channel));
        }
        let place = self.place(at, to);
        self.ends[place].take().is_some()
    }

    /// Notes that an end received something.
    pub fn received(&mut self, at: usize, from: usize, now: u64) {
        let place = self.place(at, from);
        if let Some(end) = &mut self.ends[place] {
            end.heard = now;
        }
    }

    /// Returns the hosts to which a host has an open link end.
    pub fn linked(&self, at: usize) -> Vec<usize> {
        let ends = &self.ends[self.place(at, 0)..self.place(at + 1, 0)];
        ends.iter().enumerate().filter(|(_, end)| end.is_some()).map(|(to, _)| to).collect()
    }

    /// Returns a unique number for a new packet in that direction.
    pub fn packet(&mut self, from: usize, to: usize) -> u64 {
        let place = self.place(from, to);
        self.packets[place] += 1;
        // The direction is in the upper bits. Two bytes suffice for most runs.
        let bits = if self.hosts <= 256 { 8 } else { 12 };
        (from as u64) << (64 - bits) | (to as u64) << (64 - 2 * bits) | self.packets[place]
    }

    /// Queues a frame on a stream. Returns whether the queue was empty.
    pub fn push(&mut self, from: usize, to: usize, channel: Channel, link: u64, ready: u64, frame: Frame) -> bool {
        let pipe = self.pipes.entry((from, to, channel)).or_default();
        if pipe.link != link {
            *pipe = Pipe { link, frames: VecDeque::new() };
        }
        let was_empty = pipe.frames.is_empty();
        pipe.frames.push_back((ready, frame));
        was_empty
    }

    /// Returns the first frame of a stream without removing it.
    pub fn first(&self, from: usize, to: usize, channel: Channel, link: u64) -> Option<Frame> {
        let pipe = self.pipes.get(&(from, to, channel)).filter(|pipe| pipe.link == link)?;
        pipe.frames.front().map(|(_, frame)| frame.clone())
    }

    /// Removes and returns the first frame of a stream if it has arrived. Also returns when the next frame is ready.
    pub fn pop(
        &mut self,
        from: usize,
        to: usize,
        channel: Channel,
        link: u64,
        now: u64,
    ) -> (Option<Frame>, Option<u64>) {
        let Some(pipe) = self.pipes.get_mut(&(from, to, channel)).filter(|pipe| pipe.link == link) else {
            return (None, None);
        };
        let frame = match pipe.frames.front() {
            Some((ready, _)) if *ready <= now => pipe.frames.pop_front().map(|(_, frame)| frame),
            _ => None,
        };
        (frame, pipe.frames.front().map(|(ready, _)| (*ready).max(now)))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn frames_of_a_stream_keep_their_order() {
        let mut network = Network::new(2);
        network.connect(0, 1, 0);
        let link = network.link(0, 1).expect("up");
        assert!(network.push(0, 1, Channel::Sync, link, 9, [1].into()));
        assert!(!network.push(0, 1, Channel::Sync, link, 2, [2].into()));
        assert_eq!(network.pop(0, 1, Channel::Sync, link, 5), (None, Some(9)));
        assert_eq!(network.pop(0, 1, Channel::Sync, link, 9), (Some([1].into()), Some(9)));
        assert_eq!(network.pop(0, 1, Channel::Sync, link, 9), (Some([2].into()), None));
    }

    #[test]
    fn a_link_with_limited_bandwidth_queues_packets_and_overflows() {
        let mut narrow = Narrow::default();
        // 1,000 bytes at 8 kbit/s take a second.
        assert_eq!(narrow.carry((0, 1), 0, 1_000, 8), 1_000_000_000);
        assert_eq!(narrow.carry((0, 1), 500_000_000, 1_000, 8), 1_500_000_000);
        assert_eq!(narrow.carry((1, 0), 500_000_000, 1_000, 8), 1_000_000_000, "the way back is another one");
        assert!(narrow.is_full((0, 1), 1_400_000_000) && !narrow.is_full((0, 1), 1_500_000_000));
        assert_eq!(narrow.carry((0, 1), 9_000_000_000, 1_000, 8), 1_000_000_000, "it is free again");
    }

    #[test]
    fn frames_queued_on_a_closed_link_are_not_delivered_after_a_reconnect() {
        let mut network = Network::new(2);
        network.connect(0, 1, 0);
        let old = network.link(0, 1).expect("up");
        network.push(0, 1, Channel::Sync, old, 0, [1].into());
        network.drop_end(0, 1);
        assert_eq!(network.link(0, 1), None, "one end is not enough");
        network.connect(0, 1, 5);
        let new = network.link(0, 1).expect("up");
        assert_ne!(old, new);
        assert_eq!(network.pop(0, 1, Channel::Sync, new, 9), (None, None));
    }
}
