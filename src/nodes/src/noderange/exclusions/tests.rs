//! Tests that a misspelled term never selects more nodes without a report.

use proptest::prelude::*;
use proptest::sample::{Index, select};
use proptest::test_runner::{Config, RngSeed};

use super::*;
use crate::attributes::testing::{Memory, group, node};
use crate::attributes::{Changed, Owner, PRESENT, parse_assignment, plan_define};
use crate::noderange::{expand, expand_lenient};

/// Valid terms. No single typing mistake turns one into another term that matches.
const TERMS: [&str; 14] = [
    "alpha",
    "storage",
    "@compute",
    "groups=storage",
    "groups!=compute",
    "custom.Owner=physics",
    "custom.Owner!=chemistry",
    "custom.Owner=",
    "custom.Owner!=",
    "custom.Owner=~^physics$",
    "custom.Owner!~^physics$",
    "rack=north",
    "net.*switch=leaf",
    "~^delta$",
];

fn define(memory: &mut Memory, owner: Owner, line: &str) -> Option<()> {
    let assignments: Vec<_> = line.split(' ').map(|text| parse_assignment(text).ok()).collect::<Option<_>>()?;
    let changes = plan_define(&*memory, &[owner], &assignments).ok()?;
    memory.apply(&changes);
    Some(())
}

fn cluster() -> Memory {
    let mut memory = Memory::default();
    for (owner, line) in [
        (group("storage"), "location.rack=north"),
        (group("compute"), "location.rack=south"),
        (node("alpha"), "groups=storage custom.Owner=physics"),
        (node("bravo"), "groups=compute custom.Owner=physics net.a.switch=leaf"),
        (node("charlie"), "groups=compute custom.Owner=chemistry"),
        (node("delta"), "groups=storage net.b.switch=leaf"),
    ] {
        define(&mut memory, owner, line).expect(line);
    }
    memory
}

/// Omits, doubles, replaces or changes the case of one letter.
fn misspell(term: &str, position: Index, kind: u8) -> String {
    let mut bytes = term.as_bytes().to_vec();
    let letters: Vec<_> = (0..bytes.len()).filter(|at| bytes[*at].is_ascii_alphabetic()).collect();
    let at = *position.get(&letters);
    match kind {
        0 => {
            bytes.remove(at);
        }
        1 => bytes.insert(at, bytes[at]),
        2 => bytes[at] = b'q',
        _ => bytes[at] ^= b'a' ^ b'A',
    }
    String::from_utf8(bytes).expect("ASCII")
}

struct Outcome {
    nodes: BTreeSet<String>,
    is_reported: bool,
}

/// Evaluates a noderange whose last two terms are in parentheses or in a dynamic group; none if it is refused.
fn evaluate(terms: &[String; 3], operators: [&str; 3], is_dynamic: bool) -> Option<Outcome> {
    let mut memory = cluster();
    let mut inner = format!("(({}){}({}))", terms[1], operators[2], terms[2]);
    if is_dynamic {
        define(&mut memory, group("dynamic"), &format!("noderange={inner}"))?;
        inner = "dynamic".to_owned();
    }
    let text = format!("everything{}({}){}{inner}", operators[0], terms[0], operators[1]);
    let nodes = expand(&parse(&text).ok()?, &Nodes::new(&memory)).ok()?.into_iter().collect();
    Some(Outcome { nodes, is_reported: !unmatched(&memory, &text).is_empty() })
}

proptest! {
    #![proptest_config(Config { cases: 1_000, rng_seed: RngSeed::Fixed(1), ..Config::default() })]

    #[test]
    fn a_misspelled_term_selects_no_further_node_or_is_reported(
        terms in prop::array::uniform3(select(TERMS.to_vec())),
        operators in prop::array::uniform3(select(vec![",", ",-", "@"])),
        is_dynamic in any::<bool>(),
        wrong in 0..3_usize,
        position in any::<Index>(),
        kind in 0..4_u8,
    ) {
        let mut terms = terms.map(str::to_owned);
        let meant = evaluate(&terms, operators, is_dynamic).expect("a valid noderange");
        // Valid terms are reported only if they leave nothing of each other, which a union cannot do.
        prop_assert!(!meant.is_reported || operators[2] != ",");
        terms[wrong] = misspell(&terms[wrong], position, kind);
        if let Some(typed) = evaluate(&terms, operators, is_dynamic) {
            prop_assert!(typed.is_reported || typed.nodes.is_subset(&meant.nodes), "{terms:?}");
        }
    }
}

