#!/usr/bin/env python3
"""Compares reading the attributes of 10,000 nodes through Confluent's API and through Collective's own.

    BIN=target/release tests/system/confluent_scale.py        as root

The readers take turns, and do not parse the reply while they are timed. The processor time is that of the member that answers.
"""

import http.client
import json
import socket
import time
from collections.abc import Callable
from functools import partial
from statistics import median

from confluent_lab import SocketClient, http_request, start_members
from members import Daemon
from sandbox import enter, run

NODES = 10_000
SAMPLES = 5
RATIO_MAX = 3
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


def sample(member: Daemon, read: Callable[[], bytes]) -> tuple[float, float]:
    """Returns the processor time and the elapsed time, in seconds."""
    # Linux derives the ID of a process's processor clock from its PID; see clock_getcpuclockid(3).
    clock = ~member.process.pid << 3 | 2
    used, began = time.clock_gettime(clock), time.monotonic()
    reply = read()
    times = time.clock_gettime(clock) - used, time.monotonic() - began
    assert reply.count(b'"custom.own"') == NODES, reply[:200]
    return times


def managers() -> list[tuple[str, str]]:
    return [(node["manager"], node["token"]) for node in json.loads(run("collective -o json managers"))["nodes"]]


if __name__ == "__main__":
    enter()
    members = start_members("lan")
    inherited = " ".join(f"custom.a{number}=value{number}" for number in range(12))
    run(f"collective group define compute 'bmc={{node}}-bmc' bmcuser=admin bmcpass=hush 'location.u={{n1%40}}' {inherited}")
    run(f"collective --timeout 10m node define n[1-{NODES}] groups=compute custom.own=1")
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

    processor = {name: median(times[name][0] for times in rounds) for name in readers}
    elapsed = {name: median(times[name][1] for times in rounds) for name in readers}
    for name in readers:
        print(f"{name}: processor {processor[name]:.2f} s ({processor[name] / processor[OWN]:.2f}), ", end="")
        print(f"elapsed {elapsed[name]:.2f} s ({elapsed[name] / elapsed[OWN]:.2f})")
    assert after == before, "a member has lost its lease"
    assert max(processor.values()) <= RATIO_MAX * processor[OWN]
    print("no lease was lost")
