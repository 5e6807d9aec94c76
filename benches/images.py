#!/usr/bin/env python3
"""Measures how fast 100 booting nodes get a 100 MB image, beside nginx. The exit code is 0 if both targets are met.

usage: BIN=target/release benches/images.py

Needs root and Debian's package nginx-light. RATE (1gbit) is the speed of each server's link in the first part.
"""

import http.client
import os
import statistics
import subprocess
import sys
import time
from collections.abc import Callable
from concurrent.futures import ThreadPoolExecutor
from pathlib import Path

sys.dont_write_bytecode = True
sys.path.insert(0, str(Path(__file__).resolve().parents[1] / "tests/boot"))
from network import Host, Lab, Member, until

CLIENTS = 100
IMAGE_BYTES = 100_000_000
RATE = os.environ.get("RATE", "1gbit")
# The addresses of all nodes belong to the switch.
NODE_NETWORK, SWITCH, NGINX = "10.88.64.0/24", "10.88.0.250", "10.88.0.100"
# It lists the URLs in the order in which the script of an image tries them.
BOOT_SCRIPT = "#!ipxe\n{% for server in servers %}\nimgfetch {{ server }}{{ files.image }}\n{% endfor %}\n"


def address(number: int) -> str:
    return f"10.88.64.{number}"


def first_url(member: Member, number: int) -> str:
    connection = http.client.HTTPConnection(member.address, 7463, timeout=600, source_address=(address(number), 0))
    connection.request("GET", "/boot")
    return connection.getresponse().read().decode().split("imgfetch ")[1].split()[0]


def seconds_for_all(url_of: Callable[[int], str]) -> float:
    def download(number: int) -> None:
        options = ["-sf", "--noproxy", "*", "--interface", address(number), "-o", "/dev/null", "-w", "%{size_download}"]
        if int(subprocess.check_output(["curl", *options, url_of(number)])) != IMAGE_BYTES:
            raise OSError("a download is incomplete")

    began = time.monotonic()
    with ThreadPoolExecutor(CLIENTS) as pool:
        list(pool.map(download, range(1, CLIENTS + 1)))
    return time.monotonic() - began


def add_profile(lab: Lab, member: Member) -> Path:
    profile = lab.dir / "large"
    profile.mkdir()
    (profile / "profile.toml").write_text('kind = "diskless"\nfiles.image.path = "image"\n')
    (profile / "boot.ipxe").write_text(BOOT_SCRIPT)
    (profile / "image").write_bytes(os.urandom(IMAGE_BYTES))
    member.collective("os", "add", profile)
    member.collective(
        "node", "define", f"n[1-{CLIENTS}]", "net.ipv4_address=10.88.64.{n1}", "net.hwaddr=02:00:00:00:00:{n1:02x}"
    )
    member.collective("deploy", f"n[1-{CLIENTS}]", "large", "--prepare", "--yes")
    member.collective("wait", "--converged")
    return profile


def start_nginx(lab: Lab, root: Path) -> Host:
    peer = Host(lab, "peer")
    peer.connect(f"{NGINX}/16")
    (lab.dir / "nginx.conf").write_text(
        f"daemon off; user root; worker_processes auto; pid {lab.dir}/nginx.pid; error_log stderr; events {{}}\n"
        f"http {{ access_log off; sendfile on; server {{ listen 80; root {root}; }} }}\n"
    )
    peer.spawn("nginx", "nginx", "-e", "stderr", "-c", lab.dir / "nginx.conf")
    until("nginx answers", lambda: lab.switch.curl("-I", f"http://{NGINX}/image"))
    return peer


def main() -> int:
    with Lab() as lab:
        lab.switch.enter()
        members = lab.start_members(3)
        first = members[0]
        servers = [*members, start_nginx(lab, add_profile(lab, first))]
        lab.switch.ip(f"route add local {NODE_NETWORK} dev lo")
        for server in servers:
            server.ip(f"route add {NODE_NETWORK} via {SWITCH}")

        own_url = f"{first.url}/files/{first_url(first, 1).split('/files/')[1]}"
        pairs = [(seconds_for_all(lambda _: own_url), seconds_for_all(from_nginx)) for _ in range(5)]
        own, nginx = (statistics.median(seconds) for seconds in zip(*pairs, strict=True))
        print(f"  unlimited: one member {own:.1f} s, nginx {nginx:.1f} s", flush=True)
        unlimited = nginx / own

        for server in servers:
            server.run("tc", *f"qdisc add dev eth0 root tbf rate {RATE} burst 1m latency 50ms".split())
        # All nodes ask one member, as they do if that member's DHCP offers win.
        own, nginx = seconds_for_all(lambda number: first_url(first, number)), seconds_for_all(from_nginx)
        print(f"  at {RATE}: three members {own:.1f} s, nginx {nginx:.1f} s")
    results = [
        (nginx / own >= 2.5, f"three members with limited links: {nginx / own:.2f} times nginx (target: 2.5)"),
        (unlimited >= 0.9, f"one member without a limit: {unlimited:.2f} times nginx (target: 0.9)"),
    ]
    for is_met, text in results:
        print("ok    " if is_met else "MISSED", text)
    return int(not all(is_met for is_met, _ in results))


def from_nginx(_: int) -> str:
    return f"http://{NGINX}/image"


if __name__ == "__main__":
    sys.exit(main())
