#!/usr/bin/env python3
"""Measures `os exec` of a small change, beside `unsquashfs` and `os import`. The exit code is 0 if the target is met.

usage: BIN=target/release benches/image-exec.py ROOT

ROOT is a source for `os import`. Needs root and Debian's package bubblewrap. RUNS (3) is the number of measurements.
"""

import json
import os
import shutil
import statistics
import sys
import time
from pathlib import Path

sys.dont_write_bytecode = True
sys.path.insert(0, str(Path(__file__).resolve().parents[1] / "tests/boot"))
from network import Lab, Member

RUNS = int(os.environ.get("RUNS", "3"))
RATIO_MAX = 1.3


def seconds_with_exec(member: Member, text: str) -> float:
    began = time.monotonic()
    member.collective("os", "exec", "compute", "--", "sh", "-c", f"echo {text} >/etc/motd")
    return time.monotonic() - began


def seconds_by_hand(member: Member, rootfs: Path, text: str) -> float:
    root = rootfs.with_name("root")
    began = time.monotonic()
    member.run("unsquashfs", "-no-progress", "-d", root, rootfs)
    (root / "etc/motd").write_text(text)
    member.collective("os", "import", "compute", root)
    seconds = time.monotonic() - began
    shutil.rmtree(root)
    return seconds


def main(source: Path) -> int:
    with Lab() as lab:
        [member] = lab.start_members(1)
        member.collective("os", "import", "compute", source)
        files = json.loads(member.collective("-o", "json", "os", "show", "compute"))["files"]
        rootfs = lab.dir / "rootfs"
        member.run("curl", "-sf", "--noproxy", "*", "-o", rootfs, f"{member.url}/files/{files['collective-rootfs']['sha256']}")
        pairs = [(seconds_with_exec(member, f"exec {run}"), seconds_by_hand(member, rootfs, f"hand {run}")) for run in range(RUNS)]

    own, by_hand = (statistics.median(seconds) for seconds in zip(*pairs, strict=True))
    is_met = own / by_hand <= RATIO_MAX
    print(f"  os exec {own:.1f} s, unsquashfs and os import {by_hand:.1f} s")
    print("ok    " if is_met else "MISSED", f"os exec takes {own / by_hand:.2f} times as long (target: {RATIO_MAX})")
    return int(not is_met)


if __name__ == "__main__":
    sys.exit(main(Path(sys.argv[1]).resolve()) if len(sys.argv) == 2 else __doc__)
