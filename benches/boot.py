#!/usr/bin/env python3
"""Measures the boot service with 10,000 nodes, beside Kea, dnsmasq and nginx. The exit code is 0 if every target is met.

usage: BIN=target/release benches/boot.py

Needs root and Debian's packages kea-dhcp4-server, kea-admin (perfdhcp), dnsmasq-base and nginx-light.
NODES (10000), DHCP_SECONDS (10), FILE_MB (1024) and BOOTS (1000) make a run shorter.
"""

import http.client
import json
import os
import re
import socket
import statistics
import sys
import time
from concurrent.futures import ThreadPoolExecutor
from pathlib import Path

sys.dont_write_bytecode = True
sys.path.insert(0, str(Path(__file__).resolve().parents[1] / "tests/boot"))
from network import Host, Lab, Member, stop, until

NODES = int(os.environ.get("NODES", "10000"))
DHCP_SECONDS = os.environ.get("DHCP_SECONDS", "10")
FILE_MB = int(os.environ.get("FILE_MB", "1024"))
BOOTS = int(os.environ.get("BOOTS", "1000"))
# The addresses of all nodes belong to the switch, which is also the DHCP relay.
NODE_NETWORK, SWITCH = "10.88.64.0/18", "10.88.0.250"


def hwaddr(number: int) -> str:
    return f"02:00:00:00:{number >> 8:02x}:{number & 255:02x}"


def address(number: int) -> str:
    return f"10.88.{64 + number // 250}.{1 + number % 250}"


def cpu_seconds(pid: int) -> float:
    fields = Path(f"/proc/{pid}/stat").read_text().rsplit(")", 1)[1].split()
    return (int(fields[11]) + int(fields[12])) / os.sysconf("SC_CLK_TCK")


def is_offered(server: str, mac: str, seconds: float) -> bool:
    """Sends a DHCPDISCOVER as a relay does."""
    packet = bytes([1, 1, 6, 1]).ljust(24, b"\0") + socket.inet_aton(SWITCH) + bytes.fromhex(mac.replace(":", ""))
    with socket.socket(socket.AF_INET, socket.SOCK_DGRAM) as relay:
        relay.bind((SWITCH, 67))
        relay.settimeout(seconds)
        relay.sendto(
            (packet.ljust(236, b"\0") + bytes([99, 130, 83, 99, 53, 1, 1, 255])).ljust(300, b"\0"), (server, 67)
        )
        try:
            return relay.recv(1500)[28:34] == packet[28:34]
        except TimeoutError:
            return False


def exchanges_per_second(lab: Lab, name: str, server: str, pid: int) -> float:
    """Returns the best of several offered loads, because a server that is flooded completes fewer exchanges."""
    until(f"{name} answers", lambda: all(is_offered(server, hwaddr(number), 0.5) for number in (0, NODES - 1)))
    best = 0.0
    for load in (250, 1_000, 4_000, 16_000, 64_000):
        before = cpu_seconds(pid)
        # With its default of two threads, perfdhcp drops most responses at high rates, and would measure itself.
        options = f"-g single -4 -l br0 -R {NODES} -b mac={hwaddr(0)} -r {load} -p {DHCP_SECONDS} {server}"
        found = re.search(r"Rate: (\S+) 4-way", lab.switch.run("perfdhcp", *options.split(), check=False))
        rate = float(found[1]) if found else 0.0
        cost = (cpu_seconds(pid) - before) / max(rate * float(DHCP_SECONDS), 1) * 1e6
        print(f"  {name}: {rate:.0f} of {load} exchanges/s, {cost:.0f} µs of CPU each", flush=True)
        best = max(best, rate)
        if rate < load / 2:
            break
    return best


def dhcp_ratio(lab: Lab, member: Member, peer: Host) -> float:
    own = exchanges_per_second(lab, "collective", member.address, member.service.pid)
    reservations = [{"hw-address": hwaddr(number), "ip-address": address(number)} for number in range(NODES)]
    kea = {
        "interfaces-config": {"interfaces": ["eth0"], "dhcp-socket-type": "udp"},
        "lease-database": {"type": "memfile", "persist": False},
        "subnet4": [{"id": 1, "subnet": "10.88.0.0/16", "reservations": reservations}],
        "loggers": [{"name": "kea-dhcp4", "severity": "ERROR"}],
    }
    (lab.dir / "kea.conf").write_text(json.dumps({"Dhcp4": kea}))
    (lab.dir / "dnsmasq.conf").write_text("".join(f"dhcp-host={hwaddr(it)},{address(it)}\n" for it in range(NODES)))
    commands = {
        "kea": f"env KEA_PIDFILE_DIR={lab.dir} KEA_LOCKFILE_DIR={lab.dir} kea-dhcp4 -c {lab.dir}/kea.conf",
        "dnsmasq": f"dnsmasq -k -C {lab.dir}/dnsmasq.conf --port=0 --user=root --pid-file= --leasefile-ro --quiet-dhcp "
        f"--log-facility=- --dhcp-lease-max={NODES + 1} --dhcp-range=10.88.0.0,static,255.255.0.0",
    }
    rates = []
    for name, command in commands.items():
        server = peer.spawn(name, *command.split())
        rates.append(exchanges_per_second(lab, name, "10.88.0.100", server.pid))
        stop(server)
    return own / max(rates)


