//! The parameters of a request.

use collective_api::AttributeChanges;
use collective_nodes::schema;
use serde_json::{Map, Value};

use super::changes::{self, joined};
use crate::error::Error;

/// The keys and values that a client has sent.
#[derive(Debug, Default)]
pub(crate) struct Parameters(pub(crate) Map<String, Value>);

impl Parameters {
    pub(super) fn has(&self, key: &str) -> bool {
        self.0.get(key).is_some_and(|value| !value.is_null())
    }

    pub(super) fn text(&self, key: &str) -> Result<&str, Error> {
        self.required(key)?.as_str().ok_or_else(|| invalid(key, "a string"))
    }

    /// Returns a value that must be one of a few words.
    pub(super) fn choice(&self, key: &str, words: &[&'static str]) -> Result<&'static str, Error> {
        let text = self.text(key)?;
        let word = words.iter().copied().find(|word| *word == text);
        word.ok_or_else(|| invalid(key, &format!("one of {}", words.join(", "))))
    }

    /// Returns an optional boolean. `confetty` and forms send it as a text.
    pub(super) fn flag(&self, key: &str) -> Result<bool, Error> {
        let flag = match self.0.get(key) {
            None | Some(Value::Null) => Some(false),
            Some(Value::String(text)) => schema::boolean(text),
            Some(other) => schema::boolean(&other.to_string()),
        };
        flag.ok_or_else(|| invalid(key, "true or false"))
    }

    /// Returns a list as one text with commas, whether the client has sent that or an array.
    pub(super) fn list(&self, key: &str) -> Result<String, Error> {
        joined(self.required(key)?).ok_or_else(|| invalid(key, "a list of strings"))
    }

    /// Takes all parameters for attributes. There must be one.
    pub(super) fn into_changes(self) -> Result<AttributeChanges, Error> {
        if self.0.is_empty() {
            return Err(Error::bad_request("the request has no attributes to change"));
        }
        changes::parse(&self.0)
    }

    /// Returns the parameter `name`, and takes all others for attributes.
    pub(super) fn into_definition(mut self) -> Result<(String, AttributeChanges), Error> {
        let name = self.text("name")?.to_owned();
        self.0.remove("name");
        Ok((name, changes::parse(&self.0)?))
    }

    fn required(&self, key: &str) -> Result<&Value, Error> {
        self.0.get(key).ok_or_else(|| Error::bad_request(format!("the parameter {key} is missing")))
    }
}

fn invalid(key: &str, expected: &str) -> Error {
    Error::bad_request(format!("the parameter {key} must be {expected}"))
}
