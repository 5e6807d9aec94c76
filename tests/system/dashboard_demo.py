#!/usr/bin/env python3
"""Follows the instructions of `collective demo --http` in headless Chromium, and takes screenshots on the way.

    BIN=target/release tests/system/dashboard_demo.py [/DIRECTORY]        as root, with the Python package playwright

The directory gets the screenshots. The README shows desktop-node.png, and the dashboard's guide desktop-nodes.png.
"""

import re
import sys
from pathlib import Path

from dashboard_lab import DESKTOP, PHONE, Tab, launch
from playwright.sync_api import expect, sync_playwright
from sandbox import enter, spawn, wait_until


def tour(tab: Tab, token: str, prefix: str) -> None:
    def capture(name: str) -> None:
        tab.page.screenshot(path=f"{prefix}-{name}.png")
        tab.assert_fits()

    capture("sign-in")
    tab.sign_in(token)
    tab.shows("#headline", "2 of 114")
    expect(tab.page.locator("#racks .unmonitored, .loading")).to_have_count(0)
    capture("overview")
    tab.page.locator("#racks").get_by_role("link", name="n55").click()
    tab.inspect("Sensors", "1200 RPM")
    capture("node")
    for name, text in ("Console", "Simulated serial console"), ("Attributes", "location.rack"), ("History", "import"):
        tab.inspect(name, text)
        capture(name.lower())
    tab.page.keyboard.press("Escape")
    tab.page.get_by_role("link", name="Nodes", exact=True).click()
    tab.shows("#rows", "Fan 3: 1200 RPM")
    capture("nodes")
    tab.page.get_by_label("Filter the nodes").fill("gpu")
    tab.click("Select 11 nodes")
    tab.shows("#selection", "11 nodes")
    capture("selection")
    tab.choose_power("Power cycle")
    expect(tab.confirm).to_be_enabled()
    capture("preview")
    tab.confirm.click()
    tab.has_result("done", "gpu[1-8]")
    capture("result")
    tab.click("Close")
    tab.click("Jobs")
    tab.shows("dialog", "8 done")
    capture("jobs")
    assert tab.errors == []
    tab.page.close()


def main() -> None:
    enter("chromium")
    directory = sys.argv[1] if len(sys.argv) > 1 else "."
    demo = spawn("demo", "env TMPDIR=/run collective demo --http 127.0.0.1:7462")
    log = Path("demo.log")
    wait_until("the demo prints a token", lambda: "clt." in log.read_text() or demo.poll() is not None)
    url, token = re.findall(r"https://\S+|clt\.\S+", log.read_text())
    with sync_playwright() as playwright:
        browser = launch(playwright)
        tour(Tab(browser, url, DESKTOP), token, f"{directory}/desktop")
        tour(Tab(browser, url, PHONE), token, f"{directory}/phone")
    print("demo: ok")


if __name__ == "__main__":
    main()
