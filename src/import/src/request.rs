//! The API request to import an inventory.

use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

use super::{FileFormat, Reading};

/// Imports an inventory. Needs quorum.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[schemars(inline)]
pub struct Import {
    /// The text of the file, or its bytes in base64 if `base64` is set.
    pub document: String,
    /// Whether to only report what would change.
    #[serde(default)]
    pub dry_run: bool,
    /// How to read and apply the document. In JSON, these keys stand beside the others.
    #[serde(flatten)]
    pub reading: Box<Reading>,
}

impl Import {
    /// Creates the import of a document with these options.
    pub fn new(reading: Reading, document: String) -> Self {
        Self { document, dry_run: false, reading: Box::new(reading) }
    }

    /// Creates the import of a document in a known format, with the default options.
    pub fn of(format: FileFormat, document: String) -> Self {
        Self::new(Reading::of(format), document)
    }
}
