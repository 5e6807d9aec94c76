//! Tests of node actions and hooks: only the node's manager runs them, whichever member receives the request.

use std::path::Path;
use std::process::Stdio;
use std::time::{Duration, Instant};

use crate::support::lab::Lab;
use crate::support::nodes::{NODES, define_nodes, manager, manages, taken_over};
use crate::support::scripts::{action, script};
use crate::support::test_member::{PATIENCE, TestMember, settle, three, three_on_lan, wait_until};
use crate::support::watch::Runs;

#[test]
fn an_action_runs_on_the_acting_manager_wherever_it_is_asked_for() {
    let members = three();
    action(
        &members,
        "who",
        "echo \"$COLLECTIVE_MEMBER acts for $COLLECTIVE_NODE by $COLLECTIVE_TOKEN: $1\"",
        ", \"{0}\"",
    );
    for (node, member) in [("n1", "mgt1"), ("n2", "mgt2"), ("n3", "mgt3")] {
        members[0].ok(&["node", "define", node, &format!("collective.managercandidates={member}")]);
    }
    for server in &members {
        wait_until("every node is managed", PATIENCE, || {
            ["n1", "n2", "n3"].iter().all(|node| manager(server, node).is_some())
        });
        let output = server.ok(&["run", "n[1-3]", "who", "two words; $(false)"]);
        let mut lines: Vec<_> = output.lines().collect();
        lines.sort_unstable();
        assert_eq!(lines.len(), 3, "{output}");
        for (place, line) in lines.iter().enumerate() {
            let number = place + 1;
            assert!(line.starts_with(&format!("n{number}: mgt{number} acts for n{number} by 0.")), "{line}");
            assert!(line.ends_with(": two words; $(false)"), "{line}");
        }
        let document = server.json(&["run", "n2", "who", "x"]);
        assert_eq!(document["results"][0]["manager"], "mgt2", "{document}");
        assert_eq!(document["results"][0]["status"], 0, "{document}");
    }
}

#[test]
fn failed_actions_unknown_actions_and_missing_managers_are_reported() {
    let members = three();
    action(&members, "fail", "echo trouble; exit 3", "");
    members[0].ok(&["node", "define", "n1", "collective.managercandidates=mgt2"]);
    members[0].ok(&["node", "define", "n2", "collective.managercandidates="]);
    wait_until("the node is managed", PATIENCE, || manager(&members[0], "n1").is_some());

    let failed = members[0].run(&["run", "n1", "fail"]);
    assert_eq!((failed.code, failed.stdout.as_str()), (1, "n1: trouble\n"), "{failed:?}");
    assert!(failed.stderr.contains("n1: exit status 3"), "{failed:?}");
    let unknown = members[0].run(&["run", "n1", "nosuch"]);
    assert!(unknown.code == 105 && unknown.stderr.contains("not found"), "{unknown:?}");
    let orphan = members[0].run(&["run", "n2", "fail"]);
    assert!(orphan.code == 75 && orphan.stderr.contains("n2 has no manager"), "{orphan:?}");
}

#[test]
fn an_action_is_stopped_when_its_client_is_interrupted() {
    let members = three();
    let pid = members[0].home().join("pid");
    action(&members, "hang", &format!("echo $$ > {}; exec sleep 60", pid.display()), "");
    members[0].ok(&["node", "define", "n1", "collective.managercandidates=mgt2"]);
    wait_until("the node is managed", PATIENCE, || manager(&members[0], "n1").is_some());
    let mut client = members[0].client();
    let client = client.args(["run", "n1", "hang"]).stdin(Stdio::null()).stdout(Stdio::null()).stderr(Stdio::piped());
    let client = client.spawn().expect("the client starts");
    let process = || std::fs::read_to_string(&pid).ok().filter(|pid| pid.ends_with('\n'));
    wait_until("the action runs", PATIENCE, || process().is_some());

    let number = rustix::process::Pid::from_child(&client);
    rustix::process::kill_process(number, rustix::process::Signal::INT).expect("our own child");

    let output = client.wait_with_output().expect("the client ends");
    let printed = String::from_utf8_lossy(&output.stderr);
    assert_eq!(output.status.code(), Some(130), "{printed}");
    assert!(printed.contains("cancelling `hang` on the nodes' managers"), "{printed}");
    let process = format!("/proc/{}", process().unwrap_or_default().trim());
    wait_until("the action is gone", PATIENCE, || !Path::new(&process).exists());
    let recorded = "unknown: the action was cancelled because the client disconnected";
    wait_until("its outcome is unknown", PATIENCE, || members[0].ok(&["log", "-v", "n1"]).contains(recorded));
}

