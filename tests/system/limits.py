#!/usr/bin/env python3
"""Tries the limits that take long to reach, at the limit and just past it, with the daemon and the command held to 1 GB.

usage: BIN=target/release tests/system/limits.py [CASE...]
"""

import base64
import http.client
import json
import os
import socket
import ssl
import statistics
import subprocess
import sys
import tempfile
import time
import zipfile
from collections import Counter
from collections.abc import Callable
from concurrent.futures import ThreadPoolExecutor
from contextlib import ExitStack
from pathlib import Path

sys.dont_write_bytecode = True
from members import Daemon

# Limits the writable memory of a program, so that an allocation beyond it fails.
HOLD_MEMORY = ["prlimit", f"--data={10**9}"]
TENANT_API = "127.0.0.88:7464"


class Member(Daemon):
    """A daemon that is held to 1 GB, like its commands."""

    def __init__(self, home: Path, name: str = "mgt1", *flags: str) -> None:
        super().__init__(home, name, "127.0.0.1:0", HOLD_MEMORY, flags)
        self.launch()

    def __enter__(self) -> "Member":  # noqa: PYI034
        while self.run("node", "list").returncode != 0:
            self.check_alive()
            time.sleep(0.1)
        return self

    def __exit__(self, *_: object) -> None:
        self.stop(crash=True)

    def check_alive(self) -> None:
        assert self.process and self.process.poll() is None, self.log.read_text()[-1000:]

    def post(self, body: bytes, restore: bool = False) -> tuple[int, bytes]:
        """Sends a request, and returns the status and the beginning of the response."""
        connection = http.client.HTTPConnection("localhost")
        connection.sock = socket.socket(socket.AF_UNIX)
        headers = {"collective-deadline-ms": "900000"} | ({"collective-restore": "1"} if restore else {})
        try:
            connection.sock.connect(str(self.socket))
            connection.request("POST", "/v1/requests", body, headers)
            response = connection.getresponse()
            return response.status, response.read(300)
        except OSError as error:
            raise AssertionError(f"{error}: {self.log.read_text()[-1000:]}") from error
        finally:
            connection.close()

    def output(self, *words: str) -> str:
        self.accepts(*words)
        return (self.home / "out").read_text()

    def file(self, name: str, text: str) -> str:
        (self.home / name).write_text(text)
        return str(self.home / name)

    def run(self, *words: str) -> subprocess.CompletedProcess[str]:
        """Runs a command. Its output goes to the file `out`."""
        command = [*HOLD_MEMORY, *self.client_command("--timeout", "15m", *words)]
        with open(self.home / "out", "w") as out:
            return subprocess.run(
                command,
                stdin=subprocess.DEVNULL,
                stdout=out,
                stderr=subprocess.PIPE,
                text=True,
                check=False,
            )

    def expect(self, code: int, message: str, *words: str) -> str:
        began = time.monotonic()
        done = self.run(*words)
        print(f"  {' '.join(words)[:60]}: exit {done.returncode} after {time.monotonic() - began:.1f} s", flush=True)
        assert done.returncode == code and message in done.stderr, done.stderr[-1000:]
        self.check_alive()
        return done.stderr

    def accepts(self, *words: str) -> str:
        return self.expect(0, "", *words)

    def refuses(self, message: str, *words: str) -> None:
        self.expect(65, message, *words)

    def peak_mb(self) -> int:
        assert self.process
        status = Path(f"/proc/{self.process.pid}/status").read_text()
        return int(status.split("VmHWM:")[1].split()[0]) * 1024 // 10**6


def dry_run(file: str) -> list[str]:
    return ["node", "import", file, "--dry-run"]


def table_cells(member: Member) -> None:
    def table(rows: int) -> str:
        header = "node" + "".join(f",custom.a{column}" for column in range(99))
        return member.file("t.csv", header + "".join(f"\nn{row}{',' * 98},x" for row in range(rows)))

    member.accepts(*dry_run(table(39_999)))
    member.refuses("more than 4000000 cells", *dry_run(table(40_000)))


