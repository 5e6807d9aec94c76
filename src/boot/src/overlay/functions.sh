# shellcheck shell=sh disable=SC2034
# The basis of the scripts with which a node applies its overlays. They use only what every image has, so no awk.
set -eu
umask 022
export PATH=/usr/sbin:/usr/bin:/sbin:/bin LC_ALL=C
new=.collective-new
newline='
'
# The drafts of private files must stay in memory.
work=$(mktemp -d -p /run)
# A lost connection must not end the script between a file and its record, so the output is held back until the end.
trap '' HUP PIPE
exec 8>&1 >"$work/output"
finish() {
    cat "$work/output" >&8 || :
    rm -rf "$work"
}
trap finish EXIT

fail() { printf '%s\n' "$*" >&2; exit 1; }

# dash has no pipefail, so `set -e` misses a failure on the left of a pipe, in a condition or in an argument. The tools
# that process text therefore empty this file when they fail, which needs neither space nor another process.
intact=$work/intact
echo >"$intact"

# `command eval` keeps the shell alive if it cannot fork.
run_tool() { # HIGHEST-GOOD-STATUS TOOL ARGUMENT...
    command eval '(shift; exec "$@")' || [ $? -le "$1" ] || { : >"$intact" && return 2; }
}

for tool in base64 cat cut head sed sha256sum sort tail tr uniq wc; do eval "$tool() { run_tool 0 $tool \"\$@\"; }"; done

# Like grep, but finding nothing is no error.
filter() { run_tool 1 grep -a "$@"; }

# This precedes each change that depends on the output of such tools.
require_intact() { [ -s "$intact" ] || fail "a command has failed on the node, so its files were not changed any further"; }

# Succeeds if stdin has the content of a file.
equals() { [ "$(sha256sum)" = "$(sha256sum <"$1")" ]; }

exists() { [ -L "$1" ] || [ -e "$1" ]; }

is_directory() { [ ! -L "$1" ] && [ -d "$1" ]; }

# Restores the SELinux label of a path. A kernel with SELinux shows that file also if the image has no tools for it.
label() { [ ! -e /sys/fs/selinux/enforce ] || ! command -v restorecon >/dev/null || restorecon "$1"; }

# The lines of fstab that describe the disk on which the system is installed.
system_mounts='^[[:space:]]*[^#[:space:]]+[[:space:]]+(/|/boot|/boot/efi)[[:space:]]'

remove_system_mounts() { [ ! -f "$1" ] || sed -i -E "\\,$system_mounts,d" "$1"; }

# Prints `own` or `foreign` and the place of each mount except the root. The node's own are the writable file systems
# in its memory and on its disks. A bind mount may show anything, and fstab marks SAN volumes with `_netdev`.
classify_mounts() {
    [ -e /proc/self/mountinfo ] || return 0
    remote=$([ ! -f /etc/fstab ] || sed -nE 's,^\s*[^#[:space:]]+\s+(\S*[^/[:space:]])/?\s.*_netdev.*,\1,p' /etc/fstab)
    while read -r _ _ _ subtree place options rest; do
        rest=${rest#*- }
        case ${rest%% *}:$subtree in
            ext[234]:/ | xfs:/ | vfat:/ | f2fs:/ | zfs:/ | btrfs:* | tmpfs:/ | ramfs:/ | overlay:/) kind=own ;;
            *) kind=foreign ;;
        esac
        case $options in ro | ro,*) kind=foreign ;; esac
        case $newline$remote$newline in *"$newline$place$newline"*) kind=foreign ;; esac
        [ "$place" = / ] || printf '%s %s\n' $kind "$place"
    done </proc/self/mountinfo | sed 's/\\040/ /g'
}
mounts=$(classify_mounts)

# Sets `mount_point` to that of a path without links, and succeeds if that mount is the node's own.
is_on_own_mount() { # PATH
    mount_point='' kind=own
    set -f
    IFS=$newline
    for mount in $mounts; do
        place=${mount#* }
        case $1/ in "$place"/*) [ ${#place} -lt ${#mount_point} ] || mount_point=$place kind=${mount%% *} ;; esac
    done
    unset IFS
    set +f
    [ "$kind" = own ]
}

# Succeeds if a path is on one of the node's own file systems. That of a directory ends in a slash.
is_own() { # PATH
    # This comes first, because any access to a dead file server would hang.
    is_on_own_mount "$1" || return 1
    parent=${1%/*}
    while [ -n "$parent" ] && [ ! -L "$parent" ]; do parent=${parent%/*}; done
    [ -z "$parent" ] || is_on_own_mount "$(readlink -m "${1%/*}")/${1##*/}"
}

# Like `is_own`, and tells the user about any other path.
may_write() { # PATH
    is_own "$1" && return 0
    echo "skipped: $1 (the mount $mount_point is shared or read-only)"
    return 1
}

# Replaces a file in one step with a copy of another one.
replace_file() { # PATH SOURCE
    require_intact
    [ -d "${1%/*}/" ] || mkdir -p "${1%/*}"
    cp -aT --no-preserve=context --remove-destination "$2" "$1$new" || { rm -f "$1$new" && exit 1; }
    mv -fT "$1$new" "$1"
    label "$1"
}

# Writes stdin to a file of the collective itself, which needs no record.
write_text() { # PATH
    cat >"$work/text"
    if may_write "$1"; then replace_file "$1" "$work/text"; fi
}
