"""A Debian mirror inside a network namespace, which fetches each file as the host's apt would."""

import ctypes
import lzma
import shutil
import urllib.error
import urllib.request
from concurrent.futures import ThreadPoolExecutor
from http.server import BaseHTTPRequestHandler, ThreadingHTTPServer
from threading import Thread

from network import Failure, Host

UPSTREAM = "http://deb.debian.org"
CLONE_NEWNET = 0x4000_0000


class Handler(BaseHTTPRequestHandler):
    def do_GET(self) -> None:
        if not self.path.startswith("/debian/"):
            self.send_error(404)
            return
        try:
            with urllib.request.urlopen(UPSTREAM + self.path, timeout=60) as response:
                self.send_response(200)
                if length := response.headers["Content-Length"]:
                    self.send_header("Content-Length", length)
                self.end_headers()
                shutil.copyfileobj(response, self.wfile)
        except urllib.error.HTTPError as error:
            self.send_error(error.code)

    def log_message(self, format: str, *args: object) -> None:
        pass


def require_installer_packages() -> None:
    """Some package caches serve only .deb files. The installer would then wait for an answer at its console."""
    url = f"{UPSTREAM}/debian/dists/bookworm/main/debian-installer/binary-amd64/Packages.xz"
    try:
        with urllib.request.urlopen(url, timeout=60) as index:
            first_file = lzma.decompress(index.read()).decode().split("Filename: ", 1)[1].split()[0]
        url = f"{UPSTREAM}/debian/{first_file}"
        urllib.request.urlopen(url, timeout=60).close()
    except OSError as error:
        raise Failure(f"the mirror does not serve the installer's packages: {url}: {error}") from error


def serve_mirror(host: Host) -> None:
    """Listens on port 80 of a namespace until the program ends."""

    # Only the thread that creates the socket enters the namespace.
    def listen() -> ThreadingHTTPServer:
        with open(f"/run/netns/{host.namespace}") as namespace:
            if ctypes.CDLL(None, use_errno=True).setns(namespace.fileno(), CLONE_NEWNET):
                raise OSError(ctypes.get_errno(), "cannot enter the namespace")
        return ThreadingHTTPServer(("", 80), Handler)

    with ThreadPoolExecutor(1) as pool:
        server = pool.submit(listen).result()
    Thread(target=server.serve_forever, daemon=True).start()
