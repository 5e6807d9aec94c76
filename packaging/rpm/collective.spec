# Packs the folder that packaging/build has filled; it is defined as `tree`.
%global debug_package %{nil}
%global __os_install_post %{nil}
%global _build_id_links none
%global _binary_payload %{payload}

Name: collective
Version: %{version}
Release: %{revision}
Summary: Several management servers that act as one
License: Apache-2.0
Requires: systemd tar
Requires(post): systemd
# BusyBox is not in the base repositories of RHEL. SUSE has the names busybox-static and squashfs.
Recommends: bubblewrap busybox busybox-static ipxe-bootimgs openssh-clients skopeo squashfs squashfs-tools xz zstd

%description
A collective is a handful of management servers that hold one replicated database of the machines they manage. Every
machine has at most one server that acts for it, and another one takes over when that is lost.

%install
cp -a %{tree}/. %{buildroot}/

%files
/usr/bin/collective
/usr/bin/collectived
/usr/bin/bmc
/usr/bin/collective-sim
/usr/bin/collective-backup
/usr/lib/systemd/system/collectived.service
/usr/lib/systemd/system/collective-boot.service
/usr/lib/systemd/system/collective-boot.path
/usr/lib/systemd/system/collective-backup.service
/usr/lib/systemd/system/collective-backup.timer
/usr/lib/sysusers.d/collective.conf
/usr/lib/tmpfiles.d/collective.conf
%dir /etc/collective
%dir /etc/collective/conf.d
%dir /etc/collective/hooks.d
%dir /etc/collective/actions.d
%config(noreplace) /etc/collective/collective.toml
%doc /usr/share/doc/collective
/usr/share/man/man*/*
/usr/share/bash-completion/completions/collective
/usr/share/zsh/site-functions/_collective
/usr/share/fish/vendor_completions.d/collective.fish

%post
# A scriptlet that fails can leave two versions installed, so failures are reported as warnings.
systemd-sysusers collective.conf || echo "collective: WARNING: cannot create the user collective" >&2
if [ -d /run/systemd/system ]; then
    systemctl daemon-reload || echo "collective: WARNING: cannot reload systemd" >&2
fi
if [ "$1" -eq 1 ]; then
    systemctl --quiet --no-reload preset collectived.service || echo "collective: WARNING: cannot apply the preset of collectived" >&2
fi

%preun
if [ "$1" -eq 0 ]; then
    if [ -d /run/systemd/system ]; then
        systemctl stop collective-backup.timer collective-boot.path collective-boot.service collectived.service || echo "collective: WARNING: collectived failed to stop" >&2
    fi
    systemctl --quiet --no-reload disable collective-backup.timer collective-boot.service collectived.service || echo "collective: WARNING: cannot disable collectived" >&2
fi

%postun
if [ -d /run/systemd/system ]; then
    systemctl daemon-reload || echo "collective: WARNING: cannot reload systemd" >&2
    if [ "$1" -ge 1 ]; then
        systemctl try-restart collectived.service collective-boot.service || echo "collective: WARNING: collectived failed to restart" >&2
    fi
fi
