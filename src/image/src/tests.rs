mod disks;
mod private;
mod record;
mod sandbox;
mod secrets;
mod survey;

use std::fs;
use std::os::unix::fs::{MetadataExt, symlink};
use std::process::Command;

use aws_lc_rs::digest::{SHA256, digest};
use data_encoding::HEXLOWER;
use tar::{Builder, EntryType, Header};
use tempfile::{TempDir, tempdir};

use super::root::Root;
use super::unpack::{Budget, Kind, unpack};
use super::*;

/// Returns a tar file of entries such as `etc/motd=text`, `etc/`, `link->target` and `link=>target`.
fn tar_of(entries: &[&str]) -> Vec<u8> {
    let mut builder = Builder::new(Vec::new());
    entries.iter().for_each(|entry| append(&mut builder, entry));
    builder.into_inner().expect("the tar file is complete")
}

fn append(builder: &mut Builder<Vec<u8>>, entry: &str) {
    let (kind, path, link, text) = match (entry.split_once("->"), entry.split_once("=>"), entry.split_once('=')) {
        (Some((path, link)), ..) => (EntryType::Symlink, path, link, ""),
        (_, Some((path, link)), _) => (EntryType::Link, path, link, ""),
        (.., Some((path, text))) => (EntryType::Regular, path, "", text),
        _ => (EntryType::Directory, entry, "", ""),
    };
    // The setters refuse the paths that some tests need.
    let mut header = Header::new_ustar();
    header.as_old_mut().name[..path.len()].copy_from_slice(path.as_bytes());
    header.as_old_mut().linkname[..link.len()].copy_from_slice(link.as_bytes());
    header.set_entry_type(kind);
    header.set_mode(0o4755);
    header.set_uid(7);
    header.set_gid(8);
    header.set_size(text.len() as u64);
    header.set_cksum();
    builder.append(&header, text.as_bytes()).expect("the tar file is written");
}

fn apply(dir: &TempDir, kind: Kind, tar: &[u8]) -> Result<(), Error> {
    fs::create_dir_all(dir.path().join("root")).expect("the directory is created");
    fs::write(dir.path().join("tar"), tar).expect("the file is written");
    unpack(&dir.path().join("tar"), kind, &Root::new(dir.path().join("root")), &mut Budget::new(None), &|_| {})
        .map(drop)
}

#[test]
fn a_source_is_unpacked_only_within_its_limits_of_size_and_time() {
    let dir = tempdir().expect("a temporary directory");
    fs::write(dir.path().join("tar"), tar_of(&["a=1", "b=2"])).expect("the file is written");
    let root = Root::new(dir.path().to_owned());
    let within = |mut budget| unpack(&dir.path().join("tar"), Kind::Whole, &root, &mut budget, &|_| {});
    assert!(matches!(within(Budget::new(Some(Instant::now()))), Err(Error::TimedOut)));
    assert!(matches!(within(Budget { bytes: 5_000, deadline: None }), Err(Error::BadImage(_))));
    assert_eq!(files_in(dir.path()), "a tar");
}

pub(crate) fn output_of(script: &str, argument: &Path) -> String {
    let output = Command::new("sh").args(["-ec", script, "sh"]).arg(argument).output().expect("the program runs");
    assert!(output.status.success(), "{output:?}");
    String::from_utf8_lossy(&output.stdout).into_owned()
}

fn files_in(dir: &Path) -> String {
    output_of("cd $1; find . -type f | cut -c 3- | sort | xargs", dir).trim().to_owned()
}

/// Returns whether a directory can be imported, which needs no root.
fn can_build() -> bool {
    !test_support::lacks("mksquashfs")
}

fn can_build_as_root() -> bool {
    if !rustix::process::geteuid().is_root() {
        test_support::skip("only root can set the owners and capabilities of files");
        return false;
    }
    can_build()
}

