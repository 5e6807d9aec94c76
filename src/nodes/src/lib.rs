//! The data model of nodes (the managed machines): groups, attributes and their schema, noderanges, expressions and
//! secrets.
//!
//! This crate must never know the roster, messages, leases or the time. It reads stored data only through
//! [`attributes::Source`].

#![deny(clippy::disallowed_methods, clippy::disallowed_types)]

pub mod addresses;
pub mod attributes;
pub mod expression;
pub mod identity;
pub mod interfaces;
pub mod machines;
pub mod noderange;
mod parsing;
pub mod replacement;
pub mod schema;
pub mod search_key;
pub mod secrets;
pub mod ssh;
