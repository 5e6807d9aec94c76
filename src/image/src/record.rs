//! The record of an image's properties, which the import determines. It is stored with the image, and overlays and
//! deployments are checked against it.

use std::collections::{BTreeMap, BTreeSet};

use serde::{Deserialize, Serialize};

use crate::Architecture;

/// The network services and the units of sshd, each in the order in which a node prefers them.
const NETWORK_UNITS: [&str; 2] = ["NetworkManager.service", "systemd-networkd.service"];
const SSH_UNITS: [&str; 2] = ["ssh.service", "sshd.service"];
/// No network service configures a NIC that udev has not seen.
const UDEV_UNITS: [&str; 2] = ["systemd-udevd.service", "systemd-udev-trigger.service"];

/// The facts about one image. Its JSON form may have further keys.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct Record {
    /// The architecture of its programs; none for one that has no name here.
    pub architecture: Option<Architecture>,
    /// The release of the kernel that boots.
    pub kernel: String,
    /// The architecture of that kernel; none for an unknown format.
    pub kernel_architecture: Option<Architecture>,
    /// The releases of all its kernels.
    pub kernels: Vec<String>,
    /// The modules that the first stage has, including the built-in ones.
    pub drivers: BTreeSet<String>,
    /// All modules of the kernel.
    pub modules: BTreeSet<String>,
    /// The names in `/etc/passwd`.
    pub users: BTreeSet<String>,
    /// The names in `/etc/group`.
    pub groups: BTreeSet<String>,
    /// The users and groups that systemd-sysusers creates during the boot.
    pub late_accounts: BTreeSet<String>,
    /// Whether it also looks accounts up in a directory service.
    pub has_directory_service: bool,
    /// Its systemd services.
    pub services: BTreeSet<String>,
    /// Its masked units.
    pub masked_units: BTreeSet<String>,
    /// The programs or packages that it lacks for installation on a disk.
    pub missing_for_disk: Vec<String>,
    /// The programs for mirrors, scratch space and wiping that it has.
    pub disk_programs: BTreeSet<String>,
    /// Whether it has tpm2-tools; none if release 0.11 or an earlier one has imported it.
    pub has_tpm_tools: Option<bool>,
    /// Whether it runs with enforcing SELinux.
    pub is_selinux_enforcing: bool,
    /// The size of its files.
    pub unpacked_bytes: u64,
    /// Its directories near the top, where an overlay cannot put a file.
    pub directories: BTreeSet<String>,
    /// Its files in `/etc`, where an overlay cannot put a directory.
    pub files: BTreeSet<String>,
    /// The IDs of the users in `/etc/passwd`.
    pub user_ids: BTreeMap<String, u32>,
    /// The IDs of the groups in `/etc/group`.
    pub group_ids: BTreeMap<String, u32>,
    /// Those of its directories that are not empty.
    pub filled_directories: BTreeSet<String>,
    /// The files and directories that the user has declared public.
    #[serde(skip_serializing_if = "BTreeSet::is_empty")]
    pub public_paths: BTreeSet<String>,
    /// Whether the user has chosen the kernel.
    #[serde(skip_serializing_if = "std::ops::Not::not")]
    pub is_kernel_chosen: bool,
}

impl Record {
    /// Returns the kernel that the user has chosen; none if the import took the newest.
    pub fn chosen_kernel(&self) -> Option<&str> {
        // A record of release 0.11 shows a choice only if it is not the default.
        let is_chosen = self.is_kernel_chosen || self.kernels.first().is_some_and(|newest| *newest != self.kernel);
        is_chosen.then_some(&self.kernel)
    }

    /// Returns whether a directory is known to have entries.
    pub fn has_files_in(&self, dir: &str) -> bool {
        // A record of release 0.6 shows only subdirectories.
        let prefix = format!("{dir}/");
        let next = self.directories.range(prefix.clone()..).next();
        self.filled_directories.contains(dir) || next.is_some_and(|path| path.starts_with(&prefix))
    }

    /// Returns why no node could reach the state `running` with this image.
    pub fn obstacles(&self) -> Vec<String> {
        let mut found = Vec::new();
        if let Some((programs, kernel)) = self.architecture.zip(self.kernel_architecture)
            && programs != kernel
        {
            found.push(format!("the image's kernel is for {kernel}, but its programs are for {programs}"));
        }
        let mut masked: Vec<_> = UDEV_UNITS.into_iter().filter(|unit| self.masked_units.contains(*unit)).collect();
        for alternatives in [NETWORK_UNITS, SSH_UNITS] {
            let installed: Vec<_> = alternatives.into_iter().filter(|unit| self.services.contains(*unit)).collect();
            if installed.iter().all(|unit| self.masked_units.contains(*unit)) {
                masked.extend(installed.first());
            }
        }
        found.extend(masked.into_iter().map(|unit| format!("{unit} is masked, and no node can be reached without it")));
        found
    }

    /// Returns whether it has a service that the built-in overlay configures with `ntp.servers`.
    pub fn has_time_service(&self) -> bool {
        let units = ["chrony.service", "chronyd.service", "systemd-timesyncd.service"];
        units.into_iter().any(|unit| self.services.contains(unit) && !self.masked_units.contains(unit))
    }

    pub(crate) fn has_network_service(&self) -> bool {
        NETWORK_UNITS.into_iter().any(|unit| self.services.contains(unit))
    }

    pub(crate) fn has_ssh_service(&self) -> bool {
        SSH_UNITS.into_iter().any(|unit| self.services.contains(unit))
    }
}

/// Returns the names in the text of `/etc/passwd` or `/etc/group`.
pub fn account_names(text: &str) -> BTreeSet<String> {
    text.lines().filter_map(|line| line.split_once(':')).map(|(name, _)| name.to_owned()).collect()
}

/// Returns the IDs in the text of `/etc/passwd` or `/etc/group`, by their names.
pub(crate) fn account_ids(text: &str) -> BTreeMap<String, u32> {
    let rows = text.lines().map(|line| line.split(':'));
    rows.filter_map(|mut fields| Some((fields.next()?.to_owned(), fields.nth(1)?.parse().ok()?))).collect()
}

/// Returns whether a configuration of sshd keeps the members from logging in as root.
pub fn denies_root_login(sshd_config: &str) -> bool {
    for line in sshd_config.to_ascii_lowercase().lines() {
        let mut words = line.split([' ', '\t', '=']).filter(|word| !word.is_empty());
        // The first value counts.
        match words.next() {
            Some("permitrootlogin") => return matches!(words.next(), Some("no" | "forced-commands-only")),
            Some("match") => break,
            _ => {}
        }
    }
    false
}
