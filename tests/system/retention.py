#!/usr/bin/env python3
"""Tests retention on real members with wrong and right clocks. It needs libfaketime.

usage: [BIN=DIRECTORY] tests/system/retention.py
"""

import sys
import tempfile
import zlib
from pathlib import Path

from members import Daemon, wait_until

FAKETIME = next(Path("/usr").glob("lib*/**/faketime/libfaketimeMT.so.1"), None)


def ok(member: Daemon, line: str) -> str:
    done = member.ask(*line.split())
    assert done.returncode == 0, f"{line}: {done.stderr}"
    return done.stdout


def restart(members: list[Daemon], days: list[int]) -> None:
    """Restarts the members with clocks that are so many days ahead."""
    for member in members:
        member.stop()
    for member, offset in zip(members, days, strict=True):
        clock = [f"FAKETIME={offset:+}d", "FAKETIME_DONT_FAKE_MONOTONIC=1", "NO_FAKE_STAT=1", "FAKETIME_DISABLE_SHM=1"]
        member.wrapper = ["env", f"LD_PRELOAD={FAKETIME}", *clock]
        member.launch()
    wait_until("all have quorum", lambda: all(member.ask("wait", "--quorum").returncode == 0 for member in members), every=0.5)


def write_and_clear(member: Daemon, value: str) -> None:
    ok(member, f"attrib n1 info.note={value}")
    ok(member, "attrib n1 -c info.note")


def stored(member: Daemon) -> bytes:
    """Returns the content of the audit files and the unpacked history files."""
    try:
        content = b"".join(path.read_bytes() for path in member.home.glob("state/receipts*/*.jsonl"))
        for path in member.home.glob("state/history/*.log"):
            rest = path.read_bytes()
            while rest:
                end = 8 + int.from_bytes(rest[:4], "big")
                content += zlib.decompressobj(-15).decompress(rest[8:end])
                rest = rest[end:]
    except FileNotFoundError:
        return stored(member)
    return content


def places(members: list[Daemon], value: str) -> list[bool]:
    """Returns whether the value is in the history, in the audit log and on the disk of each member."""
    found = []
    for member in members:
        found += [value in ok(member, "attrib history n1 --stale"), value in ok(member, "log"), value.encode() in stored(member)]
    return found


def test_sole_member(member: Daemon) -> None:
    restart([member], [0])
    ok(member, "node define n1 location.u=17")
    write_and_clear(member, "first-value")
    restart([member], [1100])
    ok(member, "node define n2")
    assert places([member], "first-value") == [False, False, True], "a sole member only hides expired records"
    restart([member], [0])
    assert all(places([member], "first-value"))


def test_three_members(members: list[Daemon]) -> None:
    first, *others = members
    restart(others, [0, 0])
    for member in others:
        ok(member, f"join -i {ok(first, f'-q invite {member.name}')}")
    ok(first, "wait --voters 3 --timeout 2m")
    wait_until("all have copied the records", lambda: all(places(members, "first-value")), every=1)

    restart(members, [300, 300, -1100])
    write_and_clear(first, "second-value")
    write_and_clear(members[2], "backdated-value")
    restart(members, [500, 500, 1600])
    wait_until("the majority has deleted what is 500 days old", lambda: not any(places(members[:2], "first-value")[::3]), every=1)
    assert all(places(members[2:], "first-value")), "a member whose clock differs deletes nothing"

    restart(members, [500, 500, 500])
    wait_until("all have deleted it", lambda: not any(places(members, "first-value")), every=1)
    assert all(places(members, "second-value") + places(members, "backdated-value"))
    ok(first, "member retention --history 100d --audit-log 100d")
    wait_until("a shorter retention applies", lambda: not any(places(members, "second-value")), every=1)
    assert "17" in ok(first, "attrib n1 location.u")
    assert not any(any(member.home.glob("state/*.damaged")) for member in members), "expiry is no damage"


def main() -> None:
    if not FAKETIME:
        print("libfaketime is not installed")
        sys.exit(69)
    with tempfile.TemporaryDirectory(prefix="retention-") as home:
        members = [Daemon(Path(home, f"mgt{number}"), f"mgt{number}", "127.0.0.1:0") for number in (1, 2, 3)]
        try:
            test_sole_member(members[0])
            test_three_members(members)
        finally:
            for member in members:
                member.stop(crash=True)
    print("retention holds")


if __name__ == "__main__":
    main()
