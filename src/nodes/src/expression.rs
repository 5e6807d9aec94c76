//! Attribute expressions: templates that are evaluated for each node, such as `10.0.0.{n1+100}`.
//!
//! | expression | result for the node `b1o2r30u4` |
//! |---|---|
//! | `{node}`, `{n1}`, `{n3}`, `{n0}` | its name; the first, third and last number in the name |
//! | `{location.u}` | another attribute of the node |
//! | `{(n1-1)/42+1}` | integer arithmetic with `+ - * / % << >> & ^ \|` and parentheses |
//! | `{node[0:2]}`, `{node[-1]}` | a substring, indexed from 0; a negative index counts from the end |
//! | `{node.upper()}` | also `lower()`, `replace('a','b')`, `block_number(42)`, `block_offset(42)` |
//! | `{n1:02x}` | a format specification as in Python |
//! | `{{`, `}}` | literal braces |
//!
//! Evaluation always terminates quickly with a value or an error: there are no loops, and all sizes are limited.

mod confluent;
mod evaluate;
mod format;
mod parse;

use format::Format;

use super::parsing::Excerpt;

pub use evaluate::Failure;
pub(crate) use evaluate::{WORK_BYTES_MAX, Work};

/// Maximum number of terms between two braces.
const TERMS_MAX: usize = 64;
/// Maximum number of function calls and substrings between two braces. Each one nests the term one level deeper.
const SUFFIXES_MAX: usize = 64;
/// Maximum number of terms, function calls and substrings in one value.
const VALUE_TERMS_MAX: usize = 1_024;
/// Maximum nesting of parentheses and brackets.
const DEPTH_MAX: usize = 16;

/// A value that contains expressions.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Expression(Vec<Part>);

#[derive(Clone, Debug, PartialEq, Eq)]
enum Part {
    Text(String),
    Field(Term, Format),
}

/// The contents of braces, and the parts of them.
#[derive(Clone, Debug, PartialEq, Eq)]
enum Term {
    Number(i128),
    Text(String),
    /// The name of the node.
    Node,
    /// A number in the name of the node, from 1; 0 is the last one.
    NumberOfNode(usize),
    Attribute(String),
    Negative(Box<Term>),
    Binary(Operator, Box<Term>, Box<Term>),
    /// One character of a text.
    Letter(Box<Term>, Box<Term>),
    /// The characters of a text from the first number up to the second.
    Slice(Box<Term>, Option<Box<Term>>, Option<Box<Term>>),
    Call(Function, Box<Term>, Vec<Term>),
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Operator {
    Add,
    Subtract,
    Multiply,
    Divide,
    Remainder,
    ShiftLeft,
    ShiftRight,
    And,
    ExclusiveOr,
    Or,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Function {
    Upper,
    Lower,
    Replace,
    BlockNumber,
    BlockOffset,
}

/// The reason why a text is not a valid expression. It prints as the problem, the text, and a caret below the position.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[error("column {}: {problem}\n{place}", place.column)]
pub struct ExpressionError {
    /// The position of the error.
    pub place: Excerpt,
    /// A description of the error at that position.
    pub problem: String,
}

/// Returns whether a value may be an expression. Searching for each brace separately is much faster than searching for
/// both at once.
pub fn has_braces(text: &str) -> bool {
    text.contains('{') || text.contains('}')
}

impl Expression {
    /// Parses a value; none when it is plain text.
    ///
    /// # Errors
    /// [`ExpressionError`] when braces do not match or their contents are not an expression.
    pub fn parse(text: &str) -> Result<Option<Self>, ExpressionError> {
        if is_plain(text) { Ok(None) } else { parse::parse(text).map(|parts| Some(Self(parts))) }
    }

    /// Returns the value that stands for exactly this text.
    pub fn literal(text: String) -> String {
        // A text that cannot be parsed as an expression is plain text anyway.
        if matches!(Self::parse(&text), Ok(Some(_))) { Self::escape(text) } else { text }
    }

    /// Like [`Self::literal`], but the result is also valid as a typed value.
    pub fn escape(text: String) -> String {
        if is_plain(&text) { text } else { double_braces(&text) }
    }

    /// Returns the text if it is the same for every node; none when there is something to compute.
    pub fn text(&self) -> Option<String> {
        let texts = self.0.iter().map(|part| match part {
            Part::Text(text) => Some(text.as_str()),
            Part::Field(Term::Text(text), format) if format.is_plain() => Some(text.as_str()),
            Part::Field(..) => None,
        });
        texts.collect()
    }

    /// Returns whether the value depends on the node: on its name or on its attributes.
    pub fn depends_on_node(&self) -> bool {
        self.0.iter().any(|part| matches!(part, Part::Field(term, _) if term.depends_on_node()))
    }

    /// Returns the attributes on which the value depends.
    pub fn attributes(&self) -> Vec<&str> {
        let mut found = Vec::new();
        let fields = self.0.iter().filter_map(|part| if let Part::Field(term, _) = part { Some(term) } else { None });
        fields.for_each(|term| term.attributes(&mut found));
        found
    }
}

impl Term {
    fn depends_on_node(&self) -> bool {
        match self {
            Self::Number(_) | Self::Text(_) => false,
            Self::Node | Self::NumberOfNode(_) | Self::Attribute(_) => true,
            Self::Negative(term) => term.depends_on_node(),
            Self::Binary(_, left, right) | Self::Letter(left, right) => {
                left.depends_on_node() || right.depends_on_node()
            }
            Self::Slice(text, from, to) => {
                [from, to].into_iter().flatten().chain([text]).any(|term| term.depends_on_node())
            }
            Self::Call(_, term, arguments) => term.depends_on_node() || arguments.iter().any(Self::depends_on_node),
        }
    }

    fn attributes<'a>(&'a self, found: &mut Vec<&'a str>) {
        let mut each = |terms: &[&'a Self]| terms.iter().for_each(|term| term.attributes(found));
        match self {
            Self::Number(_) | Self::Text(_) | Self::Node | Self::NumberOfNode(_) => {}
            Self::Attribute(name) => found.push(name),
            Self::Negative(term) => each(&[term]),
            Self::Binary(_, left, right) | Self::Letter(left, right) => each(&[left, right]),
            Self::Slice(text, from, to) => {
                each(&[text]);
                each(&[from, to].into_iter().flatten().map(|term| &**term).collect::<Vec<_>>());
            }
            Self::Call(_, term, arguments) => {
                each(&[term]);
                each(&arguments.iter().collect::<Vec<_>>());
            }
        }
    }
}

fn double_braces(text: &str) -> String {
    // Double braces before a space would pass for a template of Ansible, and stay double.
    text.replace('{', "{{").replace('}', "}}").replace("{{ ", "{{{' '}")
}

/// Returns whether a value is plain text in spite of its braces.
///
/// Data of other tools stays unchanged: JSON with objects, and Ansible templates with a space after the double braces.
fn is_plain(text: &str) -> bool {
    if !has_braces(text) || text.contains("{{ ") || text.contains("{% ") {
        return true;
    }
    match text.trim_start().split_at_checked(1) {
        Some(("{", inner)) => {
            inner.trim_start().starts_with('"') && serde_json::from_str::<serde::de::IgnoredAny>(text).is_ok()
        }
        Some(("[", _)) => serde_json::from_str(text).is_ok_and(|list| has_object(&list)),
        _ => false,
    }
}

fn has_object(json: &serde_json::Value) -> bool {
    json.is_object() || json.as_array().is_some_and(|items| items.iter().any(has_object))
}

#[cfg(test)]
mod tests;
