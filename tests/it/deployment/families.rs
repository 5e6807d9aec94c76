//! Takes small roots with the layouts of other distributions through the import, the overlay, the last step of `--disk`
//! and a sync.
//!
//! None of their packages is involved: the paths are those of their packaging, and the programs are this machine's,
//! mounted below the root's own `/usr`. The member's `ssh` runs its script in that root.

use std::os::unix::fs::PermissionsExt;

use super::images::Rack;
use super::*;

const UNIT: &str = "[Service]\nExecStart=/bin/true\n[Install]\nWantedBy=multi-user.target\n";
const WAITER: &str = "[Service]\nExecStart=/bin/true\n[Install]\nWantedBy=network-online.target\n";
const INCLUDE: &str = "Include /etc/ssh/sshd_config.d/*.conf\nMaxAuthTries 7\n";
const ZSTD_MODULES: &str = "squashfs.ko.zst:\noverlay.ko.zst:\nloop.ko.zst:\n";
/// Stands for a program that writes a disk.
const STUB: &str = "#!/bin/sh\n";
/// Runs a command in the node's root, which is also the target of `--disk`. The units and tools of this machine must
/// not show.
const ENTER: &str = r#"exec unshare --mount sh -ec 'root=$0
mkdir -p "$root.upper" "$root.work" "$root.own" "$root/dev" "$root/run/sshd"
mount --bind "$root/usr" "$root.own"
mount -t overlay -o "lowerdir=$root/usr:/usr,upperdir=$root.upper,workdir=$root.work" overlay "$root/usr"
mount --bind "$root.own/lib/systemd/system" "$root/usr/lib/systemd/system"
for tool in grub-install update-initramfs; do [ -e "$root.own/sbin/$tool" ] || rm -f "$root/usr/sbin/$tool"; done
for device in null urandom; do touch "$root/dev/$device"; mount --bind "/dev/$device" "$root/dev/$device"; done
[ ! -d "$root/run/collective-boot/target" ] || mount --rbind "$root" "$root/run/collective-boot/target"
exec chroot "$root" /bin/sh -ec "$1"' "$(dirname "$0")/../node" "$1""#;

