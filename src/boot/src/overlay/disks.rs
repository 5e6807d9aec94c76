//! Scratch and swap partitions: reads the attributes `disk.NAME.*`, and generates the service that provides them at
//! each boot.

use std::collections::BTreeSet;

use collective_image::CLASSIFY_DISKS;

use super::builtin::UNITS;
use crate::settings::Attributes;

const SCRIPT_PATH: &str = "/usr/libexec/collective/disks";
const SCRIPT: &str = include_str!("disks.sh");
/// GPT has room for 36 characters, and the label of a partition begins with `collective-`.
const NAME_CHARS_MAX: usize = 25;
const SYSTEM_DIRECTORIES: [&str; 10] =
    ["/bin", "/dev", "/etc", "/lib", "/lib64", "/proc", "/run", "/sbin", "/sys", "/usr"];
/// Every node has files in these, even if its image has none.
const FILLED_AT_BOOT: [&str; 3] = ["/root", "/var", "/var/lib"];
const TEMPORARY_DIRECTORIES: [&str; 2] = ["/tmp", "/var/tmp"];
/// The file that starts the service at boot.
pub(crate) const ACTIVATION: &str = "/etc/systemd/system/local-fs.target.d/collective.conf";
const SWAP: &str = "swap";

/// One partition. Its values are validated, so a shell takes each as one plain word.
#[derive(Debug, PartialEq, Eq)]
pub(crate) struct Partition<'a> {
    name: &'a str,
    device: String,
    /// None for the rest of the disk.
    size_mib: Option<u64>,
    pub(crate) format: &'a str,
    mount: &'a str,
    options: &'a str,
}

/// Returns the partitions of a node, those with a size first. An invalid one is left out, and described in `problems`.
pub(crate) fn partitions<'a>(attributes: &'a Attributes, problems: &mut Vec<String>) -> Vec<Partition<'a>> {
    let set = attributes.iter().filter(|(_, value)| !value.is_empty());
    let names: BTreeSet<_> = set.filter_map(|(name, _)| Some(name.strip_prefix("disk.")?.split_once('.')?.0)).collect();
    let mut found: Vec<Partition<'_>> = Vec::new();
    for name in names {
        match read(attributes, name, &found) {
            Ok(partition) => found.push(partition),
            Err(why) => problems.push(format!("disk.{name}: it is left out, because {why}")),
        }
    }
    found.sort_by_key(|partition| partition.size_mib.is_none());
    found
}

fn read<'a>(attributes: &'a Attributes, name: &'a str, others: &[Partition<'_>]) -> Result<Partition<'a>, String> {
    let value = |last: &str| attributes.get(&format!("disk.{name}.{last}")).map_or("", |value| value.trim());
    if name.len() > NAME_CHARS_MAX || !is_plain(name) {
        return Err(format!("its name is not a word of at most {NAME_CHARS_MAX} characters"));
    }
    let device = value("device").trim_start_matches("/dev/");
    if !is_plain(device) || device.starts_with('/') {
        return Err("its device is not the name or path of a disk".to_owned());
    }
    let size_mib = match value("size") {
        "" => None,
        size => Some(mebibytes(size).ok_or("its size is not a number with the unit M, G or T")?),
    };
    let format = if value("format").is_empty() { "ext4" } else { value("format") };
    let mount = value("mount").trim_end_matches('/');
    if !["ext4", "xfs", SWAP].contains(&format) {
        return Err("its format is none of ext4, xfs and swap".to_owned());
    }
    if format != SWAP && !(mount.starts_with('/') && is_plain(mount)) {
        return Err("its mount is not an absolute path below /".to_owned());
    }
    if format != SWAP && SYSTEM_DIRECTORIES.contains(&mount) {
        return Err(format!("an empty file system at {mount} would hide the operating system"));
    }
    let options = if value("options").is_empty() { "defaults" } else { value("options") };
    if !options.split([',', '=']).all(is_plain) {
        return Err("its options are not words that are separated by commas".to_owned());
    }
    let device = format!("/dev/{device}");
    if size_mib.is_none() && others.iter().any(|other| other.device == device && other.size_mib.is_none()) {
        return Err(format!("another partition without a size takes the rest of {device}"));
    }
    Ok(Partition { name, device, size_mib, format, mount: if format == SWAP { "none" } else { mount }, options })
}

/// Returns why a partition must not be mounted where its attribute says. `has_files` returns whether a directory
/// contains files.
pub fn mount_obstacle(attributes: &Attributes, has_files: impl Fn(&str) -> bool) -> Option<String> {
    for Partition { name, mount, .. } in partitions(attributes, &mut Vec::new()) {
        if FILLED_AT_BOOT.contains(&mount) || (has_files(mount) && !TEMPORARY_DIRECTORIES.contains(&mount)) {
            return Some(format!("disk.{name}.mount would hide the files in {mount}"));
        }
    }
    None
}

fn is_plain(text: &str) -> bool {
    let is_allowed = |byte: u8| byte.is_ascii_alphanumeric() || b"/:._-+@".contains(&byte);
    !text.is_empty() && !text.contains("..") && text.bytes().all(is_allowed)
}

/// Reads a size such as `16G` or `512 MiB`.
fn mebibytes(text: &str) -> Option<u64> {
    let (number, unit) = text.split_at(text.find(|letter: char| !letter.is_ascii_digit())?);
    let factor = match unit.trim().to_ascii_lowercase().trim_end_matches('b').trim_end_matches('i') {
        "m" => 1,
        "g" => 1 << 10,
        "t" => 1 << 20,
        _ => return None,
    };
    number.parse::<u64>().ok()?.checked_mul(factor).filter(|mib| *mib > 0)
}

