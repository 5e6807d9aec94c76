use std::fs;
use std::os::unix::fs::PermissionsExt;
use std::path::Path;
use std::process::Command;

use super::*;

fn directory_with(files: &[(&str, u32, &str)]) -> tempfile::TempDir {
    let dir = tempfile::tempdir().expect("no error");
    for (name, mode, text) in files {
        let path = dir.path().join(name);
        fs::create_dir_all(path.parent().expect("no error")).expect("no error");
        fs::write(&path, text).expect("no error");
        fs::set_permissions(path, fs::Permissions::from_mode(*mode)).expect("no error");
    }
    dir
}

#[test]
fn private_files_are_stored_encrypted_and_open_only_with_their_key_and_path() {
    let dir = directory_with(&[("key", 0o640, "hush"), ("listed.j2", 0o644, "hush"), ("motd", 0o644, "hello")]);
    fs::write(dir.path().join(".permissions"), "# comment\r\n400 munge:munge /listed\r\n").expect("no error");
    let overlay = Overlay::from_directory(dir.path()).expect("no error");
    assert_eq!(overlay.entries["/listed"].owner, "munge:munge");
    let stored = overlay.clone().into_stored("one");
    assert_eq!(stored, overlay.clone().into_stored("one"), "the same files make the same version");
    let text = String::from_utf8_lossy(&stored);
    assert!(text.contains(&BASE64.encode(b"hello")) && !text.contains(&BASE64.encode(b"hush")[..4]), "{text}");

    let sealed = Overlay::from_reader(&stored[..]).expect("no error");
    assert!(sealed.templates(true).is_empty());
    assert!(sealed.clone().unseal("another").is_err());
    let mut moved = sealed.clone();
    moved.entries.insert("/elsewhere".to_owned(), sealed.entries["/key"].clone());
    assert!(moved.unseal("one").is_err());
    let mut opened = sealed;
    opened.unseal("one").expect("no error");
    assert_eq!(opened, overlay);
}

#[test]
fn the_files_of_a_closed_directory_are_private() {
    let files = [("keys/a/b", 0o644, ""), ("keys.txt", 0o644, ""), (".permissions", 0o644, "700 root:root keys")];
    let overlay = Overlay::from_directory(directory_with(&files).path()).expect("no error");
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
fn the_script_writes_any_name_and_content_and_nothing_if_it_is_truncated() {
    let dir = tempfile::tempdir().expect("no error");
    let path = format!("{}/it's $(here)/a b", dir.path().display());
    let content = b"END_\n$(exit 1)\0\xff".to_vec();
    let entry = Entry { mode: 0o751, owner: ROOT.to_owned(), content: Content::File(content.clone()) };
    // The rest of the script would configure this machine.
    let script = script::for_boot(&Files::from([(path.clone(), entry)]), None).replace("\nprepare_boot BOOT", "\n: ");
    let run = |script: &str| Command::new("sh").args(["-c", script]).output().expect("no error").status.success();
    assert!(!run(&script[..script.rfind('}').expect("no error")]) && !Path::new(&path).exists());
    assert!(run(&script));
    assert_eq!(fs::read(&path).expect("no error"), content);
    assert_eq!(fs::metadata(&path).expect("no error").permissions().mode() & 0o7777, 0o751);
}
