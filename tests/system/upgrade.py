#!/usr/bin/env python3
"""Upgrades three real members from the last release, one at a time, while clients write, rename and edit group lists on all.

usage: OLD=DIRECTORY [UNSUPPORTED=DIRECTORY] BIN=target/release tests/system/upgrade.py

OLD contains the programs of the last release. Every acknowledged change must survive, also a downgrade, its backup
must restore, and joining, the repair of audit logs and complete backups must work in both directions. UNSUPPORTED
contains the programs of release 0.10. Its members must be refused with upgrade advice, and their data must survive when they are upgraded.
"""

import gzip
import itertools
import json
import os
import shutil
import socket
import subprocess
import sys
import tempfile
import threading
from collections.abc import Iterator
from concurrent.futures import ThreadPoolExecutor
from contextlib import contextmanager
from pathlib import Path

sys.dont_write_bytecode = True
from members import BIN as NEW
from members import Daemon, wait_until

OLD = Path(os.environ["OLD"]).resolve()
UNSUPPORTED = Path(os.environ["UNSUPPORTED"]).resolve() if "UNSUPPORTED" in os.environ else None
# How many nodes each client may rename.
RENAMES_MAX = 300


class Member(Daemon):
    """A daemon that keeps its directory and port when it restarts."""

    def __init__(self, lab: Path, name: str) -> None:
        with socket.socket(type=socket.SOCK_DGRAM) as probe:
            probe.bind(("127.0.0.1", 0))
            super().__init__(lab / name, name, f"127.0.0.1:{probe.getsockname()[1]}")

    def start(self, programs: Path, ready: str = "wait --quorum") -> None:
        """Starts the daemon, and waits until the command `ready` succeeds."""
        self.programs = programs
        self.launch()
        wait_until(f"`{ready}` succeeds on {self.name}", lambda: self.run(ready).returncode == 0)

    def run(self, line: str) -> subprocess.CompletedProcess[str]:
        return self.ask(*line.split())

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


@contextmanager
def laboratory(count: int) -> Iterator[list[Member]]:
    """Provides members that are not started yet, and ends them afterwards."""
    with tempfile.TemporaryDirectory() as directory:
        members = [Member(Path(directory), f"mgt{number}") for number in range(1, count + 1)]
        try:
            yield members
        finally:
            for member in members:
                member.stop(crash=True)


def join(joiner: Member, inviter: Member) -> subprocess.CompletedProcess[str]:
    return joiner.run("join -i " + inviter.expect(f"-q invite {joiner.name}"))


def set_up(members: list[Member], programs: Path) -> None:
    first = members[0]
    for member in members:
        member.start(programs)
    for member in members[1:]:
        joined = join(member, first)
        assert joined.returncode == 0, joined
    first.expect("wait --voters 3 --quorum")
    first.expect(f"node define n[1-{RENAMES_MAX}]")
    first.expect("node define before bmcpass=hush")
    first.expect("reserve before --for 1h repair")
    first.expect("node rename before kept")
    first.expect("rights grant 61002 switch --nodes kept")
    for member in members:
        first.expect(f"group define by-{member.name},of-{member.name}")
        first.expect(f"node define {member.name}-old[1-{RENAMES_MAX}] groups=of-{member.name}")


def verify_set_up(member: Member) -> None:
    assert "hush" in member.expect("attrib kept bmcpass --reveal")
    assert "repair" in member.expect("reserve")
    assert "61002" in member.expect("rights")


def verify_backup(backup: Path, spare: Member, groups: str) -> None:
    """Restores a backup on a new member of this release."""
    spare.start(NEW)
    spare.expect(f"restore {backup} --yes")
    assert spare.expect("attrib everything groups") == groups


def upgrade(members: list[Member], clients: list[Client]) -> None:
    first, second, third = members
    progress = [changes for client in clients for changes in (client.writes, client.edits, client.renames)]
    wait_for_more(progress)
    # The first member is rolled back once. The second is upgraded after a crash, with changes in its journal.
    for member, programs in [(first, NEW), (first, OLD), (first, NEW), (second, NEW), (third, NEW)]:
        member.stop(crash=member is second)
        member.start(programs)
        wait_for_more(progress)


