//! Compares an overlay with the record of its image, and with the files that the collective itself needs on a node.

use std::collections::BTreeSet;

use collective_api::{ErrorCode, Note, OsProfile, Refusal};
use collective_boot::RECORD_FILE;
use collective_boot::overlay::{Content, Entry, Overlay, appends_to, is_reserved, is_warewulf_template};
use collective_image::{Record, account_names, lockout_setting};

use crate::Session;
use crate::services::fetch_small;

const UNITS: &str = "/etc/systemd/system/";
/// A mount at one of these hides what the members need to log in, or the report of the boot.
const NEEDED_DIRECTORIES: [&str; 7] =
    ["/etc", "/etc/ssh", "/root", "/root/.ssh", "/usr", "/usr/libexec", "/usr/libexec/collective"];
/// The node takes the lines for these from the disk on which it is installed.
const SYSTEM_MOUNTS: [&str; 3] = ["/", "/boot", "/boot/efi"];
/// The early boot reads these files and directories, below `/etc` or `/usr/lib`, before private files can arrive.
const EARLY_SETTINGS: [&str; 9] = [
    "binfmt.d/",
    "modprobe.d/",
    "modules",
    "modules-load.d/",
    "sysctl.conf",
    "sysctl.d/",
    "sysusers.d/",
    "tmpfiles.d/",
    "udev/rules.d/",
];
/// How many findings a command prints.
pub(crate) const PRINTED_MAX: usize = 20;

/// The errors and warnings from checking an overlay.
#[derive(Debug, Default)]
pub struct Findings {
    /// Each of these would stop every boot, or the delivery of the secrets.
    pub obstacles: Vec<String>,
    /// Problems that do not prevent a boot.
    pub warnings: Vec<String>,
}

/// Fetches the record of an image. One that release 0.5 has imported has none.
pub fn load_record(session: &mut dyn Session, profile: &OsProfile) -> Result<Option<Record>, Refusal> {
    let Some(file) = profile.files.get(RECORD_FILE) else { return Ok(None) };
    let Some(stored) = fetch_small(session, file)? else {
        session.note(Note::caution(format!(
            "{} is not checked, because no reachable boot service has its record",
            profile.name
        )));
        return Ok(None);
    };
    let record = serde_json::from_slice(&stored);
    record
        .map(Some)
        .map_err(|error| Refusal::new(ErrorCode::BadData, format!("cannot read {RECORD_FILE}: {error}"), ""))
}

/// Returns why no node could run an image, given the units that its overlay masks or replaces.
pub fn image_obstacles(record: &Record, overlay: &Overlay) -> Vec<String> {
    let mut record = record.clone();
    for (path, entry) in &overlay.entries {
        let Some(unit) = path.strip_prefix(UNITS) else { continue };
        match &entry.content {
            Content::Directory { .. } => false,
            Content::Link(target) if target == "/dev/null" => record.masked_units.insert(unit.to_owned()),
            Content::File(bytes) if bytes.is_empty() => record.masked_units.insert(unit.to_owned()),
            _ => record.masked_units.remove(unit),
        };
    }
    record.obstacles()
}

impl Findings {
    /// Runs the checks that do not depend on an image.
    pub fn of_content(overlay: &Overlay) -> Self {
        Self::of_files(overlay, &Record::default())
    }

    fn of_files(overlay: &Overlay, record: &Record) -> Self {
        let mut findings = Self::default();
        findings.warnings.extend(overlay.id_conflicts("/etc/passwd", &record.user_ids));
        findings.warnings.extend(overlay.id_conflicts("/etc/group", &record.group_ids));
        for (path, entry) in &overlay.entries {
            findings.check_content(appends_to(path).unwrap_or(path), entry);
        }
        findings.warnings.extend(overlay.files_below_mounts());
        // New overlays are refused for these, but stored ones must still deploy.
        for (path, secret) in overlay.public_secrets() {
            findings
                .warnings
                .push(format!("the whole boot network can read {secret} in {path}; make it private with mode 0400"));
        }
        for path in overlay.readable_files_with_private_lines() {
            findings
                .warnings
                .push(format!("nodes omit the private lines for {path}, because all their users can read that file"));
        }
        findings
    }

    /// Compares an overlay with its image. What is wrong with the image alone does not count.
    pub fn of(overlay: &Overlay, record: Option<&Record>) -> Self {
        let mut findings = Self::of_files(overlay, record.unwrap_or(&Record::default()));
        let Some(record) = record else {
            if overlay.entries.values().any(|entry| entry.owner != "root:root") {
                findings
                    .warnings
                    .push("the owners in the overlay are not checked until the image is imported again".to_owned());
            }
            return findings;
        };
        let own = record.obstacles();
        findings.obstacles.extend(image_obstacles(record, overlay).into_iter().filter(|why| !own.contains(why)));
        let users = accounts(overlay, "/etc/passwd", &record.users);
        let groups = accounts(overlay, "/etc/group", &record.groups);
        for needed in ["root", "sshd"] {
            if record.users.contains(needed) && users.as_ref().is_some_and(|users| !users.contains(needed)) {
                findings.obstacles.push(format!("the overlay's /etc/passwd lacks the user {needed}, which sshd needs"));
            }
        }
        for (path, entry) in overlay.entries.iter().filter(|(path, _)| !is_reserved(path)) {
            let path = appends_to(path).unwrap_or(path);
            findings.check_place(path, entry, record);
            if sets_owner(path, entry, record) {
                let (user, group) = entry.owner.split_once(':').unwrap_or((&entry.owner, ""));
                findings.check_account(path, entry, record, ("user", user), users.as_ref());
                findings.check_account(path, entry, record, ("group", group), groups.as_ref());
            }
        }
        findings
    }

