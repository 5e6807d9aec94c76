//! Reads the output of the action `firmware-versions`.

use serde::{Deserialize, Serialize};

use super::{Entry, NOT_READ, Protocol, split_mark};

/// Not `firmware`, because administrators use that name for their own updates.
pub(crate) const ACTION: &str = "firmware-versions";

/// One firmware image.
#[derive(Deserialize, Serialize)]
pub(crate) struct Firmware {
    pub(crate) component: String,
    pub(crate) version: String,
    /// `active`, `backup` or `pending`.
    state: String,
    /// `None` from a custom action.
    #[serde(skip_serializing)]
    pub(crate) protocol: Option<Protocol>,
}

impl Firmware {
    pub(super) fn of(entry: Entry<'_>) -> Option<Self> {
        entry.value().or_else(|| Self::parse(entry.line))
    }

    /// Reads a line such as `BIOS: 2.3 (backup)`; none if it has no version.
    pub(crate) fn parse(line: &str) -> Option<Self> {
        if line.starts_with(NOT_READ) {
            return None;
        }
        let (bare, mark) = split_mark(line, &["backup", "pending"]);
        let (component, version) = bare.rsplit_once(": ")?;
        let state = mark.unwrap_or("active").to_owned();
        Some(Self { component: component.to_owned(), version: version.trim().to_owned(), state, protocol: None })
    }
}
