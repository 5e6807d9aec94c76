#!/usr/bin/env python3
"""Measures commands at a head office and at two sites, over links with a round trip of 150 ms.

usage: BIN=target/release benches/wan.py

Needs root. The exit code is 0 if busy sites slow a conditional write at the head office by at most a fifth, and a site's
own edit takes two round trips, apart from the work at both ends.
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
import sys
import time
from collections import deque
from pathlib import Path

sys.dont_write_bytecode = True
sys.path.insert(0, str(Path(__file__).resolve().parent / "support"))
from servers import Site, apart, sh

ROUND_TRIP = 0.150
SITES = {"north": 4, "south": 5}
# The latency drifts over seconds, so a median covers about 20 s. The sites edit for longer than that.
OFFICE_WRITES = 3000
SITE_EDITS = 90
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


def swap_seconds(lab: str, member: int, node: str, count: int, pause: float = 0.0) -> float:
    """Returns the median time of conditional writes on a node."""
    connection = http.client.HTTPConnection("collective")
    connection.sock = socket.socket(socket.AF_UNIX)
    connection.sock.connect(f"{lab}/mgt{member}/run/admin.sock")
    times = []
    for _ in range(count):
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


def main() -> int:
    with Site(5) as site:
        for member in SITES.values():
            site.ok(1, "role", f"mgt{member}", "nonvoting")
        site.ok(1, "node", "define", "office,north1,south1", "--timeout", "1m")
        relays = [delay_link(member) for member in SITES.values()]
        # The first writes wait for the new voters, and for the links to learn their round trip.
        swap_seconds(site.lab, 1, "office", 200, 0.02)
        alone = swap_seconds(site.lab, 1, "office", OFFICE_WRITES, 0.005)
        for name, member in SITES.items():
            site.ok(1, "site", "add", name, "--members", f"mgt{member}", "--nodes", f"{name}1")
        with multiprocessing.get_context("fork").Pool(len(SITES)) as pool:
            edits = [(site.lab, member, f"{name}1", SITE_EDITS) for name, member in SITES.items()]
            editing = pool.starmap_async(swap_seconds, edits)
            busy = swap_seconds(site.lab, 1, "office", OFFICE_WRITES, 0.005)
            assert not editing.ready(), "the sites finished before the head office; raise SITE_EDITS"
            own = max(editing.get())
        for relay in relays:
            relay.kill()
    print(f"head office: {alone * 1e3:.2f} ms without sites, {busy * 1e3:.2f} ms with two busy ones")
    print(f"  ratio {busy / alone:.2f} (target: 1.2)")
    print(f"a site's own edit: {own * 1e3:.0f} ms, or {own / ROUND_TRIP:.2f} round trips (target: 2)")
    # Each end also spends a few milliseconds on its disk.
    return int(busy > 1.2 * alone or own > 2 * ROUND_TRIP + 3 * alone)


if __name__ == "__main__":
    apart()
    sys.exit(main())
