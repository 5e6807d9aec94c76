#!/usr/bin/env python3
"""Runs jobs on real members. The exit code is 0 if every guarantee held.

usage: BIN=target/release benches/rollouts.py kills [KILLS [NODES]] | large [NODES] | check [NODES]

  kills  rolling power cycles and deployments of 200 simulated BMCs that act 2 s late, while the client, the
         job's member and managers are killed 50 times; judged by the commands that the BMCs received.
         At most 2% of the outcomes may be unknown, and none if members are restarted cleanly instead.
  large  a job of 10,000 nodes must end within 60 s, without a loss of quorum or an event of 100 ms
  check  times `deploy --dry-run` for 10,000 nodes, which must cause no event of 100 ms

Needs root, iproute2, and Debian's package openipmi. SEED selects the kills.
"""

import os
import random
import subprocess
import sys
import time
from collections import Counter
from pathlib import Path

sys.dont_write_bytecode = True
sys.path.insert(0, os.path.join(os.path.dirname(__file__), "support"))
from servers import BIN, Site, apart, wait_until
from switching import machines

LEASE_SECONDS = 2
DELAY_SECONDS = 2
UNKNOWN_SHARE_MAX = 0.02
LARGE_SECONDS_MAX = 60
# Called by ipmi_sim with the file of the power state, `get` or `set`, an item, and for `set` a value.
CHASSIS = f"""#!/bin/sh
if [ $2 = set ]; then
    echo ${{1##*power}} $3 $4 >>${{1%/*}}/received
    # ipmi_sim answers when the output is closed.
    [ $3 != power ] || {{ sleep {DELAY_SECONDS}; echo $4 >$1.$$; mv $1.$$ $1; }} >/dev/null 2>&1 &
elif [ $3 = power ]; then
    read -r on <$1; echo power:$on
else
    echo boot:default
fi
"""


def serve_profile(site: Site):
    """Starts a boot service with the profile `tiny`, without which `deploy` reboots nothing."""
    serve = ["os", "serve", "--listen", "10.77.0.1:7463", "--state-dir", f"{site.lab}/boot"]
    env = {**os.environ, "COLLECTIVE_BOOT": "10.77.0.0/24,10.78.0.0/16", "COLLECTIVE_BOOT_DHCP": "false"}
    words = ["ip", "netns", "exec", "m1", f"{BIN}/collective", "--socket", f"{site.lab}/mgt1/run/admin.sock", *serve]
    site.others.append(subprocess.Popen(words, env=env, stderr=subprocess.DEVNULL))
    Path(site.lab, "tiny").mkdir()
    site.write("tiny/profile.toml", "kind = 'install'\n")
    site.write("tiny/boot.ipxe", "#!ipxe\necho {{ node.name }}\nexit\n")
    wait_until("the profile is added", lambda: site.on(1, "os", "add", f"{site.lab}/tiny").returncode == 0)
    addresses = ["net.ipv4_address=10.78.{n1/250}.{n1%250+1}", "net.hwaddr=02:00:00:00:{n1/256:02x}:{n1%256:02x}"]
    site.ok(1, "attrib", "everything", *addresses, "-y")


def slow_events(site: Site) -> int:
    logs = [Path(f"{site.lab}/mgt{member}/log").read_text() for member in site.members]
    return sum(log.count("kept this member busy") for log in logs)


