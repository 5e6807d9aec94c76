//! The CPU architectures of images, and the headers of programs and kernels that show them.

use std::fmt;
use std::fs::File;
use std::io::Read;
use std::path::Path;
use std::str::FromStr;

use serde::{Deserialize, Serialize};

/// The header of an ELF file and its program headers fit into this, and so does that of a kernel.
const HEAD_BYTES: u64 = 4_096;
/// Values of `e_machine` in an ELF header.
const ELF_X86_64: u16 = 62;
const ELF_AARCH64: u16 = 183;

/// A CPU architecture for which the boot service has loaders.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "lowercase")]
pub enum Architecture {
    /// Also known as amd64.
    X86_64,
    /// Also known as arm64.
    Aarch64,
}

impl Architecture {
    /// Returns the architecture of this host.
    pub fn native() -> Option<Self> {
        std::env::consts::ARCH.parse().ok()
    }

    /// Returns its name in `uname -m`.
    pub const fn word(self) -> &'static str {
        match self {
            Self::X86_64 => "x86_64",
            Self::Aarch64 => "aarch64",
        }
    }

    /// Returns its name in OCI indexes.
    pub(crate) const fn oci_name(self) -> &'static str {
        match self {
            Self::X86_64 => "amd64",
            Self::Aarch64 => "arm64",
        }
    }

    /// Returns the Linux name of its first serial port.
    pub const fn serial_console(self) -> &'static str {
        match self {
            Self::X86_64 => "ttyS0",
            Self::Aarch64 => "ttyAMA0",
        }
    }

    /// Returns the architecture of an uncompressed kernel; none for an unknown format.
    pub fn of_kernel(path: &Path) -> Option<Self> {
        let head = head_of(path)?;
        // The magic numbers of the x86 boot protocol and of an arm64 Image.
        if head.get(0x202..0x206) == Some(b"HdrS") {
            return Some(Self::X86_64);
        }
        if head.get(0x38..0x3c) == Some(b"ARM\x64") {
            return Some(Self::Aarch64);
        }
        // A kernel that unpacks itself under UEFI has only a PE header.
        let pe = head.get(usize::from(number_at(&head, 0x3c)?)..)?.strip_prefix(b"PE\0\0")?;
        match number_at(pe, 0)? {
            0x8664 => Some(Self::X86_64),
            0xaa64 => Some(Self::Aarch64),
            _ => None,
        }
    }
}

impl fmt::Display for Architecture {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(self.word())
    }
}

impl FromStr for Architecture {
    type Err = &'static str;

    fn from_str(text: &str) -> Result<Self, Self::Err> {
        match text {
            "x86_64" | "amd64" => Ok(Self::X86_64),
            "aarch64" | "arm64" => Ok(Self::Aarch64),
            _ => Err("expected x86_64 (amd64) or aarch64 (arm64)"),
        }
    }
}

/// The header of a program.
pub(crate) struct Elf {
    pub(crate) machine: u16,
    pub(crate) is_static: bool,
}

impl Elf {
    /// Reads a 64-bit little-endian ELF file, as all supported architectures have.
    pub(crate) fn read(path: &Path) -> Option<Self> {
        const INTERPRETER: [u8; 4] = 3_u32.to_le_bytes();

        let head = head_of(path)?;
        if !head.starts_with(b"\x7fELF\x02\x01") {
            return None;
        }
        let table = head.get(number_at(&head, 32)?.into()..)?;
        let entry_bytes = usize::from(number_at(&head, 54)?).max(1);
        let mut segments = table.chunks(entry_bytes).take(number_at(&head, 56)?.into());
        let is_static = !segments.any(|segment| segment.starts_with(&INTERPRETER));
        Some(Self { machine: number_at(&head, 18)?, is_static })
    }

    pub(crate) const fn architecture(&self) -> Option<Architecture> {
        match self.machine {
            ELF_X86_64 => Some(Architecture::X86_64),
            ELF_AARCH64 => Some(Architecture::Aarch64),
            _ => None,
        }
    }
}

fn head_of(path: &Path) -> Option<Vec<u8>> {
    let mut head = Vec::new();
    File::open(path).ok()?.take(HEAD_BYTES).read_to_end(&mut head).ok()?;
    Some(head)
}

fn number_at(bytes: &[u8], at: usize) -> Option<u16> {
    Some(u16::from_le_bytes(*bytes.get(at..)?.first_chunk()?))
}
