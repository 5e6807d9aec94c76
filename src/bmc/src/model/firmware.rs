//! Firmware versions, and the output of `firmware`.

use serde_json::json;

use super::{Fact, Line, Unread, not_read, one_line};
use crate::printable;

/// One firmware image.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct Firmware {
    pub(crate) name: String,
    pub(crate) version: Fact,
    /// Why it is not the running image, if it is not.
    pub(crate) note: Option<&'static str>,
}

impl Firmware {
    fn line(&self) -> Line {
        let component = printable(&one_line(&self.name));
        let version = printable(&self.version.to_string());
        let note = self.note.map(|note| format!(" ({note})")).unwrap_or_default();
        let value = json!({ "component": component, "version": version, "state": self.note.unwrap_or("active") });
        Line::Item { text: format!("{component}: {version}{note}"), value }
    }
}

/// The firmware of a node.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(crate) struct FirmwareReport {
    pub(crate) images: Vec<Firmware>,
    pub(crate) unread: Vec<Unread>,
}

impl FirmwareReport {
    /// Returns the versions that a BMC without a firmware inventory still reports.
    pub(crate) fn basic(bmc: Option<Fact>, bios: Option<Fact>) -> Vec<Firmware> {
        let image = |(name, version): (&str, Option<Fact>)| {
            Some(Firmware { name: name.to_owned(), version: version?, note: None })
        };
        [("BMC", bmc), ("BIOS", bios)].into_iter().filter_map(image).collect()
    }

    /// Returns a line for each image, sorted by name, and one for what could not be read.
    pub(crate) fn lines(&self) -> Vec<Line> {
        if self.images.is_empty() && self.unread.is_empty() {
            return vec![Line::Unread("not read: the BMC reports no firmware version".to_owned())];
        }
        let mut lines: Vec<_> = self.images.iter().map(Firmware::line).collect();
        lines.sort_by(|one, other| one.text().cmp(other.text()));
        lines.extend(not_read(&self.unread).map(Line::Unread));
        lines
    }
}