class Trial:
    """Three members, whose nodes have simulated BMCs, and what has gone wrong with them."""

    def __init__(self, site: Site, nodes: int):
        self.site, self.nodes, self.at_once = site, nodes, max(nodes // 20, 2)
        self.lab = Path(site.lab)
        self.faults: dict[str, Counter[str]] = {"kill": Counter(), "stop": Counter()}
        self.takeovers: list[float] = []
        self.violations: list[str] = []
        machines(site, nodes)
        site.write("chassis", CHASSIS)
        serve_profile(site)
        site.ok(1, "power", "everything", "on", "-y")

    def client(self, member: int) -> list[str]:
        return [f"{BIN}/collective", "--socket", f"{self.lab}/mgt{member}/run/admin.sock"]

    def job_ids(self) -> list[str]:
        return self.site.ok(1, "jobs", "list", "-o", "names").split()

    def job(self, job_id: str, member: int = 1) -> dict:
        return self.site.json(member, "jobs", "show", job_id)["jobs"][0]

    def roll_out(self, operation: list[str], kills_left: int, fault: str = "kill") -> Counter[str]:
        """Runs one job to its end, with kills or clean stops at random times, and counts the outcomes of its nodes."""
        received = self.lab / "received"
        received.write_text("")
        known = self.job_ids()
        words = [*self.client(random.choice(self.site.members)), *operation, "--at-once", str(self.at_once), "-y"]
        client = subprocess.Popen(words, stdin=subprocess.DEVNULL, stdout=subprocess.DEVNULL, stderr=subprocess.DEVNULL)
        self.site.others.append(client)
        wait_until("the job is stored", lambda: len(self.job_ids()) > len(known))
        job_id = self.job_ids()[-1]
        while (job := self.job(job_id))["counts"]["waiting"] or job["counts"]["running"]:
            if job["state"] == "paused":
                self.site.ok(1, "jobs", "resume", job_id)
            time.sleep(random.uniform(0, 1))
            if kills_left and job.get("member"):
                self.kill(client, job_id, fault)
                self.check_armed(job_id)
                kills_left -= 1
        client.wait()
        # The last command must have taken effect, in case it has powered a node off.
        time.sleep(DELAY_SECONDS + 1)
        self.judge(job, [line.split() for line in received.read_text().splitlines()])
        self.site.ok(1, "deploy", "everything", "--cancel")
        return Counter(it["state"] for it in job["nodes"])

    def kill(self, client: subprocess.Popen, job_id: str, fault: str):
        victim = random.choice(["driver", "manager"] + ["client"] * (fault == "kill" and client.poll() is None))
        self.faults[fault][victim] += 1
        if victim == "client":
            client.kill()
            client.wait()
            return
        driver = self.job(job_id)["member"]
        others = [member for member in self.site.members if f"mgt{member}" != driver]
        began = time.monotonic()
        restart = self.site.fail(int(driver[3:]) if victim == "driver" else random.choice(others), fault)

        def is_taken_over() -> bool:
            job = self.job(job_id, others[0])
            return job["member"] != driver or (job["state"] != "running" and not job["counts"]["running"])

        if victim == "driver":
            wait_until("another member drives the job", is_taken_over)
            self.takeovers.append(time.monotonic() - began)
        time.sleep(random.uniform(0, LEASE_SECONDS))
        restart()
        self.site.settle()

    def check_armed(self, job_id: str):
        armed = {it["node"] for it in self.site.json(1, "deploy")["nodes"] if it["state"] == "waiting"}
        self.site.ok(1, "wait", "--converged")
        waiting = {it["node"] for it in self.job(job_id)["nodes"] if it["state"] == "waiting"}
        self.violations += [f"{node} is armed while it waits" for node in armed & waiting]

    def judge(self, job: dict, received: list[list[str]]):
        """Compares the end of a job with the commands that the BMCs received, each as node, item and value."""
        states = {it["node"]: it for it in job["nodes"]}
        reboots, last, powered_off = Counter(), {}, set()
        for position, (number, item, value) in enumerate(received):
            if (item, value) == ("power", "0"):
                # After a failover, the power-off is repeated. That is a second reboot only if a power-on lies between.
                reboots[f"n{number}"] += number not in powered_off
                powered_off.add(number)
            elif item == "power":
                powered_off.discard(number)
            reboots[f"n{number}"] += item == "reset"
            last[number] = position
        in_progress, most = set(), 0
        for position, (number, _, _) in enumerate(received):
            in_progress.add(number)
            most = max(most, len(in_progress))
            if last[number] == position:
                in_progress.remove(number)
        if most > self.at_once:
            self.violations.append(f"{most} nodes were in progress at once")
        for node, it in states.items():
            if (self.lab / f"power{node[1:]}").read_text().strip() != "1":
                self.violations.append(f"{node} stays off: {it}")
            if reboots[node] > 1 or it["state"] == "failed" or (it["state"] == "done" and not reboots[node]):
                self.violations.append(f"{node} was rebooted {reboots[node]} times: {it}")


def run_jobs(trial: Trial, fault: str, count: int) -> Counter[str]:
    """Alternates power cycles and deployments until that many faults have happened, and counts the outcomes."""
    outcomes: Counter[str] = Counter()
    faults, jobs = trial.faults[fault], 0
    while jobs < 2 or faults.total() < count:
        operation = ["deploy", "everything", "tiny"] if jobs % 2 else ["power", "everything", "cycle"]
        # Neither kind of job gets more than half of the faults at a time.
        outcomes += trial.roll_out(operation, min(count - faults.total(), (count + 1) // 2), fault)
        jobs += 1
    print(f"{jobs} jobs of {trial.nodes} nodes, {fault}s {dict(faults)}, nodes {dict(outcomes)}")
    return outcomes


def kills(count: int = 50, nodes: int = 200) -> bool:
    with Site(3) as site:
        trial = Trial(site, nodes)
        killed = run_jobs(trial, "kill", count)
        if killed["unknown"] > UNKNOWN_SHARE_MAX * killed.total():
            trial.violations.append(f"{killed['unknown'] / killed.total():.1%} of the outcomes are unknown")
        if unknown := run_jobs(trial, "stop", max(count // 5, 2))["unknown"]:
            trial.violations.append(f"clean restarts caused {unknown} unknown outcomes")
        slowest = max(trial.takeovers, default=0)
        print(f"a job had a new member after at most {slowest:.1f} s", *trial.violations, sep="\n")
        return not trial.violations and slowest <= 2 * LEASE_SECONDS


def large(nodes: int = 10_000) -> bool:
    with Site(3) as site:
        site.ok(1, "action", "add", site.write("nothing.toml", "command = ['/bin/true']\n"))
        site.ok(1, "node", "define", f"n[1-{nodes}]", "collective.managercandidates=mgt[1-3]")
        site.settle()
        losses, slow, began = site.quorum_losses(), slow_events(site), time.monotonic()
        ran = site.on(1, "run", "--at-once", "5%", "-y", "everything", "nothing")
        took = time.monotonic() - began
        losses, slow = site.quorum_losses() - losses, slow_events(site) - slow
        done = site.json(1, "jobs", "list")["jobs"][0]["counts"]["done"]
        print(f"{done} of {nodes} nodes done in {took:.1f} s; quorum lost {losses} times; {slow} events of 100 ms")
        return done == nodes and took <= LARGE_SECONDS_MAX and ran.returncode == losses == slow == 0


def check(nodes: int = 10_000) -> bool:
    with Site(1) as site:
        site.ok(1, "node", "define", f"n[1-{nodes}]")
        serve_profile(site)
        site.settle()
        slow, times = slow_events(site), []
        for _ in range(3):
            began = time.monotonic()
            site.ok(1, "deploy", "everything", "tiny", "--dry-run")
            times.append(time.monotonic() - began)
        slow = slow_events(site) - slow
        print(f"{nodes} nodes checked in {min(times):.1f} to {max(times):.1f} s; {slow} events of 100 ms")
        return slow == 0


if __name__ == "__main__":
    modes = {"kills": kills, "large": large, "check": check}
    if len(sys.argv) < 2 or sys.argv[1] not in modes:
        sys.exit(__doc__)
    apart()
    random.seed(os.environ.get("SEED"))
    sys.exit(0 if modes[sys.argv[1]](*map(int, sys.argv[2:])) else 1)