/// Returns a directory with a root file system in `root`, and an empty `tmp`.
fn workplace() -> TempDir {
    let dir = tempdir().expect("a temporary directory");
    test_support::write_root_file_system(&dir.path().join("root"));
    fs::copy(dir.path().join("root/usr/bin/busybox"), dir.path().join("busybox")).expect("the file is copied");
    fs::create_dir(dir.path().join("tmp")).expect("the directory is created");
    dir
}

fn import(dir: &TempDir, source: &str) -> Result<Image, Error> {
    import_with(dir, source, &Choices::default())
}

/// The options of an import that select something.
#[derive(Default)]
struct Choices<'a> {
    architecture: Option<Architecture>,
    kernel: Option<&'a str>,
    drivers: &'a [String],
    public: &'a [PathBuf],
}

fn import_with(dir: &TempDir, source: &str, choices: &Choices<'_>) -> Result<Image, Error> {
    let options = Options {
        architecture: choices.architecture,
        kernel: choices.kernel,
        drivers: choices.drivers,
        public: choices.public,
        source: &source.replace('@', &format!("{}/", dir.path().display())),
        is_insecure: false,
        busybox: Some(&dir.path().join("busybox")),
        temporary_dir: &dir.path().join("tmp"),
        deadline: None,
    };
    build(options, &|_, percent| assert!(percent <= 100))
}

fn error_of(dir: &TempDir, source: &str) -> String {
    let error = import(dir, source).expect_err("it is refused").to_string();
    assert_eq!(
        fs::read_dir(dir.path().join("tmp")).expect("a readable directory").count(),
        0,
        "a failed import leaves nothing"
    );
    error
}

#[test]
fn a_whiteout_deletes_only_the_files_of_lower_layers() {
    let dir = tempdir().expect("a temporary directory");
    apply(&dir, Kind::Layer, &tar_of(&["a/old=", "a/sub/old=", "b/gone=", "b/kept=", "c/d/gone=", "e/f="]))
        .expect("the layer is applied");
    let upper = ["a/sub/new=", "a/.wh..wh..opq=", "a/later=", "b/.wh.gone=", ".wh.c=", "e=now a file", "g=", ".wh.g="];
    apply(&dir, Kind::Layer, &tar_of(&upper)).expect("the layer is applied");
    assert_eq!(files_in(&dir.path().join("root")), "a/later a/sub/new b/kept e g");
}

#[test]
fn a_whiteout_without_a_file_name_is_refused_and_deletes_nothing() {
    for whiteout in ["a/b/.wh.=", "a/b/.wh..=", "a/b/.wh...="] {
        let dir = tempdir().expect("a temporary directory");
        apply(&dir, Kind::Layer, &tar_of(&["a/b/kept="])).expect("the layer is applied");
        assert!(apply(&dir, Kind::Layer, &tar_of(&[whiteout])).is_err(), "{whiteout}");
        assert_eq!(files_in(&dir.path().join("root")), "a/b/kept", "{whiteout}");
    }
}

#[test]
fn no_entry_reaches_a_file_outside_of_the_root() {
    let dir = tempdir().expect("a temporary directory");
    let outside = dir.path().join("outside");
    fs::create_dir(&outside).expect("the directory is created");
    fs::write(outside.join("file"), "untouched").expect("the file is written");
    let absolute = format!("link->{}", outside.display());
    let to_file = format!("link->{}/file", outside.display());
    for entries in [
        &["../outside/file=x"][..],
        &[&absolute, "link/file=x"],
        &["link->../outside", "link/file=x"],
        &[&to_file, "link=x"],
        &["hard=>../outside/file", "hard=x"],
        &[&absolute, "link/.wh.file="],
        &[&absolute, "link/.wh..wh..opq="],
        &[".wh...="],
        &["a/kept=", "a/.wh..="],
        &["link->link", "link/file=x"],
    ] {
        // Each is either refused or kept inside.
        let _ = apply(&dir, Kind::Layer, &tar_of(entries));
        assert_eq!(fs::read_to_string(outside.join("file")).expect("a readable file"), "untouched", "{entries:?}");
        assert_eq!(fs::metadata(outside.join("file")).expect("the file exists").nlink(), 1, "{entries:?}");
        fs::remove_dir_all(dir.path().join("root")).expect("the directory is removed");
    }
}

