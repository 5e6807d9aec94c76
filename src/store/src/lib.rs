//! Durable storage for one member: the state directory, the identity key, the records that must survive a crash, and
//! the audit, console and history logs.
//!
//! This crate must never know the core, the protocols or the meaning of a document: it stores the bytes that it is
//! given.
//!
//! A [`StoredRecord`] is the unit of storage. A [`Store`] commits a group of records atomically, and an acknowledged
//! commit survives any crash. [`RedbStore`] keeps records on disk, and [`MemoryStore`] keeps them in memory for tests
//! and the simulator. Both pass the same conformance suite. [`StoreThread`] runs a store on its own thread, so that
//! callers never block on the disk. docs/storage.md describes the format.

mod audit_log;
mod backend;
mod console_log;
mod damage_report;
mod dir;
#[cfg(test)]
mod faults;
mod format;
mod history;
mod identity;
mod journal;
pub mod latency;
mod memory;
mod metadata_copy;
mod mounts;
#[cfg(test)]
mod power_loss;
mod record_files;
mod redb;
mod salvage;
mod save_queue;
mod set_aside;
mod thread;

use std::collections::BTreeMap;
use std::fmt;
use std::path::PathBuf;
use std::sync::Arc;

use collective_types::identity::{InviteId, MemberId};

pub use self::redb::{DATABASE_FILE, OnDamage, Opened, RedbStore};
pub use audit_log::{AuditAnswer, AuditComparison, AuditIndex, AuditQuestion, RestoredFile};
pub use audit_log::{AuditLog, AuditRetention};
pub use backend::BackendFactory;
pub use console_log::{ConsoleWriter, Recording, read_console, recording_names};
pub use damage_report::DamageReport;
pub use dir::{DirError, StateDir};
pub use history::HistoryFile;
pub use history::{History, HistoryLimits};
pub use identity::{Identity, load_identity, load_key, save_identity};
pub use memory::MemoryStore;
pub use salvage::Remains;
pub use save_queue::GROUP_RECORDS_MAX;
pub use save_queue::SaveQueue;
pub use set_aside::{Aside, aside_in, damaged_in, drop_aside, keep_damaged, set_history_aside};
pub use thread::{Report, Saver, StoreThread};

/// Bytes in the largest value of one record.
pub const VALUE_BYTES_MAX: usize = 64 << 20;
/// Bytes in the longest key of a setting.
pub const SETTING_KEY_BYTES_MAX: usize = 255;

/// The setting that holds this member's ID.
pub const ME: &str = "me";
/// The setting that marks documents as lost, so that other members must supply them again. Empty once they have.
pub const REFILLING: &str = "refilling";
/// The setting that marks documents in format 2. It raises the version of the file, so that releases before 0.4 refuse
/// it.
pub const DOCUMENT_FORMAT: &str = "document-format";

/// The actor of an Automerge change: drawn at random at each start of a daemon.
pub type Actor = [u8; 16];

/// One durable fact. A later record with the same key replaces an earlier one.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum StoredRecord {
    /// The incarnation of this member, raised at every start and every refutation. R9.
    Incarnation(u64),
    /// The number of safety-critical saves of this member. R9.
    Sequence(u64),
    /// The decided roster in force, encoded. R1.
    Roster(Vec<u8>),
    /// This member's encoded promise and acceptance for the next epoch. R1: stored before the reply.
    Acceptor(Vec<u8>),
    /// A pending invitation made by this member.
    Invite {
        /// Its ID.
        id: InviteId,
        /// The inviter's half, encoded.
        bytes: Vec<u8>,
    },
    /// Deletes an invitation.
    DropInvite(InviteId),
    /// One change of a document, made here or received.
    Change {
        /// The document.
        shard: u8,
        /// The generation of the document the change belongs to.
        generation: u64,
        /// The actor that made it.
        actor: Actor,
        /// Its number among the changes of that actor in that document, from 1.
        seq: u64,
        /// The change as Automerge encodes it.
        bytes: Arc<[u8]>,
    },
    /// A complete document. It replaces the changes that it covers, which are deleted in the same transaction.
    Snapshot {
        /// The document.
        shard: u8,
        /// The generation of the document.
        generation: u64,
        /// The document. Earlier releases store it as Automerge saves it.
        bytes: Vec<u8>,
        /// For each actor, its last change that the document contains. All of its changes up to that one are deleted.
        covers: Vec<(Actor, u64)>,
    },
    /// Compacted changes to append to the [`History`]. They are stored before the rest of the group.
    Past {
        /// The document.
        shard: u8,
        /// The changes, encoded and compressed.
        bytes: Vec<u8>,
    },
    /// Records that a gap in a document's [`History`] has been filled.
    PastMended {
        /// The document.
        shard: u8,
        /// The number of the loss.
        loss: u64,
    },
    /// The record of another member: its last working addresses and its highest counters. R9.
    Peer {
        /// Its ID.
        id: MemberId,
        /// The encoded record.
        bytes: Vec<u8>,
    },
    /// Any other fact: `me`, `refilling`, `removed` or `member-secret`.
    Setting {
        /// Its name, at most [`SETTING_KEY_BYTES_MAX`] bytes.
        key: String,
        /// Its value, encoded by the module that defines the setting.
        value: Vec<u8>,
    },
}