/// The layout of one distribution.
struct Family {
    /// The release of its newest kernel, and that of an older or debug one.
    kernels: [&'static str; 2],
    network: &'static str,
    ssh: &'static str,
    files: Vec<(&'static str, &'static str)>,
    /// A script that must succeed on the node afterwards.
    check: &'static str,
}

/// The packages kernel, openssh-server, NetworkManager, grub2-common and grub2-tools show this layout.
fn rhel(kernels: [&'static str; 2], sshd_config: &'static str) -> Family {
    let files = vec![
        ("etc/ssh/sshd_config", sshd_config),
        ("usr/sbin/grub2-install", STUB),
        ("usr/lib/grub/i386-pc/boot.img", ""),
        ("usr/bin/dracut", STUB),
        ("usr/lib/kernel/install.d/20-grub.install", ""),
        ("boot/loader/entries/container.conf", "options root=/dev/builder"),
    ];
    let check = "grep -x blscfg /boot/grub2/grub.cfg; test ! -e /boot/loader/entries/container.conf
        grep -F \"initrd /boot/initramfs-$(uname -r).img\" /boot/loader/entries/*; grep 'UUID=1111 rw' \
        /etc/kernel/cmdline";
    Family { kernels, network: "NetworkManager", ssh: "sshd", files, check }
}

fn write(root: &Path, path: &str, text: &str) {
    let path = root.join(path);
    fs::create_dir_all(path.parent().expect("it is below")).expect("our directory");
    fs::write(&path, text).expect("our directory");
    if text.starts_with("#!") {
        fs::set_permissions(path, fs::Permissions::from_mode(0o755)).expect("our file");
    }
}

impl Family {
    fn write_root(&self, root: &Path) {
        test_support::write_root_file_system(root);
        let generic =
            "rm -r boot usr/lib/modules usr/lib/grub usr/sbin/grub-install usr/bin/dracut usr/lib/systemd/system
            cp /usr/sbin/sshd usr/sbin; mkdir -p root etc/systemd/system usr/lib64
            for name in bin sbin lib lib64; do ln -s usr/$name .; done
            ln -s /dev/null etc/systemd/system/systemd-remount-fs.service
            echo sshd:x:74:74::/:/bin/false >>etc/passwd; echo 'root:*:1::::::' >etc/shadow; chmod +x usr/sbin/sshd";
        run(clean("sh").args(["-ec", generic]).current_dir(root)).good();
        for release in self.kernels {
            if !self.files.iter().any(|(path, _)| path.starts_with("boot/vmlinuz-")) {
                write(root, &format!("usr/lib/modules/{release}/vmlinuz"), release);
            }
            write(
                root,
                &format!("usr/lib/modules/{release}/modules.dep"),
                "squashfs.ko.xz:\noverlay.ko.xz:\nloop.ko.xz:\n",
            );
        }
        let (network, units) = (self.network, root.join("usr/lib/systemd/system"));
        write(&units, &format!("{network}.service"), &format!("{UNIT}Also={network}-wait-online.service\n"));
        write(&units, &format!("{network}-wait-online.service"), WAITER);
        write(&units, &format!("{}.service", self.ssh), UNIT);
        write(root, "etc/fstab", "LABEL=builder / xfs defaults 0 0\n");
        write(root, "usr/bin/uname", &format!("#!/bin/sh\necho {}\n", self.kernels[0]));
        write(root, "usr/bin/umount", STUB);
        for (path, text) in &self.files {
            write(root, path, text);
        }
    }

    fn boots_from_its_disk(&self) {
        if !nix::unistd::geteuid().is_root() || !Path::new("/usr/sbin/sshd").exists() {
            return test_support::skip("a node's root needs root and the package openssh-server");
        }
        let Some(rack) = Rack::start() else { return };
        let (member, home) = (&rack.member, rack.member.home());
        self.write_root(&home.join("family"));
        for (path, text) in [
            ("etc/fstab", "files:/home /home nfs defaults 0 0\n"),
            ("etc/munge/munge.key", "the key"),
            (".permissions", "0400 munge:munge etc/munge/munge.key"),
        ] {
            write(&home.join("overlay"), path, text);
        }
        let dir = home.display();
        ok(
            member,
            &format!("os import family {dir}/family --overlay {dir}/overlay --busybox {dir}/root/usr/bin/busybox"),
        );
        ok(member, "attrib n1 -c crypted.rootpassword");
        rack.add_overlay(
            "users",
            &[("etc/passwd.append", "ann:x:900:900::/home/ann:/bin/sh"), ("etc/motd", "hello\n")],
        );
        rack.add_overlay("more", &[("etc/passwd.append", "bob:x:901:900::/:/bin/sh\r\n")]);
        ok(member, "attrib n1 deployment.overlays=users,more ssh.trustnodes=n[1-2]");
        ok(member, "deploy n1 family --disk");
        let own = rack.begin_boot(1);

        let files = &member.json(&["os", "show", "family"])["files"];
        let url = |name: &str| format!("/files/{}", files[name]["sha256"].as_str().expect("a hash"));
        assert_eq!(rack.service.get(1, &url("linux")).1, self.kernels[0]);
        rack.service.curl("127.0.0.101", &url("collective-rootfs"), &["-o", &format!("{dir}/rootfs")]);
        run(clean("unsquashfs").args(["-d", "node", "rootfs"]).current_dir(home)).good();
        let node = home.join("node");
        script(&home.join("bin/enter"), ENTER);
        script(&home.join("bin/ssh"), &format!("exec {dir}/bin/enter sh"));
        let inside = |command: &str| run(clean(&format!("{dir}/bin/enter")).arg(command)).good();

        write(&node, "run/overlay.sh", &rack.service.get(1, &format!("{own}/overlay.sh")).1);
        inside("sh /run/overlay.sh");
        let work = node.join("run/collective-boot");
        let disk = include_str!("../../../src/image/src/stage/disk");
        for (name, text) in [
            ("disk", disk),
            ("devices", "/dev/null"),
            ("root-uuid", "1111"),
            ("efi-uuid", "2222"),
            ("target/.keep", ""),
        ] {
            write(&work, name, text);
        }
        inside("sh /run/collective-boot/disk finish ' quiet ds=nocloud;s=none'");
        fs::remove_dir_all(work).expect("our directory");
        assert_eq!(rack.service.post(&format!("{own}/state"), "done"), 200);
        let host_key = fs::read_to_string(node.join("etc/ssh/ssh_host_ed25519_key.pub")).expect("it was generated");
        assert_eq!(rack.service.post(&format!("{own}/hostkey"), &host_key), 200);
        let answer = rack.service.curl("127.0.0.99", &format!("{own}/state"), &["--data-binary", "running"]);
        assert_eq!(answer.0, 200, "{answer:?}");
        ok(member, "os sync n1");

        let settings =
            inside("/usr/sbin/sshd -T -f $(ls /etc/ssh/sshd_config /usr/etc/ssh/sshd_config 2>/dev/null | head -n 1)");
        assert!(settings.matches("hostcertificate ").count() == 1 && settings.contains("maxauthtries 7"), "{settings}");
        assert!(settings.contains("hostbasedauthentication yes"), "{settings}");
        assert_eq!(inside("cat /etc/ssh/shosts.equiv"), "n1\nn2\n");
        assert_eq!(
            inside("cut -d: -f1 /etc/passwd /etc/shadow | grep -xE 'sshd|ann|bob' | xargs"),
            "sshd ann bob sshd ann bob\n"
        );
        let preview = ok(member, "os sync n1 --dry-run");
        assert!(preview.ends_with("n1: no changes\n"), "{preview}");
        rack.add_overlay(
            "more",
            &[("etc/passwd.append", "ann:x:902:900::/:/bin/sh"), ("etc/motd", "bye\n"), ("etc/new", "")],
        );
        inside("echo leaked >/etc/munge/munge.key");
        let changes = ok(member, "os sync n1 --dry-run");
        for line in ["changed: /etc/motd", "  +bye", "changed: /etc/munge/munge.key", "new: /etc/new", "  +ann:x:902"] {
            assert!(changes.contains(&format!("n1: {line}")), "{line}: {changes}");
        }
        assert!(!changes.contains("leaked") && inside("cat /etc/motd") == "hello\n", "{changes}");
        ok(member, "os sync n1");
        assert_eq!(inside("grep ^ann: /etc/passwd | cut -d: -f3"), "902\n");
        assert_eq!(inside("cat /etc/passwd /etc/shadow | grep -c ^bob: || true"), "0\n");
        ok(member, "attrib n1 deployment.overlays=users");
        assert!(ok(member, "os sync n1").contains("obsolete: /etc/new") && node.join("etc/new").exists());
        assert!(ok(member, "os sync n1 --prune").contains("removed: /etc/new") && !node.join("etc/new").exists());
        let certificate = "/etc/ssh/ssh_host_ed25519_key-cert.pub";
        let old = inside(&format!("cat {certificate}"));
        ok(member, "run n1 os-sync certificate");
        assert_ne!(inside(&format!("cat {certificate}")), old);
        assert!(inside(&format!("ssh-keygen -Lf {certificate}")).contains("Valid: from"));
        let mounts = inside("cut -d' ' -f1,2 /etc/fstab");
        assert_eq!(mounts, "UUID=1111 /\nUUID=2222 /boot/efi\nfiles:/home /home\n");
        assert_eq!(inside("stat -c '%a %U' /etc/munge/munge.key"), "400 munge\n");
        let enabled = inside("cd /etc/systemd/system; ls multi-user.target.wants network-online.target.wants");
        for unit in [self.ssh, self.network, &format!("{}-wait-online", self.network)] {
            assert!(enabled.contains(&format!("\n{unit}.service\n")), "{enabled}");
        }
        inside(r"grep -F 'root=UUID=1111 rw quiet ds=nocloud\;s=none' /boot/grub*/grub.cfg");
        inside(self.check);
    }
}

#[test]
fn an_image_is_prepared_for_rhel_8() {
    // The sshd_config of its openssh-server includes no directory.
    rhel(["4.18.0-553.92.1.el8_10.x86_64", "4.18.0-553.el8_10.x86_64"], "MaxAuthTries 7\n").boots_from_its_disk();
}

#[test]
fn an_image_is_prepared_for_rhel_9() {
    // The package kernel appends the name of a variant to the release, after a plus sign.
    rhel(["5.14.0-570.17.1.el9_6.x86_64", "5.14.0-570.17.1.el9_6.x86_64+debug"], INCLUDE).boots_from_its_disk();
}

#[test]
fn an_image_is_prepared_for_rhel_10_without_selinux_tools() {
    // Its grub2-common has the same hook for kernels. The configuration is that of selinux-policy, without the policy
    // itself.
    let mut family = rhel(["6.12.0-55.12.1.el10_0.x86_64", "6.12.0-55.9.1.el10_0.x86_64"], INCLUDE);
    family.files.push(("etc/selinux/config", "SELINUX=enforcing\nSELINUXTYPE=targeted\n"));
    family.boots_from_its_disk();
}

#[test]
fn an_image_is_prepared_for_ubuntu_24_04_with_network_manager() {
    // The packages linux-image-*, openssh-server and base-files show this layout. The kernels are only in /boot.
    let files = vec![
        ("boot/vmlinuz-6.8.0-100-generic", "6.8.0-100-generic"),
        ("boot/vmlinuz-6.8.0-31-generic", "6.8.0-31-generic"),
        ("usr/lib/modules/6.8.0-100-generic/modules.dep", ZSTD_MODULES),
        ("usr/lib/modules/6.8.0-31-generic/modules.dep", ZSTD_MODULES),
        ("etc/debian_version", "trixie/sid"),
        ("etc/ssh/sshd_config", INCLUDE),
        (
            "usr/lib/systemd/system/ssh.service",
            "[Service]\nExecStart=/bin/true\n[Install]\nWantedBy=multi-user.target\nAlias=sshd.service\n",
        ),
        ("usr/sbin/grub-install", STUB),
        ("usr/lib/grub/i386-pc/boot.img", ""),
        ("usr/sbin/update-initramfs", STUB),
        ("usr/lib/NetworkManager/conf.d/10-globally-managed-devices.conf", "[keyfile]\nunmanaged-devices=*\n"),
    ];
    let check = r#"test -f /etc/NetworkManager/conf.d/10-globally-managed-devices.conf
        . /etc/default/grub.d/collective.cfg; test "$GRUB_CMDLINE_LINUX" = 'rw quiet ds=nocloud\;s=none'"#;
    let kernels = ["6.8.0-100-generic", "6.8.0-31-generic"];
    Family { kernels, network: "NetworkManager", ssh: "ssh", files, check }.boots_from_its_disk();
}

#[test]
fn an_image_is_prepared_for_suse_16() {
    // The packages openssh-server, grub2, suse-module-tools and perl-Bootloader of openSUSE show this layout.
    let files = vec![
        ("usr/lib/modules/6.12.0-160000.10-default/modules.dep", ZSTD_MODULES),
        ("usr/lib/modules/6.12.0-160000.5-default/modules.dep", ZSTD_MODULES),
        (
            "usr/etc/ssh/sshd_config",
            "Include /etc/ssh/sshd_config.d/*.conf\nInclude /usr/etc/ssh/sshd_config.d/*.conf\nMaxAuthTries 7\n",
        ),
        ("usr/sbin/grub2-install", STUB),
        ("usr/share/grub2/i386-pc/boot.img", ""),
        ("usr/bin/dracut", STUB),
    ];
    let check = "test ! -e /etc/ssh/sshd_config; grep -x 'LOADER_TYPE=.grub2.' /etc/sysconfig/bootloader
        grep -x \"initrd /boot/initrd-$(uname -r)\" /boot/grub2/grub.cfg";
    let kernels = ["6.12.0-160000.10-default", "6.12.0-160000.5-default"];
    Family { kernels, network: "NetworkManager", ssh: "sshd", files, check }.boots_from_its_disk();
}
