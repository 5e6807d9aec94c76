# shellcheck shell=sh
# What the first stage and the report of the running OS share. They set `busybox`, `servers` and `self`.
# shellcheck disable=SC2154

# Moves the first server to the end of the list.
next_server() {
    servers="$servers ${servers%% *}"
    servers=${servers#* }
}

prefix_length() { # NETMASK
    length=0
    for octet in $(echo "$1" | tr . ' '); do
        while [ "$octet" -gt 0 ]; do length=$((length + octet % 2)) octet=$((octet / 2)); done
    done
    echo $length
}

# Sends one request to the first server. Sets `status` to that of the response, or to 000.
# It runs under `timeout`, because the option -T crashes the wget of some builds.
request() { # SECONDS PATH WGET-OPTION...
    seconds=$1 url=${servers%% *}$2
    shift 2
    if error=$($busybox timeout "$seconds" "$busybox" wget -q -Y off "$@" "$url" 2>&1); then
        status=200
    else
        status=$(echo "$error" | $busybox sed -n 's|.*HTTP/1.1 \([0-9]*\).*|\1|p')
        status=${status:-000}
    fi
}

# Sends a request to each server in turn, until one gives a final answer. Succeeds if that is 200.
request_any() { # SECONDS PATH WGET-OPTION...
    for _ in $servers; do
        request "$@"
        case $status in
            200) return 0 ;;
            400 | 403 | 500 | 502) return 1 ;;
        esac
        next_server
    done
    return 1
}

# A diskless boot without quorum has only its MAC address in its path, and no ticket.
has_ticket() { [ ${#self} -gt 20 ]; }

# Reports the state, if a member takes it now.
report() { has_ticket && request_any 20 "$self/state" -O /dev/null --post-data "$1"; }

# Prints a line for each software RAID array that lacks disks, in the form of a failed unit with its cause.
degraded_arrays() { # THE DIRECTORY /sys/block
    for array in "$1"/md*; do
        [ -e "$array/md/degraded" ] || continue
        read -r lacking <"$array/md/degraded"
        [ "$lacking" != 0 ] || continue
        read -r members _ <"$array/md/raid_disks"
        echo "${array##*/}.degraded: the array lacks $lacking of its $members disks"
    done
}

# Reports a failure with the end of a log.
report_failure() { # REASON LOG-FILE
    report "failed $1
$($busybox tail -n 30 "$2" | $busybox tail -c 3500)"
}
