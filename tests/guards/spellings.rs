//! An action gets one spelling of each BIOS setting and firmware baseline.

use collective_planner::actions::attributes_for_invocation;

use super::*;

/// Returns the settings below a prefix that an action on n1 gets.
fn settings(bench: &Bench, prefix: &str) -> String {
    let values = bench.core.view().documents().values();
    let all = attributes_for_invocation(values, &node("n1"), || unreachable!("n1 has no secrets"));
    let below = all.iter().filter_map(|(name, value)| Some(format!("{}={value}", name.strip_prefix(prefix)?)));
    Vec::from_iter(below).join(" ")
}

#[test]
fn the_nearest_spelling_wins_and_then_the_one_that_was_set_last() {
    for prefix in ["bios.", "firmware."] {
        let mut bench = Bench::with_racks();
        bench.prepare(&["set n1 groups=rack1,rack2"]);
        for (line, expected) in [
            ("set-group rack1 *nic=1", "nic=1"),
            ("set-group rack2 *Nic=2", "nic=1"),
            ("set-group rack1 *NIC=3", "NIC=3"),
            ("set-group rack1 *nic=1", "nic=1"),
            ("set n1 *Nic=4", "Nic=4"),
            ("set-group rack1 *NIC=5", "Nic=4"),
            ("set n1 *NIC=6", "NIC=6"),
            ("set n1 *Nic=4", "Nic=4"),
            ("set n1 *NIC=7 *Nic=8", "NIC=7 Nic=8"),
        ] {
            bench.prepare(&[&line.replace('*', prefix)]);
            assert_eq!(settings(&bench, prefix), expected, "{prefix}: {line}");
        }
    }
}

#[test]
fn letter_case_matters_in_other_attributes() {
    let mut bench = Bench::with_racks();
    bench.prepare(&["set n1 custom.a=1", "set n1 custom.A=2"]);
    assert_eq!(settings(&bench, "custom."), "A=2 a=1");
}

#[test]
fn a_value_that_no_other_spelling_overrides_is_not_written_again() {
    let rack1 = Entity::Group("rack1".parse().expect("a name"));
    for (set, entity) in [("set n1", Entity::Node(node("n1"))), ("set-group rack1", rack1)] {
        let mut bench = Bench::with_racks();
        let written_at = |bench: &Bench| bench.core.view().documents().values().written_at(&entity, "bios.a");
        let repeated = format!("{set} bios.a=1 custom.a=1");
        bench.prepare(&[&format!("{set} bios.A=0"), &repeated, &format!("{set} bios.b=2 custom.A=2")]);
        let before = written_at(&bench);
        bench.prepare(&[&repeated]);
        assert_eq!(written_at(&bench), before, "{set}");
    }
}
