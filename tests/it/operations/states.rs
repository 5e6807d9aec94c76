//! Tests of monitors: the last known states of nodes, and the events and hooks for state changes.

use crate::support::nodes::{managed, manager};
use crate::support::scripts::{lines_of, script};
use crate::support::socket_http::get;
use crate::support::test_member::{PATIENCE, Plan, TestMember, three, wait_until};

/// Shares a hook that appends a line to a file for one kind of event.
fn add_logging_hook(member: &TestMember, kind: &str, line: &str) -> std::path::PathBuf {
    let (hook, hook_log) = (member.home().join("tell"), member.home().join("told"));
    script(&hook, &format!("[ $COLLECTIVE_EVENT != {kind} ] || echo \"{line}\" >>{}", hook_log.display()));
    member.ok(&["hooks", "add", &hook.to_string_lossy()]);
    hook_log
}

#[test]
fn a_state_change_is_shown_on_every_member_and_announced_once() {
    let mut members = three();
    let (machine, definition) = (members[0].home().join("machine"), members[0].home().join("power.toml"));
    let text = format!("[ $1 = status ] || echo $1 >{0}; cat {0}", machine.display());
    let rest = "args = ['{0}']\nreads = ['', 'status']\ndefaults = { 0 = 'status' }";
    std::fs::write(&definition, format!("script = '''#!/bin/sh\n{text}'''\n{rest}")).expect("our own directory");
    std::fs::write(&machine, "on\n").expect("our own directory");
    members[0].ok(&["action", "add", &definition.to_string_lossy()]);
    let hook_log =
        add_logging_hook(&members[0], "machine-changed", "$COLLECTIVE_MEMBER $COLLECTIVE_NODE $COLLECTIVE_STATE");
    managed(&members[0], "n1", &["collective.managercandidates=mgt2,mgt3", "collective.managerpolicy=ordered"]);
    assert!(members[0].refuses(&["monitor", "n1", "bmcreset"], 64).contains("cannot be a monitor"));

    members[0].ok(&["monitor", "n1", "power", "--every", "1h"]);
    wait_until("the monitor has looked", PATIENCE * 2, || lines_of(&hook_log) == ["mgt2 n1 on"]);
    members[0].ok(&["power", "n1", "off"]);
    wait_until("it looks again after a switch", PATIENCE, || lines_of(&hook_log) == ["mgt2 n1 on", "mgt2 n1 off"]);
    wait_until("others know", PATIENCE, || members[0].ok(&["node", "list", "--state", "power=off"]) == "n1\n");
    assert!(members[0].ok(&["status"]).contains("Machines  power: 1 off\n"));
    assert!(members[0].ok(&["node", "list", "-l"]).contains("n1    off ("));
    assert!(get(&members[0], "/metrics").contains("collective_machines{monitor=\"power\",state=\"off\"} 1"));
    wait_until("the dashboard shows it", PATIENCE, || get(&members[0], "/").contains("title=\"n1: Off\""));

    members[1].kill();
    wait_until("the node is taken over", PATIENCE, || manager(&members[0], "n1").as_deref() == Some("mgt3"));
    let looked = || get(&members[2], "/metrics").contains("action=\"power\"");
    wait_until("the next manager has looked", PATIENCE * 2, looked);
    std::fs::remove_file(machine).expect("it is there");
    members[0].ok(&["monitor", "n1", "power", "--every", "5s"]);
    wait_until("a machine that does not say is unknown", PATIENCE * 2, || lines_of(&hook_log).len() > 2);
    assert_eq!(lines_of(&hook_log), ["mgt2 n1 on", "mgt2 n1 off", "mgt3 n1 unknown"]);

    members[0].ok(&["monitor", "n1", "--off"]);
    assert!(!members[0].ok(&["status"]).contains("Machines"));
}

#[test]
fn the_loss_of_a_member_runs_a_hook_on_one_other() {
    let mut members = three();
    let hook_log = add_logging_hook(&members[0], "member-down", "$COLLECTIVE_MEMBER");
    members[0].ok(&["wait", "--converged"]);
    assert!(members[2].ok(&["hooks", "list"]).contains("tell  ok, shared"));
    let has_seen = |member: &TestMember| member.ok(&["events", "--kind", "member-down"]).contains("mgt1");

    members[0].kill();
    wait_until("both have seen it", PATIENCE, || has_seen(&members[1]) && has_seen(&members[2]));
    wait_until("the hook has run", PATIENCE, || !lines_of(&hook_log).is_empty());

    // The same hook for a later event shows that mgt3 has had enough time to run it.
    let later = add_logging_hook(&members[2], "attribute-changed", "$COLLECTIVE_MEMBER");
    members[2].ok(&["node", "define", "n1", "custom.x=1"]);
    wait_until("mgt3 has run hooks since", PATIENCE, || lines_of(&later).contains(&"mgt3".to_owned()));
    assert_eq!(lines_of(&hook_log), ["mgt2"]);
}

/// Shares an action that only reads. Its script has the member's home directory in `$home`.
fn share_action(member: &TestMember, name: &str, script: &str, rest: &str) {
    let file = member.home().join(format!("{name}.toml"));
    let text = format!("script = '''#!/bin/sh\nhome={}\n{script}'''\nchanges = false\n{rest}", member.home().display());
    std::fs::write(&file, text).expect("our own directory");
    member.ok(&["action", "add", &file.to_string_lossy()]);
}

