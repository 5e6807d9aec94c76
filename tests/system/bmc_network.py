#!/usr/bin/env python3
"""Changes the addresses of simulated BMCs, with faults, and checks that each stays reachable by its node's name.

usage: [BIN=DIRECTORY] tests/system/bmc_network.py [STEP]...

All hosts are network namespaces without a route to the outside. It needs root, ipmi_sim, busybox, nft and python3-pyghmi.
"""

import json
import re
import subprocess
import sys
import time
from concurrent.futures import ThreadPoolExecutor
from pathlib import Path

sys.dont_write_bytecode = True
ROOT = Path(__file__).resolve().parents[2]
sys.path.insert(0, str(ROOT / "tests/boot"))
from bmcs import PASSWORD, USER, Bmc, FactoryBmc, write_ipmi_settings
from members import BIN, SUPPORT
from network import Failure, Host, Lab, stop, until

GUIDE = ROOT / "docs/how-to/bmc-network.md"
PENDING = "hardwaremanagement.networkpending"


def expect(what: str, condition: object, found: object = "") -> None:
    if not condition:
        raise Failure(f"{what}: {found}")


class Machine(Bmc):
    """A node whose BMC has a DHCP address. Its kind is `sim` for ipmi_sim, or the protocol of a mock."""

    def __init__(self, lab: Lab, kind: str, fault: str = "") -> None:
        number = len(lab.hosts)
        self.kind, self.old, self.new = kind, f"10.88.1.{number}", f"10.88.2.{number}"
        super().__init__(lab, f"{kind[0]}{number}", self.old)
        self.label = f"{self.name} ({kind} {fault})"
        if kind == "sim":
            self.spawn("sim", *write_ipmi_settings(self.home, "0.0.0.0"))
            until("ipmi_sim listens", lambda: ":623" in self.run("ss", "-lun"))
            return
        settings = {"address": self.old, "mask": "255.255.0.0", "gateway": "10.88.0.250", "dhcp": True, "vlan": 0}
        (self.home / "settings").write_text(json.dumps(settings))
        self.set_fault(fault)
        self.spawn("mock", "/usr/bin/python3", "-B", ROOT / "tests/boot/moving_bmc.py", kind, self.home)
        until("the mock listens", (self.home / "ready").exists)

    def set_fault(self, fault: str) -> None:
        (self.home / "fault").write_text(fault)

    def addresses(self) -> list[str]:
        return re.findall(r"inet (\S+)", self.run("ip", "-4", "address", "show", "scope", "global"))


