#!/usr/bin/env python3
"""Upgrades a member that has a staged image and a paused rollout, and checks that every node keeps its versions.

usage: OLD=DIRECTORY BIN=target/release tests/system/upgrade_revisions.py

OLD has the programs of release 0.7 or later. Needs curl.
"""

import json
import os
import sys
from pathlib import Path

sys.dont_write_bytecode = True
from members import wait_until
from upgrade import NEW, OLD, laboratory
from upgrade_jobs import Trial


class Site(Trial):
    """Nodes with the image `compute` and the named overlay `users`."""

    def boot(self, node: str, note: str = "") -> None:
        ticket = os.urandom(16).hex()
        self.request(request="start-boot", node=node, client={"address": f"127.0.1.{node[1:]}"}, ticket=ticket)
        for report in {"progress": note}, "running":
            self.request(request="report-installation", node=node, ticket=ticket, report=report)

    def boot_after_reset(self, node: str, note: str = "") -> None:
        reset = self.machines / f"{node} power boot"
        wait_until(f"{node} is reset", reset.exists)
        reset.unlink()
        self.boot(node, note)

    def document(self, line: str) -> dict:
        return json.loads(self.member.run(f"-o json {line}").stdout)

    def revisions(self) -> dict:
        return self.document("deploy --revisions")["nodes"]

    def store_users(self, text: str) -> None:
        self.member.expect(f"os overlay users {self.write('users/users', text).parent} --create")

    def pause_rollout(self) -> str:
        """Leaves n1 failed, n2 and n3 waiting, n4 prepared, n5 outside the rollout, and n6 without a boot."""
        self.machines.mkdir()
        self.write("compute/root", "root")
        self.write("compute/profile.toml", "kind = 'diskless'\n[files]\ncollective-rootfs.path = 'root'\n")
        directory = self.write("compute/boot.ipxe", "#!ipxe\nexit\n").parent
        self.member.expect(f"os add {directory}")
        self.store_users("first")
        self.member.expect("attrib n[1-6] deployment.profile=compute deployment.overlays=users")
        for number in range(1, 6):
            self.boot(f"n{number}")
        self.store_users("second")
        profile = {"name": "compute", "kind": "diskless", "files": self.document("os show compute")["files"]}
        self.request(request="add-profile-for-deployment", profile={**profile, "templates": {"boot.ipxe": "#!ipxe\n"}})
        self.member.expect("deploy n4 compute --prepare")
        job = self.document("deploy n[1-3] compute --canary 1 --detach")["jobs"][0]["id"]
        self.boot_after_reset("n1", "failed units: munge.service")
        assert self.document(f"jobs watch {job}")["jobs"][0]["state"] == "paused"
        return job

    def switch_to(self, programs: Path) -> None:
        before = self.revisions()
        self.member.stop()
        self.stop()
        self.start(programs)
        self.wait_for_service()
        assert self.revisions() == before, (before, self.revisions())

    def run(self) -> None:
        self.start(OLD)
        self.set_up()
        job = self.pause_rollout()
        assert len({node["assigned"] for node in self.revisions().values()}) == 3, self.revisions()
        self.switch_to(NEW)
        assert "has failed on n1" in self.member.run("deploy n5 compute").stderr

        self.member.expect(f"os overlay compute {self.write('site/key', 'new').parent} --all")
        self.switch_to(OLD)
        self.switch_to(NEW)
        self.member.expect(f"jobs retry {job}")
        for node in "n1", "n2", "n3":
            self.boot_after_reset(node)
        assert "os release compute" in self.member.run(f"jobs watch {job}").stderr
        self.member.expect("os release compute")
        assert {node["assigned"] for node in self.revisions().values()} == {self.revisions()["n1"]["running"]}
        print("every node has kept its versions, and the rollout has finished")


if __name__ == "__main__":
    with laboratory(1) as (member,):
        site = Site(member, "")
        try:
            site.run()
        finally:
            site.stop()
