//! The keys `yes` and `anyway`, and the header that stands for them. Many requests share these keys, so they are not
//! fields of each one. They become [`Answers`].

use collective_types::confirmation::Answers;
use serde_json::{Map, Value, json};

use crate::{ErrorCode, Refusal, Request, Topic, call};

/// The keys of a body that answer questions in advance.
#[derive(Debug, Default)]
pub struct Overrides {
    yes: Option<bool>,
    anyway: Option<bool>,
}

impl Overrides {
    /// Reads the key `yes` or `anyway` in the body of a request.
    pub(crate) fn read(&mut self, request: &Request, key: &str, json: &[u8]) -> Result<(), Refusal> {
        // Other requests have these keys as fields of their own, which answer no question.
        if !Topic::Exclusion.is_raised_by(request.kind()) && !is_rename(request.kind()) {
            return Ok(());
        }

        let invalid = |reason: String| {
            let hint = "the keys `yes` and `anyway` must be true or false, and occur once";
            Refusal::new(ErrorCode::Usage, format!("invalid request: {reason}"), hint)
        };
        let value = serde_json::from_slice(json).map_err(|error| invalid(error.to_string()))?;
        let field = if key == "yes" { &mut self.yes } else { &mut self.anyway };
        match field.replace(value) {
            Some(_) => Err(invalid(format!("duplicate field `{key}`"))),
            None => Ok(()),
        }
    }

    /// Adds these keys to other answers.
    pub fn add_to(&self, answers: &mut Answers) {
        answers.yes |= self.yes == Some(true);
        answers.anyway |= self.anyway == Some(true);
    }

    /// Adds the words of the header `collective-override` to other answers. Its `yes` accepts only exclusions.
    pub fn add_header_to(value: &str, answers: &mut Answers) {
        for word in value.split(',').map(str::trim) {
            answers.anyway |= word == "anyway";
            if word == "yes" {
                Topic::Exclusion.accept(answers);
            }
        }
    }
}

impl Request {
    /// Returns whether it has a field `yes` of its own, which is set.
    pub fn has_yes(&self) -> bool {
        match self {
            Self::SetAttributes(call::SetAttributes { yes, .. })
            | Self::SetAttributesIf(call::SetAttributesIf { yes, .. })
            | Self::RemoveNodes(call::RemoveNodes { yes, .. }) => *yes,
            Self::SubmitJob(call::SubmitJob { job, .. }) => job.yes,
            _ => self.parsed_import().is_some_and(|import| import.inventory.pruning.as_ref().is_some_and(|it| it.yes)),
        }
    }
}

/// Adds the keys that a request takes to the schema of its body.
pub(crate) fn describe_keys(name: &str, properties: &mut Map<String, Value>) {
    let mut add = |key: &str, about: &str| {
        properties.entry(key).or_insert_with(|| json!({ "description": about, "type": "boolean", "default": false }));
    };
    if Topic::Exclusion.is_raised_by(name) {
        add("yes", "Whether to go on although an exclusion is probably mistyped.");
    }
    if Topic::PlainSecret.is_raised_by(name) {
        add("anyway", "Whether a value that looks like a secret may be stored without encryption.");
    }
    if is_rename(name) {
        add("anyway", "Whether a new name may change the address of a BMC.");
    }
}

fn is_rename(request: &str) -> bool {
    matches!(request, "rename-node" | "rename-nodes")
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Returns `yes` and `anyway`.
    fn overrides_of(body: &(impl ToString + ?Sized)) -> Result<(bool, bool), Refusal> {
        let json = body.to_string();
        let request = Request::from_json(json.as_bytes()).expect("a request");
        let keys = request.extra_keys(json.as_bytes(), &[])?;
        assert!(keys.warnings.is_empty());

        let mut answers = Answers::default();
        keys.overrides.add_to(&mut answers);
        Ok((answers.yes, answers.anyway))
    }

    #[test]
    fn keys_count_also_in_a_preview_and_must_be_booleans() {
        let define = json!({ "request": "define-nodes", "nodes": "n1", "anyway": true });
        for body in [&define, &json!({ "request": "preview", "question": define })] {
            assert_eq!(overrides_of(body), Ok((false, true)));
        }
        let run = |yes: Value| overrides_of(&json!({ "request": "run", "nodes": "n1", "action": "a", "yes": yes }));
        assert_eq!(run(true.into()), Ok((true, false)));
        assert_eq!(run("no".into()).map_err(|refusal| refusal.code), Err(ErrorCode::Usage));
    }

    #[test]
    fn a_key_that_occurs_twice_is_refused() {
        let twice = r#"{"request": "define-nodes", "nodes": "n1", "anyway": false, "anyway": true}"#;
        assert_eq!(overrides_of(twice).map_err(|refusal| refusal.code), Err(ErrorCode::Usage));
    }
}
