# shellcheck shell=bash
# Library for the tests that install a package in one clean Debian, which works without overlayfs. It includes lab.sh.
#
#   root_init [TOOL...]             first call, instead of lab_init; the Debian is in $root
#   inside COMMAND...               runs a command there
#   install_deb DEB [PACKAGE...]    installs packages there
#   start_daemon HOST               starts the installed daemon on a host of lab.sh, without systemd; its ID is in $!
#   client HOST WORD...             runs the installed client against that daemon
#   boot_root                       boots systemd there; fails if this host cannot
#   booted COMMAND...               runs a command under that systemd
#   property NAME                   prints a property of collectived.service

# shellcheck source=tests/support/lab.sh
. "$(dirname "${BASH_SOURCE[0]}")/lab.sh"

root_init() {
    lab_init unshare setpriv "$@"
    lab_base
    root=$work/root
    mkdir "$root"
    tar -C "$root" -xf "$BASE"
    cp /etc/resolv.conf "$root/etc/resolv.conf"
}

inside() { lab_chroot "$root" "$@"; }

install_deb() {
    cp "$1" "$root/tmp/collective.deb"
    inside apt-get install -qy --no-install-recommends /tmp/collective.deb "${@:2}" >>"$work/apt.log" 2>&1
}

# Without systemd

unit() { # KEY: its last value in the unit
    sed -n "s/^$1=//p" "$root/usr/lib/systemd/system/collectived.service" | tail -n 1
}

# Runs in a mount, host name and network namespace of the member's own, and becomes the daemon.
start_as_the_unit_says() { # NAME
    local name=$1 device options=rw capabilities
    hostname "$name"
    mount --make-rprivate /
    mount --rbind "$root" "$root"
    [ "$(unit ProcSubset)" != pid ] || options+=,subset=pid
    [ -z "$(unit ProtectProc)" ] || options+=,hidepid=$(unit ProtectProc)
    mount -t proc -o "$options" proc "$root/proc"
    mount --bind "$root/proc/sys" "$root/proc/sys"
    mount -o remount,bind,ro "$root/proc/sys"
    mount -t tmpfs tmpfs "$root/tmp"
    mount -t tmpfs tmpfs "$root/dev"
    for device in null zero full random urandom; do
        touch "$root/dev/$device"
        mount --bind "/dev/$device" "$root/dev/$device"
    done
    mkdir -p "$root/var/lib/collective" "$root/run/collective"
    mount --bind "$work/$name/state" "$root/var/lib/collective"
    mount --bind "$work/$name/run" "$root/run/collective"
    [ "$(unit ProtectSystem)" != strict ] || mount -o remount,bind,ro "$root"
    capabilities=-all$(unit CapabilityBoundingSet | sed 's/CAP_/,+/g; s/ //g' | tr '[:upper:]' '[:lower:]')
    umask "$(unit UMask)"
    # shellcheck disable=SC2046 # ExecStart is a command line.
    exec chroot "$root" setpriv --reuid "$(unit User)" --regid "$(unit Group)" --init-groups --no-new-privs \
        --bounding-set "$capabilities" --inh-caps "$capabilities" --ambient-caps "$capabilities" \
        env -i PATH=/usr/local/sbin:/usr/local/bin:/usr/sbin:/usr/bin $(unit ExecStart)
}

start_daemon() {
    mkdir -p "$work/$1"/{state,run}
    chown -R "$(inside id -u collective):$(inside id -g collective)" "$work/$1"/{state,run}
    chmod "$(unit StateDirectoryMode)" "$work/$1/state"
    ip netns exec "$lab_prefix$1" unshare --mount --uts bash -euo pipefail \
        -c "$(declare -p work root; declare -f unit start_as_the_unit_says); start_as_the_unit_says $1" >>"$work/$1.log" 2>&1 &
    wait_for "$1 answers" client "$1" show
}

client() { "$root/usr/bin/collective" -s "$work/$1/run/admin.sock" "${@:2}" 2>>"$work/client.log"; }

# With systemd

boot_root() {
    systemd-nspawn --quiet --directory="$root" --boot --register=no --keep-unit --private-network --console=pipe \
        >"$work/boot.log" 2>&1 &
    root_supervisor=$!
    for _ in {1..300}; do
        booted systemctl list-jobs >/dev/null 2>&1 && return
        sleep 0.1
    done
    return 1
}

booted() {
    local first
    first=$(cat "/proc/$root_supervisor/task/$root_supervisor/children")
    nsenter --target "${first%% *}" --mount --uts --ipc --net --pid -- "$@" 2>>"$work/booted.log"
}

property() { booted systemctl show collectived --property "$1" --value; }
