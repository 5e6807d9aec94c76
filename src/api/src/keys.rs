//! Finds the keys of a request that parsing has ignored, so that no request is executed half understood.
//!
//! A request with an effect is refused if its sender probably relies on such a key. Other keys only cause a warning, so
//! that clients may send more than this release knows. The known keys come from the OpenAPI description.

use std::borrow::Cow;
use std::collections::{BTreeMap, BTreeSet};
use std::sync::LazyLock;

use collective_nodes::schema::nearest;
use serde::Deserialize;
use serde_json::Value;
use serde_json::value::RawValue;

use crate::openapi::describe_requests;
use crate::{ErrorCode, Note, Notes, Refusal, Request, Subject};

/// The maximum number of different unknown keys in a request.
const UNKNOWN_KEYS_MAX: usize = 100;
/// How many characters of an unknown key are examined and shown.
const KEY_CHARS_MAX: usize = 64;
/// Names under which the command line, the headers and Ansible restrict a change, and that are not keys.
const OTHER_NAMES: [&str; 10] =
    ["check_mode", "deadline_ms", "dry", "exclude", "expires", "if", "maxnodes", "simulate", "timeout", "ttl"];
/// The [`letters`] of the keys that do the most harm if they are ignored. Their typos count for every request.
const SAFEGUARDS: [&str; 3] = ["dryrun", "conditions", "noderange"];

static KNOWN: LazyLock<KnownKeys> = LazyLock::new(|| KnownKeys::of(&describe_requests()));

struct KnownKeys {
    /// The body of each request, by its name.
    bodies: BTreeMap<String, Shape>,
    /// The [`stem`] of every key and request name in the API.
    stems: BTreeSet<String>,
}

/// The keys that a JSON value may have.
#[derive(Default)]
struct Shape {
    /// The keys of a structure.
    keys: BTreeMap<String, Shape>,
    /// The items of a list, or the values of a map, if those have keys.
    items: Option<Box<Shape>>,
}

impl KnownKeys {
    fn of(description: &Value) -> Self {
        let mut known = Self { bodies: BTreeMap::new(), stems: OTHER_NAMES.map(stem).into() };
        for (path, operations) in description["paths"].as_object().into_iter().flatten() {
            let Some(name) = path.strip_prefix("/v1/requests/") else { continue };
            let body = &operations["post"]["requestBody"]["content"]["application/json"]["schema"];
            known.bodies.insert(name.to_owned(), Shape::of(body, description));
            known.stems.insert(stem(name));
        }
        known.add_stems(&description["components"]["schemas"]);
        known
    }

    fn add_stems(&mut self, schema: &Value) {
        match schema {
            Value::Array(items) => items.iter().for_each(|item| self.add_stems(item)),
            Value::Object(entries) => {
                if let Some(Value::Object(properties)) = entries.get("properties") {
                    self.stems.extend(properties.keys().map(|key| stem(key)));
                }
                entries.values().for_each(|value| self.add_stems(value));
            }
            _ => {}
        }
    }
}

impl Shape {
    fn of(schema: &Value, description: &Value) -> Self {
        if let Some(reference) = schema["$ref"].as_str() {
            let target = description.pointer(reference.trim_start_matches('#'));
            return Self::of(target.unwrap_or(&Value::Null), description);
        }
        let mut shape = Self::default();
        for (key, property) in schema["properties"].as_object().into_iter().flatten() {
            shape.keys.insert(key.clone(), Self::of(property, description));
        }
        for alternative in ["anyOf", "oneOf"].iter().filter_map(|union| schema[union].as_array()).flatten() {
            let mut other = Self::of(alternative, description);
            shape.keys.append(&mut other.keys);
            shape.items = shape.items.or(other.items);
        }
        if let Some(items) = schema.get("items").or_else(|| schema.get("additionalProperties")) {
            let items = Self::of(items, description);
            shape.items = items.has_keys().then(|| Box::new(items));
        }
        shape
    }

    fn has_keys(&self) -> bool {
        !self.keys.is_empty() || self.items.is_some()
    }
}

/// Returns a key in lowercase and without separators.
fn letters(key: &str) -> String {
    key.chars().filter(|letter| letter.is_alphanumeric()).take(KEY_CHARS_MAX).collect::<String>().to_lowercase()
}

/// Returns the [`letters`] of a key without a plural ending, which all its spellings have in common.
fn stem(key: &str) -> String {
    letters(key).trim_end_matches('s').to_owned()
}

