//! The keys `yes` and `anyway`, and the header that stands for them. Many requests share these keys, so they are not
//! fields of each one. They become [`Answers`].

use collective_types::confirmation::Answers;
use serde::Deserialize;
use serde_json::{Map, Value, json};

use crate::{ErrorCode, Refusal, Request, Topic, call};

/// The keys of a body that answer questions in advance.
#[derive(Debug, Default, Deserialize)]
#[serde(default)]
pub struct Overrides {
    yes: bool,
    anyway: bool,
    /// The request of a preview.
    question: Option<Box<Self>>,
}

impl Overrides {
    /// Reads the keys of the body from which a request was parsed.
    ///
    /// # Errors
    /// A refusal if such a key is not a Boolean.
    pub fn from_body(request: &Request, json: &[u8]) -> Result<Self, Refusal> {
        let name = request.previewed().kind();
        if !Topic::Exclusion.is_raised_by(name) && !is_rename(name) {
            return Ok(Self::default());
        }
        let keys: Self = serde_json::from_slice(json).map_err(|error| {
            let hint = "the keys `yes` and `anyway` must be true or false";
            Refusal::new(ErrorCode::Usage, format!("invalid request: {error}"), hint)
        })?;
        Ok(match keys.question {
            Some(question) if request.question().is_some() => *question,
            _ => keys,
        })
    }

    /// Adds these keys to other answers.
    pub const fn add_to(&self, answers: &mut Answers) {
        answers.yes |= self.yes;
        answers.anyway |= self.anyway;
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
    fn overrides_of(body: &Value) -> Result<(bool, bool), Refusal> {
        let json = body.to_string();
        let request = Request::from_json(json.as_bytes()).expect("a request");
        assert!(request.check_keys(json.as_bytes(), &[])?.is_empty());
        Overrides::from_body(&request, json.as_bytes()).map(|keys| (keys.yes, keys.anyway))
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
}
