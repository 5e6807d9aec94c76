#!/usr/bin/env python3
"""Tries the shipped Slurm scripts with the real slurmctld and slurmd, with power saving on. The machines are simulated.

    BIN=target/release tests/system/slurm.py [SCENARIO...]        as root; all scenarios by default

reboot, bios, bmc, image   this rollout returns a busy, an idle and a sleeping node to service
foreign                    a sleeping node that an administrator has drained keeps its drain and its reason
suspend                    nodes run jobs again after a hung shutdown, a reservation or a rollout has met their suspend
"""

import os
import re
import ssl
import sys
from pathlib import Path

from sandbox import (
    TOP,
    attempt,
    create_certificate,
    enter,
    run,
    spawn,
    start_member,
    wait_until,
    write,
)
from slurm_node import NETWORK, Node

EXAMPLES = TOP / "packaging/examples/automation"
OPTIONS = "--yes --detach --before slurm-drain --check slurm-check --check-timeout 3m --after slurm-undrain"
SBATCH = "sbatch --parsable --output=/dev/null"
SITE_COMMENT = "row 7 [top]"
# A login reads the boot ID, or delivers files.
SSH = '#!/bin/sh\n[ "$1" != -G ] || exit 0\ncat >/dev/null\ncat "$HOME/$COLLECTIVE_NODE.boot" || exit 255\n'
SLURM_CONF = """ClusterName=trial
SlurmctldHost=localhost
SlurmUser=root
MailProg=/bin/true
ProctrackType=proctrack/pgid
StateSaveLocation={home}/state
SlurmdSpoolDir={home}/%n
SlurmdPidFile={home}/%n.pid
JobRequeue=0
MessageTimeout=30
SuspendProgram={home}/bin/suspend
ResumeProgram={home}/bin/resume
RebootProgram={home}/bin/reboot
SuspendTime=3600
SuspendTimeout=10
ResumeTimeout=200
SlurmctldParameters=power_save_interval=1,reboot_from_controller
SchedulerParameters=sched_interval=2
NodeName=n[1-3] NodeAddr={network}.[11-13] Port=[7001-7003]
PartitionName=all Nodes=ALL Default=YES
"""


def field(node: str, name: str) -> str:
    return "".join(re.findall(rf"^ *{name}=(.*)", attempt(f"scontrol show node {node}").stdout, re.MULTILINE))


def await_state(node: str, flag: str) -> None:
    wait_until(f"{node} is {flag}", lambda: flag in field(node, "State"))


def await_slurm_job(job: str, state: str) -> None:
    wait_until(f"job {job} is {state}", lambda: run(f"squeue --noheader --states=all --jobs={job} --format=%T") == state)


def start_slurm() -> None:
    variables = " ".join(f"{name}={os.environ[name]}" for name in ("PATH", "COLLECTIVE_SOCKET"))
    for name in ("suspend", "resume", "reboot"):
        write(f"bin/{name}", f'#!/bin/sh\n{variables} exec {EXAMPLES}/slurm-{name} "$@" >>{Path.cwd()}/{name}.log 2>&1\n', 0o755)
    write("etc/slurm.conf", SLURM_CONF.format(home=Path.cwd(), network=NETWORK))
    write("etc/cgroup.conf", "CgroupPlugin=cgroup/v1\n" if "22.05" in run("slurmd -V") else "CgroupPlugin=disabled\n")
    run("mount --bind etc /etc/slurm && mkdir /run/munge && mungekey --keyfile /run/munge/key")
    run("munged --force --key-file /run/munge/key --seed-file /run/munge/seed --log-file /run/munge/log")
    spawn("slurmctld", "slurmctld -D")


def start_cluster() -> list[Node]:
    run(f"{TOP}/tests/support/network switch lan {NETWORK}.1/24")
    write("bin/ssh", SSH, 0o755)
    start_slurm()
    start_member(f'boot = "{NETWORK}.0/24"\nboot_dhcp = false\n')
    run(f"collective group define rack bmcuser=operator bmcpass=hush-bmc pubkeys.tls_hardwaremanager={create_certificate('bmc')}")
    tls = ssl.SSLContext(ssl.PROTOCOL_TLS_SERVER)
    tls.load_cert_chain("bmc.pem")
    nodes = [Node(number, tls) for number in (1, 2, 3)]
    for node in nodes:
        addresses = f"bmc=https://{node.bmc} net.ipv4_address={node.address} net.hwaddr={node.mac}"
        run(f"collective node define {node.name} groups=rack {addresses}")
        node.reset("On")
    for step in ("drain", "check", "undrain"):
        run(f"collective action add {EXAMPLES}/slurm-{step}.toml")
    run("collective wait --managed")
    for node in nodes:
        await_state(node.name, "IDLE")
    run(f"scontrol update NodeName=n3 Comment='{SITE_COMMENT}'")
    return nodes


def suspend(node: Node) -> None:
    run(f"scontrol update NodeName={node.name} State=POWER_DOWN")
    await_state(node.name, "POWERED_DOWN")


