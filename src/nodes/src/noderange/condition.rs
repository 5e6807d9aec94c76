//! The predicates of a noderange: regular expressions on names, and attribute comparisons such as `location.rack=2`.

use regex::bytes::{Regex, RegexBuilder};

use super::confluent::is_word;
use crate::attributes::GROUPS;
use crate::schema::{self, Values};

/// Maximum length of a pattern in bytes.
const PATTERN_BYTES_MAX: usize = 1_024;
/// Maximum size of a compiled pattern in bytes.
const COMPILED_BYTES_MAX: usize = 1 << 20;
/// The compiled size from which a pattern is large. Compiling one, such as `\w{15}`, takes milliseconds.
const LARGE_BYTES: usize = 128 << 10;
/// Maximum size of a compiled ASCII pattern in bytes.
const ASCII_BYTES_MAX: usize = 16 << 10;
/// Maximum nesting of groups in a pattern.
const NESTED_MAX: u32 = 32;

/// A regular expression that may match anywhere in a text.
#[derive(Clone, Debug)]
pub(super) struct Pattern {
    regex: Regex,
    pub(super) is_large: bool,
}

impl Pattern {
    /// Parses a regular expression. A slash at the end, as xCAT users write it, is ignored.
    pub(super) fn new(text: &str) -> Result<Self, String> {
        let mut builder = builder(text)?;
        let built = builder.size_limit(LARGE_BYTES).build();
        let is_large = matches!(built, Err(regex::Error::CompiledTooBig(_)));
        let built = if is_large { builder.size_limit(COMPILED_BYTES_MAX).build() } else { built };
        built.map(|regex| Self { regex, is_large }).map_err(invalid)
    }

    /// Parses a small regular expression without Unicode, which names do not contain. Ignoring the letter case of one
    /// Unicode class takes milliseconds.
    pub(super) fn ascii(text: &str) -> Result<Self, String> {
        let mut flags = text.split("(?").skip(1).flat_map(|rest| rest.chars().take_while(char::is_ascii_alphabetic));
        if flags.any(|flag| flag == 'u') {
            return Err("a pattern for members cannot have the flag u".to_owned());
        }
        let built = builder(text)?.unicode(false).size_limit(ASCII_BYTES_MAX).build();
        built.map(|regex| Self { regex, is_large: false }).map_err(invalid)
    }

    /// Returns whether a text matches.
    pub(super) fn fits(&self, text: &str) -> bool {
        self.regex.is_match(text.as_bytes())
    }

    /// Returns the pattern if Confluent parses it as one word.
    pub(super) fn for_confluent(&self) -> Option<&str> {
        Some(self.regex.as_str()).filter(|text| is_word(text))
    }
}

fn builder(text: &str) -> Result<RegexBuilder, String> {
    if text.is_empty() {
        return Err("expected a pattern, such as ~^n1".to_owned());
    }
    if text.len() > PATTERN_BYTES_MAX {
        return Err(format!("a pattern is limited to {PATTERN_BYTES_MAX} bytes"));
    }
    let mut builder = RegexBuilder::new(text.strip_suffix('/').unwrap_or(text));
    builder.nest_limit(NESTED_MAX);
    Ok(builder)
}

fn invalid(error: regex::Error) -> String {
    let message = error.to_string();
    let cause = message.rsplit("error: ").next().unwrap_or_default().trim();
    format!("invalid regular expression: {cause}")
}

/// A comparison of an attribute, such as `location.rack=2`.
#[derive(Clone, Debug)]
pub struct Comparison {
    /// The full name of the attribute, or a pattern with `*`.
    attribute: String,
    wanted: Wanted,
    /// Whether it selects those that do not match.
    is_negated: bool,
}

#[derive(Clone, Debug)]
enum Wanted {
    Value(String),
    /// A truth value, in any spelling.
    Truth(String, bool),
    Pattern(Pattern),
}

