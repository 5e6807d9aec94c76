#!/usr/bin/env python3
"""Compares the outages that `what-if` predicts for faults of disks and BMC links with those of real daemons.

Needs a C compiler and an otherwise idle host. BIN is the directory of the programs. Arguments select trials by name."""

import json
import os
import shutil
import socket
import subprocess
import sys
import tempfile
import threading
import time
from collections.abc import Callable
from pathlib import Path

from members import BIN, Daemon, wait_until

TWO_LEASES = 4
CRASH_SECONDS = 15
# Syncs block while the file `hung` exists in the member's directory.
HUNG_DISK = """
#include <stdlib.h>
#include <sys/syscall.h>
#include <unistd.h>
static int blocked(long call, int file) {
    while (getenv("HUNG") && access(getenv("HUNG"), F_OK) == 0) usleep(10000);
    return syscall(call, file);
}
int fsync(int file) { return blocked(SYS_fsync, file); }
int fdatasync(int file) { return blocked(SYS_fdatasync, file); }
"""


def succeed(member: Daemon, line: str) -> str:
    result = member.ask(*line.split())
    if result.returncode:
        raise RuntimeError(f"{line}: {result.stderr}")
    return result.stdout.strip()


def repeat(member: Daemon, line: str) -> None:
    wait_until(line, lambda: member.ask(*line.split()).returncode == 0, every=0.3)


def prepare(directory: Path, number: int) -> Daemon:
    """Prepares a member. While its file `unplugged` exists, the real `bmc` waits for a port that never answers."""
    home = directory / f"mgt{number}"
    variables = [f"LD_PRELOAD={directory}/hung.so", f"HUNG={home}/hung", f"PATH={home}:{os.environ['PATH']}"]
    member = Daemon(home, home.name, f"127.0.9.{number}:17461", ["env", *variables])
    (home / "bmc").write_text(f'#!/bin/sh\n[ ! -e {home}/unplugged ] || exec {BIN}/bmc "$@"\necho off\n')
    (home / "bmc").chmod(0o755)
    return member


def assemble(members: list[Daemon], bmc_port: int) -> None:
    for member in members:
        member.launch()
        repeat(member, "show")
    for member in members[1:]:
        succeed(member, "join -i " + succeed(members[0], f"-q invite {member.name}"))
    succeed(members[0], "wait --voters 3 --quorum")
    placement = "collective.managercandidates=mgt1,mgt2 collective.managerpolicy=ordered"
    repeat(members[0], f"node define n1 {placement} bmc=127.0.0.1:{bmc_port} bmcuser=admin bmcpass=hush-bmc")
    repeat(members[0], "power n1 off")


def predict(member: Daemon, faults: str) -> int:
    """Returns for how many seconds the node is unavailable in the forecast."""
    file = member.home / "faults.toml"
    file.write_text(f"fault = [{faults}]")
    report = json.loads(member.ask("-o", "json", "what-if", "--simulate", file).stdout)
    if report["exit"]:
        raise RuntimeError(report["violations"])
    return sum(notice["to_s"] - notice["from_s"] for notice in report["notices"] if notice["nodes"])


def measure(member: Daemon) -> float:
    """Returns the seconds until a write and then `power off` have succeeded."""
    began = time.monotonic()
    repeat(member, "attrib n1 custom.probe=1")
    repeat(member, "power n1 off")
    return time.monotonic() - began


def hung_disk(members: list[Daemon]) -> tuple[int, float]:
    predicted = predict(members[1], "{ at = '2s', for = '40s', slow-disk = { member = 'mgt1', fsync = '1h' } }")
    (members[0].home / "hung").touch()
    return predicted, measure(members[1])


def lost_disk_and_crash(members: list[Daemon]) -> tuple[int, float]:
    wipe = "{ at = '1s', for = '1s', power = 'mgt2', disk = 'wiped' }"
    predicted = predict(members[0], f"{wipe}, {{ at = '20s', for = '{CRASH_SECONDS}s', crash = 'mgt3' }}")
    members[1].stop(crash=True)
    shutil.rmtree(members[1].home / "state")
    members[1].launch()
    repeat(members[1], "show")
    members[2].stop(crash=True)
    restart = threading.Timer(CRASH_SECONDS, members[2].launch)
    restart.start()
    measured = measure(members[0])
    restart.join()
    return predicted, measured


def dead_bmc_link(members: list[Daemon]) -> tuple[int, float]:
    predicted = predict(members[1], "{ at = '2s', for = '40s', bmc-link = { members = 'mgt1' } }")
    (members[0].home / "unplugged").touch()
    return predicted, measure(members[1])


def agrees(trial: Callable[[list[Daemon]], tuple[int, float]]) -> bool:
    with tempfile.TemporaryDirectory() as directory, socket.socket(type=socket.SOCK_DGRAM) as silent_bmc:
        compiler = ["cc", "-shared", "-fPIC", "-x", "c", "-o", f"{directory}/hung.so", "-"]
        subprocess.run(compiler, input=HUNG_DISK, text=True, check=True)
        silent_bmc.bind(("127.0.0.1", 0))
        members = [prepare(Path(directory), number) for number in (1, 2, 3)]
        try:
            assemble(members, silent_bmc.getsockname()[1])
            predicted, measured = trial(members)
        finally:
            for member in members:
                member.stop(crash=True)
    print(f"{trial.__name__}: {predicted} s predicted, {measured:.1f} s measured", flush=True)
    return predicted > 0 and abs(predicted - measured) <= TWO_LEASES


if __name__ == "__main__":
    trials = {trial.__name__: trial for trial in (hung_disk, lost_disk_and_crash, dead_bmc_link)}
    results = [agrees(trials[name]) for name in sys.argv[1:] or trials]
    sys.exit(not all(results))
