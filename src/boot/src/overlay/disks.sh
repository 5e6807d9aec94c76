# shellcheck shell=sh
# Provides the scratch and swap partitions of this node. It writes only to a disk that is blank, or has only such partitions.
export PATH=/usr/sbin:/usr/bin:/sbin:/bin LC_ALL=C

fail() { echo "$*" >&2; exit 1; }

# Prints the lines of a disk's partitions.
partitions() { sfdisk -d "$1" 2>/dev/null | grep '^/dev/'; }

partition_named() { # DISK NAME
    partitions "$1" | grep -F "name=\"collective-$2\"" | cut -d' ' -f1
}

# Adds a partition, unless the disk has it.
create() { # NAME DEVICE SIZE
    # Some controllers need a while to show their disks.
    for _ in $(seq 60); do [ -b "$2" ] || sleep 0.5; done
    disk=$(readlink -f "$2")
    [ "$(lsblk -dno TYPE "$disk")" = disk ] || fail "$2 is not a disk of this node"
    [ -z "$(partition_named "$disk" "$1")" ] || return 0
    signatures=$(wipefs --no-act --noheadings --output TYPE "$disk") || fail "cannot read $2"
    if [ -z "$signatures" ]; then
        echo 'label: gpt' | sfdisk -q "$disk" || fail "cannot partition $2"
    elif echo "$signatures" | grep -qvxE 'gpt|PMBR' || partitions "$disk" | grep -qvF 'name="collective-'; then
        fail "$2 holds other data, so it is not formatted; to erase it: collective deploy NODE IMAGE --wipe"
    fi
    udevadm settle
    echo "size=$3, name=collective-$1" | sfdisk -q --append --wipe-partitions always "$disk" || fail "$2 has no room for $1"
    udevadm settle
}

# Formats a partition that has no file system yet, and mounts it.
activate() { # NAME DEVICE SIZE FORMAT MOUNT
    partition=$(partition_named "$(readlink -f "$2")" "$1")
    # `create` has reported the reason.
    [ -b "$partition" ] || exit 1
    found=$(wipefs --no-act --noheadings --output TYPE "$partition") || fail "cannot read $partition"
    [ -z "$found" ] || [ "$found" = "$4" ] || fail "$partition has $found instead of $4, so it is not formatted"
    if [ "$4" = swap ]; then
        { [ -n "$found" ] || mkswap "$partition"; } && swapon "$partition"
        return
    fi
    { [ -n "$found" ] || "mkfs.$4" -q "$partition"; } && mkdir -p "$5" && mount -t "$4" "$partition" "$5" || return
    [ -n "$found" ] || chmod 1777 "$5"
}