impl Comparison {
    /// Creates a comparison. An error contains whether the value is wrong, or else the attribute, and the reason.
    pub(super) fn new(name: &str, sign: &str, value: &str) -> Result<Self, (bool, String)> {
        let attribute = schema::resolve(name);
        let is_wild = attribute.contains('*');
        if schema::is_sealed(attribute) {
            return Err((false, format!("{attribute} is a secret and cannot be compared")));
        }
        let is_known = if is_wild { schema::is_pattern_known(attribute) } else { schema::is_known(attribute) };
        if !is_known {
            let own = || match name {
                "name" | "node" => "; write the name of a node without it".to_owned(),
                _ => format!("; for a custom attribute, write custom.{name}"),
            };
            let advice = schema::meant_attribute(name).map_or_else(own, |near| format!("; did you mean {near}?"));
            return Err((false, format!("unknown attribute {name}{advice}")));
        }
        let wanted = if sign.ends_with('~') {
            // xCAT users write the pattern between slashes.
            let text = value.strip_prefix('/').filter(|rest| rest.ends_with('/')).unwrap_or(value);
            Wanted::Pattern(Pattern::new(text).map_err(|problem| (true, problem))?)
        } else {
            let is_truth = schema::definition(attribute).is_some_and(|found| found.values == Values::Boolean);
            match schema::boolean(value) {
                Some(truth) if is_truth => Wanted::Truth(value.to_owned(), truth),
                _ => Wanted::Value(value.to_owned()),
            }
        };
        Ok(Self { attribute: attribute.to_owned(), wanted, is_negated: sign.starts_with('!') })
    }

    /// Returns the name of the attribute. If it contains `*`, it matches several attributes.
    pub fn attribute(&self) -> &str {
        &self.attribute
    }

    /// Returns whether a value is compared with one text, and not with a pattern.
    pub fn is_exact(&self) -> bool {
        !matches!(self.wanted, Wanted::Pattern(_))
    }

    /// Returns whether it selects the nodes that do not match.
    pub(super) const fn is_negated(&self) -> bool {
        self.is_negated
    }

    /// Returns the text that values must equal; none for a pattern or a truth value.
    pub(super) fn value(&self) -> Option<&str> {
        if let Wanted::Value(value) = &self.wanted { Some(value) } else { None }
    }

    /// Returns whether it has a pattern that is expensive to compile.
    pub(super) const fn is_large(&self) -> bool {
        matches!(&self.wanted, Wanted::Pattern(pattern) if pattern.is_large)
    }

    /// Returns the group whose nodes it selects or excludes.
    pub(super) fn group(&self) -> Option<&str> {
        match &self.wanted {
            Wanted::Value(name) if self.attribute == GROUPS => Some(name),
            _ => None,
        }
    }

    /// Returns the comparison in Confluent's syntax, if it has the same meaning there.
    pub(super) fn for_confluent(&self) -> Option<String> {
        let Self { attribute, wanted, is_negated } = self;
        let (sign, value) = match (wanted, is_negated) {
            (Wanted::Value(value) | Wanted::Truth(value, _), _) => {
                (if *is_negated { "!=" } else { "==" }, Some(value.as_str()).filter(|value| is_word(value)))
            }
            (Wanted::Pattern(pattern), false) => ("=~", pattern.for_confluent()),
            (Wanted::Pattern(pattern), true) => ("!~", pattern.for_confluent()),
        };
        // In Confluent numbers, lists and booleans are not texts, and a node with any such attribute also has a blank
        // one.
        let is_text =
            !matches!(schema::definition(attribute).map(|found| found.values), Some(Values::Boolean | Values::Groups))
                && attribute != "id.index";
        let is_clear = !attribute.contains('*') || !self.accepts([]);
        if !is_text || !is_clear || schema::is_unknown_to_confluent(attribute) {
            return None;
        }
        value.map(|value| format!("{attribute}{sign}{value}"))
    }

    /// Returns whether these values match. A missing value counts as blank.
    pub fn accepts<'v>(&self, values: impl IntoIterator<Item = &'v str>) -> bool {
        let fits = |value: &str| match &self.wanted {
            Wanted::Value(wanted) => wanted == value,
            Wanted::Truth(_, truth) => schema::boolean(value) == Some(*truth),
            Wanted::Pattern(pattern) => pattern.fits(value),
        };
        let mut values = values.into_iter().peekable();
        let found = if values.peek().is_none() { fits("") } else { values.any(fits) };
        found != self.is_negated
    }
}