def check_rolling_upgrade(members: list[Member], spare: Member) -> None:
    first = members[0]
    set_up(members, OLD)
    first.expect(f"backup --secrets {first.home}/backup.tar")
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
        verify_set_up(member)
    for client in clients:
        print(f"{client.name}: {len(client.writes)} writes, {len(client.edits)} list edits, {len(client.renames)} renames kept")
    verify_backup(first.home / "backup.tar", spare, backed_up)
    check_downgrade(members, clients)


def check_downgrade(members: list[Member], clients: list[Client]) -> None:
    """Returns all members to the last release, one at a time."""
    for member in members:
        member.stop()
        member.start(OLD, ready="wait --quorum --converged --managed")
        member.expect(f"attrib kept custom.{member.name}=downgraded")
    for member in members:
        member.expect("wait --converged --managed")
        assert member.expect("attrib kept custom").count("downgraded") == len(members)
        for client in clients:
            client.verify(member)
        verify_set_up(member)
    print("all changes kept after the downgrade")


def check_upgrade_with_site(members: list[Member], is_site_first: bool) -> None:
    """Upgrades a collective whose last member is a site, while a job runs and clients write."""
    first, _, _, branch = members
    set_up(members[:3], OLD)
    branch.start(OLD)
    assert join(branch, first).returncode == 0
    first.expect("node define fra[1-3]")
    first.expect("site add fra --members mgt4 --nodes fra[1-3]")
    calls = first.home / "calls"
    action = first.home / "mark.toml"
    action.write_text(f'command = ["/bin/sh", "-c", "echo $0 >>{calls}", "{{node}}"]')
    first.expect(f"action add {action}")
    first.expect("wait --converged --managed")
    job = json.loads(first.expect("-o json run --detach --at-once 1 --every 1s n[1-40] mark"))["jobs"][0]["id"]

    clients, finished = [Client(member) for member in members[:3]], threading.Event()
    with ThreadPoolExecutor(len(clients)) as pool:
        workers = [pool.submit(client.work, finished) for client in clients]
        try:
            for member in reversed(members) if is_site_first else members:
                member.stop()
                member.start(NEW)
                for observer in members:
                    observer.expect("wait --managed")
                branch.expect(f"attrib fra1 custom.{member.name}=kept")
                wait_for_more([client.writes for client in clients])
        finally:
            finished.set()
    for worker in workers:
        worker.result()
    first.expect(f"jobs watch {job}")
    assert sorted(calls.read_text().split()) == sorted(f"n{number}" for number in range(1, 41))
    for member in members:
        member.expect("wait --converged --managed")
        assert member.expect("attrib fra1 custom").count("kept") == len(members)
        for client in clients:
            client.verify(member)
    print(f"site {'first' if is_site_first else 'last'}: {sum(len(client.writes) for client in clients)} writes kept, the job ran once")


def check_joining(founder: Member, joiner: Member, programs: tuple[Path, Path]) -> None:
    """Lets one release join a single member of the other. One of the last release has not migrated its documents yet."""
    founder.start(programs[0])
    founder.expect("node define n1 bmcpass=hush")
    joiner.start(programs[1])
    joined = join(joiner, founder)
    assert joined.returncode == 0, joined
    joiner.expect("node rename n1 web")
    founder.expect("wait --converged")
    for member in founder, joiner:
        assert "hush" in member.expect("attrib web bmcpass --reveal")