#[test]
fn the_dashboard_shows_a_node_as_healthy_only_if_its_health_is_polled() {
    let member = Plan::new("mgt1").wan().start();
    share_action(&member, "power", "echo on", "");
    share_action(&member, "health", "echo ok", "");
    managed(&member, "n1", &["collective.monitor.power=1h"]);
    managed(&member, "n2", &["collective.monitor.power=1h", "collective.monitor.health=1h"]);
    wait_until("both nodes were polled", PATIENCE * 2, || {
        get(&member, "/?filter=power%3Don").contains("of 2 nodes") && get(&member, "/").contains("title=\"n2: OK\"")
    });
    let page = get(&member, "/") + &get(&member, "/?filter=");
    assert!(page.contains("title=\"n1: Not monitored\"") && page.contains("health not polled"), "{page}");
}

#[test]
fn one_missed_poll_is_not_an_event_and_two_in_a_row_are() {
    let member = Plan::new("mgt1").wan().start();
    let script = "echo >>$home/polls; case $(wc -l <$home/polls) in 1) echo on ;; 3) echo off ;; *) exit 69 ;; esac";
    share_action(&member, "probe", script, "");
    let hook_log = add_logging_hook(&member, "machine-changed", "$COLLECTIVE_STATE");
    managed(&member, "n1", &[]);
    member.ok(&["monitor", "n1", "probe", "--every", "5s"]);
    wait_until("there are three events", PATIENCE * 3, || lines_of(&hook_log).len() == 3);
    assert_eq!(lines_of(&hook_log), ["on", "off", "unknown"]);
}

#[test]
fn monitors_pause_after_a_rejected_login_until_the_password_is_corrected_on_either_side() {
    let member = Plan::new("mgt1").wan().start();
    let script = "[ $BMC_PASSWORD = $(cat $home/password) ] && exec echo on\n\
                  echo $BMC_PASSWORD >>$home/rejected; echo wrong password >&2; exit 104";
    for name in ["power", "probe"] {
        share_action(
            &member,
            name,
            script,
            "env = { BMC_HOST = '{bmc}', BMC_USER = 'admin', BMC_PASSWORD = '{bmcpass}' }",
        );
    }
    std::fs::write(member.home().join("password"), "right").expect("our own directory");
    member.ok(&["group", "define", "sled", "bmc=bmc1", "bmcpass=first"]);
    managed(&member, "n1,n2", &["groups=sled"]);
    let rejected = || lines_of(&member.home().join("rejected"));

    member.ok(&["monitor", "sled", "power", "probe", "--every", "1h"]);
    let is_paused = || member.ok(&["status"]).matches("polling is paused for 2 nodes").count() == 2;
    wait_until("both monitors are paused for both nodes", PATIENCE * 2, is_paused);
    assert!(member.ok(&["node", "list", "-l", "n1"]).contains("wrong password"));
    assert_eq!(rejected(), ["first"]);

    member.ok(&["attrib", "--group", "sled", "bmcpass=second"]);
    wait_until("the new password is tried", PATIENCE * 2, || rejected().len() > 1);
    std::fs::write(member.home().join("password"), "second").expect("our own directory");
    member.ok(&["run", "n1", "power"]);
    wait_until("polling has resumed", PATIENCE * 2, || member.ok(&["status"]).matches(": 2 on\n").count() == 2);
    assert_eq!(rejected(), ["first", "second"]);
}

#[test]
fn recorded_consoles_on_one_bmc_cost_one_failed_login_and_their_pause_is_reported() {
    let member = Plan::new("mgt1").wan().start();
    let script = "[ $BMC_PASSWORD = right ] && echo login: && exec cat\n\
                  echo $BMC_PASSWORD >>$home/rejected; echo wrong password >&2; exit 104";
    let rest = "terminal = true\nenv = { BMC_HOST = '{bmc}', BMC_USER = 'admin', BMC_PASSWORD = '{bmcpass}' }";
    let definition = format!("script = '''#!/bin/sh\nhome={}\n{script}'''\n{rest}", member.home().display());
    std::fs::write(member.home().join("actions.d/console.toml"), definition).expect("our own directory");
    let hook_log = add_logging_hook(&member, "machine-changed", "$COLLECTIVE_SOCKET");
    member.ok(&["group", "define", "sled", "bmc=bmc1", "hardwaremanagement.deviceid={n1}", "bmcpass=first"]);
    managed(&member, "n[1-8]", &["groups=sled"]);
    member.ok(&["attrib", "--group", "sled", "console.logging=full"]);

    let is_paused = || member.ok(&["status"]).contains("console logging is paused for 8 ");
    wait_until("the pause is reported", PATIENCE * 3, is_paused);
    assert!(member.ok(&["node", "list", "-l", "n8"]).contains("wrong password"));
    assert_eq!(lines_of(&member.home().join("rejected")), ["first"]);
    let entries = member.json(&["log", "n8"])["entries"].as_array().cloned().unwrap_or_default();
    assert_eq!(entries.iter().filter(|entry| entry["end"].is_object()).count(), 1, "{entries:?}");
    wait_until("a hook has run", PATIENCE, || !lines_of(&hook_log).is_empty());
    assert_eq!(lines_of(&hook_log)[0], member.socket().to_string_lossy());

    member.ok(&["attrib", "--group", "sled", "bmcpass=right"]);
    let is_open = || member.run(&["console", "--log", "n1"]).stdout.contains("login:");
    wait_until("logging resumes", PATIENCE * 3, || !is_paused() && is_open());
}
