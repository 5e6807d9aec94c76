#!/usr/bin/env python3
"""Boots a node with a TPM from three real members, and then other machines with its MAC and IP address: impostor.py ROOT

The node reboots by itself while its manager is killed, and must get its secrets. No other machine may get them: not with
another TPM after a `deploy`, not without a TPM under `continuous`, and not with a copy of the node's host key.

ROOT is a root file system with tpm2-tools, such as that of packaging/examples/images/debian-compute. Run it as root; BIN is
the directory of the programs (target/release). The exit code is 69 if a tool is missing.
"""

import json
import os
import shutil
import subprocess
import sys
import time
from pathlib import Path

sys.dont_write_bytecode = True
from network import Failure, Lab, Member, stop, until

MAC = "52:54:00:00:58:01"
ADDRESS = "10.88.1.1"
SECRET = "hush-site-key"
BOOT_SECONDS = 1200
# A machine tells on its console what it has received, because no member logs in to an impostor.
WITNESS = """[Service]
ExecStart=/bin/sh -c 'while sleep 2; do echo "secret: $$(cat /etc/site.key || echo none)" >/dev/ttyS0; done 2>/dev/null'
"""


class Machine:
    """A diskless virtual machine, whose TPM keeps its state across boots."""

    def __init__(self, lab: Lab, name: str, has_tpm: bool) -> None:
        self.lab, self.has_tpm = lab, has_tpm
        self.home = lab.dir / name
        self.home.mkdir()
        self.console = lab.dir / f"{name}-console.log"
        self.processes: list[subprocess.Popen[bytes]] = []

    def power_on(self) -> None:
        self.console.write_text("")
        options = (
            "-accel tcg -m 1536 -machine graphics=off -nodefaults -display none -device virtio-rng-pci "
            f"-serial file:{self.console} -netdev tap,id=n,ifname=tap0,script=no,downscript=no "
            f"-device virtio-net-pci,netdev=n,mac={MAC},bootindex=1"
        )
        if self.has_tpm:
            socket = self.home / "socket"
            socket.unlink(missing_ok=True)
            swtpm = f"swtpm socket --tpm2 --tpmstate dir={self.home} --ctrl type=unixio,path={socket}"
            self.processes.append(self.lab.switch.spawn("swtpm", *swtpm.split()))
            until("the TPM listens", socket.exists)
            options += f" -chardev socket,id=c,path={socket} -tpmdev emulator,id=t,chardev=c -device tpm-tis,tpmdev=t"
        self.processes.append(self.lab.switch.spawn("qemu", "qemu-system-x86_64", *options.split()))

    def power_off(self) -> None:
        while self.processes:
            stop(self.processes.pop())

    def has_secret(self) -> bool:
        """Waits for the next statement of the witness."""

        def statements() -> list[str]:
            return self.console.read_text(errors="replace").split("secret: ")[1:]

        # The last one may be incomplete, or from before this call.
        count = len(statements()) + 3
        until("the machine tells what it has", lambda: len(statements()) >= count)
        return any(statement.startswith(SECRET) for statement in statements())


def deployment(member: Member) -> dict[str, object]:
    answer = member.collective("deploy", "n1", "-o", "json", check=False)
    return json.loads(answer or "{}").get("nodes", [{}])[0]


def boot(member: Member, machine: Machine) -> dict[str, object]:
    """Returns the state of n1 once the machine has reported that it is running."""
    before = deployment(member).get("since_ms")
    machine.power_on()

    def running() -> dict[str, object] | None:
        found = deployment(member)
        return found if found.get("phase") == "running" and found["since_ms"] != before else None

    return until("the machine is running", running, BOOT_SECONDS)


def keys(member: Member) -> str:
    return member.collective("attrib", "n1", "pubkeys.ssh", "pubkeys.tpm")


def import_image(lab: Lab, member: Member, root: str) -> None:
    overlay = lab.dir / "overlay"
    units = overlay / "etc/systemd/system"
    (units / "multi-user.target.wants").mkdir(parents=True)
    (units / "witness.service").write_text(WITNESS)
    (units / "multi-user.target.wants/witness.service").symlink_to("../witness.service")
    (overlay / "etc/site.key").write_text(SECRET)
    (overlay / "etc/site.key").chmod(0o400)

    # The owner of an impostor can log in to it.
    lab.switch.run("ssh-keygen", "-q", "-t", "ed25519", "-N", "", "-f", lab.dir / "owner")
    (overlay / "etc/ssh/sshd_config.d").mkdir(parents=True)
    (overlay / "etc/ssh/sshd_config.d/owner.conf").write_text("AuthorizedKeysFile .ssh/authorized_keys /etc/owner.pub\n")
    shutil.copy(lab.dir / "owner.pub", overlay / "etc")

    member.collective("os", "import", "compute", root, "--overlay", overlay)
    until("all members have the image", lambda: "mgt[1-3]" in member.collective("os", "list"))


