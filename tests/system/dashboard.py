#!/usr/bin/env python3
"""Uses the dashboard in headless Chromium, against three real members.

    BIN=target/release tests/system/dashboard.py [TEST...]        as root, with the Python package playwright
"""

import json
import re
import signal
import socket
import sys
import time
import traceback
from datetime import UTC, datetime
from functools import partial
from pathlib import Path

import members
from confluent_api import start_bmc
from dashboard_lab import DESKTOP, PHONE, Lab, calls, launch, url_of
from playwright.sync_api import expect, sync_playwright
from sandbox import (
    TOP,
    attempt,
    create_certificate,
    enter,
    run,
    spawn,
    wait_until,
    write,
)

MARKUP = "<img src=x onerror=alert(1)><b id=injected>bold</b>"
PROXIED = "https://127.0.0.2/hpc/"
# How long a member stays frozen after the others have noticed it.
FROZEN_S = 8
FITS_80_COLUMNS = """block => {
    const text = block.firstChild.firstChild;
    const line = new Range();
    line.setStart(text, text.data.indexOf("="));
    line.setEnd(text, text.data.indexOf("=") + 80);
    return line.getClientRects().length === 1 && block.scrollWidth <= block.clientWidth;
}"""
NGINX = """daemon off; user root; pid /run/nginx.pid; events {}
http {
    access_log off; ssl_certificate proxy.pem; ssl_certificate_key proxy.pem;
    upstream round_robin { server 127.0.9.1:7464; server 127.0.9.2:7464; }
    server { listen 127.0.0.2:443 ssl; location /hpc/ { proxy_pass https://round_robin/; proxy_read_timeout 5s; } }
    server { listen 127.0.0.3:443 ssl; default_type text/html; return 200 '<iframe src="https://127.0.9.1:7464/"></iframe>'; }
}
"""
HAPROXY = """global
    stats socket /run/haproxy.sock level admin
listen members
    bind 127.0.0.4:443
    timeout connect 1m
    timeout client 1h
    timeout server 1h
    server mgt1 127.0.9.1:7464
    server mgt2 127.0.9.2:7464 backup
"""


def test_sign_in(lab: Lab) -> None:
    tab = lab.open(url_of(1))
    assert "mgt1" not in tab.page.content()
    for wrong, message in ("clt.nobody.secret", "Sign-in failed"), ("twö words", "not an API token"):
        tab.submit_token(wrong)
        tab.shows("#notice", message)
    token = lab.token("first look")
    tab.sign_in(f" {token} ")
    tab.page.reload()
    tab.shows("#account", "first")
    stored = tab.page.context.storage_state()
    assert not stored["cookies"] and token not in json.dumps(stored) + tab.page.url + tab.page.content()
    other = tab.page.context.new_page()
    other.goto(url_of(1))
    expect(other.get_by_label("API token")).to_be_editable()
    tab.click("Sign out")
    expect(tab.page.get_by_label("API token")).to_be_editable()
    assert token not in tab.page.evaluate("JSON.stringify(sessionStorage)")


def test_on_call(lab: Lab) -> None:
    write("machines/a2.health", "critical: Fan 3: 0 RPM")
    write("machines/a2.console", "Kernel panic - not syncing\r\n" + "=" * 80 + "\r\nPassphrase: ")
    lab.define("a[1-2]", "collective.monitor.health=1h crypted.rootpassword=hush-root")
    lab.cli("attrib a2 console.logging=full collective.manager=mgt2")
    wait_until("the console is recorded", lambda: "panic" in lab.cli("console --log a2"))
    write("compute/profile.toml", "kind = 'diskless'\n")
    write("compute/boot.ipxe", "#!ipxe\nexit\n")
    lab.cli("os add compute")
    lab.cli("attrib a2 deployment.profile=compute")
    tab = lab.sign_in("on-call all")
    tab.page.locator("#racks a.node.critical").click()
    tab.inspect("Sensors", "0 RPM (critical)")
    tab.inspect("Event log", "Simulated BMC started")
    tab.inspect("Revision", "compute")
    tab.inspect("Console", "Kernel panic", "Passphrase:")
    assert tab.page.locator("#inspector pre").evaluate(FITS_80_COLUMNS)
    tab.choose_power("Reset", "a2")
    tab.shows("dialog .preview", "a2: power reset")
    assert calls("a2") == []
    tab.finish("done")
    assert (calls("a1"), calls("a2")) == ([], ["power reset"])
    assert any(entry["action"] == "power" and entry["user"] == "token/on-call" for entry in lab.document("log a2")["entries"])
    for name, text in ("Attributes", "from group everything, computed from {node}-bmc"), ("History", "token/on-call"):
        tab.inspect(name, text, "crypted.rootpassword", "********")
        assert "hush-" not in tab.page.content() and "$6$" not in tab.page.content()


