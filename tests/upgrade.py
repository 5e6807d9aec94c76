#!/usr/bin/env python3
"""Upgrades three real members from release 0.3, one at a time, while clients write, rename and edit group lists on all.

usage: OLD=DIRECTORY BIN=target/release tests/upgrade.py

OLD contains the programs of the earlier release. Every acknowledged change must survive, its backup must restore, and it
must reject the migrated database.
"""

import itertools
import os
import socket
import subprocess
import tempfile
import threading
import time
from collections.abc import Callable
from concurrent.futures import ThreadPoolExecutor
from pathlib import Path

OLD = Path(os.environ["OLD"]).resolve()
NEW = Path(os.environ.get("BIN", "target/release")).resolve()
# How many nodes each client may rename.
RENAMES_MAX = 300


def wait_until(what: str, condition: Callable[[], bool]) -> None:
    deadline = time.monotonic() + 120
    while not condition():
        assert time.monotonic() < deadline, f"timed out waiting until {what}"
        time.sleep(0.1)


class Member:
    """A daemon that keeps its directory and port when it restarts."""

    def __init__(self, lab: Path, name: str) -> None:
        self.name, self.home, self.programs = name, lab / name, OLD
        self.daemon: subprocess.Popen[bytes] | None = None
        self.home.mkdir()
        (self.home / "empty.toml").touch()
        with socket.socket(type=socket.SOCK_DGRAM) as probe:
            probe.bind(("127.0.0.1", 0))
            self.port = probe.getsockname()[1]

    def command(self, programs: Path) -> list[str]:
        flags = ["--name", self.name, "--listen", f"127.0.0.1:{self.port}", "--config", f"{self.home}/empty.toml"]
        return [f"{programs}/collectived", *flags, "--state-dir", f"{self.home}/state", "--runtime-dir", f"{self.home}/run"]

    def start(self, programs: Path) -> None:
        self.programs = programs
        with open(self.home / "log", "a") as log:
            self.daemon = subprocess.Popen(self.command(programs), stderr=log)
        wait_until(f"{self.name} has quorum", lambda: self.run("wait --quorum").returncode == 0)

    def stop(self, crash: bool = False) -> None:
        if self.daemon:
            (self.daemon.kill if crash else self.daemon.terminate)()
            self.daemon.wait()

    def run(self, line: str) -> subprocess.CompletedProcess[str]:
        command = [f"{self.programs}/collective", "-s", f"{self.home}/run/admin.sock", *line.split()]
        return subprocess.run(command, stdin=subprocess.DEVNULL, capture_output=True, text=True, check=False)

    def expect(self, line: str, code: int = 0) -> str:
        done = self.run(line)
        assert done.returncode == code, done
        return done.stdout


class Client:
    """Changes data through one member, and remembers the rounds in which each kind of change was acknowledged."""

    def __init__(self, member: Member) -> None:
        self.member, self.name = member, member.name
        self.writes: list[int] = []
        self.edits: list[int] = []
        self.renames: list[int] = []

    def work(self, finished: threading.Event) -> None:
        for number in itertools.count(1):
            if finished.wait(0.2):
                return
            # All clients change the same nodes.
            for line, acknowledged in [
                (f"attrib n{number % 5 + 1} custom.{self.name}-{number}=x", self.writes),
                (f"attrib n{number} groups,=by-{self.name}", self.edits),
                (f"node rename {self.name}-old{number} {self.name}-new{number}", self.renames),
            ]:
                if self.member.run(line).returncode == 0:
                    acknowledged.append(number)

    def verify(self, reader: Member) -> None:
        values = reader.expect("attrib n[1-5] custom").splitlines()
        grouped = reader.expect(f"node list by-{self.name}").split()
        machines = reader.expect(f"node list of-{self.name}").split()
        lost = [f"write {n}" for n in self.writes if f"n{n % 5 + 1}: custom.{self.name}-{n}: x" not in values]
        lost += [f"list edit {n}" for n in self.edits if f"n{n}" not in grouped]
        lost += [f"rename {n}" for n in self.renames if f"{self.name}-new{n}" not in machines]
        assert not lost, f"{reader.name} lacks changes made on {self.name}: {lost}"
        assert len(machines) == RENAMES_MAX, f"a rename lost or doubled a node: {machines}"


def wait_for_more(counts: list[list[int]]) -> None:
    """Waits until each of these lists has grown by five."""
    goals = [len(count) + 5 for count in counts]
    wait_until("the clients make progress", lambda: all(len(c) >= goal for c, goal in zip(counts, goals, strict=True)))


def set_up(members: list[Member]) -> None:
    first = members[0]
    for member in members:
        member.start(OLD)
    for member in members[1:]:
        member.expect("join -i " + first.expect(f"-q invite {member.name}"))
    first.expect("wait --voters 3 --quorum")
    first.expect(f"node define n[1-{RENAMES_MAX}]")
    first.expect("node define before bmcpass=hush")
    first.expect("reserve before --for 1h repair")
    first.expect("node rename before kept")
    first.expect("rights grant 61002 switch --nodes kept")
    for member in members:
        first.expect(f"group define by-{member.name},of-{member.name}")
        first.expect(f"node define {member.name}-old[1-{RENAMES_MAX}] groups=of-{member.name}")


def upgrade(members: list[Member], clients: list[Client]) -> None:
    wait_for_more([client.renames for client in clients])
    for member in members:
        # One member is upgraded after a crash, with changes in its journal.
        member.stop(crash=member is members[1])
        member.start(NEW)
        wait_for_more([client.writes for client in clients] + [client.edits for client in clients])
        if member is not members[-1]:
            member.expect("node rename kept other", 76)
            member.expect("site add north --members mgt1 --nodes kept --yes", 76)
    wait_for_more([client.renames for client in clients])


def check(lab: Path, members: list[Member], spare: Member) -> None:
    first = members[0]
    set_up(members)
    first.expect(f"backup {lab}/backup.tar")
    backed_up = first.expect("attrib everything groups")

    clients, finished = [Client(member) for member in members], threading.Event()
    with ThreadPoolExecutor(len(clients)) as pool:
        workers = [pool.submit(client.work, finished) for client in clients]
        try:
            upgrade(members, clients)
        finally:
            finished.set()
    for worker in workers:
        worker.result()
    for member in members:
        member.expect("wait --converged --managed")
        for client in clients:
            client.verify(member)
        assert "hush" in member.expect("attrib kept bmcpass --reveal")
        assert "repair" in member.expect("reserve")
        assert "61002" in member.expect("rights")
    for client in clients:
        print(f"{client.name}: {len(client.writes)} writes, {len(client.edits)} list edits, {len(client.renames)} renames kept")

    spare.start(NEW)
    spare.expect(f"restore {lab}/backup.tar --yes")
    assert spare.expect("attrib everything groups") == backed_up

    first.stop()
    downgraded = subprocess.run(first.command(OLD), capture_output=True, text=True, timeout=60, check=False)
    assert downgraded.returncode != 0 and "version" in downgraded.stderr, downgraded
    first.start(NEW)
    clients[0].verify(first)


def main() -> None:
    with tempfile.TemporaryDirectory() as directory:
        lab = Path(directory)
        members = [Member(lab, f"mgt{number}") for number in range(1, 5)]
        try:
            check(lab, members[:3], members[3])
        finally:
            for member in members:
                member.stop(crash=True)


if __name__ == "__main__":
    main()
