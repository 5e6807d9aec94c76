//! Tests of node actions and hooks: only the node's manager runs them, whichever member receives the request.

use std::io::Write as _;
use std::path::Path;
use std::process::{Command, Stdio};
use std::time::{Duration, Instant};

use crate::lab::Lab;
use crate::nodes::{NODES, define_nodes, manages, taken_over};
use crate::test_member::{PATIENCE, Plan, TestMember, assemble, settle, three, wait_until};
use crate::watch::Runs;

/// Creates an executable `/bin/sh` script.
///
/// Another process writes it. Otherwise a child that this process starts at the same time would briefly inherit the
/// file open for writing, and such a file cannot be executed.
pub(crate) fn script(path: &Path, text: &str) {
    let install = Command::new("install").args(["-m", "700", "/dev/stdin"]).arg(path).stdin(Stdio::piped()).spawn();
    let mut install = install.expect("coreutils");
    let mut text_of = install.stdin.take().expect("piped");
    write!(text_of, "#!/bin/sh\n{text}\n").expect("it reads on");
    drop(text_of);
    assert!(install.wait().expect("our own child").success());
}

/// Defines an action on every member.
pub(crate) fn action(sites: &[TestMember], name: &str, text: &str, more: &str) {
    for site in sites {
        let program = site.home().join(name);
        script(&program, text);
        let definition = format!("command = [\"{}\"{more}]\n", program.display());
        std::fs::write(site.home().join(format!("actions.d/{name}.toml")), definition).expect("our own directory");
    }
}

pub(crate) fn manager(site: &TestMember, node: &str) -> Option<String> {
    let output = site.run(&["managers", node, "-o", "json"]);
    let document: serde_json::Value = serde_json::from_str(&output.stdout).ok()?;
    document["nodes"][0]["manager"].as_str().map(str::to_owned)
}

#[test]
fn an_action_runs_on_the_acting_manager_wherever_it_is_asked_for() {
    let sites = three();
    action(
        &sites,
        "who",
        "echo \"$COLLECTIVE_MEMBER acts for $COLLECTIVE_NODE by $COLLECTIVE_TOKEN: $1\"",
        ", \"{0}\"",
    );
    for (node, member) in [("n1", "mgt1"), ("n2", "mgt2"), ("n3", "mgt3")] {
        sites[0].ok(&["node", "define", node, &format!("collective.managercandidates={member}")]);
    }
    for site in &sites {
        wait_until("every node is managed", PATIENCE, || {
            ["n1", "n2", "n3"].iter().all(|node| manager(site, node).is_some())
        });
        let output = site.ok(&["run", "n[1-3]", "who", "two words; $(false)"]);
        let mut lines: Vec<_> = output.lines().collect();
        lines.sort_unstable();
        assert_eq!(lines.len(), 3, "{output}");
        for (place, line) in lines.iter().enumerate() {
            let number = place + 1;
            assert!(line.starts_with(&format!("n{number}: mgt{number} acts for n{number} by 0.")), "{line}");
            assert!(line.ends_with(": two words; $(false)"), "{line}");
        }
        let document = site.json(&["run", "n2", "who", "x"]);
        assert_eq!(document["results"][0]["manager"], "mgt2", "{document}");
        assert_eq!(document["results"][0]["status"], 0, "{document}");
    }
}

#[test]
fn an_action_that_fails_is_not_there_or_has_no_manager_says_so() {
    let sites = three();
    action(&sites, "fail", "echo trouble; exit 3", "");
    sites[0].ok(&["node", "define", "n1", "collective.managercandidates=mgt2"]);
    sites[0].ok(&["node", "define", "n2", "collective.managercandidates="]);
    wait_until("the node is managed", PATIENCE, || manager(&sites[0], "n1").is_some());

    let failed = sites[0].run(&["run", "n1", "fail"]);
    assert_eq!((failed.code, failed.stdout.as_str()), (1, "n1: trouble\n"), "{failed:?}");
    assert!(failed.stderr.contains("n1: exit status 3"), "{failed:?}");
    let unknown = sites[0].run(&["run", "n1", "nosuch"]);
    assert!(unknown.code == 105 && unknown.stderr.contains("not found"), "{unknown:?}");
    let orphan = sites[0].run(&["run", "n2", "fail"]);
    assert!(orphan.code == 75 && orphan.stderr.contains("n2 has no manager"), "{orphan:?}");
}

