//! Tests what the import chooses, records and warns about.

use serde_json::json;

use super::*;

/// Changes the root of a workplace with a shell script.
pub(super) fn change(dir: &TempDir, script: &str) {
    output_of(&format!("cd $1/root; modules=usr/lib/modules/6.10; {script}"), dir.path());
}

#[test]
fn the_excludes_of_warewulf_are_left_out_and_the_rest_is_recorded() {
    if !can_build() {
        return;
    }
    let dir = workplace();
    change(
        &dir,
        r"mkdir -p etc/warewulf opt/keys opt/cache opt/app
        touch opt/keys/a opt/cache/.b opt/cache/c opt/app/d.log opt/app/kept
        printf '/boot/\r\n/opt/keys/\r\n\r\n./opt/cache/*\n/opt/*/*.log\n/\n' >etc/warewulf/excludes",
    );
    let image = import_with(&dir, "@root", &Choices::default()).expect("the import succeeds");
    let packed = output_of("unsquashfs -l $1 | cut -d/ -f2- | grep -E '^(opt|boot)/' | xargs", &image.rootfs);
    assert_eq!(packed, "boot/vmlinuz-6.9 opt/app opt/app/kept opt/cache\n");
    assert!(image.record.has_files_in("/opt/app") && !image.record.has_files_in("/opt/cache"));
    assert_eq!(image.record.user_ids["munge"], 101);
}

#[test]
fn a_driver_is_selected_by_its_name_wherever_it_lies() {
    if !can_build() {
        return;
    }
    let dir = workplace();
    change(
        &dir,
        r"mkdir -p $modules/updates/dkms $modules/extra etc/modprobe.d; cd $modules
        echo kernel/drivers/net/ethernet/acme/moved-away.ko >modules.order
        touch updates/dkms/moved-away.ko updates/dkms/ice.ko updates/dkms/nic.ko extra/gpu.ko extra/raid.ko
        printf '\0alloc_etherdev_mqs\0' >extra/unheard.ko
        sed -i /ethernet/d modules.dep; find updates extra -name '*.ko' | sed 's/$/:/' >>modules.dep
        printf 'options ice x=1\noptions gpu y=2\ninstall ice /bin/true\n' >$1/root/etc/modprobe.d/site.conf",
    );
    let image = import_with(&dir, "@root", &Choices { drivers: &["raid".to_owned()], ..Choices::default() })
        .expect("the import succeeds");
    let drivers = Vec::from_iter(image.record.drivers.iter().map(String::as_str));
    assert_eq!(drivers, ["ice", "moved_away", "nic", "raid", "unheard"]);
    let first_stage = output_of("gzip -dc $1", &image.first_stage);
    assert!(first_stage.contains("updates/dkms/ice.ko\0") && first_stage.contains("options ice x=1\n"));
    assert!(!first_stage.contains("options gpu") && !first_stage.contains("install ice"));
    let error = import_with(&dir, "@root", &Choices { drivers: &["typo".to_owned()], ..Choices::default() });
    assert!(error.expect_err("it is refused").to_string().contains("no module typo"));
}

#[test]
fn selecting_a_kernel_or_architecture_succeeds_or_explains_why_not() {
    if !can_build() {
        return;
    }
    let dir = workplace();
    change(&dir, "printf 'kernel/%s.ko\\n' squashfs overlay loop >usr/lib/modules/6.9/modules.builtin");
    assert!(import(&dir, "@root").expect("the import succeeds").notes[0].text.contains("also has the kernels 6.9"));
    let image = import_with(&dir, "@root", &Choices { kernel: Some("6.9"), ..Choices::default() })
        .expect("the import succeeds");
    assert_eq!(fs::read_to_string(&image.kernel).expect("a readable file"), "old kernel");
    assert!(image.record.drivers.contains("loop"), "built-in drivers count too");
    for (choices, cause) in [
        (Choices { kernel: Some("6.8"), ..Choices::default() }, "its kernels: 6.10, 6.9"),
        (Choices { architecture: Some(Architecture::Aarch64), ..Choices::default() }, "for x86_64, not for aarch64"),
    ] {
        assert!(import_with(&dir, "@root", &choices).expect_err(cause).to_string().contains(cause));
    }
}

#[test]
fn an_index_yields_the_wanted_architecture_or_the_only_one_that_is_stored() {
    if !can_build_as_root() {
        return;
    }
    let dir = workplace();
    let blobs = dir.path().join("layout/blobs/sha256");
    fs::create_dir_all(&blobs).expect("the directory is created");
    let store = |bytes: &[u8]| {
        let hash = HEXLOWER.encode(digest(&SHA256, bytes).as_ref());
        fs::write(blobs.join(&hash), bytes).expect("the file is written");
        json!({ "digest": format!("sha256:{hash}") })
    };
    change(&dir, "tar -cf ../amd64 .");
    change(&dir, r"printf '\267' | dd of=usr/lib/systemd/systemd bs=1 seek=18 conv=notrunc 2>&1; tar -cf ../arm64 .");
    change(&dir, "cp usr/lib/systemd/systemd ../busybox; touch ../layout/oci-layout");
    let manifests = ["amd64", "arm64"].map(|name| {
        let layer = store(&fs::read(dir.path().join(name)).expect("a readable file"));
        let mut manifest = store(json!({ "layers": [layer] }).to_string().as_bytes());
        manifest["platform"] = json!({ "architecture": name });
        manifest
    });
    let mut index = store(json!({ "manifests": manifests }).to_string().as_bytes());
    index["annotations"] = json!({ "io.containerd.image.name": "docker.io/library/node:9" });
    fs::write(dir.path().join("layout/index.json"), json!({ "manifests": [index] }).to_string())
        .expect("the file is written");

    let choices = Choices { architecture: Some(Architecture::Aarch64), ..Choices::default() };
    let image = import_with(&dir, "oci:@layout:node:9", &choices).expect("the import succeeds");
    assert!(image.record.architecture == Some(Architecture::Aarch64) && image.boot_script.contains("ttyAMA0"));
    fs::remove_file(blobs.join(&manifests[0]["digest"].as_str().expect("a string")[7..])).expect("the file is removed");
    assert_eq!(import(&dir, "@layout").expect("the import succeeds").record.architecture, Some(Architecture::Aarch64));
}