impl StoredRecord {
    /// Returns whether this is a part of a document or of its history, and not a small record.
    const fn is_of_document(&self) -> bool {
        matches!(self, Self::Change { .. } | Self::Snapshot { .. } | Self::Past { .. } | Self::PastMended { .. })
    }
}

/// A stored change.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct StoredChange {
    /// The document.
    pub shard: u8,
    /// The generation of the document.
    pub generation: u64,
    /// The actor that made it.
    pub actor: Actor,
    /// Its number among the changes of that actor in that document.
    pub seq: u64,
    /// The change as Automerge encodes it.
    pub bytes: Vec<u8>,
}

/// Everything a store holds.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Loaded {
    /// The last [`StoredRecord::Incarnation`].
    pub incarnation: Option<u64>,
    /// The last [`StoredRecord::Sequence`].
    pub sequence: Option<u64>,
    /// The last [`StoredRecord::Roster`].
    pub roster: Option<Vec<u8>>,
    /// The last [`StoredRecord::Acceptor`].
    pub acceptor: Option<Vec<u8>>,
    /// Pending invitations.
    pub invites: BTreeMap<InviteId, Vec<u8>>,
    /// The encoded records of other members.
    pub peers: BTreeMap<MemberId, Vec<u8>>,
    /// Settings.
    pub settings: BTreeMap<String, Vec<u8>>,
    /// Documents by shard and generation.
    pub snapshots: BTreeMap<(u8, u64), Vec<u8>>,
    /// Changes that no snapshot covers, ordered by shard, generation, actor and sequence.
    pub changes: Vec<StoredChange>,
    /// Records that could not be read. All others were.
    pub damaged: Vec<Damage>,
}

impl Loaded {
    /// Returns whether nothing was ever stored.
    pub fn is_empty(&self) -> bool {
        *self == Self::default()
    }

    /// Returns whether a record that safety depends on is damaged: the roster, a promise, or a counter. R1, R9.
    ///
    /// A member that lost its promises must not vote.
    pub fn has_forgotten_promises(&self) -> bool {
        self.damaged.iter().any(|damage| {
            use RecordKind::{Acceptor, Incarnation, Roster, Sequence, Unknown};
            matches!(damage.kind, Incarnation | Sequence | Roster | Acceptor | Unknown)
        })
    }
}

/// The kind of a record.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum RecordKind {
    /// [`StoredRecord::Incarnation`].
    Incarnation,
    /// [`StoredRecord::Sequence`].
    Sequence,
    /// [`StoredRecord::Roster`].
    Roster,
    /// [`StoredRecord::Acceptor`].
    Acceptor,
    /// [`StoredRecord::Invite`].
    Invite,
    /// [`StoredRecord::Peer`].
    Peer,
    /// [`StoredRecord::Setting`].
    Setting,
    /// [`StoredRecord::Snapshot`].
    Snapshot,
    /// [`StoredRecord::Change`].
    Change,
    /// The key is damaged, too.
    Unknown,
}