#[test]
fn actions_accept_attribute_aliases_and_report_errors_to_their_user() {
    let member = TestMember::on_loopback("mgt1");
    let define = |name: &str, text: &str| {
        std::fs::write(member.home().join(format!("actions.d/{name}.toml")), text).expect("our own directory");
    };
    define(
        "power",
        "description = \"Switches a node\"\ncommand = [\"/bin/echo\", \"-H\", \"{bmc}\", \"{0}\", \"{rack}\"]\n",
    );
    define("reboot", "command = [\"/bin/echo\", \"reboot\"]\ntimeout = 30\n");
    wait_until("it takes writes", PATIENCE, || member.run(&["group", "define", "g1"]).code == 0);
    let set = ["bmc=192.0.2.1/24", "groups=g1", "location.rack=r7", "collective.managercandidates=mgt1"];
    member.ok(&[&["node", "define", "n1"], &set[..]].concat());
    wait_until("the node is managed", PATIENCE, || manager(&member, "n1").is_some());

    assert_eq!(member.ok(&["run", "n1", "power", "on"]), "n1: -H 192.0.2.1 on r7\n");
    define(
        "pass",
        "command = [\"/bin/sh\", \"-c\", \"echo $PASSWORD; echo $PASSWORD | tr h H\"]\n\
         env = { PASSWORD = \"{bmcpass}\" }\n",
    );
    member.ok(&["attrib", "--group", "g1", "bmcpass=hu sh"]);
    assert_eq!(member.ok(&["run", "n1", "pass"]), "n1: ********\nn1: Hu sH\n", "a secret that it inherits");
    std::fs::remove_file(member.home().join("actions.d/pass.toml")).expect("our own directory");
    assert_eq!(member.ok(&["attrib", "n1", "bmc"]), "n1: hardwaremanagement.manager: 192.0.2.1/24\n");
    assert_eq!(member.ok(&["attrib", "n1", "groups", "rack"]), "n1: groups: g1\nn1: location.rack: r7\n");
    let output = member.run(&["run", "n1", "reboot"]);
    assert!(
        output.code == 78 && output.stderr.contains("reboot.toml:2: timeout = 30 has no unit: write \"30s\""),
        "{output:?}"
    );
    member.ok(&["attrib", "n1", "location.rack="]);
    let output = member.run(&["run", "n1", "power", "on"]);
    assert!(output.code == 105 && output.stderr.contains("collective attrib n1 location.rack=VALUE"), "{output:?}");

    let list = member.run(&["run", "--list"]);
    assert!(
        list.stdout.lines().any(|line| line.starts_with("power ") && line.ends_with("  Switches a node")),
        "{list:?}"
    );
    assert!(list.code == 78 && list.stderr.contains("reboot.toml:2"), "{list:?}");
}

#[test]
fn a_failover_runs_the_hook_on_the_new_manager() {
    let mut members = three();
    for member in &members {
        let log = member.home().join("hooked");
        let text = format!(
            "echo \"$COLLECTIVE_EVENT $COLLECTIVE_NODE $COLLECTIVE_MEMBER $COLLECTIVE_TOKEN\" >> {}",
            log.display()
        );
        script(&member.home().join("hooks.d/note"), &text);
    }
    members[0].ok(&["node", "define", "n1", "collective.managercandidates=mgt2,mgt3"]);
    wait_until("the node is managed", PATIENCE, || manager(&members[0], "n1").is_some());
    let first = manager(&members[0], "n1").unwrap_or_default();
    let hook_log = |member: &TestMember| std::fs::read_to_string(member.home().join("hooked")).unwrap_or_default();
    let (holder, other) = if first == "mgt2" { (1, 2) } else { (2, 1) };
    let line = |member: &TestMember| format!("manager-changed n1 {} 0.", member.name());
    wait_until("the manager's hook is told", PATIENCE, || hook_log(&members[holder]).contains(&line(&members[holder])));
    assert!(!hook_log(&members[0]).contains("manager-changed n1 mgt1"), "{}", hook_log(&members[0]));

    members[holder].kill();

    wait_until("the new manager's hook is told", PATIENCE, || {
        hook_log(&members[other]).contains(&line(&members[other]))
    });
}

