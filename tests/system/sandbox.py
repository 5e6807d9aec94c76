"""Runs a trial in a temporary directory, with network, mount and PID namespaces of its own. No process outlives it."""

import os
import shlex
import shutil
import subprocess
import sys
import tempfile
import time
from collections.abc import Callable
from pathlib import Path

TOP = Path(__file__).resolve().parents[2]
UNAVAILABLE = 69


def enter(*tools: str) -> None:
    """Starts the program again in the sandbox, and returns only there."""
    if "IN_SANDBOX" in os.environ:
        run("ip link set lo up && mount -t tmpfs -o mode=755 tmpfs /run && hostname localhost")
        return
    if os.geteuid() != 0 or not all(map(shutil.which, tools)):
        print(f"this trial needs root and {', '.join(tools)}")
        sys.exit(UNAVAILABLE)
    programs = Path(os.environ.get("BIN", TOP / "target/release")).resolve()
    with tempfile.TemporaryDirectory() as home:
        environment = {
            "IN_SANDBOX": "1",
            "HOME": home,
            "BIN": str(programs),
            "PATH": f"{home}/bin:{programs}:/usr/sbin:/usr/bin",
            "COLLECTIVE_SOCKET": f"{home}/mgt1/run/admin.sock",
        }
        isolate = ["unshare", "--net", "--uts", "--pid", "--kill-child", "--mount-proc", "sh", "-c", '"$@" & wait $!', "sh"]
        trial = [sys.executable, "-Bu", str(Path(sys.argv[0]).resolve()), *sys.argv[1:]]
        code = subprocess.call(isolate + trial, cwd=home, env=environment)
        if code != 0:
            subprocess.call("tail -n 20 ./*.log", shell=True, cwd=home)
    sys.exit(code)


def attempt(line: str) -> subprocess.CompletedProcess[str]:
    return subprocess.run(line, shell=True, stdin=subprocess.DEVNULL, capture_output=True, text=True, timeout=600, check=False)


def run(line: str, code: int = 0) -> str:
    result = attempt(line)
    assert result.returncode == code, result
    return result.stdout.strip()


def spawn(name: str, line: str) -> subprocess.Popen[bytes]:
    with open(f"{name}.log", "a") as log:
        return subprocess.Popen(shlex.split(line), stdin=subprocess.DEVNULL, stdout=log, stderr=log)


def write(name: str, text: str, mode: int = 0o644) -> Path:
    path = Path(name).absolute()
    path.parent.mkdir(parents=True, exist_ok=True)
    path.write_text(text)
    path.chmod(mode)
    return path


def wait_until(what: str, condition: Callable[[], object]) -> None:
    deadline = time.monotonic() + 240
    while not condition():
        assert time.monotonic() < deadline, f"timed out waiting until {what}"
        time.sleep(1)


def start_member(settings: str) -> None:
    home = write("mgt1/collective.toml", settings).parent
    spawn("mgt1", f"{TOP}/tests/support/start-member {home} mgt1 127.0.0.1:7461 --profile wan")
    wait_until("the member has quorum", lambda: attempt("collective wait --quorum").returncode == 0)


def create_certificate(name: str) -> str:
    """Writes a self-signed NAME.pem with its key, and returns its fingerprint."""
    run(f"openssl req -x509 -newkey rsa:2048 -nodes -subj /CN={name} -keyout key -out crt && cat crt key >{name}.pem")
    return run("openssl x509 -in crt -outform der | sha256sum").split()[0]
