//! Tests of `collective site`: sites keep managing their nodes while they are partitioned.

use std::collections::BTreeMap;
use std::fs;
use std::os::unix::process::CommandExt;
use std::sync::atomic::{AtomicBool, Ordering};
use std::thread;
use std::time::{Duration, SystemTime};

use crate::access::rights::BMC;
use crate::manual::bmcs::{self, Bmcs};
use crate::operations::consoles::{ConsoleUser, share_machine};
use crate::support::commands::words;
use crate::support::lab::Lab;
use crate::support::nodes::manager;
use crate::support::scripts::{action, lines_of, script};
use crate::support::socket_http::get;
use crate::support::test_member::{PATIENCE, Plan, TestMember, assemble, clean, run, wait_until};

#[track_caller]
fn ok(member: &TestMember, line: &str) -> String {
    member.ok(&words(line))
}

#[track_caller]
fn refuses(member: &TestMember, line: &str, code: i32) -> String {
    member.refuses(&words(line), code)
}

/// Waits until the output of a command contains a text.
#[track_caller]
fn prints(member: &TestMember, line: &str, text: &str) -> Duration {
    let what = format!("`{line}` on {} prints {text:?}", member.name());
    wait_until(&what, PATIENCE * 3, || member.run(&words(line)).stdout.contains(text))
}

/// Replaces the `bmc` program of a member with a script.
fn replace_bmc(member: &TestMember, text: &str) {
    fs::create_dir(member.home().join("bin")).expect("our own directory");
    script(&member.home().join("bin/bmc"), text);
}

