"""A simulated machine for the Slurm trial: a Redfish BMC, a network boot, and the real slurmd with an uptime of its own."""

import base64
import contextlib
import json
import os
import re
import ssl
import subprocess
import threading
import time
from http.client import HTTPConnection
from http.server import BaseHTTPRequestHandler, ThreadingHTTPServer
from pathlib import Path
from typing import Any

NETWORK = "10.0.0"
ROOT = "/redfish/v1"
BOOT_SECONDS = 3


def link(path: str) -> dict[str, str]:
    return {"@odata.id": ROOT + path}


class Node:
    """While its OS runs, the file NAME.boot holds its boot ID."""

    def __init__(self, number: int, tls: ssl.SSLContext) -> None:
        self.name = f"n{number}"
        self.address = f"{NETWORK}.{10 + number}"
        self.bmc = f"127.0.1.{number}"
        self.mac = f"02:00:00:00:00:{number:02x}"
        self.is_on = False
        self.ignores_shutdown = False
        self.runs_image = False
        self.boots = 0
        self.firmware = "1.0"
        self.bios = {"Profile": "Balanced"}
        self.pending_bios: dict[str, str] = {}
        self.boot_override = {"BootSourceOverrideTarget": "None", "BootSourceOverrideEnabled": "Disabled"}
        self.slurmd: subprocess.Popen[bytes] | None = None
        subprocess.run(["ip", "address", "add", f"{self.address}/32", "dev", "lo"], check=True)
        server = ThreadingHTTPServer((self.bmc, 443), type("Handler", (Redfish,), {"node": self}))
        server.socket = tls.wrap_socket(server.socket, server_side=True)
        threading.Thread(target=server.serve_forever, daemon=True).start()

    def reset(self, kind: str) -> None:
        if (kind == "On" and self.is_on) or (kind == "GracefulShutdown" and self.ignores_shutdown):
            return
        Path(f"{self.name}.boot").unlink(missing_ok=True)
        if self.slurmd:
            self.slurmd.kill()
            self.slurmd.wait()
        self.is_on = kind not in ("ForceOff", "GracefulShutdown")
        if self.is_on:
            self.boots += 1
            threading.Timer(BOOT_SECONDS, self.boot, [self.boots]).start()

    def boot(self, number: int) -> None:
        if number != self.boots or not self.is_on:
            return
        self.bios.update(self.pending_bios)
        self.pending_bios = {}
        Path(f"{self.name}.boot").write_text(f"boot-{number}\n")
        uptime = int(time.clock_gettime(time.CLOCK_BOOTTIME))
        isolate = ["unshare", "--pid", "--kill-child", "--mount-proc", "--time", f"--boottime=-{uptime}"]
        with open(f"{self.name}.log", "a") as log:
            # The shell reaps the processes that slurmd leaves to init.
            self.slurmd = subprocess.Popen([*isolate, "sh", "-c", f"slurmd -D -N {self.name} & wait"], stdout=log, stderr=log)
        if self.boot_override["BootSourceOverrideTarget"] == "Pxe":
            self.boot_image()

    def boot_image(self) -> None:
        """Sends the requests of the first stage, and those of the report."""
        own = re.findall(r"collective\.self=(\S+)", self.request(f"/boot?mac={self.mac}"))[0]
        self.request(f"{own}/overlay.sh?mac={self.mac}")
        key = b"".join(len(part).to_bytes(4, "big") + part for part in (b"ssh-ed25519", os.urandom(32)))
        self.request(f"{own}/hostkey", f"ssh-ed25519 {base64.b64encode(key).decode()}")
        while self.request(f"{own}/sync", "poll").strip() == "queued":
            time.sleep(0.5)
        self.runs_image = True
        self.request(f"{own}/observed", "")

    def request(self, path: str, body: str | None = None) -> str:
        with contextlib.closing(HTTPConnection(f"{NETWORK}.1", 7463, source_address=(self.address, 0))) as connection:
            connection.request("GET" if body is None else "POST", path, body)
            return connection.getresponse().read().decode()

    def resources(self) -> dict[str, dict[str, Any]]:
        return {
            "": {name: link(f"/{name}") for name in ("Systems", "Managers", "UpdateService")},
            "/Systems": {"Members": [link("/Systems/1")]},
            "/Systems/1": {
                "PowerState": "On" if self.is_on else "Off",
                "Boot": self.boot_override,
                "Bios": link("/Systems/1/Bios"),
                "Links": {"ManagedBy": [link("/Managers/1")]},
                "Actions": {"#ComputerSystem.Reset": {"target": f"{ROOT}/Systems/1/Reset"}},
            },
            "/Systems/1/Bios": {"Attributes": self.bios},
            "/Systems/1/Bios/Settings": {"Attributes": self.pending_bios},
            "/Managers": {"Members": [link("/Managers/1")]},
            "/Managers/1": {"FirmwareVersion": self.firmware, "Actions": {"#Manager.Reset": {"target": f"{ROOT}/Managers/1/Reset"}}},
            "/UpdateService": {
                "FirmwareInventory": link("/Firmware"),
                "Actions": {"#UpdateService.SimpleUpdate": {"target": f"{ROOT}/Update"}},
            },
            "/Firmware": {"Members": [link("/Firmware/BMC")]},
            "/Firmware/BMC": {"Id": "BMC", "Name": "BMC", "Version": self.firmware},
            "/Task": {"TaskState": "Completed"},
        }

    def change(self, path: str, body: dict[str, Any]) -> dict[str, Any] | None:
        if path == "/Update":
            self.firmware = Path(body["ImageURI"]).stem
            return {"TaskState": "Running", **link("/Task")}
        if path == "/Systems/1/Reset":
            self.reset(body["ResetType"])
        elif path == "/Systems/1":
            self.boot_override.update(body["Boot"])
        elif path == "/Systems/1/Bios/Settings":
            self.pending_bios.update(body["Attributes"])
        elif path != "/Managers/1/Reset":
            return None
        return {}


class Redfish(BaseHTTPRequestHandler):
    protocol_version = "HTTP/1.1"
    node: Node

    def handle(self) -> None:
        # The client does not close its TLS session.
        with contextlib.suppress(OSError):
            super().handle()

    def resource(self) -> str:
        return self.path.partition("?")[0].removeprefix(ROOT).rstrip("/")

    def do_GET(self) -> None:
        self.respond(self.node.resources().get(self.resource()))

    def do_POST(self) -> None:
        self.respond(self.node.change(self.resource(), json.loads(self.rfile.read(int(self.headers["Content-Length"])))))

    do_PATCH = do_POST

    def respond(self, document: dict[str, Any] | None) -> None:
        body = json.dumps(document or {}).encode()
        self.send_response_only(404 if document is None else 200)
        self.send_header("Content-Length", str(len(body)))
        self.end_headers()
        self.wfile.write(body)
