//! Encodes and decodes requests and responses as JSON.
//!
//! Serde's code is generic, so each crate that passes these two large types to `serde_json` compiles megabytes of it
//! again. Other crates call the functions here instead, which are never inlined.

use serde::Deserialize;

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
        // A member writes the key first, so that a large answer is read only once.
        if let Some(schema) = leading_schema(text) {
            return Self::decode(schema, text);
        }

        match serde_json::from_slice(text)? {
            Tagged { schema: Some(schema) } => Self::decode(&schema, text),
            // Only a refusal has no schema.
            Tagged { schema: None } => serde_json::from_slice(text).map(Self::Error),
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

/// The key that identifies an answer.
#[derive(Deserialize)]
struct Tagged {
    schema: Option<String>,
}

/// Returns the value of `schema` if that is the first key of a compact document.
fn leading_schema(text: &[u8]) -> Option<&str> {
    let value = text.strip_prefix(br#"{"schema":""#)?.split(|byte| *byte == b'"').next()?;
    str::from_utf8(value).ok()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn an_answer_is_decoded_by_its_schema_wherever_that_key_stands() {
        for text in [
            r#"{"schema":"collective.range/1","nodes":["n1"],"folded":"n1"}"#,
            r#"{ "folded": "n1", "nodes": ["n1"], "schema": "collective.range/1" }"#,
        ] {
            let Ok(Response::Nodes(found)) = Response::from_json(text.as_bytes()) else { panic!("{text}") };
            assert_eq!(found.folded, "n1");
        }
    }

    #[test]
    fn an_answer_that_cannot_be_decoded_names_the_cause() {
        for (text, cause) in [
            (r#"{"schema":"collective.range/2","nodes":[],"folded":""}"#, r#"unknown schema "collective.range/2""#),
            (r#"{"schema":"collective.range/1","nodes":7,"folded":""}"#, "invalid type: integer `7`"),
            (r#"{"schema":"collective.range/1","nodes":["#, "EOF"),
            (r#"{"nodes":[],"folded":""}"#, "missing field `error`"),
        ] {
            let error = Response::from_json(text.as_bytes()).expect_err(text).to_string();
            assert!(error.contains(cause), "{text}: {error}");
        }
    }
}
