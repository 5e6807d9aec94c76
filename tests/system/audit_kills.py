#!/usr/bin/env python3
"""Kills members under rapid plain and conditional writes, and checks that the audit log has each stored write once.

usage: [BIN=DIRECTORY] tests/system/audit_kills.py [KILLS]

The log is read while the author is down. Every fifth time, all members are killed at once.
"""

import http.client
import json
import random
import socket
import sys
import tempfile
import threading
import time
from pathlib import Path

from members import Daemon, wait_until


class Connection(http.client.HTTPConnection):
    def __init__(self, member: Daemon) -> None:
        super().__init__("localhost")
        self.sock = socket.socket(socket.AF_UNIX)
        self.sock.connect(str(member.socket))
        self.auto_open = False

    def ask(self, request: str, **fields: object) -> dict:
        self.request("POST", "/v1/requests", json.dumps({"request": request, **fields}).encode())
        response = self.getresponse()
        document = json.loads(response.read())
        if response.status >= 300:
            raise OSError(document)
        return document


class Writer(threading.Thread):
    """Counts up an attribute of its node until a write fails."""

    def __init__(self, member: Daemon, node: str, is_conditional: bool) -> None:
        super().__init__()
        self.connection, self.node, self.is_conditional, self.acknowledged = Connection(member), node, is_conditional, 0

    def run(self) -> None:
        try:
            while True:
                write = {"target": {"nodes": self.node}, "assignments": [f"custom.{self.node}={self.acknowledged + 1}"]}
                if self.is_conditional:
                    self.connection.ask("set-attributes-if", conditions=[f"custom.{self.node}={self.acknowledged or ''}"], **write)
                else:
                    self.connection.ask("set-attributes", **write)
                self.acknowledged += 1
        except (OSError, http.client.HTTPException):
            pass


def ok(member: Daemon, line: str) -> str:
    done = member.ask(*line.split())
    assert done.returncode == 0, f"{line}: {done.stderr}"
    return done.stdout


def await_votes(members: list[Daemon]) -> None:
    def has_votes(member: Daemon) -> bool:
        return member.ask("wait", "--quorum").returncode == 0 and Connection(member).ask("status")["quorum"]["votes"] == len(members)

    wait_until("the running members vote", lambda: all(map(has_votes, members)), every=0.3)


def count(lines: list[dict]) -> int:
    return sum(1 + line.get("repeats", 0) for line in lines)


def check(member: Daemon, writer: Writer) -> int:
    """Returns how many of the records are rebuilt."""
    # Unlike the client, the API adds nothing from the history.
    served = Connection(member).ask("log", nodes=writer.node, since_ms=0, last=100_000)["lines"]
    printed = json.loads(ok(member, f"-o json log -n 30000 {writer.node}"))["lines"]
    for lines in served, printed:
        writes = count([line for line in lines if line["kind"] == "change" and line["command"] != "node define"])
        # The last write may be stored without an acknowledgement.
        assert writes - writer.acknowledged in (0, 1), f"{writer.node}: {writer.acknowledged} writes, {writes} records: {lines}"
    return count([line for line in served if "rebuilt" in line["result"]])


def kill_under_writes(members: list[Daemon], number: int) -> int:
    author = members[number % len(members)]
    others = [member for member in members if member is not author]
    ok(author, f"node define plain{number},locked{number}")
    writers = [Writer(author, f"plain{number}", False), Writer(author, f"locked{number}", True)]
    for writer in writers:
        writer.start()
    wait_until("the records are batched", lambda: all(writer.acknowledged > 70 for writer in writers))
    time.sleep(random.Random(number).random())
    restarted = others if number % 5 == 4 else []
    for member in [author, *restarted]:
        member.stop(crash=True)
    for writer in writers:
        writer.join()
    for member in restarted:
        member.launch()
    await_votes(others)
    rebuilt = sum(check(others[0], writer) for writer in writers)
    author.launch()
    await_votes(members)
    for writer in writers:
        check(author, writer)
    print(f"kill {number + 1}: {sum(writer.acknowledged for writer in writers)} writes, {rebuilt} records rebuilt", flush=True)
    return rebuilt


def main(kills: int) -> None:
    with tempfile.TemporaryDirectory() as home:
        members = [Daemon(Path(home, f"mgt{number}"), f"mgt{number}", "127.0.0.1:0") for number in (1, 2, 3)]
        try:
            for member in members:
                member.launch()
                await_votes([member])
            for member in members[1:]:
                ok(member, f"join -i {ok(members[0], f'-q invite {member.name}')}")
            await_votes(members)
            rebuilt = sum(kill_under_writes(members, number) for number in range(kills))
            assert rebuilt > 0, "no kill has lost a record, so nothing was tested"
        finally:
            for member in members:
                member.stop(crash=True)


if __name__ == "__main__":
    main(int(sys.argv[1]) if sys.argv[1:] else 50)
