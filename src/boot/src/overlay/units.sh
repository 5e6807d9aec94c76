# shellcheck shell=sh disable=SC2154
# Gives the units of a boot a second start once the private files are there. They cannot simply wait for those files,
# because sshd, which receives them, may wait for the units. The lists of units are files in $work.

# How many seconds a delivery waits for the units that had failed.
retry_seconds=20

# Prints the first word of each line that names a unit which can be started.
unit_names() { sed -nE 's/^[^[:alnum:]-]*(\S+\.(service|socket|target|mount|automount|path|timer))(\s.*)?$/\1/p'; }

units_in_state() { systemctl list-units --all --full --plain --no-legend "--state=$1" | unit_names; }

# Runs a command with the units on stdin as further arguments, unless there are none.
with_units() { # COMMAND...
    while read -r unit; do set -- "$@" "$unit"; done
    case $* in *' -- '*) "$@" ;; esac
}

# Prints the services that a private file is named after, and those whose unit files mention one.
services_of_private_files() {
    sed -nE -e 's,^/etc/systemd/system/([^/]+\.service)(\.d/.*)?$,\1,p' -e t \
        -e 's,^/etc/(default/|sysconfig/)?([^/.]+).*,\2.service\n\2d.service,p' "$work/private-paths"
    grep -rslwFf "$work/private-paths" /etc/systemd/system /usr/lib/systemd/system /lib/systemd/system |
        sed -nE 's,.*/([^/]+\.service)(\.d/.*)?$,\1,p'
}

# Reads the properties of inactive units. Prints `finished` and the name of each that has done its work, and `excluded`
# for each that cannot start, that belongs to the early boot, or that would stop an active unit.
classify_inactive_units() {
    active=$newline$(units_in_state active,activating)$newline
    unit='' has_run=false result='' is_excluded=false
    while IFS='=' read -r name value; do
        case $name in
            Id) unit=$value ;;
            Result) result=$value ;;
            InactiveExitTimestampMonotonic) [ "$value" = 0 ] || has_run=true ;;
            CanStart) [ "$value" = yes ] || is_excluded=true ;;
            Before) case $value in *sysinit.target*) is_excluded=true ;; esac ;;
            Conflicts | ConflictedBy)
                for other in $value; do
                    case $active in *"$newline$other$newline"*) is_excluded=true ;; esac
                done
                ;;
            '')
                if $is_excluded; then echo "excluded $unit"; fi
                if $has_run && [ "$result" != exec-condition ]; then echo "finished $unit"; fi
                unit='' has_run=false result='' is_excluded=false
                ;;
        esac
    done
}

# Writes the lists `failed`, `skipped` and `outdated`. They have only units that this boot was to start.
select_units() {
    systemctl list-dependencies --all --full --plain default.target | unit_names | sort -u >"$work/enabled"
    units_in_state failed | filter -xFf "$work/enabled" >"$work/failed"
    units_in_state inactive | filter -xFf "$work/enabled" >"$work/inactive"
    properties=Id,Result,InactiveExitTimestampMonotonic,CanStart,Before,Conflicts,ConflictedBy
    { with_units systemctl show -p $properties -- <"$work/inactive"; echo; } | classify_inactive_units >"$work/classes"
    cut -d' ' -f2 "$work/classes" | filter -vxFf - "$work/inactive" >"$work/skipped"
    # sshd has been reloaded, and carries this script.
    { printf '%s\n' ssh.service sshd.service; sed -n 's/^excluded //p' "$work/classes"; } >"$work/excluded"
    services_of_private_files | filter -xFf - "$work/enabled" | filter -vxFf "$work/excluded" >"$work/outdated"
}

# Queues the second start. A unit that fails again does not fail the delivery, because the node reports it.
retry_units() ( # PRIVATE-PATH...
    [ -d /run/systemd/system ] || return 0
    set +e
    # No service needs a restart for these, though many unit files mention them.
    printf '%s\n' "$@" | filter -vxE '/etc/(passwd|group|g?shadow|fstab|hosts|hostname)|' >"$work/private-paths"
    case $* in */systemd/* | */etc/fstab*) systemctl daemon-reload ;; esac
    select_units
    # A unit may have used up its limit of starts.
    with_units systemctl reset-failed -- <"$work/failed"
    with_units systemctl --no-block restart -- <"$work/outdated"
    sort -u "$work/failed" "$work/skipped" | filter -vxFf "$work/outdated" | with_units systemctl --no-block start --
    return 0
)

# The report of an image from release 0.7 does not wait for the second start, and would miss a unit that fails again.
await_retried_units() {
    [ -s "$work/failed" ] || return 0
    for _ in $(seq $retry_seconds); do
        systemctl list-jobs --full --no-legend | grep -qwFf "$work/failed" || break
        sleep 1
    done
}
