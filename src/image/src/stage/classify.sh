# shellcheck shell=sh disable=SC2034
# Finds and classifies the disks of a node, for installations, wipes and scratch space. Nothing here writes to a disk.
#
#   class      what it is                                                  used
#   local      a disk of this node alone                                   also without being named
#   protected  a disk whose data may belong to somebody else               only by its path below /dev/disk
#   shared     a volume on a fabric, or of an external array               only by its path below /dev/disk
#   unusable   a local disk that cannot be written                         never
#   no-disk    an empty card reader, or virtual media of the BMC           never
#
# Only `shared` and `no-disk` let a wipe succeed with data left, so they need proof. Any mere sign means `protected`.
# The example installers run `classify_disk` too, so it uses only sysfs and the tools that Debian's installer has.

# How many seconds the list of disks must stay the same, and how long a missing disk or driver is waited for.
quiet_seconds=10
patience_seconds=60
gpfs_partition=37affc90-ef7d-4e96-91c3-2d7ae055b174

# Prints the devices of all disks, without RAM disks, firmware flash and the firmware areas of eMMC.
list_disks() { lsblk -adnpo NAME,TYPE | sed -nE '\,^/dev/(z?ram|fd|nbd|mtd|mmcblk[0-9]+(boot|rpmb)),d; s/ +disk *$//p'; }

property() { lsblk -abdno "$2" "$1" | sed 's/^ *//; s/ *$//'; } # DISK COLUMN

# Prints a file of a disk's directory in sysfs, or nothing if the disk lacks it.
sysfs_value() { sed 's/^ *//; s/ *$//' "/sys/block/${1##*/}/$2" 2>/dev/null || true; } # DISK FILE

product_of() { echo "$(sysfs_value "$1" device/vendor)/$(sysfs_value "$1" device/model)"; } # DISK

# Prints the devices of a disk and its partitions. Fails if the kernel has no such disk.
devices_of() { # DISK
    [ -d "/sys/block/${1##*/}" ] || return 1
    echo "$1"
    for file in "/sys/block/${1##*/}"/*/partition; do
        [ ! -f "$file" ] || echo "/dev/$(basename "${file%/partition}")"
    done
}

describe_disk() { # DISK
    serial=$(property "$1" SERIAL)
    echo "$1, serial number ${serial:-unknown}"
}

# Prints the class and a description of each storage controller whose disks cannot be seen.
driverless_controllers() {
    for device in /sys/bus/pci/devices/* /sys/bus/virtio/devices/*; do
        if [ ! -e "$device" ] || [ -L "$device/driver" ] || [ -e "$device/driver" ]; then continue; fi
        case $device in */pci/*) read -r code <"$device/class" ;; *) read -r code <"$device/device" ;; esac
        case $code in
            # A floppy controller.
            0x0102??) ;;
            # "Other mass storage", such as the management functions of PCIe switches in GPU servers.
            0x0180??) echo "other PCI device ${device##*/}" ;;
            # PCI mass storage, virtio-blk and virtio-scsi.
            0x01???? | 0x0002 | 0x0008) echo "local storage controller ${device##*/}" ;;
            0x0c04??) echo "shared Fibre Channel adapter ${device##*/}" ;;
        esac
    done
}

# Waits until no more disks appear, because some controllers need a while to show theirs.
wait_for_all_disks() {
    seen='' unchanged=0
    for _ in $(seq $((3 * patience_seconds))); do
        present=$(list_disks)
        if [ "$present" = "$seen" ]; then unchanged=$((unchanged + 1)); else seen=$present unchanged=0; fi
        [ $unchanged -lt $patience_seconds ] || break
        if [ $unchanged -ge $quiet_seconds ] && [ -n "$present" ] && ! is_scanning; then break; fi
        sleep 1
    done
    udevadm settle || echo "some devices are not ready yet"
}

