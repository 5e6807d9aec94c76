//! Tests of failure tolerance reports: how many members may fail, even numbers of voters, and what works without
//! quorum.

use std::path::Path;

use crate::support::socket_http::get;
use crate::support::test_member::{COLLECTIVE, PATIENCE, TestMember, clean, five_on_lan, run, three, wait_until};

/// Starts two sites with two servers and their own nodes each, and a fifth server.
fn two_sites() -> [TestMember; 5] {
    let members = five_on_lan();
    members[0].ok(&["node", "define", "fra[1-2]", "collective.managercandidates=mgt[1-2]"]);
    members[0].ok(&["node", "define", "muc[1-3]", "collective.managercandidates=mgt3,mgt4"]);
    members[0].ok(&["wait", "--managed", "--converged"]);
    members
}

#[test]
fn failure_tolerance_accounts_for_managers() {
    let mut members = two_sites();
    let weak = "losing mgt3 and mgt4 leaves 3 nodes without a manager, losing mgt1 and mgt2 leaves 2";
    let all_is_well = format!("COLLECTIVE OK - 5 of 5 votes, 3 needed, can lose 1 more; {weak} | ");
    wait_until("all votes count", PATIENCE, || members[0].run(&["check"]).stdout.starts_with(&all_is_well));
    assert_eq!(members[0].json(&["status"])["quorum"]["failure_tolerance"], 2, "this key is about votes");
    assert!(members[0].ok(&["status"]).contains(weak) && get(&members[0], "/").to_lowercase().contains(weak));
    let metrics = get(&members[0], "/metrics");
    assert!(metrics.contains("collective_servers_may_fail 1"), "{metrics}");
    assert!(metrics.contains("collective_nodes_at_risk{members=\"mgt3,mgt4\"} 3"), "{metrics}");
    let without = members[0].ok(&["quorum", "--without", "mgt4"]);
    assert!(without.contains("can lose 0 more\n  losing mgt3 leaves 3 nodes without a manager\n"), "{without}");
    assert!(members[0].ok(&["quorum", "--without", "mgt[3-4]"]).contains("! 3 nodes would have no manager"));

    members[2].kill();
    members[3].kill();
    let lost = "COLLECTIVE CRITICAL - 3 of 5 nodes have no manager; only mgt[3-4] may manage 3 of them, such as muc1 (";
    wait_until("it is critical", PATIENCE, || members[0].run(&["check"]).stdout.starts_with(lost));
    assert!(get(&members[0], "/").contains("<h1>Critical</h1>"));
}

#[test]
fn an_even_number_of_votes_causes_a_warning_with_the_fix() {
    let members = two_sites();
    let warning = "mgt[1-2] and mgt[3-4] have 2 votes each: if the link between them";
    let warns = |at: usize, words: &[&str]| {
        let output = members[at].run(words);
        assert_eq!(output.code, 0, "{output:?}");
        output.stderr.contains(warning)
    };
    assert!(!warns(0, &["voters"]));
    assert!(warns(0, &["delete", "mgt5", "--dry-run"]));
    assert!(warns(0, &["role", "mgt5", "nonvoting"]));
    assert!(warns(0, &["voters"]));
    assert!(members[0].ok(&["status"]).contains("both lose quorum. Add a voter: collective role mgt5 voter"));
    assert!(!warns(0, &["role", "mgt5", "voter"]));
    members[4].ok(&["wait", "--voters", "5", "--quorum", "--managed"]);
    assert!(warns(4, &["leave"]));
    wait_until("it is a hint, and no alarm", PATIENCE, || {
        members[0].ok(&["status"]).contains(warning) && members[0].run(&["check"]).code == 0
    });
}

