//! Refuses typed values that look like secrets in attributes without encryption, which every local user can read.

use collective_api::{Question, Topic};
use collective_nodes::attributes::Assignment;
use collective_nodes::schema::{self, BIOS, CUSTOM_SECRET};
use collective_nodes::secrets::names::words;
use collective_nodes::secrets::values::{is_secret, is_secret_value};

/// Returns the question about an assignment that would expose a secret. It never contains the value.
pub(crate) fn question_on_plain_secrets(assignments: &[Assignment]) -> Option<Question> {
    let name = assignments.iter().find(|it| exposes_secret(it))?.attribute();
    let own = name.strip_prefix("custom.").unwrap_or(name);
    let message = format!(
        "nothing was changed: {name} seems to get a secret, which every local user could read; \
         {CUSTOM_SECRET}{own} would be encrypted"
    );
    Some(Question::new(Topic::PlainSecret, message))
}

/// Returns whether an assignment stores a probable secret without encryption.
pub(crate) fn exposes_secret(assignment: &Assignment) -> bool {
    let name = assignment.attribute();
    match assignment {
        Assignment::Set { value, .. } => is_plain_secret(name, value),
        Assignment::Add { items, .. } => items.iter().any(|item| is_plain_secret(name, item)),
        Assignment::Remove { .. } | Assignment::Clear { .. } => false,
    }
}

fn is_plain_secret(name: &str, value: &str) -> bool {
    if schema::is_sealed(name) {
        return false;
    }
    if name.starts_with(BIOS) {
        // Many settings only mention a password, such as `PasswordStatus`.
        return words(name).last().is_some_and(|word| is_secret(word, value));
    }
    match name.strip_prefix("custom.") {
        Some(own) => is_secret(own, value),
        // Only these hold free text. A noderange such as `n1:n4@rack1` would pass for a login.
        None => name.starts_with("info.") && is_secret_value(value),
    }
}
