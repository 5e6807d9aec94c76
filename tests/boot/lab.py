#!/usr/bin/env python3
"""Boots virtual machines from real members, in network namespaces: lab.py SCENARIO...

bios      SeaBIOS gets the installer once, and its disk afterwards, while all members answer
uefi      the same with OVMF's own PXE client, which loads iPXE through TFTP
failover  the serving member is killed between the script and the download
relay     the machine is behind isc-dhcp-relay
discovery five commands lead from a delivery list without MAC addresses of NICs to the installer, behind the relay
scan      a scan of 4,096 addresses finds ipmi_sim and sushy-tools within 60 s, and sends no credentials
pool      twenty BMCs without addresses get new passwords and power control in four commands; a full pool is reported
proxy     dnsmasq assigns the address, and the members act as proxy DHCP servers
media     the machine boots the CD image of `deploy --media`, and nobody answers DHCP
media-uefi  the same with OVMF; it needs an ipxe.iso of 2021 or later in /etc/collective/loaders
stale     a finished, locked machine boots BOOTS times (20) beside a partitioned and a stopped member that have it armed
debian    the example profile debian12 installs Debian, which boots from its disk and accepts `collective shell`

Run it as root; BIN is the directory of the programs (target/release), and DEBIAN that of the installer's linux and initrd.gz.
The exit code is 69 if a tool is missing.
"""

import os
import re
import shutil
import subprocess
import sys
import time
from collections.abc import Callable
from functools import partial
from pathlib import Path

sys.dont_write_bytecode = True
from bmcs import PASSWORD, RMCP_IPMI, USER, FactoryBmc, IpmiBmc, RedfishBmc
from mirror import require_installer_packages, serve_mirror
from network import NETWORK, SUPPORT, Failure, Host, Lab, Member, stop, until

MAC = "52:54:00:00:58:01"
ADDRESS = "10.88.1.1"
OVMF = Path("/usr/share/ovmf/OVMF.fd")
DEBIAN = Path(os.environ.get("DEBIAN", "/usr/lib/debian-installer/images/12/amd64/text/debian-installer/amd64"))
EXAMPLES = Path(__file__).resolve().parents[2] / "packaging/examples/profiles"

# It downloads as the example profiles do. iPXE cannot send a report, so the lab sends that with the ticket it prints.
INSTALLER = """#!ipxe
echo INSTALLER ${hostname} ${netX/ip} {{ server }} {{ self_path }} end
sleep {{ node.custom.pause | default(0) }}
{% for server in servers %}
imgfetch --timeout 20000 {{ server }}{{ files.linux }} && imgfetch {{ server }}{{ self_path }}/answers && goto loaded ||
{% endfor %}
exit 1
:loaded
echo LOADED
sleep 600
"""
# Prints the text that follows it through the BIOS, and halts.
BOOT_SECTOR = bytes.fromhex("31c08ed8be157cac84c07406b40ecd10ebf5f4ebfd") + b"\r\nBOOTED FROM DISK\r\n\0"


class Machine:
    """A virtual machine that tries the network first, and then its disk."""

    def __init__(self, lab: Lab, bridge: str = "br0", is_uefi: bool = False, memory_mb: int = 128) -> None:
        self.lab, self.is_uefi, self.memory_mb = lab, is_uefi, memory_mb
        self.process: subprocess.Popen[bytes] | None = None
        self.cd: Path | None = None
        self.log = lab.dir / "console.log"
        lab.switch.ip("tuntap add tap0 mode tap", f"link set tap0 master {bridge} up")
        (lab.dir / "disk").write_bytes(BOOT_SECTOR.ljust(510, b"\0") + b"\x55\xaa")
        os.truncate(lab.dir / "disk", 8 << 30)

    def power_off(self) -> None:
        if self.process:
            stop(self.process)

    def power_cycle(self) -> None:
        self.power_off()
        self.log.write_text("")
        options = (
            f"-accel tcg -m {self.memory_mb} -machine graphics=off -nodefaults -display none -serial file:{self.log} "
            f"-drive file={self.lab.dir}/disk,format=raw,cache=unsafe,if=none,id=d -device ide-hd,drive=d,bootindex=2 "
            f"-netdev tap,id=n,ifname=tap0,script=no,downscript=no -device virtio-net-pci,netdev=n,mac={MAC},bootindex=1"
        )
        # Without the card's ROM, which is iPXE already, the firmware has to load it.
        options += f",romfile= -bios {OVMF}" if self.is_uefi else ""
        if self.cd:
            options += f" -drive file={self.cd},media=cdrom,if=none,id=c -device ide-cd,bus=ide.1,drive=c,bootindex=0"
        self.process = self.lab.switch.spawn("qemu", "qemu-system-x86_64", *options.split())

    def console(self) -> str:
        return re.sub(r"\x1b\[[0-9;?=]*[A-Za-z]|[\r\n]", "", self.log.read_text(errors="replace"))

    def prints(self, pattern: str) -> re.Match[str]:
        return until(f"the console shows {pattern}", lambda: re.search(pattern, self.console()))

    def boots_no_installer(self) -> None:
        self.power_cycle()
        # OVMF cannot run the boot sector, and says so.
        if self.prints("INSTALLER|BOOTED FROM DISK|QEMU HARDDISK")[0] == "INSTALLER":
            raise Failure("a finished machine got the installer")
        self.power_off()


