//! The basic types that all other crates share: names, IDs, time, the roster (member list) and invitation tokens.
//!
//! This crate must never depend on another crate of the workspace, and reads no clock, file, socket or random source.

#![deny(clippy::disallowed_methods, clippy::disallowed_types)]

pub mod bmc;
pub mod confirmation;
pub mod count;
pub mod endpoint;
pub mod identity;
pub mod invite_token;
pub mod manager_record;
pub mod media;
pub mod memory;
pub mod name;
pub mod note;
pub mod person;
pub mod planted;
pub mod power;
pub mod quorum;
pub mod release;
pub mod roster;
pub mod safeguards;
pub mod subnet;
pub mod text;
pub mod time;
pub mod tls;
pub mod url;
