//! The options for reading a file that is imported.

use serde::{Deserialize, Deserializer, Serialize, Serializer};

use super::DumpKey;
use crate::nodes::secrets::TokenText;

/// The options that a request may set for its document. JSON has those that are not the default, in this order.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct Reading {
    /// The format; recognised from the document if none is given.
    #[serde(skip)]
    pub format: Option<FileFormat>,
    /// Whether to refuse the inventory if part of it would be left out.
    #[serde(skip_serializing_if = "is_default")]
    pub strict: bool,
    /// The file's name, which may indicate a format that the text does not.
    #[serde(skip_serializing_if = "is_default")]
    pub file: Option<String>,
    /// The encoding of the text, such as `windows-1252`; detected from the bytes if none is given.
    #[serde(skip_serializing_if = "is_default")]
    pub encoding: Option<String>,
    /// Whether the document is encoded in base64.
    #[serde(skip_serializing_if = "is_default")]
    pub base64: bool,
    /// The key for the secrets of a Confluent dump.
    #[serde(skip_serializing_if = "is_default", serialize_with = "write_key", deserialize_with = "read_key")]
    pub key: Option<DumpKey>,
    /// What the inventory replaces.
    #[serde(skip_serializing_if = "is_default")]
    pub replace: Replace,
}

fn is_default<T: Default + PartialEq>(value: &T) -> bool {
    *value == T::default()
}

fn write_key<S: Serializer>(key: &Option<DumpKey>, serializer: S) -> Result<S::Ok, S::Error> {
    key.as_ref().map(|key| TokenText(key.to_text())).serialize(serializer)
}

fn read_key<'de, D: Deserializer<'de>>(deserializer: D) -> Result<Option<DumpKey>, D::Error> {
    Ok(Option::<TokenText>::deserialize(deserializer)?.and_then(|key| DumpKey::from_text(&key.0)))
}

/// What an import replaces. Nodes and groups that the inventory lacks are always kept.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case")]
pub enum Replace {
    /// Nothing: values are added and changed, but none is removed.
    #[default]
    Nothing,
    /// All attributes and groups of the inventory's nodes. Groups that exist are left as they are.
    Nodes,
    /// All attributes and groups of the inventory's nodes, and all attributes of its groups.
    All,
}

/// Formats of an inventory.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case")]
#[non_exhaustive]
pub enum FileFormat {
    /// Ansible inventories: the output of `ansible-inventory --list`, YAML or INI.
    Ansible,
    /// A table with a header and any common separator.
    Csv,
    /// A workbook: xlsx, xls or ods.
    Excel,
    /// A dump of Confluent's database, or the output of `nodeattrib`.
    Confluent,
    /// The output of xCAT's `lsdef -z`.
    Xcat,
    /// Addresses and names, as in /etc/hosts.
    Hosts,
    /// Names, one per line.
    Names,
    /// The groups of ClusterShell.
    Clustershell,
    /// The attributes of genders.
    Genders,
}

impl Reading {
    /// Returns options that set the format and leave the rest at the defaults.
    pub fn of(format: FileFormat) -> Self {
        Self { format: Some(format), ..Self::default() }
    }
}
