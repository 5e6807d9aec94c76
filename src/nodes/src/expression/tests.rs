//! Tests expressions against a table of results and against their limits.

use std::borrow::Cow;

use proptest::prelude::*;
use snapbox::{assert_data_eq, str};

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
fn expressions_evaluate_to_the_results_in_the_table() {
    let mut table = String::new();
    let mut count = 0;
    for row in include_str!("../testdata/expressions.txt").lines() {
        if row.is_empty() || row.starts_with('#') {
            table += &format!("{row}\n");
            continue;
        }
        count += 1;
        if let Some((text, expected)) = row.split_once(" => ") {
            assert_eq!(value(text).as_deref(), Ok(expected), "{text}");
            table += &format!("{row}\n");
        } else {
            let (text, _) = row.split_once(" !> ").expect(row);
            table += &format!("{text} !> {}\n", value(text).expect_err(text));
        }
    }
    assert!(count > 60);
    // Only the error messages in the table are a snapshot.
    assert_data_eq!(table, snapbox::file!["../testdata/expressions.txt"].raw());
}

#[test]
fn an_invalid_expression_is_rejected_with_its_column_and_cause() {
    let texts = [
        "{n1",
        "n1}",
        "x{}",
        "{n1**2}",
        "{n1//2}",
        "{n1 if 1 else 2}",
        "{n1==1}",
        "{n1=1}",
        "{n1 n2}",
        "{n1+}",
        "{+n1}",
        "{(n1}",
        "{n1)}",
        "{node[1}",
        "{node[::2]}",
        "{'a}",
        "{1.5}",
        "{12ab}",
        "{n}",
        "{__import__}",
        "ä {location.rak}",
        "{bmcpass}",
        "{upper(node)}",
        "{node.title()}",
        "{custom.tag.replace('a')}",
        "{n1:q}",
        "{n1:99999999999999999999}",
        "{node!r}",
    ];
    let errors = texts.map(|text| {
        let error = Expression::parse(text).expect_err(text);
        format!("{text} !> {}: {}", error.place.column, error.problem)
    });
    assert_data_eq!(
        errors.join("\n"),
        str![[r#"
{n1 !> 1: unclosed brace; write {{ for a literal brace
n1} !> 3: unmatched closing brace; write }} for a literal brace
x{} !> 3: expected an expression between the braces
{n1**2} !> 4: ** is not supported; multiply instead, as in n1*n1
{n1//2} !> 4: // is not supported; / is already an integer division
{n1 if 1 else 2} !> 5: expressions do not support conditions
{n1==1} !> 4: expressions do not support conditions
{n1=1} !> 4: expressions do not support assignments
{n1 n2} !> 5: expected an operator or a closing brace
{n1+} !> 5: expected a name, a number or quoted text
{+n1} !> 2: expected a name, a number or quoted text
{(n1} !> 5: a parenthesis is not closed
{n1)} !> 4: unmatched )
{node[1} !> 8: a bracket is not closed
{node[::2]} !> 8: slices do not support a step
{'a} !> 2: unterminated quote
{1.5} !> 2: only integers are supported
{12ab} !> 2: invalid number
{n} !> 2: invalid number index; n1 is the first number in the node name, and n0 the last
{__import__} !> 2: unknown attribute __import__
ä {location.rak} !> 4: unknown attribute location.rak; did you mean location.rack?
{bmcpass} !> 2: secret.hardwaremanagementpassword is a secret and cannot be used in another attribute; use {bmcpass} in the env of an action instead
{upper(node)} !> 2: call a function on its value, as in node.upper()
{node.title()} !> 7: unknown function; use upper, lower, replace, block_number or block_offset
{custom.tag.replace('a')} !> 13: wrong number of arguments; expected replace('a','b')
{n1:q} !> 5: invalid format; use a form such as {n1:02d}, {n1:x} or {node:>12}
{n1:99999999999999999999} !> 5: the format width is limited to 1024 characters
{node!r} !> 6: conversions with ! are not supported; use a format after a colon, as in {n1:02d}
"#]]
    );
    let error = Expression::parse("rack{n1+}").expect_err("an operand is missing");
    assert_data_eq!(
        error.to_string(),
        str![[r#"
column 9: expected a name, a number or quoted text
  rack{n1+}
          ^
"#]]
    );
}

#[test]
fn the_cost_of_a_short_expression_is_bounded() {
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
fn escaped_text_is_not_evaluated() {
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
fn an_expression_lists_the_attributes_that_it_uses() {
    let parse = |text| Expression::parse(text).expect("an expression").expect("braces");
    let found = parse("{location.u+n1}-{custom.a[location.row:].replace(custom.b,'x')}");
    assert_eq!(found.attributes(), ["location.u", "custom.a", "location.row", "custom.b"]);
}

proptest! {
    #[test]
    fn parsing_and_evaluating_never_panic(text in "\\{[-n0-9(){}\\[\\]:.+*/%<>&^|'a ]{0,30}\\}") {
        if let Ok(Some(expression)) = Expression::parse(&text) {
            let _ = expression.evaluate(NODE, &mut |name| lookup(name));
        }
    }

    #[test]
    fn arithmetic_matches_native_integers(a in -1_000_i64..1_000, b in 1_i64..1_000, c in -50_i64..50) {
        let text = format!("{{({a}+{b})*{c}-{a}/{b}+{a}%{b}}}");
        let expected = (a + b) * c - a.div_euclid(b) + a.rem_euclid(b);
        prop_assert_eq!(value(&text), Ok(expected.to_string()));
    }
}

#[test]
fn chains_of_calls_and_the_terms_of_a_value_are_limited() {
    for suffix in [".upper()", "[:]"] {
        let chain = |count| format!("{{node{}}}", suffix.repeat(count));
        assert!(value(&chain(64)).is_ok());
        // A long chain would overflow the stack.
        assert!(Expression::parse(&chain(65)).is_err() && Expression::parse(&chain(20_000)).is_err());
    }
    assert_eq!(value(&"{n1}".repeat(1_024)), Ok("1".repeat(1_024)));
    assert!(Expression::parse(&"{n1}".repeat(1_025)).is_err());

    let braces = "{ }".repeat(5_000);
    assert_eq!(value(&Expression::escape(braces.clone())), Ok(braces), "escapes are not terms");
}

#[test]
fn leading_zeros_are_grouped_as_in_python() {
    let padded = [3, 4, 5, 7, 8, 9].map(|width| value(&format!("{{n1:0{width},d}}")).expect("a value"));
    assert_eq!(padded, ["001", "0,001", "0,001", "000,001", "0,000,001", "0,000,001"]);
}

#[test]
fn dashes_extend_the_name_of_an_attribute_only_up_to_its_limit() {
    let name = |dashes| format!("custom.a{}", "-b".repeat(dashes));
    let parse = |dashes| Expression::parse(&format!("{{{}}}", name(dashes)));
    assert_eq!(parse(60).expect("128 bytes").expect("an expression").attributes(), [name(60)]);
    assert!(parse(30_000).is_err_and(|error| error.problem.len() < 300));
}
