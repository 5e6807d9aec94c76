//! Shared parser support for noderanges and expressions: resource limits, error positions, and excerpts with a caret.

use winnow::error::ParserError;
use winnow::stream::Stateful;

/// The text that is still to be parsed, with the resources used so far.
pub(super) type Input<'a> = Stateful<&'a str, Usage>;

/// The resources that a short text could use too much of.
#[derive(Clone, Copy, Debug, Default)]
pub(super) struct Usage {
    /// Number of open brackets and parentheses.
    pub(super) depth: usize,
    /// Number of parsed parts that each have their own cost.
    pub(super) parts: usize,
    /// Number of names and numbers that were generated or compared.
    pub(super) names: usize,
    /// Total length of those names in bytes.
    pub(super) name_bytes: usize,
    /// Number of terms in the whole text.
    pub(super) terms: usize,
    /// Number of function calls and substrings between the present braces.
    pub(super) suffixes: usize,
    /// Whether the lower limits for a list of members apply.
    pub(super) is_restricted: bool,
}

/// The position at which a parser stopped.
///
/// Without a problem the text may still match something else, and the next alternative is tried. With one, parsing
/// ends.
#[derive(Debug)]
pub(super) struct Fault<P> {
    /// Number of bytes after the position.
    pub(super) left: usize,
    pub(super) problem: Option<P>,
}

impl<P> Fault<P> {
    /// Stops at the present position of the input.
    pub(super) fn at(input: &Input<'_>, problem: P) -> Self {
        Self { left: input.input.len(), problem: Some(problem) }
    }
}

impl<P> ParserError<Input<'_>> for Fault<P> {
    type Inner = Self;

    fn from_input(input: &Input<'_>) -> Self {
        Self { left: input.input.len(), problem: None }
    }

    fn is_backtrack(&self) -> bool {
        self.problem.is_none()
    }

    fn into_inner(self) -> Result<Self, Self> {
        Ok(self)
    }
}

/// The part of a text around a position, with a mark below it.
#[derive(Clone, Debug, PartialEq, Eq, derive_more::Display)]
#[display("  {text}\n  {}^", " ".repeat(*caret))]
pub struct Excerpt {
    /// The text around the position.
    pub text: String,
    /// The position in this text, in characters from 0.
    pub caret: usize,
    /// The position in the whole text, in characters from 1.
    pub column: usize,
}

impl Excerpt {
    /// Returns the surroundings of a byte position in a text.
    pub(super) fn new(whole: &str, at: usize) -> Self {
        const AROUND: usize = 36;
        let before = whole.get(..at).unwrap_or(whole).chars().count();
        let skipped = before.saturating_sub(AROUND);
        let lead = if skipped > 0 { "..." } else { "" };
        let mut rest = whole.chars().skip(skipped);
        let mut text = lead.to_owned();
        text.extend(rest.by_ref().take(2 * AROUND).map(|c| if c.is_control() { ' ' } else { c }));
        if rest.next().is_some() {
            text.push_str("...");
        }
        Self { text, caret: lead.len() + before - skipped, column: before + 1 }
    }
}