class Trial:
    def __init__(self, lab: Lab) -> None:
        self.lab = lab
        self.members = lab.start_members(3, pool="10.88.9.200-10.88.9.220")
        self.first = self.members[0]

    def ask(self, line: str, code: int | None = 0, says: str = "") -> str:
        """Runs a shell command on the first member. A code of None stands for any failure."""
        settings = [f"PATH={BIN}:/usr/bin", f"COLLECTIVE_SOCKET={self.first.programs.socket}"]
        command = ["ip", "netns", "exec", self.first.namespace, "env", *settings, "sh", "-ec", line]
        done = subprocess.run(command, cwd=self.lab.dir, stdin=subprocess.DEVNULL, capture_output=True, text=True, check=False)
        output = done.stdout + done.stderr
        expect(line, done.returncode != 0 if code is None else done.returncode == code, f"{done.returncode}: {output}")
        expect(f"{line} should say {says!r}", says in output, output)
        return output

    def value(self, node: Machine, attribute: str) -> str:
        return "".join(self.first.collective("attrib", node.name, attribute).split(": ", 2)[2:]).strip()

    def define(self, *nodes: Machine, moves: bool = True) -> None:
        for node in nodes:
            method = "redfish" if node.kind == "redfish" else "ipmi"
            login = f"bmc={node.old} bmcuser={USER} bmcpass={PASSWORD} hardwaremanagement.method={method}"
            placement = "collective.manager=mgt3 collective.managercandidates=mgt2,mgt3"
            self.ask(f"collective node define {node.name} {login} {placement}")
            if moves:
                self.ask(f"collective attrib {node.name} net.bmc.ipv4_address={node.new}")
            if method == "redfish":
                self.trust(node)
            self.is_reachable(node)

    def trust(self, node: Machine) -> None:
        command = ["run", node.name, "certificate"]
        (self.lab.dir / node.name / "pin").write_text(until("it has a manager", lambda: self.first.collective(*command, check=False)))
        self.ask(f"collective node import -y - <{node.name}/pin")

    def is_reachable(self, node: Machine) -> None:
        until(f"{node.label} is reachable", lambda: ": on" in self.first.collective("power", node.name, check=False), 120)

    def has_moved(self, node: Machine) -> None:
        until(f"{node.label} has moved", lambda: self.value(node, "bmc") == node.new and not self.value(node, PENDING))
        expect(f"the addresses of {node.label}", node.addresses() == [f"{node.new}/16"], node.addresses())
        self.ask(f"collective bmcnetwork {node.name} --apply", says="static (unchanged)")

    def guide(self) -> None:
        """Runs the commands of the guide, with its addresses in the network of the lab."""
        bmcs = [FactoryBmc(self.lab, number) for number in range(1, 4)]
        until("all BMCs have addresses", lambda: all(bmc.address() for bmc in bmcs))
        text = GUIDE.read_text().replace("10.0.1.", "10.88.9.").replace("/24,", "/16,")
        text = text.replace("ADMIN,FACTORY-PASSWORD", f"{USER},{PASSWORD}")
        output = ""
        for language, block in re.findall(r"^```(\w+)\n(.*?)^```", text, re.MULTILINE | re.DOTALL):
            if language == "csv":
                (self.lab.dir / "rack1.csv").write_text(block)
            elif language == "sh":
                output = self.ask(block)
            else:
                expect(f"the guide shows {block}", set(block.splitlines()) <= set(output.splitlines()), output)
        found = [(bmc.address(), (bmc.home / "source").read_text().strip()) for bmc in bmcs]
        expect("the BMCs", found == [(f"10.88.9.{number}", "static") for number in (1, 2, 53)], found)
        expect("the passwords", PASSWORD not in self.ask("collective attrib rack1 bmcpass --reveal"))
        self.ask("collective power rack1")

    def keep_and_move(self) -> None:
        nodes = [Machine(self.lab, kind) for kind in ("sim", "ipmi", "redfish")]
        names = ",".join(node.name for node in nodes)
        self.define(*nodes, moves=False)
        self.ask(f"collective bmcnetwork {names}", says="DHCP; should be 10.88.1.")
        self.ask(f"collective bmcnetwork {names} --apply --dry-run", says="would change")
        self.ask(f"collective bmcnetwork {names} --apply")
        expect("all conform", "should be" not in self.ask(f"collective bmcnetwork {names}"))
        self.ask(f"collective node export {names} >before.yaml; mkdir links; collective gen links links")

        for node in nodes:
            self.ask(f"links/nodeconfig {node.name} bmc.ipv4_address={node.new}/16")
            self.has_moved(node)
            self.ask(f"links/nodeconfig {node.name} bmc", says=f"{node.name}: bmc.ipv4_address: {node.new}/16")
        self.ask("collective node import -y before.yaml || true; collective attrib undo || true")
        for node in nodes:
            expect("bmc after an import and an undo", self.value(node, "bmc") == node.new, self.value(node, "bmc"))

    def refusals(self) -> None:
        sim, redfish, other = (Machine(self.lab, kind) for kind in ("sim", "redfish", "redfish"))
        self.define(sim, redfish, other)
        for number, rule in ((1, "udp dport 9"), (2, "meta nfproto ipv4")):
            device = Host(self.lab, f"device{number}")
            device.connect(f"10.88.3.{number}/16")
            device.drop(rule)
        self.members[2].ip("address add 10.89.0.3/24 dev eth0")
        for node, settings, reason in (
            (sim, "ipv4_address=10.88.3.1", "another device answers"),
            (redfish, "ipv4_address=10.88.3.2", "another device answers"),
            (redfish, "ipv4_address=10.88.0.3", "another device answers"),
            (redfish, f"ipv4_address={sim.old}", f"is an address of {sim.name}"),
            (redfish, "ipv4_address=10.90.0.5/24 net.bmc.ipv4_gateway=10.90.0.1", "no route"),
            (sim, "ipv4_address=10.89.0.5/24 net.bmc.ipv4_gateway=0.0.0.0", "--anyway"),
            (other, "vlan_id=7", "--anyway"),
        ):
            self.ask(f"collective attrib {node.name} net.bmc.{settings}")
            for option in ("--dry-run", ""):
                self.ask(f"collective bmcnetwork {node.name} --apply {option}", None, reason)
            expect(f"{node.label} is unchanged", node.addresses() == [f"{node.old}/16"] and not self.value(node, PENDING))

        # The first failure stops the others.
        late = Machine(self.lab, "sim")
        self.define(late)
        self.ask(f"collective bmcnetwork {redfish.name},{late.name} --apply", None)
        expect("the second node is unchanged", late.addresses() == [f"{late.old}/16"])
        self.ask(f"collective bmcnetwork {sim.name} --apply --anyway", says="10.89.0.5/24, static")
        self.is_reachable(sim)

    def vlan(self) -> None:
        node = Machine(self.lab, "redfish")
        self.define(node)
        self.lab.switch.run(SUPPORT / "network", "switch", "vlan7")
        node.connect("169.254.0.1/16", "vlan7", "eth7")
        node.ip("address flush dev eth7")
        for number, member in enumerate(self.members, 1):
            member.connect(f"10.87.0.{number}/24", "vlan7", "eth7")
        self.ask(f"collective attrib {node.name} net.bmc.vlan_id=7 net.bmc.ipv4_address=10.87.0.9/24 net.bmc.ipv4_gateway=0.0.0.0")
        self.ask(f"collective bmcnetwork {node.name} --apply --anyway", says="10.87.0.9/24, VLAN 7, static")
        self.is_reachable(node)
        self.ask(f"collective attrib {node.name} net.bmc.vlan_id=0 net.bmc.ipv4_address={node.new}/16")
        self.ask(f"collective bmcnetwork {node.name} --apply --anyway")
        self.has_moved(node)

    def faulty_bmcs(self) -> None:
        faults = [(kind, fault) for kind in ("ipmi", "redfish") for fault in ("mute", "late", "never", "reject")]
        nodes = {Machine(self.lab, kind, fault): fault for kind, fault in [*faults, ("redfish", "rekey")]}
        self.define(*nodes)

        def move(node: Machine) -> None:
            command = f"collective bmcnetwork {node.name} --apply"
            match nodes[node]:
                case "reject":
                    self.ask(command, None, node.old)
                    expect("nothing is pending", not self.value(node, PENDING))
                    self.is_reachable(node)
                    return
                case "never":
                    self.ask(command, None, "the change is pending")
                    self.is_reachable(node)
                    self.ask("collective status || true", says="network settings is unfinished")
                    node.set_fault("")
                case "rekey":
                    self.ask(command, None, "certificate | collective node import")
                    self.trust(node)
                    self.is_reachable(node)
                case _:
                    self.ask(command)
            self.has_moved(node)

        with ThreadPoolExecutor(len(nodes)) as pool:
            list(pool.map(move, nodes))

    def kill(self) -> None:
        """Holds each of many BMCs at another step of its change, and then kills their manager."""
        mocks = [Machine(self.lab, "ipmi", str(step)) for step in range(1, 8)] + [Machine(self.lab, "redfish", "1")]
        sims = {Machine(self.lab, "sim"): packets for packets in range(15, 41)}
        nodes = [*mocks, *sims]
        self.define(*nodes)
        for sim, packets in sims.items():
            sim.drop(f"udp dport 623 numgen inc mod 100000 >= {packets} counter")
        command = self.first.programs.client_command
        clients = {node: self.first.spawn("client", *command("bmcnetwork", node.name, "--apply")) for node in nodes}
        until("the mocks are held", lambda: all((node.home / "held").exists() for node in mocks))
        for sim in sims:
            until(f"{sim.label} is held", lambda sim=sim: clients[sim].poll() == 0 or "packets 0 " not in sim.run("nft", "list ruleset"))
        stop(self.members[2].daemon)
        began = time.monotonic()
        pending = [node for node in nodes if self.value(node, PENDING)]
        expect("the changes are pending", len(pending) > len(mocks), [node.label for node in pending])
        for node in mocks:
            node.set_fault("")
        for sim in sims:
            sim.run("nft", "flush ruleset")

        with ThreadPoolExecutor(8) as pool:
            list(pool.map(self.is_reachable, nodes))
            list(pool.map(self.has_moved, pending))
        print(f"{len(pending)} of {len(nodes)} changes were pending, and completed after {time.monotonic() - began:.0f} s")
        for client in clients.values():
            stop(client)


def main() -> None:
    with Lab() as lab:
        trial = Trial(lab)
        for step in (trial.guide, trial.keep_and_move, trial.refusals, trial.vlan, trial.faulty_bmcs, trial.kill):
            if step.__name__ in sys.argv[1:] or len(sys.argv) == 1:
                step()
                print(f"ok: {step.__name__}", flush=True)


if __name__ == "__main__":
    main()
