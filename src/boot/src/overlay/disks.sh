# shellcheck shell=sh disable=SC2154
# Provides the scratch and swap partitions of this node. It partitions only a disk that is blank, or has only such
# partitions. It follows classify.sh of the first stage.
export PATH=/usr/sbin:/usr/bin:/sbin:/bin LC_ALL=C

fail() { echo "$*" >&2; exit 1; }

# Prints the lines of a disk's partitions.
partitions() { sfdisk -d "$1" 2>/dev/null | grep '^/dev/'; }

partition_named() { # DISK NAME
    partitions "$1" | grep -m1 -F "name=\"$2\"" | cut -d' ' -f1
}

signatures_of() { wipefs --no-act --noheadings --output TYPE "$1"; }

is_active() { [ -n "$(lsblk -dno MOUNTPOINT "$1")" ]; }

hides_files() { # MOUNT
    case $1 in none | /tmp | /var/tmp) return 1 ;; esac
    [ -n "$(ls -A "$1" 2>/dev/null)" ]
}

# Sets `partition`, and `is_own` to whether the collective has created it.
find_partition() { # DISK NAME
    is_own=true partition=$(partition_named "$1" "collective-$2")
    [ -n "$partition" ] || is_own=false partition=$(partition_named "$1" "$2")
    [ -n "$partition" ]
}

# Succeeds if this name may select `disk`. Otherwise `reason` says why not.
is_meant() { # DEVICE
    classify_disk "$disk"
    # A blank local disk behind a SAS expander becomes doubtful through the partitions that it gets here.
    is_selected_by "$1" || { [ "$class" = protected ] && partitions "$disk" | grep -qF 'name="collective-'; }
}

# Adds a partition, unless the disk has it.
create() { # NAME DEVICE SIZE FORMAT MOUNT
    find_named_disk "$2" || fail "$2 is not a disk of this node"
    is_meant "$2" || fail "$2 is not used, because $reason"
    ! find_partition "$disk" "$1" || return 0
    ! hides_files "$5" || fail "$1 is not mounted, because it would hide the files in $5"
    signatures=$(signatures_of "$disk") || fail "cannot read $2"
    # A pipe would take a table that cannot be read for one without other partitions.
    case $signatures in *gpt* | PMBR) table=$(sfdisk -d "$disk") || fail "cannot read the partitions of $2" ;; *) table= ;; esac
    if [ -z "$signatures" ]; then
        echo 'label: gpt' | sfdisk -q "$disk" || fail "cannot partition $2"
    elif echo "$signatures" | grep -qvxE 'gpt|PMBR' || echo "$table" | grep '^/dev/' | grep -qvF 'name="collective-'; then
        [ "$class" = local ] || fail "$2 holds other data, and $reason, so it is not formatted"
        fail "$2 holds other data, so it is not formatted; to erase only this disk," \
            "name it in deployment.wipedisks and deploy with --wipe"
    fi
    udevadm settle
    echo "size=$3, name=collective-$1" | sfdisk -q --append --wipe-partitions always "$disk" ||
        fail "$2 has no room for $1"
    udevadm settle
}

# Mounts a partition. It formats only a blank one that the collective has created.
activate() { # NAME DEVICE SIZE FORMAT MOUNT OPTIONS
    # `create` has reported the reason.
    disk=$(readlink -f "$2")
    { is_meant "$2" && find_partition "$disk" "$1"; } || exit 1
    [ -b "$partition" ] || udevadm settle
    ! is_active "$partition" || return 0
    ! hides_files "$5" || fail "$1 is not mounted, because it would hide the files in $5"
    found=$(signatures_of "$partition") || fail "cannot read $partition"
    if [ -n "$found" ] || ! $is_own; then
        [ "$found" = "$4" ] || fail "$partition has ${found:-unknown data} instead of $4, so it is not formatted"
    fi
    if [ "$4" = swap ]; then
        { [ -n "$found" ] || mkswap "$partition"; } && swapon -o "$6" "$partition"
        return
    fi
    [ -n "$found" ] || "mkfs.$4" -q "$partition" || return
    mkdir -p "$5" && mount -t "$4" -o "$6" "$partition" "$5" || return
    [ -n "$found" ] || chmod 1777 "$5"
}

