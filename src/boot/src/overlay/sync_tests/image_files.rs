//! Tests that a node gets the private files of its image once, and beneath its overlays.

use std::ffi::OsStr;
use std::os::unix::ffi::OsStrExt;
use std::os::unix::fs::{MetadataExt, PermissionsExt};

use collective_image::PrivateFile;

use super::super::script::lacks_image_files;
use super::*;

fn private_file(path: &[u8], text: &str) -> PrivateFile {
    let path = OsStr::from_bytes(path).into();
    PrivateFile { path, mode: 0o640, uid: 0, gid: 0, modified_secs: 1_000, content: text.into() }
}

/// Boots a node whose image has these private files.
fn boot(image_files: &[PrivateFile], overlay: &Files) -> Node {
    let node = Node::unbooted();
    let mut delivery = delivery(overlay, false);
    node.run_first_stage(&delivery.public.take().expect("it has both parts"));
    node.deliver(Delivery { is_for_boot: true, image_files: image_files.to_vec(), ..delivery });
    node
}

fn lacks_them(node: &Node) -> bool {
    lacks_image_files(|script| Ok::<_, ()>(node.run(script))).expect("the script runs")
}

#[test]
fn each_file_arrives_exactly_as_it_is_and_no_later_sync_touches_it() {
    if !can_run() {
        return;
    }
    let names: [&[u8]; 6] =
        [b"/etc/sudoers", b"/opt/it's $a *", b"/opt/a\\n", b"/opt/a\n", b"/opt/\xff7", b"/opt/new/a"];
    let image_files = names.map(|name| PrivateFile { mode: 0o4750, uid: 7, gid: 8, ..private_file(name, "\0END_\n") });
    assert!(lacks_them(&Node::boot(&Files::new())));
    let node = boot(&image_files, &Files::new());
    for file in &image_files {
        let path = node.root.path().join(file.path.strip_prefix("/").expect("an absolute path"));
        let found = fs::metadata(&path).expect("it has arrived");
        assert_eq!((found.mode() & 0o7777, found.uid(), found.gid(), found.mtime()), (0o4750, 7, 8, 1_000));
        assert_eq!(fs::read(path).expect("it has arrived"), file.content);
    }

    assert!(!lacks_them(&node));
    node.run("echo edited >/etc/sudoers; rm /opt/new/a");
    assert_eq!(node.deliver(Delivery { image_files: image_files.to_vec(), ..delivery(&Files::new(), true) }), "");
    assert_eq!([node.text("etc/sudoers"), node.text("opt/new/a")], ["edited\n", "absent"]);
}

#[test]
fn a_late_delivery_gives_the_same_files_as_an_image_that_had_them_from_the_start() {
    if !can_run() {
        return;
    }
    let paths =
        ["/etc/created", "/etc/sudoers.d/it's 100%", "/root/.ssh/authorized_keys", "/etc/chrony.collective.conf"];
    let image_files = paths.map(|path| private_file(path.as_bytes(), "of the image\n"));
    for seed in 0..4 {
        let mut overlay = random_overlay(&mut ChaCha8Rng::seed_from_u64(seed));
        overlay.retain(|path, entry| !(path.ends_with(".append") && entry.is_private()));
        let expected = Node::unbooted();
        expected.run("mkdir -m 700 /root/.ssh");
        for path in paths.map(|path| expected.root.path().join(&path[1..])) {
            fs::write(&path, "of the image\n").expect("our directory");
            fs::set_permissions(path, fs::Permissions::from_mode(0o640)).expect("our file");
        }
        expected.run_first_stage(&delivery(&overlay, false).public.expect("it has both parts"));
        expected.deliver(Delivery { public: None, ..delivery(&overlay, false) });

        let node = boot(&image_files, &overlay);
        assert_eq!(node.run(LIST), expected.run(LIST), "seed {seed}");
        assert_eq!(node.prune(&Files::new()), expected.prune(&Files::new()), "seed {seed}");
        assert_eq!(node.run(LIST), expected.run(LIST), "seed {seed}, pruned");
    }
}

#[test]
fn overlays_replace_and_extend_the_files_and_the_members_keep_their_login() {
    if !can_run() {
        return;
    }
    let paths = ["/etc/a", "/etc/b", "/etc/c", "/root/.ssh/authorized_keys"];
    let overlay = files(&[("/etc/a", "public\n"), ("!/etc/b", "private\n"), ("/etc/c.append", "more\n")]);
    let node = boot(&paths.map(|path| private_file(path.as_bytes(), "image\n")), &overlay);
    let texts = || paths.map(|path| node.text(&path[1..]));
    let keys = format!("image\ncert-authority {AUTHORITY} collective-ca\n");
    assert_eq!(texts(), ["public\n", "private\n", "image\nmore\n", &keys]);
    node.prune(&Files::new());
    assert_eq!(texts(), ["image\n", "image\n", "image\n", &keys]);
}
