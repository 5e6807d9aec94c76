"""A simulated machine for the Slurm trial: a Redfish BMC, a network boot, and the real slurmd with an uptime of its own."""

import base64
import contextlib
import os
import re
import ssl
import subprocess
import threading
import time
from http.client import HTTPConnection
from pathlib import Path

from redfish_server import ROOT, Document, RedfishServer, Request, link

NETWORK = "10.0.0"
BOOT_SECONDS = 3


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
        RedfishServer((self.bmc, 443), tls, self.respond)

    def respond(self, request: Request) -> Document | None:
        if request.method == "GET":
            return self.resources().get(request.path)
        return self.change(request.path, request.body)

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

    def resources(self) -> dict[str, Document]:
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

    def change(self, path: str, body: Document) -> Document | None:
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