def refuse_impostor(member: Member, impostor: Machine) -> None:
    trusted = keys(member)
    state = boot(member, impostor)
    if impostor.has_secret() or not state["untrusted"] or keys(member) != trusted:
        raise Failure(f"{impostor.home.name} is trusted: {state}")


def refuse_copy(lab: Lab, member: Member, impostor: Machine, host_key: str) -> None:
    """Gives a running impostor the node's host key, after which the members can log in with the trusted key."""
    path = "/etc/ssh/ssh_host_ed25519_key"
    install = f"printf %s '{host_key}' >{path}; ssh-keygen -yf {path} >{path}.pub; systemctl restart ssh"
    options = "-F /dev/null -o StrictHostKeyChecking=no -o UserKnownHostsFile=/dev/null -o BatchMode=yes"
    lab.switch.run("ssh", *options.split(), "-i", lab.dir / "owner", f"root@{ADDRESS}", install)
    until("the members log in", lambda: "n1: inside" in member.collective("shell", "n1", "echo inside", check=False))

    for command in ("os sync n1", "run n1 os-sync certificate"):
        if "node replace n1" not in member.collective("-o", "json", *command.split(), check=False):
            raise Failure(f"`{command}` does not refuse the copy")
    if impostor.has_secret():
        raise Failure("the copy has the secret")


def trial(lab: Lab, root: str) -> None:
    members = lab.start_members(3)
    lab.switch.ip("tuntap add tap0 mode tap", "link set tap0 master br0 up")
    first = members[0]
    import_image(lab, first, root)
    first.collective("node", "define", "n1", f"net.hwaddr={MAC}", f"net.ipv4_address={ADDRESS}")
    first.collective("wait", "--managed")
    first.collective("deploy", "n1", "compute", "--prepare")

    node = Machine(lab, "node", has_tpm=True)
    if boot(first, node).get("trust") != "tpm" or not node.has_secret():
        raise Failure("the first delivery has not pinned the TPM")
    print("the node is pinned", flush=True)

    name = json.loads(first.collective("node", "show", "n1", "-o", "json"))["manager"]
    manager = next(member for member in members if member.name == name)
    member = next(member for member in members if member is not manager)
    node.power_off()
    stop(manager.service)
    stop(manager.daemon)
    if boot(member, node)["untrusted"] or not node.has_secret():
        raise Failure("the node lacks its secrets after an unattended reboot")
    print("it has its secrets after an unattended reboot and a failover", flush=True)
    host_key = member.collective("ssh", "n1", "cat /etc/ssh/ssh_host_ed25519_key")
    node.power_off()

    member.collective("deploy", "n1", "compute", "--prepare")
    impostor = Machine(lab, "other-tpm", has_tpm=True)
    refuse_impostor(member, impostor)
    print("a machine with another TPM gets nothing", flush=True)
    refuse_copy(lab, member, impostor, host_key)
    print("it gets nothing with the node's host key either", flush=True)
    impostor.power_off()

    member.collective("attrib", "n1", "deployment.apiarmed=continuous")
    refuse_impostor(member, Machine(lab, "no-tpm", has_tpm=False))
    print("a machine without a TPM gets nothing", flush=True)


def main(arguments: list[str]) -> int:
    if len(arguments) != 1:
        print(__doc__)
        return 64
    missing = [tool for tool in ("ip", "curl", "ssh", "qemu-system-x86_64", "swtpm") if not shutil.which(tool)]
    if missing or os.geteuid():
        print("impostor.py needs root, and:", *missing)
        return 69
    began = time.monotonic()
    try:
        with Lab() as lab:
            trial(lab, str(Path(arguments[0]).resolve()))
    except Failure as failure:
        print(f"FAILED: {failure}")
        return 1
    print(f"ok, {time.monotonic() - began:.0f} s")
    return 0


if __name__ == "__main__":
    sys.exit(main(sys.argv[1:]))