/// The right to act for a node is renewed several times before the last hook gets its turn.
#[test]
fn each_hook_that_starts_for_many_nodes_ends_by_itself_and_a_batch_hook_starts_a_few_times() {
    const COUNT: usize = 400;
    let mut members = three_on_lan();
    let text = "[ \"$COLLECTIVE_EVENT\" = manager-changed ] || exit 0";
    for member in &members {
        let home = member.home().display().to_string();
        let each =
            format!("{text}\necho $COLLECTIVE_NODE >> {home}/begun; sleep 0.05; echo $COLLECTIVE_NODE >> {home}/ended");
        script(&member.home().join("hooks.d/each"), &each);
        std::fs::create_dir(member.home().join("hooks.d/batch.d")).expect("our own directory");
        let many = format!("{text}\necho >> {home}/batches; cat >> {home}/batched");
        script(&member.home().join("hooks.d/batch.d/many"), &many);
    }
    let lines = |member: &TestMember, file: &str| {
        let text = std::fs::read_to_string(member.home().join(file)).unwrap_or_default();
        let mut lines: Vec<_> = text.lines().map(str::to_owned).collect();
        lines.sort_unstable();
        lines
    };
    let nodes = format!("n[1-{COUNT}]");
    let candidates = "collective.managercandidates=mgt2,mgt3";
    members[0].ok(&["node", "define", &nodes, "collective.managerpolicy=ordered", candidates]);
    wait_until("mgt2 manages all", PATIENCE, || manages(&members[0], "mgt2") == COUNT);

    members[1].kill();

    wait_until("each hook has run for each node", PATIENCE * 2, || {
        lines(&members[2], "ended").len() >= COUNT && lines(&members[2], "batched").len() >= COUNT
    });
    let (begun, ended) = (lines(&members[2], "begun"), lines(&members[2], "ended"));
    assert_eq!(begun, ended);
    let mut different = begun.clone();
    different.dedup();
    assert_eq!((different.len(), begun.len()), (COUNT, COUNT), "once for each node");
    let events = lines(&members[2], "batched");
    let batched_node =
        |line: &String| serde_json::from_str::<serde_json::Value>(line).ok()?["node"].as_str().map(str::to_owned);
    let mut batched: Vec<_> = events.iter().filter_map(batched_node).collect();
    batched.sort_unstable();
    assert_eq!(batched, begun);
    let batches = lines(&members[2], "batches").len();
    assert!(batches <= COUNT / 20, "{batches} starts for {COUNT} nodes");
    let log = members[2].log();
    assert!(!log.contains("hook failed"), "{log}");
}

#[test]
fn a_hanging_action_of_a_stopped_manager_is_ended() {
    let mut members = three();
    let marks = members[0].home().join("marks");
    action(&members, "hang", &format!("echo $$ >> {}; sleep 60; echo end >> {0}", marks.display()), "");
    members[0].ok(&["node", "define", "n1", "collective.managercandidates=mgt2"]);
    wait_until("the node is managed", PATIENCE, || manager(&members[0], "n1").is_some());
    let mut client = members[0].client();
    client.args(["run", "n1", "hang"]);
    let asking = std::thread::spawn(move || crate::support::test_member::run(&mut client));
    let started = || std::fs::read_to_string(&marks).unwrap_or_default();
    wait_until("the action runs", PATIENCE, || started().lines().count() == 1);
    let process = format!("/proc/{}", started().trim());

    // When its member stops, the action must not run longer than the right to act.
    members[1].stop();
    wait_until("the action is gone", Duration::from_secs(5), || !Path::new(&process).exists());
    let output = asking.join().expect("the client ends");
    let words = "mgt2 was stopped while the action ran";
    assert!(output.code == 109 && output.stderr.contains(&format!("n1: {words}")), "{output:?}");
    let log = members[1].log();
    assert!(log.lines().any(|line| line.contains("action finished") && line.contains(words)), "{log}");
}

