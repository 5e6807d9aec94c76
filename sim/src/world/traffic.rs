//! Delivers frames between simulated members, subject to the active network faults.

use std::panic::{AssertUnwindSafe, catch_unwind};

use collective_core::event::Event;
use collective_protocols::message::{Channel, DATAGRAM_BYTES_MAX, Delivery, Message, MessageError};
use collective_types::identity::Fingerprint;
use collective_types::planted::PlantedBug;

use super::{Due, World};
use crate::check::Rule;
use crate::fault::{Kind, MS};
use crate::member::name;
use crate::mix::Purpose;
use crate::network::{Frame, HEADER_BYTES, PACKET_BYTES_MAX, SEAL_BYTES};
use crate::runner::View as _;

impl World {
    pub(crate) fn delay(&mut self, from: usize, to: usize) -> u64 {
        let packet = self.network.packet(from, to);
        let (least, most) = self.run.usual.delay;
        let usual = self.run.mix.range(Purpose::Delay, packet, least / 1_000, most / 1_000) * 1_000;
        let jitter = self.run.active.most(Kind::Jitter, (from, to));
        let late = if jitter > 0 { self.run.mix.range(Purpose::Resend, packet, 0, jitter) * MS } else { 0 };
        let jammed = self.run.active.jam(from, to).map_or(0, |until| until.saturating_sub(self.time));
        usual + self.run.active.most(Kind::Delay, (from, to)) * MS + late + jammed
    }

    pub(super) fn send(&mut self, from: usize, to: Fingerprint, message: &Message, delivery: Delivery) {
        let Some(to) = self.host_linked(from, to) else { return };
        if let Message::LeaseRequest(request) = message {
            let now = self.hosts[from].now(self.time).boot.as_nanos();
            self.run.watched[from].lease_requests.sent(request.seq, now);
        }
        self.encoded.clear();
        message.encode_to(&mut self.encoded);
        self.hosts[from].release.complete(&mut self.encoded);
        let bytes: Frame = self.encoded.as_slice().into();
        self.trace(from, b"send", &bytes);
        self.sent.frames += 1;
        self.sent.bytes += bytes.len() as u64;
        let Some(link) = self.network.end(from, to).map(|end| end.link) else { return };
        let channel = message.channel();
        let delay = self.delay(from, to) + self.bandwidth_delay(from, to, bytes.len());
        let large = bytes.len() > DATAGRAM_BYTES_MAX;
        match delivery {
            Delivery::Stream => {
                let stalled = if channel == Channel::Sync { self.run.active.stall(from, to) } else { None };
                let ready = (self.time + delay).max(stalled.unwrap_or(0));
                if self.network.push(from, to, channel, link, ready, bytes) {
                    self.at(ready, Due::Stream { from, to, link, channel });
                }
            }
            Delivery::Datagram if large => {
                self.after(delay, Due::Frame { from, to, link, channel, frame: bytes, reliable: true });
            }
            Delivery::Datagram => {
                if !self.run.active.passes(from, to, self.time) {
                    self.count("datagram cut");
                    return;
                }
                if self.is_too_large((from, to), &bytes) {
                    self.count("datagram too large");
                    return;
                }
                if self.network.narrow.is_full(self.run.active.queue((from, to)), self.time) {
                    self.count("datagram dropped");
                    return;
                }
                let packet = self.network.packet(from, to);
                if self.run.mix.chance(
                    Purpose::Loss,
                    packet,
                    self.run.active.loss((from, to), self.time).max(self.run.usual.loss),
                ) {
                    self.count("datagram lost");
                    return;
                }
                if self.run.mix.chance(Purpose::Corrupt, packet, self.run.active.most(Kind::Corrupt, (from, to))) {
                    return self.damage(packet, channel, &bytes);
                }
                let delay = delay + self.held_back(from, to, packet);
                if self.run.mix.chance(Purpose::Duplicate, packet, self.run.active.most(Kind::Duplicate, (from, to))) {
                    self.count("datagram doubled");
                    let again = delay + self.delay(from, to);
                    self.after(again, Due::Frame { from, to, link, channel, frame: bytes.clone(), reliable: false });
                }
                self.after(delay, Due::Frame { from, to, link, channel, frame: bytes, reliable: false });
            }
        }
    }

    /// Returns the extra delay of a frame due to limited bandwidth.
    fn bandwidth_delay(&mut self, from: usize, to: usize, bytes: usize) -> u64 {
        let Some((kbit, link)) = self.run.active.bandwidth((from, to)) else { return 0 };
        let packets = bytes.div_ceil(PACKET_BYTES_MAX).max(1);
        self.network.narrow.carry(link, self.time, bytes + packets * (SEAL_BYTES + HEADER_BYTES), kbit)
    }

