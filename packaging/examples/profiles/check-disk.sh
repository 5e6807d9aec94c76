#!/bin/sh
# The installer runs this before it erases anything, and must stop if it fails. A kernel name such as sda can select
# another disk at each boot, so it is accepted only for a local disk.
#   check-disk.sh DEVICE CLASSIFY-SCRIPT
set -eu

refuse() { # REASON
    echo "$1; nothing was erased" >&2
    for server in {{ servers | join(" ") }}; do
        if wget -q -T 30 -O /dev/null --post-data "failed $1; nothing was erased" "$server{{ self_path }}/state"; then break; fi
    done
    exit 1
}

# shellcheck source=src/image/src/stage/classify.sh
. "$2"

disk=$(readlink -f "$1") || true
[ -b "$disk" ] || refuse "$1 is not a disk of this node"
if is_stable_path "$1"; then exit 0; fi

classify_disk "$disk"
is_selected_by "$1" || refuse "$1 cannot be used, because $reason"
