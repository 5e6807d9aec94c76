# shellcheck shell=bash
# Library for package tests: Debian containers that boot systemd, and networks between them. Source it as root.
#
#   lab_init [TOOL...]                        first call; exits with 69 if this host lacks a tool or a kernel feature
#   lab_image [PACKAGE...]                    selects the Debian packages of the containers that are created next
#   lab_network NETWORK                       creates a switch
#   lab_host NAME                             creates a network namespace only; its commands are this host's programs
#   lab_container NAME                        creates a container; its files are in $work/NAME/root
#   lab_connect NAME NETWORK NIC [CIDR...]    plugs a host or container into a switch, at the port NAME-NIC
#   lab_boot NAME...                          boots containers, also again after lab_crash
#   lab_install DEB NAME...                   installs the package in running containers
#   lab_join FIRST ADDRESS NAME...            joins members to FIRST, which they reach at ADDRESS
#   lab_crash NAME                            kills all processes of a container at once; its NICs stay as they are
#   lab_cable NAME NIC up|down                plugs or unplugs a cable
#   on NAME COMMAND...                        runs a command in a host or container
#   wait_for DESCRIPTION COMMAND...           retries a command until it succeeds, for at most $PATIENCE seconds (60)
#   manual PAGE HEADING [NUMBER]              prints a code block of the manual
#   say MESSAGE, fail MESSAGE
#
# Everything is removed on exit, including the test's background jobs. A failed test prints the end of every journal
# and of $work/*.log. Set BASE to the path of a tar file to cache the base image there, and other images in BASE.d.

project=$(realpath "$(dirname "${BASH_SOURCE[0]}")/../..")

say() { echo "$0: $*, after $SECONDS s"; }

fail() {
    echo "$0: $*" >&2
    exit 1
}

lab_unsupported() {
    echo "$0: $*" >&2
    exit 69
}

wait_for() {
    local deadline=$((SECONDS + ${PATIENCE:-60}))
    until "${@:2}" >"$work/last-attempt.log" 2>&1; do
        [ "$SECONDS" -lt "$deadline" ] || fail "timed out waiting until $1"
        sleep 0.2
    done
}

lab_init() {
    local tool
    if [ "$(id -u)" -ne 0 ]; then
        echo "$0: must be run as root" >&2
        exit 77
    fi
    for tool in mmdebstrap nsenter flock ip "$@"; do
        command -v "$tool" >/dev/null || lab_unsupported "$tool is not installed"
    done
    work=$(mktemp -d)
    lab_prefix=lab$$-
    lab_namespaces=()
    lab_mounts=()
    declare -gA lab_supervisors=() lab_inits=()
    BASE=${BASE:-$work/base.tar}
    trap lab_cleanup EXIT
    trap 'exit 130' INT TERM
    lab_host switches
}

