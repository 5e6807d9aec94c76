# shellcheck shell=sh
# The functions with which a node applies its overlay. They use only what every image has.
set -eu
umask 022
PATH=/usr/sbin:/usr/bin:/sbin:/bin
new=.collective-new

# Restores the SELinux label of a path, where SELinux is active.
label() { [ ! -e /sys/fs/selinux/enforce ] || restorecon "$1"; }

# Replaces a file at once, with the base64 text on stdin.
put() { # PATH MODE OWNER
    [ -d "${1%/*}/" ] || mkdir -p "${1%/*}"
    (umask 077 && base64 -d >"$1$new")
    if [ "$3" != root:root ] && ! chown -- "$3" "$1$new"; then
        rm "$1$new"
        echo "cannot give $1 to $3" >&2
        return 1
    fi
    chmod "$2" "$1$new"
    mv -fT "$1$new" "$1"
    label "$1"
}

directory() { # PATH MODE OWNER
    mkdir -p "$1"
    chown -- "$3" "$1"
    chmod "$2" "$1"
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
    set_line /root/.ssh/authorized_keys collective-ca "cert-authority $1"
    chmod 600 /root/.ssh/authorized_keys
    set_line /etc/ssh/ssh_known_hosts collective-ca "@cert-authority * $1"
    # The example installers also let other users log in, through this file.
    echo "$1" >/etc/ssh/collective_ca.pub
}

install_certificate() { # CERTIFICATE
    certificate=/etc/ssh/ssh_host_ed25519_key-cert.pub
    echo "$1" >$certificate
    grep -q "^HostCertificate $certificate" /etc/ssh/sshd_config || sed -i "1i HostCertificate $certificate" /etc/ssh/sshd_config
    [ -d /run/systemd/system ] || return 0
    systemctl --quiet try-reload-or-restart ssh.service 2>/dev/null || systemctl --quiet try-reload-or-restart sshd.service
    # sshd refuses logins while it reloads.
    for _ in 1 2 3 4 5; do
        ! ssh-keyscan -c -t ed25519 127.0.0.1 2>/dev/null | grep -qF "$(cut -d' ' -f2 $certificate)" || break
        sleep 1
    done
}

# Enables the first of these services that the image has.
enable_first() {
    for unit in "$@"; do
        for directory in /usr/lib/systemd/system /lib/systemd/system; do
            if [ -e "$directory/$unit" ]; then
                ln -sf "$directory/$unit" /etc/systemd/system/multi-user.target.wants/
                return 0
            fi
        done
    done
    echo "the image has none of these services: $*" >&2
    return 1
}

prepare_boot() { # THE WORD THAT STANDS FOR THE PREFIX LENGTH OF THE BOOT NETWORK
    for file in /etc/systemd/network/10-collective-* /etc/NetworkManager/system-connections/collective-*; do
        [ ! -e "$file" ] || sed -i "s|/$1\$|/${COLLECTIVE_PREFIX:-24}|" "$file"
    done
    for file in /etc/NetworkManager/system-connections/collective-*; do
        [ ! -e "$file" ] || chmod 600 "$file"
    done
    for file in /etc/chrony.conf /etc/chrony/chrony.conf; do
        [ ! -e "$file" ] || [ ! -e /etc/chrony-collective.conf ] || echo 'include /etc/chrony-collective.conf' >>"$file"
    done
    mkdir -p /etc/systemd/system/multi-user.target.wants
    enable_first NetworkManager.service systemd-networkd.service
    enable_first ssh.service sshd.service
    # An empty file makes systemd generate an ID, without the questions of a first boot.
    : >/etc/machine-id
    [ -e /etc/ssh/ssh_host_ed25519_key ] || ssh-keygen -q -t ed25519 -N '' -f /etc/ssh/ssh_host_ed25519_key
}
