//! The options of an import, such as the file format, column overrides and what to replace.

use std::collections::{BTreeMap, BTreeSet};

use collective_nodes::schema;
use collective_nodes::secrets::TokenText;
use collective_types::name::NodeName;
use schemars::JsonSchema;
use serde::{Deserialize, Deserializer, Serialize, Serializer};

use super::DumpKey;

/// Where the column goes that names the nodes. Others go to an attribute, or nowhere.
pub const NODE: &str = "node";

/// The options that a request may set for its document. JSON has those that are not the default, in this order.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(default)]
pub struct Reading {
    /// The format; detected from the document if omitted.
    #[serde(skip_serializing_if = "is_default")]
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
    #[schemars(with = "Option<String>")]
    pub key: Option<DumpKey>,
    /// What the inventory replaces.
    #[serde(skip_serializing_if = "is_default")]
    pub replace: Replace,
    /// Where columns go, by their names: `node`, `groups`, an attribute, or nothing to leave one out.
    #[serde(skip_serializing_if = "is_default")]
    pub columns: BTreeMap<String, String>,
    /// Columns or attributes whose values are groups of the nodes, too.
    #[serde(skip_serializing_if = "is_default")]
    pub group_by: Vec<String>,
    /// The sheet of a workbook, or the path of the list in a document, that has the machines. Paths may contain
    /// `*`, and several are separated by commas.
    #[serde(skip_serializing_if = "is_default")]
    pub part: Option<String>,
    /// Whether nodes and groups that exist are left as they are.
    #[serde(skip_serializing_if = "is_default")]
    pub new_only: bool,
    /// Whether the nodes that cannot be written because of a partition are left out, instead of failing the import.
    #[serde(skip_serializing_if = "is_default")]
    pub skip_unreachable: bool,
    /// Whether the nodes of the inventory lose the groups and values that it has, or had in earlier imports of `file`,
    /// but no longer gives them.
    #[serde(skip_serializing_if = "is_default")]
    pub regroup: bool,
    /// Further groups that they leave with `regroup`, unless the inventory lists them there.
    #[serde(skip_serializing_if = "is_default")]
    pub prune_groups: Vec<String>,
    /// The stored names of nodes that the file lists under other names, by those names. This lets a dry run compare
    /// nodes that are about to be renamed.
    #[serde(skip_serializing_if = "is_default")]
    pub stored_names: BTreeMap<NodeName, NodeName>,
    /// Whether to only compare the document with the database, and list the differences. This implies `dry_run`, and
    /// needs only the right `look`.
    #[serde(skip_serializing_if = "is_default")]
    pub check: bool,
    /// Whether to remove the nodes that the inventory covers but does not list. This implies `regroup`.
    #[serde(skip_serializing_if = "is_default")]
    pub prune: bool,
    /// The noderange that `prune` covers, instead of the groups of the file.
    #[serde(skip_serializing_if = "is_default")]
    pub prune_nodes: Option<String>,
    /// Whether to confirm all removals of `prune` in advance.
    #[serde(skip_serializing_if = "is_default")]
    pub yes: bool,
    /// Whether `prune` also removes reserved nodes.
    #[serde(skip_serializing_if = "is_default")]
    pub anyway: bool,
    /// The nodes whose removal the user has confirmed after a dry run, even if they are reserved. If there are any,
    /// the import is refused rather than remove others.
    #[serde(skip_serializing_if = "is_default")]
    pub confirmed_nodes: BTreeSet<NodeName>,
    /// Whether a new node that is a known machine counts as the rename of that machine's node. If omitted, it does
    /// only if `prune` would remove that node. The import is refused until the renames of its dry run are made.
    #[serde(skip_serializing_if = "is_default")]
    pub rename: Option<bool>,
}

fn is_default<T: Default + PartialEq>(value: &T) -> bool {
    *value == T::default()
}

fn write_key<S: Serializer>(key: &Option<DumpKey>, serializer: S) -> Result<S::Ok, S::Error> {
    key.as_ref().map(|key| TokenText(key.to_text())).serialize(serializer)
}

fn read_key<'de, D: Deserializer<'de>>(deserializer: D) -> Result<Option<DumpKey>, D::Error> {
    let Some(text) = Option::<TokenText>::deserialize(deserializer)? else { return Ok(None) };
    DumpKey::from_text(&text.0).map(Some).ok_or_else(|| serde::de::Error::custom("`key` is not 32 bytes in base64"))
}

/// What an import replaces. Nodes and groups that the inventory lacks are always kept.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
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
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "kebab-case")]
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
    /// Collective's own inventory file.
    Yaml,
}

impl Reading {
    /// Returns whether the document comes from a backup. The database has accepted all that is in it, whatever its
    /// size.
    pub fn is_restore(&self) -> bool {
        self.replace != Replace::Nothing && self.format == Some(FileFormat::Confluent)
    }

    /// Returns whether the request is a comparison, which needs no right to write. A restore never is.
    pub fn is_check(&self) -> bool {
        self.check && self.replace == Replace::Nothing
    }

    /// Returns options that set the format and leave the rest at the defaults.
    pub fn of(format: FileFormat) -> Self {
        Self { format: Some(format), ..Self::default() }
    }

    /// Returns the attribute to which the user has mapped a column.
    pub fn told(&self, column: &str) -> Option<&str> {
        self.columns.iter().find(|(name, _)| is_called(column, name)).map(|(_, to)| to.as_str())
    }

    /// Returns whether the user maps a column, or groups by it.
    pub fn is_wanted(&self, column: &str) -> bool {
        self.told(column).is_some() || self.group_by.iter().any(|word| is_called(column, word))
    }

    /// Returns whether the user maps a column to an attribute, or groups by it.
    pub fn gives_value(&self, column: &str) -> bool {
        self.is_wanted(column) && !matches!(self.told(column), Some("" | NODE))
    }

    /// Returns whether the user maps a value below a path, or groups by one.
    pub fn wants_below(&self, path: &str) -> bool {
        let is_below = |name: &String| {
            name.split_at_checked(path.len())
                .is_some_and(|(head, rest)| head.eq_ignore_ascii_case(path) && rest.starts_with('.'))
        };
        self.columns.keys().chain(&self.group_by).any(is_below)
    }

    /// Returns whether the user has mapped a column to a secret.
    pub fn is_sealed(&self, column: &str) -> bool {
        self.told(column).is_some_and(schema::is_sealed)
    }

    /// Returns whether the user has chosen the column that holds the node names.
    pub fn names_nodes(&self) -> bool {
        self.columns.values().any(|to| to == NODE)
    }
}

/// Returns whether a user means a column by a name. One of a table also has its number.
pub fn is_called(column: &str, name: &str) -> bool {
    let number = column.strip_prefix("column ").or_else(|| column.rsplit_once(" (column ")?.1.strip_suffix(')'));
    column.trim().to_lowercase() == name.trim().to_lowercase() || number == Some(name)
}
