#!/usr/bin/env python3
"""Sends each kind of request to Confluent's API, also with rights for one rack and after a failover.

    BIN=target/release tests/system/confluent_api.py [CONFLUENT]        as root, with ipmi_sim

CONFLUENT is the absolute path of a checkout of Confluent 3.15. With it, Confluent's own programs are tried too.
"""

import json
import shlex
import sys
from pathlib import Path
from typing import Any

from confluent_lab import Message, SocketClient, http_request, socket_of, start_members
from members import Daemon
from sandbox import attempt, enter, run, spawn, wait_until, write

TENANT = 61_001
CPU_TEMPERATURES = {1: 50, 2: 51, 3: 95, 4: 85}
# A node's power state and boot device are files in the directory of its BMC.
CHASSIS = """#!/bin/sh
cd "$(dirname "$0")"
if [ "$1" = get ]; then echo "$2:$(cat "$2")"; elif [ "$2" = shutdown ]; then echo 0 >power; else echo "$3" >"$2"; fi
"""
LAN = """name "bmc"
set_working_mc 0x20
startlan 1
addr 127.0.8.{number} 623
priv_limit admin
allowed_auths_admin md5
guid 0123456789abcdef0123456789abcde{number}
endlan
chassis_control "{chassis}"
user 2 true "admin" "hush" admin 30 md5
"""


def sensor_commands(number: int, name: str, kind: int, unit: int, value: int) -> str:
    """Returns the commands of ipmi_sim for a full sensor record (IPMI 43.1) with the upper thresholds 80, 90 and 105."""
    record = bytearray(48)
    record[2:4] = 0x51, 1
    record[4:14] = 43 + len(name), 0x20, 0, number, 7, 1, 0x7F, 0x68, kind, 1
    record[14:20] = b"\xff\x7f" * 3
    record[21], record[24], record[34] = unit, 1, 0xFF
    record[36:39] = 105, 90, 80
    record[47] = 0xC0 | len(name)
    sensor = f"0x20 0 {number}"
    return f"""main_sdr_add 0x20 {" ".join(map(hex, record + name.encode()))}
sensor_add {sensor} {kind} 1
sensor_set_event_support {sensor} enable scanning per-state {" ".join(["1" * 15] * 4)}
sensor_set_threshold {sensor} settable 111111 105 90 80 0 0 0
sensor_set_value {sensor} {value} 1
"""


def start_bmc(number: int) -> None:
    chassis = write(f"bmc{number}/chassis", CHASSIS, 0o755)
    write(f"bmc{number}/power", "1")
    write(f"bmc{number}/boot", "none")
    sensors = [("Inlet Temp", 1, 1, 20), ("CPU Temp", 1, 1, CPU_TEMPERATURES[number]), ("Fan 1", 4, 18, 40), ("Sys Power", 3, 6, 75)]
    commands = "".join(sensor_commands(index, *sensor) for index, sensor in enumerate(sensors, 1))
    controller = "mc_setbmc 0x20\nmc_add 0x20 0 no-device-sdrs 1 2 0x34 0x9f 0 0\nsel_enable 0x20 99 0x0a\n"
    emulation = write(f"bmc{number}/emulation", f"{controller}{commands}mc_enable 0x20\n")
    lan = write(f"bmc{number}/lan", LAN.format(number=number, chassis=chassis))
    spawn(f"bmc{number}", f"ipmi_sim -n -c {lan} -f {emulation} -s {chassis.parent}")


def define_nodes() -> None:
    run("collective group define compute 'bmc=127.0.8.{n1}' hardwaremanagement.method=ipmi bmcuser=admin bmcpass=hush")
    run("collective group define rack1 custom.labels.rack=one && collective group define rack2 custom.labels.rack=two")
    run("collective node define n[1-2] groups=rack1,compute && collective node define n[3-4] groups=rack2,compute")
    run("collective node define dead groups=rack2 bmc=127.0.8.9 hardwaremanagement.method=redfish bmcuser=a bmcpass=hush")
    run("collective group define dynamic noderange=compute,-rack2")
    run(f"collective rights grant {TENANT} switch,edit --nodes rack1")
    run("collective move compute --to mgt3 && collective wait --managed --converged")


