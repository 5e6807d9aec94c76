//! Tests noderanges against results recorded from Confluent and against their own grammar.

use std::collections::BTreeMap;

use collective_types::name::{GroupName, NodeName};
use proptest::prelude::*;
use serde_json::Value;
use snapbox::{assert_data_eq, str};

use super::*;
use crate::attributes::testing::Memory;
use crate::attributes::{GROUPS, Nodes};

fn strings(value: &Value) -> Vec<String> {
    let texts = value.as_array().into_iter().flatten();
    texts.map(|text| text.as_str().expect("a string").to_owned()).collect()
}

fn sorted(mut names: Vec<String>) -> Vec<String> {
    names.sort();
    names
}

fn names(text: &str) -> Result<Vec<String>, NoderangeError> {
    expand_names(&parse(text)?)
}

/// Defines nodes, and groups that contain some of them.
fn inventory(names: &[&str], groups: &[(&str, &[&str])]) -> Memory {
    let mut memory = Memory::default();
    for name in names {
        let lists = groups.iter().filter(|(_, nodes)| nodes.contains(name)).map(|(group, _)| *group);
        let own = [(GROUPS.to_owned(), lists.collect::<Vec<_>>().join(","))];
        memory.nodes.insert(NodeName::new(name).expect("a name"), own.into());
    }
    for (group, _) in groups {
        memory.groups.entry(GroupName::new(group).expect("a name")).or_default();
    }
    memory
}

fn expanded(text: &str, memory: &Memory) -> Result<Vec<String>, NoderangeError> {
    parse(text).and_then(|parsed| expand(&parsed, &Nodes::new(memory)))
}

fn problem(text: &str) -> NoderangeProblem {
    let memory = inventory(&["n1", "n2", "n3"], &[("rack1", &["n1", "n2"])]);
    expanded(text, &memory).expect_err(text).problem
}

#[test]
fn expansion_agrees_with_what_confluent_recorded() {
    let recorded: Value = serde_json::from_str(include_str!("../testdata/noderange.json")).expect("JSON");
    let mut memory = Memory::default();
    for (name, node) in recorded["inventory"].as_object().expect("nodes") {
        let attributes = node["attrs"].as_object().expect("attributes").iter();
        let text = |value: &Value| value.as_str().map_or_else(|| value.to_string(), str::to_owned);
        let mut own: BTreeMap<_, _> = attributes.map(|(name, value)| (name.clone(), text(value))).collect();
        own.insert(GROUPS.to_owned(), strings(&node["groups"]).join(","));
        memory.nodes.insert(NodeName::new(name).expect("a name"), own);
    }
    for (name, group) in recorded["groups"].as_object().expect("groups") {
        let noderange = group["noderange"]["value"].as_str().map(|text| ("noderange".to_owned(), text.to_owned()));
        memory.groups.insert(GroupName::new(name).expect("a name"), noderange.into_iter().collect());
    }
    for case in recorded["cases"].as_array().expect("cases") {
        let expr = case["expr"].as_str().expect("an expression");
        let found = expanded(expr, &memory);
        let compute = || strings(&recorded["groups"]["compute"]["nodes"]);
        let expected = match expr {
            // Confluent accepts these, but its notes recommend to refuse them.
            "n1,,n2" | "n1,-" | "n1@" => None,
            // Confluent fails here, although the meaning is clear.
            "location.rack=1=2" => Some(Vec::new()),
            "groups=compute" => Some(compute()),
            "id.index=1" => Some(vec!["host.example.com".to_owned()]),
            _ => case.get("nodes").map(strings),
        };
        match expected {
            None => assert!(found.is_err(), "{expr} should be refused, not {found:?}"),
            Some(nodes) => assert_eq!(sorted(found.expect(expr)), sorted(nodes), "{expr}"),
        }
    }
}

