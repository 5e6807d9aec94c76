#!/usr/bin/env python3
"""Compares reading the attributes of 10,000 nodes through Confluent's API and through Collective's own.

    BIN=target/release tests/system/confluent_scale.py [PROFILE]        as root

The readers take turns, and do not parse the reply while they are timed. The processor time is that of the member that answers.
The part of it that the event loop uses shows whether a read could delay a lease. PROFILE is the timing profile, by default lan.
"""

import http.client
import json
import socket
import sys
import time
from collections.abc import Callable
from functools import partial
from pathlib import Path
from statistics import median

from confluent_lab import SocketClient, http_request, start_members
from members import Daemon
from sandbox import attempt, enter, run, wait_until

NODES = 10_000
SAMPLES = 5
RATIO_MAX = 3
EXISTS = 108
OWN = "own API"
END_OF_REPLY = b'{"_requestdone":1}'


def read_own(member: Daemon) -> bytes:
    connection = http.client.HTTPConnection("localhost")
    connection.sock = socket.socket(socket.AF_UNIX)
    connection.sock.connect(str(member.socket))
    connection.request("POST", "/v1/requests", json.dumps({"request": "attributes", "target": {"nodes": "everything"}}))
    return connection.getresponse().read()


def read_socket(member: Daemon, listing: str) -> bytes:
    client = SocketClient(member)
    client.send("retrieve", f"/noderange/everything/attributes/{listing}")
    reply = bytearray()
    while not reply.endswith(END_OF_REPLY):
        chunk = client.connection.recv(1 << 20)
        assert chunk, "the member has closed the connection"
        reply += chunk
    return reply


def read_http(member: Daemon, token: str, listing: str) -> bytes:
    return http_request(member, token, "GET", f"/noderange/everything/attributes/{listing}")[1]


def clocks(member: Daemon) -> dict[str, float]:
    pid = member.process.pid
    return {
        # Linux derives the ID of a process's processor clock from its PID; see clock_getcpuclockid(3).
        "processor": time.clock_gettime(~pid << 3 | 2),
        # The event loop runs on the main thread.
        "event loop": int(Path(f"/proc/{pid}/task/{pid}/schedstat").read_text().split()[0]) / 1e9,
        "elapsed": time.monotonic(),
    }


def sample(member: Daemon, read: Callable[[], bytes]) -> dict[str, float]:
    began = clocks(member)
    reply = read()
    times = {clock: now - began[clock] for clock, now in clocks(member).items()}
    assert reply.count(b'"custom.own"') == NODES, reply[:200]
    return times


def managers() -> list[tuple[str, str]]:
    found = json.loads(run("collective --timeout 10m -o json managers"))
    return [(node["manager"], node["token"]) for node in found["nodes"]]


if __name__ == "__main__":
    enter()
    members = start_members(sys.argv[1] if sys.argv[1:] else "lan")
    inherited = " ".join(f"custom.a{number}=value{number}" for number in range(12))
    run(f"collective group define compute 'bmc={{node}}-bmc' bmcuser=admin bmcpass=hush 'location.u={{n1%40}}' {inherited}")
    for first in range(1, NODES, 1000):
        define = f"collective node define n[{first}-{first + 999}] groups=compute custom.own=1"
        wait_until("the nodes are defined", lambda define=define: attempt(define).returncode in (0, EXISTS))
    run("collective --timeout 10m wait --managed --converged")
    token = run("collective token create reader look")
    member = members[0]
    readers = {OWN: partial(read_own, member)}
    for listing in "current", "all":
        readers[f"socket, {listing}"] = partial(read_socket, member, listing)
        readers[f"HTTP, {listing}"] = partial(read_http, member, token, listing)

    before = managers(), [member.quorum_losses() for member in members]
    rounds = [{name: sample(member, read) for name, read in readers.items()} for _ in range(SAMPLES)]
    after = managers(), [member.quorum_losses() for member in members]

    medians = {name: {clock: median(times[name][clock] for times in rounds) for clock in clocks(member)} for name in readers}
    for name, times in medians.items():
        print(f"{name}: " + ", ".join(f"{clock} {took:.3f} s ({took / medians[OWN][clock]:.2f})" for clock, took in times.items()))
    assert after == before, "a member has lost its lease"
    print("no lease was lost")
    assert all(times["processor"] <= RATIO_MAX * medians[OWN]["processor"] for times in medians.values())