#[test]
fn an_action_continues_after_its_client_times_out() {
    let members = three();
    let done = members[0].home().join("done");
    action(&members, "slow", &format!("sleep 4; echo yes > {}", done.display()), "");
    members[0].ok(&["node", "define", "n1", "collective.managercandidates=mgt2"]);
    wait_until("the node is managed", PATIENCE, || manager(&members[0], "n1").is_some());

    let output = members[0].run(&["run", "--timeout", "2s", "n1", "slow"]);

    let words = "n1: the action did not finish on n1 in time; it may still be running";
    assert!(output.code == 124 && output.stderr.contains(words), "{output:?}");
    assert!(!done.exists(), "it takes longer");
    wait_until("the action ended by itself", PATIENCE, || done.exists());
}

#[test]
fn a_running_action_goes_on_while_the_second_member_gets_its_vote() {
    let members = ["mgt1", "mgt2"].map(TestMember::on_loopback);
    let marks = members[0].home().join("marks");
    let text = format!("echo up >> {0}; while [ ! -e {0}.end ]; do sleep 0.05; done; echo done", marks.display());
    action(&members, "wait", &text, "");
    wait_until("it takes writes", PATIENCE, || members[0].run(&["group", "define", "g1"]).code == 0);
    members[0].ok(&["node", "define", "n1", "collective.managercandidates=mgt1"]);
    wait_until("the node is managed", PATIENCE, || manager(&members[0], "n1").is_some());
    let token = || members[0].json(&["managers", "n1"])["nodes"][0]["token"].clone();
    let before = token();
    let mut client = members[0].client();
    client.args(["run", "n1", "wait"]);
    let asking = std::thread::spawn(move || crate::support::test_member::run(&mut client));
    wait_until("the action runs", PATIENCE, || marks.exists());

    members[1].join(&members[0]);
    let votes = || members[0].status().and_then(|status| status["quorum"]["expected"].as_u64());
    wait_until("both vote", PATIENCE, || votes() == Some(2));
    // Longer than the time in which the new voter confirms no claims.
    let since = Instant::now();
    wait_until("leases were renewed many times", PATIENCE, || since.elapsed() > Duration::from_secs(3));

    std::fs::write(marks.with_extension("end"), "").expect("our own directory");
    let output = asking.join().expect("the client ends");
    assert_eq!((output.code, output.stdout.as_str()), (0, "n1: done\n"), "{output:?}");
    assert_eq!(token(), before, "nobody else managed it meanwhile");
}

/// Ends the manager of n1 with `end` while an action runs for it. The action must end before another member acts.
fn an_action_does_not_outlive_the_right_to_act(end: impl Fn(&mut TestMember)) {
    let mut members = three();
    let marks = members[0].home().join("marks");
    let pid = members[0].home().join("pid");
    let text = format!("echo $$ > {}; while :; do date +%s%N >> {}; sleep 0.02; done", pid.display(), marks.display());
    action(&members, "tick", &text, "");
    action(&members, "now", "date +%s%N", "");
    members[0].ok(&["node", "define", "n1", "collective.managercandidates=mgt2,mgt3"]);
    wait_until("the node is managed", PATIENCE, || manager(&members[0], "n1").is_some());
    let mut client = members[0].client();
    client.args(["run", "n1", "tick"]);
    let asking = std::thread::spawn(move || crate::support::test_member::run(&mut client));
    let ticks = || std::fs::read_to_string(&marks).unwrap_or_default();
    wait_until("the action runs", PATIENCE, || ticks().lines().count() > 5 || asking.is_finished());
    assert!(!asking.is_finished(), "it ended: {:?}", asking.join());

    let first = manager(&members[0], "n1").unwrap_or_default();
    let holder = if first == "mgt2" { 1 } else { 2 };
    end(&mut members[holder]);

    let mut began = None;
    wait_until("another member acts", PATIENCE, || {
        let output = members[0].run(&["run", "n1", "now"]);
        began = output.stdout.trim().strip_prefix("n1: ").and_then(|text| text.parse::<u128>().ok());
        began.is_some()
    });
    let last = |text: &str| text.lines().filter_map(|line| line.parse::<u128>().ok()).max();
    let (began, ended) = (began.expect("just seen"), last(&ticks()).expect("it ticked"));
    assert!(ended < began, "the action went on {} ns after another member acted", ended - began);
    let stat = format!("/proc/{}/stat", std::fs::read_to_string(&pid).expect("it told its number").trim());
    // A paused daemon cannot reap its child: the process is dead, but still listed.
    let is_dead = || std::fs::read_to_string(&stat).map_or(true, |stat| stat.contains(") Z "));
    wait_until("its process is dead", PATIENCE, is_dead);
    assert_ne!(asking.join().expect("the client ends").code, 0);
}