def test_one_rack(lab: Lab) -> None:
    lab.repeat("group define own")
    lab.define("mine[1-2]", "groups=own")
    lab.define("theirs")
    lab.cli("power theirs off")
    lab.cli("reserve theirs --for 1h their-project")
    lab.cli("reserve mine2 --for 1h my-project")
    # What the member has cached for an administrator must not reach the tenant.
    administrator = lab.sign_in("chief all")
    administrator.shows("#activity", "theirs")
    administrator.shows("#monitors", "their-project")
    tab = lab.sign_in("tenant switch --nodes own")
    tab.shows("#activity", "mine2")
    tab.shows("#monitors", "my-project")
    assert "theirs" not in tab.page.inner_text("#activity")
    expect(tab.page.locator("#racks a.reserved")).to_have_text(["mine2"])
    expect(tab.button("Drain mgt1")).to_have_count(0)
    client = f"COLLECTIVE_API_TOKEN={tab.token} COLLECTIVE_CA_FILE=members.pem collective --host 127.0.9.1"
    write("members.pem", lab.cli("token hosts --pem"))
    commands = {"Sensors": "sensors", "Event log": "eventlog", "Console": "console --log", "Attributes": "attrib", "History": "log"}
    for node in "mine1", "theirs":
        tab.find(node)
        for name, command in commands.items():
            tab.inspect(name)
            is_refused = tab.page.locator("#inspector .message.critical").count() > 0
            run(f"{client} {command} {node}", 77 if is_refused else 0)
    assert "their-project" not in tab.page.content() + run(f"{client} reserve")
    tab.choose_power("Power on", "theirs")
    tab.is_refused("switch")
    tab.click("Identify theirs")
    tab.is_refused("switch")
    tab.find("mine1")
    tab.choose_power("Power cycle", "mine1")
    tab.finish("done")
    assert (calls("mine1"), calls("theirs")) == (["power cycle"], ["power off"])


def test_revocation_and_expiry(lab: Lab) -> None:
    lab.define("b1")
    expiring = lab.sign_in("brief look --expires 15s")
    tab = lab.sign_in("revoked switch", "?node=b1", member=2)
    tab.choose_power("Reset", "b1")
    expect(tab.confirm).to_be_enabled()
    # Without refreshes, the confirmation is the next request.
    tab.page.route("**/?node=b1", lambda route: route.continue_() if route.request.is_navigation_request() else route.abort())
    lab.cli("token revoke revoked")
    tab.confirm.click()
    tab.shows("#notice", "You were signed out")
    assert calls("b1") == [] and "mgt" not in tab.page.content()
    expiring.shows("#notice", "expired")


def test_markup(lab: Lab) -> None:
    for kind in "console", "events", "error":
        write(f"machines/c1.{kind}", MARKUP + "\n")
    write("machines/c1.health", f"warning: Fan 3: {MARKUP}")
    lab.define("c1", f"console.logging=full collective.monitor.health=1h 'info.note={MARKUP}'")
    wait_until("the console is recorded", lambda: MARKUP in lab.cli("console --log c1"))
    tab = lab.sign_in("markup switch", "?node=c1")
    tab.shows("#summary", MARKUP)
    tab.shows("#alerts", MARKUP)
    for name in "Sensors", "Event log", "Console", "Attributes", "History":
        tab.inspect(name, MARKUP)
        assert tab.page.locator("img, #injected").count() == 0
    tab.choose_power("Reset", "c1")
    tab.finish("failed", MARKUP)
    assert tab.errors == []
    with tab.page.expect_console_message(lambda line: "Content Security Policy" in line.text):
        tab.page.evaluate("document.body.append(Object.assign(document.createElement('script'), {text: 'window.ran = 1'}))")
    assert tab.page.evaluate("window.ran") is None
    tab.errors.clear()


def test_other_origin(lab: Lab) -> None:
    lab.define("d1")
    tab = lab.sign_in("origin switch")
    post = """([url, mode, token]) => fetch(url + "v1/requests", {
        method: "POST", mode, credentials: "include", headers: {authorization: "Bearer " + token},
        body: JSON.stringify({request: "run", nodes: "d1", action: "identify"}),
    }).then((response) => response.status, () => "blocked")"""
    other = tab.page.context.new_page()
    with other.expect_console_message(lambda line: "frame-ancestors" in line.text):
        other.goto("https://127.0.0.3/")
    assert other.evaluate(post, [url_of(1), "cors", tab.token]) == "blocked"
    other.evaluate(post, [url_of(1), "no-cors", tab.token])
    assert calls("d1") == []
    assert tab.page.evaluate(post, [url_of(1), "cors", tab.token]) == 200
    assert calls("d1") == ["identify on"]


def test_double_click_and_refresh(lab: Lab) -> None:
    lab.define("twice[1-3]")
    tab = lab.sign_in("double switch", "?filter=twice")
    for node in "twice1", "twice3":
        tab.page.get_by_label(f"Select {node}").check()
    tab.choose_power("Reset")
    lab.define("twice0")
    tab.shows("#rows", "twice0")
    for reloads in False, True:
        if reloads:
            tab.page.reload()
        tab.shows("dialog", "twice[1,3]", "Reset 2 nodes")
        expect(tab.page.locator("[data-select]:checked")).to_have_count(2)
    tab.confirm.dblclick(delay=100)
    tab.has_result("done", "twice[1,3]")
    tab.click("Close")
    tab.button("Identify").dblclick()
    expect(tab.confirm).to_be_enabled()
    tab.confirm.evaluate("button => { button.click(); button.click(); }")
    tab.has_result("done", "twice[1,3]")
    assert [calls(f"twice{number}") for number in range(4)] == [[], ["power reset", "identify on"]] * 2