    /// Fails with the first obstacle, or else prints the warnings.
    pub fn report(&self, session: &mut dyn Session, consequence: &str) -> Result<(), Refusal> {
        if let Some(first) = self.obstacles.first() {
            let hint = "correct the overlay or the image; .permissions in the overlay sets its owners";
            return Err(Refusal::new(ErrorCode::BadData, format!("{consequence}: {first}"), hint));
        }
        print_warnings(session, &self.warnings);
        Ok(())
    }

    fn check_content(&mut self, path: &str, entry: &Entry) {
        if is_reserved(path) {
            self.warnings.push(format!("{path} of the overlay is left out, because the collective manages it"));
            return;
        }
        if is_warewulf_template(path) {
            self.warnings.push(format!("{path} is left out; rewrite a Warewulf template as NAME.j2"));
        }
        let (Content::File(bytes) | Content::Template(bytes)) = &entry.content else { return };
        let text = String::from_utf8_lossy(bytes);
        if path.starts_with("/etc/ssh/sshd_config")
            && let Some(setting) = lockout_setting(&text)
        {
            self.warnings.push(format!("{setting} in {path} keeps the members from logging in"));
        }
        if entry.is_private() {
            if is_read_early(path) {
                self.warnings.push(format!(
                    "{path} is private, so it arrives after the early boot has read such files; make it public with mode 0644"
                ));
            }
            return;
        }
        if path == "/etc/fstab" {
            self.check_mounts(&text);
        }
    }

    fn check_mounts(&mut self, fstab: &str) {
        let lines = fstab.lines().filter(|line| !line.trim_start().starts_with('#'));
        for place in lines.filter_map(|line| line.split_whitespace().nth(1)) {
            if SYSTEM_MOUNTS.contains(&place) {
                self.warnings.push(format!("the line for {place} in /etc/fstab is left out; the node keeps its own"));
            } else if NEEDED_DIRECTORIES.contains(&place.trim_end_matches('/')) {
                self.warnings.push(format!("the mount on {place} in /etc/fstab hides files that the members need"));
            }
        }
    }

    fn check_place(&mut self, path: &str, entry: &Entry, record: &Record) {
        let is_directory = matches!(entry.content, Content::Directory { .. });
        if is_directory && record.files.contains(path) {
            self.obstacles.push(format!("{path} is a directory in the overlay, but a file in the image"));
        } else if !is_directory && record.directories.contains(path) {
            self.obstacles.push(format!("{path} is a directory in the image, but not in the overlay"));
        }
    }

    fn check_account(
        &mut self,
        path: &str,
        entry: &Entry,
        record: &Record,
        (kind, name): (&str, &str),
        known: Option<&BTreeSet<String>>,
    ) {
        let is_number = name.bytes().all(|byte| byte.is_ascii_digit());
        if is_number || name == "root" || known.is_none_or(|known| known.contains(name)) {
            return;
        }
        // A private file arrives once the OS runs, which may know further accounts by then.
        if entry.is_private() && record.late_accounts.contains(name) {
            return;
        }
        let problem = format!("{path} belongs to the {kind} {name}, which the image lacks");
        if entry.is_private() && record.has_directory_service {
            self.warnings.push(format!("{problem}; its directory service must know that name"));
        } else {
            self.obstacles.push(problem);
        }
    }
}

pub(crate) fn is_read_early(path: &str) -> bool {
    let Some(rest) = ["/etc/", "/usr/lib/", "/lib/"].iter().find_map(|root| path.strip_prefix(root)) else {
        return false;
    };
    EARLY_SETTINGS.iter().any(|name| rest == *name || (name.ends_with('/') && rest.starts_with(name)))
}

/// Prints warnings, up to a limit.
pub fn print_warnings(session: &mut dyn Session, warnings: &[String]) {
    warnings.iter().take(PRINTED_MAX).for_each(|warning| session.note(Note::caution(warning)));
    if warnings.len() > PRINTED_MAX {
        session.note(Note::caution(format!("and {} more warnings", warnings.len() - PRINTED_MAX)));
    }
}

/// Returns the users or groups that a node has after its overlay; none if that depends on the node.
fn accounts(overlay: &Overlay, path: &str, of_image: &BTreeSet<String>) -> Option<BTreeSet<String>> {
    let mut names = if overlay.entries.contains_key(path) { BTreeSet::new() } else { of_image.clone() };
    for (_, entry) in overlay.entries.iter().filter(|(other, _)| appends_to(other).unwrap_or(other) == path) {
        match &entry.content {
            Content::File(bytes) if !entry.is_private() => names.extend(account_names(&String::from_utf8_lossy(bytes))),
            _ => return None,
        }
    }
    Some(names)
}

