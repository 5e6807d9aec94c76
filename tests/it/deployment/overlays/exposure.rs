//! Tests that new images and overlays publish no secret.

use super::*;

const KEY: &str = "-----BEGIN PRIVATE KEY-----\n";

fn write(dir: &Path, path: &str, text: &str) {
    fs::create_dir_all(dir.join(path).parent().expect("a directory")).expect("our directory");
    fs::write(dir.join(path), text).expect("our directory");
}

#[test]
fn a_key_is_refused_in_an_image_and_in_its_overlay_until_it_is_declared_public() {
    let Some(rack) = Rack::start() else { return };
    let member = &rack.member;
    let home = member.home().display();
    write(member.home(), "root/etc/ssl/snakeoil.key", KEY);
    write(member.home(), "site/etc/test.pem", KEY);
    let before = ok(member, "os show compute");

    let import = format!("os import compute {home}/root --busybox {home}/root/usr/bin/busybox --overlay {home}/site");
    assert!(refuses(member, &import, 65).contains("--public /etc/test.pem"));
    let import = format!("{import} --public etc/test.pem");
    assert!(refuses(member, &import, 65).contains("--public /etc/ssl/snakeoil.key"));
    assert_eq!(ok(member, "os show compute"), before);
    ok(member, &format!("{import} --public /etc/ssl/snakeoil.key"));

    // The declaration is part of the overlay, and so of its export.
    refuses(member, &format!("os overlay compute {home}/site"), 65);
    ok(member, &format!("os overlay compute --export {home}/exported"));
    assert!(ok(member, &format!("os overlay compute {home}/exported")).contains("unchanged"));
    assert!(!member.run(&["deploy", "n1", "compute", "--prepare"]).stderr.contains("test.pem"));
}

#[test]
fn private_lines_are_refused_for_a_readable_file_but_not_for_the_accounts() {
    let Some(rack) = Rack::start() else { return };
    let member = &rack.member;
    let dir = member.home().join("site");
    let store = format!("os overlay site {} --create", dir.display());
    write(&dir, "etc/fstab.append", "//nas/x /mnt/x cifs credentials=/etc/nas 0 0");
    write(&dir, "etc/passwd.append", "ann:x:900:9::/:/bin/sh");

    write(&dir, ".permissions", "600 root:root etc/fstab.append");
    assert!(refuses(member, &store, 65).contains("private lines for /etc/fstab"));
    write(&dir, ".permissions", "600 root:root etc/passwd.append");
    ok(member, &store);
}