def is_on(number: int) -> bool:
    return Path(f"bmc{number}/power").read_text().strip() == "1"


def same(found: Any, expected: Any) -> None:
    assert found == expected, f"\n   found: {found}\nexpected: {expected}"


def items(*names: str) -> list[Message]:
    return [{"item": {"href": name}} for name in names]


def values(**fields: Any) -> Message:
    return {key: {"value": value} for key, value in fields.items()}


def by_node(**messages: Message) -> list[Message]:
    return [{"databynode": {node: message}} for node, message in messages.items()]


def reading(name: str, value: float, units: str = "°C", kind: str = "Temperature") -> Message:
    return {"name": name, "value": value, "units": units, "type": kind, "health": "ok", "states": [], "state_ids": []}


def try_inventory(client: SocketClient) -> None:
    ask = client.request
    same(ask("retrieve", "/"), items("noderange/", "nodes/", "nodegroups/"))
    same(ask("retrieve", "/nodes/"), items("dead/", "n1/", "n2/", "n3/", "n4/"))
    same(ask("retrieve", "/nodegroups/"), items("compute/", "dynamic/", "everything/", "rack1/", "rack2/"))
    same(ask("retrieve", "/nodes/n1/power/"), items("state"))
    managed = [item for name in ("mgt1", "mgt2", "mgt3") for item in ask("retrieve", f"/noderange/n4,dynamic@collective.manager=={name}/nodes/")]
    same(sorted(managed, key=str), items("n1/", "n2/", "n4/"))
    same(ask("retrieve", "/nodegroups/dynamic/attributes/current"), [values(noderange="compute,-rack2")])
    same(ask("retrieve", "/nodegroups/rack1/attributes/current"), [{"custom.labels.rack": {"value": "one"}}, {"nodes": ["n1", "n2"]}])
    address = {"expression": "127.0.8.{n1}", "inheritedfrom": "compute", "value": "127.0.8.3"}
    assert {"hardwaremanagement.manager": address} in ask("retrieve", "/nodes/n3/attributes/current")
    assert by_node(n3={"location.u": {"value": None}})[0] in ask("retrieve", "/noderange/rack2/attributes/all")
    evaluated = ask("create", "/noderange/rack1/attributes/expression", {"expression": "{node}:{n1*2} {bmc}"})
    same(evaluated, by_node(n1={"value": "n1:2 127.0.8.1"}, n2={"value": "n2:4 127.0.8.2"}))
    same(ask("create", "/noderange//abbreviate", {"nodes": ["n3", "n2", "n1"]}), [{"noderange": "rack1,n3"}])

    for _ in range(2):
        same(ask("create", "/nodegroups/", {"name": "all"}), [{"created": "all"}])
        same(ask("create", "/nodes/", {"name": "t1", "groups": ["all"], "bmcpass": "hush", "bmcuser": None}), [{"created": "t1"}])
    same(ask("create", "/noderange/", {"name": "t2-t3", "groups": "all"}), [{"created": "t2"}, {"created": "t3"}])
    assert {"groups": ["everything"]} in ask("update", "/nodes/t1/attributes/current", {"groups": []})
    position = by_node(t3={"location.u": {"expression": "{n1+1}", "value": "4"}})[0]
    assert position in ask("update", "/noderange/t2-t3/attributes/current", {"location.u": "{n1+1}"})
    assert "location.u" not in str(ask("update", "/noderange/t3/attributes/current", {"location.u": None}))
    changed = ask("update", "/nodegroups/all/attributes/current", {"location.row": "C"})
    same(changed, [{"location.row": {"value": "C"}}, {"nodes": ["t2", "t3"]}])
    same(ask("update", "/noderange/t3/attributes/rename", {"rename": "t4"}), by_node(t3=values(rename="t4")))
    same(ask("update", "/nodegroups/all/attributes/rename", {"rename": "old"}), [{"oldname": "all", "newname": "old"}])
    same(ask("update", "/noderange/t4/deployment/lock", {"lock": "locked"}), by_node(t4=values(lock="locked")))
    same(ask("retrieve", "/noderange/t2,t4/deployment/lock"), by_node(t2=values(lock="unlocked"), t4=values(lock="locked")))
    same(ask("delete", "/nodes/t1"), [{"deleted": "t1"}])
    same(ask("delete", "/noderange/t2,t4"), [{"deleted": "t2"}, {"deleted": "t4"}])
    same(ask("delete", "/nodegroups/old"), [{"deleted": "old"}])

    for code, *request in [
        (404, "delete", "/nodes/t1"),
        (404, "retrieve", "/noderange/t1/nodes/"),
        (404, "retrieve", "/noderange/n[1/power/state"),
        (404, "retrieve", "/nodes/n1/inventory/"),
        (400, "update", "/noderange/n1/attributes/current", {"no.such": "1"}),
        (400, "update", "/noderange/n1/attributes/current", {"collective.manager": "mgt9"}),
    ]:
        same([message["errorcode"] for message in ask(*request)], [code])


