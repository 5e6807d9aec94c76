//! Checks that a root file system can boot, and reads what it is. Nothing in it is executed.

use std::collections::{BTreeMap, BTreeSet};
use std::fs::{self, Metadata};
use std::path::{Path, PathBuf};

use collective_types::count::count;
use collective_types::note::{Note, Notes};

use crate::architecture::Elf;
use crate::drivers::Modules;
use crate::kernel::{self, Kernel};
use crate::record::{Record, account_ids, account_names};
use crate::root::Root;
use crate::survey::{Mode, Survey};
use crate::{Error, Options, excludes, lockout_setting};

/// The programs that write an image to a disk, each with its alternatives, and their packages.
const DISK_PROGRAMS: [(&[&str], &str); 3] =
    [(&["sfdisk"], "fdisk"), (&["mkfs.ext4"], "e2fsprogs"), (&["mkfs.vfat"], "dosfstools")];
/// The programs for mirrors, scratch space and wiping.
const OPTIONAL_PROGRAMS: &str = "blkdiscard mdadm mkfs.ext4 mkfs.xfs mkswap sfdisk wipefs";
const UNIT_DIRECTORIES: [&str; 3] = ["etc/systemd/system", "usr/lib/systemd/system", "lib/systemd/system"];
/// The names of a static BusyBox in Debian and RHEL, in Alpine, and in SUSE.
const BUSYBOX_NAMES: [&str; 3] = ["busybox", "busybox.static", "busybox-static"];
/// How many paths or units a note names.
const NAMED_MAX: usize = 8;

/// The effect of `/etc/selinux/config` on a boot.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Selinux {
    /// Enforcing mode is not configured.
    NotEnforcing,
    Enforcing,
    /// Enforcing mode is configured, but the image lacks the named component for labelling its files.
    Lacks(&'static str),
}

/// The results of inspecting an image.
#[derive(Debug)]
pub(crate) struct System {
    pub(crate) kernel: Kernel,
    pub(crate) modules: Modules,
    /// Its architecture, as the number in ELF headers.
    pub(crate) machine: u16,
    /// Whether the kernel reads a squashfs that is compressed with zstd.
    pub(crate) has_zstd: bool,
    pub(crate) selinux: Selinux,
    /// The image record, without the drivers and the kernel's architecture, which the build adds later.
    pub(crate) record: Record,
    /// The modes that differ from those in the source.
    pub(crate) modes: Vec<Mode>,
    /// The private files, and the paths that are left out, relative to the root.
    pub(crate) private: BTreeMap<PathBuf, Metadata>,
    pub(crate) excluded: Vec<PathBuf>,
    pub(crate) notes: Notes,
}

impl System {
    /// `with_acls` are the paths whose ACLs were dropped when the source was unpacked.
    pub(crate) fn inspect(root: &Root, options: Options<'_>, with_acls: &[String]) -> Result<Self, Error> {
        let kernels = kernel::installed(root);
        let mut record = Record { services: services(root), ..Record::default() };
        let (kernel, init) = require_parts(root, kernel::choose(&kernels, options.kernel)?, &record)?;
        let init = Elf::read(&init)
            .ok_or_else(|| Error::BadImage("the image's systemd is not a 64-bit program".to_owned()))?;
        if let Some(wanted) = options.architecture.filter(|wanted| init.architecture() != Some(*wanted)) {
            let found = init.architecture().map_or("another architecture", |found| found.word());
            return Err(Error::BadImage(format!("the image is for {found}, not for {wanted}")));
        }
        let modules = Modules::read(root, &kernel)?;
        let selinux = selinux(root);
        let mut survey = Survey::of(root, options.public)?;
        if !survey.secrets.is_empty() {
            return Err(Error::Secrets(survey.secrets));
        }
        survey.with_acls.extend(with_acls.iter().cloned());
        record = Record {
            architecture: init.architecture(),
            kernel: kernel.release.clone(),
            kernels: kernels.iter().map(|kernel| kernel.release.clone()).collect(),
            modules: modules.names(),
            users: account_names(&root.text("etc/passwd")),
            groups: account_names(&root.text("etc/group")),
            user_ids: account_ids(&root.text("etc/passwd")),
            group_ids: account_ids(&root.text("etc/group")),
            late_accounts: late_accounts(root),
            has_directory_service: has_directory_service(root),
            masked_units: masked_units(root),
            missing_for_disk: missing_for_disk(root),
            disk_programs: OPTIONAL_PROGRAMS
                .split(' ')
                .filter(|name| root.program(name).is_some())
                .map(str::to_owned)
                .collect(),
            has_tpm_tools: Some(root.program("tpm2_sign").is_some()),
            is_selinux_enforcing: selinux == Selinux::Enforcing,
            unpacked_bytes: survey.bytes,
            public_paths: options.public.iter().map(|path| path.to_string_lossy().into_owned()).collect(),
            is_kernel_chosen: options.kernel.is_some(),
            ..record
        };
        let mut notes = Notes::new();
        if kernels.len() > 1 && options.kernel.is_none() {
            notes
                .push(format!("the image also has the kernels {}; --kernel selects one", listed(&record.kernels[1..])));
        }
        notes.extend(notes_on_system(root, &record, selinux));
        notes.extend(notes_on_files(root, &survey));
        record.directories = survey.directories;
        record.files = survey.files;
        record.filled_directories = survey.filled_directories;
        let config =
            root.text(&format!("boot/config-{}", kernel.release)) + &root.text(&format!("{}/config", kernel.modules));
        let has_zstd = config.lines().any(|line| line == "CONFIG_SQUASHFS_ZSTD=y");
        let Survey { modes, private, excluded, .. } = survey;
        Ok(Self { kernel, modules, machine: init.machine, has_zstd, selinux, record, modes, private, excluded, notes })
    }
}