def write_profile(lab: Lab) -> Path:
    profile = lab.dir / "tiny"
    profile.mkdir()
    (profile / "profile.toml").write_text('kind = "install"\nfiles.linux.path = "vmlinuz"\n')
    (profile / "vmlinuz").write_bytes(os.urandom(1 << 20))
    (profile / "boot.ipxe").write_text(INSTALLER)
    (profile / "answers").write_text("{{ node.name }}\n")
    return profile


def deploy(lab: Lab, member: Member, *attributes: str) -> None:
    member.collective("node", "define", "n1", f"net.hwaddr={MAC}", "deployment.lock=autolock", *attributes)
    member.collective("os", "add", write_profile(lab))
    member.collective("deploy", "n1", "tiny", "--prepare")


def start_installer(machine: Machine, address: str) -> tuple[str, str]:
    """Returns the URL of the serving member, and the path with the ticket."""
    machine.power_cycle()
    found = machine.prints(r"INSTALLER \S* (\S+) (\S+) (\S+) end")
    if found[1] != address:
        raise Failure(f"the machine has the address {found[1]}, not {address}")
    return found[2], found[3]


def finish(lab: Lab, machine: Machine, member: Member, self_path: str) -> None:
    machine.prints("LOADED")
    machine.power_off()
    until("done is stored", lambda: lab.switch.curl("--data-binary", "done", f"{member.url}{self_path}/state"))
    member.collective("deploy", "n1", "--wait")
    machine.boots_no_installer()


def install(lab: Lab, is_uefi: bool) -> None:
    members = lab.start_members(3)
    deploy(lab, members[0], f"net.ipv4_address={ADDRESS}")
    machine = Machine(lab, is_uefi=is_uefi)
    finish(lab, machine, members[1], start_installer(machine, ADDRESS)[1])


def failover(lab: Lab) -> None:
    members = lab.start_members(3)
    deploy(lab, members[0], f"net.ipv4_address={ADDRESS}", "custom.pause=10")
    machine = Machine(lab)
    url, self_path = start_installer(machine, ADDRESS)
    serving = next(member for member in members if member.url == url)
    stop(serving.service)
    stop(serving.daemon)
    serving.ip("link set eth0 down")
    if "LOADED" in machine.console():
        raise Failure("the member was killed too late")
    members.remove(serving)
    finish(lab, machine, members[0], self_path)


def start_relayed_members(lab: Lab) -> list[Member]:
    """Starts three members, and a router with a DHCP relay to the bridge br1."""
    members = lab.start_members(3, f"{NETWORK}, 10.89.0.0/24")
    lab.switch.run(SUPPORT / "network", "switch", "br1")
    router = Host(lab, "router")
    router.connect("10.88.0.254/16")
    router.connect("10.89.0.254/24", "br1", "eth1")
    router.run("sh", "-c", "echo 1 >/proc/sys/net/ipv4/ip_forward")
    for member in members:
        member.ip("route add 10.89.0.0/24 via 10.88.0.254")
    # A virtual interface leaves checksums unfinished, and the relay's raw socket would drop such replies.
    for member in members:
        member.run("ethtool", "-K", "eth0", "tx", "off")
    router.spawn(
        "relay", "dhcrelay", "-d", "-a", "--no-pid", "-id", "eth1", "-iu", "eth0", *(it.address for it in members)
    )
    return members


def relay(lab: Lab) -> None:
    members = start_relayed_members(lab)
    deploy(lab, members[0], "net.ipv4_address=10.89.0.1/24", "net.ipv4_gateway=10.89.0.254")
    machine = Machine(lab, "br1")
    finish(lab, machine, members[1], start_installer(machine, "10.89.0.1")[1])


