//! What a user is told beside the result of a command.
//!
//! Code decides by the level and the subject of a note, and never by its text. Only this file knows the prefixes.
//!
//! | Level | Prefix | With `--quiet` | Example |
//! |---|---|---|---|
//! | [`Level::Info`] | none | hidden | how to undo the change |
//! | [`Level::Notice`] | `! ` | hidden | a value of a node takes precedence over the one that was set |
//! | [`Level::Caution`] | `! ` | printed | an installer is armed, or the output is incomplete |
//! | [`Level::Warning`] | `warning: ` | printed | the change creates a duplicate address |

use std::fmt;

use derive_more::{Deref, DerefMut};
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

const MARK: &str = "! ";
const WARNING_PREFIX: &str = "warning: ";

/// One note or warning.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize, JsonSchema)]
pub struct Note {
    /// How much it matters.
    pub level: Level,
    /// What it is about.
    pub subject: Subject,
    /// The text, without a prefix. If there is a command, the text ends with its purpose.
    pub text: String,
    /// The command that it suggests.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub command: Option<String>,
}

/// How much a note matters.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "kebab-case")]
#[schemars(rename = "NoteLevel")]
pub enum Level {
    /// An explanation, or the next step.
    Info,
    /// Something unexpected that does no harm.
    Notice,
    /// A warning that data is at risk, or that a result is incomplete.
    Caution,
    /// A warning that a change is probably a mistake.
    Warning,
}

/// What a note is about. Later releases may add subjects.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "kebab-case")]
#[schemars(rename = "NoteSubject")]
pub enum Subject {
    /// An installer that starts at the next network boot.
    ArmedInstaller,
    /// An exclusion in a noderange.
    Exclusion,
    /// A default of another system, which an import does not carry over.
    ForeignDefault,
    /// A key or parameter of the request that has no effect.
    IgnoredInput,
    /// A step to take on another host. Its commands are not meant for the member that answered.
    OtherHost,
    /// How to undo the change.
    Undo,
    /// The versions that a deployment gives its nodes.
    Version,
    /// Anything else.
    #[serde(other)]
    General,
}

impl Note {
    /// Creates a note without a command or a particular subject.
    pub fn new(level: Level, text: impl Into<String>) -> Self {
        Self { level, subject: Subject::General, text: text.into(), command: None }
    }

    /// Creates a note of [`Level::Info`], as the conversion from a string does.
    pub fn info(text: impl Into<String>) -> Self {
        Self::new(Level::Info, text)
    }

    /// Creates a note of [`Level::Notice`].
    pub fn notice(text: impl Into<String>) -> Self {
        Self::new(Level::Notice, text)
    }

    /// Creates a note of [`Level::Caution`].
    pub fn caution(text: impl Into<String>) -> Self {
        Self::new(Level::Caution, text)
    }

    /// Creates a note of [`Level::Warning`].
    pub fn warning(text: impl Into<String>) -> Self {
        Self::new(Level::Warning, text)
    }

    /// Sets the subject.
    #[must_use]
    pub fn about(self, subject: Subject) -> Self {
        Self { subject, ..self }
    }

    /// Adds the command, which is printed after the text and a colon.
    #[must_use]
    pub fn with_command(self, command: impl Into<String>) -> Self {
        Self { command: Some(command.into()), ..self }
    }

    /// Returns whether it is printed even with `--quiet`.
    pub fn is_essential(&self) -> bool {
        self.level >= Level::Caution
    }

    /// Returns the text and the command, without a prefix.
    pub fn sentence(&self) -> String {
        match &self.command {
            Some(command) => format!("{}: {command}", self.text),
            None => self.text.clone(),
        }
    }

    /// Decodes a line from a member that sends no typed notes.
    fn from_line(line: &str) -> Self {
        if let Some(text) = line.strip_prefix(WARNING_PREFIX) {
            return Self::warning(text);
        }
        // The mark does not tell a notice from a caution, and hiding a caution is the worse mistake.
        line.strip_prefix(MARK).map_or_else(|| Self::info(line), Self::caution)
    }
}

/// Prints the note as one line, with the prefix of its level.
impl fmt::Display for Note {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let prefix = match self.level {
            Level::Info => "",
            Level::Notice | Level::Caution => MARK,
            Level::Warning => WARNING_PREFIX,
        };
        write!(f, "{prefix}{}", self.sentence())
    }
}

impl From<String> for Note {
    fn from(text: String) -> Self {
        Self::info(text)
    }
}

impl From<&String> for Note {
    fn from(text: &String) -> Self {
        Self::info(text)
    }
}

impl From<&str> for Note {
    fn from(text: &str) -> Self {
        Self::info(text)
    }
}

impl From<&Self> for Note {
    fn from(note: &Self) -> Self {
        note.clone()
    }
}