def put_to_sleep(node: Node) -> None:
    suspend(node)
    wait_until("the suspend has ended", lambda: not node.is_on and not Path("state/collective-suspend", node.name).exists())


def check_service() -> None:
    await_slurm_job(run(f"{SBATCH} --nodes=3 --wrap 'srun true'"), "COMPLETED")
    assert [field(name, "Comment") for name in ("n1", "n3")] == ["", SITE_COMMENT]


def roll_out(nodes: list[Node], command: str, reboots: int) -> None:
    """Runs a rollout while n1 is busy, n2 is idle and n3 sleeps."""
    put_to_sleep(nodes[2])
    busy = write("busy", "")
    slurm_job = run(f"{SBATCH} --nodelist=n1 --wrap 'while [ -e {busy} ]; do sleep 1; done'")
    await_slurm_job(slurm_job, "RUNNING")
    expected_boots = [node.boots + reboots for node in nodes]
    job = run(f"collective -o names {command} {OPTIONS}")
    await_state("n1", "DRAIN")
    busy.unlink()
    await_slurm_job(slurm_job, "COMPLETED")
    run(f"collective jobs watch {job}")
    assert [node.boots for node in nodes] == expected_boots
    check_service()


def reboot(nodes: list[Node]) -> None:
    roll_out(nodes, "power rack reboot", reboots=1)
    boots = nodes[1].boots
    run("scontrol reboot n2")
    wait_until("n2 has rebooted", lambda: nodes[1].boots > boots)
    check_service()


def bios(nodes: list[Node]) -> None:
    run("collective attrib --group rack bios.Profile=Fast")
    roll_out(nodes, "bios rack --apply", reboots=1)
    assert all(node.bios["Profile"] == "Fast" for node in nodes)


def bmc(nodes: list[Node]) -> None:
    run("collective attrib --group rack firmware.BMC=2.0")
    roll_out(nodes, f"firmware rack update http://{NETWORK}.1/2.0.bin --component BMC --reboot", reboots=0)
    assert all(node.firmware == "2.0" for node in nodes)


def image(nodes: list[Node]) -> None:
    spawn("boot", f"collective -s {os.environ['COLLECTIVE_SOCKET']} os serve --config mgt1/collective.toml --state-dir {Path.cwd()}/boot")
    for program in ("lib/systemd/systemd", "sbin/init", "sbin/sshd", "bin/udevadm"):
        run(f"install -D /bin/true root/usr/{program}")
    for unit in ("ssh", "systemd-networkd", "systemd-udevd"):
        write(f"root/usr/lib/systemd/system/{unit}.service", "[Service]\n")
    write("root/etc/os-release", "ID=trial\n")
    write("root/usr/lib/modules/6.1/vmlinuz", "kernel")
    write("root/usr/lib/modules/6.1/modules.dep", "")
    write("root/usr/lib/modules/6.1/modules.builtin", "squashfs.ko\noverlay.ko\nloop.ko\n")
    wait_until("the boot service runs", lambda: "boot_quorum 1" in attempt(f"curl -s http://{NETWORK}.1:7463/metrics").stdout)
    run("collective os import compute root")
    roll_out(nodes, "deploy rack compute", reboots=1)
    assert all(node.runs_image for node in nodes)


def foreign(nodes: list[Node]) -> None:
    put_to_sleep(nodes[2])
    run("scontrol update NodeName=n3 State=DRAIN Reason='bad DIMM [A1]'")
    run(f"collective jobs watch $(collective -o names power n3 reboot {OPTIONS})")
    assert "DRAIN" in field("n3", "State") and field("n3", "Reason").startswith("bad DIMM [A1]")
    run("scontrol update NodeName=n3 State=RESUME")
    check_service()


def failed_suspends(nodes: list[Node]) -> None:
    hung, reserved, held = nodes
    hung.ignores_shutdown = True
    run("collective reserve n2 --for 1h repair")
    gate = write("gate", "")
    write("mgt1/actions.d/work.toml", f'command = ["sh", "-c", "while [ -e {gate} ]; do sleep 1; done"]\ntimeout = "10m"\n')
    job = run(f"collective -o names run {OPTIONS} n3 work")
    await_state("n3", "DRAIN")
    boots = [node.boots for node in nodes]
    for node in (reserved, held, hung):
        suspend(node)
    assert attempt("SLURM_CONF=/etc/slurm/slurm.conf bin/resume n[2-3]").returncode != 0
    assert reserved.is_on and held.is_on and [node.boots for node in nodes] == boots
    gate.unlink()
    run(f"collective jobs watch {job} && collective release n2")
    check_service()
    assert [node.boots - 1 for node in nodes] == boots
    hung.ignores_shutdown = False


SCENARIOS = {"reboot": reboot, "bios": bios, "bmc": bmc, "foreign": foreign, "suspend": failed_suspends, "image": image}

if __name__ == "__main__":
    enter("slurmctld", "slurmd", "sbatch", "munged", "openssl", "curl", "busybox", "mksquashfs")
    cluster = start_cluster()
    for scenario in sys.argv[1:] or SCENARIOS:
        SCENARIOS[scenario](cluster)
        print(f"{scenario}: ok")
