# shellcheck shell=sh disable=SC2154
# Erases disks in parallel. Each disk, and each controller without a driver, gets one line in $work/erased as soon as
# its result is known. The first stage sends those lines to the audit log.

record() { echo "$*" | tee -a "$work/erased"; }

# Records something that keeps its data although the wipe was meant to erase it.
record_failure() { # DESCRIPTION REASON
    record "left $1, because $2"
    echo "${1%%,*} ($2)" >>"$work/kept"
}

contains() { case " $1 " in *" $2 "*) ;; *) return 1 ;; esac } # WORDS WORD

# Many NVMe drives format all their namespaces at once.
is_only_namespace() { [ "$(list_disks | grep -c "^${1%n*}n")" = 1 ]; }

# Some disks accept a command to erase themselves, and do nothing.
has_signature() {
    blockdev --flushbufs "$1"
    blkid -p "$1" >/dev/null
}

# Erases a disk with its own command if it has one, which also reaches spare blocks. Sets `method`.
erase() { # DISK
    if [ "$(transport_of "$1")" = pcie ] && has nvme && is_only_namespace "$1"; then
        method="NVMe format"
        # Older releases of nvme-cli know no --force, and do not ask.
        if nvme format --ses=1 --force "$1" || nvme format --ses=1 "$1" </dev/null; then
            has_signature "$1" || return 0
        fi
    fi
    # Older releases of blkdiscard have no such option, and do not check for file systems.
    force=$(blkdiscard --help | grep -o -e --force | head -n 1)
    method="secure discard"
    if blkdiscard ${force:+"$force"} --secure "$1" 2>/dev/null && ! has_signature "$1"; then return 0; fi
    method="writing zeros"
    blkdiscard ${force:+"$force"} --zeroout "$1"
}

erase_and_record() { # DISK DESCRIPTION
    if erase "$1"; then record "erased $2, by $method"; else record_failure "$2" "$method failed"; fi
}

# Sets `named` to the devices of the named disks, and `wants_local` to whether all local disks are to be erased.
select_disks() { # DISKS
    named='' wants_local=false
    for name in $(echo "$1" | tr , ' '); do
        # The boot script puts /dev/ before each word.
        case $name in all | local | /dev/local) wants_local=true && continue ;; esac
        require_named_disk "$name"
        list_disks | grep -qxF "$disk" || fail "$name is not a whole disk; nothing was erased"
        named="$named $disk"
    done
}

# Starts to erase a disk, or records why it is left.
handle_disk() { # DISK
    classify_disk "$1"
    description=$(describe_disk "$1")
    if contains "$named" "$1" || { $wants_local && [ "$class" = local ]; }; then
        erase_and_record "$1" "$description" &
        erasers="$erasers $!"
        return
    fi
    for other in $(other_paths "$1"); do
        # Of any other disk, a repeated ID does not prove that its data is gone.
        if [ "$class" = shared ] && contains "$named" "$other"; then
            record "$description, is another path to $other"
            return
        fi
    done
    case $wants_local:$class in
        true:protected | true:unusable)
            record_failure "$description" "$reason"
            remedy="; name the disks to erase by their paths below /dev/disk in deployment.wipedisks"
            ;;
        *) record "left $description, because ${reason:-it is not named}" ;;
    esac
}

# Handles all disks, including those that appear while others are being erased.
handle_disks() {
    handled='' before=none
    while [ "$handled" != "$before" ]; do
        before=$handled erasers=
        for next in $(list_disks); do
            if contains "$handled" "$next"; then continue; fi
            handled="$handled $next"
            handle_disk "$next"
        done
        for eraser in $erasers; do wait "$eraser" || fail "a process that was erasing a disk has died"; done
    done
    for next in $named $seen; do
        contains "$handled" "$next" || record_failure "$next" "it has disappeared"
    done
}

handle_controllers() {
    driverless_controllers | while read -r class description; do
        if $wants_local && [ "$class" = local ]; then
            record_failure "$description" "the image has no driver for it"
        else
            record "left $description, because the image has no driver for it"
        fi
    done
}

# Prints the short names of all that has a result.
names_of() { sed -n "s,/dev/,,; s/^$1 \([^,]*\),.*/\1/p" "$work/erased" | sort | paste -sd, | sed 's/,/, /g'; }

wipe_disks() { # DISKS
    : >"$work/kept"
    remedy=
    wait_for_all_disks
    select_disks "$1"
    stop_arrays
    handle_disks
    handle_controllers
    sync
    [ ! -s "$work/kept" ] || fail "data remains on $(paste -sd, "$work/kept" | sed 's/),/), /g')$remedy"
    erased=$(names_of erased) left=$(names_of left)
    [ -n "$erased" ] || fail "the node has no local disk; nothing was erased"
    record "${left:+disks left: $left; }disks erased: $erased"
}
