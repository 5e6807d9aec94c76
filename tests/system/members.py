"""The members of the trials and benchmarks that are written in Python. Shell scripts call `start-member` directly."""

import json
import os
import subprocess
import time
from collections.abc import Callable, Sequence
from pathlib import Path
from typing import TypeVar

BIN = Path(os.environ.get("BIN", "target/release")).resolve()
SUPPORT = Path(__file__).resolve().parents[1] / "support"
T = TypeVar("T")


def wait_until(what: str, condition: Callable[[], T | None], within: float = 120, every: float = 0.05) -> T:
    """Returns the first result of the condition that is true."""
    deadline = time.monotonic() + within
    while not (found := condition()):
        if time.monotonic() > deadline:
            raise TimeoutError(f"timed out after {within} s: {what}")
        time.sleep(every)
    return found


class Daemon:
    """A daemon whose files are all in one directory. `wrapper` is a command that runs it, such as `ip netns exec`."""

    def __init__(self, home: Path, name: str, listen: str, wrapper: Sequence[str] = (), flags: Sequence[str] = ()) -> None:
        self.home, self.name, self.listen, self.wrapper, self.flags = home, name, listen, wrapper, flags
        self.programs = BIN
        self.socket, self.log = home / "run/admin.sock", home / "log"
        self.process: subprocess.Popen[bytes] | None = None
        home.mkdir(exist_ok=True)

    def start_command(self) -> list[str]:
        starter = ["env", f"BIN={self.programs}", str(SUPPORT / "start-member")]
        return [*self.wrapper, *starter, str(self.home), self.name, self.listen, *self.flags]

    def client_command(self, *words: str | Path) -> list[str | Path]:
        return [self.programs / "collective", "--socket", self.socket, *words]

    def launch(self) -> None:
        with self.log.open("a") as log:
            self.process = subprocess.Popen(self.start_command(), stderr=log)

    def stop(self, crash: bool = False) -> None:
        if self.process:
            (self.process.kill if crash else self.process.terminate)()
            self.process.wait()

    def ask(self, *words: str | Path, env: dict[str, str] | None = None) -> subprocess.CompletedProcess[str]:
        """Runs a command on this member. `env` has additional variables."""
        return subprocess.run(
            self.client_command(*words),
            stdin=subprocess.DEVNULL,
            capture_output=True,
            text=True,
            env={**os.environ, **(env or {})},
            check=False,
        )

    def quorum_losses(self) -> int:
        """Returns how often the daemon has lost quorum since it started."""
        found = self.ask("-o", "jsonl", "events", "--kind", "quorum-lost")
        found.check_returncode()
        return sum(json.loads(line)["kind"] == "quorum-lost" for line in found.stdout.splitlines())
