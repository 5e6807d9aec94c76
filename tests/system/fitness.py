#!/usr/bin/env python3
"""Gives one of three real members a fault that does not end its leases, and then all three.

usage: [BIN=DIRECTORY] [MINUTES=10] tests/system/fitness.py [ROW[:1|:3]]... | endurance | load

In each row, a write, a locked write, `power off`, a running job, a virtual IP and a boot request must work again. If all
members have the fault, it is enough that `check` names the cause on each. The virtual IP is never on two members, and the
alerts clear after the repair. Without arguments, all rows run. Each prints how long the first `power off` took.

endurance  reads of one disk hang too, for MINUTES under writes
load       MINUTES of writes and busy processors move no node

It needs root, cc and ipmi_sim.
"""

import json
import os
import signal
import subprocess
import sys
import threading
import time
from collections.abc import Callable
from dataclasses import dataclass
from functools import partial
from pathlib import Path

ROOT = Path(__file__).resolve().parents[2]
sys.path.insert(0, str(ROOT / "tests/boot"))
from bmcs import PASSWORD, USER, Bmc, write_ipmi_settings
from members import BIN, Daemon
from network import Failure, Host, Lab, run, until

BMC, VIP, NODE, MAC = "10.88.0.200", "10.88.0.50", "10.88.0.101", "02:00:00:00:00:01"
HOSTS = f"{BMC} n1-bmc.lab.test n2-bmc.lab.test\n"
FOREVER = 100_000
SECONDS = float(os.environ.get("MINUTES", "10")) * 60
# In a mount namespace of its own, the daemon gets a small disk and its own resolver files.
MOUNTS = """mount -t tmpfs -o size=96m,mode=700,uid=$1 disk "$0/state" && mount --bind "$0/hosts" /etc/hosts &&
mount --bind "$0/resolv.conf" /etc/resolv.conf && shift && exec "$@" """


class Member(Host):
    """A daemon with the `lan` profile and its boot service. It is not root, so that limits apply to it."""

    def __init__(self, lab: Lab, number: int) -> None:
        super().__init__(lab, f"mgt{number}")
        self.address = f"10.88.0.{number}"
        self.connect(f"{self.address}/16")
        self.home = lab.dir / self.name
        (self.home / "state").mkdir(parents=True)
        (self.home / "hosts").write_text(HOSTS)
        (self.home / "resolv.conf").write_text("nameserver 10.88.0.250\n")
        config = self.home / "collective.toml"
        config.write_text(f'boot = "10.88.0.0/16"\nruntime_dir = "{self.home}/run"\n')
        user = str(61_900 + number)
        run("chown", "-R", user, self.home)
        rights = "+dac_read_search,+net_admin,+net_raw"
        self.as_user = ["setpriv", "--reuid", user, "--regid", user, "--clear-groups"]
        wrapper = ["sh", "-c", MOUNTS, str(self.home), user, *self.as_user, "--inh-caps", rights, "--ambient-caps", rights]
        wrapper += ["env", f"PATH={BIN}:/usr/sbin:/usr/bin", f"LD_PRELOAD={lab.dir}/stall.so"]
        wrapper += [f"STALL_{key}={self.home}/{key.lower()}" for key in ("SYNCS", "TRANSFERS")] + [f"STALL_DIR={self.home}/state"]
        self.programs = Daemon(self.home, self.name, f"{self.address}:7461", wrapper)
        self.daemon = self.spawn("daemon", *self.programs.start_command())
        self.disk = Path(f"/proc/{self.daemon.pid}/root{self.home}/state")
        self.must("wait", "--quorum")
        self.service = self.spawn("boot", BIN / "collective", "os", "serve", "--config", config, "--state-dir", self.home / "boot")

    def must(self, *words: str | Path) -> str:
        return self.run(*self.programs.client_command(*words))

    def succeeds(self, *words: str) -> bool:
        return self.programs.ask(*words).returncode == 0

    def reports(self, cause: str) -> bool:
        checked = self.programs.ask("check")
        return checked.returncode in (1, 2) and cause in checked.stdout

    def has_vip(self) -> bool:
        return f"-- {VIP}\n" in Path(f"/proc/{self.daemon.pid}/net/fib_trie").read_text()

    def stall(self, syncs: int, transfers: int = 0) -> None:
        (self.home / "syncs").write_bytes(bytes(syncs))
        (self.home / "transfers").write_bytes(bytes(transfers))

    def fill_disk(self) -> None:
        run("dd", "if=/dev/zero", f"of={self.disk}/ballast", "bs=64k", check=False)

    def limit_processes(self, limit: int) -> None:
        run(*self.as_user, "prlimit", f"--pid={self.daemon.pid}", f"--nproc={limit}:")

    def repair(self) -> None:
        self.stall(0)
        self.limit_processes(1_000)
        (self.disk / "ballast").unlink(missing_ok=True)
        (self.home / "hosts").write_text(HOSTS)
        self.run("nft", "flush ruleset")
        self.service.send_signal(signal.SIGCONT)


