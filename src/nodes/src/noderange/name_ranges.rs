//! Parses and expands name ranges: brackets (`n[1-20]`), two endpoints (`n1-n20`), and a name with a count (`n1+19`).

use std::collections::BTreeMap;
use std::fmt;

use collective_types::name::NODE_NAME_BYTES_MAX;

use super::{NAMES_MAX, NoderangeProblem};
use NoderangeProblem::TooMany;

/// Maximum number of digits in a number.
pub(super) const DIGITS_MAX: usize = 18;
/// Maximum length of a range in bytes: two names and the separator.
const RANGE_BYTES_MAX: usize = 2 * NODE_NAME_BYTES_MAX + 2;

/// A part of a name.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) enum Piece {
    Literal(String),
    Choice(Vec<Choice>),
}

/// An alternative for one part of a name.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) enum Choice {
    Word(String),
    Numbers(Numbers),
}

/// Numbers from the first to the last, with a minimum width.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) struct Numbers {
    from: u64,
    to: u64,
    step: u64,
    width: usize,
}

impl fmt::Display for Piece {
    /// Formats the range so that it can be parsed again.
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Literal(text) => f.write_str(text),
            Self::Choice(choices) => {
                let choices: Vec<String> = choices.iter().map(Choice::to_string).collect();
                write!(f, "[{}]", choices.join(","))
            }
        }
    }
}

impl fmt::Display for Choice {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Word(word) => f.write_str(word),
            Self::Numbers(Numbers { from, to, step, width }) => {
                write!(f, "{from:0width$}")?;
                if to > from {
                    write!(f, ":{to:0width$}")?;
                }
                if to > from && *step > 1 { write!(f, ":{step}") } else { Ok(()) }
            }
        }
    }
}

impl Numbers {
    pub(super) fn new(from: u64, to: u64, step: u64, width: usize) -> Result<Self, NoderangeProblem> {
        if step == 0 {
            return Err(NoderangeProblem::syntax("the step must not be zero"));
        }
        if from > to {
            return Err(NoderangeProblem::syntax("the start of the range is greater than its end"));
        }
        if (to - from) / step >= NAMES_MAX as u64 {
            return Err(TooMany);
        }
        Ok(Self { from, to, step, width })
    }

    fn count(self) -> usize {
        ((self.to - self.from) / self.step) as usize + 1
    }

    /// Returns the length of a number as it is written here.
    fn length_of(self, number: u64) -> usize {
        self.width.max(number.checked_ilog10().map_or(1, |log| log as usize + 1))
    }

    /// Returns the index of the number that is written exactly like this.
    fn position(self, digits: &str) -> Option<usize> {
        let number: u64 = digits.parse().ok()?;
        let offset = number.checked_sub(self.from)?;
        let is_included = number <= self.to && offset.is_multiple_of(self.step);
        (is_included && self.length_of(number) == digits.len()).then_some((offset / self.step) as usize)
    }
}

impl Choice {
    fn count(&self) -> usize {
        match self {
            Self::Word(_) => 1,
            Self::Numbers(numbers) => numbers.count(),
        }
    }

    /// Returns the length of its longest text in bytes.
    fn longest(&self) -> usize {
        match self {
            Self::Word(word) => word.len(),
            Self::Numbers(numbers) => numbers.length_of(numbers.to),
        }
    }

    /// Calls `found` with the length and the index of each of its texts with which `rest` begins.
    fn each_prefix(&self, rest: &str, mut found: impl FnMut(usize, usize)) {
        match self {
            Self::Word(word) if rest.starts_with(word) => found(word.len(), 0),
            Self::Word(_) => {}
            Self::Numbers(numbers) => {
                let digits = rest.bytes().take(self.longest()).take_while(u8::is_ascii_digit).count();
                for length in 1..=digits {
                    if let Some(index) = numbers.position(&rest[..length]) {
                        found(length, index);
                    }
                }
            }
        }
    }

    /// Calls `found` with each text of this choice, appended to a prefix.
    fn each<E>(&self, prefix: &mut String, found: &mut dyn FnMut(&mut String) -> Result<(), E>) -> Result<(), E> {
        let written = prefix.len();
        match self {
            Self::Word(word) => {
                prefix.push_str(word);
                found(prefix)?;
                prefix.truncate(written);
            }
            Self::Numbers(numbers) => {
                for number in (numbers.from..=numbers.to).step_by(numbers.step as usize) {
                    push_number(prefix, number, numbers.width);
                    found(prefix)?;
                    prefix.truncate(written);
                }
            }
        }
        Ok(())
    }

