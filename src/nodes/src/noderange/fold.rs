//! Folds a set of names into a compact noderange in Confluent's syntax, such as `n[1:3,5]`: the inverse of expansion.

use std::collections::BTreeMap;
use std::ops::Range;

use collective_types::name::{NODE_NAME_BYTES_MAX, natural_cmp};

use super::name_ranges::{DIGITS_MAX, split_numbers};

/// Returns the short noderange for these names: `n[1:3,5],r1u[01:10]`.
///
/// Names are sorted in natural order. They are combined as long as only one and the same number differs. A bracket
/// never combines two numbers, so that the result is easy to read. Confluent's `Bracketer` does the same, but splits
/// the first name off each rack: `r2n1,r2n[2:40]`. Here three or more names in a row stay together.
pub fn fold<'a>(names: impl IntoIterator<Item = &'a str>) -> String {
    runs(names, 3).join(",")
}

/// Returns the shortest noderange for these names. Here a name may have several brackets: `r[1:2]u[01:40]`.
pub fn fold_blocks<'a>(names: impl IntoIterator<Item = &'a str>) -> String {
    let mut parts = runs(names, 2);
    let numbers = parts.iter().map(|part| split_spans(part).len()).max().unwrap_or_default();
    // Each number takes a pass over all names, and no node has more numbers than this in its name.
    for place in (0..numbers.min(NODE_NAME_BYTES_MAX.div_ceil(2))).rev() {
        parts = merge_at(parts, place);
    }
    parts.join(",")
}

/// Folded names that differ only in one number.
struct Block {
    /// The first of them.
    part: String,
    /// The position of the number in it, and its values.
    varying: Option<(Range<usize>, Column)>,
}

/// Combines the folded names that differ only in the number with this index.
fn merge_at(parts: Vec<String>, place: usize) -> Vec<String> {
    let mut blocks: Vec<Block> = Vec::new();
    // The indices of the blocks, by the texts around the number. There are several if its widths differ.
    let mut similar: BTreeMap<(String, String), Vec<usize>> = BTreeMap::new();
    for part in parts {
        let span = split_spans(&part).get(place).map(|(start, end)| *start..*end);
        let Some((number, span)) = span.and_then(|span| Some((Number::of(&part[span.clone()])?, span))) else {
            blocks.push(Block { part, varying: None });
            continue;
        };
        let indices = similar.entry((part[..span.start].to_owned(), part[span.end..].to_owned())).or_default();
        let fits = |block: &Block| block.varying.as_ref().is_some_and(|(_, column)| number.fits(column.last));
        let index = indices.iter().copied().find(|index| fits(&blocks[*index]));
        if let Some((_, column)) = index.and_then(|index| blocks[index].varying.as_mut()) {
            column.push(number);
        } else {
            indices.push(blocks.len());
            blocks.push(Block { part, varying: Some((span, Column::new(number))) });
        }
    }

    let text = |Block { mut part, varying }| {
        if let Some((span, column)) = varying {
            part.replace_range(span, &column.text());
        }
        part
    };
    blocks.into_iter().map(text).collect()
}

/// Returns a noderange in the notation of messages and reports: `n[1:3]` becomes `n[1-3]`, which selects the same
/// nodes.
///
/// A noderange with a comparison or a regular expression is returned unchanged, because a colon is literal there.
pub fn with_dashes(range: &str) -> String {
    if range.contains(['=', '~']) {
        return range.to_owned();
    }
    let mut text = String::with_capacity(range.len());
    for part in range.split_inclusive(['[', ']']) {
        let is_numbers = |inside: &str| inside.bytes().all(|byte| byte.is_ascii_digit() || b":,-".contains(&byte));
        if part.strip_suffix(']').is_some_and(is_numbers) {
            text.push_str(&part.replace(':', "-"));
        } else {
            text.push_str(part);
        }
    }
    text
}

/// Returns the places of the numbers and brackets in a folded name.
fn split_spans(part: &str) -> Vec<(usize, usize)> {
    let mut spans = Vec::new();
    let mut at = 0;
    while let Some(found) = part[at..].find(|sign: char| sign == '[' || sign.is_ascii_digit()) {
        let start = at + found;
        let rest = &part[start..];
        let length = if rest.starts_with('[') {
            rest.find(']').map_or(rest.len(), |end| end + 1)
        } else {
            rest.find(|sign: char| !sign.is_ascii_digit()).unwrap_or(rest.len())
        };
        spans.push((start, start + length));
        at = start + length;
    }
    spans
}

/// A name, and its shape if it has one.
type Named<'a> = (&'a str, Option<Shape<'a>>);

/// Returns the names as runs in which at most one number differs. At least `least` names in a row are never split.
fn runs<'a>(names: impl IntoIterator<Item = &'a str>, least: usize) -> Vec<String> {
    let mut names: Vec<&str> = names.into_iter().collect();
    names.sort_unstable_by(|a, b| natural_cmp(a, b));
    names.dedup();
    let names: Vec<Named<'_>> = names.into_iter().map(|name| (name, Shape::of(name))).collect();

    let mut folded = Vec::new();
    let mut done = 0;
    for row in rows(&names, least) {
        add_runs(&names[done..row.start], &mut folded);
        done = row.end;
        add_runs(&names[row], &mut folded);
    }
    add_runs(&names[done..], &mut folded);
    folded
}

