#!/usr/bin/env python3
"""Lets the last release stop jobs at each of their steps, and lets this release finish them.

usage: OLD=DIRECTORY BIN=target/release tests/system/upgrade_jobs.py

Each job has two nodes. It stops either because a step of the first node fails, or because it is paused during that step and
its member is killed. Scripts stand in for the BMCs and SSH, and the calls that they record must match those of an undisturbed
job of the last release. Needs curl.
"""

import json
import os
import socket
import subprocess
import sys
from collections import Counter
from dataclasses import dataclass
from pathlib import Path

sys.dont_write_bytecode = True
from members import wait_until
from upgrade import NEW, OLD, Member, laboratory

OPERATIONS = [
    "power {options} {nodes} reset",
    "power {options} {nodes} cycle",
    "power {options} {nodes} reboot",
    "run {options} {nodes} bios-apply reboot",
    "run {options} {nodes} firmware-install http://127.0.0.1/new.bin",
    "deploy {options} {nodes} tiny",
]
OPTIONS = "--detach --at-once 1 --before before --check check --check-timeout 10m --after after"
NODES = 40
# The calls after which a node boots, and the name of the step that waits for that.
BOOTING_CALLS = {"power reset", "power on", "power boot"}
BOOT = "boot"
# A job repeats these until their timeout, so a failure does not stop it.
REPEATED_STEPS = {"check", "bios verify", "power shutdown", BOOT}
# Records a call in the file of its node, and waits or fails on demand. Most queries are not recorded.
MACHINE = r"""
case $* in
'power status') echo on; exit ;;
bootprogress) exit 1 ;;
*' compare'*) printf '\036%s\n' '{"conformance": "differs", "activation": "reboot", "checkpoint": ""}'; exit ;;
'update watch'*) [ -e "$COLLECTIVE_NODE update" ]; exit ;;
esac
call=$(echo $*); echo "$call" >>"$COLLECTIVE_NODE"
[ ! -e "fail $COLLECTIVE_NODE $call" ] || exit 1
touch "$COLLECTIVE_NODE $call"
while [ -e "hold $COLLECTIVE_NODE $call" ]; do sleep 0.5; done
echo ok
"""
BOOT_ID = """
[ "$1" != -G ] || exit 0
[ ! -e "hold $COLLECTIVE_NODE boot" ] || { echo id0; exit; }
echo id$(grep -cE '^power (reset|on|boot)$' "$COLLECTIVE_NODE")
"""


@dataclass
class Job:
    """A job, and how it is stopped: `fault` is `hold` or `fail`."""

    id: str
    nodes: list[str]
    fault: str
    step: str