    /// Returns the texts of this choice.
    pub(super) fn texts(&self) -> Vec<String> {
        let mut texts = Vec::new();
        let _ = self.each::<()>(&mut String::new(), &mut |text| {
            texts.push(text.clone());
            Ok(())
        });
        texts
    }
}

/// Writes a number with leading zeros. It must be fast, because one noderange may contain a hundred thousand numbers.
fn push_number(text: &mut String, mut number: u64, width: usize) {
    let mut digits = [b'0'; 20];
    let mut start = digits.len();
    while start == digits.len() || number > 0 {
        start -= 1;
        digits[start] = b'0' + (number % 10) as u8;
        number /= 10;
    }
    let start = start.min(digits.len().saturating_sub(width));
    text.push_str(str::from_utf8(&digits[start..]).unwrap_or_default());
}

/// Calls `found` with every name that the pieces produce. The last choice varies fastest.
pub(super) fn each<E>(
    pieces: &[Piece],
    prefix: &mut String,
    found: &mut dyn FnMut(&str) -> Result<(), E>,
) -> Result<(), E> {
    let Some((piece, rest)) = pieces.split_first() else { return found(prefix) };
    let written = prefix.len();
    match piece {
        Piece::Literal(text) => {
            prefix.push_str(text);
            each(rest, prefix, found)?;
            prefix.truncate(written);
        }
        Piece::Choice(choices) => {
            for choice in choices {
                choice.each(prefix, &mut |prefix| each(rest, prefix, found))?;
            }
        }
    }
    Ok(())
}

/// Returns the index at which [`each`] would first produce a name, without producing any.
pub(super) fn position(pieces: &[Piece], name: &str) -> Option<usize> {
    // The lengths of the prefixes of the name that the pieces so far produce, each with its first index.
    let mut prefixes = BTreeMap::from([(0, 0)]);
    for piece in pieces {
        let mut longer = BTreeMap::new();
        for (length, index) in prefixes {
            match piece {
                Piece::Literal(text) if name[length..].starts_with(text) => {
                    longer.insert(length + text.len(), index);
                }
                Piece::Literal(_) => {}
                Piece::Choice(choices) => {
                    let mut start = index * count_choices(choices);
                    for choice in choices {
                        choice.each_prefix(&name[length..], |more, offset| {
                            let first = longer.entry(length + more).or_insert(usize::MAX);
                            *first = (start + offset).min(*first);
                        });
                        start += choice.count();
                    }
                }
            }
        }
        prefixes = longer;
    }
    prefixes.get(&name.len()).copied()
}

/// Returns the length of the longest name that the pieces produce, in bytes.
pub(super) fn longest(pieces: &[Piece]) -> usize {
    let length = |piece: &Piece| match piece {
        Piece::Literal(text) => text.len(),
        Piece::Choice(choices) => choices.iter().map(Choice::longest).max().unwrap_or_default(),
    };
    pieces.iter().map(length).sum()
}

/// Refuses a range that would produce a name which no node can have.
pub(super) fn check_length(pieces: &[Piece]) -> Result<(), NoderangeProblem> {
    if longest(pieces) > NODE_NAME_BYTES_MAX { Err(NoderangeProblem::NameTooLong) } else { Ok(()) }
}

/// Returns how many names the pieces produce.
pub(super) fn count(pieces: &[Piece]) -> usize {
    pieces.iter().fold(1, |product: usize, piece| match piece {
        Piece::Literal(_) => product,
        Piece::Choice(choices) => product.saturating_mul(count_choices(choices)),
    })
}

pub(super) fn count_choices(choices: &[Choice]) -> usize {
    choices.iter().map(Choice::count).fold(0, usize::saturating_add)
}

/// Parses one item in brackets: a number, a word, or `1-9`, `1:9`, `1..9`, each with an optional step: `1:9:2` or
/// `1-9/2`.
pub(super) fn item(item: &str) -> Result<Choice, NoderangeProblem> {
    if item.len() > NODE_NAME_BYTES_MAX {
        return Err(NoderangeProblem::NameTooLong);
    }
    let plain = item.replace("..", ":").replace(['-', '/'], ":");
    let ends: Vec<&str> = plain.split(':').collect();
    if let [word] = ends[..] {
        return Ok(Choice::Word(word.to_owned()));
    }
    let (first, last, step) = match ends[..] {
        [first, last] => (first, last, "1"),
        [first, last, step] => (first, last, step),
        _ => return Err(NoderangeProblem::syntax("a range must have a start, an end and at most one step")),
    };
    let (Some(from), Some(to), Some(by)) = (number(first), number(last), number(step)) else {
        return Err(NoderangeProblem::syntax("a range in brackets must be numeric"));
    };
    Numbers::new(from, to, by, first.len()).map(Choice::Numbers)
}

