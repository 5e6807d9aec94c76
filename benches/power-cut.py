#!/usr/bin/env python3
"""Measures the morning after a power cut: all nodes boot at once, until each is running with its secrets.

usage: BIN=target/release benches/power-cut.py ROOT [--kill]

ROOT is a root file system, such as that of packaging/examples/images/debian-compute. NODES (1000) makes a run shorter. It needs
root and sshd. A node is a source address that sends the requests of a boot. One real sshd answers for all nodes, and only stores
what it receives. The baseline is `ssh` with 64 logins at a time, which sends the same bytes.

With --kill, one of the three members is killed when half of the nodes have their secrets. Its nodes turn to the next member, as
an image does. That run has no target for its time.
"""

import argparse
import http.client
import itertools
import json
import os
import re
import subprocess
import sys
import time
from concurrent.futures import ThreadPoolExecutor
from pathlib import Path

sys.dont_write_bytecode = True
sys.path.insert(0, str(Path(__file__).resolve().parents[1] / "tests/boot"))
from network import Failure, Lab, Member, run, stop, until

NODES = range(int(os.environ.get("NODES", "1000")))
NODE_NETWORK, SWITCH = "10.88.64.0/18", "10.88.0.250"
# The usual ratio, with a tenth for the variation between runs.
RATIO_MAX = 1.7
KILLED: list[Member] = []


def address(number: int) -> str:
    return f"10.88.{64 + number // 250}.{1 + number % 250}"


def start_sshd(lab: Lab, authority: str) -> None:
    for key in "host", "plain":
        run("ssh-keygen", "-q", "-t", "ed25519", "-N", "", "-f", lab.dir / key)
    (lab.dir / "received").mkdir()
    (lab.dir / "authorized").write_text(f"cert-authority {authority}\n{(lab.dir / 'plain.pub').read_text()}")
    (lab.dir / "sshd_config").write_text(
        f"HostKey {lab.dir}/host\nAuthorizedKeysFile {lab.dir}/authorized\nStrictModes no\nMaxStartups 2000\nPidFile none\n"
        # With another home, the shell reads none of root's start-up files.
        f'SetEnv HOME={lab.dir}\nLogLevel ERROR\nForceCommand set -- $SSH_CONNECTION; exec cat >"{lab.dir}/received/$3"\n'
    )
    Path("/run/sshd").mkdir(exist_ok=True)
    lab.switch.spawn("sshd", "/usr/sbin/sshd", "-De", "-f", lab.dir / "sshd_config")
    until("sshd listens", lambda: run("ssh-keyscan", "-t", "ed25519", address(0), check=False))


def prepare(lab: Lab, first: Member, root: str) -> None:
    rows = [f"n{n},02:00:00:00:{n >> 8:02x}:{n & 255:02x},{address(n)}\n" for n in NODES]
    (lab.dir / "nodes.csv").write_text("node,net.hwaddr,net.ipv4_address\n" + "".join(rows))
    first.collective("node", "import", lab.dir / "nodes.csv")
    key = lab.dir / "overlay/etc/munge/munge.key"
    key.parent.mkdir(parents=True)
    key.write_bytes(os.urandom(1024))
    key.chmod(0o400)
    first.collective("os", "import", "compute", root, "--overlay", lab.dir / "overlay")
    # Nobody starts these boots, so the nodes must be trusted in advance.
    first.collective("attrib", "--group", "everything", "deployment.apiarmed=continuous", "--yes")
    first.collective("deploy", "everything", "compute", "--prepare", "--yes")
    first.collective("wait", "--converged", "--managed", "--timeout", "5m")


