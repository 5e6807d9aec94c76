//! Tests of limits, masked secrets and identities. `tests/system/limits.py` has the limits that take long to reach.

use std::fmt::Write as _;
use std::fs;

use nix::unistd::Uid;
use serde_json::json;

use crate::support::test_member::{COLLECTIVE, Plan, TestMember, assemble, clean, run};

/// Defines an action that only reads, and gets the BMC password as `$PW`.
fn define_action(member: &TestMember, name: &str, script: &str) {
    let rest = "changes = false\nenv = { PW = '{bmcpass}' }\ndefaults = { bmcpass = '' }";
    let definition = format!("script = '''#!/bin/sh\n{script}'''\n{rest}");
    fs::write(member.home().join(format!("actions.d/{name}.toml")), definition).expect("our own directory");
}

#[test]
fn a_secret_that_an_action_repeats_is_neither_shown_nor_stored() {
    let member = TestMember::on_loopback("mgt1");
    define_action(
        &member,
        "flash",
        "printf %s \"$PW\" | base64; echo \"cannot open https://admin:$PW@bmc/\" >&2; exit 1",
    );
    let console = "script = '''#!/bin/sh\necho \"sent $PW\"'''\nterminal = true\nenv = { PW = '{bmcpass}' }";
    fs::write(member.home().join("actions.d/console.toml"), console).expect("our own directory");
    member.ok(&["node", "define", "n1", "bmcpass=hush-2026"]);
    member.ok(&["wait", "--managed"]);
    let output = member.run(&["run", "n1", "flash"]);
    assert!(output.stdout == "n1: ********\n" && output.stderr.contains("admin:********@bmc"), "{output:?}");
    member.ok(&["run", "n1", "console"]);
    assert!(member.ok(&["console", "n1", "--log"]).contains("sent ********"));
}

#[test]
fn large_output_from_another_member_is_not_truncated() {
    let members = ["mgt1", "mgt2"].map(|name| Plan::new(name).wan().start());
    assemble(&members);
    let lines = 1..=40_000;
    // One node is slow, so that the results of the others are sent early and in pieces.
    define_action(&members[1], "count", "[ $COLLECTIVE_NODE = n1 ] && sleep 1; seq 40000");
    members[0].ok(&["node", "define", "n[1-7]", "collective.managercandidates=mgt2"]);
    members[0].ok(&["wait", "--managed", "--converged"]);
    let mut expected = String::new();
    for node in 1..=7 {
        lines.clone().for_each(|line| writeln!(expected, "n{node}: {line}").expect("memory"));
    }
    assert!(members[0].ok(&["run", "n[1-7]", "count"]) == expected);
}

#[test]
fn requests_are_served_at_their_limits_and_refused_past_them() {
    let member = TestMember::on_loopback("mgt1");
    member.ok(&["node", "define", "n1"]);
    let names: Vec<_> = (0..=1_000).map(|number| format!("custom.a{number}")).collect();
    let read = |names: &[String]| run(member.client().args(["attrib", "n1"]).args(names));
    assert_eq!(read(&names[1..]).good().lines().count(), 1_000);
    assert!(read(&names).refused(65).contains("the limit is 1000"));
    read(&["*".repeat(256)]).good();
    assert!(read(&["*".repeat(257)]).refused(65).contains("longer than 256 bytes"));

    let patterns = |count| vec![r"~\w{4}"; count].join(",");
    assert!(member.ok(&["members", &patterns(8)]).contains("mgt1"));
    assert!(member.refuses(&["members", &patterns(9)], 65).contains("limited to 64 patterns"));

    let value = format!("custom.a={}", "x".repeat(65_536));
    assert!(member.refuses(&["node", "define", "m[1-2049]", &value], 65).contains("128 MiB"));
}

#[test]
fn a_template_is_stopped_at_its_limits() {
    let member = TestMember::on_loopback("mgt1");
    let (template, target) = (member.home().join("t.j2"), member.home().join("out"));
    let export = |text: &str, timeout: &str| {
        fs::write(&template, text).expect("our own directory");
        run(member
            .client()
            .args(["node", "export", "--timeout", timeout, "--template"])
            .arg(&template)
            .arg("--to")
            .arg(&target))
    };
    let full = "{% set mib = 'x' * 1048576 %}{% for _ in range(64) %}{{ mib }}{% endfor %}";
    assert!(export(&format!("{full}x"), "60s").refused(65).contains("more than 64 MiB of output"));
    let endless = "{% for _ in range(99999) %}{% for _ in range(99999) %}{% endfor %}{% endfor %}";
    assert!(export(endless, "2s").refused(124).contains("within 2s"));
    let growing =
        "{% set all = namespace(v=[]) %}{% for _ in range(40) %}{% set all.v = [all.v, 'x' * 10000000] %}{% endfor %}";
    assert!(export(&format!("{growing}{endless}"), "60s").refused(65).contains("more than 256 MiB of memory"));
    assert!(!target.exists());
    export(full, "60s").good();
    assert_eq!(fs::metadata(&target).expect("it is written").len(), 64 << 20);
}