/// Returns the script and its units, by their paths; nothing for a node without such partitions.
pub(super) fn files(attributes: &Attributes) -> Vec<(String, String)> {
    let mut partitions = partitions(attributes, &mut Vec::new());
    if partitions.is_empty() {
        return Vec::new();
    }
    let mut script = format!("{CLASSIFY_DISKS}{SCRIPT}");
    // The kernel rereads a partition table only while none of its partitions is in use.
    for step in ["create", "activate"] {
        for Partition { name, device, size_mib, format, mount, options } in &partitions {
            let size = size_mib.map_or_else(|| "+".to_owned(), |mib| format!("{mib}MiB"));
            script += &format!("({step} {name} {device} {size} {format} {mount} {options}) || code=1\n");
        }
        // A mount comes before those below it.
        partitions.sort_by_key(|partition| partition.mount);
    }
    let service = format!(
        "[Unit]\nDescription=Scratch and swap partitions\nDefaultDependencies=no\n\
         After=systemd-udev-trigger.service systemd-remount-fs.service\nBefore=local-fs.target\n\n\
         [Service]\nType=oneshot\nRemainAfterExit=yes\nExecStart=/bin/sh {SCRIPT_PATH}\n"
    );
    vec![
        (SCRIPT_PATH.to_owned(), script + "exit \"${code:-0}\"\n"),
        (format!("{UNITS}/collective-disks.service"), service),
        (ACTIVATION.to_owned(), "[Unit]\nWants=collective-disks.service\n".to_owned()),
    ]
}

#[cfg(test)]
mod tests {
    use super::*;

    fn attributes(assignments: &str) -> Attributes {
        let pairs = assignments.split(' ').filter_map(|word| word.split_once('='));
        pairs.map(|(name, value)| (format!("disk.{name}"), value.to_owned())).collect()
    }

    #[test]
    fn the_partition_without_a_size_comes_last() {
        let attributes = attributes(
            "a.device=sdb a.mount=/scratch/ a.options=nosuid,commit=9 b.device=/dev/sdb b.size=2GiB b.format=swap",
        );
        let script = &files(&attributes)[0].1;
        let calls: Vec<_> = script.lines().filter(|line| line.starts_with("(create ")).collect();
        let expected = [
            "(create b /dev/sdb 2048MiB swap none defaults) || code=1",
            "(create a /dev/sdb + ext4 /scratch nosuid,commit=9) || code=1",
        ];
        assert_eq!(calls, expected);
    }

    /// Runs a command after the functions that classify disks, on a node whose disks are LVM members.
    fn classify(command: &str) -> String {
        const NODE: &str = r#"lsblk() {
            printf '%s disk\n' /dev/sda /dev/mtdblock0 /dev/zram0
        }
        sysfs_value() { [ "$2" != size ] || echo 1000; }
        devices_of() { echo /dev/test; [ -z "${fails:-}" ]; }
        blkid() { echo TYPE=LVM2_member; }"#;
        let script = format!("{CLASSIFY_DISKS}\n{NODE}\n{command}");
        let output = std::process::Command::new("sh").args(["-euc", &script]).output().expect("a shell");
        String::from_utf8_lossy(&output.stdout).into_owned()
    }

    #[test]
    fn firmware_flash_is_no_disk() {
        assert_eq!(classify("list_disks"), "/dev/sda\n");
    }

    #[test]
    fn an_lvm_member_is_local_only_if_it_was_read_and_is_not_shared() {
        for (setup, expected) in [
            (r"head() { printf 'a\0b'; }", "local: "),
            (r#"head() { echo 'lock_type = "dlm"'; }"#, "protected: it holds"),
            ("head() { return 1; }", "protected: it cannot be checked"),
            ("head() { :; }; fails=yes", "protected: it cannot be checked"),
        ] {
            let found = classify(&format!("{setup}; classify_disk /dev/test; echo \"$class: $reason\""));
            assert!(found.starts_with(expected), "{setup}: {found}");
        }
    }

    #[test]
    fn a_mount_must_hide_no_files() {
        for (mount, is_refused) in [("/var/log/", true), ("/var", true), ("/var/tmp", false), ("/scratch", false)] {
            let attributes = attributes(&format!("a.device=sdb a.mount={mount}"));
            let obstacle = mount_obstacle(&attributes, |dir| ["/var/log", "/var/tmp"].contains(&dir));
            assert_eq!(obstacle.is_some(), is_refused, "{mount}");
        }
    }

    #[test]
    fn an_invalid_partition_is_reported_and_reaches_no_shell() {
        for wrong in [
            "a.mount=/s",
            "a.device=sdb;reboot a.mount=/s",
            "a.device=sdb a.mount=/",
            "a.device=sdb a.mount=/etc/",
            "a.device=sdb a.mount=/$(id)",
            "a.device=sdb a.mount=/s a.size=12",
            "a.device=sdb a.mount=/s a.options=ro;id",
            "a.device=sdb a.mount=/s a.format=ext4;id",
        ] {
            let (attributes, mut problems) = (attributes(wrong), Vec::new());
            assert_eq!(partitions(&attributes, &mut problems), [], "{wrong}");
            assert_eq!(problems.len(), 1, "{wrong}");
        }
    }

    #[test]
    fn a_partition_is_mounted_before_those_below_it() {
        let script = &files(&attributes("a.device=sdb a.mount=/scratch/fast b.device=sdc b.mount=/scratch"))[0].1;
        let names: Vec<_> =
            script.lines().filter_map(|line| line.strip_prefix("(activate ")?.split(' ').next()).collect();
        assert_eq!(names, ["b", "a"]);
    }
}
