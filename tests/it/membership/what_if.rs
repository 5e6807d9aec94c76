//! Compares the forecasts of `collective what-if` with what real members then do.

use std::collections::BTreeSet;
use std::path::Path;

use collective_nodes::noderange;
use serde_json::Value;

use crate::support::commands::words;
use crate::support::lab::Lab;
use crate::support::test_member::{COLLECTIVE, PATIENCE, TestMember, assemble, run, wait_until};

/// The nodes. Each has other candidates, or belongs to the site.
const NODES: [&str; 4] = ["any", "only1", "either", "branch"];

/// The state after a fault.
#[derive(Debug, PartialEq, Eq)]
struct Outcome {
    unmanaged: BTreeSet<String>,
    has_quorum: bool,
}

/// Three voters, and a site of two members without a vote.
fn start(lab: &Lab) -> [TestMember; 5] {
    let members = [1, 2, 3, 4, 5].map(|member| lab.plan(member).start());
    assemble(&members);
    for line in [
        "role mgt4 nonvoting",
        "role mgt5 nonvoting",
        "node define any,branch --timeout 1m",
        "node define only1 collective.managercandidates=mgt1",
        "node define either collective.managercandidates=mgt[1-2]",
        "site add north --members mgt[4-5] --nodes branch",
    ] {
        members[0].ok(&words(line));
    }
    members
}

fn settle(members: &[TestMember]) {
    for member in members {
        member.ok(&words("wait --members 5 --quorum --converged --managed --timeout 2m"));
    }
    wait_until("the site is connected", PATIENCE, || members[0].ok(&words("site list")).contains(" connected"));
}

/// Runs `what-if` with the simulator in its path.
fn what_if(member: &TestMember, arguments: &[&str]) -> Value {
    let mut command = member.client();
    command.env("PATH", Path::new(COLLECTIVE).parent().expect("a directory"));
    let ran = run(command.args(["-o", "json", "what-if"]).args(arguments));
    serde_json::from_str(&ran.stdout).unwrap_or_else(|error| panic!("{error}: {ran:?}"))
}

fn outcome_of(forecast: &Value) -> Outcome {
    assert_eq!(forecast["violations"], Value::Array(Vec::new()), "{forecast}");
    let losses: Vec<_> =
        forecast["notices"].as_array().expect("notices").iter().filter(|it| it["is_loss"] == true).collect();
    let mut unmanaged = BTreeSet::new();
    for range in losses.iter().filter_map(|loss| loss["noderange"].as_str()).filter(|range| !range.is_empty()) {
        unmanaged.extend(noderange::expand_names(&noderange::parse(range).expect("a noderange")).expect("names"));
    }
    let stops_writes =
        |loss: &&Value| loss["message"].as_str().is_some_and(|text| text.contains("no member can write"));
    Outcome { unmanaged, has_quorum: !losses.iter().any(stops_writes) }
}

/// Returns what the running members show.
fn observe(running: &[&TestMember]) -> Outcome {
    let mut unmanaged: BTreeSet<_> = NODES.map(str::to_owned).into();
    for member in running {
        let shown: Value = serde_json::from_str(&member.run(&words("-o json managers")).stdout).unwrap_or_default();
        for node in shown["nodes"].as_array().into_iter().flatten().filter(|node| node["manager"] == member.name()) {
            unmanaged.remove(node["node"].as_str().expect("a name"));
        }
    }
    let has_quorum =
        running.iter().any(|member| member.run(&words("attrib any custom.probe=1 --timeout 2s")).code == 0);
    Outcome { unmanaged, has_quorum }
}

fn misses_a_member(member: &TestMember) -> bool {
    let shown: Value = serde_json::from_str(&member.run(&words("-o json members")).stdout).unwrap_or_default();
    shown["members"]
        .as_array()
        .into_iter()
        .flatten()
        .any(|other| other["state"] != "alive" && other["state"] != "suspect")
}

/// Waits until the fault is noticed, and then until the members show the forecast.
#[track_caller]
fn expect(forecast: &Outcome, running: &[&TestMember], fault: &str) {
    wait_until(&format!("all members notice {fault}"), PATIENCE * 2, || {
        running.iter().all(|member| misses_a_member(member))
    });
    wait_until(&format!("{fault} leaves {forecast:?}"), PATIENCE * 2, || observe(running) == *forecast);
}

fn simulator_is_built() -> bool {
    let is_built = Path::new(COLLECTIVE).with_file_name("collective-sim").exists();
    if !is_built {
        test_support::skip("the simulator is not built; cargo test --workspace builds it");
    }
    is_built
}

fn names(nodes: &[&str]) -> BTreeSet<String> {
    nodes.iter().map(ToString::to_string).collect()
}

