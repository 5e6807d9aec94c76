"""A mock BMC that changes the address of eth0 in its network namespace. It applies each request at once.

usage: moving_bmc.py ipmi|redfish DIRECTORY

DIRECTORY/settings has its settings as JSON. DIRECTORY/fault may have one of these words:

    mute      applies each change without answering
    late      applies a new address after ten seconds
    never     accepts a new address, and never applies it
    reject    rejects a new address
    rekey     gets a new certificate with its new address
    a number  goes silent after that many changes, and creates DIRECTORY/held
"""

import ipaddress
import json
import ssl
import subprocess
import sys
import threading
from pathlib import Path
from typing import Any

sys.path.insert(0, str(Path(__file__).resolve().parents[1] / "system"))
from bmcs import PASSWORD, USER
from redfish_server import Document, RedfishServer, Request, link

HOME = Path(sys.argv[2])
MAC = Path("/sys/class/net/eth0/address").read_text().strip()
INTERFACE = "/Managers/1/EthernetInterfaces/1"
# The LAN configuration parameters of IPMI that are addresses.
PARAMETERS = {3: "address", 6: "mask", 12: "gateway"}
settings: dict[str, Any] = json.loads((HOME / "settings").read_text())
tls = ssl.SSLContext(ssl.PROTOCOL_TLS_SERVER)
changes = 0


def fault() -> str:
    return (HOME / "fault").read_text()


def is_held() -> bool:
    return fault().isdigit() and (HOME / "held").exists()


def new_certificate() -> None:
    request = "openssl req -x509 -newkey ec -pkeyopt ec_paramgen_curve:P-256 -nodes -subj /CN=bmc -keyout key -out crt"
    subprocess.run(request.split(), cwd=HOME, check=True, capture_output=True)
    tls.load_cert_chain(HOME / "crt", HOME / "key")


def apply(new: dict[str, Any]) -> None:
    old = dict(settings)
    settings.update(new)
    (HOME / "settings").write_text(json.dumps(settings))
    if any(old[name] != settings[name] for name in ("address", "mask", "vlan")):
        # Not every kernel has VLANs, so eth7 stands for VLAN 7.
        address = f"{settings['address']}/{settings['mask']}"
        for line in (f"-4 address flush dev eth{old['vlan']}", f"address add {address} dev eth{settings['vlan']}"):
            subprocess.run(["ip", *line.split()], check=True)


def change(new: dict[str, Any]) -> str:
    """Applies a request, and returns whether to "accept" it, to "reject" it or to stay "silent"."""
    global changes
    moves = new.get("address", settings["address"]) != settings["address"]
    if moves and fault() == "reject":
        return "reject"
    if moves and fault() == "rekey":
        new_certificate()
    if not moves or fault() == "mute" or fault().isdigit():
        apply(new)
    elif fault() != "never":
        # The response still leaves from the old address.
        threading.Timer(10 if fault() == "late" else 0.2, apply, [new]).start()
    changes += 1
    if fault() == str(changes):
        (HOME / "held").touch()
    return "silent" if fault() == "mute" or is_held() else "accept"


def answer_ipmi(function: int, command: int, data: bytes) -> tuple[int, bytes] | None:
    """Returns the completion code and the data. It has no lock, and no VLANs."""
    if (function, command) == (0, 1):
        return 0, bytes([1, 0, 0])
    if (function, command) == (6, 0x42):
        return 0, bytes([1, 4, 1, 0x80, 0, 0, 0, 0, 0])
    if function != 0x0C:
        return 0xC1, b""
    values = {number: ipaddress.IPv4Address(settings[name]).packed for number, name in PARAMETERS.items()}
    values |= {4: bytes([2 if settings["dhcp"] else 1]), 5: bytes.fromhex(MAC.replace(":", ""))}
    parameter = data[1]
    if parameter not in values:
        return 0x80, b""
    if command == 2:
        return 0, b"\x11" + values[parameter]
    new = {"dhcp": data[2] == 2} if parameter == 4 else {PARAMETERS[parameter]: str(ipaddress.IPv4Address(data[2:]))}
    return {"accept": (0, b""), "reject": (0xCC, b""), "silent": None}[change(new)]


def serve_ipmi() -> None:
    from pyghmi.ipmi.bmc import Bmc

    class Mock(Bmc):
        def handle_raw_request(self, request: dict[str, Any], session: Any) -> None:
            if not is_held() and (answer := answer_ipmi(request["netfn"], request["command"], bytes(request["data"]))):
                session.send_ipmi_response(code=answer[0], data=list(answer[1]))

    bmc = Mock({USER: PASSWORD}, address="0.0.0.0")
    (HOME / "ready").touch()
    bmc.listen()


def answer_redfish(request: Request) -> Document | None:
    if is_held():
        raise ConnectionResetError
    if request.method == "PATCH":
        new = {"dhcp": request.body.get("DHCPv4", {}).get("DHCPEnabled", settings["dhcp"])}
        for entry in request.body.get("IPv4StaticAddresses", []):
            new |= {"address": entry["Address"], "mask": entry["SubnetMask"], "gateway": entry.get("Gateway", "0.0.0.0")}
        if vlan := request.body.get("VLAN"):
            new["vlan"] = vlan["VLANId"] if vlan["VLANEnable"] else 0
        if (verdict := change(new)) == "silent":
            raise ConnectionResetError
        return {} if verdict == "accept" else None
    entry = {"Address": settings["address"], "SubnetMask": settings["mask"], "Gateway": settings["gateway"]}
    usb = "/Managers/1/EthernetInterfaces/usb"
    return {
        "": {"Systems": link("/Systems"), "Managers": link("/Managers")},
        "/Systems": {"Members": [link("/Systems/1")]},
        "/Systems/1": {"Id": "1", "PowerState": "On"},
        "/Managers": {"Members": [link("/Managers/1")]},
        "/Managers/1": {"Id": "1", "EthernetInterfaces": link("/Managers/1/EthernetInterfaces")},
        "/Managers/1/EthernetInterfaces": {"Members": [link(usb), link(INTERFACE)]},
        usb: {"MACAddress": "02:00:00:00:00:01", "IPv4Addresses": [{"Address": "169.254.0.17", "SubnetMask": "255.255.0.0"}]},
        INTERFACE: {
            "MACAddress": MAC.upper(),
            "DHCPv4": {"DHCPEnabled": settings["dhcp"]},
            "VLAN": {"VLANEnable": bool(settings["vlan"]), "VLANId": settings["vlan"] or 1},
            "IPv4Addresses": [entry],
            "IPv4StaticAddresses": [] if settings["dhcp"] else [entry],
        },
    }.get(request.path)


def serve_redfish() -> None:
    new_certificate()
    RedfishServer(("0.0.0.0", 443), tls, answer_redfish)
    (HOME / "ready").touch()
    threading.Event().wait()


if __name__ == "__main__":
    {"ipmi": serve_ipmi, "redfish": serve_redfish}[sys.argv[1]]()
