//! The actions and arguments of the steps for firmware and BIOS settings.

use collective_types::name::NodeName;

use super::*;
use crate::jobs::convergence::can_converge;
use crate::jobs::record::Target;

/// Returns the actions for a node, which may have a flag of its own. `|` separates the arguments.
fn actions(operation: &[&str], flag: Option<&str>) -> Vec<String> {
    let node = NodeName::new("n1").expect("a name");
    let target = Target(node.clone(), flag.map(|flag| vec![flag.to_owned()]));
    let steps = Harness::converging(operation, 1, 1).rollout.steps;
    let calls = steps.iter().filter_map(|step| step.action_for(&node, &target));
    calls.map(|call| [vec![call.action], call.arguments].concat().join("|")).collect()
}

#[test]
fn bios_settings_are_compared_applied_and_verified() {
    let compare = "bios-compare|compare|typed";
    assert_eq!(actions(&APPLY[..1], None), [compare, compare, "drain", "bios-apply", "undrain"]);
    assert_eq!(actions(APPLY, None)[4..], [compare, "power|shutdown", "power|on", "bios-compare|verify", "undrain"]);
}

#[test]
fn the_flags_of_a_node_reach_only_the_first_comparisons_and_the_upload() {
    let expected = [
        "firmware-compare|BIOS|typed||replace",
        "firmware-compare|BIOS|typed||replace",
        "drain",
        "firmware-install|file||BIOS|replace|reboot",
        "firmware-watch|BIOS||reboot",
        "firmware-compare|BIOS|typed",
        "bmcreset",
        "power|shutdown",
        "power|on",
        "firmware-watch|BIOS||verify=20s",
        "undrain",
    ];
    assert_eq!(actions(UPDATE, Some("replace")), expected);
    let staged = actions(&[STAGE, &["allow-staged"]].concat(), Some("replace"));
    assert_eq!(staged[3], "firmware-install|file||BIOS|allow-staged,replace");
}

#[test]
fn nodes_are_compared_only_if_the_attributes_hold_the_desired_state_and_no_reset_is_requested() {
    for (spec, expected) in [
        (paced("firmware-install", "file", 1), true),
        (paced("bios-apply", "", 1), true),
        (paced("bios-apply", "reboot", 1), true),
        (paced("bios-apply", "Turbo=On", 1), false),
        (flash(), false),
    ] {
        assert_eq!(can_converge(&spec), expected, "{spec:?}");
        assert!(!can_converge(&JobSpec { boot: true, ..spec }));
    }
}
