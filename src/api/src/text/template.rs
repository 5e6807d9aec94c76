//! Texts with expressions in braces, which are evaluated for each node.
//!
//! A command line is split into words before its expressions are evaluated, so a value can never add an argument.

use std::borrow::Cow;

use collective_nodes::attributes::{EVERYTHING, GROUPS};
use collective_nodes::expression::Expression;

use crate::{EntityAttributes, ErrorCode, Refusal};

/// Stands for a part that must pass through the splitting unchanged. No argument of a program can contain it.
const PLACEHOLDER: char = '\0';
/// The characters that are special to the library which splits words, but not to Confluent.
const ONLY_SPECIAL_IN_SHELLS: [char; 3] = ['#', '$', '`'];
/// The maximum number of closing braces that are tried as the end of an expression. Others are within its quotes.
const ENDS_MAX: usize = 8;
/// The maximum length of the text for one node, in bytes.
const FILLED_BYTES_MAX: usize = 1 << 20;

/// A text in which `{{` and `}}` are literal braces, and other braces enclose expressions.
#[derive(Clone, Debug, Default)]
pub struct Template(Vec<Part>);

#[derive(Clone, Debug)]
enum Part {
    Character(char),
    Value(Expression),
}

/// A template as it is evaluated for one node.
#[derive(Debug, Default)]
pub struct Filled {
    /// The text with the values.
    pub text: String,
    /// Whether a value in it has a character that a shell would interpret.
    pub has_special_value: bool,
    /// Whether it starts with a dash that comes from a value.
    pub resembles_option: bool,
}

impl Template {
    /// Returns a template without expressions.
    pub fn literal(text: &str) -> Self {
        Self(text.chars().map(Part::Character).collect())
    }

    /// Finds the expressions in a text.
    pub fn parse(text: &str) -> Result<Self, Refusal> {
        let mut parts = Vec::new();
        let mut rest = text;
        while let Some(first) = rest.chars().next() {
            let (part, length) = match first {
                _ if rest.starts_with("{{") || rest.starts_with("}}") => (Part::Character(first), 2),
                '{' | '}' => leading_expression(rest)?,
                _ => (Part::Character(first), first.len_utf8()),
            };
            parts.push(part);
            rest = &rest[length..];
        }
        Ok(Self(parts))
    }

    /// Parses the other name of a node: an expression, or else a suffix of its name.
    pub fn substitute_name(text: &str) -> Result<Self, Refusal> {
        if text.contains('{') { Self::parse(text) } else { Self::parse(&format!("{{node}}{text}")) }
    }

    /// Splits the text into words at blanks, with the quotes and backslashes of a shell.
    pub fn split(self) -> Result<Vec<Self>, Refusal> {
        let mut outline = String::new();
        let mut protected = Vec::new();
        for part in self.0 {
            match part {
                Part::Character(character) if !ONLY_SPECIAL_IN_SHELLS.contains(&character) => outline.push(character),
                part => {
                    outline.push(PLACEHOLDER);
                    protected.push(part);
                }
            }
        }

        let unclosed = || Refusal::new(ErrorCode::Usage, "a quote is not closed, or a backslash ends the text", "");
        let words = shlex::split(&outline).ok_or_else(unclosed)?;
        let mut protected = protected.into_iter();
        let mut restore = |it| if it == PLACEHOLDER { protected.next() } else { Some(Part::Character(it)) };
        Ok(words.iter().map(|word| Self(word.chars().filter_map(&mut restore).collect())).collect())
    }

    /// Evaluates the template for a node that was read with the [`Self::attributes`].
    pub fn fill(&self, node: &EntityAttributes) -> Result<Filled, Refusal> {
        let mut filled = Filled::default();
        for part in &self.0 {
            match part {
                Part::Character(character) => filled.text.push(*character),
                Part::Value(expression) => {
                    let value = evaluate(expression, node)?;
                    filled.has_special_value |= !value.chars().all(is_plain);
                    filled.resembles_option |= filled.text.is_empty() && value.starts_with('-');
                    filled.text.push_str(&value);
                    if filled.text.len() > FILLED_BYTES_MAX {
                        let message = format!("the result is longer than {} MiB", FILLED_BYTES_MAX >> 20);
                        return Err(Refusal::new(ErrorCode::BadData, message, ""));
                    }
                }
            }
        }
        Ok(filled)
    }

    /// Returns the attributes that it needs.
    pub fn attributes(&self) -> impl Iterator<Item = &str> {
        self.0.iter().flat_map(|part| match part {
            Part::Character(_) => Vec::new(),
            Part::Value(expression) => expression.attributes(),
        })
    }
}