#[test]
fn noderanges_expand_to_the_results_in_the_table() {
    let mut memory = Memory::default();
    let mut rows = 0;
    let mut table = String::new();
    for row in include_str!("../testdata/noderanges.txt").lines() {
        let mut actual = row.to_owned();
        if row.is_empty() || row.starts_with('#') {
            table += &format!("{row}\n");
            continue;
        }
        rows += 1;
        if let Some((node, attributes)) = row.strip_prefix("node ").and_then(|row| row.split_once(": ")) {
            let pair = |text: &str| text.split_once('=').map(|(name, value)| (name.to_owned(), value.to_owned()));
            let own = attributes.split("; ").filter_map(pair).collect();
            memory.nodes.insert(NodeName::new(node).expect("a name"), own);
        } else if let Some((group, attributes)) = row.strip_prefix("group ").and_then(|row| row.split_once(':')) {
            let pair =
                |text: &str| text.trim().split_once('=').map(|(name, value)| (name.to_owned(), value.to_owned()));
            memory.groups.insert(GroupName::new(group).expect("a name"), pair(attributes).into_iter().collect());
        } else if let Some((text, names)) = row.split_once(" => ") {
            assert_eq!(expanded(text, &memory).expect(text).join(","), names.trim(), "{text}");
        } else {
            let (text, _) = row.split_once(" !> ").expect(row);
            let error = expanded(text, &memory).expect_err(text);
            actual = format!("{text} !> {}: {}", error.column, error.problem);
        }
        table += &format!("{actual}\n");
    }
    assert!(rows > 60);
    // Only the error messages in the table are a snapshot.
    assert_data_eq!(table, snapbox::file!["../testdata/noderanges.txt"].raw());
}

#[test]
fn names_without_an_inventory_agree_with_what_confluent_recorded() {
    let recorded: Value = serde_json::from_str(include_str!("../testdata/noderange_noinventory.json")).expect("JSON");
    for case in recorded.as_array().expect("cases") {
        let expr = case["expr"].as_str().expect("an expression");
        let found = names(expr);
        match expr {
            // Confluent creates one node for each of these. Its notes call that a mistake.
            "n3-n1" | "a b" => assert!(found.is_err(), "{expr}"),
            // Confluent loses the domain.
            "n1.dom+2" => assert_eq!(found.expect(expr), ["n1.dom", "n2.dom", "n3.dom"]),
            _ if case.get("error").is_some() => assert!(found.is_err(), "{expr}"),
            _ => assert_eq!(found.expect(expr), strings(&case["nodes"]), "{expr}"),
        }
    }
}

#[test]
fn folding_agrees_with_what_confluent_recorded() {
    let recorded: Value = serde_json::from_str(include_str!("../testdata/fold.json")).expect("JSON");
    for case in recorded.as_array().expect("cases") {
        let nodes = strings(&case["nodes"]);
        let folded = fold(nodes.iter().map(String::as_str));
        assert_eq!(folded, case["abbrev"].as_str().expect("a noderange"));
        assert_eq!(names(&folded).expect("a noderange"), nodes);
    }
}

#[test]
fn folding_separates_numbers_with_different_zero_padding() {
    for (nodes, folded) in [
        ("r3u4,r3u5,r3u6,r3u9,r4u1", "r3u[4:6,9],r4u1"),
        ("n7,n8,n09,n10,n11,n20", "n[7:8],n[09:11,20]"),
        ("n9,n10,n11,n099,n100", "n[9:11],n[099:100]"),
        ("n2,n10,n1,n2", "n[1:2,10]"),
        ("a,n1,b", "a,b,n1"),
        ("1,2,3x", "[1:2],3x"),
        ("n1.site,n2.site", "n[1:2].site"),
        ("r0x,r0x0", "r0x,r0x0"),
        ("", ""),
        ("n1234567890123456789", "n1234567890123456789"),
    ] {
        assert_eq!(fold(nodes.split(',').filter(|name| !name.is_empty())), folded);
    }
}

