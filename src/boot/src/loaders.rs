//! Finds the iPXE loaders of the distribution's package. Only these fixed names are served, so no path can escape.

use std::fs::File;
use std::path::Path;

pub(crate) const BIOS: &str = "undionly.kpxe";
pub(crate) const UEFI_X86_64: &str = "ipxe.efi";
pub(crate) const UEFI_ARM64: &str = "ipxe-arm64.efi";
pub(crate) const CD_IMAGE: &str = "ipxe.iso";

/// A loader in this directory replaces that of the package, for example a signed one.
const OWN_DIR: &str = "/etc/collective/loaders";

/// The name of each loader, and its paths in the Debian and RHEL families.
const LOADERS: [(&str, [&str; 2]); 4] = [
    (BIOS, ["/usr/lib/ipxe/undionly.kpxe", "/usr/share/ipxe/undionly.kpxe"]),
    (UEFI_X86_64, ["/usr/lib/ipxe/snponly.efi", "/usr/share/ipxe/ipxe-snponly-x86_64.efi"]),
    (UEFI_ARM64, ["/usr/lib/ipxe/ipxe-arm64.efi", "/usr/share/ipxe/arm64-efi/snponly.efi"]),
    (CD_IMAGE, ["/usr/lib/ipxe/ipxe.iso", "/usr/share/ipxe/ipxe.iso"]),
];

pub(crate) fn open(name: &str) -> Option<File> {
    let (name, packaged) = LOADERS.iter().find(|(known, _)| *known == name)?;
    File::open(Path::new(OWN_DIR).join(name)).ok().or_else(|| packaged.iter().find_map(|path| File::open(path).ok()))
}

pub(crate) fn warn_about_missing() {
    for (name, _) in LOADERS.iter().filter(|(name, _)| open(name).is_none()) {
        eprintln!("boot loader {name} not found; install the iPXE package, or copy the file to {OWN_DIR}");
    }
}