#[test]
fn owners_modes_and_capabilities_are_preserved() {
    if !can_build_as_root() {
        return;
    }
    // The bits of CAP_DAC_OVERRIDE and CAP_FOWNER make a line feed.
    let capabilities = [[1, 0, 0, 2], [b'\n', 0, 0, 0], [0; 4], [0; 4], [0; 4]].concat();
    let mut builder = Builder::new(Vec::new());
    builder
        .append_pax_extensions([("SCHILY.xattr.security.capability", &capabilities[..])])
        .expect("the tar file is written");
    append(&mut builder, "tool=text");
    append(&mut builder, "other=text");
    let dir = tempdir().expect("a temporary directory");
    apply(&dir, Kind::Whole, &builder.into_inner().expect("the tar file is complete")).expect("the layer is applied");

    let metadata = fs::metadata(dir.path().join("root/tool")).expect("the file exists");
    assert_eq!((metadata.uid(), metadata.gid(), metadata.mode() & 0o7777), (7, 8, 0o4755));
    let mut value = [0; 20];
    rustix::fs::getxattr(dir.path().join("root/tool"), "security.capability", &mut value)
        .expect("the attribute exists");
    assert_eq!(value[..], capabilities);
    assert!(rustix::fs::getxattr(dir.path().join("root/other"), "security.capability", &mut value).is_err());
}

#[test]
fn an_image_has_the_newest_kernel_and_the_network_drivers_with_their_firmware() {
    if !can_build() {
        return;
    }
    let dir = workplace();
    output_of("cd $1; mkdir etc/ssh; touch etc/ssh/ssh_host_rsa_key etc/ssh/sshd_config", &dir.path().join("root"));
    let image = import(&dir, "@root").expect("the import succeeds");
    assert_eq!(
        (&*image.record.kernel, &*fs::read_to_string(&image.kernel).expect("a readable file")),
        ("6.10", "new kernel")
    );
    let first_stage = output_of("gzip -dc $1", &image.first_stage);
    for name in ["ethernet/nic.ko\0", "lib/helper.ko\0", "lib/firmware/nic/blob.bin.xz\0"] {
        assert!(first_stage.contains(name), "{name}");
    }
    assert!(!first_stage.contains("card.ko") && !first_stage.contains("card.bin"));
    let listing = output_of("unsquashfs -l $1", &image.rootfs);
    assert!(listing.contains("sshd_config") && !listing.contains("ssh_host"), "{listing}");
    drop(image);
    assert_eq!(fs::read_dir(dir.path().join("tmp")).expect("a readable directory").count(), 0);
}

#[test]
fn an_incomplete_image_is_refused_with_the_missing_package() {
    for (path, package) in [
        ("usr/sbin/sshd", "openssh-server"),
        ("usr/sbin/init", "systemd-sysv"),
        ("usr/lib/modules", "linux-image"),
        ("usr/lib/modules/6.10/modules.dep", "kmod"),
    ] {
        let dir = workplace();
        output_of("rm -r $1", &dir.path().join("root").join(path));
        assert!(error_of(&dir, "@root").contains(package), "{path}");
    }
    // A link must not make a program of this machine count as the image's.
    let dir = workplace();
    fs::remove_file(dir.path().join("root/usr/sbin/sshd")).expect("the file is removed");
    symlink("/bin/sh", dir.path().join("root/usr/sbin/sshd")).expect("the link is created");
    assert!(error_of(&dir, "@root").contains("sshd"));
}