def try_hardware(client: SocketClient) -> None:
    ask = client.request
    same(ask("update", "/noderange/rack1/power/state", {"state": "off"}), by_node(n1=values(state="off"), n2=values(state="off")))
    same(ask("retrieve", "/noderange/n2-n3/power/state/"), by_node(n2=values(state="off"), n3=values(state="on")))
    booted = ask("update", "/noderange/n1,n3/power/state", {"state": "boot"})
    same(booted, by_node(n1=values(state="on", oldstate="off"), n3=values(state="reset", oldstate="on")))
    same(ask("update", "/nodes/n2/power/state", {"state": "on"}), [values(state="on")])
    dead, alive = ask("retrieve", "/noderange/dead,n1/power/state")
    same((dead["databynode"]["dead"]["errorcode"], alive), (500, by_node(n1=values(state="on"))[0]))

    device = values(nextdevice="network", bootmode="unspecified", persistent=False)
    same(ask("update", "/nodes/n1/boot/nextdevice", {"nextdevice": "network", "bootmode": "uefi", "persistent": False}), [device])
    same(Path("bmc1/boot").read_text().strip(), "pxe")
    # ipmi_sim does not return the device that was set.
    same(ask("retrieve", "/noderange/n1/boot/nextdevice"), by_node(n1=device | values(nextdevice="default")))
    same(ask("update", "/noderange/n1/identify", {"identify": "on"}), by_node(n1=values(identify="on")))

    same(ask("retrieve", "/nodes/n1/health/hardware"), [values(health="ok"), {"sensors": []}])
    warm = reading("CPU Temp", 85) | {"health": "warning", "states": ["upper non-critical threshold"], "state_ids": [0x10104]}
    same(ask("retrieve", "/noderange/n4/health/hardware"), by_node(n4=values(health="warning")) + by_node(n4={"sensors": [warm]}))
    same(ask("retrieve", "/nodes/n1/sensors/hardware/temperature/"), items("all", "cpu_temp", "inlet_temp"))
    inlet, cpu = reading("Inlet Temp", 20), reading("CPU Temp", 50)
    fan, power = reading("Fan 1", 40, "RPM", "Fan"), reading("Sys Power", 75, "W", "Current")
    for path, expected in {
        "all/all": [inlet, cpu, fan, power],
        "temperature/all/": [inlet, cpu],
        "power/all": [power],
        "energy/all": [],
        "all/fan_1": [fan],
        "normalized/inlet_temp": [inlet | {"name": "Inlet Temperature"}],
        "normalized/average_cpu_temp": [cpu | {"name": "Average Processor Temperature"}],
        "normalized/total_power": [power | {"name": "Total Power"}],
    }.items():
        same(ask("retrieve", f"/noderange/n1/sensors/hardware/{path}"), by_node(n1={"sensors": expected}))
    same(ask("retrieve", "/noderange/n1/sensors/hardware/energy/dc_energy")[0]["databynode"]["n1"]["errorcode"], 404)


