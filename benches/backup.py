#!/usr/bin/env python3
"""Measures a complete backup of one member with a long history and a large image.

All history is in one document, which is the worst case. It fails if `status` takes more than 200 ms meanwhile, if the daemon needs more
than 150 MB of additional memory, or if a second backup copies the image. TMPDIR needs room for the image twice.
"""

import argparse
import http.client
import json
import os
import re
import socket
import subprocess
import sys
import tempfile
import time
from pathlib import Path

sys.path.insert(0, str(Path(__file__).resolve().parents[1] / "tests/system"))
from members import Daemon, wait_until

VALUES_PER_WRITE = 800
STATUS_MS_MAX = 200
MEMORY_MB_MAX = 150


def request(member: Daemon, body: dict[str, object]) -> None:
    connection = http.client.HTTPConnection("localhost")
    with socket.socket(socket.AF_UNIX) as stream:
        stream.connect(str(member.socket))
        connection.sock = stream
        connection.request("POST", "/v1/requests", json.dumps(body))
        response = connection.getresponse()
        text = response.read()
    assert response.status == 200, text


def ok(member: Daemon, *words: str | Path) -> None:
    done = member.ask(*words)
    assert done.returncode == 0, done.stderr


def write_history(member: Daemon, values: int) -> None:
    ok(member, "group", "define", "rack1")
    ok(member, "node", "define", "n0", "groups=rack1")
    # After a rename, a backup must translate every change.
    ok(member, "node", "rename", "n0", "n1")
    for reading in range(values // VALUES_PER_WRITE):
        assignments = [f"custom.outlet{outlet}={reading}.{outlet}" for outlet in range(VALUES_PER_WRITE)]
        request(member, {"request": "set-attributes", "target": {"group": "rack1"}, "assignments": assignments})


def add_image(member: Daemon, megabytes: int) -> None:
    profile = member.home / "large"
    profile.mkdir()
    (profile / "profile.toml").write_text('kind = "diskless"\n[files]\nroot = { path = "root" }\n')
    (profile / "boot.ipxe").write_text("#!ipxe\nexit\n")
    with (profile / "root").open("wb") as image:
        image.truncate(megabytes * 1_000_000)
    ok(member, "os", "add", profile)


def memory_mb(process: Path, key: str) -> float:
    return int(re.findall(rf"{key}:\s*(\d+)", (process / "status").read_text())[0]) * 1024 / 1e6


def measure(member: Daemon, directory: Path, name: str) -> bool:
    """Prints the figures of one backup, and returns whether they meet the targets."""
    assert member.process
    process = Path("/proc", str(member.process.pid))
    # This resets the peak of the resident memory.
    (process / "clear_refs").write_text("5")
    before = memory_mb(process, "VmRSS")
    began = time.monotonic()
    slowest_ms = 0.0
    with subprocess.Popen(member.client_command("backup", "--complete", "--secrets", directory)) as backup:
        while backup.poll() is None:
            asked = time.monotonic()
            request(member, {"request": "status"})
            slowest_ms = max(slowest_ms, (time.monotonic() - asked) * 1000)
            time.sleep(0.05)
    more_mb = memory_mb(process, "VmHWM") - before
    print(f"{name}: {time.monotonic() - began:.1f} s, slowest status {slowest_ms:.0f} ms, {more_mb:.0f} MB more memory")
    return backup.returncode == 0 and slowest_ms <= STATUS_MS_MAX and more_mb <= MEMORY_MB_MAX


def run(member: Daemon, values: int, image_mb: int) -> bool:
    write_history(member, values)
    add_image(member, image_mb)
    directory = member.home / "backup"
    is_first_good = measure(member, directory, "first backup")
    (image,) = (directory / "files").iterdir()
    written = image.stat().st_mtime_ns
    is_second_good = measure(member, directory, "second backup")
    assert image.stat().st_mtime_ns == written, "the second backup has copied the image"
    ok(member, "backup", "--verify", directory)
    return is_first_good and is_second_good


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("--values", type=int, default=2_000_000)
    parser.add_argument("--image-mb", type=int, default=4_000)
    arguments = parser.parse_args()
    with tempfile.TemporaryDirectory(prefix="backup-", dir=os.environ.get("TMPDIR", "/var/tmp")) as home:
        member = Daemon(Path(home), "mgt1", "127.0.0.1:0")
        member.launch()
        serve = member.client_command("os", "serve", "--listen", "127.0.0.1:0", "--state-dir", Path(home, "boot"))
        environment = {**os.environ, "COLLECTIVE_BOOT": "127.0.0.0/24", "COLLECTIVE_BOOT_DHCP": "false"}
        with subprocess.Popen(serve, env=environment, stderr=subprocess.DEVNULL) as service:
            try:
                wait_until("the member has quorum", lambda: member.ask("wait", "--quorum").returncode == 0)
                is_good = run(member, arguments.values, arguments.image_mb)
            finally:
                service.kill()
                member.stop(crash=True)
    sys.exit(0 if is_good else "a target was missed")


if __name__ == "__main__":
    main()