# Succeeds while a driver is still looking for its disks.
is_scanning() {
    ! udevadm settle --timeout=1 || grep -qsxE 'new|resetting|connecting' /sys/class/nvme/*/state
}

# Waits for a named disk, and sets `disk` to its device.
find_named_disk() { # PATH
    for _ in $(seq $patience_seconds); do [ -b "$1" ] || sleep 1; done
    disk=$(readlink -m "$1")
    [ -b "$disk" ] && [ "$(property "$disk" TYPE)" != part ]
}

transport_of() { # DISK
    device=/sys/block/${1##*/}
    # lsblk calls NVMe over a fabric `nvme`, too.
    for file in "$device"/device/transport "$device"/device/nvme*/transport; do
        [ ! -f "$file" ] || { cat "$file" && return; }
    done
    device=$(readlink -f "$device")
    host=${device##*/host}
    host=host${host%%/*}
    for fabric in fc iscsi; do
        [ ! -d "/sys/class/${fabric}_host/$host" ] || { echo $fabric && return; }
    done
    case $device:$(cat "/sys/class/scsi_host/$host/proc_name" 2>/dev/null) in
        */rport-*) echo fc ;;
        */session[0-9]* | *:*iscsi*) echo iscsi ;;
        *:ib_srp) echo srp ;;
        */nvme-fabrics/* | */rbd[0-9]* | */drbd[0-9]* | */etherd*) echo network ;;
        */usb[0-9]* | *:usb* | *:uas) echo usb ;;
    esac
}

# Succeeds if the SCSI vendor and product of a disk are those of an external array. Most of these vendors also sell
# drives and internal RAID controllers, so the product has to match, too.
is_array_volume() { # DISK
    # The tr of Debian's installer knows no character classes.
    # shellcheck disable=SC2018,SC2019
    case $(product_of "$1" | tr a-z A-Z) in
        DELL*/MD3* | DELL*/ME[45]* | DELL*/POWERSTORE* | COMPELNT/* | DGC/* | EMC/SYMMETRIX*) ;;
        HP*/MSA* | HP*/P2000* | HP*/HSV* | 3PARDATA/* | NIMBLE/*) ;;
        */INF-01-00 | */UNIVERSAL\ XPORT | NETAPP/LUN*) ;;
        IBM/2145* | IBM/2107* | IBM/17[24][0-9]* | IBM/181[0-9]* | IBM/FLASHSYSTEM*) ;;
        LENOVO/DE_SERIES* | LENOVO/DS[246]200* | LENOVO/S[23]200*) ;;
        SEAGATE/[3-6][0-9][0-9][56] | DOTHILL/*) ;;
        FUJITSU/ETERNUS* | HITACHI/DF[0-9]* | HITACHI/OPEN-* | HP*/OPEN-* | HUAWEI/XSG1* | NEC/DISK\ ARRAY*) ;;
        DDN/* | IFT/* | NEXSAN/* | PROMISE/VTRAK* | PURE/FLASHARRAY*) ;;
        *) return 1 ;;
    esac
}

# Succeeds if the TPGS field of a disk's INQUIRY data announces ALUA, as arrays and a few internal controllers do.
has_port_groups() { # DISK
    # The field is the bits 0x30 of the sixth byte. These are the values in which both are clear.
    without='\000-\017\100-\117\200-\217\300-\317'
    [ -n "$(dd if="/sys/block/${1##*/}/device/inquiry" bs=1 skip=5 count=1 2>/dev/null | tr -d "$without")" ]
}

# Succeeds if a disk is behind a SAS expander, and not known to be blank. Another server may reach that enclosure, too.
is_used_behind_expander() { # DISK
    case $(readlink -f "/sys/block/${1##*/}") in */expander-*) ;; *) return 1 ;; esac
    status=0
    blkid -p "$1" >/dev/null 2>&1 || status=$?
    # Only 2 means that there is neither a file system nor a partition table.
    [ $status != 2 ]
}

# Prints the other devices with the same ID. They are paths to one disk, unless an enclosure repeats its IDs.
other_paths() { # DISK
    wwid=$(grep -sE '^(naa|eui)\..*[1-9a-f]' "/sys/block/${1##*/}/device/wwid") || return 0
    grep -slxF "$wwid" /sys/block/*/device/wwid | cut -d/ -f4 | sed "/^${1##*/}\$/d; s,^,/dev/,"
}

