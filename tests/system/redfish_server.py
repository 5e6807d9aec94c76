"""The mock Redfish server of the system tests and benchmarks. Its caller supplies the documents."""

import contextlib
import json
import socket
import ssl
import threading
from collections.abc import Callable
from dataclasses import dataclass
from http.server import BaseHTTPRequestHandler, ThreadingHTTPServer
from typing import Any

ROOT = "/redfish/v1"
Document = dict[str, Any]


@dataclass
class Request:
    method: str
    # Below ROOT, and without a final slash.
    path: str
    query: str
    body: Document


def link(path: str) -> dict[str, str]:
    return {"@odata.id": ROOT + path}


class RedfishServer(ThreadingHTTPServer):
    """Serves in the background. If `respond` returns None, the resource does not exist."""

    request_queue_size = 64

    def __init__(self, address: tuple[str, int], tls: ssl.SSLContext, respond: Callable[[Request], Document | None]) -> None:
        super().__init__(address, Handler)
        self.tls = tls
        self.respond = respond
        threading.Thread(target=self.serve_forever, daemon=True).start()

    def finish_request(self, request: socket.socket, client_address: tuple[str, int]) -> None:
        # The client does not close its TLS session.
        with contextlib.suppress(OSError), self.tls.wrap_socket(request, server_side=True) as encrypted:
            Handler(encrypted, client_address, self)


class Handler(BaseHTTPRequestHandler):
    protocol_version = "HTTP/1.1"
    disable_nagle_algorithm = True
    server: RedfishServer

    def do_GET(self) -> None:
        path, _, query = self.path.partition("?")
        received = self.rfile.read(int(self.headers.get("Content-Length", 0)))
        request = Request(self.command, path.removeprefix(ROOT).rstrip("/"), query, json.loads(received or "{}"))
        document = self.server.respond(request)
        body = json.dumps(document or {}).encode()
        self.send_response_only(404 if document is None else 200)
        self.send_header("Content-Length", str(len(body)))
        self.end_headers()
        self.wfile.write(body)

    do_POST = do_PATCH = do_GET
