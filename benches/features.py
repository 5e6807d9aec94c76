#!/usr/bin/env python3
"""Measures the processor time of each feature with a small and a large inventory, and fails if one grows too fast.

A measurement covers the command, the daemon, the boot service and their children, until they are idle again. Work on a few nodes may
take 3 times as long with the large inventory. Work that has to read all nodes may grow twice as much as the inventory.

It needs root, because it runs in a network namespace of its own.
"""

import argparse
import http.client
import json
import os
import resource
import shlex
import socket
import subprocess
import sys
import time
import zipfile
from collections.abc import Callable, Iterable, Iterator
from contextlib import closing, contextmanager
from enum import Enum
from pathlib import Path
from typing import Any

sys.path.insert(0, str(Path(__file__).resolve().parents[1] / "tests/system"))
import sandbox
from confluent_lab import SocketClient, http_request
from members import Daemon, wait_until
from sandbox import TOP, run, write

RACK_NODES = 32
NODE, RACK = "c2u5", "cab2"
FEW_GROWTH_MAX = 3
ALL_GROWTH_MAX = 2
# The kernel counts the time of other processes in ticks, and periodic work of the daemon may fall into a measurement.
NOISE_MS = 20
RUNS = 2


class Reads(Enum):
    """How much of the inventory a feature has to read."""

    FEW = "few"
    ALL = "all"


Results = dict[str, tuple[Reads, float]]


def name_of(number: int) -> str:
    return f"c{number // RACK_NODES + 1}u{number % RACK_NODES + 1}"


def mac_of(number: int, nic: int = 0) -> str:
    return (bytes([2, nic, 0]) + number.to_bytes(3, "big")).hex(":")


def table_of(numbers: Iterable[int]) -> list[list[str]]:
    rows = [["node", "groups", "id.serial", "net.eno1.hwaddr", "bmcpass", "custom.team"]]
    for number in numbers:
        groups = f"cab{number // RACK_NODES + 1},servers"
        rows.append([name_of(number), groups, f"SN{number:07}", mac_of(number), f"pass-{number}", f"team{number % 9}"])
    return rows


def write_csv(name: str, rows: list[list[str]]) -> Path:
    return write(name, "".join(",".join(f'"{cell}"' for cell in row) + "\n" for row in rows))


def write_workbook(name: str, rows: list[list[str]]) -> None:
    """Writes the parts of an xlsx file that a reader needs."""
    schemas = "http://schemas.openxmlformats.org"
    main, kinds = f"{schemas}/spreadsheetml/2006/main", f"{schemas}/officeDocument/2006/relationships"

    def relationship(kind: str, target: str) -> str:
        entry = f'<Relationship Id="r1" Type="{kinds}/{kind}" Target="{target}"/>'
        return f'<Relationships xmlns="{schemas}/package/2006/relationships">{entry}</Relationships>'

    lines = ("".join(f'<c t="inlineStr"><is><t>{cell}</t></is></c>' for cell in row) for row in rows)
    cells = "".join(f"<row>{line}</row>" for line in lines)
    sheets = '<sheets><sheet name="Nodes" sheetId="1" r:id="r1"/></sheets>'
    with zipfile.ZipFile(name, "w", zipfile.ZIP_DEFLATED) as workbook:
        workbook.writestr("[Content_Types].xml", f'<Types xmlns="{schemas}/package/2006/content-types"/>')
        workbook.writestr("_rels/.rels", relationship("officeDocument", "xl/workbook.xml"))
        workbook.writestr("xl/_rels/workbook.xml.rels", relationship("worksheet", "worksheets/sheet1.xml"))
        workbook.writestr("xl/workbook.xml", f'<workbook xmlns="{main}" xmlns:r="{kinds}">{sheets}</workbook>')
        workbook.writestr("xl/worksheets/sheet1.xml", f'<worksheet xmlns="{main}"><sheetData>{cells}</sheetData></worksheet>')