def discovery(lab: Lab) -> None:
    first, second, third = start_relayed_members(lab)
    bmc = IpmiBmc(lab, "10.88.3.17")
    delivery = lab.dir / "delivery.csv"
    delivery.write_text(
        "Name,BMC MAC,Switch,Switch port,IP,Gateway,BMC user,BMC password\n"
        f"n1,{bmc.mac},10.89.0.254,eth1,10.89.0.1/24,10.89.0.254,{USER},{PASSWORD}\n"
    )
    machine = Machine(lab, "br1")
    machine.power_cycle()
    until("the NIC is seen", lambda: MAC in first.collective("discover"))

    first.collective("node", "import", delivery)
    second.collective("discover", "scan", "10.88.3.0/24")
    third.collective("discover", "adopt", "--new-password")
    first.collective("os", "add", write_profile(lab))
    first.collective("deploy", "n1", "tiny")

    until("the BMC starts the machine", bmc.has_started_machine)
    finish(lab, machine, second, start_installer(machine, "10.89.0.1")[1])


def scan(lab: Lab) -> None:
    member = lab.start_members(3)[0]
    bmcs = [IpmiBmc(lab, "10.88.3.17"), RedfishBmc(lab, "10.88.15.200")]
    for number, bmc in enumerate(bmcs):
        member.collective(
            "node", "define", f"n{number}", f"net.bmc.hwaddr={bmc.mac}", f"bmcuser={USER}", f"bmcpass={PASSWORD}"
        )
    capture = lab.dir / "scan.pcap"
    bmcs[0].spawn("tcpdump", "tcpdump", "-Z", "root", "--immediate-mode", "-U", "-w", capture, "-i", "eth0", "udp")
    until("tcpdump listens", lambda: "listening" in (lab.dir / f"{bmcs[0].name}-tcpdump.log").read_text())
    began = time.monotonic()
    found = member.collective("discover", "scan", "10.88.0.0/20")
    seconds = time.monotonic() - began
    print(f"{found}4,096 addresses in {seconds:.0f} s")
    if seconds > 60 or found.count("(by MAC)") != len(bmcs):
        raise Failure("the scan is slow or incomplete")
    if RMCP_IPMI not in capture.read_bytes() or USER.encode() in capture.read_bytes():
        raise Failure("the capture lacks the probe, or has the user name")
    # A login sends the user name in the clear, so the capture would have shown one.
    member.collective("discover", "adopt")
    until("the capture shows the login", lambda: USER.encode() in capture.read_bytes(), 10)
    member.collective("power", "n[0-1]")


def pool(lab: Lab) -> None:
    first, second, third = lab.start_members(3, pool="10.88.9.1-10.88.9.20")
    bmcs = [FactoryBmc(lab, number) for number in range(1, 21)]
    until("all BMCs have addresses", lambda: all(bmc.address() for bmc in bmcs))
    if len({bmc.address() for bmc in bmcs}) != len(bmcs):
        raise Failure("two BMCs have the same address")
    late = FactoryBmc(lab, 21)
    until("the pool is full", lambda: first.metric("boot_full_pools"))
    rows = "".join(f"n{number},10.88.8.{number},oob,swp{number},{USER},{PASSWORD}\n" for number in range(1, 21))
    (lab.dir / "delivery.csv").write_text("Name,BMC,net.bmc.switch,net.bmc.switchport,BMC user,BMC password\n" + rows)

    first.collective("node", "import", lab.dir / "delivery.csv")
    second.collective("discover", "scan", "10.88.9.0/27")
    third.collective("discover", "adopt", "--new-password")
    first.collective("power", "n[1-20]", "reset")

    if [bmc.address() for bmc in bmcs] != [f"10.88.8.{number}" for number in range(1, 21)]:
        raise Failure("the BMCs do not have their final addresses")
    if not all(bmc.has_started_machine() for bmc in bmcs) or PASSWORD in first.collective("attrib", "n1", "--reveal"):
        raise Failure("a BMC has missed the command, or has its factory password")
    if late.address():
        raise Failure("a BMC got an address that is reserved for another one")


def proxy(lab: Lab) -> None:
    members = lab.start_members(3)
    options = "-k -C /dev/null --port=0 --user=root --pid-file= --leasefile-ro --log-facility=- --no-ping"
    lab.switch.spawn("dnsmasq", "dnsmasq", *options.split(), "--dhcp-range=10.88.2.7,10.88.2.7")
    deploy(lab, members[0], "net.ipv4_method=dhcp")
    machine = Machine(lab, is_uefi=True)
    finish(lab, machine, members[1], start_installer(machine, "10.88.2.7")[1])


def media(lab: Lab, is_uefi: bool) -> None:
    members = lab.start_members(3)
    for member in members:
        member.drop("udp dport 67")
    deploy(lab, members[0], f"net.ipv4_address={ADDRESS}")
    machine = Machine(lab, is_uefi=is_uefi)
    machine.cd = lab.dir / "n1.iso"
    lab.switch.curl("-o", str(machine.cd), f"{members[0].url}/media/n1.iso")
    self_path = start_installer(machine, ADDRESS)[1]
    machine.prints("LOADED")
    until("done is stored", lambda: lab.switch.curl("--data-binary", "done", f"{members[1].url}{self_path}/state"))
    machine.power_cycle()
    machine.prints("n1 has nothing to boot")