#[test]
fn a_partitioned_site_stays_operational_and_merges_its_changes_on_reconnect() {
    let Some(lab) = Lab::build(3) else { return };
    let mut members = lab.three();
    members.iter().for_each(|member| replace_bmc(member, BMC));
    share_machine(&members);
    let [office, _, branch] = &mut members;
    ok(office, "group define fra bmc=10.0.1.{n1} bmcpass=hush-fra");
    ok(office, "node define fra[1-3],hq1 groups=fra");
    ok(office, "rights grant 61002 switch --nodes fra[1-2]");
    ok(office, "group define spare custom.pool=spare");
    ok(office, "token create ci");
    assert!(ok(office, "site add north --members mgt3 --nodes fra[1-9]").contains("north owns fra[1-9] (3 defined)"));
    ok(office, "attrib fra1 custom.before=office");
    ok(office, "node rename fra3 fra4 --anyway");
    assert!(refuses(office, "node rename fra4 hq4", 65).contains("belongs to site north"));
    refuses(office, "move fra1 --to mgt1", 65);
    ok(office, "wait --managed --converged");
    let drain = office.run(&words("drain mgt3"));
    assert!(
        drain.code == 0 && drain.stderr.contains("site north has no other member to manage its 3 nodes"),
        "{drain:?}"
    );
    assert!(!drain.stderr.contains("quorum"), "{drain:?}");
    let client = branch.open_up();

    lab.isolate(3);
    prints(branch, "site list", "partitioned");
    branch.kill();
    branch.start();
    ok(branch, "wait --managed");
    assert_eq!(ok(branch, "power fra1 on"), "fra1: on\n");
    ok(branch, "wait --managed fra[1-2]");
    assert!(refuses(branch, "wait --managed fra1,hq1 --timeout 1s", 124).contains("no quorum"));
    let visitor = ConsoleUser::enter(branch, &["fra4"]);
    visitor.sees("mgt3 is connected");
    drop(visitor);
    let edit = branch.run(&words("attrib fra1 custom.during=branch bmcpass=hush-new"));
    assert!(edit.code == 0 && edit.stderr.contains("stored only at site north"), "{edit:?}");
    assert_eq!(branch.attribute("fra1", "custom.before").as_deref(), Some("office"));
    ok(branch, "attrib fra1 --if custom.during=branch custom.checked=yes");
    ok(branch, "node define fra5 groups=fra");
    let file = branch.home().join("new.csv");
    fs::write(&file, "name,groups\nfra8,fra\n").expect("our own directory");
    ok(branch, &format!("node import {} --yes", file.display()));
    ok(branch, "monitor fra5 power --every 5s");
    prints(branch, "node list fra5 --state power=on", "fra5");
    ok(branch, "reserve fra2 --for 1h repair");
    for line in [
        "attrib hq1 custom.a=1",
        "attrib custom.during=office custom.a=1",
        "power hq1 off",
        "node remove fra5 -y",
        "node rename fra5 fra6",
        "group define g",
        "attrib --group defined-outside custom.a=1",
    ] {
        assert_eq!(branch.run(&words(line)).code, 106, "{line}");
    }
    let as_operator = |line: &str| {
        run(clean(&client.to_string_lossy()).uid(61_002).gid(61_002).arg("-s").arg(branch.socket()).args(words(line)))
    };
    as_operator("power fra1 off").good();
    as_operator("power fra4 off").refused(77);
    assert!(get(branch, "/metrics").contains("collective_site_changes_waiting{site=\"north\"}"));

    prints(office, "site list", "unreachable");
    assert!(refuses(office, "attrib fra1 custom.during=office", 106).contains("fra1 belongs to site north"));
    assert_eq!(office.run(&words("power fra1 off")).code, 106);
    refuses(office, "node define fra7", 106);
    refuses(office, "attrib fra1 custom.during=office --dry-run", 106);
    refuses(office, "group define fra8", 106);
    for line in ["attrib --group spare nodes,=fra5", "attrib --group spare nodes^=fra5", "group define new nodes=fra5"]
    {
        refuses(office, line, 106);
    }
    for line in ["attrib fra1", "attrib history fra1", "reserve"] {
        assert!(office.run(&words(line)).stderr.contains("STALE: site north is unreachable"), "{line}");
    }
    prints(office, "managers fra1 --by-member", "\nunknown ");
    prints(office, "status", "permanently lost: collective site end north --is-gone");
    refuses(office, "site end north", 107);
    refuses(office, "delete mgt3", 107);
    for line in ["rights revoke 61002", "rights revoke 61002", "token revoke ci", "token revoke ci"] {
        assert!(refuses(office, line, 109).contains("still be in effect at site north"), "{line}");
    }
    assert!(
        office.run(&words("attrib --group fra custom.owner=ops")).stderr.contains("not be in effect at site north")
    );
    ok(branch, "attrib fra2 groups,=spare");
    ok(office, "group remove spare");
    ok(office, "attrib hq1 custom.during=office");
    prints(office, "power hq1 on", "hq1: on");

    lab.heal();
    office.sees("fra1", "custom.checked", "yes");
    branch.sees("fra5", "custom.owner", "ops");
    prints(branch, "site list", "connected\n");
    ok(office, "wait --converged");
    ok(office, "attrib undo --group spare");
    office.sees("fra2", "custom.pool", "spare");
    as_operator("power fra1 on").refused(77);
    refuses(office, "token revoke ci", 105);
    assert!(ok(office, "attrib fra1 bmcpass --reveal").contains("hush-new"));
    assert!(ok(office, "log fra1").contains("61002@mgt3"));

    // Without the site, fra1 and hq1 are on one network, where they cannot have the same BMC address.
    refuses(office, "site end north", 65);
    ok(office, "attrib hq1 bmc=10.0.2.1");
    ok(office, "site end north");
    branch.kill();
    prints(office, "power fra5 on", "fra5: on");
    assert!(ok(office, "reserve").contains("repair"));
}

