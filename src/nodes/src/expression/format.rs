//! Python-style format specifications for integers and strings in expressions, such as `{n1:02x}`.

use winnow::ascii::digit1;
use winnow::combinator::{alt, opt};
use winnow::prelude::*;
use winnow::token::{any, one_of};

use super::evaluate::Failure;
use super::parse::{Read, refuse};
use crate::parsing::Input;

/// Maximum width of a formatted value in characters.
const WIDTH_MAX: usize = 1_024;

/// How to write a value.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(super) struct Format {
    fill: Option<char>,
    align: Option<char>,
    sign: Option<char>,
    /// Whether to write a prefix such as `0x`.
    has_prefix: bool,
    is_padded: bool,
    width: usize,
    /// The separator between groups of digits.
    separator: Option<char>,
    precision: Option<usize>,
    kind: Option<char>,
    /// The format as it was typed.
    pub(super) typed: String,
}

/// Parses the text between the colon and the closing brace.
pub(super) fn format(input: &mut Input<'_>) -> Read<Format> {
    let start = *input;
    let align = || one_of(['<', '>', '^', '=']);
    let aligned =
        opt(alt(((any, align()).map(|(fill, align)| (Some(fill), align)), align().map(|align| (None, align)))))
            .parse_next(input)?;
    let sign = opt(one_of(['+', '-', ' '])).parse_next(input)?;
    let has_prefix = opt('#').parse_next(input)?.is_some();
    let is_padded = opt('0').parse_next(input)?.is_some();
    let width = number(input)?;
    let separator = opt(one_of([',', '_'])).parse_next(input)?;
    let precision = if opt('.').parse_next(input)?.is_some() { number(input)? } else { None };
    let kind = opt(one_of(|c: char| c.is_ascii_alphabetic() || c == '%')).parse_next(input)?;
    if kind.is_some_and(|kind| !"bcdnosxXfF%".contains(kind))
        || !input.input.starts_with('}') && !input.input.is_empty()
    {
        return refuse(&start, "invalid format; use a form such as {n1:02d}, {n1:x} or {node:>12}");
    }
    if width.max(precision) > Some(WIDTH_MAX) {
        return refuse(&start, format!("the format width is limited to {WIDTH_MAX} characters"));
    }
    let (fill, align) = aligned.map_or((None, None), |(fill, align)| (fill, Some(align)));
    let typed = start.input[..start.input.len() - input.input.len()].to_owned();
    let width = width.unwrap_or(0);
    Ok(Format { fill, align, sign, has_prefix, is_padded, width, separator, precision, kind, typed })
}

fn number(input: &mut Input<'_>) -> Read<Option<usize>> {
    let digits: Option<&str> = opt(digit1).parse_next(input)?;
    Ok(digits.map(|digits| digits.parse().unwrap_or(usize::MAX)))
}

impl Format {
    /// Returns whether it leaves every value unchanged.
    pub(super) fn is_plain(&self) -> bool {
        *self == Self::default()
    }

    /// Returns how many characters it adds to a value at most, apart from signs and separators.
    pub(super) fn padding(&self) -> usize {
        self.width + self.precision.unwrap_or_default()
    }

    /// Returns whether the fill character is a brace.
    pub(super) fn has_brace(&self) -> bool {
        matches!(self.fill, Some('{' | '}'))
    }

    /// Returns whether it is for texts only.
    pub(super) fn is_for_text(&self) -> bool {
        self.kind == Some('s')
    }

    /// Formats a text.
    pub(super) fn text(&self, text: &str) -> Result<String, Failure> {
        if self.kind.is_some_and(|kind| kind != 's')
            || self.sign.is_some()
            || self.has_prefix
            || self.separator.is_some()
        {
            return Err(Failure::NoNumber(text.chars().take(40).collect()));
        }
        let cut: String = text.chars().take(self.precision.unwrap_or(usize::MAX)).collect();
        Ok(self.pad("", &cut, '<'))
    }

    /// Formats a number.
    pub(super) fn number(&self, number: i128) -> Result<String, Failure> {
        let size = number.unsigned_abs();
        let is_fraction = matches!(self.kind, Some('f' | 'F' | '%'));
        if self.precision.is_some() && !is_fraction || self.is_for_text() {
            return Err(Failure::Format);
        }
        let places = ".".to_owned() + &"0".repeat(self.precision.unwrap_or(6));
        let places = if places.len() > 1 { places.as_str() } else { "" };
        let (prefix, digits, end) = match self.kind {
            None | Some('d' | 'n') => ("", size.to_string(), String::new()),
            Some('b') => ("0b", format!("{size:b}"), String::new()),
            Some('o') => ("0o", format!("{size:o}"), String::new()),
            Some('x') => ("0x", format!("{size:x}"), String::new()),
            Some('X') => ("0X", format!("{size:X}"), String::new()),
            Some('%') => {
                let hundredfold = size.checked_mul(100).ok_or(Failure::TooLarge)?;
                ("", hundredfold.to_string(), format!("{places}%"))
            }
            Some('c') => {
                let letter = u32::try_from(number).ok().and_then(char::from_u32).ok_or(Failure::Format)?;
                return Ok(self.pad("", &letter.to_string(), '<'));
            }
            Some(_) => ("", size.to_string(), places.to_owned()),
        };
        let sign = match self.sign {
            _ if number < 0 => "-",
            Some('+') => "+",
            Some(' ') => " ",
            _ => "",
        };
        let lead = sign.to_owned() + if self.has_prefix { prefix } else { "" };
        let group = if matches!(self.kind, Some('b' | 'o' | 'x' | 'X')) { 4 } else { 3 };
        let mut digits = digits;
        let grouped = |digits: &str| match self.separator {
            Some(separator) => group_digits(digits, group, separator),
            None => digits.to_owned(),
        };
        // Leading zeros are grouped like other digits.
        if self.is_padded && self.align.is_none() {
            let room = self.width.saturating_sub(lead.len() + end.len());
            let separators = if self.separator.is_some() { room.saturating_sub(1) / (group + 1) } else { 0 };
            digits = format!("{digits:0>count$}", count = room - separators);
        }
        Ok(self.pad(&lead, &(grouped(&digits) + &end), '>'))
    }

    /// Pads a value to the width.
    fn pad(&self, lead: &str, rest: &str, usual: char) -> String {
        let missing = self.width.saturating_sub(lead.chars().count() + rest.chars().count());
        let fill = self.fill.unwrap_or(if self.is_padded { '0' } else { ' ' });
        let filled = |count: usize| fill.to_string().repeat(count);
        match self.align.unwrap_or(usual) {
            '<' => format!("{lead}{rest}{}", filled(missing)),
            '^' => format!("{}{lead}{rest}{}", filled(missing / 2), filled(missing - missing / 2)),
            '=' => format!("{lead}{}{rest}", filled(missing)),
            _ => format!("{}{lead}{rest}", filled(missing)),
        }
    }
}

fn group_digits(digits: &str, group: usize, separator: char) -> String {
    let mut grouped = String::new();
    for (index, digit) in digits.chars().enumerate() {
        if index > 0 && (digits.len() - index).is_multiple_of(group) {
            grouped.push(separator);
        }
        grouped.push(digit);
    }
    grouped
}
