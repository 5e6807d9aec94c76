#!/usr/bin/env python3
"""Switches machines and moves an address on real daemons, under load and faults. The exit code is 0 if every promise held.

usage: BIN=target/release benches/switching.py power|monitor|changes|address [TIMES]

  power    `power everything on` for 400 simulated controllers, on five members beside two busy loops: 20 times
  monitor  power and health of 1,000 simulated controllers: how long the first look at all takes, and what a minute costs
  changes  three people run an action that writes the time, through reservations, drains, cuts and kills: 30 faults
  address  the example for addresses through cuts, kills, hangs, stops and drains: 50 faults

Needs root, iproute2, and Debian's package openipmi.
"""
import json
import os
import random
import subprocess
import sys
import threading
import time

sys.dont_write_bytecode = True
sys.path.insert(0, os.path.join(os.path.dirname(__file__), "support"))
from servers import Site, apart, wait_until  # noqa: E402

EXAMPLES = os.path.join(os.path.dirname(__file__), "../packaging/examples")
CONTROLLER = """name "c{n}"
set_working_mc 0x20
startlan 1
  addr 10.77.0.254 {port}
  priv_limit admin
  allowed_auths_admin md5
  guid 0123456789abcdef012345678900{n:04}
endlan
chassis_control "{lab}/chassis {lab}/power{n}"
user 2 true "admin" "secret" admin 10 md5
"""


def machines(site, count):
    """Starts controllers of machines that are off, and defines a node for each."""
    site.write("chassis", '#!/bin/sh\nif [ $2 = set ]; then echo $4 >$1; else read -r on <$1; echo "$3:$on"; fi\n')
    emu = site.write("emu", "mc_setbmc 0x20\nmc_add 0x20 0 no-device-sdrs 0x23 9 8 0x9f 0x1291 0xf02\nmc_enable 0x20\n")
    for n in range(1, count + 1):
        site.write(f"power{n}", "0\n")
        conf = site.write(f"lan{n}", CONTROLLER.format(n=n, port=9000 + n, lab=site.lab))
        words = ["ipmi_sim", "-n", "-c", conf, "-f", emu, "-s", site.lab]
        site.others.append(subprocess.Popen(words, stdin=subprocess.DEVNULL, stdout=subprocess.DEVNULL))
    rows = "".join(f"n{n},10.77.0.254,{9000 + n},ipmi\n" for n in range(1, count + 1))
    table = site.write("nodes.csv", f"node,bmc,hardwaremanagement.port,hardwaremanagement.method\n{rows}")
    site.ok(1, "node", "import", table)
    everybody = f"collective.managercandidates=mgt[1-{len(site.members)}]"
    site.ok(1, "attrib", "--group", "everything", "bmcuser=admin", "bmcpass=secret", everybody)
    site.settle()


def power(times=20):
    with Site(5) as site:
        machines(site, 400)
        site.others += [subprocess.Popen(["sh", "-c", "while :; do :; done"]) for _ in range(2)]
        losses, untold, listed, took = site.quorum_losses(), 0, 0, []
        for run in range(times):
            for n in range(1, 401):
                site.write(f"power{n}", "0\n")
            began = time.monotonic()
            done = site.on(1 + run % 5, "-o", "json", "power", "everything", "on")
            took.append(time.monotonic() - began)
            off = {f"n{n}" for n in range(1, 401) if open(f"{site.lab}/power{n}").read().strip() != "1"}
            told = {result["node"] for result in json.loads(done.stdout)["results"] if result.get("status") != 0}
            untold, listed = untold + len(off - told), listed + len(told)
        losses = site.quorum_losses() - losses
        print(f"{times} runs of {min(took):.1f} to {max(took):.1f} s: {listed} machines listed as not switched, "
              f"{untold} off and not listed, quorum lost {losses} times")
        return untold == losses == 0


def monitor(minutes=2):
    with Site(3) as site:
        machines(site, 1000)

        def spent():
            """Returns the processor time of the daemons and their actions, in seconds."""
            fields = [open(f"/proc/{daemon.process.pid}/stat").read().split()[13:17] for daemon in site.daemons.values()]
            return sum(int(ticks) for four in fields for ticks in four) / os.sysconf("SC_CLK_TCK")

        def states():
            return {(one["monitor"], one["state"]): one["nodes"] for one in site.json(2, "monitor")["summary"]["states"]}

        losses, began = site.quorum_losses(), time.monotonic()
        site.ok(1, "monitor", "everything", "power", "health")
        wait_until("all were looked at", lambda: all("not looked" not in state for _, state in states()), 300, 1)
        first, before = time.monotonic() - began, spent()
        time.sleep(60 * minutes)
        losses = site.quorum_losses() - losses
        print(f"first look at all after {first:.0f} s; then {(spent() - before) / minutes:.1f} s of processor time a minute; "
              f"quorum lost {losses} times; {states()}")
        return states().get(("power", "off")) == 1000 and losses == 0


