//! Tests which files become private, which are searched for secrets, and which modes they get. These need no programs.

use rustix::fs::{XattrFlags, getxattr, setxattr};

use super::*;
use crate::survey::Survey;

/// Shell functions that write a file with a mode, and create its parents.
const FUNCTIONS: &str = r#"put() { mkdir -p "./$(dirname $2)"; echo "${3-text}" >$2; chmod $1 $2; }
    key() { put $1 $2 '-----BEGIN PRIVATE KEY-----'; }"#;

fn root_with(script: &str) -> (TempDir, Root) {
    let dir = tempdir().expect("a temporary directory");
    output_of(&format!("cd $1; umask 022; {FUNCTIONS}; {script}"), dir.path());
    let root = Root::new(dir.path().to_owned());
    (dir, root)
}

/// Returns the private files of a root, and those for which it is refused. `/srv/open` is declared public.
fn private_and_refused(script: &str) -> [String; 2] {
    let (_dir, root) = root_with(script);
    let survey = Survey::of(&root, &["/srv/open".into()]).expect("a readable root");
    let private = Vec::from_iter(survey.private.keys().map(|path| path.display().to_string()));
    [private.join(" "), Vec::from_iter(survey.secrets.into_keys()).join(" ")]
}

/// Gives a file an ACL with which one more user may read and write, and its group may only read.
fn add_acl(path: &Path, attribute: &str) -> bool {
    // Each entry has a tag, permissions and an ID; see `posix_acl_xattr.h`.
    let entry = |tag: u8, rights: u8| [[tag, 0, rights, 0], rustix::process::geteuid().as_raw().to_le_bytes()].concat();
    let acl = [vec![2, 0, 0, 0], entry(1, 7), entry(2, 6), entry(4, 4), entry(16, 6), entry(32, 0)].concat();
    let is_set = setxattr(path, attribute, &acl, XattrFlags::empty()).is_ok();
    if !is_set {
        test_support::skip("the file system has no ACLs");
    }
    is_set
}

#[test]
fn a_file_is_private_if_others_cannot_read_it_or_cannot_enter_one_of_its_parents() {
    let script = "put 604 open; put 640 group; put 601 program; put 600 empty; : >empty
        for mode in 700 744 711; do put 644 $mode/file; put 644 $mode/sub/file; ln -s file $mode/link; chmod $mode $mode; done";
    assert_eq!(private_and_refused(script), ["700/file 700/sub/file 744/file 744/sub/file group program", ""]);
}

#[test]
fn a_hidden_file_stays_public_only_if_a_boot_needs_it_or_the_user_has_declared_it() {
    let script = "for path in etc/shadow etc/ssh/a etc/nftables.conf usr/lib/a usr/locale/a srv/open/a \
        etc/ssh-agent/a opt/usr/a srv/opened usr/local/a tmp/a; do put 600 $path; done";
    assert_eq!(private_and_refused(script), ["etc/ssh-agent/a opt/usr/a srv/opened usr/local/a", ""]);
}

#[test]
fn a_key_is_refused_unless_it_is_private_declared_left_out_or_a_readable_file_of_a_package() {
    let script = "key 644 etc/a; key 600 etc/b; key 644 srv/open/a; key 644 tmp/a
        key 644 usr/share/a; key 600 usr/share/b; key 600 usr/share/doc/a; key 644 usr/local/a";
    assert_eq!(private_and_refused(script), ["etc/b", "/etc/a /usr/local/a /usr/share/b /usr/share/doc/a"]);
}

#[test]
fn a_link_with_the_name_of_a_key_is_refused_if_its_target_is_public() {
    for (link, mode, expected) in [
        ("etc/munge.key", 644, ["", "/etc/munge.key"]),
        ("etc/munge.key", 600, ["blob", ""]),
        ("etc/other", 644, ["", ""]),
        ("usr/share/doc/munge.key", 644, ["", ""]),
        ("srv/open/munge.key", 644, ["", ""]),
    ] {
        let script = format!("put {mode} blob; mkdir -p $(dirname {link}); ln -s /blob {link}");
        assert_eq!(private_and_refused(&script), expected, "{link} {mode}");
    }
}

#[test]
fn a_private_file_is_refused_if_a_hard_link_to_it_must_stay_public() {
    for (script, is_refused) in [
        ("put 600 usr/a; ln usr/a a", true),
        ("put 600 usr/a; ln usr/a usr/b; put 600 a", false),
        ("put 644 etc/a; mkdir -m 700 cache; ln etc/a cache", false),
    ] {
        let (_dir, root) = root_with(script);
        assert_eq!(Survey::of(&root, &[]).is_err(), is_refused, "{script}");
    }
}

#[test]
fn the_mask_of_an_acl_does_not_become_the_rights_of_the_group_in_private_or_public_files() {
    let (dir, root) = root_with("put 600 etc/key; put 2660 etc/plain; put 600 usr/tool");
    if !["etc/key", "usr/tool"].iter().all(|path| add_acl(&dir.path().join(path), "system.posix_acl_access")) {
        return;
    }
    let survey = Survey::of(&root, &[]).expect("a readable root");
    let public = Vec::from_iter(survey.modes.iter().map(|it| (it.path.as_path(), it.mode)));
    assert_eq!(public, [(Path::new("usr/tool"), 0o740)]);

    let archive = crate::private::pack(&root, &survey.private).expect("readable files");
    let files = PrivateFile::read_all(&archive).expect("a valid archive");
    assert_eq!(Vec::from_iter(files.iter().map(|it| it.mode)), [0o740, 0o2660]);
    for file in files {
        let source = root.resolve(&file.path).and_then(|path| path.metadata().ok()).expect("the file exists");
        assert_eq!((file.uid, file.gid), (source.uid().into(), source.gid().into()));
        assert_eq!((i64::try_from(file.modified_secs), &file.content[..]), (Ok(source.mtime()), &b"text\n"[..]));
    }
}

#[test]
fn long_names_count_towards_the_limit_of_private_files() {
    let name = "n".repeat(101);
    let (_dir, root) = root_with(&format!("umask 077; truncate -s $((65536 * 1024 - 2048)) {name}"));
    let files = Survey::of(&root, &[]).expect("a readable root").private;
    assert!(matches!(crate::private::pack(&root, &files), Err(Error::PrivateFilesTooLarge(_))));
}

#[test]
fn a_work_directory_is_closed_to_others_and_inherits_no_default_acl() {
    let parent = tempdir().expect("a temporary directory");
    if !add_acl(parent.path(), "system.posix_acl_default") {
        return;
    }
    let dir = WorkDir::create(parent.path()).expect("our directory");
    assert_eq!(dir.path().metadata().expect("it exists").mode() & 0o077, 0);
    assert!(getxattr(dir.path(), "system.posix_acl_default", &mut [0_u8; 0]).is_err());
}
