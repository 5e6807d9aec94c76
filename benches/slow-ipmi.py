#!/usr/bin/env python3
"""Times `bmc` at an IPMI controller whose answers are late: BIN=target/release benches/slow-ipmi.py [SECONDS [in-turn]]

The controller is ipmi_sim with 100 sensors, 50 states and 500 events. A relay holds each answer back for 0.3 seconds, or as
long as given. Answers do not wait for one another, unless `in-turn` is given: then `health` is asked until it has read all.
"""
import os, pathlib, socket, subprocess, sys, tempfile, threading, time

BMC = os.environ.get("BIN", "target/release") + "/bmc"
DELAY = float(sys.argv[1]) if len(sys.argv) > 1 else 0.3
IN_TURN = sys.argv[2:] == ["in-turn"]


def commands():
    """Yields the commands that give the simulator its sensors, its events and the record of its board."""
    yield from ["mc_setbmc 0x20", "mc_add 0x20 0 no-device-sdrs 1 1 0 0x9f 0 0", "sel_enable 0x20 1000 0x0a"]
    for number in range(1, 151):
        measures, name = number <= 100, b"Sensor %d" % number
        kinds = [1, 1] if measures else [13, 0x6F]
        rest = [0, 1, 0, 0, 1, *bytes(22)] if measures else [0xC0, 0, 0, 1, *bytes(7)]
        body = [0x20, 0, number, 7, 1, 0x7F, 0x68, *kinds, *bytes(6), *rest, 0xC0 | len(name), *name]
        yield f"sensor_add 0x20 0 {number} {kinds[0]} {kinds[1]}"
        yield f"sensor_set_event_support 0x20 0 {number} enable scanning per-state " + "000000011111111 " * 4
        yield "main_sdr_add 0x20 " + " ".join(map(str, [0, 0, 0x51, 1 if measures else 2, len(body), *body]))
    yield from ["sel_add 0x20 2 0 0 0 0 0x20 0 4 13 120 0x6f 1 0xff 0xff"] * 500
    areas = [head + b"\xc4Acme" * 5 + b"\xc1" for head in (b"\1\x10\x17", b"\1\x10\x19\0\0\0", b"\1\x10\x19")]
    record = bytes([1, 0, 1, 17, 33, 0, 0, 0xCC]) + b"".join(area.ljust(128, b"\0") for area in areas)
    yield f"mc_add_fru_data 0x20 0 {len(record)} data " + " ".join(map(str, record))
    yield "mc_enable 0x20"


def free_socket():
    found = socket.socket(socket.AF_INET, socket.SOCK_DGRAM)
    found.bind(("127.0.0.1", 0))
    return found


def relay(front, controller):
    """Passes requests on at once, and answers later, to whoever has asked last."""
    client, due = None, 0
    while True:
        packet, sender = front.recvfrom(2048)
        if sender == controller:
            due = max(due if IN_TURN else 0, time.monotonic()) + DELAY
            threading.Timer(due - time.monotonic(), front.sendto, (packet, client)).start()
        else:
            client = sender
            front.sendto(packet, controller)


def ask(port, command, cache=""):
    access = {"BMC_HOST": f"127.0.0.1:{port}", "BMC_USER": "admin", "BMC_PASSWORD": "secret", "BMC_CACHE": cache}
    began = time.monotonic()
    result = subprocess.run([BMC, command], env=access, check=not IN_TURN, capture_output=True, text=True)
    return time.monotonic() - began, result.stdout + result.stderr


def side_by_side(port, cache):
    ask(port, "sensors", cache)
    print("command    first time  with kept records")
    for command in ("power", "sensors", "health", "inventory", "events"):
        print(f"{command:10} {ask(port, command)[0]:8.1f} s {ask(port, command, cache)[0]:8.1f} s", flush=True)


def in_turn(port, cache):
    for _ in range(5):
        took, said = ask(port, "health", cache)
        print(f"health {took:6.1f} s  {said.strip()}", flush=True)
        if "not read" not in said:
            break
        # The controller still works on the requests that were given up.
        time.sleep(32 * DELAY)


with tempfile.TemporaryDirectory() as home:
    with free_socket() as free:
        address = free.getsockname()
    pathlib.Path(home, "commands").write_text("\n".join(commands()) + "\n")
    pathlib.Path(home, "settings").write_text(
        f'name "bmc"\nset_working_mc 0x20\nstartlan 1\naddr 127.0.0.1 {address[1]}\npriv_limit admin\n'
        f'allowed_auths_admin md5\nguid {1:032x}\nendlan\nuser 2 true "admin" "secret" admin 10 md5\n'
    )
    words = "ipmi_sim -n -c settings -f commands -s .".split()
    simulator = subprocess.Popen(words, cwd=home, stdin=subprocess.DEVNULL, stdout=subprocess.DEVNULL)
    try:
        ask(address[1], "power")
        front = free_socket()
        threading.Thread(target=relay, args=(front, address), daemon=True).start()
        port = front.getsockname()[1]
        (in_turn if IN_TURN else side_by_side)(port, home)
    finally:
        simulator.terminate()
        simulator.wait()
