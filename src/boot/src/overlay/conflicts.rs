//! Finds what an overlay would not do as its author expects: accounts with conflicting IDs, and files below its mounts.

use std::collections::BTreeMap;

use super::{Content, Overlay, appends_to};

/// The file system types that are local to a node, unless they are bind mounts, read-only or on a SAN.
const LOCAL_TYPES: [&str; 12] =
    ["auto", "btrfs", "ext2", "ext3", "ext4", "f2fs", "overlay", "ramfs", "tmpfs", "vfat", "xfs", "zfs"];

impl Overlay {
    /// Describes the accounts in `/etc/passwd` or `/etc/group` that change an ID of the image, or share one.
    pub fn id_conflicts(&self, file: &str, of_image: &BTreeMap<String, u32>) -> Vec<String> {
        let kind = if file == "/etc/group" { "GID" } else { "UID" };
        let added: BTreeMap<_, _> = self.lines_of(file).filter_map(account).collect();
        let mut holders = BTreeMap::new();
        if !self.entries.contains_key(file) {
            let remaining = of_image.iter().filter(|(name, _)| !added.contains_key(name.as_str()));
            holders.extend(remaining.map(|(name, id)| (*id, name.as_str())));
        }
        let mut conflicts = Vec::new();
        for (name, id) in added {
            if let Some(old) = of_image.get(name)
                && *old != id
            {
                conflicts.push(format!("{file}: {name} gets the {kind} {id}, but its files in the image have {old}"));
            }
            if let Some(other) = holders.insert(id, name) {
                conflicts.push(format!("{file}: {name} and {other} both have the {kind} {id}"));
            }
        }
        conflicts
    }

    /// Describes the files that lie below a shared or read-only mount of the overlay's own fstab.
    pub fn files_below_mounts(&self) -> Vec<String> {
        let mut found = Vec::new();
        for place in self.lines_of("/etc/fstab").filter_map(foreign_mount) {
            let prefix = format!("{place}/");
            for (path, entry) in self.entries.iter().filter(|(path, _)| path.starts_with(&prefix)) {
                if !matches!(entry.content, Content::Directory { .. }) {
                    let path = appends_to(path).unwrap_or(path);
                    found.push(format!("{path} is not written to the shared or read-only mount {place} of /etc/fstab"));
                }
            }
        }
        found
    }

    /// Returns the lines that the overlay has for a file, as far as they are not encrypted. Templates are not rendered.
    fn lines_of(&self, file: &str) -> impl Iterator<Item = &str> {
        let mut texts = Vec::new();
        for (path, entry) in &self.entries {
            if let Content::File(bytes) | Content::Template(bytes) = &entry.content
                && appends_to(path).unwrap_or(path) == file
                && !(self.is_sealed && entry.is_private())
            {
                texts.extend(bytes.utf8_chunks().map(|chunk| chunk.valid()));
            }
        }
        texts.into_iter().flat_map(str::lines).filter(|line| !line.trim_start().starts_with('#'))
    }
}

fn account(line: &str) -> Option<(&str, u32)> {
    let mut fields = line.split(':');
    Some((fields.next()?, fields.nth(1)?.parse().ok()?))
}

/// Returns the mount point of an fstab line, if it is a shared, read-only or bind mount.
fn foreign_mount(line: &str) -> Option<&str> {
    // The source may be an expression of a template, which has blanks.
    let mut fields = line.split_whitespace().skip(1).skip_while(|field| !field.starts_with('/'));
    let place = fields.next()?.trim_end_matches('/');
    let is_local = LOCAL_TYPES.contains(&fields.next()?);
    let mut options = fields.next().unwrap_or_default().split(',');
    let is_own = is_local && !options.any(|option| ["ro", "bind", "rbind", "_netdev"].contains(&option));
    if is_own || place.is_empty() { None } else { Some(place) }
}

#[cfg(test)]
mod tests {
    use super::super::tests::overlay_of;

    #[test]
    fn a_changed_or_duplicate_account_id_is_reported() {
        let image = [("munge".to_owned(), 101), ("chrony".to_owned(), 998)].into();
        let conflicts = |path, text| overlay_of(&[(path, text)]).id_conflicts("/etc/passwd", &image);
        assert!(conflicts("/etc/passwd.append", "munge:x:101:1\nann:x:900:1\n#bob:x:900:1").is_empty());
        assert!(conflicts("/etc/passwd", "ann:x:998:1").is_empty(), "chrony is gone");
        assert_eq!(
            conflicts("/etc/passwd.append", "munge:x:998:1\r\nann:x:900:1\r\nbob:x:900:1"),
            [
                "/etc/passwd: bob and ann both have the UID 900",
                "/etc/passwd: munge gets the UID 998, but its files in the image have 101",
                "/etc/passwd: munge and chrony both have the UID 998",
            ]
        );
    }

    #[test]
    fn a_file_below_a_shared_mount_is_reported() {
        for (line, count) in [
            ("{{ server }}:/home /home/ nfs defaults 0 0", 1),
            ("/dev/sdb /home xfs _netdev 0 0", 1),
            ("/dev/sdb /home xfs defaults 0 0", 0),
            ("/dev/sdb /home xfs noatime,ro 0 0", 1),
            ("/srv /home auto bind 0 0", 1),
            ("files:/root / nfs defaults 0 0", 0),
            ("files:/home /hom nfs defaults 0 0", 0),
        ] {
            let overlay = overlay_of(&[("/etc/fstab.append", line), ("/home/ann/key", "")]);
            assert_eq!(overlay.files_below_mounts().len(), count, "{line}");
        }
    }
}
