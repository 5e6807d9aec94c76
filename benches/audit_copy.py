#!/usr/bin/env python3
"""Measures the traffic between four members when a site reconnects after 20 s, with an audit log of 45 MB.

usage: BIN=target/release benches/audit_copy.py

Needs root. It counts all bytes that the members send from the start of the outage until 10 s after each has the records of the
other side, including leases and gossip. The exit code is 0 if that is less than 2 MB.
"""

import json
import os
import random
import sys
import time
from pathlib import Path

sys.dont_write_bytecode = True
sys.path.insert(0, str(Path(__file__).resolve().parent / "support"))
from servers import Site, apart, wait_until

LOG_BYTES, FILE_BYTES = 45_000_000, 4 << 20
RECORD_EVERY_MS = 100_000
OUTAGE_SECONDS, AFTERMATH_SECONDS = 20, 10
TRAFFIC_BYTES_MAX = 2_000_000


def write_log(state: Path) -> None:
    """Gives a stopped member the records of the last months."""
    directory = state / "receipts-copied"
    directory.mkdir(mode=0o700, exist_ok=True)
    at_ms = int(time.time() * 1000)
    for _ in range(LOG_BYTES // FILE_BYTES + 1):
        path, lines, size = directory / f"{at_ms}.jsonl", [], 0
        while size < FILE_BYTES:
            at_ms -= RECORD_EVERY_MS
            record = {"receipt": "begun", "id": random.randbytes(12).hex(), "at_ms": at_ms, "user": "root", "member": "mgt1"}
            record |= {"manager": "mgt2", "action": "power", "arguments": ["on"], "nodes": {"0.1.1": [f"n{at_ms % 997}"]}}
            lines.append(json.dumps(record, separators=(",", ":")) + "\n")
            size += len(lines[-1])
        path.write_text("".join(reversed(lines)))
        os.chmod(path, 0o600)


def log_files(site: Site, member: int) -> list[Path]:
    return list(site.daemons[member].home.glob("state/receipts*/*.jsonl"))


def has_whole_log(site: Site, member: int) -> bool:
    is_large = sum(path.stat().st_size for path in log_files(site, member)) >= LOG_BYTES
    return is_large and all(finding["code"] != "history" for finding in site.json(member, "status")["health"])


def has_record(site: Site, member: int, text: str) -> bool:
    return any(text.encode() in path.read_bytes() for path in log_files(site, member) if path.stat().st_size < FILE_BYTES)


def sent_bytes() -> int:
    """Returns how many bytes the switch has received from the members."""
    rows = (line.split() for line in Path("/proc/net/dev").read_text().splitlines())
    return sum(int(row[1]) for row in rows if row[0].startswith("port"))


def main() -> int:
    with Site(4) as site:
        site.ok(1, "role", "mgt4", "nonvoting")
        site.ok(1, "node", "define", "office,north1", "--timeout", "1m")
        site.ok(1, "site", "add", "north", "--members", "mgt4", "--nodes", "north1")
        restart = site.fail(3, "stop")
        site.daemons[3].stop()
        write_log(site.daemons[3].home / "state")
        restart()
        wait_until("all have the log", lambda: all(has_whole_log(site, it) for it in (1, 2, 4)), within=600, every=2)
        time.sleep(AFTERMATH_SECONDS)

        before, began = sent_bytes(), time.monotonic()
        reconnect = site.fail(4, "cut")
        time.sleep(OUTAGE_SECONDS)
        site.ok(1, "attrib", "office", "info.note=at-the-office")
        site.ok(4, "attrib", "north1", "info.note=at-the-site")
        reconnect()
        wait_until("the site has the office's record", lambda: has_record(site, 4, "at-the-office"), every=1)
        wait_until("the voters have the site's", lambda: all(has_record(site, it, "at-the-site") for it in (1, 2, 3)), every=1)
        time.sleep(AFTERMATH_SECONDS)
        traffic, seconds = sent_bytes() - before, time.monotonic() - began

        before = sent_bytes()
        time.sleep(AFTERMATH_SECONDS)
        idle = (sent_bytes() - before) / AFTERMATH_SECONDS
    print(f"{traffic / 1e6:.2f} MB in {seconds:.0f} s (target: {TRAFFIC_BYTES_MAX / 1e6:.0f} MB)")
    print(f"idle members send {idle * seconds / 1e6:.2f} MB in that time")
    return int(traffic >= TRAFFIC_BYTES_MAX)


if __name__ == "__main__":
    apart()
    sys.exit(main())