#[test]
fn only_read_only_actions_run_without_quorum() {
    let mut members = three();
    let (asked, file) = (members[0].home().join("asked"), members[0].home().join("power.toml"));
    let script = format!("echo \"$1\" >>{}; [ \"${{PASSWORD#*-}}\" = 1 ] && echo on", asked.display());
    let rest = "args = ['{0}', '{1}']\nreads = ['', 'status']\ndefaults = { 0 = 'status', 1 = '' }";
    let definition = format!("script = '''#!/bin/sh\n{script}'''\n{rest}\nenv = {{ PASSWORD = '{{bmcpass}}' }}");
    std::fs::write(&file, definition).expect("our own directory");
    members[0].ok(&["action", "add", &file.to_string_lossy()]);
    members[0].ok(&["node", "define", "n1", "bmcpass=hush-1"]);
    members[0].ok(&["node", "define", "far", "bmcpass=hush-1", "collective.managercandidates=mgt[2-3]"]);
    members[0].ok(&["wait", "--managed", "--converged"]);
    assert!(!members[0].run(&["power", "n1"]).stderr.contains("STALE"));
    std::fs::remove_file(&asked).expect("it was asked");
    members[1].kill();
    members[2].kill();
    wait_until("both are missed", PATIENCE, || members[0].ok(&["members"]).matches(" unreachable  ").count() == 2);
    wait_until("quorum is lost", PATIENCE, || members[0].run(&["quorum"]).code == 1);

    let looked = members[0].run(&["power", "n1", "status"]);
    assert!(
        looked.code == 0 && looked.stdout == "n1: on\n" && looked.stderr.contains("! STALE: no quorum"),
        "{looked:?}"
    );
    assert_eq!(members[0].json(&["power", "n1"])["results"][0]["token"], "0.0.0");
    for change in [&["power", "n1", "off"][..], &["run", "n1", "power", "", "off"], &["identify", "n1"]] {
        members[0].refuses(change, 106);
    }
    let far = members[0].run(&["power", "far"]);
    assert!(far.code == 106 && far.stderr.contains("run the command on mgt[2-3]"), "{far:?}");
    assert_eq!(std::fs::read_to_string(&asked).expect("it was asked"), "status\nstatus\n");
    let log = members[0].run(&["console", "n1", "--log"]);
    assert!(log.code == 0 && log.stderr.contains("STALE") && log.stderr.contains("mgt2 is unreachable"), "{log:?}");
}

#[test]
fn a_simulation_reports_the_impact_with_the_current_voters() {
    let programs = Path::new(COLLECTIVE).parent().expect("a directory");
    if !programs.join("collective-sim").exists() {
        return test_support::skip("the simulator is not built; cargo test --workspace builds it");
    }
    let members = three();
    members[0].ok(&["node", "define", "n[1-3]"]);
    let faults = members[0].home().join("faults.toml");
    let text = "[workload]\nfor = \"10s\"\n[[fault]]\nat = \"2s\"\nfor = \"6s\"\nisolate = \"mgt3\"\n";
    std::fs::write(&faults, text).expect("our own directory");
    let play = || members[0].run(&["what-if", "--simulate", &faults.to_string_lossy()]);
    let good = play();
    assert!(
        good.code == 0 && good.stdout.contains(" mgt3 cannot write\n") && !good.stdout.contains("seed"),
        "{good:?}"
    );

    members[0].ok(&["role", "mgt1", "nonvoting"]);
    let bad = play();
    assert!(bad.code == 1 && bad.stdout.starts_with("from 2 s to "), "{bad:?}");
    assert!(bad.stdout.contains(" s no member can write or manage nodes; 3 nodes wait"), "{bad:?}");
}

#[test]
fn the_man_page_of_bmc_has_all_that_its_help_names() {
    let pages = tempfile::tempdir().expect("a directory");
    run(clean(COLLECTIVE).args(["gen", "man"]).arg(pages.path())).good();
    let page = std::fs::read_to_string(pages.path().join("bmc.1")).expect("a page").replace("\\-", "-");
    let help = run(clean(env!("CARGO_BIN_EXE_bmc")).arg("--help")).good();
    let commands = help.lines().filter_map(|line| Some(&line[line.find("bmc ")?..]));
    for words in commands.chain(help.split([' ', ',', '.']).filter(|word| word.starts_with("BMC_"))) {
        assert!(page.contains(words), "{words}");
    }
}