impl fmt::Display for RecordKind {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.pad(match self {
            Self::Incarnation => "incarnation",
            Self::Sequence => "sequence",
            Self::Roster => "roster",
            Self::Acceptor => "promise",
            Self::Invite => "invitation",
            Self::Peer => "peer",
            Self::Setting => "setting",
            Self::Snapshot => "snapshot",
            Self::Change => "change",
            Self::Unknown => "unknown record",
        })
    }
}

/// One record that could not be read.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Damage {
    /// Its kind.
    pub kind: RecordKind,
    /// The document it belonged to, which must be refilled from another member.
    pub shard: Option<u8>,
    /// Its key in hexadecimal, truncated to 80 digits.
    pub key: String,
    /// A description of the problem.
    pub reason: &'static str,
}

impl fmt::Display for Damage {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{} {}", self.kind, self.key)?;
        if let Some(shard) = self.shard {
            write!(f, " of shard {shard}")?;
        }
        write!(f, ": {}", self.reason)
    }
}

/// Why a store operation failed.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum StoreError {
    /// The database cannot be read. Nothing was changed.
    #[error("{} {reason}", path.display())]
    Damaged {
        /// The file.
        path: PathBuf,
        /// A description of the problem, worded as the predicate of a sentence.
        reason: String,
        /// The content of the second copy of the small records, if it is intact. It has no documents.
        known: Option<Box<Loaded>>,
    },
    /// The database was written by a later version of this program. Nothing was changed.
    #[error(
        "{} was written by a newer version (format {found}; this version supports {known}) and was not modified; \
         install that version or, if none was ever used here, restore a copy of the state directory",
        path.display()
    )]
    NewerVersion {
        /// The file.
        path: PathBuf,
        /// The format it has.
        found: u32,
        /// The newest format this program knows.
        known: u32,
    },
    /// The disk is full. The group was not stored, and the store can be used again.
    #[error("not enough disk space for {}: {reason}; free some space and try again", path.display())]
    Full {
        /// The file.
        path: PathBuf,
        /// The system's error.
        reason: String,
    },
    /// A record exceeds a limit. The group was not stored, and the store can be used again.
    #[error("cannot store the record: {0}")]
    Refused(String),
    /// A file must not be used as it is. Nothing was changed.
    #[error(transparent)]
    Dir(#[from] DirError),
    /// The file cannot be opened, for a reason other than its content. Nothing was changed.
    #[error("cannot open {}: {reason}", path.display())]
    Unopened {
        /// The file.
        path: PathBuf,
        /// The system's error.
        reason: String,
    },
    /// The disk failed. It is unknown whether the group was stored, and the store refuses everything from now on.
    ///
    /// After a failed fsync, the kernel forgets what it could not write, and the next fsync succeeds. Nothing that is
    /// read or written afterwards can be trusted. The process must stop and read the file again.
    #[error("{} failed: {reason}; the daemon must be restarted", path.display())]
    Fatal {
        /// The file.
        path: PathBuf,
        /// A description of the failure.
        reason: String,
    },
}

impl StoreError {
    /// Returns whether the process must stop.
    pub const fn is_fatal(&self) -> bool {
        matches!(self, Self::Fatal { .. })
    }
}

/// Stores records.
pub trait Store: Send {
    /// Stores a group of records in order, in one transaction. They survive a crash once this returns.
    ///
    /// # Errors
    /// After [`StoreError::Fatal`] the process must stop. After any other error, nothing of the group is stored, and
    /// the store can be used again.
    fn commit(&mut self, records: &[StoredRecord]) -> Result<(), StoreError>;

    /// Reads everything back.
    ///
    /// # Errors
    /// [`StoreError::Damaged`] when nothing can be read. Single damaged records are listed in [`Loaded::damaged`].
    fn load(&mut self) -> Result<Loaded, StoreError>;

    /// Performs maintenance while the store is idle. A failure is reported by the next commit.
    fn tidy(&mut self) {}

    /// Returns the size of the store in bytes.
    fn size_bytes(&self) -> u64;
}

#[cfg(test)]
mod tests;
