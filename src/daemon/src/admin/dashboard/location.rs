//! Finds the racks that words of the node filter name. A rack is its room, row and name, because names repeat.
//!
//! A location is written from the room to the rack, as the table shows it: `Hall A C R1`. Any of the three parts can be
//! omitted, and each can follow its kind: `row C`.

use std::collections::BTreeSet;

use collective_api::Rack;
use maud::{Html, html};

use super::racks::LABEL_MAX;
use super::text::{self, number, query_value};

/// What the dashboard puts between the parts of a location. It means nothing in a filter.
const SEPARATOR: &str = "·";
/// How many rooms, rows or racks an explanation names.
const NAMED_MAX: usize = 8;
/// The combinations of parts that can be written.
const FORMS: [&[Level]; 7] = [
    &[Level::Room],
    &[Level::Row],
    &[Level::Rack],
    &[Level::Room, Level::Row],
    &[Level::Room, Level::Rack],
    &[Level::Row, Level::Rack],
    &Level::ALL,
];

/// A part of a location.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
enum Level {
    Room,
    Row,
    Rack,
}

impl Level {
    const ALL: [Self; 3] = [Self::Room, Self::Row, Self::Rack];

    const fn kind(self) -> &'static str {
        match self {
            Self::Room => "room",
            Self::Row => "row",
            Self::Rack => "rack",
        }
    }

    fn name_in(self, rack: &Rack) -> &str {
        match self {
            Self::Room => &rack.room,
            Self::Row => &rack.row,
            Self::Rack => &rack.name,
        }
    }
}

/// How well words fit a rack. The fields are in the order of their importance, and only the best fit counts.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
struct Fit {
    /// How many words are used.
    words: usize,
    /// Whether they are whole names, unlike `A` for `Hall A`.
    has_whole_names: bool,
    /// The last part that they name.
    level: Level,
    has_same_case: bool,
}

/// The racks that some words name, by their indexes in the overview.
#[derive(Debug)]
pub(super) struct Location {
    words: Vec<String>,
    level: Level,
    racks: BTreeSet<usize>,
    /// Those of them whose whole location was written. They exclude the others, so that every rack has a filter.
    complete: BTreeSet<usize>,
}

impl Location {
    /// Reads the longest location at the start of some words.
    pub(super) fn parse(racks: &[Rack], words: &[&str]) -> Option<Self> {
        let best = racks.iter().filter_map(|rack| best_fit(rack, words)).max()?;
        let words = &words[..best.words];

        let mut matching = BTreeSet::new();
        let mut complete = BTreeSet::new();
        for (index, rack) in racks.iter().enumerate().filter(|(_, rack)| best_fit(rack, words) == Some(best)) {
            matching.insert(index);
            let parts: Vec<_> = Level::ALL.into_iter().filter(|level| !level.name_in(rack).is_empty()).collect();
            if best.level == Level::Rack && fit_of_form(rack, &parts, words) == Some(best) {
                complete.insert(index);
            }
        }
        let words = words.iter().map(|word| (*word).to_owned()).collect();
        Some(Self { words, level: best.level, racks: matching, complete })
    }

    /// Returns how many words it was read from.
    pub(super) const fn word_count(&self) -> usize {
        self.words.len()
    }

    /// Keeps only the racks that another location names too.
    pub(super) fn intersect(&mut self, other: Self) {
        self.racks.retain(|index| other.racks.contains(index));
        self.complete.extend(other.complete);
        self.complete.retain(|index| self.racks.contains(index));
        self.level = self.level.max(other.level);
        self.words.extend(other.words);
    }

    /// Returns the indexes of its racks.
    pub(super) fn racks(&self) -> &BTreeSet<usize> {
        if self.complete.is_empty() { &self.racks } else { &self.complete }
    }

    /// Says which rooms, rows or racks it is, and how many.
    pub(super) fn describe(&self, racks: &[Rack]) -> Html {
        let own: Vec<_> = self.racks().iter().map(|index| &racks[*index]).collect();
        if own.is_empty() {
            return html! { "location " strong { (self.words.join(" ")) } ", which does not exist" };
        }
        let excluded: Vec<_> = self.racks.difference(self.racks()).map(|index| &racks[*index]).collect();
        html! {
            (describe(own, self.level))
            @if !excluded.is_empty() { " (not " (links(&excluded, self.level)) ")" }
        }
    }
}