def test_question_of_the_member(lab: Lab) -> None:
    lab.define("many[1-501]")
    tab = lab.sign_in("asked switch", "?filter=many")
    tab.page.locator("#select-matching").click()
    tab.choose_power("Power on")
    tab.confirm.click()
    tab.shows("dialog", "this would change 501 nodes. Continue?")
    expect(tab.page.locator("dialog")).not_to_contain_text("--yes")
    assert calls("many1") == []
    tab.confirm.click()
    tab.has_result("done", "many[1-501]")
    assert calls("many1") == ["power on"]
    lab.cli("node remove many[1-501] -y")


def test_rack_selection(lab: Lab) -> None:
    lab.define("z[1,10]u[08-10]", "'location.rack=z{n1}' 'net.ipv4_address=10.0.{n1}.{n2}'")
    tab = lab.sign_in("racks switch", "?filter=")
    field = tab.page.get_by_label("Filter the nodes")
    field.fill("rack=z1,-rack=Z1")
    tab.shows("#rows .message", "did you mean z1?")
    tab.click("Select 3 nodes")
    expect(tab.page.locator("dialog")).to_contain_text("did you mean z1?")
    expect(tab.page.locator("#selection")).to_be_hidden()
    tab.click("Select 3 nodes anyway")
    tab.click("Clear")
    tab.page.get_by_label("Select this page").click()
    tab.shows("dialog", "did you mean z1?")
    tab.click("Close")
    expect(tab.page.locator("#rows input:checked")).to_have_count(0)
    tab.page.get_by_label("Select this page").click()
    tab.click("Select 3 nodes anyway")
    tab.click("Clear")
    field.fill("10.0.1.8")
    expect(tab.page.locator("#rows th.name")).to_have_text(["z1u08"])
    field.fill("z1")
    tab.shows("#interpretation", "rack z1")
    tab.click("Select 3 nodes")
    field.fill("rack=z10")
    tab.shows("#interpretation", "noderange rack=z10")
    for direction in "ascending", "descending":
        tab.page.get_by_role("link", name="Address").click()
        tab.shows(f"#rows [aria-sort={direction}]", "Address")
    expect(tab.page.locator("#rows th.name")).to_have_text(["z10u10", "z10u09", "z10u08"])
    tab.click("Select 3 nodes")
    tab.shows("#selection", "6 nodes selected, 3 not shown", "z[1,10]u[08-10]")

    tab.choose_power("Power on")
    tab.shows("dialog", "z[1,10]u[08-10]", "2 racks: z1 (3), z10 (3)")
    expect(tab.confirm).to_have_text("Power on 6 nodes")
    expect(tab.confirm).to_have_class("primary")
    tab.page.get_by_role("radio", name="Power off").check()
    expect(tab.confirm).to_have_class("primary destructive")
    hold = write("machines/z1u08.hold", "")
    tab.confirm.click()
    tab.shows("dialog", "5 of 6 nodes finished")
    hold.unlink()
    tab.has_result("done", "z[1,10]u[08-10]")


def test_racks_with_one_name(lab: Lab) -> None:
    for nodes, room, row in ("yard[1-2]", "'Hall X'", "Y"), ("yard[3-4]", "'Hall X'", "W"), ("yard5", "'Hall Z'", "W"):
        lab.define(nodes, f"location.room={room} location.row={row} location.rack=Q1")
    tab = lab.sign_in("namesakes switch", "?filter=Q1")
    tab.shows("#interpretation", "3 racks")
    tab.click("Select 5 nodes")
    for action in "Power", "Identify", "Reserve", "Release":
        tab.click(action)
        tab.shows("dialog", "2 rooms", "3 racks: Hall X · Row W · Q1 (2), Hall X · Row Y · Q1 (2), Hall Z · Row W · Q1 (1)")
        tab.click("Close")
    tab.click("Clear")
    tab.page.get_by_role("link", name="Hall X · Row Y · Q1").click()
    tab.click("Select 2 nodes")
    tab.choose_power("Power off")
    tab.shows("dialog", "1 room: Hall X (2)", "1 rack: Row Y · Q1 (2)")
    tab.finish("done")
    assert [calls(f"yard{number}") for number in range(1, 6)] == [["power off"]] * 2 + [[]] * 3


def test_views(lab: Lab) -> None:
    write("machines/view2.health", "warning: PSU 2: no input")
    lab.define("view[1-2]", "collective.monitor.health=1h location.rack=V")
    signed_in = lab.sign_in("viewer look", "#nodes")
    for tab in signed_in, lab.open("http://127.0.9.1:7462/#nodes"):
        page = tab.page
        rows = page.locator("#rows th.name")
        tab.shows("#views [aria-current]", "Nodes")
        page.get_by_label("Filter the nodes").fill("view")
        expect(rows).to_have_text(["view2", "view1"])
        expect(page.locator("#rows tr", has_text="view2")).to_contain_text("PSU 2: no input")
        expect(page.get_by_role("link", name="Site")).to_have_count(0)
        assert rows.first.bounding_box()["y"] < DESKTOP["height"] / 3

        # The address has the filter and the panel, and the history has each view.
        page.get_by_role("link", name="view1").click()
        tab.shows("#details h2", "view1")
        page.reload()
        tab.shows("#details h2", "view1")
        page.keyboard.press("Escape")
        expect(rows).to_have_count(2)
        page.get_by_role("link", name="Overview").click()
        tab.shows("#racks", "view1")
        expect(page.locator("#nodes")).to_have_count(0)
        page.go_back()
        expect(page.get_by_label("Filter the nodes")).to_have_value("view")
        page.go_forward()
        page.locator("#headline a.warning").click()
        tab.shows("#rows .chips .current", "Warning")
        page.get_by_role("link", name="Overview").click()
        page.locator("#racks a.name[title=V]").click()
        page.get_by_role("link", name="List these nodes").click()
        tab.shows("#interpretation", "rack V")
        expect(page.locator("#details")).to_be_hidden()


