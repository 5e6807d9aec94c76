//! Validated name types for members, nodes, groups, sites and attributes, and their natural sort order (`n2` before
//! `n10`).

use std::cmp::Ordering;
use std::fmt;
use std::str::FromStr;

use minicbor::decode::{Decoder, Error as DecodeError};
use minicbor::encode::{Encoder, Error as EncodeError, Write};
use minicbor::{Decode, Encode};
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};
use smol_str::SmolStr;

/// The maximum length of a member or group name, in bytes.
pub const NAME_BYTES_MAX: usize = 63;
/// The maximum length of a node name, in bytes: that of a host name.
pub const NODE_NAME_BYTES_MAX: usize = 253;
/// The maximum length of an attribute name, in bytes.
pub const ATTRIBUTE_NAME_BYTES_MAX: usize = 128;

/// A text that is not a valid name.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[error("{text:?} is not a valid {kind} name: {rule}")]
pub struct NameError {
    /// The kind of name: `member`, `node`, `group`, `site` or `attribute`.
    pub kind: &'static str,
    /// The text, cut to 80 characters.
    pub text: String,
    /// The rule it breaks.
    pub rule: &'static str,
}

const SIMPLE_RULE: &str =
    "it must be 1 to 63 letters, digits, dots, dashes or underscores and start with a letter or digit";
const NODE_RULE: &str =
    "it must be 1 to 253 letters, digits, dots, dashes or underscores and start with a letter or digit";
const ATTRIBUTE_RULE: &str = "it must be words of letters, digits, dashes and underscores joined by dots, \
    such as custom.owner, at most 128 bytes";

fn is_simple(text: &str) -> bool {
    text.len() <= NAME_BYTES_MAX && is_node(text)
}

fn is_node(text: &str) -> bool {
    (1..=NODE_NAME_BYTES_MAX).contains(&text.len())
        && text.as_bytes()[0].is_ascii_alphanumeric()
        && text.bytes().all(|byte| byte.is_ascii_alphanumeric() || matches!(byte, b'.' | b'_' | b'-'))
}

fn is_attribute(text: &str) -> bool {
    text.len() <= ATTRIBUTE_NAME_BYTES_MAX
        && text.starts_with(|first: char| first.is_ascii_alphabetic())
        && text.as_bytes().split(|byte| *byte == b'.').all(|word| {
            !word.is_empty() && word.iter().all(|byte| byte.is_ascii_alphanumeric() || matches!(byte, b'_' | b'-'))
        })
}

/// Compares names in natural order: runs of digits by their value, the rest by bytes. `n2` comes before `n10`.
///
/// The order is total: names that differ only in leading zeros are ordered by their bytes.
pub fn natural_cmp(left: &str, right: &str) -> Ordering {
    let (mut l, mut r) = (left.as_bytes(), right.as_bytes());
    let same = common_prefix(l, r);
    if same == l.len() && same == r.len() {
        return Ordering::Equal;
    }
    // Most names differ in numbers of equal length, as `n2` and `n7`, or outside of numbers. Then the first different
    // byte decides.
    let (end_l, end_r) = (end_of_digits(l, same), end_of_digits(r, same));
    if end_l == end_r && same < l.len() && same < r.len() {
        return l[same].cmp(&r[same]);
    }
    // Without leading zeros, the longer number is the greater one.
    let mut start = same;
    while start > 0 && l[start - 1].is_ascii_digit() {
        start -= 1;
    }
    if end_l != end_r && end_l.min(end_r) > start && l[start] != b'0' && r[start] != b'0' {
        return end_l.cmp(&end_r);
    }
    while let (Some(a), Some(b)) = (l.first(), r.first()) {
        let step = if a.is_ascii_digit() && b.is_ascii_digit() {
            let (digits_l, rest_l) = split_digits(l);
            let (digits_r, rest_r) = split_digits(r);
            (l, r) = (rest_l, rest_r);
            digits_l.len().cmp(&digits_r.len()).then_with(|| digits_l.cmp(digits_r))
        } else {
            let step = a.cmp(b);
            (l, r) = (&l[1..], &r[1..]);
            step
        };
        if step != Ordering::Equal {
            return step;
        }
    }
    l.len().cmp(&r.len()).then_with(|| left.cmp(right))
}

