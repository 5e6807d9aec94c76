//! The request to import an inventory, and the parsed [`Inventory`] that is compared with the stored nodes.
//!
//! This crate must never know a file format, so that clients of the API do not compile the parsers in
//! `collective-inventory`.

#![deny(clippy::disallowed_methods, clippy::disallowed_types)]

mod changes;
mod compare;
mod dump_key;
mod error;
mod inventory;
mod managers;
mod options;
mod prune;
mod renames;
mod request;
mod roles;

pub use self::changes::{NODES_MAX, changes, reading_notes, shared_name_note};
pub use self::compare::kept_as;
pub use self::dump_key::{DumpKey, DumpKeyError};
pub use self::error::{InventoryError, InventoryProblem};
pub use self::inventory::{ColumnReading, Inventory, SKIPPED_PREFIX};
pub use self::options::{FileFormat, NODE, Reading, Replace, is_called};
pub use self::prune::{Coverage, HidingValues, PruneContext, Pruning, Scope};
pub use self::renames::Rename;
pub use self::request::Import;
pub use self::roles::UserRole;
