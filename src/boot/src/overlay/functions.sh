# shellcheck shell=sh
# The functions with which a node applies its overlay. They use only what every image has.
set -eu
umask 022
PATH=/usr/sbin:/usr/bin:/sbin:/bin
new=.collective-new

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
    [ -d "${1%/*}/" ] || mkdir -p "${1%/*}"
    (umask 077 && base64 -d >"$1$new")
    [ "$1" != /etc/fstab ] || keep_system_mounts "$1$new"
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
    label "$1"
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
        echo "$1" | base64 | put /etc/ssh/sshd_config.d/10-collective.conf 0644 root:root
    elif [ -e /etc/ssh/sshd_config ]; then
        sed -i "1i $1" $config
    else
        printf '%s\nInclude %s\n' "$1" $config | base64 | put /etc/ssh/sshd_config 0644 root:root
    fi
}

install_certificate() { # CERTIFICATE
    certificate=/etc/ssh/ssh_host_ed25519_key-cert.pub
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