/// Returns the rows of at least `least` neighbors that differ in one and the same number, in order.
fn rows(names: &[Named<'_>], least: usize) -> Vec<Range<usize>> {
    let link = |pair: &[Named<'_>]| pair[0].1.as_ref()?.varying_number(pair[1].1.as_ref()?);
    let links: Vec<Option<usize>> = names.windows(2).map(link).collect();
    let mut chains = Vec::new();
    let mut at = 0;
    for chain in links.chunk_by(|one, next| one == next) {
        chains.extend(chain[0].map(|back| (back, at..at + chain.len() + 1)));
        at += chain.len();
    }

    // Adjacent chains share a name. It goes to the one that varies in the later number.
    chains.sort_by_key(|(back, _)| *back);
    let mut is_taken = vec![false; names.len()];
    let mut rows = Vec::new();
    for (_, chain) in chains {
        let row = chain.start + usize::from(is_taken[chain.start])..chain.end - usize::from(is_taken[chain.end - 1]);
        if row.len() >= least {
            is_taken[row.clone()].fill(true);
            rows.push(row);
        }
    }
    rows.sort_by_key(|row| row.start);
    rows
}

/// Adds names in natural order, as Confluent folds them.
fn add_runs(names: &[Named<'_>], folded: &mut Vec<String>) {
    let mut run: Option<Run<'_>> = None;
    for (name, shape) in names {
        let Some(next) = shape else {
            folded.extend(run.take().map(|run| run.text()));
            folded.push((*name).to_owned());
            continue;
        };
        match &mut run {
            Some(current) if current.is_like(next) => {
                if let Some(ended) = current.extend(&next.numbers) {
                    folded.push(ended);
                }
            }
            _ => {
                folded.extend(run.take().map(|run| run.text()));
                run = Some(Run::new(next));
            }
        }
    }
    folded.extend(run.map(|run| run.text()));
}

/// A number with its written width.
#[derive(Clone, Copy, PartialEq, Eq)]
struct Number {
    value: u64,
    width: usize,
}

impl Number {
    fn of(digits: &str) -> Option<Self> {
        if digits.len() > DIGITS_MAX {
            return None;
        }
        let value = digits.parse().ok()?;
        Some(Self { value, width: digits.len() })
    }

    /// Returns whether both can stand in one bracket: written with the same width, or without leading zeros.
    fn fits(self, other: Self) -> bool {
        let is_plain = |number: Self| number.value.to_string().len() == number.width;
        self.value > other.value && (self.width == other.width || is_plain(self) && is_plain(other))
    }

    /// Returns whether this number can follow another one in a range that is padded to the width of its left end.
    fn follows(self, other: Self) -> bool {
        let is_padded = self.width != self.value.checked_ilog10().map_or(1, |log| log as usize + 1);
        self.width >= other.width && (!is_padded || self.width == other.width)
    }
}

/// A name split into its numbers and the texts around them.
struct Shape<'a> {
    texts: Vec<&'a str>,
    numbers: Vec<Number>,
}

impl<'a> Shape<'a> {
    /// Splits a name; none when it has no number or one that is too long.
    fn of(name: &'a str) -> Option<Self> {
        let (mut texts, mut numbers) = (Vec::new(), Vec::new());
        for part in split_numbers(name) {
            if part.starts_with(|c: char| c.is_ascii_digit()) {
                if texts.len() == numbers.len() {
                    texts.push("");
                }
                let value = Some(part).filter(|digits| digits.len() <= DIGITS_MAX)?.parse().ok()?;
                numbers.push(Number { value, width: part.len() });
            } else {
                texts.push(part);
            }
        }
        (!numbers.is_empty()).then_some(Self { texts, numbers })
    }

    /// Returns the only number in which the next name differs, counted back from the last one, if it fits into the
    /// same bracket.
    fn varying_number(&self, next: &Self) -> Option<usize> {
        if self.numbers.len() != next.numbers.len() || self.texts != next.texts {
            return None;
        }
        let pairs = self.numbers.iter().zip(&next.numbers).rev().enumerate();
        let mut differing = pairs.filter(|(_, (one, next))| one != next);
        let (back, (one, next)) = differing.next()?;
        (differing.next().is_none() && next.follows(*one)).then_some(back)
    }
}

/// The values of one of the numbers of a run.
#[derive(Clone)]
struct Column {
    ended: Vec<String>,
    first: Number,
    last: Number,
}

impl Column {
    fn new(number: Number) -> Self {
        Self { ended: Vec::new(), first: number, last: number }
    }

    fn span(&self) -> String {
        let Number { value, width } = self.first;
        if self.first == self.last {
            format!("{value:0width$}")
        } else {
            format!("{value:0width$}:{:0last$}", self.last.value, last = self.last.width)
        }
    }

    /// Returns the number, or all of them in brackets.
    fn text(&self) -> String {
        let span = self.span();
        if self.ended.is_empty() && self.first == self.last {
            return span;
        }
        let spans: Vec<&str> = self.ended.iter().map(String::as_str).chain([span.as_str()]).collect();
        format!("[{}]", spans.join(","))
    }

    fn push(&mut self, number: Number) {
        if number.value != self.last.value + 1 {
            let span = self.span();
            self.ended.push(span);
            self.first = number;
        }
        self.last = number;
    }
}

/// Names with the same texts that differ in at most one of their numbers.
struct Run<'a> {
    texts: Vec<&'a str>,
    columns: Vec<Column>,
    /// The index of the number that differs.
    varying: Option<usize>,
}

impl<'a> Run<'a> {
    fn new(shape: &Shape<'a>) -> Self {
        let columns = shape.numbers.iter().copied().map(Column::new).collect();
        Self { texts: shape.texts.clone(), columns, varying: None }
    }

    fn is_like(&self, shape: &Shape<'_>) -> bool {
        self.texts == shape.texts && self.columns.len() == shape.numbers.len()
    }

    /// Adds a name to the run. If that is impossible, starts the next run and returns the finished one.
    ///
    /// As in Confluent, a run may only vary in the number whose change ended the previous run.
    fn extend(&mut self, numbers: &[Number]) -> Option<String> {
        let differing =
            self.columns.iter().zip(numbers).enumerate().filter(|(_, (column, next))| column.last != **next);
        let differing: Vec<usize> = differing.map(|(index, _)| index).collect();
        match differing[..] {
            [] => None,
            [one]
                if self.varying.is_none_or(|varying| varying == one)
                    && numbers[one].follows(self.columns[one].last) =>
            {
                self.varying = Some(one);
                self.columns[one].push(numbers[one]);
                None
            }
            [one] => {
                let next = self.varying.map(|_| one);
                Some(self.restart(numbers, next))
            }
            [first, second, ..] => {
                let goes_on = numbers[first].follows(self.columns[first].last);
                let next = match self.varying {
                    None => second,
                    Some(varying) if varying == first && goes_on => second,
                    Some(_) => first,
                };
                Some(self.restart(numbers, Some(next)))
            }
        }
    }

    fn restart(&mut self, numbers: &[Number], varying: Option<usize>) -> String {
        let ended = self.text();
        self.columns = numbers.iter().copied().map(Column::new).collect();
        self.varying = varying;
        ended
    }

    fn text(&self) -> String {
        let mut text = String::new();
        for (index, column) in self.columns.iter().enumerate() {
            text.push_str(self.texts[index]);
            text.push_str(&column.text());
        }
        text.extend(self.texts.get(self.columns.len()..).into_iter().flatten().copied());
        text
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_the_colons_of_ranges_become_dashes() {
        assert_eq!(with_dashes("r[1:2]n[01:11,13],n1:n4"), "r[1-2]n[01-11,13],n1:n4");
        assert_eq!(with_dashes("info.note=[1:2]"), "info.note=[1:2]");
    }

    #[test]
    fn each_rack_is_folded_whole() {
        for (range, folded, blocks) in [
            ("r[1:3]n[1:40]", "r1n[1:40],r2n[1:40],r3n[1:40]", "r[1:3]n[1:40]"),
            ("r1n1,r2n[1:40]", "r1n1,r2n[1:40]", "r1n1,r2n[1:40]"),
            ("r[1:2]n[01:09].dc2", "r1n[01:09].dc2,r2n[01:09].dc2", "r[1:2]n[01:09].dc2"),
            ("r[1:4]n7,r5n[1,3,5]", "r[1:4]n7,r5n[1,3,5]", "r[1:4]n7,r5n[1,3,5]"),
        ] {
            let names = crate::noderange::parse(range).and_then(|it| crate::noderange::expand_names(&it));
            let names = names.expect("a noderange");
            assert_eq!(fold(names.iter().map(String::as_str)), folded);
            assert_eq!(fold_blocks(names.iter().map(String::as_str)), blocks);
        }
    }

    #[test]
    fn names_are_folded_with_one_range_for_each_numeric_part() {
        for (names, folded) in [
            ("r1u01 r1u02 r2u01 r2u02", "r[1:2]u[01:02]"),
            ("r1u1 r1u2 r2u1", "r1u[1:2],r2u1"),
            ("n1 n2 n3 web", "n[1:3],web"),
            ("a1b1c1 a1b1c2 a1b2c1 a1b2c2 a2b1c1 a2b1c2 a2b2c1 a2b2c2", "a[1:2]b[1:2]c[1:2]"),
            ("r9n1 r10n1 r12n1", "r[9:10,12]n1"),
        ] {
            assert_eq!(fold_blocks(names.split(' ')), folded);
        }
    }
}