def test_skipped_nodes_get_no_command(lab: Lab) -> None:
    lab.define("skip[5-8]")
    lab.cli("reserve skip[7-8] --for 1h other-project")
    tab = lab.sign_in("skipper switch", "?filter=skip")
    tab.click("Select 4 nodes")
    tab.choose_power("Power cycle")
    tab.shows("dialog .preview", "skip[5-6]: power cycle", "skip[7-8]: reserved by", "Skipped")
    expect(tab.confirm).to_have_text("Power cycle 2 nodes")
    tab.finish("): done")
    assert [calls(f"skip{number}") for number in range(5, 9)] == [["power cycle"]] * 2 + [[]] * 2
    for action, text in ("Jobs", "skip[5-6]: 2 done"), ("Reserve", "skip[7-8]"):
        tab.click(action)
        if action == "Reserve":
            tab.page.get_by_label("Reason").fill("mine")
        tab.shows("dialog", text)
        expect(tab.page.locator("dialog")).not_to_contain_text(re.compile(r"\[\d:"))
        tab.click("Close")
    lab.cli("release skip[7-8]")


def test_reservations(lab: Lab) -> None:
    lab.define("e[1-2]", "location.rack=E")
    tab = lab.sign_in("reserver switch", "?rack=E")
    tab.page.click("#select-rack")
    tab.choose_power("Reset")
    expect(tab.confirm).to_be_enabled()
    lab.cli("reserve e2 --for 1h burn-in")
    tab.confirm.click()
    tab.shows("dialog", "Nothing was sent", "e2: reserved by", "burn-in", "Skipped", "e1: power reset")
    expect(tab.confirm).to_have_text("Reset e1")
    tab.confirm.click()
    tab.has_result("done", "e1")
    expect(tab.page.locator("dialog table")).not_to_contain_text("e2")
    tab.shows("dialog", "Not changed, because they are reserved: e2")
    tab.click("Close")
    tab.choose_power("Power off")
    tab.page.get_by_label("Override").check()
    tab.shows("dialog .preview", "e[1-2]: power off", "will be overridden")
    tab.finish("done")
    assert calls("e2") == ["power off"]
    tab.click("Reserve")
    tab.page.get_by_label("Reason").fill("new DIMMs")
    tab.finish("reserved")
    assert "token/reserver" in lab.cli("reserve")
    tab.choose_power("Power cycle")
    tab.shows("dialog .preview", "e1: power cycle", "Your own reservation does not block")
    tab.confirm.click()
    tab.has_result("done", "e1")
    assert calls("e2") == ["power off"]
    tab.click("Close")
    tab.find("e2")
    tab.choose_power("Power on", "e2")
    tab.shows("dialog .preview", "No node is changed")
    expect(tab.confirm).to_be_disabled()
    tab.click("Close")
    tab.page.keyboard.press("Escape")
    tab.click("Release")
    tab.finish("released")
    assert "DIMMs" not in lab.cli("reserve") and "burn-in" in lab.cli("reserve")


def test_no_advice_about_options(lab: Lab) -> None:
    lab.define("advised1")
    lab.cli("reserve advised1 --for 1h theirs")
    tab = lab.sign_in("advised switch", "?node=advised1")
    for action, cause in ("Release", "stays reserved"), ("Reserve", "requires a reason"):
        tab.click(f"{action} advised1")
        if action == "Reserve":
            tab.page.get_by_label("Reason").fill(" ")
        tab.shows("dialog", cause)
        expect(tab.page.locator("dialog")).not_to_contain_text(re.compile("--anyway|usage:"))
        tab.click("Close")
    lab.cli("release advised1")


def test_rename(lab: Lab) -> None:
    lab.define("f[1-2]")
    tab = lab.sign_in("renamer switch", "?node=f1")
    tab.choose_power("Reset", "f1")
    expect(tab.confirm).to_be_enabled()
    lab.cli("node rename f1 f3")
    lab.cli("node rename f2 f1")
    tab.confirm.click()
    tab.shows("dialog", "a node was renamed")
    lab.cli("node rename f1 f2")
    lab.cli("group define f1 nodes=f2,f3")
    tab.confirm.click()
    tab.is_refused("No longer a node: f1")
    assert calls("f1") + calls("f2") + calls("f3") == []