lab_cleanup() {
    local code=$? name path pid
    set +e
    if [ "$code" -ne 0 ]; then
        for name in "${!lab_inits[@]}"; do
            on "$name" journalctl --no-pager --lines 20 >"$work/$name-journal.log" 2>&1
        done
        tail -n 20 "$work"/*.log >&2
        echo "$0: FAILED with exit code $code" >&2
    fi
    for name in "${!lab_inits[@]}"; do lab_crash "$name"; done
    for pid in $(jobs -p); do kill "$pid" 2>/dev/null; done
    for name in "${lab_namespaces[@]}"; do
        ip netns pids "$lab_prefix$name" | xargs -r kill -KILL 2>/dev/null
        ip netns del "$lab_prefix$name"
    done
    wait
    for path in $(lab_cgroups); do
        find "$path" -depth -type d -path "$path/$lab_prefix*" -delete
    done
    for path in "${lab_mounts[@]}"; do umount --lazy "$path"; done
    rm -rf --one-file-system "$work"
    exit "$code"
}

# Images

# Creates the tar file BASE, a minimal Debian without systemd, unless it exists.
lab_base() {
    mkdir -p "$BASE.d"
    (
        flock 9
        if [ ! -s "$BASE" ]; then
            # shellcheck disable=SC1091
            mmdebstrap --quiet --variant=apt --skip=cleanup/apt/lists "$(. /etc/os-release && echo "${VERSION_CODENAME:-stable}")" "$BASE.d/base.tar"
            mv "$BASE.d/base.tar" "$BASE"
        fi
    ) 9>"$BASE.d/base.lock"
}

lab_chroot() { # ROOT COMMAND...
    chroot "$1" env -i PATH=/usr/sbin:/usr/bin:/sbin:/bin DEBIAN_FRONTEND=noninteractive ${http_proxy:+http_proxy="$http_proxy"} "${@:2}"
}

lab_apt_install() { # ROOT PACKAGE...
    cp /etc/resolv.conf "$1/etc/resolv.conf"
    lab_chroot "$1" apt-get install -qy --no-install-recommends "${@:2}" >>"$work/apt.log" 2>&1
    # A container has no name server, and generates its own machine ID.
    truncate --size 0 "$1/etc/resolv.conf" "$1/etc/machine-id"
}

lab_overlay() { # LOWER UPPER MOUNTPOINT
    mkdir -p "$2" "$2.work" "$3"
    mount -t overlay -o "lowerdir=$1,upperdir=$2,workdir=$2.work" overlay "$3" || lab_unsupported "overlayfs is not available"
}

lab_build_systemd_layer() { # DIRECTORY
    tar -C "$1" -xf "$BASE"
    echo force-unsafe-io >"$1/etc/dpkg/dpkg.cfg.d/lab"
    lab_apt_install "$1" systemd-sysv dbus iproute2 iputils-ping procps \
        bubblewrap busybox-static ipxe openssh-client squashfs-tools xz-utils zstd
    rm -f "$1/etc/hostname" "$1/var/lib/dbus/machine-id"
}

lab_build_package_layer() { # DIRECTORY PACKAGE...
    lab_overlay "$BASE.d/systemd" "$1" "$work/image"
    lab_mounts+=("$work/image")
    lab_apt_install "$work/image" "${@:2}"
    umount "$work/image"
    unset 'lab_mounts[-1]'
}

# Builds a layer unless it is cached. Tests that run at the same time wait for each other.
lab_layer() { # NAME BUILDER [ARGUMENT...]
    local layer=$BASE.d/$1 lock
    exec {lock}>"$layer.lock"
    flock "$lock"
    if [ ! -d "$layer" ]; then
        rm -rf --one-file-system "$layer.new" "$layer.new.work"
        mkdir "$layer.new"
        "$2" "$layer.new" "${@:3}"
        mv "$layer.new" "$layer"
    fi
    exec {lock}>&-
}

# Every image has systemd, dbus, iproute2, ping, procps and the package's dependencies.
lab_image() {
    local name
    command -v systemd-nspawn >/dev/null || lab_unsupported "systemd-nspawn is not installed"
    lab_base
    lab_layer systemd lab_build_systemd_layer
    lab_layers=$BASE.d/systemd
    if [ $# -gt 0 ]; then
        name=$(echo "$*" | sha256sum | cut -c 1-12)
        lab_layer "$name" lab_build_package_layer "$@"
        lab_layers=$BASE.d/$name:$lab_layers
    fi
}

# Networks

lab_host() {
    "$project/tests/support/network" host "$lab_prefix$1" || lab_unsupported "network namespaces are not available"
    lab_namespaces+=("$1")
}

lab_network() { on switches "$project/tests/support/network" switch "$1" || lab_unsupported "this kernel has no bridges"; }

lab_connect() { on switches "$project/tests/support/network" plug "$lab_prefix$1" "$3" "$2" "$1-$3" "${@:4}"; }

lab_cable() { on switches ip link set dev "$1-$2" "$3"; }

# Containers

lab_container() {
    lab_host "$1"
    lab_overlay "$lab_layers" "$work/$1/changes" "$work/$1/root"
    lab_mounts+=("$work/$1/root")
    echo "$1" >"$work/$1/root/etc/hostname"
    echo "127.0.0.1 localhost" >"$work/$1/root/etc/hosts"
}

# Prints this shell's cgroup in each hierarchy in which systemd tracks processes.
lab_cgroups() {
    local unified legacy
    unified=$(findmnt --noheadings --first-only --types cgroup2 --output TARGET)
    legacy=$(sed -n 's/^[0-9]*:name=systemd://p' /proc/$$/cgroup)
    [ -z "$unified" ] || realpath "$unified$(sed -n 's/^0:://p' /proc/$$/cgroup)"
    [ -z "$legacy" ] || realpath "/sys/fs/cgroup/systemd$legacy"
}

# Each container needs its own cgroup: otherwise every systemd takes the others' services for its own.
lab_nspawn() { # NAME
    local cgroup
    for cgroup in $(lab_cgroups); do
        cgroup=$(mktemp -d "$cgroup/$lab_prefix$1-XXXX")
        chmod 755 "$cgroup"
        echo "$BASHPID" >"$cgroup/cgroup.procs"
    done
    exec systemd-nspawn --quiet --boot --directory="$work/$1/root" --machine="$lab_prefix$1" \
        --hostname="$(cat "$work/$1/root/etc/hostname")" \
        --register=no --keep-unit --console=passive --resolv-conf=off --timezone=off --link-journal=no \
        --network-namespace-path="/run/netns/$lab_prefix$1" --capability=CAP_NET_ADMIN
}

lab_find_init() { # NAME
    local pid
    pid=$(pgrep --parent "${lab_supervisors[$1]}" --exact systemd) && lab_inits[$1]=$pid
}

lab_has_booted() { [[ $(on "$1" systemctl is-system-running) =~ ^(running|degraded)$ ]]; }

lab_boot() {
    local name
    for name; do
        lab_nspawn "$name" </dev/null >>"$work/$name-boot.log" 2>&1 &
        lab_supervisors[$name]=$!
    done
    for name; do
        wait_for "systemd runs in $name" lab_find_init "$name"
        wait_for "$name has booted" lab_has_booted "$name"
    done
}

lab_crash() {
    kill -KILL "${lab_inits[$1]}"
    # systemd-nspawn reports the signal as a failure.
    wait "${lab_supervisors[$1]}" || [ $? -eq 1 ]
    unset "lab_inits[$1]" "lab_supervisors[$1]"
}

on() {
    if [ -n "${lab_inits[$1]:-}" ]; then
        nsenter --target "${lab_inits[$1]}" --mount --uts --ipc --net --pid -- \
            env -i PATH=/usr/local/sbin:/usr/local/bin:/usr/sbin:/usr/bin HOME=/root LANG=C.UTF-8 DEBIAN_FRONTEND=noninteractive "${@:2}"
    elif [ -d "$work/$1/root" ]; then
        echo "$0: the container $1 is not running" >&2
        return 1
    else
        ip netns exec "$lab_prefix$1" "${@:2}"
    fi
}

lab_install() {
    local name
    for name in "${@:2}"; do
        cp "$1" "$work/$name/root/root/collective.deb"
        on "$name" dpkg --install /root/collective.deb >>"$work/apt.log" 2>&1
        wait_for "the daemon on $name answers" on "$name" collective show
    done
}

lab_join() {
    local name
    for name in "${@:3}"; do
        on "$name" collective join "$2" -i "$(on "$1" collective -q invite "$name")" >>"$work/join.log" 2>&1
    done
    for name in "$1" "${@:3}"; do
        wait_for "$name has quorum" on "$name" collective wait --quorum
    done
}

# The manual

manual() {
    awk -v heading="$2" -v wanted="${3:-1}" '
        /^```/ { inside = !inside; if (inside && found) count++; next }
        !inside && /^#+ / { sub(/^#+ /, ""); found = $0 == heading }
        inside && found && count == wanted { print; printed = 1 }
        END { exit !printed }' "$project/docs/$1" || fail "$1 has no code block under '$2'"
}
