//! Checks the conditions of a compare-and-set command (`attrib --if`).

use std::collections::BTreeSet;

use collective_api::{ErrorCode, Note, Refusal, Target};
use collective_nodes::attributes::{self, Shown};
use collective_nodes::noderange::exclusions::sole_other_case;
use collective_nodes::schema;
use collective_types::name::AttributeName;

use crate::attributes::exclusions::refuse_case;
use crate::lookups::owners;
use crate::planner::Planner;
use crate::refusals::refuse_attribute;

/// The maximum number of conditions in one request.
const CONDITIONS_MAX: usize = 100;
/// The maximum number of characters of a value that an error shows.
const SHOWN_CHARS_MAX: usize = 100;

/// `NAME=VALUE` or `NAME!=VALUE`.
struct Condition<'a> {
    attribute: AttributeName,
    is_equal: bool,
    value: &'a str,
}

impl<'a> Condition<'a> {
    fn parse(text: &'a str) -> Result<Self, Refusal> {
        let invalid = |message| Refusal::new(ErrorCode::Usage, message, "for example: --if custom.owner=free");
        let (name, value) =
            text.split_once('=').ok_or_else(|| invalid("a condition must have the form NAME=VALUE or NAME!=VALUE"))?;
        // A condition has no expressions, so `:=` means the same as `=`.
        let name = name.strip_suffix(':').unwrap_or(name);
        let (name, is_equal) = name.strip_suffix('!').map_or((name, true), |name| (name, false));
        let attribute = attributes::check_name(schema::resolve(name)).map_err(|error| refuse_attribute(&error))?;
        if schema::is_sealed(attribute.as_str()) && !value.is_empty() {
            return Err(invalid("a condition cannot test a secret, except whether it is set"));
        }
        if attribute.as_str() == attributes::NODES {
            return Err(invalid("a condition cannot test the nodes of a group; test the groups of a node instead"));
        }
        Ok(Self { attribute, is_equal, value })
    }
}

impl Planner {
    /// Checks that the effective values of all targets meet all conditions. Returns warnings.
    pub(crate) fn check_conditions(&self, target: &Target, conditions: &[String]) -> Result<BTreeSet<Note>, Refusal> {
        if conditions.len() > CONDITIONS_MAX {
            let message = format!("a request can have at most {CONDITIONS_MAX} conditions");
            return Err(Refusal::new(ErrorCode::Usage, message, "nothing was changed"));
        }
        let conditions = conditions.iter().map(|text| Condition::parse(text)).collect::<Result<Vec<_>, _>>()?;
        let mut warnings = BTreeSet::new();
        let mut searched = BTreeSet::new();
        for owner in owners(&self.values, target)? {
            let values = attributes::shown(&self.values, &owner);
            for Condition { attribute, is_equal, value } in &conditions {
                // Other nodes are searched only for an attribute that the target lacks, and only once.
                if !values.contains_key(attribute.as_str()) {
                    if searched.insert(attribute)
                        && let Some(stored) = sole_other_case(&self.values, attribute.as_str())
                    {
                        let message = format!("a condition tests {attribute}, but the attribute is spelled {stored}");
                        return Err(refuse_case(message, stored));
                    }
                    if let Some(other) = values.keys().find(|name| name.eq_ignore_ascii_case(attribute.as_str())) {
                        warnings
                            .insert(Note::notice(format!("the condition on {attribute} ignores the value of {other}")));
                    }
                }
                let actual = values.get(attribute.as_str()).map_or("", Shown::text);
                if (actual == *value) != *is_equal {
                    let state = match actual {
                        "" => "not set".to_owned(),
                        _ if schema::is_sealed(attribute.as_str()) => "set".to_owned(),
                        _ => format!("{:?}", actual.chars().take(SHOWN_CHARS_MAX).collect::<String>()),
                    };
                    let message = format!("condition failed: {attribute} of {owner} is {state}");
                    return Err(Refusal::new(ErrorCode::ConditionFailed, message, "nothing was changed"));
                }
            }
        }
        Ok(warnings)
    }
}