def test_removed_node(lab: Lab) -> None:
    lab.define("gone[1-2]")
    tab = lab.sign_in("remover switch", "?filter=gone")
    for node in "gone1", "gone2":
        tab.page.get_by_label(f"Select {node}").check()
    lab.cli("node remove gone2 -y")
    tab.page.locator("#selection-identify").click()
    tab.is_refused("No longer a node: gone2")
    tab.shows("#selection", "1 node selected")


def test_jobs(lab: Lab) -> None:
    lab.define("g[1-3]")
    fault = write("machines/g1.error", "broken\n")
    job = lab.document("power g[1-3] reset --at-once 1 --check health --detach -y")["jobs"][0]["id"]
    stranger = lab.sign_in("stranger switch")
    stranger.click(f"Cancel {job}")
    stranger.is_refused("other users")
    tab = lab.sign_in("jobs all")
    tab.click(f"Retry {job}")
    tab.has_result("failed", "g1")
    fault.unlink()
    hold = write("machines/g2.hold", "")
    tab.finish("done")
    wait_until("g2 has begun", lambda: calls("g2"))
    for order, state in ("Pause", "paused"), ("Resume", "running"), ("Cancel", "cancelled"):
        tab.click("Jobs")
        tab.click(f"{order} {job}")
        tab.shows("dialog .preview", f"): {state}")
        tab.finish(f"): {state}")
    hold.unlink()
    assert lab.document(f"jobs watch {job}")["jobs"][0]["state"] == "cancelled"
    assert [len(calls(node)) for node in ("g1", "g2", "g3")] == [2, 1, 0]


def test_job_list_refreshes(lab: Lab) -> None:
    lab.define("listed1")
    hold = write("machines/listed1.hold", "")
    job = lab.document("power listed1 reset --detach -y")["jobs"][0]["id"]
    tab = lab.sign_in("lister all")
    tab.click("Jobs")
    expect(tab.button(f"Pause {job}")).to_be_visible()
    hold.unlink()
    expect(tab.button(f"Pause {job}")).to_have_count(0)
    tab.shows("dialog", "listed1: 1 done")


def test_link_to_a_removed_node(lab: Lab) -> None:
    lab.define("web1,web10")
    tab = lab.sign_in("linker switch", "?node=web1")
    expect(tab.button("Power web1")).to_be_visible()
    lab.cli("node remove web1 -y")
    expect(tab.page.locator("#details h2")).to_have_text("Not found")
    tab.page.get_by_label("Find a node").fill("web1")
    tab.page.keyboard.press("Enter")
    expect(tab.page.locator("#details h2")).to_have_text("web10")


def test_filter_and_names_in_a_narrow_window(lab: Lab) -> None:
    lab.define("compute-rack12-n[041-044]")
    tab = lab.open("http://127.0.9.1:7462/?filter=compute-rack12&status=warning", PHONE)
    tab.shows(".chips .current", "Warning", "0")
    tab.page.locator(".chips a").first.click()
    expect(tab.page.locator("#rows th.name")).to_have_count(4)
    for cell in tab.page.locator("#rows th.name").all():
        assert cell.evaluate("cell => cell.scrollWidth <= cell.clientWidth")
    tab.assert_fits()


def test_ipmi_and_redfish(lab: Lab) -> None:
    start_bmc(1)
    tab = lab.sign_in("protocols switch")
    for node, number in ("ipmi", 1), ("redfish", 2):
        write(f"machines/{node}.real", "")
        lab.define(node, f"bmc=127.0.8.{number} hardwaremanagement.method={node} bmcuser=admin bmcpass=hush")
        if node == "redfish":
            lab.cli(f"attrib redfish pubkeys.tls_hardwaremanager=sha256\\${create_certificate('bmc')}")
            spawn("redfish", f"{sys.executable} -B {TOP}/tests/system/running_bmc.py bmc.pem 127.0.8.2")
        lab.repeat(f"power {node} status")
        tab.find(node)
        tab.choose_power("Reset", node)
        tab.finish("done")
    tab.find("ipmi")
    tab.inspect("Sensors", "CPU Temp", "50")
    tab.choose_power("Power off", "ipmi")
    tab.finish("done")
    assert Path("bmc1/power").read_text().strip() == "0"


def test_power_off_during_a_job(lab: Lab) -> None:
    lab.define("h1")
    write("mgt1/wait.toml", "command = ['false']\nchanges = false\n")
    lab.cli("action add mgt1/wait.toml")
    job = lab.document("power h1 on --check wait --check-timeout 1h --detach -y")["jobs"][0]["id"]
    wait_until("the job has the node", lambda: calls("h1"))
    tab = lab.sign_in("emergency switch", "?node=h1")
    tab.choose_power("Power off", "h1")
    tab.finish("done")
    assert calls("h1") == ["power on", "power off"]
    attempt(f"collective jobs cancel {job} --now")


def test_drain(lab: Lab) -> None:
    lab.define("pinned", "collective.managercandidates=mgt3")
    tab = lab.sign_in("drainer members")
    tab.click("Drain mgt3")
    tab.shows("dialog .names", "pinned")
    tab.shows("dialog .warning", "pinned")
    tab.finish("mgt3")
    tab.click("Undrain mgt3")
    assert lab.document("members mgt3")["members"][0]["draining"]
    tab.finish("mgt3")
    expect(tab.button("Drain mgt3")).to_be_visible()
    assert "undrain mgt3" in lab.cli("log")
    lab.cli("node remove pinned")