def check_audit_logs(peer: Member, member: Member, spare: Member, programs: tuple[Path, Path]) -> None:
    """Lets one release back up the audit log of the other, and repair its own from it."""
    peer.start(programs[0])
    peer.expect("node define n1 location.u=17")
    member.start(programs[1])
    joined = join(member, peer)
    assert joined.returncode == 0, joined
    peer.expect("wait --voters 2 --quorum")
    peer.expect("attrib n1 location.u=18")
    member.expect("attrib n1 location.u=19")

    backup = member.home / "backup"
    written = member.run(f"backup --complete {backup}")
    assert written.returncode == 0 and "the backup lacks" not in written.stderr, written
    listed = json.loads((backup / "manifest.json").read_text())["backup"]["audit_files"]
    of_peer = [backup / f"audit/{file['file']['sha256']}.jsonl.gz" for file in listed if file["member"] == peer.name]
    assert any(b"location.u=18" in gzip.decompress(path.read_bytes()) for path in of_peer), listed
    spare.start(programs[0])
    spare.expect(f"restore {backup} --yes")
    assert "19" in spare.expect("attrib n1 location.u") and "location.u=18" in spare.expect("log")

    # Without its peer, the member cannot repair the loss before it is seen.
    member.stop()
    peer.stop()
    shutil.rmtree(member.home / "state/receipts-values")
    member.start(programs[1], ready="show")
    wait_until("the loss is reported", lambda: "audit-log-damaged" in member.run("-o json status").stdout)
    peer.start(programs[0])
    wait_until("the loss is repaired", lambda: "audit-log-damaged" not in member.expect("-o json status"))
    peer.stop()
    assert "location.u=19" in member.run("log").stdout


def check_client_of_other_release(member: Member, programs: tuple[Path, Path]) -> None:
    """Each client reads the answers of the other release. A new one sends an old member no change that could ask."""
    member.start(programs[0])
    member.expect("node define n[1-2]")
    answers = {line: member.expect(line) for line in ("member retention", "deploy --revisions")}

    member.programs = programs[1]
    assert {line: member.expect(line) for line in answers} == answers
    member.expect(f"backup --complete --no-secrets {member.home}/backup")
    member.expect(f"backup --verify {member.home}/backup")

    member.expect("node remove n1", code=76 if programs == (OLD, NEW) else 0)
    member.expect("node remove n2 --yes")
    assert member.expect("node list") == ("n1\n" if programs == (OLD, NEW) else "")


def check_refused_joining(founder: Member, joiner: Member, programs: tuple[Path, Path]) -> None:
    founder.start(programs[0])
    joiner.start(programs[1])
    refused = join(joiner, founder)
    assert refused.returncode == 76 and "upgrade through each release" in refused.stderr, refused


def check_skipped_release(members: list[Member], spare: Member, programs: Path) -> None:
    first, second, third = members
    set_up(members, programs)
    first.expect(f"backup --secrets {first.home}/backup.tar")
    groups = first.expect("attrib everything groups")
    first.expect("wait --converged")

    first.stop()
    first.start(NEW, ready="show")
    wait_until("the others are refused", lambda: first.run("check").stdout.count("upgrade through each release") >= 2)
    second.expect("attrib n1 custom.old=kept")

    # A majority of this release works without the last member.
    second.stop()
    second.start(NEW)
    wait_until("the third member is refused", lambda: "mgt3 runs release 0.10" in second.run("check").stdout)
    wait_until("writes work", lambda: second.run("attrib n1 custom.new=kept").returncode == 0)

    for member in members:
        member.stop(crash=member is third)
    for member in members:
        member.start(NEW, ready="show")
    third.expect("wait --quorum --converged --managed")
    third.expect("node rename kept other")
    third.expect("node rename other kept")
    for member in members:
        member.expect("wait --converged")
        verify_set_up(member)
        assert member.expect("attrib everything groups") == groups
        assert member.expect("attrib n1 custom").count("kept") == 2
    verify_backup(first.home / "backup.tar", spare, groups)


def main() -> None:
    with laboratory(4) as members:
        check_rolling_upgrade(members[:3], members[3])
    for is_site_first in True, False:
        with laboratory(4) as members:
            check_upgrade_with_site(members, is_site_first)
    for programs in (OLD, NEW), (NEW, OLD):
        with laboratory(2) as (founder, joiner):
            check_joining(founder, joiner, programs)
        with laboratory(3) as (peer, member, spare):
            check_audit_logs(peer, member, spare, programs)
        with laboratory(1) as (member,):
            check_client_of_other_release(member, programs)
    if UNSUPPORTED:
        for programs in (UNSUPPORTED, NEW), (NEW, UNSUPPORTED):
            with laboratory(2) as (founder, joiner):
                check_refused_joining(founder, joiner, programs)
        with laboratory(4) as members:
            check_skipped_release(members[:3], members[3], UNSUPPORTED)


if __name__ == "__main__":
    main()