#[test]
#[ignore = "second tier"]
fn heavy_the_forecasts_of_partitions_match_real_daemons() {
    let Some(lab) = Lab::build(5) else { return };
    if !simulator_is_built() {
        return;
    }
    let members = start(&lab);
    for (side, numbers, unmanaged) in
        [("north", &[4, 5][..], &[][..]), ("mgt1", &[1], &["only1"]), ("mgt[1-2]", &[1, 2], &[]), ("mgt4", &[4], &[])]
    {
        settle(&members);
        let forecast = outcome_of(&what_if(&members[2], &["--cut", side]));
        assert_eq!(forecast, Outcome { unmanaged: names(unmanaged), has_quorum: true }, "{side}");
        for (inside, outside) in numbers.iter().flat_map(|inside| (1..=5).map(move |outside| (*inside, outside))) {
            if !numbers.contains(&outside) {
                lab.cut(inside, outside);
            }
        }
        expect(&forecast, &Vec::from_iter(&members), &format!("the partition of {side}"));
        if side == "north" {
            wait_until("the site refuses a survey", PATIENCE, || members[3].run(&["what-if"]).code == 106);
        }
        lab.heal();
    }
}

#[test]
#[ignore = "second tier"]
fn heavy_the_forecasts_of_crashes_match_real_daemons() {
    let Some(lab) = Lab::build(5) else { return };
    if !simulator_is_built() {
        return;
    }
    let mut members = start(&lab);
    settle(&members);
    let weak = what_if(&members[2], &[]);
    assert_eq!(weak["faults"], 6);
    assert_eq!(weak["weak_points"].to_string(), r#"[{"lose":"mgt1","loses_quorum":false,"unmanaged":"only1"}]"#);
    for (numbers, unmanaged, has_quorum) in [
        (&[1][..], &["only1"][..], true),
        (&[5], &[], true),
        (&[4, 5], &["branch"], true),
        (&[2, 3], &["any", "either", "only1"], false),
    ] {
        settle(&members);
        let crash = |number| format!("[[fault]]\nat = \"5s\"\nfor = \"30s\"\ncrash = \"mgt{number}\"\n");
        let faults = members[0].home().join("faults.toml");
        std::fs::write(&faults, numbers.iter().map(crash).collect::<String>()).expect("our directory");
        let forecast = outcome_of(&what_if(&members[0], &["--simulate", &faults.to_string_lossy()]));
        assert_eq!(forecast, Outcome { unmanaged: names(unmanaged), has_quorum }, "{numbers:?}");
        numbers.iter().for_each(|number: &usize| members[number - 1].kill());
        let running: Vec<_> = (1..=5).filter(|number| !numbers.contains(number)).map(|it| &members[it - 1]).collect();
        expect(&forecast, &running, &format!("the crash of {numbers:?}"));
        numbers.iter().for_each(|number| members[number - 1].start());
    }
}

#[test]
#[ignore = "second tier"]
fn heavy_a_forecast_includes_the_links_that_are_broken_now() {
    let Some(lab) = Lab::build(3) else { return };
    if !simulator_is_built() {
        return;
    }
    let members = lab.three();
    let survives_partition = || outcome_of(&what_if(&members[2], &["--cut", "mgt3"])).has_quorum;
    assert!(survives_partition());
    lab.cut(1, 2);
    wait_until("the link is reported", PATIENCE, || {
        members[2].ok(&words("what-if --print-scenario")).contains(r#"link = ["mgt1", "mgt2"]"#)
    });
    assert!(!survives_partition());
}

#[test]
fn the_printed_scenario_has_the_real_names_and_settings_and_runs() {
    if !simulator_is_built() {
        return;
    }
    let members = crate::support::test_member::three();
    for line in [
        "group define front collective.managercandidates=mgt2,mgt1 collective.managerpolicy=ordered",
        "node define web[1-3] groups=front",
        "member voters --ideal 3 --replace-after 10s",
        "member drain mgt3",
        "wait --managed",
    ] {
        members[0].ok(&words(line));
    }
    let file = members[0].home().join("design.toml");
    let step = "[[step]]\nat = '1s'\nrun = { via = 'mgt1', nodes = 'front', answer = 'done' }\n";
    std::fs::write(&file, step).expect("our directory");
    let scenario = members[0].ok(&["what-if", "--print-scenario", "--simulate", &file.to_string_lossy()]);
    for line in [
        r#"drained = ["mgt3"]"#,
        "ideal-voters = 3",
        r#"replace-after = "10s""#,
        r#"groups."front" = "web[1-3]""#,
        r#"candidates = ["mgt2", "mgt1"]"#,
        "ordered = true",
        "repairs = false",
    ] {
        assert!(scenario.lines().any(|found| found == line), "{line} is not in {scenario}");
    }
    assert!(!scenario.contains("pinned"), "{scenario}");
    members[0].ok(&words("attrib web1 collective.manager=mgt2"));
    assert_eq!(members[0].ok(&words("what-if --print-scenario")).matches("pinned = true").count(), 1);
    std::fs::write(&file, scenario).expect("our directory");
    let simulator = Path::new(COLLECTIVE).with_file_name("collective-sim");
    let ran = run(std::process::Command::new(simulator).arg("run").arg(&file));
    assert!(ran.code == 0 && ran.stdout.contains("1 of 1 step passed"), "{ran:?}");
}
