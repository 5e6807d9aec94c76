//! A tiny root file system that has all that an image needs, though it cannot boot.

use std::fs;
use std::path::Path;

/// The beginning of a static program for x86-64.
fn program() -> Vec<u8> {
    let mut header = b"\x7fELF\x02\x01".to_vec();
    header.resize(64, 0);
    header[18] = 62;
    header
}

/// Writes the root. Its `/usr/bin/busybox` serves as the BusyBox of the first stage.
pub fn write_root_file_system(dir: &Path) {
    let modules = "kernel/fs/squashfs.ko:\nkernel/fs/overlay.ko:\nkernel/loop.ko:\n\
                   kernel/drivers/net/ethernet/nic.ko: kernel/lib/helper.ko\nkernel/lib/helper.ko:\n\
                   kernel/sound/card.ko:\n";
    let texts = [
        ("etc/os-release", "ID=tiny\n"),
        ("etc/passwd", "root:x:0:0::/root:/bin/sh\nmunge:x:101:101::/:/bin/false\n"),
        ("etc/group", "root:x:0:\nmunge:x:101:\n"),
        ("usr/lib/grub/i386-pc/boot.img", ""),
        ("boot/vmlinuz-6.9", "old kernel"),
        ("usr/lib/modules/6.9/modules.dep", ""),
        ("usr/lib/modules/6.10/vmlinuz", "new kernel"),
        ("usr/lib/modules/6.10/modules.dep", modules),
        ("usr/lib/modules/6.10/kernel/drivers/net/ethernet/nic.ko", "\0firmware=nic/blob.bin\0"),
        ("usr/lib/modules/6.10/kernel/lib/helper.ko", ""),
        ("usr/lib/modules/6.10/kernel/sound/card.ko", "\0firmware=card.bin\0"),
        ("usr/lib/firmware/nic/blob.bin.xz", ""),
        ("usr/lib/firmware/card.bin", ""),
        ("usr/lib/systemd/system/systemd-networkd.service", ""),
    ];
    let programs = ["usr/lib/systemd/systemd", "usr/sbin/init", "usr/sbin/sshd", "usr/bin/udevadm", "usr/bin/busybox"];
    let for_disks =
        ["usr/sbin/sfdisk", "usr/sbin/mkfs.ext4", "usr/sbin/mkfs.vfat", "usr/sbin/grub-install", "usr/bin/dracut"];
    let programs = programs.into_iter().chain(for_disks);
    let texts = texts.map(|(path, text)| (path, text.as_bytes().to_vec()));
    for (path, content) in texts.into_iter().chain(programs.map(|path| (path, program()))) {
        let path = dir.join(path);
        fs::create_dir_all(path.parent().expect("it is below the root")).expect("the test's own directory");
        fs::write(path, content).expect("the test's own directory");
    }
}
