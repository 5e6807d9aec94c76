//! Finds out whether nodes could boot a profile, by rendering it for them and by asking the boot services.
//!
//! The daemon runs these [preflight] checks for every client. The command line uses their parts to show and test a
//! profile, and the boot service renders with the same [templates] engine.
//!
//! This crate must never change anything, and sees the collective only through a [`Session`] with the rights of one
//! user. It is not part of the library's public API.

pub mod availability;
pub mod bootable;
pub mod fit;
pub mod image_files;
pub mod layers;
pub mod preflight;
pub mod preview;
pub mod readiness;
pub mod services;
mod switches;
pub mod templates;
#[cfg(test)]
mod tests;
pub mod worker;

use collective_api::call::{self, Call};
use collective_api::{Note, Refusal, Request, Response};
use collective_types::name::NodeName;

/// The connection of one user to a member.
pub trait Session {
    /// Sends a request that only reads.
    fn send(&mut self, request: Request) -> Result<Response, Refusal>;

    /// Passes a note or a warning to the user.
    fn note(&mut self, note: Note);

    /// Returns the relay to the boot services; none if they are reached directly.
    fn relay(&self) -> Option<Box<dyn services::Relay>>;
}

impl dyn Session + '_ {
    fn call<C: Call>(&mut self, call: C) -> Result<C::Output, Refusal> {
        C::parse(self.send(call.into())?)
    }

    fn nodes_of(&mut self, noderange: &str) -> Result<Vec<NodeName>, Refusal> {
        Ok(self.call(call::Expand { expression: noderange.to_owned(), stale: false })?.nodes)
    }
}
