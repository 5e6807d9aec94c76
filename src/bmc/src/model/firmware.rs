//! Firmware versions, and the output of `firmware`.

use collective_types::bmc::output::{FirmwareImage, ImageState, NOT_READ};

use super::{Fact, Line, Unread, Value, not_read, one_line};
use crate::desired::{Desired, plain, verdict};
use crate::{Answer, CommandError, printable};

/// The components that have the same name on every vendor.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Role {
    Bios,
    Bmc,
}

impl Role {
    pub(crate) const fn name(self) -> &'static str {
        match self {
            Self::Bios => "BIOS",
            Self::Bmc => "BMC",
        }
    }

    /// Returns the role that a word in the name of an image or a task stands for.
    pub(crate) fn mentioned_in(name: &str) -> Option<Self> {
        let mut words = name.split(|letter: char| !letter.is_ascii_alphabetic());
        words.find_map(|word| match word.to_ascii_lowercase().as_str() {
            "bios" | "uefi" => Some(Self::Bios),
            "bmc" | "idrac" | "ilo" => Some(Self::Bmc),
            _ => None,
        })
    }

    /// Returns its running image, for a BMC that reports only the version.
    pub(crate) fn image(self, version: Fact) -> Firmware {
        Firmware { role: Some(self), ..Firmware::new(self.name().to_owned(), version) }
    }
}

/// One firmware image.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct Firmware {
    pub(crate) name: String,
    pub(crate) version: Fact,
    pub(crate) state: ImageState,
    /// Set for the running and the staged images of the BIOS and the BMC.
    pub(crate) role: Option<Role>,
    /// Whether it is the installed BIOS, but the host has booted another version.
    pub(crate) awaits_boot: bool,
    /// Whether `firmware` prints it.
    pub(crate) is_listed: bool,
}

impl Firmware {
    pub(crate) const fn new(name: String, version: Fact) -> Self {
        Self { name, version, state: ImageState::Active, role: None, awaits_boot: false, is_listed: true }
    }

    fn is_called(&self, words: &[&str]) -> bool {
        let name = plain(&self.name);
        words.iter().any(|word| name.contains(word))
    }

    /// Returns whether it is a copy that may replace a running image. Lenovo and Supermicro say so only in its name.
    pub(crate) fn is_staged(&self) -> bool {
        matches!(self.state, ImageState::Pending | ImageState::Downloaded) || self.is_called(&["pending", "staging"])
    }

    /// Returns whether a restart activates it. Supermicro installs BMC firmware at once, and keeps the staged copy.
    pub(crate) fn is_pending(&self) -> bool {
        let is_leftover = self.role == Some(Role::Bmc) && self.is_called(&["staging"]);
        self.is_staged() && self.state != ImageState::Downloaded && !is_leftover
    }

    /// Returns whether it is neither staged nor a spare copy.
    pub(crate) fn is_running(&self) -> bool {
        let is_spare =
            self.state != ImageState::Active || self.is_called(&["backup", "golden", "redundant", "recovery"]);
        // A BMC may be running from its backup bank.
        !self.is_staged() && (self.role.is_some() || !is_spare)
    }

    pub(crate) fn is_running_as(&self, role: Role) -> bool {
        self.role == Some(role) && self.is_running()
    }

    /// Returns whether it has the place of an image in an earlier inventory. OpenBMC renames images with each update.
    pub(crate) fn replaces(&self, old: &Self) -> bool {
        match self.role {
            Some(role) if self.is_running() => old.is_running_as(role),
            _ => self.name == old.name && self.state == old.state,
        }
    }

    /// Returns whether it has a version, which may lack the date, the product name or the build that the BMC adds.
    pub(crate) fn has_version(&self, wanted: &str) -> bool {
        let wanted = wanted.trim().to_lowercase();
        let own = self.version.to_string().to_lowercase();
        // Some services report the name of the file that was installed.
        let own = format!(" {} ", if wanted.ends_with(".bin") { &own } else { own.trim_end_matches(".bin") });
        own.match_indices(&format!("{wanted} ")).any(|(at, _)| {
            let before = own[..at].trim_end_matches('v');
            // After a number, a dash continues the version, as in 24.05-2.
            let follows_name = before.strip_suffix('-').is_some_and(|name| name.ends_with(char::is_alphabetic));
            before.ends_with(' ') || (follows_name && wanted.contains('.'))
        })
    }

    fn line(&self) -> Line {
        let component = printable(&one_line(&self.name));
        let version = printable(&self.version.to_string());
        let text = format!("{component}: {version}{}", self.state.mark());
        let image = FirmwareImage { component, version, state: self.state, protocol: None };
        Line::Item { text, value: Value::Firmware(image) }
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
        [(Role::Bmc, bmc), (Role::Bios, bios)].into_iter().filter_map(|(role, it)| Some(role.image(it?))).collect()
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
            for image in images {
                if !image.has_version(wanted) {
                    differences.push(format!("{} has {}, not {wanted}", image.name, image.version));
                } else if image.awaits_boot {
                    differences.push(format!("{} has {} only after a reboot", image.name, image.version));
                }
            }
        }
        Ok(verdict(differences))
    }

    /// Returns a line for each image, sorted by name, and one for what could not be read.
    pub(crate) fn lines(&self) -> Vec<Line> {
        if self.images.is_empty() && self.unread.is_empty() {
            return vec![Line::Unread(format!("{NOT_READ}the BMC reports no firmware version"))];
        }
        let mut lines: Vec<_> = self.images.iter().filter(|image| image.is_listed).map(Firmware::line).collect();
        lines.sort_by(|one, other| one.text().cmp(other.text()));
        lines.extend(not_read(&self.unread).map(Line::Unread));
        lines
    }
}

/// Returns the running image for `BIOS` or `BMC`; or else the images with a name;
/// or else the running ones whose names begin with it.
pub(crate) fn named<'a>(images: impl IntoIterator<Item = &'a Firmware> + Clone, typed: &str) -> Vec<&'a Firmware> {
    let wanted = plain(typed);
    if let Some(role) = [Role::Bios, Role::Bmc].into_iter().find(|role| plain(role.name()) == wanted)
        && let Some(running) = images.clone().into_iter().find(|image| image.is_running_as(role))
    {
        return vec![running];
    }
    let mut exact: Vec<_> =
        images.clone().into_iter().filter(|image| image.is_listed && plain(&image.name) == wanted).collect();
    if exact.iter().any(|image| image.is_running()) {
        exact.retain(|image| image.is_running());
    }
    if !exact.is_empty() || wanted.is_empty() {
        return exact;
    }
    images.into_iter().filter(|image| image.is_running() && plain(&image.name).starts_with(&wanted)).collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_baseline_matches_whole_versions_only() {
        let has = |shown, wanted| Role::Bios.image(Fact::new(shown).expect("a version")).has_version(wanted);
        for shown in ["2.1", "U99 v2.1 (01/02/2026)", "30A-2.1", "http://images/bios-2.1.bin"] {
            assert!(has(shown, "2.1") && has(shown, shown), "{shown}");
        }
        for shown in ["2.10", "12.1", "1.2.1", "2.1.1", "2.1-rc1", "24.05-2.1"] {
            assert!(!has(shown, "2.1"), "{shown}");
        }
    }
}
