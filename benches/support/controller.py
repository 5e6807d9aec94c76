"""A simulated BMC that records which member called it, and when.

usage: controller.py ipmi PORT LOG [ADDRESS...] | redfish CERTIFICATE LOG [ADDRESS...]

Member N calls the N-th address, which is 127.0.1.N if none is given. `ipmi` passes packets on to a simulated controller at 127.0.0.1:PORT; `redfish` is one itself.
Each packet or request becomes a line of LOG: seconds, N, what.
"""
import http.server
import json
import select
import socket
import ssl
import sys
import threading
import time

CALLERS = 100  # Each call has a port of its own, and is soon over.
kind, target, path = sys.argv[1:4]
ADDRESSES = dict(enumerate(sys.argv[4:] or [f"127.0.1.{number}" for number in (1, 2, 3)], 1))
log = open(path, "a", buffering=1)


def note(member, what):
    log.write(f"{time.time():.6f} {member} {what}\n")


def relay(port):
    doors = {}
    for member, address in ADDRESSES.items():
        door = socket.socket(socket.AF_INET, socket.SOCK_DGRAM)
        door.bind((address, 623))
        doors[door] = member
    ways = {}  # from a caller to its own socket towards the controller, the oldest first
    back = {}
    while True:
        for ready in select.select([*doors, *back], [], [])[0]:
            try:
                packet, caller = ready.recvfrom(4096)
            except ConnectionRefusedError:  # The controller has not started yet.
                continue
            if ready in back:
                door, caller = back[ready]
                door.sendto(packet, caller)
                continue
            note(doors[ready], "packet")
            way = ways.get((ready, caller))
            if way is None:
                way = ways[ready, caller] = socket.socket(socket.AF_INET, socket.SOCK_DGRAM)
                way.connect(("127.0.0.1", port))
                back[way] = ready, caller
            way.send(packet)
        while len(ways) > CALLERS:
            old = ways.pop(next(iter(ways)))
            del back[old]
            old.close()


class Redfish(http.server.BaseHTTPRequestHandler):
    protocol_version = "HTTP/1.1"
    SYSTEM = "/redfish/v1/Systems/1"
    ANSWERS = {
        "/redfish/v1": {"Systems": {"@odata.id": "/redfish/v1/Systems"}},
        "/redfish/v1/Systems": {"Members": [{"@odata.id": SYSTEM}]},
        SYSTEM: {
            "Id": "1",
            "PowerState": "On",
            "Actions": {
                "#ComputerSystem.Reset": {
                    "target": SYSTEM + "/Actions/ComputerSystem.Reset",
                    "ResetType@Redfish.AllowableValues": ["On", "ForceOff", "ForceRestart"],
                }
            },
        },
    }

    def answer(self, code, body):
        text = json.dumps(body).encode()
        self.send_response(code)
        self.send_header("Content-Type", "application/json")
        self.send_header("Content-Length", str(len(text)))
        self.end_headers()
        self.wfile.write(text)

    def do_GET(self):
        note(self.server.member, "read")
        found = self.ANSWERS.get(self.path.rstrip("/"))
        self.answer(200 if found else 404, found or {})

    def do_POST(self):
        self.rfile.read(int(self.headers.get("Content-Length", 0)))
        note(self.server.member, "reset")
        self.answer(200, {})

    def log_message(self, *_):
        pass


if kind == "ipmi":
    relay(int(target))
context = ssl.SSLContext(ssl.PROTOCOL_TLS_SERVER)
context.load_cert_chain(target)
for member, address in ADDRESSES.items():
    server = http.server.ThreadingHTTPServer((address, 443), Redfish)
    server.socket = context.wrap_socket(server.socket, server_side=True)
    server.member = member
    threading.Thread(target=server.serve_forever).start()
