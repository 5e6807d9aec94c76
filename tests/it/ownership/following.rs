//! Tests of services that follow a node's manager, using the shipped virtual IP example on real networks.

use std::path::{Path, PathBuf};

use crate::support::lab::Lab;
use crate::support::nodes::{managed, manager};
use crate::support::scripts::{lines_of, script};
use crate::support::test_member::{PATIENCE, Plan, TestMember, assemble, clean, run, settle, wait_until};

const ADDRESS: &str = "192.0.2.50";
const ADDRESS_HOOK: &str = concat!(env!("CARGO_MANIFEST_DIR"), "/packaging/examples/service.d/address");

/// Waits until a member other than `former` has the address, and returns it. Asserts that two never have it at once.
#[track_caller]
fn next_holder(lab: &Lab, former: Option<usize>) -> usize {
    let has_it = |at: usize| {
        let words = ["-n", &lab.namespace(at + 1), "-o", "address", "show", "to", ADDRESS];
        !run(clean("ip").args(words)).good().is_empty()
    };
    let mut holder = None;
    wait_until("another member has the address", PATIENCE, || {
        holder = (0..3).find(|at| Some(*at) != former && has_it(*at));
        holder.is_some()
    });
    assert!(!former.is_some_and(has_it), "two members have the address");
    holder.unwrap_or_default()
}

#[test]
fn a_virtual_ip_follows_the_manager_through_a_drain_a_partition_a_hang_and_a_crash() {
    let Some(lab) = Lab::build(3) else { return };
    let mut members = lab.three();
    members[0].ok(&["hooks", "add", ADDRESS_HOOK]);
    let service = format!("collective.service.address={ADDRESS}/32 lo");
    // Hooks are slow beside other tests.
    managed(&members[0], "front", &["collective.managercandidates=mgt[1-3]", &service, "collective.servicetimeout=3s"]);
    let mut holder = next_holder(&lab, None);

    let drained = members[holder].name().to_owned();
    members[0].ok(&["drain", &drained]);
    holder = next_holder(&lab, Some(holder));
    members[0].ok(&["undrain", &drained]);

    lab.isolate(holder + 1);
    holder = next_holder(&lab, Some(holder));
    lab.heal();
    settle(&members.each_ref());

    let hung = holder;
    members[hung].pause();
    holder = next_holder(&lab, Some(hung));
    members[hung].resume();
    settle(&members.each_ref());

    members[holder].kill();
    holder = next_holder(&lab, Some(holder));
    assert_eq!(manager(&members[holder], "front").as_deref(), Some(members[holder].name()));
}

#[test]
fn the_stop_of_a_virtual_ip_succeeds_only_once_the_address_is_gone() {
    let Some(lab) = Lab::build(1) else { return };
    let namespace = lab.namespace(1);
    let ip = |words: &str| run(clean("ip").args(["-n", &namespace]).args(words.split(' '))).good();
    let has_address = || ip("-o address show").contains(ADDRESS);
    let bin = tempfile::tempdir().expect("a directory");
    // The hook finds an `ip` that first runs this fault.
    let stops = |value: &str, fault: &str| {
        script(&bin.path().join("ip"), &format!("{fault}\nPATH=${{PATH#*:}} exec ip \"$@\""));
        let path = format!("PATH={}:{}", bin.path().display(), std::env::var("PATH").unwrap_or_default());
        run(clean("ip").args(["netns", "exec", &namespace, "env", &path, ADDRESS_HOOK, "stop", value])).code == 0
    };
    let value = format!("{ADDRESS}/32 lo");

    ip(&format!("address add {ADDRESS}/32 dev lo metric 4242"));
    ip(&format!("address add {ADDRESS}/24 dev lo metric 4242"));
    for fault in ["exit 1", "exit 2", "kill -9 $$", "[ $2 != del ] || exit 2", "[ $2 != del ] || exit 0"] {
        assert!(!stops(&value, fault) && has_address(), "{fault}");
    }
    assert!(stops(&value, "") && !has_address());
    assert!(stops(&value, ""));

    ip(&format!("address add {ADDRESS}/32 dev lo"));
    assert!(stops(&value, "") && has_address(), "a permanent address stays");
    for invalid in ["192.0.2.999/24", ":::1/64", "front/24", ADDRESS] {
        assert!(stops(invalid, ""), "{invalid}");
    }
}

#[test]
fn a_service_is_stopped_with_its_old_value_and_a_failure_is_its_state() {
    let member = TestMember::on_loopback("mgt1");
    let (dir, hook_log) = (member.home().join("hooks.d/service.d"), member.home().join("told"));
    std::fs::create_dir_all(&dir).expect("our own directory");
    let fails = "[ \"$1 $2\" != 'start bad' ] || { echo no such thing; exit 1; }";
    script(&dir.join("thing"), &format!("echo $COLLECTIVE_EVENT $1 $2 >>{}; {fails}", hook_log.display()));
    managed(&member, "n1", &["collective.managercandidates=mgt1", "collective.service.thing=good"]);
    wait_until("it has started", PATIENCE, || member.ok(&["status"]).contains("service.thing: 1 started"));

    member.ok(&["attrib", "n1", "collective.service.thing=bad"]);

    wait_until("it has failed", PATIENCE, || member.ok(&["node", "list", "-l"]).contains("no such thing"));
    wait_until("the check fails", PATIENCE, || {
        let check = member.run(&["check"]);
        check.code == 2 && check.stdout.contains("the service thing of n1 is down; n1: ")
    });
    let expected = [
        "manager-changed start good",
        "manager-ceased stop good",
        "manager-changed start bad",
        "manager-ceased stop bad",
    ];
    assert_eq!(lines_of(&hook_log)[..4], expected);
    member.ok(&["attrib", "n1", "collective.service.thing=good"]);
    wait_until("the check passes again", PATIENCE, || member.run(&["check"]).code == 0);
}

