//! Collects the diagnostics of an import. Identical messages are merged, and list the locations to which they apply.

use std::collections::BTreeMap;
use std::fmt::Display;

use collective_types::name::{AttributeName, natural_cmp};
use collective_types::note::{Note, Notes, Subject};

/// Maximum number of locations that are listed for one diagnostic. The others are counted.
const PLACES_MAX: usize = 5;
/// Maximum number of diagnostics that are listed. The others are counted.
const FINDINGS_MAX: usize = 1_000;

/// The severity of a diagnostic.
#[derive(Debug, PartialEq, Eq)]
pub(super) enum Severity {
    /// Information for the user, such as why a secret is left out.
    Note,
    /// A behavior of the other system that ends with the import, unless the user acts.
    LostDefault,
    /// The name under which a secret is stored.
    SecretName(AttributeName),
    /// Something that is not valid, although no value is lost. A strict import is then refused.
    Misfit,
    /// An invalid row or value that is skipped. A strict import is then refused, and any other one fails.
    Dropped,
}

/// What kinds of warnings an inventory has.
#[derive(Debug, Default)]
pub struct WarningKinds {
    /// Whether an entry is invalid, so that a strict import would be refused.
    pub has_invalid_entries: bool,
    /// The warnings that only say under which name a secret is stored, each with that name.
    pub secret_names: BTreeMap<String, AttributeName>,
}

/// The value that a diagnostic is about.
#[derive(Debug)]
pub(super) struct About {
    /// What the diagnostics about other values have in common with this one.
    pub(super) cause: String,
    /// The value, as it may be shown.
    pub(super) value: String,
}

/// A message, with all places to which it applies.
#[derive(Debug)]
struct Finding {
    message: String,
    weight: Severity,
    places: Vec<String>,
    more: usize,
}

/// All diagnostics of one inventory.
#[derive(Debug, Default)]
pub(super) struct Findings {
    found: Vec<Finding>,
    /// The index of each message in `found`.
    known: BTreeMap<String, usize>,
    untold: usize,
}

impl Findings {
    /// Reports a diagnostic. Identical messages from several locations are merged.
    pub(super) fn report(&mut self, weight: Severity, place: impl Display, message: String) {
        self.add(weight, place, message, None);
    }

    /// Reports a diagnostic about a value. Those with the same cause are merged, and list their other values.
    pub(super) fn report_value(&mut self, weight: Severity, place: impl Display, message: String, about: About) {
        self.add(weight, place, message, Some(about));
    }

    fn add(&mut self, weight: Severity, place: impl Display, message: String, about: Option<About>) {
        let key = about.as_ref().map_or(&message, |about| &about.cause);
        let Some(finding) = self.known.get(key).and_then(|at| self.found.get_mut(*at)) else {
            // Notes must never hide that something was dropped.
            let limit = if weight == Severity::Dropped { 2 * FINDINGS_MAX } else { FINDINGS_MAX };
            if self.found.len() < limit {
                self.known.insert(key.clone(), self.found.len());
                self.found.push(Finding { message, weight, places: vec![place.to_string()], more: 0 });
            } else {
                self.untold += 1;
            }
            return;
        };

        if finding.places.len() == PLACES_MAX {
            finding.more += 1;
            return;
        }
        let place = match about {
            Some(about) if message != finding.message => format!("{place}: {:?}", about.value),
            _ => place.to_string(),
        };
        if !finding.places.contains(&place) {
            finding.places.push(place);
        }
    }

    /// Orders the diagnostics by their first places, for a reader that does not pass through the file in order.
    pub(super) fn sort_by_place(&mut self) {
        self.found.sort_by(|one, other| natural_cmp(&one.places[0], &other.places[0]));
        // The positions have changed.
        self.known.clear();
    }

    /// Returns whether there are no diagnostics.
    pub(super) fn is_empty(&self) -> bool {
        self.found.is_empty()
    }

    /// Returns the diagnostics about invalid entries.
    pub(super) fn misfits(&self) -> Vec<String> {
        let invalid = self.found.iter().filter(|it| matches!(it.weight, Severity::Misfit | Severity::Dropped));
        invalid.map(Finding::to_string).collect()
    }

    /// Returns the diagnostics about invalid entries that are skipped.
    pub(super) fn dropped(&self) -> Vec<String> {
        self.found.iter().filter(|finding| finding.weight == Severity::Dropped).map(Finding::to_string).collect()
    }

    pub(super) fn kinds(&self) -> WarningKinds {
        let mut kinds = WarningKinds::default();
        for finding in &self.found {
            match &finding.weight {
                Severity::Note | Severity::LostDefault => {}
                Severity::SecretName(name) => drop(kinds.secret_names.insert(finding.to_string(), name.clone())),
                Severity::Misfit | Severity::Dropped => kinds.has_invalid_entries = true,
            }
        }
        kinds
    }

    /// Returns all diagnostics as text.
    pub(super) fn into_warnings(self) -> Notes {
        let mut warnings: Notes = self.found.iter().map(Finding::to_note).collect();
        if self.untold > 0 {
            warnings.push(format!("and {} more similar warnings", self.untold));
        }
        warnings
    }
}

impl Finding {
    fn to_note(&self) -> Note {
        if self.weight == Severity::LostDefault {
            return Note::notice(self.to_string()).about(Subject::ForeignDefault);
        }
        Note::info(self.to_string())
    }
}

impl Display for Finding {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        let Some((first, others)) = self.places.split_first() else { return f.write_str(&self.message) };
        // The place often ends with the name that begins the message.
        let (name, rest) = self.message.split_once(": ").unwrap_or(("", &self.message));
        let is_repeated = !name.is_empty() && first.trim_end_matches("\"]").ends_with(name);
        let colon = if first.is_empty() { "" } else { ": " };
        write!(f, "{first}{colon}{}", if is_repeated { rest } else { &self.message })?;
        if !others.is_empty() {
            write!(f, " (also {}", others.join("; "))?;
            if self.more > 0 {
                write!(f, " and {} more", self.more)?;
            }
            f.write_str(")")?;
        }
        Ok(())
    }
}
