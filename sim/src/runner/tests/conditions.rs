//! Tests each condition of a step in a state in which it holds, and in those in which it does not.

use super::stub::{Stub, stub, under};
use crate::runner::conditions::evaluate;
use crate::scenario::Scenario;

fn examine(state: &mut Stub, condition: &str) -> Result<(), String> {
    let scenario = Scenario::parse(&format!("step = [{{ at = '0s', {condition} }}]")).expect(condition);
    evaluate(state, &scenario.steps[0].checks[0], &[0])
}

#[test]
fn conditions_have_the_meaning_that_the_manual_gives_them() {
    for (mut state, holds, fails) in [
        (Stub { locked: vec![1], ..stub("") }, "quorate = 'm0'", "quorate = ['m0', 'm1']"),
        (Stub { locked: vec![1], ..stub("") }, "locked = 'm1'", "locked = ['m0', 'm1']"),
        (Stub { locked: vec![1], ..stub("") }, "seated = 'm0'", "seated = 'm1'"),
        (Stub { unsynced: vec![1], ..stub("") }, "quorate = 'm1'", "seated = 'm1'"),
        (Stub { dead: vec![1], ..stub("") }, "locked = 'm1'", "quorate = 'm1'"),
        (stub(""), "opens = 'm0'", "opens = ['m0', 'm1']"),
        (stub(""), "idle = 'm1'", "idle = ['m1', 'm0']"),
        (stub(""), "managing = 'm0'", "managing = ['m0', 'm1']"),
        (stub(""), "managed = 'n0'", "unmanaged = 'n0'"),
        (stub(""), "managed-by = ['m0', 'm1']", "managed-by = 'm1'"),
        (Stub { acting: vec![0, 1], ..stub("") }, "managing = 'm1'", "managed-by = ['m0', 'm1']"),
        (stub("mesh.nodes = 2\nmesh.candidates = ['m0', 'm1']"), "managed-by = 'm0'", "managed = 'n[0-1]'"),
        (under("crash = 'm0'"), "idle = 'm0'", "managed-by = 'm0'"),
        (under("crash = 'm0'"), "unmanaged = 'n0'", "longest-lease = { of = 'm0', is = '2s' }"),
        (under("pause = 'm0'"), "unmanaged = 'n0'", "managed = 'n0'"),
        (stub(""), "voters = { of = 'm1', count = 3 }", "voters = { of = 'm1', count = 2 }"),
        (stub(""), "longest-lease = { of = 'm1', is = '2s' }", "longest-lease = { of = 'm1', is = '6s' }"),
        (Stub { dead: vec![1], ..stub("") }, "down = 'm1'", "down = 'm2'"),
        (stub(""), "down = []", "down = 'm2'"),
        (stub(""), "seen = { refused = 0 }", "seen = { refused = '1..' }"),
    ] {
        assert_eq!(examine(&mut state, holds), Ok(()), "{holds}");
        assert!(examine(&mut state, fails).is_err(), "{fails}, while {holds}");
    }
}

#[test]
fn a_condition_that_examines_nothing_fails() {
    let mut state = Stub { dead: vec![0, 1, 2], ..stub("") };
    for condition in ["managers = 'same'", "down = 'm0'", "unmanaged = 'n9'", "managed-by = 'm4'"] {
        assert!(examine(&mut state, condition).is_err(), "{condition}");
    }
    state.nodes.clear();
    assert!(examine(&mut state, "idle = 'm1'").is_err() && examine(&mut state, "managers = 'note'").is_err());
}

#[test]
fn managers_are_compared_with_the_noted_ones() {
    let mut state = stub("");
    assert_eq!(examine(&mut state, "managers = 'note'"), Ok(()));
    for (manager, is_same) in [(0, true), (1, false)] {
        state.acting = vec![manager];
        assert_eq!(examine(&mut state, "managers = 'same'").is_ok(), is_same);
        assert_eq!(examine(&mut state, "managers = 'changed'").is_ok(), !is_same);
    }
}

#[test]
fn a_node_without_a_manager_is_reported_with_the_cause() {
    let of_m1 = || stub("mesh.nodes = 2\nmesh.candidates = ['m0', 'm1']");
    let of_witness = || stub("mesh.candidates = ['m1']\nmesh.witnesses = 'm1'");
    let in_site = |faults| stub("mesh.candidates = ['m1']").with_site(&[1, 2]).under(faults);
    for (state, node, cause) in [
        (of_m1(), "n1", "(failover)"),
        (of_m1().under("crash = 'm1'"), "n1", "no candidate is running"),
        (of_m1().under("pause = 'm1'"), "n1", "no candidate is running"),
        (of_m1().under("disk-full = 'm1'"), "n1", "disk full"),
        (Stub { locked: vec![1], ..of_m1() }, "n1", "no candidate has quorum"),
        (of_witness(), "n0", "no member may manage"),
        (Stub { dead: vec![1], ..of_witness() }, "n0", "no candidate is running"),
        (in_site("isolate = 'm2'"), "n0", "(failover)"),
        (in_site("crash = 'm1'"), "n0", "no candidate is running"),
        (Stub { locked: vec![1], ..in_site("isolate = 'm0'") }, "n0", "(failover)"),
        (Stub { locked: vec![1], ..in_site("isolate = 'm2'") }, "n0", "their site has no quorum"),
        (under("crash = 'm2'").with_site(&[2]), "n0", "no candidate is running"),
    ] {
        let why = examine(&mut Stub { acting: vec![], ..state }, &format!("managed = '{node}'")).expect_err(cause);
        assert!(why.contains(cause), "{why}, instead of {cause}");
    }
}