def stale(lab: Lab) -> None:
    *healthy, partitioned, stopped = lab.start_members(5)
    deploy(lab, healthy[0], f"net.ipv4_address={ADDRESS}")
    machine = Machine(lab)
    _, self_path = start_installer(machine, ADDRESS)
    machine.prints("LOADED")
    partitioned.drop("udp dport 7461")
    stop(stopped.daemon)
    finish(lab, machine, healthy[0], self_path)
    if "installing" not in partitioned.collective("deploy", "n1"):
        raise Failure("the partitioned member is not behind")
    # Only the two that are behind answer DHCP. For the last boot, the machine reaches no other member at all.
    for member in healthy:
        member.drop("udp dport 67")
    for _ in range(int(os.environ.get("BOOTS", "20")) - 1):
        machine.boots_no_installer()
    for member in healthy:
        stop(member.service)
    machine.boots_no_installer()


def debian(lab: Lab) -> None:
    require_installer_packages()
    first, *others = lab.start_members(3)
    serve_mirror(lab.switch)
    attributes = [
        f"net.hwaddr={MAC}",
        f"net.ipv4_address={ADDRESS}",
        "net.ipv4_gateway=10.88.0.250",
        "dns.servers=10.88.0.250",
        "custom.mirror=10.88.0.250",
        "deployment.storage=sda",
        # The lab has no time server and no mirror of security updates.
        "custom.kernelargs=console=ttyS0 clock-setup/ntp=false apt-setup/services-select= recommends=false",
    ]
    first.collective("node", "define", "n1", *attributes)
    first.collective(
        "os", "add", EXAMPLES / "debian12", f"--file=linux={DEBIAN}/linux", f"--file=initrd={DEBIAN}/initrd.gz"
    )
    first.collective("deploy", "n1", "debian12", "--prepare")
    machine = Machine(lab, memory_mb=1024)
    machine.power_cycle()
    until("the installer reports", lambda: "preseed loaded" in first.collective("deploy", "n1"), 1800)
    first.collective("deploy", "n1", "--wait", "--timeout", "2h")
    until("Debian boots from its disk", lambda: "login:" in machine.console(), 1800)
    for member in [first, *others]:
        first.collective("move", "n1", "--to", member.name)
        until(f"{member.name} logs in", partial(runs_debian, member))


def runs_debian(member: Member) -> bool:
    return "n1: ID=debian" in member.collective("shell", "n1", "cat /etc/os-release", check=False)


# Each scenario, and the programs and files that it needs beside those that all need.
SCENARIOS: dict[str, tuple[Callable[[Lab], None], list[str | Path]]] = {
    "bios": (lambda lab: install(lab, is_uefi=False), []),
    "uefi": (lambda lab: install(lab, is_uefi=True), [OVMF, Path("/usr/lib/ipxe")]),
    "failover": (failover, []),
    "relay": (relay, ["dhcrelay", "ethtool"]),
    "discovery": (discovery, ["dhcrelay", "ethtool", "ipmi_sim"]),
    "scan": (scan, ["ipmi_sim", "sushy-emulator", "openssl", "tcpdump"]),
    "pool": (pool, ["ipmi_sim", "busybox"]),
    "proxy": (proxy, ["dnsmasq", OVMF, Path("/usr/lib/ipxe")]),
    "media": (lambda lab: media(lab, is_uefi=False), ["nft", Path("/usr/lib/ipxe/ipxe.iso")]),
    "media-uefi": (lambda lab: media(lab, is_uefi=True), ["nft", OVMF, Path("/etc/collective/loaders/ipxe.iso")]),
    "stale": (stale, ["nft"]),
    "debian": (debian, [DEBIAN]),
}


def main(names: list[str]) -> int:
    if not names or not set(names) <= set(SCENARIOS):
        print(__doc__)
        return 64
    needed = ["ip", "curl", "qemu-system-x86_64", *(need for name in names for need in SCENARIOS[name][1])]
    missing = [need for need in needed if not (need.exists() if isinstance(need, Path) else shutil.which(need))]
    if missing or os.geteuid():
        print("lab.py needs root, and:", *missing)
        return 69
    for name in names:
        began = time.monotonic()
        try:
            with Lab() as lab:
                SCENARIOS[name][0](lab)
        except Failure as failure:
            print(f"{name}: FAILED: {failure}")
            return 1
        print(f"{name}: ok, {time.monotonic() - began:.0f} s", flush=True)
    return 0


if __name__ == "__main__":
    sys.exit(main(sys.argv[1:]))
