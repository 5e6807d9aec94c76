//! The request to import an inventory.

use serde::{Deserialize, Serialize, Serializer};

use super::{FileFormat, Reading};

/// An inventory to import.
///
/// The JSON form has more keys than this structure has fields: those of [`Reading`]. So programs that create this structure
/// with three fields still compile.
#[derive(Clone, Debug, PartialEq, Eq, Deserialize)]
#[serde(from = "Form<String>")]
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
#[derive(Serialize, Deserialize)]
struct Form<D> {
    #[serde(default, skip_serializing_if = "Option::is_none")]
    format: Option<FileFormat>,
    document: D,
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

#[cfg(test)]
mod tests {
    use super::*;
    use crate::nodes::inventory::Replace;
    use crate::proto::request::Request;

    #[test]
    fn a_request_of_the_first_form_reads_and_writes_as_before() {
        let text = r#"{"request":"import","format":"csv","document":"node\nn1\n","dry_run":true}"#;
        let request: Request = serde_json::from_str(text).expect("readable");
        let import = Import { format: ImportFormat::Csv, document: "node\nn1\n".to_owned(), dry_run: true };
        assert_eq!(request, Request::Import(import));
        assert_eq!(serde_json::to_string(&request).expect("serializable"), text);
    }

    #[test]
    fn what_else_is_said_about_a_document_has_its_keys() {
        let text = r#"{"request":"import","document":"UEsD","dry_run":false,"strict":true,"file":"a.xlsx","encoding":"utf-8","base64":true,"replace":"nodes"}"#;
        let request: Request = serde_json::from_str(text).expect("readable");
        let Request::Import(import) = &request else { panic!("{request:?}") };
        let reading = import.format.reading();
        assert!(reading.format.is_none() && reading.base64 && reading.strict);
        assert_eq!(reading.replace, Replace::Nodes);
        assert_eq!((reading.file.as_deref(), reading.encoding.as_deref()), (Some("a.xlsx"), Some("utf-8")));
        assert_eq!(serde_json::to_string(&request).expect("serializable"), text);
    }
}