@dataclass
class Row:
    inject: Callable[[Member], object]
    # What `check` says after the member's name; none if the fault is too mild for an alert.
    cause: str | None
    # What it says if all members have the fault, unless that is the same.
    shared_cause: str | None = None
    # Whether writes must go on even if all members have the fault.
    keeps_writing: bool = True


NO_STORE = "cannot write to its database"
ROWS = {
    "hung-disk": Row(lambda member: member.stall(FOREVER), NO_STORE, keeps_writing=False),
    "full-disk": Row(Member.fill_disk, NO_STORE, keeps_writing=False),
    "syncs-of-8s": Row(lambda member: member.stall(8), NO_STORE, "slow or hung disk"),
    "syncs-of-3s": Row(lambda member: member.stall(3), None),
    "no-fork": Row(lambda member: member.limit_processes(1), "cannot start programs"),
    "no-bmc-network": Row(lambda member: member.drop(f"ip saddr {BMC}"), "cannot reach BMCs", "reaches no BMC"),
    "hung-dns": Row(lambda member: (member.home / "hosts").write_text(""), "cannot reach BMCs", "reaches no BMC"),
    "hung-boot-service": Row(lambda member: member.service.send_signal(signal.SIGSTOP), "has a boot service that"),
}


class Cluster:
    """Three members, of which mgt3 manages all nodes. Commands go to mgt1."""

    def __init__(self, lab: Lab) -> None:
        self.lab = lab
        lab.dir.chmod(0o755)
        run("cc", "-shared", "-fPIC", "-o", lab.dir / "stall.so", Path(__file__).with_name("stall.c"), "-ldl")
        lab.switch.drop("udp dport 53")
        self.bmc = Bmc(lab, "ipmi", BMC)
        self.bmc.spawn("sim", *write_ipmi_settings(self.bmc.home, BMC))
        self.node = Host(lab, "node")
        self.node.connect(f"{NODE}/16")
        self.members = [Member(lab, number) for number in (1, 2, 3)]
        self.client = self.members[0]
        for member in self.members[1:]:
            member.must("join", "-i", self.client.must("-q", "invite", member.name).strip())
        self.client.must("wait", "--voters", "3", "--quorum")
        self.define_nodes()
        until("the virtual IP starts", self.members[2].has_vip, 60)
        self.await_health()
        self.had_two_vips = False
        threading.Thread(target=self.watch_vip, daemon=True).start()

    def define_nodes(self) -> None:
        profile = self.lab.dir / "compute"
        profile.mkdir()
        (profile / "profile.toml").write_text("kind = 'diskless'\n")
        (profile / "boot.ipxe").write_text("#!ipxe\necho compute\n")
        action = self.lab.dir / "work.toml"
        action.write_text('description = "Takes a moment"\ncommand = ["/bin/sleep", "0.5"]\n')
        must = self.client.must
        must("os", "add", profile)
        must("action", "add", action)
        must("hooks", "add", ROOT / "packaging/examples/service.d/address")
        must("node", "define", "n[1-9],front", "collective.managercandidates=mgt3,mgt2,mgt1", "collective.managerpolicy=ordered")
        must("attrib", "n[1-2]", "bmc={node}-bmc.lab.test", f"bmcuser={USER}", f"bmcpass={PASSWORD}", "hardwaremanagement.method=ipmi")
        must("attrib", "n1", f"net.ipv4_address={NODE}/16", f"net.hwaddr={MAC}", "deployment.profile=compute")
        must("attrib", "front", f"collective.service.address={VIP}/16 eth0")
        must("wait", "--managed")
        must("power", "n[1-2]", "status")

    def watch_vip(self) -> None:
        try:
            while True:
                holders = [member for member in self.members if member.has_vip()]
                # It may have moved between two readings.
                self.had_two_vips |= len(holders) > 1 and holders[0].has_vip()
                time.sleep(0.02)
        except OSError:
            return  # The members have ended.

    def await_health(self) -> None:
        for member in self.members:
            try:
                until("check is OK", partial(member.succeeds, "check"), 60)
            except Failure as error:
                raise Failure(f"on {member.name}: {member.programs.ask('check').stdout}") from error

    def manager_changes(self) -> str:
        return self.members[2].must("-o", "jsonl", "events", "--kind", "manager-changed")

    def write(self, size: int = 0) -> bool:
        return self.client.succeeds("attrib", "n1", f"custom.a={time.time()}{'x' * size}", "--timeout", "40s")

    def locked_write(self) -> bool:
        return self.client.succeeds("attrib", "n[1-2]", f"custom.b={time.time()}", "--timeout", "40s")

    def power_off(self) -> bool:
        return self.client.succeeds("power", "n1", "off", "-y") and (self.bmc.home / "power").read_text().strip() == "0"

    def job_ends(self) -> bool:
        return [job["state"] for job in json.loads(self.client.must("-o", "json", "jobs", "list"))["jobs"]] == ["done"]

    def vip_answers(self) -> bool:
        return " 1 received" in self.node.run("ping", "-c1", "-W1", VIP, check=False)

    def boots(self) -> bool:
        """Asks the members in turn, as the boot script does."""
        urls = (f"http://{member.address}:7463/boot?mac={MAC}" for member in reversed(self.members))
        return any("echo compute" in self.node.curl("-m", "15", url) for url in urls)

    def repair(self) -> None:
        for member in self.members:
            member.repair()
        until("power control works", self.power_off, 90)
        for job in json.loads(self.client.must("-o", "json", "jobs", "list"))["jobs"]:
            # A job whose steps could start nowhere waits for an operator.
            self.client.succeeds("jobs", "retry", job["id"])
        self.await_health()
        until("the virtual IP answers", self.vip_answers, 60)
        if self.had_two_vips:
            raise Failure("the virtual IP was on two members")


