# shellcheck shell=sh disable=SC2154
# Configures SSH, chrony and the network service, after the overlays. The results do not depend on earlier runs.
certificate=/etc/ssh/ssh_host_ed25519_key-cert.pub
trusted_hosts=/etc/ssh/shosts.equiv
root_keys=/root/.ssh/authorized_keys

# Replaces the line for the certificate authority, and keeps all others.
set_authority_line() { # FILE MODE LINE
    may_write "$1" || return 0
    { [ ! -e "$1" ] || filter -v ' collective-ca$' "$1"; } >"$work/keys"
    printf '%s collective-ca\n' "$3" >>"$work/keys"
    chmod "$2" "$work/keys"
    replace_file "$1" "$work/keys"
}

# Lets the collective log in, and trusts its host certificates. sshd uses only one TrustedUserCAKeys, which is left to
# the site.
trust_authority() { # PUBLIC-KEY
    if is_own $root_keys && [ ! -d /root/.ssh ]; then
        (umask 077 && mkdir -p /root/.ssh)
        label /root/.ssh
    fi
    set_authority_line $root_keys 600 "cert-authority $1"
    set_authority_line /etc/ssh/ssh_known_hosts 644 "@cert-authority * $1"
    # The example installers also let other users log in, through this file.
    echo "$1" | write_text /etc/ssh/collective_ca.pub
}

# `trust_authority` rewrites these files after the overlays, with a mode of its own.
has_authority_line() { [ "$path" = $root_keys ] || [ "$path" = /etc/ssh/ssh_known_hosts ]; }

may_have_own_block() { # FILE
    case $1 in /etc/ssh/sshd_config | /etc/ssh/ssh_config | /etc*/chrony.conf) ;; *) return 1 ;; esac
}

has_own_block() { may_have_own_block "$1" && grep -qsx '# BEGIN collective' "$1"; } # FILE

without_own_block() { sed '/^# BEGIN collective$/,/^# END collective$/d'; }

# Replaces the collective's lines at the top of a configuration file, where they take precedence.
set_own_block() { # FILE LINES
    [ -n "$2" ] || has_own_block "$1" || return 0
    may_write "$1" || return 0
    { [ ! -e "$1" ] || without_own_block <"$1"; } >"$work/rest"
    block=$2
    if [ ! -s "$work/rest" ]; then
        [ -n "$block" ] || { rm "$1" && return; }
        # SUSE's programs read the file in /usr/etc only if the one in /etc does not exist.
        [ ! -e "/usr$1" ] || block="$block${newline}include /usr$1"
    fi
    rm -f "$work/configuration"
    [ ! -e "$1" ] || cp -pL "$1" "$work/configuration"
    { [ -z "$block" ] || printf '# BEGIN collective\n%s\n# END collective\n' "$block"; } >"$work/configuration"
    cat "$work/rest" >>"$work/configuration"
    replace_file "$1" "$work/configuration"
}

sshd_settings() {
    [ ! -e $trusted_hosts ] || printf 'HostbasedAuthentication yes\nHostbasedUsesNameFromPacketOnly yes\n'
    [ ! -e $certificate ] || echo "HostCertificate $certificate"
}

# Gives sshd the settings that its configuration lacks, in a file of their own if it reads those.
configure_sshd() {
    drop_in=/etc/ssh/sshd_config.d/10-collective.conf
    for config in /etc/ssh/sshd_config /usr/etc/ssh/sshd_config; do
        { [ ! -e $config ] || without_own_block <$config; } >"$work/sshd"
        [ ! -s "$work/sshd" ] || break
    done
    settings=$(sshd_settings | filter -vxFf "$work/sshd")
    includes='^\s*Include(.*\s)"?(/etc/ssh/)?sshd_config\.d/\*'
    if [ -n "$settings" ] && grep -qiE "$includes" "$work/sshd"; then
        echo "$settings" | write_text $drop_in
        settings=
    elif [ -e $drop_in ] && may_write $drop_in; then
        rm $drop_in
    fi
    set_own_block /etc/ssh/sshd_config "$settings"
}

# Lets users log in to the nodes that trust this one, which proves its name by its host certificate.
configure_ssh_client() {
    [ -e $trusted_hosts ] || { set_own_block /etc/ssh/ssh_config '' && return; }
    # ssh-keysign reads only the system's main configuration, and what that includes.
    set_own_block /etc/ssh/ssh_config "EnableSSHKeysign yes${newline}HostbasedAuthentication yes"
    # On RHEL 8 and 9, ssh-keysign has only the rights of this group.
    if grep -q '^ssh_keys:' /etc/group && [ -e /etc/ssh/ssh_host_ed25519_key ]; then
        chgrp ssh_keys /etc/ssh/ssh_host_ed25519_key && chmod 640 /etc/ssh/ssh_host_ed25519_key
    fi
}

configure_chrony() {
    include='include /etc/chrony.collective.conf'
    for config in /etc/chrony.conf /etc/chrony/chrony.conf; do
        [ -e $config ] || [ -e /usr$config ] || continue
        # Release 0.6 has added the line without a block.
        if ! has_own_block $config && grep -qsxF "$include" $config && is_own $config; then
            sed -i "\\,^$include\$,d" $config
        fi
        if [ -e /etc/chrony.collective.conf ]; then set_own_block $config "$include"; else set_own_block $config ''; fi
    done
}

configure_services() {
    configure_sshd
    configure_ssh_client
    configure_chrony
}

install_certificate() { # CERTIFICATE
    echo "$1" | write_text $certificate
    configure_sshd
    [ -d /run/systemd/system ] || return 0
    systemctl --quiet try-reload-or-restart ssh.service 2>/dev/null ||
        systemctl --quiet try-reload-or-restart sshd.service
    # sshd refuses logins while it reloads.
    for _ in 1 2 3 4 5; do
        ! ssh-keyscan -c -t ed25519 127.0.0.1 2>/dev/null | grep -qF "$(command cut -d' ' -f2 $certificate)" || break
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
    # Ubuntu leaves Ethernet to netplan, unless an empty file of this name overrides that.
    unmanaged=NetworkManager/conf.d/10-globally-managed-devices.conf
    [ ! -e /usr/lib/$unmanaged ] || [ -e /etc/$unmanaged ] || write_text /etc/$unmanaged </dev/null
    enable_first NetworkManager.service systemd-networkd.service
    enable_first ssh.service sshd.service
    # An empty file makes systemd generate an ID, without the questions of a first boot.
    : >/etc/machine-id
    [ -e /etc/ssh/ssh_host_ed25519_key ] || ssh-keygen -q -t ed25519 -N '' -f /etc/ssh/ssh_host_ed25519_key
}