def changes(faults=30):
    with Site(3) as site:
        marks, over = f"{site.lab}/marks", threading.Event()
        script = f'#!/bin/sh\nfor _ in $(seq 20); do echo "$COLLECTIVE_JOB $1 $2 $(date +%s.%N)" >>{marks}; sleep 0.05; done'
        site.ok(1, "action", "add", site.write("tick.toml", f"script = '''{script}'''\nargs = ['{{0}}', '{{1}}']\n"))
        site.ok(1, "node", "define", "n1", "collective.managercandidates=mgt[1-3]")
        site.settle()
        reserved, refused = [], []

        def work(person):
            while not over.is_set():
                done = site.on(random.choice(site.members), "run", "n1", "tick", person, str(time.time()), person=person)
                refused.append(done.returncode == 107)
                time.sleep(random.uniform(0, 0.3))

        def reserve():
            while not over.wait(random.uniform(2, 6)):
                asked = time.time()
                if site.on(random.choice(site.members), "reserve", "n1", "--for", "3s", "mine", person="anna").returncode == 0:
                    reserved.append((time.time(), asked + 3))

        people = [threading.Thread(target=work, args=[person]) for person in ("anna", "bob", "carl")]
        people.append(threading.Thread(target=reserve))
        for thread in people:
            thread.start()
        try:
            for number in range(faults):
                manager = site.json(1, "managers", "n1")["nodes"][0]["manager"] or "mgt1"
                end = site.fail(int(manager[3:]), ("drain", "cut", "kill", "hang")[number % 4])
                time.sleep(random.uniform(0.5, 4))
                end()
                site.settle()
        finally:
            over.set()
        for thread in people:
            thread.join()
        runs = {}
        for job, person, asked, at in (line.split() for line in open(marks) if len(line.split()) == 4):
            runs.setdefault(job, [float(at), 0, person, float(asked)])[1] = float(at)
        runs = sorted(runs.values())
        at_once = sum(later[0] < earlier[1] for earlier, later in zip(runs, runs[1:]))
        passed = sum(person != "anna" and since < asked and began < until
                     for began, _, person, asked in runs for since, until in reserved)
        print(f"{faults} faults, {len(runs)} actions, {sum(refused)} refusals, {len(reserved)} reservations: "
              f"{at_once} actions beside another one, {passed} in spite of a reservation")
        return bool(runs and reserved) and at_once == passed == 0


def address(faults=50):
    with Site(3) as site:
        holders, twice = set(), []

        def watch(n):
            """Follows what the kernel of a member says about its addresses."""
            monitor = subprocess.Popen(["ip", "-n", f"m{n}", "-o", "monitor", "address"], stdout=subprocess.PIPE, text=True)
            site.others.append(monitor)
            for line in (line for line in monitor.stdout if "10.77.0.50" in line):
                (holders.discard if line.startswith("Deleted") else holders.add)(n)
                twice.extend([set(holders)] * (len(holders) > 1))

        for n in site.members:
            threading.Thread(target=watch, args=[n], daemon=True).start()
        site.ok(1, "hooks", "add", f"{EXAMPLES}/service.d/address")
        site.ok(1, "node", "define", "front", "collective.managercandidates=mgt[1-3]", "collective.service.address=10.77.0.50/24")
        took = {}
        for number in range(faults):
            site.settle()
            wait_until("a member has the address", lambda: holders)
            time.sleep(random.uniform(0, 0.5))
            fault, former = ("cut", "kill", "hang", "cut", "kill", "hang", "stop", "drain")[number % 8], min(holders)
            began = time.monotonic()
            end = site.fail(former, fault)
            wait_until("another member has it", lambda: holders - {former}, every=0.01)
            took.setdefault(fault, []).append(time.monotonic() - began)
            end()
        for fault, times in took.items():
            print(f"{fault:5} {len(times):3} times: back after {min(times):.2f} to {max(times):.2f} s")
        print(f"on two members at once: {len(twice)} times")
        return not twice and max(max(times) for times in took.values()) <= 4


if __name__ == "__main__":
    trials = {trial.__name__: trial for trial in (power, monitor, changes, address)}
    if len(sys.argv) < 2 or sys.argv[1] not in trials:
        sys.exit(__doc__)
    apart()
    sys.exit(0 if trials[sys.argv[1]](*map(int, sys.argv[2:3])) else 1)
