#!/usr/bin/env bash
# Runs the disk scripts on loop devices, in a chroot whose /dev and /sys show nothing else. It needs root.
#
#   unshare --mount bash disks.sh CASE
set -euo pipefail
sources=$(realpath "$(dirname "$0")/../../..")
stage=$sources/image/src/stage
home=$(mktemp -d)
root=$home/root
loops=()

clean_up() {
    cd /
    umount --lazy "$home"
    rmdir "$home"
    [ ${#loops[@]} = 0 ] || losetup --detach "${loops[@]}"
}

fail() { echo "$*"; cat "$home/output"; exit 1; }

write() { mkdir -p "${1%/*}" && echo "$2" >"$1"; } # FILE TEXT

# Replaces a program that would act on this machine's kernel, or wait.
replace() { rm -f "$root/usr/sbin/$1" && install /dev/stdin "$root/usr/sbin/$1" <<<"#!/bin/sh"$'\n'"${2:-}"; }

create_root() {
    mount -t tmpfs -o dev tmpfs "$home"
    trap clean_up EXIT
    mkdir -p "$home"/{upper,work} "$root"/{usr,dev,proc,run/collective-boot,sys/{block,dev/block}}
    cd "$root"
    mount -t overlay -o "lowerdir=/usr,upperdir=$home/upper,workdir=$home/work" overlay usr
    ln -s usr/{bin,sbin,lib,lib64} .
    cp -a /dev/null /dev/urandom dev
    cp "$stage"/{disk,classify.sh,wipe.sh} run/collective-boot
    rm -f usr/lib/systemd/systemd-udevd
    for name in udevadm modprobe mdadm sleep sync mkfs.vfat dracut grub-install; do replace $name; done
    mkdir -p usr/lib/grub/i386-pc
    echo ext4 vfat >proc/filesystems
}

attach() { # DEVICE-NAME LOSETUP-ARGUMENT...
    loops+=("$(losetup --find --show "${@:2}")")
    cp -a "${loops[-1]}" "dev/$1"
}

# Adds a disk of 32 MiB with data, which claims to have 1 GiB. It is behind a SAS expander if `expander` is set.
add_disk() { # NAME DRIVER [SYSFS-FILE=VALUE]...
    local host=${#loops[@]} device number setting
    truncate --size 32M "$home/$1"
    poke "$1" $((15 << 20)) data
    attach "$1" "$home/$1"
    mkdir -p dev/disk/by-id
    ln -s "../../$1" "dev/disk/by-id/S-$1"
    number=$(cat "/sys/block/${loops[-1]##*/}/dev")
    device=devices/host$host/${expander:+expander-$host:0/}$host:0:0:0
    mkdir -p "sys/$device/block/$1" sys/bus/scsi/devices
    ln -s "../../../$host:0:0:0" "sys/$device/block/$1/device"
    ln -s "../../../$device" sys/bus/scsi/devices
    ln -s "../$device/block/$1" sys/block
    ln -s "../../$device/block/$1" "sys/dev/block/$number"
    write "sys/class/scsi_host/host$host/proc_name" "$2"
    [ "$2" != lpfc ] || write "sys/class/fc_host/host$host/symbolic_name" HBA
    for setting in "dev=$number" size=2097152 removable=0 ro=0 queue/logical_block_size=512 loop/backing_file=x \
        device/type=0 "device/serial=S-$1" "${@:3}"; do
        write "sys/block/$1/${setting%%=*}" "${setting#*=}"
    done
}

poke() { printf %b "$3" | dd of="$home/$1" bs=1 seek="$2" conv=notrunc status=none; } # DISK OFFSET BYTES

make_gfs2() { poke "$1" 65536 '\x01\x16\x19\x70' && poke "$1" 65560 '\x00\x00\x07\x09\x00\x00\x07\x6c'; }

run() { # EXPECTED-EXIT-CODE SCRIPT ARGUMENT...
    local code=0 disk
    for disk in "$home"/sd?; do cp "$disk" "$disk.before"; done
    : >run/collective-boot/erased
    chroot . /bin/sh "/run/collective-boot/$2" "${@:3}" >"$home/output" 2>&1 || code=$?
    [ $code = "$1" ] || fail "${*:2} exits with $code"
}

says() { grep -q -- "$1" "$home/output" || fail "the output lacks: $1"; }

is_unchanged() { cmp "$home/$1" "$home/$1.before" || fail "$1 was written"; }

is_erased() {
    cmp --bytes 32M "$home/$1" /dev/zero || fail "$1 has data"
    says "^erased /dev/$1, serial number S-$1, by"
}

is_left() { is_unchanged "$1" && says "^left /dev/$1, serial number S-$1, because .*$2"; } # DISK REASON

case_wipe() {
    add_disk sda ahci removable=1
    add_disk sdb usb-storage
    add_disk sdc mpt3sas 'device/vendor=DELL    ' 'device/model=MD34xx          '
    make_gfs2 sdc
    add_disk sdd lpfc
    add_disk sde nvme device/transport=tcp
    add_disk sdf usb-storage removable=1 'device/model=Virtual Floppy'
    for name in sdg sdh; do add_disk $name mpt3sas device/wwid=naa.6001 device/vendor=HPE 'device/model=MSA 2060 SAS'; done
    add_disk sdi usb-storage ro=1 'device/vendor=HP iLO' 'device/model=LUN 00 Media 0'
    add_disk sdj smartpqi device/vendor=HPE 'device/model=LOGICAL VOLUME' device/inquiry=AAAAAA
    add_disk sdk mpt3sas device/vendor=SEAGATE device/model=ST4000NM0025
    write sys/bus/pci/devices/0000:13:00.0/class 0x018000
    run 0 disk wipe all
    is_erased sda
    is_erased sdb
    is_left sdc 'external array'
    is_left sdd SAN
    is_left sde SAN
    is_left sdf 'virtual media'
    is_left sdg 'external array'
    is_left sdi 'virtual media'
    is_erased sdj
    is_erased sdk
    says '^left PCI device 0000:13:00.0'
}

case_doubtful_disks() {
    add_disk sda ahci
    add_disk sdb megaraid_sas device/vendor=DELL 'device/model=PERC H730P'
    mkfs.ext4 -q -L work-OST0001 "$home/sdb"
    for name in sdc sdd; do add_disk $name mpt3sas device/wwid=naa.5001; done
    add_disk sde mpt3sas device/inquiry=AAAAAP
    add_disk sdf uas
    make_gfs2 sdf
    run 1 disk prepare disk
    says 'the node has 6 disks'
    run 1 disk wipe /dev/local,/dev/disk/by-id/S-sdc
    is_erased sdc
    is_left sdb Lustre
    is_left sdd 'ID of another disk'
    is_left sde ALUA
    for name in sd{b,d,e,f}; do says "^data remains on .*$name.*deployment.wipedisks"; done
    run 0 disk wipe "/dev/local$(printf ,/dev/disk/by-id/S-%s sd{b,c,d,e,f})"
    for name in sd{b,d,e,f}; do is_erased "$name"; done
}

case_expander() {
    add_disk sda mpt3sas
    for name in sdb sdc sdd; do expander=yes add_disk $name mpt3sas; done
    for name in sda sdb; do mkfs.ext4 -q "$home/$name"; done
    # A DOS partition table without partitions.
    poke sdc 510 '\x55\xaa'
    run 1 disk wipe all
    for name in sda sdd; do is_erased $name; done
    for name in sdb sdc; do is_left $name 'SAS expander'; done
    run 0 disk wipe /dev/local,/dev/disk/by-id/S-sdb,/dev/disk/by-id/S-sdc
    for name in sdb sdc; do is_erased $name; done
}

case_incomplete_wipe() {
    add_disk sda ahci
    add_disk sdb ahci ro=1
    add_disk sdc usb-storage removable=1
    add_disk sdd ahci
    make_gfs2 sdd
    write sys/bus/pci/devices/0000:03:00.0/class 0x010400
    write sys/bus/pci/devices/0000:04:00.0/class 0x020000
    run 1 disk wipe all
    is_erased sda
    is_left sdc removable
    is_left sdd GFS2
    for name in /dev/sd{b,c,d} 'controller 0000:03:00.0 ([^,]*$'; do says "^data remains on .*$name"; done
    replace blkdiscard 'exit 1'
    run 1 disk wipe /dev/disk/by-id/S-sdc
    says '^data remains on /dev/sdc (writing zeros failed)$'
}

case_named_wipe() {
    add_disk sda ahci
    add_disk sdb lpfc
    run 1 disk wipe /dev/disk/by-id/S-sdb,/dev/sdx
    is_unchanged sdb
    run 0 disk wipe /dev/disk/by-id/S-sdb
    is_erased sdb
    is_left sda 'not named'
    run 0 disk wipe /dev/local,/dev/disk/by-id/S-sdb
    is_erased sda
}

case_slow_disks() {
    for name in sda sdb sdc; do add_disk $name ahci; done
    mv sys/block/sd{b,c} run
    replace sleep '[ ! -L /run/sdb ] || mv /run/sdb /sys/block'
    # sda ends only after sdb has been reported, and sdc appears meanwhile.
    cp "$(command -v blkdiscard)" run
    replace blkdiscard 'case $* in *zeroout*sda)
            timeout 60 sh -c "until grep -q sdb /run/collective-boot/erased; do /bin/sleep 0.1; done" || exit
            mv /run/sdc /sys/block
        esac
        exec /run/blkdiscard "$@"'
    run 0 disk wipe all
    for name in sda sdb sdc; do is_erased $name; done
}

case_installation() {
    # The installation ends at its first write.
    replace sfdisk 'echo "partitioning $*"; exit 9'
    add_disk sda lpfc
    run 1 disk prepare disk
    says 'no local disk'
    run 9 disk prepare /dev/disk/by-id/S-sda
    add_disk sdb ahci removable=1
    add_disk sdd mpt3sas device/vendor=NETAPP device/model=INF-01-00
    add_disk sde usb-storage removable=1
    write sys/bus/pci/devices/0000:13:00.0/class 0x018000
    run 9 disk prepare disk
    says 'partitioning .*/dev/sdb'
    write sys/bus/pci/devices/0000:03:00.0/class 0x010400
    run 1 disk prepare disk
    mkdir sys/bus/pci/devices/0000:03:00.0/driver
    add_disk sdc ahci
    run 1 disk prepare disk
    says 'the node has 2 disks'
}

case_kernel_names() {
    replace sfdisk 'echo "partitioning $*"; exit 9'
    replace wget 'echo "reporting $*"'
    cp "$sources/../packaging/examples/profiles/check-disk.sh" run/collective-boot
    sed -i 's/{{[^}]*}}/-/g' run/collective-boot/check-disk.sh
    add_disk sda ahci
    add_disk sdb lpfc
    add_disk sdc mpt3sas device/vendor=NETAPP device/model=INF-01-00
    add_disk sdd ahci
    make_gfs2 sdd
    add_disk sde mpt3sas device/inquiry=AAAAAP
    check() { run "$1" check-disk.sh "$2" /run/collective-boot/classify.sh; } # EXPECTED-EXIT-CODE DEVICE

    for name in sd{b,c,d,e}; do
        for step in prepare wipe; do
            run 1 disk $step "/dev/sda,/dev/$name"
            says "^/dev/$name cannot be used, because .*path below /dev/disk; nothing was erased"
            is_unchanged sda
            is_unchanged "$name"
        done
        check 1 "/dev/$name"
        says "^reporting .*failed /dev/$name cannot be used"
        check 0 "/dev/disk/by-id/S-$name"
    done

    check 1 /dev/sdx
    check 0 /dev/sda
    run 9 disk prepare /dev/sda
    run 0 disk wipe /dev/sda
    is_erased sda
}

case_scratch_names() {
    create() { # EXPECTED-EXIT-CODE NAME DEVICE
        cat "$stage/classify.sh" "$sources/boot/src/overlay/disks.sh" - >run/collective-boot/scratch \
            <<<"create $2 $3 4MiB ext4 /$2 nosuid"
        run "$1" scratch
    }
    add_disk sda lpfc
    create 1 one /dev/sda
    is_unchanged sda
    create 0 one /dev/disk/by-id/S-sda
    # The partition may be that of another node, so it is not mounted either.
    attach sda1 --offset 1M --sizelimit 4M "$home/sda"
    scratch 1 one ext4 /one
    says 'SAN volume'

    expander=yes add_disk sdb mpt3sas
    for name in one two one; do create 0 $name /dev/sdb; done
    [ "$(sfdisk -d "$home/sdb" | grep -c collective-)" = 2 ]
}

scratch() { # EXPECTED-EXIT-CODE NAME FORMAT MOUNT
    local words="$2 /dev/sda + $3 $4 nosuid"
    cat "$stage/classify.sh" "$sources/boot/src/overlay/disks.sh" - >run/collective-boot/scratch \
        <<<"(create $words) && activate $words"
    run "$1" scratch
    [ "$1" = 0 ] || is_unchanged sda
}

case_scratch() {
    add_disk sda ahci
    write var/log/munge/log text
    scratch 1 scratch ext4 /var/log
    says 'would hide'
    printf 'label: gpt\nstart=2048, size=8MiB, name=scratch\n' | sfdisk -q "$home/sda"
    attach sda1 --offset 1M --sizelimit 8M "$home/sda"
    scratch 1 scratch ext4 /scratch
    says 'unknown data'
    mkfs.ext4 -q -d var/log dev/sda1
    scratch 1 scratch xfs /scratch
    scratch 1 scratch ext4 /var/log
    scratch 1 other ext4 /scratch
    says 'holds other data'
    scratch 0 scratch ext4 /scratch
    grep -q text scratch/munge/log
    [[ $(findmnt -no OPTIONS "$root/scratch") = *nosuid* ]]
}

case_degraded_mirror() {
    # shellcheck source=src/image/src/stage/functions.sh
    . "$stage/functions.sh"
    write sys/block/md0/md/raid_disks 2
    write sys/block/md0/md/degraded 0
    [ -z "$(degraded_arrays sys/block)" ]
    write sys/block/md0/md/degraded 1
    [ "$(degraded_arrays sys/block)" = "md0.degraded: the array lacks 1 of its 2 disks" ]
}

create_root
"case_$1"
