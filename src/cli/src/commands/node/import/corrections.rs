//! The user's overrides of how an inventory is interpreted, from the command line or from a reusable file.

use std::collections::BTreeMap;
use std::path::Path;

use collective_api::ErrorCode;
use collective_inventory::{ColumnReading, Inventory, NODE, destination};
use serde::{Deserialize, Deserializer, Serialize};

use super::{ImportArg, ImportArgs};
use crate::context::{Context, Failure, refuse};
use crate::output_file::{confirm_replacement, write_file};

/// The options that a reading file has, under the names of their flags.
#[derive(Clone, Debug, Default, Serialize, Deserialize)]
#[serde(default, deny_unknown_fields, rename_all = "kebab-case")]
pub(super) struct Corrections {
    pub(super) format: Option<ImportArg>,
    pub(super) encoding: Option<String>,
    pub(super) part: Option<String>,
    #[serde(alias = "group_by", deserialize_with = "words", skip_serializing_if = "Vec::is_empty")]
    pub(super) group_by: Vec<String>,
    #[serde(alias = "column", deserialize_with = "paths")]
    pub(super) columns: BTreeMap<String, String>,
}

/// Reads a list, or a text with commas as on the command line.
fn words<'de, D: Deserializer<'de>>(deserializer: D) -> Result<Vec<String>, D::Error> {
    match toml::Value::deserialize(deserializer)? {
        toml::Value::String(text) => Ok(text.split(',').map(str::to_owned).collect()),
        list => list.try_into().map_err(serde::de::Error::custom),
    }
}

/// Reads the columns. Without quotes, TOML makes tables of a name such as `metadata.name`.
fn paths<'de, D: Deserializer<'de>>(deserializer: D) -> Result<BTreeMap<String, String>, D::Error> {
    let mut left: Vec<(String, toml::Value)> = toml::Table::deserialize(deserializer)?.into_iter().collect();
    let mut columns = BTreeMap::new();
    while let Some((path, value)) = left.pop() {
        match value {
            toml::Value::Table(inner) => {
                left.extend(inner.into_iter().map(|(name, to)| (format!("{path}.{name}"), to)));
            }
            to => drop(columns.insert(path, to.try_into().map_err(serde::de::Error::custom)?)),
        }
    }
    Ok(columns)
}

impl Corrections {
    /// Returns the corrections from the reading file, overridden by those of the command line.
    pub(super) fn of(cx: &mut Context<'_, '_>, args: &ImportArgs) -> Result<Self, Failure> {
        let mut found = Self::default();
        if let Some(path) = &args.reading {
            let text = cx.read_file(path, 1 << 20)?;
            let wrong = |cause: String| {
                let hint = "each line under [columns] must be \"NAME\" = \"node\" or \"NAME\" = \"ATTRIBUTE\"; \
                     --save-reading writes a valid file";
                refuse(ErrorCode::BadData, format!("{}: {cause}", path.display()), hint)
            };
            found = toml::from_str(&text).map_err(|error: toml::de::Error| {
                let line =
                    error.span().and_then(|span| text.get(..span.start)).map_or(1, |above| above.split('\n').count());
                wrong(format!("line {line}: {}", error.message().trim()))
            })?;
            for (name, to) in &mut found.columns {
                *to = destination(to).map_err(|cause| wrong(format!("{name}: {cause}")))?;
            }
        }
        for text in &args.column {
            let wrong = |cause: &str| {
                refuse(
                    ErrorCode::Usage,
                    format!("--column {text:?}: {cause}"),
                    "list the attributes: collective help attributes",
                )
            };
            let pair = text.rsplit_once('=').filter(|(name, _)| !name.trim().is_empty());
            let (name, to) =
                pair.ok_or_else(|| wrong("expected NAME=node, NAME=ATTRIBUTE, or NAME= to skip the column"))?;
            let (name, to) = (name.trim(), destination(to).map_err(|cause| wrong(&cause))?);
            let is_typed = |other: &str| args.column.iter().any(|text| text.starts_with(&format!("{other}=")));
            found.columns.retain(|other, old| {
                other.to_lowercase() != name.to_lowercase() && (to != NODE || old != NODE || is_typed(other))
            });
            found.columns.insert(name.to_owned(), to);
        }
        let group_by = if args.group_by.is_empty() { &found.group_by } else { &args.group_by };
        Ok(Self {
            format: args.format.or(found.format),
            encoding: args.encoding.clone().or(found.encoding),
            part: args.part.clone().or(found.part),
            group_by: group_by.iter().map(|word| word.trim().to_owned()).filter(|word| !word.is_empty()).collect(),
            columns: found.columns,
        })
    }

    /// Writes them to a file, with what was guessed about an inventory, so that the next one is read in the same way.
    pub(super) fn save(mut self, cx: &mut Context<'_, '_>, path: &Path, inventory: &Inventory) -> Result<(), Failure> {
        // A URL also determines the method, and some values of a column may not have fitted.
        let is_main = |to: &str| to != "hardwaremanagement.method" && !to.starts_with("custom.") && !to.is_empty();
        // Without a reason the format itself says what names the nodes, and naming a column would change the format.
        let is_specified = self.columns.values().any(|to| to == NODE);
        let is_naming = |column: &ColumnReading| column.to == NODE && !column.why.is_empty() && !is_specified;
        for column in
            inventory.columns.iter().filter(|column| column.is_guess && is_main(&column.to) || is_naming(column))
        {
            self.columns.entry(column.name.clone()).or_insert_with(|| column.to.clone());
        }
        if !inventory.guesses.is_empty() && !inventory.part.is_empty() && !inventory.part.contains(',') {
            self.part.get_or_insert_with(|| inventory.part.clone());
        }
        let failed =
            |error: String| refuse(ErrorCode::Failure, format!("cannot write {}: {error}", path.display()), "");
        let text = toml::to_string(&self).map_err(|error| failed(error.to_string()))?;
        let text = format!("# Column mapping for: collective node import FILE --reading THIS_FILE\n{text}");
        confirm_replacement(cx, path, text.as_bytes())?;
        write_file(path, text.as_bytes(), 0o666).map_err(|error| failed(error.to_string()))?;
        cx.note(format!("saved the column mapping to {}", path.display()))
    }
}
