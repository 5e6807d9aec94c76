//! Tests each refusal and warning together with the most similar scenario that gets none.

use crate::scenario::{Scenario, find, of_what_if};
use crate::step::What;

/// Each case has a text, a valid and an invalid value for its `$`, and a part of the refusal or the warning.
fn check(frame: &str, cases: &[[&str; 4]]) {
    for [text, valid, invalid, expected] in cases {
        let [valid, invalid] = [valid, invalid].map(|value| frame.replace('$', &text.replace('$', value)));
        assert_eq!(Scenario::parse(&valid).expect(&valid).source.warnings, [], "{valid}");
        let found = match Scenario::parse(&invalid) {
            Ok(scenario) => scenario.source.warnings.iter().map(|it| format!("warning: {}", it.message)).next(),
            Err(mistake) => Some(mistake.message),
        };
        let found = found.expect(&invalid);
        assert!(found.contains(expected), "{invalid}: {found}");
        assert_eq!(found.starts_with("warning"), expected.starts_with("warning"), "{invalid}: {found}");
    }
}

#[test]
fn a_mesh_that_contradicts_itself_is_refused() {
    let cases = [
        ["spare = 1, drained = $", "'m2'", "'m3'", "not a member at the start"],
        ["witnesses = 'm1', nonvoting = $", "'m2'", "'m1'", "a witness votes"],
        ["replace-after = '1s', $ = 2", "ideal-voters", "nodes", "needs `ideal-voters`"],
        ["restored = $", "3", "4", "more than there are members"],
        ["restored = 3, spare = $", "0", "1", "cannot be combined"],
        ["restored = 3, unlinked = [$]", "", "['m1', 'm2']", "cannot be combined"],
        ["restored = 2, witnesses = $", "'m1'", "'m2'", "the first members vote"],
        ["restored = 2, nonvoting = $", "'m2'", "'m1'", "the first members vote"],
        ["nodes = $, pools = [{ nodes = 'x', candidates = 'm0' }]", "1", "100000", "at most 100000 nodes"],
        ["spare = 1, pools = [{ nodes = 'x', candidates = $ }]", "['m2', 'm3']", "'m3'", "a pool needs"],
        ["drained = $, pools = [{ nodes = 'x', candidates = 'all', manager = 'm1' }]", "'m0'", "'m1'", "drained"],
        ["witnesses = $, pools = [{ nodes = 'x', candidates = 'all', manager = 'm1' }]", "'m0'", "'m1'", "witness"],
        ["groups.rack = $", "'n[4-5]'", "'n[5-6]'", "must list nodes"],
        ["spare = 1, sites = [{ name = 'x', nodes = 'n0', members = $ }]", "'m2'", "'m3'", "a site needs"],
        ["sites = [{ name = 'x', nodes = 'n0', members = $ }]", "'m2'", "[]", "a site needs"],
        ["candidates = ['m0', 'm1'], nodes = $", "2", "1", "warning: `candidates`"],
    ];
    check("mesh = { members = 3, $ }", &cases);
}

#[test]
fn a_fault_without_effect_is_refused() {
    let cases = [
        ["for = $, delay = '1ms'", "'1ms'", "'0s'", "no effect"],
        ["for = '0s', $ = 'm1'", "crash", "deaf", "no effect"],
        ["for = '0s', deaf = 'm1'$", ", number = 1", "", "no effect"],
        ["for = '1s', one-way = { from = 'm0', to = $ }", "'m1'", "'m0'", "no effect"],
        ["for = '1s', wall-clock = { member = 'm0', by = $ }", "'-1s'", "'0s'", "no effect"],
        ["for = '1s', stall = [$]", "'m0', 'm1', 'm2'", "'m0'", "whether m1 and m2 reach"],
        ["for = '1s', clone = { member = 'm0', on = $ }", "'m3'", "'m2'", "spare host"],
        ["for = '1s', delay = '1s', between = ['m0', $]", "'m1'", "[]", "two or more groups"],
        ["for = '1s', flap = { period = '1s'$ }, between = ['m0', 'm1']", "", ", member = 'm0'", "cannot have"],
        ["for = '1s', power = 'm0', age = '1s', disk = $", "'stale'", "'torn'", "have an `age`"],
        ["$ = 'm0'", "rotate", "crash", "needs `for`"],
        ["for = '1s', rotate = 'm0'$", ", number = 1", "", "warning: `rotate` happens once"],
    ];
    check("mesh = { members = 3, spare = 1 }\nfault = [{ at = '1s', $ }]", &cases);
}

