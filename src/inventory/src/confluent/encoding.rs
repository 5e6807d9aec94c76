//! Writes values in the notation of a dump, such that an import reads them back unchanged.

use collective_nodes::attributes::NODERANGE;
use collective_nodes::expression::Expression;
use collective_nodes::schema;
use collective_nodes::secrets::passwords::GRUB;
use serde_json::{Value, json};

/// Returns the entry of a dump for an attribute, given its value as it was typed. A secret is not encrypted.
pub fn dump_value(attribute: &str, typed: &str) -> Value {
    if attribute.starts_with("crypted.") {
        return password_hash(attribute, typed);
    }
    // Braces have no meaning in these.
    if schema::is_sealed(attribute) || attribute == NODERANGE {
        return json!({"value": typed});
    }
    match Expression::parse(typed).ok().flatten().map(|expression| expression.text()) {
        Some(Some(text)) if Expression::literal(text.clone()) == typed => json!({"value": text}),
        Some(_) => json!({"expression": typed}),
        None => json!({"value": typed}),
    }
}

fn password_hash(attribute: &str, hash: &str) -> Value {
    if hash.is_empty() {
        // This is how Confluent stores a blank password. An empty hash would give nodes an unknown password.
        json!({})
    } else if attribute == GRUB {
        // Confluent uses the first hash, and only checks whether the second one exists.
        json!({"grubhashvalue": hash, "hashvalue": hash})
    } else {
        // A `value` would be hashed again.
        json!({"hashvalue": hash})
    }
}