#[test]
fn hardware_commands_work_at_a_partitioned_site() {
    test_support::require!("ipmi_sim");
    let Some(lab) = Lab::build(3) else { return };
    let [office, _, branch] = &lab.three();
    let (directory, mut bmcs) = (tempfile::tempdir().expect("a temporary directory"), Bmcs::default());
    let mut simulator = clean("ip");
    simulator.args(["netns", "exec", &lab.namespace(3), "ipmi_sim"]);
    bmcs.add(simulator, &directory.path().join("fra1"), 1, "127.0.0.1:623".parse().expect("an address"));
    ok(office, &format!("node define fra1 bmc=127.0.0.1 bmcuser=admin bmcpass={}", bmcs::PASSWORD));
    ok(office, "node define hq1 bmc=10.0.1.1");
    ok(office, "site add north --members mgt3 --nodes fra[1-9]");
    ok(office, "wait --managed --converged");

    lab.isolate(3);
    prints(branch, "site list", "partitioned");
    ok(branch, "wait --managed fra1");
    assert_eq!(ok(branch, "bmcpassword fra1"), "fra1: password changed\n");
    ok(branch, "bmcpassword fra1 admin chosen-4711");
    ok(branch, "power fra1 on");
    // The simulator lacks some of these features, but only the BMC may refuse them.
    let mut refused = Vec::new();
    for line in [
        "power fra1 cycle",
        "setboot fra1 network",
        "setboot fra1 network --now",
        "identify fra1",
        "health fra1",
        "sensors fra1",
        "eventlog fra1",
        "eventlog fra1 clear",
        "inventory fra1 --store",
        "bios fra1",
        "bios fra1 Mode=fast",
        "bios fra1 --apply",
        "firmware fra1",
        "firmware fra1 update http://127.0.0.1/image",
        "media fra1",
        "media fra1 detach",
        "alive fra1",
        "bmcnetwork fra1",
        "bmcnetwork fra1 --apply --dry-run",
        "bmcnetwork fra1 --apply",
        "node replace fra1 bmcpass=chosen-4711",
        "bmcreset fra1",
    ] {
        let output = branch.run(&words(line));
        if [64, 106].contains(&output.code) || output.stderr.contains("quorum") {
            refused.push(format!("{line}: {output:?}"));
        }
    }
    assert!(refused.is_empty(), "{refused:#?}");
}

#[test]
fn a_site_that_is_partitioned_while_it_is_added_can_be_cancelled() {
    let Some(lab) = Lab::build(3) else { return };
    let members = lab.three();
    let office = &members[0];
    ok(office, "node define fra1");
    thread::scope(|scope| {
        let adding = scope.spawn(|| refuses(office, "site add north --members mgt3 --nodes fra1", 109));
        prints(office, "site list", "being added");
        lab.isolate(3);
        assert!(adding.join().expect("it is refused").contains("its nodes have no manager"));
    });
    ok(office, "site end north");
    ok(office, "attrib fra1 custom.owner=office");
    wait_until("the office manages the node", PATIENCE, || manager(office, "fra1").is_some_and(|it| it != "mgt3"));
}

#[test]
fn a_lost_site_is_taken_back_only_after_a_confirmation() {
    let Some(lab) = Lab::build(3) else { return };
    let members = lab.three();
    action(&members, "who", "echo $COLLECTIVE_MEMBER", "");
    let [office, _, branch] = &members;
    ok(office, "node define fra1");
    ok(office, "site add north --members mgt3 --nodes fra1");
    refuses(office, "site end north --is-gone --yes", 64);

    lab.isolate(3);
    prints(branch, "site list", "partitioned");
    ok(branch, "attrib fra1 custom.late=yes");
    prints(office, "site list", "unreachable");
    wait_until("the site is down", PATIENCE, || office.member("mgt3")["state"] == "down");
    assert!(refuses(office, "site end north --is-gone", 107).contains("will be lost"));
    ok(office, "site end north --is-gone --yes");
    assert!(ok(office, "managers fra1 --why").contains("it waits for site north"));
    ok(office, "attrib fra1 collective.managercandidates=mgt[1-2]");
    wait_until("the office manages the node", PATIENCE, || manager(office, "fra1").is_some_and(|it| it != "mgt3"));
    assert_eq!(office.member("mgt3"), serde_json::Value::Null);

    // The site was not off after all. The first contact locks it, and its edits can still be saved.
    lab.heal();
    prints(branch, "status", "removed");
    assert_ne!(branch.run(&words("run fra1 who")).code, 0);
    assert!(ok(branch, "node export --stale").contains("custom.late"));
    assert_eq!(office.attribute("fra1", "custom.late"), None);
    let join = format!("join -i {}", ok(office, "invite mgt3").trim());
    assert!(refuses(branch, &join, 107).contains("of this member's site that the collective does not have"));
    let joined = branch.run(&words(&format!("{join} --replace")));
    assert!(joined.code == 0 && joined.stderr.contains("of this member's site"), "{joined:?}");
}

