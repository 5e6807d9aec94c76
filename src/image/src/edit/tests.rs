//! Tests what counts as a change of an image, and that an edit mixes none of its files with those of this machine.

use tempfile::{TempDir, tempdir};

use super::*;
use crate::tests::output_of;

/// Prints the types, modes, link targets and contents of all that lies in a root.
const LIST: &str = r"find . -printf '%p %y %m %l\n' | sort; find . -type f | sort | xargs cat";
const POLICY: &str = SERVICE_POLICY.0;

/// An unpacked image. Beside its root lies the file `outside`, which stands for one of this machine.
struct Bench {
    image: UnpackedImage,
    dir: TempDir,
}

impl Bench {
    fn new(setup: &str) -> Self {
        let dir = tempdir().expect("a temporary directory");
        let image = UnpackedImage { root: Root::new(dir.path().join("root")), dir: dir.path().to_owned() };
        let files = "mkdir -p etc opt/dir; echo own >etc/hosts; echo text >opt/file; echo outside >../outside";
        output_of(&format!("umask 022; mkdir $1; cd $1; {files}; {setup}"), image.path());
        Self { image, dir }
    }

    fn shell(&self, script: &str) -> String {
        output_of(&format!("cd $1; {script}"), self.image.path())
    }

    /// Runs a script in place of the sandbox, which would have a directory on /mnt/data.
    fn edit(&self, script: &str) -> Changes {
        let bind = Bind { source: self.dir.path().to_owned(), target: "/mnt/data".into() };
        let edit = self.image.edit(&[bind]).expect("our directory");
        self.wait_for_later_file_time();
        self.shell(script);
        edit.finish().expect("our directory")
    }

    /// A shell starts faster than a sandbox, and may do so within one tick of the file system's clock.
    fn wait_for_later_file_time(&self) {
        let probe = self.dir.path().join("probe");
        let now = || fs::write(&probe, "a").and_then(|()| probe.metadata()?.modified()).expect("our directory");
        let before = now();
        while now() == before {}
    }
}

#[test]
fn a_command_that_changes_nothing_leaves_the_image_as_it_was() {
    let bench = Bench::new("ln -s /run/resolved etc/resolv.conf");
    let before = bench.shell(LIST);
    for script in [
        "test -d mnt/data -a -k tmp -a -x usr/sbin/policy-rc.d; grep -qx own etc/hosts",
        ": >etc/temporary; rm etc/temporary",
    ] {
        assert_eq!(bench.edit(script), Changes { exist: false, edited_stand_ins: Vec::new() }, "{script}");
        assert_eq!(bench.shell(LIST), before, "{script}");
    }
    assert!(!bench.edit("echo text >tmp/file").exist, "an import leaves it out");
}

#[test]
fn each_kind_of_change_is_noticed() {
    let bench = Bench::new(":");
    for script in [
        "touch -r opt/file ../time; echo same >opt/file; touch -r ../time opt/file",
        "chmod 600 opt/file",
        "chmod 700 opt/dir",
        "mkdir opt/new",
        "ln -s missing opt/link",
        "rm opt/file",
        "echo text >mnt/file",
    ] {
        assert_eq!(bench.edit(script), Changes { exist: true, edited_stand_ins: Vec::new() }, "{script}");
    }
    assert_eq!(bench.shell("ls mnt"), "file\n", "a mount point stays only if it has files");
}

#[test]
fn only_the_lines_of_the_command_reach_the_file_behind_a_stand_in() {
    let own_policy = "mkdir -p usr/sbin; echo own >usr/sbin/policy-rc.d; chmod 750 usr/sbin/policy-rc.d";
    for (setup, script, path, expected) in [
        (":", "echo new >>etc/hosts", "/etc/hosts", "own\nnew\n644\n"),
        (":", "sed -i s/^own$/edited/ etc/hosts", "/etc/hosts", "edited\n644\n"),
        (":", "echo new >>usr/sbin/policy-rc.d", POLICY, "new\n644\n"),
        (own_policy, "echo new >>usr/sbin/policy-rc.d", POLICY, "own\nnew\n750\n"),
    ] {
        let bench = Bench::new(setup);
        assert_eq!(bench.edit(script), Changes { exist: true, edited_stand_ins: Vec::new() }, "{script}");
        assert_eq!(bench.shell(&format!("cat .{path}; stat -c %a .{path}")), expected, "{setup}; {script}");
    }
}

#[test]
fn a_stand_in_that_was_rewritten_stays_and_one_that_was_deleted_does_not_return() {
    let bench = Bench::new(":");
    assert_eq!(bench.edit("echo new >etc/hosts").edited_stand_ins, [Path::new("/etc/hosts")]);
    assert_eq!(bench.shell("cat etc/hosts"), "new\n");
    assert_eq!(bench.edit("rm etc/hosts"), Changes { exist: true, edited_stand_ins: Vec::new() });
    assert_eq!(bench.shell("ls etc"), "");
}

#[test]
fn a_link_in_place_of_a_file_is_neither_read_nor_written_through() {
    let bench = Bench::new("ln -sf $PWD/../outside etc/hosts");
    assert_eq!(bench.edit("echo new >>etc/hosts").edited_stand_ins, [Path::new("/etc/hosts")]);
    assert_eq!(bench.shell("cat ../outside; sed -n /^outside$/p etc/hosts"), "outside\n");

    let bench = Bench::new(":");
    let changes = bench.edit("cat etc/hosts ../outside >../longer; ln -sf $PWD/../longer etc/hosts");
    assert_eq!(changes.edited_stand_ins, [Path::new("/etc/hosts")]);
    assert!(bench.image.path().join("etc/hosts").is_symlink());
}

#[test]
fn nothing_is_removed_behind_a_link_that_has_replaced_a_directory() {
    let bench = Bench::new(":");
    bench.edit("for dir in mnt usr; do mv $dir ..; ln -s $PWD/../$dir .; done");
    assert_eq!(bench.shell("cd ..; find mnt usr | xargs"), "mnt mnt/data usr usr/sbin usr/sbin/policy-rc.d\n");
}

#[test]
fn a_mount_point_behind_a_link_is_created_inside_the_image() {
    let bench = Bench::new("ln -s /opt/dir mnt");
    let bind = Bind { source: bench.dir.path().to_owned(), target: "/mnt/data".into() };
    let edit = bench.image.edit(&[bind]).expect("our directory");
    assert_eq!(edit.binds[0].target, Path::new("/opt/dir/data"));
    assert!(bench.image.path().join("opt/dir/data").is_dir());
}
