//! The managed machines, called nodes: their names and groups, their attributes, and the formats that describe them.
//!
//! Nothing here knows members, messages or time. What is stored is read through [`attributes::Source`].

#![deny(clippy::disallowed_methods, clippy::disallowed_types)]

pub mod attributes;
pub mod expression;
pub mod noderange;
mod parsing;
pub mod schema;
pub mod search_key;
pub mod secrets;