#[test]
fn a_site_that_only_others_reach_runs_actions_and_is_not_taken_by_force() {
    let Some(lab) = Lab::build(3) else { return };
    let members = lab.three();
    members.iter().for_each(|member| replace_bmc(member, BMC));
    let [office, linked, _] = &members;
    ok(office, "node define fra1 bmc=10.0.1.1");
    ok(office, "site add north --members mgt3 --nodes fra1");
    assert!(refuses(office, "role mgt3 witness", 65).contains("site north needs a member"));

    lab.cut(1, 3);
    prints(office, "site list", "unreachable");
    prints(office, "power fra1 on --timeout 5s", "fra1: on");
    assert!(refuses(office, "site end north --is-gone --yes", 106).contains("is alive"));
    assert!(refuses(office, "attrib fra1 custom.a=1", 106).contains("a member that has a link"));
    ok(linked, "attrib fra1 custom.a=1");

    lab.heal();
    prints(office, "site list", "connected");
    assert!(linked.run(&words("delete mgt3 --force")).stderr.contains("site north has ended"));
}

#[test]
fn a_partitioned_site_relays_actions_between_its_members() {
    let Some(lab) = Lab::build(4) else { return };
    let mut members: Vec<_> = (1..=4).map(|number| lab.plan(number).start()).collect();
    members[1..].iter().for_each(|member| member.join_with(&members[0], "--nonvoting"));
    action(&members, "who", "echo $COLLECTIVE_MEMBER", "");
    ok(&members[0], "node define fra1 collective.managercandidates=mgt4");
    ok(&members[0], "wait --members 4 --converged");
    ok(&members[0], "site add north --members mgt[2-4] --nodes fra1");
    ok(&members[0], "wait --managed --converged");

    // After its restart, mgt2 has no link to mgt4. But mgt4 responds on its dead link to mgt2 until that times out, and
    // may then choose the dead link to mgt1 as a relay.
    lab.cut(2, 4);
    members[1].kill();
    members[1].start();
    lab.isolate(1);
    prints(&members[1], "site list", "partitioned");
    prints(&members[1], "run fra1 who", "fra1: mgt4");
    assert_ne!(members[1].run(&words("ping mgt4")).code, 0, "there is no direct link");
}

#[test]
fn a_relayed_action_waits_for_a_failover_within_a_site() {
    let Some(lab) = Lab::build(5) else { return };
    let mut members: Vec<_> = (1..=5).map(|number| lab.plan(number).start()).collect();
    assemble(&members[..3]);
    members[3..].iter().for_each(|member| member.join_with(&members[0], "--nonvoting"));
    action(&members, "who", "echo $COLLECTIVE_MEMBER", "");
    ok(&members[0], "node define fra1 collective.manager=mgt4");
    ok(&members[0], "wait --members 5 --converged");
    ok(&members[0], "site add north --members mgt[4-5] --nodes fra1");
    ok(&members[0], "wait --managed --converged");

    lab.cut(1, 4);
    lab.cut(1, 5);
    members[0].kill();
    members[0].start();
    prints(&members[0], "run fra1 who", "fra1: mgt4");
    members[3].kill();
    wait_until("the manager is down", PATIENCE, || members[0].member("mgt4")["state"] != "alive");
    assert_eq!(ok(&members[0], "run fra1 who"), "fra1: mgt5\n");
}

