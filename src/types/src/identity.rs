//! Fixed-size identifiers and their hexadecimal text forms, including the actor ID of a database change.

use std::cmp::Ordering;
use std::fmt;
use std::str::FromStr;

use data_encoding::HEXLOWER;
use minicbor::decode::{Decoder, Error as DecodeError};
use minicbor::encode::{Encoder, Error as EncodeError, Write};
use minicbor::{Decode, Encode};

/// A text that is not the hexadecimal form of an id.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[error("{text:?} is not a hexadecimal ID of {bytes} bytes")]
pub struct IdError {
    /// The text, cut to 80 characters.
    pub text: String,
    /// How many bytes were expected.
    pub bytes: usize,
}

/// Compares byte arrays of equal length, eight bytes at a time. Ids are the keys of most maps, and for arrays this
/// short a general comparison call takes longer.
fn cmp_bytes<const N: usize>(left: &[u8; N], right: &[u8; N]) -> Ordering {
    const { assert!(N.is_multiple_of(8), "every id is of whole words") };
    let (left, right) = (left.as_chunks::<8>().0, right.as_chunks::<8>().0);
    for at in 0..N / 8 {
        if left[at] != right[at] {
            return u64::from_be_bytes(left[at]).cmp(&u64::from_be_bytes(right[at]));
        }
    }
    Ordering::Equal
}

macro_rules! id {
    ($(#[$doc:meta])* $type:ident, $bytes:literal) => {
        $(#[$doc])*
        #[derive(Clone, Copy, PartialEq, Eq, Hash)]
        pub struct $type(pub [u8; $bytes]);

        impl Ord for $type {
            fn cmp(&self, other: &Self) -> Ordering {
                cmp_bytes(&self.0, &other.0)
            }
        }

        impl PartialOrd for $type {
            fn partial_cmp(&self, other: &Self) -> Option<Ordering> {
                Some(self.cmp(other))
            }
        }

        impl fmt::Display for $type {
            fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
                f.pad(&HEXLOWER.encode(&self.0))
            }
        }

        impl fmt::Debug for $type {
            /// Writes the first eight digits, which are enough to tell ids apart in a trace.
            fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
                f.write_str(&HEXLOWER.encode(&self.0[..4]))
            }
        }

        impl FromStr for $type {
            type Err = IdError;

            fn from_str(text: &str) -> Result<Self, IdError> {
                HEXLOWER
                    .decode(text.as_bytes())
                    .ok()
                    .and_then(|bytes| bytes.try_into().ok())
                    .map(Self)
                    .ok_or_else(|| IdError { text: text.chars().take(80).collect(), bytes: $bytes })
            }
        }

        impl<C> Encode<C> for $type {
            fn encode<W: Write>(&self, e: &mut Encoder<W>, _: &mut C) -> Result<(), EncodeError<W::Error>> {
                e.bytes(&self.0)?;
                Ok(())
            }
        }

        impl<'b, C> Decode<'b, C> for $type {
            fn decode(d: &mut Decoder<'b>, _: &mut C) -> Result<Self, DecodeError> {
                d.bytes()?
                    .try_into()
                    .map(Self)
                    .map_err(|_| DecodeError::message(concat!("an id of ", $bytes, " bytes expected")))
            }
        }
    };
}

id!(
    /// The SHA-256 of a member's public key (the SubjectPublicKeyInfo of its certificate).
    Fingerprint,
    32
);
id!(
    /// Identifies one enrolment of a member. Inviting a name again makes a new id, so a removed enrolment never comes
    /// back.
    MemberId,
    16
);
id!(
    /// Identifies one collective; drawn when its first member starts.
    ClusterId,
    16
);
id!(
    /// Identifies one run of a member's daemon. It only distinguishes the few runs of one member, so half the length of
    /// a [`MemberId`] is enough.
    SessionId,
    8
);
id!(
    /// Identifies one invitation.
    InviteId,
    8
);
id!(
    /// The SHA-256 of an encoded roster.
    RosterHash,
    32
);
id!(
    /// The first bytes of a [`RosterHash`]. They distinguish two rosters of one version, which nobody makes on purpose.
    RosterMark,
    8
);

/// The author of a change: one run of one member's daemon.
///
/// It must never be used twice. Two different changes with the same actor and number would split the collective
/// forever.
#[derive(Clone, Copy, PartialEq, Eq, Hash, Encode, Decode, derive_more::Debug)]
#[debug("{}", HEXLOWER.encode(&_0[..10]))]
#[cbor(transparent)]
pub struct Actor(#[cbor(n(0), with = "minicbor::bytes")] pub [u8; 16]);

impl Ord for Actor {
    fn cmp(&self, other: &Self) -> Ordering {
        cmp_bytes(&self.0, &other.0)
    }
}

impl PartialOrd for Actor {
    fn partial_cmp(&self, other: &Self) -> Option<Ordering> {
        Some(self.cmp(other))
    }
}

impl Actor {
    /// Creates the actor for one run of a member's daemon. `run` must be random for each run.
    pub fn new(member: MemberId, run: [u8; 8]) -> Self {
        let mut bytes = [0; 16];
        bytes[..8].copy_from_slice(&actor_prefix(member));
        bytes[8..].copy_from_slice(&run);
        Self(bytes)
    }

    /// Returns the half that identifies the member; compare it with [`actor_prefix`].
    pub fn prefix(self) -> [u8; 8] {
        std::array::from_fn(|i| self.0[i])
    }
}

impl fmt::Display for Actor {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.pad(&HEXLOWER.encode(&self.0))
    }
}

/// Returns the first half of every actor of a member.
pub fn actor_prefix(member: MemberId) -> [u8; 8] {
    std::array::from_fn(|i| member.0[i])
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn an_id_round_trips_through_text() {
        let id = MemberId([7; 16]);
        assert_eq!(id.to_string().parse(), Ok(id));
        assert!("07".parse::<MemberId>().is_err());
        assert!("zz".repeat(16).parse::<MemberId>().is_err());
    }

    #[test]
    fn ids_are_ordered_as_their_bytes_are() {
        let ids: Vec<_> =
            (0..64_u8).map(|i| MemberId(std::array::from_fn(|at| i.rotate_left(at as u32 % 8)))).collect();
        for a in &ids {
            for b in &ids {
                assert_eq!(a.cmp(b), a.0.cmp(&b.0));
            }
        }
    }
}
