#!/usr/bin/env python3
"""Measures a refresh of the open and the signed-in dashboard with 10,000 nodes, and then acts on all of them.

    BIN=target/release tests/system/dashboard_scale.py        as root, with the Python package playwright

The cost is the processor time of all three members during the page's interval of 5 s, less that of an idle interval.
It includes the check of the token, and the work that continues after the response.
"""

import http.client
import ssl
import time
from functools import partial
from pathlib import Path
from statistics import mean

from dashboard_lab import Lab, launch, wait_until
from playwright.sync_api import expect, sync_playwright
from sandbox import enter

# The samples of one page follow each other, so that periodic work of the members falls on all pages alike.
SAMPLES = 8
INTERVAL_SECONDS = 5
RATIO_MAX = 2
# It compares an attribute of each node, and leaves nearly all of them to be sorted.
FILTER = "filter=everything,-rack%3D7"


def processor_ms(lab: Lab) -> float:
    # Linux derives the ID of a process's processor clock from its PID; see clock_getcpuclockid(3).
    return sum(time.clock_gettime(~member.process.pid << 3 | 2) for member in lab.members) * 1000


def fetch(token: str, query: str) -> bytes:
    """Reads the page on a new connection, so the signed-in page also pays for a TLS handshake."""
    if token:
        trust = ssl.create_default_context(cafile=Path("mgt1/state/https.pem"))
        connection = http.client.HTTPSConnection("127.0.9.1", 7464, context=trust)
    else:
        connection = http.client.HTTPConnection("127.0.9.1", 7462)
    connection.request("GET", f"/?{query}", headers={"Authorization": f"Bearer {token}"} if token else {})
    return connection.getresponse().read()


def is_complete(page: bytes, token: str, query: str) -> bool:
    content = "1–50 of" if query else "10,000 nodes"
    return content.encode() in page and b"still loading" not in page and (b"data-action" in page) == bool(token)


def sample(lab: Lab, token: str | None, query: str = "") -> dict[str, float]:
    used = processor_ms(lab)
    began = time.monotonic()
    page = b"" if token is None else fetch(token, query)
    took = time.monotonic() - began
    time.sleep(max(0, INTERVAL_SECONDS - took))
    if token is not None and not is_complete(page, token, query):
        print(f"repeating a sample that was incomplete after {took:.1f} s")
        return {}
    return {"processor ms": processor_ms(lab) - used, "response ms": took * 1000, "kB": len(page) / 1000}


def measure(lab: Lab) -> None:
    tokens = {"open": "", "idle": None, "all nodes": lab.token("all switch"), "one rack": lab.token("rack switch --nodes rack1")}
    queries = {"sorted by node": f"{FILTER}&sort=-node", "sorted by address": f"{FILTER}&sort=-address"}
    tokens |= dict.fromkeys(queries, tokens["all nodes"])
    wait_until("the page is complete", partial(sample, lab, ""))
    samples = {}
    for name, token in tokens.items():
        samples[name] = [wait_until(name, partial(sample, lab, token, queries.get(name, ""))) for _ in range(SAMPLES)]
    ratios = []
    for unit in "processor ms", "response ms", "kB":
        means = {name: mean(one[unit] for one in samples[name]) for name in tokens}
        idle = means.pop("idle")
        print(f"{unit}: " + ", ".join(f"{name} {value - idle:.0f}" for name, value in means.items()))
        assert min(means.values()) > idle, "the background work varies too much for a measurement"
        ratios.append((max(means.values()) - idle) / (means["open"] - idle))
    assert max(ratios) <= RATIO_MAX, ratios


def act_on_all_nodes(lab: Lab) -> None:
    tab = lab.sign_in("operator switch", "?filter=")
    tab.click("Select 10,000 nodes")
    tab.choose_power("Reset")
    expect(tab.confirm).to_be_enabled()
    tab.shows("dialog .preview", "n[1-30,131-10000]: power reset")
    tab.click("Close")
    tab.click("Reserve")
    tab.page.get_by_label("Reason").fill("site maintenance")
    tab.finish("reserved")
    assert "site maintenance" in lab.repeat("reserve n10000")
    print("a selection of 10,000 nodes: ok")


def main() -> None:
    enter("chromium")
    with sync_playwright() as playwright:
        lab = Lab(launch(playwright))
        # With shorter leases, a busy host would cost these members their quorum.
        lab.repeat("member timing wan")
        lab.define("n[1-10000]", "location.rack={(n1-1)/40+1} location.u={(n1-1)%40+1}")
        lab.repeat("attrib --group everything net.ipv4_address=10.0.{n1/250}.{n1%250+1} -y")
        lab.repeat("group define rack1 nodes=n[1-40]")
        lab.repeat("reserve n[31-130] --for 1h burn-in")
        measure(lab)
        act_on_all_nodes(lab)


if __name__ == "__main__":
    main()
