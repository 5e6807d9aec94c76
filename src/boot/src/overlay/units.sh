# shellcheck shell=sh disable=SC2034,SC2154
# Gives the units of a boot a second start once the private files are there. They cannot simply wait for those files,
# because sshd, which receives them, may wait for the units. The lists of units are files in $work.

# How many seconds a delivery waits for the second start.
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

# Succeeds for a service that carries the delivery, a login, the network or jobs, so that a restart would do harm.
is_protected() { # UNIT
    case ${1%.service} in
        ssh | sshd | ssh@* | sshd@* | systemd-logind | user@* | dbus | dbus-* | *getty* | slurmd* | collective-*) ;;
        network | networking | NetworkManager* | systemd-networkd* | systemd-resolved | wicked* | ifup@* | dhc*) ;;
        *) return 1 ;;
    esac
}

# Reads the properties of active services. For each that may be reloaded or restarted, prints a line `LATE SERVICE` for
# each of the late services after which it is ordered.
find_followers() {
    late=$newline$(cat "$work/late")$newline
    unit='' predecessors='' can_reload=false has_protected_dependent=false is_excluded=false
    while IFS='=' read -r name value; do
        case $name in
            Id) unit=$value ;;
            After) predecessors=$value ;;
            Type) [ "$value" != oneshot ] || is_excluded=true ;;
            CanReload) [ "$value" != yes ] || can_reload=true ;;
            Before) case " $value " in *' sysinit.target '* | *' network.target '* | *' network-pre.target '*) is_excluded=true ;; esac ;;
            # A restart spreads to these units.
            RequiredBy | BoundBy | ConsistsOf) for other in $value; do ! is_protected "$other" || has_protected_dependent=true; done ;;
            '')
                if is_protected "$unit" || { $has_protected_dependent && ! $can_reload; }; then is_excluded=true; fi
                $is_excluded || for other in $predecessors; do
                    case $late in *"$newline$other$newline"*) echo "$other $unit" ;; esac
                done
                unit='' predecessors='' can_reload=false has_protected_dependent=false is_excluded=false
                ;;
        esac
    done
}

# Writes the list `followers`: the services that have started before one that should have come first, as autofs does
# before sssd.
select_followers() {
    sort -u "$work/failed" "$work/skipped" "$work/outdated" | filter '\.service$' >"$work/late"
    units_in_state active,activating | filter '\.service$' | filter -vxFf "$work/late" >"$work/active"
    properties=Id,Type,After,Before,CanReload,RequiredBy,BoundBy,ConsistsOf
    { with_units systemctl show -p $properties -- <"$work/active"; echo; } | find_followers >"$work/followers"
}

# Queues the second start. A unit that fails again does not fail the delivery, because the node reports it.
retry_units() ( # PRIVATE-PATH...
    [ -d /run/systemd/system ] || return 0
    set +e
    intact=/dev/null
    # No service needs a restart for these, though many unit files mention them.
    printf '%s\n' "$@" | filter -vxE '/etc/(passwd|group|g?shadow|fstab|hosts|hostname)|' >"$work/private-paths"
    case $* in */systemd/* | */etc/fstab*) systemctl daemon-reload ;; esac
    select_units
    select_followers
    # A unit may have used up its limit of starts.
    with_units systemctl reset-failed -- <"$work/failed"
    with_units systemctl --no-block restart -- <"$work/outdated"
    sort -u "$work/failed" "$work/skipped" | filter -vxFf "$work/outdated" | with_units systemctl --no-block start --
    return 0
)

has_jobs() { systemctl list-jobs --full --no-legend | grep -qwF "$@"; } # GREP-ARGUMENT...

# Succeeds if a late service has started, or is about to. Most that were skipped are skipped again.
has_started() { # UNIT
    has_jobs -e "$1" || [ "$(systemctl show -p ConditionResult,Result "$1" | grep -cxE 'ConditionResult=yes|Result=success')" = 2 ]
}

# Waits for the second start, and then reloads or restarts the followers of the services that it has started. The
# report of an image from release 0.7 does not wait, and would miss a unit that fails again.
await_retried_units() (
    [ -e "$work/followers" ] || return 0
    set +e
    intact=/dev/null
    # The sockets of sssd start after sssd itself, and autofs needs one of them.
    { cat "$work/failed"; cut -d' ' -f1 "$work/followers"; echo socket; } >"$work/awaited"
    for _ in $(seq $retry_seconds); do
        has_jobs -f "$work/awaited" || break
        sleep 1
    done
    while read -r late follower; do
        if has_started "$late"; then echo "$follower"; fi
    done <"$work/followers" | sort -u | with_units systemctl --no-block try-reload-or-restart --
    return 0
)
