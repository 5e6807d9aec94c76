#!/usr/bin/env python3
"""Compares the outages that the simulator predicts with those of real daemons in network namespaces.

Needs root and an otherwise idle host. BIN is the directory of the programs."""

import json
import os
import subprocess
import sys
from pathlib import Path

SIMULATOR = Path(os.environ.get("BIN", "target/release")) / "collective-sim"
DESIGNS = Path(__file__).resolve().parents[2] / "sim" / "designs"
# All designs use the lan profile.
LEASE_SECONDS = 2


def outages(design, level):
    """Returns for how many seconds nobody could write, and the most seconds that a node had no manager."""
    command = [SIMULATOR, "run", design, "--level", level, "--probe", "-o", "json"]
    probes = json.loads(subprocess.run(command, check=True, stdout=subprocess.PIPE).stdout)["probes"]
    without_writes = sum(not any(probe["writes"]) for probe in probes)
    histories = zip(*(probe["managers"] for probe in probes))
    return without_writes, max(history.count(None) for history in histories)


def main():
    differences = []
    for design in sorted(DESIGNS.glob("*.toml")):
        pairs = zip(["no writes", "no manager"], outages(design, "core"), outages(design, "netns"))
        for what, predicted, measured in pairs:
            print(f"{design.stem}: {what} for {predicted} s predicted, {measured} s measured", flush=True)
            differences.append(abs(predicted - measured))
    return max(differences) > LEASE_SECONDS


if __name__ == "__main__":
    sys.exit(main())
