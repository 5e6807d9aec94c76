//! Formats numbers, times, noderanges and untrusted text for the dashboard.

use std::borrow::Cow;
use std::fmt::Write;

use collective_nodes::noderange;
use maud::{Html, html};

/// How many characters of a noderange are shown. Irregular names do not fold.
const RANGE_CHARS_MAX: usize = 80;

/// How good or bad something is. The stylesheet gives each tone a colour and a symbol.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum Tone {
    Critical,
    Warning,
    Unknown,
    Good,
    Info,
}

impl Tone {
    pub(super) fn of_severity(severity: &str) -> Self {
        match severity {
            "critical" => Self::Critical,
            "warning" => Self::Warning,
            _ => Self::Info,
        }
    }

    /// Returns the CSS class, which is also the word for screen readers.
    pub(super) const fn class(self) -> &'static str {
        match self {
            Self::Critical => "critical",
            Self::Warning => "warning",
            Self::Unknown => "unknown",
            Self::Good => "good",
            Self::Info => "info",
        }
    }

    pub(super) fn icon(self) -> Html {
        html! { i .icon.(self.class()) role="img" aria-label=(self.class()) {} }
    }
}

/// Formats a number with thousands separators.
pub(super) fn number(value: usize) -> String {
    if value < 1_000 { value.to_string() } else { format!("{},{:03}", number(value / 1_000), value % 1_000) }
}

/// Formats a number of nodes.
pub(super) fn node_count(nodes: usize) -> String {
    format!("{} {}", number(nodes), if nodes == 1 { "node" } else { "nodes" })
}

/// Formats a time in RFC 3339 as date, hour and minute.
pub(super) fn date_time(time: &str) -> String {
    format!("{} UTC", time.get(..16).unwrap_or(time).replace('T', " "))
}

/// Formats a folded noderange. A long one ends after one of its parts.
pub(super) fn range(folded: &str) -> String {
    let Some((end, _)) = folded.char_indices().nth(RANGE_CHARS_MAX) else { return noderange::with_dashes(folded) };
    let start = &folded[..folded[..end].rfind(',').unwrap_or(end)];
    format!("{}, …", start.replace(':', "-"))
}

/// Folds names, and formats them as [`range`] does.
pub(super) fn names<'a>(names: impl IntoIterator<Item = &'a str>) -> String {
    range(&noderange::fold(names))
}

/// Lets a list wrap after its commas, so that its names stay whole.
pub(super) fn breakable(list: &str) -> Html {
    html! { @for part in list.split_inclusive(',') { span .whole { (part) } } }
}

/// Formats a sentence so that it does not wrap at the hyphen in a name or a noderange.
pub(super) fn sentence(text: &str) -> Html {
    html! {
        @for (number, word) in text.split(' ').enumerate() {
            @if number > 0 { " " }
            @if word.contains('-') { (breakable(word)) } @else { (word) }
        }
    }
}

/// Prints the first letter of a sentence as a capital, unless it belongs to one of `names`, a noderange or an address.
pub(super) fn capitalize<'a>(sentence: &mut str, mut names: impl Iterator<Item = &'a str>) {
    let first_word = sentence.split(' ').next().unwrap_or_default();
    let is_name = first_word.contains(['[', '.']) || names.any(|name| first_word.starts_with(name));
    if !is_name && let Some(first) = sentence.get_mut(..1) {
        first.make_ascii_uppercase();
    }
}

/// Cuts a text after a number of characters.
pub(super) fn cut(text: &str, most: usize) -> Cow<'_, str> {
    match text.char_indices().nth(most) {
        Some((end, _)) => format!("{}…", &text[..end]).into(),
        None => text.into(),
    }
}

/// Percent-encodes a value for the query of a link.
pub(super) fn query_value(text: &str) -> String {
    let mut encoded = String::with_capacity(text.len());
    for byte in text.bytes() {
        if byte.is_ascii_alphanumeric() || b"-._".contains(&byte) {
            encoded.push(byte.into());
        } else {
            let _ = write!(encoded, "%{byte:02X}");
        }
    }
    encoded
}

/// Escapes the characters that would control a terminal, or reverse the text around them.
pub(super) fn escape_controls(page: String) -> String {
    let is_control =
        |letter: char| letter.is_control() || matches!(letter, '\u{202a}'..='\u{202e}' | '\u{2066}'..='\u{2069}');
    if !page.contains(is_control) {
        return page;
    }
    let mut escaped = String::with_capacity(page.len());
    for letter in page.chars() {
        if is_control(letter) {
            escaped.extend(letter.escape_default());
        } else {
            escaped.push(letter);
        }
    }
    escaped
}

/// Draws a bar that is divided in proportion to the numbers. Each part has a CSS class.
pub(super) fn bar(parts: &[(&str, usize)]) -> Html {
    const WIDTH: usize = 200;
    let total = parts.iter().map(|(_, number)| number).sum::<usize>().max(1);
    let mut end = 0;
    let mut drawn = Vec::new();
    for (class, number) in parts.iter().filter(|(_, number)| *number > 0) {
        // A single failed node among thousands must stay visible.
        let width = (number * WIDTH / total).max(4);
        drawn.push((class, end, width));
        end += width;
    }
    html! {
        svg .bar viewBox={ "0 0 " (end.max(1)) " 1" } preserveAspectRatio="none" aria-hidden="true" {
            @for (class, x, width) in drawn { rect class=(class) x=(x) width=(width) height="1" {} }
        }
    }
}
