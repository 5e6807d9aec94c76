#!/usr/bin/env python3
"""A server with a BMC: QEMU, powered by ipmi_sim. Run it in a network namespace with the tap devices tap0 and tap1.

usage: machine.py DIR BMC_ADDRESS MAC

It tries the network first, and then its disk. While these files exist in DIR, it has UEFI (uefi), Secure Boot under Microsoft's
keys (secure-boot), or a second NIC with the MAC address in the file (second-nic). DIR/console.log has the serial console of
the current boot, and DIR/calls what the BMC was told.
"""

import os
import shutil
import signal
import subprocess
import sys
import time
from pathlib import Path

sys.dont_write_bytecode = True
from bmcs import write_ipmi_settings

OVMF = "/usr/share/OVMF/OVMF"


def start(home: Path, mac: str) -> subprocess.Popen[bytes]:
    options = (
        "-accel tcg -m 1024 -machine graphics=off -nodefaults -display none -no-reboot -device virtio-rng-pci "
        f"-serial file:{home}/console.log -drive file={home}/disk,format=raw,cache=unsafe,if=none,id=d "
        "-device virtio-blk-pci,drive=d,serial=system,bootindex=2 -netdev tap,id=n,ifname=tap0,script=no,downscript=no "
        f"-device virtio-net-pci,netdev=n,mac={mac},bootindex=1"
    )
    # Without the card's ROM, which is iPXE already, the firmware has to load it.
    if (home / "uefi").exists():
        options += ",romfile= -bios /usr/share/ovmf/OVMF.fd"
    if (home / "secure-boot").exists():
        shutil.copy(f"{OVMF}_VARS_4M.ms.fd", home / "variables")
        options += (
            ",romfile= -machine q35,smm=on -global driver=cfi.pflash01,property=secure,value=on "
            f"-drive if=pflash,format=raw,readonly=on,file={OVMF}_CODE_4M.ms.fd -drive if=pflash,format=raw,file={home}/variables"
        )
    if (home / "second-nic").exists():
        second = (home / "second-nic").read_text().strip()
        options += f" -netdev tap,id=m,ifname=tap1,script=no,downscript=no -device virtio-net-pci,netdev=m,mac={second}"
    return subprocess.Popen(["qemu-system-x86_64", *options.split()])


def main(home: Path, address: str, mac: str) -> None:
    home.mkdir()
    (home / "disk").touch()
    os.truncate(home / "disk", 4 << 30)
    command = write_ipmi_settings(home, address)
    (home / "power").write_text("0")
    signal.signal(signal.SIGTERM, lambda *_: sys.exit())
    bmc, qemu, calls_seen = subprocess.Popen(command, stdin=subprocess.DEVNULL), None, 0
    try:
        while True:
            time.sleep(0.3)
            calls = (home / "calls").read_text().splitlines()
            if qemu and ({"power 0", "reset 1"} & set(calls[calls_seen:]) or qemu.poll() is not None):
                qemu.kill()
                qemu.wait()
                qemu = None
            calls_seen = len(calls)
            if not qemu and (home / "power").read_text().strip() == "1":
                qemu = start(home, mac)
    finally:
        for process in filter(None, (qemu, bmc)):
            process.kill()


if __name__ == "__main__":
    main(Path(sys.argv[1]), *sys.argv[2:4])
