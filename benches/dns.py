#!/usr/bin/env python3
"""Measures the DNS of three members with 20,000 nodes, beside dnsmasq with the example hook.

usage: BIN=target/release benches/dns.py

The exit code is 0 if all members answer a changed address within a second and twice as soon as dnsmasq, and if they answer
1.5 times as many queries per CPU second, as the median of alternating rounds. dnsmasq gets SIGHUP as soon as its file changes,
which is faster than the example's restart.

Needs root and Debian's packages dnsmasq-base and dnsperf. NODES (20000), CHANGES (9), ROUNDS (9) and DNS_SECONDS (2) make a run
shorter.
"""

import os
import re
import shutil
import signal
import socket
import statistics
import struct
import sys
import threading
import time
from functools import partial
from pathlib import Path

sys.dont_write_bytecode = True
ROOT = Path(__file__).resolve().parents[1]
sys.path[:0] = [str(ROOT / "tests/boot"), str(ROOT / "tests/system")]
from members import BIN, wait_until
from network import Failure, Lab, Member, stop

from boot import address, cpu_seconds

NODES = int(os.environ.get("NODES", "20000"))
CHANGES = int(os.environ.get("CHANGES", "9"))
ROUNDS = int(os.environ.get("ROUNDS", "9"))
DNS_SECONDS = os.environ.get("DNS_SECONDS", "2")
RATIO_MIN = 1.5
EXAMPLES = ROOT / "packaging/examples/templates"
PORT, DNSMASQ_PORT = 53, 5300
QUERY = struct.pack("!6H", 1, 0, 1, 0, 0, 0) + b"\2n0\3hpc\4test\0\0\1\0\1"


def serve_builtin(member: Member) -> int:
    """Restarts the boot service with DNS and without upstream resolvers, and returns its process ID."""
    stop(member.service)
    hide_resolvers = ["unshare", "--mount", "sh", "-c", 'mount --bind /dev/null /etc/resolv.conf && exec "$@"', "sh"]
    settings = ["env", "COLLECTIVE_BOOT_DNS=true", "COLLECTIVE_BOOT_DNS_ZONES=hpc.test"]
    serve = [BIN / "collective", "os", "serve", "--config", member.home / "collective.toml", "--state-dir", member.home / "boot"]
    member.service = member.spawn("boot", *hide_resolvers, *settings, *serve)
    return member.service.pid


def serve_dnsmasq(member: Member) -> int:
    """Replaces the boot service by the example hook and dnsmasq, and returns the process ID of that."""
    stop(member.service)
    home, hosts = member.home, member.home / "hosts"
    shutil.copy(EXAMPLES / "hosts.j2", home)
    member.collective("node", "export", "--template", home / "hosts.j2", "--to", hosts)
    script = (EXAMPLES / "files").read_text().replace("=/etc/collective/templates", f"={home}")
    script = script.replace("=/srv/collective", f"={home}\nexport PATH={BIN}:$PATH COLLECTIVE_SOCKET={member.programs.socket}")
    hook = home / "hooks.d/batch.d/files"
    hook.parent.mkdir(parents=True)
    hook.write_text(script)
    hook.chmod(0o755)
    options = f"-k -C /dev/null --no-resolv --no-hosts --pid-file= --user=root --port={DNSMASQ_PORT} --addn-hosts={hosts}"
    dnsmasq = member.spawn("dnsmasq", "dnsmasq", *options.split())

    def reload() -> None:
        seen = hosts.stat().st_mtime_ns
        while dnsmasq.poll() is None:
            if (modified := hosts.stat().st_mtime_ns) != seen:
                seen = modified
                dnsmasq.send_signal(signal.SIGHUP)
            time.sleep(0.01)

    threading.Thread(target=reload, daemon=True).start()
    return dnsmasq.pid