/// Returns the length of the common prefix of two strings. Compares eight bytes at a time: a member with thousands of
/// nodes compares their names all the time.
fn common_prefix(left: &[u8], right: &[u8]) -> usize {
    let mut same = 0;
    while let (Some(a), Some(b)) = (left[same..].first_chunk::<8>(), right[same..].first_chunk::<8>()) {
        let difference = u64::from_le_bytes(*a) ^ u64::from_le_bytes(*b);
        if difference != 0 {
            return same + difference.trailing_zeros() as usize / 8;
        }
        same += 8;
    }
    while same < left.len() && same < right.len() && left[same] == right[same] {
        same += 1;
    }
    same
}

/// Returns the first place from `at` on that has no digit.
fn end_of_digits(text: &[u8], mut at: usize) -> usize {
    while at < text.len() && text[at].is_ascii_digit() {
        at += 1;
    }
    at
}

/// Splits off the leading run of digits, without its leading zeros.
fn split_digits(text: &[u8]) -> (&[u8], &[u8]) {
    let end = end_of_digits(text, 0);
    let zeros = text[..end].iter().take_while(|byte| **byte == b'0').count();
    (&text[zeros..end], &text[end..])
}

/// Decodes a name without allocating a string for it.
struct NameVisitor<T>(fn(&str) -> Result<T, NameError>);

impl<T> serde::de::Visitor<'_> for NameVisitor<T> {
    type Value = T;

    fn expecting(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        formatter.write_str("a string")
    }

    fn visit_str<E: serde::de::Error>(self, text: &str) -> Result<T, E> {
        self.0(text).map_err(E::custom)
    }
}

macro_rules! name {
    ($(#[$doc:meta])* $type:ident, $kind:literal, $check:ident, $rule:ident) => {
        $(#[$doc])*
        ///
        /// Cheap to clone, and stored inline if it is short. Ordered naturally: `n2` before `n10`.
        #[derive(Clone, PartialEq, Eq, Hash, JsonSchema)]
        #[serde(try_from = "String", into = "String")]
        #[schemars(inline, description = "")]
        pub struct $type(SmolStr);

        impl $type {
            /// Validates a text and makes a name of it.
            ///
            /// [`NameError`] names the rule that the text breaks.
            pub fn new(text: &str) -> Result<Self, NameError> {
                if $check(text) {
                    Ok(Self(text.into()))
                } else {
                    Err(NameError { kind: $kind, text: text.chars().take(80).collect(), rule: $rule })
                }
            }

            /// Returns the name as text.
            pub fn as_str(&self) -> &str {
                &self.0
            }
        }

        impl fmt::Display for $type {
            fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
                f.pad(&self.0)
            }
        }

        impl fmt::Debug for $type {
            fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
                f.write_str(&self.0)
            }
        }

        impl PartialOrd for $type {
            fn partial_cmp(&self, other: &Self) -> Option<Ordering> {
                Some(self.cmp(other))
            }
        }

        impl Ord for $type {
            fn cmp(&self, other: &Self) -> Ordering {
                natural_cmp(&self.0, &other.0)
            }
        }

        impl FromStr for $type {
            type Err = NameError;

            fn from_str(text: &str) -> Result<Self, NameError> {
                Self::new(text)
            }
        }

        impl TryFrom<String> for $type {
            type Error = NameError;

            fn try_from(text: String) -> Result<Self, NameError> {
                Self::new(&text)
            }
        }

        impl From<$type> for String {
            fn from(name: $type) -> Self {
                name.0.into()
            }
        }

        impl AsRef<str> for $type {
            fn as_ref(&self) -> &str {
                &self.0
            }
        }

        impl Serialize for $type {
            fn serialize<S: serde::Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
                serializer.serialize_str(&self.0)
            }
        }

        impl<'de> Deserialize<'de> for $type {
            fn deserialize<D: serde::Deserializer<'de>>(deserializer: D) -> Result<Self, D::Error> {
                deserializer.deserialize_str(NameVisitor(Self::new))
            }
        }

        impl<C> Encode<C> for $type {
            fn encode<W: Write>(&self, e: &mut Encoder<W>, _: &mut C) -> Result<(), EncodeError<W::Error>> {
                e.str(&self.0)?;
                Ok(())
            }
        }

        impl<'b, C> Decode<'b, C> for $type {
            fn decode(d: &mut Decoder<'b>, _: &mut C) -> Result<Self, DecodeError> {
                Self::new(d.str()?).map_err(|_| DecodeError::message(concat!("invalid ", $kind, " name")))
            }
        }
    };
}

