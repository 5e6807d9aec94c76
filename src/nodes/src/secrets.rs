//! Envelope encryption of secret attributes. They are encrypted ("sealed") before they enter a document, because the
//! document's history retains old values.
//!
//! ```text
//! value                ── encrypted with a data key ──> the documents, on every member
//! data key             ── encrypted for each member ──> the settings, on every member
//! a member's own key   ───────────────────────────────> its state directory, and nowhere else
//! ```
//! The documents alone, or a backup of them, reveal no secret. Encryption is deterministic: the same value of the same
//! node always gives the same ciphertext, so setting it again changes nothing.

mod keys;
pub mod names;
pub mod passwords;
mod token;
pub mod values;

pub use keys::{DataKey, KeyId, Keyring, sealed_with};
pub use keys::{MemberKey, PublicKey};
pub use token::TokenText;

use super::schema;

/// The text shown in place of a secret.
pub const HIDDEN: &str = "********";

/// Returns the displayable form of an attribute's value. A secret is replaced, so that only its existence shows.
pub fn shown<'a>(attribute: &str, value: &'a str) -> &'a str {
    if schema::is_sealed(attribute) && !value.is_empty() { HIDDEN } else { value }
}