#[test]
fn terms_are_read_from_left_to_right_and_keep_their_order() {
    let memory = inventory(&["n1", "n2", "n3", "n1-n3"], &[("rack1", &["n1", "n2"]), ("n3", &["n1"])]);
    for (text, expected) in [
        ("n3,rack1", "n3,n1,n2"),
        ("rack1,-n1,n1", "n2,n1"),
        ("n1,-n1", ""),
        ("n[3,1-2]", "n3,n1,n2"),
        (" n2 , n1 ", "n2,n1"),
        ("n1-n3", "n1-n3"),
        ("n1:n3", "n1,n2,n3"),
        ("n1..n2,-n1", "n2"),
        ("rack[1-1]", "n1,n2"),
        ("n[1-3,-2]", "n1,n3"),
    ] {
        let found = expanded(text, &memory).expect(text);
        assert_eq!(found.join(","), expected, "{text}");
    }
}

#[test]
fn a_group_can_be_named_where_a_node_has_its_name() {
    let memory =
        inventory(&["grid", "n1", "n2", "n1-n2"], &[("grid", &["n1", "n2"]), ("r1", &["n1"]), ("r2", &["n2"])]);
    for (text, expected) in [
        ("grid", "grid"),
        ("@grid", "n1,n2"),
        ("grid,@grid", "grid,n1,n2"),
        ("@grid,-n1", "n2"),
        ("n1,grid,-@grid", "grid"),
        ("@r[1-2]", "n1,n2"),
    ] {
        let found = expanded(text, &memory).expect(text);
        assert_eq!(found.join(","), expected, "{text}");
    }
    let refusal = |text: &str| expanded(text, &memory).expect_err(text).to_string();
    assert_data_eq!(
        refusal("n1,@n2"),
        str![[r#"
n2 is not a group
  n1,@n2
     ^
"#]]
    );
    assert_data_eq!(
        refusal("@"),
        str![[r#"
expected a name
  @
   ^
"#]]
    );
    assert_data_eq!(names("@grid").expect_err("no name").problem.to_string(), str!["a new name cannot begin with @"]);
}

#[test]
fn words_that_expand_to_several_names_are_reported() {
    let memory = inventory(&["grid", "n1", "n2"], &[("grid", &["n1", "n2"]), ("r1", &["n1"])]);
    let found =
        parse("grid,@grid,r1,n1-n2,-r1").and_then(|parsed| resolve(&parsed, &Nodes::new(&memory))).expect("names");
    let several: Vec<_> = found.several.iter().map(|several| (several.word.as_str(), several.meaning)).collect();
    assert_eq!(several, [("grid", Meaning::MarkedGroup), ("r1", Meaning::Group), ("n1-n2", Meaning::Range)]);
}

#[test]
fn a_new_name_of_numbers_and_dashes_is_one_name() {
    for name in ["10-1-12-30", "1-3", "101-120", "7", "1--3"] {
        assert_eq!(names(name).expect(name), [name]);
    }
    assert_eq!(names("n1-n3,[7-8]").expect("ranges"), ["n1", "n2", "n3", "7", "8"]);
    // Existing names are selected as before.
    let memory = inventory(&["1", "2", "3"], &[]);
    assert_eq!(expanded("1-3", &memory).expect("nodes"), ["1", "2", "3"]);
}

#[test]
fn brackets_multiply_step_and_pad() {
    for (text, expected) in [
        ("r[1-2]u[09-10]", "r1u09,r1u10,r2u09,r2u10"),
        ("n[1..7:3]", "n1,n4,n7"),
        ("n[a,b,7]x", "nax,nbx,n7x"),
        ("[1-2]n", "1n,2n"),
        ("n[8-11]", "n8,n9,n10,n11"),
        ("r1u1-r2u2", "r1u1,r1u2,r2u1,r2u2"),
        ("a-b", "a-b"),
        ("n1-ib", "n1-ib"),
        ("n[1 - 3, 5],n[7 :9: 2]", "n1,n2,n3,n5,n7,n9"),
        ("n[1-3@5-7],n[4,-4],x", "x"),
        ("n[1,-1,2]", "n2"),
    ] {
        assert_eq!(names(text).expect(text).join(","), expected, "{text}");
    }
}

#[test]
fn an_error_reports_its_position() {
    let memory = inventory(&["n1"], &[]);
    let found = expanded("n1,n99", &memory).expect_err("no n99");
    assert_data_eq!(
        found.to_string(),
        str![[r#"
n99 is not a node or group
  n1,n99
     ^
"#]]
    );
    assert_eq!(found.column, 4);

    let long = format!("{},n?", vec!["n1"; 100].join(","));
    let found = parse(&long).expect_err("a question mark");
    assert_eq!(found.column, 302);
    assert_eq!(found.excerpt.as_bytes()[found.caret], b'?');
    assert!(found.excerpt.len() < 80);
}

#[test]
fn an_invalid_noderange_is_rejected_with_the_cause() {
    let texts = [
        "",
        ",n1",
        "n1,,n2",
        "n1,-",
        "-n1",
        "n1 n2",
        "n[1-3",
        "n1-3]",
        "n[]",
        "n[1,]",
        "n[-1]",
        "n[a-c]",
        "n[~1]",
        "n[[1]]",
        "n[3-1]",
        "n[1:9:0]",
        "n[1:2:3:4]",
        "n3-n1",
        "n1:m2",
        "n1\u{e9}",
    ];
    assert_data_eq!(
        texts.map(|text| format!("{text:?} !> {}", problem(text))).join("\n"),
        str![[r#"
"" !> expected a name
",n1" !> expected a name
"n1,,n2" !> expected a name
"n1,-" !> expected a name to exclude after ,-
"-n1" !> an exclusion cannot come first; write NAMES,-NAMES
"n1 n2" !> separate names with commas
"n[1-3" !> unclosed bracket
"n1-3]" !> unmatched closing bracket
"n[]" !> expected a number
"n[1,]" !> expected a number
"n[-1]" !> an exclusion cannot come first in brackets
"n[a-c]" !> a range in brackets must be numeric
"n[~1]" !> patterns are not allowed in brackets
"n[[1]]" !> brackets cannot be nested
"n[3-1]" !> the start of the range is greater than its end
"n[1:9:0]" !> the step must not be zero
"n[1:2:3:4]" !> a range must have a start, an end and at most one step
"n3-n1" !> the start of the range is greater than its end
"n1:m2" !> the start and end of this range do not match; to list names, separate them with commas: n1,rack1
"n1é" !> invalid character in a name
"#]]
    );
}

#[test]
fn too_many_names_are_rejected_before_expansion() {
    for text in [
        "a[1-999999999]",
        "a[1-999999999999999999]",
        "a[1-1000][1-101]",
        "a[0-9][0-9][0-9][0-9][0-9][0-9]",
        "a1-a999999999",
        "a1b1c1-a999b999c999",
    ] {
        assert_eq!(problem(text), NoderangeProblem::TooMany, "{text}");
    }
    assert_eq!(names("a[1-100000]").expect("as many as there may be").len(), NAMES_MAX);
    assert_eq!(names("a[1-100000],b").expect_err("one more").problem, NoderangeProblem::TooMany);
    let repeated = vec!["a[1-100000]"; 100].join(",");
    assert_eq!(problem(&repeated), NoderangeProblem::TooMany);
    let excluded = format!("a[1-99999{}]", ",-1".repeat(1_000));
    assert_eq!(problem(&excluded), NoderangeProblem::TooMany);
    let deep = "[1]".repeat(1_000);
    assert_data_eq!(problem(&deep).to_string(), str!["the name has too many brackets"]);
}

#[test]
fn a_range_of_overlong_names_is_rejected_before_expansion() {
    let letters = |count| "a".repeat(count);
    assert_eq!(names(&format!("{}[1-100]", letters(250))).expect("253 bytes").len(), 100);
    assert_eq!(names(&format!("{0}1-{0}9", letters(252))).expect("253 bytes").len(), 9);
    for text in [
        format!("{}[1-1000]", letters(250)),
        format!("[1-9]{}", letters(253)),
        format!("[{},-1]", letters(254)),
        format!("{}9+1", letters(252)),
    ] {
        assert_eq!(names(&text).expect_err(&text).problem, NoderangeProblem::NameTooLong, "{text}");
    }

    let longest = format!("{}[1-100000]", letters(247));
    assert!(parse(&longest).is_ok());
    assert_eq!(problem(&format!("{longest},-{longest}")), NoderangeProblem::NamesTooLarge);
}

#[test]
fn repeated_ranges_count_toward_the_limit_of_new_names() {
    let repeated = format!("n[{}]+99999", ["1"; 1_000].join(","));
    assert_eq!(names(&repeated).expect_err("a hundred million names").problem, NoderangeProblem::TooMany);
}

#[test]
fn folding_takes_linear_time() {
    // With quadratic work, neither of these would end within hours.
    let long: Vec<String> = ["x", "y", "z"].iter().map(|end| "a1".repeat(300_000) + end).collect();
    assert_eq!(fold(long.iter().map(String::as_str)), long.join(","));
    let letters = |number: u32| number.to_string().bytes().map(|digit| char::from(digit + 49)).collect::<String>();
    let unrelated: Vec<String> = (100_000..200_000).map(|number| letters(number) + "1").collect();
    assert_eq!(fold_blocks(unrelated.iter().map(String::as_str)), unrelated.join(","));
}

#[test]
fn candidates_that_are_not_members_are_reported_separately() {
    let members: BTreeSet<MemberName> = ["mgt1", "mgt2"].map(|name| MemberName::new(name).expect("a name")).into();
    let found = expand_lenient(&parse("mgt3,mgt[2-4],mgt1,rack1").expect("a noderange"), &members).expect("names");
    assert_eq!(found.names, ["mgt2", "mgt1"]);
    assert_eq!(found.unknown, ["mgt3", "mgt4", "rack1"]);
    let strict = expand(&parse("mgt3").expect("a noderange"), &members).expect_err("no member");
    assert_data_eq!(strict.problem.to_string(), str!["mgt3 is not a member"]);
}

proptest! {
    #[test]
    fn parsing_noderange_syntax_never_panics(text in "[-n0-9,\\[\\]:. @~()=<>+*!a]{0,40}") {
        if let Ok(parsed) = parse(&text) {
            let _ = expand_names(&parsed);
            let _ = expand_lenient(&parsed, &BTreeSet::<MemberName>::new());
        }
    }

    #[test]
    fn parsing_arbitrary_text_never_panics(text in ".{0,40}") {
        if let Err(error) = parse(&text) {
            prop_assert!(error.to_string().contains('^'));
        }
    }

    #[test]
    fn a_folded_set_expands_to_itself(names in proptest::collection::btree_set(
        "[nr]{0,1}[0-2]{1,3}[u.x]{0,1}[0-9]{0,2}",
        0..40
    )) {
        let memory = inventory(&names.iter().map(String::as_str).collect::<Vec<_>>(), &[]);
        let folded = fold(names.iter().map(String::as_str));
        if !names.is_empty() {
            let found = expanded(&folded, &memory);
            prop_assert_eq!(found.map(|names| names.into_iter().collect::<BTreeSet<_>>()), Ok(names), "{}", folded);
        }
    }

    /// Every part is a set, and the operators are set operations.
    #[test]
    fn operators_match_set_operations(parts in proptest::collection::vec(
        (0..3_usize, "n[1-9]|r[12]|\\(n1,r2\\)|~[1-4]"),
        1..8
    )) {
        let nodes: Vec<String> = (1..10).map(|number| format!("n{number}")).collect();
        let names: Vec<&str> = nodes.iter().map(String::as_str).collect();
        let memory = inventory(&names, &[("r1", &names[..5]), ("r2", &names[3..])]);
        let (mut text, mut expected) = (String::new(), BTreeSet::new());
        for (place, (sign, part)) in parts.iter().enumerate() {
            let sign = if place == 0 { 0 } else { *sign };
            let found: BTreeSet<String> = expanded(part, &memory).expect("a part").into_iter().collect();
            text.push_str(if place == 0 { "" } else { [",", ",-", "@"][sign] });
            text.push_str(part);
            expected = match sign {
                0 => &expected | &found,
                1 => &expected - &found,
                _ => &expected & &found,
            };
        }
        let found: BTreeSet<String> = expanded(&text, &memory).expect("a noderange").into_iter().collect();
        prop_assert_eq!(found, expected, "{}", text);
    }
}
