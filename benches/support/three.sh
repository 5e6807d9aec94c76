# Three members on loopback with the same nodes: sourced by the scripts in benches/.
#
# $lab holds their directories, and `on MEMBER ...` runs the command line on one of them. They end with the script.
bin=${BIN:-target/release}
lab=$(mktemp -d)
port=$((20000 + RANDOM % 20000))
declare -A members
end() { kill "${members[@]}" 2>/dev/null || true; wait 2>/dev/null || true; rm -rf "$lab"; }
trap end EXIT
on() { "$bin/collective" --socket "$lab/$1/run/admin.sock" "${@:2}"; }

# Starts a member, at the same address each time.
start() {
    mkdir -p "$lab/$1"
    BIN=$bin "$(dirname "${BASH_SOURCE[0]}")/../../tests/support/start-member" "$lab/$1" "$1" "127.0.0.1:$((port + ${1#mgt}))" 2>>"$lab/$1/log" &
    members[$1]=$!
}

# Starts three members that share the nodes of a file, and waits until all nodes are managed.
share() {
    local name nodes
    for name in mgt1 mgt2 mgt3; do start "$name"; done
    until on mgt1 quorum >/dev/null 2>&1; do sleep 0.1; done
    local began=$SECONDS
    on mgt1 --timeout 15m node import "$1"
    echo "imported in $((SECONDS - began)) s"
    for name in mgt2 mgt3; do
        until on "$name" quorum >/dev/null 2>&1; do sleep 0.1; done
        # A large database takes longer to arrive than `join` waits.
        on "$name" join -i "$(on mgt1 -q invite "$name")" >/dev/null 2>&1 || true
    done
    on mgt1 wait --members 3 --voters 3 --quorum --timeout 10m >/dev/null
    on mgt1 wait --converged --managed --timeout 10m >/dev/null
}

# Counts the lines of all logs that contain a text.
count() { cat "$lab"/*/log | grep -c "$1" || true; }
