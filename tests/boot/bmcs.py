"""Simulated BMCs, each in a network namespace on the members' bridge."""

from pathlib import Path

from network import Host, Lab, until

USER = "labadmin"
PASSWORD = "factory-4711"
# The header of an RMCP packet that carries IPMI.
RMCP_IPMI = bytes([6, 0, 255, 7])

# ipmi_sim calls it with `get NAME` or `set NAME VALUE`.
CHASSIS = """#!/bin/sh
cd "$(dirname "$0")"
case $1 in
get) echo "$2:$(cat "$2")" ;;
set) echo "$3" >"$2"; echo "$2 $3" >>calls ;;
esac
"""
# ipmi_sim calls it with `get NAME...`, or with `set NAME VALUE...` at the commit.
LAN = """#!/bin/sh
cd "$(dirname "$0")"
address=$(ip -4 -br address show eth0 | awk '{print $3}')
length=${address#*/} address=${address%/*} action=$1
shift
if [ "$action" = get ]; then
    mask=$((0xffffffff << (32 - length)))
    for name; do
        case $name in
        ip_addr) echo "$name:$address" ;;
        ip_addr_src) echo "$name:$(cat source)" ;;
        mac_addr) echo "$name:$(cat /sys/class/net/eth0/address)" ;;
        subnet_mask) echo "$name:$((mask >> 24 & 255)).$((mask >> 16 & 255)).$((mask >> 8 & 255)).$((mask & 255))" ;;
        default_gw_ip_addr) echo "$name:$(cat gateway)" ;;
        *_mac_addr) echo "$name:00:00:00:00:00:00" ;;
        *) echo "$name:0.0.0.0" ;;
        esac
    done
elif [ "$action" = set ]; then
    while [ $# -gt 1 ]; do
        case $1 in
        ip_addr) address=$2 ;;
        ip_addr_src) echo "$2" >source ;;
        subnet_mask) length=$2 ;;
        default_gw_ip_addr) echo "$2" >gateway ;;
        esac
        shift 2
    done
    ip -4 address flush dev eth0
    ip address add "$address/$length" dev eth0
fi
"""


def write_ipmi_settings(home: Path, address: str) -> list[str | Path]:
    """Writes the files of a BMC whose machine is on, and returns the command that simulates it."""
    files = {
        "settings": f'name "bmc"\nset_working_mc 0x20\nstartlan 1\naddr {address} 623\npriv_limit admin\n'
        f'allowed_auths_admin md5\nguid {1:032x}\nlan_config_program "{home}/lan"\nendlan\n'
        f'chassis_control "{home}/chassis"\n'
        f'user 2 true "{USER}" "{PASSWORD}" admin 10 md5\n',
        "commands": "mc_setbmc 0x20\nmc_add 0x20 0 no-device-sdrs 1 2 0x34 0x9f 0 0\nmc_enable 0x20\n",
        "chassis": CHASSIS,
        "lan": LAN,
        "source": "dhcp",
        "gateway": "0.0.0.0",
        "power": "1",
        "boot": "default",
        "calls": "",
    }
    for name, text in files.items():
        (home / name).write_text(text)
    for script in ("chassis", "lan"):
        (home / script).chmod(0o755)
    return ["ipmi_sim", "-n", "-c", home / "settings", "-f", home / "commands", "-s", home]


class Bmc(Host):
    """A host with its own directory."""

    def __init__(self, lab: Lab, name: str, address: str) -> None:
        super().__init__(lab, name)
        self.connect(f"{address}/16")
        self.mac = self.run("cat", "/sys/class/net/eth0/address").strip()
        self.home = lab.dir / name
        self.home.mkdir()


class IpmiBmc(Bmc):
    """OpenIPMI's simulator."""

    def __init__(self, lab: Lab, address: str) -> None:
        super().__init__(lab, "ipmi", address)
        self.spawn("sim", *write_ipmi_settings(self.home, address))
        until("ipmi_sim listens", lambda: ":623" in self.run("ss", "-lun"))

    def has_started_machine(self) -> bool:
        return bool({"power 1", "reset 1"} & set((self.home / "calls").read_text().splitlines()))


class FactoryBmc(IpmiBmc):
    """A BMC that asks for its address by DHCP, on a port of a switch that adds option 82."""

    def __init__(self, lab: Lab, number: int) -> None:
        Bmc.__init__(self, lab, f"bmc{number}", "169.254.0.1")
        self.ip("address flush dev eth0")
        self.spawn("sim", *write_ipmi_settings(self.home, "0.0.0.0"))
        script = self.home / "on-lease"
        script.write_text(
            f"#!/bin/sh\ngrep -q dhcp {self.home}/source || exit 0\nip -4 address flush dev eth0\n"
            '[ -z "$ip" ] || ip address add "$ip/$mask" dev eth0\n'
        )
        script.chmod(0o755)
        port = f"swp{number}".encode()
        option = bytes([1, len(port)]) + port + b"\x02\x03oob"
        self.spawn("dhcp", "busybox", "udhcpc", "-f", "-i", "eth0", "-A", "3", "-s", script, "-x", f"82:{option.hex()}")

    def address(self) -> str:
        return "".join(self.run("ip", "-4", "-br", "address", "show", "eth0").split()[2:]).split("/")[0]


class RedfishBmc(Bmc):
    """The emulator of sushy-tools, with one system."""

    def __init__(self, lab: Lab, address: str) -> None:
        super().__init__(lab, "redfish", address)
        key, certificate, config = self.home / "key", self.home / "certificate", self.home / "config"
        request = "req -x509 -newkey rsa:2048 -nodes -subj /CN=bmc"
        self.run("openssl", *request.split(), "-keyout", key, "-out", certificate)
        config.write_text(f"SUSHY_EMULATOR_STATE_DIR = '{self.home}'\n")
        options = f"--fake -i {address} -p 443 --config {config} --ssl-key {key} --ssl-certificate {certificate}"
        self.spawn("sushy", "sushy-emulator", *options.split())
        until("sushy-tools responds", lambda: self.curl("-k", f"https://{address}/redfish/v1/"))
