#!/usr/bin/env python3
"""Measures commands at a head office and at two sites, over links with a round trip of 150 ms.

usage: BIN=target/release benches/wan.py [ROUNDS]

Needs root. Two collectives run side by side, one with two busy sites and one without sites, and are measured in turn.
The exit code is 0 if the sites slow a conditional write at the head office by at most a fifth, and a site's own edit
takes two round trips, apart from the work at both ends.
"""

import fcntl
import http.client
import json
import multiprocessing
import os
import select
import socket
import statistics
import struct
import subprocess
import sys
import time
from collections import deque
from collections.abc import Iterator
from contextlib import contextmanager
from pathlib import Path

sys.dont_write_bytecode = True
sys.path.insert(0, str(Path(__file__).resolve().parent / "support"))
from servers import Site, apart, sh

ROUND_TRIP = 0.150
SITES = {"north": 4, "south": 5}
# The speed of a host drifts over seconds, so short measurements alternate, and each is compared only with its neighbor.
ROUNDS = 40
MEASURED_SECONDS = 0.25
# The argument with which this script runs the collective without sites.
BASELINE = "--baseline"
TUNSETIFF, TAP_WITHOUT_HEADER = 0x400454CA, 0x1002


def delay_link(member: int) -> multiprocessing.Process:
    """Puts a relay between a member and the switch, which delays each frame by half a round trip."""
    taps = []
    for end in ("near", "far"):
        taps.append(os.open("/dev/net/tun", os.O_RDWR))
        fcntl.ioctl(taps[-1], TUNSETIFF, struct.pack("16sH", f"{end}{member}".encode(), TAP_WITHOUT_HEADER))
    sh(f"ip link add wan{member} up type bridge && ip link set near{member} up master switch")
    sh(f"ip link set far{member} up master wan{member} && ip link set port{member} master wan{member}")
    relay = multiprocessing.get_context("fork").Process(target=forward, args=taps, daemon=True)
    relay.start()
    return relay


def forward(near: int, far: int):
    frames: deque[tuple[float, int, bytes]] = deque()
    while True:
        wait = max(0, frames[0][0] - time.monotonic()) if frames else None
        for tap in select.select([near, far], [], [], wait)[0]:
            frames.append((time.monotonic() + ROUND_TRIP / 2, near + far - tap, os.read(tap, 65536)))
        while frames and frames[0][0] <= time.monotonic():
            _, tap, frame = frames.popleft()
            os.write(tap, frame)


def swap_seconds(lab: str, member: int, node: str, seconds: float, pause: float = 0.0) -> float:
    """Writes to a node for a while, each time with a condition, and returns the median time of a write."""
    connection = http.client.HTTPConnection("collective")
    connection.sock = socket.socket(socket.AF_UNIX)
    connection.sock.connect(f"{lab}/mgt{member}/run/admin.sock")
    times = []
    end = time.monotonic() + seconds
    while time.monotonic() < end:
        request = {"request": "set-attributes-if", "target": {"nodes": node}, "conditions": ["custom.never="]}
        body = json.dumps({**request, "assignments": [f"custom.time={time.time_ns()}"]})
        began = time.monotonic()
        connection.request("POST", "/v1/requests", body, {"content-type": "application/json"})
        response = connection.getresponse()
        answer = response.read()
        times.append(time.monotonic() - began)
        if response.status != 200:
            raise RuntimeError(answer.decode())
        time.sleep(pause)
    return statistics.median(times)


@contextmanager
def collective(sites: dict[str, int]) -> Iterator[str]:
    """Runs three members at a head office and two behind slow links, with these sites. Yields their directory."""
    with Site(5) as site:
        for member in SITES.values():
            site.ok(1, "role", f"mgt{member}", "nonvoting")
        site.ok(1, "node", "define", "office,north1,south1", "--timeout", "1m")
        relays = [delay_link(member) for member in SITES.values()]
        for name, member in sites.items():
            site.ok(1, "site", "add", name, "--members", f"mgt{member}", "--nodes", f"{name}1", "--timeout", "2m")
        site.ok(1, "wait", "--converged", "--managed", "--timeout", "2m")

        # The first writes wait for the new voters, and for the links to learn their round trip.
        swap_seconds(site.lab, 1, "office", 3, 0.02)
        yield site.lab
        for relay in relays:
            relay.kill()


def run_baseline() -> int:
    """Runs the collective without sites, prints its directory, and waits until stdin is closed."""
    with collective({}) as lab:
        print(lab, flush=True)
        sys.stdin.read()
    return 0


def measure(count: int) -> tuple[list[tuple[float, float]], float]:
    """Returns the times of a write at the head office without and with sites in each round, and that of a site's edit."""
    # Both collectives have the same addresses, so the baseline needs networks of its own.
    command = ["env", "-u", "APART", sys.executable, __file__, BASELINE]
    with subprocess.Popen(command, stdin=subprocess.PIPE, stdout=subprocess.PIPE, text=True) as baseline, collective(SITES) as lab:
        assert baseline.stdout is not None
        baseline_lab = baseline.stdout.readline().strip()

        # The sites keep editing until after the last round.
        seconds = 2 * count * MEASURED_SECONDS * 1.1
        with multiprocessing.get_context("fork").Pool(len(SITES)) as pool:
            editing = pool.starmap_async(swap_seconds, [(lab, member, f"{name}1", seconds) for name, member in SITES.items()])
            rounds = []
            for _ in range(count):
                alone = swap_seconds(baseline_lab, 1, "office", MEASURED_SECONDS, 0.005)
                busy = swap_seconds(lab, 1, "office", MEASURED_SECONDS, 0.005)
                rounds.append((alone, busy))
            return rounds, max(editing.get())


def main() -> int:
    rounds, own = measure(int(sys.argv[1]) if len(sys.argv) > 1 else ROUNDS)

    alone, busy = map(statistics.median, zip(*rounds, strict=True))
    low, ratio, high = statistics.quantiles([with_sites / without for without, with_sites in rounds])
    print(f"head office: {alone * 1e3:.2f} ms without sites, {busy * 1e3:.2f} ms with two busy ones")
    print(f"  median ratio {ratio:.2f} (target: 1.2), and half of the rounds are between {low:.2f} and {high:.2f}")
    print(f"a site's own edit: {own * 1e3:.0f} ms, or {own / ROUND_TRIP:.2f} round trips (target: 2)")
    # Each end also spends a few milliseconds on its disk.
    return int(ratio > 1.2 or own > 2 * ROUND_TRIP + 3 * alone)


if __name__ == "__main__":
    apart()
    sys.exit(run_baseline() if BASELINE in sys.argv else main())
