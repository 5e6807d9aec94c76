//! Parses the output of the action `firmware-versions`.

use serde::Serialize;

use super::{NOT_READ, split_mark};

/// Not `firmware`, because sites use that name for their own updates.
pub(crate) const ACTION: &str = "firmware-versions";

/// What a line such as `BIOS: 2.3 (backup)` says.
#[derive(Serialize)]
pub(crate) struct Firmware<'a> {
    pub(crate) component: &'a str,
    version: &'a str,
    /// `active`, `backup` or `pending`.
    state: &'static str,
}

impl<'a> Firmware<'a> {
    /// Reads a line; none if it has no version.
    pub(crate) fn parse(line: &'a str) -> Option<Self> {
        if line.starts_with(NOT_READ) {
            return None;
        }
        let (bare, mark) = split_mark(line, &["backup", "pending"]);
        let (component, version) = bare.rsplit_once(": ")?;
        Some(Self { component, version: version.trim(), state: mark.unwrap_or("active") })
    }
}