def test_drain_is_calm(lab: Lab) -> None:
    lab.define("calm[1-40]", "collective.managercandidates=mgt3,mgt2 collective.managerpolicy=ordered")
    tab = lab.sign_in("calm members")
    page = partial(tab.page.request.get, "http://127.0.9.1:7462/?filter=calm")
    wait_until("the page has the managers", lambda: 'class="name">mgt3' in page().text().replace("extra ", ""))
    tab.click("Drain mgt3")
    expect(tab.confirm).to_be_enabled()
    tab.confirm.click()

    def has_moved() -> bool:
        text = page().text()
        assert "No manager" not in text
        return 'class="name">mgt3' not in text.replace("extra ", "") and text.count(">mgt2<") >= 40

    members.wait_until("the nodes have moved", has_moved, every=0.02)
    tab.shows("dialog .message.good", "mgt3")
    tab.page.keyboard.press("Escape")
    expect(tab.button("Undrain mgt3")).to_be_focused()
    lab.cli("undrain mgt3")
    lab.cli("node remove calm[1-40] -y")


def test_paused_job_is_followed_behind_a_proxy(lab: Lab) -> None:
    lab.define("p[1-2]")
    write("machines/p1.error", "connection refused\n")
    job = lab.document("power p[1-2] reset --at-once 1 --check health --detach -y")["jobs"][0]["id"]
    tab = lab.open(PROXIED + "?theme=dark")
    tab.sign_in(lab.token("follower all"))
    tab.shows("#alerts", f"{job} (power reset) is paused")
    tab.shows("#headline .collective", "Healthy")
    tab.click("Jobs")
    tab.click(f"Show {job}")
    tab.shows("dialog", "): paused")
    lab.cli(f"jobs resume {job}")
    tab.has_result("done", "p2")
    tab.click("Close")
    tab.page.get_by_role("link", name="Nodes", exact=True).click()
    tab.find("p1")
    assert tab.page.url.startswith(PROXIED) and "theme=dark" in tab.page.url
    attempt(f"collective --socket {lab.members[0].socket} jobs cancel {job}")


def test_late_cancellation(lab: Lab) -> None:
    lab.define("late1")
    hold = write("machines/late1.hold", "")
    job = lab.document("power late1 reset --detach -y")["jobs"][0]["id"]
    tab = lab.sign_in("late all")
    tab.click(f"Cancel {job}")
    expect(tab.confirm).to_be_enabled()
    hold.unlink()
    lab.cli(f"jobs watch {job}")
    tab.finish("too late to cancel", "): done")


def test_reload_after_closing_the_dialog(lab: Lab) -> None:
    lab.define("slow1")
    hold = write("machines/slow1.hold", "")
    tab = lab.sign_in("impatient switch", "?node=slow1")
    tab.choose_power("Power off", "slow1")
    tab.confirm.click()
    wait_until("the BMC has the command", lambda: calls("slow1"))
    tab.click("Close")
    tab.click("Jobs")
    tab.page.reload()
    tab.shows("dialog", "Power off slow1", "Outcome unknown")
    hold.unlink()
    tab.click("Close")
    wait_until("the notice is forgotten", lambda: "slow1" not in tab.page.evaluate("JSON.stringify(sessionStorage)"))


def test_script_fails_to_load(lab: Lab) -> None:
    for script in "scripts/dom.js", "page.js":
        tab = lab.open("about:blank")
        tab.page.route(f"**/{script}", lambda route: route.abort(), times=1)
        tab.page.goto(url_of(1))
        tab.shows("#notice", "reload the page")
        expect(tab.page.get_by_label("API token")).to_be_editable()


def test_sort_while_typing(lab: Lab) -> None:
    lab.define("typed[1-2]")
    tab = lab.open("http://127.0.9.1:7462/?filter=&sort=-manager", PHONE)
    expect(tab.page.locator("#sort-manager")).to_be_visible()
    tab.page.get_by_label("Filter the nodes").evaluate("""field => {
        field.value = "typed";
        field.dispatchEvent(new Event("input", {bubbles: true}));
        document.getElementById("sort-node").click();
    }""")
    tab.shows("#rows [aria-sort]", "Node")
    expect(tab.page.locator("#rows th.name")).to_have_text(["typed1", "typed2"])
    expect(tab.page.get_by_label("Filter the nodes")).to_have_value("typed")


def test_top_bar_beside_the_panel(lab: Lab) -> None:
    lab.define("side1", "collective.monitor.power=1h")
    wait_until("the state is recorded", lambda: "power finds" in lab.cli("log side1"))
    tab = lab.open(url_of(1) + "?node=side1", {"width": 1280, "height": 720})
    tab.sign_in(lab.token("sidebar all"))
    tab.inspect("History", "power: on")
    bar, panel = (tab.page.locator(part).bounding_box() for part in ("header", "#details"))
    assert panel["y"] >= bar["y"] + bar["height"] - 1, (bar, panel)
    tab.click("Jobs")
    tab.shows("dialog h2", "Jobs")


