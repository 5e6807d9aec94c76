#!/usr/bin/env python3
"""Asks three real members for names with dig, glibc, Unbound, BIND and a virtual machine.

usage: [BIN=DIRECTORY] tests/system/dns.py

All hosts are network namespaces without a route to the outside, and the only upstream resolver is a dnsmasq among them.
It needs root, dig, unbound, named, dnsmasq, nft and QEMU.
"""

import re
import shutil
import socket
import struct
import sys
import threading
import time
from concurrent.futures import ThreadPoolExecutor
from contextlib import suppress
from pathlib import Path

sys.dont_write_bytecode = True
ROOT = Path(__file__).resolve().parents[2]
sys.path.insert(0, str(ROOT / "tests/boot"))
from lab import MAC, Machine
from members import BIN
from network import Failure, Host, Lab, Member, stop, until

UPSTREAM, DEAD_UPSTREAM, SWITCH = "fd00:88::250", "10.88.0.251", "10.88.0.250"
ZONE = "hpc.example.org"
BIND_PORT = "5300"
# Stands in for systemd: it starts the boot service again when systemctl has ended it.
SUPERVISOR = 'while :; do "$0" os serve --state-dir /etc/collective/boot & echo $! >/etc/collective/pid; wait; done'
SYSTEMCTL = '#!/bin/sh\nkill "$(cat /etc/collective/pid)"\n'


def expect(what: str, found: object, expected: object) -> None:
    if found != expected:
        raise Failure(f"{what}: {found!r}, not {expected!r}")


def etc_of(host: Host) -> Path:
    return host.lab.dir / f"{host.name}-etc"


def write_etc(host: Host, resolv_conf: str) -> None:
    etc_of(host).mkdir(exist_ok=True)
    (etc_of(host) / "nsswitch.conf").write_text("hosts: dns\n")
    (etc_of(host) / "resolv.conf").write_text(resolv_conf)


def with_etc(host: Host, *argv: str | Path) -> list[str | Path]:
    """Returns a command that sees the host's own /etc."""
    environment = ["env", f"PATH={etc_of(host)}:{BIN}:/usr/bin:/bin", f"COLLECTIVE_SOCKET={host.lab.dir}/{host.name}/run/admin.sock"]
    return ["unshare", "--mount", "sh", "-c", 'mount --bind "$0" /etc && exec "$@"', etc_of(host), *environment, *argv]


def restart(member: Member, without: tuple[str, ...] = ()) -> None:
    """Kills both programs of a member, deletes these directories, and starts the programs again."""
    stop(member.daemon)
    stop(member.service)
    for directory in without:
        shutil.rmtree(member.home / directory)
    member.daemon = member.spawn("daemon", *member.programs.start_command())
    member.service = member.spawn("boot", *with_etc(member, "sh", "-c", SUPERVISOR, "collective"))


def block_of_guide(heading: str, number: int = 1) -> str:
    section = (ROOT / "docs/how-to/dns.md").read_text().split(f"## {heading}\n")[1]
    block = section.split("```")[2 * number - 1].split("\n", 1)[1]
    return block.replace("10.0.0.25", "10.88.0.").replace("0.10.in-addr", "88.10.in-addr")


def dig(client: Host, server: str, *question: str) -> str:
    """Returns the status, and the data of the answers."""
    output = client.run("dig", "-r", "+noall", "+comments", "+answer", "+tries=1", "+time=8", f"@{server}", *question, check=False)
    answers = [line.split()[-1] for line in output.splitlines() if line and not line.startswith(";")]
    return " ".join(re.findall(r"status: (\w+)", output) + answers)


def query(identifier: int, name: str) -> bytes:
    labels = b"".join(bytes([len(label)]) + label.encode() for label in name.split("."))
    message = struct.pack("!6H", identifier, 0x100, 1, 0, 0, 0) + labels + b"\0\0\1\0\1"
    return struct.pack("!H", len(message)) + message