/// Returns the kernel and the path of systemd, or names all parts that the image lacks.
fn require_parts(root: &Root, kernel: Option<&Kernel>, record: &Record) -> Result<(Kernel, PathBuf), Error> {
    let init = root.find(["usr/lib/systemd/systemd", "lib/systemd/systemd"]);
    let needs = [
        (kernel.is_some(), "a kernel (package linux-image-generic or kernel)"),
        (init.is_some() && root.program("init").is_some(), "systemd as its init (package systemd-sysv or systemd)"),
        (root.program("udevadm").is_some(), "udev (package udev or systemd-udev)"),
        (
            record.has_network_service(),
            "a network service (NetworkManager or systemd-networkd, not wicked or ifupdown)",
        ),
        (root.program("sshd").is_some(), "sshd (package openssh-server)"),
    ];
    let missing: Vec<_> = needs.iter().filter(|(is_there, _)| !is_there).map(|(_, what)| *what).collect();
    match kernel.zip(init) {
        Some((kernel, init)) if missing.is_empty() => Ok((kernel.clone(), init)),
        _ => Err(Error::BadImage(format!("the image lacks {}", missing.join(", ")))),
    }
}

fn services(root: &Root) -> BTreeSet<String> {
    let mut found = BTreeSet::new();
    for dir in UNIT_DIRECTORIES {
        let names = root.names_in(dir).into_iter().filter(|name| name.ends_with(".service"));
        // A link in /etc is an alias or a mask.
        found.extend(names.filter(|name| {
            let is_link = root.resolve(dir).is_some_and(|dir| dir.join(name).is_symlink());
            !(is_link && dir.starts_with("etc")) && root.find([format!("{dir}/{name}")]).is_some()
        }));
    }
    found
}

/// Returns the units that are links to `/dev/null`, or empty files, in `/etc`.
fn masked_units(root: &Root) -> BTreeSet<String> {
    let null = root.resolve("dev/null");
    let is_masked = |name: &String| {
        let target = root.resolve(format!("{}/{name}", UNIT_DIRECTORIES[0]));
        target == null
            || target.and_then(|path| fs::metadata(path).ok()).is_some_and(|it| it.is_file() && it.len() == 0)
    };
    root.names_in(UNIT_DIRECTORIES[0]).into_iter().filter(is_masked).collect()
}

fn late_accounts(root: &Root) -> BTreeSet<String> {
    let text = root.drop_ins(&["usr/lib/sysusers.d", "etc/sysusers.d"]);
    let mut names = BTreeSet::new();
    for line in text.lines() {
        if let ["u" | "u!" | "g", name, ..] = line.split_whitespace().collect::<Vec<_>>()[..] {
            names.insert(name.to_owned());
        }
    }
    names
}

fn has_directory_service(root: &Root) -> bool {
    ["sssd", "nslcd", "winbindd", "ypbind"].iter().any(|name| root.program(name).is_some())
}

fn selinux(root: &Root) -> Selinux {
    let config = root.text("etc/selinux/config");
    let value = |key: &str| config.lines().find_map(|line| line.trim().strip_prefix(key)).unwrap_or_default();
    if value("SELINUX=") != "enforcing" {
        Selinux::NotEnforcing
    } else if root.names_in(&format!("etc/selinux/{}/policy", value("SELINUXTYPE="))).is_empty() {
        Selinux::Lacks("its policy")
    } else if ["setfiles", "load_policy", "restorecon"].iter().any(|name| root.program(name).is_none()) {
        Selinux::Lacks("the package policycoreutils")
    } else {
        Selinux::Enforcing
    }
}

