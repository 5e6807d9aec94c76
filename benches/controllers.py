#!/usr/bin/env python3
"""Times the commands of `bmc` against made-up Redfish controllers on loopback, whose answers take 0.3 s each.

usage: BIN=target/release benches/controllers.py [SECONDS]
Needs openssl. The exit code is 0 when every answer was complete; it does not depend on a time.
"""
import contextlib, hashlib, os, ssl, subprocess, sys, tempfile, threading, time

sys.path.insert(0, os.path.join(os.path.dirname(__file__), "../tests/system"))
from redfish_server import ROOT, RedfishServer

BMC = os.path.join(os.environ.get("BIN", "target/release"), "bmc")
DELAY = float(sys.argv[1]) if len(sys.argv) > 1 else 0.3
WELL = {"State": "Enabled", "Health": "OK"}
SENSORS, BOARDS, EVENTS, PAGE = 160, 8, 1000, 50
# Each command, its goal in seconds, and the lines of a complete answer.
COMMANDS = [("power", 1.5, 1), ("health", 5, 1), ("sensors", 5, SENSORS), ("inventory", 10, 14), ("events", 10, EVENTS)]
# Each controller: whether it has lists of sensors, whether it expands lists, and whether it answers side by side.
CONTROLLERS = [("lists", True, False, True), ("expands", False, True, True), ("documents", False, False, True), ("in turn", False, True, False)]


def documents(has_lists, expands):
    """Returns a machine with 2 processors, 8 accelerators, 32 memory modules, 24 disks and 8 network cards."""
    tree = {}

    def put(path, **fields):
        tree[ROOT + path] = {"@odata.id": ROOT + path, "Id": path.split("/")[-1], **fields}
        return {"@odata.id": ROOT + path}

    def many(path, members):
        return put(path, Members=[put(f"{path}/{at}", **{"Name": f"Part {at}", "Status": WELL, **one}) for at, one in enumerate(members)])

    put("", ProtocolFeaturesSupported={"ExpandQuery": {"NoLinks": expands}})
    system, boards = {"@odata.id": ROOT + "/Systems/0"}, []
    for board in range(BOARDS):
        names = [f"Temperature {board}.{at}" for at in range(SENSORS // BOARDS)]
        if has_lists:
            own = {"Thermal": put(f"/Chassis/{board}/Thermal", Temperatures=[{"Name": name, "ReadingCelsius": 40} for name in names])}
        else:
            own = {"Sensors": many(f"/Chassis/{board}/Sensors", [{"Name": name, "Reading": 40, "ReadingUnits": "Cel"} for name in names])}
        boards.append({"Links": {"ComputerSystems": [system]}, **own})
    many("/Chassis", boards)
    many("/Managers", [{"FirmwareVersion": "1.0"}])
    for first in range(0, EVENTS, PAGE):
        entries = [{"Id": str(at), "Created": "2026-01-01T00:00:00Z", "Message": f"Event {at}"} for at in range(first, first + PAGE)]
        more = {"Members@odata.nextLink": f"{ROOT}/Entries/{first + PAGE}"} if first + PAGE < EVENTS else {}
        put(f"/Entries/{first}", Members=entries, **more)
    disks = [put(f"/Disks/{at}", Name=f"Disk {at}", Status=WELL) for at in range(24)]
    many("/Systems", [{
        "Manufacturer": "Acme", "Model": "Large", "SerialNumber": "S1", "PowerState": "On",
        "Links": {"Chassis": [{"@odata.id": ROOT + "/Chassis/0"}], "ManagedBy": [{"@odata.id": ROOT + "/Managers/0"}]},
        "Processors": many("/Processors", [{"ProcessorType": "CPU"}] * 2 + [{"ProcessorType": "GPU"}] * 8),
        "Memory": many("/Memory", [{}] * 32), "MemorySummary": {"Status": WELL},
        "Storage": many("/Storage", [{"Drives": disks, "Status": {**WELL, "HealthRollup": "OK"} if expands else WELL}]),
        "EthernetInterfaces": many("/Cards", [{"MACAddress": f"02:00:00:00:00:0{at}"} for at in range(8)]),
        "LogServices": put("/Logs", Members=[put("/Logs/SEL", Entries={"@odata.id": ROOT + "/Entries/0"})]),
    }])
    return tree


def serve(context, tree, expands, side_by_side):
    turn = contextlib.nullcontext() if side_by_side else threading.Lock()

    def respond(request):
        document = tree.get(ROOT + request.path)
        if document and expands and "$expand" in request.query:
            document = {**document, "Members": [tree[member["@odata.id"]] for member in document["Members"]]}
        with turn:
            time.sleep(DELAY)
        return document

    return RedfishServer(("127.0.0.1", 0), context, respond)


def main():
    with tempfile.TemporaryDirectory() as folder:
        key, certificate = folder + "/key", folder + "/certificate"
        request = "openssl req -x509 -newkey ec -pkeyopt ec_paramgen_curve:P-256 -nodes -subj /CN=bmc".split()
        subprocess.run([*request, "-keyout", key, "-out", certificate], check=True, capture_output=True)
        context = ssl.SSLContext(ssl.PROTOCOL_TLS_SERVER)
        context.load_cert_chain(certificate, key)
        with open(certificate) as file:
            pin = hashlib.sha256(ssl.PEM_cert_to_DER_cert(file.read())).hexdigest()
    servers = [serve(context, documents(lists, expands), expands, together) for _, lists, expands, together in CONTROLLERS]
    print(f"{'':10}{'goal':>8}" + "".join(f"{name:>11}" for name, *_ in CONTROLLERS))
    wrong = []
    for command, goal, lines in COMMANDS:
        print(f"{command:10}{goal:6} s", end="")
        for server in servers:
            access = {"BMC_METHOD": "redfish", "BMC_HOST": f"127.0.0.1:{server.server_address[1]}", "BMC_USER": "admin", "BMC_PIN": pin}
            began = time.monotonic()
            answer = subprocess.run([BMC, command], env=access, capture_output=True, text=True)
            print(f"{time.monotonic() - began:9.1f} s", end="", flush=True)
            if answer.returncode or len(answer.stdout.splitlines()) != lines or "not read" in answer.stdout:
                wrong.append(f"{command}: {answer.stdout[-300:]}{answer.stderr}")
        print()
    sys.exit("\n".join(wrong) or None)


main()