class Trial:
    """Three members, a node with glibc, and two campus resolvers outside the boot network."""

    def __init__(self, lab: Lab) -> None:
        self.lab = lab
        self.members = lab.start_members(3)
        self.first = self.members[0]
        self.node, self.campus = Host(lab, "node"), Host(lab, "campus")
        self.node.connect("10.88.1.9/16")
        self.campus.connect("192.0.2.53/24")
        self.campus.ip("route add 10.88.0.0/16 dev eth0")
        write_etc(self.node, f"search {ZONE}\noptions timeout:1\n" + "".join(f"nameserver {it.address}\n" for it in self.members))

        lab.switch.ip(f"address add {UPSTREAM}/64 dev br0 nodad", f"address add {DEAD_UPSTREAM}/16 dev br0")
        lab.switch.drop(f"ip daddr {DEAD_UPSTREAM}")
        options = "-k -C /dev/null --no-resolv --no-hosts --pid-file= --local=/#/ --host-record=www.example.org,192.0.2.80"
        lab.switch.spawn("dnsmasq", "dnsmasq", *options.split())
        for number, member in enumerate(self.members, 1):
            member.ip("route add 192.0.2.0/24 dev eth0", f"address add fd00:88::{number}/64 dev eth0 nodad")
            self.supervise(member)

    def supervise(self, member: Member) -> None:
        write_etc(member, f"nameserver {member.address}\nnameserver {UPSTREAM}\n")
        (member.home / "conf.d").mkdir()
        (etc_of(member) / "collective").symlink_to(member.home)
        (etc_of(member) / "systemctl").write_text(SYSTEMCTL)
        (etc_of(member) / "systemctl").chmod(0o755)
        stop(member.service)
        member.service = member.spawn("boot", *with_etc(member, "sh", "-c", SUPERVISOR, "collective"))
        until(f"{member.name} serves again", lambda: member.metric("boot_quorum"))

    def answers(self, members: list[Member], name: str, expected: str) -> None:
        for member in members:
            until(f"{member.name} answers {name} with {expected}", lambda at=member.address: dig(self.node, at, name) == expected, 30)

    def getent(self, key: str) -> list[str]:
        return self.node.run(*with_etc(self.node, "getent", "hosts", key), check=False).split()

    def all_clients_get(self, members: list[Member], node: str, address: str | None) -> None:
        name, expected = f"{node}.{ZONE}", f"NOERROR {address}" if address else "NXDOMAIN"
        self.answers(members, name, expected)
        expect(f"glibc for {node}", self.getent(node), [address, name] if address else [])
        until(f"Unbound answers {name} with {expected}", lambda: dig(self.campus, "127.0.0.1", name) == expected, 90)
        if address:
            expect(f"glibc for {address}", self.getent(address), [address, name])

    def turn_on(self) -> None:
        self.first.collective("attrib", "--group", "everything", f"dns.domain={ZONE}")
        self.first.collective("node", "define", "n[1-3]", "net.ipv4_address=10.88.1.{n1}", "bmc=10.88.2.{n1}")
        self.first.collective("attrib", "n3", f"dns.servers={SWITCH}")
        expect("DNS is off by default", dig(self.node, self.first.address, "n1"), "")
        for member in self.members:
            # how-to/dns.md "Turn DNS on"
            printed = member.run(*with_etc(member, "sh", "-ec", block_of_guide("Turn DNS on")))
            expect("os dns on", printed, f"this member serves DNS on {member.address}; new resolvers for 2 nodes\n")

        # how-to/dns.md "Delegate the zones"
        config = self.lab.dir / "unbound.conf"
        settings = 'username: ""\nchroot: ""\npidfile: ""\nuse-syslog: no\nmodule-config: "iterator"\ncache-max-ttl: 1\n'
        config.write_text(f"server:\n{settings}{block_of_guide('Delegate the zones')}")
        self.campus.spawn("unbound", "unbound", "-d", "-c", config)
        self.all_clients_get(self.members, "n1-bmc", "10.88.2.1")
        expect("Unbound for an address", dig(self.campus, "127.0.0.1", "-x", "10.88.1.2"), f"NOERROR n2.{ZONE}.")
        expect("Unbound for IPv6", dig(self.campus, "127.0.0.1", f"n1.{ZONE}", "AAAA"), "NOERROR")

        # how-to/dns.md "Look up a name"
        expect("the guide's query", self.node.run("sh", "-ec", block_of_guide("Look up a name")), "10.88.2.1\n")

    def ask_bind(self, *question: str) -> str:
        return dig(self.campus, "127.0.0.1", "-p", BIND_PORT, *question)

    def delegate_from_bind(self) -> None:
        # how-to/dns.md "Delegate the zones" 2
        home = self.lab.dir / "bind"
        home.mkdir()
        options = f'directory "{home}"; pid-file none; session-keyfile none; dnssec-validation no; max-cache-ttl 1;'
        listen = f"listen-on port {BIND_PORT} {{ 127.0.0.1; }}; listen-on-v6 {{ none; }};"
        (home / "named.conf").write_text(f"options {{ {options} {listen} }};\ncontrols {{ }};\n{block_of_guide('Delegate the zones', 2)}")
        self.campus.spawn("named", "named", "-g", "-n", "1", "-c", home / "named.conf")
        until("BIND answers", lambda: self.ask_bind(f"n1.{ZONE}") == "NOERROR 10.88.1.1", 90)
        for kind in ("ANY", "A"):
            expect(f"BIND for {kind}", self.ask_bind(f"n2.{ZONE}", kind), "NOERROR 10.88.1.2")
        expect("BIND for an unknown name", self.ask_bind(f"n9.{ZONE}"), "NXDOMAIN")

    def edit(self) -> None:
        self.first.collective("node", "rename", "n2", "m2")
        self.all_clients_get(self.members, "m2", "10.88.1.2")
        self.all_clients_get(self.members, "n2", None)
        self.first.collective("node", "remove", "m2", "--yes")
        self.all_clients_get(self.members, "m2", None)
        self.first.collective("undo", "m2", "--yes")
        self.all_clients_get(self.members, "m2", "10.88.1.2")

    def forward(self) -> None:
        first, second, _ = self.members
        for transport in ("+notcp", "+tcp"):
            expect("a node's query", dig(self.node, first.address, transport, "www.example.org"), "NOERROR 192.0.2.80")
            expect("a stranger's query", dig(self.campus, first.address, transport, "www.example.org"), "REFUSED")

        # Two members that have only each other as resolvers forward a query once each.
        write_etc(first, f"nameserver {second.address}\n")
        write_etc(second, f"nameserver {first.address}\n")
        self.answers([first, second], "www.example.org", "SERVFAIL")
        forwarded = 'boot_requests_total{protocol="dns",outcome="forwarded"}'

        def forwarded_in_loop() -> float:
            before = first.metric(forwarded)
            expect("a loop", dig(self.node, first.address, "www.example.org"), "SERVFAIL")
            return first.metric(forwarded) - before

        # The probes of the resolvers count, too.
        until("a loop forwards a query once", lambda: forwarded_in_loop() == 1, 60)
        until("the loop is reported", lambda: "mgt1 cannot forward" in second.collective("status", check=False))

        write_etc(first, f"options timeout:2\nnameserver {DEAD_UPSTREAM}\nnameserver {UPSTREAM}\n")
        self.answers([first, second], "www.example.org", "NOERROR 192.0.2.80")
        write_etc(first, f"options timeout:2\nnameserver {DEAD_UPSTREAM}\n")
        self.answers([first], "www.example.org", "SERVFAIL")
        alert = f"mgt1 cannot forward DNS queries: it gets no answer from {DEAD_UPSTREAM}"
        until("the dead resolver is reported", lambda: alert in second.collective("status", check=False))
        self.node.enter()
        with socket.create_connection((first.address, 53), 10) as stream, stream.makefile("rb") as reader:
            stream.sendall(query(1, "www.example.org") + query(2, "n1"))
            responses = [reader.read(int.from_bytes(reader.read(2))) for _ in range(2)]
        expect("our answer overtakes the dead resolver", [response[1] for response in responses], [2, 1])
        for member in self.members:
            write_etc(member, f"nameserver {UPSTREAM}\n")
        until("the alert ends", lambda: "cannot forward" not in second.collective("status", check=False))

    def fall_back(self) -> None:
        """The first resolver loses packets for a while. Only it knows the campus name."""
        options = "-k -C /dev/null --no-resolv --no-hosts --pid-file= --local=/#/ --host-record=ldap.example.org,192.0.2.89"
        resolver = Host(self.lab, "resolver")
        resolver.connect("10.88.0.53/16")
        resolver.spawn("dnsmasq", "dnsmasq", *options.split())
        write_etc(self.first, f"options timeout:1\nnameserver 10.88.0.53\nnameserver {UPSTREAM}\n")
        self.answers([self.first], "ldap.example.org", "NOERROR 192.0.2.89")
        resolver.drop("udp dport 53")
        self.answers([self.first], "www.example.org", "NOERROR 192.0.2.80")
        resolver.run("nft", "flush ruleset")
        self.answers([self.first], "ldap.example.org", "NOERROR 192.0.2.89")

    def look_up_until(self, is_done: threading.Event) -> int:
        """Looks up a node with each kind of client, and returns how often."""
        name, rounds = f"n3.{ZONE}", 0
        while not is_done.is_set():
            expect("glibc during a replacement", self.getent("n3"), ["10.88.1.3", name])
            expect("Unbound during a replacement", dig(self.campus, "127.0.0.1", name), "NOERROR 10.88.1.3")
            expect("BIND during a replacement", self.ask_bind(name), "NOERROR 10.88.1.3")
            # The resolvers may prefer other members.
            direct = dig(self.node, self.first.address, name)
            expect(f"the replaced member, with {direct!r}", direct in ("NOERROR 10.88.1.3", "SERVFAIL", ""), True)
            rounds += 1
            time.sleep(0.1)
        return rounds

    def replace(self) -> None:
        """The nodes' first resolver is removed, reinstalled with its old address and configuration, and joins again."""
        old, second, _ = self.members
        is_done = threading.Event()
        with ThreadPoolExecutor() as pool:
            lookups = pool.submit(self.look_up_until, is_done)
            try:
                second.collective("member", "delete", old.name, "--force", "--timeout", "5m")
                self.answers([old], f"n3.{ZONE}", "SERVFAIL")

                restart(old, without=("state", "boot"))
                self.answers([old], f"{old.name}.{ZONE}", f"NOERROR {old.address}")
                expect("the empty server", dig(self.node, old.address, f"n3.{ZONE}"), "SERVFAIL")

                old.collective("join", second.address, "-i", second.collective("-q", "invite", old.name).strip())
                second.collective("wait", "--voters", "3", "--timeout", "5m")
                self.answers(self.members, f"n3.{ZONE}", "NOERROR 10.88.1.3")
            finally:
                is_done.set()
            expect("lookups during the replacement", lookups.result() > 0, True)
        self.answers(self.members, f"{old.name}.{ZONE}", f"NOERROR {old.address}")

    def limit_connections(self) -> None:
        def is_answered(stream: socket.socket) -> bool:
            with suppress(ConnectionError):
                stream.sendall(query(1, "n1"))
                return stream.recv(512).endswith(socket.inet_aton("10.88.1.1"))
            return False

        server = self.members[2].address
        self.node.enter()
        streams = [socket.create_connection((server, 53), 30) for _ in range(33)]
        expect("the connections of one client", [is_answered(stream) for stream in streams], [True] * 32 + [False])
        expect("another client", dig(self.campus, server, "+tcp", "n1"), "NOERROR 10.88.1.1")
        streams[0].sendall(b"\0")
        expect("an incomplete query is ended", streams[0].recv(512), b"")
        for stream in streams:
            stream.close()

    def boot(self) -> None:
        """A node's firmware gets its resolvers by DHCP, and fetches a page from its neighbour's BMC."""
        profile = self.lab.dir / "fetch"
        profile.mkdir()
        (profile / "profile.toml").write_text('kind = "diskless"\n')
        script = "#!ipxe\nimgfetch http://n3-bmc/ && echo RESOLVED by ${dns} of {{ node.dns.servers }} end\nsleep 600\n"
        (profile / "boot.ipxe").write_text(script)
        self.lab.switch.ip("address add 10.88.2.3/16 dev br0")
        self.lab.switch.spawn("bmc", sys.executable, "-m", "http.server", "-b", "10.88.2.3", "-d", profile, "80")
        self.first.collective("os", "add", profile)
        self.first.collective("attrib", "n1", f"net.hwaddr={MAC}", "deployment.profile=fetch")
        machine = Machine(self.lab)
        machine.power_cycle()
        used, servers = machine.prints(r"RESOLVED by (\S+) of (\S+) end").groups()
        machine.power_off()
        expect("the resolvers for templates", sorted(servers.split(",")), [member.address for member in self.members])
        expect("the first resolver by DHCP", used, servers.split(",")[0])

    def partition(self) -> None:
        office, branch = self.members[:2], self.members[2]
        self.first.collective("site", "add", "north", "--members", branch.name, "--nodes", "br[1-9]", "--yes", "--timeout", "5m")
        self.first.collective("node", "define", "office1", "net.ipv4_address=10.88.3.1", "net.hostname=printer")
        self.answers(self.members, "printer", "NOERROR 10.88.3.1")

        branch.drop("udp dport 7461")
        for member in office:
            member.drop(f"ip saddr {branch.address}")
        define = ["node", "define", "br1", "net.ipv4_address=10.88.4.1", "net.hostname=printer"]

        def has_defined() -> bool:
            branch.collective(*define, check=False)
            return dig(self.node, branch.address, "br1") == "NOERROR 10.88.4.1"

        until("the site writes alone", has_defined)
        self.answers([branch], f"br1.{ZONE}", "NOERROR 10.88.4.1")
        self.answers([branch], f"office1.{ZONE}", "NOERROR 10.88.3.1")
        restart(branch)
        self.answers([branch], f"office1.{ZONE}", "NOERROR 10.88.3.1")
        self.answers(office, f"br1.{ZONE}", "NXDOMAIN")

        for member in self.members:
            member.run("nft", "flush ruleset")
        branch.collective("wait", "--converged", "--timeout", "5m")
        self.all_clients_get(self.members, "br1", "10.88.4.1")
        self.answers([branch], "printer", "NOERROR 10.88.4.1")
        self.answers(office, "printer", "NOERROR 10.88.3.1")

    def turn_off(self) -> None:
        branch = self.members[2]
        printed = branch.run(*with_etc(branch, "collective", "os", "dns", "off"))
        expect("os dns off", printed, "this member serves no DNS; new resolvers for 1 node\n")
        expect("a query after that", dig(self.node, branch.address, "n1"), "")

    def kill(self) -> None:
        stop(self.first.daemon)
        stop(self.first.service)
        self.all_clients_get(self.members[1:2], "n3", "10.88.1.3")


def main() -> None:
    with Lab() as lab:
        trial = Trial(lab)
        clients = (trial.turn_on, trial.delegate_from_bind, trial.edit, trial.forward, trial.fall_back, trial.limit_connections)
        for step in (*clients, trial.boot, trial.replace, trial.partition, trial.turn_off, trial.kill):
            step()
            print(f"ok: {step.__name__}", flush=True)


if __name__ == "__main__":
    main()