#[test]
fn an_action_is_stopped_when_whoever_asked_is_interrupted() {
    let sites = three();
    let pid = sites[0].home().join("pid");
    action(&sites, "hang", &format!("echo $$ > {}; exec sleep 60", pid.display()), "");
    sites[0].ok(&["node", "define", "n1", "collective.managercandidates=mgt2"]);
    wait_until("the node is managed", PATIENCE, || manager(&sites[0], "n1").is_some());
    let mut client = sites[0].client();
    let client = client.args(["run", "n1", "hang"]).stdin(Stdio::null()).stdout(Stdio::null()).stderr(Stdio::piped());
    let client = client.spawn().expect("the client starts");
    let process = || std::fs::read_to_string(&pid).ok().filter(|pid| pid.ends_with('\n'));
    wait_until("the action runs", PATIENCE, || process().is_some());

    let number = rustix::process::Pid::from_child(&client);
    rustix::process::kill_process(number, rustix::process::Signal::INT).expect("our own child");

    let output = client.wait_with_output().expect("the client ends");
    let said = String::from_utf8_lossy(&output.stderr);
    assert_eq!(output.status.code(), Some(130), "{said}");
    assert!(said.contains("cancelling `hang` on the nodes' managers"), "{said}");
    let process = format!("/proc/{}", process().unwrap_or_default().trim());
    wait_until("the action is gone", PATIENCE, || !Path::new(&process).exists());
    let recorded = "unknown: the action was cancelled because the client disconnected";
    wait_until("its outcome is unknown", PATIENCE, || sites[0].ok(&["log", "-v", "n1"]).contains(recorded));
}

#[test]
fn actions_take_attributes_by_their_short_names_and_mistakes_are_told_to_who_runs_them() {
    let site = TestMember::on_loopback("mgt1");
    let define = |name: &str, text: &str| {
        std::fs::write(site.home().join(format!("actions.d/{name}.toml")), text).expect("our own directory");
    };
    define(
        "power",
        "description = \"Switches a node\"\ncommand = [\"/bin/echo\", \"-H\", \"{bmc}\", \"{0}\", \"{rack}\"]\n",
    );
    define("reboot", "command = [\"/bin/echo\", \"reboot\"]\ntimeout = 30\n");
    wait_until("it takes writes", PATIENCE, || site.run(&["group", "define", "g1"]).code == 0);
    let set = ["bmc=192.0.2.1/24", "groups=g1", "location.rack=r7", "collective.managercandidates=mgt1"];
    site.ok(&[&["node", "define", "n1"], &set[..]].concat());
    wait_until("the node is managed", PATIENCE, || manager(&site, "n1").is_some());

    assert_eq!(site.ok(&["run", "n1", "power", "on"]), "n1: -H 192.0.2.1 on r7\n");
    define(
        "pass",
        "command = [\"/bin/sh\", \"-c\", \"echo $PASSWORD; echo $PASSWORD | tr h H\"]\nenv = { PASSWORD = \"{bmcpass}\" }\n",
    );
    site.ok(&["attrib", "--group", "g1", "bmcpass=hu sh"]);
    assert_eq!(site.ok(&["run", "n1", "pass"]), "n1: ********\nn1: Hu sH\n", "a secret that it inherits");
    std::fs::remove_file(site.home().join("actions.d/pass.toml")).expect("our own directory");
    assert_eq!(site.ok(&["attrib", "n1", "bmc"]), "n1: hardwaremanagement.manager: 192.0.2.1/24\n");
    assert_eq!(site.ok(&["attrib", "n1", "groups", "rack"]), "n1: groups: g1\nn1: location.rack: r7\n");
    let output = site.run(&["run", "n1", "reboot"]);
    assert!(
        output.code == 78 && output.stderr.contains("reboot.toml:2: timeout = 30 has no unit: write \"30s\""),
        "{output:?}"
    );
    site.ok(&["attrib", "n1", "location.rack="]);
    let output = site.run(&["run", "n1", "power", "on"]);
    assert!(output.code == 105 && output.stderr.contains("collective attrib n1 location.rack=VALUE"), "{output:?}");

    let list = site.run(&["run", "--list"]);
    assert!(
        list.stdout.lines().any(|line| line.starts_with("power ") && line.ends_with("  Switches a node")),
        "{list:?}"
    );
    assert!(list.code == 78 && list.stderr.contains("reboot.toml:2"), "{list:?}");
}

