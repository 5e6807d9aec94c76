//! The life cycle of a member: its stages, what each one accepts, and the facts from which the stage follows.
//!
//! ```text
//!   first start ──> Waiting ── init or invite ──> Standalone <── first start without seeds
//!                      │                            │    │
//!                      │ admitted       Joining <───┘    │ admits another server
//!                      v                   │             v
//!                  Isolated <──────────────┘   Active or OldDisk ──> Removed
//!                      └──────> Syncing ─────────────────^
//! ```
//!
//! A sole voter that learns that it was restored becomes `Superseded`. docs/reference/membership.md has the table for
//! users, and `tests/it/membership/life_cycle.rs` checks it.

use aws_lc_rs::hmac;
use collective_protocols::key_mismatch::KeyMismatch;

/// The stage of a member's life cycle.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Stage {
    /// An empty server that is configured to join the collective of its seeds.
    Waiting,
    /// The only member of its collective.
    Standalone,
    /// A join is in progress, which will replace the database.
    Joining,
    /// A member without quorum.
    Isolated,
    /// A member that has quorum, but not yet the latest data.
    Syncing,
    /// A member with quorum and the latest data.
    Active,
    /// A member that runs from an old copy of its disk, so that its vote does not count (R9).
    OldDisk,
    /// A restored sole voter whose collective has continued without it (R21).
    Superseded,
    /// A member that has left or was deleted (R8).
    Removed,
}

/// What `join` requires in a stage.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum JoinRule {
    /// `--replace` is required if there is user data, because this may be the only copy.
    ProtectData,
    /// Rejoining the same collective needs no flag, because it has the data. Otherwise like `ProtectData`.
    MayReturn,
    /// `--replace` is required, because the member may only be partitioned.
    NeedsReplace,
    /// The member has to leave first, which it can because it has quorum.
    LeaveFirst,
    /// The join in progress has to end first.
    Busy,
}

impl Stage {
    pub(crate) const fn join_rule(self) -> JoinRule {
        match self {
            Self::Waiting | Self::Standalone | Self::Superseded => JoinRule::ProtectData,
            Self::OldDisk | Self::Removed => JoinRule::MayReturn,
            Self::Isolated => JoinRule::NeedsReplace,
            Self::Syncing | Self::Active => JoinRule::LeaveFirst,
            Self::Joining => JoinRule::Busy,
        }
    }
}

/// The last step of the life cycle that a member has stored. Its removal and an old disk have records of their own.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum Milestone {
    /// None: the database is new, or from a release before 0.7.
    #[default]
    Created,
    /// An administrator has made this server the first of a collective, so it does not wait for a token.
    Founded,
    /// Another member has admitted this one.
    Joined,
    /// Its collective has proved that this server was restored.
    Superseded,
}

/// What the configured seeds and the token file ask of a server.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum SeedIntent {
    /// Nothing: it is not configured to join, or the token is one of its own collective.
    #[default]
    Stay,
    /// It is the first seed and has no token, so it starts the collective unless that seems to exist already.
    Found,
    /// It is configured to join, but has no token yet.
    AwaitToken,
    /// It has a token from another server.
    Join,
}

/// The life cycle state of a member that is not stored in its roster.
#[derive(Debug, Default)]
pub struct LifeCycle {
    pub(crate) milestone: Milestone,
    pub(crate) seeds: SeedIntent,
    /// Whether the stage is [`Stage::Waiting`]. This depends on the data, so it is computed when `seeds` is set.
    pub(crate) is_waiting: bool,
    pub(crate) is_joining: bool,
    /// Whether this member has not been seated since it joined, so that it may lack any part of the data.
    pub(crate) awaits_first_sync: bool,
    /// The key of this member's restore proofs; none if it makes none.
    pub(crate) proof_key: Option<hmac::Key>,
    /// The servers with which handshakes fail because of a key.
    pub(crate) mismatches: Vec<KeyMismatch>,
}

impl LifeCycle {
    /// Creates the state at a start. `secret` is known only to this member, and outlasts rotations of its key.
    pub fn new(milestone: Milestone, seeds: SeedIntent, secret: &[u8; 32]) -> Self {
        let proof_key = Some(hmac::Key::new(hmac::HMAC_SHA256, secret));
        Self { milestone, seeds, proof_key, ..Self::default() }
    }
}
