//! Evaluates an expression for one node.

use std::borrow::Cow;
use std::cell::Cell;
use std::fmt::Write;

use super::format::Format;
use super::{Expression, Function, Operator, Part, Term};
use crate::schema::VALUE_BYTES_MAX;

/// Maximum amount of text that the expressions of one node may process, in bytes.
pub(crate) const WORK_BYTES_MAX: usize = 1 << 20;
/// The cost of evaluating a term apart from its text, in bytes.
const TERM_BYTES: usize = 32;

/// The reason why an expression has no value for a node.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum Failure {
    /// The name contains fewer numbers.
    #[error(
        "the name {node} has {}",
        if *numbers == 0 { "no number".to_owned() } else { format!("no number {wanted}, only {numbers}") }
    )]
    FewNumbers {
        /// The name of the node.
        node: String,
        /// The number that was requested, from 1.
        wanted: usize,
        /// How many numbers the name contains.
        numbers: usize,
    },
    /// A calculation contains a text that is not a number.
    #[error("{} is not a number", if .0.is_empty() { "an empty value".to_owned() } else { format!("{:?}", .0) })]
    NoNumber(String),
    /// A part of a number was requested.
    #[error("cannot index the number {0}; only text can be indexed")]
    NoText(i128),
    /// A number is divided by zero.
    #[error("division by zero")]
    ByZero,
    /// A number is shifted by a negative number.
    #[error("negative shift count")]
    NegativeShift,
    /// A number has more than 38 digits.
    #[error("integer overflow")]
    TooLarge,
    /// A text has fewer characters.
    #[error("{text:?} has no character at index {at}")]
    NoLetter {
        /// The text.
        text: String,
        /// The character that was requested, from 0.
        at: i128,
    },
    /// The format does not fit the value.
    #[error("the format is not valid for this type of value")]
    Format,
    /// The value is too long.
    #[error("the result is longer than {VALUE_BYTES_MAX} bytes")]
    TooLong,
    /// The expressions of the node read and produce too much text.
    #[error("the expressions of this node process more than {} MiB of text", WORK_BYTES_MAX >> 20)]
    TooCostly,
    /// The attribute does not accept the value.
    #[error("{value:?} {rule}")]
    Unfit {
        /// The value.
        value: String,
        /// A description of the values that the attribute accepts.
        rule: String,
    },
    /// An attribute depends on itself.
    #[error("circular reference: {}", .0.join(" -> "))]
    Loop(Vec<String>),
    /// There are too many levels of attributes that depend on others.
    #[error("attribute references are nested more than {0} levels deep")]
    TooDeep(usize),
    /// An attribute that it depends on has no value.
    #[error("{attribute} cannot be evaluated: {failure}")]
    Attribute {
        /// That attribute.
        attribute: String,
        /// The reason.
        failure: Box<Failure>,
    },
}

/// Returns an attribute of the node; none if it is not set.
pub(super) type Lookup<'l, 'a> = dyn FnMut(&str) -> Result<Option<Cow<'a, str>>, Failure> + 'l;

/// How many more bytes of text the expressions of a node may process. A short expression can refer to a long value many
/// times.
pub(crate) struct Work(Cell<usize>);

impl Work {
    pub(crate) const fn new(bytes: usize) -> Self {
        Self(Cell::new(bytes))
    }

    pub(crate) fn spend(&self, bytes: usize) -> Result<(), Failure> {
        let left = self.0.get().checked_sub(bytes);
        self.0.set(left.unwrap_or_default());
        left.map(drop).ok_or(Failure::TooCostly)
    }
}

#[derive(Debug)]
enum Value<'a> {
    Number(i128),
    Text(Cow<'a, str>),
}

impl Expression {
    /// Evaluates the expression for a node, whose attributes `lookup` returns.
    ///
    /// # Errors
    /// [`Failure`] when it has no value for this node.
    pub fn evaluate<'a>(&'a self, node: &'a str, lookup: &mut Lookup<'_, 'a>) -> Result<String, Failure> {
        self.evaluate_within(node, lookup, &Work::new(WORK_BYTES_MAX))
    }

    /// Evaluates the expression with the work that the node's other expressions have left.
    pub(crate) fn evaluate_within<'a>(
        &'a self,
        node: &'a str,
        lookup: &mut Lookup<'_, 'a>,
        work: &Work,
    ) -> Result<String, Failure> {
        let mut text = String::new();
        for part in &self.0 {
            match part {
                Part::Text(plain) => text.push_str(plain),
                Part::Field(term, format) => {
                    let value = match term.evaluate(node, lookup, work)? {
                        Value::Text(cut) if term.cuts_out() && format.is_plain() => {
                            cut.trim().parse().map_or(Value::Text(cut), Value::Number)
                        }
                        value => value,
                    };
                    work.spend(format.padding())?;
                    written(value, format, &mut text)?;
                }
            }
            if text.len() > VALUE_BYTES_MAX {
                return Err(Failure::TooLong);
            }
        }
        Ok(text)
    }
}