#[test]
fn a_hook_is_told_of_a_takeover_by_the_member_that_acts() {
    let mut sites = three();
    for site in &sites {
        let log = site.home().join("hooked");
        let text = format!(
            "echo \"$COLLECTIVE_EVENT $COLLECTIVE_NODE $COLLECTIVE_MEMBER $COLLECTIVE_TOKEN\" >> {}",
            log.display()
        );
        script(&site.home().join("hooks.d/note"), &text);
    }
    sites[0].ok(&["node", "define", "n1", "collective.managercandidates=mgt2,mgt3"]);
    wait_until("the node is managed", PATIENCE, || manager(&sites[0], "n1").is_some());
    let first = manager(&sites[0], "n1").unwrap_or_default();
    let hook_log = |site: &TestMember| std::fs::read_to_string(site.home().join("hooked")).unwrap_or_default();
    let (holder, other) = if first == "mgt2" { (1, 2) } else { (2, 1) };
    let line = |site: &TestMember| format!("manager-changed n1 {} 0.", site.name());
    wait_until("the manager's hook is told", PATIENCE, || hook_log(&sites[holder]).contains(&line(&sites[holder])));
    assert!(!hook_log(&sites[0]).contains("manager-changed n1 mgt1"), "{}", hook_log(&sites[0]));

    sites[holder].kill();

    wait_until("the new manager's hook is told", PATIENCE, || hook_log(&sites[other]).contains(&line(&sites[other])));
}

/// The right to act for a node is renewed several times before the last hook gets its turn.
#[test]
fn each_hook_that_starts_for_many_nodes_ends_by_itself_and_a_batch_hook_starts_a_few_times() {
    const COUNT: usize = 400;
    let mut sites = ["mgt1", "mgt2", "mgt3"].map(|name| Plan::new(name).lan().start());
    assemble(&sites);
    let text = "[ \"$COLLECTIVE_EVENT\" = manager-changed ] || exit 0";
    for site in &sites {
        let home = site.home().display().to_string();
        let each =
            format!("{text}\necho $COLLECTIVE_NODE >> {home}/begun; sleep 0.05; echo $COLLECTIVE_NODE >> {home}/ended");
        script(&site.home().join("hooks.d/each"), &each);
        std::fs::create_dir(site.home().join("hooks.d/batch.d")).expect("our own directory");
        let many = format!("{text}\necho >> {home}/batches; cat >> {home}/batched");
        script(&site.home().join("hooks.d/batch.d/many"), &many);
    }
    let lines = |site: &TestMember, file: &str| {
        let text = std::fs::read_to_string(site.home().join(file)).unwrap_or_default();
        let mut lines: Vec<_> = text.lines().map(str::to_owned).collect();
        lines.sort_unstable();
        lines
    };
    let nodes = format!("n[1-{COUNT}]");
    let candidates = "collective.managercandidates=mgt2,mgt3";
    sites[0].ok(&["node", "define", &nodes, "collective.managerpolicy=ordered", candidates]);
    wait_until("mgt2 manages all", PATIENCE, || manages(&sites[0], "mgt2") == COUNT);

    sites[1].kill();

    wait_until("each hook has run for each node", PATIENCE * 2, || {
        lines(&sites[2], "ended").len() >= COUNT && lines(&sites[2], "batched").len() >= COUNT
    });
    let (begun, ended) = (lines(&sites[2], "begun"), lines(&sites[2], "ended"));
    assert_eq!(begun, ended);
    let mut different = begun.clone();
    different.dedup();
    assert_eq!((different.len(), begun.len()), (COUNT, COUNT), "once for each node");
    let events = lines(&sites[2], "batched");
    let told =
        |line: &String| serde_json::from_str::<serde_json::Value>(line).ok()?["node"].as_str().map(str::to_owned);
    let mut batched: Vec<_> = events.iter().filter_map(told).collect();
    batched.sort_unstable();
    assert_eq!(batched, begun);
    let batches = lines(&sites[2], "batches").len();
    assert!(batches <= COUNT / 20, "{batches} starts for {COUNT} nodes");
    let log = sites[2].log();
    assert!(!log.contains("hook failed"), "{log}");
}