def test_frozen_member(lab: Lab) -> None:
    lab.define("frozen1", "collective.managercandidates=mgt3")
    tab = lab.sign_in("historian all", "?node=frozen1")
    lab.members[2].process.send_signal(signal.SIGSTOP)
    try:
        tab.shows("#headline", "mgt3 is down")
        time.sleep(FROZEN_S)
    finally:
        woken = datetime.now(UTC)
        lab.members[2].process.send_signal(signal.SIGCONT)
        lab.settle()

    def lines(event: str) -> list[dict]:
        return [line for line in lab.document("log frozen1")["lines"] if line["arguments"] == [event]]

    [regained] = members.wait_until("the outage is recorded", partial(lines, "regained quorum"))
    [lost] = lines("lost quorum")
    assert (woken - datetime.fromisoformat(lost["time"])).total_seconds() >= FROZEN_S, lost
    assert int(re.search(r"lasted (\d+)s", regained["result"])[1]) >= FROZEN_S, regained
    tab.inspect("History", "mgt3 lost quorum", regained["result"])
    lab.cli("node remove frozen1 -y")


def test_unknown_outcomes_behind_a_proxy(lab: Lab) -> None:
    lab.define("i1")
    tab = lab.open(PROXIED + "?node=i1")
    tab.sign_in(lab.token("proxied switch"))
    write("machines/i1.unanswered", "")
    tab.choose_power("Power off", "i1")
    tab.finish("unknown", "is not repeated")
    hold = write("machines/i1.hold", "")
    tab.choose_power("Reset", "i1")
    tab.confirm.click()
    tab.shows("dialog", "Outcome unknown", "504")
    tab.page.reload()
    tab.shows("dialog", "Outcome unknown")
    expect(tab.confirm).to_have_count(0)
    hold.unlink()
    assert calls("i1") == ["power off", "power reset"]


def test_resend_by_the_browser(lab: Lab) -> None:
    """Chromium repeats a POST whose connection breaks. It reaches the same member, or another one after a failover."""
    write("haproxy.cfg", HAPROXY)
    spawn("haproxy", "haproxy -db -f haproxy.cfg")
    for node, failover, cause in ("m1", "", "arrived before"), ("m2", "disable server members/mgt1;", "another member"):
        lab.define(node)
        hold = write(f"machines/{node}.hold", "")
        token = lab.token(f"resend-{node} switch")
        tab = lab.open(f"https://127.0.0.4/?node={node}")
        tab.sign_in(token)
        tab.choose_power("Reset", node)
        tab.page.get_by_label("Override").check()
        tab.confirm.click()
        wait_until("the BMC has the command", partial(calls, node))
        with socket.socket(socket.AF_UNIX) as control:
            control.connect("/run/haproxy.sock")
            control.sendall(f"{failover} shutdown sessions server members/mgt1\n".encode())
            tab.shows("dialog", "Outcome unknown", cause)
        hold.unlink()
        assert calls(node) == ["power reset"]


def test_keyboard_at_phone_width(lab: Lab) -> None:
    node = "node-with-a-long-name-that-does-not-fit-on-a-phone-0001"
    lab.define(node)
    tab = lab.open(url_of(1), PHONE)
    keyboard = tab.page.keyboard
    expect(tab.page.get_by_label("API token")).to_be_focused()
    keyboard.type(lab.token("keyboard all") + "\n")
    tab.tab_to(tab.page.get_by_role("link", name="Nodes", exact=True))
    keyboard.press("Enter")
    tab.tab_to(tab.page.get_by_label("Filter the nodes"))
    keyboard.type("phone")
    expect(tab.page.locator("#rows th.name")).to_have_count(1)
    tab.tab_to(tab.page.get_by_label(f"Select {node}"))
    keyboard.press("Space")
    lab.cli(f"attrib {node} location.rack=K9")
    tab.shows("#rows", "K9")
    expect(tab.page.get_by_label(f"Select {node}")).to_be_focused()
    keyboard.press("Tab")
    keyboard.press("Enter")
    tab.tab_to(tab.button(f"Power {node}"))
    keyboard.press("Enter")
    keyboard.press("ArrowDown")
    tab.tab_to(tab.confirm)
    tab.assert_fits()
    keyboard.press("Enter")
    tab.has_result("done", node)
    keyboard.press("Escape")
    expect(tab.button(f"Power {node}")).to_be_focused()
    tab.tab_to(tab.button("Attributes"))
    keyboard.press("Enter")
    tab.shows("#inspector", "location.rack")
    tab.assert_fits()
    keyboard.press("Escape")
    expect(tab.page.locator("#rows").get_by_role("link", name=node)).to_be_focused()
    assert calls(node) == ["power shutdown"]


def test_open_page(lab: Lab) -> None:
    # The sandbox has neither a route nor a name server, so the real `bmc` fails with these addresses in its errors.
    for node, address in ("j1", "192.0.2.7"), ("j2", "private-host"):
        write(f"machines/{node}.real", "")
        lab.define(node, f"bmc={address} collective.monitor.power=10s")
    lab.sign_in("reader look").shows("#alerts", "192.0.2.7", "private-host")
    tab = lab.open("http://127.0.9.1:7462/")
    tab.shows("#alerts", "j1: (address hidden): Network is unreachable", "j2: (address hidden)")
    for node in "j1", "j2":
        tab.find(node)
        tab.shows("#details", "(address hidden)")
        assert not any(text in tab.page.content() for text in ("192.0.2.7", "private-host", "data-action", "token/"))
    tab.page.goto("http://127.0.9.1:7462/?filter=j[1-2]")
    tab.shows("#rows", "power: (address hidden): Network is unreachable")
    assert not any(text in tab.page.content() for text in ("192.0.2.7", "private-host"))
    assert tab.page.request.post("http://127.0.9.1:7462/v1/requests/status").status == 404
    lab.cli("node remove j1,j2 -y")


