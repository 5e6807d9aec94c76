#!/bin/bash
# Asks many machines whether they are on, a tenth of them silent, beside ipmitool and ipmipower in the same run.
#
# usage: BIN=target/release benches/power.sh [NODES]
# Needs root, nftables, and Debian's packages jq, openipmi, ipmitool and freeipmi-tools. Twenty simulated controllers answer for
# all machines, each of which has an address of its own. The exit code is 0 when every machine that answers was on, and no
# member lost its lease meanwhile.
set -euo pipefail
if [ "${APART:-}" != yes ]; then APART=yes exec unshare --net -- "$0" "$@"; fi
nodes=${1:-1000} controllers=20
ip link set lo up
. "$(dirname "${BASH_SOURCE[0]}")/support/three.sh"
trap 'kill $(jobs -p) 2>/dev/null || true; wait 2>/dev/null || true; rm -rf "$lab"' EXIT

for number in $(seq $controllers); do
    home=$lab/controller$number
    mkdir "$home"
    cat >"$home/lan.conf" <<LAN
name "c$number"
set_working_mc 0x20
startlan 1
  addr 127.0.0.1 $((9000 + number))
  priv_limit admin
  allowed_auths_admin md5
  guid 0123456789abcdef01234567890000$(printf %02d "$number")
endlan
chassis_control "$lab/chassis"
user 2 true "admin" "secret" admin 10 md5
LAN
    printf '%s\n' 'mc_setbmc 0x20' 'mc_add 0x20 0 no-device-sdrs 0x23 9 8 0x9f 0x1291 0xf02' 'mc_enable 0x20' >"$home/emu"
    (cd "$home" && exec ipmi_sim -n -c lan.conf -f emu -s . </dev/null >sim.log 2>&1) &
done
printf '#!/bin/sh\necho "$2:1"\n' >"$lab/chassis"
chmod +x "$lab/chassis"

# 127.2.X.Y answer, and 127.3.X.Y are silent.
ways=$(for number in $(seq $controllers); do printf '%d : 127.0.0.1 . %d, ' $((number - 1)) $((9000 + number)); done)
nft -f - <<RULES
add table ip controllers
add chain ip controllers to { type nat hook output priority -100; }
add rule ip controllers to ip daddr 127.2.0.0/16 udp dport 623 dnat ip to numgen inc mod $controllers map { $ways }
add chain ip controllers silent { type filter hook input priority 0; }
add rule ip controllers silent ip daddr 127.3.0.0/16 drop
RULES
echo 'node,bmc,bmcuser,bmcpass' >"$lab/nodes.csv"
for number in $(seq "$nodes"); do
    network=$((number % 10 == 0 ? 3 : 2))
    echo "n$number,127.$network.$((number / 250)).$((number % 250 + 1)),admin,secret"
done >>"$lab/nodes.csv"
tail -n +2 "$lab/nodes.csv" | cut -d, -f2 >"$lab/addresses"
bin=$(cd "$bin" && pwd)
export PATH=$bin:$PATH
share "$lab/nodes.csv"

answering=$(grep -c '^127\.2\.' "$lab/addresses")
quorum_losses() {
    for name in mgt1 mgt2 mgt3; do on "$name" -o jsonl events --kind quorum-lost; done | jq --slurp length
}
lost=$(quorum_losses)
timed() { # NAME COMMAND...
    local began found
    began=$(date +%s%N)
    found=$("${@:2}" 2>/dev/null | grep -ci ': on$\|is on$' || true)
    printf '%-12s %5d of %d on, %d silent, in %d ms\n' "$1" "$found" "$answering" "$((nodes - answering))" "$((($(date +%s%N) - began) / 1000000))"
    last=$found
}
ipmitools() { xargs -P 64 -I{} ipmitool -I lanplus -C 3 -R 1 -N 2 -H {} -U admin -P secret chassis power status <"$lab/addresses"; }
ipmipowers() { ipmipower -h "$(paste -sd, "$lab/addresses")" -u admin -p secret -D LAN_2_0 -I 3 --session-timeout 4000 -W opensesspriv --stat; }
# Returns when a person at a terminal sees that all machines which answer are on.
seen() {
    local began found=0 line
    began=$(date +%s%N)
    while [ "$found" -lt "$answering" ] && read -r line; do
        [[ $line != *': on'* ]] || found=$((found + 1))
    done < <(script -qec "$bin/collective --socket $lab/mgt1/run/admin.sock power 'n[1-$nodes]' status" /dev/null)
    printf '%-12s %5d of %d on, seen on a terminal after %d ms\n' collective "$found" "$answering" "$((($(date +%s%N) - began) / 1000000))"
}
timed ipmitool ipmitools
timed ipmipower ipmipowers
seen
sleep 5
timed collective on mgt1 --timeout 60s power "n[1-$nodes]" status
[ "$last" -eq "$answering" ] && [ "$(quorum_losses)" -eq "$lost" ]
