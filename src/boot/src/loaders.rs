//! Finds the boot loaders, in the distribution's packages and in the administrator's own directory.

use std::collections::BTreeSet;
use std::fs::File;
use std::path::Path;
use std::sync::Mutex;

use crate::lock;

pub(crate) const BIOS: &str = "undionly.kpxe";
pub(crate) const UEFI_X86_64: &str = "ipxe.efi";
pub(crate) const UEFI_ARM64: &str = "ipxe-arm64.efi";
pub(crate) const CD_IMAGE: &str = "ipxe.iso";
pub(crate) const SHIM_X86_64: &str = "shimx64.efi";
pub(crate) const SHIM_ARM64: &str = "shimaa64.efi";

/// A file in this directory is served by its name, and replaces that of a package.
const OWN_DIR: &str = "/etc/collective/loaders";

type Loader = (&'static str, &'static [&'static str]);

/// The name of each loader, and its paths in the Debian, RHEL and SUSE families.
const IPXE: [Loader; 4] = [
    (BIOS, &["/usr/lib/ipxe/undionly.kpxe", "/usr/share/ipxe/undionly.kpxe"]),
    (
        UEFI_X86_64,
        &["/usr/lib/ipxe/snponly.efi", "/usr/share/ipxe/ipxe-snponly-x86_64.efi", "/usr/share/ipxe/ipxe-x86_64.efi"],
    ),
    (
        UEFI_ARM64,
        &["/usr/lib/ipxe/ipxe-arm64.efi", "/usr/share/ipxe/arm64-efi/snponly.efi", "/usr/share/ipxe/snp-arm64.efi"],
    ),
    (CD_IMAGE, &["/usr/lib/ipxe/ipxe.iso", "/usr/share/ipxe/ipxe.iso"]),
];
/// The loaders for Secure Boot. A shim fetches GRUB by these names.
const SIGNED: [Loader; 4] = [
    (SHIM_X86_64, &["/usr/lib/shim/shimx64.efi.signed"]),
    (SHIM_ARM64, &["/usr/lib/shim/shimaa64.efi.signed"]),
    ("grubx64.efi", &["/usr/lib/grub/x86_64-efi-signed/grubnetx64.efi.signed"]),
    ("grubaa64.efi", &["/usr/lib/grub/arm64-efi-signed/grubnetaa64.efi.signed"]),
];

/// The known loaders that a machine has requested but that were missing.
static REQUESTED: Mutex<BTreeSet<&str>> = Mutex::new(BTreeSet::new());

/// Opens a loader for a machine.
pub(crate) fn open(name: &str) -> Option<File> {
    let file = find(name);
    if file.is_none() {
        lock(&REQUESTED).extend(IPXE.iter().chain(&SIGNED).map(|(known, _)| *known).find(|known| *known == name));
    }
    file
}

/// Returns the loader with which a node boots by UEFI.
pub(crate) const fn for_uefi(is_arm: bool, is_secure: bool) -> &'static str {
    match (is_arm, is_secure) {
        (false, false) => UEFI_X86_64,
        (false, true) => SHIM_X86_64,
        (true, false) => UEFI_ARM64,
        (true, true) => SHIM_ARM64,
    }
}

/// Returns which of these loaders, and of those that machines have asked for, are missing, each with where to get it.
pub(crate) fn missing(mut needed: BTreeSet<&'static str>) -> Vec<String> {
    needed.extend(lock(&REQUESTED).iter());
    needed.into_iter().filter(|name| find(name).is_none()).map(advice).collect()
}

/// Returns the known loaders that this machine lacks, whether or not a node needs them.
pub(crate) fn absent() -> BTreeSet<String> {
    IPXE.iter().chain(&SIGNED).filter(|(name, _)| find(name).is_none()).map(|(name, _)| (*name).to_owned()).collect()
}

/// Returns where to get a missing loader.
pub(crate) fn advice(name: &str) -> String {
    let packages = match name {
        _ if SIGNED.iter().any(|(known, _)| *known == name) => "shim-signed and grub-efi-ARCH-signed (Debian)",
        UEFI_ARM64 => "ipxe (Debian 13), ipxe-bootimgs-aarch64 (RHEL) or ipxe-bootimgs (SUSE)",
        _ => "ipxe (Debian) or ipxe-bootimgs (RHEL, SUSE)",
    };
    format!("the boot loader {name} is missing; install {packages}, or copy the file to {OWN_DIR}")
}

fn find(name: &str) -> Option<File> {
    // No name may lead out of the directory.
    if name.starts_with('.') || name.contains('/') {
        return None;
    }
    let own = Path::new(OWN_DIR).join(name);
    let packaged = IPXE.iter().chain(&SIGNED).filter(|(known, _)| *known == name).flat_map(|(_, paths)| *paths);
    let mut paths = [own.as_path()].into_iter().chain(packaged.map(Path::new));
    File::open(paths.find(|path| path.is_file())?).ok()
}

/// Returns whether this machine has a shim with its GRUB.
pub(crate) fn has_signed() -> bool {
    let has = |name| find(name).is_some();
    (has(SHIM_X86_64) && has("grubx64.efi")) || (has(SHIM_ARM64) && has("grubaa64.efi"))
}

pub(crate) fn warn_about_missing() {
    for advice in missing(IPXE.iter().map(|(name, _)| *name).collect()) {
        eprintln!("{advice}");
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_loader_that_a_machine_has_asked_for_is_missing_until_it_is_there() {
        for (name, _) in IPXE.iter().chain(&SIGNED) {
            let is_there = open(name).is_some();
            assert_eq!(missing(BTreeSet::new()).contains(&advice(name)), !is_there, "{name}");
        }
        assert_eq!(missing(BTreeSet::from(["other.efi"])).iter().filter(|it| it.contains("other.efi")).count(), 1);
    }

    #[test]
    fn loader_names_cannot_escape_the_loader_directory() {
        for name in ["/etc/passwd", "../../passwd", "..", ""] {
            assert!(open(name).is_none(), "{name}");
        }
    }
}
