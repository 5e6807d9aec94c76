#!/usr/bin/env python3
"""Measures the processor time of `node import --check --prune` for an unchanged file, in the daemon and the command line together.

With --baseline, it also measures the programs of another release, and fails unless these need at most half of their time.
"""

import argparse
import os
import resource
import sys
import tempfile
from pathlib import Path

sys.path.insert(0, str(Path(__file__).resolve().parents[1] / "tests/system"))
from members import BIN, Daemon, wait_until

RUNS = 3


def table(nodes: int) -> str:
    rows = ["node,groups,bmc,mac,serial,location.u,custom.owner"]
    for number in range(nodes):
        rack, unit = divmod(number, 40)
        high, low = divmod(number, 256)
        rows.append(f"r{rack}n{unit},rack{rack},10.1.{high}.{low},02:00:00:00:{high:02x}:{low:02x},SN{number:06},{unit},team{rack % 7}")
    return "\n".join(rows) + "\n"


def processor_seconds(member: Daemon) -> float:
    """Returns the time of the daemon and of all commands that have ended."""
    assert member.process
    fields = Path(f"/proc/{member.process.pid}/stat").read_text().rsplit(")", 1)[1].split()
    commands = resource.getrusage(resource.RUSAGE_CHILDREN)
    return (int(fields[11]) + int(fields[12])) / os.sysconf("SC_CLK_TCK") + commands.ru_utime + commands.ru_stime


def ok(member: Daemon, *words: str | Path) -> None:
    done = member.ask("-q", *words)
    assert done.returncode == 0, done.stdout + done.stderr


def measure(programs: Path, nodes: int) -> float:
    with tempfile.TemporaryDirectory() as home:
        file = Path(home, "nodes.csv")
        file.write_text(table(nodes))
        member = Daemon(Path(home), "mgt1", "127.0.0.1:0")
        member.programs = programs
        member.launch()
        try:
            wait_until("it has quorum", lambda: member.ask("quorum").returncode == 0)
            ok(member, "node", "import", file)
            ok(member, "wait", "--managed", "--converged", "--timeout", "10m")
            times = []
            for _ in range(RUNS):
                before = processor_seconds(member)
                ok(member, "node", "import", file, "--check", "--prune")
                times.append(processor_seconds(member) - before)
            return min(times)
        finally:
            member.stop()


def main() -> int:
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("--nodes", type=int, default=20_000)
    parser.add_argument("--baseline", type=Path, help="the directory with the programs of another release")
    arguments = parser.parse_args()

    seconds = measure(BIN, arguments.nodes)
    print(f"{arguments.nodes} nodes: {seconds:.2f} s")
    if not arguments.baseline:
        return 0
    baseline = measure(arguments.baseline.resolve(), arguments.nodes)
    print(f"baseline: {baseline:.2f} s, ratio {seconds / baseline:.2f}")
    return int(seconds > baseline / 2)


if __name__ == "__main__":
    sys.exit(main())
