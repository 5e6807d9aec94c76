"""The fixtures of the trials of Confluent's API: three members, and clients of their sockets and HTTP listeners."""

import base64
import http.client
import json
import os
import socket
from pathlib import Path
from typing import Any

from members import Daemon, wait_until
from sandbox import run, write

HTTP_PORT = 4005
TEXT, JSON = 0, 1
Message = dict[str, Any]


def start_members(profile: str) -> list[Daemon]:
    members = []
    for number in 1, 2, 3:
        address = f"127.0.9.{number}"
        home = write(f"mgt{number}/collective.toml", f'confluent_socket = true\nconfluent_http = "{address}"\n').parent
        member = Daemon(home, f"mgt{number}", f"{address}:7461", flags=["--profile", profile])
        member.launch()
        wait_until(f"{member.name} has quorum", lambda member=member: member.ask("wait", "--quorum").returncode == 0)
        members.append(member)
    for member in members[1:]:
        token = run(f"collective -q invite {member.name}")
        member.ask("join", "-i", token).check_returncode()
    wait_until("all members vote", lambda: json.loads(run("collective -o json status"))["quorum"]["votes"] == len(members))
    return members


def socket_of(member: Daemon) -> Path:
    return member.home / "run/confluent.sock"


class SocketClient:
    def __init__(self, member: Daemon, user: int = 0, group: int = 0) -> None:
        self.connection = socket.socket(socket.AF_UNIX)
        self.connection.settimeout(300)
        os.setegid(group)
        os.seteuid(user)
        try:
            self.connection.connect(str(socket_of(member)))
        finally:
            os.seteuid(0)
            os.setegid(0)
        self.stream = self.connection.makefile("rb")
        assert self.receive(TEXT) == b"Confluent -- v4 --"
        assert json.loads(self.receive(JSON)) == {"authpassed": 1}

    def receive(self, kind: int) -> bytes:
        header = self.stream.read(4)
        assert header[0] == kind, header
        return self.stream.read(int.from_bytes(header[1:], "big"))

    def send(self, operation: str, path: str, parameters: Message | None = None) -> None:
        payload = json.dumps({"operation": operation, "path": path, "parameters": parameters}).encode()
        self.connection.sendall(bytes([JSON]) + len(payload).to_bytes(3, "big") + payload)

    def request(self, operation: str, path: str, parameters: Message | None = None) -> list[Message]:
        self.send(operation, path, parameters)
        messages = []
        while "_requestdone" not in (message := json.loads(self.receive(JSON))):
            messages.append(message)
        return messages


def http_request(member: Daemon, token: str | None, method: str, path: str, body: Message | None = None) -> tuple[int, bytes]:
    headers = {"Accept": "application/json", "Content-Type": "application/json"}
    if token:
        headers["Authorization"] = "Basic " + base64.b64encode(f"anybody:{token}".encode()).decode()
    connection = http.client.HTTPConnection(member.listen.split(":")[0], HTTP_PORT, timeout=300)
    connection.request(method, path, None if body is None else json.dumps(body), headers)
    response = connection.getresponse()
    return response.status, response.read()