#[test]
fn a_hanging_action_of_a_stopped_manager_is_ended() {
    let mut sites = three();
    let marks = sites[0].home().join("marks");
    action(&sites, "hang", &format!("echo $$ >> {}; sleep 60; echo end >> {0}", marks.display()), "");
    sites[0].ok(&["node", "define", "n1", "collective.managercandidates=mgt2"]);
    wait_until("the node is managed", PATIENCE, || manager(&sites[0], "n1").is_some());
    let mut client = sites[0].client();
    client.args(["run", "n1", "hang"]);
    let asking = std::thread::spawn(move || crate::test_member::run(&mut client));
    let started = || std::fs::read_to_string(&marks).unwrap_or_default();
    wait_until("the action runs", PATIENCE, || started().lines().count() == 1);
    let process = format!("/proc/{}", started().trim());

    // When its member stops, the action must not run longer than the right to act.
    sites[1].stop();
    wait_until("the action is gone", Duration::from_secs(5), || !Path::new(&process).exists());
    let output = asking.join().expect("the client ends");
    let words = "mgt2 was stopped while the action ran";
    assert!(output.code == 109 && output.stderr.contains(&format!("n1: {words}")), "{output:?}");
    let log = sites[1].log();
    assert!(log.lines().any(|line| line.contains("action finished") && line.contains(words)), "{log}");
}

#[test]
fn an_action_goes_on_when_the_time_of_whoever_asked_is_over() {
    let sites = three();
    let done = sites[0].home().join("done");
    action(&sites, "slow", &format!("sleep 4; echo yes > {}", done.display()), "");
    sites[0].ok(&["node", "define", "n1", "collective.managercandidates=mgt2"]);
    wait_until("the node is managed", PATIENCE, || manager(&sites[0], "n1").is_some());

    let output = sites[0].run(&["run", "--timeout", "2s", "n1", "slow"]);

    let words = "n1: the action did not finish on n1 in time; it may still be running";
    assert!(output.code == 124 && output.stderr.contains(words), "{output:?}");
    assert!(!done.exists(), "it takes longer");
    wait_until("the action ended by itself", PATIENCE, || done.exists());
}

