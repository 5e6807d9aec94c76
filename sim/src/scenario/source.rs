//! The source positions of the parts of a scenario, for error messages.

use std::collections::BTreeMap;

use crate::notation::place::Place;

/// A mistake in a text, with its position.
#[derive(Clone, Debug, PartialEq, Eq, derive_more::Display)]
#[display("{}:{}: {message}", place.line, place.column)]
pub(crate) struct Mistake {
    place: Place,
    pub(crate) message: String,
}

impl Mistake {
    pub(crate) fn at(place: Place, message: impl Into<String>) -> Self {
        Self { place, message: message.into() }
    }

    /// Creates a mistake that concerns the whole text.
    pub(crate) fn of_all(message: &str) -> Self {
        Self::at(Place { line: 1, column: 1 }, message)
    }
}

/// The file of a scenario.
#[derive(Clone, Debug, Default)]
pub(crate) struct Source {
    /// The path or the built-in name, as the user typed it.
    pub(crate) file: Option<String>,
    /// The positions of sections, keys and list entries, such as `mesh`, `mesh.sites` and `mesh.sites.0`.
    pub(super) places: BTreeMap<String, Place>,
    /// Keys that are harmless, but have no effect.
    pub(super) warnings: Vec<Mistake>,
}

impl Source {
    /// Returns whether the file has a key.
    pub(crate) fn has(&self, key: &str) -> bool {
        self.places.contains_key(key)
    }

    pub(crate) fn place(&self, key: &str) -> Place {
        self.places.get(key).copied().unwrap_or_default()
    }

    /// Refers to a line, as in `mine.toml:9`.
    pub(crate) fn cite(&self, line: usize) -> String {
        self.file.as_ref().map_or_else(|| format!("line {line}"), |file| format!("{file}:{line}"))
    }

    pub(crate) fn cite_key(&self, key: &str) -> String {
        self.cite(self.place(key).line)
    }
}

/// Two scenarios are equal regardless of the files that they come from.
impl PartialEq for Source {
    fn eq(&self, _: &Self) -> bool {
        true
    }
}
