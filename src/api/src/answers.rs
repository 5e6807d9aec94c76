//! The types of the answers that have no variant in [`Response`].
//!
//! [`Response`] is exhaustive, so it cannot get new variants. These answers travel in a [`Done`] or in [`Attributes`],
//! in a form that the members and clients of all releases understand. Each type is named after its request, and has the
//! only encoder (`From<T> for Response`) and the only decoder (`TryFrom<Response> for T`) of that form.
//!
//! To get one, wrap its call in [`Decoded`](crate::call::Decoded).

mod audit_log;
mod members;
mod revisions;
#[cfg(test)]
mod tests;

use schemars::JsonSchema;
use serde::Serialize;
use serde_json::{Map, Value};

pub use self::audit_log::*;
pub use self::members::*;
pub use self::revisions::*;
use crate::call::{self, unexpected_response};
use crate::{AttributeName, AttributeValue, EntityAttributes, Refusal, Request, Response};
#[cfg(doc)]
use crate::{Attributes, Done};

/// The keys of the response that carries an answer, and the fields of that answer under their own names.
#[derive(Debug, Serialize, JsonSchema)]
#[schemars(
    rename = "{A}Response",
    description = "The answer has named keys. The other keys have the same data as text."
)]
pub struct WithNamedKeys<R, A> {
    /// The response.
    #[serde(flatten)]
    pub response: R,
    /// The answer that it carries.
    #[serde(flatten)]
    pub answer: A,
}

/// A function that returns the keys which the HTTP API adds to a response. A refusal gets none.
pub type NamedKeys = fn(&Response) -> Map<String, Value>;

impl Request {
    /// Returns the function for the named keys of the response; none if it has no such keys.
    pub fn named_keys(&self) -> Option<NamedKeys> {
        match self {
            Self::At(at) => at.call.named_keys(),
            _ => call::named_keys(self),
        }
    }
}

/// Decodes a response as an `A`, and returns its fields.
pub(crate) fn fields_of<A: TryFrom<Response, Error = Refusal> + Serialize>(response: &Response) -> Map<String, Value> {
    match A::try_from(response.clone()).map(serde_json::to_value) {
        Ok(Ok(Value::Object(fields))) => fields,
        _ => Map::new(),
    }
}

/// Creates an entry of [`Attributes`] with those of the values that are not empty.
fn entry_with<const N: usize>(name: String, values: [(&'static str, String); N]) -> EntityAttributes {
    let mut entry = EntityAttributes { node: name, attributes: Default::default() };
    for (key, value) in values.into_iter().filter(|(_, value)| !value.is_empty()) {
        let key = AttributeName::new(key).expect("the keys are constants");
        entry.attributes.insert(key, AttributeValue { value: Some(value), ..AttributeValue::default() });
    }
    entry
}

/// Returns one value of an entry.
fn value_in<'a>(entry: &'a EntityAttributes, key: &str) -> Option<&'a str> {
    entry.attributes.iter().find(|(name, _)| name.as_str() == key)?.1.value.as_deref()
}

/// Returns the text of a value, or an empty one.
fn text_of(value: Option<impl ToString>) -> String {
    value.map(|value| value.to_string()).unwrap_or_default()
}

/// Joins items with a separator.
fn joined(items: &[impl ToString], separator: &str) -> String {
    items.iter().map(ToString::to_string).collect::<Vec<_>>().join(separator)
}

/// Parses a value of an entry, which may be absent.
fn optional_in<T>(entry: &EntityAttributes, key: &str, parse: fn(&str) -> Option<T>) -> Result<Option<T>, Refusal> {
    value_in(entry, key).map(|text| parse(text).ok_or_else(unexpected_response)).transpose()
}

/// Parses a value of an entry as a list. An absent value is an empty list.
fn list_in<T>(
    entry: &EntityAttributes,
    key: &str,
    separator: char,
    parse: fn(&str) -> Option<T>,
) -> Result<Vec<T>, Refusal> {
    let items = value_in(entry, key).unwrap_or_default().split_terminator(separator);
    items.map(|item| parse(item).ok_or_else(unexpected_response)).collect()
}