def has_address(member: Member, port: int, expected: str) -> bool:
    with socket.socket(socket.AF_INET, socket.SOCK_DGRAM) as client:
        client.settimeout(0.05)
        client.sendto(QUERY, (member.address, port))
        try:
            return client.recv(512).endswith(socket.inet_aton(expected))
        except TimeoutError:
            return False


def change_seconds(members: list[Member], port: int, new: str) -> float:
    """Returns the time from the start of the command until all members answer with the new address of n0."""
    began = time.monotonic()
    members[0].programs.ask("attrib", "n0", f"net.ipv4_address={new}").check_returncode()
    for member in members:
        wait_until(f"{member.name} answers {new}", partial(has_address, member, port, new), 300, every=0.005)
    return time.monotonic() - began


def queries_per_cpu_second(member: Member, port: int, pid: int) -> float:
    queries = member.lab.dir / "queries"
    queries.write_text("".join(f"n{number}.hpc.test A\n" for number in range(NODES)))
    before = cpu_seconds(pid)
    report = member.lab.switch.run("dnsperf", "-s", member.address, "-p", str(port), "-d", queries, "-l", DNS_SECONDS)
    answered = re.search(r"Response codes: +NOERROR (\d+) \(100", report)
    if not answered:
        raise Failure(f"some queries have failed:\n{report}")
    return int(answered[1]) / (cpu_seconds(pid) - before)


def measure_changes(name: str, members: list[Member], port: int) -> list[float]:
    # The first change also waits for the start of the servers.
    change_seconds(members, port, "10.88.1.250")
    delays = []
    for change in range(CHANGES):
        time.sleep(2)
        delays.append(change_seconds(members, port, f"10.88.1.{1 + change}"))
    print(f"{name}: a change takes {statistics.median(delays):.2f} s, at most {max(delays):.2f} s")
    return delays


def compare_rates(member: Member, pids: dict[int, int]) -> float:
    """Returns the median ratio of our rate to dnsmasq's. Each round measures both, so that other load affects them alike."""
    rates: dict[int, list[float]] = {PORT: [], DNSMASQ_PORT: []}
    for number in range(ROUNDS):
        for port in sorted(rates, reverse=number % 2 == 1):
            rates[port].append(queries_per_cpu_second(member, port, pids[port]))
    ratios = [ours / theirs for ours, theirs in zip(rates[PORT], rates[DNSMASQ_PORT], strict=True)]
    ours, theirs, ratio = map(statistics.median, (rates[PORT], rates[DNSMASQ_PORT], ratios))
    print(f"queries per CPU second: collective {ours:.0f}, dnsmasq {theirs:.0f}")
    print(f"ratio: {ratio:.2f}, from {min(ratios):.2f} to {max(ratios):.2f} in {ROUNDS} rounds")
    return ratio


def main() -> int:
    with Lab() as lab:
        members = lab.start_members(3)
        lab.switch.enter()
        rows = "".join(f"n{number},{address(number)},10.89.{number // 250}.{1 + number % 250}\n" for number in range(NODES))
        (lab.dir / "nodes.csv").write_text("node,net.ipv4_address,bmc\n" + rows)
        members[0].collective("attrib", "--group", "everything", "dns.domain=hpc.test")
        members[0].collective("node", "import", lab.dir / "nodes.csv")
        members[0].collective("wait", "--converged", "--timeout", "5m")

        for member in members:
            serve_builtin(member)
        delays = measure_changes("collective", members, PORT)
        their_pids = [serve_dnsmasq(member) for member in members]
        their_delays = measure_changes("dnsmasq", members, DNSMASQ_PORT)

        pids = {PORT: serve_builtin(members[0]), DNSMASQ_PORT: their_pids[0]}
        wait_until("DNS answers again", partial(has_address, members[0], PORT, f"10.88.1.{CHANGES}"), 300)
        ratio = compare_rates(members[0], pids)
    is_soon = max(delays) <= 1 and 2 * statistics.median(delays) <= statistics.median(their_delays)
    return 0 if is_soon and ratio >= RATIO_MIN else 1


if __name__ == "__main__":
    sys.exit(main())
