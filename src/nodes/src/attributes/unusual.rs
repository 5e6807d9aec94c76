//! Warns of values that are probably mistyped, but valid: Confluent and custom actions know further words.

use std::collections::BTreeSet;

use super::{Change, NODERANGE, NODES};
use crate::schema::{self, nearest};

/// Attributes with their usual values, and what another value means.
const USUAL: [(&str, &[&str], &str); 2] = [
    ("hardwaremanagement.method", &["ipmi", "redfish"], "is accepted, but the built-in actions do not support it"),
    ("snmp.privacyprotocol", &["aes", "des"], "is not a known protocol"),
];
/// An import may have another wrong value in each row.
const WARNINGS_MAX: usize = 5;
/// The most characters of a value that a warning quotes.
const QUOTED_MAX: usize = 40;

/// Returns a warning for each of the first few unusual values among these changes.
pub fn unusual_values(changes: &[Change]) -> Vec<String> {
    let mut warnings = BTreeSet::new();
    for (_, attribute, value) in changes {
        let value = value.as_deref().unwrap_or_default();
        warnings.extend(warning(attribute, value).or_else(|| joined_assignment(attribute, value)));
        if warnings.len() == WARNINGS_MAX {
            break;
        }
    }
    warnings.into_iter().collect()
}

fn warning(attribute: &str, value: &str) -> Option<String> {
    let (_, usual, meaning) = USUAL.iter().find(|(name, ..)| *name == attribute)?;
    // The value of an expression is known only after its evaluation.
    if value.is_empty() || value.contains('{') || usual.iter().any(|word| word.eq_ignore_ascii_case(value)) {
        return None;
    }
    let advice = match nearest(value, usual.iter().copied()) {
        Some(meant) => format!("did you mean {meant}?"),
        None => format!("the usual values are {}", usual.join(", ")),
    };
    let quoted: String = value.chars().take(QUOTED_MAX).collect();
    Some(format!("{attribute}: {quoted:?} {meaning}; {advice}"))
}

/// Returns the warning for assignments that were joined by a comma, as in `rack=r3,u=7`.
fn joined_assignment(attribute: &str, value: &str) -> Option<String> {
    let (first, rest) = value.split_once(',')?;
    // A list of pairs, a noderange with conditions or a secret may contain anything.
    if first.contains('=') || matches!(attribute, NODES | NODERANGE) || schema::is_sealed(attribute) {
        return None;
    }
    let mut names = rest.split(',').filter_map(|item| Some(item.split_once('=')?.0));
    let name = names.find(|name| schema::is_known(schema::resolve(name)))?;
    Some(format!("{attribute}: the value includes \",{name}=\"; to set several attributes, separate them with spaces"))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_an_unrecognized_attribute_value_gets_a_warning() {
        let method = |value| warning("hardwaremanagement.method", value);
        assert!(method("redfsh").is_some_and(|text| text.ends_with("did you mean redfish?")));
        assert!(method("proxmox").is_some_and(|text| text.ends_with("the usual values are ipmi, redfish")));
        for value in ["", "ipmi", "Redfish", "{custom.method}"] {
            assert_eq!(method(value), None, "{value}");
        }
        assert_eq!(warning("custom.method", "redfsh"), None);
    }

    #[test]
    fn assignments_that_are_joined_by_a_comma_get_a_warning() {
        assert!(joined_assignment("location.rack", "r3,u=7").is_some_and(|text| text.contains(",u=")));
        for (attribute, value) in [
            ("custom.tags", "a,b,size=7"),
            ("custom.place", "rack=3,u=7"),
            ("noderange", "compute,rack=3"),
            ("secret.hardwaremanagementpassword", "x,u=7"),
        ] {
            assert_eq!(joined_assignment(attribute, value), None, "{value}");
        }
    }
}