fn missing_for_disk(root: &Root) -> Vec<String> {
    let has_any = |names: &[&str]| names.iter().any(|name| root.program(name).is_some());
    let mut missing: Vec<_> = DISK_PROGRAMS.iter().filter(|(names, _)| !has_any(names)).map(|(_, it)| *it).collect();
    // The RHEL family ships a loader for UEFI that is ready to run. Elsewhere, grub-install builds one from modules.
    let has_vendor_loader =
        root.files_below("boot/efi/EFI").iter().any(|path| path.contains("/grub") && path.ends_with(".efi"));
    let platforms = ["usr/lib/grub", "usr/share/grub2"].map(|dir| root.names_in(dir)).concat();
    let has_platform = platforms.iter().any(|name| name == "i386-pc" || name.ends_with("-efi"));
    let can_build_loader = has_platform && has_any(&["grub-install", "grub2-install"]);
    if !has_vendor_loader && !can_build_loader {
        missing.push("GRUB for BIOS or UEFI");
    }
    if !has_any(&["update-initramfs", "dracut"]) {
        missing.push("initramfs-tools or dracut");
    }
    missing.into_iter().map(str::to_owned).collect()
}

fn notes_on_system(root: &Root, record: &Record, selinux: Selinux) -> Notes {
    let mut notes = Notes::new();
    if !record.missing_for_disk.is_empty() {
        let packages = record.missing_for_disk.join(", ");
        notes.push(format!("the image runs only from memory; --disk needs these packages in it: {packages}"));
    }
    if !record.masked_units.is_empty() {
        notes.push(format!("these units are masked in the image, and stay so: {}", listed(&record.masked_units)));
    }
    if !record.has_ssh_service() {
        notes.push(Note::caution("the image has neither ssh.service nor sshd.service, so an overlay must add one"));
    }
    let main = root.find(["etc/ssh/sshd_config", "usr/etc/ssh/sshd_config"]).and_then(|it| fs::read_to_string(it).ok());
    if let Some(setting) = lockout_setting(&(root.drop_ins(&["etc/ssh/sshd_config.d"]) + &main.unwrap_or_default())) {
        notes.push(Note::caution(format!("{setting} of the image's sshd keeps the members from logging in")));
    }
    if let Selinux::Lacks(what) = selinux {
        notes.push(Note::caution(format!("SELinux will be permissive, because the image lacks {what}")));
    }
    notes
}

fn notes_on_files(root: &Root, survey: &Survey) -> Notes {
    let mut notes = Notes::new();
    let excluded = excludes::listed(root);
    if !excluded.is_empty() {
        notes.push(format!("left out, as /{} asks: {}", excludes::LIST, listed(&excluded)));
    }
    if !survey.private.is_empty() {
        let paths = Vec::from_iter(survey.private.keys().map(|path| format!("/{}", path.display())));
        notes.push(format!(
            "{} of the image, sent only over SSH: {}",
            count(paths.len(), "private file"),
            listed(&paths)
        ));
    }
    // systemd-tmpfiles restores the ACLs of the journal.
    let with_acls: Vec<_> = survey.with_acls.iter().filter(|path| !path.starts_with("/var/log/journal")).collect();
    if !with_acls.is_empty() {
        notes.push(Note::notice(format!(
            "an image has no ACLs, so only the modes of these files apply: {}",
            listed(with_acls)
        )));
    }
    notes
}

fn listed<'a>(names: impl IntoIterator<Item = &'a String>) -> String {
    let names: Vec<_> = names.into_iter().map(String::as_str).collect();
    if names.len() <= NAMED_MAX {
        return names.join(", ");
    }
    format!("{} and {} more", names[..NAMED_MAX].join(", "), names.len() - NAMED_MAX)
}

/// Returns a statically linked BusyBox for an architecture: the given one, this machine's, or the image's own.
pub(crate) fn find_busybox(root: &Root, given: Option<&Path>, machine: u16) -> Result<PathBuf, Error> {
    let own = Root::new("/".into());
    let found = [&own, root].into_iter().flat_map(|root| BUSYBOX_NAMES.map(|name| root.program(name)));
    let candidates: Vec<_> = given.map_or_else(|| found.flatten().collect(), |path| vec![path.to_owned()]);
    let is_usable = |path: &PathBuf| Elf::read(path).is_some_and(|elf| elf.is_static && elf.machine == machine);
    candidates.into_iter().find(is_usable).ok_or_else(|| {
        let is_native = Elf::read(Path::new("/proc/self/exe")).is_some_and(|elf| elf.machine == machine);
        Error::Missing(match given {
            Some(path) => format!("{} is not a static program for the image's architecture", path.display()),
            None if is_native => {
                "no static BusyBox found; install the package busybox-static, or busybox from EPEL".to_owned()
            }
            None => "the image is for another architecture; install busybox-static in it, or name one with --busybox"
                .to_owned(),
        })
    })
}