/// Shares the service hook `name`. It appends "MEMBER VERB" to the returned file, and then runs `body`.
fn share_hook(member: &TestMember, name: &str, body: &str) -> PathBuf {
    let hook = member.home().join(name);
    let calls = member.home().join(format!("{name}.calls"));
    script(&hook, &format!("echo $COLLECTIVE_MEMBER $1 >>{}\n{body}", calls.display()));
    member.ok(&["hooks", "add", "--service", &hook.to_string_lossy()]);
    calls
}

/// Returns the members that were called with `start`, in order, each with the number of its attempts in a row.
fn attempts(calls: &Path) -> Vec<(String, usize)> {
    let lines = lines_of(calls);
    let members: Vec<_> = lines.iter().filter_map(|line| line.strip_suffix(" start")).collect();
    members.chunk_by(PartialEq::eq).map(|run| (run[0].to_owned(), run.len())).collect()
}

#[track_caller]
fn await_state(member: &TestMember, node: &str, text: &str) {
    wait_until(text, PATIENCE, || member.ok(&["node", "list", "-l", node]).contains(text));
}

/// Starts members with leases that outlast a busy machine.
fn members<const N: usize>(names: [&str; N]) -> [TestMember; N] {
    let servers = names.map(|name| Plan::new(name).wan().start());
    assemble(&servers);
    servers
}

#[test]
fn only_a_hook_that_asks_for_health_checks_gets_them() {
    let [member] = members(["mgt1"]);
    let health = member.home().join("health");
    let body = format!(
        "# collective-check-interval: 1s\ncase $1 in start) echo true >{0} ;; check) . {0} ;; esac",
        health.display()
    );
    let checked = share_hook(&member, "checked", &body);
    let plain = share_hook(&member, "plain", "");
    managed(&member, "n1", &["collective.manager=mgt1", "collective.service.checked=x", "collective.service.plain=x"]);
    wait_until("it is checked", PATIENCE, || lines_of(&checked).contains(&"mgt1 check".to_owned()));

    std::fs::write(&health, "echo warning: running hot").expect("our own directory");
    await_state(&member, "n1", "running hot");
    assert_eq!(attempts(&checked), [("mgt1".to_owned(), 1)], "a warning is no failure");

    std::fs::write(&health, "exit 1").expect("our own directory");
    wait_until("it is restarted, and checked for a while", PATIENCE, || {
        lines_of(&checked).iter().rev().take_while(|line| *line == "mgt1 check").count() > 6
    });
    let mut calls = lines_of(&checked);
    calls.dedup();
    assert_eq!(calls, ["mgt1 start", "mgt1 check", "mgt1 stop", "mgt1 start", "mgt1 check"]);
    assert!(member.ok(&["status"]).contains("service.checked: 1 started"));
    assert_eq!(lines_of(&plain), ["mgt1 start"]);
}

#[test]
fn a_failing_service_tries_each_candidate_once_unless_it_cannot_be_stopped() {
    let servers = members(["mgt1", "mgt2", "mgt3"]);
    let server = &servers[0];
    let picky = share_hook(server, "picky", "[ $1 = stop ] || [ $COLLECTIVE_MEMBER = $2 ]");
    let broken = share_hook(server, "broken", "[ $1 = stop ]");
    let stuck_body =
        format!("# collective-check-interval: 1s\n[ $1 = start ] && mkdir {}/once", server.home().display());
    let stuck = share_hook(server, "stuck", &stuck_body);
    let placement =
        ["collective.managercandidates=mgt[1-3]", "collective.managerpolicy=ordered", "collective.manager=mgt1"];
    for (node, service) in [("n1", "picky=mgt3"), ("n2", "broken=x"), ("n3", "stuck=x")] {
        managed(server, node, &[&placement[..], &[&format!("collective.service.{service}")]].concat());
    }
    let tried =
        |counts: [usize; 3]| -> Vec<_> { servers.iter().map(|server| server.name().to_owned()).zip(counts).collect() };

    await_state(server, "n1", "started");
    assert_eq!(attempts(&picky), tried([3, 3, 1]));

    // A member on which it has never failed is preferred.
    server.ok(&["move", "n1", "--to", "mgt1"]);
    wait_until("it is back on mgt3", PATIENCE, || attempts(&picky).len() > 4);
    assert_eq!(attempts(&picky)[3..], [("mgt1".to_owned(), 3), ("mgt3".to_owned(), 1)]);

    wait_until("the last candidate retries", PATIENCE, || {
        attempts(&broken).last().is_some_and(|(_, count)| *count > 3)
    });
    let visited: Vec<_> = attempts(&broken).into_iter().map(|(member, _)| member).collect();
    assert_eq!(visited, ["mgt1", "mgt2", "mgt3"]);

    wait_until("it is retried", PATIENCE, || attempts(&stuck).iter().map(|(_, count)| count).sum::<usize>() > 3);
    assert_eq!(attempts(&stuck).len(), 1, "it may still be running on mgt1");
}