#[test]
fn a_report_has_the_cause_and_a_near_match() {
    let mut memory = cluster();
    let near = |text: &str| Cause::NoMatch(Some(text.to_owned()));
    let other = || "custom.Owner".to_owned();
    for (text, cause) in [
        ("everything,-custom.owner=physics", Cause::WrongCase(other())),
        ("custom.own*!=physics", Cause::WrongCase(other())),
        ("custom.owner=", Cause::MixedCase(other())),
        ("everything, -custom.Onwer=physics", near("custom.Owner")),
        ("everything,-rack=North", near("north")),
        ("everything,-rack=r[1-2]", Cause::LiteralValue),
        ("everything,-custom.broken=yes", Cause::NoMatch(None)),
        ("everything,-(storage@rack=south)", Cause::NoMatch(None)),
    ] {
        assert_eq!(unmatched(&memory, text).pop().map(|found| found.cause), Some(cause), "{text}");
    }
    assert_eq!(unmatched(&memory, "everything,-(storage@rack=north)"), []);
    let long = format!("everything{},-custom.owner=physics", ",-~^x".repeat(2 * REPORTED_MAX));
    assert_eq!(unmatched(&memory, &long)[REPORTED_MAX].cause, Cause::WrongCase(other()));
    let long = format!("everything{},-rack=North", ",-~^x".repeat(2 * REPORTED_MAX));
    assert_eq!(unmatched(&memory, &long)[REPORTED_MAX].cause, near("north"), "notes do not hide a slip");
    define(&mut memory, node("echo"), "custom.owner=physics").expect("valid");
    assert_eq!(unmatched(&memory, "custom.owner!=physics")[0].cause, Cause::MixedCase(other()));
}

#[test]
fn an_exclusion_in_brackets_is_reported_if_it_removes_nothing() {
    let mut memory = cluster();
    for name in ["n01", "n02", "n03"] {
        define(&mut memory, node(name), "groups=compute").expect("valid");
    }
    for (text, item) in [("n[01-03,-22]", "22"), ("alpha,n[01-03, -2]", "2"), ("n[01,-02,02-03]", "02")] {
        assert_eq!(unmatched(&memory, text)[0].cause, Cause::OutsideBrackets(item.to_owned()), "{text}");
    }
    for text in ["n[01-03,-02]", "n[01-03,-03-09]", "everything,-n[01-03,-22]"] {
        assert_eq!(unmatched(&memory, text), [], "{text}");
    }
}

/// Returns n1 to n4, and the dynamic group `batch`.
fn numbered(batch: &str) -> Memory {
    let mut memory = Memory::default();
    for name in ["n1", "n2", "n3", "n4"] {
        define(&mut memory, node(name), "custom.a=1").expect(name);
    }
    define(&mut memory, group("batch"), &format!("noderange={batch}")).expect(batch);
    memory
}

fn without<'a>(memory: &'a Memory, names: &[&str]) -> Changed<'a, Memory> {
    Changed::new(memory, names.iter().map(|name| (node(name), PRESENT, None)))
}

#[test]
fn a_removed_node_may_be_named_only_if_a_later_term_excludes_it() {
    let memory = numbered("n1");
    let removed = without(&memory, &["n2", "n3"]);
    for (text, expected) in [
        ("everything,-n2", Some("n1 n4")),
        ("everything,-(n1-n3)", Some("n4")),
        ("n[1-4],-n2,-n3", Some("n1 n4")),
        ("n1-n2,-n2", Some("n1")),
        ("n1,n2", None),
        ("n1-n2", None),
        ("n[1-4],-n2", None),
        ("everything,-n2,n2", None),
        ("everything,-n9", None),
        ("everything,-(n4-n5)", None),
    ] {
        let found = expand(&parse(text).expect(text), &Nodes::new(&removed));
        assert_eq!(found.ok().map(|names| names.join(" ")).as_deref(), expected, "{text}");
    }
    let lenient = expand_lenient(&parse("n[1-2]").expect("valid"), &Nodes::new(&removed)).expect("lenient");
    assert_eq!(lenient.unknown, ["n2"]);
}

#[test]
fn a_group_may_exclude_a_removed_node_but_neither_a_renamed_nor_an_unknown_one() {
    for (excluded, is_rename, is_slip) in
        [("n4", false, false), ("n4", true, true), ("n[3-4]", false, false), ("n[4-5]", false, true)]
    {
        let memory = numbered(&format!("everything,-{excluded}"));
        let after = without(&memory, &["n4"]).renaming(is_rename);
        assert_eq!(!wrong_names_in_groups(&after).is_empty(), is_slip, "{excluded} {is_rename}");
        assert_eq!(!unmatched(&after, "batch").is_empty(), is_slip, "{excluded} {is_rename}");
    }
}

#[test]
fn a_node_stays_removed_through_later_changes_until_it_is_defined_again() {
    let memory = numbered("n1");
    let removed = without(&memory, &["n2", "n3"]);
    let later = Changed::new(&removed, [(node("n3"), PRESENT, Some("1"))].into_iter());
    assert_eq!(["n1", "n2", "n3", "n9"].map(|name| Nodes::new(&later).was_removed(name)), [false, true, false, false]);
}