/// The sites of [`no_bmc_has_two_managers_whatever_happens_to_its_site`] and their members.
const SITES: [(&str, &[usize]); 3] = [("one", &[4]), ("two", &[5, 6]), ("three", &[7, 8, 9])];

#[test]
#[ignore = "needs an idle machine and libfaketime; .ci/nightly runs it"]
fn no_bmc_has_two_managers_whatever_happens_to_its_site() {
    // Machines 10 to 12 are the BMCs. Every member always reaches them, so only the protocol prevents a second manager.
    let Some(lab) = Lab::build(12) else { return };
    let shared = tempfile::tempdir().expect("a temporary directory");
    let (dir, mut bmcs) = (shared.path().display().to_string(), Bmcs::default());
    let set_clock = |member: usize, offset: &str| fs::write(format!("{dir}/clock{member}"), offset).expect("our file");
    let start = |number: usize| {
        set_clock(number, "+0");
        let member = (lab.plan(number))
            .with_variable("LD_PRELOAD", "/usr/$LIB/faketime/libfaketimeMT.so.1")
            .with_variable("FAKETIME_TIMESTAMP_FILE", &format!("{dir}/clock{number}"))
            .with_variable("FAKETIME_CACHE_DURATION", "1")
            .with_variable("DONT_FAKE_MONOTONIC", "1");
        let member = Plan::start(member);
        let bmc = env!("CARGO_BIN_EXE_bmc");
        let text = format!(
            "exec 9>>{dir}/$COLLECTIVE_NODE.calls\nflock -n 9 || echo overlap >&9\n\
             echo $COLLECTIVE_TOKEN $COLLECTIVE_MEMBER >&9\nexec {bmc} \"$@\""
        );
        replace_bmc(&member, &text);
        member
    };
    let mut members: Vec<_> = (1..=9).map(start).collect();
    assemble(&members[..3]);
    members[3..].iter().for_each(|member| member.join_with(&members[0], "--nonvoting"));
    for (machine, (name, numbers)) in (10..).zip(SITES) {
        let (mut simulator, host) = (clean("ip"), Lab::address(machine));
        simulator.args(["netns", "exec", &lab.namespace(machine), "ipmi_sim"]);
        bmcs.add(simulator, &shared.path().join(name), 1, format!("{host}:623").parse().expect("an address"));
        ok(&members[0], &format!("node define {name} bmc={host} bmcuser=admin bmcpass={}", bmcs::PASSWORD));
        ok(&members[0], &format!("attrib {name} hardwaremanagement.method=ipmi"));
        let names: Vec<_> = numbers.iter().map(|number| format!("mgt{number}")).collect();
        prints(&members[0], "wait --converged", "");
        ok(&members[0], &format!("site add {name} --members {} --nodes {name},{name}[1-100]", names.join(",")));
    }
    ok(&members[0], "node define one[1-100]");
    ok(&members[0], "wait --managed --converged");

    let (sockets, is_over) = (members.iter().map(TestMember::socket).collect::<Vec<_>>(), AtomicBool::new(false));
    let two_leases = Duration::from_secs(4);
    thread::scope(|scope| {
        // Somebody keeps trying on every member.
        scope.spawn(|| {
            for socket in sockets.iter().cycle().take_while(|_| !is_over.load(Ordering::Relaxed)) {
                run(clean(crate::support::test_member::COLLECTIVE)
                    .arg("-s")
                    .arg(socket)
                    .args(words("power one,two,three on --timeout 1s")));
            }
        });
        let _stop = Stop(&is_over);
        for (name, numbers) in SITES {
            let switch = |member: &TestMember| {
                let took = prints(member, &format!("power {name} off"), &format!("{name}: off"));
                eprintln!("site {name}: power control on {} after {took:.1?}", member.name());
                // If the node were still off next time, `bmc` would spend 1.5 s on confirming that it stays off.
                prints(member, &format!("power {name} on"), &format!("{name}: on"));
                took
            };
            let first = numbers[0] - 1;
            for outside in (1..=9).filter(|number| !numbers.contains(number)) {
                numbers.iter().for_each(|inside| lab.cut(*inside, outside));
            }
            let took = prints(&members[first], "site list", "partitioned") + switch(&members[first]);
            assert!(took < two_leases, "{took:?}");

            numbers.iter().for_each(|number| members[number - 1].kill());
            set_clock(numbers[0], if numbers.len() == 2 { "-365d" } else { "+365d" });
            numbers.iter().for_each(|number| members[number - 1].start());
            assert!(switch(&members[first]) < two_leases);
            let now =
                members[first].json(&["status"])["time"].as_str().and_then(|time| humantime::parse_rfc3339(time).ok());
            let offset =
                SystemTime::now().duration_since(now.expect("a time")).unwrap_or_else(|ahead| ahead.duration());
            assert!(offset > Duration::from_hours(364 * 24), "the clock is off by {offset:?}");
            if numbers.len() == 3 {
                let lost = manager(&members[first], name).expect("a manager");
                let (lost, rest): (Vec<usize>, Vec<usize>) =
                    numbers.iter().partition(|number| lost == format!("mgt{number}"));
                members[lost[0] - 1].kill();
                assert!(switch(&members[rest[0] - 1]) < two_leases);
                members[lost[0] - 1].start();
                // The next write may go to this member, which needs a moment to regain the quorum of its site.
                switch(&members[lost[0] - 1]);
            }
            ok(&members[first], &format!("attrib {name} custom.round=site"));
            if name == "one" {
                write_ten_thousand_changes(&members[first]);
            }

            lab.heal();
            let merged = wait_until("the changes merge", PATIENCE, || {
                ok(&members[first], "site list")
                    .lines()
                    .all(|line| !line.contains("partitioned") && !line.contains("waiting"))
            });
            eprintln!("site {name}: merged after {merged:.1?}");
            members[0].sees(name, "custom.round", "site");
            // A later write wins, although the site's clock is a year off.
            prints(&members[0], &format!("attrib {name} custom.round=office"), "");
            members[first].sees(name, "custom.round", "office");
        }
        assert_eq!(members[0].attribute("one100", "custom.round").as_deref(), Some("249"));
    });

    for (name, numbers) in SITES {
        let calls = lines_of(&shared.path().join(format!("{name}.calls")));
        let mut holders = BTreeMap::new();
        for call in &calls {
            let (token, member) = call.split_once(' ').unwrap_or_else(|| panic!("{name}: {call}"));
            assert!(numbers.iter().any(|number| member == format!("mgt{number}")), "{name}: {call}");
            assert_eq!(*holders.entry(token).or_insert(member), member, "{name}: {call}");
        }
        // No member acts under a token after another token has been used.
        assert_eq!(calls.chunk_by(|one, next| one == next).count(), holders.len(), "{name}: {calls:?}");
    }
}

/// Sets a flag when it is dropped, even if the test fails.
struct Stop<'a>(&'a AtomicBool);

impl Drop for Stop<'_> {
    fn drop(&mut self) {
        self.0.store(true, Ordering::Relaxed);
    }
}

/// Edits a hundred nodes again and again, until at least 10,000 changes are waiting.
fn write_ten_thousand_changes(member: &TestMember) {
    for round in 0..250 {
        ok(member, &format!("attrib one[1-100] custom.round={round}"));
    }
    let waiting = member.json(&["site", "list"])["sites"][0]["waiting"].as_u64();
    assert!(waiting >= Some(10_000), "{waiting:?}");
}
