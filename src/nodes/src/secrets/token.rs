//! A string wrapper for tokens that keeps their value out of logs and debug output.

use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

/// A token as typed. It is never printed.
#[derive(Clone, PartialEq, Eq, Serialize, Deserialize, JsonSchema, derive_more::Debug)]
#[debug("TokenText(..)")]
#[serde(transparent)]
pub struct TokenText(pub String);

impl Drop for TokenText {
    fn drop(&mut self) {
        zeroize::Zeroize::zeroize(&mut self.0);
    }
}
