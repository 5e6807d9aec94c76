//! Tests that the files which not everyone may read leave the public image, and lose nothing on the way.

use std::collections::BTreeSet;
use std::ffi::OsStr;
use std::os::unix::ffi::OsStrExt;
use std::os::unix::fs::{PermissionsExt, chown};

use rand_chacha::ChaCha8Rng;
use rand_core::{Rng, SeedableRng};

use super::record::change;
use super::*;

/// Prints the types, modes, owners, times and contents of all that lies in a directory.
const LIST: &str = r"cd $1; find . -mindepth 1 -printf '%p %y %m %U:%G %l\0' | sort -z
    find . -type f -printf '%p %Ts\0' | sort -z; find . -type f -print0 | sort -z | xargs -0 sha256sum";
/// Names that mean something to a shell or to mksquashfs. Each also occurs as a pattern of another one.
const NAMES: [&[u8]; 18] = [
    b"a",
    b"b",
    b"*",
    b"?",
    b"[ab]",
    b"@(a|b)",
    b"a b",
    b" a",
    b"a ",
    b"#a",
    b".a",
    b"... a",
    b"\\a",
    b"a\nb",
    b"-a",
    b"it's",
    b"\xff\xfe",
    &[b'x'; 150],
];

fn pick<T: Clone>(random: &mut ChaCha8Rng, choices: &[T]) -> T {
    choices[random.next_u32() as usize % choices.len()].clone()
}

/// Adds random entries to a root, and returns the paths of the files that must be private.
fn add_random_entries(root: &Path, random: &mut ChaCha8Rng) -> BTreeSet<PathBuf> {
    // Each directory has whether its files can be private, and whether others cannot reach it.
    let places =
        [("", true), ("etc", true), ("usr/local", true), ("library", true), ("usr/share", false), ("boot", false)];
    let mut directories = Vec::from_iter(places.map(|(path, can_hide)| (PathBuf::from(path), can_hide, false)));
    directories.iter().for_each(|(path, ..)| fs::create_dir_all(root.join(path)).expect("our directory"));

    let mut private = BTreeSet::new();
    for number in 0..150 {
        let (parent, can_hide, is_closed) = pick(random, &directories);
        let path = parent.join(OsStr::from_bytes(pick(random, &NAMES)));
        let source = root.join(&path);
        if fs::symlink_metadata(&source).is_ok() {
            continue;
        }
        let mode = pick(random, &[0o644, 0o755, 0o711, 0o744, 0o600, 0o640, 0o4750, 0]);
        match random.next_u32() % 8 {
            0 => {
                symlink("/etc/a", source).expect("our directory");
                continue;
            }
            1 => fs::write(&source, "").expect("our directory"),
            2 | 3 => {
                fs::create_dir(&source).expect("our directory");
                directories.push((path, can_hide, is_closed || mode & 0o001 == 0));
            }
            _ => {
                fs::write(&source, format!("content {number}")).expect("our directory");
                if can_hide && (is_closed || mode & 0o004 == 0) {
                    private.insert(path);
                }
            }
        }
        chown(&source, Some(pick(random, &[0, 7, 3_000_000])), Some(pick(random, &[0, 8]))).expect("our file");
        fs::set_permissions(source, fs::Permissions::from_mode(mode)).expect("our file");
    }
    private
}

#[test]
fn the_public_image_has_no_private_file_and_equals_the_root_together_with_them() {
    if !can_build_as_root() {
        return;
    }
    for seed in 0..8 {
        let dir = workplace();
        let (root, node) = (dir.path().join("root"), dir.path().join("node"));
        let private = add_random_entries(&root, &mut ChaCha8Rng::seed_from_u64(seed));
        let image = import(&dir, "@root").expect("the import succeeds");

        let unpacked = Command::new("unsquashfs").arg("-d").arg(&node).arg(&image.rootfs).output().expect("it runs");
        assert!(unpacked.status.success(), "{unpacked:?}");
        assert!(private.iter().all(|path| !node.join(path).exists()), "seed {seed}");
        let archive = image.private_archive.expect("some files are private");
        let packed = PrivateFile::read_all(&archive).expect("a valid archive").into_iter().map(|file| file.path);
        assert!(packed.eq(private.iter().map(|path| Path::new("/").join(path))), "seed {seed}");

        fs::write(dir.path().join("private.tar"), archive).expect("our directory");
        output_of("cd $1; tar -C node -xpf private.tar", dir.path());
        assert_eq!(output_of(LIST, &node), output_of(LIST, &root), "seed {seed}");
    }
}

fn private_paths(dir: &TempDir, public: &[PathBuf]) -> String {
    let image = import_with(dir, "@root", &Choices { public, ..Choices::default() }).expect("the import succeeds");
    Vec::from_iter(image.private_paths.iter().map(|path| path.display().to_string())).join(" ")
}

