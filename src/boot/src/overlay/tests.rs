use std::fs;
use std::os::unix::fs::PermissionsExt;

use super::*;

/// Returns an overlay of public files.
pub(super) fn overlay_of(texts: &[(&str, &str)]) -> Overlay {
    let entries = texts.iter().map(|(path, text)| ((*path).to_owned(), Entry::file((*text).to_owned()))).collect();
    Overlay { entries, is_sealed: false }
}

fn rendered(overlay: &Overlay, are_private: bool) -> Files {
    let node = NodeName::new("n1").expect("a name");
    let settings = collective_api::BootSettings::default();
    let input = TemplateInput { node, settings, variables: serde_json::json!({}), inventory: None };
    let target = Target { input, hosts: &[], trusted: &[], inventory: None, boot_hwaddr: None };
    overlay
        .rendered(are_private, &target, |templates, _| Ok(templates.clone()), &mut Vec::new())
        .expect("the overlay renders")
}

fn directory_with(files: &[(&str, u32, &str)]) -> tempfile::TempDir {
    let dir = tempfile::tempdir().expect("a temporary directory");
    for (name, mode, text) in files {
        let path = dir.path().join(name);
        fs::create_dir_all(path.parent().expect("a parent directory")).expect("the directory is created");
        fs::write(&path, text).expect("the file is written");
        fs::set_permissions(path, fs::Permissions::from_mode(*mode)).expect("the mode is set");
    }
    dir
}

#[test]
fn private_files_are_stored_encrypted_and_open_only_with_their_key_and_path() {
    let dir = directory_with(&[("key", 0o640, "hush"), ("listed.j2", 0o644, "hush"), ("motd", 0o644, "hello")]);
    fs::write(dir.path().join(".permissions"), "# comment\r\n400 munge:munge /listed\r\n")
        .expect("the file is written");
    let overlay = Overlay::from_directory(dir.path()).expect("a valid overlay");
    assert_eq!(overlay.entries["/listed"].owner, "munge:munge");
    let stored = overlay.clone().into_stored("one");
    assert_eq!(stored, overlay.clone().into_stored("one"), "the same files make the same version");
    let text = String::from_utf8_lossy(&stored);
    assert!(text.contains(&BASE64.encode(b"hello")) && !text.contains(&BASE64.encode(b"hush")[..4]), "{text}");

    let sealed = Overlay::from_reader(&stored[..]).expect("a valid overlay");
    assert!(sealed.templates(true).is_empty());
    assert!(sealed.clone().unseal("another").is_err());
    let mut moved = sealed.clone();
    moved.entries.insert("/elsewhere".to_owned(), sealed.entries["/key"].clone());
    assert!(moved.unseal("one").is_err());
    let mut opened = sealed;
    opened.unseal("one").expect("the right key");
    assert_eq!(opened, overlay);
}

#[test]
fn the_files_of_a_closed_directory_are_private() {
    let files = [("keys/a/b", 0o644, ""), ("keys.txt", 0o644, ""), (".permissions", 0o644, "700 root:root keys")];
    let overlay = Overlay::from_directory(directory_with(&files).path()).expect("a valid overlay");
    assert!(overlay.entries["/keys/a/b"].is_private() && !overlay.entries["/keys.txt"].is_private());
}

#[test]
fn a_wrong_directory_is_refused_with_the_cause() {
    let large = "x".repeat(9 << 20);
    for (files, cause) in [
        (&[("a", 0o644, ""), ("a.j2", 0o644, "")][..], "both /a and /a.j2"),
        (&[(".permissions", 0o644, "\n400 root:root typo")], "line 2: the overlay has no /typo"),
        (&[("a", 0o644, ""), (".permissions", 0o644, "rw root:root a")], "line 1: expected MODE"),
        (&[("large", 0o644, &large)], "exceeds 8 MiB"),
    ] {
        let error = Overlay::from_directory(directory_with(files).path()).expect_err("it is refused");
        assert!(error.contains(cause), "{error}");
    }
}

#[test]
fn a_replaced_file_loses_the_lines_of_earlier_overlays_and_gets_those_of_later_ones() {
    let combined = Overlay::combine([
        overlay_of(&[("/keys.append", "earlier"), ("/keys2.append", "other")]),
        overlay_of(&[("/keys", "replaced"), ("/keys.append", "same")]),
        overlay_of(&[("/keys.append", "later")]),
    ]);
    let expected = overlay_of(&[("/keys", "replaced"), ("/keys.append", "same\nlater"), ("/keys2.append", "other")]);
    assert_eq!(rendered(&combined, false), expected.entries);
}

#[test]
fn shadow_files_are_private_whatever_their_mode() {
    let files = ["etc/shadow.append.j2", "etc/gshadow", "etc/passwd.append"].map(|name| (name, 0o644, ""));
    let overlay = Overlay::from_directory(directory_with(&files).path()).expect("a valid overlay");
    let private = overlay.entries.iter().filter(|(_, entry)| entry.is_private());
    assert_eq!(private.map(|(path, _)| path).collect::<Vec<_>>(), ["/etc/gshadow", "/etc/shadow.append"]);

    let of_release_0_6 = Overlay::combine([overlay_of(&[("/etc/shadow.append", "hash")])]);
    assert!(rendered(&of_release_0_6, false).is_empty());
    assert!(rendered(&of_release_0_6, true)["/etc/shadow.append"].is_private());
}