#[test]
fn unexpected_properties_of_an_image_are_reported() {
    if !can_build() {
        return;
    }
    let policy = "mkdir -p etc/selinux/targeted/policy; printf \
        'SELINUX=enforcing\\nSELINUXTYPE=targeted\\n' >etc/selinux/config";
    for (script, expected) in [
        ("mkdir etc/ssh; echo PermitRootLogin no >etc/ssh/sshd_config", "PermitRootLogin"),
        ("rm -r usr/lib/grub usr/sbin/sfdisk", "fdisk, GRUB"),
        ("ln -s /dev/null etc/systemd/system/getty.target", "masked in the image, and stay so: getty.target"),
        ("ln -s /dev/null etc/systemd/system/systemd-udevd.service", "systemd-udevd.service is masked"),
        (": >etc/systemd/system/systemd-networkd.service", "systemd-networkd.service is masked"),
        (r"printf '%56sARM\144' '' >$modules/vmlinuz", "kernel is for aarch64"),
        (policy, "lacks its policy"),
        (&format!("{policy}; touch etc/selinux/targeted/policy/policy.33"), "policycoreutils"),
    ] {
        let dir = workplace();
        change(&dir, &format!("mkdir -p etc/systemd/system; {script}"));
        let image = import(&dir, "@root").expect("the import succeeds");
        let messages = [image.notes.lines(), image.record.obstacles()].concat().join("\n");
        assert!(messages.contains(expected), "{script}: {messages}");
        assert_eq!(image.boot_script.contains("enforcing=0"), script.contains("selinux"), "{script}");
    }
}

#[test]
fn a_tar_file_loses_nothing_silently() {
    if !can_build_as_root() {
        return;
    }
    let dir = workplace();
    for (key, value) in [("GNU.sparse.major", "1"), ("SCHILY.acl.access", "user::rw-,user:7:rw-,mask::rw-")] {
        let mut builder = Builder::new(Vec::new());
        builder.append_dir_all(".", dir.path().join("root")).expect("the tar file is written");
        builder.append_pax_extensions([(key, value.as_bytes())]).expect("the tar file is written");
        append(&mut builder, "opt/file=text");
        fs::write(dir.path().join(key), builder.into_inner().expect("the tar file is complete"))
            .expect("the file is written");
    }
    assert!(error_of(&dir, "@GNU.sparse.major").contains("without --sparse"));
    let notes = import(&dir, "@SCHILY.acl.access").expect("the import succeeds").notes.lines();
    assert!(notes.iter().any(|note| note.contains("ACLs") && note.ends_with("/opt/file")), "{notes:?}");
}

#[test]
fn the_import_names_its_excludes_and_ignores_comments_and_paths_outside_the_image() {
    if !can_build() {
        return;
    }
    let dir = workplace();
    let note = || {
        import(&dir, "@root").expect("the import succeeds").notes.lines().into_iter().find(|it| it.contains("excludes"))
    };
    change(&dir, r"mkdir etc/warewulf; printf '# caches\n../outside\n/boot/*\n' >etc/warewulf/excludes");
    assert_eq!(note(), None);
    change(&dir, "echo /opt/cache >>etc/warewulf/excludes");
    assert!(note().expect("a note").ends_with(": opt/cache"));
}

#[test]
fn an_image_records_the_options_that_an_edit_keeps() {
    if !can_build() {
        return;
    }
    let dir = workplace();
    let plain = import(&dir, "@root").expect("the import succeeds");
    assert_eq!((plain.record.chosen_kernel(), plain.record.has_tpm_tools), (None, Some(false)));

    change(&dir, "touch usr/bin/tpm2_sign");
    let (drivers, public) = (&["card".to_owned()], &["/opt".into()]);
    let choices = Choices { kernel: Some("6.10"), drivers, public, ..Choices::default() };
    let image = import_with(&dir, "@root", &choices).expect("the import succeeds");
    assert_eq!((image.record.chosen_kernel(), image.record.has_tpm_tools), (Some("6.10"), Some(true)));
    assert_eq!(Vec::from_iter(&image.record.public_paths), ["/opt"]);
    let options = FirstStageOptions::read(&image.first_stage).expect("a first stage");
    assert_eq!(options.drivers, drivers);
    assert_eq!(options.busybox, fs::read(dir.path().join("busybox")).expect("a readable file"));

    output_of("truncate -s 1000 $1", &image.first_stage);
    assert!(FirstStageOptions::read(&image.first_stage).is_err());
}

#[test]
fn a_kernel_that_is_not_the_newest_counts_as_chosen_in_an_older_record() {
    let record = Record { kernel: "6.9".to_owned(), kernels: vec!["6.10".into(), "6.9".into()], ..Record::default() };
    assert_eq!(record.chosen_kernel(), Some("6.9"));
}