#[test]
fn a_fault_needs_its_member_to_run() {
    let cases = [
        ["at = $, rotate = 'm0'", "'2s'", "'2001ms'", "keeps m0 down"],
        ["at = $, rotate = 'm0'", "'4s'", "'3999ms'", "keeps m0 down"],
        ["at = '3s', rotate = $", "'m1'", "'m0', for = '9s'", "keeps m0 down"],
        ["at = '3s', timing = { via = $, profile = 'wan' }", "'m1'", "'m0'", "keeps m0 down"],
        ["at = '3s', stop = 'm0', for = $", "'1s'", "'999ms'", "warning: this `stop` has no effect"],
    ];
    check("fault = [{ at = '2s', for = '2s', power = 'm0' }, { $ }]", &cases);
}

#[test]
fn other_keys_without_effect_are_refused_or_get_a_warning() {
    let cases = [
        ["mesh.members = $\nclock.drift-ppm = [1, 2]", "2", "1", "more clocks"],
        ["mesh.members = $\n[random]", "2", "1", "two members"],
        ["workload = { churn = true, moves = $ }", "true", "false", "warning: `churn`"],
        ["workload = { every = '0s', moves = $ }", "false", "true", "warning: `moves`"],
        ["[[step]]\nat = '1s'\nseen = { $ }", "crash = 0", "", "examine nothing"],
        ["[[step]]\nat = '1s'\nend-site = { via = 'm0', site = $ }", "'x'", "'x y'", "invalid name"],
        ["[[step]]\nat = '1s'\nwithin = '1s'\nwrite = { via = 'm0'$ }", "", ", within = '2s'", "warning"],
        ["[[step]]\nat = '1s'\nwithin = $\nwrite = { via = 'm0', within = '2s' }", "'0s'", "'1s'", "warning"],
        ["[[step]]\nat = '1s'\nwithin = '1s'\nwrite = { via = 'm0', within = '2s' }\n$", "idle = 'm0'", "", "warning"],
    ];
    check("$", &cases);
}

#[test]
fn a_position_becomes_a_name_only_in_attributes_that_list_members() {
    for (attribute, value) in [("collective.manager", "oslo"), ("custom.model", "m0")] {
        let step = format!("at = '0s'\nset = {{ via = 'm0', nodes = 'n0', assignment = '{attribute}=m0' }}");
        let scenario = Scenario::parse(&format!("mesh.members = ['oslo']\n[[step]]\n{step}")).expect("valid");
        assert!(
            scenario.requests().eq([&What::Set { nodes: "n0".into(), assignment: format!("{attribute}={value}") }])
        );
    }
}

#[test]
fn a_file_names_its_scenario_and_what_if_warns_if_nothing_happens_in_it() {
    let directory = tempfile::tempdir().expect("a directory");
    let path = directory.path().join("my plan.toml").display().to_string();
    for (text, names, warnings) in [
        ("name = 'own'", ["own", "own"], 1),
        ("[random]", ["my-plan", "what-if"], 0),
        ("step = [{ at = '0s', idle = 'm0' }]", ["my-plan", "what-if"], 0),
        ("fault = [{ at = '0s', rotate = 'm0' }]", ["my-plan", "what-if"], 0),
    ] {
        std::fs::write(&path, text).expect("writable");
        let what_if = of_what_if(&path, "plan.toml").expect(text);
        assert_eq!(what_if.source.warnings.len(), warnings, "{text}");
        assert_eq!([find(&path).expect(text).name, what_if.name], names);
    }
}

#[test]
fn the_workload_lasts_until_the_last_step_unless_it_has_a_duration() {
    for (workload, window_ms) in [("", 60_000), ("workload.for = '1s'", 1_000)] {
        let scenario = Scenario::parse(&format!("{workload}\n[[step]]\nat = '60s'\nidle = 'm0'")).expect("valid");
        assert_eq!((scenario.workload.window_ms, scenario.length_ms()), (window_ms, 60_000));
    }
}

#[test]
fn renumbered_members_use_dns_names_unless_addresses_are_given() {
    for (told, has_names) in [("[]", true), ("'m1'", false)] {
        let text = format!("[[step]]\nat = '1s'\nrenumber = {{ via = 'm0', told = {told} }}");
        assert_eq!(Scenario::parse(&text).expect("valid").has_names(), has_names);
    }
}
