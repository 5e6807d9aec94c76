use std::fs;
use std::os::unix::fs::PermissionsExt;

use super::*;

/// Returns an overlay of public files.
pub(super) fn overlay_of(texts: &[(&str, &str)]) -> Overlay {
    let entries = texts.iter().map(|(path, text)| ((*path).to_owned(), Entry::file((*text).to_owned()))).collect();
    Overlay { entries, ..Overlay::default() }
}

fn target() -> Target<'static> {
    let node = NodeName::new("n1").expect("a name");
    let settings = collective_api::BootSettings::default();
    let input = TemplateInput { node, settings, variables: serde_json::json!({}), inventory: None };
    Target { input, hosts: &[], trusted: &[], inventory: None, boot_hwaddr: None, awaits_munge_key: false }
}

fn rendered(overlay: &Overlay, are_private: bool) -> Files {
    overlay
        .rendered(are_private, &target(), |templates, _| Ok(templates.clone()), &mut Vec::new())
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
fn the_stricter_of_a_mode_and_its_line_decides_whether_a_file_is_private() {
    let lines = "644 a:b closed\n640 a:b listed\n755 a:b script\n755 a:b dir\n644 a:b dir/file";
    let files = [("closed", 0o600, ""), ("listed", 0o644, ""), ("script", 0o644, ""), ("dir/file", 0o644, "")];
    let dir = directory_with(&files);
    fs::write(dir.path().join(".permissions"), lines).expect("the file is written");
    fs::set_permissions(dir.path().join("dir"), fs::Permissions::from_mode(0o700)).expect("the mode is set");
    let entries = Overlay::from_directory(dir.path()).expect("a valid overlay").entries;
    let modes = ["/closed", "/listed", "/script", "/dir", "/dir/file"].map(|path| entries[path].mode);
    assert_eq!(modes, [0o600, 0o640, 0o755, 0o755, 0o640]);
}

#[test]
fn a_secret_counts_as_public_unless_its_file_is_private_or_declared_harmless() {
    let key = "-----BEGIN PRIVATE KEY-----";
    let dir = directory_with(&[
        ("closed", 0o640, key),
        ("listed", 0o644, key),
        ("munge.key", 0o644, "no header"),
        ("passwd.append", 0o644, "ann:$6$a$b:1:1::/:"),
        ("test.pem.j2", 0o644, key),
        (".permissions", 0o644, "public listed\r\n644 root:root munge.key"),
    ]);
    let mut overlay = Overlay::from_directory(dir.path()).expect("a valid overlay");
    assert_eq!(Vec::from_iter(overlay.public_secrets().into_keys()), ["/munge.key", "/passwd.append", "/test.pem"]);

    overlay.declare_public(&["closed".into(), "test.pem.j2".into(), "/passwd.append".into()]);
    assert!(overlay.entries["/closed"].is_private());
    let stored = Overlay::from_reader(&overlay.into_stored("key")[..]).expect("a valid overlay");
    assert_eq!(Vec::from_iter(Overlay::combine([stored]).public_secrets().into_keys()), ["/munge.key"]);
}

#[test]
fn private_lines_are_exposed_if_their_file_is_known_to_be_readable_and_has_no_accounts() {
    let dir = directory_with(&[
        ("etc/environment.append", 0o600, ""),
        ("etc/fstab.append", 0o600, "//nas/x /mnt/x cifs password=x"),
        ("etc/group", 0o644, "x"),
        ("etc/group.append", 0o600, "x"),
        ("etc/hosts.append", 0o644, "x"),
        ("etc/passwd.append", 0o600, "x"),
        ("etc/profile", 0o600, "x"),
        ("etc/profile.append", 0o600, "x"),
        ("etc/shadow.append", 0o600, "x"),
        ("opt/open", 0o644, "x"),
        ("opt/open.append.j2", 0o600, "x"),
        ("opt/unknown.append", 0o600, "x"),
    ]);
    let overlay = Overlay::from_directory(dir.path()).expect("a valid overlay");
    assert_eq!(Vec::from_iter(overlay.readable_files_with_private_lines()), ["/etc/fstab", "/opt/open"]);
}

#[test]
fn the_mask_of_an_acl_is_not_taken_for_the_rights_of_the_group() {
    test_support::require!("setfacl");
    let dir = directory_with(&[("key", 0o640, "")]);
    let setfacl = std::process::Command::new("setfacl").args(["-m", "u:9:rwx", "key"]).current_dir(&dir).status();
    assert!(setfacl.expect("it runs").success());
    assert_eq!(Overlay::from_directory(dir.path()).expect("a valid overlay").entries["/key"].mode, 0o640);
}

#[test]
fn a_wrong_directory_is_refused_with_the_cause() {
    let large = "x".repeat(9 << 20);
    for (files, cause) in [
        (&[("a", 0o644, ""), ("a.j2", 0o644, "")][..], "both /a and /a.j2"),
        (&[("a", 0o644, ""), (".permissions", 0o644, "if-new 600 root:root a")], "only to directories"),
        (&[(".permissions", 0o644, "\n400 root:root typo")], "line 2: the overlay has no /typo"),
        (&[("a", 0o644, ""), (".permissions", 0o644, "rw root:root a")], "line 1: expected MODE"),
        (&[(".permissions", 0o644, "public typo")], "line 1: the overlay has no /typo"),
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

fn sealed(overlay: Overlay) -> Overlay {
    Overlay::from_reader(&overlay.into_stored("key")[..]).expect("a valid overlay")
}

#[test]
fn a_private_file_is_never_rendered_with_the_public_ones_or_while_it_is_encrypted() {
    let dir = directory_with(&[("key.j2", 0o600, "hush"), ("motd.j2", 0o644, "hello")]);
    let overlay = Overlay::from_directory(dir.path()).expect("a valid overlay");
    assert_eq!(Vec::from_iter(overlay.templates(false).into_keys()), ["/motd.j2"]);
    assert_eq!(Vec::from_iter(rendered(&overlay, false).into_keys()), ["/motd"]);
    let private = |overlay: &Overlay| overlay.private_files(&target(), |texts, _| Ok(texts.clone())).expect("files");
    assert_eq!(Vec::from_iter(private(&overlay).into_keys()), ["/key"]);
    assert!(private(&sealed(overlay)).is_empty());
}

#[test]
fn backups_of_shadow_files_and_old_passwords_are_private_but_a_link_is_not() {
    let mut overlay = overlay_of(&[("/etc/shadow-", ""), ("/etc/security/opasswd", ""), ("/etc/shadow", "")]);
    overlay.entries.get_mut("/etc/shadow").expect("the entry").content = Content::Link("/local/shadow".to_owned());
    assert_eq!(Vec::from_iter(rendered(&overlay, false).into_keys()), ["/etc/shadow"]);
}

#[test]
fn account_ids_are_compared_within_one_file_unless_it_is_encrypted() {
    let conflicts = |overlay: &Overlay| overlay.id_conflicts("/etc/group", &BTreeMap::new());
    let expected = ["/etc/group: b and a both have the GID 7"];
    let mut overlay = overlay_of(&[("/etc/group", "a:x:7:\nb:x:7:"), ("/etc/passwd", "c:x:7:7")]);
    assert_eq!(conflicts(&sealed(overlay.clone())), expected);
    overlay.entries.get_mut("/etc/group").expect("the entry").mode = 0o600;
    assert_eq!(conflicts(&overlay), expected);
    overlay.is_sealed = true;
    assert!(conflicts(&overlay).is_empty());
}

#[test]
fn a_sync_without_files_withdraws_none() {
    let delivery = |public| script::for_delivery(script::Delivery { public, ..Default::default() }, "key", None);
    let pruning = script::Delivery { prunes: true, ..Default::default() };
    assert_eq!(script::for_delivery(pruning, "key", None), delivery(None));
}

#[test]
fn a_sync_leaves_the_network_settings_of_a_running_node_alone() {
    let mut files = overlay_of(&[("/etc/motd", "hello")]).entries;
    let delivery =
        |files| script::for_delivery(script::Delivery { public: Some(files), ..Default::default() }, "key", None);
    let without_network = delivery(files.clone());
    files.insert("/etc/udev/rules.d/60-collective-infiniband.rules".to_owned(), Entry::file(String::new()));
    assert_eq!(delivery(files), without_network);
}

#[test]
fn a_delivery_sets_or_withdraws_the_root_password_only_on_request() {
    for (hash, withdraws_root_password) in [(None, false), (None, true), (Some("$6$hash"), false)] {
        let delivery = script::Delivery { private: Some(Files::new()), withdraws_root_password, ..Default::default() };
        let secrets =
            script::HostCredentials { host_certificate: String::new(), root_password: hash.map(str::to_owned) };
        let text = script::for_delivery(delivery, "key", Some(&secrets));
        assert_eq!(text.contains("record_root_password '$6$hash'"), hash.is_some());
        assert_eq!(text.contains("'$6$hash' | chpasswd -e"), hash.is_some());
        assert_eq!(text.contains("\nwithdraw_root_password\n"), withdraws_root_password);
    }
}

#[test]
fn only_a_delivery_with_credentials_marks_the_secrets_as_present() {
    let secrets = script::HostCredentials { host_certificate: String::new(), root_password: None };
    for secrets in [None, Some(&secrets)] {
        let text = script::for_delivery(script::Delivery::default(), "key", secrets);
        assert_eq!(text.contains("\nwrite_text /var/lib/collective-node/secrets-arrived "), secrets.is_some());
    }
}

#[test]
fn munge_awaits_the_secrets_if_the_key_that_applies_is_private() {
    for (mode_in_overlay, is_private_in_image, awaits) in
        [(None, false, false), (None, true, true), (Some(0o400), false, true), (Some(0o644), true, false)]
    {
        let key = mode_in_overlay.map(|mode| Entry { mode, ..Entry::file(String::new()) });
        let entries = key.into_iter().map(|key| (collective_image::MUNGE_KEY.to_owned(), key)).collect();
        let target = Target { awaits_munge_key: is_private_in_image, ..target() };
        let files = builtin::files(&target, &Overlay { entries, ..Overlay::default() });
        assert_eq!(files.keys().any(|path| path.contains("munge.service.d")), awaits, "{mode_in_overlay:?}");
    }
}

#[test]
fn only_the_marker_shows_that_a_node_has_the_private_files_of_its_image() {
    let lacks = |output: &str| script::lacks_image_files(|_| Ok::<_, ()>(output.to_owned()));
    assert_eq!([lacks(""), lacks("Welcome\n")], [Ok(true); 2]);
    assert_eq!(lacks("Welcome\n/var/lib/collective-node/image-files-arrived\nBye\n"), Ok(false));
    assert_eq!(script::lacks_image_files(|_| Err("no login")), Err("no login"));
}

#[test]
fn a_dry_run_names_the_private_files_of_an_image_without_their_contents() {
    let (path, content) = ("/etc/site.key".into(), b"hush-1".to_vec());
    let file = collective_image::PrivateFile { path, mode: 0o600, uid: 0, gid: 0, modified_secs: 0, content };
    let text = script::for_dry_run(script::Delivery { image_files: vec![file], ..Default::default() });
    assert!(text.contains("/etc/site.key") && !text.contains(&BASE64.encode(b"hush-1")));
}