def try_http(member: Daemon, token: str) -> None:
    def ask(method: str, path: str, body: Message | None = None) -> Message:
        status, text = http_request(member, token, method, path, body)
        assert status == 200, (path, status, text)
        return json.loads(text)

    def links(own: str, collection: str = "./") -> Message:
        return {"_links": {"self": {"href": own}, "collection": {"href": collection}}}

    same(ask("GET", "/nodes/")["_links"]["collection"], {"href": "../"})
    assert {"href": "power/"} in ask("GET", "/nodes/n1")["_links"]["item"]
    same(ask("POST", "/nodes", {"name": "w1", "console.method": "ipmi", "bmcpass": "hush"}), links("./nodes") | {"created": "w1"})
    same(ask("POST", "/noderange/", {"name": "w1-w3"})["created"], ["w1", "w2", "w3"])
    changed = ask("PUT", "/nodes/w1/attributes/current", {"console.method": None, "info.note": "é"})
    same((changed["info.note"], changed["groups"], "console.method" in changed), ({"value": "é"}, ["everything"], False))
    assert {"w1": {"secret.hardwaremanagementpassword": {"isset": True}}} in ask("GET", "/noderange/w1/attributes/all")["databynode"]
    same(ask("DELETE", "/noderange/w1-w3")["deleted"], ["w1", "w2", "w3"])

    same(ask("PUT", "/nodes/n1/power/state", {"state": "off"}), links("./state") | values(state="off"))
    same(ask("POST", "/nodes/n1/boot/nextdevice", {"nextdevice": "setup", "bootmode": "uefi"})["nextdevice"], {"value": "setup"})
    same(ask("POST", "/nodes/n1/power/state", {"state": "boot"}), links("./state") | values(state="on", oldstate="off"))
    same(ask("GET", "/noderange/rack1/power/state")["databynode"], [{"n1": values(state="on")}, {"n2": values(state="on")}])
    sensor = links("./cpu_temp.json", "./.json") | {"sensors": [reading("CPU Temp", 50)]}
    same(ask("GET", "/nodes/n1/sensors/hardware/temperature/cpu_temp.json"), sensor)
    same(ask("GET", "/sessions/current/info")["username"], "portal")

    same(http_request(member, None, "GET", "/nodes/"), (401, b"authentication required"))
    same(http_request(member, token, "GET", "/nodes/w1")[0], 404)
    status, text = http_request(member, token, "GET", "/nodes/dead/power/state")
    assert status == 500 and text.startswith(b"500 - dead: "), (status, text)


def try_tenant(member: Daemon) -> None:
    note = "update", "/nodes/n3/attributes/current", {"info.note": "administrator"}
    same(SocketClient(member, TENANT + 1, TENANT + 1).request(*note)[0].get("errorcode"), 403)
    same(SocketClient(member, TENANT + 1, member.socket.stat().st_gid).request(*note)[0].get("errorcode"), None)

    ask = SocketClient(member, TENANT, TENANT).request
    for request in [
        ("update", "/noderange/n2-n3/power/state", {"state": "off"}),
        ("retrieve", "/nodes/n3/sensors/hardware/all/all"),
        ("update", "/nodes/n3/attributes/current", {"info.note": "x"}),
        ("update", "/nodes/n1/attributes/current", {"bmc": "127.0.8.9"}),
        ("create", "/nodes/", {"name": "n3", "groups": "rack1"}),
        ("delete", "/nodes/n3"),
    ]:
        same([message.get("errorcode") for message in ask(*request)], [403])
    assert is_on(2) and is_on(3)
    for state in "off", "on":
        same(ask("update", "/nodes/n2/power/state", {"state": state}), [values(state=state)])
        same(is_on(2), state == "on")
    assert {"info.note": {"value": "mine"}} in ask("update", "/nodes/n2/attributes/current", {"info.note": "mine"})
    assert f"{TENANT}@{member.name}" in run("collective log n2")


