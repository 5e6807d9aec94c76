//! Checks that a root file system can boot, and finds its kernel.

use std::fs::{self, File};
use std::io::Read;
use std::path::{Path, PathBuf};

use collective_types::name::natural_cmp;

use crate::Error;
use crate::root::Root;

/// The modules with which the first stage mounts the image.
pub(crate) const MOUNT_MODULES: [&str; 3] = ["squashfs", "overlay", "loop"];
/// The programs that write an image to a disk, each with its alternatives, and their packages.
const DISK_PROGRAMS: [(&[&str], &str); 5] = [
    (&["sfdisk"], "fdisk"),
    (&["mkfs.ext4"], "e2fsprogs"),
    (&["mkfs.vfat"], "dosfstools"),
    (&["grub-install", "grub2-install"], "grub"),
    (&["update-initramfs", "dracut"], "initramfs-tools or dracut"),
];
/// The header of an ELF file and its program headers fit into this.
const ELF_HEAD_BYTES: u64 = 4_096;

/// What is known about an image.
#[derive(Debug)]
pub(crate) struct System {
    pub(crate) release: String,
    pub(crate) kernel: PathBuf,
    /// The directory of the kernel's modules, as a path in the image.
    pub(crate) modules: String,
    /// Its architecture, as the number in ELF headers.
    pub(crate) machine: u16,
    /// Whether the kernel reads a squashfs that is compressed with zstd.
    pub(crate) has_zstd: bool,
    pub(crate) has_selinux: bool,
    pub(crate) notes: Vec<String>,
}

impl System {
    pub(crate) fn inspect(root: &Root) -> Result<Self, Error> {
        let kernel = newest_kernel(root);
        let init = root.find(["usr/lib/systemd/systemd", "lib/systemd/systemd"]);
        let has_network = ["NetworkManager", "systemd-networkd"].iter().any(|name| has_unit(root, name));
        let needs = [
            (kernel.is_some(), "a kernel (package linux-image-generic or kernel)"),
            (init.is_some() && root.program("init").is_some(), "systemd as its init (package systemd-sysv or systemd)"),
            (root.program("udevadm").is_some(), "udev (package udev or systemd-udev)"),
            (has_network, "a network service (package systemd or NetworkManager)"),
            (root.program("sshd").is_some(), "sshd (package openssh-server)"),
        ];
        let missing: Vec<_> = needs.iter().filter(|(is_there, _)| !is_there).map(|(_, what)| *what).collect();
        let (Some((release, kernel)), Some(init), true) = (kernel, init, missing.is_empty()) else {
            return Err(Error::BadImage(format!("the image lacks {}", missing.join(", "))));
        };
        let machine = Elf::read(&init)
            .ok_or_else(|| Error::BadImage("the image's systemd is not a 64-bit program".to_owned()))?
            .machine;
        let modules = modules_dir(root, &release);
        check_modules(root, &modules)?;
        let config = root.text(&format!("boot/config-{release}")) + &root.text(&format!("{modules}/config"));
        let has_selinux = root.text("etc/selinux/config").lines().any(|line| line.trim() == "SELINUX=enforcing");
        let has_zstd = config.lines().any(|line| line == "CONFIG_SQUASHFS_ZSTD=y");
        Ok(Self { release, kernel, modules, machine, has_zstd, has_selinux, notes: notes(root, has_selinux) })
    }
}

fn has_unit(root: &Root, name: &str) -> bool {
    root.find(["usr/lib", "lib"].map(|dir| format!("{dir}/systemd/system/{name}.service"))).is_some()
}

fn modules_dir(root: &Root, release: &str) -> String {
    let merged = format!("usr/lib/modules/{release}");
    if root.resolve(&merged).is_some_and(|dir| dir.is_dir()) { merged } else { format!("lib/modules/{release}") }
}

fn newest_kernel(root: &Root) -> Option<(String, PathBuf)> {
    let dirs = ["usr/lib/modules", "lib/modules"].into_iter().filter_map(|dir| fs::read_dir(root.resolve(dir)?).ok());
    let mut releases: Vec<_> = dirs.flatten().filter_map(|entry| entry.ok()?.file_name().into_string().ok()).collect();
    releases.sort_by(|a, b| natural_cmp(b, a));
    releases.into_iter().find_map(|release| {
        let in_modules = format!("{}/vmlinuz", modules_dir(root, &release));
        let kernel = root.find([format!("boot/vmlinuz-{release}"), in_modules, format!("boot/Image-{release}")])?;
        (kernel.metadata().ok()?.len() > 0).then_some((release, kernel))
    })
}

