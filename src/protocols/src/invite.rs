//! The join protocol: a challenge-response handshake in which a new server proves that it holds an invitation token.
//!
//! The token is shown once and never stored.
//!
//! ```text
//!   joiner                                   any member
//!     |  TLS: each side presents its key         |
//!     | ---- JoinHello(id, name) ------------->  |
//!     | <--- Challenge(cluster, role, voucher)   |  also for unknown IDs
//!     | ---- JoinProof(signature) ------------>  |  verifies the proof, then proposes a roster with the new member
//!     | <--- Welcome(roster) | Refused --------  |
//! ```
//!
//! The token contains an Ed25519 seed; the members' [`Invites`] hold only the public key. The joiner continues only if
//! the member has the key pinned in the token, or if its voucher proves that it knows that public key. The joiner then
//! signs a [`Transcript`] that identifies both ends of this connection, so a proof cannot be replayed on another. The
//! roster change that adds the member (`Change::Add`) also consumes the invitation, so only one of two racing joins
//! succeeds (I6).

mod join;
mod table;

pub use join::{
    ADDRESSES_MAX, JoinAnswer, JoinHello, JoinProof, JoinRefusal, Transcript, enrolled, member_id, prove, verify,
};
pub use table::{
    ATTEMPTS_MAX, Created, INVITES_MAX, Invite, InviteError, InviteState, InviteTerms, Invites, TTL_DEFAULT, TTL_MAX,
    TTL_MIN, USES_MAX,
};