def play(cluster: Cluster, row: Row, count: int) -> str:
    sick = cluster.members[-count:]
    changes = cluster.manager_changes()
    sick[-1].must("run", "--at-once", "1", "--detach", "-y", "n[2-9]", "work")
    for member in sick:
        row.inject(member)
    began = time.monotonic()
    outcome = "check names the cause"
    if count == 1 or row.cause is None:
        until("a write", cluster.write, 60)
        until("power off", cluster.power_off, 60)
        outcome = f"power off after {time.monotonic() - began:.1f} s"
        for task in cluster.locked_write, cluster.job_ends, cluster.vip_answers, cluster.boots:
            until(task.__name__, task, 120)
    else:
        cluster.power_off()
        if row.keeps_writing:
            until("a write", cluster.write, 60)
    if row.cause:
        cause = row.shared_cause if count > 1 and row.shared_cause else f"mgt3 {row.cause}"
        for member in cluster.members:
            until(f"{member.name} reports: {cause}", partial(member.reports, cause), 60)
    cluster.repair()
    if (count > 1 or row.cause is None) and cluster.manager_changes() != changes:
        raise Failure("nodes have moved, although no member was fitter")
    return outcome


def write_for_long(cluster: Cluster) -> int:
    end, rounds = time.monotonic() + SECONDS, 0
    while time.monotonic() < end:
        if not (cluster.write(1_000) and cluster.locked_write() and cluster.power_off()):
            raise Failure(f"a command failed in round {rounds}")
        rounds += 1
    return rounds


def endurance(cluster: Cluster) -> str:
    sick = cluster.members[2]
    sick.stall(FOREVER, FOREVER)
    rounds = write_for_long(cluster)
    if not sick.reports(NO_STORE) or sick.has_vip() or sick.programs.quorum_losses():
        raise Failure("the sick member must keep its quorum, report its disk, and give up the virtual IP")
    usage = run("ps", "-o", "nlwp=,rss=", str(sick.daemon.pid)).split()
    cluster.repair()
    cluster.client.must("wait", "--converged")
    return f"{rounds} rounds of commands; the sick member had {usage[0]} threads and {int(usage[1]) // 1024} MB"


def load(cluster: Cluster) -> str:
    changes = cluster.manager_changes()
    for _ in range(4 * (os.cpu_count() or 1)):
        cluster.node.spawn("load", "sh", "-c", "while :; do :; done")
    rounds = write_for_long(cluster)
    if cluster.manager_changes() != changes:
        raise Failure("nodes have moved")
    return f"{rounds} rounds of commands moved no node"


def trials(word: str) -> dict[str, Callable[[Cluster], str]]:
    name, _, counts = word.partition(":")
    if name not in ROWS:
        return {name: {"endurance": endurance, "load": load}[name]}
    return {f"{name}:{count}": partial(play, row=ROWS[name], count=int(count)) for count in counts or "13"}


def main() -> int:
    failures = 0
    for word in sys.argv[1:] or ROWS:
        for name, trial in trials(word).items():
            try:
                with Lab() as lab:
                    print(f"ok   {name}: {trial(Cluster(lab))}", flush=True)
            except (Failure, subprocess.CalledProcessError) as error:
                print(f"FAIL {name}: {error}", flush=True)
                failures += 1
    return min(failures, 1)


if __name__ == "__main__":
    sys.exit(main())