def workbook_cells(member: Member) -> None:
    def book(last_row: int) -> str:
        def row(cells: dict[str, int], repeated: int = 1) -> str:
            kind = 'office:value-type="string" table:number-columns-repeated'
            inner = "".join(f'<table:table-cell {kind}="{n}">{text}</table:table-cell>' for text, n in cells.items())
            return f'<table:table-row table:number-rows-repeated="{repeated}">{inner}</table:table-row>'

        rows = row({"node": 1, "rack": 1}) + row({"n1": 1, "r1": 1}) + row({}, last_row - 3) + row({"-": 100})
        with zipfile.ZipFile(member.home / "t.ods", "w") as archive:
            archive.writestr("mimetype", "application/vnd.oasis.opendocument.spreadsheet")
            archive.writestr("META-INF/manifest.xml", "<manifest/>")
            archive.writestr("content.xml", f'<table:table table:name="S">{rows}</table:table>')
        return str(member.home / "t.ods")

    member.accepts(*dry_run(book(40_000)))
    member.refuses("more than 4000000 cells", *dry_run(book(40_001)))


def values_of_a_range(member: Member) -> None:
    def table(nodes: int) -> str:
        header = "node" + "".join(f",custom.a{column}" for column in range(60))
        return member.file("t.csv", f"{header}\nn[1-{nodes}]{',x' * 60}\n")

    member.refuses("more than 3000000 values", *dry_run(table(50_001)))
    member.accepts(*dry_run(table(50_000)))


def text_of_a_range(member: Member) -> None:
    value = "x" * 65_536
    member.refuses("128 MiB", *dry_run(member.file("t.csv", f"node,custom.a\nn[1-2049],{value}\n")))
    member.accepts(*dry_run(member.file("t.csv", f"node,custom.a\nn[1-2048],{value}\n")))
    member.refuses("128 MiB", "node", "define", "n[1-2049]", f"custom.a={value}")
    member.accepts("node", "define", "n[1-2048]", f"custom.a={value}")


def nodes(member: Member) -> None:
    member.accepts("node", "define", "n[1-100000]")
    member.refuses("the limit is 100000", "node", "define", "m1")
    member.accepts("node", "remove", "n1")
    member.accepts("node", "define", "m1")


def document(member: Member) -> None:
    value = "custom.a=" + "x" * 65_536
    member.accepts("group", "define", "g[1-950]", value)
    member.refuses("more than 60 MiB", "group", "define", "h[1-10]", value)
    member.accepts("group", "remove", "g1")


def run_on(member: Member, nodes: int, text: str) -> int:
    """Lets nodes print a text, and returns on how many of them it was cut."""
    definition = f"command = ['/bin/cat', '{member.file('text', text)}']\nchanges = false"
    member.accepts("action", "add", member.file("show.toml", definition))
    member.accepts("node", "define", f"n[1-{nodes}]")
    member.accepts("wait", "--managed")
    cut = member.accepts("run", "everything", "show").count("the output of all nodes is too large")
    assert (member.home / "out").stat().st_size > (nodes - cut) * len(text)
    assert member.peak_mb() <= 200, member.peak_mb()
    return cut


def total_output(member: Member) -> None:
    # Each line counts as 128 bytes, and each node as 1 MiB.
    assert run_on(member, 641, f"{'x' * 80}\n" * 8_192) == 1


def compressed_output(member: Member) -> None:
    # Hexadecimal digits cannot be compressed to less than half.
    assert 70 <= run_on(member, 300, "".join(os.urandom(512).hex()[1:] + "\n" for _ in range(1_024))) < 200


def large_table(nodes: int = 100_000) -> str:
    """Returns nodes with 20 attributes each. 100,000 of them are close to the size limit of a file."""
    header = "node" + "".join(f",custom.a{column:02}" for column in range(20))
    rows = (f"\nn{row}" + "".join(f",a-long-value-{column}-{row}" for column in range(20)) for row in range(nodes))
    return header + "".join(rows)


def import_request(document: str, **options: object) -> bytes:
    return json.dumps({"request": "import", "document": document, "dry_run": True} | options).encode()


def import_and_restore(member: Member) -> None:
    member.accepts("node", "import", member.file("t.csv", large_table()))
    assert member.peak_mb() <= 500, member.peak_mb()
    print(f"  peak of the import: {member.peak_mb()} MB")
    backup = str(member.home / "backup.tar")
    member.accepts("backup", backup)
    with Member(member.home / "empty") as empty:
        # The command needs more memory than the daemon.
        subprocess.run(empty.client_command("-q", "restore", backup), check=True)
        print(f"  peak of the restore: {empty.peak_mb()} MB")


