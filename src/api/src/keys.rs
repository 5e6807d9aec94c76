//! Finds the keys of a request that parsing has ignored, so that no request is executed half understood.
//!
//! A request with an effect is refused if its sender probably relies on such a key. Other keys only cause a warning, so
//! that clients may send more than this release knows. The known keys come from the OpenAPI description.

use std::borrow::Cow;
use std::collections::{BTreeMap, BTreeSet};
use std::sync::{LazyLock, OnceLock};

use collective_nodes::schema::nearest;
use serde::Deserialize;
use serde_json::Value;
use serde_json::value::RawValue;
use serde_with::{DeserializeAs, Map, Same};

use crate::openapi::{describe_body, describe_requests};
use crate::table::PUBLIC;
use crate::{ErrorCode, Note, Notes, Overrides, Refusal, Request, Subject};

/// The maximum number of different unknown keys in a request.
const UNKNOWN_KEYS_MAX: usize = 100;
/// How many characters of an unknown key are examined and shown.
const KEY_CHARS_MAX: usize = 64;
/// Names under which the command line, the headers and Ansible restrict a change, and that are not keys.
const OTHER_NAMES: [&str; 10] =
    ["check_mode", "deadline_ms", "dry", "exclude", "expires", "if", "maxnodes", "simulate", "timeout", "ttl"];
/// The [`letters`] of the keys that do the most harm if they are ignored. Their typos count for every request.
const SAFEGUARDS: [&str; 3] = ["dryrun", "conditions", "noderange"];

/// The body of each request, by its name. Each is derived on its first use, because a request waits for that.
static BODIES: LazyLock<BTreeMap<&str, OnceLock<Shape>>> =
    LazyLock::new(|| PUBLIC.iter().map(|request| (request.name, OnceLock::new())).collect());

/// The [`stem`] of every key and request name in the API. Only a request with an unknown key needs them.
static STEMS: LazyLock<BTreeSet<String>> = LazyLock::new(|| {
    let names = OTHER_NAMES.into_iter().chain(PUBLIC.iter().map(|request| request.name));
    let mut stems = names.map(stem).collect();
    add_stems(&mut stems, &describe_requests()["components"]["schemas"]);
    stems
});

/// What the body of a request has besides the fields of that request.
#[derive(Debug)]
pub struct ExtraKeys {
    /// The keys that answer questions.
    pub overrides: Overrides,
    /// A warning for each key that was ignored.
    pub warnings: Notes,
}

/// The keys that a JSON value may have.
#[derive(Default)]
struct Shape {
    /// The keys of a structure.
    keys: BTreeMap<String, Shape>,
    /// The items of a list, or the values of a map, if those have keys.
    items: Option<Box<Shape>>,
}

fn add_stems(stems: &mut BTreeSet<String>, schema: &Value) {
    match schema {
        Value::Array(items) => items.iter().for_each(|item| add_stems(stems, item)),
        Value::Object(entries) => {
            if let Some(Value::Object(properties)) = entries.get("properties") {
                stems.extend(properties.keys().map(|key| stem(key)));
            }
            entries.values().for_each(|value| add_stems(stems, value));
        }
        _ => {}
    }
}

impl Shape {
    /// Returns the keys of a request's body; none for an internal request.
    fn of_body(request: &Request) -> Option<&'static Self> {
        let name = request.kind();
        Some(BODIES.get(name)?.get_or_init(|| {
            let description = describe_body(name);
            Self::of(&description["body"], &description)
        }))
    }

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
    key.chars().filter(|letter| letter.is_alphanumeric()).collect::<String>().to_lowercase()
}

/// Returns the [`letters`] of a key without a plural ending, which all its spellings have in common.
fn stem(key: &str) -> String {
    letters(key).trim_end_matches('s').to_owned()
}

/// The key of an object. It is copied only if it has an escape sequence.
#[derive(Deserialize)]
#[serde(transparent)]
struct Key<'a>(#[serde(borrow)] Cow<'a, str>);

/// Returns the entries of a JSON object without parsing their values; none for other values.
fn entries(json: &[u8]) -> Vec<(Key<'_>, &RawValue)> {
    Map::<Same, Same>::deserialize_as(&mut serde_json::Deserializer::from_slice(json)).unwrap_or_default()
}

/// The search for the unknown keys of one request.
struct Search<'a> {
    request: &'a Request,
    overrides: &'a mut Overrides,
    warnings: &'a mut BTreeSet<Note>,
    /// The warnings about each kind of object. A body may repeat a key very often, and the search for typos is slow.
    examined: BTreeSet<(*const Shape, Note)>,
}

