//! Positions in a scenario file.

/// The position of a key or table. Both numbers count from 1, and are 0 for what was not read from a file.
#[derive(Clone, Copy, Debug, Default, Eq)]
pub(crate) struct Place {
    pub(crate) line: usize,
    /// In characters.
    pub(crate) column: usize,
}

impl Place {
    pub(crate) const NOWHERE: Self = Self { line: 0, column: 0 };

    /// Returns the position of a byte in a text.
    pub(crate) fn of(text: &str, offset: usize) -> Self {
        let before = text.get(..offset).unwrap_or(text);
        let last_line = before.rsplit('\n').next().unwrap_or_default();
        Self { line: before.matches('\n').count() + 1, column: last_line.chars().count() + 1 }
    }
}

/// Two scenarios are equal regardless of how their files are laid out.
impl PartialEq for Place {
    fn eq(&self, _: &Self) -> bool {
        true
    }
}