def grow_to_three(first: Member, stack: ExitStack) -> list[Member]:
    others = [stack.enter_context(Member(first.home / name, name)) for name in ("mgt2", "mgt3")]
    address = json.loads(first.output("status", "-o", "json"))["members"][0]["address"]
    for other in others:
        other.accepts("join", address, "-i", first.output("invite", other.name).strip())
    first.accepts("wait", "--voters", "3", "--converged")
    return [first, *others]


def concurrent_imports(member: Member) -> None:
    table = large_table()
    encoded = base64.b64encode(table.encode()).decode()
    floods = [
        ("checks", import_request(encoded, base64=True), 200),
        ("malformed JSON", b'{"request":"import","document":[' + b"0," * (31 << 20) + b"0]}", 400),
        ("malformed tables", import_request(table + ',"'), 422),
        ("announced restores", b"x" * (400 << 20), 400),
        ("imports", import_request(table, dry_run=False), 200),
    ]
    with ExitStack() as stack:
        members = grow_to_three(member, stack)
        losses = [each.quorum_losses() for each in members]
        for what, body, result in floods:
            is_restore = what == "announced restores"
            with ThreadPoolExecutor(24) as pool:
                sent = [pool.submit(member.post, body, is_restore) for _ in range(24)]
                while not all(request.done() for request in sent):
                    assert member.post(b'{"request":"status"}')[0] == 200
                    time.sleep(0.5)
            statuses = Counter(request.result()[0] for request in sent)
            print(f"  24 {what}: {dict(statuses)}, peak {member.peak_mb()} MB", flush=True)
            assert set(statuses) <= {result, 503} and (is_restore or result in statuses), statuses
        assert losses == [each.quorum_losses() for each in members]


class Tenant:
    """Submits the largest jobs with a token for one rack, and cancels them to make room for more."""

    def __init__(self, member: Member) -> None:
        self.token = member.output("token", "create", "tenant", "edit,run:shell,run:fail", "--nodes", "rack1").strip()
        self.trust = ssl.create_default_context(cadata=member.output("token", "hosts", "--pem"))

    def send(self, method: str, path: str, body: object = None) -> tuple[int, bytes]:
        connection = http.client.HTTPSConnection(TENANT_API, context=self.trust)
        try:
            connection.request(method, path, body and json.dumps(body), {"Authorization": f"Bearer {self.token}"})
            response = connection.getresponse()
            return response.status, response.read()
        except OSError:
            # A member may refuse a large body before it has received all of it.
            return 503, b""
        finally:
            connection.close()

    def flood(self, until: float, nodes: int) -> Counter[int]:
        statuses: Counter[int] = Counter()
        while time.monotonic() < until:
            # Random text cannot be compressed. The failing first step keeps the job from logging in anywhere.
            arguments = {f"t{n}": ["root", base64.b64encode(os.urandom(33 << 10)).decode()] for n in range(1, nodes + 1)}
            job = {"nodes": f"t[1-{nodes}]", "before": {"action": "fail"}, "canary": 1}
            job |= {"run": {"action": "shell", "arguments": ["root", "true"]}, "node_arguments": arguments}
            status, text = self.send("POST", "/v1/requests", {"request": "submit-job", "job": job})
            statuses[status] += 1
            if status == 200:
                self.send("DELETE", f"/v1/jobs/{json.loads(text)['jobs'][0]['id']}")
        return statuses


def time_rollout(member: Member) -> float:
    began = time.monotonic()
    done = member.ask("run", "--canary", "1", "--at-once", "5", "--check", "work", "n[1-20]", "work")
    assert done.returncode == 0, done.stderr
    return time.monotonic() - began