# Prints the name of the first cluster file system on a disk or its partitions. Fails if it cannot tell.
cluster_file_system() { # DISK
    devices=$(devices_of "$1") || return 1
    for device in $devices; do
        # blkid prints nothing for a device with conflicting signatures, and wipefs no partition types.
        found=$({ blkid -p -o export "$device" || wipefs -n -i -O TYPE "$device" | sed 's/^/TYPE=/'; } 2>/dev/null)
        case $found in
            *TYPE=gfs*) echo GFS2 ;;
            *TYPE=ocfs*) echo OCFS2 ;;
            *TYPE=VMFS*) echo VMFS ;;
            *TYPE=oracleasm*) echo Oracle ASM ;;
            *TYPE=$gpfs_partition*) echo GPFS ;;
            *LABEL=*[-:]OST[0-9a-f][0-9a-f]* | *LABEL=*[-:]MDT[0-9a-f][0-9a-f]* | *LABEL=MGS[[:space:]]*) echo Lustre ;;
            *TYPE=LVM2_member*)
                signs='lock_type = "(dlm|sanlock|idm)"|"CLUSTERED"|^all was read$'
                case $({ head -c 1048576 "$device" && printf '\nall was read\n'; } | grep -aoE "$signs") in
                    '') return 1 ;;
                    'all was read') continue ;;
                    *) echo shared LVM ;;
                esac
                ;;
            *) continue ;;
        esac
        return
    done
}

# Sets `class`, and for any class but `local` the `reason`.
classify_disk() { # DISK
    transport=$(transport_of "$1") removable=$(sysfs_value "$1" removable) sectors=$(sysfs_value "$1" size)
    bytes=$((${sectors:-0} * 512))
    class=local reason=
    case $transport:$(product_of "$1") in
        fc:* | iscsi:* | srp:* | rdma:* | tcp:* | network:*)
            class=shared reason="it is a SAN volume ($transport)"
            ;;
        usb:*[Vv]irtual* | usb:*iDRAC* | usb:*iLO*Media* | usb:*File-Stor*)
            class=no-disk reason="it is virtual media of the BMC"
            ;;
        *) classify_attached_disk "$1" ;;
    esac
}

classify_attached_disk() { # DISK
    if is_array_volume "$1"; then
        class=shared reason="it is a volume of an external array"
    elif [ "$bytes" = 0 ] && [ "$removable" = 1 ]; then
        class=no-disk reason="it has no medium"
    elif [ "$bytes" = 0 ]; then
        class=unusable reason="it reports no capacity"
    elif [ "$(sysfs_value "$1" ro)" = 1 ]; then
        class=unusable reason="it is read-only"
    elif ! content=$(cluster_file_system "$1"); then
        class=protected reason="it cannot be checked for a cluster file system"
    elif [ -n "$content" ]; then
        class=protected reason="it holds a cluster file system ($content)"
    elif [ -n "$(other_paths "$1")" ]; then
        class=protected reason="it has several paths, or the ID of another disk"
    elif has_port_groups "$1"; then
        class=protected reason="it supports ALUA, like a volume of an array"
    elif is_used_behind_expander "$1"; then
        class=protected reason="it holds data behind a SAS expander, which other servers may share"
    elif [ "$transport:$removable" = usb:1 ]; then
        # On other buses, the flag only means that the port is hot-pluggable.
        class=protected reason="it is a removable USB medium"
    fi
}

is_stable_path() { case $1 in /dev/disk/*) ;; *) return 1 ;; esac } # PATH

# Succeeds if the classified disk may be written under this name. Otherwise `reason` says why not.
is_selected_by() { # PATH
    case $class in
        local) return 0 ;;
        unusable | no-disk) return 1 ;;
    esac
    # The kernel names disks in the order in which it finds them, so such a name shows no intent to use this one.
    is_stable_path "$1" && return
    reason="$reason; to use it anyway, name it by its path below /dev/disk"
    return 1
}
