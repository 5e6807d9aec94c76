#!/bin/sh
# The installer runs this last, inside the new OS. It sets up SSH and reports that the installation is done.
set -eu

# Tries all members for ten minutes or more, because the one that started the installer may have failed.
report() { # NAME TEXT
    for _ in $(seq 120); do
        for server in {{ servers | join(" ") }}; do
            status=$(curl -s -o /dev/null -w '%{http_code}' -m 30 --noproxy '*' --data-binary "$2" \
                "$server{{ self_path }}/$1") || continue
            case $status in
                200) return 0 ;;
                4*) return 1 ;;
            esac
        done
        sleep 5
    done
    return 1
}

{% if ssh_authority %}
mkdir -p /root/.ssh /etc/ssh/sshd_config.d
echo 'cert-authority {{ ssh_authority }} collective-ca' >>/root/.ssh/authorized_keys
chmod go= /root/.ssh /root/.ssh/authorized_keys
# This lets other users than root log in. sshd uses only one such file, so a site's own authority comes first.
echo '{{ ssh_authority }}' >/etc/ssh/collective_ca.pub
grep -qris '^ *TrustedUserCAKeys' /etc/ssh/sshd_config /etc/ssh/sshd_config.d ||
    echo 'TrustedUserCAKeys /etc/ssh/collective_ca.pub' >>/etc/ssh/sshd_config.d/zz-collective.conf
{% endif %}
[ -e /etc/ssh/ssh_host_ed25519_key ] || ssh-keygen -q -t ed25519 -N '' -f /etc/ssh/ssh_host_ed25519_key
report hostkey "$(cat /etc/ssh/ssh_host_ed25519_key.pub)"
sync
report state done
