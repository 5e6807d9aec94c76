//! The wire messages of the SWIM failure detector: direct and indirect probes.
//!
//! ```text
//!  prober              target              helper
//!    | Ping ------------->|                   |      a datagram
//!    |<-------------- Ack |                   |      or, when none came within the probe timeout:
//!    | PingReq ---------------------------- ->|      to k helpers, datagrams
//!    | Ping ------------->|<------------ Ping |      on a stream; the helper's is a datagram
//!    |<-------------- Ack | Ack ------------->|
//!    |<-------------------------- IndirectAck |      or Nack, when the helper got no reply either
//! ```

use collective_types::identity::MemberId;
use minicbor::{Decode, Encode};

/// Size in bytes of the longest encoded frame.
pub const FRAME_BYTES_MAX: usize = 100;

/// A frame between two members. It has at most [`FRAME_BYTES_MAX`] bytes, so it fits into any datagram.
#[derive(Clone, Debug, PartialEq, Eq, Encode, Decode)]
pub enum SwimFrame {
    /// Asks for an [`SwimFrame::Ack`].
    #[n(0)]
    #[cbor(map)]
    Ping {
        /// Repeated in the answer.
        #[n(0)]
        seq: u32,
        /// The sender's incarnation.
        #[n(1)]
        incarnation: u64,
        /// The incarnation at which the sender suspects the receiver (Lifeguard's buddy system), so that the accused is
        /// the first to know.
        #[n(2)]
        accuses: Option<u64>,
        /// Whether the answer is to be sent on a stream too.
        #[n(3)]
        reliable: bool,
    },
    /// Answers a ping.
    #[n(1)]
    #[cbor(map)]
    Ack {
        /// The `seq` of the ping.
        #[n(0)]
        seq: u32,
        /// The sender's incarnation.
        #[n(1)]
        incarnation: u64,
    },
    /// Asks a helper to ping the target.
    #[n(2)]
    #[cbor(map)]
    PingReq {
        /// Repeated in the answer.
        #[n(0)]
        seq: u32,
        /// The member to ping.
        #[n(1)]
        target: MemberId,
    },
    /// Answers a ping request: the helper is alive, but the target did not answer it in time.
    #[n(3)]
    #[cbor(map)]
    Nack {
        /// The `seq` of the request.
        #[n(0)]
        seq: u32,
    },
    /// Answers a ping request: the target answered the helper.
    #[n(4)]
    #[cbor(map)]
    IndirectAck {
        /// The `seq` of the request.
        #[n(0)]
        seq: u32,
        /// The member that answered.
        #[n(1)]
        target: MemberId,
        /// The target's incarnation.
        #[n(2)]
        incarnation: u64,
    },
    /// Announces that the sender leaves.
    #[n(5)]
    #[cbor(map)]
    Leave {
        /// The incarnation that ends.
        #[n(0)]
        incarnation: u64,
    },
}

#[cfg(test)]
mod tests {
    use super::*;

    fn largest() -> [SwimFrame; 6] {
        let (seq, incarnation, target) = (u32::MAX, u64::MAX, MemberId([255; 16]));
        [
            SwimFrame::Ping { seq, incarnation, accuses: Some(u64::MAX), reliable: true },
            SwimFrame::Ack { seq, incarnation },
            SwimFrame::PingReq { seq, target },
            SwimFrame::Nack { seq },
            SwimFrame::IndirectAck { seq, target, incarnation },
            SwimFrame::Leave { incarnation },
        ]
    }

    #[test]
    fn every_frame_round_trips_within_the_size_limit() {
        for frame in largest() {
            let bytes = minicbor::to_vec(&frame).expect("a Vec takes everything");
            assert!(bytes.len() <= FRAME_BYTES_MAX, "{frame:?} has {} bytes", bytes.len());
            assert_eq!(minicbor::decode::<SwimFrame>(&bytes).expect("its own encoding"), frame);
        }
    }

    #[test]
    fn a_truncated_or_unknown_frame_is_rejected() {
        for frame in largest() {
            let bytes = minicbor::to_vec(&frame).expect("a Vec takes everything");
            for end in 0..bytes.len() {
                assert!(minicbor::decode::<SwimFrame>(&bytes[..end]).is_err(), "{frame:?} cut at {end}");
            }
        }
        assert!(minicbor::decode::<SwimFrame>(&[0x82, 0x18, 99, 0xa0]).is_err());
    }

    #[test]
    fn an_unknown_field_is_skipped() {
        // [1, {0: 7, 1: 9, 200: "new"}]
        let bytes = [0x82, 1, 0xa3, 0, 7, 1, 9, 0x18, 200, 0x63, b'n', b'e', b'w'];
        assert_eq!(minicbor::decode::<SwimFrame>(&bytes).ok(), Some(SwimFrame::Ack { seq: 7, incarnation: 9 }));
    }
}