def file_ratio(lab: Lab, member: Member, peer: Host) -> float:
    store = member.home / "boot/files"
    name = next(store.iterdir()).name
    (lab.dir / "nginx.conf").write_text(
        f"daemon off; master_process off; pid {lab.dir}/nginx.pid; error_log stderr; events {{}}\n"
        f"http {{ access_log off; sendfile on; server {{ listen 80; root {store}; }} }}\n"
    )
    peer.spawn("nginx", "nginx", "-e", "stderr", "-c", lab.dir / "nginx.conf")
    urls = {"collective": f"{member.url}/files/{name}", "nginx": f"http://10.88.0.100/{name}"}
    until("nginx answers", lambda: lab.switch.curl("-I", urls["nginx"]))
    speeds: dict[str, list[float]] = {server: [] for server in urls}
    for _ in range(7):
        for server, url in urls.items():
            speeds[server].append(float(lab.switch.curl("-o", "/dev/null", "-w", "%{speed_download}", url)) / 1e6)
    own, nginx = (statistics.median(found) for found in speeds.values())
    print(f"  collective: {own:.0f} MB/s, nginx: {nginx:.0f} MB/s")
    return own / nginx


def changed_hwaddr_ms(members: list[Member]) -> float:
    """Returns the median time from an acknowledged change on one member to an offer from another."""
    times = []
    for number in range(9):
        mac = f"02:00:00:01:00:{number:02x}"
        members[0].collective("attrib", f"n{NODES - 1 - number}", f"net.hwaddr={mac}")
        began = time.monotonic()
        while not is_offered(members[1].address, mac, 0.005) and time.monotonic() < began + 30:
            pass
        times.append((time.monotonic() - began) * 1e3)
    return statistics.median(times)


def gets_installer(member: Member, number: int) -> bool:
    connection = http.client.HTTPConnection(member.address, 7463, timeout=600, source_address=(address(number), 0))
    connection.request("GET", "/boot")
    return b"INSTALLER" in connection.getresponse().read()


def main() -> int:
    with Lab() as lab:
        lab.switch.enter()
        members = lab.start_members(3)
        first = members[0]
        peer = Host(lab, "peer")
        peer.connect("10.88.0.100/16")
        lab.switch.ip(f"route add local {NODE_NETWORK} dev lo")
        for member in members:
            member.ip(f"route add {NODE_NETWORK} via {SWITCH}")
        rows = "".join(f"n{number},{hwaddr(number)},{address(number)}\n" for number in range(NODES))
        (lab.dir / "nodes.csv").write_text("node,net.hwaddr,net.ipv4_address\n" + rows)
        first.collective("node", "import", lab.dir / "nodes.csv", "--timeout", "10m")
        profile = lab.dir / "large"
        profile.mkdir()
        (profile / "profile.toml").write_text('kind = "install"\nfiles.image.path = "image"\n')
        (profile / "boot.ipxe").write_text("#!ipxe\necho INSTALLER\n")
        with (profile / "image").open("wb") as image:
            image.truncate(FILE_MB << 20)
        first.collective("os", "add", profile)
        first.collective("wait", "--managed", "--timeout", "10m")

        dhcp, files, changed = dhcp_ratio(lab, first, peer), file_ratio(lab, first, peer), changed_hwaddr_ms(members)
        first.collective("deploy", f"n[0-{BOOTS - 1}]", "large", "--prepare", "--yes")
        first.collective("wait", "--converged")
        losses_before = [member.collective("events").count("quorum-lost") for member in members]
        began = time.monotonic()
        with ThreadPoolExecutor(BOOTS) as pool:
            served = sum(pool.map(lambda number: gets_installer(first, number), range(BOOTS)))
        print(f"  {BOOTS} simultaneous boots from one member: {time.monotonic() - began:.1f} s")
        losses = sum(member.collective("events").count("quorum-lost") for member in members) - sum(losses_before)
        peak = re.search(r"VmHWM:\s*(\d+)", Path(f"/proc/{first.service.pid}/status").read_text())
        resident = int(peak[1]) / 1e3 if peak else float("inf")
    results = [
        (dhcp >= 2, f"DHCP: {dhcp:.1f} times the faster of Kea and dnsmasq (target: 2)"),
        (files >= 0.8, f"files: {files:.2f} times nginx (target: 0.8)"),
        (changed <= 100, f"a changed MAC address is served after {changed:.0f} ms (target: 100)"),
        (
            served == BOOTS and not losses,
            f"{served} of {BOOTS} nodes got the installer; quorum was lost {losses} times",
        ),
        (resident <= 50, f"peak resident memory: {resident:.0f} MB (target: 50)"),
    ]
    for is_met, text in results:
        print("ok    " if is_met else "MISSED", text)
    return int(not all(is_met for is_met, _ in results))


if __name__ == "__main__":
    sys.exit(main())
