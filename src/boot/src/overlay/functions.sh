# shellcheck shell=sh
# The functions with which a node applies its overlay. They use only what every image has.
set -eu
umask 022
PATH=/usr/sbin:/usr/bin:/sbin:/bin
new=.collective-new
certificate=/etc/ssh/ssh_host_ed25519_key-cert.pub
# The directory below which an overlay's files are written. Only a comparison sets it.
root=

# Restores the SELinux label of a path. A kernel with SELinux shows that file also if the image has neither policy nor tools.
label() { [ ! -e /sys/fs/selinux/enforce ] || ! command -v restorecon >/dev/null || restorecon "$1"; }

# The lines of fstab that describe the disk on which the system is installed.
system_mounts='^[[:space:]]*[^#[:space:]]+[[:space:]]+(/|/boot|/boot/efi)[[:space:]]'

# Gives a new fstab the present one's lines for the system's own disk.
keep_system_mounts() { # FILE
    { [ ! -e /etc/fstab ] || grep -E "$system_mounts" /etc/fstab || [ $? = 1 ]; } >"$1$new"
    grep -vE "$system_mounts" "$1" >>"$1$new" || [ $? = 1 ]
    mv -fT "$1$new" "$1"
}

# Replaces a file at once, with the base64 text on stdin.
put() { # PATH MODE OWNER
    file=$root$1
    [ -d "${file%/*}/" ] || mkdir -p "${file%/*}"
    (umask 077 && base64 -d >"$file$new")
    [ "$1" != /etc/fstab ] || keep_system_mounts "$file$new"
    if [ "$3" != root:root ] && ! chown -- "$3" "$file$new"; then
        rm "$file$new"
        echo "cannot give $1 to $3" >&2
        return 1
    fi
    chmod "$2" "$file$new"
    mv -fT "$file$new" "$file"
    label "$file"
}

# Prints the last of the lines that have the same key, in their order. The options of sort count the line's number as a field.
last_by_key() { grep -n . | sort -rn | LC_ALL=C sort -s -u "$@" | sort -n | cut -d: -f2-; }

# Adds the lines of the base64 text on stdin to a file, which keeps its mode and owner. An account replaces the one of its
# name, and a mount the one at its place.
add_lines() { # PATH MODE OWNER
    added=$(base64 -d | tr -d '\r')
    old=$root$1
    if [ -e "$old" ]; then set -- "$1" "$(stat -L -c %a "$old")" "$(stat -L -c %u:%g "$old")"; else old=/dev/null; fi
    case $1 in
        /etc/passwd | /etc/group | /etc/shadow | /etc/gshadow) { cat "$old"; printf '\n%s\n' "$added"; } | last_by_key -t: -k2,2 ;;
        /etc/fstab) { cat "$old"; printf '\n%s\n' "$added"; } | sed '/^[[:space:]]*#/d; s/^[[:space:]]*//' | last_by_key -b -k2,2 ;;
        *) grep '' "$old" || [ $? = 1 ]; printf '%s\n' "$added" | grep -vxFf "$old" || [ $? = 1 ] ;;
    esac | base64 | put "$@"
    # PAM rejects an account that has no line in this file.
    if [ "$1" = /etc/passwd ] && [ -z "$root" ] && [ -e /etc/shadow ]; then
        known=$(cut -d: -f1 /etc/shadow)
        cut -d: -f1 /etc/passwd | grep -vxF "$known" | sed 's/$/:*:::::::/' | base64 | add_lines /etc/shadow 0600 root:root
    fi
}

directory() { # PATH MODE OWNER
    mkdir -p "$root$1"
    chown -- "$3" "$root$1"
    chmod "$2" "$root$1"
    label "$root$1"
}

link() { # PATH TARGET
    ln -sfnT -- "$2" "$root$1"
}

# Replaces the line that ends in a mark, and keeps all others.
set_line() { # FILE MARK LINE
    { [ ! -e "$1" ] || grep -v " $2\$" "$1" || [ $? = 1 ]; } >"$1$new"
    printf '%s %s\n' "$3" "$2" >>"$1$new"
    mv -fT "$1$new" "$1"
    label "$1"
}

# Lets the collective log in, and trusts its host certificates. sshd uses only one TrustedUserCAKeys, which is left to the site.
trust_authority() { # PUBLIC-KEY
    [ -d /root/.ssh ] || directory /root/.ssh 700 root:root
    mkdir -p /etc/ssh
    set_line /root/.ssh/authorized_keys collective-ca "cert-authority $1"
    chmod 600 /root/.ssh/authorized_keys
    set_line /etc/ssh/ssh_known_hosts collective-ca "@cert-authority * $1"
    # The example installers also let other users log in, through this file.
    echo "$1" >/etc/ssh/collective_ca.pub
}

