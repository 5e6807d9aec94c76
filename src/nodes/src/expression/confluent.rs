//! Translates attribute expressions for export to Confluent, and detects those that it cannot parse.
//!
//! Confluent splits the text with Python's formatter, which ends a field at the first brace or colon, even within
//! quotes. Then it parses the field as a Python expression.

use std::fmt;

use super::{Expression, Function, Operator, Part, Term};
use crate::schema;

/// Maximum length in bytes of a format in Confluent.
const FORMAT_BYTES_MAX: usize = 8;
/// Words that cannot be part of a name in Python.
const KEYWORDS: [&str; 35] = [
    "False", "None", "True", "and", "as", "assert", "async", "await", "break", "class", "continue", "def", "del",
    "elif", "else", "except", "finally", "for", "from", "global", "if", "import", "in", "is", "lambda", "nonlocal",
    "not", "or", "pass", "raise", "return", "try", "while", "with", "yield",
];

impl Expression {
    /// Returns the expression for Confluent, given the text that was typed; none when Confluent cannot parse it.
    /// Confluent refuses a whole dump if it contains such an expression.
    pub fn for_confluent(&self, typed: &str) -> Option<String> {
        let is_known = self.0.iter().all(|part| match part {
            Part::Text(_) => true,
            Part::Field(term, format) => {
                // In Confluent, digits in a substring are a number, and this format is an error.
                let is_error = format.is_for_text() && term.cuts_out();
                format.typed.len() <= FORMAT_BYTES_MAX
                    && !format.has_brace()
                    && !is_error
                    && term.is_known_to_confluent()
            }
        });
        // In Confluent a space after the brace is an error, and so is a short name if the attribute is not set.
        let is_alike = !typed.contains("{ ") && !typed.contains("bmc");
        is_known.then(|| if is_alike { typed.to_owned() } else { self.to_string() })
    }
}

impl fmt::Display for Expression {
    /// Formats the expression with the full names of attributes.
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        self.0.iter().try_for_each(|part| match part {
            Part::Text(text) => f.write_str(&super::double_braces(text)),
            Part::Field(term, format) if format.typed.is_empty() => write!(f, "{{{term}}}"),
            Part::Field(term, format) => write!(f, "{{{term}:{}}}", format.typed),
        })
    }
}

impl fmt::Display for Term {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let end = |term: &Option<Box<Self>>| term.as_ref().map_or_else(String::new, |term| term.to_string());
        match self {
            Self::Number(number) => write!(f, "{number}"),
            Self::Text(text) if text.contains('\'') => write!(f, "\"{text}\""),
            Self::Text(text) => write!(f, "'{text}'"),
            Self::Node => f.write_str("node"),
            Self::NumberOfNode(place) => write!(f, "n{place}"),
            Self::Attribute(name) => f.write_str(name),
            Self::Negative(term) => write!(f, "(-{term})"),
            Self::Binary(operator, left, right) => write!(f, "({left}{}{right})", operator.sign()),
            Self::Letter(text, at) => write!(f, "{text}[{at}]"),
            Self::Slice(text, from, to) => write!(f, "{text}[{}:{}]", end(from), end(to)),
            Self::Call(function, term, arguments) => {
                let arguments: Vec<String> = arguments.iter().map(Self::to_string).collect();
                write!(f, "{term}.{}({})", function.name(), arguments.join(","))
            }
        }
    }
}

impl Operator {
    const fn sign(self) -> &'static str {
        match self {
            Self::Add => "+",
            Self::Subtract => "-",
            Self::Multiply => "*",
            Self::Divide => "/",
            Self::Remainder => "%",
            Self::ShiftLeft => "<<",
            Self::ShiftRight => ">>",
            Self::And => "&",
            Self::ExclusiveOr => "^",
            Self::Or => "|",
        }
    }
}

impl Function {
    const fn name(self) -> &'static str {
        match self {
            Self::Upper => "upper",
            Self::Lower => "lower",
            Self::Replace => "replace",
            Self::BlockNumber => "block_number",
            Self::BlockOffset => "block_offset",
        }
    }
}

impl Term {
    fn is_known_to_confluent(&self) -> bool {
        let is_known = |term: &Option<Box<Self>>| term.as_ref().is_none_or(|term| term.is_known_to_confluent());
        match self {
            Self::Number(_) | Self::Node | Self::NumberOfNode(_) => true,
            Self::Text(text) => !text.contains(['{', '}', ':', '!', '[', ']', '\\']),
            // In Confluent a dash is a minus, and no word of a name starts with a digit.
            Self::Attribute(name) => {
                !schema::is_unknown_to_confluent(name)
                    && !name.contains('-')
                    && !name.split('.').any(|word| word.as_bytes()[0].is_ascii_digit() || KEYWORDS.contains(&word))
            }
            Self::Negative(term) => term.is_number() && term.is_known_to_confluent(),
            Self::Binary(_, left, right) | Self::Letter(left, right) => {
                left.is_known_to_confluent() && right.is_known_to_confluent()
            }
            Self::Slice(text, from, to) => text.is_known_to_confluent() && is_known(from) && is_known(to),
            Self::Call(_, text, arguments) => {
                text.is_known_to_confluent() && arguments.iter().all(Self::is_known_to_confluent)
            }
        }
    }

    /// Returns whether it is always a number, whatever the attributes contain.
    fn is_number(&self) -> bool {
        match self {
            Self::Number(_) | Self::NumberOfNode(_) | Self::Binary(..) => true,
            Self::Negative(term) => term.is_number(),
            Self::Call(function, ..) => matches!(function, Function::BlockNumber | Function::BlockOffset),
            _ => false,
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[track_caller]
    fn written(text: &str) -> Option<String> {
        Expression::parse(text).expect(text).expect(text).for_confluent(text)
    }

    #[test]
    fn an_expression_that_python_parses_identically_is_unchanged() {
        for text in [
            "10.0.0.{n1+100}/16",
            "{{x}} {node}",
            "{node[0:2]}{node[-1]}{custom.tag.replace('-','_').upper()}",
            "{n1:*>6}{n3.block_number(8):02d}{-n1}{-(location.u+1)}",
            "{net.eth0.switch}",
        ] {
            assert_eq!(written(text).as_deref(), Some(text));
        }
    }

    #[test]
    fn aliases_and_spaces_are_rewritten_for_confluent() {
        for (text, expected) in [
            ("bmc-{bmc}", "bmc-{hardwaremanagement.manager}"),
            ("x{ (n1-1)/42+1:02d}", "x{(((n1-1)/42)+1):02d}"),
            (
                "{bmc[:-n2].replace('.', \"'\")}{-n1|location.u[1]}",
                "{hardwaremanagement.manager[:(-n2)].replace('.',\"'\")}{((-n1)|location.u[1])}",
            ),
        ] {
            assert_eq!(written(text).as_deref(), Some(expected));
        }
    }

    #[test]
    fn an_expression_that_python_parses_differently_is_not_exported() {
        for text in [
            "{node.replace('n','a:b')}",
            "{node.replace('n','}')}",
            "{node.replace('!','')}",
            "{n1:>0000000012}",
            "{n1:}>4}",
            "{-location.u}",
            "{custom.burn-in}",
            "{net.0.switch}",
            "{custom.class}",
            "{collective.failback}",
        ] {
            assert_eq!(written(text), None, "{text}");
        }
    }
}
