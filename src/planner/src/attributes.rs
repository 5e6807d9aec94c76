//! Nodes, groups and their attributes: the plans of edits, renames and imports, and the reads of stored values.

pub mod address_cache;
pub mod advice;
pub mod authorities;
pub mod boot_columns;
pub mod conditions;
pub mod credentials;
pub mod exclusions;
pub mod find;
pub mod group_attributes;
pub mod group_membership;
pub mod import;
mod import_candidates;
pub mod import_scope;
pub mod indexes;
pub mod names;
pub mod node_states;
pub mod overridden;
pub mod overview;
pub(crate) mod plain_secrets;
pub mod rename;
pub mod replacement;
pub mod reservations;
pub mod resources;
pub mod restore;
pub mod sealer;
pub mod state_records;
pub mod targets;
