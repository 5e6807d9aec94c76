//! Firmware versions, and the output of `firmware`.

use serde_json::json;

use super::{Fact, Line, Unread, not_read, one_line};
use crate::desired::{Desired, plain, verdict};
use crate::{Answer, CommandError, printable};

/// One firmware image.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct Firmware {
    pub(crate) name: String,
    pub(crate) version: Fact,
    /// Why it is not the running image, if it is not.
    pub(crate) note: Option<&'static str>,
}

impl Firmware {
    /// Returns whether it is installed, but waits for a restart. Lenovo and Supermicro say so only in its name.
    pub(crate) fn is_pending(&self) -> bool {
        self.note == Some("pending") || ["pending", "staging"].iter().any(|word| plain(&self.name).contains(word))
    }

    /// Returns whether it is neither pending nor a spare copy.
    pub(crate) fn is_running(&self) -> bool {
        let is_spare =
            ["backup", "golden", "redundant", "recovery"].iter().any(|word| plain(&self.name).contains(word));
        self.note.is_none() && !is_spare && !self.is_pending()
    }

    /// Returns whether it has a version, which may lack the date or the product name that the BMC adds.
    fn has_version(&self, wanted: &str) -> bool {
        let version = format!(" {} ", self.version).to_lowercase();
        [" ", " v"].iter().any(|before| version.contains(&format!("{before}{} ", wanted.trim().to_lowercase())))
    }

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

    /// Compares the versions with a baseline.
    pub(crate) fn drift(&self, baseline: &Desired) -> Result<Answer, CommandError> {
        let mut differences = Vec::new();
        for (component, wanted) in &baseline.0 {
            let images = named(&self.images, component);
            if images.is_empty() {
                if let Some(unread) = not_read(&self.unread) {
                    return Err(CommandError::Refused(unread));
                }
                differences.push(format!("the BMC lists no component {component}"));
            }
            for image in images.into_iter().filter(|image| !image.has_version(wanted)) {
                differences.push(format!("{} has {}, not {wanted}", image.name, image.version));
            }
        }
        Ok(verdict(differences))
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

/// Returns the images with a name, or else the running ones whose names begin with it.
pub(crate) fn named<'a>(images: impl IntoIterator<Item = &'a Firmware> + Clone, typed: &str) -> Vec<&'a Firmware> {
    let wanted = plain(typed);
    let mut exact: Vec<_> = images.clone().into_iter().filter(|image| plain(&image.name) == wanted).collect();
    if exact.iter().any(|image| image.is_running()) {
        exact.retain(|image| image.is_running());
    }
    if !exact.is_empty() || wanted.is_empty() {
        return exact;
    }
    images.into_iter().filter(|image| image.is_running() && plain(&image.name).starts_with(&wanted)).collect()
}