def boot(lab: Lab, members: list[Member], number: int, host_key: str) -> int:
    """Boots one node, and returns how many of its requests have failed."""
    failures = 0
    servers = itertools.cycle(members[number % 3 :] + members[: number % 3])
    member = next(servers)

    def send(path: str, body: str | None = None) -> str:
        nonlocal failures, member
        while True:
            connection = http.client.HTTPConnection(member.address, 7463, timeout=90, source_address=(address(number), 0))
            try:
                connection.request("GET" if body is None else "POST", path, body)
                response = connection.getresponse()
                text = response.read().decode()
            except OSError as error:
                if member in KILLED:
                    member = next(servers)
                    continue
                text = str(error)
            else:
                if response.status == 200:
                    return text
            finally:
                connection.close()
            failures += 1
            print(f"  n{number}, {path.rsplit('/', 1)[1]}: {text.strip()}", flush=True)
            member = next(servers)
            time.sleep(5)

    while not (own := re.search(r"collective\.self=(\S+)", send("/boot"))):
        time.sleep(5)
    send(f"{own[1]}/overlay.sh")
    send(f"{own[1]}/hostkey", host_key)
    while send(f"{own[1]}/sync", "poll").strip() == "queued":
        time.sleep(1)
    if not (lab.dir / "received" / address(number)).exists():
        raise Failure(f"n{number} was told too early that it has its secrets")
    send(f"{own[1]}/observed", "")
    return failures


def kill_halfway(lab: Lab, member: Member) -> None:
    until("half of the nodes have secrets", lambda: len(os.listdir(lab.dir / "received")) >= len(NODES) // 2, 3600)
    KILLED.append(member)
    stop(member.service)
    stop(member.daemon)


def send_plainly(lab: Lab, first: Member, number: int) -> None:
    options = ["-oBatchMode=yes", f"-oUserKnownHostsFile={lab.dir}/known", "-oIdentitiesOnly=yes", "-i", f"{lab.dir}/plain"]
    command = ["nsenter", f"--net=/run/netns/{first.namespace}", "ssh", *options, f"root@{address(number)}", "sh"]
    subprocess.run(command, input=(lab.dir / "received" / address(number)).read_bytes(), check=True)


def main() -> int:
    parser = argparse.ArgumentParser()
    parser.add_argument("root")
    parser.add_argument("--kill", action="store_true")
    options = parser.parse_args()
    with Lab() as lab:
        lab.switch.enter()
        members = lab.start_members(3)
        first = members[0]
        lab.switch.ip(f"route add local {NODE_NETWORK} dev lo")
        for member in members:
            member.ip(f"route add {NODE_NETWORK} via {SWITCH}")
        prepare(lab, first, options.root)
        start_sshd(lab, first.collective("os", "ca").strip())
        host_key = (lab.dir / "host.pub").read_text()
        (lab.dir / "known").write_text(f"* {host_key}")

        began = time.monotonic()
        with ThreadPoolExecutor(len(NODES)) as pool:
            boots = pool.map(lambda number: boot(lab, members, number, host_key), NODES)
            if options.kill:
                kill_halfway(lab, members[-1])
            failures = sum(boots)
        own = time.monotonic() - began
        nodes = json.loads(first.collective("deploy", "everything", "-o", "json"))["nodes"]
        running = sum(node["phase"] == "running" for node in nodes)
        with_secrets = sum(b"munge.key" in path.read_bytes() for path in (lab.dir / "received").iterdir())
        losses = sum(log.read_text().count("quorum is lost") for log in lab.dir.glob("*-daemon.log"))

        began = time.monotonic()
        with ThreadPoolExecutor(64) as pool:
            list(pool.map(lambda number: send_plainly(lab, first, number), NODES))
        plain = time.monotonic() - began
    target = "none" if options.kill else RATIO_MAX
    times = f"{own:.0f} s, ssh {plain:.0f} s: {own / plain:.2f} times (target: {target})"
    results = [
        (running == with_secrets == len(NODES), f"{running} nodes are running, {with_secrets} have their secrets"),
        (failures == 0, f"{failures} requests failed"),
        (losses == 0, f"quorum was lost {losses} times"),
        (options.kill or own <= plain * RATIO_MAX, times),
    ]
    for is_met, text in results:
        print("ok    " if is_met else "MISSED", text)
    return int(not all(is_met for is_met, _ in results))


if __name__ == "__main__":
    sys.exit(main())
