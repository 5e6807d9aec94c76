//! The overrides of the checks for typing mistakes. Many requests share them, so they are not fields of each one.
//!
//! A client sets them by keys in the body of a request, or by a header, which also works for resources.

use serde::Deserialize;
use serde_json::{Map, Value, json};

use crate::{ErrorCode, Level, Note, Refusal, Request};

/// The environment variable that stands for `--yes` after a mistyped exclusion. Confluent's commands lack that option.
pub const ACCEPT_EXCLUSIONS: &str = "COLLECTIVE_ACCEPT_EXCLUSIONS";

/// The requests with assignments. These take both keys.
const WITH_ASSIGNMENTS: [&str; 5] = ["claim", "define-groups", "define-nodes", "set-attributes", "set-attributes-if"];
/// The other requests that change the nodes of a noderange, or the rights for them. These take `yes`.
const WITH_NODERANGE: [&str; 17] = [
    "add-site",
    "allow-private-files",
    "cancel-deployment",
    "change-site",
    "create-token",
    "deploy",
    "grant",
    "move",
    "release",
    "remove-nodes",
    "reserve",
    "retry-job-nodes",
    "run",
    "run-paced",
    "submit-job",
    "trust-host-keys",
    "undo",
];

/// The checks that the sender of a request overrides.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Overrides {
    /// Whether nodes are changed although an exclusion is probably mistyped.
    pub yes: bool,
    /// Whether a value that looks like a secret is stored in an attribute without encryption.
    pub anyway: bool,
}

/// The keys of a body that set overrides.
#[derive(Default, Deserialize)]
#[serde(default)]
struct Keys {
    yes: bool,
    anyway: bool,
    /// The request of a preview.
    question: Option<Box<Keys>>,
}

impl Overrides {
    /// Reads the value of the header: `yes`, `anyway`, or both with a comma between them.
    pub fn from_header(value: &str) -> Self {
        let has = |name| value.split(',').any(|word| word.trim() == name);
        Self { yes: has("yes"), anyway: has("anyway") }
    }

    /// Returns the value of the header; none if nothing is overridden.
    pub const fn to_header(self) -> Option<&'static str> {
        match (self.yes, self.anyway) {
            (true, true) => Some("yes, anyway"),
            (true, false) => Some("yes"),
            (false, true) => Some("anyway"),
            (false, false) => None,
        }
    }

    /// Reads the keys of the body from which a request was parsed.
    ///
    /// # Errors
    /// A refusal if such a key is not a Boolean.
    pub fn from_body(request: &Request, json: &[u8]) -> Result<Self, Refusal> {
        if !takes_yes(request.previewed().kind()) {
            return Ok(Self::default());
        }
        let keys: Keys = serde_json::from_slice(json).map_err(|error| {
            let hint = "the keys `yes` and `anyway` must be true or false";
            Refusal::new(ErrorCode::Usage, format!("invalid request: {error}"), hint)
        })?;
        let Keys { yes, anyway, .. } = match keys.question {
            Some(question) if request.question().is_some() => *question,
            _ => keys,
        };
        Ok(Self { yes, anyway })
    }

    /// Returns the overrides that either has.
    #[must_use]
    pub const fn union(self, other: Self) -> Self {
        Self { yes: self.yes || other.yes, anyway: self.anyway || other.anyway }
    }
}

fn takes_yes(name: &str) -> bool {
    WITH_ASSIGNMENTS.contains(&name) || WITH_NODERANGE.contains(&name)
}

/// Adds the keys that a request takes to the schema of its body.
pub(crate) fn describe_keys(name: &str, properties: &mut Map<String, Value>) {
    let mut add = |key: &str, about: &str| {
        properties.entry(key).or_insert_with(|| json!({ "description": about, "type": "boolean", "default": false }));
    };
    if takes_yes(name) {
        add("yes", "Whether to go on although an exclusion is probably mistyped.");
    }
    if WITH_ASSIGNMENTS.contains(&name) {
        add("anyway", "Whether a value that looks like a secret may be stored without encryption.");
    }
}

/// Fails if the notes about the exclusions of a change include a warning.
///
/// # Errors
/// The refusal of the change, which names the first such term.
pub fn refuse_mistyped_exclusion<'a>(notes: impl IntoIterator<Item = &'a Note>) -> Result<(), Refusal> {
    let Some(slip) = notes.into_iter().find(|note| note.level == Level::Warning) else { return Ok(()) };
    let cause = slip.sentence();
    let hint = format!(
        "correct the exclusion, or accept it with --yes, with {ACCEPT_EXCLUSIONS}=1, or in the API with \"yes\": true"
    );
    // No caller may take this for a refusal that another question can overcome.
    Err(Refusal {
        needs_flag: true,
        ..Refusal::new(ErrorCode::NeedsForce, format!("nothing was changed: {cause}"), hint)
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    fn overrides_of(body: &Value) -> Result<Overrides, Refusal> {
        let json = body.to_string();
        let request = Request::from_json(json.as_bytes()).expect("a request");
        assert_eq!(request.check_keys(json.as_bytes(), &[])?, crate::Notes::new());
        Overrides::from_body(&request, json.as_bytes())
    }

    #[test]
    fn a_header_has_the_overrides_that_it_was_made_from() {
        for (yes, anyway) in [(false, false), (false, true), (true, false), (true, true)] {
            let overrides = Overrides { yes, anyway };
            assert_eq!(Overrides::from_header(overrides.to_header().unwrap_or_default()), overrides);
        }
    }

    #[test]
    fn keys_count_also_in_a_preview_and_must_be_booleans() {
        let define = json!({ "request": "define-nodes", "nodes": "n1", "anyway": true });
        for body in [&define, &json!({ "request": "preview", "question": define })] {
            assert_eq!(overrides_of(body), Ok(Overrides { yes: false, anyway: true }));
        }
        let run = |yes: Value| overrides_of(&json!({ "request": "run", "nodes": "n1", "action": "a", "yes": yes }));
        assert_eq!(run(true.into()), Ok(Overrides { yes: true, anyway: false }));
        assert_eq!(run("no".into()).map_err(|refusal| refusal.code), Err(ErrorCode::Usage));
    }

    #[test]
    fn each_change_of_a_noderange_takes_the_keys_that_its_refusals_name() {
        for line in include_str!("testdata/requests.jsonl").lines() {
            let request = Request::from_json(line.as_bytes()).expect("a request");
            let request = request.previewed();
            if request.noderange().is_some() && (request.is_change() || request.as_run().is_some()) {
                assert!(takes_yes(request.kind()), "{line}");
            }
            assert!(request.assignments().is_empty() || WITH_ASSIGNMENTS.contains(&request.kind()), "{line}");
        }
    }
}
