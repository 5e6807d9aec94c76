//! Finds the running BIOS and BMC images in a firmware inventory, whatever the vendor calls them.

use super::Image;
use crate::model::{Fact, Firmware, Role};
use crate::redfish::document::{Document, Fields as _, bare, plain};

/// What the rest of the service says about the firmware of one role.
pub(super) struct Owner<'a> {
    pub(super) role: Role,
    /// The path of the `Bios` or `Manager` resource.
    pub(super) path: Option<&'a str>,
    /// Its link `ActiveSoftwareImage`.
    pub(super) active_image: Option<&'a str>,
    /// `BiosVersion` or `FirmwareVersion`.
    pub(super) version: Option<Fact>,
}

impl Owner<'_> {
    /// Marks the running and the staged images of this role. `documents` has the resource of each of the first images.
    pub(super) fn assign(&self, images: &mut Vec<Image>, documents: &[Document<'_>]) {
        for (image, document) in images.iter_mut().zip(documents) {
            let is_own = self.is_related(*document) || Role::mentioned_in(&image.firmware.name) == Some(self.role);
            if image.firmware.is_staged() && is_own {
                image.firmware.role = Some(self.role);
            }
        }
        let Some(index) = self.find_running(images, documents) else {
            let is_listed = documents.is_empty();
            let reported = self.version.clone().map(|version| Firmware { is_listed, ..self.role.image(version) });
            images.extend(reported.map(|firmware| Image { firmware, path: None, health: None, is_read_only: false }));
            return;
        };
        let running = &mut images[index].firmware;
        running.role = Some(self.role);
        // The inventory may show the flash chip, while the system shows what it has booted.
        if self.role == Role::Bios
            && let Some(booted) = &self.version
        {
            running.awaits_boot = compare_versions(&running.version, booted) == Some(false);
        }
    }

    fn find_running(&self, images: &[Image], documents: &[Document<'_>]) -> Option<usize> {
        let (mut known, mut related, mut same_version) = (Vec::new(), Vec::new(), Vec::new());
        for (index, (Image { firmware, .. }, document)) in images.iter().zip(documents).enumerate() {
            if self.active_image.is_some_and(|link| bare(link) == bare(document.path)) && !firmware.is_staged() {
                return Some(index);
            }
            if !firmware.is_running() || firmware.role.is_some() {
                continue;
            }
            let mut names = [&firmware.name, document.id()].into_iter().chain(document.text("/Description"));
            if names.any(|name| self.is_known_name(name)) {
                known.push(index);
            }
            if self.is_related(*document) {
                related.push(index);
            }
            if self.version.as_ref().is_some_and(|own| compare_versions(&firmware.version, own) == Some(true)) {
                same_version.push(index);
            }
        }
        // Each kind of evidence narrows down the candidates of the stronger ones.
        let mut candidates = known;
        for evidence in [related, same_version] {
            if candidates.is_empty() {
                candidates = evidence;
            } else if candidates.iter().any(|index| evidence.contains(index)) {
                candidates.retain(|index| evidence.contains(index));
            }
        }
        if let [only] = candidates[..] { Some(only) } else { None }
    }

    fn is_related(&self, image: Document<'_>) -> bool {
        self.path.is_some_and(|path| image.leads_to("/RelatedItem", path))
    }

    fn is_known_name(&self, name: &str) -> bool {
        let known: &[&str] = match self.role {
            Role::Bios => {
                &["bios", "uefi", "systemrom", "systembios", "hostbios", "biosimage", "uefiimage", "hostimage"]
            }
            Role::Bmc => &["bmc", "ilo", "hostbmc", "bmcimage", "bmcprimary", "integrateddellremoteaccesscontroller"],
        };
        known.contains(&plain(name).trim_end_matches(|letter: char| letter.is_ascii_digit()))
    }
}

/// Returns whether two texts name the same version; none if their formats cannot be compared. Only their first dotted
/// numbers count, because one may add a date or a product name.
fn compare_versions(one: &Fact, other: &Fact) -> Option<bool> {
    if one == other {
        return Some(true);
    }
    let one = dotted_number(&one.to_string())?;
    let other = dotted_number(&other.to_string())?;
    (one.len() == other.len()).then_some(one == other)
}

fn dotted_number(text: &str) -> Option<Vec<u64>> {
    let mut words = text.split(' ').filter(|word| word.contains('.'));
    words.find_map(|word| word.trim_start_matches(['v', 'V']).split('.').map(|part| part.parse().ok()).collect())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn versions_differ_only_if_their_formats_are_comparable() {
        for (listed, booted, expected) in [
            ("02.03.04", "2.3.4", Some(true)),
            ("Date: 01/02/2026 Ver 2.1", "2.1", Some(true)),
            ("U99 v2.10 (01/02/2026)", "U99 v2.8 (01/02/2025)", Some(false)),
            ("30A-2.10", "XYZ130A", None),
            ("2.1.0", "2.1", None),
        ] {
            let [listed, booted] = [listed, booted].map(|text| Fact::new(text).expect("a version"));
            assert_eq!(compare_versions(&listed, &booted), expected, "{listed}");
        }
    }
}
