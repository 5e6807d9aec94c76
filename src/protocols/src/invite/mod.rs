//! Invitations decide who may join. A joiner proves its invitation by a token that is shown once and not stored.
//!
//! ```text
//!   joiner                                   any member
//!     |  TLS: each side shows its key            |
//!     | ---- JoinHello(id, name) ------------->  |
//!     | <--- Challenge(cluster, role, voucher)   |  also for unknown ids
//!     | ---- JoinProof(signature) ------------>  |  checks the proof, then decides the epoch with the new member
//!     | <--- Welcome(roster) | Refused --------  |
//! ```
//!
//! The token contains an Ed25519 seed; the members' [`Invites`] have only its public half. The joiner goes on only if
//! the server has the key in the token, or its voucher shows that it knows that half. Then the joiner signs a
//! [`Transcript`] that names both ends of this connection, so a proof is worthless on any other. The epoch that adds
//! the member ([`Change::Add`](collective_types::roster::Change::Add)) also uses up the invitation, so of two racing joins
//! only one succeeds. I6.

mod book;
mod join;

pub use book::{
    ATTEMPTS_MAX, Created, INVITES_MAX, Invite, InviteError, InviteState, InviteTerms, Invites, TTL_DEFAULT, TTL_MAX,
    TTL_MIN, USES_MAX,
};
pub use collective_types::invite_token::{InviteToken, Seed, TOKEN_ADDRESSES_MAX, TokenError};
pub use join::{
    ADDRESSES_MAX, JOIN_BYTES_MAX, JoinAnswer, JoinHello, JoinProof, JoinRefusal, Transcript, WELCOME_BYTES_MAX,
    enrolled, member_id, prove, verify,
};