#[test]
fn what_a_boot_needs_and_what_is_declared_stays_public_and_what_is_left_out_is_not_delivered() {
    if !can_build() {
        return;
    }
    let dir = workplace();
    change(
        &dir,
        "mkdir -p etc/warewulf; echo '/opt/*/*.log' >etc/warewulf/excludes
        for path in etc/shadow etc/nftables.conf etc/ssh/sshd_config etc/audit/rules.d/a usr/sbin/tool etc/ssh-agent/a \
            usr/local/bin/tool opt/app/a opt/app/a.log dev/.a var/lib/systemd/random-seed var/lib/collective-node/a
        do echo text | install -D -m 600 /dev/stdin $path; done",
    );
    assert_eq!(private_paths(&dir, &[]), "/etc/ssh-agent/a /opt/app/a /usr/local/bin/tool");
    assert_eq!(private_paths(&dir, &["/opt".into(), "usr/local/bin/tool".into()]), "/etc/ssh-agent/a");
}

#[test]
fn a_private_key_is_accepted_also_behind_a_link_and_no_private_setting_reaches_the_first_stage() {
    if !can_build() {
        return;
    }
    let dir = workplace();
    change(
        &dir,
        "mkdir -p etc/munge etc/modprobe.d opt; ln -s /opt/blob etc/munge/munge.key; echo 'options nic open=1' >etc/modprobe.d/a.conf
        umask 077; echo key >opt/blob; echo 'options nic hush=1' >etc/modprobe.d/b.conf",
    );
    let image = import(&dir, "@root").expect("the import succeeds");
    let first_stage = output_of("gzip -dc $1", &image.first_stage);
    assert!(image.has_private_munge_key && first_stage.contains("open=1") && !first_stage.contains("hush=1"));
}

#[test]
fn private_files_fill_their_limit_and_beyond_it_the_largest_directories_are_named() {
    if !can_build() {
        return;
    }
    let dir = workplace();
    change(
        &dir,
        "mkdir -p opt/app/lib/deep; umask 077; echo a >etc/a; truncate -s $((65536 * 1024 - 2560)) opt/app/lib/deep/b",
    );
    let archive = import(&dir, "@root").expect("the import succeeds").private_archive;
    assert_eq!(archive.map(|archive| archive.len()), Some(64 << 20));

    change(&dir, "echo >>opt/app/lib/deep/b");
    assert!(error_of(&dir, "@root").ends_with("most are in /opt/app/lib (64 MiB), /etc (1 MiB)"));
    assert_eq!(private_paths(&dir, &["/opt/app".into()]), "/etc/a");
}

#[test]
fn a_private_file_must_not_be_public_under_another_name() {
    if !can_build() {
        return;
    }
    let dir = workplace();
    change(
        &dir,
        "echo open >usr/open; mkdir -m 700 cache; ln usr/open cache; umask 077; echo text >etc/a; ln etc/a etc/b",
    );
    assert_eq!(private_paths(&dir, &[]), "/cache/open /etc/a /etc/b");

    change(&dir, "rm etc/b; ln etc/a usr/a");
    assert!(error_of(&dir, "@root").starts_with("the private file /etc/a is a hard link of /usr/a"));
    assert_eq!(private_paths(&dir, &["/etc/a".into()]), "/cache/open");
}

#[test]
fn a_program_with_capabilities_must_be_declared_public() {
    if !can_build_as_root() {
        return;
    }
    let dir = workplace();
    change(&dir, "umask 077; echo text >tool");
    let capabilities = [[1, 0, 0, 2], [1, 0, 0, 0], [0; 4], [0; 4], [0; 4]].concat();
    let flags = rustix::fs::XattrFlags::empty();
    rustix::fs::setxattr(dir.path().join("root/tool"), "security.capability", &capabilities, flags).expect("our file");
    assert!(error_of(&dir, "@root").ends_with("--public /tool"));
    assert_eq!(private_paths(&dir, &["/tool".into()]), "");
}

#[test]
fn an_image_is_unpacked_with_its_private_files_whatever_their_names_and_not_if_it_is_damaged() {
    if !can_build() {
        return;
    }
    let dir = workplace();
    change(
        &dir,
        r##"mkdir opt; echo open >opt/a; umask 077
        for name in '#a' ' a' 'opt/*' 'opt/[a]' 'opt/\a' "$(printf 'a\nb')"; do echo text >"$name"; done"##,
    );
    let image = import(&dir, "@root").expect("the import succeeds");
    let unpack = |rootfs: &Path, archive: Option<&[u8]>| {
        let place = tempdir().expect("a temporary directory");
        UnpackedImage::new(rootfs, archive, place.path())
            .map(|it| output_of("cd $1; find . -type f -printf '%m %p\\0' | sort -z", it.path()))
    };
    let archive = image.private_archive.as_deref().expect("some files are private");
    let public = unpack(&image.rootfs, None).expect("it is intact");
    assert!(public.contains(" ./opt/a\0") && !public.contains("600 "), "{public}");
    let whole = unpack(&image.rootfs, Some(archive)).expect("it is intact");
    assert_eq!(whole.matches("600 ").count(), 6, "{whole}");

    assert!(unpack(&image.rootfs, Some(&archive[..1024])).is_err());
    assert!(unpack(&image.kernel, None).is_err());
}
