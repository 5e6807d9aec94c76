//! Finds the permissions of a file without its POSIX ACL, which neither an image nor an overlay can store.
//!
//! If a file has an ACL, the group bits of its mode are the ACL's mask. They limit the rights of the named users and
//! groups, and may exceed those of the owning group; see acl(5).

use std::path::Path;

const ATTRIBUTE: &str = "system.posix_acl_access";
const ATTRIBUTE_BYTES_MAX: usize = 64 << 10;
/// The attribute has a version number, and then entries of a tag, permissions and an ID; see `posix_acl_xattr.h`.
const HEADER_BYTES: usize = 4;
const ENTRY_BYTES: usize = 8;
const OWNING_GROUP: [u8; 2] = [4, 0];

/// Returns the mode of a file in which the group has only its own rights; none if the file has no ACL.
pub fn mode_without_acl(path: &Path, mode: u32) -> Option<u32> {
    rustix::fs::lgetxattr(path, ATTRIBUTE, &mut [0_u8; 0]).ok()?;
    let mut value = vec![0_u8; ATTRIBUTE_BYTES_MAX];
    // A group whose rights cannot be read gets none.
    let length = rustix::fs::lgetxattr(path, ATTRIBUTE, &mut value[..]).unwrap_or_default();
    let (entries, _) = value.get(HEADER_BYTES..length).unwrap_or_default().as_chunks::<ENTRY_BYTES>();
    let rights = entries.iter().find(|entry| entry.starts_with(&OWNING_GROUP)).map_or(0, |entry| entry[2]);
    Some(limit_group(mode, rights.into()))
}

/// Like [`mode_without_acl`], for the text of an ACL in a tar file.
pub(crate) fn mode_without_acl_text(text: &str, mode: u32) -> Option<u32> {
    let rights_of = |tag: &str| {
        let mut entries = text.split([',', '\n']).map(str::trim);
        let letters = entries
            .find_map(|entry| entry.strip_prefix(tag).or_else(|| entry.strip_prefix(&tag[..1]))?.strip_prefix("::"))?;
        // A comment with the effective rights may follow.
        let rights = letters.chars().take(3).map(|letter| "xwr".find(letter).map_or(0, |place| 1 << place));
        Some(rights.sum::<u32>())
    };
    let mask = rights_of("mask")?;
    Some(limit_group(mode, mask & rights_of("group").unwrap_or_default()))
}

const fn limit_group(mode: u32, rights: u32) -> u32 {
    mode & (!0o070 | ((rights & 0o7) << 3))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_group_gets_only_what_both_its_entry_and_the_mask_allow() {
        for (text, mode, expected) in [
            ("user::rw-\nuser:7:rw-\ngroup::r--\nmask::rw-\nother::---\n", 0o660, Some(0o640)),
            ("u::rwx,g:7:rwx,g::---,m::rwx,o::r-x", 0o2775, Some(0o2705)),
            ("user::rw-,group::rw-\t#effective:r--,mask::r--", 0o660, Some(0o640)),
            ("user::rw-,group::rw-,other::r--", 0o664, None),
        ] {
            assert_eq!(mode_without_acl_text(text, mode), expected, "{text}");
        }
    }
}
