//! Tests expressions against a table of results and against their limits.

use std::borrow::Cow;

use proptest::prelude::*;

use super::*;

const NODE: &str = "b1o2r30u04";

fn lookup(name: &str) -> Result<Option<Cow<'static, str>>, Failure> {
    Ok(match name {
        "location.u" => Some("17".into()),
        "custom.tag" => Some("Blue-Green".into()),
        "custom.burn-in" => Some("done".into()),
        "custom.empty" => Some("".into()),
        "custom.padded" => Some("007".into()),
        "custom.blanks" => Some(" 5 ".into()),
        "custom.text" => Some("{n1}".into()),
        "hardwaremanagement.manager" => Some("10.0.0.9".into()),
        _ => None,
    })
}

fn value(text: &str) -> Result<String, Failure> {
    match Expression::parse(text).expect(text) {
        Some(expression) => expression.evaluate(NODE, &mut |name| lookup(name)),
        None => Ok(text.to_owned()),
    }
}

#[test]
fn expressions_are_worked_out_as_the_table_says() {
    let rows =
        include_str!("../testdata/expressions.txt").lines().filter(|row| !row.is_empty() && !row.starts_with('#'));
    let mut count = 0;
    for row in rows {
        count += 1;
        if let Some((text, expected)) = row.split_once(" => ") {
            assert_eq!(value(text).as_deref(), Ok(expected), "{text}");
        } else {
            let (text, expected) = row.split_once(" !> ").expect(row);
            assert_eq!(value(text).expect_err(text).to_string(), expected, "{text}");
        }
    }
    assert!(count > 60);
}

#[test]
fn what_is_no_expression_is_refused_with_its_column_and_cause() {
    for (text, column, problem) in [
        ("{n1", 1, "this brace is not closed; write {{ for a literal brace"),
        ("n1}", 3, "this closing brace has no opening one; write }} for a literal brace"),
        ("x{}", 3, "an expression is missing between the braces"),
        ("{n1**2}", 4, "there are no powers; n1*n1 is one"),
        ("{n1//2}", 4, "/ drops the remainder already"),
        ("{n1 if 1 else 2}", 5, "there are no conditions in expressions"),
        ("{n1==1}", 4, "there are no conditions in expressions"),
        ("{n1=1}", 4, "nothing is assigned in expressions"),
        ("{n1 n2}", 5, "an operator or a closing brace is missing here"),
        ("{n1+}", 5, "a name, a number or a text in quotes is missing here"),
        ("{+n1}", 2, "a name, a number or a text in quotes is missing here"),
        ("{(n1}", 5, "a parenthesis is not closed"),
        ("{n1)}", 4, "this ) closes nothing"),
        ("{node[1}", 8, "a bracket is not closed"),
        ("{node[::2]}", 8, "a part of a text has a beginning and an end, but no step"),
        ("{'a}", 2, "this quote is not closed"),
        ("{1.5}", 2, "only whole numbers can stand here"),
        ("{12ab}", 2, "this is not a number"),
        ("{n}", 2, "n1 is the first number in the name of the node, n0 the last"),
        ("{__import__}", 2, "there is no attribute __import__"),
        ("ä {location.rak}", 4, "there is no attribute location.rak; did you mean location.rack?"),
        (
            "{bmcpass}",
            2,
            "secret.hardwaremanagementpassword is secret and cannot be part of another attribute; write {bmcpass} in the env of an action",
        ),
        ("{upper(node)}", 2, "a function follows what it changes: node.upper()"),
        ("{node.title()}", 7, "the functions are upper, lower, replace, block_number and block_offset"),
        ("{custom.tag.replace('a')}", 13, "this is written replace('a','b')"),
        ("{n1:q}", 5, "this is not a format; write one as in {n1:02d}, {n1:x} or {node:>12}"),
        ("{n1:99999999999999999999}", 5, "a value can be made at most 1024 letters wide"),
        ("{node!r}", 6, "there are no conversions with !; a format follows a colon, as in {n1:02d}"),
    ] {
        let error = Expression::parse(text).expect_err(text);
        assert_eq!((error.place.column, error.problem.as_str()), (column, problem), "{text}");
    }
    let error = Expression::parse("rack{n1+}").expect_err("an operand is missing");
    assert_eq!(
        error.to_string(),
        "column 9: a name, a number or a text in quotes is missing here\n  rack{n1+}\n          ^"
    );
}

#[test]
fn a_short_text_cannot_ask_for_much() {
    let deep = format!("{{{}n1{}}}", "(".repeat(1_000), ")".repeat(1_000));
    let long = format!("{{n1{}}}", "+n1".repeat(20_000));
    let signs = format!("{{{}n1}}", "-".repeat(60_000));
    assert!(Expression::parse(&deep).expect_err("too deep").problem.contains("at most 16"));
    assert!(Expression::parse(&long).expect_err("too long").problem.contains("at most 64"));
    assert_eq!(value(&signs).as_deref(), Ok("1"));
    let wide = "{n1:1000}".repeat(100);
    assert_eq!(value(&wide), Err(Failure::TooLong));
    let replaced = format!("{{node{}}}", ".replace('','0123456789')".repeat(10));
    assert_eq!(value(&replaced), Err(Failure::TooLong));
}

#[test]
fn a_text_can_be_written_so_that_it_stays_one() {
    for text in ["{n1}", "{{n1}}", "a}b", "{never", "plain", "{\"a\": 1}", "{{ x }}", "{n1}-{ n2 }"] {
        let written = Expression::literal(text.to_owned());
        let read = match Expression::parse(&written) {
            Ok(Some(expression)) => expression.evaluate(NODE, &mut |name| lookup(name)).expect(text),
            _ => written,
        };
        assert_eq!(read, text);
    }
}

#[test]
fn attributes_that_are_used_are_told() {
    let parse = |text| Expression::parse(text).expect("an expression").expect("braces");
    let found = parse("{location.u+n1}-{custom.a[location.row:].replace(custom.b,'x')}");
    assert_eq!(found.attributes(), ["location.u", "custom.a", "location.row", "custom.b"]);
}

proptest! {
    #[test]
    fn reading_and_working_out_never_panics(text in "\\{[-n0-9(){}\\[\\]:.+*/%<>&^|'a ]{0,30}\\}") {
        if let Ok(Some(expression)) = Expression::parse(&text) {
            let _ = expression.evaluate(NODE, &mut |name| lookup(name));
        }
    }

    #[test]
    fn sums_are_those_of_the_machine(a in -1_000_i64..1_000, b in 1_i64..1_000, c in -50_i64..50) {
        let text = format!("{{({a}+{b})*{c}-{a}/{b}+{a}%{b}}}");
        let expected = (a + b) * c - a.div_euclid(b) + a.rem_euclid(b);
        prop_assert_eq!(value(&text), Ok(expected.to_string()));
    }
}
