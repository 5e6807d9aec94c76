"""Members in network namespaces of their own, on one bridge, with the faults that servers have. For the scripts in benches/."""
import json
import os
import shutil
import signal
import subprocess
import sys
import tempfile
from pathlib import Path

sys.path.insert(0, str(Path(__file__).resolve().parents[2] / "tests/system"))
from members import BIN, SUPPORT, Daemon, wait_until


def apart():
    """Starts this script again, where its networks are its own and end with it."""
    if os.environ.get("APART") != "yes":
        os.execvpe("unshare", ["unshare", "--net", "--mount", sys.executable, *sys.argv], {**os.environ, "APART": "yes"})
    sh("mkdir -p /run/netns && mount -t tmpfs none /run/netns && ip link set lo up")


def sh(line):
    subprocess.run(line, shell=True, check=True)


def network(*words: str) -> None:
    subprocess.run([SUPPORT / "network", *words], check=True)


class Site:
    """Members 1 to N at 10.77.0.N. This script is 10.77.0.254."""

    def __init__(self, members):
        self.members, self.others = range(1, members + 1), []
        self.lab = tempfile.mkdtemp(prefix="site-")
        self.daemons = {
            n: Daemon(Path(self.lab, f"mgt{n}"), f"mgt{n}", f"10.77.0.{n}:7461", ["ip", "netns", "exec", f"m{n}"]) for n in self.members
        }

    def __enter__(self):
        network("switch", "switch", "10.77.0.254/24")
        for n in self.members:
            network("host", f"m{n}")
            network("plug", f"m{n}", "eth0", "switch", f"port{n}", f"10.77.0.{n}/24")
            self.start(n)
        for n in self.members:
            wait_until("it answers", lambda: self.on(n, "quorum").returncode == 0)
            if n > 1:
                self.ok(n, "join", "-i", self.ok(1, "-q", "invite", f"mgt{n}").strip())
        self.settle()
        return self

    def __exit__(self, *_):
        for daemon in self.daemons.values():
            daemon.stop(crash=True)
        for process in self.others:
            process.kill()
            process.wait()
        shutil.rmtree(self.lab, ignore_errors=True)

    def start(self, n):
        self.daemons[n].launch()

    def on(self, n, *words, person=None):
        return self.daemons[n].ask(*words, env={"SUDO_USER": person} if person else None)

    def ok(self, n, *words):
        done = self.on(n, *words)
        if done.returncode:
            raise RuntimeError(f"{words}: {done.stderr}")
        return done.stdout

    def json(self, n, *words):
        return json.loads(self.on(n, "-o", "json", *words).stdout)

    def write(self, name, text):
        path = f"{self.lab}/{name}"
        with open(path, "w") as file:
            file.write(text)
        os.chmod(path, 0o700)
        return path

    def settle(self):
        """Waits until all members vote, and all nodes are managed."""
        all_there = ["--members", str(len(self.members)), "--voters", str(len(self.members))]
        for n in self.members:
            self.ok(n, "wait", *all_there, "--quorum", "--converged", "--managed", "--timeout", "5m")

    def quorum_losses(self):
        return sum(daemon.quorum_losses() for daemon in self.daemons.values())

    def fail(self, n, fault):
        """Brings a fault about, and returns what ends it."""
        daemon = self.daemons[n].process
        if fault == "cut":
            sh(f"ip link set port{n} nomaster")
            return lambda: sh(f"ip link set port{n} master switch")
        if fault == "drain":
            self.on(n, "drain", f"mgt{n}", "--now")
            return lambda: wait_until("it takes nodes", lambda: self.on(n, "undrain", f"mgt{n}").returncode == 0)
        daemon.send_signal({"hang": signal.SIGSTOP, "kill": signal.SIGKILL, "stop": signal.SIGTERM}[fault])
        if fault == "hang":
            return lambda: daemon.send_signal(signal.SIGCONT)
        return lambda: (daemon.wait(), self.start(n))