def try_programs(checkout: Path, member: Daemon) -> None:
    """Runs Confluent's programs with the socket at its usual path."""
    run(f"mkdir -p /run/confluent && ln -sf {socket_of(member)} /run/confluent/api.sock")
    for program in (checkout / "confluent_client/bin").iterdir():
        write(f"confluent/{program.name}", f'#!/bin/sh\nexec python3 -B {program} "$@"\n', 0o755)
    environment = f"env PYTHONPATH={checkout}/confluent_client PYTHONUTF8=1 PATH={Path.cwd()}/confluent:/usr/bin"

    def check(line: str, expected: str, code: int = 0, user: int = 0) -> None:
        result = attempt(f"setpriv --reuid {user} --regid {user} --clear-groups {environment} sh -c {shlex.quote(line)}")
        assert (result.stdout.splitlines(), result.returncode) == (expected.splitlines(), code) and "Traceback" not in result.stderr, result

    check("nodelist rack1 && nodegrouplist | head -n 1", "n1\nn2\ncompute")
    check("nodeattrib n1 hm.manager bmcpass", "n1: hardwaremanagement.manager: 127.0.8.1\nn1: secret.hardwaremanagementpassword: ********")
    check("nodegroupdefine spare && nodedefine s1-s2 groups=spare", "spare: created\ns1: created\ns2: created")
    check("nodeattrib spare 'location.u={n1}' && nodeattrib -c s1 location.u", "s1: 1\ns2: 2")
    check("nodeattrib -b spare location.u", 's1: location.u:\ns2: location.u: 2 (derived from expression "{n1}")')
    check("nodeattrib s1 groups,=rack2", "s1: ['rack2', 'spare', 'everything']")
    check("nodegroupattrib spare location.row=A && nodegroupattrib spare", "spare: location.row: A\nspare: nodes: s1,s2")
    check("noderename s2 s3 && nodegrouprename spare old", "s2: s3\nspare: old")
    check("confetty set /nodes/s1/deployment/lock=locked && confetty show /nodes/s1/deployment/lock", 'lock="locked"\n' * 2)
    check("confetty create /nodes/s4 && confetty ls /nodes/s4/boot && confetty rm /nodes/s4", "Created: s4\nnextdevice\nDeleted: s4")
    check("noderemove s1,s3 && nodegroupremove old", "s1: deleted\ns3: deleted\nold: deleted")
    check("noderun n1 echo {bmc}", "n1: 127.0.8.1")
    check("nodepower rack1 | collate -a | grep -v =", "rack1\non\n\n")
    check("nodepower n1 off && nodepower -p n1 on && nodepower n1 boot", "n1: off\nn1: off->on\nn1: on->reset")
    check("nodesetboot n1 setup && nodeboot n1 net && nodeidentify n1 blink", "n1: setup\nn1: network\nn1: reset\nn1: blink")
    check("nodehealth n1,n4", "n1: ok\nn4: warning (CPU Temp:85.0°C,upper non-critical threshold)", 1)
    check("nodesensors n1 fans sys_power energy", "n1: Fan 1: 40.0 RPM\nn1: Sys Power: 75.0 W")
    check("nodesensors -c rack1 temp", "node,CPU Temp (°C),Inlet Temp (°C)\nn1,50.0,20.0\nn2,51.0,20.0")
    check("nodepower n2 off && nodepower rack1 on && nodeattrib n1 info.note=x", "n2: off\nn1: on\nn2: on\nn1: x", user=TENANT)
    check("nodepower compute off", "", 403 % 256, user=TENANT)
    assert all(map(is_on, CPU_TEMPERATURES))


def try_everything(member: Daemon, client: SocketClient, token: str) -> None:
    try_inventory(client)
    try_hardware(client)
    try_http(member, token)
    try_tenant(member)
    for checkout in sys.argv[1:]:
        try_programs(Path(checkout), member)


if __name__ == "__main__":
    enter("ipmi_sim", "setpriv")
    Path.cwd().chmod(0o755)
    for number in CPU_TEMPERATURES:
        start_bmc(number)
    _, entry, manager = start_members("wan")
    define_nodes()
    portal = run("collective token create portal all")
    connection = SocketClient(entry)

    try_everything(entry, connection, portal)
    print("through a member that does not manage the nodes: ok")

    manager.stop(crash=True)
    wait_until("the nodes have failed over", lambda: "error" not in str(connection.request("retrieve", "/noderange/compute/power/state")))
    try_everything(entry, connection, portal)
    print("after a failover, on the same connection: ok")