/// Parses the expression at the start of a text, and returns it with its length.
fn leading_expression(text: &str) -> Result<(Part, usize), Refusal> {
    let mut problem = None;
    for (end, _) in text.match_indices('}').take(ENDS_MAX) {
        let field = &text[..=end];
        match Expression::parse(field) {
            Ok(Some(expression)) => return Ok((Part::Value(expression), field.len())),
            Ok(None) => {}
            Err(error) => problem = problem.or(Some(format!("invalid expression {field}: {}", error.problem))),
        }
    }
    let problem = problem.unwrap_or_else(|| "a brace does not belong to an expression".to_owned());
    Err(Refusal::new(ErrorCode::Usage, problem, "for literal braces, write {{ and }}"))
}

fn evaluate(expression: &Expression, node: &EntityAttributes) -> Result<String, Refusal> {
    // `rm -r /data/{custom.user}` must not run without the name.
    if let Some(name) = expression.attributes().into_iter().find(|name| value_of(node, name).is_none()) {
        return Err(Refusal::new(ErrorCode::NotFound, format!("{name} is not set"), ""));
    }
    let value = expression.evaluate(&node.node, &mut |name| Ok(value_of(node, name).map(Cow::Borrowed)));
    value.map_err(|why| Refusal::new(ErrorCode::BadData, format!("an expression cannot be evaluated: {why}"), ""))
}

fn is_plain(character: char) -> bool {
    character.is_ascii_alphanumeric() || "_.:/@+-".contains(character)
}

/// Returns the value of an attribute, unless it is empty.
pub fn value_of<'a>(node: &'a EntityAttributes, name: &str) -> Option<&'a str> {
    let (_, found) = node.attributes.iter().find(|(attribute, _)| attribute.as_str() == name)?;
    found.value.as_deref().filter(|value| !value.is_empty() && found.problem.is_none())
}

/// Returns the groups that a node lists, and `everything`.
pub fn groups_of(node: &EntityAttributes) -> impl Iterator<Item = &str> {
    value_of(node, GROUPS).into_iter().flat_map(|groups| groups.split(',')).chain([EVERYTHING])
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::AttributeValue;

    fn node(name: &str, values: &[(&str, &str)]) -> EntityAttributes {
        let mut node = EntityAttributes { node: name.to_owned(), attributes: Default::default() };
        for (name, value) in values {
            let value = AttributeValue { value: Some((*value).to_owned()), ..AttributeValue::default() };
            node.attributes.insert(name.parse().expect("a name"), value);
        }
        node
    }

    fn words(text: &str, note: &str) -> Result<Vec<String>, Refusal> {
        let node = node("n7", &[("info.note", note)]);
        Template::parse(text)?.split()?.iter().map(|word| Ok(word.fill(&node)?.text)).collect()
    }

    #[test]
    fn a_value_never_changes_the_words_of_a_command() {
        for note in ["a  b", "it's", "\"; x", "\\", "$(x) `y` #z", "a\nb", "{node}"] {
            let found = words("x {info.note} '<{info.note}>' \"{node}\"", note).expect(note);
            assert_eq!(found, ["x", note, &format!("<{note}>"), "n7"]);
        }
    }

    #[test]
    fn the_text_for_one_node_is_limited() {
        let note = "x".repeat(64 << 10);
        assert!(words(&"{info.note}".repeat(16), &note).is_ok());
        assert_eq!(words(&"{info.note}".repeat(17), &note).expect_err("too long").code, ErrorCode::BadData);
    }

    #[test]
    fn typed_quotes_group_words_except_within_an_expression() {
        for (text, expected) in [
            ("awk '{{print $1}}' {{{node}}}", ["awk", "{print $1}", "{n7}"].as_slice()),
            ("{node.replace('n','a b')} {n1 + 1}", &["a b7", "8"]),
            ("echo #1 \"\\$x\" \\$y ''", &["echo", "#1", "\\$x", "$y", ""]),
        ] {
            assert_eq!(words(text, "").expect(text), expected);
        }
    }

    #[test]
    fn mistakes_secrets_and_missing_values_are_refused() {
        for text in ["'a", "{node", "a}", "{print $1}", "{id.serail}", "{bmcpass}"] {
            assert_eq!(words(text, "").expect_err(text).code, ErrorCode::Usage, "{text}");
        }
        assert_eq!(words("/data/{info.note}", "").expect_err("empty").code, ErrorCode::NotFound);
        assert_eq!(words("{n2}", "").expect_err("one number").code, ErrorCode::BadData);
    }
}