/// Notes in the order in which they are shown. A string that is added becomes a note of [`Level::Info`].
///
/// In JSON they are two keys, so a response has them as a flattened field.
#[derive(Clone, Debug, Default, PartialEq, Eq, Deref, DerefMut, Serialize, Deserialize, JsonSchema)]
#[serde(into = "NoteKeys", from = "NoteKeys")]
#[schemars(with = "NoteKeys")]
pub struct Notes(Vec<Note>);

impl Notes {
    /// Creates an empty list.
    pub const fn new() -> Self {
        Self(Vec::new())
    }

    /// Adds a note at the end.
    pub fn push(&mut self, note: impl Into<Note>) {
        self.0.push(note.into());
    }

    /// Returns those of [`Level::Warning`].
    pub fn warnings(&self) -> impl Iterator<Item = &Note> {
        self.iter().filter(|note| note.level == Level::Warning)
    }

    /// Returns the notes as they are printed.
    pub fn lines(&self) -> Vec<String> {
        self.iter().map(Note::to_string).collect()
    }
}

impl IntoIterator for Notes {
    type Item = Note;
    type IntoIter = std::vec::IntoIter<Note>;

    fn into_iter(self) -> Self::IntoIter {
        self.0.into_iter()
    }
}

impl<'a> IntoIterator for &'a Notes {
    type Item = &'a Note;
    type IntoIter = std::slice::Iter<'a, Note>;

    fn into_iter(self) -> Self::IntoIter {
        self.0.iter()
    }
}

impl<T: Into<Note>> Extend<T> for Notes {
    fn extend<I: IntoIterator<Item = T>>(&mut self, notes: I) {
        self.0.extend(notes.into_iter().map(T::into));
    }
}

impl<T: Into<Note>> FromIterator<T> for Notes {
    fn from_iter<I: IntoIterator<Item = T>>(notes: I) -> Self {
        Self(notes.into_iter().map(T::into).collect())
    }
}

impl<T: Into<Note>> From<Vec<T>> for Notes {
    fn from(notes: Vec<T>) -> Self {
        notes.into_iter().collect()
    }
}

impl<T: Into<Note>, const N: usize> From<[T; N]> for Notes {
    fn from(notes: [T; N]) -> Self {
        notes.into_iter().collect()
    }
}

#[derive(Serialize, Deserialize, JsonSchema)]
struct NoteKeys {
    /// Notes for users, as they are printed on stderr.
    #[serde(default)]
    notes: Vec<String>,
    /// The same notes, each with its level and subject. The key is omitted if there are none.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    note_details: Vec<Note>,
}

impl From<Notes> for NoteKeys {
    fn from(notes: Notes) -> Self {
        Self { notes: notes.lines(), note_details: notes.0 }
    }
}

impl From<NoteKeys> for Notes {
    fn from(keys: NoteKeys) -> Self {
        // A member of the previous release sends only the lines, also when it relays a response.
        if keys.note_details.is_empty() {
            return keys.notes.iter().map(|line| Note::from_line(line)).collect();
        }
        Self(keys.note_details)
    }
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    #[test]
    fn json_has_the_printed_lines_and_the_typed_notes() {
        let undo = Note::info("to undo it").with_command("collective undo").about(Subject::Undo);
        let notes = Notes::from([undo, Note::notice("a"), Note::caution("b"), Note::warning("c")]);

        let encoded = json!(notes);
        assert_eq!(encoded["notes"], json!(["to undo it: collective undo", "! a", "! b", "warning: c"]));
        assert_eq!(
            encoded["note_details"][0],
            json!({"level": "info", "subject": "undo", "text": "to undo it", "command": "collective undo"})
        );
        assert_eq!(serde_json::from_value::<Notes>(encoded).expect("its own JSON"), notes);
    }

    #[test]
    fn a_text_that_begins_like_a_warning_keeps_its_level() {
        let notes = Notes::from(["warning: is the name of a column"]);
        let decoded: Notes = serde_json::from_value(json!(notes)).expect("its own JSON");
        assert_eq!(decoded.warnings().count(), 0);
    }

    #[test]
    fn lines_without_typed_notes_are_decoded_by_their_prefixes() {
        let notes: Notes = serde_json::from_value(json!({"notes": ["a", "! b", "warning: c"]})).expect("valid");
        assert_eq!(notes, Notes::from([Note::info("a"), Note::caution("b"), Note::warning("c")]));
    }

    #[test]
    fn an_unknown_subject_is_general() {
        let note = json!({"level": "warning", "subject": "later", "text": "a"});
        assert_eq!(serde_json::from_value::<Note>(note).expect("valid"), Note::warning("a"));
    }

    #[test]
    fn cautions_and_warnings_are_essential_but_only_the_latter_count_as_warnings() {
        let notes = Notes::from([Note::info("a"), Note::notice("b"), Note::caution("c"), Note::warning("d")]);
        assert_eq!(notes.iter().map(Note::is_essential).collect::<Vec<_>>(), [false, false, true, true]);
        assert_eq!(notes.warnings().collect::<Vec<_>>(), [&Note::warning("d")]);
    }
}
