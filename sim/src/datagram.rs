//! The packet fault model: decides whether and when each datagram between two daemons arrives, on simulated and real
//! networks. The decision depends only on the seed, the direction and the datagram's sequence number.

use std::collections::BTreeMap;

use crate::fault::{Active, Kind, MS, Network};
use crate::mix::{Mix, Purpose};
use crate::network::{HEADER_BYTES, Narrow};
use crate::scenario::Usual;

/// What happened to a datagram.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Fate {
    Sent,
    Doubled,
    Damaged,
    HeldBack,
    Lost,
    Cut,
    TooLarge,
    Dropped,
    Nowhere,
}

impl Fate {
    /// Returns the name under which the coverage counts it.
    pub(crate) const fn word(self) -> &'static str {
        match self {
            Self::Sent => "datagram",
            Self::Doubled => "datagram doubled",
            Self::Damaged => "packet damaged",
            Self::HeldBack => "datagram held back",
            Self::Lost => "datagram lost",
            Self::Cut => "datagram cut",
            Self::TooLarge => "datagram too large",
            Self::Dropped => "datagram dropped",
            Self::Nowhere => "datagram to nobody",
        }
    }
}

/// The datagrams that arrive, each with its delay in nanoseconds.
pub(crate) type Arrivals = Vec<(u64, Box<[u8]>)>;

/// The datagrams of a run.
#[derive(Debug)]
pub(crate) struct Datagrams {
    mix: Mix,
    /// How many datagrams each direction has carried, so that each datagram gets its own random draws.
    carried: BTreeMap<(usize, usize), u64>,
    /// The queues of connections with limited bandwidth.
    narrow: Narrow,
}

impl Datagrams {
    pub(crate) fn new(mix: Mix) -> Self {
        Self { mix, carried: BTreeMap::new(), narrow: Narrow::default() }
    }

    /// Passes a datagram through one network. Returns what happened to it, and what arrives.
    pub(crate) fn carry(
        &mut self,
        (active, usual): (&Active, Usual),
        network: Network,
        way: (usize, usize),
        mut bytes: Box<[u8]>,
        now: u64,
    ) -> (Fate, Arrivals) {
        let ((from, to), mix) = (way, self.mix);
        let count = self.carried.entry(way).or_default();
        *count += 1;
        let packet = (from as u64) << 56 | (to as u64) << 48 | *count;
        let delay = |packet| delay(mix, (active, usual), way, packet, now);
        if active.is_too_large(way, bytes.len()) {
            return (Fate::TooLarge, Vec::new());
        }
        if self.narrow.is_full(active.queue(way), now) {
            return (Fate::Dropped, Vec::new());
        }
        if !active.passes_on(network, from, to, now) {
            return (Fate::Cut, Vec::new());
        }
        if mix.chance(Purpose::Loss, packet, active.loss_on(network, way).max(usual.loss)) {
            return (Fate::Lost, Vec::new());
        }
        let (mut fate, mut arrives) = (Fate::Sent, Vec::new());
        if mix.chance(Purpose::Corrupt, packet, active.most(Kind::Corrupt, (from, to))) {
            let place = mix.bits(Purpose::Corrupt, packet ^ 1 << 63) as usize % bytes.len().max(1);
            bytes.iter_mut().skip(place).take(1).for_each(|byte| *byte ^= 1);
            fate = Fate::Damaged;
        }
        if mix.chance(Purpose::Duplicate, packet, active.most(Kind::Duplicate, (from, to))) {
            arrives.push((delay(packet ^ 1 << 62), bytes.clone()));
            fate = Fate::Doubled;
        }
        let squeeze = |(kbit, link)| self.narrow.carry(link, now, bytes.len() + HEADER_BYTES, kbit);
        let mut late = active.bandwidth(way).map_or(0, squeeze) + delay(packet);
        if mix.chance(Purpose::Reorder, packet, active.most(Kind::Reorder, (from, to))) {
            late += mix.range(Purpose::Reorder, packet ^ 1 << 63, 10, 800) * MS;
            fate = Fate::HeldBack;
        }
        arrives.push((late, bytes));
        (fate, arrives)
    }
}

/// Returns how long a datagram takes. Every path has a fixed latency, with a smaller jitter, so that datagrams mostly
/// stay in order unless a fault reorders them.
fn delay(mix: Mix, (active, usual): (&Active, Usual), (from, to): (usize, usize), packet: u64, now: u64) -> u64 {
    let (least, most) = usual.delay;
    let spread = (most - least) / 8;
    let path = (from.min(to) << 8 | from.max(to)) as u64;
    let length = mix.range(Purpose::Delay, path, least, most - spread);
    let jitter = mix.range(Purpose::Delay, packet, 0, spread);
    let late = match active.most(Kind::Jitter, (from, to)) {
        0 => 0,
        most => mix.range(Purpose::Resend, packet, 0, most) * MS,
    };
    let jammed = active.jam(from, to).map_or(0, |until| until.saturating_sub(now));
    length + jitter + active.most(Kind::Delay, (from, to)) * MS + late + jammed
}