/// The key of an object. It is copied only if it has an escape sequence.
#[derive(Deserialize, PartialEq, Eq, PartialOrd, Ord)]
#[serde(transparent)]
struct Key<'a>(#[serde(borrow)] Cow<'a, str>);

/// Returns the entries of a JSON object without parsing their values; none for other values.
fn entries(json: &[u8]) -> BTreeMap<Key<'_>, &RawValue> {
    serde_json::from_slice(json).unwrap_or_default()
}

/// The search for the unknown keys of one request.
struct Search<'a> {
    request: &'a Request,
    warnings: &'a mut BTreeSet<Note>,
}

impl Search<'_> {
    fn in_body(&mut self, json: &[u8]) -> Result<(), Refusal> {
        let Some(shape) = KNOWN.bodies.get(self.request.kind()) else { return Ok(()) };
        for (Key(key), value) in entries(json) {
            let value = value.get().as_bytes();
            match (&*key, self.request.question()) {
                ("request", _) => {}
                ("question", Some(request)) => Search { request, warnings: self.warnings }.in_body(value)?,
                _ => self.in_entry(shape, &key, value)?,
            }
        }
        Ok(())
    }

    fn in_entry(&mut self, object: &Shape, key: &str, value: &[u8]) -> Result<(), Refusal> {
        match object.keys.get(key) {
            Some(shape) => self.in_value(shape, value),
            None => self.on_unknown("key", key, object),
        }
    }

    fn in_value(&mut self, shape: &Shape, json: &[u8]) -> Result<(), Refusal> {
        if let Some(item) = &shape.items {
            let list: Vec<&RawValue> = serde_json::from_slice(json).unwrap_or_default();
            for value in list.into_iter().chain(entries(json).into_values()) {
                self.in_value(item, value.get().as_bytes())?;
            }
        } else if shape.has_keys() {
            for (Key(key), value) in entries(json) {
                self.in_entry(shape, &key, value.get().as_bytes())?;
            }
        }
        Ok(())
    }

    /// Refuses an ignored key or query parameter, or warns about it. `object` has the keys that are valid in its place.
    fn on_unknown(&mut self, what: &str, key: &str, object: &Shape) -> Result<(), Refusal> {
        let name = self.request.kind();
        let shown: String = key.chars().take(KEY_CHARS_MAX).collect();
        let own: BTreeMap<String, &str> = object.keys.keys().map(|own| (letters(own), own.as_str())).collect();
        let meant = nearest(&letters(key), own.keys().map(String::as_str)).map(|near| own[near]);
        let is_safeguard = nearest(&letters(key), SAFEGUARDS).is_some();
        if self.request.has_effect() && (meant.is_some() || is_safeguard || KNOWN.stems.contains(&stem(key))) {
            let hint = match meant {
                Some(meant) => format!("did you mean the key `{meant}` in the body?"),
                None if own.is_empty() => "remove it".to_owned(),
                None => format!("the valid keys are: {}", own.into_values().collect::<Vec<_>>().join(", ")),
            };
            let message = format!("`{name}` does not support the {what} {shown:?}; nothing was done");
            return Err(Refusal::new(ErrorCode::Usage, message, hint));
        }
        self.warnings.insert(
            Note::warning(format!("`{name}` ignores the unknown {what} {shown:?}")).about(Subject::IgnoredInput),
        );
        if self.warnings.len() > UNKNOWN_KEYS_MAX {
            let message = format!("the request has more than {UNKNOWN_KEYS_MAX} unknown keys; nothing was done");
            return Err(Refusal::new(ErrorCode::Usage, message, "the valid keys are in /v1/openapi.json"));
        }
        Ok(())
    }
}

impl Request {
    /// Returns a warning for each key that was ignored when this request was parsed from `json`. `parameters` are the
    /// names of the query parameters in its URL, which no request reads.
    ///
    /// # Errors
    /// A refusal if the request has an effect, and an ignored key means something elsewhere in the API or is a typo.
    pub fn check_keys(&self, json: &[u8], parameters: &[String]) -> Result<Notes, Refusal> {
        let mut warnings = BTreeSet::new();
        let mut search = Search { request: self, warnings: &mut warnings };
        search.in_body(json)?;
        if let Some(body) = KNOWN.bodies.get(self.kind()) {
            for parameter in parameters {
                search.on_unknown("query parameter", parameter, body)?;
            }
        }
        Ok(warnings.into_iter().collect())
    }
}