impl<'a> Search<'a> {
    fn new(request: &'a Request, overrides: &'a mut Overrides, warnings: &'a mut BTreeSet<Note>) -> Self {
        Self { request, overrides, warnings, examined: BTreeSet::new() }
    }

    fn in_body(&mut self, json: &[u8]) -> Result<(), Refusal> {
        let Some(shape) = Shape::of_body(self.request) else { return Ok(()) };
        for (Key(key), value) in entries(json) {
            let value = value.get().as_bytes();
            match (&*key, self.request.question()) {
                ("request", _) => {}
                ("question", Some(request)) => Search::new(request, self.overrides, self.warnings).in_body(value)?,
                ("yes" | "anyway", _) if shape.keys.contains_key(&*key) => {
                    self.overrides.read(self.request, &key, value)?;
                }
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
            for value in list.into_iter().chain(entries(json).into_iter().map(|(_, value)| value)) {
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
        let warning =
            Note::warning(format!("`{name}` ignores the unknown {what} {shown:?}")).about(Subject::IgnoredInput);
        if !self.examined.insert((object, warning.clone())) {
            return Ok(());
        }

        let own: BTreeMap<String, &str> = object.keys.keys().map(|own| (letters(own), own.as_str())).collect();
        let meant = nearest(&letters(&shown), own.keys().map(String::as_str)).map(|near| own[near]);
        let is_safeguard = nearest(&letters(&shown), SAFEGUARDS).is_some();
        if self.request.has_effect() && (meant.is_some() || is_safeguard || STEMS.contains(&stem(&shown))) {
            let hint = match meant {
                Some(meant) => format!("did you mean the key `{meant}` in the body?"),
                None if own.is_empty() => "remove it".to_owned(),
                None => format!("the valid keys are: {}", own.into_values().collect::<Vec<_>>().join(", ")),
            };
            let message = format!("`{name}` does not support the {what} {shown:?}; nothing was done");
            return Err(Refusal::new(ErrorCode::Usage, message, hint));
        }

        self.warnings.insert(warning);
        if self.warnings.len() > UNKNOWN_KEYS_MAX {
            let message = format!("the request has more than {UNKNOWN_KEYS_MAX} unknown keys; nothing was done");
            return Err(Refusal::new(ErrorCode::Usage, message, "the valid keys are in /v1/openapi.json"));
        }
        Ok(())
    }
}

impl Request {
    /// Reads the keys that were left over when this request was parsed from `json`. `parameters` are the names of the
    /// query parameters in its URL, which no request reads.
    ///
    /// # Errors
    /// A refusal if the request has an effect, and an ignored key means something elsewhere in the API or is a typo.
    /// Also if an override is invalid.
    pub fn extra_keys(&self, json: &[u8], parameters: &[String]) -> Result<ExtraKeys, Refusal> {
        let (mut overrides, mut warnings) = (Overrides::default(), BTreeSet::new());
        let mut search = Search::new(self, &mut overrides, &mut warnings);
        search.in_body(json)?;
        if let Some(body) = Shape::of_body(self) {
            for parameter in parameters {
                search.on_unknown("query parameter", parameter, body)?;
            }
        }
        Ok(ExtraKeys { overrides, warnings: warnings.into_iter().collect() })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Returns the number of warnings about a change that has these further keys.
    fn count_warnings(keys: impl IntoIterator<Item = String>) -> Result<usize, ErrorCode> {
        let entries: String = keys.into_iter().map(|key| format!(r#", "{key}": 1"#)).collect();
        let json = format!(r#"{{"request": "define-nodes", "nodes": "n1"{entries}}}"#);
        let request = Request::from_json(json.as_bytes()).expect("a request");
        request.extra_keys(json.as_bytes(), &[]).map(|keys| keys.warnings.len()).map_err(|refusal| refusal.code)
    }

    #[test]
    fn only_different_unknown_keys_count_for_the_limit() {
        let different = |count| (0..count).map(|number| format!("x_custom_{number}"));
        assert_eq!(count_warnings(different(UNKNOWN_KEYS_MAX)), Ok(UNKNOWN_KEYS_MAX));
        assert_eq!(count_warnings(different(UNKNOWN_KEYS_MAX + 1)), Err(ErrorCode::Usage));
        assert_eq!(count_warnings(vec!["x_custom".to_owned(); 1_000]), Ok(1));
    }

    #[test]
    fn a_typo_is_refused_after_a_repeated_key() {
        assert_eq!(count_warnings(["x_custom", "x_custom", "dryrun"].map(String::from)), Err(ErrorCode::Usage));
    }
}