fn written(value: Value<'_>, format: &Format, text: &mut String) -> Result<(), Failure> {
    match value {
        Value::Text(plain) if format.is_plain() => text.push_str(&plain),
        Value::Text(plain) => match plain.trim().parse() {
            // A text that can be parsed as a number is formatted as one.
            Ok(number) if !format.is_for_text() => text.push_str(&format.number(number)?),
            _ => text.push_str(&format.text(&plain)?),
        },
        Value::Number(number) if format.is_plain() => match i64::try_from(number) {
            // Most numbers are small, and this takes a tenth of the time.
            Ok(small) => write!(text, "{small}").map_err(|_| Failure::TooLong)?,
            Err(_) => write!(text, "{number}").map_err(|_| Failure::TooLong)?,
        },
        Value::Number(number) => text.push_str(&format.number(number)?),
    }
    Ok(())
}

impl Term {
    /// Returns whether the term takes a substring. Digits from a name are a number then, as in `{n1}` and as in
    /// Confluent: they lose the leading zeros.
    pub(super) fn cuts_out(&self) -> bool {
        matches!(self, Self::Letter(..) | Self::Slice(..) | Self::Call(Function::Replace, ..))
    }

    fn evaluate<'a>(&'a self, node: &'a str, lookup: &mut Lookup<'_, 'a>, work: &Work) -> Result<Value<'a>, Failure> {
        let value = self.compute(node, lookup, work)?;
        let text_bytes = if let Value::Text(text) = &value { text.len() } else { 0 };
        work.spend(TERM_BYTES + text_bytes)?;
        Ok(value)
    }

    fn compute<'a>(&'a self, node: &'a str, lookup: &mut Lookup<'_, 'a>, work: &Work) -> Result<Value<'a>, Failure> {
        Ok(match self {
            Self::Number(number) => Value::Number(*number),
            Self::Text(text) => Value::Text(Cow::Borrowed(text)),
            Self::Node => Value::Text(Cow::Borrowed(node)),
            Self::NumberOfNode(place) => Value::Number(number_of(node, *place)?),
            Self::Attribute(name) => Value::Text(lookup(name)?.unwrap_or_default()),
            Self::Negative(term) => {
                Value::Number(term.evaluate(node, lookup, work)?.number()?.checked_neg().ok_or(Failure::TooLarge)?)
            }
            Self::Binary(operator, left, right) => {
                let (left, right) =
                    (left.evaluate(node, lookup, work)?.number()?, right.evaluate(node, lookup, work)?.number()?);
                Value::Number(operator.apply(left, right)?)
            }
            Self::Letter(text, at) => {
                let (text, at) =
                    (text.evaluate(node, lookup, work)?.text()?, at.evaluate(node, lookup, work)?.number()?);
                let letter = place(&text, at).and_then(|place| text.chars().nth(place));
                let cut = || text.chars().take(40).collect();
                Value::Text(letter.ok_or_else(|| Failure::NoLetter { text: cut(), at })?.to_string().into())
            }
            Self::Slice(text, from, to) => {
                let text = text.evaluate(node, lookup, work)?.text()?;
                let length = text.chars().count();
                let mut end = |term: &'a Option<Box<Self>>, open: usize| match term {
                    None => Ok(open),
                    Some(term) => {
                        let number = term.evaluate(node, lookup, work)?.number()?;
                        let from_start = if number < 0 { number.saturating_add(length as i128) } else { number };
                        Ok::<_, Failure>(from_start.clamp(0, length as i128) as usize)
                    }
                };
                let (from, to) = (end(from, 0)?, end(to, length)?);
                Value::Text(text.chars().skip(from).take(to.saturating_sub(from)).collect::<String>().into())
            }
            Self::Call(function, term, arguments) => {
                let value = term.evaluate(node, lookup, work)?;
                let arguments: Vec<_> =
                    arguments.iter().map(|argument| argument.evaluate(node, lookup, work)).collect::<Result<_, _>>()?;
                function.call(value, arguments)?
            }
        })
    }
}

