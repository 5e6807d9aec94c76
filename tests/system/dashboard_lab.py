"""The fixtures of the dashboard's tests: members with simulated BMCs, and a tab of headless Chromium."""

import json
import os
import shlex
import shutil
from pathlib import Path

from members import BIN, Daemon, wait_until
from playwright.sync_api import Browser, Locator, Playwright, expect
from sandbox import TOP, run, write

PATIENCE_MS = 60_000
DESKTOP = {"width": 1400, "height": 900}
PHONE = {"width": 360, "height": 740}
# The demo's simulated BMC, with faults that files named NODE.FAULT switch on.
BMC = """#!/bin/sh
node={machines}/$COLLECTIVE_NODE
[ ! -e $node.real ] || exec {programs}/bmc "$@"
case "$1 $2" in
"power status") ;;
power* | identify*)
    echo "$1 $2" >>$node.calls
    while [ -e $node.hold ]; do sleep 0.2; done
    [ ! -e $node.unanswered ] || {{ echo "the BMC may have executed the command" >&2; exit 109; }}
    [ ! -e $node.error ] || {{ cat $node.error >&2; exit 1; }} ;;
console*) cat $node.console && rm $node.console ;;
esac
DEMO_HEALTH=$(cat $node.health 2>/dev/null || echo ok) exec sh {machines}/bmc "$@"
"""


def launch(playwright: Playwright) -> Browser:
    expect.set_options(timeout=PATIENCE_MS)
    flags = ["--disable-gpu", "--disable-quic", "--disable-background-networking", "--disable-component-update", "--disable-sync"]
    return playwright.chromium.launch(executable_path=shutil.which("chromium"), args=flags)


def url_of(member: int) -> str:
    return f"https://127.0.9.{member}:7464/"


def calls(node: str) -> list[str]:
    """Returns the commands that have changed a node."""
    path = Path(f"machines/{node}.calls")
    return path.read_text().splitlines() if path.exists() else []


class Lab:
    """Three members. Each test defines its own nodes."""

    def __init__(self, browser: Browser) -> None:
        self.browser = browser
        self.tabs: list[Tab] = []
        machines = write("machines/bmc", (TOP / "src/daemon/src/demo/bmc").read_text()).parent
        write("bin/bmc", BMC.format(machines=machines, programs=BIN), 0o755)
        self.members = []
        for number in 1, 2, 3:
            address = f"127.0.9.{number}"
            flags = ["--http", f"{address}:7462", "--https", f"{address}:7464"]
            member = Daemon(Path(f"mgt{number}").absolute(), f"mgt{number}", f"{address}:7461", flags=flags)
            member.launch()
            self.members.append(member)
            self.repeat("wait --quorum", number)
            if number > 1:
                self.cli("join -i " + self.repeat(f"-q invite {member.name}"), number)
        self.settle()
        self.repeat("attrib --group everything bmc={node}-bmc.invalid bmcuser=hush-user bmcpass=hush-password -y")

    def cli(self, line: str, member: int = 1) -> str:
        return run(f"collective --socket {self.members[member - 1].socket} {line}")

    def repeat(self, line: str, member: int = 1) -> str:
        """Runs a command until it succeeds."""

        def attempt() -> list[str]:
            result = self.members[member - 1].ask(*shlex.split(line))
            assert result.returncode != os.EX_USAGE, result
            return [result.stdout.strip()] if result.returncode == 0 else []

        return wait_until(line, attempt, every=0.5)[0]

    def document(self, line: str) -> dict:
        return json.loads(self.members[0].ask("-o", "json", *shlex.split(line)).stdout)

    def settle(self) -> None:
        for number in 1, 2, 3:
            self.repeat("wait --voters 3 --quorum --managed", number)

    def define(self, nodes: str, attributes: str = "") -> None:
        self.repeat(f"node define {nodes} {attributes}")
        self.repeat("wait --managed")

    def token(self, arguments: str) -> str:
        return self.repeat(f"-q token create {arguments}")

    def open(self, url: str, viewport: dict = DESKTOP) -> "Tab":
        self.tabs.append(Tab(self.browser, url, viewport))
        return self.tabs[-1]

    def sign_in(self, token_arguments: str, query: str = "", member: int = 1) -> "Tab":
        tab = self.open(url_of(member) + query)
        tab.sign_in(self.token(token_arguments))
        return tab


class Tab:
    """A tab in a browser profile of its own. It records script errors and violations of the security policy."""

    def __init__(self, browser: Browser, url: str, viewport: dict = DESKTOP) -> None:
        self.page = browser.new_context(ignore_https_errors=True, viewport=viewport).new_page()
        self.page.set_default_timeout(PATIENCE_MS)
        self.errors: list[str] = []
        self.page.on("pageerror", lambda error: self.errors.append(str(error)))
        self.page.on("console", lambda line: "Content Security Policy" in line.text and self.errors.append(line.text))
        self.confirm = self.page.locator("#confirm")
        self.token = ""
        self.page.goto(url)

    def submit_token(self, token: str) -> None:
        self.token = token
        self.page.get_by_label("API token").fill(token)
        self.page.keyboard.press("Enter")

    def sign_in(self, token: str) -> None:
        self.submit_token(token)
        self.shows("#account", "Sign out")

    def shows(self, selector: str, *texts: str) -> None:
        for text in texts:
            expect(self.page.locator(selector)).to_contain_text(text, use_inner_text=True)

    def button(self, name: str) -> Locator:
        scope = "dialog" if self.page.locator("dialog").is_visible() else "body"
        return self.page.locator(scope).get_by_role("button", name=name, exact=True)

    def click(self, name: str) -> None:
        self.button(name).click()

    def find(self, node: str) -> None:
        self.page.get_by_label("Find a node").fill(node)
        self.page.keyboard.press("Enter")
        expect(self.page.locator("#details h2")).to_have_text(node)

    def inspect(self, tab: str, *texts: str) -> None:
        self.click(tab)
        self.shows("#inspector", "Read at", *texts)

    def choose_power(self, command: str, node: str = "") -> None:
        """Opens the dialog for the node of the panel, or for the selection."""
        self.click(f"Power {node}".strip())
        self.page.get_by_role("radio", name=command).check()

    def has_result(self, state: str, nodes: str) -> None:
        rows = self.page.locator("dialog tr", has=self.page.get_by_text(state, exact=True))
        expect(rows.get_by_text(nodes, exact=True)).to_be_visible()

    def finish(self, *texts: str) -> None:
        """Confirms the dialog, waits for these texts in its result, and closes it."""
        self.confirm.click()
        expect(self.confirm).to_have_count(0)
        expect(self.page.locator("dialog")).not_to_contain_text("Waiting for the result")
        self.shows("dialog", *texts)
        self.click("Close")

    def is_refused(self, reason: str) -> None:
        self.shows("dialog", "Nothing was changed", reason)
        expect(self.confirm).to_be_disabled()
        self.click("Close")

    def tab_to(self, target: Locator) -> None:
        expect(target).to_be_enabled()
        element = target.element_handle()
        for _ in range(100):
            if element.evaluate("element => element.isEqualNode(document.activeElement)"):
                return
            self.page.keyboard.press("Tab")
        raise AssertionError(f"the Tab key does not reach {target}")

    def assert_fits(self) -> None:
        for part in self.page.locator("html, #details, dialog .body, #selection").all():
            assert part.evaluate("part => part.scrollWidth <= part.clientWidth"), part