/// Returns whether the node gives an entry its owner.
fn sets_owner(path: &str, entry: &Entry, record: &Record) -> bool {
    match entry.content {
        Content::Link(_) => false,
        Content::Directory { is_enforced } => is_enforced || !record.directories.contains(path),
        Content::File(_) | Content::Template(_) => true,
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn names(words: &str) -> BTreeSet<String> {
        words.split(' ').map(str::to_owned).collect()
    }

    fn image() -> Record {
        Record {
            users: names("root sshd munge"),
            groups: names("root munge"),
            late_accounts: names("late"),
            services: names("sshd.service NetworkManager.service"),
            directories: names("/etc /etc/slurm"),
            files: names("/etc/motd"),
            ..Record::default()
        }
    }

    /// Returns an overlay of lines `MODE OWNER PATH CONTENT`. The content `/` is a directory, and `->TARGET` a link.
    fn overlay(lines: &[&str]) -> Overlay {
        let mut overlay = Overlay::default();
        for line in lines {
            let [mode, owner, path, text] = line.splitn(4, ' ').collect::<Vec<_>>()[..] else { panic!("{line}") };
            let content = match text.strip_prefix("->") {
                Some(target) => Content::Link(target.to_owned()),
                None if text == "/" => Content::Directory { is_enforced: false },
                None => Content::File(text.into()),
            };
            let mode = u32::from_str_radix(mode, 8).expect("a mode");
            overlay.entries.insert(path.to_owned(), Entry { mode, owner: owner.to_owned(), content });
        }
        overlay
    }

    #[test]
    fn an_overlay_that_would_stop_the_boot_has_an_obstacle() {
        let passwd = "644 root:root /etc/passwd root:x\nsshd:x\nslurm:x";
        for (lines, obstacle) in [
            (&["644 slurm:root /a x"][..], Some("user slurm")),
            (&["400 munge:wheel /a x"], Some("group wheel")),
            (&["644 late:root /a x"], Some("user late")),
            (&["400 late:late /a x", "644 7:8 /b x", "755 slurm:slurm /etc/slurm /"], None),
            (&["644 slurm:root /a x", passwd], None),
            (&["644 slurm:root /a x", "644 munge:root /b x", "644 root:root /etc/passwd.append slurm:x"], None),
            (&["644 munge:root /a x", passwd], Some("user munge")),
            (&["644 root:root /etc/passwd root:x"], Some("user sshd")),
            (&["644 root:root /etc/slurm x"], Some("a directory in the image")),
            (&["755 root:root /etc/motd /"], Some("a file in the image")),
            (&["777 root:root /etc/systemd/system/sshd.service ->/dev/null"], Some("sshd.service is masked")),
        ] {
            let found = Findings::of(&overlay(lines), Some(&image())).obstacles;
            assert_eq!(found.len(), usize::from(obstacle.is_some()), "{lines:?}: {found:?}");
            assert!(obstacle.is_none_or(|text| found[0].contains(text)), "{lines:?}: {found:?}");
        }
    }

    #[test]
    fn a_risky_file_has_a_warning() {
        let mut record = image();
        record.has_directory_service = true;
        for (line, warning) in [
            ("644 root:root /etc/munge/munge.key x", "boot network"),
            ("644 root:root /opt/tls.pem -----BEGIN EC PRIVATE KEY-----", "boot network"),
            ("600 root:root /etc/fstab.append //nas/x /mnt/x cifs password=x", "omit the private lines"),
            ("644 root:root /etc/hosts.ww x", "Warewulf"),
            ("644 root:root /etc/ssh/sshd_config.d/site.conf PermitRootLogin no", "PermitRootLogin"),
            ("600 root:root /etc/ssh/sshd_config.d/site.conf AllowGroups hpc", "AllowGroups"),
            ("644 root:root /etc/fstab nfs:/root /root nfs", "hides"),
            ("644 root:root /etc/fstab /dev/sda1 / ext4", "left out"),
            ("600 root:root /etc/ssh/ssh_host_ed25519_key x", "left out"),
            ("400 alice:root /home/alice/key x", "directory service"),
            ("640 root:root /etc/sysctl.d/90-site.conf vm.swappiness=1", "early boot"),
            ("600 root:root /etc/modules ib_ipoib", "early boot"),
        ] {
            let found = Findings::of(&overlay(&[line]), Some(&record));
            assert!(matches!(&found.warnings[..], [only] if only.contains(warning)), "{line}: {found:?}");
            assert!(found.obstacles.is_empty(), "{line}: {found:?}");
        }
        let harmless = [
            "400 munge:munge /etc/munge/munge.key x",
            "644 root:root /etc/sysctl.d/a.conf x",
            "600 root:root /etc/modules.key x",
        ];
        assert_eq!(Findings::of(&overlay(&harmless), Some(&record)).warnings, [""; 0]);
    }
}
