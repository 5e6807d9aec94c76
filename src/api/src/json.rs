//! Encodes and decodes requests and responses as JSON.
//!
//! Serde's code is generic, so each crate that passes these two large types to `serde_json` compiles megabytes of it
//! again. Other crates call the functions here instead, which are never inlined.

use crate::{Request, Response};

impl Request {
    /// Decodes a request.
    ///
    /// # Errors
    /// If the text is not a request of this release.
    #[inline(never)]
    pub fn from_json(text: &[u8]) -> Result<Self, serde_json::Error> {
        serde_json::from_slice(text)
    }

    /// Encodes this request on one line.
    ///
    /// # Errors
    /// If a value has no JSON form.
    #[inline(never)]
    pub fn to_json(&self) -> Result<String, serde_json::Error> {
        serde_json::to_string(self)
    }
}

impl Response {
    /// Decodes a response.
    ///
    /// # Errors
    /// If the text is not a response of this release.
    #[inline(never)]
    pub fn from_json(text: &[u8]) -> Result<Self, serde_json::Error> {
        // Trying one variant after another takes several times the memory of the text. Frequent responses, and those
        // that grow with the number of nodes, are therefore recognized by their first key.
        match leading_schema(text) {
            Some(b"collective.done/1") => serde_json::from_slice(text).map(Self::Done),
            Some(b"collective.console/1") => serde_json::from_slice(text).map(Self::Console),
            Some(b"collective.attributes/1") => serde_json::from_slice(text).map(Self::Attributes),
            Some(b"collective.managers/1") => serde_json::from_slice(text).map(Self::Managers),
            Some(b"collective.documents/1") => serde_json::from_slice(text).map(Self::Documents),
            Some(b"collective.profile-settings/1") => serde_json::from_slice(text).map(Self::ProfileSettings),
            Some(b"collective.boot-nodes/1") => serde_json::from_slice(text).map(Self::BootNodes),
            Some(b"collective.declared-inventory/1") => serde_json::from_slice(text).map(Self::DeclaredInventory),
            Some(b"collective.log/1") => serde_json::from_slice(text).map(Self::Log),
            Some(b"collective.node-revisions/1") => serde_json::from_slice(text).map(Self::Revisions),
            _ => serde_json::from_slice(text),
        }
    }

    /// Encodes this response on one line.
    ///
    /// # Errors
    /// If a value has no JSON form.
    #[inline(never)]
    pub fn to_json(&self) -> Result<String, serde_json::Error> {
        serde_json::to_string(self)
    }
}

/// Returns the value of `schema` if that is the first key of a compact document.
fn leading_schema(text: &[u8]) -> Option<&[u8]> {
    text.strip_prefix(br#"{"schema":""#)?.split(|byte| *byte == b'"').next()
}