# Adds a line to the configuration of sshd, in a file of its own where sshd reads those.
configure_sshd() { # LINE
    config=/etc/ssh/sshd_config
    # SUSE's sshd reads this one unless the other exists.
    [ -e $config ] || config=/usr/etc/ssh/sshd_config
    if grep -qsxF "$1" $config; then
        return 0
    elif grep -qsiE '^[[:space:]]*Include(.*[[:space:]])"?(/etc/ssh/)?sshd_config\.d/\*' $config; then
        echo "$1" | base64 | add_lines /etc/ssh/sshd_config.d/10-collective.conf 0644 root:root
    elif [ -e /etc/ssh/sshd_config ]; then
        sed -i "1i $1" $config
    else
        printf '%s\nInclude %s\n' "$1" $config | base64 | put /etc/ssh/sshd_config 0644 root:root
    fi
}

# Lets users log in from the nodes in shosts.equiv, which prove their names by their host certificates, and to those nodes.
allow_trusted_nodes() {
    [ -e /etc/ssh/shosts.equiv ] || return 0
    configure_sshd 'HostbasedAuthentication yes'
    configure_sshd 'HostbasedUsesNameFromPacketOnly yes'
    # ssh-keysign reads only the system's main configuration, and what that includes.
    client=/etc/ssh/ssh_config
    if [ ! -e $client ]; then
        if [ -e /usr$client ]; then echo "Include /usr$client"; else echo; fi >$client
    fi
    grep -qx 'EnableSSHKeysign yes' $client || sed -i '1i EnableSSHKeysign yes\nHostbasedAuthentication yes' $client
    label $client
    # On RHEL 8 and 9, ssh-keysign has only the rights of this group.
    if grep -q '^ssh_keys:' /etc/group && [ -e /etc/ssh/ssh_host_ed25519_key ]; then
        chgrp ssh_keys /etc/ssh/ssh_host_ed25519_key && chmod 640 /etc/ssh/ssh_host_ed25519_key
    fi
}

install_certificate() { # CERTIFICATE
    echo "$1" >$certificate
    label $certificate
    configure_sshd "HostCertificate $certificate"
    [ -d /run/systemd/system ] || return 0
    systemctl --quiet try-reload-or-restart ssh.service 2>/dev/null || systemctl --quiet try-reload-or-restart sshd.service
    # sshd refuses logins while it reloads.
    for _ in 1 2 3 4 5; do
        ! ssh-keyscan -c -t ed25519 127.0.0.1 2>/dev/null | grep -qF "$(cut -d' ' -f2 $certificate)" || break
        sleep 1
    done
}

# Enables the first of these services that the image has and does not mask, with the units that belong to it.
enable_first() {
    for unit in "$@"; do
        own=/etc/systemd/system/$unit
        if [ -e "$own" ] || [ -L "$own" ]; then
            [ -s "$own" ] || continue
        elif [ ! -e "/usr/lib/systemd/system/$unit" ] && [ ! -e "/lib/systemd/system/$unit" ]; then
            continue
        fi
        SYSTEMD_OFFLINE=1 SYSTEMCTL_SKIP_SYSV=1 systemctl --quiet --root=/ enable "$unit"
        return 0
    done
    echo "the image lacks or masks all of these services: $*" >&2
    return 1
}

prepare_boot() { # THE WORD THAT STANDS FOR THE PREFIX LENGTH OF THE BOOT NETWORK
    for file in /etc/systemd/network/10-collective-* /etc/NetworkManager/system-connections/collective-*; do
        [ ! -e "$file" ] || sed -i "s|/$1\$|/${COLLECTIVE_PREFIX:-24}|" "$file"
    done
    for file in /etc/NetworkManager/system-connections/collective-*; do
        [ ! -e "$file" ] || chmod 600 "$file"
    done
    # SUSE's chronyd reads the file in /usr/etc unless the other exists.
    [ ! -e /usr/etc/chrony.conf ] || [ -e /etc/chrony.conf ] || echo 'include /usr/etc/chrony.conf' >/etc/chrony.conf
    for file in /etc/chrony.conf /etc/chrony/chrony.conf; do
        [ ! -e "$file" ] || [ ! -e /etc/chrony.collective.conf ] || echo 'include /etc/chrony.collective.conf' >>"$file"
    done
    # Ubuntu leaves Ethernet to netplan, unless an empty file of this name overrides that.
    unmanaged=NetworkManager/conf.d/10-globally-managed-devices.conf
    [ ! -e /usr/lib/$unmanaged ] || [ -e /etc/$unmanaged ] || put /etc/$unmanaged 0644 root:root </dev/null
    # The image's own lines name the disk of the machine that built it.
    [ ! -f /etc/fstab ] || sed -i -E "\\,$system_mounts,d" /etc/fstab
    enable_first NetworkManager.service systemd-networkd.service
    enable_first ssh.service sshd.service
    # An empty file makes systemd generate an ID, without the questions of a first boot.
    : >/etc/machine-id
    [ -e /etc/ssh/ssh_host_ed25519_key ] || ssh-keygen -q -t ed25519 -N '' -f /etc/ssh/ssh_host_ed25519_key
}