def test_failover(lab: Lab) -> None:
    lab.define("k1", "collective.managercandidates=mgt3,mgt2 collective.managerpolicy=ordered")
    hold = write("machines/k1.hold", "")
    tab = lab.sign_in("failover switch", "?node=k1")
    tab.choose_power("Reset", "k1")
    tab.confirm.click()
    wait_until("the BMC has the command", lambda: calls("k1"))
    lab.members[2].stop(crash=True)
    try:
        tab.has_result("unknown", "k1")
        hold.unlink()
        tab.click("Close")
        tab.inspect("Console", "no response from mgt3")
        tab.choose_power("Power off", "k1")
        tab.finish("done")
        assert calls("k1") == ["power reset", "power off"]
    finally:
        lab.members[2].launch()
        lab.settle()


def test_no_quorum(lab: Lab) -> None:
    lab.define("l1")
    tab = lab.sign_in("patient switch", "?node=l1")
    reloaded = lab.sign_in("reloader look")
    tab.choose_power("Reset", "l1")
    expect(tab.confirm).to_be_enabled()
    for member in lab.members[1:]:
        member.process.send_signal(signal.SIGSTOP)
    try:
        tab.shows("#stale", "Stale data", "Tokens cannot be checked, because this member has no quorum")
        expect(tab.page.locator("#stale").get_by_role("link", name="mgt2")).to_have_attribute("href", url_of(2))
        tab.confirm.click()
        tab.is_refused("quorum")
        reloaded.page.reload()
        reloaded.shows("#notice", "Tokens cannot be checked", "still signed in")
    finally:
        for member in lab.members[1:]:
            member.process.send_signal(signal.SIGCONT)
        lab.settle()
    expect(tab.page.locator("#stale")).to_be_hidden()
    tab.shows("#account", "patient")
    reloaded.shows("#account", "reloader")
    assert calls("l1") == []


def test_partitioned_site(lab: Lab) -> None:
    lab.define("north1,south1", "info.note=compass")
    lab.cli("site add north --members mgt3 --nodes north1 --yes")
    inside = lab.sign_in("inside switch --nodes north1,south1", "?node=north1", member=3)
    outside = lab.sign_in("outside switch", "?node=north1")
    lab.cli("reserve south1 --for 1h elsewhere")
    inside.shows("#monitors", "elsewhere")
    rules = "".join(f"ip {end} 127.0.9.3 ip protocol udp drop; " for end in ("saddr", "daddr"))
    run(f"nft 'table ip wan {{ chain input {{ type filter hook input priority 0; {rules}}}; }}'")
    try:
        inside.shows("#headline", "Site partitioned")
        outside.shows("#headline", "Site unreachable")
        for name in "Sensors", "Console", "Attributes", "Revision", "History":
            inside.inspect(name)
            assert inside.page.locator("#inspector .message.critical").count() == 0, inside.page.inner_text("#inspector")
        inside.choose_power("Reset", "north1")
        inside.finish("done")
        inside.click("Identify north1")
        inside.finish("done")
        inside.click("Reserve north1")
        inside.page.get_by_label("Reason").fill("on site")
        inside.finish("reserved")
        inside.shows("#monitors", "on site")
        inside.find("south1")
        inside.choose_power("Reset", "south1")
        inside.is_refused("north")
        outside.inspect("Attributes", "may be outdated", "compass")
        outside.choose_power("Reset", "north1")
        outside.is_refused("north")
        assert (calls("north1"), calls("south1")) == (["power reset", "identify on"], [])
    finally:
        run("nft delete table ip wan")


def passes(lab: Lab, name: str) -> bool:
    try:
        globals()[f"test_{name}"](lab)
        assert not any(tab.errors for tab in lab.tabs)
        print(f"{name}: ok")
        return True
    except Exception:  # noqa: BLE001 - the other tests still run
        print(f"{name}: FAILED\n{traceback.format_exc()}")
        for tab in lab.tabs:
            print("page:", tab.errors, tab.page.locator("#notice, #details, dialog").all_inner_texts())
        return False
    finally:
        while lab.tabs:
            lab.tabs.pop().page.context.close()


def main() -> None:
    enter("chromium", "haproxy", "ipmi_sim", "nginx", "nft", "openssl")
    run("mount -t tmpfs tmpfs /var/lib/nginx")
    create_certificate("proxy")
    spawn("nginx", f"nginx -e stderr -c {write('nginx.conf', NGINX)}")
    names = sys.argv[1:] or [name.removeprefix("test_") for name in globals() if name.startswith("test_")]
    with sync_playwright() as playwright:
        lab = Lab(launch(playwright))
        failed = [name for name in names if not passes(lab, name)]
    sys.exit(1 if failed else 0)


if __name__ == "__main__":
    main()