name!(
    /// The name of a member, such as `mgt1`; unique in a roster.
    MemberName,
    "member",
    is_simple,
    SIMPLE_RULE
);
name!(
    /// The name of a managed machine, such as `n17`.
    NodeName,
    "node",
    is_node,
    NODE_RULE
);
name!(
    /// The name of a group of nodes, such as `rack1`.
    GroupName,
    "group",
    is_simple,
    SIMPLE_RULE
);
name!(
    /// The name of a site, such as `north`; unique in a roster.
    SiteName,
    "site",
    is_simple,
    SIMPLE_RULE
);
name!(
    /// The name of an attribute, such as `custom.owner`.
    AttributeName,
    "attribute",
    is_attribute,
    ATTRIBUTE_RULE
);

impl MemberName {
    /// Returns the node name that labels a member's own responses, which use the format of action results.
    pub fn as_node(&self) -> NodeName {
        NodeName(self.0.clone())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn names_are_validated_on_construction() {
        for good in ["n1", "mgt-1.site_a", "9lives", &"a".repeat(63)] {
            assert!(NodeName::new(good).is_ok() && GroupName::new(good).is_ok(), "{good}");
        }
        for bad in ["", "-n1", ".x", "n 1", "n\0", "é", &"a".repeat(254), "a/b", "_x"] {
            assert!(NodeName::new(bad).is_err() && GroupName::new(bad).is_err(), "{bad}");
        }
        for long in [64, 253].map(|length| "a".repeat(length)) {
            assert!(NodeName::new(&long).is_ok() && GroupName::new(&long).is_err() && MemberName::new(&long).is_err());
        }
        for good in ["custom.owner", "id.index", "net.eth0.ipv4_address", "groups"] {
            assert!(AttributeName::new(good).is_ok(), "{good}");
        }
        for bad in ["", ".x", "x.", "x..y", "1x", "a b", "a\0b"] {
            assert!(AttributeName::new(bad).is_err(), "{bad}");
        }
    }

    #[test]
    fn order_is_natural_and_total() {
        let long = ["rack-of-hall-7.n12", "rack-of-hall-7.n9", "rack-of-hall-70.n1", "rack-of-hall-7"];
        let short = ["n10", "n2", "n02", "n1", "a", "n", "n1a", "n1-1", "n11", "n010", "n100", "na"];
        let mut names: Vec<_> = long.into_iter().chain(short).map(|text| NodeName::new(text).expect("valid")).collect();
        names.sort();
        let sorted: Vec<_> = names.iter().map(NodeName::as_str).collect();
        assert_eq!(sorted[..12], ["a", "n", "n1", "n1-1", "n1a", "n02", "n2", "n010", "n10", "n11", "n100", "na"]);
        assert_eq!(sorted[12..], ["rack-of-hall-7", "rack-of-hall-7.n9", "rack-of-hall-7.n12", "rack-of-hall-70.n1"]);
        for (place, name) in names.iter().enumerate() {
            for (other_place, other) in names.iter().enumerate() {
                assert_eq!(name.cmp(other), place.cmp(&other_place), "{name} and {other}");
            }
        }
    }
}