#[test]
fn the_history_names_the_user_who_acted_as_root() {
    if !Uid::effective().is_root() || fs::read_to_string("/proc/self/loginuid").is_err() {
        return test_support::skip("only root can start a login session, and only if the kernel has auditing");
    }
    let member = TestMember::on_loopback("mgt1");
    member.ok(&["node", "define", "n1"]);
    let sessions = [
        ("SUDO_USER", "ann", "ann"),
        ("DOAS_USER", "bo", "bo"),
        ("SUDO_USER", "root", "64321"),
        ("TERM", "dumb", "64321"),
    ];
    for (number, (variable, value, person)) in sessions.into_iter().enumerate() {
        let mut login = clean("sh");
        login.env(variable, value).args([
            "-c",
            "printf 64321 >/proc/self/loginuid || exit 99; exec \"$@\"",
            "-",
            COLLECTIVE,
        ]);
        let output = run(login.arg("-s").arg(member.socket()).args(["attrib", "n1", &format!("info.note={number}")]));
        if output.code == 99 {
            return test_support::skip("the login user of this session cannot be changed");
        }
        let history = member.json(&["attrib", "history", "n1", "info.note"]);
        let written = history["written"].as_array().expect("a list");
        let entry =
            written.iter().find(|entry| entry["value"].as_str() == Some(&number.to_string())).expect("the change");
        assert_eq!(entry["user"], person);
    }
}

#[test]
fn a_request_that_needs_more_memory_than_is_left_is_refused_and_others_are_served() {
    test_support::require!("curl");
    let member = Plan::new("mgt1").lan().start();
    member.ok(&["node", "define", "n[1-2000]", "collective.managercandidates=nobody"]);
    member.leave_memory(100);
    let post = |name: &str, body: &str| {
        let file = member.home().join("body");
        fs::write(&file, body).expect("our own directory");
        let mut curl = clean("curl");
        curl.args(["-s", "--noproxy", "*", "-H", "collective-restore: 1", "-w", "%{http_code}", "--unix-socket"]);
        curl.arg(member.socket()).arg("--data-binary").arg(format!("@{}", file.display()));
        run(curl.arg(format!("http://localhost/v1/requests/{name}"))).good()
    };
    let import = |document: String| json!({"document": document, "dry_run": true}).to_string();
    let value = "x".repeat(60_000);
    let assignments = [format!("custom.a={value}")];
    for (what, name, body) in [
        ("a long body", "import", "x".repeat(120 << 20)),
        ("many JSON values", "import", format!(r#"{{"document": [{}0]}}"#, "[[0]],".repeat(300_000))),
        ("many cells", "import", import(format!("node,a,b,c\n{}", "n,1,2,3\n".repeat(500_000)))),
        ("many items", "import", import(format!("[{}0]", "0,".repeat(2_000_000)))),
        ("a range in a file", "import", import(format!("node,custom.a\nn[1-2000],{value}\n"))),
        ("a range to define", "define-nodes", json!({"nodes": "m[1-2000]", "assignments": assignments}).to_string()),
        (
            "a range to set",
            "set-attributes",
            json!({"target": {"nodes": "n[1-2000]"}, "assignments": assignments, "yes": true}).to_string(),
        ),
    ] {
        let response = post(name, &body);
        assert!(response.ends_with("503") && response.contains("not enough memory"), "{what}: {response}");
    }
    let response = post("import", &format!("[{}0]", "0,".repeat(1_000_000)));
    assert!(response.ends_with("400") && response.contains("more than 1000000 JSON values"), "{response}");
    member.import("nodes.csv", b"node,custom.a\nn[1-2000],1\n", &[]).good();
}

#[test]
fn mimalloc_reserves_no_address_space_that_a_resource_limit_would_count() {
    let data_mib = |plan: Plan| {
        let member = plan.start();
        member.ok(&["node", "define", "n[1-10]"]);
        let status = fs::read_to_string(format!("/proc/{}/status", member.process_id())).expect("our own child");
        let kib = status.split("VmData:").nth(1).and_then(|rest| rest.split_whitespace().next()?.parse::<u64>().ok());
        kib.expect("a size") >> 10
    };

    // An arena of mimalloc has 64 MiB. Each thread that happens to run adds 2 MiB.
    let unlimited = data_mib(Plan::new("mgt1"));
    for limit in ["-d 1000000", "-v 1000000"] {
        let limited = data_mib(Plan::new("mgt1").with_ulimit(limit));
        assert!((32..200).contains(&unlimited.saturating_sub(limited)), "{limit}: {limited} and {unlimited} MiB");
    }
}