#[test]
fn an_action_ends_when_its_daemon_is_killed() {
    an_action_does_not_outlive_the_right_to_act(TestMember::kill);
}

#[test]
fn an_action_ends_when_its_daemon_is_paused() {
    an_action_does_not_outlive_the_right_to_act(|member| member.pause());
}

/// Tests the main guarantee: whatever happens to the network, no two members act for a node at the same time.
#[test]
fn actions_never_overlap_during_a_partition_and_fencing_tokens_increase() {
    let Some(lab) = Lab::build(3) else { return };
    let members = lab.three();
    let log = members[0].home().join("acted");
    let text = format!(
        "from=$(date +%s%N)\nsleep 0.05\necho \"$COLLECTIVE_NODE $COLLECTIVE_MEMBER $COLLECTIVE_TOKEN \
         $from $(date +%s%N)\" >> {}",
        log.display()
    );
    action(&members, "mark", &text, "");
    define_nodes(&members);
    let runs: Vec<_> = members.iter().map(|member| Runs::start(member, NODES, "mark")).collect();
    let acted = |from: &str| {
        let log = std::fs::read_to_string(&log).unwrap_or_default();
        log.lines().filter(|line| line.split(' ').nth(1) == Some(from)).count()
    };
    wait_until("all three act", PATIENCE, || ["mgt1", "mgt2", "mgt3"].iter().all(|name| acted(name) > 0));

    for cut in [1, 3] {
        lab.isolate(cut);
        let name = format!("mgt{cut}");
        taken_over(&members[if cut == 1 { 1 } else { 0 }], &name, Instant::now());
        lab.heal();
        wait_until("it is seated again", PATIENCE, || {
            members[cut - 1].status().is_some_and(|status| status["standing"] == "seated")
        });
    }
    // Lets actions run for a while without faults.
    let peace = Instant::now();
    wait_until("runs go on", PATIENCE, || peace.elapsed() > Duration::from_secs(1));
    for run in runs {
        run.finish();
    }
    settle(&members.iter().collect::<Vec<_>>());

    let mut acts: Vec<Act> = std::fs::read_to_string(&log).expect("a log").lines().filter_map(Act::parse).collect();
    acts.sort_by_key(|act| act.from);
    assert!(acts.len() > 50, "{} acts", acts.len());
    for (place, act) in acts.iter().enumerate() {
        for later in acts[place + 1..].iter().filter(|later| later.node == act.node) {
            assert!(later.token >= act.token, "{act:?} before {later:?}");
            assert!(later.member == act.member || later.from >= act.to, "{act:?} during {later:?}");
        }
    }
}

/// One run of the action.
#[derive(Debug)]
struct Act {
    node: String,
    member: String,
    token: Vec<u64>,
    from: u64,
    to: u64,
}

impl Act {
    fn parse(line: &str) -> Option<Self> {
        let words: Vec<_> = line.split(' ').collect();
        let [node, member, token, from, to] = words.as_slice() else { return None };
        Some(Self {
            node: (*node).to_owned(),
            member: (*member).to_owned(),
            token: token.split('.').map(|part| part.parse().ok()).collect::<Option<_>>()?,
            from: from.parse().ok()?,
            to: to.parse().ok()?,
        })
    }
}
