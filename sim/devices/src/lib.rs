//! The simulator's deterministic clocks, network links and random numbers, and the hash that identifies a run.
//!
//! They know nothing about scenarios or faults. Production code must never depend on this crate.

pub mod clock;
pub mod hash;
pub mod mix;
pub mod network;