class Bench:
    """One member with an inventory, in the working directory."""

    def __init__(self, nodes: int) -> None:
        self.nodes = nodes
        self.results: Results = {}
        # Features that start a program for each node use these, because all nodes would take minutes.
        self.some_racks = max(nodes // RACK_NODES // 20, 1)
        self.some = f"cab[1-{self.some_racks}]"

        home = write("mgt1/collective.toml", 'confluent_socket = true\nconfluent_http = "127.0.0.1"\n').parent
        write("mgt1/actions.d/poke.toml", 'command = ["true"]\n')
        write("mgt1/actions.d/probe.toml", 'command = ["echo", "ok"]\nchanges = false\n')
        write("mgt1/actions.d/console.toml", 'command = ["sh", "-c", "seq -f line%g 5000; exec cat"]\nterminal = true\n')
        self.member = Daemon(home, "mgt1", "127.0.0.1:7461", flags=["--profile", "wan"])
        self.member.launch()
        assert self.member.process
        self.services = [self.member.process]
        os.environ["COLLECTIVE_SOCKET"] = str(self.member.socket)
        wait_until("it has quorum", lambda: self.member.ask("quorum").returncode == 0)

    def stop(self) -> None:
        for service in reversed(self.services):
            service.terminate()
            service.wait()

    def api(self, method: str, path: str, body: object = None) -> Any:
        connection = http.client.HTTPConnection("localhost")
        connection.sock = socket.socket(socket.AF_UNIX)
        with closing(connection):
            connection.sock.connect(str(self.member.socket))
            connection.request(method, path, None if body is None else json.dumps(body), {"Content-Type": "application/json"})
            response = connection.getresponse()
            found = json.load(response)
        assert response.status < 300, found
        return found

    def service_ms(self) -> float:
        ticks = 0
        for service in self.services:
            fields = Path(f"/proc/{service.pid}/stat").read_text().rpartition(")")[2].split()
            ticks += sum(map(int, fields[11:15]))
        return ticks * 1000 / os.sysconf("SC_CLK_TCK")

    def idle_total_ms(self) -> float:
        """Waits until the services are idle, and returns their time so far, plus that of the commands that have ended."""

        def is_idle() -> bool:
            before = self.service_ms()
            time.sleep(0.2)
            return self.service_ms() - before <= 10

        wait_until("the services are idle", is_idle, within=600, every=0)
        commands = resource.getrusage(resource.RUSAGE_CHILDREN)
        return self.service_ms() + (commands.ru_utime + commands.ru_stime) * 1000

    @contextmanager
    def timed(self, name: str, reads: Reads) -> Iterator[None]:
        """Measures the enclosed work. Of several measurements with one name, the cheapest counts."""
        before = self.idle_total_ms()
        yield
        spent = self.idle_total_ms() - before
        self.results[name] = reads, min(spent, self.results.get(name, (reads, spent))[1])
        print(f"{self.nodes} nodes: {name}: {spent:.0f} ms", file=sys.stderr)

    def commands(self, reads: Reads, *lines: str) -> None:
        """Measures commands that can be repeated in this order."""
        for line in lines * RUNS:
            with self.timed(line.replace(f"{TOP}/packaging/examples/templates/", ""), reads):
                run(f"collective --timeout 10m {line} >/dev/null")


def define_inventory(bench: Bench) -> None:
    offset = f"((n1-1)*{RACK_NODES}+n2)"
    place = f"{{{offset}/200}}.{{{offset}%200+10}}"
    shared = [f"bmc=10.8.{place}", f"net.eno1.ipv4_address=10.9.{place}/16", f"net.ib0.ipv4_address=10.10.{place}/16"]
    shared += ["net.eno1.switch=leaf{location.rack}", "net.eno1.switchport={n2}", "location.u={n2}", "bmcuser=admin", "dns.domain=example.org"]
    run(f"collective group define servers {shlex.join(shared)}")
    for rack in range(1, bench.nodes // RACK_NODES + 2):
        bench.api("PUT", f"/v1/groups/cab{rack}", {"attributes": {"location.rack": str(rack)}})

    write_csv("nodes.csv", table_of(range(bench.nodes)))
    with bench.timed("first import", Reads.ALL):
        run("collective node import nodes.csv -y && collective wait --managed --timeout 10m")
    run("collective group define spare 'noderange=servers,-custom.team=team0'")


def reads(bench: Bench) -> None:
    bench.commands(Reads.FEW, "status", "check", f"attrib {NODE}", f"node show {NODE}", f"managers {NODE}", f"node list {RACK} -o wide")
    bench.commands(Reads.ALL, "attrib everything id.serial", "attrib everything", "node list -o wide", "node list spare", "managers")
    bench.commands(Reads.ALL, f"node find {mac_of(70)}", "group list")

    run(f"collective attrib --group servers info.note={'long text ' * 6000!r}")
    bench.commands(Reads.ALL, "node find SN000007")
    run("collective attrib --group servers -c info.note")


def writes(bench: Bench) -> None:
    bench.commands(Reads.FEW, f"attrib {NODE} custom.a=1", f"undo {NODE}", f"attrib --group {RACK} custom.a=1", f"attrib {NODE} custom.a=2")
    bench.commands(Reads.FEW, "node define extra1", "node remove extra1", f"reserve {NODE} --for 1h repair", f"release {NODE}")
    bench.commands(Reads.FEW, f"token create bench look --nodes {RACK}", "token revoke bench", f"attrib history {NODE}", f"log {NODE}")
    # A rename searches all nodes for references, and the nodes of a rack are spread over the documents.
    bench.commands(Reads.ALL, f"node rename {NODE} x2u5", f"node rename x2u5 {NODE}", f"attrib {RACK} custom.b=1", f"undo {RACK}")
    bench.commands(Reads.ALL, f"attrib history --group {RACK}", "attrib everything custom.c=1 -y", "undo everything -y", "log")


def reservations(bench: Bench) -> None:
    with bench.timed("reserve all nodes", Reads.ALL):
        run("collective reserve everything --for 1h acceptance -y")
    with bench.timed("status with all nodes reserved, 10 times", Reads.ALL):
        for _ in range(10):
            run("collective status >/dev/null")
    run("collective release everything -y")


def questions(bench: Bench) -> None:
    with bench.timed("a question about a mistyped exclusion", Reads.ALL):
        run(f"collective attrib {RACK},-custom.team=Team1 custom.e=1", code=107)
    with bench.timed("a question about all nodes", Reads.ALL):
        run("collective attrib everything custom.e=1", code=107)
    run("collective group define doomed custom.e=1")
    with bench.timed("a question that a script accepts", Reads.ALL):
        run("collective group remove doomed")


def repairs(bench: Bench) -> None:
    # The addresses are computed from the names, and those of a rename are compared with all nodes.
    rename = f"collective node rename 'c2u[1-{RACK_NODES}]' 'x{bench.nodes // RACK_NODES + 9}u{{n2}}'"
    with bench.timed("rename of a rack, refused for its BMC addresses", Reads.ALL):
        run(rename, code=107)
    with bench.timed("rename of a rack that keeps its addresses", Reads.ALL):
        run(f"{rename} --keep-addresses -y")
    with bench.timed("undo of that rename", Reads.ALL):
        run(f"collective undo {RACK} -y")

    bench.commands(Reads.ALL, f"node replace {NODE} --no-inventory -y net.eno1.hwaddr={mac_of(0, 2)}", f"undo {NODE} -y")
    bench.commands(Reads.FEW, f"power {RACK} on --canary 1 --dry-run")
    for _ in range(RUNS):
        with bench.timed("bmcnetwork for a rack whose BMCs are unreachable", Reads.FEW):
            run(f"collective bmcnetwork {RACK} --apply --dry-run", code=1)


def imports(bench: Bench) -> None:
    write_workbook("nodes.xlsx", table_of(range(bench.nodes)))
    write_workbook("rack.xlsx", table_of(range(RACK_NODES)))
    write_csv("new.csv", table_of(range(bench.nodes, bench.nodes + RACK_NODES)))
    run("collective node export --format yaml --to nodes.yaml")
    bench.commands(Reads.FEW, "node import rack.xlsx -y")
    bench.commands(Reads.ALL, *(f"node import nodes.{kind} -y" for kind in ("csv", "xlsx", "yaml")), "node import new.csv --dry-run")

    names = (name_of(number) for number in range(bench.nodes))
    write("hosts", "".join(f"10.11.{number // 200}.{number % 200 + 10} {name}-stor {name}-nfs\n" for number, name in enumerate(names)))
    merges = "".join(f"  {name_of(number)}: {{<<: *shared}}\n" for number in range(bench.nodes))
    write("merged.yaml", "collective: 1\nx-shared: &shared {custom.f: shared}\nnodes:\n" + merges)
    bench.commands(Reads.ALL, "node import nodes.yaml --prune --check", "node import hosts --dry-run", "node import merged.yaml --dry-run")


def exports(bench: Bench) -> None:
    formats = "yaml", "confluent", "ansible", "csv", "prometheus", "hosts"
    bench.commands(Reads.ALL, *(f"node export --format {name}" for name in formats))
    bench.commands(Reads.ALL, f"node export --template {TOP}/packaging/examples/templates/dnsmasq.conf.j2")
    bench.commands(Reads.ALL, "backup --secrets backup.tar", "backup --verify backup.tar")


def http_api(bench: Bench) -> None:
    with bench.timed("HTTP: read and change a node, 50 times", Reads.FEW):
        for number in range(50):
            bench.api("GET", f"/v1/nodes/{NODE}?effective")
            bench.api("PATCH", f"/v1/nodes/{NODE}", {"attributes": {"custom.d": str(number)}})
    with bench.timed("HTTP: all pages of a dynamic group", Reads.ALL):
        page = bench.api("GET", "/v1/nodes?nodes=spare&limit=100")
        while cursor := page.get("next_cursor"):
            page = bench.api("GET", f"/v1/nodes?nodes=spare&limit=100&cursor={cursor}")
    with bench.timed("HTTP: Prometheus targets", Reads.ALL):
        assert len(bench.api("GET", "/v1/prometheus/targets")) == bench.nodes


def confluent(bench: Bench) -> None:
    client = SocketClient(bench.member)
    with bench.timed("Confluent socket: read and change a node, 50 times", Reads.FEW):
        for number in range(50):
            assert client.request("retrieve", f"/nodes/{NODE}/attributes/current")
            client.request("update", f"/nodes/{NODE}/attributes/current", {"info.note": str(number)})
    for path in "/nodes/", f"/nodegroups/{RACK}/attributes/current", "/noderange/everything/attributes/current":
        with bench.timed(f"Confluent socket: {path}", Reads.ALL):
            assert not any("error" in message for message in client.request("retrieve", path))

    token = run("collective token create confluent all")
    with bench.timed("Confluent HTTP: attributes of all nodes", Reads.ALL):
        assert http_request(bench.member, token, "GET", "/noderange/everything/attributes/current")[0] == 200


def actions(bench: Bench) -> None:
    bench.commands(Reads.FEW, f"run {NODE} poke", f"run {RACK} probe", f"run --at-once 8 -y {RACK} poke", f"run --at-once 8 {RACK} probe")
    with bench.timed("action on 5% of the nodes", Reads.ALL):
        run(f"collective run {bench.some!r} probe")


def monitors(bench: Bench) -> None:
    def polled() -> int:
        return sum(len(node.get("states", ())) for node in bench.api("POST", "/v1/requests", machines)["nodes"])

    machines = {"request": "machines", "nodes": bench.some, "each": True}
    with bench.timed("monitors: first poll of 5% of the nodes", Reads.ALL):
        run(f"collective monitor {bench.some!r} probe --every 1h")
        wait_until("all are polled", lambda: polled() == bench.some_racks * RACK_NODES, within=600, every=2)
    run(f"collective monitor {bench.some!r} probe --off")
    wait_until("the states are cleared", lambda: polled() == 0, every=1)

    machines["nodes"] = RACK
    run(f"collective monitor {RACK} probe --every 5s")
    wait_until("the rack is polled", lambda: polled() == RACK_NODES, every=1)
    with bench.timed("monitors: a rack for 20 s", Reads.FEW):
        time.sleep(20)
    run(f"collective monitor {RACK} probe --off")


def hooks(bench: Bench) -> None:
    def define(name: str, count: int) -> None:
        log = write("events", "")
        run(f"collective node define '{name}[1-{count}]'")
        wait_until("the hook has seen all nodes", lambda: len(log.read_text().splitlines()) >= count, within=600)

    script = f'#!/bin/sh\n[ "$COLLECTIVE_EVENT" != manager-changed ] || cat >>{Path("events").absolute()}\n'
    for kind, option, count, scope in ("each", "", RACK_NODES, Reads.FEW), ("batch", "--batch", bench.nodes // 4, Reads.ALL):
        run(f"collective hooks add {option} {write(kind, script, 0o755)}")
        with bench.timed(f"hooks: new nodes, {kind}", scope):
            define(kind, count)
        stored = f"batch.d/{kind}" if option else kind
        run(f"collective hooks remove {stored} && collective node remove -y '{kind}[1-{count}]'")


def consoles(bench: Bench) -> None:
    def is_recorded(node: str) -> bool:
        return "line5000" in bench.member.ask("console", "--log", node).stdout

    with bench.timed("consoles: record 5,000 lines of each node in a rack", Reads.FEW):
        run(f"collective attrib {RACK} console.logging=full")
        for number in range(RACK_NODES, 2 * RACK_NODES):
            wait_until("the output is recorded", lambda number=number: is_recorded(name_of(number)), every=2)
    with bench.timed("consoles: a silent rack for 20 s", Reads.FEW):
        time.sleep(20)
    bench.commands(Reads.FEW, f"console --log {NODE}")
    run(f"collective attrib {RACK} -c console.logging")


def discovery(bench: Bench) -> None:
    def report(numbers: range) -> None:
        ports = [(number, *divmod(number, RACK_NODES)) for number in numbers]
        seen = [{"kind": "pxe", "hwaddr": mac_of(it, 1), "switch": f"leaf{rack + 1}", "switchport": str(port + 1)} for it, rack, port in ports]
        bench.api("POST", "/v1/requests", {"request": "report-sightings", "sightings": seen})

    # Each machine is compared with all nodes, so that it never gets two names.
    count = bench.nodes // 10
    with bench.timed("discovery: one sighting", Reads.ALL):
        report(range(1))
    with bench.timed("discovery: sightings of 10% of the nodes", Reads.ALL):
        for first in range(1, count, 500):
            report(range(first, min(first + 500, count)))
    bench.commands(Reads.ALL, "discover list", "discover scan 127.7.0.0/24")
    with bench.timed("discovery: adopt one", Reads.ALL):
        run(f"collective discover adopt --replace --no-inventory -y {mac_of(0, 1)}")
    with bench.timed("discovery: adopt 10% of the nodes", Reads.ALL):
        addresses = " ".join(mac_of(number, 1) for number in range(1, count))
        run(f"collective --timeout 10m discover adopt --replace --no-inventory -y {addresses}")
    run("collective discover clear")


def network_boot(bench: Bench) -> None:
    run("ip address replace 10.9.255.1/16 dev lo")
    serve = ["collective", "os", "serve", "--config", "mgt1/collective.toml", "--listen", "10.9.255.1:7463", "--state-dir", "boot"]
    settings = {"COLLECTIVE_BOOT": "10.9.0.0/16", "COLLECTIVE_BOOT_DHCP": "false"}
    write("installer/profile.toml", 'kind = "install"\n')
    write("installer/boot.ipxe", "#!ipxe\necho {{ node.name }} {{ node.networks[0].ipv4_address }}\n")
    with bench.timed("boot service: start", Reads.ALL), open("boot.log", "w") as log:
        bench.services.append(subprocess.Popen(serve, env=os.environ | settings, stderr=log))
        wait_until("the profile is added", lambda: bench.member.ask("os", "add", "installer").returncode == 0, every=1)

    bench.commands(Reads.FEW, f"os render installer {NODE} boot.ipxe", f"deploy {NODE} installer --dry-run")
    bench.commands(Reads.ALL, "os list", "deploy", "deploy everything installer --dry-run --anyway")
    with bench.timed("boot service: follow an edit of a rack", Reads.ALL):
        run(f"collective attrib --group {RACK} ntp.servers=10.9.255.1")
        time.sleep(3)


FEATURES: dict[str, Callable[[Bench], None]] = {
    feature.__name__: feature
    for feature in (
        *(reads, writes, reservations, questions, repairs, imports, exports, http_api, confluent),
        *(actions, monitors, hooks, consoles, discovery, network_boot),
    )
}


def measure(nodes: int, features: list[str]) -> Results:
    directory = Path.home() / str(nodes)
    directory.mkdir()
    os.chdir(directory)
    bench = Bench(nodes)
    try:
        define_inventory(bench)
        for name in features:
            FEATURES[name](bench)
    finally:
        bench.stop()
    return bench.results


def main() -> int:
    parser = argparse.ArgumentParser(description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter)
    parser.add_argument("features", nargs="*", metavar="FEATURE", help=f"{', '.join(FEATURES)}; all by default")
    parser.add_argument("--nodes", type=int, nargs=2, default=[2_000, 20_000], metavar=("SMALL", "LARGE"))
    arguments = parser.parse_args()
    few, many = arguments.nodes
    if not 4 * RACK_NODES <= few < many:
        parser.error(f"SMALL must be at least {4 * RACK_NODES}, and less than LARGE")
    if unknown := set(arguments.features) - set(FEATURES):
        parser.error(f"unknown features: {', '.join(sorted(unknown))}")
    sandbox.enter("ip", "unshare")

    small, large = (measure(nodes, arguments.features or list(FEATURES)) for nodes in (few, many))
    too_fast = []
    print(f"{few:>8} {many:>8}  reads  processor time in ms")
    for name, (scope, spent) in large.items():
        base = small[name][1]
        growth_max = FEW_GROWTH_MAX if scope is Reads.FEW else ALL_GROWTH_MAX * many / few
        if spent > (base + NOISE_MS) * growth_max:
            too_fast.append(name)
        print(f"{base:8.0f} {spent:8.0f}  {scope.value:5}  {name}")
    for name in too_fast:
        print(f"grows too fast: {name}")
    return int(bool(too_fast))


if __name__ == "__main__":
    sys.exit(main())