fn check_modules(root: &Root, modules: &str) -> Result<(), Error> {
    if root.find([format!("{modules}/modules.dep")]).is_none() {
        return Err(Error::BadImage(format!(
            "the image lacks /{modules}/modules.dep; run depmod in it (package kmod)"
        )));
    }
    let known = root.text(&format!("{modules}/modules.dep")) + &root.text(&format!("{modules}/modules.builtin"));
    match MOUNT_MODULES.iter().find(|name| !known.contains(&format!("/{name}.ko"))) {
        Some(name) => {
            Err(Error::BadImage(format!("the image's kernel lacks the module {name} (package kernel-modules)")))
        }
        None => Ok(()),
    }
}

fn notes(root: &Root, has_selinux: bool) -> Vec<String> {
    let mut notes = Vec::new();
    let lacking = DISK_PROGRAMS.iter().filter(|(names, _)| names.iter().all(|name| root.program(name).is_none()));
    let packages: Vec<_> = lacking.map(|(_, package)| *package).collect();
    if !packages.is_empty() {
        notes.push(format!(
            "the image runs only from memory; --disk needs these packages in it: {}",
            packages.join(", ")
        ));
    }
    if root.find(["etc/munge/munge.key"]).is_some() {
        notes.push(
            "! the image contains /etc/munge/munge.key, which the whole boot network can read; move it to an overlay"
                .to_owned(),
        );
    }
    if root.text("etc/shadow").contains(":$") {
        notes.push("! the image contains password hashes, which the whole boot network can read".to_owned());
    }
    if has_selinux {
        notes.push("! SELinux is only permissive while this image runs from memory".to_owned());
    }
    notes
}

/// Returns a statically linked BusyBox for an architecture: the given one, this machine's, or the image's own.
pub(crate) fn find_busybox(root: &Root, given: Option<&Path>, machine: u16) -> Result<PathBuf, Error> {
    let own = Root::new("/".into());
    let found = [&own, root].into_iter().flat_map(|root| ["busybox", "busybox.static"].map(|name| root.program(name)));
    let candidates: Vec<_> = given.map_or_else(|| found.flatten().collect(), |path| vec![path.to_owned()]);
    let is_usable = |path: &PathBuf| Elf::read(path).is_some_and(|elf| elf.is_static && elf.machine == machine);
    candidates.into_iter().find(is_usable).ok_or_else(|| {
        let is_native = Elf::read(Path::new("/proc/self/exe")).is_some_and(|elf| elf.machine == machine);
        Error::Missing(match given {
            Some(path) => format!("{} is not a static program for the image's architecture", path.display()),
            None if is_native => "no static BusyBox found; install the package busybox-static".to_owned(),
            None => "the image is for another architecture; install busybox-static in it, or name one with --busybox"
                .to_owned(),
        })
    })
}

/// The header of a program.
struct Elf {
    machine: u16,
    is_static: bool,
}

impl Elf {
    /// Reads a 64-bit little-endian ELF file, as all supported architectures have.
    fn read(path: &Path) -> Option<Self> {
        const INTERPRETER: [u8; 4] = 3_u32.to_le_bytes();

        let mut head = Vec::new();
        File::open(path).ok()?.take(ELF_HEAD_BYTES).read_to_end(&mut head).ok()?;
        if !head.starts_with(b"\x7fELF\x02\x01") {
            return None;
        }
        let number = |at: usize| Some(u16::from_le_bytes(*head.get(at..)?.first_chunk()?));
        let (table, entry_bytes, entries) = (number(32)?, number(54)?, number(56)?);
        let segments = head.get(table.into()..)?.chunks(usize::from(entry_bytes).max(1)).take(entries.into());
        Some(Self {
            machine: number(18)?,
            is_static: !segments.into_iter().any(|segment| segment.starts_with(&INTERPRETER)),
        })
    }
}