    /// Returns whether the path drops the datagrams of a frame. A long frame is split into datagrams of full size.
    fn is_too_large(&self, way: (usize, usize), frame: &[u8]) -> bool {
        self.run.active.is_too_large(way, (frame.len() + SEAL_BYTES).min(PACKET_BYTES_MAX))
    }

    pub(super) fn is_live(&self, at: usize, peer: usize, link: u64) -> bool {
        self.network.end(at, peer).is_some_and(|end| end.link == link)
    }

    pub(super) fn arrive(&mut self, from: usize, to: usize, link: u64, channel: Channel, frame: Frame, reliable: bool) {
        if !self.is_live(to, from, link) {
            return;
        }
        if !self.run.active.passes(from, to, self.time) || self.is_too_large((from, to), &frame) {
            if reliable && self.is_live(from, to, link) {
                let again = self.resend(from, to);
                self.after(again, Due::Frame { from, to, link, channel, frame, reliable });
            }
            return;
        }
        self.deliver(from, to, channel, &frame);
    }

    /// Returns the delay until a lost stream packet is sent again.
    pub(super) fn resend(&mut self, from: usize, to: usize) -> u64 {
        let packet = self.network.packet(from, to);
        self.run.mix.range(Purpose::Resend, packet, 40, 250) * MS
    }

    pub(super) fn pump(&mut self, from: usize, to: usize, link: u64, channel: Channel) {
        if !self.is_live(from, to, link) || !self.is_live(to, from, link) {
            return;
        }
        let packet = self.network.packet(from, to);
        let is_damaged = self.run.mix.chance(Purpose::Corrupt, packet, self.run.active.most(Kind::Corrupt, (from, to)));
        let is_lost = self.run.mix.chance(Purpose::Loss, packet, self.run.active.loss((from, to), self.time));
        let first = self.network.first(from, to, channel, link);
        let is_too_large = first.as_ref().is_some_and(|frame| self.is_too_large((from, to), frame));
        if is_too_large {
            self.count("datagram too large");
        }
        if !self.run.active.passes(from, to, self.time) || is_lost || is_damaged || is_too_large {
            if is_damaged && let Some(frame) = first {
                self.damage(packet, channel, &frame);
            }
            let again = self.resend(from, to);
            self.after(again, Due::Stream { from, to, link, channel });
            return;
        }
        let (frame, next) = self.network.pop(from, to, channel, link, self.time);
        if let Some(next) = next {
            self.at(next, Due::Stream { from, to, link, channel });
        }
        if let Some(frame) = frame {
            self.deliver(from, to, channel, &frame);
        }
    }

    pub(super) fn deliver(&mut self, from: usize, to: usize, channel: Channel, frame: &[u8]) {
        self.network.received(to, from, self.time);
        // The bytes of the frame were hashed when it was sent.
        let of = [from as u32, channel as u32, frame.len() as u32].map(u32::to_le_bytes);
        self.trace(to, b"frame", of.as_flattened());
        let is_known =
            |message: &Message| !self.planted.contains(PlantedBug::UnknownRefused) || message.encode() == frame;
        let read = Message::decode(channel, frame).and_then(|message| match is_known(&message) {
            true => Ok(message),
            false => Err(MessageError::Malformed("a field that is not known".to_owned())),
        });
        match read {
            Ok(message) => {
                let peer = self.hosts[from].fingerprint;
                self.handle(to, Event::Received { peer, message });
            }
            Err(error) => {
                self.violate(Rule::NoPanic, format!("{} cannot read a frame of {}: {error}", name(to), name(from)));
            }
        }
    }

    /// Damages a packet. The transport would drop it, but the decoder must not panic on it either.
    fn damage(&mut self, packet: u64, channel: Channel, frame: &[u8]) {
        let mut bytes = frame.to_vec();
        let draw = self.run.mix.bits(Purpose::Corrupt, packet ^ 1 << 63);
        let place = (draw >> 8) as usize % bytes.len().max(1);
        match (draw % 3, bytes.get_mut(place)) {
            (0, _) => bytes.truncate(place),
            (_, Some(byte)) => *byte ^= 1 << (draw >> 4 & 7),
            _ => {}
        }
        self.count("packet damaged");
        let read = catch_unwind(AssertUnwindSafe(|| Message::decode(channel, &bytes).is_ok()));
        match read {
            Ok(true) => self.count("damaged packet readable"),
            Ok(false) => self.count("damaged packet refused"),
            Err(_) => self.violate(Rule::NoPanic, "a damaged frame makes the decoder panic".to_owned()),
        }
    }

    /// Returns how long a datagram is held back, so that later ones overtake it.
    fn held_back(&mut self, from: usize, to: usize, packet: u64) -> u64 {
        if !self.run.mix.chance(Purpose::Reorder, packet, self.run.active.most(Kind::Reorder, (from, to))) {
            return 0;
        }
        self.count("datagram held back");
        self.run.mix.range(Purpose::Reorder, packet ^ 1 << 63, 10, 800) * MS
    }
}
