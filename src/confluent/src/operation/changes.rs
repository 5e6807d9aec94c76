//! Translates the attributes in a request into assignments.
//!
//! | Value | Meaning |
//! |---|---|
//! | A string, or `{"expression": …}` | The value, in which braces enclose expressions |
//! | A number, a boolean, a list, or `{"value": …}` | A literal value |
//! | `{"prepend": …}`, `{"remove": …}` | Items to add to a list, or to remove from it |
//! | `null` | Clears the attribute, or those that match a pattern |

use collective_api::AttributeChanges;
use collective_nodes::attributes::{check_name, parse_clear};
use serde_json::{Map, Value};

use crate::error::Error;

/// The maximum number of attributes in one request.
const ATTRIBUTES_MAX: usize = 1_000;

pub(super) fn parse(attributes: &Map<String, Value>) -> Result<AttributeChanges, Error> {
    if attributes.len() > ATTRIBUTES_MAX {
        return Err(Error::bad_request(format!("a request can change at most {ATTRIBUTES_MAX} attributes")));
    }

    let mut changes = AttributeChanges::default();
    for (key, value) in attributes {
        if value.is_null() {
            parse_clear(key).map_err(|error| Error::bad_request(error.to_string()))?;
            changes.clear.push(key.clone());
        } else {
            changes.assignments.push(assignment(key, value)?);
        }
    }
    Ok(changes)
}

fn assignment(key: &str, value: &Value) -> Result<String, Error> {
    // A valid name contains no operator, so a key cannot change the meaning of the assignment.
    let name = check_name(key).map_err(|error| Error::bad_request(error.to_string()))?;
    // The value may be a secret, so the error does not repeat it.
    let invalid = || Error::bad_request(format!("{name}: the value must be a string, a number, a boolean or a list"));

    let (operator, value) = match value {
        Value::String(_) => ("=", value),
        Value::Object(object) => {
            // An attribute as it was read has both `expression` and `value`.
            let forms = [("expression", "="), ("value", ":="), ("prepend", ",="), ("remove", "^=")];
            forms.into_iter().find_map(|(form, operator)| Some((operator, object.get(form)?))).ok_or_else(invalid)?
        }
        _ => (":=", value),
    };
    let text = match value {
        Value::Bool(_) | Value::Number(_) => value.to_string(),
        _ => joined(value).ok_or_else(invalid)?,
    };
    Ok(format!("{name}{operator}{text}"))
}

/// Returns a string as it is, and a list of strings with commas between them.
pub(super) fn joined(value: &Value) -> Option<String> {
    match value {
        Value::String(text) => Some(text.clone()),
        Value::Array(items) => Some(items.iter().map(Value::as_str).collect::<Option<Vec<_>>>()?.join(",")),
        _ => None,
    }
}