/// Splits a filter or a name into words.
pub(super) fn words(text: &str) -> impl Iterator<Item = &str> {
    text.split_whitespace().filter(|word| *word != SEPARATOR)
}

/// Counts and names racks, each with a link to its nodes.
pub(super) fn describe_racks(racks: Vec<&Rack>) -> Html {
    describe(racks, Level::Rack)
}

/// Returns the link to the table with the nodes of one rack.
pub(super) fn table_link(rack: &Rack) -> String {
    let parts = Level::ALL.into_iter().filter(|level| !level.name_in(rack).is_empty());
    let parts: Vec<_> = parts.map(|level| format!("{} {}", level.kind(), level.name_in(rack))).collect();
    format!("?filter={}", query_value(&text::cut(&parts.join(" "), super::filter::FILTER_CHARS_MAX)))
}

/// Counts and names the rooms, rows or racks of some racks, which are in the order of the overview.
fn describe(mut racks: Vec<&Rack>, level: Level) -> Html {
    let identity = |rack| Level::ALL.map(|part| if part <= level { part.name_in(rack) } else { "" });
    racks.dedup_by_key(|rack| identity(rack));
    html! {
        @if let [only] = racks[..] {
            (level.kind()) " " strong { (label(only, level)) }
        } @else {
            strong { (number(racks.len())) " " (level.kind()) "s" } ": " (links(&racks, level))
        }
    }
}

fn links(racks: &[&Rack], level: Level) -> Html {
    html! {
        @for (position, rack) in racks.iter().take(NAMED_MAX).enumerate() {
            @if position > 0 { ", " }
            @if level == Level::Rack { a href=(table_link(rack)) { (label(rack, level)) } }
            @else { (label(rack, level)) }
        }
        @if racks.len() > NAMED_MAX { " and " (number(racks.len() - NAMED_MAX)) " more" }
    }
}

/// Formats a location down to a level. `scripts/names.js` has the same notation.
fn label(rack: &Rack, level: Level) -> String {
    let mut parts = Vec::new();
    for part in Level::ALL.into_iter().filter(|part| *part <= level && !part.name_in(rack).is_empty()) {
        let name = text::cut(part.name_in(rack), LABEL_MAX);
        parts.push(if part == Level::Row { format!("Row {name}") } else { name.into_owned() });
    }
    parts.join(&format!(" {SEPARATOR} "))
}

fn best_fit(rack: &Rack, typed: &[&str]) -> Option<Fit> {
    let of_whole_names = FORMS.into_iter().filter_map(|form| fit_of_form(rack, form, typed));
    let of_one_word = Level::ALL.into_iter().filter_map(|level| fit_of_word(rack, level, typed.first()?));
    of_whole_names.chain(of_one_word).max()
}

/// Returns the fit if the words start with these parts of the rack's location.
fn fit_of_form(rack: &Rack, form: &[Level], typed: &[&str]) -> Option<Fit> {
    let mut used = 0;
    let mut has_same_case = true;
    for level in form {
        let name = level.name_in(rack);
        // The name itself may start with its kind, as `Rack 1` does.
        if !starts_with(&typed[used..], name) && typed.get(used)?.eq_ignore_ascii_case(level.kind()) {
            used += 1;
        }
        if !starts_with(&typed[used..], name) {
            return None;
        }
        for word in words(name) {
            has_same_case &= word == typed[used];
            used += 1;
        }
    }
    Some(Fit { words: used, has_whole_names: true, level: *form.last()?, has_same_case })
}

/// Returns the fit if a word is one of those in a name.
fn fit_of_word(rack: &Rack, level: Level, typed: &str) -> Option<Fit> {
    let word = words(level.name_in(rack)).find(|word| word.eq_ignore_ascii_case(typed))?;
    Some(Fit { words: 1, has_whole_names: false, level, has_same_case: word == typed })
}

/// Returns whether some words start with a name that is not empty, in any case.
fn starts_with(typed: &[&str], name: &str) -> bool {
    let mut typed = typed.iter();
    let mut words = words(name).peekable();
    words.peek().is_some() && words.all(|word| typed.next().is_some_and(|typed| typed.eq_ignore_ascii_case(word)))
}