def jobs_of_a_tenant(member: Member) -> None:
    """Lets a tenant submit the largest jobs for FLOOD seconds (600), while root runs one rollout after another."""
    with ExitStack() as stack:
        first = stack.enter_context(Member(member.home / "first", "mgt1", "--https", TENANT_API))
        members = grow_to_three(first, stack)
        for name, command in ("fail", "['/bin/false']"), ("work", "['/bin/sleep', '0.5']"):
            first.accepts("action", "add", first.file(f"{name}.toml", f"command = {command}"))
        first.accepts("group", "define", "rack1")
        first.accepts("node", "define", "t[1-1300]", "groups=rack1")
        first.accepts("node", "define", "n[1-20]")
        first.accepts("wait", "--converged", "--managed")
        tenant = Tenant(first)
        losses = [each.quorum_losses() for each in members]
        alone = statistics.median(time_rollout(first) for _ in range(3))
        until = time.monotonic() + int(os.environ.get("FLOOD", "600"))
        with ThreadPoolExecutor() as pool:
            # These jobs are past the limit, just below it, and small enough for several to be stored.
            floods = [pool.submit(tenant.flood, until, nodes) for nodes in (1_300, 700, 100, 20)]
            times = []
            while time.monotonic() < until:
                times.append(time_rollout(first))
        statuses = sum((flood.result() for flood in floods), Counter())
        print(f"  submissions: {dict(statuses)}, peaks: {[each.peak_mb() for each in members]} MB")
        print(f"  root's rollout: {alone:.1f} s alone, median {statistics.median(times):.1f} s, at most {max(times):.1f} s")
        assert statuses[200] > 0, "no job was accepted"
        assert losses == [each.quorum_losses() for each in members]
        assert max(times) <= 2 * alone


def repeat(item: str, size: int) -> str:
    """Fills a size with an item, in which `#` stands for a number that grows."""
    if "#" not in item:
        return item * (size // len(item))
    return "".join(item.replace("#", f"{number:07}") for number in range(size // (len(item) + 6)))


def expensive_documents(member: Member) -> None:
    """Doubles each kind of document until it is refused. If an estimate of memory is too low, the daemon aborts first."""
    for head, item, tail in [
        ("[", "0,", "0]"),
        ("[", '{"name":"n1"},', "{}]"),
        ('[{"name":"n1","a":[', "0,", "0]}]"),
        ('[{"name":"n1","a":[', '{"b":{"c":{"d":0}}},', "0]}]"),
        ("- name: n1\n  a: [", "a,", "a]"),
        ('{"nodegroups":{},"nodes":{', '"n1":0,', '"n1":0}}'),
        ("", '{"name":"n1"}\n', ""),
        ("- name: n1\n  ip: 10.0.0.1\n", "  k#: a\n", ""),
        ('[{"name":"n1","ip":"10.0.0.1"', ',"k#":{"a":{"b":{"c":{"d":0}}}}', "}]"),
        ("a: [", "a,", "a]"),
        ("a: [", "{a: b},", "a]"),
        ("all:\n  children:\n    web:\n      hosts:\n", "        n1: {a: b}\n", ""),
        ("", "- name: n1\n", ""),
        ("", "n1\n", ""),
        ("", "10.0.0.1 n1\n", ""),
        ("node,a\n", "n1,1\n", ""),
        ("node  a\n", "n1    1\n", ""),
        ("[web]\n", "n1 a=1\n", ""),
        ("", "n1:\n    objtype=node\n", ""),
        ("", "NodeName=n1 CPUs=1\n", ""),
    ]:
        size, status = 2 << 20, 200
        while size < 47 << 20 and status != 503:
            size = min(size * 2, 47 << 20)
            status, _ = member.post(import_request(head + repeat(item, size) + tail))
        print(f"  {head + item!r}: {status} at {size >> 20} MiB, peak {member.peak_mb()} MB", flush=True)


CASES: list[Callable[[Member], None]] = [
    table_cells,
    workbook_cells,
    values_of_a_range,
    text_of_a_range,
    nodes,
    document,
    total_output,
    compressed_output,
    import_and_restore,
    concurrent_imports,
    jobs_of_a_tenant,
    expensive_documents,
]


def passes(case: Callable[[Member], None]) -> bool:
    print(case.__name__, flush=True)
    try:
        with tempfile.TemporaryDirectory() as home, Member(Path(home)) as member:
            case(member)
            print(f"  peak of the daemon: {member.peak_mb()} MB")
    except AssertionError as failure:
        print(f"  FAILED: {failure}")
        return False
    return True


if __name__ == "__main__":
    by_name = {case.__name__: case for case in CASES}
    results = [passes(by_name[name]) for name in sys.argv[1:] or by_name]
    sys.exit(0 if all(results) else 1)