#[test]
fn a_running_action_goes_on_while_the_second_member_gets_its_vote() {
    let sites = ["mgt1", "mgt2"].map(TestMember::on_loopback);
    let marks = sites[0].home().join("marks");
    let text = format!("echo up >> {0}; while [ ! -e {0}.end ]; do sleep 0.05; done; echo done", marks.display());
    action(&sites, "wait", &text, "");
    wait_until("it takes writes", PATIENCE, || sites[0].run(&["group", "define", "g1"]).code == 0);
    sites[0].ok(&["node", "define", "n1", "collective.managercandidates=mgt1"]);
    wait_until("the node is managed", PATIENCE, || manager(&sites[0], "n1").is_some());
    let token = || sites[0].json(&["managers", "n1"])["nodes"][0]["token"].clone();
    let before = token();
    let mut client = sites[0].client();
    client.args(["run", "n1", "wait"]);
    let asking = std::thread::spawn(move || crate::test_member::run(&mut client));
    wait_until("the action runs", PATIENCE, || marks.exists());

    sites[1].join(&sites[0]);
    let votes = || sites[0].status().and_then(|status| status["quorum"]["expected"].as_u64());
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
    let mut sites = three();
    let marks = sites[0].home().join("marks");
    let pid = sites[0].home().join("pid");
    let text = format!("echo $$ > {}; while :; do date +%s%N >> {}; sleep 0.02; done", pid.display(), marks.display());
    action(&sites, "tick", &text, "");
    action(&sites, "now", "date +%s%N", "");
    sites[0].ok(&["node", "define", "n1", "collective.managercandidates=mgt2,mgt3"]);
    wait_until("the node is managed", PATIENCE, || manager(&sites[0], "n1").is_some());
    let mut client = sites[0].client();
    client.args(["run", "n1", "tick"]);
    let asking = std::thread::spawn(move || crate::test_member::run(&mut client));
    let ticks = || std::fs::read_to_string(&marks).unwrap_or_default();
    wait_until("the action runs", PATIENCE, || ticks().lines().count() > 5 || asking.is_finished());
    assert!(!asking.is_finished(), "it ended: {:?}", asking.join());

    let first = manager(&sites[0], "n1").unwrap_or_default();
    let holder = if first == "mgt2" { 1 } else { 2 };
    end(&mut sites[holder]);

    let mut began = None;
    wait_until("another member acts", PATIENCE, || {
        let output = sites[0].run(&["run", "n1", "now"]);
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
fn an_action_ends_when_its_daemon_is_stopped_in_its_tracks() {
    an_action_does_not_outlive_the_right_to_act(|site| site.pause());
}

/// Tests the main guarantee: whatever happens to the network, no two members act for a node at the same time.
#[test]
fn actions_through_a_cut_never_overlap_and_tokens_only_rise() {
    let Some(lab) = Lab::build(3) else { return };
    let sites = lab.three();
    let log = sites[0].home().join("acted");
    let text = format!(
        "from=$(date +%s%N)\nsleep 0.05\necho \"$COLLECTIVE_NODE $COLLECTIVE_MEMBER $COLLECTIVE_TOKEN $from $(date +%s%N)\" >> {}",
        log.display()
    );
    action(&sites, "mark", &text, "");
    define_nodes(&sites);
    let runs: Vec<_> = sites.iter().map(|site| Runs::start(site, NODES, "mark")).collect();
    let acted = |from: &str| {
        let log = std::fs::read_to_string(&log).unwrap_or_default();
        log.lines().filter(|line| line.split(' ').nth(1) == Some(from)).count()
    };
    wait_until("all three act", PATIENCE, || ["mgt1", "mgt2", "mgt3"].iter().all(|name| acted(name) > 0));

    for cut in [1, 3] {
        lab.isolate(cut);
        let name = format!("mgt{cut}");
        taken_over(&sites[if cut == 1 { 1 } else { 0 }], &name, Instant::now());
        lab.heal();
        wait_until("it is seated again", PATIENCE, || {
            sites[cut - 1].status().is_some_and(|status| status["standing"] == "seated")
        });
    }
    // Lets actions run for a while without faults.
    let peace = Instant::now();
    wait_until("runs go on", PATIENCE, || peace.elapsed() > Duration::from_secs(1));
    for run in runs {
        run.finish();
    }
    settle(&sites.iter().collect::<Vec<_>>());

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