fn number(digits: &str) -> Option<u64> {
    let is_number = !digits.is_empty() && digits.len() <= DIGITS_MAX && digits.bytes().all(|b| b.is_ascii_digit());
    if is_number { digits.parse().ok() } else { None }
}

/// Parses a name as a range between two names, such as `n1-n20`, or as a name with a count, such as `n1+19`.
///
/// Both ends must be equal except for their numbers. Otherwise it is an ordinary name, such as `n1-ib`.
///
/// # Errors
/// [`NoderangeProblem::Syntax`] when the ends match but run backwards, or when a colon is left, which no name contains;
/// [`TooMany`]; [`NoderangeProblem::NameTooLong`].
pub(super) fn range(name: &str) -> Result<Option<Vec<Piece>>, NoderangeProblem> {
    if name.len() > RANGE_BYTES_MAX {
        return Ok(None);
    }
    if let Some((first, more)) = name.split_once('+') {
        return following(first, more).map(Some);
    }
    let Some(delimiter) = [":", "..", "-"].into_iter().find(|delimiter| name.contains(delimiter)) else {
        return Ok(None);
    };
    let parts: Vec<&str> = name.split(delimiter).collect();
    let halves = parts.len().is_multiple_of(2).then(|| parts.split_at(parts.len() / 2));
    let pieces = match halves {
        Some((left, right)) => between(&left.join(delimiter), &right.join(delimiter))?,
        None => None,
    };
    if pieces.is_none() && delimiter != "-" {
        return Err(NoderangeProblem::syntax(
            "the start and end of this range do not match; to list names, separate them with commas: n1,rack1",
        ));
    }
    Ok(pieces)
}

/// `n9+3` is n9 and the three after it. In `n9.site2+3` the host is counted, not its domain.
fn following(first: &str, more: &str) -> Result<Vec<Piece>, NoderangeProblem> {
    let (host, domain) = first.split_at(first.find('.').unwrap_or(first.len()));
    let parts = split_numbers(host);
    let last = parts.iter().rposition(|part| part.starts_with(|c: char| c.is_ascii_digit()));
    let (Some(more), Some(last)) = (number(more), last) else {
        return Err(NoderangeProblem::syntax("expected NAME+NUMBER, such as n1+19 for n1 to n20"));
    };
    let Some(from) = number(parts[last]) else { return Err(TooMany) };
    let numbers = Numbers::new(from, from + more, 1, parts[last].len())?;
    let pieces = vec![
        Piece::Literal(parts[..last].concat()),
        Piece::Choice(vec![Choice::Numbers(numbers)]),
        Piece::Literal(parts[last + 1..].concat() + domain),
    ];
    check_length(&pieces)?;
    Ok(pieces)
}

fn between(left: &str, right: &str) -> Result<Option<Vec<Piece>>, NoderangeProblem> {
    let (left, right) = (split_numbers(left), split_numbers(right));
    let is_number = |text: &str| text.starts_with(|c: char| c.is_ascii_digit());
    let alike = |(a, b): (&&str, &&str)| a == b || (is_number(a) && is_number(b));
    let has_number = left.iter().any(|part| is_number(part));
    if left.len() != right.len() || !has_number || !left.iter().zip(&right).all(alike) {
        return Ok(None);
    }
    let mut pieces = Vec::new();
    let mut names: u64 = 1;
    for (a, b) in left.iter().zip(&right) {
        if a == b {
            pieces.push(Piece::Literal((*a).to_owned()));
        } else {
            let (Some(from), Some(to)) = (number(a), number(b)) else { return Ok(None) };
            names = names.saturating_mul(to.saturating_sub(from) + 1);
            if names > NAMES_MAX as u64 {
                return Err(TooMany);
            }
            pieces.push(Piece::Choice(vec![Choice::Numbers(Numbers::new(from, to, 1, a.len())?)]));
        }
    }
    Ok(Some(pieces))
}

/// Splits a name into runs of digits and runs of the rest.
pub(super) fn split_numbers(name: &str) -> Vec<&str> {
    let mut parts = Vec::new();
    let mut rest = name;
    while let Some(first) = rest.chars().next() {
        let is_digit = first.is_ascii_digit();
        let end = rest.find(|c: char| c.is_ascii_digit() != is_digit).unwrap_or(rest.len());
        let (part, after) = rest.split_at(end);
        parts.push(part);
        rest = after;
    }
    parts
}