#[test]
fn a_tar_file_gives_the_same_image_in_any_compression_and_none_if_it_is_truncated() {
    if !can_build_as_root() {
        return;
    }
    let dir = workplace();
    output_of(
        "cd $1; tar -C root -b 1 -cf a.tar .; gzip <a.tar >b; head -c 5120 a.tar >cut; head -c -1024 a.tar >endless
         head -c -9 b >cut.gz; echo text >text; : >empty",
        dir.path(),
    );
    let [plain, compressed] = ["@a.tar", "@b"]
        .map(|source| fs::read(&import(&dir, source).expect("the import succeeds").rootfs).expect("a readable file"));
    assert!(plain == compressed);
    for source in ["@cut", "@endless", "@cut.gz", "@text", "@empty"] {
        assert!(error_of(&dir, source).contains("truncated"), "{source}");
    }
}

#[test]
fn the_layers_of_docker_save_are_verified() {
    if !can_build_as_root() {
        return;
    }
    let dir = workplace();
    output_of(
        r#"cd $1; mkdir saved; tar -C root -cf saved/layer.tar .; cd saved
           echo '[{"Config": "config.json", "Layers": ["layer.tar"]}]' >manifest.json
           printf '{"rootfs": {"diff_ids": ["sha256:%s"]}}' $(sha256sum <layer.tar | cut -c -64) >config.json"#,
        dir.path(),
    );
    import(&dir, "@saved").expect("the import succeeds");
    output_of("truncate -s -512 $1/saved/layer.tar", dir.path());
    assert!(error_of(&dir, "@saved").contains("another SHA-256 hash"));
}

#[test]
fn an_oci_layout_is_verified_and_its_tag_selects_the_image() {
    if !can_build_as_root() {
        return;
    }
    let dir = workplace();
    let blobs = dir.path().join("layout/blobs/sha256");
    fs::create_dir_all(&blobs).expect("the directory is created");
    let store = |bytes: &[u8]| {
        let hash = HEXLOWER.encode(digest(&SHA256, bytes).as_ref());
        fs::write(blobs.join(&hash), bytes).expect("the file is written");
        serde_json::json!({ "digest": format!("sha256:{hash}") })
    };
    output_of("cd $1; tar -C root -czf base .", dir.path());
    let base = store(&fs::read(dir.path().join("base")).expect("a readable file"));
    let upper = store(&tar_of(&["usr/sbin/.wh.sshd="]));
    let manifests = [("good", vec![&base]), ("bare", vec![&base, &upper])].map(|(tag, layers)| {
        let mut manifest = store(serde_json::json!({ "layers": layers }).to_string().as_bytes());
        manifest["annotations"] = serde_json::json!({ "org.opencontainers.image.ref.name": tag });
        manifest
    });
    fs::write(dir.path().join("layout/index.json"), serde_json::json!({ "manifests": manifests }).to_string())
        .expect("the file is written");
    output_of("cd $1; touch layout/oci-layout; tar -C layout -cf archive .", dir.path());

    import(&dir, "oci:@layout:good").expect("the import succeeds");
    import(&dir, "oci-archive:@archive:good").expect("the import succeeds");
    assert!(error_of(&dir, "oci:@layout:bare").contains("sshd"));
    assert!(error_of(&dir, "@layout").contains("its tags: good, bare"));
    fs::write(blobs.join(&base["digest"].as_str().expect("a string")[7..]), tar_of(&[])).expect("the file is written");
    assert!(error_of(&dir, "oci:@layout:good").contains("another SHA-256 hash"));
}

#[test]
fn the_first_stage_converts_netmasks_without_ipcalc() {
    let functions = Path::new(env!("CARGO_MANIFEST_DIR")).join("src/stage/functions.sh");
    let script = r#". "$1"; for mask in 255.0.0.0 255.255.252.0 255.255.255.255; do prefix_length $mask; done"#;
    assert_eq!(output_of(script, &functions).split_whitespace().collect::<Vec<_>>(), ["8", "22", "32"]);
}
