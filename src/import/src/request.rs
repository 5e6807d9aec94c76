//! The API request to import an inventory, and its JSON form.

use schemars::JsonSchema;
use serde::{Deserialize, Serialize, Serializer};

use super::{FileFormat, Reading};

/// An inventory to import.
///
/// The JSON form has more keys than this structure has fields: those of [`Reading`]. So programs that create this
/// structure with three fields still compile.
#[derive(Clone, Debug, PartialEq, Eq, Deserialize, JsonSchema)]
#[serde(from = "Form<String>")]
#[schemars(inline, with = "Form<String>")]
pub struct Import {
    /// The document's format, and how to read it.
    pub format: ImportFormat,
    /// The document's text, or its bytes in base64 if [`Reading::base64`] is set.
    pub document: String,
    /// Whether to only report what would change.
    pub dry_run: bool,
}

/// How to read the document of an import.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum ImportFormat {
    /// An Ansible inventory.
    Ansible,
    /// A table with a header.
    Csv,
    /// Any format, with all settings.
    As(Box<Reading>),
}

/// The JSON form. The format stands before the document, and the other options after it.
#[derive(Serialize, Deserialize, JsonSchema)]
#[schemars(inline)]
struct Form<D> {
    /// The format; detected from the document if omitted.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    format: Option<FileFormat>,
    /// The text of the file, or its bytes in base64 if `base64` is set.
    document: D,
    /// Whether to only report what would change.
    #[serde(default)]
    dry_run: bool,
    #[serde(flatten)]
    reading: Reading,
}

impl From<Form<String>> for Import {
    fn from(Form { format, document, dry_run, reading }: Form<String>) -> Self {
        let reading = Reading { format, ..reading };
        let format = match format {
            Some(FileFormat::Ansible) if reading == Reading::of(FileFormat::Ansible) => ImportFormat::Ansible,
            Some(FileFormat::Csv) if reading == Reading::of(FileFormat::Csv) => ImportFormat::Csv,
            _ => ImportFormat::As(Box::new(reading)),
        };
        Self { format, document, dry_run }
    }
}

impl Serialize for Import {
    fn serialize<S: Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        let reading = self.format.reading();
        Form { format: reading.format, document: &self.document, dry_run: self.dry_run, reading }.serialize(serializer)
    }
}

impl ImportFormat {
    /// Returns all settings for reading the document.
    pub fn reading(&self) -> Reading {
        match self {
            Self::Ansible => Reading::of(FileFormat::Ansible),
            Self::Csv => Reading::of(FileFormat::Csv),
            Self::As(reading) => (**reading).clone(),
        }
    }
}