class Trial:
    """One member with its boot service and simulated machines, for one operation."""

    def __init__(self, member: Member, operation: str) -> None:
        self.member, self.operation = member, operation
        self.machines = member.home / "machines"
        self.free_nodes = (f"n{number}" for number in range(1, NODES + 1))
        self.service: subprocess.Popen[bytes] | None = None
        for name, text in [("bmc", MACHINE), ("collective", "exec bmc update"), ("ssh", BOOT_ID)]:
            self.write(f"bin/{name}", f"#!/bin/sh\ncd {self.machines}\n{text}").chmod(0o755)
        for name in "before", "check", "after":
            self.write(f"actions.d/{name}.toml", f"command = ['/bin/sh', '{member.home}/bin/bmc', '{name}']")
        member.wrapper = ["env", f"PATH={member.home}/bin:{os.environ['PATH']}"]
        member.flags = ["--profile", "wan"]

    def write(self, name: str, text: str) -> Path:
        path = self.member.home / name
        path.parent.mkdir(exist_ok=True)
        path.write_text(text)
        return path

    def start(self, programs: Path) -> None:
        self.member.start(programs, "wait --quorum --managed")
        with socket.socket() as probe:
            probe.bind(("127.0.0.1", 0))
            listen = f"127.0.0.1:{probe.getsockname()[1]}"
        home = self.member.home
        options = ["--config", home / "collective.toml", "--listen", listen, "--state-dir", home / "boot"]
        env = {**os.environ, "COLLECTIVE_BOOT": "127.0.0.0/16", "COLLECTIVE_BOOT_DHCP": "false"}
        command = self.member.client_command("os", "serve", *options)
        self.service = subprocess.Popen(command, env=env, stderr=subprocess.DEVNULL)

    def stop(self) -> None:
        self.member.stop(crash=True)
        if self.service:
            self.service.kill()
            self.service.wait()

    def set_up(self) -> None:
        addresses = "bmc=127.0.2.{n1} net.ipv4_address=127.0.1.{n1} net.hwaddr=02:00:00:00:00:{n1:02x}"
        self.member.expect(f"node define n[1-{NODES}] bmcuser=operator bmcpass=hush-bmc {addresses}")
        self.write("tiny/profile.toml", "kind = 'install'\n")
        profile = self.write("tiny/boot.ipxe", "#!ipxe\nexit\n").parent
        wait_until("the profile is added", lambda: self.member.run(f"os add {profile}").returncode == 0)
        self.member.expect("wait --managed")
        self.wait_for_service()

    def wait_for_service(self) -> None:
        wait_until("the profile is served", lambda: self.member.run(f"deploy --dry-run n{NODES} tiny").returncode == 0)

    def submit(self, fault: str = "", step: str = "") -> Job:
        nodes = [next(self.free_nodes), next(self.free_nodes)]
        for name in [*nodes, f"{fault} {nodes[0]} {step}"]:
            self.write(f"machines/{name}", "")
        line = self.operation.format(options=OPTIONS, nodes=",".join(nodes))
        return Job(json.loads(self.member.expect(f"-o json {line}"))["jobs"][0]["id"], nodes, fault, step)

    def calls(self, node: str) -> list[str]:
        return (self.machines / node).read_text().splitlines()

    def request(self, **body: object) -> None:
        curl = ["curl", "-sf", "--noproxy", "*", "--unix-socket", self.member.socket, "http://localhost/v1/requests"]
        subprocess.run([*curl, "-d", json.dumps(body)], check=True, capture_output=True)

    def install(self) -> None:
        """Reports as the installers of the armed nodes that have been reset."""
        for found in json.loads(self.member.expect("-o json deploy"))["nodes"]:
            node = found["node"]
            is_held = any(self.machines.glob(f"hold {node} *boot"))
            if found["state"] == "waiting" and (self.machines / f"{node} power boot").exists() and not is_held:
                client = {"address": f"127.0.1.{node[1:]}"}
                ticket = os.urandom(16).hex()
                self.request(request="start-installation", node=node, client=client, ticket=ticket)
                self.request(request="report-installation", node=node, ticket=ticket, report="done")

    def at_rest(self, job: Job) -> dict | None:
        self.install()
        shown = json.loads(self.member.run(f"-o json jobs show {job.id}").stdout)
        assert "jobs" in shown, shown
        found = shown["jobs"][0]
        is_busy = found["state"] == "running" or found["counts"]["running"] or found.get("pending")
        return None if is_busy else found

    def settle(self, job: Job) -> dict:
        return wait_until(f"{job} is at rest", lambda: self.at_rest(job), every=0.5)

    def has_reached_step(self, job: Job) -> bool:
        self.install()
        return not (BOOTING_CALLS if job.step == BOOT else {job.step}).isdisjoint(self.calls(job.nodes[0]))

    def pause(self, job: Job) -> None:
        wait_until(f"{job} reaches its step", lambda: self.has_reached_step(job), every=0.5)
        if job.fault == "hold":
            self.member.expect(f"jobs pause {job.id}")
        else:
            assert self.settle(job)["state"] == "paused", job

    def resume(self, job: Job) -> None:
        """Continues a job as its operator would, who knows that a held step has been carried out."""
        found = self.settle(job)
        assert found["state"] == "paused" and not self.calls(job.nodes[1]), (job, found)
        order = "continue" if found["counts"]["unknown"] else "retry" if found["counts"]["failed"] else "resume"
        # `continue` goes on with the check, but staged settings still need their reboot.
        if order == "continue" and job.step == "bios apply":
            order = "retry --unknown"
        self.member.expect(f"jobs {order} {job.id}")

    def verify(self, job: Job, expected: list[str]) -> None:
        found = self.settle(job)
        first, second = map(self.calls, job.nodes)
        assert found["state"] == "done" and second == expected, (job, found, second)
        # A BMC may reset a node by powering it off and on, so a job powers it on after an interrupted reset.
        if job.fault == "hold" and job.step in {"power reset", "power boot"}:
            assert first.pop(first.index(job.step) + 1) == "power on", (job, first)
        # A node that was stopped before its reboot may return to service until the job resumes.
        if first[:3] == ["before", "bootdev network", "after"]:
            first = first[3:]
        assert list(dict.fromkeys(first)) == expected, (job, first)
        # What is unsafe to repeat runs again only if it has failed.
        for call in "power reset", "power boot", "update":
            assert Counter(first)[call] <= 1 + ((job.fault, job.step) == ("fail", call)), (job, first)

    def run(self) -> None:
        self.start(OLD)
        self.set_up()
        undisturbed = self.submit()
        found = self.settle(undisturbed)
        assert found["state"] == "done", found
        expected = self.calls(undisturbed.nodes[0])
        steps = expected + [BOOT] * (not BOOTING_CALLS.isdisjoint(expected))
        jobs = [self.submit("hold", step) for step in steps]
        jobs += [self.submit("fail", step) for step in steps if step not in REPEATED_STEPS]
        for job in jobs:
            self.pause(job)
        self.stop()
        for job in jobs:
            (self.machines / f"{job.fault} {job.nodes[0]} {job.step}").unlink()
        self.start(NEW)
        self.wait_for_service()
        for job in jobs:
            self.resume(job)
        for job in jobs:
            self.verify(job, expected)
        print(f"{len(jobs)} jobs finished, stopped at: {', '.join(steps)}", flush=True)

        # The last release must still work with what this one has stored.
        self.member.stop()
        self.stop()
        self.start(OLD)
        self.wait_for_service()
        for job in [*jobs, self.submit()]:
            self.verify(job, expected)


def check(operation: str) -> None:
    with laboratory(1) as (member,):
        trial = Trial(member, operation)
        try:
            trial.run()
        finally:
            trial.stop()


if __name__ == "__main__":
    for each in OPERATIONS:
        check(each)
