"""Members with their boot services, each in a network namespace on one bridge. It needs root."""

import ctypes
import os
import shutil
import signal
import subprocess
import sys
import tempfile
from collections.abc import Callable
from functools import partial
from pathlib import Path
from typing import Self, TypeVar

sys.path.insert(0, str(Path(__file__).resolve().parents[1] / "system"))
from members import BIN, SUPPORT, Daemon, wait_until

NETWORK = "10.88.0.0/16"
PATIENCE_SECONDS = 300
T = TypeVar("T")


class Failure(Exception):
    """Something is not as it must be."""


def run(*argv: str | Path, check: bool = True) -> str:
    done = subprocess.run(argv, capture_output=True, text=True, stdin=subprocess.DEVNULL, check=False)
    if check and done.returncode:
        raise Failure(f"{' '.join(map(str, argv))}: exit code {done.returncode}: {done.stdout}{done.stderr}")
    return done.stdout


def until(what: str, condition: Callable[[], T | None], seconds: float = PATIENCE_SECONDS) -> T:
    try:
        return wait_until(what, condition, seconds, every=0.3)
    except TimeoutError as error:
        raise Failure(error) from error


def stop(process: subprocess.Popen[bytes]) -> None:
    """Kills a process with its children."""
    if process.poll() is None:
        os.killpg(process.pid, signal.SIGKILL)
        process.wait()


class Lab:
    """Owns the namespaces, processes and files, and removes them at the end."""

    def __init__(self) -> None:
        self.dir = Path(tempfile.mkdtemp(prefix="collective-boot-"))
        self.hosts: list[Host] = []
        self.processes: list[subprocess.Popen[bytes]] = []

    def __enter__(self) -> Self:
        signal.signal(signal.SIGTERM, signal.default_int_handler)
        self.switch = Host(self, "switch")
        self.switch.run(SUPPORT / "network", "switch", "br0", "10.88.0.250/16")
        return self

    def __exit__(self, kind: object, *_: object) -> None:
        for process in self.processes:
            stop(process)
        for host in self.hosts:
            run("ip", "netns", "del", host.namespace, check=False)
        if kind:
            for log in sorted(self.dir.glob("*.log")):
                print(f"--- {log.name}\n{log.read_text(errors='replace')[-1500:]}")
        shutil.rmtree(self.dir)

    def start_members(self, count: int, networks: str = NETWORK, pool: str = "") -> list["Member"]:
        members = [Member(self, number, networks, pool) for number in range(1, count + 1)]
        for member in members[1:]:
            member.collective(
                "join", members[0].address, "-i", members[0].collective("-q", "invite", member.name).strip()
            )
        members[0].collective("wait", "--voters", str(count), "--timeout", f"{PATIENCE_SECONDS}s")
        for member in members:
            until(f"{member.name} serves", partial(member.metric, "boot_quorum"))
        return members


class Host:
    """A network namespace."""

    def __init__(self, lab: Lab, name: str) -> None:
        self.lab, self.name, self.namespace = lab, name, f"boot{os.getpid()}{name}"
        run(SUPPORT / "network", "host", self.namespace)
        lab.hosts.append(self)

    def enter(self) -> None:
        """Moves this process into the namespace."""
        with open(f"/run/netns/{self.namespace}") as namespace:
            if ctypes.CDLL(None).setns(namespace.fileno(), 0):
                raise OSError(f"cannot enter the namespace of {self.name}")

    def ip(self, *lines: str) -> None:
        for line in lines:
            run("ip", "-n", self.namespace, *line.split())

    def connect(self, address: str, bridge: str = "br0", interface: str = "eth0") -> None:
        self.lab.switch.run(SUPPORT / "network", "plug", self.namespace, interface, bridge, self.name + interface, address)

    def run(self, *argv: str | Path, check: bool = True) -> str:
        return run("ip", "netns", "exec", self.namespace, *argv, check=check)

    def spawn(self, log: str, *argv: str | Path) -> subprocess.Popen[bytes]:
        with (self.lab.dir / f"{self.name}-{log}.log").open("ab") as output:
            command = ["ip", "netns", "exec", self.namespace, *argv]
            process = subprocess.Popen(
                command, stdin=subprocess.DEVNULL, stdout=output, stderr=output, start_new_session=True
            )
        self.lab.processes.append(process)
        return process

    def curl(self, *argv: str) -> str:
        return self.run("curl", "-sf", "--noproxy", "*", "-m", "30", *argv, check=False)

    def drop(self, rule: str) -> None:
        """Drops the incoming packets that an nftables rule matches."""
        self.run("nft", f"table inet lab {{ chain input {{ type filter hook input priority 0; {rule} drop; }}; }}")


class Member(Host):
    """A daemon and its boot service."""

    def __init__(self, lab: Lab, number: int, networks: str, pool: str) -> None:
        super().__init__(lab, f"mgt{number}")
        self.address = f"10.88.0.{number}"
        self.url = f"http://{self.address}:7463"
        self.connect(f"{self.address}/16")
        self.home = lab.dir / self.name
        self.programs = Daemon(self.home, self.name, f"{self.address}:7461")
        config = self.home / "collective.toml"
        # Long leases outlast an emulator that takes the processor.
        config.write_text(
            f'name = "{self.name}"\nlisten = "{self.address}:7461"\nprofile = "wan"\nboot = "{networks}"\n'
            f'state_dir = "{self.home}/state"\nruntime_dir = "{self.home}/run"\n'
            + (f'boot_pool = "{pool}"\n' if pool else "")
        )
        self.daemon = self.spawn("daemon", *self.programs.start_command())
        self.service = self.spawn(
            "boot", BIN / "collective", "os", "serve", "--config", config, "--state-dir", self.home / "boot"
        )
        until(f"{self.name} answers", lambda: self.collective("show", check=False))

    def collective(self, *words: str | Path, check: bool = True) -> str:
        return self.run(*self.programs.client_command(*words), check=check)

    def metric(self, name: str) -> float:
        lines = self.curl(f"{self.url}/metrics").splitlines()
        return sum(float(line.split()[-1]) for line in lines if line.startswith(f"collective_{name} "))