/// Returns the index of a character; a negative number counts from the end.
fn place(text: &str, at: i128) -> Option<usize> {
    let length = text.chars().count() as i128;
    usize::try_from(if at < 0 { at.checked_add(length)? } else { at }).ok()
}

/// Returns a number in the name of a node, from 1; 0 is the last one.
fn number_of(node: &str, wanted: usize) -> Result<i128, Failure> {
    let mut numbers = node.split(|c: char| !c.is_ascii_digit()).filter(|digits| !digits.is_empty());
    let found = if wanted == 0 { numbers.next_back() } else { numbers.nth(wanted - 1) };
    let few = || {
        let numbers = node.split(|c: char| !c.is_ascii_digit()).filter(|digits| !digits.is_empty()).count();
        Failure::FewNumbers { node: node.to_owned(), wanted, numbers }
    };
    found.ok_or_else(few)?.parse().map_err(|_| Failure::TooLarge)
}

impl<'a> Value<'a> {
    fn number(self) -> Result<i128, Failure> {
        match self {
            Self::Number(number) => Ok(number),
            Self::Text(text) => text.trim().parse().map_err(|_| Failure::NoNumber(text.chars().take(40).collect())),
        }
    }

    fn text(self) -> Result<Cow<'a, str>, Failure> {
        match self {
            Self::Number(number) => Err(Failure::NoText(number)),
            Self::Text(text) => Ok(text),
        }
    }
}

impl Operator {
    /// Calculates like Python: a division rounds down, and the remainder has the sign of the divisor.
    fn apply(self, left: i128, right: i128) -> Result<i128, Failure> {
        if matches!(self, Self::Divide | Self::Remainder) && right == 0 {
            return Err(Failure::ByZero);
        }
        let floor = || {
            let quotient = left.checked_div(right)?;
            let is_below = left % right != 0 && (left < 0) != (right < 0);
            Some(quotient - i128::from(is_below))
        };
        let bits = || u32::try_from(right).ok().filter(|bits| *bits < i128::BITS);
        let result = match self {
            Self::Add => left.checked_add(right),
            Self::Subtract => left.checked_sub(right),
            Self::Multiply => left.checked_mul(right),
            Self::Divide => floor(),
            Self::Remainder => floor().and_then(|quotient| left.checked_sub(quotient.checked_mul(right)?)),
            Self::ShiftLeft | Self::ShiftRight if right < 0 => return Err(Failure::NegativeShift),
            Self::ShiftLeft => {
                bits().and_then(|bits| left.checked_mul(1_i128.checked_shl(bits).filter(|one| *one > 0)?))
            }
            Self::ShiftRight => Some(bits().map_or(if left < 0 { -1 } else { 0 }, |bits| left >> bits)),
            Self::And => Some(left & right),
            Self::ExclusiveOr => Some(left ^ right),
            Self::Or => Some(left | right),
        };
        result.ok_or(Failure::TooLarge)
    }
}

impl Function {
    fn call<'a>(self, value: Value<'a>, arguments: Vec<Value<'a>>) -> Result<Value<'a>, Failure> {
        let mut arguments = arguments.into_iter();
        let mut next = || arguments.next().unwrap_or(Value::Text(Cow::Borrowed("")));
        Ok(match self {
            Self::Upper => Value::Text(value.text()?.to_uppercase().into()),
            Self::Lower => Value::Text(value.text()?.to_lowercase().into()),
            Self::Replace => {
                let (text, old, new) = (value.text()?, next().text()?, next().text()?);
                let times = if old.is_empty() { text.len() + 1 } else { text.matches(&*old).count() };
                if times.saturating_mul(new.len()).saturating_add(text.len()) > VALUE_BYTES_MAX {
                    return Err(Failure::TooLong);
                }
                Value::Text(text.replace(&*old, &new).into())
            }
            // Blocks and positions in them are counted from 1, like racks and their units.
            Self::BlockNumber | Self::BlockOffset => {
                let before = value.number()?.checked_sub(1).ok_or(Failure::TooLarge)?;
                let operator = if self == Self::BlockNumber { Operator::Divide } else { Operator::Remainder };
                Value::Number(operator.apply(before, next().number()?)?.checked_add(1).ok_or(Failure::TooLarge)?)
            }
        })
    }
}
